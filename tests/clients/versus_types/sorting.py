"""SORT and SORT_RO.

Redis leaves the order undefined for equal ALPHA weights and for an unsorted set, and its ALPHA order depends on the locale unless the
result is stored. So those options are used only on data that is made for them."""

COMPARE = {}
SOURCE = b"to-sort"
NUMBERS = [b"1", b"1.0", b"01", b"-2", b"2.5", b"1e3", b"inf", b"-inf", b" 7", b"", b"9223372036854775807", b"0x10"]
GETS = [b"#", b"w:*", b"h:*->f", b"h:*->nosuch", b"h:*->", b"w:*->f", b"h:*", b"*", b"w:1", b"**", b""]
# Redis 7.0 rejects valid numbers if an earlier command has left ERANGE in errno. Parsing a score resets it.
RESET_ERRNO = [b"ZADD", b"no-key", b"XX", b"1", b"m"]


def create(g, key, elements, kind):
    return [kind, key, *(word for element in elements for word in ([b"%d" % g.r.randrange(9)] if kind == b"ZADD" else []) + [element])]


def numbers(g):
    return [g.r.choice(NUMBERS) if g.r.random() < 0.2 else b"%d" % g.r.randrange(-50, 200) for _ in range(g.size())]


def fill(g, key):
    return [create(g, key, numbers(g), g.r.choice([b"RPUSH", b"SADD", b"ZADD"]))]


def contents(key):
    return [[b"SORT", key, b"ALPHA", b"STORE", SOURCE], [b"LRANGE", SOURCE, b"0", b"-1"]]


def sort(g, key, *options, store=False):
    """Returns the command, and one that reads the destination."""
    limits = [b"0", b"1", b"3", b"40", b"70", b"-1", g.place()]
    extra = [[b"DESC"], [b"asc"], [b"LIMIT", g.r.choice(limits), g.r.choice(limits)], *([b"GET", g.r.choice(GETS)] for _ in range(2))]
    chosen = [*options, *(option for option in extra if g.r.random() < 0.35)]
    target = g.key()
    if store:
        chosen.append([b"STORE", target])
    if g.r.random() < 0.05:
        chosen.append([b"nosuch"])
    name = b"SORT_RO" if g.r.random() < (0.05 if store else 0.5) else b"SORT"
    words = [word for option in g.r.sample(chosen, len(chosen)) for word in option]
    return [RESET_ERRNO, [name, key, *words], *([[b"LRANGE", target, b"0", b"-1"]] if store else [])]


def sort_by_other_keys(g):
    kind, size = g.r.choice([b"RPUSH", b"SADD", b"ZADD"]), g.size()
    elements = [b"%d" % i for i in g.r.sample(range(size), size)]
    weights = [b"%d" % weight for weight in g.r.sample(range(1000), size)]
    weighted = list(zip(elements, weights, strict=True))[1:]  # one element has no weight
    made = [[b"DEL", SOURCE, b"w:" + elements[0], b"h:" + elements[0]], create(g, SOURCE, elements, kind)]
    if weighted:
        made.append([b"MSET", *(word for element, weight in weighted for word in (b"w:" + element, weight))])
    made += [[b"HSET", b"h:" + element, b"f", weight] for element, weight in weighted[:4]]
    for _ in range(4):
        options = g.r.choice([[[b"ALPHA"]], [[b"BY", b"w:*"]], [[b"BY", b"w:*"], [b"ALPHA"]], [[b"BY", b"h:*->f"]], [[b"BY", b"nosort"]]])
        made += sort(g, SOURCE, *options, store=g.r.random() < 0.3 or (kind == b"SADD" and [b"BY", b"nosort"] in options))
    return made


def command(g):
    k = g.key()
    return g.r.choice([
        *2 * [lambda: sort(g, k, store=g.r.random() < 0.3)], lambda: sort(g, k, [b"ALPHA"], store=True),
        lambda: sort(g, k, [b"BY", b"nosort"], store=True), lambda: [[b"DEL", k], *fill(g, k), *sort(g, k)],
        lambda: [[g.r.choice([b"SORT", b"SORT_RO"]), k, g.r.choice([b"BY", b"GET", b"LIMIT", b"STORE"]), b"a", b"LIMIT"]],
        lambda: sort_by_other_keys(g),
    ])()
