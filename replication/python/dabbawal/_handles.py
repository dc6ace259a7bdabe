"""The lifetimes of C objects. No object is freed during a call that uses it, and no call uses one that is freed.

Each thread holds its own lock of an engine during a call, so calls never wait for each other. close() marks the engine
as closed and then passes through all of these locks. Unlike a counter, a lock in a with statement is also released if
KeyboardInterrupt arrives at the wrong moment.
"""

from __future__ import annotations

import atexit
import collections
import contextlib
import ctypes
import os
import threading
import traceback
import warnings
import weakref
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from . import _c
from ._calls import check, check_change, fetch, fetch_list, in_thread, write
from ._marshal import Function, compiled
from ._relay import CallbackThread, Relay
from .errors import Closed, Error, Invalid

N = TypeVar("N", bound="Node")
C = TypeVar("C", bound="Child")

# How long close() lets the calls of other threads run before it ends them.
_GRACE_S = 0.5
_open_nodes: weakref.WeakValueDictionary[int, Node] = weakref.WeakValueDictionary()  # by id()


def _no_fast_get(key: object, default: object) -> Any:
    return NotImplemented


class _Owner:
    def __reduce__(self) -> Any:
        raise TypeError(f"{type(self).__name__} owns a C object, so it cannot be copied or pickled")


