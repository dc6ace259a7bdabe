"""Helpers for the tests in this folder. Each test takes SOURCE_DIR BUILD_DIR [TEST...]."""

import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Client, Node, Router, dabbawal, patiently, peers
from relays import Relay


class Raw(Client):
    """Checks the replies line by line."""

    def __init__(self, server):
        super().__init__(server.resp)

    def expect(self, *starts):
        for start in starts:
            line = self.file.readline().decode()
            assert line.startswith(start), (line, start)
        return self

    def skip_to(self, start):
        while not (line := self.file.readline().decode()).startswith(start):
            assert line, f"the connection ended before {start}"
        return self

    def expect_end(self):
        assert self.file.read() == b""


def relayed(processes):
    node = Node(processes, "n0")
    relay = Relay(node)
    node.start(f"--client-address={relay.address}")
    return node, relay, Router(processes, relay).start("--timeout=50s")


def new_cluster(processes, count, *flags, regions=None, name="n"):
    nodes = [Node(processes, f"{name}0")]
    nodes += [Node(processes, f"{name}{i}", nodes[0]) for i in range(1, count)]
    for i, node in enumerate(nodes):
        node.start(*flags, *(peers(*nodes) if count > 1 else ()), *([f"--region={regions[i]}"] if regions else []))
    nodes[0].await_followers(count - 1, counting=False)
    return nodes


def await_applied(primary, *followers):
    """A follower learns of a commit later than the client does, and applies it only then."""
    lsn = primary.status()["commit_lsn"]
    for follower in followers:
        follower.await_lsn("applied_lsn", lsn)


def switch_over(old, new, *flags):
    dabbawal("switchover", old.address, new.address, *patiently(new), *flags)


def promote_by_force(node):
    dabbawal("promote", node.address, "--force", *patiently(node))


def make_lag(primary, follower):
    """Freezes the follower, and skips until its lag overloads a primary whose target is at most 100 ms.

    The primary then admits one normal or bulk write at a time, and four for each target."""
    primary.await_probe()  # an earlier record that awaits the follower would hold up the async writes
    primary.call("SET", "lag", 0)
    follower.freeze()
    primary.pipeline("DW.MODE ASYNC", "SET lag 1")
    primary.pipeline("DW.MODE ASYNC", "SET lag 2")  # its admission starts to measure the lag of the first write
    clock.skip(0.7)
