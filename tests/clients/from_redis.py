"""Migrates data from a real Redis with each method in docs/guides/from-redis.md, and compares keys, databases and expiry times.

usage: from_redis.py SOURCE_DIR BUILD_DIR
"""

import gzip
import pathlib
import random
import shutil
import signal
import socket
import subprocess
import sys
import time

SOURCE, BUILD = sys.argv[1:]
sys.path.insert(0, f"{SOURCE}/tests/support")
from processes import HOST, PATIENCE_S, Processes, await_, free_ports  # noqa: E402

DAY = 86400


def encode(*commands):
    out = []
    for command in commands:
        words = [w if isinstance(w, bytes) else str(w).encode() for w in (command.split() if isinstance(command, str) else command)]
        out += [b"*%d\r\n" % len(words), *(b"$%d\r\n%s\r\n" % (len(w), w) for w in words)]
    return b"".join(out)


def reply(stream):
    line = stream.readline()
    kind, rest = line[:1], line[1:-2]
    assert kind and kind != b"-", line
    if kind == b"*":
        return [reply(stream) for _ in range(int(rest))]
    return stream.read(int(rest) + 2)[:-2] if kind == b"$" and rest != b"-1" else rest


def say(port, *commands):
    with socket.create_connection((HOST, port), PATIENCE_S) as s, s.makefile("rb") as stream:
        s.sendall(encode(*commands))
        return [reply(stream) for _ in commands]


def answers(port):
    try:
        return say(port, "PING")
    except (OSError, AssertionError):
        return False


def strings(port):
    found = {}
    for db in range(16):
        keys = [k for k in say(port, f"SELECT {db}", "KEYS *")[1] if not k.startswith(b"other:")]
        said = say(port, f"SELECT {db}", *([c, k] for k in keys for c in ("GET", "PEXPIRETIME")))
        found.update({(db, k): (said[1 + 2 * i], said[2 + 2 * i]) for i, k in enumerate(keys)})
    return found


def assert_equal():
    theirs, ours = strings(REDIS), strings(NODE)
    assert theirs and theirs == ours, str(theirs.items() ^ ours.items())[:1000]


def load(*arguments, stdin=None, code=0):
    say(NODE, "FLUSHALL")
    done = subprocess.run([*LOAD, *arguments], input=stdin, capture_output=True, check=False)
    said = (done.stdout + done.stderr).decode(errors="replace")
    assert done.returncode == code, said
    return said


def rewrite():
    say(REDIS, "BGREWRITEAOF")
    await_("the rewrite", lambda: b"aof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0" in say(REDIS, "INFO persistence")[0])


def write(part):
    values = [b"", 0, -128, 300, -32769, 2**31, "x" * 70, "dabba" * 20000, random.Random(1).randbytes(17000)]
    say(REDIS, *(["SET", f"{part}:{i}", v] for i, v in enumerate(values)),
        ["SET", b"\0\r\n\xff" * 20, part, "EX", DAY], f"SETEX 12345 {DAY} {part}", "INCR n", "INCRBYFLOAT f 0.5", f"APPEND text {part}",
        "MULTI", "INCR hits", f"EXPIRE hits {DAY}", "SELECT 15", f"SET {part} 15 EX {DAY}", "EXEC", f"RENAME {part} renamed:{part}",
        ["EVAL", "redis.call('set', 'a', ARGV[1]) redis.call('expire', 'a', 99999)", 0, part], "GETEX a PERSIST", "SET b 1", "GETDEL b",
        "SELECT 3", "FLUSHDB", f"MSET {part} 3 c 4")


def an_append_only_directory_and_a_dump():
    write("base")
    say(REDIS, *(f"SETEX page:{i} {DAY + i} v" for i in range(1100)))
    rewrite()
    write("more")
    for source in (DIR / "appendonlydir", DIR / "appendonlydir/appendonly.aof.manifest"):
        load(source)
        assert_equal()
    say(REDIS, ["DEL", *(f"page:{i}" for i in range(1100))], "SAVE")
    load(DIR / "dump.rdb")
    assert_equal()
    printed = subprocess.run(["redis-cli", "-h", HOST, "-p", str(REDIS), "--rdb", "-"], capture_output=True, check=True).stdout
    load("-", "--format", "resp", stdin=gzip.compress(printed))
    assert_equal()
    damaged = (DIR / "dump.rdb").read_bytes().replace(b"renamed", b"remaned")
    assert "checksum does not match" in load("-", stdin=damaged, code=1)


