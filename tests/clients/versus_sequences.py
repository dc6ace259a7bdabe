"""Generates the random commands of versus.py and versus_router.py, and compares two servers' replies to them."""

import importlib
import pkgutil
import random

import versus_types
from versus_replies import any_order, elements, header

MODULES = {name: importlib.import_module(f"versus_types.{name}") for name in sorted(m.name for m in pkgutil.iter_modules(versus_types.__path__))}
KEYS = [b"a", b"b", b"c", b"d", b"\0\r\n\xff", b"k" * 300]
WHOLE = [b"0", b"1", b"-1", b"7", b"-30", b"9223372036854775807", b"-9223372036854775808", b"9223372036854775806", b"-9223372036854775807"]
ODD = [b"", b" 1", b"1 ", b"+1", b"01", b"-0", b"-", b"9223372036854775808", b"-9223372036854775809", b"1e3", b"0x10", b"1\0", b"1" * 40, b"x"]
REAL = [b"0.1", b"-0.1", b"3.0e3", b"1e-5", b".5", b"5.", b"1e17", b"123456789.123456789", b"-1.5", b"nan", b"inf", b"-inf", b"1e5000", b"1e-5000",
        b"1.1.1", b"0x1p3", b"1e300", b" 1.5", b"1.5 ", b"1.5\0"]
BINARY = [b"hello", b"\0", b"\r\n", b"$5\r\nhello\r\n", bytes(range(256)), b"z" * 43, b"z" * 45]
LARGE = [b"L" * 100_000, bytes(range(256)) * 400, b"5" * 20_000]
PLACES = [b"0", b"1", b"2", b"-1", b"-2", b"5", b"-5", b"44", b"300", b"-300", b"99999", b"100000", *WHOLE[5:]]
TOO_FAR = [b"536870912", b"9223372036854775807", b"9223372036854775800"]
EXCHANGE = "exchange"
STEP_S = 10_000
NO_TIME = [b"0", b"-1", b"x", b"", b"1.5", b"-9223372036854775808"]
DATABASES = [b"0", b"1", b"15"]
PATTERNS = [b"*", b"a", b"a*", b"?", b"[a-c]", b"[^a]*", b"k*k", b"\\a", b"\0\r*", b"\xff*", b"\0\r\n\xff*", b""]
TIMES = {b"TTL": 1, b"EXPIRETIME": 1, b"PTTL": 1000, b"PEXPIRETIME": 1000}  # units in a second
ODD_MEMBERS = [b"", b"\0", b"\r\n", b"\xff", b"m", b"0", b"-1", b"7", b"01", b"y" * 256, b"y" * 257, b"y" * 300 + b"a", b"y" * 300 + b"b", b"w" * 1500]
# Runs the commands in ARGV, each of which follows its number of words.
SCRIPT = b"""redis.setresp(tonumber(ARGV[1]))
local replies, n, at = {}, 1, 2
while ARGV[at] do
  replies[n] = redis.pcall(unpack(ARGV, at + 1, at + ARGV[at]))
  n, at = n + 1, at + ARGV[at] + 1
end
return replies"""
NOT_IN_SCRIPTS = {b"MULTI", b"EXEC", b"DISCARD", b"WATCH", b"UNWATCH", b"EVAL", b"EVAL_RO"}
NOT_IN_SCRIPTS |= {b"BLPOP", b"BRPOP", b"BLMOVE", b"BRPOPLPUSH", b"BZPOPMIN", b"BZPOPMAX", b"WAIT"}  # Redis allows them from 7.2 on


