"""Loses messages of a hand-over, and kills primaries at those points.   usage: hand_over_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan tsan coverage seconds=10

import contextlib
import queue
import re
import select
import socket
import sys
import threading

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Client, Node, start_cluster, tool
from processes import HOST, PATIENCE_S, await_, free_ports
from scenes import play, says
from shard_cluster import SLOTS, Shard, Shards, key_slot

SLOT = key_slot("t")
STEP = re.compile(rb"DW.SLOTS\r\n\$\d+\r\n(\w+)\r\n")


class Request:
    """A request that a proxy holds. Its sender gets no reply."""

    def __init__(self, data, sender, receiver):
        self.data, self.sender, self.receiver, self.is_done = data, sender, receiver, threading.Event()

    def deliver(self):
        self.receiver.socket.sendall(self.data)
        return self.receiver.raw()

    def disconnect_sender(self):
        with contextlib.suppress(OSError):
            self.sender.shutdown(socket.SHUT_RDWR)


class ProxiedShard(Shard):
    """The other shards reach its nodes only through proxies."""

    def __init__(self, processes, name, nodes, *flags):
        super().__init__(name, [Node(processes, f"{name}{number}") for number in range(1, nodes + 1)])
        self.traps, self.proxies = {}, {node: self._start_proxy(node) for node in self.nodes}
        start_cluster(self.nodes, *flags, own=lambda node: ("--client-address", self.proxies[node]))
        self.primary.await_followers(nodes - 1)

    @property
    def addresses(self):
        return ",".join(self.proxies.values())

    def _start_proxy(self, node):
        listener = socket.create_server((HOST, *free_ports(1)))

        def accept():
            while True:
                threading.Thread(target=self._forward, args=(listener.accept()[0], node), daemon=True).start()
        threading.Thread(target=accept, daemon=True).start()
        return f"{HOST}:{listener.getsockname()[1]}"

    def _forward(self, sender, node):
        with contextlib.suppress(OSError), sender, Client(node.resp) as receiver:
            sender.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := (ready := select.select([sender, receiver.socket], [], [])[0][0]).recv(1 << 20):
                if (step := STEP.search(data)) and (trap := self.traps.pop(step[1].decode(), None)):
                    trap.put(request := Request(data, sender, receiver))
                    request.is_done.wait()
                    return
                (receiver.socket if ready is sender else sender).sendall(data)

    def trap(self, step):
        """Holds the next request of that step. Returns a context manager that waits for it, and then ends its connection."""
        self.traps[step] = trap = queue.Queue()

        @contextlib.contextmanager
        def held():
            request = trap.get(timeout=PATIENCE_S)
            yield request
            request.is_done.set()
        return held()

    def crash(self):
        old = self.primary
        if len(self.nodes) == 1:
            old.kill().start()
        else:
            self.fail_over()
            self.rejoin(old)


class Moves:
    """Moves a counter between two shards."""

    def __init__(self, processes, nodes, *flags):
        self.shards, self.count = Shards(processes), 0
        self.source, self.target = (self.shards.enroll(ProxiedShard(processes, name, nodes, *flags)) for name in "ab")

    def write(self, shard):
        self.count += 1
        assert shard.call("INCR", "{t}n") == self.count

    def until(self, step):
        """Begins a move, and holds its request."""
        self.write(self.source)
        held = self.source.trap(step)
        self.shards.plan(SLOT, self.target)
        return held

    def finish(self):
        """Checks the result. The next move goes the other way."""
        self.shards.await_moves(self.target)
        self.write(self.target)
        says(self.source.ask("GET", "{t}n"), f"MOVED {SLOT} ")
        assert sum(shard.status()["served_slots"] for shard in self.shards) == SLOTS
        self.shards.spread_maps()
        self.source, self.target = self.target, self.source


def lose_reply(moves, *crashing):
    with moves.until("RELEASE") as release:
        release.deliver()
        for shard in crashing:
            shard.crash()
    moves.finish()


def lose_request(moves, *crashing):
    """The source takes a write that the target's complete copy lacks."""
    with moves.until("RELEASE"):
        for shard in crashing:
            shard.crash()
        moves.write(moves.source)
    moves.finish()


def a_release_that_arrives_late_is_refused(processes):
    moves = Moves(processes, 1)
    with moves.until("RELEASE") as release:
        held = moves.source.trap("SETTLE")
        release.disconnect_sender()
        with held as settle:
            settle.deliver()
            says(release.deliver().decode(errors="replace"), "-CONFLICT")
            moves.write(moves.source)
    moves.finish()


def single_nodes_lose_messages_and_restart(processes):
    moves = Moves(processes, 1)
    lose_reply(moves)
    lose_reply(moves, moves.source, moves.target)
    lose_request(moves, moves.source)
    with moves.until("FREEZE") as freeze:
        freeze.deliver()
        moves.target.crash()
        moves.write(moves.source)
    moves.finish()


def both_shards_fail_over_in_sync_mode(processes):
    moves = Moves(processes, 3, "--mode", "sync")
    lose_reply(moves, moves.source, moves.target)
    lose_request(moves, moves.source)


def both_shards_fail_over_in_async_mode(processes):
    moves = Moves(processes, 2, "--mode", "async")
    lose_reply(moves, moves.source, moves.target)
    with moves.until("RELEASE") as release:
        follower = moves.source.followers[0].kill()
        moves.source.primary.await_followers(0)
        assert release.deliver().startswith(b"-"), "the source has confirmed a release that its follower lacks"
        moves.source.rejoin(follower)
    moves.finish()


def only_one_of_two_claims_succeeds(processes):
    shards = Shards(processes)
    lost, a, b = shards.start("lost", "a", "b")
    lost.primary.kill()
    await_("the removal", lambda: tool("shard", "remove", a.addresses, "lost", "--force").returncode == 0)
    shards.shards = [a, b]
    shards.await_cleanup()
    for slot in range(20):
        claims = [processes.run(f"claim-{s.name}", "dabbawal", "shard", "claim", s.addresses, s.name, str(slot)) for s in shards]
        assert sorted(claim.wait() for claim in claims) in ([0, 1], [1, 1]), slot
    assert tool("shard", "claim", a.addresses, "a").returncode == 0
    assert a.status()["served_slots"] + b.status()["served_slots"] == 16384


play(a_release_that_arrives_late_is_refused, single_nodes_lose_messages_and_restart, both_shards_fail_over_in_sync_mode,
     both_shards_fail_over_in_async_mode,
     only_one_of_two_claims_succeeds)
