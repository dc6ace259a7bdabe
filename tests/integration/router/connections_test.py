"""A connection to a router ends, goes on and gets its own messages in the same way as a connection to a node.

Usage: connections_test.py SOURCE_DIR BUILD_DIR [TEST...]
"""
# test: asan tsan coverage

import contextlib
import pathlib
import signal
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Router
from processes import await_
from routed import Raw, new_cluster, switch_over
from scenes import PASSWORD, add_user, play

TOO_LARGE = b"x" * ((64 << 20) + 1)


def node_and_router(processes):
    node = new_cluster(processes, 1)[0]
    return node, Router(processes, node).start()


def expect_closed(client):
    with contextlib.suppress(ConnectionResetError):
        client.expect_end()


def expect_revoked(client, *commands):
    """There is no reply if the primary first refuses the login of the router's idle connection."""
    with contextlib.suppress(ConnectionError):
        replies = client.send(*commands).file.readlines()
        assert all(reply.startswith((b"-NOAUTH", b"-WRONGPASS")) for reply in replies), replies


def killed_clients_are_closed(processes):
    for server in node_and_router(processes):
        idle, blocked, in_multi = clients = [Raw(server) for _ in range(3)]
        ids = [client.call("CLIENT", "ID") for client in clients]
        in_multi.send("MULTI", "INCR n").expect("+OK", "+QUEUED")
        blocked.send("BLPOP jobs 0")
        await_("the client to block", lambda server=server: "blocked_clients:1" in server.call("INFO", "clients"))
        for client, number in zip((idle, blocked, in_multi), ids, strict=True):
            assert server.call("CLIENT", "KILL", "ID", number) == 1
            expect_closed(client)
        assert server.pipeline(["RPUSH", "jobs", "a"], ["LPOP", "jobs"], ["GET", "n"]) == [1, "a", None]

        own = Raw(server)
        own.send(f"CLIENT KILL ID {own.call('CLIENT', 'ID')} SKIPME no", "INCR n").expect(":1")
        expect_closed(own)
        assert server.call("GET", "n") is None


def http_requests_run_nothing(processes):
    for server in node_and_router(processes):
        expect_closed(Raw(server).send("POST / HTTP/1.1", "Host: localhost", "", "SET k 1"))
        assert server.call("GET", "k") is None


def oversized_commands_fail_alone(processes):
    replies = []
    for server in node_and_router(processes):
        commands = "SET k 1", "MULTI", ["SET", "k", TOO_LARGE, "XX"], "INCR k", "EXEC", "GET k"
        client = Raw(server).send(*commands)
        replies.append([client.raw() for _ in commands])
    assert replies[0] == replies[1] and replies[0][-1] == b"$1\r\n1\r\n", replies


def own_messages_follow_the_reply(processes):
    for server in node_and_router(processes):
        client = Raw(server)
        client.call("HELLO", 3)
        client.call("SUBSCRIBE", "news")
        for i in range(1, 51):
            client.send("MULTI", "INCR n", "PUBLISH news hello", "EXEC")
            assert [client.reply() for _ in range(5)][3:] == [[i, 1], ["message", "news", "hello"]]
        client.call("DEL", "n")
        client.call("UNSUBSCRIBE")


def a_client_cannot_hide_or_change_its_id(processes):
    node, router = node_and_router(processes)
    claim = f"DW.ROUTED 0 ID {1 << 50}"
    hidden = Raw(node).send(f"{claim} LISTENS").expect("+OK")
    assert f"id={1 << 50} " in node.call("CLIENT", "LIST") and f"id={1 << 50} " not in router.call("CLIENT", "LIST")
    hidden.send(claim).expect("-ERR")
    client = Raw(router)
    own = client.call("CLIENT", "ID")
    assert client.send(claim).expect("-ERR").call("CLIENT", "ID") == own


def a_name_set_in_a_transaction_is_kept(processes):
    node, router = node_and_router(processes)
    client = Raw(router)
    client.send("MULTI", "CLIENT SETNAME web", "CLIENT SETNAME 'not valid'", "EXEC").skip_to("*2").expect("+OK", "-ERR")
    client.pipeline("MULTI", "CLIENT SETNAME discarded", "DISCARD")
    node.stop()
    node.start()
    assert client.call("CLIENT", "GETNAME") == "web"


@clock.controlled()
def a_cache_is_not_left_without_invalidations(processes):
    node = new_cluster(processes, 1)[0]
    router = Router(processes, node).start("--timeout=50s")
    client = Raw(router)
    client.pipeline("HELLO 3", "CLIENT TRACKING ON")
    node.kill()
    await_("the router to miss the primary", lambda: not router.ok("/readyz"))
    clock.skip(51)
    client.socket.settimeout(30)  # the router's timeout cannot pass in real time meanwhile
    expect_closed(client)


def logins_and_permissions_change(processes):
    node = new_cluster(processes, 1)[0]
    add_user(node, "root")
    add_user(node, "app")
    pathlib.Path("password").write_text(PASSWORD)
    router = Router(processes, node).start("--timeout=50s", "--user=root", "--password-file=password")
    plain, selected = Raw(router), Raw(router)
    for client in plain, selected:
        client.call("AUTH", "app", PASSWORD)
    selected.call("SELECT", 1)
    node.admin("ACL", "SETUSER", "app", "-select")
    node.admin("ACL", "SETUSER", "root", "resetpass", ">another password")
    pathlib.Path("password").write_text("another password")
    router.process.send_signal(signal.SIGHUP)
    node.stop()
    node.start()
    assert plain.call("INCR", "n") == 1
    selected.send("INCR n").expect("-NOPERM")
    expect_closed(selected)


def sessions_can_be_ended_after_a_switchover(processes):
    old, new = new_cluster(processes, 2)
    for user in "root", "killed", "disabled", "deleted":
        add_user(old, user, "+@all", "~*", "&*")
    pathlib.Path("password").write_text(PASSWORD)
    router = Router(processes, old).start("--timeout=50s", "--user=root", "--password-file=password").await_followers(1)
    router.login = "root", PASSWORD

    def session(user, *commands):
        client = Raw(router)
        client.pipeline(("AUTH", user, PASSWORD), ("CLIENT", "SETNAME", "session"), *commands)
        return client

    killed = [session("killed", *commands) for commands in (["SET k 1"], ["GET k"], ["MULTI", "INCR n"], ["WATCH k"], ["SUBSCRIBE news"])]
    revoked = [[session(user, command) for command in ("GET k", "SET k 1", "SUBSCRIBE news")] for user in ("disabled", "deleted")]
    switch_over(old, new, "--user=root", "--password-file=password")
    router.await_primary(new)
    await_("the new primary to list every session", lambda: router.call("CLIENT", "LIST").count("name=session") == 11)
    assert router.call("CLIENT", "KILL", "USER", "killed") == len(killed)
    for client in killed:
        expect_closed(client)

    router.pipeline("ACL SETUSER disabled off", "ACL DELUSER deleted", "SET k secret", "PUBLISH news secret")
    for reader, writer, subscriber in revoked:
        expect_revoked(reader, "GET k")
        expect_revoked(writer, "INCR n", "LPUSH jobs a")
        expect_closed(subscriber)
    assert router.call("EXISTS", "n", "jobs") == 0


play(sessions_can_be_ended_after_a_switchover, a_name_set_in_a_transaction_is_kept, a_cache_is_not_left_without_invalidations, logins_and_permissions_change,
     killed_clients_are_closed, http_requests_run_nothing, oversized_commands_fail_alone, own_messages_follow_the_reply,
     a_client_cannot_hide_or_change_its_id)
