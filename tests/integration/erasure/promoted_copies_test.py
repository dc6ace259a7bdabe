"""Tests that a running cluster on older data applies its archived erasures again.   usage: promoted_copies_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan

import concurrent.futures
import contextlib
import fcntl
import itertools
import pathlib
import re
import shutil
import signal
import socket
import sys
import threading
import time

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from disks import can_mount, small_disk, use_own_mounts
from disks import fill as fill_disk
from markers import Markers, archive_flags, await_complete, erase, erasures, fill, token
from nodes import HOST, Refused, await_settled, dabbawal, faked_clock, patiently, peers, preloaded, tool
from processes import await_, eventually
from scenes import BUILD, play, says
from shard_cli import LOW, shard
from shard_cluster import Shards

MARKERS = Markers()
SECRET = MARKERS["customer"]
HELD = token()  # the id of a prepared transaction, if the scene has one
SUSPENDED = "STALE", "serves no keys for now"


def start_all(nodes):
    for node in nodes:
        node.start(wait=False)
    return [node.await_ready() for node in nodes]


def copy_all(nodes):
    for node in [node.kill() for node in nodes]:
        shutil.copytree(node.dir, f"copy-{node.name}")


def roll_back(nodes):
    for node in [node.kill() for node in nodes]:
        shutil.rmtree(node.dir)
        dabbawal("declare-copy", shutil.copytree(f"copy-{node.name}", node.dir))


def await_erased(node, key="customer"):
    """The node must not serve the key on the way."""
    def is_gone():
        reply = node.ask("GET", key)
        assert reply != SECRET, f"{node.name} has served the erased key"
        return reply is None
    await_(f"{node.name} to serve its keys", is_gone)


def promote(node):
    dabbawal("promote", node.resp, "--force", *patiently(node))


@contextlib.contextmanager
def archive_away(name="archive"):
    pathlib.Path(name).rename("away")
    pathlib.Path(name).mkdir()
    yield

    def is_back():
        shutil.rmtree(name, ignore_errors=True)  # an upload that had already begun may add files
        with contextlib.suppress(OSError):
            return pathlib.Path("away").rename(name)
    await_("the archive to return", is_back)


def await_record(erasure, archive="archive"):
    """Returns its path. The reply to an erasure that is in doubt does not wait for it."""
    return await_("the record", lambda: next(pathlib.Path(archive).glob(f"*/erasures/{erasure}"), None))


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


def older_follower(primary, follower, *commands):
    """Leaves both stopped, and the follower with a declared copy from before the erasure of the prefix `customer`."""
    flags = archive_flags(primary)
    primary.start("--node-id", 1, *flags).pipeline(("MSET", "customer", SECRET, "other", "stays"), *commands)
    follower.start("--primary", primary.listen, *flags)
    primary.await_followers(1, counting=False)
    follower.await_lsn("applied_lsn", primary.set("other", "stays"))  # its log must show the age of its data
    follower.await_archived(primary.status()["commit_lsn"])
    shutil.copytree(follower.stop().dir, f"copy-{follower.name}")
    follower.start()
    primary.await_followers(1, counting=False)
    primary.ask("DW.ABORT", HELD)
    await_record(erase(primary, "--prefix", "customer"))
    primary.kill()
    roll_back([follower])
    return follower


def cluster_with_an_erasure(processes):
    """Its nodes are stopped, and have declared copies from before the erasure."""
    cluster = Shards(processes, "--auto-rejoin", "--failover-cooldown", 0, archive=True, etcd=True, lease="10s").cluster("a", nodes=3)
    cluster.call("MSET", "customer", SECRET, "other", "stays")
    for node in cluster.nodes:
        node.await_archived(cluster.primary.status()["commit_lsn"])
    copy_all(cluster.nodes)
    fill(await_settled(start_all(cluster.nodes)))
    await_record(erase(cluster.primary, "--prefix", "customer"), "archive-a")
    roll_back(cluster.nodes)
    return cluster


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
        await_settled(start_all(cluster.nodes)).set("customer:2", "new")
        cluster.primary.await_log("may serve erased keys until it can read its archive")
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
                writers = [pool.submit(write, first) for first in range(2)]
                await_("a write", lambda: follower.call("GET", "customer:0") == "new")
            follower.await_log("serves its keys again")
        finally:
            done.set()
    assert set(follower.call("KEYS", "customer*")) == set().union(*(writer.result() for writer in writers))


def later_work_survives_a_late_erasure(primary, follower):
    """The transaction's range holds the erasure up, and its commit must get through."""
    older_follower(primary, follower, ("SELECT", 1), ("SET", "customer", SECRET))
    with archive_away():
        promote(follower.start())
        follower.set("customer:stock", 1234567)
        follower.call("DW.RESERVE", reservation := token(), "customer:stock", 3, 3600000)
        follower.pipeline("SELECT 1", "MULTI", "FLUSHDB", ("DW.PREPARE", prepared := token(), "ACCEPTRISK"))
        reader = follower.connect()
        reader.call("DW.FEED", "OPEN", "FROM", 0)
    follower.await_log("serves no keys for now")
    assert not reader.call("DW.FEED", "READ")
    eventually("the commit", lambda: follower.ask("DW.COMMIT", prepared), lambda reply: "TIMEOUT" not in str(reply))
    await_erased(follower)
    eventually("the cleanup", lambda: erasures(follower), lambda found: found[0]["state"] != "deleting")
    assert erasures(follower)[0]["kept_keys"] == 1
    changes = str(reader.call("DW.FEED", "READ"))
    assert "1234564" in changes and SECRET not in changes, changes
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
    node.await_log("an earlier start has lost 1 erasures")


