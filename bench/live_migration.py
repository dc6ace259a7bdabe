#!/usr/bin/python3
"""Measures a live migration from Redis to one node that syncs each commit, beside a Redis replica of the same server.

  snapshot  keys per second, from the start of the loader or replica until it has them all
  follow    pipelined SETs and INCRs per second, from the first write on Redis until the copy has the last one
  cutover   the time of `dabbawal cutover` on an idle Redis, which is longer than the writers' pause
"""

import argparse
import os
import statistics
import sys
import time
from collections.abc import Callable

ROOT = f"{os.path.dirname(os.path.abspath(__file__))}/.."
sys.path.insert(0, f"{ROOT}/tests/support")
from migration import PEERS, assert_equal, replication, start_loader, start_redis  # noqa: E402
from nodes import Node, RespServer, attempt, dabbawal, run, use_programs  # noqa: E402
from processes import HOST, Processes, await_  # noqa: E402


def seconds(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def await_copy(redis: RespServer, copy: RespServer) -> None:
    mark = str(redis.call("INCR", "mark"))
    await_("the copy to catch up", lambda: attempt(copy.call, "GET", "mark") == mark)


def measure(peer: str, keys: int, writes: int, to_node: bool) -> dict[str, float]:
    with Processes("migration") as processes:
        redis = start_redis(processes, "--enable-debug-command", "yes", peer=peer)
        redis.call("DEBUG", "POPULATE", keys, "key", 100)
        copy = Node(processes, "node").start() if to_node else start_redis(processes, peer=peer, name="replica")

        def load() -> None:
            if to_node:
                start_loader(processes, copy, redis)
            else:
                copy.call("REPLICAOF", HOST, redis.resp)
            await_("the snapshot to begin", lambda: replication(redis)["connected_slaves"] == "1")
            await_copy(redis, copy)

        def follow() -> None:
            run("redis-benchmark", "-p", redis.resp, "-t", "set,incr", "-n", writes // 2, "-r", keys, "-d", 100, "-P", 32, "-c", 8, "-q")
            await_copy(redis, copy)

        result = {"snapshot, keys/s": keys / seconds(load), "follow, writes/s": writes / seconds(follow)}
        assert replication(redis)["sync_full"] == "1", "the copy has fallen behind, and was loaded again"
        if to_node:
            result["cutover, ms"] = 1000 * seconds(lambda: dabbawal("cutover", copy.address, redis.url))
            assert_equal(redis, copy)
        return result


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--build", default=f"{ROOT}/build/release")
    parser.add_argument("--peer", choices=sorted(PEERS), default="redis7")
    parser.add_argument("--keys", type=int, default=1000000)
    parser.add_argument("--writes", type=int, default=2000000)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    use_programs(options.build)
    rounds = [[measure(options.peer, options.keys, options.writes, to_node) for to_node in (True, False)] for _ in range(options.rounds)]
    print(f"{'':18}{'dabbawal':>12}{'replica':>12}")
    for name in rounds[0][0]:
        print(f"{name:18}" + "".join(f"{statistics.median(pair[side][name] for pair in rounds):12,.0f}" for side in (0, 1) if name in rounds[0][side]))


main()
