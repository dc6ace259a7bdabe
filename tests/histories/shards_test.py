"""Checks that writes and STRONG reads are linearizable while slots move and primaries fail.

usage: [DW_SEED=1] [ROUNDS=10] shards_test.py SOURCE_DIR BUILD_DIR

With ROUNDS, it injects every kind of fault that many times.
"""
# test: seconds=20

import os
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from scenes import play
from shard_faults import FAULTS, run_trial
from shard_histories import OK, STRONG_READ, WRITE

SEED = os.environ.get("DW_SEED", "1")


def histories_are_linearizable(processes):
    faults = FAULTS * int(os.environ.get("ROUNDS", "0")) or ("kill-source", "kill-target", "kill-all", "freeze-source")
    print(f"seed {SEED}")
    with open(f"{processes.dir}/steps.log", "w", buffering=1) as steps:
        history = run_trial(processes, SEED, faults, lambda text: print(text, file=steps))

    # The check must notice a last read that returns the register's first value.
    _, _, register, _, invoked, returned, node = history.events[-1]
    first = next(event[3] for event in history.events if event[:3] == (WRITE, OK, register))
    history.events[-1] = STRONG_READ, OK, register, first, invoked, returned, node
    assert history.violation(processes.dir)


play(histories_are_linearizable)
