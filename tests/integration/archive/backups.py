"""Tests backup and restore with real daemons.

The first cases run the commands as an operator would. Then three archiving daemons go through a random sequence of writes,
failovers, crashes, archive outages and backups, and restores to 20 random points are compared with a model.

usage: backups.py SOURCE_DIR BUILD_DIR [SEED [EVENTS]]
"""
# test: coverage

import datetime
import os
import pathlib
import random
import re
import shutil
import subprocess
import sys
import time

SEED = int(sys.argv[3]) if len(sys.argv) > 3 else 1
EVENTS = int(sys.argv[4]) if len(sys.argv) > 4 else 12
sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, attempt, dabbawal, execute, peers  # noqa: E402
from processes import HOST, Processes, await_  # noqa: E402
from scenes import SOURCE  # noqa: E402


def moment(ns):
    """In India, for the zone to count."""
    zone = datetime.timezone(datetime.timedelta(hours=5, minutes=30))
    return f"{datetime.datetime.fromtimestamp(ns // 10**9, zone):%Y-%m-%dT%H:%M:%S}.{ns % 10**9:09d}+05:30"


def contents(p, name):
    node = Node(p, name).start()
    keys = node.call("KEYS", "*")
    found = dict(zip(keys, node.pipeline(*(f"GET {k}" for k in keys)), strict=True))
    shutil.rmtree(node.kill().dir)
    return found


def commands(p):
    url, data, back = f"file://{p.dir}/bases", f"{p.dir}/alone", f"{p.dir}/back"
    node = Node(p, "alone").start()
    port = node.resp
    node.pipeline("SET paid 100", "SET session me EX 1000")
    slow = p.run("backup", "dabbawal", "backup", url, "--from", port, "--rate", 1)
    await_("the backup's note", lambda: list(pathlib.Path(p.dir).glob("bases/*/unfinished/[0-9a-f]*")))
    slow.kill()
    await_("the node to drop the checkpoint", lambda: not os.listdir(f"{data}/checkpoints"))
    assert "no base" in dabbawal("restore", url, back, code=1)
    assert "base of LSN 3" in dabbawal("backup", url, "--from", port)
    assert "no new base" in dabbawal("backup", url, "--from", port)
    assert not list(pathlib.Path(p.dir).glob("bases/*/unfinished/*"))
    assert "Z for UTC" in dabbawal("restore", url, back, "--to-time", "2026-12-19T14:05:00", code=2)
    assert "would stop at LSN 3" in dabbawal("restore", url, back, "--dry-run")
    assert not os.path.exists(back)
    assert "already holds a node's data. Nothing was changed" in dabbawal("restore", url, data, code=2)
    assert dabbawal("checksum", port).split()[2] in dabbawal("archive", "drill", url, "--temp", p.dir, "--data", data)
    assert not list(pathlib.Path(p.dir).glob("dabbawal-restore-*"))

    assert "key expiry is frozen" in dabbawal("restore", url, back)
    copy = Node(p, "back").start()
    restored = copy.resp
    before = copy.call("PTTL", "session")
    assert dabbawal("checksum", restored) == dabbawal("checksum", port)
    assert copy.call("PTTL", "session") == before
    dabbawal("go-on", restored)
    assert copy.call("PTTL", "session") < before

    node.pipeline("SET paid 200")
    dabbawal("backup", url, "--from", port)
    assert "not restorable: between" in dabbawal("backups", url)
    assert "would be removed: 1 base backups" in dabbawal("backups", url, "--keep", "0d", "--dry-run")
    assert dabbawal("backups", url, "--keep", "0d").count("base of LSN") == 1
    piece = max(pathlib.Path(p.dir).glob("bases/*/pieces/*/*"), key=lambda f: f.stat().st_size)
    piece.write_bytes(b"x" + piece.read_bytes()[1:])
    assert "\nsound: " in dabbawal("archive", "verify", url)
    assert re.search(f"^damaged: .*{piece.name}.*^NOT SOUND", dabbawal("archive", "verify", url, "--all-bytes", code=4), re.M | re.S)
    assert f"{piece.name} is damaged" in dabbawal("archive", "drill", url, "--temp", p.dir, "--data", data, code=4)
    drills = [line for line in pathlib.Path(f"{data}/audit.log").read_text().splitlines() if '"drill"' in line]
    assert len(drills) == 2 and "passed in" in drills[0] and piece.name in drills[1], drills
    dabbawal("audit", "verify", f"{data}/audit.log")
    dabbawal("backup", url, "--from", restored)
    assert len(re.findall(r"^  --cluster [0-9a-f]{32}$", dabbawal("restore", url, "--dry-run", code=2), re.M)) == 2


