"""Brings the engine's callbacks to Python's own threads, through a descriptor (dabbawal_relay.h).

An engine thread must never enter the interpreter. It would create a thread state without holding the GIL, and a child
that is forked at that moment hangs.
"""

from __future__ import annotations

import ctypes
import os
import select
import signal
import threading
import weakref
from collections.abc import Callable
from typing import Any

from . import _c, constants
from ._calls import check

_FAULTS = {signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV}


class CallbackThread(threading.Thread):
    """Serves a relay until it is closed. It must not refer to the Relay object, which could then never be collected."""

    def __init__(self, raw: Any, targets: Any) -> None:
        super().__init__(name="dabbawal-callbacks", daemon=True)
        self._raw, self._targets = raw, targets  # the code of the targets must outlive their calls
        self._fd = os.dup(raw.fd)

    def run(self) -> None:
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals() - _FAULTS)  # signals are for the program's threads
        poller, unused = select.poll(), _c.dw_completion.ctype()
        poller.register(self._fd, select.POLLIN)
        while _c.dw_relay_next.raw(self._raw, unused) != constants.CLOSED:
            poller.poll()
        os.close(self._fd)


def _weakly(relay: weakref.ref[Relay], name: str) -> Callable[..., Any]:
    """The function may refer to its engine, which must still be closed when the program drops both."""

    def call(*arguments: Any) -> Any:
        if alive := relay():
            return alive.functions[name](*arguments)
        return False if name == "may_follow" else constants.NOT_FOUND

    return call


class Relay:
    """Takes functions under the names of dw_callbacks. There is a thread for each, so a slow one delays no other."""

    def __init__(self, **functions: Callable[..., Any]) -> None:
        self.raw, self.functions = _c.dw_relay.ctype(), functions
        self._close = _c.dw_relay_close.raw  # the module may be gone when __del__ runs
        self._targets = _c.dw_callbacks.to_c({name: _weakly(weakref.ref(self), name) for name in functions})
        check(_c.dw_relay_open(self._targets, self.raw))
        self.arg = self.raw.callbacks.arg
        for _ in functions:
            CallbackThread(self.raw, self._targets).start()

    def address(self, name: str) -> int | None:
        """Returns the C function that the engine must call, with `arg`, to reach the function of this name."""
        return ctypes.cast(getattr(self.raw.callbacks, name), ctypes.c_void_p).value

    def close(self) -> None:
        if hasattr(self, "_close"):  # the constructor may have failed
            self._close(self.raw)

    __del__ = close
