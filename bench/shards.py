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
TURNS = 10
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


def start_deployments(processes: Processes, options: argparse.Namespace, name: str, deployments: int, count: int) -> list[Shard]:
    running: list[Shard] = []
    for deployment in range(deployments):
        shards = Shards(processes)
        running += shards.start(*(f"{name}{deployment}s{number}n" for number in range(count)), nodes=options.nodes)
        shards.balance()
        shards.await_cleanup()
    return running


def compare_cpu(options: argparse.Namespace, loaded: int) -> dict[str, float]:
    """Compares `loaded` deployments of one shard with as many shards of one large deployment. They take turns, because
    the machine's speed drifts. Busy processes that share cores slow each other down, so both sides have the same number."""
    def load(shard: Shard, number: int) -> None:
        key = f"{{{key_in(number * SLOTS // options.shards)}}}:__rand_int__"
        run("redis-benchmark", "-p", shard.primary.resp, "-n", options.writes // TURNS, "-r", 1000000, "-c", 8, "-P", 32, "-q", "SET", key, VALUE)

    with Processes("shards") as processes, concurrent.futures.ThreadPoolExecutor(loaded) as pool:
        sides = [start_deployments(processes, options, "one", loaded, 1), start_deployments(processes, options, "many", 1, options.shards)]
        before = [cpu_seconds(side) for side in sides]
        for turn in range(TURNS):
            for side in sides if turn % 2 else reversed(sides):
                list(pool.map(load, side[:loaded], range(loaded)))
        one, many = (1e6 * (cpu_seconds(side) - then) / (loaded * options.writes) for side, then in zip(sides, before, strict=True))
    return {f"CPU, {loaded} loaded, 1 shard, us": one, f"CPU, {loaded} loaded, {options.shards} shards, us": many,
            f"CPU, {loaded} loaded, ratio": many / one}


def cpu(options: argparse.Namespace) -> dict[str, float]:
    return compare_cpu(options, 1) | compare_cpu(options, options.shards)


def main() -> None:
    cases = {"copy": copy, "hand-over": hand_over, "cpu": cpu}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--case", action="append", choices=sorted(cases), help="the default is all")
    parser.add_argument("--build", default=f"{ROOT}/build/release")
    parser.add_argument("--nodes", type=int, default=1, help="in each shard; several are in sync mode")
    parser.add_argument("--keys", type=int, default=1000000)
    parser.add_argument("--elements", type=int, default=10000000)
    parser.add_argument("--shards", type=int, default=8)
    parser.add_argument("--writes", type=int, default=500000, help="for each loaded shard")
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
