"""Samples memory, descriptors, disk use and the clients' latency, and prints them over time."""

import collections
import contextlib
import json
import os
import pathlib
import threading
import time

from clients import DONE

INTERVAL_S, TABLE_ROWS = 5, 12


def used_mb(path):
    disk = os.statvfs(path)
    return round((disk.f_blocks - disk.f_bfree) * disk.f_frsize / 1e6, 1)


def usage(servers):
    found = {}
    for server in servers:
        with contextlib.suppress(OSError, AttributeError):  # it has ended, or has not started
            proc = pathlib.Path(f"/proc/{server.process.pid}")
            found[server.name] = {"pid": server.process.pid, "descriptors": len(os.listdir(proc / "fd")),
                                  "memory_mb": round(int((proc / "statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 1e6, 1)}
    return found


def percentile_ms(seconds, percent):
    return round(1000 * sorted(seconds)[len(seconds) * percent // 100], 1) if seconds else None


class Sampler(threading.Thread):
    def __init__(self, world, path):
        super().__init__(name="sampler", daemon=True)
        os.makedirs(os.path.dirname(os.path.abspath(path)), exist_ok=True)
        self.world, self.file, self.began, self.ending = world, open(path, "w", buffering=1), time.monotonic(), threading.Event()
        self.samples, self.outcomes = [], collections.Counter()

    def run(self):
        while not self.ending.wait(INTERVAL_S):
            self.sample()

    def sample(self):
        finished = [worker.finished.pop() for worker in self.world.clients for _ in range(len(worker.finished))]
        self.outcomes.update(outcome for outcome, _ in finished)
        latencies = [seconds for outcome, seconds in finished if outcome == DONE]
        machines = [node for region in self.world.mesh for node in region.machines]
        sample = {"seconds": round(time.monotonic() - self.began), "step": self.world.round, "writes": len(latencies),
                  "p50_ms": percentile_ms(latencies, 50), "p99_ms": percentile_ms(latencies, 99), "nodes": usage(machines),
                  "routers": usage(region.router for region in self.world.mesh),
                  "disks_mb": {node.name: used_mb(os.path.dirname(node.dir)) for node in machines},
                  "archives_mb": used_mb(f"{self.world.dir}/disks")}
        print(json.dumps(sample), file=self.file)
        self.samples.append((sample, latencies))

    def report(self):
        self.ending.set()
        self.join()
        self.sample()
        print("\nThe highest values of any node or router in each period. Latency is that of acknowledged writes, also during faults.")
        row = "{:>8} {:>8} {:>7} {:>8} {:>8} {:>9} {:>10} {:>11} {:>8} {:>11}".format
        print(row("until s", "writes", "p50 ms", "p99 ms", "node MB", "node fds", "router MB", "router fds", "disk MB", "archive MB"))
        size = -(-len(self.samples) // TABLE_ROWS)
        for start in range(0, len(self.samples), size):
            samples = [sample for sample, _ in self.samples[start:start + size]]
            latencies = [seconds for _, some in self.samples[start:start + size] for seconds in some]
            peaks = [max((process[field] for sample in samples for process in sample[kind].values()), default="-")
                     for kind in ("nodes", "routers") for field in ("memory_mb", "descriptors")]
            print(row(samples[-1]["seconds"], len(latencies), *(percentile_ms(latencies, p) or "-" for p in (50, 99)), *peaks,
                      max(max(sample["disks_mb"].values()) for sample in samples), samples[-1]["archives_mb"]))
        print("Operations:", ", ".join(f"{count} {outcome}" for outcome, count in self.outcomes.most_common()) or "none")
        print("Samples:", self.file.name)
