"""Tests Pub/Sub, tracking and CLIENT REPLY through the router. Usage: subscriptions_test.py SOURCE_DIR BUILD_DIR [TEST...]"""
# test: asan tsan coverage

import concurrent.futures
import sys
import threading

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Router, kill_and_promote
from processes import await_
from routed import Raw, new_cluster, switch_over
from scenes import PASSWORD, add_user, play

ROUTED_ID = 1 << 48


def start_router(processes, nodes):
    return Router(processes, nodes[0]).start("--timeout=50s", "--read-timeout=30s").await_followers(len(nodes) - 1)


def await_listeners(nodes, channel, count):
    await_("a subscription on each node", lambda: all(n.ask("PUBSUB", "NUMSUB", channel)[1] == count for n in nodes))


def switchovers_lose_no_message(processes):
    nodes = new_cluster(processes, 3, "--mode=sync", "--acks=1")
    for node in nodes:
        node.ask("CONFIG", "SET", "notify-keyspace-events", "K$")
    routers = [start_router(processes, nodes) for _ in range(2)]
    plain, events, resp3 = (Raw(routers[0]) for _ in range(3))
    assert plain.call("SUBSCRIBE", "news") == ["subscribe", "news", 1]
    events.call("PSUBSCRIBE", "__keyspace@0__:*")
    resp3.call("HELLO", 3)
    resp3.send("PSUBSCRIBE n*").skip_to(":1")
    await_listeners(nodes, "news", 1)
    stop, sent = threading.Event(), [0]

    def publish():
        clients = [Raw(router) for router in routers]
        while not stop.is_set():
            n = sent[0]
            commands = (f"PUBLISH news {n}", f"SET k{n} 1", f"PUBLISH news {n + 1}", f"PUBLISH news {n + 2}")
            assert clients[n % 2].pipeline(*commands) == [2, "OK", 2, 2]
            sent[0] += 3

    with concurrent.futures.ThreadPoolExecutor() as pool:
        publisher = pool.submit(publish)
        try:
            for old, new in ((0, 1), (1, 2), (2, 0)):
                switch_over(nodes[old], nodes[new])
                await_("more messages", lambda goal=sent[0] + 30: sent[0] > goal or publisher.done())
                for router in routers:
                    router.await_primary(nodes[new])
                    router.await_ready().await_followers(2)
        finally:
            stop.set()
        publisher.result()
    for n in range(sent[0]):
        assert plain.reply() == ["message", "news", str(n)]
        resp3.expect(">4", "$8", "pmessage", "$2", "n*", "$4", "news", "$", f"{n}\r")
        assert n % 3 or events.reply()[2] == f"__keyspace@0__:k{n}"
    assert plain.call("PING") == events.call("PING") == ["pong", ""]
    assert resp3.call("INCR", "n") == 1


def commands_match_a_node(processes):
    nodes = new_cluster(processes, 2)
    router = start_router(processes, nodes)
    session = ("UNSUBSCRIBE", "SUBSCRIBE a b", "SSUBSCRIBE s", "PSUBSCRIBE p*", "PING x", "GET none", "CLIENT REPLY OFF",
               "UNSUBSCRIBE a", "PUNSUBSCRIBE", "SUNSUBSCRIBE", "UNSUBSCRIBE", "CLIENT REPLY ON", "CLIENT REPLY SKIP", "GET none",
               "ECHO 1", "CLIENT REPLY OFF", "NOSUCH", "SUBSCRIBE a", "PING", "RESET", "CLIENT REPLY x", "MULTI", "SUBSCRIBE a",
               "EXEC", "QUIT")
    for protocol in (2, 3):
        clients = [Raw(server) for server in (nodes[0], router)]
        for c in clients:
            c.call("HELLO", protocol)
        direct, routed = (c.send(*session).file.read() for c in clients)
        assert direct == routed, (direct, routed)
    subscriber = Raw(router).send("SUBSCRIBE news").skip_to(":1")
    await_listeners(nodes, "news", 1)
    assert nodes[1].ask("PUBLISH", "news", "local") == 0
    assert nodes[0].ask("PUBLISH", "news", "direct") == 1
    assert subscriber.reply()[2] == "direct"
    assert Raw(router).call("CLIENT", "KILL", "TYPE", "pubsub") == 1
    subscriber.expect_end()
    await_listeners(nodes, "news", 0)


def past_flushes(client):
    """Skips invalidations of all keys. One failover can cause several, because a new primary may refuse the first link."""
    while isinstance(reply := client.reply(), list) and reply[-1] is None:
        pass
    return reply


