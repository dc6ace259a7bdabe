"""Marker strings, the search for them, and helpers for erasures. The tests take SOURCE_DIR BUILD_DIR [SCENE...]."""

import contextlib
import ctypes
import json
import os
import pathlib
import random
import re
import select
import shutil
import string
import sys
import time
import uuid

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import dabbawal, tool
from processes import await_, eventually

ZSTD = ctypes.CDLL("libzstd.so.1")
ZSTD.ZSTD_findFrameCompressedSize.restype = ZSTD.ZSTD_decompress.restype = ctypes.c_ssize_t
ROOM = ctypes.create_string_buffer(8 << 20)
IN_DOUBT = re.compile(r"INDOUBT lsn=\d+ id=(\w+)")


class Markers(dict):
    """A random string for each name, so that a leak shows which feature it came from."""

    def __missing__(self, name):
        self[name] = "".join(random.Random(name).choices(string.ascii_letters + string.digits, k=20))
        return self[name]

    def find(self, *roots):
        """Returns the names that each file holds."""
        found = {}
        for path in (pathlib.Path(folder, name) for root in roots for folder, _, names in os.walk(root) for name in names):
            with contextlib.suppress(FileNotFoundError):  # a running node deletes files
                data = readable(path.read_bytes()) + str(path).encode() if path.is_file() else b""
                if names := {name for name, marker in self.items() if marker[4:-4].encode() in data}:
                    found[str(path)] = names
        return found


def readable(data):
    """Adds the content of all zstd frames. LZ4 leaves the first copy of a random string as it is, except at its ends."""
    parts = [data.rstrip(b"\0")]
    for magic in re.finditer(rb"\x28\xb5\x2f\xfd", parts[0]):
        rest = data[magic.start():magic.start() + len(ROOM)]
        size = ZSTD.ZSTD_findFrameCompressedSize(rest, ctypes.c_size_t(len(rest)))
        n = ZSTD.ZSTD_decompress(ROOM, ctypes.c_size_t(len(ROOM)), rest, ctypes.c_size_t(size)) if size > 0 else 0
        parts.append(ctypes.string_at(ROOM, max(n, 0)))
    return b"".join(parts)


def block_of(directory, lsn):
    """Returns the file and the offset. A background commit may come first in the block."""
    def find():
        blocks = re.findall(r"^(\S+):(\d+) block LSN (\d+)\.\.(\d+)", dabbawal("wal", "dump", directory), re.MULTILINE)
        return next((block[:2] for block in blocks if int(block[2]) <= lsn <= int(block[3])), None)

    name, offset = await_(f"the block of LSN {lsn}", find)
    return next(pathlib.Path(directory).glob(f"wal-*/{name}")), int(offset)


def token(age_s=0):
    """An erasure leaves the reply of a token alone until it is a minute old."""
    return str(uuid.UUID(int=int((clock.now() - age_s) * 1000) << 80 | 7 << 76 | 2 << 62 | random.getrandbits(62)))


def erase(node, *words):
    """Returns the id. The first erasure waits until all nodes have reported their features.

    An erasure is in doubt if a follower connects meanwhile. It continues then, so it must not be repeated."""
    done = eventually("the erasure", lambda: tool("erase", node.resp, *words, "--json"), lambda d: d.returncode == 0 or IN_DOUBT.search(d.stderr))
    return IN_DOUBT.search(done.stderr)[1] if done.returncode else json.loads(done.stdout)["id"]


def erase_in_doubt(node, how, key):
    """Lets the timeout expire after the node has logged the erasure, and returns the reply. The node needs a controlled clock."""
    def shows_key():
        return f'"{key}"' in dabbawal("wal", "dump", node.dir)

    assert shows_key()
    with node.connect() as client:
        client.call("DW.MODE", "DEFAULT", "TIMEOUT", 20000)
        if node.status()["mode"] == "semi-sync":  # the delete waits for the whole timeout, and the erasure is logged only after it
            clock.time_out_once_logged(node, client, ("DW.ERASE", how, key), timeout_s=20)
        else:
            client.send(("DW.ERASE", how, key))
        await_("the erasure in the log", lambda: not shows_key())
        clock.skip(20)
        while not select.select([client.socket], [], [], 0.1)[0]:  # in async mode, the wait begins only after a flush
            clock.skip(1)
        return client.raw().decode()


def erasures(node):
    return json.loads(node.call("DW.ERASE", "LIST"))


def await_complete(node, count=1):
    eventually("the erasures to complete", lambda: erasures(node), lambda e: [r["state"] for r in e] == ["complete"] * count)


def await_reason(node, text):
    eventually(f"a wait for {text}", lambda: erasures(node), lambda e: text in e[0]["waiting_for"])


def archive_a_write(node):
    return node.await_archived(node.set("tick", 1))


def report(node, erasure, *words):
    return json.loads(dabbawal("erasure", "status", node.resp, erasure, "--json", *words))


def start_named(*nodes):
    """Starts those that do not run yet, and gives each cluster its node's name."""
    for node in nodes:
        dabbawal("merge", "name", (node if node.is_running() else node.start()).resp, node.name)


def deliver(source, *pullers, prefix=""):
    """Returns once the pullers have the source's earlier writes."""
    key = f"{prefix}tick:{time.monotonic_ns()}"
    source.set(key, 1)
    await_("the links", lambda: all(puller.call("EXISTS", key) for puller in pullers))


@contextlib.contextmanager
def in_contact(seller, *others, prefix=""):
    """For a sale that needs the stock of the others. The scene needs a controlled clock.

    A sale waits for 2 seconds at most, and only for clusters that have confirmed the seller's writes in time."""
    with clock.slowed(10):
        for _ in range(3):  # the progress follows the writes
            deliver(seller, *others, prefix=prefix)
            for other in others:
                deliver(other, seller, prefix=prefix)
            clock.skip(0.1)
        yield


def declare(replacement, *others):
    """Makes the others accept a cluster that was restored, copied or rebuilt. Returns that cluster."""
    status = replacement.call("DW.MERGE", "STATUS")
    for node in others:
        node.call("DW.MERGE", "REPLACE", *(status[status.index(field) + 1] for field in ("name", "incarnation")))
    return replacement


def pull(node, source):
    """Adds a link with the source's name, and returns once it has connected. The source replaces any earlier cluster of that name."""
    status = source.call("DW.MERGE", "STATUS")
    if "incarnation" in status:
        node.ask("DW.MERGE", "REPLACE", source.name, status[status.index("incarnation") + 1])
    dabbawal("link", "add", node.resp, source.name, source.resp)
    deliver(source, node)


def pass_tolerance():
    """A cluster knows another one's time only to within the delay of a message. The scene needs a controlled clock."""
    clock.advance(1)


def archive_flags(node):
    return "--archive", f"file://{node.processes.dir}/archive", "--archive-interval", "50ms"


def await_record(erasure, archive="archive"):
    """Returns its path. The reply to an erasure that is in doubt does not wait for it."""
    return await_("the record", lambda: next(pathlib.Path(archive).glob(f"*/erasures/{erasure}"), None))


def copy_and_restart(node):
    """The copy has the keys `other` and `customer`."""
    node.set("other", "stays")
    node.set("customer", Markers()["customer"])
    shutil.copytree(node.stop().dir, "copy")
    return node.start()


def go_back_to_the_copy(node):
    shutil.rmtree(node.stop().dir)
    shutil.copytree("copy", node.dir)
    return node


def fill(node):
    """Takes the log beyond the LSNs that a copy reaches."""
    for i in range(30):
        node.set("filler", i)
