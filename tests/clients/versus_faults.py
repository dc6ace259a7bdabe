"""A sync cluster behind two routers, and the faults that versus_router.py injects into it."""

import contextlib
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

from nodes import Node, Router, dabbawal, kill_and_promote, patiently, peers
from processes import HOST, free_ports

REQUESTS, REPLIES = "requests", "replies"


def in_background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


class Trap:
    """Fires once, after `budget` bytes have passed in one direction between the routers' clients and the nodes."""

    def __init__(self, direction, budget, action, cuts):
        self.direction, self.budget, self.action, self.cuts = direction, budget, action, cuts
        self.done = None


class Relay:
    """Stands between the routers and one node."""

    def __init__(self, cluster, node):
        self.cluster, self.node, (self.port,) = cluster, node, free_ports(1)
        self.address = f"{HOST}:{self.port}"
        in_background(self.accept, socket.create_server((HOST, self.port)))

    def accept(self, listener):
        while True:
            router = listener.accept()[0]
            try:
                node = socket.create_connection((HOST, self.node.resp))
            except OSError:
                router.close()
                continue
            for end in router, node:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            link = {"is_clients": False, "subscribes": False}
            in_background(self.copy, router, node, REQUESTS, link)
            in_background(self.copy, node, router, REPLIES, link)

    def copy(self, source, target, direction, link):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                if direction == REQUESTS:
                    link["is_clients"] |= b"DW.ROUTED" in data
                    link["subscribes"] |= b"SUBSCRIBE" in data.upper()
                # A message that the network drops is lost with any server, so the subscribers' links are left alone.
                trap = link["is_clients"] and not link["subscribes"] and self.cluster.count(direction, len(data))
                if trap:
                    target.sendall(data[:trap.budget])
                    data = data[trap.budget:]
                    trap.done.exception()  # waits
                    if trap.cuts:
                        break
                target.sendall(data)
        if direction == REQUESTS and link["subscribes"]:  # the other thread must still copy what a killed node has sent
            with contextlib.suppress(OSError):
                target.shutdown(socket.SHUT_WR)
            return
        for end in source, target:
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
        source.close()


class Cluster:
    def __init__(self, processes, *flags):
        self.nodes = [Node(processes, f"n{number}") for number in (1, 2, 3)]
        self.relays = {node: Relay(self, node) for node in self.nodes}
        self.flags = "--mode=sync", "--acks=1", *peers(*self.nodes), *flags
        self.primary, self.trap, self.running = self.nodes[0], None, None
        self.lock, self.worker = threading.Lock(), ThreadPoolExecutor(1)
        for node in self.nodes:
            self.start(node)
        self.primary.await_followers(2)
        # At the default level, a router gives up strong reads when the primary stalls for half a second.
        # The relays pass on all that a killed node has sent to a subscriber, so a kill must not disconnect one.
        flags = "--timeout=50s", "--default-read=strong", "--trust-eof=always"
        self.routers = [Router(processes, *self.relays.values(), name=f"router{number}").start(*flags).await_followers(2) for number in (1, 2)]

    def start(self, node):
        follow = () if node is self.primary else ("--primary", self.primary.peer)
        node.start(*self.flags, "--node-id", self.nodes.index(node) + 1, "--client-address", self.relays[node].address, *follow)

    def followers(self):
        return [node for node in self.nodes if node is not self.primary]

    def switch_over(self):
        new = self.nodes[(self.nodes.index(self.primary) + 1) % len(self.nodes)]
        dabbawal("switchover", self.primary.address, new.address, *patiently(new))
        self.primary = new
        self.await_routers()

    def kill(self):
        old = self.primary
        self.primary = kill_and_promote(old, *self.followers())
        self.start(old)
        dabbawal("follow", old.address, self.primary.peer)
        self.await_routers()

    def await_routers(self):
        """A fault lasts until the routers know the new primary, because one that does not can still lose a WATCH."""
        self.primary.await_followers(2)
        for router in self.routers:
            router.await_primary(self.relays[self.primary])

    def count(self, direction, size):
        """Returns the trap if these bytes fire it."""
        with self.lock:
            trap = self.trap
            if not trap or trap.direction != direction:
                return None
            if size <= trap.budget:
                trap.budget -= size
                return None
            self.trap = None
            self.running = trap.done = self.worker.submit(trap.action)
            return trap

    def begin(self, kind, r, commands):
        """Injects a fault into the next `commands` commands. Its place is counted in bytes, so it can be inside a request or a reply."""
        action = {"drop": lambda: None, "switchover": self.switch_over, "kill": self.kill}[kind]
        if kind == "switchover" and r.random() < 0.5:
            self.running = self.worker.submit(action)
            return "a switchover begins"
        direction = REQUESTS if kind == "switchover" or r.random() < 0.2 else REPLIES
        budget = r.randrange(commands * (30 if direction == REQUESTS else 5))
        self.trap = Trap(direction, budget, action, cuts=kind != "switchover")
        return f"{kind} after {budget} bytes of {direction}"

    def is_busy(self):
        return bool(self.trap or (self.running and not self.running.done()))

    def settle(self):
        """Waits for the fault to end. One that has not fired yet happens now, while the clients are idle."""
        with self.lock:
            trap, self.trap = self.trap, None
        if trap:
            trap.action()
        if self.running:
            self.running.result()
