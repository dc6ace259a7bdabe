"""Tests the diagnoses in docs/monitoring/forecasts.md with real daemons. Four followers lag at the same time, because of a slow
network, a slow disk, a slow CPU and an apply delay, and the primary must report each cause. It must also count writes in doubt,
including after kill -9.

usage: forecast_test.py SOURCE_DIR BUILD_DIR
"""

import contextlib
import os
import pathlib
import re
import socket
import sys
import threading
import time

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Node, preloaded
from processes import HOST, await_, eventually
from scenes import BUILD, play

CAUSES = {"2": "network", "3": "disk", "4": "processor", "5": "on-purpose", "6": "no"}
WRITES_PER_S = 100
SLOW = f"{BUILD}/tests/libdwslow.so"


class ThinLink:
    """While `thin`, 10 kB a second pass towards the follower."""

    def __init__(self, target):
        self.listener, self.target, self.thin = socket.create_server((HOST, 0)), target, True
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            near = self.listener.accept()[0]
            far = socket.create_connection((HOST, self.target))
            for way in (near, far, False), (far, near, True):
                threading.Thread(target=self.carry, args=way, daemon=True).start()

    def carry(self, source, sink, down):
        with contextlib.suppress(OSError):
            while data := source.recv(1000 if self.thin else 65536):
                sink.sendall(data)
                if down and self.thin:
                    time.sleep(len(data) / 10000)


def start(processes, number, *flags, slow="DW_SLOW_NOTHING"):
    node = Node(processes, f"n{number}", env={**preloaded(SLOW), slow: f"{processes.dir}/slow"})
    return node.start("--node-id", number, "--peer-timeout", "10m", *flags)


def write(primary, enough):
    """On a busy machine, it sends several writes at once to stay faster than the thin link."""
    with primary.connect() as client:
        last = time.monotonic()
        while not enough.wait(1 / WRITES_PER_S):
            due, last = min(int((time.monotonic() - last) * WRITES_PER_S), 10), time.monotonic()
            client.pipeline(*(("SET", "k", os.urandom(1000).hex() + "x" * 20000) for _ in range(due)))  # enough to be compressed


def await_followers(primary, what, wanted):
    """Until it is true of all of them in one answer, which is returned."""
    return eventually(what, lambda: {f["node_id"]: f for f in primary.status()["followers"]}, wanted)


def causes(followers):
    return {node: f["behind"] for node, f in followers.items()}


def each_cause_is_named(processes):
    primary = start(processes, 1)
    link, slow = ThinLink(primary.listen), pathlib.Path(processes.dir, "slow")
    start(processes, 2, "--primary", link.port)
    start(processes, 3, "--primary", primary.listen, slow="DW_SLOW_DISK")
    start(processes, 4, "--primary", primary.listen, slow="DW_SLOW_APPLY")
    start(processes, 5, "--primary", primary.listen, "--apply-delay", "1h")
    well = start(processes, 6, "--primary", primary.listen)
    await_followers(primary, "five that are not behind", lambda f: causes(f) == dict.fromkeys(CAUSES, "no"))

    slow.touch()
    enough = threading.Event()
    writer = threading.Thread(target=write, args=(primary, enough), daemon=True)
    writer.start()
    seen = await_followers(primary, "each cause",
                           lambda f: causes(f) == CAUSES and f["2"]["catches_up"] is False and f["2"]["applies_per_s"])
    assert seen["2"]["caught_up_in_ms"] is None and "will not catch up" in seen["2"]["behind_text"], seen
    assert seen["6"]["caught_up_in_ms"] == 0 and seen["6"]["behind_text"] == "", seen
    assert seen["5"]["catches_up"] is None and seen["6"]["clock_ahead_ms"] is not None, seen
    await_("the cause as a metric", lambda: primary.metric("follower_behind", 'follower="2".*cause="network"') == [1])
    await_("no end", lambda: primary.metric("follower_catch_up_seconds", 'follower="2"') == [float("inf")])
    assert primary.metric("follower_behind", 'follower="2".*cause="on-purpose"') == [0]

    await_followers(primary, "a backlog that outlasts what rates remember", lambda f: f["2"]["lag_lsns"] > 300)
    enough.set()
    writer.join()
    seen = await_followers(primary, "an end", lambda f: f["2"]["catches_up"] and f["2"]["caught_up_in_ms"])
    assert seen["2"]["gains_per_s"] > 0 and "will catch up in about" in seen["2"]["behind_text"], seen
    link.thin = False
    slow.unlink()
    well.kill()
    after = {"2": "no", "3": "no", "4": "no", "5": "on-purpose", "6": "away"}
    await_followers(primary, "that they have caught up", lambda f: causes(f) == after)


def the_node_tells_of_itself(primary):
    before_ms = clock.now() * 1000
    s = await_("a look at the disk", lambda: (s := primary.status())["disk"] and s)
    assert s["pid"] == primary.process.pid and before_ms - 1 <= s["wall_ms"] <= clock.now() * 1000, s
    assert s["uptime_ms"] > 0 and s["resident_bytes"] > 1e6 and 5 < s["files"]["open"] < s["files"]["limit"], s
    assert s["clients"]["limit"] == 77 and s["clients"]["rejected"] == 0, s
    disk = s["disk"]
    assert 0 < disk["left_bytes"] < disk["free_bytes"] <= disk["total_bytes"] and disk["log_replay_bytes"] > 0, disk
    assert primary.metric("disk_left_bytes")[0] > 0


@clock.controlled()
def writes_in_doubt_are_counted(processes):
    primary = start(processes, 1, "--mode", "sync", "--max-clients", 77)
    the_node_tells_of_itself(primary)
    follower = start(processes, 2, "--primary", primary.listen)
    await_("writes", lambda: primary.status()["takes_writes"])
    with primary.connect() as client:
        assert client.call("SET", "a", 1) == "OK" and primary.status()["in_doubt"] is None
        follower.freeze()
        client.call("DW.MODE", "SYNC", 1, "TIMEOUT", 300)
        lsns = []
        for _ in range(3):
            clock.time_out_once_logged(primary, client, "SET a 2", timeout_s=0.3)
            lsns.append(int(re.match(rb"-INDOUBT lsn=(\d+)", client.raw())[1]))
    these = {"writes": 3, "first_lsn": lsns[0], "last_lsn": lsns[2]}
    doubt = await_("an age", lambda: (d := primary.status()["in_doubt"])["for_ms"] > 1000 and d)
    assert doubt == these | {"for_ms": doubt["for_ms"], "since_open": False}, doubt
    assert primary.metric("writes_in_doubt") == [3] and primary.metric("writes_in_doubt_age_seconds")[0] > 1
    await_followers(primary, "no cause for silence", lambda f: causes(f) == {"2": "unknown"})

    primary.kill().start()
    doubt = primary.status()["in_doubt"]
    assert doubt["since_open"] and doubt["first_lsn"] <= lsns[0] and doubt["last_lsn"] == lsns[2], doubt
    follower.thaw()
    await_("that they commit", lambda: primary.status()["in_doubt"] is None)
    assert primary.metric("writes_in_doubt") == [0]


play(each_cause_is_named, writes_in_doubt_are_counted)
