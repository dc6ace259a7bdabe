"""Tests dabbawal doctor against real daemons by following its advice. Writes must continue after stopping a node that it calls
safe, and must fail after stopping one that it calls unsafe. The commands that it suggests must work."""

import json
import os
import pathlib
import subprocess
import sys
import time

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Etcd, dabbawal, run, start_cluster, tool
from processes import HOST, await_, eventually
from scenes import PASSWORD, doctor, leave_in_doubt, play, pretender, refusal, says, with_status

SAFE, NOT_SAFE, NOT_KNOWN = 0, 6, 7


def answer(code, *words):
    return eventually(f"exit code {code} of doctor {words}", lambda: doctor(*words), lambda r: r["code"] == code)["question"]


def found(name, *words):
    def named(report):
        return [f for f in report["findings"] if f["finding"] == name]
    return named(eventually(name, lambda: doctor(*words), named))[0]


def well(count, *words):
    return eventually("all to be well", lambda: doctor(*words), lambda r: sum(n["answers"] for n in r["nodes"]) == count and
                      all(f["level"] == "note" for f in r["findings"]))


def paste(command):
    return run("sh", "-c", command)


def time_out_queries(are_left, *words):
    """Runs the doctor, and lets its timeout expire when are_left(count) holds. count() returns the number of its running queries."""
    command = ["dabbawal", "doctor", *map(str, words), "--timeout", "500ms"]
    with clock.slowed(), subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        children = pathlib.Path(f"/proc/{process.pid}/task/{process.pid}/children")
        await_("only the unanswered queries to be left", lambda: are_left(lambda: len(children.read_text().split())))
        clock.skip(0.5)
        return process.communicate()[0], process.returncode


def gone(primary, node_id):
    await_("the primary to miss it", lambda: any(f["node_id"] == node_id and f["state"] == "disconnected"
                                                  for f in primary.status()["followers"]))


def each_node_is_restarted_as_it_advises(n1, n2, n3):
    start_cluster((n1, n2, n3), "--mode", "sync")
    well(3, n3.http)
    words = (f"Node n1 at {n1.address}: primary", "No write is in doubt.", "The clocks of 3 nodes", "has the least space left",
             "All responding nodes run", "All settings match", "What to do next")
    eventually("all answers", lambda: tool("doctor", n3.resp).stdout, lambda text: all(w in text for w in words))

    answer(SAFE, n1.resp, "--restart", n2.address)
    n2.stop()
    n1.set("a", 1)
    answer(NOT_SAFE, n1.resp, "--restart", 3)
    says(dabbawal("doctor", n1.resp, "--restart", "n3", "--timeout", "20s", code=NOT_SAFE), "NOT SAFE to restart node n3.", "writes would fail")
    n3.stop()
    gone(n1, "3")
    says(refusal(n1.redis, "SET", "b", 1), "followers")
    assert doctor(n1.resp)["verdict"]["level"] == "critical"
    n2.start()
    n3.start()
    well(3, n1.resp)

    def has_advice(report):
        assert report["code"] == NOT_SAFE
        return report["question"]["commands"]
    hand_over, again = eventually("an heir", lambda: doctor(n2.resp, "--restart", 1), has_advice)["question"]["commands"]
    paste(f"{hand_over} --timeout 30s")
    heir, other = (n2, n3) if hand_over.endswith(f":{n2.resp}") else (n3, n2)
    heir.await_followers(2)  # the answer is also SAFE while n1 is disconnected, and it changes if n1 connects first
    answer(SAFE, *again.split()[2:])
    says(paste(f"{again} --timeout 20s"), "SAFE to restart node n1.")
    n1.stop()
    heir.set("c", 1)
    n1.start()
    well(3, heir.resp)

    dabbawal("follow", other.resp, n1.listen)
    mend = found("follower-relayed", heir.resp, other.resp)
    answer(NOT_SAFE, heir.resp, "--restart", 1)
    paste(*mend["commands"])
    well(3, heir.resp)


