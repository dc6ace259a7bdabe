"""Tests links between clusters with real daemons: topologies, snapshots, failovers, kill -9, refusals and limits."""

import glob
import json
import os
import shutil
import sys
import threading
import time

import redis

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import dabbawal
from processes import HOST, await_, eventually
from scenes import play, refusal, says

FAST = ("--durability", "os")


def address(*nodes):
    return ",".join(node.address for node in nodes)


def link(node, name, remotes, *options):
    node.redis.execute_command("DW.LINK", "ADD", name, address(*remotes), *options)


def state(node, name):
    for fields in node.redis.execute_command("DW.LINK", "LIST"):
        one = {k.decode(): v.decode() if isinstance(v, bytes) else v for k, v in zip(fields[::2], fields[1::2], strict=True)}
        if one["name"] == name:
            return one
    return None


def await_state(node, name, wanted, error=""):
    return eventually(f"link {name} of {node.name} to be {wanted} {error}", lambda: state(node, name),
                      lambda now: now["state"] == wanted and error in now["error"])


def data(node, pattern="*"):
    keys = sorted(node.redis.scan_iter(pattern, count=5000))
    return dict(zip(keys, node.redis.mget(keys), strict=True)) if keys else {}


def await_value(node, key, value):
    await_(f"{key} = {value} at {node.name}", lambda: node.redis.get(key) == value)


def fill(node, prefix, count, value="v"):
    for first in range(0, count, 500):
        node.redis.mset({f"{prefix}{i:06}": value for i in range(first, min(count, first + 500))})


def segments(node):
    paths = glob.glob(f"{node.dir}/*/0*.wal")
    assert paths
    return paths


def await_quiet(*nodes):
    """Waits until each link has merged all commits of its source, so that no change circles. A link has its source's name."""
    def commit_lsns():
        return {node.name: node.status()["commit_lsn"] for node in nodes}

    def quiet():
        lsns = commit_lsns()
        links = [(now, lsn) for node in nodes for name, lsn in lsns.items() if (now := state(node, name))]
        return all(now["remote_lsn"] >= lsn and not now["lag_commits"] for now, lsn in links) and commit_lsns() == lsns

    await_("the clusters stop committing", quiet)


def a_ring_becomes_a_mesh_and_nothing_returns_to_its_origin(a, b, c):
    nodes = [node.start(*FAST) for node in (a, b, c)]
    for node in nodes:
        fill(node, f"old:{node.name}:", 600)
    for node, remote in ((b, a), (c, b), (a, c)):
        link(node, remote.name, [remote])
    for node in nodes:
        await_(f"all old keys at {node.name}", lambda node=node: node.redis.dbsize() == 1800)
    await_quiet(*nodes)
    before = state(a, c.name)["received_changes"]
    a.client(db=3).set("ring", "1")
    await_("the write goes round the ring", lambda: c.client(db=3).get("ring") == b"1")
    await_quiet(*nodes)
    assert state(a, c.name)["received_changes"] == before, "a change came back to its origin"

    for node, remote in ((a, b), (b, c), (c, a)):
        link(node, remote.name, [remote])
        now = await_state(node, remote.name, "streaming")
        assert now["received_changes"] == 0, f"equal ranges were copied: {now}"
    for node in nodes:
        node.redis.set("contested", node.name)
        node.redis.delete(f"old:{node.name}:000001")
    await_("equal data", lambda: data(a) == data(b) == data(c))
    await_quiet(*nodes)
    assert data(a) == data(b) == data(c) and len(data(a)) == 1798
    await_("no lag", lambda: state(a, b.name)["lag_commits"] == 0)
    for node in nodes:  # open links do not hold up a shutdown
        node.stop()


