"""Helpers for the tests in this folder. Each test takes SOURCE_DIR BUILD_DIR [SCENARIO...]."""

import json
import pathlib
import re
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/integration/recovery")
import nodes  # noqa: E402
from nodes import BUILD, HOST, PATIENCE_S, SOURCE, await_, dabbawal, free_ports, refusal, says  # noqa: E402, F401

GUIDE = pathlib.Path(f"{SOURCE}/docs/guides/two-phase-commit.md").read_text()


def guide_blocks(kind):
    return re.findall(rf"^```{kind}\n(.*?)^```", GUIDE, re.M | re.S)


def address(*some):
    return ",".join(f"{HOST}:{node.resp}" for node in some)


def start_sync(primary, *followers):
    common = ("--mode", "sync", "--peers", ",".join(f"{HOST}:{node.listen}" for node in (primary, *followers)))
    primary.start(*common)
    for node in followers:
        node.start(*common, "--primary", primary.listen)
    await_("the cluster to be ready", lambda: all(n.status()["failover"].startswith("ready") for n in (primary, *followers)))


def kill_and_promote(old, *followers, force=False):
    """Returns the new primary. It must have the longest log, and the logs can still grow just after the kill."""
    def promote():
        new = max(followers, key=lambda node: node.status()["written_lsn"])
        try:
            dabbawal("promote", new.resp, *["--force"] * force)
        except AssertionError as refused:
            says(str(refused), "STALE", "than this node")
            return None
        return new

    old.end(kill=True)
    return await_("the promotion", promote)


def listed(node, *words):
    return json.loads(dabbawal("prepared", "list", node.resp, *words, "--json"))


def await_nothing_listed(*some):
    await_("all transactions to be finished and confirmed", lambda: not any(n.redis.execute_command("DW.PREPARED") for n in some))


def play(*scenarios):
    nodes.play(*(s for s in scenarios if s.__name__ in sys.argv[3:] or not sys.argv[3:]))
