#!/usr/bin/python3
"""Runs large commands on linked keys, and prints the longest wait of another client's SET in both clusters.

Writes are not synced. With several directories of programs, it measures each in turn.
"""

import argparse

from commands import Server
from nodes import Node, run
from processes import Processes, await_

COMMANDS = ("copy s linked:a", "spop linked:a {i}", "copy s linked:b", "del linked:b")

PREPARED_KEYS = 100_000  # about half of what a prepared transaction can hold


def deliver(source: Server, puller: Server, mark: str) -> None:
    source.client.call("SADD", "linked:marks", mark)
    await_("the link", lambda: puller.client.call("SISMEMBER", "linked:marks", mark))


def measure(programs: str, size: int) -> None:
    with Processes("linked-commands") as processes:
        nodes = [Node(processes, name, programs=programs).start("--durability", "os") for name in ("source", "puller")]
        for node in nodes:
            run(f"{programs}/dabbawal", "merge", "set", node.resp, "linked:", "set")
            run(f"{programs}/dabbawal", "merge", "name", node.resp, node.name)
            run(f"{programs}/dabbawal", "merge", "set", node.resp, "linked:h", "home:source")
        run(f"{programs}/dabbawal", "link", "add", nodes[1].resp, "in", nodes[0].resp, "--prefix", "linked:")
        source, puller = (Server(node.resp, node.process.pid) for node in nodes)
        source.fill(size, {"s"})
        deliver(source, puller, "start")
        for server in (source, puller):
            server.probe.start()
        txn = source.client.call("DW.TOKEN")
        for command in (*COMMANDS, f"dw.prepare {txn} acceptrisk", f"dw.commit {txn} acceptrisk"):
            if command.startswith("dw.prepare"):
                source.client.pipeline("MULTI", ("MSET", *(word for i in range(PREPARED_KEYS) for word in (f"linked:h{i}", 1))))
            puller.await_quiet()
            puller.longest_wait.value = 0
            result = source.measure(command, size, runs=1)
            deliver(source, puller, command)
            puller.await_quiet()
            print(f"{programs}: {command:20.20} took {result.elapsed_ms:5.0f} ms; a SET waited {result.other_waited_ms:5.0f} ms, "
                  f"and {1000 * puller.longest_wait.value:5.0f} ms in the puller")
        for server in (source, puller):
            server.probe.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", nargs="+", help="the directory with dabbawal-primary")
    parser.add_argument("--size", type=int, default=200_000, help="members of the set; a multiple of 1,000")
    options = parser.parse_args()
    for programs in options.programs:
        measure(programs, options.size)


if __name__ == "__main__":
    main()
