"""The spellings of options. An option can have the name and value of a C struct's field, or those of a daemon's flag.

Engine converts all of them to fields, and Server to flags. This module must not need the library, because stubs.py
imports it.
"""

from __future__ import annotations

import os
import re
from typing import Any

from . import constants
from .errors import Invalid

# The annotations of **options. stubs.py replaces each with the keywords that it stands for, and their types.
ReadOption = Any
WriteOption = Any
EngineOption = Any
ServerOption = Any
LiveOption = Any
FeedOption = Any
PolicyOption = Any
PromoteOption = Any
RestoreOption = Any

LIVE_OPTIONS = """mode ack durability ack_timeout_ms sync_interval_ms priority zstd_level retain_bytes retain_ms scrub_bytes_per_s
    scrub_interval_ms token_ms token_bytes catch_up_bytes_per_s""".split()

# The flag of each field of dw_options that has another name.
ENGINE_FLAGS = {
    "ack_timeout_ms": "ack_timeout",
    "apply_delay_ms": "apply_delay",
    "archive_ms": "archive_interval",
    "block_cache_bytes": "block_cache",
    "catch_up_bytes_per_s": "catch_up_rate",
    "heartbeat_ms": "heartbeat",
    "memory_bytes": "memory",
    "memtable_bytes": "memtable",
    "peer_timeout_ms": "peer_timeout",
    "record_cache_bytes": "record_cache",
    "retain_ms": "retain",
    "scrub_bytes_per_s": "scrub_rate",
    "scrub_interval_ms": "scrub_interval",
    "sync_interval_ms": "sync_interval",
    "token_ms": "token_retain",
}
# The keyword of Server for each field of dw_coordinator.
COORDINATOR_FLAGS = {
    "url": "coordinator",
    **{name: name for name in "cluster_name advertise app_address missed_renewals on_primary cancel wait_ms".split()},
    **{name: f"coordinator_{name}" for name in ("ca", "cert", "key", "user", "password_file")},
    "preferred_region": "prefer_region",
    "lease_ttl_ms": "lease_ttl",
    "renew_ms": "renew_interval",
    "poll_ms": "poll_interval",
    "candidate_wait_ms": "candidate_wait",
    "cooldown_ms": "failover_cooldown",
    "max_lag_ms": "failover_max_lag",
    "max_per_hour": "max_failovers_per_hour",
    "keep": "on_coordinator_loss",
    "early": "early_takeover",
}
KEY_FLAGS = {"file": "key_file", "command": "key_command"}  # of dw_master_key
# The words that flags take, by field.
WORDS: dict[str, dict[str, int]] = {
    "role": {"primary": constants.PRIMARY, "follower": constants.FOLLOWER},
    "mode": {"async": constants.ASYNC, "semi-sync": constants.SEMI_SYNC, "sync": constants.SYNC},
    "ack": {"received": constants.ACK_RECEIVED, "durable": constants.ACK_DURABLE, "applied": constants.ACK_APPLIED},
    "durability": {"os": constants.DURABILITY_OS, "disk": constants.DURABILITY_DISK},
    "evict": {"deadline": constants.EVICT_DEADLINE, "unused": constants.EVICT_UNUSED},
    "tls": {"optional": constants.TLS_OPTIONAL, "required": constants.TLS_REQUIRED},
    "keep": {"stop": 0, "keep": 1},
    "early": {"no": 0, "yes": 1},
}
ADDRESSES = ("listen", "primary", "peers", "repair_from", "client_address", "advertise")
LISTS = ("peers", "repair_from", "tls_nodes", "url")

_TIME_UNITS = {"": 1000, "us": 1, "ms": 1000, "s": 10**6, "m": 6 * 10**7, "min": 6 * 10**7, "h": 36 * 10**8, "d": 864 * 10**8}
_SIZE_UNITS = {"": 1, "b": 1, **{unit + end: 1024 ** (i + 1) for i, unit in enumerate("kmgt") for end in ("", "b", "ib")}}


def is_quantity(field: str) -> bool:
    return field.endswith(("_ms", "_bytes", "_bytes_per_s"))


