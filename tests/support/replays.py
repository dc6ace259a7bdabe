"""Helpers for the tests of commands that copy old data into a cluster."""

import contextlib
import pathlib
import select
import socket
import socketserver
import threading

from nodes import HOST, dabbawal, patiently
from processes import await_


@contextlib.contextmanager
def relay_to(node, before, action, unknown=b""):
    """Yields an address for the node. The action runs when a client first sends `before`, and ends before the node gets that.

    The node seems to lack the command or option with which `unknown` ends, as an older release does."""
    first = threading.Lock()

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            with contextlib.suppress(ConnectionError), socket.create_connection((HOST, node.resp)) as server:
                while data := (ready := select.select([self.request, server], [], [])[0][0]).recv(1 << 16):
                    if before in data and first.acquire(blocking=False):
                        action()
                    (self.request if ready is server else server).sendall(data.replace(unknown, unknown and unknown[:-1] + b"_"))

    with socketserver.ThreadingTCPServer((HOST, 0), Relay) as relay:
        threading.Thread(target=relay.serve_forever).start()
        try:
            yield f"{HOST}:{relay.server_address[1]}"
        finally:
            relay.shutdown()


def diverge(old, new, write):
    """Returns the file with the writes that only the old primary had."""
    old.start("--node-id", 1)
    new.start("--node-id", 2, "--primary", old.listen).await_lsn("applied_lsn", old.set("shared", 1))
    new.stop()
    write(old)
    return fail_over(old.stop(), new)


def fail_over(old, new):
    """Both nodes must have stopped. Returns the old primary's diverged file."""
    dabbawal("promote", new.start().resp, "--force", *patiently(new))
    old.start("--node-id", 1, "--primary", new.listen, "--auto-rejoin")
    new.set("rejoined", 1)
    await_("the rejoin", lambda: old.ask("GET", "rejoined") == "1")
    return next(pathlib.Path(old.dir).glob("diverged/*.blocks"))


def replay_without_tokens(file, node):
    """A later erasure then need not wait a minute for the stored replies."""
    with relay_to(node, b"never sent", None, unknown=b"DW.ONCE") as address:
        return dabbawal("diverged", "replay", file, "--to", address)
