"""Tests what daemons do after they have lost history or a site. Takes SOURCE_DIR BUILD_DIR [SCENARIO...]."""
# test: asan tsan coverage

import os
import re
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/integration/two_phase")
sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from clusters import listed, start_sync
from nodes import Router, await_failover_ready, await_settled, dabbawal, kill_and_promote, peers, run
from processes import await_, free_ports
from scenes import play, refusal, says
from shard_cluster import Shards


def prepare(node, key, *options):
    """Returns the id."""
    txn = node.call("DW.TOKEN")
    assert node.pipeline("MULTI", ("SET", key, 1), ("DW.PREPARE", txn, *options))[-1] == ["OK"]
    return txn


def decision(node, txn):
    return node.call("DW.DECISION", txn, node.status()["cluster_id"], "ACCEPTRISK")


def history(node):
    h = node.status()["history"]
    return h["gap"], h["unverified"]


def replication_id(node):
    return re.search(r"master_replid:(\w+)", node.call("INFO", "replication"))[1]


def ahead(txn, minutes):
    """Returns the id with a later time, as if the decider's clock were behind. An id loses its mark."""
    return f"{int(txn[:8], 16) + minutes * 60000 // 2**16:08x}{txn[8:]}"


def take_copy(node):
    node.stop()
    run("cp", "-a", node.dir, f"{node.dir}.copy")
    node.start()


def lose(*some):
    for node in some:
        node.kill()
        shutil.rmtree(node.dir)


def await_copied(source, *some):
    for node in some:
        node.await_lsn("applied_lsn", source.status()["applied_lsn"])


def a_cluster_that_starts_from_a_copy_knows_it_on_every_node(a, b, c):
    flags = {node: ("--mode", "sync", *peers(a, b, c), "--node-id", i + 1) for i, node in enumerate((a, b, c))}
    a.start(*flags[a])
    for node in (b, c):
        node.start(*flags[node], "--primary", a.listen)
    await_failover_ready(a, b, c)
    as_decider = ("DECIDER", a.status()["cluster_id"], 0, 2)
    kept = prepare(a, "kept")  # its application decides, so that the test may take any time
    await_copied(a, b, c)
    take_copy(b)
    a.redis.execute_command("DW.COMMIT", kept)
    unheard = a.call("DW.TOKEN")
    lose(a, b, c)

    shutil.move(f"{b.dir}.copy", b.dir)
    b.start()
    b.stop()
    assert history(b.start()) == ("", True)
    for node in (a, c):
        node.start(*flags[node], "--primary", b.listen)
        await_("the copied data", lambda: history(node) == ("", True))  # noqa: B023
    await_copied(b, a, c)
    dabbawal("promote", c.resp, "--timeout", "30s")
    c.await_probe()
    report = c.status()["last_failover"]
    assert not report["sync_writes_safe"] and not report["loss_final"], report
    await_("all nodes to know", lambda: all(history(node) == ("copy", False) for node in (a, b, c)))
    says(dabbawal("status", c.resp), "confirmed writes may be missing")

    await_failover_ready(a, b)
    new = kill_and_promote(c, a, b)
    await_("the follower", lambda: new.status()["takes_writes"])
    assert history(new) == ("copy", False) and decision(new, unheard) == "unknown"
    assert [entry["id"] for entry in listed(new)] == [kept]
    new.redis.execute_command("DW.COMMIT", prepare(new, "later", *as_decider))


def members_recover_from_the_copy_of_a_follower(a, b, c):
    start_sync(a, b, c)
    dabbawal("member", "set", a.resp, a.status()["node_id"], "priority=50")  # creates the membership record
    a.set("k", 1)
    await_copied(a, b)
    take_copy(b)
    lose(a, b, c)
    shutil.move(f"{b.dir}.copy", b.dir)
    b.start()
    for node in (a, c):
        node.start("--mode", "sync", *peers(a, b, c), "--primary", b.listen)
    dabbawal("promote", b.resp, "--force", "--timeout", "30s")
    b.await_followers(2)
    assert history(b) == ("copy", False) and b.redis.get("k") == b"1"
    b.await_status("three voters", lambda s: not s["membership"]["pending"] and {m["node_id"] for m in s["membership"]["members"]
                                             if m["state"] == "voter"} == {str(node.status()["node_id"]) for node in (a, b, c)})


def a_copy_that_has_caught_up_is_complete(a, b, c):
    start_sync(a, b, c)
    a.set("k", 1)
    take_copy(b)
    lose(b)
    shutil.move(f"{b.dir}.copy", b.dir)
    b.start()
    await_("the copy to catch up", lambda: history(b) == ("", False))
    b.await_log("has now caught up")
    assert not os.path.exists(f"{b.dir}/UNVERIFIED"), "its next start would suspect a copy again"
    await_copied(a, b, c)
    new = kill_and_promote(a, b, c)
    assert history(new) == ("", False) and new.status()["last_failover"]["sync_writes_safe"]
    other = c if new is b else b
    await_("the new epoch", lambda: other.status()["epoch"] == new.status()["epoch"])
    assert history(kill_and_promote(new, other, force=True)) == ("forced", False)


