"""Runs the commands in docs/operations/backup/copying.md while a client writes, and checks that a node detects a copied directory."""

import os
import re
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import dabbawal, run
from processes import await_
from scenes import SOURCE, play, says

with open(f"{SOURCE}/docs/operations/backup/copying.md") as page:
    CP, RSYNC, SNAPSHOT, NEW_IDENTITY = re.findall(r"```sh\n(.*?)```", page.read(), re.DOTALL)


def paste(commands, node):
    run("bash", "-ec", commands, env={"pid": str(node.process.pid), "snapshot": "snapshot"})


def start_pair(p, f):
    p.start("--segment-bytes", "64KiB")
    f.start("--primary", p.listen, "--segment-bytes", "64KiB", "--memtable", "64KiB")
    for i in range(100):
        p.redis.set(f"k{i}", os.urandom(2000))
    f.await_lsn("applied_lsn", 100)
    return f.status()["node_id"]


def take_snapshot(f):
    f.freeze()
    run("cp", "-a", f.dir, "snapshot")
    f.thaw()


def each_way_makes_a_follower_that_needs_no_checkpoint(p, f, third):
    start_pair(p, f)
    third.dir = f"{p.processes.dir}/copy"
    load = p.processes.run("load", "redis-cli", "-p", p.resp, "-r", "-1", "-i", "0.005", "INCR", "counter")
    for way in CP, RSYNC, SNAPSHOT:
        shutil.rmtree(third.dir, ignore_errors=True)
        if way == SNAPSHOT:
            take_snapshot(f)
        paste(way + NEW_IDENTITY, f)
        if way != SNAPSHOT:
            f.stop()
            assert dabbawal("checksum", third.dir) == dabbawal("checksum", f.dir)
            f.start()
        third.start("--primary", p.listen)
        third.await_lsn("applied_lsn", p.status()["commit_lsn"])
        status = third.status()
        assert (status["bootstraps"], status["copy_of"]) == (0, "") and status["node_id"] != f.status()["node_id"], status
        third.stop()
    load.kill()
    load.wait()
    third.start()
    await_("the same data", lambda: third.call("DW.CHECKSUM") == p.call("DW.CHECKSUM"))


def a_directory_that_is_moved_or_older_is_the_node_as_before(p, f):
    node_id = start_pair(p, f)
    for change in "mv n2 moved; cp -a moved n2", "rm moved/PLACE":
        f.stop()
        paste(change, f)
        f.dir = f"{p.processes.dir}/moved"
        status = f.start().status()
        assert (status["node_id"], status["copy_of"]) == (node_id, ""), status


def a_copy_says_so_and_beside_its_running_original_becomes_a_node_of_its_own(p, f, copy):
    node_id = start_pair(p, f)
    paste(CP + "mv copy n3", f)
    f.stop()
    for _ in range(2):
        assert copy.start("--primary", p.listen).status()["node_id"] == node_id
        says(dabbawal("status", copy.resp), "COPY", os.path.realpath(f.dir))
        assert copy.metric("directory_is_copy") == [1]
        copy.stop()
    says(copy.log(), "which is still on this machine", "dabbawal new-identity")
    assert f.start().status()["copy_of"] == ""
    status = copy.start().status()
    assert status["node_id"] != node_id and status["copy_of"] == "", status
    await_("both stream", lambda: [one["state"] for one in p.status()["followers"]] == ["streaming"] * 2)


def an_older_copy_that_is_put_back_says_so_once(p, f):
    node_id = start_pair(p, f)
    paste(CP + "rm -r n2; mv copy n2", f)
    for _ in range(2):
        f.stop()
        status = f.start().status()
        assert status["node_id"] == node_id and status["copy_of"], status
    f.stop()
    assert f.log().count("is a copy of") == 1
    os.remove(f"{f.dir}/PLACE")
    assert f.start().status()["copy_of"] == ""


play(each_way_makes_a_follower_that_needs_no_checkpoint, a_directory_that_is_moved_or_older_is_the_node_as_before,
     a_copy_says_so_and_beside_its_running_original_becomes_a_node_of_its_own, an_older_copy_that_is_put_back_says_so_once)
