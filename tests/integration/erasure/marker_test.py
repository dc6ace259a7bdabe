"""Writes marker strings through every feature, and searches all files: the data directories, the archive, the temporary
directory and the daemons' output.   usage: marker_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import os
import pathlib
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from markers import Markers, archive_a_write, await_complete, erase, report, token
from nodes import dabbawal, tool
from processes import await_, eventually
from scenes import play, refusal, says


class Story:
    """Two linked clusters. The first has two nodes and an archive, and has had a failover."""

    def __init__(self, old, primary, remote, restored, encrypted):
        self.old, self.primary, self.remote, self.restored = old, primary, remote, restored
        self.m, self.root = Markers(), primary.processes.dir
        self.archive, self.temp = f"{self.root}/archive", f"{self.root}/tmp"
        self.url, self.copy = f"file://{self.archive}", f"{self.root}/early-copy"
        self.local, self.linked = f"local:{self.m['local prefix']}:", f"linked:{self.m['linked prefix']}:"
        self.key_flags = ("--key-file", f"{self.root}/master.key") if encrypted else ()
        os.mkdir(self.temp)
        os.environ["TMPDIR"] = self.temp
        if encrypted:
            dabbawal("keys", "init", self.key_flags[1])
        self.diverge()
        self.write_local()
        self.write_linked()
        self.copy_out()

    def key(self, name):
        return self.local + self.m[f"key of {name}"]

    def diverge(self):
        """The old primary rejoins through a bootstrap."""
        old, primary = self.old, self.primary
        flags = (*self.key_flags, "--segment-bytes", "64KiB", "--log-level", "debug")
        old.start("--node-id", 1, *flags)
        primary.start("--node-id", 2, "--primary", old.listen, "--archive", self.url, "--archive-interval", "50ms", *flags)
        primary.await_lsn("applied_lsn", old.set(self.key("bootstrap"), self.m["bootstrap"]))
        primary.stop()
        old.set(self.key("divergence"), self.m["divergence"])
        old.redis.pipeline(transaction=False).execute_command("MULTI").execute_command(
            "SET", self.key("prepared"), self.m["prepared"]).execute_command("DW.PREPARE", token(), "ACCEPTRISK").execute()
        old.set("lost but not erased", "evidence")
        old.stop()
        primary.start()
        dabbawal("promote", primary.resp, "--force", "--timeout", "30s")
        old.start("--node-id", 1, "--primary", primary.listen, "--auto-rejoin", *flags)
        primary.await_followers(1, counting=False)
        assert old.await_status("the bootstrap", lambda status: status["bootstraps"])["bootstraps"] == 1

    def write_local(self):
        r, m, key = self.primary.redis, self.m, self.key
        dabbawal("consumer", "create", self.primary.resp, "reader")
        r.set(key("string"), m["overwritten"])
        r.set(key("string"), m["string"])
        r.set(key("large"), m["large"] + "padding " * 40000)
        r.set(key("deleted"), m["deleted"])
        r.delete(key("deleted"))
        self.primary.client(db=15).set(key("last database"), m["last database"])
        r.set(key("ttl"), m["ttl"], ex=3600)
        r.set(key("expired"), m["expired"], px=1)
        r.hset(key("small hash"), m["small field"], m["small value"])
        filler = [str(i) for i in range(600)]
        r.hset(key("hash"), mapping={m["field"]: m["hash"], **dict.fromkeys(filler, 1)})
        r.rpush(key("list"), m["list"], *filler)
        r.sadd(key("set"), m["set"], *filler)
        r.zadd(key("sorted set"), {m["sorted set"]: 1, **dict.fromkeys(filler, 2)})
        r.xadd(key("stream"), {"field": m["stream"]})
        r.xgroup_create(key("stream"), m["group"])
        r.pipeline().set(key("transaction"), m["transaction"]).set("kept", "in a transaction").execute()
        r.eval("return redis.call('SET', KEYS[1], ARGV[1])", 1, key("script"), m["script"])
        self.popped = ("DW.ONCE", token(age_s=120), "LPOP", key("list"))
        assert r.execute_command(*self.popped).decode() == m["list"]
        r.set(key("counter"), 10)
        r.execute_command("DW.RESERVE", token(), key("counter"), 3, 3600000)
        says(dabbawal("feed", self.primary.resp, "--consumer", "reader", "--no-follow"), m["string"])
        dabbawal("consumer", "remove", self.primary.resp, "reader")

    def write_linked(self):
        m, both = self.m, (self.primary, self.remote)
        self.remote.start(*self.key_flags, "--segment-bytes", "64KiB", "--log-level", "debug")
        for node, name in zip(both, ("east", "west"), strict=True):
            eventually("a name", lambda n=node, w=name: tool("merge", "name", n.resp, w), lambda done: done.returncode == 0)
            dabbawal("merge", "set", node.resp, "linked:hash:", "hash")
            dabbawal("merge", "set", node.resp, "linked:counter:", "counter")
        for node, other in (both, reversed(both)):
            dabbawal("link", "add", node.resp, "in", other.resp, "--prefix", "linked:")
        self.counter = f"linked:counter:{m['key of linked counter']}"
        for node in both:
            node.redis.incrby(self.counter, 5)
        await_("both increments", lambda: all(node.redis.get(self.counter) == b"10" for node in both))
        self.remote.set(self.linked + m["key of link"], m["link"])
        self.remote.redis.hset(f"linked:hash:{m['key of linked hash']}", m["linked field"], m["linked hash"])
        await_("the link", lambda: self.primary.redis.exists(f"linked:hash:{m['key of linked hash']}"))
        self.links("pause")
        for node in both:
            node.set(self.linked + m["key of conflict"], m[f"conflict at {node.name}"])
        self.links("resume")
        for node in both:
            await_("the conflict", lambda n=node: n.status()["multi_primary"]["conflicts"] == 1)

    def links(self, verb):
        for node in (self.primary, self.remote):
            dabbawal("link", verb, node.resp, "in")

    def copy_out(self):
        self.backup()
        self.primary.set(self.key("archived log"), self.m["archived log"])
        self.early_lsn = archive_a_write(self.primary)
        dabbawal("restore", self.url, self.copy, *self.key_flags)
        dabbawal("archive", "drill", self.url, *self.key_flags)
        self.downloader = self.primary.client()
        self.downloader.execute_command("DW.BACKUP", "BEGIN")
        assert os.listdir(f"{self.primary.dir}/checkpoints")

    def backup(self):
        dabbawal("backup", self.url, "--from", self.primary.resp, "--max-replay", 0)

    def erase_all(self):
        """One write has not reached the erasing cluster yet."""
        self.links("pause")
        self.remote.set(self.linked + self.m["key of unseen write"], self.m["unseen write"])
        self.ids = [erase(self.old, "--prefix", self.local), erase(self.primary, "--prefix", self.linked),
                    erase(self.primary, f"linked:hash:{self.m['key of linked hash']}"), erase(self.remote, self.counter)]
        self.links("resume")
        eventually("a wait for the checkpoint", lambda: report(self.primary, self.ids[0]), lambda r: "checkpoint" in r["waiting_for"])
        self.downloader.connection_pool.disconnect()
        await_complete(self.primary, 4)
        await_complete(self.remote, 3)
        assert self.primary.redis.get("kept") == b"in a transaction"
        assert not self.remote.redis.keys("linked:*") and not self.primary.redis.keys("l*:*")

    def restore_early(self):
        says(dabbawal("restore", self.url, self.restored.dir, "--to-lsn", self.early_lsn, *self.key_flags), "applied 4 later erasures")
        assert not self.m.find(self.restored.dir)
        self.restored.start("--mode", "async", *self.key_flags)
        assert sorted(self.restored.redis.keys()) == [b"kept", b"tick"] and not self.restored.client(db=15).keys()


def all_markers_are_in_plain_files_until_they_are_erased(old, primary, remote, restored):
    s = Story(old, primary, remote, restored, encrypted=False)
    found = s.m.find(s.root)
    assert set().union(*found.values()) == set(s.m), set(s.m).difference(*found.values())
    for place in ("n1/diverged/", "n1/store-", "n1/wal-", "n2/wal-", "n2/checkpoints/", "n3/wal-", "/log/", "/pieces/", "early-copy/"):
        assert any(place in path for path in found), place
    primary.redis.config_set("slowlog-log-slower-than", 0)
    primary.redis.get(s.key("string"))
    primary.redis.config_set("slowlog-log-slower-than", -1)
    assert s.m["local prefix"] in str(primary.redis.execute_command("SLOWLOG", "GET", -1))
    shutil.rmtree(s.copy)  # an independent cluster, which no erasure reaches

    s.erase_all()
    left = s.m.find(s.root)
    assert left and all(path.startswith(s.archive) and ("/log/" in path or "/pieces/" in path) for path in left), left
    assert s.m["local prefix"] not in str(primary.redis.execute_command("SLOWLOG", "GET", -1))
    says(refusal(primary.redis, *s.popped), "its reply was not stored")
    says(dabbawal("diverged", "show", next(pathlib.Path(old.dir).glob("diverged/*.blocks"))), "evidence")
    await_("the audit entries", lambda: all(erasure in primary.audit_log() for erasure in s.ids[:3]))
    s.restore_early()

    manifests = {str(p.relative_to(s.archive)) for p in pathlib.Path(s.archive).glob("*/base/*") if p.is_file()}
    copies = report(primary, s.ids[0])["backups"]
    assert {c["name"] for c in copies[:-1]} == manifests and "archived log" in copies[-1]["name"], (copies, manifests)
    assert copies[-1]["needs_new_backup"]
    archive_a_write(primary)
    s.backup()
    week = report(primary, s.ids[0], "--keep", "7d")
    assert 0 <= week["backups"][-2]["until_ms"] - week["requested_ms"] - 7 * 86400e3 < 3600e3, week
    archive_a_write(primary)
    dabbawal("backups", s.url, "--keep", "0h")
    left = s.m.find(s.root)
    copies = report(primary, s.ids[0])["backups"]
    assert all("/log/" in path for path in left) and (not left or "archived log" in copies[0]["name"]), (left, copies)


def no_marker_is_in_encrypted_files(old, primary, remote, restored):
    s = Story(old, primary, remote, restored, encrypted=True)
    assert not (found := s.m.find(s.root)), found
    s.erase_all()
    s.restore_early()
    says(shown := dabbawal("diverged", "show", next(pathlib.Path(old.dir).glob("diverged/*.blocks")), *s.key_flags), "evidence")
    assert s.m["divergence"] not in shown
    assert not (found := s.m.find(s.root)), found

    record = next(pathlib.Path(s.archive).glob("*/erasures/*"))
    record.write_bytes(b"lost key" + record.read_bytes()[8:])
    says(dabbawal("restore", s.url, f"{s.root}/partly", "--to-lsn", s.early_lsn, *s.key_flags), "cannot apply the erasure", "applied 3")
    for node in (primary, remote):
        node.redis.incrby(s.counter, 1)
    await_("a new counter with the erased name", lambda: primary.redis.get(s.counter) == remote.redis.get(s.counter) == b"2")


play(all_markers_are_in_plain_files_until_they_are_erased, no_marker_is_in_encrypted_files)
