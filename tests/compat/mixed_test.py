"""Release 3a33994 follows this one and is then promoted: it must ignore what it does not know, and lose or double nothing.
It must also block a feature of data format 3, and refuse all data that requires one.

usage: mixed_test.py SOURCE_DIR BUILD_DIR [OLD_BIN_DIR]      without OLD_BIN_DIR, that release is built from the project's history
"""
# test: seconds=60

import subprocess
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from node import ReleaseNode
from nodes import dabbawal, execute
from old_release import build_release
from processes import Processes, await_
from scenes import BUILD, SOURCE, has_lua, skip


def tokens_and_reservations(processes, old):
    a = ReleaseNode(processes, "a").run(BUILD)
    b = ReleaseNode(processes, "b").run(old, a)
    paid, text, long, nothing, never, first, second, third = (a.last("DW.TOKEN") for _ in range(8))
    a.expect("OK", "DW.UPGRADE FINISH")
    a.expect("70", "SET balance 100", f"DW.ONCE {paid} DECRBY balance 30")
    a.expect("before", "SET text before", f"DW.ONCE {text} GETSET text after")
    a.expect("x" * 200, f"SET long {'x' * 200}", f"DW.ONCE {long} GETDEL long")
    a.expect("0", f"DW.ONCE {nothing} DEL later", "SET later 1", f"DW.ONCE {nothing} DEL later")
    a.expect("", f"DW.OUTCOME {never}")
    a.expect("5", "SET seats 10", f"DW.RESERVE {first} seats 2 600000", f"DW.RESERVE {second} seats 3 600000")
    b.await_equal(a)
    b.expect("5", "GET seats")

    a.kill()
    b.expect("OK", "DW.PROMOTE FORCE")
    b.expect("70", f"DW.TOKEN {paid}", "DECRBY balance 30")
    b.expect("before", f"DW.TOKEN {text}", "GETSET text after")
    b.expect("DONE", f"DW.TOKEN {long}", "GETDEL long")
    b.expect("0", f"DW.TOKEN {nothing}", "DEL later")
    b.expect("CONFLICT", f"DW.TOKEN {never}", "SET never 1")
    b.expect("7", f"DW.CANCEL {first}", f"DW.CONFIRM {second}", "GET seats")
    b.expect("3", f"DW.RESERVE {third} seats 4 600000")
    again = b.last("DW.TOKEN")
    b.expect("40", f"DW.TOKEN {again}", "DECRBY balance 30")
    ReleaseNode(processes, "c").run(BUILD, b).await_equal(b)  # a new node follows the old primary

    b.kill()
    b.run(BUILD)
    b.expect("70", f"DW.ONCE {paid} DECRBY balance 30")
    b.expect("40", f"DW.ONCE {again} DECRBY balance 30")
    b.expect("x" * 200, f"DW.ONCE {long} GETDEL long")
    b.expect("7", f"DW.CANCEL {third}", "GET seats")
    b.expect("40", "GET balance")
    b.expect("1", "GET later")


def libraries(processes, old):
    a = ReleaseNode(processes, "loads").run(BUILD)
    b = ReleaseNode(processes, "keeps").run(old, a)
    a.expect("OK", "DW.UPGRADE FINISH")
    a.call("FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() return 7 end)")
    a.expect("OK", "SET after 1")  # the checksum covers only keys
    b.await_equal(a)
    a.kill()
    b.expect("OK", "DW.PROMOTE FORCE", "FLUSHALL")
    assert "unknown command" in b.ask("FCALL", "f", 0)
    b.kill()
    b.run(BUILD).expect("7", "FCALL f 0")


def refuses_directory(node, old, *reasons):
    before = node.files()
    done = execute(f"{old}/dabbawal-follower", "--data", node.dir, "--primary", node.peer)
    assert done.returncode == 4 and any(r in done.stderr for r in reasons), (done.returncode, done.stderr)
    assert node.files() == before, "the old release changed the directory"


