"""A subscriber and its publisher behind a region's router. They also run while the other clients are paused."""

import contextlib
import threading
import time

from clients import DONE, IN_DOUBT, Connection
from violations import ROUTER, need, verify
from world import ROUTER_TIMEOUT_S

CHANNEL = "news"


class Subscriber(threading.Thread):
    """Each message is the time at which it was published."""

    def __init__(self, world, region):
        super().__init__(name=f"{region.name}-subscriber", daemon=True)
        self.world, self.region, self.listener, self.publisher = world, region, Connection(region, True), Connection(region, True)
        self.unheard, self.latest, self.subscribed_at, self.router, self.hurries = {}, 0, 0, None, False

    def run(self):
        while True:
            if self.world.is_upgraded and (self.listener.client or self.subscribe()):
                self.exchange()
            time.sleep(0.002 if self.hurries else 0.2)

    def subscribe(self):
        self.router, self.subscribed_at = self.region.router.process, time.monotonic()
        if self.listener.send(("SUBSCRIBE", CHANNEL))[0] != DONE:
            self.listener.close()
        return self.listener.client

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
        self.latest = max(self.latest, message)

    def judge_close(self):
        """A router disconnects a subscriber that has had no primary for --timeout."""
        was_killed = self.region.router not in self.world.up or self.region.router.process is not self.router
        silent_s = time.monotonic() - max(self.latest, self.subscribed_at)
        self.world.expect(was_killed or silent_s > ROUTER_TIMEOUT_S / 2, f"{self.name} was disconnected")

    def await_message(self, since):
        self.world.until(f"{self.name} to get a message", lambda: need(self.latest > since or not self.world.is_upgraded, "none"), ROUTER)

    @contextlib.contextmanager
    def missing_nothing(self):
        """For one switchover or one killed node. A busy machine can add a failover of a node that hangs, which may lose messages."""
        if not self.world.is_upgraded:
            yield
            return
        for node in self.region.members:
            self.world.until(f"{self.name} on {node.name}", lambda n=node: need(n.call("PUBSUB", "NUMSUB", CHANNEL)[1], "it is not there"), ROUTER)
        epoch, since, self.hurries = self.region.status()["epoch"], time.monotonic(), True
        self.await_message(since)
        yield
        until = time.monotonic()
        self.await_message(until)
        self.hurries = False
        lost = [message for message, outcome in self.unheard.copy().items() if outcome == DONE and since < message < until]
        verify(ROUTER, not lost or self.subscribed_at > since or self.region.status()["epoch"] > epoch + 1,
               f"{self.name} missed {len(lost)} messages in a switchover or crash")
