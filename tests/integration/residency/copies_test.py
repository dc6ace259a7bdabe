"""Tests what the reports say about each copy of the data.   usage: copies_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import json
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import dabbawal, tool
from processes import await_, eventually, free_ports
from regions import start_in, succeeds
from scenes import play, says


def report(*nodes):
    return json.loads(tool("doctor", "--compliance", "--timeout", "20s", "--json", *(n.resp for n in nodes)).stdout)


def found(name, *nodes):
    return [f["what"] for f in report(*nodes)["findings"] if f["finding"] == name]


def region_of(node_id, *nodes):
    return [c["regions"] for c in report(*nodes)["copies"] if c["node_id"] == str(node_id)]


def plain_backups_are_found(n1, n2):
    url = f"file://{n1.processes.dir}/archive"
    flags = ("--archive", url, "--archive-interval", "50ms")
    key = ("--key-file", "master.key")
    dabbawal("keys", "init", key[1])
    n1.await_archived(n1.start(*flags).set("customer", "plain"))
    dabbawal("backup", url, "--from", n1.resp, "--max-replay", 0)
    old = n1.status()["cluster_id"]
    assert not found("plain-backups", n1)
    n1.restart(*flags, *key)
    succeeds("keys", "enable", n1.resp)
    n1.await_archived(n1.set("customer", "encrypted"))
    assert (plain := found("plain-backups", n1)) == [f"The archive {url} has unencrypted base backups and log of cluster {old}."], plain
    says(dabbawal("doctor", "--timeout", "20s", "--compliance", n1.resp, code=6),
         "base backups are not encrypted", "the archived log has unencrypted data")
    n1.stop()

    dabbawal("restore", url, n2.dir, *key)
    n2.await_archived(n2.start(*flags, *key).set("a", 1))
    dabbawal("backup", url, "--from", n2.resp, "--max-replay", 0)
    succeeds("residency", "archive", n2.resp, f"{url}-offsite", "eu")
    assert len(plain := found("plain-backups", n2)) == 1 and old in plain[0], plain
    says(str(report(n2)["not_checked"]), f"The retention of cluster {old}", f"The backups in {url}-offsite")
    dabbawal("archive", "retire", url, "--cluster", old, "--allow-live", "--allow-last")
    assert not found("plain-backups", n2)


def plain_diverged_writes_are_found(n1, n2):
    key = ("--key-file", "master.key")
    dabbawal("keys", "init", key[1])
    n1.start("--node-id", 1)
    n2.start("--node-id", 2, "--primary", n1.listen).await_lsn("applied_lsn", n1.set("a", 1))
    n2.stop()
    n1.set("lost", "plain")
    n1.stop()
    n2.start("--node-id", 2, "--primary", *free_ports(1), *key)  # nothing listens there
    dabbawal("promote", n2.resp, "--force", "--timeout", "30s")
    n1.start("--node-id", 1, "--primary", n2.listen, "--auto-rejoin", *key)
    n2.set("b", 1)
    await_("the rejoin", lambda: n1.ask("GET", "b") == "1")  # its lost write may have the same LSN
    assert sorted(node["encryption"]["plain_diverged_files"] for node in report(n1, n2)["nodes"]) == [0, 1]


def the_newest_certificate_counts(n1, n2, n3):
    start_in(n1, "eu")
    start_in(n2, "eu", follows=n1)
    start_in(n3, "eu", follows=n1)
    n1.await_followers(2, counting=False)
    succeeds("residency", "set", n1.resp, "--cluster", "eu")
    n3.stop()
    start_in(n3, "us", follows=n1).await_log("permits only eu")
    n3.stop()
    says(dabbawal("residency", "list", n1.resp), "us, by certificate; NOT PERMITTED", "Refused nodes\n  node 3 at", "Not checked")
    assert region_of(3, n1) == ["us"] and "is in us" in found("residency-refused", n1)[0] and found("residency", n1)

    start_in(n3, "eu", follows=n2).await_lsn("applied_lsn", n1.set("a", 1))
    n3.stop()
    assert region_of(3, n1, n2) == ["eu"] and not found("residency-refused", n1, n2) and not found("residency", n1, n2)


def a_refused_node_is_a_finding_but_no_copy(n1, n2):
    start_in(n1, "eu")
    succeeds("residency", "set", n1.resp, "--cluster", "eu")
    start_in(n2, "us", follows=n1)
    says(eventually("the finding", lambda: found("residency-refused", n1), bool)[0], "Node 2 at", "is in us")
    n2.stop()
    assert not region_of(2, n1)
    succeeds("residency", "set", n1.resp, "--cluster", "eu,us")
    await_("the end of the finding", lambda: not found("residency-refused", n1))


play(plain_backups_are_found, plain_diverged_writes_are_found, the_newest_certificate_counts, a_refused_node_is_a_finding_but_no_copy)
