"""Set commands."""

from versus_replies import any_order

COMPARE = dict.fromkeys([b"SMEMBERS", b"SINTER", b"SUNION", b"SDIFF"], any_order)


def fill(g, key):
    return [[b"SADD", key, *g.members(g.size())]]


def contents(key):
    return [[b"SMEMBERS", key]]


def intersection_count(g):
    keys = g.keys()
    count = b"%d" % len(keys) if g.r.random() < 0.85 else g.r.choice([b"0", b"-1", b"x", b"1", b"7", b"9223372036854775807"])
    options = g.r.choice([[], [], [b"LIMIT", g.whole()], [b"limit", b"2"], [b"LIMIT", b"1", b"LIMIT", b"0"], [b"LIMIT"], [b"nosuch", b"1"]])
    return [b"SINTERCARD", count, *keys, *options]


def command(g):
    k, r = g.key(), g.r
    operator = r.choice([b"SINTER", b"SUNION", b"SDIFF"])
    return r.choice([
        *2 * [lambda: [b"SADD", k, *g.members()], lambda: [operator, *g.keys()], lambda: [b"SMOVE", k, g.key(), g.member()]],
        lambda: [b"SREM", k, *g.members()], lambda: [r.choice([b"SADD", b"SREM"]), k, *g.members(g.size())],
        lambda: [b"SISMEMBER", k, g.member()], lambda: [b"SMISMEMBER", k, *g.members()], lambda: [r.choice([b"SCARD", b"SMEMBERS"]), k],
        lambda: [operator + b"STORE", k, *g.keys()], lambda: intersection_count(g),
    ])()
