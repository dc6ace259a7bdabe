"""Migrates data from a real Redis with each method in docs/guides/from-redis.md, and compares values, databases and expiry times.
Also loads the files of newer servers in from_redis_files/, and exchanges DUMP payloads with Redis.

usage: from_redis.py SOURCE_DIR BUILD_DIR
"""
# test: asan coverage

import ast
import gzip
import pathlib
import random
import re
import signal
import subprocess
import sys
import time

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from beside_redis import start_both
from processes import HOST, PATIENCE_S, Processes, await_
from redis_data import FAR_MS, as_file, collections, contents, payload, rewrite, say
from scenes import BUILD, SOURCE

DAY = 86400


def assert_same(theirs, ours):
    different = [(key, theirs.get(key), ours.get(key)) for key in theirs | ours if theirs.get(key) != ours.get(key)]
    assert theirs and not different, str(different)[:3000]


def assert_equal(positions=False):
    assert_same(contents(REDIS, positions), contents(NODE, positions))


def load(*arguments, stdin=None, code=0, flush=True):
    if flush:
        say(NODE, "FLUSHALL")
    done = subprocess.run([*LOAD, *arguments], input=stdin, capture_output=True, check=False)
    said = (done.stdout + done.stderr).decode(errors="replace")
    assert done.returncode == code, said
    return said


def write(part):
    values = [b"", 0, -128, 300, -32769, 2**31, "x" * 70, "dabba" * 20000, random.Random(1).randbytes(17000)]
    say(REDIS, *(["SET", f"{part}:{i}", v] for i, v in enumerate(values)),
        ["SET", b"\0\r\n\xff" * 20, part, "EX", DAY], f"SETEX 12345 {DAY} {part}", "INCR n", "INCRBYFLOAT f 0.5", f"APPEND text {part}",
        "MULTI", "INCR hits", f"EXPIRE hits {DAY}", "SELECT 15", f"SET {part} 15 EX {DAY}", "EXEC", f"RENAME {part} renamed:{part}",
        ["EVAL", "redis.call('set', 'a', ARGV[1]) redis.call('expire', 'a', 99999)", 0, part], "GETEX a PERSIST", "SET b 1", "GETDEL b",
        "SELECT 3", "FLUSHDB", f"MSET {part} 3 c 4")


def an_append_only_directory_and_a_dump():
    write("base")
    say(REDIS, *(f"SETEX page:{i} {DAY + i} v" for i in range(1100)), *collections("base", 2100))
    rewrite(REDIS)
    write("more")
    say(REDIS, *collections("more", 5), ["RESTORE", "restored", DAY * 1000, say(REDIS, "DUMP base:stream")[0]])
    for source in (DIR / "appendonlydir", DIR / "appendonlydir/appendonly.aof.manifest"):
        load(source)
        assert_equal()
    say(REDIS, ["DEL", *(f"page:{i}" for i in range(1100))], "SAVE")
    load(DIR / "dump.rdb")
    load(DIR / "dump.rdb", flush=False)
    assert_equal(positions=True)
    printed = subprocess.run(["redis-cli", "-h", HOST, "-p", str(REDIS), "--rdb", "-"], capture_output=True, check=True).stdout
    load("-", "--format", "resp", stdin=gzip.compress(printed))
    assert_equal()
    damaged = (DIR / "dump.rdb").read_bytes().replace(b"renamed", b"remaned")
    assert "checksum does not match" in load("-", stdin=damaged, code=1)


def payloads_in_both_directions():
    load(DIR / "dump.rdb")
    before = contents(REDIS)
    keys = [key for db, key in before if db == 0]
    ours, theirs = (say(port, *(["DUMP", key] for key in keys)) for port in (NODE, REDIS))
    for port, payloads in ((REDIS, ours), (NODE, theirs)):
        say(port, *(["RESTORE", k, max(int(before[0, k][1]), 0), p, "REPLACE", "ABSTTL"] for k, p in zip(keys, payloads, strict=True)))
        assert_same(before, contents(port))
    say(REDIS, ["DEL", "restored", *(key for key in keys if key.startswith((b"base:", b"more:")))])
    rewrite(REDIS)


