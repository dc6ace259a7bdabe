"""Follows docs/operations/security/tls.md with real daemons: a cluster moves from unencrypted connections to required TLS while a
client writes, and must lose no write. The test then revokes a certificate, replaces a node and repairs a log.

usage: tls_change_over.py SOURCE_DIR BUILD_DIR
"""
# test:

import glob
import json
import re
import shutil
import socket
import ssl
import subprocess
import sys
import threading
import time
import urllib.request

SOURCE, BUILD = sys.argv[1:3]
sys.path.insert(0, f"{SOURCE}/tests/support")
from processes import HOST, PATIENCE_S, Processes, await_, free_ports  # noqa: E402


class Test(Processes):
    def __init__(self):
        super().__init__("tls")
        self.nodes = [{"id": i + 1, "name": f"db{i + 1}", "tls": None, "data": f"{self.dir}/n{i + 1}"} for i in range(3)]
        ports = iter(free_ports(9))
        for n in self.nodes:
            n["listen"], n["resp"], n["http"] = next(ports), next(ports), next(ports)
        self.leader = self.nodes[0]
        self.certs, self.acknowledged, self.writing = f"{self.dir}/certs", [], True

    def tool(self, *words, ok=True):
        done = subprocess.run([f"{BUILD}/dabbawal", *map(str, words)], capture_output=True, text=True, timeout=2 * PATIENCE_S)
        assert ok is None or (done.returncode == 0) == ok, f"{words}: {done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def start(self, n):
        others = [f"{HOST}:{m['listen']}" for m in self.nodes if m is not n]
        program = ["dabbawal-primary"] if n["id"] == 1 else ["dabbawal-follower", f"--primary={HOST}:{self.leader['listen']}"]
        tls = [f"--tls={n['tls']}", f"--tls-dir={self.certs}/node-{n['name']}"] if n["tls"] else []
        n["process"] = self.run(f"n{n['id']}", f"{BUILD}/{program[0]}", *program[1:], f"--data={n['data']}", f"--node-id={n['id']}",
                                f"--listen={HOST}:{n['listen']}", f"--resp={HOST}:{n['resp']}", f"--peers={','.join(others)}",
                                "--mode=sync", "--acks=1", "--heartbeat=100", "--segment-bytes=64KiB",
                                f"--http={HOST}:{n['http']}", *tls)

    def stop(self, n):
        n["process"].terminate()
        assert n["process"].wait(PATIENCE_S) == 0

    def connect(self, n):
        s = socket.create_connection((HOST, n["resp"]), PATIENCE_S)
        if n["tls"] == "required":
            context = ssl.create_default_context(cafile=f"{self.certs}/ca.crt")
            context.load_cert_chain(f"{self.certs}/client-admin/tls.crt", f"{self.certs}/client-admin/tls.key")
            s = context.wrap_socket(s, server_hostname=HOST)
        with s:
            return s.makefile("rwb")

    @staticmethod
    def ask(line, words):
        line.write(words.encode() + b"\r\n")
        line.flush()
        first = line.readline().decode().strip()
        return line.read(int(first[1:]) + 2).decode()[:-2] if first[:1] == "$" and first != "$-1" else first

    def status(self, n):
        try:
            with self.connect(n) as line:
                return json.loads(self.ask(line, "DW.STATUS"))
        except (OSError, ValueError):
            return {}

    def write(self):
        """To whoever takes it, one after the other."""
        key = 0
        while self.writing:
            for n in self.nodes:
                try:
                    with self.connect(n) as line:
                        while self.writing and self.ask(line, f"SET k{(key := key + 1)} {key}") == "+OK":
                            self.acknowledged.append(key)
                            time.sleep(0.01)  # its pace
                except OSError:
                    time.sleep(0.01)

    def settled(self):
        """The primary, once both others stream from it and it takes writes."""
        def whole():
            return next((n for n in self.nodes if (s := self.status(n)).get("role") == "primary"
                         and [f["state"] for f in s["followers"] if f.get("counts", True)] == ["streaming"] * 2), None)
        self.leader = await_("a primary with two followers", whole)
        before = len(self.acknowledged)
        await_("writes go on", lambda: not self.writing or len(self.acknowledged) > before + 5)
        return self.leader

    def restart_all(self, tls):
        old = self.settled()
        followers = [n for n in self.nodes if n is not old]
        for n in [*followers, old]:
            if n is old:
                access = ["--tls-dir", f"{self.certs}/client-admin"] if n["tls"] else []
                self.tool("switchover", f"{HOST}:{n['resp']}", f"{HOST}:{followers[0]['resp']}", "--timeout", PATIENCE_S * 1000, *access)
                assert self.settled() is followers[0]
            self.stop(n)
            n["tls"] = tls
            self.start(n)
            self.settled()

    def change_over(self):
        for n in self.nodes:
            self.start(n)
        writer = threading.Thread(target=self.write, daemon=True)
        writer.start()
        self.tool("certs", "init", "--dir", self.certs)
        self.tool("certs", "client", "admin", "--dir", self.certs)
        for name in ("db1", "db2", "db3", "db4"):
            self.tool("certs", "node", name, HOST, "--dir", self.certs)
        self.restart_all("optional")
        for n in self.nodes:
            await_("no plain link is left", lambda n=n: "; 0 unencrypted node connections" in self.tool("status", f"{HOST}:{n['resp']}"))
        with urllib.request.urlopen(f"http://{HOST}:{self.nodes[0]['http']}/metrics", timeout=PATIENCE_S) as page:
            metrics = page.read()
        assert re.search(rb"^dabbawal_tls_certificate_left_seconds\S+ \d{7,}$", metrics, re.M), metrics
        subprocess.run(["promtool", "check", "metrics"], input=metrics, check=True)
        self.restart_all("required")
        self.writing = False
        writer.join()
        for n in self.nodes:
            assert self.status(n)["tls"]["mode"] == "required" and self.status(n)["tls"]["days_left"] > 30
            with self.connect(n) as line:
                await_("the last write", lambda: self.ask(line, f"GET k{self.acknowledged[-1]}") != "$-1")
                lost = [key for key in self.acknowledged if self.ask(line, f"GET k{key}") != str(key)]
            assert not lost, f"node {n['id']} lacks {lost}"
        print(f"{len(self.acknowledged)} writes were acknowledged during the change, and all nodes have them")

    def on_record(self, n, text):
        with open(f"{n['data']}/audit.log") as f:
            return any('"tls-refused"' in line and text in line for line in f)

    def replace(self, primary, n):
        self.tool("certs", "revoke", "node", n["name"], "--dir", self.certs)
        await_("its link ends", lambda: self.on_record(primary, f"the certificate of {HOST} is revoked"))
        self.stop(n)
        shutil.rmtree(n["data"])
        n["name"] = "db4"
        self.start(n)
        await_("the id is not its own", lambda: self.on_record(primary, f"node id {n['id']} is bound to the certificate of"))
        self.stop(n)
        self.tool("forget", f"{HOST}:{primary['resp']}", n["id"], "--tls-dir", f"{self.certs}/client-admin")
        self.start(n)
        self.settled()

    def stop_with_a_long_segment(self, primary, n):
        """Returns the node's oldest segment. The node may have trimmed all but the newest one, which can be nearly empty."""
        for _ in range(5):
            with self.connect(primary) as line:
                for i in range(100):
                    assert self.ask(line, f"SET filler{i} {ssl.RAND_bytes(1000).hex()}") == "+OK"
            await_("it has all", lambda: self.status(n)["durable_lsn"] == self.status(primary)["commit_lsn"])
            self.stop(n)
            segments = sorted(glob.glob(f"{n['data']}/wal-*/*.wal"))
            if len(segments) > 1:
                return segments[0]
            self.start(n)
            self.settled()
        raise AssertionError("the node never kept a full segment")

    def repair(self, primary, n):
        with open(self.stop_with_a_long_segment(primary, n), "r+b") as f:
            f.seek(8192)
            f.write(b"rot" * 100)
        words = ("wal", "repair", n["data"], "--from", f"{HOST}:{primary['listen']}")
        assert "sent unencrypted data to a port that requires TLS" in self.tool(*words, ok=False)
        assert "does not have the replicate permission" in self.tool(*words, "--tls-dir", f"{self.certs}/client-reader", ok=False)
        assert "1 damaged segments repaired, 0 left" in self.tool(*words, "--tls-dir", f"{self.certs}/node-{n['name']}")
        self.tool("wal", "verify", n["data"])


with Test() as test:
    test.change_over()
    leader = test.settled()
    last = test.nodes[2]
    assert last is not leader
    test.replace(leader, last)
    test.tool("certs", "client", "reader", "--dir", test.certs)
    test.repair(leader, last)
