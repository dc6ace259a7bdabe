"""Tests erasures over links that release 9fddb84 has run.   usage: upgraded_links_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: seconds=20

import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from markers import await_complete, erase, erasures, pass_tolerance, pull, start_named
from nodes import dabbawal, faked_clock
from old_release import build_release
from processes import Processes, free_ports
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


with Processes("release") as building:
    if older_programs := build_release(SOURCE, "9fddb84", building.dir):
        play(a_link_that_was_made_with_a_fast_clock_is_older_than_later_erasures,
             an_erasure_that_was_withheld_until_the_upgrade_spares_the_puller)
    else:
        skip("this copy has no history, so links of release 9fddb84 were not tried")
