"""Tests `dabbawal shard` and --all-shards on real nodes.   usage: cli_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan seconds=50

import concurrent.futures
import contextlib
import json
import pathlib
import shutil
import socket
import socketserver
import sys
import threading

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, dabbawal, tool
from processes import HOST, PATIENCE_S, await_, eventually
from scenes import has_lua, play, says
from shard_cli import HIGH, LOW, restore, shard
from shard_cluster import PASSWORD, Shards


def status(seed, **options):
    return json.loads(shard("status", seed, "--json", **options))


def by_name(seed, field):
    return {one["name"]: one[field] for one in status(seed)["shards"]}


def await_missed(lost, *others):
    for other in others:
        other.await_view(f"{lost.name} to be missed", lost, lambda view: not view["reachable"])


def init_reports_and_refuses(processes):
    a = Shards(processes).cluster("a")
    a.primary.pipeline("SELECT 3", "SET k v", "SELECT 0", "MSET x 1 y 2")
    says(shard("status", a, code=1), "is not a shard")
    says(shard("init", a, "no good", code=2), "not a shard's name")
    says(shard("init", a, "a", code=1), "Database 3 has keys (1)", "mset 1", "Redis Cluster", "nothing was changed")
    a.primary.pipeline("SELECT 3", "DEL k")
    says(shard("init", a, "a", "--dry-run"), "dry run")
    assert a.map() is None
    shard("init", a, "a")
    says(shard("init", a, "a"), "already")
    says(shard("init", a, "b", code=1), "is shard a already")
    assert by_name(a, "slots") == {"a": "0-16383"} and a.call("GET", "x") == "1"
    says(shard("remove", a, "a", code=1), "only shard")
    shard("leave", a)
    assert a.map() is None and a.call("MGET", "x", "y") == ["1", "2"]

    dabbawal("merge", "name", a.addresses, "here")
    dabbawal("merge", "set", a.addresses, "stock:", "counter")
    says(shard("init", a, "a", code=1), "merge rules. See", "a name for multi-primary")


def shards_grow_and_shrink(processes):
    shards = Shards(processes)
    a, b, c = (shards.cluster(name) for name in "abc")
    values = {f"key{n}": f"{n:01000}" for n in range(600)}
    a.call("MSET", *(word for item in values.items() for word in item))
    shard("init", a, "a")
    b.call("SET", "k", "v")
    says(shard("add", a, "b", b, code=1), "must be empty")
    b.call("DEL", "k")
    says(shard("add", a, "a", b, code=1), "a shard a already")
    shard("add", a, "b", b, "--dry-run")
    assert b.map() is None
    for _ in range(2):
        says(shard("add", a, "b", b, "--timeout", "1m"), "is ready")
    shard("add", b, "c", c, "--timeout", "1m")
    assert a.view(c), "the command has told all shards"

    says(shard("move", a, "x", "1", code=2), "no shard 'x'")
    for bad in ("16384",), ("",), ("1", "--rate", "fast"), ("1", "--timeout", "0"):
        shard("move", a, "b", *bad, code=2)
    says(shard("rebalance", a, "--dry-run"), "5461 slots (5462-10922) from a to b", "(10923-16383) from a to c")
    assert not any(by_name(a, "planned_slots").values())

    says(shard("move", a, "b", "0-8191", "--rate", "1k", "--timeout", "100ms", code=1), "the shards go on")
    says(shard("status", c), "receiving 8192 slots (0-8191)", "copying at most")
    says(shard("move", a, "c", "0-4095", "--rate", "1k", "--no-wait"), "Cancel the move of 4096 slots (0-4095) to b")
    assert by_name(a, "planned_slots") == {"a": "", "b": "4096-8191", "c": "0-4095"}
    waiting = processes.run("waiting", "dabbawal", "shard", "move", a.addresses, "c", "0-4095")
    await_("a line of progress", lambda: "4096 slots to go" in pathlib.Path("waiting.log").read_text())
    assert by_name(a, "rate")["c"] == 1024, "a second run keeps the rate"
    shard("cancel", a)
    assert waiting.wait() == 1
    assert by_name(a, "slots") == {"a": "0-16383", "b": "", "c": ""} and not any(by_name(a, "planned_slots").values())

    killed = processes.run("killed", "dabbawal", "shard", "rebalance", a.addresses, "--rate", "1k")
    await_("the plan", lambda: by_name(a, "planned_slots")["b"])
    killed.kill()
    assert "Cancel" not in shard("rebalance", a, "--rate", "0")
    assert by_name(c, "slots") == {"a": "0-5461", "b": "5462-10922", "c": "10923-16383"}
    says(shard("rebalance", b), "No slot needs to move")

    says(shard("leave", a, code=1), "neither removed")
    says(shard("remove", b, "a", "--force", code=1), "without --force")
    for _ in range(2):
        says(shard("remove", b, "a"), "Shard a is removed, and has purged its files")
    assert by_name(b, "slot_count") == {"b": 8192, "c": 8192} and status(c)["removed"] == ["a"] and c.view(a)["removed"]
    shard("leave", a)
    assert a.call("DBSIZE") == 0
    shards.shards = [b, c]
    with shards.client() as client:
        assert all(client.call("GET", key) == value for key, value in values.items())


def logins_and_settings_reach_all_shards(processes):
    shards = Shards(processes, users=True)
    a, b = shards.cluster("a"), shards.cluster("b")
    root = {"env": {"DABBAWAL_USER": "root", "DABBAWAL_PASSWORD": PASSWORD}}
    a.call("ACL", "SETUSER", "ann", "on", ">one", "+@read", "~*")
    b.call("ACL", "SETUSER", "ann", "on", ">one", "+@read", "~ann:*")
    dabbawal("policy", "set", b.addresses, "pay:", "priority=critical", **root)
    shard("init", a, "a", **root)
    said = shard("add", a, "b", b, "--timeout", "100ms", code=1, **root)
    says(said, "user ann of shard a is different on b", "prefix 'pay:' of shard b is missing on a", "a cannot reach shard b", "shard login")
    assert "user root" not in said, "each shard has its own salt"
    shard("login", a, "--remote-user", "root", "--credentials", "shards", "--timeout", "1m", **root)

    assert dabbawal("user", "delete", b.addresses, "ann", "--all-shards", **root) == "a: OK\nb: OK\n"
    dabbawal("policy", "set", a.addresses, "pay:", "priority=critical", "--all-shards", **root)
    said = dabbawal("user", "add", a.addresses, "bob", "read", "--all-shards", "--new-password-file", "/dev/stdin", stdin="only once", **root)
    assert said == "a: OK\nb: OK\n"
    assert a.call("AUTH", "bob", "only once") == b.call("AUTH", "bob", "only once") == "OK"
    dabbawal("user", "grant", a.addresses, "bob", "monitor", "--all-shards", **root)
    said = shard("move", a, "b", "0-9", code=1, env={"DABBAWAL_USER": "bob", "DABBAWAL_PASSWORD": "only once"})
    assert "NOPERM" in said and "again" not in said, said
    if has_lua():
        library = pathlib.Path("shop.lua")
        library.write_text("#!lua name=shop\nredis.register_function('one', function() return 1 end)")
        a.call("FUNCTION", "LOAD", library.read_text() + " -- old")
        assert [(one["kind"], one["name"]) for one in status(a, **root)["differences"]] == [("library", "shop")]
        shard("function", a, library, **root)
    assert status(a, **root)["differences"] == []

    a.primary.kill()
    done = tool("user", "delete", b.addresses, "bob", "--all-shards", **root)
    assert (done.returncode, done.stdout) == (1, "a: FAILED on shard a\nb: OK\n"), done


def the_first_user_comes_with_advice_for_the_shards(processes):
    a, _ = Shards(processes).start("a", "b")
    new = {"DABBAWAL_NEW_PASSWORD": PASSWORD}
    says(dabbawal("user", "add", a.addresses, "root", "all", "--all-shards", env=new), "b: OK", "dabbawal shard login")


def a_restored_shard_replaces_the_running_one(processes):
    shards = Shards(processes, archive=True)
    (a,) = shards.start("a")
    a.call("SET", LOW, "old")
    a.call("SET", HIGH, "old")
    alone = a.primary.await_archived()
    (b,) = shards.start("b")
    shard("move", a, "b", "8192-16383")
    b.call("SET", HIGH, "new")

    new = restore(shards, a, "new", "--to-lsn", alone)
    says(new.ask("GET", LOW), "CLUSTERDOWN")
    says(shard("confirm", new, b, code=1), f"still runs at {a.addresses}")
    says(shard("confirm", new, "--replace-running", code=1), "--alone")
    says(shard("confirm", new, b, "--replace-running", "--dry-run"), "would stop")
    assert a.call("GET", LOW) == "old"
    says(shard("confirm", new, b, "--replace-running"), f"{a.addresses} was still running", "serves 8192 slots (0-8191)")
    assert new.call("GET", LOW) == "old" and new.ask("GET", HIGH).startswith("MOVED") and b.call("GET", HIGH) == "new"
    assert a.ask("SET", LOW, "lost") != "OK"
    assert by_name(b, "primary") == {"a": new.addresses, "b": b.addresses}
    says(shard("confirm", new), "is confirmed")


def a_running_follower_prevents_a_confirmation(processes):
    shards = Shards(processes, archive=True)
    (a,) = shards.start("a", nodes=2)
    primary, follower = a.nodes
    primary.await_archived()
    new = restore(shards, a, "new")
    primary.kill()
    says(shard("confirm", new, "--alone", code=1), f"still runs at {follower.address}", "promote it")
    says(new.ask("GET", LOW), "CLUSTERDOWN")
    says(shard("confirm", new, "--alone", "--replace-running"), f"still run, so stop them: {follower.address}")


def a_frozen_node_counts_as_running(processes):
    shards = Shards(processes, archive=True)
    a, b = shards.start("a", "b")
    b.primary.await_archived()
    new = restore(shards, b, "new")
    b.primary.freeze()
    with concurrent.futures.ThreadPoolExecutor() as pool:  # each command waits for the frozen node
        commands = ("confirm", new), ("remove", a, "b", "--force")
        for said in pool.map(lambda words: shard(*words, code=1), commands):
            says(said, f"accepts connections but does not answer at {b.addresses}")


def a_host_that_drops_connections_needs_force(processes):
    """The kernel drops new connections while a listener's queue is full."""
    shards = Shards(processes, archive=True)
    a, b, c = shards.start("a", "b", "c")
    b.primary.await_archived()
    new = restore(shards, b, "new")
    for frozen in a, c, new:
        frozen.primary.freeze()  # its poll must not take the only place in the queue
    address = HOST, b.primary.kill().resp
    with socket.create_server(address, backlog=0), socket.create_connection(address, PATIENCE_S):
        for frozen in a, c, new:
            frozen.primary.thaw()
        await_missed(b, a, c)
        with concurrent.futures.ThreadPoolExecutor() as pool:  # each command waits for the host
            refusal = pool.submit(shard, "confirm", new, code=1)
            removal = pool.submit(shard, "remove", a, "b", "--force", "--dry-run")
            says(shard("confirm", new, "--force", "--dry-run"), "takes the place of shard b")
            says(refusal.result(), f"at {b.addresses} cannot be checked", "give --force")
            says(removal.result(), f"at {b.addresses} cannot be checked", "Remove shard b")
    says(new.ask("GET", LOW), "MOVED")
    assert not new.status()["confirmed"]


