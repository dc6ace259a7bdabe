"""Stores something of every feature in one release, and uses it in another: from saved directories, and in a mixed cluster.

Each feature has `store`, which writes, and `check`, which reads that back and goes on working with it. The saved directories are
opened years after they were written, so `check` must not rely on anything that expires.
"""

import json
import os
import pathlib
import re
import socket
import tarfile

from node import ReleaseNode
from nodes import tool
from processes import await_

RELEASES = ("54d37e1", "3a33994", "9fddb84")
HERE = pathlib.Path(__file__).parent
YEAR_2100_MS = 4102444800000
STORED_PORTS = 11410  # membership records and links store addresses; free_ports never returns these nine
PORTS_LOCK = socket.socket(socket.AF_UNIX)
LOGIN = "AUTH root root-password"


class Cluster:
    """A primary and its follower with an archive. From 9fddb84 on, they are encrypted and linked to the cluster `remote`."""

    def __init__(self, processes, tools, release, first_port=None):
        self.processes, self.tools, self.notes = processes, tools, {}
        self.features = [feature for feature in FEATURES if RELEASES.index(feature.since) <= RELEASES.index(release)]
        self.archive = f"file://{processes.dir}/archive"
        self.key = ["--key-file", f"{processes.dir}/master.key"] if Encryption in self.features else []
        self.options = ["--segment-bytes=64KiB", f"--archive={self.archive}", "--archive-interval=100ms", *self.key]
        self.primary, self.follower, self.remote = (
            ReleaseNode(processes, name, first_port and range(first_port + 3 * i, first_port + 3 * i + 3)) for i, name in enumerate(("a", "b", "remote")))
        self.nodes = [self.follower, self.primary, *([self.remote] if Links in self.features else [])]

    def start(self, first, second):
        """The primary runs the programs in `first`, and the other nodes run those in `second`."""
        if self.key and not os.path.exists(self.key[1]):
            self.tool("keys", "init", self.key[1])
        self.primary.run(first, None, "--node-id=1", *self.options)
        self.follower.run(second, self.primary, "--node-id=2", *self.options)
        if self.remote in self.nodes:
            self.remote.run(second, None, "--node-id=3", "--segment-bytes=64KiB", *self.key)
        await_("the follower to connect", lambda: "master_link_status:up" in self.follower.replies("INFO replication"))
        return self

    def tool(self, *words):
        done = tool(*words)
        assert done.returncode == 0, done
        return done.stdout

    def shows(self, pattern, *command):
        shown = self.tool(*command, self.primary.resp)
        assert re.search(pattern, shown, re.S), (pattern, shown)

    def store(self):
        for feature in self.features:
            feature.store(self)
        self.follower.await_equal(self.primary)

    def check(self):
        for feature in self.features:
            feature.check(self)
        self.follower.await_equal(self.primary)


def is_written(node, *commands):
    """Repeats the first use of a feature until all nodes have reported that they support it."""
    await_(f"{node.name} to accept {commands}", lambda: node.last(*commands) in ("OK", "1"))


def expect_all(node, replies, *commands):
    said = node.replies(*commands)
    assert said == replies.split(), (node.name, commands, said[:20])


class Strings:
    since = "3a33994"

    @staticmethod
    def write(node):
        is_written(node, f"SET session v PXAT {YEAR_2100_MS}")
        node.expect("OK", "MSET " + " ".join(f"plain:{i} {i}" for i in range(200)), "DEL plain:7", f"SET large {'dabbawal' * 10000}",
                    "SELECT 15", "SET plain:7 other")
        token = node.last("DW.TOKEN")
        node.expect("7", "SET seats 10", f"DW.RESERVE {token} seats 3 600000", f"DW.CONFIRM {token}", "GET seats")

    @staticmethod
    def read(node, *login):
        expect_all(node, f"{'OK' * len(login)} {YEAR_2100_MS} 199 0 80000 7 OK other", *login, "PEXPIRETIME session", "GET plain:199", "EXISTS plain:7",
                   "STRLEN large", "GET seats", "SELECT 15", "GET plain:7")

    @staticmethod
    def store(c):
        Strings.write(c.primary)

    @staticmethod
    def check(c):
        Strings.read(c.primary)
        c.primary.expect("1", "INCR new")


