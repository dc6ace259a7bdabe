"""Tests which nodes an erasure waits for, and which it names.   usage: nodes_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import json
import os
import shutil
import struct
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from markers import await_complete, await_reason, erase, erasures, report
from nodes import dabbawal, peers, start_cluster, tool
from processes import await_, eventually
from scenes import play, says


def unpurged(node):
    """Returns the ids of the unpurged nodes of each erasure, the newest erasure first."""
    return [sorted(int(one["node_id"]) for one in erasure["unpurged_nodes"]) for erasure in erasures(node)]


def forgotten_in_file(node):
    if not os.path.exists(path := f"{node.dir}/ROSTER"):
        return []
    with open(path, "rb") as file:
        return [node_id for node_id, flags in struct.iter_unpack("<Q24xQ64x", file.read()[8:-8]) if flags & 1]


def join(node, node_id, upstream, primary=None):
    node.start("--node-id", node_id, "--primary", upstream.listen)
    node.await_lsn("applied_lsn", (primary or upstream).set("key", node_id))


def start_erasure(node):
    """The erasure is in doubt if a follower is missing."""
    count = len(erasures(node))
    eventually("the erasure", lambda: tool("erase", node.resp, "key"), lambda _: len(erasures(node)) > count)


def an_erasure_is_in_doubt_without_a_follower_that_the_new_primary_has_just_heard_of(old, new, other):
    old.start("--node-id", 1, "--mode", "async")
    join(other, 3, old)
    new.start("--node-id", 2, "--primary", old.listen, "--mode", "async").await_lsn("applied_lsn", old.set("key", 2))
    new.await_status("the list of members", lambda status: len(status["members"]) == 3)
    old.kill()
    other.kill()
    dabbawal("promote", new.resp, "--force", "--timeout", "30s")
    reply = eventually("the erasure", lambda: new.ask("DW.ERASE", "KEY", "key"), lambda _: erasures(new))
    says(reply, "INDOUBT", " id=")


def a_former_primary_is_awaited_after_a_restart_and_named_once_forgotten(old, new):
    old.start("--node-id", 1)
    join(new, 2, old)
    await_("the roster", lambda: os.path.exists(f"{new.dir}/ROSTER"))
    old.kill()
    new.kill()
    dabbawal("promote", new.start().resp, "--force", "--timeout", "30s")
    start_erasure(new)
    await_reason(new, "node 1 ")
    dabbawal("forget", new.resp, 1)
    await_complete(new)
    says(dabbawal("erasure", "list", new.resp), "complete", "not purged: node 1 ")
    new.restart()
    assert report(new, erase(new, "other"))["unpurged_nodes"][0]["node_id"] == "1"


def a_new_primary_waits_for_a_node_that_it_has_never_met(first, absent, last):
    first.start("--node-id", 1)
    join(absent, 2, first)
    erase(first, "enables the feature")
    await_complete(first)
    absent.stop()
    first.await_followers(0, counting=False)
    join(last, 3, first)
    first.kill()
    dabbawal("promote", last.resp, "--force", "--timeout", "30s")
    start_erasure(last)
    await_reason(last, "node ")
    dabbawal("forget", last.resp, 1)
    await_reason(last, "node 2 ")
    dabbawal("forget", last.resp, 2)
    await_complete(last, 2)
    assert unpurged(last) == [[1, 2], []]
    absent.start("--node-id", 2, "--primary", last.listen, "--auto-rejoin")
    last.await_followers(1, counting=False)
    start_erasure(last)
    await_complete(last, 3)
    assert unpurged(last) == [[1], [1, 2], []]
    compliance = json.loads(tool("doctor", "--timeout", "20s", last.resp, "--compliance", "--json").stdout)
    assert {one["node_id"]: one["erasures"] for one in compliance["erasures"]["unpurged_nodes"]} == {"1": 2, "2": 1}
    says(tool("doctor", "--timeout", "20s", last.resp, "--compliance").stdout, "Node 1 ", "before it had confirmed 2 erasures")


def succeed(old, new, node_id):
    """An empty node joins `old` and takes its place."""
    join(new, node_id, old)
    new.await_status("the members", lambda status: len(status["members"]) == 2)
    old.kill()
    dabbawal("promote", new.resp, "--force", "--timeout", "30s")


def nodes_that_left_before_the_first_erasure_outlast_all_that_knew_them(first, forgotten, absent, second, third):
    first.start("--node-id", 1)
    for node_id, node in ((2, forgotten), (3, absent)):
        join(node, node_id, first)
        node.stop()
        first.await_followers(0, counting=False)
    dabbawal("forget", first.resp, 2)
    succeed(first, second, 4)
    second.restart()
    succeed(second, third, 5)
    dabbawal("forget", third.resp, 1)
    dabbawal("forget", third.resp, 4)
    start_erasure(third)
    await_reason(third, "node 3 ")
    dabbawal("forget", third.resp, 3)
    await_complete(third)
    assert unpurged(third) == [[1, 2, 3, 4]]


def the_membership_record_names_a_removed_node_that_no_roster_has(n1, n2, n3):
    start_cluster((n1, n2, n3), "--mode", "sync")
    n1.await_followers(2)
    eventually("the removal", lambda: tool("member", "remove", n1.resp, 3, "--force"), lambda done: done.returncode == 0)
    n3.stop()
    for node in (n1, n2):
        await_("the removed node in the roster", lambda node=node: 3 in forgotten_in_file(node))
    for node in (n1, n2):
        node.stop()
        os.unlink(f"{node.dir}/ROSTER")
    for node in (n1, n2):
        node.start()
    n1.await_followers(1)
    start_erasure(n1)
    await_complete(n2)
    assert unpurged(n2) == [[3]]


def a_node_that_only_a_relay_knew_is_named(primary, relay, leaf):
    primary.start("--node-id", 1)
    join(relay, 2, primary)
    join(leaf, 3, relay, primary)
    leaf.stop()
    start_erasure(primary)
    await_reason(relay, "node 3 ")
    dabbawal("forget", relay.resp, 3)
    await_complete(primary)
    assert unpurged(primary) == [[3]]


def a_delayed_follower_is_awaited_and_reads_past_the_roster(primary, delayed):
    primary.start("--node-id", 1)
    delayed.start("--node-id", 2, "--primary", primary.listen, "--apply-delay", "1h")
    primary.await_followers(1, counting=False)
    start_erasure(primary)
    await_reason(primary, "node 2 ")
    primary.set("later", "passport")
    tool("erase", primary.resp, "later")
    delayed.await_lsn("durable_lsn", primary.set("other", "visible"))
    dump = dabbawal("wal", "dump", delayed.dir, "--values")
    assert "visible" in dump and "passport" not in dump, dump


def a_diverged_file_that_cannot_be_rewritten_is_awaited(node):
    node.start().set("key", 1)
    os.mkdir(f"{node.dir}/diverged")
    with open(damaged := f"{node.dir}/diverged/1-2.blocks", "w") as file:
        file.write("key")
    start_erasure(node)
    await_reason(node, "diverged/1-2.blocks")
    os.unlink(damaged)
    await_complete(node)


def a_removed_member_is_named(n1, n2, n3):
    start_cluster((n1, n2, n3), "--mode", "sync")
    n1.await_followers(2)
    n3.await_lsn("applied_lsn", n1.set("key", 1))
    eventually("the removal", lambda: tool("member", "remove", n1.resp, 3, "--force"), lambda done: done.returncode == 0)
    start_erasure(n1)
    await_complete(n2)
    assert unpurged(n2) == [[3]]


def a_node_that_has_left_the_peers_is_awaited(n1, n2, n3):
    start_cluster((n1, n2, n3), "--mode", "sync")
    n1.await_followers(2)
    n2.await_lsn("applied_lsn", n1.set("key", 1))
    n2.await_status("all members", lambda status: len(status["members"]) == 3)
    for node in (n1, n2, n3):
        node.stop()
    dabbawal("promote", n2.start("--node-id", 2, "--primary", n1.listen, "--mode", "async", "--retain", "1ms").resp, "--force", "--timeout", "30s")
    start_erasure(n2)
    await_reason(n2, "node ")
    dabbawal("forget", n2.resp, 1)
    await_reason(n2, "node 3 ")


@clock.controlled()
def a_peer_that_was_rebuilt_empty_can_be_forgotten_on_all_nodes(n1, n2, n3):
    start_cluster((n1, n2, n3), "--mode", "sync")
    n1.await_followers(2)
    n3.await_lsn("applied_lsn", n1.set("key", 1))
    n2.await_status("its peers", lambda status: [peer["node_id"] for peer in status["quorum"]["peers"]] == ["1", "3"])
    with clock.slowed(6):  # the nodes also query their peers once a minute, which is now longer than any wait
        n3.kill()
        shutil.rmtree(n3.dir)
        n3.start("--node-id", 4, "--primary", n1.peer, *peers(n1, n2, n3))
        for node in (n1, n2):
            node.await_status("the new peer", lambda status: status["quorum"]["peers"][1]["node_id"] == "4")
    dabbawal("forget", n1.resp, 3)
    start_erasure(n1)
    await_complete(n2)
    assert unpurged(n2) == [[3]]


play(a_peer_that_was_rebuilt_empty_can_be_forgotten_on_all_nodes, a_diverged_file_that_cannot_be_rewritten_is_awaited,
     a_former_primary_is_awaited_after_a_restart_and_named_once_forgotten, a_new_primary_waits_for_a_node_that_it_has_never_met,
     a_node_that_only_a_relay_knew_is_named, a_delayed_follower_is_awaited_and_reads_past_the_roster,
     an_erasure_is_in_doubt_without_a_follower_that_the_new_primary_has_just_heard_of,
     a_removed_member_is_named, a_node_that_has_left_the_peers_is_awaited,
     nodes_that_left_before_the_first_erasure_outlast_all_that_knew_them, the_membership_record_names_a_removed_node_that_no_roster_has)