class Node(_Owner):
    """Owns a dw_engine."""

    _raw: int | None = None

    def __init__(self) -> None:
        self._closed = False
        self._pid = os.getpid()
        self._inherited = False
        self._locks: dict[int, Any] = collections.defaultdict(threading.RLock)
        self._closing = threading.RLock()
        self._callback_threads: set[int] = set()
        self._relays: list[Relay] = []  # of the callbacks that C may call until the engine is closed
        self._resolver: Relay | None = None
        self._changing = threading.Lock()  # held while the options or the resolver change
        self._reader: Any = None
        self._fast_get: Callable[[Any, Any], Any] = _no_fast_get

    @contextlib.contextmanager
    def _opening(self) -> Iterator[None]:
        """Python raises a signal's exception after the C call has returned, so the engine may be open by then."""
        try:
            yield
        except BaseException:
            self.close()
            raise

    def _adopt(self, function: Function, *arguments: Any) -> None:
        raw = ctypes.c_void_p()
        with self._closing:  # the constructor may run on another thread, and be interrupted at any time
            if self._closed:
                return
            try:
                check(function(*arguments, raw))
            finally:
                self._raw = raw.value
            _open_nodes[id(self)] = self
            if compiled:
                self._reader = compiled.Reader(self._raw)
                self._fast_get = self._reader.get

    def _guard(self) -> Any:
        """Returns the lock that this thread must hold while it uses _handle or one of the engine's objects."""
        thread = threading.get_ident()
        if self._inherited:
            raise Invalid("this engine was opened before fork() and can be used only in the parent process")
        if thread in self._callback_threads:
            raise Invalid("a callback must not call its engine; pass the event to another thread, for example through a queue")
        return self._locks[thread]

    @property
    def _handle(self) -> int:
        if self._closed or not self._raw:
            raise Closed("this engine is closed")
        return self._raw

    def _callback(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Wraps a callback that would deadlock if it called the engine."""
        threads = self._callback_threads  # a reference to self would delay the closing of a dropped engine

        def call(*arguments: Any) -> Any:
            threads.add(threading.get_ident())
            try:
                return function(*arguments)
            finally:
                threads.discard(threading.get_ident())

        return call

    def _relay(self, **functions: Callable[..., Any]) -> Relay:
        self._relays.append(relay := Relay(**functions))
        return relay

    def _ack_timeout_ms(self) -> int:
        raise NotImplementedError

    def _write_options(self, how: dict[str, Any] | None) -> dict[str, Any] | None:
        return how or None

    def _call(self, function: Function, *arguments: Any) -> Any:
        with self._guard():
            return function(self._handle, *arguments)

    def _do(self, function: Function, *arguments: Any) -> None:
        check(self._call(function, *arguments))

    def _change(self, function: Function, *arguments: Any) -> None:
        """Makes a change whose function returns no LSN."""
        check_change(self._call(function, *arguments))

    def _change_with(self, function: Function, how: dict[str, Any] | None, *arguments: Any) -> None:
        self._change(function, self._write_options(how), *arguments)

    def _write(self, function: Function, how: dict[str, Any], *arguments: Any) -> int:
        with self._guard():
            return write(function, self._handle, self._write_options(how), *arguments)

    def _fetch(self, function: Function, *arguments: Any) -> Any:
        with self._guard():
            return fetch(function, self._handle, *arguments)

    def _list(self, function: Function, *arguments: Any) -> list[Any]:
        with self._guard():
            return fetch_list(function, self._handle, *arguments)

    def _visit(self, function: Function, *arguments: Any) -> list[Any]:
        """Calls a function that passes each result to a callback."""
        results: list[Any] = []
        self._guard()
        in_thread(lambda _: self._do(function, *arguments, results.append, None))
        return results

    def __enter__(self: N) -> N:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def closed(self) -> bool:
        return self._closed

    def close(self) -> None:
        """Closes the engine. Any thread may call it, also more than once; calls of other threads end or raise Closed.

        If a signal handler calls it while its own thread is in a call, it returns at once, and another thread finishes
        the work. In a forked child it does nothing.
        """
        if self._inherited:
            return
        own_lock = self._guard()
        self._closed, self._fast_get = True, _no_fast_get
        if own_lock._is_owned():
            threading.Thread(target=self.close, name="dabbawal").start()
            return
        with self._closing, own_lock:
            try:
                if self._raw:
                    self._close_engine()
            finally:
                if not self._raw:  # a relay is closed when it is dropped
                    self._relays, self._resolver = [], None

    def _close_engine(self) -> None:
        for lock in list(self._locks.values()):
            if not lock.acquire(timeout=_GRACE_S):
                _c.dw_stop(self._raw)
                lock.acquire()
            lock.release()
        if self._reader:
            self._reader.stop()
        raw, self._raw = self._raw, None
        try:
            check(_c.dw_close(raw))
        finally:
            _open_nodes.pop(id(self), None)

    def __del__(self) -> None:
        if not self._raw or self._closed or self._pid != os.getpid():
            return
        try:
            warnings.warn(f"unclosed {self!r}; call close() or use a with statement", ResourceWarning, stacklevel=2, source=self)
        finally:
            if isinstance(threading.current_thread(), CallbackThread):  # dw_close would wait for this very callback
                threading.Thread(target=self.close, name="dabbawal", daemon=False).start()
            else:
                self.close()


def _nodes() -> list[Node]:
    return [node for reference in _open_nodes.valuerefs() if (node := reference()) is not None]


class _CloseAtExit:
    """Closes the open engines after all exit handlers, including those that were registered before this import.

    atexit releases the handlers' arguments after it has run the last handler. Daemon threads are still running then, so
    their calls can end and the last callbacks are delivered.
    """

    def __del__(self) -> None:
        for node in _nodes():
            try:
                node.close()
            except Error:
                traceback.print_exc()


atexit.register(lambda _: None, _CloseAtExit())


def _after_fork() -> None:
    for node in _nodes():
        node._inherited, node._fast_get = True, _no_fast_get
    _open_nodes.clear()


os.register_at_fork(after_in_child=_after_fork)


class Child(_Owner):
    """Owns an object that comes from an engine. Threads that share it take turns."""

    _destroy: Function
    _raw: int | None = None

    def __init__(self, node: Node, create: Callable[[Any], int], lock: Any = None) -> None:
        """create(output) makes the C object. __del__ releases it even if a signal's exception ends this call."""
        self._node, self._ended = node, False
        self._lock: Any = lock or threading.RLock()
        raw = ctypes.c_void_p()
        try:
            check(create(raw))
        finally:
            self._raw = raw.value

    @property
    def _handle(self) -> int:
        """Use it within `with self._node._guard(), self._lock`."""
        if self._node._closed:
            raise Closed(f"the engine of this {type(self).__name__.lower()} is closed")
        if self._ended or not self._raw:
            raise Invalid(f"this {type(self).__name__.lower()} has ended")
        return self._raw

    def _call(self, function: Function, *arguments: Any) -> Any:
        with self._node._guard(), self._lock:
            return function(self._handle, *arguments)

    def _fetch(self, function: Function, *arguments: Any) -> Any:
        with self._node._guard(), self._lock:
            return fetch(function, self._handle, *arguments)

    def __enter__(self: C) -> C:
        return self

    def __exit__(self, *_: Any) -> None:
        self.close()

    def close(self) -> None:
        """Releases the object. Any thread may call it, also more than once, and also after the engine was closed."""
        self._ended = True
        # A signal handler or the garbage collector may have interrupted a call. __del__ then releases the object.
        if self._node._pid == os.getpid() and not self._lock._is_owned():
            with self._lock:
                self.__del__()

    def __del__(self) -> None:
        raw, self._raw = self._raw, None
        if raw:
            self._destroy.raw(raw)
