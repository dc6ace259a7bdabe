"""Tests load, export, diff, backup, restore and the other data tools on shards (replication/cli/shards/DATA_TOOLS.md).

usage: tools_test.py SOURCE_DIR BUILD_DIR [SCENE...]
"""
# test: asan coverage lua seconds=20

import contextlib
import datetime
import functools
import json
import pathlib
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from beside_redis import Redis
from nodes import Node, Router, dabbawal, encode, tool
from processes import PATIENCE_S, await_
from replays import relay_to
from scenes import add_user, play, says
from shard_cluster import Shard, Shards, key_in, key_slot

LOW, HIGH, MOVING = "0-8191", "8192-16383", "8192-12287"
KEYS = [f"key:{n}" for n in range(600)]
LIBRARY = "#!lua name=lib\nredis.register_function('one', function() return 1 end)"


def two_shards(processes, *flags):
    """Returns the deployment, and the shards with the slots LOW and HIGH."""
    shards = Shards(processes, "--durability=os", *flags)
    a, b = shards.start("a", "b")
    shards.move(HIGH, b)
    return shards, a, b


@contextlib.contextmanager
def moving_at(word, shards, named, slots, target):
    """Yields an address of the named shard. The slots move when a tool first sends it the word."""
    moved = []
    with relay_to(named.primary, word, lambda: moved.append(shards.move(slots, target))) as address:
        yield address
    assert moved, f"the tool has not sent {word}"


def load(address, *commands, code=0):
    return dabbawal("load", address, "-", "--format", "resp", stdin=b"".join(map(encode, commands)), code=code).decode()


def fill(address, value="v"):
    load(address, *(("SET", key, value) for key in KEYS))


def exported(source, *flags):
    """Returns the sorted pairs of key and value."""
    done = tool("export", source, *flags)
    assert done.returncode == 0, done.stderr
    return sorted((line["key"], line.get("value")) for line in map(json.loads, done.stdout.splitlines()) if "key" in line)


def pairs(value="v", slots=range(16384)):
    return sorted((key, value) for key in KEYS if key_slot(key) in slots)


def load_takes_every_format(processes):
    shards, a, b = two_shards(processes)
    for name, text, *flags in (("t.tsv", "".join(f"t{n}\t{n}\n" for n in range(50))),
                               ("c.csv", "key,x\n" + "".join(f"c{n},{n}\n" for n in range(50)), "--hash"),
                               ("j.jsonl", "".join(f'{{"key":"j{n}","value":"{n}"}}\n' for n in range(50)), "--mode", "async")):
        pathlib.Path(name).write_text(text)
        says(dabbawal("load", b.addresses, name, *flags), "loaded 50 records")
    assert len(dict(exported(a.addresses))) == 150 and 0 < b.call("DBSIZE") < 150

    load(a.addresses, ("SET", key_in(1), 1), ["FLUSHALL"], ("SET", key_in(9000), 1))
    assert exported(a.addresses) == [(key_in(9000), "1")]
    load(a.addresses, ["FLUSHALL"])

    redis = Redis(processes).start("--appendonly", "yes")
    redis.call("FUNCTION", "LOAD", LIBRARY)
    redis.pipeline(*(command for n in range(20) for command in (
        ("SET", f"s{n}", n, "EX", 9000), ("RPUSH", f"l{n}", 1, 2), ("XADD", f"x{n}", "1-1", "f", "v"), ("XGROUP", "CREATE", f"x{n}", "g", 0),
        ("XREADGROUP", "GROUP", "g", "c", "STREAMS", f"x{n}", ">"))), ["SAVE"])
    url = f"redis://{redis.address}"
    for source in "dump.rdb", "appendonlydir":
        with moving_at(b"PEXPIRETIME", shards, b, MOVING, a) if source != "dump.rdb" else contextlib.nullcontext(b.addresses) as address:
            dabbawal("load", address, source)
        says(dabbawal("diff", url, a.addresses), "60 equal, 0 different")
        for shard in shards:
            assert shard.call("FCALL", "one", 0) == 1
        load(a.addresses, ["FLUSHALL"], ("FUNCTION", "FLUSH"))
    says(dabbawal("load", a.addresses, url, code=1), "a shard cannot take part in a live migration", "shard init")
    says(dabbawal("cutover", a.addresses, url, code=None), "a shard cannot take part in a live migration")