class Collections:
    """The sizes cover both stored forms: inside the key's value, and as separate records."""

    since = "9fddb84"
    sizes = (3, 600)

    @staticmethod
    def store(c):
        is_written(c.primary, "SADD first m")
        for n in Collections.sizes:
            items = range(n)
            c.primary.expect("1", f"HSET hash:{n} " + " ".join(f"f{i} {i}" for i in items), f"RPUSH list:{n} " + " ".join(map(str, items)),
                             f"SADD set:{n} " + " ".join(f"m{i}" for i in items), f"ZADD zset:{n} " + " ".join(f"{-i / 2} m{i}" for i in items),
                             "MULTI", *(f"XADD stream:{n} {i + 1}-0 n {i}" for i in items), "EXEC", f"XGROUP CREATE stream:{n} workers 0",
                             f"XREADGROUP GROUP workers one COUNT 2 STREAMS stream:{n} >", f"PEXPIREAT hash:{n} {YEAR_2100_MS}")

    @staticmethod
    def check(c):
        for n in Collections.sizes:
            expect_all(c.primary, " ".join(map(str, range(n))), f"LRANGE list:{n} 0 -1")
            expect_all(c.primary, f"{n} 2 {YEAR_2100_MS} {n} 1 {n - 1} -0.5 {n} 2 1-0 2-0 one 2", f"HLEN hash:{n}", f"HGET hash:{n} f2",
                       f"PEXPIRETIME hash:{n}", f"SCARD set:{n}", f"SISMEMBER set:{n} m2", f"ZRANK zset:{n} m0", f"ZSCORE zset:{n} m1",
                       f"XLEN stream:{n}", f"XPENDING stream:{n} workers")
            expect_all(c.primary, f"1 {n + 1} 0 m{n - 1} {(1 - n) / 2:g} 1", f"HSET hash:{n} new 1", f"LINSERT list:{n} BEFORE 2 x", f"SADD set:{n} m1",
                       f"ZPOPMIN zset:{n}", f"XACK stream:{n} workers 1-0")


class Members:
    since = "9fddb84"

    @staticmethod
    def store(c):
        c.tool("member", "add", c.primary.resp, c.follower.peer)
        c.tool("member", "set", c.primary.resp, 2, "priority=77")

    @staticmethod
    def check(c):
        c.shows(r"voter.*voter", "member", "list")
        c.shows(r"\b77\b", "member", "list")
        c.tool("member", "set", c.primary.resp, 1, "priority=5")


class Erasure:
    since = "9fddb84"

    @staticmethod
    def store(c):
        c.primary.expect("OK", "SET person:1 erased")
        c.tool("erase", c.primary.resp, "person:1")

    @staticmethod
    def check(c):
        c.primary.expect("0", "EXISTS person:1")
        assert [erasure["keys"] for erasure in json.loads(c.tool("erasure", "list", c.primary.resp, "--json"))] == [1]


class Archive:
    """Holds a base backup, and the log of the features after it in the list."""

    since = "3a33994"

    @staticmethod
    def store(c):
        c.tool("backup", c.archive, "--from", c.primary.resp)
        c.primary.expect("OK", "SET after-backup 1")

    @staticmethod
    def check(c):
        if Residency in c.features:  # the archive has moved with the test's directory
            c.tool("residency", "archive", c.primary.resp, c.archive, "east")
        c.primary.expect("OK", "SET after-opening 1")
        c.primary.await_archived()
        c.tool("archive", "verify", c.archive)
        c.tool("restore", c.archive, f"{c.processes.dir}/restored", *c.key)
        restored = ReleaseNode(c.processes, "restored").run(c.tools, None, *c.key)
        Strings.read(restored)
        expect_all(restored, "1 1", "GET after-backup", "GET after-opening")
        restored.kill()


