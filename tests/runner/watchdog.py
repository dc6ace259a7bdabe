"""Finds tests that hang, and prints the stacks of their processes. As a program: watchdog.py PID prints those of PID and its descendants."""

import contextlib
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "support"))
from activity import busy_s, have_worked, process_tree, sample_threads  # noqa: E402

DEADLOCK_S = float(os.environ.get("DW_DEADLOCK_SECONDS", "60"))
QUIET_S = 1.5 * DEADLOCK_S  # longer than AWAIT and await_ wait, because they can say what they were waiting for
DOWNLOADERS = ("npm", "apt-get")  # they can wait long for a registry, and have their own time limits


def runs_downloader(pid):
    for process in process_tree(pid):
        with contextlib.suppress(OSError):
            if Path(f"/proc/{process}/comm").read_text(errors="replace").startswith(DOWNLOADERS):
                return True
    return False


def output_bytes(pid):
    try:
        return os.stat(f"/proc/{pid}/fd/1").st_size
    except OSError:
        return None


class Watchdog:
    """A test program is deadlocked if, for a minute, its main thread has not run and all other threads have been nearly idle.
    That rule misses a program that polls, and does not suit a script, which sleeps while its children work or wait.
    So any test is also deadlocked if, for QUIET_S, it has been nearly idle, has printed nothing, and has had the same threads in
    each sample."""

    def __init__(self, pid, test):
        self.pid, self.test = pid, test
        self.began = self.checked = self.moved = self.quiet_since = time.monotonic()
        self.main, self.threads, self.printed = {}, {}, 0

    def sample_main_threads(self):
        """Returns the busy time of the test's main threads. Check forks for each case."""
        main = {}
        for pid in process_tree(self.pid):
            with contextlib.suppress(OSError):
                if os.readlink(f"/proc/{pid}/exe") == os.readlink(f"/proc/{self.pid}/exe"):
                    main[pid] = busy_s(Path(f"/proc/{pid}"))
        return main

    def check(self):
        """Returns why the test must be ended, or None."""
        now = time.monotonic()
        if now < self.checked + DEADLOCK_S / 12:
            return None
        main, threads, printed = self.sample_main_threads(), sample_threads(self.pid), output_bytes(self.pid)
        has_worked = have_worked(self.threads, threads, now - self.checked)
        if has_worked or self.test.is_script or not main or main != self.main:
            self.moved = now
        if has_worked or printed != self.printed or threads.keys() != self.threads.keys() or runs_downloader(self.pid):
            self.quiet_since = now
        self.checked, self.main, self.threads, self.printed = now, main, threads, printed
        for since, limit_s in (self.moved, DEADLOCK_S), (self.quiet_since, QUIET_S):
            if now > since + limit_s:
                return f"deadlock: no progress for {limit_s:.0f} s"
        # A test of low priority may have to wait for all others.
        if now > self.began + self.test.timeout_s * (5 if self.test.computes else 1):
            return "time limit exceeded"
        return None


def print_stacks(pid, log):
    if not shutil.which("gdb"):
        print("Install gdb to see the stacks of a test that hangs.", file=log)
        return
    for process in process_tree(pid):
        if process == os.getpid():
            continue
        with contextlib.suppress(OSError, subprocess.TimeoutExpired):
            command = Path(f"/proc/{process}/cmdline").read_text(errors="replace").replace("\0", " ")
            print(f"== The stacks of process {process}: {command[:200]}", file=log, flush=True)
            subprocess.run(["gdb", "--batch", "--nx", "-iex", "set debuginfod enabled off", "-iex", "set print thread-events off",
                            "-p", str(process), "-ex", "thread apply all backtrace 30"],
                           stdin=subprocess.DEVNULL, stdout=log, stderr=log, timeout=60)


if __name__ == "__main__":
    print_stacks(int(sys.argv[1]), sys.stderr)
