"""Tests that `diverged replay` loses no write of either primary.   usage: lossless_replay_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import shutil
import sys
import uuid

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import dabbawal, tool
from processes import await_
from replays import diverge, relay_to
from scenes import play, says

SECRET, AMOUNT = "secret-value", 987654321


def replay(file, target, *options):
    return dabbawal("diverged", "replay", file, "--to", target, *options)


def counters_of_format_1_are_not_overwritten(old, new):
    """The file's last write upgrades the format, so its header does not tell the format of the others."""
    old.start("--node-id", 1).pipeline("SET both 10", "SET one 10")
    file = diverge(old.stop(), new, lambda node: node.pipeline("INCRBY both 5", "INCRBY one 5", "SET text old", "SET lease 1 EX 9999"))
    new.pipeline("INCRBY both 3", "SET text 1")
    new.restart()
    with relay_to(new, b"never sent", None, unknown=b"DW.FEED") as address:
        says(replay(file, address, "--dry-run"), "warning: the change feed", "2 counters were skipped")
    says(replay(file, new.resp), "the file has 15 and the primary has 13", "1 counters were skipped")
    assert new.call("MGET", "both", "one", "text") == ["13", "15", "old"]
    new.call("INCRBY", "both", 2)
    says(replay(file, new.resp), '"both" 2 bytes: the primary already has this value. Unless')
    new.call("INCR", "both")
    replay(file, new.resp, "--overwrite-counters")
    assert new.call("GET", "both") == "15"


def counters_that_are_logged_whole_are_not_overwritten(old, new):
    def write(node):
        for command in ("INCR limit", "EXPIRE limit 9999", "EXPIRE touched 9999", "INCRBYFLOAT price 0.5", "INCRBYFLOAT whole 1", "PERSIST kept", "SET plain 7",
                        "SET reset 0", "INCR reset", "INCR quiet", "EXPIRE quiet 9999"):
            node.pipeline(command)

    keys = ("limit", "touched", "price", "whole", "kept", "plain", "reset", "quiet")
    old.start("--node-id", 1).pipeline("SET upgrade 1 EX 9999", *(f"SET {key} 10" for key in keys), "EXPIRE kept 9999")
    file = diverge(old.stop(), new, write)
    new.pipeline(*(f"INCRBY {key} 3" for key in keys[:-1]), "SELECT 1", "INCR quiet")
    says(replay(file, new.resp), "5 counters were skipped")
    assert new.call("MGET", *keys) == ["13"] * 5 + ["7", "1", "11"] and new.call("TTL", "quiet") > 0


def a_write_during_the_replay_is_not_overwritten(old, new):
    keys = ("busy", "quiet", "missing")
    old.start("--node-id", 1).pipeline("SET upgrade 1 EX 9999", "MSET busy 1.5 quiet 1.5")
    file = diverge(old.stop(), new, lambda node: node.pipeline(*(f"INCRBYFLOAT {key} 0.25" for key in keys), "EXPIRE quiet 9999", "SET text old",
                                                               "INCR count", "HSET hash f old g old", "ZADD scores 1 m"))
    with relay_to(new, b"DW.UNLESSERASED", lambda: new.call("INCR", "missing"), unknown=b"IFEQ") as address:
        says(replay(file, address), "has refused SET with IFEQ", "3 counters were skipped")
    with relay_to(new, b"DW.UNLESSERASED", lambda: new.call("INCRBYFLOAT", "busy", 100)) as address:
        says(replay(file, address), "another client has just changed it; the file has 1.75", "2 counters were skipped")
    assert new.call("MGET", *keys) == ["101.5", "1.75", "1"] and new.call("TTL", "quiet") > 0
    new.call("DEL", "text", "count", "hash", "scores")
    with relay_to(new, b"DW.UNLESSERASED", lambda: new.pipeline("MSET text new count 7", "HSET hash f new", "ZADD scores 2 m")) as address:
        replay(file, address, "--only-missing")
    assert new.pipeline("MGET text count", "HMGET hash f g", "ZSCORE scores m") == [["new", "7"], ["new", "old"], "2"]


def an_integer_that_changes_during_the_replay_is_left_alone(old, new):
    keys = ("added", "deleted", "fraction")
    old.start("--node-id", 1).pipeline("SET upgrade 1 EX 9999", *(f"SET {key} 100" for key in keys))
    file = diverge(old.stop(), new, lambda node: [node.pipeline(f"DECRBY {key} 10", f"EXPIRE {key} 9999") for key in keys])
    with relay_to(new, b"DW.UNLESSERASED", lambda: new.pipeline("INCR added", "DEL deleted", "INCRBYFLOAT fraction 0.5")) as address:
        says(replay(file, address), "3 counters were skipped")
    assert new.call("MGET", *keys) == ["101", None, "100.5"]


