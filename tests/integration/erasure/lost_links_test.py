"""Tests erasures in a link's source that has gone back to older data.   usage: lost_links_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from markers import (
    Markers,
    await_complete,
    copy_and_restart,
    deliver,
    erase,
    erasures,
    fill,
    go_back_to_the_copy,
    pass_tolerance,
    pull,
    start_named,
)
from nodes import dabbawal, faked_clock
from processes import await_
from scenes import play

SECRET = Markers()["customer"]


def erase_in_the_copy(source, puller):
    """The source goes back to before the link, and erases while the link is paused."""
    fill(source)
    pull(puller, source)
    dabbawal("link", "pause", puller.resp, source.name)
    puller.set("customer:own", SECRET)
    erase(go_back_to_the_copy(source).start(), "--prefix", "customer")
    await_complete(source)
    dabbawal("link", "resume", puller.resp, source.name)
    await_complete(puller)
    assert puller.call("MGET", "customer", "customer:own", "other") == [None, None, "stays"]


def an_erasure_with_a_reused_lsn_covers_the_link(source, puller):
    start_named(source, puller)
    pull(puller, source)
    dabbawal("link", "remove", puller.resp, source.name)
    erase_in_the_copy(copy_and_restart(source), puller)


def an_erasure_reaches_a_puller_that_the_source_had_lost(source, puller):
    start_named(source, puller)
    erase_in_the_copy(copy_and_restart(source), puller)


@clock.controlled()
def a_source_that_had_lost_a_link_sends_no_other_unlinked_erasure(source, puller, newcomer):
    start_named(source, puller, newcomer)
    erase(source, "before the link")
    await_complete(source)
    pass_tolerance()
    pull(puller, copy_and_restart(source))
    dabbawal("link", "pause", puller.resp, source.name)
    erase(go_back_to_the_copy(source).start(), "customer")
    await_complete(source, 2)
    pass_tolerance()
    dabbawal("link", "resume", puller.resp, source.name)
    await_("the erasure", lambda: erasures(puller) and puller.call("GET", "customer") is None)
    pull(newcomer, source)
    last = erase(source, "linked")
    for node, count in ((puller, 2), (newcomer, 1)):
        await_("the last erasure", lambda node=node: last in [one["id"] for one in erasures(node)])
        assert len(erasures(node)) == count, erasures(node)


def erase_while_the_link_is_lost(source, puller, source_clock="+0", puller_clock="+0"):
    """The puller reports the lost value or removes it, and a second erasure removes it in any case."""
    puller.env = faked_clock(FAKETIME=puller_clock)
    start_named(source, puller)
    fill(copy_and_restart(source))
    pull(puller, source)
    source.set("customer:lost", SECRET)
    deliver(source, puller)
    dabbawal("link", "pause", puller.resp, source.name)
    go_back_to_the_copy(source).env = faked_clock(FAKETIME=source_clock)
    erase(source.start(), "--prefix", "customer")
    dabbawal("link", "resume", puller.resp, source.name)
    await_complete(puller)
    assert erasures(puller)[0]["kept_keys"] or not puller.redis.keys("customer*"), erasures(puller)

    source.stop().env = {}
    fill(source.start())
    deliver(source, puller)
    erase(source, "--prefix", "customer")
    await_complete(puller, 2)
    assert not puller.redis.keys("customer*") and not any(one["kept_keys"] for one in erasures(puller)), erasures(puller)


def a_lost_link_of_a_slow_source_reports_what_stays(source, puller):
    erase_while_the_link_is_lost(source, puller, source_clock="-1h")


def a_lost_link_of_a_fast_puller_reports_what_stays(source, puller):
    erase_while_the_link_is_lost(source, puller, puller_clock="+1h")


@clock.controlled()
def a_source_that_cannot_tell_where_the_histories_diverge_names_the_puller_and_sends_no_hash(source, puller):
    start_named(source, puller)
    older = erase(source, "before the link")
    await_complete(source)
    pass_tolerance()
    fill(copy_and_restart(source))
    pull(puller, source)
    deliver(source.restart().restart().restart(), puller)
    dabbawal("link", "pause", puller.resp, source.name)
    go_back_to_the_copy(source).env = faked_clock(FAKETIME="-1h")
    hidden = erase(source.start(), "--prefix", "customer")
    dabbawal("link", "resume", puller.resp, source.name)
    await_("the report", lambda: f"not purged: cluster {puller.name}" in dabbawal("erasure", "status", source.resp, hidden))
    again = erase(source, "--prefix", "customer")
    await_("the last erasure", lambda: (again, "complete") in [(one["id"], one["state"]) for one in erasures(puller)])
    assert older not in [one["id"] for one in erasures(puller)], erasures(puller)
    assert erasures(puller)[-1]["kept_keys"] or not puller.redis.keys("customer*"), erasures(puller)


def kept_keys(source, puller, prefix):
    """Erases the prefix, and returns the number of keys that the puller reports."""
    erasure = erase(source, "--prefix", prefix)
    done = await_("the erasure", lambda: [one for one in erasures(puller) if (one["id"], one["state"]) == (erasure, "complete")])
    return done[0]["kept_keys"]


def lose_writes(source, puller, clock_before="+0", clock_after="+0"):
    """The source keeps the link, but loses a string and an increment that the puller has."""
    start_named(source, puller)
    for node in (source, puller):
        dabbawal("merge", "set", node.resp, "balance:", "counter")
    pull(puller, source)
    source.env = faked_clock(FAKETIME=clock_before)
    copy_and_restart(source).set("customer:lost", SECRET)
    source.call("INCRBY", "balance:lost", 42)
    deliver(source, puller)
    go_back_to_the_copy(source).env = faked_clock(FAKETIME=clock_after)
    deliver(source.start(), puller)


def lost_values_are_reported_on_later_connections(source, puller):
    lose_writes(source, puller, clock_before="+1h")
    deliver(source.restart(), puller)
    assert kept_keys(source, puller, "customer:") == 1 == puller.call("EXISTS", "customer:lost")
    dabbawal("link", "remove", puller.resp, source.name)
    pull(puller, source)
    assert kept_keys(source, puller, "customer:l") == 1 == puller.call("EXISTS", "customer:lost")


def only_keys_that_stay_are_reported(source, puller):
    lose_writes(source, puller, clock_after="-1h")
    assert kept_keys(source, puller, "tock:") == 0


def lost_increments_are_reported(source, puller):
    lose_writes(source, puller)
    assert kept_keys(source, puller, "customer:") == 0 == puller.call("EXISTS", "customer:lost")
    assert kept_keys(source, puller, "balance:") == 1 == puller.call("EXISTS", "balance:lost")
    erase(puller, "balance:lost")
    assert kept_keys(source, puller, "balance:") == 0 == puller.call("EXISTS", "balance:lost")
    assert not any(one["kept_keys"] for one in erasures(puller)), erasures(puller)


def a_restart_of_the_source_is_no_loss(source, puller):
    start_named(source, puller)
    pull(puller, source)
    dabbawal("merge", "set", source.resp, "unused:", "lww")  # the puller's position passes the last write to a key
    deliver(source.restart(), puller)
    dabbawal("link", "pause", puller.resp, source.name)
    erase(source, "customer")
    source.set("customer", "newer")
    dabbawal("link", "resume", puller.resp, source.name)
    await_complete(puller)
    assert puller.call("GET", "customer") == "newer" and not erasures(puller)[0]["kept_keys"], erasures(puller)


def a_lost_link_that_is_added_again_brings_the_erasure(source, puller):
    start_named(source, puller)
    pull(puller, copy_and_restart(source))
    deliver(source, puller)
    dabbawal("link", "remove", puller.resp, source.name)
    erase(go_back_to_the_copy(source).start(), "customer")
    await_complete(source)
    pull(puller, source)
    await_complete(puller)
    assert erasures(puller)[0]["kept_keys"] == puller.call("EXISTS", "customer"), erasures(puller)


def the_last_increment_of_a_removed_link_is_reported(source, puller):
    """The link is removed as soon as possible, usually before the source has sent a progress that includes the increment."""
    start_named(source, puller)
    for node in (source, puller):
        dabbawal("merge", "set", node.resp, "balance:", "counter")
    pull(puller, source)
    shutil.copytree(source.stop().dir, "copy")
    source.start()
    with source.connect() as writer, puller.connect() as reader:
        await_("the link", lambda: puller.status()["multi_primary"]["links"][0]["state"] == "streaming")
        writer.call("INCRBY", "balance:lost", 42)
        await_("the increment", lambda: any(reader.call("EXISTS", "balance:lost") for _ in range(1000)))
        reader.call("DW.LINK", "REMOVE", source.name)
    pull(puller, go_back_to_the_copy(source).start())
    assert kept_keys(source, puller, "balance:") == 1 == puller.call("EXISTS", "balance:lost")


def increments_that_come_back_after_the_erasure_are_reported(source, puller):
    """When the new link connects, the source has all of its writes again, so the puller learns of no loss."""
    start_named(source, puller)
    for node in (source, puller):
        dabbawal("merge", "set", node.resp, "balance:", "counter")
    pull(puller, source)
    pull(source, puller)
    dabbawal("link", "pause", source.resp, puller.name)
    copy_and_restart(source).call("INCRBY", "balance:lost", 42)
    deliver(source, puller)
    dabbawal("link", "remove", puller.resp, source.name)
    erase(go_back_to_the_copy(source).start(), "--prefix", "balance:")
    dabbawal("link", "resume", source.resp, puller.name)
    deliver(puller, source)
    pull(puller, source)
    for node in (source, puller):
        await_complete(node)
        assert erasures(node)[0]["kept_keys"] == 1 == node.call("EXISTS", "balance:lost"), erasures(node)
    assert kept_keys(source, puller, "balance:") == 0 == puller.call("EXISTS", "balance:lost")


play(increments_that_come_back_after_the_erasure_are_reported, the_last_increment_of_a_removed_link_is_reported,
     an_erasure_with_a_reused_lsn_covers_the_link, an_erasure_reaches_a_puller_that_the_source_had_lost,
     a_source_that_had_lost_a_link_sends_no_other_unlinked_erasure, a_lost_link_of_a_slow_source_reports_what_stays,
     a_lost_link_of_a_fast_puller_reports_what_stays,
     a_source_that_cannot_tell_where_the_histories_diverge_names_the_puller_and_sends_no_hash,
     lost_values_are_reported_on_later_connections, only_keys_that_stay_are_reported, lost_increments_are_reported,
     a_restart_of_the_source_is_no_loss, a_lost_link_that_is_added_again_brings_the_erasure)
