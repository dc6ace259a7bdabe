"""Runs disaster.py with timeouts that no stall of a busy machine reaches.   usage: disaster_test.py SOURCE_DIR BUILD_DIR

The test ends the leases and skips the region timeout itself, so what the demo says about times and timeouts does not apply.
"""

import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
import disaster
from nodes import attempt
from processes import await_
from scenes import BUILD, play
from sites import THIRD, Sites

REGION_TIMEOUT_S = 10


class PatientSites(Sites):
    def __init__(self, name, round_trip_ms):
        super().__init__(name, round_trip_ms, options=("--peer-timeout=60s", "--lease-ttl=60s"))
        for member in self.etcd:
            member.flags += ("--election-timeout=5000",)

    def lose(self, site):
        """The site goes silent, so the survivors stay connected to its primary. Otherwise they would wait for a whole lease."""
        super().lose(site)
        [etcd] = self.at(THIRD)
        await_("etcd to elect another leader", lambda: attempt(etcd.value, "/dabbawal/shop/leader"))
        etcd.revoke_lease(2)
        etcd.revoke_lease(1)  # last, because it starts the failover

    def restore(self, site):
        super().restore(site)
        clock.await_region(self.await_followers(3), site, in_sync=True, timeout_s=REGION_TIMEOUT_S)


@clock.controlled()
def the_demo_loses_no_write():
    assert disaster.main(["--bin", BUILD, f"--region-timeout={REGION_TIMEOUT_S}s"], PatientSites) == 0


play(the_demo_loses_no_write)
