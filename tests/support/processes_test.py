"""A scene notices each crash of a daemon, leaves none running, and tells work from a hang. Takes SOURCE_DIR BUILD_DIR."""

import contextlib
import os
import resource
import signal
import socket
import sys
import threading
import time
from unittest import mock

from nodes import Client, Node, execute
from processes import HOST, Processes, await_
from scenes import BUILD, SOURCE, play, says


def a_crash_that_nobody_notices_fails_the_scene():
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    try:
        with Processes("crash") as processes:
            node = Node(processes, "n1").start()
            node.process.send_signal(signal.SIGSEGV)
            node.wait()  # after this, the exit code is only in the Popen object
            node.start()
    except AssertionError as error:
        says(str(error), "crashed unnoticed", "dabbawal-primary")
    else:
        raise AssertionError("the scene has passed")
    assert os.path.exists(node.log_path) == ("DW_PRINT_STACKS" in os.environ), "only the test runner keeps a failed scene's files"


def a_frozen_node_can_be_stopped(node):
    node.start().freeze()
    node.stop()


def a_terminated_script_ends_its_daemons():
    for number in signal.SIGTERM, signal.SIGHUP:
        script = f"import scenes, signal; scenes.play(lambda node: (print(node.start().process.pid, flush=True), signal.raise_signal({number:d})))"
        done = execute(sys.executable, "-Bc", script, SOURCE, BUILD, env={"PYTHONPATH": f"{SOURCE}/tests/support"})
        with contextlib.suppress(ProcessLookupError):
            os.kill(int(done.stdout.split()[0]), signal.SIGKILL)
            raise AssertionError(f"the daemon has survived {number.name}")


SHORT_S = 0.1
short_patience = mock.patch.multiple("processes", PATIENCE_S=SHORT_S, SAMPLE_S=2)


def start_computing(processes):
    processes.run("busy", "sh", "-c", "while :; do :; done")


@contextlib.contextmanager
def connected_pair():
    """Yields a Client with the short timeout, and the server's end of its connection."""
    with socket.create_server((HOST, 0)) as listener, Client(listener.getsockname()[1]) as client, listener.accept()[0] as server:
        client.socket.settimeout(SHORT_S)
        yield client, server


def expect_both_waits_to_time_out():
    with connected_pair() as (client, _):
        for wait, error in (client.reply, TimeoutError), (lambda: await_("nothing", lambda: False), SystemExit):
            with contextlib.suppress(error):
                wait()
                raise AssertionError("the wait has succeeded")


@short_patience
def a_wait_goes_on_while_a_program_works(processes):
    start_computing(processes)
    end = time.monotonic() + 3
    await_("the end", lambda: time.monotonic() > end)
    with connected_pair() as (client, server):
        threading.Timer(3, server.sendall, [b"+late\r\n"]).start()
        assert client.reply() == "late"


@short_patience
def a_reply_during_an_idle_sample_is_read():
    with connected_pair() as (client, server), mock.patch("processes.have_worked", lambda *_: server.sendall(b"+late\r\n")):
        assert client.reply() == "late"


@short_patience
def a_wait_ends_when_nothing_works():
    with mock.patch("processes.BUSY_PATIENCE_S", float("inf")):
        expect_both_waits_to_time_out()


@short_patience
def a_wait_ends_although_a_program_works_forever(processes):
    start_computing(processes)
    with mock.patch("processes.BUSY_PATIENCE_S", 2 * SHORT_S):
        expect_both_waits_to_time_out()


play(a_crash_that_nobody_notices_fails_the_scene, a_frozen_node_can_be_stopped, a_terminated_script_ends_its_daemons,
     a_wait_goes_on_while_a_program_works, a_reply_during_an_idle_sample_is_read, a_wait_ends_when_nothing_works,
     a_wait_ends_although_a_program_works_forever)
