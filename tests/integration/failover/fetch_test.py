"""Tests promotions that must first fetch commits, with real daemons.   usage: fetch_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan tsan coverage

import json
import os
import pathlib
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Etcd, dabbawal, start_cluster
from processes import HOST, await_
from scenes import doctor, play, says

KEYS = [f"paid:{i}" for i in range(20)]
PATIENTLY = ("--timeout", "30s")
SMALL_LOG = ("--segment-bytes", "64k", "--retain-bytes", "0", "--memtable", "64k")


def coordinator(etcd):
    return *etcd.node_flags(), "--renew-interval", "200"


def recorded_version(etcd):
    """Returns the membership version in the cluster's record in etcd."""
    return int(json.loads(etcd.value("/dabbawal/shop/epoch")).get("members_version", 0))


def start(cluster, *own_flags):
    start_cluster(cluster, "--mode", "sync", "--ack-timeout", "60s", own=dict(zip(cluster, own_flags, strict=True)).get)
    cluster[0].await_followers(2)
    cluster[1].await_lsn("durable_lsn", cluster[0].set("first", 1))


def write_without(absent, primary, value_bytes=10):
    """Only the third node acknowledges these writes. Returns the values and the last LSN."""
    absent.kill()
    values = [os.urandom(value_bytes) for _ in KEYS]
    return values, max(primary.set(key, value) for key, value in zip(KEYS, values, strict=True))


def check_takeover(candidate, source, values):
    await_("the new primary and its follower", lambda: any(f["state"] == "streaming" and f["counts"] for f in candidate.status()["followers"]))
    source.await_lsn("durable_lsn", candidate.set("after", 1))
    assert candidate.redis.mget(KEYS) == values
    assert source.status()["role"] == "follower"


def a_failover_fetches_from_a_node_with_priority_0_over_tls_and_with_encryption(n1, n2, n3):
    folder, etcd = n1.processes.dir, coordinator(Etcd(n1.processes).start())
    dabbawal("keys", "init", f"{folder}/key")
    dabbawal("certs", "init", "--dir", f"{folder}/certs")
    for node in (n1, n2, n3):
        dabbawal("certs", "node", node.name, HOST, "--dir", f"{folder}/certs")

    def secure(node):
        return *etcd, "--key-file", f"{folder}/key", "--tls-dir", f"{folder}/certs/node-{node.name}", "--tls", "optional"
    start((n1, n2, n3), secure(n1), secure(n2), (*secure(n3), "--priority", 0))
    values, _ = write_without(n2, n1)
    n1.kill()
    n2.start()
    check_takeover(n2, n3, values)
    assert n2.metric("tls_plain_links") == [0]
    n2.freeze()  # otherwise it could rename a spare segment between the listing and the read
    segments = list(pathlib.Path(n2.dir).glob("wal-*/*"))
    assert segments and not any(values[0] in f.read_bytes() for f in segments)
    n2.thaw()


def a_failover_gets_a_checkpoint_from_a_node_without_a_coordinator(n1, n2, n3):
    etcd = coordinator(Etcd(n1.processes).start())
    start((n1, n2, n3), etcd, etcd, SMALL_LOG)
    values, _ = write_without(n2, n1, 30000)
    await_("a trimmed log", lambda: n1.set("more", os.urandom(30000)) and n3.status()["oldest_lsn"] > 10)
    n1.kill()
    n2.start()
    check_takeover(n2, n3, values)
    n2.await_log("installed the checkpoint")


def miss_a_membership_change(n1, n2, n3):
    """Returns the values that n2 lacks. Only n3 is left running, and it has priority 0."""
    etcd = Etcd(n1.processes).start()
    start((n1, n2, n3), *[coordinator(etcd)] * 3)
    dabbawal("member", "set", n1.resp, 3, "priority=1")
    n2.await_lsn("applied_lsn", n1.set("second", 1))
    values, _ = write_without(n2, n1)
    dabbawal("member", "set", n1.resp, 3, "priority=0")
    version = n1.status()["membership"]["version"]
    await_("the version in etcd", lambda: recorded_version(etcd) == version)
    n1.kill()
    return values