def load_refuses_what_shards_cannot_do(processes):
    _, a, _ = two_shards(processes)
    x, y = key_in(1), key_in(2)
    output = load(a.addresses, ("MSET", x, 1, y, 1), ["MULTI"], ("SET", x, 1), ("SET", y, 1), ["EXEC"], ("CONFIG", "SET", "x", 1),
                  ["MULTI"], ("SET", x, 1), ["DISCARD"], ("SET", "good", 1), code=1)
    says(output, "command 1: ERR the command or transaction spans several hash slots", f"key '{y}'", "command 5: ERR the command or",
         "command 6: ERR the command has no key")
    says(load(a.addresses, ("SELECT", 3), ("SET", x, 1), code=1), "uses database 3, but a sharded deployment has only database 0")
    assert exported(a.addresses) == [("good", "1")]
    script = "if redis.call('incr', KEYS[1]) < 3 then return redis.error_reply('MOVED 1 127.0.0.1:1') end"
    says(load(a.addresses, ("EVAL", script, 1, x), code=1), "command 1: ERR MOVED")
    assert a.call("GET", x) == "1"


def load_keeps_the_order_of_each_key_during_a_move(processes):
    shards, a, b = two_shards(processes)
    lists = KEYS[:40]
    commands = [command for n in range(100) for key in lists for command in (
        [("RPUSH", key, n)] if n % 3 else [["MULTI"], ("RPUSH", key, n), ("INCR", f"{{{key}}}n"), ["EXEC"]])]
    with moving_at(b"$2\r\n50\r\n", shards, b, MOVING, a) as address:
        says(load(address, *commands), f"loaded {len(commands)} commands")
    with shards.client() as client:
        for key in lists:
            assert client.call("LRANGE", key, 0, -1) == [str(n) for n in range(100)], key
            assert client.call("GET", f"{{{key}}}n") == "34"


def export_and_diff_see_each_key_once(processes, plain):
    shards, a, b = two_shards(processes)
    redis = Redis(processes).start()
    for address in a.addresses, plain.start("--durability=os").address, redis.address:
        fill(address)
    with moving_at(b"DW.FEED", shards, b, MOVING, a) as address:
        says(dabbawal("export", address, "--output", "all.jsonl"), "600 keys", "from 2 shards", "no common point in time")
    assert "position" not in pathlib.Path("all.jsonl").read_text()
    plain.call("FLUSHALL")
    dabbawal("load", plain.address, "all.jsonl")
    assert exported(plain.address) == pairs()
    says(dabbawal("export", b.addresses, "--one-shard"), "only shard b, with 4096 of the 16384 slots")

    with moving_at(b"DW.DIGEST", shards, b, MOVING, b) as address:
        says(dabbawal("diff", address, plain.address), "600 equal, 0 different, 0 only in A, 0 only in B", "no common point in time")
    load(a.addresses, *(("SET", key, "new") for key in KEYS[:20]), *(("DEL", key) for key in KEYS[20:50]), *(("SET", n, n) for n in range(40)))
    for word, target, other in (b"LIST", a, plain.address), (b"LIST", b, f"redis://{redis.address}"), (b"DUMP", a, f"redis://{redis.address}"):
        with moving_at(word, shards, b, MOVING, target) as address:
            says(dabbawal("diff", other, address, code=1), "550 equal, 20 different, 30 only in A, 40 only in B")
    says(dabbawal("diff", plain.dir, a.addresses, code=1), "550 equal, 20 different, 30 only in A, 40 only in B")
    says(dabbawal("diff", a.addresses, b.addresses, code=2), "--one-shard")
    says(dabbawal("diff", b.addresses, b.primary.dir, "--one-shard"), "B is only shard b")

    b.primary.stop()
    says(dabbawal("export", a.addresses, code=1), "cannot reach shard b", "Nothing was exported")
    says(dabbawal("diff", a.addresses, plain.address, code=2), "cannot reach shard b")
    says(load(a.addresses, ("SET", "k", 1), code=1), "cannot reach shard b")