def deadlines_that_have_passed_in_the_middle_of_a_history():
    tomorrow = int(time.time() + DAY) * 1000
    load("-", stdin=as_file("SELECT 0", "SET session v PXAT 1000", f"PEXPIREAT session {tomorrow}", "INCR over", "PEXPIREAT over 1000", "INCR over"))
    assert contents(NODE) == {(0, b"session"): (b"v", b"%d" % tomorrow)}


def one_file_with_a_cut_tail():
    def joined():
        return b"".join(f.read_bytes() for kind in ("base", "incr") for f in DIR.glob(f"appendonlydir/*.{kind}.*"))

    await_("a timestamp", lambda: say(REDIS, "INCR n") and b"#TS:" in joined())
    whole = joined()
    for tail, warning in ((as_file("SET cut off")[:-4], "ends in the middle of this command"), (as_file("MULTI", "SET cut off"), "has no EXEC")):
        assert warning in load("-", stdin=whole + tail, code=1)
        assert_equal()


def following_through_a_rewrite():
    say(NODE, "FLUSHALL")
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's background job ignores it, and so would the loader
    follower = processes.run("follow", *LOAD, DIR / "appendonlydir", "--follow")
    await_("it to catch up", lambda: "caught up" in (DIR / "follow.log").read_text())
    write("meanwhile")
    await_("a write", lambda: say(NODE, "EXISTS meanwhile:0") == [b"1"])
    rewrite(REDIS)
    write("last")
    follower.send_signal(signal.SIGINT)
    assert follower.wait(PATIENCE_S) == 0
    assert_equal()


def redis_cli_pipe():
    say(NODE, "FLUSHALL")
    say(REDIS, "CONFIG SET aof-use-rdb-preamble no aof-timestamp-enabled no")
    rewrite(REDIS)
    base = next(DIR.glob("appendonlydir/*.base.aof")).read_bytes()
    subprocess.run(["redis-cli", "-h", HOST, "-p", str(NODE), "--pipe", "--pipe-timeout", "0"], input=base, capture_output=True, check=True)
    assert_equal()


def files_of_newer_servers():
    folder = pathlib.Path(SOURCE, "tests/clients/from_redis_files")
    for server, refused in (("redis", ["other:array"]), ("valkey", [])):
        expected = ast.literal_eval(gzip.decompress((folder / f"{server}.expected.gz").read_bytes()).decode())
        for kind in ("rdb", "aof"):
            said = load(folder / f"{server}.{kind}.gz", code=1 if refused else 0)
            assert_same(expected, contents(NODE))
            assert sorted(set(re.findall(r"'([^']*)' of database 0(?! without)", said))) == sorted(refused), said
            assert sorted(say(NODE, "KEYS other:*")[0]) == [b"other:long-ttl", b"other:short-ttl"]
            assert say(NODE, "HPEXPIRETIME other:long-ttl FIELDS 2 a b") == [[b"%d" % FAR_MS, b"-1"]]


def packed(items, header=6):
    """Returns an RDB string that holds a listpack, or with a longer header a ziplist, of these encoded items."""
    size = header + sum(map(len, items)) + 1
    tail = (size - 1 - len(items[-1])).to_bytes(4, "little") if header > 6 else b""
    return bytes([size]) + size.to_bytes(4, "little") + tail + len(items).to_bytes(2, "little") + b"".join(items) + b"\xff"


