"""Opening an engine, with or without a coordinator and network ports, and restoring one from a backup."""

from __future__ import annotations

import contextlib
import ctypes
import inspect
import os
import threading
import traceback
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Union

from . import _c, _options, records
from ._calls import check, has_run, in_thread, with_progress
from ._marshal import Data, decode, to_bytes, to_list
from ._options import COORDINATOR_FLAGS, KEY_FLAGS, LIVE_OPTIONS, EngineOption, LiveOption, RestoreOption, ServerOption
from ._relay import Relay
from .admin import Administration
from .data import Store
from .errors import BadKey, Invalid, NotFound
from .feed import Feeds
from .two_phase import Participant

Path = Union[str, bytes, "os.PathLike[str]"]
Flag = Union[int, Path, "Sequence[int | Path]", None]  # the value of a daemon's flag
MasterKey = Union[dict[str, Any], Callable[[], Data], None]  # {"file": path}, {"command": text}, or a function that returns the key

_RELAYED = ("log", "on_role_change", "on_primary", "may_follow")  # the engine's threads call these; the opening thread calls `cancel`


def _master_key(source: MasterKey, open_relay: Callable[..., Relay]) -> Any:
    def read(text: int, capacity: int, length: Any) -> None:
        assert callable(source)
        key = to_bytes(source())
        if len(key) >= capacity:
            raise BadKey(f"the master key function returned {len(key)} bytes; the limit is {capacity - 1}")
        ctypes.memmove(text, key, len(key))
        length[0] = len(key)

    if source is None:
        return None
    fields = {"fn": read} if callable(source) else source
    if isinstance(fields, dict) and callable(fields.get("fn")):
        relay = open_relay(key=fields["fn"])
        fields = {**fields, "fn": relay.address("key"), "arg": relay.arg}
    return _c.dw_master_key.to_c(fields)


def _refuse_on_error(may_follow: Callable[[str], object]) -> Callable[[str], bool]:
    def ask(user: str) -> bool:
        try:
            return bool(has_run(may_follow(user)))
        except BaseException:  # a failed callback would return an error code, which means yes
            traceback.print_exc()
            return False

    return ask


class Engine(Store, Feeds, Administration, Participant):
    """A node with its data directory. It stays open until close(), the end of a with statement, or the program's exit.
    If the program drops an open engine, it is closed with a ResourceWarning.

    The options are the fields of dw_options. `coordinator` has the fields of dw_coordinator, and turns on automatic
    failover. `master_key` has those of dw_master_key. Each option can also be spelled as for a Server, such as
    mode="sync", ack_timeout="5s" or listen=7400. With read_only, the engine shows the directory as it is now, even while
    another process writes to it.
    """

    def __init__(self, directory: Path, *, read_only: bool = False, **options: EngineOption) -> None:
        super().__init__()
        master_key = _options.take_struct(options, "master_key", KEY_FLAGS)
        coordinator = _options.take_struct(options, "coordinator", COORDINATOR_FLAGS)
        path, size = os.fsencode(directory), _c.dw_options.size
        self._options = _c.dw_options.ctype()
        _c.dw_options_init_sized(self._options, size)
        with self._opening():
            key = _master_key((coordinator or {}).get("master_key", master_key), self._relay)
            self._fill(_c.dw_options, self._options, _options.as_fields(options))
            if coordinator is not None:
                if read_only:
                    raise Invalid("a read-only engine cannot use a coordinator")
                in_thread(lambda interrupted: self._open_coordinated(path, {**(coordinator or {}), "master_key": key}, interrupted))
            elif read_only and key:
                self._adopt(_c.dw_open_read_only_encrypted, path, self._options, key)
            elif read_only:
                self._adopt(_c.dw_open_read_only, path, self._options)
            elif key:
                self._adopt(_c.dw_open_encrypted, path, self._options, size, key)
            else:
                self._adopt(_c.dw_open_sized, path, self._options, size)

    def _ack_timeout_ms(self) -> int:
        return int(self._options.ack_timeout_ms)

    def _fill(self, kind: Any, struct: Any, options: dict[str, Any]) -> Any:
        callbacks = {name: value for name, value in options.items() if callable(value)}
        for name, function in callbacks.items():
            if inspect.iscoroutinefunction(function):
                raise TypeError(f"{name} cannot be async, because the engine calls it outside any event loop; pass a plain function")
        if "may_follow" in callbacks:
            callbacks["may_follow"] = _refuse_on_error(callbacks["may_follow"])
        fields: dict[str, Any] = {name: self._callback(function) for name, function in callbacks.items()}
        if relayed := {name: fields[name] for name in _RELAYED if name in fields}:
            shares_arg = "arg" in kind.fields
            if shares_arg and options.get("arg"):
                raise Invalid("arg cannot be combined with a callback that is a Python function")
            relay = self._relay(**relayed)
            for name in relayed:
                fields[name], fields["arg" if shares_arg else f"{name}_arg"] = relay.address(name), relay.arg
        return kind.fill(struct, {**options, **fields})

    def _open_coordinated(self, path: bytes, options: dict[str, Any], interrupted: threading.Event) -> None:
        coordinator, size = _c.dw_coordinator.ctype(), _c.dw_coordinator.size
        _c.dw_coordinator_init(coordinator, size)
        self._fill(_c.dw_coordinator, coordinator, _cancellable(options, interrupted))
        self._adopt(_c.dw_open_coordinated, path, self._options, _c.dw_options.size, coordinator, size)

    def options_change(self, **options: LiveOption) -> None:
        """Changes options of the running engine, all or none. dw_options_change lists those that can change."""
        options = _options.as_fields(options)
        for name in options:
            if name not in LIVE_OPTIONS:
                raise Invalid(f"{name} cannot change while the engine is open; these can: {', '.join(LIVE_OPTIONS)}")
        with self._guard(), self._changing:
            changed = _c.dw_options.fill(_c.dw_options.ctype.from_buffer_copy(self._options), options)
            self._do(_c.dw_options_change, changed, _c.dw_options.size)
            _c.dw_options.fill(self._options, options)


