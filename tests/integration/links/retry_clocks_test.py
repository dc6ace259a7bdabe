"""Tests retries of lost writes while a clock is wrong.   usage: retry_clocks_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""

import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from linked import await_recovery, await_replies, back_up, declare, deliver, exchange, link, set_up
from nodes import Etcd, Router, await_failover_ready, await_primary, dabbawal, faked_clock
from processes import await_
from retried import PENDING, UNKNOWN, kill_followers, lose_a_write, once, own_token, settled, start_pair
from scenes import play, says


def await_correction(node, count):
    """Waits until a new token works, which needs the node's next upkeep, 10 seconds after the last."""
    def works():
        clock.skip(0.2)
        return once(node, own_token(), "INCR", "count") == count

    await_("a new token to work", works)


def a_slow_clock_of_the_new_primary_does_not_make_a_token_seem_new(a, follower, b):
    start_pair(a, follower, b, "async")
    follower.stop().env = faked_clock(FAKETIME="-10m")
    follower.start().await_lsn("applied_lsn", a.set("other", 1))
    token = own_token()
    b.stop()
    dabbawal("switchover", a.resp, follower.resp, "--timeout", "30s")
    says(once(follower, token, "INCR", "count"), PENDING)
    await_("a new token to work", lambda: once(follower, own_token(), "INCR", "count") == 101)


def a_restore_on_a_slow_clock_does_not_make_a_token_seem_new(a, b, processes):
    restore, retry = lose_a_write(a, b, own_token)
    b.stop()
    a.env = faked_clock(FAKETIME="-10m")
    router = Router(processes, restore())
    says(a.ask(*retry), PENDING)
    with clock.controlled(), router.start("--timeout", "1s").connect() as client, clock.stopped():
        errors = a.redis.info("stats")["total_error_replies"]
        client.send(retry)
        await_("the refusal", lambda: a.redis.info("stats")["total_error_replies"] > errors)
        await_("the router to read it and hang up", lambda: a.redis.info("clients")["connected_clients"] == 2)  # its probe, and this client
        clock.skip(1)
        says(client.raw().decode(), PENDING)
    assert router.restart("--timeout", "50s").call("INCR", "count") == 101
    assert once(a, a.call("DW.TOKEN"), "INCR", "count") == 102
    declare(a, b.start())
    says(settled(a, *retry), UNKNOWN)
    await_replies((a, b), ["GET count"], ["72"])
    await_recovery(a)
    b.stop()
    says(a.restart().ask(*retry), UNKNOWN)
    a.stop().env = None
    says(a.start().ask(*retry), UNKNOWN)
    await_("a new token to work", lambda: once(a, own_token(), "INCR", "count") == 73)


def a_rebuild_on_a_slow_clock_does_not_make_a_token_seem_new(a, b):
    _, retry = lose_a_write(a, b, own_token)
    shutil.rmtree(a.kill().dir)
    a.env = faked_clock(FAKETIME="-10m")
    set_up(a)
    dabbawal("link", "replace", a.resp, a.name, b.resp)
    says(settled(a, *retry), UNKNOWN, "Correct the wrong clock")
    await_recovery(a)
    token = a.call("DW.TOKEN")
    assert once(a.restart(), token, "INCR", "count") == 71


def rebuild_after_a_fast_clock(a, b, make_token):
    a.env = faked_clock(FAKETIME="+10m")
    _, retry = lose_a_write(a, b, make_token)
    shutil.rmtree(a.kill().dir)
    a.env = None
    b.restart()  # it forgets the fast clock
    set_up(a)
    dabbawal("link", "replace", a.resp, a.name, b.resp)
    says(settled(a, *retry), UNKNOWN)
    says(a.restart().ask(*retry), UNKNOWN)


def a_token_from_a_fast_clock_does_not_seem_new(a, b):
    rebuild_after_a_fast_clock(a, b, lambda: a.call("DW.TOKEN"))


def a_token_of_a_client_on_the_same_fast_clock_does_not_seem_new(a, b):
    rebuild_after_a_fast_clock(a, b, lambda: own_token(600))


def a_puller_knows_the_tokens_of_a_fast_source(a, b):
    a.env = faked_clock(FAKETIME="+10m")
    set_up(a, b)
    dabbawal("link", "add", b.resp, a.name, a.resp)
    deliver(a, b)
    retry = "DW.ONCE", own_token(600), "INCRBY", "count", 30
    assert a.call(*retry) == 30
    deliver(a, b)
    shutil.rmtree(a.kill().dir)
    a.env = None
    b.restart()  # it forgets the fast clock
    set_up(a)
    dabbawal("link", "replace", a.resp, a.name, b.resp)
    says(settled(a, *retry), UNKNOWN)


