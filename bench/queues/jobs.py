"""What the Python producers and workers of trial.py share. The Ruby and JavaScript programs do the same."""

import os
import time
import traceback
from collections.abc import Callable

SENTINELS = [("127.0.0.1", int(port)) for port in os.environ["TRIAL_SENTINELS"].split(",")]
SERVICE, DB = os.environ["TRIAL_SERVICE"], int(os.environ["TRIAL_DB"])


def log(event: str, job: str) -> None:
    with open(os.environ["TRIAL_LOG"], "a") as f:
        f.write(f"{event} {job}\n")


def perform(job: str, first_attempt: bool) -> None:
    if job.endswith("2") and first_attempt:
        raise RuntimeError("this job fails once")
    log("finished", job)


def produce(library: str, enqueue: Callable[[str, int], object], pause_s: float = 0.05) -> None:
    """`enqueue` gets the job's name and its delay in seconds. A job whose enqueue fails is not sent again."""
    for n in range(int(os.environ["TRIAL_JOBS"])):
        job = f"{library}-job-{n}"
        try:
            enqueue(job, int(n % 10 == 1))
        except Exception:
            traceback.print_exc(limit=0)
            time.sleep(0.2)
        else:
            log("acknowledged", job)
        time.sleep(pause_s)
