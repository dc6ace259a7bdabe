"""Tests docs/operations/backup/delayed-follower.md with real daemons and kill -9.

Cases that must not depend on timing use a delay of one hour.
"""

import datetime
import glob
import os
import re
import sys
import time

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import dabbawal
from processes import await_
from scenes import play, refusal, says, skip

HOUR = ("--apply-delay", "1h")
SMALL_LOG = ("--segment-bytes", "64KiB", "--memtable", "64KiB", "--retain-bytes", "0", "--retain", "1ms")


def follow(node, primary, *flags):
    node.start("--primary", primary.listen, *flags)
    await_("it streams", lambda: node.status()["primary_state"] == "streaming")
    await_("writes are taken", lambda: primary.status()["takes_writes"] or primary.status()["role"] == "follower")


def write(primary, pairs):
    """A commit for each, all at once. Returns the last LSN."""
    pipe = primary.redis.pipeline(transaction=False)
    for key, value in pairs:
        pipe.set(key, value)
    pipe.execute()
    return primary.status()["commit_lsn"]


def inside_a_block(primary):
    """An LSN with commits before and behind it in its block; 0: there is none."""
    blocks = re.findall(r"block LSN (\d+)\.\.(\d+)", dabbawal("wal", "dump", primary.dir))
    return next((int(first) + 1 for first, last in blocks if int(last) >= int(first) + 2), 0)


def commits_come_late_and_never_early_also_after_kill_9(p, f):
    p.start("--mode", "sync")
    follow(f, p, "--apply-delay", "1500ms")
    for kill in False, True:
        before = time.time()
        p.redis.set("k", str(kill))
        if kill:
            f.kill()
            f.start()
        await_("the value", lambda kill=kill: f.redis.get("k") == str(kill).encode())
        assert time.time() - before > 1.45


def no_write_waits_for_it_to_apply_however_short_the_delay(p, f):
    p.start("--mode", "sync")
    follow(f, p, "--apply-delay", "1ms")
    client = p.client()
    client.execute_command("DW.MODE", "SYNC", 1, "APPLIED", "TIMEOUT", 1000)
    assert refusal(client, "SET", "k", "v").startswith(("NOREPLICAS", "TIMEOUT", "INDOUBT"))
    f.await_lsn("applied_lsn", p.set("k", "v"))


def it_acknowledges_is_well_and_gets_no_readers(p, f, other):
    p.start("--mode", "sync")
    follow(f, p, *HOUR)
    lsn = write(p, [("k", "v")])
    f.kill()
    follow(f, p, *HOUR)
    f.await_lsn("commit_lsn", lsn)
    await_("ready", lambda: f.page("/readyz").startswith("200"))
    status = f.status()
    assert (status["applied_lsn"], status["problems"], f.redis.get("k")) == (0, [], None), status
    says(f.page("/replica"), "503", "this is a delayed follower")
    assert f.redis.info("replication")["master_last_io_seconds_ago"] >= 0
    assert f.redis.info("replication")["slave_priority"] == 0
    assert (f.metric("apply_delay_seconds"), f.metric("hold")) == ([3600], [0])
    await_("the primary knows it", lambda: p.metric("follower_delayed") == [1])
    says(dabbawal("status", f.resp), "delayed by 1 h; has applied up to LSN 0")
    says(dabbawal("status", p.resp), f"follower {f.peer} is a delayed follower")
    for level in ("STRONG",), ("BOUNDED", 86400000):
        client = f.client()
        client.execute_command("DW.READ", *level)
        says(refusal(client, "GET", "k"), "this node is a delayed follower")
    follow(other, p)
    for asked in p, other:
        await_("three members", lambda asked=asked: len(asked.status()["members"]) == 3)
        replicas = asked.redis.execute_command("SENTINEL", "REPLICAS", "dabbawal")
        assert [r[r.index(b"port") + 1] for r in replicas] == [str(other.resp).encode()], replicas


