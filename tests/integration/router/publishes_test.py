"""Tests how the router repeats PUBLISH, and its subscribers' connections. Usage: publishes_test.py SOURCE_DIR BUILD_DIR [TEST...]"""
# test: asan tsan coverage

import json
import struct
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, Router, attempt, kill_and_promote, peers, tool
from processes import await_
from relays import Relay
from routed import Raw, await_applied, new_cluster
from scenes import PASSWORD, add_user, play


def start_router(processes, nodes, *flags, name="router"):
    flags = "--read-timeout=30s", "--trust-eof=always", *flags  # a relay loses only what a test tells it to
    return Router(processes, nodes[0], name=name).start("--timeout=50s", *flags).await_followers(len(nodes) - 1)


def relayed_cluster(processes, count, *flags):
    """Routers reach the primary through the relay."""
    nodes = [Node(processes, "n0")]
    nodes += [Node(processes, f"n{i}", nodes[0]) for i in range(1, count)]
    relay = Relay(nodes[0])
    for node in nodes:
        node.start(*flags, *(peers(*nodes) if count > 1 else ()), *[f"--client-address={relay.address}"] * (node is nodes[0]))
    nodes[0].await_followers(count - 1, counting=False)
    return nodes, relay


def expect_messages(subscriber, *texts):
    assert (got := [subscriber.reply()[-1] for _ in texts]) == list(texts), got


def a_repeat_after_a_kill_arrives_once(processes):
    nodes, relay = relayed_cluster(processes, 3)
    routers = [start_router(processes, [relay, *nodes[1:]], name=f"router{i}") for i in range(2)]
    publisher, subscriber, direct = Raw(routers[0]), Raw(routers[1]), {node: Raw(node) for node in nodes[1:]}
    subscriber.pipeline("SUBSCRIBE news", "PSUBSCRIBE n*", "PSUBSCRIBE *s", "SSUBSCRIBE shard")
    for c in direct.values():
        c.call("SUBSCRIBE", "news")
    await_("a subscription on each node", lambda: all(n.ask("PUBSUB", "SHARDNUMSUB", "shard")[1] for n in nodes))
    publisher.call("SET", "k", 1)
    relay.mute_from(b"*5\r\n$9\r\nDW.ROUTED")
    publisher.send("PUBLISH news 1", "INCR n", "SPUBLISH shard 2", "PUBLISH news 3")
    expect_messages(subscriber, *"1112333")
    for c in direct.values():
        expect_messages(c, *"13")
    nodes[0].freeze()
    publisher.send("PUBLISH news 4")
    new = kill_and_promote(*nodes)
    publisher.expect(":4", ":1", ":1", ":4", ":4")
    expect_messages(subscriber, *"444")
    assert subscriber.call("PING") == ["pong", ""]
    expect_messages(direct[new], "4")
    assert direct[new].call("PING") == ["pong", ""]


def a_reply_waits_for_the_subscribers_sockets(processes):
    node, = new_cluster(processes, 1, "--resp-threads=2", "--notify-keyspace-events=E$")
    router = start_router(processes, [node])
    routed, direct = Raw(router), Raw(node)
    subscribers = [Raw(router).send("SUBSCRIBE news __keyevent@0__:set").skip_to(":2") for _ in range(50)]
    plain, transaction = ["PUBLISH news x"], ["MULTI", "PUBLISH news x", "EXEC"]
    for publisher, commands in ((routed, plain), (routed, transaction), (routed, ["SET x 1"]), (direct, plain), (direct, transaction)) * 5:
        publisher.pipeline(*commands)
        node.freeze()
        for c in subscribers:
            expect_messages(c, "x")
        node.thaw()


