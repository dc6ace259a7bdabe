"""Tests that an erasure succeeds only once the archive has its record.   usage: archived_records_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan

import json
import os
import pathlib
import re
import shutil
import signal
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from markers import IN_DOUBT, archive_flags, await_complete, await_reason, erase, erasures
from nodes import Node, dabbawal
from processes import PATIENCE_S, await_, eventually
from scenes import play, says
from shard_cli import HIGH, LOW, shard
from shard_cluster import Shards


def rarely_archiving(processes):
    """Unless an erasure wakes the archiver, it sleeps for seconds."""
    return "--archive", f"file://{processes.dir}/archive", "--archive-interval", "1m"


class UnprivilegedNode(Node):
    """It obeys the modes of files, even if the test runs as root."""

    def command(self, *flags):
        prefix = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] if os.geteuid() == 0 else []
        return [*prefix, *super().command(*flags)]


def begin_to_erase(node, *words):
    """Returns the command, which is waiting for the node's archive."""
    command = node.processes.run("erase", "dabbawal", "erase", node.address, *words)
    node.await_log("cannot archive the record of an erasure")
    return command


def erase_past_the_timeout(node, *words):
    command = begin_to_erase(node, *words)
    clock.skip(10)
    return command


def output():
    return pathlib.Path("erase.log").read_text()


def a_restore_has_an_erasure_that_has_just_succeeded(node):
    flags = rarely_archiving(node.processes)
    node.start(*flags).pipeline(("SET", "customer", "secret"), ("SET", "other", "stays"))
    dabbawal("backup", flags[1], "--from", node.resp)
    node.call("DW.ERASE", "KEY", "customer")
    node.kill()
    says(dabbawal("restore", flags[1], "restored"), "applied 1 later erasure")
    data = dabbawal("export", "./restored")
    assert "stays" in data and "secret" not in data, data


@clock.controlled()
def erasures_are_in_doubt_while_the_archive_denies_access(processes):
    node = UnprivilegedNode(processes, "node").start(*rarely_archiving(processes))
    node.call("MSET", "first", "secret", "second", "secret")
    node.call("DW.ERASE", "KEY", "creates the directory")
    (records,) = pathlib.Path("archive").glob("*/erasures")
    records.chmod(0)
    assert erase_past_the_timeout(node, "first").wait(PATIENCE_S) == 1
    first = IN_DOUBT.search(output())[1]
    says(output(), "a restore can bring its keys back", f"that {first} completes")
    with node.connect() as client:
        client.call("DW.MODE", "DEFAULT", "TIMEOUT", 3600000)
        second = IN_DOUBT.search(str(client.ask("DW.ERASE", "KEY", "second")))[1]  # it does not wait again
    assert node.call("DBSIZE") == 0
    records.chmod(0o750)
    await_("the records", lambda: (records / first).exists() and (records / second).exists())
    eventually("a certain erasure", lambda: str(node.ask("DW.ERASE", "KEY", "third")), lambda reply: reply.startswith("{"))
    node.restart().call("DW.ERASE", "KEY", "after a start")


def an_erasure_stays_open_until_the_archive_of_a_follower_has_it(primary, follower):
    primary.start().set("customer", "secret")
    follower.start("--primary", primary.listen, *archive_flags(follower))
    primary.await_followers(1, counting=False)
    follower.await_archived(primary.status()["commit_lsn"])
    obstacle = pathlib.Path("archive", primary.status()["cluster_id"], "erasures")
    obstacle.touch()
    erasure = erase(primary, "customer")
    await_reason(follower, "the archive to store the record")
    assert "has purged its files" not in follower.log() and erasures(primary)[0]["state"] == "purging"
    obstacle.unlink()
    await_complete(primary)
    assert (obstacle / erasure).exists()


def older_copies_of_all_shards_do_not_bring_a_key_back(processes):
    shards = Shards(processes, *rarely_archiving(processes))
    a, b = shards.start("a", "b")
    shards.move("8192-16383", b)
    b.call("MSET", HIGH, "secret", f"{HIGH}other", "stays")
    nodes = a.primary, b.primary
    for node in nodes:
        shutil.copytree(node.stop().dir, f"copy-{node.name}")
    for node in nodes:
        node.start()
    shards.await_agreement()
    dabbawal("erase", a.addresses, HIGH)
    for node in nodes:
        shutil.rmtree(node.kill().dir)
        shutil.copytree(f"copy-{node.name}", node.dir)
        dabbawal("declare-copy", node.dir)
    for node in nodes:
        node.start()
    shard("confirm", a, b)
    assert b.call("MGET", HIGH, f"{HIGH}other") == [None, "stays"]


def shards_with_a_blocked_archive(processes):
    """A file takes the place of the records' directory of a, where the command erases first."""
    shards = Shards(processes, archive=True)
    a, b = shards.start("a", "b")
    shards.move("8192-16383", b)
    a.call("SET", f"u:{LOW}", "secret")
    b.call("SET", f"u:{HIGH}", "secret")
    a.primary.await_archived()
    await_("the record of the first shard", lambda: any(pathlib.Path("archive-a").glob("*/erasures/*")))
    (obstacle,) = pathlib.Path("archive-a").glob("*/erasures")
    shutil.rmtree(obstacle)
    obstacle.touch()
    return a, b, obstacle


@clock.controlled()
def one_failing_archive_does_not_keep_the_keys_on_other_shards(processes):
    a, b, obstacle = shards_with_a_blocked_archive(processes)
    assert erase_past_the_timeout(a.primary, "--prefix", "u:").wait(PATIENCE_S) == 1
    says(output(), "shard a", "a restore can bring its keys back")
    assert a.call("GET", f"u:{LOW}") is None and b.call("GET", f"u:{HIGH}") is None
    erasure = re.search(r"that (a=\w+,b=\w+) completes", output())[1]
    obstacle.unlink()
    eventually("the erasure to complete", lambda: json.loads(dabbawal("erasure", "status", a.addresses, erasure, "--json")),
               lambda report: report["state"] == "complete")


@clock.controlled()
def a_waiting_command_outlasts_the_failure_of_an_archive(processes):
    a, _, obstacle = shards_with_a_blocked_archive(processes)
    command = erase_past_the_timeout(a.primary, "--prefix", "u:", "--wait")
    await_("the reason", lambda: "waiting for the archive" in output())
    obstacle.unlink()
    assert command.wait(PATIENCE_S) == 0
    says(output(), "warning: shard a", "  complete")


@clock.controlled()
def a_doubt_is_an_error_if_a_move_requires_further_parts(processes):
    a, b, _ = shards_with_a_blocked_archive(processes)
    command = begin_to_erase(a.primary, "--prefix", "u:", "--wait")
    command.send_signal(signal.SIGSTOP)
    b.call("DW.SHARD", "PLAN", 0)
    b.await_status("the move", lambda status: not status["planned_slots"])
    clock.skip(10)
    command.send_signal(signal.SIGCONT)
    assert command.wait(PATIENCE_S) == 1
    says(output(), "shard a", "until the archive has its record", "may not cover all shards")


play(a_restore_has_an_erasure_that_has_just_succeeded, erasures_are_in_doubt_while_the_archive_denies_access,
     an_erasure_stays_open_until_the_archive_of_a_follower_has_it, older_copies_of_all_shards_do_not_bring_a_key_back, one_failing_archive_does_not_keep_the_keys_on_other_shards,
     a_waiting_command_outlasts_the_failure_of_an_archive, a_doubt_is_an_error_if_a_move_requires_further_parts)
