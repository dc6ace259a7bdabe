"""Tests lost erasures whose later writes the log no longer shows.   usage: trimmed_logs_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan

import os
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from markers import archive_flags, await_complete, erase, erasures, fill
from nodes import dabbawal, faked_clock
from processes import await_, eventually
from rollbacks import (DISPUTED, HELD, SECRET, SUSPENDED, archive_away, await_erased, await_served, copy_all, delete_disputed, erase_in_clone,
                       erased_since_the_copy, overrule, promote, roll_back, slow_record)
from scenes import play, says

QUESTION = "which of its keys were written since"


def trim_the_log(node, *keys):
    """The copy runs without its archive, and is left stopped."""
    node.start("--name", "without-archive").set("customer:new", "stays")
    for _ in range(2):  # so that later starts come after the erasure's LSN
        fill(node)
    erase(node, *keys or ["trims the log"])
    await_complete(node)
    return node.stop()


def kept_keys(node, erasure):
    return next(one["kept_keys"] for one in erasures(node) if one["id"] == erasure)


def a_copy_asks_before_it_keeps_the_keys_of_an_erasure(primary, follower):
    erasure = erased_since_the_copy(primary)
    says(trim_the_log(primary).start(*archive_flags(primary)).ask("GET", "customer"), *SUSPENDED, DISPUTED)
    primary.await_log(erasure, QUESTION)
    says(primary.kill().start().ask("GET", "customer"), DISPUTED)
    dabbawal("declare-copy", primary.address)
    await_served(primary)
    assert primary.call("GET", "customer:new") == "stays" and kept_keys(primary, erasure) == 2

    # The decision is in the log, so that no node asks again.
    assert primary.restart().call("GET", "customer") == SECRET
    await_served(follower.start("--primary", primary.listen, *archive_flags(primary)))
    erase(primary, "customer")
    assert primary.call("MGET", "customer", "customer:new") == [None, "stays"]


def a_copy_does_not_ask_if_the_keys_were_erased_again(node):
    """The new erasure has another secret, so the two records cannot be compared."""
    erasure = erased_since_the_copy(node)
    await_erased(trim_the_log(node, "--prefix", "customer").start(*archive_flags(node)))
    assert kept_keys(node, erasure) == 0 and QUESTION not in node.log()


def a_copy_keeps_its_keys_if_the_erasure_is_that_of_a_clone(node, clone):
    erasure = erase_in_clone(node, clone)
    dabbawal("declare-copy", node.stop().dir)
    trim_the_log(node).start(*archive_flags(node)).await_log(QUESTION)
    delete_disputed(erasure, node)


def a_recovered_primary_ignores_the_erasure_of_a_later_clone(node, clone):
    node.start(*archive_flags(node)).set("first", 1)
    dabbawal("declare-copy", node.stop().dir)
    trim_the_log(node)
    erase_in_clone(node, clone)
    for _ in range(2):
        fill(node)
    assert node.restart().call("GET", "customer") == SECRET


def a_copy_keeps_its_log_until_it_has_searched_its_archive(node):
    """The archiver is faster than the search when the archive returns."""
    erasure = erased_since_the_copy(node)
    with slow_record(erasure):
        with archive_away():
            overrule(node.start(*archive_flags(node), "--segment-bytes", "1M", "--memtable", "1M")).set("customer:new", "stays")
        for _ in range(40):
            node.await_archived(node.set("large", os.urandom(200000).hex()))
    eventually("the erasure", lambda: node.ask("MGET", "customer", "customer:new"), lambda reply: reply == [None, "stays"])
    await_complete(node)


def a_copy_asks_before_it_drops_a_prepared_transaction(node):
    """The transaction creates the only key that the erasure covers."""
    node.start(*archive_flags(node)).await_archived(node.set("other", "stays"))
    node.pipeline("MULTI", ("SET", "held", SECRET), ("DW.PREPARE", HELD, "ACCEPTRISK"))
    copy_all([node])
    node.start().call("DW.ABORT", HELD)
    erase(node, "held")
    roll_back([node])
    node.start("--name", "without-archive", "--segment-bytes", "1M", "--retain-bytes", "1M")
    await_("a trimmed log", lambda: node.set("large", os.urandom(200000).hex()) and node.status()["oldest_lsn"] > 4)
    node.restart(*archive_flags(node)).await_log(QUESTION)
    assert HELD in str(node.call("DW.PREPARED"))
    dabbawal("declare-copy", node.address)
    await_erased(node, "held")
    assert not node.call("DW.PREPARED")


def a_slow_clock_does_not_hide_the_start_of_a_copy(node):
    """The clock is right again when the archive returns, so the erasure seems newer than that start."""
    erased_since_the_copy(node)
    node.env = faked_clock(FAKETIME="-1h")
    trim_the_log(node).env = {}
    says(node.start(*archive_flags(node)).ask("GET", "customer"), "STALE", "cannot tell why")
    dabbawal("declare-copy", node.stop().dir)
    node.start().await_log(QUESTION)


def a_follower_with_the_archive_asks_once_it_is_promoted(primary, follower):
    """Its primary has no archive."""
    erasure = erased_since_the_copy(primary)
    trim_the_log(primary).start()
    await_served(follower.start("--primary", primary.listen, *archive_flags(primary)))
    primary.kill()
    promote(follower)
    follower.await_log(erasure, QUESTION)
    says(follower.ask("GET", "customer"), *SUSPENDED)


play(a_copy_asks_before_it_keeps_the_keys_of_an_erasure, a_copy_does_not_ask_if_the_keys_were_erased_again,
     a_copy_keeps_its_keys_if_the_erasure_is_that_of_a_clone, a_copy_asks_before_it_drops_a_prepared_transaction,
     a_follower_with_the_archive_asks_once_it_is_promoted, a_slow_clock_does_not_hide_the_start_of_a_copy,
     a_recovered_primary_ignores_the_erasure_of_a_later_clone, a_copy_keeps_its_log_until_it_has_searched_its_archive)
