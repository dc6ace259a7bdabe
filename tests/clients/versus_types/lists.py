"""List commands, and the pops of lists and sorted sets that take several keys or block."""

COMPARE = {}
BAD_TIMEOUTS = [b"-1", b"-0.5", b"x", b"", b" 1", b"nan", b"-inf", b"1e99999"]


def elements(g, count):
    return [g.member() if g.r.random() < 0.97 else g.value() for _ in range(count)]


def fill(g, key):
    return [[g.r.choice([b"LPUSH", b"RPUSH"]), key, *elements(g, g.size())]]


def contents(key):
    return [[b"LRANGE", key, b"0", b"-1"]]


def index(g):
    if g.r.random() < 0.6:
        return b"%d" % g.r.randint(-g.size() - 1, g.size())
    return g.place() if g.r.random() < 0.8 else g.whole()


def end(g, words=(b"LEFT", b"RIGHT")):
    return g.r.choice([*words, words[0].lower()]) if g.r.random() < 0.96 else g.r.choice([b"up", b"", b"MIN", b"LEFT"])


def count(g):
    return g.r.choice([b"0", b"1", b"2", b"3", b"70"]) if g.r.random() < 0.8 else g.whole()


def position(g):
    rank = g.r.choice([b"1", b"2", b"-1", b"-2", g.whole()]).replace(b"-9223372036854775808", b"-3")  # Redis 7.0 overflows
    options = [[b"RANK", rank], [b"count", count(g)], [b"MAXLEN", count(g)], [b"RANK"], [b"x", b"1"]]
    return [b"LPOS", g.key(), g.member(), *(word for option in g.r.choices(options, [9, 9, 6, 1, 1], k=g.r.randrange(4)) for word in option)]


def trim(g):
    """In Redis, an LTRIM that removes nothing still fails a WATCH. The push hides that difference."""
    key = g.key()
    start, stop = (index(g), index(g)) if g.r.random() < 0.5 else (g.r.choice([b"0", b"1", b"2"]), g.r.choice([b"-1", b"-2", b"-4"]))
    return [[b"LTRIM", key, start, stop], [b"RPUSHX", key, g.member()]]


def multi_pop_arguments(g, keys, sorted_set):
    numkeys = b"%d" % len(keys) if g.r.random() < 0.9 else g.r.choice([b"0", b"-1", b"x", b"9"])
    options = g.r.choice([*3 * [[], [b"COUNT", count(g)]], [b"count"], [b"COUNT", b"1", b"COUNT", b"2"], [b"COUNT", b"0", b"x"], [b"x", b"1"]])
    return [numkeys, *keys, end(g, (b"MIN", b"MAX")) if sorted_set else end(g), *options]


def blocking_pop(g, keys, sorted_set, timeout):
    if g.r.random() < 0.4:
        return [b"BZMPOP" if sorted_set else b"BLMPOP", timeout, *multi_pop_arguments(g, keys, sorted_set)]
    if sorted_set or g.r.random() < 0.5:
        return [g.r.choice([b"BZPOPMIN", b"BZPOPMAX"] if sorted_set else [b"BLPOP", b"BRPOP"]), *keys, timeout]
    return g.r.choice([[b"BRPOPLPUSH", keys[-1], g.key(), timeout], [b"BLMOVE", keys[-1], g.key(), end(g), end(g), timeout]])


def several_keys(g):
    """Redis takes up to 100 ms to notice a timeout, so few commands are left to wait for one."""
    r, keys, sorted_set = g.r, g.keys(), g.r.random() < 0.35
    timeout = r.choice([b"0", b"5", b"2.5", b"1e3"] if r.random() < 0.85 else BAD_TIMEOUTS)
    add = [b"ZADD", keys[-1], b"1.5", g.member(), b"-2", g.member()] if sorted_set else [b"RPUSH", keys[-1], *elements(g, 2)]
    pop = [b"ZMPOP" if sorted_set else b"LMPOP", *multi_pop_arguments(g, keys, sorted_set)]
    return r.choices([pop, [add, pop], [add, blocking_pop(g, keys, sorted_set, timeout)],
                      [[b"MULTI"], blocking_pop(g, keys, sorted_set, timeout), [b"EXEC"]], [blocking_pop(g, keys, sorted_set, b"0.0001")]],
                     [20, 10, 40, 20, 1])[0]


def command(g):
    k, r = g.key(), g.r
    return r.choice([
        *3 * [lambda: [r.choice([b"LPUSH", b"RPUSH", b"LPUSHX", b"RPUSHX"]), k, *elements(g, r.choice([1, 1, 3, g.size()]))], lambda: several_keys(g)],
        *2 * [lambda: [r.choice([b"LPOP", b"RPOP"]), k, *r.choice([[], [count(g)]])], lambda: position(g),
              lambda: [b"LREM", k, r.choice([b"0", b"1", b"-1", b"2", b"-2", g.whole()]), g.member()],
              lambda: [b"LINSERT", k, end(g, (b"BEFORE", b"AFTER")), g.member(), *elements(g, 1)]],
        lambda: [b"LLEN", k], lambda: [b"LINDEX", k, index(g)], lambda: [b"LSET", k, index(g), g.value()],
        lambda: [b"LRANGE", k, index(g), index(g)], lambda: contents(k), lambda: trim(g),
        lambda: [b"LMOVE", k, g.key(), end(g), end(g)], lambda: [b"RPOPLPUSH", k, g.key()],
    ])()
