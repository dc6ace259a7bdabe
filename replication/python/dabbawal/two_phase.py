"""One transaction over several clusters: docs/guides/two-phase-commit.md."""

from __future__ import annotations

import contextlib
import ctypes
import os
from collections.abc import Iterable
from typing import Any

from . import _c, constants, records
from ._calls import check, check_change, error_for, read_options
from ._handles import Child, Node
from ._marshal import Data, Function, to_bytes
from ._options import ReadOption, WriteOption
from .batch import token_bytes
from .errors import Invalid
from .views import Transaction


class _NoEngine(Node):
    def _guard(self) -> Any:
        if self._pid != os.getpid():
            raise Invalid("this connection was opened before fork() and can be used only in the parent process")
        return super()._guard()


def _command(words: tuple[Data | int, ...]) -> list[bytes]:
    return [b"%d" % word if isinstance(word, int) else to_bytes(word) for word in words]


class Remote(Child):
    """A connection to the primary of a cluster of daemons. The options are user, credentials_dir and timeout_ms."""

    _destroy = _c.dw_remote_close

    def __init__(self, remotes: Data, **options: Any) -> None:
        super().__init__(_NoEngine(), lambda out: _c.dw_remote_open(remotes, options, out))

    def call(self, *words: Data | int) -> bytes | None:
        """Runs a Redis command now, such as WATCH or GET. Returns the reply's text, or None for a null reply."""
        reply = _c.dw_bytes.ctype()
        with self._node._guard(), self._lock:
            rc = _c.dw_remote_call(self._handle, _command(words), len(words), reply)
            if rc == constants.NOT_FOUND:
                return None
            check_change(rc)
            return bytes(_c.dw_bytes.from_c(reply))

    def queue(self, *words: Data | int) -> None:
        """Adds a Redis command to this cluster's part of the next commit_across."""
        check(self._call(_c.dw_remote_queue, _command(words), len(words)))

    def discard(self) -> None:
        """Drops the queued commands and the watched keys."""
        self._call(_c.dw_remote_discard)


def _flags(accept_risk: bool, force: bool = False) -> int:
    return (constants.PREPARED_ACCEPT_RISK if accept_risk else 0) | (constants.PREPARED_FORCE if force else 0)


def commit_across(participants: Iterable[Transaction | Remote], *, accept_risk: bool = False, **options: Any) -> bytes:
    """Commits all parts or none, ends the transactions, and returns the id. The first participant stores the decision.

    The options are remotes, user, credentials and timeout_ms. An Error has the `id`, the `decider`, and the `state`
    TXN_ABORTED, TXN_COMMITTED or TXN_UNKNOWN. Only after TXN_ABORTED is it safe to run the transaction again.
    """
    parts = list(participants)
    result = _c.dw_across_result.ctype()
    try:
        if not all(isinstance(part, (Transaction, Remote)) for part in parts):
            raise TypeError("each participant must be a Transaction or a Remote")
        with contextlib.ExitStack() as locks:
            for lock in [part._node._guard() for part in parts] + sorted((part._lock for part in parts), key=id):
                locks.enter_context(lock)
            handles = [{"remote": p._handle} if isinstance(p, Remote) else {"engine": p._node._handle, "txn": p._handle} for p in parts]
            rc = _c.dw_commit_across(handles, len(handles), {"flags": _flags(accept_risk), **options}, result)
            error = error_for(rc) if rc else None
    finally:
        for part in parts:
            if isinstance(part, Transaction):
                part.close()
            elif isinstance(part, Remote):
                with contextlib.suppress(Invalid):  # it may be closed
                    part.discard()  # also after a TypeError, or its commands would join the next transaction
    outcome = _c.dw_across_result.from_c(result)
    if error:
        error.id, error.state, error.decider = outcome.id, outcome.state, outcome.decider
        error.in_doubt = outcome.state != constants.TXN_ABORTED
        raise error
    return bytes(outcome.id)


def recover_across(engines: Iterable[Node]) -> None:
    """Finishes the transactions between these engines that a crash has interrupted. No commit_across may be running."""
    nodes = list(engines)
    with contextlib.ExitStack() as locks:
        for node in nodes:
            locks.enter_context(node._guard())
        check_change(_c.dw_recover_across((ctypes.c_void_p * len(nodes))(*(node._handle for node in nodes)), len(nodes)))


class Participant(Node):
    """The methods of Engine for the single steps after Transaction.prepare. dabbawal_prepared.h describes them."""

    def _state(self, function: Function, how: dict[str, int], *arguments: Any) -> int:
        state = ctypes.c_int()
        self._change_with(function, how, *arguments, state)
        return state.value

    def prepared_make_id(self) -> bytes:
        """Returns the id for a new transaction that this cluster will decide."""
        return bytes(self._fetch(_c.dw_prepared_make_id))

    def prepared_commit(self, txn_id: Data, *, accept_risk: bool = False, force: bool = False, **how: WriteOption) -> int:
        return self._write(_c.dw_prepared_commit, how, token_bytes(txn_id), _flags(accept_risk, force))

    def prepared_abort(self, txn_id: Data, *, accept_risk: bool = False, force: bool = False, **how: WriteOption) -> int:
        return self._write(_c.dw_prepared_abort, how, token_bytes(txn_id), _flags(accept_risk, force))

    def prepared_decision(self, txn_id: Data, decider: Data, *, accept_risk: bool = False, **how: WriteOption) -> int:
        """Returns the decision, such as TXN_COMMITTED, and aborts the transaction if there is none."""
        return self._state(_c.dw_prepared_decision, how, token_bytes(txn_id), decider, _flags(accept_risk))

    def prepared_confirm(self, txn_id: Data, decider: Data, participant: int, *, accept_risk: bool = False, **how: WriteOption) -> int:
        return self._state(_c.dw_prepared_confirm, how, token_bytes(txn_id), decider, participant, _flags(accept_risk))

    def prepared_forget(self, txn_id: Data, *, accept_risk: bool = False, force: bool = False, **how: WriteOption) -> None:
        self._change_with(_c.dw_prepared_forget, how, token_bytes(txn_id), _flags(accept_risk, force))

    def prepared_list(self, **how: ReadOption) -> list[records.Prepared]:
        return self._list(_c.dw_prepared_list, read_options(how))

    def prepared_get(self, txn_id: Data, **how: ReadOption) -> records.Prepared:
        return self._fetch(_c.dw_prepared_get, read_options(how), token_bytes(txn_id))

    def prepared_locks(self, txn_id: Data, **how: ReadOption) -> list[records.Lock]:
        return self._visit(_c.dw_prepared_locks, read_options(how), token_bytes(txn_id))