def a_copy_that_ran_as_the_primary_cannot_vouch_for_an_election(a, b, c):
    start_sync(a, b, c)
    take_copy(a)
    await_("the followers", lambda: all(n.status()["epoch"] == a.status()["epoch"] for n in (b, c)))
    await_copied(a, b, c)
    new = kill_and_promote(a, b, c)
    other = c if new is b else b
    await_("the new epoch", lambda: other.status()["epoch"] == new.status()["epoch"])
    for node in (new, other):
        node.kill()
    shutil.rmtree(a.dir)
    shutil.move(f"{a.dir}.copy", a.dir)
    assert history(a.start()) == ("copy", False)
    assert history(other.start()) == ("", False)
    dabbawal("promote", other.resp, "--timeout", "30s")
    assert history(other) == ("copy", False)


def snapshot(node):
    node.freeze()
    run("cp", "-a", node.dir, f"{node.dir}.copy")
    node.thaw()


def roll_back(node):
    lose(node)
    dabbawal("declare-copy", shutil.move(f"{node.dir}.copy", node.dir))


def cluster_with_an_older_copy_of_the_primary(processes, *flags, nodes=3):
    """Returns the nodes, with the primary first. They fail over automatically."""
    cluster = Shards(processes, "--auto-rejoin", *flags, etcd=True, lease="10s").cluster("a", nodes=nodes)
    cluster.primary.set("before", 1)
    snapshot(cluster.primary)
    cluster.primary.set("after", 1)
    await_copied(cluster.primary, *cluster.followers)
    return cluster.primary, *cluster.followers


def a_copy_of_the_last_primary_does_not_overrule_newer_followers(processes):
    old, *others = nodes = cluster_with_an_older_copy_of_the_primary(processes)
    for node in others:
        node.kill()
    roll_back(old)
    assert old.start().status()["role"] == "follower"
    for node in others:
        node.start()
    assert await_settled(nodes).call("MGET", "before", "after") == ["1", "1"]


def a_copy_does_not_elect_itself_while_its_partner_is_down(processes):
    old, other = nodes = cluster_with_an_older_copy_of_the_primary(processes, "--failover-max-lag", "1h", nodes=2)
    other.kill()
    roll_back(old)
    old.start().await_log("all voters must answer")
    other.start()
    assert await_settled(nodes).call("MGET", "before", "after") == ["1", "1"]


def a_copy_of_the_last_primary_is_elected_by_empty_nodes(processes):
    old, *others = nodes = cluster_with_an_older_copy_of_the_primary(processes)
    lose(*others)
    roll_back(old)
    for node in nodes:
        node.start()
    assert await_settled(nodes).call("MGET", "before", "after") == ["1", None]
    assert history(old) == ("copy", False)


@clock.controlled()
def an_operator_declares_a_snapshot(node):
    node.start("--mode", "async")
    as_decider = ("DECIDER", node.status()["cluster_id"], 0, 2, "ACCEPTRISK")
    says(dabbawal("declare-copy", node.dir, code=3), "declare-copy")
    unheard, before = node.call("DW.TOKEN"), replication_id(node)
    node.stop()
    assert replication_id(node.start()) == before
    node.stop()
    dabbawal("declare-copy", node.dir)
    assert history(node.start()) == ("copy", False) and decision(node, unheard) == "unknown"
    after = replication_id(node)
    assert len(after) == 40 and after[:32] == before[:32] and after != before, (before, after)
    later = ahead(unheard, 5 * 60)
    assert decision(node, later) == "unknown"
    node.redis.execute_command("DW.ABORT", later, "ACCEPTRISK")
    assert decision(node, later) == "unknown"
    await_("a new transaction to need no operator", lambda: decision(node, node.call("DW.TOKEN")) == "aborted")

    with clock.slowed():  # the resolver would abort it after 5 seconds
        txn = prepare(node, "k", *as_decider)
        dabbawal("declare-copy", node.resp)
    assert decision(node, txn) == "unknown"
    assert listed(node)[0]["restored"] and replication_id(node) not in (before, after)
    node.await_status("the finding", lambda s: s["prepared"]["restored"] and "prepared-old" in [f["finding"] for f in s["findings"]])
    says(refusal(node.redis, "DW.COMMIT", txn), "prepared resolve")
    dabbawal("prepared", "resolve", node.resp, txn, "commit", "--force")
    assert decision(node, txn) == "committed" and node.redis.get("k") == b"1"


