"""Checks that three lists of JSON fields agree: those in docs/reference/status.md, those that --json prints, and those that have been
released (fields.txt). Describe a new field in its source (replication/manual/README.md) and add it to fields.txt.
Never change a line in fields.txt."""

import json
import os
import re
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Etcd, await_failover_ready, dabbawal
from processes import HOST, await_, eventually
from scenes import SOURCE, doctor, leave_in_doubt, play, pretender, with_status
from shard_cluster import Shards

TYPES = {dict: "object", list: "array", str: "string", int: "number", bool: "boolean", type(None): "null"}
STANDS_FOR = {"KIND": ("commit", "sync", "apply", "read"), "ACTION": ("restart", "remove")}
REFERENCE = "docs/reference/status.md"
seen = {"status": set(), "doctor": set()}


def documented(page):
    with open(f"{SOURCE}/{REFERENCE}") as f:
        of_status, of_doctor = f.read().split("\n## Doctor report\n")
    rows = re.findall(r"^\| `([^`]+)` \| ([a-z ]+) \|", of_doctor if page == "doctor" else of_status, re.MULTILINE)
    fields = {name.rpartition("[].")[0] + "[]": "object" for name, _ in rows if "[]." in name}  # elements that have fields
    for name, types in rows:
        word = next((w for w in STANDS_FOR if w in name), None)
        fields.update({name.replace(word, each): types for each in STANDS_FOR[word]} if word else {name: types})
    if page == "doctor":
        fields.update({n: t for n, t in documented("status").items() if n.startswith(("verdict", "findings"))})
    return fields


def fields_of(value, path=""):
    if path:
        yield path, TYPES[type(value)]
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from fields_of(inner, f"{path}.{name}".lstrip("."))
    for inner in value if isinstance(value, list) else ():
        yield from fields_of(inner, f"{path}[]")


def status(node):
    found = json.loads(dabbawal("status", node.resp, "--json"))
    seen["status"].update(fields_of(found))
    return found


def report(*words):
    found = doctor(*words)
    seen["doctor"].update((name.removeprefix("other_shards[].report."), kind) for name, kind in fields_of(found) if name != "code")
    return found


@clock.controlled()
def a_cluster_with_all_that_there_is(n1, n2, reader):
    folder = n1.processes.dir
    os.mkdir(f"{folder}/archive")
    etcd = Etcd(n1.processes).start().coordinator()
    common = ("--peers", f"{n1.listen},{n2.listen}", "--lease-ttl", "60s", "--archive", f"file://{folder}/archive", *etcd)
    n1.start("--node-id", 1, "--on-role-change", "true", *common)
    n2.start("--node-id", 2, "--primary", n1.listen, *common)
    reader.start("--node-id", 3, "--primary", n1.listen, "--apply-delay", "1h")
    eventually("both followers", lambda: status(n1), lambda s: [f["state"] for f in s["followers"]] == ["streaming"] * 2)
    eventually("all three", lambda: report(n1.resp), lambda r: sum(n["answers"] for n in r["nodes"]) == 3)
    eventually("an heir", lambda: report(n1.resp, "--restart", 1), lambda r: r["question"]["commands"])
    eventually("a way to remove it", lambda: report(n1.resp, "--remove", 3), lambda r: r["question"]["commands"])
    reader.client().execute_command("DW.DRILL", "START", "a", 3600000)
    status(reader)

    dabbawal("pause", *etcd)
    resume = eventually("the pause", lambda: [f for f in report(n1.resp)["findings"] if f["finding"] == "failover-paused"], bool)
    dabbawal(*resume[0]["commands"][0].split()[1:])
    eventually("its end", lambda: status(n1), lambda s: not s["coordinator"]["paused"])

    n2.freeze()
    leave_in_doubt(n1)
    n2.kill()
    eventually("a write in doubt", lambda: status(n1), lambda s: s["in_doubt"])
    eventually("the doctor to see it", lambda: report(n1.resp), lambda r: r["in_doubt"])


