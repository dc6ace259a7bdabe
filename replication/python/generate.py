"""Writes the package's constants.py, records.py and _c.py from the public C headers.

Run it after changing a header. With --check, it only reports whether the files are up to date.
It understands the subset of C that the headers use, and stops at a type that it does not know.
"""

from __future__ import annotations

import keyword
import re
import sys
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
HEADERS = HERE.parents[1] / "engine/include"
NOTICE = "generate.py writes this file from the C headers. Do not edit it."

INTEGERS = {"int": "INT", "unsigned": "U32", "uint8_t": "U8", "uint16_t": "U16", "uint32_t": "U32", "uint64_t": "U64",
            "int32_t": "INT", "int64_t": "I64", "size_t": "SIZE", "dw_lsn": "U64"}  # fmt: skip
# Python code passes these structs as keyword arguments, so they need no record class.
ARGUMENTS = re.compile(r"options$|^dw_(coordinator|master_key|range|bounds|callbacks|relay|completion|operation|element|result)$")
# These structs appear in Python as one value: its type, and the wrapper that converts it.
PLAIN = {
    "dw_bytes": ("bytes", 'Only("data", {})'),
    "dw_value": ("bytes", 'Only("data", {})'),
    "dw_token": ("bytes", 'Only("bytes", {})'),
    "dw_link_prefixes": ("bytes", 'Only("data", {})'),
    "dw_position": ("str", "PositionText({})"),
}


@dataclass
class Declaration:
    name: str
    base: str
    const: bool = False
    stars: int = 0
    length: str = ""  # of an array
    parameters: str | None = None  # of a function pointer


def declaration(text: str) -> Declaration:
    if function := re.fullmatch(r"(\w+) \(\*(\w+)\)\((.*)\)", text.strip()):
        return Declaration(function[2], function[1], parameters=function[3])
    text, _, length = text.strip().rstrip("]").partition("[")
    words = [word for word in re.findall(r"\w+", text) if word not in ("const", "struct")]
    return Declaration(words[1] if words[1:] else "", words[0], text.startswith("const"), text.count("*"), length)


def parameters(text: str) -> list[Declaration]:
    return [] if text == "void" else [declaration(part) for part in re.findall(r"(?:[^,(]|\(\*\w+\)\([^)]*\))+", text)]


def fields(body: str) -> list[Declaration]:
    result = []
    for statement in body.split(";")[:-1]:
        first, *others = [statement] if "(" in statement else statement.split(",")
        head = declaration(first)
        result += [head] + [declaration(f"{'const ' * head.const}{head.base} {other}") for other in others]
    return result


def count_of(field: Declaration, names: list[str]) -> str | None:
    """Returns the field that says how much of an array is in use."""
    name = field.name
    if not (field.length or field.stars):
        return None
    if field.base in ("char", "void"):
        candidates = [f"{name}_len"] + ["size"] * (name == "data")
    elif field.length or name.endswith("s"):
        candidates = [f"{stem}_count" for stem in (name[:-1], name[:-2], name.split("_")[0])] + ["count"]
    else:
        return None
    return next((candidate for candidate in candidates if candidate in names), None)


def class_name(name: str) -> str:
    return name[3:].title().replace("_", "")


