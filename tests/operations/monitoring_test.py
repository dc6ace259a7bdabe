"""Tests the files in docs/monitoring/ with a real Prometheus, Alertmanager and cluster, set up by the commands in its README.

usage: monitoring_test.py SOURCE_DIR BUILD_DIR [--real-time]      --real-time: keep the configured delays (takes four minutes)
"""
# test: seconds=60

import http.server
import json
import re
import signal
import subprocess
import sys
import threading
import time
import urllib.parse

import yaml

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from hosts import Site
from nodes import Etcd
from processes import HOST, await_, fetch, free_ports, http_ok
from scenes import SOURCE

FOLDER = f"{SOURCE}/docs/monitoring"
REAL_TIME = "--real-time" in sys.argv
SELECTOR = re.compile(r"\b(?:dabbawal_\w+|process_\w+|up\b)(?:\{[^}]*\})?")
# What has no sample until a node has watched its disk for a while is looked up in docs/reference/metrics.md, which a test compares with /metrics.
LATE = () if REAL_TIME else ("dabbawal_disk_full_in_seconds",)


def load(name):
    with open(f"{FOLDER}/{name}") as f:
        return json.load(f) if name.endswith(".json") else yaml.load(f, yaml.CSafeLoader)


RULES = {rule["alert"]: rule for group in load("rules.yml")["groups"] for rule in group["rules"]}
SITUATIONS = load("rules_test.yml")["tests"]


def labels_of(series):
    return dict(re.findall(r'(\w+)="([^"]*)"', series))


def ask(port, path, body=None):
    code, _, text = fetch(port, path, body and json.dumps(body), {"Content-Type": "application/json"})
    assert code == 200, f"{urllib.parse.unquote_plus(path)}: {text}"
    return json.loads(text or "null")


# ---- the files by themselves ----


def each_rule_says_what_to_do_and_leads_to_a_page():
    for name, rule in RULES.items():
        assert rule["labels"]["severity"] in ("critical", "warning") and rule["annotations"]["action"], name
        page, _, anchor = rule["annotations"]["runbook"].partition("#")
        with open(f"{SOURCE}/{page}") as f:
            anchors = [re.sub(r"[^a-z0-9 _-]", "", h.lower()).replace(" ", "-") for h in re.findall(r"^#+ (.*)", f.read(), re.M)]
        assert not anchor or anchor in anchors, f"{name}: {page} has no heading {anchor}"


def each_rule_has_a_situation_that_fires_it_and_one_that_does_not():
    quiet = {test["alertname"] for s in SITUATIONS for test in s.get("alert_rule_test", ()) if not test["exp_alerts"]}
    fired = [labels_of(sample["labels"]) for s in SITUATIONS for test in s["promql_expr_test"] for sample in test["exp_samples"]]
    assert quiet == set(RULES), f"no situation in which it is quiet, or no such rule: {quiet ^ set(RULES)}"
    unfired = set(RULES) - {labels["alertname"] for labels in fired}
    assert not unfired, f"no situation fires {unfired}"
    for labels in fired:
        named = set(re.findall(r"\$labels\.(\w+)", RULES[labels["alertname"]]["annotations"]["summary"]))
        assert named <= set(labels), f"the summary of {labels['alertname']} names labels that it has not: {named - set(labels)}"
    subprocess.run(["promtool", "test", "rules", f"{FOLDER}/rules_test.yml"], check=True)


def critical_alerts_go_to_the_pager_and_the_others_to_the_tickets():
    unknown = set(re.findall(r"Dabbawal\w+", str(load("alertmanager.yml")))) - set(RULES)
    assert not unknown, f"alertmanager.yml names alerts that no rule has: {unknown}"
    for receiver, labels in ("pager", "alertname=DabbawalDiskFull severity=critical"), ("tickets", "alertname=DabbawalDiskFills severity=warning"):
        subprocess.run(["amtool", "config", "routes", "test", f"--config.file={FOLDER}/alertmanager.yml", f"--verify.receivers={receiver}",
                        *labels.split()], check=True, stdout=subprocess.DEVNULL)


# ---- with daemons ----


class Webhook(http.server.BaseHTTPRequestHandler):
    got = []  # (path, alert)

    def do_POST(self):
        message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.got.extend((self.path, alert) for alert in message["alerts"])
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


