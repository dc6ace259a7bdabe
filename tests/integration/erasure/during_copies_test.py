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
from markers import await_complete, erase, token
from nodes import HOST, Router, dabbawal
from processes import await_
from scenes import PASSWORD, add_user, play, says

KEYS = 600  # more than a command writes at once


@contextlib.contextmanager
def relay_to(node, before, action):
    """Yields an address for the node. The action runs when a client first sends `before`, and ends before the node gets that."""
    first = threading.Lock()

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            with contextlib.suppress(ConnectionError), socket.create_connection((HOST, node.resp)) as server:
                while data := (ready := select.select([self.request, server], [], [])[0][0]).recv(1 << 16):
                    if before in data and first.acquire(blocking=False):
                        action()
                    (self.request if ready is server else server).sendall(data)

    with socketserver.ThreadingTCPServer((HOST, 0), Relay) as relay:
        threading.Thread(target=relay.serve_forever).start()
        try:
            yield f"{HOST}:{relay.server_address[1]}"
        finally:
            relay.shutdown()


def erasing_relay(node, target=None):
    """The erasure comes after the first keys were checked, and before they are written."""
    def action():
        erase(node, "--prefix", "customer:")
        await_complete(node)
    return relay_to(target or node, b"PEXPIRETIME", action)


def write_keys(node):
    node.pipeline("HSET customer:hash f old", "RPUSH customer:list a b", "INCRBY customer:count 5", "EXPIRE customer:count 1000")
    node.pipeline(*(command for i in range(KEYS) for command in (("SET", f"customer:{i}", "old"), ("INCRBY", f"other:{i}", i + 1))))


def assert_outcome(node, said):
    assert "warning" not in said and not node.call("KEYS", "customer:*"), said
    assert node.call("MGET", *(f"other:{i}" for i in range(KEYS))) == [str(i + 1) for i in range(KEYS)]


def diverge(old, new, write):
    """Returns the file with the writes that only the old primary had."""
    old.start("--node-id", 1)
    new.start("--node-id", 2, "--primary", old.listen).await_lsn("applied_lsn", old.set("shared", 1))
    new.stop()
    write(old)
    old.stop()
    dabbawal("promote", new.start().resp, "--force")
    old.start("--node-id", 1, "--primary", new.listen, "--auto-rejoin")
    new.set("rejoined", 1)
    await_("the rejoin", lambda: old.ask("GET", "rejoined") == "1")
    return next(pathlib.Path(old.dir).glob("diverged/*.blocks"))


def a_replay_continues_where_the_primary_cannot_tell(old, new):
    """A new epoch makes the primary forget the erasure. The list is so long that its first commands have run by then."""
    elements = [f"{i:06}" * 1000 for i in range(4000)] + ["the last element"]

    def write(node):
        node.pipeline("INCRBY a 1", *(("RPUSH", "list", element) for element in elements), "INCRBY y 2", "INCRBY z 3")

    def erase_and_forget():
        erase(new, "z")
        await_complete(new)
        dabbawal("declare-copy", new.resp)

    file = diverge(old, new, write)
    with relay_to(new, b"003000" * 10, erase_and_forget) as address:
        says(dabbawal("diverged", "replay", file, "--to", address), "3 keys written", "1 skipped")
    assert new.call("MGET", "a", "y", "z") == ["1", "2", None] and new.call("LRANGE", "list", 0, -1) == elements


def a_replay_that_fails_names_its_unfinished_keys(old, new):
    """The counters fill the first group of writes."""
    file = diverge(old, new, lambda node: node.pipeline(*(f"INCRBY counter:{i} 1" for i in range(128)), "RPUSH list a b"))
    with relay_to(new, b"RPUSH", new.kill) as address:
        said = dabbawal("diverged", "replay", file, "--to", address, code=None)
    says(said, 'may be written partly or not at all: "list"', "128 keys written", "Do not run it again")
    assert said.count("not at all") == 1 and len(new.start().call("KEYS", "counter:*")) == 128, said


def a_replay_stops_writing_erased_keys(old, new):
    """The erasure also rewrites the file."""
    file = diverge(old, new, write_keys)
    with erasing_relay(new) as address:
        said = dabbawal("diverged", "replay", file, "--to", address)
    says(said, f"{KEYS} keys written", f"{KEYS + 3} skipped")
    assert_outcome(new, said)


def copy_and_flush(node):
    shutil.copytree(node.stop().dir, "copy")
    node.start().call("FLUSHALL")


def restore_through(relay, node):
    with relay as address:
        said = dabbawal("restore", "copy", "--keys", "", "--into", address)
    says(said, f"{KEYS + 3} keys have been erased", f"{KEYS} keys were missing")
    assert_outcome(node, said)


def a_restore_of_keys_stops_writing_erased_keys(node):
    write_keys(node.start())
    copy_and_flush(node)
    restore_through(erasing_relay(node), node)


def a_restore_continues_where_the_primary_cannot_tell(node):
    def erase_and_forget():
        erase(node, "--prefix", "customer:")
        dabbawal("declare-copy", node.resp)

    write_keys(node.start())
    node.set("other:0:dabbawal-restore", "left by an interrupted run")
    copy_and_flush(node)
    restore_through(relay_to(node, b"PEXPIRETIME", erase_and_forget), node)


