"""Tests that a node does not report health that it lacks.   usage: health_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""

import os
import pathlib
import socket
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/integration/doctor")
from common import BUILD, HOST, PATIENCE_S, await_, eventually, freeze, play, tool  # noqa: E402
from nodes import dabbawal, refusal, says  # noqa: E402

KEYS = [f"key:{i:04}" for i in range(1000)]


def start(node, *flags):
    """Starts the node with a disk that fault() can break."""
    os.environ.update(LD_PRELOAD=f"{BUILD}/tests/libdwhang.so", **{v: f"{node.dir}.{v}" for v in ("DW_HANG", "DW_HANG_READS", "DW_FAIL_READS")})
    node.start(*flags)
    del os.environ["LD_PRELOAD"]


def fault(node, variable):
    return pathlib.Path(f"{node.dir}.{variable}")


def send(node, line):
    """Sends a command without awaiting its reply."""
    connection = socket.create_connection((HOST, node.resp), PATIENCE_S)
    connection.sendall(f"{line}\r\n".encode())
    return connection


def finding(node, name):
    return await_(f"{name} at {node.name}", lambda: next((f for f in node.status()["findings"] if f["finding"] == name), None))


def fill(node):
    node.redis.mset({key: os.urandom(200) for key in KEYS})


def failed_reads(node):
    pipeline = node.redis.pipeline(transaction=False)
    for key in KEYS:
        pipeline.get(key)
    return sum(not isinstance(reply, bytes) for reply in pipeline.execute(raise_on_error=False))


def damage_a_table(node):
    """Overwrites bytes in the largest table file while the node is stopped. Returns the file's name."""
    node.end()
    table = max(pathlib.Path(node.dir).glob("store*/*.sst"), key=lambda path: path.stat().st_size)
    with table.open("r+b") as f:
        f.seek(table.stat().st_size // 2)
        f.write(b"damage" * 10)
    node.start()
    return table.name


def a_damaged_table_is_reported(primary, follower):
    primary.start("--name", "n1")
    follower.start("--primary", primary.listen)
    fill(primary)
    follower.await_lsn("applied_lsn", primary.set("last", 1))
    for node, ready in (follower, "503"), (primary, "200"):
        table = damage_a_table(node)
        assert failed_reads(node)
        says(finding(node, "store-damaged")["what"], table)
        assert node.status()["verdict"]["level"] == "critical"
        says(node.page("/metrics"), 'problem="store-damaged"} 1')
        says(node.page("/readyz"), ready, "damaged")
        says(node.page("/healthz"), "200")
        await_("one line in the log", lambda n=node: n.log().count("a file of the store is damaged") == 1)
    says(primary.page("/primary"), "200")
    says(dabbawal("drill", "failover", primary.resp, "--dry-run", code=6), "the store of n1 is damaged")


def a_failing_read_is_reported_and_a_hung_one_does_not_delay_the_shutdown(node):
    start(node, "--durability", "os", "--pid-file", f"{node.dir}.pid", "--block-cache", "1", "--record-cache", "1")
    fill(node)
    node.end()
    start(node)
    fault(node, "DW_FAIL_READS").touch()
    refusal(node.redis, "GET", KEYS[100])
    fault(node, "DW_FAIL_READS").unlink()
    says(finding(node, "store-damaged")["what"], "Input/output error")

    node.set("last", 1)
    fault(node, "DW_HANG_READS").touch()
    with send(node, f"GET {KEYS[700]}"):
        await_("the read to hang", fault(node, "DW_HANG_READS").read_text)
        for path in "/healthz", "/readyz", "/primary":
            says(node.page(path), "200")
        node.end()
    assert node.process.returncode == 0 and not os.path.exists(f"{node.dir}.pid")
    says(node.log(), "stopped without waiting")
    assert node.start().redis.get("last") == b"1" and not failed_reads(node)


def stalled_commits_are_reported_with_their_cause(syncing, waiting, follower, evaluating):
    start(syncing, "--ack-timeout", "10m")
    waiting.start("--mode", "sync", "--ack-timeout", "10m")
    follower.start("--primary", waiting.listen, "--peer-timeout", "60s")
    evaluating.start("--script-timeout", "1m", "--ack-timeout", "10m")
    await_("the follower", lambda: waiting.status()["takes_writes"])
    assert [node.status()["commit_stall"] for node in (syncing, waiting)] == ["", ""]
    fault(syncing, "DW_HANG").touch()
    freeze(follower)
    stalls = [(syncing, "SET a 1", "syncing", "syncing the log"), (waiting, "SET a 1", "followers", "waiting for followers")]
    if os.environ.get("DW_LUA") != "OFF":
        stalls.append((evaluating, """EVAL "redis.call('SET', KEYS[1], 1) while true do end" 1 a""", "evaluating", "evaluating a write"))
    writers = [send(node, command) for node, command, _, _ in stalls]
    for node, _, activity, text in reversed(stalls):
        status = eventually(f"{activity} at {node.name}", node.status, lambda s: s["commit_stall"])
        assert (status["commit_stall"], status["verdict"]["level"], status["takes_writes"]) == (activity, "critical", False), status
        await_(f"'{text}' in the log", lambda n=node, t=text: f"s: the primary is {t}" in n.log())
        if node is evaluating:
            node.end(kill=True)
    says(waiting.page("/primary"), "200", "waiting for followers")
    says(waiting.page("/metrics"), 'problem="commit-stalled"} 1')
    fault(syncing, "DW_HANG").unlink()
    assert writers[0].recv(100) == b"+OK\r\n"
    await_("the end of the stall", lambda: "no longer stalled" in syncing.log() and syncing.status()["takes_writes"])
    for writer in writers:
        writer.close()


def protection_is_full_only_if_another_region_can_take_over_with_all_writes(n1, n2, n3):
    def await_protection(state, reason):
        eventually(f"{state} {reason}", lambda: n1.status()["regions"], lambda r: (r["protection"], r["reason"]) == (state, reason))
        says(n1.page("/metrics"), f'state="{state}"}} 1')

    peers = ("--peers", f"{n1.listen},{n2.listen},{n3.listen}", "--mode", "sync")
    n1.start(*peers, "--region", "west")
    for node in n2, n3:
        node.start(*peers, "--region", "east", "--primary", n1.listen, "--name", node.name)
    await_("ack-regions", lambda: tool("cluster", "set", n1.resp, "ack-regions=1").returncode == 0)
    await_protection("full", "")
    for node, mode, text in (n1, "async", "the primary is in async mode"), (n2, "semi-sync", "a follower is not in sync mode"):
        dabbawal("config", node.resp, f"mode={mode}")
        await_protection("reduced", "not-sync")
        says(finding(n1, "protection-reduced")["what"], text)
        says(dabbawal("drill", "failover", n1.resp, "--dry-run", code=6), "is reduced")
        dabbawal("config", node.resp, "mode=sync")
        await_protection("full", "")

    n3.end()  # n2 alone cannot collect enough votes
    await_protection("reduced", "no-failover")
    says(finding(n1, "protection-reduced")["what"], "no node could take over if region west were lost")
    n3.start(*(flag if flag != "sync" else "async" for flag in n3.flags))
    await_protection("reduced", "not-sync")
    dabbawal("member", "set", n1.resp, "n3", "priority=0")
    await_protection("full", "")
    dabbawal("member", "set", n1.resp, "n2", "priority=0")
    await_protection("reduced", "no-failover")


play(a_damaged_table_is_reported, a_failing_read_is_reported_and_a_hung_one_does_not_delay_the_shutdown,
     stalled_commits_are_reported_with_their_cause, protection_is_full_only_if_another_region_can_take_over_with_all_writes)
