#!/usr/bin/env python3
"""Compares the speed of two builds. Runs a benchmark from each in turn, many times, and compares dabbawal's result in each case.

Single runs vary by a sixth, so a difference of 3% takes more than a hundred pairs to show. Each line shows the geometric
mean of the ratio of this build to the other, and its uncertainty (two standard errors).

  bench/against.py ../old/build/release 100 bench_commit --case "DISK, 8" --seconds 0.5
"""

import argparse
import collections
import json
import math
import os
import statistics
import subprocess
import sys


def run(program: str, flags: list[str]) -> dict[tuple[str, str], float]:
    """The figure of each case, by its name and unit."""
    os.sync()  # or this run's syncs wait for what the last one wrote
    done = subprocess.run([program, "--json", "--rounds", "1", *flags], capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"against: {program} failed:\n{done.stderr[-2000:]}")
    return {(c["case"], c["unit"]): c["ours"]["median"] for c in map(json.loads, done.stdout.splitlines())}


def knows_alone(program: str) -> bool:
    return "--alone" in subprocess.run([program, "--help"], capture_output=True, text=True, check=True).stdout


def report(case: str, unit: str, pairs: list[tuple[float, float]]) -> None:
    logs = [math.log(this / other) for this, other in pairs if this > 0 and other > 0]
    this, other = (statistics.median(side) for side in zip(*pairs, strict=True))
    if len(logs) < 2:
        print(f"{case}: {this:.6g} for {other:.6g} {unit}; too few pairs above zero for a ratio")
        return
    doubt = 2 * statistics.stdev(logs) / math.sqrt(len(logs))
    print(f"{case}: {math.exp(statistics.mean(logs)):.3f}x ± {doubt:.1%} ({this:.6g} for {other:.6g} {unit}, {len(logs)} pairs)")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", default="build/release", help="where this build's programs are (%(default)s)")
    parser.add_argument("other", help="where the other build's programs are")
    parser.add_argument("pairs", type=int)
    parser.add_argument("bench")
    parser.add_argument("flags", nargs=argparse.REMAINDER, help="for the bench")
    args = parser.parse_args()
    programs = [os.path.join(place, args.bench) for place in (args.bin, args.other)]
    for program in programs:
        if not os.access(program, os.X_OK):
            parser.error(f"{program} is not built")
    flags = args.flags + (["--alone"] if all(map(knows_alone, programs)) else [])
    cases = collections.defaultdict(list)
    for pair in range(args.pairs):
        figures = {side: run(programs[side], flags) for side in (pair % 2, 1 - pair % 2)}
        for case, figure in figures[0].items():
            if case in figures[1]:
                cases[case].append((figure, figures[1][case]))
    if not cases:
        sys.exit("against: the two have no case in common")
    for (name, unit), pairs in cases.items():
        report(name, unit, pairs)


if __name__ == "__main__":
    main()
