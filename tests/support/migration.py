"""Helpers for a live migration: real Redis servers, a random load of all types, and the commands that run meanwhile."""

import contextlib
import os
import random
import shutil
import threading

from beside_redis import Redis, peer_path
from nodes import Server, attempt, encode, tool
from processes import await_

PEERS = {"redis7": None, "redis8": peer_path("redis"), "valkey9": peer_path("valkey")}
LIBRARY = "#!lua name=lib%d\nredis.register_function('f%d', function(keys) return redis.call('INCRBY', keys[1], %d) end)"


def is_installed(peer):
    return not PEERS[peer] or os.path.exists(PEERS[peer])


def start_redis(processes, *flags, peer="redis7", name=None):
    """By default, its backlog is large enough for a loader that is killed under load."""
    redis = Redis(processes, PEERS[peer])
    redis.name = name or redis.name
    redis.url = f"redis://{redis.address}"
    return redis.start("--repl-diskless-sync-delay", 0, "--repl-backlog-size", "64mb", "--dbfilename", f"{redis.name}.rdb", *flags)


class Command(Server):
    """A `dabbawal` command that runs in the background."""

    def __init__(self, processes, name, *words, env=None):
        super().__init__(processes, name, {"TMPDIR": processes.dir, **(env or {})})
        self.words = words

    def command(self, *flags):
        return ["dabbawal", *self.words, *flags]

    def is_ready(self):
        return True

    def output(self):
        """Returns what its last run has printed."""
        return self.log()[self.log_start:]

    def await_output(self, text):
        await_(f"'{text}' from {self.name}", lambda: text in self.output() or not self.is_running())
        assert text in self.output(), self.output()
        return self


def start_loader(processes, node, redis, *flags, name="loader", env=None):
    return Command(processes, name, "load", node.address, redis.url, "--follow", *flags, env=env).start()


def state(node):
    return dict(word.split("=") for word in (attempt(node.call, "DW.MIGRATION", "STATE") or "").split())


def replication(redis):
    return dict(line.split(":", 1) for line in redis.call("INFO", "replication", "stats").splitlines() if ":" in line)


def await_caught_up(node, redis):
    """Waits for the writes so far."""
    goal = replication(redis)

    def has_all():
        now = state(node)
        return now.get("phase") == "stream" and now["replid"] == goal["master_replid"] and int(now["offset"]) >= int(goal["master_repl_offset"])
    await_("the loader to catch up", lambda: has_all() or (goal["connected_slaves"] == "0" and goal.update(replication(redis))))


def assert_equal(redis, node, *flags):
    done = tool("diff", redis.url, node.address, *flags)
    assert (done.returncode, done.stdout) == (0, ""), done


