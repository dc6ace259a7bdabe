"""Clients, and their record of what they were told. Each workload has one client in each of its regions."""

import contextlib
import dataclasses
import random
import re
import ssl
import threading
import time
import uuid

from nodes import Client, Refused, tls_context
from violations import WRITES, verify
from world import PASSWORD, Region

DONE, NOT_DONE, IN_DOUBT = "done", "not done", "in doubt"


@dataclasses.dataclass
class Operation:
    id: str
    region: Region
    round: int
    began: float
    ended: float = 0
    idle_s: float = 0  # the time in between that does not count as latency
    outcome: str = NOT_DONE
    told: str = "nothing"
    detail: object = None  # belongs to the workload

    def __str__(self):
        return f"{self.id} in {self.region.name} ({self.outcome}; the client was told: {self.told})"

    def may_be_lost(self, linked):
        return any(self.began <= loss.until and (self.ended >= loss.since or (loss.total and not linked)) for loss in self.region.losses)

    def judge(self, times, linked=False):
        """Compares the number of times that it took effect with what its client was told. Once seen, an effect must stay."""
        verify(WRITES, 0 <= times <= 1, f"{self} took effect {times} times")
        verify(WRITES, not times or self.outcome != NOT_DONE, f"{self} took effect")
        verify(WRITES, times or self.outcome != DONE or self.may_be_lost(linked), f"{self} is lost")
        if times:
            self.outcome, self.began, self.ended = DONE, time.monotonic(), 0


def new_token():
    """A version 7 UUID. It is not seeded, because it holds the time."""
    return str(uuid.UUID(int=time.time_ns() // 10**6 << 80 | 7 << 76 | 2 << 62 | random.getrandbits(62)))


class Connection:
    """Goes through the router with a password, or straight to the primary with a certificate."""

    def __init__(self, region, through_router, user="app"):
        self.region, self.through_router, self.user, self.client, self.turn = region, through_router, user, None, 0
        self.tls, self.hint = tls_context(f"{region.certs}/client-app"), None  # the port at which a node has said that the primary is
        self.replies = []  # to the last commands; an error is a Refused

    def open(self):
        if self.client:
            return
        if not self.region.is_open:
            raise ConnectionError("the operator keeps clients away")
        if self.through_router:
            self.client = self.region.router.connect(login=(self.user, PASSWORD), timeout_s=30)
            return
        members = self.region.members
        self.turn += 1
        port = self.hint or members[self.turn % len(members)].resp
        self.hint = None
        self.client = Client(port, self.tls, timeout_s=8)

    def close(self):
        if self.client:
            self.client.close()
        self.client = None

    def has_input(self):
        timeout_s = self.client.socket.gettimeout()
        self.client.socket.setblocking(False)
        try:
            self.client.file.peek(1)
        except ssl.SSLWantReadError:
            return False
        finally:
            self.client.socket.settimeout(timeout_s)
        return True

    def unasked(self):
        """Yields what has arrived without a request. Raises OSError if the connection has ended."""
        while self.has_input():
            try:
                yield self.client.reply()
            except Refused as error:
                self.region.world.expect(False, f"a connection without an open request in {self.region.name} got the error {error}")

    def send(self, *commands):
        """Sends one command or transaction. Returns its outcome, and the last reply or what went wrong."""
        self.replies = []
        if self.client and self.through_router:
            with contextlib.suppress(OSError):
                for reply in self.unasked():
                    self.region.world.expect(False, f"a connection without an open request in {self.region.name} got {reply}")
        try:
            self.open()
        except (OSError, Refused) as error:
            return NOT_DONE, f"no connection: {error}"
        errors, last = [], None
        try:
            self.client.send(*commands)
            for _ in commands:
                try:
                    last = self.client.reply()
                except Refused as error:
                    last = error
                    errors.append(str(error))
                self.replies.append(last)
        except OSError as error:
            self.close()
            return IN_DOUBT, f"no reply: {error}"
        if not isinstance(last, Refused):
            return DONE, last
        if any(error.startswith(("READONLY", "FENCED", "NOAUTH")) for error in errors):
            self.hint = next((int(port) for port in re.findall(r"primary=\S+:(\d+)", " ".join(errors))), None)
            self.close()
        if errors[-1].startswith("DONE"):
            return DONE, errors[-1]
        return IN_DOUBT if any("INDOUBT" in error for error in errors) else NOT_DONE, "; ".join(dict.fromkeys(errors))


class Worker(threading.Thread):
    """The seed and the round fix its sequence of operations. How far it gets in a round depends on timing."""

    def __init__(self, world, workload, region, seed, rate):
        super().__init__(name=f"{workload.name}-{region.name}", daemon=True)
        self.world, self.workload, self.region, self.seed, self.rate = world, workload, region, seed, rate
        self.allowed, self.busy, self.connections = threading.Event(), threading.Lock(), {}
        self.last, self.last_success, self.finished = None, 0, []  # the resource report empties `finished`

    def connection(self, through_router, region=None, user="app"):
        key = region or self.region, through_router, user
        if key not in self.connections:
            self.connections[key] = Connection(*key)
        return self.connections[key]

    def run(self):
        current = number = rng = None
        while self.allowed.wait():
            with self.busy:
                if not self.allowed.is_set():
                    continue
                if current != self.world.round:
                    current, number, rng = self.world.round, 0, random.Random(f"{self.seed}/{self.name}/{self.world.round}")
                number += 1
                op = self.last = Operation(f"{self.name}.{current}.{number}", self.region, current, time.monotonic())
                op.outcome, reply = self.workload.operate(self, op, rng)
                op.ended, op.told = time.monotonic(), str(reply)
                self.workload.ops.append(op)
                latency_s = op.ended - op.began - op.idle_s
                self.finished.append((op.outcome, latency_s))
                if op.outcome == DONE and self.workload.shows_progress(op):
                    self.last_success = op.began
            is_cut_off = not all(connection.client for connection in self.connections.values())
            time.sleep(max(1 / self.rate, is_cut_off, min(3 * latency_s, 1.5)))  # a slow machine gets less load


def resume(world):
    for worker in world.clients:
        worker.allowed.set()


def pause(world, only=None):
    """Returns when no client has an open request."""
    for worker in only or world.clients:
        worker.allowed.clear()
    for worker in only or world.clients:
        with worker.busy:
            pass
