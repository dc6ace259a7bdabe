"""Destroys the main site of a two-site cluster under load, measures the RPO and the RTO, and fails back.

Run by `./dw demo disaster`. It exits with code 1 if an acknowledged write is lost. A slow recovery is only reported.
"""

import argparse
import itertools
import pathlib
import statistics
import sys
import time

from narration import say, step, stop_on_signals

SOURCE = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, f"{SOURCE}/tests/support")
from nodes import dabbawal, use_programs  # noqa: E402
from processes import await_  # noqa: E402
from sites import MAIN, RECOVERY, THIRD, Sites  # noqa: E402

ROUND_TRIP_MS = 35
RTO_TARGET_S = 10
WRITERS_PER_SITE = 4


def operate(*words):
    """Shows and runs a dabbawal command. A node among the words stands for its address."""
    say(f"$ dabbawal {' '.join(getattr(word, 'name', word) for word in words)}")
    dabbawal(*(getattr(word, "far_client", word) for word in words))


def show_protection(sites, state):
    primary = sites.await_protection(state)
    in_sync = [region["name"] for region in primary.status()["regions"]["list"] if region["in_sync"]]
    say(f"the primary is {primary.name} in {primary.site}; protection is {state}; in sync: {', '.join(in_sync)}")


def show_load(sites, site):
    sites.await_writes(site, 100)
    latency_s = statistics.median(replied - sent for _, sent, replied in sites.acknowledged(site)[-100:])
    say(f"{len(sites.acknowledged())} writes acknowledged so far; a commit takes {latency_s * 1000:.1f} ms")
    if site == MAIN and latency_s * 1000 < ROUND_TRIP_MS:
        sys.exit("the commits did not wait for the other site")


def acknowledged_keys(sites, site=""):
    return [key for key, _, _ in sites.acknowledged(site)]


def set_up(sites, region_timeout):
    step(f"1. Two sites and a third etcd vote, each {ROUND_TRIP_MS} ms from the others (round trip)")
    sites.start_all()
    for site in MAIN, RECOVERY, THIRD:
        say(f"{site:10} " + ", ".join(f"{'node' if server in sites.nodes else 'etcd'} {server.name}" for server in sites.at(site)))
    say(f"etcd's leader is in {MAIN}, which is the slowest case")
    say(f"the nodes use their default timeouts{', except one' if region_timeout else ''}; etcd's election timeout is 500 ms, to suit the link")
    operate("cluster", "set", sites.nodes[0], "ack-regions=1", "on-region-loss=continue", *[f"region-timeout={region_timeout}"] * bool(region_timeout))
    if (primary := sites.await_protection("full")).site != MAIN:  # on a busy machine, the first primary can lose its lease
        operate("switchover", primary, sites.nodes[0], "--timeout", "30s")
    show_protection(sites, "full")

    step(f"2. Load: {WRITERS_PER_SITE} clients at each site write whenever their site has the primary")
    sites.start_writers(WRITERS_PER_SITE)
    show_load(sites, MAIN)


def lose_main_site(sites):
    step(f"3. Disaster: {MAIN} goes silent, and its nodes and its etcd member get kill -9")
    sites.await_protection("full")
    lost_at = time.monotonic()
    sites.lose(MAIN)
    say("it neither closes nor refuses connections, so the survivors wait for the primary's lease to expire")
    replies = await_(f"a write in {RECOVERY}", lambda: [replied for _, _, replied in sites.acknowledged(RECOVERY) if replied > lost_at])
    show_protection(sites, "reduced")
    rto_s, keys = replies[0] - lost_at, acknowledged_keys(sites, MAIN)
    say(f"RTO {rto_s:.1f} s from the disaster to the first acknowledged write ({'within' if rto_s < RTO_TARGET_S else 'MISSED'} "
        f"the target of {RTO_TARGET_S} s)")
    if missing := sites.primary().missing(keys):
        sys.exit(f"{len(missing)} of {len(keys)} acknowledged writes are lost, such as {missing[:5]}")
    say(f"RPO 0: all {len(keys)} writes that {MAIN} acknowledged were read back in {RECOVERY}")
    show_load(sites, RECOVERY)
    return rto_s


def fail_back(sites):
    step(f"4. {MAIN} returns and catches up")
    returned_at = time.monotonic()
    sites.restore(MAIN)
    show_protection(sites, "full")
    say(f"that took {time.monotonic() - returned_at:.1f} s")

    step(f"5. Fail back to {MAIN}, under load")
    primary = sites.await_followers(3)
    sites.await_writes(RECOVERY)
    before = len(sites.acknowledged())
    operate("switchover", primary, sites.nodes[0], "--timeout", "30s")
    sites.await_writes(MAIN)
    replies = [replied for _, _, replied in sites.acknowledged()[before - 1:]]
    say(f"writes paused for {max(b - a for a, b in itertools.pairwise(replies)):.1f} s")
    show_protection(sites, "full")
    show_load(sites, MAIN)


def verify(sites):
    step("6. Read every acknowledged write from every node")
    sites.stop_writers()
    keys = acknowledged_keys(sites)
    for node in sites.nodes:
        await_(f"all writes on {node.name}", lambda node=node: not node.missing(keys))
        say(f"{node.name} in {node.site} has all {len(keys)}")


def main(words=None, kind=Sites):
    parser = argparse.ArgumentParser(prog="./dw demo disaster", description=__doc__)
    parser.add_argument("--bin", default=f"{SOURCE}/build/release", help="the directory of the dabbawal programs")
    parser.add_argument("--region-timeout", help="a longer one keeps a pause of a busy machine from counting as the loss of a site")
    arguments = parser.parse_args(words)
    use_programs(arguments.bin)
    stop_on_signals()
    began = time.monotonic()
    with kind("disaster", ROUND_TRIP_MS) as sites:
        try:
            set_up(sites, arguments.region_timeout)
            rto_s = lose_main_site(sites)
            fail_back(sites)
            verify(sites)
        except KeyboardInterrupt:
            return 130
    print(f"\nRPO 0, RTO {rto_s:.1f} s; done in {time.monotonic() - began:.0f} s. docs/operations/two-sites.md explains this set-up.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
