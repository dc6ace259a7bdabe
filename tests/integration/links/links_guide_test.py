"""Runs the commands of docs/guides/multi-primary.md and stock-and-resolvers.md, and tests `dabbawal link`, `merge` and `conflicts`.

usage: links_guide_test.py SOURCE_DIR BUILD_DIR
"""
# test: asan coverage lua

import base64
import json
import pathlib
import re
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import dabbawal, run
from processes import PATIENCE_S, await_
from scenes import SOURCE, play, refusal, says

GUIDE = pathlib.Path(f"{SOURCE}/docs/guides/multi-primary.md").read_text()
TUTORIAL, PREFIXES, SECURITY = re.split(r"\n## (?:Link only some keys|Security)\n", GUIDE)
STOCK = pathlib.Path(f"{SOURCE}/docs/guides/stock-and-resolvers.md").read_text()
FAST = ("--durability", "os")


def run_blocks(text, mumbai, chennai, **more):
    """A command's output must contain the comment that follows the command."""
    env = {"MUMBAI": mumbai.address, "CHENNAI": chennai.address, "DATA": chennai.dir, **more}
    blocks = re.findall(r"^```sh\n(.*?)^```", text, re.M | re.S)
    assert blocks
    for block in blocks:
        # Unlike the harness, `timeout` also ends the commands that the shell has started.
        says(run("timeout", PATIENCE_S, "bash", "-eu", "-c", block.replace("sleep 1", "sleep 0.1"), env=env), *re.findall(r"  # (.*)", block))


def listed(*words):
    return json.loads(dabbawal(*words, "--json"))


def links(node):
    return {link["name"]: link for link in listed("link", "list", node.resp)}


def findings(node):
    return {finding["finding"]: finding for finding in node.status()["findings"]}


def join(a, b):
    for node, remote in (a, b), (b, a):
        dabbawal("link", "add", node.resp, "peer", remote.resp)
    await_("both links", lambda: all(node.status()["multi_primary"]["links"][0]["state"] == "streaming" for node in (a, b)))


def set_links(verb, *nodes):
    for node in nodes:
        dabbawal("link", verb, node.resp, "peer")


def the_guide_works_and_the_operator_sees_the_links(mumbai, chennai):
    for node in mumbai, chennai:
        assert node.start(*FAST).status()["multi_primary"] is None
    assert listed("link", "list", mumbai.resp) == listed("conflicts", "list", mumbai.resp) == []
    run_blocks(TUTORIAL, mumbai, chennai)
    says(dabbawal("conflicts", "show", mumbai.resp, 1), 'value:    "mangoes"', "written:  in mumbai", "a write in chennai")
    says(dabbawal("status", mumbai.resp), "multi-primary: cluster mumbai, 1 conflicts", "link chennai: ")
    assert mumbai.metric("conflict_log_entries") == mumbai.metric("conflicts_total") == [1]

    mumbai.redis.set("session", "open", ex=3600)
    await_("the TTL", lambda: chennai.redis.ttl("session") > 0 and chennai.redis.get("next:mumbai:order"))
    await_("the sequence", lambda: mumbai.redis.get("next:chennai:order"))
    says(dabbawal("diff", mumbai.resp, chennai.resp), " 0 different")

    dabbawal("merge", "set", mumbai.resp, "cart:", "set")
    await_("the finding", lambda: "link-stopped" in findings(mumbai))
    says(dabbawal("doctor", "--timeout", "20s", mumbai.resp, code=5), "The link chennai has stopped", "merge rules", "dabbawal link list")
    says(dabbawal("link", "list", mumbai.resp), "chennai: stopped", "error: ")
    says(mumbai.page("/metrics"), 'link="chennai",state="stopped"} 1')
    await_("the lag to grow", lambda: mumbai.metric("link_lag_seconds")[0] > 0)
    dabbawal("merge", "remove", mumbai.resp, "cart:")
    says(dabbawal("merge", "remove", mumbai.resp, "cart:", code=1), "cart:")
    await_("the link to continue", lambda: "link-stopped" not in findings(mumbai))

    says(dabbawal("merge", "set", mumbai.resp, "balance:", "home:mumbai", code=1), "NOTHOME", "chennai")
    dabbawal("merge", "set", mumbai.resp, "balance:", "home:mumbai", "--force")
    assert {"prefix": "balance:", "rule": "home:mumbai", "version": 3} in listed("merge", "list", mumbai.resp)
    assert mumbai.redis.decrby("balance:asha", 1) == 299

    run_blocks(STOCK, mumbai, chennai)
    await_("the stock", lambda: chennai.redis.get("stock:tea") == b"88")
    says(dabbawal("merge", "resolvers", mumbai.resp), "highscore:", "math.max")

    run_blocks(PREFIXES, mumbai, chennai)
    now = links(chennai)
    assert list(now) == ["catalogue", "orders"] and now["orders"]["prefixes"] == ["order:", "payment:"], now
    assert (now["catalogue"]["bytes_per_s"], now["catalogue"]["priority"]) == (5 << 20, "low")

    for node in mumbai, chennai:
        node.redis.execute_command("ACL", "SETUSER", "root", "on", ">root-password", "~*", "+@all")
        node.login = "root", "root-password"
    run_blocks(SECURITY, mumbai, chennai, DABBAWAL_USER="root", DABBAWAL_PASSWORD="root-password")
    mumbai.set("order:1", "paid")
    await_("the remote's order", lambda: chennai.call("GET", "order:1") == "paid")


