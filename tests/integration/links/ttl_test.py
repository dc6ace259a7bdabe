"""Tests TTLs that linked clusters change and reach concurrently.   usage: ttl_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from linked import apart, await_replies, conflicts, link
from nodes import dabbawal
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
    assert not conflicts(a)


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


def concurrent_steps_keep_their_ttl(a, b):
    link(a, b)
    a.pipeline("INCR count:reset", f"EXPIREAT count:reset {LATER}", "HSET cart f 1", f"EXPIREAT cart {LATER}")
    with apart(a, b):
        b.pipeline("INCRBY count:reset 5", "HSET cart g 2", "INCR count:new", f"EXPIREAT count:new {LATER}")
        follow_clock_of(a, b)
        a.pipeline("DEL count:reset cart", "INCR count:new")
    await_replies((a, b), ["MGET count:reset count:new", "HGETALL cart", *[f"EXPIRETIME {key}" for key in ("count:reset", "count:new", "cart")]],
                  [["5", "2"], ["g", "2"], LATER, LATER, LATER])


play(a_touch_changes_only_the_version_that_it_saw, a_longer_ttl_undoes_a_concurrent_expiry, a_key_that_begins_again_has_nothing_of_the_expired_one,
     a_collection_that_exceeds_a_commit_expires, steps_that_a_new_start_has_cancelled_are_logged, concurrent_steps_keep_their_ttl)