class Watch:
    """Prometheus, Alertmanager and a webhook, on the files that the README has put in place."""

    def __init__(self, site):
        self.site = site
        webhook = http.server.HTTPServer((HOST, 0), Webhook)
        threading.Thread(target=webhook.serve_forever, daemon=True).start()
        self.port, self.alertmanager = free_ports(2)
        names = {**site.names, "9093": str(self.alertmanager), "5001": str(webhook.server_port)}
        etc = site.path("here", "/etc/prometheus")
        for name in "prometheus.yml", "alertmanager.yml", "dabbawal/rules.yml":
            with open(f"{etc}/{name}") as f:
                text = re.sub(r"\b(db\d|8400|9093|5001)\b", lambda found: names[found[0]], f.read())
            with open(f"{etc}/{name}", "w") as f:
                f.write(text if REAL_TIME else self.hurried(text))
        site.run("alertmanager", "prometheus-alertmanager", f"--config.file={etc}/alertmanager.yml", f"--storage.path={site.dir}/am",
                 f"--web.listen-address={HOST}:{self.alertmanager}", "--cluster.listen-address=")
        site.run("prometheus", "prometheus", f"--config.file={etc}/prometheus.yml", f"--storage.tsdb.path={site.dir}/tsdb",
                 f"--web.listen-address={HOST}:{self.port}")
        await_("Prometheus and Alertmanager", lambda: http_ok(self.port, "/-/ready") and http_ok(self.alertmanager, "/-/ready"))

    @staticmethod
    def hurried(text):
        text = re.sub(r"(scrape_interval|evaluation_interval|group_wait|group_interval): \w+", r"\1: 2s", text)
        return text.replace("for: 2m", "for: 0s")

    def query(self, expr):
        """The labels of each series."""
        return [one["metric"] for one in ask(self.port, "/api/v1/query?" + urllib.parse.urlencode({"query": expr}))["data"]["result"]]

    def await_series(self, where, expr):
        def some():
            time.sleep(0.5)
            return self.query(expr)

        return self.query(expr) or await_(f"{where}: a series for {expr}", some)

    def await_selectors(self, where, expr):
        """Each of them finds series. Returns the names of all their labels."""
        labels = set()
        for selector in SELECTOR.findall(expr):
            if selector.startswith(LATE):
                with open(f"{SOURCE}/docs/reference/metrics.md") as f:
                    assert f"`{selector.split('{')[0]}`" in f.read(), f"{where}: {selector} is not in docs/reference/metrics.md"
            elif selector.startswith("dabbawal_shard_"):  # this cluster has a link, so it cannot be a shard
                with open(f"{SOURCE}/docs/reference/metrics.md") as f:
                    row = re.search(rf"^\| `{selector.split('{')[0]}\b([^|]*)\|", f.read(), re.MULTILINE)
                assert row, f"{where}: {selector} is not in docs/reference/metrics.md"
                labels.update(re.findall(r"\w+", row[1]), *self.await_series(where, "up"))
            else:
                labels.update(*self.await_series(where, f"last_over_time({selector}[5m])"))
        return labels


def give_the_nodes_all_that_has_metrics(site):
    """A coordinator, an archive, a region, a feed consumer, a link, and db3 as a delayed follower."""
    lines = f"coordinator = {Etcd(site).start().url}\\narchive = file:///var/backups/dabbawal/shop\\n"
    site.do("ssh db3 'echo apply-delay = 1h >> /etc/dabbawal/shop.conf'")
    for host in "db1", "db2", "db3":
        site.do(f"printf '{lines}' | ssh {host} 'cat >> /etc/dabbawal/shop.conf && systemctl restart dabbawal@shop'")
        site.await_followers("db1", 2)
    await_("a region", lambda: site.do("dabbawal member set db1:6400 db2 region=pune || true").startswith("OK"))
    site.do("dabbawal consumer create db1:6400 search")
    site.do(f"dabbawal link add db1:6400 orders {HOST}:{free_ports(1)[0]} --prefix order:")
    site.do("cli db1 -r 5 INCR visits")


def rules_and_situations_have_only_metrics_and_labels_that_daemons_give(watch):
    watch.await_series("all nodes are scraped", "sum(up) == 3")
    for name, rule in RULES.items():
        there = watch.await_selectors(name, rule["expr"])
        joined = {label for clause in re.findall(r"\b(?:by|on) \(([^)]*)\)", rule["expr"]) for label in clause.split(", ")}
        assert joined <= there, f"{name} goes by labels that its metrics have not: {joined - there}"
    for series in {one["series"] for s in SITUATIONS for one in s["input_series"]}:
        name = series.split("{")[0]
        there = watch.await_selectors("rules_test.yml", name)
        assert name in LATE or set(labels_of(series)) <= there, f"rules_test.yml: {series} has labels that daemons do not give"


