"""Runs redis-py, ioredis and go-redis through the router while a sync cluster with etcd suffers kills and switchovers.

usage: [FAULTS=50] clients_test.py SOURCE_DIR BUILD_DIR

Each transfers.* program takes the router's port and the names of its workers. In each round, a worker increments its
counter, and moves 1 from the shared key "bank" to its account twice: with MULTI, and with WATCH. It checks each result,
and reads it back on another connection. Any error ends the program. When its standard input ends, the program prints
each worker's name and number of rounds.
"""
# test: lua npm

import os
import random
import subprocess

from routed import BUILD, HOST, PATIENCE_S, Node, Router, await_, http_ok, run, run_tests

HERE = os.path.dirname(os.path.abspath(__file__))
FAULTS = int(os.environ.get("FAULTS", "4"))


class Cluster:
    def __init__(self, processes):
        self.etcd = processes.start_etcd()
        self.nodes = [Node(processes, "n0")]
        self.nodes += [Node(processes, f"n{i}", self.nodes[0]) for i in (1, 2)]
        for node in self.nodes:
            self.start(node)

    def start(self, node):
        peers = ",".join(f"{HOST}:{other.listen}" for other in self.nodes if other is not node)
        node.start(f"--node-id={node.listen}", f"--peers={peers}", "--mode=sync", "--acks=1", f"--coordinator=etcd://{HOST}:{self.etcd}",
                   "--cluster-name=bank", "--failover-cooldown=0", "--auto-rejoin")

    def primary(self):
        return next((n for n in self.nodes if n.process.poll() is None and http_ok(n.http, "/primary")), None)

    def settled(self):
        primary = self.primary()
        return primary if primary and all(n is primary or http_ok(n.http, "/replica") for n in self.nodes) else None

    def restart(self, node, after_failover=False):
        node.process.kill()
        node.process.wait()
        if after_failover:
            await_("another primary", self.primary)
        self.start(node)

    def switch_over(self, old, new):
        """On a busy machine, a switchover may time out, or finish after it has timed out."""
        def done():
            run("dabbawal", "switchover", f"{HOST}:{old.resp}", f"{HOST}:{new.resp}", code=None)
            return self.primary() not in (old, None)

        await_("the switchover", done)


def client_commands():
    run("go", "build", "-o", "transfers", f"{HERE}/transfers.go",
        env={"GO111MODULE": "off", "GOPATH": "/usr/share/gocode", "GOCACHE": f"{BUILD}/go-cache", "CGO_ENABLED": "0"})
    commands = {"redis-py": ["/usr/bin/python3", f"{HERE}/transfers.py"], "go-redis": ["./transfers"]}
    if os.path.exists(f"{BUILD}/clients/installed"):
        commands["ioredis"] = ["env", f"NODE_PATH={BUILD}/clients/node_modules", "node", f"{HERE}/transfers.js"]
    else:
        print("NO NPM REGISTRY: ioredis was not tried")
    return commands


def no_fault_reaches_the_clients(processes):
    commands = client_commands()
    cluster = Cluster(processes)
    router = Router(processes, await_("the cluster", cluster.settled), "--timeout=50s").ready(2)
    observer, clients, workers = router.client(), [], []
    observer.set("bank", 0)
    for library, command in commands.items():
        workers += [f"{library}-1", f"{library}-2"]
        clients.append(subprocess.Popen([*command, str(router.resp), *workers[-2:]], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
    processes.running += clients

    def rounds():
        assert all(client.poll() is None for client in clients), "a client has failed"
        return [int(n or 0) for n in observer.mget(workers)]

    def await_progress():
        before = rounds()
        await_("each worker to go on", lambda: all(now > then + 2 for now, then in zip(rounds(), before, strict=True)))

    choice = random.Random(1)
    for fault in range(FAULTS):
        primary = await_("the cluster to settle", cluster.settled)
        follower = choice.choice([n for n in cluster.nodes if n is not primary])
        await_progress()
        if fault % 5 in (0, 4):
            cluster.switch_over(primary, follower)
        else:
            cluster.restart(follower if fault % 5 == 3 else primary, after_failover=fault % 5 == 1)
    await_progress()
    done = dict(line.split() for client in clients for line in client.communicate(timeout=PATIENCE_S)[0].splitlines())
    assert not any(client.returncode for client in clients) and sorted(done) == sorted(workers), done
    for name, n in done.items():
        assert [int(x) for x in observer.mget(name, f"{name}:account")] == [int(n), 2 * int(n)], name
    assert int(observer.get("bank")) == -2 * sum(map(int, done.values()))
    status = router.status()
    assert not status["timeouts"] and not status["in_doubt"] and status["primary_changes"] >= min(FAULTS, 2), status
    print(f"{FAULTS} faults, {status['primary_changes']} changes of the primary, {status['retries']} retries; rounds: {done}")
    router.stop()


run_tests(no_fault_reaches_the_clients)
