"""The required features of data format 3."""

import re
from collections.abc import Iterator
from pathlib import Path

from page_layout import table
from source_comments import Source, require_same

INTRODUCTION = """# Required features

A cluster enables a feature when it first uses it. This cannot be undone, and shuts out releases that lack the feature;
see [Upgrading](docs/operations/deploy/upgrading.md). Each feature has a bit in the [log's block header](wal/FORMAT.md)."""


def blocks(root: Path) -> Iterator[str]:
    source = Source(root / "wal/format.c")
    masks = dict(re.findall(r"#define (BLOCK_FEATURE_\w+)\s+(0x[0-9a-f]+)", Source(root / "wal/format.h").code))
    flags = {name: flag for flag, name in re.findall(r'\{(BLOCK_FEATURE_\w+), "([^"]+)"\}', source.code)}

    def column(tag: str) -> dict[str, str]:
        entries = source.entries(tag)
        require_same(source.path, tag, flags, entries)
        return {entry.name: entry.text for entry in entries}

    enabled_by, block = column("enabled-by"), column("block")
    yield INTRODUCTION
    yield table(("Feature", "Enabled by", "Bit", "Meaning of the bit"),
                ((f"`{name}`", enabled_by[name], str(int(masks[flag], 16).bit_length() - 1), block[name]) for name, flag in flags.items()))
