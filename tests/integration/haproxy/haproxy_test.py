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
from nodes import Client, await_primary, await_settled
from processes import await_
from scenes import SOURCE


class Test(Balanced):
    def ask(self, port, words):
        """Returns the reply on a new connection, or None."""
        with contextlib.suppress(OSError), Client(port) as client:
            return client.ask(*words.split())
        return None

    def reach_dead_node(self, node):
        """Holds HAProxy in the state before its check has failed. Its retries would delay a client by three seconds."""
        server, errors = f"primary/db{node.name[1:]}", self.counted("econ", "wretr", "wredis")
        self.tell_haproxy(f"disable health {server}")

        def has_failed():
            self.tell_haproxy(f"set server {server} health up")
            self.ask(self.writes, "PING")  # the connections go to this node and to the primary in turn
            return self.counted("econ", "wretr", "wredis") > errors

        await_("a connection to the dead node", has_failed)
        assert self.counted("wretr", "wredis") == 0, "HAProxy has held a client while it tried a dead node again"
        self.tell_haproxy(f"enable health {server}")

    def change(self, sig):
        old = await_settled(self.nodes)
        old.process.send_signal(sig)
        start = time.monotonic()
        await_("a write by the next primary",
               lambda: self.ask(self.writes, f"SET k {sig}") == "OK" and await_primary(self.nodes) is not old)
        print(f"{signal.Signals(sig).name}: written again by the next primary after {time.monotonic() - start:.2f} s")
        old.wait()
        self.reach_dead_node(old)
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
