"""Copies the manual, and the files next to the code that it links to, into one folder.   usage: pages.py FOLDER

The content of docs/ goes to the top of the folder, and other files go to source/. Links are adjusted."""

import os
import re
import shutil
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
RELATIVE_LINK = re.compile(r"(?<=\]\()[^)#:\s]+(?=[)#])")


def place(file: Path) -> Path:
    return file.relative_to(DOCS) if file.is_relative_to(DOCS) else "source" / file.relative_to(ROOT)


def adjust_links(page: Path, files: list[Path]) -> str:
    """Returns the page's new text, and appends the new targets of its links to `files`."""

    def adjust(link: re.Match[str]) -> str:
        target = (page.parent / link[0]).resolve()
        if not target.is_file() or not target.is_relative_to(ROOT):
            return link[0]
        if target not in files:
            files.append(target)
        return os.path.relpath(place(target), place(page).parent)

    return RELATIVE_LINK.sub(adjust, page.read_text(encoding="utf-8"))


def copy_to(folder: Path) -> None:
    files = sorted(file for file in DOCS.rglob("*") if file.is_file() and file.suffix != ".pyc")
    for file in files:
        copy = folder / place(file)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if file.suffix == ".md":
            copy.write_text(adjust_links(file, files), encoding="utf-8")
        else:
            shutil.copy(file, copy)


if __name__ == "__main__":
    copy_to(Path(sys.argv[1]))
