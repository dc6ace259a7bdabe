#!/usr/bin/python3
"""Measures dabbawal-router in front of a primary and three followers, on loopback.

  latency     the median time of a GET by one client, through the router and directly to a follower
  throughput  pipelined GETs through the router at its default level, and through HAProxy in TCP mode to the same followers
  writes      pipelined SETs through the router, and directly to the primary
  shares      each follower's share of the reads
  slow        the share of a follower in the 2 s after it has been slowed by 50 ms

It needs redis-benchmark and haproxy (./dw setup full).
"""

import argparse
import json
import os
import shutil
import statistics
import subprocess
import sys
import time
import urllib.request

sys.path.insert(0, f"{os.path.dirname(os.path.abspath(__file__))}/../tests/support")
from processes import HOST, PATIENCE_S, Processes, await_, free_ports, http_ok
from wan import Wan

KEYS = 10000


def load_command(port: int, test: str, requests: int, clients: int, pipeline: int) -> list[str]:
    return f"redis-benchmark -h {HOST} -p {port} -t {test} -n {requests} -c {clients} -P {pipeline} -r {KEYS} -d 100 --csv".split()


def load(port: int, test: str, requests: int, clients: int, pipeline: int) -> tuple[float, float]:
    """Returns the requests per second, and the median latency in microseconds."""
    ran = subprocess.run(load_command(port, test, requests, clients, pipeline), capture_output=True, text=True, check=True)
    row = ran.stdout.splitlines()[-1].replace('"', "").split(",")
    return float(row[1]), float(row[4]) * 1000


def cpu_ns(process: subprocess.Popen[bytes]) -> int:
    total = 0
    for task in os.listdir(f"/proc/{process.pid}/task"):
        with open(f"/proc/{process.pid}/task/{task}/schedstat") as f:
            total += int(f.read().split()[0])
    return total


class Cluster:
    """With `relays`, the router reaches each follower through a relay whose delay can be changed."""

    def __init__(self, processes: Processes, programs: str, relays: list[Wan]) -> None:
        self.port, self.http, listen, primary = free_ports(4)
        self.primary: int = primary
        self.followers: list[int] = free_ports(3)
        self.advertised = [relay.expose("remote", port) for relay, port in zip(relays, self.followers, strict=False)] or self.followers
        processes.run("primary", f"{programs}/dabbawal-primary", f"--data={processes.dir}/primary",
                      f"--listen={HOST}:{listen}", f"--resp={HOST}:{primary}")
        for port, advertised in zip(self.followers, self.advertised, strict=True):
            processes.run(f"follower{port}", f"{programs}/dabbawal-follower", f"--data={processes.dir}/{port}",
                          f"--primary={HOST}:{listen}", f"--listen={HOST}:0", f"--resp={HOST}:{port}",
                          f"--client-address={HOST}:{advertised}")
        self.router = processes.run("router", f"{programs}/dabbawal-router", f"--nodes={HOST}:{primary}",
                                    f"--resp={self.port}", f"--http={self.http}")
        await_("the router", lambda: http_ok(self.http, "/readyz"))
        load(primary, "set", 5 * KEYS, 10, 16)
        await_("the followers", lambda: len(n := self.nodes()) == 4 and len({x["applied_lsn"] for x in n}) == 1)

    def status(self) -> dict:
        with urllib.request.urlopen(f"http://{HOST}:{self.http}/status", timeout=PATIENCE_S) as page:
            return json.load(page)

    def nodes(self) -> list[dict]:
        return self.status()["nodes"]

    def reads(self) -> list[int]:
        counts = {n["address"]: n["reads"] for n in self.nodes()}
        return [counts[f"{HOST}:{port}"] for port in self.advertised]

    def shares(self, seconds: float) -> list[float]:
        before = self.reads()
        time.sleep(seconds)
        served = [now - then for now, then in zip(self.reads(), before, strict=True)]
        return [n / max(sum(served), 1) for n in served]


