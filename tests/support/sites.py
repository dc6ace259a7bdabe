"""Runs the cluster of docs/operations/two-sites.md on loopback: two nodes each in Mumbai and Chennai, and etcd.

All traffic between the processes passes the relays of wan.py. Only the standard library is needed.
"""

import contextlib
import threading
import time

from nodes import Etcd, Node, Refused, attempt, await_failover_ready
from processes import HOST, Processes, await_, free_ports
from wan import Wan

MAIN, RECOVERY, THIRD = "mumbai", "chennai", "bangalore"
WRITE_PAUSE_S, RETRY_PAUSE_S = 0.04, 0.1


class Placed:
    """A node or an etcd member at a site. Other processes reach its two ports at the addresses `far_peer` and `far_client`."""

    def place(self, wan, site, client_port):
        self.site, self.relays = site, free_ports(2)
        self.far_peer = f"{HOST}:{wan.expose(site, self.listen, self.relays[0])}"
        self.far_client = f"{HOST}:{wan.expose(site, client_port, self.relays[1])}"


class SiteNode(Node, Placed):
    def is_primary(self):
        return (attempt(self.call, "ROLE") or [None])[0] == "master"

    def missing(self, keys):
        """Returns those of the writers' keys that this node does not have."""
        chunks = (keys[at:at + 1000] for at in range(0, len(keys), 1000))
        return [key for chunk in chunks for key, value in zip(chunk, self.call("MGET", *chunk), strict=True) if value != key]


class SiteEtcd(Etcd, Placed):
    pass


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
            with contextlib.suppress(OSError, Refused), self.nodes[0].connect() as client:
                while not self.stopping.wait(WRITE_PAUSE_S):
                    attempts += 1
                    key, sent = f"{self.name}:{attempts}", time.monotonic()
                    client.call("SET", key, key)
                    self.acknowledged.append((key, sent, time.monotonic()))


class Sites(Processes):
    def __init__(self, name, round_trip_ms, etcd_sites=(MAIN, RECOVERY, THIRD), options=()):
        super().__init__(name)
        self.wan, self.writers = Wan(round_trip_ms), []
        self.etcd = [SiteEtcd(self, f"e{i + 1}") for i in range(len(etcd_sites))]
        self.nodes = [SiteNode(self, f"db{i}", role="primary" if i == 1 else "follower", defaults={}) for i in (1, 2, 3, 4)]
        for member, site in zip(self.etcd, etcd_sites, strict=True):
            member.place(self.wan, site, member.http)
        for node, site in zip(self.nodes, (MAIN, MAIN, RECOVERY, RECOVERY), strict=True):
            node.place(self.wan, site, node.resp)
        for member in self.etcd:
            member.flags = self._etcd_flags(member)
        for number, node in enumerate(self.nodes, 1):
            node.flags = (*self._node_flags(node, number), *options)

    def _etcd_flags(self, member):
        return ("--pre-vote", "--election-timeout=500", f"--advertise-client-urls=http://{member.far_client}",
                f"--initial-advertise-peer-urls=http://{member.far_peer}",
                f"--initial-cluster={','.join(f'{m.name}=http://{m.far_peer}' for m in self.etcd)}")

    def _node_flags(self, node, number):
        nearest_first = sorted(self.etcd, key=lambda member: (member.site != node.site, member.site != THIRD))
        coordinator = [f"--coordinator=etcd://{','.join(member.far_client for member in nearest_first)}"] if self.etcd else []
        primary = [] if self.etcd or number == 1 else [f"--primary={self.nodes[0].far_peer}"]
        return ("--cluster-name=shop", f"--node-id={number}", f"--name={node.name}", f"--region={node.site}", f"--prefer-region={MAIN}",
                f"--advertise={node.far_peer}", f"--client-address={node.far_client}", "--mode=sync",
                f"--peers={','.join(n.far_peer for n in self.nodes)}", "--auto-rejoin", *coordinator, *primary)

    def start(self, server):
        server.start(wait=False)
        self.wan.place(server.process.pid, server.site)
        for port in server.relays:
            self.wan.refuse(port, False)

    def kill(self, *servers):
        """Sends SIGKILL. The hosts keep running, so they refuse connections unless their site is silent."""
        for server in servers:
            server.process.kill()
        for server in servers:
            server.wait()
            for port in server.relays:
                self.wan.refuse(port)

    def start_all(self):
        for member in self.etcd:
            self.start(member)
        for member in self.etcd:
            member.await_ready()
        if len(self.etcd) > 1:
            self.move_etcd_leader(MAIN)
        for node in self.nodes:
            self.start(node)
        self.await_followers(3)
        await_failover_ready(self.nodes[0])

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
                    with contextlib.suppress(OSError, Refused):
                        member.call("maintenance/transfer-leadership", targetID=target)
            return all(member.call("maintenance/status").get("leader") == target for member in self.etcd)

        await_(f"etcd's leader in {site}", moved)

    def primary(self):
        return next((node for node in self.nodes if node.is_primary()), None)

    def await_followers(self, count):
        """Returns the primary, when that many followers stream from it."""
        def ready():
            primary = self.primary()
            return primary and sum(f["state"] == "streaming" for f in primary.status()["followers"]) == count and primary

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
