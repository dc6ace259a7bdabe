"""Consistent views of the data: cursors, snapshots and transactions."""

from __future__ import annotations

import ctypes
from collections.abc import Callable, Iterator
from typing import Any, TypeVar, overload

from . import _asyncio, _c, constants, records
from ._calls import check, write
from ._handles import Child
from ._marshal import Data, Function, compiled, to_bytes
from ._options import WriteOption
from .batch import Batch, token_bytes
from .errors import Invalid, NotFound, WrongType
from .operations import Operations, Queries, Result, take_result

T = TypeVar("T")
Record = tuple[bytes, bytes]
Records = Iterator[Record]

_READ_AHEAD = 512  # the most records that a scan takes from C at once


def key_range(start: Data | None, end: Data | None) -> dict[str, Data]:
    return {name: to_bytes(key) for name, key in (("from_", start), ("to", end)) if key is not None}


class Cursor(Child):
    """Moves through the keys of one snapshot in byte order. Each move returns (key, value), or None at the end."""

    _destroy = _c.dw_iter_destroy

    def _move(self, function: Callable[..., None], *arguments: Any) -> Record | None:
        with self._node._guard(), self._lock:
            raw, size = self._handle, ctypes.c_size_t()
            function(raw, *arguments)
            if not _c.dw_iter_valid.raw(raw):
                check(_c.dw_iter_status(raw))
                return None
            key = ctypes.string_at(_c.dw_iter_key.raw(raw, size), size.value)
            return key, ctypes.string_at(_c.dw_iter_value.raw(raw, size), size.value)

    def _move_many(self, reverse: bool, limit: int) -> list[Record]:
        """Moves up to `limit` times, and returns the records. There are none only at the end."""
        if not compiled:
            record = self.prev() if reverse else self.next()
            return [record] if record else []
        with self._node._guard(), self._lock:
            found: list[Record] = compiled.scan(self._handle, reverse, limit)
            if not found:
                check(_c.dw_iter_status(self._handle))
            return found

    def first(self) -> Record | None:
        return self._move(_c.dw_iter_seek_first)

    def last(self) -> Record | None:
        return self._move(_c.dw_iter_seek_last)

    def seek(self, key: Data) -> Record | None:
        """Moves to the first key that is not less than `key`."""
        return self._move(_c.dw_iter_seek, key)

    def next(self) -> Record | None:
        return self._move(_c.dw_iter_next.raw)

    def prev(self) -> Record | None:
        return self._move(_c.dw_iter_prev.raw)

    def show_collections(self, show: bool = True) -> None:
        """Also visits the keys of hashes, sets and other collections. Their values are empty."""
        self._call(_c.dw_iter_show_collections, show)

    def deadline(self) -> int | None:
        """Returns the current key's expiry time in Unix milliseconds, or None if it does not expire."""
        return int(self._call(_c.dw_iter_deadline)) or None

    def type(self) -> constants.Type:
        """Returns the current key's type, such as TYPE_HASH."""
        return constants.Type(self._call(_c.dw_iter_type))

    def point(self) -> records.Point:
        return _point(self._call(_c.dw_iter_point))


def _point(point: Any) -> records.Point:
    return records.Point(point.epoch, point.lsn)


def walk(create: Callable[[], Cursor], reverse: bool, read_ahead: int = _READ_AHEAD) -> Records:
    """The parts grow from one record, so a loop that ends early reads at most twice as many as it uses."""
    with create() as cursor:
        first = cursor.last() if reverse else cursor.first()
        part, limit = [first] if first else [], 1
        while part:
            yield from part
            part, limit = cursor._move_many(reverse, limit), min(2 * limit, read_ahead)


def exists(get: Callable[[Data], Any], key: Data) -> bool:
    try:
        return get(key) is not None
    except WrongType:
        return True


