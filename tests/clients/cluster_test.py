"""Runs Redis Cluster clients while slots move and primaries fail. They have their default settings, apart from longer timeouts.

usage: [DW_GO_REDIS=GOPATH] [DW_JEDIS=CLASS_PATH] cluster_test.py SOURCE_DIR BUILD_DIR [SCENE...]

The variables replace the versions that `./dw setup full` installs: with another go-redis 9, and with Jedis 5.2 or later.

Each program in cluster/ takes the first shard's ports, its own name and, for TLS, a CA file and the password of root. It repeats
several jobs at once, and prints "JOB ok" or "JOB error TEXT" after each round. A round uses new keys, so an error does not spoil the
next one. The test feeds the job "pop", which therefore is blocked during each move.

A move or a switchover must cause no error. A killed primary may, but all jobs must then recover without a restart.
cluster/README.md lists the libraries' own limits, which the programs and the scenes avoid.
"""
# test: lua npm seconds=45

import collections
import concurrent.futures
import functools
import itertools
import os
import re
import subprocess
import sys
import threading
import time

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from beside_redis import peer_path
from cache import cache_directory
from nodes import Node, Refused, dabbawal, patiently, read_reply, run
from processes import HOST, PATIENCE_S, await_, eventually
from scenes import BUILD, SOURCE, has_npm_packages, play, skip
from shard_cluster import PASSWORD, Shards, key_slot

PROGRAMS, PEERS = f"{SOURCE}/tests/clients/cluster", f"{SOURCE}/build/peers"
FIXED_KEYS = 40  # fixed:N has the value N
JOBS = {"commands", "pipeline", "transaction", "script", "pop", "scan", "replica", "publish", "subscribe", "spublish", "ssubscribe"}


def go_redis():
    supplied, installed, program = os.environ.get("DW_GO_REDIS"), f"{PEERS}/go-redis", f"{BUILD}/clients/go_redis"
    if not os.path.exists(go := f"{PEERS}/go/bin/go") or not (supplied or os.path.exists(installed)):
        skip("go-redis 9 is not installed; run ./dw setup full")
        return {}
    # With -trimpath, checkouts share the cache. Without optimization, the first build needs a third of the time.
    run(go, "build", "-trimpath", "-gcflags=all=-N -l -dwarf=false", "-o", program, f"{PROGRAMS}/go_redis.go", timeout=None,
        env={"GO111MODULE": "off", "GOPATH": supplied or installed, "GOCACHE": str(cache_directory("go") or f"{BUILD}/go-cache"), "CGO_ENABLED": "0"})
    return {"go-redis": ([program], JOBS)}


def jedis():
    supplied, installed, classes = os.environ.get("DW_JEDIS"), f"{PEERS}/jedis", f"{BUILD}/clients/jedis"
    if not supplied and not os.path.exists(installed):
        skip("Jedis is not installed; run ./dw setup full")
        return {}
    path, quick_start = supplied or f"{installed}/*", ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
    run("javac", *(f"-J{flag}" for flag in quick_start), "-cp", path, "-d", classes, f"{PROGRAMS}/JedisJobs.java", timeout=None)
    return {"jedis": (["java", *quick_start, "-cp", f"{classes}:{path}", "JedisJobs"], JOBS if supplied else JOBS - {"replica"})}


@functools.cache
def libraries():
    """Returns the command and the jobs of each."""
    found = {"redis-py-4": (["/usr/bin/python3", f"{PROGRAMS}/redis_py.py"], JOBS - {"transaction", "scan", "replica", "spublish", "ssubscribe"})}
    if os.path.exists(python := f"{PEERS}/redis-py/bin/python"):
        found["redis-py-7"] = [python, f"{PROGRAMS}/redis_py.py"], JOBS
    else:
        skip("redis-py 7 is not installed; run ./dw setup full")
    if has_npm_packages():
        for name in "ioredis", "node_redis":
            found[name] = ["env", f"NODE_PATH={BUILD}/clients/node_modules", "node", f"{PROGRAMS}/{name}.js"], JOBS
    return found | go_redis() | jedis()


def switch_over(shard):
    new = shard.followers[0]
    dabbawal("switchover", shard.primary.address, new.address, *patiently(new))


