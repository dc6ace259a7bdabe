"""Tests that restarts, promotions and unreadable archives do not release suspended keys.   usage: suspensions_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan

import contextlib
import fcntl
import pathlib
import re
import shutil
import signal
import socket
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from markers import archive_flags, await_complete, await_record, erase, fill
from nodes import HOST, Router, await_settled, dabbawal, patiently, peers, preloaded, tool
from processes import await_, eventually
from rollbacks import (SECRET, SUSPENDED, UNREAD, archive_away, await_erased, cluster_with_an_erasure, copy_all, delete_disputed, older_follower, overrule, promote, recover_twice, roll_back, start_all)
from s3_mock import Bucket, start_bucket
from scenes import BUILD, play, says
from shard_cli import LOW, shard
from shard_cluster import Shards

IN_S3 = "--archive", "s3://bucket/emptied", "--archive-interval", "50ms"


@contextlib.contextmanager
def slow_record(erasure):
    """Yields the open record. A file lease makes the nodes wait when they open it."""
    signal.signal(signal.SIGIO, signal.SIG_IGN)
    with await_record(erasure).open("r+b") as file:
        def has_lease():
            with contextlib.suppress(BlockingIOError):  # a node is reading it
                return fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK) == 0
        await_("the lease", has_lease)
        yield file


@contextlib.contextmanager
def damaged_record(erasure):
    record = await_record(erasure)
    content = record.read_bytes()
    record.write_bytes(content[:10])
    yield
    record.write_bytes(content)


def erased_since_the_copy(primary, *followers):
    """Returns the id. The nodes are stopped, and have declared copies from before that erasure."""
    primary.start(*archive_flags(primary)).set("customer", SECRET)
    for node in followers:
        node.start("--primary", primary.listen, *archive_flags(primary))
    lsn = primary.set("other", "stays")
    for node in (primary, *followers):
        node.await_lsn("applied_lsn", lsn)
        node.await_archived(lsn)
    copy_all([*followers, primary])
    fill(primary.start())
    start_all(followers)
    primary.await_followers(len(followers), counting=False)
    erasure = await_record(erase(primary, "--prefix", "customer")).name
    roll_back([*followers, primary])
    return erasure


def hanging_archive(node, silent):
    """Returns the flags for an archive at that listening socket."""
    node.env = {"AWS_ENDPOINT_URL": f"http://{HOST}:{silent.getsockname()[1]}", "no_proxy": "*",
                "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}
    return "--archive", "s3://bucket/hangs"


def hide_the_copy(node):
    """A snapshot that has replaced its original looks like this."""
    for name in ("PLACE", "UNVERIFIED"):
        pathlib.Path(node.dir, name).unlink()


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
        await_("its search", lambda: re.search(rf"BREAKER +\w+ +{follower.process.pid} ", pathlib.Path("/proc/locks").read_text()))
        dabbawal("declare-copy", follower.address)
        promote(follower)
        says(follower.ask("GET", "customer"), *UNREAD)
        record.truncate(10)
        pathlib.Path(record.name).unlink()
    says(eventually("the end of the search", lambda: follower.ask("GET", "customer"), lambda reply: "has not read" not in reply), *SUSPENDED)
    follower.await_log("Switch over to a node that has the cluster's --archive")


def promote_without_archive(primary, follower):
    """It must stay suspended, also after a restart."""
    recover_twice(primary)
    follower.start("--primary", primary.listen).await_lsn("applied_lsn", 2)
    follower.await_finding("keys-suspended")
    primary.kill()
    promote(follower)
    follower.await_log("Switch over to a node that has the cluster's --archive")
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
        says(tool("shard", "confirm", a.addresses, b.addresses).stderr, "has missed 1 erasure")
        shard("confirm", a, b, "--ignore-erasures")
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


def empty_the_bucket(node):
    """Returns the objects. The node is stopped, and has a declared copy from before an erasure."""
    node.start(*IN_S3).await_archived(node.set("customer", SECRET))
    copy_all([node])
    erase(node.start(), "customer")
    roll_back([node])
    lost, Bucket.objects = Bucket.objects, {}
    return lost


def put_back(objects, node):
    def is_acknowledged():  # a node may still report the log that it had missed
        for name in [name for name in list(Bucket.objects) if name.endswith(".loss")]:
            del Bucket.objects[name]
        return node.ask("GET", "customer") is None
    Bucket.objects.update(objects)
    await_("the keys", is_acknowledged)


def an_emptied_bucket_does_not_count_as_read(primary, follower):
    start_bucket()
    lost = empty_the_bucket(primary)
    says(primary.start().ask("GET", "customer"), *UNREAD)
    follower.start("--primary", primary.listen, *IN_S3).await_finding("keys-suspended")
    primary.await_finding("archive-loss")
    await_("the new marker", lambda: "emptied/dabbawal-archive" in Bucket.objects)
    says(primary.restart().ask("GET", "customer"), *UNREAD)
    record = next(name for name in list(Bucket.objects) if name.endswith(".loss"))
    primary.await_log("the archive has lost objects", record.removeprefix("emptied/"))
    put_back(lost, primary)
    await_erased(follower)


def another_cluster_in_an_emptied_bucket_does_not_hide_the_loss(node, other):
    start_bucket()
    other.start(*IN_S3).await_archived(other.set("other", "stays"))
    other.stop()
    lost = empty_the_bucket(node)
    other.start()
    await_("the new marker", lambda: "emptied/dabbawal-archive" in Bucket.objects)
    says(node.start().ask("GET", "customer"), *UNREAD)
    put_back(lost, node)


def a_new_follower_does_not_replace_the_archive_that_its_primary_awaits(primary, follower):
    """The directory looks like a disk that is not mounted."""
    erased_since_the_copy(primary)
    with archive_away():
        follower.start("--primary", primary.start().listen, *archive_flags(primary)).await_lsn("applied_lsn", 2)
        primary.kill()
        promote(follower)
        says(follower.ask("GET", "customer"), *UNREAD)
        says(follower.restart().ask("GET", "customer"), *UNREAD)
        assert not any(pathlib.Path("archive").iterdir())
    await_erased(follower)


@clock.controlled()
def a_copy_applies_a_record_that_returns_after_the_rest_of_its_archive(node):
    record = await_record(erased_since_the_copy(node))
    aside = record.rename("record")
    with archive_away():
        says(node.start().ask("GET", "customer"), *UNREAD)
    await_("the key", lambda: node.ask("GET", "customer") == SECRET)
    aside.rename(record)
    await_("the erasure", lambda: clock.skip(10) or node.ask("GET", "customer") is None)


@clock.controlled()
def a_recovered_primary_ignores_the_erasure_of_a_clone_with_a_fast_clock(node, clone):
    node.start(*archive_flags(node)).await_archived(node.set("customer", SECRET))
    dabbawal("declare-copy", node.stop().dir)
    with archive_away():
        says(node.start().ask("GET", "customer"), *UNREAD)
    await_("the key", lambda: node.ask("GET", "customer") == SECRET)
    node.await_archived()
    node.freeze()
    shutil.copytree(node.dir, clone.dir, ignore=shutil.ignore_patterns("PLACE", "*.sock"))
    clock.advance(86400)
    record = await_record(erase(clone.start(*archive_flags(node)), "customer"))
    clone.kill()
    clock.advance(-86400)
    record.with_name("f" * 32).write_text("damaged, so that the search is logged")
    node.thaw()
    await_("the search", lambda: clock.skip(10) or "cannot read an archived erasure" in node.log())
    assert "from its archive again" not in node.stop().log()
    assert node.start("--name", "without-archive").call("GET", "customer") == SECRET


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
    follower.await_finding("keys-suspended")
    primary.kill()
    promote(follower)
    await_erased(follower)


play(a_copy_applies_a_record_that_returns_after_the_rest_of_its_archive, a_copied_follower_does_not_rely_on_a_primary_that_is_a_copy_too,
     a_recovered_primary_ignores_the_erasure_of_a_clone_with_a_fast_clock,
     a_running_primary_that_is_declared_a_copy_waits_for_its_archive, a_running_follower_that_is_declared_a_copy_waits_for_its_archive,
     a_declaration_does_not_wait_long_for_an_archive_that_hangs, a_declaration_interrupts_nothing_if_the_archive_answers,
     an_emptied_bucket_does_not_count_as_read, another_cluster_in_an_emptied_bucket_does_not_hide_the_loss,
     a_new_follower_does_not_replace_the_archive_that_its_primary_awaits,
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
