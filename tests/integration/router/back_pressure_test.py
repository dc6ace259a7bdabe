"""An overloaded primary slows its clients down before it refuses writes. Usage: back_pressure_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan tsan coverage

import re
import socket
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Router
from processes import await_
from routed import Raw, make_lag, new_cluster
from scenes import play

COUNT = 1000


def overload(primary, follower):
    """Checks that a write is refused once it has waited past its timeout."""
    make_lag(primary, follower)
    with clock.slowed(400):  # the turn of the next write comes 25 ms after this one
        primary.pipeline("DW.MODE ASYNC", "SET admitted 1")
        hasty = Raw(primary).send("DW.MODE ASYNC TIMEOUT 1").expect("+OK").send("SET hasty 1")
        await_("the write to wait", lambda: "dw_overloaded:1" in primary.call("INFO", "replication"))
        clock.skip(0.005)
        hasty.expect("-OVERLOADED")


@clock.controlled()
def pipelines_wait_for_a_lagging_follower(processes):
    primary, follower = new_cluster(processes, 2, "--mode=sync", "--acks=1", "--ack-timeout=10m", "--overload-target=100ms")
    router = Router(processes, primary).start("--timeout=50s")
    router.call("SET", "first", 1)
    primary.call("DW.POLICY", "SET", "PREFIX", "pay:", "priority=critical")
    importers = [server.connect() for server in (primary, router)]
    payer, patient = primary.connect(), primary.connect()
    for client in (*importers, payer, patient):
        client.call("DW.MODE", "ASYNC")
    overload(primary, follower)
    for i, client in enumerate(importers):
        client.send(*(("SET", f"import{i}:{k}", 1) for k in range(COUNT)))
    await_("the imports to begin", lambda: primary.call("EXISTS", "import0:0", "import1:0") == 2)
    assert [payer.call("INCR", "pay:n") for _ in range(20)] == list(range(1, 21))
    assert patient.call("INCR", "n") == 1  # the pipelines do not take every turn
    follower.thaw()
    primary.call("CONFIG", "SET", "overload-target", "60s")
    for client in importers:
        assert [client.reply() for _ in range(COUNT)] == ["OK"] * COUNT


@clock.controlled()
def a_closed_client_takes_nothing_after_a_delay(processes):
    primary, follower = new_cluster(processes, 2, "--mode=sync", "--acks=1", "--ack-timeout=10m", "--overload-target=100ms")
    primary.call("DW.POLICY", "SET", "PREFIX", "jobs", "priority=critical")
    primary.call("RPUSH", "done", "first", "second")
    once = f"DW.ONCE {primary.call('DW.TOKEN')} BLPOP done 0"
    assert Raw(primary).send(once).reply() == ["done", "first"]
    pops = (["BLPOP jobs 0"], ["SET x 1", "BLPOP jobs 0"], [once])
    clients = [Raw(primary).send("DW.MODE ASYNC", "DW.BULK").expect("+OK", "+OK") for _ in pops]

    def send_until_logged(*commands):
        def log_end():
            return re.search(r"master_repl_offset:(\d+)", primary.ask("INFO", "replication"))[1]

        before, client = log_end(), Raw(primary)
        client.send(*commands)
        await_("the write to be logged", lambda: log_end() != before)
        return client

    overload(primary, follower)
    holder = send_until_logged("DW.BULK", "SET held 1")  # overload admits a bulk write only while no other is in flight
    for c, commands in zip(clients, pops, strict=True):
        c.send("PING", *commands).expect("+PONG").socket.shutdown(socket.SHUT_WR)
    producer = send_until_logged("RPUSH jobs a b")
    follower.thaw()
    holder.expect("+OK", "+OK")
    producer.expect(":2")
    primary.call("CONFIG", "SET", "overload-target", "60s")
    clients[0].expect("*-1").expect_end()
    clients[1].expect("+OK", "*-1").expect_end()
    assert clients[2].reply() == ["done", "first"]  # a repeat still gets its stored reply
    assert primary.call("LLEN", "jobs") == 2


play(pipelines_wait_for_a_lagging_follower, a_closed_client_takes_nothing_after_a_delay)