def a_shard_is_restored_to_a_time_before_the_others(processes):
    shards = Shards(processes, archive=True)
    a = shards.cluster("a")
    a.call("SET", LOW, "v")
    before_init = a.primary.await_archived()
    alone = shards.enroll(a).primary.await_archived()
    (b,) = shards.start("b")
    shards.move("8192-16383", b)

    def restore_in_place(lsn):
        shutil.rmtree(a.primary.kill().dir)
        dabbawal("restore", shards.archive_url("a"), a.primary.dir, "--go-on", "--to-lsn", lsn)
        a.primary.start("--name", "a1")

    restore_in_place(before_init)
    eventually("the end of the redirects", lambda: b.ask("GET", LOW), lambda reply: reply.startswith("CLUSTERDOWN"))
    assert a.addresses not in b.call("CLUSTER", "NODES")
    assert [primary[1] for _, _, primary in b.call("CLUSTER", "SLOTS")] == [b.primary.resp] * 2
    said = shard("status", b)
    says(said, f"{a.addresses} answers as an ordinary cluster", "restore a later time")
    assert "shard confirm" not in said, said
    says(shard("confirm", a, code=1), "before dabbawal shard init")

    restore_in_place(alone)
    shard("confirm", a, "--alone")
    says(b.primary.await_finding("slots-served-twice")["what"], "8192 of the slots")
    says(shard("status", b), "two shards serve at least 8192")
    for dry_run in ("--dry-run",), ():
        says(shard("confirm", a, b, *dry_run), "Shard a stops serving 8192 slots (8192-16383), which belong to shard b")
    b.await_status("the repair", lambda status: not status["excess_slots"])
    says(a.ask("GET", HIGH), "MOVED")
    assert b.ask("GET", LOW) == f"MOVED 3300 {a.addresses}" and "stops serving" not in shard("confirm", a, b)