def copied_keys(node):
    return dabbawal("wal", "dump", node.dir, code=None).count("(copied from another shard)")


def a_router_stands_for_its_shards(processes, plain):
    shards, a, _ = two_shards(processes)
    router = Router(processes, a.primary).start()
    fill(plain.start("--durability=os").address)
    fill(router.address)
    load(router.address, ("FUNCTION", "LOAD", LIBRARY))
    assert exported(router.address) == pairs() and all(shard.call("FCALL", "one", 0) == 1 for shard in shards)
    says(dabbawal("diff", router.address, plain.address), "600 equal")
    says(dabbawal("backup", f"file://{processes.dir}/bases", "--from", router.address), "2 shards cover every slot")
    for words in ("shard", "status"), ("shard", "leave", "--force"), ("shard", "confirm"), ("export", "--one-shard"):
        says(dabbawal(*words, router.address, code=1), f"{router.address} is a router")


def a_router_of_a_copy_does_not_lead_to_the_original(processes):
    shards, url = Shards(processes), f"file://{processes.dir}/bases"
    a = shards.add("a")
    dabbawal("backup", url, "--from", a.addresses)
    router = Router(processes, restored(processes, url, a, "copy").primary).start()
    says(load(router.address, ("SET", "k", 1), code=1), "is not confirmed")
    assert not a.call("DBSIZE")


def now():
    return datetime.datetime.now(datetime.timezone.utc).isoformat()


@functools.cache
def cluster_id(shard):
    """It is remembered for the time after the shard has stopped."""
    return shard.primary.status()["cluster_id"]


def restored(processes, url, shard, label, *flags):
    """Returns a running, unconfirmed copy of the shard."""
    node = Node(processes, f"{shard.name}-{label}")
    says(dabbawal("restore", url, node.dir, "--cluster", cluster_id(shard), *flags), f"only shard {shard.name}", "shard confirm")
    return Shard(shard.name, [node.start("--durability=os")])


def backups_cover_every_slot(processes):
    shards, a, b = two_shards(processes)
    fill(a.addresses)
    url = f"file://{processes.dir}/bases"
    with moving_at(b"BEGIN", shards, b, MOVING, a) as address:
        says(dabbawal("backup", url, "--from", address), f"shard b, cluster {cluster_id(b)}",
             f"shard a, cluster {cluster_id(a)}, again because slots have moved", "2 shards cover every slot")
    says(dabbawal("backups", url), cluster_id(a), cluster_id(b))
    says(dabbawal("restore", url, "any", code=2), "holds 2 clusters: choose one with --cluster")
    copies = [restored(processes, url, shard, "base") for shard in shards]
    assert sorted(pair for copy in copies for pair in exported(copy.primary.dir)) == pairs()
    for words in ("export",), ("backup", url, "--from"):
        says(dabbawal(*words, copies[0].addresses, code=None), "is not confirmed")

    a.primary.stop()
    says(dabbawal("backup", url, "--from", b.addresses, "--max-replay", 0, code=1), "cannot reach shard a", "incomplete", "base of LSN")
    assert "shard" not in dabbawal("backup", url, "--from", b.addresses, "--one-shard")


