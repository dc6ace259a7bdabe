"""Sends the same random commands to Redis and to a node. Apart from times, the replies must be identical byte for byte.

Each seed generates a sequence of string, key and transaction commands from two connections over a few keys, in RESP2 or RESP3, one
at a time or pipelined, some with invalid arguments. Half of the sequences use TTLs and several databases. Two thirds also use the
commands of one module in versus_types/ or of all of them, some inside scripts. The differences that
docs/reference/commands.md documents are left out: empty keys, and values over 64 MiB.

The peer is Redis 7.0 or Valkey. Valkey gets only the modules that name it, because it words some other errors and numbers differently.

The two servers never receive a command at the same moment. Expiry times are therefore far in the past or the future, relative TTLs
are distinct multiples of STEP, and a time in a reply may differ by less than half a STEP. A key that is meant to expire gets a TTL
of one millisecond, and the test waits until it has expired on both servers.

usage: versus.py SOURCE_DIR BUILD_DIR [PEER] [--seed FIRST] [--count SEQUENCES] [--types MODULE,...]
"""
# test:
# test: -- valkey

import argparse
import os
import sys

parser = argparse.ArgumentParser()
parser.add_argument("source")
parser.add_argument("build")
parser.add_argument("peer", nargs="?", default="redis", choices=["redis", "valkey"])
parser.add_argument("--seed", type=int, default=1)
parser.add_argument("--count", type=int, help="the default is 200 for Redis and 80 for Valkey")
parser.add_argument("--types", help="use only these modules of versus_types/, in every sequence")
options = parser.parse_args()
options.count = options.count or (80 if options.peer == "valkey" else 200)
sys.path.insert(0, f"{options.source}/tests/support")
from beside_redis import connect, start_both, valkey_path  # noqa: E402
from nodes import Client, attempt, use_programs  # noqa: E402
from processes import Processes, await_  # noqa: E402
from versus_replies import header, same_scores  # noqa: E402
from versus_sequences import COMPARE, EXCHANGE, Generator, difference, short, show  # noqa: E402


def ask(port, command):
    with Client(port) as client:
        return client.send(command).raw()


def run_out(port, key):
    ask(port, [b"PEXPIRE", key, b"1"])
    await_("the end of a key", lambda: ask(port, [b"EXISTS", key]) == b":0\r\n")


def exchange(ports, key):
    """Replaces the key in database 0 of each server with the other server's DUMP of it."""
    for port, dump in zip(reversed(ports), [ask(port, [b"DUMP", key]) for port in ports], strict=True):
        if dump != b"$-1\r\n":
            reply = ask(port, [b"RESTORE", key, b"0", dump[len(header(dump)) + 2:-2], b"REPLACE"])
            assert reply == b"+OK\r\n", (reply, dump)


def without_nesting(commands, in_transaction, who):
    """Drops MULTI and WATCH inside a transaction. They fail it in Valkey, but not in Redis or dabbawal."""
    for command in commands:
        name = command[0].upper()
        if not in_transaction[who] or name not in (b"MULTI", b"WATCH"):
            yield command
        if name == b"EXEC" or (name in (b"MULTI", b"DISCARD") and len(command) == 1):
            in_transaction[who] = name == b"MULTI"


def run(seed, ports, scripts):
    """Returns how many commands both have answered in the same way. Ends the program if they have not."""
    generator = Generator(seed, scripts, options.types, options.peer)
    protocol, sent = generator.r.choice([2, 3]), []
    both = [[connect(port, protocol) for _ in range(2)] for port in ports]
    queued, earlier, in_transaction = [[], []], [], [False, False]
    for who, commands in [(0, [[b"FLUSHALL"]]), *generator.steps()]:
        if who == EXCHANGE:
            sent.append(("(exchanged with DUMP and RESTORE)", commands))
            for key in commands:
                exchange(ports, key)
            continue
        if who is None:
            sent.append(("(runs out)", [commands]))
            for port in ports:
                run_out(port, commands)
            continue
        if options.peer == "valkey":
            commands = list(without_nesting(commands, in_transaction, who))
        for server in both:
            server[who].send(*commands)
        for command in commands:
            sent.append(("AB"[who] + ("" if command is commands[0] else "+"), command))
            redis, ours = (attempt(server[who].raw) or b"(closed)" for server in both)
            name = command[0].upper()
            if redis == ours == b"+QUEUED\r\n":
                queued[who].append(command)
                continue
            found = difference(command, redis, ours, earlier, queued[who] if name == b"EXEC" else ())
            if name == b"EXEC" or (name == b"DISCARD" and redis == b"+OK\r\n"):
                queued[who] = []
            if found:
                print(*(f"{label}\t{show(words)}" for label, words in sent), sep="\n", flush=True)
                sys.exit(f"seed {seed}, RESP{protocol}: in the last of these commands of connections A and B (+: sent with the one before)\n"
                         f"the command   {show(found[0])}\nthe peer says {short(found[1])}\ndabbawal says {short(found[2])}")
    for connection in (*both[0], *both[1]):
        connection.close()
    return len(sent)


if options.peer == "valkey":
    COMPARE[b"ZRANGE"] = same_scores
use_programs(options.build)
with Processes("versus") as processes:
    ports = start_both(processes, path=valkey_path() if options.peer == "valkey" else None)
    has_lua = os.environ.get("DW_LUA") != "OFF"  # asking the node would skip the scripts if EVAL were broken
    total = sum(run(seed, ports, has_lua) for seed in range(options.seed, options.seed + options.count))
    print(f"{total} commands in {options.count} sequences: the same replies")
