#!/usr/bin/env python3
"""Plain files outside the store and the log: leftovers_test.py SOURCE BUILD [SCENE...]."""
# test: asan coverage
import os
import pathlib
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from disks import can_mount, fill, small_disk, use_own_mounts
from nodes import tool
from processes import await_
from scenes import play, says

MARKER = "Zq7marker"


def new_key():
    assert tool("keys", "init", "key").returncode == 0
    return f"--key-file={os.path.abspath('key')}"


def enable(primary):
    await_("encryption", lambda: tool("keys", "enable", primary.address).returncode == 0)


def await_state(node, state):
    node.await_status(state, lambda status: status["encryption_state"] == state)


def a_backup_keeps_the_node_converting(node):
    node.start().set(MARKER, MARKER)
    with node.restart(new_key()).connect() as backup:
        backup.send(("DW.BACKUP", "BEGIN"))
        backup.reply(binary=True)
        enable(node)
        await_("the end of the rewrite",
               lambda: node.status()["encryption_state"] == "complete" or "uses a checkpoint" in node.log())
        status = node.await_status("an encrypted log", lambda status: not status["log_has_plain_data"])
        assert any(MARKER.encode() in path.read_bytes() for path in pathlib.Path(node.dir).glob("checkpoints/*/*.sst"))
        assert status["encryption_state"] == "converting"
        says(tool("status", node.address).stdout, "may still hold old store files")
    await_state(node, "complete")


def an_incoming_checkpoint_makes_the_node_converting_again(node):
    await_state(node.start(new_key()), "complete")
    incoming = pathlib.Path(node.dir, "incoming", "store")
    incoming.mkdir(parents=True)
    (incoming / "000009.sst").write_text(MARKER)
    await_state(node, "converting")
    node.await_log("delete incoming/")
    shutil.rmtree(incoming.parent)
    await_state(node, "complete")


def diverge(old, new, key):
    """Returns the plain file of diverged writes that `old` has afterwards."""
    lsn = old.start().set("shared", 1)
    new.start(key, f"--primary={old.peer}").await_lsn("applied_lsn", lsn)
    new.stop()
    old.set("lost", MARKER)
    old.stop()
    assert tool("promote", new.start().address, "--force").returncode == 0
    lsn = new.set("after", 1)
    assert tool("rejoin", old.start(key, f"--primary={new.peer}").address).returncode == 0
    old.await_status("the new history", lambda status: status["epoch"] == new.status()["epoch"])
    old.await_lsn("applied_lsn", lsn)
    return next(pathlib.Path(old.dir).glob("diverged/*.blocks"))


def a_diverged_file_that_waits_for_space_is_reported(old, new):
    if not can_mount():
        return
    with small_disk(old.dir):
        diverged = diverge(old, new, new_key())
        shutil.move(diverged, "aside")  # until the store is encrypted, so that only this file waits
        enable(new)
        await_state(old, "complete")
        old.stop()
        shutil.move("aside", diverged)
        fill(old.dir, leave=10 << 20)
        old.start().await_log("cannot remove the data from before encryption")
        old.await_status("the wait", lambda status: status["disk"]["rewrite_lacks_bytes"] > 0)
        old.await_finding("rewrite-needs-space")
        diverged.unlink()
        old.await_status("the end of the wait", lambda status: status["disk"]["rewrite_lacks_bytes"] == 0)
        await_state(old, "complete")
        old.stop()


use_own_mounts()
play(a_backup_keeps_the_node_converting, an_incoming_checkpoint_makes_the_node_converting_again,
     a_diverged_file_that_waits_for_space_is_reported)
