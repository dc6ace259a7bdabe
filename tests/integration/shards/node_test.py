"""Tests DW.SHARD, what a node learns about the other shards, and how it reports that.   usage: node_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import pathlib
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, dabbawal
from processes import await_, eventually
from scenes import PASSWORD, add_user, doctor, has_lua, play, says
from shard_cluster import SLOTS, Shard, Shards


def threads(node):
    return {path.read_text().strip() for path in pathlib.Path(f"/proc/{node.process.pid}/task").glob("*/comm")}


def bad_input_is_refused_and_changes_are_audited(processes):
    shards = Shards(processes, users=True)
    a = shards.cluster("a")
    assert [a.call("DW.SHARD", word) for word in ("MAP", "STATUS", "POLL")] == [None] * 3 and a.primary.status()["sharding"] is None
    assert not any("shard" in name for name in threads(a.primary))
    for words, error in (("INIT a/b 127.0.0.1:1", "name"), ("INIT a 127.0.0.1", "port"), ("INIT a 127.0.0.1:1 USER", "syntax"),
                         ("INIT a 127.0.0.1:1 RATE 1", "syntax"), ("INIT a 127.0.0.1:1 CREDENTIALS ../x", "credentials"),
                         ("JOIN a 127.0.0.1:1 nonsense", "shard map"), ("PLAN 16384", "slot"), ("PLAN 1 RATE -1", "RATE"),
                         ("PLAN 1", "not a shard"), ("LEAVE NOW", "syntax"), ("NOTICE x", "shard map"), ("SERVE", "not a shard"),
                         (f"LEARN{' x' * 129}", "at most 128")):
        says(a.ask("DW.SHARD", *words.split()), "ERR", error)
    shards.enroll(a)
    add_user(a.primary, "app", "-@all", "+get", "~*")
    with a.primary.connect(login=("app", PASSWORD)) as app:
        assert app.send(("DW.SHARD", "MAP")).reply(binary=True) == a.map()
        says(eventually("a reply to a poll", lambda: app.ask("DW.SHARD", "POLL"), lambda text: "LOADING" not in text), "shard:a\n", "users:0\n")
        for words in "STATUS", "PLAN 1", "SERVE", "LEAVE FORCE":
            says(app.ask("DW.SHARD", *words.split()), "NOPERM")
    add_user(a.primary, "writer", "+@all", "-@link", "~*")
    add_user(a.primary, "puller", "-@all", "+@link", "+@read", "~*")
    dabbawal("user", "add", a.addresses, "shards", "link,read,write", "--new-password-file", "/dev/stdin", stdin=PASSWORD,
             env={"DABBAWAL_USER": a.primary.login[0], "DABBAWAL_PASSWORD": a.primary.login[1]})
    for user, reply in ("writer", "NOPERM"), ("puller", "NOPERM"), ("shards", "OK"):
        with a.primary.connect(login=(user, PASSWORD)) as client:
            says(client.ask("DW.SHARD", "NOTICE", a.map()), reply)
    assert a.status()["confirmed"]
    assert "users:0\n" not in a.call("DW.SHARD", "POLL")
    a.call("DW.SHARD", "LEARN", a.map())
    a.call("DW.SHARD", "LEAVE")
    await_("the audit log", lambda: "dw.shard|leave" in [e.get("what") for e in a.primary.audit_entries() if not e.get("why")])
    done = [e["what"] for e in a.primary.audit_entries() if e["event"] == "setting" and not e.get("why")]
    assert done == [f"dw.shard|init a {a.addresses} USER root CREDENTIALS shards", "dw.shard|notice", "dw.shard|learn", "dw.shard|leave"], done
    assert a.status() is None


def a_failover_is_noticed_while_another_shard_is_frozen(processes):
    shards = Shards(processes)
    a, frozen = shards.add("a", nodes=2), shards.add("frozen")
    b = shards.add("b", nodes=3)
    shards.await_agreement()
    frozen.primary.freeze()
    old = b.primary
    new = b.fail_over()
    for node in a.nodes:
        view = a.await_view("the failover", b, lambda v: v["primary"] == new.address and v["reachable"] and v["followers"] == 1, node)
        assert view["primary_node"] == new.status()["node_id"], view
    a.await_view("the silence", frozen, lambda v: v["unreachable_ms"] and v["error"] == f"{frozen.addresses}: the node does not answer")
    says(dabbawal("status", a.primary.resp), f"shard frozen: 0 slots, primary {frozen.addresses}, 0 followers, UNREACHABLE")
    assert a.primary.metric("shards_reachable") == [2] and a.primary.metric("shard_peer_reachable", 'peer_shard="frozen"') == [0]
    assert old.address.encode() in b.map()  # a node that is merely down stays in the entry
    frozen.primary.thaw()
    a.await_view("the shard's return", frozen, lambda v: v["reachable"] and not v["error"])


def news_spread_without_an_operator(processes):
    shards = Shards(processes)
    a, b = shards.start("a", "b")
    late, c = Node(processes, "a2", follows=a.primary).start(), shards.cluster("c")
    c.call("DW.SHARD", "JOIN", "c", c.addresses, a.map())
    a.call("DW.SHARD", "LEARN", c.map())
    shards.plan("0-99", c)
    b.await_view("the new shard", c, lambda v: v["epoch"])
    b.await_view("the new follower", a, lambda v: v["followers"] == 1)
    late_id = late.status()["node_id"]
    late.stop()
    await_("the node to be forgotten", lambda: "ERR" not in str(a.ask("DW.FORGET", late_id)))
    b.await_view("the move", c, lambda v: v["slots"] == 100)
    await_("the node to leave the entry", lambda: late.address.encode() not in b.map())
    shards.await_cleanup()
    lsn, polls = b.primary.status()["written_lsn"], b.primary.metric("resp_commands_total")
    await_("more polls", lambda: sum(b.primary.metric("resp_commands_total")) >= sum(polls) + 2)
    assert b.primary.status()["written_lsn"] == lsn


def an_old_incarnation_learns_that_it_was_replaced(processes):
    shards = Shards(processes)
    a, b = shards.start("a", "b")
    copy = Shard("a", [Node(processes, "copy")])
    shutil.copytree(a.primary.stop().dir, copy.primary.dir, ignore=shutil.ignore_patterns("*.sock"))
    dabbawal("declare-copy", copy.primary.dir)
    copy.primary.start()
    says(copy.primary.await_finding("shard-unconfirmed")["commands"][0], "dabbawal shard confirm")
    assert copy.primary.metric("shard_confirmed") == [0] and copy.primary.metric("shard_slots", 'state="served"') == [0]
    copy.call("DW.SHARD", "REPLACE", copy.addresses, b.map())
    b.call("DW.SHARD", "LEARN", copy.map())
    finding = b.primary.await_finding("slots-unserved")
    says(finding["what"], f"{SLOTS} of the slots", "The shard a is not confirmed")
    assert finding["commands"] == [f"dabbawal shard confirm {copy.addresses}"], finding
    copy.call("DW.SHARD", "CONFIRM", b.map())
    a.primary.start().await_finding("shard-replaced")
    assert a.status()["served_slots"] == 0
    b.await_status("the confirmation", lambda s: not s["unserved_slots"] and all(v["confirmed"] for v in s["shards"]))
    assert b.view(a)["primary"] == copy.addresses


def different_settings_and_a_refused_login_are_shown(processes):
    shards = Shards(processes, tls=True)
    a, b = shards.start("a", "b")
    changes = {"users": ("ACL", "SETUSER", "cid", "on"), "policies": ("DW.POLICY", "SET", "PREFIX", "pay:", "priority=critical")}
    if has_lua():
        changes["functions"] = "FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 1 end)"
    for shard, names, patterns in (a, ("ann", "bob"), ("~x*", "~y*")), (b, ("bob", "ann"), ("~y*", "~x*")):
        for name in names:
            add_user(shard.primary, name, "+@read", *patterns)
    for words in changes.values():
        a.call(*words)
    a.await_view("the differences", b, lambda v: v["differences"] == list(changes))
    local = f"{a.primary.dir}/admin.sock"
    says(next(f["what"] for f in doctor(local)["findings"] if f["finding"] == "shards-differ"), "a and b differ in their users")
    says(dabbawal("doctor", local, code=None), f"shard a (this one): {SLOTS} slots", f"shard b: 0 slots, primary {b.addresses}, 0 followers, differs in users")
    says(a.call("INFO", "shards"), "dw_shard:a\r", f"dw_slots:served={SLOTS},", f"dw_shard1:name=b,primary={b.addresses},slots=0")
    assert a.primary.metric("shard_peer_differs", 'peer_shard="b"') == [1]
    for words in changes.values():
        b.call(*words)
    a.await_view("equal settings", b, lambda v: not v["differences"])
    b.call("DW.SHARD", "LOGIN", "USER", "nobody", "CREDENTIALS", "shards")
    b.await_view("the refused login", a, lambda v: "WRONGPASS" in v["error"])
    shards.plan("0-9", b)
    b.await_status("the stalled move", lambda s: s["move"]["stalled_ms"] and s["move"]["error"])
    says(dabbawal("status", f"{b.primary.dir}/admin.sock"), "move: 10 slots are planned for this shard")
    b.call("DW.SHARD", "LOGIN", *shards.login)
    b.await_status("the new login", lambda s: s["reachable_shards"] == 2 and s["served_slots"] == 10 and not s["move"]["stalled_ms"])


def the_doctor_checks_the_nodes_of_all_shards(processes):
    shards = Shards(processes)
    a, b = shards.add("a"), shards.add("b", nodes=2)
    shards.await_agreement()
    primary, (follower,) = b.primary, b.followers
    (other,) = doctor(a.addresses)["other_shards"]
    assert other["name"] == "b" and {node["address"] for node in other["report"]["nodes"] if node["answers"]} == {primary.address, follower.address}, other
    follower.kill()
    primary.await_followers(0)
    says(dabbawal("doctor", a.addresses, "--timeout", "20s", code=6), "Shard b\nCRITICAL")
    primary.kill()
    says(dabbawal("doctor", a.addresses, code=None), "Shard b\n  Not checked")


def a_removed_shard_is_polled_until_it_has_left(processes):
    shards = Shards(processes)
    a, b = shards.start("a", "b")
    shards.await_cleanup()
    b.call("DW.SHARD", "REMOVE")
    a.await_view("the removal", b, lambda v: v["removed"])
    assert a.status()["shard_count"] == 1 and "dw.shard" in b.call("CLIENT", "LIST")
    b.call("DW.SHARD", "LEAVE")
    await_("the end of the polls", lambda: "dw.shard" not in b.call("CLIENT", "LIST"))
    await_("the end of its own polls", lambda: "dw.shard" not in a.call("CLIENT", "LIST"))


play(bad_input_is_refused_and_changes_are_audited, a_failover_is_noticed_while_another_shard_is_frozen, news_spread_without_an_operator,
     an_old_incarnation_learns_that_it_was_replaced, different_settings_and_a_refused_login_are_shown, a_removed_shard_is_polled_until_it_has_left,
     the_doctor_checks_the_nodes_of_all_shards)
