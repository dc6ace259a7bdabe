"""HyperLogLogs, whose bytes must equal Valkey's. A node caches a count only in a transaction that writes."""

PEER = "valkey"
COMPARE = {}


def elements(g, count):
    return [g.r.randbytes(g.r.randrange(20)) for _ in range(count)]


def fill(g, key):
    """The sparse encoding ends at about 1,650 elements."""
    return [[b"PFADD", key, *elements(g, g.r.choice([0, 3, 50, 900, 1640, 3000]))]]


def contents(key):
    return [[b"PFCOUNT", key, key], [b"GET", key]]


def command(g):
    r, keys = g.r, [b"a", b"b", b"c"]
    made = [[b"DEL", *keys], *fill(g, b"a"), *fill(g, b"b"),
            r.choice([*fill(g, b"c"), [b"SET", b"c", g.value()], [b"SADD", b"c", b"m"], [b"EXPIREAT", b"a", b"5000000000"]])]
    for _ in range(r.randrange(1, 8)):
        key = r.choice(keys)
        made += r.choice([
            [[b"PFADD", key, *elements(g, r.choice([0, 1, 20]))]], 3 * [[b"PFADD", key, g.member()]],
            [[b"PFMERGE", key, *r.choices(keys, k=r.randrange(3))]], [[b"PFCOUNT", key, r.choice(keys)]],
            [[b"MULTI"], [b"PFCOUNT", key], [b"DEL", b"none"], [b"EXEC"]],
        ])
        made += [[b"GET", key], [b"PEXPIRETIME", key]]
    return made
