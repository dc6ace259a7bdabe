"""Connects the engine's commit callback to an asyncio event loop."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Callable
from typing import Any

from . import _c
from ._calls import added, check, error_for
from .errors import Timeout, WouldBlock

_RETRY_S = 0.002
_tickets = itertools.count(1)
_waiting: dict[int, Any] = {}  # the future of each accepted write


def _settle(future: Any, error: Exception | None, result: tuple[int, tuple[int, ...]]) -> None:
    if future.cancelled():
        return
    if error:
        future.set_exception(error)
    else:
        future.set_result(result)


@_c.dw_write_try.parameters[-2].ctype
def _committed(ticket: int, rc: int, lsn: int) -> None:
    future = _waiting.pop(ticket)
    with contextlib.suppress(RuntimeError):  # the loop is closed, so nobody waits for the result
        future.get_loop().call_soon_threadsafe(_settle, future, error_for(rc, lsn) if rc else None, (lsn, added()))


async def submit(attempt: Callable[[Any, int], int], timeout_ms: int) -> tuple[int, tuple[int, ...]]:
    """Repeats attempt(callback, argument) while the write queue is full. Returns the LSN and the counter values."""
    import asyncio  # it takes longer to import than this whole package

    loop = asyncio.get_running_loop()
    end = loop.time() + timeout_ms / 1000
    while True:
        ticket = next(_tickets)
        future = _waiting[ticket] = loop.create_future()
        try:
            check(attempt(_committed, ticket))
        except WouldBlock as e:
            del _waiting[ticket]
            if loop.time() >= end:
                raise Timeout(f"the write was not accepted within {timeout_ms} ms, and nothing was written: {e}") from None
        except Exception:
            _waiting.pop(ticket, None)
            raise
        else:
            result: tuple[int, tuple[int, ...]] = await future
            return result
        await asyncio.sleep(_RETRY_S)