def stock_resolvers_and_mistakes(a, b):
    for node, name in (a, "1"), (b, "2"):
        node.start(*FAST)
        dabbawal("merge", "name", node.resp, name)
        dabbawal("merge", "set", node.resp, "stock:", "bounded")
        dabbawal("merge", "set", node.resp, "best:", "script:1")
    script = pathlib.Path(f"{a.processes.dir}/best.lua")
    script.write_text("return math.max(unpack(ARGV))\n")
    dabbawal("merge", "set-resolver", a.resp, "best:", script)
    assert listed("merge", "resolvers", a.resp) == [{"prefix": "best:", "script": script.read_text()}]
    join(a, b)
    a.client(db=2).incrby("stock:tea", 10)
    await_("even shares", lambda: listed("merge", "shares", a.resp, "stock:tea", "--db", 2) ==
           [{"cluster": name, "share": 5, "requested": 0} for name in "12"])
    set_links("pause", a, b)
    assert "link-paused" in findings(a)
    a.redis.set("best:asha", 9)
    b.redis.set("best:asha", 7)
    set_links("resume", a, b)
    await_("the resolver's result", lambda: b.redis.get("best:asha") == b"9")
    a.call("DW.RESOLVER", "SET", "best:", "return KEYS[1] == 'best:huge' and string.rep('x', 9 * 2^20) or 'resolved'")
    set_links("pause", a, b)
    for node in a, b:
        node.call("MSET", "best:huge", node.name, "best:small", node.name)
    set_links("resume", a, b)
    await_("the conflict after one whose result is too large", lambda: b.redis.get("best:small") == b"resolved")
    await_("the warning", lambda: "a merge resolver failed" in a.log())
    dabbawal("merge", "remove-resolver", a.resp, "best:")
    says(dabbawal("merge", "resolvers", a.resp), "no resolvers")
    assert listed("merge", "status", a.resp)["name"] == "1"

    says(dabbawal("merge", "set", a.resp, "x", "newest", code=1), "unknown merge rule")
    says(dabbawal("merge", "name", a.resp, "other", code=1), "it is linked")
    says(dabbawal("merge", "set-resolver", a.resp, "best:", f"{script}.missing", code=2), "cannot read")
    says(dabbawal("link", "add", a.resp, "x", b.resp, *["--prefix=p"] * 17, code=2), "at most 16 prefixes")
    says(dabbawal("link", "add", a.resp, "x", b.resp, "--prefix", code=2), "needs a value")
    says(dabbawal("link", "pause", a.resp, "x", code=1), "NOLINK")
    says(dabbawal("conflicts", "restore", a.resp, 99, code=1), "no conflict 99")
    says(dabbawal("conflicts", "show", a.resp, "first", code=2), "not a whole number")
    says(refusal(a.redis, "DW.MERGE", "SET", "x", "lww\0counter"), "unknown merge rule")
    says(refusal(a.redis, "DW.MERGE", "SET", "x", "lww", "PLEASE"), "syntax error")
    says(refusal(a.redis, "DW.CONFLICTS", "LIST", "COUNT"), "COUNT must be")

    says(dabbawal("merge", "forget", a.resp, "2", code=1), "sell again", "use force")
    dabbawal("merge", "forget", a.resp, "2", "--force")
    await_("the inheritance", lambda: listed("merge", "shares", a.resp, "stock:tea", "--db", 2) ==
           [{"cluster": "1", "share": 10, "requested": 0}])
    for node in a, b:
        await_("the refusal", lambda node=node: re.search("stopped.*1 has forgotten the cluster 2",
                                                          dabbawal("link", "list", node.resp), re.S))


