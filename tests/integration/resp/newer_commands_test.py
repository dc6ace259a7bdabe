"""Tests what a comparison with Valkey (tests/clients/versus.py) cannot show about HyperLogLogs, geo and streams.

usage: newer_commands_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan coverage

import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import start_cluster
from processes import await_
from scenes import PASSWORD, add_user, has_lua, play, says

HEADER = b"HYLL\1" + bytes(10) + b"\x80"


def group_of(node, key):
    [flat] = node.call("XINFO", "GROUPS", key)
    return dict(zip(flat[::2], flat[1::2], strict=True))


def a_damaged_hyperloglog_is_refused_and_left_unchanged(node):
    node.start()
    node.call("PFADD", "good", "a")
    before = node.call("GET", "good")
    for runs in (b"", b"\x7f", b"\x7f\xfe", b"\x7f\xff\x80", b"\x7f\xfe\x83", b"\x7f\xff" * 140_000 + b"\x83"):
        node.call("SET", "bad", HEADER + runs)
        for command in ("PFADD bad x", "PFCOUNT bad", "PFCOUNT good bad", "PFMERGE bad good", "PFMERGE good bad"):
            says(node.ask(*command.split()), "INVALIDOBJ")
        with node.connect() as client:
            assert client.send("GET bad").reply(binary=True) == HEADER + runs
    assert node.call("GET", "good") == before


def pfcount_caches_its_result_only_where_it_may_write(primary, follower):
    def is_cached():
        return primary.call("GETBIT", "u", 15 * 8) == 0

    start_cluster((primary, follower))
    primary.call("PFADD", "u", "a", "b")
    await_("the count on the follower", lambda: follower.call("PFCOUNT", "u") == 2)
    assert primary.pipeline("SET k v", "PFCOUNT u", "WATCH k", "MULTI", "PFCOUNT u", "EXEC")[-1] == [2] and not is_cached()
    add_user(primary, "root")
    primary.login = ("root", PASSWORD)
    add_user(primary, "reader", "+@read", "+@write", "%R~u", "~k")
    with primary.connect() as reader:
        reader.call("AUTH", "reader", PASSWORD)
        assert reader.pipeline("MULTI", "PFCOUNT u", "SET k v", "EXEC")[-1] == [2, "OK"] and not is_cached()
    assert primary.pipeline("MULTI", "PFCOUNT u", "SET k v", "EXEC")[-1] == [2, "OK"] and is_cached()


def each_key_needs_its_own_permission(node):
    node.start()
    node.pipeline("PFADD r:u a", "GEOADD r:g 1 1 a")
    add_user(node, "root")
    node.login = ("root", PASSWORD)
    add_user(node, "app", "+@read", "+@write", "%R~r:*", "%W~w:*")
    add_user(node, "limited", "+@read", "+@write", "~*", "-@geo", "-@hyperloglog")
    with node.connect() as client:
        client.call("AUTH", "app", PASSWORD)
        client.pipeline("PFMERGE w:u r:u", "MSETEX 2 w:a r:a w:b r:b EX 99", "GEORADIUS r:g 1 1 9 m STORE w:g",
                        "GEOSEARCHSTORE w:g r:g FROMMEMBER a BYRADIUS 9 m", "GEORADIUSBYMEMBER r:g a 9 m STORE r:g STOREDIST w:g")
        for command in ("PFMERGE r:u r:u", "PFMERGE w:u w:v", "PFCOUNT r:u w:u", "MSETEX 2 w:a 1 r:b 2", "DELIFEQ w:a r:a",
                        "GEORADIUS r:g 1 1 9 m STORE w:g STOREDIST r:g", "GEORADIUS r:g 1 1 9 m STORE store", "GEORADIUSBYMEMBER w:g a 9 m",
                        "GEOSEARCHSTORE w:g w:g FROMMEMBER a BYRADIUS 9 m"):
            says(client.ask(*command.split()), "NOPERM")
        client.call("AUTH", "limited", PASSWORD)
        for command in ("GEOPOS r:g a", "PFCOUNT r:u"):
            says(client.ask(*command.split()), "NOPERM")


def writes_have_keyspace_events(node):
    node.start("--notify-keyspace-events", "KA")
    node.call("SET", "upgrades the format", 1, "EX", 9000)
    with node.connect() as listener:
        listener.call("SUBSCRIBE", "__keyspace@0__:k")
        node.pipeline("PFADD k a", "PFADD k a", "PFCOUNT k", "PFMERGE k", "MSETEX 1 k v EX 9000", "DELIFEQ k v", "GEOADD k 1 1 a",
                      "GEOSEARCHSTORE k k FROMMEMBER a BYRADIUS 1 m", "GEORADIUS k 9 9 1 m STORE k")
        expected = ["pfadd", "pfadd", "set", "expire", "del", "zadd", "zrangestore", "del"]
        events = [listener.reply()[2] for _ in expected]
        assert events == expected, events


def the_lag_returns_to_zero_after_unread_entries_were_trimmed(node):
    node.start()
    node.pipeline(*[f"XADD s {n} f v" for n in range(1, 11)], "XGROUP CREATE s g 0", "XREADGROUP GROUP g c COUNT 2 STREAMS s >",
                  "XTRIM s MAXLEN 3", "XREADGROUP GROUP g c STREAMS s >")
    assert (group_of(node, "s")["entries-read"], group_of(node, "s")["lag"]) == (10, 0)


def the_commands_that_redis_sends_to_a_replica_work(node):
    node.start()
    node.pipeline(*[f"XADD s {n} f v" for n in range(1, 10)], "XADD s MAXLEN = 6 LIMIT 1 10-0 f v", "XTRIM s MINID = 7-0 LIMIT 1",
                  "XGROUP CREATE s g 0", *[f"XCLAIM s g c 0 {n}-0 TIME 1000 RETRYCOUNT 1 FORCE JUSTID LASTID {n}-0" for n in (7, 8)])
    assert node.call("XLEN", "s") == 4
    assert [group_of(node, "s")[name] for name in ("pending", "last-delivered-id", "entries-read", "lag")] == [2, "8-0", 8, 2]


def a_poll_creates_its_consumer_and_commits_nothing_else(node):
    def consumers():
        return [dict(zip(flat[::2], flat[1::2], strict=True)) for flat in node.call("XINFO", "CONSUMERS", "s", "g")]

    node.start()
    node.pipeline("XGROUP CREATE s g 0 MKSTREAM", "DW.XRESTORE s g old 1000")
    lsn = node.status()["written_lsn"]
    assert node.call(*"XREADGROUP GROUP g old STREAMS s >".split()) is None and node.status()["written_lsn"] == lsn
    with node.connect() as new:
        new.send(f"DW.ONCE {node.call('DW.TOKEN')} XREADGROUP GROUP g new BLOCK 0 STREAMS s >")
        await_("the new consumer", lambda: len(consumers()) == 2)
        assert consumers()[0]["inactive"] == -1
        node.call("XADD", "s", 1, "f", "v")
        assert new.reply() == [["s", [["1-0", ["f", "v"]]]]] and consumers()[0]["inactive"] >= 0
    if has_lua():
        assert node.call("EVAL", "return redis.call('XREAD', 'BLOCK', 0, 'STREAMS', 's', '$')", 0) is None
        assert node.call("EVAL", "return redis.call('WAIT', 1, 0)", 0) == 0


def transactions_end_as_in_valkey(node):
    node.start()
    node.call("SET", "upgrades the format", 1, "EX", 9000)
    for between, expected in ((["FLUSHALL"], ["PONG"]), (["SET k v", "FLUSHDB"], None)):
        assert node.pipeline("WATCH k", *between, "MULTI", "PING", "EXEC")[-1] == expected


play(a_damaged_hyperloglog_is_refused_and_left_unchanged, pfcount_caches_its_result_only_where_it_may_write, each_key_needs_its_own_permission,
     writes_have_keyspace_events, the_lag_returns_to_zero_after_unread_entries_were_trimmed, the_commands_that_redis_sends_to_a_replica_work,
     a_poll_creates_its_consumer_and_commits_nothing_else, transactions_end_as_in_valkey)
