"""Three nodes with etcd, behind HAProxy with docs/examples/haproxy.cfg."""

import csv
import os
import shutil
import sys

from nodes import Client, Etcd, Node, run, start_cluster
from processes import HOST, Processes, free_ports


class Balanced(Processes):
    def __init__(self, name, source, patient=False):
        """patient: HAProxy keeps a node that is slow on a busy machine."""
        super().__init__(name)
        self.source, self.patient = source, patient
        self.writes, self.reads = free_ports(2)
        self.nodes = [Node(self, f"n{number}") for number in (1, 2, 3)]

    def start_haproxy(self):
        with open(f"{self.source}/docs/examples/haproxy.cfg") as f:
            text = f.read()
        for n in self.nodes:
            old = f"db{n.name[1:]}:6400 port 8400"
            assert text.count(old) == 2, old
            text = text.replace(old, f"{n.address} port {n.http}")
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
        checked = run(program, "-c", "-f", path)
        assert "WARNING" not in checked, checked
        with open(f"{self.dir}/stats.cfg", "w") as f:
            f.write(f"global\n  stats socket {self.dir}/stats.sock level admin\n")
        self.run("haproxy", program, "-db", "-f", f.name, "-f", path)

    def tell_haproxy(self, command):
        with Client(f"{self.dir}/stats.sock") as stats:
            stats.socket.sendall(f"{command}\n".encode())
            return stats.file.read().decode()

    def counted(self, *columns):
        """Returns the sum of these counters over HAProxy's backends."""
        rows = csv.DictReader(self.tell_haproxy("show stat").splitlines())
        return sum(int(row[column]) for row in rows if row["svname"] == "BACKEND" for column in columns)

    def start(self):
        """All but HAProxy."""
        start_cluster(self.nodes, "--mode=sync", *Etcd(self).start().node_flags(), "--failover-cooldown=0", "--ack-timeout=30s")