def conflicts_of_any_bytes_are_listed_within_the_users_patterns(a, b):
    binary, long_keys = b"bin:\x1b[2J\xff\0", [f"long:{i:02}" + "k" * 60000 for i in range(20)]  # more than one reply holds
    for node in a, b:
        node.start(*FAST)
        dabbawal("merge", "name", node.resp, node.name)
        dabbawal("merge", "set", node.resp, "", f"prefer:{b.name}")
        dabbawal("merge", "set", node.resp, "profile:", "hash")
    join(a, b)
    set_links("pause", a, b)
    a.client(db=3).hset("profile:asha", "", "Pune")
    for node in a, b:
        for key in binary, "shop:1", "hr:1":
            node.redis.set(key, node.name * 500)
        node.redis.mset(dict.fromkeys(long_keys, node.name))
    b.client(db=3).hset("profile:asha", "", "Goa")
    set_links("resume", a, b)
    await_("all conflicts", lambda: a.status()["multi_primary"]["conflicts"] == 24)

    conflicts = listed("conflicts", "list", a.resp)
    assert [c["id"] for c in conflicts] == list(range(1, 25))
    assert [c["id"] for c in listed("conflicts", "list", a.resp, "--from", 2, "--limit", 2)] == [2, 3]
    assert conflicts[0]["key"] == {"base64": base64.b64encode(binary).decode()} and conflicts[0]["winner_deleted"] is False
    shop, hr, profile = conflicts[1], conflicts[2], conflicts[-1]
    assert (len(shop["value"]), shop["value_bytes"]) == (256, 1000)
    assert listed("conflicts", "show", a.resp, shop["id"])["value"] == a.name * 500
    says(dabbawal("conflicts", "list", a.resp, "--limit", 1), r'"bin:\033[2J\377\000"', "... (1000 bytes)")
    says(dabbawal("conflicts", "list", a.resp, "--from", 24), '(db 3) "profile:asha" field "": "Pune"')
    dabbawal("conflicts", "restore", a.resp, profile["id"])
    await_("the restored field", lambda: b.client(db=3).hget("profile:asha", "") == b"Pune")

    a.redis.execute_command("ACL", "SETUSER", "root", "on", ">root-password", "~*", "+@all")
    root = a.client(username="root", password="root-password")
    root.execute_command("ACL", "SETUSER", "clerk", "on", ">clerk-password", "~shop:*", "%R~long:00*", "+@read", "+@write")
    clerk = a.client(username="clerk", password="clerk-password")
    visible = clerk.execute_command("DW.CONFLICTS", "LIST")
    assert [c[7][:7] for c in visible] == [b"shop:1", b"long:00"]
    for words in (("DW.CONFLICTS", "SHOW", hr["id"]), ("DW.CONFLICTS", "RESTORE", hr["id"]), ("DW.CONFLICTS", "RESTORE", visible[1][1]),
                  ("DW.MERGE", "SET", "x", "lww"), ("DW.MERGE", "FORGET", b.name), ("DW.MERGE", "LIST")):
        says(refusal(clerk, *words).lower(), "permission")
    clerk.execute_command("DW.CONFLICTS", "RESTORE", shop["id"])
    assert root.mget("shop:1", "hr:1") == [a.name.encode() * 500, b.name.encode() * 500]
    await_("the audit entry", lambda: re.search(rf"clerk.*dw.conflicts\|restore {shop['id']}\b", a.audit_log()))
    says(a.audit_log(), "dw.merge|set profile: hash", "dw.link|pause peer")


play(the_guide_works_and_the_operator_sees_the_links, stock_resolvers_and_mistakes,
     conflicts_of_any_bytes_are_listed_within_the_users_patterns)
