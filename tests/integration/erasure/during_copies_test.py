"""Tests an erasure that arrives while a command copies old data back.   usage: during_copies_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import pathlib
import shutil
import sys
import threading

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from markers import await_complete, deliver, erase, erasures, start_named, token
from nodes import Router, dabbawal, faked_clock
from processes import await_
from replays import diverge, relay_to
from scenes import PASSWORD, add_user, play, says

KEYS = 600  # more than a command writes at once
LOGIN = {"DABBAWAL_PASSWORD": PASSWORD}


def with_settable_clock(node):
    pathlib.Path("clock").write_text("+0")
    node.env = faked_clock(FAKETIME_TIMESTAMP_FILE=str(pathlib.Path("clock").resolve()), FAKETIME_CACHE_DURATION="1")
    return node


def complete_without_waiting(node):
    """An erasure leaves the stored replies of a replay alone for a minute."""
    pathlib.Path("later").write_text("+61")
    pathlib.Path("later").replace("clock")
    await_complete(node)


def erasing_relay(node, target=None):
    """The erasure comes after the first keys were checked, and before they are written."""
    def action():
        erase(node, "--prefix", "customer:")
        complete_without_waiting(node)
    return relay_to(target or node, b"PEXPIRETIME", action)


def write_keys(node):
    node.pipeline("HSET customer:hash f old", "RPUSH customer:list a b", "INCRBY customer:count 5", "EXPIRE customer:count 1000")
    node.pipeline(*(command for i in range(KEYS) for command in (("SET", f"customer:{i}", "old"), ("INCRBY", f"other:{i}", i + 1))))


def assert_outcome(node, said):
    assert "warning" not in said and not node.call("KEYS", "customer:*"), said
    assert node.call("MGET", *(f"other:{i}" for i in range(KEYS))) == [str(i + 1) for i in range(KEYS)]


def a_replay_continues_where_the_primary_cannot_tell(old, new):
    """A new epoch makes the primary forget the erasure. The list is so long that its first commands have run by then."""
    elements = [f"{i:06}" * 1000 for i in range(4000)] + ["the last element"]

    def write(node):
        node.pipeline("INCRBY a 1", *(("RPUSH", "list", element) for element in elements), "INCRBY y 2", "INCRBY z 3")

    def erase_and_forget():
        erase(new, "z")
        complete_without_waiting(new)
        dabbawal("declare-copy", new.resp)

    file = diverge(old, with_settable_clock(new), write)
    with relay_to(new, b"003000" * 10, erase_and_forget) as address:
        says(dabbawal("diverged", "replay", file, "--to", address), "3 keys written", "1 skipped")
    assert new.call("MGET", "a", "y", "z") == ["1", "2", None] and new.call("LRANGE", "list", 0, -1) == elements


def a_replay_stops_writing_erased_keys(old, new):
    """The erasure also rewrites the file."""
    file = diverge(old, with_settable_clock(new), write_keys)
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


def unread_bytes(node):
    """Returns the most bytes that wait on one of the node's client connections."""
    rows = [line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines()[1:]]
    return max(int(row[4].split(":")[1], 16) for row in rows if row[1].endswith(f":{node.resp:04X}"))


def erase_customers(node):
    return lambda: node.admin("DW.ERASE", "PREFIX", "customer:")


def fail_without_the_guard(node, *words):
    with relay_to(node, b"PEXPIRETIME", erase_customers(node), unknown=b"DW.ERASUREMARK") as address:
        says(dabbawal(*words, address, code=1), "Repeat each erasure")


def a_restore_without_the_guard_fails_only_if_it_has_undone_an_erasure(node):
    write_keys(node.start())
    copy_and_flush(node)
    fail_without_the_guard(node, "restore", "copy", "--keys", "customer:", "--into")
    with relay_to(node, b"PEXPIRETIME", lambda: node.admin("DW.ERASE", "KEY", "unrelated"), unknown=b"DW.ERASUREMARK") as address:
        said = dabbawal("restore", "copy", "--keys", "other:", "--into", address)
    says(said, f"{KEYS} keys were missing", "If this command is killed")