def a_candidate_that_has_missed_a_membership_change_takes_over(n1, n2, n3):
    values = miss_a_membership_change(n1, n2, n3)
    n2.start()
    check_takeover(n2, n3, values)


def it_also_does_if_it_has_voted_for_a_node_that_died(n1, n2, n3, spare):
    values = miss_a_membership_change(n1, n2, n3)
    with_coordinator, old_address = n2.flags, n1.listen
    n2.start("--node-id", 2, "--mode", "sync", "--primary", old_address)
    n1.listen = spare.listen  # its voters know only the old address, so it never streams to them
    n1.start("--node-id", 1, "--mode", "sync")
    dabbawal("follow", n1.resp, n3.listen)
    dabbawal("promote", n1.resp, *PATIENTLY)
    n2.await_log("promised epoch")
    n1.kill()
    assert n2.status()["durable_lsn"] < n3.status()["durable_lsn"]
    n2.kill()
    n2.start(*with_coordinator)
    check_takeover(n2, n3, values)


def an_operator_promotes_past_a_delayed_follower(n1, n2, n3):
    def await_third_node():
        n2.await_status("the id of the third node", lambda status: any(peer["node_id"] == "3" for peer in status["quorum"]["peers"]))

    start((n1, n2, n3), (), (), ("--apply-delay", "1h"))
    await_third_node()
    values, _ = write_without(n2, n1)
    n1.kill()
    n2.start()
    await_third_node()
    advice = await_("the doctor to miss the primary",
                    lambda: next((f for f in doctor(n2.resp, n3.resp)["findings"] if f["finding"] == "no-primary"), None))
    assert [c.split()[1:3] for c in advice["commands"]] == [["promote", n2.address]], advice
    dabbawal("promote", n2.resp, *PATIENTLY)
    check_takeover(n2, n3, values)
    assert n3.redis.exists(*KEYS) == 0


def time_out_while_fetching(candidate):
    fetches = candidate.log().count("before the promotion")
    with candidate.connect() as client:
        client.send(["DW.PROMOTE", "TIMEOUT", 20000])
        await_("the fetch", lambda: candidate.log().count("before the promotion") > fetches)
        clock.skip(20)
        says(client.raw().decode(), "still fetching")


@clock.controlled()
def a_fetch_outlasts_its_promotion_and_the_loss_of_its_source_loses_nothing(n1, n2, n3):
    start((n1, n2, n3), (), (), ("--priority", 0, "--catch-up-rate", "64k"))
    values, lsn = write_without(n2, n1, 400000)
    n1.kill()
    n2.start()
    time_out_while_fetching(n2)
    n3.kill()
    says(dabbawal("promote", n2.resp, *PATIENTLY, code=1), "only 1 nodes can give one")
    n3.start()
    time_out_while_fetching(n2)
    n3.redis.config_set("catch-up-rate", 0)
    n2.await_lsn("durable_lsn", lsn)
    dabbawal("promote", n2.resp, *PATIENTLY)
    check_takeover(n2, n3, values)


def a_missed_membership_change_is_fetched_from_a_node_without_a_coordinator(n1, n2, n3):
    values = miss_a_membership_change(n1, n2, n3)
    n3.stop()  # a clean stop removes its key from etcd
    n3.start("--node-id", 3, "--mode", "sync", "--primary", n1.listen)
    n2.start()
    check_takeover(n2, n3, values)


play(a_failover_fetches_from_a_node_with_priority_0_over_tls_and_with_encryption,
     a_failover_gets_a_checkpoint_from_a_node_without_a_coordinator,
     a_candidate_that_has_missed_a_membership_change_takes_over,
     it_also_does_if_it_has_voted_for_a_node_that_died,
     a_missed_membership_change_is_fetched_from_a_node_without_a_coordinator,
     an_operator_promotes_past_a_delayed_follower,
     a_fetch_outlasts_its_promotion_and_the_loss_of_its_source_loses_nothing)
