"""Tests audit.log, its anchors and `wal dump --who` with real daemons."""

import hashlib
import json
import os
import pathlib
import re
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, attempt, dabbawal
from processes import await_
from scenes import PASSWORD, add_user, play

ROOT = {"DABBAWAL_USER": "root", "DABBAWAL_PASSWORD": PASSWORD}


def as_user(node, name, *commands):
    """Returns the last reply."""
    return node.pipeline(("AUTH", name, PASSWORD), *(command.split() for command in commands))[-1]


def verify(node, *more, code=0):
    return dabbawal("audit", "verify", f"./{node.name}", *more, code=code, env=ROOT)


def log_of(node):
    return pathlib.Path(f"{node.name}/audit.log")


def anchored(node, witness, event, times=1):
    """Once its log has this event, and the witness the hash of its last line."""
    def there():
        text = attempt(log_of(node).read_text) or ""  # a background thread creates the file
        if text.lower().count(event) < times or not text.endswith("\n"):
            return False
        sha = json.loads(text.splitlines()[-1])["sha256"]
        return sha in str(as_user(witness, "root", f"DW.ANCHORS {node_id}"))
    node_id = node.status()["node_id"]
    await_(f"the anchor of {node.name}", there)


def a_tail_that_was_cut_shows_also_after_the_node_has_gone_on(processes):
    primary = Node(processes, "p").start()
    relay = Node(processes, "r", primary).start()
    last = Node(processes, "f", relay).start()
    await_("both followers", lambda: last.status()["primary_state"] == "streaming")
    await_("the step", lambda: attempt(add_user, primary, "root"))
    await_("the user", lambda: "NOAUTH" in last.ask("PING"))
    assert "WRONGPASS" in last.ask("AUTH", "root", "guess")
    anchored(last, primary, "log-in-refused")
    assert "from the local store and 1 other nodes" in verify(last, f"--with={primary.resp}")
    last.stop()
    lines = log_of(last).read_text().splitlines(keepends=True)
    log_of(last).write_text("".join(lines[:max(i for i, line in enumerate(lines) if "log-in-refused" in line)]))
    dabbawal("audit", "verify", log_of(last))  # the chain alone is sound
    assert "was truncated: it ends at line" in verify(last, f"--with={primary.resp}", code=4)
    last.start()
    as_user(last, "root", *["CONFIG RESETSTAT"] * len(lines))
    anchored(last, primary, "resetstat", len(lines))
    assert "was replaced" in verify(last, f"--with={primary.resp}", code=4)
    anchored(relay, primary, "started")
    assert "no other node was queried" not in verify(relay)  # those that its daemon knows
    last.stop()
    assert "could not check the audit log against node" in verify(relay, f"--with={last.resp}", code=1)


def rotation_keeps_the_chain_and_a_missing_file_shows(processes):
    node = Node(processes, "n").start("--audit-keep=16000")
    add_user(node, "root")
    for i in range(8):
        as_user(node, "root", *["CONFIG RESETSTAT"] * 7, f"ACL SETUSER u{i}")
        await_("the lines", lambda i=i: f"u{i}" in (attempt(log_of(node).read_text) or ""))
    node.stop()
    older = sorted(pathlib.Path("n").glob("audit.log.0*"))
    assert older[0].name != "audit.log.000001" and "the audit log starts at file" in verify(node)
    sha = "0" * 64  # as replication/server/audit/FORMAT.md says it
    for line in older[-1].read_text().splitlines():
        sha = hashlib.sha256((sha + line[:line.index(',"sha256":')]).encode()).hexdigest()
    assert json.loads(log_of(node).read_text().splitlines()[0])["after"] == sha
    whole = older[-1].read_text()
    older[-1].write_text("".join(whole.splitlines(keepends=True)[:-1]))
    assert "does not continue the hash chain" in verify(node, code=4)
    os.remove(older[-1])
    verify(node, "--from", re.search(r"are missing; use --from (\d+)", verify(node, code=4))[1])


def each_way_of_writing_names_its_writer_and_no_value_is_on_record(processes):
    node = Node(processes, "n").start()
    assert node.ask("SET", "before", "v") == "OK"
    add_user(node, "root")
    add_user(node, "alice")
    token = as_user(node, "alice", "DW.TOKEN")
    ways = ["SET w:plain s3cret", "SET w:until s3cret EX 1000", "INCRBY w:sum 9", "MULTI", "SET w:multi s3cret", "EXEC",
            f"DW.TOKEN {token}", "INCR w:token", f"DW.RESERVE {as_user(node, 'alice', 'DW.TOKEN')} w:sum 1 1000000",
            f"SET w:large {'s3cret' * 400000}", "APPEND w:large s3cret", "SELECT 3", "SET w:other s3cret", "DEL w:other"]
    assert as_user(node, "alice", *ways) == 1
    as_user(node, "root", "SET brief v PX 1")
    assert as_user(node, "root", "ACL DELUSER alice") == 1
    await_("the sweep", lambda: "by nobody (expired" in dabbawal("wal", "dump", "n", "--who"))
    node.stop()
    dabbawal("wal", "verify", "n")
    dump = dabbawal("wal", "dump", "n", "--who")
    hers = re.findall(r'^  \d+ \w+ (?:\(db 3\) )?"w:.*', dump, re.M)
    assert len(hers) == 10 and all(line.endswith('"alice"') for line in hers), hers
    assert '"before" "v" by nobody' in dump
    assert " by " not in dabbawal("wal", "dump", "n")
    record = log_of(node).read_text()
    assert "s3cret" not in record and PASSWORD not in record
    events = [json.loads(line) for line in record.splitlines()]
    assert any(e["event"] == "log-in" and e["user"] == "alice" and e["address"].startswith("127.0.0.1") for e in events)
    assert any(e.get("user") == "root" and "alice" in e.get("what", "") for e in events)


def an_anchor_is_written_once_and_only_where_there_are_users(processes):
    plain, node = Node(processes, "plain").start(), Node(processes, "n").start()
    assert plain.ask("SET", "k", "v", "EX", "1000") == "OK"
    lsn = plain.status()["written_lsn"]
    add_user(node, "root")
    follower = Node(processes, "f", node).start()
    await_("the user", lambda: "NOAUTH" in follower.ask("PING"))
    for times in 1, 2, 3:  # rounds in which the primary hears its own anchor again
        as_user(follower, "root", "CONFIG RESETSTAT")
        anchored(follower, follower, "resetstat", times)
    values = re.findall(r'put \(system\) "\\010.*\\000\\000\\000\\000" (".*)', dabbawal("wal", "dump", "n", "--values"))
    assert len(values) == len(set(values)) >= 4
    assert plain.status()["written_lsn"] == lsn and "NOT ANCHORED" in verify(plain)


def a_log_that_can_not_be_written_stops_nobody_and_loses_nothing(processes):
    node = Node(processes, "n").start()
    node.stop()
    log_of(node).unlink()
    log_of(node).mkdir()
    node.start()
    assert node.ask("SET", "k", "v") == "OK"
    await_("the problem", lambda: "NO AUDIT" in dabbawal("status", node.resp))
    log_of(node).rmdir()
    await_("the disk", lambda: not node.status()["audit_problem"])
    assert '"started"' in log_of(node).read_text()


play(a_tail_that_was_cut_shows_also_after_the_node_has_gone_on, rotation_keeps_the_chain_and_a_missing_file_shows,
          each_way_of_writing_names_its_writer_and_no_value_is_on_record,
          an_anchor_is_written_once_and_only_where_there_are_users,
          a_log_that_can_not_be_written_stops_nobody_and_loses_nothing)
