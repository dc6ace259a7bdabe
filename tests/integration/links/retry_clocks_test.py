"""Tests retries of lost writes while a clock is wrong.   usage: retry_clocks_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""

import shutil
import sys
import time

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from linked import await_recovery, await_replies, deliver, link, set_up
from nodes import Router, dabbawal, faked_clock
from processes import await_
from retried import PENDING, UNKNOWN, lose_a_write, once, own_token, settled, start_pair
from scenes import play, says


def a_slow_clock_of_the_new_primary_does_not_make_a_token_seem_new(a, follower, b):
    start_pair(a, follower, b, "async")
    follower.stop().env = faked_clock(FAKETIME="-10m")
    follower.start().await_lsn("applied_lsn", a.set("other", 1))
    token = own_token()
    b.stop()
    dabbawal("switchover", a.resp, follower.resp)
    says(once(follower, token, "INCR", "count"), PENDING)
    await_("a new token to work", lambda: once(follower, own_token(), "INCR", "count") == 101)


def a_restore_on_a_slow_clock_does_not_make_a_token_seem_new(a, b, processes):
    restore, retry = lose_a_write(a, b, own_token)
    b.stop()
    a.env = faked_clock(FAKETIME="-10m")
    router = Router(processes, restore()).start("--timeout", "1s")
    says(a.ask(*retry), PENDING)
    says(router.ask(*retry), PENDING)
    assert router.call("INCR", "count") == 101
    assert once(a, a.call("DW.TOKEN"), "INCR", "count") == 102
    b.start()
    says(settled(a, *retry), UNKNOWN)
    await_replies((a, b), ["GET count"], ["72"])
    await_recovery(a)
    b.stop()
    says(a.restart().ask(*retry), UNKNOWN)
    a.stop().env = None
    says(a.start().ask(*retry), UNKNOWN)
    assert once(a, own_token(), "INCR", "count") == 73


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


def a_token_from_a_fast_clock_does_not_seem_new(a, b):
    a.env = faked_clock(FAKETIME="+10m")
    _, retry = lose_a_write(a, b, lambda: a.call("DW.TOKEN"))
    shutil.rmtree(a.kill().dir)
    a.env = None
    b.restart()  # it forgets the fast clock
    set_up(a)
    dabbawal("link", "replace", a.resp, a.name, b.resp)
    says(settled(a, *retry), UNKNOWN)
    says(a.restart().ask(*retry), UNKNOWN)


def a_promotion_on_a_slow_clock_does_not_make_a_token_seem_new(a, follower, b, voter):
    start_pair(a, follower, b, "async", voter)
    follower.kill(), voter.kill()
    later = time.time() + 2  # than any estimate that the followers can make of the primary's time
    await_("time to pass", lambda: time.time() > later)
    retry = "DW.ONCE", own_token(), "DECRBY", "count", 30
    assert a.call(*retry) == 70
    deliver(a, b)
    follower.env = voter.env = faked_clock(FAKETIME="-10m")
    a.kill(), b.stop(), voter.start()
    dabbawal("promote", follower.start().resp)
    says(follower.ask(*retry), PENDING)
    dabbawal("follow", voter.resp, follower.peer)
    follower.await_followers(1)
    dabbawal("switchover", follower.resp, voter.resp)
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


def tokens_work_again_once_a_fast_clock_of_another_cluster_is_corrected(a, b):
    retry = restore_beside_a_fast_clock(a, b)
    b.start()
    await_("a new token to work", lambda: once(a, own_token(), "INCR", "count") == 72)
    says(a.ask(*retry), UNKNOWN)
    b.stop()
    assert once(a.restart(), own_token(), "INCR", "count") == 73


def tokens_work_again_once_a_cluster_with_a_fast_clock_is_forgotten(a, b):
    retry = restore_beside_a_fast_clock(a, b)
    dabbawal("merge", "forget", a.resp, b.name, "--force")
    await_("a new token to work", lambda: once(a, own_token(), "INCR", "count") == 72)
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
     a_promotion_on_a_slow_clock_does_not_make_a_token_seem_new, tokens_work_again_once_a_fast_clock_of_another_cluster_is_corrected,
     tokens_work_again_once_a_cluster_with_a_fast_clock_is_forgotten, tokens_work_again_once_the_own_fast_clock_is_corrected,
     a_frozen_clock_cannot_tell_the_age_of_a_token)
