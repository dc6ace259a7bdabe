"""Tests a live migration from Redis and its cutover.   usage: live_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: lua asan tsan coverage seconds=30

import os
import pathlib
import re
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from migration import LIBRARY, Command, Load, assert_equal, await_caught_up, is_installed, replication, start_loader, start_redis, state
from nodes import Node, Router, dabbawal, faked_clock, kill_and_promote, start_cluster, tool
from processes import await_, free_ports
from scenes import BUILD, PASSWORD, add_user, play, says, skip

SEED = int(os.environ.get("DW_SEED", "1"))
FAST = "--durability=os"


def functions(server):
    return sorted(library[-1] for library in server.call("FUNCTION", "LIST", "WITHCODE"))


def following(processes, node, *redis_flags):
    """Returns a Redis server with the key `k`, and a loader that has caught up with it."""
    redis = start_redis(processes, *redis_flags)
    redis.call("SET", "k", "v")
    return redis, start_loader(processes, node.start(FAST), redis).await_output("caught up")


def migrate_under_load(processes, peer):
    if not is_installed(peer):
        return skip(f"{peer} is not installed")
    redis = start_redis(processes, "--repl-diskless-sync", "no" if peer == "redis8" else "yes", peer=peer)
    nodes = [Node(processes, f"n{number}") for number in (1, 2, 3)]
    start_cluster(nodes, FAST)
    nodes[0].await_followers(2)
    loader = Command(processes, "loader", "load", ",".join(node.address for node in nodes), redis.url, "--follow")
    with Load(redis, SEED, field_ttls=peer != "redis7") as load:
        load.await_rounds(100)
        loader.start().await_output("caught up")
        for _ in range(2):
            load.await_rounds(40)
            loader.kill()
            load.await_rounds(10)
            loader.start().await_output("caught up")
        primary = kill_and_promote(*nodes)
        primary.await_probe()
        load.await_rounds(40)
        await_caught_up(primary, redis)
    says(dabbawal("cutover", primary.address, redis.url), "safe to switch")
    assert_equal(redis, primary)
    assert primary.call("LRANGE", "log", 0, -1) == [str(number) for number in range(load.rounds)]
    assert functions(primary) == functions(redis) != []
    assert replication(redis)["sync_full"] == "1"
    assert loader.wait() == 0 and primary.call("INCR", "rounds") == load.rounds + 1
    return None


def from_redis_7(processes):
    migrate_under_load(processes, "redis7")


def from_redis_8(processes):
    migrate_under_load(processes, "redis8")


def from_valkey_9(processes):
    migrate_under_load(processes, "valkey9")


def only_redis_expires_keys(processes, node):
    """The renewals arrive long after the first expiry time, which a restart of the node must not act on either."""
    redis, loader = following(processes, node)
    redis.pipeline("SET string 1 PX 600000", ("SADD", "set", *range(200)), "PEXPIRE set 600000", "SET dies 1 PX 600000")
    await_caught_up(node, redis)
    loader.kill()
    # Redis 7.0 reads its clock twice in PEXPIRE, so a TTL of 1 ms can delete the key at once.
    redis.pipeline("MULTI", "PEXPIRE string 500", "PEXPIRE set 500", "INCR string", "SADD set more", "PEXPIRE set 700000", "PERSIST string",
                   "EXEC", "PEXPIRE dies 500")
    await_("Redis to expire the key", lambda: not redis.call("EXISTS", "dies"))
    loader.start()
    await_caught_up(node, redis)
    assert (node.call("GET", "string"), node.call("SCARD", "set"), node.call("EXISTS", "dies")) == ("2", 201, 0)
    assert_equal(redis, node)


def expired_keys_wait_for_the_cutover(node):
    node.start(FAST).call("DW.MIGRATION", "BEGIN", "", "a")
    node.pipeline("MULTI", "DW.REPLAY a b", "SET old 1 PXAT 5", "SET stays 1 PXAT 5", "EXEC")
    assert node.restart().call("GET", "old") is None
    assert node.pipeline("MULTI", "DW.REPLAY b c", "PERSIST old", "EXEC")[-1] == ["OK", 1]
    assert node.metric("expired_keys_total") == [0] and node.metric("migrating") == [1]
    node.call("DW.MIGRATION", "END", "c", "d")
    await_("the expired key to be deleted", lambda: node.metric("expired_keys_total") == [1])
    assert node.call("KEYS", "*") == ["old"] and node.metric("migrating") == [0]


def a_step_is_all_or_nothing(node):
    def step(*commands):
        with node.connect() as client:
            client.pipeline("MULTI", *commands)
            return client.ask("EXEC")

    node.start(FAST)
    says(step("DW.REPLAY a b", "SET k v"), "CONFLICT")
    node.call("DW.MIGRATION", "BEGIN", "", "a")
    says(step("DW.REPLAY x b", "SET k v"), "CONFLICT")
    says(step("DW.REPLAY a b", "SET k v", "LPUSH k v"), "LPUSH k failed", "WRONGTYPE")
    says(step("SET k v", "DW.REPLAY a b"), "dabbawal cutover")
    says(node.ask("DW.MIGRATION", "END", "b", "c"), "CONFLICT")
    assert (node.call("DW.MIGRATION", "STATE"), node.call("DBSIZE")) == ("a", 0)
    assert step("DW.REPLAY a b", ("SET", "k", "v" * 300000)) == ["OK", "OK"]


def other_writes_are_refused(processes, node):
    redis, _ = following(processes, node)
    router = Router(processes, node).start()
    for server in node, router:
        for write in ("SET a 1", "SET a 1 EX 9", f"SET a {'x' * 2000000}", "MSET a 1 b 2", "DEL k", "SADD s 1", "FLUSHALL", "FUNCTION FLUSH", "DW.ERASE KEY k"):
            says(server.ask(*write.split()), "dabbawal cutover")
    assert router.call("GET", "k") == "v"
    node.await_finding("migrating")
    dabbawal("cutover", router.address, redis.url)
    assert router.call("SET", "a", 1) == "OK"


def acknowledged_writes_are_never_replaced(processes, node):
    redis, loader = following(processes, node)
    dabbawal("cutover", node.address, redis.url)
    assert loader.wait() == 0
    node.call("SET", "new", 1)
    says(dabbawal("load", node.address, redis.url, "--follow", "--reload", code=1), "needs an empty cluster")
    redis.pipeline("CLIENT UNPAUSE", "SET late 1")
    says(dabbawal("cutover", node.address, redis.url, code=1), "already ended")
    assert node.call("INCR", "new") == 2
    node.pipeline("FLUSHALL", ("FUNCTION", "LOAD", LIBRARY % (1, 1, 1)))
    says(dabbawal("load", node.address, redis.url, "--reload", code=1), "has functions")
    node.call("FUNCTION", "FLUSH")
    says(dabbawal("load", node.address, redis.url, "--follow", code=1), "already ended")
    assert redis.call("SET", "not paused", 1) == "OK"


def a_short_backlog_causes_a_reload(processes, node):
    redis, loader = following(processes, node, "--repl-backlog-size", "16kb")
    redis.pipeline("SELECT 2", "SET stale 1", ("FUNCTION", "LOAD", LIBRARY % (1, 1, 1)))
    await_caught_up(node, redis)
    loader.kill()
    await_("Redis to notice", lambda: replication(redis)["connected_slaves"] == "0")
    redis.pipeline("FLUSHALL", "FUNCTION FLUSH", *[("SET", number, "x" * 20000) for number in range(100)])
    loader.start().await_output("loaded again")
    await_caught_up(node, redis)
    assert_equal(redis, node)
    assert functions(node) == []


def an_emptied_redis_does_not_empty_the_copy(processes, node):
    redis, loader = following(processes, node, "--repl-diskless-sync", "yes")
    redis.kill().start()
    assert loader.wait() == 1 and node.call("GET", "k") == "v"
    says(loader.output(), "has restarted", "--reload")
    says(dabbawal("cutover", node.address, redis.url, code=1), "has not followed")
    redis.call("SET", "other", 1)
    loader.start("--reload").await_output("caught up")
    assert_equal(redis, node)


def the_loader_reconnects_to_redis(processes, node):
    redis, loader = following(processes, node)
    for _ in range(3):
        redis.pipeline("SELECT 4", "INCR n", "CLIENT KILL TYPE replica", "INCR n")
        await_("the loader to be back", lambda: replication(redis)["connected_slaves"] == "1")
    assert redis.pipeline("SELECT 4", "INCR n", "WAIT 1 0")[1:] == [7, 1]
    assert node.pipeline("SELECT 4", "GET n")[1] == "7" and replication(redis)["sync_full"] == "1" and loader.is_running()


def it_reads_while_the_cluster_is_frozen(processes, node):
    """Redis would disconnect a replica that leaves 4 MB unread, and its backlog is of no help."""
    redis, loader = following(processes, node, "--repl-backlog-size", "16kb", "--client-output-buffer-limit", "replica 4mb 0 0")
    node.freeze()
    with redis.connect() as client:
        for number in range(200):
            client.call("SET", number % 10, f"{number}" * 40000)
            await_("the loader to read", lambda: int(re.search(r"omem=(\d+)", client.call("CLIENT", "LIST", "TYPE", "replica"))[1]) < 1 << 20)
        assert client.call("WAIT", 1, 50) == 0
    (spool,) = [path.read_bytes() for path in pathlib.Path(f"/proc/{loader.process.pid}/fd").iterdir() if "dabbawal-load" in os.path.realpath(path)]
    assert len(spool) > 4 << 20 and b"7" * 100 not in spool
    node.thaw()
    await_caught_up(node, redis)
    assert_equal(redis, node)
    assert replication(redis)["sync_full"] == "1"


def lost_commits_are_sent_again(processes, node):
    """The node returns to a copy of its directory, as it may after an asynchronous failover. Redis's backlog is too short."""
    redis, loader = following(processes, node, "--repl-backlog-size", "16kb")
    shutil.copytree(node.stop().dir, "copy", ignore=shutil.ignore_patterns("*.sock"))
    node.start()
    redis.pipeline(*[("APPEND", "text", "x" * 1000)] * 200)
    await_caught_up(node, redis)
    shutil.rmtree(node.kill().dir)
    os.rename("copy", node.dir)
    await_caught_up(node.start(), redis)
    assert node.call("STRLEN", "text") == 200000 and replication(redis)["sync_full"] == "1" and loader.is_running()