def a_prepared_transaction_is_applied_once(old, new):
    def prepare(node, name):
        node.pipeline("MULTI", f"INCR {name}", f"SET gone:{name} {SECRET}", ("DW.PREPARE", ids[name], "ACCEPTRISK"))

    def write(node):
        for name, txn in ids.items():
            if name != "before":
                prepare(node, name)
            node.call("DW.COMMIT", txn, "ACCEPTRISK")

    old.start("--node-id", 1)
    ids = {name: old.call("DW.TOKEN") for name in ("before", "aborted", "lost")}
    ids["aborted"] = uuid.UUID(int=uuid.UUID(ids["aborted"]).int + (120_000 << 80))  # later than the forced promotion
    prepare(old, "before")
    file = diverge(old.stop(), new, write)
    dabbawal("prepared", "resolve", new.resp, ids["before"], "commit", "--force")
    new.call("DW.ABORT", ids["aborted"], "ACCEPTRISK")
    await_("the erasure", lambda: tool("erase", new.resp, "--prefix", "gone:", "--wait").returncode == 0)
    assert SECRET not in dabbawal("diverged", "show", shutil.copy(file, "after.blocks"), "--values")
    for _ in range(2):
        says(replay(file, new.resp), "prepared before the file begins")
        assert new.call("MGET", *ids) == ["1", None, "1"]


def a_collection_that_has_passed_through_an_erased_name_is_not_deleted(old, new):
    old.start("--node-id", 1).call("SADD", "first", *range(100))
    file = diverge(old.stop(), new, lambda node: node.pipeline("RENAME first gone", "RENAME gone last"))
    await_("the erasure", lambda: tool("erase", new.resp, "gone", "--wait").returncode == 0)
    says(replay(file, new.resp), '"last": cannot fully replay')
    assert new.call("SCARD", "first") == 100


def write_mixed_transaction(node):
    def fields(value):
        return [word for i in range(100) for word in (f"{value}{i}", value)]

    node.call("HSET", "draft", *fields("draft"))
    node.pipeline("MULTI", f"INCRBY gone:balance {AMOUNT}", "INCRBY shop 5", f"SET gone:name {SECRET} EX 9999", "GET gone:name",
                  ("HSET", "gone:large", *fields(SECRET)), ("HSET", "t2", *fields("kept")), "RENAME t2 large", f"RPUSH gone:list {SECRET}",
                  "RPUSH orders 1", "RENAME draft gone:final", "SADD gone:set member", "RENAME gone:set set", "DEL shared",
                  f"SET t1 {SECRET}", "RENAME t1 gone:1", ("HSET", "t2", *fields(SECRET)), "RENAME t2 t3", "RENAME t3 gone:2",
                  ("DW.ONCE", token := node.call("DW.TOKEN"), "EXEC"))
    return token


def replay_after_erasure(old, new, uses_copy):
    tokens = []
    file = diverge(old, new, lambda node: tokens.append(write_mixed_transaction(node)))
    shutil.copy(file, "before.blocks")
    new.call("INCRBY", "shop", 100)
    await_("the erasure", lambda: tool("erase", new.resp, "--prefix", "gone:", "--wait").returncode == 0)
    shown = dabbawal("diverged", "show", shutil.copy(file, "after.blocks"), "--values")
    assert not any(text in shown for text in (SECRET, str(AMOUNT), "gone:")), shown
    replay("before.blocks" if uses_copy else file, new.resp)
    assert sorted(new.call("KEYS", "*")) == ["large", "orders", "rejoined", "set", "shop"]
    assert new.pipeline("GET shop", "HLEN large", "LRANGE orders 0 -1", "SMEMBERS set") == ["105", 100, ["1"], ["member"]]
    assert new.call("DW.OUTCOME", *tokens)


def a_purge_keeps_the_other_keys_of_a_transaction(old, new):
    replay_after_erasure(old, new, uses_copy=False)


def the_replay_of_a_copy_writes_the_other_keys_of_a_transaction(old, new):
    replay_after_erasure(old, new, uses_copy=True)


play(an_integer_that_changes_during_the_replay_is_left_alone,
     a_write_during_the_replay_is_not_overwritten, a_prepared_transaction_is_applied_once, a_collection_that_has_passed_through_an_erased_name_is_not_deleted,
     counters_of_format_1_are_not_overwritten, counters_that_are_logged_whole_are_not_overwritten,
     a_purge_keeps_the_other_keys_of_a_transaction, the_replay_of_a_copy_writes_the_other_keys_of_a_transaction)