def a_change_crosses_each_pair_of_a_mesh_once(a, b, c):
    nodes = [node.start(*FAST) for node in (a, b, c)]
    pairs = [(node, remote) for node in nodes for remote in nodes if node is not remote]

    def copies_sent(writer):
        before = sum(state(node, remote.name)["received_bytes"] for node, remote in pairs)
        writer.redis.set("large", value := os.urandom(50_000))
        await_("the value", lambda: all(node.redis.get("large") == value for node in nodes))
        await_quiet(*nodes)
        return (sum(state(node, remote.name)["received_bytes"] for node, remote in pairs) - before) // 50_000

    for node, remote in pairs:
        link(node, remote.name, [remote])
        await_state(node, remote.name, "streaming")
    for restarted in (None, c):
        if restarted:
            restarted.restart()
        eventually("two copies of each write", lambda: [copies_sent(node) for node in nodes], lambda copies: copies == [2, 2, 2])


def a_hub_forwards_within_prefixes_and_commits_stay_atomic(hub, one, two):
    for node in (hub, one, two):
        node.start(*FAST)
    fill(one, "private:", 10)
    link(hub, "one", [one], "PREFIX", "a:", "PREFIX", "b:", "PREFIX", "a:x")
    link(two, "hub", [hub], "PREFIX", "a:")
    assert await_state(hub, "one", "streaming")["prefixes"] == [b"a:", b"b:"]
    await_state(two, "hub", "streaming")

    def write():
        for i in range(300):
            one.redis.mset({"a:1": i, "private:x": i, "b:1": i, "a:2": i})

    writer = threading.Thread(target=write)
    writer.start()

    def has_last():
        first, second = two.redis.mget("a:1", "a:2")
        assert first == second, "half of a commit is visible"
        return first == b"299"

    await_("the last commit at the far spoke", has_last)
    writer.join()
    assert set(data(hub)) == {b"a:1", b"a:2", b"b:1"} and set(data(two)) == {b"a:1", b"a:2"}
    lsn = one.set("private:y", 1)
    await_("progress without changes", lambda: state(hub, "one")["remote_lsn"] >= lsn)

    hub.redis.execute_command("DW.LINK", "PAUSE", "one")
    one.redis.set("b:2", "later")
    await_("the lag grows", lambda: state(hub, "one")["lag_ms"] > 300)
    assert state(hub, "one")["state"] == "paused" and hub.redis.get("b:2") is None
    hub.redis.execute_command("DW.LINK", "RESUME", "one")
    await_value(hub, "b:2", b"later")
    assert state(hub, "one")["snapshots"] == 1
    hub.redis.execute_command("DW.LINK", "REMOVE", "one")
    assert state(hub, "one") is None and hub.redis.get("b:2") == b"later"


def links_survive_kills_and_failovers_and_lost_commits_come_back(a1, a2, b):
    a1.start(*FAST)
    a2.start(*FAST, "--primary", a1.peer)
    b.start(*FAST)
    a2.await_lsn("applied_lsn", a1.set("first", 1))
    await_("the first rule is accepted", lambda: accepted(a1, "DW.MERGE", "SET", "n:", "counter"))
    b.redis.execute_command("DW.MERGE", "SET", "n:", "counter")
    link(a1, "b", [b])
    link(b, "a", [a2, a1])
    await_value(b, "first", b"1")
    await_state(a1, "b", "streaming")
    await_state(b, "a", "streaming")
    for victim, writer in ((b, a1), (a1, b)):
        fill(writer, f"{victim.name}:before:", 2000)
        victim.kill()
        fill(writer, f"{victim.name}:during:", 200)
        victim.start()
        await_("equal data", lambda: a1.redis.dbsize() == b.redis.dbsize())
        assert await_state(victim, "a" if victim is b else "b", "streaming")["snapshots"] == 0
    a2.await_lsn("applied_lsn", a1.set("shared", 1))
    assert state(a2, "b")["state"] == "standby"

    a2.kill()
    a1.redis.incrby("n:lost", 100)
    a1.redis.set("lost", "only a1 and b have it")
    b.redis.set("merged", "only b and a1 have it")
    await_value(b, "lost", b"only a1 and b have it")  # the exchange goes on with a follower down
    await_value(a1, "merged", b"only b and a1 have it")
    a1.kill()
    a2.start()
    dabbawal("promote", address(a2), "--force", "--timeout", "30s")
    a2.redis.set("new", "primary")
    await_value(b, "new", b"primary")
    await_value(a2, "lost", b"only a1 and b have it")
    await_value(a2, "merged", b"only b and a1 have it")
    await_("equal data", lambda: data(a2) == data(b))

    a2.redis.set("merged", "newer")
    a1.start(*FAST, "--primary", a2.peer)
    dabbawal("rejoin", address(a1))
    saved = await_("the saved commits", lambda: glob.glob(f"{a1.dir}/diverged/*.blocks"))
    says(dabbawal("diverged", "replay", saved[0], "--to", address(a2)), 'add 100 to "n:lost"')
    assert a2.redis.mget("n:lost", "merged") == [b"100", b"newer"], "the replay repeated what a link had brought back"