@clock.controlled()
def a_primary_is_lost_with_a_write_in_doubt(n1, n2, n3):
    everybody = (n1.resp, n2.resp, n3.resp)
    start_cluster((n1, n2, n3), "--mode", "sync")
    well(3, n1.resp)
    lsn = n1.set("paid", 1)
    await_("both to have it", lambda: all(f["durable_lsn"] == lsn and f["counts"] for f in n1.status()["followers"]))
    n2.freeze()
    n3.freeze()
    # To their primary both still stream.
    report, _ = time_out_queries(lambda count: count() == 2, n1.resp, "--restart", 2, "--json")
    says(json.loads(report)["question"]["why"], "depend on node n3")
    leave_in_doubt(n1)
    n2.kill()
    n3.kill()
    doubt = eventually("the doubt", lambda: doctor(n1.resp), lambda r: r["in_doubt"])
    assert doubt["in_doubt"] == [{"node_id": "1", "first_lsn": lsn + 1, "last_lsn": lsn + 1}], doubt
    says(paste(doubt["topics"]["in_doubt"].split("'")[1]), "maybe")
    n1.kill()
    assert doctor(*everybody)["code"] == 1

    n2.start()
    eventually("one promise not to be enough", lambda: found("no-primary", *everybody), lambda f: not f["commands"])
    n3.start()
    answer(NOT_SAFE, *everybody, "--restart", 3)
    promote = eventually("a command", lambda: found("no-primary", *everybody)["commands"], bool)[0]
    paste(f"{promote} --timeout 30s")
    heir = n2 if promote.endswith(f":{n2.resp}") else n3
    await_("writes", lambda: heir.status()["takes_writes"])
    heir.set("after", 1)
    assert heir.redis.get("paid") == b"1"
    answer(NOT_KNOWN, *everybody, "--remove", 1)

    n1.start()
    rejoin = found("fenced", *everybody)["commands"]
    eventually("its own commit to be seen", lambda: doctor(*everybody, "--remove", 1),
               lambda r: r["code"] == NOT_SAFE and f"LSNs {lsn + 1} to {lsn + 1}" in r["question"]["why"])
    paste(*rejoin)
    says(paste(*found("diverged", *everybody)["commands"]), ".blocks")
    eventually("the files to be seen", lambda: doctor(*everybody, "--remove", 1),
               lambda r: r["code"] == NOT_SAFE and "diverged/" in r["question"]["why"])


def what_single_writes_ask_for_counts(n1, n2):
    start_cluster((n1, n2))
    well(2, n1.resp)
    says(answer(SAFE, n1.resp, "--restart", 2)["why"], "No write waits")
    says(answer(NOT_SAFE, n1.resp, "--remove", 2)["why"], "only copy")
    careful = n1.client()
    careful.execute_command("DW.MODE", "SYNC", 1)
    careful.set("a", 1)
    answer(NOT_SAFE, n1.resp, "--restart", 2)
    n2.stop()
    gone(n1, "2")
    says(refusal(careful, "SET", "b", 1), "followers")


def a_priority_that_was_set_counts(n1, n2, n3):
    start_cluster((n1, n2, n3), "--mode", "sync")
    for never, heir in ((n2, n3), (n3, n2)):
        dabbawal("config", never.resp, "priority=0")
        dabbawal("config", heir.resp, "--reset", "priority")
        eventually("the other heir", lambda: doctor(n1.resp, "--restart", 1)["question"]["commands"],
                   lambda commands, heir=heir: commands and commands[0].endswith(f":{heir.resp}"))


def a_node_is_removed_once_another_one_archives(n1, n2, n3):
    archive = ("--archive", f"file://{n1.processes.dir}/archive", "--archive-interval", "100ms")
    os.mkdir(f"{n1.processes.dir}/archive")
    start_cluster((n1, n2), "--mode", "sync")
    n3.start("--node-id", 3, "--name", "n3", "--primary", n1.listen, "--mode", "sync", *archive)
    eventually("its archive to matter", lambda: doctor(n1.resp, "--remove", 3),
               lambda r: r["code"] == NOT_SAFE and "archive" in r["question"]["why"])
    eventually("the difference", lambda: doctor(n1.resp), lambda r: "--archive is not set on node n1" in r["topics"]["settings"])
    n2.stop()
    n2.start(*n2.flags, *archive)
    forget = answer(SAFE, n1.resp, "--remove", 3)["commands"]
    n3.stop()
    gone(n1, "3")
    await_("nobody to name it", lambda: len(n1.status()["members"]) == 2)
    paste(*forget)
    lsn = n1.set("a", 1)
    n2.await_archived(lsn)
    assert [n["node_id"] for n in doctor(n1.resp)["nodes"]] == ["1", "2"]


def password_file(node):
    path = f"{node.processes.dir}/pass word"
    with open(path, "w") as f:
        f.write(f"{PASSWORD}\n")
    os.chmod(path, 0o600)
    return path


def add_users(primary, first_at, password):
    dabbawal("user", "add", first_at, "root", "all", "--new-password-file", password)
    await_("the local socket", lambda: os.path.exists(f"{primary.dir}/admin.sock"))
    dabbawal("user", "add", primary.dir, "watch", "monitor", "--new-password-file", password)


def without_tls_the_password_goes_to_named_addresses_only(n1, n2, elsewhere):
    password = password_file(n1)
    login = ("--user", "watch", "--password-file", password)
    n1.start("--node-id", 1)
    n2.start("--node-id", 2, "--primary", n1.listen, "--client-address", elsewhere.address)
    add_users(n1, n1.resp, password)
    with pretender(elsewhere.resp, lambda c, _: c.sendall(b"-NOAUTH Authentication required.\r\n")) as heard:
        advice = found("not-logged-in", n1.resp, *login)
        assert heard and not any(b"sesame" in request or b"AUTH" in request for request in heard), heard
    assert advice["commands"] == [f"dabbawal doctor {n1.address} {elsewhere.address} --user watch --password-file '{password}'"]
    eventually("both to answer", lambda: doctor(n1.resp, n2.resp, *login), lambda r: [n["answers"] for n in r["nodes"]] == [True, True])


