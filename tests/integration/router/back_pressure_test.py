"""An overloaded primary slows its clients down before it refuses writes. Usage: back_pressure_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan tsan coverage

import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Router
from processes import await_, eventually
from routed import new_cluster
from scenes import play

COUNT = 1000


def pipelines_wait_for_a_lagging_follower(processes):
    primary, follower = new_cluster(processes, 2, "--mode=sync", "--acks=1", "--ack-timeout=10m", "--overload-target=100ms")
    router = Router(processes, primary).start("--timeout=50s")
    router.call("SET", "first", 1)
    primary.call("DW.POLICY", "SET", "PREFIX", "pay:", "priority=critical")
    importers = [server.connect() for server in (primary, router)]
    hasty, payer, patient = (primary.connect() for _ in range(3))
    for client in (*importers, payer, patient):
        client.call("DW.MODE", "ASYNC")
    hasty.call("DW.MODE", "ASYNC", "TIMEOUT", 1)
    follower.freeze()
    eventually("a write that waits past its timeout", lambda: hasty.ask("SET", "hasty", 1), lambda text: text.startswith("OVERLOADED"))
    for i, client in enumerate(importers):
        client.send(*(("SET", f"import{i}:{k}", 1) for k in range(COUNT)))
    await_("the imports to begin", lambda: primary.call("EXISTS", "import0:0", "import1:0") == 2)
    assert [payer.call("INCR", "pay:n") for _ in range(20)] == list(range(1, 21))
    assert patient.call("INCR", "n") == 1  # the pipelines do not take every turn
    follower.thaw()
    primary.call("CONFIG", "SET", "overload-target", "60s")
    for client in importers:
        assert [client.reply() for _ in range(COUNT)] == ["OK"] * COUNT


play(pipelines_wait_for_a_lagging_follower)
