"""Remembers the output of deterministic tests that have passed: docs/contributing/testing.md#caches.

A test with the label "deterministic" reads no file, clock or random source, so the same program gives the same result again.
"""

import hashlib
import os
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "support"))
from cache import cache_directory, program_fingerprint  # noqa: E402


def kept_output(test):
    """Returns the file that keeps the test's output once it has passed, or None if the test must always run."""
    cache = cache_directory("passes") if test.is_deterministic and test.command else None
    if not cache:
        return None
    settings = sorted((name, value) for name, value in (os.environ | test.environment).items() if name.startswith("CK_") or name.endswith("_SEED"))
    runner = [path.read_bytes() for path in (Path(__file__).with_name("job.py"), Path("tests/support/tsan.supp"))]
    return cache / hashlib.sha256(repr((program_fingerprint(test.command[0]), test.command[1:], settings, runner)).encode()).hexdigest()
