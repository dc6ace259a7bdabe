"""Tests shards whose voters have lost a move.   usage: rollback_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""

import pathlib
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import await_settled, dabbawal, patiently, tool
from scenes import play, says
from shard_cluster import Shards, key_in

MOVED = key_in(5)
REFUSAL = "a rejoin would lose the keys of a finished slot move"


def lose_a_move(shards, target, *others):
    """Returns the target's old primary, which is stopped and has the move, and the new one, which lacks it.

    The `others` are further followers that get the move."""
    intact, (stale, other) = target.primary, target.followers
    for node in stale, other:
        node.await_lsn("applied_lsn", intact.status()["commit_lsn"])
        shutil.copytree(node.stop().dir, f"copy-{node.name}")
        node.start()
    await_settled(target.nodes)
    shards.move(5, target)
    shards.await_cleanup()
    target.call("INCR", MOVED)
    for node in others:
        node.await_lsn("durable_lsn", intact.status()["commit_lsn"])
    for node in target.nodes:
        node.kill()
    for node in stale, other:
        shutil.rmtree(node.dir)
        shutil.copytree(f"copy-{node.name}", node.dir, ignore=shutil.ignore_patterns("PLACE"))
        node.start()
    dabbawal("promote", stale.resp, "--force", *patiently(stale))
    return intact, stale


def a_node_with_the_only_copy_of_moved_keys_does_not_rejoin_by_itself(processes):
    shards = Shards(processes, "--auto-rejoin")
    source, target = shards.add("a"), shards.add("b", nodes=3)
    source.call("SET", MOVED, 1)
    intact, stale = lose_a_move(shards, target)
    intact.start().await_log(REFUSAL)
    intact.await_finding("refused")
    report = tool("doctor", *(node.address for node in target.nodes)).stdout
    says(report, "Do not rejoin this node yet", "may have the only copy of their keys")

    dabbawal("promote", intact.resp, "--force", *patiently(intact))
    assert await_settled(target.nodes) is intact
    dabbawal("shard", "confirm", intact.address)
    with shards.client() as client:
        assert client.call("GET", MOVED) == "2"


def an_operator_can_give_up_a_lost_move(processes, delayed):
    """The delayed follower has not applied the move."""
    shards = Shards(processes, "--auto-rejoin")
    source, target = shards.add("a"), shards.add("b", nodes=3)
    delayed.start("--primary", target.primary.listen, "--apply-delay", "1h").await_lsn("durable_lsn", target.primary.status()["commit_lsn"])
    intact, stale = lose_a_move(shards, target, delayed)
    intact.start()
    delayed.call("DW.FOLLOW", stale.peer)
    for node in intact, delayed:
        node.await_log(REFUSAL)
        dabbawal("rejoin", node.resp)
    delayed.stop()
    assert await_settled(target.nodes) is stale
    dabbawal("shard", "confirm", stale.address)
    dabbawal("shard", "claim", source.addresses, "b")
    file = next(pathlib.Path(intact.dir).glob("diverged/*.blocks"))
    says(dabbawal("diverged", "replay", file, "--to", stale.address), "of a slot move were skipped")


play(a_node_with_the_only_copy_of_moved_keys_does_not_rejoin_by_itself, an_operator_can_give_up_a_lost_move)
