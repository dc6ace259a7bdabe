"""Tests clusters that only pull, when their source loses writes.   usage: one_way_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
import linked
from linked import await_recovery, back_up, declare, deliver, findings, link_both_ways, links, merge_status, pull, start_named, sweep
from nodes import Node, dabbawal, faked_clock
from processes import Processes, await_
from scenes import play, says


def set_up(*nodes):
    linked.set_up(*nodes, rules={"balance": "home:n1", "stock": "bounded"})


def await_puller(node, puller):
    await_("the source to know its puller", lambda: puller.name in merge_status(node)["pulling_clusters"])


def open_shop(a, b):
    """Makes `b` pull from `a`, and returns a function that restores `a`."""
    set_up(a, b)
    pull(b, a)
    a.pipeline("INCRBY stock 100", "SET balance 500")
    await_puller(a, b)
    return back_up(a)


def pay(a, *pullers):
    a.pipeline("DECRBY stock 30", "DECRBY balance 400")
    deliver(a, *pullers)


def assert_waits(node, name):
    for key in ("stock", "balance"):
        says(node.ask("DECR", key), f"{name}, which only pulls", "merge stop-waiting")
    says(dabbawal("merge", "status", node.resp), f"waits for: {name}")
    says(findings(node), "link-recovery")


def await_loss(node, puller):
    node.await_log(f"the cluster {puller.name} has pulled writes that this cluster has lost")
    deliver(node, puller.restart())  # it now knows the new incarnation, so only the lost writes can cause a wait
    deliver(node, puller)


def await_progress(a, b, c):
    """Returns once `c` knows that `b` has the earlier writes of `a`. A new name travels with the progress."""
    name = f"marker{a.status()['applied_lsn']}"
    with Processes(name) as processes:
        marker = Node(processes, name)
        start_named(marker)
        dabbawal("link", "add", marker.resp, a.name, a.resp, "--prefix", "tick")
        await_("the progress", lambda: all(name in merge_status(node)["pulling_clusters"] for node in (b, c)))


def a_restored_source_goes_on_once_its_puller_shows_that_nothing_is_lost(a, b):
    restore = open_shop(a, b)
    b.stop()
    assert_waits(restore().restart(), "n2")
    await_recovery(declare(a, b.start()))
    assert a.pipeline("DECR stock", "DECR balance") == [99, 499]


def a_restored_source_waits_until_it_has_pulled_its_lost_writes_back(a, b):
    restore = open_shop(a, b)
    pay(a, b)
    assert "link-diverged" not in findings(b)
    await_loss(restore(), b)
    assert_waits(a, "n2")
    await_("the finding", lambda: "link-diverged" in findings(b))
    says(dabbawal("link", "list", b.resp), "diverged")
    pull(a, b)
    await_recovery(a)
    await_("the end of the finding", lambda: "link-diverged" not in findings(b))
    assert a.pipeline("DECR stock", "DECR balance") == [69, 99]
    says(a.ask("DW.MERGE", "STOPWAITING", "n2"), "neither linked in only one direction")


def the_operator_can_give_up_the_lost_writes_of_one_recovery(a, b):
    restore = open_shop(a, b)
    pay(a, b)
    await_loss(restore(), b)
    says(dabbawal("merge", "stop-waiting", a.resp, "n3", code=1), "neither linked in only one direction")
    dabbawal("merge", "stop-waiting", a.resp, "n2")
    await_recovery(a)  # it ends in the background, and a restart before that would resume it
    assert a.pipeline("DECR stock", "DECR balance") == [99, 499]
    deliver(a.restart(), b)
    assert a.call("DECR", "balance") == 498 and not merge_status(a)["recovering"]
    b.stop()
    assert_waits(back_up(a)(), "n2")
    dabbawal("merge", "forget", a.resp, "n2", "--force")
    await_recovery(a)  # it also lists its pullers in the background
    assert a.call("DECR", "balance") == 497


def an_empty_source_waits_until_its_puller_has_discarded_the_lost_writes(a, b):
    open_shop(a, b)
    pay(a, b)
    dabbawal("link", "remove", b.resp, "n1")
    shutil.rmtree(a.kill().dir)
    set_up(a)
    pull(b, a)
    await_("the wait", lambda: merge_status(a)["awaited"] == "n2")
    says(a.ask("SET", "balance", 1), "only pulls")
    shutil.rmtree(b.kill().dir)
    set_up(b)
    pull(b, a)
    await_recovery(a)
    a.set("balance", 1)


def a_lost_write_counts_although_its_progress_never_arrived(a, b):
    restore = open_shop(a, b)
    b.call("DW.MERGE", "SET", "other", "counter")  # while the rules differ, a source sends no progress
    await_("the disagreement", lambda: links(b)["n1"]["state"] == "stopped")
    a.call("SET", "balance", "x" * 300000)  # a worker merges such a commit
    await_("the write", lambda: b.call("STRLEN", "balance") > 3)
    a.kill()
    b.call("DW.MERGE", "REMOVE", "other")
    await_loss(restore(), b)
    assert_waits(a, "n2")


def a_home_waits_for_the_puller_of_a_hub_that_has_lost_the_same_writes(a, hub, c):
    set_up(a, hub, c)
    link_both_ways(a, hub)
    pull(c, hub)
    a.set("balance", 500)
    await_puller(a, c)
    c.stop()
    await_recovery(back_up(a)())  # the hub has all that the puller has
    restore_home, restore_hub = back_up(a), back_up(hub)
    a.call("DECRBY", "balance", 400)
    await_("the hub", lambda: hub.call("GET", "balance") == "100")
    hub.call("DW.MERGE", "SET", "other", "counter")  # the write then arrives without its progress
    c.start()
    await_("the write", lambda: c.call("GET", "balance") == "100")
    hub.kill()
    declare(restore_home(), restore_hub())
    await_("a wait for only the puller", lambda: merge_status(a)["awaited"] == "n3")
    deliver(hub, c.restart(), a)
    deliver(hub, c, a)
    says(a.ask("DECR", "balance"), "only pulls")
    dabbawal("merge", "stop-waiting", hub.resp, "n3")  # that is no decision for the home
    deliver(hub, a)
    deliver(hub, a)
    says(a.ask("DECR", "balance"), "only pulls")
    pull(hub, c)
    await_recovery(a)
    assert a.call("DECR", "balance") == 99


def a_source_waits_for_the_cluster_behind_a_puller_that_was_restored_too(a, b, c):
    restore = open_shop(a, b)
    set_up(c)
    dabbawal("link", "add", c.resp, b.name, b.resp)
    await_puller(b, c)
    restore_puller = back_up(b)
    pay(a, b, c)
    await_progress(a, b, c)
    b.kill()
    declare(restore(), restore_puller())
    b.await_log("the cluster n3 has pulled writes that this cluster has lost")
    deliver(a, b.restart())
    deliver(a, b)
    assert_waits(a, "n2")
    dabbawal("merge", "stop-waiting", b.resp, "n3")
    await_recovery(a)


def a_copy_gets_no_rights_from_a_puller_that_refuses_it(a, b, copy):
    open_shop(a, b)(beside=copy)
    dabbawal("link", "add", b.resp, "copy", copy.resp)
    await_("two attempts of the link", lambda: links(b)["copy"]["connections"] > 1)
    assert_waits(copy, "n2")


def a_replaced_source_loses_its_rights_until_it_is_declared_again(a, b, copy):
    open_shop(a, b)(beside=copy)
    dabbawal("merge", "stop-waiting", a.resp, "n2")  # that does not cover the replacement
    dabbawal("link", "add", b.resp, "copy", copy.resp)
    for new, old in ((copy, a), (a, copy)):
        dabbawal("merge", "replace", b.resp, "n1", merge_status(new)["incarnation"])
        await_recovery(new)
        await_("the old one to hear of it", lambda old=old: merge_status(old)["recovering"])
        assert_waits(old, "n2")


def a_puller_leaves_the_expiry_of_a_collection_to_its_source(a, b):
    linked.set_up(a, b)
    pull(b, a)
    await_("the support", lambda: merge_status(a)["pulling_clusters"] and not merge_status(a)["older_clusters"])
    a.pipeline("HSET cart tea 1", "EXPIRE cart 3600")
    deliver(a, b)
    b.pipeline("HSET cart:own tea 1", "EXPIRE cart:own 3600")
    b.stop()
    a.pipeline("HSET cart rice 2", "EXPIRE cart 900000")
    for node in (a.stop(), b):
        node.env = faked_clock(FAKETIME="+5h")
    b.start().call("DW.LINK", "REMOVE", "n1")  # it then waits for no other clock
    await_("the sweep", lambda: b.redis.info("stats")["expired_keys"])
    sweep(b)
    pull(b, a.start())
    assert b.redis.hgetall("cart") == a.redis.hgetall("cart") and b.call("HLEN", "cart") == 2


@clock.controlled()
def a_new_puller_leaves_that_expiry_to_its_source_too(a, b):
    linked.set_up(a, b)
    pull(b, a)
    await_("the support", lambda: merge_status(a)["pulling_clusters"] and not merge_status(a)["older_clusters"])
    a.pipeline("HSET cart tea 1", "EXPIRE cart 30")
    deliver(a, b)
    b.call("DW.LINK", "PAUSE", "n1")
    assert a.call("PERSIST", "cart") == 1
    clock.skip(30)
    await_("the expiry", lambda: not b.call("EXISTS", "cart"))
    sweep(b)
    b.call("DW.LINK", "RESUME", "n1")
    deliver(a, b)
    assert b.call("HGET", "cart", "tea") == "1"


def a_source_waits_for_the_cluster_behind_a_puller_that_was_rebuilt(a, b, c):
    open_shop(a, b)
    set_up(c)
    dabbawal("link", "add", c.resp, b.name, b.resp)
    await_puller(a, c)
    restore = back_up(a)
    pay(a, b, c)
    c.stop()
    shutil.rmtree(b.kill().dir)
    restore()
    set_up(b)
    pull(b, a)
    await_("the new puller to hear of its own", lambda: merge_status(b)["awaited"] == "n3")
    deliver(a, b.restart())
    deliver(a, b)
    assert_waits(a, "n2")
    shutil.rmtree(c.dir)
    set_up(c)
    dabbawal("link", "add", c.resp, b.name, b.resp)
    await_recovery(a)


def a_restored_hub_does_not_wait_for_what_it_has_under_a_longer_prefix(hub, b, c):
    set_up(hub, b, c)
    dabbawal("link", "add", hub.resp, c.name, c.resp, "--prefix", "x:")
    pull(b, hub)
    deliver(c, hub, b, prefix="x:")
    await_puller(hub, b)
    back_up(hub)()
    await_("the hub's right", lambda: isinstance(hub.ask("INCR", "balance"), int))


def a_new_puller_does_not_stop_a_source_that_has_lost_nothing(a, b, c):
    set_up(a, b, c)
    pull(c, b)
    await_puller(b, c)
    c.stop()
    pull(back_up(b)(), a)
    await_puller(a, b)
    assert a.call("INCR", "balance") == 1 and "n3" in merge_status(b)["awaited"]


def a_restored_puller_sells_only_if_the_operator_knows_that_its_source_never_pulled(a, b):
    open_shop(a, b)
    b.call("INCRBY", "stock", 5)
    deliver(a, back_up(b)())
    says(b.ask("DECR", "stock"), "caught up with the cluster n1")
    dabbawal("merge", "stop-waiting", b.resp, "n1")
    await_recovery(b)
    assert b.call("DECR", "stock") == 104


def a_refund_waits_for_the_puller(a, b):
    linked.set_up(a, b, rules={"count": "counter"})
    pull(b, a)
    token = a.call("DW.TOKEN")
    a.pipeline("INCRBY count 100", ("DW.RESERVE", token, "count", 30, 3600000))
    await_puller(a, b)
    restore = back_up(a)
    a.call("DW.CANCEL", token)
    deliver(a, b)
    await_loss(restore(), b)
    says(a.ask("DW.CANCEL", token), "cannot refund", "only pulls")


def a_source_without_rights_waits_for_no_puller(a, b):
    start_named(a, b)
    pull(b, a)
    await_puller(a, b)
    b.stop()
    await_recovery(back_up(a)())


def a_cluster_behind_a_rebuilt_puller_reports_the_lost_writes_too(a, b, c):
    set_up(a, b, c)
    pull(b, a)
    dabbawal("link", "add", c.resp, b.name, b.resp)  # `b` itself writes nothing
    restore = back_up(a)
    a.call("INCRBY", "stock", 100)
    await_progress(a, b, c)
    restore()
    shutil.rmtree(b.kill().dir)
    set_up(b)
    pull(b, a)
    await_("the finding", lambda: "link-diverged" in findings(c))


def a_cluster_behind_a_rebuilt_puller_reports_nothing_if_the_source_has_everything(a, b, c):
    start_named(a, b, c)
    for node, source in ((b, a), (c, b)):
        dabbawal("link", "add", node.resp, source.name, source.resp, "--prefix", "s")
    deliver(a, b, c, prefix="s")
    pass_unlinked_commits(a, b)
    for _ in range(3):  # the progress follows the writes
        deliver(a.restart(), b, c, prefix="s")
    shutil.rmtree(b.kill().dir)
    start_named(b)
    dabbawal("link", "add", b.resp, a.name, a.resp, "--prefix", "s")
    deliver(a, b, c, prefix="s")
    await_("the progress", lambda: not deliver(a, b, c, prefix="s") and not links(c)["n2"]["diverged"])


def pass_unlinked_commits(a, b):
    """Returns once the link of `b` has stored a position beyond the last linked write of `a`."""
    for _ in range(3):  # the first commits of `b` may still be for the progress
        stored = b.set("other", 0)
        await_("the link to store its position", lambda stored=stored: a.set("other", 0) and b.status()["applied_lsn"] > stored)


def a_source_that_has_lost_only_other_keys_has_not_diverged(a, b):
    start_named(a, b)
    dabbawal("link", "add", b.resp, "in", a.resp, "--prefix", "s")
    deliver(a, b, prefix="s")
    restore = back_up(a)
    pass_unlinked_commits(a, b)
    deliver(restore(), b, prefix="s")
    deliver(a, b.restart(), prefix="s")  # its progress now has that position
    deliver(a, b, prefix="s")
    assert not links(b)["in"]["diverged"]


def the_fast_clock_of_a_one_way_source_deletes_nothing_in_its_puller(a, b):
    start_named(a, b)
    dabbawal("link", "add", b.resp, "in", a.resp, "--prefix", "s")
    a.call("SET", "session", "kept", "EX", 3600)
    deliver(a, b, prefix="s")
    b.stop()
    a.stop().env = faked_clock(FAKETIME="+5h")
    sweep(a.start())  # before it has heard the other clock
    deliver(a, b.start(), prefix="s")
    sweep(a)
    deliver(a, b, prefix="s")
    assert b.call("GET", "session") == "kept"
    for node in (a, b):
        says(findings(node), "link-clock")

    b.stop().env = faked_clock(FAKETIME="+5h")
    b.start()
    await_("the delete, once both clocks say that the key has expired", lambda: a.redis.info("stats")["expired_keys"] == 3)
    assert "link-clock" not in findings(a)


@clock.controlled()
def the_clock_warning_ends_when_the_log_of_the_puller_is_no_longer_ahead(a, b):
    start_named(a, b)
    dabbawal("link", "add", b.resp, "in", a.resp, "--prefix", "s")
    deliver(a, b, prefix="s")
    clock.advance(20)
    b.call("SET", "own", "with a time that is too late")
    clock.advance(-20)
    b.restart()
    await_("the warning", lambda: "link-clock" in findings(a))
    clock.skip(300)  # the log's time runs 10% slower until the clock has reached it
    b.call("SET", "own", "with the right time")
    await_("the end of the warning", lambda: "link-clock" not in findings(a))


play(a_restored_source_goes_on_once_its_puller_shows_that_nothing_is_lost, a_restored_source_waits_until_it_has_pulled_its_lost_writes_back,
     the_operator_can_give_up_the_lost_writes_of_one_recovery, an_empty_source_waits_until_its_puller_has_discarded_the_lost_writes,
     a_lost_write_counts_although_its_progress_never_arrived, a_home_waits_for_the_puller_of_a_hub_that_has_lost_the_same_writes,
     a_source_waits_for_the_cluster_behind_a_puller_that_was_restored_too, a_copy_gets_no_rights_from_a_puller_that_refuses_it,
     a_source_waits_for_the_cluster_behind_a_puller_that_was_rebuilt, a_new_puller_does_not_stop_a_source_that_has_lost_nothing,
     a_new_puller_leaves_that_expiry_to_its_source_too, a_restored_hub_does_not_wait_for_what_it_has_under_a_longer_prefix,
     a_replaced_source_loses_its_rights_until_it_is_declared_again, a_puller_leaves_the_expiry_of_a_collection_to_its_source,
     a_restored_puller_sells_only_if_the_operator_knows_that_its_source_never_pulled, a_refund_waits_for_the_puller,
     a_source_without_rights_waits_for_no_puller, a_cluster_behind_a_rebuilt_puller_reports_nothing_if_the_source_has_everything,
     a_cluster_behind_a_rebuilt_puller_reports_the_lost_writes_too, a_source_that_has_lost_only_other_keys_has_not_diverged,
     the_fast_clock_of_a_one_way_source_deletes_nothing_in_its_puller, the_clock_warning_ends_when_the_log_of_the_puller_is_no_longer_ahead)
