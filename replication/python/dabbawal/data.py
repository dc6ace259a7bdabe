"""The methods of Engine that read and write keys."""

from __future__ import annotations

import contextlib
import ctypes
import itertools
import random
import time
from collections.abc import Callable, ItemsView, Iterable, Iterator, Mapping, MutableMapping, ValuesView
from typing import Any, TypeVar, cast, overload

from . import _asyncio, _c, constants, records
from ._calls import check, has_run, read_options, take
from ._handles import Node
from ._marshal import Data, Function, compiled, to_bytes, to_list
from ._options import ReadOption, WriteOption
from .batch import Batch, bounds, token_bytes
from .errors import Conflict, NotFound, WrongType
from .operations import Name, Operations, Result, take_result
from .views import Cursor, Records, Snapshot, Transaction, exists, key_range, walk

T = TypeVar("T")
_MISSING: Any = object()
_NONE: Any = None  # a default that is not a valid value
_jitter = random.Random()  # the program may have seeded the shared generator


class _Items(ItemsView[bytes, bytes]):
    _mapping: Store

    def __iter__(self) -> Records:
        return self._mapping.range()


class _Values(ValuesView[bytes]):
    _mapping: Store

    def __iter__(self) -> Iterator[bytes]:
        return (value for _, value in self._mapping.range())

    def __contains__(self, value: object) -> bool:
        return any(value == other for other in self)


