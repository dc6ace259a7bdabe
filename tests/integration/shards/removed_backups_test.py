"""Tests that erasures reach the backups of removed shards.   usage: removed_backups_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan

import itertools
import json
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Node, dabbawal, faked_clock, tool
from processes import eventually
from scenes import play
from shard_cluster import Shards

KEYS = "erased", "rewritten", "kept"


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

    def wait_for(self, *words):
        """A move pauses for some seconds after an erasure."""
        clock.skip(4)
        return dabbawal(*words)

    def erase(self, shard, key):
        return json.loads(tool("erase", shard.addresses, key, "--wait", "--json").stdout)

    def restore(self, shard, lsn, *words, url=None):
        return dabbawal("restore", url or self.url, *words, "--to-lsn", lsn, "--cluster", shard.id, "--key-file", "master.key")

    def restored(self, shard, lsn, url=None):
        """Returns the values of KEYS after a restore, which must print no warning."""
        node = Node(self.processes, f"restored-{next(self.numbers)}")
        said = self.restore(shard, lsn, node.dir, url=url)
        assert "warning" not in said, said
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
    dabbawal("backup", separate, "--from", third.addresses)
    assert shards.restored(first, before_removal, url=separate) == [None, "new", "new"]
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
    a, b = shards.cluster("a"), shards.cluster("b")
    dabbawal("shard", "init", a.addresses, "a")
    dabbawal("shard", "add", a.addresses, "b", b.addresses)
    dabbawal("shard", "move", a.addresses, "b", "0-16383")
    b.primary.env = faked_clock(FAKETIME="+1h")
    b.primary.restart()
    last = fill(b, "old")
    b.primary.kill()
    eventually("the removal", lambda: tool("shard", "remove", a.addresses, "b", "--force"), lambda done: done.returncode == 0)
    eventually("the claim", lambda: tool("shard", "claim", a.addresses, "a"), lambda done: done.returncode == 0)
    shards.erase(a, "erased")
    assert shards.restored(b, last) == [None, "old", "old"]


play(erasures_outlast_their_shards_and_names, a_cluster_keeps_the_keys_that_were_never_the_deployments, a_lost_shard_with_a_fast_clock_is_covered)