def a_forget_that_a_failover_loses_comes_back_and_shares_are_inherited_once(a1, a2, b, c):
    def shares(node):
        return {s["cluster"]: s["share"] for s in json.loads(dabbawal("merge", "shares", node.resp, "tea", "--json"))}

    a1.start(*FAST)
    a2.start(*FAST, "--primary", a1.peer)
    a2.await_lsn("applied_lsn", a1.set("first", 1))
    for node, name in ((a1, "a"), (b.start(*FAST), "b"), (c.start(*FAST), "c")):
        await_("the name is accepted", lambda node=node, name=name: accepted(node, "DW.MERGE", "NAME", name))
        node.redis.execute_command("DW.MERGE", "SET", "tea", "bounded")
    c.redis.incrby("tea", 300)
    for node, name, remotes in ((a1, "b", [b]), (b, "a", [a1, a2]), (b, "c", [c])):
        link(node, name, remotes, "PREFIX", "tea")
    await_value(a1, "tea", b"300")
    await_("a hears of c", lambda: "c" in shares(a1))
    a2.await_lsn("applied_lsn", a1.set("before", 1))
    a2.kill()

    dabbawal("merge", "forget", a1.resp, "c", "--force")
    await_state(b, "c", "stopped", "forgotten")
    a1.kill()
    a2.start()
    dabbawal("promote", address(a2), "--force", "--timeout", "30s")
    a1.start(*FAST, "--primary", a2.peer)  # the inheritance waits for a follower
    dabbawal("rejoin", address(a1))
    await_("the inheritance", lambda: "c" not in shares(a2) and shares(a2) == shares(b))
    assert sum(shares(a2).values()) == 300 and a2.redis.get("tea") == b.redis.get("tea") == b"300"


def accepted(node, *words):
    """Returns False while the node waits for its follower to report its features."""
    try:
        return node.redis.execute_command(*words)
    except redis.ResponseError as e:
        assert "support" in str(e) or "format" in str(e), e
        return False


def return_after_the_log_is_gone(a, b, *flags):
    """Returns the link's state before and after."""
    a.start(*FAST, "--segment-bytes", "64k", "--retain-bytes", "64k", "--memtable", "1m", *flags)
    b.start(*FAST)
    fill(a, "k:", 5000)
    link(b, "a", [a], "PREFIX", "k:")
    link(a, "b", [b], "PREFIX", "k:")
    await_("the first snapshot", lambda: b.redis.dbsize() == 5000)
    await_state(b, "a", "streaming")
    b.redis.execute_command("DW.LINK", "PAUSE", "a")
    before = state(b, "a")
    a.redis.delete("k:000700")
    lsn = a.set("k:004000", "changed")
    b.redis.set("k:002000", "local")

    def log_is_gone():
        if flags:
            a.await_archived()
        a.redis.set("filler", os.urandom(200_000))
        return int(min(map(os.path.basename, segments(a)))[:20]) > lsn

    await_("the log is trimmed", log_is_gone)
    b.redis.execute_command("DW.LINK", "RESUME", "a")
    await_("equal data", lambda: data(a, "k:*") == data(b, "k:*"))
    after = await_state(b, "a", "streaming")
    assert b.redis.mget("k:000700", "k:002000", "k:004000") == [None, b"local", b"changed"]
    return before, after


