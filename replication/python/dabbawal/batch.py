"""Batches and idempotency tokens."""

from __future__ import annotations

import contextlib
import copy
from collections.abc import Iterator
from typing import Any

from . import _c, records
from ._calls import added, check, fetch
from ._marshal import I64, Data, Function, compiled, to_bytes
from .errors import Invalid, NoMemory

_ENDED = "this batch has ended with its with statement; begin a new one"


def make_token() -> bytes:
    """Returns a new 16-byte idempotency token."""
    return bytes(fetch(_c.dw_token_make))


def token_bytes(token: Data) -> bytes:
    data = to_bytes(token)
    if len(data) != 16:
        raise Invalid(f"a token has 16 bytes, not {len(data)}")
    return data


def bounds(least: int | None, most: int | None) -> dict[str, int]:
    return {"min": I64.least if least is None else least, "max": I64.most if most is None else most}


class Batch:
    """A list of writes that are applied atomically and in order, if all of its conditions hold.

    Use Engine.batch, or pass one to Engine.write or Engine.write_async. With an idempotency token, the write takes
    effect only once, even if it is sent several times.
    """

    lsn = 0  # set after the batch has been written
    added: tuple[int, ...] = ()  # set after the write: the counter values that the first 16 add() calls produced

    def __init__(self, token: Data | None = None) -> None:
        # Each is (key, value) for a put, (key, None) for a delete, or else (function, arguments).
        self._operations: list[tuple[Any, Any]] = []
        self._has_counters = False
        self._ended = False
        if token is not None:
            self._append(_c.dw_batch_token, token_bytes(token))

    def __copy__(self) -> Batch:
        return copy.deepcopy(self)

    def count(self) -> int:
        """Returns the number of writes and conditions."""
        operations = self._operations
        return len(operations) - bool(operations and operations[0][0] is _c.dw_batch_token)

    def _append(self, function: Function, first: Data, *rest: Any) -> None:
        if self._ended:
            raise Invalid(_ENDED)
        self._operations.append((function, (to_bytes(first), *rest)))

    def __setitem__(self, key: Data, value: Data) -> None:
        if self._ended:
            raise Invalid(_ENDED)
        self._operations.append((key if type(key) is bytes else to_bytes(key), value if type(value) is bytes else to_bytes(value)))

    def __delitem__(self, key: Data) -> None:
        if self._ended:
            raise Invalid(_ENDED)
        self._operations.append((to_bytes(key), None))

    def put_for(self, key: Data, value: Data, life_ms: int) -> None:
        """Sets a key that expires life_ms milliseconds after the commit."""
        self._append(_c.dw_batch_put_for, key, to_bytes(value), life_ms)

    def put_until(self, key: Data, value: Data, deadline_ms: int) -> None:
        """Sets a key that expires at a time in Unix milliseconds."""
        self._append(_c.dw_batch_put_until, key, to_bytes(value), deadline_ms)

    def add(self, key: Data, delta: int = 1, least: int | None = None, most: int | None = None) -> None:
        """Adds delta to a counter, like Engine.add."""
        self._append(_c.dw_batch_add, key, delta, bounds(least, most))
        self._has_counters = True

    def if_absent(self, key: Data) -> None:
        self._append(_c.dw_batch_if_absent, key)

    def if_present(self, key: Data) -> None:
        self._append(_c.dw_batch_if_present, key)

    def if_value(self, key: Data, value: Data) -> None:
        self._append(_c.dw_batch_if_value, key, to_bytes(value))

    def if_unchanged(self, key: Data, point: records.Point) -> None:
        """Requires that nobody has written the key since a point, which Engine.get_at and snapshots provide."""
        self._append(_c.dw_batch_if_unchanged, key, point)

    def _copy_to(self, raw: int) -> None:
        index = 0
        while index < len(self._operations):
            first, rest = self._operations[index]
            if isinstance(first, Function):
                rc, index = first(raw, *rest), index + 1
            elif compiled:
                rc, index = compiled.fill_batch(raw, self._operations, index)
            else:
                rc, index = _c.dw_batch_delete(raw, first) if rest is None else _c.dw_batch_put(raw, first, rest), index + 1
            check(rc)

    @contextlib.contextmanager
    def _native(self) -> Iterator[int]:
        raw = _c.dw_batch_create()
        if not raw:
            raise NoMemory("there is not enough memory for a batch")
        try:
            self._copy_to(raw)
            yield raw
        finally:
            _c.dw_batch_destroy(raw)

    def _written(self, lsn: int, counters: tuple[int, ...] | None = None) -> int:
        self.lsn = lsn
        if self._has_counters:
            self.added = added() if counters is None else counters
        return lsn
