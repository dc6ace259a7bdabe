"""The methods of Engine that read and write keys."""

from __future__ import annotations

import contextlib
import ctypes
import itertools
import random
import time
from collections.abc import Callable, ItemsView, Iterable, Iterator, Mapping, MutableMapping, ValuesView
from typing import Any, TypeVar

from . import _asyncio, _c, constants, records
from ._calls import check, has_run, read_options, take
from ._handles import Node
from ._marshal import Data, Function, to_bytes, to_list
from .batch import Batch, bounds, token_bytes
from .errors import Conflict, NotFound, WrongType
from .views import Cursor, Records, Snapshot, Transaction, exists, key_range, walk

T = TypeVar("T")
_MISSING: Any = object()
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


class Store(Node, MutableMapping[Any, Any]):
    """`how` stands for the fields of dw_write_options or dw_read_options. A write returns its log sequence number (LSN)."""

    # ---- writing

    def put(self, key: Data, value: Data, **how: int) -> int:
        return self._write(_c.dw_put, how, key, value)

    def put_for(self, key: Data, value: Data, life_ms: int, **how: int) -> int:
        """Like put, but the key expires after life_ms milliseconds."""
        return self._write(_c.dw_put_for, how, key, value, life_ms)

    def delete(self, key: Data, **how: int) -> int:
        """Deletes a key. Deleting a missing key is not an error."""
        return self._write(_c.dw_delete, how, key)

    def write(self, batch: Batch, **how: int) -> int:
        with batch._native() as raw:
            return batch._written(self._write(_c.dw_write, how, raw))

    @contextlib.contextmanager
    def batch(self, token: Data | None = None, **how: int) -> Iterator[Batch]:
        """Yields a Batch and writes it when the with statement ends. If the body raises an exception, nothing is written."""
        batch = Batch(token)
        try:
            yield batch
        finally:
            batch._ended = True
        self.write(batch, **how)

    async def write_async(self, batch: Batch, **how: int) -> int:
        """Like write, but it does not block the event loop. Cancelling the task does not undo a write that was accepted."""
        with batch._native() as raw:
            result = await _asyncio.submit(self, how, lambda options, *callback: self._call(_c.dw_write_try, options, raw, *callback))
            return batch._written(*result)

    async def put_async(self, key: Data, value: Data, **how: int) -> int:
        batch = Batch()
        batch[key] = value
        return await self.write_async(batch, **how)

    async def delete_async(self, key: Data, **how: int) -> int:
        batch = Batch()
        del batch[key]
        return await self.write_async(batch, **how)

    def wait(self, lsn: int, **how: int) -> None:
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

    def add(self, key: Data, delta: int = 1, least: int | None = None, most: int | None = None, **how: int) -> int:
        """Adds delta to a counter, which is stored as decimal text, and returns the new value.

        Raises Conflict if the new value would be less than `least` or greater than `most`.
        """
        value = ctypes.c_int64()
        self._write(_c.dw_add, how, key, delta, bounds(least, most), value)
        return value.value

    def reserve(self, reservation: Data, key: Data, amount: int, hold_ms: int, **how: int) -> int:
        """Subtracts amount from a counter. The amount is returned after hold_ms milliseconds unless confirm is called first.

        `reservation` is a new token that identifies the reservation. reserve, confirm and cancel are safe to retry.
        """
        return self._write(_c.dw_reserve, how, token_bytes(reservation), key, amount, hold_ms)

    def confirm(self, reservation: Data, **how: int) -> int:
        return self._write(_c.dw_confirm, how, token_bytes(reservation))

    def cancel(self, reservation: Data, **how: int) -> int:
        return self._write(_c.dw_cancel, how, token_bytes(reservation))

    def outcome(self, token: Data, **how: int) -> int | None:
        """Returns the LSN of the write with this token, or None if that write did not happen and never will."""
        try:
            return self._write(_c.dw_outcome, how, token_bytes(token))
        except NotFound:
            return None

    # ---- reading

    def get(self, key: Data, default: Any = None, **how: int) -> Any:
        """Returns a key's value as bytes, or `default`. max_staleness_ms selects BOUNDED, and min_lsn selects SESSION."""
        if not how and (value := self._fast_get(key, default)) is not NotImplemented:
            return value
        try:
            return self._fetch(_c.dw_get, read_options(how), key)
        except NotFound:
            return default

    def get_many(self, keys: Iterable[Data], **how: int) -> list[bytes | None]:
        """Reads several keys from one snapshot. The result has None for each missing key."""
        names = [to_bytes(key) for key in to_list(keys)]
        values, codes = (_c.dw_value.ctype * len(names))(), (ctypes.c_int * len(names))()
        self._do(_c.dw_get_many, read_options(how), len(names), names, [len(name) for name in names], values, codes)
        results = [None if codes[i] else take(value) for i, value in enumerate(values)]
        if constants.WRONG_TYPE in codes:
            raise WrongType(f"the key {names[codes[:].index(constants.WRONG_TYPE)]!r} holds a collection, not a string")
        return results

    def _read(self, function: Function, how: dict[str, int], key: Data, *arguments: Any) -> Any:
        try:
            return self._fetch(function, read_options(how), key, *arguments)
        except NotFound:  # a KeyError carries the key
            raise NotFound(key) from None

    def get_into(self, key: Data, buffer: bytearray | memoryview, **how: int) -> int:
        """Copies as much of a value as fits into a buffer, and returns the value's whole length. Raises NotFound."""
        target = (ctypes.c_char * memoryview(buffer).nbytes).from_buffer(buffer)
        return int(self._read(_c.dw_get_into, how, key, target, len(target)))

    def get_at(self, key: Data, **how: int) -> tuple[bytes | None, records.Point]:
        """Returns a key's value or None, and the point of the read for Batch.if_unchanged."""
        value, point = _c.dw_value.ctype(), _c.dw_point.ctype()
        rc = self._call(_c.dw_get_at, read_options(how), key, value, point)
        if rc != constants.NOT_FOUND:
            check(rc)
        return None if rc else take(value), _c.dw_point.from_c(point)

    def deadline(self, key: Data, **how: int) -> int | None:
        """Returns the key's expiry time in Unix milliseconds, or None if the key does not expire. Raises NotFound."""
        return int(self._read(_c.dw_get_deadline, how, key, None)) or None

    def now_ms(self) -> int:
        """Returns the cluster's time, by which keys expire."""
        return int(self._call(_c.dw_now_ms))

    def cursor(self, start: Data | None = None, end: Data | None = None, **how: int) -> Cursor:
        return Cursor(self, lambda out: self._call(_c.dw_iter_create_range, read_options(how), key_range(start, end), out))

    def prefix(self, start: Data, *, reverse: bool = False, **how: int) -> Records:
        """Yields (key, value) for each key with the prefix `start`, in byte order, from a snapshot taken when iteration begins."""
        prefix, options = to_bytes(start), read_options(how)
        return walk(lambda: Cursor(self, lambda out: self._call(_c.dw_iter_create_prefix, options, prefix, out)), reverse)

    def range(self, start: Data | None = None, end: Data | None = None, *, reverse: bool = False, **how: int) -> Records:
        """Like prefix, but for the keys from start (inclusive) to end (exclusive). None leaves that side unbounded."""
        keys, options = key_range(start, end), read_options(how)
        return walk(lambda: Cursor(self, lambda out: self._call(_c.dw_iter_create_range, options, keys, out)), reverse)

    def snapshot(self, **how: int) -> Snapshot:
        return Snapshot(self, lambda out: self._call(_c.dw_snapshot_create, read_options(how), out))

    # ---- transactions

    def transaction(self, **how: int) -> Transaction:
        """Begins a transaction with these read options. It is tried once; transact repeats one after a conflict."""
        return Transaction(self, lambda out: self._call(_c.dw_txn_begin, read_options(how), out))

    def transact(self, function: Callable[[Transaction], T], **how: int) -> T:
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

    # ---- hashes and sets; their writes return the number of elements that were new or were removed

    def describe(self, key: Data, **how: int) -> records.KeyInfo:
        """Returns the type, size and expiry time of a key of any type. Raises NotFound."""
        info: records.KeyInfo = self._read(_c.dw_key_describe, how, key)
        return info

    def _write_elements(self, function: Function, key: Data, elements: list[Any], token: Data | None, how: dict[str, int]) -> int:
        count = ctypes.c_uint64()
        self._write(function, how, None if token is None else token_bytes(token), key, elements, len(elements), count)
        return count.value

    def hash_put(self, key: Data, fields: Mapping[Any, Data], token: Data | None = None, **how: int) -> int:
        return self._write_elements(_c.dw_hash_put, key, [{"name": name, "value": value} for name, value in fields.items()], token, how)

    def hash_delete(self, key: Data, names: Iterable[Data], token: Data | None = None, **how: int) -> int:
        return self._write_elements(_c.dw_hash_delete, key, to_list(names), token, how)

    def hash_get(self, key: Data, name: Data, default: Any = None, **how: int) -> Any:
        try:
            return self._fetch(_c.dw_hash_get, read_options(how), key, name)
        except NotFound:
            return default

    def hash_items(self, key: Data, **how: int) -> dict[bytes, bytes]:
        with self.snapshot(**how) as snapshot:
            return snapshot.hash_items(key)

    def set_add(self, key: Data, members: Iterable[Data], token: Data | None = None, **how: int) -> int:
        return self._write_elements(_c.dw_set_add, key, to_list(members), token, how)

    def set_remove(self, key: Data, members: Iterable[Data], token: Data | None = None, **how: int) -> int:
        return self._write_elements(_c.dw_set_remove, key, to_list(members), token, how)

    def set_contains(self, key: Data, member: Data, **how: int) -> bool:
        rc = self._call(_c.dw_set_find, read_options(how), key, member)
        if rc != constants.NOT_FOUND:
            check(rc)
        return not rc

    def set_members(self, key: Data, **how: int) -> set[bytes]:
        with self.snapshot(**how) as snapshot:
            return snapshot.set_members(key)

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

    def update(self, other: Any = (), /, **more: Data) -> None:  # type: ignore[override]
        """Writes all pairs in one commit. As with a dict, keyword arguments are keys, not options."""
        with self.batch() as batch:
            for key, value in dict(other, **more).items():
                batch[key] = value

    def setdefault(self, key: Data, default: Any = None) -> bytes:
        def once(transaction: Transaction) -> bytes:
            if key not in transaction:
                transaction[key] = default
            return transaction[key]

        return self.transact(once)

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