def old_encodings():
    ziplist = packed([b"\0\1a", b"\3\xf3", b"\2\xfe\xff", b"\3\xc0\0\x80", b"\4\xf0\0\0\x80", b"\5\xd0\0\0\0\x80",
                      b"\6\x40\1b", b"\xfe\4\0\0\0\xe0\0\0\0\0\1\0\0\0"], 10)
    node = packed([b"\1\1", b"\0\1", b"\1\1", b"\x81f\2", b"\0\1", b"\2\1", b"\0\1", b"\0\1", b"\x81v\2", b"\4\1"])
    entry_id, when = (5).to_bytes(8, "big") + bytes(8), (1000).to_bytes(8, "little")
    stream = b"\1\x10" + entry_id + node + b"\1\5\0" + b"\1\1g\5\0" + b"\1" + entry_id + when + b"\2" + b"\1\1c" + when + b"\1" + entry_id
    values = [b"\x0a" + ziplist, b"\x0c" + packed([b"\0\1a", b"\3\xf3"], 10), b"\x0d" + ziplist, b"\x0e\2" + ziplist * 2,
              b"\x09\x08\1\1f\1\1v?\xff", b"\3\2\1a\0031.5\1b\xff", b"\x0f" + stream]
    for port in (REDIS, NODE):
        say(port, "FLUSHALL", *(["RESTORE", i, 0, payload(value)] for i, value in enumerate(values)))
    assert_equal(positions=True)

    a, one, nan = b"\x81a\2", b"\1\1", b"\x83nan\4"
    malformed = [*(value[:n] for value in (values[0], values[-1]) for n in range(len(value))), values[0] + b"\0", b"\x63\0", b"\1\0",
                 b"\x10" + packed([a]), b"\x11" + packed([a, one, a, one]), b"\x11" + packed([a, nan]), b"\x14" + packed([b"\xf0\xff\xff\xff\x7f"]),
                 b"\1\x81" + b"\xff" * 8, b"\0\xc3\1\x80\3\0\0\0x", b"\x0f" + stream[:-17] + b"\0", b"\x0b\x08\3\0\0\0\0\0\0\0"]
    said = load("-", stdin=as_file(*(["RESTORE", f"bad:{i}", 0, payload(value)] for i, value in enumerate(malformed))), code=1)
    assert all(f"ERR Bad data format (key 'bad:{i}' of database 0)" in said for i in range(len(malformed))), said
    assert not contents(NODE)


def refused_entries_are_named():
    say(REDIS, "FLUSHALL", "SET kept 1")
    rewrite(REDIS)
    say(REDIS, ["RPUSH", "list", "x" * 2**20 + "x"], ["SADD", "other:set", *range(2100), "x" * 2**20 + "x"], ["SET", "other:" + "k" * 2**16, 1],
        ["FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() end)"], "CONFIG SET maxmemory-policy allkeys-lfu", "SAVE")
    said = load(DIR / "dump.rdb", code=1)
    for text in ("'other:set' of database 0 is a collection with an element over the size limit", "kkk...' of database 0)"):
        assert text in said, said
    assert_equal()
    assert say(NODE, "KEYS other:*") == [[]]
    say(REDIS, "MULTI", "SWAPDB 14 15", "SET other:lost 1", "EXEC")
    said = load(DIR / "appendonlydir", code=1)
    for text in ("(key 'other:set' of", "(key 'other:lost' of", "not supported: SWAPDB (1)"):
        assert text in said, said
    assert_equal()
    assert "key 'k' of database 0: the RDB type 99 is unknown" in load("-", stdin=b"REDIS0099\xfe\0\x63\1k", code=1)
    assert "not an integer" in load("-", stdin=as_file("MULTI", "SET a x", "INCR a", "EXEC"), code=1)
    load("-", stdin=as_file("SELECT 0", "SET a 0", "MULTI", "SELECT 2", "JSON.SET h v", "EXEC", "SET a 2"), code=1)
    assert contents(NODE) == {(0, b"a"): (b"0", b"-1"), (2, b"a"): (b"2", b"-1")}, "the SELECT of a refused transaction counts"


with Processes("from-redis") as processes:
    DIR = pathlib.Path(processes.dir)
    REDIS, NODE = start_both(processes, "--appendonly", "yes", "--appendfsync", "no", "--aof-timestamp-enabled", "yes",
                             "--repl-diskless-sync-delay", 0, "--sanitize-dump-payload", "yes")
    LOAD = [f"{BUILD}/dabbawal", "load", f"{HOST}:{NODE}"]
    for scenario in (an_append_only_directory_and_a_dump, payloads_in_both_directions, deadlines_that_have_passed_in_the_middle_of_a_history,
                     one_file_with_a_cut_tail, following_through_a_rewrite, redis_cli_pipe, files_of_newer_servers, old_encodings,
                     refused_entries_are_named):
        scenario()
        print("ok:", scenario.__name__)
