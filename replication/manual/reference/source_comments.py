"""Reads the tagged comments and string literals of C files. ../README.md describes the tags."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

STRING = r'"(?:[^"\\\n]|\\.)*"'
STRINGS = rf"(?:\s*{STRING})+"  # adjacent literals, which the compiler joins
TOKEN = re.compile(rf"{STRING}|'(?:[^'\\]|\\.)'|/\*(.*?)\*/", re.S)
ENTRY = re.compile(r"(?P<tag>[a-z-]+)(?: (?P<name>[^\s:(]+))?(?: \((?P<detail>[^)]*)\))?(?:: (?P<text>.+))?")


class SourceError(Exception):
    """The code and its descriptions disagree."""


@dataclass(frozen=True)
class Entry:
    tag: str
    name: str
    detail: str
    text: str
    definition: str = ""  # the code from the comment to the next top-level definition


def without_comments(text: str) -> str:
    return TOKEN.sub(lambda token: token[0] if token[1] is None else "", text)


def joined(literals: str) -> str:
    return "".join(re.sub(r"\\(.)", r"\1", literal[1:-1]) for literal in re.findall(STRING, literals))


class Source:
    def __init__(self, path: Path) -> None:
        self.path = path
        self.text = path.read_text(encoding="utf-8")
        self.code = without_comments(self.text)

    def entries(self, tag: str, needs_text: bool = True) -> list[Entry]:
        found = []
        for token in TOKEN.finditer(self.text):
            for part in re.split(r"^[ *]*@", token[1] or "", flags=re.M)[1:]:
                line = re.sub(r"\s*\n *\*? *", " ", part).strip()
                if line.partition(" ")[0] != tag:
                    continue
                entry = ENTRY.fullmatch(line)
                if not entry or (needs_text and not entry["text"]):
                    raise SourceError(f"{self.path}: expected '@{tag} NAME (DETAIL): TEXT', but found '@{line}'")
                definition = re.split(r"\n(?=[a-z])", self.text[token.end():].lstrip(), maxsplit=1)[0]
                found.append(Entry(**entry.groupdict(""), definition=without_comments(definition)))
        return found


def require_same(where: Path, tag: str, defined: Iterable[str], entries: Iterable[Entry]) -> None:
    names, described = set(defined), {entry.name for entry in entries}
    if names - described:
        raise SourceError(f"{where}: add a comment with @{tag} for {', '.join(sorted(names - described))}")
    if described - names:
        raise SourceError(f"{where}: @{tag} describes {', '.join(sorted(described - names))}, which the code does not define")
