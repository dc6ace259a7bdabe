"""Tests linked clusters that lose their past, a clock or each other.   usage: links_safety_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import os
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
sys.path.insert(0, f"{sys.argv[1]}/tests/integration/erasure")
import clock
from disks import can_mount, fill, small_disk, use_own_mounts
from linked import await_disconnected, await_recovery, await_stop, back_up, declare, findings, links, sweep
from markers import deliver, in_contact, pull, start_named
from nodes import dabbawal, faked_clock
from processes import await_, eventually
from scenes import play, says


def set_up(*nodes):
    start_named(*nodes)
    for node in nodes:
        for prefix, rule in (("balance", "home:n1"), ("stock", "bounded")):
            node.call("DW.MERGE", "SET", prefix, rule)


def link(hub, *spokes):
    set_up(hub, *spokes)
    for spoke in spokes:
        pull(hub, spoke)
        pull(spoke, hub)
    await_("all to know each other", lambda: all(f"other clusters: {len(spokes)}" in dabbawal("merge", "status", n.resp) for n in (hub, *spokes)))


def shares(node):
    return {name: amount for name, amount, _ in node.call("DW.SHARES", "stock")}


def a_restored_home_waits_until_it_has_caught_up_or_forgotten(a, b):
    link(a, b)
    a.set("balance", 500)
    restore = back_up(a)
    a.call("DECRBY", "balance", 400)
    deliver(a, b)
    b.stop()
    restore().set("order", "kept")
    for write in (("DECRBY", "balance", 400), ("DEL", "balance"), ("DW.MERGE", "SET", "balance", "home:n2")):
        says(a.ask(*write), "caught up with the cluster n2")
    says(findings(a), "link-recovery")
    await_recovery(declare(a, b.start()))
    deliver(a, b)
    assert a.call("DECR", "balance") == 99 and b.call("GET", "order") == "kept"
    b.stop()
    restore().call("DW.MERGE", "FORGET", "n2", "FORCE")
    await_recovery(a)  # it also lists its pullers in the background
    assert a.call("DECR", "balance") == 499


def a_restored_cluster_does_not_wait_for_one_that_never_pulls(a, b, c):
    start_named(a, b, c)
    for node in (a, b, c):
        node.call("DW.MERGE", "SET", "balance", "home:n1")
    pull(b, c)
    pull(a, b)
    await_recovery(back_up(a)())
    assert a.call("INCR", "balance") == 1


def a_restore_repeats_no_refund(a, b):
    link(a, b)
    ended, open_ = a.call("DW.TOKEN"), a.call("DW.TOKEN")
    a.pipeline("INCRBY stock 100", "SET balance 100", ("DW.RESERVE", ended, "stock", 30, 3600000), ("DW.RESERVE", open_, "balance", 30, 3600000))
    restore = back_up(a)
    a.call("DW.CANCEL", ended)
    deliver(a, b)
    b.stop()
    says(restore().ask("DW.CANCEL", ended), "cannot refund")
    await_recovery(declare(a, b.start()))
    assert a.pipeline(("DW.CANCEL", ended), ("DW.CANCEL", open_), "MGET stock balance")[-1] == ["100", "100"]
    a.await_log("are not refunded")


def a_restore_refunds_no_confirmed_reservation(a, b):
    link(a, b)
    tokens = {key: a.call("DW.TOKEN") for key in ("stock", "balance")}
    a.pipeline("INCRBY stock 100", "SET balance 100", *[("DW.RESERVE", token, key, 30, 3600000) for key, token in tokens.items()])
    deliver(a, b)
    restore = back_up(a)
    a.pipeline(*[("DW.CONFIRM", token) for token in tokens.values()])
    deliver(a, b)
    await_recovery(restore())
    assert a.pipeline(*[("DW.CANCEL", token) for token in tokens.values()], "MGET stock balance")[-1] == ["70", "70"]


def a_rebuilt_cluster_waits_for_all_that_knew_it(a, b, c):
    link(b, a, c)
    a.pipeline("INCRBY stock 90", "SET balance 500")
    deliver(a, b, c)
    await_("a refill, which shows that the hub has the progress of c", lambda: shares(b)["n3"])
    c.stop()
    shutil.rmtree(a.kill().dir)
    dabbawal("link", "pause", b.resp, a.name)
    set_up(a)
    pull(a, b)
    declare(a, b)
    dabbawal("link", "resume", b.resp, a.name)
    for key in ("stock", "balance"):
        await_("a wait for only the stopped cluster", lambda key=key: "caught up with the cluster n3" in a.ask("DECR", key))
    c.start()
    await_recovery(a)
    assert a.pipeline("DECR stock", "DECR balance") == [89, 499]


def a_clock_that_is_ahead_deletes_nothing_elsewhere(a, b):
    start_named(a, b)
    for node, source in ((a, b), (b, a)):
        dabbawal("link", "add", node.resp, "in", source.resp, "--prefix", "s")
    a.call("SET", "session", "kept", "EX", 3600)
    deliver(a, b, prefix="s")
    a.stop()
    b.stop().env = faked_clock(FAKETIME="+5h")
    b.start()
    sweep(b)  # before it has heard the other clock
    a.start().call("SET", "second", "kept", "EX", 3600)
    deliver(a, b, prefix="s")
    sweep(b)
    deliver(b, a, prefix="s")
    assert a.call("MGET", "session", "second") == ["kept", "kept"]
    for node in (a, b):
        says(findings(node), "link-clock")


@clock.controlled()
def a_buyer_waits_for_the_last_item(a, b, c):
    link(b, a, c)
    c.call("INCR", "stock")
    with in_contact(a, c):
        assert shares(a)["n3"] == 1
        assert a.call("DECR", "stock") == 0


@clock.controlled()
def a_transaction_gathers_the_stock_for_all_of_its_steps(a, b):
    link(a, b)
    for node in (a, b):
        node.call("INCRBY", "stock", 2)
    with in_contact(a, b):
        assert a.pipeline("MULTI", *["DECR stock"] * 4, "EXEC")[-1] == [3, 2, 1, 0]


def new_stock_stays_out_of_a_region_that_is_down(a, b, c):
    link(b, a, c)
    await_disconnected(c.stop(), b)
    deliver(b, a.restart())  # a new connection brings the last progress of c, which would later look like a contact
    a.restart().call("INCRBY", "stock", 90)
    await_("the refill", lambda: shares(a)["n2"])
    assert shares(a) == {"n1": 60, "n2": 30, "n3": 0}
    c.start()
    await_("the refill after its return", lambda: shares(a)["n3"])
    c.stop()
    says(a.ask("DECRBY", "stock", 90), "CONFLICT")


@clock.controlled()
def new_stock_stays_out_of_a_region_that_has_just_failed(a, b, c):
    link(b, a, c)
    with in_contact(b, a, c):
        await_disconnected(c.kill(), b)
        b.call("INCRBY", "stock", 90)
        await_("the refill", lambda: shares(b)["n1"])
    assert shares(b) == {"n1": 30, "n2": 60, "n3": 0}, shares(b)


@clock.controlled()
def an_old_request_takes_no_stock_to_a_region_that_is_down(a, b, c):
    link(b, a, c)
    b.call("INCR", "stock")
    deliver(b, c)
    b.call("DW.LINK", "PAUSE", c.name)
    says(c.ask("DECR", "stock"), "CONFLICT")
    assert b.call("DECR", "stock") == 0
    b.call("DW.LINK", "RESUME", c.name)
    await_("the request", lambda: ["n3", 0, 1] in b.call("DW.SHARES", "stock"))
    await_disconnected(c.stop(), b)
    with in_contact(b, a):  # this also brings the last progress of c to a
        clock.skip(3)
    b.call("INCRBY", "stock", 90)
    await_("the refill", lambda: shares(b)["n1"])
    assert shares(b) == {"n1": 30, "n2": 60, "n3": 0}, shares(b)
    c.start()
    await_("the stock to follow the return", lambda: shares(b)["n3"])


@clock.controlled()
def stock_moves_while_the_rules_of_other_keys_differ(a, b):
    link(a, b)
    a.call("DW.MERGE", "SET", "visits", "counter")
    for node, source in ((a, b), (b, a)):
        await_stop(node, source.name, "visits")
    a.call("INCRBY", "stock", 3)
    deliver(a, b)
    for left in (2, 1, 0):
        clock.skip(3)
        with clock.slowed(10):
            assert b.call("DECR", "stock") == left


@clock.controlled()
def a_request_is_served_after_its_cluster_has_gone_quiet(a, b, follower):
    link(a, b)
    a.call("INCR", "stock")
    follower.start("--primary", a.peer).await_lsn("applied_lsn", a.set("copied", 1))
    follower.stop()  # a cannot move stock without it
    a.await_followers(0)
    deliver(a, b)
    says(b.ask("DECR", "stock"), "CONFLICT")
    await_("the request", lambda: ["n2", 0, 1] in a.call("DW.SHARES", "stock"))
    for _ in range(5):  # the last progress of b arrives, and a repeats the move until that progress is old
        clock.skip(3)
        dabbawal("merge", "shares", a.resp, "stock")
    follower.start("--primary", a.peer)
    await_("the stock", lambda: shares(b)["n2"])
    assert b.call("DECR", "stock") == 0


def links_compress_their_messages(a, b):
    link(a, b)
    a.set("large", "x" * 2_000_000)
    deliver(a, b)
    fields, = b.call("DW.LINK", "LIST")
    assert b.call("STRLEN", "large") == 2_000_000 and fields[fields.index("received_bytes") + 1] < 100_000


def a_full_disk_stops_the_link_until_there_is_space(a, b):
    if not can_mount():
        return
    with small_disk(b.dir):
        link(a, b)
        filler = fill(b.dir)

        def write_and_look():
            a.set("photo", os.urandom(1 << 20))
            return links(b)["n1"]
        stopped = eventually("the link to fail", write_and_look, lambda each: each["error"])
        assert stopped["state"] == "stopped", stopped
        says(b.await_finding("link-stopped")["what"], "this cluster cannot merge", "No space left")
        filler.unlink()
        deliver(a, b)
        b.kill()


def a_restore_of_keys_skips_what_the_rules_refuse(a, b):
    link(a, b)
    a.pipeline("SET balance 500", ("RPUSH", "balance:log", *[bytes(1 << 20)] * 5), "INCRBY stock 9", "SET tea hot")
    deliver(a, b)
    url = f"file://{a.processes.dir}/archive"
    dabbawal("backup", url, "--from", a.resp)
    a.pipeline("SET balance 0", "DEL balance:log", "SET balance:new 1", "INCRBY stock 1", "DEL tea")
    deliver(a, b)

    def restore_into(node):
        return dabbawal("restore", url, "--keys", "", "--into", node.resp, "--delete-newer", code=1)
    says(restore_into(b), "4 keys were refused", "the cluster n1", "--into its home")
    assert b.call("MGET", "balance", "tea") == ["0", "hot"]
    says(restore_into(a), "1 keys were refused", "INCRBY")
    assert a.pipeline("MGET balance balance:new stock", "LLEN balance:log") == [["500", None, "10"], 5]


use_own_mounts()
play(a_restore_repeats_no_refund, a_restore_refunds_no_confirmed_reservation,
     a_transaction_gathers_the_stock_for_all_of_its_steps,
     a_restored_home_waits_until_it_has_caught_up_or_forgotten, a_restored_cluster_does_not_wait_for_one_that_never_pulls,
     a_rebuilt_cluster_waits_for_all_that_knew_it, a_clock_that_is_ahead_deletes_nothing_elsewhere, a_buyer_waits_for_the_last_item,
     new_stock_stays_out_of_a_region_that_has_just_failed, an_old_request_takes_no_stock_to_a_region_that_is_down,
     a_request_is_served_after_its_cluster_has_gone_quiet, new_stock_stays_out_of_a_region_that_is_down,
     stock_moves_while_the_rules_of_other_keys_differ, links_compress_their_messages, a_full_disk_stops_the_link_until_there_is_space,
     a_restore_of_keys_skips_what_the_rules_refuse)
