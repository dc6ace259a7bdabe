"""The workloads of a shop that runs in all three regions: sessions, a rate limiter, carts, a leaderboard and a queue."""

import collections
import contextlib
import dataclasses
import hashlib
import json
import pathlib
import re
import shutil
import subprocess
import tempfile

from cache import cache_directory
from clients import DONE, NOT_DONE, Operation
from nodes import execute
from violations import DATA, WRITES, verify
from workloads import PADDING, Workload, elements
from world import PASSWORD, QUEUE, SHOP

HERE = pathlib.Path(__file__).resolve().parent
LOCK = HERE.parent / "clients/package-lock.json"
BRIEF = f"{SHOP}*:brief"  # the pattern of the keys that must expire in each round


def install_packages(folder):
    """Installs the npm packages of the client tests, unless the folder exists. Returns the reason if this machine cannot."""
    if not shutil.which("node") or not shutil.which("npm"):
        return "Node.js or npm is not installed"
    if folder.exists():
        return None
    with tempfile.TemporaryDirectory(dir=folder.parent) as new:
        for file in (LOCK, LOCK.with_name("package.json")):
            shutil.copy(file, new)
        done = execute("npm", "ci", "--prefix", new, "--ignore-scripts", "--no-audit", "--no-fund",
                       "--fetch-retry-mintimeout", 1000, timeout=600)
        if done.returncode and re.search("NOTFOUND|AI_AGAIN|CONNREFUSED|CONNRESET|TIMEDOUT|HOSTUNREACH|NETUNREACH", done.stderr):
            return "the npm registry is unreachable"
        assert done.returncode == 0, done.stderr
        with contextlib.suppress(OSError):  # another run was faster
            pathlib.Path(new, "node_modules").rename(folder)
    return None


@dataclasses.dataclass
class Session:
    id: str
    last: Operation | None = None  # the logout, or the change of the content
    wanted: str | None = None  # the content after that


class WebSessions(Workload):
    """Uses connect-redis through the router. A session gets two writes in one region, while all regions keep touching it."""

    PREFIX = f"{SHOP}sess:"

    def __init__(self, world, name, packages):
        super().__init__(world, name)
        self.recent, self.stores = collections.deque(maxlen=9), {}
        for region in world.mesh:  # each process ends with its input
            command = ["env", f"NODE_PATH={packages}", "node", HERE / "sessions.js", str(region.router.resp),
                       f"{region.certs}/ca.crt", PASSWORD, self.PREFIX]
            self.stores[region] = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def call(self, region, *words):
        print(json.dumps(words), file=self.stores[region].stdin, flush=True)
        return tuple(json.loads(self.stores[region].stdout.readline()))

    def operate(self, worker, op, rng):
        logins, logs_out = [login for login in list(self.recent) if login.round >= op.round - 1], rng.random() < 0.5
        for login in logins:
            if (result := self.call(op.region, "touch", login.detail.id, {}))[0] != DONE:
                return result
        own = [login.detail for login in logins if login.region is op.region and login.outcome == DONE and not login.detail.last]
        if len(own) < 2 or not isinstance(self.call(op.region, "get", own[0].id)[1], dict):  # lost history may have taken it
            op.detail = Session(f"{op.id}#{op.round}")
            self.recent.append(op)
            return self.call(op.region, "set", op.detail.id, {"content": op.id})
        session = own[0]
        session.last, session.wanted = op, None if logs_out else op.id
        return self.call(op.region, "destroy", session.id) if logs_out else self.call(op.region, "set", session.id, {"content": op.id})

    def check(self, data):
        for login in (op for op in self.ops if op.detail):
            last, value = login.detail.last, data[login.region].get(self.PREFIX + login.detail.id)
            content = value and json.loads(value.elements[None])["content"]
            verify(WRITES, not value or value.expires_ms, f"the session of {login} has no TTL")
            if last and last.outcome != NOT_DONE and content == login.detail.wanted:
                last.judge(1, linked=True)
                continue
            verify(WRITES, not last or last.outcome != DONE or last.may_be_lost(linked=True),
                   f"the {'change' if login.detail.wanted else 'logout'} {last} was undone: the session has {content}")
            verify(WRITES, content in (None, login.id), f"the session of {login} has {content}")
            login.judge(content is not None, linked=True)