@clock.controlled()
def it_does_not_go_looking_for_a_primary(p, relay, f):
    """Who takes itself for lost asks its peers, and leaves its relay for the primary."""
    quick = ("--heartbeat", "50", "--peer-timeout", "60s")
    p.start(*quick)
    follow(relay, p, *quick)
    follow(f, relay, *HOUR, *quick, "--peers", f"{p.peer},{relay.peer}")
    await_("its data is confirmed", lambda: f.status()["staleness_ms"] is not None)
    for _ in range(8):  # each connection is used in both directions between the steps, so none times out
        lsn = p.set("k", "v")
        f.await_lsn("commit_lsn", lsn)
        for source in p, relay:
            source.await_status("the acknowledgement", lambda status, lsn=lsn: status["followers"][0]["durable_lsn"] >= lsn)
        clock.skip(20)
    await_("its data is older than two time-outs", lambda: (age := f.status()["staleness_ms"]) is None or age > 120000)
    assert "the primary of epoch" not in f.log()


def a_hold_is_exact_inside_a_block_and_outlives_kill_9(p, f):
    p.start()
    follow(f, p, *HOUR)
    await_("a block of three commits", lambda: write(p, [(f"k{os.urandom(8).hex()}", "v") for _ in range(50)]) and inside_a_block(p))
    mistake = inside_a_block(p) + 1
    end = write(p, [("last", "v")])
    f.await_lsn("commit_lsn", end)
    says(dabbawal("hold", f.resp, "--before", mistake), f"replay will be held at LSN {mistake - 1}")
    says(dabbawal("hold", f.resp, "--before", mistake, "--now"), f"HELD at LSN {mistake - 1}")
    for _ in range(2):
        assert f.redis.dbsize() == f.status()["applied_lsn"] == mistake - 1
        assert dabbawal("checksum", f.dir) == dabbawal("checksum", f.resp)
        assert (f.metric("hold"), f.metric("hold_reached")) == ([1], [1])
        f.kill()
        f.start()
    says(dabbawal("hold", f.resp, "--at", mistake - 2, code=1), "too late", f"has already applied LSN {mistake - 1}")
    says(dabbawal("promote", f.resp, "--force", code=1), "is held at")
    says(dabbawal("hold", p.resp, code=1), "only a delayed follower")
    f.stop()
    if os.geteuid() == 0:  # what root would write there the node's user could not read
        os.chown(f"{f.dir}/DELAY", 4711, -1)
        says(dabbawal("hold", f.dir, code=1), "sudo -u '#4711'")
        os.chown(f"{f.dir}/DELAY", 0, -1)
    else:
        skip("only root can give a file to another user")
    says(dabbawal("hold", f.dir, "--at", mistake, "--now"), f"HELD at LSN {mistake}")
    f.start()
    assert f.redis.dbsize() == mistake
    dabbawal("hold", f.resp, "--release")
    assert f.redis.dbsize() == mistake
    records, lsn, checksum = dabbawal("checksum", p.resp).split()
    p.kill()
    dabbawal("promote", f.resp, "--force", "--timeout", "30s")
    await_("all that the primary had, and the probe write", lambda: dabbawal("checksum", f.resp).split() == [records, str(int(lsn) + 1), checksum])


def its_deadlines_stand_with_its_log(p, f):
    p.start()
    follow(f, p, *HOUR)
    await_("the step to format 2", lambda: p.redis.set("warm", "v", ex=3600))
    lsn = p.set("session", "v", "PX", 1, "NX")  # with a condition its deadline counts from its commit
    set_ms = time.time_ns() // 1000000
    f.await_lsn("commit_lsn", lsn + 1)  # the primary has deleted it
    says(dabbawal("hold", f.resp, "--at", "2030-01-01T14:05", code=2), "has no time zone")
    dabbawal("hold", f.resp, "--at", lsn, "--now")
    for _ in range(2):
        assert (f.redis.get("session"), f.redis.pttl("session")) == (b"v", 1)
        f.kill()
        f.start()
    f.await_lsn("commit_lsn", lsn + 1)
    india = datetime.timezone(datetime.timedelta(hours=5, minutes=30))
    then = datetime.datetime.fromtimestamp(set_ms / 1000, india)
    says(dabbawal("hold", f.resp, "--at", (then - datetime.timedelta(minutes=1)).isoformat(), code=1), "too late")
    dabbawal("hold", f.resp, "--at", (then + datetime.timedelta(minutes=10)).isoformat(), "--now")
    await_("it has ended there, too", lambda: f.redis.get("session") is None)


