"""Tests `restore --keys`, `diverged show` and `diverged replay` on collections."""

import glob
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import dabbawal
from processes import await_
from scenes import play, says

FAR_MS = 4102444800000
LONG = "f" * 300
MANY = [f"m{i}" for i in range(100)]


def run(r, *commands):
    """Each command is a string of words, or a tuple of such a string and further arguments."""
    pipe = r.pipeline(transaction=False)
    pipe.response_callbacks = {}
    for command in commands:
        words, *more = command if isinstance(command, tuple) else (command,)
        pipe.execute_command(*words.split(), *more)
    return pipe.execute()


def contents(r):
    readers = {b"string": r.get, b"hash": r.hgetall, b"set": r.smembers, b"list": lambda k: r.lrange(k, 0, -1),
               b"zset": lambda k: r.zrange(k, 0, -1, withscores=True),
               b"stream": lambda k: (r.xrange(k), r.xinfo_groups(k))}
    return {k.decode(): (readers[r.type(k)](k), r.execute_command("PEXPIRETIME", k)) for k in r.keys()}


def pairs(members):
    return [word for i, member in enumerate(members) for word in (i, member)]


def fill(r, name, members):
    run(r, (f"HSET {name}:hash", *pairs(members)), (f"SADD {name}:set", *members), (f"ZADD {name}:zset", *pairs(members)),
        (f"RPUSH {name}:list", *members), *(f"XADD {name}:stream 1-{i + 1} f {m}" for i, m in enumerate(members)))


def restoring_keys(p):
    r = p.start("--durability", "os").redis
    fill(r, "k:small", MANY[:3])
    fill(r, "k:large", [*MANY, LONG])
    run(r, ("RPUSH k:pieces", *(f"{i}" * 100000 for i in range(25))), "SET k:string v", f"PEXPIREAT k:pieces {FAR_MS}",
        f"PEXPIREAT k:large:set {FAR_MS}", "XGROUP CREATE k:large:stream g 0", "XREADGROUP GROUP g c COUNT 2 STREAMS k:large:stream >")
    good, source = contents(r), f"{p.dir}.copy"
    p.stop()
    shutil.copytree(p.dir, source)
    shutil.rmtree(p.dir)

    # Another history, whose collections have the same ids.
    p.start()
    fill(r, "k:small", MANY[:2])
    fill(r, "other", [m.upper() for m in [*MANY, LONG]])
    run(r, "SET k:large:hash v", "SADD k:string v", "SADD k:newer v")
    others = {key: value for key, value in contents(r).items() if key.startswith("other")}
    command = "restore", source, "--keys", "k:", "--into", p.resp
    says(dabbawal(*command, "--only-missing"), "5 keys were missing", "7 keys have a different", "1 keys are not in the backup")
    run(r, "LPOP k:pieces")
    says(dabbawal(*command, "--delete-newer"), "4 keys already match", "8 keys had a different")
    assert contents(r) == good | others
    says(dabbawal(*command), "12 keys already match")


def diverge(a, b, lost):
    """Both nodes get the same collections. Then only `a` runs the lost commands, and `b` takes over."""
    a.start("--peers", b.listen, "--durability", "os")
    b.start("--primary", a.listen, "--peers", a.listen, "--durability", "os")
    await_("the follower", lambda: b.status()["primary_state"] == "streaming")
    for name, members in ("small", MANY[:3]), ("full", MANY[:64]), ("large", MANY), ("old", MANY[:3]), ("oldlarge", MANY):
        fill(a.redis, name, members)
    b.await_lsn("applied_lsn", a.set("string", "v"))
    b.stop()
    run(a.redis, *lost)
    then = contents(a.redis)
    a.kill()
    b.start()
    dabbawal("promote", b.resp, "--timeout", "30s")
    b.set("string", "v")
    a.start()
    dabbawal("rejoin", a.resp, "--primary", b.listen)
    return glob.glob(f"{a.dir}/diverged/*.blocks")[0], then


def replaying(a, b):
    lost = []
    for x in "small", "full", "large", "new":
        lost += [f"LPUSH {x}:list l1 l2 l3", f"RPUSH {x}:list r1 r2 gone r3 r4", f"LPOP {x}:list", f"RPOP {x}:list", f"LREM {x}:list 0 gone",
                 f"HSET {x}:hash a 1 b 2", f"HSET {x}:hash {LONG} 1 0 changed", f"HDEL {x}:hash 1 b {LONG}", f"HINCRBY {x}:hash n 2",
                 f"HINCRBY {x}:hash n 3", f"SADD {x}:set a b", f"SREM {x}:set m0 b", f"PEXPIREAT {x}:set {FAR_MS}",
                 f"ZADD {x}:zset 0.1 a -inf m1", f"ZREM {x}:zset m2", f"XADD {x}:stream 2-1 f v", f"XADD {x}:stream 2-2 f v",
                 f"XDEL {x}:stream 2-1"]
    lost += [("SADD temporary", *MANY), "RENAME temporary renamed", "COPY large:zset copied", "DEL string", "RPUSH string e",
             "RPUSH passed job", "LPOP passed", "SET old:set v", "RENAME old:zset small-renamed", "XADD clock * f v",
             # The log does not show enough of these.
             "LPOP old:list", "HDEL old:hash 0", "ZINCRBY oldlarge:zset 1 m5", "RENAME oldlarge:set elsewhere"]
    file, expected = diverge(a, b, lost)
    r = b.redis
    says(dabbawal("diverged", "show", file), 'lpush "full:list" (list, 64 -> 67 elements)', 'written [0] "l3"', 'removed "m2"',
         'from "temporary" (set, 100 elements)', 'written "a" 0.1', 'written 2-2 "f" "v"', "(list, 1 -> 0 elements, deleted)")

    # The new primary's own changes must survive.
    for x in "small", "full", "large":
        run(r, f"HSET {x}:hash 2 newer n 10", f"SREM {x}:set m2", f"LSET {x}:list 0 newer")
        expected[f"{x}:hash"][0].update({b"2": b"newer", b"n": b"15"})
        expected[f"{x}:set"][0].remove(b"m2")
        expected[f"{x}:list"][0][2] = b"newer"
    run(r, "RPUSH passed newer", "SET new:zset other-type", "XADD clock * f newer", "XADD new:stream 3-1 f newer")
    before, lsn = contents(r), b.status()["commit_lsn"]
    command = "diverged", "replay", file, "--to", b.resp
    says(dabbawal(*command, "--dry-run"), 'list "large:list" with 5 elements to write and 0 to remove: would be merged',
         "the primary has a collection, would be replaced")
    assert b.status()["commit_lsn"] == lsn
    says(dabbawal(*command), '"old:list": cannot fully replay 1 commands: lpop', '"old:hash": cannot fully replay 1 commands: hdel',
         '"oldlarge:zset": cannot fully', '"elsewhere": cannot fully', "skipped, the key has another type",
         '"new:stream": cannot replay one element', "5 collections have changes that cannot be replayed")
    after = contents(r)
    assert [fields[b"f"] for _, fields in after.pop("clock")[0][0]] == [b"newer", b"v"]
    del expected["clock"], expected["elsewhere"]
    expected |= {key: before[key] for key in ("passed", "new:zset", "new:stream", "old:list", "old:hash", "oldlarge:zset", "oldlarge:set")}
    assert after == expected, {key: (after.get(key), expected.get(key)) for key in after | expected if after.get(key) != expected.get(key)}
    says(dabbawal(*command, "--only-missing"), "0 keys written")


play(restoring_keys, replaying)
