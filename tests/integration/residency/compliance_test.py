"""Tests `dabbawal doctor --compliance`, and runs the commands that it suggests.   usage: compliance_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import json
import pathlib
import shlex
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import dabbawal, execute, start_cluster, tool
from processes import HOST, await_, eventually
from regions import contains, start_in, succeeds
from scenes import play, says

PASSWORD = "a-password-for-the-test"


def report(*words):
    done = tool("doctor", "--compliance", "--timeout", "20s", "--json", *words)
    return {**json.loads(done.stdout), "code": done.returncode}


def findings(name, *words):
    return [f for f in report(*words)["findings"] if f["finding"] == name]


def paste(command, *more):
    return execute(*shlex.split(command), *more, env={"DABBAWAL_NEW_PASSWORD": PASSWORD})


def fix(name, text, *words, more=()):
    """Runs the commands of the finding as they are printed, and waits until the finding is gone."""
    def matching():
        return [f for f in findings(name, *words) if text in f["what"]]
    commands = eventually(f"the finding {name}", matching, bool)[0]["commands"]
    assert commands
    for command in commands:
        eventually(command, lambda command=command: paste(command, *more), lambda done: done.returncode == 0)
    eventually(f"the end of {name}", matching, lambda found: not found)


def the_suggested_commands_fix_a_new_cluster(n1, n2):
    archive = ("--archive", f"file://{n1.processes.dir}/archive", "--archive-interval", "100ms", "--mode", "sync")
    start_cluster((n1, n2), *archive)
    n1.await_followers(1, counting=False)
    n1.set("a", 1)
    await_("the audit logs", lambda: all(contains(node.dir, '"event":"started"') for node in (n1, n2)))
    first = report(n2.resp)
    assert first["complete"] and first["code"] == 6 and len(first["nodes"]) == 2 and len(first["copies"]) == 3, first
    says(dabbawal("doctor", "--timeout", "20s", "--compliance", n1.resp, code=6),
         "It is not a certification", "node n2: no confirmed region", "n1: off",
         "clients need NO LOGIN", "n2: intact", "restore test: none recorded", "Open erasures\n  none", "Give it with --keep")
    assert paste(findings("no-tls", n1.resp)[0]["commands"][0]).returncode == 0
    assert paste(findings("no-master-key", n1.resp)[0]["commands"][0]).returncode == 0
    await_("a base backup", lambda: report(n1.resp)["backups"][0]["count"])
    fix("restore-test", "No audit log", n1.resp)
    n2.redis.execute_command("DW.DRILL", "VERDICT", "earlier", "FAILED")
    fix("failover-drill", "did not pass", n1.resp)
    # The finding ends with the verdict of any node, and each node writes its audit log in the background.
    eventually("the verdict at n1", lambda: report(n1.resp)["nodes"][0], lambda node: "passed" in node["last_failover_drill"]["what"])
    lsn = n1.set("b", 1)
    succeeds("backup", archive[1], "--from", n1.resp, "--max-replay", 0)
    n1.set("c", 1)
    await_("the archive", lambda: any(n.status()["archive"]["archived_lsn"] > lsn + 1 for n in (n1, n2)) or not n1.set("c", 1))
    assert not findings("retention", n1.resp, "--keep", "7d")
    fix("retention", "policy 0h", n1.resp, "--keep", "0h")
    key = ("--key-file", f"{n1.processes.dir}/master.key")
    for node in n2, n1:
        node.stop()
    peers = ("--peers", f"{n1.peer},{n2.peer}")
    start_in(n1, "eu", *peers, *archive, *key)
    start_in(n2, "eu", *peers, *archive, *key, follows=n1)
    n1.await_followers(1, counting=False)
    fix("not-encrypted", "", n1.resp)
    assert findings("old-master-key", n1.resp, "--max-key-age", "0") and not findings("old-master-key", n1.resp)
    old = findings("old-data-key", n1.resp, "--max-key-age", "0")[0]
    assert paste(old["commands"][0]).returncode == 0
    keys = report(n1.resp)["nodes"][0]["encryption"]["data_keys"]
    assert len(keys) == 2 and min(keys, key=lambda k: k["age_ms"])["current"] and not findings("old-data-key", n1.resp)
    n2.stop()  # The age survives a restart and a new data key.
    n2.start()
    n1.await_followers(1, counting=False)
    for e in (node["encryption"] for node in report(n1.resp)["nodes"]):
        assert e["master_key_age_ms"] > min(k["age_ms"] for k in e["data_keys"]), e
    succeeds("residency", "archive", n1.resp, archive[1], "eu")  # These are encrypted log blocks.
    succeeds("residency", "set", n1.resp, "--cluster", "eu")
    assert n2.status()["residency"]["rules"] == 1 and not findings("residency", n1.resp)
    dabbawal("certs", "node", "n2", HOST, "--dir", f"{n1.processes.dir}/certs", "--renew", "--region", "eu", "--days", 5)
    says(eventually("a warning", lambda: findings("certificate", n1.resp), bool)[0]["commands"][0], "--region eu")
    fix("certificate", "n2", n1.resp)
    assert all(f["commands"] for f in report(n1.resp)["findings"] if f["level"] != "note")
    assert len(findings("tls-optional", n1.resp)) == 2 and not findings("no-tls", n1.resp)
    assert paste(findings("no-login", n1.resp)[0]["commands"][0]).returncode == 0
    password = pathlib.Path(n1.processes.dir, "password")
    password.write_text(PASSWORD)
    login = ("--user", "admin", "--password-file", password)
    both = (n1.address, n2.address, *login)
    assert not findings("no-login", *both)
    n1.redis.execute_command("AUTH", "admin", PASSWORD)
    n1.redis.execute_command("ACL", "SETUSER", "anyone", "on", "nopass", "~*", "+@read")
    n1.redis.execute_command("ACL", "SETUSER", "narrow", "on", "nopass", "~a:*", "+@read")
    assert [u["name"] for u in report(*both)["users"]["broad"]] == ["admin", "anyone"]
    fix("no-password", "anyone", *both)
    assert paste(f"dabbawal user add {n1.resp} watcher monitor", *map(str, login)).returncode == 0
    limited = report(n1.resp, "--user", "watcher", "--password-file", password)
    assert not limited["complete"] and limited["code"] == 7 and limited["users"] is None, limited
    says(str(limited["not_checked"]), "Node n1:", "NOPERM", "Node n2:")


def the_suggested_commands_fix_residency_violations(n1, n2, n3):
    start_cluster((n1, n2), "--region", "eu")
    n1.await_followers(1, counting=False)
    for name in "n1", "n2":
        succeeds("member", "set", n1.resp, name, "confirmed-region=eu")
    succeeds("residency", "set", n1.resp, "--cluster", "eu")
    assert not findings("residency", n1.resp)
    for region, command in ("us", "member remove"), ("eu", "confirmed-region=eu"):
        n3.dir += region
        n3.start("--node-id", 3, "--region", region, "--primary", n1.listen)
        succeeds("member", "add", n1.resp, n3.peer, "--no-wait")
        eventually(command, lambda: str(findings("residency", n1.resp, n3.resp)), lambda text, command=command: command in text)
        fix("residency", "has no confirmed region", n1.resp, *((n3.resp,) if region == "eu" else ()))
        if region == "us":
            n3.stop()
    n1.await_followers(2, counting=False)
    n2.stop()
    n2.start(*n2.flags, "--archive", f"file://{n1.processes.dir}/it's new")
    fix("residency", "The archive", n1.resp, n2.resp)
    succeeds("erase", n1.resp, "enables-the-feature")
    n3.stop()
    n1.await_followers(1, counting=False)
    # The erasure waits for the node that is down. The command reports it as in doubt only if that node already has a vote.
    erased = paste(f"dabbawal erase {n1.resp} a")
    assert erased.returncode == 0 or "INDOUBT" in erased.stdout + erased.stderr, erased
    says(paste(findings("open-erasures", n1.resp)[0]["commands"][0]).stdout, report(n1.resp)["erasures"]["list"][0]["id"])
    silent = report(n1.resp)
    assert not silent["complete"] and "incomplete" in [f["finding"] for f in silent["findings"]], silent
    assert [c["permitted"] for c in silent["copies"]] == [True] * 4, silent


def a_cascaded_copy_and_a_changed_audit_log_are_found(n1, n2, n3):
    start_in(n1, "eu")
    start_in(n2, "eu", follows=n1)
    start_in(n3, "us", follows=n2)
    n3.await_lsn("applied_lsn", n1.set("a", 1))
    eventually("the rule", lambda: n1.ask("DW.RESIDENCY", "SET", "PREFIX", "", "eu"), lambda reply: reply == "OK")
    n3.await_log("permits only eu")
    n3.stop()
    fix("residency", "is in us", n1.resp)
    log = pathlib.Path(n1.dir, "audit.log")
    await_("the audit entry", lambda: "cluster eu" in n1.audit_log())
    with log.open("r+b") as f:
        f.seek(log.read_bytes().index(b"cluster eu"))
        f.write(b"cluster us")
    broken = findings("audit-chain", n1.resp)[0]
    assert broken["level"] == "critical" and paste(broken["commands"][0]).returncode == 4
    for words in ("--restart", "n1"), ("--max-key-age", "soon"), ("--keep", "soon"):
        dabbawal("doctor", "--compliance", n1.resp, *words, code=2)
    says(dabbawal("doctor", "--timeout", "20s", "--compliance", n3.resp, code=1), "Residency rules\n  not checked", "Open erasures\n  not checked")


play(the_suggested_commands_fix_a_new_cluster, the_suggested_commands_fix_residency_violations, a_cascaded_copy_and_a_changed_audit_log_are_found)
