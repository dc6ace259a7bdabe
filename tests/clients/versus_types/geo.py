"""Geo commands. Each sequence stays around one place, which may be at an edge of the map. Unsorted results must have Valkey's order."""

PEER = "valkey"
COMPARE = {}
PLACES = [(13.4, 52.5), (0, 0), (179.99, -30), (-180, 10), (-70, 84.9), (100, -68), (20, -81)]
UNITS = {b"m": 1, b"KM": 1000, b"ft": 0.3048, b"mi": 1609.34}
ODD = [b"x", b"", b"-1", b"0", b"inf", b"nan", b"180", b"181", b"85.05112878", b"-85.06"]


def region(g):
    """Returns a center, and a spread in degrees."""
    return g.state.setdefault("geo_region", (g.r.choice(PLACES), g.r.choice([0.01, 0.1, 1, 20, 200])))


def number(g, value):
    return g.r.choice(ODD) if g.r.random() < 0.02 else b"%.9f" % value


def position(g):
    (longitude, latitude), spread = region(g)
    latitude += g.r.uniform(-spread, spread)
    return (longitude + g.r.uniform(-spread, spread) + 180) % 360 - 180, latitude if abs(latitude) < 85 else (latitude + 85) % 170 - 85


def valid_point(g):
    return [b"%.9f" % degrees for degrees in position(g)]


def point(g):
    return [number(g, degrees) for degrees in position(g)]


def lengths(g, count):
    unit = g.r.choice(list(UNITS))
    longest = region(g)[1] * 111_000 * count / UNITS[unit]
    return [*(number(g, g.r.uniform(0, longest)) for _ in range(count)), unit if g.r.random() < 0.98 else b"yd"]


def fill(g, key):
    return [[b"GEOADD", key, *(word for member in g.members(g.size()) for word in (*valid_point(g), member))]]


def contents(key):
    return [[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"]]


def options(g, *choices):
    return [word for choice in g.r.sample(choices, len(choices)) if g.r.random() < 0.3 for word in choice]


def center(g):
    return g.member()[:100]  # a node shortens a longer name in an error


def area(g):
    vertices = g.r.choice([2, 3, 3, 4, 9])
    centers = [[b"FROMMEMBER", center(g)], [b"FROMLONLAT", *point(g)]]
    shapes = [[b"BYRADIUS", *lengths(g, 1)], [b"bybox", *lengths(g, 2)]]
    polygon = [b"BYPOLYGON", b"%d" % vertices, *(word for _ in range(vertices) for word in valid_point(g))]
    if g.r.random() < 0.1:
        return options(g, *centers, *shapes, polygon)
    return polygon if g.r.random() < 0.3 else g.r.choice(centers) + g.r.choice(shapes)


def search(g, key):
    r = g.r
    order = options(g, [b"ASC"], [b"desc"], [b"COUNT", r.choice([b"1", b"3", b"40", b"0"]), *options(g, [b"ANY"])])
    details = options(g, [b"WITHCOORD"], [b"WITHDIST"], [b"withhash"])
    last = r.choice([details, details, details + options(g, [b"STORE", b"d"]), options(g, [b"STORE", b"d"], [b"STOREDIST", b"d"])])
    suffix = r.choice([b"", b"", b"_RO"])
    return r.choice([
        *2 * [[b"GEOSEARCH", key, *area(g), *order, *details]], [b"GEOSEARCHSTORE", b"d", key, *area(g), *order, *options(g, [b"STOREDIST"])],
        [b"GEORADIUS" + suffix, key, *point(g), *lengths(g, 1), *order, *last],
        [b"GEORADIUSBYMEMBER" + suffix, key, center(g), *lengths(g, 1), *order, *last],
    ])


def command(g):
    """Members of other sorted sets are all at one spot, and Valkey orders equal distances arbitrarily. So these start with a new key."""
    r, key = g.r, g.key()
    made = [[b"DEL", key], *r.choice([*8 * [fill(g, key)], [], [[b"SET", key, b"1"]]])]
    for _ in range(4):
        made.append(g.vary(r.choice([
            *4 * [lambda: search(g, key)], lambda: [b"GEOADD", key, *options(g, [b"NX"], [b"xx"], [b"CH"]), *point(g), g.member()],
            lambda: [r.choice([b"GEOPOS", b"GEOHASH"]), key, *g.members()],
            lambda: [b"GEODIST", key, g.member(), g.member(), *options(g, [r.choice([*UNITS, b"yd"])])],
        ])()))
    return made + contents(b"d")
