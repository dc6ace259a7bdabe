"""Tests that a running cluster on older data applies its archived erasures again.   usage: promoted_copies_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan

import concurrent.futures
import contextlib
import itertools
import pathlib
import shutil
import sys
import threading
import time

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from disks import can_mount, small_disk, use_own_mounts
from disks import fill as fill_disk
from markers import archive_flags, await_complete, await_record, erase, erasures, fill, token
from nodes import Refused, await_settled, dabbawal, faked_clock, patiently, peers, tool
from processes import await_, eventually
from rollbacks import (HELD, MARKERS, SECRET, SUSPENDED, archive_away, await_erased, cluster_with_an_erasure, copy_all, delete_disputed, erase_in_clone,
                       older_follower, overrule, promote, recover_twice, roll_back, start_all)
from scenes import play, says
from shard_cli import LOW, shard
from shard_cluster import Shards

def a_promoted_copy_never_serves_erased_keys(primary, follower):
    older_follower(primary, follower, ("HSET", "customer:hash", "field", SECRET), "MULTI", ("SET", "customer:held", SECRET),
                   ("DW.PREPARE", HELD, "ACCEPTRISK"))
    for env in ({}, faked_clock(FAKETIME="-1h")):
        follower.env = env
        says(follower.start().ask("GET", "customer"), *SUSPENDED)
        says(follower.await_finding("keys-suspended")["what"], "serves no keys")
        promote(follower)
        await_erased(follower)
        assert follower.call("KEYS", "*") == ["other"] and "keys-suspended" not in follower.problems()
        assert not follower.call("DW.PREPARED")
        follower.await_log(HELD, "was dropped")
        assert follower.call("DW.DECISION", HELD, follower.status()["cluster_id"]) == "unknown"  # it may have committed
        dabbawal("forget", follower.resp, 1)
        await_complete(follower)
        assert not MARKERS.find(follower.dir)
        roll_back([follower])


def an_elected_copy_never_serves_erased_keys(processes):
    """One node returns late, so the new primary has not heard that it supports erasures."""
    cluster = cluster_with_an_erasure(processes)
    *first, last = cluster.nodes
    start_all(first)
    await_("a failed election", lambda: any("all voters must answer" in node.log() for node in first))
    await_("the promotion", lambda: any(tool("promote", node.resp).returncode == 0 for node in first))
    for node in first:
        await_erased(node)
    await_erased(last.start())
    await_complete(await_settled(cluster.nodes))
    assert not MARKERS.find(*(node.dir for node in cluster.nodes))
    primary = cluster.fail_over()
    assert eventually("a read", lambda: primary.ask("MGET", "customer", "other"), lambda reply: isinstance(reply, list)) == [None, "stays"]


def a_failover_does_not_hide_the_gap_of_a_copy(processes):
    cluster = cluster_with_an_erasure(processes)
    with archive_away("archive-a"):
        overrule(await_settled(start_all(cluster.nodes))).set("customer:2", "new")
        for node in cluster.followers:
            await_("the write", lambda node=node: node.ask("GET", "customer:2") == "new")
        cluster.fail_over().set("customer:3", "newer")
    for node in (cluster.primary, *cluster.followers):
        eventually("the erasure", lambda node=node: node.ask("MGET", "customer", "customer:2", "customer:3"), lambda reply: reply == [None, "new", "newer"])


def a_vote_of_a_copy_makes_the_candidate_search_first(processes):
    """The candidate is no copy. It was down during the erasure, which the voter has forgotten."""
    cluster = Shards(processes, archive=True).cluster("a", nodes=3)
    primary, voter, candidate = cluster.nodes
    candidate.await_lsn("applied_lsn", primary.set("customer", SECRET))
    erase(primary, "enables the feature")
    copy_all([voter])
    candidate.await_lsn("applied_lsn", primary.set("other", "stays"))
    candidate.stop()
    voter.start()
    primary.await_followers(1)
    await_record(erase(primary, "customer"), "archive-a")
    primary.kill()
    roll_back([voter])
    start_all([voter, candidate])
    dabbawal("promote", candidate.resp, *patiently(candidate))
    await_erased(candidate)
    candidate.await_log("this node is now the primary")
    says(candidate.log().partition("this node is now the primary")[0], "serves no keys for now")
    assert candidate.call("GET", "other") == "stays"


def suspended_keys_cannot_be_read_or_changed(primary, follower, other):
    """The erasure cannot commit until a follower arrives."""
    older_follower(primary, follower, "MULTI", ("SET", "customer:held", SECRET), ("DW.PREPARE", HELD, "ACCEPTRISK"))
    follower.start("--primary", primary.listen, "--mode", "sync", "--acks", 1, *archive_flags(primary))
    promote(follower)
    follower.await_log("cannot apply the archive's erasures again")
    with follower.connect() as client:
        client.call("DW.MODE", "ASYNC")
        for words in (("GET", "customer"), ("MGET", "customer"), ("SCAN", 0), ("DUMP", "customer"), ("GETDEL", "customer"),
                      ("SET", "customer", "x", "NX", "GET"), ("APPEND", "customer", "x"), ("COPY", "customer", "leak"), ("SET", "new", 1)):
            says(client.ask(*words), *SUSPENDED)
        says(client.ask("DW.COMMIT", HELD, "ACCEPTRISK"), "TIMEOUT", "serves no keys for now")  # a coordinator retries that
    assert SECRET not in tool("export", follower.resp).stdout + tool("feed", follower.resp, "--no-follow", "--from", 0).stdout
    other.start("--primary", follower.listen)
    await_erased(follower)
    assert follower.call("KEYS", "*") == ["other"]


def a_late_erasure_loses_no_acknowledged_write(primary, follower):
    count = 20000
    older_follower(primary, follower, ("MSET", *(word for i in range(count) for word in (f"customer:{i}", SECRET))))
    done = threading.Event()

    def write(first):
        written = set()
        with follower.connect() as client:
            for i in itertools.takewhile(lambda _: not done.is_set(), itertools.cycle(range(first, count, 4))):
                with contextlib.suppress(Refused):
                    client.call("SET", f"customer:{i}", "new")
                    written.add(f"customer:{i}")
        return written

    with concurrent.futures.ThreadPoolExecutor() as pool:
        try:
            with archive_away():
                promote(follower.start())
                overrule(follower)
                writers = [pool.submit(write, first) for first in range(2)]
                await_("a write", lambda: follower.call("GET", "customer:0") == "new")
            follower.await_log("has applied 1 erasures")
            await_("a read", lambda: follower.ask("GET", "other") == "stays")
        finally:
            done.set()
    assert set(follower.call("KEYS", "customer*")) == set().union(*(writer.result() for writer in writers))


def later_work_survives_a_late_erasure(primary, follower):
    """The transaction's range holds the erasure up, and its commit must get through."""
    older_follower(primary, follower, ("SELECT", 1), ("SET", "customer", SECRET))
    with archive_away():
        promote(follower.start())
        overrule(follower)
        follower.set("customer:stock", 1234567)
        follower.call("DW.RESERVE", reservation := token(), "customer:stock", 3, 3600000)
        follower.pipeline("SELECT 1", "MULTI", "FLUSHDB", ("DW.PREPARE", prepared := token(), "ACCEPTRISK"))
        reader = follower.connect()
        reader.call("DW.FEED", "OPEN", "FROM", 0)
    follower.await_log("it runs on older data")
    assert not reader.call("DW.FEED", "READ")
    eventually("the commit", lambda: follower.ask("DW.COMMIT", prepared), lambda reply: "TIMEOUT" not in str(reply))
    await_erased(follower)
    eventually("the cleanup", lambda: erasures(follower), lambda found: found[0]["state"] != "deleting")
    assert erasures(follower)[0]["kept_keys"] == 1
    changes = []
    await_("the reservation in the feed", lambda: changes.extend(reader.call("DW.FEED", "READ")) or "1234564" in str(changes))
    assert SECRET not in str(changes), changes
    follower.call("DW.CONFIRM", reservation)