def _cancellable(options: dict[str, Any], interrupted: threading.Event) -> dict[str, Any]:
    cancel = options.get("cancel")
    return {**options, "cancel": lambda: interrupted.is_set() or bool(cancel and cancel())}


class Server(Engine):
    """An engine that also has everything of a daemon: the Redis port, the admin socket, the HTTP port and users.

    `flags` is a daemon's command line. A keyword argument is either a field of dw_server_options or another flag:
    node_id=1 means --node-id 1, auto_rejoin=True means --auto-rejoin, and a list is joined with commas. Each option of
    Engine that a daemon has can also be spelled as there, such as mode=SYNC or ack_timeout_ms=5000.
    """

    def __init__(self, directory: Path | None = None, flags: Iterable[str] = (), **options: ServerOption) -> None:
        Store.__init__(self)
        options = _options.as_flags(options)
        own = {name: options.pop(name) for name in _c.dw_server_options.settable if name in options}
        words = [os.fsencode(flag) for flag in to_list(flags)]
        for name, value in {"data": directory, **options}.items():
            flag = b"--" + name.replace("_", "-").encode()
            if value is False:
                raise Invalid(f'{name} cannot be False; omit a switch to turn it off, and pass "no" to a YES|NO option')
            if value is True:
                words.append(flag)
            elif value is not None:
                words.append(flag + b"=" + b",".join(_word(name, one) for one in (value if isinstance(value, (list, tuple)) else [value])))

        def open_server(interrupted: threading.Event) -> None:
            struct = self._fill(_c.dw_server_options, _c.dw_server_options.ctype(), _cancellable(own, interrupted))
            self._adopt(_c.dw_server_open, [*words, None], struct, _c.dw_server_options.size)

        with self._opening():
            in_thread(open_server)

    def _ack_timeout_ms(self) -> int:
        return _options.quantity("ack_timeout_ms", str(self.setting("ack-timeout")))

    def ports(self) -> tuple[int, int]:
        """Returns the Redis port and the HTTP port. A port that is not open is 0."""
        resp = ctypes.c_uint16()
        http = self._fetch(_c.dw_server_ports, resp)
        return resp.value, http

    def setting(self, name: str) -> str | None:
        """Returns the value of a daemon's setting, such as "ack-timeout", or None if it has none."""
        try:
            return decode(self._fetch(_c.dw_server_get, name))
        except NotFound:
            return None

    def setting_change(self, name: str, value: str | None) -> None:
        """Changes a setting until the node stops, as CONFIG SET does. None goes back to the configured value."""
        self._do(_c.dw_server_set, name, value)

    def options_change(self, **options: LiveOption) -> None:
        raise Invalid("a Server has the settings of a daemon; change them with setting_change")

    def reload(self) -> None:
        """Reopens the log file and reloads the configuration file, as SIGHUP does for a daemon."""
        self._do(_c.dw_server_reload)


def _word(name: str, value: Any) -> bytes:
    if not isinstance(value, (int, str, bytes, os.PathLike)):
        raise TypeError(f"{name} must be text or an integer, as on a daemon's command line, but it is a {type(value).__name__}")
    return os.fsencode(str(value) if isinstance(value, int) else value)


def declare_copy_dir(directory: Path) -> None:
    """Declares that a data directory, which must not be open, was rolled back to a snapshot."""
    check(_c.dw_declare_copy_dir(os.fsencode(directory)))


def restore(
    url: Data,
    directory: Path | None,
    *,
    master_key: MasterKey = None,
    progress: Callable[[int, int, int], object] | None = None,
    **options: RestoreOption,
) -> records.RestoreResult:
    """Restores an archive into a new directory. The options are the fields of dw_restore_options, such as to_lsn."""
    result, size = _c.dw_restore_result.ctype(), _c.dw_restore_result.size
    path = None if directory is None else os.fsencode(directory)

    def call(report: Any) -> int:
        return int(_c.dw_restore(url, path, {**options, "progress": report}, _c.dw_restore_options.size, result, size))

    with contextlib.ExitStack() as relays:
        options["master_key"] = _master_key(master_key, lambda **functions: relays.enter_context(contextlib.closing(Relay(**functions))))
        with_progress(call, progress)
    return _c.dw_restore_result.from_c(result)