def commands_for_a_copy_leave_the_original_alone(processes):
    shards = Shards(processes, archive=True)
    a, b, c = shards.start("a", "b", "c")
    shard("move", a, "b", "8192-16383")
    a.primary.await_archived()
    copy = restore(shards, a, "copy")
    for words in ("move", copy, "c", "9000"), ("cancel", copy), ("remove", copy, "c"), ("login", copy, "--remote-user", "x"):
        says(shard(*words, code=1), "is not confirmed")
    says(dabbawal("policy", "set", copy.addresses, "p:", "priority=bulk", "--all-shards", code=1), "is not confirmed")
    says(dabbawal("residency", "archive", copy.addresses, "file:///elsewhere", "eu", code=1), "is not confirmed")
    says(shard("remove", copy, "c", "--force", code=1), "answers at")
    assert by_name(a, "slot_count") == {"a": 8192, "b": 8192, "c": 0} and not status(a)["differences"]


def all_shards_are_restored_at_new_addresses(processes):
    shards = Shards(processes, archive=True)
    a, b = shards.start("a", "b")
    shard("move", a, "b", "8192-16383")
    b.call("SET", HIGH, "b")
    before_the_move = b.primary.await_archived()
    a.call("SET", LOW, "a")
    shard("move", a, "b", "0-99")
    a.primary.await_archived()
    for old in a, b:
        old.primary.kill()

    new_a, new_b = restore(shards, a, "new-a"), restore(shards, b, "new-b", "--to-lsn", before_the_move)
    for force in (), ("--force",):
        says(shard("confirm", new_a, *force, code=1), "cannot reach shard b", "shard remove --force")
    new_a.call("DW.SHARD", "REPLACE", new_a.addresses)
    says(new_a.ask("DW.SHARD", "CONFIRM", "FORCE"), "b has not answered")
    says(new_a.ask("GET", LOW), "CLUSTERDOWN")
    says(shard("confirm", new_a, new_b), "No shard serves 100 slots (0-99)")
    assert status(new_b)["slots_without_owner"] == "0-99"
    says(shard("rebalance", new_a, code=1), "serves slot 0")
    says(shard("claim", new_a, "a", "100", code=1), "use dabbawal shard move")
    eventually("the claim", lambda: tool("shard", "claim", new_a.addresses, "a"), lambda done: done.returncode == 0)
    assert by_name(new_b, "slots") == {"a": "0-8191", "b": "8192-16383"}
    assert (new_a.call("GET", LOW), new_b.call("GET", HIGH)) == ("a", "b")