def a_link_whose_log_is_gone_reads_the_archive(a, b):
    _, after = return_after_the_log_is_gone(a, b, "--archive", f"file://{a.processes.dir}/archive", "--archive-interval", "20ms")
    assert after["snapshots"] == 1


def a_link_without_log_or_archive_copies_only_what_differs(a, b):
    before, after = return_after_the_log_is_gone(a, b)
    assert after["snapshots"] == 2 and after["received_bytes"] - before["received_bytes"] < before["received_bytes"] / 3


def a_link_stops_and_says_why(a, b):
    a.start(*FAST)
    b.start(*FAST)
    says(refusal(a.redis, "DW.LINK", "ADD", "x/y", address(b)), "name must have")
    says(refusal(a.redis, "DW.LINK", "ADD", "x", ""), "at least one remote")
    says(refusal(a.redis, "DW.LINK", "ADD", "x", address(b), "CREDENTIALS", "../NODE"), "not a path")
    says(refusal(a.redis, "DW.LINK", "ADD", "x", address(b), "RATE", "-1"), "RATE must be")
    says(refusal(a.redis, "DW.LINK", "ADD", "x", address(b), *["PREFIX", "p"] * 17), "16 prefixes")
    says(refusal(a.redis, "DW.LINK", "PAUSE", "x"), "NOLINK")
    with a.connect() as raw:
        says(raw.send("DW.LINK PULL nonsense").file.read().decode("latin-1"), "link message")

    link(a, "self", [a])
    says(refusal(a.redis, "DW.LINK", "ADD", "self", address(b)), "already exists")
    await_state(a, "self", "stopped", "belongs to the cluster that pulls")
    link(a, "b", [b])
    await_state(a, "b", "streaming")
    b.kill()
    shutil.rmtree(b.dir)
    b.start().redis.set("foreign", 1)
    await_state(a, "b", "stopped", "another cluster")
    assert a.redis.get("foreign") is None


def a_link_logs_in_with_a_password_or_a_certificate(a, b):
    certs, secret = f"{a.processes.dir}/certs", "a password that stays in its file"
    dabbawal("certs", "init", "--dir", certs)
    dabbawal("certs", "node", "source", HOST, "--dir", certs)
    dabbawal("certs", "client", "by-certificate", "--dir", certs)
    a.start(*FAST, "--tls-dir", f"{certs}/node-source", "--tls", "optional")
    b.start(*FAST, "--zstd-level", 0)
    a.redis.mset({"a:1": 1, "b:1": 2, "c:1": 3})
    a.redis.execute_command("ACL", "SETUSER", "root", "on", ">root-password", "~*", "+@all")
    a.redis = a.client(username="root", password="root-password")
    a.redis.execute_command("ACL", "SETUSER", "by-password", "on", f">{secret}", "~a:*", "+@all")
    a.redis.execute_command("ACL", "SETUSER", "by-certificate", "on", "~b:*", "+@link")

    link(b, "password", [a], "PREFIX", "a:", "USER", "by-password", "CREDENTIALS", "secret")
    await_state(b, "password", "connecting", "link-credentials/secret/password")
    os.makedirs(f"{b.dir}/link-credentials/secret")
    with open(f"{b.dir}/link-credentials/secret/password", "w") as f:
        f.write(f"{secret}\n")
    shutil.copytree(f"{certs}/client-by-certificate", f"{b.dir}/link-credentials/tls")
    link(b, "anonymous", [a])
    link(b, "wide", [a], "PREFIX", "b", "CREDENTIALS", "tls")
    link(b, "certificate", [a], "PREFIX", "b:", "CREDENTIALS", "tls")
    await_state(b, "anonymous", "stopped", "NOAUTH")
    await_state(b, "wide", "stopped", "no key pattern")
    await_state(b, "password", "stopped", "NOPERM")
    a.redis.execute_command("ACL", "SETUSER", "by-password", "+@link")
    await_("both permitted keys", lambda: data(b) == {b"a:1": b"1", b"b:1": b"2"})

    a.redis.execute_command("ACL", "SETUSER", "by-certificate", "-@link")
    a.redis.set("b:2", "after the permission was revoked")
    await_state(b, "certificate", "stopped")
    assert b.redis.get("b:2") is None
    assert secret not in b.log() and secret not in str(state(b, "password"))
    for path in segments(b):
        with open(path, "rb") as f:
            assert secret.encode() not in f.read()


