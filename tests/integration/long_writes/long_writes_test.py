"""Tests commands and scripts that take long.   usage: long_writes_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan tsan coverage lua seconds=80

import concurrent.futures
import contextlib
import json
import pathlib
import random
import select
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
sys.path.insert(0, f"{sys.argv[1]}/tests/integration/erasure")
import clock
from markers import Markers, await_complete, erase, pull, start_named
from nodes import Refused, Router, dabbawal, peers
from processes import await_
from replays import diverge, replay_without_tokens
from scenes import FOREVER, SPIN, lock, not_under_tsan, play, says, time_out_at_lock

FIELDS = {f"field {i}": f"{i:04}" * 2500 for i in range(500)}  # a copy takes several commits


def info(node, name):
    return int(node.redis.info("stats")[name])


def kill(node, client):
    assert node.call("SCRIPT", "KILL") == "OK"
    says(error_of(client), "SCRIPT KILL")


def error_of(client):
    try:
        return f"no error: {client.reply()}"
    except Refused as error:
        return str(error)


def times_out(node, *words):
    """Returns the error."""
    with node.connect() as client:
        client.call("DW.MODE", "ASYNC", "TIMEOUT", 30)
        return str(time_out_at_lock(node, client.ask, *words))


def fill(node, key="large"):
    node.redis.hset(key, mapping=FIELDS)
    return node


def has_all_fields(node, key):
    return {name.decode(): value.decode() for name, value in node.redis.hgetall(key).items()} == FIELDS


@clock.controlled()
def an_endless_script_holds_up_only_its_keys(node):
    node.start().pipeline("SET read 1", "RPUSH list a")
    with lock(node, "redis.call('GET', 'read') redis.call('RPUSH', 'list', 'b')") as script, node.connect() as waiting:
        script.send("SET later 1")
        assert node.pipeline("INCR other", "GET later", "LRANGE list 0 -1") == [1, None, ["a"]]
        for command in ("SET read 2", "LPOP list", "BLPOP list 1", "RENAME other list", "FLUSHALL"):
            says(times_out(node, *command.split()), "nothing was written", "long command or script")
        waiting.send("RPUSH list c")
        kill(node, script)
        assert (script.reply(), waiting.reply()) == ("OK", 2)
    assert node.call("LRANGE", "list", 0, -1) == ["a", "c"]


@clock.controlled()
def a_script_that_lists_keys_locks_its_database(node):
    node.start().pipeline(("SET", "k", 1), *(("SET", i, 1) for i in range(5000)))
    assert node.call("EVAL", "redis.call('DEL', 'k') return #redis.call('KEYS', '*')", 0) == 5000 and info(node, "dw_long_writes") == 1
    with lock(node, "redis.call('SCAN', 0)") as script:
        says(times_out(node, "SET", "new", 1), "long command or script")
        assert node.pipeline("SELECT 1", "SET new 1") == ["OK", "OK"]
        kill(node, script)


def a_read_only_script_in_a_pipeline_holds_up_nobody(node):
    with node.start().connect() as client:
        client.send("SET a 1", ("EVAL_RO", FOREVER, 0), "SET b 1")
        await_("the script", lambda: info(node, "dw_long_writes_running"))
        assert client.reply() == "OK" and node.call("SET", "c", 1) == "OK"
        kill(node, client)
        assert client.reply() == "OK"


def long_and_short_transfers_keep_the_total(node):
    """Each script reads before its slow part and writes after it, so any write in between would be lost."""
    move = "local a = redis.call('GET', KEYS[1]) %s local b = redis.call('GET', KEYS[2]) redis.call('MSET', KEYS[1], a - 1, KEYS[2], b + 1)"
    accounts = [f"account:{i}" for i in range(4)]

    def transfer(seed):
        rng, net = random.Random(seed), dict.fromkeys(accounts, 0)
        with node.connect() as client:
            for _ in range(25):
                source, target = rng.sample(accounts, 2)
                client.pipeline(*rng.choice((
                    [("EVAL", move % SPIN, 2, source, target)], [("DW.ONCE", client.call("DW.TOKEN"), "EVAL", move % SPIN, 2, source, target)] * 2,
                    [("EVAL", move % "", 2, source, target)], [("DECR", source), ("INCR", target)])))
                net[source], net[target] = net[source] - 1, net[target] + 1
        return net

    node.start("--ack-timeout", "60s").redis.mset(dict.fromkeys(accounts, 0))
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        nets = list(pool.map(transfer, range(6)))
    assert [int(value) for value in node.call("MGET", *accounts)] == [sum(net[account] for net in nets) for account in accounts]
    assert info(node, "dw_long_writes") > 30 and node.metric("long_writes_total")[0] > 30


def a_watched_key_that_changes_meanwhile_aborts_the_transaction(node):
    with lock(node.start("--ack-timeout", "60s"), "redis.call('GET', 'k')") as script, node.connect() as client:
        client.pipeline("WATCH watched", "MULTI", ("EVAL", f"{SPIN} return redis.call('INCR', 'k')", 0))
        client.send("EXEC")
        await_("the transaction to start again", lambda: info(node, "dw_long_write_restarts"))
        node.set("watched", 1)
        kill(node, script)
        assert client.reply() is None and node.call("GET", "k") is None


@clock.controlled()
def long_writes_and_prepared_transactions_wait_for_each_other(node):
    increment = ("EVAL", f"local n = redis.call('GET', 'read') {SPIN} return redis.call('INCRBY', 'k', n)", 0)
    txn = node.start("--ack-timeout", "60s").pipeline("SET read 1", "DW.TOKEN")[1]
    node.pipeline("MULTI", increment, ("DW.PREPARE", txn, "ACCEPTRISK"))
    says(times_out(node, "SET", "read", 2), txn)
    with node.connect() as client:
        client.send(increment)
        await_("the script to start again", lambda: info(node, "dw_long_write_restarts"))
        node.call("DW.COMMIT", txn)
        assert client.reply() == 2
    with lock(node, "redis.call('GET', 'k')") as script, node.connect() as client:
        client.pipeline("DW.MODE ASYNC TIMEOUT 1000", "MULTI", "INCR k")
        says(client.ask("DW.PREPARE", node.call("DW.TOKEN"), "ACCEPTRISK"), "nothing was written")
        kill(node, script)


def a_pipelined_commit_waits_for_its_long_prepare(node):
    txn = node.start().pipeline("SET k 1 EX 1000", "DW.TOKEN")[1]
    node.pipeline("MULTI", ("EVAL", f"{SPIN} return redis.call('INCR', 'k')", 0), ("DW.PREPARE", txn, "ACCEPTRISK"), ("DW.COMMIT", txn))
    assert node.call("GET", "k") == "2"


def a_long_prepare_does_not_wait_for_a_later_one(node):
    earlier, later = sorted(node.start().pipeline("DW.TOKEN", "DW.TOKEN"))
    node.pipeline("MULTI", "GET shared", "SET k 1", ("DW.PREPARE", later, "ACCEPTRISK"))
    for key, result in (("k", "began later"), ("shared", "[None]")):
        with node.connect() as client:
            client.pipeline("MULTI", ("EVAL", f"{SPIN} return redis.call('GET', '{key}')", 0))
            says(str(client.ask("DW.PREPARE", earlier if key == "k" else node.call("DW.TOKEN"), "ACCEPTRISK")), result)


def a_key_that_expires_meanwhile_is_not_renewed(node):
    """The loops take several times as long as the key lives."""
    renew = f"local held = redis.call('GET', 'lease') {SPIN * 10} return held and redis.call('PERSIST', 'lease')"
    with node.start().connect() as client:
        client.send("SET lease me PX 20", ("EVAL", renew, 0))
        assert (client.reply(), client.reply(), node.call("GET", "lease")) == ("OK", None, None)


def a_script_ends_and_revives_no_key_although_keys_expire_all_the_time(node):
    """The attempt that commits must count the keys that expire during it as missing, and wait for that.

    The keys expire at growing intervals for a minute, because a slow machine has later and longer attempts."""
    renew = f"local kept = {{}} for i = 1, 3000 do kept[i] = redis.call('PERSIST', i) end {SPIN * 5} redis.call('SET', 'at', 1, 'PX', 10^9) return kept"
    began_ms = int(node.start().call("TIME")[0]) * 1000
    expires_ms = [began_ms + i + i * i // 150 for i in range(3001)]
    node.pipeline(*(("SET", i, 1, "PXAT", expires_ms[i]) for i in range(1, 3001)))
    kept = node.call("EVAL", renew, 0)
    changes = [json.loads(line) for line in dabbawal("feed", node.resp, "--no-follow", "--from", 0).splitlines() if '"at"' in line]
    attempt_ms, committed_ms = changes[0]["expires_ms"] - 10**9, changes[0]["time_ms"]
    last_missing_ms = expires_ms[kept.count(0)]
    assert info(node, "dw_long_write_restarts") and kept == sorted(kept)
    assert attempt_ms < last_missing_ms < committed_ms, (attempt_ms, last_missing_ms, committed_ms)


def a_blocking_command_moves_to_a_worker_and_keeps_its_turn(node):
    node.start().pipeline(*(("RPUSH", key, *range(20000)) for key in ("first", "second")))
    before = info(node, "dw_long_writes")
    assert node.call("BLMPOP", 0, 1, "first", "LEFT", "COUNT", 19999)[1] == [str(i) for i in range(19999)]
    assert info(node, "dw_long_writes") == before + 1
    with node.connect() as first, node.connect() as second, node.connect() as third:
        for number, (client, count) in enumerate(((first, 19998), (second, 1), (third, 1)), 1):
            client.send(f"BLMPOP 0 2 other later LEFT COUNT {count}")
            await_("the client to wait", lambda: node.redis.info("clients")["blocked_clients"] == number)  # noqa: B023
        assert node.pipeline("SET other string", "RENAME second later", "LPOP later")[-1] is None
        assert first.reply()[1] + second.reply()[1] + third.reply()[1] == [str(i) for i in range(20000)]
    assert info(node, "dw_long_writes") > before + 1


def a_woken_long_command_waits_for_a_free_worker(node):
    node.start().call("RPUSH", "source", *range(200000))
    with contextlib.ExitStack() as stack:
        first, second = (stack.enter_context(node.connect()) for _ in range(2))
        for number, (client, count) in enumerate(((first, 199999), (second, 1)), 1):
            client.send(f"BLMPOP 0 1 jobs LEFT COUNT {count}")
            await_("the client to wait", lambda: node.redis.info("clients")["blocked_clients"] == number)  # noqa: B023
        scripts = [stack.enter_context(lock(node, f"redis.call('INCR', {i})")) for i in range(4)]
        node.call("RENAME", "source", "jobs")
        assert node.call("RPUSH", "jobs", "last") == 200001
        kill(node, scripts[0])
        assert len(first.reply()[1]) == 199999 and second.reply() == ["jobs", ["199999"]]


def busy_workers_do_not_stop_a_link(here, there):
    start_named(here.start("--script-timeout", "60s"), there)
    pull(here, there)
    with contextlib.ExitStack() as stack:
        scripts = [stack.enter_context(lock(here, f"redis.call('SET', {i}, 1)")) for i in range(4)]
        there.set("large", "." * 300_000)
        await_("the link", lambda: here.call("EXISTS", "large"))
        kill(here, scripts[0])


def a_woken_command_whose_key_expires_on_the_worker_takes_another_key(node):
    node.start().call("RPUSH", "large", *range(50000))
    with node.connect() as client:
        client.send("BLMPOP 0 2 a b LEFT COUNT 45000")
        await_("the client to wait", lambda: node.redis.info("clients")["blocked_clients"])
        node.pipeline("MULTI", "RENAME large a", "PEXPIRE a 2", "RPUSH b x", "EXEC")
        assert client.reply() == ["b", ["x"]]


@clock.controlled()
def the_next_waiter_is_served_if_a_woken_long_command_fails(primary, follower):
    """The worker waits until the push is applied, which takes longer than its timeout."""
    primary.start("--mode", "sync", "--ack-timeout", "10m", "--peer-timeout", "10m")
    follower.start("--primary", primary.listen, "--peer-timeout", "10m")
    primary.await_followers(1)
    primary.call("RPUSH", "source", *range(20000))
    with primary.connect() as first, primary.connect() as second, primary.connect() as pusher:
        first.send("DW.MODE SYNC 1 TIMEOUT 20000", "BLMPOP 0 1 jobs LEFT COUNT 20000").reply()
        await_("the first client to wait", lambda: primary.redis.info("clients")["blocked_clients"] == 1)
        second.send("BLPOP jobs 0")
        await_("the second client to wait", lambda: primary.redis.info("clients")["blocked_clients"] == 2)
        follower.freeze()
        before = info(primary, "dw_long_writes")
        pusher.send("RENAME source jobs")
        await_("the worker", lambda: info(primary, "dw_long_writes") > before)
        while not select.select([first.socket], [], [], 0.05)[0]:  # the node does not show when the worker's timeout begins
            clock.skip(2)
        says(error_of(first), "nothing was written", "an earlier write that this one depends on")
        follower.thaw()
        assert second.reply() == ["jobs", "0"] and primary.call("LLEN", "jobs") == 19999


def a_blocking_command_waits_if_its_worker_finds_nothing(node):
    """A prepared transaction deletes the list while the worker waits for its lock."""
    node.start("--ack-timeout", "60s").call("RPUSH", "l", *range(20000))
    txn = node.call("DW.TOKEN")
    node.pipeline("MULTI", "DEL l", ("DW.PREPARE", txn, "ACCEPTRISK"))
    with node.connect() as client:
        client.send("BLMPOP 0 1 l LEFT COUNT 19999")
        await_("the worker to start again", lambda: info(node, "dw_long_write_restarts"))
        node.call("DW.COMMIT", txn)
        await_("the client to wait", lambda: node.redis.info("clients")["blocked_clients"])
        node.call("RPUSH", "l", "new")
        assert client.reply() == ["l", ["new"]]


def a_guarded_write_is_checked_again_after_its_worker(node):
    node.start("--ack-timeout", "60s").call("RPUSH", "customer", *range(120000))  # far more than the log leader pops in its 2 ms
    erase(node, "enables the feature")
    mark, before = node.call("DW.ERASUREMARK"), info(node, "dw_long_writes")
    assert len(node.call("DW.UNLESSERASED", mark, "LPOP", "customer", 60000)) == 60000 and info(node, "dw_long_writes") == before + 1
    with lock(node, "redis.call('GET', 'target')") as script, node.connect() as client:
        client.send(("DW.UNLESSERASED", mark, "SORT", "customer", "STORE", "target"))
        await_("the worker to start again", lambda: info(node, "dw_long_write_restarts"))
        erase(node, "customer")
        kill(node, script)
        says(error_of(client), "ERASED")


def tokens_are_recorded_however_long_that_takes(node):
    tokens = node.start().pipeline(*["DW.TOKEN"] * 1000)
    node.call("DW.REPLAYED", *tokens[::2])
    assert node.restart().call("DW.REPLAYED", *tokens) == 500


def a_part_in_doubt_follows_the_default_mode(primary, follower):
    primary.start("--mode", "sync", "--ack-timeout", "60s")
    follower.start("--primary", primary.listen)
    primary.await_followers(1)
    fill(primary).call("CONFIG", "SET", "ack-timeout", "300ms")
    follower.freeze()
    says(primary.ask("COPY", "large", "copy"), "nothing was written")
    primary.call("CONFIG", "SET", "mode", "async", "ack-timeout", "60s")
    assert primary.pipeline("SET other 1", "EXISTS copy") == ["OK", 0]
    follower.kill()


def a_long_script_increments_a_linked_counter(here, there):
    start_named(here, there)
    for node in (here, there):
        dabbawal("merge", "set", node.resp, "count:", "counter")
    pull(here, there)
    pull(there, here)
    there.call("INCRBY", "count:1", 10)
    here.call("EVAL", f"{SPIN} redis.call('INCR', 'count:1') redis.call('INCR', 'count:1')", 0)
    says(here.ask("EVAL", f"{SPIN} return redis.call('INCR', 'plain')", 0), "merge rule")
    await_("the sum", lambda: here.call("GET", "count:1") == there.call("GET", "count:1") == "12")
    assert info(here, "dw_long_writes") >= 2


def a_switchover_ends_a_script_without_effect(old, new):
    old.start("--node-id", 1, *peers(old, new))
    new.start("--node-id", 2, "--primary", old.listen, *peers(old, new))
    old.await_followers(1, counting=False)
    with lock(old, "redis.call('SET', 'k', 1)") as script:
        dabbawal("switchover", old.address, new.address, "--timeout", "30s")
        says(error_of(script), "READONLY")
    await_("the worker to end", lambda: not info(old, "dw_long_writes_running"))  # it outlives the reply
    assert new.call("GET", "k") is None
    with Router(old.processes, new).start().connect() as client:
        assert client.call("EVAL", f"{SPIN} return redis.call('INCR', 'k')", 0) == 1


def large_results_are_whole_on_followers_and_in_the_feed(primary, follower):
    primary.start()
    follower.start("--primary", primary.listen)
    primary.await_followers(1, counting=False)
    members = {f"{i:04}" * 500: i for i in range(1500)}
    primary.pipeline(("ZADD", "z", *(word for name, score in members.items() for word in (score, name))), ("SADD", "s", *members))
    fill(primary)
    for command in ("COPY large copy", "COPY z zcopy", "ZUNIONSTORE zunion 1 z", "SUNIONSTORE s s", "SORT s ALPHA STORE sorted"):
        before = primary.status()["commit_lsn"]
        primary.call(*command.split())
        assert primary.status()["commit_lsn"] > before + 1, command
    primary.pipeline("MULTI", "HDEL copy field", "HSET large extra 1", "COPY large changed", "HDEL changed extra", "EXEC")
    follower.await_lsn("applied_lsn", primary.set("end", 1))
    assert has_all_fields(follower, "copy") and has_all_fields(follower, "changed") and follower.call("LRANGE", "sorted", 0, -1) == list(members)
    assert [follower.call("ZRANK", key, list(members)[700]) for key in ("zcopy", "zunion")] == [700, 700]
    feed = [json.loads(line) for line in dabbawal("feed", follower.resp, "--no-follow", "--from", 0).splitlines() if line.startswith("{")]
    assert {change["field"]: change["value"] for change in feed if change.get("key") == "copy" and "field" in change} == FIELDS


def large_combinations_and_removals_have_the_right_members(node):
    rng = random.Random(58)
    names = [f"{i:05}" * (1 if i % 50 else 60) for i in range(18000)]  # some are stored under their hash
    a, b = (set(rng.sample(names, 12000)) for _ in range(2))
    node.start().pipeline(("SADD", "a", *a), ("SADD", "b", *b))
    for command, expected in (("SUNIONSTORE", a | b), ("SINTERSTORE", a & b), ("SDIFFSTORE", a - b)):
        assert node.call(command, "t", "a", "b") == len(expected) and set(node.call("SMEMBERS", "t")) == expected, command
    assert node.pipeline("MULTI", ("SREM", "a", gone := min(a - b)), "SDIFFSTORE t a b", ("SADD", "a", gone), "EXEC")[-1][1] == len(a - b) - 1
    assert node.call("ZUNIONSTORE", "z", 2, "a", "b", "AGGREGATE", "MAX") == len(members := sorted(a | b))
    node.pipeline("ZREMRANGEBYRANK z 1000 8999", "ZPOPMAX z 3000", "ZPOPMIN z 300")
    members = (members[:1000] + members[9000:])[300:-3000]
    assert node.call("ZRANGE", "z", 0, -1) == members
    assert node.pipeline(*(("ZRANK", "z", name) for name in members[::37])) == list(range(0, len(members), 37))


def the_cleanup_spares_an_unfinished_result_until_it_is_abandoned(node):
    fill(fill(node.start()), "old").set("target", "before")
    with lock(node, "redis.call('COPY', 'large', 'target', 'REPLACE')"):
        node.call("DEL", "old")
        await_("the cleanup", lambda: info(node, "dw_cleanup_collections") and not info(node, "dw_cleanup_active"))
        assert info(node, "dw_cleanup_collections") == 1
        node.kill()
    assert node.start().call("GET", "target") == "before"
    await_("the cleanup", lambda: node.set("written", 1) and info(node, "dw_cleanup_collections") == 1)


def an_erasure_removes_an_abandoned_result(node):
    """The second script keeps the cleanup from knowing that the first one's result is abandoned."""
    markers = Markers()
    node.start().redis.hset("source", mapping={**FIELDS, "a": markers["secret"]})
    with lock(node, "redis.call('GET', 'unrelated')") as script:
        says(node.ask("EVAL", "redis.call('COPY', 'source', 'target') redis.call('SET', '', 1)", 0), "key")
        erasure = erase(node, "source")
        await_("the wait", lambda: "a long command" in dabbawal("erasure", "status", node.resp, erasure))
        kill(node, script)
    await_complete(node)
    assert not markers.find(node.dir)


