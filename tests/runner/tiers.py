"""Which tests are in the quick tier; docs/contributing/testing.md describes the tiers.

The quick tier is every test program written in C (unit, contract, faults, integration), the fuzz corpora and a few simulator runs. So a
new C test is quick by default, and a new script is in the full suite by default. The exceptions follow.
"""

import functools
import re
from pathlib import Path

# These take longest under ASan.
SLOW = {
    "contract.engine_store_iter_test",
    "contract.engine_store_test",
    "faults.engine_calls_test",
    "faults.engine_replica_calls_test",
    "faults.replication_memory_test",
    "integration.replication_slow_test",
    "integration.resp_pipeline_test",
    "unit.replication_failover_random_test",
    "unit.resp_large_test",
    "unit.resp_limits_test",
    "unit.resp_server_test",
}
QUICK_SIMULATIONS = {"sim.replay", "sim.members_replay", "sim.regions_replay"}

# A C test whose source matches this needs root, or a server or tool that `./dw setup test` does not install.
NEEDS_FULL_SETUP = re.compile(r"etcd_proc\.h|netns\.h|own_mounts|swift_start|/usr/bin/python3|btrfs")


@functools.cache
def c_tests():
    return {f"{path.parts[1]}.{path.stem}": path for path in Path("tests").rglob("*_test.c")}


def is_quick(name):
    if name.startswith("fuzz.") or name in QUICK_SIMULATIONS:
        return True
    return name in c_tests() and name not in SLOW and not NEEDS_FULL_SETUP.search(c_tests()[name].read_text(errors="replace"))
