"""A scene notices each crash of a daemon, and leaves none running. Takes SOURCE_DIR BUILD_DIR."""

import contextlib
import os
import resource
import signal
import sys

from nodes import Node, execute
from processes import Processes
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


play(a_crash_that_nobody_notices_fails_the_scene, a_frozen_node_can_be_stopped, a_terminated_script_ends_its_daemons)
