#!/usr/bin/python3
"""Measures the CPU time of a write in the stages that only one thread can run, and calculates the ceiling of one primary.

50 clients send synced commands for 200,000 keys, with 64 in flight each. It needs perf and redis-benchmark.
"""

import argparse
import array
import collections
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests/support"))
from nodes import Node, preloaded  # noqa: E402
from processes import HOST, Processes  # noqa: E402

VALUE = "v" * 100
COMMANDS = {"SET": ("SET", "key:__rand_int__", VALUE), "INCR": ("INCR", "counter:__rand_int__"),
            "HSET": ("HSET", "hash:__rand_int__", "field", VALUE)}
KEYS = 200_000
# A sample belongs to the stage whose function is on its stack.
STAGES = {"log_step": "log leader", "apply_step": "apply leader", "pipeline_deliver_once": "callbacks", "front_run": "flush"}
MUTEX = "busiest mutex"
MUTEX_SLOTS = 4096  # as in preload/mutex_time.c


def load(node: Node, command: str, requests: int) -> list[str]:
    return ["redis-benchmark", "-h", HOST, "-p", str(node.resp), "-c", "50", "-P", "64", "-r", str(KEYS), "-n", str(requests), "-q",
            *COMMANDS[command]]


def start(processes: Processes, programs: str, command: str, env: dict[str, str]) -> Node:
    primary = Node(processes, "primary", programs=programs, env=env).start()
    Node(processes, "follower", follows=primary, programs=programs).start()
    primary.await_followers(1, counting=False)
    subprocess.run(load(primary, command, 3 * KEYS), check=True, capture_output=True)
    return primary


def stage_times_ns(programs: str, command: str, requests: int) -> collections.Counter[str]:
    """The kernel's time counts for the stage that has called it. Time in which a sync waits does not count."""
    times: collections.Counter[str] = collections.Counter()
    with Processes("ceiling") as processes:
        primary, samples = start(processes, programs, command, {}), f"{processes.dir}/perf.data"
        subprocess.run(["perf", "record", "-e", "cpu-clock", "-c", "1000000", "--call-graph", "dwarf,32768", "-o", samples,
                        "-p", str(primary.process.pid), "--", *load(primary, command, requests)], check=True, capture_output=True)
        stacks = subprocess.run(["perf", "script", "-i", samples, "-F", "ip,sym", "--no-inline"], check=True, capture_output=True, text=True)
    for stack in stacks.stdout.strip().split("\n\n"):
        functions = {line.split()[-1].partition(".")[0] for line in stack.splitlines() if line.strip()}
        times.update({stage: 1_000_000 for function, stage in STAGES.items() if function in functions}, total=1_000_000)
    return times


def mutex_time_ns(programs: str, command: str, requests: int) -> int:
    with Processes("ceiling") as processes:
        table = pathlib.Path(processes.dir, "mutex-times")
        table.write_bytes(bytes(8 * MUTEX_SLOTS))
        primary = start(processes, programs, command, {**preloaded(f"{programs}/libbench_mutex_time.so"), "MUTEX_TIME_FILE": str(table)})
        before = array.array("q", table.read_bytes())
        subprocess.run(load(primary, command, requests), check=True, capture_output=True)
        return max(end - begin for begin, end in zip(before, array.array("q", table.read_bytes()), strict=True))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", default="build/release", help="where the daemons are (%(default)s)")
    parser.add_argument("--requests", type=int, default=2_000_000, help="writes in each measurement (%(default)s)")
    parser.add_argument("--only", choices=COMMANDS)
    options = parser.parse_args()
    programs, columns = str(pathlib.Path(options.bin).resolve()), [*STAGES.values(), MUTEX]
    print(f"| µs per write | {' | '.join(columns)} | all threads | ceiling, million writes/s |\n{'|---' * (len(columns) + 3)}|")
    for command in [options.only] if options.only else COMMANDS:
        times = stage_times_ns(programs, command, options.requests)
        times[MUTEX] = mutex_time_ns(programs, command, options.requests)
        if missing := [column for column in columns if not times[column]]:
            sys.exit(f"no time was found for {missing}: use more requests, and programs with symbols")
        each = [times[column] / options.requests / 1000 for column in (*columns, "total")]
        print(f"| `{command}` | {' | '.join(f'{us:.2f}' for us in each)} | {1 / max(each[:-1]):.1f} |", flush=True)


if __name__ == "__main__":
    main()
