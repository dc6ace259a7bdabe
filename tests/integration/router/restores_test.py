"""Tests that the router returns to an earlier epoch without a restart. Usage: restores_test.py SOURCE_DIR BUILD_DIR [TEST...]"""
# test: asan tsan coverage

import shutil
import signal
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Etcd, Node, Router, start_cluster
from processes import await_
from routed import Raw, new_cluster, promote_by_force, switch_over
from scenes import play

ROUTER = ("--timeout=50s", "--no-tokens")  # tokens would need a format upgrade, which waits for the missing node


def force_promotion(processes, first, second):
    """Returns a router, and a client that has written in the later epoch."""
    router = Router(processes, first).start(*ROUTER).await_followers(1)
    first.kill()
    promote_by_force(second)
    router.await_primary(second)
    return router, Raw(router).send("INCR n").expect(":1")


def abandon_promotion(router, client, first, second):
    second.kill()
    await_("the router to lose the primary", lambda: not router.ok("/readyz"))
    first.start()
    client.send("INCR n")
    router.await_log(f"{first.address}: it is the primary of an earlier epoch", "abandoned, send the router SIGUSR2")
    assert not router.ok("/readyz") and first.call("GET", "n") is None


def a_signal_accepts_the_earlier_epoch(processes):
    first, second = new_cluster(processes, 2)
    router, c = force_promotion(processes, first, second)
    router.process.send_signal(signal.SIGUSR2)  # it must not be remembered
    router.await_log("ignored SIGUSR2")
    c.send("INCR n").expect(":2")
    abandon_promotion(router, c, first, second)
    router.process.send_signal(signal.SIGUSR2)
    c.expect(":1")


def the_last_primary_is_removed(processes):
    first, second = new_cluster(processes, 1)[0], Node(processes, "n1", role="follower")
    second.start("--node-id=2", f"--primary={first.peer}")
    first.await_followers(1, counting=False)
    router, c = force_promotion(processes, first, second)
    abandon_promotion(router, c, first, second)
    first.call("DW.FORGET", 2, "ELSEWHERE")  # the node may have been killed before it had saved its followers
    c.expect(":1")


def the_last_primary_returns_at_another_address(processes):
    first, second = new_cluster(processes, 2)
    moved = Node(processes, "moved", first)
    shutil.copytree(second.stop().dir, moved.dir)
    second.start()
    router, c = force_promotion(processes, first, second)
    abandon_promotion(router, c, first, second)
    moved.start()
    c.expect(":1")


def the_earlier_epoch_has_the_lease(processes):
    etcd, first, second = Etcd(processes).start(), Node(processes, "n1"), Node(processes, "n2")
    start_cluster((first, second), *etcd.node_flags())
    first.await_followers(1, counting=False)
    first.freeze()
    shutil.copytree(first.dir, "saved", ignore=shutil.ignore_patterns("*.sock"))
    first.thaw()
    router = Router(processes, first).start(*ROUTER)
    for old, new in ((first, second), (second, first), (first, second)):  # the restored node may begin an epoch too
        old.await_followers(1, counting=False)
        switch_over(old, new)
    router.await_primary(second)
    second.await_status("the lease", lambda status: status["coordinator"]["state"] == "leading")
    lsn = second.set("n", 5)
    await_("another probe", lambda: router.node(second)["applied_lsn"] >= lsn)
    c = Raw(router).send("INCR n").expect(":6")
    for server in (etcd, first, second):
        shutil.rmtree(server.kill().dir)
    await_("the router to lose the primary", lambda: not router.ok("/readyz"))
    shutil.move("saved", first.dir)
    etcd.start()
    first.start()
    second.start()  # the copy is elected only once this node has said that it is empty
    c.send("INCR n").expect(":1")


play(a_signal_accepts_the_earlier_epoch, the_last_primary_is_removed, the_last_primary_returns_at_another_address,
     the_earlier_epoch_has_the_lease)
