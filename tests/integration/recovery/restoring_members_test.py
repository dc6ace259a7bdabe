"""Tests restores and copies of a cluster that has a membership record."""

import os
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import dabbawal
from processes import await_
from scenes import play, says


def members(node):
    return {m["address"]: m["state"] for m in node.status()["membership"]["members"]}


def start_pair(primary, follower, *flags):
    primary.start("--mode", "sync", *flags)
    follower.start("--mode", "sync", "--primary", primary.listen)
    primary.await_followers(1, counting=False)
    dabbawal("member", "add", primary.resp, follower.peer)


def a_restored_cluster_starts_without_a_record(n1, n2, restored, added):
    url = f"file://{n1.dir}.archive"
    os.mkdir(url[7:])
    start_pair(n1, n2, "--archive", url, "--archive-interval", "20ms")
    n1.await_log("is complete")
    n1.set("k", "v")
    dabbawal("backup", url, "--from", n1.resp, "--max-replay", 0)
    in_backup = n1.set("k", "v")
    dabbawal("member", "set", n1.resp, n2.peer, "priority=7")
    last = n1.set("later", "v")
    n1.await_archived(last)
    dabbawal("archive", "drill", url, "--temp", n1.processes.dir)

    dabbawal("restore", url, added.dir, "--rejoin")
    added.start("--primary", restored.listen)  # nothing listens there, so it has only what was restored
    assert members(added) == members(n1)
    added.stop()
    shutil.rmtree(added.dir)

    # The second target is the record itself, which no later block marks as committed.
    for target in (in_backup, in_backup + 1):
        dabbawal("restore", url, restored.dir, "--to-lsn", target)
        restored.start()
        assert restored.status()["membership"]["version"] == 0
        assert restored.redis.get("k") == b"v" and restored.set("new", "v")
        if target == in_backup:
            restored.stop()
            shutil.rmtree(restored.dir)

    added.start("--primary", restored.listen)
    await_("the copy", lambda: added.status()["primary_state"] == "streaming")
    assert added.status()["membership"]["version"] == 0
    dabbawal("member", "add", restored.resp, added.peer)
    restored.kill()
    restored.start()
    assert members(restored) == {restored.peer: "voter", added.peer: "voter"}


def a_copy_with_a_new_identity_is_not_a_member_until_it_is_added(n1, n2, copy):
    start_pair(n1, n2)
    n2.await_lsn("applied_lsn", n1.set("k", "v"))
    n2.stop()
    shutil.copytree(n2.dir, copy.dir)
    dabbawal("new-identity", copy.dir)
    assert dabbawal("checksum", copy.dir) == dabbawal("checksum", n2.dir)
    n2.start()
    copy.start("--mode", "sync", "--primary", n1.listen)
    await_("two followers", lambda: sorted((f["state"], f["counts"]) for f in n1.status()["followers"]) == [("streaming", False), ("streaming", True)])
    says(dabbawal("promote", copy.resp, code=1), "not a voter")
    dabbawal("member", "add", n1.resp, copy.peer)
    assert members(n1) == {n.peer: "voter" for n in (n1, n2, copy)}


play(a_restored_cluster_starts_without_a_record, a_copy_with_a_new_identity_is_not_a_member_until_it_is_added)
