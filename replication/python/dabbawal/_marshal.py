"""Loads the library, and converts values between Python and C.

ctypes silently truncates integers and cuts strings at a zero byte. Every argument and struct field therefore passes
through a Kind, which refuses a value that C cannot represent.
"""

from __future__ import annotations

import ctypes
import dataclasses
import functools
import operator
import os
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any, Union

from .errors import Invalid, Unsupported

Data = Union[bytes, bytearray, memoryview, str]


def _load() -> ctypes.CDLL:
    if chosen := os.environ.get("DABBAWAL_LIBRARY"):
        return ctypes.CDLL(chosen)
    for bundled in Path(__file__).parent.glob("libdabbawal*.so"):
        try:
            return ctypes.CDLL(str(bundled))
        except OSError as e:
            raise OSError(f"dabbawal cannot load its library: {e}. Install the system libraries that this wheel was built with") from None
    try:
        return ctypes.CDLL("libdabbawal-server.so.0")
    except OSError:
        return ctypes.CDLL("libdabbawal.so.0")


library = _load()  # a CDLL releases the GIL during each call


def _load_compiled() -> Any:
    try:
        from . import _fast_calls  # type: ignore[attr-defined]
    except ImportError:  # only a wheel has the compiled module
        return None
    _fast_calls.bind(lambda name: ctypes.cast(library[name], ctypes.c_void_p).value)
    return _fast_calls


compiled = _load_compiled()


def to_bytes(data: Data) -> bytes:
    if isinstance(data, bytes):
        return data
    try:
        return data.encode() if isinstance(data, str) else bytes(memoryview(data))  # bytes() alone would accept an int
    except TypeError:
        raise TypeError(f"expected bytes or str, but got {type(data).__name__}") from None


def decode(text: bytes) -> str:
    return text.decode(errors="backslashreplace")


class Kind:
    """A C type. This base class passes values on unchanged."""

    def __init__(self, ctype: Any) -> None:
        self.ctype = ctype

    def to_c(self, value: Any) -> Any:
        return value

    def at(self, address: int, count: int | None = None) -> Any:
        """Copies the value at an address. `count` is the number of elements that are in use."""
        return self.ctype.from_address(address).value

    def from_c(self, value: Any) -> Any:
        """Copies the value of a ctypes object."""
        return self.at(ctypes.addressof(value))

    def from_argument(self, value: Any) -> Any:
        """Converts what ctypes passes to a callback."""
        return value


class Integer(Kind):
    def __init__(self, ctype: Any) -> None:
        super().__init__(ctype)
        values = 1 << 8 * ctypes.sizeof(ctype)
        self.least = -values // 2 if ctype(-1).value < 0 else 0
        self.most = self.least + values - 1

    def to_c(self, value: Any) -> int:
        number = operator.index(value)
        if not self.least <= number <= self.most:
            raise Invalid(f"{number} is out of range: it must be from {self.least} to {self.most}")
        return number


class Enumeration(Integer):
    def to_c(self, value: Any) -> int:
        if value is True:  # it equals 1, which is the weakest choice for mode, ack, durability and tls
            raise TypeError("expected one of the package's constants, but got True")
        return super().to_c(value)


class Text(Kind):
    """const char *, with a terminator"""

    def to_c(self, value: Any) -> bytes | None:
        if value is None:
            return None
        text = os.fsencode(value) if isinstance(value, os.PathLike) else to_bytes(value)
        if b"\0" in text:
            raise Invalid("a name, address or path must not contain a zero byte")
        return text

    def at(self, address: int, count: int | None = None) -> str:
        return self.from_argument(super().at(address))

    def from_argument(self, value: bytes | None) -> str:
        return decode(value or b"")


class Binary(Kind):
    """const void *, whose size is given separately"""

    def to_c(self, value: Data) -> bytes:
        return to_bytes(value)

    def at(self, address: int, count: int | None = None) -> bytes:
        return ctypes.string_at(ADDRESS.at(address), count) if count else b""


class Bytes(Kind):
    """An array of bytes. Unless it is Counted, a value must fill it."""

    def __init__(self, length: int) -> None:
        super().__init__(ctypes.c_ubyte * length)
        self.length = length

    def to_c(self, value: Data) -> Any:
        data = to_bytes(value)
        if len(data) != self.length:
            raise Invalid(f"the value must have {self.length} bytes, not {len(data)}")
        return self.ctype.from_buffer_copy(data)

    def pad(self, data: bytes) -> bytes:
        if len(data) >= self.length:
            raise Invalid(f"the value must have at most {self.length - 1} bytes, not {len(data)}")
        return data.ljust(self.length, b"\0")

    def at(self, address: int, count: int | None = None) -> Any:
        return ctypes.string_at(address, self.length if count is None else count)