def a_restore_through_the_router_stops_too(node):
    write_keys(node.start())
    copy_and_flush(node)
    restore_through(erasing_relay(node, target=Router(node.processes, node).start()), node)


def copy_a_large_hash(node):
    """Returns the command that restores it, without the address."""
    node.start().pipeline(*(("HSET", "customer", i, f"old {i}." * 50_000) for i in range(40)))
    copy_and_flush(node)
    return "restore", "copy", "--keys", "", "--into"


def an_erasure_covers_the_temporary_key_of_a_large_collection(node):
    restore = copy_a_large_hash(node)

    def erase_and_look():
        assert node.call("KEYS", "*") == ["customer:dabbawal-restore"]
        erase(node, "customer")
        seen.extend([node.call("KEYS", "*"), "old 1." in dabbawal("feed", node.resp, "--no-follow", "--from", 0)])

    seen = []
    node.call("DW.FEED", "CREATE", "keeps-the-log")
    with relay_to(node, b"RENAME", erase_and_look) as address:
        says(dabbawal(*restore, address), "1 keys have been erased")
    assert seen == [[], False] and not node.call("KEYS", "*"), seen


def a_temporary_key_that_loses_elements_is_built_again(node):
    restore = copy_a_large_hash(node)
    for action in (lambda: erase(node, "--prefix", "customer:"), lambda: node.call("FLUSHALL")):
        with relay_to(node, b"old 30.", action) as address:
            says(dabbawal(*restore, address), "1 keys were missing")
        assert node.call("KEYS", "*") == ["customer"] and node.call("HLEN", "customer") == 40
        node.call("DEL", "customer")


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
        says(node.ask("DW.UNLESSERASED", mark, "SET", "customer:1", value), "ERASED")
        assert node.call("DW.UNLESSERASED", mark, "SET", "earlier", value) == "OK"
        assert node.call("MGET", "customer:1", "earlier") == [None, value]
    says(node.ask("DW.UNLESSERASED", mark, "MSET", "k", 1, "customer:2", 1), "ERASED")
    await_complete(node, 2)
    says(node.ask("DW.UNLESSERASED", f"{mark}000", "SET", "k", 1), "RECHECK")
    says(node.restart().ask("DW.UNLESSERASED", mark, "SET", "k", 1), "RECHECK")
    assert node.call("DW.UNLESSERASED", node.call("DW.ERASUREMARK"), "INCR", "customer:1") == 1


def a_guarded_command_has_its_own_events_and_replies(node):
    node.start().pipeline("CONFIG SET notify-keyspace-events EA", "SET counter 1", "ZADD z 1 a 2 b")
    with node.connect() as subscriber:
        subscriber.call("PSUBSCRIBE", "__keyevent@0__:*")
        node.call("DW.UNLESSERASED", "0:0", "EXPIRE", "counter", 1000)
        assert subscriber.reply()[2:] == ["__keyevent@0__:expire", "counter"]
    assert node.call("DW.ONCE", token(), "DW.UNLESSERASED", "0:0", "ZPOPMIN", "z", 2) == ["a", "1", "b", "2"]


def the_guard_grants_no_permission(node):
    node.start()
    for inner in (("GET", "k"), ("FLUSHALL",), ("SET", "k"), ("EVAL", "return 1", 1, "k"), ("NOSUCH",), ("XGROUP", "HELP")):
        says(node.ask("DW.UNLESSERASED", "0:0", *inner), "needs a complete command")
    for mark in ("", "1", ":", "1:x"):
        says(node.ask("DW.UNLESSERASED", mark, "SET", "k", 1), "DW.ERASUREMARK")
    add_user(node, "root")
    add_user(node, "limited", "~own:*", "+@all", "-del")
    with node.connect(login=("limited", PASSWORD)) as user:
        for inner in (("SET", "other", 1), ("MSET", "own:1", 1, "other", 1), ("DEL", "own:1")):
            says(user.ask("DW.UNLESSERASED", "0:0", *inner), "NOPERM")
        says(user.ask("EVAL", "return redis.call('DW.UNLESSERASED', '0:0', 'SET', 'own:1', 1)", 0), "not allowed")
        assert user.call("DW.UNLESSERASED", "0:0", "SET", "own:1", 1, "EX", 100) == "OK"


play(a_replay_stops_writing_erased_keys, a_restore_of_keys_stops_writing_erased_keys, a_restore_through_the_router_stops_too,
     an_erasure_covers_the_temporary_key_of_a_large_collection, a_temporary_key_that_loses_elements_is_built_again,
     a_replay_continues_where_the_primary_cannot_tell, a_user_without_the_guard_gets_a_warning,
     the_guard_refuses_only_keys_that_were_erased_since_its_mark, the_guard_grants_no_permission,
     a_guarded_command_has_its_own_events_and_replies, a_restore_continues_where_the_primary_cannot_tell,
     a_replay_that_fails_names_its_unfinished_keys)
