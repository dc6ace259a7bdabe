"""Causes each kind of loss in docs/operations/two-sites.md under write load, and runs the guide's commands.

usage: two_sites_test.py SOURCE_DIR BUILD_DIR [--real] [--show] [SCENARIO...]

By default etcd has one member, and lost hosts refuse connections, so that no lease has to expire. With --real, etcd has
three members, the sites are 35 ms apart, a lost site is silent, and the nodes' timeouts have their defaults.
"""
# test: -- continue_without_either_site
# test: -- wait_for_either_site
# test: -- lose_the_second_site
# test: -- lose_etcd
# test: -- run_without_etcd

import pathlib
import re
import subprocess
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
import hosts
from nodes import dabbawal, execute
from processes import await_
from scenes import play, says
from sites import MAIN, RECOVERY, THIRD, Sites

REAL = "--real" in sys.argv
QUICK_OPTIONS = "--heartbeat=100ms", "--peer-timeout=60s", "--lease-ttl=60s", "--renew-interval=200ms", "--candidate-wait=200ms", "--failover-cooldown=0"
REGION_TIMEOUT_S = 10
SKIPPED_S = 0 if REAL else REGION_TIMEOUT_S
BLOCKS = dict(hosts.Page(None, "operations/two-sites.md").left)


class Cluster(Sites):
    obey = hosts.Site.obey

    def __init__(self, etcd=True):
        etcd_sites = () if not etcd else (MAIN, RECOVERY, THIRD) if REAL else (THIRD,)
        super().__init__("two-sites", 35 if REAL else 0, etcd_sites, () if REAL else QUICK_OPTIONS)
        self.db1, self.db2, self.db3, self.db4 = self.nodes

    def shell(self, text):
        for node in self.nodes:
            text = text.replace(f"{node.name}:6400", node.far_client).replace(f"cli {node.name}", f"redis-cli -p {node.resp}")
        text = text.replace("e3:2379", self.etcd[-1].far_client) if self.etcd else text
        done = execute("bash", "-ec", text if REAL else hosts.with_patience(text), stderr=subprocess.STDOUT)
        return done.returncode, done.stdout

    def follow_guide(self, heading, db3=None):
        """Runs the commands under a heading. `db3` is the node that plays the part of db3."""
        for command in hosts.commands_of(BLOCKS[heading].replace("db3", (db3 or self.db3).name)):
            self.obey(command, f"two-sites.md, {heading}")

    def set_up(self, continues):
        self.start_all()
        self.follow_guide("Require both sites")
        if not REAL:
            dabbawal("cluster", "set", self.db1.far_client, f"region-timeout={REGION_TIMEOUT_S}s")
        if continues:
            self.follow_guide("Choose wait or continue")
        self.start_writers(1)
        self.await_writes(MAIN, 5)

    def lose(self, site):
        if REAL and self.etcd and all(member.is_running() for member in self.etcd):
            self.move_etcd_leader(site)
        super().lose(site, silent=REAL)

    def await_followers(self, count):
        """A node streams before it opens its client port, which the guide's commands need."""
        for node in self.nodes:
            node.await_ready()
        return super().await_followers(count)

    def await_primary_in(self, site):
        return await_(f"a primary in {site}", lambda: next((n for n in self.nodes if n.site == site and n.is_primary()), None))

    def assert_nothing_lost(self):
        keys = [key for key, _, _ in self.acknowledged()]
        primary = await_("a primary", self.primary)
        await_(f"all acknowledged writes on {primary.name}", lambda: not primary.missing(keys))

    def await_refusal(self, primary):
        """A node refuses a write at once only when it knows that a region is missing."""
        await_("blocked writes", lambda: primary.status()["regions"]["blocked"])
        says(reply := primary.ask("SET", "refused", "1"), "region")
        assert reply.startswith("NOREPLICAS"), reply

    def go_back(self):
        primary = self.await_followers(3)
        if primary is not self.db1:
            clock.await_region(primary, MAIN, in_sync=True, timeout_s=SKIPPED_S)
            self.await_protection("full")
            self.follow_guide("The way back", primary)
        self.await_writes(MAIN, 5)
        self.assert_nothing_lost()


