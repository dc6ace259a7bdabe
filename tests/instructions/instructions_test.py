"""Counts the server's instructions for each main operation with callgrind, and compares them with baseline.txt.

usage: instructions_test.py SOURCE_DIR BUILD_DIR [--update] [--keep=DIR]

--update writes the counts to baseline.txt. --keep copies each operation's profile to DIR, for callgrind_annotate.
"""
# test: seconds=40

import itertools
import pathlib
import platform
import re
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, attempt, run
from processes import HOST, Processes, await_, free_ports
from scenes import BUILD, SOURCE, has_lua, skip

BASELINE = pathlib.Path(SOURCE, "tests/instructions/baseline.txt")
ALLOWED_RISE = 0.05
KEYS = 256
PIPELINE = 32  # the event loop hands this many writes to the log leader at once, so each pipeline is one group commit
# Timers, background jobs and split groups only add instructions, so the lowest round counts. A busy machine needs
# more rounds to produce one without them.
MIN_ROUNDS, MAX_ROUNDS = 8, 100
VALUE = "v" * 50 + "".join(chr(33 + n * n % 89) for n in range(50))

# After the first write that reads, the engine tracks all writes, and links add to that. So the order matters.
OPERATIONS = {
    "set": lambda n: ("SET", f"key:{n % KEYS:012}", VALUE),
    "get": lambda n: ("GET", f"key:{n % KEYS:012}"),
    "mget-10": lambda n: ("MGET", *(f"key:{(n + i) % KEYS:012}" for i in range(10))),
    "set-ex": lambda n: ("SET", f"session:{n % KEYS:08}", VALUE, "EX", 86400),
    "incr": lambda n: ("INCR", f"counter:{n % KEYS:08}"),
    "hset": lambda n: ("HSET", f"hash:{n % PIPELINE}", f"field:{n % KEYS:06}", n + 10**6),
    "hget": lambda n: ("HGET", f"hash:{n % PIPELINE}", f"field:{n % KEYS:06}"),
    "lpush": lambda n: ("LPUSH", f"list:{n % PIPELINE}", VALUE),
    "zadd": lambda n: ("ZADD", f"board:{n % PIPELINE}", n * 7919 % 10007, f"member:{n % KEYS:06}"),
    "xadd-capped": lambda n: ("XADD", f"stream:{n % PIPELINE}", "MAXLEN", 4, f"{n + 10**6}-0", "field", VALUE),
    "eval": lambda n: ("EVAL", "return redis.call('INCR', KEYS[1])", 1, f"counter:{n % KEYS:08}"),
    "linked-set": lambda n: ("SET", f"linked:{n % KEYS:09}", VALUE),
}


class CountedNode(Node):
    def command(self, *flags):
        """Each ECHO ends a profile and begins the next."""
        return ["valgrind", "--quiet", "--tool=callgrind", "--dump-before=cmd_echo", f"--callgrind-out-file={self.dir}.profile",
                *super().command(*flags)]

    def await_idle(self):
        """A thread that is still awake would take the first writes of a pipeline as a group of their own."""
        def is_idle():
            threads = pathlib.Path(f"/proc/{self.process.pid}/task").glob("*/stat")
            return all(") S " in (attempt(thread.read_text) or "") for thread in threads)

        await_("all threads to sleep", is_idle)


def is_reference_build():
    settings = pathlib.Path(BUILD, "CMakeCache.txt").read_text()
    compiler = re.search(r"^CMAKE_C_COMPILER:\w+=(.*)", settings, re.M)[1]
    has_default_flags = all(f"\n{name}:STRING=\n" in settings for name in ("CMAKE_BUILD_TYPE", "CMAKE_C_FLAGS"))
    return platform.machine() == "x86_64" and has_default_flags and "gcc" in compiler and run(compiler, "-dumpfullversion").startswith("16.")


def link_without_source(client):
    client.call("DW.MERGE", "NAME", "here")
    client.call("DW.LINK", "ADD", "there", f"{HOST}:{free_ports(1)[0]}", "PREFIX", "linked:")


def has_risen(count, baseline_count):
    return baseline_count is not None and count > baseline_count * (1 + ALLOWED_RISE)


def count_all(node, baseline):
    """Returns each operation's instructions and profile."""
    profiles = (pathlib.Path(f"{node.dir}.profile.{number}") for number in itertools.count(1))

    def end_profile():
        client.call("ECHO", "")
        profile = next(profiles)
        return int(re.search(r"^totals: (\d+)", profile.read_text(), re.M)[1]) // KEYS, profile

    def run_round(command, first):
        for begin in range(first, first + KEYS, PIPELINE):
            node.await_idle()
            assert None not in client.pipeline(*map(command, range(begin, begin + PIPELINE)))
        return end_profile()

    counts = {}
    with node.connect() as client:
        for name, command in OPERATIONS.items():
            if name == "linked-set":
                link_without_source(client)
            run_round(command, 0)  # creates the keys
            rounds = []
            while len(rounds) < MIN_ROUNDS or (len(rounds) < MAX_ROUNDS and has_risen(min(rounds)[0], baseline.get(name))):
                rounds.append(run_round(command, (len(rounds) + 1) * KEYS))
            counts[name] = min(rounds)
    return counts


def compare(counts, baseline):
    for name, count in counts.items():
        print(f"{name:12} {count:7} {count / baseline[name] - 1:+7.1%}")
    risen = [name for name, count in counts.items() if has_risen(count, baseline[name])]
    assert not risen, f"the instructions of {risen} have risen by more than {ALLOWED_RISE:.0%}; see bench/README.md"


def main():
    if not shutil.which("valgrind") or not is_reference_build():
        return skip("the baseline needs valgrind, and the release build of GCC 16 for x86-64")
    if not has_lua():
        return None
    updates = "--update" in sys.argv
    baseline = {} if updates else {name: int(count) for name, count in map(str.split, BASELINE.read_text().splitlines())}
    with Processes("instructions") as processes:
        results = count_all(CountedNode(processes, "node").start("--durability", "os"), baseline)
        for directory in (word.removeprefix("--keep=") for word in sys.argv[3:] if word.startswith("--keep=")):
            for name, (_, profile) in results.items():
                shutil.copy(profile, f"{directory}/{name}.callgrind")
    counts = {name: count for name, (count, _) in results.items()}
    if updates:
        BASELINE.write_text("".join(f"{name} {count}\n" for name, count in counts.items()))
    return compare(counts, baseline or counts)


main()
