#!/usr/bin/env python3
"""Checks docs/reference/c-api.md against the shared library and its header.   usage: c_api_test.py SOURCE_DIR BUILD_DIR

The page must have a prototype for every exported function and for no other, and each prototype must agree with the headers.
A prototype is a declaration that starts in the first column of a ```c block. Callback typedefs are compiled too.
"""

import os
import re
import shlex
import subprocess
import sys

SOURCE, BUILD = (os.path.abspath(p) for p in sys.argv[1:3])
PAGE = f"{SOURCE}/docs/reference/c-api.md"
LIBRARY = f"{BUILD}/libdabbawal-server.so"  # it also exports all of libdabbawal
TIMEOUT_S = 60

C_BLOCK = re.compile(r"^```c\n(.*?)^```", re.M | re.S)
DECLARATION = re.compile(r"^(?:typedef [^;]*|\w[\w ]*[ *](?P<function>\w+)\([^;{]*\));", re.M)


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


def main():
    with open(PAGE, encoding="utf-8") as f:
        declared = list(declarations(f.read()))
    documented = {function for _, _, function in declared if function}
    exported = exported_functions()
    errors = [] if exported else [f"nm found no functions in {LIBRARY}"]
    errors += [f"{name} is exported, but has no prototype in {PAGE}" for name in sorted(exported - documented)]
    errors += [f"{name} has a prototype in {PAGE}, but is not exported" for name in sorted(documented - exported)]
    errors += compiler_errors(declared)
    if errors:
        sys.exit("\n".join(errors))
    print(f"all {len(exported)} exported functions are documented")


main()
