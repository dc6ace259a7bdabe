"""Streams. Entry IDs never depend on the clock, and idle times are either about 0 or far from every threshold."""

from versus_replies import elements, header

PEER = "valkey"
GROUPS = [b"g", b"g", b"g", b"g", b"g2", b"", b"G" * 300]
CONSUMERS = [b"ann", b"ann", b"bob", b"bob", b"an", b"", b"\xff\r\n", b"C" * 400]
LAST = b"18446744073709551615"
ODD_IDS = [b"0", b"0-0", b"0-1", b"-", b"+", b"", b"x", b"1-", b"-1", b"1-2-3", b"1--1", b"01-01", b" 2", b"+3", b"2-*", b"$", b">", b"(", b"(-",
           LAST, LAST + b"-" + LAST, b"18446744073709551616", b"0" * 128]
MIN_IDLE = [b"0", b"0", b"0", b"-1", b"1000000", b"x"]
COUNTS = [b"1", b"1", b"2", b"3", b"10", b"70", b"1000", b"0", b"-1", b"x"]
SLACK_MS = 200_000


def next_id(g):
    g.state["stream_ms"] = g.state.get("stream_ms", 0) + g.r.choice([1, 1, 2])
    return b"%d%s" % (g.state["stream_ms"], g.r.choice([b"", b"", b"-0", b"-*", b"-1"]))


def some_id(g):
    if g.r.random() < 0.06:
        return g.r.choice(ODD_IDS)
    return b"%d%s" % (g.r.randrange(g.state.get("stream_ms", 0) + 3), g.r.choice([b"", b"", b"", b"-0", b"-1"]))


def ids(g):
    return [some_id(g) for _ in range(g.r.choice([1, 1, 2, 5, 12]))]


def bound(g, edge):
    return edge if g.r.random() < 0.5 else g.r.choice([b"", b"", b"("]) + some_id(g)


def fields(g):
    return [word for _ in range(g.r.choice([1, 1, 1, 3])) for word in (g.member(), g.value())]


def options(g, *choices):
    """Returns some of the choices, which are lists of words."""
    return [word for choice in g.r.sample(choices, len(choices)) if g.r.random() < 0.3 for word in choice]


def some_key(g):
    return g.state.get("stream_key") or g.key()


def group(g):
    return g.r.choice(GROUPS)


def consumer(g):
    return g.r.choice(CONSUMERS)


