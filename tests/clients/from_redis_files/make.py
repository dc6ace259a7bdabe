"""Makes the files in this folder: a dump and an append-only file that a server wrote with its default encodings, and the data that it held.

The present files are from conda-forge's redis-server 8.8.0 and valkey-server 9.1.0. The keys that begin with "other:" are checked separately.

usage: make.py redis|valkey SERVER_PROGRAM
"""

import gzip
import pathlib
import sys

HERE = pathlib.Path(__file__).resolve().parent
NAME, PROGRAM = sys.argv[1:]
sys.path.insert(0, str(HERE.parents[1] / "support"))
from beside_redis import Redis  # noqa: E402
from processes import Processes  # noqa: E402
from redis_data import FAR_MS, collections, contents, rewrite, say  # noqa: E402

CENTURY_S = 100 * 365 * 86400
BOTH = [
    "SET a 1", "SET a 2 IFEQ 1", "SET a 3 IFEQ 1", f"SET b 1 EX {CENTURY_S}", "SET b 2 IFEQ 1 GET KEEPTTL", "SET c 1", f"SET c 2 IFEQ 1 PXAT {FAR_MS}",
    f"MSETEX 2 d 1 e 2 NX EX {CENTURY_S}", "MSETEX 2 d 3 e 4 XX KEEPTTL", "MULTI", f"MSETEX 2 f 1 g 2 EXAT {FAR_MS // 1000}", "MSETEX 1 g 3", "EXEC",
    "HSETEX h FIELDS 3 a 1 b 2 c 3", "HSETEX h FNX KEEPTTL FIELDS 1 d 4", "HINCRBYFLOAT h a 0.5", "HGETDEL h FIELDS 2 b none", "HEXPIRE h 0 FIELDS 1 c",
    f"HSETEX other:short-ttl PXAT {FAR_MS} FIELDS 1 a 1", ["HSET", "other:long-ttl", "a", "x" * 100, "b", 1], f"HGETEX other:long-ttl PXAT {FAR_MS} FIELDS 1 a",
    "SET gone 1"]
ONLY = {
    "valkey": ["DELIFEQ gone 1"],
    "redis": [
        "DELEX gone IFEQ 1", "SET gone 1", "DELEX gone", "SET a 4 IFNE 0", "SET a 5 IFDNE 0000000000000000", f"INCREX n BYINT 5 EX {CENTURY_S}",
        *(f"XADD s {i} f v" for i in range(1, 21)), "XGROUP CREATE s g 0", "XGROUP CREATE s h 0", "XREADGROUP GROUP g c COUNT 16 STREAMS s >",
        "XREADGROUP GROUP h c COUNT 14 STREAMS s >", "XACK s h 3 4 7 9 11", "XACKDEL s g IDS 2 1 20", "XACKDEL s g DELREF IDS 1 2",
        "XACKDEL s g ACKED IDS 3 3 5 15", "XDELEX s IDS 1 19", "XDELEX s DELREF IDS 1 6", "XACK s g 4 7 9 11", "XDELEX s ACKED IDS 3 4 8 18",
        "XNACK s g FAIL IDS 1 12", "XNACK s g SILENT IDS 1 13", "XNACK s g FATAL IDS 1 14", "XNACK s h FAIL IDS 1 17 RETRYCOUNT 7 FORCE",
        "XTRIM s MINID 8 ACKED", "XADD s ACKED MAXLEN 12 21 f v", "XTRIM s MAXLEN 10 DELREF", "XADD s KEEPREF MAXLEN 10 22 f v",
        "XADD i IDMP producer 1 * f v", "XADD i IDMPAUTO producer * f w", "XCFGSET i IDMP-MAXSIZE 50", "XADD i IDMP producer 2 * f v",
        "ARSET other:array 3 x 5 1.5 a-long-string", "ARINSERT other:array y"]}

with Processes("from-redis-files") as processes:
    folder = pathlib.Path(processes.dir)
    port = Redis(processes, PROGRAM).start("--appendonly", "yes", "--appendfsync", "always").resp
    say(port, *collections("base", 600))
    rewrite(port)
    say(port, *collections("more", 5), *BOTH, *ONLY[NAME], ["RESTORE", "restored", CENTURY_S * 1000, say(port, "DUMP base:stream")[0]], "SAVE")
    files = {"rdb": (folder / "dump.rdb").read_bytes(), "expected": repr(contents(port)).encode(),
             "aof": b"".join(f.read_bytes() for kind in ("base", "incr") for f in folder.glob(f"appendonlydir/*.{kind}.*"))}
    for kind, data in files.items():
        (HERE / f"{NAME}.{kind}.gz").write_bytes(gzip.compress(data, mtime=0))
