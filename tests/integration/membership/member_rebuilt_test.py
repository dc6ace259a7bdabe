"""Tests the removal of a member whose data was replaced.   usage: member_rebuilt_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""

import pathlib
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import dabbawal, start_cluster
from processes import await_
from scenes import play


def a_follower_forgets_its_earlier_incarnation(n1, n2, n3):
    start_cluster((n1, n2, n3), "--mode", "sync")
    n1.await_followers(2)
    incarnation = next(m["incarnation"] for m in n1.status()["membership"]["members"] if m["address"] == n3.peer)
    known = pathlib.Path(n2.dir, "KNOWN")
    await_("n2 to know n3", lambda: known.exists() and bytes.fromhex(incarnation) in known.read_bytes())
    n2.await_status("the list of members", lambda status: len(status["members"]) == 3)
    n2.stop()  # so that it cannot learn the new incarnation
    shutil.rmtree(n3.kill().dir)
    n1.await_followers(0)
    n3.start()
    n1.await_status("n3 to count again", lambda status: any(
        f["name"] == "n3" and f["state"] == "streaming" and f["counts"] for f in status["followers"]))
    n3.stop()
    n1.await_followers(0)
    n2.start()
    n1.await_followers(1)
    dabbawal("member", "remove", n1.resp, n3.peer)
    n2.await_status("the list without n3", lambda status: len(status["members"]) == 2)
    await_("n2 to forget n3", lambda: bytes.fromhex(incarnation) not in known.read_bytes())
    dabbawal("switchover", n1.resp, n2.resp, "--timeout", "30s")
    n2.await_status("n1 to be its only follower", lambda status: [f["node_id"] for f in status["followers"]] == ["1"])


play(a_follower_forgets_its_earlier_incarnation)
