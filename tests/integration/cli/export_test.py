"""Tests `dabbawal export` and `dabbawal diff` against nodes, a data directory and a real Redis (docs/guides/export-import.md).

usage: export_test.py SOURCE_DIR BUILD_DIR [TEST...]
"""
# test: asan coverage

import csv
import gzip
import io
import itertools
import json
import os
import pathlib
import re
import resource
import signal
import socket
import subprocess
import sys
import threading

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from beside_redis import start_both
from nodes import Client, Node, read_reply
from processes import HOST, PATIENCE_S, Processes, await_, free_ports
from redis_data import FAR_MS, as_file, collections, contents, say
from scenes import BUILD, chosen

TOOL = f"{BUILD}/dabbawal"
FORMATS = ("jsonl", "csv", "resp")
FORMULAS = [b"=1+1", b"+1", b"-1+1", b"@A1", b" =1", b"\t=1", b"\r=1", b"a;=1+1", b'a; "=1', b"a\n=1", "＝1".encode(), b"\xf8 is + in base64"]
AWKWARD = [bytes(range(256)), b"\0", b"\x80\x04\x95", b"\xed\xa0\x80", b'"a,b";\\', b"a\r\nb\rc\nd\r\n", b" padded\t", b"\x1b[2J", b"'=quoted", b"-5.00",
           "\ufeffडब्बा\u2028😀".encode(), b'{"base64":"AA=="}', *FORMULAS]


def tool(*words, code=0, **options):
    options = {"stdout": subprocess.PIPE, **options}
    done = subprocess.run([TOOL, *map(str, words)], stderr=subprocess.PIPE, timeout=PATIENCE_S, check=False, **options)
    assert done.returncode == code, (words, done.returncode, done.stderr, (done.stdout or b"")[:1000])
    return done


def diff(a, b, *options, **more):
    """Returns the listed keys, and checks that the exit code agrees with them."""
    done = subprocess.run([TOOL, "diff", *map(str, (a, b, *options))], capture_output=True, timeout=PATIENCE_S, check=False, **more)
    assert done.returncode == (1 if done.stdout else 0), done
    return [" ".join(line.split()) for line in done.stdout.decode("ascii").splitlines()]


def fill(*commands, ports=None):
    for port in ports or [A]:
        say(port, "FLUSHALL", *commands)


def fill_with_every_type():
    awkward = [c for b in AWKWARD for c in (["SET", b, b], ["HSET", b"h" + b, b, b, "", ""], ["RPUSH", b"l" + b, b, "", b], ["SADD", b"s" + b, b, ""],
                                            ["ZADD", b"z" + b, -0.1, b], ["XADD", b"x" + b, "1-1", b, b, b, ""], ["XGROUP", "CREATE", b"x" + b, b, 0],
                                            ["XREADGROUP", "GROUP", b, b, "STREAMS", b"x" + b, ">"])]
    fill(*collections("c", 1100), *awkward, ["SET", "empty", ""], "ZADD scores 5e-324 a 1.7976931348623157e308 b 0.30000000000000004 c",
         "SELECT 15", *awkward[:8], f"SET session v PXAT {FAR_MS}", "LPUSH queue c b a", f"PEXPIREAT queue {FAR_MS}", "SADD s a", f"PEXPIREAT s {FAR_MS}")


def load(data, name, code=0):
    (DIR / name).write_bytes(data)
    return tool("load", B, DIR / name, code=code)


def export_then_load_gives_equal_data():
    fill_with_every_type()
    expected = contents(A)
    for name, *options in (["jsonl"], ["csv"], ["csv", "--escape-formulas"]):
        fill("RPUSH c:list stale", "SET c:hash stale", ports=[B])
        load(tool("export", A, "--format", name, *options).stdout, f"all.{name}")
        assert diff(A, B) == [], (name, options)
        assert contents(B) == expected, (name, options)
    # One pending entry refers to a deleted stream entry, which Redis's commands cannot recreate.
    assert b"pending entries" in tool("export", A, "--format", "resp").stderr
    say(A, "XACK c:stream g 1-2")
    commands, expected = tool("export", A, "--format", "resp").stdout, contents(A)
    fill("RPUSH c:list stale", ports=[B, REDIS])
    load(commands, "all.resp")
    assert diff(A, B) == []
    subprocess.run(["redis-cli", "-h", HOST, "-p", str(REDIS), "--pipe"], input=commands, capture_output=True, timeout=PATIENCE_S, check=True)
    assert contents(REDIS) == expected