class Generator:
    WHOLE, ODD, REAL, BINARY = WHOLE, ODD, REAL, BINARY

    def __init__(self, seed, scripts, only=None, peer=None):
        """`only` names the modules that every sequence uses, separated by commas. Otherwise `peer` may select them."""
        self.r = random.Random(seed)
        self.scripts = scripts and peer != "valkey"
        names = [name for name, module in MODULES.items() if peer in (None, getattr(module, "PEER", "redis"))]
        self.modules = [MODULES[name] for name in (only.split(",") if only else names)]
        choice = seed // 3 % (len(self.modules) + 1)
        self.types = [] if seed % 3 == 0 and not only and peer != "valkey" else self.modules[choice:choice + 1] or self.modules
        self.generic_share = 0 if peer == "valkey" else 0.5 if choice == len(self.modules) else 0.2
        self.member_count = self.r.choice([6, 6, 70, 200])
        self.state = {}  # what the modules remember during one sequence
        self.large = self.r.random() < 0.2  # in some sequences, since they take most of the time
        self.timed = self.r.random() < 0.5
        self.watches = not self.timed or self.r.random() < 0.5  # else it flushes, and writes what has ended already
        self.lives = self.r.sample(range(1, 1000), 999)

    def any_of(self, *lists):
        return self.r.choice(self.r.choice(lists))

    def key(self):
        return self.r.choice(KEYS[:3] if self.r.random() < 0.8 else KEYS)

    def keys(self):
        return [self.key() for _ in range(self.r.choice([1, 1, 2, 3, 6]))]

    def value(self):
        if self.large and self.r.random() < 0.1:
            return self.r.choice(LARGE)
        return self.any_of(WHOLE, WHOLE, ODD, REAL, BINARY)

    def member(self):
        """Returns a field or member. Each sequence draws from a small pool, so that commands often find it."""
        return self.r.choice(ODD_MEMBERS) if self.r.random() < 0.1 else b"m%d" % self.r.randrange(self.member_count)

    def members(self, count=None):
        """Returns a few members, which may repeat, or `count` distinct ones."""
        if count is None:
            return [self.member() for _ in range(self.r.choice([1, 1, 2, 3, 8]))]
        found = [b"m%d" % i for i in self.r.sample(range(max(count, self.member_count)), count)]
        return found if self.r.random() < 0.7 else [*found[1:], self.r.choice(ODD_MEMBERS)]

    def size(self):
        """Returns a number of elements, on either side of the limit of a small collection."""
        return self.r.choice([1, 2, 4, 6] if self.member_count < 64 else [3, 30, 63, 64, 65, 70, self.member_count])

    def whole(self):
        return self.any_of(WHOLE, WHOLE, WHOLE, ODD)

    def place(self):
        return self.any_of(PLACES, PLACES, PLACES, PLACES, ODD)

    def offset(self):
        return self.any_of([b"0", b"1", b"5", b"300", b"-1"], [b"2", b"43", b"45"], TOO_FAR if self.r.random() < 0.2 else [b"3"], ODD[:7])

    def set_options(self):
        words = [b"NX", b"XX", b"GET", b"get", b"KEEPTTL", b"nosuch"]
        return self.r.choices(words, [5, 5, 4, 2, 2, 1], k=self.r.choice([0, 0, 0, 1, 1, 2, 3]))

    def copy_options(self):
        return self.r.choice([[], [], [b"REPLACE"], [b"replace"], [b"DB", b"0"], [b"DB"], [b"DB", b"x"], [b"DB", b"0", b"REPLACE"], [b"nosuch"]])

    def pairs(self):
        return [word for key in self.keys() for word in (key, self.value())]

    def time(self, unit):
        scale = 1000 if unit.upper().startswith(b"P") else 1
        if self.r.random() < 0.15:
            return self.r.choice(NO_TIME + ([b"9223372036854775807"] if scale == 1 else []))
        if not unit.endswith(b"AT"):
            return b"%d" % (self.lives.pop() * STEP_S * scale)
        return b"%d" % (self.r.choice([5_000_000_000, 6_000_000_000, 7_000_000_000 if self.watches else 1]) * scale)

    def time_options(self):
        units = self.r.choices([b"EX", b"px", b"EXAT", b"PXAT"], k=self.r.choice([1, 1, 1, 1, 1, 2]))
        return [word for unit in units for word in (unit, self.time(unit))]

    def database(self):
        return self.r.choice(DATABASES if self.r.random() < 0.9 else [b"16", b"-1", b"x", b"01", b"99999999999"])

    def timed_command(self):
        k, v, r = self.key, self.value, self.r
        expire, setex = r.choice([b"EXPIRE", b"PEXPIRE", b"EXPIREAT", b"PEXPIREAT"]), r.choice([b"SETEX", b"PSETEX"])
        conditions = r.choices([b"NX", b"XX", b"GT", b"lt", b"nosuch"], [4, 4, 4, 4, 1], k=r.choice([0, 1, 1, 2]))
        return r.choice([
            *3 * [lambda: [b"SET", k(), v(), *self.time_options(), *self.set_options()], lambda: [r.choice(list(TIMES)), k()],
                  lambda: [expire, k(), self.time(expire), *conditions]],
            lambda: [setex, k(), self.time(setex), self.whole()], lambda: [b"PERSIST", k()], lambda: [b"GETEX", k(), *self.time_options()],
            lambda: [b"GETEX", k(), *r.choice([[], [b"PERSIST"], [b"KEEPTTL"], [b"PERSIST", b"EX", b"5"]])],
            lambda: [b"SELECT", self.database()], lambda: [b"MOVE", k(), self.database()],
            lambda: [b"COPY", k(), k(), b"DB", self.database(), *self.copy_options()],
        ])()

    def watch_or_flush(self):
        if self.watches:
            return [b"WATCH", *self.keys()]
        return [self.r.choice([b"FLUSHDB", b"FLUSHDB", b"FLUSHALL"]), *self.r.choice([[], [], [b"ASYNC"], [b"sync"], [b"nosuch"]])]

    def generic_command(self):
        k, v, keys, w = self.key, self.value, self.keys, self.whole
        return self.timed_command() if self.timed and self.r.random() < 0.5 else self.r.choice([
            lambda: [b"GET", k()], lambda: [b"GET", k()], lambda: [b"SET", k(), v(), *self.set_options()],
            lambda: [b"SET", k(), v(), *self.set_options()], lambda: [b"SET", k(), w()], lambda: [b"SETNX", k(), v()],
            lambda: [b"GETSET", k(), v()], lambda: [b"GETDEL", k()], lambda: [b"MGET", *keys()], lambda: [b"MSET", *self.pairs()],
            lambda: [b"MSETNX", *self.pairs()], lambda: [b"APPEND", k(), v()], lambda: [b"STRLEN", k()],
            lambda: [b"GETRANGE", k(), self.place(), self.place()], lambda: [b"SUBSTR", k(), self.place(), self.place()],
            lambda: [b"SETRANGE", k(), self.offset(), v()], lambda: [b"INCR", k()], lambda: [b"DECR", k()], lambda: [b"INCRBY", k(), w()],
            lambda: [b"DECRBY", k(), w()], lambda: [b"INCRBYFLOAT", k(), self.any_of(REAL, WHOLE, ODD)], lambda: [b"DEL", *keys()],
            lambda: [b"UNLINK", *keys()], lambda: [b"EXISTS", *keys()], lambda: [b"TOUCH", *keys()], lambda: [b"TYPE", k()],
            lambda: [b"RENAME", k(), k()], lambda: [b"RENAMENX", k(), k()], lambda: [b"COPY", k(), k(), *self.copy_options()],
            lambda: [b"MULTI"], lambda: [b"MULTI"], lambda: [b"EXEC"], lambda: [b"EXEC"], lambda: [b"EXEC"], lambda: [b"DISCARD"],
            self.watch_or_flush, self.watch_or_flush, lambda: [b"UNWATCH"],
        ])()

    def vary(self, command):
        name, *args = command
        if self.r.random() < 0.03:  # a word too many or too few
            args = args[:-1] if self.r.random() < 0.5 else [*args, self.r.choice([b"a", b"0"])]
        return [name.lower() if self.r.random() < 0.1 else name, *args]

    def fill(self, key):
        return [[b"DEL", key], *self.r.choice(self.types if self.r.random() < 0.85 else self.modules).fill(self, key)]

    def whole_key_commands(self):
        """Returns a command that moves, copies, replaces or deletes a key of any type, and reads that show the result."""
        source, target, r = self.key(), self.key(), self.r
        choices = [[b"RENAME", source, target], [b"RENAMENX", source, target], [b"COPY", source, target], [b"COPY", source, target, b"REPLACE"],
                   [b"SET", target, b"1", *r.choice([[], [b"XX"], [b"KEEPTTL"], [b"GET"]])], [b"DEL", target]]
        if self.timed:
            choices += [[b"MOVE", target, r.choice(DATABASES)], [b"COPY", source, target, b"DB", r.choice(DATABASES), b"REPLACE"],
                        [b"EXPIREAT", target, self.time(b"EXPIREAT")], [b"PERSIST", target]]
        return [r.choice(choices), [b"TYPE", target], [b"EXISTS", source, target], [b"PEXPIRETIME", target], *r.choice(self.types).contents(target)]

    def group(self):
        """Returns commands that run with nothing in between."""
        if not self.types or self.r.random() < self.generic_share:
            return [self.vary(self.generic_command())]
        if self.r.random() < 0.15:
            return self.fill(self.key()) if self.r.random() < 0.5 else self.whole_key_commands()
        made = self.r.choice(self.types).command(self)
        return made if isinstance(made[0], list) else [self.vary(made)]

    def commands(self, groups):
        commands = []
        for _ in range(groups):
            in_script = self.types and self.scripts and self.r.random() < 0.07
            made = [command for _ in range(self.r.randrange(1, 6) if in_script else 1) for command in self.group()]
            if in_script and not any(command[0].upper() in NOT_IN_SCRIPTS for command in made):
                words = [word for command in made for word in (b"%d" % len(command), *command)]
                made = [[b"EVAL", SCRIPT, b"0", self.r.choice([b"2", b"2", b"3"]), *words]]
            elif self.types and self.r.random() < 0.03:
                made = [[b"MULTI"], *made, *self.group(), *self.group(), [b"EXEC"]]
            commands += made
        return commands

    def steps(self):
        """Connection and commands that are sent at once. Of None: a key that runs out in database 0. Of EXCHANGE: keys."""
        if self.r.random() < 0.5:
            steps = [(self.r.randrange(2), self.commands(1)) for _ in range(60)]
        else:
            steps = [(self.r.randrange(2), self.commands(self.r.randrange(1, 25))) for _ in range(8)]
        if self.types:
            steps.insert(0, (0, [command for key in KEYS[:3] for command in self.fill(key)]))
        if not self.watches:
            steps.insert(self.r.randrange(len(steps)), (None, self.key()))
        for database in DATABASES if self.timed else DATABASES[:1]:
            steps.append((0, [[b"EXEC"], [b"SELECT", database], [b"MGET", *KEYS], [b"KEYS", self.r.choice(PATTERNS)], [b"DBSIZE"],
                              *([b"PEXPIRETIME", key] for key in KEYS[:3]),
                              *(command for module in self.types for key in KEYS[:3] for command in module.contents(key))]))
        if self.r.random() < 0.3:
            steps += [(EXCHANGE, KEYS[:3]), steps[-len(DATABASES) if self.timed else -1]]
        return steps


