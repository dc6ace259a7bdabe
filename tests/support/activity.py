"""Decides whether processes are working or hung. It measures how long their threads run or wait for a CPU."""

import contextlib
import threading
from pathlib import Path

IDLE_SHARE = 0.1  # of one CPU; timers and heartbeats go on during a deadlock


def tasks_of(pid):
    """Returns the /proc directory of each thread. A thread may end at any time, and its files then cannot be read."""
    try:
        return list(Path(f"/proc/{pid}/task").iterdir())
    except OSError:
        return []


def process_tree(pid):
    tree = [pid]
    for parent in tree:
        for task in tasks_of(parent):
            with contextlib.suppress(OSError):
                tree += map(int, (task / "children").read_text().split())
    return tree


def busy_s(task):
    """The time for which a thread has run or has waited for a CPU."""
    ran_ns, waited_ns, _ = (task / "schedstat").read_text().split()
    return (int(ran_ns) + int(waited_ns)) / 1e9


def sample_threads(pid):
    """Returns the busy time of each thread of a process and its descendants, except the calling thread."""
    threads = {}
    for task in (task for process in process_tree(pid) for task in tasks_of(process)):
        if int(task.name) != threading.get_native_id():
            with contextlib.suppress(OSError):
                threads[task] = busy_s(task)
    return threads


def have_worked(before, after, seconds):
    """Returns whether the threads were busy for more than IDLE_SHARE of the `seconds` between two samples."""
    return sum(busy - before.get(task, 0) for task, busy in after.items()) > IDLE_SHARE * seconds