@clock.controlled()
def a_new_token_does_not_wait_for_a_cluster_that_joins_long_after_a_loss(a, b, c):
    restore, _ = lose_a_write(a, b, own_token)
    await_recovery(restore())
    clock.advance(10)
    exchange(a, b), exchange(a, b)
    set_up(c)
    dabbawal("link", "add", c.resp, a.name, a.resp)
    dabbawal("link", "pause", c.resp, a.name)
    dabbawal("link", "add", a.resp, c.name, c.resp)
    deliver(c, a)
    await_("a new token to work", lambda: once(a, own_token(), "INCR", "count") == 71)


def the_next_primary_knows_of_a_fast_client(a, follower, b):
    start_pair(a, follower, b, "async")
    follower.kill()
    a.await_followers(0)
    says(once(a, own_token(600), "INCR", "count"), "dated in the future", "must survive a failover")
    assert once(a, own_token(600), "INCR", "unlinked") == 1
    assert once(a, own_token(), "INCR", "count") == 101
    follower.start()
    a.await_followers(1)
    assert once(a, own_token(600), "INCR", "count") == 102
    follower.kill()
    a.await_followers(0)
    assert once(a, own_token(900), "INCR", "count") == 103  # only the first one needs the followers
    follower.start()
    a.await_followers(1)
    b.stop()
    dabbawal("switchover", a.resp, follower.resp, "--timeout", "30s")
    says(once(follower, token := own_token(1200), "INCR", "count"), PENDING)
    b.start()
    assert settled(follower, "DW.ONCE", token, "INCR", "count") == 104


def a_fast_client_of_another_cluster_does_not_count_as_known(a, follower, b):
    start_pair(a, follower, b, "async")
    assert once(b, own_token(600), "INCR", "count") > 0
    deliver(b, a)
    follower.kill()
    a.await_followers(0)
    says(once(a, own_token(600), "INCR", "count"), "dated in the future", "must survive a failover")


@clock.controlled()
def a_token_from_a_clock_that_was_far_ahead_does_not_prolong_a_later_refusal(a, b):
    link(a, b)
    restore = back_up(a)
    b.stop().env = faked_clock(FAKETIME="+1d")
    deliver(a, b.start())
    once(b, b.call("DW.TOKEN"), "INCR", "count")
    b.stop().env = None
    b.start()
    a.call("INCR", "count")
    deliver(a, b)
    await_recovery(restore())
    await_correction(a, 3)


def restore_after_a_fast_client(a, hub, b, *command):
    link(hub, a, b)
    hub.set("count", 100)
    exchange(hub, a), exchange(hub, b)
    restores = back_up(a), back_up(hub)
    retry = "DW.ONCE", own_token(600), *command
    a.call(*retry)
    await_("the write to arrive", lambda: b.call("GET", "count") == "70")
    b.kill(), a.kill()
    for restore in restores:
        restore()
    declare(a, hub), declare(hub, a, b.start())
    says(settled(a, *retry), UNKNOWN, "Correct the wrong clock")
    await_recovery(a)
    says(a.restart().ask(*retry), UNKNOWN)
    assert once(a, a.call("DW.TOKEN"), "INCR", "count") == 71


@clock.controlled()
def a_restore_does_not_repeat_the_write_of_a_fast_client(a, hub, b):
    restore_after_a_fast_client(a, hub, b, "DECRBY", "count", 30)
    clock.advance(602)
    assert settled(a, "DW.ONCE", own_token(), "INCR", "count") == 72


def a_restore_does_not_repeat_the_large_write_of_a_fast_client(a, hub, b):
    restore_after_a_fast_client(a, hub, b, "MSET", "count", 70, *(word for i in range(20000) for word in (f"key:{i}", i)))


@clock.controlled()
def a_new_token_does_not_wait_after_an_automatic_failover(a, follower, b, voter, processes):
    start_pair(a, follower, b, "async", voter, flags=Etcd(processes).start().node_flags())
    await_failover_ready(a, follower, voter)
    b.stop(), a.kill()
    new = await_primary((follower, voter))
    clock.skip(5)  # the offset that linked clusters allow between their clocks
    await_("a new token to work", lambda: once(new, own_token(), "INCR", "count") == 101)


