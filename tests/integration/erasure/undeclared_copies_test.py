"""Tests clusters that were rolled back without a declaration.   usage: undeclared_copies_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan

import pathlib
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from markers import archive_flags, await_complete, await_record, erase
from nodes import await_settled, dabbawal, faked_clock, patiently, peers, tool
from processes import await_, eventually
from rollbacks import (SECRET, SUSPENDED, archive_away, await_dispute, await_erased, await_served, cluster_with_an_erasure, confirm_the_dispute, copy_all,
                       delete_disputed, erase_in_clone, erased_since_the_copy, hide_the_copy, older_follower, promote, recover_twice, roll_back, start_all)
from scenes import play, says
from shard_cluster import Shards


def hide_the_rollback(primary, *followers):
    erased_since_the_copy(primary, *followers)
    for node in (primary, *followers):
        hide_the_copy(node)


def await_suspension(node):
    node.await_finding("keys-suspended")
    says(node.ask("GET", "customer"), *SUSPENDED)


def await_an_answer(follower):
    follower.await_status("an answer from the primary", lambda status: status["staleness_ms"] is not None)


def a_follower_that_a_fenced_primary_refuses_serves_no_keys(primary, follower):
    hide_the_rollback(primary, follower)
    primary.start().await_log("cannot tell why")
    await_suspension(follower.start("--primary", primary.listen))
    primary.stop()
    says(follower.restart().ask("GET", "customer"), *SUSPENDED)
    dabbawal("declare-copy", primary.dir)
    primary.start()
    await_erased(follower)


def a_streaming_follower_serves_no_keys_once_its_primary_is_fenced(primary, follower):
    """Its promotion must not release the keys either."""
    hide_the_rollback(primary, follower)
    with archive_away():
        follower.start().await_lsn("applied_lsn", primary.start().set("customer:new", "stays"))
    await_suspension(follower)
    primary.kill()
    promote(follower)
    says(follower.ask("GET", "customer"), *SUSPENDED)
    confirm_the_dispute(follower)


def a_suspected_rollback_does_not_claim_that_sync_writes_are_safe(processes):
    cluster = Shards(processes, archive=True).cluster("a", nodes=3)
    primary, candidate, voter = cluster.nodes
    candidate.await_lsn("applied_lsn", lsn := primary.set("customer", SECRET))
    voter.await_lsn("applied_lsn", lsn)
    copy_all([candidate, voter])
    start_all([candidate, voter])
    primary.await_followers(2)
    await_record(erase(primary, "customer"), "archive-a")
    primary.kill()
    roll_back([candidate, voter])
    for node in (candidate, voter):
        hide_the_copy(node)
    start_all([candidate, voter])
    dabbawal("promote", candidate.resp, *patiently(candidate))
    assert not candidate.await_status("the report", lambda status: status["last_failover"])["last_failover"]["sync_writes_safe"]


def a_follower_that_a_clone_has_suspended_serves_once_the_record_is_deleted(primary, follower, clone):
    erasure = clone_beside(primary, follower, clone)
    primary.restart()
    await_suspension(follower)
    primary.kill()
    promote(follower)
    delete_disputed(erasure, follower)
    assert follower.status()["history"]["gap"] != "copy"


def the_doctor_does_not_recommend_a_suspended_follower(primary, rolled_back, intact):
    flags = peers(primary, rolled_back, intact)
    rolled_back.start("--primary", primary.start(*flags).listen, *flags).await_lsn("applied_lsn", primary.set("customer", SECRET))
    copy_all([rolled_back, primary])
    intact.start("--primary", primary.start().listen, *flags)
    rolled_back.start()
    primary.await_followers(2)
    erase(primary, "customer")
    intact.await_lsn("applied_lsn", primary.set("later", "stays"))
    epoch = intact.status()["epoch"]
    intact.stop()
    roll_back([rolled_back, primary])
    for node in (primary, rolled_back):
        hide_the_copy(node)
    primary.start()
    while primary.status()["epoch"] <= epoch:  # each start adds a random step, and the erasure is only one step ahead
        primary.restart()
    rolled_back.start().await_lsn("applied_lsn", primary.set("other", "new"))
    intact.start()
    primary.await_log("Stop this node and each follower with suspended keys")
    await_suspension(rolled_back)
    primary.kill()
    said = tool("doctor", "--timeout", "20s", rolled_back.resp, intact.resp).stdout
    assert "may have writes and erasures that" in " ".join(said.split()) and "dabbawal promote" not in said, said
    rolled_back.kill()
    promote(intact)
    assert intact.call("MGET", "customer", "later") == [None, "stays"]


def a_follower_with_only_the_first_of_two_erasures_serves_no_keys(primary, follower):
    flags = archive_flags(primary)
    primary.start(*flags).await_archived(primary.set("customer", SECRET))
    copy_all([primary])
    follower.start("--primary", primary.start().listen)
    primary.await_followers(1, counting=False)
    erase(primary, "first")
    follower.await_lsn("applied_lsn", primary.status()["commit_lsn"])
    follower.stop()
    await_record(erase(primary.restart(), "customer"))
    roll_back([primary])
    hide_the_copy(primary)
    primary.start().await_log("cannot tell why")
    await_suspension(follower.start())


def followers_that_have_the_erasure_keep_serving(primary, ahead, behind, rolled_back):
    """Only the followers have evidence, and one of them lags."""
    followers = ahead, behind, rolled_back
    flags = peers(primary, *followers)
    lsn = primary.start(*flags).set("customer", SECRET)
    for node in followers:
        node.start("--primary", primary.listen, *flags).await_lsn("applied_lsn", lsn)
    shutil.copytree(primary.stop().dir, f"copy-{primary.name}")
    rolled_back.await_lsn("applied_lsn", primary.start().set("other", "stays"))
    copy_all([rolled_back])
    rolled_back.start()
    primary.await_followers(3)
    erase(primary, "customer")
    behind.await_lsn("applied_lsn", primary.status()["commit_lsn"])
    behind.stop()
    ahead.await_lsn("applied_lsn", primary.set("later", 1))
    roll_back([primary, rolled_back])
    for node in (primary, rolled_back):
        hide_the_copy(node)
    primary.start().await_log("this node refuses all reads and writes")
    await_suspension(rolled_back.start())
    behind.start().await_log("this node serves no data")
    primary.kill()
    promote(ahead)
    for node in (ahead, behind):
        assert node.call("GET", "customer") is None and "serves no keys" not in node.log()


def an_election_after_a_rollback_disputes_the_erasure(processes):
    """A failover and a restart of all nodes must not end the dispute."""
    cluster = cluster_with_an_erasure(processes)
    for node in cluster.nodes:
        hide_the_copy(node)
    await_settled(start_all(cluster.nodes))
    await_("the suspicion", lambda: any("may have been rolled back" in node.log() for node in cluster.nodes))
    await_dispute(cluster.primary)
    for node in cluster.followers:
        await_suspension(node)
    says(cluster.fail_over().ask("GET", "customer"), *SUSPENDED)
    await_dispute(cluster.primary)
    for node in start_all([node.kill() for node in cluster.nodes]):
        says(node.ask("GET", "customer"), *SUSPENDED)
    await_dispute(await_settled(cluster.nodes))
    dabbawal("declare-copy", cluster.primary.address)
    for node in cluster.nodes:
        await_erased(node)


def a_slow_clock_does_not_let_a_failover_end_a_dispute(primary, follower):
    """The follower's clock makes the erasure seem newer than the gap."""
    erasure = recover_twice(primary)
    primary.env = follower.env = faked_clock(FAKETIME="-1h")
    roll_back([primary])
    follower.start("--primary", primary.start().listen, *archive_flags(primary)).await_lsn("applied_lsn", 2)
    await_suspension(follower)
    await_an_answer(follower)
    primary.kill()
    promote(follower)
    await_dispute(follower)
    follower.await_log(f"erasures/{erasure}")
    dabbawal("declare-copy", follower.address)
    await_erased(follower)


