"""Runs the commands of docs/quickstart.md in one shell, with other ports.   usage: quickstart_test.py SOURCE_DIR BUILD_DIR"""

import contextlib
import os
import pathlib
import re
import signal
import subprocess
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from processes import PATIENCE_S, Processes, free_ports

PORT = r"\b[678]40\d\b"
source, build = (pathlib.Path(path).resolve() for path in sys.argv[1:3])
script = "".join(re.findall(r"^```sh\n(.*?)^```", (source / "docs/quickstart.md").read_text(), re.M | re.S))
ports = {port: str(free_ports(1)[0]) for port in set(re.findall(PORT, script))}
script = re.sub(PORT, lambda port: ports[port[0]], script).replace("./dw build\n", "").replace("$PWD/build/release", str(build))

with Processes("quickstart") as processes:
    shell = subprocess.Popen(["bash", "-e", "-c", script], cwd=processes.dir, env={**os.environ, "TMPDIR": processes.dir},
                             stdout=subprocess.PIPE, text=True, start_new_session=True)
    try:
        output = shell.communicate(timeout=3 * PATIENCE_S)[0]
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
    replies = re.findall(r"^(OK$|hello|welcome|READONLY)", output, re.M)
    assert not shell.returncode and replies == ["OK", "OK", "hello", "READONLY", "hello", "OK", "OK", "welcome"], output
