"""Tests each way in which data leaves a node under residency rules.   usage: residency_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import json
import pathlib
import shutil
import sys

import redis

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import dabbawal, start_cluster
from processes import await_, eventually
from regions import certificate, client_in, contains, start_in, succeeds
from scenes import play, refusal, says

MARKER = "q7Zk2-marker-Xw93"
FORBIDDEN = "the residency rule for the prefix 'eu:' permits only eu,ch"


def set_rule(node):
    succeeds("residency", "set", node.resp, "eu:", "eu,ch")


def copies(node):
    return {c["name"]: c for c in json.loads(dabbawal("residency", "list", node.resp, "--json"))["copies"]}


def followers_need_a_permitted_certificate(n1, n2, n3):
    start_in(n1, "eu")
    start_in(n2, "us", follows=n1)
    n1.await_followers(1, counting=False)
    says(dabbawal("residency", "set", n2.resp, "eu:", "eu,ch", code=1), "existing copies violate the rule: node n2 (us)")
    n2.stop()
    says(refusal(n1.redis, "DW.RESIDENCY", "SET", "PREFIX", "eu:", "eu,ch"), "RESIDENCY", "(us)")  # It still has the data.
    assert n1.status()["format"] == 1
    succeeds("forget", n1.resp, 2)
    set_rule(n1)
    lsn = n1.set("eu:1", MARKER)
    n2.start()
    n2.await_log(FORBIDDEN, "node 2 is in us", "filtered link")
    start_in(n3, None, "--region", "eu", follows=n1)
    n3.await_log(FORBIDDEN, "node 3 has no confirmed region", "--region option does not count")
    assert not contains(n2.dir, MARKER) and not contains(n3.dir, MARKER)
    n3.stop()
    start_in(n3, "ch", follows=n1).await_lsn("applied_lsn", lsn)
    assert contains(n3.dir, MARKER)
    says(dabbawal("residency", "list", n1.resp), "prefix 'eu:': eu,ch\n", "node n3: ch, by certificate\n")
    says(dabbawal("status", n1.resp), "residency rules: 1; refusals")
    assert n1.metric("residency_rules") == [1] and n1.metric("residency_refusals_total")[0] >= 2
    await_("the audit entries", lambda: contains(n1.dir, '"residency-refused"') and contains(n1.dir, "dw.residency|set the prefix 'eu:' eu,ch"))
    n1.kill()
    n1.start()
    assert n1.status()["residency"]["rules"] == 1
    n1.await_followers(1, counting=False)
    succeeds("residency", "remove", n1.resp, "eu:")
    n2.stop()
    n2.start().await_lsn("applied_lsn", lsn)


def a_delayed_relay_cuts_off_its_connected_follower(n1, n2, n3):
    start_in(n1, "eu")
    start_in(n2, "eu", "--apply-delay", "1h", follows=n1)
    start_in(n3, "us", follows=n2)
    n3.await_lsn("written_lsn", n1.set("a", 1))
    says(dabbawal("residency", "set", n1.resp, "eu:", "eu,ch", code=1), "node n3 (us)")  # Only n2 knows this copy.
    eventually("the rule", lambda: n1.ask("DW.RESIDENCY", "SET", "PREFIX", "eu:", "eu,ch"), lambda reply: reply == "OK")
    n2.await_lsn("written_lsn", n1.set("eu:1", MARKER))
    n3.await_log(FORBIDDEN)
    assert n2.redis.get("a") is None and contains(n2.dir, MARKER) and not contains(n3.dir, MARKER)
    n2.kill()
    assert n2.start().status()["residency"]["rules"] == 1  # The rule is only in its log.


def checkpoints_readers_and_repairs_are_checked(n1, n2, n3):
    start_in(n1, "eu")
    n1.redis.execute_command("ACL", "SETUSER", "default", "on", "nopass", "~*", "+@all")  # With users, new followers get a checkpoint.
    dabbawal("user", "add", n1.resp, "n2", "replicate", "--no-password")
    set_rule(n1)
    for i in range(50):
        lsn = n1.set(f"eu:{i}", MARKER)
    start_in(n2, "us", follows=n1, kind="client")
    n2.await_log(FORBIDDEN, "node 2 is in us")
    assert "checkpoint" not in n1.log() and not contains(n2.dir, MARKER)
    start_in(n3, "eu", follows=n1).await_lsn("applied_lsn", lsn)
    assert n3.status()["residency"]["rules"] == 1
    await_("the checkpoint to be reported", lambda: n3.status()["bootstraps"] == 1)
    for i in range(5):
        n3.await_lsn("durable_lsn", n1.set(f"eu:{i}", f"later-{i}-{MARKER}"))
    n3.stop()
    segment = next(p for p in pathlib.Path(n3.dir).rglob("*") if "wal" in str(p.relative_to(n3.dir)) and p.is_file() and b"later-1-" in p.read_bytes())
    with segment.open("r+b") as f:
        f.seek(segment.read_bytes().index(b"later-1-"))
        f.write(b"damage")
    repair = ("wal", "repair", n3.dir, "--from", n1.peer, "--tls-dir")
    says(dabbawal(*repair, certificate(n3, "node", "n3", "us"), code=4), FORBIDDEN)
    assert b"later-1-" not in segment.read_bytes()
    dabbawal(*repair, certificate(n3, "node", "n3", "eu"))
    assert contains(segment.parent, "later-1-")


def only_an_operator_gives_a_member_its_region(n1, n2, n3):
    start_cluster((n1, n2), "--mode", "sync", "--region", "eu")
    n1.await_followers(1, counting=False)
    succeeds("member", "set", n1.resp, "n2", "priority=5")  # This copies the nodes' own options into the record.
    says(dabbawal("residency", "set", n1.resp, "--cluster", "eu", code=1), "node n1 (no confirmed region), node n2 (no confirmed region)")
    for name in "n1", "n2":
        succeeds("member", "set", n1.resp, name, "confirmed-region=eu")
    succeeds("residency", "set", n1.resp, "--cluster", "eu")
    for setting in "region=us", "confirmed-region=us":
        says(dabbawal("member", "set", n1.resp, "n2", setting, "--force", code=1), "the whole cluster permits only eu")
    lsn = n1.set("a", MARKER)
    n3.start("--node-id", 3, "--name", "n3", "--mode", "sync", "--region", "eu", "--primary", n1.listen)
    succeeds("member", "add", n1.resp, n3.peer, "--no-wait")
    n3.await_log("node 3 has no confirmed region")
    n2.stop()
    n1.await_followers(0, counting=False)
    says(refusal(n1.redis, "SET", "b", 1), "NOREPLICAS")  # n3 could have kept the cluster writable.
    assert not contains(n3.dir, MARKER)
    n2.start()
    succeeds("member", "set", n1.resp, n3.peer, "confirmed-region=eu")
    n3.await_lsn("applied_lsn", lsn)
    await_("its vote", lambda: n1.status()["membership"]["voters"] == 3)
    succeeds("switchover", n1.resp, n2.resp, "--timeout", "30s")
    assert n2.status()["residency"]["rules"] == 1 and all(c["permitted"] and c["source"] == "membership" for c in copies(n2).values())


def force_does_not_promote_a_node_in_another_region(n1, n2):
    start_in(n1, "eu")
    start_in(n2, "eu", follows=n1)
    n1.await_followers(1, counting=False)
    set_rule(n1)
    n1.kill()
    n2.stop()
    start_in(n2, "us", follows=n1)
    says(dabbawal("promote", n2.resp, "--force", code=1), "not even by force", FORBIDDEN)
    n2.stop()
    start_in(n2, "ch", follows=n1)
    dabbawal("promote", n2.resp, "--force", "--timeout", "30s")


def feeds_exports_dumps_and_conflicts_need_a_permitted_client(n1):
    start_in(n1, "eu")
    n1.redis.mset({"eu:1": MARKER, "us:1": "public"})
    eu, us, waiting = client_in(n1, "eu"), client_in(n1, "us"), client_in(n1, "us")
    waiting.execute_command("DW.FEED", "OPEN")
    waiting.connection.send_command("DW.FEED", "READ", "BLOCK", 0)
    set_rule(n1)
    n1.set("eu:2", MARKER)
    try:
        while True:
            assert MARKER not in str(waiting.connection.read_response())
            waiting.connection.send_command("DW.FEED", "READ", "BLOCK", 0)
    except redis.ResponseError as e:
        says(str(e), FORBIDDEN)
    for words in (("DW.FEED", "OPEN"), ("DW.FEED", "OPEN", "SNAPSHOT", "PREFIX", "e"), ("DW.FEED", "OPEN", "PREFIX", "eu:1"), ("DUMP", "eu:1"),
                  ("EVAL", "return redis.call('DUMP', 'eu:1')", 0), ("DW.DIGEST", 0, "", "", 10, "LIST"), ("DW.CONFLICTS", "LIST")):
        says(refusal(us, *words), "RESIDENCY", FORBIDDEN, "the client is in us")
        says(refusal(n1.redis, *words), "has no confirmed region", "certs client USER --region")
        eu.execute_command(*words)
    says(refusal(us, "DW.CONFLICTS", "SHOW", 1), FORBIDDEN)
    for transaction in True, False:
        batch = us.pipeline(transaction=transaction).set("a", 1).dump("eu:1").set("a", 2)
        try:
            says(str(batch.execute()), "an error")
        except redis.ResponseError as e:
            says(str(e), FORBIDDEN)
    assert us.dump("us:1") and us.dump("e") is None and us.get("eu:1") == MARKER.encode()  # Reads are a matter of permissions.
    address = n1.address
    says(dabbawal("export", address, *us.tls, code=1), FORBIDDEN, "Nothing was exported")
    says(dabbawal("feed", address, *us.tls, code=1), FORBIDDEN)
    says(dabbawal("export", address, "--prefix", "us:", *us.tls), "public")
    says(dabbawal("export", address, *eu.tls), MARKER)
    assert n1.admin("DUMP", "eu:1")  # through the local socket


def archives_and_backups_need_a_declared_region(n1):
    first, second = (f"file://{n1.processes.dir}/{name}" for name in ("first", "second"))
    start_in(n1, "eu", "--archive", first, "--archive-interval", "100ms")
    says(dabbawal("residency", "set", n1.resp, "eu:", "eu,ch", code=1), f"archive {first} (no confirmed region)")
    succeeds("residency", "archive", n1.resp, f"{first}/", "eu,us")
    says(dabbawal("residency", "set", n1.resp, "eu:", "eu,ch", code=1), f"archive {first} (eu,us)")
    succeeds("residency", "archive", n1.resp, first, "eu")
    set_rule(n1)
    says(dabbawal("residency", "archive", n1.resp, first, "us", code=1), FORBIDDEN)
    says(dabbawal("residency", "remove", n1.resp, "--archive", first, code=1), "this node writes to that archive")
    lsn = n1.set("eu:1", MARKER)
    n1.await_archived(lsn)
    backup = ("backup", "--from", n1.address, "--max-replay", 0)
    eu, us = client_in(n1, "eu"), client_in(n1, "us")
    says(dabbawal(*backup, first, *us.tls, code=1), FORBIDDEN, "the client is in us")
    says(dabbawal(*backup, second, *eu.tls, code=1), FORBIDDEN, f"the archive {second} has no confirmed region")
    says(refusal(eu, "DW.BACKUP", "BEGIN"), "must name the URL")
    says(dabbawal(*backup, first, *eu.tls), "written to")
    n1.stop()
    start_in(n1, "eu", "--archive", second, "--archive-interval", "100ms")
    eventually("the refusal", n1.status, lambda status: "has no confirmed region" in status["archive"]["last_error"])
    assert not list(pathlib.Path(second[7:]).glob("*/*/*"))
    succeeds("residency", "archive", n1.resp, second, "ch")
    n1.await_archived(lsn)
    assert list(pathlib.Path(second[7:]).glob("*/*/*"))


def link(puller, region, name, source, *prefixes):
    shutil.copytree(certificate(puller, "client", f"link-{puller.name}", region), f"{puller.dir}/link-credentials/{name}")
    succeeds("link", "add", puller.resp, name, source.address, "--credentials", name, *(w for p in prefixes for w in ("--prefix", p)))


def await_link_error(node, *parts):
    eventually("the link's error", lambda: dabbawal("link", "list", node.resp, "--json"), lambda text: all(p in text for p in parts))


def links_are_checked_and_cannot_forward_the_keys(n1, n2, n3):
    for node, region in (n1, "eu"), (n2, "ch"), (n3, "us"):
        succeeds("merge", "name", start_in(node, region).resp, node.name)
    n1.redis.set("us:1", "public")
    link(n3, "us", "all", n1)
    await_("the copy", lambda: n3.redis.get("us:1") and "n3" in copies(n1))
    succeeds("link", "remove", n3.resp, "all")
    says(dabbawal("residency", "set", n1.resp, "eu:", "eu,ch", code=1), "linked cluster n3 (us)")
    await_("the link to end", lambda: "dw.link" not in str(n1.redis.client_list()))
    succeeds("residency", "forget", n1.resp, "n3")
    set_rule(n1)
    n1.set("eu:1", MARKER)
    link(n3, "us", "again", n1)
    await_link_error(n3, FORBIDDEN, "the client is in us")
    succeeds("link", "remove", n3.resp, "again")
    link(n3, "us", "filtered", n1, "us:")
    n1.redis.set("us:2", "public")
    await_("the filtered link", lambda: n3.redis.get("us:2"))
    link(n2, "ch", "all", n1)
    await_link_error(n2, "has no rule that is as strict")
    assert not contains(n2.dir, MARKER)
    succeeds("residency", "set", n2.resp, "eu", "ch")
    await_("the permitted link", lambda: n2.redis.get("eu:1"))
    link(n3, "us", "forwarded", n2, "eu:")
    await_link_error(n3, "the prefix 'eu' permits only ch")
    succeeds("link", "remove", n3.resp, "forwarded")
    succeeds("residency", "remove", n2.resp, "eu")  # This stops the link that is running.
    await_link_error(n2, "has no rule that is as strict")
    assert not contains(n3.dir, MARKER)


def bad_input_is_refused(n1):
    start_in(n1, "eu")
    for words, text in ((("set", n1.resp, "eu"), "either a prefix or --cluster"), (("set", n1.resp, "a", "eu", "--cluster"), "either"),
                        (("list",), "too few"), (("archive", n1.resp, "url"), "too few")):
        says(dabbawal("residency", *words, code=2), text)
    for words, text in ((("set", n1.resp, "a" * 256, "eu"), "at most 255"), (("set", n1.resp, "a", "eu,"), "expected REGION"),
                        (("set", n1.resp, "a", "e u"), "expected REGION"), (("remove", n1.resp, "a"), "there is no residency entry"),
                        (("archive", n1.resp, "ftp://user:secret@host", "eu"), "must have the form"), (("forget", n1.resp, "a"), "no cluster with")):
        says(dabbawal("residency", *words, code=1), text)
    says(dabbawal("certs", "client", "u", "--region", "a,b", "--dir", f"{n1.processes.dir}/certs", code=2), "a region must have")
    says(dabbawal("certs", "show", f"{n1.processes.dir}/certs/node-n1"), "in region eu")
    assert n1.status()["format"] == 1
    n1.redis.execute_command("DW.RESIDENCY", "SET", "PREFIX", b"\x1b\0\xff", "eu")
    says(dabbawal("residency", "list", n1.resp), r"prefix '\x1b\x00\xff': eu")
    n1.redis.execute_command("ACL", "SETUSER", "default", "on", "nopass", "~*", "+@all")
    n1.redis.execute_command("ACL", "SETUSER", "teller", "on", "nopass", "~*", "+@read", "+@write")
    teller = n1.client(username="teller", password="any")
    for words in ("DW.RESIDENCY", "REMOVE", "PREFIX", "a"), ("DW.RESIDENCY", "LIST"), ("DW.COMPLIANCE",):
        says(refusal(teller, *words), "no permissions")
    n1.stop()
    assert not contains(n1.dir, "secret")


play(followers_need_a_permitted_certificate, a_delayed_relay_cuts_off_its_connected_follower, checkpoints_readers_and_repairs_are_checked,
     only_an_operator_gives_a_member_its_region, force_does_not_promote_a_node_in_another_region,
     feeds_exports_dumps_and_conflicts_need_a_permitted_client, archives_and_backups_need_a_declared_region,
     links_are_checked_and_cannot_forward_the_keys, bad_input_is_refused)