def quantity(field: str, text: str) -> int:
    """Converts a time such as "1.5s" to milliseconds, or a size such as "64MiB" to bytes."""
    units, divisor, example = (_TIME_UNITS, 1000, "5s") if field.endswith("_ms") else (_SIZE_UNITS, 1, "64MiB")
    match = re.fullmatch(r"([0-9]{1,20})(?:\.([0-9]{1,20}))? ?([a-z]*)", text.lower())
    if not match or match[3] not in units:
        raise Invalid(f'{field}: {text!r} is not a number with a unit, such as "{example}"')
    decimals = match[2] or ""
    number, rest = divmod(int(match[1] + decimals) * units[match[3]], divisor * 10 ** len(decimals))
    if rest and divisor > 1:
        raise Invalid(f"{field}: {text!r} is not a whole number of milliseconds")
    return int(number)


def _address(value: Any) -> Any:
    is_port = (isinstance(value, int) and not isinstance(value, bool)) or (isinstance(value, str) and value.isdigit())
    return f"127.0.0.1:{value}" if is_port else value


def _field_value(field: str, value: Any) -> Any:
    if field in LISTS and isinstance(value, (list, tuple)):
        return ",".join(os.fsdecode(_field_value(field, one)) for one in value)
    if field in ADDRESSES:
        return ",".join(map(_address, value.split(","))) if isinstance(value, str) else _address(value)
    if not isinstance(value, str):
        return value
    if field in WORDS:
        if value not in WORDS[field]:
            raise Invalid(f"{field} must be one of {', '.join(WORDS[field])}, but it is {value!r}")
        return WORDS[field][value]
    return quantity(field, value) if is_quantity(field) else value


def _set(options: dict[str, Any], name: str, value: Any) -> None:
    if name in options:
        raise TypeError(f"the option {name} is given twice, in different spellings")
    options[name] = value


def as_fields(options: dict[str, Any], flags: dict[str, str] = ENGINE_FLAGS) -> dict[str, Any]:
    names = {flag: field for field, flag in flags.items()}
    fields: dict[str, Any] = {}
    for name, value in options.items():
        field = names.get(name, name)
        _set(fields, field, _field_value(field, value))
    return fields


def take_struct(options: dict[str, Any], name: str, flags: dict[str, str]) -> Any:
    """Removes an option that is a struct, and the flags that stand for its fields. Returns the struct or None."""
    whole = options.pop(name, None)
    parts = {flag: options.pop(flag) for flag in flags.values() if flag in options}
    if name in flags.values() and not isinstance(whole, dict):
        parts[name], whole = whole, None
    fields = as_fields({flag: value for flag, value in parts.items() if value is not None}, flags)
    if not isinstance(whole, dict):
        if whole is not None and fields:
            raise TypeError(f"the option {name} is given twice, in different spellings")
        return fields or whole
    for field, value in as_fields(whole, {}).items():
        _set(fields, field, value)
    return fields


def as_flags(options: dict[str, Any]) -> dict[str, Any]:
    """Returns the keywords of a Server. The daemon's parser checks the values."""
    flags: dict[str, Any] = {}

    def add(fields: dict[str, Any], names: dict[str, str]) -> None:
        for field, value in fields.items():
            if field == "coordinator" and isinstance(value, dict):
                add(value, COORDINATOR_FLAGS)
            elif field == "master_key" and value is not None:
                if not isinstance(value, dict) or set(value) - set(KEY_FLAGS):
                    raise Invalid('the master key of a Server must be {"file": path} or {"command": text}')
                add(value, KEY_FLAGS)
            elif value is not None:
                _set(flags, names.get(field, field), _flag_value(field, value))

    add(options, ENGINE_FLAGS)
    return flags


def _flag_value(field: str, value: Any) -> Any:
    if field == "role":  # a field of dw_server_options
        return _field_value(field, value)
    if field == "auto_rejoin" and isinstance(value, int):
        return bool(value) or None
    if field not in WORDS or not isinstance(value, int):
        return value
    if value is True and field not in ("keep", "early"):
        raise TypeError(f"{field}: expected one of the package's constants, but got True")
    return next((word for word, number in WORDS[field].items() if number == value), value or None)  # 0 is the default
