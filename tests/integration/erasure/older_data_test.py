"""Tests that a primary that starts from older data does not serve erased keys.   usage: older_data_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import pathlib
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from markers import (
    Markers,
    archive_flags,
    await_complete,
    await_record,
    block_of,
    copy_and_restart,
    deliver,
    erase,
    erasures,
    fill,
    go_back_to_the_copy,
    pass_tolerance,
    pull,
    start_named,
    token,
)
from nodes import HOST, dabbawal, faked_clock, tool
from processes import await_, eventually, free_ports
from rollbacks import archive_away, overrule
from scenes import add_user, play, says

MARKERS = Markers()
SECRET = MARKERS["customer"]
READS = (("GET", "customer"), ("MGET", "customer", "other"), ("SCAN", 0), ("KEYS", "*"), ("DUMP", "customer"), ("GETDEL", "customer"))


def await_refusal(node, remedy):
    says(eventually("a refusal", lambda: node.ask("GET", "other"), lambda reply: reply != "stays"), "STALE", remedy)
    for words in READS:
        assert str(reply := node.ask(*words)).lstrip("-").startswith(("STALE", "FENCED")), (words, reply)
    assert SECRET not in tool("export", node.resp).stdout + tool("feed", node.resp, "--no-follow", "--from", 0).stdout


def refused_start(node):
    """Returns what the node has logged."""
    node.start(wait=False)
    await_("the start to end", lambda: not node.is_running() or node.is_ready())
    assert not node.is_running(), node.call("GET", "customer")
    return node.log()[node.log_start:]


def a_declared_copy_keeps_a_damaged_log_that_has_newer_commits(node):
    node.start().set("flushed", 1)
    lsn = node.restart().set("damaged", 1)
    node.set("newer", 1)
    segment, offset = block_of(node.kill().dir, lsn)
    with segment.open("r+b") as file:
        file.seek(offset)
        file.write(bytes(8))
    dabbawal("declare-copy", node.dir)
    says(refused_start(node), "corrupt WAL")
    assert segment.exists()


def the_store_has_an_erasure_that_the_log_has_lost(node):
    node.start().set("other", "stays")
    erase(node, "enables the feature")
    await_complete(node)
    node.call("DW.ONCE", token(), "GETSET", "other", "stays")  # its reply delays the purge, which would flush the store
    lsn = node.set("customer", SECRET) + 1
    erasure = erase(node, "customer")
    node.kill()
    segment, offset = block_of(node.dir, lsn)
    with segment.open("r+b") as file:
        file.truncate(offset)
    for _ in ("cut", "deleted"):
        says(refused_start(node), "declare-copy")
        dabbawal("declare-copy", node.dir)
        assert node.start().call("MGET", "customer", "other") == [None, "stays"]
        assert erasure in [one["id"] for one in erasures(node)]
        node.set("new", 1)
        node.stop()
        for path in segment.parent.iterdir():
            path.unlink()

    # The first start of a copy must keep the declaration.
    shutil.move(node.dir, "original")
    dabbawal("declare-copy", shutil.copytree("original", node.dir))
    assert node.start().call("GET", "new") == "1"


def the_archive_has_the_erasure(node):
    node.await_archived(node.start(*archive_flags(node)).set("customer:2", "old"))  # so that the copy records its archive
    erasure = erase(copy_and_restart(node), "--prefix", "customer")
    await_complete(node)

    assert go_back_to_the_copy(node).start().call("MGET", "customer", "other") == [None, "stays"]
    assert [one["id"] for one in erasures(node)] == [erasure]
    await_complete(node)
    assert not MARKERS.find(node.dir)

    # The archive answers only after the start, and after a new write to an erased key.
    go_back_to_the_copy(node)
    with archive_away():
        overrule(node.start()).set("customer:2", "new")
    eventually("the erasure", lambda: node.ask("MGET", "customer", "customer:2", "other"), lambda reply: reply == [None, "new", "stays"])


def the_erasure_of_a_copy_that_shares_the_archive_deletes_nothing(primary, clone):
    flags = archive_flags(primary)
    copy_and_restart(primary.start(*flags))
    shutil.move("copy", clone.dir)
    clone.start(*flags)
    for i in range(20):  # the erasure gets an LSN that the primary has not reached
        clone.set("test", i)
    erasure = erase(clone, "customer")
    record = await_record(erasure)
    clone.stop()
    await_refusal(primary.restart(), f"erasures/{erasure}")
    says(primary.ask("GET", "other"), "has replaced it, rejoin it", "restart this node")
    record.rename("record")
    assert primary.restart().call("GET", "customer") == SECRET

    # After a rollback of its disk, the primary would have the same state.
    pathlib.Path("record").rename(record)
    dabbawal("declare-copy", primary.stop().dir)
    primary.start().await_log("that another copy of the cluster may have stored")
    dabbawal("declare-copy", primary.address)
    eventually("the erasure", lambda: primary.ask("MGET", "customer", "other"), lambda reply: reply == [None, "stays"])


def a_follower_has_the_erasure(old, new, accepted):
    old.start("--node-id", 1)
    new.start("--node-id", 2, "--primary", old.listen, "--auto-rejoin")
    old.await_followers(1, counting=False)
    copy_and_restart(old).await_followers(1, counting=False)
    erase(old, "customer")
    await_complete(old)
    for mode in ("async", "semi-sync", "sync"):
        go_back_to_the_copy(old).start("--node-id", 1, "--mode", mode)
        await_refusal(old, "node 2")
        assert new.call("GET", "customer") is None
    new.stop()
    await_refusal(old.restart("--node-id", 1), "declare-copy")
    dabbawal("declare-copy", shutil.copytree(old.stop().dir, accepted.dir))
    assert accepted.start().call("GET", "customer") == SECRET
    dabbawal("promote", new.start().resp, "--force", "--timeout", "30s")
    old.start()
    dabbawal("rejoin", old.resp, "--primary", new.listen)
    eventually("the rejoin", lambda: old.ask("MGET", "customer", "other"), lambda reply: reply == [None, "stays"])
    assert not pathlib.Path(old.dir, "WITHHELD").exists()


def a_start_with_a_slow_clock_finds_the_erasure(old, follower):
    archiving = archive_flags(old)
    old.start("--node-id", 1, *archiving)
    follower.start("--node-id", 2, "--primary", old.listen)
    old.await_followers(1, counting=False)
    copy_and_restart(old).await_followers(1, counting=False)
    erase(old, "customer")
    await_complete(old)
    follower.stop()
    old.env = faked_clock(FAKETIME="-1h")
    assert go_back_to_the_copy(old).start().call("MGET", "customer", "other") == [None, "stays"]
    go_back_to_the_copy(old).start("--node-id", 1)
    follower.start()
    await_refusal(old, "node 2")


def writes_of_a_copy_with_a_slow_clock_stay(node):
    archiving = archive_flags(node)
    fill(copy_and_restart(node.start(*archiving)))
    erase(node, "--prefix", "customer")
    await_complete(node)
    for rounds in (0, 2):  # the restart comes before or after the erasure's LSN
        go_back_to_the_copy(node).env = faked_clock(FAKETIME="-1h")
        node.start("--name", "without-archive").set("customer:2", "new")
        node.pipeline("MULTI", "SET customer:3 prepared", ("DW.PREPARE", prepared := token(), "ACCEPTRISK"))
        for _ in range(rounds):
            fill(node)
        node.stop().env = {}
        await_refusal(node.start(*archiving), "declare-copy")
        dabbawal("declare-copy", node.stop().dir)
        node.start().call("DW.COMMIT", prepared)
        assert node.call("MGET", "customer", "customer:2", "customer:3") == [None, "new", "prepared"]


def only_the_writes_since_the_start_that_lost_the_erasure_stay(node):
    """Three starts look like that of a copy, and the clock cannot tell them apart."""
    archiving = archive_flags(node)
    node.start(*archiving).set("first", 1)
    dabbawal("declare-copy", node.stop().dir)
    fill(copy_and_restart(node.start()))
    erase(node, "--prefix", "customer")
    await_complete(node)
    go_back_to_the_copy(node).env = faked_clock(FAKETIME="-1h")
    node.start("--name", "without-archive").set("customer:2", "new")
    dabbawal("declare-copy", node.stop().dir)
    assert node.start(*archiving).call("MGET", "customer", "customer:2") == [None, "new"]


def a_follower_with_a_client_certificate_causes_only_a_warning(primary, reader):
    for words in (("init",), ("node", "primary", HOST), ("client", "reader")):
        dabbawal("certs", *words)
    optional = "--tls", "optional"
    primary.start("--node-id", 1, "--tls-dir", pathlib.Path("certs/node-primary").absolute(), *optional)
    add_user(primary, "root")
    add_user(primary, "reader", "+@replicate")
    primary.admin("SET", "customer", SECRET)
    shutil.copytree(primary.stop().dir, "copy")
    primary.start()
    reader.start("--node-id", 2, "--primary", primary.peer, "--tls-dir", pathlib.Path("certs/client-reader").absolute(), *optional)
    primary.await_log("has caught up")
    await_("the erasure", lambda: tool("erase", primary.dir, "customer", "--wait").returncode == 0)
    await_("the follower to apply it", lambda: "complete" in reader.admin("DW.ERASE", "LIST"))
    go_back_to_the_copy(primary).start().await_log("node 2 reports an erasure", "keeps serving")
    assert primary.admin("GET", "customer") == SECRET


def a_copy_of_the_cluster_does_not_stop_the_primary(primary, clone, stray):
    copy_and_restart(primary.start("--node-id", 1))
    shutil.move("copy", clone.dir)
    clone.start("--node-id", 1)
    stray.start("--node-id", 2, "--primary", clone.listen)
    clone.await_followers(1, counting=False)
    fill(clone)
    erase(clone, "customer")
    await_complete(clone)
    dabbawal("declare-copy", primary.resp)  # begins an epoch after the erasure, as the stray's higher epoch would
    for shift in ("+0", "-1h", "+1h"):
        stray.stop().env = faked_clock(FAKETIME=shift)
        stray.start("--node-id", 2, "--primary", primary.listen)
        await_("the refusal", lambda: "refused" in stray.log()[stray.log_start:])
        primary.set("other", "new")
        assert primary.call("GET", "customer") == SECRET
    stray.stop().env = {}
    primary.restart()
    stray.start()
    await_("the refusal", lambda: "refused" in stray.log()[stray.log_start:])
    assert primary.ask("GET", "customer") == SECRET


def a_rollback_that_looks_like_a_copy_of_the_cluster_causes_a_warning(primary, follower):
    primary.start("--node-id", 1)
    follower.start("--node-id", 2, "--primary", primary.listen)
    primary.await_followers(1, counting=False)
    copy_and_restart(primary).await_followers(1, counting=False)
    erase(primary, "customer")
    await_complete(primary)
    follower.stop()
    for path in pathlib.Path(primary.stop().dir).iterdir():
        if path.is_dir():
            shutil.rmtree(path)
    shutil.copytree("copy", primary.dir, dirs_exist_ok=True)  # in place, so that the node does not see a copy
    primary.env = faked_clock(FAKETIME="-1h")
    primary.start().set("other", "new")
    primary.stop().env = {}
    primary.start()
    follower.start()
    primary.await_log("node 2 reports an erasure", "may belong to a copy")


def an_erasure_that_is_applied_again_reaches_keys_that_were_linked_since(source, puller):
    archiving = archive_flags(source)
    start_named(source.start(*archiving), puller)
    for node in (source, puller):
        dabbawal("merge", "set", node.resp, "customer:hash", "hash")
    for key in ("customer:hash:changed", "customer:hash:unchanged"):
        source.redis.hset(key, "old", SECRET)
    fill(copy_and_restart(source))
    erase(source, "--prefix", "customer")
    await_complete(source)
    go_back_to_the_copy(source).start("--name", "without-archive").redis.hset("customer:hash:changed", "new", 1)
    pull(puller, source)
    assert puller.call("GET", "customer") == SECRET
    source.restart(*archiving)
    for node in (source, puller):
        await_complete(node)
        assert node.redis.keys("customer*") == [b"customer:hash:changed"]
        assert node.redis.hkeys("customer:hash:changed") == [b"new"]
        assert not MARKERS.find(node.dir)


@clock.controlled()
def linked_writes_of_a_copy_with_a_slow_clock_stay(source, puller):
    """One write comes before the erasure is applied again, and one after it. The puller gets the erasure only then."""
    archiving = archive_flags(source)
    start_named(source.start(*archiving), puller)
    pull(puller, source)
    deliver(copy_and_restart(source), puller)
    dabbawal("link", "pause", puller.resp, source.name)
    fill(source)
    pass_tolerance()
    erase(source, "--prefix", "customer")
    await_("the archived erasure", lambda: list(pathlib.Path("archive").glob("*/erasures/*")))
    for early in ([], ["customer:early"]):
        go_back_to_the_copy(source).env = faked_clock(FAKETIME="-1h")
        for key in early:
            source.start("--name", "without-archive").set(key, "new")
            dabbawal("declare-copy", source.stop().dir)
        source.start(*archiving).set("customer:late", "new")
        await_complete(source)
        assert sorted(source.call("KEYS", "customer*")) == [*early, "customer:late"]
    dabbawal("link", "resume", puller.resp, source.name)
    await_complete(puller)
    assert sorted(puller.call("KEYS", "customer*")) == ["customer:early", "customer:late"]


@clock.controlled()
def a_follower_does_not_stop_a_primary_that_has_applied_its_erasure_again(primary, follower):
    """A write with a slow clock moves the time of the request, so only the id shows that the erasure is the same."""
    flags = "--node-id", 1, *archive_flags(primary)
    start_named(primary.start(*flags))
    dabbawal("link", "add", primary.resp, "unused", free_ports(1)[0])
    follower.start("--node-id", 2, "--primary", primary.listen)
    primary.await_followers(1, counting=False)
    fill(copy_and_restart(primary))
    primary.await_followers(1, counting=False)
    pass_tolerance()
    erase(primary, "--prefix", "customer")
    await_complete(primary)
    follower.stop()
    go_back_to_the_copy(primary).env = faked_clock(FAKETIME="-1h")
    primary.start("--node-id", 1).set("customer:early", "new")
    dabbawal("declare-copy", primary.stop().dir)
    primary.start(*flags)
    follower.start()
    await_("the refusal", lambda: "refused" in follower.log()[follower.log_start:])
    assert primary.ask("MGET", "customer", "customer:early") == [None, "new"]


def an_erasure_that_is_applied_again_spares_a_later_link(source, puller):
    archiving = archive_flags(source)
    start_named(source.start(*archiving), puller)
    pull(puller, source)
    dabbawal("link", "remove", puller.resp, source.name)
    puller.set("customer:own", "unrelated")
    fill(copy_and_restart(source))
    erase(source, "--prefix", "customer")
    await_complete(source)
    pull(puller, go_back_to_the_copy(source).start("--name", "without-archive"))
    source.restart(*archiving)
    await_complete(puller)
    assert puller.call("MGET", "customer", "customer:own") == [None, "unrelated"]


play(linked_writes_of_a_copy_with_a_slow_clock_stay, a_follower_does_not_stop_a_primary_that_has_applied_its_erasure_again,
     an_erasure_that_is_applied_again_spares_a_later_link, a_rollback_that_looks_like_a_copy_of_the_cluster_causes_a_warning,
     an_erasure_that_is_applied_again_reaches_keys_that_were_linked_since, only_the_writes_since_the_start_that_lost_the_erasure_stay,
     a_declared_copy_keeps_a_damaged_log_that_has_newer_commits, the_store_has_an_erasure_that_the_log_has_lost,
     the_archive_has_the_erasure, the_erasure_of_a_copy_that_shares_the_archive_deletes_nothing,
     a_follower_has_the_erasure, a_start_with_a_slow_clock_finds_the_erasure,
     writes_of_a_copy_with_a_slow_clock_stay, a_follower_with_a_client_certificate_causes_only_a_warning,
     a_copy_of_the_cluster_does_not_stop_the_primary)