def deadlines_that_have_passed_in_the_middle_of_a_history():
    tomorrow = int(time.time() + DAY) * 1000
    load("-", stdin=encode("SELECT 0", "SET session v PXAT 1000", f"PEXPIREAT session {tomorrow}", "INCR over", "PEXPIREAT over 1000", "INCR over"))
    assert strings(NODE) == {(0, b"session"): (b"v", b"%d" % tomorrow)}


def one_file_with_a_cut_tail():
    def joined():
        return b"".join(f.read_bytes() for kind in ("base", "incr") for f in DIR.glob(f"appendonlydir/*.{kind}.*"))

    await_("a timestamp", lambda: say(REDIS, "INCR n") and b"#TS:" in joined())
    whole = joined()
    for tail, warning in ((encode("SET cut off")[:-4], "ends in the middle of this command"), (encode("MULTI", "SET cut off"), "has no EXEC")):
        assert warning in load("-", stdin=whole + tail, code=1)
        assert_equal()


def following_through_a_rewrite():
    say(NODE, "FLUSHALL")
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's background job ignores it, and so would the loader
    follower = processes.run("follow", *LOAD, DIR / "appendonlydir", "--follow")
    await_("it to catch up", lambda: "caught up" in (DIR / "follow.log").read_text())
    write("meanwhile")
    await_("a write", lambda: say(NODE, "EXISTS meanwhile:0") == [b"1"])
    rewrite()
    write("last")
    follower.send_signal(signal.SIGINT)
    assert follower.wait(PATIENCE_S) == 0
    assert_equal()


def redis_cli_pipe():
    say(NODE, "FLUSHALL")
    say(REDIS, "CONFIG SET aof-use-rdb-preamble no aof-timestamp-enabled no")
    rewrite()
    base = next(DIR.glob("appendonlydir/*.base.aof")).read_bytes()
    subprocess.run(["redis-cli", "-h", HOST, "-p", str(NODE), "--pipe", "--pipe-timeout", "0"], input=base, capture_output=True, check=True)
    assert_equal()


def other_types_are_named():
    for size, item in (("small", 1), ("large", "x" * 100)):
        say(REDIS, f"HSET other:h:{size} f {item}", f"RPUSH other:l:{size} {item}", f"SADD other:s:{size} {item}", f"ZADD other:z:{size} 1 {item}",
            f"XADD other:x:{size} * f {item}", f"EXPIRE other:h:{size} {DAY}")
    say(REDIS, "XGROUP CREATE other:x:large g 0", "XREADGROUP GROUP g c STREAMS other:x:large >",
        ["FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() end)"], "CONFIG SET maxmemory-policy allkeys-lfu", "SAVE")
    said = load(DIR / "dump.rdb", code=1)
    for text in ("'other:h:small' of database 0 is a hash", ": hash (2)", ": list (2)", ": set (2)", "sorted set (2)", "stream (2)", "library (1)"):
        assert text in said, said
    assert_equal()
    assert "not supported: HSET (2)" in load(DIR / "appendonlydir", code=1)
    assert_equal()
    assert "not an integer" in load("-", stdin=encode("MULTI", "SET a x", "INCR a", "EXEC"), code=1)
    load("-", stdin=encode("SELECT 0", "SET a 0", "MULTI", "SELECT 2", "HSET h f v", "EXEC", "SET a 2"), code=1)
    assert strings(NODE) == {(0, b"a"): (b"0", b"-1"), (2, b"a"): (b"2", b"-1")}, "the SELECT of a refused transaction counts"


with Processes("from-redis") as processes:
    DIR = pathlib.Path(processes.dir)
    REDIS, NODE, listen_port = free_ports(3)
    LOAD = [f"{BUILD}/dabbawal", "load", f"{HOST}:{NODE}"]
    (DIR / "redis-server").symlink_to(shutil.which("redis-check-rdb"))  # one program, which goes by the name it is called by
    processes.run("redis", DIR / "redis-server", "--port", REDIS, "--bind", HOST, "--dir", DIR, "--save", "", "--appendonly", "yes",
                  "--appendfsync", "no", "--aof-timestamp-enabled", "yes", "--repl-diskless-sync-delay", 0)
    processes.run("node", f"{BUILD}/dabbawal-primary", f"--data={DIR}/data", f"--listen={HOST}:{listen_port}", f"--resp={HOST}:{NODE}", "--durability=os")
    await_("both servers", lambda: answers(REDIS) and answers(NODE))
    for scenario in (an_append_only_directory_and_a_dump, deadlines_that_have_passed_in_the_middle_of_a_history, one_file_with_a_cut_tail,
                     following_through_a_rewrite, redis_cli_pipe, other_types_are_named):
        scenario()
        print("ok:", scenario.__name__)
