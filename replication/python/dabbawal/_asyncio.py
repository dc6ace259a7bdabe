"""Connects the engine's commit callback to an asyncio event loop, and keeps writes in order while its queue is full."""

from __future__ import annotations

import collections
import contextlib
import itertools
import weakref
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from . import _c
from ._calls import added, check, error_for
from ._handles import Node
from .errors import Timeout, WouldBlock


@dataclass
class _Write:
    attempt: Callable[[Any, int], int]  # takes the callback and its argument
    future: Any
    deadline: float = float("inf")


_RETRY_S = 0.002
_tickets = itertools.count(1)
_accepted: dict[int, Any] = {}  # the future of each write that an engine has accepted
# The writes that wait for room, by event loop and engine. A timer of the loop keeps each backlog alive.
_backlogs: weakref.WeakValueDictionary[Any, collections.deque[_Write]] = weakref.WeakValueDictionary()


def _settle(future: Any, error: Exception | None, result: object = None) -> None:
    if future.done():
        return
    if error:
        future.set_exception(error)
    else:
        future.set_result(result)


@_c.dw_write_try.parameters[-2].ctype
def _committed(ticket: int, rc: int, lsn: int) -> None:
    with contextlib.suppress(KeyError, RuntimeError):  # the task was interrupted or its loop is closed, so nobody waits
        future = _accepted.pop(ticket)
        future.get_loop().call_soon_threadsafe(_settle, future, error_for(rc, lsn) if rc else None, (lsn, added()))


def _offer(write: _Write) -> bool:
    """Returns False if the engine has no room for the write."""
    ticket = next(_tickets)
    _accepted[ticket] = write.future
    try:
        check(write.attempt(_committed, ticket))
    except Exception as e:
        _accepted.pop(ticket, None)
        if isinstance(e, WouldBlock):
            return False
        _settle(write.future, e)
    return True


def _retry(loop: Any, backlog: collections.deque[_Write]) -> None:
    try:
        while backlog:
            write = backlog.popleft()
            if not write.future.done() and not _offer(write):  # a task that has ended has freed its batch
                backlog.appendleft(write)
                break
        now = loop.time()
        for write in backlog:
            if now >= write.deadline and not write.future.done():
                _settle(write.future, Timeout("nothing was written, because the write queue had no room before the timeout"))
    finally:
        if backlog:
            loop.call_later(_RETRY_S, _retry, loop, backlog)


async def submit(node: Node, how: dict[str, int], attempt: Callable[[Any, Any, int], int]) -> tuple[int, tuple[int, ...]]:
    """Calls attempt(options, callback, argument) until the engine accepts it. Returns the LSN and the counter values."""
    import asyncio  # it takes longer to import than this whole package

    loop, options = asyncio.get_running_loop(), node._write_options(how)
    write = _Write(lambda callback, ticket: attempt(options, callback, ticket), loop.create_future())
    try:
        backlog = _backlogs.get((loop, node))
        if backlog or not _offer(write):
            write.deadline = loop.time() + (how.get("timeout_ms") or node._ack_timeout_ms()) / 1000
            if not backlog:
                backlog = _backlogs[loop, node] = collections.deque()
                loop.call_later(_RETRY_S, _retry, loop, backlog)
            backlog.append(write)
        result: tuple[int, tuple[int, ...]] = await write.future
        return result
    finally:
        write.future.cancel()
