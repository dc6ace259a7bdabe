"""An example binding of dabbawal for Python 3.9 or later, meant to be copied and adapted.

It calls libdabbawal through ctypes, so there is nothing to compile.

    import dabbawal

    with dabbawal.Engine("/tmp/app") as db:
        db["city"] = "Mumbai"
        print(db["city"])                          # b'Mumbai'
        with db.batch() as both:                   # both keys are written atomically
            both["user:1"] = "Anna"
            both["user:2"] = "Ravi"
        for key, value in db.prefix("user:"):
            print(key, value)

Keys and values are bytes. A str is encoded as UTF-8.

Options are keyword arguments, named after the fields of dw_options, dw_write_options and dw_read_options in dabbawal.h:

    Engine(dir, listen="127.0.0.1:7400")
    db.put(key, value, mode=SYNC, acks=1)
    db.get(key, consistency=BOUNDED, max_staleness_ms=500)

Threads can share an engine, but processes cannot. With multiprocessing, use the start method "spawn" instead of "fork".
"""

from __future__ import annotations

import contextlib
import ctypes
import os
from collections.abc import Callable, Iterator
from ctypes import POINTER, Structure, c_char_p, c_int, c_int64, c_size_t, c_uint32, c_uint64, c_void_p
from typing import Any, Union

Data = Union[bytes, bytearray, memoryview, str]
Records = Iterator[tuple[bytes, bytes]]

PRIMARY, FOLLOWER = range(2)  # role
ASYNC, SEMI_SYNC, SYNC = range(1, 4)  # mode
RECEIVED, DURABLE, APPLIED = range(1, 4)  # ack
OS, DISK = range(1, 3)  # durability
EVENTUAL, BOUNDED, SESSION, STRONG, SETTLED = range(5)  # consistency


class Error(Exception):
    """Raised when a call returns a code other than DW_OK. Each code has its own subclass below."""

    code: int
    lsn = 0  # nonzero if the write is in doubt: pass it to Engine.wait. 0 if the write certainly did not happen


def _kind(code: int, name: str, *bases: type) -> type[Error]:
    return type(name, (Error, *bases), {"code": code, "__module__": __name__})


NotFound = _kind(1, "NotFound", KeyError)
Invalid = _kind(2, "Invalid", ValueError)
Io = _kind(3, "Io")
Corrupt = _kind(4, "Corrupt")
NoSpace = _kind(5, "NoSpace")
Locked = _kind(6, "Locked")
ReadOnly = _kind(7, "ReadOnly")
Stale = _kind(8, "Stale")
Timeout = _kind(9, "Timeout")
NotEnoughFollowers = _kind(10, "NotEnoughFollowers")
Diverged = _kind(11, "Diverged")
Closed = _kind(12, "Closed")
NoMemory = _kind(13, "NoMemory")
Unsupported = _kind(14, "Unsupported")
Fenced = _kind(15, "Fenced")
WouldBlock = _kind(16, "WouldBlock")
Conflict = _kind(17, "Conflict")
WrongType = _kind(32, "WrongType", TypeError)  # the key holds a hash, a list or another collection
NotHome = _kind(33, "NotHome")  # only another cluster may write this key
Overloaded = _kind(34, "Overloaded")  # nothing was written; the message begins with retry-after-ms=N
BadKey = _kind(35, "BadKey")  # the master key is wrong or missing
Residency = _kind(36, "Residency")  # the data may not leave its regions
_KINDS = {kind.code: kind for kind in Error.__subclasses__()}


class Options(Structure):
    """dw_options"""

    _fields_ = [
        ("role", c_int),
        ("node_id", c_uint64),
        ("region", c_char_p),
        ("listen", c_char_p),
        ("primary", c_char_p),
        ("mode", c_int),
        ("ack", c_int),
        ("acks", c_uint32),
        ("ack_timeout_ms", c_uint32),
        ("durability", c_int),
        ("sync_interval_ms", c_uint32),
        ("segment_bytes", c_uint64),
        ("retain_bytes", c_uint64),
        ("retain_ms", c_uint64),
        ("block_cache_bytes", c_uint64),
        ("memtable_bytes", c_uint64),
        ("zstd_level", c_int),
        ("heartbeat_ms", c_uint32),
        ("peer_timeout_ms", c_uint32),
        ("repair_from", c_char_p),
        ("peers", c_char_p),
        ("stay_follower", c_int),
        ("client_address", c_char_p),
        ("auto_rejoin", c_int),
        ("priority", c_uint32),
        ("scrub_bytes_per_s", c_uint64),
        ("scrub_interval_ms", c_uint64),
        ("log", c_void_p),
        ("log_arg", c_void_p),
        ("record_cache_bytes", c_uint64),
        ("token_ms", c_uint64),
        ("token_bytes", c_uint64),
        ("evict", c_int),
        ("max_bytes", c_uint64),
        ("max_bytes_prefix", c_char_p),
        ("tls", c_int),
        ("tls_dir", c_char_p),
        ("tls_cert", c_char_p),
        ("tls_key", c_char_p),
        ("tls_ca", c_char_p),
        ("tls_crl", c_char_p),
        ("tls_nodes", c_char_p),
        ("may_follow", c_void_p),
        ("may_follow_arg", c_void_p),
        ("archive", c_char_p),
        ("archive_ms", c_uint64),
        ("apply_delay_ms", c_uint64),
        ("name", c_char_p),
        ("memory_bytes", c_uint64),
        ("on_role_change", c_void_p),
        ("on_role_change_arg", c_void_p),
        ("catch_up_bytes_per_s", c_uint64),
    ]


