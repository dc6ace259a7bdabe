"""Tests that a node does not report health that it lacks.   usage: health_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""

import concurrent.futures
import os
import pathlib
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Etcd, dabbawal, tool
from processes import await_, eventually
from scenes import BUILD, play, refusal, says

KEYS = [f"key:{i:04}" for i in range(1000)]


def start(node, *flags):
    """Starts the node with a disk that fault() can break."""
    node.env = {"LD_PRELOAD": f"{BUILD}/tests/libdwhang.so", **{v: str(fault(node, v)) for v in ("DW_HANG", "DW_HANG_READS", "DW_FAIL_READS")}}
    node.start(*flags)


def fault(node, variable):
    return pathlib.Path(f"{node.dir}.{variable}")


def fill(node):
    node.redis.mset({key: os.urandom(200) for key in KEYS})


def failed_reads(node):
    pipeline = node.redis.pipeline(transaction=False)
    for key in KEYS:
        pipeline.get(key)
    return sum(not isinstance(reply, bytes) for reply in pipeline.execute(raise_on_error=False))


def damage_a_table(node):
    """Overwrites bytes in the largest table file while the node is stopped. Returns its name and former contents."""
    node.stop()
    table = max(pathlib.Path(node.dir).glob("store*/*.sst"), key=lambda path: path.stat().st_size)
    intact = table.read_bytes()
    with table.open("r+b") as f:
        f.seek(table.stat().st_size // 2)
        f.write(b"damage" * 10)
    node.start()
    return table.name, intact


def a_damaged_table_is_reported(primary, follower):
    primary.start("--name", "n1")
    follower.start("--primary", primary.listen)
    fill(primary)
    follower.await_lsn("applied_lsn", primary.set("last", 1))
    for node, ready in (follower, "503"), (primary, "200"):
        table, _ = damage_a_table(node)
        assert failed_reads(node)
        says(node.await_finding("store-damaged")["what"], table)
        assert node.status()["verdict"]["level"] == "critical"
        says(node.page("/metrics"), 'problem="store-damaged"} 1')
        says(node.page("/readyz"), ready, "damaged")
        says(node.page("/healthz"), "200")
        await_("one line in the log", lambda n=node: n.log().count("a file of the store is damaged") == 1)
    says(primary.page("/primary"), "200")
    says(dabbawal("drill", "failover", primary.resp, "--dry-run", code=6), "the store of n1 is damaged")


def damage_is_remembered_until_the_store_is_replaced(primary, follower):
    primary.start()
    follower.start("--primary", primary.listen)
    fill(primary)
    follower.await_lsn("applied_lsn", primary.set("last", 1))
    table, intact = damage_a_table(follower)
    assert failed_reads(follower)
    follower.kill()
    (table,) = pathlib.Path(follower.dir).glob(f"store*/{table}")
    table.write_bytes(intact)  # so that no read at the start can find the damage again
    follower.start()
    assert "store-damaged" in follower.problems()
    follower.stop()
    shutil.rmtree(follower.dir)
    follower.start().await_lsn("applied_lsn", primary.set("last", 2))
    assert "store-damaged" not in follower.problems() and not failed_reads(follower)


def a_failing_read_is_reported_and_a_hung_one_does_not_delay_the_shutdown(node):
    start(node, "--durability", "os", "--pid-file", f"{node.dir}.pid", "--block-cache", "1", "--record-cache", "1",
          "--on-role-change", "if [ $DABBAWAL_EVENT = demoted ]; then exec sleep 20; fi")
    fill(node)
    node.stop()
    start(node)
    fault(node, "DW_FAIL_READS").touch()
    refusal(node.redis, "GET", KEYS[100])
    fault(node, "DW_FAIL_READS").unlink()
    says(node.await_finding("store-damaged")["what"], "Input/output error")

    node.set("last", 1)
    fault(node, "DW_HANG_READS").touch()
    with node.connect().send(f"GET {KEYS[700]}"):
        await_("the read to hang", fault(node, "DW_HANG_READS").read_text)
        for path in "/healthz", "/readyz", "/primary":
            says(node.page(path), "200")
        node.stop()
    assert not os.path.exists(f"{node.dir}.pid")
    says(node.log(), "stopped without waiting")
    says(node.log().rsplit("ready role=", 1)[1], "command for 'demoted' was killed")
    node.env = {}
    assert node.start().redis.get("last") == b"1" and not failed_reads(node)


def stalled_commits_are_reported_with_their_cause(syncing, waiting, follower, evaluating):
    start(syncing, "--ack-timeout", "10m")
    waiting.start("--mode", "sync", "--ack-timeout", "10m")
    follower.start("--primary", waiting.listen)
    evaluating.start().redis.hset("hash", mapping={key: os.urandom(200) for key in KEYS})
    start(evaluating.stop(), "--ack-timeout", "10m")
    assert evaluating.call("HLEN", "hash") == len(KEYS)  # now only the elements are not in memory
    fault(evaluating, "DW_HANG_READS").touch()
    await_("the follower", lambda: waiting.status()["takes_writes"])
    assert [node.status()["commit_stall"] for node in (syncing, waiting)] == ["", ""]
    fault(syncing, "DW_HANG").touch()
    follower.freeze()
    stalls = [(syncing, "SET a 1", "syncing", "syncing the log"), (waiting, "SET a 1", "followers", "waiting for followers")]
    stalls.append((evaluating, ("HDEL", "hash", KEYS[len(KEYS) // 2]), "evaluating", "evaluating a write"))
    writers = [node.connect().send(command) for node, command, _, _ in stalls]
    for node, _, activity, text in reversed(stalls):
        status = eventually(f"{activity} at {node.name}", node.status, lambda s: s["commit_stall"])
        assert (status["commit_stall"], status["verdict"]["level"], status["takes_writes"]) == (activity, "critical", False), status
        await_(f"'{text}' in the log", lambda n=node, t=text: f"s: the primary is {t}" in n.log())
        if node is evaluating:
            node.kill()
    says(waiting.page("/primary"), "200", "waiting for followers")
    says(waiting.page("/metrics"), 'problem="commit-stalled"} 1')
    fault(syncing, "DW_HANG").unlink()
    assert writers[0].reply() == "OK"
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
        says(n1.await_finding("protection-reduced")["what"], text)
        says(dabbawal("drill", "failover", n1.resp, "--dry-run", code=6), "is reduced")
        dabbawal("config", node.resp, "mode=sync")
        await_protection("full", "")

    dabbawal("policy", "set", n1.resp, "analytics:", "mode=async")
    dabbawal("policy", "set", n1.resp, "", "mode=async")
    await_protection("reduced", "not-sync")
    dabbawal("policy", "remove", n1.resp, "")
    await_protection("full", "")
    dabbawal("policy", "remove", n1.resp, "analytics:")

    dabbawal("config", n3.resp, "priority=0")
    for priority, state, reason in (0, "reduced", "no-failover"), (100, "full", ""):
        dabbawal("config", n2.resp, f"priority={priority}")
        await_protection(state, reason)
    dabbawal("config", n3.resp, "--reset", "priority")

    n3.stop()  # n2 alone cannot collect enough votes
    await_protection("reduced", "no-failover")
    says(n1.await_finding("protection-reduced")["what"], "no node could take over if region west were lost")
    n3.start(*(flag if flag != "sync" else "async" for flag in n3.flags))
    await_protection("reduced", "not-sync")
    dabbawal("member", "set", n1.resp, "n3", "priority=0")
    await_protection("full", "")
    dabbawal("member", "set", n1.resp, "n2", "priority=0")
    await_protection("reduced", "no-failover")


def protection_is_reduced_while_automatic_failover_is_off(n1, n2, n3):
    def await_state(node, state, names):
        def look():
            status = node.status()
            return status["regions"]["protection"], {f["finding"] for f in status["findings"]} & {"failover-paused", "failover-limit", "protection-reduced"}
        eventually(f"{state} {names}", look, lambda seen: seen == (state, names))
        says(node.page("/metrics"), f'state="{state}"}} 1')
        assert node.redis.info()["dw_region_protection"] == state

    etcd = Etcd(n1.processes).start().coordinator()
    common = ("--peers", f"{n1.listen},{n2.listen},{n3.listen}", "--mode", "sync", "--lease-ttl", "60s", *etcd)
    n1.start("--node-id", 1, "--region", "west", *common)
    n2.start("--node-id", 2, "--region", "east", "--primary", n1.listen, "--priority", 0, *common)
    n3.start("--node-id", 3, "--region", "east", "--primary", n1.listen, "--priority", 0, *common)
    await_("ack-regions", lambda: tool("cluster", "set", n1.resp, "ack-regions=1").returncode == 0)
    await_state(n1, "reduced", {"protection-reduced"})
    dabbawal("config", n2.resp, "priority=5")
    await_state(n1, "full", set())
    dabbawal("pause", *etcd)
    await_state(n1, "reduced", {"failover-paused"})
    dabbawal("resume", *etcd)
    await_state(n1, "full", set())


def the_status_counts_more_open_erasures_than_it_reads(primary, follower):
    primary.start("--durability", "os")
    follower.start("--primary", primary.listen).await_lsn("applied_lsn", primary.set("a", 1))
    follower.stop()  # it keeps the erasures open
    for i in range(300):
        says(refusal(primary.redis, "DW.ERASE", "KEY", f"person:{i}"), "the erasure is recorded")
    erasures = primary.status()["erasures"]
    assert (erasures["total"], erasures["open"], len(erasures["list"])) == (300, 300, 16) and erasures["oldest_open_ms"] > 0, erasures


def health_checks_answer_while_the_metrics_wait_for_the_disk(node):
    start(node, "--durability", "os", "--block-cache", "1", "--record-cache", "1")
    dabbawal("policy", "set", node.resp, "analytics:", "mode=async")
    fill(node)
    node.stop()
    start(node)
    fault(node, "DW_HANG_READS").touch()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        metrics = pool.submit(node.page, "/metrics")
        await_("the read to hang", fault(node, "DW_HANG_READS").read_text)
        assert [node.page(path)[:3] for path in ("/healthz", "/readyz", "/primary", "/replica")] == ["200", "200", "200", "503"]
        assert not metrics.done()
        fault(node, "DW_HANG_READS").unlink()
        assert metrics.result().startswith("200")


play(a_damaged_table_is_reported, damage_is_remembered_until_the_store_is_replaced,
     protection_is_reduced_while_automatic_failover_is_off, the_status_counts_more_open_erasures_than_it_reads,
     a_failing_read_is_reported_and_a_hung_one_does_not_delay_the_shutdown,
     health_checks_answer_while_the_metrics_wait_for_the_disk,
     stalled_commits_are_reported_with_their_cause, protection_is_full_only_if_another_region_can_take_over_with_all_writes)