def a_new_primary_sends_the_missing_events(processes):
    nodes, relay = relayed_cluster(processes, 3, "--notify-keyspace-events=E$", "--mode=sync", "--acks=1")
    router = start_router(processes, [relay, *nodes[1:]])
    writer, subscriber, latecomer = (Raw(router) for _ in range(3))
    subscriber.pipeline("SUBSCRIBE __keyevent@0__:set", "PSUBSCRIBE __keyevent*")
    await_("a subscription on each node", lambda: all(n.ask("PUBSUB", "NUMPAT") for n in nodes))
    writer.call("SET", "a", 1)
    expect_messages(subscriber, *"aa")
    relay.mute_from(b"mute")
    subscriber.send("PING mute")
    await_("the relay to drop the subscriber's events", lambda: relay.muted)
    latecomer.call("SUBSCRIBE", "__keyevent@0__:set")
    writer.call("MSET", "b", 1, "c", 1)
    expect_messages(latecomer, *"bc")
    await_applied(*nodes)  # otherwise the new primary could answer the PING before it has the events
    kill_and_promote(*nodes)
    expect_messages(subscriber, *"bbcc", "mute")
    writer.call("SET", "d", 1)
    expect_messages(subscriber, *"dd")
    expect_messages(latecomer, "d")


def a_repeated_transaction_publishes_once(processes):
    nodes, relay = relayed_cluster(processes, 3, "--mode=sync", "--acks=1")
    routers = [start_router(processes, [relay, *nodes[1:]], name=f"router{i}") for i in range(2)]
    publisher, early, late = Raw(routers[0]), Raw(routers[1]), Raw(routers[1])
    early.call("SUBSCRIBE", "news")
    publisher.pipeline("MULTI", "PUBLISH news 1", "INCR n", "PUBLISH news 2")
    relay.mute_from(b"EXEC")
    publisher.send("EXEC")
    expect_messages(early, *"12")
    routers[0].freeze()
    kill_and_promote(*nodes)
    late.call("SUBSCRIBE", "news")  # it stands for a subscriber to which the first attempt was not delivered
    routers[0].thaw()
    assert publisher.reply() == [1, 1, 1]
    publisher.call("PUBLISH", "news", "end")
    expect_messages(late, "1", "2", "end")
    expect_messages(early, "end")


def a_restarted_node_keeps_messages_for_late_subscribers(processes):
    node, = new_cluster(processes, 1, "--notify-keyspace-events=E$")
    routers = [start_router(processes, [node], name=f"router{i}") for i in range(2)]
    publisher, subscriber = Raw(routers[0]), Raw(routers[1])
    publisher.call("PUBLISH", "news", "early")
    subscriber.pipeline("SUBSCRIBE news", "PSUBSCRIBE __keyevent*")
    routers[1].freeze()
    node.kill()
    node.start()
    publisher.pipeline("PUBLISH news a", "PUBLISH sport x")
    publisher.call("SET", "b", 1)
    routers[1].thaw()
    expect_messages(subscriber, *"ab")
    assert subscriber.call("PING") == ["pong", ""]


def the_backlog_does_not_name_erased_keys(processes):
    node, = new_cluster(processes, 1, "--notify-keyspace-events=EA")
    listener = Raw(node).send(f"DW.ROUTED 0 ID {1 << 48} LISTENS", "DW.ROUTED 60000 RESUMES").expect("+OK", "+OK")
    node.call("SET", "customer", 1)
    await_("the erasure", lambda: tool("erase", node.resp, "customer").returncode == 0)
    await_("its completion", lambda: json.loads(node.call("DW.ERASE", "LIST"))[0]["state"] == "complete")
    listener.send("PSUBSCRIBE __keyevent*", "DW.ROUTED 0 MARK").skip_to(":1").expect("@")


def a_client_gets_its_own_message_before_later_replies(processes):
    node, = new_cluster(processes, 1)
    for server in (node, start_router(processes, [node])):
        c = Raw(server)
        c.call("HELLO", 3)
        c.send(f"SUBSCRIBE own{server.resp}").skip_to(":1")
        c.send(*[f"PUBLISH own{server.resp} x", "ECHO y"] * 3)
        for _ in range(3):
            c.expect(":1", ">3").skip_to("x").expect("$1", "y")


