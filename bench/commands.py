#!/usr/bin/python3
"""Runs every command on keys of two sizes, and compares the growth of its cost with the complexity that Redis documents.

For each command it prints the server's CPU time at both sizes, and the longest wait of another client's SET at the larger
one. Writes are not synced. With --peers, Kvrocks runs the same commands.
"""

import argparse
import contextlib
import ctypes
import dataclasses
import multiprocessing
import multiprocessing.sharedctypes
import os
import pathlib
import sys
import time
from collections.abc import Callable

sys.path.insert(0, f"{os.path.dirname(os.path.abspath(__file__))}/../tests/support")
from nodes import Client, Node, Refused
from processes import HOST, Processes, await_, free_ports

# The keys h, s, z, l and x have n elements, and `string` has 100 n bytes. All scores in `lex` are 0. s2 and z2 share half of their
# members with s and z. {e} is an element near the middle and {i} its index. Both differ in each run. "copy:KEY" is a new copy of the key.
# These take constant or logarithmic time in Redis:
CONSTANT = """
strlen string; getrange string 100 199; substr string 100 199; setrange string 100 x; append string x; set t {i}; setex t 999 v
psetex t 999999 v; setnx t v; get t; mget t t; getset t v; getex t; getdel t; mset t v; msetnx t v; incr n; decr n; incrby n 2; decrby n 2
msetex 1 t v ex 999; delifeq t v; pfadd u {e}; pfcount u; pfmerge u2 u
incrbyfloat f 1; setbit string {i} 1; getbit string {i}; bitfield string incrby u8 0 1; bitfield_ro string get u8 0
exists h; touch h; type h; unlink copy:h; rename copy:h t; renamenx copy:h t{i}; move copy:h 1; object encoding h; ttl h; pttl h
expire h 9999{i}; pexpire h 9999999{i}; expireat h 9999{i}00000; pexpireat h 9999{i}00000000; expiretime h; pexpiretime h; persist h
expire string 9999{i}; persist string; scan 0; randomkey; keys h
hset h {e} {i}; hmset h {e} v; hsetnx h {e} v; hget h {e}; hmget h {e}; hstrlen h {e}; hincrby h n 1; hincrbyfloat h f 1; hlen h
hexists h {e}; hscan h 0; hrandfield h; hdel h {e}
sismember s {e}; smismember s {e}; scard s; sscan s 0; srandmember s; smove s moved {e}; sadd s {e}; srem s {e}; spop s
zscore z {e}; zmscore z {e}; zcard z; zrank z {e}; zrevrank z {e}; zcount z 100 {i}; zlexcount lex - [{e}; zrange z {i} {i}
zrevrange z {i} {i}; zrangebyscore z {i} {i}; zrevrangebyscore z {i} {i}; zrangebylex lex [{e} [{e}; zrevrangebylex lex [{e} [{e}
zscan z 0; zrandmember z; zadd z 0.{i} new{i}; zincrby z 1 {e}; zrem z {e}; zpopmin z; zpopmax z; zmpop 1 z min; bzpopmin z 1
bzpopmax z 1; bzmpop 1 1 z min
geoadd z 1 1 {e}; geopos z {e}; geohash z {e}; geodist z {e} {e}; geosearch z fromlonlat 9 9 byradius 1 km; georadius z 9 9 1 km
geosearchstore t z fromlonlat 9 9 bybox 1 1 km; georadius_ro z 9 9 1 km; georadiusbymember z {e} 1 m count 1 any
georadiusbymember_ro z {e} 1 m count 1 any
lpush l v; rpush l v; lpushx l v; rpushx l v; llen l; lpop l; rpop l; lmove l l left right; rpoplpush l l; lmpop 1 l left; blpop l 1
brpop l 1; blmove l l left right 1; brpoplpush l l 1; blmpop 1 1 l left
xadd x * f v; xlen x; xrange x {i} + count 1; xrevrange x {i} - count 1; xread count 1 streams x {i}; xgroup createconsumer x g {e}
xreadgroup group g c count 1 streams x >; xpending x g - + 1; xclaim x g c 0 1-1; xautoclaim x g c 0 0 count 1; xack x g {i}-1
xinfo stream x; xdel x {i}-1; xsetid x 9999999{i}00000-1
"""
# These take time in proportion to the key, or a little more:
LINEAR = """
get string; bitcount string; bitpos string 1; bitop not t string; del copy:h; copy h t replace; dump h; sort l alpha store t; sort_ro l alpha
hgetall h; hkeys h; hvals h; smembers s; sinter s s2; sintercard 2 s s2; sunion s s2; sdiff s s2; sinterstore t s s2; sunionstore t s s2
sdiffstore t s s2; spop copy:s {i}; zrange z 0 -1; zrangestore t z 0 -1; zremrangebyrank copy:z 0 {i}; zremrangebyscore copy:z 0 {i}
zremrangebylex copy:lex - [{e}; zunion 2 z z2; zunionstore t 2 z z2; zinter 2 z z2; zinterstore t 2 z z2; zintercard 2 z z2; zdiff 2 z z2
zdiffstore t 2 z z2; zpopmin copy:z {i}; lindex l {i}; lset l {i} v; lrange l 0 -1; lpos l {e}; ltrim copy:l {i} -1; lpop copy:l {i}
linsert copy:l before {e} v; lrem copy:l 1 {e}; xrange x - +; xtrim copy:x maxlen {i}
"""
NOT_MEASURED = {"lcs": "it is quadratic by definition", "restore": "its argument is as large as the key", "wait": "it has no key"}
GROUPS = {"string", "bitmap", "generic", "hash", "set", "sorted-set", "list", "stream", "geo", "hyperloglog"}
RUNS = {True: 40, False: 1}  # in one measurement, by whether the cost is constant


