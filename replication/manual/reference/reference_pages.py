"""Generates four pages of docs/reference/. tests/manual/reference_test.py checks them, and writes them if DW_WRITE_DOCS=1."""

from pathlib import Path

import alerts_reference
import features_reference
import findings_reference
import status_reference
from page_layout import FOLDER, page

PAGES = {"status": status_reference.blocks, "findings": findings_reference.blocks, "features": features_reference.blocks,
         "alerts": alerts_reference.blocks}


def generate(root: Path) -> dict[Path, str]:
    """Returns the text that each page should have. Raises SourceError if an item lacks its description."""
    return {root / FOLDER / f"{name}.md": page(blocks(root)) for name, blocks in PAGES.items()}
