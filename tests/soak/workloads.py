"""What the clients do, and how their results are checked. A new workload is a class here and an entry in `all_workloads` of soak.py.

A round lasts for one step. Keys that end in `#ROUND` are deleted a few rounds later, which keeps the data small in a long run.
"""

import collections
import contextlib
import random

from clients import DONE, IN_DOUBT, NOT_DONE, Connection, new_token
from nodes import Refused
from violations import DATA, ROUTER, WRITES, need, verify
from world import LINKED, PASSWORD, WALLET

PADDING = "." * 80  # so that a collection changes from the small stored form to the large one within a round


def elements(data, key):
    return data[key].elements if key in data else {}


class Workload:
    has_clients = True

    def __init__(self, world, name):
        self.world, self.name, self.ops = world, name, []

    def operate(self, worker, op, rng):
        """Performs one operation, and returns its outcome and the reply. Runs in the client's thread."""
        raise NotImplementedError

    def check(self, data):
        """Raises a Violation. `data` has the export of each region. The clients are paused, and all copies have converged."""
        raise NotImplementedError

    def begin(self, region):
        """Runs when a region starts without data."""

    def retire(self, round_):
        """Runs when the keys of a checked round are deleted."""
        self.ops = [op for op in self.ops if op.round != round_]

    def shows_progress(self, op):
        """After each step, every client must complete such an operation again, if it can write."""
        return True

    def can_write(self, region):
        return True


class Journal(Workload):
    """Adds each operation's id to values of one or several types. Most of the commands would show it if they ran twice."""

    # For each type: the command that adds an id, and how often each id is in the elements.
    TYPES = {
        "string": (lambda key, id_: ("APPEND", key, f"{id_} "), lambda e: collections.Counter(e.get(None, "").split())),
        "list": (lambda key, id_: ("RPUSH", key, id_), lambda e: collections.Counter(e.values())),
        "hash": (lambda key, id_: ("HINCRBY", key, id_, 1), lambda e: {id_: int(n) for id_, n in e.items()}),
        "set": (lambda key, id_: ("SADD", key, id_), lambda e: dict.fromkeys(e, 1)),
        "zset": (lambda key, id_: ("ZINCRBY", key, 1, id_), lambda e: e),
        "stream": (lambda key, id_: ("XADD", key, "*", "id", id_), lambda e: collections.Counter(fields[1] for fields in e.values())),
    }
    SCRIPT = "for _, command in ipairs(ARGV) do redis.call(unpack(cjson.decode(command))) end return 1"

    def __init__(self, world, name, through_router=False, tokens=False):
        super().__init__(world, name)
        self.through_router, self.tokens = through_router, tokens

    def key(self, kind, op):
        return f"journal:{self.name}:{kind}#{op.round}"

    def operate(self, worker, op, rng):
        op.detail, as_script = rng.sample(sorted(self.TYPES), rng.choice((1, 1, 2, 3))), rng.random() < 0.3
        commands = [self.TYPES[kind][0](self.key(kind, op), op.id + PADDING) for kind in op.detail]
        if as_script:
            texts = ['["' + '","'.join(map(str, command)) + '"]' for command in commands]
            commands = [("EVAL", self.SCRIPT, len(commands), *(command[1] for command in commands), *texts)]
        elif len(commands) > 1:
            commands = [["MULTI"], *commands, ["EXEC"]]
        connection = worker.connection(self.through_router)
        if not self.tokens:
            return connection.send(*commands)
        commands[-1] = ("DW.ONCE", new_token(), *commands[-1])
        results = [connection.send(*commands) for _ in range(rng.choice((1, 1, 2)))]
        while results[-1][0] != DONE and any(outcome == IN_DOUBT for outcome, _ in results) and len(results) < 8:
            results.append(connection.send(*commands))
        return min(results, key=lambda result: (DONE, IN_DOUBT, NOT_DONE).index(result[0]))

    def check(self, data):
        found = {}
        for op in self.ops:
            for kind in op.detail:
                if (place := (op.region, self.key(kind, op))) not in found:
                    found[place] = dict(self.TYPES[kind][1](elements(data[op.region], place[1])))
            times = {kind: found[op.region, self.key(kind, op)].pop(op.id + PADDING, 0) for kind in op.detail}
            verify(WRITES, len(set(times.values())) == 1, f"{op} took effect in part: {times}")
            op.judge(times[op.detail[0]])
        for (region, key), rest in found.items():
            verify(WRITES, not rest, f"{key} in {region.name} has elements that no client wrote: {rest}")