def random_command(rng, field_ttls, short_ttls):
    """Keys with the number 0 grow large, and the others stay small."""
    def key(kind):
        return f"{kind}:{rng.choice((0, 0, 1, 2, 3))}"

    def element():
        return rng.choice([rng.randrange(400), f"e{rng.randrange(400)}", "long" * 30 + str(rng.randrange(9))])

    def several(name, each=lambda: [element()]):
        return [word for _ in range(rng.randrange(1, 12 if name.endswith("0") else 2)) for word in each()]

    def entry_id():
        return f"{rng.randrange(1, 300)}-{rng.randrange(3)}"

    ttl = rng.choice([1, 5, 30, 600000]) if short_ttls else 600000
    s, n, h, q, t, z, x, u, g = map(key, ("string", "counter", "hash", "list", "set", "zset", "stream", "hll", "geo"))
    some = rng.choice([s, n, h, q, t, z, x])
    same_kind = f"{some.split(':')[0]}:{rng.randrange(1, 6)}"
    group, consumer, end = f"g{rng.randrange(2)}", f"c{rng.randrange(3)}", rng.choice(["LEFT", "RIGHT"])
    common = [
        ("SET", s, element()), ("SET", s, element(), "PX", ttl), ("SET", s, element(), "KEEPTTL", "GET"), ("APPEND", s, element()),
        ("SETRANGE", s, rng.randrange(50), "xy"), ("SETBIT", s, rng.randrange(500), 1), ("GETEX", s, "PX", ttl), ("MSET", s, 1, key("string"), 2),
        ("BITFIELD", s, "INCRBY", "u8", 8, 3), ("BITOP", "XOR", s, key("string"), key("string")),
        ("INCR", n), ("DECRBY", n, 7), ("INCRBYFLOAT", "float", 0.25),
        ("EVAL", "redis.call('INCR', KEYS[1]) redis.call('SADD', KEYS[2], math.random(50))", 2, n, t),
        ("HSET", h, *several(h, lambda: [element(), element()])), ("HDEL", h, element()), ("HINCRBY", h, "n", 2), ("HINCRBYFLOAT", h, "f", 0.5),
        ("LPUSH", q, *several(q)), ("RPUSH", q, *several(q)), ("LPOP", q), ("RPOP", q, 2), ("LSET", q, rng.choice([0, -1, 3, -20]), element()),
        ("LINSERT", q, "BEFORE", element(), element()), ("LREM", q, rng.randrange(-2, 3), element()), ("LTRIM", q, 1, rng.choice([-2, -1, 300])),
        ("LMOVE", q, key("list"), end, rng.choice(["LEFT", "RIGHT"])), ("LMPOP", 1, q, end),
        ("SADD", t, *several(t)), ("SREM", t, element()), ("SPOP", t), ("SMOVE", t, key("set"), element()), ("SUNIONSTORE", "set:5", t, key("set")),
        ("ZADD", z, *several(z, lambda: [rng.random() * 100, element()])), ("ZINCRBY", z, 0.1, element()), ("ZPOPMIN", z), ("ZREM", z, element()),
        ("ZREMRANGEBYSCORE", z, 1, 2), ("ZRANGESTORE", "zset:5", z, 0, 9),
        ("XADD", x, "*", "a", element()), ("XADD", x, f"{rng.randrange(1, 300)}-*", "a", element(), "b", 2), ("XDEL", x, entry_id()),
        ("XADD", x, "MAXLEN", rng.choice("=~"), 90 if x.endswith("0") else 5, "*", "a", 1), ("XGROUP", "CREATE", x, group, 0, "MKSTREAM"),
        ("XREADGROUP", "GROUP", group, consumer, "COUNT", 2, "STREAMS", x, ">"), ("XAUTOCLAIM", x, group, consumer, 0, 0, "COUNT", 1),
        ("EVAL", "for _, p in ipairs(redis.call('XPENDING', KEYS[1], ARGV[1], '-', '+', 2)) do redis.call(ARGV[2], KEYS[1], "
                 "unpack({ARGV[1], p[1]}, ARGV[2] == 'XACK' and 1 or 2)) end", 1, x, group, rng.choice(["XACK", "XDEL"])),
        ("PFADD", u, *several(u)), ("PFCOUNT", u), ("PFMERGE", "hll:5", u), ("GEOADD", g, rng.uniform(-9, 9), rng.uniform(-9, 9), element()),
        ("GEOSEARCHSTORE", "geo:5", g, "FROMLONLAT", 0, 0, "BYRADIUS", 500, "km"), ("PUBLISH", "news", 1),
    ]
    if field_ttls:
        common += [("HPEXPIRE", h, ttl, "FIELDS", 2, element(), "n"), ("HPERSIST", h, "FIELDS", 1, "n"), ("HSETEX", h, "PX", ttl, "FIELDS", 1, element(), 1),
                   ("HGETEX", h, "PX", ttl, "FIELDS", 1, element()), ("MSETEX", 2, s, 1, key("string"), 2, "PX", ttl)]
    library = rng.randrange(3)
    rare = [
        ("PEXPIRE", some, 600000 if some.endswith("0") else ttl), ("PERSIST", some), ("COPY", some, same_kind, "REPLACE"), ("DEL", same_kind),
        ("RENAME", f"{some.split(':')[0]}:{rng.randrange(1, 6)}", same_kind), ("MOVE", same_kind, rng.choice([0, 3])), ("SORT", t, "ALPHA", "STORE", "list:5"),
        ("XGROUP", "DELCONSUMER", x, group, consumer), ("XGROUP", "SETID", x, group, 0), ("XGROUP", "DESTROY", x, "g1"), ("XTRIM", x, "MINID", entry_id()),
        ("FUNCTION", "LOAD", "REPLACE", LIBRARY % (library, library, rng.randrange(9))), ("FCALL", f"f{library}", 1, n),
    ]
    return rng.choice(rare if rng.random() < 0.15 else common)


class Load(contextlib.AbstractContextManager):
    """Writes random commands to a server until the block ends. Each round also increments `rounds` and appends its number to `log`.

    The load runs at most `lead` rounds beyond those that were awaited, so that a sanitized node can catch up.
    """

    def __init__(self, server, seed, field_ttls=False, short_ttls=True):
        self.lead = self.limit = 20 if os.path.dirname(shutil.which("dabbawal")).endswith("san") else 1000
        self.changed = threading.Condition()
        self.server, self.rng, self.options = server, random.Random(seed), (field_ttls, short_ttls)
        self.rounds, self.stops, self.thread = 0, False, threading.Thread(target=self.run)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        with self.changed:
            self.stops = True
            self.changed.notify()
        self.thread.join()

    def goes_on(self):
        with self.changed:
            self.changed.wait_for(lambda: self.stops or self.rounds < self.limit)
        return not self.stops

    def run(self):
        with self.server.connect() as client:
            while self.goes_on():
                commands = [random_command(self.rng, *self.options) for _ in range(30)]
                commands[10:20] = ["MULTI", *(c for c in commands[10:20] if c[0] != "FUNCTION"), "EXEC"]
                commands = [("SELECT", self.rng.choice([0, 0, 3])), *commands, "SELECT 0", "MULTI", "INCR rounds", ("RPUSH", "log", self.rounds), "EXEC"]
                client.socket.sendall(b"".join(map(encode, commands)))
                for _ in commands:
                    client.raw()
                self.rounds += 1

    def await_rounds(self, count):
        with self.changed:
            goal = self.rounds + count
            self.limit = goal + self.lead
            self.changed.notify()
        await_("the load to go on", lambda: self.rounds >= goal or not self.thread.is_alive())
        assert self.thread.is_alive(), "the load has failed"
