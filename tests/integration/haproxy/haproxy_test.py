"""Tests docs/examples/haproxy.cfg, with only its ports changed, in front of three nodes that use etcd.

Writes must reach the primary and reads a follower. Both must resume after the primary is stopped and after it is killed, and a
dead node must not delay any client.

usage: haproxy_test.py SOURCE_DIR BUILD_DIR
"""

import signal
import socket
import sys
import time

SOURCE, BUILD = sys.argv[1:3]
sys.path.insert(0, f"{SOURCE}/tests/support")
from balanced import Balanced  # noqa: E402
from processes import HOST, PATIENCE_S, await_  # noqa: E402

ATTEMPT_S = 2.5  # HAProxy's own retries at a dead node would take three seconds


class Test(Balanced):
    def ask(self, port, words):
        """The first line of the answer on a connection of its own; "" if there is none."""
        start = time.monotonic()
        try:
            with socket.create_connection((HOST, port), PATIENCE_S) as s:
                s.sendall(words.encode() + b"\r\n")
                answer = s.makefile("rb").readline().decode().strip()
        except OSError:
            answer = ""
        took = time.monotonic() - start
        assert took < ATTEMPT_S, f"{words}: a client was held for {took:.1f} s"
        return answer

    def change(self, sig):
        old = self.settled()
        old["process"].send_signal(sig)
        start = time.monotonic()
        await_("a write by the next primary",
               lambda: self.ask(self.writes, f"SET k {sig}") == "+OK" and self.primary() not in (None, old))
        print(f"{signal.Signals(sig).name}: written again by the next primary after {time.monotonic() - start:.2f} s")
        old["process"].wait(PATIENCE_S)
        self.start_node(old)

    def play(self):
        self.start()
        self.start_haproxy()
        await_("a write", lambda: self.ask(self.writes, "SET k 1") == "+OK")
        await_("a follower for reads", lambda: self.ask(self.reads, "SET k 2").startswith("-READONLY"))
        self.change(signal.SIGTERM)
        self.change(signal.SIGKILL)
        await_("a read", lambda: self.ask(self.reads, "GET k").startswith("$"))


with Test("haproxy", SOURCE, BUILD) as test:
    test.play()
