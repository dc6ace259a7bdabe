"""The set-up. East and west have every feature on: each is a cluster of three nodes, with a spare machine and a router.

North is one node with a router. The three share the shop's keys in a mesh, and only east and west share the other linked keys.
"""

import concurrent.futures
import dataclasses
import functools
import itertools
import json
import operator
import os
import pathlib
import shutil
import subprocess
import time

from nodes import Etcd, Node, Refused, Router, attempt, execute, run, tls_context
from processes import HOST
from violations import RECOVERY, ROUTER, NotYet, Violation, need, verify

PASSWORD = "a password for the soak"
LINKED, SHOP = "shared:", "shop:"
WALLET, QUEUE = f"{LINKED}wallet:", f"{SHOP}queue:"
PRIMARY = object()  # in a command, the address of the node that is the primary at each attempt
DISK_BYTES = 192 << 20
ROUTER_TIMEOUT_S = 10
BACKUPS_KEPT_HOURS = 1

# Small buffers make a light load reach flushes, compactions and the trimming of the log. Short timers make steps short.
SETTINGS = {
    "--mode": "sync", "--ack-timeout": "4s", "--peer-timeout": "4s", "--lease-ttl": "10s", "--candidate-wait": "300ms",
    "--renew-interval": "800ms", "--missed-renewals": 2, "--poll-interval": "700ms",
    "--failover-cooldown": 0, "--max-failovers-per-hour": 0, "--archive-interval": "1s", "--script-timeout": "30s",
    "--memtable": "1MiB", "--block-cache": "8MiB", "--segment-bytes": "512KiB", "--retain-bytes": "8MiB", "--token-bytes": "1MiB",
    "--audit-keep": "8MiB",
}
LONE_SETTINGS = {"--name", "--tls-dir", "--key-file", "--memtable", "--block-cache", "--segment-bytes", "--retain-bytes", "--token-bytes",
                 "--audit-keep"}


@dataclasses.dataclass
class Mark:
    """Every write that was acknowledged before `time` has an LSN below `lsn`."""
    time: float
    lsn: int
    epoch: int


@dataclasses.dataclass
class Loss:
    """The writes between `since` and `until` may be gone. With `total`, so is everything that was not linked."""
    since: float
    until: float
    total: bool = False


def mount_tmpfs(path, size):
    os.makedirs(path, exist_ok=True)
    run("mount", "-t", "tmpfs", "-o", f"size={size}", "soak", path)


