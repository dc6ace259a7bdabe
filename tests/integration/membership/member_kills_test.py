"""Grows a sync cluster from 3 nodes to 5 and shrinks it to 3 different ones, under write load and with etcd.

A node is killed with SIGKILL during each change. Every acknowledged write must be on every member at the end.
usage: member_kills_test.py SOURCE_DIR BUILD_DIR [SEED]
"""
# test: coverage

import contextlib
import json
import os
import random
import signal
import sys
import threading
import time

import redis

SOURCE, BUILD = sys.argv[1:3]
SEED = int(sys.argv[3]) if sys.argv[3:] else random.randrange(1 << 32)
sys.path.insert(0, f"{SOURCE}/tests/support")
from processes import HOST, PATIENCE_S, Processes, await_, free_ports  # noqa: E402

WRITERS = 3
DOWNTIME_S = 3  # the longest time that a killed node stays down, because some changes cannot finish without it


class Node:
    def __init__(self, number):
        self.number, self.name = number, f"n{number}"
        listen, self.port = free_ports(2)
        self.listen, self.client = f"{HOST}:{listen}", f"{HOST}:{self.port}"
        self.process, self.command = None, None

    def connect(self, timeout_s=2):
        return redis.Redis(HOST, self.port, socket_timeout=timeout_s)

    def status(self):
        """Returns {} if the node does not answer."""
        with contextlib.suppress(redis.RedisError), self.connect() as client:
            return json.loads(client.execute_command("DW.STATUS"))
        return {}

    def kill(self):
        self.process.kill()
        self.process.wait()


class Writer(threading.Thread):
    """Writes new keys to any node that accepts them, including a removed one."""

    def __init__(self, number, nodes):
        super().__init__(daemon=True)
        self.number, self.clients = number, [node.connect() for node in nodes]
        self.acknowledged, self.stopping = [], threading.Event()

    def run(self):
        attempts, at = 0, 0
        while not self.stopping.wait(0.002):
            attempts += 1
            key = f"w{self.number}-{attempts}"
            try:
                self.clients[at].set(key, key)
                self.acknowledged.append(key)
            except redis.RedisError:
                at = (at + 1) % len(self.clients)


class Cluster(Processes):
    def __init__(self):
        super().__init__("members")
        self.random = random.Random(SEED)
        self.nodes = [Node(number) for number in range(1, 7)]
        self.members = self.nodes[:3]
        self.writers = [Writer(number, self.nodes) for number in range(WRITERS)]
        self.victims, self.etcd = [], None

    def start(self, node):
        """A node keeps its first options, so its --peers and --acks become outdated."""
        node.command = node.command or (
            f"{BUILD}/dabbawal-{'primary' if node.number == 1 else 'follower'}", f"--data={self.dir}/{node.name}",
            f"--name={node.name}", f"--listen={node.listen}", f"--resp={node.client}", "--mode=sync", "--acks=1",
            f"--peers={','.join(member.listen for member in self.members)}", f"--coordinator=etcd://{HOST}:{self.etcd}",
            "--lease-ttl=3s", "--renew-interval=200ms", "--candidate-wait=200ms", "--failover-cooldown=0",
            "--max-failovers-per-hour=0", "--cluster-name=shop", f"--node-id={node.number}")
        node.process = self.run(node.name, *node.command)

    def primary(self):
        return next((node for node in self.nodes if node.status().get("writable")), None)

    def acknowledged(self):
        return sum(len(writer.acknowledged) for writer in self.writers)

    def await_healthy(self):
        def healthy():
            for node in self.members:
                assert node.process.poll() is None, f"{node.name} has exited"
            following = sum(node.status().get("primary_state") == "streaming" for node in self.members)
            return following == len(self.members) - 1 and self.primary()
        before = self.acknowledged()
        await_("acknowledged writes", lambda: self.acknowledged() > before + 20)
        return await_("a primary that all members follow", healthy)

    def cli(self, node, group, verb, argument):
        return self.run("cli", f"{BUILD}/dabbawal", group, verb, node.client, argument, "--timeout=3s")

    def choose_victim(self, primary, subject):
        """Each kind of victim is chosen once in three changes."""
        self.victims = self.victims or self.random.sample(("primary", "subject", "other"), 3)
        kind = self.victims.pop()
        other = self.random.choice([node for node in self.members if node not in (primary, subject)])
        return {"primary": primary, "subject": subject or other, "other": other}[kind]

    def kill_while_pending(self, primary, victim, words):
        """Suspends the followers, so that a record stays pending until the kill. Returns the command's process."""
        followers = [node for node in self.members if node is not primary]
        for node in followers:
            os.kill(node.process.pid, signal.SIGSTOP)
        command = self.cli(primary, *words)
        until = time.monotonic() + 0.3  # The first change and a switchover need the followers before they log a record.
        while time.monotonic() < until and not primary.status().get("membership", {}).get("pending"):
            time.sleep(0.005)
        victim.kill()
        for node in followers:
            if node is not victim:
                os.kill(node.process.pid, signal.SIGCONT)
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
        wanted = sorted((node.listen, "voter") for node in members)

        def done():
            nonlocal command
            if victim.process.poll() is not None and time.monotonic() >= restart_at:
                self.start(victim)
            primary = self.primary()
            seen = primary and primary.status().get("membership")
            if not seen or seen["pending"]:
                return False
            if sorted((m["address"], m["state"]) for m in seen["members"]) == wanted and seen["acks"] == acks:
                return True
            if command.poll() is not None:
                command = self.cli(primary, *words)
            return False
        await_(" ".join(words), done)
        command.kill()
        if victim.process.poll() is not None:
            self.start(victim)
        self.members = members

    def add(self, node, acks):
        self.start(node)
        await_(f"{node.name} answers", node.status)
        self.change(("member", "add", node.listen), node, [*self.members, node], acks)

    def remove(self, node, acks):
        self.change(("member", "remove", node.listen), node, [m for m in self.members if m is not node], acks)

    def set_acks(self, acks):
        self.change(("cluster", "set", f"acks={acks}"), None, self.members, acks)


def missing_keys(node, keys):
    with node.connect(PATIENCE_S) as client:
        return [key for key, value in zip(keys, client.mget(keys), strict=True) if value != key.encode()]


def main():
    print(f"seed {SEED}", flush=True)
    with Cluster() as cluster:
        cluster.etcd = cluster.start_etcd()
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
