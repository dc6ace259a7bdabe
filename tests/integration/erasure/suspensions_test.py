"""Tests that restarts, promotions and unreadable archives do not release suspended keys.   usage: suspensions_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan

import pathlib
import socket
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from markers import archive_flags, await_complete, await_record, erase
from nodes import HOST, Router, await_settled, dabbawal, patiently, peers, preloaded, tool
from processes import await_, eventually
from rollbacks import (SECRET, SUSPENDED, UNREAD, archive_away, await_erased, cluster_with_an_erasure, copy_all, damaged_record, delete_disputed,
                       erased_since_the_copy, hide_the_copy, is_waiting_for_a_lease, older_follower, overrule, promote, recover_twice, roll_back,
                       slow_record, start_all)
from scenes import BUILD, play, says
from shard_cli import LOW, shard
from shard_cluster import Shards


def hanging_archive(node, silent):
    """Returns the flags for an archive at that listening socket."""
    node.env = {"AWS_ENDPOINT_URL": f"http://{HOST}:{silent.getsockname()[1]}", "no_proxy": "*",
                "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}
    return "--archive", "s3://bucket/hangs"


def new_followers_of_a_suspended_copy_serve_no_keys(primary, follower, empty, without_archive):
    """They begin with a checkpoint, as in the recovery from one copy."""
    erase(primary.start("--node-id", 1, *archive_flags(primary)), "trims the log")
    await_complete(primary)
    older_follower(primary.stop(), follower).start()
    empty.start("--primary", follower.listen, *archive_flags(primary))
    without_archive.start("--primary", follower.listen)
    for node in (empty, without_archive):
        node.await_status("the data", lambda status: status["applied_lsn"] and status["bootstraps"])
        says(node.ask("GET", "customer"), *SUSPENDED)
    follower.freeze()
    says(without_archive.restart().ask("GET", "customer"), *SUSPENDED)
    follower.thaw()
    eventually("its own search", lambda: empty.ask("GET", "customer"), lambda reply: "An operator must decide" in reply)
    promote(follower)
    for node in (empty, without_archive):
        await_erased(node)
        assert node.call("GET", "other") == "stays"
    follower.stop()
    assert without_archive.restart().call("GET", "other") == "stays"


def a_restart_of_a_suspended_primary_does_not_release_its_followers(primary, follower):
    erasure = recover_twice(primary)
    follower.start("--primary", primary.listen).await_lsn("applied_lsn", 2)
    follower.await_finding("keys-suspended")
    primary.stop()
    with slow_record(erasure):
        primary.start(wait=False)
        await_("the refusal", lambda: "is searching its archive" in follower.log() or follower.ask("GET", "customer") == SECRET)
        says(follower.ask("GET", "customer"), *SUSPENDED)
    dabbawal("declare-copy", primary.await_ready().address)
    await_erased(follower)


def a_follower_that_has_seen_the_dispute_end_serves_once_it_is_promoted(primary, follower):
    """The primary fails before it can tell the follower that it serves its keys again."""
    erasure = recover_twice(primary)
    follower.start("--primary", primary.listen, *archive_flags(primary)).await_log(f"erasures/{erasure}")
    primary.kill()
    await_record(erasure).unlink()
    eventually("the end of the dispute", lambda: follower.ask("GET", "customer"), lambda reply: "its data comes from a node" in reply)
    promote(follower)
    await_("the key", lambda: follower.ask("GET", "customer") == SECRET)


def an_earlier_dispute_does_not_end_a_later_suspension(primary, follower):
    """Neither the primary's restart nor the switchover records a gap, which would make the follower search again."""
    erasure = recover_twice(primary)
    record, flags = await_record(erasure), (*archive_flags(primary), *peers(primary, follower))
    content = record.read_bytes()
    primary.restart(*flags)
    follower.start("--primary", primary.listen, *flags)
    delete_disputed(erasure, primary, follower)
    record.write_bytes(content)
    primary.restart().await_followers(1)
    follower.await_finding("keys-suspended")
    dabbawal("switchover", primary.address, follower.address, *patiently(follower))
    says(eventually("its search", lambda: follower.ask("GET", "customer"), lambda reply: "comes from a node" not in reply), "An operator must decide")


