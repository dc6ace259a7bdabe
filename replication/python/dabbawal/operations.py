"""The methods for hashes, sets, lists, sorted sets, streams and expiry times, which dabbawal_operations.h describes.

An Engine, a Snapshot and a Transaction share them. Only an Engine takes a token and options, because each of its writes
is a commit. `start` and `stop` select elements as a slice does.
"""

from __future__ import annotations

import ctypes
import itertools
import math
import operator
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple, TypeVar, overload

from . import _c, constants
from ._marshal import Data, to_list
from ._options import ReadOption, WriteOption
from .errors import Invalid
from .records import StreamId

T = TypeVar("T")
Name = TypeVar("Name", bound=Data)  # the type of a mapping's keys is invariant


@dataclass(frozen=True)
class StreamEntry:
    id: StreamId
    pairs: list[tuple[bytes, bytes]]  # the fields in order; a Redis client can repeat a name
    deliveries: int = 0  # how often the consumer group has delivered the entry, including this time

    @property
    def fields(self) -> dict[bytes, bytes]:
        """The last value of each name in `pairs`."""
        return dict(self.pairs)


class Element(NamedTuple):
    name: bytes
    value: bytes
    score: float
    id: StreamId
    deliveries: int


class Result(NamedTuple):
    number: int  # the count of dw_result
    id: StreamId
    elements: list[Element]


def _copy(raw: Any) -> bytes:
    """Reading `data` as a field would look for a terminator."""
    return ctypes.string_at(ctypes.c_void_p.from_buffer(raw), raw.size) if raw.size else b""


def take_result(call: Callable[[Any], object]) -> Result:
    """Copies and releases the dw_result that call(output) sets."""
    raw = _c.dw_result.ctype()
    try:
        call(raw)
        elements = [
            Element(_copy(e.name), _copy(e.value), e.score, StreamId(e.id.ms, e.id.seq), e.deliveries)
            for e in raw.elements[: raw.element_count]
        ]
        return Result(raw.count, StreamId(raw.id.ms, raw.id.seq), elements)
    finally:
        _c.dw_result_release.raw(raw)


def _or_all(count: int | None) -> int:
    return constants.ALL if count is None else count


def _slice(start: int | None, stop: int | None) -> dict[str, Any]:
    """Returns the members of a dw_operation for a slice, whose indexes may be None or exceed 64 bits."""
    first, end = (max(-constants.ALL, min(operator.index(index), constants.ALL)) for index in (0 if start is None else start, _or_all(stop)))
    return {"start": first if end else constants.ALL, "stop": end}  # a trim refuses a range from 0 to 0


def _each(member: str, values: Iterable[Any]) -> list[dict[str, Any]]:
    return [{member: value} for value in to_list(values)]


def _fields(fields: Mapping[Name, Data]) -> list[dict[str, Any]]:
    return [{"name": name, "value": value} for name, value in fields.items()]


def _scored(result: Result) -> list[tuple[bytes, float]]:
    return [(e.name, e.score) for e in result.elements]


def _entries(result: Result) -> list[StreamEntry]:
    groups = itertools.groupby(result.elements, lambda e: (e.id, e.deliveries))
    return [StreamEntry(id, [(e.name, e.value) for e in fields], deliveries) for (id, deliveries), fields in groups]


