"""`dabbawal drill` with real daemons and a real etcd.   usage: drill_test.py SOURCE_DIR BUILD_DIR [TEST...]"""
# test: coverage

import json
import os
import pathlib
import signal
import subprocess
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import await_primary, dabbawal, start_cluster
from processes import HOST, PATIENCE_S, await_
from scenes import PASSWORD, add_user, play
from sites import Etcd, Refused

FAILED, REFUSED, INTERRUPTED = 1, 6, 130
LONG = ("--hold=10m", "--deadline=1h")
LEASE_S = 30
REGION_TIMEOUT_S = 6


def command(node, *words):
    """Returns the reply, or the text of an error reply."""
    try:
        return node.admin(*words)
    except Refused as error:
        return str(error)


def audited(node, text):
    await_(f"'{text}' in the audit log of {node.name}", lambda: text in node.audit_log())


def start_regions(nodes, regions, *flags, own=lambda node: ()):
    start_cluster(nodes, *flags, own=lambda node: ("--region", regions[nodes.index(node)], *own(node)))
    nodes[0].await_followers(len(nodes) - 1, counting=False)
    await_("a write", lambda: command(nodes[0], "SET", "dabbawal:drill:mine", "kept") == "OK")
    return nodes


def failover_flags(etcd):
    return *etcd.coordinator(), "--mode=sync", f"--lease-ttl={LEASE_S}s", "--renew-interval=200ms", "--candidate-wait=200ms", "--failover-cooldown=0"


def await_step_down(primary):
    """An isolated primary steps down after four fifths of its lease."""
    clock.skip(LEASE_S * 4 / 5)
    primary.await_status("the end of its lease", lambda status: status["fenced"] or status["role"] != "primary")


def fail_over(etcd, isolated, *others):
    """Ends the isolated primary's lease, and skips most of the promotion's wait. If a voter stalls, another promotion follows."""
    def promotions():
        return sum(node.log().count("starting promotion") for node in others)

    before = promotions()
    await_step_down(isolated)
    etcd.revoke_lease(isolated.status()["node_id"])
    await_("a promotion", lambda: promotions() > before)
    clock.skip(9)  # it waits 12 seconds for the isolated node, and the other voter needs the rest to respond


def pass_deadline(isolated, primary):
    """Each skip follows a renewal, so that the primary keeps its lease."""
    def passed(status):
        if not status["drill"] or status["drill"]["state"] != "isolated":
            return True
        if primary.status()["coordinator"]["lease_left_ms"] > 20000:
            clock.skip(min(10, status["drill"]["deadline_in_ms"] / 1000))
        return False

    isolated.await_status("the deadline", passed)


class Drill:
    def __init__(self, processes, *words):
        real_time = {name: value for name, value in os.environ.items() if name != "DW_CLOCK"}  # a skip would end its requests
        self.process = subprocess.Popen(["dabbawal", "drill", *words, "--json"], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=real_time)
        processes.running.append(self.process)

    def await_event(self, text):
        assert any(text in line for line in self.process.stderr), self.process.stdout.read()
        return self

    def report(self, code=0):
        report = json.loads(self.process.communicate(timeout=3 * PATIENCE_S)[0])
        assert code in (None, self.process.returncode), (self.process.returncode, report)
        return report


def await_verdict(processes, words, refusal=None):
    """Waits until a dry run is accepted, or is refused for that reason."""
    def matches():
        reasons = Drill(processes, *words, "--dry-run").report(None)["reasons"]
        pathlib.Path("reasons.log").write_text("\n".join(reasons))  # shown if the test fails
        return any(refusal in reason for reason in reasons) if refusal else not reasons

    await_(refusal or "the drill to be safe", matches)


def start_drill(processes, primary, *words):
    """The command refuses a drill if a follower lags by a second, so the nodes' clock is slow until it has checked that."""
    primary.await_status("no lag", lambda status: not any(f["lag_lsns"] for f in status["followers"]))
    with clock.slowed():
        drill = Drill(processes, *words)
        drill.process.stderr.readline()  # the first event, or the end of the command
    return drill


def is_undone(nodes):
    statuses = [node.status() for node in nodes]
    return statuses[0]["takes_writes"] and not any(s["drill"] for s in statuses) and command(nodes[0], "KEYS", "*") == ["dabbawal:drill:mine"]


