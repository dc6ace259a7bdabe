"""A real Redis and a node side by side."""

import os
import shutil
import sys

from nodes import Client, Node, RespServer, attempt
from processes import HOST, free_ports


class Redis(RespServer):
    def __init__(self, processes, path=None):
        super().__init__(processes, "redis")
        self.path, (self.resp,) = path or f"{processes.dir}/redis-server", free_ports(1)
        if not path and not os.path.exists(self.path):
            # Debian's redis-server is a link to this program, which goes by the name it is called by; its package would start a server.
            os.symlink(shutil.which("redis-server") or shutil.which("redis-check-rdb") or sys.exit("no Redis: ./dw setup full"), self.path)

    def program(self, _given):
        return self.path

    def options(self):
        return {"--port": self.resp, "--bind": HOST, "--save": "", "--dir": self.processes.dir}

    def is_ready(self):
        return attempt(self.call, "PING")


def peer_path(name):
    """Returns where `./dw setup full` installs the newer server `name`, which is redis or valkey."""
    return os.path.abspath(f"{__file__}/../../../build/peers/{name}/bin/{name}-server")


def valkey_path():
    """Without Valkey, the test ends as skipped."""
    path = peer_path("valkey")
    if not os.path.exists(path):
        print("skipped: Valkey is not installed; run ./dw setup full")
        sys.exit(0)
    return path


def connect(port, protocol):
    client = Client(port)
    if protocol == 3:
        client.call("HELLO", 3)
    return client


def start_both(processes, *redis_flags, path=None):
    """Returns their ports, Redis's first. The node's directory is `data`."""
    return Redis(processes, path).start(*redis_flags).resp, Node(processes, "data").start("--durability=os").resp