def a_second_loader_takes_over(processes, node):
    redis, first = following(processes, node)
    says(dabbawal("load", node.address, redis.url, code=1), "is in a migration")
    with Load(redis, SEED) as load:
        second = start_loader(processes, node, redis, name="second")
        assert first.wait() == 1
        load.await_rounds(10)
    says(first.output(), "taken over")
    dabbawal("cutover", node.address, redis.url)
    assert_equal(redis, node)
    assert second.wait() == 0


def commands_that_are_too_large_together(processes, node):
    redis, loader = following(processes, node)
    loader.kill()
    redis.pipeline(*[("SETRANGE", f"large{number}", 45 << 20, "x") for number in range(3)])
    loader.start()
    await_caught_up(node, redis)
    assert node.call("STRLEN", "large2") == (45 << 20) + 1


def unsupported_writes_prevent_the_cutover(processes, node):
    redis, loader = following(processes, node)
    redis.pipeline("SET before 1", "SWAPDB 0 1")
    assert loader.wait() == 1
    says(loader.output(), "SWAPDB", "--reload")
    says(dabbawal("cutover", node.address, redis.url, code=1), "swapdb", "--ignore-warnings")
    says(dabbawal("cutover", node.address, redis.url, "--ignore-warnings", "--timeout", "100ms", code=1), "has not caught up", "the migration goes on")
    loader.start("--reload").await_output("caught up")
    says(loader.output(), "have used the command swapdb")
    dabbawal("cutover", node.address, redis.url, "--ignore-warnings")
    assert_equal(redis, node)


