"""The servers of the job queue trial. Each kind has nodes that can be killed, and Sentinel addresses for the clients."""

import glob
import json
import os
import shutil
import subprocess
import sys

import redis  # type: ignore[import]
from nodes import Etcd
from processes import HOST, PATIENCE_S, Processes, await_, free_ports

SERVICE = "jobs"
DETECTION_S = 5  # the lease of dabbawal, and down-after-milliseconds of Sentinel


def connect(port: int, db: int = 0) -> redis.Redis:
    return redis.Redis(HOST, port, db, socket_timeout=PATIENCE_S)


class Cluster:
    def __init__(self, processes: Processes, size: int) -> None:
        self.processes = processes
        self.ports: list[int] = free_ports(size)
        self.sentinels = self.ports
        self.running: dict[int, subprocess.Popen[bytes]] = {}

    def start_node(self, i: int) -> None:
        raise NotImplementedError

    def followers_ready(self, primary: int) -> bool:
        raise NotImplementedError

    def history(self, i: int) -> str:
        """Returns the writes in the node's log, as text."""
        raise NotImplementedError

    def drop_followers(self, primary: int) -> None:
        """Called while the followers are stopped, so that later writes do not wait for them in socket buffers."""

    def directory(self, i: int) -> str:
        return f"{self.processes.dir}/node{i}"

    def primary(self) -> int:
        """Waits until Sentinel names a running primary."""
        def named() -> int | None:
            try:
                address = connect(self.sentinels[self.sentinel_to_ask()]).sentinel_get_master_addr_by_name(SERVICE)
                return address[1] if address and connect(address[1]).execute_command("ROLE")[0] == b"master" else None
            except redis.RedisError:
                return None

        return self.ports.index(await_("a primary", named))

    def sentinel_to_ask(self) -> int:
        return next(i for i, process in self.running.items() if process.poll() is None)

    def settled(self) -> int:
        """Waits until all other nodes follow the primary, and returns the primary."""
        await_("the followers", lambda: self.followers_ready(self.primary()))
        return self.primary()


class Dabbawal(Cluster):
    """Several nodes run in sync mode, with etcd."""

    def __init__(self, processes: Processes, size: int, programs: str) -> None:
        super().__init__(processes, size)
        self.programs, self.listen = programs, free_ports(size)
        self.etcd = Etcd(processes).start().http if size > 1 else None
        for i in range(size):
            self.start_node(i)

    def start_node(self, i: int) -> None:
        peers = ",".join(f"{HOST}:{port}" for port in self.listen if port != self.listen[i])
        failover = (f"--peers={peers}", "--mode=sync", "--acks=1", f"--coordinator=etcd://{HOST}:{self.etcd}",
                    f"--lease-ttl={DETECTION_S}s", "--failover-cooldown=0") if self.etcd else ()
        self.running[i] = self.processes.run(
            f"node{i}", f"{self.programs}/dabbawal-{'follower' if i else 'primary'}", f"--data={self.directory(i)}",
            f"--node-id={i + 1}", f"--listen={HOST}:{self.listen[i]}", f"--resp={HOST}:{self.ports[i]}",
            f"--cluster-name={SERVICE}", *failover)

    def followers_ready(self, primary: int) -> bool:
        try:
            states = [json.loads(connect(port).execute_command("DW.STATUS")) for port in self.ports]
        except redis.RedisError:
            return False
        return all(s["takes_writes"] if i == primary else s.get("primary_state") == "streaming" for i, s in enumerate(states))

    def history(self, i: int) -> str:
        dump = subprocess.run([f"{self.programs}/dabbawal", "wal", "dump", self.directory(i), "--values"],
                              capture_output=True, text=True, check=True)
        return dump.stdout


class Redis(Cluster):
    """Three nodes that sync every write to disk, and three Sentinels."""

    def __init__(self, processes: Processes) -> None:
        super().__init__(processes, 3)
        # Debian's redis-tools has the server under another name, and does not start a service.
        self.program = f"{processes.dir}/redis-server"
        os.symlink(shutil.which("redis-server") or shutil.which("redis-check-rdb") or sys.exit("no Redis: ./dw setup full"),
                   self.program)
        self.sentinels = free_ports(3)
        for i, port in enumerate(self.ports):
            os.mkdir(self.directory(i))
            self.configure(f"node{i}", port, f"dir {self.directory(i)}", 'save ""', "appendonly yes", "appendfsync always",
                           "aof-use-rdb-preamble no", "auto-aof-rewrite-percentage 0", "repl-diskless-sync-delay 0",
                           f"replicaof {HOST} {self.ports[0]}" if i else "")
            self.start_node(i)
        for i, port in enumerate(self.sentinels):
            path = self.configure(f"sentinel{i}", port, f"sentinel monitor {SERVICE} {HOST} {self.ports[0]} 2",
                                  f"sentinel down-after-milliseconds {SERVICE} {DETECTION_S * 1000}",
                                  f"sentinel failover-timeout {SERVICE} {DETECTION_S * 2000}")
            processes.run(f"sentinel{i}", self.program, path, "--sentinel")

    def configure(self, name: str, port: int, *lines: str) -> str:
        path = f"{self.processes.dir}/{name}.conf"
        with open(path, "w") as f:
            print(f"port {port}", f"bind {HOST}", *lines, sep="\n", file=f)
        return path

    def start_node(self, i: int) -> None:
        self.running[i] = self.processes.run(f"node{i}", self.program, f"{self.directory(i)}.conf")

    def followers_ready(self, primary: int) -> bool:
        try:
            info = connect(self.ports[primary]).info("replication")
            views = [connect(port).sentinel_master(SERVICE) for port in self.sentinels]
        except redis.RedisError:
            return False
        return (all(info.get(f"slave{i}", {}).get("state") == "online" for i in range(2))
                and all(v["num-slaves"] == v["num-other-sentinels"] == 2 for v in views))

    def drop_followers(self, primary: int) -> None:
        connect(self.ports[primary]).execute_command("CLIENT KILL", "TYPE", "replica")

    def history(self, i: int) -> str:
        text = ""
        for path in glob.glob(f"{self.directory(i)}/appendonlydir/*.aof"):
            with open(path, errors="replace") as f:
                text += f.read()
        return text
