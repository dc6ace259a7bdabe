"""The Celery application of trial.py. Run as a program, it is the producer."""

import jobs
from celery import Celery, Task  # type: ignore[import]

app = Celery(broker=";".join(f"sentinel://{host}:{port}/{jobs.DB}" for host, port in jobs.SENTINELS))
app.conf.broker_transport_options = {"master_name": jobs.SERVICE, "visibility_timeout": 10}
app.conf.task_acks_late = True


@app.task(name="perform", bind=True, autoretry_for=(RuntimeError,), default_retry_delay=1)
def perform(task: Task, job: str) -> None:
    jobs.perform(job, task.request.retries == 0)


if __name__ == "__main__":
    jobs.produce("celery", lambda job, delay: perform.apply_async((job,), task_id=job, countdown=delay or None))