def a_slow_search_that_finds_nothing_does_not_end_an_inherited_suspension(primary, follower):
    with slow_record(recover_twice(primary)) as record:
        primary.freeze()  # the follower would not finish its start if its search began before that
        follower.start("--primary", primary.listen, *archive_flags(primary))
        primary.thaw()
        follower.await_lsn("applied_lsn", 2)
        follower.await_finding("keys-suspended")
        primary.kill()
        await_("its search", lambda: is_waiting_for_a_lease(follower))
        dabbawal("declare-copy", follower.address)
        promote(follower)
        says(follower.ask("GET", "customer"), *UNREAD)
        record.truncate(10)
        pathlib.Path(record.name).unlink()
    says(eventually("the end of the search", lambda: follower.ask("GET", "customer"), lambda reply: "has not read" not in reply), *SUSPENDED)
    follower.await_log("switch over to a node that has the cluster's --archive")


def promote_without_archive(primary, follower):
    """It must stay suspended, also after a restart."""
    recover_twice(primary)
    follower.start("--primary", primary.listen).await_lsn("applied_lsn", 2)
    follower.await_finding("keys-suspended")
    primary.kill()
    promote(follower)
    follower.await_log("switch over to a node that has the cluster's --archive")
    says(follower.ask("GET", "customer"), *SUSPENDED)
    says(follower.restart().ask("GET", "customer"), *SUSPENDED)


def a_primary_without_an_archive_serves_once_the_operator_says_so(primary, follower):
    promote_without_archive(primary, follower)
    dabbawal("declare-copy", follower.address)
    assert follower.call("GET", "live") == follower.restart().call("GET", "live") == "stays"


def a_primary_without_an_archive_can_hand_the_erasure_over(primary, follower):
    promote_without_archive(primary, follower)
    follower.restart(*peers(primary, follower), "--primary", primary.listen)
    primary.role = "follower"
    primary.start(*archive_flags(primary), *peers(primary, follower), "--primary", follower.listen, "--auto-rejoin")
    follower.await_followers(1)
    dabbawal("switchover", follower.address, primary.address, *patiently(primary))
    primary.await_finding("keys-suspended")
    dabbawal("declare-copy", primary.address)
    for node in (primary, follower):
        await_erased(node)


@clock.controlled()
def an_archive_that_hangs_does_not_block_a_promotion(primary, follower, other):
    older_follower(primary, follower)
    with socket.create_server((HOST, 0)) as silent:
        flags = hanging_archive(follower, silent)
        follower.env |= {**preloaded(f"{BUILD}/tests/libdwstalls.so"), "DW_STALL_MS": "300"}  # each new thread runs before its creator goes on
        with clock.slowed():  # the copy waits for its archive, and must send no data until then
            follower.start("--primary", primary.listen, *flags, wait=False)
            await_("its port", lambda: "listening for followers" in follower.log()[follower.log_start:])
            other.start("--primary", follower.listen).await_log("is searching its archive")
        promote(follower.await_ready())
        assert overrule(follower).call("GET", "other") == "stays"
        follower.stop()


def a_copy_serves_no_keys_until_it_has_read_its_archive(primary, follower):
    erased_since_the_copy(primary)
    with archive_away():
        says(primary.start().ask("GET", "customer"), *UNREAD, "declare-copy HOST:PORT")
        primary.await_finding("keys-suspended")
        says(primary.kill().start().ask("SET", "new", 1), *UNREAD)
        follower.start("--primary", primary.listen).await_lsn("applied_lsn", 2)
        says(follower.ask("GET", "customer"), *SUSPENDED)
    for node in (primary, follower):
        await_erased(node)
    with archive_away():  # later starts do not depend on the archive
        assert primary.restart().call("MGET", "customer", "other") == [None, "stays"]


def a_start_that_fails_does_not_count_as_a_search(node):
    erased_since_the_copy(node)
    with socket.create_server((HOST, node.listen)):
        node.start(wait=False)
        await_("the start to fail", lambda: not node.is_running())
    assert not pathlib.Path(node.dir, "UNVERIFIED").exists()
    with archive_away():
        says(node.start().ask("GET", "customer"), *UNREAD)