class WriteOptions(Structure):
    """dw_write_options"""

    _fields_ = [("mode", c_int), ("ack", c_int), ("acks", c_uint32), ("timeout_ms", c_uint32), ("durability", c_int)]


class ReadOptions(Structure):
    """dw_read_options"""

    _fields_ = [("consistency", c_int), ("max_staleness_ms", c_uint64), ("min_lsn", c_uint64), ("wait_ms", c_uint32)]


class Range(Structure):
    """dw_range"""

    _fields_ = [("from_", c_char_p), ("from_len", c_size_t), ("to", c_char_p), ("to_len", c_size_t)]


class Bounds(Structure):
    """dw_bounds"""

    _fields_ = [("min", c_int64), ("max", c_int64)]


class Value(Structure):
    """dw_value"""

    _fields_ = [("data", c_void_p), ("size", c_size_t), ("owner", c_void_p)]


_TRANSACTION = ctypes.CFUNCTYPE(c_int, c_void_p, c_void_p)  # dw_txn_fn


def _load() -> ctypes.CDLL:
    lib = ctypes.CDLL(os.environ.get("DABBAWAL_LIBRARY", "libdabbawal.so.0"))
    read, write, text = POINTER(ReadOptions), POINTER(WriteOptions), (c_char_p, c_size_t)
    signatures: dict[str, tuple[Any, ...]] = {
        "options_init_sized": (None, POINTER(Options), c_size_t),
        "open_sized": (c_int, c_char_p, POINTER(Options), c_size_t, POINTER(c_void_p)),
        "close": (c_int, c_void_p),
        "put": (c_int, c_void_p, write, *text, *text, POINTER(c_uint64)),
        "put_for": (c_int, c_void_p, write, *text, *text, c_uint64, POINTER(c_uint64)),
        "get_deadline": (c_int, c_void_p, read, *text, POINTER(Value), POINTER(c_uint64)),
        "delete": (c_int, c_void_p, write, *text, POINTER(c_uint64)),
        "batch_create": (c_void_p,),
        "batch_destroy": (None, c_void_p),
        "batch_put": (c_int, c_void_p, *text, *text),
        "batch_delete": (c_int, c_void_p, *text),
        "batch_add": (c_int, c_void_p, *text, c_int64, POINTER(Bounds)),
        "add": (c_int, c_void_p, write, *text, c_int64, POINTER(Bounds), POINTER(c_int64), POINTER(c_uint64)),
        "added": (c_uint32, POINTER(c_int64), c_uint32),
        "reserve": (c_int, c_void_p, write, c_char_p, *text, c_int64, c_uint64, POINTER(c_uint64)),
        "confirm": (c_int, c_void_p, write, c_char_p, POINTER(c_uint64)),
        "cancel": (c_int, c_void_p, write, c_char_p, POINTER(c_uint64)),
        "batch_token": (c_int, c_void_p, c_char_p),
        "token_make": (c_int, c_char_p),
        "outcome": (c_int, c_void_p, write, c_char_p, POINTER(c_uint64)),
        "write": (c_int, c_void_p, write, c_void_p, POINTER(c_uint64)),
        "wait": (c_int, c_void_p, c_uint64, write),
        "get": (c_int, c_void_p, read, *text, POINTER(Value)),
        "value_release": (None, POINTER(Value)),
        "iter_create_range": (c_int, c_void_p, read, POINTER(Range), POINTER(c_void_p)),
        "iter_create_prefix": (c_int, c_void_p, read, *text, POINTER(c_void_p)),
        "iter_destroy": (None, c_void_p),
        "iter_seek_first": (None, c_void_p),
        "iter_next": (None, c_void_p),
        "iter_valid": (c_int, c_void_p),
        "iter_key": (c_void_p, c_void_p, POINTER(c_size_t)),
        "iter_value": (c_void_p, c_void_p, POINTER(c_size_t)),
        "iter_status": (c_int, c_void_p),
        "txn_get": (c_int, c_void_p, *text, POINTER(Value)),
        "txn_iter": (c_int, c_void_p, POINTER(Range), POINTER(c_void_p)),
        "txn_put": (c_int, c_void_p, *text, *text),
        "txn_delete": (c_int, c_void_p, *text),
        "transact": (c_int, c_void_p, write, _TRANSACTION, c_void_p, POINTER(c_uint64)),
        "last_error": (c_char_p,),
    }
    for name, (result, *arguments) in signatures.items():
        function = getattr(lib, "dw_" + name)
        function.restype, function.argtypes = result, arguments
    return lib