def required_features(processes, old):
    a, b, c = (ReleaseNode(processes, name) for name in ("new", "old", "added"))
    options = (f"--peers={a.peer},{b.peer}", "--segment-bytes=1MiB")
    a.run(BUILD, None, "--node-id=1", *options)
    b.run(old, a, "--node-id=2", *options)
    await_("the old node's report", lambda: [(n["format_reads"], n["address"]) for n in a.status()["upgrade_nodes"]] == [(2, b.peer)])
    a.expect("OK", "SET before 1 EX 1000")  # the upgrade to format 2 does not wait for support of format 3
    b.await_equal(a)
    last_lsn = a.status()["written_lsn"]

    refusal = dabbawal("member", "add", a.resp, c.peer, "--no-wait", code=1)
    assert "'membership'" in refusal and f"node 2 ({b.peer})" in refusal, refusal
    status = a.status()
    assert (status["format"], status["features"], status["upgrade_done"], status["upgrade_waits_for"]) == (2, "", True, ""), status

    dabbawal("member", "add", a.resp, c.peer, "--no-wait", "--force")
    a.expect("OK", "SET after 1")
    await_("the old node to name the feature", lambda: "requires the feature 'membership'" in b.status()["error"])
    assert "Every node must support these features: membership." in dabbawal("upgrade", a.resp)
    assert "3 (features: membership)" in dabbawal("status", a.resp)
    assert " requires membership\n" in dabbawal("wal", "dump", f"{processes.dir}/{a.name}")
    a.expect("0", "SET unacknowledged 1", "WAIT 1 100")
    assert b.status()["written_lsn"] == last_lsn
    b.expect("1", "GET before")
    b.expect("", "GET after")

    b.kill()
    b.run(BUILD, a, "--node-id=2", *options)
    b.await_equal(a)
    b.kill()  # unless the store was flushed, only the log has the feature
    refuses_directory(b, old, "version 3", "format 3")
    b.run(BUILD, a, "--node-id=2", *options)
    b.stop()  # now the store has it too
    refuses_directory(b, old, "format 3")
    b.run(BUILD, a, "--node-id=2", *options)
    b.await_equal(a)
    b.expect("1", "GET after")


def collections(processes, old):
    a, b = ReleaseNode(processes, "typed"), ReleaseNode(processes, "strings")
    peers = f"--peers={a.peer},{b.peer}"
    a.run(BUILD, None, "--node-id=1", peers)
    b.run(old, a, "--node-id=2", peers)
    await_("the old node's report", lambda: [(n["format_reads"], n["address"]) for n in a.status()["upgrade_nodes"]] == [(2, b.peer)])
    for write in "HSET k f v", "RPUSH k e", "SADD k m", "ZADD k 1 m", "XADD k * f v":
        refusal = a.last(write)
        assert "'collections'" in refusal and f"node 2 ({b.peer})" in refusal, (write, refusal)
    a.expect("0", "EXISTS k")
    a.expect("OK", "SET text 1 EX 1000")
    a.expect("100001", f"SET long {'x' * 100000}", "EXPIRE long 1000", "APPEND long x")  # it stays a plain string
    b.await_equal(a)  # both releases compute the same checksum
    assert (a.status()["format"], a.status()["features"]) == (2, "")

    b.kill()
    b.run(BUILD, a, "--node-id=2", peers)
    await_("the feature to be allowed", lambda: a.last("HSET k f v") == "1")
    assert (a.status()["format"], a.status()["features"]) == (3, "collections")
    b.await_equal(a)
    b.kill()
    refuses_directory(b, old, "version 3", "format 3")
    b.run(BUILD, a, "--node-id=2", peers)
    b.await_equal(a)  # after kill -9, a follower applies its last commits again once the primary has confirmed them
    b.expect("v", "HGET k f")


def sharding(processes, old):
    a, b = ReleaseNode(processes, "shard"), ReleaseNode(processes, "unaware")
    peers = f"--peers={a.peer},{b.peer}"
    a.run(BUILD, None, "--node-id=1", peers)
    b.run(old, a, "--node-id=2", peers)
    await_("the old node's report", lambda: [(n["format_reads"], n["address"]) for n in a.status()["upgrade_nodes"]] == [(2, b.peer)])
    a.expect("OK", "SET before 1")
    init = f"DW.SHARD INIT a 127.0.0.1:{a.resp},127.0.0.1:{b.resp}"
    refusal = a.last(init)
    assert "'sharding'" in refusal and f"node 2 ({b.peer})" in refusal, refusal

    b.kill()
    b.run(BUILD, a, "--node-id=2", peers)
    await_("the feature to be allowed", lambda: a.last(init) == "OK")
    a.expect("1", "GET before")
    b.await_equal(a)
    b.kill()
    refuses_directory(b, old, "version 3", "format 3")


with Processes("mixed") as running:
    old_programs = sys.argv[3] if len(sys.argv) > 3 else build_release(SOURCE, "3a33994", running.dir)
    if not old_programs:
        skip("this copy has no history, so nodes of release 3a33994 were not tried")
        sys.exit(0)
    tokens_and_reservations(running, old_programs)
    sharding(running, old_programs)
    if has_lua():
        libraries(running, old_programs)
    required_features(running, old_programs)
    collections(running, old_programs)
    subprocess.run([sys.executable, f"{SOURCE}/tests/clients/users_test.py", SOURCE, BUILD, f"--older-bin={old_programs}"], check=True)
