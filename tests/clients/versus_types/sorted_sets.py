"""Sorted set commands.

Two things are left out. Whether Redis keeps the sign of a stored -0 depends on the size of the set. And a range of members is undefined
if their scores differ, so such ranges use a key of their own."""

COMPARE = {}
LEX = b"lex"
RANKS = [b"0", b"0", b"1", b"2", b"5", b"31", b"40", b"64", b"150", b"-1", b"-1", b"-2", b"-7", b"-40", b"-65", b"-190"]


def score(g):
    if g.r.random() < 0.8:
        return b"%d" % g.r.randrange(-3, 12)
    return g.r.choice([b"inf", b"-inf", b"+inf", b"0.1", b"-2.5", b"1e17", b"99999999999999984", b"-1e300", b"5e-324", b"9007199254740993"])


def any_score(g):
    return score(g) if g.r.random() < 0.95 else g.r.choice([word for word in g.ODD + g.REAL + g.WHOLE if word != b"-0"])


def rank(g):
    return g.r.choice(RANKS) if g.r.random() < 0.9 else g.place()


def bounds(g, kind, reverse=False):
    if kind == b"BYSCORE":
        ends = [b"-inf", b"+inf"]
        found = [g.r.choice([b"", b"("]) + any_score(g) for _ in ends]
    elif kind == b"BYLEX":
        ends = [b"-", b"+"]
        found = [g.r.choice([b"[", b"("]) + g.member() if g.r.random() < 0.92 else g.r.choice([*ends, b"", b"m1", b"+a", b"1"]) for _ in ends]
    else:
        return [rank(g), rank(g)]
    found = [end if g.r.random() < 0.3 else bound for end, bound in zip(ends, found, strict=True)]
    return found[::-1] if reverse else found


def some(g, *options):
    return [word for option in g.r.sample(options, len(options)) if g.r.random() < 0.4 for word in option]


def fill(g, key):
    return [[b"ZADD", key, *(word for member in g.members(g.size()) for word in (score(g), member))]]


def contents(key):
    return [[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"]]


def add(g):
    options = g.r.choices([b"NX", b"XX", b"GT", b"lt", b"CH", b"INCR"], k=g.r.choice([0, 0, 1, 1, 2, 3]))
    members = [g.member()] if b"INCR" in options and g.r.random() < 0.9 else g.members()
    return [b"ZADD", g.key(), *options, *(word for member in members for word in (any_score(g), member))]


def range_command(g, kind, key):
    reverse = g.r.random() < 0.5
    odd = g.r.random() < 0.1
    limit = [b"LIMIT", g.r.choice([b"0", b"0", b"1", b"3", rank(g)]), rank(g)] if kind or odd else []
    scores = [b"WITHSCORES"] if kind != b"BYLEX" or odd else []
    options = [*([kind] if kind else []), *([b"REV"] if reverse else []), *some(g, limit, [g.r.choice([b"REV", b"BYSCORE"])] if odd else [])]
    return g.r.choice([
        lambda: [b"ZRANGE", key, *bounds(g, kind, reverse), *options, *some(g, scores)],
        lambda: [b"ZRANGESTORE", g.key(), key, *bounds(g, kind, reverse), *options, *(scores if odd else [])],
        lambda: [(b"ZREVRANGE" if reverse else b"ZRANGE") + kind, key, *bounds(g, kind, reverse), *some(g, limit, scores)],
        lambda: [b"ZLEXCOUNT" if kind == b"BYLEX" else b"ZCOUNT", key, *bounds(g, kind or b"BYSCORE")],
        lambda: [b"ZREMRANGE" + (kind or b"BYRANK"), key, *bounds(g, kind)],
    ])()


def lex_commands(g):
    same = score(g)
    members = [*g.members(g.size()), *g.members()]
    return [[b"DEL", LEX], [b"ZADD", LEX, *(word for member in members for word in (same, member))],
            *(range_command(g, b"BYLEX", LEX) for _ in range(5)), *contents(LEX)]


def combination(g):
    name, keys = g.r.choice([b"ZUNION", b"ZINTER", b"ZINTER", b"ZDIFF"]), g.keys()
    form = g.r.choice([b"", b"STORE", b"CARD" if name == b"ZINTER" else b""])
    weights = [b"1", b"2", b"0.5", b"3.3"] + ([] if form else [b"0", b"-1", b"inf", b"-inf"])
    options = {b"": [[b"WITHSCORES"]] * 3, b"STORE": [], b"CARD": [[b"LIMIT", rank(g)]]}[form]
    if (name != b"ZDIFF" and form != b"CARD") or g.r.random() < 0.1:
        options += [[b"WEIGHTS", *(g.r.choice(weights) if g.r.random() < 0.97 else b"nan" for _ in keys)],
                    [b"AGGREGATE", g.r.choice([b"SUM", b"MIN", b"min", b"MAX", b"max", b"x"])]]
    count = b"%d" % len(keys) if g.r.random() < 0.95 else g.whole()
    return [name + form, *([g.key()] if form == b"STORE" else []), count, *keys, *some(g, *options)]


def combination_with_set(g):
    key = g.key()
    return [[b"DEL", key], [b"SADD", key, *g.members(g.size())], combination(g), combination(g), *fill_anew(g, key)]


def fill_anew(g, key):
    return [[b"DEL", key], *fill(g, key)]


def command(g):
    k, r = g.key, g.r
    return r.choice([
        *3 * [lambda: add(g), lambda: range_command(g, b"", k()), lambda: range_command(g, b"BYSCORE", k()), lambda: combination(g)],
        lambda: fill_anew(g, k()), lambda: lex_commands(g), lambda: combination_with_set(g),
        lambda: [r.choice([b"ZLEXCOUNT", b"ZRANGEBYLEX", b"ZREMRANGEBYLEX"]), k(), b"-", b"+"],
        lambda: [b"ZINCRBY", k(), any_score(g), g.member()], lambda: [b"ZREM", k(), *g.members()], lambda: [b"ZCARD", k()],
        lambda: [b"ZSCORE", k(), g.member()], lambda: [b"ZMSCORE", k(), *g.members()],
        lambda: [[b"ZRANK", k(), g.member()]], lambda: [[b"ZREVRANK", k(), g.member()]],
        *2 * [lambda: [r.choice([b"ZPOPMIN", b"ZPOPMAX"]), k(), *some(g, [rank(g)])]],
    ])()
