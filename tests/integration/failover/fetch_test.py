"""Tests promotions that must first fetch commits, with real daemons.   usage: fetch_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan tsan coverage

import base64
import json
import os
import pathlib
import sys
import urllib.request

sys.path.insert(0, f"{sys.argv[1]}/tests/integration/doctor")
from common import HOST, PATIENCE_S, await_, doctor, play  # noqa: E402
from nodes import dabbawal, says  # noqa: E402

KEYS = [f"paid:{i}" for i in range(20)]
SMALL_LOG = ("--segment-bytes", "64k", "--retain-bytes", "0", "--memtable", "64k")


def coordinator(node):
    """The lease is long, so that load does not end it. A killed primary refuses connections and is replaced early."""
    return "--coordinator", f"etcd://{HOST}:{node.processes.start_etcd()}", "--cluster-name", "shop", "--lease-ttl", "60s", "--renew-interval", "200"


def recorded_version(url):
    """Returns the membership version in the cluster's record in etcd."""
    request = json.dumps({"key": base64.b64encode(b"/dabbawal/shop/epoch").decode()}).encode()
    with urllib.request.urlopen(f"{url.replace('etcd', 'http')}/v3/kv/range", request, PATIENCE_S) as answer:
        return int(json.loads(base64.b64decode(json.load(answer)["kvs"][0]["value"])).get("members_version", 0))


def start(cluster, *own_flags):
    peers = ",".join(str(n.listen) for n in cluster)
    for i, (node, flags) in enumerate(zip(cluster, own_flags, strict=True)):
        node.start("--node-id", i + 1, "--peers", peers, "--mode", "sync", "--ack-timeout", "60s", *flags, *(("--primary", cluster[0].listen) if i else ()))
    await_("the followers", lambda: sum(f["state"] == "streaming" and f["counts"] for f in cluster[0].status()["followers"]) == 2)
    cluster[1].await_lsn("durable_lsn", cluster[0].set("first", 1))


def write_without(absent, primary, value_bytes=10):
    """Only the third node acknowledges these writes. Returns the values and the last LSN."""
    absent.end(kill=True)
    values = [os.urandom(value_bytes) for _ in KEYS]
    return values, max(primary.set(key, value) for key, value in zip(KEYS, values, strict=True))


def check_takeover(candidate, source, values):
    await_("the new primary and its follower", lambda: any(f["state"] == "streaming" and f["counts"] for f in candidate.status()["followers"]))
    source.await_lsn("durable_lsn", candidate.set("after", 1))
    assert candidate.redis.mget(KEYS) == values
    assert source.status()["role"] == "follower"


def a_failover_fetches_from_a_node_with_priority_0_over_tls_and_with_encryption(n1, n2, n3):
    folder, etcd = n1.processes.dir, coordinator(n1)
    dabbawal("keys", "init", f"{folder}/key")
    dabbawal("certs", "init", "--dir", f"{folder}/certs")
    for node in (n1, n2, n3):
        dabbawal("certs", "node", node.name, HOST, "--dir", f"{folder}/certs")

    def secure(node):
        return *etcd, "--key-file", f"{folder}/key", "--tls-dir", f"{folder}/certs/node-{node.name}", "--tls", "optional"
    start((n1, n2, n3), secure(n1), secure(n2), (*secure(n3), "--priority", 0))
    values, _ = write_without(n2, n1)
    n1.end(kill=True)
    n2.start()
    check_takeover(n2, n3, values)
    assert n2.metric("tls_plain_links") == [0]
    assert not any(values[0] in f.read_bytes() for f in pathlib.Path(n2.dir).glob("wal-*/*"))


def a_failover_gets_a_checkpoint_from_a_node_without_a_coordinator(n1, n2, n3):
    etcd = coordinator(n1)
    start((n1, n2, n3), etcd, etcd, SMALL_LOG)
    values, _ = write_without(n2, n1, 30000)
    await_("a trimmed log", lambda: n1.set("more", os.urandom(30000)) and n3.status()["oldest_lsn"] > 10)
    n1.end(kill=True)
    n2.start()
    check_takeover(n2, n3, values)
    says(n2.log(), "installed the checkpoint")


def miss_a_membership_change(n1, n2, n3):
    """Returns the values that n2 lacks. Only n3 is left running, and it has priority 0."""
    etcd = coordinator(n1)
    start((n1, n2, n3), etcd, etcd, etcd)
    dabbawal("member", "set", n1.resp, 3, "priority=1")
    n2.await_lsn("applied_lsn", n1.set("second", 1))
    values, _ = write_without(n2, n1)
    dabbawal("member", "set", n1.resp, 3, "priority=0")
    version = n1.status()["membership"]["version"]
    await_("the version in etcd", lambda: recorded_version(etcd[1]) == version)
    n1.end(kill=True)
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
    dabbawal("promote", n1.resp)
    await_("the vote", lambda: "promised epoch" in n2.log())
    n1.end(kill=True)
    assert n2.status()["durable_lsn"] < n3.status()["durable_lsn"]
    n2.end(kill=True)
    n2.start(*with_coordinator)
    check_takeover(n2, n3, values)


def an_operator_promotes_past_a_delayed_follower(n1, n2, n3):
    def await_third_node():
        await_("the second node to identify the third", lambda: any(peer["node_id"] == "3" for peer in n2.status()["quorum"]["peers"]))

    start((n1, n2, n3), (), (), ("--apply-delay", "1h"))
    await_third_node()
    values, _ = write_without(n2, n1)
    n1.end(kill=True)
    n2.start()
    await_third_node()
    advice = next(f for f in doctor(n2.resp, n3.resp)["findings"] if f["finding"] == "no-primary")
    assert [c.split()[1:3] for c in advice["commands"]] == [["promote", f"{HOST}:{n2.resp}"]], advice
    dabbawal("promote", n2.resp)
    check_takeover(n2, n3, values)
    assert n3.redis.exists(*KEYS) == 0


def a_fetch_outlasts_its_promotion_and_the_loss_of_its_source_loses_nothing(n1, n2, n3):
    start((n1, n2, n3), (), (), ("--priority", 0, "--catch-up-rate", "64k"))
    values, lsn = write_without(n2, n1, 400000)
    n1.end(kill=True)
    n2.start()
    await_("a slow fetch", lambda: "still fetching" in dabbawal("promote", n2.resp, "--timeout", 1000, code=1))
    n3.end(kill=True)
    says(dabbawal("promote", n2.resp, code=1), "only 1 nodes can give one")
    n3.start()
    await_("a slow fetch", lambda: "still fetching" in dabbawal("promote", n2.resp, "--timeout", 1000, code=1))
    n3.redis.config_set("catch-up-rate", 0)
    n2.await_lsn("durable_lsn", lsn)
    dabbawal("promote", n2.resp)
    check_takeover(n2, n3, values)


def a_missed_membership_change_is_fetched_from_a_node_without_a_coordinator(n1, n2, n3):
    values = miss_a_membership_change(n1, n2, n3)
    n3.process.terminate()  # a clean stop removes its key from etcd
    n3.process.wait()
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
