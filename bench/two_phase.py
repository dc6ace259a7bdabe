#!/usr/bin/python3
"""Measures a transfer between two clusters in sync mode, each with one follower. The caller is next to the first.

  transfer  the time of dw_commit_across, against two round trips plus its three local commits
  killed    how long the locks of a killed caller stay
"""

import argparse
import json
import multiprocessing
import os
import statistics
import sys
import time
from collections.abc import Callable
from typing import Any

ROOT = f"{os.path.dirname(os.path.abspath(__file__))}/.."
sys.path[:0] = [f"{ROOT}/tests/support", f"{ROOT}/replication/python"]
from nodes import Client, Node  # noqa: E402
from processes import HOST, Processes, await_  # noqa: E402
from wan import Wan  # noqa: E402


def status(port: int) -> Any:
    with Client(port) as client:
        return json.loads(client.call("DW.STATUS"))


def start_cluster(processes: Processes, build: str, name: str) -> int:
    """Returns the primary's Redis port."""
    primary = Node(processes, name, programs=build).start("--mode=sync")
    Node(processes, f"{name}2", primary, programs=build).start()
    primary.await_followers(1)
    return primary.resp


def times_ms(count: int, work: Callable[[], object]) -> list[float]:
    """Returns the sorted times, without that of the first run."""
    times = []
    for _ in range(count + 1):
        start = time.monotonic()
        work()
        times.append((time.monotonic() - start) * 1000)
    return sorted(times[1:])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--build", default=f"{ROOT}/build/release")
    parser.add_argument("--round-trip", type=float, default=35, metavar="MS")
    parser.add_argument("--transfers", type=int, default=200)
    options = parser.parse_args()
    os.environ["DABBAWAL_LIBRARY"] = f"{options.build}/libdabbawal.so"
    import dabbawal

    with Processes("two-phase") as processes:
        near, far = (start_cluster(processes, options.build, name) for name in ("near", "far"))
        wan = Wan(options.round_trip)
        near_from_far, far_from_near = (f"{HOST}:{wan.expose(site, port)}" for site, port in (("near", near), ("far", far)))

        def connect() -> tuple[Any, Any]:
            return dabbawal.Remote(f"{HOST}:{near}"), dabbawal.Remote(far_from_near)

        def transfer(a: Any, b: Any) -> None:
            a.queue("DECRBY", "alice", 1)
            b.queue("INCRBY", "bob", 1)
            dabbawal.commit_across([a, b], remotes=near_from_far)

        def transfer_forever() -> None:
            both = connect()
            while True:
                transfer(*both)

        a, b = connect()
        trip = statistics.median(times_ms(20, lambda: b.call("PING")))
        commit = statistics.median(times_ms(options.transfers, lambda: a.call("INCR", "plain")))
        times = times_ms(options.transfers, lambda: transfer(a, b))
        print(f"transfer: median {statistics.median(times):.1f} ms, p99 {times[len(times) * 99 // 100]:.1f} ms; a round trip takes "
              f"{trip:.1f} ms and a local commit {commit:.1f} ms, so the goal is {2 * trip + 3 * commit:.1f} ms")

        def locks() -> int:
            return sum(status(port)["prepared"]["count"] for port in (near, far))

        while not locks():
            caller = multiprocessing.get_context("fork").Process(target=transfer_forever, daemon=True)
            caller.start()
            await_("a prepared transaction", locks)
            caller.kill()
            killed = time.monotonic()
            caller.join()
            time.sleep(options.round_trip / 500)  # its last request may still arrive
        await_("the locks to be released", lambda: not locks())
        print(f"killed: the locks were released after {time.monotonic() - killed:.1f} s; the goal is 10 s")


if __name__ == "__main__":
    main()
