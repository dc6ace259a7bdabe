"""What a router's probes find, and that its clients do not see them. Usage: probes_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan tsan coverage

import re
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Router, dabbawal, kill_and_promote
from processes import await_
from routed import Raw, new_cluster
from scenes import play, says


def visible(client):
    """Returns the number of connections in CLIENT LIST and in INFO."""
    return client.call("CLIENT", "LIST").count("\n"), int(re.search(r"connected_clients:(\d+)", client.call("INFO", "clients"))[1])


def routed_clients_see_only_clients(processes):
    node, = new_cluster(processes, 1)
    own, other = (Raw(Router(processes, node).start()) for _ in range(2))
    other.call("HELLO", 3)
    other.call("CLIENT", "ID")  # opens a listener
    await_("only the two clients to be visible", lambda: visible(own) == (2, 2))
    own.close()
    await_("a direct client to see both probes", lambda: node.call("CLIENT", "LIST").count("cmd=info") == 2)


def only_a_direct_client_can_kill_a_probe(processes):
    node, = new_cluster(processes, 1)
    probe, routed = Raw(node), Raw(node).send("DW.ROUTED 0").expect("+OK")
    number = probe.call("CLIENT", "ID")
    probe.send("DW.ROUTED 0 PROBES", "SET k 1", "SUBSCRIBE news", "DW.ROUTED 0").expect("+OK", "-ERR", "-ERR", "-ERR")
    assert routed.call("CLIENT", "KILL", "ID", number) == 0
    says(probe.call("INFO", "replication"), "role:master")
    assert node.call("CLIENT", "KILL", "ID", number) == 1
    probe.expect_end()
    Raw(node).send("SUBSCRIBE news", "DW.ROUTED 0 PROBES").skip_to(":1").expect("-ERR")


def await_two_probes(router, primary):
    for _ in range(2):  # a probe of the primary must follow those of the followers
        lsn = router.node(primary)["applied_lsn"]
        primary.call("INCR", "n")
        await_("a probe of the primary", lambda lsn=lsn: router.node(primary)["applied_lsn"] > lsn)


def a_removed_node_leaves_the_pages(processes):
    primary, removed, stopped = new_cluster(processes, 3)
    router = Router(processes, primary).start().await_followers(2)
    await_two_probes(router, primary)
    dabbawal("member", "remove", primary.address, removed.peer, "--force")
    stopped.kill()
    await_("the router to miss the node", lambda: router.node(stopped)["role"] == "down")
    removed.kill()
    await_("the removed node to disappear", lambda: removed.address not in router.get("/metrics") + router.get("/status"))
    says(router.get("/metrics"), f'node_up{{region="",address="{stopped.address}"}} 0')


def a_node_that_is_down_in_a_failover_stays_on_the_pages(processes):
    primary, follower, stopped = new_cluster(processes, 3)
    router = Router(processes, primary).start().await_followers(2)
    await_two_probes(router, primary)
    stopped.kill()
    await_("the router to miss the node", lambda: router.node(stopped)["role"] == "down")
    kill_and_promote(primary, follower, force=True)
    router.await_primary(follower)
    says(router.get("/status"), stopped.address)


play(routed_clients_see_only_clients, only_a_direct_client_can_kill_a_probe, a_removed_node_leaves_the_pages,
     a_node_that_is_down_in_a_failover_stays_on_the_pages)