def an_operator_lets_a_copy_serve_without_its_archive(primary, follower):
    """The follower is a copy too, and cannot read its archive either."""
    erased_since_the_copy(primary, follower)
    with archive_away():
        says(follower.start().ask("GET", "customer"), *UNREAD)
        primary.start().await_followers(1, counting=False)
        says(follower.ask("GET", "customer"), *SUSPENDED)
        overrule(primary).set("customer:2", "new")
        await_("the write", lambda: follower.ask("GET", "customer:2") == "new")
        follower.stop()
        for node in (primary.restart(), follower.start()):
            assert node.call("GET", "other") == "stays"
    for node in (primary, follower):
        eventually("the erasure", lambda node=node: node.ask("MGET", "customer", "customer:2"), lambda reply: reply == [None, "new"])


def a_copied_follower_of_an_intact_primary_needs_no_archive(primary, follower):
    older_follower(primary, follower)
    with archive_away():
        says(follower.start().ask("GET", "customer"), *UNREAD)
        assert primary.start().call("GET", "other") == "stays"
        await_erased(follower)


@clock.controlled()
def a_copy_serves_at_once_with_a_new_archive(node):
    erased_since_the_copy(node)
    with clock.slowed():
        assert node.start("--archive", f"file://{node.processes.dir}/new").call("GET", "other") == "stays"
    node.await_log("has never used this archive")
    assert "serves no keys" not in node.log()


def a_damaged_record_keeps_a_copy_suspended(node):
    erasure = erased_since_the_copy(node)
    with damaged_record(erasure):
        says(node.start().ask("GET", "customer"), *UNREAD)
        node.await_log("cannot read an archived erasure", erasure)
    await_erased(node)


@clock.controlled()
def a_copy_that_serves_applies_a_record_once_it_is_repaired(node):
    with damaged_record(erased_since_the_copy(node)):
        overrule(node.start())
        node.await_archived(node.set("other", "new"))
    clock.skip(10)
    await_("the erasure", lambda: node.ask("GET", "customer") is None)


def a_damaged_record_does_not_end_a_dispute(node):
    with damaged_record(recover_twice(node)):
        node.await_log("cannot read an archived erasure")
        dabbawal("declare-copy", node.address)
        says(node.ask("GET", "customer"), "An operator must decide")
    await_erased(node)


def a_restart_without_the_archive_does_not_end_a_dispute(primary, follower):
    """The declaration is meant to confirm the erasure, so it must not release the keys."""
    erasure = recover_twice(primary)
    follower.start("--primary", primary.listen).await_lsn("applied_lsn", 2)
    follower.await_finding("keys-suspended")
    with archive_away():
        primary.restart().await_followers(1, counting=False)
        dabbawal("declare-copy", primary.address)
        says(primary.ask("GET", "customer"), *SUSPENDED, "lacked an erasure before its restart")
        says(follower.ask("GET", "customer"), *SUSPENDED)
    delete_disputed(erasure, primary)
    await_("the key", lambda: follower.ask("GET", "customer") == SECRET)


def a_dispute_can_end_while_the_node_is_down(node):
    erasure = recover_twice(node)
    assert node.restart("--name", "without-archive").call("GET", "customer") == SECRET
    node.stop()
    with archive_away():
        says(node.start(*archive_flags(node)).ask("GET", "customer"), *SUSPENDED)
    node.stop()
    await_record(erasure).unlink()
    node.start()
    await_("the key", lambda: node.ask("GET", "customer") == SECRET)
    with archive_away():
        assert node.restart().call("GET", "customer") == SECRET


def a_primary_that_has_stopped_serving_waits_for_its_archive_after_a_restart(node):
    def await_refusal():
        eventually("the search", lambda: node.ask("GET", "customer"), lambda reply: "cannot tell why" in reply)

    erasure = erased_since_the_copy(node)
    hide_the_copy(node)
    node.start()
    await_refusal()
    for outage in (archive_away(), damaged_record(erasure)):
        with outage:
            says(node.restart().ask("GET", "customer"), *SUSPENDED)
        await_refusal()
    dabbawal("declare-copy", node.stop().dir)
    await_erased(node.start())