class Chars(Bytes):
    """An array of char, with a terminator"""

    def to_c(self, value: Data) -> Any:
        return super().to_c(self.pad(TEXT.to_c(value) or b""))

    def at(self, address: int, count: int | None = None) -> str:
        return decode(super().at(address).partition(b"\0")[0])


def _elements(kind: Kind, address: int, count: int) -> list[Any]:
    return [kind.at(address + i * ctypes.sizeof(kind.ctype)) for i in range(count)]


class Array(Kind):
    def __init__(self, element: Kind, length: int) -> None:
        super().__init__(element.ctype * length)
        self.element, self.length = element, length

    def to_c(self, value: Any) -> Any:
        return self.ctype(*map(self.element.to_c, value))

    def at(self, address: int, count: int | None = None) -> list[Any]:
        return _elements(self.element, address, self.length if count is None else min(count, self.length))


class Output(Kind):
    """A pointer through which C writes. The caller passes a ctypes object."""

    def __init__(self, target: Kind) -> None:
        super().__init__(ctypes.POINTER(target.ctype))
        self.target = target


class Pointer(Output):
    """A const pointer: None, one value, or a list of values"""

    def to_c(self, value: Any) -> Any:
        if value is None:
            return None
        values = value if isinstance(value, list) else [value]
        return (self.target.ctype * len(values))(*map(self.target.to_c, values))

    def at(self, address: int, count: int | None = None) -> Any:
        target = ADDRESS.at(address)
        if count is not None:
            return _elements(self.target, target, count if target else 0)
        return self.target.at(target) if target else None

    def from_argument(self, value: Any) -> Any:
        return self.target.from_c(value.contents) if value else None


class Counted(Kind):
    """A field whose length is in another field of its struct"""

    def __init__(self, kind: Kind, count: str) -> None:
        super().__init__(kind.ctype)
        self.kind, self.count = kind, count

    def with_count(self, value: Any) -> tuple[Any, int]:
        if isinstance(self.kind, (Binary, Bytes)):
            data = to_bytes(value)
            return self.kind.to_c(self.kind.pad(data) if isinstance(self.kind, Bytes) else data), len(data)
        values = to_list(value)
        return self.kind.to_c(values), len(values)


def to_list(values: Any) -> list[Any]:
    if isinstance(values, (str, bytes, bytearray, memoryview)):
        raise TypeError("expected several values, but got one string; put it in a list")
    return list(values)


class Struct(Kind):
    """It is filled from a dictionary or a record, and read as a record."""

    def __init__(self, record: Callable[..., Any], /, **fields: Kind) -> None:
        layout = [(name, kind.ctype) for name, kind in fields.items()]
        super().__init__(type("Struct", (ctypes.Structure,), {"_fields_": layout}))
        self.record = record
        self.fields = {name: kind for name, kind in fields.items() if name != "reserved"}
        counts = {kind.count for kind in fields.values() if isinstance(kind, Counted)}
        self.settable = [name for name in self.fields if name not in counts]
        self.size = ctypes.sizeof(self.ctype)

    def fill(self, struct: Any, values: dict[str, Any]) -> Any:
        for name, value in values.items():
            if name not in self.settable:
                raise TypeError(f"{name} is none of {', '.join(self.settable)}")
            kind = self.fields[name]
            try:
                if isinstance(kind, Counted):
                    value, count = kind.with_count(value)
                    setattr(struct, kind.count, count)
                setattr(struct, name, kind.to_c(value))
            except (TypeError, Invalid) as e:
                raise (Invalid if isinstance(e, Invalid) else TypeError)(f"{name}: {e}") from None
        return struct

    def to_c(self, value: Any) -> Any:
        if isinstance(value, self.ctype):
            return value
        if dataclasses.is_dataclass(value):
            value = {name: field for name, field in vars(value).items() if name in self.settable}
        if not isinstance(value, dict):
            raise TypeError(f"expected a dictionary with some of {', '.join(self.settable)}, but got {type(value).__name__}")
        return self.fill(self.ctype(), value)

    def at(self, address: int, count: int | None = None) -> Any:
        struct, values = self.ctype.from_address(address), {}
        for name, kind in self.fields.items():
            place = address + getattr(self.ctype, name).offset
            values[name] = kind.kind.at(place, getattr(struct, kind.count)) if isinstance(kind, Counted) else kind.at(place)
        return self.record(**values)


