#!/usr/bin/env python3
"""Prints the tables of docs/operations/deploy/sizing.md: the disk space, memory, traffic and time of a million writes.

Runs real daemons with their default settings in a new directory under $TMPDIR. Needs redis-benchmark.
"""

import argparse
import csv
import json
import os
import pathlib
import platform
import socket
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterable, Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests/support"))
from processes import HOST, PATIENCE_S, Processes, await_, free_ports, http_ok  # noqa: E402
from wan import Wan  # noqa: E402

MILLION = 1_000_000
KEY_BYTES = 16
PIPELINE = 500
CLIENTS = 50
# Value bytes, and how many writes are measured: pipelined, and one at a time.
SIZES = ((100, MILLION, 10_000), (1000, 400_000, 10_000), (10_000, 40_000, 5000))
MODES = {"async": (), "semi-sync": ("--mode", "semi-sync"), "sync": ("--mode", "sync"),
         "sync, applied": ("--mode", "sync", "--ack", "applied")}
OK = b"+OK\r\n"

Process = subprocess.Popen[bytes]
Row = tuple[str, ...]


class Pair:
    """A primary and a follower that streams."""

    def __init__(self, processes: Processes, binaries: str, mode: str, round_trip_ms: float = 0) -> None:
        self.processes, self.binaries = processes, binaries
        self.listen, self.resp, self.http = free_ports(3)
        self.primary = self.start("primary", 1, "--listen", f"{HOST}:{self.listen}", "--resp", f"{HOST}:{self.resp}",
                                  "--http", f"{HOST}:{self.http}", "--ack-timeout", "60s", *MODES[mode])
        await_("the primary", lambda: http_ok(self.http, "/healthz"))
        self.follower = self.follow(2, Wan(round_trip_ms).expose("primary", self.listen) if round_trip_ms else self.listen)

    def start(self, role: str, node: int, *flags: str) -> Process:
        return self.processes.run(node, f"{self.binaries}/dabbawal-{role}", "--data", f"{self.processes.dir}/{node}",
                                  "--node-id", node, *flags)

    def follow(self, node: int, port: int) -> Process:
        process = self.start("follower", node, "--primary", f"{HOST}:{port}")
        await_("a follower", lambda: self.seen(node).get("state") == "streaming")
        return process

    def status(self) -> dict[str, Any]:
        with urllib.request.urlopen(f"http://{HOST}:{self.http}/status", timeout=PATIENCE_S) as answer:
            return json.load(answer)

    def seen(self, node: int) -> dict[str, Any]:
        return next((f for f in self.status()["followers"] if f["node_id"] == str(node)), {})

    def settle(self) -> None:
        written = self.status()["written_lsn"]
        await_("the follower to have all", lambda: self.seen(2)["applied_lsn"] >= written)
        if self.status()["degraded_commits"]:
            sys.exit("semi-sync mode has degraded: its figures would be those of async")


def most_memory_mb(process: Process) -> float:
    lines = pathlib.Path(f"/proc/{process.pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmHWM:")) * 1024 / 1e6