class Api:
    def __init__(self) -> None:
        self.constants: dict[str, int] = {}
        self.integers = dict(INTEGERS)
        self.enumerations: dict[str, str] = {}  # the Python type of each named enum
        self.constant_types: dict[str, str] = {}
        self.bodies: dict[str, str] = {}  # of structs
        self.callbacks: dict[str, Declaration] = {}
        self.python_types: dict[str, str] = {}  # of the structs that have been written
        self.layouts: list[str] = []
        self.records: list[str] = []
        self.functions: list[tuple[str, str, str]] = []
        for header in sorted(HEADERS.glob("*.h")):
            self.parse(re.sub(r"/\*.*?\*/|\\\n", " ", header.read_text(), flags=re.S))

    def evaluate(self, expression: str) -> int:
        return int(eval(re.sub(r"(?<=\d)(ull|u)\b", "", expression), {"__builtins__": {}}, self.constants))

    def parse(self, text: str) -> None:
        for name, value in re.findall(r"^#define (DW_(?!API)\w+) +(\S.*)", text, re.M):
            self.constants[name] = self.evaluate(value)
        text = " ".join(re.sub(r"^#.*", "", text, flags=re.M).split())
        for body, name in re.findall(r"enum (?:\w+ )?\{(.*?)\} ?(\w*);", text):
            self.integers[name], value = "ENUM", -1
            if name:
                self.enumerations[name] = class_name(name)
            for member, _, given in (item.partition("=") for item in body.split(",") if item.strip()):
                self.constants[member.strip()] = value = self.evaluate(given.strip()) if given else value + 1
                self.constant_types[member.strip()] = self.enumerations.get(name, "")
        for body, name in re.findall(r"typedef struct (?:\w+ )?\{((?:[^{}]|\{[^{}]*\})*)\} (\w+);", text):
            for whole, inner, field in re.findall(r"(struct \{([^{}]*)\}) (\w+)", body):
                self.bodies[f"{name}_{field}"] = inner
                body = body.replace(whole, f"{name}_{field}")
            self.bodies[name] = body
        for callback in map(declaration, re.findall(r"typedef (\w+ \(\*\w+\)\(.*?\));", text)):
            self.callbacks[callback.name] = callback
        self.functions += re.findall(r"DW_API ([^(]*?) ?\b(dw_\w+)\((.*?)\);", text)

    def kind(self, d: Declaration, counted: bool = False) -> tuple[str, str]:
        """Returns the expression that describes a declaration in _c.py, and its Python type."""
        d = self.callbacks.get(d.base, d)
        if d.parameters is not None:
            kinds = [self.parameter(p) for p in parameters(d.parameters)]
            return f"Callback({', '.join([self.result(d.base), *kinds])})", "object"
        if d.length:
            length = self.evaluate(d.length)
            if d.base in ("char", "uint8_t"):
                text = d.base == "char" and not counted
                return f"{'Chars' if text else 'Bytes'}({length})", "str" if text else "bytes"
            kind, python = self.kind(Declaration(d.name, d.base, d.const, d.stars))
            return f"Array({kind}, {length})", f"list[{python}]"
        if d.stars == 1 and d.const and d.base in ("char", "void"):
            return ("BINARY", "bytes") if counted or d.base == "void" else ("TEXT", "str")
        if d.stars == 1 and d.base not in self.bodies and d.base not in self.integers:
            return "ADDRESS", "int"
        if d.stars:
            kind, python = self.kind(Declaration(d.name, d.base, d.const, d.stars - 1))
            return f"Pointer({kind})", f"list[{python}]" if counted else f"{python} | None"
        if d.base in self.bodies:
            return d.base, self.struct(d.base)
        if d.base in self.enumerations:
            return "ENUM", f"constants.{self.enumerations[d.base]}"
        return ("DOUBLE", "float") if d.base == "double" else (self.integers[d.base], "int")

    def parameter(self, d: Declaration) -> str:
        if d.length:
            d = Declaration(d.name, d.base, d.const, d.stars + 1)
        if d.stars == 2 and d.base not in ("char", "void"):
            return "Output(ADDRESS)"
        kind = self.kind(d)[0]
        return kind if d.const else re.sub(r"^Pointer", "Output", kind)

    def result(self, text: str) -> str:
        return "VOID" if text == "void" else "ADDRESS" if "*" in text else self.kind(declaration(text))[0]

    def struct(self, name: str) -> str:
        """Writes a struct after those that it contains, and returns its Python type."""
        if name in self.python_types:
            return self.python_types[name]
        members = fields(self.bodies[name])
        layout, annotations = "", ""
        for field in members:
            count = None if field.name == "reserved" else count_of(field, [other.name for other in members])
            kind, python = self.kind(field, bool(count))
            attribute = field.name + "_" * keyword.iskeyword(field.name)
            layout += f'    {attribute}=Counted({kind}, "{count}"),\n' if count else f"    {attribute}={kind},\n"
            annotations += f"    {attribute}: {python}\n" * (field.name != "reserved")
        python, wrapper = PLAIN.get(name, (class_name(name), "{}"))
        has_record = name not in PLAIN and not ARGUMENTS.search(name)
        if has_record:
            self.records.append(f'@dataclass(frozen=True)\nclass {python}:\n    """{name}"""\n\n{annotations}')
        self.layouts.append(f"{name} = " + wrapper.format(f"Struct(\n    {f'records.{python}' if has_record else 'dict'},\n{layout})"))
        self.python_types[name] = python
        return python

    def function(self, result: str, name: str, text: str) -> str:
        kinds = ", ".join([self.result(result), *map(self.parameter, parameters(text))])
        return f'{name} = Function("{name}", {kinds.replace("BINARY, SIZE", "DATA")})'

    def constant(self, name: str) -> str:
        kind, value = self.constant_types.get(name), self.constants[name]
        return f"{name[3:]} = {kind}({value})\n" if kind else f"{name[3:]} = {value}\n"

    def files(self) -> dict[str, str]:
        for name in self.bodies:
            self.struct(name)
        declarations = "\n".join([*self.layouts, "", *(self.function(*function) for function in self.functions)])
        used = sorted(set(re.findall(r"\b(?<!records\.)[A-Z]\w+", declarations)))
        return {
            "constants.py": f'"""The constants of the C API, without the prefix DW_.\n\n{NOTICE}\n"""\n\n'
            + "from typing import NewType\n\n# The enums. Their values are plain integers, but a type checker tells them apart.\n"
            + "".join(f'{kind} = NewType("{kind}", int)\n' for kind in self.enumerations.values())
            + "\n"
            + "".join(map(self.constant, self.constants)),
            "records.py": f'"""The results of calls. Each class copies a C struct, whose header explains the fields.\n\n{NOTICE}\n"""\n\n'
            + "from __future__ import annotations\n\nfrom dataclasses import dataclass\n\nfrom . import constants\n\n\n"
            + "\n\n".join(self.records),
            "_c.py": f'"""The structs and functions of the C API.\n\n{NOTICE}\n"""\n\nfrom . import records\n'
            + f"from ._marshal import {', '.join(used)}\n\n{declarations}\n",
        }


def main() -> None:
    for name, text in Api().files().items():
        path = HERE / "dabbawal" / name
        if sys.argv[1:] != ["--check"]:
            path.write_text(text)
        elif path.read_text() != text:
            sys.exit(f"{path} does not match the C headers. Run: python3 {HERE}/generate.py")


if __name__ == "__main__":
    main()
