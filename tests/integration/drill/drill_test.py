"""`dabbawal drill` with real daemons and a real etcd.   usage: drill_test.py SOURCE_DIR BUILD_DIR [TEST...]"""
# test: coverage

import json
import os
import pathlib
import signal
import socket
import subprocess
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/integration/security")
from cluster import HOST, PASSWORD, PATIENCE_S, Node, await_, run, run_tests  # noqa: E402
from sites import Client, Refused  # noqa: E402

FAILED, REFUSED, INTERRUPTED = 1, 6, 130
LONG = ("--hold=10m", "--deadline=1h")


def address(node):
    return f"{HOST}:{node.resp}"


class LocalClient(Client):
    def __init__(self, path):
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.connect(path)
        self.replies = self.socket.makefile("rb")


def command(node, *words):
    """Returns the reply, or the text of an error reply. Only a node with TLS has the local socket."""
    local = f"{node.name}/admin.sock"
    with LocalClient(local) if os.path.exists(local) else Client(node.resp) as client:
        try:
            return client.call(*map(str, words))
        except Refused as error:
            return str(error)


def status(node):
    return json.loads(command(node, "DW.STATUS"))


def audited(node, text):
    await_(f"'{text}' in the audit log of {node.name}", lambda: text in pathlib.Path(f"{node.name}/audit.log").read_text())


def start_cluster(processes, regions, *flags, etcd=True, own=lambda node: ()):
    nodes = [Node(processes, "n1")]
    nodes += [Node(processes, f"n{i}", nodes[0]) for i in range(2, len(regions) + 1)]
    flags += (f"--peers={','.join(f'{HOST}:{n.listen}' for n in nodes)}", "--cluster-name=shop")
    if etcd:
        processes.coordinator = f"--coordinator=etcd://{HOST}:{processes.start_etcd()}"
        flags += (processes.coordinator, "--mode=sync", "--lease-ttl=3s", "--renew-interval=200ms", "--candidate-wait=200ms",
                  "--failover-cooldown=0")
    for number, (node, region) in enumerate(zip(nodes, regions, strict=True), 1):
        node.flags = (f"--node-id={number}", f"--name={node.name}", f"--region={region}", *flags, *own(node))
        node.start(*node.flags)
    await_("all followers", lambda: [f["state"] for f in status(nodes[0])["followers"]] == ["streaming"] * (len(nodes) - 1))
    await_("a write", lambda: command(nodes[0], "SET", "dabbawal:drill:mine", "kept") == "OK")
    return nodes