def unsupported_data_prevents_the_cutover(processes, node):
    redis = start_redis(processes)
    redis.pipeline(("SADD", "first", "x" * (2 << 20)), ("SADD", "second", "x" * (2 << 20)))
    says(dabbawal("load", node.start(FAST).address, redis.url, "--follow", code=1), "'first'", "'second'", "cannot go on")
    says(dabbawal("cutover", node.address, redis.url, code=1), "not finished its snapshot")
    says(dabbawal("cutover", node.address, "--force"), "incomplete")
    assert node.call("SET", "k", 1) == "OK"
    redis.pipeline("FLUSHALL", "SELECT 15", "SET k 1")
    says(dabbawal("load", node.address, redis.url, "--mode", "sync", code=2), "--mode")


def a_cutover_notices_the_end_of_its_pause(processes, node):
    """A follower is frozen, so the commit that ends the migration waits. Redis then takes a write."""
    follower = Node(processes, "follower")
    start_cluster((node, follower), FAST)
    node.await_followers(1)
    redis = start_redis(processes, "--repl-ping-replica-period", 600)
    start_loader(processes, node, redis).await_output("caught up")
    follower.freeze()
    cutover = Command(processes, "cutover", "cutover", node.address, redis.url).start()
    node.await_status("the last commit to wait", lambda status: status["written_lsn"] > status["commit_lsn"])
    redis.pipeline("CLIENT UNPAUSE", "SET late 1")
    follower.thaw()
    assert cutover.wait() == 1
    says(cutover.output(), "ended early", "do not switch")


