"""Starts a sharded deployment of real nodes, changes it through DW.SHARD, and talks to it.

    def scene(processes):
        shards = Shards(processes)
        a, b = shards.start("a", "b", nodes=3)  # `a` has all slots, and `b` has none
        shards.move("0-8191", b)
        with shards.client() as client:
            client.call("SET", key_in(5), "v")  # follows MOVED

It needs only the standard library.
"""

import binascii
import contextlib
import functools
import itertools
import json
import pathlib
import shutil
import time

from nodes import Client, Etcd, Node, Refused, await_failover_ready, dabbawal, kill_and_promote, start_cluster, tls_context
from processes import HOST, PATIENCE_S, await_, eventually

SLOTS = 16384
PASSWORD = "open sesame, please"


def key_slot(key):
    key = key if isinstance(key, bytes) else str(key).encode(errors="surrogateescape")
    tag, closed, _ = key.partition(b"{")[2].partition(b"}")
    return binascii.crc_hqx(tag if tag and closed else key, 0) % SLOTS


@functools.cache
def key_in(slot, prefix="k"):
    """Returns a key of the slot. It is also a hash tag for that slot, as in "{%s}other"."""
    return next(key for key in (f"{prefix}{n}" for n in itertools.count()) if key_slot(key) == slot)


def slot_text(slots):
    """Accepts a text such as "0-99,512", a number, or any collection of numbers."""
    if isinstance(slots, (str, int)):
        return str(slots)
    runs = ([slot for _, slot in run] for _, run in itertools.groupby(enumerate(sorted(set(slots))), lambda pair: pair[1] - pair[0]))
    return ",".join(f"{run[0]}-{run[-1]}" if len(run) > 1 else str(run[0]) for run in runs)


