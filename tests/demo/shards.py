"""Grows from one shard to three and shrinks to two under load, kills primaries while slots move, and verifies every write.

Run by `./dw demo shards`. It exits with code 1 if an acknowledged write is lost or has taken effect twice.
"""

import argparse
import collections
import json
import pathlib
import random
import sys
import threading
import time

from narration import say, step, stop_on_signals

SOURCE = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, f"{SOURCE}/tests/support")
from nodes import Client, Refused, await_failover_ready, dabbawal, use_programs  # noqa: E402
from processes import PATIENCE_S, Processes, await_, eventually  # noqa: E402
from shard_cluster import Shards, key_slot  # noqa: E402

WRITERS, COUNTERS_PER_WRITER, OLD_KEYS = 4, 50, 10000
OLD_VALUE = "x" * 200
SLOW_RATE = "4KiB"  # keeps a move running until the demo has killed a primary
WRITE_PAUSE_S, RETRY_PAUSE_S = 0.005, 0.02


class Application:
    """A small cluster client. It follows MOVED, and after any other failure it tries another node."""

    def __init__(self, nodes):
        self.nodes, self.connections, self.owners, self.redirects = nodes, {}, {}, 0

    def call(self, key, *words):
        slot, deadline = key_slot(key), time.monotonic() + 2 * PATIENCE_S
        while True:
            port = self.owners.pop(slot, None) or random.choice(self.nodes).resp
            try:
                if port not in self.connections:
                    self.connections[port] = Client(port)
                reply = self.connections[port].call(*words)
            except (OSError, Refused) as error:
                if time.monotonic() > deadline:
                    raise
                if isinstance(error, OSError) and port in self.connections:
                    self.connections.pop(port).close()
                if str(error).startswith("MOVED "):
                    self.owners[slot] = int(str(error).rpartition(":")[2])
                    self.redirects += 1
                else:
                    time.sleep(RETRY_PAUSE_S)
            else:
                self.owners[slot] = port
                return reply

    def write_once(self, command, key, *arguments):
        """Every attempt has the same idempotency token, so the write takes effect once, also if its slot moves in between."""
        return self.call(key, "DW.ONCE", self.call(key, "DW.TOKEN"), command, key, *arguments)


class Writer(threading.Thread):
    """Alternates between a new key and an increment of one of its own counters."""

    def __init__(self, name, nodes):
        super().__init__(name=name, daemon=True)
        self.application, self.stopping, self.failure = Application(nodes), threading.Event(), None
        self.keys, self.counters = [], collections.Counter()  # what was acknowledged

    def run(self):
        try:
            while not self.stopping.wait(WRITE_PAUSE_S):
                self.write()
        except (OSError, Refused, AssertionError) as error:
            self.failure = error

    def write(self):
        key, counter = f"{self.name}:order:{len(self.keys)}", f"{self.name}:counter:{random.randrange(COUNTERS_PER_WRITER)}"
        self.application.write_once("SET", key, key)
        self.keys.append(key)
        value = self.application.write_once("INCR", counter)
        self.counters[counter] += 1
        assert value == self.counters[counter], f"{counter} is {value} after {self.counters[counter]} increments"


