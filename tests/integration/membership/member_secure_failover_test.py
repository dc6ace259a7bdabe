"""Membership changes in a cluster with TLS and etcd.   usage: member_secure_failover_test.py SOURCE_DIR BUILD_DIR"""
# test: coverage

import json
import pathlib
import signal
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Etcd, Node, await_failover_ready, dabbawal, peers, run, tls_context
from processes import HOST, await_, free_ports
from scenes import play


def member(verb, at, *words):
    return dabbawal("member", verb, f"./{at.name}", *words)


def stop_with_equal_logs(primary, followers):
    """Leaves the primary suspended if it returns true."""
    primary.freeze()
    if len({f.status()["written_lsn"] for f in followers}) == 1:
        return True
    primary.thaw()
    return False


def a_node_without_peers_joins_and_wins_a_failover(processes):
    n1 = Node(processes, "n1")
    n2, n3, n4, n5 = (Node(processes, f"n{i}", n1) for i in range(2, 6))
    dabbawal("certs", "init")
    dabbawal("certs", "client", "admin")
    for node in n1, n2, n3, n4, n5:
        dabbawal("certs", "node", node.name, HOST)
        node.tls = tls_context("certs/client-admin")
    etcd, first_peers = Etcd(processes).start(), peers(n1, n2, n3)

    def flags(node, node_id):
        return (f"--node-id={node_id}", f"--name={node.name}", f"--tls-dir=certs/node-{node.name}", "--mode=sync",
                *etcd.node_flags(), "--renew-interval=200ms", "--candidate-wait=200ms", "--failover-cooldown=0")

    assert "needs --peers" in run(*n1.command(*flags(n1, 1)), code=2)
    config = pathlib.Path("shop.conf")
    config.write_text("priority = 100\n")
    for node_id, node in enumerate((n1, n2, n3), 1):
        node.start(*flags(node, node_id), *first_peers, f"--config={config}")
    n4.start(*flags(n4, 4))
    n1.await_followers(3, counting=False)
    await_("no priority", lambda: "priority=0 " in n4.status()["coordinator"]["score"])
    await_failover_ready(n1)

    member("add", n1, n4.peer)
    member("set", n1, "n2", "priority=0")
    member("set", n1, "n3", "priority=0")
    member("set", n1, "n4", "region=pune")
    await_("the priority of the record", lambda: "priority=0 " in n2.status()["coordinator"]["score"])
    await_("Sentinel to show it", lambda: str(n1.admin("SENTINEL", "REPLICAS", "shop")).count("'slave-priority', '0'") == 2)
    config.write_text("priority = 50\n")
    n2.process.send_signal(signal.SIGHUP)
    n2.await_log("priority has changed in the configuration file, but the cluster's membership record")
    assert "dabbawal member set" in n2.ask("CONFIG", "SET", "priority", 5)
    assert "dabbawal cluster set" in n2.ask("CONFIG", "SET", "acks", 2)
    assert n4.ask("CONFIG", "SET", "priority", 5) == "OK"
    await_("its own priority", lambda: "priority=5 " in n4.status()["coordinator"]["score"])
    assert n1.ask("SET", "k", "v") == "OK"

    await_("equal logs", lambda: stop_with_equal_logs(n1, (n2, n3, n4)))
    n1.kill()
    await_("the new member to take over", lambda: n4.ask("SET", "after", "v") == "OK")
    assert n4.ask("GET", "k") == "v"

    # The removed node connects once more, and must not keep its id bound to its certificate.
    member("remove", n4, "n1")
    n1.start(*flags(n1, 1), *first_peers)
    await_("it to learn of its removal", lambda: n1.status()["membership"]["removed"])
    n5.start(*flags(n5, 1))
    member("add", n4, n5.peer)
    await_("the id to be bound again", lambda: all('id 1 is bound to the certificate of "n5"' in n.log() for n in (n2, n3, n4)))

    n5.stop()
    n5.listen, = free_ports(1)
    n5.start(*flags(n5, 1))
    member("set", n4, "n5", f"address={n5.peer}")
    await_("the moved node to count", lambda: [f["counts"] for f in n4.status()["followers"]] == [True] * 3)
    report = json.loads(dabbawal("status", "./n4", "--json"))
    assert "--peers" not in json.dumps(report["findings"]) and not report["settings_differ"], report


play(a_node_without_peers_joins_and_wins_a_failover)
