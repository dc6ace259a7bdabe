"""Hash commands."""

COMPARE = {}


def fill(g, key):
    return [[b"HSET", key, *(word for field in g.members(g.size()) for word in (field, g.value()))]]


def contents(key):
    return [[b"HGET", key, b"m1"]]


def command(g):
    return g.r.choice([lambda: [b"HSET", g.key(), g.member(), g.value()], lambda: [b"HGET", g.key(), g.member()]])()