@not_under_tsan
def a_result_in_a_diverged_file_can_be_replayed_and_erased(old, new):
    markers = Markers()

    def write(node):
        node.redis.hset("customer:source", mapping={"a": markers["secret"], **FIELDS})
        node.call("COPY", "customer:source", "customer:copy")

    file = diverge(old, new, write)
    replay_without_tokens(file, new)
    assert new.redis.hgetall("customer:copy") == new.redis.hgetall("customer:source") != {}
    erase(new, "--prefix", "customer:")
    await_complete(new)
    assert not markers.find(pathlib.Path(old.dir, "diverged"))


@not_under_tsan
def an_erasure_removes_only_an_abandoned_result_from_a_diverged_file(old, new):
    markers = Markers()

    def write(node):
        fill(node).redis.hset("customer", mapping={"a": markers["secret"], **FIELDS})
        says(node.ask("EVAL", "redis.call('COPY', 'customer', 'target') redis.call('SET', '', 1)", 0), "key")
        node.call("COPY", "large", "finished")

    file = diverge(old, new, write)
    erase(new, "customer")
    await_complete(new)
    assert not markers.find(file.parent)
    replay_without_tokens(file, new)
    assert has_all_fields(new, "finished")


def pipelined_pops_share_a_commit(node):
    elements = [f"{i:03}\r\n-NOT an error" for i in range(100)]
    node.start().pipeline(("RPUSH", "l", *elements), ("SADD", "s", *elements), ("ZADD", "z", *(w for e in elements for w in (0, e))))
    for pop, as_element in (("LPOP l", str), ("SPOP s", str), ("ZPOPMIN z", lambda reply: reply[0])):
        before = node.status()["commit_lsn"]
        *popped, one_more, two_more = node.pipeline(*[pop.split()] * 102)
        assert (sorted if pop == "SPOP s" else list)(map(as_element, popped)) == elements and not one_more and not two_more
        assert node.status()["commit_lsn"] < before + 20
    assert node.call("DBSIZE") == 0 == info(node, "total_error_replies")


