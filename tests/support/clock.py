"""A wall clock that a scene can advance, for all programs that it starts. Their monotonic clocks keep the real time."""

import contextlib
import os
import pathlib
import struct
import time
from unittest import mock

from nodes import preloaded
from scenes import BUILD


def _ahead_s():
    path = os.environ.get("DW_CLOCK")
    return struct.unpack("q", pathlib.Path(path).read_bytes())[0] if path else 0


@contextlib.contextmanager
def controlled():
    """Use it as a scene's decorator."""
    path = pathlib.Path("clock").resolve()
    path.write_bytes(struct.pack("q", 0))
    with mock.patch.dict(os.environ, DW_CLOCK=str(path), **preloaded(f"{BUILD}/tests/libdwclock.so")):
        yield


def advance(seconds):
    step = struct.pack("q", _ahead_s() + seconds)
    with open(os.environ["DW_CLOCK"], "r+b") as file:
        file.write(step)


def now():
    return time.time() + _ahead_s()