@clock.controlled()
@clock.slowed(10)  # a drill's switchover waits only 2.5 seconds for the primary, and a lag of one second prevents a drill
def a_switchover_without_etcd(n1, n2, processes):
    nodes = start_regions((n1, n2), "ab", "--cluster-name=shop", "--heartbeat=50ms")
    failover = ("failover", n2.address)
    await_verdict(processes, failover)
    epoch = n1.status()["epoch"]
    assert "Switch over from n1 to n2" in dabbawal("drill", *failover, "--dry-run")
    assert "async mode" in dabbawal("drill", "region", n1.address, "a", code=REFUSED)
    assert "no member is in the region c" in dabbawal("drill", "region", n1.address, "c", code=REFUSED)
    assert "cannot create" in dabbawal("drill", *failover, "--report=missing/report", code=2)
    assert "--deadline" in dabbawal("drill", *failover, "--hold=1m", code=2)
    assert n1.status()["epoch"] == epoch and "dw.drill" not in await_("the audit log", n1.audit_log)

    for words in ("START", "a b", 1000), ("START", "a", 0), ("START", "a", 3600001), ("START", "a", 1, "x"), ("END", "a", "b"):
        assert command(n1, "DW.DRILL", *words).startswith("ERR"), words
    assert command(n1, "DW.DRILL", "START", "other", 3600000) == "OK"
    assert "cannot be isolated" in command(n1, "DW.DRILL", "ISOLATE", "other")
    assert "another drill is running" in dabbawal("drill", *failover, code=REFUSED)
    dabbawal("drill", "stop", n2.address)
    await_verdict(processes, failover)

    text = dabbawal("drill", *failover, "--hold=0", "--max-rto=0", "--report=report.json", code=FAILED)
    report = json.loads(pathlib.Path("report.json").read_text())
    assert "FAILED" in text and report["reasons"] == [f"the RTO of {report['rto_ms']} ms exceeds --max-rto"], report
    assert (report["method"], report["primary_during_fault"], report["rpo_ms"], report["restored"]) == ("switchover", "n2", 0, True), report
    assert is_undone(nodes)

    drill = Drill(processes, *failover, *LONG).await_event("n2 acknowledges writes")
    assert command(n2, "DEL", f"dabbawal:drill:{n2.status()['drill']['id']}:1") == 1
    drill.process.send_signal(signal.SIGINT)
    report = drill.report(INTERRUPTED)
    assert report["probes_lost"] == 1 and report["rpo_ms"] > 0 and "exceeds --max-rpo" in report["reasons"][0], report
    assert report["restored"] and is_undone(nodes)

    # The nodes delete the probes while the command is suspended, which must not count as lost writes.
    await_verdict(processes, failover)
    drill = Drill(processes, *failover, *LONG).await_event("n2 acknowledges writes")
    drill.process.send_signal(signal.SIGSTOP)
    dabbawal("drill", "stop", n1.address)
    await_("the end of the drill", lambda: not n1.status()["drill"] and not n2.status()["drill"])
    drill.process.send_signal(signal.SIGCONT)
    report = drill.report(FAILED)
    assert "ended early" in report["reasons"][0] and report["rpo_ms"] is None and is_undone(nodes), report


