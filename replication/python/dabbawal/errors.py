"""One exception for each result code of the C API."""

from __future__ import annotations

from . import constants


class Error(Exception):
    """Raised when a call returns a code other than DW_OK. Each code has its own subclass."""

    code: int
    in_doubt = False  # whether the call's change may take effect despite this error
    lsn = 0  # of a write that is in doubt, for Engine.wait; 0 if it is not known
    id = b""  # after commit_across: the transaction's id
    decider = ""  # after commit_across: the cluster id with which to ask for the decision
    state = constants.TXN_ABORTED  # after commit_across: its outcome


class NotFound(Error, KeyError):
    """The key, or whatever else the call names, does not exist."""

    code = constants.NOT_FOUND


class Invalid(Error, ValueError):
    """An argument is wrong. Nothing was done."""

    code = constants.INVALID


class Io(Error):
    """The operating system or the store failed."""

    code = constants.IO


class Corrupt(Error):
    """Data on disk or from a peer is damaged."""

    code = constants.CORRUPT


class NoSpace(Error):
    """The disk is full. Nothing was written."""

    code = constants.NO_SPACE


class Locked(Error):
    """The directory is already open, or another change is in progress."""

    code = constants.LOCKED


class ReadOnly(Error):
    """This node is a follower, or was opened for reading only."""

    code = constants.READ_ONLY


class Stale(Error):
    """The requested consistency could not be met in time."""

    code = constants.STALE


class Timeout(Error):
    """The call timed out. Check in_doubt to see whether a write may still be committed."""

    code = constants.TIMEOUT


class NotEnoughFollowers(Error):
    """Too few followers are connected. Nothing was written."""

    code = constants.NOT_ENOUGH_FOLLOWERS


class Diverged(Error):
    """The histories differ, or the data belongs to another cluster."""

    code = constants.DIVERGED


class Closed(Error):
    """The engine is closed or closing."""

    code = constants.CLOSED


class NoMemory(Error):
    """There is not enough memory, or there are too few file descriptors."""

    code = constants.NO_MEMORY


class Unsupported(Error):
    """This library or another node lacks the feature."""

    code = constants.UNSUPPORTED


class Fenced(Error):
    """Another node has become the primary."""

    code = constants.FENCED


class WouldBlock(Error):
    """The write queue is full. Nothing was queued."""

    code = constants.WOULD_BLOCK


class Conflict(Error):
    """A condition or a bound does not hold, or another writer changed what was read. Nothing was written."""

    code = constants.CONFLICT
    failed_condition: int | None = None  # the index of the batch's condition that does not hold
    added: tuple[int, ...] = ()  # if a counter would leave its bounds, the last number is its current value
    reads_changed: bool | None = None  # whether a new transaction can succeed; None if the program raised this error itself


class WrongType(Error, TypeError):
    """The key holds another type than the call needs."""

    code = constants.WRONG_TYPE


class NotHome(Error):
    """Only another cluster may write this key."""

    code = constants.NOT_HOME


class Overloaded(Error):
    """Admission control refused the write. The message begins with retry-after-ms=N."""

    code = constants.OVERLOADED


class BadKey(Error):
    """The master key is wrong or missing."""

    code = constants.BAD_KEY


class Residency(Error):
    """A residency rule forbids the call."""

    code = constants.RESIDENCY


class WrongShard(Error):
    """This shard does not serve the key. Nothing was done, and `slot_get` names the owner."""

    code = constants.WRONG_SHARD


_KINDS = {kind.code: kind for kind in Error.__subclasses__()}
