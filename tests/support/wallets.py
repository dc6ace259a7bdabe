"""Runs three processes of docs/examples/wallet/wallet.py, or three daemons with the same settings, and talks to them."""

import json
import os
import sys
import urllib.parse

from nodes import Etcd, Node, peers
from processes import HOST, fetch, free_ports

SOURCE = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))


def request(port, method, path, body=None):
    """Returns the status, the body and the Location header. The status is None if there is no complete response."""
    try:
        status, headers, text = fetch(port, path, body and json.dumps(body), method=method)
        return status, json.loads(text), headers["Location"]
    except (OSError, json.JSONDecodeError):
        return None, None, None


def send_transfer(port, transfer_id, order):
    """Follows one redirect, and returns the status and the body."""
    status, body, location = request(port, "PUT", f"/transfers/{transfer_id}", order)
    if status == 307:
        url = urllib.parse.urlsplit(location)
        status, body, _ = request(url.port, "PUT", url.path, order)
    return status, body


class Member(Node):
    """A wallet, which serves its own requests at the port `app`."""

    def __init__(self, processes, name, build):
        super().__init__(processes, name, env={"DABBAWAL_LIBRARY": f"{build}/libdabbawal-server.so", "PYTHONPATH": f"{SOURCE}/replication/python"})
        (self.app,) = free_ports(1)

    def command(self, *flags):
        return [sys.executable, "-B", f"{SOURCE}/docs/examples/wallet/wallet.py", f"{HOST}:{self.app}", *super().command(*flags)[1:]]

    def is_ready(self):
        return self.ok("/healthz")


def start_members(processes, build, *flags, daemons=False):
    etcd = Etcd(processes).start()
    members = [Node(processes, name, programs=build) if daemons else Member(processes, name, build) for name in ("n1", "n2", "n3")]
    for number, m in enumerate(members, 1):
        m.start("--node-id", number, *peers(*members), *etcd.coordinator("wallet"), "--failover-cooldown", 0, "--max-failovers-per-hour", 0,
                *(("--mode", "sync", "--auto-rejoin") if daemons else ()), *flags)
    return members