@clock.controlled()
def continue_without_either_site():
    with Cluster() as c:
        c.set_up(continues=True)
        c.follow_guide("Limit lag and bandwidth")
        c.lose(MAIN)
        c.await_writes(RECOVERY, 5)
        c.follow_guide("The main site", c.await_protection("reduced"))
        c.assert_nothing_lost()
        c.restore(MAIN)
        c.go_back()
        c.await_protection("full")
        c.lose(RECOVERY)
        clock.await_region(c.db1, RECOVERY, in_sync=False, timeout_s=SKIPPED_S)
        c.await_protection("reduced")
        c.follow_guide("The recovery site")
        c.assert_nothing_lost()


@clock.controlled()
def wait_for_either_site():
    with Cluster() as c:
        c.set_up(continues=False)
        c.lose(RECOVERY)
        c.await_refusal(c.db1)
        c.restore(RECOVERY)
        c.await_followers(3)
        c.await_writes(MAIN, 5)
        c.lose(MAIN)
        c.await_refusal(c.await_primary_in(RECOVERY))
        assert not c.acknowledged(RECOVERY)
        c.restore(MAIN)
        c.go_back()


@clock.controlled()
def lose_the_second_site():
    with Cluster() as c:
        c.set_up(continues=True)
        c.wan.cut(MAIN, RECOVERY)
        clock.await_region(c.db1, RECOVERY, in_sync=False, timeout_s=SKIPPED_S)
        c.await_protection("reduced")
        c.await_writes(MAIN, 5)
        Sites.lose(c, MAIN, silent=REAL)  # etcd's leader cannot be moved while the link is cut
        if not REAL:
            c.wan.restore(MAIN)  # resets the connections, so that Chennai need not wait for a timeout
        c.wan.cut(MAIN, RECOVERY, False)
        await_("Chennai to hold back", lambda: all("sync" in n.status()["coordinator"]["decision"] for n in (c.db3, c.db4)))
        c.follow_guide("The second site")
        assert not c.primary() and c.db3.missing([key for key, _, _ in c.acknowledged()])
        c.follow_guide("Force a promotion", max(c.db3, c.db4, key=lambda node: node.status()["written_lsn"]))
        c.await_writes(RECOVERY, 5)
        c.restore(MAIN)
        assert c.await_followers(3).site == RECOVERY
        assert list(pathlib.Path(c.dir).glob("db1/diverged/*.blocks"))


@clock.controlled()
def lose_etcd():
    with Cluster() as c:
        c.set_up(continues=True)
        c.follow_guide("etcd's data")
        await_("the key to be written again", lambda: c.etcd[-1].value("/dabbawal/shop/regions"))
        c.await_protection("full")
        c.await_writes(MAIN, 5)
        c.lose(THIRD)
        c.lose(MAIN)
        with hosts.meanwhile(lambda: c.follow_guide("The third site or etcd")):
            c.db3.await_log("starting promotion")
            clock.skip(0 if REAL else 3)  # the promotion waits this long for etcd
        c.restore(THIRD)
        c.await_writes(RECOVERY, 5)
        c.assert_nothing_lost()


@clock.controlled()
def run_without_etcd():
    with Cluster(etcd=False) as c:
        c.set_up(continues=False)
        c.lose(MAIN)
        c.follow_guide("Without etcd")
        primary = c.await_primary_in(RECOVERY)
        c.await_refusal(primary)
        c.follow_guide("Go on alone", primary)
        c.await_writes(RECOVERY, 5)
        c.restore(MAIN)
        c.db2.await_ready()
        dabbawal("follow", c.db2.far_client, primary.far_peer)
        c.await_followers(3)
        dabbawal("cluster", "set", primary.far_client, "ack-regions=1")
        c.go_back()


unused = set(BLOCKS) - set(re.findall(r'follow_guide\("([^"]+)"', pathlib.Path(__file__).read_text()))
assert not unused, f"no scenario runs the commands under {unused}"
play(continue_without_either_site, wait_for_either_site, lose_the_second_site, lose_etcd, run_without_etcd)
