"""Tests linked hashes and sorted sets, and collections with a home.   usage: data_types_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan tsan coverage

import random
import re
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from linked import apart, await_replies, conflicts, deliver, exchange, link, link_both_ways, links, pull, set_up
from nodes import dabbawal
from processes import await_
from redis_data import contents
from replays import diverge
from scenes import play, says


def increments_of_fields_and_scores_add_up(a, b):
    link(a, b)
    a.pipeline("HSET cart tea 10 note 1", "ZADD board 100 asha 1 kept 1 removed 1 contested")
    with apart(a, b):
        for node in (a, b):
            node.pipeline("HINCRBY cart tea 2", "HINCRBY cart new -1", "ZINCRBY board 0.5 asha", "ZADD board INCR 3 ravi")
        a.pipeline("ZADD board 1 kept", "ZADD board 2 contested", "HINCRBY cart note 4")
        b.pipeline("ZREM board kept removed", "ZADD board 3 contested", "HSET cart note text")
    await_replies((a, b), ["HMGET cart tea new note", "ZMSCORE board asha ravi kept removed"], [["14", "-2", "text"], ["101", "6", "1", None]])
    lost = {conflict["field"]: conflict for conflict in conflicts(a)}
    assert lost["note"]["is_description"] and {lost["contested"]["value"], a.call("ZSCORE", "board", "contested")} == {"2", "3"}, lost
    dabbawal("conflicts", "restore", a.resp, lost["contested"]["id"])
    await_replies((a, b), ["ZSCORE board contested"], [lost["contested"]["value"]])


def an_increment_adds_to_a_value_that_is_older_than_the_link(a, b):
    """The other keys get their records first, which usually takes longer than the pipeline."""
    set_up(a, b)
    for node in (a, b):
        node.pipeline("HSET cart f 100", "ZADD board 100 m")
    a.pipeline(*[("SET", f"a{n}", 1) for n in range(5000)])
    a.pipeline(("DW.LINK", "ADD", b.name, b.address), "HINCRBY cart f 1", "ZINCRBY board 1 m")
    pull(b, a)
    exchange(a, b)
    await_replies((a, b), ["HGET cart f", "ZSCORE board m"], ["101", "101"])


def all_clusters_round_a_score_alike(a, b):
    draw = random.Random(1)
    link(a, b)
    for _ in range(3):
        with apart(a, b):
            for node in (a, b):
                node.pipeline(*[("ZINCRBY", "board", draw.choice((0.1, -99.9, 100, 1e-9, 1e15)), draw.randrange(20)) for _ in range(200)])
        assert a.call("ZRANGE", "board", 0, -1, "WITHSCORES") == b.call("ZRANGE", "board", 0, -1, "WITHSCORES")
    a.call("ZINCRBY", "board", "inf", 1)
    await_replies((a, b), ["ZSCORE board 1"], ["inf"])
    assert not conflicts(a)


def random_command(draw):
    def some():
        return [draw.choice((draw.randrange(300), "x" * 300 + str(draw.randrange(9)))) for _ in range(draw.choice((1, 3, 90)))]

    def pairs():
        return [word for member in some() for word in (draw.randrange(50), member)]

    h, li, s, z, x = (f"own:{kind}{draw.randrange(2)}" for kind in "hlszx")
    key = draw.choice((h, li, s, z, x))
    other = key[:-1] + str(draw.randrange(2))
    return draw.choice((
        ("HSET", h, *pairs()[::-1]), ("HDEL", h, *some()), ("HINCRBYFLOAT", h, "sum", 0.1), ("RPUSH", li, *some()), ("LPOP", li, draw.randrange(40)),
        ("LREM", li, 0, 7), ("LTRIM", li, 2, -3), ("LMOVE", li, "own:l0", "LEFT", "RIGHT"), ("SADD", s, *some()), ("SPOP", s, 9),
        ("SUNIONSTORE", s, "own:s0", "own:s1"), ("ZADD", z, *pairs()), ("ZPOPMIN", z, 5), ("ZREMRANGEBYSCORE", z, 5, 20),
        ("XADD", x, "*", "f", *some()[:1]), ("XADD", x, "MAXLEN", 20, "*", "f", "v"), ("XGROUP", "CREATE", x, "g", 0, "MKSTREAM"),
        ("XREADGROUP", "GROUP", "g", "c", "COUNT", 3, "STREAMS", x, ">"),
        draw.choice((("DEL", key), ("RENAME", key, other), ("COPY", key, other, "REPLACE"), ("EXPIRE", key, 9999), ("PERSIST", key)))))


def assert_same(home, *others):
    deliver(home, *others)
    assert all(contents(other.resp) == contents(home.resp) for other in others)


def a_home_holds_every_type(a, b, c):
    """The changes reach c through b, which is stopped for a while and so merges many at once."""
    draw = random.Random(2)
    link(b, a, c)
    with a.connect() as client:
        for round_ in range(6):
            if round_ % 2:
                b.call("DW.LINK", "PAUSE", "n1")
            for _ in range(40):
                commands = [random_command(draw) for _ in range(draw.choice((1, 1, 4)))]
                for command in commands if len(commands) == 1 else [("MULTI",), *commands, ("EXEC",)]:
                    client.ask(*command)
            b.call("DW.LINK", "RESUME", "n1")
            assert_same(a, b, c)
    says(c.ask("RPUSH", "own:l0", 1), "NOTHOME")
    says(dabbawal("merge", "set", a.resp, "own", "lww", code=1), "cannot merge it")
    assert links(c)["n2"]["snapshots"] == 1


def only_the_home_lets_a_write_wait_for_a_key(a, b):
    link(a, b)
    a.call("XGROUP", "CREATE", "own:stream", "workers", "$", "MKSTREAM")
    a.call("XGROUP", "CREATECONSUMER", "own:stream", "workers", "asha")
    deliver(a, b)
    for command in ("BLPOP own:jobs 1", "BRPOP other own:jobs 1", "BZMPOP 1 1 own:jobs MIN", "BRPOPLPUSH other own:jobs 1",
                    "XREADGROUP GROUP workers asha BLOCK 1000 STREAMS own:stream >"):
        says(str(b.ask(*command.split())), "NOTHOME", "the cluster n1")
    assert b.pipeline("XREAD BLOCK 1 STREAMS own:stream $", "BLPOP other 0.001") == [None, None]

    with a.connect() as leaving, a.connect() as staying:
        leaving.send("BLPOP own:jobs 10")
        staying.send("BLPOP own:local:jobs 0")
        await_("the workers to wait", lambda: len(re.findall("flags=b .*cmd=blpop", a.call("CLIENT", "LIST"))) == 2)
        for node in (a, b):
            node.call("DW.MERGE", "SET", "own:local:", "home:n1")
        a.call("DW.MERGE", "SET", "own", "home:n2")
        says(leaving.raw().decode(), "NOTHOME", "the cluster n2")
        a.call("RPUSH", "own:local:jobs", "job")
        assert staying.reply() == ["own:local:jobs", "job"]


def large_collections_are_copied_in_parts(a, b, c):
    set_up(a, b, c)
    a.pipeline(("RPUSH", "own:list", *[f"{n:200}" for n in range(20_000)]), ("SADD", "own:set", *range(10_000)), "SET own:between 1")
    link_both_ways(a, b)
    pull(c, b)
    connections = links(b)["n1"]["connections"]
    a.pipeline("RENAME own:set own:renamed", "SADD own:renamed new")
    deliver(a, b)
    assert links(b)["n1"]["connections"] == connections
    a.pipeline("COPY own:list own:copy", "LPOP own:copy")
    assert_same(a, b, c)
    received = links(b)["n1"]["received_bytes"]
    a.call("RPUSH", "own:list", "one more")
    deliver(a, b)
    assert links(b)["n1"]["received_bytes"] - received < 20_000


def after_a_forced_move_the_whole_collection_of_the_new_home_wins(a, b):
    link(a, b)
    a.pipeline(("RPUSH", "own:both", *range(100)), "RPUSH own:old 1")
    with apart(a, b):
        dabbawal("merge", "set", b.resp, "own", "home:n2", "--force")
        b.call("RPUSH", "own:both", "new")
        a.pipeline("LPOP own:both 30", "RPUSH own:old 2")
    await_replies((a, b), ["LLEN own:both", "LINDEX own:both -1", "LRANGE own:old 0 -1"], [101, "new", ["1", "2"]])
    assert [conflict["value"] for conflict in conflicts(a)] == ["a list with 70 elements"]
    b.call("LPOP", "own:both")
    exchange(a, b)
    assert a.call("LINDEX", "own:both", 0) == "1"


def after_a_forced_move_a_refund_of_the_old_home_undoes_no_payment(a, b):
    link(a, b)
    a.call("SET", "own:balance", 500)
    reservation = a.call("DW.TOKEN")
    a.call("DW.RESERVE", reservation, "own:balance", 60, 600_000)
    with apart(a, b):
        dabbawal("merge", "set", b.resp, "own", "home:n2", "--force")
        assert b.call("DECRBY", "own:balance", 400) == 40
        paid = b.call("TIME")
        await_("a later time", lambda: int(a.call("TIME")[0]) > int(paid[0]))
        a.call("DW.CANCEL", reservation)
        b.call("SET", "own:lock", "new", "PX", 1)
        await_("the sweep", lambda: b.redis.info("stats")["expired_keys"])
        a.call("SET", "own:lock", "old")
    await_replies((a, b), ["MGET own:balance own:lock"], [["40", None]])
    assert sorted(conflict["value"] for conflict in conflicts(a)) == ["500", "old"]


def after_a_forced_move_the_new_home_keeps_the_lease_that_it_has_renewed(a, b):
    link(a, b)
    a.pipeline("SET own:taken asha EX 600", "SET own:freed asha EX 600")
    with apart(a, b):
        dabbawal("merge", "set", b.resp, "own", "home:n2", "--force")
        assert b.pipeline("EXPIRE own:taken 9000", "EXPIRE own:freed 9000") == [1, 1]
        a.pipeline("SET own:taken ravi", "DEL own:freed")
    await_replies((a, b), ["MGET own:taken own:freed"], [["asha", "asha"]])
    assert a.call("TTL", "own:taken") > 600 and [conflict["value"] for conflict in conflicts(a)] == ["ravi"]


def a_replay_does_not_repeat_what_a_link_has_brought_back(a, b, successor):
    def write(node):
        node.pipeline(("DW.ONCE", node.call("DW.TOKEN"), "INCR", "count"), "RPUSH own:jobs job", "HINCRBY cart tea 5", "ZINCRBY board 5 asha")
        deliver(node, b)

    link(a.start("--node-id", 1), b)
    file = diverge(a.stop(), successor, write)
    commands, expected = ["LLEN own:jobs", "HGET cart tea", "ZSCORE board asha"], [1, "5", "5"]
    await_replies([successor], commands, expected)
    says(dabbawal("diverged", "replay", file, "--to", successor.resp, code=1), "3 collections have changes", "unless a link has brought them back")
    assert successor.pipeline(*commands) == expected


play(an_increment_adds_to_a_value_that_is_older_than_the_link,
     a_replay_does_not_repeat_what_a_link_has_brought_back, increments_of_fields_and_scores_add_up, all_clusters_round_a_score_alike, a_home_holds_every_type, large_collections_are_copied_in_parts,
     after_a_forced_move_a_refund_of_the_old_home_undoes_no_payment, after_a_forced_move_the_new_home_keeps_the_lease_that_it_has_renewed,
     after_a_forced_move_the_whole_collection_of_the_new_home_wins, only_the_home_lets_a_write_wait_for_a_key)
