"""Runs the tests of one or more builds in one queue, and records the result and the CPU and wall time of each. tests/run.sh calls it.

usage: run.py [--tier quick|rest|all] [--match REGEX] [--list] [--results FILE] VARIANT...
"""

import argparse
import os
import resource
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

from catalog import load_tests
from job import Job
from tiers import is_quick

CPUS = len(os.sched_getaffinity(0))
MAX_TIMED = 3 * CPUS
MIN_DESCRIPTORS, DESCRIPTORS = 1024, 8192  # shells often allow only 1024, and a script holds up to 512 ports
MAX_TMPDIR_BYTES, MIN_FREE_MIB = 100, 256
# When the runner has gone, this script ends the process groups in the last line that it has read. It sends SIGTERM, which the
# Check library passes on to the running case.
END_ORPHANS = "while read -r line; do groups=$line; done; kill -s CONT -- $groups; kill -s TERM -- $groups"
TICK_S = 0.04
SETTLE_S = 0.3  # how long a new test needs to show its load


def runnable_threads():
    """Counts those of the whole machine, except this one."""
    return int(Path("/proc/loadavg").read_text().split()[3].split("/")[0]) - 1


def idle_seconds():
    """Returns how long the CPUs of this process have been idle, in total."""
    own = {f"cpu{number}" for number in os.sched_getaffinity(0)}
    rows = (line.split() for line in Path("/proc/stat").read_text().splitlines())
    return sum(int(row[4]) + int(row[5]) for row in rows if row[0] in own) / os.sysconf("SC_CLK_TCK")


def other_load():
    """Returns how many threads of other programs compute all the time."""
    counts = []
    for _ in range(5):
        time.sleep(TICK_S)
        counts.append(runnable_threads())
    return min(counts)


def interleave(tests):
    """Spreads the tests of each build evenly over the run. Those of the release build mostly wait, and those with a sanitizer mostly
    compute, so only a mixture keeps the CPUs busy."""
    place = {}
    for variant in {test.variant for test in tests}:
        own = [test for test in tests if test.variant == variant]
        place.update({test: number / len(own) for number, test in enumerate(own)})
    return sorted(tests, key=place.get)


class Queue:
    """Tests with timers misfire when they wait for a CPU. So a further one starts only while the running ones have fewer runnable threads
    than there are CPUs, or leave half a CPU idle, as threads that wake up together do. Beside other programs that
    compute, it allows up to twice as many threads, because Linux shares the CPUs by thread.
    Tests that only compute take the rest of the CPU time, at the lowest priority. If other programs leave none, they run like the others."""

    def __init__(self, tests, full_stacks):
        self.other_load = other_load()
        for test in tests:
            test.is_background = test.computes and self.other_load < CPUS
        self.waiting = sorted(interleave(tests), key=lambda test: -test.cost)
        self.running = []
        self.full_stacks = full_stacks
        self.demand = 0.0  # the moving average of the tests' runnable threads, without those of low priority
        self.idle_cpus = 0.0  # a moving average too
        self.last_idle = time.monotonic(), idle_seconds()

    def measure_demand(self):
        runnable = runnable_threads() - self.other_load - sum(job.test.is_background for job in self.running)
        self.demand += (max(runnable, 0) - self.demand) * TICK_S / SETTLE_S
        (then, idle_then), self.last_idle = self.last_idle, (time.monotonic(), idle_seconds())
        now, idle_now = self.last_idle
        self.idle_cpus += ((idle_now - idle_then) / (now - then) - self.idle_cpus) * TICK_S / SETTLE_S

    def has_room(self, in_background):
        running = [job for job in self.running if job.test.is_background == in_background]
        if len(running) < CPUS or in_background:
            return len(running) < CPUS
        has_spare_cpu = self.demand < CPUS + min(self.other_load, CPUS) or self.idle_cpus > 0.5
        return len(running) < MAX_TIMED and has_spare_cpu and time.monotonic() > running[-1].began + SETTLE_S

    def is_ready(self, test):
        if any(test.locks & job.test.locks for job in self.running):
            return False
        return not test.needs or not any(test.needs & other.provides for other in self.waiting + [job.test for job in self.running])

    def start_next(self):
        for in_background in (False, True):
            waiting = [test for test in self.waiting if test.is_background == in_background]
            while self.has_room(in_background) and (test := next(filter(self.is_ready, waiting), None)):
                waiting.remove(test)
                self.waiting.remove(test)
                self.running.append(Job(test, self.full_stacks))

    def __iter__(self):
        """Yields each job when it has ended."""
        guard = subprocess.Popen(["sh", "-c", END_ORPHANS], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                                 text=True, start_new_session=True)
        try:
            while self.waiting or self.running:
                self.start_next()
                print(*(-job.process.pid for job in self.running), file=guard.stdin, flush=True)
                time.sleep(TICK_S)
                self.measure_demand()
                for job in [job for job in self.running if job.poll()]:
                    self.running.remove(job)
                    yield job
        finally:
            for job in self.running:
                job.kill()
            guard.kill()
            guard.wait()


def select(arguments):
    tests = [test for variant in arguments.variants for test in load_tests(variant, arguments.match)]
    if arguments.tier == "all":
        return tests
    quick = arguments.variants[0]  # the quick tier runs in the first build only
    return [test for test in tests if (test.variant == quick and is_quick(test.name)) == (arguments.tier == "quick")]


def prepare_machine():
    """Refuses a machine on which tests would fail for reasons that their output does not show."""
    directory = os.environ.get("TMPDIR") or "/tmp"
    if len(os.fsencode(directory)) > MAX_TMPDIR_BYTES or " " in directory:
        sys.exit(f"TMPDIR must have at most {MAX_TMPDIR_BYTES} bytes and no space: {directory}")
    if not os.path.isdir(directory) or shutil.disk_usage(directory).free < MIN_FREE_MIB << 20:
        sys.exit(f"The tests need a directory {directory} with {MIN_FREE_MIB} MiB of free space. TMPDIR selects another one.")
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard < MIN_DESCRIPTORS:
        sys.exit(f"The tests need {MIN_DESCRIPTORS} file descriptors, but the hard limit (ulimit -Hn) is {hard}.")
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(DESCRIPTORS, hard)), hard))


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--tier", choices=("quick", "rest", "all"), default="all")
    parser.add_argument("--match")
    parser.add_argument("--list", action="store_true")
    parser.add_argument("--results", default=os.devnull)
    parser.add_argument("variants", nargs="+")
    arguments = parser.parse_args()
    tests = select(arguments)
    if arguments.list:
        print(*(test.title for test in tests), sep="\n", end="\n" if tests else "")
        return
    prepare_machine()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with open(arguments.results, "a", buffering=1) as results:
        for number, job in enumerate(Queue(tests, full_stacks=bool(arguments.match)), 1):
            verdict = f"FAILED ({job.failure})" if job.failure else "ok (unchanged since it passed)" if job.is_cached else "ok"
            print(f"{number:4}/{len(tests)} {job.wall_s:6.1f} s, CPU {job.cpu_s:6.1f} s  {job.test.title}: {verdict}", flush=True)
            if job.failure:
                print(job.output_tail(), flush=True)
            print(f"time {job.cpu_s:.1f} {job.wall_s:.1f} {job.test.title}", *job.counts(), sep="\n", file=results)


main()
