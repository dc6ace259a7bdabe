"""Helpers for the tests of linked clusters."""

import contextlib
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/integration/erasure")
from markers import declare, deliver, pull, start_named
from nodes import dabbawal
from processes import await_, eventually

RULES = {"count": "counter", "cart": "hash", "tags": "set", "board": "zset", "own": "home:n1", "stock": "bounded"}


def fields(reply):
    return dict(zip(reply[::2], reply[1::2], strict=True))


def merge_status(node):
    return fields(node.call("DW.MERGE", "STATUS"))


def links(node):
    return {link["name"]: link for link in map(fields, node.call("DW.LINK", "LIST"))}


def conflicts(node):
    return [fields(conflict) for conflict in node.call("DW.CONFLICTS", "LIST")]


def await_stop(node, name, reason):
    eventually(f"the link {name} to stop", lambda: links(node)[name], lambda link: link["state"] == "stopped" and reason in link["error"])


def await_disconnected(gone, *pullers):
    """A link shows `streaming` until it notices that its source is gone, and `link replace` refuses to run until then."""
    def states():
        return {link["state"] for node in pullers for link in links(node).values() if gone.address in link["remotes"]}

    eventually(f"the links from {gone.name} to disconnect", states, lambda found: found == {"connecting"})


def set_up(*nodes, rules=RULES):
    start_named(*nodes)
    for node in nodes:
        node.pipeline(*[("DW.MERGE", "SET", prefix, rule) for prefix, rule in rules.items()])


def link_both_ways(a, b):
    pull(a, b)
    pull(b, a)


def await_support(*nodes):
    def knows_all(status):
        return status["clusters"] == len(nodes) - 1 and not status["older_clusters"]

    await_("all clusters to know each other's support", lambda: all(knows_all(merge_status(node)) for node in nodes))


def link(hub, *spokes, rules=RULES):
    set_up(hub, *spokes, rules=rules)
    for spoke in spokes:
        link_both_ways(hub, spoke)
    await_support(hub, *spokes)


def exchange(a, b):
    """Returns once each has the other's writes, and the answers to its own."""
    for source, puller in ((a, b), (b, a), (a, b)):
        deliver(source, puller)


@contextlib.contextmanager
def apart(a, b):
    exchange(a, b)
    for action in ("PAUSE", "RESUME"):
        a.call("DW.LINK", action, b.name)
        b.call("DW.LINK", action, a.name)
        if action == "PAUSE":
            yield
    exchange(a, b)


def await_replies(nodes, commands, expected):
    eventually("the merged keys", lambda: [node.pipeline(*commands) for node in nodes], lambda replies: replies == [expected] * len(nodes))


def findings(node):
    return dabbawal("status", node.resp, "--json", code=None)


def pullers_of(node):
    """Returns the primaries that run and have a link to the node's address."""
    primaries = (other for other in node.processes.nodes if other.is_running() and other.status()["role"] == "primary")
    return [other for other in primaries if any(node.address in link["remotes"] for link in links(other).values())]


def back_up(node, name="archive"):
    """Returns a function that restores the backup and starts it, in place of the node or as another one.

    In place of the node, it also declares the replacement in the pullers that run."""
    url = f"file://{node.processes.dir}/{name}-{node.name}-{merge_status(node)['incarnation']}"
    dabbawal("backup", url, "--from", node.resp)

    def restore(beside=None, declares=True):
        if not beside:
            shutil.rmtree(node.kill().dir)
        dabbawal("restore", url, (beside or node).dir, "--go-on")
        return beside.start() if beside else declare(node.start(), *(pullers_of(node) if declares else ()))
    return restore


def await_recovery(node):
    await_("the recovery", lambda: not node.status()["multi_primary"]["recovering"])


def sweep(node):
    expired = node.redis.info("stats")["expired_keys"]
    node.call("SET", "unlinked", 1, "PX", 1)
    await_("the sweep", lambda: node.redis.info("stats")["expired_keys"] > expired)