def a_directory_gives_the_same_as_its_node():
    fill_with_every_type()
    for name in FORMATS:
        node, directory = (tool("export", source, "--format", name).stdout.splitlines()[1:-1] for source in (A, DIR / "data"))
        assert node == directory and len(node) > 4000, name
    assert diff(A, DIR / "data") == []


def other_programs_can_read_the_output():
    fill(["SET", "user:1", 'Anna "A"\n', "PXAT", FAR_MS], ["SET", b"user:\xff", b"\0"], "SET users 2", "SET user:gone v PX 1", "SELECT 2",
         "ZADD user:rank 0.1 a -inf b")
    await_("the expiry", lambda: say(A, "EXISTS user:gone") == [b"0"])
    first, *records, last = map(json.loads, tool("export", A, "--prefix", "user:").stdout.splitlines())
    assert (first["dabbawal"], first["version"], last["dabbawal"], last["records"]) == ("export", 1, "end", 4)
    assert records == [{"db": 0, "key": "user:1", "type": "string", "expires_ms": FAR_MS, "value": 'Anna "A"\n'},
                       {"db": 0, "key": {"base64": "dXNlcjr/"}, "type": "string", "value": {"base64": "AA=="}},
                       {"db": 2, "key": "user:rank", "type": "zset", "member": "a", "score": 0.1},
                       {"db": 2, "key": "user:rank", "type": "zset", "member": "b", "score": "-inf"}], records
    tool("export", A, "--prefix", "user:", "--output", DIR / "users.csv")
    assert (DIR / "users.csv").read_bytes().split(b"\r\n") == [
        b"db,key,type,expires_ms,id,field,value,group,consumer,encoding", b'0,user:1,string,%d,,,"Anna ""A""\n",,,' % FAR_MS,
        b"0,dXNlcjr/,string,,,,AA==,,,key:base64 value:base64", b"2,user:rank,zset,,,a,0.1,,,", b"2,user:rank,zset,,,b,-inf,,,", b",,end,,,,4,,,", b""]


def no_cell_is_a_formula_with_the_option():
    def formulas(*options):
        text = tool("export", A, "--format", "csv", *options).stdout.decode()
        cells = [cell for separator in ",;\t" for row in csv.reader(io.StringIO(text, newline=""), delimiter=separator) for cell in row]
        assert "-5.00" in cells
        return [cell for cell in cells if re.match(r"\s*[-=+@＝]", cell) and cell != "-5.00"]

    fill(*(["SET", f, f] for f in FORMULAS), "SET balance -5.00")
    assert len(formulas()) > len(FORMULAS)
    assert formulas("--escape-formulas") == []
    tool("export", A, "--escape-formulas", code=2)


def load_refuses_an_export_without_its_end():
    fill("SET a 1", "SET b 2")
    for name, end in zip(FORMATS, (b'{"dabbawal":"end"', b",,end", b"*2\r\n$4\r\nECHO"), strict=True):
        whole = tool("export", A, "--format", name).stdout
        load(whole[:whole.rindex(end)], f"cut.{name}", code=1)


def a_failed_write_fails_the_export():
    fill(["SET", "a", "v" * 100000])
    with open("/dev/full", "wb") as full:
        assert b"No space left" in tool("export", A, stdout=full, code=1).stderr
    reader, writer = os.pipe()
    os.close(reader)
    assert b"incomplete" in tool("export", A, stdout=writer, code=1).stderr
    os.close(writer)
    (DIR / "kept.jsonl").write_text("the previous export")
    tool("export", A, "--output", DIR / "kept.jsonl", code=1, env={**os.environ, "GCOV_PREFIX": str(DIR)},  # the limit would damage coverage files
         preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (4096, 4096)))
    assert [f.read_text() for f in DIR.glob("kept*")] == ["the previous export"]


def start_blocked_export(port, name):
    """The export cannot finish until its output is read."""
    fill(*(f"SETRANGE key:{i:02} 200000 old" for i in range(40)), ports=[port])
    export = subprocess.Popen([TOOL, "export", str(port), "--format", name], stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0)
    assert export.stdout.read(1)
    return export


def an_export_is_one_snapshot():
    export = start_blocked_export(A, "resp")
    fill("SET key:39 new", "SET key:40 new")
    out, _ = export.communicate(timeout=PATIENCE_S)
    assert (export.returncode, out.count(b"old"), out.count(b"new")) == (0, 40, 0)


def an_interrupted_export_fails():
    export = start_blocked_export(A, "csv")
    export.send_signal(signal.SIGINT)
    out, errors = export.communicate(timeout=PATIENCE_S)
    assert export.returncode == 130 and b"incomplete" in errors and b",,end" not in out, errors