class Application(threading.Thread):
    """Runs one program, and counts its rounds."""

    def __init__(self, shards, name, command, jobs):
        super().__init__(name=name, daemon=True)
        self.jobs, self.errors, self.streaks = jobs, [], collections.Counter()  # the good rounds since a job's last error
        access = [f"{shards.certs}/ca.crt", PASSWORD] if shards.certs else []
        ports = ",".join(str(node.resp) for node in shards.shards[0].nodes)
        with open(f"{shards.processes.dir}/{name}.log", "w") as log:
            self.process = subprocess.Popen([*command, ports, name, *access], stdout=subprocess.PIPE, stderr=log, text=True)
        shards.processes.running.append(self.process)
        self.start()

    def run(self):
        for line in self.process.stdout:
            job, result = line.rstrip().split(" ", 1)
            if result == "ok":
                self.streaks[job] += 1
            else:
                self.streaks[job] = 0
                self.errors.append(f"{self.name}: {job}: {result}")


class Applications:
    def __init__(self, shards, without=None):
        self.shards = shards
        with shards.client() as client:
            for n in range(FIXED_KEYS):
                client.call("SET", f"fixed:{n}", n)
        self.all = [Application(shards, name, *library) for name, library in libraries().items() if name != without]
        self.await_rounds("the start")

    def await_rounds(self, event, tolerated=None):
        """Waits until each job has had two good rounds in a row. The second has begun after the event.

        All errors must match the pattern `tolerated`."""
        def behind():
            assert all(app.process.poll() is None for app in self.all), f"a program has ended after {event}"
            errors = collections.Counter(error for app in self.all for error in app.errors)
            assert all(tolerated and re.search(tolerated, error) for error in errors), f"errors after {event}: {errors}"
            late = [(app.name, job) for app in self.all for job in app.jobs if app.streaks[job] < 2]
            for queue in (f"{name}:queue" for name, job in late if job == "pop"):
                if not client.call("LLEN", queue):
                    client.call("RPUSH", queue, "work")
            return late and (late, errors.most_common(5))

        for app in self.all:
            app.streaks.clear()
        with self.shards.client() as client:
            eventually(f"all jobs to go on after {event}", behind, lambda late: not late)

    def move(self, slots, target):
        """Leaves it to the nodes to tell each other."""
        self.shards.plan(slots, target)
        self.shards.await_moves(target)
        self.await_rounds(f"the move of {slots} to {target.name}")

    def fail_over(self, shard):
        old = shard.primary
        shard.fail_over()
        self.shards.await_agreement()
        self.await_rounds(f"the failover of {shard.name}", tolerated=".")
        shard.rejoin(old)
        self.shards.await_agreement()
        self.await_rounds(f"the return of {old.name}", tolerated=".")
        print(f"errors in the failover of {shard.name}:", {app.name: len(app.errors) for app in self.all})
        for app in self.all:
            app.errors.clear()

    def switch_over(self, shard):
        """When it updates its map, node-redis can close connections that another job still uses."""
        switch_over(shard)
        self.shards.await_agreement()
        self.await_rounds(f"the switchover in {shard.name}", tolerated="Disconnects client")
        for app in self.all:
            app.errors.clear()


def reads_served(node):
    return int(node.call("INFO", "stats").partition("keyspace_hits:")[2].split()[0])


def libraries_follow_moves_and_failovers(processes):
    shards = Shards(processes, "--auto-rejoin", etcd=True)
    a, b = shards.start("a", "b", nodes=3)
    shards.move(16383, b)  # Jedis 7 needs one of the primaries that it has seen at its start
    applications = Applications(shards, without="redis-py-4")  # it never updates the role of a node that it knows
    applications.move("8192-16383", b)
    applications.move("1-8191", b)
    applications.move("4096-12287", a)
    eventually("reads at the followers", lambda: [sum(map(reads_served, shard.followers)) for shard in shards], all)
    applications.switch_over(b)
    applications.fail_over(a)
    applications.move("1-4095", a)
    applications.move("1-16383", b)


def libraries_follow_moves_with_tls_and_users(processes):
    shards = Shards(processes, tls=True)
    a, b = shards.start("a", "b")
    applications = Applications(shards)
    applications.move("8192-16383", b)  # the libraries have not heard of a shard without slots
    applications.move("1-8191", b)
    applications.move("0-16382", a)


def a_pipeline_is_served_up_to_its_first_redirect(processes):
    """The libraries send the redirected commands again. A later command on the key must therefore not have run."""
    def send_pipelines():
        port, count = a.primary.resp, 0
        with a.primary.connect() as at_a, b.primary.connect() as at_b:
            while not stopping.wait(0.001):
                client = (at_a if port == a.primary.resp else at_b).send(*["INCR k", "INCR k", "GET k"] * 4)
                replies = [read_reply(client.file)[1] for _ in range(12)]
                served = [int(reply) for reply in itertools.takewhile(lambda reply: not isinstance(reply, Refused), replies)]
                assert served == [count + n for n in (1, 2, 2, 3, 4, 4, 5, 6, 6, 7, 8, 8)][:len(served)], replies
                assert all(str(reply).startswith("MOVED ") for reply in replies[len(served):]), replies
                if served:
                    count, last_served[:] = served[-1], [port]
                if len(served) < len(replies):
                    port = int(str(replies[-1]).rpartition(":")[2])

    shards, stopping, last_served = Shards(processes), threading.Event(), []
    a, b = shards.start("a", "b")
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        sender = pool.submit(send_pipelines)
        try:
            for target in (b, a) * 5:
                shards.plan(key_slot("k"), target)
                await_("the client to follow", lambda target=target: last_served == [target.primary.resp] or sender.done() and sender.result())
        finally:
            stopping.set()
    sender.result()


