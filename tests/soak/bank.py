"""The workload of two-phase commit: tellers move money between the regions, as docs/guides/two-phase-commit.md describes.

All accounts start at zero and may be overdrawn. Each transfer writes a receipt with its amount in both regions.
"""

import collections
import json
import re
import time

from clients import DONE, IN_DOUBT, NOT_DONE, new_token
from violations import DATA, WRITES, need, verify
from workloads import Workload, elements
from world import PRIMARY

ACCOUNTS = 50
Transfer = collections.namedtuple("Transfer", "token decider amount")


def listed(region):
    """Returns the state of each transaction that is prepared or waits for a confirmation."""
    records = (dict(zip(record[::2], record[1::2], strict=True)) for record in region.primary().admin("DW.PREPARED"))
    return {record["id"]: record["state"] for record in records}


class Bank(Workload):
    def __init__(self, world, name):
        super().__init__(world, name)
        self.retired, self.applied = collections.Counter(), collections.Counter()

    def part(self, op, region, account):
        amount = -op.detail.amount if region is op.region else op.detail.amount
        return ("INCRBY", f"bank:account:{account}", amount), ("HINCRBY", f"bank:receipts#{op.round}", op.id, amount)

    def operate(self, worker, op, rng):
        """The teller's own region pays and decides. After an unclear reply, the teller leaves the rest to the clusters."""
        here, there = op.region, op.region.other
        payer, payee, amount, thinks_s = rng.randrange(ACCOUNTS), rng.randrange(ACCOUNTS), rng.randint(1, 99), rng.random() * 0.4
        decider, other = (worker.connection(True, region, "teller") for region in (here, there))
        outcome, info = decider.send(("INFO", "replication"))
        if outcome != DONE:
            return NOT_DONE, info
        op.detail = token, cluster, _ = Transfer(new_token(), re.search(r"master_replid:(\w{32})", info)[1], amount)
        outcome, reply = decider.send(["MULTI"], *self.part(op, here, payer), ("DW.PREPARE", token, "DECIDER", cluster, 0, 2))
        if outcome == DONE:
            outcome, reply = other.send(["MULTI"], *self.part(op, there, payee), (
                "DW.PREPARE", token, "DECIDER", cluster, 1, 2, "REMOTES", here.addresses, "USER", "peer", "CREDENTIALS", here.name))
        if outcome != DONE:
            for connection in (decider, other):
                connection.send(("DW.ABORT", token))
            return NOT_DONE, reply
        time.sleep(thinks_s)  # so that faults meet prepared transactions
        op.idle_s = thinks_s
        outcome, reply = decider.send(("DW.COMMIT", token))
        if outcome == DONE:
            other.send(("DW.COMMIT", token))
        elif reply.startswith("CONFLICT"):
            other.send(("DW.ABORT", token))
            return NOT_DONE, reply
        return DONE if outcome == DONE else IN_DOUBT, reply

    def await_finished(self):
        for region in self.world.regions:
            self.world.until(f"the transactions in {region.name} to finish", lambda r=region: need(not (left := listed(r)), left))

    def check(self, data):
        self.applied.clear()
        for op in (op for op in self.ops if op.detail):
            paid, received = (int(elements(data[region], f"bank:receipts#{op.round}").get(op.id, 0)) for region in (op.region, op.region.other))
            verify(DATA, paid + received == 0, f"{op} moved {paid} in one bank and {received} in the other")
            op.judge(received // op.detail.amount)
            self.applied[op.round, op.region] += paid
            self.applied[op.round, op.region.other] += received
        for region in self.world.regions:
            total = sum(int(value.elements[None]) for key, value in data[region].items() if key.startswith("bank:account:"))
            expected = self.retired[region] + sum(amount for (_, where), amount in self.applied.items() if where is region)
            verify(DATA, total == expected, f"the accounts in {region.name} hold {total}, but the receipts add up to {expected}")

    def retire(self, round_):
        super().retire(round_)
        for region in self.world.regions:
            self.retired[region] += self.applied[round_, region]

    def begin(self, region):
        """A rebuilt bank gets its old balance from the other bank's books. `repair` adds the latest transfers."""
        region.write(("SET", "bank:account:brought-forward", self.retired[region]))

    # ---- the runbook "After lost history"

    def receipts(self, region):
        rounds = {op.round for op in self.ops}
        replies = region.primary().pipeline(("DW.READ", "STRONG"), *(("HKEYS", f"bank:receipts#{round_}") for round_ in rounds))
        return {id_ for reply in replies[1:] for id_ in reply}

    def repair(self, lost):
        """The clients must be paused."""
        self.world.until("the transfers to be repaired", lambda: self.repair_once(lost))

    def repair_once(self, lost):
        ops = {op.detail.token: op for op in self.ops if op.detail}
        states = {region: listed(region) for region in self.world.regions}
        have = {region: self.receipts(region) for region in self.world.regions}
        committed = {token for token, op in ops.items() if op.outcome == DONE or any(op.id in ids for ids in have.values())}

        prepared = [(token, region) for region in states for token, state in states[region].items() if state == "prepared"]
        for token, region in prepared:  # a participant waits until its decider has an outcome
            if region is ops[token].region or states[ops[token].region].get(token) != "prepared":
                region.cli("prepared", "resolve", PRIMARY, token, "commit" if token in committed else "abort", "--force")
        need(not prepared, f"still prepared: {prepared}")

        cluster = lost.primary().status()["cluster_id"]
        for op in (ops[token] for token in committed if ops[token].id not in have[lost]):
            loss = lost.losses[-1]
            verify(WRITES, loss.total or (op.ended >= loss.since and op.began <= loss.until), f"{op} is lost in {lost.name}")
            if op.region is lost and op.detail.decider == cluster:
                decision = lost.primary().call("DW.DECISION", op.detail.token, cluster)
                verify(DATA, decision != "aborted", f"the decider says that {op} was aborted, but it has committed in {lost.other.name}")
            account, receipt = self.part(op, lost, 0)
            lost.primary().call("EVAL", "if redis.call('HSETNX', KEYS[2], ARGV[1], ARGV[2]) == 1 then redis.call('INCRBY', KEYS[1], ARGV[2]) end",
                                2, account[1], *receipt[1:])
        for region in self.world.regions:
            for record in json.loads(region.cli("prepared", "list", PRIMARY, "--json")):
                region.cli("prepared", "resolve", PRIMARY, record["id"], "forget", "--force")
