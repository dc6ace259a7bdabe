"""Tests that repeats and closed connections are invisible. Usage: order_test.py SOURCE_DIR BUILD_DIR [TEST...]"""
# test: asan tsan coverage lua

import hashlib
import pathlib
import re
import socket
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Router, kill_and_promote
from processes import await_
from routed import Raw, new_cluster, relayed, switch_over
from scenes import PASSWORD, add_user, play


def await_blocked(node, count):
    await_(f"{count} blocked clients", lambda: f"blocked_clients:{count}\r" in node.ask("INFO", "clients"))


def half_close(client):
    client.socket.shutdown(socket.SHUT_WR)
    return client


def a_repeated_read_sees_no_later_write(processes):
    node, relay, router = relayed(processes)
    c = Raw(router)
    c.send("DW.READ STRONG").expect("+OK")  # no request for policies may interrupt a pipeline
    for read, write, replies in (
        (["GET k"], ["SET k new"], ["old", "OK"]),
        (["MGET a k"], ["DEL b k"], [["old", "old"], 1]),
        (["EXISTS k"], ["FLUSHDB"], [1, "OK"]),
        (["GET k"], ["EVAL \"return redis.call('del', 'k')\" 0"], ["old", 1]),
        (["MULTI", "GET k", "EXEC"], ["MULTI", "DEL k", "EXEC"], ["OK", "QUEUED", ["old"], "OK", "QUEUED", [1]]),
        (["WATCH k"], ["SET k new", "MULTI", "SET a new", "EXEC"], ["OK", "OK", "OK", "QUEUED", None]),
    ):
        c.send("MSET a old k old", "MULTI", "EXEC").expect("+OK", "+OK", "*0")
        relay.mute_from(b"marker")
        c.send("SET marker 1", *read, "SET other 1", *write)
        await_("a write to another key to pass the read", lambda: relay.muted and node.ask("GET", "other") == "1")
        relay.cut()
        got = [c.reply() for _ in range(len(replies) + 2)]
        del got[1 + len(read)]
        assert got[1:] == replies, (read, got)
        node.ask("DEL", "other")


@clock.controlled()
def a_closed_client_is_served_as_by_a_node(processes):
    node, = new_cluster(processes, 1)
    router = Router(processes, node).start("--timeout=50s")
    for i in range(20):
        Raw(router).send(f"RPUSH closed {i}", "GET k", f"RPUSH closed {i}").close()
    await_("the writes to run", lambda: node.ask("LLEN", "closed") == 40)

    for server in (node, router):
        with clock.slowed(60):  # a probe that times out is an outage, after which a closed client's pop takes nothing
            server.call("FLUSHALL")
            c = half_close(Raw(server).send(*["INCR n"] * 3000, "RPUSH l a", "BLPOP l 0", "WAIT 5 0", "BLPOP l 0", "INCR n"))
            rest = c.skip_to(":3000").expect(":1").file.read()
        assert rest == b"*2\r\n$1\r\nl\r\n$1\r\na\r\n:0\r\n*-1\r\n" and node.ask("LLEN", "l") == 0, rest
        assert node.ask("GET", "n") == "3000"
        half_close(Raw(server).send("CLIENT REPLY ON", "INCR n")).expect("+OK", ":3001").expect_end()
        c = Raw(server).send("BLPOP l 0")
        await_blocked(node, 1)
        c.close()
        await_blocked(node, 0)

    # The client leaves while there is no primary, and an element is waiting when the primary returns.
    node.ask("RPUSH", "jobs", "job")
    node.stop()
    await_("the router to miss the primary", lambda: not router.ok("/readyz"))
    half_close(Raw(router).send("BLPOP jobs 0")).expect_end()
    writer = half_close(Raw(router).send("RPUSH jobs second"))
    node.start()
    writer.expect(":2").expect_end()


def a_closed_client_takes_nothing_after_an_outage(processes):
    node, = new_cluster(processes, 1)
    router = Router(processes, node).start("--timeout=50s")
    node.ask("RPUSH", "jobs", "job")
    node.stop()
    await_("the router to miss the primary", lambda: not router.ok("/readyz"))
    clients = [half_close(Raw(router).send(*before, "BLPOP jobs 0")) for before in (["SET x 1"], ["SET x 1", "GET x", "PING"])]
    node.start()
    for c in clients:
        assert b"job" not in c.expect("+OK").file.read()
    assert node.ask("LLEN", "jobs") == 1


