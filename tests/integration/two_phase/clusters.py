"""Helpers for the tests in this folder. Each test takes SOURCE_DIR BUILD_DIR [SCENARIO...]."""

import json
import pathlib
import re
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import await_failover_ready, dabbawal, peers
from processes import await_
from scenes import SOURCE

GUIDE = pathlib.Path(f"{SOURCE}/docs/guides/two-phase-commit.md").read_text()


def guide_blocks(kind):
    return re.findall(rf"^```{kind}\n(.*?)^```", GUIDE, re.M | re.S)


def address(*some):
    return ",".join(node.address for node in some)


def start_sync(primary, *followers):
    common = ("--mode", "sync", *peers(primary, *followers))
    primary.start(*common)
    for node in followers:
        node.start(*common, "--primary", primary.listen)
    await_failover_ready(primary, *followers)


def listed(node, *words):
    return json.loads(dabbawal("prepared", "list", node.resp, *words, "--json"))


def await_nothing_listed(*some):
    await_("all transactions to be finished and confirmed", lambda: not any(n.redis.execute_command("DW.PREPARED") for n in some))
