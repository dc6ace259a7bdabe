"""Walks the manual's list of the paths by which old data leaves a node or comes back, with a marker in each data type.
The archive is an S3 mock on loopback.   usage: paths_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import json
import os
import pathlib
import re
import shutil
import sys
import threading

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from markers import Markers, archive_a_write, await_complete, erase, erasures, token
from nodes import dabbawal, tool
from processes import await_, eventually
from s3_mock import Bucket, start_bucket
from scenes import PASSWORD, SOURCE, add_user, play, says

URL = "s3://bucket/erasure"
FILLER = [str(i) for i in range(80)]  # makes a collection large


def name_cluster(node, name):
    eventually("a name", lambda: tool("merge", "name", node.resp, name), lambda done: done.returncode == 0)
    dabbawal("merge", "set", node.resp, "linked:erased:hash", "hash")


def feed(node, *words):
    return dabbawal("feed", node.resp, "--no-follow", *words)


def applied(lines):
    """Returns the strings and hashes that a consumer has after these lines of a feed."""
    data = {}
    for c in map(json.loads, lines.splitlines()):
        if c["action"] == "delete":
            data.pop(c["key"], None)
        elif c.get("type") == "string":
            data[c["key"]] = c["value"]
        elif c.get("type") == "hash" and c["action"] == "collection":
            data[c["key"]] = {} if c.get("reset") else data.get(c["key"], {})
        elif c.get("type") == "hash" and c["action"] == "put":
            data[c["key"]][c["field"]] = c["value"]
        elif c.get("type") == "hash":
            data[c["key"]].pop(c["field"], None)
    return data


def stored(node, pattern="*"):
    r = node.client(decode_responses=True)
    return {key: (r.get if r.type(key) == "string" else r.hgetall)(key) for key in r.keys(pattern) if r.type(key) in ("string", "hash")}


class Story:
    """`primary` has had a failover, and is linked with `remote`. `late` only pulls from it, and has stopped doing so."""

    def __init__(self, old, primary, delayed, remote, late):
        self.old, self.primary, self.delayed, self.remote, self.late = old, primary, delayed, remote, late
        self.m, self.copies = Markers(), 0
        start_bucket()
        self.diverge()
        self.link()
        self.write()
        delayed.start("--node-id", 3, "--primary", primary.listen, "--apply-delay", "1ms")
        self.early_lsn = archive_a_write(primary)
        delayed.await_lsn("applied_lsn", self.early_lsn)
        dabbawal("hold", delayed.resp)
        dabbawal("restore", URL, "rejoined", "--rejoin")

    def diverge(self):
        old, primary, m = self.old, self.primary, self.m
        old.start("--node-id", 1)
        primary.start("--node-id", 2, "--primary", old.listen, "--archive", URL, "--archive-interval", "50ms")
        primary.await_lsn("applied_lsn", old.set("erased:old", m["old"]))
        primary.stop()
        old.set("erased:diverged", m["diverged string"])
        old.redis.hset("erased:diverged hash", "field", m["diverged hash"])
        old.call("DW.ONCE", token(), "EVAL", "redis.call('SET', 'lost', 'kept') return redis.call('GET', 'erased:old')", 0)
        old.stop()
        primary.start()
        dabbawal("promote", primary.resp, "--force", "--timeout", "30s")
        old.start("--node-id", 1, "--primary", primary.listen, "--auto-rejoin")
        primary.await_followers(1, counting=False)
        self.diverged = next(pathlib.Path(old.dir).glob("diverged/*.blocks"))
        shutil.copy(self.diverged, "copy.blocks")

    def link(self):
        primary, remote, late = self.primary, self.remote, self.late
        remote.start("--archive", f"file://{os.getcwd()}/remote-archive", "--archive-interval", "50ms")
        late.start("--archive", f"file://{os.getcwd()}/late-archive", "--archive-interval", "50ms")
        for node, name in ((primary, "east"), (remote, "west"), (late, "late")):
            name_cluster(node, name)
        for node, source in ((primary, remote), (remote, primary), (late, primary)):
            dabbawal("link", "add", node.resp, "in", source.resp, "--prefix", "linked:")
        primary.set("linked:erased:string", "first")
        remote.set("linked:from west", "kept")
        await_("the links", lambda: all(len(node.redis.keys("linked:*")) == 2 for node in (primary, remote, late)))
        dabbawal("link", "pause", late.resp, "in")

    def links(self, verb):
        for node in (self.primary, self.remote):
            dabbawal("link", verb, node.resp, "in")

    def write(self):
        r, m = self.primary.redis, self.m
        r.mset({"erased:string": m["string"], "erased:counter": 10, "other": "kept"})
        self.primary.client(db=15).set("erased:string", m["last database"])
        for size, filler in (("small", []), ("large", FILLER)):
            r.hset(f"erased:{size} hash", mapping={m[f"{size} field"]: m[f"{size} hash"], **dict.fromkeys(filler, 1)})
            r.rpush(f"erased:{size} list", m[f"{size} list"], *filler)
            r.sadd(f"erased:{size} set", m[f"{size} set"], *filler)
            r.zadd(f"erased:{size} zset", {m[f"{size} zset"]: 1, **dict.fromkeys(filler, 2)})
            r.xadd(f"erased:{size} stream", {"field": m[f"{size} stream"] + " " * 20 * len(filler)})
            r.xgroup_create(f"erased:{size} stream", m[f"{size} group"])
        r.sadd("erased:deleted", m["deleted collection"], *FILLER)
        r.delete("erased:deleted")
        r.hset("erased:renamed", mapping=dict.fromkeys(FILLER, "kept"))
        r.rename("erased:renamed", "renamed")
        r.mset({"erased:reply": m["reply"], "erased:long reply": m["long reply"] + " " * 70000})
        self.retries = [("DW.ONCE", token(age_s=120), "GETDEL", key) for key in ("erased:reply", "erased:long reply")]
        m["integer reply"] = "7318624095173"
        r.set("erased:balance", int(m["integer reply"]) - 1)
        self.retries.insert(0, ("DW.ONCE", token(age_s=120), "INCR", "erased:balance"))
        with self.primary.connect() as router:  # only a router's long replies are stored
            router.send(("DW.ROUTED", 0, "REPEATS"), *self.retries)
            await_("the replies", lambda: not r.exists("erased:reply", "erased:long reply"))
        self.reservation = token()
        r.execute_command("DW.RESERVE", self.reservation, "erased:counter", 3, 3600000)
        prepared = token()
        self.primary.pipeline(("MULTI",), ("SET", "erased:prepared", m["prepared"]), ("DW.PREPARE", prepared, "ACCEPTRISK"))
        self.primary.call("DW.COMMIT", prepared)
        r.config_set("slowlog-log-slower-than", 0)
        r.get("erased:" + m["slow"])
        r.config_set("slowlog-log-slower-than", -1)
        self.remote.set("linked:erased:string", m["linked string"])
        self.remote.redis.hset("linked:erased:hash", "old", m["linked hash"])
        await_("the link", lambda: r.exists("linked:erased:hash"))
        self.links("pause")
        for node in (self.primary, self.remote):
            node.set("linked:erased:conflict", m[f"conflict at {node.name}"])
        self.links("resume")
        for node in (self.primary, self.remote):
            await_("the conflict", lambda n=node: n.status()["multi_primary"]["conflicts"] == 1)

    def restored(self, *words):
        self.copies += 1
        dabbawal("restore", URL, f"copy{self.copies}", *words)
        return dabbawal("export", f"copy{self.copies}")

    def copied_back(self, *words):
        """Also removes the harmless keys that this brings back, so that the next path begins with the same data."""
        before = set(self.primary.redis.keys())
        dabbawal(*words)
        data = dabbawal("export", self.primary.resp)
        self.primary.call("DEL", "nothing", *set(self.primary.redis.keys()) - before)
        return data

    def restore_keys(self, source, *words):
        return self.copied_back("restore", source, "--keys", "", "--into", self.primary.resp, "--only-missing", *words)

    def pull_late(self):
        """The archive shows all that the link has delivered, even after the puller has purged its files."""
        dabbawal("link", "resume", self.late.resp, "in")
        await_("the late link", lambda: stored(self.late, "linked:*") == stored(self.primary, "linked:*") and erasures(self.late))
        archive_a_write(self.late)
        return " ".join(self.m[name] for names in self.m.find("late-archive").values() for name in names)

    def readers(self):
        """The paths that change nothing."""
        p, d = self.primary, self.delayed
        return {
            "Change feed": lambda: feed(p, "--from", 0) + feed(d, "--from", 0),
            "Snapshots and exports": lambda: feed(d, "--snapshot") + dabbawal("export", d.resp) + dabbawal("export", d.dir),
            "Conflict log": lambda: dabbawal("conflicts", "list", p.resp) + dabbawal("conflicts", "show", p.resp, 1, code=None),
            "`wal dump`": lambda: dabbawal("wal", "dump", d.dir, "--values") + dabbawal("wal", "dump", p.dir, "--values"),
            "`diverged show`": lambda: dabbawal("diverged", "show", self.diverged, "--values"),
            "Stored replies": lambda: " ".join(str(p.ask(*retry)) for retry in self.retries),
            "`SLOWLOG`": lambda: str(p.call("SLOWLOG", "GET", -1)),
        }

    def writers(self):
        p = self.primary
        return {
            "Restore of a directory": lambda: self.restored("--to-lsn", self.early_lsn) + self.restored(),
            "Restore of keys": lambda: (self.restore_keys(URL, "--to-lsn", self.early_lsn) + self.restore_keys(self.delayed.dir) +
                                        self.restore_keys("rejoined")),
            "`diverged replay`": lambda: self.copied_back("diverged", "replay", "copy.blocks", "--to", p.resp, "--only-missing"),
            "Reservations and prepared transactions": lambda: (p.ask("DW.CANCEL", self.reservation), dabbawal("export", p.resp))[1],
        }

    def leftovers(self):
        return {
            "Links": self.pull_late,
            "Elements of deleted collections": lambda: " ".join(
                self.m[name] for names in self.m.find(self.primary.dir, self.old.dir, self.delayed.dir).values() for name in names),
        }

    def markers_in(self, text):
        return {name for name, marker in self.m.items() if marker in text}

    def assert_clean(self, paths):
        leaks = {name: found for name, path in paths.items() if (found := self.markers_in(path()))}
        assert not leaks, leaks


def no_path_gives_erased_data(old, primary, delayed, remote, late):
    s = Story(old, primary, delayed, remote, late)
    table = pathlib.Path(SOURCE, "engine/erasure/LIMITS.md").read_text().split("| Path |")[1].split("\n\n")[0]
    assert set(re.findall(r"^\| (.+?) \|", table, re.MULTILINE)) == {*s.readers(), *s.writers(), *s.leftovers()}
    seen = {name: s.markers_in(path()) for name, path in s.readers().items()}
    assert all(seen.values()) and set().union(*seen.values()) == set(s.m) and "long reply" in seen["Stored replies"], seen
    consumed = {node: feed(node, "--from", 0, "--db", 0) for node in (primary, remote)}
    reader = primary.connect()
    reader.pipeline(("DW.FEED", "OPEN", "FROM", 0), ("DW.FEED", "READ", "COUNT", 1))

    # The paused links and the hold keep both erasures open.
    s.links("pause")
    remote.set("linked:erased:unseen", s.m["unseen write"])
    erase(primary, "--prefix", "erased:")
    erase(primary, "--prefix", "linked:erased:")
    primary.set("erased:string", "newer")
    eventually("the cleanup", lambda: erasures(primary), lambda e: any(r["state"] == "purging" for r in e))
    lsn = archive_a_write(primary)
    delayed.await_lsn("commit_lsn", lsn)
    old.await_lsn("applied_lsn", lsn)
    await_("the archived erasures", lambda: sum("/erasures/" in name for name in list(Bucket.objects)) == 2)
    rest = str([reader.call("DW.FEED", "READ", "COUNT", 10000) for _ in range(3)])
    assert "kept" in rest and not s.markers_in(rest), s.markers_in(rest)
    reader.close()
    says(dabbawal("diverged", "replay", "copy.blocks", "--to", primary.resp, "--dry-run"), "a key of the erasure", '"lost"')
    s.assert_clean({**s.readers(), **s.writers()})
    says(dabbawal("conflicts", "restore", primary.resp, 1, code=1), "was erased")
    assert primary.redis.keys("erased:*") == [b"erased:string"]

    position = json.loads(consumed[primary].splitlines()[-1])["position"]
    assert applied(consumed[primary] + feed(primary, "--from", position, "--db", 0)) == stored(primary)

    remote.redis.hset("linked:erased:hash", "new", "newer")  # its commit also shows the erased field
    s.links("resume")
    dabbawal("hold", delayed.resp, "--release")
    await_complete(primary, 2)
    await_complete(remote)
    archive_a_write(primary)
    s.assert_clean({"Feed of the linked cluster": lambda: feed(remote, "--from", 0), "Change feed": lambda: feed(primary, "--from", 0)})
    s.assert_clean({**s.writers(), **s.leftovers()})
    for node, earlier in consumed.items():
        assert applied(whole := feed(node, "--from", 0, "--db", 0)) == stored(node)
        assert not re.search("erased:(small|large|deleted|renamed|conflict|unseen)", whole), whole
        position = json.loads(earlier.splitlines()[-1])["position"]
        says(rest := dabbawal("feed", node.resp, "--no-follow", "--from", position, code=1), "start again with a snapshot")
        assert "erased:" not in rest, rest
    assert stored(primary, "*erased:*") == {"erased:string": "newer", "linked:erased:hash": {"new": "newer"}}
    with primary.connect() as reader:
        reader.call("DW.FEED", "OPEN", "FROM", 0, "RENAMES")
        assert str([reader.call("DW.FEED", "READ", "BLOCK", 1) for _ in range(20)]).count("kept") >= len(FILLER)


def a_feed_converges_if_keys_are_written_during_their_erasure(node):
    node.start("--archive", f"file://{os.getcwd()}/archive", "--archive-interval", "50ms")
    stop = threading.Event()

    def write():
        with node.connect() as client:
            for i in range(20000):
                if not stop.is_set():
                    client.call("SET", f"k:{i}", "v")

    writer = threading.Thread(target=write)
    writer.start()
    await_("a write", lambda: node.call("DBSIZE"))
    erase(node, "--prefix", "k:")
    stop.set()
    writer.join()
    assert applied(feed(node, "--from", 0)) == stored(node)


def a_user_learns_only_of_erasures_of_keys_that_it_may_read(node):
    node.start()
    erasure = erase(node, "--prefix", "a:")
    (found, recorded_ms), other = node.call("DW.ERASED", "a:1", "b:1")
    assert found == erasure and recorded_ms and other == ["", 0]
    add_user(node, "admin", "~*", "+@all")
    with node.connect(login=("admin", PASSWORD)) as admin:
        admin.call("ACL", "SETUSER", "b", "on", f">{PASSWORD}", "~b:*", "+@read")
    with node.connect(login=("b", PASSWORD)) as user:
        says(user.ask("DW.ERASED", "b:1", "a:1"), "NOPERM")


def a_user_who_may_not_ask_cannot_bring_keys_back(node):
    node.start().set("customer", "old")
    node.stop()
    shutil.copytree(node.dir, "copy")
    add_user(node.start(), "admin", "~*", "+@all")
    with node.connect(login=("admin", PASSWORD)) as admin:
        admin.call("ACL", "SETUSER", "limited", "on", f">{PASSWORD}", "~*", "+@read", "+@write", "-dw.erased")
        words, env = ("restore", "copy", "--keys", "", "--into", node.resp, "--user", "limited"), {"DABBAWAL_PASSWORD": PASSWORD}
        admin.call("DEL", "customer")
        assert "warning" not in dabbawal(*words, env=env) and admin.call("GET", "customer") == "old"
        admin.call("DW.ERASE", "KEY", "customer")
        says(dabbawal(*words, env=env, code=1), "denies DW.ERASED")
        assert not admin.call("EXISTS", "customer")


play(no_path_gives_erased_data, a_feed_converges_if_keys_are_written_during_their_erasure,
     a_user_learns_only_of_erasures_of_keys_that_it_may_read, a_user_who_may_not_ask_cannot_bring_keys_back)
