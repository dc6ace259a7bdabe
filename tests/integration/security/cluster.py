"""Helpers that run daemons and the CLI for the tests in this folder. Each test takes SOURCE_DIR BUILD_DIR [TEST...]."""

import json
import os
import pathlib
import subprocess
import sys

SOURCE, BUILD = (os.path.abspath(p) for p in sys.argv[1:3])
sys.path.insert(0, f"{SOURCE}/tests/support")
from processes import HOST, PATIENCE_S, Processes, await_, free_ports  # noqa: E402, F401

PASSWORD = "open sesame, please"
ROOT = {"DABBAWAL_USER": "root", "DABBAWAL_PASSWORD": PASSWORD}
os.environ["PATH"] = f"{BUILD}:{os.environ['PATH']}"


def run(*command, code=0, stdin=None, env=None):
    """What it prints. code None: any."""
    p = subprocess.run([str(c) for c in command], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, input=stdin,
                       timeout=PATIENCE_S, env={**os.environ, **(env or {})}, check=False)
    assert code is None or p.returncode == code, (command, p.returncode, p.stdout)
    return p.stdout


class Node:
    """Its data directory has its name, in the current one."""

    def __init__(self, processes, name, follows=None):
        self.processes, self.name, self.follows, self.process = processes, name, follows, None
        self.listen, self.resp, self.http = free_ports(3)

    def command(self, *flags, beyond=()):
        ports = {"listen": self.listen, "resp": self.resp, "http": self.http}
        role = ["dabbawal-follower", f"--primary={self.follows.listen}"] if self.follows else ["dabbawal-primary"]
        return [*role, f"--data={self.name}", *flags,
                *(f"--{o}={'0.0.0.0' if o in beyond else HOST}:{port}" for o, port in ports.items())]

    def log(self):
        return pathlib.Path(f"{self.name}.log").read_text()

    def start(self, *flags, beyond=()):
        self.process = self.processes.run(self.name, *self.command(*flags, beyond=beyond))
        await_(f"{self.name} to be ready", lambda: f" pid={self.process.pid} " in self.log() or self.process.poll() is not None)
        assert self.process.poll() is None, self.log()
        return self

    def stop(self):
        self.process.terminate()
        assert self.process.wait(PATIENCE_S) == 0

    def status(self):
        if os.path.exists(f"{self.name}/admin.sock"):
            return json.loads(run("dabbawal", "status", f"./{self.name}", "--json"))
        login = ["--user", "root", "--pass", PASSWORD] if "NOAUTH" in self.redis("PING") else []
        return json.loads(self.redis(*login, "DW.STATUS"))

    def add_user(self, name):
        """Whether he was taken. The first one is root."""
        login = [] if name == "root" else ["--user", "root", "--pass", PASSWORD]
        return self.redis(*login, "ACL", "SETUSER", name, "on", f">{PASSWORD}", "+@all", "~*") == "OK"

    def redis(self, *words, stdin=None):
        return run("redis-cli", "--no-auth-warning", "-h", HOST, "-p", self.resp, *words, code=None, stdin=stdin).strip()


def run_tests(*tests):
    for test in tests:
        if sys.argv[3:] and test.__name__ not in sys.argv[3:]:
            continue
        with Processes("security") as processes:
            os.chdir(processes.dir)
            test(processes)
            os.chdir("/")
        print("ok", test.__name__, flush=True)
