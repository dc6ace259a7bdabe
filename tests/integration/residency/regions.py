"""Helpers for the tests in this folder: certificates with regions, and clients and nodes that use them."""

import contextlib
import pathlib
import sys

import redis

sys.path.insert(0, f"{sys.argv[1]}/tests/integration/doctor")
from common import HOST, PATIENCE_S, await_, eventually, freeze, play, start, tool  # noqa: E402
from nodes import dabbawal, refusal, says  # noqa: E402

__all__ = ["HOST", "PATIENCE_S", "await_", "dabbawal", "eventually", "freeze", "play", "refusal", "says", "start", "tool"]


def certificate(node, kind, name, region):
    """Returns its directory. A scene has one certificate authority."""
    ca = pathlib.Path(node.processes.dir, "certs")
    if not ca.exists():
        dabbawal("certs", "init", "--dir", ca)
    dabbawal("certs", kind, name, *((HOST,) if kind == "node" else ()), "--dir", ca, "--renew", *(("--region", region) if region else ()))
    return ca / f"{kind}-{name}"


def listens(node):
    assert node.process.poll() is None, f"{node.name} has ended"
    with contextlib.suppress(OSError):
        return node.page("/healthz")
    return False


def await_lsn(node, which, lsn):
    def reached():
        with contextlib.suppress(redis.BusyLoadingError):
            return node.status()[which] >= lsn
        return False
    await_(f"{which} {lsn} at {node.name}", reached)


def start_in(node, region, *flags, follows=None, kind="node"):
    """TLS is optional only so that the test's own connections need no certificate. The nodes use it."""
    tls = certificate(node, kind, node.name, region)
    primary = ("--primary", f"{HOST}:{follows.listen}") if follows else ()
    node.answers = lambda: listens(node)  # A follower with TLS and no data answers no command.
    return node.start("--node-id", node.name[1:], "--name", node.name, "--tls-dir", tls, "--tls", "optional", *primary, *flags)


def client_in(node, region):
    tls = certificate(node, "client", f"in-{region}", region)
    client = redis.Redis(HOST, node.resp, socket_timeout=PATIENCE_S, single_connection_client=True, ssl=True,
                         ssl_ca_certs=tls / "ca.crt", ssl_certfile=tls / "tls.crt", ssl_keyfile=tls / "tls.key")
    client.tls = ("--tls-dir", tls)
    return client


def succeeds(*words):
    """The first use of a feature waits until all nodes have reported that they support it."""
    return eventually(" ".join(map(str, words)), lambda: tool(*words), lambda done: done.returncode == 0).stdout


def await_streaming(node, count):
    await_("the followers", lambda: sum(f["state"] == "streaming" for f in node.status()["followers"]) == count)


def await_log(node, *parts):
    eventually(f"{parts} in the log of {node.name}", node.log, lambda log: all(part in log for part in parts))


def contains(directory, marker):
    def has(path):
        try:
            return path.is_file() and marker.encode() in path.read_bytes()
        except FileNotFoundError:
            return False
    return any(has(path) for path in pathlib.Path(directory).rglob("*"))