def a_slow_clock_does_not_let_a_failover_hide_the_gap_of_a_copy(primary, follower):
    """The primary has no archive, so nothing is suspended before the failover."""
    erased_since_the_copy(primary)
    primary.env = follower.env = faked_clock(FAKETIME="-1h")
    follower.start("--primary", primary.start("--name", "without-archive").listen, *archive_flags(primary))
    follower.await_lsn("applied_lsn", primary.set("customer:new", "stays"))
    await_an_answer(follower)
    primary.kill()
    promote(follower)
    await_dispute(follower, may_serve=True)
    follower.env = {}  # the dispute must outlast the wrong clock
    says(follower.restart().ask("GET", "customer"), *SUSPENDED)
    confirm_the_dispute(follower)


def another_archive_does_not_end_a_suspicion(primary, follower, other):
    flags = "--archive", f"file://{other.processes.dir}/another", "--archive-interval", "50ms"
    other.start(*flags).await_archived(other.set("other", 1))
    hide_the_copy(older_follower(primary, follower))
    promote(follower.start())
    await_dispute(follower, may_serve=True)
    for _ in range(2):
        follower.restart(*flags).await_archived()
        says(follower.ask("GET", "customer"), *SUSPENDED)


def an_intact_node_replaces_those_that_have_elected_a_snapshot(processes):
    """These are the steps in the primary's log. A rejoin of the intact node would lose the write that the purge has trimmed."""
    cluster = Shards(processes, "--auto-rejoin", "--failover-cooldown", 0, archive=True, etcd=True, lease="10s").cluster("a", nodes=3)
    *rolled_back, intact = cluster.nodes
    cluster.call("SET", "customer", SECRET)
    copy_all(cluster.nodes)
    await_settled(start_all(cluster.nodes)).set("earlier", "stays")
    await_record(erase(cluster.primary, "customer"), "archive-a")
    await_complete(cluster.primary)
    lsn = cluster.primary.set("later", "stays")
    intact.await_lsn("applied_lsn", lsn)
    await_("its disk", lambda: intact.status()["durable_lsn"] >= lsn)
    intact.kill()
    roll_back(rolled_back)
    for node in rolled_back:
        hide_the_copy(node)
    await_settled(start_all(rolled_back)).await_log("promote that node with --force while the others run")
    intact.start().await_log("lacks the earliest diverged commits")
    # The node is "refused" or "not-following", depending on which side ends the connection first.
    report = eventually("the doctor's warning", lambda: tool("doctor", *(node.address for node in cluster.nodes)).stdout,
                        lambda report: "Do not rejoin this node yet" in report)
    says(report, "Do not rejoin this node yet", "it may have been rolled back", "A rejoin would lose LSNs")
    assert f"dabbawal rejoin {intact.address}" not in report and "'dabbawal rejoin' first" not in report, report

    promote(intact)
    assert await_settled(cluster.nodes) is intact
    for node in cluster.nodes:
        await_erased(node)
        assert node.call("MGET", "earlier", "later") == ["stays", "stays"]
    (file,) = pathlib.Path(intact.dir).glob("diverged/*.blocks")
    says(dabbawal("diverged", "replay", file, "--to", intact.address, code=1), "already has the file's commits")