def copies_of_a_cluster_wait_for_their_archive_across_a_failover(processes):
    cluster = cluster_with_an_erasure(processes)
    with archive_away("archive-a"):
        await_settled(start_all(cluster.nodes))
        survivors = cluster.fail_over(), *cluster.followers
        for node in survivors:
            says(node.ask("GET", "customer"), *SUSPENDED)
    for node in survivors:
        await_erased(node)


def a_confirmed_copy_of_a_shard_still_waits_for_its_archive(processes):
    shards = Shards(processes, archive=True)
    a, b = shards.start("a", "b")
    shards.move("8192-16383", b)
    a.call("MSET", LOW, SECRET, f"{LOW}other", "stays")
    a.primary.await_archived(a.primary.status()["commit_lsn"])
    copy_all(a.nodes)
    start_all(a.nodes)
    shards.await_agreement()
    dabbawal("erase", a.addresses, LOW)
    roll_back(a.nodes)
    with archive_away("archive-a"):
        start_all(a.nodes)
        says(tool("shard", "confirm", a.addresses, b.addresses).stderr, "has missed 1 erasure", "keys-suspended")
        says(shard("confirm", a, b, "--ignore-erasures"), "its keys are suspended")
        says(shard("status", b), "its keys are suspended")
        says(a.primary.ask("GET", LOW), *UNREAD)
    a.primary.await_log("serves its keys again")
    assert a.call("MGET", LOW, f"{LOW}other") == [None, "stays"]


def an_inspection_without_the_archive_does_not_count_as_a_search(node):
    erased_since_the_copy(node)
    assert node.start("--name", "without-archive").call("GET", "customer") == SECRET
    with archive_away():
        says(node.restart(*archive_flags(node)).ask("GET", "customer"), *UNREAD)


def a_promoted_follower_serves_once_its_archive_shows_no_erasure(primary, relay, follower):
    """Both followers have inherited the suspension, and only the second has an archive."""
    primary.start(*archive_flags(primary)).await_archived(primary.set("customer", SECRET))
    relay.start("--primary", primary.listen)
    follower.start("--primary", relay.listen, *archive_flags(primary)).await_archived(primary.set("other", "stays"))
    follower.await_lsn("applied_lsn", primary.status()["commit_lsn"])
    dabbawal("declare-copy", primary.stop().dir)
    with archive_away():
        primary.start()
        follower.await_finding("keys-suspended")
        primary.kill()
        relay.kill()
        promote(follower.restart())
        says(follower.ask("GET", "customer"), *UNREAD)
    await_("the key", lambda: follower.ask("GET", "customer") == SECRET)


def a_follower_that_lacked_an_erasure_needs_no_archive_to_receive_it(primary, follower):
    says(older_follower(primary, follower).start().ask("GET", "customer"), *SUSPENDED, "lacks an erasure")
    with archive_away():
        says(follower.restart().ask("GET", "customer"), *SUSPENDED, "before its restart")
        primary.start()
        await_erased(follower)


def a_running_primary_that_learns_that_it_is_a_copy_waits_for_its_archive(primary, follower):
    """The follower has an epoch that the primary has lost, but not the erasure."""
    primary.start(*archive_flags(primary)).await_archived(primary.set("customer", SECRET))
    copy_all([primary])
    primary.start()
    follower.start("--primary", primary.listen)
    for _ in range(8):  # epochs grow by random steps, and the follower needs the higher one
        follower.await_lsn("applied_lsn", primary.restart().set("other", "lost"))
    follower.stop()
    await_record(erase(primary.restart(), "customer"))
    roll_back([primary])
    hide_the_copy(primary)
    with archive_away():
        assert primary.start().call("GET", "customer") == SECRET
        follower.start()
        says(eventually("the suspension", lambda: primary.ask("GET", "customer"), lambda reply: reply != SECRET), *UNREAD)


def a_running_primary_that_is_declared_a_copy_waits_for_its_archive(processes, primary, follower):
    erased_since_the_copy(primary)
    hide_the_copy(primary)
    with archive_away():
        follower.start("--primary", primary.start().listen).await_lsn("applied_lsn", 2)
        router = Router(processes, primary).start()
        assert router.call("GET", "customer") == SECRET
        says(dabbawal("declare-copy", primary.address), "serves no keys for now")
        says(primary.ask("GET", "customer"), *UNREAD)
        follower.await_finding("keys-suspended")
        says(router.ask("GET", "customer"), *SUSPENDED)
    for server in (primary, follower, router):
        await_erased(server)


