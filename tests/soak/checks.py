"""The checks that follow each step, and the check of the status during a fault. Each workload checks its own data."""

import glob
import json
import os
import time

from clients import pause, resume
from copies import differences, export
from shop import BRIEF
from violations import DATA, STATUS, WRITES, NotYet, need, verify
from workloads import Sessions
from world import BACKUPS_KEPT_HOURS, LINKED, PRIMARY, QUEUE, SHOP, WALLET, Loss

KEPT_ROUNDS = 4
IGNORED_FINDINGS = {"disk-soon-full"}  # the forecast is right: on these small disks, it would hide every other finding


def alarms_of(node, status):
    found = [f"{node.name}: {finding['what']}" for finding in status["findings"]
             if finding["level"] != "note" and finding["finding"] not in IGNORED_FINDINGS]
    verify(STATUS, not found or status["verdict"]["level"] != "ok", f"the verdict is OK despite {found}")
    return found


def alarms(region):
    return [alarm for node, status in region.statuses().items() for alarm in alarms_of(node, status)]


def status_tells_the_truth(world, region):
    """Call this while a fault lasts. It waits until the region either works in full, or says that it does not."""
    value = str(time.monotonic())
    probes = {f"{LINKED}probe:{source.name}": source for source in world.regions if region in world.regions}
    probes |= {f"{SHOP}probe:{source.name}": source for source in world.mesh if world.shop_clients}

    def works_or_says_so():
        if alarms(region) or not region.statuses():
            return
        for key, source in probes.items():
            source.primary().call("SET", key, value)
        for node in region.members:
            need(node.is_running() and node not in world.frozen, f"{node.name} is down")
            node.checksum()
            need(node.call("MGET", *probes) == [value] * len(probes), f"{node.name} is behind")
    world.until(f"{region.name} to work or to report a problem; its status is OK", works_or_says_so, STATUS)


def accept_reported_loss(region, mark, ended):
    """Excuses the writes between the mark and the time `ended`, but only if the cluster says that it may have lost them."""
    status = region.status()
    if "history" in status:
        reported = status["history"]["gap"] and status["history"]["gap_lsn"] >= mark.lsn
    else:  # a release that records no gaps
        reported = not (status["last_failover"] or {}).get("sync_writes_safe")
    verify(STATUS, reported, f"{region.name} has lost history, but says: {status.get('history') or status['last_failover']}")
    region.losses.append(Loss(mark.time, ended))


def reports_no_new_gap(region, gap_lsn):
    history = region.status()["history"]
    verify(STATUS, history["gap_lsn"] == gap_lsn, f"{region.name} has lost no history, but says: {history}")


def clients_write_again(world):
    for region in world.regions:
        region.roles()
    since = time.monotonic()

    def all_have_written():
        for worker in world.clients:
            need(worker.last_success > since or not worker.workload.can_write(worker.region), f"the last operation was {worker.last}")
    world.until("every client to write again", all_have_written)
    for subscriber in world.subscribers.values():
        subscriber.await_message(since)


def status_is_ok_again(world, region):
    def look():
        for node in region.members:  # the runbook's last step after a failover; the workloads check that no such write was acknowledged
            for path in glob.glob(f"{node.dir}/diverged/*.blocks"):
                os.remove(path)
        need(len(region.statuses()) == len(region.members), "a node does not answer")
        need(not (found := alarms(region)), found)
    world.until(f"the status of {region.name} to be OK", look)


def need_same(data, regions, prefix):
    first, *others = ({key: value for key, value in data[region].items() if key.startswith(prefix)} for region in regions)
    for region, other in zip(regions[1:], others, strict=True):
        need(first == other, f"{regions[0].name} and {region.name} differ in {differences(first, other)}")


def converged(world):
    """Returns the data of each region, once it is the same on its nodes, in its consumer and, where linked, in the other regions."""
    def look():
        for region in world.mesh:
            brief = region.primary().pipeline(("KEYS", f"{Sessions.BRIEF}*"), ("KEYS", BRIEF))
            need(not any(brief), f"keys in {region.name} do not expire: {brief}")
        for region in world.regions:
            sums = {node.name: node.checksum() for node in region.members}
            need(len(set(sums.values())) == 1, f"the nodes have different checksums: {sums}")
        data = {region: export(region) for region in world.mesh}
        need_same(data, world.regions, LINKED)
        need_same(data, world.mesh, SHOP)
        for region in world.regions:
            if (copy := world.consumers[region].copy()) != data[region]:
                raise NotYet(f"{region.name} and its feed differ in {differences(data[region], copy)}")
        return data
    return world.until("all copies to converge", look, DATA)


def await_shop_writes(world, source, nodes=None):
    """Waits until these nodes, by default the primaries, have all that the source has of the shop's keys."""
    key, value = f"{SHOP}probe:{source.name}", str(time.monotonic())
    source.write(("SET", key, value))
    world.until(f"the writes of {source.name} to arrive", lambda: need(
        all(node.call("GET", key) == value for node in nodes or [region.primary() for region in world.mesh]), "they have not"), DATA)


def has_no_rights(region, node):
    """`node` has the name and the data of the region, but is not the cluster that the others know."""
    for command in (("DECRBY", f"{LINKED}stock:twin", 1), ("INCRBY", f"{WALLET}twin", 1), ("RPUSH", f"{QUEUE}twin", "job")):
        reply = node.ask(*command)
        verify(DATA, str(reply).startswith("NOTHOME") or "until it has caught up" in str(reply),
               f"a twin of {region.name} has answered {command} with {reply}")