def an_elected_snapshot_keeps_its_later_writes_when_it_applies_the_erasure(processes):
    cluster = cluster_with_an_erasure(processes)
    for node in cluster.nodes:
        hide_the_copy(node)
    with archive_away("archive-a"):
        await_served(await_settled(start_all(cluster.nodes)))
        cluster.call("SET", "customer:new", "stays")
    await_dispute(cluster.primary, may_serve=True)
    dabbawal("declare-copy", cluster.primary.address)
    for node in cluster.nodes:
        eventually("the erasure", lambda node=node: node.ask("MGET", "customer", "customer:new"), lambda reply: reply == [None, "stays"])


def a_promoted_snapshot_disputes_the_erasure_once_its_archive_answers(primary, follower):
    hide_the_copy(older_follower(primary, follower))
    with archive_away():
        promote(follower.start())
        follower.set("customer:new", "stays")
    confirm_the_dispute(follower)


def clone_beside(primary, follower, clone):
    """Returns the id of the clone's erasure. Both nodes are running."""
    erasure = erase_in_clone(primary, clone)
    follower.start("--primary", primary.listen, *archive_flags(primary)).await_lsn("applied_lsn", primary.status()["commit_lsn"])
    return erasure


def a_promotion_after_a_restart_does_not_apply_the_erasure_of_a_clone(primary, follower, clone):
    erasure = clone_beside(primary, follower, clone)
    primary.kill()
    promote(follower.restart())
    delete_disputed(erasure, follower)


