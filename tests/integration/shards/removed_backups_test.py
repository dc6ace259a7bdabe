"""Tests that erasures reach the backups of removed and replaced shards.   usage: removed_backups_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan

import itertools
import json
import pathlib
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Node, dabbawal, faked_clock, tool
from processes import await_, eventually
from scenes import play, says
from shard_cluster import Shard, Shards

KEYS = "erased", "rewritten", "kept"
NOT_APPLIED, MAY_LACK = "not applied, so erased keys may be back", "--from NODE --one-shard` with a node that serves slots, and restore again"


class Deployment(Shards):
    """All shards are encrypted with one master key, and share one archive."""

    def __init__(self, processes):
        dabbawal("keys", "init", "master.key")
        self.url, self.numbers = f"file://{processes.dir}/shared", itertools.count()
        super().__init__(processes, "--archive", self.url, "--archive-interval", "100ms", "--key-file", "master.key")

    def cluster(self, name, *flags):
        """Returns once the archive has a base backup."""
        shard = super().cluster(name, *flags)
        shard.id = shard.primary.status()["cluster_id"]
        shard.call("SET", "first", "write")
        shard.call("DEL", "first")
        dabbawal("backup", self.url, "--from", shard.addresses)
        return shard

    def replace(self, old, name):
        """Moves everything to a new cluster, and returns it."""
        new = self.cluster(f"{name}-{next(self.numbers)}-")
        dabbawal("shard", "add", old.addresses, name, new.addresses)
        new.name = name
        self.wait_for("shard", "remove", new.addresses, old.name)
        return new

    def start_copy(self, shard, lsn):
        """Returns an unconfirmed copy that uses the same archive."""
        copy = Shard(shard.name, [Node(self.processes, f"copy-{next(self.numbers)}")])
        self.restore(shard, lsn, copy.primary.dir)
        copy.primary.start(*self.flags)
        copy.id = copy.primary.status()["cluster_id"]
        return copy

    def confirmed_copy(self, shard, lsn, *words):
        copy = self.start_copy(shard, lsn)
        dabbawal("shard", "confirm", copy.addresses, *words)
        return copy

    def pair(self):
        """Returns two shards, of which the second has all slots."""
        a, b = self.cluster("a"), self.cluster("b")
        dabbawal("shard", "init", a.addresses, "a")
        dabbawal("shard", "add", a.addresses, "b", b.addresses)
        dabbawal("shard", "move", a.addresses, "b", "0-16383")
        return a, b

    def wait_for(self, *words):
        """A move pauses for some seconds after an erasure."""
        clock.skip(4)
        return dabbawal(*words)

    def erase(self, shard, key):
        return json.loads(tool("erase", shard.addresses, key, "--wait", "--json").stdout)

    def restore(self, shard, lsn, *words, url=None, code=0):
        return dabbawal("restore", url or self.url, *words, "--to-lsn", lsn, "--cluster", shard.id, "--key-file", "master.key", code=code)

    def restored(self, shard, lsn, *warnings, url=None, successors=None):
        """Returns the values of KEYS after a restore. It must print one warning with each of the texts, and no other."""
        node = Node(self.processes, f"restored-{next(self.numbers)}")
        self.said = self.restore(shard, lsn, node.dir, *(("--successors", successors) if successors else ()), url=url)
        printed = [line for line in self.said.splitlines() if "warning" in line]
        assert len(printed) == len(warnings) and all(text in line for text, line in zip(warnings, printed, strict=True)), self.said
        node.start("--key-file", "master.key")
        dabbawal("shard", "leave", node.address, "--force", code=None)
        values = [node.call("GET", key) for key in KEYS]
        node.kill()
        return values


def fill(shard, value):
    shard.primary.pipeline(*(("SET", key, value) for key in KEYS))
    return shard.primary.await_archived()


@clock.controlled()
def erasures_outlast_their_shards_and_names(processes):
    shards = Deployment(processes)
    first, separate = shards.cluster("a"), f"file://{processes.dir}/separate"
    before_init = fill(first, "old")
    dabbawal("shard", "init", first.addresses, "a")
    shards.erase(first, "rewritten")
    before_removal = fill(first, "new")
    dabbawal("backup", separate, "--from", first.addresses)
    second = shards.replace(first, "b")
    first.primary.kill()
    assert shards.restored(first, before_removal) == ["new"] * 3

    (part,) = shards.erase(second, "erased")["shards"]
    assert part["other_clusters"] == [{"cluster_id": first.id, "record_archived": True}], part
    assert shards.restored(first, before_removal) == [None, "new", "new"]

    third = shards.replace(second, "a")
    second.primary.kill()
    dabbawal("archive", "retire", shards.url, "--cluster", second.id, "--allow-live", "--allow-last")
    assert shards.restored(first, before_removal) == [None, "new", "new"]
    assert shards.restored(first, before_init) == [None, None, "old"]

    third.call("DEL", "kept")
    shards.restore(first, before_removal, "--keys", "", "--into", third.addresses, url=separate)
    assert [third.call("GET", key) for key in ("erased", "kept")] == [None, "new"]
    assert shards.restored(first, before_removal, MAY_LACK, url=separate) == ["new"] * 3
    says(shards.said, f"`dabbawal backup {separate} --from NODE --one-shard`")
    dabbawal("backup", separate, "--from", third.addresses, "--one-shard")
    says(dabbawal("erase", third.addresses, "kept"), "If it had an archive of its own, run 'dabbawal backup URL --from NODE'")
    assert shards.restored(first, before_removal, "erasures after 20", url=separate) == [None, "new", "new"]
    dabbawal("archive", "verify", shards.url, "--cluster", third.id, "--key-file", "master.key")


@clock.controlled()
def a_cluster_keeps_the_keys_that_were_never_the_deployments(processes):
    shards = Deployment(processes)
    a, b = shards.cluster("a"), shards.cluster("b")
    dabbawal("shard", "init", a.addresses, "a")
    points = []
    for value in "before it was added", "after it has left":
        points.append((fill(b, value), [value] * 3))
        b.call("FLUSHALL")
        dabbawal("shard", "add", a.addresses, "b", b.addresses)
        shards.wait_for("shard", "move", a.addresses, "b", "0-16383")
        points.append((fill(b, "member"), [None, "member" if len(points) > 1 else None, "member"]))
        shards.wait_for("shard", "remove", a.addresses, "b")
        dabbawal("shard", "leave", b.addresses)
        shards.erase(a, "rewritten" if len(points) == 2 else "erased")
    for lsn, values in points:
        assert shards.restored(b, lsn) == values, lsn


def a_lost_shard_with_a_fast_clock_is_covered(processes):
    shards = Deployment(processes)
    a, b = shards.pair()
    b.primary.env = faked_clock(FAKETIME="+1h")
    b.primary.restart()
    last = fill(b, "old")
    b.primary.kill()
    eventually("the removal", lambda: tool("shard", "remove", a.addresses, "b", "--force"), lambda done: done.returncode == 0)
    eventually("the claim", lambda: tool("shard", "claim", a.addresses, "a"), lambda done: done.returncode == 0)
    shards.erase(a, "erased")
    assert shards.restored(b, last) == [None, "old", "old"]


def erasures_reach_the_clusters_that_restores_have_replaced(processes):
    shards = Deployment(processes)
    a, first = shards.pair()
    old = fill(first, "old")
    first.primary.kill()
    second = shards.confirmed_copy(first, old)
    shards.erase(a, "rewritten")
    new = fill(second, "new")
    assert shards.restored(second, new) == ["new"] * 3
    second.primary.kill()

    third = shards.confirmed_copy(first, old)
    assert [third.call("GET", key) for key in KEYS] == ["old", None, "old"]
    shards.erase(a, "erased")
    assert shards.restored(second, new) == [None, "new", "new"]
    third.primary.kill()

    first.primary.start()
    first.await_status("the news of its replacement", lambda status: not status["confirmed"])
    says(dabbawal("shard", "confirm", first.addresses, code=1), "has missed 2 erasures")
    dabbawal("shard", "confirm", first.addresses, "--ignore-erasures")
    assert shards.restored(first, fill(first, "returned"), *[NOT_APPLIED] * 3) == ["returned"] * 3
    assert shards.restored(first, old) == [None, None, "old"]


def a_copy_for_tests_erases_nothing_in_its_original(processes):
    shards = Deployment(processes)
    original = shards.cluster("a")
    dabbawal("shard", "init", original.addresses, "a")
    old = fill(original, "old")
    original.primary.kill()
    copy = shards.confirmed_copy(original, old, "--alone")
    shards.erase(copy, "erased")
    says(shards.restore(original, old, "undecided", code=2), f"copies for tests: {copy.id}.", "--successors none")
    says(shards.restore(original, old, "undecided", "--successors", copy.id[:8], code=2), "full cluster ids")
    says(shards.restore(original, old, "undecided", "--successors", f"{copy.id},{'0' * 32}", code=2), "has not recorded")
    says(shards.restore(original, old, "undecided", "--successors", shards.cluster("unrelated").id, code=2), "has not recorded")
    shards.restore(original, old, "undecided", "--successors", "none")
    assert shards.restored(original, old, MAY_LACK, NOT_APPLIED, successors="none") == ["old"] * 3
    assert shards.restored(original, old, successors=copy.id) == [None, "old", "old"]


def the_question_names_every_candidate(processes):
    shards = Deployment(processes)
    original = shards.cluster("a")
    dabbawal("shard", "init", original.addresses, "a")
    old = fill(original, "old")
    original.primary.kill()
    copies = [shards.confirmed_copy(original, old, "--alone") for _ in range(5)]
    for copy in copies:
        shards.erase(copy, "erased")
    says(shards.restore(original, old, "undecided", code=2), "and those above", *(copy.id for copy in copies))


def a_restored_shard_reports_what_its_restore_has_applied(processes):
    shards = Deployment(processes)
    a, b = shards.pair()
    points = a.primary.await_archived(), fill(b, "old")
    a.call("DW.ERASE", "KEY", "erased", "SHARD", "0123456789ab")
    await_("the record", lambda: list(pathlib.Path("shared", a.id, "erasures").glob("*0123456789ab")))
    a.primary.kill()
    new_a = shards.confirmed_copy(a, points[0])
    dabbawal("backup", shards.url, "--from", new_a.addresses, "--one-shard")
    new_a.primary.await_archived()
    shutil.rmtree(f"shared/{a.id}")
    shards.restored(b, points[1], f"1 erasure of cluster {new_a.id}")


def one_successor_stands_for_a_restore_of_all_shards(processes):
    shards = Deployment(processes)
    a, b = shards.pair()
    points = a.primary.await_archived(), fill(b, "old")
    a.primary.kill()
    b.primary.kill()
    new_a, new_b = shards.start_copy(a, points[0]), shards.start_copy(b, points[1])
    dabbawal("shard", "confirm", new_a.addresses, new_b.addresses)
    assert shards.restored(b, points[1]) == ["old"] * 3
    shards.erase(new_a, "erased")
    says(shards.restore(b, points[1], "undecided", code=2), new_a.id, new_b.id)
    assert shards.restored(b, points[1], successors=new_a.id) == [None, "old", "old"]


@clock.controlled()
def a_name_is_reused_unnoticed_and_a_copy_is_backed_up(processes):
    shards = Deployment(processes)
    a, b = shards.pair()
    old = fill(b, "old")
    dabbawal("shard", "move", a.addresses, "a", "0-16383")
    b.await_status("the cleanup", lambda status: not status["retained_slots"] and not status["garbage_slots"])
    a.primary.kill()
    b.call("DW.SHARD", "REMOVE")
    heir = shards.cluster("heir")
    heir.call("DW.SHARD", "JOIN", "b", heir.addresses, b.map())
    b.primary.kill()
    a.primary.start()
    a.call("DW.SHARD", "LEARN", heir.map())
    shards.erase(a, "erased")
    assert shards.restored(b, old) == [None, "old", "old"]

    heir.call("DW.SHARD", "REMOVE")
    a.call("DW.SHARD", "LEARN", heir.map())
    copy = shards.start_copy(a, a.primary.await_archived())
    for step in "unconfirmed", "ordinary":
        dabbawal("backup", shards.url, "--from", copy.addresses, "--one-shard")
        assert not list(pathlib.Path("shared", copy.id, "erasures").glob("*" + b"removed.".hex())), step
        dabbawal("shard", "leave", copy.addresses, "--force", code=None)
    assert len(list(pathlib.Path("shared", a.id, "erasures").glob("*" + b"removed.".hex()))) == 3  # and that it was the first


@clock.controlled()
def the_parts_that_a_shard_lacks_are_reported(processes):
    shards = Deployment(processes)
    a, b = shards.pair()
    shards.erase(a, "rewritten")
    last = fill(b, "old")
    assert shards.restored(b, last) == ["old"] * 3
    stale = shards.start_copy(b, last)
    b.primary.kill()
    shutil.copytree(f"shared/{b.id}", "before")
    b.primary.start()
    shards.erase(a, "erased")
    b.primary.kill()
    pathlib.Path("shared", b.id).rename("after")
    pathlib.Path("before").rename(f"shared/{b.id}")
    assert shards.restored(b, last, f"1 erasure of cluster {a.id}") == ["old"] * 3

    shutil.copytree("after", f"shared/{b.id}", dirs_exist_ok=True)
    clock.skip(120)
    dabbawal("shard", "confirm", stale.addresses, "--ignore-erasures")
    assert shards.restored(stale, stale.primary.await_archived(), NOT_APPLIED, NOT_APPLIED) == ["old"] * 3
    says(shards.said, f"1 erasure of cluster {a.id}", f"1 erasure of cluster {b.id}")
    shards.erase(a, "erased")
    assert shards.restored(stale, stale.primary.await_archived()) == [None, "old", "old"]


def a_shard_without_slots_has_missed_nothing(processes):
    shards = Deployment(processes)
    a, _ = shards.pair()
    shards.erase(a, "erased")
    c = shards.cluster("c")
    before = c.primary.await_archived()
    dabbawal("shard", "add", a.addresses, "c", c.addresses)
    for lsn in before + 1, before + 2:  # it joins, and then it ends its cleanup
        assert shards.restored(c, c.primary.await_archived(lsn)) == [None] * 3


@clock.controlled()
def an_archive_of_its_own_says_what_it_may_lack(processes):
    shards = Shards(processes, archive=True)
    a, b = shards.start("a", "b")
    last = fill(a, "old")

    def restore(directory):
        return dabbawal("restore", shards.archive_url("a"), directory, "--to-lsn", last)

    command = f"`dabbawal backup {shards.archive_url('a')} --from NODE --one-shard`"
    says(restore("lost-or-removed-by-force"), "warning: if this shard has been removed or replaced", command)
    says(dabbawal("shard", "remove", b.addresses, "a"), "dabbawal backup URL --from NODE")
    says(restore("removed"), "warning: because this shard has been removed or replaced", command)


def a_restore_to_before_the_first_shard_says_what_it_may_lack(processes):
    shards = Shards(processes, archive=True)
    a = shards.cluster("a")
    fill(a, "old")
    dabbawal("backup", shards.archive_url("a"), "--from", a.addresses)
    before_init = fill(a, "ordinary")
    assert "warning" not in dabbawal("restore", shards.archive_url("a"), "ordinary", "--to-lsn", before_init)
    dabbawal("shard", "init", a.addresses, "a")
    await_("the record", lambda: list(pathlib.Path(shards.archive_url("a").removeprefix("file://")).glob("*/erasures/*" + b"removed.".hex())))
    a.primary.kill()
    says(dabbawal("restore", shards.archive_url("a"), "restored", "--to-lsn", before_init), "warning: if this shard has been removed", MAY_LACK)


@clock.controlled()
def shards_can_leave_an_archive_without_a_trace(processes):
    shards = Deployment(processes)
    a, b = shards.pair()
    last = fill(b, "old")
    a.primary.await_archived()
    a.primary.kill()
    shards.restored(b, last)
    says(shards.said, "the other shards' erasures up to 20", MAY_LACK)
    clock.skip(660)
    shards.restored(b, last, "erasures after 20")


play(erasures_outlast_their_shards_and_names, a_cluster_keeps_the_keys_that_were_never_the_deployments, a_lost_shard_with_a_fast_clock_is_covered,
     erasures_reach_the_clusters_that_restores_have_replaced, a_copy_for_tests_erases_nothing_in_its_original,
     one_successor_stands_for_a_restore_of_all_shards, a_restore_to_before_the_first_shard_says_what_it_may_lack,
     shards_can_leave_an_archive_without_a_trace, a_shard_without_slots_has_missed_nothing, the_question_names_every_candidate,
     a_restored_shard_reports_what_its_restore_has_applied,
     a_name_is_reused_unnoticed_and_a_copy_is_backed_up, the_parts_that_a_shard_lacks_are_reported, an_archive_of_its_own_says_what_it_may_lack)
