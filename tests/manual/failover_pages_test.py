"""Runs the commands of docs/concepts/failover.md and docs/operations/troubleshooting.md.

usage: failover_pages_test.py SOURCE_DIR BUILD_DIR [--show]
"""
# test: seconds=10

import signal
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
sys.path.insert(0, f"{sys.argv[1]}/tests/operations")
from hosts import Site
from nodes import Etcd
from processes import HOST


def lose_primary_with_a_write(site):
    """Only db1 gets the increment. db3 stops first, so that its log is not longer than db2's."""
    site.do("ssh db3 systemctl stop dabbawal@shop")
    site.do("cli db1 SET visits 10\n#> OK")
    site.do("ssh db2 systemctl stop dabbawal@shop")
    site.do("dabbawal config db1:6400 mode=async")
    site.do("cli db1 INCRBY visits 5\n#> 15")
    site.signal("db1", signal.SIGKILL)
    site.do("for host in db2 db3; do ssh $host systemctl start dabbawal@shop; done")


def fail_over(site, page):
    page.run("Manual failover")
    site.await_followers("db2", 1)
    page.run("Switchover")
    site.await_followers("db3", 1)
    site.do("ssh db1 'sed -i /^auto-rejoin/d /etc/dabbawal/shop.conf && systemctl start dabbawal@shop'")
    site.do("dabbawal status db1:6400\n#> primary db1 ... FENCED")
    page.run("Rejoining an old primary")
    site.await_followers("db3", 2)


def replay(site, page):
    site.do("scp 'db1:/var/lib/dabbawal/shop/diverged/*.blocks' kept.blocks")
    site.do("cli db3 INCR visits\n#> 11")
    page.run("Replaying diverged writes")
    site.do("cli db3 GET visits\n#> 16")


def repair_etcd(site, page):
    etcd, owner = Etcd(site).start(), "/dabbawal/shop/cluster"
    address = f"{HOST}:{etcd.http}"
    site.do(f"export ETCDCTL_ENDPOINTS={address} ETCDCTL_DIAL_TIMEOUT=60s ETCDCTL_COMMAND_TIMEOUT=60s")
    member = etcd.call("kv/put", key=owner)["header"]["member_id"]
    assert etcd.call("maintenance/alarm", action="ACTIVATE", memberID=member, alarm="NOSPACE")["alarms"]
    page.run("When etcd is full")
    assert not etcd.call("maintenance/alarm", action="GET").get("alarms")
    page.run("Cluster name conflicts", {"e1:2379,e2:2379,e3:2379": address})
    assert etcd.value(owner) is None


def main():
    with Site("fop") as site:
        site.set_up_cluster()
        lose_primary_with_a_write(site)
        with site.page("concepts/failover.md") as page:
            fail_over(site, page)
        with site.page("operations/troubleshooting.md") as page:
            replay(site, page)
            repair_etcd(site, page)


main()
