"""Tests twins, unlinking, and the paths of a mesh.   usage: membership_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from linked import await_replies, await_stop, deliver, exchange, link, link_both_ways, links, merge_status, pull, set_up
from nodes import dabbawal
from processes import await_
from scenes import play, says


def back_up(node):
    url = f"file://{node.processes.dir}/archive"
    dabbawal("backup", url, "--from", node.resp)
    return url


def a_twin_has_no_rights_until_it_is_declared_the_replacement(a, b, twin):
    link(a, b)
    a.pipeline("SET own 500", "INCRBY stock 100")
    dabbawal("restore", back_up(a), twin.dir)
    twin.start().set("order", "kept")
    await_("the twin to hear of the original", lambda: merge_status(twin)["replaced"])
    dabbawal("link", "add", b.resp, "twin", twin.resp)
    await_stop(b, "twin", f"merge replace NODE n1 {merge_status(twin)['incarnation']}")
    deliver(b, twin)
    for key in ("own", "stock"):
        says(twin.ask("DECR", key), "knows another cluster by this name")
    assert a.call("DECR", "own") == 499 and not b.call("EXISTS", "order")
    deliver(a, b)
    dabbawal("merge", "replace", b.resp, "n1", merge_status(twin)["incarnation"])
    await_("the twin's rights", lambda: twin.ask("DECR", "own") == 498)
    await_("the original to hear of it", lambda: merge_status(a)["replaced"])
    says(a.ask("DECR", "own"), "knows another cluster by this name")
    says(dabbawal("status", a.resp, code=None), "was replaced")
    a.set("late", 1)
    await_stop(b, "n1", "another cluster has the name n1")
    await_replies([b], ["MGET order late"], [["kept", None]])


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
    says(a.restart().ask("DECR", "own"), "until its first link has caught up")
    b.start()
    assert await_("the recovery", lambda: isinstance(left := a.ask("DECR", "own"), int) and left) == 499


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


play(a_key_from_before_the_link_loses_to_its_home, a_twin_has_no_rights_until_it_is_declared_the_replacement, a_restore_from_before_the_link_does_not_count_its_stock_twice, a_trial_link_can_be_undone,
     a_cluster_that_returns_deletes_nothing_elsewhere, a_restore_does_not_wait_for_a_cluster_that_has_unlinked_the_prefix,
     a_link_does_not_link_a_stranger_at_its_address, an_empty_replacement_waits_before_its_first_link_connects, a_mesh_sends_a_change_once_and_goes_around_a_broken_link)
