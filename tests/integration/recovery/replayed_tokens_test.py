"""Tests that a replay and a client's retry together apply a write once.   usage: replayed_tokens_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import os
import re
import sys
import uuid

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from disks import can_mount, fill, small_disk, use_own_mounts
from nodes import Router, dabbawal, faked_clock
from processes import await_
from replays import diverge, relay_to
from scenes import play, says

FIRST_KEY = b"DW.UNLESSERASED"  # the replay sends this when it has made the tokens pending


def with_tokens(node, commands):
    """Each $name stands for a token."""
    tokens = {name: node.call("DW.TOKEN") for name in re.findall(r"\$\w+", " ".join(commands))}
    return [[tokens.get(word, word) for word in command.split()] for command in commands]


def send(node, writes):
    with node.connect() as client:
        return [client.ask(*words) for words in writes]


def lose(old, new, *commands):
    """Returns the diverged file, and a function that retries the commands."""
    old.start("--node-id", 1).pipeline("SET upgrade 1 EX 999999", "RPUSH collections 1", "MSET account 100 stock 100")
    writes = with_tokens(old, commands)
    file = diverge(old.stop(), new, lambda node: node.pipeline(*writes))
    old.stop()
    return file, lambda only_with_token=False: send(new, [words for words in writes if words[0] == "DW.ONCE" or not only_with_token])


def replay(file, target, *options, code=0):
    return dabbawal("diverged", "replay", file, "--to", target, *options, code=code)


def resume_option(said):
    return re.search(r"--resume \S+", said)[0].split()


def only_missing_applies_each_write_whole_or_leaves_it_to_the_retry(old, new):
    file, retry = lose(old, new, "DW.ONCE $a INCRBY paid 5", "DW.ONCE $b RPUSH jobs 1",
                       "MULTI", "INCR fee", "INCR credit", "DW.ONCE $c EXEC", "MULTI", "DECRBY account 30", "INCRBY credit 30", "DW.ONCE $d EXEC",
                       "DW.RESERVE $e stock 30 3600000", "DW.CONFIRM $e",
                       "MULTI", "INCR prepared", "DW.PREPARE $f ACCEPTRISK", "DW.COMMIT $f ACCEPTRISK", "SELECT 1", "DW.ONCE $g INCR account")
    keys = "MGET paid prepared account credit fee stock", "LLEN jobs", "SELECT 1", "GET account"
    says(replay(file, new.resp, "--only-missing", "--dry-run"), "4 keys would be written")
    says(replay(file, Router(new.processes, new).start().resp, "--only-missing"), '"fee": skipped, a key that was written together')
    assert new.pipeline(*keys) == [["5", "1", "100", None, None, "100"], 1, "OK", "1"]
    retry()
    assert new.pipeline(*keys) == [["5", "1", "70", "31", "1", "70"], 1, "OK", "1"]


def only_missing_keeps_its_choice_when_a_client_creates_the_keys(old, new):
    file, retry = lose(old, new, "DW.ONCE $a INCRBY paid 5", "DW.ONCE $b RPUSH jobs 1", "DW.ONCE $c SET number 7", "DW.ONCE $d HSET hash f 5")
    with relay_to(new, FIRST_KEY, new.kill) as address:
        said = replay(file, address, "--only-missing", code=1)
    new.start().pipeline("INCR paid", "RPUSH jobs 2", "SET number 1", "HINCRBY hash f 1")
    says(replay(file, new.resp, "--only-missing"), "until you resume")
    assert all("TIMEOUT" in str(reply) for reply in retry())
    says(replay(file, new.resp, "--only-missing", *resume_option(said), code=1), "the file has 7", "1 counters were skipped", '"hash": kept the elements')
    assert all("DONE" in str(reply) for reply in retry())
    assert new.pipeline("MGET paid number", "LLEN jobs") == [["6", "1"], 2]


def only_missing_leaves_a_moved_element_and_a_flush_to_the_retry(old, new):
    file, retry = lose(old, new, "DW.ONCE $a RPUSH collections job", "LMOVE collections working RIGHT LEFT", "SELECT 1", "SET k 1", "DW.ONCE $b FLUSHDB")
    says(replay(file, new.resp, "--only-missing"), "0 keys written")
    assert retry() == [2, "job", "OK", "OK", "OK"]


def lose_a_payment_that_conflicts_with_a_retry(old, new):
    """The retried DEL leaves the key missing, so --only-missing would choose it."""
    token = old.start("--node-id", 1).call("DW.TOKEN")
    file, retry = lose(old.stop(), new, "MULTI", "SET order new", "INCRBY paid 5", "DW.ONCE $a EXEC", f"DW.ONCE {token} DEL order", "DW.ONCE $b INCR other")
    new.call("DW.ONCE", token, "DEL", "order")
    return file, retry


def only_missing_leaves_a_write_that_conflicts_with_a_retry_to_its_client(old, new):
    file, retry = lose_a_payment_that_conflicts_with_a_retry(old, new)
    says(replay(file, new.resp, "--only-missing"), '"order": skipped, it conflicts', "1 keys written")
    assert new.call("MGET", "order", "paid", "other") == [None, None, "1"]
    retry()
    assert new.call("MGET", "order", "paid", "other") == ["new", "5", "1"]


def a_replay_fails_if_it_records_a_write_that_it_has_not_applied_whole(old, new):
    file, _ = lose_a_payment_that_conflicts_with_a_retry(old, new)
    says(replay(file, new.resp, "--dry-run"), "1 of the keys above", "would record")
    says(replay(file, new.resp, code=1), '"order": skipped', "1 of the keys above", "Apply them by hand")


def only_missing_leaves_a_write_that_the_log_does_not_show_to_its_client(old, new):
    file, retry = lose(old, new, "MULTI", "RPUSH jobs a b", "LSET jobs 0 c", "INCR paid", "DW.ONCE $a EXEC")
    says(replay(file, new.resp, "--only-missing"), "0 keys written")
    retry()
    assert new.pipeline("LRANGE jobs 0 -1", "GET paid") == [["c", "b"], "1"]


def an_earlier_write_does_not_undo_a_retry(old, new):
    file, retry = lose(old, new, "SET n 10", "DW.ONCE $a INCRBY n 5", "SET order new", "DW.ONCE $b SET order paid",
                       "HSET h state new gone 1 kept 1", "DW.ONCE $c HSET h state paid", "DW.ONCE $d HDEL h gone",
                       "DEL collections", "RPUSH collections a", "DW.ONCE $e RPUSH collections b", "HSET session user 1", "DW.ONCE $f DEL session",
                       "DW.ONCE $g INCR account", "HINCRBY sums f 1", "DW.ONCE $h HINCRBY sums f 10", "HINCRBY sums f 100")
    retry(only_with_token=True)
    says(replay(file, new.resp), '"sums": cannot fully replay 1 commands', '"h": cannot fully replay 2', "4 keys were skipped because")
    values = new.pipeline("MGET n order account", "HMGET h state gone kept", "LRANGE collections 0 -1", "EXISTS session", "HGET sums f")
    assert values == [["5", "paid", "101"], ["paid", None, "1"], ["1", "b"], 0, "11"], values


def a_skipped_key_keeps_its_old_name(old, new):
    file, retry = lose(old, new, "RENAME account between", "RENAME between last", "DW.ONCE $a INCR last", "ZADD jobs 1 job", "DW.ONCE $b ZPOPMIN jobs")
    retry(only_with_token=True)
    says(replay(file, new.resp), '"account": skipped', '"last": skipped')
    assert new.pipeline("MGET account last", "ZCARD jobs") == [["100", "1"], 1]


def a_later_value_does_not_bring_in_a_revoked_write(old, new):
    token = old.start("--node-id", 1).call("DW.TOKEN")
    steps = "INCR n", "HINCRBY h f 1"
    file, _ = lose(old.stop(), new, "SET n 10", "HSET h f 10", "MULTI", *steps, f"DW.ONCE {token} EXEC", *steps)
    new.ask("DW.OUTCOME", token)
    says(replay(file, new.resp), '"n": skipped', '"h": cannot fully replay')
    assert new.pipeline("GET n", "HGET h f") == [None, "10"]


def the_router_asks_the_primary_about_tokens(old, new):
    diverge(old, new, lambda node: node.set("lost", 1))
    with Router(new.processes, new).start().connect() as client:
        await_("a read on the follower", lambda: client.call("STRLEN", "shared") and "cmdstat_strlen" in old.call("INFO", "commandstats"))
        client.pipeline(*[("DW.BOOKED", uuid.UUID(new.call("DW.TOKEN")).bytes)] * 100)
    assert "dw.booked" not in old.call("INFO", "commandstats")


EACH_KIND = ("DW.ONCE $a INCRBY paid 5", "DW.RESERVE $b stock 30 3600000", "DW.CONFIRM $b",
             "MULTI", "INCR prepared", "DW.PREPARE $c ACCEPTRISK", "DW.COMMIT $c ACCEPTRISK")


def assert_each_kind_once(node):
    values = node.call("MGET", "paid", "stock", "prepared")
    assert values == ["5", "70", "1"], values


def a_primary_whose_clock_is_behind_records_the_tokens(old, new):
    old.start("--node-id", 1).pipeline("SET upgrade 1 EX 999999", "SET stock 100")
    writes = []

    def write_later(node):
        node.stop().env = faked_clock(FAKETIME="+3h")
        writes.extend(with_tokens(node.start(), EACH_KIND))
        node.pipeline(*writes)

    replay(diverge(old.stop(), new, write_later), new.resp)
    new.stop().env = old.env
    send(new.start(), writes)
    assert_each_kind_once(new)


def outlast_the_tokens(new):
    newest = new.call("DW.TOKEN")
    new.call("DW.ONCE", newest, "SET", "newest", 1)
    new.stop().env = faked_clock(FAKETIME="+10m")
    new.start(*new.flags, "--token-retain", "1m")
    await_("the removal of the tokens", lambda: new.set("tick", 1) and "too old" in str(new.call("DW.BOOKED", uuid.UUID(newest).bytes)))


def a_transaction_outlasts_the_retention_of_tokens(old, new):
    file, retry = lose(old, new, *EACH_KIND)
    replay(file, new.resp)
    outlast_the_tokens(new)
    retry()
    assert_each_kind_once(new)


def a_late_resume_finishes_a_pending_transaction(old, new):
    file, retry = lose(old, new, *EACH_KIND)
    with relay_to(new, FIRST_KEY, new.kill) as address:
        said = replay(file, address, code=1)
    outlast_the_tokens(new.start())
    replay(file, new.resp, *resume_option(said))
    assert "TIMEOUT" not in str(retry()) and new.call("GET", "prepared") == "1"


def a_full_disk_keeps_the_tokens_pending(old, new):
    if not can_mount():
        return
    with small_disk(new.dir):
        file, retry = lose(old, new, *EACH_KIND)

        def use_all_space():
            fill(new.dir)
            with new.connect() as client:
                for size in (1 << 20, 1 << 16, 1 << 12, 1 << 8, 1):  # the log has reserved some space
                    while client.ask("SET", "x", os.urandom(size)) == "OK":
                        fill(new.dir)

        with relay_to(new, FIRST_KEY, use_all_space) as address:
            said = replay(file, address, code=None)
        says(said, "To continue it")
        os.unlink(f"{new.dir}/filler")
        await_("free space", lambda: new.ask("SET", "small", 1) == "OK")
        says(str(retry()[0]), "TIMEOUT")
        replay(file, new.resp, *resume_option(said))
        retry()
        assert_each_kind_once(new)
        new.stop()


use_own_mounts()
play(only_missing_leaves_a_write_that_conflicts_with_a_retry_to_its_client, only_missing_leaves_a_write_that_the_log_does_not_show_to_its_client,
     a_replay_fails_if_it_records_a_write_that_it_has_not_applied_whole,
     only_missing_applies_each_write_whole_or_leaves_it_to_the_retry, only_missing_keeps_its_choice_when_a_client_creates_the_keys,
     only_missing_leaves_a_moved_element_and_a_flush_to_the_retry, an_earlier_write_does_not_undo_a_retry, a_late_resume_finishes_a_pending_transaction,
     the_router_asks_the_primary_about_tokens, a_skipped_key_keeps_its_old_name, a_later_value_does_not_bring_in_a_revoked_write,
     a_primary_whose_clock_is_behind_records_the_tokens, a_transaction_outlasts_the_retention_of_tokens, a_full_disk_keeps_the_tokens_pending)
