"""The change feed and its named consumers: docs/guides/change-feed.md."""

from __future__ import annotations

import ctypes
import time
from collections.abc import Iterator

from . import _c, constants, records
from ._calls import check, read_options
from ._handles import Child, Node
from ._marshal import U32, Data
from ._options import FeedOption, ReadOption, WriteOption
from .errors import NotFound

_SLICE_MS = 100  # so that Ctrl-C and close() need not wait for the next change


class Feed(Child):
    """The committed changes, in order. A for loop waits for new changes without limit."""

    _destroy = _c.dw_feed_close

    def next(self, wait_ms: int | None = None) -> records.Change | None:
        """Returns the next change, or None after wait_ms without one. Raises NotFound at the end of FEED_SNAPSHOT_ONLY."""
        end = float("inf") if wait_ms is None else time.monotonic() * 1000 + U32.to_c(wait_ms)
        change = ctypes.c_void_p()
        while True:
            left_ms = max(0, end - time.monotonic() * 1000)
            with self._node._guard(), self._lock:
                rc = _c.dw_feed_next(self._handle, int(min(left_ms, _SLICE_MS)), change)
                if rc != constants.TIMEOUT:
                    check(rc)
                    result: records.Change = _c.dw_change.at(change.value or 0)
                    return result
            if left_ms <= _SLICE_MS:
                return None

    def __iter__(self) -> Iterator[records.Change]:
        try:
            yield from iter(self.next, None)
        except NotFound:
            return

    def position(self) -> str:
        """Returns the position after the last complete commit. Save it, and pass it to Engine.feed to continue."""
        return str(self._fetch(_c.dw_feed_position))

    def dropped(self) -> records.Dropped:
        """After Diverged, describes the commits that are no longer in the cluster's history."""
        result: records.Dropped = self._fetch(_c.dw_feed_dropped)
        return result


class Feeds(Node):
    def feed(self, position: str | None = None, *, read: dict[str, int] | None = None, **options: FeedOption) -> Feed:
        """Opens a feed at a position, or at the present. The options are those of dw_feed_options, such as prefix."""
        options = {"from_": position, "read": read_options(read or {}) or {}, **options}
        return Feed(self, lambda out: self._call(_c.dw_feed_open, options, out))

    def consumer_create(self, name: Data, position: str | None = None, retain_bytes: int = 0, snapshot: bool = False, **how: WriteOption) -> None:
        self._change_with(_c.dw_consumer_create, how, name, {"from_": position, "retain_bytes": retain_bytes, "snapshot": snapshot})

    def consumer_ack(self, name: Data, position: str, **how: WriteOption) -> None:
        self._change_with(_c.dw_consumer_ack, how, name, position)

    def consumer_remove(self, name: Data, **how: WriteOption) -> None:
        self._change_with(_c.dw_consumer_remove, how, name)

    def consumer_list(self, **how: ReadOption) -> list[records.Consumer]:
        return self._list(_c.dw_consumer_list, read_options(how))
