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


class Watchdog:
    """A test program is deadlocked if, for a minute, its main thread has not run and all other threads have been nearly idle.
    A script sleeps while its children work or wait, so it has only its time limit."""

    def __init__(self, pid, test):
        self.pid, self.test = pid, test
        self.began = self.checked = self.moved = time.monotonic()
        self.main, self.threads = {}, {}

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
        main, threads = self.sample_main_threads(), sample_threads(self.pid)
        if self.test.is_script or not main or main != self.main or have_worked(self.threads, threads, now - self.checked):
            self.moved = now
        self.checked, self.main, self.threads = now, main, threads
        if now > self.moved + DEADLOCK_S:
            return f"deadlock: no progress for {DEADLOCK_S:.0f} s"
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
