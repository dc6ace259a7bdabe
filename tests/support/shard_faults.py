"""Moves slots between three shards without a pause, while nodes are killed and frozen, and checks what the clients have seen.

The soak's step `shards` and tests/histories/shards_test.py run it. The seed fixes the moves, the faults and the clients' commands,
but not their timing.
"""

import concurrent.futures
import random
import threading
import time

from nodes import attempt, await_failover_ready, await_settled, tool
from processes import await_, eventually
from shard_cluster import SLOTS, Shards
from shard_histories import History

FAULTS = "kill-source", "kill-target", "kill-both", "kill-all", "kill-follower", "freeze-source", "freeze-target", "freeze-follower"
STRAYS = 0, 0, 0.05, 0.3  # for each client of the registers, how often it ignores its map
FLAGS = "--auto-rejoin", "--failover-cooldown", 0, "--max-failovers-per-hour", 0, "--candidate-wait", "300ms", "--peer-timeout", "4s"


class Trial:
    def __init__(self, processes, seed, note):
        self.rng, self.seed, self.note, self.stopping = random.Random(seed), seed, note, threading.Event()
        self.deployment = Shards(processes, *FLAGS, etcd=True, lease="3s")
        self.shards = self.deployment.start("a", "b", "c", nodes=3)
        self.history = History([node for shard in self.shards for node in shard.nodes], self.stopping)
        self.owners = [self.shards[0]] * SLOTS
        self.moves, self.threads, self.moving = 0, [], self.shards[:2]  # the last has the current move's source and target

    # ---- the operator's thread. A node may fail at any time, so each request is repeated. ----

    def await_operator(self, what, condition):
        await_(what, lambda: self.stopping.is_set() or attempt(condition))

    def move(self, rng):
        first, count = rng.randrange(SLOTS), rng.choice((1, 2000, 8000, 8000))
        slots, rate = range(first, min(first + count, SLOTS)), rng.choice((None, None, 400_000))
        target = rng.choice([shard for shard in self.shards if shard is not self.owners[first]])
        self.moving = self.owners[first], target
        self.note(f"move {slots[0]}-{slots[-1]} to {target.name}")
        self.await_operator("the plan", lambda: self.deployment.plan(slots, target, rate) or True)
        self.await_operator("the move", lambda: not (status := target.status())["planned_slots"] and not status["importing_slots"])
        self.owners[slots.start:slots.stop] = [target] * len(slots)

    def rebalance(self):
        def read_owners():
            for shard in self.shards:
                for first, last, (_, port, *_), *_ in shard.call("CLUSTER", "SLOTS"):
                    if any(node.resp == port for node in shard.nodes):
                        self.owners[first:last + 1] = [shard] * (last + 1 - first)
            return True

        self.note("rebalance")
        self.await_operator("the rebalance", lambda: tool("shard", "rebalance", self.shards[0].addresses).returncode == 0)
        self.await_operator("the new owners", read_owners)

    def operate(self):
        rng = random.Random(f"{self.seed}/moves")
        while not self.stopping.is_set():
            self.rebalance() if self.moves % 8 == 3 else self.move(rng)
            self.moves += 1

    # ---- the faults ----

    def await_progress(self):
        """Waits for the end of a move, and for more writes of each client."""
        def counts():
            for thread in self.threads:
                if thread.done():
                    thread.result()
            return {"moves": self.moves, **self.history.successes}

        before = counts()
        eventually("all clients and the moves to go on", counts,
                   lambda now: len(now) == len(self.threads) and all(count > before.get(name, 0) for name, count in now.items()))

    def inject(self, fault):
        for shard in self.shards:
            await_settled(shard.nodes)
            await_failover_ready(*shard.nodes)
        roles = {shard: (shard.primary, self.rng.choice(shard.followers)) for shard in self.shards}
        self.await_progress()
        time.sleep(self.rng.uniform(0, 0.15))  # a random point of the next move
        how, who = fault.split("-")
        (source, target), either = self.moving, self.rng.randrange(2)
        victims = {"source": [source], "target": [target], "both": [source, target], "follower": [(source, target)[either]], "all": []}[who]
        nodes = [roles[shard][who == "follower"] for shard in victims]
        if who == "all":
            nodes = self.rng.sample(everyone := [node for shard in self.shards for node in shard.nodes], len(everyone))
        self.note(f"{fault}: {', '.join(node.name for node in nodes)}")
        for node in nodes:
            node.kill() if how == "kill" else node.freeze()
        if self.rng.random() < 0.75:
            for shard in victims:
                await_("a primary", lambda shard=shard: shard.primary)
        time.sleep(self.rng.uniform(0, 0.5))
        for node in nodes:
            node.start() if how == "kill" else node.thaw()

    def load(self, faults):
        with self.shards[0].primary.connect() as client:
            self.history.fill(client)
        with concurrent.futures.ThreadPoolExecutor(len(STRAYS) + 2) as pool:
            self.threads = [pool.submit(self.history.use_registers, f"{self.seed}/{n}", strays) for n, strays in enumerate(STRAYS)]
            self.threads += [pool.submit(self.history.count_exactly, f"{self.seed}/counter"), pool.submit(self.operate)]
            try:
                for fault in faults:
                    self.inject(fault)
                self.await_progress()
                self.await_progress()
            finally:
                self.stopping.set()
        for thread in self.threads:
            thread.result()

    def check(self):
        def settled():
            for shard in self.shards:
                await_settled(shard.nodes)
                self.deployment.await_moves(shard)
            self.deployment.await_cleanup()
            self.history.check_data(self.deployment)
            return True

        await_("the last reads", lambda: attempt(settled))  # a busy machine can cause another failover
        violation = self.history.violation(self.deployment.processes.dir)
        assert not violation, f"the history is not linearizable: {violation}"
        eventually("each slot to have one owner", lambda: sum(shard.status()["served_slots"] for shard in self.shards), SLOTS.__eq__)
        for shard in self.shards:
            eventually(f"equal data in the shard {shard.name}", lambda shard=shard: {attempt(node.checksum) for node in shard.nodes},
                       lambda sums: len(sums) == 1 and all(sums))


def run_trial(processes, seed, faults, note=lambda text: None):
    """Injects the faults in that order, and calls `note` for each move and fault. Returns the checked History."""
    trial = Trial(processes, seed, note)
    try:
        trial.load(faults)
        trial.check()
    except BaseException:
        for shard in trial.shards:
            for node in (node for node in shard.nodes if node.is_running() and not node.is_frozen()):
                print(node.name, attempt(shard.status, node))
        raise
    print(f"{trial.moves} moves and {len(faults)} faults: {trial.history.summary()}")
    return trial.history