class Encryption:
    since = "9fddb84"

    @staticmethod
    def store(c):
        c.tool("keys", "rotate", c.primary.resp, "--data")
        c.primary.expect("OK", "SET rotated under-the-second-key")

    @staticmethod
    def check(c):
        c.primary.expect("under-the-second-key", "GET rotated")
        assert tool("checksum", f"{c.processes.dir}/a").returncode, "the directory was read without its key"
        c.tool("keys", "rotate", c.primary.resp, "--data")


class Policies:
    since = "9fddb84"

    @staticmethod
    def store(c):
        c.tool("policy", "set", c.primary.resp, "pay:", "read=strong", "priority=critical")

    @staticmethod
    def check(c):
        c.shows(r"pay:.*strong.*critical", "policy", "list")


class Links:
    """Both links are paused while the clusters write, so the check merges changes that the other release logged."""

    since = "9fddb84"

    @staticmethod
    def switch(c, verb):
        c.tool("link", verb, c.primary.resp, "west")
        c.tool("link", verb, c.remote.resp, "east")

    @staticmethod
    def await_merged(c, replies):
        commands = ("GET l:count", "SCARD l:set", "GET l:name")
        await_("the clusters to merge", lambda: c.primary.replies(*commands) == c.remote.replies(*commands) == replies.split())

    @staticmethod
    def store(c):
        for node, name in (c.primary, "east"), (c.remote, "west"):
            c.tool("merge", "name", node.resp, name)
            c.tool("merge", "set", node.resp, "l:count", "counter")
            c.tool("merge", "set", node.resp, "l:set", "set")
        c.tool("link", "add", c.primary.resp, "west", c.remote.address, "--prefix", "l:")
        c.tool("link", "add", c.remote.resp, "east", f"{c.primary.address},{c.follower.address}", "--prefix", "l:")
        c.primary.expect("OK", "INCRBY l:count 1", "SADD l:set a", "SET l:name first")
        c.remote.expect("1", "INCRBY l:count 10", "SADD l:set b")
        Links.await_merged(c, "11 2 first")
        Links.switch(c, "pause")
        c.primary.expect("OK", "INCRBY l:count 100", "SADD l:set c", "SET l:name second")
        c.remote.expect("1", "INCRBY l:count 1000", "SADD l:set d")

    @staticmethod
    def check(c):
        c.shows(r"west.*paused", "link", "list")
        Links.switch(c, "resume")
        Links.await_merged(c, "1111 4 second")


class Residency:
    since = "9fddb84"

    @staticmethod
    def store(c):
        for member in 1, 2:
            c.tool("member", "set", c.primary.resp, member, "confirmed-region=east")
        c.tool("residency", "archive", c.primary.resp, c.archive, "east")
        c.tool("residency", "set", c.primary.resp, "eu:", "east")

    @staticmethod
    def check(c):
        c.shows(r"eu:.*east", "residency", "list")
        c.primary.expect("RESIDENCY", "SET eu:1 v", "DUMP eu:1")


class Consumers:
    since = "9fddb84"

    @staticmethod
    def store(c):
        c.primary.expect("OK", "SET fed:0 before")
        c.tool("consumer", "create", c.primary.resp, "mirror")
        c.primary.expect("OK", "SET fed:1 a", "SET fed:2 b")

    @staticmethod
    def check(c):
        lines = map(json.loads, c.tool("feed", c.primary.resp, "--consumer", "mirror", "--no-follow", "--prefix", "fed:").splitlines())
        assert [line["key"] for line in lines if "key" in line] == ["fed:1", "fed:2"]


