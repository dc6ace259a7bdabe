"""Tests `dabbawal feed`, `dabbawal consumer` and docs/examples/feed_to_sqlite.py with real daemons."""

import base64
import contextlib
import json
import os
import random
import sqlite3
import subprocess
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import await_failover_ready, dabbawal
from processes import PATIENCE_S, await_
from scenes import SOURCE, play, says

DATABASES = (0, 3)


def as_bytes(value):
    return value.encode() if isinstance(value, str) else base64.b64decode(value["base64"])


class Reader:
    """Runs `dabbawal feed`, and rebuilds the data from its output. Each key maps to its type, expiry time and elements."""

    def __init__(self, processes):
        self.processes, self.path = processes, f"{processes.dir}/feed.jsonl"
        self.data, self.pending, self.offset, self.lsn, self.snapshots = {}, [], 0, 0, 0

    def start(self, *arguments):
        with open(self.path, "wb") as out, open(f"{self.processes.dir}/feed.log", "ab") as log:
            self.process = subprocess.Popen(["dabbawal", "feed", *map(str, arguments)], stdout=out, stderr=log)
        self.processes.running.append(self.process)
        self.pending, self.offset = [], 0

    def kill(self):
        self.process.kill()
        self.process.wait(PATIENCE_S)
        self.take_output()

    def take_output(self):
        with open(self.path, "rb") as f:
            f.seek(self.offset)
            complete = f.read().rpartition(b"\n")
        self.offset += len(complete[0] + complete[1])
        for line in map(json.loads, complete[0].splitlines()):
            self.pending.append(line)
            if "position" in line:
                for change in self.pending:
                    self.apply(change)
                self.pending, self.lsn = [], line["lsn"]

    def apply(self, c):
        action, key = c["action"], (c.get("db"), as_bytes(c.get("key", "")))
        if action == "snapshot-begin":
            self.data.clear()
            self.snapshots += 1
        elif action == "delete":
            self.data.pop(key, None)
        elif action == "delete-range":
            end = as_bytes(c["end"])
            self.data = {k: v for k, v in self.data.items() if k[0] != key[0] or k < key or (end and k[1] >= end)}
        elif action == "collection":
            kept = self.data[key][2] if key in self.data and not c.get("reset") else {}
            self.data[key] = (c["type"], c.get("expires_ms"), kept)
        elif c.get("type") == "string":
            self.data[key] = ("string", c.get("expires_ms"), as_bytes(c["value"]))
        elif c.get("type") in ("hash", "set", "zset", "list", "stream"):
            name = c["list_position"] if c["type"] == "list" else as_bytes(c.get("field", c.get("member", c.get("id"))))
            value = as_bytes(c["value"]) if "value" in c else [*map(as_bytes, c["fields"])] if "fields" in c else c.get("score")
            self.data[key][2][name] = value
            if action == "remove":
                del self.data[key][2][name]

    def await_equal(self, node):
        lsn = node.set("last", random.random())

        def arrived():
            assert self.process.poll() is None, "dabbawal feed has ended"
            self.take_output()
            return self.lsn >= lsn
        await_("the reader", arrived)
        rebuilt = {k: (t, ms, [v[i] for i in sorted(v)] if t == "list" else v) for k, (t, ms, v) in self.data.items()}
        expected = contents(node)
        assert rebuilt == expected, [(k, rebuilt.get(k), expected.get(k)) for k in {*rebuilt, *expected} if rebuilt.get(k) != expected.get(k)]


def contents(node):
    found = {}
    for db in DATABASES:
        r = node.client(db)
        read = {"string": r.get, "hash": r.hgetall, "set": lambda k, r=r: dict.fromkeys(r.smembers(k)),
                "list": lambda k, r=r: r.lrange(k, 0, -1), "zset": lambda k, r=r: dict(r.zrange(k, 0, -1, withscores=True)),
                "stream": lambda k, r=r: {i: [x for pair in f.items() for x in pair] for i, f in r.xrange(k)}}
        for key in r.scan_iter(count=1000):
            kind, ms = r.type(key).decode(), r.execute_command("PEXPIRETIME", key)
            found[db, key] = (kind, ms if ms > 0 else None, read[kind](key))
    return found


