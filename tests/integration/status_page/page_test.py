"""Tests the status page (docs/monitoring/status-page.md) in headless Chromium against real daemons.

usage: page_test.py SOURCE_DIR BUILD_DIR [--shots DIR]
--shots: waits for the plots to fill, adds a cluster with 20 followers, and saves screenshots in DIR. This takes a few minutes.
"""

import argparse
import base64
import concurrent.futures
import contextlib
import hashlib
import json
import os
import pathlib
import random
import sys
import threading
import time

parser = argparse.ArgumentParser()
for argument in "source", "build", "--shots":
    parser.add_argument(argument, type=os.path.abspath)
ARGS = parser.parse_args()
sys.path.insert(0, f"{ARGS.source}/tests/support")
import clock  # noqa: E402
from browser import Browser  # noqa: E402
from nodes import Etcd, Node, dabbawal, peers, run, start_cluster, tls_context, use_programs  # noqa: E402
from processes import HOST, Processes, await_, free_ports  # noqa: E402
from shard_cluster import Shards  # noqa: E402

PASSWORD = "open-sesame-please"
REGION, CLUSTER = '<img src=x onerror="hit=1">', "</title><script>hit=1</script>" + "W" * 30
SCREENS = {"light": (1200, "light"), "dark": (1200, "dark"), "phone": (360, "light")}
AS_BROWSER = {"Accept": "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"}


def url_of(node):
    return f"http{'s' if node.tls else ''}://{HOST}:{node.http}/"


@contextlib.contextmanager
def clients(node):
    """Some writes and reads a second."""
    over = threading.Event()

    def work():
        with node.connect() as client:
            while not over.wait(0.1):
                client.pipeline(*["SET k v"] * random.randint(1, 40), "GET k")

    thread = threading.Thread(target=work)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()


class Page:
    """What an operator does with the one tab."""

    def __init__(self, browser):
        self.b, self.node, self.text = browser, None, browser.text

    def open(self, node, login=""):
        self.leave()
        self.node = node
        self.b.screen(*SCREENS["light"])
        assert "errorText" not in self.b.call("Page.navigate", url=url_of(node).replace("//", f"//{login}"))
        self.shows("h1", "as seen from node")

    def leave(self):
        """All that the page has asked for it has asked of its node, and nothing went wrong in it."""
        self.b.call("Page.navigate", url="about:blank")
        await_("an empty tab", lambda: self.b.value("location.href") == "about:blank")
        for url in self.b.requests:
            assert url.startswith(("data:", "about:")) or url.split("/")[2].split("@")[-1] == f"{HOST}:{self.node.http}", url
        assert not self.b.errors, self.b.errors
        self.b.requests.clear()

    def until(self, what, condition):
        try:
            await_(what, lambda: condition() or time.sleep(0.2))  # each look costs the browser a layout
        except SystemExit:
            print(self.text("body"), self.b.errors, sep="\n")
            raise

    def shows(self, selector, *words):
        self.until(f"{words} in {selector}", lambda: (text := self.text(selector)) and all(w in text for w in words))

    def shows_verdict(self, *expected):
        """That of its node, which finds what is expected. The disk is shared with others, and may be found filling up besides."""
        def alike():
            status = self.node.status()
            found = {f["finding"] for f in status["findings"] if f["level"] != "note"} - {"disk-soon-full"}
            word = {"ok": "OK", "warning": "Warning", "critical": "Critical"}[status["verdict"]["level"]]
            return (found == set(expected) and self.text("#verdict > div .mark") == word and self.b.value("document.title").startswith(word)
                    and all(f["advice"] in self.text("#verdict") for f in status["findings"][:3]))

        self.until(f"the verdict with {expected}", alike)

    def figures(self, selector):
        return self.text(f"{selector} figcaption b").replace("–", "").split()

    def look(self, name):
        """It fits each screen."""
        for screen, (width, scheme) in SCREENS.items():
            self.b.screen(width, scheme)
            assert self.b.value("document.documentElement.scrollWidth") <= width, (name, screen)
            if ARGS.shots:
                self.b.screenshot(f"{ARGS.shots}/{name}-{screen}.png")
        self.b.screen(*SCREENS["light"])

    def fill_plots(self):
        if ARGS.shots:
            self.until("plots to fill", lambda: self.b.value("samples.length") > 20)


def programs_get_what_they_got(node):
    for accept in None, "*/*", "text/html, image/gif, image/jpeg, */*; q=0.2":
        code, _, text = node.request("/", None, accept and {"Accept": accept})
        assert code == 200 and ", primary</h1>" in text and "<a href=/metrics>" in text and "<script" not in text, text
    _, headers, text = node.request("/", None, AS_BROWSER)
    assert text == pathlib.Path(f"{ARGS.source}/replication/server/http/status_page.html").read_text()
    policy = headers["Content-Security-Policy"]
    assert "default-src 'none'" in policy and "frame-ancestors 'none'" in policy and "unsafe" not in policy, policy