def waits_for_puller(world, region, name):
    world.until(f"{region.name} to wait for only {name}", lambda: need((awaited := region.merge_status()["awaited"]) == name, awaited), DATA)
    reply = region.primary().ask("INCRBY", f"{WALLET}puller", 1)
    verify(DATA, "only pulls" in str(reply), f"{region.name} has answered {reply} before it has heard from {name}")


def reports_wrong_clock(world, region):
    world.until(f"{region.name} to report the clocks", lambda: need(
        "link-clock" in (found := [finding["finding"] for finding in region.primary().status()["findings"]]), found), STATUS)


def link_is_refused(world, region, name):
    def look():
        link = region.links()[name]
        need(link["state"] == "stopped" and "another cluster has the name" in link["error"], link)
    world.until(f"{region.name} to refuse a twin", look, DATA)


def keys_are_plain(region):
    """Each of these writes would break the key's rule. The caller deletes the keys."""
    for prefix in (prefix for prefix in region.world.rules if prefix.startswith(SHOP)):
        region.write(("LPUSH", f"{prefix}unlinked", 1))


def verify_erased(name, place, text):
    verify(DATA, name not in text, f"{place} has the erased {name}: {next((line for line in text.splitlines() if name in line), '')}")


def other_clusters_are_named(region, report):
    """An erasure does not reach the backups of the clusters from before a restore, so its report must list them."""
    def complete_report():
        again = json.loads(region.cli("erasure", "status", PRIMARY, report["id"], "--json"))
        need(not again["archive_error"], again["archive_error"])
        return again
    if report["archive_error"]:
        report = region.world.until("a list of the archive", complete_report)
    named = {cluster["cluster_id"] for cluster in report.get("other_clusters", ())}  # the last release has no such list
    verify(STATUS, named == set(region.earlier_clusters),
           f"an erasure names the other clusters {sorted(named)}, but the archive has {region.earlier_clusters}")


def removed_nodes_are_named(region, erasure, removed_before):
    """A node that was removed while the erasure was open may have purged its files first."""
    named = {int(node["node_id"]) for node in erasure["unpurged_nodes"]}
    verify(STATUS, removed_before <= named <= region.removed.keys(),
           f"an erasure in {region.name} names the nodes {sorted(named)} as not purged, but {sorted(region.removed)} were removed")


def open_erasures(world):
    return [erasure for region in world.regions for erasure in (region.status()["erasures"] or {"list": []})["list"]]


def feed_from_start(region, prefix):
    """The feed may fail only if the start of the history is gone: after a restore, a gap in the archive or the expiry of backups."""
    def once():
        may_fail = (region.earlier_clusters or any(status["archive"]["gaps"] for status in region.statuses().values())
                    or time.monotonic() > region.world.began + 3600 * BACKUPS_KEPT_HOURS)
        return region.cli("feed", PRIMARY, "--from", 0, "--no-follow", "--prefix", prefix, codes=(0, 1) if may_fail else (0,))
    return region.world.until(f"the whole feed of {region.name}", once, DATA)


def search_for_erased(world):
    """Call this once all erasures are complete."""
    name, world.purging = world.purging, None
    for region in world.regions:
        for node in region.members:
            verify_erased(name, f"the log of {node.name}", region.insist("wal", "dump", node.dir, "--values"))
        for prefix in (name, LINKED + name):
            verify_erased(name, "the feed", feed_from_start(region, prefix))
            verify_erased(name, "the feed's snapshot", region.insist("feed", PRIMARY, "--snapshot", "--no-follow", "--prefix", prefix))
        for erasure in json.loads(region.insist("erasure", "list", PRIMARY, "--json")):
            if erasure["id"] in region.unpurged:
                removed_nodes_are_named(region, erasure, region.unpurged.pop(erasure["id"]))


def await_erasures(world):
    if world.purging:
        world.until("the erasures to complete", lambda: need(not (left := open_erasures(world)), left))
        search_for_erased(world)


def round_of(key):
    return int(key.rpartition("#")[2]) if "#" in key else None


def retire_round(world, round_):
    for region in world.mesh:
        _, keys = region.write(("DW.READ", "STRONG"), ("KEYS", f"*#{round_}"))
        if keys := [key for key in keys if not key.startswith(QUEUE) or region is world.home_of(QUEUE)]:
            region.write(("DEL", *keys))
    for workload in world.workloads.values():
        workload.retire(round_)


def check_data(world):
    """The clients must be paused."""
    world.workloads["bank"].await_finished()
    data = converged(world)
    for region in world.regions:
        back = [key for key in data[region] if round_of(key) is not None and round_of(key) <= world.round - KEPT_ROUNDS]
        verify(WRITES, not back, f"deleted keys are back in {region.name}: {back[:5]}")
        dropped, world.consumers[region].dropped = world.consumers[region].dropped, []
        verify(WRITES, not dropped or region.has_just_lost_history(), f"the feed of {region.name} reports lost commits: {dropped}")
        notices = world.consumers[region].notices
        verify(WRITES, not notices, f"the feed of {region.name} starts at a position or a snapshot, but has got the notices {notices}")
    for workload in world.workloads.values():
        workload.check(data)


def check_all(world):
    """Ends the round."""
    clients_write_again(world)
    pause(world)
    retire_round(world, world.round - KEPT_ROUNDS)
    check_data(world)
    for region in world.mesh:
        status_is_ok_again(world, region)
    world.round, world.checked_at = world.round + 1, time.monotonic()
    resume(world)
    if world.purging and not open_erasures(world):
        search_for_erased(world)