def orders_pass_a_catalogue_that_has_a_bandwidth_limit(a, b):
    a.start(*FAST)
    b.start(*FAST)
    fill(a, "catalogue:", 2000, "x" * 1000)
    began = time.monotonic()
    link(b, "catalogue", [a], "PREFIX", "catalogue:", "RATE", 5000, "PRIORITY", "low")
    link(b, "orders", [a], "PREFIX", "order:", "PRIORITY", "high")
    a.redis.set("order:1", "paid")
    await_value(b, "order:1", b"paid")
    await_("some of the catalogue", lambda: state(b, "catalogue")["received_changes"] >= 8)
    now = state(b, "catalogue")
    assert now["state"] == "snapshot" and now["received_bytes"] <= 5000 * (time.monotonic() - began) + 3000, now


def cut(*nodes, how="PAUSE"):
    for node in nodes:
        node.redis.execute_command("DW.LINK", how, "other")


def every_way_to_increment_adds_up_between_encrypted_clusters(a, b):
    for node in (a, b):
        key_file = f"{node.dir}.key"
        dabbawal("keys", "init", key_file)
        node.start(*FAST, "--zstd-level", 0, "--key-file", key_file)
        for prefix, rule in (("n:", "counter"), ("h:", "hash"), ("s:", "set")):
            node.redis.execute_command("DW.MERGE", "SET", prefix, rule)
    a.redis.sadd("s:1", "kept", "gone")
    a.redis.set("old", "a secret value")
    link(a, "other", [b])
    link(b, "other", [a])
    await_value(b, "old", b"a secret value")
    await_state(a, "other", "streaming")
    await_state(b, "other", "streaming")
    cut(a, b)
    assert a.redis.sadd("s:1", "kept") == 0 and b.redis.srem("s:1", "kept", "gone") == 2
    expiry = int(time.time()) + 3600
    for node in (a, b):
        many = node.redis.pipeline()
        for i in range(300):
            many.incr(f"n:many{i}")
        many.execute()
        node.redis.pipeline().incr("n:large").set(f"large{node.name}", "x" * 300_000).execute()
        node.redis.pipeline().incr("n:twice").incrby("n:twice", 2).expireat("n:twice", expiry).expireat("n:twice", expiry).execute()
        token = bytes.fromhex(f"{int(time.time() * 1000):012x}70008{os.urandom(8).hex()[1:]}")
        node.redis.execute_command("DW.ONCE", token, "INCR", "n:once")
        node.redis.hset("h:1", node.name, 1)
    a.redis.set("ttl", "a secret value", exat=expiry)
    for words in (("INCR", "plain"), ("INCRBYFLOAT", "n:once", 1), ("BITFIELD", "plain", "INCRBY", "u8", 0, 1),
                  ("HINCRBYFLOAT", "h:1", a.name, 1)):
        says(refusal(a.redis, *words), "would lose such increments")
    says(refusal(a.redis, "LPUSH", "list", 1), "not a list")
    cut(a, b, how="RESUME")
    for node in (a, b):
        await_(f"both fields at {node.name}", lambda node=node: node.redis.hlen("h:1") == 2)
        assert node.redis.mget("n:many0", "n:many299", "n:large", "n:twice", "n:once") == [b"2", b"2", b"2", b"6", b"2"]
        assert node.redis.smembers("s:1") == {b"kept"}
        await_value(node, "ttl", b"a secret value")
        assert node.redis.execute_command("EXPIRETIME", "ttl") == node.redis.execute_command("EXPIRETIME", "n:twice") == expiry
        for path in segments(node):
            with open(path, "rb") as f:
                assert b"a secret value" not in f.read()
    b.redis.flushdb()
    await_("the flush arrives", lambda: a.redis.dbsize() == 0)


