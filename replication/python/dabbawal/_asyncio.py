"""Brings the results of writes to an asyncio event loop through a descriptor, and keeps writes in order while its queue is full."""

from __future__ import annotations

import collections
import itertools
import os
import weakref
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from . import _c, constants
from ._calls import added, check, error_for
from ._handles import Node
from ._relay import Relay
from .errors import Timeout, WouldBlock


@dataclass
class _Write:
    attempt: Callable[[Any, int], int]  # takes the callback and its argument
    future: Any
    results: _Results
    deadline: float = float("inf")


_RETRY_S = 0.002
# The writes that wait for room, by event loop and engine. A timer of the loop keeps each backlog alive.
_backlogs: weakref.WeakValueDictionary[Any, collections.deque[_Write]] = weakref.WeakValueDictionary()


def _settle(future: Any, error: Exception | None, result: object = None) -> None:
    if future.done():
        return
    if error:
        future.set_exception(error)
    else:
        future.set_result(result)


class _Results:
    """Settles the futures of one event loop. The loop's reader keeps this object alive until the loop is closed."""

    def __init__(self, loop: Any) -> None:
        self.relay = Relay()
        self.tags = itertools.count()
        self.accepted: dict[int, Any] = {}  # the future of each write that an engine has accepted, by tag
        loop.add_reader(self.relay.raw.fd, self._read)

    def _read(self) -> None:
        done = _c.dw_completion.ctype()
        while _c.dw_relay_next.raw(self.relay.raw, done) == constants.OK:
            if future := self.accepted.pop(done.tag, None):
                _settle(future, error_for(done.rc, done.lsn) if done.rc else None, (done.lsn, added()))


_results: weakref.WeakValueDictionary[int, _Results] = weakref.WeakValueDictionary()  # by the id() of the event loop
os.register_at_fork(after_in_child=_results.clear)  # the parent's relays deliver nothing in a child


def _offer(write: _Write) -> bool:
    """Returns False if the engine has no room for the write."""
    results = write.results
    tag = next(results.tags) % 2**32
    results.accepted[tag] = write.future
    try:
        check(write.attempt(results.relay.raw.commit, _c.dw_relay_tag.raw(results.relay.raw, tag)))
    except Exception as e:
        del results.accepted[tag]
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
    results = _results.get(id(loop)) or _results.setdefault(id(loop), _Results(loop))
    write = _Write(lambda callback, argument: attempt(options, callback, argument), loop.create_future(), results)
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