class Store(Node, Operations, MutableMapping[Any, Any]):
    """`how` stands for the fields of dw_write_options or dw_read_options. A write returns its log sequence number (LSN)."""

    # ---- writing

    def put(self, key: Data, value: Data, **how: WriteOption) -> int:
        return self._write(_c.dw_put, how, key, value)

    def put_for(self, key: Data, value: Data, life_ms: int, **how: WriteOption) -> int:
        """Like put, but the key expires after life_ms milliseconds."""
        return self._write(_c.dw_put_for, how, key, value, life_ms)

    def delete(self, key: Data, **how: WriteOption) -> int:
        """Deletes a key. Deleting a missing key is not an error."""
        return self._write(_c.dw_delete, how, key)

    def write(self, batch: Batch, **how: WriteOption) -> int:
        with batch._native() as raw:
            return batch._written(self._write(_c.dw_write, how, raw))

    @contextlib.contextmanager
    def batch(self, token: Data | None = None, **how: WriteOption) -> Iterator[Batch]:
        """Yields a Batch and writes it when the with statement ends. If the body raises an exception, nothing is written."""
        batch = Batch(token)
        try:
            yield batch
        finally:
            batch._ended = True
        self.write(batch, **how)

    async def write_async(self, batch: Batch, **how: WriteOption) -> int:
        """Like write, but it does not block the event loop. Cancelling the task does not undo a write that was accepted."""
        with batch._native() as raw:
            result = await _asyncio.submit(self, how, lambda options, *callback: self._call(_c.dw_write_try, options, raw, *callback))
            return batch._written(*result)

    async def put_async(self, key: Data, value: Data, **how: WriteOption) -> int:
        batch = Batch()
        batch[key] = value
        return await self.write_async(batch, **how)

    async def delete_async(self, key: Data, **how: WriteOption) -> int:
        batch = Batch()
        del batch[key]
        return await self.write_async(batch, **how)

    def wait(self, lsn: int, **how: WriteOption) -> None:
        """Waits until the write with this LSN is committed and has been applied on this node."""
        rc = self._call(_c.dw_wait, lsn, self._write_options(how))
        check(rc, 0 if rc in (constants.NOT_FOUND, constants.INVALID) else lsn)

    def drain(self, timeout_ms: int) -> None:
        """Waits until all writes that were accepted so far have a result."""
        self._do(_c.dw_drain, timeout_ms)

    def sync(self) -> int:
        """Syncs the writes that were made with durability=OS, and returns the last LSN that is on disk."""
        return int(self._fetch(_c.dw_sync))

    # ---- counters, reservations and tokens

    def add(self, key: Data, delta: int = 1, least: int | None = None, most: int | None = None, **how: WriteOption) -> int:
        """Adds delta to a counter, which is stored as decimal text, and returns the new value.

        Raises Conflict if the new value would be less than `least` or greater than `most`.
        """
        value = ctypes.c_int64()
        self._write(_c.dw_add, how, key, delta, bounds(least, most), value)
        return value.value

    def reserve(self, reservation: Data, key: Data, amount: int, hold_ms: int, **how: WriteOption) -> int:
        """Subtracts amount from a counter. The amount is returned after hold_ms milliseconds unless confirm is called first.

        `reservation` is a new token that identifies the reservation. reserve, confirm and cancel are safe to retry.
        """
        return self._write(_c.dw_reserve, how, token_bytes(reservation), key, amount, hold_ms)

    def confirm(self, reservation: Data, **how: WriteOption) -> int:
        return self._write(_c.dw_confirm, how, token_bytes(reservation))

    def cancel(self, reservation: Data, **how: WriteOption) -> int:
        return self._write(_c.dw_cancel, how, token_bytes(reservation))

    def outcome(self, token: Data, **how: WriteOption) -> int | None:
        """Returns the LSN of the write with this token, or None if that write did not happen and never will."""
        try:
            return self._write(_c.dw_outcome, how, token_bytes(token))
        except NotFound:
            return None

    # ---- reading

    @overload  # type: ignore[override]
    def get(self, key: Data, default: None = None, **how: ReadOption) -> bytes | None: ...
    @overload
    def get(self, key: Data, default: T, **how: ReadOption) -> bytes | T: ...
    def get(self, key: Data, default: Any = None, **how: ReadOption) -> Any:
        """Returns a key's value as bytes, or `default`. max_staleness_ms selects BOUNDED, and min_lsn selects SESSION."""
        if not how and (value := self._fast_get(key, default)) is not NotImplemented:
            return value
        try:
            return self._fetch(_c.dw_get, read_options(how), key)
        except NotFound:
            return default

    def get_many(self, keys: Iterable[Data], **how: ReadOption) -> list[bytes | None]:
        """Reads several keys from one snapshot. The result has None for each missing key."""
        names, options = tuple(to_list(keys)), _c.dw_read_options.to_c(read_options(how) or {})
        with self._guard():
            found = compiled and compiled.get_many(self._handle, ctypes.addressof(options), names)
            rc, values, collection = found or self._get_many(options, [to_bytes(name) for name in names])
        check(rc)
        if collection < len(names):
            raise WrongType(f"the key {to_bytes(names[collection])!r} holds a collection, not a string")
        return cast("list[bytes | None]", values)

    def _get_many(self, options: Any, names: list[bytes]) -> tuple[int, list[bytes | None], int]:
        """Returns the code, the values, and the index of the first collection or of the end."""
        values, codes = (_c.dw_value.ctype * len(names))(), (ctypes.c_int * len(names))()
        if rc := self._call(_c.dw_get_many, options, len(names), names, [len(name) for name in names], values, codes):
            return rc, [], 0
        return rc, [None if codes[i] else take(value) for i, value in enumerate(values)], [*codes, constants.WRONG_TYPE].index(constants.WRONG_TYPE)

    def _read(self, function: Function, how: dict[str, int], key: Data, *arguments: Any) -> Any:
        try:
            return self._fetch(function, read_options(how), key, *arguments)
        except NotFound:  # a KeyError carries the key
            raise NotFound(key) from None

    def get_into(self, key: Data, buffer: bytearray | memoryview, **how: ReadOption) -> int:
        """Copies as much of a value as fits into a buffer, and returns the value's whole length. Raises NotFound."""
        target = (ctypes.c_char * memoryview(buffer).nbytes).from_buffer(buffer)
        return int(self._read(_c.dw_get_into, how, key, target, len(target)))

    def get_at(self, key: Data, **how: ReadOption) -> tuple[bytes | None, records.Point]:
        """Returns a key's value or None, and the point of the read for Batch.if_unchanged."""
        value, point = _c.dw_value.ctype(), _c.dw_point.ctype()
        rc = self._call(_c.dw_get_at, read_options(how), key, value, point)
        if rc != constants.NOT_FOUND:
            check(rc)
        return None if rc else take(value), _c.dw_point.from_c(point)

    def deadline(self, key: Data, **how: ReadOption) -> int | None:
        """Returns the key's expiry time in Unix milliseconds, or None if the key does not expire. Raises NotFound."""
        return int(self._read(_c.dw_get_deadline, how, key, None)) or None

    def now_ms(self) -> int:
        """Returns the cluster's time, by which keys expire."""
        return int(self._call(_c.dw_now_ms))

    def cursor(self, start: Data | None = None, end: Data | None = None, **how: ReadOption) -> Cursor:
        return Cursor(self, lambda out: self._call(_c.dw_iter_create_range, read_options(how), key_range(start, end), out))

    def prefix(self, start: Data, *, reverse: bool = False, **how: ReadOption) -> Records:
        """Yields (key, value) for each key with the prefix `start`, in byte order, from a snapshot taken when iteration begins."""
        prefix, options = to_bytes(start), read_options(how)
        return walk(lambda: Cursor(self, lambda out: self._call(_c.dw_iter_create_prefix, options, prefix, out)), reverse)

    def range(self, start: Data | None = None, end: Data | None = None, *, reverse: bool = False, **how: ReadOption) -> Records:
        """Like prefix, but for the keys from start (inclusive) to end (exclusive). None leaves that side unbounded."""
        keys, options = key_range(start, end), read_options(how)
        return walk(lambda: Cursor(self, lambda out: self._call(_c.dw_iter_create_range, options, keys, out)), reverse)

    def snapshot(self, **how: ReadOption) -> Snapshot:
        return Snapshot(self, lambda out: self._call(_c.dw_snapshot_create, read_options(how), out))

    # ---- transactions

    def transaction(self, **how: ReadOption) -> Transaction:
        """Begins a transaction with these read options. It is tried once; transact repeats one after a conflict."""
        return Transaction(self, lambda out: self._call(_c.dw_txn_begin, read_options(how), out))

    def transact(self, function: Callable[[Transaction], T], **how: WriteOption) -> T:
        """Calls function(transaction), commits its writes, and returns the function's result.

        The function is called again, until the timeout, if others have changed what it read or if it raises Conflict.
        A condition or bound that does not hold at the commit raises Conflict at once. After an exception, nothing is written.
        """
        start, pause_s = time.monotonic(), 0.0
        while True:
            commits = False
            try:
                with self.transaction() as transaction:
                    result = has_run(function(transaction))
                    if commits := not transaction._ended:
                        transaction.commit(**how)
                    return result
            except Conflict as e:
                refused = commits and not e.reads_changed
                if refused or time.monotonic() >= start + (how.get("timeout_ms") or self._ack_timeout_ms()) / 1000:
                    raise
            time.sleep(_jitter.uniform(0, pause_s))
            pause_s = min(max(2 * pause_s, 0.0002), 0.05)

    # ---- collections; operations.py has the other methods

    def describe(self, key: Data, **how: ReadOption) -> records.KeyInfo:
        """Returns the type, size and expiry time of a key of any type. Raises NotFound."""
        info: records.KeyInfo = self._read(_c.dw_key_describe, how, key)
        return info

    def _query(self, how: dict[str, Any], kind: int, key: Data, **members: Any) -> Result:
        return take_result(lambda out: self._do(_c.dw_query, read_options(how), {"kind": kind, "key": key, **members}, out))

    def _operate(self, how: dict[str, Any], token: Data | None, kind: int, key: Data, **members: Any) -> Result:
        checked = None if token is None else token_bytes(token)
        return take_result(lambda out: self._write(_c.dw_operate, how, checked, {"kind": kind, "key": key, **members}, out))

    # These two have C functions of their own, which are faster to call than dw_query.

    def _field(self, how: dict[str, Any], key: Data, name: Data) -> bytes | None:
        try:
            return cast(bytes, self._fetch(_c.dw_hash_get, read_options(how), key, name))
        except NotFound:
            return None

    def set_contains(self, key: Data, member: Data, **how: ReadOption) -> bool:
        rc = self._call(_c.dw_set_find, read_options(how), key, member)
        if rc != constants.NOT_FOUND:
            check(rc)
        return not rc

    # ---- the mapping interface; the inherited methods would not be atomic

    def __getitem__(self, key: Data) -> bytes:
        value: bytes | None = self._fast_get(key, None)
        if value is NotImplemented:
            value = self.get(key)
        if value is None:
            raise NotFound(key)
        return value

    def __setitem__(self, key: Data, value: Data) -> None:
        self.put(key, value)

    def __delitem__(self, key: Data) -> None:
        self.delete(key)

    def __contains__(self, key: Any) -> bool:
        return exists(self.get, key)

    def __iter__(self) -> Iterator[bytes]:
        return (key for key, _ in self.range())

    def __len__(self) -> int:
        """Counts the keys by reading all of them. status().approximate_keys is a quick estimate."""
        return sum(1 for _ in self.range())

    def items(self) -> ItemsView[bytes, bytes]:
        return _Items(self)

    def values(self) -> ValuesView[bytes]:
        return _Values(self)

    def update(self, other: Mapping[Name, Data] | Iterable[tuple[Data, Data]] = (), /, **more: Data) -> None:  # type: ignore[override]
        """Writes all pairs in one commit. As with a dict, keyword arguments are keys, not options."""
        with self.batch() as batch:
            for key, value in dict(cast(Any, other), **more).items():
                batch[key] = value

    def setdefault(self, key: Data, default: Data = _NONE) -> bytes:  # type: ignore[override]
        def once(transaction: Transaction) -> bytes:
            if key not in transaction:
                transaction[key] = default
            return transaction[key]

        return self.transact(once)

    @overload  # type: ignore[override]
    def pop(self, key: Data) -> bytes: ...
    @overload
    def pop(self, key: Data, default: T) -> bytes | T: ...
    def pop(self, key: Data, default: Any = _MISSING) -> Any:
        def once(transaction: Transaction) -> Any:
            if default is not _MISSING and key not in transaction:
                return default
            value = transaction[key]
            del transaction[key]
            return value

        return self.transact(once)

    def popitem(self) -> tuple[bytes, bytes]:
        def once(transaction: Transaction) -> tuple[bytes, bytes]:
            for key, value in transaction.range():
                del transaction[key]
                return key, value
            raise NotFound("the engine has no keys")

        return self.transact(once)

    def clear(self) -> None:
        """Deletes the keys that iteration shows, in commits of 1000 keys."""
        keys = iter(self)
        while some := list(itertools.islice(keys, 1000)):
            with self.batch() as batch:
                for key in some:
                    del batch[key]

    # An engine is a resource, not a value: testing or comparing it must not read all keys.

    def __bool__(self) -> bool:
        return True

    def __eq__(self, other: object) -> bool:
        return self is other

    def __hash__(self) -> int:
        return id(self)
