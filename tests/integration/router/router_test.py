"""Tests dabbawal-router with real daemons. Usage: router_test.py SOURCE_DIR BUILD_DIR [TEST...]"""
# test: asan tsan coverage lua

import os
import pathlib
import re
import sys
import threading

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Node, Router, attempt, dabbawal, kill_and_promote, run, tls_context
from processes import HOST, await_
from routed import Raw, await_applied, make_lag, new_cluster, switch_over
from scenes import PASSWORD, SOURCE, add_user, lock, play


def commands_and_sessions(processes):
    nodes = new_cluster(processes, 3)
    router = Router(processes, nodes[2]).start().await_followers(2)  # a follower is enough to find the cluster
    writer, reader = router.client(), router.client()
    for i in range(200):  # as in a pool, the read uses another connection than the write
        writer.set("k", i)
        assert reader.get("k") == str(i).encode()
    await_("both followers to serve reads", lambda: reader.get("k") and all(n["reads"] for n in router.followers()))
    pipe = writer.pipeline(transaction=False)
    for _ in range(1500):
        pipe.incr("n").get("n")
    assert [int(x) for x in pipe.execute()] == [1 + i // 2 for i in range(3000)]
    large = os.urandom(3 << 20)
    assert writer.set("large", large) and reader.get("large") == large
    assert writer.append("large", "x") == len(large) + 1 and reader.strlen("large") == len(large) + 1
    writer.mset({f"s{i}": i for i in range(50)})
    assert len(set(reader.scan_iter("s*", count=3))) == 50

    c = Raw(router).send("HELLO 3").expect("%7").skip_to("*0")
    c.send("SELECT 2", "GET k", "HSET h a 1", "HGETALL h").expect("+OK", "_", ":1", "%1", "$1", "a", "$1", "1")
    c.send("MULTI", "SELECT 0", "INCR m", "EXEC", "GET k").expect("+OK", "+QUEUED", "+QUEUED", "*2", "+OK", ":1", "$3", "199")
    c.send("MULTI", "NOSUCH", "INCR m", "EXEC").expect("+OK", "-ERR unknown", "+QUEUED", "-EXECABORT")
    c.send("WATCH m").expect("+OK")
    writer.incr("m")
    c.send("MULTI", "INCR m", "EXEC").expect("+OK", "+QUEUED", "_")
    await_applied(*nodes)  # the weak levels may read from a follower that lags
    for level in ("EVENTUAL", "BOUNDED 5000", "SESSION 1 WAIT 5", "STRONG", "SETTLED", "DEFAULT"):
        c.send(f"DW.READ {level}", "GET k").expect("+OK", "$3", "199")
    c.send("DW.READ SOON", "RESET", "GET none", "", "QUIT").expect("-ERR usage", "+RESET", "$-1", "+OK").expect_end()
    # Inline commands are rewritten together, up to one that is incomplete.
    c = Raw(router).send("SET i 1", "", "*2\r\n$4\r\nINCR\r\n$1\r\ni", "*0", "INCR i", "*2\r\n$4\r\nINCR").expect("+OK", ":2", ":3")
    c.send("$1\r\ni").expect(":4")
    Raw(router).send("PING", "*1\r\n$x").expect("+PONG", "-ERR Protocol error").expect_end()

    # Neither a script's text nor its failure after a write may be taken for a refusal.
    for r in (router, Router(processes, nodes[0]).start("--no-tokens")):
        c = Raw(r).send("DEL runs").expect(":")
        for i, error in enumerate(("READONLY no", "INDOUBT lsn=1", "STALE x")):
            c.send(f"EVAL \"redis.call('incr','runs'); return redis.error_reply('{error}')\" 0", "GET runs")
            c.expect(f"-{error}\r", "$1", str(i + 1))
    assert writer.execute_command("DW.LINK", "LIST") == []
    assert writer.register_script("return redis.call('incr', KEYS[1])")(["runs"]) == 4

    # Reads must wait for an administrative write too.
    lsn = nodes[0].status()["written_lsn"]
    assert writer.execute_command("DW.ERASE", "KEY", "k") and reader.get("k") is None
    await_("the router to wait for the erasure", lambda: router.status()["acknowledged_lsn"] > lsn)

    metrics = router.get("/metrics")
    assert 'dabbawal_router_has_primary{region=""} 1' in metrics
    run("promtool", "check", "metrics", stdin=metrics)
    with open(f"{SOURCE}/docs/guides/router.md") as guide:
        text = guide.read()
    for line in metrics.splitlines():
        assert not line.startswith("# TYPE") or f"`{line.split()[2].removeprefix('dabbawal_router_')}`" in text, line
    router.stop()


class Load(threading.Thread):
    """Increments a counter in pipelines and transactions, and checks every reply and a read on another connection."""

    def __init__(self, router, key):
        super().__init__(daemon=True)
        self.router, self.key, self.count, self.running, self.error = router, key, 0, True, None
        self.start()

    def run(self):
        try:
            c, reader, incr = Raw(self.router), Raw(self.router), f"INCR {self.key}"
            while self.running:
                n = self.count
                c.send(*[incr] * 5, "MULTI", incr, incr, "EXEC")
                c.expect(*(f":{n + i}\r" for i in range(1, 6)), "+OK", "+QUEUED", "+QUEUED", "*2", f":{n + 6}\r", f":{n + 7}\r")
                self.count += 7
                if c.send(f"WATCH {self.key}").expect("+OK").send("MULTI", incr, "EXEC").expect("+OK", "+QUEUED").file.readline() != b"*-1\r\n":
                    self.count += 1
                    c.expect(f":{self.count}\r")
                reader.send(f"GET {self.key}").expect("$", f"{self.count}\r")
        except (AssertionError, OSError) as e:
            self.error = e

    def await_progress(self):
        goal = self.count + 40
        await_("writes to go on", lambda: self.count > goal or self.error)
        assert not self.error, self.error


def failovers_are_hidden(processes):
    nodes = new_cluster(processes, 3, "--mode=sync", "--acks=1")
    router = Router(processes, nodes[0]).start("--timeout=50s", "--read-timeout=30s").await_followers(2)
    loads = [Load(router, f"count{i}") for i in range(3)]
    in_multi = Raw(router).send("SELECT 1", "MULTI", "INCR t").expect("+OK", "+OK", "+QUEUED")
    watching = Raw(router).send("WATCH w").expect("+OK")
    blocked = Raw(router).send("BLPOP jobs 0")
    named = Raw(router).send("HELLO 3 SETNAME till", "DW.MODE SYNC 1 APPLIED", "DW.BULK").skip_to("*0").expect("+OK", "+OK")
    subscriber = Raw(router).send("SUBSCRIBE news").skip_to(":1")
    waiting = Raw(router).send("SET x 1", "WAIT 1 0").expect("+OK", ":")
    script = router.client().script_load("return redis.call('incr', 'scripted')")
    scripted = Raw(router).send("MULTI", f"EVALSHA {script} 0").expect("+OK", "+QUEUED")
    assert router.client().publish("news", "hello") == 1
    subscriber.skip_to("hello")
    for old, new in ((0, 1), (1, 2), (2, 0)):
        for load in loads:
            load.await_progress()
        switch_over(nodes[old], nodes[new])
        router.await_primary(nodes[new])
        router.await_ready().await_followers(2)
    for load in loads:
        load.await_progress()
    kill_and_promote(*nodes)
    for load in loads:
        load.await_progress()
        load.running = False
        load.join()
        assert not load.error and int(router.client().get(load.key)) == load.count, load.error
    in_multi.send("INCR t", "EXEC", "GET t").expect("+QUEUED", "*2", ":1", ":2", "$1", "2")
    watching.send("MULTI", "INCR w", "EXEC", "GET w").expect("+OK", "+QUEUED", "*-1", "$-1")
    named.send("CLIENT GETNAME", "GET none").expect("$4", "till", "_")
    scripted.send("EXEC").expect("*1", ":1")
    router.client().rpush("jobs", "job")
    blocked.expect("*2", "$4", "jobs", "$3", "job\r")
    assert router.client().publish("news", "again") == 1
    subscriber.skip_to("again")
    waiting.send("WAIT 1 0").expect(":1")
    assert router.status()["retries"] and not router.status()["in_doubt"]
    router.stop()


def scripts_and_pinning(processes):
    node, = new_cluster(processes, 1)
    router = Router(processes, node).start()
    script = router.client().script_load("return 7")
    subscriber = Raw(router).send(f"EVALSHA {script} 0").expect(":7")
    for first in (lambda: subscriber.send("SUBSCRIBE news").expect("*3"),
                  lambda: Raw(router).send("SELECT 1").expect("+OK").send(f"EVALSHA {script} 0").expect(":7")):
        node.restart()
        first()
    Raw(router).send(f"EVALSHA {script} 0").expect(":7")
    assert "cmdstat_script:calls=1," in node.ask("INFO", "commandstats")  # once for the primary, not for each client
    # The read level is set before the connection is pinned.
    Raw(router).send("DW.READ SETTLED", "MULTI", "CLIENT TRACKING ON", "EXEC", "GET none").skip_to("*1").expect("+OK", "$-1")
    assert "cmdstat_dw.read:calls=1," in node.ask("INFO", "commandstats")


@clock.controlled()
def a_change_of_keys_is_not_repeated(processes):
    dabbawal("keys", "init", "master.key")
    primary, follower = new_cluster(processes, 2, "--mode=sync", "--acks=1", "--key-file=master.key")
    router = Router(processes, primary).start().await_followers(1)
    c = Raw(router).send("DW.KEYS ENABLE", "PING").expect("$").skip_to("+PONG")
    c.send("CONFIG SET ack-timeout 1s").expect("+OK")
    follower.freeze()
    with clock.slowed():
        lsn = primary.status()["written_lsn"]
        c.send("DW.KEYS ROTATE DATA")
        primary.await_lsn("written_lsn", lsn + 1)
        clock.skip(1)
        c.expect("-INDOUBT lsn=")  # the node's error, not the router's

        # The log must say why a node is not used, although it has reported another reason before.
        # After three seconds without its own cluster, the router would accept the other one.
        primary.kill()
        Node(processes, "other", ports=(primary.listen, primary.resp, primary.http)).start()
        clock.skip(0.1)  # to the router's next probe
        router.await_log("has not joined this router's cluster")


def refused_writes_keep_their_order(processes):
    primary, follower = new_cluster(processes, 2, "--mode=sync", "--acks=1", "--script-timeout=50s")
    router = Router(processes, primary).start("--timeout=50s").await_followers(1)
    client = router.client()
    for prefix, mode in (("", "async"), ("pay:", "sync")):
        assert client.execute_command("DW.POLICY", "SET", "PREFIX", prefix, f"mode={mode}")

    # An endless script locks the key, so the first write times out again and again while the second is sent.
    c = Raw(router).send("DW.MODE ASYNC TIMEOUT 200", "SET ready 1").expect("+OK", "+OK")
    endless = lock(primary, "redis.call('LLEN', 'queued')")
    c.send("RPUSH queued a")
    await_("the timeout", lambda: router.status()["retries"])
    retries = router.status()["retries"]
    c.send("RPUSH queued b")
    await_("another timeout", lambda: router.status()["retries"] > retries)
    await_("the script to be stopped", lambda: primary.ask("SCRIPT", "KILL") == "OK")
    assert endless.raw().startswith(b"-")
    c.expect(":1", ":2")

    # Only the first write needs the follower, and the primary finds that out when it runs the script.
    follower.stop()
    await_("the follower to be gone", lambda: "connected_slaves:0" in primary.ask("INFO", "replication"))
    before = client.ping() and router.status()["retries"]
    c = Raw(router).send("EVAL \"redis.call('set', 'pay:1', 1); return redis.call('rpush', KEYS[1], 'a')\" 1 l", "RPUSH l b")
    await_("the refusal", lambda: router.status()["retries"] > before + 2)
    follower.start("--mode=sync", "--acks=1")
    c.expect(":1", ":2")


@clock.controlled()
def a_refused_write_is_not_repeated_after_a_later_one(processes):
    """The first write waits for the follower and holds back all replies, so the crash loses the refusals."""
    flags = ("--mode=sync", "--acks=1", "--ack-timeout=50s", "--login-timeout=60s")
    primary, follower = new_cluster(processes, 2, *flags)
    add_user(primary, "root")
    primary.login = ("root", PASSWORD)
    assert primary.ask("DW.POLICY", "SET", "USER", "root", "write-rate=10") == "OK"
    pathlib.Path("password").write_text(PASSWORD)
    router = Router(processes, primary).start("--timeout=50s", "--user=root", "--password-file=password").await_followers(1)
    c = Raw(router).send(f"AUTH root '{PASSWORD}'", "SET k start").expect("+OK", "+OK")
    follower.freeze()
    sent = []

    def counts():
        status = primary.status()
        return status["written_lsn"], status["overload_refusals"]

    def write(count):
        """Returns True if the primary has refused a write."""
        before, values = counts(), range(len(sent), len(sent) + count)
        sent.extend(values)
        c.send(*(f"SET k {i}" for i in values))
        await_("the writes to be logged or refused", lambda: sum(counts()) >= sum(before) + count)
        return counts()[1] > before[1]

    with clock.slowed():
        assert write(15)
        clock.skip(0.5)
        assert not write(1)
    primary.kill()
    follower.thaw()
    primary.start(*flags, f"--peers={follower.peer}")
    acknowledged = [i for i in sent if c.file.readline() == b"+OK\r\n"]
    assert primary.ask("GET", "k") == str(acknowledged[-1]), acknowledged


def an_old_id_is_refused_at_once(processes):
    """The router must not turn STALE, which leaves the outcome of an earlier attempt open, into "certainly not done"."""
    primary, = new_cluster(processes, 1, "--mode=async")
    c, old = Raw(Router(processes, primary).start("--timeout=20s")), "01700000-0000-7000-8000-000000000000"
    for command in ("DW.ONCE {} INCR n", "DW.OUTCOME {}", "DW.RESERVE {} stock 1 1000", "DW.COMMIT {}", "DW.ABORT {}"):
        c.send(command.format(old)).expect("-STALE")
    c.send("MULTI", "INCR n", f"DW.PREPARE {old} ACCEPTRISK").expect("+OK", "+QUEUED", "-STALE")
    c.send("WATCH n", "MULTI", "INCR n", f"DW.ONCE {old} EXEC").expect("+OK", "+OK", "+QUEUED", "-STALE")
    c.send("INCR n", f"DW.ONCE {old} INCR n", "INCR n", "GET n").expect(":1", "-STALE", ":2", "$1", "2")


@clock.controlled()
def a_transaction_with_its_own_token_waits_for_a_strong_read(processes):
    """A restarted primary without its follower answers STALE until its last write is confirmed. That is no reason to give up."""
    flags = ("--mode=sync", "--acks=1")
    primary, follower = new_cluster(processes, 2, *flags)
    router = Router(processes, primary).start("--timeout=50s").await_followers(1)
    c = Raw(router).send("SET n 1").expect("+OK")
    follower.freeze()
    hasty = Raw(primary).send("DW.MODE SYNC 1 TIMEOUT 50").expect("+OK")
    clock.time_out_once_logged(primary, hasty, "SET other 1", timeout_s=0.1)
    hasty.expect("-INDOUBT")
    primary.kill()
    primary.start(*flags, f"--peers={follower.peer}")
    c.send("MULTI", "INCR n").expect("+OK", "+QUEUED")
    before = router.status()["retries"]
    c.send(f"DW.ONCE {primary.call('DW.TOKEN')} EXEC")
    await_("a refusal", lambda: router.status()["retries"] > before)
    follower.thaw()
    c.expect("*1", ":2")


def a_refused_prepare_is_not_in_doubt(processes):
    """The old primary refuses the queued command. Only if its reply comes after the news of the switchover is there any doubt."""
    old, new = new_cluster(processes, 2, "--mode=async")
    c = Raw(Router(processes, old).start().await_followers(1))
    for i in range(8):
        txn = old.call("DW.TOKEN")
        c.send("MULTI", f"SET before {i}", "EXEC", "MULTI").expect("+OK", "+QUEUED", "*1", "+OK", "+OK")
        switch_over(old, new)
        reply = c.send(f"SET k{i} 1", f"DW.PREPARE {txn} ACCEPTRISK").expect("+QUEUED").raw().decode()
        assert reply.startswith(("*1", "-INDOUBT")) and "READONLY" not in reply, reply
        old, new = new, old
        old.await_followers(1, counting=False)


def lost_replies(processes):
    """The primary logs writes that it cannot acknowledge, and then restarts."""
    primary, follower = new_cluster(processes, 2, "--mode=sync", "--acks=1", "--ack-timeout=50s")
    router, plain = Router(processes, primary).start("--timeout=50s").await_followers(1), Router(processes, primary).start("--no-tokens").await_followers(1)
    hasty = Router(processes, primary).start("--timeout=300ms").await_followers(1)
    once, watched = Raw(router).send("SET a 0").expect("+OK"), Raw(router).send("WATCH w").expect("+OK")
    follower.freeze()
    lsn = primary.status()["written_lsn"]
    once.send("INCR a")
    watched.send("MULTI", "INCR w", "EXEC")
    untokened = Raw(plain).send("INCR b")
    await_("the writes to be logged", lambda: primary.status()["written_lsn"] >= lsn + 3)
    Raw(hasty).send("INCR c").expect(("-INDOUBT", "-TIMEOUT"))
    primary.kill()
    untokened.expect("-INDOUBT")
    Raw(hasty).send("INCR d").expect("-TIMEOUT certainly not done")
    halfway = Raw(hasty).send("MULTI", "INCR d").expect("-TIMEOUT", "-TIMEOUT")
    follower.thaw()
    primary.start("--mode=sync", "--acks=1", f"--peers={follower.peer}")
    halfway.send("INCR d", "EXEC").expect("-ERR nothing was done", "-EXECABORT")
    once.expect(":1").send("MGET a b d").expect("*3", "$1", "1", "$1", "1", "$-1")
    watched.expect("+OK", "+QUEUED", "*1", ":1")


def hung_follower_and_lost_tail(processes):
    nodes = new_cluster(processes, 3, regions=("far", "near", "far"))
    router = Router(processes, nodes[0]).start("--region=near", "--read-timeout=100ms").await_followers(2)
    client = router.client()
    client.set("k", 1)
    await_("the local follower to serve reads", lambda: client.get("k") and router.node(nodes[1])["reads"] > 20)
    readers = [Raw(router) for _ in range(5)]
    nodes[1].freeze()
    for reader in readers:
        reader.send("GET k")
    for reader in readers:
        reader.expect("$1", "1")
    await_("the hung follower to be left out", lambda: (n := router.node(nodes[1]))["breaker"] != "closed" or n["role"] == "down")
    nodes[1].thaw()

    for node in nodes[1:]:
        await_("the key to arrive", lambda node=node: node.ask("GET", "k") == "1")
        node.stop()
    for i in range(100):
        client.set("lost", i)
    lost = await_("the router to report the writes", lambda: (n := router.status()["acknowledged_lsn"]) > 100 and n)
    nodes[0].kill()
    for node, other in ((nodes[1], nodes[2]), (nodes[2], nodes[1])):
        node.start(f"--peers={nodes[0].peer},{other.peer}")
    kill_and_promote(nodes[0], nodes[1], force=True)
    router.await_primary(nodes[1])
    before = router.node(nodes[2])["reads"]
    await_("followers to serve reads again", lambda: client.get("k") == b"1" and router.node(nodes[2])["reads"] > before)
    assert router.status()["acknowledged_lsn"] < lost and client.get("lost") is None


def a_hung_primary_does_not_stop_reads(processes):
    nodes = new_cluster(processes, 2)
    router = Router(processes, nodes[0]).start("--timeout=50s").await_followers(1)
    client = router.client()
    client.set("k", 1)
    await_("the follower to serve reads", lambda: client.get("k") and router.node(nodes[1])["reads"])
    nodes[0].freeze()
    Raw(router).send("SELECT 0", "PING", "GET k").expect("+OK", "+PONG", "$1", "1")
    assert client.get("k") == b"1" and not router.status()["timeouts"]


@clock.controlled()
def policies_and_overload(processes):
    primary, follower = new_cluster(processes, 2, "--mode=sync", "--acks=1", "--ack-timeout=50s", "--overload-target=100ms")
    router = Router(processes, primary).start("--timeout=50s").await_followers(1)
    client = router.client()

    def gets(node):
        return sum(map(int, re.findall(r"cmdstat_get:calls=(\d+)", node.call("INFO", "commandstats"))))

    def served_by(node, reader):
        """True if the node, and no other, serves 20 reads in a row."""
        expected = [gets(n) + 20 * (n is node) for n in (primary, follower)]
        for _ in range(20):
            reader.get("pay:1")
        return [gets(n) for n in (primary, follower)] == expected

    await_("reads on the follower", lambda: served_by(follower, client))
    assert client.execute_command("DW.POLICY", "SET", "PREFIX", "pay:", "read=strong", "overload-staleness=1h")
    assert client.execute_command("DW.POLICY", "SET", "PREFIX", "log:", "priority=bulk")
    await_("the policy to reach an open connection", lambda: served_by(primary, client))
    own_level = router.client(single_connection_client=True)
    own_level.execute_command("DW.READ", "EVENTUAL")
    await_("DW.READ to override the policy", lambda: served_by(follower, own_level))
    assert not router.status()["weakened_reads"]

    def flood(node, frozen):
        """The first write waits for the frozen follower, so the node holds the others back."""
        make_lag(node, frozen)
        writers = Raw(node).send("SET log:1 1"), Raw(router).send(*["SET log:1 1", "INCR log:n"] * 300)
        await_("overload", lambda: "dw_overloaded:1" in node.call("INFO", "replication"))
        clock.skip(0.1)  # to the router's next probe
        await_("the router to notice the overload", lambda: router.status()["primary_overloaded"])
        return writers

    def expect_written(writers, count_before):
        writers[0].expect("+OK")
        for i in range(1, 301):
            writers[1].expect("+OK", f":{count_before + i}\r")

    with clock.slowed():  # the overload ends one second after the last write that was held back
        writers = flood(primary, follower)
        follower.thaw()
        await_("weakened reads", lambda: served_by(follower, client))
    expect_written(writers, 0)
    await_("the weakened reads to be counted", lambda: router.status()["weakened_reads"] >= 20)
    clock.skip(1)
    await_("strong reads again", lambda: served_by(primary, client) and not router.status()["primary_overloaded"])

    # Bulk work goes on with the next primary.
    bulk = Raw(router).send("DW.BULK").expect("+OK")
    switch_over(primary, follower)
    router.await_primary(follower)
    follower.await_followers(1)
    writers = flood(follower, primary)
    bulk.send(*["SET log:1 1", "INCR log:bulk"] * 50)
    primary.thaw()
    bulk.expect(*["+OK", ":"] * 50)
    expect_written(writers, 300)
    assert client.get("log:n") == b"600"


def a_full_follower_is_passed_over(processes):
    primary, follower = new_cluster(processes, 2)
    follower.stop()
    follower.start("--max-clients=1")  # the router's probe takes that place
    router = Router(processes, primary).start().await_followers(1)
    client = router.client()
    client.set("k", 1)
    await_("a read to try the follower", lambda: client.get("k") == b"1" and router.status()["retries"])


def a_login_does_not_share_a_check_from_before_the_user_was_enabled(node):
    """A router logs its clients in again while their user is off. Checking such a password takes longer than enabling the user."""
    add_user(node.start(), "root")
    with node.connect(login=("root", PASSWORD)) as admin:
        for name in ("first", "second", "third"):
            admin.call("ACL", "SETUSER", name, "off", f">{PASSWORD}")
            with node.connect() as early, node.connect() as late:
                early.send(("AUTH", name, PASSWORD))
                admin.call("ACL", "SETUSER", name, "on")
                assert late.ask("AUTH", name, PASSWORD) == "OK"


def logins_and_tls(processes):
    dabbawal("certs", "init")
    dabbawal("certs", "node", "n0", HOST)
    node = Node(processes, "n0").start("--tls-dir=certs/node-n0", "--tls=optional")
    add_user(node, "root")
    node.login = ("root", PASSWORD)
    assert node.ask("ACL", "SETUSER", "app", "on", ">app-password", "+@read", "+@write", "~app:*") == "OK"
    with open("password", "w") as f:
        f.write(PASSWORD)
    flags = ("--user=root", "--password-file=password", "--tls-ca=certs/ca.crt")
    router = Router(processes, node).start(*flags)
    c = Raw(router).send("GET app:k", "SET app:k 1", "AUTH app wrong").expect("-NOAUTH", "-NOAUTH", "-WRONGPASS")
    c.send("AUTH app app-password", "SET app:k 1", "GET other").expect("+OK", "+OK", "-NOPERM")
    blocked = Raw(router).send("AUTH app app-password", "BLPOP app:jobs 0").expect("+OK")
    await_("the pop to wait", lambda: "blocked_clients:1" in node.ask("INFO"))
    node.stop()
    node.start("--tls-dir=certs/node-n0")  # the router logs the clients in again
    c.send("RPUSH app:jobs job").expect(":1")
    blocked.expect("*2")
    c.send("INCR app:k", "GET other").expect(":2", "-NOPERM")

    # A client can log in after a MULTI that failed, and must then end that transaction.
    late = Raw(router).send("MULTI").expect("-NOAUTH").send("AUTH app app-password", "SET app:db 0").expect("+OK", "-ERR nothing was done")
    late.send("DISCARD", "SELECT 3", "SET app:db 3").expect("+OK", "+OK", "+OK")
    piped = Raw(router).send("MULTI", "SET app:db 0").expect("-NOAUTH", "-NOAUTH")
    piped.send("AUTH app app-password", "SET app:db 0", "EXEC", "GET app:db").expect("+OK", "-ERR nothing was done", "-EXECABORT", "$-1")
    # As in Redis, a malformed MULTI has no effect on the commands after it.
    piped.send("MULTI", "EXEC").expect("+OK", "*0").send("MULTI x", "INCR app:n", "EXEC", "INCR app:n")
    piped.expect("-ERR wrong number", ":1", "-ERR EXEC without MULTI", ":2")
    node.tls = tls_context("certs", certificate=False)
    assert node.ask("DW.POLICY", "SET", "USER", "app", "write-rate=20") == "OK"
    # Repeated writes are retried after OVERLOADED, in order. Other writes get that error.
    node.freeze()
    writes = router.status()["writes"]
    late.send(*["RPUSH app:list x"] * 28)
    await_("the writes to be sent", lambda: router.status()["writes"] >= writes + 28)
    node.kill()
    node.start("--tls-dir=certs/node-n0")
    late.expect(*(f":{i}\r" for i in range(1, 29))).send("GET app:db").expect("$1", "3")
    late.send(*["INCR app:n"] * 100, "PING").skip_to("-OVERLOADED").skip_to("+PONG")
    # If the node refuses the login of an idle link, the client gets no reply. So the read waits before the router logs in again.
    blocked.send("PING").skip_to("+PONG")
    assert node.ask("ACL", "SETUSER", "app", "off") == "OK"
    node.kill()
    await_("the router to miss the primary", lambda: not router.ok("/readyz"))
    blocked.send("GET app:k")
    node.start()
    blocked.expect("-WRONGPASS").expect_end()
    assert node.ask("ACL", "SETUSER", "app", "on") == "OK"

    secure = Router(processes, node)
    secure.tls, secure.login = node.tls, ("app", "app-password")
    assert secure.start(*flags, "--resp-tls-dir=certs/node-n0").call("GET", "app:k") == "2"
    secure.stop()


def limits(processes):
    node, = new_cluster(processes, 1)
    for flags in ("--client-memory=2M", "--memory=2M"):
        router = Router(processes, node).start(flags)
        small, greedy = Raw(router).send("PING").expect("+PONG"), Raw(router)
        attempt(greedy.send, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$9000000", "x" * 8000000)
        await_("the connection to be closed", lambda router=router: router.status()["memory_closes"] == 1)
        small.send("PING").expect("+PONG")
        router.stop()
    # A pipeline may be much larger than the limit in both directions, as long as the client reads.
    router = Router(processes, node).start("--client-memory=8M")
    pipe, value = router.client().pipeline(transaction=False), b"v" * 100000
    for _ in range(200):
        pipe.set("k", value)
    assert all(pipe.execute())
    for _ in range(400):
        pipe.get("k")
    assert pipe.execute() == [value] * 400 and not router.status()["memory_closes"]
    router = Router(processes, node).start("--client-memory=8M", "--timeout=10s")  # the timeout also applies to the node
    deaf = Raw(router).send(*["GET k"] * 1000)
    await_("a client that never reads to be closed", lambda: router.status()["memory_closes"])
    deaf.close()
    router = Router(processes, node).start("--max-clients=1")
    first = Raw(router).send("PING").expect("+PONG")
    Raw(router).expect("-ERR max number").expect_end()
    first.send("PING").expect("+PONG")
    seed = f"--nodes={node.address}"
    assert "--allow-remote" in run("dabbawal-router", seed, "--resp=*:0", code=2)
    assert "50s" in run("dabbawal-router", seed, "--resp=0", "--timeout=2m", code=2)


def a_write_in_doubt_stays_in_doubt_for_dw_wait(processes):
    node, = new_cluster(processes, 1)
    c = Raw(Router(processes, node).start("--timeout=50s")).send("DW.MODE SYNC 1").expect("+OK")
    c.send(f"DW.WAIT {node.set('k', 1)} 1", "PING").expect("-INDOUBT", "+PONG")


play(a_login_does_not_share_a_check_from_before_the_user_was_enabled,
     commands_and_sessions, failovers_are_hidden, scripts_and_pinning, refused_writes_keep_their_order, lost_replies,
          hung_follower_and_lost_tail, a_hung_primary_does_not_stop_reads, policies_and_overload,
          a_refused_write_is_not_repeated_after_a_later_one, a_change_of_keys_is_not_repeated, a_full_follower_is_passed_over, logins_and_tls, limits,
          an_old_id_is_refused_at_once, a_transaction_with_its_own_token_waits_for_a_strong_read, a_refused_prepare_is_not_in_doubt,
          a_write_in_doubt_stays_in_doubt_for_dw_wait)
