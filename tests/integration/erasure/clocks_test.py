"""Tests erasures while one clock is an hour ahead of another.   usage: clocks_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import pathlib
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from markers import archive_a_write, await_complete, erase, erase_in_doubt, erasures, pass_tolerance, pull, start_named
from nodes import dabbawal, faked_clock
from processes import await_, free_ports
from scenes import PASSWORD, add_user, play, says

SECRET = "passport-Vj4Hn8Bd2Ys"
WARNING = "warning: an erasure comes from another timeline"


def run_ahead(node):
    node.env = faked_clock(FAKETIME="+1h")


def split(old, new, *flags):
    """Stops a follower that has an erasure of `again` and the key `customer`."""
    old.start("--node-id", 1, *flags)
    new.start("--node-id", 2, "--primary", old.listen)
    erase(old, "again")
    await_complete(old)
    new.await_lsn("applied_lsn", old.set("customer", SECRET))
    new.stop()


def promote(new, *flags):
    new.start("--node-id", 2, "--primary", *free_ports(1), *flags)  # nothing listens there
    dabbawal("promote", new.resp, "--force", "--timeout", "30s")


def diverged_writes_of_a_fast_clock_are_erased(old, new):
    split(old, new)
    run_ahead(old.stop())
    old.start().set("customer", SECRET)
    old.set("again", "newer")
    old.stop()
    promote(new)
    old.env = {}
    old.start("--node-id", 1, "--primary", new.listen, "--auto-rejoin", "--apply-delay", "1ms")
    new.set("rejoined", 1)
    await_("the rejoin", lambda: old.ask("GET", "rejoined") == "1")
    dabbawal("hold", old.resp)
    diverged = next(pathlib.Path(old.dir).glob("diverged/*.blocks"))
    shutil.copy(diverged, "copy.blocks")
    erasure = erase(new, "customer")
    old.await_lsn("commit_lsn", new.status()["commit_lsn"])  # the erasure does not wait for a follower that is still catching up
    shown = dabbawal("diverged", "show", diverged)
    assert SECRET not in shown and "(erased)" in shown and "newer" in shown, shown
    said = dabbawal("diverged", "replay", "copy.blocks", "--to", new.resp)
    assert f"names a key of the erasure {erasure}" in said and "warning" not in said, said
    assert new.redis.mget("customer", "again") == [None, b"newer"]

    add_user(new, "admin", "~*", "+@all")
    with new.connect(login=("admin", PASSWORD)) as admin:
        admin.call("ACL", "SETUSER", "limited", "on", f">{PASSWORD}", "~*", "+@read", "+@write")
    words = ("diverged", "replay", "copy.blocks", "--to", new.resp, "--user", "limited", "--dry-run")
    says(dabbawal(*words, env={"DABBAWAL_PASSWORD": PASSWORD}), f"{erasure}, and only the clocks say that it is newer")


def restore_old_timeline(old, new, ahead):
    """Returns what the restore has printed, and its data. The new timeline's log is not archived."""
    url = f"file://{old.processes.dir}/archive"
    split(old, new, "--archive", url, "--archive-interval", "50ms")
    run_ahead(ahead)
    old.restart().set("customer", SECRET)
    old.stop()
    promote(new)
    erase(new, "--prefix", "customer")  # it is in doubt, because the old primary is missing
    old.start().set("customer:new", "newer")  # before the archive has the erasure, which a start would apply
    dabbawal("backup", url, "--from", new.resp)
    lsn, epoch = archive_a_write(old), old.status()["epoch"]
    return dabbawal("restore", url, "restored", "--epoch", epoch, "--to-lsn", lsn), dabbawal("export", "./restored")


def a_restore_warns_if_a_fast_clock_keeps_erased_values(old, new):
    said, data = restore_old_timeline(old, new, ahead=old)
    says(said, WARNING, "kept 2 erased keys")
    says(data, "newer")


def a_restore_warns_if_a_fast_clock_removes_newer_values(old, new):
    said, data = restore_old_timeline(old, new, ahead=new)
    assert WARNING in said and "customer" not in data, (said, data)


def a_restore_warns_if_it_applies_an_erasure_that_a_failover_has_lost(old, new):
    url = f"file://{old.processes.dir}/archive"
    archiving = ("--archive", url, "--archive-interval", "50ms")
    split(old, new, *archiving)
    with clock.controlled():  # only for this node
        clock.advance(3600)
        says(erase_in_doubt(old.restart(), "PREFIX", "customer"), "INDOUBT", " id=")
    await_("both records", lambda: len(list(pathlib.Path("archive").glob("*/erasures/*"))) >= 2)
    old.stop()
    records = next(pathlib.Path("archive").glob("*/erasures"))
    records.rename("aside")  # or the new primary would suspect a rollback
    promote(new, *archiving)
    new.set("customer", "newer")
    archive_a_write(new)
    epoch = new.status()["epoch"]
    new.stop()
    shutil.copytree("aside", records, dirs_exist_ok=True)
    says(dabbawal("restore", url, "restored", "--epoch", epoch), WARNING)


def link(a, c):
    """Ends with both links paused."""
    for node, name in ((a, "a"), (c, "c")):
        dabbawal("merge", "name", node.start().resp, name)
        dabbawal("merge", "set", node.resp, "customer:hash", "hash")
    for node, other in ((a, c), (c, a)):
        dabbawal("link", "add", node.resp, "in", other.resp)
        other.set(other.name, 1)
        await_("the link", lambda node=node, other=other: node.redis.exists(other.name))
    for node in (a, c):
        dabbawal("link", "pause", node.resp, "in")


