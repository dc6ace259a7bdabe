"""The patterns that many calls of the C API share: errors, outputs, lists and options."""

from __future__ import annotations

import ctypes
import inspect
import threading
from collections.abc import Callable
from typing import Any, TypeVar

from . import _c, constants
from ._marshal import Function, decode
from .errors import _KINDS, Conflict, Error, Invalid

T = TypeVar("T")


def text_at(address: int) -> str:
    return decode(ctypes.string_at(address))


def added() -> tuple[int, ...]:
    """Returns the counter values of this thread's last write."""
    values = (ctypes.c_int64 * constants.MAX_ADDED)()
    return tuple(values[: _c.dw_added(values, len(values))])


def error_for(rc: int, lsn: int = 0) -> Error:
    """Describes the call that has just failed on this thread."""
    error = _KINDS.get(rc, Error)(text_at(_c.dw_last_error()) or text_at(_c.dw_rc_name(rc)))
    error.code, error.lsn, error.in_doubt = rc, lsn, lsn != 0
    if isinstance(error, Conflict):
        index = _c.dw_failed_condition()
        error.failed_condition, error.added = None if index == 2**32 - 1 else index, added()
        error.reads_changed = bool(_c.dw_reads_changed())
    return error


def check(rc: int, lsn: int = 0) -> None:
    if rc:
        raise error_for(rc, lsn)


def check_change(rc: int) -> None:
    """Checks the code of a change whose function returns no LSN."""
    if rc:
        lsn = ctypes.c_uint64()
        in_doubt = bool(_c.dw_last_in_doubt(lsn))
        error = error_for(rc, lsn.value)
        error.in_doubt = in_doubt or rc == constants.CLOSED  # released programs expect this after every Closed
        raise error


def write(function: Function, *arguments: Any) -> int:
    """Calls a function whose last parameter gets the LSN."""
    lsn = ctypes.c_uint64()
    check(function(*arguments, lsn), lsn.value)
    return lsn.value


def fetch(function: Function, *arguments: Any) -> Any:
    """Calls a function whose last parameter gets the result."""
    kind = function.output()
    result = kind.ctype()
    check(function(*arguments, result))
    return take(result) if kind is _c.dw_value else kind.from_c(result)


def fetch_list(function: Function, *arguments: Any) -> list[Any]:
    """Calls a function whose last parameters get an array, its capacity and the count."""
    kind, count = function.output(-3), ctypes.c_size_t(8)
    while True:
        array = (kind.ctype * count.value)()
        check(function(*arguments, array, len(array), count))
        if count.value <= len(array):
            return [kind.from_c(element) for element in array[: count.value]]


def take(value: Any) -> bytes:
    """Copies and releases a dw_value."""
    try:
        return bytes(_c.dw_value.from_c(value))
    finally:
        _c.dw_value_release.raw(value)


def read_options(how: dict[str, Any]) -> dict[str, Any] | None:
    """Selects the consistency level that a bound implies, even a bound of 0, and refuses a level that contradicts it."""
    if not how:
        return None
    bounds = {"max_staleness_ms": constants.BOUNDED, "min_lsn": constants.SESSION}
    given = [name for name in bounds if how.get(name)] or [name for name in bounds if name in how]
    level = how.get("consistency", bounds[given[0]] if given else constants.EVENTUAL)
    for name in given:
        if how[name] and level not in (bounds[name], constants.STRONG, constants.SETTLED):
            raise Invalid(f"{name} belongs to another consistency level; give only one bound, and omit consistency")
    return {**how, "consistency": level}


def has_run(result: T) -> T:
    """Checks the result of the program's function. The body of a coroutine or generator function has not run yet."""
    if inspect.iscoroutine(result) or inspect.isasyncgen(result) or (inspect.isgenerator(result) and result.__name__ != "<genexpr>"):
        raise TypeError("the function returned a coroutine or a generator instead of doing its work; use neither async def nor yield")
    return result


def in_thread(work: Callable[[threading.Event], T]) -> T:
    """Runs a call that has callbacks on another thread, and sets the event if this thread is interrupted.

    On the main thread, Python would raise KeyboardInterrupt in a callback, where ctypes discards it.
    """
    interrupted = threading.Event()
    if threading.current_thread() is not threading.main_thread() or not threading.main_thread().is_alive():
        return work(interrupted)
    results: list[T] = []
    errors: list[BaseException] = []
    running = threading.Lock()  # not an Event, whose own lock stays held if KeyboardInterrupt arrives inside wait()
    running.acquire()

    def run() -> None:
        try:
            results.append(work(interrupted))
        except BaseException as e:
            errors.append(e)
        running.release()

    def wait() -> None:
        while not (results or errors):
            running.acquire(timeout=0.1)  # a signal that another thread receives does not end this wait

    thread = threading.Thread(target=run, name="dabbawal")
    try:
        thread.start()
        wait()
    finally:
        interrupted.set()
        if thread.ident:
            wait()
    if errors:
        raise errors.pop()
    return results[0]


def with_progress(call: Callable[[Callable[[int, int, int], bool]], int], progress: Callable[[int, int, int], object] | None) -> None:
    """Runs a backup or a restore. Ctrl-C or an exception in `progress` ends it, and is raised here."""

    def work(interrupted: threading.Event) -> None:
        errors: list[BaseException] = []

        def report(done_bytes: int, total_bytes: int, left_ms: int) -> bool:
            try:
                if progress:
                    progress(done_bytes, total_bytes, left_ms)
            except BaseException as e:
                errors.append(e)
            return bool(errors) or interrupted.is_set()

        rc = call(report)
        if errors:
            raise errors[0]
        check(rc)

    in_thread(work)
