"""Tests that `dabbawal shard confirm` finds missed erasures.   usage: missed_erasures_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan

import datetime
import json
import pathlib
import re
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Node, dabbawal, patiently, tool
from processes import await_, eventually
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


def has_archived_departure(name, cluster_id):
    return any(pathlib.Path(f"archive-{name}", cluster_id, "erasures").glob("*" + b"removed.".hex()))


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


def a_copy_of_a_failed_erasure_does_not_count_once_it_is_repeated(processes):
    shards, a, b = two_shards(processes)
    a.call("DW.ERASE", "KEY", HIGH, "SHARD", "0123456789ab")
    (c,) = shards.start("c")
    shards.move("0", c)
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


def the_refusal_lists_the_erasures_of_all_shards_once(processes):
    shards, a, b = two_shards(processes)
    (c,) = shards.start("c")
    stale = restore_latest(shards, b, "stale")
    b.primary.kill()
    tags = [f"{number:012x}" for number in reversed(range(13))]
    for one, own_tags in (a, tags[:-1]), (c, tags[-2:]):
        for tag in own_tags:
            one.call("DW.ERASE", "KEY", tag, "SHARD", tag)
    refusal = shard("confirm", stale, code=1)
    says(refusal, "has missed 13 erasures", *(f"{tag}, of a key" for tag in tags))
    times = [datetime.datetime.fromisoformat(text) for text in re.findall(r"requested (\S+)", refusal)]
    assert times == sorted(times), refusal


@clock.controlled()
def a_missed_part_is_erased_on_its_shard_only(processes):
    shards, a, b = two_shards(processes)
    b.call("SET", f"u:{HIGH}", "old", "EX", 3600)
    b.primary.await_archived()
    stale = Node(processes, "stale")
    dabbawal("restore", shards.archive_url("b"), stale.dir)  # its time is frozen
    stale.start("--archive", shards.archive_url("b"), "--archive-interval", "100ms")
    missed = json.loads(tool("erase", a.addresses, "--prefix", "u:", "--wait", "--json").stdout)["shards"][0]["id"]
    a.call("SET", f"u:{LOW}", "new")
    b.call("SET", f"u:{HIGH}", "new")
    original = "--cluster", b.primary.status()["cluster_id"], "--to-lsn", b.primary.await_archived()
    b.primary.kill()
    part = "--part", missed, "--from", a.addresses
    says(shard("confirm", stale.address, code=1), f"dabbawal erase {stale.address} --prefix PREFIX {' '.join(part)}")
    says(dabbawal("erase", a.addresses, "k", *part, code=1), "not confirmed yet")
    for wrong in "12", "0" * 32:
        says(dabbawal("erase", stale.address, "k", "--part", wrong, *part[2:], code=2), "expected an id")
    says(dabbawal("erase", stale.address, "u:", *part, code=1), "that erasure is of a prefix")
    says(dabbawal("erase", stale.address, "--prefix", "v:", *part, code=1), "that erasure is of another prefix")
    clock.skip(120)
    dabbawal("erase", stale.address, "--prefix", "u:", *part, "--wait")
    shard("confirm", stale.address)
    assert (a.call("GET", f"u:{LOW}"), stale.call("GET", f"u:{HIGH}")) == ("new", None)

    await_("the departure", lambda: has_archived_departure("b", stale.status()["cluster_id"]))
    again = Node(processes, "again")
    dabbawal("restore", shards.archive_url("b"), again.dir, *original, "--successors", stale.status()["cluster_id"])
    shard("leave", again.start().address, "--force")
    assert again.call("GET", f"u:{HIGH}") == "new"


def a_shard_that_claims_its_slots_has_missed_nothing(processes):
    shards, a, b = two_shards(processes)
    dabbawal("erase", a.addresses, "--prefix", "u:", "--wait")
    b.primary.kill()
    eventually("the removal", lambda: tool("shard", "remove", a.addresses, "b", "--force"), lambda done: done.returncode == 0)
    c = shards.cluster("c")
    dabbawal("erase", c.addresses, "before it is added")
    shard("add", a, "c", c)
    assert "warning" not in shard("claim", a, "c")
    with a.primary.connect() as client:
        records = client.send(("DW.SHARD", "RECORDS")).reply(binary=True)
    says(c.ask("DW.SHARD", "INHERIT", records[:-1]), "not a shard's records")
    says(c.ask("DW.SHARD", "INHERIT", bytes(16) + records[16:]), "of this deployment")
    says(c.ask("DW.SHARD", "INHERIT", records[:16] + b"\1" + records[17:]), "encrypted at rest")
    for one in a, c:
        new = restore_latest(shards, one, f"new-{one.name}")
        shard("confirm", new, "--replace-running", "--dry-run")


def all_shards_were_restored_before_an_erasure(processes):
    shards, a, b = two_shards(processes)
    new = [restore_latest(shards, one, f"new-{one.name}") for one in (a, b)]
    dabbawal("erase", a.addresses, LOW, "--wait")
    for old, one in zip((a, b), new, strict=True):
        old.primary.kill()
        one.primary.restart("--archive", shards.archive_url(one.name))
    says(shard("confirm", *new, code=1), "has missed 1 erasure,", "which the archive has from the original cluster")


def start_restored(shards, old, name, *options):
    """The restored cluster uses the archive of its original."""
    new = restore(shards, old, name, *options)
    new.primary.restart("--archive", shards.archive_url(old.name), "--archive-interval", "100ms")
    return new


def another_restore_of_all_shards_has_erased_a_key(processes):
    shards, a, b = two_shards(processes)
    b.call("SET", HIGH, "secret")
    dabbawal("erase", a.addresses, "before all restores", "--wait")
    ids = {}
    for one in a, b:
        one.primary.await_archived()
        ids[one.name] = "--cluster", one.primary.status()["cluster_id"]
        one.primary.kill()
    first, stale = ([start_restored(shards, one, f"{kind}-{one.name}", *ids[one.name]) for one in (a, b)] for kind in ("first", "stale"))
    shard("confirm", *first)
    dabbawal("erase", first[0].addresses, HIGH, "--wait")
    successors = {one.name: one.primary.status()["cluster_id"] for one in first}
    for one in first:
        await_("the departure", lambda one=one: has_archived_departure(one.name, successors[one.name]))
        one.primary.kill()
    says(shard("confirm", *stale, code=1), "has missed 1 erasure,", "which the archive has from the original cluster")

    dry_run = "restore", shards.archive_url("b"), "--dry-run", *ids["b"]
    says(dabbawal(*dry_run), f"cluster {successors['b']} has recorded", "--successors")
    says(dabbawal(*dry_run, "--successors", successors["a"], code=2), f"--successors names cluster {successors['a']}")
    new = [start_restored(shards, one, f"new-{one.name}", *ids[one.name], "--successors", successors[one.name]) for one in (a, b)]
    shard("confirm", *new)
    assert new[1].call("GET", HIGH) is None


def a_late_part_belongs_to_its_erasure(processes):
    shards, a, b = two_shards(processes)
    a.call("SET", LOW, "secret")
    before = a.primary.await_archived()
    stale = restore_latest(shards, b, "stale")
    erased = json.loads(tool("erase", a.addresses, LOW, "--wait", "--json").stdout)
    a.call("SET", LOW, "new")
    after = a.primary.await_archived()
    b.primary.kill()
    says(dabbawal("erase", stale.addresses, LOW, "--part", erased["shards"][0]["id"], "--from", a.addresses, "--wait"), "not counted")
    shard("confirm", stale)
    (late,) = json.loads(stale.call("DW.ERASE", "LIST"))
    says(dabbawal("erasure", "status", a.addresses, erased["id"]), f"{late['id']}  complete on shard b")
    says(dabbawal("erasure", "status", a.addresses, f"b={'0' * 32}", code=1), "shard b: it has no record of this erasure")

    a.call("DEL", LOW)
    for point, value in (before, None), (after, "new"):
        tool("restore", shards.archive_url("a"), "--to-lsn", point, "--keys", LOW, "--into", a.addresses, "--temp", ".")
        assert a.call("GET", LOW) == value


def kept_keys_count_although_the_slots_have_moved(processes):
    shards, a, b = two_shards(processes)
    b.call("SET", HIGH, "secret")
    a.primary.stop()
    pathlib.Path("archive-a").rename("unmounted")
    pathlib.Path("archive-a").write_text("the source keeps the keys, because the target cannot archive them")
    a.primary.start()
    shards.move("8192-16383", a)
    stale = restore_latest(shards, b, "stale")
    assert stale.status()["retained_slots"]
    says(dabbawal("erase", a.addresses, HIGH, code=1), "until the archive has its record")
    b.primary.kill()
    says(shard("confirm", stale, code=1), "has missed 1 erasure,")


def a_restore_says_that_a_frozen_time_selects_too_much(processes):
    shards = Shards(processes, archive=True)
    (a,) = shards.start("a")
    a.call("SET", "k", "v", "EX", 3600)
    a.primary.await_archived()
    a.primary.kill()
    frozen, url = Node(processes, "frozen"), shards.archive_url("frozen")
    dabbawal("restore", shards.archive_url("a"), frozen.dir)
    shard("confirm", frozen.start("--archive", url, "--archive-interval", "100ms").address, "--alone")
    frozen.call("SET", "k", "good")
    target = datetime.datetime.now(datetime.UTC).isoformat()
    frozen.call("SET", "k", "mistake")
    dabbawal("go-on", frozen.address)
    frozen.await_archived()
    says(dabbawal("restore", url, "--dry-run", "--to-time", target), "warning: LSN", "give --to-lsn instead")
    assert "warning" not in dabbawal("restore", url, "--dry-run", "--to-time", datetime.datetime.now(datetime.UTC).isoformat())


play(a_missed_erasure_prevents_a_confirmation, another_part_does_not_hide_a_missed_erasure, restored_shards_compare_their_erasures,
     a_forced_promotion_has_missed_an_old_erasure, an_erasure_that_a_restore_applies_hides_no_earlier_one,
     a_repeated_erasure_ends_the_refusal_at_once, an_unconfirmed_shard_counts_while_another_serves,
     an_erasure_outlasts_the_shard_that_has_made_it, a_copy_does_not_count_twice, the_refusal_lists_the_erasures_of_all_shards_once,
     a_missed_part_is_erased_on_its_shard_only, a_shard_that_claims_its_slots_has_missed_nothing, all_shards_were_restored_before_an_erasure,
     kept_keys_count_although_the_slots_have_moved, a_restore_says_that_a_frozen_time_selects_too_much,
     a_copy_of_a_failed_erasure_does_not_count_once_it_is_repeated, another_restore_of_all_shards_has_erased_a_key,
     a_late_part_belongs_to_its_erasure)