class World:
    """`programs` is the directory of the daemons that the nodes start with, or None for those on the PATH."""

    def __init__(self, processes, tolerated, patience_s, programs):
        self.processes, self.dir, self.tolerated, self.patience_s = processes, processes.dir, tolerated, patience_s
        self.began = self.checked_at = time.monotonic()
        self.round, self.history = 0, open(f"{self.dir}/steps.log", "a", buffering=1)
        self.erased, self.purging = [], None  # the names of erased people, and the one whose files were not searched yet
        self.up, self.frozen, self.threads = set(), set(), []  # the servers in `up` and the threads must not end by themselves
        self.workloads, self.clients, self.consumers, self.subscribers = {}, [], {}, {}
        self.is_upgraded, self.full_disk_round, self.surprises = not programs, None, []
        mount_tmpfs(f"{self.dir}/disks", "2g")
        mount_tmpfs("/dev/shm", "16m")  # libfaketime leaves files there when its process is killed
        self.etcd = Etcd(processes)
        self.etcd.dir = f"{self.dir}/disks/etcd/data"
        mount_tmpfs(f"{self.dir}/disks/etcd", "1g")
        self.password_file = pathlib.Path(f"{self.dir}/password")
        self.password_file.touch(0o600)
        self.password_file.write_text(PASSWORD)
        self.rules = {
            f"{LINKED}count:": "counter", f"{LINKED}stock:": "bounded", WALLET: "home:east", f"{LINKED}set:": "set",
            f"{LINKED}hash:": "hash", f"{LINKED}offer:": "lww", f"{SHOP}limit:": "counter", f"{SHOP}cart:": "hash",
            f"{SHOP}board:": "zset", f"{SHOP}receipts:": "hash", QUEUE: "home:east"}
        self.regions = east, west = [Region(self, name, programs) for name in ("east", "west")]
        east.other, west.other = west, east
        self.north = SmallRegion(self, "north", None)
        self.mesh, self.shop_clients = [east, west, self.north], []  # the shop opens after the upgrade

    def home_of(self, prefix):
        return next(region for region in self.mesh if self.rules[prefix] == f"home:{region.merge_name}")

    def note(self, text):
        print(time.strftime("%H:%M:%S", time.gmtime()), text, file=self.history)

    def expect(self, holds, evidence):
        """A check of the router in a client's thread. The next call of `until` raises the Violation."""
        if not holds:
            self.note(evidence)
            self.surprises.append(evidence)

    def until(self, what, action, check=RECOVERY):
        """Repeats `action` until it raises nothing, and returns its result."""
        deadline, pause_s = time.monotonic() + self.patience_s, 0.1
        self.note(f"waiting for {what}")
        while True:
            for server in list(self.up):
                verify(RECOVERY, server.is_running(), f"{server.name} has exited with code {server.process.returncode}")
            verify(ROUTER, not self.surprises, "; ".join(self.surprises[:3]))
            assert all(thread.is_alive() for thread in self.threads), "a thread of the soak has failed"
            try:
                return action()
            except (NotYet, Refused, OSError, subprocess.TimeoutExpired) as reason:
                if time.monotonic() > deadline:
                    raise Violation(check, f"waited {self.patience_s} s for {what}: {reason}") from None
            time.sleep(pause_s)
            pause_s = min(pause_s * 1.4, 1)

    def start(self, server, *flags):
        self.note(f"start {server.name}")
        server.start(*flags, wait=False)
        self.up.add(server)

    def kill(self, *servers):
        for server in servers:
            self.note(f"kill {server.name}")
            self.up.discard(server)
            server.process.kill()
        for server in servers:
            server.wait()
            self.frozen.discard(server)

    def stop(self, node):
        self.until(f"{node.name} to run", node.status)
        self.note(f"stop {node.name}")
        self.up.discard(node)
        node.stop()

    def freeze(self, server):
        self.note(f"freeze {server.name}")
        self.frozen.add(server)
        server.freeze()

    def thaw(self, server):
        self.note(f"thaw {server.name}")
        server.thaw()
        self.frozen.discard(server)

    def set_up(self):
        self.start(self.etcd, "--auto-compaction-mode=periodic", "--auto-compaction-retention=5m")
        self.until("etcd", lambda: need(self.etcd.is_ready(), "it is not healthy"))
        with concurrent.futures.ThreadPoolExecutor() as threads:
            for phase in ("start_empty", "configure", "name_cluster", "link", "open_to_clients"):
                list(threads.map(operator.methodcaller(phase), self.mesh))

    def link_shop(self, regions):
        """Adds the rules and links that these regions need to be part of the mesh."""
        for region in regions:
            region.set_rules(SHOP)
        for puller, source in self.shop_links(regions):
            puller.pull(source, puller.shop_link(source), SHOP)
        self.await_shop_links()

    def open_shop(self):
        for region in self.regions:
            region.set_rules(SHOP)
        for region in self.regions:
            region.pull(region.other, region.shop_link(region.other), SHOP)
        self.join_north()

    def join_north(self):
        """regions.md, "Join a region"."""
        self.north.link_with_all("join", "--prefix", SHOP)
        self.await_shop_links()

    def await_shop_links(self):
        for region in self.mesh:
            self.until(f"the shop's links in {region.name}", region.need_shop_links)

    def shop_links(self, regions):
        """Returns the puller and the source of each link into or out of these regions."""
        return [pair for pair in itertools.permutations(self.mesh, 2) if set(pair) & set(regions)]