def redis_cli_follows_moves_and_failovers(processes):
    def redis_cli(node, *commands):
        output = run("redis-cli", "-c", "-p", node.resp, stdin="".join(f"{command}\n" for command in commands))
        return [line for line in output.splitlines() if not line.startswith("-> Redirected")]

    shards = Shards(processes)
    a, b = shards.add("a", nodes=3), shards.add("b")
    shards.await_agreement()
    assert redis_cli(a.followers[0], "SET foo 1", "INCR bar") == ["OK", "1"]
    shards.move("8192-16383", b)
    assert key_slot("bar") < 8192 <= key_slot("foo")
    assert redis_cli(a.followers[0], "INCR foo", "INCR bar", "EVAL \"return redis.call('INCR', KEYS[1])\" 1 foo") == ["2", "2", "3"]
    a.fail_over()
    shards.await_agreement()
    assert redis_cli(b.primary, "INCR bar", "INCR foo") == ["3", "4"]


def the_benchmark_follows_moves_and_a_switchover(processes):
    """As with Valkey, it knows only the nodes that it connects to at its start, and exits if one of them is killed."""
    def errors():
        """The benchmark counts an error as a request and prints nothing, so this asks the nodes. It skips the codes that ask for a retry."""
        return collections.Counter({(node.name, code): int(count) for node in filter(Node.is_running, processes.nodes)
                                    for code, count in re.findall(r"errorstat_(\w+):count=(\d+)", node.call("INFO", "errorstats"))
                                    if code not in ("MOVED", "TRYAGAIN", "CLUSTERDOWN")})

    def start(name, *flags):
        earlier_errors.update(errors() - earlier_errors)
        return processes.run(name, program, "--cluster", "-h", HOST, "-p", b.primary.resp, "-c", 4, "--rps", 300, "-t", "incr", "-n", 10**9, "-q", *flags)

    def await_growth(what, counts, step):
        """It has its own time limit, because await_ waits for minutes while the benchmark uses the CPU."""
        def has_grown():
            is_late, now = time.monotonic() > deadline, counts()
            assert benchmark.poll() is None, "the benchmark has ended"
            assert not (new := errors() - earlier_errors), f"the benchmark gets errors: {dict(new)}"
            grown = all(count > then + step for count, then in zip(now, before, strict=True))
            assert grown or not is_late, f"the benchmark has stalled: {what} went from {before} to {now}"
            return grown

        before, deadline = counts(), time.monotonic() + PATIENCE_S / 2
        await_(what, has_grown)

    def await_writes():
        await_growth("the LSNs of the shards", lambda: [shard.primary.status()["commit_lsn"] for shard in shards], 25)

    def await_increments(owner, slots):
        await_growth("the counters in the moved slots",
                     lambda: [sum(int(owner.call("GET", key)) for key in owner.call("KEYS", "counter:*") if key_slot(key) in slots)], 15)

    program = f"{os.path.dirname(peer_path('valkey'))}/valkey-benchmark"
    if not os.path.exists(program):
        skip("Valkey is not installed; run ./dw setup full")
        return
    shards, earlier_errors = Shards(processes), collections.Counter()
    a, b = shards.add("a", nodes=3), shards.add("b")
    shards.move("8192-16383", b)
    shards.await_agreement()
    benchmark = start("primaries")
    await_writes()
    for slots, target in (range(4096), b), (range(12288, 16384), a), (range(4096), a):
        shards.move(slots, target)
        await_increments(target, slots)

    benchmark.kill()
    benchmark.wait()
    benchmark = start("all-nodes", "--rfr", "all")
    await_writes()
    switch_over(a)
    await_writes()

    a.fail_over()
    assert benchmark.wait(PATIENCE_S) == 1
    shards.await_agreement()
    benchmark = start("after-the-failover")
    await_writes()


if __name__ == "__main__":
    play(libraries_follow_moves_and_failovers, libraries_follow_moves_with_tls_and_users, a_pipeline_is_served_up_to_its_first_redirect,
         redis_cli_follows_moves_and_failovers, the_benchmark_follows_moves_and_a_switchover)