def a_cutover_leaves_redis_paused(processes, node):
    """So do others that overlap with it, and one that repeats it."""
    redis, _ = following(processes, node, "--repl-ping-replica-period", 600)
    cutovers = [Command(processes, f"cutover{number}", "cutover", node.address, redis.url).start() for number in range(3)]
    assert 0 in [cutover.wait() for cutover in cutovers]
    says(dabbawal("cutover", node.address, redis.url), "safe to switch")
    await_("the probes to be gone", lambda: "blocked_clients:0" in redis.call("INFO", "clients"))
    with redis.connect() as late:
        late.send("SET late 1")
        await_("the write to wait", lambda: "blocked_clients:1" in redis.call("INFO", "clients"))
        assert redis.call("GET", "late") is None


def a_wrong_clock_prevents_the_cutover(processes, node):
    if re.search("DW_SANITIZE:STRING=.", pathlib.Path(BUILD, "CMakeCache.txt").read_text()):
        return None  # libfaketime does not work with a sanitizer
    node.env = faked_clock(FAKETIME="+1h")
    redis, loader = following(processes, node)
    redis.call("SET", "session", 1, "EX", 600)
    says(loader.output(), "ahead of that of Redis")
    says(dabbawal("cutover", node.address, redis.url, code=1), "expire too early", "--ignore-warnings")
    says(dabbawal("diff", node.address, redis.url), "compare the clocks")
    return None


def without_psync(processes, node):
    for peer in filter(is_installed, ("redis7", "valkey9")):
        redis = start_redis(processes, "--rename-command", "PSYNC", "", peer=peer, name=peer)
        with Load(redis, SEED, field_ttls=peer != "redis7", short_ttls=False) as load:
            load.await_rounds(60)
        node.is_running() or node.start(FAST)
        node.pipeline("FLUSHALL", "FUNCTION FLUSH")
        says(dabbawal("load", node.address, redis.url, "--follow", "--reload"), "SCAN and DUMP", "not live")
        assert_equal(redis, node)
        assert functions(node) == functions(redis) != [] and node.call("SET", "k", 1) == "OK"


def a_single_copy(processes, node):
    redis = start_redis(processes)
    redis.pipeline("SET k 1 EX 999", "SELECT 15", "RPUSH l a b")
    says(dabbawal("load", node.start(FAST).address, redis.url), "not live")
    assert_equal(redis, node)
    assert node.call("INCR", "k") == 2 and state(node)["phase"] == "ended"


