"""MONITOR shows all keys, so its client must be in a region that all rules permit.   usage: monitor_test.py SOURCE_DIR BUILD_DIR"""

import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import attempt, tls_context
from regions import certificate, start_in, succeeds
from scenes import play, says


def a_monitor_needs_a_permitted_region(n1):
    start_in(n1, "eu")
    inside, outside = (n1.connect(tls=tls_context(certificate(n1, "client", f"in-{region}", region))) for region in ("eu", "us"))
    assert inside.call("MONITOR") == outside.call("MONITOR") == "OK"
    succeeds("residency", "set", n1.resp, "eu:", "eu")
    n1.call("SET", "eu:1", "private")
    while "private" not in inside.reply():
        pass
    while line := attempt(outside.reply):
        assert "private" not in line
    says(n1.ask("MONITOR"), "RESIDENCY")


play(a_monitor_needs_a_permitted_region)
