"""A node that can be started with the programs of any release."""

import json
import pathlib
import subprocess

from processes import HOST, await_, free_ports, http_ok


class Node:
    def __init__(self, processes, name, ports=None):
        self.processes, self.name = processes, name
        self.listen, self.resp, self.http = ports or free_ports(3)

    def start(self, programs, primary=None, *options):
        role = ["follower", f"--primary={HOST}:{primary.listen}"] if primary else ["primary"]
        self.process = self.processes.run(
            self.name, f"{programs}/dabbawal-{role[0]}", *role[1:], f"--data={self.processes.dir}/{self.name}",
            f"--listen={HOST}:{self.listen}", f"--resp={HOST}:{self.resp}", f"--http={HOST}:{self.http}", *options)
        await_(f"{self.name} to start", lambda: http_ok(self.http, "/healthz"))
        return self

    def kill(self):
        self.process.kill()
        self.process.wait()

    def stop(self):
        self.process.terminate()
        assert self.process.wait() == 0, f"{self.name} did not stop cleanly"

    def ask(self, *lines):
        """Returns the last line of the replies."""
        return (self.replies(*lines) or [""])[-1]

    def replies(self, *lines):
        """Sends the commands on one connection, and returns the lines of the replies."""
        done = subprocess.run(["redis-cli", "-h", HOST, "-p", str(self.resp)], input="\n".join(lines) + "\n", capture_output=True,
                              text=True, timeout=60)
        return done.stdout.strip().splitlines()

    def expect(self, start, *lines):
        said = self.ask(*lines)
        assert said.startswith(start) and (start or not said), f"{self.name}: {lines}: expected {start!r}, got {said!r}"

    def status(self):
        return json.loads(self.ask("DW.STATUS"))

    def files(self):
        """Returns the contents of the data directory, without the files that RocksDB rewrites whenever it opens a store."""
        paths = pathlib.Path(self.processes.dir, self.name).rglob("*")
        return {p: p.read_bytes() for p in paths if p.is_file() and (not p.parent.name.startswith("store") or p.suffix == ".sst")}

    def await_equal(self, other):
        await_("both nodes to hold the same data", lambda: self.ask("DW.CHECKSUM") == other.ask("DW.CHECKSUM") != "")