def a_follower_waits_until_it_has_applied_the_erasure(primary, follower):
    older_follower(primary, follower).start("--primary", primary.listen, "--apply-delay", "1h", *archive_flags(primary))
    primary.start().await_followers(1, counting=False)
    follower.await_lsn("written_lsn", primary.status()["commit_lsn"])
    until = time.monotonic() + 2  # the node checks every second
    while time.monotonic() < until:
        says(follower.ask("GET", "customer"), *SUSPENDED)
    await_erased(follower.restart("--primary", primary.listen, *archive_flags(primary)))


def a_follower_stops_waiting_once_the_keys_are_erased_again(primary, follower):
    """The primary has no archive, and its new erasure has another secret than the lost one."""
    flags = archive_flags(primary)
    primary.start(*flags).await_archived(primary.set("customer", SECRET))
    copy_all([primary])
    fill(primary.start())
    erase(primary, "customer")
    roll_back([primary])
    primary.start("--name", "without-archive")
    follower.start("--primary", primary.listen, *flags).await_log("serves no keys for now")
    erase(primary, "customer")
    await_erased(follower)


def an_erasure_from_before_the_log_does_not_hold_up_later_ones(node):
    flags = archive_flags(node)
    node.start(*flags).await_archived(node.set("customer", SECRET))
    for key, own_flags in (("first", ("--name", "without-archive")), ("customer", flags)):
        shutil.rmtree(f"copy-{node.name}", ignore_errors=True)
        copy_all([node])
        fill(node.start(*flags))
        erase(node, key)
        roll_back([node])
        node.start(*own_flags)
        if key == "first":
            erase(node, "trims the log")
            await_complete(node)
    assert node.call("GET", "customer") is None
    assert len(erasures(node)) == 3


