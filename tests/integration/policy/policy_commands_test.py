"""Tests `dabbawal policy`, and what policies do to Redis clients.   usage: policy_commands_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import json
import pathlib
import sys
import uuid

import redis

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import dabbawal, start_cluster, tool
from processes import await_, eventually
from scenes import play, refusal, says


def start_sync(*cluster, flags=()):
    start_cluster(cluster, "--mode", "sync", *flags)
    cluster[0].await_followers(len(cluster) - 1, counting=False)


def set_policy(node, *words):
    """The first policy waits until all nodes have reported their features."""
    eventually("the policy", lambda: tool("policy", "set", node.resp, *words), lambda done: done.returncode == 0)


def session(node, *first, **login):
    client = node.client(single_connection_client=True, **login)
    if first:
        client.execute_command(*first)
    return client


def stop_follower(primary, follower):
    follower.stop()
    primary.await_followers(0, counting=False)


def no_client_undercuts_a_policy(n1, n2):
    start_sync(n1, n2)
    set_policy(n2, "pay:", "mode=sync")
    set_policy(n1, "log:", "mode=async")
    n1.redis.rpush("pay:list", *range(2000))
    n1.redis.set("pay:1", 1)
    waiter = session(n1, "DW.MODE", "ASYNC")
    waiter.connection.send_command("BLMOVE", "log:queue", "pay:list", "LEFT", "LEFT", 0)
    await_("a blocked client", lambda: n1.redis.info()["blocked_clients"] == 1)
    stop_follower(n1, n2)
    n1.redis.rpush("log:queue", 1)
    try:
        sys.exit(f"the woken write is answered {waiter.connection.read_response()}")
    except redis.ResponseError as e:
        says(str(e), "NOREPLICAS")
    client = session(n1, "DW.MODE", "ASYNC")
    undeclared = "return redis.call('SET', 'pay:2', 1)"
    for words in (("SET", "pay:1", 2), ("SET", "pay:1", 2, "EX", 100), ("MSET", "a", 1, "pay:1", 2), ("INCR", "pay:1"), ("DEL", "pay:1"),
                  ("SET", "pay:1", "x" * (5 << 20)), ("LSET", "pay:list", 1000, "x"), ("RENAME", "pay:1", "a"), ("FLUSHDB",), ("FLUSHALL",),
                  ("EVAL", undeclared, 0), ("EVAL", undeclared, 1, "log:1")):
        says(refusal(client, *words), "NOREPLICAS")
    for words in ("MULTI",), ("INCR", "log:n"), ("INCR", "pay:1"):
        client.execute_command(*words)
    says(refusal(client, "EXEC"), "NOREPLICAS")
    loaded = pathlib.Path(n1.processes.dir, "keys.tsv")
    loaded.write_text("pay:9\t1\n")
    says(dabbawal("load", n1.resp, loaded, code=1), "NOREPLICAS")
    assert client.set("a", 1) and client.mget("pay:1", "pay:2", "log:n") == [b"1", None, None]
    assert n1.redis.set("log:1", 1) and n1.redis.incr("log:n") == 1  # The policy replaces the node's sync mode.
    says(refusal(n1.redis, "MSET", "log:1", 1, "a", 1), "NOREPLICAS")
    says(refusal(n1.redis, "EVAL", "return redis.call('SET', 'a', 2)", 1, "log:1"), "NOREPLICAS")
    n1.stop()
    n1.start("--node-id", 1, "--mode", "async")
    says(refusal(n1.redis, "SET", "pay:1", 2), "NOREPLICAS")
    says(dabbawal("policy", "list", n1.resp), "prefix 'log:': mode=async\n", "prefix 'pay:': mode=sync; UNPROTECTED")
    says(dabbawal("status", n1.resp), "policies: 2; 1 UNPROTECTED")
    assert n1.metric("policies_unprotected") == [1]
    says(dabbawal("policy", "set", n1.resp, "b", "mode=sync", code=1), "a promotion could lose")


@clock.controlled()
def a_new_primary_obeys_a_policy_that_it_has_not_applied(n1, n2):
    start_sync(n1, n2)
    set_policy(n1, "log:", "mode=async")
    n2.freeze()
    with n1.connect() as hasty:
        hasty.call("DW.MODE", "DEFAULT", "TIMEOUT", 200)
        clock.time_out_once_logged(n1, hasty, "DW.POLICY SET PREFIX pay: mode=sync", timeout_s=0.2)
        says(hasty.raw().decode(), "INDOUBT")
    n1.kill()
    n2.kill()
    n1.start()
    assert "INDOUBT" not in refusal(session(n1, "DW.MODE", "ASYNC", "TIMEOUT", 200), "SET", "pay:1", 1)
    says(dabbawal("policy", "list", n1.resp), "'pay:'")


def policies_survive_a_switchover_and_choose_the_read_level(n1, n2):
    start_sync(n1, n2)
    set_policy(n1, "pay:", "mode=sync", "read=strong")
    set_policy(n1, "stock:", "read=bounded:1ms")
    dabbawal("switchover", n1.resp, n2.resp, "--timeout", "30s")
    await_("the new follower", lambda: any(f["state"] == "streaming" for f in n2.status()["followers"]))
    n1.await_lsn("applied_lsn", n2.set("pay:1", 1))
    client = session(n1)
    assert client.get("pay:1") == b"1"
    stop_follower(n2, n1)
    says(refusal(session(n2, "DW.MODE", "ASYNC"), "SET", "pay:1", 2), "nothing was written")
    n2.stop()
    n1.start("--node-id", 1, "--mode", "sync", "--primary", n2.listen, "--ack-timeout", "100ms")
    client = session(n1)
    for words in ("GET", "pay:1"), ("MGET", "a", "pay:1"), ("HGET", "stock:1", "f"):
        says(refusal(client, *words), "STALE")
        assert client.get("a") is None
    client.execute_command("MULTI")
    client.execute_command("GET", "pay:1")
    says(refusal(client, "EXEC"), "STALE")
    client.execute_command("DW.READ", "EVENTUAL")
    assert client.get("pay:1") == b"1"
    client.execute_command("DW.READ", "DEFAULT")
    says(refusal(client, "GET", "pay:1"), "STALE")


def bad_input_is_refused_and_changes_are_audited(n1):
    n1.start("--name", "n1")
    for words, text in ((("list",), "too few"), (("set", n1.resp, "a"), "too few"), (("set", n1.resp, "a", "mode=fast"), "is not mode="),
                        (("set", n1.resp, "a", "read=bounded"), "is not mode="), (("set", n1.resp, "a", "acks=1", "acks=2"), "repeats")):
        says(dabbawal("policy", *words, code=2), text)
    for words, text in ((("set", n1.resp, "a" * 256, "mode=async"), "at most 255"), (("set", n1.resp, "a", "acks=1"), "needs mode="),
                        (("set", n1.resp, "a", "overload-staleness=1s"), "sets nothing"), (("remove", n1.resp, "a"), "there is no policy"),
                        (("set", n1.resp, "nobody", "--for-user", "mode=async"), "does not exist")):
        says(dabbawal("policy", *words, code=1), text)
    assert n1.status()["format"] == 1
    n1.redis.execute_command("DW.POLICY", "SET", "PREFIX", b"\x1b\0\xff", "read=bounded:2s", "overload-staleness=1m")
    says(dabbawal("policy", "list", n1.resp), r"prefix '\x1b\x00\xff': read=bounded:2000ms overload-staleness=60000ms")
    for i in range(255):
        session(n1, "DW.MODE", "ASYNC", "OS").execute_command("DW.POLICY", "SET", "PREFIX", i, "priority=bulk")
    says(dabbawal("policy", "set", n1.resp, "", "priority=bulk", code=1), "already has 256")
    says(dabbawal("policy", "remove", n1.resp, "7"), "OK")
    assert len(json.loads(dabbawal("policy", "list", n1.resp, "--json"))) == n1.status()["policies"]["count"] == 255
    await_("the audit entry", lambda: "dw.policy|remove prefix '7'" in n1.audit_log())


def a_user_has_a_policy_and_cannot_change_it(n1, n2):
    start_sync(n1, n2)
    set_policy(n1, "pay:", "read=strong")
    n1.redis.execute_command("ACL", "SETUSER", "root", "on", ">the-password-of-root", "~*", "+@all")
    root = session(n1, username="root", password="the-password-of-root")
    add_teller = ("ACL", "SETUSER", "teller", "on", ">the-password-of-teller", "~*", "+@read", "+@write")
    root.execute_command(*add_teller)
    root.execute_command("DW.POLICY", "SET", "USER", "teller", "mode=sync", "read=session")
    root.execute_command("ACL", "DELUSER", "teller")
    root.execute_command(*add_teller)  # The user now has another id.
    stop_follower(n1, n2)
    teller = session(n1, "DW.MODE", "ASYNC", username="teller", password="the-password-of-teller")
    for words in ("SET", "a", 1), ("INCR", "a"):
        says(refusal(teller, *words), "NOREPLICAS")
    for words in ("LIST",), ("REMOVE", "USER", "teller"), ("SET", "USER", "teller", "mode=async"):
        says(refusal(teller, "DW.POLICY", *words), "permission")
    assert teller.execute_command("DW.POLICY", "READS") == [b"prefix", b"pay:", b"strong", 0, 0, b"user", b"teller", b"session", 0, 0]
    assert len(root.execute_command("DW.POLICY", "READS")) == 5
    root.execute_command("DW.MODE", "ASYNC")
    assert root.set("a", 1)


@clock.controlled()
def overload_delays_bulk_writes_and_weakens_reads_visibly(n1, n2):
    start_sync(n1, n2, flags=("--overload-target", "1ms", "--ack-timeout", "10m"))
    set_policy(n1, "log:", "priority=bulk")
    set_policy(n1, "pay:", "priority=critical", "read=strong", "overload-staleness=1h")
    assert n1.redis.get("pay:1") is None and n1.metric("policy_weakened_reads_total") == [0]

    n2.freeze()
    with n1.connect() as bulk, n1.connect() as critical:
        with clock.slowed():  # an overload ends one second after the last delayed write
            lsn = n1.status()["written_lsn"]
            for count in 1, 2:  # the node measures the quorum's lag from the second write on
                critical.send("INCR pay:n")
                n1.await_lsn("written_lsn", lsn + count)
            clock.skip(1)
            bulk.send("SET log:1 1", "INCR log:n")  # it admits one bulk write at a time
            n1.await_status("overload", lambda status: status["policies"]["weakened"] == 1)
            assert n1.redis.get("pay:1") is None and n1.metric("policy_weakened_reads_total") == [1]
            assert n1.redis.execute_command("DW.POLICY", "READS")[2:4] == [b"bounded", 3600000]
        n2.thaw()
        assert [client.reply() for client in (critical, critical, bulk, bulk)] == [1, 2, "OK", 1]
    clock.skip(1)
    await_("the end of the overload", lambda: n1.metric("policies_weakened") == [0])


def new_id():
    return str(uuid.UUID(bytes=int(clock.now() * 1000).to_bytes(6, "big") + b"\x70\0\x80" + uuid.uuid4().bytes[9:]))


def each_path_of_a_write(key):
    """The event loop, the log leader, a blocking command, and two commands that run on a worker."""
    return (("SET", key, 1), ("INCR", key), ("BLPOP", f"{key}:list", 0.001), ("SETRANGE", f"{key}:large", 0, "x" * (5 << 20)),
            ("DW.RESERVE", new_id(), key, 1, 60000))


@clock.controlled()
def a_lagging_quorum_refuses_every_kind_of_async_write_except_critical_ones(n1, n2):
    start_sync(n1, n2, flags=("--peer-timeout", "10m"))
    set_policy(n1, "", "mode=async")
    set_policy(n1, "pay:", "priority=critical")
    set_policy(n1, "log:", "priority=bulk")
    n1.redis.execute_command("CONFIG", "SET", "overload-target", "60s")
    n1.redis.set("n", 9)
    confirmed = new_id()
    n1.redis.execute_command("DW.RESERVE", confirmed, "n", 1, 600000)
    n1.pipeline("DW.MODE SYNC 1", "SET received 1")  # so that no acknowledgement is still on its way
    n2.freeze()
    for _ in range(2):  # the node measures the quorum's lag from the second write on
        n1.set("unreceived", 1)
    clock.skip(200)  # more than three times the target
    n1.redis.execute_command("CONFIG", "SET", "ack-timeout", "50ms")  # how long a write waits before it is refused
    for words in each_path_of_a_write("n"):  # One write is still admitted in each quarter of the target.
        twice = n1.redis.pipeline(transaction=False).execute_command(*words).execute_command(*words)
        says(str(twice.execute(raise_on_error=False)), "OVERLOADED retry-after-ms=")
    flood = n1.redis.pipeline(transaction=False)
    for _ in range(50):
        flood.set("log:1", 1).rpush("log:list", 1).rpush("log:list", 2)
    replies = flood.execute(raise_on_error=False)
    assert "OVERLOADED" in str(replies)
    n1.redis.execute_command("CONFIG", "SET", "ack-timeout", "10m", "overload-target", "1s")
    assert 0 <= n1.redis.llen("log:list") - sum(type(r) is int for r in replies) <= str(replies).count("INDOUBT")
    for words in each_path_of_a_write("pay:n"):
        n1.redis.execute_command(*words)
    session(n1, "DW.MODE", "ASYNC").execute_command("DW.CONFIRM", confirmed)
    patient = session(n1, "DW.BULK")
    for words in each_path_of_a_write("m"):
        patient.execute_command(*words)
    n2.thaw()
    await_("the end of the overload", lambda: all(r is True for r in n1.redis.pipeline(transaction=False).set("a", 1).set("a", 2)
                                                  .execute(raise_on_error=False)))


@clock.controlled()
def the_policy_of_a_user_limits_the_rate_of_every_kind_of_write(n1):
    n1.start()
    says(dabbawal("policy", "set", n1.resp, "a", "write-rate=1", code=1), "only the policy of a user")
    n1.redis.execute_command("ACL", "SETUSER", "default", "on", "nopass", "~*", "+@all")
    n1.redis.execute_command("ACL", "SETUSER", "app", "on", ">the-password-of-app", "~*", "+@read", "+@write")
    n1.redis.set("n", 9)
    app = session(n1, username="app", password="the-password-of-app")
    confirmed = new_id()
    app.execute_command("DW.RESERVE", confirmed, "n", 1, 600000)
    set_policy(n1, "--for-user", "app", "write-rate=1")
    says(dabbawal("policy", "list", n1.resp), "user 'app': write-rate=1")
    pushes = app.pipeline(transaction=False)
    for _ in range(300):  # Without a limit, these are merged into one write.
        pushes.rpush("list", 1)
    with clock.slowed(100):  # the user earns another write each second
        pushes.execute(raise_on_error=False)
        assert 0 < n1.redis.llen("list") < 100
        for words in each_path_of_a_write("n"):
            says(refusal(app, *words), "OVERLOADED retry-after-ms=")
        app.execute_command("DW.CONFIRM", confirmed)
    assert all(n1.redis.set("n", 1) and app.get("n") for _ in range(10))
    dabbawal("policy", "remove", n1.resp, "--for-user", "app")
    assert all(app.set("n", 1) for _ in range(10))


def restoring_keys_waits_for_the_rate_limit(n1, n2):
    n2.start().redis.mset({f"k{i}": i for i in range(150)})
    n2.stop()
    n1.start().redis.execute_command("ACL", "SETUSER", "default", "on", "nopass", "~*", "+@all")
    set_policy(n1, "--for-user", "default", "write-rate=100")
    dabbawal("restore", n2.dir, "--keys", "k", "--into", n1.resp)
    assert n1.redis.dbsize() == 150


play(no_client_undercuts_a_policy, a_new_primary_obeys_a_policy_that_it_has_not_applied, policies_survive_a_switchover_and_choose_the_read_level,
     bad_input_is_refused_and_changes_are_audited, a_user_has_a_policy_and_cannot_change_it,
     overload_delays_bulk_writes_and_weakens_reads_visibly, a_lagging_quorum_refuses_every_kind_of_async_write_except_critical_ones,
     the_policy_of_a_user_limits_the_rate_of_every_kind_of_write, restoring_keys_waits_for_the_rate_limit)