def diff_ignores_how_data_is_stored():
    many = range(200)
    fill("HSET h a 1 b 2", "RPUSH l a b c", "SADD s a b", "ZADD z 1 a 2 b", ["HSET", "large", *(w for i in many for w in (i, i))], "SET n 12")
    fill(["HSET", "h", *(w for i in many for w in (i, i)), "b", 2, "a", 1], ["HDEL", "h", *many], ["LPUSH", "l", *many, "c", "b", "a"], "LTRIM l 0 2",
         "SADD t b a", "RENAME t s", "ZADD z 2.0 b 1e0 a", ["HSET", "large", *(w for i in reversed(many) for w in (i, i))], "INCRBY n 12", ports=[B])
    assert diff(A, B) == []


def the_hash_is_the_same_in_every_release():
    fill("SET v a", f"PEXPIREAT v {FAR_MS}", "HSET h a 1", "RPUSH l a b", "SADD s a", "ZADD z 0.5 a", "XADD x 1-2 f v", "XGROUP CREATE x g 0",
         "XCLAIM x g c 0 1-2 TIME 5 FORCE")
    after, count, _, _, digest = say(A, ["DW.DIGEST", 0, "", "", 100])[0]
    assert (after, count, digest) == (b"", b"6", b"7701727505c5c8364586c015447c4a32"), digest


def diff_finds_each_kind_of_difference():
    changes = ["APPEND {} x", "HSET {} a 2", "HSET {} a 2 b 1", "LMOVE {0} {0} LEFT RIGHT", "SADD {} c", "ZINCRBY {} 1e-9 a"]
    base = ["SET v0 a", "HSET v1 a 1", "HSET v2 a 1 b 2", "RPUSH v3 a b", "SADD v4 a b", "ZADD v5 1 a"]
    for change in ("XDEL {} 2-0", "XSETID {} 9-0", "XGROUP SETID {} g 2-0", "XGROUP CREATECONSUMER {} g new", "XACK {} g 1-0",
                   "XCLAIM {} g c 0 1-0 TIME 5 RETRYCOUNT 7"):
        key = f"v{len(changes):x}"
        base += [f"XADD {key} 1-0 f v", f"XADD {key} 2-0 f v", f"XGROUP CREATE {key} g 0", f"XCLAIM {key} g c 0 1-0 TIME 5 FORCE"]
        changes.append(change)
    fill(*base, "SET same v", "SET ttl v", ports=[A, B])
    assert diff(A, B) == []
    say(A, "SADD kind a", ["SET", b'a"\n\x1b\xff', "v"])
    say(B, *(c.format(f"v{i:x}") for i, c in enumerate(changes)), f"PEXPIREAT ttl {FAR_MS}", ["HSET", "kind", "a", ""], "SELECT 7", "SET same v")
    values = [f'value "v{i:x}"' for i in range(len(changes))]
    assert diff(A, B) == [r'only in A "a\"\n\033\377"', 'type "kind"', 'expiry "ttl"', *values, 'only in B (db 7) "same"'], diff(A, B)
    assert diff(B, A, "--prefix", "v") == values
    assert diff(A, B, "--prefix", "none") == []


def mock_node(answer):
    """Says that it is not a shard, and closes a connection when `answer` returns None for another command."""
    listener = socket.create_server((HOST, 0))

    def reply(command):
        return b"$-1\r\n" if command[0] == b"DW.SHARD" else answer(command)

    def serve():
        with listener.accept()[0] as s, s.makefile("rb") as stream:
            while stream.peek(1) and (response := reply(read_reply(stream)[1])):
                s.sendall(response)

    for _ in range(2):
        threading.Thread(target=serve, daemon=True).start()
    return listener.getsockname()[1]


def diff_transfers_little_and_handles_many_ranges():
    keys = [f"key:{i:05}" for i in range(20000)]
    fill(["MSET", *(w for k in keys for w in (k, "v"))], ports=[A, B])
    say(B, "DEL key:00000 key:16383", "SET key:16384 other", "SET key:19999x v")
    node, replies = Client(A), []

    def forward(command):
        replies.append(node.send(command).raw())
        return replies[-1]

    assert diff(mock_node(forward), B) == ['only in A "key:00000"', 'only in A "key:16383"', 'value "key:16384"', 'only in B "key:19999x"']
    node.close()
    assert len(b"".join(replies)) < len("".join(keys)) // 3
    fill("SET key:10000 v", "SET key:10001 v", ports=[B])
    assert diff(B, A) == [f'only in B "{k}"' for k in keys if k not in ("key:10000", "key:10001")]
    fill(["SADD", "large", *keys], ports=[A, B])
    say(B, "SREM large key:19999", "SADD large other")
    assert diff(A, B) == ['value "large"']


