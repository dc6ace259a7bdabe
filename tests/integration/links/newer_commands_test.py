"""Tests HyperLogLogs, geo and MSETEX on linked prefixes.   usage: newer_commands_test.py SOURCE_DIR BUILD_DIR"""

import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from linked import apart, await_replies, link
from scenes import play, says


def each_write_merges_or_is_refused(a, b):
    link(a, b)
    for command in ("PFADD plain x", "PFMERGE plain", "PFADD count x"):
        says(a.ask(*command.split()), "home:CLUSTER")
    says(b.ask("PFADD", "own:u", "x"), "NOTHOME")
    a.pipeline("PFADD own:u x y", "SET gone 1")
    await_replies((a, b), ["PFCOUNT own:u", "GET gone"], [2, "1"])
    assert b.pipeline("MULTI", "PFCOUNT own:u", "MSETEX 1 timed v EX 9000", "DELIFEQ gone 1", "EXEC")[-1] == [2, 1, 1]
    with apart(a, b):
        a.call("GEOADD", "board", 1, 1, "near")
        b.call("GEOADD", "board", 1.1, 1, "far")
    await_replies((a, b), ["GEOSEARCH board FROMLONLAT 1 1 BYRADIUS 99 km ASC", "MGET timed gone"], [["near", "far"], ["v", None]])
    b.call("GEOSEARCHSTORE", "board", "board", "FROMLONLAT", 1, 1, "BYRADIUS", 1, "km")
    await_replies((a, b), ["ZRANGE board 0 -1"], [["near"]])


play(each_write_merges_or_is_refused)
