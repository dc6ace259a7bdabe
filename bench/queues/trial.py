#!/usr/bin/python3
"""Runs job queue libraries across kill -9 of the primary, and accounts for every job whose enqueue was acknowledged.

Each library has its own database, one producer and one worker, which is restarted if it exits. Of every ten jobs, one is
delayed and one fails at its first attempt. Producers and workers log to files, so the count does not depend on the server.

  ran     the job finished at least once
  queued  it has not finished, and is still in a queue, a schedule or a list of unfinished jobs
  popped  it is in the log of a surviving node, but a client has removed it without finishing it
  lost    no surviving node has ever had it

The exit code is 1 if a job is lost or, without kills, if one has not run. README.md has the results.
"""

import argparse
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable

HERE = os.path.dirname(os.path.abspath(__file__))
sys.dont_write_bytecode = True
sys.path.insert(0, f"{HERE}/../../tests/support")
from clusters import SERVICE, Cluster, Dabbawal, Redis, connect  # noqa: E402
from processes import Processes  # noqa: E402

PYTHON = sys.executable
COMMANDS = {  # the producer and the worker
    "celery": ([PYTHON, f"{HERE}/celery_jobs.py"],
               [PYTHON, "-m", "celery", "-A", "celery_jobs", "worker", "--concurrency=2", "--hostname=worker@localhost"]),
    "rq": ([PYTHON, f"{HERE}/rq_jobs.py", "produce"], [PYTHON, f"{HERE}/rq_jobs.py", "work"]),
    "sidekiq": (["ruby", f"{HERE}/sidekiq_jobs.rb"], ["sidekiq", "-r", f"{HERE}/sidekiq_jobs.rb", "-c", "4"]),
    "bullmq": (["node", f"{HERE}/bullmq_jobs.js", "produce"], ["node", f"{HERE}/bullmq_jobs.js", "work"]),
}
STALL_S = 0.5
STUCK_S = 120


class Library:
    def __init__(self, name: str, db: int, cluster: Cluster, limit: int, programs: str) -> None:
        self.name, self.db, self.processes, self.restarts = name, db, cluster.processes, 0
        self.log = f"{self.processes.dir}/{name}.events"
        open(self.log, "w").close()
        self.environment = [
            f"TRIAL_SENTINELS={','.join(map(str, cluster.sentinels))}", f"TRIAL_SERVICE={SERVICE}", f"TRIAL_DB={db}",
            f"TRIAL_LOG={self.log}", f"TRIAL_JOBS={limit}", f"PYTHONPATH={HERE}", "PYTHONDONTWRITEBYTECODE=1",
            f"NODE_PATH={programs}/clients/node_modules:{os.environ.get('NODE_PATH', '')}"]
        self.producer, self.worker = self.start(0), self.start(1)

    def start(self, role: int) -> subprocess.Popen[bytes]:
        return self.processes.run(f"{self.name}-{('producer', 'worker')[role]}", "setsid", "env", *self.environment,
                                  *COMMANDS[self.name][role])

    def supervise(self) -> None:
        if self.worker.poll() is not None:
            stop(self.worker)
            self.worker = self.start(1)
            self.restarts += 1

    def jobs_in(self, text: str) -> set[str]:
        return set(re.findall(rf"{self.name}-job-\d+", text))

    def events(self, kind: str) -> list[str]:
        with open(self.log) as f:
            return re.findall(rf"^{kind} (\S+)\n", f.read(), re.MULTILINE)

    def unfinished(self) -> set[str]:
        return set(self.events("acknowledged")) - set(self.events("finished"))

    def stored(self, port: int) -> dict[str, set[str]]:
        """Returns the jobs in each list and sorted set, and in Celery's hash of unacknowledged messages."""
        r, found = connect(port, self.db), {}
        for key in r.scan_iter(count=1000):
            kind = r.type(key)
            elements = (r.lrange(key, 0, -1) if kind == b"list" else r.zrange(key, 0, -1) if kind == b"zset"
                        else r.hvals(key) if key == b"unacked" else [])
            found[key.decode(errors="replace")] = self.jobs_in(b" ".join(elements).decode(errors="replace"))
        return found


def stop(process: subprocess.Popen[bytes]) -> None:
    """Also ends the children of a worker."""
    try:
        os.killpg(process.pid, signal.SIGKILL)
    except ProcessLookupError:
        process.kill()
    process.wait()


def supervise_until(libraries: list[Library], done: Callable[[], bool], seconds: float) -> bool:
    end = time.monotonic() + seconds
    while not done():
        if time.monotonic() > end:
            return False
        for library in libraries:
            library.supervise()
        time.sleep(0.2)
    return True


