"""Tests changes of merge rules in linked clusters.   usage: rule_changes_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import pathlib
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
sys.path.insert(0, f"{sys.argv[1]}/tests/integration/erasure")
import clock
from markers import deliver, pass_tolerance, pull, start_named
from nodes import dabbawal, faked_clock
from processes import await_, eventually
from scenes import PASSWORD, add_user, play, says


def await_link(node, state):
    node.await_status(f"the link to be {state}", lambda status: status["multi_primary"]["links"][0]["state"] == state)


def link(a, b):
    start_named(a, b)
    for node, source in ((a, b), (b, a)):
        pull(node, source)
        await_link(node, "streaming")


def set_rule(node, *words, code=0):
    return dabbawal("merge", "set", node.resp, *words, code=code)


def await_replies(nodes, commands, expected):
    eventually("the merged keys", lambda: [node.pipeline(*commands) for node in nodes], lambda replies: replies == [expected] * len(nodes))


def a_disagreement_holds_back_only_its_prefix(a, b):
    link(a, b)
    set_rule(a, "likes:", "counter")
    a.pipeline("INCRBY likes:1 5", "EXPIRE likes:1 9999")
    deliver(a, b)
    b.set("likes:1", 100)
    deliver(b, a)
    deliver(a, b.kill().start())
    await_link(b, "stopped")
    assert [node.call("GET", "likes:1") for node in (a, b)] == ["5", "100"]
    set_rule(b, "likes:", "counter")
    await_replies((a, b), ["GET likes:1", "TTL likes:1"], ["105", -1])
    await_link(b, "streaming")


def a_snapshot_brings_the_keys_whose_rules_agree(a, b):
    link(a, b)
    a.set("likes:old", 1)
    deliver(a, b)
    b.stop()
    set_rule(a, "likes:", "counter")
    a.pipeline(*[f"INCR likes:{n}" for n in range(600)], "SET order 1")
    b.env = faked_clock(FAKETIME="+8d")  # its position is too old
    b.start()
    await_replies([b], ["GET order"], ["1"])
    a.set("order", 2)
    await_replies([b], ["MGET order likes:1 likes:old"], [["2", None, "1"]])
    await_link(b, "stopped")
    set_rule(b, "likes:", "counter")
    await_replies((a, b), ["MGET likes:1 likes:599 likes:old"], [["1", "1", "1"]])


def deleting_the_keys_ends_a_disagreement_about_their_type(a, b):
    link(a, b)
    set_rule(a, "cart:", "hash")
    a.call("HSET", "cart:1", "tea", 1)
    b.pipeline("SET cart:1 text", "SELECT 3", "SET cart:2 text")
    says(set_rule(b, "cart:", "hash", code=1), '"cart:1" in database 0')
    b.call("DEL", "cart:1")
    says(set_rule(b, "cart:", "hash", code=1), '"cart:2" in database 3')
    b.pipeline("SELECT 3", "DEL cart:2")
    set_rule(b, "cart:", "hash")
    b.call("HSET", "cart:1", "rice", 2)
    await_replies((a, b), ["HMGET cart:1 tea rice", "SELECT 3", "DBSIZE"], [["1", "2"], "OK", 0])


@clock.controlled()
def an_old_conflict_does_not_delete_a_key_of_the_new_type(a, b):
    link(a, b)
    a.set("cart:1", "first")
    deliver(a, b)
    dabbawal("link", "pause", b.resp, a.name)
    dabbawal("link", "pause", a.resp, b.name)
    a.set("cart:1", "loses")
    pass_tolerance()
    b.call("DEL", "cart:1")
    dabbawal("link", "resume", a.resp, b.name)
    deliver(b, a)
    set_rule(a, "cart:", "hash")
    a.call("HSET", "cart:1", "tea", 1)
    b.pipeline("SET cart:1 again", "DEL cart:1")
    set_rule(b, "cart:", "hash")
    b.call("HSET", "cart:1", "rice", 2)
    dabbawal("link", "resume", b.resp, a.name)
    await_replies((a, b), ["HMGET cart:1 tea rice"], [["1", "2"]])


def one_command_changes_all_clusters_or_none(a, b):
    link(a, b)
    dabbawal("link", "pause", a.resp, b.name)
    b.set("likes:1", "many")
    add_user(b, "root")
    b.login = "root", PASSWORD
    login = pathlib.Path("login")
    login.mkdir()
    for name, text in zip(("user", "password"), b.login, strict=True):
        (login / name).touch(0o600)
        (login / name).write_text(text)
    for other, reason in ((b.resp, "NOAUTH"), (f"{b.resp}=missing", "login directory"), (f"{b.resp}=login", "cannot merge it")):
        says(set_rule(a, "likes:", "counter", "--also", other, code=1), "no cluster was changed", reason)
    b.set("likes:1", 1)
    set_rule(a, "likes:", "counter", "--also", f"{b.resp}=login", "--dry-run")
    assert a.call("DW.MERGE", "LIST") == b.call("DW.MERGE", "LIST") == []
    set_rule(a, "likes:", "counter", "--also", f"{b.resp}=login")
    assert [node.call("INCR", "likes:1") for node in (b, a)] == [2, 1]


def a_home_must_be_a_known_cluster(a, b):
    link(a, b)
    set_rule(a, "balance:", "home:n1", "--also", b.resp)
    for prefix in ("balance:", "new:"):
        says(set_rule(a, prefix, "home:n22", code=1), "knows no cluster named n22")
    set_rule(a, "new:", "home:n3", "--also", b.resp, "--force")
    set_rule(a, "balance:", "home:n2")
    await_("the move", lambda: b.ask("INCR", "balance:1") == 1)


play(a_disagreement_holds_back_only_its_prefix, a_snapshot_brings_the_keys_whose_rules_agree,
     deleting_the_keys_ends_a_disagreement_about_their_type,
     one_command_changes_all_clusters_or_none, an_old_conflict_does_not_delete_a_key_of_the_new_type, a_home_must_be_a_known_cluster)
