"""Tests an erasure that arrives while a command copies old data back.   usage: during_copies_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import contextlib
import pathlib
import select
import shutil
import socket
import socketserver
import sys
import threading

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from markers import await_complete, erase
from nodes import HOST, Router, dabbawal
from processes import await_
from scenes import PASSWORD, add_user, play, says

KEYS = 600  # more than a command writes at once


@contextlib.contextmanager
def erasing_relay(node, *words, before=b"PEXPIRETIME", target=None):
    """Yields an address for the node, or for `target`. The node erases when the client first sends `before`."""
    first = threading.Lock()

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection((HOST, (target or node).resp)) as server:
                while data := (ready := select.select([self.request, server], [], [])[0][0]).recv(1 << 16):
                    if before in data and first.acquire(blocking=False):
                        erase(node, *words or ("--prefix", "customer:"))
                        await_complete(node)
                    (self.request if ready is server else server).sendall(data)

    with socketserver.ThreadingTCPServer((HOST, 0), Relay) as relay:
        threading.Thread(target=relay.serve_forever).start()
        try:
            yield f"{HOST}:{relay.server_address[1]}"
        finally:
            relay.shutdown()


def write_keys(node):
    node.pipeline("HSET customer:hash f old", "RPUSH customer:list a b", "INCRBY customer:count 5", "EXPIRE customer:count 1000")
    node.pipeline(*(command for i in range(KEYS) for command in (("SET", f"customer:{i}", "old"), ("INCRBY", f"other:{i}", i + 1))))


def assert_outcome(node, said):
    assert "warning" not in said and not node.call("KEYS", "customer:*"), said
    assert node.call("MGET", *(f"other:{i}" for i in range(KEYS))) == [str(i + 1) for i in range(KEYS)]


def a_replay_stops_writing_erased_keys(old, new):
    """The erasure also rewrites the file."""
    old.start("--node-id", 1)
    new.start("--node-id", 2, "--primary", old.listen).await_lsn("applied_lsn", old.set("shared", 1))
    new.stop()
    write_keys(old)
    old.stop()
    dabbawal("promote", new.start().resp, "--force")
    old.start("--node-id", 1, "--primary", new.listen, "--auto-rejoin")
    new.set("rejoined", 1)
    await_("the rejoin", lambda: old.ask("GET", "rejoined") == "1")
    with erasing_relay(new) as address:
        said = dabbawal("diverged", "replay", next(pathlib.Path(old.dir).glob("diverged/*.blocks")), "--to", address)
    says(said, f"{KEYS} keys written", f"{KEYS + 3} skipped")
    assert_outcome(new, said)


def copy_and_flush(node):
    shutil.copytree(node.stop().dir, "copy")
    node.start().call("FLUSHALL")


def restore_during_an_erasure(node, target):
    with erasing_relay(node, target=target) as address:
        said = dabbawal("restore", "copy", "--keys", "", "--into", address)
    says(said, f"{KEYS + 3} keys have been erased", f"{KEYS} keys were missing")
    assert_outcome(node, said)


def a_restore_of_keys_stops_writing_erased_keys(node):
    write_keys(node.start())
    copy_and_flush(node)
    restore_during_an_erasure(node, node)


def a_restore_through_the_router_stops_too(node):
    write_keys(node.start())
    copy_and_flush(node)
    restore_during_an_erasure(node, Router(node.processes, node).start())


def the_temporary_key_of_a_large_collection_does_not_stay(node):
    node.start().pipeline(*(("HSET", "customer", i, "old" * 100_000) for i in range(40)))
    copy_and_flush(node)
    words = "restore", "copy", "--keys", "", "--into"
    with erasing_relay(node, "customer", before=b"RENAME") as address:
        says(dabbawal(*words, address, code=1), "1 keys have been erased", "repeat that erasure")
    assert not node.call("KEYS", "*")

    node.call("HSET", "customer:dabbawal-restore", "left by", "an interrupted run")
    says(dabbawal(*words, node.resp, code=1), "repeat that erasure")
    assert not node.call("KEYS", "*")
    dabbawal(*words, node.resp)


def a_user_without_the_guard_gets_a_warning(node):
    write_keys(node.start())
    copy_and_flush(node)
    add_user(node, "root")
    add_user(node, "limited", "~*", "+@read", "+@write", "-dw.unlesserased")
    words, env = ("restore", "copy", "--into", node.resp, "--user", "limited", "--keys"), {"DABBAWAL_PASSWORD": PASSWORD}
    assert "warning" not in dabbawal(*words, "customer:", env=env)
    node.admin("DW.ERASE", "KEY", "unrelated")
    says(dabbawal(*words, "other:", env=env), f"{KEYS} keys were missing", "erase them again")


def the_guard_refuses_only_keys_that_were_erased_since_its_mark(node):
    erase(node.start(), "earlier")
    mark = node.call("DW.ERASUREMARK")
    erase(node, "--prefix", "customer:")
    for value in ("small", "large" * 1_000_000):
        says(node.ask("DW.UNLESSERASED", "customer:1", mark, "SET", "customer:1", value), "ERASED")
        assert node.call("DW.UNLESSERASED", "earlier", mark, "SET", "earlier", value) == "OK"
        assert node.call("MGET", "customer:1", "earlier") == [None, value]
    await_complete(node, 2)
    says(node.restart().ask("DW.UNLESSERASED", "k", mark, "SET", "k", 1), "STALE")
    assert node.call("DW.UNLESSERASED", "customer:1", node.call("DW.ERASUREMARK"), "INCR", "customer:1") == 1


def the_guard_grants_no_permission(node):
    node.start()
    for inner in (("GET", "k"), ("FLUSHALL",), ("SET", "k"), ("EVAL", "return 1", 1, "k"), ("NOSUCH",), ("XGROUP", "HELP")):
        says(node.ask("DW.UNLESSERASED", "k", 0, *inner), "needs a complete command")
    add_user(node, "root")
    add_user(node, "limited", "~own:*", "+@all", "-del")
    with node.connect(login=("limited", PASSWORD)) as user:
        for key, *inner in (("own:1", "SET", "other", 1), ("other", "SET", "own:1", 1), ("own:1", "DEL", "own:1")):
            says(user.ask("DW.UNLESSERASED", key, 0, *inner), "NOPERM")
        says(user.ask("EVAL", "return redis.call('DW.UNLESSERASED', 'own:1', 0, 'SET', 'other', 1)", 0), "not allowed")
        assert user.call("DW.UNLESSERASED", "own:1", 0, "SET", "own:1", 1, "EX", 100) == "OK"


play(a_replay_stops_writing_erased_keys, a_restore_of_keys_stops_writing_erased_keys, a_restore_through_the_router_stops_too,
     the_temporary_key_of_a_large_collection_does_not_stay, a_user_without_the_guard_gets_a_warning,
     the_guard_refuses_only_keys_that_were_erased_since_its_mark, the_guard_grants_no_permission)
