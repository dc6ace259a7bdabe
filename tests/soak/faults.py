"""The faults. Each is a step; see schedule.py."""

import contextlib
import errno
import glob
import os
import pathlib
import time

from actions import rebuild, switch_over_to
from checks import await_shop_writes, status_tells_the_truth
from clients import pause, resume
from nodes import Refused, attempt, faked_clock
from schedule import step
from violations import WRITES, need, verify
from world import LINKED, PRIMARY


def victim(region, rng):
    """The primary half of the time."""
    return region.roles()[rng.choice((0, 0, 1, 2))]


def endure(world, region, rng):
    """Lets a fault last for a while."""
    status_tells_the_truth(world, region)
    time.sleep(rng.uniform(0, 2))


@step
def crash(world, region, rng):
    node = victim(region, rng)
    with world.subscribers[region].missing_nothing():
        world.kill(node)
        endure(world, region, rng)
        if rng.random() < 0.7:
            region.mark()  # the other two must take writes without it
        world.start(node)


@step
def crash_in_large_removal(world, region, rng):
    """The primary dies while it rebuilds a sorted set, or just afterwards."""
    key, members = "large:removal", [f"{n:04}".ljust(40_000, ".") for n in range(640)]
    for first in range(0, len(members), 20):
        region.write(("ZADD", key, *(word for member in members[first:first + 20] for word in (0, member))))
    primary = world.until("a primary", region.primary)
    counts = {len(members), 40}
    with primary.connect() as client:
        client.send(("ZREMRANGEBYRANK", key, 40, -1))
        time.sleep(rng.uniform(0, 1))
        world.kill(primary)
        with contextlib.suppress(OSError, Refused):
            counts = {len(members) - client.reply()}
    world.start(primary)
    region.mark()
    left, = region.write(("ZRANGE", key, 0, -1))
    verify(WRITES, len(left) in counts and left == members[:len(left)], f"a removal has left {len(left)} members, not one of {counts}")
    region.write(("DEL", key))


@step
def crash_in_large_linked_write(world, region, rng):
    """The primary of either region dies while a worker computes merge records, or just afterwards."""
    key, count = f"{LINKED}set:large:{rng.getrandbits(32)}", 10_000
    primary, dying = (world.until("a primary", r.primary) for r in (region, rng.choice(world.regions)))
    counts = {0, count}
    with primary.connect() as client:
        client.send(("SADD", key, *range(count)))
        time.sleep(rng.uniform(0, 0.3))
        world.kill(dying)
        with contextlib.suppress(OSError, Refused):
            counts = {client.reply()}
    world.start(dying)
    for place, allowed in ((region, counts), (region.other, {0, count})):
        place.mark()
        found, = place.write(("SCARD", key))
        verify(WRITES, found in allowed, f"a linked set has {found} members in {place.name}, not one of {allowed}")
    region.write(("SREM", key, *range(10, count)))  # the regions must agree on the rest


@step
def crash_all(world, region, rng):
    world.kill(*region.members)
    time.sleep(rng.uniform(0, 2))
    for node in rng.sample(region.members, len(region.members)):
        world.start(node)


@step
def crash_beside_priority_zero(world, region, rng):
    """The primary dies while the only follower that may be promoted is behind."""
    _, never, behind = region.roles()
    region.insist("member", "set", PRIMARY, never.name, "priority=0")
    world.kill(behind)
    region.mark()
    primary = world.until("a primary", region.primary)
    world.kill(primary)
    world.start(behind)
    region.mark()
    world.start(primary)
    region.insist("member", "set", PRIMARY, never.name, "priority=100")


@step
def crash_clients(world, region, rng):
    """The application's machine dies, with its router, its consumer and its transfers in progress."""
    time.sleep(rng.uniform(0.5, 1.5))
    world.kill(region.router)
    world.consumers[region].restart()
    time.sleep(rng.uniform(0, 1))
    region.start_router()


@step
def freeze(world, region, rng):
    node = victim(region, rng)
    world.freeze(node)
    endure(world, region, rng)
    if rng.random() < 0.7:
        region.mark()
    world.thaw(node)


@step
def freeze_followers(world, region, rng):
    """Leaves writes in doubt."""
    _, *followers = region.roles()
    for node in followers:
        world.freeze(node)
    endure(world, region, rng)
    for node in followers:
        world.thaw(node)


@step
def lose_replies(world, region, rng):
    """The primary dies with writes that it has not acknowledged. It returns before its followers, so that they take effect."""
    primary, *followers = region.roles()
    pause(world)
    world.workloads["jobs"].add_large_job(region)
    for node in followers:
        world.freeze(node)
    resume(world)
    time.sleep(rng.uniform(1.5, 2.5))
    world.kill(primary)
    world.start(primary)
    world.until(f"{primary.name} to run", primary.status)
    for node in followers:
        world.thaw(node)


