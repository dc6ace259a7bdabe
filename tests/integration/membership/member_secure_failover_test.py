"""Membership changes in a cluster with TLS and etcd.   usage: member_secure_failover_test.py SOURCE_DIR BUILD_DIR"""
# test: coverage

import json
import pathlib
import signal
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/integration/security")
from cluster import HOST, Node, await_, free_ports, run, run_tests  # noqa: E402


def address(node):
    return f"{HOST}:{node.listen}"


def member(verb, at, *words):
    return run("dabbawal", "member", verb, f"./{at.name}", *words)


def command(node, *words):
    return run("redis-cli", "-s", f"{node.name}/admin.sock", *words).strip()


def stop_with_equal_logs(primary, followers):
    """Leaves the primary suspended if it returns true."""
    primary.process.send_signal(signal.SIGSTOP)
    if len({f.status()["written_lsn"] for f in followers}) == 1:
        return True
    primary.process.send_signal(signal.SIGCONT)
    return False


def a_node_without_peers_joins_and_wins_a_failover(processes):
    n1 = Node(processes, "n1")
    n2, n3, n4, n5 = (Node(processes, f"n{i}", n1) for i in range(2, 6))
    run("dabbawal", "certs", "init")
    for node in n1, n2, n3, n4, n5:
        run("dabbawal", "certs", "node", node.name, HOST)
    etcd = f"--coordinator=etcd://{HOST}:{processes.start_etcd()}"
    peers = f"--peers={','.join(address(n) for n in (n1, n2, n3))}"

    def flags(node, node_id):
        return (f"--node-id={node_id}", f"--name={node.name}", f"--tls-dir=certs/node-{node.name}", "--mode=sync", etcd,
                "--cluster-name=shop", "--lease-ttl=30s", "--renew-interval=200ms", "--candidate-wait=200ms", "--failover-cooldown=0")

    assert "needs --peers" in run(*n1.command(*flags(n1, 1)), code=2)
    config = pathlib.Path("shop.conf")
    config.write_text("priority = 100\n")
    for node_id, node in enumerate((n1, n2, n3), 1):
        node.start(*flags(node, node_id), peers, f"--config={config}")
    n4.start(*flags(n4, 4))
    await_("three followers", lambda: [f["state"] for f in n1.status()["followers"]] == ["streaming"] * 3)
    await_("no priority", lambda: "priority=0 " in n4.status()["coordinator"]["score"])
    await_("all peers to be known", lambda: n1.status()["failover"].startswith("ready"))

    member("add", n1, address(n4))
    member("set", n1, "n2", "priority=0")
    member("set", n1, "n3", "priority=0")
    member("set", n1, "n4", "region=pune")
    await_("the priority of the record", lambda: "priority=0 " in n2.status()["coordinator"]["score"])
    await_("Sentinel to show it", lambda: command(n1, "SENTINEL", "REPLICAS", "shop").count("slave-priority\n0\n") == 2)
    config.write_text("priority = 50\n")
    n2.process.send_signal(signal.SIGHUP)
    await_("a warning", lambda: "priority has changed in the configuration file, but the cluster's membership record" in n2.log())
    assert "dabbawal member set" in command(n2, "CONFIG", "SET", "priority", 5)
    assert "dabbawal cluster set" in command(n2, "CONFIG", "SET", "acks", 2)
    assert command(n4, "CONFIG", "SET", "priority", 5) == "OK"
    await_("its own priority", lambda: "priority=5 " in n4.status()["coordinator"]["score"])
    assert command(n1, "SET", "k", "v") == "OK"

    await_("equal logs", lambda: stop_with_equal_logs(n1, (n2, n3, n4)))
    n1.process.kill()
    await_("the new member to take over", lambda: command(n4, "SET", "after", "v") == "OK")
    assert command(n4, "GET", "k") == "v"

    # The removed node connects once more, and must not keep its id bound to its certificate.
    member("remove", n4, "n1")
    n1.start(*flags(n1, 1), peers)
    await_("it to learn of its removal", lambda: n1.status()["membership"]["removed"])
    n5.start(*flags(n5, 1))
    member("add", n4, address(n5))
    await_("the id to be bound again", lambda: all('id 1 is bound to the certificate of "n5"' in n.log() for n in (n2, n3, n4)))

    n5.stop()
    n5.listen, = free_ports(1)
    n5.start(*flags(n5, 1))
    member("set", n4, "n5", f"address={address(n5)}")
    await_("the moved node to count", lambda: [f["counts"] for f in n4.status()["followers"]] == [True] * 3)
    report = json.loads(run("dabbawal", "status", "./n4", "--json"))
    assert "--peers" not in json.dumps(report["findings"]) and not report["settings_differ"], report


run_tests(a_node_without_peers_joins_and_wins_a_failover)