class Queries:
    """The methods that only read. A missing key counts as an empty collection."""

    def _query(self, how: dict[str, Any], kind: int, key: Data, **members: Any) -> Result:
        raise NotImplementedError

    @overload
    def hash_get(self, key: Data, name: Data, default: None = None, **how: ReadOption) -> bytes | None: ...
    @overload
    def hash_get(self, key: Data, name: Data, default: T, **how: ReadOption) -> bytes | T: ...
    def hash_get(self, key: Data, name: Data, default: Any = None, **how: ReadOption) -> Any:
        value = self._field(how, key, name)
        return default if value is None else value

    def _field(self, how: dict[str, Any], key: Data, name: Data) -> bytes | None:
        found = self._query(how, constants.OP_HASH_GET, key, elements=[{"name": name}]).elements
        return found[0].value if found else None

    def hash_items(self, key: Data, start: int | None = 0, stop: int | None = None, **how: ReadOption) -> dict[bytes, bytes]:
        """Returns a hash. To read a large one in parts, give the indexes of a slice, and use a snapshot."""
        return {e.name: e.value for e in self._query(how, constants.OP_HASH_RANGE, key, **_slice(start, stop)).elements}

    def set_contains(self, key: Data, member: Data, **how: ReadOption) -> bool:
        return bool(self._query(how, constants.OP_SET_FIND, key, elements=[{"name": member}]).elements)

    def set_members(self, key: Data, start: int | None = 0, stop: int | None = None, **how: ReadOption) -> set[bytes]:
        return {e.name for e in self._query(how, constants.OP_SET_RANGE, key, **_slice(start, stop)).elements}

    def list_range(self, key: Data, start: int | None = 0, stop: int | None = None, **how: ReadOption) -> list[bytes]:
        return [e.value for e in self._query(how, constants.OP_LIST_RANGE, key, **_slice(start, stop)).elements]

    def zset_score(self, key: Data, member: Data, **how: ReadOption) -> float | None:
        found = self._query(how, constants.OP_ZSET_GET, key, elements=[{"name": member}]).elements
        return found[0].score if found else None

    def zset_range(
        self,
        key: Data,
        start: int | None = 0,
        stop: int | None = None,
        *,
        least: float = -math.inf,
        most: float = math.inf,
        reverse: bool = False,
        **how: ReadOption,
    ) -> list[tuple[bytes, float]]:
        """Returns (member, score) in order, for a slice of the members whose scores are from `least` to `most`."""
        kind = constants.OP_ZSET_RANGE_BY_SCORE
        return _scored(self._query(how, kind, key, min=least, max=most, reverse=reverse, **_slice(start, stop)))

    def stream_range(
        self, key: Data, after: StreamId | None = None, limit: int | None = None, *, reverse: bool = False, **how: ReadOption
    ) -> list[StreamEntry]:
        """Returns the entries that follow an ID, or all of them. With `reverse`, the order begins at the newest."""
        return _entries(self._query(how, constants.OP_STREAM_RANGE, key, id=after or {}, limit=_or_all(limit), reverse=reverse))

    def length(self, key: Data, type: constants.Type, **how: ReadOption) -> int:
        """Returns the number of elements in a collection of a type such as TYPE_LIST."""
        kinds = {
            constants.TYPE_HASH: constants.OP_HASH_RANGE,
            constants.TYPE_SET: constants.OP_SET_RANGE,
            constants.TYPE_LIST: constants.OP_LIST_RANGE,
            constants.TYPE_ZSET: constants.OP_ZSET_RANGE,
            constants.TYPE_STREAM: constants.OP_STREAM_RANGE,
        }
        if type not in kinds:
            raise Invalid(f"{type!r} is not the type of a collection")
        return self._query(how, kinds[type], key).number


