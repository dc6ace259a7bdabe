"""dabbawal-router serves clients that know nothing of shards. Usage: router_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan tsan coverage lua

import concurrent.futures
import hashlib
import sys
import threading

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, Refused, Router, dabbawal
from processes import await_, eventually
from relays import DelayingRelay, Relay
from scenes import play
from shard_cluster import PASSWORD, SLOTS, Shard, Shards, key_in, key_slot

LOW, HIGH = key_in(5), key_in(16000)
KEYS = [f"key:{i:03}" for i in range(200)]


def await_slots(router, **slots):
    eventually("the router to see the shards", lambda: {s["name"]: s["slots"] for s in router.status().get("shards", ()) if s["primary"]}, lambda seen: seen == slots)
    return router


def fill(client):
    assert client.call("MSET", *(word for key in KEYS for word in (key, key))) == "OK"


def scan(client, cursor="0", between=lambda: None):
    found = []
    for _ in range(1000):
        cursor, page = client.call("SCAN", cursor, "MATCH", "key:*", "COUNT", 20)
        found += page
        if cursor == "0":
            return found
        between()
    raise AssertionError("the scan does not end")


def answers(client, *commands):
    """Returns the replies to a pipeline, with the code of each error."""
    client.send(*commands)
    replies = []
    for _ in commands:
        try:
            replies.append(client.reply())
        except Refused as error:
            replies.append(str(error).split()[0])
    return replies


def check_keys(client, a, b):
    fill(client)
    assert a.call("DBSIZE") == sum(key_slot(key) < SLOTS // 2 for key in KEYS) == len(KEYS) - b.call("DBSIZE")
    assert client.call("MGET", *KEYS, "none", KEYS[0]) == [*KEYS, None, KEYS[0]]
    assert client.pipeline(*(("GET", key) for key in KEYS)) == KEYS
    assert sorted(client.call("KEYS", "key:*")) == KEYS == sorted(scan(client))
    assert client.call("DBSIZE") == len(KEYS) and {key_slot(client.call("RANDOMKEY")) < SLOTS // 2 for _ in range(40)} == {True, False}
    assert client.call("EXISTS", *KEYS, KEYS[0], "none") == len(KEYS) + 1 == client.call("TOUCH", *KEYS) + 1
    assert client.call("DEL", *KEYS[:50]) == 50 == client.call("UNLINK", *KEYS[:100])
    assert answers(client, ("WAIT", 0, 0), ("FLUSHALL",), ("DBSIZE",), ("RANDOMKEY",), ("SCAN", 12345), ("SCAN", "x")) == [0, "OK", 0, None, "ERR", "ERR"]


def check_transactions(client, other):
    near = f"{{{HIGH}}}near"
    assert answers(client, ("MULTI",), ("SET", HIGH, 1), ("MULTI",), ("INCR", near), ("EXEC",)) == ["OK", "QUEUED", "ERR", "QUEUED", ["OK", 1]]
    assert answers(client, ("MULTI",), ("INCR", HIGH), ("INCR", LOW), ("EXEC",))[-1] == "CROSSSLOT"
    for bad, code in (("MGET", LOW, HIGH), "CROSSSLOT"), (("FLUSHALL",), "ERR"), (("GET",), "ERR"), (("NOSUCH",), "ERR"):
        assert answers(client, ("MULTI",), ("INCR", HIGH), bad, ("EXEC",))[2:] == [code, "EXECABORT"]
    increment = ("MULTI",), ("INCR", HIGH), ("EXEC",)
    assert answers(client, ("WATCH", LOW), *increment)[-1] == "CROSSSLOT"
    assert answers(client, ("WATCH", HIGH), ("WATCH", LOW), *increment) == ["OK", "CROSSSLOT", "OK", "QUEUED", "EXECABORT"]
    for ending, result in ((), None), ((("UNWATCH",),), [2]), ((("MULTI",), ("DISCARD",)), [3]):
        assert client.pipeline(("WATCH", near), ("GET", LOW)) == ["OK", None]
        other.call("INCR", near)
        assert client.pipeline(*ending, *increment)[-1] == result
    assert client.pipeline(("WATCH", near), *increment)[-1] == [4]


def check_scripts(client):
    digest = client.call("SCRIPT", "LOAD", "return redis.call('incr', KEYS[1])")
    assert answers(client, ("EVALSHA", digest, 1, LOW), ("EVALSHA", digest, 1, HIGH), ("EVALSHA", digest, 2, LOW, HIGH)) == [1, 5, "CROSSSLOT"]
    assert answers(client, ("EVAL", "return redis.call('get', ARGV[1])", 1, LOW, HIGH), ("EVAL", "return redis.call('get', ARGV[1])", 0, HIGH)) == ["CROSSSLOT"] * 2
    many = 150_000  # a merge in quadratic time would block the router for over a minute
    assert client.call("SCRIPT", "EXISTS", *["0"] * many, digest) == [0] * many + [1]
    assert client.pipeline(("SCRIPT", "EXISTS", digest, "0" * 40), ("SCRIPT", "FLUSH"))[0] == [1, 0]
    assert answers(client, ("EVALSHA", digest, 1, LOW), ("EVALSHA", digest, 1, HIGH)) == ["NOSCRIPT"] * 2
    assert client.pipeline(("EVAL", "return redis.call('incr', KEYS[1])", 1, LOW), ("PING",), ("EVALSHA", digest, 1, HIGH)) == [2, "PONG", 6]
    client.call("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('name', function(keys) return keys[1] end)")
    assert client.pipeline(("FCALL", "name", 1, LOW), ("FCALL", "name", 1, HIGH)) == [LOW, HIGH]


def check_script_errors(client):
    """A script that returns the text of a redirect runs once, and its error does not look like one."""
    fails, counter = "return redis.error_reply(ARGV[1])", f"{{{LOW}}}runs"
    client.call("FUNCTION", "LOAD", "#!lua name=errors\nredis.register_function{function_name='fail', flags={'no-writes'}, callback=function(_, args) error({err=args[1]}) end}")
    for text in f"MOVED {key_slot(LOW)} 127.0.0.1:1", "MOVED 1 127.0.0.1:1", "CLUSTERDOWN no", "ASK 1 127.0.0.1:1":
        for words in ("EVAL_RO", fails), ("FCALL_RO", "fail"), ("EVAL", fails), ("EVAL", f"redis.call('incr', KEYS[1]) {fails}"):
            assert client.ask(*words, 1, counter, text).startswith(f"ERR {text}"), words
    client.pipeline(("MULTI",), ("EVAL", f"redis.call('incr', KEYS[1]) {fails}", 1, counter, "MOVED 5 127.0.0.1:1"))
    assert client.send(("EXEC",)).raw() == b"*1\r\n-ERR MOVED 5 127.0.0.1:1\r\n" and client.call("GET", counter) == "5"


def commands_reach_their_shards(processes):
    shards = Shards(processes, tls=True)
    a, b = shards.start("a", "b")
    shards.balance()
    with open("password", "w") as file:
        file.write(PASSWORD)
    router = await_slots(Router(processes, b.primary).start("--user=root", "--password-file=password", f"--tls-ca={shards.certs}/ca.crt"), a=8192, b=8192)
    assert answers(router.connect(), ("GET", LOW), ("DBSIZE",), ("MULTI",), ("INCR", HIGH), ("EXEC",)) == ["NOAUTH", "NOAUTH", "OK", "QUEUED", "EXECABORT"]
    router.login = "root", PASSWORD
    client = router.connect()
    check_keys(client, a, b)
    check_transactions(client, router)
    check_scripts(client)
    check_script_errors(client)
    assert "standalone" in client.call("HELLO", 3) and "cluster_enabled:0" in client.call("INFO")
    assert client.send(("GET", "{a}none"), ("MGET", f"{{{LOW}}}none", f"{{{HIGH}}}none")).raw() + client.raw() == b"_\r\n*2\r\n_\r\n_\r\n"
    assert "dabbawal shard" in client.ask("ACL", "SETUSER", "app") and "dabbawal shard" in client.ask("DW.POLICY", "REMOVE", "PREFIX", "p")
    refused = ("CLUSTER", "SLOTS"), ("DW.LSN",), ("DW.READ", "SESSION", 5), ("MONITOR",), ("SLOWLOG", "LEN"), ("CONFIG", "RESETSTAT"), ("CLIENT", "TRACKING", "ON")
    assert answers(client, *refused, ("RENAME", LOW, HIGH), ("DW.READ", "STRONG"), ("GET", LOW)) == ["ERR"] * len(refused) + ["CROSSSLOT", "OK", "2"]
    assert answers(client, ("RESET",), ("GET", LOW), ("GET", HIGH)) == ["RESET", "NOAUTH", "NOAUTH"]

    for shard in shards:
        shard.call("ACL", "SETUSER", "app", "on", f">{PASSWORD}", "+@all", f"~{LOW}")
    client.call("AUTH", "app", PASSWORD)
    assert client.ask("MSET", LOW, "x", HIGH, "x").startswith("INDOUBT the command took effect in part, and the rest failed: NOPERM")
    assert answers(client, ("MGET", LOW, HIGH), ("MSET", HIGH, 1, "none", 1), ("GET", LOW)) == ["NOPERM", "NOPERM", "x"]
    assert 'dabbawal_router_shard_slots{region="",shard="b"} 8192' in str(router.get("/metrics"))
    assert {n["shard"] for n in router.status()["nodes"]} == {"a", "b"}


def clients_stay_while_shards_come_and_go(processes):
    shards = Shards(processes)
    a = shards.cluster("a")
    router = Router(processes, a.primary).start()
    client, queuing, popper, reader, subscriber = (router.connect() for _ in range(5))
    fill(client)
    cursor, found = client.call("SCAN", 0, "COUNT", 5)
    client.call("CONFIG", "SET", "notify-keyspace-events", "K$")
    queuing.pipeline(("MULTI",), ("INCR", f"{{{HIGH}}}count"))
    popper.send(("BLPOP", f"{{{HIGH}}}list", 0))
    reader.send(("XREAD", "BLOCK", 0, "STREAMS", f"{{{HIGH}}}stream", "$"))
    subscriber.pipeline(("SUBSCRIBE", "news"), ("SSUBSCRIBE", HIGH), ("PSUBSCRIBE", f"__keyspace@0__:{HIGH}"))
    await_("the blocked clients", lambda: "blocked_clients:2" in a.call("INFO", "clients"))

    def check_messages():
        for command, message in (("PUBLISH", "news", "n"), "n"), (("SPUBLISH", HIGH, "s"), "s"), (("SET", HIGH, 1), "set"):
            client.call(*command)
            assert subscriber.reply()[-1] == message
        assert subscriber.call("PING") == ["pong", ""], "a message came twice"

    shards.enroll(a)
    assert client.call("MGET", *KEYS) == KEYS
    b = shards.add("b")
    await_slots(router, a=SLOTS, b=0)
    await_("the subscription on the new shard", lambda: b.call("PUBSUB", "NUMPAT"))
    shards.move("8192-16383", b)
    check_messages()
    b.call("PUBLISH", "news", "direct")
    assert subscriber.reply()[-1] == "direct"
    assert set(found + scan(client, cursor)) == set(KEYS)
    assert queuing.call("EXEC") == [1]
    entry = client.call("XADD", f"{{{HIGH}}}stream", "*", "f", "v")
    assert reader.reply()[0][1][0][0] == entry

    shards.move("0-8191", b)
    shards.await_cleanup()
    a.call("DW.SHARD", "REMOVE")
    shards.spread_maps()
    await_slots(router, b=SLOTS)
    await_("the router to leave the removed shard", lambda: not a.call("PUBSUB", "NUMPAT"))
    a.primary.kill()
    check_messages()
    assert client.call("RPUSH", f"{{{HIGH}}}list", "x") == 1 and popper.reply()[1] == "x"
    assert subscriber.pipeline(("UNSUBSCRIBE",), ("SUNSUBSCRIBE",), ("PUNSUBSCRIBE",), ("GET", KEYS[0]))[-1] == KEYS[0]
    b.call("DW.SHARD", "LEAVE")
    await_("the router to see that", lambda: "shards" not in router.status())
    assert sorted(scan(client)) == KEYS == client.call("MGET", *KEYS)
    assert client.ask("EVAL_RO", "return redis.error_reply('CLUSTERDOWN own')", 1, LOW) == "CLUSTERDOWN own"


def count_up(router, name, progress, stop):
    """Each reply must show every earlier write of its pipeline exactly once."""
    keys = [f"{{{key_in(slot)}}}{name}" for slot in range(100, SLOTS, 2000)]
    with router.connect() as client:
        n = 0
        while not stop.is_set():
            replies = client.pipeline(*(("INCR", key) for _ in range(3) for key in keys), ("MGET", *keys), *(("INCR", key) for key in keys))
            assert replies == [*(n + i for i in (1, 2, 3) for _ in keys), [str(n + 3)] * len(keys), *[n + 4] * len(keys)], (n, replies)
            for key in keys[::4]:
                assert client.pipeline(("MULTI",), ("INCR", key), ("DECR", key), ("EXEC",))[-1] == [n + 5, n + 4]
            n += 4
            assert client.call("MGET", *keys) == [str(n)] * len(keys)
            progress[name] = n


def writes_take_effect_once_across_moves_and_failovers(processes):
    shards = Shards(processes)
    a, b = shards.start("a", "b", nodes=3)
    router = Router(processes, *a.nodes, *b.nodes).start("--timeout=50s")
    progress, stop = dict.fromkeys("xyz", 0), threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        loads = [pool.submit(count_up, router, name, progress, stop) for name in progress]

        def await_progress():
            before = dict(progress)
            await_("more writes", lambda: any(load.done() and load.result() for load in loads) or all(progress[name] > before[name] + 4 for name in before))

        try:
            for slots, target, victim in ("0-8191", b, None), ("4000-12000", b, a), ("0-6000", a, b), ("0-16383", b, None), ("0-16383", a, None):
                await_progress()
                shards.plan(slots, target)
                if victim:
                    old = victim.primary
                    victim.fail_over()
                    victim.rejoin(old)
                shards.await_moves(target)
                shards.spread_maps()
            await_progress()
        finally:
            stop.set()
        for load in loads:
            load.result()
    status = router.status()
    assert status["redirects"] and not status["in_doubt"] and not status["timeouts"], status


class RelayedShard(Shard):
    """Its only node is known by the address of a relay."""

    def __init__(self, processes, name, kind):
        super().__init__(name, [Node(processes, name)])
        self.relay = kind(self.nodes[0])
        self.nodes[0].start(f"--client-address={self.relay.address}")

    @property
    def addresses(self):
        return self.relay.address


def a_write_whose_reply_is_lost_during_a_move_runs_once(processes):
    shards = Shards(processes)
    a, b = shards.enroll(RelayedShard(processes, "a", Relay)), shards.add("b")
    client = await_slots(router := Router(processes, b.primary).start("--timeout=50s"), a=SLOTS, b=0).connect()
    for slot, commands, replies in (5, [("INCR", LOW)] * 2, [1, 2]), (16000, [("MULTI",), ("INCR", HIGH), ("EXEC",)], ["OK", "QUEUED", [1]]):
        a.relay.mute_from(b"EXEC" if slot > 5 else b"INCR")
        client.send(*commands)
        await_("the write", lambda slot=slot: a.call("GET", key_in(slot)))
        shards.move(slot, b)
        await_slots(router, a=a.status()["served_slots"], b=b.status()["served_slots"])
        a.relay.cut()
        assert [client.reply() for _ in commands] == replies
    assert client.call("MGET", LOW, HIGH) == ["2", "1"]


def a_later_write_waits_for_one_that_will_be_redirected(processes):
    shards = Shards(processes)
    a, b = shards.enroll(RelayedShard(processes, "a", DelayingRelay)), shards.add("b")
    client = await_slots(router := Router(processes, b.primary).start("--timeout=50s"), a=SLOTS, b=0).connect()
    shards.move(16000, b)
    a.relay.delay(b"RPUSH")
    client.send(("RPUSH", LOW, "first"))
    a.relay.await_held()
    shards.move(5, b)
    await_slots(router, a=SLOTS - 2, b=2)
    client.send(("RPUSH", LOW, "second"), ("LRANGE", LOW, 0, -1), ("INCR", HIGH))
    await_("the write to another slot", lambda: b.call("GET", HIGH))
    a.relay.resume()
    assert [client.reply() for _ in range(4)] == [1, 2, ["first", "second"], 1]


def a_write_that_ignores_its_key_is_redirected_too(processes):
    """If the old owner answered it, the router would have to fail the write before it."""
    shards = Shards(processes)
    a, b = shards.enroll(RelayedShard(processes, "a", DelayingRelay)), shards.add("b")
    client = await_slots(Router(processes, b.primary).start("--timeout=50s"), a=SLOTS, b=0).connect()
    later = ("EVAL", "return 7", 1, LOW), ("SET", LOW, 1, "EX", 0)
    assert answers(client, *later) == [7, "ERR"]
    a.relay.delay(b"RPUSH")
    client.send(("RPUSH", LOW, "first"), *later)
    a.relay.await_held()
    shards.move(key_slot(LOW), b)
    a.relay.resume()
    assert [client.raw().split()[0] for _ in range(3)] == [b":1", b":7", b"-ERR"]


def lose_a_refusal(processes):
    """The node refuses a write and runs the next one, and both replies are lost. A write to another shard is held up."""
    shards = Shards(processes)
    a, b = shards.enroll(RelayedShard(processes, "a", Relay)), shards.enroll(RelayedShard(processes, "b", DelayingRelay))
    shards.move(key_slot(HIGH), b)
    router = await_slots(Router(processes, a.relay).start("--timeout=50s"), a=SLOTS - 1, b=1)
    client, script = router.connect(), "return redis.call('set', KEYS[1], 'earlier')"
    refused = "EVALSHA", hashlib.sha1(script.encode()).hexdigest(), 1, LOW
    assert answers(client, refused, ("DEL", HIGH)) == ["NOSCRIPT", 0]
    a.relay.mute_from(b"EVALSHA")
    b.relay.delay(b"held up")
    client.send(("SET", HIGH, "held up"), refused, ("SET", LOW, "later"))
    await_("the later write", lambda: a.relay.muted and b.relay.held and a.call("GET", LOW) == "later")
    for shard in shards:
        shard.call("SCRIPT", "LOAD", script)
    return shards, router, client


def check_that_the_refusal_stands(shards, router, client):
    a, b = shards
    a.relay.cut()
    await_("the router to repeat the writes", lambda: router.status()["retries"])
    b.relay.resume()
    seen = [client.raw().split()[0] for _ in range(3)], client.call("GET", LOW)
    assert seen == ([b"+OK", b"-TRYAGAIN", b"+OK"], "later"), seen


def a_refused_write_is_not_repeated_after_a_later_one(processes):
    check_that_the_refusal_stands(*lose_a_refusal(processes))


def a_refused_write_is_not_repeated_on_a_busy_new_owner(processes):
    shards, router, client = lose_a_refusal(processes)
    shards.move(key_slot(LOW), shards.shards[1])
    await_slots(router, a=SLOTS - 2, b=2)
    check_that_the_refusal_stands(shards, router, client)


def moving_slots_escape_no_scan_or_flush(processes):
    shards = Shards(processes)
    a, b = shards.add("a"), shards.enroll(RelayedShard(processes, "b", DelayingRelay))
    shards.balance()
    client = await_slots(Router(processes, a.primary).start("--timeout=50s"), a=8192, b=8192).connect()
    fill(client)
    moves = [("2000-4000", b), ("12000-16383", a)]
    assert set(scan(client, between=lambda: moves and shards.move(*moves.pop()))) == set(KEYS) and not moves
    b.relay.delay(b"FLUSHALL")
    client.send(("FLUSHALL",))
    b.relay.await_held()
    await_("the flush of the first shard", lambda: not a.call("DBSIZE"))
    shards.move("8192-10000", a)
    assert a.call("DBSIZE")
    b.relay.resume()
    assert client.reply() == "OK" and a.call("DBSIZE") == b.call("DBSIZE") == 0


def a_replaced_shard_is_followed(processes):
    shards = Shards(processes)
    a, b = shards.start("a", "b")
    shards.balance()
    router = await_slots(Router(processes, a.primary).start("--timeout=50s"), a=8192, b=8192)
    hasty = await_slots(Router(processes, a.primary, name="hasty").start("--timeout=300ms"), a=8192, b=8192)
    client = router.connect()
    fill(client)
    dabbawal("backup", f"file://{processes.dir}/backup", "--from", b.primary.address)
    cluster_id = b.primary.status()["cluster_id"]
    b.primary.kill()
    assert answers(hasty.connect(), ("GET", HIGH), ("DBSIZE",)) == ["TIMEOUT"] * 2
    assert client.call("INCR", LOW) == 1
    client.send(("MGET", *KEYS))
    copy = Shard("b", [Node(processes, "copy")])
    dabbawal("restore", f"file://{processes.dir}/backup", copy.primary.dir, "--cluster", cluster_id)
    copy.primary.start()
    dabbawal("shard", "confirm", copy.primary.address)
    assert client.reply() == KEYS and client.call("INCR", HIGH) == 1


def replies_that_wait_count_towards_the_memory_limit(processes):
    shards = Shards(processes)
    a, b = shards.start("a", "b")
    shards.balance()
    router = await_slots(Router(processes, a.primary).start("--timeout=50s", "--client-memory=16MiB"), a=8192, b=8192)
    client, value = router.connect(), "v" * 100_000
    client.pipeline(("SET", HIGH, value), ("GET", HIGH))
    a.primary.freeze()
    client.send(("INCR", LOW), *[("GET", HIGH)] * 400)
    await_("replies to wait", lambda: router.status()["memory_bytes"] > 2 << 20)
    assert router.pipeline(*[("GET", HIGH)] * 400)[-1] == value  # the first client has had time for as many
    a.primary.thaw()
    assert client.reply() == 1 and all(client.reply() == value for _ in range(400))
    assert not router.status()["memory_closes"]


play(commands_reach_their_shards, clients_stay_while_shards_come_and_go, writes_take_effect_once_across_moves_and_failovers,
     a_write_whose_reply_is_lost_during_a_move_runs_once, a_later_write_waits_for_one_that_will_be_redirected, moving_slots_escape_no_scan_or_flush,
     a_replaced_shard_is_followed, replies_that_wait_count_towards_the_memory_limit, a_refused_write_is_not_repeated_after_a_later_one,
     a_refused_write_is_not_repeated_on_a_busy_new_owner, a_write_that_ignores_its_key_is_redirected_too)
