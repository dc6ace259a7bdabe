"""Tests what follows a change of primary, with real daemons and etcd.   usage: planned_change_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan tsan coverage

import sys
import time

import redis

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Etcd, dabbawal, patiently, peers, start_cluster, tool
from processes import HOST, eventually
from scenes import play, says
from wan import Wan

FOLLOWERS_WAIT_S = 2


def leads(status):
    """A fenced node reports the state "leading" until its next poll of etcd."""
    return status["coordinator"]["state"] == "leading" and status["role"] == "primary" and not status["fenced"]


def await_leader(*nodes):
    """Returns the node that holds the lease."""
    return eventually("a node with the lease", lambda: [n for n in nodes if leads(n.status())], bool)[0]


def switch_over(old, new):
    """Returns the new epoch."""
    old.await_followers(2)
    dabbawal("switchover", old.resp, new.resp, "--timeout", "30s")
    return new.status()["epoch"]


def a_target_with_a_slow_etcd_stays_primary_but_a_dead_one_is_replaced(n1, n2, n3):
    etcd = Etcd(n1.processes).start().http
    far = Wan(400).expose("etcd", etcd)
    # The third node ranks first, so it would take a vacant lease without waiting for another candidate.
    for number, (node, port) in enumerate(((n1, etcd), (n2, far), (n3, etcd)), 1):
        node.start("--node-id", number, *peers(n1, n2, n3), "--priority", number, "--mode", "sync", "--auto-rejoin", "--coordinator", f"etcd://{HOST}:{port}",
                   "--cluster-name", "shop", "--lease-ttl", "30s", "--poll-interval", "20ms", *(("--primary", n1.listen) if number > 1 else ()))
    epoch = switch_over(await_leader(n1), n2)
    assert await_leader(n1, n2, n3) is n2 and n2.status()["epoch"] == epoch
    assert "lease-taken" not in n3.log()

    switch_over(n2, n1)
    switch_over(await_leader(n1), n2)
    n2.kill()
    await_leader(n1, n3)


def a_forced_promotion_of_a_node_that_has_missed_two_terms_gets_the_lease(n1, n2, stale):
    """Failover is paused, so that the node's own election cannot collide with the command."""
    etcd = "--coordinator", f"etcd://{HOST}:{Etcd(n1.processes).start().http}", "--cluster-name", "shop"
    start_cluster((n1, n2, stale), "--mode", "async", "--lease-ttl", "30s", *etcd)
    await_leader(n1).await_followers(2)
    stale.await_lsn("applied_lsn", n1.set("k", 1))
    stale.stop()
    for old, new in (n1, n2), (n2, n1):
        old.await_followers(1)
        dabbawal("switchover", old.resp, new.resp, "--timeout", "30s")
        recorded = await_leader(new).status()["epoch"]
    dabbawal("pause", *etcd)
    n2.stop()
    n1.stop()
    stale.start().await_status("the record", lambda status: status["coordinator"]["paused"])
    says(tool("promote", stale.resp, *patiently(stale)).stderr, "STALE", f"records the newer epoch {recorded}")
    dabbawal("promote", stale.resp, "--force", *patiently(stale))
    assert stale.status()["epoch"] > recorded
    await_leader(stale)


@clock.controlled()
def an_old_primary_that_restarts_leaves_the_lease_to_its_successor(old, new):
    etcd, wan = Etcd(old.processes).start().http, Wan(0)
    ports = {old: etcd, new: wan.expose("etcd", etcd)}
    start_cluster((old, new), "--mode", "sync", "--cluster-name", "shop", "--lease-ttl", "60s", own=lambda n: ("--coordinator", f"etcd://{HOST}:{ports[n]}"))
    await_leader(old).await_followers(1)
    wan.lose("etcd")
    dabbawal("switchover", old.resp, new.resp, "--timeout", "30s")
    epoch = new.status()["epoch"]
    with clock.slowed(10):  # the restarted node waits only 5 s for a stream from its successor
        old.restart()
        old.await_status("a stream from its successor", lambda status: status["primary_state"] == "streaming")
    new.set("k", 1)
    wan.restore("etcd")
    assert await_leader(old, new) is new and new.status()["epoch"] == epoch
    assert "lease-taken" not in old.log()[old.log_start:]


@clock.controlled()
def writes_wait_for_followers_after_a_promotion(n1, n2, n3):
    start_cluster((n1, n2, n3), "--mode", "sync")
    n1.await_followers(2)
    lsn = n1.set("k", 0)
    for node in n2, n3:
        node.await_lsn("applied_lsn", lsn)
    n1.kill()
    with clock.slowed():  # the new primary waits only FOLLOWERS_WAIT_S for its follower
        promoted, reply = n2.redis.pipeline(transaction=False).execute_command("DW.PROMOTE", "TIMEOUT", 60000).set("k", 1).execute(raise_on_error=False)
    assert not isinstance(promoted, redis.RedisError), promoted
    assert reply is True, reply


def a_restarted_primary_waits_for_its_follower_and_then_refuses(primary, follower):
    start_cluster((primary, follower), "--mode", "sync")
    primary.await_followers(1)
    primary.stop()
    follower.freeze()
    since = time.monotonic()
    primary.start()
    # A write with a short timeout gets the reason, too.
    for timeout_ms in 100, 60000:
        reply = primary.redis.pipeline(transaction=False).execute_command("DW.MODE", "SYNC", 1, "TIMEOUT", timeout_ms).set("k", 1).execute(raise_on_error=False)[1]
        assert "NOREPLICAS" in str(reply), reply
    assert time.monotonic() - since >= FOLLOWERS_WAIT_S


play(a_target_with_a_slow_etcd_stays_primary_but_a_dead_one_is_replaced, an_old_primary_that_restarts_leaves_the_lease_to_its_successor,
     writes_wait_for_followers_after_a_promotion, a_restarted_primary_waits_for_its_follower_and_then_refuses,
     a_forced_promotion_of_a_node_that_has_missed_two_terms_gets_the_lease)
