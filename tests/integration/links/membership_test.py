"""Tests twins, unlinking, and the paths of a mesh.   usage: membership_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import os
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from linked import await_replies, await_stop, declare, deliver, exchange, link, link_both_ways, links, merge_status, pull, set_up
from nodes import dabbawal
from processes import await_
from scenes import play, says


def back_up(node):
    url = f"file://{node.processes.dir}/archive"
    dabbawal("backup", url, "--from", node.resp)
    return url


def a_twin_has_no_rights_until_it_is_declared_the_replacement(a, b, twin):
    link(a, b)
    a.pipeline("SET own 500", "INCRBY stock 100", "SET note 1")
    dabbawal("restore", back_up(a), twin.dir)
    twin.start().set("order", "kept")
    await_("the twin to hear of the original", lambda: merge_status(twin)["replaced"])
    dabbawal("link", "add", b.resp, "twin", twin.resp)
    await_stop(b, "twin", f"merge replace NODE n1 {merge_status(twin)['incarnation']}")
    deliver(b, twin)
    for key in ("own", "stock"):
        says(twin.ask("DECR", key), "which knew its predecessor")
    assert a.call("DECR", "own") == 499 and not b.call("EXISTS", "order")
    deliver(a, b)
    dabbawal("merge", "replace", b.resp, "n1", merge_status(twin)["incarnation"])
    await_("the twin's rights", lambda: twin.ask("DECR", "own") == 498)
    await_("the original to hear of it", lambda: merge_status(a)["replaced"])
    says(a.ask("DECR", "own"), "has accepted a replacement of this one")
    says(dabbawal("status", a.resp, code=None), "was replaced")
    for write in "SET late 1", "DEL note", "INCR count", "HSET cart tea 1":
        says(a.ask(*write.split()), "has accepted a replacement of this one")
    await_stop(b, "n1", "another cluster has the name n1")
    await_replies([b], ["MGET order late"], [["kept", None]])
    dabbawal("link", "remove", a.resp, "n2")
    dabbawal("merge", "unlink", a.resp, "", "--force")
    a.call("DW.ERASE", "KEY", "note")
    assert a.call("MGET", "note", "late") == [None, None] and a.set("late", 1)


def a_restore_from_before_the_link_does_not_count_its_stock_twice(a, b):
    set_up(a, b)
    a.call("INCRBY", "stock", 100)
    url = back_up(a)
    link_both_ways(a, b)
    shutil.rmtree(a.kill().dir)
    dabbawal("restore", url, a.dir, "--go-on")
    pull(a.start(), b)
    await_stop(b, "n1", "would count twice")
    says(a.ask("DECR", "stock"), "CONFLICT")
    assert b.call("GET", "stock") == "100"


def an_empty_replacement_waits_before_its_first_link_connects(a, b):
    link(a, b)
    a.set("own", 500)
    deliver(a, b)
    b.stop()
    shutil.rmtree(a.kill().dir)
    set_up(a)
    a.call("DW.MERGE", "REPLACE", "n1", merge_status(a)["incarnation"])
    dabbawal("link", "add", a.resp, "n2", b.resp)
    says(a.restart().ask("DECR", "own"), "until its link n2 has caught up")
    declare(a, b.start())
    assert await_payment(a, "own") == 499


def await_payment(home, key):
    return await_("the home's rights", lambda: isinstance(left := home.ask("DECR", key), int) and left)


def rebuild_home_of_two_prefixes(a, b, c):
    """`a` shares own:b with `b`, and own:c with `c`. Both are stopped. Only the link to `b` is added again."""
    set_up(a, b, c)
    for node, prefix in ((b, "own:b"), (c, "own:c")):
        dabbawal("link", "add", a.resp, node.name, node.resp, "--prefix", prefix)
        dabbawal("link", "add", node.resp, "n1", a.resp, "--prefix", prefix)
        a.set(prefix, 500)
        deliver(a, node, prefix=prefix)
        dabbawal("link", "pause", node.resp, "n1")
        node.stop()
    shutil.rmtree(a.kill().dir)
    set_up(a)
    a.call("DW.MERGE", "REPLACE", "n1", merge_status(a)["incarnation"])
    dabbawal("link", "add", a.resp, "n2", b.resp, "--prefix", "own:b")
    # It uses no right until the upkeep has listed its pullers. The same step announces its support.
    await_("the upkeep", lambda: not merge_status(a)["older_clusters"])


def accept(rebuilt, puller):
    dabbawal("link", "resume", puller.resp, declare(rebuilt, puller).name)


def accept_rebuilt_home(a, b):
    accept(a, b.start())
    assert await_payment(a, "own:b") == 499


def an_empty_replacement_waits_for_the_link_of_each_prefix(a, b, c):
    rebuild_home_of_two_prefixes(a, b, c)
    dabbawal("link", "add", a.resp, "wrong", c.resp, "--prefix", "own:c")
    accept_rebuilt_home(a, b)
    says(a.ask("DECR", "own:c"), "until its link wrong has caught up")
    dabbawal("link", "add", a.resp, "corrected", c.resp, "--prefix", "own:c")
    dabbawal("link", "remove", a.resp, "wrong")
    says(a.restart().ask("DECR", "own:c"), "until its link wrong has caught up")
    assert set(merge_status(a)["awaited"].split(",")) == {"wrong", "corrected"}
    dabbawal("merge", "stop-waiting", a.resp, "wrong")
    says(a.ask("DECR", "own:c"), "until its link corrected has caught up")
    accept(a, c.start())
    assert await_payment(a, "own:c") == 499
    await_("the end of the recovery", lambda: not merge_status(a)["recovering"])


def a_source_that_never_pulled_does_not_end_the_wait_for_another_link(a, b, c):
    set_up(a, b, c)
    pull(a, b)
    link_both_ways(a, c)
    a.pipeline(*[("SET", f"filler:{number:03}", os.urandom(1000).hex()) for number in range(500)], "SET own 500")
    deliver(a, c)
    c.stop()
    shutil.rmtree(a.kill().dir)
    set_up(a)
    a.call("DW.MERGE", "REPLACE", "n1", merge_status(a)["incarnation"])
    dabbawal("link", "add", a.resp, "n3", c.resp, "--rate", "4KiB")
    pull(a, b)
    says(a.ask("DECR", "own"), "until its link n3 has caught up")
    declare(a, c.start())
    await_("the beginning of the snapshot", lambda: a.call("EXISTS", "filler:000"))
    says(a.ask("DECR", "own"), "until its link n3 has caught up")
    dabbawal("link", "add", a.resp, "fast", c.resp)
    dabbawal("link", "remove", a.resp, "n3")
    assert await_payment(a, "own") == 499


def a_link_with_other_keys_does_not_end_the_wait_for_a_removed_one(a, b, c):
    rebuild_home_of_two_prefixes(a, b, c)
    dabbawal("link", "remove", a.resp, "n2")
    dabbawal("link", "add", a.resp, "n2", c.start().resp, "--prefix", "own:c")
    accept(a, c)
    assert await_payment(a, "own:c") == 499
    says(a.ask("DECR", "own:b"), "until its link n2 has caught up")


def a_worker_can_begin_a_recovery(a, b):
    link(a, b)
    a.pipeline(("SET", "large", "x" * 300000), "SET own 500")
    exchange(a, b)
    dabbawal("link", "pause", b.resp, "n1")
    shutil.rmtree(a.kill().dir)
    set_up(a)
    pull(a, b)
    says(a.ask("DECR", "own"), "CONFLICT")
    accept(a, b)
    assert await_payment(a, "own") == 499


def forgetting_ends_the_wait_for_a_link_that_never_connected(a, b, c):
    rebuild_home_of_two_prefixes(a, b, c)
    dabbawal("link", "add", a.resp, "n3", c.resp, "--prefix", "own:c")
    says(a.ask("DW.MERGE", "FORGET", "n4", "FORCE"), "never heard")
    dabbawal("merge", "forget", a.resp, "n3", "--force")
    assert a.call("DECR", "own:c") == -1
    says(a.ask("DECR", "own:b"), "until its link n2 has caught up")
    accept_rebuilt_home(a, b)
    await_("the end of the recovery", lambda: not merge_status(a)["recovering"])


def forgetting_ends_the_wait_of_a_replacement_without_links(a, b, c):
    rebuild_home_of_two_prefixes(a, b, c)
    dabbawal("link", "remove", a.resp, "n2")
    dabbawal("merge", "stop-waiting", a.resp, "n2")
    says(a.ask("DECR", "own:b"), "merge forget")
    dabbawal("merge", "forget", a.resp, "n2", "--force")
    assert a.call("DECR", "own:b") == -1


def a_later_link_that_returns_lost_writes_begins_another_recovery(a, b, c):
    rebuild_home_of_two_prefixes(a, b, c)
    accept_rebuilt_home(a, b)
    await_("the end of the recovery", lambda: not merge_status(a)["recovering"])
    dabbawal("link", "add", a.resp, "n3", c.start().resp, "--prefix", "own:c")
    await_("the lost write", lambda: a.call("GET", "own:c") == "500")
    says(a.ask("DECR", "own:c"), "CONFLICT")
    accept(a, c)
    assert await_payment(a, "own:c") == 499


def a_link_does_not_link_a_stranger_at_its_address(a, b):
    link(a, b, rules={})
    shutil.rmtree(a.kill().dir)
    a.start()
    await_stop(b, "n1", "another cluster")
    dabbawal("merge", "name", a.resp, "n1")
    deliver(a, b)


def a_trial_link_can_be_undone(live, trial):
    set_up(live, trial, rules={})
    live.set("visits", 1)
    pull(trial, live)
    says(live.ask("INCR", "visits"), "linked")
    says(dabbawal("merge", "unlink", live.resp, "visits", code=1), "Unlink all of it")
    says(dabbawal("merge", "unlink", trial.resp, "", code=1), "remove it first")
    dabbawal("merge", "unlink", live.resp, "")
    await_stop(trial, "n1", "has unlinked")
    assert live.kill().start().pipeline("INCR visits", "LPUSH jobs 1") == [2, 1]
    says(dabbawal("link", "add", live.resp, "n2", trial.resp, code=1), "merge relink")
    dabbawal("merge", "name", live.resp, "renamed")


def relink(node, *words):
    await_("the deletion of the records", lambda: node.ask("DW.MERGE", "RELINK", *words) == "OK")


def a_cluster_that_returns_sells_only_when_all_have_returned_its_sales(a, b, c):
    """Only `c` has the last sale of `a`, which has deleted its own record."""
    link(a, b, c)
    link_both_ways(b, c)
    b.call("DW.LINK", "PAUSE", "n3")
    a.call("INCRBY", "stock", 3)
    deliver(a, b)
    b.call("DW.LINK", "PAUSE", "n1")
    assert a.call("DECR", "stock") == 2
    deliver(a, c)
    c.stop()
    for name in ("n2", "n3"):
        a.call("DW.LINK", "REMOVE", name)
    a.pipeline(("DW.MERGE", "UNLINK", "", "FORCE"), "DEL stock")
    relink(a, "", "FORCE")
    b.call("DW.LINK", "RESUME", "n1")
    pull(a, b)
    exchange(a, b)
    await_("the wait for the stopped cluster", lambda: "the cluster n3" in a.ask("DECR", "stock"))
    b.call("DW.LINK", "RESUME", "n3")
    c.start()
    assert await_("the next sale", lambda: isinstance(left := a.ask("DECR", "stock"), int) and left) == 1


def a_cluster_that_returns_deletes_nothing_elsewhere(a, b):
    """The clusters keep sharing another prefix, on which b hears that a has left."""
    set_up(a, b, rules={"x:count": "counter"})
    for node, source in ((a, b), (b, a)):
        for prefix in ("x:", "tick"):
            dabbawal("link", "add", node.resp, prefix[0], source.resp, "--prefix", prefix)
    a.pipeline("SET x:own 1", "INCRBY x:count 5")
    b.set("x:other", 1)
    await_replies((a, b), ["MGET x:own x:other x:count"], [["1", "1", "5"]])
    dabbawal("link", "remove", a.resp, "x")
    dabbawal("merge", "unlink", a.resp, "x:")
    a.pipeline("DEL x:own x:other x:count", "SET x:new 1")
    exchange(a, b)
    says(dabbawal("merge", "relink", a.resp, "x:", code=1), "count twice")
    incarnation = merge_status(a)["incarnation"]
    relink(a, "x:", "FORCE")
    assert merge_status(a)["incarnation"] == incarnation
    dabbawal("link", "add", a.resp, "x", b.resp, "--prefix", "x:")
    await_replies((a, b), ["MGET x:own x:other x:count x:new"], [["1", "1", "5", "1"]])


def a_restore_does_not_wait_for_a_cluster_that_has_unlinked_the_prefix(a, b):
    set_up(a, b, rules={"x:own": "home:n2"})
    for node, source in ((a, b), (b, a)):
        for prefix in ("x:", "tick"):
            dabbawal("link", "add", node.resp, prefix[0], source.resp, "--prefix", prefix)
        deliver(source, node, prefix="x:")
    for node in (a, b):
        dabbawal("link", "remove", node.resp, "x")
    dabbawal("merge", "unlink", a.resp, "x:")
    url = back_up(b)
    shutil.rmtree(b.kill().dir)
    dabbawal("restore", url, b.dir, "--go-on")
    b.start()
    await_("the recovery", lambda: b.ask("INCR", "x:own") == 1)


def a_mesh_sends_a_change_once_and_goes_around_a_broken_link(a, b, c):
    def relayed_of(count):
        before = links(c)["n2"]["received_changes"]
        a.pipeline(*[("SET", f"key:{n}", n) for n in range(count)])
        deliver(a, b, c)
        deliver(b, c)
        return links(c)["n2"]["received_changes"] - before

    link(a, b, c)
    link_both_ways(b, c)
    await_("b to leave out what a sends to c", lambda: relayed_of(2000) < 10)
    c.call("DW.LINK", "PAUSE", "n1")
    assert relayed_of(100) >= 100


def a_key_from_before_the_link_loses_to_its_home(a, b, c):
    link(a, c)
    a.pipeline("RPUSH own:jobs new", "SET own:name home")
    set_up(b, rules={})
    b.pipeline("RPUSH own:jobs done", "SET own:name other", "SET own:extra kept")
    dabbawal("link", "join", b.resp, b.name, a.resp)
    await_replies((a, b, c), ["LRANGE own:jobs 0 -1", "MGET own:name own:extra"], [["new"], ["home", "kept"]])


play(a_cluster_that_returns_sells_only_when_all_have_returned_its_sales, forgetting_ends_the_wait_of_a_replacement_without_links,
     an_empty_replacement_waits_for_the_link_of_each_prefix, forgetting_ends_the_wait_for_a_link_that_never_connected,
     a_link_with_other_keys_does_not_end_the_wait_for_a_removed_one, a_worker_can_begin_a_recovery,
     a_later_link_that_returns_lost_writes_begins_another_recovery, a_source_that_never_pulled_does_not_end_the_wait_for_another_link,
     a_key_from_before_the_link_loses_to_its_home, a_twin_has_no_rights_until_it_is_declared_the_replacement, a_restore_from_before_the_link_does_not_count_its_stock_twice, a_trial_link_can_be_undone,
     a_cluster_that_returns_deletes_nothing_elsewhere, a_restore_does_not_wait_for_a_cluster_that_has_unlinked_the_prefix,
     a_link_does_not_link_a_stranger_at_its_address, an_empty_replacement_waits_before_its_first_link_connects, a_mesh_sends_a_change_once_and_goes_around_a_broken_link)