class Prepared:
    since = "9fddb84"

    @staticmethod
    def store(c):
        c.notes["transaction"] = c.primary.last("DW.TOKEN")
        c.primary.expect("OK", "MULTI", "SET prepared yes", f"DW.PREPARE {c.notes['transaction']} ACCEPTRISK")

    @staticmethod
    def check(c):
        c.shows(r"\bprepared\b", "prepared", "list")
        expect_all(c.primary, "0 OK yes", "EXISTS prepared", f"DW.COMMIT {c.notes['transaction']} ACCEPTRISK", "GET prepared")


FEATURES = (Strings, Collections, Members, Erasure, Archive, Encryption, Policies, Links, Residency, Consumers, Prepared)


def checksum(cluster, name):
    """Returns the number of records and their hash, without the LSN."""
    count, _, digest = cluster.tool("checksum", f"{cluster.processes.dir}/{name}", *(cluster.key if name != "killed" else [])).split()
    return f"{count} {digest}"


def reserve_stored_ports():
    """Waits for any other run of these tests on the machine. The ports stay reserved until this process ends."""
    def is_reserved():
        try:
            return PORTS_LOCK.getsockname() or not PORTS_LOCK.bind("\0dabbawal-compat-ports")
        except OSError:
            return False

    await_("another run to release the stored ports", is_reserved)


def make_stored(processes, build, release):
    reserve_stored_ports()
    cluster = Cluster(processes, build, release, STORED_PORTS).start(build, build)
    cluster.store()
    cluster.primary.await_archived()
    killed = ReleaseNode(processes, "killed").run(build, None, "--segment-bytes=64KiB")  # its data is only in its log
    Strings.write(killed)
    killed.expect("OK", "ACL SETUSER root on >root-password ~* &* +@all")
    killed.expect("OK", LOGIN, "ACL SETUSER shop on >shop-password ~plain:* +@read")
    killed.kill()
    for node in cluster.nodes:
        node.stop()
    names = [node.name for node in (*cluster.nodes, killed)]
    with tarfile.open(HERE / release / "data.tar.xz", "w:xz") as tar:
        for name in [*names, "archive", *(["master.key"] if cluster.key else [])]:
            tar.add(f"{processes.dir}/{name}", name, filter=lambda entry: None if entry.name.endswith("/RESERVE") else entry)  # random filler
    saved = {"notes": cluster.notes, "checksums": {name: checksum(cluster, name) for name in names}}
    (HERE / release / "data.json").write_text(json.dumps(saved, indent=2) + "\n")


def open_stored(processes, build, release):
    """Checks that the saved directories are whole, and starts the cluster on them."""
    reserve_stored_ports()
    with tarfile.open(HERE / release / "data.tar.xz") as tar:
        tar.extractall(processes.dir)
    saved = json.loads((HERE / release / "data.json").read_text())
    cluster = Cluster(processes, build, release, STORED_PORTS)
    cluster.notes = saved["notes"]
    assert {name: checksum(cluster, name) for name in saved["checksums"]} == saved["checksums"]
    return cluster.start(build, build)


def check_stored(processes, build, release):
    open_stored(processes, build, release).check()
    killed = ReleaseNode(processes, "killed").run(build)
    Strings.read(killed, LOGIN)
    killed.expect("1", "AUTH shop shop-password", "GET plain:1")
    killed.expect("NOPERM", "AUTH shop shop-password", "GET seats")


def check_mixed(processes, build, release, first, second):
    """The primary of one release stores everything. A follower of the other release takes over and goes on, with the first as its follower."""
    cluster = Cluster(processes, build, release).start(first, second)
    cluster.store()
    cluster.tool("switchover", cluster.primary.resp, cluster.follower.resp)
    cluster.primary, cluster.follower = cluster.follower, cluster.primary
    await_("the former primary to follow", lambda: "master_link_status:up" in cluster.follower.replies("INFO replication"))
    cluster.check()
    cluster.follower.kill()  # its directory goes to the other release, as in a rolling upgrade or downgrade
    cluster.primary.expect("OK", "SET while-down 1")
    cluster.follower.run(second, cluster.primary, *cluster.options).await_equal(cluster.primary)