def a_half_closed_client_gets_a_lost_reply(processes):
    node, relay, router = relayed(processes)
    node.call("RPUSH", "l", "a")
    for replies in (("*2", "$1", "l", "$1", "a", ":1"), ("*-1",)):
        relay.mute_from(b"BLPOP")
        c = Raw(router).send("BLPOP l 0", "INCR n")
        await_("the pop to run", lambda: relay.muted and node.ask("LLEN", "l") == 0)
        half_close(c).expect(*replies).expect_end()  # the node closes the link, and its reply never arrives
        assert node.ask("GET", "n") == "1"


def a_refused_write_is_not_repeated_out_of_order(processes):
    node, relay, router = relayed(processes)
    script = "return redis.call('set', 'k', 'earlier')"
    write = f"EVALSHA {hashlib.sha1(script.encode()).hexdigest()} 0"
    c = Raw(router).send(write).expect("-NOSCRIPT")
    relay.mute_from(b"marker")
    c.send("SET marker 1", write, "SET k later")
    await_("the later write", lambda: relay.muted and node.ask("GET", "k") == "later")
    node.call("SCRIPT", "LOAD", script)
    relay.cut()
    c.expect("+OK", "-TRYAGAIN", "+OK")
    assert node.ask("GET", "k") == "later"


@clock.controlled()
def a_long_write_that_times_out_is_not_overtaken(processes):
    """The copy is committed in parts, and the first part times out. The later write must wait for the router's retry."""
    primary, follower = new_cluster(processes, 2, "--mode=sync", "--acks=1", "--ack-timeout=50s", "--peer-timeout=10m")
    router = Router(processes, primary).start("--timeout=50s").await_followers(1)
    primary.redis.hset("large", mapping={i: "v" * 10000 for i in range(300)})
    primary.await_probe()
    c = Raw(router).send("SET ready 1", "DW.MODE SYNC 1 TIMEOUT 500").expect("+OK", "+OK")
    follower.freeze()
    before = router.status()["retries"]
    clock.time_out_once_logged(primary, c, "COPY large copy REPLACE", "HSET copy later 1", timeout_s=0.6)
    await_("the refusal", lambda: router.status()["retries"] > before)
    with clock.slowed():  # a part that timed out again would only start the copy anew
        follower.thaw()
        c.expect(":1", ":1")
    assert primary.call("HGET", "copy", "later") == "1"


def a_closed_client_stops_waiting_for_a_commit(processes):
    node, = new_cluster(processes, 1)
    router = Router(processes, node).start("--timeout=50s")
    lsn = node.set("k", 1)
    for server in (node, router):
        c = Raw(server).send("DW.MODE SYNC 1").expect("+OK")
        c.send(f"DW.WAIT {lsn} 1").expect("-INDOUBT")
        half_close(c.send(f"DW.WAIT {lsn} 86400000")).expect("-INDOUBT").expect_end()


def an_idle_client_gets_no_error(processes):
    node, = new_cluster(processes, 1)
    c = Raw(Router(processes, node).start()).send(f"DW.TOKEN {node.call('DW.TOKEN')}").expect("+OK")  # pins it
    node.kill()
    c.expect_end()


def a_refused_multi_is_as_on_a_node(processes):
    node, = new_cluster(processes, 1)
    add_user(node, "root")
    node.login = ("root", PASSWORD)
    add_user(node, "app", "+@all", "-multi", "~app:*")
    pathlib.Path("password").write_text(PASSWORD)
    router = Router(processes, node).start("--user=root", "--password-file=password")
    app, root = f"AUTH app '{PASSWORD}'", f"AUTH root '{PASSWORD}'"
    for commands in (
        ["MULTI", "SET k 1", "PING", root, "SET k 1", "EXEC", "GET k"],
        ["MULTI", "DISCARD", root, "GET k"],
        ["MULTI", root, "MULTI", "GET k", "EXEC", "GET k"],
        [app, "MULTI", "NOSUCH", "GET", "GET other", "SET app:k 1", "PING", "SELECT 1", "DW.READ STRONG", "EXEC", "GET app:k"],
        [app, "WATCH app:k", "MULTI", "MULTI", "SET app:k 1", "EXEC x", "GET app:k", "EXEC"],
        [app, "MULTI", "RESET", root, "GET k"],
    ):
        replies = [half_close(Raw(server).send(*commands)).file.read() for server in (node, router)]
        assert replies[0] == replies[1], replies