def fill(g, key):
    made = [[b"XADD", key, b"%d" % (i + 1), b"f", g.member()] for i in range(g.size())]
    g.state["stream_ms"] = len(made)
    made.append([b"XGROUP", b"CREATE", key, b"g", b"0"])
    return made + [[b"XREADGROUP", b"GROUP", b"g", name, b"COUNT", b"%d" % (1 + len(made) // 4), b"STREAMS", key, b">"] for name in (b"ann", b"bob")]


def contents(key):
    return [[b"XINFO", b"STREAM", key, b"FULL", b"COUNT", b"0"], [b"XINFO", b"GROUPS", key]]


def trimming(g):
    """What `~` removes depends on how Redis packs the entries, so here it removes nothing."""
    exact = g.r.choice([[], [b"="]])
    return g.r.choice([
        [b"MAXLEN", *exact, g.r.choice([b"%d" % g.size(), b"60", b"100", b"0", b"-1", b"x"])], [b"MINID", *exact, some_id(g)],
        [b"MAXLEN", b"~", b"1000", *options(g, [b"LIMIT", g.r.choice(COUNTS)])], [b"minid", b"~", b"0"],
        options(g, [b"MAXLEN", b"500"], [b"MINID", b"0"], [b"LIMIT", g.r.choice(COUNTS)]),
    ])


def add(g):
    key = some_key(g)
    if g.r.random() < 0.01:  # after an ID in the future, `*` does not depend on the clock
        return [[b"XADD", key, b"9000000000000-" + LAST, b"f", b"v"], [b"XADD", key, b"*", b"f", b"v"]]
    new_id = next_id(g) if g.r.random() < 0.85 else some_id(g)
    return [b"XADD", key, *options(g, [b"NOMKSTREAM"]), *(trimming(g) if g.r.random() < 0.2 else []), new_id, *fields(g)]


def read(g, *start):
    keys, new = [some_key(g), *g.keys()[1:3 if g.r.random() < 0.4 else 1]], b">" if len(start) > 1 else b"$"
    extra = options(g, [b"COUNT", g.r.choice(COUNTS)], *([[b"NOACK"]] if g.r.random() < 0.4 else []),
                    *([[b"BLOCK", g.r.choice([b"1", b"1", b"-1", b"0.5"])]] if g.r.random() < 0.2 else []))
    return [*start, *extra, b"STREAMS", *keys, *(g.r.choice([new, new, b"0", some_id(g), b"+" if g.r.random() < 0.5 else new]) for _ in keys)]


def claim(g, key):
    extra = options(g, [b"FORCE"], [b"JUSTID"], [b"IDLE", g.r.choice([b"5000000", b"-5", b"x"])], [b"RETRYCOUNT", g.r.choice(COUNTS)],
                    [b"TIME", g.r.choice([b"1000", b"-1", b"9000000000000"])], [b"LASTID", some_id(g)])
    return [b"XCLAIM", key, group(g), consumer(g), g.r.choice(MIN_IDLE), *ids(g), *extra]


def change_group(g):
    """Redis does not report these commands to WATCH and a node does, so the key is then renamed to make both report it."""
    key, r = some_key(g), g.r
    entries_read = [b"ENTRIESREAD", r.choice([*COUNTS, b"-2"])]
    start = r.choice([b"0", b"$", some_id(g)])
    made = g.vary(r.choice([
        *3 * [lambda: read(g, b"XREADGROUP", b"GROUP", group(g), consumer(g))],
        *2 * [lambda: [b"XACK", key, group(g), *ids(g)], lambda: claim(g, key),
              lambda: [b"XAUTOCLAIM", key, group(g), consumer(g), r.choice(MIN_IDLE), bound(g, b"-"),
                       *options(g, [b"COUNT", r.choice(COUNTS)], [b"JUSTID"])]],
        lambda: [b"XGROUP", b"CREATE", key, group(g), start, *options(g, [b"MKSTREAM"], entries_read)],
        lambda: [b"XGROUP", b"setid", key, group(g), start, *options(g, entries_read)],
        lambda: [b"XGROUP", r.choice([b"CREATECONSUMER", b"DELCONSUMER"]), key, group(g), consumer(g)],
        lambda: [b"XGROUP", r.choice([b"DESTROY", b"nosuch"]), key, group(g)],
        lambda: [b"XSETID", key, r.choice([next_id(g), some_id(g)]),
                 *options(g, [b"ENTRIESADDED", r.choice(COUNTS)], [b"MAXDELETEDID", some_id(g)])],
    ])())
    keys = [key]
    if b"STREAMS" in made:
        rest = made[made.index(b"STREAMS") + 1:]
        keys = rest[:len(rest) // 2]
    return [made, *([b"RENAME", *pair] for k in keys if g.watches for pair in ((k, b"renamed"), (b"renamed", k)))]


def one_command(g):
    k, r = lambda: some_key(g), g.r
    return r.choice([
        *10 * [lambda: change_group(g)], *4 * [lambda: add(g)],
        *2 * [lambda: [b"XDEL", k(), *ids(g)], lambda: read(g, b"XREAD")],
        lambda: [b"XTRIM", k(), *trimming(g)], lambda: [b"XLEN", k()],
        lambda: [b"XRANGE", k(), bound(g, b"-"), bound(g, b"+"), *options(g, [b"COUNT", r.choice(COUNTS)])],
        lambda: [b"XREVRANGE", k(), bound(g, b"+"), bound(g, b"-"), *options(g, [b"COUNT", r.choice(COUNTS)])],
        lambda: [b"XPENDING", k(), group(g)],
        lambda: [b"XPENDING", k(), group(g), *options(g, [b"IDLE", r.choice(MIN_IDLE)]), bound(g, b"-"), bound(g, b"+"), r.choice(COUNTS),
                 *options(g, [consumer(g)])],
        lambda: [b"XINFO", b"STREAM", k(), *r.choice([[], [], [b"FULL"], [b"full", b"COUNT", r.choice(COUNTS)], [b"x"]])],
        lambda: [b"XINFO", b"GROUPS", k()], lambda: [b"XINFO", b"CONSUMERS", k(), group(g)],
    ])()


def command(g):
    """Other commands soon replace a stream, so some runs of commands get a new one for themselves."""
    if g.r.random() < 0.96:
        return one_command(g)
    key = g.state["stream_key"] = g.key()
    made = [[b"DEL", key], *fill(g, key)]
    for _ in range(25):
        more = one_command(g)
        made += more if isinstance(more[0], list) else [more]
    g.state["stream_key"] = None
    return made + contents(key)


def close(redis, ours):
    return redis[:1] == ours[:1] == b":" and abs(int(redis[1:]) - int(ours[1:])) < SLACK_MS


def same_pending(_command, redis, ours, _earlier):
    """Compares lists of pending entries. The last element but one of each is a time."""
    rows = [(elements(a), elements(b)) for a, b in zip(elements(redis), elements(ours), strict=False)]
    return header(redis) == header(ours) and bool(rows) and all(
        len(a) == len(b) > 2 and a[:-2] + a[-1:] == b[:-2] + b[-1:] and close(a[-2], b[-2]) for a, b in rows)


def same_field(name, redis, ours):
    if redis == ours or name.startswith(b"radix-tree-"):
        return True
    if name in (b"idle", b"inactive", b"seen-time", b"active-time"):
        return close(redis, ours) and b":-1\r\n" not in (redis, ours)
    return {b"pending": same_pending, b"groups": same_maps, b"consumers": same_maps}.get(name, lambda *_: False)(None, redis, ours, None)


def same_map(redis, ours):
    a, b = elements(redis), elements(ours)
    return header(redis) == header(ours) and bool(a) and a[::2] == b[::2] and all(
        same_field(name.split()[1], *values) for name, *values in zip(a[::2], a[1::2], b[1::2], strict=True))


def same_maps(_command, redis, ours, _earlier):
    return header(redis) == header(ours) and bool(elements(redis)) and all(map(same_map, elements(redis), elements(ours)))


def same_info(command, redis, ours, earlier):
    return same_map(redis, ours) if command[1] == b"STREAM" else same_maps(command, redis, ours, earlier)


COMPARE = {b"XPENDING": same_pending, b"XINFO": same_info}
