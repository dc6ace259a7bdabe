"""Checks that the pages from replication/manual/reference/ are current, and that an item without a description is refused.
Run with DW_WRITE_DOCS=1 to rewrite the pages."""
# test: computes

import os
import shutil
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, f"{sys.argv[1]}/replication/manual/reference")
from reference_pages import generate
from source_comments import SourceError

SOURCE = Path(sys.argv[1])
STATUS = "replication/server/status"
MISTAKES = (  # a file, a text in it, its replacement, and a part of the expected error
    (f"{STATUS}/status_json.c", '"gap_lsn"', '"novel"', "@status for novel"),
    (f"{STATUS}/node_fields.c", "FIELD(dw_status, features)", "FIELD(dw_status, novel)", "@status for novel"),
    (f"{STATUS}/findings/findings_node.c", '"store-stalls"', '"novel"', "@finding for novel"),
    (f"{STATUS}/findings/findings_node.c", '"store-stalls"', '"damage"', "describes store-stalls"),
    ("replication/health/health.c", '"commit-stalled"', '"novel"', "@problem for novel"),
    ("replication/cli/status/doctor_nodes.c", '"same-id"', '"novel"', "@finding for novel"),
    ("replication/cli/status/doctor_print.c", '"in_ms"', '"novel"', "@doctor for novel"),
    ("wal/format.c", '"erasure"', '"novel"', "@enabled-by for novel"),
    ("wal/format.c", "@block erasure:", "@block erasure", "expected '@block"),
    ("docs/monitoring/rules.yml", "action:", "note:", "has no action"),
)


def pages_are_current():
    for path, text in generate(SOURCE).items():
        if os.environ.get("DW_WRITE_DOCS") == "1":
            path.write_text(text)
        assert path.read_text() == text, f"{path} is stale; run this test with DW_WRITE_DOCS=1"


def mistakes_are_refused(copy):
    for folder in STATUS, "replication/health", "replication/cli/status", "wal", "docs/monitoring":
        shutil.copytree(SOURCE / folder, copy / folder)
    for name, old, new, expected in MISTAKES:
        original = (copy / name).read_text()
        (copy / name).write_text(original.replace(old, new))
        try:
            generate(copy)
        except SourceError as error:
            assert expected in str(error), error
        else:
            sys.exit(f"{name}: replacing {old} with {new} was not noticed")
        (copy / name).write_text(original)


pages_are_current()
with tempfile.TemporaryDirectory() as directory:
    mistakes_are_refused(Path(directory))
