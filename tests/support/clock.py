"""Clocks that a scene controls, for all programs that it starts. preload/clock.h says which calls follow them.

    @clock.controlled()
    def a_scene(node):
        node.start().set("k", "v", "EX", 1)  # the first TTL upgrades the data format, which needs a running clock
        with clock.stopped():
            ...            # no timer expires, however long this takes
            clock.skip(2)  # now those of up to 2 seconds do

The script itself, etcd and other Go programs keep the real time.
"""

import contextlib
import os
import pathlib
import struct
import time
from unittest import mock

from nodes import preloaded
from scenes import BUILD

# The layout of struct shared in preload/clock.c.
SETTING, SETTINGS = struct.Struct("4q"), 256
CURRENT_AT = SETTING.size * SETTINGS


def _present():
    """Returns the number of the current setting, and its fields moved to the present."""
    data = pathlib.Path(os.environ["DW_CLOCK"]).read_bytes()
    real_ns, mono_ns, wall_minus_mono_ns, slowdown = SETTING.unpack_from(data, SETTING.size * data[CURRENT_AT])
    now_ns = time.monotonic_ns()
    return data[CURRENT_AT], now_ns, mono_ns + ((now_ns - real_ns) // slowdown if slowdown else 0), wall_minus_mono_ns, slowdown


def _change(mono_s=0, wall_s=0, slowdown=None):
    """Returns the former slowdown."""
    number, real_ns, mono_ns, wall_minus_mono_ns, former = _present()
    number = (number + 1) % SETTINGS
    setting = SETTING.pack(real_ns, mono_ns + round(mono_s * 1e9), wall_minus_mono_ns + round(wall_s * 1e9), former if slowdown is None else slowdown)
    with open(os.environ["DW_CLOCK"], "r+b") as file:
        os.pwrite(file.fileno(), setting, SETTING.size * number)
        os.pwrite(file.fileno(), bytes([number]), CURRENT_AT)
    return former


@contextlib.contextmanager
def controlled():
    """Use it as a scene's decorator."""
    path, now_ns = pathlib.Path("clock").resolve(), time.monotonic_ns()
    path.write_bytes(SETTING.pack(now_ns, now_ns, time.time_ns() - now_ns, 1).ljust(CURRENT_AT + 8, b"\0"))
    with mock.patch.dict(os.environ, DW_CLOCK=str(path), **preloaded(f"{BUILD}/tests/libdwclock.so")):
        yield


@contextlib.contextmanager
def slowed(factor=30):
    """For a step that needs short timers to expire, but not long ones: each timer takes `factor` times as long."""
    began = time.monotonic()
    former = _change(slowdown=factor)
    if former:  # a program may have read the faster clock during the change, and its time never goes back
        skip((time.monotonic() - began) / former)
    try:
        yield
    finally:
        _change(slowdown=former)


def stopped():
    """No timer expires meanwhile, not even a heartbeat."""
    return slowed(0)


def skip(seconds):
    """Moves all clocks forward at once. Stopped clocks stay stopped."""
    _change(mono_s=seconds)


def advance(seconds):
    """Moves only the wall clock, as an administrator does."""
    _change(wall_s=seconds)


def now():
    """Returns the programs' wall clock, in seconds."""
    if "DW_CLOCK" not in os.environ:
        return time.time()
    _, _, mono_ns, wall_minus_mono_ns, _ = _present()
    return (mono_ns + wall_minus_mono_ns) / 1e9


def time_out_once_logged(node, client, *commands, timeout_s):
    """Sends a write that cannot commit, and lets its timeout expire after the node has logged it. The caller reads the replies."""
    with stopped():
        lsn = node.status()["written_lsn"]
        client.send(*commands)
        node.await_lsn("written_lsn", lsn + 1)
        skip(timeout_s)


def await_region(node, region, in_sync, timeout_s):
    """Skips the region timeout in steps, until the node reports the region as in sync or as out of sync.

    A returning region starts over if a write waits for half of the timeout, so its followers must keep up with the steps.
    It skips at most twice the timeout and then only waits, because a node that stalls meanwhile must not lose its lease."""
    steps_left, awaited_lsn = 16, 0

    def reached(status):
        nonlocal steps_left, awaited_lsn
        if any(r["name"] == region and r["in_sync"] == in_sync for r in status["regions"]["list"]):
            return True
        keeps_up = all(f["received_lsn"] >= awaited_lsn for f in status.get("followers", ()) if f["region"] == region)
        if steps_left and (keeps_up or not in_sync):
            steps_left, awaited_lsn = steps_left - 1, status["written_lsn"]
            skip(timeout_s / 8)
        return False

    node.await_status(f"{region} {'in' if in_sync else 'out of'} sync", reached)
