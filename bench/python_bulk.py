#!/usr/bin/python3
"""Compares the CPU time for each key of scans, batches and get_many from Python with python3-lmdb's. The target is a ratio of 3.

Install the dabbawal package first: docs/guides/python.md. The time is that of the whole process, so it includes the
engine's background threads. Both stores get the same keys in random order, in commits of --batch keys that are not
synced. The engine writes its buffers to table files later, so "batch+close" also counts the closing of the store. Reads
use the reopened store, after one pass that fills the caches.
"""

import argparse
import os
import random
import statistics
import tempfile
import time
from collections.abc import Callable

import dabbawal
import lmdb  # type: ignore[import]

Batches = list[dict[bytes, bytes]]


def cpu_s(work: Callable[[], object]) -> float:
    start = time.process_time()
    work()
    return time.process_time() - start


def warm_cpu_s(work: Callable[[], object]) -> float:
    work()
    return cpu_s(work)


def measure_dabbawal(path: str, batches: Batches, lookups: list[list[bytes]]) -> dict[str, float]:
    def write() -> None:
        for pairs in batches:
            with db.batch(durability=dabbawal.OS) as batch:
                for key, value in pairs.items():
                    batch[key] = value

    def scan() -> None:
        for _key, _value in db.range():
            pass

    def get_many() -> None:
        for keys in lookups:
            db.get_many(keys)

    db = dabbawal.Engine(path)
    if not db._reader:
        print("warning: this package was not installed with pip, so it lacks the compiled module")
    written, closed = cpu_s(write), cpu_s(db.close)
    with dabbawal.Engine(path) as db:
        assert db.get_many(batches[0]) == list(batches[0].values()) and len(db) == sum(map(len, batches))
        return {"batch": written, "batch+close": written + closed, "scan": warm_cpu_s(scan), "get_many": warm_cpu_s(get_many)}


def measure_lmdb(path: str, batches: Batches, lookups: list[list[bytes]]) -> dict[str, float]:
    def write() -> None:
        for pairs in batches:
            with env.begin(write=True) as transaction:
                for key, value in pairs.items():
                    transaction.put(key, value)

    def scan() -> None:
        with env.begin() as transaction:
            for _key, _value in transaction.cursor():
                pass

    def get_many() -> None:
        for keys in lookups:
            with env.begin() as transaction:
                list(map(transaction.get, keys))

    env = lmdb.open(path, map_size=1 << 36, sync=False)
    written, closed = cpu_s(write), cpu_s(env.close)
    env = lmdb.open(path, map_size=1 << 36)
    with env:
        return {"batch": written, "batch+close": written + closed, "scan": warm_cpu_s(scan), "get_many": warm_cpu_s(get_many)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=100000)
    parser.add_argument("--value-bytes", type=int, default=100)
    parser.add_argument("--batch", type=int, default=1000, help="keys in a commit and in a get_many")
    parser.add_argument("--sorted", action="store_true", help="write the keys in order, which is LMDB's best case")
    parser.add_argument("--rounds", type=int, default=5)
    args = parser.parse_args()
    shuffle = random.Random(1).sample
    keys = [b"key:%012d" % i for i in range(args.keys)]
    written, read = keys if args.sorted else shuffle(keys, len(keys)), shuffle(keys, len(keys))
    starts = range(0, len(keys), args.batch)
    batches = [{key: os.urandom(args.value_bytes) for key in written[start : start + args.batch]} for start in starts]
    lookups = [read[start : start + args.batch] for start in starts]

    rounds = []
    for _ in range(args.rounds):
        with tempfile.TemporaryDirectory(prefix="dw-python-bulk.") as root:
            rounds.append((measure_dabbawal(f"{root}/db", batches, lookups), measure_lmdb(f"{root}/lmdb", batches, lookups)))
    for name in rounds[0][0]:
        ours, theirs = (statistics.median(pair[side][name] for pair in rounds) * 1e9 / args.keys for side in (0, 1))
        ratios = sorted(pair[0][name] / pair[1][name] for pair in rounds)
        comparison = f"{statistics.median(ratios):.2f} times ({ratios[0]:.2f} to {ratios[-1]:.2f})"
        print(f"{name:12}  dabbawal {ours:6.0f} ns/key  lmdb {theirs:6.0f} ns/key  {comparison}")


if __name__ == "__main__":
    main()
