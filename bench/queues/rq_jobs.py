"""The RQ producer and worker of trial.py. Usage: rq_jobs.py produce|work"""

import contextlib
import datetime
import sys
import threading
import time

import jobs
import redis  # type: ignore[import]
from rq import Queue, Retry, SimpleWorker, get_current_job  # type: ignore[import]
from rq.scheduler import RQScheduler  # type: ignore[import]

RETRIES = 3
queue = Queue(connection=redis.Sentinel(jobs.SENTINELS).master_for(jobs.SERVICE, db=jobs.DB))


def perform(job: str) -> None:
    jobs.perform(job, get_current_job().retries_left == RETRIES)


def enqueue(job: str, delay: int) -> None:
    options = {"job_id": job, "retry": Retry(RETRIES, interval=1), "job_timeout": 10}
    if delay:
        queue.enqueue_in(datetime.timedelta(seconds=delay), "rq_jobs.perform", job, **options)
    else:
        queue.enqueue("rq_jobs.perform", job, **options)


def schedule() -> None:
    """Replaces the option with_scheduler, whose process ends at the first connection error. The trial has only one
    scheduler, so an existing lock is that of a worker that has exited."""
    scheduler = RQScheduler([queue], queue.connection)
    while True:
        with contextlib.suppress(redis.RedisError):
            if not scheduler.acquired_locks:
                queue.connection.delete(scheduler.get_locking_key(queue.name))
                scheduler.acquire_locks()
            scheduler.enqueue_scheduled_jobs()
        time.sleep(1)


if __name__ == "__main__":
    if sys.argv[1] == "produce":
        jobs.produce("rq", enqueue, pause_s=0.15)  # the worker runs one job at a time, with about ten commits for each
    else:
        threading.Thread(target=schedule, daemon=True).start()
        SimpleWorker([queue], connection=queue.connection).work(logging_level="WARNING")
