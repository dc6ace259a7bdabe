"""Tests that feeds and links agree with the store when writes or a failover overlap an erasure."""

import json
import sys
import threading

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from markers import Markers, archive_a_write, await_complete, await_reason, erase, erasures
from nodes import dabbawal, tool
from processes import await_
from scenes import play, says


def a_reader_is_told_if_a_failover_brings_back_what_it_has_missed(old, new):
    old.start("--node-id", 1, "--mode", "async")
    new.start("--node-id", 2, "--primary", old.listen)
    old.await_followers(1, counting=False)
    erase(old, "enables the feature")
    await_complete(old)
    with old.connect() as reader:
        start = reader.call("DW.FEED", "OPEN")
    old.set("card", "1234")
    new.await_lsn("applied_lsn", old.set("other", 1))
    new.stop()
    old.await_followers(0, counting=False)
    tool("erase", old.resp, "card")
    assert len(erasures(old)) == 2
    lines = [json.loads(line) for line in dabbawal("feed", old.resp, "--from", start, "--no-follow").splitlines()]
    put, commit = [line for line in lines if line["action"] != "progress"][:2]
    assert put["key"] == "other", lines
    dabbawal("feed", old.resp, "--from", commit["position"], "--no-follow")

    old.kill()
    dabbawal("promote", new.start().resp, "--force", "--timeout", "30s")
    assert new.redis.get("card") == b"1234"
    done = tool("feed", new.resp, "--from", commit["position"], "--no-follow")
    assert done.returncode, done
    says(done.stderr, "start again with a snapshot")


def no_reader_learns_the_names_after_the_erasure(node, follower):
    def read(source, *start):
        done = tool("feed", source.resp, *start, "--no-follow")
        assert m["name"] not in done.stdout + done.stderr, done
        return done

    def now():
        with node.connect() as reader:
            return reader.call("DW.FEED", "OPEN")

    m, archive = Markers(), ("--archive", f"file://{node.processes.dir}/archive", "--archive-interval", "50ms")
    node.start(*archive)
    follower.start(*archive, "--primary", node.listen)
    node.await_followers(1, counting=False)
    node.set("kept", 1)
    before = now()
    key = f"user:{m['name']}"
    node.pipeline(("SET", f"{key}:a", 1), ("HSET", f"{key}:b", "f", 1), ("SADD", f"{key}:c", "e"), ("SET", "other", 1))
    node.call("DW.FEED", "CREATE", "copy")
    holding = now()
    node.pipeline(("RENAME", f"{key}:b", "renamed"), ("SREM", f"{key}:c", "e"))
    erase(node, "--prefix", key)
    await_reason(node, "the consumer copy")
    follower.await_lsn("applied_lsn", node.status()["commit_lsn"])
    assert dabbawal("feed", follower.resp, "--consumer", "copy", "--no-follow", "--prefix", key).count(m["name"]) >= 2

    def has_acknowledged():
        dabbawal("feed", node.resp, "--consumer", "copy", "--no-follow")
        return erasures(node)[0]["state"] == "complete"
    await_("the erasure to complete", has_acknowledged)
    archive_a_write(node)
    assert read(node, "--consumer", "copy").returncode == 0
    node.call("DW.FEED", "CREATE", "again", "FROM", 0)
    for source in (node, follower):
        for start in (("--from", before), ("--from", holding), ("--from", holding, "--prefix", "no such key")):
            says(read(source, *start).stderr, "BEHIND", "erased", "snapshot")
        assert read(source, "--from", before, "--db", 1).returncode == 0
        says(read(source, "--from", 0).stdout, '"kept"', '"other"', '"renamed"')
    says(read(node, "--consumer", "again").stderr, "BEHIND")

    def first_position(prefix):
        with node.connect() as reader:
            reader.call("DW.FEED", "OPEN", "FROM", 0, "PREFIX", prefix)
            return reader.call("DW.FEED", "READ")[0][-1]
    assert first_position("user:") == first_position("nobody:"), "a position must not confirm a part of a name"


def erase_under_load(node, prefix, markers):
    stop = threading.Event()

    def write(writer):
        for i in range(100):
            key = f"{prefix}{writer}:{i}"
            node.redis.set(key, markers[key])
            if stop.is_set():
                break

    writers = [threading.Thread(target=write, args=(i,)) for i in range(4)]
    for writer in writers:
        writer.start()
    try:
        await_("some writes", lambda: node.redis.exists(f"{prefix}3:2"))
        node.call("DW.ERASE", "PREFIX", prefix)
    finally:
        stop.set()
        for writer in writers:
            writer.join()


def linked_clusters_agree_on_the_writes_during_an_erasure(east, west):
    for node, name in ((east, "east"), (west, "west")):
        dabbawal("merge", "name", node.start().resp, name)
    for node, other in ((east, west), (west, east)):
        dabbawal("link", "add", node.resp, "in", other.resp)
    east.set("card:first", 1)
    await_("the link", lambda: west.redis.exists("card:first"))
    m = Markers()
    for i in range(8):  # not every erasure meets a write between its scan and its record
        erase_under_load(east, f"card:{i}:", m)
    east.set("last", 1)
    await_("the link", lambda: west.redis.exists("last"))
    for node in (east, west):  # a cluster does not wait for one that has not pulled from it yet
        await_complete(node, 8)
    kept = {key.decode() for key in east.redis.keys("card:*")}
    assert kept == {key.decode() for key in west.redis.keys("card:*")}
    left = set().union(*m.find(east.dir).values()) - kept
    assert not left, left


play(a_reader_is_told_if_a_failover_brings_back_what_it_has_missed, no_reader_learns_the_names_after_the_erasure,
     linked_clusters_agree_on_the_writes_during_an_erasure)
