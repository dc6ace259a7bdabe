"""Tests dw_commit_across with real daemons, through the Python package, and the example for PostgreSQL."""
# test: lua

import concurrent.futures
import contextlib
import glob
import multiprocessing
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import unittest

import redis

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from clusters import address, await_nothing_listed, guide_blocks, listed, start_sync
from nodes import Router, faked_clock, kill_and_promote, run
from processes import HOST, PATIENCE_S, await_, free_ports
from scenes import BUILD, SOURCE, play

os.environ["DABBAWAL_LIBRARY"] = f"{BUILD}/libdabbawal.so"
sys.path[:0] = [f"{SOURCE}/replication/python", f"{SOURCE}/docs/examples"]
import dabbawal  # noqa: E402
import transfer_to_postgres as example  # noqa: E402

FORK = multiprocessing.get_context("fork")
PATIENT = {"timeout_ms": PATIENCE_S * 1000}
guide = {}
exec(guide_blocks("python")[0], guide)


def fails(kind, text, call, *arguments, **options):
    try:
        call(*arguments, **options)
    except kind as error:
        assert text in str(error) and error.state == dabbawal.TXN_ABORTED, error
        return
    sys.exit(f"no error with '{text}'")


def transfer_forever(source, target, payer, payee, count):
    with dabbawal.Remote(source, **PATIENT) as a, dabbawal.Remote(target, **PATIENT) as b:
        while True:
            try:
                if guide["transfer"](a, b, payer, payee, 1):
                    count.value += 1
            except dabbawal.Error:
                a.discard()


def transfers_work_while_a_cluster_is_hours_ahead(ahead, other):
    """Cluster time never goes back, so a wrong clock lasts for days after it was corrected."""
    ahead.env = faked_clock(FAKETIME="+5h")
    ahead.start("--mode", "async").redis.set("a", 0)
    ahead.stop()
    ahead.env = {}
    for node in (ahead, other):
        node.start("--mode", "async")
    assert ahead.call("DW.ONCE", ahead.call("DW.TOKEN"), "INCR", "a") == 1
    with dabbawal.Remote(ahead.address, **PATIENT) as a, dabbawal.Remote(other.address, **PATIENT) as b:
        a.queue("INCR", "a")
        b.queue("INCR", "b")
        fails(dabbawal.Stale, "make it the decider", dabbawal.commit_across, [b, a], accept_risk=True)
        a.queue("INCR", "a")
        b.queue("INCR", "b")
        dabbawal.commit_across([a, b], accept_risk=True)
    assert (ahead.redis.get("a"), other.redis.get("b")) == (b"2", b"1")
    await_nothing_listed(ahead, other)


def a_cluster_with_a_frozen_clock_releases_locks_and_serves_a_router(original, restored, decider):
    archive = f"file://{original.processes.dir}/archive"
    original.env = faked_clock(FAKETIME="-5h")
    original.start("--mode", "async").redis.set("expires", 1, ex=10**6)
    os.mkdir(archive[7:])
    run("dabbawal", "backup", archive, "--from", original.address)
    run("dabbawal", "restore", archive, restored.dir)
    for node in (restored, decider):
        node.start("--mode", "async")
    assert restored.redis.info("replication")["dw_id_time_ms"] / 1000 < time.time() - 4 * 3600
    txn, options = decider.call("DW.TOKEN"), ("ACCEPTRISK", "DECIDER", decider.status()["cluster_id"])
    assert restored.pipeline("MULTI", "INCR k", ("DW.PREPARE", txn, *options, 1, 2, "REMOTES", decider.address))[-1] == [1]
    await_nothing_listed(restored)
    assert Router(restored.processes, restored).start().client().incr("k") == 1