class Demo:
    def __init__(self, processes):
        self.deployment = Shards(processes, "--auto-rejoin", etcd=True)
        self.shards, self.nodes, self.writers = {}, [], []

    def start_cluster(self, name):
        self.shards[name] = self.deployment.cluster(name, nodes=3)
        return self.shards[name]

    def operate(self, *words):
        """Shows and runs `dabbawal shard`. A shard among the words stands for the addresses of its nodes."""
        say(f"$ dabbawal shard {' '.join(word if isinstance(word, str) else word.nodes[0].name for word in words)}")
        for line in dabbawal("shard", *(getattr(word, "addresses", word) for word in words)).splitlines():
            say(f"    {line}")

    def status(self, name):
        shards = json.loads(dabbawal("shard", "status", self.shards["a"].addresses, "--json"))["shards"]
        return next(shard for shard in shards if shard["name"] == name)

    def write_count(self):
        for writer in self.writers:
            if writer.failure:
                sys.exit(f"{writer.name} has failed: {writer.failure}")
        return sum(len(writer.keys) + writer.counters.total() for writer in self.writers)

    def show_load(self):
        before = [len(writer.keys) for writer in self.writers]
        await_("more writes", lambda: self.write_count() and all(len(w.keys) > n + 20 for w, n in zip(self.writers, before, strict=True)))
        say(f"{self.write_count()} writes acknowledged so far")

    def kill_during_move(self, victim, target):
        await_failover_ready(*victim.nodes)
        move = eventually("the copy to begin", lambda: self.status(target.name)["move"], lambda move: move["stage"] == "snapshot" and move["keys"])
        old, killed_at = victim.primary, time.monotonic()
        old.kill()
        say(f"shard {target.name} had copied {move['keys']} keys; kill -9 {old.name}, the primary of shard {victim.name}")
        say(f"{victim.primary.name} has taken over after {time.monotonic() - killed_at:.1f} s")
        victim.rejoin(old)
        say(f"{old.name} is back as a follower")

    def begin(self):
        step(f"1. One cluster of three nodes in sync mode, with {OLD_KEYS} keys, becomes the first shard")
        a = self.start_cluster("a")
        for first in range(0, OLD_KEYS, 1000):
            a.call("MSET", *(word for n in range(first, first + 1000) for word in (f"old:{n}", OLD_VALUE)))
        self.nodes += a.nodes
        self.writers = [Writer(f"writer{n}", self.nodes) for n in range(1, WRITERS + 1)]
        for writer in self.writers:
            writer.start()
        say(f"{WRITERS} clients write new keys and increment counters, with idempotency tokens, until the end")
        self.operate("init", a, "a")
        self.show_load()

    def grow(self):
        step("2. Two empty clusters join, and the source's primary is killed while slots move to them")
        a = self.shards["a"]
        for name in "b", "c":
            self.operate("add", a, name, self.start_cluster(name), "--timeout", "1m")
            self.nodes += self.shards[name].nodes
        self.operate("rebalance", a, "--rate", SLOW_RATE, "--no-wait")
        self.kill_during_move(a, self.shards["b"])
        self.operate("rebalance", a, "--rate", "0")
        self.operate("status", a)
        self.show_load()

    def shrink(self):
        step("3. Shard c is removed, and a target's primary is killed while its slots move")
        a, b, c = self.shards.values()
        self.operate("remove", a, "c", "--rate", SLOW_RATE, "--no-wait")
        self.kill_during_move(b, b)
        self.operate("remove", a, "c", "--rate", "0")
        for node in self.shards.pop("c").nodes:
            node.kill()
        say(f"the nodes of shard {c.name} are stopped")
        self.operate("status", a)
        self.show_load()

    def stop_writers(self):
        for writer in self.writers:
            writer.stopping.set()

    def verify(self):
        step("4. Read every key from the two remaining shards")
        self.stop_writers()
        for writer in self.writers:
            writer.join()
        count, expected, found = self.write_count(), {f"old:{n}": OLD_VALUE for n in range(OLD_KEYS)}, []
        for writer in self.writers:
            expected |= {key: key for key in writer.keys} | {key: str(value) for key, value in writer.counters.items()}
        for shard in self.shards.values():
            keys = shard.call("KEYS", "*")
            for first in range(0, len(keys), 1000):
                part = keys[first:first + 1000]
                found += zip(part, shard.primary.pipeline(*(("GET", key) for key in part)), strict=True)
            say(f"shard {shard.name} has {len(keys)} keys")
        if len(found) != len(expected) or dict(found) != expected:
            sys.exit(f"{len(found)} keys instead of {len(expected)}; these differ: {sorted(set(found) ^ expected.items())[:10]}")
        say(f"each key is on one shard and has the right value; the clients followed {sum(w.application.redirects for w in self.writers)} redirects")
        return count


def main():
    parser = argparse.ArgumentParser(prog="./dw demo shards", description=__doc__)
    parser.add_argument("--bin", default=f"{SOURCE}/build/release", help="the directory of the dabbawal programs")
    use_programs(parser.parse_args().bin)
    stop_on_signals()
    began = time.monotonic()
    with Processes("shards") as processes:
        demo = Demo(processes)
        try:
            demo.begin()
            demo.grow()
            demo.shrink()
            count = demo.verify()
        except KeyboardInterrupt:
            return 130
        finally:
            demo.stop_writers()
    print(f"\nNone of {count} acknowledged writes was lost or doubled; done in {time.monotonic() - began:.0f} s. See docs/guides/sharding.md.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