def no_rule_turns_the_guard_off(node):
    node.start().set("customer:1", "old")
    copy_and_flush(node)
    add_user(node, "root")
    add_user(node, "limited", "~*", "+@read", "+@write", "+time", "+role", "+select", "-dw.erased", "-dw.erasuremark", "-dw.unlesserased")
    with relay_to(node, b"PEXPIRETIME", erase_customers(node)) as address:
        said = dabbawal("restore", "copy", "--keys", "", "--into", address, "--user", "limited", env=LOGIN)
    assert node.admin("GET", "customer:1") is None and "warning" not in said, said


def a_replay_through_the_router_asks_again_after_a_restart(old, new):
    """The router repeats the writes that were in flight, and the restart has made their mark too old."""
    def restart():
        new.freeze()
        threading.Thread(target=lambda: (await_("the writes", lambda: unread_bytes(new) > 1000), new.kill().start())).start()

    file = diverge(old, new, write_keys)
    erase(new, "unrelated")
    with relay_to(Router(new.processes, new).start("--timeout=50s"), b"INCRBY", restart) as address:
        says(dabbawal("diverged", "replay", file, "--to", address), f"{2 * KEYS + 3} keys written")
    assert new.call("MGET", *(f"other:{i}" for i in range(KEYS))) == [str(i + 1) for i in range(KEYS)]


def a_replay_without_the_guard_fails(old, new):
    fail_without_the_guard(new, "diverged", "replay", diverge(old, new, write_keys), "--to")


def more_erasures_than_the_primary_remembers_are_not_missed(node):
    """This scene runs no restore, which could time out during so many erasures. Other scenes check that a restore obeys RECHECK."""
    erase(node.start(), "earlier")
    mark = node.call("DW.ERASUREMARK")
    erase(node, "--prefix", "customer:")
    node.pipeline(*(f"DW.ERASE KEY unrelated:{i}" for i in range(1030)))
    says(node.ask("DW.UNLESSERASED", mark, "SET", "customer:1", "old"), "RECHECK")
    assert [bool(erasure) for erasure, _ in node.call("DW.ERASED", "customer:1", "other")] == [True, False]
    assert node.call("DW.UNLESSERASED", node.call("DW.ERASUREMARK"), "SET", "other", "old") == "OK"
    assert node.call("KEYS", "*") == ["other"]


def the_guard_sees_an_erasure_that_a_second_link_widens(source, puller):
    start_named(source, puller)
    for name in "ab":
        dabbawal("link", "add", puller.resp, name, source.resp, "--prefix", f"shop:{name}:")
        deliver(source, puller, prefix=f"shop:{name}:")
    source.set("shop:b:1", "old")
    deliver(source, puller, prefix="shop:b:")
    dabbawal("link", "pause", puller.resp, "b")
    erase(source, "--prefix", "shop:")
    await_("the erasure", lambda: erasures(puller))
    mark = puller.call("DW.ERASUREMARK")
    assert puller.call("DW.UNLESSERASED", mark, "SET", "shop:b:2", "old") == "OK"
    dabbawal("link", "resume", puller.resp, "b")
    await_("the wider erasure", lambda: puller.call("DW.ERASED", "shop:b:1")[0][0])
    says(puller.ask("DW.UNLESSERASED", mark, "SET", "shop:b:1", "old"), "ERASED")


def a_refusal_leaves_the_token_unused(node):
    erase(node.start(), "unrelated")
    once = ("DW.ONCE", token(), "DW.UNLESSERASED")
    says(node.ask(*once, "0:0", "INCR", "counter"), "RECHECK")
    assert [node.call(*once, mark, "INCR", "counter") for mark in (node.call("DW.ERASUREMARK"), "0:0")] == [1, 1]
    says(node.ask(*once, "0:0", "INCR", "another"), "different command")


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
     a_replay_continues_where_the_primary_cannot_tell, a_restore_without_the_guard_fails_only_if_it_has_undone_an_erasure,
     the_guard_refuses_only_keys_that_were_erased_since_its_mark, the_guard_grants_no_permission,
     a_guarded_command_has_its_own_events_and_replies, a_restore_continues_where_the_primary_cannot_tell,
     no_rule_turns_the_guard_off, a_replay_without_the_guard_fails, a_refusal_leaves_the_token_unused,
     more_erasures_than_the_primary_remembers_are_not_missed, the_guard_sees_an_erasure_that_a_second_link_widens,
     a_replay_through_the_router_asks_again_after_a_restart)
