"""Compares how Redis and a node describe the commands of the data types: COMMAND INFO, DOCS and GETKEYSANDFLAGS.

usage: commands_versus.py SOURCE_DIR BUILD_DIR
"""
# test:

import sys

SOURCE, BUILD = sys.argv[1:3]
sys.path.insert(0, f"{SOURCE}/tests/support")
from beside_redis import start_both  # noqa: E402
from nodes import Client, use_programs  # noqa: E402
from processes import Processes  # noqa: E402
from versus_replies import elements  # noqa: E402

CATEGORIES = ["hash", "list", "set", "sortedset", "stream", "bitmap", "blocking", "geo", "hyperloglog"]
LEFT_OUT = {"pfdebug", "pfselftest", "zrank", "zrevrank"}  # the last two have gained an option since Redis 7.0
COMPARED_WORDS = {"write", "readonly", "blocking", "movablekeys", "@dangerous", *(f"@{name}" for name in CATEGORIES)}
KEY_EXAMPLES = """BITOP AND d a b,LCS a b,BLPOP a b 0,LMOVE a b LEFT LEFT,LMPOP 2 a b LEFT,BZMPOP 0 2 a b MIN,SMOVE a b m,SDIFFSTORE d a b
SINTERCARD 2 a b LIMIT 1,ZUNIONSTORE d 2 a b WEIGHTS 1 2,ZRANGESTORE d a 0 1,ZDIFF 3 a b,ZDIFF x a,SORT a,SORT a LIMIT 0 1 STORE d,SORT_RO a BY x
XREAD COUNT 1 STREAMS a b 0 0,XREADGROUP GROUP g c STREAMS a >,XGROUP CREATE a g 0,XINFO STREAM a,BITFIELD a SET u8 0 1
PFMERGE d a b,PFCOUNT a b,GEOSEARCHSTORE d a FROMMEMBER m BYRADIUS 1 m,GEORADIUS a 1 2 3 m STORE d,GEORADIUSBYMEMBER a m 3 m ASC STOREDIST d"""


def decode(reply):
    return [decode(one) for one in elements(reply)] if reply[:1] == b"*" else reply[1:].split(b"\r\n")[-2].decode()


def ask(connection, line):
    return decode(connection.send(line.split()).raw())


def as_map(flat):
    return dict(zip(flat[::2], flat[1::2], strict=True))


def description(connection, name, geo_words=()):
    [info] = ask(connection, f"COMMAND INFO {name}")
    specs = [(sorted(spec["flags"]), spec["begin_search"], spec["find_keys"]) for spec in map(as_map, info[8])]
    group = as_map(ask(connection, f"COMMAND DOCS {name.split('|')[0]}")[1])["group"]
    words = {*info[2], *info[6], *(geo_words if group == "geo" else ())}
    return info[1], info[3:6], sorted(COMPARED_WORDS & words), specs, group


use_programs(BUILD)
with Processes("commands") as processes:
    redis, ours = (Client(port) for port in start_both(processes))
    names = {name for category in CATEGORIES for name in ask(redis, f"ACL CAT {category}") if not name.endswith("|help")}
    names = sorted({*names, "lcs", "dump", "restore"} - LEFT_OUT)
    # Unlike in Redis, a user who is denied sorted sets cannot reach them through the geo commands.
    found = [(name, description(redis, name, geo_words=["@sortedset"]), description(ours, name)) for name in names]
    for example in KEY_EXAMPLES.replace("\n", ",").split(","):
        found.append((example, *(ask(server, f"COMMAND GETKEYSANDFLAGS {example}") for server in (redis, ours))))
    different = [f"{what}\n  Redis says    {theirs}\n  dabbawal says {mine}" for what, theirs, mine in found if theirs != mine]
    if different:
        sys.exit("\n".join(different))
    print(f"{len(found)} descriptions are the same")