@clock.controlled()
def short_writes_cannot_make_a_long_transaction_fail(node):
    with node.start().connect() as client:
        client.pipeline("WATCH watched", "MULTI", ("EVAL", f"{SPIN} redis.log(redis.LOG_WARNING, 'moved') redis.call('SET', 'k', 1){FOREVER}", 0))
        client.send("EXEC")
        node.await_log("moved")
        says(times_out(node, "INCR", "watched"), "a long command")
        node.call("SCRIPT", "KILL")
    assert node.call("INCR", "watched") == 1


play(short_writes_cannot_make_a_long_transaction_fail,
     a_woken_long_command_waits_for_a_free_worker, busy_workers_do_not_stop_a_link,
     an_endless_script_holds_up_only_its_keys, a_script_that_lists_keys_locks_its_database, a_read_only_script_in_a_pipeline_holds_up_nobody,
     long_and_short_transfers_keep_the_total, a_watched_key_that_changes_meanwhile_aborts_the_transaction,
     long_writes_and_prepared_transactions_wait_for_each_other, a_long_script_increments_a_linked_counter,
     a_switchover_ends_a_script_without_effect, large_results_are_whole_on_followers_and_in_the_feed,
     the_cleanup_spares_an_unfinished_result_until_it_is_abandoned, an_erasure_removes_an_abandoned_result,
     a_result_in_a_diverged_file_can_be_replayed_and_erased, pipelined_pops_share_a_commit,
     a_pipelined_commit_waits_for_its_long_prepare, a_long_prepare_does_not_wait_for_a_later_one, a_key_that_expires_meanwhile_is_not_renewed,
     tokens_are_recorded_however_long_that_takes, a_part_in_doubt_follows_the_default_mode,
     an_erasure_removes_only_an_abandoned_result_from_a_diverged_file, a_blocking_command_moves_to_a_worker_and_keeps_its_turn,
     a_script_ends_and_revives_no_key_although_keys_expire_all_the_time, a_blocking_command_waits_if_its_worker_finds_nothing,
     a_guarded_write_is_checked_again_after_its_worker, the_next_waiter_is_served_if_a_woken_long_command_fails,
     large_combinations_and_removals_have_the_right_members, a_woken_command_whose_key_expires_on_the_worker_takes_another_key)