def processor_s(process: Process) -> float:
    fields = pathlib.Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def commands(count: int, value_bytes: int) -> bytes:
    """New keys; half of each value is random, as in all benches."""
    fresh = KEY_BYTES + value_bytes // 2
    noise = os.urandom(count * fresh)
    begin, middle = b"*3\r\n$3\r\nSET\r\n$%d\r\n" % KEY_BYTES, b"\r\n$%d\r\n" % value_bytes
    end = b"x" * (value_bytes - value_bytes // 2) + b"\r\n"
    return b"".join(begin + noise[at:at + KEY_BYTES] + middle + noise[at + KEY_BYTES:at + fresh] + end
                    for at in range(0, len(noise), fresh))


def write(port: int, count: int, value_bytes: int, at_once: int) -> list[float]:
    """Returns how long each exchange took, in ms, sorted."""
    took = []
    with socket.create_connection((HOST, port), PATIENCE_S) as s, s.makefile("rb") as answers:
        s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for done in range(0, count, at_once):
            n = min(at_once, count - done)
            request, began = commands(n, value_bytes), time.perf_counter()
            s.sendall(request)
            answer = answers.read(n * len(OK))
            took.append((time.perf_counter() - began) * 1000)
            if answer != OK * n:
                sys.exit(f"a write was refused: {answer.replace(OK, b'')[:200]!r}")
    return sorted(took)


def figure(x: float) -> str:
    """Three digits are more than a second run repeats."""
    return f"{float(f'{x:.3g}'):,.0f}" if x >= 100 else f"{x:.3g}"


def space_row(o: argparse.Namespace, value_bytes: int, mode: str, count: int, at_once: int) -> Row:
    with Processes("sizing") as processes:
        pair = Pair(processes, o.bin, mode)
        pair.follow(3, pair.listen).kill()  # what a follower that is away lacks is the log, to the byte
        await_("a follower to be away", lambda: pair.seen(3)["state"] == "disconnected")

        def sums() -> tuple[float, ...]:
            return (pair.seen(3)["lag_bytes"] / 1e6, pair.status()["syncs"] / 1e3,
                    pair.seen(2)["sent_bytes"] / 1e6, processor_s(pair.primary), processor_s(pair.follower))

        before = sums()
        took = write(pair.resp, count, value_bytes, at_once)
        pair.settle()
        grown = (b - a for a, b in zip(before, sums(), strict=True))
        log, syncs, sent, *processors = (figure(x * MILLION / count) for x in grown)
        memory = " / ".join(figure(most_memory_mb(p)) for p in (pair.primary, pair.follower))
        pair.primary.terminate()  # the store persists what it has in memory
        pair.primary.wait()
        store = sum(f.stat().st_size for f in pathlib.Path(processes.dir, "1").rglob("*.sst")) / count
    alone = at_once == 1
    latency = f"{figure(took[len(took) // 2])} / {figure(took[len(took) * 99 // 100])}" if alone else ""
    return (f"{value_bytes:,}", f"{mode}, {'one at a time' if alone else 'pipelined'}", f"{count:,}", figure(store), log,
            syncs, sent, " / ".join(processors), memory, latency)


def space_table(o: argparse.Namespace) -> Iterator[Row]:
    yield ("value size, bytes", "workload", "writes measured", "store, MB", "log, MB", "syncs, thousands", "sent per follower, MB",
           "CPU time, s: primary / follower", "peak memory, MB: primary / follower", "latency, ms: median / p99")
    for value_bytes, many, few in SIZES:
        for mode, count, at_once in ("sync", many, PIPELINE), ("sync", few, 1), ("async", few, 1):
            yield space_row(o, value_bytes, mode, max(20, int(count * o.scale)), at_once)


def benchmark(pair: Pair, clients: int, count: int) -> tuple[float, str]:
    """Writes a second; median and p99 in ms."""
    out = subprocess.run(["redis-benchmark", "-h", HOST, "-p", str(pair.resp), "-t", "set", "-d", "100", "-r", "100000000",
                          "-c", str(clients), "-n", str(count), "--csv"], capture_output=True, text=True, check=True)
    row = next(csv.DictReader(line for line in out.stdout.splitlines() if line.startswith('"')))
    pair.settle()
    return float(row["rps"]), f"{figure(float(row['p50_latency_ms']))} / {figure(float(row['p99_latency_ms']))}"


def time_table(o: argparse.Namespace) -> Iterator[Row]:
    yield ("follower", "mode", "1 client, ms: median / p99", f"{CLIENTS} clients, ms: median / p99",
           f"{CLIENTS} clients, writes/s", "time per million writes, s")
    for round_trip_ms in 0, o.round_trip_ms:
        for mode in MODES:
            waits = round_trip_ms and mode != "async"
            alone, each = (100, 100) if waits else (10_000, 4000)
            with Processes("sizing") as processes:
                pair = Pair(processes, o.bin, mode, round_trip_ms)
                _, one = benchmark(pair, 1, max(5, int(alone * o.scale)))
                rate, many = benchmark(pair, CLIENTS, CLIENTS * max(5, int(each * o.scale)))
            place = f"{round_trip_ms:g} ms round trip" if round_trip_ms else "same machine"
            yield place, mode, one, many, figure(rate), figure(MILLION / rate)


def show(rows: Iterable[Row]) -> None:
    for number, row in enumerate(rows):
        print("|", " | ".join(row), "|", flush=True)
        if number == 0:
            print("|---" * len(row) + "|")
    print()


def main() -> None:
    p = argparse.ArgumentParser(description=__doc__)
    p.add_argument("--bin", default="build/release", help="where the daemons are (%(default)s)")
    p.add_argument("--scale", type=float, default=1, help="so many times as many writes (%(default)s)")
    p.add_argument("--round-trip-ms", type=float, default=35, help="between the two cities (%(default)s)")
    o = p.parse_args()
    if o.scale <= 0 or o.round_trip_ms <= 0:
        p.error("--scale and --round-trip-ms are above 0")
    if not os.access(f"{o.bin}/dabbawal-primary", os.X_OK):
        p.error(f"there is no dabbawal-primary in {o.bin}: ./dw build release")
    print(f"Measured with {len(os.sched_getaffinity(0))} CPUs ({platform.machine()}). Per million writes:\n")
    show(space_table(o))
    print("Latency and throughput with 100-byte values, by follower location:\n")
    show(time_table(o))


main()
