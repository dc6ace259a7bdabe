"""Tests that each kind of Redis write respects the locks of a prepared transaction, and that no reader sees its writes."""
# test: asan tsan coverage lua

import pathlib
import select
import socket
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import dabbawal
from processes import PATIENCE_S, await_
from scenes import play, refusal, says, time_out_at_lock


def prepare(client, *commands):
    txn = client.execute_command("DW.TOKEN")
    pipeline = client.pipeline(transaction=False)
    for command in ("MULTI", *commands, f"DW.PREPARE {txn.decode()} ACCEPTRISK"):
        pipeline.execute_command(*command.split())
    pipeline.execute()
    return txn.decode()


def send(node, *commands):
    """Returns a new connection on which the commands are in flight."""
    return node.connect().send(*(command.split() for command in commands))


@clock.controlled()
def every_write_waits_and_then_fails(node):
    r = node.start("--mode", "async", "--ack-timeout", "60s").redis
    r.mset({"read": 1, "free": 1})
    r.hset("large", mapping={i: i for i in range(500)})
    r.rpush("queue", "a")
    node.client(db=1).set("new", "other database")
    txn = prepare(r, "GET read", "SET new prepared-value", "HSET large f prepared-value", "LPOP queue", "XADD stream * a 1")
    node.kill()
    r = node.start("--mode", "async", "--ack-timeout", "20ms").redis
    for command in ("SET new 1", "SET read 1 EX 100", "MSET x 1 new 1", "INCR read", "DEL read", "EXPIRE read 1", "HDEL large 7",
                    "RENAME free new", "RENAME large x", "COPY free new", "MOVE read 2", "BLPOP queue 0", "XADD stream * b 2",
                    "FLUSHDB", "FLUSHALL"):
        says(time_out_at_lock(node, refusal, r, *command.split()), "nothing was written", txn)
    says(time_out_at_lock(node, refusal, r, "SET", "new", "x" * (4 << 20)), txn)
    says(time_out_at_lock(node, refusal, r, "EVAL", "return redis.call('INCR', 'read')", 0), txn)
    says(time_out_at_lock(node, refusal, node.client(db=1), "MOVE", "new", 0), txn)
    source = pathlib.Path(node.processes.dir, "load.jsonl")
    source.write_text('{"key": "new", "value": "loaded"}\n')
    says(time_out_at_lock(node, dabbawal, "load", node.resp, source, code=1), txn, "1 refused")
    r.config_set("ack-timeout", "60s")
    assert node.client(db=1).flushdb() and r.get("read") == b"1" and r.dbsize() == 4
    assert "prepared-value" not in dabbawal("export", node.resp, "--format", "jsonl")
    r.execute_command("DW.COMMIT", txn)
    assert (r.get("new"), r.hlen("large"), r.llen("queue"), r.xlen("stream")) == (b"prepared-value", 501, 0, 1)

    txn = prepare(r, "FLUSHDB", "SET only 1")
    r.config_set("ack-timeout", "20ms")
    says(time_out_at_lock(node, refusal, r, "SET", "anything", 1), txn)
    r.config_set("ack-timeout", "60s")
    r.execute_command("DW.COMMIT", txn)
    assert r.keys() == [b"only"]

    dabbawal("merge", "name", node.resp, "here")
    txn = prepare(r, "SET only 2")
    r.config_set("ack-timeout", "20ms")
    says(time_out_at_lock(node, dabbawal, "link", "add", node.resp, "other", node.resp, code=1), "certainly not done", txn)


def waiting_writes_continue_in_order(node):
    r = node.start("--mode", "async", "--ack-timeout", f"{PATIENCE_S}s").redis
    r.config_set("notify-keyspace-events", "KA")
    events = node.connect()
    events.pipeline("SUBSCRIBE __keyspace@0__:n", "SUBSCRIBE __keyspace@0__:marker")
    mover, popper = send(node, "BLMOVE source target LEFT RIGHT 0"), send(node, "BLPOP jobs 0")
    await_("both to block", lambda: r.info("clients")["blocked_clients"] == 2)
    txn = prepare(r, "SET n 10", "RPUSH target first", "RPUSH jobs job")
    pipelined = send(node, "INCR n", "GET n", "SET later 1", "INCR n")
    r.rpush("source", "second")
    r.set("marker", 1)
    assert (r.get("later"), r.llen("source")) == (None, 1)
    r.execute_command("DW.COMMIT", txn)
    assert [pipelined.reply(binary=True) for _ in range(4)] == [11, b"11", b"OK", 12]
    assert (mover.reply(binary=True), popper.reply(binary=True)) == (b"second", [b"jobs", b"job"])
    assert r.lrange("target", 0, -1) == [b"first", b"second"]
    assert [events.reply()[1].split(":")[1] for _ in range(2)] == ["marker", "n"]


def half_close(client):
    """Returns once the node's kernel has the end of the stream."""
    client.socket.shutdown(socket.SHUT_WR)
    fin_wait1 = bytes([4])
    await_("the acknowledgement", lambda: client.socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) != fin_wait1)
    return client


def a_closed_client_takes_nothing_after_a_lock(node):
    """A pop of the whole long list moves to a worker, which alone does not count as waiting."""
    def await_workers():
        await_("the workers to end", lambda: not r.info("stats")["dw_long_writes_running"])

    r = node.start("--mode", "async", "--ack-timeout", "10m").redis
    r.rpush("short", "a", "b")
    r.rpush("free", "a")
    r.rpush("long", *range(20000))
    long_pop = "BLMPOP 0 1 long LEFT COUNT 20000"
    txn = prepare(r, "LPOP short", "LPOP long")
    clients = []
    for commands in (["BLPOP short 0"], [long_pop], ["LSET short -1 b", "BLPOP free 0"], ["BLPOP short 0.001"]):
        clients.append(send(node, "PING", *commands))
        assert clients[-1].reply() == "PONG"  # the node sends it after it has queued the next command
    r.set("passed", 1)  # this write is behind those commands in the queue, so they have met the lock
    await_workers()  # the long pop meets it only on its worker
    *closed, stays = clients
    for client in closed:
        half_close(client)
    r.execute_command("DW.ABORT", txn)
    assert closed[0].reply() is None
    assert closed[1].reply() is None
    assert [closed[2].reply(), closed[2].reply()] == ["OK", None]
    assert stays.reply() == ["short", "a"]
    assert (r.llen("short"), r.llen("long"), r.llen("free")) == (1, 20000, 1)
    await_workers()  # a worker keeps its locks for a moment after the reply
    assert len(half_close(stays.send(long_pop)).reply()[1]) == 20000  # the wait of its earlier pipeline no longer counts


def large_commands_that_wait_leave_workers_for_others(node):
    r = node.start("--mode", "async", "--ack-timeout", f"{2 * PATIENCE_S}s").redis
    value = "x" * (256 << 10)
    txn = prepare(r, "GET k")
    senders = [send(node, f"APPEND k {value}") for _ in range(16)]
    await_("half of them to be refused", lambda: len(select.select([s.socket for s in senders], [], [], 0)[0]) == 8)
    assert r.append("free", value) == len(value) and r.execute_command("DW.PREPARED")
    r.execute_command("DW.ABORT", txn)
    await_("the others to be written", lambda: r.strlen("k") == 8 * len(value))


play(every_write_waits_and_then_fails, waiting_writes_continue_in_order, a_closed_client_takes_nothing_after_a_lock,
     large_commands_that_wait_leave_workers_for_others)
