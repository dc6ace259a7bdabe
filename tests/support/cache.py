"""The directory for results that later runs and other checkouts reuse: docs/contributing/testing.md#caches."""

import os
from pathlib import Path


def cache_directory(name):
    """Returns None if the cache is switched off."""
    root = os.environ.get("DW_CACHE") or Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "dabbawal"
    if root == "off":
        return None
    Path(root, name).mkdir(parents=True, exist_ok=True)
    return Path(root, name)