class Tally(Workload):
    """All regions add to the same few numbers, and write a receipt in the same transaction. As in Balance, there is no router.

    With `has_ttl`, each addition also goes to a brief key, whose expiry competes with the additions in the other regions.
    """

    items, has_ttl = ("tea", "rice", "dal"), True

    def add(self, key, item, amount, ttl_ms):
        """Returns the commands."""
        raise NotImplementedError

    def operate(self, worker, op, rng):
        op.detail, key, brief = (rng.choice(self.items), rng.randint(1, 9)), f"{SHOP}{self.name}:#{op.round}", f"{SHOP}{self.name}:brief"
        commands = [*self.add(key, *op.detail, 86_400_000), ("HSET", f"{SHOP}receipts:{self.name}#{op.round}", op.id, 1)]
        if self.has_ttl:
            commands += [*self.add(brief, *op.detail, rng.randint(200, 900)), ("PTTL", brief)]
        outcome, reply = worker.connection(False).send(["MULTI"], *commands, ["EXEC"])
        return outcome, f"no TTL: {reply}" if outcome == DONE and reply[-1] == -1 else reply

    def check(self, data):
        totals, data = collections.defaultdict(collections.Counter), data[self.world.north]
        for op in self.ops:
            verify(DATA, not op.told.startswith("no TTL"), f"{op} has found a key without a TTL")
            seen = op.id in elements(data, f"{SHOP}receipts:{self.name}#{op.round}")
            op.judge(seen, linked=True)
            totals[f"{SHOP}{self.name}:#{op.round}"][op.detail[0]] += seen * op.detail[1]
        for key, expected in totals.items():
            found = {item: float(number) for item, number in elements(data, key).items()}
            verify(DATA, found == +expected, f"{key} has {found}, but its receipts add up to {dict(expected)}")
            verify(DATA, not (found and self.has_ttl) or data[key].expires_ms, f"{key} has lost its TTL")


class Limiter(Tally):
    """A fixed window, as in rate-limiter-flexible. Only the first request of a window sets the TTL."""

    items = (None,)

    def add(self, key, item, amount, ttl_ms):
        return ("SET", key, 0, "PX", ttl_ms, "NX"), ("INCRBY", key, amount)


class Cart(Tally):
    def add(self, key, item, amount, ttl_ms):
        return ("HINCRBY", key, item, amount), ("PEXPIRE", key, ttl_ms)


class Leaderboard(Tally):
    has_ttl = False

    def add(self, key, item, amount, ttl_ms):
        return [("ZINCRBY", key, amount, item)]


class Queue(Workload):
    """Each transaction adds jobs to a list, and moves the oldest job to a list of its own. Only the home may do that."""

    def can_write(self, region):
        return region is self.world.home_of(QUEUE)

    def operate(self, worker, op, rng):
        key, jobs = f"{QUEUE}jobs#{op.round}", [f"{op.id}/{n}{PADDING}" for n in range(rng.choice((2, 70)))]  # 70 make the list large
        outcome, reply = worker.connection(False).send(
            ["MULTI"], ("RPUSH", key, *jobs), ("LMOVE", key, f"{QUEUE}{op.id}#{op.round}", "LEFT", "RIGHT"), ["EXEC"])
        op.detail = jobs, reply[1] if isinstance(reply, list) else None
        return outcome, reply

    def check(self, data):
        data = data[self.world.north]
        found = collections.Counter(job for key, value in data.items() if key.startswith(QUEUE) for job in value.elements.values())
        for op in self.ops:
            (jobs, given), taken = op.detail, list(elements(data, f"{QUEUE}{op.id}#{op.round}").values())
            op.judge(len(taken), linked=True)
            verify(WRITES, not (given and taken) or taken == [given], f"{op} has taken another job: {taken}")
            wrong = {job.rstrip("."): times for job in jobs if (times := found.pop(job, 0)) != len(taken)}
            verify(WRITES, not wrong, f"{len(wrong)} jobs of {op} are lost or doubled, such as {list(wrong.items())[:3]}")
        verify(WRITES, not found, f"the queue has jobs that no client added: {list(found)[:3]}")


def shop_workloads(world):
    found = [Limiter(world, "limit"), Cart(world, "cart"), Leaderboard(world, "board"), Queue(world, "queue")]
    cache = cache_directory(f"npm/{hashlib.sha256(LOCK.read_bytes()).hexdigest()[:16]}")
    packages = pathlib.Path(cache or world.dir, "node_modules")
    if reason := install_packages(packages):
        print(f"skipped: the sessions of connect-redis, because {reason}")
        return found
    return [*found, WebSessions(world, "web", packages)]
