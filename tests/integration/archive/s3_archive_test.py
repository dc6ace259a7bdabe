"""Tests archiving, catching up from the archive, backup, verify and restore against a real S3 server over TLS.

usage: s3_archive_test.py SOURCE_DIR BUILD_DIR
"""

import json
import os
import re
import socket
import subprocess
import sys
import urllib.request

SOURCE, BUILD = sys.argv[1:3]
sys.dont_write_bytecode = True
sys.path.insert(0, f"{SOURCE}/tests/support")
from processes import HOST, Processes, await_, free_ports, http_ok  # noqa: E402

URL = "s3://archive/pay"


def tool(*arguments, code=0, env=None):
    done = subprocess.run([f"{BUILD}/dabbawal", *map(str, arguments)], capture_output=True, text=True, env=env)
    assert done.returncode == code, (arguments, done)
    return done.stdout + done.stderr


def start_store(processes):
    """Leaves this process no AWS setting and no proxy; all that nodes need is in the files of its own HOME."""
    home = processes.dir
    for name in [n for n in os.environ if n.startswith("AWS_") or "_proxy" in n.lower()]:
        del os.environ[name]
    tool("certs", "init", "--dir", f"{home}/certs")
    tool("certs", "node", "store", HOST, "--dir", f"{home}/certs")
    os.makedirs(f"{home}/swift")
    command = ["/usr/bin/python3", "-I", f"{SOURCE}/tests/support/swift_s3.py", f"{home}/swift", f"{home}/certs/node-store"]
    with open(f"{home}/swift.log", "w") as log:
        swift = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
    processes.running.append(swift)
    endpoint = f"https://{HOST}:{int(swift.stdout.readline())}"
    os.makedirs(f"{home}/.aws")
    with open(f"{home}/.aws/credentials", "w") as f:
        f.write("[default]\naws_access_key_id = test:tester\naws_secret_access_key = testing\n")
    with open(f"{home}/.aws/config", "w") as f:
        f.write(f"[default]\nregion = ap-south-1\nca_bundle = {home}/certs/ca.crt\n")
    os.environ.update(HOME=home, AWS_ENDPOINT_URL=endpoint)


class Node:
    def __init__(self, processes, name, program, *flags):
        self.listen, self.resp, self.http = free_ports(3)
        self.command = (name, f"{BUILD}/dabbawal-{program}", "--data", f"{processes.dir}/{name}", "--listen", self.listen,
                        "--resp", self.resp, "--http", self.http, *flags)
        self.processes, self.log = processes, f"{processes.dir}/{name}.log"
        self.start()

    def start(self):
        self.process = self.processes.run(*self.command)
        await_("a node", lambda: http_ok(self.http, "/status"))

    def kill(self):
        self.process.kill()
        self.process.wait()

    def status(self):
        with urllib.request.urlopen(f"http://{HOST}:{self.http}/status") as answer:
            return json.load(answer)

    def archived(self):
        return self.status()["archive"]["archived_lsn"]

    def write(self, keys):
        """Returns the last LSN."""
        with socket.create_connection((HOST, self.resp)) as s, s.makefile("rb") as replies:
            s.sendall("".join(f"SET k{k} {os.urandom(300).hex()}\r\n" for k in keys).encode())
            assert all(replies.readline() == b"+OK\r\n" for _ in keys)
        return self.status()["commit_lsn"]

    def checksum(self):
        return re.search(r"\b[0-9a-f]{32}\b", tool("checksum", self.resp))[0]


def main(processes):
    start_store(processes)
    archive = ("--archive", URL, "--archive-interval", "300ms", "--segment-bytes", "64KiB", "--memtable", "64KiB", "--retain", "1ms")
    primary = Node(processes, "n1", "primary", *archive)
    follower = Node(processes, "n2", "follower", "--primary", primary.listen, *archive)
    left_at = primary.write(range(100))
    await_("the follower", lambda: follower.status()["applied_lsn"] == left_at)
    follower.kill()

    def trimmed():
        lsn = primary.write(range(50, 450))
        await_("the archive", lambda: primary.archived() >= lsn)
        return primary.status()["oldest_lsn"] > left_at + 1 and lsn

    then_lsn, then = await_("the log trimmed", trimmed), primary.checksum()
    follower.start()
    await_("the follower", lambda: follower.status()["applied_lsn"] == then_lsn)
    with open(follower.log) as log:
        said = log.read()
    assert "from the archive" in said and "bootstrap finished" not in said and follower.checksum() == then, said

    tool("backup", URL, "--from", follower.resp, "--max-replay", "0")
    last = primary.write(range(400, 500))
    now = primary.checksum()
    await_("the archive", lambda: max(primary.archived(), follower.archived()) >= last)
    primary.kill()
    follower.kill()

    verified = tool("archive", "verify", URL, "--all-bytes")
    assert f"to LSN {last} " in verified and "\nsound" in verified, verified
    for name, flags, checksum in ("newest", (), now), ("earlier", ("--to-lsn", then_lsn), then):
        tool("restore", URL, f"{processes.dir}/{name}", *flags)
        assert Node(processes, name, "primary").checksum() == checksum, name

    tool("certs", "init", "--dir", f"{processes.dir}/strange")
    refused = tool("archive", "verify", URL, code=1, env={**os.environ, "AWS_CA_BUNDLE": f"{processes.dir}/strange/ca.crt"})
    assert "certificate" in refused and "tried" not in refused, refused


with Processes("s3") as running:
    main(running)
