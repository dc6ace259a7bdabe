"""The alert rules for Prometheus."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import]
from source_comments import SourceError

RULES = "docs/monitoring/rules.yml"
INTRODUCTION = f"""# Alerts

These are the alerts in [rules.yml]({RULES}).
[Dashboard and alerts](docs/monitoring/README.md) shows how to install them."""


def rule_blocks(rule: dict[str, Any]) -> Iterator[str]:
    notes = rule.get("annotations", {})
    if missing := [name for name in ("summary", "action", "runbook") if not notes.get(name)]:
        raise SourceError(f"{RULES}: {rule['alert']} has no {' and no '.join(missing)}")
    summary = re.sub(r"\{\{ \$(?:labels\.)?(\w+)[^}]*\}\}", lambda variable: f"`{variable[1].upper()}`", notes["summary"])
    wait = f"after {rule['for']}" if "for" in rule else "immediately"
    yield f"### {rule['alert']}"
    yield f"**{rule['labels']['severity'].capitalize()}, {wait}.** {summary}"
    yield f"{notes['action']} See the [runbook]({notes['runbook']})."
    yield f"```promql\n{rule['expr'].strip()}\n```"


def blocks(root: Path) -> Iterator[str]:
    yield INTRODUCTION
    for group in yaml.safe_load((root / RULES).read_text(encoding="utf-8"))["groups"]:
        yield f"## {group['name'].removeprefix('dabbawal-').capitalize()}"
        for rule in group["rules"]:
            yield from rule_blocks(rule)
