"""Disasters that lose acknowledged writes, and the operator's recovery from them. Each is a step; see schedule.py."""

import shutil
import time

from actions import erase, restore_options
from checks import accept_reported_loss, await_shop_writes, status_tells_the_truth, waits_for_puller
from clients import pause, resume
from nodes import run
from schedule import step
from violations import need
from world import LINKED, PRIMARY, QUEUE, SHOP, WALLET, Loss


def destroy(world, region, nodes):
    """Returns the time after which they have acknowledged nothing."""
    world.kill(*nodes)
    for node in nodes:
        region.wipe(node)
    return time.monotonic()


def release_name(world, region):
    region.insist("release", *world.etcd.coordinator(region.name))


def repair_transfers(world, region):
    region.roles()
    pause(world)
    world.workloads["bank"].repair(region)
    resume(world)


def promote(world, region, node, *flags):
    """Automatic failover may be faster than the operator."""
    def once():
        if not any(status["writable"] for status in region.statuses().values()):
            region.cli("promote", node.address, *flags)
    status_tells_the_truth(world, region)
    world.until(f"the promotion of {node.name}", once)


def settle_dispute(world, region):
    """LIMITS.md, "Disputed erasures". A new node that was elected cannot tell the age of its data."""
    def once():
        primary = region.primary()
        if "An operator must decide" in str(primary.ask("GET", "mark")):
            region.cli("declare-copy", primary.address)
        primary.call("GET", "mark")
    world.until(f"{region.name} to serve its keys", once)


def declare_replacement(world, region):
    """regions.md, "A second cluster with the same name". An older release has no incarnations."""
    incarnation = world.until("the merge status", region.merge_status).get("incarnation")
    for other in world.mesh if incarnation else ():
        if other is not region and "incarnation" in world.until("the merge status", other.merge_status):
            other.insist("merge", "replace", PRIMARY, region.merge_name, incarnation)


@step
def restore(world, region, rng):
    """backup.md, "Restore the whole cluster"."""
    first, mark = region.roles()[0], region.mark()
    options = restore_options(region, mark)
    time.sleep(rng.uniform(0, 2))
    region.await_archived(mark.lsn)
    region.earlier_clusters.append(options[1])
    region.unpurged.clear()  # the restored cluster has the erasures, but has never had the old one's nodes
    for node in reversed(region.roles()):
        world.stop(node)
        region.wipe(node)
    ended = time.monotonic()
    region.cli("restore", region.archive, first.dir, "--node-id", first.defaults["--node-id"], *options)
    release_name(world, region)
    region.start_cluster(first)
    region.roles()
    region.insist("go-on", PRIMARY)
    declare_replacement(world, region)
    accept_reported_loss(region, mark, ended)
    world.consumers[region].restart(snapshot=True)
    repair_transfers(world, region)


@step
def restore_with_puller(world, _region, rng):
    """regions.md, "One-way links". A home is restored while a cluster that only pulls from it is running, or is down."""
    region, name = world.home_of(WALLET), f"reports-{world.round}"
    puller, is_down = region.twin, rng.random() < 0.5
    world.north.start_on_new_data(puller, None)
    region.insist("merge", "name", puller.address, name)
    for prefix, rule in world.rules.items():
        if prefix.startswith(LINKED):
            region.insist("merge", "set", puller.address, prefix, rule, "--force")
    region.insist("link", "add", puller.address, "in", region.addresses, "--prefix", LINKED, "--remote-user", "peer", "--credentials", region.name)
    world.until(f"{region.name} to know its puller", lambda: need(name in region.merge_status()["pulling_clusters"], "it does not"))
    if is_down:
        world.stop(puller)
    restore(world, region, rng)
    if is_down:
        waits_for_puller(world, region, name)
        world.start(puller)
    region.insist("merge", "replace", puller.address, region.merge_name, region.merge_status()["incarnation"])
    world.until(f"{region.name} to recover", lambda: need(not (status := region.merge_status())["recovering"], status))
    world.stop(puller)
    region.wipe(puller)
    region.insist("merge", "forget", PRIMARY, name, "--force")