class LongJournal(Journal):
    """Its scripts take long enough to run on a worker, and its strings are soon long enough to be split."""

    SCRIPT = "for i = 1, 1000000 do end " + Journal.SCRIPT
    TYPES = {**Journal.TYPES, "string": (lambda key, id_: ("APPEND", key, id_ + " " * 30000), Journal.TYPES["string"][1])}


class LargeCopies(Workload):
    """Now and then copies a hash that is logged in several commits. A receipt in the same transaction shows whether it did."""

    SOURCE, FIELDS = "large:source", {f"field {n}": f"{n:04}" * 2500 for n in range(220)}

    def begin(self, region):
        region.write(("HSET", self.SOURCE, *(word for field in self.FIELDS.items() for word in field)))

    def operate(self, worker, op, rng):
        op.detail = rng.random() < 0.05
        copy = ("COPY", self.SOURCE, f"large:copy#{op.round}", "REPLACE") if op.detail else ("HLEN", self.SOURCE)
        return worker.connection(True).send(["MULTI"], copy, ("HSET", f"large:receipts#{op.round}", op.id, int(op.detail)), ["EXEC"])

    def check(self, data):
        for op in self.ops:
            op.judge(op.id in elements(data[op.region], f"large:receipts#{op.round}"))
        for region, round_ in {(op.region, op.round) for op in self.ops}:
            copied = "1" in elements(data[region], f"large:receipts#{round_}").values()
            copy = elements(data[region], f"large:copy#{round_}")
            verify(WRITES, copy == (self.FIELDS if copied else {}), f"a copy in {region.name} has {len(copy)} fields; a receipt exists: {copied}")


class Balance(Workload):
    """Both regions change one linked number. Each change writes a linked receipt in the same transaction.

    A client with its own token first repeats its last such change, which a restore may have lost and a link may return.
    """

    def __init__(self, world, name):
        super().__init__(world, name)
        self.key, self.retired, self.applied = f"{LINKED}{name}:balance", 0, collections.Counter()
        self.last_with_token = {}

    def receipts(self, op):
        return f"{LINKED}hash:{self.name}#{op.round}"

    def operate(self, worker, op, rng):
        op.detail = 4 if rng.random() < 0.3 else -rng.randint(1, 3)
        change = ("INCRBY" if op.detail > 0 else "DECRBY", self.key, abs(op.detail))
        commands, way = (["MULTI"], change, ("HSET", self.receipts(op), op.id, op.detail)), rng.choice(("direct", "routed", "token"))
        connection = worker.connection(way == "routed")
        if way != "token":
            return connection.send(*commands, ["EXEC"])
        client = worker, op.round, op.region.merge_name  # a token holds within one cluster
        if client in self.last_with_token:
            connection.send(*self.last_with_token[client])
        commands += (("DW.ONCE", new_token(), "EXEC"),)
        result = connection.send(*commands)
        if result[0] == DONE:
            self.last_with_token[client] = commands
        return result

    def balance(self, data):
        return int(elements(data[self.world.regions[0]], self.key).get(None, 0))

    def check(self, data):
        self.applied.clear()
        for op in self.ops:
            seen = op.id in elements(data[op.region], self.receipts(op))
            op.judge(seen, linked=True)
            self.applied[op.round] += seen * op.detail
        self.compare(self.balance(data), self.retired + self.applied.total())

    def compare(self, balance, expected):
        verify(DATA, balance == expected, f"{self.key} is {balance}, but its receipts add up to {expected}")

    def retire(self, round_):
        super().retire(round_)
        self.retired += self.applied[round_]