def a_running_follower_that_is_declared_a_copy_waits_for_its_archive(primary, follower):
    hide_the_copy(older_follower(primary, follower))
    with archive_away():
        assert follower.start().call("GET", "customer") == SECRET
        dabbawal("declare-copy", follower.address)
        says(follower.ask("GET", "customer"), *UNREAD)
        primary.start()
        await_erased(follower)


def a_declaration_does_not_wait_long_for_an_archive_that_hangs(node):
    with socket.create_server((HOST, 0)) as silent:
        node.start(*hanging_archive(node, silent)).set("customer", SECRET)
        dabbawal("declare-copy", node.address)
        assert overrule(node).call("GET", "customer") == SECRET
        node.kill()


@clock.controlled()
def a_declaration_interrupts_nothing_if_the_archive_answers(node):
    node.start(*archive_flags(node)).await_archived(node.set("other", "stays"))
    with clock.slowed():
        for _ in range(10):
            assert "serves no keys" not in dabbawal("declare-copy", node.address)
    assert "serves no keys" not in node.stop().log()


def a_copied_follower_does_not_rely_on_a_primary_that_is_a_copy_too(primary, follower):
    """The operator has forgotten to declare the primary."""
    erased_since_the_copy(primary, follower)
    hide_the_copy(primary)
    with archive_away():
        follower.start()
        primary.start()
        follower.await_log("has now caught up")
        await_("the key", lambda: follower.ask("GET", "customer") == SECRET)
    eventually("the search", lambda: primary.ask("GET", "customer"), lambda reply: "cannot tell why" in reply)
    eventually("its own search", lambda: follower.ask("GET", "customer"), lambda reply: "it runs on older data" in reply)
    primary.kill()
    promote(follower)
    await_erased(follower)


play(a_copied_follower_does_not_rely_on_a_primary_that_is_a_copy_too,
     a_running_primary_that_is_declared_a_copy_waits_for_its_archive, a_running_follower_that_is_declared_a_copy_waits_for_its_archive,
     a_declaration_does_not_wait_long_for_an_archive_that_hangs, a_declaration_interrupts_nothing_if_the_archive_answers,
     a_copy_that_serves_applies_a_record_once_it_is_repaired, a_damaged_record_does_not_end_a_dispute,
     an_inspection_without_the_archive_does_not_count_as_a_search, a_promoted_follower_serves_once_its_archive_shows_no_erasure,
     a_follower_that_lacked_an_erasure_needs_no_archive_to_receive_it, a_running_primary_that_learns_that_it_is_a_copy_waits_for_its_archive,
     a_confirmed_copy_of_a_shard_still_waits_for_its_archive,
     new_followers_of_a_suspended_copy_serve_no_keys,
     a_restart_of_a_suspended_primary_does_not_release_its_followers,
     a_follower_that_has_seen_the_dispute_end_serves_once_it_is_promoted,
     an_earlier_dispute_does_not_end_a_later_suspension,
     a_slow_search_that_finds_nothing_does_not_end_an_inherited_suspension,
     a_primary_without_an_archive_serves_once_the_operator_says_so,
     a_primary_without_an_archive_can_hand_the_erasure_over,
     an_archive_that_hangs_does_not_block_a_promotion,
     a_copy_serves_no_keys_until_it_has_read_its_archive,
     a_start_that_fails_does_not_count_as_a_search,
     an_operator_lets_a_copy_serve_without_its_archive,
     a_copied_follower_of_an_intact_primary_needs_no_archive,
     a_copy_serves_at_once_with_a_new_archive,
     a_damaged_record_keeps_a_copy_suspended,
     a_restart_without_the_archive_does_not_end_a_dispute,
     a_dispute_can_end_while_the_node_is_down,
     a_primary_that_has_stopped_serving_waits_for_its_archive_after_a_restart,
     copies_of_a_cluster_wait_for_their_archive_across_a_failover)