_lib = _load()


def _check(rc: int, lsn: c_uint64 | None = None) -> None:
    if rc != 0:
        error = _KINDS.get(rc, Error)(_lib.dw_last_error().decode(errors="replace"))
        error.code, error.lsn = rc, lsn.value if lsn else 0
        raise error


def _bytes(text: Data) -> bytes:
    return text.encode() if isinstance(text, str) else bytes(memoryview(text))  # memoryview rejects an int, which bytes() would accept


def _fill(options: Any, names: dict[str, Any]) -> Any:
    known = dict(options._fields_)
    for name, value in names.items():
        if name not in known:
            raise TypeError(f"{name} is none of {', '.join(known)}")
        setattr(options, name, _bytes(value) if known[name] is c_char_p and value is not None else value)
    return options


def _bounds(least: int | None, most: int | None) -> Bounds:
    return Bounds(-(2**63) if least is None else least, 2**63 - 1 if most is None else most)


def make_token() -> bytes:
    """Returns a new 16-byte idempotency token for Engine.batch or Engine.reserve."""
    token = ctypes.create_string_buffer(16)
    _check(_lib.dw_token_make(token))
    return token.raw


def _token(token: Data) -> bytes:
    token = _bytes(token)
    if len(token) != 16:
        raise Invalid(f"a token has 16 bytes, not {len(token)}")
    return token


class Batch:
    """A list of writes that are applied atomically and in order. Create one with Engine.batch."""

    lsn = 0  # set after the batch has been written
    added: tuple[int, ...] = ()  # set after the write: the counter values that the first 16 add() calls produced

    def __init__(self) -> None:
        self._operations: list[tuple[bytes, bytes | tuple[int, Bounds] | None]] = []

    def __setitem__(self, key: Data, value: Data) -> None:
        self._operations.append((_bytes(key), _bytes(value)))

    def __delitem__(self, key: Data) -> None:
        self._operations.append((_bytes(key), None))

    def add(self, key: Data, delta: int = 1, least: int | None = None, most: int | None = None) -> None:
        """Adds delta to a counter, like Engine.add."""
        self._operations.append((_bytes(key), (delta, _bounds(least, most))))


def _range(start: Data | None, end: Data | None) -> Range:
    start, end = (text if text is None else _bytes(text) for text in (start, end))
    return Range(start, len(start or b""), end, len(end or b""))


def _read(get: Callable[..., int], key: Data, default: Any, *where: Any) -> Any:
    key, value = _bytes(key), Value()
    rc = get(*where, key, len(key), value)
    if rc == NotFound.code:
        return default
    _check(rc)
    try:
        return ctypes.string_at(value.data, value.size)
    finally:
        _lib.dw_value_release(value)


def _exists(source: Transaction | Engine, key: Data) -> bool:
    try:
        return source.get(key) is not None
    except WrongType:
        return True


class Transaction:
    """Reads from one snapshot and sees its own writes. Engine.transact passes one to your function."""

    def __init__(self, engine: Engine, raw: Any) -> None:
        self._engine, self._raw = engine, raw

    @property
    def _handle(self) -> Any:
        if not self._raw:
            raise Invalid("this transaction has ended")
        return self._raw

    def get(self, key: Data, default: Any = None) -> Any:
        return _read(_lib.dw_txn_get, key, default, self._handle)

    def __getitem__(self, key: Data) -> bytes:
        value = self.get(key)
        if value is None:
            raise NotFound(key)
        return value

    def __contains__(self, key: Data) -> bool:
        return _exists(self, key)

    def __setitem__(self, key: Data, value: Data) -> None:
        key, value = _bytes(key), _bytes(value)
        _check(_lib.dw_txn_put(self._handle, key, len(key), value, len(value)))

    def __delitem__(self, key: Data) -> None:
        key = _bytes(key)
        _check(_lib.dw_txn_delete(self._handle, key, len(key)))

    def range(self, start: Data | None = None, end: Data | None = None) -> Records:
        """Iterates over a key range within the transaction, like Engine.range."""
        return self._engine._walk(_lib.dw_txn_iter, self._handle, _range(start, end))