class Only(Kind):
    """A struct that Python code sees as the value of one field"""

    def __init__(self, field: str, struct: Struct) -> None:
        super().__init__(struct.ctype)
        self.field, self.struct = field, struct

    def to_c(self, value: Any) -> Any:
        return self.struct.to_c({self.field: value})

    def at(self, address: int, count: int | None = None) -> Any:
        return self.struct.at(address)[self.field]


class PositionText(Kind):
    """A dw_position, which Python code sees in its text form"""

    def __init__(self, struct: Struct) -> None:
        super().__init__(struct.ctype)

    def to_c(self, value: Data) -> Any:
        from . import _c

        text, position = to_bytes(value), self.ctype()
        if _c.dw_position_parse(text, len(text), position):
            raise Invalid(f"{value!r} is not a position of the change feed")
        return position

    def at(self, address: int, count: int | None = None) -> str:
        from . import _c, constants

        text = ctypes.create_string_buffer(constants.POSITION_BYTES)
        _c.dw_position_format.raw(self.ctype.from_address(address), text)
        return text.value.decode()


class Callback(Kind):
    """A function pointer. The Python function does not get the first argument, `void *arg`.

    An exception cannot pass through C. It is printed, and the function returns DW_INVALID.
    """

    def __init__(self, result: Kind, *parameters: Kind) -> None:
        super().__init__(ctypes.CFUNCTYPE(result.ctype, *(kind.ctype for kind in parameters)))
        self.parameters = parameters[1:]

    def to_c(self, value: Any) -> Any:
        is_address = isinstance(value, int) and (value == 0 or value >= 65536)  # unlike True or a log level
        if value is None or is_address or isinstance(value, (ctypes.c_void_p, self.ctype)):
            return ctypes.cast(value or 0, self.ctype)
        if not callable(value):
            raise TypeError(f"expected a function, but got {type(value).__name__}")

        def call(_: Any, *arguments: Any) -> int:
            try:
                result = value(*(kind.from_argument(arguments[i]) for i, kind in enumerate(self.parameters)))
                return result if isinstance(result, int) else 0
            except BaseException:
                traceback.print_exc()
                return Invalid.code

        return self.ctype(call)


INT, I64, SIZE = Integer(ctypes.c_int), Integer(ctypes.c_int64), Integer(ctypes.c_size_t)
U8, U16, U32, U64 = Integer(ctypes.c_uint8), Integer(ctypes.c_uint16), Integer(ctypes.c_uint32), Integer(ctypes.c_uint64)
ENUM = Enumeration(ctypes.c_int)
VOID, ADDRESS, DOUBLE = Kind(None), Kind(ctypes.c_void_p), Kind(ctypes.c_double)
TEXT, BINARY = Text(ctypes.c_char_p), Binary(ctypes.c_char_p)
DATA = Binary(ctypes.c_char_p)  # one argument in Python, and two in C: a pointer and a size


class Function:
    """A function of the library. It is looked up at its first call, because a library may lack it."""

    def __init__(self, name: str, result: Kind, *parameters: Kind) -> None:
        self.name, self.result, self.parameters = name, result, parameters

    def __reduce__(self) -> Any:
        """A Batch that is copied or pickled must refer to the same functions, because kinds are compared by identity."""
        return _function_named, (self.name,)

    @functools.cached_property
    def raw(self) -> Any:
        """The ctypes function, which neither checks nor converts its arguments."""
        try:
            function = library[self.name]
        except AttributeError:
            raise Unsupported(f"{library._name} does not have {self.name}; use libdabbawal-server of this package's version") from None
        function.restype = self.result.ctype
        function.argtypes = [c for kind in self.parameters for c in ((kind.ctype, SIZE.ctype) if kind is DATA else (kind.ctype,))]
        return function

    def __call__(self, *values: Any) -> Any:
        if len(values) != len(self.parameters):
            raise TypeError(f"{self.name} takes {len(self.parameters)} arguments, not {len(values)}")
        arguments = []
        for i, kind in enumerate(self.parameters):
            arguments.append(kind.to_c(values[i]))
            if kind is DATA:
                arguments.append(len(arguments[-1]))
        return self.raw(*arguments)

    def output(self, index: int = -1) -> Kind:
        """Returns the kind of value that the function writes through a parameter."""
        parameter = self.parameters[index]
        assert isinstance(parameter, Output)
        return parameter.target


def _function_named(name: str) -> Any:
    from . import _c

    return getattr(_c, name)
