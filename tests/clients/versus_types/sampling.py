"""Scans and random picks of hashes, sets and sorted sets, and SPOP.

A scan gets a COUNT that covers the whole collection, because cursors differ between the servers. A random pick follows a scan, and
must return only what that scan has returned. SPOP works on a copy, which is then deleted.
"""

from versus_replies import elements, header, pairs

from . import hashes, sets

SCANS = {b"HRANDFIELD": b"HSCAN", b"SRANDMEMBER": b"SSCAN", b"ZRANDMEMBER": b"ZSCAN"}
WHOLE_COLLECTION = [b"COUNT", b"100000"]
COUNTS = [b"0", b"1", b"2", b"3", b"40", b"64", b"1000", b"-1", b"-5", b"-100", b"4611686018427387904", b"9223372036854775807",
          b"-9223372036854775808", b"x", b"1.5"]
COPY = b"copy for SPOP"


def score(reply):
    return float(reply.split(b"\r\n")[-2].lstrip(b","))


def entries(name, reply):
    """Returns the members of a reply with their values or scores."""
    if name[:1] == b"S":
        return [(member, None) for member in elements(reply)]
    return [(member, score(value) if name[:1] == b"Z" else value) for member, value in pairs(reply)]


def same_scan(command, redis, ours, earlier):
    name = command[0].upper()
    (cursor, found), (our_cursor, our_found) = elements(redis), elements(ours)
    if command[1] == COPY and earlier[-1][0][0] == b"SPOP":
        before, popped = elements(elements(earlier[-2][1])[1]), picks(earlier[-1][1])
        return header(found) == header(our_found) and sorted(elements(our_found) + popped) == sorted(before)
    return cursor == our_cursor and header(found) == header(our_found) and sorted(entries(name, found)) == sorted(entries(name, our_found))


def picks(reply):
    return [reply] if shape(reply) == b"$" else elements(reply)


def shape(reply):
    """Returns the types in a reply, and the lengths of its arrays."""
    if reply[:1] in b"$," and reply != b"$-1\r\n":
        return reply[:1]
    return [header(reply), *map(shape, elements(reply))]


def valid_pick(command, redis, ours, earlier):
    name = command[0].upper()
    scanned = dict(entries(name, elements(earlier[-1][1])[1]))
    chosen = entries(name, ours) if len(command) > 3 else [(member, scanned.get(member)) for member in picks(ours)]
    repeats = len(command) > 2 and command[2].startswith(b"-")
    return shape(redis) == shape(ours) and all(entry in scanned.items() for entry in chosen) and (repeats or len(set(chosen)) == len(chosen))


COMPARE = {**dict.fromkeys(SCANS.values(), same_scan), **dict.fromkeys([*SCANS, b"SPOP"], valid_pick)}


def fill(g, key):
    scores = [b"0", b"1", b"-2.5", b"0.1", b"inf", b"-inf", b"1e300"]
    return g.r.choice([
        lambda: hashes.fill(g, key), lambda: sets.fill(g, key),
        lambda: [[b"ZADD", key, *(word for member in g.members(g.size()) for word in (g.r.choice(scores), member))]],
    ])()


def contents(key):
    return [[name, key, b"0", *WHOLE_COLLECTION] for name in SCANS.values()]


def command(g):
    k, r = g.key(), g.r
    pick, scan = r.choice(list(SCANS.items()))
    count = r.choice([[], [r.choice(COUNTS)], [r.choice(COUNTS)], [r.choice(COUNTS), r.choice([b"WITHVALUES", b"withscores"])],
                      [r.choice(COUNTS), b"WITHSCORES" if scan == b"ZSCAN" else b"withvalues", *r.choice([[], [], [], [b"x"]])]])
    options = r.choice([[], [b"MATCH", r.choice([b"*", b"m1*", b"m?", b"[^m]*", b"y*a", b""])], [b"match", b"m[0-3]"], [b"MATCH"],
                        [b"COUNT", r.choice([b"0", b"-1", b"x"])], [b"TYPE", b"set"], [b"NOSUCH"]])
    scan_copy = [b"SSCAN", COPY, b"0", *WHOLE_COLLECTION]
    return r.choice([
        *2 * [[[scan, k, b"0", *WHOLE_COLLECTION], [pick, k, *count]]],
        [[scan, k, r.choice([b"0"] * 6 + [b"x", b" 0", b"18446744073709551616"]), *WHOLE_COLLECTION, *options]],
        [[b"COPY", k, COPY], scan_copy, [b"SPOP", COPY, *count[:r.choice([1, 1, 1, 2])]], scan_copy, [b"DEL", COPY]],
    ])