def diff_allows_for_expiry_and_reports_failures():
    fill(f"SET expires v PXAT {FAR_MS}", f"SET lasts v PXAT {FAR_MS + 2}")
    assert diff(A, mock_node(lambda _: as_file(["", 0, 1, FAR_MS + 1, "0" * 32]))) == ['only in A "lasts"']
    lsns = itertools.count()
    assert b"was written to" in tool("diff", A, mock_node(lambda _: as_file(["", 0, next(lsns), 1, "0" * 32])), code=1).stderr
    for answer, message in ((None, b"closed"), (b"+OK\r\n", b"invalid reply"), (as_file(["a", 1, 1, 1, "0" * 32]), b"invalid reply")):
        assert message in tool("diff", mock_node(lambda _, answer=answer: answer), A, code=2).stderr
    assert b"DW.DIGEST" in tool("diff", A, REDIS, code=2).stderr
    tool("diff", A, DIR / "missing", code=2)
    fill(ports=[B])
    with open("/dev/full", "wb") as full:
        tool("diff", A, B, stdout=full, code=2)


def a_user_sees_only_permitted_keys():
    fill("SET a:secret 1", "SET mine:1 1", "SET mine:2 1", "SET z:secret 1", ports=[B])
    fill("SET mine:1 1", "SET mine:2 2")
    for port in (A, B):
        say(port, "ACL SETUSER root on >pw ~* +@all")
        say(port, "AUTH root pw", "ACL SETUSER ann on >pw ~mine:* +@read")
    login = {"env": {**os.environ, "DABBAWAL_USER": "ann", "DABBAWAL_PASSWORD": "pw"}}
    assert diff(A, B, **login) == ['value "mine:2"']
    assert [json.loads(line).get("key") for line in tool("export", B, **login).stdout.splitlines()] == [None, "mine:1", "mine:2", None]
    assert say(B, "AUTH ann pw", ["DW.DIGEST", 0, "mine:2", "", 1])[1][:2] == [b"", b"1"]
    assert not tool("export", A, code=1).stdout


def an_empty_dump_is_an_error_and_an_empty_table_is_not():
    unreachable = subprocess.run(["redis-cli", "-h", HOST, "-p", str(*free_ports(1)), "--rdb", "-"], capture_output=True, timeout=PATIENCE_S, check=False)
    for data, *options in [unreachable.stdout], [gzip.compress(b"")], [b"", "--format=resp"]:
        assert b"has probably failed" in tool("load", B, "-", *options, input=data, code=1).stderr, options
    assert b"has probably failed" in load(b"", "dump.rdb", code=1).stderr
    assert not tool("load", B, "-", "--allow-empty", input=b"").stderr
    assert b"is empty" in tool("load", B, "-", "--format=tsv", input=b"").stderr
    for name in "empty.tsv", "Packages", "appendonly.aof":
        assert b"is empty" in load(b"", name).stderr


def a_lost_connection_fails_the_export_and_its_reader():
    node = Node(processes, "killed").start("--durability=os")
    export = start_blocked_export(node.resp, "resp")
    node.kill()
    out, errors = export.communicate(timeout=PATIENCE_S)
    assert export.returncode == 1 and b"incomplete" in errors and b"export-end" not in out, errors
    piped = subprocess.run(["redis-cli", "-h", HOST, "-p", str(REDIS), "--pipe"], input=b"*" + out, capture_output=True, timeout=PATIENCE_S, check=False)
    assert piped.returncode and b"errors: 1," in piped.stdout, piped


with Processes("export") as processes:
    DIR = pathlib.Path(processes.dir)
    REDIS, A = start_both(processes)
    B = Node(processes, "b").start("--durability=os").resp
    for test in chosen(export_then_load_gives_equal_data, a_directory_gives_the_same_as_its_node, other_programs_can_read_the_output,
                       no_cell_is_a_formula_with_the_option, load_refuses_an_export_without_its_end,
                       an_empty_dump_is_an_error_and_an_empty_table_is_not, a_failed_write_fails_the_export, an_export_is_one_snapshot,
                       an_interrupted_export_fails, a_lost_connection_fails_the_export_and_its_reader, diff_ignores_how_data_is_stored,
                       the_hash_is_the_same_in_every_release, diff_finds_each_kind_of_difference, diff_transfers_little_and_handles_many_ranges,
                       diff_allows_for_expiry_and_reports_failures, a_user_sees_only_permitted_keys):
        test()
        print("ok", test.__name__, flush=True)
