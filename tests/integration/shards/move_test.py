"""Tests what a move copies, and how it ends after a failure.   usage: move_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan tsan coverage seconds=15

import itertools
import random
import re
import shutil
import struct
import sys
import time
import uuid

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from migration import random_command
from nodes import Node, attempt
from processes import await_, eventually
from redis_data import FAR_MS, collections, contents, words_of
from scenes import has_lua, play, says
from shard_cluster import Shards, key_in, key_slot

SLOT = key_slot("t")
KEY = re.compile(r"(string|counter|hash|list|set|zset|stream|hll|geo):\d|float")
SLOW = 20000  # bytes per second


def token(age_s=0):
    return str(uuid.UUID(int=int((time.time() - age_s) * 1000) << 80 | 7 << 76 | 2 << 62 | random.getrandbits(62)))


def without_times(value):
    """Two nodes differ in the times at which they have delivered entries, and in relative TTLs."""
    if isinstance(value, (list, tuple)):
        return [without_times(item) for item in value]
    return "now" if isinstance(value, bytes) and value.isdigit() and abs(int(value) / 1000 - time.time()) < 3600 else value


def data(node):
    return {key: without_times(value) for (_, key), value in contents(node.resp, databases=1).items()}


def assert_same(shards, reference):
    found, expected = {key: value for shard in shards for key, value in data(shard.primary).items()}, data(reference)
    assert found == expected, [key for key in found | expected if found.get(key) != expected.get(key)]


def fill(node, count, value="x" * 100):
    node.call("MSET", *(word for n in range(count) for word in (f"{{t}}filler:{n}", value)))


def await_copying(target):
    target.await_status("the copy", lambda status: status["importing_slots"] and status["move"]["keys"])


def repeatable_commands(rng):
    """Yields random commands for the slot, which have the same result on any node."""
    entries = itertools.count(1000)
    while True:
        words = [f"{{t}}{word}" if KEY.fullmatch(str(word)) else word for word in random_command(rng, True, False)]
        if words[0] not in ("SPOP", "EVAL", "FCALL", "FUNCTION", "MOVE", "PUBLISH"):
            yield [f"{next(entries)}-0" if word == "*" else word for word in words]


def all_types_arrive_exactly_under_load(processes):
    shards, reference = Shards(processes), Node(processes, "reference").start()
    a, b = shards.start("a", "b")
    many = [f"member {n}" for n in range(9000)]  # needs several batches
    setup = [words_of(command) for command in collections("{t}", 300)[:-3]]
    setup += [["SADD", "{t}huge-set", *many], ["SET", "{t}long", "x" * 300000], ["APPEND", "{t}long", "y"], ["SET", key_in(0), "stays"],
              ["HSET", "{t}fields", *many[:200]], ["HPEXPIREAT", "{t}fields", FAR_MS, "FIELDS", 1, many[0]]]
    for node in a.primary, reference:
        node.pipeline(*setup)
    commands = repeatable_commands(random.Random(1))
    with shards.client() as client, reference.connect() as model:
        def write(count):
            for words in [*itertools.islice(commands, count), ["APPEND", "{t}long", "z"], ["SADD", "{t}huge-set", uuid.uuid4()]]:
                got, expected = attempt(lambda words=words: client.call(*words, key="t")), attempt(model.call, *words)
                assert str(got) == str(expected), words

        write(300)
        for source, target in (a, b), (b, a), (a, b):
            shards.plan(SLOT, target, rate=3000000)
            await_("the move", lambda target=target: write(20) or not target.status()["planned_slots"])
            write(100)
            shards.spread_maps()
            assert_same(shards, reference)
            assert not any(b"{t}" in key for key in data(source.primary))
    assert b.call("HPEXPIRETIME", "{t}fields", "FIELDS", 2, many[0], many[2]) == [FAR_MS, -1]
    assert a.primary.metric("shard_move_failures_total") == b.primary.metric("shard_move_failures_total") == [0]
    shards.await_cleanup()
    assert a.call("DBSIZE") == 1
    b.primary.restart()
    assert_same(shards, reference)


@clock.controlled()
def keys_expire_at_the_target(processes):
    shards = Shards(processes)
    a, b = shards.start("a", "b")
    a.primary.pipeline("SET {t}k v EX 1000", "SET {t}later v EX 3000", "HSET {t}h f v g w", "HEXPIRE {t}h 1000 FIELDS 1 f")
    shards.move(SLOT, b)
    clock.skip(1000)
    await_("the key's removal", lambda: "expired_keys:1\r\n" in b.call("INFO", "stats"))
    await_("the field's removal", lambda: b.call("HLEN", "{t}h") == 1)
    b.primary.restart()  # a new primary scans only where the stored hints point
    clock.skip(2000)
    await_("the removal after a restart", lambda: "expired_keys:1\r\n" in b.call("INFO", "stats"))


def keys_that_have_arrived_count_towards_the_size_limit(processes):
    shards = Shards(processes)
    a, b = shards.add("a"), shards.add("b", "--max-bytes", "256KiB")
    fill(a.primary, 1000, "x" * 1000)
    shards.move(SLOT, b, rate=2000000)
    eventually("the eviction", lambda: len(b.call("KEYS", "*")), lambda count: 200 < count < 262)


def a_watch_ends_when_its_slot_leaves_and_returns(processes):
    shards = Shards(processes)
    a, b = shards.start("a", "b")
    with a.primary.connect() as moved, a.primary.connect() as unmoved:
        watches = (moved, "{t}missing"), (unmoved, key_in(0))
        for client, key in watches:
            client.call("WATCH", key)
        shards.move(SLOT, b)
        b.primary.pipeline("SET {t}missing v", "DEL {t}missing")
        shards.move(SLOT, a)
        assert [client.pipeline("MULTI", f"INCR {key}", "EXEC")[-1] for client, key in watches] == [None, [1]]
        assert moved.pipeline("WATCH {t}missing", "MULTI", "INCR {t}missing", "EXEC")[-1] == [1]


def a_snapshot_keeps_a_slot_that_leaves_and_returns(processes):
    shards = Shards(processes)
    a, b = shards.start("a", "b")

    def open_snapshot(kind):
        reader = a.primary.connect()
        reader.call("DW.FEED", "OPEN", kind)
        return reader

    readers = []
    for value in "first", "second":
        a.call("SET", "{t}k", value)
        readers += [(open_snapshot(kind), value) for kind in ("SNAPSHOT-ONLY", "SNAPSHOT")]
        shards.move(SLOT, b)
        readers.append((open_snapshot("SNAPSHOT-ONLY"), None))
        shards.move(SLOT, a)
    for reader, value in readers:
        with reader:
            snapshot = str(reader.call("DW.FEED", "READ")).partition("snapshot-end")[0]
        assert f"'{value}'" in snapshot and "slot_in" not in snapshot if value else "{t}k" not in snapshot, (value, snapshot)


def tokens_and_reservations_move_with_their_keys(processes):
    shards = Shards(processes)
    a, b = shards.start("a", "b")
    done, during, revoked, held, confirmed, orphan, short = (token() for _ in range(7))
    a.primary.pipeline(*[("SET", key_in(0), n) for n in range(200)])  # so that the source's LSNs are beyond the target's
    a.primary.pipeline("SET {t}stock 100", "SET {t}old 100", f"DW.ONCE {done} INCR {{t}}n", f"DW.OUTCOME {revoked} t",
                       f"DW.RESERVE {held} {{t}}stock 10 600000", f"DW.RESERVE {confirmed} {{t}}stock 20 600000", f"DW.CONFIRM {confirmed} t",
                       f"DW.RESERVE {orphan} {{t}}old 5 600000", "SET {t}old 50", f"DW.RESERVE {token()} {{t}}old 1 600000")
    fill(a.primary, 2000)
    shards.plan(SLOT, b, rate=SLOW)
    await_copying(b)
    a.primary.pipeline(f"DW.ONCE {during} INCR {{t}}n", f"DW.RESERVE {short} {{t}}stock 3 2000")
    shards.move(SLOT, b)
    shards.await_cleanup()
    assert [b.call("DW.ONCE", t, "INCR", "{t}n") for t in (done, during, token())] == [1, 2, 3]
    says(b.ask("DW.ONCE", revoked, "INCR", "{t}n"), "revoked")
    await_("the refund", lambda: b.call("GET", "{t}stock") == "70")
    assert b.call("DW.RESERVE", confirmed, "{t}stock", 20, 600000) == 70
    b.primary.pipeline(f"DW.CANCEL {held} t", f"DW.CANCEL {orphan} t")
    assert b.call("MGET", "{t}stock", "{t}old") == ["80", "49"]  # the second counter was replaced after its reservation
    later = token()
    b.primary.pipeline(f"DW.RESERVE {later} {{t}}stock 1 600000", f"DW.CANCEL {later} t")
    assert b.call("GET", "{t}stock") == "80"


def a_flush_touches_only_the_keys_of_its_shard(processes):
    shards = Shards(processes)
    a, b = shards.start("a", "b")
    shards.move(0, b)
    for flushed, expected in (b, 2000), (a, 0):
        shards.move(SLOT, a)
        fill(a.primary, 2000)
        b.call("SET", key_in(0), "own")
        shards.plan(SLOT, b, rate=SLOW)
        await_copying(b)
        flushed.call("FLUSHDB")
        shards.move(SLOT, b)
        assert len(b.call("KEYS", "{t}*")) == expected and b.call("EXISTS", key_in(0)) == (flushed is a)


def a_cancelled_move_leaves_nothing_behind(processes):
    shards = Shards(processes)
    a, b = shards.start("a", "b")
    fill(a.primary, 2000)
    shards.plan(SLOT, b, rate=SLOW)
    await_copying(b)
    assert b.call("KEYS", "*") == []
    says(b.ask("GET", "{t}filler:0"), f"MOVED {SLOT} {a.addresses}")
    b.call("DW.SHARD", "CANCEL", SLOT)
    shards.await_cleanup()
    a.call("DEL", "{t}filler:0")
    shards.move(SLOT, b)
    assert len(b.call("KEYS", "*")) == 1999


def a_move_survives_the_failover_of_each_side(processes):
    shards = Shards(processes)
    a, b = shards.start("a", "b", nodes=3)
    fill(a.primary, 2000)
    shards.plan(SLOT, b, rate=SLOW)
    for number, shard in enumerate((a, b)):
        await_copying(b)
        a.call("DEL", f"{{t}}filler:{number}")
        shard.fail_over().await_probe()
    shards.move(SLOT, b)
    assert len(b.call("KEYS", "*")) == 1998 and a.call("KEYS", "*") == []


def the_source_keeps_its_copy_until_the_target_has_archived(processes):
    shards = Shards(processes)
    a = shards.add("a")
    b = shards.add("b", "--archive", shards.archive_url("b"), "--archive-interval", "1m")
    fill(a.primary, 10)
    shards.move(SLOT, b)
    assert a.status()["retained_slots"] == 1 and a.call("KEYS", "*") == []
    assert a.call("SCAN", 0, "COUNT", 100) == ["0", []]
    with a.primary.connect() as client:
        assert client.pipeline("MULTI", "SCAN 0 COUNT 100", "EXEC")[-1] == [["0", []]]
    b.primary.restart("--archive", shards.archive_url("b"), "--archive-interval", "100ms")
    shards.await_cleanup()
    assert a.primary.metric("shard_deleted_keys_total") == [10]


def a_copy_redirects_but_keeps_its_keys(processes):
    shards = Shards(processes)
    a, b = shards.start("a", "b")
    a.call("SET", "{t}k", "old")
    copy = Node(processes, "copy")
    shutil.copytree(a.primary.stop().dir, copy.dir)
    a.primary.start()
    shards.move(SLOT, b)
    copy.start()
    eventually("the redirect", lambda: copy.ask("GET", "{t}k"), lambda reply: reply == f"MOVED {SLOT} {b.addresses}")
    says(copy.ask("SET", key_in(0), "v"), "CLUSTERDOWN")
    copy.call("DW.SHARD", "LEAVE", "FORCE")
    assert eventually("the key", lambda: copy.ask("GET", "{t}k"), lambda reply: reply == "old")
    assert a.call("SET", key_in(0), "v") == "OK"


def freeze(a, b):
    """Acts as the target `b`, and returns the connection that has the export."""
    target = a.primary.connect()
    target.call("DW.SLOTS", "OPEN", SLOT, b.map(), struct.pack("<Q", 1), b"\1\0\0\0")

    def read_until(stage):
        await_("a batch", lambda: target.send(("DW.SLOTS", "READ", 9, 4096)).reply(binary=True)[0] == stage)
    read_until(2)
    target.call("DW.SLOTS", "FREEZE")
    read_until(3)
    return target


def a_release_needs_an_unbroken_freeze(processes):
    shards = Shards(processes)
    a, b = shards.start("a", "b")
    for times_out in True, False:
        with freeze(a, b) as target, a.primary.connect() as writer:
            writer.send(("INCR", "{t}n"))
            assert a.call("SET", key_in(0), "other slots go on") == "OK"
            if times_out:
                writer.reply()
            else:
                a.call("DW.SLOTS", "SETTLE", "b")
            says(target.ask("DW.SLOTS", "RELEASE", b"\1\0\0\0"), "CONFLICT")
            if not times_out:
                writer.reply()
    assert a.call("GET", "{t}n") == "2" and a.status()["served_slots"] == 16384


def a_write_that_meets_the_freeze_is_redirected(processes):
    shards = Shards(processes)
    a, b = shards.start("a", "b")

    def hand_over():
        with freeze(a, b) as target, a.primary.connect() as writer:
            writer.send(("SET", "{t}blind", 1), ("EVAL", "return redis.pcall('INCR', KEYS[1])", 1, "{t}n") if has_lua() else ("INCR", "{t}n"))
            released = attempt(lambda: target.send(("DW.SLOTS", "RELEASE", b"\1\0\0\0")).reply(binary=True))
            return released and [writer.raw().decode() for _ in range(2)]
    assert eventually("a release within the freeze", hand_over, bool) == [f"-MOVED {SLOT} {b.addresses}\r\n"] * 2


play(all_types_arrive_exactly_under_load, keys_expire_at_the_target, tokens_and_reservations_move_with_their_keys,
     keys_that_have_arrived_count_towards_the_size_limit, a_watch_ends_when_its_slot_leaves_and_returns,
     a_snapshot_keeps_a_slot_that_leaves_and_returns,
     a_flush_touches_only_the_keys_of_its_shard, a_cancelled_move_leaves_nothing_behind, a_move_survives_the_failover_of_each_side,
     the_source_keeps_its_copy_until_the_target_has_archived, a_release_needs_an_unbroken_freeze, a_write_that_meets_the_freeze_is_redirected,
     a_copy_redirects_but_keeps_its_keys)