def a_healthy_cluster(page, nodes):
    page.open(nodes[0])
    page.shows("#followers h2", "2 of 2 followers")
    page.shows_verdict()
    page.shows("h1, #primary h2", "bank", "Node n1 is primary")
    page.until("each plot to have a figure and a line", lambda: page.b.value("""
        [...document.querySelectorAll('figure')].filter(f =>
          /^[0-9.]+(k?\\/s|.(µs|ms|s))$/.test(f.querySelector('b').innerText) && f.querySelector('.line').getBBox().width > 0).length""") == 10)
    page.fill_plots()
    page.look("healthy")
    grounds = set()
    for scheme in "light", "dark":
        page.b.screen(1200, scheme)
        grounds.add(page.b.value("getComputedStyle(document.body).backgroundColor"))
    assert len(grounds) == 2


def figures_are_those_of_the_node(page):
    """Two answers that are made up, 2 s apart: no real ones are known to the digit."""
    got = page.b.value("""(() => {
        const answer = (n, uptime_ms) => ({acks: new Map([['2', {sum: n * 0.003, count: n}]]), status: {
          role: 'primary', uptime_ms, commit_lsn: n, followers: [{node_id: '2', state: 'streaming', lag_ms: 7, applied_lsn: n / 2}],
          latency: {bounds_us: [100, 2500, 5000], commit: {count: n, sum_us: n * 400, buckets: [n * 0.9, n * 0.995, n]}}}});
        const told = s => [s.rate, s.commit.mean, s.commit.p99, ...Object.values(s.followers.get('2'))];
        return [told(sample(answer(3000, 9000), answer(1000, 7000))), told(sample(answer(3000, 500), answer(1000, 7000))),
                [0.4, 2.5, 1500, 90e3].map(duration).join().replaceAll('\\u00a0', ' '), perSecond(12345)];
      })()""")
    assert got == [[1000, 0.4, 2.5, 7, 500, 3], [None, None, None, 7, None, None], "400 µs,2.5 ms,1.5 s,1.5 min", "12k/s"], got


def a_follower_is_killed(page, nodes):
    nodes[2].kill()
    page.shows("#followers li:first-child", "Node n3", "disconnected")
    page.shows_verdict("follower-away", "no-failover")
    assert not page.figures("#followers li:first-child") and "1 of 2 followers" in page.text("#followers h2")
    page.b.value("document.querySelector('#events details').open = true")
    page.shows("#events", "(node 3): disconnected", "ready role=primary")
    selected = page.b.value("getSelection().selectAllChildren(document.querySelector('h1')); draw(); getSelection().toString()")
    assert selected == "bank as seen from node n1" and page.b.value("document.querySelector('#events details').open"), "drawing disturbs"
    page.b.value("document.querySelector('#events details').open = false")
    page.b.value("getSelection().empty()")
    page.look("trouble")


def a_follower_says_what_it_knows(page, nodes):
    """Node 3 is still dead."""
    page.open(nodes[1])
    page.shows("#primary", "Node n1 is primary", "mumbai", nodes[0].address)
    page.shows("#members", "Node n3 disconnected", "Open the primary's status page")
    page.look("follower-trouble")
    nodes[2].start()
    page.shows("#members", "Node n3 connected", "chennai")
    page.shows("#self", "Node n2 is a follower", "streaming")
    page.shows("#self figure:first-child b", "s")
    page.fill_plots()
    page.look("follower")


def a_failover_shows_without_loading_again(page, nodes):
    def ready():
        statuses = [node.status() for node in nodes]
        return all(s["failover"].startswith("ready") and not s["degraded"] and s["durable_lsn"] == statuses[0]["written_lsn"]
                   for s in statuses)

    await_("all to know each other, and to have the whole log", ready)
    nodes[0].kill()
    page.shows("#primary h2", "Node n2 is primary")
    page.shows("#followers", "Node n1", "disconnected", "Node n3", "streaming")
    page.look("failover")


def old_figures_are_never_shown_as_fresh(page, node):
    def all_is_old(why):
        page.shows("#verdict", "No answer", why, "The data below is from")
        assert not page.figures("") and "live" not in page.text("header") and "Node n2 was primary" in page.text(".old")
        assert page.b.value("document.title").startswith("No answer")

    node.freeze()
    all_is_old("did not respond within")
    node.kill()
    all_is_old("cannot connect to the node")
    page.look("gone")


