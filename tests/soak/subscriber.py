"""A subscriber and its publisher behind a region's router. They also run while the other clients are paused."""

import contextlib
import threading
import time

from clients import DONE, IN_DOUBT, Connection
from nodes import attempt
from violations import ROUTER, need, verify
from world import ROUTER_TIMEOUT_S

CHANNEL = "news"


class Subscriber(threading.Thread):
    """Each message is the time at which it was published."""

    def __init__(self, world, region):
        super().__init__(name=f"{region.name}-subscriber", daemon=True)
        self.world, self.region, self.listener, self.publisher = world, region, Connection(region, True), Connection(region, True)
        self.unheard, self.latest, self.subscribed_at, self.router, self.hurries = {}, 0, 0, None, False
        self.counted_closes = 0

    def run(self):
        while True:
            if self.world.is_upgraded and (self.listener.client or self.subscribe()):
                self.exchange()
            time.sleep(0.002 if self.hurries else 0.2)

    def subscribe(self):
        self.router, self.counted_closes = self.region.router.process, self.closes()
        if self.listener.send(("SUBSCRIBE", CHANNEL))[0] != DONE:
            self.listener.close()
        self.subscribed_at = time.monotonic()
        return self.listener.client

    def closes(self):
        """Returns how many subscribers the router has disconnected for a possible gap, or None if it does not answer."""
        return (attempt(self.region.router.status) or {}).get("subscriber_closes")

    def hangs(self):
        return self.region.router.log().count("it does not answer\n")

    def exchange(self):
        message = time.monotonic()
        self.unheard[message], _ = self.publisher.send(("PUBLISH", CHANNEL, message))
        try:
            for *_, text in self.listener.unasked():
                self.hear(float(text))
        except OSError:
            self.listener.close()
            self.judge_close()

    def hear(self, message):
        outcome = self.unheard.pop(message, "heard before")
        self.world.expect(outcome in (DONE, IN_DOUBT), f"{self.name} got the message {message}, which was {outcome}")
        self.world.expect(message > self.latest or outcome != DONE, f"{self.name} got the message {message} after {self.latest}")
        lost = [m for m, was in self.unheard.items() if was == DONE and self.subscribed_at < m < message]
        self.world.expect(not lost, f"{self.name} missed {len(lost)} messages and was not disconnected")
        for m in lost:
            del self.unheard[m]
        self.latest = max(self.latest, message)

    def judge_close(self):
        """A router disconnects a subscriber that has had no primary for --timeout, or that may have missed a message."""
        was_killed = self.region.router not in self.world.up or self.region.router.process is not self.router
        silent_s = time.monotonic() - max(self.latest, self.subscribed_at)
        deadline = time.monotonic() + 3  # the status is a recent copy
        while not (counted := (closes := self.closes()) is None or closes != self.counted_closes) and time.monotonic() < deadline:
            time.sleep(0.05)
        self.world.expect(was_killed or counted or silent_s > ROUTER_TIMEOUT_S / 2, f"{self.name} was disconnected")

    def await_message(self, since):
        self.world.until(f"{self.name} to get a message", lambda: need(self.latest > since or not self.world.is_upgraded, "none"), ROUTER)

    @contextlib.contextmanager
    def missing_nothing(self):
        """For one switchover or one killed node. On a busy machine a node can also hang, which may end a subscription."""
        if not self.world.is_upgraded:
            yield
            return
        for node in self.region.members:
            self.world.until(f"{self.name} on {node.name}", lambda n=node: need(n.call("PUBSUB", "NUMSUB", CHANNEL)[1], "it is not there"), ROUTER)
        epoch, since, self.hurries = self.region.status()["epoch"], time.monotonic(), True
        self.await_message(since)
        subscribed_at, hangs = self.subscribed_at, self.hangs()
        yield
        until = time.monotonic()
        self.await_message(until)
        self.hurries = False
        verify(ROUTER, self.subscribed_at == subscribed_at or self.region.status()["epoch"] > epoch + 1 or self.hangs() > hangs,
               f"{self.name} was disconnected in a switchover or crash")
