"""Tests ACL grants of single commands, MONITOR, WAITAOF, FAILOVER and the filters of CLIENT LIST, also through the router.

usage: server_commands_test.py SOURCE_DIR BUILD_DIR [SCENE...]
"""
# test: asan tsan lua seconds=20

import itertools
import json
import pathlib
import re
import secrets
import socket
import sys
import time
import uuid

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Etcd, Router, attempt, await_failover_ready, await_settled, dabbawal, peers, start_cluster
from processes import HOST, await_, eventually
from scenes import PASSWORD, add_user, has_lua, play, says


def token():
    """Returns a version 7 UUID."""
    return str(uuid.UUID(int=time.time_ns() // 10**6 << 80 | 7 << 76 | 2 << 62 | secrets.randbits(62)))


# ---- grants ------------------------------------------------------------------------------------------------------------


def start_with_root(node):
    add_user(node.start(), "root", "+@all", "~*", "&*")
    node.login = ("root", PASSWORD)
    return node.connect()


def user(server, name, rules):
    server.call("ACL", "SETUSER", name, "reset", "on", f">{PASSWORD}", *rules.split())
    return server.connect(login=(name, PASSWORD))


def rules_of(root, name):
    fields = root.call("ACL", "GETUSER", name)
    return fields[fields.index("commands") + 1]


def is_closed(client):
    try:
        while True:
            client.raw()
    except ConnectionError:
        return True


def a_grant_allows_one_command_within_the_patterns(node):
    root = start_with_root(node)
    root.call("MSET", "a1", 1, "b1", 2)
    app = user(node, "app", "~a* &news -@all +GET +incr +keys +eval +config|get +publish +subscribe")
    assert app.pipeline("GET a1", "INCR a1", "KEYS *", "CONFIG GET databases", "PUBLISH news x") == ["1", 2, ["a1"], ["databases", "16"], 0]
    for refused in ("GET b1", "MGET a1", "SET a1 1", "CONFIG SET maxclients 9", "PUBLISH other x", "PSUBSCRIBE news", "DW.STATUS", "DBSIZE"):
        says(app.ask(*refused.split()), "NOPERM")
        says(root.call("ACL", "DRYRUN", "app", *refused.split()), "User app has no permissions")
    assert root.call("ACL", "DRYRUN", "app", "GET", "a1") == "OK"
    says(root.ask("ACL", "DRYRUN", "app", "CONFIG", "GET"), "wrong number of arguments")
    says(root.ask("ACL", "DRYRUN", "nobody", "PING"), "not found")
    assert app.call("EVAL", "return redis.call('get', KEYS[1])", 1, "a1") == "2"
    says(app.ask("EVAL", "return redis.call('del', 'a1')", 0), "can't run this command")
    says(app.ask("EVAL", "return redis.call('get', 'b1')", 0), "can't access")
    says(app.ask("DW.ONCE", token(), "DEL", "a1"), "NOPERM")
    once = ("DW.ONCE", token(), "EXEC")
    assert [app.pipeline("MULTI", "INCR a1", once)[2] for _ in range(2)] == [[3], [3]]
    node.login = ("app", PASSWORD)
    assert node.request("/status")[0] == 403
    node.login = ("root", PASSWORD)

    app.pipeline("MULTI", "INCR a1")
    root.call("ACL", "SETUSER", "app", "-incr")
    says(app.ask("EXEC"), "NOPERM")
    app.call("SUBSCRIBE", "news")
    root.call("PUBLISH", "news", "hello")
    assert app.reply() == ["message", "news", "hello"]
    as_root = {"DABBAWAL_USER": "root", "DABBAWAL_PASSWORD": PASSWORD}
    dabbawal("user", "deny", node.resp, "app", "subscribe,publish", env=as_root)
    assert is_closed(app)
    dabbawal("user", "allow", node.resp, "app", "ttl", env=as_root)
    says(node.restart().call("ACL", "LIST")[0], "-@all +get +keys +eval +config|get +ttl")


def a_grant_follows_later_rules(node):
    root = start_with_root(node)
    for rules, expected in {
        "+get +get +set": "+get +set", "+get -get": "", "+get -get +get": "+get", "+get +set -@read": "+set", "+get -@all": "",
        "+get +@read -get": "+@read -get", "+hget +get -@hash": "-@hash +get", "+get -ping": "-ping +get",
        "+function|load +get -@admin": "+get", "-@dangerous +flushall +flushall": "-@dangerous +flushall",
        "+slowlog -slowlog|reset": "+slowlog|get +slowlog|len",
        # Releases without grants accept these, so they must not grant anything.
        "+@read +get -@read": "", "-get +get": "", "+client +acl +sentinel": "", "+@monitor +config": "+@monitor",
        "+@read -@dangerous +keys +flushall -@read": "-@dangerous +keys +flushall",
    }.items():
        root.call("ACL", "SETUSER", "app", "reset", "~*", *rules.split())
        assert sorted(rules_of(root, "app").split()) == sorted(f"-@all {expected}".split()), (rules, rules_of(root, "app"))
    for command in "KEYS *", "FLUSHALL":
        says(root.call("ACL", "DRYRUN", "app", *command.split()), "no permissions")
    root.call("ACL", "SETUSER", "app", "-@dangerous", "+flushall", "+flushall", "+@read", "-@sortedset")
    for command in "FLUSHALL", "GEOPOS k m":
        says(root.call("ACL", "DRYRUN", "app", *command.split()), "no permissions")
    if has_lua():
        app = user(node, "app", "~x* -@scripting +@scripting +set")
        assert app.call("EVAL", "return redis.call('SET', 'x', 1)", 0) == "OK"
        says(app.ask("EVAL", "return redis.call('GET', 'x')", 0), "can't run this command")
        root.call("ACL", "SETUSER", "app", "-@scripting")
        says(app.ask("EVAL", "return 1", 0), "NOPERM")
    says(root.ask("ACL", "SETUSER", "app", "reset", "+dw.feed"), "cannot be allowed by itself")
    says(root.ask("ACL", "SETUSER", "app", "+=get"), "Unknown command")
    names = root.call("ACL", "CAT", "read") + root.call("ACL", "CAT", "write")
    says(root.ask("ACL", "SETUSER", "many", *(f"+{name}" for name in names[:200] if not name.startswith("dw."))), "limit of 1024 bytes")
    root.call("ACL", "SETUSER", "app", "reset", "on", "~*", "+get")
    broad = json.loads(root.call("DW.COMPLIANCE"))["users"]["broad"]
    assert [(u["reads_all_keys"], u["writes_all_keys"]) for u in broad if u["name"] == "app"] == [(True, False)]


def a_grant_works_through_the_router(processes, node):
    root = start_with_root(node)
    pathlib.Path("password").write_text(PASSWORD)
    router = Router(processes, node).start("--user", "root", "--password-file", "password")
    user(node, "app", "~a* +get +set +incr +blpop")
    app = router.connect(login=("app", PASSWORD))
    assert app.pipeline(*(f"SET a{i} 1" for i in range(8)), "MULTI", "INCR a1", "EXEC", "GET a1", "BLPOP al 0.01")[-3:] == [[2], "2", None]
    says(app.ask("DEL", "a1"), "NOPERM", "'del'")
    assert root.call("ACL", "DRYRUN", "app", "DW.REPEATING", token()) == "OK"


def a_grant_keeps_a_cache_valid(node):
    root = start_with_root(node)
    app = user(node, "app", "~a +get")
    app.pipeline("HELLO 3", "CLIENT TRACKING ON", "GET a")
    root.call("SET", "a", 1)
    assert app.reply() == ["invalidate", ["a"]]


# ---- MONITOR -----------------------------------------------------------------------------------------------------------


def lines_until_now(monitor, client):
    """Returns each line without its time and address."""
    client.call("ECHO", "end")
    lines = []
    while not (line := monitor.reply()).endswith('"ECHO" "end"'):
        db, origin, words = re.fullmatch(r"\d+\.\d{6} \[(\d+) (lua|[\d.]+:\d+)\] (.*)", line).groups()
        lines.append(f"{db}{' lua' * (origin == 'lua')} {words}")
    return lines


def monitor_shows_each_command_once(node):
    client, monitors = node.start("--resp-threads", 2).connect(), [node.connect() for _ in range(2)]
    for monitor in monitors:
        assert monitor.call("MONITOR") == "OK"
    assert client.call("CLIENT", "LIST", "FLAGS", "O").count("flags=O ") == 2
    client.pipeline(("SET", "k", b'a"\\\r\n\x00\xff'), "GET k", *[("APPEND", "s", "x")] * 3, "BLPOP l 0.01", ("DW.ONCE", token(), "DEL", "k"),
                    "MULTI", "SELECT 2", "INCR n", "EXEC", "MULTI", "DEL n", "DISCARD", ("EVAL", "redis.call('incr','n')", 0))
    expected = [r'0 "SET" "k" "a\"\\\r\n\x00\xff"', '0 "GET" "k"', *['0 "APPEND" "s" "x"'] * 3, '0 "BLPOP" "l" "0.01"', '0 "DEL" "k"',
                '0 "MULTI"', '2 "SELECT" "2"', '2 "INCR" "n"', '0 "EXEC"', '2 "MULTI"', '2 "DISCARD"', '''2 "EVAL" "redis.call('incr','n')" "0"''']
    lines = lines_until_now(monitors[1], client)
    assert lines[:len(expected)] == expected and set(lines[len(expected):]) == {'2 lua "incr" "n"'}, lines  # a script may be run again
    assert lines_until_now(monitors[0], client) == lines
    client.call("MSET", "big", "v" * 100_000, "other", 1)
    assert monitors[1].reply().endswith('"ECHO" "end"')
    assert re.search(r'"big" "v+\.\.\. \(\d+ more bytes\)" "\.\.\. \(2 more arguments\)"$', monitors[1].reply())
    assert monitors[1].call("RESET") == "RESET"
    client.call("PING")
    assert monitors[1].call("ECHO", "quiet") == "quiet"

    # The first monitor reads no more. Each line has 64 KiB.
    await_("the monitor to be dropped", lambda: client.pipeline(*[("EXISTS", b"\0" * 17_000)] * 100) and not client.call("CLIENT", "LIST", "FLAGS", "O"))
    node.await_log("disconnected monitor")


def monitor_shows_no_secret(node):
    root = start_with_root(node)
    monitor, secret_token = node.connect(), token()
    monitor.call("MONITOR")
    for command in ("AUTH root secret", "HELLO 2 AUTH root secret", "ACL SETUSER bob >secret", "ACL SETUSR bob >secret", "ACL DRYRUN root AUTH secret",
                    "CONFIG SET requirepass secret", "CONFIG secret", "DW.CONFIG SET x secret", "SENTINEL SET m auth-pass secret", "CLIENT AUTH secret",
                    "COMMAND GETKEYS AUTH secret", "MIGRATE h 1 k 0 1 AUTH secret", "DW.ERASE KEY secret", "DW.ERASED secret",
                    "DW.UNLESSERASED 1 SET secret 1", "DW.PREPARE secret", f"DW.OUTCOME {secret_token}"):
        for wrapped in ([command], [f"DW.ONCE {token()} {command}"], ["MULTI", command, "EXEC"]):
            for line in wrapped:
                root.ask(*line.split())
    shown = "\n".join(lines_until_now(monitor, root))
    assert "secret" not in shown and str(secret_token) not in shown, shown
    says(shown, '"AUTH" "(redacted)" "(redacted)"')
    eventually("the audit record", node.audit_log, lambda log: '"monitor"' in log)


def monitor_needs_access_to_all_data(node):
    root = start_with_root(node)
    for rules in "+@all ~a* &*", "+@all %W~* &*", "+@all ~*", "+@admin ~* &*", "+@read +@monitor ~* &*", "+@all -@dangerous +@read ~* &*":
        says(user(node, "app", rules).ask("MONITOR"), "NOPERM")
    monitor = user(node, "app", "+monitor %R~* &*")
    monitor.call("MONITOR")
    root.pipeline("ACL SETUSER app resetkeys", "SET hidden 1")
    assert attempt(monitor.reply) is None and is_closed(monitor)


# ---- WAITAOF and CLIENT ------------------------------------------------------------------------------------------------


def waitaof_counts_only_synced_copies(n1, n2):
    start_cluster((n1, n2), "--mode", "async", "--sync-interval", "1h")
    n1.await_followers(1)
    client = n1.connect()
    assert client.pipeline("SET a 1", "WAITAOF 1 1 0")[1] == [1, 1]
    says(n2.ask("WAITAOF", 0, 0, 0), "replica")
    says(client.ask("WAITAOF", 2, 0, 0), "between 0 and 1")
    n2.freeze()
    assert client.pipeline("DW.MODE ASYNC RECEIVED OS", "SET a 2", "WAITAOF 1 1 20", "WAITAOF 0 0 0")[2:] == [[0, 0], [0, 0]]
    assert client.pipeline("MULTI", "WAITAOF 1 1 0", "EXEC")[2] == [[0, 0]]
    client.send("WAITAOF 1 0 0")
    await_("WAITAOF to block", lambda: n1.call("CLIENT", "LIST", "FLAGS", "b"))
    n1.pipeline("DW.MODE ASYNC DISK", "SET b 1")
    assert client.reply() == [1, 0]
    n2.thaw()


def client_filters(node):
    admin, one, two = node.start().connect(), node.connect(), node.connect()
    me, a, b = (client.call("CLIENT", "ID") for client in (admin, one, two))
    one.pipeline("CLIENT SETINFO LIB-NAME py", "CLIENT SETINFO lib-ver 5.0", "CLIENT SETNAME one", "CLIENT CAPA redirect", "SELECT 3")
    two.call("MULTI")
    says(one.call("CLIENT", "INFO"), " lib-name=py lib-ver=5.0\n")
    says(one.ask("CLIENT", "SETINFO", "LIB-NAME", "a b"), "cannot contain spaces")
    for words, expected in {
        "LIB-NAME py": {a}, "NOT-LIB-NAME py": {me, b}, "LIB-VER 5.0 NAME one": {a}, "NAME one DB 0": set(), "NOT-DB 3 SKIPME yes": {b},
        f"ID {a} {b} NOT-ID {b}": {a}, "FLAGS x": {b}, "NOT-FLAGS N": {b}, f"IP {HOST} USER default": {me, a, b}, f"NOT-IP {HOST}": set(),
        f"LADDR {node.address} NOT-TYPE primary": {me, a, b}, "IDLE 99999": set(), "MAXAGE 99999": set(),
    }.items():
        listed = admin.call("CLIENT", "LIST", *words.split())
        assert {int(found) for found in re.findall(r"^id=(\d+)", listed, re.M)} == expected, (words, listed)
    for words in "NOT-IDLE 1", "IDLE 0", "DB 99", "FLAGS Q", "NAME one DB", "ID 0", "NOT- x":
        says(admin.ask("CLIENT", "KILL", *words.split()), "ERR")
    assert admin.call("CLIENT", "KILL", "ID", me, a, b, "NOT-NAME", "one") == 1 and is_closed(two)
    assert one.call("PING") == "PONG"


# ---- FAILOVER ----------------------------------------------------------------------------------------------------------


def await_switchover(nodes, to):
    await_(f"{to.name} to be the primary", lambda: to.ok("/primary"))
    assert await_settled(nodes) is to and to.status()["last_failover"]["cause"] == "switchover"
    for node in nodes:
        eventually("the end of the switchover", lambda node=node: node.call("INFO", "replication"), lambda info: "state:no-failover" in info)
    to.await_followers(len(nodes) - 1)


def switch_around(processes, nodes, *flags):
    n1, n2, n3 = nodes
    start_cluster(nodes, "--mode", "sync", "--cluster-name", "shop", *flags, own=lambda node: ("--priority", 200 if node is n3 else 100))
    await_settled(nodes).await_followers(2)
    await_failover_ready(*nodes)
    router = Router(processes, *nodes).start("--timeout=50s")
    client, monitor = router.connect(), router.connect()
    monitor.call("MONITOR")
    client.pipeline("CLIENT SETINFO LIB-NAME py", "CLIENT SETINFO LIB-VER 5", "INCR n", "PUBLISH news x")
    assert lines_until_now(monitor, client)[-2:] == ['0 "INCR" "n"', '0 "PUBLISH" "news" "x"']

    assert n1.call("FAILOVER") == "OK"
    await_switchover(nodes, n3)
    assert is_closed(monitor)
    assert client.pipeline("INCR n", "WAITAOF 1 2 0", "WAITAOF 1 3 20") == [2, [1, 2], [1, 2]]
    says(client.call("CLIENT", "INFO"), "lib-name=py lib-ver=5")
    eventually("the audit records", n1.audit_log, lambda log: '"failover"' in log and "switchover to node 3" in log)
    eventually("the audit record", n3.audit_log, lambda log: "take over" in log)
    assert client.call("FAILOVER", "TO", HOST, n2.resp, "TIMEOUT", 60000) == "OK"
    await_switchover(nodes, n2)
    assert client.call("INCR", "n") == 3  # until the router knows the new primary, only a command with a token is certain
    assert client.call("SENTINEL", "FAILOVER", "shop") == "OK"
    await_switchover(nodes, n3)
    assert n1.call("SENTINEL", "FAILOVER", "shop") == "OK"
    await_switchover(nodes, n1)
    assert client.call("INCR", "n") == 4


def failover_without_etcd(processes, n1, n2, n3):
    switch_around(processes, (n1, n2, n3))


def failover_with_etcd(processes, n1, n2, n3):
    switch_around(processes, (n1, n2, n3), "--coordinator", Etcd(processes).start().url, "--lease-ttl", "60s")


def only_one_of_two_switchovers_wins(n1, n2, n3):
    nodes = n1, n2, n3
    start_cluster(nodes, "--mode", "async")
    for _ in range(10):
        old = await_settled(nodes)
        old.await_followers(2)
        candidates = [node for node in nodes if node is not old]
        start = len(old.log())
        clients = [node.connect() for node in candidates]
        for client in clients:
            client.send(["SENTINEL", "FAILOVER", "dabbawal"])
        replies = [attempt(client.reply) for client in clients]  # the later one may have lost its primary already
        assert "OK" in replies, replies
        for node in candidates:
            eventually("the end of the switchover", lambda node=node: node.call("INFO", "replication"), lambda info: "state:no-failover" in info)
        # A late candidate may take over from the winner, and then gets a vote too. It must have followed the winner first.
        await_("the old primary to follow", lambda old=old, start=start: "now a follower" in old.log()[start:])
        votes = re.findall(r"promised epoch (\d+) to node (n\d) ", old.log()[start:].split("now a follower")[0])
        assert votes, old.log()[start:]
        for (earlier, _), (_, name) in itertools.pairwise(votes):
            assert any(node.name == name and f"following epoch {earlier} " in node.log() for node in candidates), old.log()[start:]


def a_beaten_candidate_follows_the_winner(n1, n2, n3):
    nodes = n1, n2, n3
    with socket.create_server((HOST, 0)) as silent:  # n3 waits for its answer, and is still a candidate when n2 wins
        more_peers = "--peers", f"{peers(*nodes)[1]},{HOST}:{silent.getsockname()[1]}"
        start_cluster(nodes, "--mode", "async", own=lambda node: more_peers if node is n3 else ())
        n1.await_followers(2)
        eventually("the switchover to start", lambda: n3.ask("SENTINEL", "FAILOVER", "dabbawal"), lambda reply: reply == "OK")
        n3.await_log("starting promotion")
        assert n1.call("FAILOVER", "TO", HOST, n2.resp) == "OK"
        n1.await_log("now a follower")
        await_settled(nodes)


def a_former_primary_that_missed_a_switchover_finds_the_primary(n1, n2, n3):
    nodes = n1, n2, n3
    start_cluster(nodes, "--mode", "async", own=lambda node: {n1: ("--peer-timeout", "2s"), n3: peers(n2, n3)}.get(node, ()))
    n1.await_followers(2)
    for old, new in (n1, n2), (n2, n3):  # n3 does not tell n1
        dabbawal("switchover", old.resp, new.resp)
        new.await_followers(2, counting=False)


def failover_is_refused_or_fails(n1, n2):
    start_cluster((n1, n2), "--mode", "async", own=lambda node: ("--priority", 0 if node is n2 else 100))
    n1.await_followers(1)
    for node, command, reason in (
        (n1, "FAILOVER", "priority above 0"), (n1, "FAILOVER ABORT", "No failover in progress"), (n1, "FAILOVER TIMEOUT 0", "greater than 0"),
        (n1, f"FAILOVER TO {HOST} {n2.resp} FORCE TIMEOUT 5", "could lose"), (n1, f"FAILOVER TO {HOST} {n1.resp}", "is not a replica"),
        (n1, "FAILOVER TO x", "syntax"), (n2, "FAILOVER", "is a replica"), (n1, "SENTINEL FAILOVER other", "No such master"),
        (n1, "SENTINEL FAILOVER dabbawal", "NOGOODSLAVE"), (n2, "SENTINEL FAILOVER dabbawal", "NOGOODSLAVE"),
    ):
        says(node.ask(*command.split()), reason)
    n2.freeze()
    assert n1.call("FAILOVER", "TO", HOST, n2.resp) == "OK"
    n1.await_log("the switchover to node 2 has failed")
    n2.thaw()
    assert n1.call("SET", "a", 1) == "OK"


def failover_needs_peers(n1, n2):
    n2.follows = n1.start()
    n2.start()
    eventually("the refusal", lambda: n1.ask("FAILOVER"), lambda reply: "no peers" in reply)


play(a_grant_allows_one_command_within_the_patterns, a_grant_follows_later_rules, a_grant_works_through_the_router, a_grant_keeps_a_cache_valid,
     monitor_shows_each_command_once, monitor_shows_no_secret, monitor_needs_access_to_all_data, waitaof_counts_only_synced_copies,
     client_filters, failover_without_etcd, failover_with_etcd, only_one_of_two_switchovers_wins,
     a_beaten_candidate_follows_the_winner, a_former_primary_that_missed_a_switchover_finds_the_primary,
     failover_is_refused_or_fails, failover_needs_peers)
