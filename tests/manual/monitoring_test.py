"""Runs the commands of the monitoring pages and of the configuration reference on the manual's three-node cluster.
tests/operations/monitoring_test.py runs those of docs/monitoring/README.md."""

import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
sys.path.insert(0, f"{sys.argv[1]}/tests/operations")
from hosts import Site

TOP = "dabbawal top db1:6400"

with Site("monitoring-pages") as site:
    site.set_up_cluster()
    with site.page("monitoring/health.md") as page:
        # top runs until its output is closed.
        page.run("Health checks", {TOP: f"{{ {TOP} || true; }} | grep -m1 P99"})
    for path in "monitoring/doctor.md", "monitoring/forecasts.md", "monitoring/status-page.md", "reference/configuration.md":
        with site.page(path) as page:
            page.run_rest()
    assert site.status("db1")["mode"] == "sync"