@clock.controlled()
def a_promotion_on_a_slow_clock_does_not_make_a_token_seem_new(a, follower, b, voter):
    start_pair(a, follower, b, "async", voter)
    kill_followers(a, follower, voter)
    a.stop()  # a running primary can overrule a step by the clocks that its followers have reported
    clock.advance(7)  # beyond any estimate that the followers can make of the primary's time
    a.start()
    retry = "DW.ONCE", own_token(), "DECRBY", "count", 30
    assert a.call(*retry) == 70
    deliver(a, b)
    follower.env = voter.env = faked_clock(FAKETIME="-10m")
    a.kill(), b.stop(), voter.start()
    dabbawal("promote", follower.start().resp, "--timeout", "30s")
    says(follower.ask(*retry), PENDING)
    dabbawal("follow", voter.resp, follower.peer)
    follower.await_followers(1)
    dabbawal("switchover", follower.resp, voter.resp, "--timeout", "30s")
    says(voter.ask(*retry), PENDING)
    voter.stop().env = None
    says(voter.start().ask(*retry), PENDING)
    b.start()
    says(settled(voter, *retry), UNKNOWN)


def restore_beside_a_fast_clock(a, b):
    restore, retry = lose_a_write(a, b, own_token)
    b.stop().env = faked_clock(FAKETIME="+1d")
    b.start()
    await_recovery(restore())
    says(once(a, own_token(), "INCR", "count"), "Correct the wrong clock")
    assert once(a, a.call("DW.TOKEN"), "INCR", "count") == 71
    b.stop().env = None
    return retry


@clock.controlled()
def tokens_work_again_once_a_fast_clock_of_another_cluster_is_corrected(a, b):
    retry = restore_beside_a_fast_clock(a, b)
    b.start()
    await_correction(a, 72)
    says(a.ask(*retry), UNKNOWN)
    b.stop()
    assert once(a.restart(), own_token(), "INCR", "count") == 73


@clock.controlled()
def tokens_work_again_once_a_cluster_with_a_fast_clock_is_forgotten(a, b):
    retry = restore_beside_a_fast_clock(a, b)
    dabbawal("merge", "forget", a.resp, b.name, "--force")
    await_correction(a, 72)
    says(a.ask(*retry), UNKNOWN)


def tokens_work_again_once_the_own_fast_clock_is_corrected(a, b):
    restore, retry = lose_a_write(a, b, own_token)
    a.env = faked_clock(FAKETIME="+10m")
    await_recovery(restore())
    a.stop().env = None
    a.start()
    await_("a new token to work", lambda: once(a, own_token(), "INCR", "count") == 71)
    says(a.ask(*retry), UNKNOWN)


def a_frozen_clock_cannot_tell_the_age_of_a_token(a, b):
    link(a, b)
    a.pipeline("SET count 100", "SET session 1 EX 3600")
    dabbawal("backup", url := f"file://{a.processes.dir}/archive", "--from", a.resp)
    once(a, token := a.call("DW.TOKEN"), "DECRBY", "count", 30)
    deliver(a, b)
    shutil.rmtree(a.kill().dir)
    dabbawal("restore", url, a.dir)
    says(settled(a.start(), "DW.ONCE", token, "DECRBY", "count", 30), "go-on")
    dabbawal("go-on", a.resp)
    says(once(a, token, "DECRBY", "count", 30), UNKNOWN)
    await_("a new token to work", lambda: once(a, a.call("DW.TOKEN"), "INCR", "count") == 71)


play(a_slow_clock_of_the_new_primary_does_not_make_a_token_seem_new, a_restore_on_a_slow_clock_does_not_make_a_token_seem_new,
     a_rebuild_on_a_slow_clock_does_not_make_a_token_seem_new, a_token_from_a_fast_clock_does_not_seem_new,
     a_token_of_a_client_on_the_same_fast_clock_does_not_seem_new, the_next_primary_knows_of_a_fast_client,
     a_restore_does_not_repeat_the_write_of_a_fast_client, a_restore_does_not_repeat_the_large_write_of_a_fast_client,
     a_new_token_does_not_wait_after_an_automatic_failover, a_fast_client_of_another_cluster_does_not_count_as_known,
     a_token_from_a_clock_that_was_far_ahead_does_not_prolong_a_later_refusal, a_puller_knows_the_tokens_of_a_fast_source,
     a_new_token_does_not_wait_for_a_cluster_that_joins_long_after_a_loss,
     a_promotion_on_a_slow_clock_does_not_make_a_token_seem_new, tokens_work_again_once_a_fast_clock_of_another_cluster_is_corrected,
     tokens_work_again_once_a_cluster_with_a_fast_clock_is_forgotten, tokens_work_again_once_the_own_fast_clock_is_corrected,
     a_frozen_clock_cannot_tell_the_age_of_a_token)
