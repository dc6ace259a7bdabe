"""The RQ producer and worker of trial.py. Usage: rq_jobs.py produce|work"""

import datetime
import sys

import jobs
import redis.backoff
import redis.retry
from redis.sentinel import Sentinel
from rq import Queue, Retry, SimpleWorker, get_current_job  # type: ignore[import]

RETRIES = 3
# Without retries on the connection, a failover ends RQ's scheduler, and delayed jobs wait until the worker's next maintenance.
queue = Queue(connection=Sentinel(jobs.SENTINELS).master_for(
    jobs.SERVICE, db=jobs.DB, retry=redis.retry.Retry(redis.backoff.ConstantBackoff(0.5), 120),
    retry_on_error=[redis.ConnectionError]))


def perform(job: str) -> None:
    jobs.perform(job, get_current_job().retries_left == RETRIES)


def enqueue(job: str, delay: int) -> None:
    options = {"job_id": job, "retry": Retry(RETRIES, interval=1), "job_timeout": 10}
    if delay:
        queue.enqueue_in(datetime.timedelta(seconds=delay), "rq_jobs.perform", job, **options)
    else:
        queue.enqueue("rq_jobs.perform", job, **options)


if __name__ == "__main__":
    if sys.argv[1] == "produce":
        jobs.produce("rq", enqueue)
    else:
        SimpleWorker([queue], connection=queue.connection).work(with_scheduler=True, logging_level="WARNING")