def three_nodes_with_a_coordinator(p, page):
    nodes = [Node(p, f"n{number}") for number in (1, 2, 3)]
    places = dict(zip(nodes, (("mumbai", 100), ("pune", 100), ("chennai", 0)), strict=True))
    start_cluster(nodes, "--mode=semi-sync", *Etcd(p).start().node_flags("bank"),
                  own=lambda node: ("--region", places[node][0], "--priority", places[node][1]))
    programs_get_what_they_got(nodes[0])
    with clients(nodes[0]):
        a_healthy_cluster(page, nodes)
        figures_are_those_of_the_node(page)
        a_follower_is_killed(page, nodes)
        a_follower_says_what_it_knows(page, nodes)
    a_failover_shows_without_loading_again(page, nodes)
    old_figures_are_never_shown_as_fresh(page, nodes[1])
    page.open(nodes[2])
    page.shows_verdict("not-following")
    page.shows("#primary", "not connected to a primary")
    page.look("alone")
    nodes[2].kill()


@clock.controlled()
def a_primary_that_takes_no_writes(p, page):
    old, new = Node(p, "s1"), Node(p, "s2")
    old.start("--node-id=1", "--name=n1", "--mode=sync", *peers(new))
    page.open(old)
    page.shows("#verdict", "Critical", "too few followers")
    page.shows("#primary", "Writes not accepted")
    page.look("critical")
    new.start("--node-id=2", "--name=n2", "--mode=sync", *peers(old), "--primary", old.peer)
    page.shows("#followers", "streaming")
    old.await_followers(1)  # a follower streams before it counts, and before it has the data that a promotion needs
    old.set("k", "v")
    old.freeze()  # a primary that answers would hand over and follow
    with concurrent.futures.ThreadPoolExecutor() as pool:
        promotion = pool.submit(dabbawal, "promote", new.address, "--timeout", "30s")
        await_("the promotion", lambda: promotion.done() or "starting promotion" in new.log())
        clock.skip(13)  # the node waits that long for the frozen peer, and has as much time again for the rest
        promotion.result()
    old.thaw()
    page.shows("h2", "Node n2 is primary", "Node n1 is fenced")
    page.shows("#verdict code", "dabbawal rejoin")
    page.look("fenced")
    old.kill()
    new.kill()


def links_and_prepared_transactions(p, page):
    here, there = (Node(p, name).start() for name in ("l1", "l2"))
    dabbawal("merge", "name", there.resp, "chennai")
    dabbawal("link", "add", here.resp, "south", there.resp)
    page.open(here)
    page.shows("#links", "south", "streaming", "lag ", "from cluster chennai", "0 conflicts in the log")
    dabbawal("link", "pause", here.resp, "south")
    page.shows("#links .warning", "paused")
    page.look("links")
    txn = here.call("DW.TOKEN")
    here.pipeline("MULTI", f"DW.PREPARE {txn} ACCEPTRISK")
    page.shows("#prepared", "1 prepared transaction", "oldest ")
    page.look("prepared")
    here.kill()
    there.kill()


def all_shards_are_shown(p, page):
    shards = Shards(p)
    east, west = shards.start("east", "west")
    west.call("DW.POLICY", "SET", "PREFIX", "pay:", "priority=critical")
    page.open(east.primary)
    page.shows("#shards", "2 of 2 shards reachable", "16,384 slots", f"primary {west.addresses}", "differs in policies")
    west.primary.kill()
    page.shows("#shards .warning", "west", "unreachable")
    page.look("shards")
    east.primary.kill()


@clock.controlled()
def a_learner_and_a_pending_change(p, page):
    primary = Node(p, "v1").start("--name=n1", "--region=pune")
    voter = Node(p, "v2").start("--name=n2", "--region=delhi", f"--primary={primary.peer}")
    (unused,) = free_ports(1)
    dabbawal("member", "add", primary.resp, voter.listen)
    dabbawal("member", "add", primary.resp, unused, "--no-wait")
    dabbawal("cluster", "set", primary.resp, "ack-regions=1")
    page.open(primary)
    page.shows("#regions", "reduced protection", "delhi", "1 of 1 voter connected")
    page.shows("#membership", "2 voters, 1 learner", "Node n2", f"{HOST}:{unused}")
    assert "pending" not in page.text("#membership")
    voter.await_lsn("applied_lsn", primary.set("k", "v"))  # the write that confirms the last change must not pass for the next one
    voter.freeze()
    with primary.connect() as client:
        clock.time_out_once_logged(primary, client, "DW.MEMBER SET n2 priority 7 TIMEOUT 200", timeout_s=0.2)
        client.raw()
    assert primary.metric("membership_pending") == [1]
    page.shows("#membership", "Change pending")
    page.look("membership")
    page.leave()
    primary.kill()
    voter.kill()