class _View(Child, Queries):
    _get: Function
    _iterate: Function
    _run: Function
    _read_ahead = _READ_AHEAD

    def _query(self, how: dict[str, Any], kind: int, key: Data, **members: Any) -> Result:
        if how:
            raise TypeError(f"{', '.join(how)} applies to a whole {type(self).__name__.lower()}, not to one of its operations")
        return take_result(lambda out: check(self._call(self._run, {"kind": kind, "key": key, **members}, out)))

    @overload
    def get(self, key: Data, default: None = None) -> bytes | None: ...
    @overload
    def get(self, key: Data, default: T) -> bytes | T: ...
    def get(self, key: Data, default: Any = None) -> Any:
        try:
            return self._fetch(self._get, key)
        except NotFound:
            return default

    def __getitem__(self, key: Data) -> bytes:
        value: bytes | None = self.get(key)
        if value is None:
            raise NotFound(key)
        return value

    def __contains__(self, key: Data) -> bool:
        return exists(self.get, key)

    def __iter__(self) -> Iterator[bytes]:
        return (key for key, _ in self.range())

    def cursor(self, start: Data | None = None, end: Data | None = None) -> Cursor:
        return Cursor(self._node, lambda out: self._call(self._iterate, key_range(start, end), out), self._lock)

    def range(self, start: Data | None = None, end: Data | None = None, *, reverse: bool = False) -> Records:
        """Iterates over a key range, like Engine.range."""
        keys = key_range(start, end)  # the caller may change its buffers before the iteration begins
        return walk(lambda: self.cursor(keys.get("from_"), keys.get("to")), reverse, self._read_ahead)


class Snapshot(_View):
    """The data at one LSN. Close it soon, because the engine keeps all data that a snapshot can see."""

    _destroy, _get, _iterate, _run = _c.dw_snapshot_destroy, _c.dw_snapshot_get, _c.dw_snapshot_iter, _c.dw_snapshot_query

    def lsn(self) -> int:
        return int(self._call(_c.dw_snapshot_lsn))

    def point(self) -> records.Point:
        return _point(self._call(_c.dw_snapshot_point))


class Transaction(_View, Operations):
    """Reads from one snapshot and sees its own writes. Its commit raises Conflict if others have changed what it read.

    A with statement commits it, unless the body raises an exception or has already ended the transaction.
    """

    _destroy, _get, _iterate, _run = _c.dw_txn_destroy, _c.dw_txn_get, _c.dw_txn_iter, _c.dw_txn_operate
    _read_ahead = 1  # each key that the iterator passes can cause a conflict
    _broken = False
    lsn = 0  # set after the commit

    def __setitem__(self, key: Data, value: Data) -> None:
        check(self._call(_c.dw_txn_put, key, value))

    def __delitem__(self, key: Data) -> None:
        check(self._call(_c.dw_txn_delete, key))

    def _operate(self, how: dict[str, Any], token: Data | None, kind: int, key: Data, **members: Any) -> Result:
        return self._query(how if token is None else {**how, "token": token}, kind, key, **members)

    def include(self, batch: Batch) -> None:
        """Adds a batch's writes, conditions and token to the commit. The transaction's reads do not see its counters."""
        with self._node._guard(), self._lock:
            raw = _c.dw_txn_batch(self._handle)
            try:
                batch._copy_to(raw)
            except BaseException:
                self._broken = True
                raise

    def _end(self, function: Function, how: dict[str, int] | None, *arguments: Any) -> int:
        try:
            with self._node._guard(), self._lock:
                self.lsn = write(function, self._handle, self._node._write_options(how), *arguments)
                return self.lsn
        finally:
            self.close()

    @property
    def _handle(self) -> int:
        if self._broken:
            raise Invalid("this transaction cannot continue, because it includes only part of a batch; begin a new one")
        return super()._handle

    def commit(self, **how: WriteOption) -> int:
        """Commits and ends the transaction, also if that fails. Returns the LSN, or 0 if it wrote nothing."""
        return self._end(_c.dw_txn_commit, how)

    def prepare(self, txn_id: Data, *, accept_risk: bool = False, how: dict[str, int] | None = None, **options: Any) -> int:
        """Prepares a two-phase commit, and ends the transaction. Prepare on the decider first. The options are those of dw_prepare_options."""
        options = {"flags": constants.PREPARED_ACCEPT_RISK if accept_risk else 0, **options}
        return self._end(_c.dw_txn_prepare, how, token_bytes(txn_id), options)

    async def commit_async(self, **how: WriteOption) -> int:
        """Like commit, but it does not block the event loop."""
        try:
            self.lsn, _ = await _asyncio.submit(self._node, how, lambda *arguments: self._call(_c.dw_txn_commit_try, *arguments))
            return self.lsn
        finally:
            self.close()

    def __exit__(self, failed: Any = None, *_: Any) -> None:
        if not failed and not self._ended:
            self.commit()
        self.close()