def the_total_survives_killed_callers_and_a_failover(a1, a2, a3, b1, b2):
    start_sync(a1, a2, a3)
    start_sync(b1, b2)
    a1.redis.set("alice", 10**6)
    b1.redis.set("bob", 10**6)
    a, b = address(a3, a1, a2), address(b1)
    counts = [FORK.Value("q", 0, lock=False) for _ in range(2)]
    callers = [FORK.Process(target=transfer_forever, args=(*way, count), daemon=True)
               for way, count in zip(((a, b, "alice", "bob"), (b, a, "bob", "alice")), counts, strict=True)]

    def await_transfers():
        before = [count.value for count in counts]
        await_("transfers in both directions", lambda: all(c.value >= n + 3 for c, n in zip(counts, before, strict=True)))

    def stopped_with_locks():
        for caller in callers:
            os.kill(caller.pid, signal.SIGSTOP)
            os.waitid(os.P_PID, caller.pid, os.WSTOPPED)
        if new_a.status()["prepared"]["count"] + b1.status()["prepared"]["count"]:
            return True
        for caller in callers:
            os.kill(caller.pid, signal.SIGCONT)
        return False

    try:
        for caller in callers:
            caller.start()
        await_transfers()
        new_a = kill_and_promote(a1, a2, a3)
        await_transfers()
        await_("a caller with locks", stopped_with_locks)
    finally:
        for caller in callers:
            caller.kill()
            caller.join()
    await_nothing_listed(new_a, b1)
    assert int(new_a.redis.get("alice")) + int(b1.redis.get("bob")) == 2 * 10**6

    # The old primary comes back, cut off from the others. A connection that finds it first must move on.
    a1.listen, *nobody = free_ports(3)
    a1.start("--mode", "sync", "--peers", ",".join(f"{HOST}:{port}" for port in (a1.listen, *nobody)))
    with dabbawal.Remote(address(a1, new_a), **PATIENT) as source, dabbawal.Remote(b, **PATIENT) as target:
        fails(dabbawal.NotEnoughFollowers, address(a1), dabbawal.commit_across, [source, target])
        with contextlib.suppress(TypeError):
            guide["transfer"](source, target, "alice", None, 1)
        assert guide["transfer"](source, target, "alice", "bob", 1)
    assert int(new_a.redis.get("alice")) + int(b1.redis.get("bob")) == 2 * 10**6


def reconnect(remote, node):
    """CLIENT KILL responds before it closes the connection, so the next call may still use that connection."""
    def has_new_connection():
        try:
            return remote.call("PING") and node.redis.info("stats")["total_connections_received"] > before
        except dabbawal.Io:
            return False

    before = node.redis.info("stats")["total_connections_received"]
    node.redis.client_kill_filter(_type="normal")
    await_("a new connection", has_new_connection)


@clock.controlled()
def engines_remotes_and_refusals(one, two, replaced):
    risk = {"accept_risk": True, **PATIENT}
    one.start("--mode", "async")
    replaced.start("--mode", "async").redis.set("expires", 1, ex=1000)  # this enables data format 2
    two.start("--mode", "async", "--primary", replaced.listen)
    await_("the follower", lambda: two.status()["applied_lsn"] >= replaced.status()["commit_lsn"])
    kill_and_promote(replaced, two, force=True)
    # While `two` is down, neither another cluster nor an earlier primary may answer in its name.
    a, b = dabbawal.Remote(address(one), **PATIENT), dabbawal.Remote(address(two, one, replaced), **PATIENT)
    fails(dabbawal.Invalid, "same cluster id", dabbawal.commit_across, [a, dabbawal.Remote(address(one), **PATIENT)])
    fails(dabbawal.Io, "refused", dabbawal.Remote, f"{HOST}:{free_ports(1)[0]}", timeout_ms=50)
    fails(dabbawal.NotEnoughFollowers, "async mode", dabbawal.commit_across, [a, b])
    fails(dabbawal.Invalid, "state of the connection", a.queue, "EXEC")
    fails(dabbawal.Invalid, "could not be queued", dabbawal.commit_across, [a, b], **risk)
    b.call("SET", "text", "x")
    a.queue("SET", "k", 1)
    b.queue("INCR", "text")
    fails(dabbawal.Invalid, "participant 1", dabbawal.commit_across, [a, b], **risk)
    assert a.call("GET", "k") is None and a.call("DW.PREPARED") == b"*0\r\n"

    a.call("WATCH", "k")
    reconnect(a, one)
    fails(dabbawal.Conflict, "watched", dabbawal.commit_across, [a, b], **risk)

    with dabbawal.Engine(f"{one.processes.dir}/embedded", mode=dabbawal.ASYNC) as engine:
        fails(dabbawal.Invalid, "remotes", dabbawal.commit_across, [engine.transaction(), a], **risk)
        local = engine.transaction()
        local["k"] = "embedded"
        a.queue("SELECT", 3)
        a.queue("SET", "k", "x" * (1 << 20))
        dabbawal.commit_across([a, local, b], **risk)
        assert engine.get("k") == b"embedded" and one.client(db=3).strlen("k") == 1 << 20 and a.call("GET", "k") is None
        await_nothing_listed(one, two)  # so the embedded engine has confirmed too

    # A participant that restarts between its prepare and its commit is waited for.
    holder = one.redis.execute_command("DW.TOKEN")  # early, because a prepare waits only for an id from an earlier millisecond
    replaced.listen, two.listen = free_ports(2)  # so that they do not find each other
    replaced.start()
    with clock.slowed(10):  # the resolver would abort both transactions after 5 seconds
        one.redis.pipeline(transaction=False).execute_command("MULTI").execute_command("ECHO", "").execute_command(
            "EVAL", "redis.call('SET', 'late', 0)", 0).execute_command("DW.PREPARE", holder, "ACCEPTRISK").execute()
        a.queue("SET", "late", 1)
        b.queue("SET", "late", 1)
        outcome, read, idle = [], [], dabbawal.Remote(address(two, one), **PATIENT)
        caller = threading.Thread(target=lambda: outcome.append(dabbawal.commit_across([a, b], **risk)))
        reader = threading.Thread(target=lambda: read.append(idle.call("GET", "text")))
        caller.start()
        await_("the prepare", lambda: two.status()["prepared"]["count"])
        two.stop()
        reader.start()
        one.redis.execute_command("DW.ABORT", holder)
        await_("the decision", lambda: one.redis.get("late"))
    assert caller.is_alive(), "the caller was told of a commit that a participant does not have"
    two.start("--mode", "async")
    caller.join()
    reader.join()
    assert read == [b"x"], "another cluster has answered"
    assert outcome and two.redis.get("late") == b"1"