@clock.controlled()
def regions_with_tls_and_users(n1, n2, n3, processes):
    dabbawal("certs", "init")
    for name in "n1", "n2", "n3":
        dabbawal("certs", "node", name, HOST)
    etcd = Etcd(processes).start()
    nodes = start_regions((n1, n2, n3), ("main", "main", "far"), *failover_flags(etcd), "--login-timeout=60s",
                          own=lambda node: (f"--tls-dir=certs/node-{node.name}",))
    for user, *rules in ("root", "+@all", "~*"), ("viewer", "+@monitor"), ("operator", "+@admin"):
        add_user(n1, user, *rules)
    os.environ.update(DABBAWAL_USER="root", DABBAWAL_PASSWORD=PASSWORD, DABBAWAL_TLS_CA="certs/ca.crt")
    main, far = ("region", n3.address, "main"), ("region", "./n1", "far")

    await_verdict(processes, main, "set ack-regions=1")
    dabbawal("cluster", "set", "./n1", "ack-regions=1", f"region-timeout={REGION_TIMEOUT_S}s")
    await_verdict(processes, far, "on-region-loss is wait")
    dabbawal("cluster", "set", "./n1", "on-region-loss=continue")
    await_verdict(processes, main)
    for user, reason in ("viewer", "cannot start the drill"), ("operator", "cannot write and read"):
        report = start_drill(processes, n1, *main, f"--user={user}").report(FAILED)
        assert reason in report["reasons"][0] and report["restored"] is None and is_undone(nodes), report

    drill = start_drill(processes, n1, *main, "--hold=0", "--max-rto=1m", "--deadline=1h").await_event("isolated n2")
    etcd.revoke_lease(2)
    etcd.revoke_lease(1)  # last, because it starts the failover
    drill.await_event("waiting for the original state")
    n3.await_followers(2, counting=False)
    clock.await_region(n1, "main", in_sync=True, timeout_s=REGION_TIMEOUT_S)  # n1 then starts a switchover, which a skip could end
    report = drill.report()
    assert report["isolated"] == ["n1", "n2"] and report["primary_during_fault"] == "n3" and report["probes_lost"] == 0, report
    assert n3.status()["coordinator"]["failovers"] >= 1
    assert n1.status()["regions"]["reason"] != "out-of-sync" and is_undone(nodes)
    await_("full protection", lambda: n1.status()["regions"]["protection"] == "full")
    audited(n1, f"dw.drill|isolate {report['id']}")
    audited(n1, "took the primary role back")
    for limit, protection in (1, "reduced"), (10, "full"):  # the drill has used one failover
        assert command(n1, "CONFIG", "SET", "max-failovers-per-hour", limit) == "OK"
        await_(f"{protection} protection", lambda p=protection: n1.status()["regions"]["protection"] == p)
        assert ("failover-limit" in [f["finding"] for f in n1.status()["findings"]]) == (limit == 1)

    await_verdict(processes, far)
    drill = start_drill(processes, n1, *far, *LONG).await_event("isolated n3")
    clock.await_region(n1, "far", in_sync=False, timeout_s=REGION_TIMEOUT_S)
    await_("reduced protection", lambda: n1.status()["regions"]["reason"] == "out-of-sync")
    assert "cut off from the other nodes" in dabbawal("status", "./n3")
    drill.process.send_signal(signal.SIGINT)
    n3.await_lsn("durable_lsn", n1.status()["written_lsn"])
    clock.await_region(n1, "far", in_sync=True, timeout_s=REGION_TIMEOUT_S)
    assert drill.report(INTERRUPTED)["restored"] and n1.status()["regions"]["reason"] != "out-of-sync" and is_undone(nodes)
    await_("full protection", lambda: n1.status()["regions"]["protection"] == "full")
    for name in "DABBAWAL_USER", "DABBAWAL_PASSWORD", "DABBAWAL_TLS_CA":
        del os.environ[name]


@clock.controlled()
def a_killed_command_and_real_failures(n1, n2, n3, processes):
    etcd = Etcd(processes).start()
    nodes = start_regions((n1, n2, n3), "aaa", *failover_flags(etcd))
    failover = ("failover", n1.address)
    await_verdict(processes, failover)
    dabbawal("pause", *etcd.coordinator())
    await_verdict(processes, failover, "paused")
    dabbawal("resume", *etcd.coordinator())
    assert command(n2, "CONFIG", "SET", "max-failovers-per-hour", 1) == "OK"
    await_verdict(processes, failover, "no failover for a real failure")
    assert command(n2, "CONFIG", "SET", "max-failovers-per-hour", 10) == "OK"
    await_verdict(processes, failover)

    start_drill(processes, n1, *failover, "--hold=1m", "--deadline=2m").await_event("isolated n1").process.kill()
    fail_over(etcd, *nodes)
    pass_deadline(n1, await_primary((n2, n3)))
    await_("the nodes to undo the drill", lambda: is_undone(nodes))
    audited(n1, "the deadline has passed")

    await_verdict(processes, failover)
    drill = start_drill(processes, n1, *failover, *LONG).await_event("isolated n1")
    assert command(n1, "SET", "k", "v").startswith(("FENCED", "READONLY", "NOREPLICAS"))
    n1.await_status("the renewals to stop", lambda status: status["coordinator"]["lease_left_ms"] < (LEASE_S * 4 / 5 - 2) * 1000)
    await_step_down(n1)
    n3.kill()
    await_("writes without n3", lambda: command(n1, "SET", "dabbawal:drill:mine", "kept") == "OK")
    n3.start()
    report = drill.report(FAILED)
    assert "n3 stopped answering" in report["reasons"][0] and report["restored"] and is_undone(nodes), report

    await_verdict(processes, failover)
    drill = start_drill(processes, n1, *failover, *LONG).await_event("isolated n1")
    fail_over(etcd, *nodes)
    drill.await_event("acknowledges writes")
    n1.restart()
    report = drill.report(FAILED)
    assert "n1" in report["reasons"][0] and report["restored"] and report["probes_lost"] == 0 and is_undone(nodes), report

    n1.pipeline("DW.MODE ASYNC", "SET weak 1")
    await_verdict(processes, failover, "could lose such writes")


play(a_switchover_without_etcd, regions_with_tls_and_users, a_killed_command_and_real_failures)
