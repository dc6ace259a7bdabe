"""Tests that only one incarnation of a cluster pays and sells.   usage: incarnations_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import os
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from linked import (await_disconnected, await_recovery, await_replies, await_stop, back_up, declare, deliver, exchange, findings,
                    link, link_both_ways, links, merge_status, pull, set_up)
from nodes import dabbawal
from processes import await_
from scenes import play, says

REPLACED = "has accepted a replacement of this one"
UNCONFIRMED = "confirms that this one was not replaced"
SPENDING = ("DECRBY own 400", "DECRBY stock 1")


def assert_refused(node, reason, commands=SPENDING):
    for command in commands:
        says(node.ask(*command.split()), "CONFLICT", reason)


def open_shop(a, b):
    link(a, b)
    a.pipeline("SET own 500", "INCRBY stock 100")
    exchange(a, b)


def await_payment(home):
    return await_("the home's rights", lambda: isinstance(left := home.ask("DECRBY", "own", 400), int) and left)


# ---- at the addresses of the original

def try_in_place_of_original(a, b, start_other):
    """The original waits in another directory meanwhile. It then pays although `b` is down."""
    os.rename(a.stop().dir, "original")
    start_other()
    a.set("test", "data")
    await_stop(b, "n1", f"merge replace NODE n1 {merge_status(a)['incarnation']}")
    deliver(b, a)
    assert_refused(a, "which knew its predecessor")
    b.stop()
    shutil.rmtree(a.kill().dir)
    os.rename("original", a.dir)
    assert a.start().call("DECRBY", "own", 400) == 100
    await_replies([b.start()], ["MGET own test"], [["100", None]])


def a_restored_test_copy_does_not_take_the_place_of_its_original(a, b):
    open_shop(a, b)
    dabbawal("backup", url := f"file://{a.processes.dir}/archive", "--from", a.resp)
    try_in_place_of_original(a, b, lambda: (dabbawal("restore", url, a.dir, "--go-on"), a.start()))


def a_copied_directory_does_not_take_the_place_of_its_original(a, b):
    open_shop(a, b)
    try_in_place_of_original(a, b, lambda: (shutil.copytree("original", a.dir), a.start()))


def an_empty_cluster_does_not_take_the_place_of_its_original(a, b):
    open_shop(a, b)
    try_in_place_of_original(a, b, lambda: (set_up(a), pull(a, b)))


def link_replace_accepts_a_restore_at_the_same_addresses(a, b):
    open_shop(a, b)
    back_up(a)(declares=False).set("order", "kept")
    await_stop(b, "n1", "another cluster has the name")
    says(dabbawal("link", "replace", a.resp, "n1", b.resp), "ready for clients")
    assert a.call("DECRBY", "own", 400) == 100
    await_replies([b], ["MGET own order"], [["100", "kept"]])


def a_cluster_without_rights_needs_no_declaration(a, b):
    link(a, b, rules={"count": "counter", "own": "home:n2"})
    deliver(back_up(a)(declares=False), b)
    await_recovery(a)


def a_home_that_the_backup_lacks_needs_the_declaration(a, b):
    link(a, b, rules={})
    restore = back_up(a)
    dabbawal("merge", "set", a.resp, "own", "home:n1", "--also", b.resp)
    restore(declares=False)
    await_stop(b, "n1", "another cluster has the name")


def a_right_that_the_puller_does_not_share_needs_the_declaration(a, b):
    """`b` would pass its acceptance on to the clusters that share the stock."""
    set_up(a, rules={"stock": "bounded"})
    set_up(b, rules={})
    dabbawal("link", "add", a.resp, "shop", "127.0.0.1:1", "--prefix", "stock")
    dabbawal("link", "add", b.resp, "n1", a.resp, "--prefix", "tick")
    deliver(a, b)
    back_up(a)(declares=False)
    await_stop(b, "n1", "another cluster has the name")


def a_cluster_that_knows_of_no_rights_does_not_accept_for_the_others(a, b, c):
    set_up(a, c, rules={"own": "home:n1"})
    set_up(b, rules={})
    for node, source, prefix in ((b, a, "tick"), (c, b, "tick"), (c, a, "own")):
        dabbawal("link", "add", node.resp, source.name, source.resp, "--prefix", prefix)
        deliver(source, node, prefix=prefix)
    shutil.rmtree(a.kill().dir)
    set_up(a, rules={})
    for _ in range(2):  # the progress follows the writes
        deliver(a, b, c)
    a.call("DW.MERGE", "SET", "own", "home:n1")
    await_stop(c, "n1", "another cluster has the name")
    deliver(declare(a, b), b, c)
    await_("the link", lambda: links(c)["n1"]["state"] == "streaming")


def a_region_joins_after_a_restore_that_needed_no_declaration(a, b, c):
    link(a, b, rules={"count": "counter"})
    await_recovery(back_up(a)(declares=False))
    exchange(a, b)
    dabbawal("merge", "set", a.resp, "stock", "bounded", "--also", b.resp)
    says(dabbawal("link", "join", c.start().resp, "n3", a.resp, b.resp, "--timeout", "50s"), "ready for clients")


def force_promotion(old, new):
    new.follows = old
    new.start().await_lsn("applied_lsn", old.set("last", 1))
    old.kill()
    dabbawal("promote", new.resp, "--force", "--timeout", "30s")
    assert new.status()["history"]["gap"] == "forced"


def link_with_successors(a, b, *successors):
    set_up(a, b)
    pull(a, b)
    dabbawal("link", "add", b.resp, "n1", ",".join(node.address for node in (a, *successors)))
    a.set("own", 500)
    exchange(a, b)


def forced_promotions_need_no_declaration(a, b, second, third):
    link_with_successors(a, b, second, third)
    dabbawal("link", "pause", b.resp, "n1")
    force_promotion(a, second)
    force_promotion(second, third)
    dabbawal("link", "resume", b.resp, "n1")
    assert await_payment(third) == 100


def a_forced_promotion_stops_no_key_that_was_never_linked(a, second):
    set_up(a)
    force_promotion(a, second)
    assert second.call("INCR", "own") == 1


def a_forced_promotion_does_not_hide_a_restore(a, b, second):
    link_with_successors(a, b, second)
    dabbawal("link", "pause", b.resp, "n1")
    force_promotion(back_up(a)(declares=False), second)
    dabbawal("link", "resume", b.resp, "n1")
    await_stop(b, "n1", "another cluster has the name")


# ---- the original returns

def replace(old, new, restore, *others):
    restore(new)
    await_disconnected(old.stop(), *others[:1])
    dabbawal("link", "replace", new.resp, "n1", *(node.resp for node in others))
    assert await_payment(new) == 100


def a_replaced_cluster_that_returns_pays_nothing_while_its_link_catches_up(a, b, c, new):
    """In this ring, the source of `a` has never pulled from it."""
    set_up(a, b, c)
    pull(b, a), pull(c, b), pull(a, c)
    a.pipeline("SET own 500", "INCRBY stock 100")
    deliver(a, c)
    restore = back_up(a)
    dabbawal("link", "remove", a.resp, "n3")
    dabbawal("link", "add", a.resp, "n3", c.resp, "--rate", "4KiB")
    deliver(c, a)
    replace(a, new, restore, b, c)
    c.pipeline(*[("SET", f"backlog:{number}", os.urandom(1000).hex()) for number in range(1000)])
    assert_refused(a.start(), REPLACED)
    c.stop()
    assert_refused(a.kill().start(), REPLACED)
    dabbawal("merge", "forget", a.resp, "n3", "--force")
    await_payment(a)


def a_replaced_cluster_that_returns_pays_nothing_while_a_rule_differs(a, b, new):
    open_shop(a, b)
    replace(a, new, back_up(a), b)
    dabbawal("merge", "set", b.resp, "views", "counter", "--also", new.resp)
    await_stop(a.start(), "n2", "views")
    await_("the notice", lambda: merge_status(a)["replaced"])
    assert_refused(a, REPLACED)


@clock.controlled()
def a_write_that_cannot_wait_for_the_first_link_is_refused(a, b):
    open_shop(a, b)
    b.stop()
    large = ("MSET", *(word for number in range(5000) for word in (f"other:{number}", 1)), "own", 0)  # it moves to a worker
    with clock.slowed(10):
        says(a.restart().ask(*large), "TIMEOUT", "2 seconds for a link")
    assert a.call("DECRBY", "own", 400) == 100


@clock.controlled()
def a_replaced_cluster_that_returns_confirms_no_reservation(a, b, new):
    open_shop(a, b)
    reservation = a.call("DW.TOKEN")
    a.call("DW.RESERVE", reservation, "own", 1, 3600000)
    a.call("INCR", "own")
    exchange(a, b)
    replace(a, new, back_up(a), b)
    b.freeze()
    with clock.slowed(10), a.start().connect() as client:
        client.send(("DW.CONFIRM", reservation))
        a.set("later", 1)  # the confirmation has reached the log leader by now
        b.thaw()
        says(client.raw().decode(), REPLACED)


def confirm_starts(*nodes):
    for node in nodes:
        dabbawal("merge", "confirm-starts", node.resp, "on")


def a_replaced_cluster_that_confirms_starts_pays_nothing_alone(a, b, new):
    confirm_starts(*(node.start() for node in (a, b)))
    open_shop(a, b)
    reservation = a.call("DW.TOKEN")
    a.call("DW.RESERVE", reservation, "stock", 1, 3600000)
    a.pipeline("MULTI", "SET own:order 1", ("DW.PREPARE", transaction := a.call("DW.TOKEN"), "ACCEPTRISK"))
    a.stop()
    await_disconnected(a, b)
    dabbawal("link", "replace", new.start().resp, "n1", b.resp)
    assert merge_status(new)["confirms_starts"] and await_payment(new) == 100
    b.stop()
    assert_refused(a.start(), UNCONFIRMED, (*SPENDING, f"DW.CONFIRM {reservation}"))
    says(a.ask("MSET", *(word for number in range(5000) for word in (f"other:{number}", 1)), "own", 0), UNCONFIRMED)
    says(a.ask("DW.COMMIT", transaction, "ACCEPTRISK"), "TIMEOUT", UNCONFIRMED)
    assert a.call("INCR", "count") == 1
    b.start()
    await_("the notice", lambda: merge_status(a)["replaced"])
    dabbawal("merge", "stop-waiting", a.resp, "n1")
    assert_refused(a, REPLACED)


def a_replaced_source_that_confirms_starts_pays_nothing(a, b, new):
    set_up(a, b)
    confirm_starts(a)
    a.set("own", 500)
    pull(b, a)
    assert a.restart().call("DECRBY", "own", 0) == 500  # its puller confirms the start
    replace(a, new, back_up(a), b)
    assert_refused(a.start(), UNCONFIRMED, SPENDING[:1])


def two_replaced_clusters_do_not_confirm_each_other(a, b, c, new):
    set_up(a, b, c)
    for pair in ((a, b), (a, c), (b, c)):
        link_both_ways(*pair)
    confirm_starts(a)
    a.set("own", 500)
    exchange(a, c)
    b.stop()
    await_disconnected(a.stop(), c)
    dabbawal("merge", "forget", c.resp, "n2", "--force")
    dabbawal("link", "remove", c.resp, "n2")
    dabbawal("link", "replace", new.start().resp, "n1", c.resp)
    assert await_payment(new) == 100
    c.stop(), new.stop()
    deliver(a.start(), b.start())
    assert_refused(a, f"n3 {UNCONFIRMED}", SPENDING[:1])


def the_pullers_or_the_operator_confirm_a_start(a, b, c):
    link(a, b, c)
    confirm_starts(a)
    dabbawal("link", "remove", a.resp, "n2")
    a.pipeline("MULTI", "SET own:order 1", ("DW.PREPARE", transaction := a.call("DW.TOKEN"), "ACCEPTRISK"))
    assert a.restart().call("INCR", "own") == 1
    b.stop(), c.stop()
    assert a.call("INCR", "own") == 2 and not merge_status(a)["recovering"]
    says(a.kill().start().ask("DW.COMMIT", transaction, "ACCEPTRISK"), UNCONFIRMED)
    assert sorted(merge_status(a)["awaited"].split(",")) == ["n2", "n3"]
    says(findings(a), "link-recovery", "confirm its start")
    dabbawal("merge", "stop-waiting", a.resp, "n3")
    assert_refused(a, f"n2 {UNCONFIRMED}", SPENDING[:1])
    dabbawal("merge", "stop-waiting", a.resp, "n1")
    a.call("DW.COMMIT", transaction, "ACCEPTRISK")
    assert a.pipeline("INCR own", "GET own:order") == [3, "1"]
    assert sorted(merge_status(a.restart())["awaited"].split(",")) == ["n2", "n3"]
    says(dabbawal("merge", "confirm-starts", a.resp, "no", code=None), "on or off")
    dabbawal("merge", "confirm-starts", a.resp, "off")
    assert a.call("INCR", "own") == 4


def a_former_puller_confirms_a_start_through_a_hub(a, b, c):
    link(b, a, c)
    pull(c, a)
    confirm_starts(a)
    dabbawal("link", "remove", c.resp, "n1")
    assert a.restart().call("INCR", "own") == 1


def a_puller_of_other_keys_is_not_awaited(a, b):
    set_up(a, b)
    confirm_starts(a)
    dabbawal("link", "add", b.resp, "n1", a.resp, "--prefix", "tick")
    dabbawal("link", "add", a.resp, "shop", "127.0.0.1:1", "--prefix", "stock")
    deliver(a, b)
    b.stop()
    assert not merge_status(a.restart())["recovering"]


def a_start_is_confirmed_only_for_the_keys_that_a_cluster_shares(a, b, c):
    set_up(a, b, c, rules={"own": "home:n1"})
    confirm_starts(a)
    for other, prefix in ((b, "own:b"), (c, "own:c")):
        for node, source in ((a, other), (other, a)):
            dabbawal("link", "add", node.resp, source.name, source.resp, "--prefix", "tick", "--prefix", prefix)
        exchange(a, other)
    c.stop()
    assert a.restart().pipeline("INCR own:b", "INCR own:local") == [1, 1]
    assert_refused(a, UNCONFIRMED, ["INCR own:c"])
    dabbawal("merge", "forget", a.resp, "n3")
    await_("the rights", lambda: a.ask("INCR", "own:c") == 1)


# ---- data from before the link

def lose_the_link(a, b):
    set_up(a, b, rules={"own": "home:n1", "own:free": "lww", "stock": "bounded", "theirs": "home:n2"})
    a.pipeline("SET own 500", "INCRBY stock 100", "RPUSH own:jobs 1")
    restore = back_up(a)
    link_both_ways(a, b)
    assert await_payment(a) == 100
    deliver(a, b)
    b.stop()
    return restore(declares=False)


def a_backup_from_before_the_link_pays_nothing(a, b):
    writes = (*SPENDING, "SET own 1", "GETDEL own", "LPOP own:jobs", "RENAME own other", "MSET other 1 theirs 1", "INCRBYFLOAT own -1")
    assert_refused(lose_the_link(a, b), "merge stop-waiting NODE n1", writes)
    assert_refused(a.kill().start(), "not linked yet", writes)
    assert a.pipeline("GET own", "INCR own:free", "INCR other") == ["500", 1, 1]
    assert merge_status(a)["awaited"] == "n1"
    says(findings(a), "link-recovery", "this cluster itself")
    a.call("DW.MERGE", "SET", "own:longer", "home:n1")
    assert_refused(a, "not linked yet", ["INCR own:longer"])
    dabbawal("link", "add", a.resp, "n2", b.resp)
    assert_refused(a, "not linked yet")
    dabbawal("link", "remove", a.resp, "n2")
    assert_refused(a, "not linked yet")


def only_force_accepts_a_backup_from_before_the_link(a, b):
    declare(lose_the_link(a, b), b.start())
    pull(a, b)
    await_stop(b, "n1", "would count twice")
    deliver(b, a)
    assert_refused(a, "start empty")
    await_stop(b.restart(), "n1", "would count twice")
    assert b.pipeline("GET own", "GET stock") == ["100", "100"]
    says(dabbawal("link", "replace", a.resp, "n1", b.resp, code=1), "would count twice")
    says(dabbawal("link", "replace", a.resp, "n1", b.resp, "--force"), "ready for clients")
    await_replies((a, b), ["GET stock"], ["200"])


def a_backup_from_before_the_link_of_some_keys_protects_only_those(a, b):
    set_up(a, b)
    for node, source in ((a, b), (b, a)):
        dabbawal("link", "add", node.resp, source.name, source.resp, "--prefix", "tick", "--prefix", "own:linked")
    exchange(a, b)
    back_up(a)()
    await_("the rights to the linked keys", lambda: a.ask("INCR", "own:linked") == 1)
    assert_refused(a, "not linked yet")
    says(findings(a), "link-recovery")
    says(dabbawal("link", "replace", a.resp, "n1", b.resp), "ready for clients")
    assert a.call("INCR", "own") == 1


def a_cluster_whose_stock_would_count_twice_spends_no_other_key(a, b):
    """It could not send the payment, which would be lost when it is replaced."""
    set_up(a, b)
    a.pipeline("SET own 500", "INCRBY stock 100")
    for node, source in ((a, b), (b, a)):
        dabbawal("link", "add", node.resp, source.name, source.resp, "--prefix", "tick", "--prefix", "own")
    exchange(a, b)
    back_up(a)()
    assert await_payment(a) == 100
    dabbawal("link", "add", b.resp, "stock", a.resp, "--prefix", "stock")
    await_stop(b, "stock", "would count twice")
    assert_refused(a, "start empty")


def a_backup_from_before_a_second_link_of_the_keys_pays_nothing(a, b):
    set_up(a, b)
    pull(b, a)
    b.stop()
    a.call("DW.MERGE", "UNLINK", "", "FORCE")
    assert back_up(a)().call("INCR", "own") == 1
    await_("the deletion of the records", lambda: a.ask("DW.MERGE", "RELINK", "", "FORCE") == "OK")
    assert a.call("INCR", "own") == 2
    assert_refused(back_up(a)(), "not linked yet")


def a_reservation_is_not_confirmed_before_the_recovery(a, b):
    """A lost write may have cancelled it, and another one may have sold its stock."""
    set_up(a, b)
    reservation = a.call("DW.TOKEN")
    a.pipeline("INCRBY stock 100", ("DW.RESERVE", reservation, "stock", 100, 3600000))
    early = back_up(a)
    link_both_ways(a, b)
    late = back_up(a, "late")
    b.stop()
    says(early().ask("DW.CONFIRM", reservation), "not linked yet")
    says(late().ask("DW.CONFIRM", reservation), "cannot confirm a reservation")


def a_cluster_that_was_never_linked_goes_on_when_the_operator_says_so(a):
    set_up(a)
    a.set("own", 500)
    says(dabbawal("merge", "stop-waiting", a.resp, "n1", code=1), "nothing was done")
    assert_refused(back_up(a)(), "not linked yet")
    a.call("DW.MERGE", "REMOVE", "stock")
    assert a.call("DECR", "stock") == -1
    dabbawal("merge", "stop-waiting", a.resp, "n1")
    assert a.kill().start().call("DECRBY", "own", 400) == 100
    assert not merge_status(a)["recovering"]
    assert_refused(back_up(a)(), "not linked yet", SPENDING[:1])


def a_first_link_ends_the_wait_of_a_restored_cluster_without_such_keys(a, b):
    set_up(a, b)
    link_both_ways(back_up(a)(), b)
    await_recovery(a)
    assert a.call("INCR", "own") == 1


def a_restored_cluster_that_was_never_linked_can_join(a, b):
    set_up(a, b)
    a.set("own", 500)
    says(dabbawal("link", "join", back_up(a)().resp, "n1", b.resp, "--prefix", ""), "ready for clients")
    assert a.call("DECRBY", "own", 400) == 100


def another_gap_does_not_hide_stock_that_would_count_twice(a, b, second):
    pull(lose_the_link(a, b), b.start())
    force_promotion(a, second)
    says(dabbawal("link", "replace", second.resp, "n1", b.resp, code=1), "would count twice")
    dabbawal("link", "add", b.resp, "second", declare(second, b).resp)
    await_stop(b, "second", "would count twice")


def a_source_that_never_pulled_does_not_hide_stock_that_would_count_twice(a, b, c):
    set_up(a, b, c)
    a.call("INCRBY", "stock", 100)
    restore = back_up(a)
    pull(b, a)
    b.stop()
    pull(restore(), c)
    deliver(c, a)  # the progress follows the writes
    assert_refused(a, "start empty")
    declare(a, b.start())
    await_stop(b.restart(), "n1", "would count twice")
    assert b.call("GET", "stock") == "100"


play(a_restored_test_copy_does_not_take_the_place_of_its_original, a_copied_directory_does_not_take_the_place_of_its_original,
     an_empty_cluster_does_not_take_the_place_of_its_original, link_replace_accepts_a_restore_at_the_same_addresses,
     a_cluster_without_rights_needs_no_declaration, a_home_that_the_backup_lacks_needs_the_declaration,
     a_right_that_the_puller_does_not_share_needs_the_declaration, a_cluster_that_knows_of_no_rights_does_not_accept_for_the_others,
     a_region_joins_after_a_restore_that_needed_no_declaration, forced_promotions_need_no_declaration,
     a_forced_promotion_stops_no_key_that_was_never_linked, a_forced_promotion_does_not_hide_a_restore,
     a_replaced_cluster_that_returns_pays_nothing_while_its_link_catches_up,
     a_replaced_cluster_that_returns_pays_nothing_while_a_rule_differs, a_write_that_cannot_wait_for_the_first_link_is_refused,
     a_replaced_cluster_that_returns_confirms_no_reservation, a_backup_from_before_the_link_pays_nothing,
     a_replaced_cluster_that_confirms_starts_pays_nothing_alone, a_replaced_source_that_confirms_starts_pays_nothing,
     two_replaced_clusters_do_not_confirm_each_other, the_pullers_or_the_operator_confirm_a_start, a_start_is_confirmed_only_for_the_keys_that_a_cluster_shares,
     a_former_puller_confirms_a_start_through_a_hub, a_puller_of_other_keys_is_not_awaited,
     only_force_accepts_a_backup_from_before_the_link, a_backup_from_before_the_link_of_some_keys_protects_only_those,
     a_cluster_whose_stock_would_count_twice_spends_no_other_key, a_backup_from_before_a_second_link_of_the_keys_pays_nothing,
     a_reservation_is_not_confirmed_before_the_recovery, a_cluster_that_was_never_linked_goes_on_when_the_operator_says_so,
     a_first_link_ends_the_wait_of_a_restored_cluster_without_such_keys, a_restored_cluster_that_was_never_linked_can_join,
     another_gap_does_not_hide_stock_that_would_count_twice, a_source_that_never_pulled_does_not_hide_stock_that_would_count_twice)