def shards_get_new_addresses(processes):
    def move_nodes(round_, *moved):
        for one in moved:
            one.primary.kill()
        for one in moved:
            new = Node(processes, f"{one.name}-{round_}")
            new.dir = one.primary.dir
            one.nodes = [new.start()]

    shards = Shards(processes)
    a, b, c = shards.start("a", "b", "c")
    shard("move", a, "b", "8192-16383")
    b.call("SET", HIGH, "v")
    move_nodes(1, b, c)  # both still reach `a`, and tell it
    shards.await_agreement()

    move_nodes(2, a, b, c)
    says(shard("status", a), "a: waiting", "dabbawal shard confirm")
    shard("confirm", a, b, c, "--dry-run")
    assert by_name(a, "state")["c"] == "unreachable"
    says(shard("confirm", a, b), "cannot reach shard c", "Shard a is confirmed, but is still waiting")
    assert by_name(a, "primary") == {"a": a.addresses, "b": b.addresses, "c": None}
    shard("confirm", c, a)
    shards.await_agreement()
    with shards.client() as client:
        assert client.call("GET", HIGH) == "v"


def a_restored_plan_does_not_prevent_a_claim(processes):
    shards = Shards(processes, archive=True)
    a, b = shards.start("a", "b")
    a.call("MSET", *(word for n in range(100) for word in (f"{HIGH}{n}", "x" * 1000)))
    shard("move", a, "b", "8192-16383", "--rate", "1k", "--no-wait")
    during_the_move = b.primary.await_archived()
    shard("move", a, "b", "8192-16383", "--rate", "0")
    b.primary.kill()
    new = restore(shards, b, "new", "--to-lsn", during_the_move)
    says(shard("confirm", new), "No shard serves 8192 slots")
    a.await_status("the cleanup", lambda status: not status["garbage_slots"])
    new.await_status("the end of the restored attempt", lambda status: not status["importing_slots"])
    says(shard("claim", a, "a"), "Cancel the move of 8192 slots (8192-16383) to b")
    assert by_name(a, "slot_count") == {"a": 16384, "b": 0} and not by_name(a, "planned_slots")["b"]