def write_all_types(node, seed, count=80):
    """Commands that find the wrong type or no key fail, which does no harm."""
    rng = random.Random(seed)

    def key(kind):
        return b"%c\xff%d" % (rng.choice(kind), rng.randrange(3))

    def items(each):
        return [x for _ in range(rng.choice((1, 3, 100))) for x in each(b"\0%d" % rng.randrange(200))]

    commands = (lambda: ("SET", key(b"kh"), rng.randbytes(rng.randrange(9))),
                lambda: ("HSET", key(b"h"), *items(lambda x: (x, rng.random()))),
                lambda: ("HDEL", key(b"h"), *items(lambda x: (x,))),
                lambda: ("SADD", key(b"s"), *items(lambda x: (x,))),
                lambda: ("SPOP", key(b"s"), 2),
                lambda: ("ZADD", key(b"z"), *items(lambda x: (rng.random(), x))),
                lambda: ("ZPOPMIN", key(b"z")),
                lambda: (rng.choice(("LPUSH", "RPUSH")), key(b"l"), *items(lambda x: (x,))),
                lambda: ("LTRIM", key(b"l"), 1, -2),
                lambda: ("XADD", key(b"x"), "MAXLEN", 3, "*", "kind", rng.random(), "fields", ""),
                lambda: ("EXPIRE", key(b"khszlx"), 100000 + rng.randrange(1000)),
                lambda: (rng.choice(("DEL", "PERSIST")), key(b"khszlx")),
                lambda: ("RENAME", key(kind := rng.choice((b"k", b"h", b"s", b"z", b"l", b"x"))), key(kind)))
    for db in DATABASES:
        pipeline = node.client(db).pipeline(transaction=False)
        for _ in range(count):
            pipeline.execute_command(*rng.choice(commands)())
        pipeline.execute(raise_on_error=False)


def start_pair(n1, n2, first_mode, *flags):
    common = ("--peers", f"{n1.listen},{n2.listen}", "--durability", "os", *flags)
    n1.start(*common, "--mode", first_mode)
    n2.start(*common, "--primary", n1.listen)
    await_failover_ready(n1, n2)


def consumer(node):
    return node.status()["consumers"][0]


def acknowledged_lsn(node):
    return int(consumer(node)["position"].partition("-")[0])


def a_reader_rebuilds_the_data_after_kills_a_failover_and_a_gap(n1, n2):
    os.mkdir(archive := f"{n1.processes.dir}/archive")
    start_pair(n1, n2, "sync", "--archive", f"file://{archive}",
               "--archive-interval", "20ms", "--segment-bytes", "64k", "--retain", "1ms")
    write_all_types(n1, 1)
    dabbawal("consumer", "create", n2.resp, "copy", "--snapshot", "--retain", 1)
    reader = Reader(n1.processes)
    reader.start(n1.resp, "--consumer", "copy")
    write_all_types(n1, 2)
    reader.await_equal(n1)
    await_("the first acknowledgement", lambda: not consumer(n1)["snapshot"])

    write_all_types(n1, 3)
    reader.kill()
    reader.start(n1.resp, "--consumer", "copy")
    n1.client(3).flushdb()
    write_all_types(n1, 4)
    reader.await_equal(n1)

    # The reader was given only n1. It has to find n2, also for its acknowledgements.
    await_("no lag", lambda: consumer(n1)["lag_commits"] == 0)
    n1.kill()
    dabbawal("promote", n2.resp, "--force", "--timeout", "30s")
    write_all_types(n2, 5)
    n2.redis.set("brief", 1, px=1)
    await_("the expiry", lambda: n2.redis.info("stats")["expired_keys"])
    reader.await_equal(n2)
    await_("no lag on the new primary", lambda: consumer(n2)["lag_commits"] == 0)

    reader.kill()
    write_all_types(n2, 6)
    for i in range(6):
        lsn = n2.set("filler", random.Random(i).randbytes(50000))
    n2.await_archived(lsn)
    n2.restart()
    await_("the log to be trimmed", lambda: consumer(n2)["trimmed"])
    says(dabbawal("status", n2.resp), "copy: ", "TRIMMED")
    assert n2.metric("consumer_trimmed") == [1]
    reader.start(f"{n1.resp},{n2.resp}", "--consumer", "copy")
    reader.await_equal(n2)
    assert reader.snapshots == 1
    reader.process.terminate()
    assert reader.process.wait(PATIENCE_S) == 0 and acknowledged_lsn(n2) >= reader.lsn


def lines(*arguments):
    return [json.loads(line) for line in dabbawal("feed", *arguments, "--no-follow").splitlines()]