def older_values_of_a_cluster_with_a_fast_clock_are_reported(a, c):
    link(a, c)
    run_ahead(c)
    c.restart().set("customer:string", SECRET)
    c.redis.hset("customer:hash", "field", SECRET)
    erase(a, "--prefix", "customer:")
    for node in (a, c):
        dabbawal("link", "resume", node.resp, "in")
    await_complete(a)
    assert erasures(a)[0]["kept_keys"] == 2, erasures(a)


def a_cluster_with_a_slow_clock_keeps_what_it_writes_after_the_erasure(a, c):
    link(a, c)
    run_ahead(a)
    erase(a.restart(), "--prefix", "customer:")
    c.set("customer:before it arrives", "newer")
    dabbawal("link", "resume", c.resp, "in")
    await_("the erasure", lambda: erasures(c) and not c.redis.exists("customer:before it arrives"))
    c.await_log("clock is 3", "may be erased too")
    c.set("customer:after", "newer")
    c.restart().set("customer:after a restart", "newer")
    dabbawal("link", "resume", a.resp, "in")
    for node in (a, c):
        await_complete(node)
        assert node.redis.mget("customer:after", "customer:after a restart") == [b"newer"] * 2


@clock.controlled()
def a_slow_cluster_keeps_what_it_writes_while_the_erasure_is_on_its_way(a, b, c):
    """`c` learns the time of `a` only through `b`."""
    run_ahead(a)
    a.env["DW_CLOCK"] = ""  # libfaketime hides a skip from it, but the skip would still end all of its waits at once
    start_named(a, b, c)
    a.set("customer:again", SECRET)
    for node, source in ((b, a), (c, b), (a, b), (b, c)):
        pull(node, source)
    await_("the key", lambda: c.redis.exists("customer:again"))
    for node, source in ((b, c), (c, b)):
        dabbawal("link", "pause", node.resp, source.name)
    c.set("customer:older", SECRET)
    pass_tolerance()
    erase(a, "--prefix", "customer:")
    clock.skip(3)  # `c` knows the time of `a` with a delay, and counts it on with its monotonic clock
    c.redis.mset({"customer:again": "newer", "customer:new": "newer"})
    for node, source in ((b, c), (c, b)):
        dabbawal("link", "resume", node.resp, source.name)
    for node in (a, b, c):
        await_complete(node)
        assert node.redis.mget("customer:older", "customer:again", "customer:new") == [None, b"newer", b"newer"], node.name


@clock.controlled()
def an_erasure_of_a_fast_cluster_spares_a_cluster_that_is_linked_later(a, b, c):
    run_ahead(a)
    start_named(a, b, c)
    c.set("customer:own", "unrelated")
    pull(b, a)
    erase(a, "--prefix", "customer:")
    pass_tolerance()
    pull(c, a)
    await_complete(c)
    assert c.redis.get("customer:own") == b"unrelated"


@clock.controlled()
def a_link_from_the_time_of_a_fast_clock_is_older_than_later_erasures(fast, a, b, c):
    """No cluster writes while the clock is wrong, because the time of a write would keep all later ones ahead."""
    run_ahead(fast)
    start_named(fast, a, b, c)
    for node, source in ((a, fast), (b, a), (c, b)):
        dabbawal("link", "add", node.resp, "in", source.resp)
        await_("the link", lambda node=node: node.status()["multi_primary"]["links"][0]["state"] == "streaming")
    fast.stop()
    for node in (c, b):
        dabbawal("link", "pause", node.resp, "in")
    for node in (a, b, c):
        node.restart()  # forgets the shared time
    b.set("customer:1", SECRET)
    c.set("supplier:1", SECRET)
    pass_tolerance()
    erase(a, "--prefix", "customer:")
    dabbawal("link", "resume", b.resp, "in")
    await_complete(b)
    assert b.redis.get("customer:1") is None

    dabbawal("link", "resume", c.resp, "in")
    await_complete(c)
    pass_tolerance()
    erase(a, "--prefix", "supplier:")
    await_complete(c, 2)
    assert c.redis.get("supplier:1") is None


def an_erasure_from_the_time_of_a_fast_clock_spares_a_cluster_that_is_linked_later(a, b, c):
    run_ahead(a)
    start_named(a, b, c)
    c.set("customer:own", "unrelated")
    pull(b, a)
    erase(a, "--prefix", "customer:")
    a.stop().env = {}
    a.start()
    pull(c, a)
    await_complete(c)
    assert c.redis.get("customer:own") == b"unrelated"


play(a_link_from_the_time_of_a_fast_clock_is_older_than_later_erasures,
     an_erasure_from_the_time_of_a_fast_clock_spares_a_cluster_that_is_linked_later,
     diverged_writes_of_a_fast_clock_are_erased, a_restore_warns_if_a_fast_clock_keeps_erased_values,
     a_restore_warns_if_a_fast_clock_removes_newer_values, a_restore_warns_if_it_applies_an_erasure_that_a_failover_has_lost,
     older_values_of_a_cluster_with_a_fast_clock_are_reported, a_cluster_with_a_slow_clock_keeps_what_it_writes_after_the_erasure,
     a_slow_cluster_keeps_what_it_writes_while_the_erasure_is_on_its_way, an_erasure_of_a_fast_cluster_spares_a_cluster_that_is_linked_later)