def restores_before_during_and_after_a_move(processes):
    url = f"file://{processes.dir}/shared"
    shards, a, b = two_shards(processes, "--archive", url, "--archive-interval", "100ms")
    fill(a.addresses, "before")
    dabbawal("backup", url, "--from", a.addresses, "--keep", "7d")
    times = {"before": now()}
    fill(a.addresses, "during" * 1000)
    shards.plan(MOVING, a, rate=30_000)
    await_("a part of the copy", lambda: copied_keys(a.primary))
    times["during"] = now()
    assert a.status()["importing_slots"]
    assert exported(a.addresses, "--one-shard") == exported(a.primary.dir) == pairs("during" * 1000, range(8192))
    says(dabbawal("diff", a.addresses, b.addresses, "--one-shard", code=1), "keys: 0 equal, 0 different")
    shards.move(MOVING, a)
    fill(a.addresses, "after")
    times["after"] = now()
    fill(a.addresses, "latest")
    for shard in shards:
        shard.primary.await_archived()
    says(dabbawal("archive", "verify", url), cluster_id(a), cluster_id(b))
    dabbawal("archive", "drill", url, "--cluster", cluster_id(b))

    # Shard a had a part of the moving keys at that time, but did not serve them.
    keys = "restore", url, "--keys", "key:", "--delete-newer", "--to-time", times["during"], "--into"
    says(dabbawal(*keys, b.addresses, "--cluster", cluster_id(a)), "only shard a, with 8192 of the 16384 slots")
    assert exported(a.addresses) == sorted(pairs("during" * 1000, range(8192)) + pairs("latest", range(8192, 16384)))
    load(a.addresses, ("SET", key_in(9000, "key:new"), 1))
    with moving_at(b"DW.UNLESSERASED", shards, a, MOVING, b) as address:
        says(dabbawal(*keys, address, "--cluster", cluster_id(b)), "into shard a", "into shard b", "1 keys are not in the backup")
    assert exported(a.addresses) == pairs("during" * 1000)

    shards.move(MOVING, a)
    fill(a.addresses, "latest")
    b.primary.stop()
    old_b = restored(processes, url, b, "alone", "--to-time", times["before"])
    dabbawal("shard", "confirm", old_b.addresses)
    assert exported(a.addresses) == sorted(pairs("latest", range(12288)) + pairs("before", range(12288, 16384)))

    for shard in a, old_b:
        shard.primary.stop()
    for label, time in times.items():
        copies = [restored(processes, url, shard, label, "--to-time", time) for shard in (a, b)]
        dabbawal("shard", "confirm", *(copy.addresses for copy in copies))
        assert exported(copies[0].addresses) == pairs(label * (1000 if label == "during" else 1)), label


def restored_keys_fit_a_shard(processes, plain):
    shards, a, _ = two_shards(processes)
    untagged = next(f"set{n}" for n in range(99) if key_slot(f"set{n}") < 8192 <= key_slot(f"set{n}:dabbawal-restore"))
    members = [f"member {n}" for n in range(70_000)]
    plain.start("--durability=os").pipeline(("SADD", untagged, *members), ("SADD", "set{tag}", *members), ("SELECT", 1), ("SET", "settings", 1))
    keys = "restore", plain.stop().dir, "--keys", "set", "--into", a.addresses
    says(dabbawal(*keys, code=1), "in database 1, but a sharded deployment has only database 0")
    says(dabbawal(*keys, "--db", 0), "2 keys were missing and have been restored")
    with shards.client() as client:
        assert client.call("SCARD", untagged) == client.call("SCARD", "set{tag}") == len(members)


def restored_keys_respect_the_erasures_of_all_shards(processes):
    url = f"file://{processes.dir}/bases"
    shards = Shards(processes, "--durability=os")
    a, b = shards.start("a", "b")
    erased, reused = key_in(1, "key:"), key_in(2, "key:")
    dabbawal("erase", a.addresses, reused)
    a.primary.pipeline(("SET", erased, 1), ("SET", reused, 1))
    dabbawal("backup", url, "--from", a.addresses, "--one-shard")
    dabbawal("restore", url, "copy")
    dabbawal("erase", a.addresses, erased, "--wait")
    a.call("DEL", reused)
    shards.move("1-2", shards.add("c"))
    says(dabbawal("restore", "copy", "--keys", erased, "--into", b.addresses), "1 keys have been erased")
    dabbawal("restore", url, "--keys", "key:", "--into", b.addresses)
    assert exported(a.addresses) == [(reused, "1")]


