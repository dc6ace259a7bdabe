"""Release 3a33994 follows this one and is then promoted: it must ignore what it does not know, and lose or double nothing.

usage: mixed_test.py SOURCE_DIR BUILD_DIR [OLD_BIN_DIR]      without OLD_BIN_DIR, that release is built from the project's history
"""

import subprocess
import sys

SOURCE, BUILD = sys.argv[1:3]
sys.path.insert(0, f"{SOURCE}/tests/support")
from old_release import build_release  # noqa: E402
from processes import HOST, Processes, await_, free_ports, http_ok  # noqa: E402


class Node:
    def __init__(self, processes, name):
        self.processes, self.name = processes, name
        self.listen, self.resp, self.http = free_ports(3)

    def start(self, programs, primary=None):
        role = ["follower", f"--primary={HOST}:{primary.listen}"] if primary else ["primary"]
        self.process = self.processes.run(
            self.name, f"{programs}/dabbawal-{role[0]}", *role[1:], f"--data={self.processes.dir}/{self.name}",
            f"--listen={HOST}:{self.listen}", f"--resp={HOST}:{self.resp}", f"--http={HOST}:{self.http}")
        await_(f"{self.name} to start", lambda: http_ok(self.http, "/healthz"))
        return self

    def kill(self):
        self.process.kill()
        self.process.wait()

    def ask(self, *lines):
        """Sends the commands on one connection, and returns the last line of the replies."""
        done = subprocess.run(["redis-cli", "-h", HOST, "-p", str(self.resp)], input="\n".join(lines) + "\n", capture_output=True,
                              text=True, timeout=60)
        return (done.stdout.strip().splitlines() or [""])[-1]

    def expect(self, start, *lines):
        said = self.ask(*lines)
        assert said.startswith(start) and (start or not said), f"{self.name}: {lines}: expected {start!r}, got {said!r}"

    def await_equal(self, other):
        await_("both nodes to hold the same data", lambda: self.ask("DW.CHECKSUM") == other.ask("DW.CHECKSUM") != "")


def tokens_and_reservations(processes, old):
    a = Node(processes, "a").start(BUILD)
    b = Node(processes, "b").start(old, a)
    paid, text, long, nothing, never, first, second, third = (a.ask("DW.TOKEN") for _ in range(8))
    a.expect("OK", "DW.UPGRADE FINISH")
    a.expect("70", "SET balance 100", f"DW.ONCE {paid} DECRBY balance 30")
    a.expect("before", "SET text before", f"DW.ONCE {text} GETSET text after")
    a.expect("x" * 200, f"SET long {'x' * 200}", f"DW.ONCE {long} GETDEL long")
    a.expect("0", f"DW.ONCE {nothing} DEL later", "SET later 1", f"DW.ONCE {nothing} DEL later")
    a.expect("", f"DW.OUTCOME {never}")
    a.expect("5", "SET seats 10", f"DW.RESERVE {first} seats 2 600000", f"DW.RESERVE {second} seats 3 600000")
    b.await_equal(a)
    b.expect("5", "GET seats")

    a.kill()
    b.expect("OK", "DW.PROMOTE FORCE")
    b.expect("70", f"DW.TOKEN {paid}", "DECRBY balance 30")
    b.expect("before", f"DW.TOKEN {text}", "GETSET text after")
    b.expect("DONE", f"DW.TOKEN {long}", "GETDEL long")
    b.expect("0", f"DW.TOKEN {nothing}", "DEL later")
    b.expect("CONFLICT", f"DW.TOKEN {never}", "SET never 1")
    b.expect("7", f"DW.CANCEL {first}", f"DW.CONFIRM {second}", "GET seats")
    b.expect("3", f"DW.RESERVE {third} seats 4 600000")
    again = b.ask("DW.TOKEN")
    b.expect("40", f"DW.TOKEN {again}", "DECRBY balance 30")

    b.kill()
    b.start(BUILD)
    b.expect("70", f"DW.ONCE {paid} DECRBY balance 30")
    b.expect("40", f"DW.ONCE {again} DECRBY balance 30")
    b.expect("x" * 200, f"DW.ONCE {long} GETDEL long")
    b.expect("7", f"DW.CANCEL {third}", "GET seats")
    b.expect("40", "GET balance")
    b.expect("1", "GET later")


with Processes("mixed") as running:
    old_programs = sys.argv[3] if len(sys.argv) > 3 else build_release(SOURCE, "3a33994", running.dir)
    if not old_programs:
        print("NO HISTORY in this copy: nodes of release 3a33994 were not tried")
        sys.exit(0)
    tokens_and_reservations(running, old_programs)
    subprocess.run([sys.executable, f"{SOURCE}/tests/clients/users_test.py", SOURCE, BUILD, f"--older-bin={old_programs}"], check=True)