def erase_in_clone(primary, clone, is_detected):
    """Returns the id. The clone shares the archive of the primary, which is left running."""
    flags = archive_flags(primary)
    primary.start(*flags).set("customer", SECRET)
    primary.freeze()
    shutil.copytree(primary.dir, clone.dir)
    primary.thaw()
    if not is_detected:
        pathlib.Path(clone.dir, "PLACE").unlink()
    fill(clone.start(*flags))
    erasure = erase(clone, "customer")
    clone.stop()
    return erasure


def delete_disputed(erasure, primary, *followers):
    """The nodes must wait for that, and then still have the key."""
    primary.await_log(f"delete the object erasures/{erasure}")
    for node in (primary, *followers):
        node.await_finding("keys-suspended")
        eventually("the dispute", lambda node=node: node.ask("GET", "customer"), lambda reply: "An operator must decide" in str(reply))
    await_record(erasure).unlink()
    for node in (primary, *followers):
        eventually("the key", lambda node=node: node.ask("GET", "customer"), lambda reply: reply == SECRET)
    assert erasure not in str(erasures(primary))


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
    erasure = erase_in_clone(primary, clone, is_detected=False)
    follower.start("--primary", primary.listen, *archive_flags(primary)).await_lsn("applied_lsn", primary.status()["commit_lsn"])
    follower.await_lsn("applied_lsn", primary.set("after the erasure", 1))
    promote_copy(primary, follower)
    delete_disputed(erasure, follower)


def an_erasure_is_disputed_if_the_age_of_the_data_is_unknown(primary, follower, clone):
    """The follower's log begins after the last commit."""
    erasure = erase_in_clone(primary, clone, is_detected=False)
    erase(primary, "trims the log")
    await_complete(primary)
    follower.start("--primary", primary.listen, *archive_flags(primary)).await_lsn("applied_lsn", primary.status()["commit_lsn"])
    follower.await_status("a checkpoint", lambda status: status["bootstraps"])
    promote_copy(primary, follower)
    delete_disputed(erasure, follower)


def a_moved_primary_disputes_the_erasure_of_a_clone(primary, clone):
    erasure = erase_in_clone(primary, clone, is_detected=False)
    primary.set("after the erasure", 1)
    shutil.copytree(primary.stop().dir, "copy")
    shutil.rmtree(primary.dir)
    shutil.move("copy", primary.dir)
    delete_disputed(erasure, primary.start())