def short(data):
    return repr(data) if len(data) < 400 else f"{data[:40]!r}... ({len(data)} bytes, hash {hash(data) & 0xffff:x})"


def show(command):
    return " ".join("SCRIPT" if word == SCRIPT else short(word)[1:] for word in command)


def close_in_time(command, redis, ours, _earlier):
    if redis[:1] != b":" or ours[:1] != b":":
        return False
    a, b = int(redis[1:]), int(ours[1:])
    return min(a, b) > 0 and max(a, b) < 10**13 and abs(a - b) < TIMES[command[0].upper()] * STEP_S // 2


COMPARE = {b"KEYS": any_order, **dict.fromkeys(TIMES, close_in_time), **{k: v for module in MODULES.values() for k, v in module.COMPARE.items()}}


def commands_in_script(command):
    words, found = command[4:], []
    while words:
        found.append(words[1:int(words[0]) + 1])
        words = words[int(words[0]) + 1:]
    return found


def difference(command, redis, ours, earlier, queued=()):
    """Returns None, or the command and the two replies that differ. For EXEC, `queued` lists the commands of the transaction."""
    inner = commands_in_script(command) if command[1:2] == [SCRIPT] else queued
    if inner and redis[:1] == b"*" and header(redis) == header(ours):
        each = zip(inner, elements(redis), elements(ours), strict=False)  # a nil ends a script's reply early
        return next(filter(None, (difference(*one, earlier) for one in each)), None)
    compare = None if b"-" in (redis[:1], ours[:1]) else COMPARE.get(command[0].upper())
    if redis != ours and not (compare and compare(command, redis, ours, earlier)):
        return command, redis, ours
    earlier.append((command, ours))
    return None
