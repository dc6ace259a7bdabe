"""Sends the same random sessions to a plain node and through two routers to a sync cluster. Replies, events and data must agree.

The commands are those of versus.py, with blocking calls, scans, runs of writes, cached scripts and subscriptions in between. Meanwhile the test drops
replies, switches over and kills primaries. A mismatch prints the seed and the commands. The seed fixes the commands and the faults,
but not their exact timing.

ALLOWED lists all differences that are accepted, and the last line of the output counts them.

usage: versus_router.py SOURCE_DIR BUILD_DIR [--seed FIRST] [--count SESSIONS] [--faults KIND,...] [--types MODULE,...] [--keep-going]
"""
# test: seconds=60

import argparse
import collections
import hashlib
import os
import random
import sys

parser = argparse.ArgumentParser()
parser.add_argument("source")
parser.add_argument("build")
parser.add_argument("--seed", type=int, default=1)
parser.add_argument("--count", type=int, default=24)
parser.add_argument("--faults", default="drop,switchover,kill", help="the kinds of faults, or none")
parser.add_argument("--types", help="use only these modules of versus_types/, in every session")
parser.add_argument("--keep-going", action="store_true", help="report each session that differs, with its last commands only")
options = parser.parse_args()
sys.path.insert(0, f"{options.source}/tests/support")
from beside_redis import connect  # noqa: E402
from nodes import Node, attempt, use_programs  # noqa: E402
from processes import Processes, await_  # noqa: E402
from versus_faults import Cluster  # noqa: E402
from versus_replies import elements  # noqa: E402
from versus_sequences import COMPARE, DATABASES, EXCHANGE, MODULES, SCRIPT, Generator, difference, short, show  # noqa: E402

ALLOWED = {
    "WAIT": "counts followers, and the plain node has none",
    "watch lost": "a transaction fails, as if a key had changed, if a fault came between its WATCH and its EXEC",
    "overtaken message": "on any node, a message that waits for earlier writes can follow the events of later writes of its pipeline",
}
CHANNELS = [b"news", b"sport", b"\0\r\n"]
BULK_WRITES = [command.split() for command in (b"SET 5", b"SET x NX PXAT 9999999999999", b"SET 6 GET", b"INCR", b"DECRBY 7", b"DEL",
                                               b"HINCRBY f 1", b"HDEL f", b"SADD m", b"SREM m")]