def an_interrupted_add_cannot_take_a_used_name(processes):
    shards = Shards(processes)
    (a,) = shards.start("a")
    first, second = shards.cluster("first"), shards.cluster("second")
    for one in first, second:  # the first step of `shard add`
        one.call("DW.SHARD", "JOIN", "b", one.addresses, a.map())
    b, rival = sorted((first, second), key=lambda one: one.primary.status()["cluster_id"])  # the higher id wins a tie
    shard("add", a, "b", b, "--timeout", "1m")
    shard("move", a, "b", "8192-16383")
    b.call("SET", HIGH, "v")
    says(shard("add", a, "b", rival, code=1), f"a shard b already, at {b.addresses}", f"shard leave {rival.addresses} --force")
    assert by_name(a, "primary")["b"] == b.addresses and b.call("GET", HIGH) == "v"


def a_change_names_the_remedy_for_a_missing_voter(processes):
    shards = Shards(processes)
    (a,) = shards.start("a")
    b = shards.add("b", "--mode", "async", nodes=2)
    b.followers[0].kill()
    says(shard("move", a, "b", "0-99", code=1), "start or remove them", "run this command again")


def the_status_names_the_remedy_for_a_hand_over_that_waits(processes):
    shards = Shards(processes)
    (a,) = shards.start("a")
    b = shards.add("b", "--mode", "async", nodes=2)
    shard("move", a, "b", "0-99")
    shards.await_cleanup()
    b.followers[0].kill()
    shard("move", a, "a", "0-99", "--no-wait")
    eventually("the advice", lambda: shard("status", a), lambda said: "start or remove their nodes that are down" in said)


def a_move_asks_an_unreachable_third_shard_only_once(processes):
    """Each question to a frozen node takes seconds."""
    a, _, c = Shards(processes).start("a", "b", "c")
    port, questions = c.primary.resp, []
    c.primary.kill()

    class Question(socketserver.BaseRequestHandler):
        def handle(self):
            with contextlib.suppress(OSError):
                questions.append(self.request.recv(1000))

    socketserver.ThreadingTCPServer.allow_reuse_address = True
    with socketserver.ThreadingTCPServer((HOST, port), Question) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        said = shard("move", a, "b", "0-99")
        server.shutdown()
    assert sum(b"INFO" in question for question in questions) == 1, questions
    says(said, "Moved 100 slots", "cannot reach shard c")


def the_status_says_when_it_knows_no_slots(processes):
    (a,) = Shards(processes).start("a", nodes=2)
    follower = a.followers[0]
    follower.await_lsn("applied_lsn", a.primary.status()["commit_lsn"])
    a.primary.kill()
    said = shard("status", follower.address)
    says(said, "a: unreachable, slots unknown", "dabbawal doctor")
    assert "shard confirm" not in said


def a_forced_promotion_needs_a_confirmation(processes):
    shards = Shards(processes)
    (a,) = shards.start("a", nodes=3)
    a.call("SET", LOW, "v")
    old, survivor, other = a.nodes
    survivor.await_lsn("applied_lsn", old.status()["commit_lsn"])
    other.kill()
    old.kill()
    says(dabbawal("promote", survivor.address, "--force"), f"dabbawal shard confirm {survivor.address}")
    assert by_name(survivor.address, "state") == {"a": "unconfirmed"}
    a.rejoin(other)  # sync mode needs a follower
    shard("confirm", survivor.address, "--alone")
    assert survivor.call("GET", LOW) == "v"