def recover_twice(node):
    """Returns the id of the first recovery's erasure, which the running node disputes."""
    node.start(*archive_flags(node)).await_archived(node.set("customer", SECRET))
    node.set("live", "stays")
    copy_all([node])
    roll_back([node])
    fill(node.start())
    erasure = erase(node, "customer")
    roll_back([node])
    node.start().await_log(f"erasures/{erasure}")
    return erasure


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
        says(follower.ask("GET", "customer"), "is still reading the erasures")
        record.truncate(10)
    says(eventually("the end of the search", lambda: follower.ask("GET", "customer"), lambda reply: "still reading" not in reply), *SUSPENDED)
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
            filler = fill_disk("disk")
            eventually("a full disk", lambda: follower.ask("SET", "large", token() * 100000), lambda reply: "NOSPACE" in str(reply) or "OOM" in str(reply))
        follower.await_log("serves no keys for now")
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


@clock.controlled()
def an_archive_that_hangs_does_not_block_a_promotion(primary, follower, other):
    older_follower(primary, follower)
    with socket.create_server((HOST, 0)) as silent:
        follower.env = {"AWS_ENDPOINT_URL": f"http://{HOST}:{silent.getsockname()[1]}", "no_proxy": "*",
                        "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret",
                        **preloaded(f"{BUILD}/tests/libdwstalls.so"), "DW_STALL_MS": "300"}  # each new thread runs before its creator goes on
        with clock.slowed():  # the copy waits for its archive, and must send no data until then
            follower.start("--primary", primary.listen, "--archive", "s3://bucket/hangs", wait=False)
            await_("its port", lambda: "listening for followers" in follower.log()[follower.log_start:])
            other.start("--primary", follower.listen).await_log("is searching its archive")
        promote(follower.await_ready())
        follower.await_log("may serve erased keys until it can read its archive")
        assert follower.call("GET", "other") == "stays"
        follower.stop()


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
play(a_promoted_copy_never_serves_erased_keys, an_elected_copy_never_serves_erased_keys, a_failover_does_not_hide_the_gap_of_a_copy,
     a_vote_of_a_copy_makes_the_candidate_search_first, suspended_keys_cannot_be_read_or_changed,
     a_late_erasure_loses_no_acknowledged_write, the_erasure_of_a_known_clone_is_disputed, an_erasure_that_is_older_than_the_data_is_disputed,
     an_erasure_is_disputed_if_the_age_of_the_data_is_unknown, a_moved_primary_disputes_the_erasure_of_a_clone,
     an_operator_applies_the_erasure_of_an_earlier_recovery, a_full_disk_does_not_bring_erased_keys_back,
     a_declaration_confirms_only_what_the_log_has_named, a_new_follower_gets_no_checkpoint_during_a_dispute,
     new_followers_of_a_suspended_copy_serve_no_keys, a_restore_warns_of_the_erasure_of_a_known_clone,
     a_primary_without_an_archive_serves_once_the_operator_says_so, a_primary_without_an_archive_can_hand_the_erasure_over,
     a_restart_of_a_suspended_primary_does_not_release_its_followers, a_follower_that_has_seen_the_dispute_end_serves_once_it_is_promoted,
     a_slow_search_that_finds_nothing_does_not_end_an_inherited_suspension, an_earlier_dispute_does_not_end_a_later_suspension,
     an_elected_copy_of_a_shard_can_be_confirmed, later_work_survives_a_late_erasure, a_follower_waits_until_it_has_applied_the_erasure,
     a_follower_stops_waiting_once_the_keys_are_erased_again, an_erasure_from_before_the_log_does_not_hold_up_later_ones,
     a_data_key_that_is_newer_than_the_copy_comes_from_the_archive, an_archive_that_hangs_does_not_block_a_promotion)
