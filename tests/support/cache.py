"""The directory for results that later runs and other checkouts reuse: docs/contributing/testing.md#caches.

usage: cache.py NAME      prints that directory for shell scripts, or nothing if the cache is switched off
"""

import hashlib
import os
import re
import subprocess
import sys
from pathlib import Path


def cache_directory(name):
    """Returns None if the cache is switched off."""
    root = os.environ.get("DW_CACHE") or Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "dabbawal"
    if root == "off":
        return None
    Path(root, name).mkdir(parents=True, exist_ok=True)
    return Path(root, name)


def program_fingerprint(program):
    """Changes whenever the program or one of its shared libraries does. A system library counts by its size and time."""
    listing = subprocess.run(["ldd", program], stdout=subprocess.PIPE, text=True, check=True).stdout
    total = hashlib.sha256(Path(program).read_bytes())
    for path in re.findall(r"(/\S+) \(0x", listing):
        stat = os.stat(path)
        total.update(repr((path, stat.st_size, stat.st_mtime_ns)).encode() if path.startswith(("/lib", "/usr/")) else Path(path).read_bytes())
    return total.hexdigest()


if __name__ == "__main__":
    print(cache_directory(sys.argv[1]) or "")
