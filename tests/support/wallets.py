"""Runs three processes of docs/examples/wallet/wallet.py, or three daemons with the same settings, and talks to them."""

import http.client
import json
import os
import sys
import urllib.parse

from processes import HOST, PATIENCE_S, await_, free_ports

SOURCE = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))


def request(port, method, path, body=None):
    """Returns the status, the body and the Location header. The status is None if there is no complete response."""
    connection = http.client.HTTPConnection(HOST, port, timeout=PATIENCE_S)
    try:
        connection.request(method, path, body and json.dumps(body))
        response = connection.getresponse()
        return response.status, json.load(response), response.getheader("Location")
    except (OSError, http.client.HTTPException, json.JSONDecodeError):
        return None, None, None
    finally:
        connection.close()


def send_transfer(port, transfer_id, order):
    """Follows one redirect, and returns the status and the body."""
    status, body, location = request(port, "PUT", f"/transfers/{transfer_id}", order)
    if status == 307:
        url = urllib.parse.urlsplit(location)
        status, body, _ = request(url.port, "PUT", url.path, order)
    return status, body


class Member:
    def __init__(self, processes, number):
        self.processes, self.name = processes, f"n{number}"
        self.app, self.listen, self.resp, self.http = free_ports(4)
        self.command, self.process = [], None

    def start(self):
        self.process = self.processes.run(self.name, *self.command)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def status(self):
        assert self.process.poll() is None, f"{self.name} has ended"
        return request(self.http, "GET", "/status")[1] or {}


def start_cluster(processes, build, *flags, daemons=False):
    etcd = f"etcd://{HOST}:{processes.start_etcd()}"
    members = [Member(processes, number) for number in (1, 2, 3)]
    for number, m in enumerate(members, 1):
        wallet = ["env", f"DABBAWAL_LIBRARY={build}/libdabbawal-server.so", f"PYTHONPATH={SOURCE}/replication/python",
                  sys.executable, "-B", f"{SOURCE}/docs/examples/wallet/wallet.py", f"{HOST}:{m.app}"]
        m.command = [*([f"{build}/dabbawal-primary", "--mode", "sync", "--auto-rejoin"] if daemons else wallet),
                     "--data", f"{processes.dir}/{m.name}", "--node-id", number, "--listen", m.listen, "--resp", m.resp, "--http", m.http,
                     "--peers", ",".join(str(other.listen) for other in members), "--coordinator", etcd, "--cluster-name", "wallet",
                     "--failover-cooldown", 0, "--max-failovers-per-hour", 0, *flags]
        m.start()
    return members


def await_primary(members):
    """Returns the primary once both followers count for its writes."""
    def is_ready(status):
        return status.get("role") == "primary" and sum(f["state"] == "streaming" and f["counts"] for f in status["followers"]) == 2

    return await_("a primary with two followers", lambda: next((m for m in members if is_ready(m.status())), None))