def add_large_keys(shard, prefix, value):
    many = [f"{value}{i}" for i in range(300)]
    shard.primary.pipeline(("HSET", f"{prefix}hash", *many), ("RPUSH", f"{prefix}list", *many), ("SADD", f"{prefix}set", *many),
                           ("ZADD", f"{prefix}zset", *(word for pair in enumerate(many) for word in pair)),
                           *(("XADD", f"{prefix}stream", "*", "f", word) for word in many), ("XGROUP", "CREATE", f"{prefix}stream", "g", 0),
                           ("XREADGROUP", "GROUP", "g", "c", "COUNT", 3, "STREAMS", f"{prefix}stream", ">"),
                           *(("APPEND", f"{prefix}long", value * (40000 // len(value))) for _ in range(3)))


class Shard:
    """One cluster. Its nodes are named a1, a2 and so on. `call` and `ask` go to its primary."""

    def __init__(self, name, nodes, etcd=None):
        self.name, self.nodes, self.etcd = name, nodes, etcd

    @property
    def addresses(self):
        return ",".join(node.address for node in self.nodes)

    @property
    def primary(self):
        """Waits for it. Frozen nodes are not asked."""
        def only():
            leading = [node for node in self.nodes if node.is_running() and not node.is_frozen() and node.ok("/primary")]
            return len(leading) == 1 and leading[0]
        return self.nodes[0] if len(self.nodes) == 1 else await_("a primary", only)

    @property
    def followers(self):
        primary = self.primary
        return [node for node in self.nodes if node is not primary and node.is_running()]

    def call(self, *words):
        return self.primary.call(*words)

    def ask(self, *words):
        return self.primary.ask(*words)

    def map(self):
        """Returns the bytes for JOIN, LEARN and the like, or None."""
        with self.primary.connect() as client:
            return client.send(("DW.SHARD", "MAP")).reply(binary=True)

    def status(self, node=None):
        """Returns DW.SHARD STATUS of the node or of the primary, or None."""
        return json.loads((node or self.primary).call("DW.SHARD", "STATUS") or "null")

    def view(self, other, node=None):
        """Returns the other shard's part of that status, or None."""
        return next((s for s in (self.status(node) or {"shards": ()})["shards"] if s["name"] == other.name), None)

    def await_status(self, what, good, node=None):
        return eventually(f"{what} at the shard {self.name}", lambda: self.status(node), lambda status: status and good(status))

    def await_view(self, what, other, good, node=None):
        return eventually(f"{what} at the shard {self.name}", lambda: self.view(other, node), lambda view: view and good(view))

    def fail_over(self):
        """Kills the primary, and returns the new one. `old.start()` does not make the old one follow; see `rejoin`."""
        old, followers = self.primary, self.followers
        if not self.etcd:
            return kill_and_promote(old, *followers)
        await_failover_ready(*self.nodes)
        old.kill()
        return self.primary

    def rejoin(self, node):
        """Starts a killed node as a follower of the current primary."""
        flags = list(node.flags)
        if "--primary" in flags:
            del flags[flags.index("--primary"):flags.index("--primary") + 2]
        primary = self.primary
        node.start(*flags, *() if "--auto-rejoin" in flags else ("--auto-rejoin",), "--primary", primary.peer)
        primary.await_followers(sum(other.is_running() for other in self.nodes) - 1)


class Shards:
    """A deployment. `flags` are for all nodes.

    With `users`, each cluster has the user root, which the tests and the shards log in as. With `tls`, all ports need TLS;
    this implies `users`. With `archive`, each shard archives to `archive_url(name)`. With `etcd`, shards of several nodes
    fail over automatically. A frozen primary is replaced only after `lease`.
    """

    def __init__(self, processes, *flags, users=False, tls=False, archive=False, etcd=False, lease="60s"):
        self.processes, self.flags, self.users, self.archive, self.shards = processes, flags, users or tls, archive, []
        self.etcd, self.lease = Etcd(processes).start() if etcd else None, lease
        self.certs = f"{processes.dir}/certs" if tls else None
        self.login = ("USER", "root", "CREDENTIALS", "shards") if self.users else ()
        if tls:
            dabbawal("certs", "init", "--dir", self.certs)

    def __iter__(self):
        return iter(self.shards)

    def archive_url(self, name):
        return f"file://{self.processes.dir}/archive-{name}"

    def cluster(self, name, *flags, nodes=1):
        """Starts an ordinary cluster that is ready to become a shard. One of several nodes is in sync mode, unless a flag says otherwise."""
        shard = Shard(name, [Node(self.processes, f"{name}{number}") for number in range(1, nodes + 1)], self.etcd if nodes > 1 else None)
        flags = (*self.flags, *flags, *((*shard.etcd.coordinator(name), "--lease-ttl", self.lease) if shard.etcd else ()))
        if nodes > 1 and not any(str(flag).startswith("--mode") for flag in flags):
            flags += "--mode", "sync"
        if self.archive:
            flags += "--archive", self.archive_url(name), "--archive-interval", "100ms"
        if nodes == 1:
            shard.nodes[0].start("--name", shard.nodes[0].name, *flags, *self._tls_flags(shard.nodes[0]))
        else:
            start_cluster(shard.nodes, *flags, own=self._tls_flags)
        if self.users:
            self._add_root(shard)
        if nodes > 1:
            shard.primary.await_followers(nodes - 1)
        return shard

    def _tls_flags(self, node):
        if not self.certs:
            return ()
        dabbawal("certs", "node", node.name, HOST, "--dir", self.certs)
        node.tls = tls_context(self.certs, certificate=False)
        return "--tls-dir", f"{self.certs}/node-{node.name}"

    def _add_root(self, shard):
        primary = await_("a primary", lambda: next((n for n in shard.nodes if n.status()["role"] == "primary"), None))
        if len(shard.nodes) > 1:
            primary.await_status("the followers", lambda s: sum(f["counts"] for f in s["followers"]) == len(shard.nodes) - 1)
        primary.admin("ACL", "SETUSER", "root", "on", f">{PASSWORD}", "+@all", "+@link", "~*", "&*")
        for node in shard.nodes:
            await_(f"the user at {node.name}", lambda node=node: "root" in node.admin("ACL", "USERS"))
            node.login = "root", PASSWORD
            self.give_credentials(node)

    def give_credentials(self, node):
        directory = pathlib.Path(node.dir, "link-credentials", "shards")
        directory.mkdir(parents=True, exist_ok=True)
        (directory / "password").write_text(PASSWORD)
        if self.certs:
            shutil.copy(f"{self.certs}/ca.crt", directory)

    def enroll(self, shard):
        """Makes a cluster the first shard or a further one, and tells the others."""
        if self.shards:
            shard.call("DW.SHARD", "JOIN", shard.name, shard.addresses, self.shards[0].map(), *self.login)
        else:
            shard.call("DW.SHARD", "INIT", shard.name, shard.addresses, *self.login)
        for other in self.shards:
            other.call("DW.SHARD", "LEARN", shard.map())
        self.shards.append(shard)
        return shard

    def add(self, name, *flags, nodes=1):
        return self.enroll(self.cluster(name, *flags, nodes=nodes))

    def start(self, *names, nodes=1):
        """Returns the new shards, once all nodes see all shards."""
        added = [self.add(name, nodes=nodes) for name in names]
        self.await_agreement()
        return added

    def plan(self, slots, target, rate=None):
        target.call("DW.SHARD", "PLAN", slot_text(slots), *(("RATE", rate) if rate else ()))

    def await_moves(self, target):
        target.await_status("the end of the moves", lambda status: not status["planned_slots"] and not status["importing_slots"])

    def move(self, slots, target, rate=None):
        """Returns once the target serves the slots, and all running nodes know that."""
        self.plan(slots, target, rate)
        self.await_moves(target)
        self.spread_maps()

    def spread_maps(self):
        """Does at once what the polls would do within a few seconds."""
        running = [shard for shard in self.shards if any(node.is_running() and not node.is_frozen() for node in shard.nodes)]
        maps = {shard: shard.map() for shard in running}
        for shard in running:
            if len(running) > 1:
                shard.call("DW.SHARD", "LEARN", *(maps[other] for other in running if other is not shard))
            lsn = shard.primary.status()["commit_lsn"]
            for node in shard.followers:
                if not node.is_frozen():
                    node.await_lsn("applied_lsn", lsn)

    def balance(self):
        """Gives the shards equal ranges, in the order in which they were added."""
        for number, shard in enumerate(self.shards):
            self.plan(f"{number * SLOTS // len(self.shards)}-{(number + 1) * SLOTS // len(self.shards) - 1}", shard)
            self.await_moves(shard)
            self.spread_maps()

    def await_agreement(self):
        """Waits until each running node sees the primary, the followers and the number of slots of each shard."""
        def truth():
            return {s.name: (s.primary.address, True, len(s.followers), s.status()["served_slots"]) for s in self.shards}

        def seen(shard, node):
            views = (shard.status(node) or {"shards": ()})["shards"]
            return {v["name"]: (v["primary"], v["reachable"] and v["epoch"] > 0, v["followers"], v["slots"]) for v in views if not v["removed"]}

        for shard in self.shards:
            for node in filter(Node.is_running, shard.nodes):
                eventually(f"{node.name} to see all shards", lambda shard=shard, node=node: (seen(shard, node), truth()), lambda both: both[0] == both[1])

    def await_cleanup(self):
        """Waits until no shard has keys of other shards."""
        for shard in self.shards:
            shard.await_status("the cleanup", lambda status: not status["retained_slots"] and not status["garbage_slots"])

    def client(self):
        return ShardClient(self.shards[0].primary)


class ShardClient(contextlib.AbstractContextManager):
    """Sends each command to the node that last served its slot, and follows MOVED. It repeats nothing else."""

    def __init__(self, seed):
        self.seed, self.connections, self.owners, self.redirects = seed, {}, {}, 0

    def __exit__(self, *_):
        for connection in self.connections.values():
            connection.close()

    def call(self, *words, key=None):
        """The key is the first argument, unless it is given."""
        slot, deadline = key_slot(words[1] if key is None else key), time.monotonic() + PATIENCE_S
        for hops in itertools.count():
            port = self.owners.get(slot, self.seed.resp)
            try:
                if port not in self.connections:
                    self.connections[port] = Client(port, tls=self.seed.tls, login=self.seed.login)
                return self.connections[port].call(*words)
            except OSError:
                self.owners.pop(slot, None)
                if port in self.connections:
                    self.connections.pop(port).close()
                raise
            except Refused as error:
                if not str(error).startswith("MOVED ") or time.monotonic() > deadline:
                    raise
                self.owners[slot] = int(str(error).rpartition(":")[2])
                self.redirects += 1
                time.sleep(0.01 if hops > 1 else 0)  # two shards point at each other during a hand-over
