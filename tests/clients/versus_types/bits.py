"""The bit commands and LCS, which work on strings."""

COMPARE = {}
TYPES = [b"u1", b"i1", b"u4", b"i5", b"u8", b"i8", b"u16", b"i32", b"u63", b"i63", b"i64"]
BAD_OFFSETS = [b"-1", b"x", b"", b"#", b"#-1", b"4294967296", b"01"]


def text(g):
    size = g.r.choice([0, 1, 2, 9, 30, 70, 200])
    return bytes(g.r.choices(g.r.choice([b"ab", b"abcd", b"\0" * 30 + b"\x10", b"\xff" * 30 + b"\xfe", bytes(range(256))]), k=size))


def fill(g, key):
    return [[b"SET", key, text(g)]]


def contents(key):
    return [[b"GET", key]]


def offset(g):
    return g.r.choice(BAD_OFFSETS) if g.r.random() < 0.04 else b"%d" % g.r.randrange(g.r.choice([8, 80, 3000]))


def place(g):
    return g.r.choice(g.WHOLE) if g.r.random() < 0.3 else b"%d" % g.r.randrange(-12, g.r.choice([12, 600]))


def bit_range(g):
    """Redis 7.0 checks these arguments only after the key, so newer_commands.py has the invalid ones."""
    return [place(g), place(g), g.r.choice([b"BIT", b"bit", b"BYTE"])][:g.r.choice([0, 2, 2, 3, 3, 3])]


def field_operation(g, verbs):
    r, verb = g.r, g.r.choice(verbs)
    if verb == b"OVERFLOW":
        return [verb, r.choice([*4 * [b"WRAP", b"sat", b"FAIL"], b"x"])]
    words = [verb, r.choice([b"u64", b"i65", b"i0", b"8", b""] if r.random() < 0.02 else TYPES), r.choice([b"", b"", b"#"]) + b"%d" % r.randrange(20)]
    if r.random() < 0.2:
        words[2] = offset(g)
    # Redis's overflow check itself overflows for a SET of a number near -2^63.
    number = r.choice([b"%d" % (r.choice([1, -1]) * 2 ** r.randrange(62) - r.randrange(2)), b"1" if verb == b"SET" else g.whole()])
    return words if verb == b"GET" else [*words, number]


def fields(g, verbs):
    return [word for _ in range(g.r.randrange(6)) for word in field_operation(g, verbs)]


def lcs(g):
    a, b = g.key(), g.key()
    choices = [[b"IDX"], [b"idx"], [b"LEN"], [b"WITHMATCHLEN"], [b"MINMATCHLEN", g.r.choice([b"2", b"3", b"-1", b"x"])], [b"MINMATCHLEN"]]
    options = [word for option in g.r.sample(choices, g.r.randrange(4)) for word in option]
    return [*(command for key in (a, b) if g.large or g.r.random() < 0.6 for command in fill(g, key)), [b"LCS", a, b, *options]]


def command(g):
    r, k = g.r, g.key
    return r.choice([
        lambda: [b"SETBIT", k(), offset(g), r.choice([*5 * [b"0", b"1"], b"2", b"-1", b"x"])],
        lambda: [[b"SETBIT", b"a", offset(g), r.choice([b"0", b"1"])] for _ in range(4)],
        lambda: [b"GETBIT", k(), offset(g)],
        lambda: [[b"BITCOUNT", k(), *bit_range(g)]],
        lambda: [[b"BITPOS", k(), r.choice([*5 * [b"0", b"1"], b"2", b"x"]), *bit_range(g)]],
        lambda: [b"BITOP", r.choice([b"AND", b"or", b"XOR", b"NOT", b"x"]), k(), *g.keys()],
        lambda: [b"BITFIELD", k(), *fields(g, [b"GET", b"SET", b"INCRBY", b"OVERFLOW"])],
        lambda: [b"BITFIELD", k(), *fields(g, [b"SET", b"INCRBY", b"OVERFLOW"])],
        lambda: [b"BITFIELD_RO", k(), *fields(g, [*8 * [b"GET"], b"SET", b"OVERFLOW"])],
        lambda: lcs(g),
    ])()