class Stock(Balance):
    """Sales exceed deliveries, so the stock is always near zero."""

    def shows_progress(self, op):
        return op.detail < 0

    def compare(self, balance, expected):
        super().compare(balance, expected)
        verify(DATA, balance >= 0, f"the stock is oversold: {balance}")


class Wallet(Balance):
    """Only its home may change it."""

    def can_write(self, region):
        return region is self.world.home_of(WALLET)


class Sessions(Workload):
    """Writes linked keys with a TTL, and reads them through the router. The check waits for the brief ones to expire."""

    BRIEF = f"{LINKED}brief:"

    def operate(self, worker, op, rng):
        connection, way = worker.connection(True), rng.choice(("brief", "brief", "routed", "direct", "direct"))
        if way == "brief":
            return connection.send(("SET", self.BRIEF + op.id, 1, "PX", rng.randint(50, 500)))
        op.detail = {"key": f"{LINKED}session:{op.id}#{op.round}", "stale": False}
        weak_reads = way == "direct" and op.region.router_counters("session_reads")
        result = worker.connection(way == "routed").send(("SET", op.detail["key"], op.id, "EX", 3600))
        if result[0] == DONE:
            outcome, value = connection.send(("GET", op.detail["key"]))
            op.detail["stale"] = outcome == DONE and value != op.id
        if op.detail["stale"] and way == "direct":  # the router counts the reads that need to see only its own writes
            op.detail["stale"] = op.region.router_counters("session_reads") == weak_reads
        return result

    def check(self, data):
        for op in self.ops:
            if op.detail:
                verify(WRITES, not op.detail["stale"] or op.may_be_lost(linked=True), f"a read through the router did not see {op}")
                value, op.detail["stale"] = data[op.region].get(op.detail["key"]), False
                verify(WRITES, not value or (value.expires_ms and value.elements[None] == op.id), f"{op} has become {value}")
                op.judge(value is not None, linked=True)


class Jobs(Workload):
    """One pipeline through the router adds three jobs to a new list, pops the first, and takes the rest with LRANGE and LTRIM.

    Sometimes the client also writes a receipt on a connection that it closes at once.
    """

    FAILURES = "timeouts", "in_doubt"
    SMALL, LARGE = ["first", "second", "third"], ["first".ljust(66_000, "."), "second", "third"]

    def __init__(self, world, name):
        super().__init__(world, name)
        self.receipts, self.filled = [], {}

    def add_large_job(self, region):
        """Fills the list of the next operation, whose first write is then the pop. The clients must be paused."""
        key = self.filled[region] = f"jobs:large#{self.world.round}"
        region.write(("DEL", key), ("RPUSH", key, *self.LARGE))

    def operate(self, worker, op, rng):
        key, connection, is_upgraded = f"jobs:{op.id}#{op.round}", worker.connection(True), self.world.is_upgraded
        jobs = self.LARGE if rng.random() < 0.02 else self.SMALL  # more large ones would fill the archive
        closes, push = rng.random() < 0.2, [("RPUSH", key, *jobs)]
        if op.region in self.filled:
            key, jobs, push = self.filled.pop(op.region), self.LARGE, []
        elif closes and op.region.is_open:
            self.write_and_close(op.region, f"receipt:{key}")
        result = connection.send(*push, ("LPOP", key), ("LRANGE", key, 0, -1), ("LTRIM", key, len(jobs), -1))
        if is_upgraded and len(connection.replies) == len(push) + 3:
            op.detail = self.mistake(jobs, *connection.replies[:-1])
        return result

    def write_and_close(self, region, key):
        counters = region.router_counters(*self.FAILURES)
        with contextlib.suppress(OSError), region.router.connect(timeout_s=30) as client:
            client.send(("AUTH", "app", PASSWORD), ("SET", key, 1))
            self.receipts.append((region, key, counters))

    @staticmethod
    def mistake(jobs, *replies):
        *pushed, popped, batch = replies
        if any(isinstance(reply, Refused) for reply in (*pushed, batch)) or str(popped).startswith("INDOUBT"):
            return None
        taken = batch if isinstance(popped, Refused) else [popped, *batch]
        return taken != jobs and f"LPOP gave {popped!s:.80} and LRANGE gave {batch!s:.80}"

    def check(self, data):
        for op in self.ops:
            verify(ROUTER, not op.detail or op.may_be_lost(linked=False), f"{op} has lost a job: {op.detail}")
        while self.receipts:
            self.await_receipt(*self.receipts.pop())

    def await_receipt(self, region, key, counters):
        """Nobody has read the reply, so anything that could have caused an error excuses the write."""
        if not region.has_just_lost_history() and self.world.full_disk_round != self.world.round:
            self.world.until(f"the command before a close in {region.name} to run", lambda: need(
                region.primary().call("EXISTS", key) or region.router_counters(*self.FAILURES) != counters, f"{key} is missing"), ROUTER)


