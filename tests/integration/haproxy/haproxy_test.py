"""Tests docs/examples/haproxy.cfg, with only its ports changed, in front of three nodes that use etcd.

Writes must reach the primary and reads a follower. Both must resume after the primary is stopped and after it is killed, and a
dead node must not delay any client.

usage: haproxy_test.py SOURCE_DIR BUILD_DIR
"""

import contextlib
import signal
import sys
import time

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from balanced import Balanced
from nodes import Client, attempt, await_primary, await_settled
from processes import await_
from scenes import SOURCE

ATTEMPT_S = 2.5  # HAProxy's own retries at a dead node would take three seconds


class Test(Balanced):
    def ask(self, port, words):
        """Returns the reply on a new connection, or None. Only the way to a node is timed, because a write may wait for the disk."""
        start = time.monotonic()
        with contextlib.suppress(OSError), Client(port) as client:
            attempt(client.call, "PING")
            took = time.monotonic() - start
            assert took < ATTEMPT_S, f"{words}: a client was held for {took:.1f} s"
            return client.ask(*words.split())
        return None

    def change(self, sig):
        old = await_settled(self.nodes)
        old.process.send_signal(sig)
        start = time.monotonic()
        await_("a write by the next primary",
               lambda: self.ask(self.writes, f"SET k {sig}") == "OK" and await_primary(self.nodes) is not old)
        print(f"{signal.Signals(sig).name}: written again by the next primary after {time.monotonic() - start:.2f} s")
        old.wait()
        old.start()

    def play(self):
        self.start()
        self.start_haproxy()
        await_("a write", lambda: self.ask(self.writes, "SET k 1") == "OK")
        await_("a follower for reads", lambda: str(self.ask(self.reads, "SET k 2")).startswith("READONLY"))
        self.change(signal.SIGTERM)
        self.change(signal.SIGKILL)
        await_("a read", lambda: str(self.ask(self.reads, "GET k")).isdigit())


with Test("haproxy", SOURCE) as test:
    test.play()