def state_survives_a_failover(processes):
    nodes = new_cluster(processes, 3, "--mode=sync", "--acks=1")
    router, other = (start_router(processes, nodes) for _ in range(2))
    writer, cache, broadcast, redirecting, target = Raw(router), Raw(router), Raw(router), Raw(router), Raw(other)
    target_id = target.call("CLIENT", "ID")
    redirecting.send(f"CLIENT TRACKING ON REDIRECT {target_id}", "GET r").expect("+OK", "$-1")
    target.call("SUBSCRIBE", "__redis__:invalidate")
    for c in (cache, broadcast):
        c.call("HELLO", 3)
    cache.send("CLIENT TRACKING ON OPTIN").expect("+OK")
    broadcast.send("CLIENT TRACKING ON BCAST PREFIX a", "CLIENT TRACKING ON BCAST PREFIX b").expect("+OK", "+OK")
    single = Raw(router)
    single.call("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "a", "REDIRECT", single.call("CLIENT", "ID"))
    single.call("SUBSCRIBE", "__redis__:invalidate")
    muted = Raw(router).send("CLIENT REPLY OFF", "INCR m")
    subscriber = Raw(router).send("SSUBSCRIBE news").skip_to(":1")
    await_listeners(nodes, "__redis__:invalidate", 2)

    def check_invalidations():
        cache.send("CLIENT CACHING YES", "GET a")
        assert (replies := [past_flushes(cache), past_flushes(cache)]) == ["OK", None], replies
        redirecting.send("GET a").expect("$-1")
        writer.send("MULTI", "SET a 1", "DEL a", "EXEC").skip_to(":1")
        for c in (cache, broadcast):
            kind, keys = past_flushes(c)
            assert (kind, set(keys)) == ("invalidate", {"a"})
        assert past_flushes(target) == ["message", "__redis__:invalidate", ["a"]]
        assert set(past_flushes(single)[2]) == {"a"}

    check_invalidations()
    # A new primary that still had to apply that write would invalidate its key once more.
    await_("the followers to apply it", lambda: len({node.status()["applied_lsn"] for node in nodes}) == 1)
    kill_and_promote(*nodes)
    for c in (cache, broadcast):
        c.skip_to("_")
    assert target.reply() == single.reply() == ["message", "__redis__:invalidate", None]
    check_invalidations()
    muted.send("INCR m", "CLIENT REPLY ON", "GET m").expect("+OK", "$1", "2")
    await_("the subscription to move", lambda: writer.call("SPUBLISH", "news", "hello") == 1)
    assert subscriber.reply() == ["smessage", "news", "hello"]
    target.call("UNSUBSCRIBE")
    assert target.call("CLIENT", "ID") == target_id


def open_listener(node, *setup):
    """Connects to the node as a router does for the client ROUTED_ID."""
    return Raw(node).send(f"DW.ROUTED 0 ID {ROUTED_ID} LISTENS", *setup, "DW.ROUTED 0 MARK").skip_to("@0")


def a_node_tells_a_listener_its_addresses(processes):
    node, = new_cluster(processes, 1)
    listener = open_listener(node)
    local, remote = ("{}:{}".format(*end) for end in (listener.socket.getsockname(), listener.socket.getpeername()))
    assert listener.call("DW.ROUTED", 0, "PEER") == local  # routers of earlier releases ask for this
    assert listener.call("DW.ROUTED", 0, "ADDRESSES") == f"{local} {remote}"


def a_listener_has_no_privileges(processes):
    node, = new_cluster(processes, 1)
    add_user(node, "root")
    node.login = ("root", PASSWORD)
    for user in ("app", "other"):
        assert node.ask("ACL", "SETUSER", user, "on", ">app-password", "+@read", "+@write", "~*") == "OK"
    target, impostor = (open_listener(node, f"HELLO 3 AUTH {user} app-password") for user in ("app", "other"))
    impostor.send("SET k 1", "GET k", "CLIENT TRACKING ON", "CLIENT SETNAME x").expect("-ERR", "-ERR", "-ERR", "+OK")
    cache = Raw(node).send("AUTH app app-password", f"CLIENT TRACKING ON REDIRECT {ROUTED_ID}", "GET k", "SET k 2")
    cache.expect("+OK", "+OK", "$-1", "+OK")
    target.expect(">2", "$10", "invalidate", "*1", "$1", "k")
    impostor.send("PING").expect("+PONG")
    assert node.ask("CLIENT", "KILL", "USER", "other") == 1
    impostor.file.read()


def caching_survives_a_lost_link(processes):
    node, = new_cluster(processes, 1)
    cache = Raw(start_router(processes, [node]))
    cache.call("HELLO", 3)
    cache.send("CLIENT TRACKING ON OPTIN", "CLIENT CACHING YES").expect("+OK", "+OK")
    node.restart()
    cache.expect(">2", "$10", "invalidate", "_").send("GET k").expect("_")
    node.set("k", 1)
    cache.send("PING").expect(">2", "$10", "invalidate", "*1", "$1", "k", "+PONG")


def a_new_listener_invalidates_all_keys(processes):
    node, = new_cluster(processes, 1)
    listeners = [open_listener(node, "SUBSCRIBE __redis__:invalidate")]
    cache = Raw(node).send(f"CLIENT TRACKING ON REDIRECT {ROUTED_ID}").expect("+OK")
    for key, node_notices in (("a", True), ("b", False)):
        cache.send(f"GET {key}", f"SET {key} 1").expect("$-1", "+OK")
        assert listeners[-1].reply()[2] == [key]
        if node_notices:
            listeners[-1].close()
        listeners.append(open_listener(node, "SUBSCRIBE __redis__:invalidate"))
        cache.call("PING")
        assert listeners[-1].call("PING") == ["message", "__redis__:invalidate", None]
        assert listeners[-1].reply() == ["pong", ""]


def a_lost_target_ends_a_resp2_client(processes):
    node, = new_cluster(processes, 1)
    router, target = start_router(processes, [node]), Raw(node)
    track = f"CLIENT TRACKING ON BCAST REDIRECT {target.call('CLIENT', 'ID')}"
    behind_old_router = Raw(node).send("DW.ROUTED 0", track).expect("+OK", "+OK")
    pinned = Raw(router).send("MULTI", track, "EXEC").expect("+OK", "+QUEUED", "*1", "+OK")
    routed = Raw(router).send(track).expect("+OK")
    target.send("QUIT").expect("+OK").expect_end()
    node.set("k", 1)
    for c in (pinned, behind_old_router, routed):
        assert c.file.readline() == b""


play(a_node_tells_a_listener_its_addresses,
     switchovers_lose_no_message, commands_match_a_node, state_survives_a_failover, a_listener_has_no_privileges,
     caching_survives_a_lost_link, a_new_listener_invalidates_all_keys, a_lost_target_ends_a_resp2_client)
