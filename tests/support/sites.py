"""Runs the cluster of docs/operations/two-sites.md on loopback: two nodes each in Mumbai and Chennai, and etcd.

All traffic between the processes passes the relays of wan.py. Only the standard library is needed.
"""

import contextlib
import json
import socket
import subprocess
import threading
import time
import urllib.request

from processes import HOST, PATIENCE_S, Processes, await_, free_ports, http_ok
from wan import Wan

MAIN, RECOVERY, THIRD = "mumbai", "chennai", "bangalore"
WRITE_PAUSE_S, RETRY_PAUSE_S = 0.04, 0.1


class Refused(Exception):
    """An error reply of a node."""


class Client(contextlib.AbstractContextManager):
    def __init__(self, port, timeout_s=PATIENCE_S):
        self.socket = socket.create_connection((HOST, port), timeout_s)
        self.replies = self.socket.makefile("rb")

    def __exit__(self, *_):
        self.replies.close()
        self.socket.close()

    def call(self, *words):
        self.socket.sendall((f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)).encode())
        return self._reply()

    def _reply(self):
        line = self.replies.readline().decode()
        kind, rest = line[:1], line[1:-2]
        if not line.endswith("\r\n"):
            raise ConnectionError("the node closed the connection")
        if kind == "-":
            raise Refused(rest)
        if kind == "*":
            return [self._reply() for _ in range(int(rest))]
        if kind == "$":
            return None if rest == "-1" else self.replies.read(int(rest) + 2)[:-2].decode()
        return rest


class Server:
    """A node or an etcd member. Other processes reach its two ports at the addresses `peer` and `client`."""

    def __init__(self, wan, name, site):
        self.name, self.site, self.process, self.command = name, site, None, ()
        self.peer_port, self.client_port, *self.relays = free_ports(4)
        self.peer = f"{HOST}:{wan.expose(site, self.peer_port, self.relays[0])}"
        self.client = f"{HOST}:{wan.expose(site, self.client_port, self.relays[1])}"


class Node(Server):
    def call(self, *words):
        with Client(self.client_port) as client:
            return client.call(*words)

    def status(self):
        """Returns {} if the node does not answer."""
        with contextlib.suppress(OSError, Refused):
            return json.loads(self.call("DW.STATUS"))
        return {}

    def is_primary(self):
        with contextlib.suppress(OSError, Refused):
            return self.call("ROLE")[0] == "master"
        return False

    def missing(self, keys):
        """Returns those of the writers' keys that this node does not have."""
        chunks = (keys[at:at + 1000] for at in range(0, len(keys), 1000))
        return [key for chunk in chunks for key, value in zip(chunk, self.call("MGET", *chunk), strict=True) if value != key]


class Etcd(Server):
    def call(self, path, **body):
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://{HOST}:{self.client_port}/v3/{path}", json.dumps(body).encode(), PATIENCE_S) as answer:
            return json.load(answer)


class Writer(threading.Thread):
    """An application at one site. It writes new keys, one at a time, to whichever node of its site accepts them."""

    def __init__(self, name, nodes):
        super().__init__(name=name, daemon=True)
        self.nodes, self.stopping = nodes, threading.Event()
        self.acknowledged = []  # (key, time of the request, time of the reply)

    def run(self):
        attempts = 0
        while not self.stopping.wait(RETRY_PAUSE_S):
            self.nodes = self.nodes[1:] + self.nodes[:1]
            with contextlib.suppress(OSError, Refused), Client(self.nodes[0].client_port) as client:
                while not self.stopping.wait(WRITE_PAUSE_S):
                    attempts += 1
                    key, sent = f"{self.name}:{attempts}", time.monotonic()
                    client.call("SET", key, key)
                    self.acknowledged.append((key, sent, time.monotonic()))