@step
def start_from_copy(world, region, rng, erases=False):
    """copying.md, "Recovering after the loss of all nodes". A frozen node's files are as consistent as a snapshot."""
    node, mark, copy = region.roles()[rng.randrange(2)], region.mark(), f"{world.dir}/disks/copy"
    region.await_applied(node, mark.lsn)
    has_record = bool((node.status().get("membership") or {}).get("version"))
    world.freeze(node)
    run("cp", "-a", node.dir, copy)
    world.thaw(node)
    time.sleep(rng.uniform(1, 2))
    if erases:
        erase(world, region, rng)
    region.mark()
    ended = destroy(world, region, region.members)
    run("mv", copy, node.dir)
    archive = region.archive.removeprefix("file://")
    if has_outage := erases and rng.random() < 0.5:
        run("mv", archive, f"{archive}.away")
        run("touch", archive)  # or a new node would begin an archive there
    world.start(node)
    for other in region.members:
        if other is not node:
            region.start_on_new_data(other, node)
    region.await_data(node)
    promote(world, region, node, *(["--force"] if has_record else []))
    if has_outage:
        for one in region.members:
            world.freeze(one)
        run("rm", archive)
        run("mv", f"{archive}.away", archive)
        for one in region.members:
            world.thaw(one)
    if erases:
        settle_dispute(world, region)
    region.roles()
    declare_replacement(world, region)
    accept_reported_loss(region, mark, ended)
    repair_transfers(world, region)


@step
def start_from_copy_with_erased_keys(world, region, rng):
    """erasure.md, "A start from older data". Only the archive and the linked clusters still know the erasure."""
    start_from_copy(world, region, rng, erases=True)


@step
def force_promotion(world, region, rng):
    """primary-is-dead.md. The two nodes with the latest writes fail. They return later, with or without their disks."""
    survivor, mark, keep_disks = region.roles()[1], region.mark(), rng.random() < 0.5
    others = [node for node in region.members if node is not survivor]
    region.await_applied(survivor, mark.lsn)
    world.kill(survivor)
    time.sleep(rng.uniform(0.5, 1.5))
    region.mark()
    world.kill(*others)
    ended = time.monotonic()
    world.start(survivor)
    promote(world, region, survivor, "--force")
    for node in others:
        if keep_disks:
            world.start(node)
        else:
            region.wipe(node)
            region.start_on_new_data(node, survivor)
    region.await_data(survivor)
    region.roles()
    accept_reported_loss(region, mark, ended)
    repair_transfers(world, region)


def lose_region(world, region, rng):
    time.sleep(rng.uniform(0, 2))
    region.is_open = False  # until it has its rules and links again
    world.kill(region.router)
    region.losses.append(Loss(world.checked_at, destroy(world, region, region.members), total=True))
    if rng.random() < 0.5:  # otherwise the operator acts before the other region has noticed
        status_tells_the_truth(world, region.other)


def start_empty_region(world, region):
    region.earlier_clusters = []
    region.unpurged.clear()  # the new cluster gets the erasures over the link, but has never had the old one's nodes
    shutil.rmtree(region.archive.removeprefix("file://"))
    release_name(world, region)
    region.start_empty()
    region.configure()


def open_empty_region(world, region):
    for where in world.regions:
        where.link()
    if world.shop_clients:
        world.link_shop([region])
    for workload in world.workloads.values():
        workload.begin(region)
    region.open_to_clients()
    world.consumers[region].restart(snapshot=True)
    repair_transfers(world, region)


@step
def rebuild_region(world, region, rng):
    """multi-primary.md, "Take a cluster out for good", and then a new, empty cluster with another name."""
    survivor, old_name = region.other, region.merge_name
    lose_region(world, region, rng)
    if world.shop_clients:
        await_shop_writes(world, world.north, [world.until("a primary", survivor.primary)])  # a forced home must have the latest queue
    for prefix in (WALLET, QUEUE):
        if world.home_of(prefix) is region:
            world.rules[prefix] = f"home:{survivor.merge_name}"
            survivor.insist("merge", "set", PRIMARY, prefix, world.rules[prefix], "--force")
    survivor.insist("merge", "forget", PRIMARY, old_name, "--force")
    survivor.remove_link(old_name)
    for where in (survivor, world.north):
        where.remove_link(where.shop_link(region))

    region.merge_name = f"{region.name}-{world.round}"
    start_empty_region(world, region)
    region.name_cluster()
    if world.shop_clients:
        region.set_rules(SHOP)
    open_empty_region(world, region)


@step
def replace_region(world, region, rng):
    """regions.md, "Replace a lost region". The new, empty cluster takes over the name, the homes and the stock."""
    lose_region(world, region, rng)
    start_empty_region(world, region)
    region.link_with_all("replace")
    for name in world.until("the links", region.links):  # the other steps need a separate link for each prefix
        region.remove_link(name)
    open_empty_region(world, region)
