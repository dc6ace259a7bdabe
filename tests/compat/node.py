"""A node that can be started with the programs of any release."""

import pathlib

from nodes import Node, attempt
from processes import await_


def lines_of(reply):
    """Returns a reply as the lines that redis-cli prints for it."""
    if isinstance(reply, list):
        return [line for item in reply for line in lines_of(item)]
    return ("" if reply is None else str(reply)).splitlines() or [""]


class ReleaseNode(Node):
    def __init__(self, processes, name, ports=None):
        super().__init__(processes, name, ports=ports, defaults={"--peer-timeout": 60000})  # in a form that every release accepts

    def run(self, programs, primary=None, *flags):
        self.programs, self.follows, self.flags = programs, primary, flags
        return self.start()

    def replies(self, *lines):
        """Sends the commands on one connection, and returns the lines of the replies."""
        with self.connect() as client:
            return lines_of([client.ask(*line.split()) for line in lines])

    def last(self, *lines):
        return self.replies(*lines)[-1]

    def expect(self, start, *lines):
        said = self.last(*lines)
        assert said.startswith(start) and (start or not said), f"{self.name}: {lines}: expected {start!r}, got {said!r}"

    def files(self):
        """Returns the contents of the data directory, without the files that RocksDB rewrites whenever it opens a store."""
        paths = pathlib.Path(self.dir).rglob("*")
        return {p: p.read_bytes() for p in paths if p.is_file() and (not p.parent.name.startswith("store") or p.suffix == ".sst")}

    def await_equal(self, other):
        await_("both nodes to hold the same data", lambda: attempt(lambda: self.call("DW.CHECKSUM") == other.call("DW.CHECKSUM")))
