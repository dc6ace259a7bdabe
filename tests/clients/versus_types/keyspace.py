"""Commands that look at a whole database or describe a key, mostly after writes in the same transaction."""

from versus_replies import any_order, elements

TYPE_NAMES = [b"string", b"HASH", b"list", b"set", b"zset", b"stream", b"nosuch"]


def same_page(command, redis, ours, earlier):
    return elements(redis)[0] == elements(ours)[0] and any_order(command, elements(redis)[1], elements(ours)[1], earlier)


def among_keys(_command, _redis, ours, earlier):
    return ours in elements(earlier[-1][1])


COMPARE = {b"SCAN": same_page, b"RANDOMKEY": among_keys}


def fill(g, key):
    return [g.r.choice([[b"SET", key, g.value()], [b"HSET", key, b"f", b"1"], [b"RPUSH", key, b"1"], [b"SADD", key, b"m"], [b"ZADD", key, b"1", b"m"]])]


def contents(key):
    return [[b"TYPE", key]]


def reads(g):
    r, pattern = g.r, g.r.choice([b"*", b"*", b"a*", b"[a-c]", b"k*"])
    return r.choice([
        [[b"KEYS", pattern]], [[b"KEYS", b"*"], [b"RANDOMKEY"]],
        [[b"SCAN", b"0", b"COUNT", b"100"], [b"DBSIZE"]],  # Redis counts expired keys until a command such as SCAN removes them
        [[b"SCAN", b"0", b"COUNT", r.choice([b"100", b"0"]), b"MATCH", pattern]],
        [[b"SCAN", b"0", b"COUNT", b"100", b"TYPE", r.choice(TYPE_NAMES)]], [[b"WAIT", b"0", b"1"]], [[b"SPUBLISH", b"news", b"x"]],
        [[b"OBJECT", b"ENCODING", b"no key"], [b"MEMORY", b"USAGE", b"no key", *r.choice([[], [b"SAMPLES", b"0"], [b"x"]])]],
    ])


def writes(g):
    key = g.key()
    return g.r.choice([[[b"DEL", key]], [[b"DEL", key], *fill(g, key)], [[b"INCR", key]], [[b"RENAME", key, g.key()]],
                       [] if g.watches else [[b"FLUSHDB"]], [[b"DEL", key], [b"RPUSH", key, b"1"], [b"OBJECT", b"ENCODING", key]], []])


def command(g):
    made = [one for _ in range(g.r.randrange(1, 4)) for one in writes(g) + reads(g)]
    return [[b"MULTI"], *made, [b"EXEC"]] if g.r.random() < 0.5 else made
