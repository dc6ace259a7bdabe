#!/usr/bin/python3
"""Compares the failover time of the Python wallet service with that of daemons that have the same settings.

It measures the time from kill -9 of the primary to the next acknowledged write, alternating between the two clusters.
It needs etcd and python3-redis (./dw setup full).
"""

import argparse
import os
import random
import statistics
import sys
import time

import redis  # type: ignore[import]

sys.path.insert(0, f"{os.path.dirname(os.path.abspath(__file__))}/../tests/support")
from nodes import await_settled
from processes import HOST, PATIENCE_S, Processes
from wallets import Member, request, send_transfer, start_members


def write(member: Member, daemons: bool) -> bool:
    if not daemons:
        _, body, _ = request(member.app, "POST", "/transfers")
        return bool(body) and send_transfer(member.app, body["id"], {"from": "bank", "to": "anna", "amount": 1})[0] == 200
    try:
        with redis.Redis(HOST, member.resp, socket_timeout=PATIENCE_S) as client:
            return bool(client.incr("anna"))
    except redis.RedisError:
        return False


def failover_ms(members: list[Member], daemons: bool) -> float:
    primary = await_settled(members)
    write(primary, daemons)
    time.sleep(random.uniform(1, 2))  # the time depends on where the kill falls between two renewals of the lease
    start = time.monotonic()
    primary.kill()
    while not any(write(member, daemons) for member in members if member is not primary):
        if time.monotonic() > start + PATIENCE_S:
            sys.exit("no follower has taken over")
        time.sleep(0.01)
    elapsed = time.monotonic() - start
    primary.start(wait=False)
    await_settled(members)
    return elapsed * 1000


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", default="build/release", help="the folder with the daemons and libdabbawal-server.so")
    parser.add_argument("--rounds", type=int, default=10)
    args = parser.parse_args()
    build = os.path.abspath(args.bin)
    with Processes("wallets") as embedded, Processes("daemons") as separate:
        clusters = {False: start_members(embedded, build), True: start_members(separate, build, daemons=True)}
        rounds = [{daemons: failover_ms(members, daemons) for daemons, members in clusters.items()} for _ in range(args.rounds)]
    for daemons in clusters:
        times = sorted(result[daemons] for result in rounds)
        print(f"{'daemons' if daemons else 'wallets'}: median {statistics.median(times):.0f} ms ({times[0]:.0f} to {times[-1]:.0f})")


if __name__ == "__main__":
    main()