def each_problem_that_a_node_knows_has_a_rule(watch):
    known = {labels["problem"] for labels in watch.query("last_over_time(dabbawal_problem[5m])")}
    ruled = {name for rule in RULES.values() for names in re.findall(r'problem=~?"([^"]*)"', rule["expr"]) for name in names.split("|")}
    assert known == ruled, f"a problem without a rule, or the other way round: {known ^ ruled}"


def a_follower_that_is_killed_reaches_the_tickets_and_pages_nobody(watch):
    def told():
        return {watch.site.as_shown(alert["annotations"]["summary"]) for path, alert in list(Webhook.got) if path == "/tickets"}

    watch.site.signal("db3", signal.SIGKILL)
    began = time.monotonic()
    while REAL_TIME and not Webhook.got and time.monotonic() < began + 300:
        time.sleep(1)
    await_("both alerts at the webhook", lambda: told() >= {"shop: Prometheus cannot scrape db3:8400.",
                                                            "shop: node 3 is not connected to the primary, db1:8400."})
    assert all(path == "/tickets" for path, _ in Webhook.got), Webhook.got
    print(f"after {time.monotonic() - began:.0f} s: {told()}")


def each_query_of_the_dashboard_has_series_with_the_labels_of_its_legend(watch):
    """After the kill, so that something is wrong. A panel that is empty while nothing happens is asked without its threshold."""
    dashboard = load("dashboard.json")
    variables = {variable["name"]: variable for variable in dashboard["templating"]["list"]}
    selector, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variables["cluster"]["query"]).groups()
    assert {labels[label] for labels in watch.query(selector)} == {"shop"}
    assert len({panel["id"] for panel in dashboard["panels"]}) == len(dashboard["panels"])
    for panel in dashboard["panels"]:
        for target in panel.get("targets", ()):
            where = f"panel '{panel['title']}'"
            assert target["datasource"]["uid"] == "${datasource}", where
            assert all('cluster="$cluster"' in s for s in SELECTOR.findall(target["expr"])), f"{where} mixes clusters"
            expr = target["expr"].replace("$cluster", "shop").replace("$__rate_interval", "5m")
            watch.await_selectors(where, expr)
            watch.query(expr)
            if not expr.startswith(LATE):
                series = watch.await_series(where, re.sub(r" (> 0|< \+Inf)$", "", expr))
                legend = set(re.findall(r"\{\{(\w+)\}\}", target["legendFormat"]))
                assert all(legend <= set(labels) for labels in series), f"{where}: {legend} are not among {series}"


def a_cause_silences_what_follows_from_it_at_its_own_node_or_cluster_alone(watch):
    def alert(name, cluster, instance=None):
        return {"alertname": f"Dabbawal{name}", "cluster": cluster, **({"instance": instance} if instance else {})}

    causes = [alert("NoPrimary", "a"), alert("DiskFull", "b", "b1")]
    silenced = [alert("NotFollowing", "a", "a2"), alert("DiskFills", "b", "b1")]
    others = [alert("NotFollowing", "b", "b2"), alert("DiskFills", "b", "b2")]

    def active():
        there = [one["labels"] for one in ask(watch.alertmanager, "/api/v2/alerts?inhibited=false")]
        time.sleep(0.1)
        return [labels for labels in causes + silenced + others if labels in there]

    ask(watch.alertmanager, "/api/v2/alerts", [{"labels": labels} for labels in causes + silenced + others])
    await_("the causes and what has none", lambda: active() == causes + others)


def check(*scenes, **arguments):
    for scene in scenes:
        scene(**arguments)
        print(scene.__name__.replace("_", " "), flush=True)


check(each_rule_says_what_to_do_and_leads_to_a_page, each_rule_has_a_situation_that_fires_it_and_one_that_does_not,
     critical_alerts_go_to_the_pager_and_the_others_to_the_tickets)
with Site("monitoring") as site:
    site.set_up_cluster()
    with site.page("monitoring/README.md") as readme:
        readme.run_rest()
    site.await_followers("db1", 2)  # db3 has Prometheus' user before it begins to lag
    give_the_nodes_all_that_has_metrics(site)
    check(rules_and_situations_have_only_metrics_and_labels_that_daemons_give, each_problem_that_a_node_knows_has_a_rule,
         a_follower_that_is_killed_reaches_the_tickets_and_pages_nobody, each_query_of_the_dashboard_has_series_with_the_labels_of_its_legend,
         a_cause_silences_what_follows_from_it_at_its_own_node_or_cluster_alone, watch=Watch(site))
