"""Runs the scenes of a test script, which takes SOURCE_DIR BUILD_DIR [SCENE...]. Importing it puts that build's programs on the PATH."""

import concurrent.futures
import contextlib
import inspect
import json
import os
import random
import signal
import socket
import sys
import threading

from nodes import Node, tool, use_programs
from processes import HOST, PATIENCE_S, Processes

SOURCE, BUILD = map(os.path.abspath, sys.argv[1:3])
PASSWORD = "open sesame, please"
SPIN = "for i = 1, 2000000 do end "  # enough Lua code to leave the log leader
FOREVER = " while true do end"
use_programs(BUILD)


def chosen(*scenes):
    """Returns those that the command line names, or all. A name that matches none must not pass as an empty run."""
    names = [word for word in sys.argv[3:] if not word.startswith("--")]
    unknown = set(names) - {scene.__name__ for scene in scenes}
    assert not unknown, f"there is no scene {unknown}"
    return [scene for scene in scenes if (scene.__name__ in names if names else not getattr(scene, "is_left_out", False))]


def play(*scenes, kind=Node):
    """Runs each in a new current directory. A parameter named `processes` gets its Processes, and the others get the nodes n1, n2 and so on."""
    for number in signal.SIGTERM, signal.SIGHUP:
        if signal.getsignal(number) == signal.SIG_DFL:
            signal.signal(number, signal.default_int_handler)  # so that the scene ends its daemons
    for scene in chosen(*scenes):
        cpu_before = sum(os.times()[:4])
        with Processes("scene") as processes, contextlib.chdir(processes.dir):
            names = inspect.signature(scene).parameters
            scene(*(processes if name == "processes" else kind(processes, f"n{number}") for number, name in enumerate(names, 1)))
        print(f"ok: {scene.__name__} (CPU {sum(os.times()[:4]) - cpu_before:.1f} s)", flush=True)


def skip(reason):
    """Reports a case that cannot run on this machine. The reason must never be the product's behavior."""
    print("skipped:", reason, flush=True)


def has_lua():
    """Asks the build and not a node, so that a broken EVAL fails a test instead of skipping it."""
    if os.environ.get("DW_LUA") == "OFF":
        skip("the daemons were built without Lua")
        return False
    return True


def has_tsan():
    with open(f"{BUILD}/CMakeCache.txt") as settings:
        return "DW_SANITIZE:STRING=thread\n" in settings


def not_under_tsan(scene):
    """For a scene about sizes or offline tools, in a script that also runs with ASan. Large data is slow under TSan."""
    scene.is_left_out = has_tsan()
    return scene


def has_npm_packages():
    if not os.path.exists(f"{BUILD}/clients/installed"):
        skip("the npm packages are not installed")
        return False
    return True


def says(text, *parts):
    for part in parts:
        assert part in text, f"'{part}' is not in: {text}"


def refusal(client, *words):
    """Returns the error that a redis-py client gets."""
    import redis
    try:
        answer = client.execute_command(*words)
    except redis.ResponseError as e:
        return str(e)
    sys.exit(f"{words} is answered {answer}")


def add_user(node, name, *rules):
    """The default is all permissions. The first user must be root."""
    node.admin("ACL", "SETUSER", name, "on", f">{PASSWORD}", *(rules or ("+@all", "~*")))
    return True


def doctor(*words):
    """Returns its report, with the exit code as "code". It leaves out the finding that this machine's disk fills up."""
    done = tool("doctor", "--timeout", "20s", *words, "--json")
    report = json.loads(done.stdout)
    if not report["question"] and done.returncode != 1:
        assert done.returncode == {"ok": 0, "warning": 5, "critical": 6}[report["verdict"]["level"]], done
    report["findings"] = [f for f in report["findings"] if f["finding"] != "disk-soon-full"]
    return {**report, "code": done.returncode}


def leave_in_doubt(primary):
    """Writes while the followers are frozen. The scene needs a controlled clock."""
    import clock  # it imports this module
    with primary.connect() as hasty:
        hasty.call("DW.MODE", "SYNC", 1, "TIMEOUT", 100)
        clock.time_out_once_logged(primary, hasty, "SET maybe 1", timeout_s=0.1)
        says(hasty.raw().decode(), "INDOUBT")


def lock(node, script):
    """Returns a connection that runs the script, and then does not end it. The script then holds the locks of its keys.

    A script counts as running earlier: its worker starts it again, and locks each key at its first use."""
    mark = f"locked {random.getrandbits(64)}"
    client = node.connect().send(("EVAL", f"{script} {SPIN} redis.log(redis.LOG_WARNING, '{mark}'){FOREVER}", 0))
    node.await_log(mark)
    return client


def time_out_at_lock(node, write, *arguments, **options):
    """Returns the result of write(), whose timeout of 20 ms or more expires while it waits for a lock, and not in the queue.

    A node does not show that wait. So the clock moves by half of that timeout at a time, and between two steps a write to
    database 9 passes through the queue behind all earlier ones. The scene needs a controlled clock."""
    import clock
    with clock.slowed(1000), node.connect() as other, concurrent.futures.ThreadPoolExecutor(1) as pool:
        other.pipeline("SELECT 9", f"DW.MODE ASYNC OS TIMEOUT {1000 * PATIENCE_S}")
        result = pool.submit(write, *arguments, **options)
        while not concurrent.futures.wait([result], 0.01).done:
            other.call("SET", "passed", 1)
            clock.skip(0.01)
        return result.result()


@contextlib.contextmanager
def pretender(port, answer):
    """Serves a port in place of a node, with answer(connection, request) for each connection. Yields the list of requests."""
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