class Engine:
    """A node with its data directory. It stays open until close() is called or the with statement ends."""

    def __init__(self, directory: str | os.PathLike[str], **options: Any) -> None:
        self._open: c_void_p | None = c_void_p()
        self._iterators: set[int | None] = set()
        how = Options()
        size = ctypes.sizeof(how)
        _lib.dw_options_init_sized(how, size)
        _check(_lib.dw_open_sized(os.fsencode(directory), _fill(how, options), size, self._open))

    def __enter__(self) -> Engine:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the engine and its iterators. No other thread may be using the engine."""
        while self._iterators:
            _lib.dw_iter_destroy(self._iterators.pop())
        handle, self._open = self._open, None
        if handle:
            _check(_lib.dw_close(handle))

    @property
    def _handle(self) -> Any:
        if not self._open:
            raise Closed("this engine is closed")
        return self._open

    def put(self, key: Data, value: Data, **how: Any) -> int:
        """Sets a key and returns the log sequence number (LSN) of the write."""
        key, value, lsn = _bytes(key), _bytes(value), c_uint64()
        options = _fill(WriteOptions(), how)
        _check(_lib.dw_put(self._handle, options, key, len(key), value, len(value), lsn), lsn)
        return lsn.value

    def put_for(self, key: Data, value: Data, life_ms: int, **how: Any) -> int:
        """Like put, but the key expires after life_ms milliseconds."""
        key, value, lsn = _bytes(key), _bytes(value), c_uint64()
        options = _fill(WriteOptions(), how)
        _check(_lib.dw_put_for(self._handle, options, key, len(key), value, len(value), life_ms, lsn), lsn)
        return lsn.value

    def deadline(self, key: Data, **how: Any) -> int | None:
        """Returns the key's expiry time in Unix milliseconds, or None if the key does not expire.

        Raises NotFound if the key does not exist.
        """
        key, ms = _bytes(key), c_uint64()
        _check(_lib.dw_get_deadline(self._handle, _fill(ReadOptions(), how), key, len(key), None, ms))
        return ms.value or None

    def delete(self, key: Data, **how: Any) -> int:
        """Deletes a key and returns the LSN of the write. Deleting a missing key is not an error."""
        key, lsn = _bytes(key), c_uint64()
        _check(_lib.dw_delete(self._handle, _fill(WriteOptions(), how), key, len(key), lsn), lsn)
        return lsn.value

    @contextlib.contextmanager
    def batch(self, token: Data | None = None, **how: Any) -> Iterator[Batch]:
        """Yields a Batch and writes it when the with statement ends. If the body raises an exception, nothing is written.

        With an idempotency token, the write takes effect only once, even if it is sent several times.
        """
        batch, lsn = Batch(), c_uint64()
        yield batch
        raw = _lib.dw_batch_create()
        if not raw:
            raise NoMemory("no memory for a batch")
        try:
            for key, value in batch._operations:
                if value is None:
                    _check(_lib.dw_batch_delete(raw, key, len(key)))
                elif isinstance(value, tuple):
                    _check(_lib.dw_batch_add(raw, key, len(key), *value))
                else:
                    _check(_lib.dw_batch_put(raw, key, len(key), value, len(value)))
            if token is not None:
                _check(_lib.dw_batch_token(raw, _token(token)))
            _check(_lib.dw_write(self._handle, _fill(WriteOptions(), how), raw, lsn), lsn)
            batch.lsn = lsn.value
            if any(isinstance(value, tuple) for _, value in batch._operations):
                added = (c_int64 * 16)()
                batch.added = tuple(added[: _lib.dw_added(added, 16)])
        finally:
            _lib.dw_batch_destroy(raw)

    def add(self, key: Data, delta: int = 1, least: int | None = None, most: int | None = None, **how: Any) -> int:
        """Adds delta to a counter, which is stored as decimal text, and returns the new value.

        Raises Conflict if the new value would be less than `least` or greater than `most`.
        """
        key, value, lsn = _bytes(key), c_int64(), c_uint64()
        options = _fill(WriteOptions(), how)
        _check(_lib.dw_add(self._handle, options, key, len(key), delta, _bounds(least, most), value, lsn), lsn)
        return value.value

    def reserve(self, reservation: Data, key: Data, amount: int, hold_ms: int, **how: Any) -> int:
        """Subtracts amount from a counter. The amount is returned after hold_ms milliseconds unless confirm is called first.

        `reservation` is a new token that identifies the reservation. reserve, confirm and cancel are safe to retry, and
        each returns the LSN of its write.
        """
        key = _bytes(key)
        return self._reservation(_lib.dw_reserve, reservation, how, key, len(key), amount, hold_ms)

    def confirm(self, reservation: Data, **how: Any) -> int:
        return self._reservation(_lib.dw_confirm, reservation, how)

    def cancel(self, reservation: Data, **how: Any) -> int:
        return self._reservation(_lib.dw_cancel, reservation, how)

    def _reservation(self, call: Callable[..., int], reservation: Data, how: dict[str, Any], *rest: Any) -> int:
        lsn = c_uint64()
        _check(call(self._handle, _fill(WriteOptions(), how), _token(reservation), *rest, lsn), lsn)
        return lsn.value

    def outcome(self, token: Data, **how: Any) -> int | None:
        """Returns the LSN of the write with this token, or None if that write did not happen and never will."""
        lsn = c_uint64()
        rc = _lib.dw_outcome(self._handle, _fill(WriteOptions(), how), _token(token), lsn)
        if rc == NotFound.code:
            return None
        _check(rc, lsn)
        return lsn.value

    def wait(self, lsn: int, **how: Any) -> None:
        """Waits until the write with this LSN is committed and has been applied on this node."""
        _check(_lib.dw_wait(self._handle, lsn, _fill(WriteOptions(), how)))

    def get(self, key: Data, default: Any = None, **how: Any) -> Any:
        return _read(_lib.dw_get, key, default, self._handle, _fill(ReadOptions(), how))

    def __getitem__(self, key: Data) -> bytes:
        value = self.get(key)
        if value is None:
            raise NotFound(key)
        return value

    def __setitem__(self, key: Data, value: Data) -> None:
        self.put(key, value)

    def __delitem__(self, key: Data) -> None:
        self.delete(key)

    def __contains__(self, key: Data) -> bool:
        return _exists(self, key)

    def prefix(self, start: Data, **how: Any) -> Records:
        """Yields (key, value) for each key with the prefix `start`, in byte order, from a snapshot taken when iteration begins."""
        start = _bytes(start)
        return self._walk(_lib.dw_iter_create_prefix, self._handle, _fill(ReadOptions(), how), start, len(start))

    def range(self, start: Data | None = None, end: Data | None = None, **how: Any) -> Records:
        """Like prefix, but for the keys from start (inclusive) to end (exclusive). None leaves that side unbounded."""
        return self._walk(_lib.dw_iter_create_range, self._handle, _fill(ReadOptions(), how), _range(start, end))

    def transact(self, function: Callable[[Transaction], Any], **how: Any) -> Any:
        """Calls function(transaction), commits its writes, and returns the function's result.

        If another writer has changed data that the function read, the function is called again. If the function raises
        an exception, nothing is written.
        """
        outcome: dict[str, Any] = {}
        lsn = c_uint64()

        def run(_: Any, raw: Any) -> int:
            transaction = Transaction(self, raw)
            outcome.clear()
            try:
                outcome["result"] = function(transaction)
                return 0
            except BaseException as e:  # an exception cannot propagate through the C library
                outcome["error"] = e
                return e.code if isinstance(e, Error) else Invalid.code
            finally:
                transaction._raw = None

        rc = _lib.dw_transact(self._handle, _fill(WriteOptions(), how), _TRANSACTION(run), None, lsn)
        if "error" in outcome:
            raise outcome["error"]
        _check(rc, lsn)
        return outcome["result"]

    def _walk(self, create: Callable[..., int], *where: Any) -> Records:
        created, size = c_void_p(), c_size_t()
        _check(create(*where, created))
        raw = created.value  # an int is hashable, unlike c_void_p
        self._iterators.add(raw)
        try:
            _lib.dw_iter_seek_first(raw)
            while _lib.dw_iter_valid(raw):
                key = ctypes.string_at(_lib.dw_iter_key(raw, size), size.value)
                yield key, ctypes.string_at(_lib.dw_iter_value(raw, size), size.value)
                if not self._open:  # close() has destroyed the iterator
                    raise Closed("this engine was closed during the iteration")
                _lib.dw_iter_next(raw)
            _check(_lib.dw_iter_status(raw))
        finally:
            if raw in self._iterators:
                self._iterators.remove(raw)
                _lib.dw_iter_destroy(raw)