def await_more(libraries: list[Library], jobs: int) -> None:
    """Waits until each library has enqueued and finished this many more jobs."""
    goals = [(x, kind, len(x.events(kind)) + jobs) for x in libraries for kind in ("acknowledged", "finished")]

    def behind() -> list[str]:
        return [f"{x.name} ({kind})" for x, kind, goal in goals if len(x.events(kind)) < goal]

    if not supervise_until(libraries, lambda: not behind(), STUCK_S):
        sys.exit(f"too little progress in {STUCK_S} s: {', '.join(behind())}")


def kill_primary(cluster: Cluster, cut_off: bool) -> str:
    """Returns the history of the new primary."""
    old = cluster.settled()
    followers = [process for i, process in cluster.running.items() if i != old and cut_off]
    for process in followers:
        process.send_signal(signal.SIGSTOP)
    if cut_off:
        cluster.drop_followers(old)
        time.sleep(STALL_S)
    cluster.running[old].kill()
    cluster.running[old].wait()
    for process in followers:
        process.send_signal(signal.SIGCONT)
    history = cluster.history(cluster.primary())
    cluster.start_node(old)
    return history


def report(libraries: list[Library], port: int, history: str) -> int:
    """Returns the number of lost jobs."""
    total = 0
    print(f"{'library':10}", *(f"{h:>12}" for h in ("acknowledged", "ran", "queued", "popped", "lost", "ran twice", "restarts")))
    for x in libraries:
        acknowledged, finished, missing = x.events("acknowledged"), x.events("finished"), x.unfinished()
        places = {key: jobs & missing for key, jobs in x.stored(port).items() if jobs & missing}
        queued: set[str] = set().union(*places.values())
        popped = (missing - queued) & x.jobs_in(history)
        lost = missing - queued - popped
        counts = (len(acknowledged), len(acknowledged) - len(missing), len(queued), len(popped), len(lost),
                  len(finished) - len(set(finished)), x.restarts)
        print(f"{x.name:10}", *(f"{n:12}" for n in counts), *(f" {len(jobs)} in {key}" for key, jobs in places.items()))
        total += len(lost)
    return total


def run(args: argparse.Namespace, cluster: Cluster, libraries: list[Library]) -> None:
    history = ""
    for _ in range(args.kills):
        await_more(libraries, args.jobs // (args.kills + 1))
        history += kill_primary(cluster, args.cut_off)
    if args.kills:
        await_more(libraries, args.jobs // (args.kills + 1))
    elif not supervise_until(libraries, lambda: all(len(x.events("acknowledged")) == args.jobs for x in libraries), STUCK_S):
        sys.exit("a producer has not enqueued its jobs")
    for x in libraries:
        stop(x.producer)
    drained = supervise_until(libraries, lambda: not any(x.unfinished() for x in libraries), args.drain)
    for x in libraries:
        stop(x.worker)
    primary = cluster.primary()
    if report(libraries, cluster.ports[primary], history + cluster.history(primary)):
        sys.exit("acknowledged jobs were lost")
    if not args.kills and (not drained or any(x.restarts for x in libraries)):
        sys.exit("a job has not run or a worker has exited, although there was no fault")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", choices=("dabbawal", "redis"), default="dabbawal")
    parser.add_argument("--bin", default="build/release", help="where dabbawal's programs are (%(default)s)")
    parser.add_argument("--libraries", nargs="+", choices=COMMANDS, default=list(COMMANDS))
    parser.add_argument("--jobs", type=int, default=400, help="for the slowest library (%(default)s)")
    parser.add_argument("--kills", type=int, default=3, help="with 0, dabbawal runs as a single node (%(default)s)")
    parser.add_argument("--cut-off", action="store_true", help=f"cut the followers off for {STALL_S} s before each kill")
    parser.add_argument("--drain", type=float, default=60, help="seconds to wait for the last jobs (%(default)s)")
    parser.add_argument("--keep", metavar="DIR", help="copy the logs of all programs to this directory")
    args = parser.parse_args()
    programs = os.path.abspath(args.bin)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    with Processes("queues") as processes:
        cluster = Redis(processes) if args.server == "redis" else Dabbawal(processes, 3 if args.kills else 1, programs)
        cluster.settled()
        libraries = [Library(name, db, cluster, 10**9 if args.kills else args.jobs, programs)
                     for db, name in enumerate(args.libraries)]
        try:
            run(args, cluster, libraries)
        finally:
            for x in libraries:
                stop(x.producer)
                stop(x.worker)
            if args.keep:
                shutil.copytree(processes.dir, args.keep, dirs_exist_ok=True,
                                ignore=lambda _, names: [n for n in names if not n.endswith((".log", ".events"))])


if __name__ == "__main__":
    main()
