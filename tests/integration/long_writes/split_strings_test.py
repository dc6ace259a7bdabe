"""Tests long strings that are stored in pieces.   usage: split_strings_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan tsan coverage lua

import concurrent.futures
import json
import os
import pathlib
import random
import re
import shutil
import sys
import tarfile

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
sys.path.insert(0, f"{sys.argv[1]}/tests/integration/erasure")
from markers import Markers, archive_a_write, archive_flags, await_complete, erase, pull, start_named
from nodes import Router, dabbawal
from processes import await_
from replays import diverge
from scenes import SOURCE, not_under_tsan, play, says

MIN_BYTES = 64 << 10
YEAR_2100_MS = 4102444800000


def text(seed, size):
    return random.Random(seed).randbytes(size // 2 + 1).hex()[:size]


def split(node, key, value):
    node.pipeline("EXPIRE none 1", ("SET", key, value[:-1]), ("APPEND", key, value[-1:]))  # the first command leaves format 1
    says(node.status()["features"], "split-strings")
    return node


def lines_of(output):
    return [json.loads(line) for line in output.splitlines() if line.startswith("{")]


def feed(node, start=0):
    return lines_of(dabbawal("feed", node.resp, "--no-follow", "--from", start))


def exported(source):
    return {line["key"]: line["value"] for line in lines_of(dabbawal("export", source)) if "key" in line}


def await_cleanup(node, count):
    await_("the cleanup", lambda: node.redis.info("stats")["dw_cleanup_collections"] >= count)


def appends_and_expiry_times_log_only_what_they_change(node):
    def logged():
        node.freeze()  # otherwise a trim could remove a segment between the listing and the read
        size = sum(len(path.read_bytes().rstrip(b"\0")) for path in pathlib.Path(node.dir).glob("wal-*/*.wal"))
        node.thaw()
        return size

    value = text(1, 3 << 20)  # it is split in several commits
    node.start().set("k", value)
    node.call("APPEND", "k", "")
    before = logged()
    for i in range(20):
        node.pipeline("APPEND k x", f"EXPIRE k {1000 + i}", "PERSIST k", "GETEX k EX 500", ("EVAL", "redis.call('APPEND', 'k', 'y')", 0))
    assert logged() - before < 300_000, logged() - before
    assert node.kill().start().call("GET", "k") == value + "xy" * 20 and 0 < node.call("TTL", "k") <= 500
    assert node.pipeline("TYPE k", "SCAN 0 TYPE string", "OBJECT ENCODING k", "EXISTS k k") == ["string", ["0", ["k"]], "raw", 2]
    for command in ("HSET k f v", "SORT k", "ZUNION 1 k", "LLEN k"):
        says(node.ask(*command.split()), "WRONGTYPE")
    says(node.ask("INCR", "k"), "not an integer")
    node.call("PEXPIRE", "k", 1)
    await_("the expiry", lambda: node.call("GET", "k") is None)
    await_cleanup(node, 1)


def random_write(rng, model):
    """Returns a command, and applies it to the model."""
    key, other = rng.sample("abc", 2)
    old, added = model.get(key), text(rng.random(), rng.choice((0, 1, 100, 4095, 4096, 9000)))
    kind = rng.choice(["append"] * 8 + ["expire", "getex", "set", "set", "setrange", "rename", "copy", "del"]) if old else "set"
    if kind == "set":
        model[key] = text(rng.random(), rng.choice((10, MIN_BYTES - 1, MIN_BYTES, 300_000)))
        return "SET", key, model[key]
    if kind == "append":
        model[key] += added
        return "APPEND", key, added
    if kind == "setrange":
        model[key] = old[:5] + "z" + old[6:]
        return "SETRANGE", key, 5, "z"
    if kind in ("rename", "copy"):
        model[other] = model.pop(key) if kind == "rename" else old
        return (kind, key, other, "REPLACE")[:3 + (kind == "copy")]
    if kind == "del":
        del model[key]
        return "DEL", key
    return ("PEXPIREAT", key, YEAR_2100_MS) if kind == "expire" else ("GETEX", key, "PERSIST")


@not_under_tsan
def every_reader_sees_an_ordinary_string(primary, follower):
    rng, model, history = random.Random(58), {}, set()
    primary.start(*archive_flags(primary))
    follower.start("--primary", primary.listen)
    primary.await_followers(1, counting=False)
    primary.call("DW.UPGRADE", "FINISH")
    router = Router(primary.processes, primary).start()
    for step in range(120):
        commands = []
        for _ in range(rng.choice((1, 1, 3))):
            commands.append(random_write(rng, model))
            history.update(model.items())
        rng.choice((primary, router)).pipeline(*(commands if rng.random() < 0.7 else ["MULTI", *commands, "EXEC"]))
        key = rng.choice("abc")
        value, first = model.get(key, ""), rng.choice((0, 4095, 4096, 70000, -1, -5000, -10**7))
        reads = [("STRLEN", key), ("GETRANGE", key, first, first + 4097 if first >= 0 else -1), ("MGET", *"abc")]
        expected = [len(value), value[first:first + 4098] if first >= 0 else value[first:], [model.get(name) for name in "abc"]]
        assert primary.pipeline(*reads) == primary.pipeline("MULTI", *reads, "EXEC")[-1] == expected, step
        assert primary.pipeline("DEL none", *reads, "DEL none")[1:-1] == expected, step
    assert "append " in dabbawal("wal", "dump", primary.dir)
    follower.await_lsn("applied_lsn", primary.status()["commit_lsn"])
    assert follower.checksum() == primary.checksum() and exported(follower.resp) == exported(primary.dir) == model
    dabbawal("diff", primary.resp, follower.resp)
    await_cleanup(primary, 1)
    copy = {}
    for change in feed(follower):
        assert "exact_at" not in change
        if change["action"] == "put":
            assert (change["key"], change["value"]) in history
            copy[change["key"]] = change["value"]
        elif change["action"] == "delete":
            copy.pop(change["key"], None)
    assert copy == model
    dabbawal("backup", archive_flags(primary)[1], "--from", primary.resp)
    archive_a_write(primary)
    dabbawal("restore", archive_flags(primary)[1], "restored")
    primary.call("FLUSHALL")
    dabbawal("restore", "restored", "--keys", "", "--into", primary.resp)
    assert exported(primary.resp) == {**model, "tick": "1"}


def readers_never_see_a_mixture(node):
    """The cleanup deletes the pieces of each old value while they may still be read."""
    def read(command):
        with node.connect() as client:
            while not done:
                reply = client.call(*command)
                value = reply if isinstance(reply, str) else reply[0]
                assert len(value) >= 300_000 and value == value[0] * len(value)

    done = False
    split(node.start(), "k", "a" * 300_001)
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        readers = [pool.submit(read, command) for command in (("GET", "k"), ("MGET", "k", "none"))]
        try:
            letters = iter("abcdefgh" * 10000)
            await_("the cleanups", lambda: node.pipeline(("SET", "k", (x := next(letters)) * 300_000), *[("APPEND", "k", x * 3000)] * 3)
                   and node.redis.info("stats")["dw_cleanup_collections"] >= 20)
        finally:
            done = True
        for reader in readers:
            reader.result()


def a_string_that_keeps_growing_can_be_read(node):
    def append():
        with node.connect() as client:
            while not done:
                client.call("APPEND", "k", "b" * 300)

    done = False
    split(node.start("--durability", "os"), "k", "a" * (16 << 20))
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        for _ in range(3):
            pool.submit(append)
        try:
            assert node.call("GET", "k")[0] == node.pipeline("MULTI", "GET k", "EXEC")[-1][0][0] == "a"
            assert node.call("STRLEN", "k") < 32 << 20
        finally:
            done = True


def a_reader_that_resumes_is_told_if_a_value_is_gone(node):
    value = text(2, 2 * MIN_BYTES)
    for key in ("stays", "replaced", "deleted"):
        split(node if node.is_running() else node.start(), key, value)
    position = [change["position"] for change in feed(node) if "position" in change][-1]
    node.pipeline("APPEND stays 1", "APPEND replaced 1", "APPEND deleted 1", "APPEND stays 2", "SET replaced short", "DEL deleted")
    await_cleanup(node, 2)
    changes = [(change["key"], change.get("value"), "exact_at" in change) for change in feed(node, position) if "key" in change]
    assert changes == [("stays", value + "1", False), ("replaced", "short", True), ("deleted", None, True),
                       ("stays", value + "12", False), ("replaced", "short", False), ("deleted", None, False)]


def many_appends_in_one_script_fit_into_a_commit(node):
    split(node.start("--script-timeout", "1m"), "k", "a" * (MIN_BYTES + 3000))
    assert node.call("EVAL", "for i = 1, 20000 do redis.call('APPEND', 'k', '') redis.call('APPEND', 'k', 'b') end return 1", 0) == 1
    assert node.call("GET", "k") == "a" * (MIN_BYTES + 3000) + "b" * 20000
    assert "put \"k\"" in dabbawal("wal", "dump", node.dir).split("append")[-1]


def a_transaction_splits_a_string_unless_it_also_changes_older_bytes(node):
    node.start().pipeline("DW.UPGRADE FINISH", ("SET", "k", "a" * MIN_BYTES))
    node.pipeline("MULTI", "APPEND k b", "SETRANGE k 0 c", "EXPIRE k 1000", "EXEC")
    assert "split-strings" not in node.status()["features"]
    node.pipeline("MULTI", "APPEND k d", "EXPIRE k 2000", "APPEND k e", "EXEC")
    says(node.status()["features"], "split-strings")
    assert node.call("GET", "k") == "c" + "a" * (MIN_BYTES - 1) + "bde" and node.call("TTL", "k") > 1000


def events_and_transactions_are_those_of_a_string(node):
    node.start("--notify-keyspace-events", "KEA").set("k", "a" * MIN_BYTES)
    with node.connect() as subscriber, node.connect() as watcher:
        subscriber.call("SUBSCRIBE", "__keyspace@0__:k")
        node.pipeline("EXPIRE k 1000", "PERSIST k")
        watcher.pipeline("WATCH k", "MULTI", "SET other 1")
        node.call("APPEND", "k", "b")
        assert watcher.call("EXEC") is None and [subscriber.reply()[2] for _ in range(3)] == ["expire", "persist", "append"]
    for ending, length in (("DW.ABORT", 1), ("DW.COMMIT", 2)):
        node.pipeline("MULTI", "APPEND k c", ("DW.PREPARE", txn := node.call("DW.TOKEN"), "ACCEPTRISK"))
        node.kill().start().call(ending, txn)
        assert node.call("GET", "k") == "a" * MIN_BYTES + "bc"[:length]


def a_key_that_gets_linked_becomes_a_plain_string(here, there):
    value = text(3, 2 * MIN_BYTES)
    start_named(split(here.start(), "k", value), there)
    pull(there, here)
    await_("the key", lambda: there.call("GET", "k") == value)
    here.pipeline("APPEND k x", "EXPIRE k 1000")
    await_("the change", lambda: there.call("GET", "k") == value + "x" and there.call("TTL", "k") > 0)
    await_cleanup(here, 1)


def an_erasure_removes_the_pieces_also_of_a_renamed_string(node):
    markers = Markers()
    for key in ("stays", "customer:1", "old name"):
        split(node if node.is_running() else node.start(), key, "a" * MIN_BYTES + markers[key] + "." * 9000)
    node.pipeline(("RENAME", "old name", "customer:2"), "DW.ERASE PREFIX customer:")
    await_complete(node)
    assert set().union(*markers.find(node.dir).values()) == {"stays"} and markers["stays"] in node.call("GET", "stays")


@not_under_tsan
def a_replay_repeats_appends_and_expiry_times(old, new):
    markers, base, large = Markers(), text(4, 2 * MIN_BYTES), text(5, (2 << 20) - 5)  # the piece that reaches the size of a staged commit is not full

    def write(node):
        node.pipeline("APPEND log 1", ("APPEND", "log", "2" * 5000), "EXPIRE log 100000", "APPEND gone tail")
        split(node, "large", large).call("APPEND", "large", "!")
        split(node, "customer", markers["secret"] * 5000).call("APPEND", "customer", markers["secret"])

    split(split(old.start("--node-id", 1), "log", base), "gone", base).stop()
    file = diverge(old, new, write)
    new.pipeline("APPEND log newer", "DEL gone")
    erase(new, "customer")
    await_complete(new)
    assert not markers.find(file.parent)
    says(dabbawal("diverged", "replay", file, "--to", new.resp), "only the end of this string")
    assert new.call("MGET", "log", "large", "customer", "gone") == [base + "newer1" + "2" * 5000, large + "!", None, None]
    assert new.call("TTL", "log") > 0 and new.redis.info("commandstats")["cmdstat_dw.unlesserased"]["calls"] < 6  # not one for each piece


def stored_data_stays_readable(node):
    """If this fails, add a required feature instead of changing the file. DW_WRITE_GOLDEN=1 creates it."""
    golden, value = f"{SOURCE}/tests/golden/long-values.tar.xz", "".join(f"{i % 1000:07}," for i in range(9000))
    fields = {f"field {i}": f"{i:04}" * 2500 for i in range(220)}
    if os.environ.get("DW_WRITE_GOLDEN"):
        split(node.start("--segment-bytes", "64KiB"), "string", value).pipeline("APPEND string end", ("PEXPIREAT", "string", YEAR_2100_MS))
        node.redis.hset("hash", mapping=fields)
        node.pipeline("COPY hash staged", ("ZADD", "counted", *(word for i in range(3000) for word in (i, i))))
        with tarfile.open(golden, "w:xz") as tar:
            tar.add(node.stop().dir, node.name, filter=lambda entry: None if re.search("/(LOG|PLACE|RESERVE|audit)", entry.name) else entry)
        shutil.rmtree(node.dir)
    with tarfile.open(golden) as tar:
        tar.extractall(node.processes.dir)
    assert node.start().pipeline("GET string", "PEXPIRETIME string", "ZRANK counted 2222") == [value + "end", YEAR_2100_MS, 2222]
    changes = feed(node)
    assert [change["value"] for change in changes if change.get("key") == "string"] == [value[:-1], value, value + "end", value + "end"]
    assert {change["field"]: change["value"] for change in changes if change.get("key") == "staged" and "field" in change} == fields
    assert node.pipeline("APPEND string s", "GETRANGE string -4 -1", "ZADD counted -1 first", "ZRANK counted 2222")[1::2] == ["ends", 2223]


play(appends_and_expiry_times_log_only_what_they_change, every_reader_sees_an_ordinary_string, readers_never_see_a_mixture,
     a_reader_that_resumes_is_told_if_a_value_is_gone, many_appends_in_one_script_fit_into_a_commit,
     a_string_that_keeps_growing_can_be_read, events_and_transactions_are_those_of_a_string, a_key_that_gets_linked_becomes_a_plain_string,
     an_erasure_removes_the_pieces_also_of_a_renamed_string, a_replay_repeats_appends_and_expiry_times, stored_data_stays_readable,
     a_transaction_splits_a_string_unless_it_also_changes_older_bytes)
