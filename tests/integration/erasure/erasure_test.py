"""Tests what keeps an erasure open, what it survives, and bad input.   usage: erasure_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import os
import pathlib
import sys
import time

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from markers import Markers, archive_a_write, await_complete, await_reason, await_record, erase, erase_in_doubt, erasures, report, token
from nodes import dabbawal, start_cluster, tool
from processes import HOST, await_, free_ports
from scenes import play, pretender, refusal, says


def an_erasure_waits_for_a_follower_and_survives_a_failover(n1, n2, n3):
    m = Markers()
    start_cluster((n1, n2, n3), "--mode", "sync", "--auto-rejoin")
    n1.await_followers(2, counting=False)
    erase(n1, "enables the feature")
    await_complete(n1)
    n1.redis.rpush(m["key"], m["value"], *range(2000))
    n3.await_lsn("applied_lsn", n1.set(m["key"] + "2", "another key"))
    n1.redis.delete(m["key"] + "2")
    n3.kill()
    erase(n2, m["key"])
    await_reason(n1, "node 3")
    assert n1.metric("erasures_open") == [1] and m.find(n3.dir)
    n1.kill()
    n3.start()
    dabbawal("promote", n2.resp, "--timeout", "30s")
    await_reason(n2, "node 1")
    n1.start(*n1.flags, "--primary", n2.listen)  # in async mode, it would apply a last commit that no follower has
    await_complete(n2, 2)
    assert not (found := m.find(n1.processes.dir)), found


def an_erasure_finds_the_nodes_behind_a_relay(n1, relay, member, other):
    m = Markers()
    start_cluster((n1, relay, member), "--mode", "sync", "--retain", "1ms")
    other.start("--node-id", 4, "--primary", relay.listen)
    member.redis.execute_command("DW.FOLLOW", relay.peer)
    relay.await_followers(2, counting=False)
    n1.await_followers(1, counting=False)
    other.await_lsn("applied_lsn", n1.set(m["key"], m["value"]))
    other.stop()
    erase(n1, m["key"])
    await_reason(relay, "node 4")
    dabbawal("forget", relay.resp, 4)
    relay.kill()
    relay.start()
    await_complete(n1)
    assert not (found := m.find(n1.dir, relay.dir, member.dir)), found


def an_erasure_that_a_failover_can_lose_is_not_acknowledged(n1, n2):
    archive = pathlib.Path(n1.processes.dir, "archive")
    n1.start("--node-id", 1, "--archive", f"file://{archive}", "--archive-interval", "50ms")
    n2.start("--node-id", 2, "--primary", n1.listen)
    n2.await_lsn("applied_lsn", n1.set("key", 1))
    erase(n1, "enables the feature")
    n2.await_lsn("applied_lsn", n1.status()["commit_lsn"])  # the erasure does not wait for a follower that is still catching up
    n2.stop()
    n1.await_followers(0, counting=False)
    for i in range(200):
        n1.set("raises the LSN", i)
    dabbawal("backup", f"file://{archive}", "--from", n1.resp, "--max-replay", 0)
    lost_backup = max(path.name for path in archive.glob("*/base/0*"))
    says(dabbawal("erase", n1.resp, "key", code=1), "INDOUBT lsn=", f"id={erasures(n1)[0]['id']} ", "a failover can bring its keys back",
         "Check with")
    await_("both records", lambda: len(list(archive.glob("*/erasures/*"))) == 2)
    n2.start("--node-id", 2, "--primary", *free_ports(1))  # nothing listens there, so it stays behind
    dabbawal("promote", n2.resp, "--force", "--timeout", "30s")
    n1.redis.execute_command("DW.REJOIN", n2.peer)
    n2.await_followers(1, counting=False)
    again = erase(n2, "key")
    await_record(again)  # although its LSN was used before
    await_complete(n1, 2)
    says(str(report(n1, again)["backups"]), lost_backup)


def check_that_only_the_erasure_fails(mode, n1, n2, n3, hung):
    start_cluster((n1, n2, n3), "--mode", mode)
    n1.await_followers(2, counting=False)
    erase(n1, "enables the feature")
    await_complete(n1)  # its purge would remove the next write from the log
    n1.set("key", 1)
    for node in hung:
        node.freeze()
    says(erase_in_doubt(n1, "KEY", "key"), "INDOUBT lsn=", " id=", "a failover can bring its keys back")
    n1.set("other", 1)
    assert not n1.redis.exists("key") and len(erasures(n1)) == 2
    for node in hung:
        node.thaw()
    await_complete(n1, 2)


@clock.controlled()
def a_hung_follower_fails_only_the_erasure_in_async_mode(n1, n2, n3):
    check_that_only_the_erasure_fails("async", n1, n2, n3, hung=[n3])


@clock.controlled()
def hung_followers_fail_only_the_erasure_in_semi_sync_mode(n1, n2, n3):
    check_that_only_the_erasure_fails("semi-sync", n1, n2, n3, hung=[n2, n3])


def an_erasure_is_left_to_a_router_that_has_no_primary_yet(follower):
    def as_in_a_switchover(connection, request):
        text = b"role:slave\r\n" if b"INFO" in request else b'{"id":"%s","keys":1}' % (b"7" * 32)
        connection.sendall(b"$%d\r\n%s\r\n" % (len(text), text))
    port, unused = free_ports(2)
    with pretender(port, as_in_a_switchover):
        says(dabbawal("erase", f"{HOST}:{port}", "key"), "7" * 32)
    follower.start("--primary", unused)
    says(dabbawal("erase", follower.resp, "key", code=1), "does not know of a working primary")


def an_erasure_waits_for_a_consumer_and_overwrites_the_log(node):
    m = Markers()
    node.start("--node-id", 1)
    dabbawal("consumer", "create", node.resp, "billing")
    node.set(m["key"], m["value"])
    links = f"{node.processes.dir}/links"  # a hard link shows what becomes of a deleted file's blocks
    os.mkdir(links)
    for segment in pathlib.Path(node.dir).glob("wal-*/*.wal"):
        os.link(segment, f"{links}/{segment.name}")
    erase(node, m["key"])
    await_reason(node, "the consumer billing")
    assert m.find(links)
    says(changes := dabbawal("feed", node.resp, "--consumer", "billing", "--no-follow"), m["key"], '"del')
    assert m["value"] not in changes
    await_complete(node)
    assert not (found := m.find(node.processes.dir)), found


def an_erasure_continues_after_kill_9_and_spares_newer_values(node, early, late):
    url = f"file://{node.processes.dir}/archive"
    node.start("--archive", url, "--archive-interval", "50ms")
    node.redis.mset({f"user:{i}": "old" for i in range(1500)} | {"user;": "kept", "user": "kept"})
    before = archive_a_write(node)
    erase(node, "--prefix", "user:")
    node.set("user:1", "new")
    node.redis.set("user:2", 5)
    node.redis.execute_command("DW.RESERVE", held := token(), "user:2", 1, 3600000)
    node.kill()
    node.start()
    await_complete(node)
    assert erasures(node)[0]["keys"] == 1500 and node.redis.execute_command("DW.CONFIRM", held)
    archive_a_write(node)
    says(dabbawal("restore", url, early.dir, "--to-lsn", before), "applied 1 later erasure")
    assert "applied" not in dabbawal("restore", url, late.dir)
    assert sorted(early.start("--mode", "async").redis.keys("user*")) == [b"user", b"user;"]
    assert late.start("--mode", "async").redis.mget("user:1", "user:2", "user:3") == [b"new", b"4", None]
    await_complete(early)
    dabbawal("restore", url, "--keys", "user", "--to-lsn", before, "--into", node.resp, "--only-missing", "--temp", node.processes.dir)
    assert node.redis.get("user:3") is None
    dabbawal("archive", "verify", url)


def an_erasure_does_not_wait_for_a_forgotten_cluster(here, lost):
    for node, name in ((here, "here"), (lost, "lost")):
        dabbawal("merge", "name", node.start().resp, name)
    for node, other in ((here, lost), (lost, here)):
        dabbawal("link", "add", node.resp, "in", other.resp)
    lost.set("customer", 1)
    await_("the link", lambda: here.redis.exists("customer") and "streaming" in dabbawal("link", "list", lost.resp))
    for node in (here, lost):
        dabbawal("link", "pause", node.resp, "in")
    lost.set("customer:late", 1)
    written_s = time.time()
    await_("a later time than that of the write", lambda: time.time() > written_s + 0.1)
    erase(here, "--prefix", "customer")
    await_reason(here, "the cluster lost")
    dabbawal("link", "resume", here.resp, "in")
    lost.set("last", 1)
    await_("the write from before the erasure", lambda: here.redis.exists("last"))
    lost.kill()
    here.set("customer:new", 1)
    dabbawal("merge", "forget", here.resp, "lost")
    await_complete(here)  # with the link in place, because a cluster without links waits for no other
    assert here.redis.keys("customer*") == [b"customer:new"]


def bad_input_erases_nothing(node, follower):
    node.start("--node-id", 1)
    node.redis.mset({"c1": 1, "c2": 2})
    says(dabbawal("erase", node.resp, "--prefix", "", code=2), "must not be empty")
    says(dabbawal("erase", node.resp, "c1", "--prefix", "c", code=2), "either")
    says(dabbawal("erase", node.resp, "c1", "--keep", "soon", code=2), "--keep")
    says(refusal(node.redis, "DW.ERASE", "PREFIX", ""), "empty prefix")
    says(refusal(node.redis, "DW.ERASE", "STATUS", "nonsense"), "32 hex digits")
    says(refusal(node.redis, "DW.ERASE", "STATUS", "0" * 32), "no erasure")
    says(dabbawal("erasure", "list", node.resp), "no erasures")
    says(dabbawal("erase", node.resp, "--prefix", "c*", "--wait"), "not a pattern", "no existing key matched", "complete  0 keys")
    follower.start("--primary", node.listen)
    await_("the follower", lambda: follower.redis.exists("c1"))
    says(refusal(follower.redis, "DW.ERASE", "KEY", "c1"), "read only")
    assert node.redis.dbsize() == 2 and tool("erasure", "nonsense").returncode == 2

    node.redis.execute_command("DW.ONCE", token(), "GETDEL", "c2")
    erase(node, "c1")
    await_reason(node, "idempotency tokens")


play(an_erasure_waits_for_a_follower_and_survives_a_failover, an_erasure_finds_the_nodes_behind_a_relay,
     an_erasure_that_a_failover_can_lose_is_not_acknowledged, a_hung_follower_fails_only_the_erasure_in_async_mode,
     hung_followers_fail_only_the_erasure_in_semi_sync_mode, an_erasure_is_left_to_a_router_that_has_no_primary_yet,
     an_erasure_waits_for_a_consumer_and_overwrites_the_log,
     an_erasure_continues_after_kill_9_and_spares_newer_values, an_erasure_does_not_wait_for_a_forgotten_cluster, bad_input_erases_nothing)
