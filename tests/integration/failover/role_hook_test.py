"""Tests --on-role-change and the failover report with real daemons.   usage: role_hook_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import json
import os
import pathlib
import re
import subprocess
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Etcd, attempt, dabbawal, run, start_cluster, tool
from processes import await_, eventually
from scenes import SOURCE, doctor, play, refusal, says

PAGE = pathlib.Path(SOURCE, "docs/operations/role-change-hook.md").read_text()
os.environ.update(AWS_SECRET_ACCESS_KEY="secret", SOME_TOKEN="secret")


def recorder(node):
    """A command that appends its environment and an empty line to a file named after the node."""
    return f'printf "%s\\n\\n" "$(env)" >>{node.processes.dir}/$DABBAWAL_NODE_NAME.events'


def read(path):
    return attempt(pathlib.Path(path).read_text) or ""


def await_events(node, *expected):
    """Awaits these events as the most recent ones. Returns the last run for each event, as a dictionary of its variables without their prefix."""
    def runs():
        return [dict(line.removeprefix("DABBAWAL_").split("=", 1) for line in run.split("\n"))
                for run in read(f"{node.dir}.events").split("\n\n")[:-1]]
    found = eventually(f"{expected} at {node.name}", runs, lambda r: tuple(f"{e['EVENT']}/{e['ROLE']}" for e in r[-len(expected):]) == expected)
    return {run["EVENT"]: run for run in found}


def audited(node, event, what):
    """Awaits a line of the audit log, and returns its `why`."""
    def find():
        return next((line["why"] for line in node.audit_entries() if line["event"] == event and line["what"] == what), None)
    return await_(f"{event} {what} in the audit log of {node.name}", find)


def replicate_a_write(cluster):
    primary = cluster[0]
    primary.await_followers(len(cluster) - 1)
    lsn = primary.set("a", 1)
    for node in cluster[1:]:
        node.await_lsn("applied_lsn", lsn)
    return lsn


def is_running(pid):
    return not re.search(r"^$|\) Z ", read(f"/proc/{pid}/stat").strip())


def an_automatic_failover_is_reported_everywhere(n1, n2, n3):
    etcd = Etcd(n1.processes).start().coordinator()
    region = "$(exit 1);`x`"
    start_cluster((n1, n2, n3), "--mode", "sync", *etcd, "--lease-ttl", "60s", "--renew-interval", "200", "--region", region, "--on-role-change", recorder(n1))
    lsn = replicate_a_write((n1, n2, n3))
    await_events(n1, "startup/primary")
    assert n2.status()["last_failover"] is None and not n2.metric("last_failover_verified")
    n1.kill()
    new = await_("a verified primary", lambda: next((n for n in (n2, n3) if (n.status()["last_failover"] or {}).get("verified")), None))

    report = new.status()["last_failover"]
    expected = {"cause": "automatic", "forced": False, "old_primary": "1", "old_primary_name": "n1", "start_lsn": lsn, "probe_lsn": lsn + 1,
                "sync_writes_safe": True, "lost_first_lsn": None, "loss_final": False}
    assert expected.items() <= report.items() and report["rto_ms"] > report["promotion_ms"], report
    events = await_events(new, "started/follower", "completed/primary", "verified/primary")
    expected = {"CAUSE": "automatic", "CLUSTER": "shop", "REGION": region, "OLD_PRIMARY_NAME": "n1", "CLIENT_ADDRESS": new.address,
                "EPOCH": str(report["epoch"]), "RTO_MS": str(report["rto_ms"]), "LOST_FIRST_LSN": "", "SYNC_WRITES_SAFE": "1"}
    assert expected.items() <= events["verified"].items() and events["completed"]["RTO_MS"] == "", events
    says(audited(new, "failover", "verified"), f"was {report['rto_ms']} ms", "no acknowledged sync write was lost")
    says(audited(new, "role-hook", "completed"), "succeeded")
    says(dabbawal("status", new.resp), "promoted in place of n1 (automatic); verified by a probe write; RTO")
    assert new.metric("last_failover_rto_seconds") == [report["rto_ms"] / 1000]
    assert new.redis.keys() == [b"a"]
    new.stop()
    assert "skipped" not in audited(new, "role-hook", "demoted")


def a_forced_promotion_reports_what_the_old_primary_had(n1, n2):
    start_cluster((n1, n2), "--on-role-change", recorder(n1))
    lsn = replicate_a_write((n1, n2))
    await_events(n1, "startup/primary")
    await_events(n2, "startup/follower")
    n2.stop()
    n1.set("b", 1)
    n1.set("c", 1)
    n1.kill()
    n2.start()
    refusal(n2.redis, "DW.PROMOTE", "HANDOVER")
    dabbawal("promote", n2.resp, "--force", "--timeout", "30s")
    so_far = ("startup/follower", "startup/follower", "started/follower", "failed/follower", "started/follower", "completed/primary", "verified/primary")
    events = await_events(n2, *so_far)
    says(events["failed"]["MESSAGE"], "DW_NOT_FOUND")
    assert {"FORCED": "1", "RTO_MS": "", "LOSS_FINAL": "0", "SYNC_WRITES_SAFE": "0"}.items() <= events["verified"].items(), events

    n1.start()
    await_events(n1, "startup/primary", "startup/follower")
    loss = await_events(n2, *so_far, "loss/primary")["loss"]
    assert (loss["LOST_FIRST_LSN"], loss["LOST_LAST_LSN"]) == (str(lsn + 1), str(lsn + 2)), loss
    says(audited(n2, "failover", "loss"), f"LSNs {lsn + 1} to {lsn + 2} were lost, and may include acknowledged writes")
    assert n2.metric("last_failover_lost_lsns") == [2]


def a_command_that_hangs_blocks_neither_a_switchover_nor_the_shutdown(n1, n2):
    hang = f"sleep 600 & echo $! >{n1.processes.dir}/$DABBAWAL_NODE_NAME.$DABBAWAL_EVENT; wait"
    start_cluster((n1, n2), "--on-role-change", hang, "--on-role-change-timeout", "1h")
    replicate_a_write((n1, n2))
    sleeper = await_("the command", lambda: read(f"{n2.dir}.startup").strip())
    dabbawal("switchover", n1.resp, n2.resp, "--timeout", "30s")
    await_("the probe", lambda: n2.status()["last_failover"]["verified"])
    assert is_running(sleeper) and not read(f"{n2.dir}.started")
    for node in n1, n2:
        node.process.terminate()
    for node in n1, n2:
        assert node.wait() == 0
    says(audited(n2, "role-hook", "startup"), "was killed", "the daemon is stopping")
    await_("the process group to end", lambda: not is_running(sleeper))


def a_command_that_floods_or_fails_is_logged(flooder, failer):
    flooder.start("--on-role-change", "yes flood", "--on-role-change-timeout", "200")
    failer.start("--on-role-change", "echo first; echo no such zone >&2; exit 3")
    says(audited(flooder, "role-hook", "startup"), "was killed", "it timed out")
    says(audited(failer, "role-hook", "startup"), "failed with exit code 3")
    failer.await_log("its output ended with: first no such zone\n")
    assert len(flooder.log()) < 10000
    run("pgrep", "--parent", flooder.process.pid, code=1)  # no child is left, not even a zombie


def a_failed_command_is_shown_until_it_is_made_up_for(n1, n2):
    broken = pathlib.Path(n1.processes.dir, "broken")
    start_cluster((n1, n2), "--on-role-change", f'[ $DABBAWAL_EVENT != completed ] || [ ! -e {broken} ] || {{ echo secret; exit 7; }}')
    replicate_a_write((n1, n2))
    drill = ("drill", "failover", n1.resp, "--hold", "0")
    await_("a safe drill", lambda: tool(*drill, "--dry-run").returncode == 0)
    assert n1.metric("role_hook_failed") == [0]
    broken.touch()
    says(dabbawal(*drill, code=1), "FAILED", "hook of n1 has failed", "hook of n2 failed during the drill")
    status = n1.status()  # the command has since succeeded for `verified`, which moves no address
    says(status["role_hook"]["last_error"], "'completed' failed with exit code 7")
    assert status["verdict"]["level"] != "ok" and "secret" not in json.dumps(status)
    assert (n1.metric("role_hook_failed"), n2.metric("role_hook_failed"), n2.metric("role_hook_failures_total")) == ([1], [0], [1])
    assert "role-hook-failed" in [f["finding"] for f in doctor(n2.resp)["findings"]]
    says(dabbawal(*drill, "--dry-run", code=6), "hook of n1 has failed")
    broken.unlink()
    dabbawal("switchover", n1.resp, n2.resp, "--timeout", "30s")
    await_("the failure to be cleared", lambda: n1.metric("role_hook_failed") == [0])


def the_command_inherits_nothing_and_no_client_can_set_it(node):
    state = f"exec >{node.dir}.state; ls -l /proc/$$/fd/; grep '^Sig[BI]' /proc/self/status"
    node.start("--name", node.name, "--on-role-change", f"{recorder(node)}; {state}")
    says(audited(node, "role-hook", "startup"), "succeeded")
    variables = await_events(node, "startup/primary")["startup"]
    documented = set(re.findall(r"`(?:DABBAWAL_)?([A-Z_]+)`", PAGE))
    assert variables.keys() - documented <= {"PWD", "OLDPWD", "SHLVL", "_"}, variables  # the shell sets these
    assert set(re.findall(r"`DABBAWAL_([A-Z_]+)`", PAGE)) <= variables.keys(), variables
    state = read(f"{node.dir}.state")
    assert f"{node.dir}/" not in state and "socket:" not in state and "anon_inode" not in state, state
    # The C library keeps two real-time signals for itself.
    assert [int(mask, 16) & 0x7fffffff for mask in re.findall(r"^Sig\w+:\s+(\w+)", state, re.M)] == [0, 0], state
    for command in "CONFIG", "DW.CONFIG":
        says(refusal(node.redis, command, "SET", "on-role-change", "id"), "restart")


def the_example_holds_the_address_only_on_a_primary():
    script = re.search(r"^```bash\n(.*?)^```", PAGE, re.M | re.S)[1]
    for event, role, action in (("startup", "primary", "replace"), ("completed", "primary", "replace"), ("startup", "follower", "flush"),
                                ("demoted", "follower", "flush"), ("started", "follower", ""), ("verified", "primary", "")):
        done = subprocess.run(["/bin/sh", "-c", f'ip() {{ printf %s "$2"; }}\n{script}'], env={"DABBAWAL_EVENT": event, "DABBAWAL_ROLE": role},
                              capture_output=True, text=True, check=True)
        assert done.stdout == action, (event, role, done)


play(an_automatic_failover_is_reported_everywhere, a_forced_promotion_reports_what_the_old_primary_had,
     a_command_that_hangs_blocks_neither_a_switchover_nor_the_shutdown, a_command_that_floods_or_fails_is_logged,
     a_failed_command_is_shown_until_it_is_made_up_for, the_command_inherits_nothing_and_no_client_can_set_it,
     the_example_holds_the_address_only_on_a_primary)
