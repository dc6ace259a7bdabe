"""Runs three linked clusters that all take writes, cuts one off, and shows how the writes of both sides are merged.

Run by `./dw demo regions`. It exits with code 1 if a write is lost or the clusters do not end equal.
"""

import argparse
import contextlib
import json
import pathlib
import statistics
import subprocess
import sys
import time

from narration import say, step, stop_on_signals

SOURCE = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, f"{SOURCE}/tests/support")
from nodes import Node, Refused, execute, use_programs  # noqa: E402
from processes import HOST, PATIENCE_S, Processes, await_  # noqa: E402
from wan import Wan  # noqa: E402

ROUND_TRIP_MS = {("mumbai", "chennai"): 35, ("chennai", "singapore"): 45, ("mumbai", "singapore"): 65}
RULES = {"visits:": "counter", "cart:": "set", "profile:": "hash", "stock:": "bounded", "balance:": "home:mumbai"}
STOCK = 90


def require(condition, failure):
    if not condition:
        sys.exit(failure)


class Region(Node):
    """A cluster of one node."""

    def send(self, line):
        return self.call(*line.split())

    def show(self, line):
        try:
            reply = self.send(line)
        except Refused as error:
            reply = f"(error) {error}"
        text = " ".join(reply) if isinstance(reply, list) else reply
        say(f"{self.name + '>':11}{line:38}{text}")
        return reply

    def cli(self, *words, quiet=False):
        """Runs a dabbawal command. A region among the words stands for its address."""
        done = execute("dabbawal", *(getattr(word, "address", word) for word in words), stderr=subprocess.STDOUT)
        if not quiet:
            say(f"$ dabbawal {' '.join(getattr(word, 'name', word) for word in words)}")
            for line in done.stdout.splitlines() if done.stdout != "OK\n" else ():
                say(f"    {line}")
        require(done.returncode == 0 or words[0] == "diff", f"dabbawal {words[0]} failed: {done.stdout}")
        return done

    def links(self):
        return {link["name"]: link for link in self.status()["multi_primary"]["links"]}

    def share(self):
        return int(self.send("DW.SHARES stock:tea")[0][1])


def set_up(regions):
    """Returns a function that cuts a region off, or reconnects it."""
    step("1. Three regions, each with its own cluster. Every cluster pulls from the other two")
    say(", ".join(f"{a} to {b} {ms} ms" for (a, b), ms in ROUND_TRIP_MS.items()) + " (round trip)")
    for region in regions.values():
        quiet = region.name != "mumbai"
        region.cli("merge", "name", region, region.name, quiet=quiet)
        for prefix, rule in RULES.items():
            region.cli("merge", "set", region, prefix, rule, quiet=quiet)
    networks = {pair: Wan(ms) for pair, ms in ROUND_TRIP_MS.items()}
    for pair, network in networks.items():
        for here, there in pair, pair[::-1]:
            relay = network.expose(there, regions[there].resp)
            regions[here].cli("link", "add", regions[here], there, f"{HOST}:{relay}", quiet=here != "mumbai")
    say("chennai and singapore get the same commands; all other keys use the rule lww")
    await_("all links", lambda: all(link["state"] == "streaming" for r in regions.values() for link in r.links().values()))

    def cut(name, on):
        for pair, network in networks.items():
            for site in pair if name in pair else ():
                network.cut(site, None, on)  # a Wan puts each caller at the site None

    return cut


def await_equal(first, *others):
    await_("equal data", lambda: all(first.cli("diff", first, other, quiet=True).returncode == 0 for other in others))


def write_locally(mumbai, chennai, singapore):
    step("2. A write commits in its own region, and reaches the others a moment later")
    commits, arrivals = [], []
    with mumbai.connect() as near, singapore.connect() as far:
        for i in map(str, range(15)):
            began = time.monotonic()
            near.call("SET", "ping", i)
            commits.append(time.monotonic() - began)
            while far.call("GET", "ping") != i:
                require(time.monotonic() - began < PATIENCE_S, "a write did not reach singapore")
                time.sleep(0.001)
            arrivals.append(time.monotonic() - began)
    say(f"a write in mumbai takes {statistics.median(commits) * 1000:.1f} ms, and is visible in singapore after "
        f"{statistics.median(arrivals) * 1000:.0f} ms (medians)")
    for line in f"INCRBY stock:tea {STOCK}", "SADD cart:asha tea", "SET balance:asha 500", "SET session:asha open EX 3600":
        mumbai.show(line)
    await_("a share of the stock in each region", lambda: all(r.send("GET stock:tea") and r.share() for r in (chennai, singapore)))
    await_equal(mumbai, chennai, singapore)
    mumbai.cli("merge", "shares", mumbai, "stock:tea")