class Operations(Queries):
    """The methods that write. Unless they say otherwise, they return the number of elements that were new or were removed."""

    def _operate(self, how: dict[str, Any], token: Data | None, kind: int, key: Data, **members: Any) -> Result:
        raise NotImplementedError

    # ---- hashes and sets

    def hash_put(self, key: Data, fields: Mapping[Name, Data], token: Data | None = None, **how: WriteOption) -> int:
        return self._operate(how, token, constants.OP_HASH_PUT, key, elements=_fields(fields)).number

    def hash_delete(self, key: Data, names: Iterable[Data], token: Data | None = None, **how: WriteOption) -> int:
        return self._operate(how, token, constants.OP_HASH_DELETE, key, elements=_each("name", names)).number

    def set_add(self, key: Data, members: Iterable[Data], token: Data | None = None, **how: WriteOption) -> int:
        return self._operate(how, token, constants.OP_SET_ADD, key, elements=_each("name", members)).number

    def set_remove(self, key: Data, members: Iterable[Data], token: Data | None = None, **how: WriteOption) -> int:
        return self._operate(how, token, constants.OP_SET_REMOVE, key, elements=_each("name", members)).number

    # ---- lists

    def list_push(self, key: Data, values: Iterable[Data], token: Data | None = None, *, head: bool = False, **how: WriteOption) -> int:
        """Adds the values one by one at the tail or the head, and returns the new length."""
        return self._operate(how, token, constants.OP_LIST_PUSH, key, elements=_each("value", values), reverse=head).number

    def list_pop(self, key: Data, limit: int = 1, *, tail: bool = False, **how: WriteOption) -> list[bytes]:
        """Removes and returns up to `limit` values from the head or the tail. It does not wait for values."""
        return [e.value for e in self._operate(how, None, constants.OP_LIST_POP, key, limit=limit, reverse=tail).elements]

    def list_remove(self, key: Data, values: Iterable[Data], token: Data | None = None, **how: WriteOption) -> int:
        """Removes the first occurrence of each value."""
        return self._operate(how, token, constants.OP_LIST_REMOVE, key, elements=_each("value", values)).number

    def list_trim(self, key: Data, start: int, stop: int | None = None, token: Data | None = None, **how: WriteOption) -> int:
        """Keeps only a slice of the list."""
        return self._operate(how, token, constants.OP_LIST_TRIM, key, **_slice(start, stop)).number

    # ---- sorted sets

    def zset_add(self, key: Data, scores: Mapping[Name, float], token: Data | None = None, **how: WriteOption) -> int:
        members = [{"name": member, "score": score} for member, score in scores.items()]
        return self._operate(how, token, constants.OP_ZSET_ADD, key, elements=members).number

    def zset_remove(self, key: Data, members: Iterable[Data], token: Data | None = None, **how: WriteOption) -> int:
        return self._operate(how, token, constants.OP_ZSET_REMOVE, key, elements=_each("name", members)).number

    def zset_pop(self, key: Data, limit: int = 1, *, reverse: bool = False, **how: WriteOption) -> list[tuple[bytes, float]]:
        """Removes and returns up to `limit` members with the lowest scores, or with `reverse` the highest."""
        return _scored(self._operate(how, None, constants.OP_ZSET_POP, key, limit=limit, reverse=reverse))

    # ---- streams

    def stream_add(
        self, key: Data, fields: Mapping[Name, Data], token: Data | None = None, *, id: StreamId | None = None, **how: WriteOption
    ) -> StreamId:
        """Appends an entry, and returns its ID."""
        return self._operate(how, token, constants.OP_STREAM_ADD, key, elements=_fields(fields), id=id or {}).id

    def stream_delete(self, key: Data, ids: Iterable[StreamId], token: Data | None = None, **how: WriteOption) -> int:
        return self._operate(how, token, constants.OP_STREAM_DELETE, key, elements=_each("id", ids)).number

    def stream_trim(self, key: Data, limit: int, token: Data | None = None, **how: WriteOption) -> int:
        """Keeps only the newest `limit` entries."""
        return self._operate(how, token, constants.OP_STREAM_TRIM, key, limit=limit, start=0 if limit else constants.ALL).number

    def group_create(self, key: Data, group: Data, after: StreamId | None = None, **how: WriteOption) -> bool:
        """Creates a consumer group, and the stream if needed. Returns False if the group exists already."""
        return bool(self._operate(how, None, constants.OP_GROUP_CREATE, key, group=group, id=after or {}).number)

    def group_read(self, key: Data, group: Data, consumer: Data, limit: int = 1, **how: WriteOption) -> list[StreamEntry]:
        """Delivers new entries, which are pending until group_ack. Raises NotFound if there is no such group."""
        return _entries(self._operate(how, None, constants.OP_GROUP_READ, key, group=group, consumer=consumer, limit=limit))

    def group_claim(self, key: Data, group: Data, consumer: Data, idle_ms: int, limit: int = 1, **how: WriteOption) -> list[StreamEntry]:
        """Delivers entries again that have been pending for at least idle_ms since their last delivery."""
        return _entries(self._operate(how, None, constants.OP_GROUP_CLAIM, key, group=group, consumer=consumer, ms=idle_ms, limit=limit))

    def group_ack(self, key: Data, group: Data, ids: Iterable[StreamId], token: Data | None = None, **how: WriteOption) -> int:
        return self._operate(how, token, constants.OP_GROUP_ACK, key, group=group, elements=_each("id", ids)).number

    # ---- the expiry time of a key of any type; these return whether the key exists

    def expire_after(self, key: Data, life_ms: int, token: Data | None = None, **how: WriteOption) -> bool:
        return bool(self._operate(how, token, constants.OP_EXPIRE_AFTER, key, ms=life_ms).number)

    def expire_at(self, key: Data, deadline_ms: int, token: Data | None = None, **how: WriteOption) -> bool:
        """Takes a time in Unix milliseconds. A time in the past deletes the key."""
        return bool(self._operate(how, token, constants.OP_EXPIRE_AT, key, ms=deadline_ms).number)

    def persist(self, key: Data, token: Data | None = None, **how: WriteOption) -> bool:
        return bool(self._operate(how, token, constants.OP_PERSIST, key).number)
