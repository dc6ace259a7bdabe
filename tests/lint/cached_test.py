"""cached.sh skips a linter only if that linter has passed with the same inputs.

usage: cached_test.py SOURCE_DIR BUILD_DIR
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

CACHED = Path(sys.argv[1], "tests/lint/cached.sh").resolve()
PASSED, FAILED, SKIPPED = (0, "ran\n"), (1, "ran\n"), (0, "")


def lint(*flags, version="1", cache="cache", script='! grep -q fault "$0"'):
    done = subprocess.run([CACHED, version, "sh", "-c", f"echo ran; {script}", "source file", *flags],
                          env={**os.environ, "DW_CACHE": cache}, stdout=subprocess.PIPE, text=True)
    return done.returncode, done.stdout


with tempfile.TemporaryDirectory() as work:
    os.chdir(work)
    source = Path("source file")
    source.write_text("clean")
    assert [lint(), lint()] == [PASSED, SKIPPED]
    assert lint(version="2") == PASSED
    assert lint("--strict") == PASSED
    assert [lint(cache="off"), lint(cache="off")] == [PASSED, PASSED]

    source.write_text("fault")
    assert [lint(), lint()] == [FAILED, FAILED]

    for _ in range(2):  # the linter sees other content than the one that was hashed
        source.write_text("fault")
        assert lint(script='echo clean >"$0"') == PASSED