def sell_out(region):
    sold = 0
    with contextlib.suppress(Refused):
        while sold <= STOCK:
            region.send("DECR stock:tea")
            sold += 1
    say(f"{region.name} sells {sold} of stock:tea, and then has no share left")
    return sold


def write_on_both_sides(mumbai, singapore):
    """Returns the number of items sold."""
    step("3. Singapore is cut off. Both sides keep taking writes")
    for line in ("SET offer:today mangoes", "INCRBY visits:home 100", "SREM cart:asha tea", "SADD cart:asha rice",
                 "HSET profile:asha city Pune", "INCRBY balance:asha -200"):
        mumbai.show(line)
    for line in "INCRBY visits:home 23", "SADD cart:asha lassi", "HSET profile:asha phone 555-0100", "SET offer:today durian":
        singapore.show(line)
    require("NOTHOME" in singapore.show("INCRBY balance:asha -400"), "singapore wrote a key whose home is mumbai")
    sold = sell_out(singapore) + sell_out(mumbai)
    await_("the lag to show", lambda: mumbai.links()["singapore"]["lag_ms"] > 2000)
    require(singapore.send("GET visits:home") == "23", "a write crossed the cut")
    mumbai.cli("link", "list", mumbai)
    return sold


def merge(mumbai, chennai, singapore, sold):
    step("4. The network returns, and the clusters merge")
    await_equal(mumbai, singapore, chennai)  # in this order, because mumbai and chennai are also equal before the merge
    expected = {"GET visits:home": "123", "SMEMBERS cart:asha": ["lassi", "rice"], "HMGET profile:asha city phone": ["Pune", "555-0100"],
                "GET stock:tea": str(STOCK - sold), "GET balance:asha": "300", "GET offer:today": "durian"}
    for line, wanted in expected.items():
        reply = chennai.show(line)
        require((sorted(reply) if "SMEMBERS" in line else reply) == wanted, f"expected {wanted}")
    require(sold <= STOCK, "the stock was oversold")

    step("5. One key had two values. The later one won, and the other is in the conflict log")
    mumbai.cli("conflicts", "list", mumbai)
    conflicts = json.loads(mumbai.cli("conflicts", "list", mumbai, "--json", quiet=True).stdout)
    require([(c["key"], c["value"]) for c in conflicts] == [("offer:today", "mangoes")], "expected one conflict")
    mumbai.cli("conflicts", "restore", mumbai, str(conflicts[0]["id"]))
    await_equal(mumbai, chennai, singapore)
    require(singapore.show("GET offer:today") == "mangoes", "the restored value did not arrive")

    step("6. All three clusters hold the same data")
    for other in chennai, singapore:
        require(mumbai.cli("diff", mumbai, other).returncode == 0, "the clusters differ")


def main():
    parser = argparse.ArgumentParser(prog="./dw demo regions", description=__doc__)
    parser.add_argument("--bin", default=f"{SOURCE}/build/release", help="the directory of the dabbawal programs")
    use_programs(parser.parse_args().bin)
    stop_on_signals()
    began = time.monotonic()
    with Processes("regions") as processes:
        try:
            regions = {name: Region(processes, name).start("--region", name) for name in ("mumbai", "chennai", "singapore")}
            mumbai, chennai, singapore = regions.values()
            cut = set_up(regions)
            write_locally(mumbai, chennai, singapore)
            cut("singapore", True)
            sold = write_on_both_sides(mumbai, singapore)
            cut("singapore", False)
            merge(mumbai, chennai, singapore, sold)
        except KeyboardInterrupt:
            return 130
    print(f"\nNo write was lost; done in {time.monotonic() - began:.0f} s. docs/guides/multi-primary.md explains this set-up.")
    return 0


sys.exit(main())