def over_tls(p):
    url, data, certs = f"file://{p.dir}/bases", f"{p.dir}/closed", f"{p.dir}/certs"
    for words in (["init"], ["node", "one", HOST], ["client", "keeper"], ["client", "shop"]):
        dabbawal("certs", *words, "--dir", certs)
    node = Node(p, "closed").start("--tls-dir", f"{certs}/node-one")
    port = node.resp
    dabbawal("user", "add", data, "keeper", "admin", "--no-password")
    dabbawal("user", "add", data, "shop", "read,write", "--no-password")
    assert "NOPERM" in dabbawal("backup", url, "--from", port, "--tls-dir", f"{certs}/client-shop", code=1)
    assert not os.path.exists(f"{p.dir}/bases")
    assert "base of LSN" in dabbawal("backup", url, "--from", port, "--tls-dir", f"{certs}/client-keeper")
    assert "which matches its manifest" in dabbawal("archive", "drill", url, "--temp", p.dir)
    await_("the backup in the audit log", lambda: re.search('"keeper".*backup|backup.*"keeper"', node.audit_log(), re.I))


def alert_rules(p):
    """Prometheus accepts the shipped rules, and a node that archives has the metrics of those about the archive."""
    path = pathlib.Path(f"{SOURCE}/docs/monitoring/rules.yml")
    subprocess.run(["promtool", "check", "rules", path], check=True)
    rules = "\n".join(re.findall(r"expr: .*archive.*", path.read_text()))
    metrics = Node(p, "archiving").start("--archive", f"file://{p.dir}/archive").get("/metrics")
    names = re.findall(r"dabbawal_\w+", rules)
    assert names
    for name in names:
        assert f"# TYPE {name} " in metrics, name


class Cluster:
    def __init__(self, p, rng):
        self.p, self.rng, self.url = p, rng, f"file://{p.dir}/mnt/archive"
        self.nodes, self.primary, self.away = [Node(p, f"n{i}") for i in range(3)], 0, False
        self.log = [{}]  # the data behind each LSN of the history that counts
        self.points = []  # (option, value, LSN, epoch, data), of all histories
        self.left_behind = []
        os.mkdir(f"{p.dir}/mnt")
        for i in range(3):
            self.start(i)

    def start(self, i):
        self.nodes[i].follows = None if i == self.primary else self.nodes[self.primary]
        self.nodes[i].start(*peers(*self.nodes), "--auto-rejoin", "--durability", "os", "--archive", self.url, "--archive-interval", "100ms")

    def followers(self):
        return [i for i in range(3) if i != self.primary]

    def now(self):
        """By the wall clock, unless the log is ahead of it, as after the promotion of a node that has taken a checkpoint."""
        dump = dabbawal("wal", "dump", f"{self.p.dir}/n{self.primary}", "--from", len(self.log) - 1)
        shown = re.findall(r"^.* block LSN .* (\S+)Z origin", dump, re.M)[-1]
        logged_ms = round(datetime.datetime.fromisoformat(shown + "+00:00").timestamp() * 1000)
        return max(time.time_ns(), (logged_ms + 1) * 10**6)

    def write(self):
        """Pipelined, so that commits share blocks."""
        writes, first = [], len(self.log)
        for _ in range(self.rng.randint(2, 30)):
            data, key, value = dict(self.log[-1]), f"k{self.rng.randrange(40)}", f"v{self.rng.getrandbits(32)}"
            if key in data and self.rng.random() < 0.2:
                writes.append(f"DEL {key}")
                del data[key]
            else:
                writes.append(f"MSET {key} {value} last {value}")
                data.update({key: value, "last": value})
            self.log.append(data)
        node = self.nodes[self.primary]
        time.sleep(0.005)  # into a later millisecond than the last point
        assert int(node.pipeline(*writes, "DW.LSN")[-1]) == len(self.log) - 1
        self.epoch, lsn = int(node.status()["epoch"]), self.rng.randrange(first, len(self.log))
        self.points.append(("--to-time", moment(self.now()), len(self.log) - 1, self.epoch, self.log[-1]))
        self.points.append(("--to-lsn", lsn, lsn, self.epoch, self.log[lsn]))

    def await_followers(self):
        def has_all(i):
            seen = attempt(self.nodes[i].status)
            return seen and int(seen["epoch"]) == self.epoch and int(seen["applied_lsn"]) == len(self.log) - 1
        await_("the followers", lambda: all(has_all(i) for i in self.followers()))

    def plan(self):
        return dabbawal("restore", self.url, "--dry-run", "--epoch", self.epoch, code=None)

    def await_archive(self):
        if self.away:
            self.outage()
        stop = f"would stop at LSN {len(self.log) - 1} of epoch {self.epoch},"
        await_("the archive", lambda: stop in self.plan())

    def promote(self):
        old, self.primary = self.primary, self.rng.choice(self.followers())
        dabbawal("promote", self.nodes[self.primary].resp, "--timeout", "30s")
        await_("the probe write", lambda: self.nodes[self.primary].status()["last_failover"]["verified"])
        self.log.append(self.log[-1])
        return old

    # ---- events ----

    def crash(self):
        i = self.rng.randrange(3)
        self.nodes[i].kill()
        self.start(i)

    def failover(self):
        self.await_followers()
        self.nodes[self.primary].kill()
        self.start(self.promote())

    def fork(self):
        """The primary archives commits that no follower gets."""
        self.await_followers()
        shared = len(self.log)
        for i in self.followers():
            self.nodes[i].kill()
        self.write()
        self.left_behind += self.points[-2:]
        self.await_archive()
        self.nodes[self.primary].kill()
        for i in self.followers():
            self.start(i)
        del self.log[shared:]
        old = self.promote()
        self.write()
        self.await_archive()
        assert f"not restored: LSN {shared} to" in self.plan()
        assert dabbawal("restore", self.url, "--dry-run", "--to-lsn", shared, code=2).count("--epoch") == 3
        self.start(old)

    def outage(self):
        os.rename(*(f"{self.p.dir}/{name}" for name in (("away", "mnt") if self.away else ("mnt", "away"))))
        self.away = not self.away

    def backup(self):
        self.await_followers()
        said = dabbawal("backup", self.url, "--from", self.rng.choice(self.nodes).resp, "--max-replay", 0, "--keep", "1d",
                    code=1 if self.away else 0)
        assert self.away or "removed: 0 base backups" in said, said


