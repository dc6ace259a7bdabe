"""Writes sample data to a Redis server or a node, and reads all of it back in a form that can be compared."""

from nodes import Client, encode
from processes import await_

FAR_MS = 4102444800000  # the year 2100
NUMBERS = [0, 12, 13, 127, 128, -1, -128, 4095, -4096, 4096, -32769, 2**23, -2**31, 2**31, -2**63]  # each packed size


def words_of(command):
    return command.split() if isinstance(command, str) else command


def as_file(*commands):
    """Returns the commands as an append-only file has them."""
    return b"".join(encode(words_of(command)) for command in commands)


def as_bytes(reply):
    """Numbers and nil appear as their digits, as in the saved files of tests/clients/from_redis_files/."""
    if isinstance(reply, list):
        return [as_bytes(item) for item in reply]
    return reply if isinstance(reply, bytes) else b"%d" % (-1 if reply is None else reply)


def say(port, *commands):
    with Client(port) as client:
        client.send(*map(words_of, commands))
        return [as_bytes(client.reply(binary=True)) for _ in commands]


def rewrite(port):
    say(port, "BGREWRITEAOF")
    await_("the rewrite", lambda: b"aof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0" in say(port, "INFO persistence")[0])


def as_dict(flat):
    return dict(zip(flat[::2], flat[1::2], strict=True))


def stream_contents(flat, positions):
    info = as_dict(flat)
    groups = [[g[b"name"], g[b"last-delivered-id"], g[b"pending"], [c[1] for c in g[b"consumers"] if c[1]], positions and g[b"entries-read"]]
              for g in map(as_dict, info[b"groups"])]
    return [*(info[name] for name in (b"entries", b"last-generated-id", b"max-deleted-entry-id", b"entries-added")), groups]


def contents(port, positions=True, databases=16):
    """Maps (database, key) to (value, expiry time). Keys that begin with "other:" are left out. Without `positions`, so is the entries-read
    of consumer groups, which Redis 7.0 does not write to its append-only file."""
    readers = {b"string": ("GET", [], bytes), b"list": ("LRANGE", [0, -1], list), b"set": ("SMEMBERS", [], sorted), b"hash": ("HGETALL", [], as_dict),
               b"zset": ("ZRANGE", [0, -1, "WITHSCORES"], lambda flat: [(m, float(s).hex()) for m, s in as_dict(flat).items()]),
               b"stream": ("XINFO STREAM", ["FULL", "COUNT", 0], lambda flat: stream_contents(flat, positions))}
    found = {}
    for db, listed in enumerate(say(port, *(c for n in range(databases) for c in (f"SELECT {n}", "KEYS *")))[1::2]):
        keys = [k for k in listed if not k.startswith(b"other:")]
        if not keys:
            continue
        reads = [readers[t] for t in say(port, f"SELECT {db}", *(["TYPE", k] for k in keys))[1:]]
        said = say(port, f"SELECT {db}", *(c for k, r in zip(keys, reads, strict=True) for c in ([*r[0].split(), k, *r[1]], ["PEXPIRETIME", k])))
        found.update({(db, k): (reads[i][2](said[1 + 2 * i]), said[2 + 2 * i]) for i, k in enumerate(keys)})
    return found


def collections(part, size):
    """Returns commands that create each type in each of its encodings. The large collections have about `size` elements."""
    many, x = [f"m{i}" for i in range(size)], f"{part}:stream"
    texts = ["", "x" * 63, "x" * 64, "y" * 4096, *("z" * n for n in (16377, 16378, 16379))]
    return [
        ["RPUSH", f"{part}:list", *NUMBERS, *texts], ["RPUSH", f"{part}:long-list", *many], f"LPOP {part}:long-list",
        *(["SADD", f"{part}:intset:{bits}", -1, 2**bits] for bits in (14, 30, 62)), f"SADD {part}:set a 1 b", ["SADD", f"{part}:large-set", *many],
        ["HSET", f"{part}:hash", "a", *NUMBERS], ["HSET", f"{part}:large-hash", *(w for m in many for w in (m, m.upper())), *texts, "last"],
        f"ZADD {part}:zset 1 a 0.1 b -inf c inf d 1e300 7", ["ZADD", f"{part}:large-zset", *(w for i, m in enumerate(many) for w in (i / 3, m))],
        f"PEXPIREAT {part}:large-hash {FAR_MS}", f"PEXPIREAT {part}:zset {FAR_MS + 1}",
        *(f"XADD {x} {1 + i // 7}-{i % 7} f {i}" for i in range(120)), ["XADD", x, "99-0", "g", "", "g", *texts[:4], 1],
        f"XADD {x} 18446744073709551615-5 f last", f"XGROUP CREATE {x} g 0", f"XGROUP CREATE {x} idle $", f"XGROUP CREATECONSUMER {x} g lazy",
        f"XREADGROUP GROUP g ann COUNT 5 STREAMS {x} >", f"XREADGROUP GROUP g bob COUNT 5 STREAMS {x} >", f"XCLAIM {x} g bob 0 1-1",
        f"XACK {x} g 1-3", f"XDEL {x} 1-2 3-0", f"PEXPIREAT {x} {FAR_MS}", f"XGROUP CREATE {part}:empty-stream g $ MKSTREAM",
        *(f"XADD {part}:capped MAXLEN ~ 2 LIMIT 1000 {i + 1} f v" for i in range(104)), f"XTRIM {part}:capped MINID 102",
        "SELECT 9", f"SADD {part}:set nine", "SELECT 0"]


def payload(value, version=10):
    """Turns an RDB type and value into a payload for RESTORE."""
    data, crc = value + version.to_bytes(2, "little"), 0
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x95AC9329AC4BC9B5 if crc & 1 else 0)
    return data + crc.to_bytes(8, "little")
