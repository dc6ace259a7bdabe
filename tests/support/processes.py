"""Runs programs for a test in a separate folder, stops them at the end, and prints their logs if the test fails."""

import http.client
import io
import os
import random
import resource
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time

from activity import have_worked, sample_threads

HOST = "127.0.0.1"
PATIENCE_S = 60
BUSY_PATIENCE_S = 300  # on an overloaded machine, a daemon may get only a tenth of a CPU
SAMPLE_S = 5  # longer than a daemon's usual pauses in its work
HELD_PORTS = 512
CRASHES = {signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV}
_held = []


def free_ports(n):
    """Below the range of outgoing connections, and held as ports.c holds its own: nobody else gets them, neither before
    their server listens nor while it is down."""
    return [_hold_port() for _ in range(n)]


def _hold_port():
    while True:
        s = socket.socket()
        try:
            s.bind((HOST, random.randrange(12000, 32000)))
        except OSError:
            s.close()
            continue
        # Set only now, the option lets a server listen there, and the socket is still in the way of a search like this one.
        s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        _held.append(s)
        if len(_held) > HELD_PORTS:
            _held.pop(0).close()
        return s.getsockname()[1]


def _cpu_seconds():
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.thread_time() + children.ru_utime + children.ru_stime


def _may_wait_longer(began):
    """After PATIENCE_S, this watches the script's processes for SAMPLE_S, and returns whether they still work."""
    waited_s = time.monotonic() - began
    if not PATIENCE_S <= waited_s < BUSY_PATIENCE_S:
        return waited_s < PATIENCE_S
    before = sample_threads(os.getpid())
    time.sleep(SAMPLE_S)
    return have_worked(before, sample_threads(os.getpid()), SAMPLE_S)


class PatientReader(io.RawIOBase):
    """Reads from a socket. If its timeout is PATIENCE_S, a read waits as long as await_ does."""

    def __init__(self, connection):
        self.socket = connection

    def readable(self):
        return True

    def has_input(self):
        poll = select.poll()
        poll.register(self.socket, select.POLLIN)
        return bool(poll.poll(0))

    def readinto(self, buffer):
        began = time.monotonic()
        while True:
            try:
                return self.socket.recv_into(buffer)
            except BlockingIOError:
                return None
            except TimeoutError:
                # The reply may have arrived during the sample.
                if self.socket.gettimeout() != PATIENCE_S or not (_may_wait_longer(began) or self.has_input()):
                    raise


def await_(what, condition):
    """A condition that starts a program is polled less often, so that waiting takes about a fifth of a CPU at most."""
    began = time.monotonic()
    while True:
        is_last_try = not _may_wait_longer(began)
        cpu_before = _cpu_seconds()
        if seen := condition():
            return seen
        if is_last_try:
            sys.exit(f"waited in vain: {what}")
        time.sleep(min(max(0.02, 4 * (_cpu_seconds() - cpu_before)), 0.2))


def eventually(what, look, good):
    """Returns the first result of look() that is good. If none is, it prints the last one."""
    last = []

    def once():
        last[:] = [look()]
        try:
            return good(last[0])
        except (LookupError, TypeError):  # the awaited item or field is not there yet, or its object is still null
            return False
    try:
        await_(what, once)
    except SystemExit:
        print(*last)
        raise
    return last[0]


def fetch(port, path, body=None, headers=None, method=None, tls=None):
    """Returns the status code, the headers and the text of an HTTP response. A request with a body is a POST by default."""
    options = {"host": HOST, "port": port, "timeout": PATIENCE_S}
    connection = http.client.HTTPSConnection(**options, context=tls) if tls else http.client.HTTPConnection(**options)
    try:
        connection.request(method or ("GET" if body is None else "POST"), path, body, headers or {})
        response = connection.getresponse()
        return response.status, response.headers, response.read().decode()
    except http.client.HTTPException as error:
        raise ConnectionError(f"incomplete response to {path}") from error
    finally:
        connection.close()


def http_ok(port, path):
    try:
        return fetch(port, path)[0] == 200
    except OSError:
        return False


class Processes:
    def __init__(self, name):
        self.dir, self.running = tempfile.mkdtemp(prefix=f"dw-{name}-"), []
        self.nodes = []  # each Node adds itself

    def __enter__(self):
        return self

    def run(self, name, *command, env=None):
        """`env` adds to this process's environment."""
        with open(f"{self.dir}/{name}.log", "a") as log:
            p = subprocess.Popen([str(c) for c in command], stdout=log, stderr=subprocess.STDOUT, env={**os.environ, **(env or {})})
        self.running.append(p)
        return p

    def __exit__(self, failed, *_):
        daemons = [p for p in self.running if "dabbawal" in os.path.basename(p.args[0])]
        watchdog = os.environ.get("DW_PRINT_STACKS")  # the test runner sets it
        if failed in (SystemExit, TimeoutError, subprocess.TimeoutExpired) and watchdog:
            for p in daemons:
                if p.poll() is None:
                    subprocess.run([*watchdog.split(), str(p.pid)], check=False)
        for p in self.running:
            p.kill()
            p.wait()
        crashed = [f"{signal.strsignal(-p.returncode)}: {' '.join(map(str, p.args))}" for p in daemons if -p.returncode in CRASHES]
        for name in sorted(os.listdir(self.dir)) if failed or crashed else ():
            if name.endswith(".log"):
                with open(f"{self.dir}/{name}", errors="replace") as f:
                    print(f"== {name}", *f.readlines()[-15:], sep="\n")
        if not (watchdog and (failed or crashed)):
            shutil.rmtree(self.dir, ignore_errors=True)
        assert not crashed, f"a program has crashed unnoticed: {crashed}"