def markup_stays_text(p, page):
    primary = Node(p, "m1").start(f"--region={REGION}", f"--cluster-name={CLUSTER}")
    follower = Node(p, "m2").start(f"--region={REGION}", f"--primary={primary.peer}")
    page.open(primary)
    page.shows("#followers h2", "1 of 1")
    for selector, text in ("h1", CLUSTER), ("#primary", REGION), ("#followers", REGION), ("#events", REGION):
        page.until(f"markup as text in {selector}", lambda s=selector, t=text: t in page.b.value(f"document.querySelector('{s}').textContent"))
    assert page.b.value("[typeof hit, document.images.length, document.scripts.length]") == ["undefined", 0, 1]
    assert CLUSTER in page.b.value("document.title")
    page.look("markup")

    primary.kill()  # and the page takes up again by itself
    page.shows("#verdict", "No answer")
    primary.start()
    page.shows("header", "live")

    page.b.value("const now = Date.now; Date.now = () => now() + 3600e3; document.dispatchEvent(new Event('visibilitychange'));"
                 "window.woken = document.body.innerText; Date.now = now")
    assert "was primary" in page.b.value("woken") and "1\u00a0h ago" in page.b.value("woken")

    assert not page.b.errors, page.b.errors
    asked = page.b.value(f"fetch('{url_of(follower)}healthz', {{mode: 'no-cors'}}).then(() => 'answered', () => 'forbidden')")
    assert asked == "forbidden", "the policy lets the page talk to another node"
    page.until("the browser to name the policy", lambda: page.text("h1") and "connect-src" in str(page.b.errors))
    page.b.errors[:] = [e for e in page.b.errors if url_of(follower) not in str(e)]
    page.leave()
    primary.kill()
    follower.kill()


def with_tls_and_users(p, page):
    node = Node(p, "t1").start("--tls-dir=certs/node-t1")
    node.tls = tls_context("certs", certificate=False)
    for user, rights in ("root", ["+@all", "~*"]), ("watch", ["+@monitor"]), ("shop", ["+@read", "~*"]):
        node.admin("ACL", "SETUSER", user, "on", f">{PASSWORD}", *rights)
    for login, code in ((), 401), (("shop", PASSWORD), 403), (("watch", PASSWORD), 200):
        node.login = login
        assert [node.request(route, None, AS_BROWSER)[0] for route in ("/", "/events")] == [code] * 2, login
    events = node.get("/events")
    assert PASSWORD not in events and any(e["text"].startswith("ready ") for e in json.loads(events)["events"]), events
    page.open(node, f"watch:{PASSWORD}@")
    page.shows("#primary h2", "is primary")
    node.admin("ACL", "SETUSER", "watch", "-@all")
    page.shows("#verdict", "Refused", "does not have the monitor permission")
    page.leave()
    node.kill()


def twenty_followers(p, page):
    primary = Node(p, "w").start("--node-id=1", "--mode=semi-sync", "--region=mumbai", "--cluster-name=wide")
    followers = [Node(p, f"w{i}").start(f"--node-id={i}", f"--primary={primary.peer}", f"--region={('pune', 'delhi', 'chennai')[i % 3]}",
                      "--mode=semi-sync", *(["--apply-delay=1h"] if i == 21 else [])) for i in range(2, 22)]
    with clients(primary):
        page.open(primary)
        page.fill_plots()
        followers[11].kill()
        page.shows("#followers h2", "19 of 20")
        page.look("twenty")


def key_pin(certificate):
    """How Chromium is told to trust one key."""
    key = run("openssl", "pkey", "-pubin", "-outform", "der", stdin=run("openssl", "x509", "-in", certificate, "-pubkey", "-noout", stdin=b""))
    return base64.b64encode(hashlib.sha256(key).digest()).decode()


use_programs(ARGS.build)
with Processes("page") as processes:
    os.chdir(processes.dir)
    if ARGS.shots:
        os.makedirs(ARGS.shots, exist_ok=True)
    dabbawal("certs", "init")
    dabbawal("certs", "node", "t1", HOST)
    with Browser(processes.dir, f"--ignore-certificate-errors-spki-list={key_pin('certs/node-t1/tls.crt')}") as chromium:
        tab = Page(chromium)
        tests = [three_nodes_with_a_coordinator, a_primary_that_takes_no_writes, a_learner_and_a_pending_change, markup_stays_text,
                 links_and_prepared_transactions, all_shards_are_shown, with_tls_and_users]
        for test in [*tests, twenty_followers] if ARGS.shots else tests:
            test(processes, tab)
            tab.leave()
            print("ok", test.__name__, flush=True)
