"""Three nodes with etcd, behind HAProxy with docs/examples/haproxy.cfg."""

import os
import shutil
import subprocess
import sys

from processes import HOST, Processes, await_, free_ports, http_ok

PATIENT = ("--lease-ttl=30s", "--peer-timeout=30s", "--ack-timeout=30s", "--script-timeout=20s")


class Balanced(Processes):
    def __init__(self, name, source, build, patient=False):
        """patient: a node that is slow, on a busy machine, keeps its lease and its clients."""
        super().__init__(name)
        self.source, self.build, self.patient = source, build, patient
        self.writes, self.reads = free_ports(2)
        self.nodes = [dict(zip(("id", "listen", "resp", "http"), (i + 1, *free_ports(3)), strict=True)) for i in range(3)]

    def start_node(self, n):
        program = "dabbawal-primary" if n["id"] == 1 else "dabbawal-follower"
        peers = ",".join(f"{HOST}:{m['listen']}" for m in self.nodes if m is not n)
        n["process"] = self.run(f"n{n['id']}", f"{self.build}/{program}", f"--data={self.dir}/n{n['id']}",
                                f"--node-id={n['id']}", f"--listen={HOST}:{n['listen']}", f"--resp={HOST}:{n['resp']}",
                                f"--http={HOST}:{n['http']}", f"--peers={peers}", "--mode=sync", "--acks=1",
                                f"--coordinator=etcd://{HOST}:{self.etcd}", "--cluster-name=shop",
                                "--failover-cooldown=0", *(PATIENT if self.patient else ()))

    def start_haproxy(self):
        with open(f"{self.source}/docs/examples/haproxy.cfg") as f:
            text = f.read()
        for n in self.nodes:
            old = f"db{n['id']}:6400 port 8400"
            assert text.count(old) == 2, old
            text = text.replace(old, f"{HOST}:{n['resp']} port {n['http']}")
        for port, ours in (("6400", self.writes), ("6401", self.reads)):
            assert text.count(f"bind :{port}\n") == 1, port
            text = text.replace(f"bind :{port}\n", f"bind {HOST}:{ours}\n")
        if self.patient:
            text = text.replace("timeout check 1s", "timeout check 30s").replace("timeout connect 1s", "timeout connect 30s")
            text = text.replace("inter 100ms fall 1", "inter 100ms fall 3")
        path = f"{self.dir}/haproxy.cfg"
        with open(path, "w") as f:
            f.write(text)
        program = shutil.which("haproxy", path=os.environ["PATH"] + ":/usr/sbin") or sys.exit("no haproxy: ./dw setup full")
        checked = subprocess.run([program, "-c", "-f", path], capture_output=True, text=True)
        assert checked.returncode == 0 and "WARNING" not in checked.stderr, checked.stderr
        self.run("haproxy", program, "-db", "-f", path)

    def primary(self):
        leading = [n for n in self.nodes if n["process"].poll() is None and http_ok(n["http"], "/primary")]
        return leading[0] if len(leading) == 1 else None

    def settled(self):
        """The primary, once the others follow it."""
        primary = await_("a primary", self.primary)
        await_("followers", lambda: all(http_ok(n["http"], "/replica") for n in self.nodes if n is not primary))
        return primary

    def start(self):
        """All but HAProxy."""
        self.etcd = self.start_etcd()
        for n in self.nodes:
            self.start_node(n)