def link_both_ways(a, b, *rules):
    for node in (a, b):
        node.start(*FAST)
        for prefix, rule in rules:
            node.redis.execute_command("DW.MERGE", "SET", prefix, rule)
    link(a, "other", [b])
    link(b, "other", [a])
    await_state(a, "other", "streaming")
    await_state(b, "other", "streaming")


def the_last_write_of_a_transaction_to_each_key_arrives(a, b):
    link_both_ways(a, b, ("n", "counter"), ("h", "hash"), ("s", "set"))
    a.redis.hset("h", mapping={"kept": "old", "gone": "old"})
    a.redis.sadd("s", "kept")
    writes = a.redis.pipeline().set("twice", 1).set("ttl", 1).set("deleted", 1).set("n", 1).delete("h").srem("s", "kept")
    writes.set("twice", 2).expire("ttl", 3600).delete("deleted").set("n", 2).hset("h", "kept", "new").sadd("s", "kept").execute()
    await_("the commit arrives", lambda: b.redis.get("twice"))
    assert b.redis.mget("twice", "deleted", "n") == [b"2", None, b"2"] and b.redis.ttl("ttl") > 0
    assert b.redis.hgetall("h") == {b"kept": b"new"} and b.redis.smembers("s") == {b"kept"}


def small_writes_that_conflict_with_large_values_do_not_stop_a_link(a, b):
    link_both_ways(a, b)
    cut(a, b)
    for i in range(10):
        a.redis.setrange(f"k{i}", 7_000_000, "x")
    for i in range(3):
        b.redis.set(f"k{i}", "small")
    b.redis.mset({f"k{i}": "small" for i in range(3, 10)})
    cut(a, how="RESUME")
    await_("all small values", lambda: a.redis.strlen("k9") == 5)
    assert set(data(a).values()) == {b"small"} and len(a.redis.execute_command("DW.CONFLICTS", "LIST")) == 10


@clock.controlled()
def a_link_that_cannot_work_links_nothing(a, b):
    a.start(*FAST)
    b.start(*FAST)
    a.redis.incr("n")
    a.redis.rpush("jobs", 1, 2)
    for first in range(0, 3000, 500):  # more than one write gives records to
        a.redis.hset("h", mapping={i: "v" * 1000 for i in range(first, first + 500)})
    with clock.slowed(5):  # the check of the existing keys ends after 2 seconds
        says(refusal(a.redis, "DW.LINK", "ADD", "b", address(b)), "nothing was linked", '"h"')
        for key, rule, value in (("stock", "bounded", -1), ("visits", "counter", 2**58 + 1)):
            a.redis.set(key, value)
            a.redis.execute_command("DW.MERGE", "SET", key, rule)
            says(refusal(a.redis, "DW.LINK", "ADD", "b", address(b), "PREFIX", key), "nothing was linked", f'"{key}" is not between')
        for node, prefix, rule in ((a, "h", "hash"), (b, "h", "hash"), (b, "n", "counter")):
            node.redis.execute_command("DW.MERGE", "SET", prefix, rule)
        link(b, "jobs", [a], "PREFIX", "j")
        link(b, "counter", [a], "PREFIX", "n")
        link(b, "hash", [a], "PREFIX", "h")
        await_state(b, "jobs", "stopped", '"jobs"')
        await_state(b, "counter", "stopped", "differ")
        await_state(b, "hash", "streaming")
        assert a.redis.lpop("jobs") == b"1" and a.redis.incr("n") == 2 and b.redis.hlen("h") == 3000