class Sites(Processes):
    def __init__(self, name, binaries, round_trip_ms, etcd_sites=(MAIN, RECOVERY, THIRD), options=()):
        super().__init__(name)
        self.binaries, self.wan, self.writers = binaries, Wan(round_trip_ms), []
        self.etcd = [Etcd(self.wan, f"e{i}", site) for i, site in enumerate(etcd_sites, 1)]
        self.nodes = [Node(self.wan, f"db{i}", site) for i, site in enumerate((MAIN, MAIN, RECOVERY, RECOVERY), 1)]
        for member in self.etcd:
            member.command = self._etcd_command(member)
        for number, node in enumerate(self.nodes, 1):
            node.command = (*self._node_command(node, number), *options)

    def _etcd_command(self, member):
        return ("etcd", f"--name={member.name}", f"--data-dir={self.dir}/{member.name}", "--pre-vote", "--election-timeout=500",
                f"--listen-client-urls=http://{HOST}:{member.client_port}", f"--advertise-client-urls=http://{member.client}",
                f"--listen-peer-urls=http://{HOST}:{member.peer_port}", f"--initial-advertise-peer-urls=http://{member.peer}",
                f"--initial-cluster={','.join(f'{m.name}=http://{m.peer}' for m in self.etcd)}")

    def _node_command(self, node, number):
        nearest_first = sorted(self.etcd, key=lambda member: (member.site != node.site, member.site != THIRD))
        coordinator = [f"--coordinator=etcd://{','.join(member.client for member in nearest_first)}"] if self.etcd else []
        primary = [] if self.etcd or number == 1 else [f"--primary={self.nodes[0].peer}"]
        return (f"{self.binaries}/dabbawal-{'primary' if number == 1 else 'follower'}", f"--data={self.dir}/{node.name}",
                "--cluster-name=shop", f"--node-id={number}", f"--name={node.name}", f"--region={node.site}", f"--prefer-region={MAIN}",
                f"--listen={node.peer_port}", f"--advertise={node.peer}", f"--resp={node.client_port}", f"--client-address={node.client}",
                "--mode=sync", f"--peers={','.join(n.peer for n in self.nodes)}", "--auto-rejoin", *coordinator, *primary)

    def start(self, server):
        server.process = self.run(server.name, *server.command)
        self.wan.place(server.process.pid, server.site)
        for port in server.relays:
            self.wan.refuse(port, False)

    def kill(self, *servers):
        """Sends SIGKILL. The hosts keep running, so they refuse connections unless their site is silent."""
        for server in servers:
            server.process.kill()
        for server in servers:
            server.process.wait()
            for port in server.relays:
                self.wan.refuse(port)

    def start_all(self):
        for member in self.etcd:
            self.start(member)
        for member in self.etcd:
            await_(f"etcd member {member.name}", lambda member=member: http_ok(member.client_port, "/health"))
        if len(self.etcd) > 1:
            self.move_etcd_leader(MAIN)
        for node in self.nodes:
            self.start(node)
        self.await_followers(3)
        await_("all members to be known", lambda: self.nodes[0].status()["failover"].startswith("ready"))

    def at(self, site):
        return [server for server in (*self.nodes, *self.etcd) if server.site == site]

    def lose(self, site, silent=True):
        if silent:
            self.wan.lose(site)
        self.kill(*self.at(site))

    def restore(self, site):
        self.wan.restore(site)
        for server in self.at(site):
            self.start(server)

    def move_etcd_leader(self, site):
        target = next(member for member in self.etcd if member.site == site).call("maintenance/status")["header"]["member_id"]

        def moved():
            for member in self.etcd:
                status = member.call("maintenance/status")
                if status.get("leader") == status["header"]["member_id"] != target:
                    with contextlib.suppress(OSError):
                        member.call("maintenance/transfer-leadership", targetID=target)
            return all(member.call("maintenance/status").get("leader") == target for member in self.etcd)

        await_(f"etcd's leader in {site}", moved)

    def cli(self, *words):
        """Runs the dabbawal command, which must succeed, and returns its output."""
        done = subprocess.run([f"{self.binaries}/dabbawal", *words], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              check=False)
        assert done.returncode == 0, f"dabbawal {' '.join(words)}: {done.stdout}"
        return done.stdout

    def primary(self):
        return next((node for node in self.nodes if node.is_primary()), None)

    def await_followers(self, count):
        """Returns the primary, when that many followers stream from it."""
        def ready():
            primary = self.primary()
            return primary and sum(f["state"] == "streaming" for f in primary.status().get("followers", ())) == count and primary

        return await_(f"a primary with {count} followers", ready)

    def await_protection(self, state):
        """Returns the primary, when it reports that state. "reduced" means that it has continued without a region."""
        def reached():
            primary = self.primary()
            regions = primary.status().get("regions", {}) if primary else {}
            return regions.get("protection") == state and regions.get("reason") != "no-failover" and primary

        return await_(f"{state} protection", reached)

    def start_writers(self, per_site):
        self.writers = [Writer(f"{site}-{i}", [node for node in self.nodes if node.site == site])
                        for site in (MAIN, RECOVERY) for i in range(per_site)]
        for writer in self.writers:
            writer.start()

    def stop_writers(self):
        for writer in self.writers:
            writer.stopping.set()
        for writer in self.writers:
            writer.join()

    def acknowledged(self, site=""):
        """Returns (key, time of the request, time of the reply) of the writes so far, in the order of the replies."""
        return sorted((write for w in self.writers if w.name.startswith(site) for write in w.acknowledged[:]), key=lambda write: write[2])

    def await_writes(self, site, count=1):
        """Waits until the site has acknowledged `count` writes that were sent after this call."""
        since = time.monotonic()
        await_(f"writes in {site}", lambda: sum(sent > since for _, sent, _ in self.acknowledged(site)) >= count)
