"""Three daemons share one archive. The test kills the archiving node, fails over, makes the archive unavailable until it has a
gap, and finally kills all nodes at once. It then restores from the archive to check its contents.

usage: archive_test.py SOURCE_DIR BUILD_DIR [--real-time]

--real-time uses the default archive interval and checks the 10 s limit in docs/concepts/guarantees.md. It needs an idle machine.
"""

import json
import os
import random
import subprocess
import sys
import time
import urllib.request

SOURCE, BUILD = sys.argv[1:3]
sys.path.insert(0, f"{SOURCE}/tests/support")
from beside_redis import Connection  # noqa: E402
from processes import HOST, Processes, await_, free_ports, http_ok  # noqa: E402

REAL_TIME = "--real-time" in sys.argv


def expect(holds, what):
    if not holds:
        sys.exit(f"not so: {what}")


def dabbawal(*args):
    done = subprocess.run([f"{BUILD}/dabbawal", *map(str, args)], capture_output=True, text=True, check=False)
    expect(done.returncode == 0, f"dabbawal {args} works: {done.stdout}{done.stderr}")
    return done.stdout


class Node:
    def __init__(self, processes, name):
        self.processes, self.name, self.process = processes, name, None
        self.listen, self.resp, self.http = free_ports(3)

    def start(self, *options, follows=None):
        program = ["dabbawal-follower", f"--primary={HOST}:{follows.listen}"] if follows else ["dabbawal-primary"]
        self.process = self.processes.run(
            self.name, f"{BUILD}/{program[0]}", *program[1:], f"--data={self.processes.dir}/{self.name}",
            f"--listen={HOST}:{self.listen}", f"--resp={HOST}:{self.resp}", f"--http={HOST}:{self.http}", *options)
        await_(f"{self.name} is there", lambda: http_ok(self.http, "/healthz"))

    def kill(self):
        self.process.kill()
        self.process.wait()

    def get(self, path):
        with urllib.request.urlopen(f"http://{HOST}:{self.http}{path}", timeout=60) as answer:
            return answer.read().decode()

    def status(self):
        return json.loads(self.get("/status"))

    def archive(self):
        return self.status()["archive"]

    def problems(self):
        return {p["problem"] for p in self.status()["problems"]}

    def ask(self, *words):
        connection = Connection(self.resp, 2)
        connection.send([[w if isinstance(w, bytes) else str(w).encode() for w in words]])
        reply = connection.reply()
        connection.close()
        return reply


class Cluster:
    """One writer, whose commit n sets `last` to n. The only other commit is the probe write after the failover."""

    def __init__(self, processes):
        self.processes, self.folder = processes, f"{processes.dir}/archive"
        self.url = f"file://{self.folder}"
        self.nodes = [Node(processes, name) for name in "abc"]
        self.primary, self.answered_at, self.probe_lsn = self.nodes[0], [], None
        peers = ",".join(f"{HOST}:{n.listen}" for n in self.nodes)
        self.options = [f"--archive={self.url}", f"--peers={peers}", "--mode=sync", "--segment-bytes=64KiB", "--memtable=64KiB",
                        "--retain-bytes=1MiB", *([] if REAL_TIME else ["--archive-interval=200ms"])]
        for node in self.nodes:
            self.start(node)
        self.await_followers(2)

    def start(self, node):
        node.start(*self.options, follows=None if node is self.primary else self.primary)

    def await_followers(self, n):
        await_("followers", lambda: sum(f["state"] == "streaming" and f["counts"] for f in self.primary.status()["followers"]) == n)

    def lsn(self):
        return len(self.answered_at)

    def write(self, ballast=0):
        reply = self.primary.ask("MSET", "last", self.lsn() + 1, "ballast", os.urandom(ballast))
        expect(reply == b"+OK\r\n", f"a write is taken: {reply}")
        self.answered_at.append(time.monotonic())

    def write_until(self, what, condition, ballast=0):
        return await_(what, lambda: self.write(ballast) or condition())

    def await_archived(self):
        await_("all is archived", lambda: all(n.archive()["archived_lsn"] == self.lsn() for n in self.nodes))

    def restored_last(self, *target):
        node = Node(self.processes, f"restored-{random.getrandbits(32)}")
        dabbawal("restore", self.url, f"{self.processes.dir}/{node.name}", *target)
        node.start()
        last = int(node.ask("GET", "last").split()[1])
        node.kill()
        return last


def active(nodes):
    return next((n for n in nodes if n.archive()["state"] == "active"), None)


def the_archiver_is_killed(c):
    followers = c.nodes[1:]
    first = c.write_until("a follower archives", lambda: active(followers))
    first.kill()
    c.write_until("the other one takes over", lambda: active(n for n in followers if n is not first))
    c.start(first)
    c.await_followers(2)
    await_("a base has been made by itself", lambda: os.path.isdir(f"{c.folder}/{c.primary.status()['cluster_id']}/base"))


def the_primary_is_lost(c):
    old, new, other = c.nodes
    await_("followers have all", lambda: all(n.status()["applied_lsn"] == c.lsn() for n in (new, other)))
    old.kill()
    dabbawal("promote", f"{HOST}:{new.resp}")
    dabbawal("follow", f"{HOST}:{other.resp}", f"{HOST}:{new.listen}")
    c.primary = new
    c.nodes.remove(old)
    c.await_followers(1)
    c.probe_lsn = await_("the probe write", lambda: new.status()["last_failover"]["probe_lsn"])
    c.answered_at.append(time.monotonic())
    for _ in range(5):
        c.write()
    c.await_archived()


def the_archive_is_away(c, until, ballast):
    mark = f"{c.folder}/dabbawal-archive"
    os.rename(mark, f"{c.folder}.mark")  # as where a disk is not mounted
    c.write_until(until, lambda: all(until in n.problems() and n.archive()["last_error"] for n in c.nodes), ballast)
    expect(f'problem="{until}"}} 1' in c.primary.get("/metrics"), "the metrics tell")
    expect(not os.path.exists(mark), "nobody begins a new archive there")
    seen = c.primary.archive()
    os.rename(f"{c.folder}.mark", mark)
    c.await_archived()
    return seen


def main():
    with Processes("archive") as processes:
        c = Cluster(processes)
        the_archiver_is_killed(c)
        the_primary_is_lost(c)
        seen = the_archive_is_away(c, "archive-behind", 0)
        expect(seen["headroom_bytes"] > 0 and not seen["gaps"], f"log waits: {seen}")
        whole = c.lsn()
        dabbawal("archive", "verify", c.url)

        the_archive_is_away(c, "archive-gap", 30000)
        await_("a new base closes the gap", lambda: all(n.archive()["gaps"] and not n.problems() for n in c.nodes))
        expect("GAPS" in dabbawal("status", f"{HOST}:{c.primary.resp}"), "the status names the gap")

        end = time.monotonic() + (random.uniform(10, 15) if REAL_TIME else 0)
        behind_gap = c.lsn()
        c.write_until("more is archived", lambda: c.primary.archive()["archived_lsn"] > behind_gap and time.monotonic() > end)
        said = max(n.archive()["archived_lsn"] for n in c.nodes)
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


main()
