#!/usr/bin/python3
"""Compares gets from Python with those of python3-lmdb, in alternating rounds of one run. The target is a ratio of 0.5.

Install the dabbawal package first: docs/guides/python.md. Both stores hold the same keys, and copy each value into a
bytes object. LMDB is measured in its fastest form, with one read transaction for all gets, and also with a transaction
for each get, which returns current data as dabbawal does.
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


def rate(get: Callable[[bytes], object], keys: list[bytes], seconds: float) -> float:
    count, start = 0, time.perf_counter()
    while (elapsed := time.perf_counter() - start) < seconds or not count:
        for key in keys:
            get(key)
        count += len(keys)
    return count / elapsed


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=100000)
    parser.add_argument("--value-bytes", type=int, default=100)
    parser.add_argument("--seconds", type=float, default=1, help="of each measurement")
    parser.add_argument("--rounds", type=int, default=5)
    args = parser.parse_args()
    data = {b"key:%012d" % i: os.urandom(args.value_bytes) for i in range(args.keys)}
    keys = random.Random(1).sample(list(data), len(data))

    with tempfile.TemporaryDirectory(prefix="dw-python-get.") as root, lmdb.open(f"{root}/lmdb", map_size=1 << 36) as env:
        with env.begin(write=True) as loading:
            loading.cursor().putmulti(data.items(), append=True)
        with dabbawal.Engine(f"{root}/db") as db:
            for start in range(0, len(keys), 10000):
                db.update({key: data[key] for key in keys[start : start + 10000]})

        def get_current(key: bytes) -> object:
            with env.begin() as transaction:
                return transaction.get(key)

        with dabbawal.Engine(f"{root}/db") as db, env.begin() as reading:
            if not db._reader:
                print("warning: this package was not installed with pip, so it lacks the compiled get")
            gets = {"dabbawal": db.get, "lmdb, one transaction": reading.get, "lmdb, a transaction for each get": get_current}
            for get in gets.values():
                assert all(get(key) == data[key] for key in keys)
            rounds = [{name: rate(get, keys, args.seconds) for name, get in gets.items()} for _ in range(args.rounds)]

    for name in gets:
        ratios = sorted(rates["dabbawal"] / rates[name] for rates in rounds)
        comparison = f"  dabbawal has {statistics.median(ratios):.2f} times this rate ({ratios[0]:.2f} to {ratios[-1]:.2f})"
        print(f"{name:33} {statistics.median(rates[name] for rates in rounds):10,.0f} gets/s{comparison * (name != 'dabbawal')}")


if __name__ == "__main__":
    main()