def latency(processes: Processes, args: argparse.Namespace) -> None:
    cluster = Cluster(processes, args.bin, [])
    pairs = [[load(port, "get", args.requests // 100, 1, 1)[1] for port in (cluster.port, cluster.followers[0])] for _ in range(args.rounds)]
    routed, direct = (statistics.median(side) for side in zip(*pairs, strict=True))
    print(f"latency: {routed:.0f} us through the router, {direct:.0f} us directly; {routed - direct:.0f} us added (target: under 100)")


def throughput(processes: Processes, args: argparse.Namespace) -> None:
    cluster, (port, health) = Cluster(processes, args.bin, []), free_ports(2)
    with open(f"{processes.dir}/haproxy.cfg", "w") as config:
        print("defaults", "timeout connect 10s", "timeout client 60s", "timeout server 60s",
              "frontend health", "mode http", f"bind {HOST}:{health}", "monitor-uri /",
              "listen reads", "mode tcp", f"bind {HOST}:{port}", "balance roundrobin",
              *(f"server f{p} {HOST}:{p}" for p in cluster.followers), sep="\n", file=config)
    program = shutil.which("haproxy", path=os.environ["PATH"] + ":/usr/sbin") or sys.exit("no haproxy: ./dw setup full")
    haproxy = processes.run("haproxy", program, "-db", "-f", config.name)
    await_("HAProxy", lambda: http_ok(health, "/"))

    def measure(proxy: subprocess.Popen[bytes], to: int) -> tuple[float, float]:
        before = cpu_ns(proxy)
        return load(to, "get", args.requests, 50, args.pipeline)[0], (cpu_ns(proxy) - before) / args.requests

    pairs = [(*measure(cluster.router, cluster.port), *measure(haproxy, port)) for _ in range(args.rounds)]
    ours, our_cpu, theirs, their_cpu = (statistics.median(column) for column in zip(*pairs, strict=True))
    print(f"throughput: router {ours:.0f}/s ({our_cpu:.0f} ns of CPU each), HAProxy {theirs:.0f}/s ({their_cpu:.0f} ns); "
          f"{statistics.median(p[0] / p[2] for p in pairs):.2f}x (target: at least 0.8x)")
    if weaker := cluster.status().get("session_reads"):
        print(f"throughput: {weaker} reads fell back to the session level, so the result is too good")


def writes(processes: Processes, args: argparse.Namespace) -> None:
    cluster, requests = Cluster(processes, args.bin, []), args.requests // 10

    def measure(port: int) -> float:
        rate = load(port, "set", requests, 50, args.pipeline)[0]
        await_("the followers", lambda: len({n["applied_lsn"] for n in cluster.nodes()}) == 1)  # so that they do not slow the next run
        return rate

    before = cpu_ns(cluster.router)
    pairs = [(measure(cluster.port), measure(cluster.primary)) for _ in range(args.rounds)]
    routed, direct = (statistics.median(side) for side in zip(*pairs, strict=True))
    print(f"writes: router {routed:.0f}/s ({(cpu_ns(cluster.router) - before) / requests / args.rounds:.0f} ns of CPU each), "
          f"directly {direct:.0f}/s; {statistics.median(p[0] / p[1] for p in pairs):.2f}x (target: at least 0.7x)")


def shares(processes: Processes, args: argparse.Namespace) -> None:
    cluster = Cluster(processes, args.bin, [])
    processes.run("load", *load_command(cluster.port, "get", 10**9, 50, 1))
    await_("reads", lambda: any(cluster.reads()))
    parts = cluster.shares(2)
    print(f"shares: {', '.join(f'{part:.1%}' for part in parts)}; the largest is {3 * max(parts):.2f}x of a third (target: at most 1.2x)")


def slow(processes: Processes, args: argparse.Namespace) -> None:
    relays = [Wan(0) for _ in range(3)]
    cluster = Cluster(processes, args.bin, relays)
    processes.run("load", *load_command(cluster.port, "get", 10**9, 20, 1))
    await_("reads", lambda: all(cluster.reads()))
    before = cluster.shares(1)[0]
    relays[0].one_way_s = 0.025
    after = [cluster.shares(0.5)[0] for _ in range(4)]
    print(f"slow: the follower had {before:.1%} of the reads, then {', '.join(f'{part:.1%}' for part in after)} in each 0.5 s; "
          f"it lost {1 - after[-1] / before:.1%} (target: at least 90%)")


def main() -> None:
    cases = {case.__name__: case for case in (latency, throughput, writes, shares, slow)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", default="build/release", help="the directory of the programs")
    parser.add_argument("--case", choices=cases, action="append", help="run only this case; may be repeated")
    parser.add_argument("--rounds", type=int, default=5, help="pairs of measurements")
    parser.add_argument("--requests", type=int, default=2000000, help="GETs in one measurement; writes uses a tenth, and latency a hundredth")
    parser.add_argument("--pipeline", type=int, default=16, help="commands in flight for each of the 50 clients of throughput and writes")
    args = parser.parse_args()
    for name in args.case or cases:
        with Processes("router") as processes:
            cases[name](processes, args)


main()
