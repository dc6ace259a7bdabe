"""Tests retries of writes that a linked cluster has lost.   usage: retries_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import os
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from linked import await_disconnected, await_recovery, await_replies, await_support, back_up, deliver, exchange, findings, link, merge_status, set_up
from nodes import Router, dabbawal, start_cluster
from processes import await_, eventually
from retried import PENDING, UNKNOWN, kill_followers, lose_a_write, once, own_token, settled, start_pair
from scenes import play, says


def a_write_that_a_failover_has_lost_is_not_repeated(a, follower, b):
    start_pair(a, follower, b, "async")
    token, reservation, unlinked = (a.call("DW.TOKEN") for _ in range(3))
    follower.kill()
    a.pipeline(("DW.ONCE", token, "DECRBY", "count", 30), ("DW.RESERVE", reservation, "count", 5, 3600000))
    deliver(a, b)
    a.kill(), b.stop()
    dabbawal("promote", follower.start().resp, "--force", "--timeout", "30s")
    retries = ("DW.ONCE", token, "DECRBY", "count", 30), ("DW.RESERVE", reservation, "count", 5, 3600000), ("DW.OUTCOME", token)
    retries += (("DW.CANCEL", reservation),)
    for retry in retries:
        says(follower.ask(*retry), PENDING)
    assert once(follower, unlinked, "INCR", "other") == 1
    b.start()
    for retry in retries:
        says(settled(follower, *retry), "STALE", UNKNOWN)
    await_("a new token to work", lambda: once(follower, follower.call("DW.TOKEN"), "INCR", "count") == 66)
    await_replies((follower, b), ["GET count"], ["66"])


def the_router_reports_such_a_retry_at_once(a, follower, b, processes):
    start_pair(a, follower, b, "async")
    router = Router(processes, a, follower).start("--timeout", "50s")
    with router.connect() as client:
        follower.kill()
        assert client.call("DECRBY", "count", 30) == 70
        deliver(a, b)
        a.freeze()
        client.send(("DECRBY", "count", 5))
        await_("the request to be sent", lambda: router.status()["writes"] == 2)
        a.kill()
        dabbawal("promote", follower.start().resp, "--force", "--timeout", "30s")
        says(client.raw().decode(), "INDOUBT", UNKNOWN)
        assert client.call("DECR", "count") == 69


def reserve(a, follower, key, hold_ms):
    a.call("DW.RESERVE", reservation := a.call("DW.TOKEN"), key, 30, hold_ms)
    follower.await_lsn("applied_lsn", a.set("other", 1))
    return reservation


def a_refund_that_a_failover_has_lost_is_not_repeated(a, follower, b, voter):
    start_pair(a, follower, b, "async", voter)
    a.call("INCRBY", "count:kept", 100)
    voter.kill()
    lost, kept = (reserve(a, follower, key, 3600000) for key in ("count", "count:kept"))
    follower.stop()
    a.call("DW.CANCEL", lost)
    deliver(a, b)
    a.kill(), b.stop(), voter.start()
    dabbawal("promote", follower.start().resp, "--timeout", "30s")
    says(follower.ask("DW.CANCEL", lost), PENDING)
    b.start()
    for reservation in (lost, kept):
        assert settled(follower, "DW.CANCEL", reservation) == "OK"
    await_replies((follower, b), ["MGET count count:kept"], [["100", "100"]])


@clock.controlled()
def no_failover_can_lose_the_end_of_a_reservation_of_stock(a, follower, b):
    start_pair(a, follower, b, "async")
    b.stop()
    a.call("INCRBY", "count:stock", 1000)
    held = reserve(a, follower, "count:stock", 3600000)
    for key in ("count:stock", "count"):
        reserve(a, follower, key, 30000)
    follower.kill()
    a.await_followers(0)  # or it logs the refund of stock, which then holds up the other one
    clock.skip(30)
    await_("the other refund", lambda: a.call("GET", "count") == "100")
    for command in ("DW.CONFIRM", "DW.CANCEL"):
        says(a.ask(command, held), "must survive a failover")
    assert a.call("GET", "count:stock") == "940"
    follower.start()
    await_("the refund of stock", lambda: a.call("GET", "count:stock") == "970")


@clock.controlled()
def a_forced_removal_ends_the_wait_for_a_sale_that_lacks_a_follower(a, follower, b, voter):
    start_pair(a, follower, b, "async", voter)
    b.stop()
    voter.await_lsn("applied_lsn", a.call("INCRBY", "count:stock", 1000) and a.set("other", 1))
    voter.freeze()
    lsn = a.status()["written_lsn"]
    with a.connect() as client:
        client.send("DECR count:stock")
        await_("the sale in the log", lambda: '"count:stock"' in dabbawal("wal", "dump", a.dir, "--from", lsn + 1))
        clock.skip(10)
        says(client.raw().decode(), "INDOUBT")
    follower.await_lsn("written_lsn", a.status()["written_lsn"])
    a.kill(), voter.kill()
    dabbawal("promote", follower.resp, "--timeout", "30s")
    dabbawal("follow", voter.start().resp, follower.peer)
    follower.await_followers(1)
    eventually("the finding", lambda: findings(follower), lambda found: "writes-in-doubt" in found)
    dabbawal("member", "remove", follower.resp, a.peer, "--force")
    assert follower.call("DECR", "count:stock") == 998


def retry_after_switchover(a, follower, b):
    token = a.call("DW.TOKEN")
    b.stop()
    dabbawal("switchover", a.resp, follower.resp, "--timeout", "30s")
    return "DW.ONCE", token, "INCR", "count"


def a_retry_runs_once_the_others_show_that_nothing_is_lost(a, follower, b):
    start_pair(a, follower, b, "async")
    retry = retry_after_switchover(a, follower, b)
    says(follower.ask(*retry), PENDING)
    b.start()
    assert settled(follower, *retry) == 101


def a_sync_retry_waits_for_no_other_cluster(a, follower, b):
    start_pair(a, follower, b, "sync")
    retry = retry_after_switchover(a, follower, b)
    follower.await_followers(1)
    assert follower.call(*retry) == 101


def a_write_that_a_restore_has_lost_is_not_repeated(a, b):
    link(a, b)
    a.set("own", 100)
    restore = back_up(a)
    token = a.call("DW.TOKEN")
    assert once(a, token, "DECRBY", "own", 30) == 70
    deliver(a, b)
    await_recovery(restore())
    says(settled(a, "DW.ONCE", token, "DECRBY", "own", 30), UNKNOWN)
    says(once(a, token, "SET", "own", 1, "NX"), UNKNOWN)  # its reply would be wrong
    says(a.ask("DW.RESERVE", token, "own", 71, 1000), UNKNOWN)
    later = a.call("DW.TOKEN")
    b.stop()
    assert once(a.restart(), later, "DECR", "own") == 69


def a_copy_does_not_repeat_a_write_that_its_original_made_later(a, b, copy):
    link(a, b)
    a.set("count", 100)
    copy = back_up(a)(copy)
    says(once(copy, own_token(), "INCR", "count"), PENDING)
    retry = "DW.ONCE", own_token(), "DECRBY", "count", 30
    assert a.call(*retry) == 70
    deliver(a, b)
    await_disconnected(a.kill(), b)
    dabbawal("link", "replace", copy.resp, a.name, b.resp)
    says(settled(copy, *retry), UNKNOWN)
    await_("a new token to work", lambda: once(copy, own_token(), "INCR", "count") == 71)


@clock.controlled()
def a_write_of_a_former_primary_that_kept_running_is_not_repeated(a, follower, b, voter):
    start_pair(a, follower, b, "async", voter)
    voter.kill()
    follower.await_lsn("applied_lsn", a.set("other", 1))
    a.freeze(), voter.start()
    dabbawal("promote", follower.resp, "--timeout", "10s")  # it waits for the frozen node for almost half of this time
    b.stop()
    follower.freeze(), voter.kill(), a.thaw()
    clock.advance(7)
    tokens = a.call("DW.TOKEN"), own_token()
    a.kill(), follower.thaw()
    for token in tokens:
        says(once(follower, token, "INCR", "count"), PENDING)
    assert once(follower, follower.call("DW.TOKEN"), "INCR", "count") == 101


def lose_a_write_that_a_puller_has(a, follower, b, voter):
    """Returns the retry."""
    start_cluster((a, follower, voter), "--mode", "async")
    a.await_followers(2)
    a.pipeline(f"DW.MERGE NAME {a.name}", "DW.MERGE SET count counter")
    set_up(b, rules={"count": "counter"})
    dabbawal("link", "add", b.resp, a.name, f"{a.address},{follower.address}")
    deliver(a, b)
    a.set("count", 100)
    kill_followers(a, follower, voter)
    retry = "DW.ONCE", a.call("DW.TOKEN"), "DECRBY", "count", 30
    assert a.call(*retry) == 70
    deliver(a, b)
    a.kill(), voter.start()
    dabbawal("promote", follower.start().resp, "--timeout", "30s")
    return retry


def a_retry_waits_while_a_puller_has_the_lost_write(a, follower, b, voter):
    retry = lose_a_write_that_a_puller_has(a, follower, b, voter)
    eventually("the finding", lambda: findings(b), lambda found: "link-diverged" in found)
    says(follower.ask(*retry), PENDING)
    assert once(follower, follower.call("DW.TOKEN"), "INCR", "count") == 101
    says(once(follower, own_token(60), "INCR", "count"), PENDING)  # the former primary may have run until now
    dabbawal("link", "add", follower.resp, b.name, b.resp)
    says(settled(follower, *retry), UNKNOWN)
    await_replies((follower, b), ["GET count"], ["71"])


def a_retry_runs_once_the_puller_with_the_lost_write_is_replaced(a, follower, b, voter):
    retry = lose_a_write_that_a_puller_has(a, follower, b, voter)
    shutil.rmtree(b.kill().dir)
    says(follower.ask(*retry), PENDING)
    set_up(b, rules={"count": "counter"})
    dabbawal("link", "add", b.resp, a.name, follower.address)
    assert settled(follower, *retry) == 70


def a_retry_runs_once_the_operator_gives_up_the_puller(a, follower, b, voter):
    retry = lose_a_write_that_a_puller_has(a, follower, b, voter)
    dabbawal("merge", "stop-waiting", follower.resp, b.name)
    assert follower.call(*retry) == 70
    dabbawal("follow", voter.resp, follower.peer)
    follower.await_followers(1)
    token = follower.call("DW.TOKEN")
    dabbawal("switchover", follower.resp, voter.resp, "--timeout", "30s")
    says(once(voter, token, "INCR", "count"), PENDING)  # that held for one failover
    assert merge_status(voter)["awaited"] == b.name


def a_write_that_returns_without_any_progress_is_not_repeated(hub, a, b):
    link(hub, a, b)
    hub.set("count", 100)
    exchange(hub, a), exchange(hub, b)
    restores = back_up(a), back_up(hub)
    retry = "DW.ONCE", a.call("DW.TOKEN"), "DECRBY", "count", 30
    assert a.call(*retry) == 70
    await_("the write to arrive", lambda: b.call("GET", "count") == "70")
    b.kill(), a.kill()
    for restore in restores:
        restore()
    b.start()
    says(settled(a, *retry), UNKNOWN)


def a_retry_that_would_write_nothing_or_other_keys_is_refused_too(a, b):
    set_up(a, b, rules={"own": "home:n1"})
    for puller, source in (a, b), (b, a):
        dabbawal("link", "add", puller.resp, source.name, source.resp, "--prefix", "own", "--prefix", "tick")
    await_support(a, b)
    exchange(a, b)
    a.pipeline("RPUSH own:jobs 1 2 3", "RPUSH unlinked:jobs 4")
    restore = back_up(a)
    script = "return redis.call('LPOP', 'own:jobs') or redis.call('LPOP', 'unlinked:jobs')"
    commands = ("BLPOP", "own:jobs", 0.01), ("BLPOP", "own:jobs", "unlinked:jobs", 1), ("LPOP", "own:jobs")
    if os.environ.get("DW_LUA") != "OFF":
        commands = *commands[:2], ("EVAL", script, 0)
    retries = [("DW.ONCE", a.call("DW.TOKEN"), *command) for command in commands]
    unlinked = "DW.ONCE", a.call("DW.TOKEN"), "BLPOP", "unlinked:empty", "unlinked:jobs", 1
    idle = "DW.ONCE", a.call("DW.TOKEN"), "LPOP", "unlinked:empty"
    a.pipeline(*retries)
    deliver(a, b)
    await_recovery(restore())
    for retry in retries:
        says(a.ask(*retry), UNKNOWN)
    assert a.call(*unlinked) == ["unlinked:jobs", "4"]
    assert a.call(*idle) is None


def a_link_enables_features_without_the_failed_primary(a, follower, b):
    start_cluster((a, follower), "--mode", "async")
    a.await_followers(1)
    link(a, b)
    follower.await_lsn("applied_lsn", a.set("other", 1))
    deliver(a, b)
    follower.kill(), a.kill()
    dabbawal("promote", follower.start().resp, "--timeout", "30s")
    dabbawal("erase", b.resp, "other")
    b.pipeline("INCR count", "HSET cart tea 1", "EXPIRE cart 9999")
    await_replies([follower], ["GET count", "HGET cart tea", "EXISTS other"], ["1", "1", 0])


def unlinking_does_not_let_a_retry_through(a, b):
    restore, retry = lose_a_write(a, b, lambda: a.call("DW.TOKEN"))
    await_recovery(restore())
    dabbawal("link", "remove", a.resp, b.name)
    dabbawal("link", "remove", b.resp, a.name)
    dabbawal("merge", "unlink", a.resp, "", "--force")
    says(a.ask(*retry), UNKNOWN)
    assert once(a, a.call("DW.TOKEN"), "INCR", "count") == 71


def new_tokens_work_after_the_link_back_is_removed(a, follower, b):
    start_pair(a, follower, b, "async")
    dabbawal("link", "remove", a.resp, b.name)
    dabbawal("switchover", a.resp, follower.resp, "--timeout", "30s")
    await_("a new token to work", lambda: once(follower, own_token(), "INCR", "count") == 101)
    follower.restart()
    await_("a new token to work", lambda: once(follower, own_token(), "INCR", "count") == 102)


def a_rebuilt_cluster_does_not_repeat_a_write(a, b):
    link(a, b)
    once(a, token := a.call("DW.TOKEN"), "INCRBY", "count", 30)
    exchange(a, b)
    shutil.rmtree(a.kill().dir)
    set_up(a)
    dabbawal("link", "replace", a.resp, a.name, b.resp)
    says(settled(a, "DW.ONCE", token, "INCRBY", "count", 30), UNKNOWN)
    exchange(a, b)
    token = a.call("DW.TOKEN")
    assert settled(a.restart("--durability", "os"), "DW.ONCE", token, "INCR", "count") == 31  # that loss is older


play(a_write_that_a_failover_has_lost_is_not_repeated, the_router_reports_such_a_retry_at_once, a_refund_that_a_failover_has_lost_is_not_repeated,
     no_failover_can_lose_the_end_of_a_reservation_of_stock, a_forced_removal_ends_the_wait_for_a_sale_that_lacks_a_follower,
     a_retry_runs_once_the_others_show_that_nothing_is_lost, a_sync_retry_waits_for_no_other_cluster, a_write_that_a_restore_has_lost_is_not_repeated,
     a_copy_does_not_repeat_a_write_that_its_original_made_later, a_write_of_a_former_primary_that_kept_running_is_not_repeated,
     a_retry_waits_while_a_puller_has_the_lost_write, a_retry_runs_once_the_puller_with_the_lost_write_is_replaced,
     a_retry_runs_once_the_operator_gives_up_the_puller, a_rebuilt_cluster_does_not_repeat_a_write,
     a_write_that_returns_without_any_progress_is_not_repeated, new_tokens_work_after_the_link_back_is_removed,
     a_retry_that_would_write_nothing_or_other_keys_is_refused_too, unlinking_does_not_let_a_retry_through,
     a_link_enables_features_without_the_failed_primary)
