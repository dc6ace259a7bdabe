"""Sends the same scripts to Redis and to a node, in RESP2 and RESP3, and compares the replies and errors byte for byte.

Each line of scripts.txt is one script. Random patterns compare our pattern matcher with Lua's own, which Redis uses.
usage: scripts_versus.py SOURCE_DIR BUILD_DIR [PATTERNS]
"""
# test: lua

import hashlib
import random
import sys

SOURCE, BUILD = sys.argv[1:3]
PATTERNS = int(sys.argv[3]) if len(sys.argv) > 3 else 1500
sys.path.insert(0, f"{SOURCE}/tests/support")
from beside_redis import connect, start_both  # noqa: E402
from nodes import use_programs  # noqa: E402
from processes import Processes  # noqa: E402

COUNT = "return redis.call('incr', KEYS[1])"
SHA = hashlib.sha1(COUNT.encode()).hexdigest()
COMMANDS = [
    ["SCRIPT", "FLUSH"], ["EVALSHA", SHA, 1, "n"], ["EVALSHA", "short", 0], ["EVAL", COUNT, 1, "n"], ["EVALSHA", SHA.upper(), 1, "n"],
    ["EVALSHA_RO", SHA, 1, "n"], ["SCRIPT", "EXISTS", SHA, "0" * 40, ""], ["SCRIPT", "FLUSH", "ASYNC"], ["SCRIPT", "EXISTS", SHA],
    ["SCRIPT", "LOAD", COUNT], ["SCRIPT", "LOAD", "return +"], ["SCRIPT", "LOAD", ""], ["SCRIPT", "LOAD"], ["SCRIPT", "FLUSH", "x"],
    ["SCRIPT", "KILL"], ["SCRIPT", "nosuch"], ["EVAL", COUNT], ["EVAL", COUNT, -1], ["EVAL", COUNT, 2, "n"], ["EVAL", COUNT, "x"],
    ["EVAL", "\x1bLuaQ\0\1\4\x08\4\x08\0", 0], ["COMMAND", "GETKEYS", "EVAL", COUNT, 2, "a", "b", "c"], ["COMMAND", "GETKEYS", "EVAL", COUNT, 0],
    ["COMMAND", "GETKEYS", "EVAL", COUNT, 5, "a"],
    ["MULTI"], ["SET", "n", 7], ["EVALSHA", SHA, 1, "n"], ["EVAL", "error('x')", 0], ["EVALSHA", "0" * 40, 0],
    ["EVAL", "redis.call('select', 3)", 0], ["EVAL_RO", "return redis.call('get', 'n')", 0], ["GET", "n"], ["EXEC"],
    ["MULTI"], ["EVAL_RO", "return redis.call('get', 'n')", 0], ["GET", "n"], ["EXEC"],
    ["SCRIPT", "FLUSH"], ["MULTI"], ["SCRIPT", "LOAD", COUNT], ["SCRIPT", "LOAD", "+"], ["EVALSHA", SHA, 1, "n"], ["EXEC"],
    ["SELECT", 2], ["EVALSHA", SHA, 1, "n"], ["EVAL_RO", "return redis.call('get', 'n')", 0], ["SELECT", 0],
    ["EVAL", "redis.call('set', 'big', ARGV[1] .. 'y') return redis.call('strlen', 'big')", 0, "x" * 300_000],
    ["EVAL_RO", "return redis.call('get', 'big') .. #ARGV[1]", 0, "x" * 300_000],
    *([verb, f"{line}\n{COUNT}", 1, "n"] for verb in ("EVAL", "EVAL_RO") for line in (
        "#!lua", "#!lua flags=no-writes", "#!lua flags=allow-oom,no-cluster", "#!lua flags=", "#!lua flags=x", "#!lua x", "#!perl")),
    ["EVAL", "#!lua", 0],
]

MATCH = """local s, p, with, n = unpack(ARGV)
local function all() local t = {} for a, b in s:gmatch(p) do t[#t + 1] = {a, b} end return t end
return {{pcall(string.find, s, p)}, {pcall(string.find, s, p, n)}, {pcall(string.find, s, p, n, true)}, {pcall(string.match, s, p, n)},
  {pcall(all)}, {pcall(string.gsub, s, p, with)}, {pcall(string.gsub, s, p, {a = 'A', b = false, [2] = 2, ['1'] = {}}, n)},
  {pcall(string.gsub, s, p, function(a, b) return b end)}}"""
ITEMS = [*"aab..", "%a", "%A", "%d", "%s", "%w", "%p", "%z", "%u", "%x", "%.", "[ab]", "[^a]", "[a-c1]", "[%d-]", "[]a]", "[^%]]", "[a-%]]"]
ODD = [*"()^$[]%-*\0", "()", "%1", "%1", "%2", "%0", "%b()", "%baa", "%b", "%f[%w]", "%f[%z]", "%f"]


def pattern(r):
    def part():
        kind = r.random()
        return r.choice(ODD) if kind < 0.2 else f"({pattern(r)})" if kind < 0.4 else r.choice(ITEMS) + r.choice(["", *"*+-?"])

    return "".join(part() for _ in range(r.randrange(4)))


def commands(r):
    yield from COMMANDS
    with open(f"{SOURCE}/tests/clients/scripts.txt") as f:
        for script in f.read().splitlines():
            for verb in ("EVAL", "EVAL_RO"):
                yield [verb, script, 2, "a", "b", "10", "x\0\r\ny"]
    for _ in range(PATTERNS):
        text = "".join(r.choices("aaaabbB1 ().]-\0é", k=r.randrange(10)))
        yield ["EVAL", MATCH, 0, text, r.choice(["", "", "^"]) + pattern(r) + r.choice(["", "", "$"]),
               r.choice(["", "x", "<%0>", "%1%1", "%2", "%%", "%"]), r.randrange(-12, 12)]


use_programs(BUILD)
with Processes("scripts") as processes:
    ports = start_both(processes)
    different = 0
    for protocol in (2, 3):
        both = [connect(port, protocol) for port in ports]
        for command in commands(random.Random(protocol)):
            for server in both:
                server.send(command)
            redis, ours = (server.raw() for server in both)
            if redis != ours:
                different += 1
                print(f"RESP{protocol} {[str(word)[:200] for word in command]}\n  Redis says    {redis[:600]}\n  dabbawal says {ours[:600]}")
    if different:
        sys.exit(f"{different} replies differ")
