"""Clients of a sharded deployment that record what they are told, and the check of that record.

Each shard has its own log, so LSNs say nothing about the order of a key's writes. The check therefore uses only times and values.
"""

import contextlib
import itertools
import pathlib
import random
import time

from nodes import Client, Refused, execute, run
from shard_cluster import key_slot

SOURCE = pathlib.Path(__file__).resolve().parents[2]
WRITE, STRONG_READ = range(2)  # enum event_kind
OK, IN_DOUBT, REFUSED = range(3)  # enum event_end
NO_EFFECT = {"MOVED", "TRYAGAIN", "CLUSTERDOWN", "FENCED", "NOREPLICAS", "TIMEOUT", "STALE"}
TIMEOUT_S = 3  # then a client gives up on a frozen node
PAUSE_S, ERROR_PAUSE_S = 0.004, 0.02

# Each register is a function from a value to its write, and its read. The collections are large, so they move in parts.
REGISTERS = [
    *((lambda v, n=n: ("SET", f"string:{n}", v), ("GET", f"string:{n}")) for n in range(8)),
    *((lambda v, n=n: ("HSET", f"hash:{n}", "register", v), ("HGET", f"hash:{n}", "register")) for n in range(4)),
    *((lambda v, n=n: ("ZADD", f"zset:{n}", v, "register"), ("ZSCORE", f"zset:{n}", "register")) for n in range(4)),
]
FILLERS = [f"filler {n:0100}" for n in range(300)]
IDLE_KEYS = [f"idle:{n}" for n in range(500)]


class Connections(contextlib.AbstractContextManager):
    """Sends a command to the node that last served its slot, or with the probability `strays` to any node, like a client with an old map."""

    def __init__(self, ports, rng, strays=0):
        self.ports, self.rng, self.strays, self.open, self.owners = ports, rng, strays, {}, {}

    def __exit__(self, *_):
        for connection in self.open.values():
            connection.close()

    def try_once(self, key, words):
        """Returns how the command has ended, its reply and the node's port."""
        slot, anywhere, strays = key_slot(key), self.rng.choice(self.ports), self.rng.random() < self.strays
        port = anywhere if strays else self.owners.get(slot, anywhere)
        end = REFUSED
        try:
            if port not in self.open:
                self.open[port] = Client(port, timeout_s=TIMEOUT_S)
                self.open[port].call("DW.READ", "STRONG")
            end = IN_DOUBT
            return OK, self.open[port].call(*words), port
        except OSError:
            if port in self.open:
                self.open.pop(port).close()
        except Refused as error:
            code, _, details = str(error).partition(" ")
            assert code in NO_EFFECT | {"INDOUBT"}, f"{words} at port {port}: {error}"
            end = IN_DOUBT if "INDOUBT" in str(error).split() else REFUSED
            if code == "MOVED":
                self.owners[slot] = int(details.rpartition(":")[2])
                return end, None, port
        self.owners.pop(slot, None)
        time.sleep(ERROR_PAUSE_S)
        return end, None, port


class History:
    """The two kinds of clients run in threads until `stopping` is set. Each seeds its own choices."""

    def __init__(self, nodes, stopping):
        self.ports, self.stopping, self.values = [node.resp for node in nodes], stopping, itertools.count(1)
        self.events, self.counts, self.successes = [], {}, {}  # the last has the number of acknowledged writes for each client

    @staticmethod
    def fill(client):
        client.pipeline(*(("SET", key, key) for key in IDLE_KEYS))
        for n in range(4):
            client.call("HSET", f"hash:{n}", *(word for filler in FILLERS for word in (filler, 0)))
            client.call("ZADD", f"zset:{n}", *(word for filler in FILLERS for word in (0, filler)))

    def use_registers(self, seed, strays):
        """A write is never repeated, so the check also shows that a refused write has no effect."""
        rng = random.Random(seed)
        with Connections(self.ports, random.Random(seed), strays) as connections:
            while not self.stopping.wait(PAUSE_S):
                register, value = rng.randrange(len(REGISTERS)), next(self.values) if rng.random() < 0.35 else 0
                write, read = REGISTERS[register]
                invoked = time.monotonic_ns()
                end, reply, port = connections.try_once(read[1], write(value) if value else read)
                if value or end == OK:
                    self.events.append((WRITE if value else STRONG_READ, end, register, value or int(reply or 0), invoked, time.monotonic_ns(), port))
                if value and end == OK:
                    self.successes[seed] = self.successes.get(seed, 0) + 1

    def count_exactly(self, seed):
        """Repeats each increment with its token until it has a reply, and once more before the counter's next one."""
        def insist(key, *words):
            while (result := connections.try_once(key, words))[0] != OK:
                if self.stopping.is_set():
                    raise InterruptedError
            return result[1]

        rng, tokens = random.Random(seed), {}
        with Connections(self.ports, random.Random(seed)) as connections, contextlib.suppress(InterruptedError):
            while not self.stopping.wait(PAUSE_S):
                key = f"counter:{seed}:{rng.randrange(8)}"
                count = self.counts.get(key, (0,))[0]
                if key in tokens:
                    reply = insist(key, "DW.ONCE", tokens[key], "INCR", key)
                    assert reply == count, f"the repeat of increment {count} of {key} has returned {reply}"
                tokens[key], self.counts[key] = insist(key, "DW.TOKEN"), (count, count + 1)
                reply = insist(key, "DW.ONCE", tokens[key], "INCR", key)
                assert reply == count + 1, f"increment {count + 1} of {key} has returned {reply}"
                self.counts[key], self.successes[seed] = (reply,), self.successes.get(seed, 0) + 1

    def check_data(self, shards):
        """Needs a quiet deployment. Adds a last read of each register to the history."""
        with shards.client() as client:
            for register, (_, read) in enumerate(REGISTERS):
                invoked, value = time.monotonic_ns(), client.call(*read)
                self.events.append((STRONG_READ, OK, register, int(value or 0), invoked, time.monotonic_ns(), 0))
            for key, allowed in self.counts.items():
                assert (value := int(client.call("GET", key) or 0)) in allowed, f"{key} is {value} and not among {allowed}"
            for n in range(4):
                for read in ("HKEYS", f"hash:{n}"), ("ZRANGE", f"zset:{n}", 0, -1):
                    assert sorted(set(client.call(*read)) - {"register"}) == FILLERS, f"the elements of {read[1]} have changed"
        found = sorted(key for shard in shards for key in shard.call("KEYS", "idle:*"))
        assert found == sorted(IDLE_KEYS), f"{len(found)} of {len(IDLE_KEYS)} idle keys are there; these differ: {set(found) ^ set(IDLE_KEYS)}"

    def violation(self, directory):
        """Returns why the history is not linearizable, or an empty text. The directory gets the checker and history.txt."""
        program, text = pathlib.Path(directory, "judge"), "".join(f"{' '.join(map(str, event))}\n" for event in self.events)
        pathlib.Path(directory, "history.txt").write_text(text)
        if not program.exists():
            run("cc", "-I", SOURCE, "-o", program, SOURCE / "tests/histories/judge.c", SOURCE / "tests/support/checkers/history_check.c")
        done = execute(program, stdin=text)
        assert done.returncode in (0, 1), done
        return done.stdout

    def summary(self):
        writes = [event[1] for event in self.events if event[0] == WRITE]
        return (f"{len(self.events) - len(writes)} reads, {writes.count(OK)} writes, {writes.count(REFUSED)} refused, {writes.count(IN_DOUBT)} in doubt, "
                f"{sum(allowed[0] for allowed in self.counts.values())} increments")