class Drill:
    def __init__(self, processes, *words):
        self.process = subprocess.Popen(["dabbawal", "drill", *words, "--json"], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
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


def is_undone(nodes):
    statuses = [status(node) for node in nodes]
    return statuses[0]["takes_writes"] and not any(s["drill"] for s in statuses) and command(nodes[0], "KEYS", "*") == ["dabbawal:drill:mine"]


def a_switchover_without_etcd(processes):
    nodes = n1, n2 = start_cluster(processes, "ab", etcd=False)
    failover = ("failover", address(n2))
    await_verdict(processes, failover)
    epoch = status(n1)["epoch"]
    assert "Switch over from n1 to n2" in run("dabbawal", "drill", *failover, "--dry-run")
    assert "async mode" in run("dabbawal", "drill", "region", address(n1), "a", code=REFUSED)
    assert "no member is in the region c" in run("dabbawal", "drill", "region", address(n1), "c", code=REFUSED)
    assert "cannot create" in run("dabbawal", "drill", *failover, "--report=missing/report", code=2)
    assert "--deadline" in run("dabbawal", "drill", *failover, "--hold=1m", code=2)
    assert status(n1)["epoch"] == epoch and "dw.drill" not in pathlib.Path("n1/audit.log").read_text()

    for words in ("START", "a b", 1000), ("START", "a", 0), ("START", "a", 3600001), ("START", "a", 1, "x"), ("END", "a", "b"):
        assert command(n1, "DW.DRILL", *words).startswith("ERR"), words
    assert command(n1, "DW.DRILL", "START", "other", 3600000) == "OK"
    assert "cannot be isolated" in command(n1, "DW.DRILL", "ISOLATE", "other")
    assert "another drill is running" in run("dabbawal", "drill", *failover, code=REFUSED)
    run("dabbawal", "drill", "stop", address(n2))
    await_verdict(processes, failover)

    text = run("dabbawal", "drill", *failover, "--hold=0", "--max-rto=0", "--report=report.json", code=FAILED)
    report = json.loads(pathlib.Path("report.json").read_text())
    assert "FAILED" in text and report["reasons"] == [f"the RTO of {report['rto_ms']} ms exceeds --max-rto"], report
    assert (report["method"], report["primary_during_fault"], report["rpo_ms"], report["restored"]) == ("switchover", "n2", 0, True), report
    assert is_undone(nodes)

    drill = Drill(processes, *failover, *LONG).await_event("n2 acknowledges writes")
    assert command(n2, "DEL", f"dabbawal:drill:{status(n2)['drill']['id']}:1") == "1"
    drill.process.send_signal(signal.SIGINT)
    report = drill.report(INTERRUPTED)
    assert report["probes_lost"] == 1 and report["rpo_ms"] > 0 and "exceeds --max-rpo" in report["reasons"][0], report
    assert report["restored"] and is_undone(nodes)

    # The nodes delete the probes while the command is suspended, which must not count as lost writes.
    await_verdict(processes, failover)
    drill = Drill(processes, *failover, *LONG).await_event("n2 acknowledges writes")
    drill.process.send_signal(signal.SIGSTOP)
    run("dabbawal", "drill", "stop", address(n1))
    await_("the end of the drill", lambda: not status(n1)["drill"] and not status(n2)["drill"])
    drill.process.send_signal(signal.SIGCONT)
    report = drill.report(FAILED)
    assert "ended early" in report["reasons"][0] and report["rpo_ms"] is None and is_undone(nodes), report


def regions_with_tls_and_users(processes):
    run("dabbawal", "certs", "init")
    for name in "n1", "n2", "n3":
        run("dabbawal", "certs", "node", name, HOST)
    nodes = n1, _, n3 = start_cluster(processes, ("main", "main", "far"), own=lambda node: (f"--tls-dir=certs/node-{node.name}",))
    for user, *rules in ("root", "+@all", "~*"), ("viewer", "+@monitor"), ("operator", "+@admin"):
        assert command(n1, "ACL", "SETUSER", user, "on", f">{PASSWORD}", *rules) == "OK"
    os.environ.update(DABBAWAL_USER="root", DABBAWAL_PASSWORD=PASSWORD, DABBAWAL_TLS_CA="certs/ca.crt")
    main, far = ("region", address(n3), "main"), ("region", "./n1", "far")

    await_verdict(processes, main, "set ack-regions=1")
    run("dabbawal", "cluster", "set", "./n1", "ack-regions=1", "region-timeout=1s")
    await_verdict(processes, far, "on-region-loss is wait")
    run("dabbawal", "cluster", "set", "./n1", "on-region-loss=continue")
    await_verdict(processes, main)
    for user, reason in ("viewer", "cannot start the drill"), ("operator", "cannot write and read"):
        report = Drill(processes, *main, f"--user={user}").report(FAILED)
        assert reason in report["reasons"][0] and report["restored"] is None and is_undone(nodes), report

    report = Drill(processes, *main, "--hold=0", "--max-rto=1m").report()
    assert report["isolated"] == ["n1", "n2"] and report["primary_during_fault"] == "n3" and report["probes_lost"] == 0, report
    assert status(n3)["coordinator"]["failovers"] >= 1
    assert status(n1)["regions"]["protection"] == "full" and is_undone(nodes)
    audited(n1, f"dw.drill|isolate {report['id']}")
    audited(n1, "took the primary role back")
    for limit, protection in (1, "reduced"), (10, "full"):  # the drill has used one failover
        assert command(n1, "CONFIG", "SET", "max-failovers-per-hour", limit) == "OK"
        await_(f"{protection} protection", lambda p=protection: status(n1)["regions"]["protection"] == p)
        assert ("failover-limit" in [f["finding"] for f in status(n1)["findings"]]) == (limit == 1)

    await_verdict(processes, far)
    drill = Drill(processes, *far, *LONG)
    await_("reduced protection", lambda: status(n1)["regions"]["reason"] == "out-of-sync")
    assert "cut off from the other nodes" in run("dabbawal", "status", "./n3")
    drill.process.send_signal(signal.SIGINT)
    assert drill.report(INTERRUPTED)["restored"] and status(n1)["regions"]["protection"] == "full" and is_undone(nodes)
    for name in "DABBAWAL_USER", "DABBAWAL_PASSWORD", "DABBAWAL_TLS_CA":
        del os.environ[name]


def a_killed_command_and_real_failures(processes):
    nodes = n1, n2, n3 = start_cluster(processes, "aaa")
    failover = ("failover", address(n1))
    await_verdict(processes, failover)
    run("dabbawal", "pause", processes.coordinator, "--cluster-name=shop")
    await_verdict(processes, failover, "paused")
    run("dabbawal", "resume", processes.coordinator, "--cluster-name=shop")
    assert command(n2, "CONFIG", "SET", "max-failovers-per-hour", 1) == "OK"
    await_verdict(processes, failover, "no failover for a real failure")
    assert command(n2, "CONFIG", "SET", "max-failovers-per-hour", 10) == "OK"
    await_verdict(processes, failover)

    Drill(processes, *failover, "--hold=4s", "--deadline=5s").await_event("isolated n1").process.kill()
    await_("the nodes to undo the drill", lambda: is_undone(nodes))
    audited(n1, "the deadline has passed")

    await_verdict(processes, failover)
    drill = Drill(processes, *failover, *LONG).await_event("isolated n1")
    assert command(n1, "SET", "k", "v").startswith(("FENCED", "READONLY", "NOREPLICAS"))
    n3.process.kill()
    await_("writes without n3", lambda: command(n1, "SET", "dabbawal:drill:mine", "kept") == "OK")
    n3.start(*n3.flags)
    report = drill.report(FAILED)
    assert "n3 stopped answering" in report["reasons"][0] and report["restored"] and is_undone(nodes), report

    await_verdict(processes, failover)
    drill = Drill(processes, *failover, *LONG).await_event("acknowledges writes")
    n1.stop()
    n1.start(*n1.flags)
    report = drill.report(FAILED)
    assert "n1" in report["reasons"][0] and report["restored"] and report["probes_lost"] == 0 and is_undone(nodes), report

    n1.redis(stdin="DW.MODE ASYNC\nSET weak 1\n")
    await_verdict(processes, failover, "could lose such writes")


run_tests(a_switchover_without_etcd, regions_with_tls_and_users, a_killed_command_and_real_failures)
