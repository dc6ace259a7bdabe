"""Grows a sync cluster from 3 nodes to 5 and shrinks it to 3 different ones, under write load and with etcd.

A node is killed with SIGKILL during each change. Every acknowledged write must be on every member at the end.
usage: member_kills_test.py SOURCE_DIR BUILD_DIR [SEED]
"""
# test: coverage

import contextlib
import itertools
import random
import sys
import threading
import time

SEED = int(sys.argv[3]) if sys.argv[3:] else random.randrange(1 << 32)
sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Etcd, Node, Refused, attempt, peers  # noqa: E402
from processes import Processes, await_  # noqa: E402
from scenes import BUILD  # noqa: E402

WRITERS = 3
DOWNTIME_S = 3  # the longest time that a killed node stays down, because some changes cannot finish without it


def status(node):
    """Returns {} if the node does not answer."""
    return attempt(node.status) or {}


class Writer(threading.Thread):
    """Writes new keys to any node that accepts them, including a removed one."""

    def __init__(self, number, nodes):
        super().__init__(daemon=True)
        self.number, self.nodes = number, nodes
        self.acknowledged, self.stopping = [], threading.Event()

    def run(self):
        attempts = 0
        for node in itertools.cycle(self.nodes):
            if self.stopping.wait(0.002):
                return
            with contextlib.suppress(OSError, Refused), node.connect(timeout_s=2) as client:  # a timeout only moves it to the next node
                while not self.stopping.wait(0.002):
                    attempts += 1
                    key = f"w{self.number}-{attempts}"
                    client.call("SET", key, key)
                    self.acknowledged.append(key)


class Cluster(Processes):
    def __init__(self):
        super().__init__("members")
        self.random = random.Random(SEED)
        self.nodes = [Node(self, f"n{number}", role="primary" if number == 1 else "follower") for number in range(1, 7)]
        self.members = self.nodes[:3]
        self.writers = [Writer(number, self.nodes) for number in range(WRITERS)]
        self.victims, self.etcd = [], None

    def start(self, node):
        """A node keeps its first options, so its --peers and --acks become outdated."""
        node.flags = node.flags or (
            f"--node-id={node.name[1:]}", f"--name={node.name}", "--mode=sync", "--acks=1", *peers(*self.members), *self.etcd.coordinator(),
            "--lease-ttl=3s", "--renew-interval=200ms", "--candidate-wait=200ms", "--failover-cooldown=0", "--max-failovers-per-hour=0")
        node.start(wait=False)

    def primary(self):
        return next((node for node in self.nodes if status(node).get("writable")), None)

    def acknowledged(self):
        return sum(len(writer.acknowledged) for writer in self.writers)

    def await_healthy(self):
        def healthy():
            for node in self.members:
                assert node.is_running(), f"{node.name} has exited"
            following = sum(status(node).get("primary_state") == "streaming" for node in self.members)
            return following == len(self.members) - 1 and self.primary()
        before = self.acknowledged()
        await_("acknowledged writes", lambda: self.acknowledged() > before + 20)
        return await_("a primary that all members follow", healthy)

    def cli(self, node, group, verb, argument):
        return self.run("cli", f"{BUILD}/dabbawal", group, verb, node.address, argument, "--timeout=3s")

    def choose_victim(self, primary, subject):
        """Each kind of victim is chosen once in three changes."""
        self.victims = self.victims or self.random.sample(("primary", "subject", "other"), 3)
        kind = self.victims.pop()
        other = self.random.choice([node for node in self.members if node not in (primary, subject)])
        return {"primary": primary, "subject": subject or other, "other": other}[kind]

    def kill_while_pending(self, primary, victim, words):
        """Suspends the followers, so that a record stays pending until the kill. Returns the command's process."""
        followers = [node for node in self.members if node is not primary]
        # The first change and a switchover need the followers before they log a record, so any moment will do for them.
        needs_followers = not primary.status()["membership"]["version"] or words[1:] == ("remove", primary.peer)
        for node in followers:
            node.freeze()
        command = self.cli(primary, *words)
        if needs_followers:
            time.sleep(0.3)  # later than kill_at_random, so that the command is usually waiting for them
        else:
            await_("the record or a refusal", lambda: command.poll() is not None or status(primary).get("membership", {}).get("pending"))
        victim.kill()
        for node in followers:
            if node is not victim:
                node.thaw()
        return command

    def kill_at_random(self, primary, victim, words):
        command = self.cli(primary, *words)
        time.sleep(self.random.uniform(0, 0.06))
        victim.kill()
        return command

    def change(self, words, subject, members, acks):
        """Repeats the command, as an operator would, until `members` are the voters."""
        primary = self.await_healthy()
        victim = self.choose_victim(primary, subject)
        kill = self.random.choice((self.kill_while_pending, self.kill_at_random))
        print(f"{' '.join(words)}: primary {primary.name}, {kill.__name__} {victim.name}", flush=True)
        command = kill(primary, victim, words)
        restart_at = time.monotonic() + self.random.choice((0, DOWNTIME_S))
        wanted = sorted((node.peer, "voter") for node in members)

        def done():
            nonlocal command
            if not victim.is_running() and time.monotonic() >= restart_at:
                self.start(victim)
            primary = self.primary()
            seen = primary and status(primary).get("membership")
            if not seen or seen["pending"]:
                return False
            if sorted((m["address"], m["state"]) for m in seen["members"]) == wanted and seen["acks"] == acks:
                return True
            if command.poll() is not None:
                command = self.cli(primary, *words)
            return False
        await_(" ".join(words), done)
        command.kill()
        if not victim.is_running():
            self.start(victim)
        self.members = members

    def add(self, node, acks):
        self.start(node)
        node.await_ready()
        self.change(("member", "add", node.peer), node, [*self.members, node], acks)

    def remove(self, node, acks):
        self.change(("member", "remove", node.peer), node, [m for m in self.members if m is not node], acks)

    def set_acks(self, acks):
        self.change(("cluster", "set", f"acks={acks}"), None, self.members, acks)


def missing_keys(node, keys):
    return [key for key, value in zip(keys, node.call("MGET", *keys), strict=True) if value != key]


def main():
    print(f"seed {SEED}", flush=True)
    with Cluster() as cluster:
        cluster.etcd = Etcd(cluster).start()
        for node in cluster.members:
            cluster.start(node)
        for writer in cluster.writers:
            writer.start()
        cluster.await_healthy()
        old, new = cluster.random.sample(cluster.nodes[:3], 3), cluster.nodes[3:]
        cluster.add(new[0], acks=1)
        cluster.add(new[1], acks=1)
        cluster.set_acks(2)
        cluster.remove(old[0], acks=2)
        cluster.add(new[2], acks=2)
        cluster.remove(old[1], acks=2)
        cluster.set_acks(1)
        cluster.remove(old[2], acks=1)

        # The new members must fail over by themselves, although their --peers name the old ones.
        primary = cluster.await_healthy()
        for node in (*old, primary):
            node.kill()
        await_("a failover among the new members", cluster.primary)
        cluster.start(primary)
        primary = cluster.await_healthy()
        for writer in cluster.writers:
            writer.stopping.set()
            writer.join()

        keys = [key for writer in cluster.writers for key in writer.acknowledged]
        lost = missing_keys(primary, keys)
        assert not lost, f"{len(lost)} of {len(keys)} acknowledged writes are lost, such as {lost[:5]}"
        for node in new:
            await_(f"all writes on {node.name}", lambda node=node: not missing_keys(node, keys))
        print(f"all {len(keys)} acknowledged writes are on {', '.join(node.name for node in new)}")


main()
