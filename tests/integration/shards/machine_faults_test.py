"""Tests moves with a wrong clock and a full disk.   usage: machine_faults_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import itertools
import random
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import disks
from nodes import faked_clock
from processes import await_
from scenes import play, says
from shard_cluster import Shards, key_in, key_slot

SLOT = key_slot("t")


def a_wrong_clock_holds_up_a_move(processes):
    shards = Shards(processes)
    a, b = shards.add("a"), shards.cluster("b")
    b.primary.env = faked_clock(FAKETIME="+10m")
    b.primary.restart()
    shards.enroll(b)
    a.call("SET", "{t}session", "v", "EX", 300)
    shards.plan(SLOT, b)
    b.await_status("the refusal", lambda status: "s ahead of that of the shard a" in status["move"]["error"])
    assert a.call("GET", "{t}session") == "v"


def a_move_frees_a_full_disk(processes):
    if not disks.can_mount():
        return
    shards = Shards(processes)
    with disks.small_disk(f"{processes.dir}/a1"):
        a, b = shards.start("a", "b")
        disks.fill(a.primary.dir, leave=48 << 20)
        count = next(n for n in itertools.count() if a.ask("SET", f"{{t}}{n}", random.randbytes(50000)) != "OK")
        says(a.ask("SET", "{t}more", random.randbytes(50000)), "NOSPACE")
        shards.move(SLOT, b)
        assert len(b.call("KEYS", "*")) == count
        await_("room for writes", lambda: a.ask("SET", key_in(0), random.randbytes(50000)) == "OK")
        a.primary.stop()


disks.use_own_mounts()
play(a_wrong_clock_holds_up_a_move, a_move_frees_a_full_disk)
