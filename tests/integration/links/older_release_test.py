"""Tests links between this release and 9fddb84.   usage: older_release_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: seconds=10

import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from linked import await_disconnected, await_recovery, await_replies, await_stop, back_up, deliver, link, link_both_ways, merge_status, pull, set_up
from nodes import dabbawal
from old_release import build_release
from processes import Processes, await_
from scenes import SOURCE, play, says, skip

RULES = {"count": "counter", "cart": "hash", "own": "home:n1"}
NEW_WRITES = ("HINCRBY", "cart", "tea", 1), ("EXPIRE", "cart", 9999), ("RPUSH", "own", 1), ("DW.MERGE", "SET", "board", "zset")


def upgrade(node):
    node.stop().programs = None
    node.start()


def check_old_behaviour(writer, reader):
    writer.pipeline("SET session 1", "PERSIST session", "EXPIREAT session 4000000000", "INCR count", "EXPIRE count 9999", "HSET cart tea 1")
    for write in NEW_WRITES:
        says(writer.ask(*write), f"cluster {reader.name} lacks")
    await_replies([reader], ["EXPIRETIME session", "MGET count", "HGET cart tea"], [4000000000, ["1"], "1"])
    assert "extended-merge" not in str(writer.status()["features"])


def check_new_behaviour(writer, reader):
    await_("the support", lambda: not merge_status(writer)["older_clusters"])
    writer.pipeline(*NEW_WRITES[:3])
    await_replies([reader], ["HGET cart tea", "LLEN own"], ["2", 1])


def the_new_behaviour_waits_for_a_cluster_behind_a_hub(a, b, c):
    c.programs = older_programs
    set_up(a, b, c, rules=RULES)
    link_both_ways(a, b)
    link_both_ways(b, c)
    await_("a to hear of c", lambda: merge_status(a)["older_clusters"])
    check_old_behaviour(a, c)
    upgrade(c)
    check_new_behaviour(a, c)


def the_new_behaviour_waits_for_the_end_of_one_way_links(a, b, c):
    """The end is down while the others are upgraded, so only their old data tells of it."""
    a.programs = b.programs = c.programs = older_programs
    set_up(a, b, c, rules=RULES)
    pull(b, a)
    pull(c, b)
    await_("b to note its puller", lambda: c.name in str(b.call("DW.RESIDENCY", "LIST")))
    c.stop()
    upgrade(a)
    upgrade(b)
    await_("a to hear of c", lambda: "n3 lacks" in str(a.ask("DW.MERGE", "SET", "board", "zset", "DRYRUN")))
    check_old_behaviour(a, c.start())
    upgrade(c)
    check_new_behaviour(a, c)


def a_later_puller_with_an_older_release_stops_only_its_own_link(a, b, c):
    link(a, b, rules=RULES)
    a.call(*NEW_WRITES[0])
    c.programs = older_programs
    set_up(c, rules=RULES)
    dabbawal("link", "add", c.resp, "n1", a.resp)
    await_stop(c, "n1", "upgrade")
    a.call(*NEW_WRITES[1])
    deliver(a, b)
    upgrade(c)
    await_replies([c], ["HGET cart tea"], ["1"])


def a_region_is_replaced_beside_one_with_an_older_release(a, b, c, rebuilt):
    c.programs = older_programs
    set_up(a, b, c, rules=RULES)
    link_both_ways(a, b)
    link_both_ways(b, c)
    a.set("own", 500)
    await_replies([c], ["GET own"], ["500"])
    await_disconnected(a.kill(), b)
    replace = "link", "replace", rebuilt.start().resp, a.name, b.resp
    says(dabbawal(*replace, c.resp, code=1), "older release", "leave it out")
    dabbawal(*replace)
    assert rebuilt.call("DECRBY", "own", 100) == 400
    await_replies([c], ["GET own"], ["400"])


def a_restored_source_waits_only_until_an_older_puller_connects(a, b):
    b.programs = older_programs
    set_up(a, b, rules=RULES)
    pull(b, a)
    await_("the source to know its puller", lambda: merge_status(a)["pulling_clusters"] == "n2")
    b.stop()
    says(back_up(a)().ask("INCR", "own"), "only pulls")
    b.start()
    await_recovery(a)
    assert a.call("INCR", "own") == 1


def a_backup_of_the_older_release_knows_its_pullers(a, b):
    a.programs = b.programs = older_programs
    set_up(a, b, rules=RULES)
    pull(b, a)
    b.stop()
    url = f"file://{a.processes.dir}/archive"
    dabbawal("backup", url, "--from", a.resp)
    shutil.rmtree(a.kill().dir)
    dabbawal("restore", url, a.dir, "--go-on")
    a.programs = None
    a.start()
    await_("the wait", lambda: merge_status(a)["awaited"] == "n2")
    says(a.ask("INCR", "own"), "only pulls")
    b.start()
    await_recovery(a)


def an_upgrade_does_not_stop_a_source_that_went_on_without_lost_writes(a, b):
    a.programs = b.programs = older_programs
    set_up(a, b, rules=RULES)
    pull(b, a)
    shutil.copytree(a.stop().dir, "copy")
    a.start().set("own", 1)
    b.restart()  # the progress can trail the writes by any number of commits, except at the start of a connection
    for _ in range(2):
        deliver(a, b)
    shutil.rmtree(a.kill().dir)
    shutil.move("copy", a.dir)
    deliver(a.start(), b)
    upgrade(a)
    a.await_log("has pulled writes that this cluster has lost")
    deliver(a, b)
    assert a.call("INCR", "own") == 1


def a_backup_of_the_older_release_from_before_the_link_pays_nothing(a):
    a.programs = older_programs
    set_up(a, rules=RULES)
    a.set("own", 500)
    url = f"file://{a.processes.dir}/archive"
    dabbawal("backup", url, "--from", a.resp)
    upgrade(a)
    assert a.call("DECRBY", "own", 400) == 100
    shutil.rmtree(a.kill().dir)
    dabbawal("restore", url, a.dir, "--go-on")
    for change in (("DW.MERGE", "SET", "views", "counter"), ("PING",)):
        says(a.start().ask("DECRBY", "own", 400), "not linked yet")
        a.call(*change)
        a.kill()
    dabbawal("merge", "stop-waiting", a.start().resp, "n1")
    assert a.restart().call("DECRBY", "own", 400) == 100


def starts_are_confirmed_only_once_all_nodes_are_upgraded(a, follower):
    a.programs = follower.programs = older_programs
    follower.follows = a
    set_up(a, rules=RULES)
    follower.start().await_lsn("applied_lsn", a.set("own", 500))
    upgrade(a)
    a.await_followers(1)
    says(a.ask("DW.MERGE", "CONFIRMSTARTS", "ON"), "extended-merge")
    upgrade(follower)
    await_("the upgrade", lambda: a.ask("DW.MERGE", "CONFIRMSTARTS", "ON") == "OK")


def a_puller_from_before_the_upgrade_must_confirm_starts(a, b):
    a.programs = b.programs = older_programs
    set_up(a, b, rules=RULES)
    link_both_ways(a, b)
    b.stop()
    upgrade(a)
    a.call("DW.MERGE", "CONFIRMSTARTS", "ON")
    assert merge_status(a.restart())["awaited"] == "n2"
    b.start()
    await_recovery(a)


with Processes("older-release") as building:
    older_programs = build_release(SOURCE, "9fddb84", building.dir)
    if older_programs:
        play(the_new_behaviour_waits_for_a_cluster_behind_a_hub, the_new_behaviour_waits_for_the_end_of_one_way_links,
             a_later_puller_with_an_older_release_stops_only_its_own_link, a_region_is_replaced_beside_one_with_an_older_release,
             a_restored_source_waits_only_until_an_older_puller_connects, an_upgrade_does_not_stop_a_source_that_went_on_without_lost_writes,
             a_backup_of_the_older_release_knows_its_pullers, a_backup_of_the_older_release_from_before_the_link_pays_nothing,
             starts_are_confirmed_only_once_all_nodes_are_upgraded, a_puller_from_before_the_upgrade_must_confirm_starts)
    else:
        skip("this copy of the source does not have the commit 9fddb84")
