"""Tests the purge of a removed shard's files, and a purge during a move.   usage: removal_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import pathlib
import re
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
sys.path.insert(0, f"{sys.argv[1]}/tests/integration/erasure")
import clock
from markers import Markers, erasures, token
from nodes import dabbawal, patiently, tool
from processes import await_, eventually
from scenes import play, says
from shard_cluster import Shards, add_large_keys, key_in

ALL, SUCCESS, OPEN = "0-16383", "has purged its files", "purging the old values"
KEY = key_in(5)


def remove(other, shard, *words, code=0):
    text = dabbawal("shard", "remove", other.addresses, shard.name, *words, code=code)
    assert not code or SUCCESS not in text, text
    return text


def await_reason(other, shard, part):
    return eventually(f"a wait for {part}", lambda: clock.skip(0.3) or remove(other, shard, "--no-wait"), lambda text: OPEN in text and part in text)


def count_checks(node):
    return int(re.search(r"cmdstat_dw\.erase\S*?:calls=(\d+)", node.call("INFO", "commandstats"))[1])


def empty(shards, shard, other):
    shards.move(ALL, other)
    shard.await_status("the cleanup", lambda status: not status["retained_slots"] and not status["garbage_slots"])


@clock.controlled()
def a_removed_shard_purges_its_files(processes):
    shards, secret = Shards(processes), Markers()
    a, b = shards.add("a", nodes=2), shards.add("b", nodes=2)
    a.call("SET", secret["name"], secret["string"])
    add_large_keys(a, "{large}", secret["large"])
    assert a.call("DW.ONCE", token(), "GETSET", secret["name"], "x") == secret["string"]
    says(a.ask("DW.SHARD", "REMOVE"), "still owns")
    assert not erasures(a.primary)
    empty(shards, a, b)
    assert all(secret.find(node.dir) for node in a.nodes)
    # A token keeps its reply for a minute.
    clock.skip(61)
    for shard in shards:
        await_("the follower to return", lambda shard=shard: shard.ask("DW.SHARD", "CANCEL", 0) == "OK")
    says(remove(b, a), SUCCESS)
    assert not (found := secret.find(*(node.dir for node in a.nodes))), found
    assert len(erasures(a.primary)) == 1 and b.call("GET", secret["name"]) == "x"

    primary, (follower,) = a.primary, a.followers
    follower.kill()
    says(remove(b, a, code=1), "not checked: diverged/")
    follower.start(wait=False)
    primary.await_followers(1)
    primary.kill()
    says(remove(b, a, code=1), "cannot be checked", f"{follower.address} runs", "promote")
    follower.kill()
    says(remove(b, a, code=1), "cannot be checked", "none of its nodes answers")


@clock.controlled()
def the_command_names_what_holds_the_purge_up(processes):
    shards = Shards(processes)
    a, b = shards.add("a", nodes=3), shards.add("b")
    primary, (_, dead) = a.primary, a.followers
    dabbawal("consumer", "create", primary.resp, "search")
    a.call("SET", KEY, "v")
    dead.kill()
    await_reason(b, a, f"its primary {primary.address} is waiting for the consumer search")
    command = processes.run("remove", "dabbawal", "shard", "remove", b.addresses, "a", "--timeout", "1h")
    log, checks = pathlib.Path("remove.log"), count_checks(primary)

    def skip_after_check():
        """Skipping at each poll would let a request of the command time out if a node is slow."""
        nonlocal checks
        former, checks = checks, count_checks(primary)
        if checks > former:
            clock.skip(1)

    await_("a line of progress", lambda: skip_after_check() or "the consumer search" in log.read_text())
    enough = count_checks(primary) + 4
    await_("more checks, with time for more lines", lambda: skip_after_check() or checks >= enough)
    dabbawal("consumer", "remove", primary.resp, "search")
    await_("the next line", lambda: skip_after_check() or f"({dead.peer}), which still needs" in log.read_text())
    assert log.read_text().count("the consumer search") == 1, log.read_text()

    dabbawal("member", "remove", primary.resp, dead.peer)
    await_("the end of the command", lambda: skip_after_check() or command.poll() is not None)
    says(log.read_text(), "not purged: node", f"({dead.peer}) was removed")
    assert command.returncode == 1 and SUCCESS not in log.read_text() and "this node" not in log.read_text(), log.read_text()


def diverged_writes_are_kept_and_named(processes):
    shards, secret = Shards(processes), Markers()
    a, b = shards.add("a", "--mode", "async", nodes=2), shards.add("b")
    old, (new,) = a.primary, a.followers
    new.kill()
    old.set(KEY, secret["lost"])
    old.stop()
    dabbawal("promote", new.start().resp, "--force", *patiently(new))
    a.rejoin(old)
    dabbawal("shard", "confirm", new.address)
    says(remove(b, a, code=1), f"the node at {old.address} has files in diverged/")
    (file,) = secret.find(old.dir)
    pathlib.Path(file).unlink()
    eventually("a clean shard", lambda: tool("shard", "remove", b.addresses, "a"), lambda done: done.returncode == 0 and SUCCESS in done.stdout)


@clock.controlled()
def a_forced_promotion_loses_the_purge(processes):
    shards, secret = Shards(processes), Markers()
    a, b = shards.add("a", nodes=3), shards.add("b")
    primary, (other, last) = a.primary, a.followers
    a.call("SET", KEY, secret["value"])
    empty(shards, a, b)
    last.await_lsn("applied_lsn", primary.status()["commit_lsn"])
    last.stop()
    await_reason(b, a, "")
    primary.kill()
    other.kill()
    dabbawal("promote", last.start().resp, "--force", *patiently(last))
    assert not erasures(last)
    says(remove(b, a, code=1), "cannot begin a purge", "NOREPLICAS")
    for lost in primary, other:
        dabbawal("member", "remove", last.resp, lost.peer, "--force")
    dabbawal("config", last.resp, "mode=async")
    says(remove(b, a, code=1), f"({primary.peer}) was removed", f"({other.peer}) was removed")
    assert not (found := secret.find(last.dir)), found


@clock.controlled()
def a_shard_returns_after_its_removal_by_force(processes):
    """It has the purge of an earlier membership."""
    def return_after_removal():
        a.primary.kill()
        eventually("the removal", lambda: clock.skip(0.5) or tool("shard", "remove", b.addresses, "a", "--force"), lambda done: done.returncode == 0)
        a.primary.start()

    def join_again():
        dabbawal("shard", "leave", a.addresses)
        dabbawal("shard", "add", b.addresses, "a", a.addresses)
        shards.move(5, a)

    shards, secret = Shards(processes), Markers()
    a, b = shards.add("a"), shards.add("b")
    says(remove(b, a), SUCCESS)
    join_again()
    a.call("SET", KEY, secret["value"])
    empty(shards, a, b)
    return_after_removal()
    assert secret.find(a.primary.dir)
    says(remove(b, a), SUCCESS)
    assert not (found := secret.find(a.primary.dir)), found

    join_again()
    return_after_removal()
    says(remove(b, a, code=1), "still has the keys of slots", "destroy their disks")
    says(eventually("a to learn of its removal", lambda: a.ask("DW.SHARD", "REMOVE"), lambda reply: "still owns" not in reply), "still has keys")
    dabbawal("shard", "leave", a.addresses, "--force")
    assert a.call("GET", KEY) == secret["value"]
    says(remove(b, a, code=1), "is no longer this shard")


@clock.controlled()
def a_purge_does_not_wait_for_a_move(processes):
    shards, keys = Shards(processes), [f"{{{KEY}}}{n}" for n in range(100)]
    a, b = shards.start("a", "b")
    a.primary.pipeline(*(("SET", key, "x" * 10000) for key in keys))
    with clock.slowed(10):  # so that the copy begins before the store is rewritten
        a.call("DW.ERASE", "KEY", "customer", "SHARD")
        await_("the purge", lambda: erasures(a.primary)[0]["state"] != "deleting")
        shards.plan(5, b, 1000)
        b.await_status("the copy", lambda status: status["importing_slots"])
    await_("the end of the purge", lambda: clock.skip(0.2) or erasures(a.primary)[0]["state"] == "complete")
    assert b.status()["planned_slots"]
    shards.plan(5, b)
    await_("the end of the move", lambda: clock.skip(0.2) or sorted(b.call("KEYS", "*")) == sorted(keys))


play(a_removed_shard_purges_its_files, the_command_names_what_holds_the_purge_up, diverged_writes_are_kept_and_named,
     a_forced_promotion_loses_the_purge, a_shard_returns_after_its_removal_by_force, a_purge_does_not_wait_for_a_move)
