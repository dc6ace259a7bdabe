"""Kills a primary while `dabbawal erase` runs on all shards during a move.   usage: erasure_failover_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""

import json
import pathlib
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
sys.path.insert(0, f"{sys.argv[1]}/tests/integration/erasure")
import clock
from markers import Markers, erasures
from nodes import dabbawal, tool
from processes import PATIENCE_S, await_, eventually
from scenes import play, says
from shard_cluster import Shards, key_in

MOVING, STAYING = 5, 9000  # slots
ERASED, KEPT, LOCKED = f"customer:{{{key_in(MOVING)}}}", f"kept:{{{key_in(MOVING)}}}", f"customer:{{{key_in(STAYING)}}}"
BALLAST = [f"~{{{key_in(MOVING)}}}{n}" for n in range(100)]  # these keys are copied last
SLOW = 5000  # bytes per second


def interrupt_and_repeat(shards, source, target):
    """The command erases on a and then on b, where it waits for a prepared transaction. Then the primary of b is killed."""
    a, b = sorted(shards, key=lambda shard: shard.name)
    secret, nodes = Markers(), [*a.nodes, *b.nodes]
    shards.move(STAYING, b)
    source.primary.pipeline(("SET", ERASED, secret["value"]), ("SET", KEPT, "stays"), *(("SET", key, "x" * 10000) for key in BALLAST))
    shards.plan(MOVING, target, SLOW)
    await_("a copy on each node", lambda: all(secret.find(node.dir) for node in nodes))
    transaction = b.call("DW.TOKEN")
    b.primary.pipeline("MULTI", ("SET", LOCKED, "v"), ("DW.PREPARE", transaction, "ACCEPTRISK"))

    words = "erase", a.addresses, "--prefix", "customer:", "--json"
    command, old = shards.processes.run("erase", "dabbawal", *words), b.primary
    await_("the part of a", lambda: erasures(a.primary))
    await_("the request at b", lambda: "cmdstat_dw.erase" in b.call("INFO", "commandstats"))
    b.fail_over()
    assert command.wait(PATIENCE_S) == 1
    says(pathlib.Path("erase.log").read_text(), "shard b", "run it again")
    b.rejoin(old)
    b.call("DW.ABORT", transaction, "ACCEPTRISK")
    if target is a:  # the second run must not rely on the part that the first one has completed
        await_("the purge on a", lambda: clock.skip(0.3) or erasures(a.primary)[0]["state"] == "complete")
        await_("a new copy on a", lambda: clock.skip(0.3) or secret.find(a.primary.dir))
    erasure = json.loads(eventually("the second run", lambda: tool(*words), lambda done: done.returncode == 0).stdout)["id"]

    shards.plan(MOVING, target)
    await_("the end of the move", lambda: clock.skip(0.2) or not target.status()["planned_slots"])
    eventually("the erasure to complete", lambda: clock.skip(0.3) or json.loads(dabbawal("erasure", "status", a.addresses, erasure, "--json")),
               lambda report: report["state"] == "complete")
    assert not (found := secret.find(*(node.dir for node in nodes))), found
    assert sorted(target.call("KEYS", "*")) == sorted([KEPT, *BALLAST])


@clock.controlled()
def the_source_fails_over(processes):
    shards = Shards(processes)
    interrupt_and_repeat(shards, shards.add("b", nodes=3), shards.add("a"))


@clock.controlled()
def the_target_fails_over(processes):
    shards = Shards(processes)
    interrupt_and_repeat(shards, shards.add("a"), shards.add("b", nodes=3))


play(the_source_fails_over, the_target_fails_over)
