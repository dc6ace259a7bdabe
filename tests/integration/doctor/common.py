"""Helpers for the tests in this folder. Each test takes SOURCE_DIR BUILD_DIR [SCENE...]."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import threading

SOURCE, BUILD = (os.path.abspath(p) for p in sys.argv[1:3])
sys.path[:0] = [f"{SOURCE}/tests/integration/recovery", f"{SOURCE}/tests/support"]
import nodes  # noqa: E402
from processes import HOST, PATIENCE_S, await_  # noqa: E402

os.environ["PATH"] = f"{BUILD}:{os.environ['PATH']}"


def play(*scenes):
    nodes.play(*(s for s in scenes if not sys.argv[3:] or s.__name__ in sys.argv[3:]))


def tool(*words):
    return subprocess.run(["dabbawal", *map(str, words)], capture_output=True, text=True, timeout=PATIENCE_S, check=False)


def doctor(*words):
    """Its report, and the exit code as "code". The disk of this machine is nothing that a test has made."""
    done = tool("doctor", "--timeout", "20s", *words, "--json")
    report = json.loads(done.stdout)
    if not report["question"] and done.returncode != 1:
        assert done.returncode == {"ok": 0, "warning": 5, "critical": 6}[report["verdict"]["level"]], done
    report["findings"] = [f for f in report["findings"] if f["finding"] != "disk-soon-full"]
    return {**report, "code": done.returncode}


def eventually(what, look, good):
    """The first result of look() that is good."""
    last = []

    def once():
        last[:] = [look()]
        return good(last[0])
    try:
        await_(what, once)
    except SystemExit:
        print(*last)
        raise
    return last[0]


def leave_in_doubt(primary):
    """A write, while the followers are stopped. One that times out in the queue is not logged."""
    def answer():
        hasty = primary.redis.pipeline(transaction=False).execute_command("DW.MODE", "SYNC", 1, "TIMEOUT", 100)
        return str(hasty.set("maybe", 1).execute(raise_on_error=False)[1])
    eventually("a write in doubt", answer, lambda text: "INDOUBT" in text)


def freeze(node):
    node.process.send_signal(signal.SIGSTOP)
    os.waitpid(node.process.pid, os.WUNTRACED)


def start(cluster, *flags):
    """The first is the primary; the ids are 1, 2, ... and the names n1, n2, ..."""
    peers = ",".join(str(n.listen) for n in cluster)
    for i, n in enumerate(cluster):
        n.start("--node-id", i + 1, "--name", f"n{i + 1}", "--peers", peers, *flags, *(("--primary", cluster[0].listen) if i else ()))


@contextlib.contextmanager
def pretender(port, answer):
    """Something else at a port. answer(connection, request) runs for each; the list has all that was received."""
    heard = []

    def serve():
        while True:
            try:
                connection, _ = listener.accept()
            except OSError:
                return
            with connection, contextlib.suppress(OSError):
                heard.append(connection.recv(65536))
                answer(connection, heard[-1])
    with socket.create_server((HOST, port)) as listener:
        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield heard
        listener.shutdown(socket.SHUT_RDWR)
        thread.join(PATIENCE_S)


def with_status(text):
    """An answer for pretender(), as of a node that knows no other command."""
    def answer(connection, request):
        connection.sendall(b"$%d\r\n%s\r\n" % (len(text), text) if b"DW.STATUS" in request else b"-ERR unknown command\r\n")
    return answer
