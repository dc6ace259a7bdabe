#!/usr/bin/env python3
"""Checks docs/reference/c-api.md against the shared library and the headers.   usage: c_api_test.py SOURCE_DIR BUILD_DIR

The page must be what replication/manual/c_api.py prints. With DW_WRITE_DOCS=1, the test rewrites it.
It must have a prototype for every exported function and for no other, and each prototype must agree with the headers.
A prototype is a declaration that starts in the first column of a ```c block. Callback typedefs are compiled too.
Each function of dabbawal.h must be named in docs/reference/c-api/, and each other function must have a comment.
"""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

SOURCE, BUILD = (os.path.abspath(p) for p in sys.argv[1:3])
PAGE = f"{SOURCE}/docs/reference/c-api.md"
LIBRARY = f"{BUILD}/libdabbawal-server.so"  # it also exports all of libdabbawal
TIMEOUT_S = 60

C_BLOCK = re.compile(r"^```c\n(.*?)^```", re.M | re.S)
DECLARATION = re.compile(r"^(?:typedef [^;{]*|\w[\w ]*[ *](?P<function>\w+)\([^;{]*\));", re.M)
ENTRY = re.compile(r"^### (dw_[^\n]*)\n\n```c\n(.*?)^```(.*?)(?=^##)", re.M | re.S)
NAME = re.compile(r"\b(?:dw|DW)_\w+")


def exported_functions():
    symbols = subprocess.check_output(["nm", "-D", "--defined-only", LIBRARY], text=True, timeout=TIMEOUT_S)
    # Names with a leading underscore, such as _init, come from the toolchain.
    return set(re.findall(r"^\w+ [TWi] ([A-Za-z]\w*)", symbols, re.M))


def declarations(page):
    """Yields (line number, text, function name) for each declaration. The name is None for a typedef."""
    for block in C_BLOCK.finditer(page):
        for found in DECLARATION.finditer(page, *block.span(1)):
            yield page.count("\n", 0, found.start()) + 1, found[0], found["function"]


def compiler_errors(declared):
    """Repeats the declarations after the header. C allows that only if the types agree."""
    source = [f"#include <{name}>" for name in sorted(os.listdir(f"{BUILD}/include")) if name.endswith(".h")]
    for line, text, function in declared:
        if function:
            # The header also defines some functions as macros. The sizeof fails if the header does not declare the function.
            source += [f"#undef {function}", f'_Static_assert(sizeof &{function}, "");']
        source += [f'#line {line} "{PAGE}"', text]
    compiler = shlex.split(os.environ.get("CC") or "cc")
    flags = ["-std=c11", "-fsyntax-only", "-Wall", "-Wstrict-prototypes", "-Werror", f"-I{SOURCE}/engine/include"]
    ran = subprocess.run([*compiler, *flags, "-xc", "-"], input="\n".join(source) + "\n", capture_output=True, text=True, timeout=TIMEOUT_S)
    return [f"the prototypes do not compile against the headers:\n{ran.stderr}"] if ran.returncode else []


def current_page():
    page = subprocess.check_output([sys.executable, "-B", f"{SOURCE}/replication/manual/c_api.py"], text=True, timeout=TIMEOUT_S)
    if os.environ.get("DW_WRITE_DOCS"):
        Path(PAGE).write_text(page)
    if Path(PAGE).read_text() != page:
        sys.exit(f"{PAGE} is out of date: run this test with DW_WRITE_DOCS=1")
    return page


def description_errors(page, exported):
    written = set(NAME.findall("".join(path.read_text() for path in Path(PAGE).with_suffix("").glob("*.md"))))
    described = set(written)
    for heading, code, text in ENTRY.findall(page):
        if text.strip() or "/*" in code:
            described.update(NAME.findall(heading))
    errors = [f"{name} is exported, but has no description" for name in sorted(exported - described)]
    return errors + [f"docs/reference/c-api/ names {name}, which no header has" for name in sorted(written - set(NAME.findall(page)))]


def main():
    page = current_page()
    declared = list(declarations(page))
    documented = {function for _, _, function in declared if function}
    exported = exported_functions()
    errors = [] if exported else [f"nm found no functions in {LIBRARY}"]
    errors += [f"{name} is exported, but has no prototype in {PAGE}" for name in sorted(exported - documented)]
    errors += [f"{name} has a prototype in {PAGE}, but is not exported" for name in sorted(documented - exported)]
    errors += description_errors(page, exported) + compiler_errors(declared)
    if errors:
        sys.exit("\n".join(errors))
    print(f"all {len(exported)} exported functions are documented")


main()
