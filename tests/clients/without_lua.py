"""Checks that a daemon built without Lua rejects scripts with a clear error and still serves other commands.

usage: without_lua.py SOURCE_DIR BUILD_DIR (run by subproject_test.sh)
"""

import sys

SOURCE, BUILD = sys.argv[1:3]
sys.path.insert(0, f"{SOURCE}/tests/support")
from beside_redis import Connection, answers  # noqa: E402
from processes import HOST, Processes, await_, free_ports  # noqa: E402

with Processes("without-lua") as processes:
    (port,) = free_ports(1)
    processes.run("node", f"{BUILD}/dabbawal-primary", f"--data={processes.dir}/data", f"--listen={HOST}:0", f"--resp={HOST}:{port}")
    await_("the node", lambda: answers(port))
    node = Connection(port, 2)
    for command, part in ((b"EVAL return 0", b"without Lua"), (b"EVAL_RO return 0", b"without Lua"), (b"SCRIPT LOAD return", b"without Lua"),
                          (b"EVALSHA 0 0", b"-NOSCRIPT"), (b"INCR n", b":1")):
        node.send([command.split()])
        assert part in (reply := node.reply()), (command, reply)
