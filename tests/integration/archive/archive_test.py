"""Three daemons share one archive. The test kills the archiving node, fails over, makes the archive unavailable until it has a
gap, and finally kills all nodes at once. It then restores from the archive to check its contents.

usage: archive_test.py SOURCE_DIR BUILD_DIR [--real-time]

--real-time uses the default archive interval and checks the 10 s limit in docs/concepts/guarantees.md. It needs an idle machine.
"""

import os
import random
import sys
import time

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, dabbawal, peers
from processes import await_
from scenes import play

REAL_TIME = "--real-time" in sys.argv


def expect(holds, what):
    if not holds:
        sys.exit(f"not so: {what}")


class Cluster:
    """One writer, whose commit n sets `last` to n. The only other commit is the probe write after the failover."""

    def __init__(self, processes):
        self.processes, self.folder = processes, f"{processes.dir}/archive"
        self.url = f"file://{self.folder}"
        self.nodes = [Node(processes, name) for name in "abc"]
        self.primary, self.answered_at, self.probe_lsn = self.nodes[0], [], None
        self.options = [f"--archive={self.url}", *peers(*self.nodes), "--mode=sync", "--segment-bytes=64KiB", "--memtable=64KiB",
                        "--retain-bytes=1MiB", "--ack-timeout=50s", *([] if REAL_TIME else ["--archive-interval=200ms"])]
        for node in self.nodes:
            self.start(node)
        self.primary.await_followers(2)

    def start(self, node):
        node.follows = None if node is self.primary else self.primary
        node.start(*self.options)

    def lsn(self):
        return len(self.answered_at)

    def write(self, ballast=0):
        self.primary.call("MSET", "last", self.lsn() + 1, "ballast", os.urandom(ballast))
        self.answered_at.append(time.monotonic())

    def write_until(self, what, condition, ballast=0):
        return await_(what, lambda: self.write(ballast) or condition())

    def await_archived(self):
        await_("all is archived", lambda: all(n.status()["archive"]["archived_lsn"] == self.lsn() for n in self.nodes))

    def restored_last(self, *target):
        node = Node(self.processes, f"restored-{random.getrandbits(32)}")
        dabbawal("restore", self.url, node.dir, *target)
        node.start()
        last = int(node.call("GET", "last"))
        node.kill()
        return last


def active(nodes):
    return next((n for n in nodes if n.status()["archive"]["state"] == "active"), None)


def the_archiver_is_killed(c):
    followers = c.nodes[1:]
    first = c.write_until("a follower archives", lambda: active(followers))
    first.kill()
    c.write_until("the other one takes over", lambda: active(n for n in followers if n is not first))
    c.start(first)
    c.primary.await_followers(2)
    await_("a base has been made by itself", lambda: os.path.isdir(f"{c.folder}/{c.primary.status()['cluster_id']}/base"))


def the_primary_is_lost(c):
    old, new, other = c.nodes
    await_("followers have all", lambda: all(n.status()["applied_lsn"] == c.lsn() for n in (new, other)))
    old.kill()
    dabbawal("promote", new.address, "--timeout", "30s")
    dabbawal("follow", other.address, new.peer)
    c.primary = new
    c.nodes.remove(old)
    c.primary.await_followers(1)
    c.probe_lsn = new.await_probe()
    c.answered_at.append(time.monotonic())
    for _ in range(5):
        c.write()
    c.await_archived()


def the_archive_is_away(c, until, ballast):
    mark = f"{c.folder}/dabbawal-archive"
    os.rename(mark, f"{c.folder}.mark")  # as where a disk is not mounted
    c.write_until(until, lambda: all(until in n.problems() and n.status()["archive"]["last_error"] for n in c.nodes), ballast)
    expect(f'problem="{until}"}} 1' in c.primary.get("/metrics"), "the metrics tell")
    expect(not os.path.exists(mark), "nobody begins a new archive there")
    seen = c.primary.status()["archive"]
    os.rename(f"{c.folder}.mark", mark)
    c.await_archived()
    return seen


def the_archive_survives(processes):
    c = Cluster(processes)
    the_archiver_is_killed(c)
    the_primary_is_lost(c)
    seen = the_archive_is_away(c, "archive-behind", 0)
    expect(seen["headroom_bytes"] > 0 and not seen["gaps"], f"log waits: {seen}")
    whole = c.lsn()
    dabbawal("archive", "verify", c.url)

    the_archive_is_away(c, "archive-gap", 30000)
    await_("a new base closes the gap", lambda: all(n.status()["archive"]["gaps"] and not n.problems() for n in c.nodes))
    expect("GAPS" in dabbawal("status", c.primary.address), "the status names the gap")

    end = time.monotonic() + (random.uniform(10, 15) if REAL_TIME else 0)
    behind_gap = c.lsn()
    c.write_until("more is archived", lambda: c.primary.status()["archive"]["archived_lsn"] > behind_gap and time.monotonic() > end)
    said = max(n.status()["archive"]["archived_lsn"] for n in c.nodes)
    c.write()
    for node in c.nodes:
        node.kill()
    last = c.restored_last()
    expect(said <= last <= c.lsn(), f"the restore has LSN {said}, which was said to be archived: it has {last}")
    missing_s = c.answered_at[-1] - c.answered_at[min(last, c.lsn() - 1)]
    expect(missing_s <= 10 or not REAL_TIME, f"at most 10 s of commits are missing: {missing_s:.1f} s")
    for lsn in (random.randint(1, whole), whole):
        expect(c.restored_last("--to-lsn", lsn) == lsn - (lsn == c.probe_lsn), f"a restore to LSN {lsn} shows that commit")
    print(f"{c.lsn()} commits; after the loss of all nodes those of the last {missing_s:.1f} s were missing")


play(the_archive_survives)
