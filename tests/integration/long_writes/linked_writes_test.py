"""Tests large writes to linked keys.   usage: linked_writes_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan tsan coverage seconds=120

import concurrent.futures
import contextlib
import random
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
sys.path.insert(0, f"{sys.argv[1]}/tests/integration/erasure")
import clock
from markers import Markers, await_complete, deliver, erase, erasures, pass_tolerance, pull, start_named
from nodes import dabbawal
from processes import await_
from scenes import has_lua, not_under_tsan, play, says

MANY = [f"{i:05}".ljust(60, ".") for i in range(3000)]  # too many for the leader, in the source and in the puller


def link(here, there):
    start_named(*(node.start("--ack-timeout", "60s") for node in (here, there)))
    for node in (here, there):
        for rule in ("set", "hash", "counter", "bounded"):
            dabbawal("merge", "set", node.resp, rule, rule)
        dabbawal("merge", "set", node.resp, "home", f"home:{here.name}")
    pull(here, there)
    pull(there, here)


def set_links(verb, here, there):
    dabbawal("link", verb, here.resp, there.name)
    dabbawal("link", verb, there.resp, here.name)


def long_writes(node):
    return node.redis.info("stats")["dw_long_writes"]


def pairs(value, prefix=""):
    return [word for name in MANY for word in (prefix + name, value)]


def each_kind_of_large_write_moves_to_a_worker_in_both_clusters(here, there):
    def moves(*command):
        before = long_writes(here), long_writes(there)
        here.call(*command)
        deliver(here, there)
        assert long_writes(here) > before[0] and long_writes(there) > before[1], command[0]

    link(here, there)
    moves("SADD", "set", *MANY)
    moves("RENAME", "set", "set 2")
    assert sorted(there.call("SMEMBERS", "set 2")) == MANY and not there.call("EXISTS", "set")
    moves("DEL", "set 2")
    moves("MSET", *pairs("first"))
    here.call("SET", MANY[0], "second")  # wins only if the large write's record has its real LSN
    deliver(here, there)
    assert there.call("MGET", *MANY) == ["second"] + ["first"] * 2999 and not there.call("EXISTS", "set 2")
    says(here.ask("MSET", *pairs("refused"), "counter", "text"), "must be an integer")
    moves("FLUSHDB")
    assert there.call("DBSIZE") == 1
    moves("HSET", "hash", *pairs("erased"))
    erase(here, "--prefix", "hash")
    await_complete(here)
    assert not there.call("EXISTS", "hash")


def large_writes_conflict_and_add_up_as_small_ones_do(here, there):
    link(here, there)
    set_links("pause", here, there)
    here.call("INCRBY", "bounded", 1000)
    here.pipeline("MULTI", ("HSET", "hash", *pairs("here")), "INCRBY counter 2", "DECR bounded", "EXEC")
    there.pipeline("MULTI", ("HSET", "hash", *pairs("there")), "INCRBY counter 3", "EXEC")
    here.restart()  # the link's first write then also changes the progress
    set_links("resume", here, there)
    deliver(here, there)
    deliver(there, here)
    for node in (here, there):
        assert node.pipeline("HVALS hash", "MGET counter bounded") == [["there"] * 3000, ["5", "999"]]
        assert node.status()["multi_primary"]["conflicts"] == 3000


def a_flush_waits_for_the_worker_of_a_link(here, there, follower):
    """The worker keeps its lock on the set while it waits for a script in another database.

    It waits only for a script that is younger than itself, so a frozen follower holds it up until the script runs."""
    if not has_lua():
        return
    link(here, there)
    follower.start("--primary", there.listen)
    there.await_followers(1, counting=False)
    here.call("SADD", "set", "flushed")
    deliver(here, there)
    follower.freeze()
    with there.connect() as earlier, there.connect() as script, there.connect() as probe, there.connect() as flusher:
        earlier.send("DW.MODE SYNC 1", "SELECT 2", "SET earlier 1")
        await_("the earlier write", lambda: "earlier" in dabbawal("wal", "dump", there.dir, code=None))
        before = long_writes(there)
        here.pipeline("MULTI", ("SADD", "set", *MANY), "SELECT 1", "SET held 1", "EXEC")
        await_("the worker", lambda: long_writes(there) > before)
        slowly = "redis.call('GET', 'held') for i = 1, 2000000 do end redis.log(redis.LOG_WARNING, 'the script runs') while true do end"
        script.send("SELECT 1", ("EVAL", slowly, 0))
        there.await_log("the script runs")
        follower.thaw()
        probe.call("DW.MODE", "ASYNC", "TIMEOUT", 1)
        await_("the worker's lock", lambda: "long command" in str(probe.ask("SADD", "set", "flushed")))
        flusher.send("FLUSHDB")
        await_("the flush to arrive", lambda: "cmd=flushdb" in there.call("CLIENT", "LIST"))
        there.call("SCRIPT", "KILL")
        assert flusher.reply() == "OK"
    deliver(here, there)
    assert not there.call("EXISTS", "set")


@not_under_tsan
def many_large_transactions_take_turns(here, there):
    start_named(here.start("--ack-timeout", "120s"), there)
    pull(here, there)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(here.connect()) for _ in range(14)]
        for number, client in enumerate(clients):
            client.pipeline("MULTI", ("MSET", *pairs("." * 400, str(number))))
        for client in clients:
            client.send("EXEC")
        assert [client.reply() for client in clients] == [["OK"]] * len(clients)


@not_under_tsan
def pipelined_commands_are_not_merged_into_a_commit_that_is_too_large(here, there):
    key = "set".ljust(10000, ".")  # each record repeats it
    link(here, there)
    set_links("pause", here, there)
    with here.connect() as client:
        here.freeze()  # the server then reads both commands at once
        client.send(("SADD", key, *range(1700)), ("SADD", key, *range(1700, 3400)))
        here.thaw()
        assert [client.reply(), client.reply()] == [1700, 1700]


@not_under_tsan
def an_erasure_removes_a_set_whose_records_exceed_a_commit(here, there):
    key = "set".ljust(30000, ".")  # each record repeats it
    link(here, there)
    set_links("pause", here, there)
    here.pipeline(("SADD", key, *range(600)), ("SADD", key, *range(600, 1200)))
    says(here.ask("DEL", key), "in parts")
    erase(here, key)
    assert not here.call("EXISTS", key)


@clock.controlled()
def a_large_prepared_transaction_is_checked_and_committed_on_a_worker(here, there):
    def prepare(*more):
        with here.connect() as client:
            client.pipeline("MULTI", ("MSET", *pairs("prepared", "home"), *more))
            return client.ask("DW.PREPARE", txn, "ACCEPTRISK")

    link(here, there)
    txn = here.call("DW.TOKEN")
    says(prepare("counter", 1), "NOTHOME")
    assert prepare() == ["OK"]
    assert long_writes(here) and not here.call("EXISTS", f"home{MANY[0]}")
    with contextlib.ExitStack() as stack:
        *scripts, first, second = (stack.enter_context(here.connect()) for _ in range(6))
        other = here.call("DW.TOKEN")
        second.pipeline("MULTI", ("MSET", *pairs(1, "home 2")), ("DW.PREPARE", other, "ACCEPTRISK"))
        before = long_writes(here) + len(scripts)
        stack.enter_context(clock.slowed(10))  # the scripts must not time out on a busy machine
        for client in scripts:
            client.send(("EVAL", "redis.call('DEL', ARGV[1]) while true do end", 0, id(client)))
        await_("four busy workers", lambda: long_writes(here) == before)
        second.send(("DW.COMMIT", other, "ACCEPTRISK"))
        first.pipeline(("DW.COMMIT", txn, "ACCEPTRISK"), ("SET", f"home{MANY[0]}", "later"), ("DW.COMMIT", txn, "ACCEPTRISK"))
        assert second.reply() == "OK" and here.call("SCRIPT", "KILL") == "OK"
    deliver(here, there)
    assert long_writes(here) > before
    assert there.call("MGET", *(f"home{name}" for name in MANY)) == ["later"] + ["prepared"] * 2999


@clock.controlled()
def a_worker_drops_the_erased_values_that_a_link_brings(here, there):
    m = Markers()
    link(here, there)
    set_links("pause", here, there)
    there.pipeline("MULTI", ("MSET", *pairs(m["value"], "c:"), "other", 1), "INCR counter", "EXEC")
    pass_tolerance()
    erase(here, "--prefix", "c")
    before = long_writes(here)
    dabbawal("link", "resume", here.resp, there.name)
    deliver(there, here)
    assert long_writes(here) > before and here.call("GET", "other") == "1" and not m.find(here.dir)
    assert erasures(here)[0]["kept_keys"] == 1  # the counter
    dabbawal("link", "resume", there.resp, here.name)
    await_complete(here)
    assert not there.call("KEYS", "c:*")


def large_and_small_writes_of_two_clusters_converge(here, there):
    def write(node, seed):
        rng, added = random.Random(seed), 0
        for _ in range(3):
            key = f"set {rng.randrange(2)}"
            large = rng.choice([("SADD", key, *MANY), ("SADD", key, *MANY), ("SPOP", key, 2500), ("DEL", key)])
            node.pipeline("MULTI", large, "INCR counter", "EXEC", ("MSET", *pairs(seed)))
            added += 1
            for name in rng.sample(MANY, 10):
                node.pipeline((rng.choice(("SADD", "SREM")), key, name), ("SET", name, "small"), "INCR counter")
                added += 1
        return added

    def data(node):
        return [sorted(node.call("SMEMBERS", f"set {i}")) for i in range(2)], node.call("MGET", "counter", *MANY)

    link(here, there)
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        total = sum(pool.map(write, (here, there) * 2, range(4)))
    deliver(here, there)
    deliver(there, here)
    assert data(here) == data(there) and here.call("GET", "counter") == str(total)


play(pipelined_commands_are_not_merged_into_a_commit_that_is_too_large,
     a_large_prepared_transaction_is_checked_and_committed_on_a_worker, a_worker_drops_the_erased_values_that_a_link_brings,
     each_kind_of_large_write_moves_to_a_worker_in_both_clusters, large_writes_conflict_and_add_up_as_small_ones_do,
     large_and_small_writes_of_two_clusters_converge, a_flush_waits_for_the_worker_of_a_link, many_large_transactions_take_turns,
     an_erasure_removes_a_set_whose_records_exceed_a_commit)
