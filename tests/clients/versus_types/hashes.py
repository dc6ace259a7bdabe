"""Hash commands."""

from versus_replies import any_order, pairs_in_any_order

COMPARE = {b"HGETALL": pairs_in_any_order, b"HKEYS": any_order, b"HVALS": any_order}


def with_values(g, fields):
    return [word for field in fields for word in (field, g.whole() if g.r.random() < 0.5 else g.value())]


def fill(g, key):
    return [[b"HSET", key, *with_values(g, g.members(g.size()))]]


def contents(key):
    return [[b"HGETALL", key]]


def command(g):
    k, f, r = g.key(), g.member(), g.r
    return r.choice([
        *2 * [lambda: [r.choice([b"HSET", b"HSET", b"HMSET"]), k, *with_values(g, g.members())], lambda: [b"HDEL", k, *g.members()],
              lambda: [r.choice([b"HGET", b"HEXISTS", b"HSTRLEN"]), k, f], lambda: [r.choice([b"HGETALL", b"HKEYS", b"HVALS", b"HLEN"]), k]],
        lambda: [b"HSETNX", k, f, g.value()], lambda: [b"HMGET", k, *g.members()], lambda: [b"HINCRBY", k, f, g.whole()],
        lambda: [b"HINCRBYFLOAT", k, f, g.any_of(g.REAL, g.REAL, g.WHOLE, g.ODD)], lambda: [b"HDEL", k, *g.members(g.size())],
    ])()