def a_home_with_an_open_reservation_does_not_move(a, b):
    for node, name in ((a, "a"), (b, "b")):
        node.start(*FAST).redis.execute_command("DW.MERGE", "NAME", name)
    a.redis.execute_command("DW.MERGE", "SET", "", "home:a")
    link(a, "other", [b])
    a.redis.set("balance", 100)
    token = a.redis.execute_command("DW.TOKEN")
    a.redis.execute_command("DW.RESERVE", token, "balance", 30, 3_600_000)
    for words in (("SET", "", "home:b"), ("SET", "bal", "lww"), ("REMOVE", "")):
        says(refusal(a.redis, "DW.MERGE", *words), "open reservation")
    a.redis.execute_command("DW.MERGE", "SET", "other", "lww")
    a.redis.execute_command("DW.CANCEL", token)
    a.redis.execute_command("DW.MERGE", "SET", "", "home:b")
    assert a.redis.get("balance") == b"100"


@clock.controlled()
def merged_changes_meet_the_write_policy_of_their_keys(a, b1, b2):
    a.start(*FAST)
    peers = ("--mode", "sync", "--peers", f"{b1.peer},{b2.peer}")
    b1.start(*FAST, *peers)
    b2.start(*FAST, *peers, "--primary", b1.peer)
    b1.await_followers(1)
    await_("the policy is accepted", lambda: accepted(b1, "DW.POLICY", "SET", "PREFIX", "", "mode=async"))
    b1.redis.execute_command("DW.POLICY", "SET", "PREFIX", "pay:", "mode=sync")
    link(b1, "a", [a])
    await_state(b1, "a", "streaming")
    # The link stores its progress 100 ms after a change, with a sync write. Without its acknowledgement, that holds up all later ones.
    with clock.slowed(100):
        a.redis.set("first", 1)
        await_value(b2, "first", b"1")
        b2.kill()
        b1.await_followers(0)
    a.redis.set("view", 1)
    await_value(b1, "view", b"1")
    a.redis.set("pay:1", 1)
    await_("the link waits for the follower", lambda: "follower" in state(b1, "a")["error"])
    assert b1.redis.get("pay:1") is None
    attempts, logged = state(b1, "a")["connections"], b1.log().count("cannot merge")
    await_("more attempts", lambda: state(b1, "a")["connections"] >= attempts + 4)
    assert b1.log().count("cannot merge") <= logged + 2, "each attempt is logged"
    b2.start()
    await_value(b2, "pay:1", b"1")


play(a_ring_becomes_a_mesh_and_nothing_returns_to_its_origin, a_hub_forwards_within_prefixes_and_commits_stay_atomic,
     a_change_crosses_each_pair_of_a_mesh_once, links_survive_kills_and_failovers_and_lost_commits_come_back, a_link_whose_log_is_gone_reads_the_archive,
     a_link_without_log_or_archive_copies_only_what_differs,
     a_link_stops_and_says_why, a_link_logs_in_with_a_password_or_a_certificate,
     orders_pass_a_catalogue_that_has_a_bandwidth_limit, every_way_to_increment_adds_up_between_encrypted_clusters,
     the_last_write_of_a_transaction_to_each_key_arrives, merged_changes_meet_the_write_policy_of_their_keys,
     small_writes_that_conflict_with_large_values_do_not_stop_a_link, a_link_that_cannot_work_links_nothing,
     a_forget_that_a_failover_loses_comes_back_and_shares_are_inherited_once, a_home_with_an_open_reservation_does_not_move)
