"""Tests that the router disconnects a subscriber that may have missed something, and no other. Usage: gaps_test.py SOURCE_DIR BUILD_DIR [TEST...]"""
# test: asan tsan coverage

import contextlib
import json
import re
import shutil
import socket
import struct
import sys
import time

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Node, Router, kill_and_promote, peers, tool
from processes import PATIENCE_S, await_
from relays import DelayingRelay, Relay
from routed import Raw, await_applied, new_cluster, promote_by_force, switch_over
from scenes import PASSWORD, add_user, has_lua, play

EVENTS, SETS = "--notify-keyspace-events=E$", "__keyevent@0__:set"
SYNC = "--mode=sync", "--acks=1"
FOLLOWERS_ANSWER = b"@0\r\n"  # to a mark


class ResettingRelay(Relay):
    """Resets a connection that sends "break", as a machine does that has restarted."""

    def copy(self, source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                if b"break" in data:
                    source.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                    source.close()
                    return
                target.sendall(data)


class EarlierRelease(Relay):
    """Makes the node look like one that reports neither gaps nor its classes of events."""

    def rewrite(self, data, _source, _target):
        data = re.sub(rb"dw(_process:|_event_classes:)", rb"xx\1", data)
        return re.sub(rb"(?<=dw_router_protocol:)\d+", lambda version: b"3".zfill(len(version[0])), data)


class PortSharingRelay(Relay):
    """Makes the node's replies look as if the relay had got the same source port as the router."""

    has_replaced = False

    def rewrite(self, data, source, target):
        relay_address, router_address = ("+{}:{}".format(*end).encode() for end in (source.getsockname(), target.getpeername()))
        if relay_address in data:
            self.has_replaced = True
        return data.replace(relay_address, router_address)


class StallingRelay(DelayingRelay):
    """After stall(), holds back the next request for the backlog until resume()."""

    def stall(self, start_node):
        self.delay(b"RESUMES")
        start_node()
        self.await_held()

    def resume(self):
        age_s = int(re.search(rb"(\d+) RESUMES", self.held)[1]) / 1000
        time.sleep(age_s + 0.05)  # all messages so far are now older than the request says
        super().resume()


def start_router(processes, first, nodes, *flags):
    return Router(processes, first).start("--timeout=50s", *(flags or ["--read-timeout=30s"])).await_followers(len(nodes) - 1)


def cluster(processes, count, *flags):
    nodes = new_cluster(processes, count, *flags)
    return nodes, start_router(processes, nodes[0], nodes)


def relayed_cluster(processes, count, *flags, kind=Relay, trust=("--trust-eof=always",), read_timeout="30s"):
    """The router reaches the primary through the relay, and by default treats that as a direct connection."""
    nodes = [Node(processes, "n0")]
    nodes += [Node(processes, f"n{i}", nodes[0]) for i in range(1, count)]
    relay = kind(nodes[0])
    for node in nodes:
        node.start(*flags, *(peers(*nodes) if count > 1 else ()), *[f"--client-address={relay.address}"] * (node is nodes[0]))
    nodes[0].await_followers(count - 1, counting=False)
    return nodes, relay, start_router(processes, relay, nodes, f"--read-timeout={read_timeout}", *trust)


def subscribe(router, channel, *nodes):
    """When this returns, the subscription is on all these nodes, even if one has stalled and the router has not waited for it."""
    c = Raw(router).send(f"SUBSCRIBE {channel}").skip_to(":1")
    await_("the subscription on each node", lambda: len({node.call("PUBSUB", "NUMSUB", channel)[1] for node in nodes}) < 2)
    expect(c)
    return c


def expect(subscriber, *texts):
    assert (got := [subscriber.reply()[-1] for _ in texts]) == list(texts), got
    assert subscriber.call("PING") == ["pong", ""]


def mute(relay, subscriber):
    """The relay drops all that the primary sends to the subscriber from now on."""
    relay.mute_from(b"mute")
    subscriber.send("PING mute")
    await_("the relay to mute the subscriber", lambda: relay.muted)


def expect_closed(router, *subscribers):
    for subscriber in subscribers:
        assert (line := subscriber.file.readline()) == b"", line
    await_("the close to be counted", lambda: router.status()["subscriber_closes"] == len(subscribers))


def hand_over(old, new, followers):
    switch_over(old, new)
    new.await_followers(followers, counting=False)


def promote_past_a_frozen_peer(node):
    """Skips the wait for that peer, which takes almost half of the timeout.

    The clock is slow, because the new primary tries for only 2 seconds to tell the other follower."""
    with clock.slowed(10):
        command = node.processes.run("promote", "dabbawal", "promote", node.address, "--force", "--timeout", 30000)
        node.await_log("starting promotion")
        clock.skip(15)
        assert command.wait(PATIENCE_S) == 0
        node.await_followers(1)


def time_out_the_first_of_two(nodes, router, first, second):
    """The primary logs both writes. Only the first one times out, and the router repeats it."""
    writer = Raw(router)
    writer.call("SET", "n", 0)
    nodes[1].freeze()
    with clock.slowed():
        retries = router.status()["retries"]
        for commands, timeout in ((first, "1s"), (second, "1h")):
            nodes[0].call("CONFIG", "SET", "ack-timeout", timeout)
            end = nodes[0].status()["durable_lsn"]
            writer.send(*commands)
            nodes[0].await_lsn("durable_lsn", end + 1)
        clock.skip(1)
    await_("the first write to time out", lambda: router.status()["retries"] > retries)
    nodes[1].thaw()
    return writer


def a_broken_connection_closes_its_subscriber(processes):
    *_, router = relayed_cluster(processes, 1, kind=ResettingRelay)
    expect_closed(router, subscribe(router, "news").send("PING break"))
    assert "dabbawal_router_subscriber_closes_total" in router.get("/metrics")


def behind_a_proxy_a_crash_closes_subscribers_and_a_switchover_does_not(processes):
    nodes, relay, router = relayed_cluster(processes, 3, EVENTS, *SYNC, trust=())
    subscriber, events = subscribe(router, "news", *nodes), subscribe(router, "__keyevent@0__:del", *nodes)
    for old, new in (nodes[:2], nodes[1::-1]):
        old.call("PUBLISH", "news", "before")
        switch_over(old, new)
        new.call("PUBLISH", "news", "after")
        expect(subscriber, "before", "after")
        new.await_followers(2, counting=False)
    router.await_primary(relay)
    mute(relay, subscriber)
    nodes[0].call("PUBLISH", "news", "lost")
    kill_and_promote(*nodes)
    router.call("PUBLISH", "news", "after the gap")
    expect_closed(router, subscriber, events)


def a_proxy_that_gets_the_routers_source_port_is_still_a_proxy(processes):
    (node,), relay, router = relayed_cluster(processes, 1, kind=PortSharingRelay, trust=())
    subscriber = subscribe(router, "news")
    assert relay.has_replaced
    node.kill().start()
    router.call("PUBLISH", "news", "after a possible gap")
    expect_closed(router, subscriber)


def a_late_answer_as_a_follower_proves_nothing_about_a_later_epoch(processes):
    nodes, relay, router = relayed_cluster(processes, 3, *SYNC, kind=DelayingRelay, trust=())
    subscriber = subscribe(router, "news", *nodes)
    relay.delay(FOLLOWERS_ANSWER)
    hand_over(nodes[0], nodes[1], 2)
    relay.await_held()
    hand_over(nodes[1], nodes[0], 2)
    router.call("PUBLISH", "news", "lost")
    kill_and_promote(*nodes)
    router.call("PUBLISH", "news", "after the gap")
    relay.end_connection(delivers=True)
    expect_closed(router, subscriber)


def a_primary_that_no_probe_has_found_owes_a_proof(processes):
    nodes, relay, router = relayed_cluster(processes, 3, *SYNC, kind=DelayingRelay, trust=())
    subscriber = subscribe(router, "news", *nodes)
    hand_over(nodes[0], nodes[1], 2)
    router.call("PUBLISH", "news", "a")
    expect(subscriber, "a")
    router.freeze()
    relay.delay(b"lost")
    hand_over(nodes[1], nodes[0], 2)
    nodes[0].call("PUBLISH", "news", "lost")
    hand_over(nodes[0], nodes[2], 2)
    nodes[0].kill()
    router.thaw()
    await_("the router to notice", lambda: router.node(relay)["role"] == "down")
    router.call("PUBLISH", "news", "after the gap")
    relay.end_connection(delivers=False)
    expect_closed(router, subscriber)


def a_subscription_that_reaches_a_node_after_its_epoch_closes_the_subscriber(processes):
    nodes, relay, router = relayed_cluster(processes, 2, kind=DelayingRelay, read_timeout="100ms")
    hand_over(nodes[0], nodes[1], 1)
    router.await_primary(nodes[1])
    subscriber = subscribe(router, "news", *nodes)
    relay.delay(b"sport")
    subscriber.send("SUBSCRIBE sport").skip_to(":2")
    for old, new, text in (nodes[1], nodes[0], "lost"), (nodes[0], nodes[1], "after the gap"):
        hand_over(old, new, 1)
        router.await_primary(relay if new is nodes[0] else new)
        new.call("PUBLISH", "sport", text)
    relay.resume()
    expect_closed(router, subscriber)


def a_late_proof_of_one_primary_does_not_cover_the_crash_of_the_next(processes):
    first = Node(processes, "n0")
    nodes = [first, Node(processes, "n1", first), Node(processes, "n2", first)]
    relays = [DelayingRelay(node) for node in nodes]
    for node, relay in zip(nodes, relays, strict=True):
        node.start(EVENTS, *SYNC, *peers(*nodes), f"--client-address={relay.address}")
    first.await_followers(2, counting=False)
    router = start_router(processes, relays[0], nodes, "--read-timeout=30s", "--trust-eof=always")
    subscriber = subscribe(router, SETS, *nodes)
    relays[0].delay(FOLLOWERS_ANSWER)
    relays[1].delay(SETS.encode())
    hand_over(nodes[0], nodes[1], 2)
    router.await_primary(relays[1])
    nodes[1].await_probe()  # both followers must have the last record, so that either can be promoted
    nodes[1].pipeline(*(("SET", f"{i:01000}", 1) for i in range(600)))  # more than a follower keeps of standby events
    await_applied(nodes[1], nodes[0], nodes[2])
    nodes[1].kill()
    relays[1].end_connection(delivers=False)
    kill_and_promote(nodes[1], nodes[2])
    router.call("SET", "after the gap", 1)
    relays[0].resume()
    expect_closed(router, subscriber)


def a_whole_epoch_before_the_first_listener_closes_its_subscriber(processes):
    """The router learns of that epoch only after the node has answered the listener as a follower."""
    (other, primary), relay, router = relayed_cluster(processes, 2, kind=StallingRelay)
    hand_over(other, primary, 1)
    router.await_primary(primary)
    other.stop()
    subscriber = subscribe(router, "news")
    relay.stall(other.start)
    primary.await_followers(1, counting=False)
    router.freeze()
    hand_over(primary, other, 1)
    other.call("PUBLISH", "news", "lost")
    hand_over(other, primary, 1)
    primary.freeze()
    relay.resume()
    await_("the subscription on that node", lambda: other.call("PUBSUB", "NUMSUB", "news")[1])
    router.thaw()
    await_("a probe of that node", lambda: router.node(relay)["epoch"] == other.status()["epoch"])
    primary.thaw()
    await_("a probe of the primary", lambda: router.status()["epoch"] == primary.status()["epoch"])
    router.call("PUBLISH", "news", "after the gap")
    expect_closed(router, subscriber)


def a_router_that_trusts_no_end_closes_subscribers_after_a_crash(processes):
    nodes = new_cluster(processes, 1)
    router = start_router(processes, nodes[0], nodes, "--trust-eof=never")
    subscriber = subscribe(router, "news")
    nodes[0].kill().start()
    expect_closed(router, subscriber)


@clock.controlled()
def a_replaced_primary_that_hangs_closes_all_subscribers(processes):
    nodes = new_cluster(processes, 3, EVENTS, *SYNC)
    router = start_router(processes, nodes[0], nodes, "--read-timeout=1s")
    subscriber, events = subscribe(router, "news"), subscribe(router, SETS, *nodes)
    nodes[0].freeze()
    promote_past_a_frozen_peer(nodes[1])
    nodes[1].call("PUBLISH", "news", "after a possible gap")
    nodes[1].call("SET", "a", 1)
    expect_closed(router, subscriber, events)


def a_crash_with_buffered_output_closes_its_subscriber(processes):
    nodes, router = cluster(processes, 3)
    subscriber, other = subscribe(router, "news"), subscribe(router, "sport", *nodes)
    router.freeze()
    nodes[0].pipeline(*[("PUBLISH", "news", "x" * (1 << 20))] * 16, "PUBLISH sport a")
    kill_and_promote(*nodes)
    router.thaw()
    assert subscriber.file.read().count(b"message") < 16
    expect(other, "a")


def a_crash_during_a_script_closes_the_subscribers_of_its_channel(processes):
    if not has_lua():
        return
    nodes, router = cluster(processes, 3, *SYNC, "--ack-timeout=1h")
    subscriber, other = subscribe(router, "news"), subscribe(router, "sport", *nodes)
    script, publisher = "redis.call('INCR', 'n') redis.call('PUBLISH', ARGV[1], 'a')", Raw(router)
    publisher.call("EVAL", script, 0, "sport")
    expect(other, "a")
    for node in nodes[1:]:
        node.freeze()
    end = nodes[0].status()["commit_lsn"]
    publisher.send(("EVAL", script, 0, "news"))
    nodes[0].await_lsn("durable_lsn", end + 1)
    nodes[0].kill()
    for node in nodes[1:]:
        node.thaw()
    kill_and_promote(*nodes)
    expect_closed(router, subscriber)
    expect(other)


@clock.controlled()
def a_commit_in_doubt_closes_the_subscribers_of_its_messages(processes):
    nodes, router = cluster(processes, 2, *SYNC)
    subscriber = subscribe(router, "news")
    router.call("SET", "n", 0)  # this waits for the records that a new cluster logs
    nodes[0].call("CONFIG", "SET", "ack-timeout", "10ms")
    nodes[1].freeze()
    writer = Raw(nodes[0])
    clock.time_out_once_logged(nodes[0], writer, "MULTI", "INCR n", "PUBLISH news a", "EXEC", timeout_s=0.1)
    writer.skip_to("-INDOUBT")
    expect_closed(router, subscriber)


@clock.controlled()
def a_transaction_does_not_overtake_the_repeat_of_one_in_doubt(processes):
    nodes, router = cluster(processes, 2, *SYNC)
    subscriber = subscribe(router, "news")
    writes = [("MULTI", "INCR n", f"PUBLISH news {text}", "EXEC", f"PUBLISH news {text.upper()}") for text in "ab"]
    with time_out_the_first_of_two(nodes, router, *writes):
        expect(subscriber, *"aAbB")


@clock.controlled()
def a_script_that_overtakes_a_repeat_closes_the_subscribers_of_its_channel(processes):
    if not has_lua():
        return
    nodes, router = cluster(processes, 2, *SYNC)
    subscriber = subscribe(router, "news")
    script = "EVAL", "redis.call('INCR', 'n') return redis.call('PUBLISH', 'news', 'b')", 0
    with time_out_the_first_of_two(nodes, router, ("MULTI", "INCR n", "PUBLISH news a", "EXEC"), [script]):
        expect_closed(router, subscriber)


def a_restart_closes_a_subscriber_that_lacks_events(processes):
    (node,), relay, router = relayed_cluster(processes, 1, EVENTS)
    behind, current, news = subscribe(router, SETS), subscribe(router, SETS), subscribe(router, "news")
    mute(relay, behind)
    node.call("SET", "a", 1)
    expect(current, "a")
    node.kill().start()
    expect_closed(router, behind)
    expect(current)
    expect(news)


def a_message_before_the_router_has_reconnected_closes_subscribers(processes):
    (node,), router = cluster(processes, 1, EVENTS)
    for channel, command in (("news", "PUBLISH news a"), (SETS, "SET a 1")):
        subscriber = subscribe(router, channel)
        router.freeze()
        node.kill().start().pipeline(command)
        router.thaw()
        subscriber.expect_end()


def an_overflow_of_the_backlog_closes_subscribers(processes):
    (node,), router = cluster(processes, 1)
    subscriber = subscribe(router, "news")
    router.freeze()
    node.kill().start().pipeline("DW.ROUTED 0", "PUBLISH news a", *[("PUBLISH", "sport", "x" * (1 << 20))] * 5)
    router.thaw()
    expect_closed(router, subscriber)


def a_primary_that_the_router_has_never_reached_closes_subscribers(processes):
    nodes, router = cluster(processes, 3)
    nodes[1].stop()
    await_("the router to notice", lambda: router.node(nodes[1])["role"] == "down")
    subscriber = subscribe(router, "news")
    router.freeze()
    nodes[1].start()
    nodes[0].await_followers(2, counting=False)
    switch_over(nodes[0], nodes[1])
    nodes[1].pipeline("PUBLISH news lost", "SET a 1")
    nodes[1].await_followers(2, counting=False)
    switch_over(nodes[1], nodes[2])
    nodes[1].kill()
    router.thaw()
    expect_closed(router, subscriber)


def a_message_between_two_restarts_closes_subscribers(processes):
    (node,), router = cluster(processes, 1)
    subscriber = subscribe(router, "news")
    router.freeze()
    node.kill().start().call("PUBLISH", "news", "lost")
    node.kill().start()
    router.thaw()
    expect_closed(router, subscriber)


def a_former_primary_that_returns_closes_nobody(processes):
    nodes, router = cluster(processes, 3, "--notify-keyspace-events=Eg", *SYNC)
    subscriber = subscribe(router, "__keyevent@0__:del", *nodes)
    nodes[0].pipeline("SET a 1", "SET b 1", "SET c 1")
    new = kill_and_promote(*nodes)
    router.await_primary(new)
    nodes[0].start()
    await_("the subscription on that node", lambda: nodes[0].call("PUBSUB", "NUMSUB", "__keyevent@0__:del")[1])
    router.call("DEL", "a")
    expect(subscriber, "a")


def an_earlier_release_keeps_subscribers_only_in_a_switchover(processes):
    nodes, _, router = relayed_cluster(processes, 3, kind=EarlierRelease)
    subscriber = subscribe(router, "news", *nodes)
    for old, new in (nodes[:2], nodes[1::-1]):
        hand_over(old, new, 2)
        router.call("PUBLISH", "news", "a")
        expect(subscriber, "a")
    kill_and_promote(*nodes)
    expect_closed(router, subscriber)


def a_switchover_from_an_earlier_release_closes_subscribers_of_events(processes):
    nodes, _, router = relayed_cluster(processes, 2, EVENTS, kind=EarlierRelease)
    subscriber = subscribe(router, SETS, *nodes)
    nodes[1].call("CONFIG", "SET", "notify-keyspace-events", "Eg")
    switch_over(*nodes)
    expect_closed(router, subscriber)


def trimmed_standby_events_close_their_subscriber(processes):
    nodes, relay, router = relayed_cluster(processes, 3, EVENTS, *SYNC)
    subscriber = subscribe(router, SETS)
    mute(relay, subscriber)
    nodes[0].pipeline(*(("SET", f"{i:01000}", 1) for i in range(600)))
    await_applied(*nodes)  # a node does not trim the events of commits that it applies as the primary
    kill_and_promote(*nodes)
    expect_closed(router, subscriber)


def standby_events_do_not_name_erased_keys(processes):
    nodes, relay, router = relayed_cluster(processes, 3, EVENTS, *SYNC)
    behind, current = subscribe(router, SETS), subscribe(router, SETS, *nodes)
    mute(relay, behind)
    nodes[0].call("SET", "customer", 1)
    expect(current, "customer")
    await_("the erasure", lambda: tool("erase", nodes[0].resp, "customer").returncode == 0)
    await_("its completion", lambda: json.loads(nodes[0].call("DW.ERASE", "LIST"))[0]["state"] == "complete")
    kill_and_promote(*nodes)
    expect_closed(router, behind)
    expect(current)


def the_repeat_of_a_dropped_write_closes_a_subscriber_that_had_its_event(processes):
    nodes, relay, router = relayed_cluster(processes, 2, "--notify-keyspace-events=K$")
    dropped, kept = (subscribe(router, f"__keyspace@0__:{key}", *nodes) for key in ("dropped", "kept"))
    writer = Raw(router)
    writer.call("SET", "kept", 1)
    expect(kept, "set")
    nodes[1].await_lsn("applied_lsn", nodes[0].status()["commit_lsn"])
    nodes[1].stop()
    relay.mute_from(b"dropped")
    writer.send("SET dropped 1")
    expect(dropped, "set")
    nodes[0].kill()
    nodes[1].start()
    await_("the subscriptions on that node", lambda: len(nodes[1].call("PUBSUB", "CHANNELS")) == 2)
    promote_by_force(nodes[1])
    writer.expect("+OK")
    expect_closed(router, dropped)
    writer.call("SET", "kept", 2)
    expect(kept, "set")


def the_repeat_of_a_dropped_script_closes_a_subscriber_that_had_its_message(processes):
    if not has_lua():
        return
    nodes, relay, router = relayed_cluster(processes, 2)
    dropped, kept = (subscribe(router, channel, *nodes) for channel in ("dropped", "kept"))
    script, writer = "redis.call('INCR', 'n') return redis.call('PUBLISH', ARGV[1], 'a')", Raw(router)
    writer.call("EVAL", script, 0, "kept")
    expect(kept, "a")
    nodes[1].await_lsn("applied_lsn", nodes[0].status()["commit_lsn"])
    nodes[1].stop()
    relay.mute_from(b"dropped")
    writer.send(("EVAL", script, 0, "dropped"))
    expect(dropped, "a")
    nodes[0].kill()
    nodes[1].start()
    await_("the subscriptions on that node", lambda: len(nodes[1].call("PUBSUB", "CHANNELS")) == 2)
    promote_by_force(nodes[1])
    writer.expect(":")
    expect_closed(router, dropped)
    writer.call("EVAL", script, 0, "kept")
    expect(kept, "a")


def the_repeat_of_a_dropped_transaction_publishes_once(processes):
    nodes, relay, router = relayed_cluster(processes, 2)
    subscriber, writer = subscribe(router, "news", *nodes), Raw(router)
    writer.call("SET", "n", 0)
    nodes[1].await_lsn("applied_lsn", nodes[0].status()["commit_lsn"])
    nodes[1].stop()
    writer.pipeline("MULTI", "PUBLISH news a", "INCR n", "PUBLISH news b")
    relay.mute_from(b"EXEC")
    writer.send("EXEC")
    expect(subscriber, *"ab")
    nodes[0].kill()
    nodes[1].start()
    await_("the subscription on that node", lambda: nodes[1].call("PUBSUB", "NUMSUB", "news")[1])
    promote_by_force(nodes[1])
    assert writer.reply()[1] == 1
    writer.call("PUBLISH", "news", "end")
    expect(subscriber, "end")


def a_restore_closes_a_subscriber_that_has_had_an_event(processes):
    (node, follower), router = cluster(processes, 2, EVENTS)
    subscriber, news = subscribe(router, SETS, node, follower), subscribe(router, "news", node, follower)
    node.call("SET", "a", 1)
    expect(subscriber, "a")
    follower.stop()
    node.stop()
    shutil.rmtree(node.dir)
    node.start(EVENTS)
    expect_closed(router, subscriber)
    expect(news)


def an_idle_subscriber_of_events_outlasts_the_list_of_epochs(processes):
    nodes, router = cluster(processes, 2, EVENTS)
    subscriber = subscribe(router, SETS, *nodes)
    nodes[0].call("SET", "a", 1)
    expect(subscriber, "a")
    for _ in range(18):
        switch_over(*nodes)
        nodes.reverse()
        router.await_primary(nodes[0])
        nodes[0].await_followers(1, counting=False)
    nodes[0].call("SET", "b", 1)
    expect(subscriber, "b")


def two_async_failovers_close_a_subscriber_of_dropped_events(processes):
    """The last primary lacks commits whose standby events the subscriber has had. Its own event comes at a later position."""
    nodes, relay, router = relayed_cluster(processes, 4, EVENTS)  # the fourth tells the last primary of the second epoch
    subscriber, keys = subscribe(router, SETS, *nodes), [f"k{i}" for i in range(20)]
    nodes[2].stop()
    await_("the router to notice", lambda: router.node(nodes[2])["role"] == "down")
    mute(relay, subscriber)
    nodes[1].await_lsn("applied_lsn", [nodes[0].set(key, 1) for key in keys][-1])
    nodes[0].kill()
    promote_by_force(nodes[1])
    expect(subscriber, *keys, "mute")
    await_("the second epoch", lambda: nodes[3].status()["epoch"] == nodes[1].status()["epoch"])
    nodes[1].kill()
    nodes[2].start()
    await_("the subscription on that node", lambda: nodes[2].call("PUBSUB", "NUMSUB", SETS)[1])
    router.freeze()  # so that the event arrives before the news of the promotion
    promote_by_force(nodes[2])
    for _ in range(2 * len(keys)):
        nodes[2].call("INCR", "unheard")
    nodes[2].set("k0", 1)
    router.thaw()
    expect_closed(router, subscriber)


def a_stalled_listener_gets_the_backlog_of_a_restarted_node(processes):
    (node,), relay, router = relayed_cluster(processes, 1, kind=StallingRelay)
    subscriber = subscribe(router, "news")
    relay.stall(lambda: node.kill().start())
    node.call("PUBLISH", "news", "a")
    relay.resume()
    expect(subscriber, "a")


def a_failed_probe_of_a_restarted_primary_closes_nobody(processes):
    (node,), relay, router = relayed_cluster(processes, 1, kind=StallingRelay)
    subscriber = subscribe(router, "news")
    relay.stall(lambda: node.kill().start())
    await_("a probe to succeed", lambda: router.node(relay)["role"] == "primary")
    node.freeze()
    await_("a probe to fail", lambda: router.node(relay)["role"] == "down")
    node.thaw()
    await_("a probe to succeed again", lambda: router.node(relay)["role"] == "primary")
    node.call("PUBLISH", "news", "a")
    relay.resume()
    expect(subscriber, "a")


def a_stalled_first_listener_on_a_new_primary_closes_its_subscriber(processes):
    (new, old), relay, router = relayed_cluster(processes, 2, kind=StallingRelay)
    switch_over(new, old)
    router.await_primary(old)
    old.await_followers(1, counting=False)  # a former primary stays fenced if it stops before it is told to follow
    new.stop()
    subscriber = subscribe(router, "news")
    relay.stall(new.start)
    old.await_followers(1, counting=False)
    switch_over(old, new)
    new.call("PUBLISH", "news", "a")
    relay.resume()
    expect_closed(router, subscriber)


@clock.controlled()
def a_new_subscriber_gets_no_message_of_a_replaced_primary(processes):
    nodes, router = cluster(processes, 3)
    nodes[0].freeze()
    await_("the router to notice", lambda: router.node(nodes[0])["role"] == "down")
    promote_past_a_frozen_peer(nodes[1])
    subscriber = subscribe(router, "news")
    for process in (router, *nodes[1:]):
        process.freeze()
    nodes[0].thaw()
    nodes[0].call("PUBLISH", "news", "stale")
    for process in (router, *nodes[1:]):
        process.thaw()
    await_("the subscription on that node", lambda: nodes[0].call("PUBSUB", "NUMSUB", "news")[1])
    router.call("PUBLISH", "news", "a")
    expect(subscriber, "a")


def classes_of(node):
    return node.ask("CONFIG", "GET", "notify-keyspace-events")[1]


def config_set_reaches_every_node_with_the_clients_login(processes):
    nodes = new_cluster(processes, 2)
    add_user(nodes[0], "root", "+@all", "~*", "&*")
    for node in nodes:
        node.login = ("root", PASSWORD)
    add_user(nodes[0], "app")
    (password_file := nodes[0].log_path.with_name("password")).write_text(PASSWORD)
    router = start_router(processes, nodes[0], nodes, "--read-timeout=30s", "--user=root", f"--password-file={password_file}")
    Raw(router).send(("AUTH", "app", PASSWORD), "CONFIG SET notify-keyspace-events E$", "QUIT").expect("+OK", "+OK", "+OK")
    await_("the setting on the follower", lambda: classes_of(nodes[1]) == "$E")
    nodes[1].kill().start()
    await_("the setting after a restart", lambda: classes_of(nodes[1]) == "$E")
    nodes[0].ask("ACL", "SETUSER", "app", "-config")
    router.freeze()
    nodes[1].kill().start()
    await_("the follower to apply that", lambda: "-config" in str(nodes[1].ask("ACL", "GETUSER", "app")))
    router.thaw()
    await_("the refusal", lambda: "NOPERM" in str(nodes[1].ask("INFO", "errorstats")))
    assert classes_of(nodes[1]) == ""


def events_that_config_set_has_enabled_go_on(processes):
    nodes, router = cluster(processes, 2)
    router.call("CONFIG", "SET", "notify-keyspace-events", "E$")
    await_("the setting on the follower", lambda: classes_of(nodes[1]) == "$E")
    subscriber = subscribe(router, SETS, *nodes)
    switch_over(*nodes)
    nodes[1].await_followers(1, counting=False)  # the former primary stays fenced if the new one dies before telling it to follow
    nodes[1].await_probe()  # a write between the subscriber's last event and the restart would count as a gap
    # Until the router has the former primary's last setting, it cannot rule out a gap in a further restart.
    await_("the router to probe the former primary", lambda: router.node(nodes[0])["role"] == "follower")
    router.call("SET", "a", 1)
    expect(subscriber, "a")
    nodes[1].kill().start()
    router.call("SET", "b", 1)
    expect(subscriber, "b")
    nodes[1].call("CONFIG", "SET", "notify-keyspace-events", "Eg$")  # this newer setting reaches no other node
    news = subscribe(router, "news", *nodes)
    nodes[1].await_followers(1, counting=False)
    switch_over(nodes[1], nodes[0])
    expect_closed(router, subscriber)
    expect(news)
    assert classes_of(nodes[1]) == "g$E"


def classes_that_a_new_primary_gets_too_late_close_subscribers(processes):
    nodes, router = cluster(processes, 2)
    nodes[0].call("CONFIG", "SET", "notify-keyspace-events", "E$")
    subscriber = subscribe(router, SETS, *nodes)
    router.freeze()
    switch_over(*nodes)
    nodes[1].pipeline("SET lost 1", "CONFIG SET notify-keyspace-events E$")
    router.thaw()
    expect_closed(router, subscriber)


def the_last_classes_of_a_stalled_primary_count(processes):
    nodes, router = cluster(processes, 2)
    subscriber = subscribe(router, SETS, *nodes)
    router.freeze()
    nodes[0].call("CONFIG", "SET", "notify-keyspace-events", "E$")
    hand_over(*nodes, 1)
    nodes[1].call("SET", "lost", 1)
    nodes[0].freeze()
    router.thaw()
    await_("the router to notice", lambda: router.node(nodes[0])["role"] == "down")
    router.await_primary(nodes[1])
    nodes[0].thaw()
    expect_closed(router, subscriber)


play(a_stalled_listener_gets_the_backlog_of_a_restarted_node, a_stalled_first_listener_on_a_new_primary_closes_its_subscriber,
     a_failed_probe_of_a_restarted_primary_closes_nobody, a_proxy_that_gets_the_routers_source_port_is_still_a_proxy,
     config_set_reaches_every_node_with_the_clients_login, events_that_config_set_has_enabled_go_on,
     classes_that_a_new_primary_gets_too_late_close_subscribers, a_new_subscriber_gets_no_message_of_a_replaced_primary,
     a_broken_connection_closes_its_subscriber, a_replaced_primary_that_hangs_closes_all_subscribers,
     a_crash_with_buffered_output_closes_its_subscriber, a_crash_during_a_script_closes_the_subscribers_of_its_channel,
     a_commit_in_doubt_closes_the_subscribers_of_its_messages, a_restart_closes_a_subscriber_that_lacks_events,
     a_message_before_the_router_has_reconnected_closes_subscribers, an_overflow_of_the_backlog_closes_subscribers,
     a_primary_that_the_router_has_never_reached_closes_subscribers, an_earlier_release_keeps_subscribers_only_in_a_switchover,
     a_message_between_two_restarts_closes_subscribers, a_former_primary_that_returns_closes_nobody,
     trimmed_standby_events_close_their_subscriber, standby_events_do_not_name_erased_keys, two_async_failovers_close_a_subscriber_of_dropped_events,
     the_repeat_of_a_dropped_write_closes_a_subscriber_that_had_its_event, a_restore_closes_a_subscriber_that_has_had_an_event,
     an_idle_subscriber_of_events_outlasts_the_list_of_epochs, behind_a_proxy_a_crash_closes_subscribers_and_a_switchover_does_not,
     a_late_answer_as_a_follower_proves_nothing_about_a_later_epoch, a_primary_that_no_probe_has_found_owes_a_proof,
     a_subscription_that_reaches_a_node_after_its_epoch_closes_the_subscriber, a_late_proof_of_one_primary_does_not_cover_the_crash_of_the_next,
     a_whole_epoch_before_the_first_listener_closes_its_subscriber, the_last_classes_of_a_stalled_primary_count,
     a_router_that_trusts_no_end_closes_subscribers_after_a_crash, a_switchover_from_an_earlier_release_closes_subscribers_of_events,
     the_repeat_of_a_dropped_script_closes_a_subscriber_that_had_its_message, the_repeat_of_a_dropped_transaction_publishes_once,
     a_transaction_does_not_overtake_the_repeat_of_one_in_doubt, a_script_that_overtakes_a_repeat_closes_the_subscribers_of_its_channel)
