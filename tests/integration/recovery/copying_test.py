"""Runs the commands in docs/operations/backup/copying.md while a client writes, and checks that a node detects a copied directory."""

import os
import re
import shutil
import signal
import subprocess

from nodes import BUILD, PATIENCE_S, SOURCE, await_, dabbawal, play, says

with open(f"{SOURCE}/docs/operations/backup/copying.md") as page:
    CP, RSYNC, SNAPSHOT, NEW_IDENTITY = re.findall(r"```sh\n(.*?)```", page.read(), re.DOTALL)


def run(commands, node):
    env = {**os.environ, "PATH": f"{os.path.abspath(BUILD)}:{os.environ['PATH']}", "pid": str(node.process.pid),
           "snapshot": "snapshot"}
    subprocess.run(["bash", "-ec", commands], cwd=node.processes.dir, env=env, check=True, timeout=PATIENCE_S,
                   stdout=subprocess.DEVNULL)


def start_pair(p, f):
    p.start("--segment-bytes", "64KiB")
    f.start("--primary", p.listen, "--segment-bytes", "64KiB", "--memtable", "64KiB")
    for i in range(100):
        p.redis.set(f"k{i}", os.urandom(2000))
    f.await_lsn("applied_lsn", 100)
    return f.status()["node_id"]


def take_snapshot(f):
    """No file changes while all of its threads are stopped."""
    def stopped(task):
        with open(f"/proc/{f.process.pid}/task/{task}/stat") as stat:
            return stat.read().rsplit(")", 1)[1].split()[0] == "T"

    def all_stopped():
        try:
            return all(stopped(task) for task in os.listdir(f"/proc/{f.process.pid}/task"))
        except OSError:  # one has ended meanwhile
            return False

    f.process.send_signal(signal.SIGSTOP)
    await_("it stands still", all_stopped)
    subprocess.run(["cp", "-a", f.dir, f"{f.processes.dir}/snapshot"], check=True)
    f.process.send_signal(signal.SIGCONT)


def each_way_makes_a_follower_that_needs_no_checkpoint(p, f, third):
    start_pair(p, f)
    third.dir = f"{p.processes.dir}/copy"
    load = p.processes.run("load", "redis-cli", "-p", p.resp, "-r", "-1", "-i", "0.005", "INCR", "counter")
    for way in CP, RSYNC, SNAPSHOT:
        shutil.rmtree(third.dir, ignore_errors=True)
        if way == SNAPSHOT:
            take_snapshot(f)
        run(way + NEW_IDENTITY, f)
        if way != SNAPSHOT:
            f.end()
            assert dabbawal("checksum", third.dir) == dabbawal("checksum", f.dir)
            f.start()
        third.start("--primary", p.listen)
        third.await_lsn("applied_lsn", p.status()["commit_lsn"])
        status = third.status()
        assert (status["bootstraps"], status["copy_of"]) == (0, "") and status["node_id"] != f.status()["node_id"], status
        third.end()
    load.kill()
    load.wait()
    third.start()
    await_("the same data", lambda: dabbawal("checksum", third.resp) == dabbawal("checksum", p.resp))


def a_directory_that_is_moved_or_older_is_the_node_as_before(p, f):
    node_id = start_pair(p, f)
    for change in "mv n2 moved; cp -a moved n2", "rm moved/PLACE":
        f.end()
        run(change, f)
        f.dir = f"{p.processes.dir}/moved"
        status = f.start().status()
        assert (status["node_id"], status["copy_of"]) == (node_id, ""), status


def a_copy_says_so_and_beside_its_running_original_becomes_a_node_of_its_own(p, f, copy):
    node_id = start_pair(p, f)
    run(CP + "mv copy n3", f)
    f.end()
    for _ in range(2):
        assert copy.start("--primary", p.listen).status()["node_id"] == node_id
        says(dabbawal("status", copy.resp), "COPY", os.path.realpath(f.dir))
        assert copy.metric("directory_is_copy") == [1]
        copy.end()
    says(copy.log(), "which is still on this machine", "dabbawal new-identity")
    assert f.start().status()["copy_of"] == ""
    status = copy.start().status()
    assert status["node_id"] != node_id and status["copy_of"] == "", status
    await_("both stream", lambda: [one["state"] for one in p.status()["followers"]] == ["streaming"] * 2)


def an_older_copy_that_is_put_back_says_so_once(p, f):
    node_id = start_pair(p, f)
    run(CP + "rm -r n2; mv copy n2", f)
    for _ in range(2):
        f.end()
        status = f.start().status()
        assert status["node_id"] == node_id and status["copy_of"], status
    f.end()
    assert f.log().count("is a copy of") == 1
    os.remove(f"{f.dir}/PLACE")
    assert f.start().status()["copy_of"] == ""


play(each_way_makes_a_follower_that_needs_no_checkpoint, a_directory_that_is_moved_or_older_is_the_node_as_before,
     a_copy_says_so_and_beside_its_running_original_becomes_a_node_of_its_own, an_older_copy_that_is_put_back_says_so_once)
