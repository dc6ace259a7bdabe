"""The wallet service loses and doubles no acknowledged transfer under kill -9, and the tools work against it.

usage: wallet_service_test.py SOURCE_DIR BUILD_DIR [KILLS [SEED]]
"""

import collections
import concurrent.futures
import json
import random
import sys
import threading

KILLS = int(sys.argv[3]) if sys.argv[3:] else 4
SEED = int(sys.argv[4]) if sys.argv[4:] else 1
sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import await_settled, tool  # noqa: E402
from processes import HOST, Processes, await_  # noqa: E402
from scenes import BUILD, says  # noqa: E402
from wallets import SOURCE, request, send_transfer, start_members  # noqa: E402

ACCOUNTS = ["bank", "anna", "ravi", "meera"]


def until(what, statuses, attempt):
    return await_(what, lambda: (response := attempt())[0] in statuses and response)[:2]


def new_id(members, rng):
    return until("an id", [200], lambda: request(rng.choice(members).app, "POST", "/transfers"))[1]["id"]


def settle(members, rng, transfer_id, order):
    return until("the result of a transfer", [200, 409], lambda: send_transfer(rng.choice(members).app, transfer_id, order))


def pay(members, rng, acknowledged, stop):
    while not stop.wait(0.005):
        source, target = rng.sample(ACCOUNTS, 2)
        transfer_id, order = new_id(members, rng), {"from": source, "to": target, "amount": rng.randrange(1, 10**9)}
        status, body = settle(members, rng, transfer_id, order)
        if status == 200:
            acknowledged.append((transfer_id, order, body["lsn"]))


def check_requests(members, rng):
    primary = await_settled(members)
    follower = next(m for m in members if m is not primary)
    transfer_id, order = new_id(members, rng), {"from": "nobody", "to": "anna", "amount": 1}
    path = f"/transfers/{transfer_id}"
    redirect = until("a redirect", [307], lambda: request(follower.app, "PUT", path, order))[1]
    assert redirect["location"] == f"http://{HOST}:{primary.app}{path}", redirect
    assert settle(members, rng, transfer_id, order)[0] == 409
    for bad in {"amount": -1}, {"amount": 1.5}, {"amount": 2**64}, {"to": 1}, {"to": "a b"}:
        assert send_transfer(primary.app, transfer_id, {**order, "from": "bank", **bad})[0] == 400, bad
    assert until("a balance", [200], lambda: request(follower.app, "GET", "/balances/anna"))[1] == {"balance": 0}
    assert request(follower.app, "GET", f"/balances/anna?lsn={2**64}")[0] == 400


def kill_during_transfers(members, rng):
    acknowledged, stop = [], threading.Event()

    def await_transfers():
        before = len(acknowledged)
        await_("transfers", lambda: len(acknowledged) >= before + 10)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        clients = [pool.submit(pay, members, random.Random(rng.random()), acknowledged, stop) for _ in range(3)]
        try:
            for kill in range(KILLS):
                primary = await_settled(members)
                await_transfers()
                victim = rng.choice([m for m in members if m is not primary]) if kill % 4 == 2 else primary
                victim.kill()
                recent = acknowledged[-5:]
                await_transfers()
                for transfer_id, order, lsn in recent:  # as if the response had been lost
                    assert settle(members, rng, transfer_id, order) == (200, {"lsn": lsn}), order
                victim.start()
        finally:
            stop.set()
        for client in clients:
            client.result()
    return acknowledged


def check_balances(members, acknowledged):
    expected = collections.Counter()
    for _, order, _ in acknowledged:
        expected[order["from"]] -= order["amount"]
        expected[order["to"]] += order["amount"]
    last = max(lsn for _, _, lsn in acknowledged)
    for m in members:
        for name in ACCOUNTS:
            _, body = until("a balance", [200], lambda m=m, name=name: request(m.app, "GET", f"/balances/{name}?lsn={last}"))
            assert body["balance"] == expected[name], f"{m.name} has {body} for {name}, not {expected[name]}"


def check_tools(members):
    primary = await_settled(members)

    def doctor_finds_nothing_critical():
        done = tool("doctor", "--timeout", "20s", "--json", primary.resp)
        report = json.loads(done.stdout)
        return len(report["nodes"]) == 3 and all(f["level"] != "critical" or f["finding"] == "disk-soon-full" for f in report["findings"])

    await_("the doctor's approval", doctor_finds_nothing_critical)
    for m in members:
        says(m.request("/", headers={"Accept": "text/html,application/xhtml+xml"})[2], "<script>")
        assert request(m.http, "GET", "/status")[0] == 200  # which the page shows
    primary.stop()
    await_("a successor", lambda: any(m.status()["role"] == "primary" for m in members if m is not primary))


def main():
    with open(f"{SOURCE}/docs/examples/wallet/wallet.py") as example:
        assert len(example.readlines()) < 150, "the example must stay short"
    rng = random.Random(SEED)
    with Processes("wallets") as processes:
        # The long lease keeps a busy machine from causing failovers. A killed primary is replaced early.
        members = start_members(processes, BUILD, "--lease-ttl", "30s", "--renew-interval", "200")
        check_requests(members, rng)
        acknowledged = kill_during_transfers(members, rng)
        check_balances(members, acknowledged)
        check_tools(members)
    print(f"{len(acknowledged)} transfers survived {KILLS} kills")


main()