CONTENTS = {b"+string\r\n": lambda key: [[b"GET", key]], b"+zset\r\n": lambda key: [[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"]],
            **{b"+%s\r\n" % name: MODULES[module].contents
               for name, module in ((b"hash", "hashes"), (b"list", "lists"), (b"set", "sets"), (b"stream", "streams"))}}
SCRIPT_SHA = hashlib.sha1(SCRIPT).hexdigest().encode()
PIPELINED_MESSAGE = b"news\r\n$1\r\nx\r\n"  # of versus_types/keyspace.py
NIL = b"*-1\r\n", b"_\r\n"
FAULTS = options.faults.split(",")
HAS_LUA = os.environ.get("DW_LUA") != "OFF"
allowed, injected = collections.Counter(), collections.Counter()


class Mismatch(Exception):
    def __init__(self, what, plain, routed):
        super().__init__(f"{what}\nplain node: {plain}\nrouters:    {routed}")


def allow(name, count=1):
    assert name in ALLOWED
    allowed[name] += count


def follower_counts(_command, plain, routed, _earlier):
    allow("WAIT")
    return plain == b":0\r\n" and routed in (b":1\r\n", b":2\r\n")


COMPARE[b"WAIT"] = follower_counts


def receive(client):
    return attempt(client.raw) or b"(closed, or no reply)"


def text_of(reply):
    return reply[reply.index(b"\r\n") + 2:-2]


class Pair:
    """One client, with a connection to the plain node and one to a router."""

    def __init__(self, name, router, protocol):
        self.name, self.plain, self.routed = name, connect(plain_node.resp, protocol), connect(router.resp, protocol)
        self.queued, self.aborted, self.watching, self.watch_at_risk = [], False, False, False

    def follow_transaction(self, command, reply):
        """Returns the commands that an EXEC has run, and whether a lost WATCH explains its reply."""
        name, queued = command[0].upper(), self.queued
        lost = name == b"EXEC" and reply in NIL and self.watch_at_risk and not self.aborted
        if reply == b"+QUEUED\r\n":
            self.queued.append(command)
        elif name == b"WATCH" and reply == b"+OK\r\n":
            self.watching = True
        elif name == b"MULTI" and reply == b"+OK\r\n":
            self.aborted = False
        elif (name == b"EXEC" and not reply.startswith(b"-ERR")) or (name in (b"DISCARD", b"UNWATCH") and reply == b"+OK\r\n"):
            self.queued, self.watching, self.watch_at_risk = [], False, False
        elif reply[:1] == b"-" and not (name == b"MULTI" and len(command) == 1) and not (name == b"WATCH" and len(command) > 1):
            self.aborted = True
        return queued if name == b"EXEC" and reply[:1] == b"*" else (), lost


class Session:
    def __init__(self, seed):
        self.g, self.r = Generator(seed, HAS_LUA, options.types), random.Random(-seed)
        self.protocol, self.log, self.earlier, self.marks = self.r.choice([2, 3]), [], [], 0
        self.fault = None
        # A and B run the generated commands, and can be inside a transaction. C and D never are. S subscribes.
        self.pairs = [Pair(name, cluster.routers[(seed + i) % 2], self.protocol) for i, name in enumerate("ABCDS")]
        self.c, self.d, self.subscriber = self.pairs[2:]

    def close(self):
        for pair in self.pairs:
            pair.plain.close()
            pair.routed.close()

    # ---- comparing ----

    def note(self, pair, commands):
        self.log += [f"{pair.name}{'+' * (i > 0)}\t{show(command)}" for i, command in enumerate(commands)]

    def run(self, pair, *commands):
        """Sends a pipeline, through the router first, and returns the replies."""
        self.note(pair, commands)
        sent = [[b"EVALSHA", SCRIPT_SHA, *c[2:]] if c[:2] == [b"EVAL", SCRIPT] and self.r.random() < 0.5 else c for c in commands]
        pair.routed.send(*sent)
        replies, inner = [receive(pair.routed) for _ in commands], []
        for i, (command, reply) in enumerate(zip(commands, replies, strict=True)):
            pair.watch_at_risk |= pair.watching and bool(self.fault)
            queued, lost = pair.follow_transaction(command, reply)
            inner.append(queued)
            if lost:
                allow("watch lost")
                sent[i] = [b"DISCARD"]
        pair.plain.send(*sent)
        for i, (command, routed) in enumerate(zip(commands, replies, strict=True)):
            plain, name = receive(pair.plain), command[0].upper()
            if name == b"EXEC" and sent[i] == [b"DISCARD"] and plain == b"+OK\r\n":
                continue
            if not plain == routed == b"+QUEUED\r\n" and (found := difference(command, plain, routed, self.earlier, inner[i])):
                raise Mismatch(f"command {i + 1} of the last {len(commands)}: {show(found[0])}", short(found[1]), short(found[2]))
        return replies

    def events_until_mark(self, subscriber, publisher):
        """Returns what a subscriber has received so far."""
        mark, events = b"mark %d" % self.marks, []
        publisher.call("PUBLISH", "marks", mark)
        while not (event := receive(subscriber)).endswith(mark + b"\r\n"):
            events.append(event)
            if event[:1] == b"(":
                break
        return events

    def compare_events(self):
        self.marks += 1
        plain = self.events_until_mark(self.subscriber.plain, self.d.plain)
        routed = self.events_until_mark(self.subscriber.routed, self.d.routed)
        if plain != routed and sorted(plain) == sorted(routed):
            plain, routed = ([event for event in events if not event.endswith(PIPELINED_MESSAGE)] for events in (plain, routed))
            allow("overtaken message")
        for at in range(max(len(plain), len(routed))):
            if plain[at:at + 1] != routed[at:at + 1]:
                raise Mismatch(f"event {at + 1} since the last comparison", list(map(short, plain[at:at + 3])), list(map(short, routed[at:at + 3])))

    def compare_data(self):
        for database in DATABASES:
            keys = sorted(map(text_of, elements(self.run(self.c, [b"SELECT", database], [b"KEYS", b"*"])[1])))
            types = self.run(self.c, *([b"TYPE", key] for key in keys))
            self.run(self.c, *(command for key, kind in zip(keys, types, strict=True) for command in (*CONTENTS[kind](key), [b"PEXPIRETIME", key])))

    # ---- faults ----

    def maybe_begin_fault(self, commands, share):
        """The random numbers that it uses do not depend on timing."""
        r = random.Random(self.r.random())
        kind = r.choices(["drop", "switchover", "kill"], [30, 3, 1])[0]
        if r.random() < share and kind in FAULTS:
            self.end_fault()
            self.fault = kind
            injected[kind] += 1
            self.log.append(f"({cluster.begin(kind, r, commands)})")

    def end_fault(self):
        cluster.settle()
        for pair in self.pairs:
            pair.watch_at_risk |= pair.watching and bool(self.fault)
        self.compare_events()
        self.fault = None

    def end_step(self):
        """A switchover goes on during the following steps."""
        if self.fault != "switchover" or not cluster.is_busy():
            self.end_fault()

    # ---- steps ----

    def block(self):
        """C waits for a key, and D writes it."""
        key, value = b"awaited", self.g.value()
        prepare, wait, write = self.r.choice([
            ([], [b"BLPOP", b"other", key, b"0"], [b"RPUSH", key, value, b"second"]),
            ([], [b"BLMOVE", key, b"moved", b"LEFT", b"RIGHT", b"1000"], [b"RPUSH", key, value]),
            ([], [b"BZMPOP", b"0", b"1", key, b"MIN", b"COUNT", b"2"], [b"ZADD", key, b"1", value, b"2", b"m1", b"3", b"m2"]),
            ([[b"XADD", key, b"1", b"f", b"old"]], [b"XREAD", b"BLOCK", b"0", b"STREAMS", key, b"$"], [b"XADD", key, b"2", b"f", value]),
            ([[b"XGROUP", b"CREATE", key, b"g", b"$", b"MKSTREAM"]], [b"XREADGROUP", b"GROUP", b"g", b"ann", b"BLOCK", b"0", b"STREAMS", key, b">"],
             [b"XADD", key, b"2", b"f", value]),
        ])
        self.end_fault()
        self.run(self.d, [b"DEL", key], *prepare)
        commands = [wait, [b"EXISTS", key]]
        self.note(self.c, commands)
        for client, node in (self.c.plain, plain_node), (self.c.routed, cluster.primary):
            client.send(*commands)
            await_("the client to block", lambda node=node: "blocked_clients:1\r" in node.call("INFO", "clients"))
        self.maybe_begin_fault(4, 0.8)
        self.run(self.d, write)
        for command in commands:
            plain, routed = receive(self.c.plain), receive(self.c.routed)
            if plain != routed:
                raise Mismatch(show(command), short(plain), short(routed))

    def scan(self):
        """The pages may differ, so it compares all that the scan returns."""
        key, names = b"scanned", [b"scanned %d" % i for i in range(self.r.choice([12, 80]))]
        numbered = [word for name in names for word in (name, b"1")]
        fill, start = self.r.choice([([b"MSET", *numbered], [b"SCAN"]), ([b"HSET", key, *numbered], [b"HSCAN", key]),
                                     ([b"SADD", key, *names], [b"SSCAN", key]), ([b"ZADD", key, *reversed(numbered)], [b"ZSCAN", key])])
        self.run(self.d, fill)
        self.maybe_begin_fault(4 * len(names), 0.8)
        self.note(self.c, [[*start, b"(each cursor)"]])
        found = []
        for client in self.c.plain, self.c.routed:
            cursor, items = None, set()
            while cursor != b"0":
                page = receive(client.send([*start, cursor or b"0", b"MATCH", b"scanned *", b"COUNT", b"7"]))
                if page[:1] != b"*":
                    raise Mismatch(show(start), "a page", page)
                cursor = text_of(elements(page)[0])
                items.update(elements(elements(page)[1]))
            found.append(items)
        if found[0] != found[1]:
            raise Mismatch(f"what only one {show(start)} returns", found[0] - found[1], found[1] - found[0])
        self.run(self.d, [b"DEL", key, *names])

    def bulk(self):
        """The router commits a run of such writes together. Some of them meet a key of another type, or the same key again."""
        keys = [b"bulk %d" % i for i in range(200)]
        for name, *arguments in self.r.sample(BULK_WRITES, 3):
            count = self.r.choice([5, 30, 150])
            self.maybe_begin_fault(count, 0.5)
            self.run(self.c, *([name, key, *arguments] for key in self.r.choices(keys, k=count)))
        self.run(self.c, [b"MGET", *keys], [b"DEL", *keys])

    def subscribe(self, *commands):
        """Each command must have one reply."""
        self.end_fault()
        self.run(self.subscriber, *commands)

    def publish(self):
        kind, channel = self.r.choice([b"", b"P", b"S"]), self.r.choice(CHANNELS)
        self.subscribe([kind + self.r.choice([b"SUBSCRIBE", b"SUBSCRIBE", b"UNSUBSCRIBE"]), channel], [b"PING"])
        self.maybe_begin_fault(6, 0.5)
        self.run(self.c, *([self.r.choice([b"PUBLISH", b"SPUBLISH"]), self.r.choice(CHANNELS), b"message %d.%d" % (len(self.log), i)] for i in range(6)))

    def expire(self, key):
        """A key is deleted in the background, so this waits for its event."""
        self.end_fault()
        if self.run(self.c, [b"PEXPIRE", key, b"1"]) == [b":1\r\n"]:
            for client in self.subscriber.plain, self.subscriber.routed:
                while b"__keyevent@0__:expired" not in (event := receive(client)):
                    if event[:1] == b"(":
                        raise Mismatch("the event for an expired key", "an event", event)

    def play(self):
        self.run(self.c, [b"FLUSHALL"], *[[b"SCRIPT", b"LOAD", SCRIPT]] * HAS_LUA)
        self.run(self.subscriber, [b"SUBSCRIBE", b"marks"], [b"PSUBSCRIBE", b"__keyevent@*"])
        steps = self.g.steps()
        for who, commands in steps:
            if who is None:
                self.expire(commands)
            elif who != EXCHANGE:
                self.maybe_begin_fault(len(commands), 5 / len(steps))
                self.run(self.pairs[who], *commands)
            self.end_step()
            if self.r.random() < 4 / len(steps):
                self.r.choice([self.block, self.scan, self.publish, self.bulk])()
                self.end_step()
        self.end_fault()
        self.compare_data()


def play(seed):
    """Returns whether both sides agreed."""
    session = Session(seed)
    try:
        session.play()
    except Mismatch as mismatch:
        print(*session.log[-12 if options.keep_going else 0:], sep="\n")
        print(f"seed {seed}, RESP{session.protocol}, fault: {session.fault} (+: sent with the command before)\n{mismatch}\n", flush=True)
        cluster.settle()
        return False
    finally:
        session.close()
    return True


use_programs(options.build)
with Processes("versus-router") as processes:
    FLAGS = "--durability=os", "--notify-keyspace-events=EA"
    plain_node, cluster = Node(processes, "plain").start(*FLAGS), Cluster(processes, *FLAGS)
    for server in plain_node, cluster.routers[0]:
        server.call("SET", "upgrade", 1, "EX", 1000)  # events depend on the data format, which the first TTL upgrades
    failed = []
    for seed in range(options.seed, options.seed + options.count):
        if not play(seed):
            failed.append(seed)
            if not options.keep_going:
                break
    print(f"faults: {dict(injected)}; allowed differences: {dict(allowed)}")
    if failed:
        sys.exit(f"the sessions with these seeds differ: {failed}")
