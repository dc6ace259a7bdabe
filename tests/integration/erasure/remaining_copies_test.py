"""Tests that an erasure names its remaining copies, and the ways to end them.   usage: remaining_copies_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import json
import pathlib
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from markers import Markers, archive_a_write, await_complete, erase, report
from nodes import dabbawal, tool
from processes import await_, eventually
from scenes import play, says

SKIPPED = "no new base backup is needed"


def the_archives_of_other_nodes_are_named_as_not_checked(primary, follower):
    primary.start("--node-id", 1)
    follower.start("--node-id", 2, "--primary", primary.listen, "--archive", f"file://{primary.processes.dir}/archive")
    follower.await_lsn("applied_lsn", primary.set("customer", 1))
    erasure = erase(primary, "customer")
    says(dabbawal("erasure", "status", primary.resp, erasure), "Not checked: the archives of other nodes", "  node 2")
    status = report(primary, erasure)
    assert [n["node_id"] for n in status["unchecked_nodes"]] == ["2"] and not status["unpurged_clusters"], status


def a_backup_is_due_after_a_purge(node):
    url = f"file://{node.processes.dir}/archive"
    node.start("--archive", url, "--archive-interval", "50ms").set("customer", 1)
    dabbawal("backup", url, "--from", node.resp, "--max-replay", 0)
    erasure = erase(node, "customer")
    await_complete(node)
    archive_a_write(node)
    assert SKIPPED not in dabbawal("backup", url, "--from", node.resp)
    says(dabbawal("backup", url, "--from", node.resp), SKIPPED)
    status = report(node, erasure)
    assert not any(copy["needs_new_backup"] for copy in status["backups"]) and not status["unchecked_archives"], status


def a_backup_is_due_after_the_store_is_encrypted(node):
    url = f"file://{node.processes.dir}/archive"
    node.start("--archive", url, "--archive-interval", "50ms").set("customer", 1)
    dabbawal("backup", url, "--from", node.resp, "--max-replay", 0)
    node.stop()
    dabbawal("keys", "init", "key")
    node.start("--archive", url, "--archive-interval", "50ms", "--key-file", pathlib.Path("key").resolve())
    dabbawal("keys", "enable", node.resp)
    archive_a_write(node)
    eventually("a new backup", lambda: dabbawal("backup", url, "--from", node.resp), lambda said: SKIPPED not in said)
    eventually("a skipped backup", lambda: dabbawal("backup", url, "--from", node.resp), lambda said: SKIPPED in said)


def lost_erasures(node):
    """Returns their ids, and the levels of the findings about them."""
    facts = json.loads(tool("doctor", "--timeout", "20s", node.resp, "--compliance", "--json").stdout)
    assert any("no archive records" in sentence for sentence in facts["not_checked"]), facts
    return ([one["id"] for one in facts["backups"][0]["lost_erasures"]],
            [one["level"] for one in facts["findings"] if one["finding"] == "erasure-lost"])


def erasures_that_an_old_copy_lacks_are_reported_until_they_are_repeated(node, nobody):
    url = f"file://{node.processes.dir}/archive"

    def lose_an_erasure(key):
        node.set(key, 1)
        node.stop()
        shutil.copytree(node.dir, key, ignore=shutil.ignore_patterns("PLACE", "FOLLOW"))  # an undetected copy
        erasure = erase(node.start(), key)
        dabbawal("backup", url, "--from", node.resp, "--max-replay", 0)
        node.stop()
        shutil.rmtree(node.dir)
        shutil.move(key, node.dir)
        node.start("--primary", nobody.listen)  # with the archive, it would notice the rollback
        dabbawal("promote", node.resp, "--force", "--timeout", "30s")
        assert node.restart("--archive", url).redis.exists(key)
        return erasure

    node.start()
    first = lose_an_erasure("first")
    assert lost_erasures(node) == ([first], ["warning"])
    says(tool("doctor", "--timeout", "20s", node.resp, "--compliance").stdout, f"the erasure {first}, which the cluster has lost")
    erase(node, "first")
    assert lost_erasures(node) == ([first], ["note"])
    second = lose_an_erasure("second")
    erase(node, "another")
    assert lost_erasures(node) == (sorted([first, second]), ["warning"])
    erase(node, "second")
    eventually("the repetition", lambda: lost_erasures(node), lambda lost: lost == ([first], ["note"]))


def a_second_erasure_purges_a_key_that_no_longer_exists(node):
    """This is the manual's remedy for data that an earlier release has logged after an erasure."""
    markers = Markers()
    node.start().call("SADD", markers["key"], "first")
    erase(node, markers["key"])
    await_complete(node)
    node.call("SADD", markers["key"], markers["member"])
    node.call("DEL", markers["key"])
    await_("the member in the log", lambda: {"key", "member"} in markers.find(node.dir).values())
    erase(node, markers["key"])
    await_complete(node, 2)
    assert not (found := markers.find(node.dir)), found


def link_one_way(source, puller):
    for node, name in ((source, "source"), (puller, "puller")):
        dabbawal("merge", "name", node.start().resp, name)
    dabbawal("link", "add", puller.resp, "in", source.resp)
    source.set("customer", 1)
    await_("the link", lambda: puller.redis.exists("customer"))


def a_cluster_that_only_pulls_is_named(source, puller):
    link_one_way(source, puller)
    erasure = erase(source, "customer")
    await_complete(source)
    await_complete(puller)
    says(dabbawal("erasure", "status", source.resp, erasure), "not purged: cluster puller has not confirmed")
    await_("the source's confirmation", lambda: not report(puller, erasure)["unpurged_clusters"])


def a_forgotten_cluster_is_named(source, puller):
    link_one_way(source, puller)
    erasure = erase(puller, "customer")
    dabbawal("link", "remove", puller.resp, "in")
    dabbawal("merge", "forget", puller.resp, "source")
    await_complete(puller)
    says(dabbawal("erasure", "status", puller.resp, erasure), "not purged: cluster source was forgotten")


play(the_archives_of_other_nodes_are_named_as_not_checked, a_backup_is_due_after_a_purge, a_backup_is_due_after_the_store_is_encrypted,
     a_cluster_that_only_pulls_is_named, a_forgotten_cluster_is_named, a_second_erasure_purges_a_key_that_no_longer_exists,
     erasures_that_an_old_copy_lacks_are_reported_until_they_are_repeated)
