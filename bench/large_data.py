#!/usr/bin/python3
"""Loads an encrypted primary with each amount of data, and compares the time and the memory of what operators do.

The keys arrive in ascending order, and half of each value is random. $TMPDIR needs twice the largest amount as free space.
"""

import argparse
import contextlib
import os
import pathlib
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests/support"))
from nodes import Node, dabbawal, use_programs  # noqa: E402
from processes import Processes  # noqa: E402

BATCH = 1000


def key_of(number: int) -> bytes:
    return b"order:%010d" % number


def load(node: Node, keys: int, value_bytes: int) -> None:
    half = value_bytes // 2
    command = b"*3\r\n$3\r\nSET\r\n$16\r\n%%s\r\n$%d\r\n%%s%s\r\n" % (value_bytes, b"x" * (value_bytes - half))
    with node.connect(timeout_s=600) as client:
        for first in range(0, keys, BATCH):
            noise = os.urandom(BATCH * half)
            client.socket.sendall(b"".join(command % (key_of(first + i), noise[i * half:(i + 1) * half]) for i in range(BATCH)))
            if (replies := client.file.read(5 * BATCH)) != b"+OK\r\n" * BATCH:
                sys.exit(f"a write was refused: {replies.replace(b'+OK', b'').strip()[:200]!r}")


def wait_until(node: Node, is_done: Callable[[], object]) -> None:
    """It has no time limit, because these waits grow with the data."""
    while not is_done():
        if not node.is_running():
            sys.exit(f"{node.name} has exited: {node.log()[-2000:]}")
        time.sleep(0.02)


def peak_mib(node: Node) -> float:
    lines = pathlib.Path(f"/proc/{node.process.pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmHWM:")) / 1024


def run_tool(*words: object) -> float:
    """Returns the tool's peak memory in MiB."""
    process = subprocess.Popen(["dabbawal", *map(str, words)], stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode:
        sys.exit(f"dabbawal {words[0]} has failed")
    return usage.ru_maxrss / 1024


def measure(gigabytes: float, value_bytes: int, memory: str, cache: str) -> dict[str, tuple[float, float]]:
    """Returns the seconds of each operation, and the peak MiB of the process that needed most."""
    results: dict[str, tuple[float, float]] = {}
    keys = max(1, round(gigabytes * 1e9 / value_bytes / BATCH)) * BATCH

    @contextlib.contextmanager
    def timed(name: str, *nodes: Node) -> Iterator[list[float]]:
        """The block can add the peaks of other processes to the list."""
        for node in nodes:
            if node.is_running():
                pathlib.Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")  # resets the peak
        began, peaks = time.monotonic(), [0.0]
        yield peaks
        results[name] = time.monotonic() - began, max(*peaks, *map(peak_mib, nodes))
        print(f"{gigabytes:g} GB: {name}: {results[name][0]:.2f} s, {results[name][1]:.0f} MiB", file=sys.stderr, flush=True)

    def check_data(node: Node) -> None:
        if [node.call("STRLEN", key_of(number)) for number in (1, keys // 2, keys - 1)] != [value_bytes] * 3:
            sys.exit(f"{node.name} lacks keys")

    with Processes("large-data") as processes:
        key_file, archive = f"{processes.dir}/master.key", f"{processes.dir}/archive"
        dabbawal("keys", "init", key_file)
        flags = ("--memory", memory, "--block-cache", cache, "--key-file", key_file)
        primary, restored = Node(processes, "primary").start(*flags), Node(processes, "restored")
        follower = Node(processes, "follower", follows=primary)
        with timed("Load", primary):
            load(primary, keys, value_bytes)
        primary.kill()
        with timed("Restart after `kill -9`", primary):
            primary.start().set("restarted", 1)
        with timed("Backup", primary) as peaks:
            peaks.append(run_tool("backup", f"file://{archive}", "--from", primary.resp, "--key-file", key_file))
        with timed("Restore", restored) as peaks:
            peaks.append(run_tool("restore", f"file://{archive}", restored.dir, "--key-file", key_file))
            check_data(restored.start(*flags))
        shutil.rmtree(restored.kill().dir)
        shutil.rmtree(archive)
        with timed("Erasure of one key", primary):
            run_tool("erase", primary.resp, key_of(0).decode(), "--wait")
        with timed("Key rotation", primary):
            old_key = primary.status()["encryption_key"]
            run_tool("keys", "rotate", primary.resp, "--data")
            wait_until(primary, lambda: (now := primary.status())["encryption_key"] != old_key and now["encryption_state"] == "complete")
        with timed("New follower", primary, follower):
            lsn = primary.set("followed", 1)
            follower.start(*flags)
            wait_until(follower, lambda: follower.status()["applied_lsn"] >= lsn)
        primary.await_followers(1, counting=False)
        primary.kill()
        with timed("Promotion", follower):
            dabbawal("promote", follower.resp, "--force")
            follower.set("promoted", 1)
        check_data(follower)
    return results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("gigabytes", nargs="*", type=float, default=[3, 30], help="of values (3 and 30)")
    parser.add_argument("--bin", default="build/release", help="where the programs are (%(default)s)")
    parser.add_argument("--value-bytes", type=int, default=4000, help="(%(default)s)")
    parser.add_argument("--memory", default="512MiB", help="of each node (%(default)s)")
    parser.add_argument("--cache", default="8MiB", help="of each node; small, so that every amount fills it (%(default)s)")
    options = parser.parse_args()
    use_programs(options.bin)
    columns = [measure(gigabytes, options.value_bytes, options.memory, options.cache) for gigabytes in options.gigabytes]
    print(f"| Operation | {' | '.join(f'{gigabytes:g} GB' for gigabytes in options.gigabytes)} |\n{'|---' * (len(columns) + 1)}|")
    for name in columns[0]:
        print(f"| {name} | {' | '.join(f'{column[name][0]:.3g} s, {column[name][1]:.0f} MiB' for column in columns)} |")


if __name__ == "__main__":
    main()
