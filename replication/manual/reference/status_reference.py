"""The JSON fields of the status and of the doctor's report."""

import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from page_layout import table
from source_comments import STRING, STRINGS, Entry, Source, SourceError, joined

ROW = re.compile(rf'\{{FIELD(?:\([^,]+, (\w+)|_AS\("(\w+)",[^)]*)\)(?:,\s*METRIC_\w+,\s*{STRING},({STRINGS}))?')
ADDED_FIELD = re.compile(r'\b(?:json_|add_|cJSON_Add)\w+\(\s*\w+,\s*"(\w+)"')

INTRODUCTION = """# Status fields

`dabbawal status --json`, `DW.STATUS` and `/status` return the same JSON object on one line.
[Health checks](docs/monitoring/health.md) explains the report for people.

**Existing fields keep their names, types and meanings in later releases.** Later releases may add fields and enumerated
values, and may change the order of fields and the wording of text.

- Node ids are strings of decimal digits.
- Numbers are exact integers. They may exceed 2^53, so some JSON parsers round them.
- `null` means that a value is unknown. An empty string means that there is nothing to report.
- Cumulative statistics, such as `commits`, start at 0 when the process starts.
- `a[]` stands for an element of the array `a`."""

DOCTOR = """## Doctor report

`dabbawal doctor --json` prints one object with the same guarantees. It has [`verdict`](#verdict),
[`findings`](#findings) and these fields:"""


def fields_of(source: Source, tag: str) -> Iterator[Entry]:
    """Yields the fields that have a comment, and the table rows that their metric's help describes."""
    described = source.entries(tag)
    paths = {field.name for field in described}
    leaves = {path.rpartition(".")[2] for path in paths}
    for field in described:
        if field.name[-1].isupper():  # a placeholder, whose text lists the fields that it stands for
            leaves.update(re.findall(r"`(\w+)`", field.text))
    for field in described:
        if missing := set(ADDED_FIELD.findall(field.definition)) - leaves:
            raise SourceError(f"{source.path}: add a comment with @{tag} for {', '.join(sorted(missing))}")
        yield field
    for rows in source.entries("rows", needs_text=False):
        for member, alias, help_text in ROW.findall(rows.definition):
            path = f"{rows.name}.{member or alias}".lstrip(".")
            if path in paths:
                continue
            if not help_text:
                raise SourceError(f"{source.path}: add a comment with @{tag} for {path}")
            yield Entry(tag, path, "number", joined(help_text))


def doctor_fields(root: Path) -> list[Entry]:
    return list(fields_of(Source(root / "replication/cli/status/doctor_print.c"), "doctor"))


def field_table(fields: Iterable[Entry]) -> str:
    ordered = sorted(fields, key=lambda field: field.name)
    return table(("Field", "Type", "Description"), ((f"`{field.name}`", field.detail, field.text) for field in ordered))


def blocks(root: Path) -> Iterator[str]:
    groups: dict[str, list[Entry]] = {}
    for path in sorted(root.glob("replication/**/*.c")):
        if re.search(rb"\* @(status|rows) ", path.read_bytes()):
            for field in fields_of(Source(path), "status"):
                groups.setdefault(re.split(r"[.\[]", field.name)[0], []).append(field)
    yield INTRODUCTION
    yield "## Simple fields"
    yield field_table(fields[0] for fields in groups.values() if len(fields) == 1)
    yield "## Objects and arrays"
    for name in sorted(groups):
        if len(groups[name]) > 1:
            yield f"### {name}"
            yield field_table(groups[name])
    yield DOCTOR
    yield field_table(doctor_fields(root))