def a_fenced_node_with_a_certificate(n1, n2):
    certs = f"{n1.processes.dir}/certs"
    dabbawal("certs", "init", "--dir", certs)
    dabbawal("certs", "node", "n1", HOST, "--dir", certs)
    peers = ("--peers", f"{n1.listen},{n2.listen}")
    n1.start(*peers, "--tls-dir", f"{certs}/node-n1", "--tls", "optional")
    n2.start(*peers, "--primary", n1.listen)
    n2.await_lsn("applied_lsn", n1.set("a", 1))
    await_failover_ready(n1, n2)
    n1.stop()
    dabbawal("promote", n2.resp, "--timeout", "30s")
    eventually("the probe write", lambda: status(n2), lambda s: s["last_failover"]["verified"])
    n1.start()
    eventually("a command", lambda: status(n1), lambda s: any(f["commands"] for f in s["findings"]))


def a_learner_and_a_replaced_voter(n1, n2, learner):
    n1.start("--region", "pune")
    n2.start("--primary", n1.listen)
    await_("the follower", lambda: n2.status()["primary_state"] == "streaming")
    dabbawal("consumer", "create", n1.resp, "search")
    dabbawal("member", "add", n1.resp, n2.peer)
    dabbawal("member", "add", n1.resp, learner.peer, "--no-wait")
    n2.stop()
    shutil.rmtree(n2.dir)
    n2.start("--primary", learner.listen)  # so it never catches up
    n1.restart()
    expected = {"learner", "member-replaced", "follower-away"}
    eventually("the findings", lambda: status(n1), lambda s: expected <= {f["finding"].removesuffix("-stalled") for f in s["findings"]})


def a_cluster_with_a_link(node, remote):
    node.start()
    dabbawal("link", "add", node.resp, "east", remote.resp)
    status(node)


def shards_that_differ(processes):
    a, b = Shards(processes).start("a", "b")
    b.call("DW.POLICY", "SET", "PREFIX", "pay:", "priority=critical")
    eventually("the difference", lambda: status(a.primary), lambda s: s["sharding"]["shards"][1]["differences"])
    report(a.primary.resp)


def an_open_erasure(node):
    node.start()
    dabbawal("consumer", "create", node.resp, "slow")
    node.redis.set("gone", 1)
    dabbawal("erase", node.resp, "gone")
    status(node)


def a_disk_that_fills_up(node):
    """A forecast takes a node a minute."""
    with pretender(node.resp, with_status(b'{"role":"primary","node_id":"1","writable":true,"disk":{"full_in_ms":60000}}')):
        eventually("the forecast", lambda: report(node.resp), lambda r: r["fills_first"] == {"node_id": "1", "what": "disk", "in_ms": 60000})


play(a_cluster_with_all_that_there_is, a_fenced_node_with_a_certificate, a_learner_and_a_replaced_voter, a_cluster_with_a_link,
     shards_that_differ, an_open_erasure, a_disk_that_fills_up)
with open(f"{SOURCE}/tests/integration/doctor/fields.txt") as f:
    released = {line.strip() for line in f if not line.startswith("#")}
listed = {f"{page} {name} {types}" for page in seen for name, types in documented(page).items()}
assert not released - listed, f"released, and not so in the docs: {sorted(released - listed)}"
assert not listed - released, f"add to tests/integration/doctor/fields.txt: {sorted(listed - released)}"
for page, printed in seen.items():
    fields = documented(page)
    strange = sorted(f for f in printed if f[1] not in fields.get(f[0], "").split(" or "))
    assert not strange, f"printed by {page}, and not so in {REFERENCE}: {strange}"
    missing = sorted(fields.keys() - {name for name, _ in printed})
    assert not missing, f"in {REFERENCE}, and never printed by {page}: {missing}"