class Conflicts(Workload):
    """Both regions overwrite and delete the same few linked keys. Any result will do, if both regions have the same one."""

    def operate(self, worker, op, rng):
        name = rng.randrange(3)
        return worker.connection(True).send(rng.choice((
            ("SET", f"{LINKED}offer:{name}", op.id), ("DEL", f"{LINKED}offer:{name}"),
            ("SADD", f"{LINKED}set:tags", name), ("SREM", f"{LINKED}set:tags", name),
            ("HSET", f"{LINKED}hash:cart", name, op.id), ("HDEL", f"{LINKED}hash:cart", name))))

    def check(self, data):
        pass


class Catalogue(Workload):
    """Data that is written once, so it ends up in the oldest files and backups. A SCAN of it spans each step."""

    has_clients, PREFIX = False, "catalogue:"
    ITEMS = {f"catalogue:{n}": random.Random(n).randbytes(400).hex() for n in range(200)}

    def __init__(self, world, name):
        super().__init__(world, name)
        self.connections, self.scans = {region: Connection(region, True) for region in world.regions}, {}

    def begin(self, region):
        self.scans[region] = "0", set()
        region.write(("MSET", *(word for item in self.ITEMS.items() for word in item)))

    def check(self, data):
        for region in self.world.regions:
            wrong = [key for key, value in self.ITEMS.items() if elements(data[region], key).get(None) != value]
            verify(WRITES, not wrong, f"{len(wrong)} old keys are lost or changed in {region.name}, such as {wrong[:3]}")
            if self.world.is_upgraded:
                while self.scans[region][0] != "0":
                    self.scan_page(region)
                self.scan_page(region)

    def scan_page(self, region):
        cursor, found = self.scans[region]

        def once():
            outcome, reply = self.connections[region].send(("SCAN", cursor, "MATCH", f"{self.PREFIX}*", "COUNT", 70))
            need(outcome == DONE, reply)
            return reply
        cursor, keys = self.world.until(f"the scan in {region.name} to go on", once, ROUTER)
        found.update(keys)
        self.scans[region] = cursor, set() if cursor == "0" else found
        missed = sorted(self.ITEMS.keys() - found)
        verify(ROUTER, cursor != "0" or not missed, f"a scan in {region.name} has missed {len(missed)} keys, such as {missed[:3]}")


class People(Workload):
    """Keeps one person in each region for the next erasure. The name is in all keys and values, of every type."""

    has_clients = False

    def __init__(self, world, name):
        super().__init__(world, name)
        self.count, self.names = 0, {}

    def begin(self, region):
        self.count += 1
        name = self.names[region] = f"person-{self.count}-private"
        commands = [add(f"{name}:{kind}", name) for kind, (add, _) in Journal.TYPES.items()]
        region.write(*commands, ("SET", f"{LINKED}{name}:address", name))

    def check(self, data):
        for region in self.world.regions:
            for name in self.world.erased:
                found = [key for key in data[region] if name in key]
                verify(DATA, not found, f"erased keys are back in {region.name}: {found}")
