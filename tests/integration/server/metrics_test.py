"""Checks with real daemons that each metric changes when, and only when, its event occurs. usage: metrics_test.py SOURCE_DIR BUILD_DIR

The test makes an operation slow by blocking it for HELD_S. A busy machine can add any delay, so HELD_S is only a lower bound for a
reported duration. The upper bound is the elapsed time on the nodes' clock.
"""

import contextlib
import glob
import json
import os
import pathlib
import random
import re
import resource
import select
import sys
import time
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import execute, preloaded
from processes import await_
from scenes import BUILD, SOURCE, play, refusal, says

HELD_S = 0.3
HISTOGRAMS = ("commit", "log_sync", "apply", "read", "follower_ack")
pool = ThreadPoolExecutor()


def scrape(node):
    """Values by name and the values of labels besides node and regions, such as "commit_duration_seconds_count sync"."""
    samples = {}
    for name, labels, value in re.findall(r"^(\w+)\{(.*)\} (\S+)$", node.get("/metrics"), re.M):
        more = [v for k, v in re.findall(r'(\w+)="([^"]*)"', labels) if k not in ("node", "region", "follower_region")]
        samples[" ".join([name.removeprefix("dabbawal_") if "dabbawal_process" not in name else name, *more])] = float(value)
    return samples


class Change:
    """Of a node's metrics from now on."""

    def __init__(self, node):
        self.node, self.began, self.before = node, clock.now(), scrape(node)

    def of(self, name):
        return scrape(self.node)[name] - self.before.get(name, 0)

    def counts(self, *kinds):
        """Of these histograms, or of all: those series that have moved."""
        moved = {k.replace("_duration_seconds_count", ""): v - self.before.get(k, 0) for k, v in scrape(self.node).items()
                 if "_duration_seconds_count" in k}
        return {k: v for k, v in moved.items() if v and k.split()[0] in (kinds or HISTOGRAMS)}

    def one_was_held(self, kind, *labels):
        def series(suffix, *le):
            return " ".join([f"{kind}_duration_seconds_{suffix}", *labels, *le])
        assert self.of(series("count")) == 1 and self.of(series("bucket", "0.25")) == 0, series("count")
        took = self.of(series("sum"))
        assert HELD_S <= took <= clock.now() - self.began, (kind, took)
        for le in ("0.5", "1", "2.5", "5", "10", "+Inf"):
            assert self.of(series("bucket", le)) == (took <= float(le)), (kind, le, took)


def start(node, *flags):
    """With a disk that can be held up."""
    node.env = {**preloaded(f"{BUILD}/tests/libdwhang.so"), "DW_HANG": f"{node.dir}.hang"}
    node.start("--ack-timeout", "60s", *flags)


def start_both(primary, follower):
    start(primary, "--node-id", 1, "--mode", "sync")
    start(follower, "--node-id", 2, "--primary", primary.peer)
    primary.await_followers(1, counting=False)
    written(primary, follower)


def written(primary, follower, *options):
    """One write, until nothing is left to do about it."""
    client = primary.client()
    if options:
        client.execute_command("DW.MODE", *options)
    client.set("k", "v")
    settled(primary, follower)


def settled(primary, follower):
    lsn = primary.status()["written_lsn"]
    follower.await_lsn("applied_lsn", lsn)
    for level in ("durable_lsn", "applied_lsn"):
        await_(level, lambda level=level: primary.status()["followers"][0][level] >= lsn)


@contextlib.contextmanager
def disk_hangs(node):
    """Gives a function that waits until a sync of the log has run into it."""
    flag = pathlib.Path(f"{node.dir}.hang")
    flag.touch()
    yield lambda: await_("a sync that hangs", lambda: ".wal\n" in flag.read_text())
    clock.skip(HELD_S)
    flag.unlink()


