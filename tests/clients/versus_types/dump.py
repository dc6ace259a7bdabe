"""The options and errors of DUMP and RESTORE. At the end of each sequence, versus.py also restores each server's payloads on the other."""

from redis_data import payload

VALUES = [b"\0\5hello", b"\0\0", b"\0\xc0\xff", b"\0\xc1\0\x80", b"\1\2\1a\xc0\7", b"\2\2\2m1\2m2", b"\4\1\2m1\1v", b"\3\2\2m1\0031.5\2m2\xfe"]
PAYLOADS = [payload(value) for value in VALUES]
BAD = [b"", b"short", PAYLOADS[0][:-1] + b"?", payload(VALUES[0], 999), payload(b"\x63\0"), payload(b"\2\0"), payload(b"\2\2\1a\1a")]


def fill(g, key):
    return [[b"RESTORE", key, b"0", g.r.choice(PAYLOADS)]]


def contents(key):
    return [[b"TYPE", key], [b"GET", key], [b"LRANGE", key, b"0", b"-1"], [b"HGET", key, b"m1"], [b"SCARD", key], [b"ZSCORE", key, b"m2"]]


def command(g):
    if g.r.random() < 0.2:
        return [b"DUMP", g.key()]
    ttl, *words = g.r.choice([[b"0"], [b"0"], [g.time(b"PX")], [g.time(b"PXAT"), b"ABSTTL"]])
    options = [[b"REPLACE"], [b"replace"], [b"IDLETIME", g.any_of([b"5", b"-1", b"x"])], [b"FREQ", g.any_of([b"0", b"255", b"256", b"-1"])], [b"nosuch"]]
    words += [word for option in g.r.choices(options, [9, 3, 2, 2, 1], k=g.r.choice([0, 1, 1, 1, 2, 3])) for word in option]
    return [[b"RESTORE", g.key(), ttl, g.r.choice(PAYLOADS if g.r.random() < 0.85 else BAD), *words]]


def both_are_payloads(_command, redis, ours, _earlier):
    return all(reply[:1] == b"$" and reply[1:2] != b"-" for reply in (redis, ours))


COMPARE = {b"DUMP": both_are_payloads}
