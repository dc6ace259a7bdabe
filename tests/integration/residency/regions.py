"""Helpers for the tests in this folder: certificates with regions, and clients and nodes that use them."""

import os
import pathlib
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import dabbawal, tool
from processes import HOST, eventually


def certificate(node, kind, name, region):
    """Returns its directory. A scene has one certificate authority."""
    ca = pathlib.Path(node.processes.dir, "certs")
    if not ca.exists():
        dabbawal("certs", "init", "--dir", ca)
    dabbawal("certs", kind, name, *((HOST,) if kind == "node" else ()), "--dir", ca, "--renew", *(("--region", region) if region else ()))
    return ca / f"{kind}-{name}"


def start_in(node, region, *flags, follows=None, kind="node"):
    """TLS is optional only so that the test's own connections need no certificate. The nodes use it."""
    tls = certificate(node, kind, node.name, region)
    primary = ("--primary", follows.peer) if follows else ()
    return node.start("--node-id", node.name[1:], "--name", node.name, "--tls-dir", tls, "--tls", "optional", *primary, *flags)


def client_in(node, region):
    tls = certificate(node, "client", f"in-{region}", region)
    client = node.client(single_connection_client=True, ssl=True, ssl_ca_certs=tls / "ca.crt", ssl_certfile=tls / "tls.crt",
                         ssl_keyfile=tls / "tls.key")
    client.tls = ("--tls-dir", tls)
    return client


def succeeds(*words):
    """The first use of a feature waits until all nodes have reported that they support it."""
    return eventually(" ".join(map(str, words)), lambda: tool(*words), lambda done: done.returncode == 0).stdout


def contains(directory, marker):
    def has(path):
        try:
            return path.is_file() and marker.encode() in path.read_bytes()
        except FileNotFoundError:
            return False
    return any(has(pathlib.Path(folder, name)) for folder, _, names in os.walk(directory) for name in names)
