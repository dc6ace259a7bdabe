"""Tests the purge of a removed shard's files.   usage: removal_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
sys.path.insert(0, f"{sys.argv[1]}/tests/integration/erasure")
import clock
from markers import Markers, erasures, token
from nodes import dabbawal
from processes import eventually
from scenes import play, says
from shard_cluster import Shards, add_large_keys


@clock.controlled()
def a_removed_shard_purges_its_files(processes):
    shards, secret = Shards(processes), Markers()
    a, b = shards.add("a", nodes=2), shards.add("b", nodes=2)
    a.call("SET", secret["name"], secret["string"])
    add_large_keys(a, "{large}", secret["large"])
    assert a.call("DW.ONCE", token(), "GETSET", secret["name"], "x") == secret["string"]
    says(a.ask("DW.SHARD", "REMOVE"), "still owns")
    assert not erasures(a.primary)
    eventually("the purge", lambda: dabbawal("shard", "remove", b.addresses, "a", "--no-wait"), lambda text: "purging the old values" in text)
    assert all(secret.find(node.dir) for node in a.nodes)
    clock.skip(61)  # a token keeps its reply for a minute
    says(dabbawal("shard", "remove", b.addresses, "a"), "has purged its files")
    assert not (found := secret.find(*(node.dir for node in a.nodes))), found
    assert len(erasures(a.primary)) == 1 and b.call("GET", secret["name"]) == "x"
    for node in a.nodes:
        node.kill()
    says(dabbawal("shard", "remove", b.addresses, "a"), "its purge cannot be checked")


play(a_removed_shard_purges_its_files)
