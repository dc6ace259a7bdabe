"""Describes the binary interface of the C headers in lines of text, and checks that other headers still have it.

The lines are "constant NAME VALUE", "size STRUCT BYTES", "field STRUCT NAME OFFSET BYTES" and "function DECLARATION".
They hold on 64-bit Linux.
"""

import pathlib
import re
import subprocess
import tempfile

# The library is told the size of these structs, so they may grow at their end.
SIZED = {"dw_options", "dw_status", "dw_backup_options", "dw_backup_result", "dw_restore_options", "dw_restore_result", "dw_coordinator",
         "dw_server_options"}
# Only the library creates this struct, and its header has always said that it may grow.
SIZED.add("dw_change")
NOT_FIXED = re.compile(r"DW_VERSION")


def compile_c(include, code, *options):
    """Compiles the code after all C headers in the directory, and returns the compiler's output."""
    headers = "".join(f"#include <{path.name}>\n" for path in sorted(pathlib.Path(include).glob("*.h")))
    done = subprocess.run(["cc", "-std=gnu11", f"-I{include}", *options, "-xc", "-"], input=headers + code, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr[:4000]
    return done.stdout


def fields_of(body):
    body = re.sub(r"\{[^{}]*\}|\[[^\]]*\]", "", body)
    body = re.sub(r"\(\*(\w+)\)\s*\([^)]*\)", r"\1", body)  # a function pointer
    return [name for name in re.findall(r"(\w+)\s*[,;]", body) if name != "reserved"]


def describe(include):
    """Needs gcc."""
    text = compile_c(include, "", "-E", "-P")
    constants = re.findall(r"\bDW_\w+", text) + re.findall(r"^#define (DW_\w+) [-(\d]", compile_c(include, "", "-E", "-dM"), re.M)
    prints = [f'printf("constant {name} %lld\\n", (long long)({name}));' for name in constants if not NOT_FIXED.match(name)]
    for body, struct in re.findall(r"typedef struct \w* ?\{((?:[^{}]|\{[^{}]*\})*)\} (dw_\w+);", text):
        if struct not in SIZED:
            prints.append(f'printf("size {struct} %zu\\n", sizeof({struct}));')
        prints += [f'printf("field {struct} {name} %zu %zu\\n", offsetof({struct}, {name}), sizeof((({struct} *)0)->{name}));' for name in fields_of(body)]
    with tempfile.TemporaryDirectory() as folder:
        compile_c(include, "#include <stdio.h>\nint main(void) {" + "\n".join(prints) + "}", "-o", f"{folder}/print", "-aux-info", f"{folder}/functions")
        lines = subprocess.run([f"{folder}/print"], capture_output=True, text=True, check=True).stdout.splitlines()
        functions = re.findall(r"\*/ extern (.*\bdw_\w+ \(.*\));", pathlib.Path(folder, "functions").read_text())
    return {*lines, *(f"function {declaration}" for declaration in functions)}


def check(include, lines):
    code = []
    for line in sorted(lines):
        kind, name, *numbers = line.split()
        if kind == "function":  # a second declaration must agree with the header's
            function = re.search(r"(dw_\w+) \((?!\*)", line)[1]
            code.append(f"#undef {function}\n_Static_assert(sizeof &{function}, \"\");\n{line.removeprefix('function ')};")
            continue
        if kind == "size" and name in SIZED:
            continue
        if kind == "constant":
            condition = f"(long long)({name}) == {numbers[0]}"
        elif kind == "size":
            condition = f"sizeof({name}) == {numbers[0]}"
        else:
            field, offset, size = numbers
            condition = f"offsetof({name}, {field}) == {offset} && sizeof((({name} *)0)->{field}) == {size}"
        code.append(f'_Static_assert({condition}, "{line}");')
    assert code, "no declarations are listed"
    compile_c(include, "\n".join(code) + "\n", "-fsyntax-only")