@step
def cut_off_shop(world, _region, rng):
    """The shop's links into and out of one region pause, so that its writes are concurrent with those of the others."""
    links, hold_s = world.shop_links([rng.choice(world.mesh)]), rng.uniform(3, 5)
    for puller, source in links:
        puller.insist("link", "pause", PRIMARY, puller.shop_link(source))
    time.sleep(hold_s)
    for region in world.mesh:
        status_tells_the_truth(world, region)
    for puller, source in links:
        puller.insist("link", "resume", PRIMARY, puller.shop_link(source))


@step
def lose_etcd(world, region, rng):
    begin, end = rng.choice(((world.freeze, world.thaw), (world.kill, world.start)))
    begin(world.etcd)
    time.sleep(rng.uniform(1, 11))  # sometimes for longer than the lease
    status_tells_the_truth(world, region)
    end(world.etcd)


def fill_disk(world, node, rng):
    """Returns the file that takes the space."""
    filler = pathlib.Path(node.dir).with_name("filler")
    world.note(f"fill the disk of {node.name}")
    world.full_disk_round = world.round
    with open(filler, "wb") as file:
        for _ in range(rng.randint(4, 24)):  # it also takes the space that the node frees
            disk = os.statvfs(filler)
            try:
                os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, disk.f_bavail * disk.f_frsize or 1)
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
            time.sleep(0.5)
    return filler


@step
def full_disk(world, region, rng):
    filler = fill_disk(world, victim(region, rng), rng)
    status_tells_the_truth(world, region)
    filler.unlink()


def outlast_north(world, rng):
    """East and west must exchange the shop's writes without north."""
    for source in world.regions:
        await_shop_writes(world, source, [world.until("a primary", source.other.primary)])
    time.sleep(rng.uniform(0, 6))  # sometimes for longer than the links wait for a silent node


def lose_north(world, region, rng, begin, end):
    node, = world.north.members
    begin(node)
    outlast_north(world, rng)
    if rng.random() < 0.5:  # the status reports a link only after 10 seconds, and short outages need testing too
        status_tells_the_truth(world, region)
    end(node)


@step
def crash_north(world, region, rng):
    lose_north(world, region, rng, world.kill, world.start)


@step
def freeze_north(world, region, rng):
    lose_north(world, region, rng, world.freeze, world.thaw)


@step
def fill_north(world, _region, rng):
    filler = fill_disk(world, world.north.members[0], rng)
    outlast_north(world, rng)
    status_tells_the_truth(world, world.north)
    filler.unlink()


@step
def damage_table(world, region, rng):
    """The operator replaces the node once the status has had its chance to show the damage."""
    node = region.roles()[rng.choice((1, 2))]
    world.stop(node)
    tables = glob.glob(f"{node.dir}/store-*/**/*.sst", recursive=True)
    with open(max(tables, key=os.path.getsize), "r+b") as table:
        table.seek(os.fstat(table.fileno()).st_size // 3)
        table.write(b"\x55" * 64)
    node.start(wait=False)  # it may refuse to start
    world.until(f"{node.name} to start or to exit", lambda: not node.is_running() or node.status())
    attempt(node.checksum)
    for _ in range(3):  # the first alarm may be about the restart
        status_tells_the_truth(world, region)
        time.sleep(0.5)
    rebuild(world, region, node)


@step
def clock_jump(world, region, rng):
    """Preloads libfaketime into one node, for this step only."""
    node, offset_s = region.roles()[1], rng.choice((-7200, -60, 60, 7200, 40 * 86400))
    clock = pathlib.Path(f"{world.dir}/clock")

    def restart_with(env):
        world.stop(node)
        node.env = env
        world.start(node)

    def move_clock(seconds):
        world.note(f"the clock of {node.name} is {seconds:+} s off")
        clock.with_suffix(".new").write_text(f"{seconds:+}\n")
        clock.with_suffix(".new").replace(clock)
        world.until("the clock to move", lambda: need(abs(node.status()["wall_ms"] / 1000 - time.time() - seconds) < 20, "it has not"))

    clock.write_text("+0\n")
    restart_with(faked_clock(FAKETIME_TIMESTAMP_FILE=str(clock), FAKETIME_CACHE_DURATION="1"))
    if rng.random() < 0.7:
        switch_over_to(region, node)
    region.roles()
    move_clock(offset_s)
    time.sleep(2)
    endure(world, region, rng)
    move_clock(0)
    restart_with({})
