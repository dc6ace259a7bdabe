"""Helpers for the tests in this folder. Each test takes SOURCE_DIR BUILD_DIR [TEST...]."""

import contextlib
import socket
import sys
import threading

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Client, Node, Router, dabbawal, patiently, peers
from processes import HOST, await_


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


class Relay:
    """Stands between the router and a node, and can lose the replies of a connection."""

    def __init__(self, node):
        self.node, self.word, self.muted = node, None, None
        self.listener = socket.create_server((HOST, 0))
        self.address = f"{HOST}:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            router = self.listener.accept()[0]
            with contextlib.suppress(OSError):
                node = socket.create_connection((HOST, self.node.resp))
                for ends in ((router, node), (node, router)):
                    threading.Thread(target=self.copy, args=ends, daemon=True).start()

    def copy(self, source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                self.look_for_word(source, data)
                if target is not self.muted:
                    target.sendall(self.rewrite(data, source, target))
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)

    def rewrite(self, data, _source, _target):
        """Returns the bytes to forward. A subclass can change them."""
        return data

    def look_for_word(self, source, data):
        if self.word and self.word in data:
            self.word, self.muted = None, source

    def mute_from(self, word):
        self.word, self.muted = word, None

    def cut(self):
        self.muted.shutdown(socket.SHUT_RDWR)


class DelayingRelay(Relay):
    """After delay(word), holds back the data with that word, and all that follows it on its connection, until resume().

    The replies of a muted connection are held back in the same way."""

    def __init__(self, node):
        self.delayed, self.held, self.resumed = None, None, threading.Event()
        self.delivers = self.continues = True
        super().__init__(node)

    def copy(self, source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                self.look_for_word(source, data)
                is_delayed = target is self.muted or (self.delayed and self.delayed in data)
                if is_delayed:
                    self.held = data
                    self.resumed.wait()
                if not is_delayed or self.delivers:
                    target.sendall(data)
                if is_delayed and not self.continues:
                    break
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)

    def delay(self, word):
        self.delayed = word

    def await_held(self):
        return await_("the delayed data", lambda: self.held)

    def resume(self):
        self.await_held()
        self.resumed.set()

    def end_connection(self, delivers):
        """Ends the connection. If `delivers` is true, the relay sends the held data first."""
        self.delivers, self.continues = delivers, False
        self.resume()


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