def a_late_prepare_cannot_contradict_a_lost_abort(old, new):
    """The caller prepares the decider last, on a connection that survives the promotion. The new primary's clock is behind its own."""
    def own_id():
        return ahead(old.call("DW.TOKEN"), 10)

    def try_prepare(client, txn, *options):
        client.send("MULTI", ("SET", txn, 1), ("DW.PREPARE", txn, *options, "ACCEPTRISK"))
        return [client.raw() for _ in range(3)][-1].decode()

    prepared = "*1\r\n+OK\r\n"
    old.start("--mode", "async")
    new.start("--mode", "async", "--primary", old.listen)
    new.await_lsn("applied_lsn", old.set("k", 1))
    router = Router(old.processes, old, new).start()
    as_decider = ("DECIDER", old.status()["cluster_id"], 0, 2)
    callers = [(server, server.connect(), own_id(), own_id(), own_id()) for server in (new, router, router)]
    before = {re.search(r"master_replid:(\w+)", client.call("INFO", "replication"))[1] for _, client, *_ in callers}
    dabbawal("follow", new.resp, free_ports(1)[0])
    await_("the follower to be cut off", lambda: not any(f["state"] == "streaming" for f in old.status()["followers"]))
    for _, _, late, *_ in callers:
        assert decision(old, late) == "aborted"
    kill_and_promote(old, new, force=True)
    router.await_primary(new)
    callers[-1][1].pipeline("MULTI", "CLIENT TRACKING OFF", "EXEC")  # pins the connection, so the router parses nothing more

    for server, client, late, other, next_one in callers:
        assert try_prepare(client, new.call("DW.TOKEN"), *as_decider) == prepared
        assert try_prepare(client, other, "DECIDER", "ab" * 16, 1, 2) == prepared
        says(try_prepare(client, late, *as_decider), "-CONFLICT ", "lost history")
        assert client.file.read()[:12] in (b"", b"-UNAVAILABLE"), "the connection must be closed"
        assert replication_id(server) not in before and late not in [entry["id"] for entry in listed(new)]
        assert try_prepare(server.connect(), next_one, *as_decider) == prepared


def a_router_closes_old_connections_when_the_primary_returns_as_a_copy_of_an_earlier_term(node):
    node.start("--mode", "async")
    take_copy(node)
    dabbawal("declare-copy", node.resp)
    dabbawal("declare-copy", node.resp)
    router = Router(node.processes, node).start()
    client, late = router.connect(), ahead(node.call("DW.TOKEN"), 10)
    client.call("PING")
    lose(node)
    shutil.move(f"{node.dir}.copy", node.dir)
    node.start()
    await_("the router to see the copy", lambda: router.node(node)["epoch"] == node.status()["epoch"])
    client.send("MULTI", "SET k 1", ("DW.PREPARE", late, "DECIDER", node.status()["cluster_id"], 0, 2, "ACCEPTRISK"), "PING")
    replies = client.file.read().decode().split("\r\n")
    assert replies[2].startswith("-CONFLICT ") and replies[3:] == ["+PONG", ""] and not listed(node), replies


def transactions_finish_once_the_policy_of_a_lost_site_is_removed(a, b, far):
    start_sync(a, b, far)
    for node, region in ((a, "near"), (b, "near"), (far, "far")):
        dabbawal("member", "set", a.resp, node.status()["node_id"], f"region={region}")
    dabbawal("policy", "set", a.resp, "pay:", "mode=sync", "ack-regions=1")
    first, second = prepare(a, "pay:1"), prepare(a, "pay:2")
    far.kill()
    a.await_followers(1, counting=False)
    for step in ("DW.COMMIT", "DW.ABORT"):
        says(refusal(a.redis, step, first), "region")
    dabbawal("policy", "remove", a.resp, "pay:")
    a.redis.execute_command("DW.COMMIT", first)
    a.redis.execute_command("DW.ABORT", second)
    assert a.redis.mget("pay:1", "pay:2") == [b"1", None] and not listed(a)


play(a_cluster_that_starts_from_a_copy_knows_it_on_every_node, members_recover_from_the_copy_of_a_follower,
     a_copy_that_has_caught_up_is_complete, a_copy_of_the_last_primary_does_not_overrule_newer_followers,
     a_copy_does_not_elect_itself_while_its_partner_is_down, a_copy_of_the_last_primary_is_elected_by_empty_nodes,
     a_copy_that_ran_as_the_primary_cannot_vouch_for_an_election, an_operator_declares_a_snapshot,
     a_late_prepare_cannot_contradict_a_lost_abort, a_router_closes_old_connections_when_the_primary_returns_as_a_copy_of_an_earlier_term,
     transactions_finish_once_the_policy_of_a_lost_site_is_removed)