def name(index: int) -> str:
    return f"e{index:08}"


# For each key: the commands that add the elements with these indexes. The second argument is half of the final size.
FILLERS: dict[str, Callable[[range, int], list[tuple[object, ...]]]] = {
    "h": lambda part, _: [("HSET", "h", *(word for i in part for word in (name(i), "value")))],
    "l": lambda part, _: [("RPUSH", "l", *map(name, part))],
    "s": lambda part, _: [("SADD", "s", *map(name, part))],
    "s2": lambda part, half: [("SADD", "s2", *(name(i + half) for i in part))],
    "z": lambda part, _: [("ZADD", "z", *(word for i in part for word in (i, name(i))))],
    "z2": lambda part, half: [("ZADD", "z2", *(word for i in part for word in (i + half, name(i + half))))],
    "lex": lambda part, _: [("ZADD", "lex", *(word for i in part for word in (0, name(i))))],
    "x": lambda part, _: [("XADD", "x", f"{i + 1}-1", "f", name(i)) for i in part],
}


@dataclasses.dataclass
class Result:
    cpu_ms: float
    elapsed_ms: float
    other_waited_ms: float


class Server:
    """A server, and a process that measures the waits of another writer."""

    def __init__(self, port: int, pid: int) -> None:
        self.client, self.pid, self.longest_wait = Client(port, timeout_s=600), pid, multiprocessing.sharedctypes.RawValue(ctypes.c_double)
        self.probe = multiprocessing.Process(target=self.write_often, args=(port,), daemon=True)

    def write_often(self, port: int) -> None:
        client = Client(port, timeout_s=600)
        while True:
            began = time.monotonic()
            client.ask("SET", "other", 1)
            self.longest_wait.value = max(self.longest_wait.value, time.monotonic() - began)
            time.sleep(0.005)

    def cpu_s(self) -> float:
        return time.clock_gettime(~self.pid << 3 | 2)  # what clock_getcpuclockid returns on Linux

    def await_quiet(self) -> None:
        """Waits for the cleanup and the compactions that earlier commands have caused."""
        for _ in range(300):
            before = self.cpu_s()
            time.sleep(0.05)
            if self.cpu_s() - before < 0.006:
                return

    def fill(self, n: int, keys: set[str]) -> None:
        self.client.call("FLUSHALL")
        for key in sorted(keys & set(FILLERS)):
            for first in range(0, n, 1000):
                self.client.pipeline(*FILLERS[key](range(first, first + 1000), n // 2))
        self.client.pipeline(*[("SET", "string", bytes(100 * n))] * ("string" in keys), ("XGROUP", "CREATE", "x", "g", 0, "MKSTREAM"))

    def prepare(self, template: str, index: int) -> list[str]:
        words = template.format(i=index, e=name(index)).split()
        for place, word in enumerate(words):
            if word.startswith("copy:"):
                words[place] = f"copy{index}"
                self.client.call("COPY", word.removeprefix("copy:"), words[place], "REPLACE")
        return words

    def measure(self, template: str, n: int, runs: int) -> Result:
        commands = [self.prepare(template, n // 2 + run) for run in range(runs)]
        self.await_quiet()
        self.longest_wait.value, cpu, began = 0, self.cpu_s(), time.monotonic()
        for words in commands:
            self.client.call(*words)
        elapsed, cpu = time.monotonic() - began, self.cpu_s() - cpu
        time.sleep(0.02)  # the other writer's wait may end after the reply
        return Result(1000 * cpu / len(commands), 1000 * elapsed / len(commands), 1000 * self.longest_wait.value)

    def walk(self, cases: dict[str, bool], n: int) -> dict[str, Result]:
        """A command that the server lacks has no result."""
        results = {}
        self.fill(n, {word.removeprefix("copy:") for template in cases for word in template.split()})
        for template, is_constant in cases.items():
            with contextlib.suppress(Refused):
                results[template] = self.measure(template, n, 1 if "copy:" in template else RUNS[is_constant])
        return results


def cases_of(text: str, is_constant: bool) -> dict[str, bool]:
    return {case.strip(): is_constant for case in text.replace("\n", ";").split(";") if case.strip()}


def check_complete(client: Client, cases: dict[str, bool]) -> None:
    docs = client.call("COMMAND", "DOCS")
    names = {command for command, doc in zip(docs[::2], docs[1::2], strict=True) if doc[doc.index("group") + 1] in GROUPS}
    if missing := names - {case.split()[0] for case in cases} - set(NOT_MEASURED):
        sys.exit(f"commands.py: these commands have no case: {sorted(missing)}")


def start_kvrocks(processes: Processes, directory: str) -> Server:
    port, = free_ports(1)
    settings = pathlib.Path(processes.dir, "kvrocks.conf")
    settings.write_text(f"bind {HOST}\nport {port}\ndir {processes.dir}/kvrocks\nlog-dir stdout\n")
    process = processes.run("kvrocks", f"{directory}/kvrocks", "-c", settings)
    await_("Kvrocks", lambda: f":{port:04X} 00000000:0000 0A" in pathlib.Path("/proc/net/tcp").read_text())
    return Server(port, process.pid)


def report(cases: dict[str, bool], sizes: list[int], small: dict[str, Result], large: dict[str, Result], peer: dict[str, Result]) -> None:
    print(f"{'command':42} {'Redis':>8} {f'CPU ms at {sizes[0]}':>16} {f'at {sizes[1]}':>10} {'growth':>7} {'SET waited':>10} {'elapsed':>8} {'Kvrocks':>8}")
    for template, is_constant in cases.items():
        if template not in small or template not in large:
            print(f"{template:42} was refused; it depends on a command that --only has left out")
            continue
        before, after = small[template], large[template]
        growth = after.cpu_ms / before.cpu_ms
        notes = [" grows too fast"] * (growth > 3 * (1 if is_constant else sizes[1] / sizes[0])) + [" stalls"] * (after.other_waited_ms > 50)
        print(f"{template:42} {'constant' if is_constant else 'linear':>8} {before.cpu_ms:16.3f} {after.cpu_ms:10.3f} {growth:7.1f} "
              f"{after.other_waited_ms:10.0f} {after.elapsed_ms:8.2f} {peer[template].elapsed_ms if template in peer else float('nan'):8.2f}{','.join(notes)}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", help="the directory with dabbawal-primary")
    parser.add_argument("--sizes", type=int, nargs=2, default=[10_000, 100_000], help="elements in each key; multiples of 1,000")
    parser.add_argument("--only", nargs="+", metavar="COMMAND", help="measure only these commands")
    parser.add_argument("--peers", metavar="DIR", help="the directory with kvrocks")
    options = parser.parse_args()
    every_case = cases_of(LINEAR, False) | cases_of(CONSTANT, True)
    cases = {case: value for case, value in every_case.items() if not options.only or case.split()[0] in options.only}
    with Processes("commands") as processes:
        node = Node(processes, "dabbawal", programs=options.programs).start("--durability", "os")
        ours = Server(node.resp, node.process.pid)
        check_complete(ours.client, every_case)
        ours.probe.start()
        small, large = (ours.walk(cases, n) for n in options.sizes)
        ours.probe.kill()
        node.kill()
        peer = start_kvrocks(processes, options.peers).walk(cases, options.sizes[1]) if options.peers else {}
    report(cases, options.sizes, small, large, peer)


if __name__ == "__main__":
    main()
