"""Tests that `dabbawal shard confirm` finds missed erasures.   usage: missed_erasures_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan

import json
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import dabbawal, patiently
from scenes import play, says
from shard_cli import HIGH, LOW, restore, shard
from shard_cluster import Shards


def a_missed_erasure_prevents_a_confirmation(processes):
    shards = Shards(processes, archive=True)
    (a,) = shards.start("a")
    dabbawal("erase", a.addresses, "older than b", "--wait")
    (b,) = shards.start("b")
    shards.move("8192-16383", b)
    b.call("MSET", f"{HIGH}early", "v", f"{HIGH}late", "v")
    dabbawal("erase", a.addresses, f"{HIGH}early", "--wait")
    point = b.primary.await_archived()
    stale = restore(shards, b, "stale")
    dabbawal("erase", a.addresses, f"{HIGH}late", "--wait")
    b.primary.await_archived()
    b.primary.kill()
    says(shard("confirm", stale, code=1), "has missed 1 erasure,", "restore it again")
    (missed, *_) = json.loads(a.call("DW.ERASE", "LIST"))
    says(shard("confirm", stale, "--ignore-erasures", "--dry-run"), "warning", f"{missed['id']}, of a key, requested 20")
    new = restore(shards, b, "new", "--to-lsn", point)
    shard("confirm", new)
    assert new.call("KEYS", "*") == []


def another_part_does_not_hide_a_missed_erasure(processes):
    shards = Shards(processes, archive=True)
    a, b = shards.start("a", "b")
    shards.move("8192-16383", b)
    b.call("DW.ERASE", "KEY", "only here", "SHARD")
    b.primary.await_archived()
    stale = restore(shards, b, "stale")
    dabbawal("erase", a.addresses, HIGH)
    b.primary.kill()
    says(shard("confirm", stale, code=1), "has missed 1 erasure,")


def restored_shards_compare_their_erasures(processes):
    shards = Shards(processes, archive=True)
    (a,) = shards.start("a")
    dabbawal("erase", a.addresses, "older than b and c")
    b, c = shards.start("b", "c")
    shards.move("8192-16383", b)
    shards.move("16383", c)
    for key in "by a program", "by the same program":
        for one in a, b, c:
            one.call("DW.ERASE", "KEY", key, "SHARD")
    c.primary.await_archived()
    stale = restore(shards, c, "stale")
    dabbawal("erase", a.addresses, HIGH, "--wait")
    for one in a, b, c:
        one.primary.await_archived()
        one.primary.kill()
    new = [restore(shards, one, f"new-{one.name}") for one in (a, b, c)]
    says(shard("confirm", *new[:2], stale, code=1), f"{stale.addresses} has missed 1 erasure,")
    shard("confirm", *new)


@clock.controlled()
def a_forced_promotion_has_missed_an_old_erasure(processes):
    shards = Shards(processes)
    a, b = shards.add("a", nodes=3), shards.add("b")
    shards.move("8192-16383", b)
    primary, other, behind = a.nodes
    behind.stop()
    dabbawal("erase", a.addresses, LOW)
    primary.kill()
    other.kill()
    clock.skip(120)
    dabbawal("promote", behind.start().resp, "--force", *patiently(behind))
    says(shard("confirm", behind.address, code=1), "has missed 1 erasure,")


def two_shards(processes):
    shards = Shards(processes, archive=True)
    a, b = shards.start("a", "b")
    shards.move("8192-16383", b)
    return shards, a, b


def restore_latest(shards, old, name):
    old.primary.await_archived()
    return restore(shards, old, name)


@clock.controlled()
def an_erasure_that_a_restore_applies_hides_no_earlier_one(processes):
    shards, a, b = two_shards(processes)
    point = b.primary.await_archived()
    a.call("DW.ERASE", "KEY", HIGH, "SHARD", "0123456789ab")
    clock.skip(120)
    dabbawal("erase", a.addresses, LOW, "--wait")
    b.primary.kill()
    says(shard("confirm", restore(shards, b, "new", "--to-lsn", point), code=1), "has missed 1 erasure,", "0123456789ab")


def a_repeated_erasure_ends_the_refusal_at_once(processes):
    shards, a, b = two_shards(processes)
    a.call("DW.ERASE", "KEY", HIGH, "SHARD", "0123456789ab")
    dabbawal("erase", a.addresses, HIGH, "--wait")
    new = restore_latest(shards, b, "new")
    b.primary.kill()
    shard("confirm", new)


def an_unconfirmed_shard_counts_while_another_serves(processes):
    shards, a, b = two_shards(processes)
    stale = restore_latest(shards, b, "stale")
    dabbawal("erase", a.addresses, HIGH, "--wait")
    shards.start("c")
    new = restore_latest(shards, a, "new")
    a.primary.kill()
    b.primary.kill()
    says(shard("confirm", new, stale, code=1), f"{stale.addresses} has missed 1 erasure,")


def an_erasure_outlasts_the_shard_that_has_made_it(processes):
    shards = Shards(processes, archive=True)
    (a,) = shards.start("a")
    a.call("SET", LOW, "secret")
    stale = restore_latest(shards, a, "stale")
    dabbawal("erase", a.addresses, LOW, "--wait")
    (b,) = shards.start("b")
    shards.move("8192-16383", b)
    a.primary.kill()
    says(shard("confirm", stale, b, code=1), "has missed 1 erasure,")


def a_copy_does_not_count_twice(processes):
    shards, a, b = two_shards(processes)
    for one in a, b:
        one.call("DW.ERASE", "KEY", LOW, "SHARD")
    shards.move("0", b)
    stale = restore_latest(shards, b, "stale")
    for one in a, b:
        one.call("DW.ERASE", "KEY", HIGH, "SHARD")
    b.primary.kill()
    says(shard("confirm", stale, code=1), "has missed 1 erasure,")


play(a_missed_erasure_prevents_a_confirmation, another_part_does_not_hide_a_missed_erasure, restored_shards_compare_their_erasures,
     a_forced_promotion_has_missed_an_old_erasure, an_erasure_that_a_restore_applies_hides_no_earlier_one,
     a_repeated_erasure_ends_the_refusal_at_once, an_unconfirmed_shard_counts_while_another_serves,
     an_erasure_outlasts_the_shard_that_has_made_it, a_copy_does_not_count_twice)