def promote_copy(primary, follower):
    primary.kill()
    dabbawal("declare-copy", follower.stop().dir)
    promote(follower.start())


def the_erasure_of_a_known_clone_is_disputed(primary, follower, clone):
    """The primary has committed nothing since that erasure, so only the record can tell."""
    erasure = erase_in_clone(primary, clone, is_detected=True)
    dabbawal("declare-copy", primary.kill().dir)
    says(primary.start().ask("GET", "customer"), *SUSPENDED)
    delete_disputed(erasure, primary.restart(), follower.start("--primary", primary.listen, *archive_flags(primary)))


def an_erasure_that_is_older_than_the_data_is_disputed(primary, follower, clone):
    erasure = erase_in_clone(primary, clone)
    follower.start("--primary", primary.listen, *archive_flags(primary)).await_lsn("applied_lsn", primary.status()["commit_lsn"])
    follower.await_lsn("applied_lsn", primary.set("after the erasure", 1))
    promote_copy(primary, follower)
    delete_disputed(erasure, follower)


def an_erasure_is_disputed_if_the_age_of_the_data_is_unknown(primary, follower, clone):
    """The follower's log begins after the last commit."""
    erasure = erase_in_clone(primary, clone)
    erase(primary, "trims the log")
    await_complete(primary)
    follower.start("--primary", primary.listen, *archive_flags(primary)).await_lsn("applied_lsn", primary.status()["commit_lsn"])
    follower.await_status("a checkpoint", lambda status: status["bootstraps"])
    promote_copy(primary, follower)
    delete_disputed(erasure, follower)


def a_moved_primary_disputes_the_erasure_of_a_clone(primary, clone):
    erasure = erase_in_clone(primary, clone)
    primary.set("after the erasure", 1)
    shutil.copytree(primary.stop().dir, "copy")
    shutil.rmtree(primary.dir)
    shutil.move("copy", primary.dir)
    delete_disputed(erasure, primary.start())


def a_declared_primary_disputes_an_erasure_that_is_older_than_its_data(primary, clone):
    erasure = erase_in_clone(primary, clone)
    primary.set("after the erasure", 1)
    dabbawal("declare-copy", primary.stop().dir)
    says(primary.start().ask("GET", "customer") or "", *SUSPENDED)
    primary.await_log(f"erasures/{erasure}", "was requested at 20")
    delete_disputed(erasure, primary)


def a_primary_names_the_erasure_of_a_promoted_clone(primary, follower, clone):
    """The clone looks like a later primary."""
    flags = *archive_flags(primary), *peers(primary, follower)
    follower.start("--primary", primary.start(*flags).listen, *flags).await_lsn("applied_lsn", primary.set("customer", SECRET))
    shutil.copytree(follower.stop().dir, clone.dir)
    primary.stop()
    promote(clone.start("--primary", primary.listen, *archive_flags(primary)))
    fill(clone)
    record = await_record(erase(clone, "customer"))
    clone.kill()
    primary.start().await_log("Let it follow the newer primary", f"erasures/{record.name}")
    record.unlink()
    primary.restart()
    await_("the key", lambda: primary.ask("GET", "customer") == SECRET)


def an_operator_applies_the_erasure_of_an_earlier_recovery(primary, follower):
    recover_twice(primary)
    follower.start("--primary", primary.listen, *archive_flags(primary)).await_finding("keys-suspended")
    dabbawal("declare-copy", follower.address)  # only the primary takes the decision
    says(primary.restart().ask("GET", "customer"), *SUSPENDED)
    dabbawal("declare-copy", primary.address)
    for node in (primary, follower):
        await_erased(node)


def a_declaration_confirms_only_what_the_log_has_named(primary, clone):
    recover_twice(primary)
    shutil.copytree(f"copy-{primary.name}", clone.dir)
    pathlib.Path(clone.dir, "PLACE").unlink()
    fill(clone.start("--archive", f"file://{clone.processes.dir}/tests"))
    erasure = erase(clone, "live")
    record = await_record(erasure, "tests").relative_to("tests")
    with archive_away():  # so that the primary finds the record only after the declaration
        shutil.copy("tests" / record, "away" / record)
        dabbawal("declare-copy", primary.address)
    primary.await_log(f"erasures/{erasure}")
    with archive_away():  # so that the primary still has the record in memory
        ("away" / record).unlink()
        dabbawal("declare-copy", primary.address)
        until = time.monotonic() + 2  # the node checks every second
        while time.monotonic() < until:
            says(primary.ask("GET", "live"), *SUSPENDED)
    await_erased(primary)
    assert primary.call("GET", "live") == "stays"


