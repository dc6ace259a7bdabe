"""Each exported C function has a counterpart in the Python package and in the C++ headers, or is left out on purpose.

A binding has a counterpart if its own code calls the function. left_out_python.txt and left_out_cpp.txt list the others,
one per line, each followed by the reason.

usage: counterparts_test.py SOURCE_DIR BUILD_DIR
"""

import ast
import re
import subprocess
import sys
from pathlib import Path

SOURCE, BUILD = map(Path, sys.argv[1:3])


def exported():
    libraries = [path for path in (BUILD / "libdabbawal.so", BUILD / "libdabbawal-server.so") if path.exists()]
    symbols = subprocess.check_output(["nm", "-D", "--defined-only", *libraries], text=True)
    return set(re.findall(r" T (dw_\w+)", symbols))


def used_by_python():
    trees = [ast.parse(path.read_text()) for path in (SOURCE / "replication/python/dabbawal").glob("*.py")]
    return {node.attr for tree in trees for node in ast.walk(tree) if isinstance(node, ast.Attribute)}


def used_by_cpp():
    code = "".join(path.read_text() for path in (SOURCE / "engine/include").rglob("*.hpp"))
    used = set(re.findall(r"\bdw_\w+", re.sub(r'/\*.*?\*/|//[^\n]*|"(?:\\.|[^"\\\n])*"', " ", code, flags=re.S)))
    macros = re.findall(r"#define (dw_\w+)\(.*?\)[\s\\]+(dw_\w+)", (SOURCE / "engine/include/dabbawal.h").read_text())
    return used | {function for macro, function in macros if macro in used}


def complaints(binding, functions, used):
    listing = f"tests/bindings/left_out_{binding}.txt"
    lines = [line.split(maxsplit=1) for line in (SOURCE / listing).read_text().splitlines() if line.strip() and line[0] != "#"]
    left_out = {words[0] for words in lines}
    yield from (f"{name} has no counterpart in {binding}; add one, or list it in {listing}" for name in sorted(functions - used - left_out))
    yield from (f"{listing} gives no reason for {words[0]}" for words in lines if len(words) < 2)
    yield from (f"{listing} lists {name}, which has a counterpart" for name in sorted(left_out & used))
    yield from (f"{listing} lists {name}, which is not exported" for name in sorted(left_out - functions))


functions = exported()
assert "dw_put" in functions, "the exported functions were not found"
sys.exit("\n".join([*complaints("python", functions, used_by_python()), *complaints("cpp", functions, used_by_cpp())]) or None)
