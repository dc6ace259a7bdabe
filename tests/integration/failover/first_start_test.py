"""Tests failover in a cluster whose followers have no data yet.   usage: first_start_test.py SOURCE_DIR BUILD_DIR"""

import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Etcd, peers
from processes import await_
from scenes import play


@clock.controlled()
def the_first_primary_returns_after_it_has_lost_its_lease(n1, n2, n3):
    etcd = Etcd(n1.processes).start()
    flags = (*etcd.node_flags(), *peers(n1, n2, n3), "--mode", "sync")
    n1.start("--node-id", 1, *flags)
    await_("the keys of the first primary", lambda: n1.ok("/primary") and etcd.value("/dabbawal/shop/leader") and etcd.value("/dabbawal/shop/members/1"))
    n1.freeze()
    clock.skip(60)
    etcd.revoke_lease(1)
    n1.thaw()
    n1.await_log("promotion failed")
    for number, node in ((2, n2), (3, n3)):
        node.start("--node-id", number, "--primary", n1.peer, *flags)
    await_("a primary with two followers", lambda: n1.ok("/primary") and len(n1.status()["followers"]) == 2)
    n1.await_followers(2)
    n3.await_lsn("applied_lsn", n1.set("first", 1))


play(the_first_primary_returns_after_it_has_lost_its_lease)