def a_new_follower_gets_no_checkpoint_during_a_dispute(primary, follower):
    """It would lack the log since the gap, so it could neither suspend its keys nor erase them."""
    erase(primary.start(*archive_flags(primary)), "trims the log")
    await_complete(primary)
    recover_twice(primary.stop())
    follower.start("--primary", primary.listen, *archive_flags(primary)).await_log("cannot create a checkpoint", "An operator must decide")
    dabbawal("declare-copy", primary.address)
    await_("the data", lambda: follower.ask("GET", "live") == "stays")
    assert follower.call("GET", "customer") is None


def a_restore_warns_of_the_erasure_of_a_known_clone(primary, clone):
    erasure = erase_in_clone(primary, clone, is_detected=True)
    primary.await_archived(primary.set("after the erasure", 1))
    done = tool("restore", archive_flags(primary)[1], "restored", "--epoch", primary.status()["epoch"])
    says(done.stdout + done.stderr, f"{erasure} was stored after a start from a copy")


def a_full_disk_does_not_bring_erased_keys_back(primary, follower):
    if not can_mount():
        return
    older_follower(primary, follower, ("MSET", *(word for i in range(5000) for word in (f"customer:{i}", SECRET))))
    with small_disk("disk"):
        follower.dir = shutil.copytree(follower.dir, pathlib.Path("disk/node").absolute())
        with archive_away():
            promote(follower.start())
            overrule(follower)
            filler = fill_disk("disk")
            eventually("a full disk", lambda: follower.ask("SET", "large", token() * 100000), lambda reply: "NOSPACE" in str(reply) or "OOM" in str(reply))
        follower.await_log("it runs on older data")
        assert follower.ask("GET", "customer") != SECRET
        follower.kill().start()
        assert follower.ask("GET", "customer") != SECRET
        filler.unlink()
        await_erased(follower)
        assert set(follower.call("KEYS", "*")) <= {"other", "large"}
        dabbawal("forget", follower.resp, 1)
        await_complete(follower)
        assert not MARKERS.find(follower.dir)
        follower.stop()


def a_data_key_that_is_newer_than_the_copy_comes_from_the_archive(node):
    key = pathlib.Path("master.key").absolute()
    dabbawal("keys", "init", key)
    node.start("--key-file", key, *archive_flags(node)).await_archived(node.set("customer", SECRET))
    copy_all([node])
    dabbawal("keys", "rotate", node.start().resp, "--data")
    erase(node, "customer")
    roll_back([node])
    assert node.start().call("GET", "customer") is None


def an_elected_copy_of_a_shard_can_be_confirmed(processes):
    shards = Shards(processes, "--auto-rejoin", "--failover-cooldown", 0, archive=True, etcd=True, lease="10s")
    a, b = shards.add("a", nodes=3), shards.add("b")
    shards.await_agreement()
    shards.move("8192-16383", b)
    a.call("MSET", LOW, SECRET, f"{LOW}other", "stays")
    copy_all(a.nodes)
    await_settled(start_all(a.nodes))
    shards.await_agreement()
    dabbawal("erase", a.addresses, LOW)
    roll_back(a.nodes)
    await_settled(start_all(a.nodes)).await_log("serves its keys again")
    shard("confirm", a, b)
    assert a.call("MGET", LOW, f"{LOW}other") == [None, "stays"]


use_own_mounts()
play(a_declared_primary_disputes_an_erasure_that_is_older_than_its_data, a_primary_names_the_erasure_of_a_promoted_clone,
     a_promoted_copy_never_serves_erased_keys, an_elected_copy_never_serves_erased_keys, a_failover_does_not_hide_the_gap_of_a_copy,
     a_vote_of_a_copy_makes_the_candidate_search_first, suspended_keys_cannot_be_read_or_changed,
     a_late_erasure_loses_no_acknowledged_write, the_erasure_of_a_known_clone_is_disputed, an_erasure_that_is_older_than_the_data_is_disputed,
     an_erasure_is_disputed_if_the_age_of_the_data_is_unknown, a_moved_primary_disputes_the_erasure_of_a_clone,
     an_operator_applies_the_erasure_of_an_earlier_recovery, a_full_disk_does_not_bring_erased_keys_back,
     a_declaration_confirms_only_what_the_log_has_named, a_new_follower_gets_no_checkpoint_during_a_dispute,
     a_restore_warns_of_the_erasure_of_a_known_clone,
     an_elected_copy_of_a_shard_can_be_confirmed, later_work_survives_a_late_erasure, a_follower_waits_until_it_has_applied_the_erasure,
     a_follower_stops_waiting_once_the_keys_are_erased_again, an_erasure_from_before_the_log_does_not_hold_up_later_ones,
     a_data_key_that_is_newer_than_the_copy_comes_from_the_archive)
