"""Tests when a shard that starts may serve its slots.   usage: start_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan seconds=45

import json
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, attempt, dabbawal, patiently, tool
from processes import await_, eventually
from scenes import play, says
from shard_cluster import PASSWORD, Shard, Shards, key_in

IN_A, IN_B, IN_C = key_in(0), key_in(8000), key_in(16000)
WAITING = "is waiting for the other shards"


def deploy(shards, **nodes):
    added = [shards.add(name, nodes=count) for name, count in nodes.items()]
    shards.balance()
    shards.await_agreement()
    return added


def kill(*shards):
    for shard in shards:
        for node in shard.nodes:
            node.kill()


def restore(shards, old, *options, name="new"):
    """Returns the restored cluster, which has new addresses."""
    node = Node(shards.processes, f"{name}-{old.name}")
    dabbawal("restore", shards.archive_url(old.name), node.dir, "--go-on", *options)
    return Shard(old.name, [node.start()])


def states(seed):
    return {one["name"]: one["state"] for one in json.loads(dabbawal("shard", "status", seed.addresses, "--json"))["shards"]}


def after_an_outage_the_shards_wait_for_each_other(processes):
    a, b, c = deploy(Shards(processes), a=1, b=1, c=1)
    a.call("SET", IN_A, "v")
    kill(a, b, c)
    a.primary.start()
    b.primary.start()
    says(a.ask("SET", IN_A, "refused"), "CLUSTERDOWN", WAITING)
    for command in ("GET", IN_A), ("DBSIZE",), ("SCAN", 0), ("FLUSHALL",):
        says(a.ask(*command), "has restarted")
    assert a.ask("GET", IN_B) == f"MOVED 8000 {b.addresses}"
    assert states(a) == {"a": "waiting", "b": "waiting", "c": "unreachable"} and not a.status()["served_slots"]
    said = dabbawal("shard", "status", a.addresses)
    assert "the primary of shard c" in said and "the primary of shard b" not in said, said
    says(a.primary.await_finding("shard-waiting")["what"], "the answer of the shard c")
    says(a.call("CLUSTER", "INFO"), "cluster_state:fail", "cluster_slots_fail:5461")
    says(a.call("INFO", "shards"), "dw_shard_waiting:1")

    c.primary.start()
    assert c.call("SET", IN_C, "v") == "OK"  # the node has had its answers before it accepts clients
    eventually("the end of the wait", lambda: a.ask("GET", IN_A), lambda reply: reply == "v")


def one_serving_shard_is_enough(processes):
    a, b, c = deploy(Shards(processes), a=1, b=1, c=1)
    kill(a, c)
    assert a.primary.start().call("SET", IN_A, "v") == "OK"

    kill(a, b)
    a.primary.start()
    b.primary.start()
    says(dabbawal("shard", "add", a.addresses, "d", Shards(processes).cluster("d").addresses, code=1), "has restarted")
    says(dabbawal("shard", "serve", a.addresses, code=1), "give --force")
    dabbawal("shard", "serve", a.addresses, "--force", "--dry-run")
    assert a.status()["waiting"]
    dabbawal("shard", "serve", a.addresses, "--force")
    assert a.call("GET", IN_A) == "v"
    b.await_status("the end of its wait", lambda status: not status["waiting"])
    says(dabbawal("shard", "serve", a.addresses), "is not waiting")


def a_serving_node_of_its_own_shard_is_enough(processes):
    shards = Shards(processes)
    a, b = deploy(shards, a=2, b=1)
    primary, follower = a.nodes
    kill(b)
    for node in follower, primary:
        node.kill().start()
        a.await_status("the end of the wait", lambda status: not status["waiting"], node)

    # An empty follower passes through the map in which `a` was the only shard.
    kill(a)
    primary.start()
    empty = Node(processes, "a3")
    a.nodes = [primary, empty.start("--primary", primary.peer)]
    a.await_status("the newest map", lambda status: status["shard_count"] == 2, empty)
    says(primary.ask("GET", IN_A), WAITING)
    assert a.status(empty)["waiting"]


def a_primary_without_its_followers_does_not_count(processes):
    """A failover may have replaced it, and its successor may know more."""
    shards = Shards(processes)
    a, b = shards.add("a", "--mode", "async", nodes=2), shards.add("b")
    shards.balance()
    primary, follower = a.nodes
    kill(a, b)
    primary.start(wait=False)
    await_("the primary", lambda: primary.ok("/primary"))
    b.primary.start()
    b.await_view("its primary", a, lambda view: view["reachable"] and view["epoch"])
    says(b.ask("GET", IN_C), WAITING)
    says(dabbawal("shard", "status", b.addresses), "waits for its own followers", "the primary of shard a")
    follower.start()
    b.await_status("the end of the wait", lambda status: not status["waiting"])


def a_deposed_primary_that_knows_no_other_shard_clears_nobody(processes):
    shards = Shards(processes)
    a = shards.add("a", nodes=3)
    deposed, primary, follower = a.nodes
    for node in primary, follower:
        node.await_lsn("applied_lsn", deposed.status()["commit_lsn"])
    deposed.stop()
    dabbawal("promote", primary.resp, *patiently(primary))
    primary.await_followers(1)
    b = shards.add("b")
    a.await_status("the new shard", lambda status: status["shard_count"] == 2, follower)
    for node in primary, follower, b.primary:
        node.kill()
    deposed.start(wait=False)
    eventually("its first polls", lambda: attempt(deposed.ask, "DW.SHARD", "POLL"), lambda reply: reply and "is_primary:1" in reply)
    primary.start(wait=False)
    follower.start(wait=False)
    await_("the primary", lambda: primary.ok("/primary"))
    says(primary.ask("SET", IN_A, "v"), WAITING)


def replaced_shards_that_return_together_serve_nothing(processes):
    shards = Shards(processes, archive=True)
    a, b, c = deploy(shards, a=1, b=1, c=1)
    for shard in a, b:
        shard.primary.await_archived()
    kill(a, b)
    new_a, new_b = restore(shards, a), restore(shards, b)
    dabbawal("shard", "confirm", new_a.addresses, new_b.addresses)
    kill(c)
    a.primary.start()
    b.primary.start()
    says(a.ask("SET", IN_A, "lost"), WAITING)
    says(b.ask("SET", IN_B, "lost"), WAITING)
    assert new_a.call("SET", IN_A, "v") == "OK"

    assert c.primary.start().call("SET", IN_C, "v") == "OK"
    for old in a, b:
        old.await_status("the news", lambda status: not status["confirmed"])
    says(dabbawal("shard", "serve", a.addresses, "--force", code=1), "is not confirmed")
    says(a.ask("DW.SHARD", "SERVE"), "is not confirmed")
    assert a.ask("SET", IN_A, "lost") != "OK"


def a_restored_shard_does_not_trust_a_waiting_one(processes):
    """The backup of `b` is older than the replacement of `a`."""
    shards = Shards(processes, archive=True)
    a, b = deploy(shards, a=1, b=1)
    a.primary.await_archived()
    before = b.primary.await_archived()
    kill(a)
    new_a = restore(shards, a)
    dabbawal("shard", "confirm", new_a.addresses)
    kill(b)
    a.primary.start()
    new_b = restore(shards, b, "--to-lsn", before)
    says(dabbawal("shard", "confirm", new_b.addresses, code=1), f"shard a at {a.addresses} has restarted", "dabbawal shard serve")
    eventually("the refusal", lambda: tool("shard", "remove", a.addresses, "b", "--force"), lambda done: "has restarted" in done.stderr)
    dabbawal("shard", "confirm", new_b.addresses, new_a.addresses)
    assert new_b.call("SET", IN_C, "v") == "OK" and a.ask("SET", IN_A, "lost") != "OK"


def an_old_cluster_with_a_higher_incarnation_does_not_take_over(processes):
    """A restore of all shards forgets that `a` has been replaced twice."""
    shards = Shards(processes, archive=True)
    a, b = deploy(shards, a=1, b=1)
    a.primary.await_archived()
    before = b.primary.await_archived()
    kill(a)
    for name in "first", "old":
        old = restore(shards, a, name=name)
        dabbawal("shard", "confirm", old.addresses)
        kill(old)
    kill(b)
    shutil.rmtree(b.primary.dir)
    dabbawal("restore", shards.archive_url("b"), b.primary.dir, "--go-on", "--to-lsn", before)
    b.primary.start("--name", "b1")
    new = restore(shards, a)
    dabbawal("shard", "confirm", new.addresses, b.addresses)
    old.primary.start()
    says(old.ask("SET", IN_A, "lost"), WAITING)
    rival = f"know the cluster at {new.addresses} as shard a"
    says(dabbawal("shard", "status", old.addresses), rival)
    says(dabbawal("shard", "serve", old.addresses, "--force", code=1), rival)
    says(dabbawal("shard", "confirm", old.addresses, code=1), f"still runs at {new.addresses}")
    assert new.call("SET", IN_A, "v") == "OK" and old.status()["waiting"]

    dabbawal("erase", new.addresses, IN_A)
    says(dabbawal("shard", "confirm", old.addresses, "--replace-running", code=1), "has missed 1 erasure")
    said = dabbawal("shard", "confirm", old.addresses, "--replace-running", "--ignore-erasures")
    says(said, "takes the place of shard a", f"{new.addresses} was still running", "is confirmed, and serves")
    assert old.call("SET", IN_A, "v") == "OK" and new.ask("SET", IN_A, "lost") != "OK"


def a_removed_shard_that_returns_after_the_last_one_has_left_serves_nothing(processes):
    a, b = deploy(Shards(processes), a=1, b=1)
    b.call("SET", IN_C, "old")
    kill(b)
    eventually("the removal", lambda: tool("shard", "remove", a.addresses, "b", "--force"), lambda done: done.returncode == 0)
    dabbawal("shard", "claim", a.addresses, "a")
    dabbawal("shard", "leave", a.addresses)
    says(b.primary.start().ask("SET", IN_C, "lost"), WAITING)
    dabbawal("shard", "leave", b.addresses, "--force")
    assert b.call("GET", IN_C) == "old"


def the_command_reaches_followers_whose_login_fails(processes):
    shards = Shards(processes, users=True)
    a, b = deploy(shards, a=2, b=1)
    a.call("DW.SHARD", "LOGIN")
    for node in a.nodes:
        node.kill()
    for node in a.nodes:
        node.start(wait=False)
    a.primary.await_followers(1)
    b.await_view("its primary", a, lambda view: view["reachable"])
    says(a.ask("GET", IN_A), WAITING)
    root = {"DABBAWAL_USER": "root", "DABBAWAL_PASSWORD": PASSWORD}
    says(dabbawal("shard", "status", a.addresses, env=root), "a: waiting", "it cannot reach shard b")
    dabbawal("shard", "serve", a.addresses, "--force", env=root)
    assert not any(a.status(node)["waiting"] for node in a.nodes)


play(after_an_outage_the_shards_wait_for_each_other, one_serving_shard_is_enough, a_serving_node_of_its_own_shard_is_enough,
     a_primary_without_its_followers_does_not_count, a_deposed_primary_that_knows_no_other_shard_clears_nobody,
     replaced_shards_that_return_together_serve_nothing,
     a_restored_shard_does_not_trust_a_waiting_one, a_removed_shard_that_returns_after_the_last_one_has_left_serves_nothing,
     an_old_cluster_with_a_higher_incarnation_does_not_take_over, the_command_reaches_followers_whose_login_fails)
