"""Tests dw_commit_across with real daemons, through the Python package, and the example for PostgreSQL."""

import glob
import multiprocessing
import os
import shutil
import signal
import subprocess
import sys
import threading

from clusters import BUILD, HOST, PATIENCE_S, SOURCE, address, await_, await_nothing_listed, free_ports, guide_blocks, kill_and_promote, play, start_sync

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
        if a2.status()["prepared"]["count"] + b1.status()["prepared"]["count"]:
            return True
        for caller in callers:
            os.kill(caller.pid, signal.SIGCONT)
        return False

    try:
        for caller in callers:
            caller.start()
        await_transfers()
        kill_and_promote(a1, a2)
        await_transfers()
        await_("a caller with locks", stopped_with_locks)
    finally:
        for caller in callers:
            caller.kill()
            caller.join()
    await_nothing_listed(a2, b1)
    assert int(a2.redis.get("alice")) + int(b1.redis.get("bob")) == 2 * 10**6


def engines_remotes_and_refusals(one, two):
    risk = {"accept_risk": True, **PATIENT}
    a, b = (dabbawal.Remote(address(node.start("--mode", "async")), **PATIENT) for node in (one, two))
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
    one.redis.client_kill_filter(_type="normal")
    a.call("GET", "k")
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
    holder = one.redis.execute_command("DW.TOKEN")
    one.redis.pipeline(transaction=False).execute_command("MULTI").execute_command("ECHO", "").execute_command(
        "EVAL", "redis.call('SET', 'late', 0)", 0).execute_command("DW.PREPARE", holder, "ACCEPTRISK").execute()
    a.queue("SET", "late", 1)
    b.queue("SET", "late", 1)
    outcome = []
    caller = threading.Thread(target=lambda: outcome.append(dabbawal.commit_across([a, b], **risk)))
    caller.start()
    await_("the prepare", lambda: two.status()["prepared"]["count"])
    two.end()
    one.redis.execute_command("DW.ABORT", holder)
    await_("the decision", lambda: one.redis.get("late"))
    assert caller.is_alive(), "the caller was told of a commit that a participant does not have"
    two.start()
    caller.join()
    assert outcome and two.redis.get("late") == b"1"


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


def a_transfer_to_postgres_is_killed_at_each_step(node, follower):
    programs, data, port = max(glob.glob("/usr/lib/postgresql/*/bin")), f"{node.processes.dir}/postgres", free_ports(1)[0]
    user = "postgres" if os.getuid() == 0 else None
    os.mkdir(data)
    if user:
        os.chmod(node.processes.dir, 0o711)
        shutil.chown(data, user)

    def run(program, *arguments):
        subprocess.run([f"{programs}/{program}", "-D", data, *arguments], user=user, cwd=data, check=True, stdout=subprocess.DEVNULL)

    os.environ.update(PGHOST=HOST, PGPORT=str(port), PGUSER="postgres", PATH=f"{programs}:{os.environ['PATH']}")
    run("initdb", "-A", "trust", "-U", "postgres", "--no-sync")
    settings = ("-l", f"{data}/log", "-o", f"-h {HOST} -p {port} -k '' -F -c max_prepared_transactions=5")
    run("pg_ctl", "start", *settings)
    try:
        start_sync(node, follower)
        tables = "".join(line for line in example.__doc__.splitlines() if "CREATE TABLE" in line)
        example.postgres(f"{tables} INSERT INTO accounts VALUES ('bob', 0)")
        node.redis.set("alice", 100)
        # The requests are: an id, the two prepares, the decision, PostgreSQL's commit, and the confirmation.
        for steps, moved in enumerate((0, 0, 0, 1, 2, 3), 1):
            caller = FORK.Process(target=transfer_and_die, args=(node, steps))
            caller.start()
            caller.join()
            assert caller.exitcode == -signal.SIGKILL
            if steps in (3, 4):  # both servers crash too, just before and just after the decision
                node.end(kill=True)
                run("pg_ctl", "restart", "-m", "immediate", *settings)
                node.start()
                await_("the follower", lambda: [f["state"] for f in node.status()["followers"]] == ["streaming"])
                node.redis.set("settled", steps)
            example.main([address(node), "recover"])
            assert example.postgres("SELECT balance FROM accounts; SELECT count(*) FROM pg_prepared_xacts") == [str(moved), "0"]
            assert int(node.redis.get("alice")) == 100 - moved and not node.redis.execute_command("DW.PREPARED")
    finally:
        run("pg_ctl", "stop", "-m", "immediate")


play(the_total_survives_killed_callers_and_a_failover, a_transfer_to_postgres_is_killed_at_each_step, engines_remotes_and_refusals)