def random_history(p):
    rng = random.Random(SEED)
    c = Cluster(p, rng)
    kinds = [c.crash, c.failover, c.fork, c.outage, c.backup, c.backup]
    events = [kinds[i % len(kinds)] for i in range(EVENTS)]
    rng.shuffle(events)
    c.write()
    c.await_archive()
    for event in events:
        event()
        c.write()
    c.await_archive()
    for i in range(3):
        c.nodes[i].kill()

    asked = 0
    for option, value, lsn, epoch, data in c.left_behind[:2] + rng.sample(c.points, min(18, len(c.points))):
        arguments = ["restore", c.url, f"{p.dir}/restored", option, value]
        said = dabbawal(*arguments, code=None)
        asked += "timelines match" in said
        if "timelines match" in said or (option, value, lsn, epoch, data) in c.left_behind:
            said = dabbawal(*arguments, "--epoch", epoch)
        assert re.search(f"^stopped at LSN {lsn} of epoch {epoch},", said, re.M), (SEED, arguments, lsn, epoch, said)
        assert contents(p, "restored") == data, (SEED, arguments)
    print(f"seed {SEED}: {EVENTS} events; each restore equals the model, {asked} asked for the history")
    assert "not restorable: between" not in dabbawal("backups", c.url)

    c.start(c.primary)
    os.mkdir(f"{p.dir}/away")
    os.rename(f"{p.dir}/mnt/archive", f"{p.dir}/away/archive")
    dabbawal("backup", c.url + "/", "--from", c.nodes[c.primary].resp, code=1)
    assert not os.listdir(f"{p.dir}/mnt"), "a disk that is not mounted was made an archive"
    os.mkdir(f"{p.dir}/mnt/archive")
    pathlib.Path(f"{p.dir}/mnt/archive/dabbawal-archive").touch()
    await_("the node to begin anew", lambda: list(pathlib.Path(p.dir).glob("mnt/archive/*/base/*")))
    c.nodes[c.primary].kill()
    shutil.rmtree(f"{p.dir}/mnt/archive")
    os.rename(f"{p.dir}/away/archive", f"{p.dir}/mnt/archive")

    for base in pathlib.Path(p.dir).glob("mnt/archive/*/base"):
        shutil.rmtree(base)
    (log,) = pathlib.Path(p.dir).glob("mnt/archive/*/log")
    (log / "notes.txt").write_text("somebody else's")
    assert re.search(r"foreign: \S*notes.txt", c.plan())
    firsts = list(log.glob(f"*/{1:020d}-*"))
    for first in firsts:
        first.write_bytes(first.read_bytes()[:-1] + b"?")
    said = dabbawal("restore", c.url, f"{p.dir}/restored", "--epoch", c.epoch, code=4)
    assert firsts and all(first.name in said for first in firsts), said
    daemon = execute(*Node(p, "restored").command())
    assert daemon.returncode and "restore-unfinished" in daemon.stderr, daemon.stderr


for part in (commands, over_tls, alert_rules, random_history):
    with Processes("backups") as processes:
        part(processes)
