"""dabbawal, an embeddable replicated key-value store. docs/guides/python.md is the guide to this package.

    import dabbawal

    with dabbawal.Engine("/tmp/app") as db:
        db["city"] = "Mumbai"
        print(db["city"])                          # b'Mumbai'

Keys and values are bytes. A str is encoded as UTF-8. Options are keyword arguments, named after the fields of the C structs:

    Engine(dir, listen="127.0.0.1:7400")
    db.put(key, value, mode=SYNC, acks=1)
    db.get(key, max_staleness_ms=500)
"""

# ruff: noqa: F403

from . import _c, constants
from . import records as records
from ._calls import text_at as _text_at
from ._marshal import U32 as _U32
from ._marshal import Data as Data
from .batch import Batch as Batch
from .batch import make_token as make_token
from .constants import *
from .engine import Engine as Engine
from .engine import Server as Server
from .engine import declare_copy_dir as declare_copy_dir
from .engine import restore as restore
from .errors import *
from .errors import Invalid as Invalid
from .feed import Feed as Feed
from .operations import StreamEntry as StreamEntry
from .records import StreamId as StreamId
from .two_phase import Remote as Remote
from .two_phase import commit_across as commit_across
from .two_phase import recover_across as recover_across
from .views import Cursor as Cursor
from .views import Records as Records
from .views import Snapshot as Snapshot
from .views import Transaction as Transaction

__version__ = f"{constants.VERSION_MAJOR}.{constants.VERSION_MINOR}.{constants.VERSION_PATCH}"

# Short names for the values of `ack` and `durability`.
RECEIVED, DURABLE, APPLIED = constants.ACK_RECEIVED, constants.ACK_DURABLE, constants.ACK_APPLIED
OS, DISK = constants.DURABILITY_OS, constants.DURABILITY_DISK

# The ctypes structures that earlier releases exported.
Options, WriteOptions, ReadOptions = _c.dw_options.ctype, _c.dw_write_options.ctype, _c.dw_read_options.ctype
Range, Bounds, Value = _c.dw_range.ctype, _c.dw_bounds.ctype, _c.dw_value.ctype


def key_slot(key: Data) -> int:
    """Returns the key's hash slot, as Redis Cluster computes it."""
    return int(_c.dw_key_slot(key))


def ack_regions(count: int) -> int:
    """Returns the number to add to `acks` so that a write waits for voters in `count` other regions."""
    if not 1 <= _U32.to_c(count) < constants.MAX_REGIONS:
        raise Invalid(f"a write can wait for 1 to {constants.MAX_REGIONS - 1} other regions, not {count}")
    return count << 16


def library_version() -> str:
    """Returns the version of the C library that was loaded."""
    return _text_at(_c.dw_version())


def link_state_name(state: int) -> str:
    return _text_at(_c.dw_link_state_name(state))


def link_priority_name(priority: int) -> str:
    return _text_at(_c.dw_link_priority_name(priority))


def txn_state_name(state: int) -> str:
    return _text_at(_c.dw_txn_state_name(state))
