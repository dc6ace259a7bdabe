"""Follows docs/operations/security/tls.md with real daemons: a cluster moves from unencrypted connections to required TLS while a
client writes, and must lose no write. The test then revokes a certificate, replaces a node and repairs a log.

usage: tls_change_over.py SOURCE_DIR BUILD_DIR
"""
# test:

import contextlib
import os
import pathlib
import re
import shutil
import sys
import threading
import time

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, Refused, await_settled, dabbawal, peers, run, tls_context, use_programs
from processes import HOST, PATIENCE_S, Processes, await_


class Test(Processes):
    def __init__(self):
        super().__init__("tls")
        self.nodes = [Node(self, f"n{number}") for number in (1, 2, 3)]
        self.leader = self.nodes[0]
        self.certs, self.acknowledged, self.writing = f"{self.dir}/certs", [], True

    def start(self, n, tls=None, holder=None):
        """`holder` is the name in its certificate."""
        number = n.name[1:]
        n.follows = self.leader if number != "1" else None
        n.tls = tls_context(f"{self.certs}/client-admin") if tls == "required" else None
        n.start("--node-id", number, *peers(*self.nodes), "--mode=sync", "--acks=1", "--heartbeat=100", "--segment-bytes=64KiB",
                *([f"--tls={tls}", f"--tls-dir={self.certs}/node-{holder or 'db' + number}"] if tls else []))

    def write(self):
        """To whoever takes it, one after the other."""
        key = 0
        while self.writing:
            for n in self.nodes:
                with contextlib.suppress(OSError, Refused), n.connect() as client:
                    while self.writing and client.call("SET", f"k{(key := key + 1)}", key) == "OK":
                        self.acknowledged.append(key)
                        time.sleep(0.01)  # its pace
                time.sleep(0.01)

    def settled(self):
        """The primary, once both others stream from it and it takes writes."""
        self.leader = await_settled(self.nodes)
        before = len(self.acknowledged)
        await_("writes go on", lambda: not self.writing or len(self.acknowledged) > before + 5)
        return self.leader

    def restart_all(self, tls):
        old = self.settled()
        followers = [n for n in self.nodes if n is not old]
        for n in [*followers, old]:
            if n is old:
                access = ["--tls-dir", f"{self.certs}/client-admin"] if tls == "required" else []
                dabbawal("switchover", n.address, followers[0].address, "--timeout", PATIENCE_S * 1000, *access)
                assert self.settled() is followers[0]
            self.start(n.stop(), tls)
            self.settled()

    def change_over(self):
        for n in self.nodes:
            self.start(n)
        writer = threading.Thread(target=self.write, daemon=True)
        writer.start()
        dabbawal("certs", "init", "--dir", self.certs)
        dabbawal("certs", "client", "admin", "--dir", self.certs)
        for name in ("db1", "db2", "db3", "db4"):
            dabbawal("certs", "node", name, HOST, "--dir", self.certs)
        self.restart_all("optional")
        for n in self.nodes:
            await_("no plain link is left", lambda n=n: "; 0 unencrypted node connections" in dabbawal("status", n.address))
        metrics = self.nodes[0].get("/metrics")
        assert re.search(r"^dabbawal_tls_certificate_left_seconds\S+ \d{7,}$", metrics, re.M), metrics
        run("promtool", "check", "metrics", stdin=metrics)
        self.restart_all("required")
        self.writing = False
        writer.join()
        for n in self.nodes:
            assert n.status()["tls"]["mode"] == "required" and n.status()["tls"]["days_left"] > 30
            await_("the last write", lambda n=n: n.call("GET", f"k{self.acknowledged[-1]}"))
            values = n.call("MGET", *(f"k{key}" for key in self.acknowledged))
            lost = [key for key, value in zip(self.acknowledged, values, strict=True) if value != str(key)]
            assert not lost, f"{n.name} lacks {lost}"
        print(f"{len(self.acknowledged)} writes were acknowledged during the change, and all nodes have them")

    def on_record(self, n, text):
        return any('"tls-refused"' in line and text in line for line in n.audit_log().splitlines())

    def replace(self, primary, n):
        dabbawal("certs", "revoke", "node", "db3", "--dir", self.certs)
        await_("its link ends", lambda: self.on_record(primary, f"the certificate of {HOST} is revoked"))
        n.stop()
        shutil.rmtree(n.dir)
        self.start(n, "required", "db4")
        await_("the id is not its own", lambda: self.on_record(primary, f"node id {n.name[1:]} is bound to the certificate of"))
        n.stop()
        dabbawal("forget", primary.address, n.name[1:], "--tls-dir", f"{self.certs}/client-admin")
        n.start()
        self.settled()

    def stop_and_damage(self, primary, n):
        """Damages a block with synced blocks after it. Returns False if the node has already trimmed all such blocks."""
        values = [os.urandom(1000) for _ in range(20)]  # they are not compressible, so the log holds them as they are
        for value in values:
            n.await_lsn("durable_lsn", primary.set("filler", value))
        n.stop()
        for segment in pathlib.Path(n.dir).glob("wal-*/*.wal"):
            data = segment.read_bytes()
            if at := next((data.index(value[400:600]) for value in values[:-5] if value[400:600] in data), None):
                with segment.open("r+b") as f:
                    f.seek(at)
                    f.write(b"rot" * 10)
                return True
        n.start()
        return False

    def repair(self, primary, n):
        await_("a block to damage", lambda: self.stop_and_damage(primary, n))
        words = ("wal", "repair", n.dir, "--from", primary.peer)
        assert "sent unencrypted data to a port that requires TLS" in dabbawal(*words, code=4)
        assert "does not have the replicate permission" in dabbawal(*words, "--tls-dir", f"{self.certs}/client-reader", code=4)
        assert "1 damaged segments repaired, 0 left" in dabbawal(*words, "--tls-dir", f"{self.certs}/node-db4")
        dabbawal("wal", "verify", n.dir)


use_programs(sys.argv[2])
with Test() as test:
    test.change_over()
    leader = test.settled()
    last = test.nodes[2]
    assert last is not leader
    test.replace(leader, last)
    dabbawal("certs", "client", "reader", "--dir", test.certs)
    test.repair(leader, last)