def passwords_and_tls(processes, node):
    if not is_installed("valkey9"):
        return skip("Valkey is not installed")
    dabbawal("certs", "init", "--dir", "ca", "--cluster-name", "shop")
    dabbawal("certs", "node", "--dir", "ca", "redis", "127.0.0.1")
    dabbawal("certs", "client", "--dir", "ca", "loader")
    (port,) = free_ports(1)
    redis = start_redis(processes, "--tls-port", port, "--tls-cert-file", "ca/node-redis/tls.crt", "--tls-key-file", "ca/node-redis/tls.key",
                        "--tls-ca-cert-file", "ca/ca.crt", peer="valkey9")
    redis.pipeline(("SET", "k", "v" * 500000), "ACL SETUSER mover on >moving +psync +replconf +info +ping +client|pause +del ~*")
    add_user(node.start(FAST), "root")
    node.login = "root", PASSWORD
    redis.url, tls = f"rediss://mover@127.0.0.1:{port}", ("--redis-tls-dir", "ca/client-loader")
    env = {"DABBAWAL_USER": "root", "DABBAWAL_PASSWORD": PASSWORD, "DABBAWAL_REDIS_PASSWORD": "moving"}
    says(dabbawal("load", node.address, redis.url, *tls, env={**env, "DABBAWAL_REDIS_PASSWORD": "wrong"}, code=1), "WRONGPASS")
    says(dabbawal("load", node.address, redis.url, env=env, code=1), "certificate")
    assert "moving" not in dabbawal("load", node.address, f"rediss://mover:moving@127.0.0.1:{port}", *tls, env=env, code=2)
    assert not state(node)
    start_loader(processes, node, redis, *tls, env=env).await_output("caught up")
    redis.call("APPEND", "k", "!")
    pathlib.Path("password").write_text(env.pop("DABBAWAL_REDIS_PASSWORD"))
    dabbawal("cutover", node.address, redis.url, *tls, "--redis-password-file", "password", env=env)
    assert node.call("STRLEN", "k") == 500001
    return None


def diff_lists_each_kind(processes, node):
    redis = start_redis(processes)
    for server, n in (redis, 1), (node.start(FAST), 2):
        server.pipeline("SET same 1", f"SET string {n}", f"SET only{n} 1", f"SET ttl 1 EXAT 400000000{n}", f"HSET hash f {n}", f"RPUSH list {n} {3 - n}",
                        f"ZADD zset {n} m", f"XADD stream 1-1 f {n}", ("SADD" if n == 1 else "LPUSH", "type", 1), "PFADD hll a", *["PFCOUNT hll"] * (n - 1),
                        "XADD group 1-1 f 1", "XGROUP CREATE group g 0", f"XREADGROUP GROUP g c{n} STREAMS group >", f"SELECT {n}", "SET k 1")
    done = tool("diff", redis.url, node.address)
    assert done.returncode == 1 and "2 equal, 8 different, 2 only in A, 2 only in B" in done.stderr, done
    says(" ".join(done.stdout.replace('"', "").split()), "type type", "expiry ttl", "value list", "only in A only1", "only in B only2")
    assert tool("diff", node.address, redis.url, "--prefix", "sa").returncode == 0
    assert tool("diff", f"redis://{node.address}", node.address).returncode == 0


play(from_redis_7, from_redis_8, from_valkey_9, only_redis_expires_keys, expired_keys_wait_for_the_cutover, a_step_is_all_or_nothing,
     other_writes_are_refused, acknowledged_writes_are_never_replaced, a_short_backlog_causes_a_reload, an_emptied_redis_does_not_empty_the_copy,
     the_loader_reconnects_to_redis, it_reads_while_the_cluster_is_frozen, lost_commits_are_sent_again, a_second_loader_takes_over,
     commands_that_are_too_large_together, unsupported_writes_prevent_the_cutover, unsupported_data_prevents_the_cutover,
     a_cutover_notices_the_end_of_its_pause, a_cutover_leaves_redis_paused, a_wrong_clock_prevents_the_cutover, without_psync,
     a_single_copy, passwords_and_tls, diff_lists_each_kind)