@clock.controlled()
def participants_learn_the_nodes_behind_a_router(a1, a2, b):
    start_sync(a1, a2)
    b.start("--mode", "async")
    port = Router(a1.processes, a1).start().resp
    holder = a1.redis.execute_command("DW.TOKEN")  # its lock keeps the transfer prepared in the other cluster
    a1.redis.pipeline(transaction=False).execute_command("MULTI").execute_command("EVAL", "redis.call('SET', 'k', 0)", 0).execute_command(
        "DW.PREPARE", holder).execute()
    clock.skip(0.002)  # a prepare waits only for an id from an earlier millisecond
    source, target = dabbawal.Remote(f"{HOST}:{port}", **PATIENT), dabbawal.Remote(address(b), **PATIENT)
    source.queue("SET", "k", 1)
    with clock.slowed(), concurrent.futures.ThreadPoolExecutor() as pool:  # the resolver would abort it after 5 seconds
        commit = pool.submit(dabbawal.commit_across, [source, target], accept_risk=True, **PATIENT)
        entry, = await_("the prepare", lambda: listed(b))
        a1.redis.execute_command("DW.ABORT", holder)
        commit.result()
    assert a1.redis.get("k") == b"1"
    assert entry["remotes"] == f"{HOST}:{port},{address(a1, a2)}", entry


def a_gap_during_the_prepare_aborts(a, b):
    """The router keeps the caller's connection, so the caller learns of the gap only with the reply to its prepare."""
    for node in (a, b):
        node.start("--mode", "async")
    router = Router(a.processes, a).start()
    parts = [dabbawal.Remote(router.address, **PATIENT), dabbawal.Remote(address(b), **PATIENT)]

    def commit():
        for part in parts:
            part.queue("INCR", "k")
        dabbawal.commit_across(parts, remotes=address(a), accept_risk=True, **PATIENT)

    run("dabbawal", "declare-copy", a.resp)
    gap_ms = a.status()["history"]["gap_ms"]
    await_("ids that are later than the gap", lambda: time.time() * 1000 > gap_ms + 1)
    await_("the router to see the new epoch", lambda: router.status()["epoch"] == a.status()["epoch"])  # or it interrupts the prepare
    fails(dabbawal.Conflict, "lost history", commit)
    commit()
    assert a.redis.get("k") == b.redis.get("k") == b"1"


