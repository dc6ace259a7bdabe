"""The watchdog ends a test that is quiet for too long, and no other. It watches a real process, with a simulated clock and CPU time.

usage: watchdog_test.py
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path
from types import SimpleNamespace

os.environ.pop("DW_DEADLOCK_SECONDS", None)
import watchdog  # noqa: E402

STEP_S = 5
SUBJECT = """import os, sys, threading
for statement in sys.stdin:
    exec(statement)
    os.write(2, b"done\\n")"""
# The first sample is at 5 s, and the limit must be exceeded.
DEADLOCK, TIME_LIMIT = (100, "deadlock: no progress for 90 s"), (205, "time limit exceeded")


def verdict(statement, name="python", is_script=True, is_working=False):
    """A process with this name runs the statement once in each step. Returns when the watchdog ends it, and why."""
    now = 0
    watchdog.time = SimpleNamespace(monotonic=lambda: now)
    watchdog.have_worked = lambda *_: is_working
    with tempfile.TemporaryDirectory() as work, open(f"{work}/log", "w") as log:
        Path(work, name).symlink_to(sys.executable)
        subject = subprocess.Popen([sys.executable, "-c", SUBJECT], executable=f"{work}/{name}",
                                   stdin=subprocess.PIPE, stdout=log, stderr=subprocess.PIPE, text=True)
        try:
            dog = watchdog.Watchdog(subject.pid, SimpleNamespace(is_script=is_script, computes=False, timeout_s=200))
            while not (reason := dog.check()):
                print(statement, file=subject.stdin, flush=True)
                assert subject.stderr.readline() == "done\n"
                now += STEP_S
            return now, reason
        finally:
            subject.kill()
            subject.wait()


assert verdict("pass") == DEADLOCK
assert verdict("pass", is_script=False) == DEADLOCK
assert verdict("pass", is_working=True) == TIME_LIMIT
assert verdict("print('next round', flush=True)") == TIME_LIMIT
assert verdict("threading.Thread(target=threading.Event().wait).start()") == TIME_LIMIT
assert verdict("pass", name="npm ci") == TIME_LIMIT