def the_text_is_sound_and_documented(primary, follower):
    start_both(primary, follower)
    primary.redis.get("k")
    with open(f"{SOURCE}/docs/reference/metrics.md") as f:
        documented = set(re.findall(r"^\| `(\w+)\S*` \| (\w+) \|", f.read(), re.M))
    for node in (primary, follower):
        text = node.get("/metrics")
        check = execute("promtool", "check", "metrics", stdin=text)
        assert (check.returncode, check.stdout, check.stderr) == (0, "", ""), check
        assert not (missing := set(re.findall(r"^# TYPE (\S+) (\S+)", text, re.M)) - documented), missing
        m = scrape(node)
        for latency in (node.status()["latency"], json.loads(node.get("/status"))["latency"]):
            for field, series in (("commit", "commit_duration_seconds_%s sync"), ("sync", "log_sync_duration_seconds_%s"),
                                  ("apply", "apply_duration_seconds_%s"), ("read", "read_duration_seconds_%s eventual")):
                assert latency[field]["count"] == m[series % "count"], field
                assert abs(latency[field]["sum_us"] - m[series % "sum"] * 1e6) <= 1, field
                assert latency[field]["buckets"] == [m[f"{series % 'bucket'} {us / 1e6:g}"] for us in latency["bounds_us"]]


def writes_count_by_mode(primary, follower):
    start_both(primary, follower)
    for mode, *words in (("async", "ASYNC"), ("semi-sync", "SEMISYNC", 1), ("sync", "SYNC", 1)):
        here, there = Change(primary), Change(follower)
        written(primary, follower, *words)
        acks = {f"follower_ack 2 {level}": 1 for level in ("received", "durable", "applied")}
        assert here.counts() == {f"commit {mode}": 1, "log_sync": 1, "apply": 1, **acks}, here.counts()
        assert there.counts() == {"log_sync": 1, "apply": 1}, there.counts()
        assert here.of("log_syncs_total") == 1 and here.of("resp_command_calls_total set") == 1
    here = Change(primary)
    assert not primary.redis.set("k", "other", nx=True)
    follower.stop()
    await_("the follower's end", lambda: scrape(primary)["follower_connected 2"] == 0)
    assert "NOREPLICAS" in refusal(primary.redis, "SET", "k", "v")
    assert here.counts() == {}, here.counts()


@clock.controlled()
def a_slow_disk_shows_where_it_is(primary, follower):
    start_both(primary, follower)
    for slow, other in ((primary, follower), (follower, primary)):
        changes = {node: Change(node) for node in (primary, follower)}
        with disk_hangs(slow) as await_sync:
            write = pool.submit(written, primary, follower)
            await_sync()
            await_("the other's sync", lambda c=changes[other]: c.counts("log_sync"))
            if slow is primary:
                await_("the ack", lambda c=changes[primary]: c.of("follower_ack_duration_seconds_count 2 durable"))
            assert changes[slow].counts("log_sync", "commit") == {}  # and /metrics answers meanwhile
            assert slow is primary or changes[primary].counts("follower_ack") == {}
        write.result()
        changes[slow].one_was_held("log_sync")
        changes[primary].one_was_held("commit", "sync")
    changes[primary].one_was_held("follower_ack", "2", "durable")

    with disk_hangs(follower), primary.connect() as client:
        here = Change(primary)
        client.call("DW.MODE", "SYNC", 1, "TIMEOUT", int(HELD_S * 1000))
        with clock.stopped():
            clock.time_out_once_logged(primary, client, "SET k v", timeout_s=HELD_S - 0.01)
            assert not select.select([client.socket], [], [], 0.2)[0], "the write has timed out early"
            clock.skip(0.011)  # the metric is rounded
        says(client.raw().decode(), "INDOUBT")
        here.one_was_held("commit", "sync")