def a_reader_does_not_block_before_its_position_is_known(processes):
    node, relay, router = relayed(processes)
    node.call("XADD", "s", "1-1", "a", "b")
    relay.mute_from(b"XREVRANGE")
    reader = Raw(router).send("XREAD BLOCK 0 STREAMS s $")
    await_("the lookup", lambda: "cmdstat_xrevrange" in node.call("INFO", "commandstats"))
    assert "blocked_clients:0\r" in node.call("INFO", "clients")  # or else it would miss an entry that is added now
    relay.cut()
    await_blocked(node, 1)
    node.call("XADD", "s", "2-1", "a", "b")
    assert reader.reply() == [["s", [["2-1", ["a", "b"]]]]]


def waiting_goes_on_at_a_new_primary(processes):
    old, new, third = new_cluster(processes, 3, "--mode=sync", "--acks=1", "--ack-timeout=50s")
    router = Router(processes, old).start("--timeout=50s").await_followers(2)
    writer = Raw(router).send("XADD full 1-1 a b").expect("$3", "1-1")
    readers = [Raw(router).send(f"XREAD BLOCK 0 STREAMS {streams}") for streams in ("full $", "full other empty 5-5 $ $")]
    await_blocked(old, 2)
    waiting = Raw(old).send("DW.ROUTED 0", "WAIT 3 0").expect("+OK")
    await_blocked(old, 3)
    Raw(router).send("PING").expect("+PONG")
    router.freeze()
    switch_over(old, new)
    waiting.expect("!UNBLOCKED")  # "!" makes a router repeat the command
    Raw(old).send("DW.ROUTED 0", "WAIT 1 0").expect("+OK", "!ERR")
    new.await_followers(2)  # a new primary holds writes for its followers only briefly
    new.call("XADD", "full", "2-1", "a", "b")
    new.call("XADD", "empty", "1-1", "a", "b")
    router.thaw()
    assert readers[0].reply() == [["full", [["2-1", ["a", "b"]]]]]
    assert readers[1].reply() == [["empty", [["1-1", ["a", "b"]]]]]
    writer.send("WAIT 2 0").expect(":2")

    # The next primary lacks this write, and WAIT must not confirm it.
    new.await_probe()  # without followers, the probe would hold up the async write
    for node in (old, third):
        node.stop()
    writer.send("DW.MODE ASYNC", "SET lost 1").expect("+OK", "+OK")
    new.kill()
    for node in (old, third):
        node.start(*node.flags)
    kill_and_promote(new, old, third, force=True)
    writer.send("WAIT 1 0").expect("-UNAVAILABLE")


@clock.controlled()
def a_timeout_keeps_its_deadline(processes):
    """The deadlines pass while there is no primary. The commands must then end before a shorter one that starts later."""
    node, = new_cluster(processes, 1)
    router = Router(processes, node).start("--timeout=50s")
    node.call("XGROUP", "CREATE", "s", "g", "$", "MKSTREAM")
    commands = ("BLPOP l 25", "BZMPOP 25.0 1 z MIN", "XREAD BLOCK 25000 STREAMS s $", "XREADGROUP GROUP g c BLOCK 25000 STREAMS s >", "WAIT 1 25000")
    node.stop()
    clients = [Raw(router).send(command, "PING") for command in commands]
    Raw(router).send("QUIT").expect("+OK")  # the router has read the earlier connections by now
    clock.skip(26)
    node.start()
    Raw(router).send("SET k 1").expect("+OK")
    reference = Raw(node).send("BLPOP l 20", "SET late 1")
    for c in clients:
        c.expect(("*-1", ":0"), "+PONG")
    assert node.ask("GET", "late") is None
    reference.close()


def a_long_pop_gets_new_tokens(processes):
    node, = new_cluster(processes, 1, "--token-retain=60s")
    router = Router(processes, node).start("--timeout=50s")
    c = Raw(router).send("BLPOP jobs 0")
    await_blocked(node, 1)

    def links():
        return re.search(r"cmdstat_dw.routed:calls=(\d+)", node.ask("INFO", "commandstats"))[1]

    before = links()
    await_("the pop to be sent again", lambda: links() != before)
    node.call("RPUSH", "jobs", "first", "second")
    assert c.reply() == ["jobs", "first"] and node.ask("LLEN", "jobs") == 1


play(a_repeated_read_sees_no_later_write, a_closed_client_is_served_as_by_a_node, a_refused_multi_is_as_on_a_node,
     a_closed_client_takes_nothing_after_an_outage, a_half_closed_client_gets_a_lost_reply,
     a_refused_write_is_not_repeated_out_of_order, a_closed_client_stops_waiting_for_a_commit,
     an_idle_client_gets_no_error, waiting_goes_on_at_a_new_primary, a_timeout_keeps_its_deadline,
     a_long_pop_gets_new_tokens, a_reader_does_not_block_before_its_position_is_known,
     a_long_write_that_times_out_is_not_overtaken)
