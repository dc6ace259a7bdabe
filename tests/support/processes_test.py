"""A daemon that crashes fails its scene, even if the scene no longer talks to it. Takes SOURCE_DIR BUILD_DIR."""

import os
import resource
import signal

from nodes import Node
from processes import Processes
from scenes import play, says


def a_crash_that_nobody_notices_fails_the_scene():
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    try:
        with Processes("crash") as processes:
            node = Node(processes, "n1").start()
            node.process.send_signal(signal.SIGSEGV)
            os.waitid(os.P_PID, node.process.pid, os.WEXITED | os.WNOWAIT)
    except AssertionError as error:
        says(str(error), "crashed unnoticed", "dabbawal-primary")
    else:
        raise AssertionError("the scene has passed")
    assert os.path.exists(node.log_path) == ("DW_PRINT_STACKS" in os.environ), "only the test runner keeps a failed scene's files"


play(a_crash_that_nobody_notices_fails_the_scene)
