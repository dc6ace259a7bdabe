"""Release 3a33994 follows this one and is then promoted: it must ignore what it does not know, and lose or double nothing.
It must also block a feature of data format 3, and refuse all data that requires one.

usage: mixed_test.py SOURCE_DIR BUILD_DIR [OLD_BIN_DIR]      without OLD_BIN_DIR, that release is built from the project's history
"""
# test: seconds=60

import subprocess
import sys

SOURCE, BUILD = sys.argv[1:3]
sys.dont_write_bytecode = True
sys.path.insert(0, f"{SOURCE}/tests/support")
from node import Node  # noqa: E402
from old_release import build_release  # noqa: E402
from processes import HOST, Processes, await_  # noqa: E402


def tokens_and_reservations(processes, old):
    a = Node(processes, "a").start(BUILD)
    b = Node(processes, "b").start(old, a)
    paid, text, long, nothing, never, first, second, third = (a.ask("DW.TOKEN") for _ in range(8))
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
    again = b.ask("DW.TOKEN")
    b.expect("40", f"DW.TOKEN {again}", "DECRBY balance 30")
    Node(processes, "c").start(BUILD, b).await_equal(b)  # a new node follows the old primary

    b.kill()
    b.start(BUILD)
    b.expect("70", f"DW.ONCE {paid} DECRBY balance 30")
    b.expect("40", f"DW.ONCE {again} DECRBY balance 30")
    b.expect("x" * 200, f"DW.ONCE {long} GETDEL long")
    b.expect("7", f"DW.CANCEL {third}", "GET seats")
    b.expect("40", "GET balance")
    b.expect("1", "GET later")


def dabbawal(*arguments, code=0):
    done = subprocess.run([f"{BUILD}/dabbawal", *map(str, arguments)], capture_output=True, text=True, timeout=60)
    assert done.returncode == code, (arguments, done.returncode, done.stdout, done.stderr)
    return done.stdout + done.stderr


def refuses_directory(node, old, *reasons):
    before = node.files()
    done = subprocess.run([f"{old}/dabbawal-follower", f"--data={node.processes.dir}/{node.name}", f"--primary={HOST}:{node.listen}"],
                          capture_output=True, text=True, timeout=60)
    assert done.returncode == 4 and any(r in done.stderr for r in reasons), (done.returncode, done.stderr)
    assert node.files() == before, "the old release changed the directory"


def required_features(processes, old):
    a, b, c = (Node(processes, name) for name in ("new", "old", "added"))
    options = (f"--peers={HOST}:{a.listen},{HOST}:{b.listen}", "--segment-bytes=1MiB")
    a.start(BUILD, None, "--node-id=1", *options)
    b.start(old, a, "--node-id=2", *options)
    await_("the old node's report", lambda: [n["format_reads"] for n in a.status()["upgrade_nodes"]] == [2])
    a.expect("OK", "SET before 1 EX 1000")  # the upgrade to format 2 does not wait for support of format 3
    b.await_equal(a)
    last_lsn = a.status()["written_lsn"]

    refusal = dabbawal("member", "add", a.resp, f"{HOST}:{c.listen}", "--no-wait", code=1)
    assert "'membership'" in refusal and f"node 2 ({HOST}:{b.listen})" in refusal, refusal
    status = a.status()
    assert (status["format"], status["features"], status["upgrade_done"], status["upgrade_waits_for"]) == (2, "", True, ""), status

    dabbawal("member", "add", a.resp, f"{HOST}:{c.listen}", "--no-wait", "--force")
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
    b.start(BUILD, a, "--node-id=2", *options)
    b.await_equal(a)
    b.kill()  # unless the store was flushed, only the log has the feature
    refuses_directory(b, old, "version 3", "format 3")
    b.start(BUILD, a, "--node-id=2", *options)
    b.process.terminate()  # now the store has it too
    b.process.wait()
    refuses_directory(b, old, "format 3")
    b.start(BUILD, a, "--node-id=2", *options)
    b.expect("1", "GET after")


def collections(processes, old):
    a, b = Node(processes, "typed"), Node(processes, "strings")
    peers = f"--peers={HOST}:{a.listen},{HOST}:{b.listen}"
    a.start(BUILD, None, "--node-id=1", peers)
    b.start(old, a, "--node-id=2", peers)
    await_("the old node's report", lambda: [n["format_reads"] for n in a.status()["upgrade_nodes"]] == [2])
    for write in "HSET k f v", "RPUSH k e", "SADD k m", "ZADD k 1 m", "XADD k * f v":
        refusal = a.ask(write)
        assert "'collections'" in refusal and f"node 2 ({HOST}:{b.listen})" in refusal, (write, refusal)
    a.expect("0", "EXISTS k")
    a.expect("OK", "SET text 1 EX 1000")
    b.await_equal(a)  # both releases compute the same checksum
    assert (a.status()["format"], a.status()["features"]) == (2, "")

    b.kill()
    b.start(BUILD, a, "--node-id=2", peers)
    await_("the feature to be allowed", lambda: a.ask("HSET k f v") == "1")
    assert (a.status()["format"], a.status()["features"]) == (3, "collections")
    b.await_equal(a)
    b.kill()
    refuses_directory(b, old, "version 3", "format 3")
    b.start(BUILD, a, "--node-id=2", peers)
    b.expect("v", "HGET k f")


with Processes("mixed") as running:
    old_programs = sys.argv[3] if len(sys.argv) > 3 else build_release(SOURCE, "3a33994", running.dir)
    if not old_programs:
        print("NO HISTORY in this copy: nodes of release 3a33994 were not tried")
        sys.exit(0)
    tokens_and_reservations(running, old_programs)
    required_features(running, old_programs)
    collections(running, old_programs)
    subprocess.run([sys.executable, f"{SOURCE}/tests/clients/users_test.py", SOURCE, BUILD, f"--older-bin={old_programs}"], check=True)
