"""Helpers that start daemons, connect to them and run the dabbawal command. Each test here takes SOURCE_DIR BUILD_DIR."""

import json
import subprocess
import sys
import urllib.error
import urllib.request

import redis

SOURCE, BUILD = sys.argv[1:3]
sys.path.insert(0, f"{SOURCE}/tests/support")
from processes import HOST, PATIENCE_S, Processes, await_, free_ports  # noqa: E402


def dabbawal(*words, code=0):
    """All that it prints."""
    done = subprocess.run([f"{BUILD}/dabbawal", *map(str, words)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, timeout=PATIENCE_S, check=False)
    assert done.returncode == code, f"dabbawal {words}: exit code {done.returncode}: {done.stdout}"
    return done.stdout


def says(text, *parts):
    for part in parts:
        assert part in text, f"'{part}' is not in: {text}"


def refusal(client, *words):
    try:
        answer = client.execute_command(*words)
    except redis.ResponseError as e:
        return str(e)
    sys.exit(f"{words} is answered {answer}")


class Node:
    def __init__(self, processes, name, ports):
        self.processes, self.name, self.dir = processes, name, f"{processes.dir}/{name}"
        self.listen, self.resp, self.http = ports
        self.process, self.flags = None, ()
        self.redis = self.client()

    def client(self, db=0):
        return redis.Redis(HOST, self.resp, db=db, socket_timeout=PATIENCE_S)

    def start(self, *flags):
        """A primary, unless --primary is among them. Without any: as the last time."""
        self.flags = flags or self.flags
        program = "follower" if "--primary" in self.flags else "primary"
        patience = () if "--peer-timeout" in self.flags else ("--peer-timeout", "60s")
        self.process = self.processes.run(self.name, f"{BUILD}/dabbawal-{program}", "--data", self.dir, "--listen",
                                          self.listen, "--resp", self.resp, "--http", self.http, *patience, *self.flags)
        await_(f"{self.name} answers", self.answers)
        return self

    def answers(self):
        assert self.process.poll() is None, f"{self.name} has ended"
        try:
            return self.redis.ping() and self.page("/healthz")
        except (OSError, redis.ConnectionError):
            return False

    def end(self, kill=False):
        (self.process.kill if kill else self.process.terminate)()
        self.process.wait(PATIENCE_S)
        self.redis.connection_pool.disconnect()

    def status(self):
        return json.loads(self.redis.execute_command("DW.STATUS"))

    def set(self, key, value, **how):
        """Returns the LSN."""
        return int(self.redis.pipeline(transaction=False).set(key, value, **how).execute_command("DW.LSN").execute()[1])

    def await_lsn(self, which, lsn):
        await_(f"{which} {lsn} at {self.name}", lambda: self.status()[which] >= lsn)

    def page(self, path):
        """The status code, a blank, the text."""
        try:
            with urllib.request.urlopen(f"http://{HOST}:{self.http}{path}", timeout=PATIENCE_S) as answer:
                return f"{answer.status} {answer.read().decode()}"
        except urllib.error.HTTPError as e:
            return f"{e.code} {e.read().decode()}"

    def metric(self, name):
        return [float(line.split()[-1]) for line in self.page("/metrics").splitlines() if line.startswith(f"dabbawal_{name}{{")]

    def log(self):
        with open(f"{self.dir}.log") as f:
            return f.read()


def play(*scenes):
    """Each in a folder of its own, with as many nodes as it has arguments."""
    for scene in scenes:
        count = scene.__code__.co_argcount
        ports = free_ports(3 * count)
        with Processes("mistakes") as processes:
            scene(*(Node(processes, f"n{i + 1}", ports[3 * i:3 * i + 3]) for i in range(count)))
        print(scene.__name__.replace("_", " "))