@clock.controlled()
def reads_count_by_consistency_with_their_waits(primary, follower):
    start_both(primary, follower)
    for level, *more in (("eventual",), ("bounded", 60000), ("session", 1), ("strong",), ("settled",)):
        here, client = Change(primary), primary.client()
        client.execute_command("DW.READ", level, *more)
        client.get("k"), client.mget("k", "none"), client.ttl("k")
        client.ping(), client.scan(), client.pipeline().get("k").execute()
        assert here.counts() == {f"read {level}": 3}, here.counts()

    def waiting_read(*level):
        client = follower.client()
        client.execute_command("DW.READ", *level)
        there = Change(follower)
        return there, client

    there, client = waiting_read("SESSION", primary.status()["written_lsn"] + 1, "WAIT", int(HELD_S * 1000))
    assert "STALE" in refusal(client, "GET", "k")
    there.one_was_held("read", "session")
    client.execute_command("DW.READ", "EVENTUAL")
    there = Change(follower)
    client.get("k")  # the wait is not charged again
    assert there.of("read_duration_seconds_sum eventual") <= clock.now() - there.began

    there, client = waiting_read("STRONG", "WAIT", int(HELD_S * 1000))
    primary.freeze()
    assert "STALE" in refusal(client, "GET", "k")
    there.one_was_held("read", "strong")


def the_store_and_its_caches(node):
    start(node)
    keys, value = [f"key{i}" for i in range(1000)], random.Random(1).randbytes
    m = scrape(node)
    assert m["block_cache_hits_total"] == m["block_cache_misses_total"] == m["store_merge_backlog_bytes"] == 0
    assert m["store_size_bytes"] < 10000
    node.redis.mset({key: value(3000) for key in keys})
    node.stop()
    start(node, "--record-cache", 1)  # all is in files, and nothing in a cache

    def on_disk():
        return sum(os.path.getsize(f) for f in glob.glob(f"{node.dir}/**/*.sst", recursive=True))
    await_("the store's size", lambda: scrape(node)["store_size_bytes"] == on_disk() > 3000000)

    def get_each():
        gets = node.redis.pipeline(transaction=False)
        for key in keys:
            gets.get(key)
        gets.execute()
    change = Change(node)
    get_each()
    assert 400 <= change.of("block_cache_misses_total") <= 1100  # a block has one value, or two
    for read in (get_each, lambda: node.redis.mget(keys)):
        change = Change(node)
        read()
        hits, misses = change.of("block_cache_hits_total"), change.of("block_cache_misses_total")
        assert 900 <= hits <= 1100 and misses == 0, (hits, misses)
    node.redis.set("key1", "after a write the store is looked at sooner")
    await_("the cache's size", lambda: scrape(node)["block_cache_bytes"] > 3000000)
    unmerged = scrape(node)["store_unmerged_files"]
    node.stop()
    start(node)
    await_("another unmerged file", lambda: scrape(node)["store_unmerged_files"] > unmerged)


def the_process_and_its_limits(node):
    began = time.time()
    start(node, "--max-clients", 7)
    resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (500, 500))
    clients = [node.client() for _ in range(6)]
    change = Change(node)
    assert all(client.ping() for client in clients)
    m = scrape(node)
    assert (m["resp_connections"], m["resp_connections_limit"], m["process_max_fds"]) == (6, 7, 500)
    assert change.of("process_cpu_seconds_total") > 0
    assert began - 1 <= m["process_start_time_seconds"] <= time.time()
    assert 1e6 < m["process_resident_memory_bytes"] < m["process_virtual_memory_bytes"]
    for name in ("open_fds", "resident_memory_bytes", "start_time_seconds"):
        assert m[f"process_{name}"] == m[f"dabbawal_process_{name}"]
    for name, folder, of_scrape in (("process_threads", "task", 0), ("process_open_fds", "fd", 1)):
        await_(name, lambda n=name, f=folder, more=of_scrape:
               scrape(node)[n] == len(os.listdir(f"/proc/{node.process.pid}/{f}")) + more)


play(the_text_is_sound_and_documented, writes_count_by_mode, a_slow_disk_shows_where_it_is,
     reads_count_by_consistency_with_their_waits, the_store_and_its_caches, the_process_and_its_limits)
