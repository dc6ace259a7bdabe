"""String, bitmap and sorted set commands and options that are newer than Redis 7.0, or whose errors have changed since."""

PEER = "valkey"
COMPARE = {}


def fill(g, key):
    if g.r.random() < 0.7:
        return [[b"SET", key, g.r.choice([b"0", b"1", *g.BINARY])]]
    return [[b"ZADD", key, *(word for member in g.members(g.size()) for word in (b"%d" % g.r.randrange(9), member))]]


def contents(key):
    return [[b"GET", key], [b"PEXPIRETIME", key]]


def msetex(g):
    pairs = g.pairs()
    count = b"%d" % (len(pairs) // 2) if g.r.random() < 0.9 else g.whole()
    times = [[], [], [b"EX", b"9000000"], [b"pxat", g.r.choice([b"1", b"5000000000000", b"0", b"x"])], [b"EXAT", b"6000000000", b"PX", b"5"]]
    return [[b"MSETEX", count, *pairs, *g.r.choice(times), *g.set_options()], *contents(pairs[0]), *contents(pairs[-2])]


def bit_range(g):
    return [g.place(), g.place(), g.r.choice([b"BIT", b"byte", b"x"])][:g.r.randrange(4)]


def command(g):
    r, key, value = g.r, g.key(), g.r.choice([b"0", b"1", b""])
    return r.choice([
        lambda: msetex(g), lambda: [b"DELIFEQ", key, value], lambda: [b"SET", key, r.choice([b"0", b"1"]), b"IFEQ", value, *g.set_options()],
        lambda: [b"BITCOUNT", key, *bit_range(g)], lambda: [b"BITPOS", key, r.choice([b"0", b"1", b"2"]), *bit_range(g)],
        lambda: [r.choice([b"ZRANK", b"ZREVRANK"]), key, g.member(), *r.choice([[], [b"WITHSCORE"], [b"withscore"], [b"x"]])],
    ])()