class Region:
    """`name` is that of the site and of its cluster in etcd. `merge_name` changes when the region is rebuilt."""

    MACHINES = 4

    def __init__(self, world, name, programs):
        self.world, self.name, self.merge_name, self.other, self.dir = world, name, name, None, pathlib.Path(f"{world.dir}/{name}")
        self.certs, self.key_file, self.archive = f"{self.dir}/certs", self.dir / "master.key", f"file://{world.dir}/disks/{name}-archive"
        self.losses, self.earlier_clusters, self.last_id, self.is_open = [], [], 0, False
        self.removed = {}  # the id of each removed member, and that of its cluster
        self.unpurged = {}  # the id of each erasure that was not checked yet, and the nodes that it must name
        self.dir.mkdir()
        self.cli("keys", "init", self.key_file)
        self.certify("init", "--cluster-name", name)
        for user in ("admin", "app", "feed"):
            self.certify("client", user)
        self.machines = [self.new_machine(f"{name}{number}", programs) for number in range(1, self.MACHINES + 1)]
        self.members = self.machines[:3]
        self.router = Router(world.processes, *self.machines, name=f"{name}-router")
        self.router.tls = tls_context(f"{self.certs}/client-app", certificate=False)

    def new_machine(self, name, programs):
        self.certify("node", name, HOST)
        node = Node(self.world.processes, name, programs=programs, defaults={
            **SETTINGS, "--name": name, "--tls-dir": f"{self.certs}/node-{name}", "--key-file": self.key_file, "--archive": self.archive,
            "--coordinator": self.world.etcd.url, "--cluster-name": self.name})
        node.dir, node.flags, node.tls = f"{self.world.dir}/disks/{name}/data", ("--auto-rejoin",), tls_context(f"{self.certs}/client-admin")
        mount_tmpfs(os.path.dirname(node.dir), DISK_BYTES)
        return node

    def lone_machine(self, name):
        """It has no followers, no automatic failover and no archive."""
        node = Region.new_machine(self, name, None)
        node.defaults, node.flags = {flag: value for flag, value in node.defaults.items() if flag in LONE_SETTINGS}, ()
        return node

    @functools.cached_property
    def twin(self):
        return self.lone_machine(f"{self.name}-twin")

    def shop_link(self, source):
        """The name of the link that pulls the shop's keys. Those of north have the names that `link join` gives them."""
        return f"shop-{source.name}" if source is self.other else source.merge_name

    @property
    def addresses(self):
        return ",".join(node.address for node in self.machines)

    # ---- commands

    def cli(self, *words, codes=(0,), with_warnings=False):
        """Runs `dabbawal` as the administrator, and returns its output."""
        words = [self.primary().address if word is PRIMARY else word for word in words]
        access = {"DABBAWAL_TLS_DIR": f"{self.certs}/client-admin", "DABBAWAL_KEY_FILE": str(self.key_file)}
        done = execute("dabbawal", *words, env={} if words[0] == "certs" or words[:2] == ["keys", "init"] else access)
        command = f"dabbawal {' '.join(map(str, words))}: exit code {done.returncode}"
        self.world.note(f"{command} {done.stderr.strip()[:400]}")
        need(done.returncode in codes, f"{command}: {done.stdout[-1000:]}{done.stderr[-1000:]}")
        return done.stdout + done.stderr if with_warnings else done.stdout

    def certify(self, *words):
        self.cli("certs", *words, "--dir", self.certs)

    def insist(self, *words, done=lambda: False):
        """Repeats a command until it succeeds, as the runbooks say. `done` tells whether a failed attempt has taken effect."""
        def once():
            try:
                return self.cli(*words)
            except NotYet:
                if not done():
                    raise
            return None
        return self.world.until(f"`dabbawal {words[0]}` in {self.name}", once)

    def create(self, kind, name, *words):
        self.insist(*kind.split(), PRIMARY, name, *words, done=lambda: name in self.cli(kind.split()[0], "list", PRIMARY))

    def remove_link(self, name):
        self.insist("link", "remove", PRIMARY, name, done=lambda: name not in self.links())

    def write(self, *commands):
        """Repeats the commands until they are acknowledged, so they must be idempotent."""
        return self.world.until(f"{self.name} to take a write", lambda: self.primary().pipeline(*commands))

    def mark(self):
        began = time.monotonic()
        _, lsn, status = self.write(("SET", "mark", began), ["DW.LSN"], ["DW.STATUS"])
        return Mark(began, int(lsn), json.loads(status)["epoch"])

    # ---- state

    def statuses(self):
        """Returns those of the members that answer."""
        found = {node: attempt(node.status) for node in self.members if node.is_running() and node not in self.world.frozen}
        return {node: status for node, status in found.items() if status}

    def primary(self):
        statuses = self.statuses()
        writable = [node for node, status in statuses.items() if status["writable"]]
        need(writable, f"{self.name} has no primary")
        return max(writable, key=lambda node: statuses[node]["epoch"])

    def status(self):
        return self.world.until(f"a primary in {self.name}", lambda: self.primary().status())

    def roles(self):
        """Returns the primary and then the followers, once all of those replicate and count for writes."""
        def look():
            primary = self.primary()
            status = primary.status()
            counted = {f["name"] for f in status["followers"] if f["state"] == "streaming" and f["counts"]}
            followers = [node for node in self.members if node is not primary]
            need(status["takes_writes"] and counted >= {node.name for node in followers}, status["verdict"]["summary"])
            return [primary, *followers]
        return self.world.until(f"all members of {self.name} to replicate", look)

    def links(self):
        return {link["name"]: link for link in self.primary().status()["multi_primary"]["links"]}

    def merge_status(self):
        return json.loads(self.cli("merge", "status", PRIMARY, "--json"))

    def need_shop_links(self):
        links = [self.links()[self.shop_link(source)] for source in self.world.mesh if source is not self]
        need(all(link["state"] == "streaming" for link in links), links)
        need(not self.merge_status()["older_clusters"], "it waits for the upgrade of a cluster")

    def router_counters(self, *names):
        """The result differs from an earlier one if one of these counters has changed, or the router has stopped."""
        process, status = self.router.process, attempt(self.router.status)
        return (process, *(status[name] for name in names)) if status else object()

    def has_just_lost_history(self):
        return any(loss.until > self.world.checked_at for loss in self.losses)

    def await_applied(self, node, lsn):
        self.world.until(f"{node.name} to apply LSN {lsn}", lambda: need(node.status()["applied_lsn"] >= lsn, "it is behind"))

    def await_archived(self, lsn):
        self.world.until(f"LSN {lsn} in the archive of {self.name}", lambda: need(
            any(status["archive"]["archived_lsn"] >= lsn for status in self.statuses().values()), "the archive is behind"))

    # ---- building

    def wipe(self, node):
        shutil.rmtree(node.dir, ignore_errors=True)

    def start_on_new_data(self, node, follows):
        """Also installs the login for links and two-phase commit. A node refuses a new directory that holds it already."""
        node.follows = follows
        self.world.start(node)
        self.world.until(f"the data directory of {node.name}", lambda: os.stat(f"{node.dir}/NODE"))
        self.install_logins(node)

    def install_logins(self, node):
        remotes = {name: region for region in self.world.mesh if region is not self for name in (region.name, region.merge_name)}
        for name, remote in remotes.items():
            login = pathlib.Path(f"{node.dir}/link-credentials/{name}")
            login.mkdir(parents=True, exist_ok=True)
            shutil.copy(self.world.password_file, login)
            shutil.copy(f"{remote.certs}/ca.crt", login)
            (login / "remotes").write_text(f"{remote.addresses}\n")

    def await_data(self, source):
        """copying.md: an empty node cannot vote, and with automatic failover it follows only a primary, unless it is told to."""
        def look():
            statuses = {node: node.status() for node in self.members}
            empty = [node for node, status in statuses.items() if not status["applied_lsn"] and node is not source]
            for node in empty:
                if not any(status["writable"] for status in statuses.values()) and statuses[node].get("primary") != source.peer:
                    self.cli("follow", node.address, source.peer)
            need(not empty, f"{[node.name for node in empty]} have none")
        self.world.until(f"all members of {self.name} to have data", look)

    def give_new_id(self, node):
        self.last_id += 1
        node.defaults["--node-id"] = self.last_id

    def start_cluster(self, first):
        """Starts the members as a cluster without a membership record."""
        for node in self.machines:
            node.defaults["--peers"] = ",".join(member.peer for member in self.members)
        for node in sorted(self.members, key=lambda node: node is not first):
            self.start_on_new_data(node, None if node is first else first)
        self.await_data(first)

    def start_empty(self):
        for node in self.members:
            self.give_new_id(node)
        self.start_cluster(self.members[0])

    def configure(self):
        self.roles()
        self.insist("keys", "enable", PRIMARY)
        self.create("user add", "admin", "all", "--no-password")
        self.add_user("peer", "link,read", "--keys", f"{LINKED}*")
        self.insist("user", "grant", PRIMARY, "peer", "read", "--keys", f"{SHOP}*")
        self.add_user("router")
        if self.other:
            self.create("user add", "feed", "read", "--keys", "*", "--no-password")
            self.create("consumer create", "feed", "--snapshot", "--retain", "8MiB")

    def name_cluster(self):
        self.insist("merge", "name", PRIMARY, self.merge_name)
        if self.other:
            self.set_rules(LINKED)

    def set_rules(self, within):
        for prefix, rule in self.world.rules.items():
            if prefix.startswith(within):
                self.insist("merge", "set", PRIMARY, prefix, rule)

    def add_user(self, name, *rights):
        self.create("user add", name, *rights, "--new-password-file", self.world.password_file)

    def pull(self, source, name, prefix, addresses=None):
        self.insist("link", "add", PRIMARY, name, addresses or source.addresses, "--prefix", prefix, "--remote-user", "peer",
                    "--credentials", source.name, done=lambda: name in self.links())

    def link(self):
        if self.other:
            self.pull(self.other, self.other.merge_name, LINKED)

    def link_with_all(self, verb, *options):
        others = [f"{other.addresses}={other.certs}/client-admin" for other in self.world.mesh if other is not self]
        self.insist("link", verb, self.addresses, self.merge_name, *others, "--remote-user", "peer", "--credentials", "%",
                    "--timeout", "30s", *options)

    def open_to_clients(self):
        for user in ("app", "teller"):
            self.add_user(user, "read,write")
        self.start_router()
        self.is_open = True

    def start_router(self):
        settings = {"timeout": f"{ROUTER_TIMEOUT_S}s", "default-read": "auto" if self.name == "east" else "strong",
                    "user": "router", "password-file": self.world.password_file,
                    "tls-ca": f"{self.certs}/ca.crt", "resp-tls-dir": f"{self.certs}/node-{self.name}1"}
        file = self.dir / "router.conf"
        file.write_text("".join(f"{name} = {value}\n" for name, value in settings.items()))
        self.world.start(self.router, "--config", file)


class SmallRegion(Region):
    """It runs only the shop's workloads."""

    MACHINES = 1

    def new_machine(self, name, _programs):
        return self.lone_machine(name)

    def start_empty(self):
        self.start_on_new_data(self.members[0], None)
