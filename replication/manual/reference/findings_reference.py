"""The problems and health issues of a node, and the checks of the doctor."""

import re
from collections.abc import Iterator
from pathlib import Path

from page_layout import table
from source_comments import STRINGS, Source, joined, require_same
from status_reference import doctor_fields

NODE = "replication/server/status/findings"
DOCTOR = "replication/cli/status"
PROBLEM_ROW = re.compile(rf'\{{"([a-z-]+)", (FINDING_\w+|LEFT_OUT),({STRINGS}),({STRINGS})\}}')
LEVELS = {"FINDING_WARNING": "warning", "FINDING_CRITICAL": "critical",
          "LEFT_OUT": "critical; a warning if the doctor finds that another node accepts writes"}
# The places where the code names a finding: two calls and two kinds of table rows.
NAMING = (r"findings_add\([^,]+,([^,]+),", r"look_at_limit\((?:[^,]+,){3}([^,]+),", r'\{"\w+", ("[a-z-]+"), FINDING_', r'\] = \{("link-[^,]+),')

INTRODUCTION = """# Health issues

[`dabbawal status`](docs/monitoring/health.md) and [`dabbawal doctor`](docs/monitoring/doctor.md) report these issues.
Their JSON calls them `findings`.

## Problems

A problem is a fault that a node detects in its own operation. While it lasts, the listed
[HTTP checks](docs/monitoring/health.md#http-health-checks) return 503."""

STOP_RULES = """## Restart and removal checks

"The node" is the node that you want to stop. If several conditions apply, the most serious result wins."""


def problem_rows(root: Path) -> Iterator[tuple[str, ...]]:
    source = Source(root / NODE / "findings_node.c")
    rows = PROBLEM_ROW.findall(source.code)
    comments = {entry.name: entry for entry in source.entries("problem", needs_text=False)}
    (detected,) = re.findall(r"names\[HEALTH_PROBLEMS\] = \{([^}]*)", Source(root / "replication/health/health.c").code)
    require_same(source.path, "problem", re.findall(r"[a-z-]+", detected), comments.values())
    require_same(source.path, "problem", (row[0] for row in rows), comments.values())
    for name, level, what, advice in sorted(rows):
        checks = re.sub(r"/\w+", r"`\g<0>`", comments[name].detail.removeprefix("fails "))
        yield f"`{name}`", LEVELS[level], f"The node {joined(what)}. {comments[name].text}".strip(), f"{joined(advice)}.", checks


def finding_table(folder: Path) -> str:
    sources = [Source(path) for path in sorted(folder.glob("*.c"))]
    entries = [entry for source in sources for entry in source.entries("finding")]
    places = " ".join(place for source in sources for pattern in NAMING for place in re.findall(pattern, source.code))
    require_same(folder, "finding", re.findall(r'"([a-z-]+)"', places), entries)
    return table(("Name", "Level", "Condition"), sorted((f"`{entry.name}`", entry.detail, entry.text) for entry in entries))


def blocks(root: Path) -> Iterator[str]:
    yield INTRODUCTION
    yield table(("Name", "Level", "Condition", "What to do", "Fails"), problem_rows(root))
    yield "## Other issues of a node"
    yield finding_table(root / NODE)
    yield "## Issues that the doctor adds"
    yield finding_table(root / DOCTOR)
    yield "## Cluster-wide checks"
    topics = [field for field in doctor_fields(root) if field.name.startswith("topics.")]
    yield table(("Topic", "What the doctor reports"), ((f"`{topic.name.removeprefix('topics.')}`", topic.text) for topic in topics))
    yield STOP_RULES
    source = Source(root / DOCTOR / "doctor_safe_to_stop.c")
    yield table(("Condition", "Restart", "Remove"), ((rule.text, *re.findall(r": ([^,]+)", rule.detail)) for rule in source.entries("stop")))
    yield from (note.text for note in source.entries("note"))