def fill(primary, count):
    return write(primary, ((f"k{i}", os.urandom(4000)) for i in range(count)))


def hold_now_fails_if_the_engine_stops_before_the_hold(p, f):
    p.start("--mode", "sync")
    follow(f, p, *HOUR)
    lsn = max(p.set(f"k{i}", "v") for i in range(5))
    f.await_lsn("commit_lsn", lsn)
    f.stop()
    p.stop()
    f.start()
    for segment in glob.glob(f"{f.dir}/wal-*/*"):
        os.unlink(segment)
    says(dabbawal("hold", f.resp, "--at", lsn - 1, "--now", code=1), "has not reached it", "engine has stopped")


def hold_now_fails_if_the_commit_is_not_known_to_be_committed(p, f):
    p.start("--mode", "sync")
    follow(f, p, *HOUR)
    lsn = max(p.set(f"k{i}", "v") for i in range(5))
    f.stop()
    p.stop()
    says(dabbawal("hold", f.dir, "--at", lsn, "--now", code=1), f"has applied up to LSN {lsn - 1}", "needs a primary")
    f.start()
    says(dabbawal("hold", f.resp, "--at", lsn, "--now", code=1), "needs a primary")


def its_log_keeps_the_delay_and_a_checkpoint_brings_the_present(p, f):
    p.start(*SMALL_LOG)
    follow(f, p, *HOUR, *SMALL_LOG)
    f.await_lsn("commit_lsn", fill(p, 200))
    await_("the primary has trimmed its log", lambda: fill(p, 10) and p.status()["oldest_lsn"] > 100)
    assert f.status()["oldest_lsn"] == 1
    dabbawal("hold", f.resp, "--at", 50, "--now")
    f.kill()
    end = p.status()["commit_lsn"]
    await_("the primary lacks what it needs", lambda: fill(p, 50) and p.status()["oldest_lsn"] > end + 1)
    f.start()
    await_("it refuses the checkpoint", lambda: "is held at LSN 50" in f.status()["error"])
    assert f.redis.dbsize() == 50
    f.stop()
    dabbawal("hold", f.dir, "--release")
    f.start()
    f.await_lsn("applied_lsn", end + 1)
    says(dabbawal("status", f.resp), "THE FULL DELAY IS NOT IN EFFECT")
    f.await_log("installing a checkpoint bypassed the apply delay")
    assert f.metric("apply_delay_short_seconds")[0] > 3000


def more_than_a_primary_may_leave_unapplied_neither_stalls_nor_stays_in_memory(p, f):
    p.start("--mode", "sync", "--ack", "received", "--durability", "os", "--zstd-level", "0", "--ack-timeout", "60s")
    follow(f, p, *HOUR)
    value = os.urandom(1 << 20)
    for _ in range(300):
        p.redis.set("k", value)
    assert f.status()["applied_lsn"] == 0
    assert f.metric("process_resident_memory_bytes")[0] < 150e6


play(commits_come_late_and_never_early_also_after_kill_9, no_write_waits_for_it_to_apply_however_short_the_delay,
     it_acknowledges_is_well_and_gets_no_readers,
     it_does_not_go_looking_for_a_primary, a_hold_is_exact_inside_a_block_and_outlives_kill_9,
     hold_now_fails_if_the_engine_stops_before_the_hold, hold_now_fails_if_the_commit_is_not_known_to_be_committed,
     its_deadlines_stand_with_its_log, its_log_keeps_the_delay_and_a_checkpoint_brings_the_present,
     more_than_a_primary_may_leave_unapplied_neither_stalls_nor_stays_in_memory)