def transfer_and_die(node, steps):
    """Runs the example, and kills it after that many of its requests."""
    def counted(function):
        def call(*arguments, **values):
            nonlocal steps
            reply = function(*arguments, **values)
            if not (steps := steps - 1):
                os.kill(os.getpid(), signal.SIGKILL)
            return reply
        return call

    example.postgres, example.dabbawal = counted(example.postgres), counted(example.dabbawal)
    example.main([address(node), "transfer", "alice", "bob", "1"])


class Postgres:
    """A private server. It is a child of the test, so whatever kills the test's processes also ends it."""

    def __init__(self):
        self.programs = os.path.dirname(max(glob.glob("/usr/lib/postgresql/*/bin/initdb")))
        user = "postgres" if os.getuid() == 0 else None  # it refuses to run as root, and root's TMPDIR may be private
        self.data, self.process = tempfile.mkdtemp(prefix="dw-postgres-", dir="/tmp" if user else None), None
        if user:
            shutil.chown(self.data, user)
        self.how = {"user": user, "cwd": self.data, "stdout": subprocess.DEVNULL}
        for name in [name for name in os.environ if name.startswith("PG")]:
            del os.environ[name]
        os.environ.update(PGDATA=self.data, PGHOST=HOST, PGPORT=str(free_ports(1)[0]), PGUSER="postgres", LC_ALL="C",
                          PATH=f"{self.programs}:{os.environ['PATH']}")

    def start(self):
        if not os.listdir(self.data):
            subprocess.run(["initdb", "-A", "trust", "-U", "postgres", "--no-sync"], check=True, **self.how)
        self.process = subprocess.Popen(["postgres", "-h", HOST, "-k", "", "-F", "--max-prepared-transactions=5"], **self.how)
        await_("PostgreSQL", lambda: subprocess.run(["pg_isready", "-q"], check=False).returncode == 0)

    def crash(self):
        if self.process:
            self.process.send_signal(signal.SIGQUIT)  # unlike SIGKILL, this leaves no shared memory behind
            self.process.wait(PATIENCE_S)


def a_transfer_to_postgres_is_killed_at_each_step(node, follower):
    server = Postgres()
    try:
        server.start()
        start_sync(node, follower)
        tables = "".join(line for line in example.__doc__.splitlines() if "CREATE TABLE" in line)
        example.postgres(f"{tables} INSERT INTO accounts VALUES ('bob', 0)")
        node.redis.set("alice", 100)
        with unittest.TestCase().assertRaisesRegex(redis.ResponseError, "not enough money"):
            example.main([address(node), "transfer", "alice", "bob", "101"])
        assert example.postgres("SELECT count(*) FROM pg_prepared_xacts") == ["0"], "a refused payment has left a lock"
        # The requests are: an id, the two prepares, the decision, PostgreSQL's commit, and the confirmation.
        for steps, moved in enumerate((0, 0, 0, 1, 2, 3), 1):
            caller = FORK.Process(target=transfer_and_die, args=(node, steps))
            caller.start()
            caller.join()
            assert caller.exitcode == -signal.SIGKILL
            if steps in (3, 4):  # both servers crash too, just before and just after the decision
                node.kill()
                server.crash()
                server.start()
                node.start()
                node.await_followers(1)
                node.redis.set("settled", steps)
            if steps == 2:  # only dabbawal has prepared, and it aborts by itself
                await_nothing_listed(node)
            if steps == 3:
                example.main([address(node), "recover", "3600"])
                assert example.postgres("SELECT count(*) FROM pg_prepared_xacts") == ["1"], "a young transfer was aborted"
            example.main([address(node), "recover"])
            assert example.postgres("SELECT balance FROM accounts; SELECT count(*) FROM pg_prepared_xacts") == [str(moved), "0"]
            assert int(node.redis.get("alice")) == 100 - moved and not node.redis.execute_command("DW.PREPARED")
    finally:
        server.crash()
        shutil.rmtree(server.data)


play(transfers_work_while_a_cluster_is_hours_ahead, a_cluster_with_a_frozen_clock_releases_locks_and_serves_a_router,
     the_total_survives_killed_callers_and_a_failover, a_transfer_to_postgres_is_killed_at_each_step, engines_remotes_and_refusals,
     participants_learn_the_nodes_behind_a_router, a_gap_during_the_prepare_aborts)