def a_consumer_acknowledges_only_what_was_written(node):
    node.start("--durability", "os")
    dabbawal("consumer", "create", node.resp, "search")
    says(dabbawal("consumer", "create", node.resp, "search", code=1), "already exists")
    says(dabbawal("feed", node.resp, "--consumer", "other", code=1), "no feed consumer named other")
    says(dabbawal("feed", node.resp, "--from", "yesterday", code=2), "--from")
    node.set("a:1", "v")
    lag = node.set("b:1", "v") - acknowledged_lsn(node)
    with open("/dev/full", "w") as full:
        done = subprocess.run(["dabbawal", "feed", str(node.resp), "--consumer", "search"], stdout=full,
                              stderr=subprocess.PIPE, text=True, timeout=PATIENCE_S, check=False)
    assert done.returncode == 1 and "cannot write to standard output" in done.stderr, done
    assert consumer(node)["lag_commits"] == lag >= 2 and node.metric("consumer_lag_commits") == [lag]
    assert node.redis.info("consumers")["dw_consumer0"]["lag_commits"] == lag
    says(dabbawal("consumer", "list", node.resp), f"search: {lag} commits behind")

    # The last commit does not match, and must be acknowledged all the same.
    assert [c.get("key", c["action"]) for c in lines(node.resp, "--consumer", "search", "--prefix", "a:")] == ["a:1", "commit", "progress"]
    assert json.loads(dabbawal("consumer", "list", node.resp, "--json"))[0]["lag_commits"] == 0
    assert lines(node.resp, "--consumer", "search") == []

    node.client(3).set("c", "v")
    snapshot = lines(node.resp, "--snapshot", "--db", 3)
    assert [c.get("key", c["action"]) for c in snapshot] == ["snapshot-begin", "c", "snapshot-end"]
    dabbawal("consumer", "ack", node.resp, "search", snapshot[-1]["position"])
    assert consumer(node)["position"] == snapshot[-1]["position"]
    dabbawal("consumer", "remove", node.resp, "search")
    says(dabbawal("consumer", "list", node.resp), "no consumers")


@clock.controlled()
def a_snapshot_has_the_expired_keys_that_later_commits_may_renew(n1, n2):
    start_pair(n1, n2, "async")
    start = lines(n1.resp, "--snapshot")[-1]["position"]
    n2.await_lsn("applied_lsn", n1.set("session", 1, "EX", 60))
    n1.kill()
    clock.skip(60)
    await_("the expiry", lambda: not n2.redis.exists("session"))
    snapshot = lines(n2.resp, "--snapshot")
    logged = [c["action"] for c in lines(n2.resp, "--from", start) if "key" in c and c["lsn"] <= snapshot[-1]["lsn"]]
    assert logged == ["put"] and [c["key"] for c in snapshot if "key" in c] == ["session"], (logged, snapshot)


def dropped_commits_are_reported_and_the_example_recovers(n1, n2):
    path = f"{n1.processes.dir}/copy.db"

    def start_example():
        return n1.processes.run("example", sys.executable, f"{SOURCE}/docs/examples/feed_to_sqlite.py", path,
                                n1.address, n2.address)

    def await_table(node):
        expected = {(*k, field, t, value, ms) for k, (t, ms, v) in contents(node).items() if t in ("string", "hash")
                    for field, value in (v if t == "hash" else {b"": v}).items()}

        def is_equal():
            with contextlib.closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as sql:
                return set(sql.execute("SELECT * FROM entries")) == expected

        def is_ready_and_equal():
            with contextlib.suppress(sqlite3.OperationalError):
                return is_equal()
        await_("the SQLite table", is_ready_and_equal)

    start_pair(n1, n2, "async")
    write_all_types(n1, 7)
    example = start_example()
    await_table(n1)
    write_all_types(n1, 8)
    example.kill()
    example.wait(PATIENCE_S)
    start_example()
    n1.client(3).flushdb()
    write_all_types(n1, 9)
    await_table(n1)

    n2.await_lsn("applied_lsn", kept := n1.set("kept", 1))
    n2.stop()
    first, last = n1.set("lost", 1), n1.set("lost", 2)
    position = lines(n1.resp, "--snapshot", "--prefix", "lost")[-1]["position"]
    await_table(n1)
    n1.kill()
    n2.start()
    dabbawal("promote", n2.resp, "--force", "--timeout", "30s")
    n2.set("new", 1)
    line, message = dabbawal("feed", n2.resp, "--from", position, code=1).splitlines()
    dropped = json.loads(line)
    assert dropped["action"] == "dropped" and kept < dropped["first"] <= first and dropped["last"] >= last, dropped
    says(message, dropped["resume"], "--from")
    resumed = lines(n2.resp, "--from", dropped["resume"])
    assert [c["key"] for c in resumed if "key" in c] == ["new"], resumed
    await_table(n2)


play(a_reader_rebuilds_the_data_after_kills_a_failover_and_a_gap, a_consumer_acknowledges_only_what_was_written,
     a_snapshot_has_the_expired_keys_that_later_commits_may_renew, dropped_commits_are_reported_and_the_example_recovers)