def a_lost_shard_is_removed_by_force(processes):
    shards = Shards(processes)
    a, c = shards.start("a", "c")
    b = shards.add("b", "--archive", shards.archive_url("b"), "--archive-interval", "1m")  # so `a` keeps its copy
    a.call("SET", HIGH, "kept")
    shard("move", a, "b", "8192-16383")
    b.call("SET", HIGH, "lost")
    says(shard("status", a), "keeping the keys of 8192 slots")
    b.primary.kill()
    assert by_name(a, "state")["b"] == "unreachable" and not status(a)["slots_without_owner"]
    says(shard("remove", a, "b", code=1), "--force")
    for force in (), ("--force",):
        says(shard("claim", a, "a", "9000", *force, code=1), "cannot reach shard b")
    says(a.ask("DW.SHARD", "CLAIM", "9000", "FORCE", c.map()), "b has not answered")
    await_missed(b, a, c)
    says(shard("remove", a, "b", "--force", "--dry-run"), "8192 slots (8192-16383)")
    assert not status(a)["removed"]
    shard("remove", a, "b", "--force")
    says(a.ask("GET", HIGH), "CLUSTERDOWN", "has been removed")
    assert status(c)["removed"] == ["b"] and status(c)["slots_without_owner"] == "8192-16383"
    says(shard("claim", a, "c", "9000", code=1), "shard a has kept the keys")
    says(shard("claim", a, "c"), "Shard a has kept the keys of 8192 slots", "no slot to claim")
    says(shard("claim", c, "a"), "with the keys that it has kept")
    assert by_name(c, "slot_count") == {"a": 16384, "c": 0} and a.call("GET", HIGH) == "kept"
    says(shard("remove", a, "b", "--force"), "which has no slots")

    b.primary.start()
    assert b.ask("GET", HIGH) != "lost"
    says(shard("confirm", b, code=1), "has been removed")
    shard("leave", b, "--force")
    assert b.call("GET", HIGH) == "lost"


def a_shard_with_a_running_node_is_not_removed_by_force(processes):
    shards = Shards(processes)
    (a,) = shards.start("a")
    b = shards.add("b", nodes=2)
    shard("move", a, "b", "8192-16383")
    primary, follower = b.nodes
    b.call("SET", HIGH, "old")
    primary.kill()
    await_missed(b, a)
    says(shard("remove", a, "b", "--force", code=1), f"still runs at {follower.address}")
    follower.kill()
    shard("remove", a, "b", "--force")
    shard("claim", a, "a")

    # A follower cannot commit what it learns, and `a` answers only after the follower has begun to start.
    a.primary.freeze()
    thaw = threading.Timer(1, a.primary.thaw)
    thaw.start()
    follower.start()
    with follower.connect() as client:
        client.call("READONLY")
        says(client.ask("GET", HIGH), "CLUSTERDOWN")
    thaw.join()

    # Nor can a primary without its follower.
    follower.kill()
    primary.start()
    for command in "confirm", "leave":
        says(shard(command, primary.address, code=1), "has been removed", f"shard leave {primary.address} --force")


def the_only_shard_that_is_left_is_restored(processes):
    shards = Shards(processes, archive=True)
    a, b = shards.start("a", "b")
    shard("move", a, "b", "8192-16383")
    a.call("SET", LOW, "v")
    a.primary.await_archived()
    for old in a, b:
        old.primary.kill()
    new = restore(shards, a, "new")
    await_missed(b, new)
    shard("remove", new, "b", "--force")
    says(shard("confirm", new, "--alone"), "No shard serves 8192 slots")
    eventually("the claim", lambda: tool("shard", "claim", new.addresses, "a"), lambda done: done.returncode == 0)
    assert new.call("GET", LOW) == "v" and new.call("SET", HIGH, "v") == "OK"

    b.primary.start()  # it knows only the old address of `a`
    b.await_status("the news of its removal", lambda status: status["removed"])
    new.primary.kill()
    b.primary.stop().start()
    assert b.ask("SET", HIGH, "lost") == f"MOVED 15495 {new.addresses}"


play(init_reports_and_refuses, shards_grow_and_shrink, logins_and_settings_reach_all_shards, a_restored_shard_replaces_the_running_one,
     all_shards_are_restored_at_new_addresses, a_forced_promotion_needs_a_confirmation, a_lost_shard_is_removed_by_force,
     shards_get_new_addresses, a_restored_plan_does_not_prevent_a_claim, an_interrupted_add_cannot_take_a_used_name,
     a_change_names_the_remedy_for_a_missing_voter, a_shard_with_a_running_node_is_not_removed_by_force,
     the_only_shard_that_is_left_is_restored, commands_for_a_copy_leave_the_original_alone, a_running_follower_prevents_a_confirmation,
     a_frozen_node_counts_as_running, a_shard_is_restored_to_a_time_before_the_others,
     a_host_that_drops_connections_needs_force, the_first_user_comes_with_advice_for_the_shards,
     a_move_asks_an_unreachable_third_shard_only_once, the_status_says_when_it_knows_no_slots, the_status_names_the_remedy_for_a_hand_over_that_waits)
