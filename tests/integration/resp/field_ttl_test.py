"""TTLs of hash fields, and the dumps of newer servers.   usage: field_ttl_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan coverage

import os
import pathlib
import random
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from beside_redis import Redis, peer_path
from nodes import Refused, Router, dabbawal, read_reply
from processes import await_
from redis_data import FAR_MS, as_dict, as_file, payload
from scenes import has_lua, play, says, skip

FAST = "--durability=os"
PAST_MS = 1000


def start_peer(processes, name, *flags):
    path = peer_path(name)
    return Redis(processes, path).start(*flags) if os.path.exists(path) else skip(f"{path} is missing")


def string(text):
    data = text if isinstance(text, bytes) else str(text).encode()
    return length(len(data)) + data


def length(n):
    return bytes([n]) if n < 64 else b"\x80" + n.to_bytes(4, "big")


def listpack(*items):
    """For numbers up to 127, and strings up to 63 bytes."""
    body = b"".join(bytes([i, 1]) if isinstance(i, int) else bytes([0x80 | len(i), *i.encode(), len(i) + 1]) for i in items)
    return string((len(body) + 7).to_bytes(4, "little") + len(items).to_bytes(2, "little") + body + b"\xff")


def hash_payload(times):
    """Each field has the value 1. RESTORE keeps the times that have passed, so a transaction sees such fields before they are removed."""
    fields = b"".join(string(field) + string(1) + ms.to_bytes(8, "little", signed=True) for field, ms in times.items())
    return payload(b"\x16" + length(len(times)) + fields, 80)


def state(server, key):
    fields = as_dict(server.call("HGETALL", key))
    times = server.call("HPEXPIRETIME", key, "FIELDS", len(fields), *fields) if fields else []
    return {field: (value, ms) for (field, value), ms in zip(fields.items(), times, strict=True)}


def replies(client, commands):
    client.send(*commands)
    return [read_reply(client.file)[1] for _ in commands]


def comparable(command, reply):
    if isinstance(reply, Refused):
        return str(reply)
    return as_dict(reply) if command[0] == "HGETALL" else sorted(reply) if command[0] in ("HKEYS", "HRANDFIELD") else reply


def names(count):
    return [f"f{i}" + "x" * 300 * (i % 40 == 39) for i in range(count)]


def random_command(draw, key, fields):
    some = draw.choices(fields, k=draw.randint(1, 4))
    listed, pairs = ["FIELDS", len(some), *some], [word for field in some for word in (field, draw.randrange(100))]
    time = draw.choice([0, PAST_MS, *(FAR_MS + 1000 * i for i in range(20))])

    def option(*choices):
        return draw.choice(["", *choices]).split()
    return draw.choice([
        ["HSET", key, *pairs], ["HSETNX", key, some[0], 5], ["HINCRBY", key, some[0], 2], ["HDEL", key, some[0]], ["HGETDEL", key, "FIELDS", 1, some[0]],
        ["HSETEX", key, *option("", "", "NX", "XX"), *option("", "FNX", "FXX"), *option("KEEPTTL", f"PXAT {time}", f"EXAT {time // 1000}"),
         "FIELDS", len(some), *pairs],
        ["HSETEX", key, "PXAT", time, "FIELDS", len(some), *pairs], ["HGETEX", key, *option("PERSIST", f"PXAT {time}"), *listed],
        ["HPEXPIREAT", key, time, *option("NX", "XX", "GT", "LT", "XX LT", "NX GT", "GT LT", "SOON"), *listed],
        ["HEXPIREAT", key, time // 1000, *listed], ["HPERSIST", key, *listed], ["HPEXPIRETIME", key, *listed], ["HEXPIRETIME", key, *listed],
        ["HLEN", key], ["HMGET", key, *some], ["HEXISTS", key, some[0]], ["HSTRLEN", key, some[0]], ["EXISTS", key]])


def scan_all(client, key):
    cursor, found = "0", set()
    while True:
        cursor, fields = client.call("HSCAN", key, cursor, "COUNT", 50, "NOVALUES")
        found.update(fields)
        if cursor == "0":
            return found


def replies_equal_valkeys(processes, node):
    if not (valkey := start_peer(processes, "valkey")):
        return
    node.start(FAST)
    draw = random.Random(1)
    commands = [["SET", "s", 1], *map(str.split, (
        "HEXPIRE h 9 x 1 a", "HEXPIRE h -1 FIELDS 1 a", "HEXPIRE h x FIELDS 1 a", "HEXPIRE h 9 FIELDS 0 a", "HEXPIRE h 9 FIELDS x a",
        "HEXPIRE h 9 FIELDS 1 a b", f"HEXPIRE h {2**63 - 1} FIELDS 1 a", "HEXPIRE s 9 FIELDS 1 a", "HGETEX h EX 1 PERSIST FIELDS 1 a",
        "HGETEX h KEEPTTL FIELDS 1 a", "HGETEX s EX x FIELDS 1 a", "HSETEX h NX XX FIELDS 1 a 1", "HSETEX h EX -1 FIELDS 1 a 1",
        "HSETEX h FIELDS 2 a 1 b", "HSETEX h EX 9000 FIELDS 1 a 1", "HTTL h FIELDS 2 a b", "HPEXPIRE h 0 FIELDS 2 a a", "HGETDEL h FIELDS 2 a"))]
    for key, count in ("tiny", 3), ("small", 30), ("edge", 90), ("large", 1500):
        fields = names(count)
        for i in range(2500):
            commands.append(random_command(draw, key, fields))
            if i % 500 == 499:
                commands += [["COPY", key, "copy", "REPLACE"], ["RENAME", "copy", key], ["HGETALL", key]]
    with node.connect() as ours, valkey.connect() as theirs:
        for at in range(0, len(commands), 500):
            part = commands[at:at + 500]
            for command, a, b in zip(part, replies(ours, part), replies(theirs, part), strict=True):
                assert comparable(command, a) == comparable(command, b), (command, a, b)
    for key in "small", "large":
        for source, target in (node, valkey), (valkey, node):
            target.call("RESTORE", "restored", 0, source.call("DUMP", key), "REPLACE")
            assert state(target, "restored") == state(valkey, key) == state(node, key)


def expired_fields_are_invisible_before_their_removal(node):
    """The hash must behave like a twin that never had them. The largest has a tree with counts."""
    node.start(FAST)
    draw = random.Random(2)
    with node.connect() as client:
        for count, expired_share, permanent in (4, 1, 0), (4, 0.7, 0), (12, 0.5, 1), (63, 0.1, 20), (200, 0.9, 1), (3000, 0.6, 1):
            fields = names(count)
            times = {f: PAST_MS + draw.randrange(99) if draw.random() < expired_share else draw.choice([FAR_MS, FAR_MS + 7, *[-1] * permanent])
                     for f in fields}
            live = {f: ms for f, ms in times.items() if ms < 0 or ms >= FAR_MS}
            whole = [["HGETALL", "k"], ["HKEYS", "k"], ["HRANDFIELD", "k", 9999], ["TYPE", "k"], ["KEYS", "k"], ["HLEN", "k"],
                     ["SORT", "names", "BY", "nosort", "GET", f"*->{fields[0]}", "GET", f"*->{fields[1]}"]]
            commands = [*whole, *(random_command(draw, "k", fields) for _ in range(200)), *whole, ["COPY", "k", "c"], ["HGETALL", "c"]]
            results = []
            for db, given in enumerate((live, times)):
                create = ["RESTORE", "k", 0, hash_payload(given)] if given else ["PING"]
                client.pipeline(f"SELECT {db}", "FLUSHDB", "RPUSH names k")
                said = replies(client, [["MULTI"], create, ["HSCAN", "k", 0, "COUNT", 9999, "NOVALUES"], ["HRANDFIELD", "k", -50], *commands, ["EXEC"]])[-1]
                assert {name.decode() for name in said[2]} <= set(live) and len(said[2]) == 50 * bool(live)
                assert sorted(name.decode() for name in said[1][1]) == sorted(live)
                results.append([comparable(*pair) for pair in zip(commands, said[3:], strict=True)] + [state(client, "k"), state(client, "c")])
                assert scan_all(client, "k") == set(state(client, "k"))
            assert results[0] == results[1], next((c, a, b) for c, a, b in zip([*commands, "k", "c"], *results, strict=True) if a != b)


def feed_lines(node):
    with node.connect() as client:
        client.call("DW.FEED", "OPEN", "FROM", "0")
        changes = []
        while part := client.call("DW.FEED", "READ"):
            changes += map(as_dict, part)
        return changes


def the_primary_removes_expired_fields(node, follower):
    node.start(FAST, "--notify-keyspace-events", "KA")
    follower.start(FAST, "--primary", node.peer)
    node.await_followers(1)
    node.call("HSET", "h", "kept", 1, "a", 2)
    assert "field-ttls" not in node.status()["features"]
    with node.connect() as listener:
        listener.pipeline("SUBSCRIBE __keyspace@0__:h", "SUBSCRIBE __keyspace@0__:all")
        node.call("HPEXPIRE", "h", 50, "FIELDS", 1, "a")
        assert [listener.reply()[2] for _ in range(2)] == ["hexpire", "hexpired"]
        node.call("HSETEX", "all", "PX", 50, "FIELDS", 1, "a", 1)
        assert [listener.reply()[2] for _ in range(4)] == ["hset", "hexpire", "hexpired", "del"]
    says(node.status()["features"], "field-ttls")
    fields = names(3000)
    node.call("RESTORE", "large", 0, hash_payload({f: PAST_MS + i if i % 3 else FAR_MS for i, f in enumerate(fields)}))
    node.call("RENAME", "large", "moved")
    await_("the removal", lambda: [c["count"] for c in feed_lines(node) if c["kind"] == "collection"][-1] == 1000)
    changes = feed_lines(node)
    assert {c["field"] for c in changes if c.get("removed")} == {f for i, f in enumerate(fields) if i % 3}
    assert any(c.get("field_expires_ms") == FAR_MS for c in changes)
    follower.await_lsn("applied_lsn", node.status()["commit_lsn"])
    assert state(follower, "moved") == dict.fromkeys(fields[::3], ("1", FAR_MS))


def a_new_primary_finds_the_expired_fields(node):
    node.start(FAST).call("HSETEX", "h", "PX", 300, "FIELDS", 1, "a", 1)
    node.restart()
    await_("the removal", lambda: any(c.get("op") == "hexpired" for c in feed_lines(node)))


def a_long_write_does_not_bring_back_expired_fields(node):
    """Such a copy is staged by a worker."""
    node.start(FAST)
    times = {f: PAST_MS if i % 10 == 0 else FAR_MS + i for i, f in enumerate(names(20000))}
    node.pipeline("MULTI", ["RESTORE", "h", 0, hash_payload(times)], "COPY h c", "EXEC", "COPY c d")
    assert state(node, "d") == {f: ("1", ms) for f, ms in times.items() if ms > PAST_MS}
    assert node.pipeline("HPEXPIRE d 0 FIELDS 1 f1", "HLEN d") == [[2], 17999]


def time_stands_still_for_the_fields_of_a_long_script(node):
    """The stored field `soon` makes the script start again, and is then missing for all of it."""
    if not has_lua():
        return
    script = ("local soon = redis.call('HEXISTS', 'h', 'soon') redis.call('HSETEX', 'h', 'PX', 1, 'FIELDS', 1, 'own', 10) "
              "for i = 1, 20000000 do end return {redis.call('HINCRBY', 'h', 'own', 1), redis.call('HLEN', 'h') - soon}")
    for others in 1, 200:
        node.is_running() or node.start(FAST)
        replies = node.pipeline("DEL h", ["HSET", "h", *(word for f in names(others) for word in (f, 1))], "HSETEX h PX 30 FIELDS 1 soon 1", ["EVAL", script, 0])
        assert replies[-1] == [11, others + 1]
        await_("both fields to expire", lambda others=others: node.call("HLEN", "h") == others == len(node.call("HKEYS", "h")))


def a_long_transaction_removes_expiring_fields_once(node):
    """If each read removed them again, every attempt would take longer than the last, and the transaction would never end."""
    client = node.start(FAST).connect()
    now_ms = int(client.call("TIME")[0]) * 1000
    client.pipeline(["RESTORE", "h", 0, hash_payload({f: now_ms + 10 * i for i, f in enumerate(names(12000))})], "HSET h keep v")
    assert client.pipeline("MULTI", *["HGET h keep"] * 20000, "SET x 1", "EXEC")[-1] == ["v"] * 20000 + ["OK"]


def a_restore_skips_a_hash_whose_fields_have_expired(node, other):
    node.start(FAST).call(*"HSETEX h PX 200 FIELDS 1 f old".split())
    node.kill()
    other.start(FAST).pipeline("HSET h live 1", "SET later 1 PX 200")
    await_("the field's time to pass", lambda: not other.call("EXISTS", "later"))
    dabbawal("restore", node.dir, "--keys", "", "--into", other.address)
    assert state(other, "h") == {"live": ("1", -1)}


def a_replay_keeps_the_times_and_spares_hyperloglogs(old, new):
    old.start(FAST)
    new.start(FAST, "--primary", old.peer)
    old.await_followers(1, counting=False)
    old.pipeline(f"HSETEX r PXAT {FAR_MS} FIELDS 1 code 1", "HSET w t old k 1", "PFADD p a")
    new.await_lsn("applied_lsn", old.status()["commit_lsn"])
    new.stop()
    old.pipeline("COPY r copy", "RENAME r moved", "HDEL w t", f"HSETEX w PXAT {FAR_MS} FIELDS 1 t new", f"HPEXPIREAT w {FAR_MS} FIELDS 1 k", "HSET e a 1",
                 "HEXPIRE e 900 FIELDS 1 a", "HPERSIST e FIELDS 1 a", "HINCRBY e n 2", f"HPEXPIREAT e {FAR_MS} FIELDS 1 n", "PFADD p b")
    expected = {key: state(old, key) for key in ("copy", "moved", "w", "e")}
    old.kill()
    dabbawal("promote", new.start().resp, "--force")
    new.pipeline("HSET w k newer", "PFADD p c d e")
    expected["w"]["k"] = "newer", FAR_MS
    old.start(FAST, "--primary", new.peer, "--auto-rejoin")
    new.await_followers(1, counting=False)
    (file,) = pathlib.Path(old.dir, "diverged").glob("*.blocks")
    says(dabbawal("diverged", "replay", file, "--to", new.address, code=None), "both primaries may have added")
    assert {key: state(new, key) for key in expected} == expected and new.call("PFCOUNT", "p") == 4


def the_router_and_tokens_work(processes, node):
    router = Router(processes, node.start(FAST)).start()
    once = ["DW.ONCE", router.call("DW.TOKEN"), "HGETDEL", "h", "FIELDS", 1, "a"]
    assert router.pipeline(f"HSETEX h PXAT {FAR_MS} FIELDS 2 a 1 b 2", once, once, "HPEXPIRETIME h FIELDS 2 a b") == [1, ["1"], ["1"], [-2, FAR_MS]]


def exports_and_diff_keep_the_times(node, other):
    node.start(FAST), other.start(FAST)
    node.call("RESTORE", "small", 0, hash_payload({"a": FAR_MS, "b": -1, "gone": PAST_MS}))
    node.call("RESTORE", "large", FAR_MS, hash_payload({f: FAR_MS + i if i % 2 else -1 for i, f in enumerate(names(200))}), "ABSTTL")
    for form in "jsonl", "csv", "resp":
        other.call("FLUSHALL")
        dabbawal("export", node.address, "--format", form, "--output", f"data.{form}")
        assert b"gone" not in pathlib.Path(f"data.{form}").read_bytes()
        dabbawal("load", other.address, f"data.{form}")
        assert all(state(node, key) == state(other, key) for key in ("small", "large")), form
        dabbawal("diff", node.address, other.address)
    other.call("HPEXPIREAT", "small", FAR_MS + 1, "FIELDS", 1, "a")
    says(dabbawal("diff", node.address, other.address, code=1), "small")


def restored_keys_keep_the_times(node, other):
    """The larger hash and the stream are written in pieces."""
    node.start(FAST), other.start(FAST)
    times = {f: FAR_MS + i if i % 100 == 0 else -1 for i, f in enumerate(names(40000))}
    node.pipeline(["RESTORE", "large", 0, hash_payload(times)], f"HSETEX small PXAT {FAR_MS} FIELDS 1 a 1", ["XADD", "s", "1-1", "f", "x" * 16378])
    node.stop()
    dabbawal("restore", node.dir, "--keys", "", "--into", other.address)
    assert state(other, "large") == {f: ("1", ms) for f, ms in times.items()} and state(other, "small") == {"a": ("1", FAR_MS)}
    assert other.call("XLEN", "s") == 1


@clock.controlled()
def a_follower_hides_fields_without_its_primary(node, follower):
    node.start(FAST)
    follower.start(FAST, "--primary", node.peer)
    node.await_followers(1)
    node.pipeline("HSET h kept 1", "HSETEX h EX 1000 FIELDS 1 a 1", "HSETEX all EX 1000 FIELDS 1 a 1")
    follower.await_lsn("applied_lsn", node.status()["commit_lsn"])
    reads = "HLEN h", "HKEYS h", "HGET h a", "EXISTS all", "TYPE all", "TTL all", "SCAN 0"
    assert follower.pipeline(*reads) == [2, ["kept", "a"], "1", 1, "hash", -1, ["0", ["all", "h"]]]
    node.kill()
    clock.skip(2000)
    assert follower.pipeline(*reads) == [1, ["kept"], None, 0, "none", -2, ["0", ["h"]]]


def the_files_of_real_servers_keep_the_times(processes, node):
    node.start(FAST)
    for name in "redis", "valkey":
        folder = pathlib.Path(name)
        folder.mkdir()
        if not (peer := start_peer(processes, name, "--dir", folder.resolve(), "--appendonly", "yes", "--appendfsync", "always")):
            continue
        draw = random.Random(3)
        with peer.connect() as client:
            replies(client, [random_command(draw, key, names(count)) for key, count in (("small", 9), ("large", 900)) for _ in range(600)])
        peer.pipeline(["RESTORE", "restored", 0, peer.call("DUMP", "large")], "SAVE")
        for file in "dump.rdb", "appendonlydir":
            node.call("FLUSHALL")
            dabbawal("load", node.address, folder / file)
            assert all(state(node, key) == state(peer, key) for key in ("small", "large", "restored")), (name, file)
        peer.stop()


def an_append_only_file_may_renew_a_field_whose_time_has_passed(node):
    node.start(FAST)
    many = names(2500)
    history = as_file(
        "SELECT 3", f"HSETEX h PXAT {PAST_MS} FIELDS 2 a 1 PXAT 2", f"HSETEX h FIELDS 1 b 1 PXAT {PAST_MS}", "HSET h c 1 ended 1",
        f"HPEXPIREAT h {PAST_MS} FIELDS 2 c ended", "HINCRBY h a 1", f"HPEXPIREAT h {FAR_MS} FIELDS 3 a b PXAT", "HPERSIST h FIELDS 1 c",
        ["RESTORE", "r", 0, hash_payload(dict.fromkeys(many, PAST_MS))], ["HPEXPIREAT", "r", FAR_MS, "FIELDS", len(many) - 1, *many[1:]])
    pathlib.Path("history.aof").write_bytes(history)
    dabbawal("load", node.address, "history.aof")
    with node.connect() as client:
        client.call("SELECT", 3)
        assert state(client, "h") == {"a": ("2", FAR_MS), "PXAT": ("2", FAR_MS), "b": ("1", FAR_MS), "c": ("1", -1)}
        assert state(client, "r") == dict.fromkeys(many[1:], ("1", FAR_MS))


def load_dump(node, header, body, code):
    pathlib.Path("made.rdb").write_bytes(header + b"\xfe\0" + body + b"\xff" + bytes(8))
    return dabbawal("load", node.address, "made.rdb", code=code)


def dumps_of_the_newest_servers_load_or_name_the_cause(node):
    node.start(FAST)
    expected, listed, values = {"a": "1", "bb": "two"}, length(2) + string("a") + string("bb"), string(1) + string("two")
    load_dump(node, b"REDIS0015", b"\xf2\7" + listed + b"\xf2\0\1\1z" + b"\x1e\1p" + listpack(7, 1, "two") + b"\x20\1q\7" + values, 0)
    assert as_dict(node.call("HGETALL", "p")) == as_dict(node.call("HGETALL", "q")) == expected
    says(load_dump(node, b"REDIS0015", b"\x20\1q\7" + values, 1), "template of a hash is missing")
    for template in b"\0" + listpack("a", "bb"), b"\1" + listed:
        for value in b"\x1d" + template + listpack(0, 1, "two"), b"\x1f" + template + values:
            node.call("RESTORE", "r", 0, payload(value, 15), "REPLACE")
            assert as_dict(node.call("HGETALL", "r")) == expected
        for wrong in listpack(0, 1), listpack(0, 1, 2, 3):
            says(node.ask("RESTORE", "bad", 0, payload(b"\x1d" + template + wrong, 15)), "Bad data format")

    path_hash = length(1) + string("path") + length(1) + string("f") + string("v")
    says(load_dump(node, b"VALKEY081", b"\x17\1t" + path_hash + b"\0\5after\1v", 1), "'t' of database 0 is a Valkey path hash")
    assert node.call("GET", "after") == "v"
    says(node.ask("RESTORE", "t", 0, payload(b"\x17" + path_hash, 81)), "path hash")
    node.call("RESTORE", "t", 0, payload(b"\0\1v", 81))
    says(load_dump(node, b"VCS\1\1\0\1\x04\x22\x4d\x18", b"", 1), "LZ4", "rdbcompression")


def a_function_library_becomes_a_command(processes):
    peer = Redis(processes).start()
    library = "#!lua name=l\nredis.register_function('f', function() return 7 end)"
    for _ in range(2):
        load_dump(peer, b"REDIS0010", b"\0\1k\1v\xf5" + string(library), 0)
    assert peer.pipeline("FCALL f 0", "GET k") == [7, "v"]


def dump_refuses_a_stream_that_would_crash_its_reader(node):
    node.start(FAST)
    for size in 16377, 16378, 16379, 2097146:
        for entry in ["f", "x" * size], ["x" * size, "v"]:
            node.pipeline("DEL s", "XADD s 1-1 a b", ["XADD", "s", "2-1", *entry])
            assert ("dabbawal export" in node.ask("DUMP", "s")) == (size in (16378, 2097146)), size


def linked_hashes_refuse_field_ttls(node):
    node.start(FAST).admin("DW.MERGE", "NAME", "near")
    node.pipeline("HSET both:h a 1 b 2", f"HSETEX plain PXAT {FAR_MS} FIELDS 1 a 1", f"HSETEX old:h PXAT {FAR_MS} FIELDS 1 a 1")
    link = ["DW.LINK", "ADD", "far", node.address, "PREFIX"]
    for prefix in "both:", "old:":
        node.admin("DW.MERGE", "SET", prefix, "hash")
    says(node.ask(*link, "old:"), "fields cannot have a TTL")
    node.admin(*link, "both:")
    for command in "HEXPIRE both:h 900 FIELDS 1 a", "HSETEX both:h EX 900 FIELDS 1 c 1", "HGETEX both:h EX 900 FIELDS 1 a", "COPY plain both:c":
        says(node.ask(*command.split()), "fields cannot have a TTL")
    assert node.pipeline("HSETEX both:h FIELDS 1 c 3", "HGETDEL both:h FIELDS 1 a", "HEXPIRE both:h 0 FIELDS 1 b") == [1, ["1"], [2]]
    assert state(node, "both:h") == {"c": ("3", -1)}


def eviction_prefers_a_hash_whose_fields_all_expire(node):
    client = node.start(FAST, "--max-bytes", "1MiB").connect()
    client.pipeline(*(["SET", f"keep{i}", "x" * 1000] for i in range(500)))
    client.pipeline(*(["HSETEX", f"h{i}", "EX", 5000, "FIELDS", 1, "f", "x" * 1000] for i in range(1000)))
    await_("the eviction", lambda: client.call("DBSIZE") < 1100)
    assert len(client.call("KEYS", "keep*")) == 500


play(eviction_prefers_a_hash_whose_fields_all_expire, a_long_transaction_removes_expiring_fields_once, replies_equal_valkeys,
     expired_fields_are_invisible_before_their_removal, the_primary_removes_expired_fields,
     a_new_primary_finds_the_expired_fields, a_long_write_does_not_bring_back_expired_fields, the_router_and_tokens_work,
     time_stands_still_for_the_fields_of_a_long_script, a_restore_skips_a_hash_whose_fields_have_expired,
     a_replay_keeps_the_times_and_spares_hyperloglogs, exports_and_diff_keep_the_times, restored_keys_keep_the_times,
     a_follower_hides_fields_without_its_primary, the_files_of_real_servers_keep_the_times,
     an_append_only_file_may_renew_a_field_whose_time_has_passed, dumps_of_the_newest_servers_load_or_name_the_cause,
     a_function_library_becomes_a_command, dump_refuses_a_stream_that_would_crash_its_reader, linked_hashes_refuse_field_ttls)