def with_tls_a_monitor_gets_into_all_nodes(n1, n2):
    certs, password = f"{n1.processes.dir}/certs", password_file(n1)
    dabbawal("certs", "init", "--dir", certs)
    for n, more in ((n1, ("--retain", "1h")), (n2, ("--primary", n1.listen))):
        dabbawal("certs", "node", n.name, HOST, "--dir", certs)
        n.start("--tls-dir", f"{certs}/node-{n.name}", *more)
    add_users(n1, n1.dir, password)
    report = well(2, n1.resp, "--tls-ca", f"{certs}/ca.crt", "--user", "watch", "--password-file", password)
    says(report["topics"]["settings"], "--retain is ", "1h on node")
    says(dabbawal("doctor", n1.resp, code=1), "CRITICAL: No node responds.", "--tls-ca")


@clock.controlled()
def old_and_slow_nodes_are_findings(old, slow):
    first_release = {"role": "primary", "node_id": "1", "version": "0.1.0\033[2J", "writable": True, "mode": "sync", "acks": 1, "epoch": 1,
                     "followers": [{"node_id": "2", "state": "disconnected"}],
                     "members": [{"node_id": "3", "client_address": f"{old.processes.dir}/socket"}]}

    def drip(connection, request):
        if b"DW.STATUS" in request:
            return
        connection.sendall(b"HTTP/1.0 200 OK\r\n\r\n")
        while True:  # until the doctor hangs up
            connection.sendall(b" ")
            time.sleep(0.05)
    with pretender(old.resp, with_status(json.dumps(first_release).encode())), pretender(slow.http, drip) as heard:
        said, code = time_out_queries(lambda count: len(heard) == 2 and count() == 1, old.resp, slow.http)
    assert code == 6, said
    says(said, "CRITICAL: Node 1 rejects writes", "Node 2 is disconnected", "0.1.0?[2J (an older release", "Node 3: not checked",
         "did not answer within 0.5 s")


def endless_lists_are_no_status(node):
    status = {"role": "primary", "node_id": "1", "members": [{"node_id": str(i)} for i in range(1, 2000)]}
    with pretender(node.resp, with_status(json.dumps(status).encode())):
        says(doctor(node.resp)["nodes"][0]["error"], "not a dabbawal node status")


def wrong_usage_asks_nobody(node):
    for words in ((), (node.resp, "--restart", 1, "--remove", 1), (node.resp, "--timeout", "soon"), ("a:b:c",)):
        assert tool("doctor", *words).returncode == 2, words


@clock.controlled()
def a_first_start_logs_no_failure(n1, n2, n3):
    # A primary warns if its followers take 3 seconds to connect, and they probe its port if it renews its lease late.
    with clock.slowed(10):
        start_cluster([n1, n2, n3], "--mode", "sync", *Etcd(n1.processes).start().node_flags(), "--missed-renewals", 100)
        await_("both followers", lambda: n1.log().count("has caught up") == 2)
        alarming = [line for n in (n1, n2, n3) for line in n.log().splitlines() if " INFO " not in line or "disconnected" in line]
    assert not [line for line in alarming if "may drop a lease" not in line], alarming  # a real defect of old etcd versions


def nodes_are_shown_and_forgotten_by_name(n1, n2, n3):
    advertised = f"localhost:{n1.listen}"
    n1.start("--advertise", advertised)
    n2.start("--name", "twin", "--primary", n1.listen)
    n3.start("--name", "twin", "--primary", n1.listen)
    n2.await_lsn("applied_lsn", n1.set("a", 1))
    table = eventually("both followers", lambda: dabbawal("status", n1.resp), lambda text: text.count("streaming") == 2)
    says(table, f"\nprimary {advertised} ", f"twin      -       {n2.peer}", n2.status()["node_id"])
    own = eventually("the primary's name", lambda: dabbawal("status", n2.resp), lambda text: f"Node twin follows node {advertised}" in text)
    assert "commits" not in own, own
    says(dabbawal("forget", n1.resp, "twin", code=1), "more than one follower")
    says(dabbawal("forget", n1.resp, "other", code=1), "no follower")
    n3.stop()
    n3.start("--name", "n3", "--primary", n1.listen)
    eventually("the new name", lambda: dabbawal("status", n1.resp), lambda text: "\n  n3 " in text)
    n3.stop()
    eventually("its absence", lambda: dabbawal("status", n1.resp), lambda text: "Node n3 is disconnected" in text)
    dabbawal("forget", n1.resp, "n3")
    assert [f["name"] for f in n1.status()["followers"]] == ["twin"]
    says(run("dabbawal-primary", "--name", "a b", code=2), "--name: 'a b' is not a valid node name")


play(a_first_start_logs_no_failure, nodes_are_shown_and_forgotten_by_name,
     each_node_is_restarted_as_it_advises, a_primary_is_lost_with_a_write_in_doubt, what_single_writes_ask_for_counts,
     a_node_is_removed_once_another_one_archives, without_tls_the_password_goes_to_named_addresses_only,
     with_tls_a_monitor_gets_into_all_nodes, old_and_slow_nodes_are_findings, endless_lists_are_no_status, wrong_usage_asks_nobody,
     a_priority_that_was_set_counts)
