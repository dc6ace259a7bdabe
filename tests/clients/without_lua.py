"""Checks that a daemon built without Lua rejects scripts with a clear error and still serves other commands.

usage: without_lua.py SOURCE_DIR BUILD_DIR (run by subproject_test.sh)
"""

import sys

SOURCE, BUILD = sys.argv[1:3]
sys.path.insert(0, f"{SOURCE}/tests/support")
from nodes import Node  # noqa: E402
from processes import Processes  # noqa: E402

with Processes("without-lua") as processes:
    node = Node(processes, "node", programs=BUILD).start().connect()
    for command, part in ((b"EVAL return 0", b"without Lua"), (b"EVAL_RO return 0", b"without Lua"), (b"SCRIPT LOAD return", b"without Lua"),
                          (b"EVALSHA 0 0", b"-NOSCRIPT"), (b"INCR n", b":1")):
        assert part in (reply := node.send(command.split()).raw()), (command, reply)
