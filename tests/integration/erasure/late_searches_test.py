"""Tests searches of the archive that come after a node has served its keys.   usage: late_searches_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan

import pathlib
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from markers import archive_flags, await_record, erase, erasures, fill
from nodes import dabbawal
from processes import await_, eventually
from rollbacks import (DISPUTED, SECRET, archive_away, await_erased, clone_of, confirm_the_dispute, copy_all, damaged_record, delete_disputed, erase_in,
                       erased_since_the_copy, hide_the_copy, is_waiting_for_a_lease, older_follower, overrule, promote, roll_back, slow_record)
from scenes import play, says

DAY = 86400


def erase_with_a_fast_clock(clone):
    clock.advance(DAY)
    erasure = erase_in(clone)
    clock.advance(-DAY)
    return erasure


def skip_to_the_dispute(node):
    reply = eventually("the search", lambda: clock.skip(10) or node.ask("GET", "customer"), lambda reply: reply != SECRET)
    says(reply or "the key is deleted", DISPUTED)


def await_search(node, erasure):
    """Returns once the node has read the record twice, and so has acted on the first search."""
    for _ in range(2):
        with slow_record(erasure):
            await_("the search", lambda: clock.skip(10) or is_waiting_for_a_lease(node) or node.ask("GET", "customer") is None)


def stop_with_a_key(node):
    node.start(*archive_flags(node)).await_archived(node.set("customer", SECRET))
    return node.stop()


def serve_despite_a_damaged_record(node):
    dabbawal("declare-copy", node.dir)
    records = next(pathlib.Path("archive").glob("*/log")).with_name("erasures")
    records.mkdir(exist_ok=True)
    damaged = records / ("f" * 32)
    damaged.write_text("damaged")
    overrule(node.start()).await_archived()
    return damaged


@clock.controlled()
def a_recovered_primary_ignores_its_clone_with_a_fast_clock(node, clone):
    serve_despite_a_damaged_record(stop_with_a_key(node))
    node.freeze()
    clone_of(node, clone)
    erasure = erase_with_a_fast_clock(clone)
    node.thaw()
    await_search(node, erasure)
    assert node.call("GET", "customer") == SECRET
    assert node.restart("--name", "without-archive").call("GET", "customer") == SECRET


@clock.controlled()
def a_declaration_disputes_the_erasure_of_a_clone_with_a_fast_clock(node, clone):
    """The erasure seems to be newer than the node's last commit, as after a rollback."""
    clone_of(stop_with_a_key(node), clone)
    node.start().freeze()
    erasure = erase_with_a_fast_clock(clone)
    node.thaw()
    dabbawal("declare-copy", node.address)
    says(node.ask("GET", "customer") or "", DISPUTED)
    delete_disputed(erasure, node)


@clock.controlled()
def a_serving_copy_disputes_the_erasure_of_an_older_clone_with_a_fast_clock(node, clone):
    clone_of(stop_with_a_key(node), clone)
    damaged = serve_despite_a_damaged_record(node)
    node.freeze()
    erasure = erase_with_a_fast_clock(clone)
    node.thaw()
    skip_to_the_dispute(node)
    damaged.unlink()
    delete_disputed(erasure, node)


@clock.controlled()
def a_serving_copy_whose_clock_jumps_disputes_the_erasure_of_an_older_clone(node, clone):
    """The erasure then seems to be older than the node's start."""
    clone_of(stop_with_a_key(node), clone)
    dabbawal("declare-copy", node.dir)
    node.start()
    await_("the key", lambda: node.ask("GET", "customer") == SECRET)
    node.freeze()
    erasure = erase_in(clone)
    clock.advance(DAY)
    node.thaw()
    skip_to_the_dispute(node)
    delete_disputed(erasure, node)


@clock.controlled()
def a_serving_copy_with_a_slow_clock_disputes_its_own_erasure(node):
    """The dispute must not end when the clock reaches the time of the erasure."""
    erasure = erased_since_the_copy(node)
    clock.advance(-DAY)
    with damaged_record(erasure):
        overrule(node.start())
    skip_to_the_dispute(node)
    clock.skip(2 * DAY)
    await_search(node, erasure)
    says(node.ask("GET", "customer"), DISPUTED)
    dabbawal("declare-copy", node.address)
    await_erased(node)


def a_declared_start_finds_the_erasure_that_a_promotion_has_hidden(primary, follower):
    promote_without_an_erasure(primary, follower).set("customer:new", "stays")
    dabbawal("declare-copy", follower.stop().dir)
    confirm_the_dispute(follower.start())


def a_declaration_finds_the_erasure_of_a_start_before_a_failover(primary, follower):
    erased_since_the_copy(primary, follower)
    for node in (primary, follower):
        hide_the_copy(node)
    with archive_away():
        follower.start().await_lsn("applied_lsn", primary.start().set("customer:new", "stays"))
        primary.kill()
        promote(follower)
    dabbawal("declare-copy", follower.stop().dir)
    confirm_the_dispute(follower.start())


@clock.controlled()
def a_declared_start_does_not_apply_the_erasure_of_a_clone_from_before_a_failover(primary, follower, clone):
    clone_of(stop_with_a_key(primary), clone)
    follower.start("--primary", primary.start().listen, *archive_flags(primary)).await_lsn("applied_lsn", primary.set("other", "stays"))
    erasure = erase_in(clone)
    primary.kill()
    promote(follower)
    dabbawal("declare-copy", follower.stop().dir)
    delete_disputed(erasure, follower.start())


def promote_without_an_erasure(primary, follower):
    """The failover loses the erasure of the prefix `customer`."""
    hide_the_copy(older_follower(primary, follower))
    promote(follower.start("--primary", primary.listen))  # with its archive, it would notice the rollback
    return follower.restart(*archive_flags(follower))


def each_erasure_keeps_only_the_writes_since_it_was_lost(primary, follower):
    """The first erasure must keep both new keys, and the second must delete one of them."""
    promote_without_an_erasure(primary, follower).call("MSET", "customer:new", "stays", "customer:gone", SECRET)
    shutil.rmtree(f"copy-{follower.name}")
    copy_all([follower])
    fill(follower.start())
    await_record(erase(follower, "customer:gone"))
    roll_back([follower])
    confirm_the_dispute(follower.start())
    assert follower.call("GET", "customer:gone") is None
    assert len(erasures(follower)) == 2


def a_seeded_follower_serves_although_a_failover_has_lost_an_erasure(primary, follower, seeded):
    promote_without_an_erasure(primary, follower).set("other", "new")
    dabbawal("declare-copy", shutil.copytree(follower.stop().dir, seeded.dir))
    follower.start()
    seeded.start("--primary", follower.listen, *archive_flags(seeded))
    await_("the key", lambda: seeded.ask("GET", "other") == "new")
    assert "serves no keys" not in follower.log()


play(a_serving_copy_whose_clock_jumps_disputes_the_erasure_of_an_older_clone,
     each_erasure_keeps_only_the_writes_since_it_was_lost, a_seeded_follower_serves_although_a_failover_has_lost_an_erasure,
     a_recovered_primary_ignores_its_clone_with_a_fast_clock, a_declaration_disputes_the_erasure_of_a_clone_with_a_fast_clock,
     a_serving_copy_disputes_the_erasure_of_an_older_clone_with_a_fast_clock, a_serving_copy_with_a_slow_clock_disputes_its_own_erasure,
     a_declared_start_finds_the_erasure_that_a_promotion_has_hidden,
     a_declaration_finds_the_erasure_of_a_start_before_a_failover, a_declared_start_does_not_apply_the_erasure_of_a_clone_from_before_a_failover)