def a_promotion_after_a_restart_ignores_an_erasure_that_is_older_than_the_data(primary, follower, clone):
    erasure = clone_beside(primary, follower, clone)
    follower.await_lsn("applied_lsn", primary.set("after the erasure", 1))
    primary.kill()
    promote(follower.restart())
    follower.await_log(f"the archive has the erasure {erasure}")
    assert follower.call("GET", "customer") == SECRET and "serves no keys" not in follower.log()


@clock.controlled()
def a_later_search_does_not_suspect_a_rollback(primary, follower, clone):
    """A cluster that has started from a copy keeps searching, and its log then no longer shows the age of its data."""
    primary.start(*archive_flags(primary)).set("first", 1)
    dabbawal("declare-copy", primary.stop().dir)
    erasure = clone_beside(primary, follower, clone)
    follower.await_lsn("applied_lsn", primary.set("after the erasure", 1))
    primary_id = primary.status()["node_id"]
    primary.kill()
    promote(follower.restart())
    follower.await_log(f"the archive has the erasure {erasure}")
    dabbawal("forget", follower.resp, primary_id)
    erase(follower, "trims the log")
    await_complete(follower)
    reports = follower.log().count(erasure)
    shutil.copy(record := await_record(erasure), record.with_name("f" * 32))
    await_("the next search", lambda: clock.skip(10) or follower.log().count(erasure) > reports)
    assert follower.call("GET", "customer") == SECRET and "serves no keys" not in follower.log()


def an_ordinary_failover_only_reports_an_erasure(primary, follower, clone):
    """The follower has started after the erasure too, but it has had a primary since."""
    erasure = clone_beside(primary, follower, clone)
    await_an_answer(follower)
    primary.kill()
    promote(follower)
    follower.await_log(f"the archive has the erasure {erasure}", "erase its keys again")
    assert follower.call("GET", "customer") == SECRET and "serves no keys" not in follower.log()


play(a_follower_that_a_fenced_primary_refuses_serves_no_keys, a_streaming_follower_serves_no_keys_once_its_primary_is_fenced,
     a_follower_with_only_the_first_of_two_erasures_serves_no_keys, followers_that_have_the_erasure_keep_serving,
     an_election_after_a_rollback_disputes_the_erasure, a_promoted_snapshot_disputes_the_erasure_once_its_archive_answers,
     a_promotion_after_a_restart_does_not_apply_the_erasure_of_a_clone, a_promotion_after_a_restart_ignores_an_erasure_that_is_older_than_the_data,
     an_ordinary_failover_only_reports_an_erasure, a_later_search_does_not_suspect_a_rollback, the_doctor_does_not_recommend_a_suspended_follower,
     a_follower_that_a_clone_has_suspended_serves_once_the_record_is_deleted, a_slow_clock_does_not_let_a_failover_end_a_dispute,
     a_slow_clock_does_not_let_a_failover_hide_the_gap_of_a_copy, another_archive_does_not_end_a_suspicion,
     an_intact_node_replaces_those_that_have_elected_a_snapshot, a_suspected_rollback_does_not_claim_that_sync_writes_are_safe,
     an_elected_snapshot_keeps_its_later_writes_when_it_applies_the_erasure)
