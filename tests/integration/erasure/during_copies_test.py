"""Tests an erasure that arrives while a command copies old data back.   usage: during_copies_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import contextlib
import pathlib
import select
import shutil
import socket
import socketserver
import sys
import threading

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from markers import await_complete, erase
from nodes import HOST, dabbawal
from processes import await_
from scenes import play, says

KEYS = 600  # more than a command writes at once


@contextlib.contextmanager
def erasing_relay(node):
    """Yields an address for the node. The erasure comes after the first keys were checked, and before they are written."""
    first = threading.Lock()

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection((HOST, node.resp)) as server:
                while data := (ready := select.select([self.request, server], [], [])[0][0]).recv(1 << 16):
                    if b"PEXPIRETIME" in data and first.acquire(blocking=False):
                        erase(node, "--prefix", "customer:")
                        await_complete(node)
                    (self.request if ready is server else server).sendall(data)

    with socketserver.ThreadingTCPServer((HOST, 0), Relay) as relay:
        threading.Thread(target=relay.serve_forever).start()
        try:
            yield f"{HOST}:{relay.server_address[1]}"
        finally:
            relay.shutdown()


def write_keys(node):
    node.pipeline(*(command for i in range(KEYS) for command in (("SET", f"customer:{i}", "old"), ("INCRBY", f"other:{i}", i + 1))))


def assert_outcome(node, said):
    says(said, "Repeat that erasure")
    assert 0 < len(node.call("KEYS", "customer:*")) < KEYS / 2
    assert node.call("MGET", *(f"other:{i}" for i in range(KEYS))) == [str(i + 1) for i in range(KEYS)]


def a_replay_stops_writing_erased_keys(old, new):
    """The erasure also rewrites the file."""
    old.start("--node-id", 1)
    new.start("--node-id", 2, "--primary", old.listen).await_lsn("applied_lsn", old.set("shared", 1))
    new.stop()
    write_keys(old)
    old.stop()
    dabbawal("promote", new.start().resp, "--force")
    old.start("--node-id", 1, "--primary", new.listen, "--auto-rejoin")
    new.set("rejoined", 1)
    await_("the rejoin", lambda: old.ask("GET", "rejoined") == "1")
    with erasing_relay(new) as address:
        said = dabbawal("diverged", "replay", next(pathlib.Path(old.dir).glob("diverged/*.blocks")), "--to", address, code=None)
    assert_outcome(new, said)


def a_restore_of_keys_stops_writing_erased_keys(node):
    write_keys(node.start())
    shutil.copytree(node.stop().dir, "copy")
    node.start().call("FLUSHALL")
    with erasing_relay(node) as address:
        said = dabbawal("restore", "copy", "--keys", "", "--into", address, code=1)
    assert_outcome(node, said)


play(a_replay_stops_writing_erased_keys, a_restore_of_keys_stops_writing_erased_keys)
