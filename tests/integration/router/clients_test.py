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
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Etcd, Router, await_primary, await_settled, run, start_cluster
from processes import PATIENCE_S, await_
from routed import switch_over
from scenes import BUILD, has_npm_packages, play

HERE = os.path.dirname(os.path.abspath(__file__))
FAULTS = int(os.environ.get("FAULTS", "4"))


def client_commands():
    run("go", "build", "-o", "transfers", f"{HERE}/transfers.go", timeout=None,  # with an empty cache, it compiles for minutes on a busy machine
        env={"GO111MODULE": "off", "GOPATH": "/usr/share/gocode", "GOCACHE": f"{BUILD}/go-cache", "CGO_ENABLED": "0"})
    commands = {"redis-py": ["/usr/bin/python3", f"{HERE}/transfers.py"], "go-redis": ["./transfers"]}
    if has_npm_packages():
        commands["ioredis"] = ["env", f"NODE_PATH={BUILD}/clients/node_modules", "node", f"{HERE}/transfers.js"]
    return commands


def no_fault_reaches_the_clients(n1, n2, n3, processes):
    commands = client_commands()
    nodes = n1, n2, n3
    start_cluster(nodes, "--mode=sync", *Etcd(processes).start().node_flags(), "--failover-cooldown=0", "--auto-rejoin")
    router = Router(processes, await_settled(nodes)).start("--timeout=50s").await_followers(2)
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
        primary = await_settled(nodes)
        follower = choice.choice([n for n in nodes if n is not primary])
        await_progress()
        if fault % 5 in (0, 4):
            switch_over(primary, follower)
        else:
            victim = (follower if fault % 5 == 3 else primary).kill()
            if fault % 5 == 1:
                await_primary(nodes)
            victim.start()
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


play(no_fault_reaches_the_clients)
