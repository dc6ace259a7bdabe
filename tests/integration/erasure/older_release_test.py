"""Tests erasures with links and archives that release 9fddb84 has written.   usage: older_release_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: seconds=20

import pathlib
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from markers import archive_flags, await_complete, erase, erasures, fill, go_back_to_the_copy, pass_tolerance, pull, start_named, token
from nodes import dabbawal, faked_clock
from old_release import build_release
from processes import Processes, await_, free_ports
from scenes import SOURCE, play, skip


def start_older(*nodes):
    for node in nodes:
        node.programs = older_programs
    start_named(*nodes)


def write_linked_keys(node):
    dabbawal("link", "add", node.resp, "unused", free_ports(1)[0])
    node.redis.mset({"customer:own": "old", "supplier:own": "old"})
    pass_tolerance()


def upgrade(node):
    node.stop().programs = None
    node.env = {}
    node.start()


@clock.controlled()
def an_upgrade_removes_the_integer_replies_that_an_erasure_has_left(node, other):
    write = ("DW.ONCE", token(age_s=120), "INCRBY", "balance", 987)
    start_older(node, other)
    node.call(*write)
    pull(node, other)
    pull(other, node)
    erase(node, "balance")
    await_complete(node)
    pass_tolerance()
    dabbawal("link", "pause", node.resp, other.name)
    dabbawal("link", "pause", other.resp, node.name)
    node.set("balance", 1)
    other.set("balance", 2)
    dabbawal("link", "resume", node.resp, other.name)
    await_("a later conflict", lambda: node.status()["multi_primary"]["conflicts"])
    dabbawal("link", "resume", other.resp, node.name)
    assert node.call(*write) == 987
    upgrade(node)
    await_("the reply to go", lambda: "DONE" in str(node.ask(*write)))
    await_complete(node)
    assert "not erased" not in dabbawal("erasure", "list", node.resp)


def an_upgrade_removes_expired_integer_replies_from_the_files(node):
    def files_have_reply():
        return any(balance.to_bytes(7, "little") in path.read_bytes() for path in pathlib.Path(node.dir).rglob("*.sst"))

    balance, used = 0x1A2B3C4D5E6F71, token(age_s=120)
    start_older(node)
    node.call("DW.ONCE", used, "INCRBY", "balance", balance)
    erase(node, "balance")
    await_complete(node)
    node.stop().env = faked_clock(FAKETIME="+3d")
    node.start()
    await_("the token to expire", lambda: node.set("tick", 1) and "STALE" in str(node.ask("DW.OUTCOME", used)))  # it needs a commit
    before = erasures(node)[0]["purged_ms"]
    upgrade(node)
    await_("the erasure to reopen", lambda: erasures(node)[0]["purged_ms"] != before)
    await_complete(node)
    node.stop()
    assert not files_have_reply()


@clock.controlled()
def a_link_that_was_made_with_a_fast_clock_is_older_than_later_erasures(source, puller):
    start_older(source, puller)
    write_linked_keys(puller)
    puller.stop().env = faked_clock(FAKETIME="+1h")
    pull(puller.start(), source)
    dabbawal("link", "pause", puller.resp, source.name)
    upgrade(source)
    upgrade(puller)
    erase(source, "--prefix", "customer:")
    await_complete(source)
    dabbawal("link", "resume", puller.resp, source.name)  # the purge makes it take a snapshot
    await_complete(puller)
    assert puller.call("MGET", "customer:own", "supplier:own") == [None, "old"]
    erase(source, "--prefix", "supplier:")
    await_complete(puller, 2)
    assert puller.call("GET", "supplier:own") is None


@clock.controlled()
def an_erasure_that_was_withheld_until_the_upgrade_spares_the_puller(source, other, puller):
    start_named(source, other)
    start_older(puller)
    write_linked_keys(puller)
    pull(other, source)
    erase(source, "--prefix", "customer:")
    await_complete(source)
    pull(puller, source)
    assert not erasures(puller)
    upgrade(puller)
    await_complete(puller)
    assert puller.call("GET", "customer:own") == "old"


def a_record_without_epoch_hashes_spares_the_writes_of_a_copy_with_a_slow_clock(node):
    node.programs = older_programs
    node.start(*archive_flags(node)).set("customer:1", "old")
    shutil.copytree(node.stop().dir, "copy")
    fill(node.start())
    erase(node, "--prefix", "customer:")
    await_complete(node)
    go_back_to_the_copy(node).programs = None
    node.env = faked_clock(FAKETIME="-1h")
    dabbawal("declare-copy", node.dir)
    node.start("--name", "without-archive").set("customer:2", "new")
    dabbawal("declare-copy", node.stop().dir)
    assert node.start(*archive_flags(node)).call("MGET", "customer:1", "customer:2") == [None, "new"]


with Processes("release") as building:
    if older_programs := build_release(SOURCE, "9fddb84", building.dir):
        play(an_upgrade_removes_the_integer_replies_that_an_erasure_has_left, an_upgrade_removes_expired_integer_replies_from_the_files,
             a_link_that_was_made_with_a_fast_clock_is_older_than_later_erasures,
             an_erasure_that_was_withheld_until_the_upgrade_spares_the_puller,
             a_record_without_epoch_hashes_spares_the_writes_of_a_copy_with_a_slow_clock)
    else:
        skip("this copy has no history, so release 9fddb84 was not tried")