def the_tools_of_one_cluster_know_of_moves(processes):
    shards = Shards(processes, "--durability=os", "--mode", "async")
    a, b = shards.add("a", nodes=2), shards.add("b")
    fill(a.addresses.split(",")[1])
    shards.move(HIGH, b)
    shards.await_cleanup()
    old, (new,) = a.primary, a.followers
    says(dabbawal("wal", "dump", b.primary.dir), "(copied from another shard)")
    says(dabbawal("wal", "dump", old.dir), "(belongs to another shard)")
    says(dabbawal("feed", b.addresses, "--no-follow"), "is a shard, and the feed has only its changes")
    redis = Redis(processes).start()
    says(dabbawal("feed", b.addresses, "--snapshot", "--to", f"redis://{redis.address}", code=1), "cannot keep Redis up to date")
    says(dabbawal("drill", "failover", old.address, "--hold", "0s"), "PASSED")

    # A part of a copy is lost with the old primary, and must not be replayed.
    fill(old.address, "v" * 20_000)
    shards.plan(MOVING, a, rate=300_000)
    await_("the start of the copy", lambda: copied_keys(old))
    new.stop()
    shared = copied_keys(old)
    await_("more of the copy", lambda: copied_keys(old) > shared)
    old.call("INCR", key_in(5))
    old.kill()
    dabbawal("promote", new.start().address, "--force")
    a.rejoin(old)
    dabbawal("shard", "confirm", new.address)
    a.call("DW.SHARD", "CANCEL", MOVING)
    file = next(pathlib.Path(old.dir).glob("diverged/*.blocks"))
    shards.move(5, b)
    says(dabbawal("diverged", "replay", file, "--to", new.address, code=1), "slots of other shards: 5", "nothing was written")
    shards.move(5, a)
    says(dabbawal("diverged", "replay", file, "--to", new.address), "1 keys written, 0 already the same, 0 skipped", "of a slot move were skipped")
    assert new.call("GET", key_in(5)) == "1"


def a_feed_to_redis_stops_when_keys_move_away(processes):
    shards, redis = Shards(processes, "--durability=os"), Redis(processes).start()
    a = shards.cluster("a")
    fill(a.addresses)
    feed = processes.run("feed", "dabbawal", "feed", a.addresses, "--snapshot", "--to", f"redis://{redis.address}")
    await_("the snapshot", lambda: redis.call("DBSIZE") > len(KEYS))
    shards.enroll(a)
    shards.move(HIGH, shards.add("b"))
    assert feed.wait(PATIENCE_S) == 1 and redis.call("DBSIZE") > len(KEYS)
    says(pathlib.Path("feed.log").read_text(), "cannot keep Redis up to date")


def a_user_with_few_commands_needs_no_new_one(node):
    add_user(node.start(), "root")
    add_user(node, "loader", "~*", "-@all", "+set")
    pathlib.Path("password").write_text("open sesame, please")
    says(dabbawal("load", node.address, "-", "--format", "tsv", "--user", "loader", "--password-file", "password", stdin="k\tv\n"), "loaded 1 records")


play(load_takes_every_format, load_refuses_what_shards_cannot_do, load_keeps_the_order_of_each_key_during_a_move,
     export_and_diff_see_each_key_once, a_router_stands_for_its_shards, a_router_of_a_copy_does_not_lead_to_the_original, backups_cover_every_slot,
     restores_before_during_and_after_a_move, restored_keys_fit_a_shard,
     restored_keys_respect_the_erasures_of_all_shards, the_tools_of_one_cluster_know_of_moves,
     a_feed_to_redis_stops_when_keys_move_away, a_user_with_few_commands_needs_no_new_one)
