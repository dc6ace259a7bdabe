"""A wallet service. Each process embeds one node of a cluster, and etcd chooses the primary. See docs/guides/python.md.

usage: python3 wallet.py HOST:PORT DAEMON_OPTION...

  POST /transfers                returns the id for a new transfer
  PUT  /transfers/ID             makes the transfer {"from": NAME, "to": NAME, "amount": N} once, however often it is sent
  GET  /balances/NAME[?lsn=N]    returns a balance that is at most 2 s old, or that includes the transfer with that LSN

Only the account "bank" may go negative, so all balances add up to 0. After status 503 or no response, send the same
request again, to any process. The service has no authentication.
"""

from __future__ import annotations

import json
import re
import signal
import sys
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import dabbawal

NAME = r"[a-z0-9_-]{1,64}"
Response = tuple[int, dict[str, Any]]


def transfer(db: dabbawal.Engine, transfer_id: bytes, source: str, target: str, amount: int) -> int:
    """Returns the LSN. The token makes a repeated transfer return the first one's LSN, even after a failover."""
    with db.batch(token=transfer_id) as both:
        both.add(f"balance:{source}", -amount, least=None if source == "bank" else 0)
        both.add(f"balance:{target}", amount)
    return both.lsn


class Handler(BaseHTTPRequestHandler):
    db: dabbawal.Engine
    timeout = 10

    def do_POST(self) -> None:
        self.answer("/transfers", lambda: (200, {"id": dabbawal.make_token().hex()}))

    def do_PUT(self) -> None:
        self.answer("/transfers/([0-9a-f]{32})", self.put_transfer)

    def do_GET(self) -> None:
        self.answer(rf"/balances/({NAME})(?:\?lsn=(\d+))?", self.get_balance)

    def get_balance(self, name: str, lsn: str | None) -> Response:
        freshness = {"min_lsn": int(lsn)} if lsn else {"max_staleness_ms": 2000}
        return 200, {"balance": int(self.db.get(f"balance:{name}", 0, wait_ms=1000, **freshness))}

    def put_transfer(self, transfer_id: str) -> Response:
        length = int(self.headers.get("Content-Length", 0))
        if not 0 < length <= 512:
            return 400, {"error": "the body must have 1 to 512 bytes"}
        order = json.loads(self.rfile.read(length))
        source, target, amount = order["from"], order["to"], order["amount"]
        if not (re.fullmatch(NAME, source) and re.fullmatch(NAME, target) and type(amount) is int and amount > 0):
            return 400, {"error": f"names must match {NAME}, and the amount must be a positive integer"}
        primary = self.db.primary()
        if not primary.is_self and primary.app_address:
            return 307, {"location": primary.app_address + self.path}
        return 200, {"lsn": transfer(self.db, bytes.fromhex(transfer_id), source, target, amount)}

    def answer(self, route: str, handle: Callable[..., Response]) -> None:
        match = re.fullmatch(route, self.path)
        try:
            status, body = handle(*match.groups()) if match else (404, {"error": "there is no such path"})
        except dabbawal.Conflict:
            status, body = 409, {"error": "the account has insufficient funds, or a balance would overflow"}
        except (ValueError, KeyError, TypeError) as e:
            status, body = 400, {"error": f"the request is malformed: {e}"}
        except dabbawal.Error as e:  # for example, during a failover
            status, body = 503, {"error": str(e)}
        text = json.dumps(body).encode() + b"\n"
        self.send_response(status)
        if status == 307:
            self.send_header("Location", body["location"])
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def log_request(self, *_: Any, **__: Any) -> None:
        pass


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    address, *flags = sys.argv[1:]
    host, port = address.rsplit(":", 1)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # a primary that is closed hands over to a follower
    with dabbawal.Server(flags=flags, mode="sync", auto_rejoin=True, app_address=f"http://{address}") as Handler.db:
        with ThreadingHTTPServer((host, int(port)), Handler) as server:
            server.serve_forever()


if __name__ == "__main__":
    main()
