"""The cache of clang_tidy.py skips a file only while all of its inputs are the same, also in another checkout.

usage: clang_tidy_test.py SOURCE_DIR
"""
# test: computes

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

FILES = {
    ".clang-tidy": "Checks: '-*,clang-analyzer-core.DivideZero'\nWarningsAsErrors: '*'\n",
    "a.c": '#include "outer.h"\nint f(int n) { return n / (DIVISOR - LESS); }\n',
    "outer.h": "#include <inner.h>\n",
    "include/inner.h": "#define DIVISOR 2\n",
}


def lint(less=0, **changes):
    """Returns whether a new checkout with these changes passes, and whether clang-tidy has run."""
    root = Path(tempfile.mkdtemp(dir=WORK))
    for name in ("include", "build"):
        (root / name).mkdir()
    for name, text in (FILES | changes).items():
        (root / name).write_text(text)
    entry = {"directory": f"{root}/build", "file": f"{root}/a.c", "command": f"cc -DLESS={less} -I{root}/include -c {root}/a.c"}
    (root / "build/compile_commands.json").write_text(json.dumps([entry]))
    done = subprocess.run([sys.executable, Path(sys.argv[1], "tests/lint/clang_tidy.py").resolve(), "build", "a.c"], cwd=root,
                          env={**os.environ, "DW_CACHE": f"{WORK}/cache"}, stdout=subprocess.PIPE, text=True)
    return done.returncode == 0, "checked 1 C files" in done.stdout


with tempfile.TemporaryDirectory() as WORK:
    assert lint() == (True, True)
    assert lint() == (True, False)
    for _ in range(2):  # a failure is not cached
        assert lint(**{"include/inner.h": "#define DIVISOR 0\n"}) == (False, True)
    assert lint(less=2) == (False, True)
    assert lint(**{".clang-tidy": FILES[".clang-tidy"] + "# changed\n"}) == (True, True)