def a_repeat_on_the_same_node_arrives_once(processes):
    (node,), relay = relayed_cluster(processes, 1)
    router = start_router(processes, [relay])
    publisher, subscribers = Raw(router), (Raw(router), Raw(node))
    for c in subscribers:
        c.call("SUBSCRIBE", "news")
    for text in "12":
        publisher.call("PING")
        relay.mute_from(b"+switch-master")
        publisher.send("PUBLISH +switch-master x", f"PUBLISH news {text}")
        for c in subscribers:
            expect_messages(c, text)
        relay.cut()
        publisher.expect("-ERR cannot publish", ":2")
    assert Raw(router).call("PUBLISH", "news", "end") == 2
    for c in subscribers:
        expect_messages(c, "end")

    publisher = Raw(start_router(processes, [relay], "--no-tokens", name="plain")).send("PING").expect("+PONG")
    relay.mute_from(b"PUBLISH")
    publisher.send("PUBLISH news doubt")
    expect_messages(subscribers[0], "doubt")
    relay.cut()
    publisher.expect("-INDOUBT")


def a_user_cannot_suppress_the_messages_of_another(processes):
    node, = new_cluster(processes, 1)
    for user in ("root", "other"):
        add_user(node, user, "+@all", "~*", "&*")
    (password_file := node.log_path.with_name("password")).write_text(PASSWORD)
    subscriber = Raw(start_router(processes, [node], "--user=root", f"--password-file={password_file}"))
    subscriber.pipeline(("AUTH", "root", PASSWORD), "SUBSCRIBE news")
    for user, sequence, repeat, text in (("other", 9, 1, "a"), ("root", 5, 0, "b"), ("root", 5, 1, "duplicate"), ("root", 6, 1, "c")):
        c = Raw(node).send("DW.ROUTED 0", ("AUTH", user, PASSWORD)).expect("+OK", "+OK")
        assert c.call("DW.ROUTED", struct.pack("<QQQI", 1, sequence, repeat, 0), "PUBLISH", "news", text) == 1
    expect_messages(subscriber, *"abc")
    c.send("DW.ROUTED short PUBLISH news x").expect("-ERR syntax")
    Raw(node).send("DW.ROUTED 0", ("DW.ROUTED", "x" * 28, "PUBLISH", "news", "x")).expect("+OK", "-NOAUTH")


def a_subscriber_needs_only_one_client_slot(processes):
    count = 20
    node, = new_cluster(processes, 1, f"--max-clients={count + 1}")  # one is for the router's probe
    router = start_router(processes, [node])
    clients = [Raw(router) for _ in range(count)]
    for c in clients:
        c.call("HELLO", 3)
    for c in clients:
        c.send("SUBSCRIBE news", "INCR n")
    for c in clients:
        c.skip_to(":1").expect(":")
    assert clients[0].call("PUBLISH", "news", "hello") == count
    node.stop()
    for c in clients:
        expect_messages(c, "hello")
        c.send("INCR n")
    node.start()
    assert sorted(c.reply() for c in clients) == list(range(count + 1, 2 * count + 1))
    await_("the listeners", lambda: clients[0].call("PUBSUB", "NUMSUB", "news")[1] == count)
    last = Raw(node).send("PING").expect("+PONG")
    Raw(node).expect("-ERR max number of clients")
    for c in clients:
        c.close()
    await_("the router to close its connections", lambda: "connected_clients:2\r" in last.call("INFO", "clients"))
    direct = [Raw(node) for _ in range(count)]
    assert sum(attempt(c.call, "PING") == "PONG" for c in direct) == count - 1


play(a_repeat_after_a_kill_arrives_once, a_repeat_on_the_same_node_arrives_once, a_user_cannot_suppress_the_messages_of_another,
     a_subscriber_needs_only_one_client_slot, a_reply_waits_for_the_subscribers_sockets, a_new_primary_sends_the_missing_events,
     a_repeated_transaction_publishes_once, a_restarted_node_keeps_messages_for_late_subscribers,
     a_client_gets_its_own_message_before_later_replies, the_backlog_does_not_name_erased_keys)
