"""Tests TTLs that linked clusters change and reach concurrently.   usage: ttl_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import itertools
import shutil
import sys
import time

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from linked import apart, await_disconnected, await_replies, conflicts, declare, exchange, link, link_both_ways, set_up
from markers import deliver, pull
from nodes import dabbawal, faked_clock
from processes import await_
from scenes import play, says

LATER = 4_000_000_000


def expire_now(node, *keys):
    """Returns once the sweep has deleted them."""
    before = node.redis.info("stats")["expired_keys"]
    for key in keys:
        node.call("PEXPIRE", key, 1)
    await_("the sweep", lambda: node.redis.info("stats")["expired_keys"] >= before + len(keys))


def follow_clock_of(node, other):
    """The node's next writes are then later than the other's earlier ones."""
    seconds, microseconds = map(int, other.call("TIME"))
    await_("the clock", lambda: tuple(map(int, node.call("TIME"))) > (seconds + 1, microseconds))


def a_touch_changes_only_the_version_that_it_saw(a, b):
    link(a, b)
    a.pipeline(*[f"SET {key} old EX 600" for key in ("out", "changed", "kept", "same")], "SET count 5 EX 600")
    with apart(a, b):
        a.pipeline("DEL out same", f"SET changed new EXAT {LATER}", "SET count 7")
        follow_clock_of(b, a)
        b.pipeline("EXPIRE out 900", "GETEX changed EX 900", "PERSIST kept", "SET same old EX 900", "EXPIRE count 900")
    await_replies((a, b), ["MGET out changed kept same count", "EXPIRETIME changed", "TTL kept", "TTL count"],
                  [[None, "new", "old", "old", "7"], LATER, -1, -1])
    assert sorted((c["key"], c["value"]) for c in conflicts(a)) == [("out", "a TTL change in n2")]


def a_ttl_change_that_loses_to_a_shorter_one_is_logged(a, b):
    keys = ["cart", "count", "session", "tags"]
    link(a, b)
    a.pipeline("HSET cart tea 1", "INCR count", "SET session 1", "SADD tags x", "SET similar 1", "SET later 1", "SET in-turn 1", "SET short 1",
               *[("EXPIRE", key, 5000) for key in keys])
    with apart(a, b):
        a.pipeline("PERSIST cart", "EXPIRE count 9000", "PERSIST session", "EXPIRE tags 9000", "EXPIRE similar 1030", "EXPIRE later 900")
        a.pipeline("HSET cart:new tea 1", "INCR count:new", "EXPIRE short 30")
        b.call("DEL", "short")
        follow_clock_of(b, a)
        b.pipeline("HSET cart:new rice 1", "INCR count:new", *[("EXPIRE", key, 1000) for key in (*keys, "similar", "later", "cart:new", "count:new")])
    for node, seconds in ((a, 9000), (b, 1000)):
        node.call("EXPIRE", "in-turn", seconds)
        exchange(a, b)
    logged = conflicts(a) + conflicts(b)
    assert sorted({c["key"] for c in logged}) == keys and len(logged) <= 2 * len(keys), logged
    assert {(c["value"], c["is_description"]) for c in logged} == {("a TTL change in n1", 1)}


def the_last_write_wins_again_once_a_fast_clock_is_gone(a, b, fast):
    link(a, b)
    fast.env = faked_clock(FAKETIME="+1d")
    set_up(fast)
    pull(a, fast)
    deliver(fast, a, b)
    exchange(a, b)
    shutil.rmtree(fast.kill().dir)
    fast.env = {}
    set_up(fast)
    deliver(declare(fast, a), a)

    def last_write_wins(key):
        with apart(a, b):
            a.pipeline(*[("SET", key, "first")] * 100)  # they advance the counter of a clock that stands still
            follow_clock_of(b, a)
            b.set(key, "last")
        return a.call("GET", key) == "last" and conflicts(a)[-1]["winner_ms"] < (time.time() + 3600) * 1000

    keys = itertools.count()
    await_("the shared time to return", lambda: last_write_wins(f"session:{next(keys)}"))


def a_longer_ttl_undoes_a_concurrent_expiry(a, b):
    keys = "session", "count", "count:set", "cart", "tags", "board", "cart:large"
    link(a, b)
    a.pipeline("SET session user", "INCRBY count 100", "SET count:set 10", "INCR count:set", "HSET cart tea 1", "HINCRBY cart rice 2", "SADD tags x",
               "ZINCRBY board 1.5 asha", ("HSET", "cart:large", *[n // 2 for n in range(6000)]), "SET gone 1", "HSET cart:gone f 1")
    with apart(a, b):
        expire_now(b, *keys, "gone", "cart:gone")
        follow_clock_of(a, b)
        a.pipeline(*[("EXPIREAT", key, LATER) for key in keys], "INCRBY count 5")
    await_replies((a, b), ["MGET session count count:set", "HMGET cart tea rice", "SMEMBERS tags", "ZSCORE board asha", "HLEN cart:large",
                           "EXISTS gone cart:gone", *[("EXPIRETIME", key) for key in keys]],
                  [["user", "105", "11"], ["1", "2"], ["x"], "1.5", 3000, 0, *[LATER] * len(keys)])


def a_collection_that_exceeds_a_commit_expires(a, b):
    link(a, b)
    for part in range(6):
        a.call("SADD", "tags", *[f"{part}-{n}" + "x" * 60_000 for n in range(100)])
    with apart(a, b):
        expire_now(a, "tags")
    assert b.call("SADD", "tags", "new") == b.call("SCARD", "tags") == 1


def a_key_that_begins_again_has_nothing_of_the_expired_one(a, b):
    link(a, b)
    a.pipeline("INCRBY count 100", "HINCRBY cart tea 5", "HSET cart old 1")
    with apart(a, b):
        expire_now(a, "count", "cart")
    b.pipeline("INCR count", "HINCRBY cart tea 1")
    await_replies((a, b), ["GET count", "HGETALL cart", "TTL count", "TTL cart"], ["1", ["tea", "1"], -1, -1])


def steps_that_a_new_start_has_cancelled_are_logged(a, b):
    link(a, b)
    a.call("INCRBY", "count", 100)
    with apart(a, b):
        expire_now(b, "count")
        b.call("INCR", "count")
        follow_clock_of(a, b)
        a.pipeline(f"EXPIREAT count {LATER}", "INCRBY count 5")
    await_replies((a, b), ["GET count", "EXPIRETIME count"], ["6", LATER])
    lost, = conflicts(a)
    assert lost["is_description"] and "100" in lost["value"], lost
    says(dabbawal("conflicts", "restore", a.resp, lost["id"], code=1), "by hand")


def a_field_or_score_that_loses_some_steps_logs_only_those(a, b):
    link(a, b)
    a.pipeline("HINCRBY cart tea 10", "ZINCRBY board 1.5 asha")
    with apart(a, b):
        expire_now(b, "cart", "board")
        b.pipeline("HINCRBY cart tea 1", "ZINCRBY board 1 asha")
        follow_clock_of(a, b)
        a.pipeline(f"EXPIREAT cart {LATER}", f"EXPIREAT board {LATER}", "HINCRBY cart tea 100", "ZINCRBY board 100 asha")
    await_replies((a, b), ["HGET cart tea", "ZSCORE board asha"], ["101", "101"])
    assert sorted((lost["key"], lost["value"]) for lost in conflicts(a)) == [
        ("board", "increments of 1.5 in total"), ("cart", "increments of 10 in total")], conflicts(a)


def concurrent_steps_keep_their_ttl(a, b):
    link(a, b)
    a.pipeline("INCR count:reset", f"EXPIREAT count:reset {LATER}", "HSET cart f 1", f"EXPIREAT cart {LATER}")
    with apart(a, b):
        b.pipeline("INCRBY count:reset 5", "HSET cart g 2", "INCR count:new", f"EXPIREAT count:new {LATER}")
        follow_clock_of(a, b)
        a.pipeline("DEL count:reset cart", "INCR count:new")
    await_replies((a, b), ["MGET count:reset count:new", "HGETALL cart", *[f"EXPIRETIME {key}" for key in ("count:reset", "count:new", "cart")]],
                  [["5", "2"], ["g", "2"], LATER, LATER, LATER])


def restart_with_clock(node, offset):
    node.stop().env = faked_clock(FAKETIME=offset)
    node.start()


def fill_with_ttl(node, seconds):
    node.pipeline("HSET cart tea 1", "ZADD board 2.5 ravi", "INCRBY count 7", *[f"EXPIRE {key} {seconds}" for key in ("cart", "board", "count")])


def a_fast_clock_cannot_start_a_key_again(a, b):
    link(a, b)
    fill_with_ttl(b, 1800)
    b.pipeline("HSET cart:paid tea 1", "EXPIRE cart:paid 1800", "DEL cart:paid")
    a.pipeline("RPUSH own:jobs mail", "INCRBY own:balance 500", "EXPIRE own:jobs 1800", "EXPIRE own:balance 1800")
    exchange(a, b)
    restart_with_clock(a, "+1h")
    exchange(a, b)
    for command in ("HSET cart rice 3", "ZADD board 1 asha", "INCR count", "RPUSH own:jobs bill", "INCR own:balance", "INCRBYFLOAT own:balance 1.5"):
        says(a.ask(*command.split()), "seconds behind")
    exchange(a, b)
    assert b.pipeline("HKEYS cart", "ZRANGE board 0 -1", "GET count", "LRANGE own:jobs 0 -1", "GET own:balance") == [
        ["tea"], ["ravi"], "7", ["mail"], "500"]
    assert a.call("HSET", "cart:paid", "rice", 3) == 1
    # A TTL that the fast cluster has set for its own key ends on time.
    a.pipeline("INCRBY count:own 5", "HSET cart:own tea 1")
    exchange(a, b)
    a.pipeline("PEXPIRE count:own 1", "PEXPIRE cart:own 1")
    await_("the expiry", lambda: not a.call("EXISTS", "count:own", "cart:own"))
    a.pipeline("INCR count:own", "HSET cart:own rice 3")
    exchange(a, b)
    await_replies((a, b), ["GET count:own", "HKEYS cart:own"], ["1", ["rice"]])
    assert not conflicts(a) + conflicts(b)
    b.stop()
    a.call("DW.LINK", "REMOVE", b.name)
    await_("the write without the slower clock", lambda: "seconds behind" not in str(a.ask("INCR", "count")))


def a_fast_clock_deletes_no_key_whose_time_has_not_come(a, b):
    link(a, b)
    fill_with_ttl(b, 1800)
    b.pipeline("SET session 1", "SET over 1", "SET ended 1", "SET lock 1 EX 1800", "SET replaced 1 EX 1800", "HSET cart:kept tea 1")
    a.pipeline("ZADD board:new 1 new", "SADD own:new new", "SADD own:set old", "EXPIRE own:set 1800")
    exchange(a, b)
    restart_with_clock(a, "+1h")
    exchange(a, b)
    soon, dump = int(time.time()) + 1200, a.redis.dump("cart:kept")
    for command in (("EXPIREAT", "session", soon), ("SET", "session", 2, "EXAT", soon), ("GETEX", "session", "EXAT", soon),
                    ("EXPIREAT", "cart:kept", soon), ("RESTORE", "cart:kept", soon * 1000, dump, "REPLACE", "ABSTTL"),
                    ("SET", "count", 0, "NX", "EX", 600), ("SET", "lock", 2, "NX"), ("APPEND", "lock", 2),
                    ("ZUNIONSTORE", "board", 2, "board", "board:new"), ("SUNIONSTORE", "own:set", "own:set", "own:new")):
        says(a.ask(*command), "seconds behind")
    assert a.pipeline("EXPIRE over -1", ("EXPIREAT", "ended", int(time.time())), "SET replaced 2") == [1, 1, "OK"]
    exchange(a, b)
    assert b.pipeline("MGET session count lock over ended replaced", "HGET cart:kept tea") == [["1", "7", "1", None, None, "2"], "1"]


def a_slow_clock_cannot_end_the_keys_of_others(a, b):
    a.env = faked_clock(FAKETIME="-1h")
    link(a, b)
    fill_with_ttl(b, 1800)
    b.pipeline("SET session 1 EX 1800", "SET plain 1", "INCR count:plain", "HSET cart:plain tea 1", ("SADD", "tags", *range(3000)))
    a.call("HSET", "cart:plain", "milk", 1)
    exchange(a, b)
    keys = "session", "plain", "cart", "board", "count", "count:plain", "cart:plain", "tags"
    for key in keys:
        says(a.ask("EXPIRE", key, 600), "seconds ahead")
    a.pipeline("SET mine 1", "INCR count:mine", "HINCRBY cart:mine tea 1")
    assert a.pipeline("EXPIRE session 7200", "EXPIRE mine 600", "EXPIRE count:mine 600", "EXPIRE cart:mine 600") == [1] * 4
    exchange(a, b)
    assert b.call("EXISTS", *keys) == len(keys)


def a_delete_reaches_a_key_that_only_a_fast_clock_hides(a, b):
    keys = "session", "cart", "board", "count"
    link(a, b)
    fill_with_ttl(b, 1800)
    b.pipeline("SET session 1 EX 1800", "SET token 1 EX 1800", ("SADD", "tags", *range(3000)), "EXPIRE tags 1800")
    exchange(a, b)
    restart_with_clock(a, "+1h")
    exchange(a, b)
    assert a.pipeline("GETDEL token", ("DEL", *keys), "DEL tags") == [None, 0, 0]  # the last one needs a worker
    exchange(a, b)
    assert b.call("EXISTS", *keys, "tags") == 0
    assert b.call("GETDEL", "token") == "1"  # no client has received it before


def a_logout_after_the_expiry_wins_over_a_touch(a, b):
    keys = "session", "count", "kept"
    link(a, b)
    a.pipeline("SET session 1", "INCR count", "SET kept 1")
    with apart(a, b):
        expire_now(a, *keys)
        assert a.call("DEL", "session", "count") == 0
        follow_clock_of(b, a)
        b.pipeline(*[("EXPIRE", key, 900) for key in keys])
    await_replies((a, b), [("MGET", *keys)], [[None, None, "1"]])
    assert b.call("DEL", "never", "own:never") == 0


def a_clock_that_is_fast_when_the_first_link_is_added_deletes_nothing(a, b):
    b.env = faked_clock(FAKETIME="+1h")
    set_up(a, b)
    a.call("SET", "s:session", 1, "EX", 1800)
    for puller, source in ((a, b), (b, a)):
        dabbawal("link", "add", puller.resp, source.name, source.resp, "--prefix", "s:")
        deliver(source, puller, prefix="s:")
    b.set("unlinked", 1)
    expire_now(b, "unlinked")  # the sweep has then seen the session too
    deliver(b, a, prefix="s:")
    assert a.call("GET", "s:session") == "1"


def start_again_before_the_clocks_are_measured(a, b, meanwhile):
    link(a, b)
    fill_with_ttl(a, 1800)
    a.pipeline("SET count:set 100 EX 1800", "HINCRBY cart salt 5", "ZINCRBY board 40 meena")
    with apart(a, b):
        restart_with_clock(b, "+1h")
        b.pipeline("HSET cart rice 3", "ZADD board 1 asha", "INCR count", "INCR count:set", "HINCRBY cart salt 1", "ZINCRBY board 2 meena")
        meanwhile()
    await_replies((a, b), ["HMGET cart tea rice", "ZRANGE board 0 -1", "GET count"], [["1", "3"], ["asha", "meena", "ravi"], "1"])
    assert sorted((lost["key"], lost["value"]) for lost in conflicts(a)) == [
        ("board", "40"), ("cart", "5"), ("count", "7"), ("count:set", "100")], conflicts(a)


def a_stream_undoes_an_early_expiry(a, b):
    start_again_before_the_clocks_are_measured(a, b, lambda: None)


def a_snapshot_undoes_an_early_expiry(a, b):
    def add_link_again():
        a.call("DW.LINK", "REMOVE", b.name)
        pull(a, b)

    start_again_before_the_clocks_are_measured(a, b, add_link_again)


def a_clock_that_no_link_has_confirmed_replaces_no_key(a, b):
    link(a, b)
    a.pipeline("RPUSH own:jobs mail", "EXPIRE own:jobs 1800", "SET own:balance 500 EX 1800", "SET note old EX 1800", "SET plain 1",
               "SET own:deleted 1 EX 1800", "SET own:lock 1 EX 30")
    with apart(a, b):
        for _ in range(2):  # the second start follows commits with the wrong time
            restart_with_clock(a, "+1h")
            a.call("CONFIG", "SET", "ack-timeout", 60_000)
            for command in ("RPUSH own:jobs bill", "INCR own:balance", "APPEND note new", f"EXPIREAT plain {int(time.time()) + 1800}"):
                says(a.ask(*command.split()), "CONFLICT", "no link has confirmed")
        assert a.pipeline("DEL own:deleted", "INCR own:deleted", "SET own:lock 2 NX", "INCR own:new") == [0, 1, "OK", 1]
    assert b.pipeline("LRANGE own:jobs 0 -1", "MGET own:balance note plain") == [["mail"], ["500", "old", "1"]]


def a_write_after_a_long_stop_waits_until_a_link_confirms_the_clock(a, b):
    link(a, b)
    a.pipeline("SET own:balance 500 EX 1800", "SET plain 1")
    with apart(a, b):
        for node in b, a:
            restart_with_clock(node, "+1h")
        a.call("CONFIG", "SET", "ack-timeout", 60_000)
        clients = a.connect(), a.connect()
        clients[0].send("INCR own:balance")
        clients[1].send("MULTI", f"EXPIREAT plain {int(time.time()) + 1800}", "EXEC")
    assert clients[0].reply() == 1
    assert [clients[1].reply() for _ in range(3)] == ["OK", "QUEUED", [1]]


def a_frozen_clock_does_not_undo_an_expiry(a, b, restored):
    link(a, b)
    a.pipeline("HSET cart old 1", "EXPIRE cart 1800")
    exchange(a, b)
    a.call("DW.LINK", "REMOVE", b.name)
    dabbawal("backup", url := f"file://{a.processes.dir}/archive", "--from", a.resp)
    a.kill()
    restart_with_clock(b, "+1h")
    b.call("HSET", "cart", "new", 1)
    dabbawal("restore", url, restored.dir)
    pull(restored.start(), b)
    assert restored.call("HKEYS", "cart") == ["new"]


def both_report_a_cluster_that_keeps_the_time_of_a_corrected_clock(a, b):
    link(a, b)
    a.call("SET", "session", 1, "EX", 600)
    exchange(a, b)
    restart_with_clock(b, "+1h")
    b.set("key", 1)
    restart_with_clock(b, "+0")
    for node in (a, b):
        await_("the finding", lambda node=node: "link-clock" in dabbawal("status", node.resp, "--json", code=None))
    says(dabbawal("diff", a.resp, b.resp, "--prefix", "session"), "1 more keys have expired on only one side")


def a_cluster_with_a_fast_clock_passes_a_collection_on(a, b, c):
    link(a, b)
    a.pipeline(("RPUSH", "own:list", *range(100)), "EXPIRE own:list 1800")
    exchange(a, b)
    restart_with_clock(b, "+1h")
    exchange(a, b)
    set_up(c)
    link_both_ways(b, c)
    exchange(b, c)
    assert [node.call("LLEN", "own:list") for node in (a, b, c)] == [100, 0, 100]


def a_frozen_clock_gives_no_linked_key_a_ttl(a, b, restored):
    link(a, b)
    a.call("SET", "old", 1, "EX", 1800)
    dabbawal("backup", url := f"file://{a.processes.dir}/archive", "--from", a.resp)
    await_disconnected(a.kill(), b)
    dabbawal("restore", url, restored.dir)
    restored.start().pipeline("SET plain 1", "HSET cart tea 1")
    for command in ("SET session 1 EX 60", "EXPIRE plain 60", "EXPIRE cart 60"):
        says(restored.ask(*command.split()), "dabbawal go-on")
    dabbawal("link", "replace", restored.resp, a.name, b.resp)
    restored.call("SET", "session", 1, "EX", 60)
    await_replies([b], ["MGET session plain"], [["1", "1"]])


play(a_clock_that_no_link_has_confirmed_replaces_no_key, a_write_after_a_long_stop_waits_until_a_link_confirms_the_clock,
     a_ttl_change_that_loses_to_a_shorter_one_is_logged, the_last_write_wins_again_once_a_fast_clock_is_gone,
     a_field_or_score_that_loses_some_steps_logs_only_those,
     a_fast_clock_deletes_no_key_whose_time_has_not_come, a_slow_clock_cannot_end_the_keys_of_others,
     a_delete_reaches_a_key_that_only_a_fast_clock_hides, a_logout_after_the_expiry_wins_over_a_touch,
     both_report_a_cluster_that_keeps_the_time_of_a_corrected_clock,
     a_fast_clock_cannot_start_a_key_again, a_stream_undoes_an_early_expiry, a_snapshot_undoes_an_early_expiry,
     a_clock_that_is_fast_when_the_first_link_is_added_deletes_nothing, a_frozen_clock_does_not_undo_an_expiry,
     a_cluster_with_a_fast_clock_passes_a_collection_on, a_frozen_clock_gives_no_linked_key_a_ttl,
     a_touch_changes_only_the_version_that_it_saw, a_longer_ttl_undoes_a_concurrent_expiry, a_key_that_begins_again_has_nothing_of_the_expired_one,
     a_collection_that_exceeds_a_commit_expires, steps_that_a_new_start_has_cancelled_are_logged, concurrent_steps_keep_their_ttl)
