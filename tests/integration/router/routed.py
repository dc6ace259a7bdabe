"""Starts clusters and routers for the tests in this folder. Each test takes SOURCE_DIR BUILD_DIR [TEST...]."""

import json
import os
import socket
import sys
import urllib.request

import redis

sys.path.insert(0, f"{os.path.dirname(os.path.abspath(__file__))}/../security")
from cluster import BUILD, HOST, PASSWORD, PATIENCE_S, SOURCE, Node, await_, free_ports, run, run_tests  # noqa: F401
from processes import http_ok


class Router:
    def __init__(self, processes, seed, *flags):
        self.resp, self.http = free_ports(2)
        self.process = processes.run("router", "dabbawal-router", f"--nodes={HOST}:{seed.resp}", f"--resp={self.resp}",
                                     f"--http={self.http}", *flags)

    def ready(self, followers=0):
        await_("the router to find the primary", lambda: http_ok(self.http, "/readyz"))
        await_("the router to find the followers", lambda: len(self.followers()) >= followers)
        return self

    def page(self, path):
        with urllib.request.urlopen(f"http://{HOST}:{self.http}{path}", timeout=PATIENCE_S) as answer:
            return answer.read().decode()

    def status(self):
        return json.loads(self.page("/status"))

    def followers(self):
        status = self.status()
        return [n for n in status["nodes"] if n["role"] == "follower" and n["epoch"] == status["epoch"]]

    def node(self, node):
        return next(n for n in self.status()["nodes"] if n["address"].endswith(f":{node.resp}"))

    def await_primary(self, node):
        await_("the router to find the new primary", lambda: self.status()["primary"] == f"{HOST}:{node.resp}")

    def client(self, **options):
        return redis.Redis(HOST, self.resp, socket_timeout=PATIENCE_S, **options)

    def stop(self):
        self.process.terminate()
        assert self.process.wait(PATIENCE_S) == 0


class Raw:
    """A connection that shows the exact replies, and never reconnects."""

    def __init__(self, router):
        self.socket = socket.create_connection((HOST, router.resp), PATIENCE_S)
        self.file = self.socket.makefile("rb")

    def send(self, *commands):
        self.socket.sendall("".join(f"{c}\r\n" for c in commands).encode())
        return self

    def expect(self, *starts):
        for start in starts:
            line = self.file.readline().decode()
            assert line.startswith(start), (line, start)
        return self

    def skip_to(self, start):
        while not (line := self.file.readline().decode()).startswith(start):
            assert line, f"the connection ended before {start}"
        return self

    def expect_end(self):
        assert self.file.read() == b""


def start_cluster(processes, count, *flags, regions=None, name="n"):
    nodes = [Node(processes, f"{name}0")]
    nodes += [Node(processes, f"{name}{i}", nodes[0]) for i in range(1, count)]
    for i, node in enumerate(nodes):
        peers = ",".join(f"{HOST}:{other.listen}" for other in nodes if other is not node)
        node.start("--peer-timeout=60s", *flags, *([f"--peers={peers}"] if peers else []),
                   *([f"--region={regions[i]}"] if regions else []))
    await_("the followers to connect", lambda: nodes[0].redis("INFO", "replication").count("state=online") == count - 1)
    return nodes


def switch_over(old, new):
    run("dabbawal", "switchover", f"{HOST}:{old.resp}", f"{HOST}:{new.resp}")


def kill_and_promote(old, *followers, force=False):
    """Only a follower with the longest log is accepted, and the logs can still grow just after the kill."""
    def promote():
        new = max(followers, key=lambda node: node.status()["written_lsn"])
        return new.redis("DW.PROMOTE", *["FORCE"] * force) and "role:master" in new.redis("INFO", "replication")

    old.process.kill()
    old.process.wait()
    await_("the promotion", promote)
