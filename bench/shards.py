#!/usr/bin/python3
"""Measures moves between shards, and the cost of a write with one shard and with several. Each commit is synced.

  copy       small keys per second, from the plan until the target serves all slots
  hand-over  the time for which a move holds writes to one slot, which has a set that a client keeps adding to
  cpu        the CPU time of all nodes for a SET, while one shard has clients, and while each has clients of its own
"""

import argparse
import concurrent.futures
import os
import pathlib
import statistics
import sys
import time

ROOT = f"{os.path.dirname(os.path.abspath(__file__))}/.."
sys.path.insert(0, f"{ROOT}/tests/support")
from nodes import run, use_programs  # noqa: E402
from processes import Processes  # noqa: E402
from shard_cluster import SLOTS, Shard, Shards, key_in, key_slot  # noqa: E402

POLL_S = 0.01
VALUE = os.urandom(25).hex() + "v" * 50


def move(shards: Shards, slots: str, target: Shard) -> float:
    """Returns the seconds that it took. It may take longer than the tests' patience."""
    began = time.monotonic()
    shards.plan(slots, target)
    while target.status()["planned_slots"]:
        time.sleep(POLL_S)
    return time.monotonic() - began


def copy(options: argparse.Namespace) -> dict[str, float]:
    with Processes("shards") as processes:
        shards = Shards(processes)
        source = shards.cluster("a", nodes=options.nodes)
        with source.primary.connect() as client:
            for first in range(0, options.keys, 1000):
                client.call("MSET", *(word for n in range(first, first + 1000) for word in (f"key:{n:012}", os.urandom(25).hex() + "v" * 50)))
        shards.enroll(source)
        target = shards.add("b", nodes=options.nodes)
        shards.await_cleanup()
        return {"copy, keys/s": options.keys / move(shards, f"0-{SLOTS - 1}", target)}


def hand_over(options: argparse.Namespace) -> dict[str, float]:
    with Processes("shards") as processes, concurrent.futures.ThreadPoolExecutor(1) as pool:
        shards = Shards(processes)
        source, target = shards.start("a", "b", nodes=options.nodes)
        with source.primary.connect() as client:
            for first in range(0, options.elements, 5000):
                client.call("SADD", "large", *range(first, first + 5000))
        times: list[float] = []
        with shards.client() as writer:
            moved = pool.submit(move, shards, str(key_slot("large")), target)
            while not writer.redirects:
                began = time.monotonic()
                writer.call("SADD", "large", f"new {len(times)}")
                times.append(time.monotonic() - began)
        seconds = moved.result()
        assert target.call("SCARD", "large") == options.elements + len(times)
        return {"hand-over, ms": target.status()["move"]["last_hold_us"] / 1000, "redirected write, ms": 1000 * times[-1],
                "slowest write during the copy, ms": 1000 * max(times), "move of the set, s": seconds}


def cpu_seconds(shards: list[Shard]) -> float:
    stats = (pathlib.Path(f"/proc/{node.process.pid}/stat").read_text().rpartition(")")[2].split() for shard in shards for node in shard.nodes)
    return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")


def cpu_for_a_write(options: argparse.Namespace, deployments: int, count: int, loaded: int) -> float:
    """Starts `count` shards in each deployment, and loads the first `loaded` of all at the same time."""
    with Processes("shards") as processes, concurrent.futures.ThreadPoolExecutor(loaded) as pool:
        running: list[Shard] = []
        for deployment in range(deployments):
            shards = Shards(processes)
            running += shards.start(*(f"d{deployment}s{number}n" for number in range(count)), nodes=options.nodes)
            shards.balance()
            shards.await_cleanup()

        def load(number: int) -> None:
            key = f"{{{key_in(number * SLOTS // len(running))}}}:__rand_int__"
            run("redis-benchmark", "-p", running[number].primary.resp, "-n", options.writes, "-r", 1000000, "-c", 8, "-P", 32, "-q", "SET", key, VALUE)

        before = cpu_seconds(running)
        list(pool.map(load, range(loaded)))
        return 1e6 * (cpu_seconds(running) - before) / (loaded * options.writes)


def cpu(options: argparse.Namespace) -> dict[str, float]:
    """Busy processes that share cores slow each other down, so each pair of figures has the same number of them."""
    n = options.shards
    return {"CPU, 1 shard, us": cpu_for_a_write(options, 1, 1, 1),
            f"CPU, {n} shards, 1 loaded, us": cpu_for_a_write(options, 1, n, 1),
            f"CPU, {n} times 1 shard, all loaded, us": cpu_for_a_write(options, n, 1, n),
            f"CPU, {n} shards, all loaded, us": cpu_for_a_write(options, 1, n, n)}


def main() -> None:
    cases = {"copy": copy, "hand-over": hand_over, "cpu": cpu}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--case", action="append", choices=sorted(cases), help="the default is all")
    parser.add_argument("--build", default=f"{ROOT}/build/release")
    parser.add_argument("--nodes", type=int, default=1, help="in each shard; several are in sync mode")
    parser.add_argument("--keys", type=int, default=1000000)
    parser.add_argument("--elements", type=int, default=10000000)
    parser.add_argument("--shards", type=int, default=8)
    parser.add_argument("--writes", type=int, default=300000, help="for each shard")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    use_programs(options.build)
    print(f"{'':40}{'median':>12}{'highest':>12}")
    for case in options.case or cases:
        rounds = [cases[case](options) for _ in range(options.rounds)]
        for name in rounds[0]:
            figures = [result[name] for result in rounds]
            print(f"{name:40}{statistics.median(figures):12,.2f}{max(figures):12,.2f}", flush=True)


main()
