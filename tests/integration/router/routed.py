"""Helpers for the tests in this folder. Each test takes SOURCE_DIR BUILD_DIR [TEST...]."""

import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Client, Node, dabbawal, peers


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


def new_cluster(processes, count, *flags, regions=None, name="n"):
    nodes = [Node(processes, f"{name}0")]
    nodes += [Node(processes, f"{name}{i}", nodes[0]) for i in range(1, count)]
    for i, node in enumerate(nodes):
        node.start(*flags, *(peers(*nodes) if count > 1 else ()), *([f"--region={regions[i]}"] if regions else []))
    nodes[0].await_followers(count - 1, counting=False)
    return nodes


def switch_over(old, new):
    dabbawal("switchover", old.address, new.address)
