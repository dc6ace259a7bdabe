"""Tells processes that work from processes that hang, by the time for which their threads run or wait for a CPU."""

import contextlib
from pathlib import Path

IDLE_SHARE = 0.1  # of one CPU; timers and heartbeats go on during a deadlock


def process_tree(pid):
    tree = [pid]
    for parent in tree:
        with contextlib.suppress(OSError):
            for task in Path(f"/proc/{parent}/task").iterdir():
                tree += map(int, (task / "children").read_text().split())
    return tree


def busy_s(task):
    """The time for which a thread has run or has waited for a CPU."""
    ran_ns, waited_ns, _ = (task / "schedstat").read_text().split()
    return (int(ran_ns) + int(waited_ns)) / 1e9


def sample_threads(pid):
    """Returns the busy time of each thread of a process and its descendants."""
    threads = {}
    for process in process_tree(pid):
        with contextlib.suppress(OSError):
            threads.update({task: busy_s(task) for task in Path(f"/proc/{process}/task").iterdir()})
    return threads


def have_worked(before, after, seconds):
    """Compares two results of sample_threads that were taken `seconds` apart."""
    return sum(busy - before.get(task, 0) for task, busy in after.items()) > IDLE_SHARE * seconds
