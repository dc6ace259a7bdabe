"""Builds the manual as a static site with MkDocs, and checks its links.   usage: website.py FOLDER

The navigation follows docs/README.md. The site loads nothing from other hosts."""

import functools
import html
import io
import json
import re
import sys
import tempfile
from pathlib import Path
from urllib.parse import unquote, urlsplit

import pages
from mkdocs.commands.build import build  # type: ignore[import]
from mkdocs.config import load_config  # type: ignore[import]

THEME = {"name": "material", "font": False, "features": ["navigation.top", "search.highlight", "toc.integrate"]}


def github_anchor(heading: str, separator: str) -> str:
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", separator)


def navigation(folder: Path) -> list[dict[str, object]]:
    parts: list[dict[str, object]] = [{"Contents": "README.md"}]
    for part in (folder / "README.md").read_text(encoding="utf-8").split("\n## ")[1:]:
        parts.append({part.splitlines()[0]: [{title: page} for title, page in re.findall(r"\[([^]]+)\]\((\S+\.md)\)", part)]})
    return parts


@functools.cache
def attributes(page: Path, names: str) -> set[str]:
    tags = "".join(re.findall(r"<\w[^>]*>", page.read_text(encoding="utf-8")))
    return {html.unescape(value) for value in re.findall(rf'\s(?:{names})="([^"]*)"', tags)}


def is_broken(page: Path, link: str) -> bool:
    url = urlsplit(link)
    if url.scheme or url.path.startswith("/"):  # only the theme's page for unknown addresses has absolute paths
        return False
    target = (page.parent / unquote(url.path)).resolve() if url.path else page
    return not target.exists() or bool(url.fragment and unquote(url.fragment) not in attributes(target, "id"))


def search_only_the_manual(site: Path) -> None:
    """The notes next to the code would outrank the pages with the tasks."""
    file = site / "search/search_index.json"
    index = json.loads(file.read_bytes())
    index["docs"] = [entry for entry in index["docs"] if not entry["location"].startswith("source/")]
    file.write_text(json.dumps(index))


def build_site(site: Path) -> list[str]:
    """Returns a message for each broken link."""
    with tempfile.TemporaryDirectory() as folder:
        pages.copy_to(Path(folder))
        extensions = ["pymdownx.superfences", {"toc": {"permalink": True, "slugify": github_anchor}}]
        build(load_config(io.StringIO("site_name: dabbawal"), docs_dir=folder, site_dir=str(site), theme=THEME,
                          nav=navigation(Path(folder)), use_directory_urls=False, markdown_extensions=extensions))
    search_only_the_manual(site)
    return [f"{page.relative_to(site)} has a broken link to {link}"
            for page in sorted(site.rglob("*.html")) for link in sorted(attributes(page, "href|src")) if is_broken(page, link)]


if __name__ == "__main__":
    sys.exit("\n".join(build_site(Path(sys.argv[1]).resolve())) or 0)
