#!/usr/bin/env python3
"""Enabling encryption on idle clusters, and what the key commands report: enable_test.py SOURCE BUILD [SCENE...]."""
# test: asan coverage
import contextlib
import json
import os
import pathlib
import socket
import sys
import threading

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import tool
from processes import await_
from relays import DelayingRelay
from scenes import play, says

MARKER = "Zq7marker"


def new_key():
    assert tool("keys", "init", "key").returncode == 0
    return f"--key-file={os.path.abspath('key')}"


def plain_files(node):
    found = []
    for folder, _, names in os.walk(node.dir):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                path = pathlib.Path(folder, name)
                found += [name] if path.is_file() and MARKER.encode() in path.read_bytes() else []
    return found


def await_encrypted(*nodes):
    for node in nodes:
        node.await_status("complete encryption", lambda status: status["encryption_state"] == "complete")
        assert not plain_files(node), plain_files(node)


def enable(primary):
    """The primary may not have its followers' newest reports yet."""
    await_("encryption", lambda: tool("keys", "enable", primary.address).returncode == 0)


def start_chain(primary, relay, leaf, *flags):
    key = new_key()
    lsn = primary.start().set(MARKER, MARKER)
    primary.restart(key, *flags)
    relay.follows, leaf.follows = primary, relay
    relay.start(key, *flags)
    leaf.start(key, *flags).await_lsn("applied_lsn", lsn)
    assert plain_files(leaf)


def an_idle_cluster_ends_without_plain_text(primary, relay, leaf):
    start_chain(primary, relay, leaf)
    enable(primary)
    await_encrypted(primary, relay, leaf)
    assert leaf.call("GET", MARKER) == MARKER
    assert relay.status()["bootstraps"] == leaf.status()["bootstraps"] == 0


def a_restarted_follower_gets_the_commits_that_it_needs(primary, relay, leaf):
    start_chain(primary, relay, leaf)
    leaf.restart(*leaf.flags, "--apply-delay=1h")  # it cannot trim what it has not applied
    primary.set("unapplied", MARKER)
    enable(primary)
    await_encrypted(primary)
    leaf.restart(leaf.flags[0])
    await_encrypted(relay, leaf)


def a_late_answer_does_not_undo_the_report_of_a_follower(primary, follower):
    """A primary asks its peers on separate connections, so an answer can arrive after a newer report in the stream."""
    class Relay(DelayingRelay):
        def copy(self, source, target):
            sources.add(source)
            super().copy(source, target)
            sources.remove(source)
            if source is self.muted:
                taken.set()  # the primary has closed the connection

    key, sources, relay, taken = new_key(), set(), Relay(follower, follower.listen), threading.Event()
    follower.follows = primary
    primary.start().set("k", "v")
    follower.start(key)
    primary.restart(key, "--peers", f"{primary.peer},{relay.address}").await_followers(1)
    primary.stop()
    await_("its connections to end", lambda: not sources)
    relay.mute_from(b"\0")
    primary.start().await_followers(1)
    relay.await_held()
    enable(primary)
    await_encrypted(primary, follower)  # the follower has nothing more to report
    relay.listener.shutdown(socket.SHUT_RD)  # so that no further answer corrects it
    relay.resume()
    await_("the primary to read the answer", taken.is_set)
    primary.call("DW.KEYS", "ENABLE")


def nothing_changes_while_a_cascaded_follower_is_away(primary, relay, leaf):
    start_chain(primary, relay, leaf)
    leaf.stop()
    relay.restart()  # so that the primary has the relay's new report once it streams
    relay.await_lsn("applied_lsn", primary.set("k", "v"))
    primary.await_followers(1, counting=False)
    says(tool("keys", "enable", primary.address).stderr, "nothing was changed", "a follower of node")
    assert primary.status()["encryption_state"] == "not_enabled"
    leaf.start()
    enable(primary)


def nothing_changes_while_a_follower_is_away_for_longer_than_the_log_is_kept(primary, follower):
    key = new_key()
    follower.follows = primary
    lsn = primary.start().set("k", "v")
    follower.start(key).await_lsn("applied_lsn", lsn)
    node_id = follower.status()["node_id"]
    follower.stop()
    primary.restart(key, "--retain=1ms").await_status("no follower", lambda status: not status["followers"])
    says(tool("keys", "enable", primary.address).stderr, "nothing was changed", "is not following")
    primary.call("DW.FORGET", node_id)
    enable(primary)


def diverged_writes_are_encrypted(old, new):
    key = new_key()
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
    diverged = next(pathlib.Path(old.dir).glob("diverged/*.blocks"))
    assert diverged.name in plain_files(old)
    enable(new)
    await_encrypted(old, new)
    says(tool("diverged", "show", str(diverged), key).stdout, MARKER)


def a_key_file_that_all_can_read_is_reported(node):
    key, warning = new_key(), "readable by all users"
    os.chmod("key", 0o640)
    assert warning not in node.start(key).stop().log() + tool("wal", "dump", node.dir, key).stderr
    os.chmod("key", 0o644)
    node.start().await_log(warning)
    says(tool("wal", "dump", node.dir, key).stderr, warning)


def the_audit_log_has_the_result(node):
    node.start(new_key()).call("DW.KEYS", "ROTATE", "MASTER")
    os.unlink("key")
    node.ask("DW.KEYS", "ROTATE", "MASTER")
    node.ask("DW.FORGET", 12345)
    lines = [json.loads(line) for line in pathlib.Path(node.stop().dir, "audit.log").read_text().splitlines()]
    good, bad = (line.get("why") for line in lines if line.get("what") == "dw.keys ROTATE MASTER")
    assert good is None
    says(bad, "refused", "cannot get the master key")
    assert [line.get("why") for line in lines if "dw.forget" in line.get("what", "")] == [None, "the command failed"]


play(an_idle_cluster_ends_without_plain_text, a_restarted_follower_gets_the_commits_that_it_needs,
     a_late_answer_does_not_undo_the_report_of_a_follower, nothing_changes_while_a_cascaded_follower_is_away,
     nothing_changes_while_a_follower_is_away_for_longer_than_the_log_is_kept, diverged_writes_are_encrypted,
     a_key_file_that_all_can_read_is_reported, the_audit_log_has_the_result)
