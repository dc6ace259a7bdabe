"""What the operator does in normal times, by the runbooks in docs/operations/. Each action is a step; see schedule.py."""

import json
import shutil
import tempfile
import time

from checks import (await_erasures, await_shop_writes, has_no_rights, keys_are_plain, link_is_refused, other_clusters_are_named,
                    reports_no_new_gap, reports_wrong_clock, status_tells_the_truth)
from clients import pause, resume
from migration import Command, Load, start_redis, state
from nodes import execute, faked_clock
from processes import Processes
from schedule import step
from shard_faults import FAULTS, run_trial
from violations import DATA, RECOVERY, WRITES, Violation, need, verify
from workloads import Catalogue
from world import BACKUPS_KEPT_HOURS, LINKED, PRIMARY, QUEUE, SHOP, WALLET


def switch_over_to(region, node):
    def once():
        if region.primary() is not node:
            region.cli("switchover", PRIMARY, node.address)
    region.roles()
    with region.world.subscribers[region].missing_nothing():
        region.world.until(f"the switchover to {node.name}", once)


def ask_doctor(world, region, question, node):
    """Waits until the node is a follower that the cluster can do without."""
    def once():
        primary, follower, *_ = region.roles()
        if primary is node:
            region.cli("switchover", node.address, follower.address)
        region.cli("doctor", *(member.address for member in region.members), question, node.address)
    world.until(f"the doctor to allow {question} {node.name}", once)


def restart(world, region, node):
    """restart.md."""
    ask_doctor(world, region, "--restart", node)
    world.stop(node)
    world.start(node)
    region.roles()


def maybe_crash(world, region, rng):
    """For work that must continue after a crash."""
    crashes, number = rng.random() < 0.5, rng.randrange(3)
    if crashes:
        node = region.roles()[number]
        world.kill(node)
        world.start(node)


def rebuild(world, region, node):
    """members.md, "Replace an emptied node"."""
    world.kill(node)
    region.mark()  # a node's data must not be erased while there is no primary
    region.wipe(node)
    region.start_on_new_data(node, world.until("a primary", region.primary))


def restore_options(region, mark):
    return "--cluster", region.status()["cluster_id"], "--to-lsn", mark.lsn, "--epoch", mark.epoch


def restored_data(region, *options):
    """Returns the messages of a restore, its export and its log."""
    def once():
        with tempfile.TemporaryDirectory(dir=f"{region.world.dir}/disks") as directory:
            said = region.cli("restore", region.archive, f"{directory}/data", *options, with_warnings=True)
            return said + region.cli("export", f"{directory}/data") + region.cli("wal", "dump", f"{directory}/data", "--values")
    return region.world.until("a trial restore", once)


@step
def upgrade(world, _region, _rng):
    """upgrading.md, for both regions, from the last release."""
    for region in world.regions:
        for node in region.machines:
            node.programs = None
        old, first, second = region.roles()
        for node in (first, second):
            world.stop(node)
            world.start(node)
            region.roles()
        switch_over_to(region, first)
        region.roles()
        world.stop(old)
        world.start(old)
    world.is_upgraded = True


@step
def switchover(world, region, rng):
    switch_over_to(region, region.roles()[rng.choice((1, 2))])


@step
def rolling_restart(world, region, rng):
    for node in reversed(region.roles()):
        restart(world, region, node)


@step
def rebuild_node(world, region, rng):
    rebuild(world, region, region.roles()[rng.randrange(3)])


@step
def replace_member(world, region, rng):
    """members.md: adds the spare machine and removes another, or the other way round if that one has died."""
    old, is_dead = region.roles()[rng.randrange(3)], rng.random() < 0.5
    new = next(node for node in region.machines if node not in region.members)

    def voters():
        membership = region.primary().status()["membership"]
        need(not membership["pending"], "a change is pending")
        return {member["address"]: member["state"] for member in membership["members"]}

    def add():
        region.certify("node", new.name, "127.0.0.1", "--renew")
        shutil.copy(f"{region.certs}/ca.crl", f"{region.certs}/node-{new.name}")
        region.give_new_id(new)
        region.start_on_new_data(new, world.until("a primary", region.primary))
        region.members = [*region.members, new]
        region.insist("member", "add", PRIMARY, new.peer, "--timeout", "30s", done=lambda: voters().get(new.peer) == "voter")

    def remove():
        region.insist("member", "remove", PRIMARY, old.peer, done=lambda: old.peer not in voters())
        region.members = [node for node in region.members if node is not old]
        region.removed[old.defaults["--node-id"]] = region.status()["cluster_id"]

    if is_dead:
        world.kill(old)
        remove()
        add()
    else:
        add()
        ask_doctor(world, region, "--remove", old)
        remove()
        world.stop(old)
    region.wipe(old)
    region.certify("revoke", "node", old.name)
    for node in region.members:
        shutil.copy(f"{region.certs}/ca.crl", f"{region.certs}/node-{node.name}")
        if node.follows is old:
            node.follows = next(other for other in region.members if other is not node)


@step
def change_rule(world, region, rng):
    """multi-primary.md, "Change a rule". The links hold back the prefix until both regions have the new rule."""
    prefix = f"{LINKED}offer:"
    rule = world.rules[prefix] = f"prefer:{region.merge_name}" if world.rules[prefix] == "lww" else "lww"
    region.insist("merge", "set", PRIMARY, prefix, rule)
    status_tells_the_truth(world, region)
    region.other.insist("merge", "set", PRIMARY, prefix, rule)


def give_home(world, prefix, new):
    old = world.home_of(prefix)
    rule = world.rules[prefix] = f"home:{new.merge_name}"
    old.insist("merge", "set", PRIMARY, prefix, rule, done=lambda: any(
        prefix in line and rule in line for line in old.cli("merge", "list", PRIMARY).splitlines()))


@step
def move_home(world, _region, rng):
    old, queue_home = world.home_of(WALLET), rng.choice([region for region in world.mesh if region is not world.home_of(QUEUE)])
    give_home(world, WALLET, old.other)
    if world.shop_clients:
        give_home(world, QUEUE, queue_home)
    maybe_crash(world, old, rng)


@step
def unlink(world, region, _rng):
    """regions.md, "Unlink a prefix". The region leaves the shop's mesh, deletes its copy of the keys and returns."""
    pause(world, [worker for worker in world.shop_clients if worker.region is region])
    if world.home_of(QUEUE) is region:
        give_home(world, QUEUE, region.other)
    await_shop_writes(world, region)
    gap_lsn = region.status()["history"]["gap_lsn"]
    for puller, source in world.shop_links([region]):
        puller.remove_link(puller.shop_link(source))
    region.insist("merge", "unlink", PRIMARY, SHOP)
    keys_are_plain(region)
    _, keys = region.write(("DW.READ", "STRONG"), ("KEYS", f"{SHOP}*"))
    region.write(("DEL", *keys))  # their increments would count twice
    region.insist("merge", "relink", PRIMARY, SHOP, "--force")
    world.link_shop([region])
    reports_no_new_gap(region, gap_lsn)
    resume(world)


def start_empty_north(world):
    world.north.start_empty()
    world.north.configure()
    for region in world.mesh:
        for member in region.members:
            region.install_logins(member)


@step
def join(world, region, rng):
    """multi-primary.md, "Take a cluster out for good". North then joins the running shop as an empty cluster with a new name."""
    north, node = world.north, world.north.members[0]
    pause(world, [worker for worker in world.shop_clients if worker.region is north])
    if world.home_of(QUEUE) is north:
        give_home(world, QUEUE, region)
    await_shop_writes(world, north)
    world.kill(north.router, node)
    north.wipe(node)
    region.insist("merge", "forget", PRIMARY, north.merge_name, "--force")
    for other in world.regions:
        other.remove_link(other.shop_link(north))

    north.merge_name = f"{north.name}-{world.round}"
    start_empty_north(world)
    maybe_crash(world, region, rng)
    world.join_north()
    north.open_to_clients()
    resume(world)


@step
def fast_region(world, _region, rng):
    """North's clock passes the TTLs of the shop's keys. The operator then replaces north, as multi-primary.md says under "Clocks"."""
    north, node = world.north, world.north.members[0]
    pause(world, [worker for worker in world.shop_clients if worker.region is north])
    world.stop(node)
    node.env = faked_clock(FAKETIME=rng.choice(("+2d", "+40d")))
    world.start(node)
    for region in world.mesh:
        reports_wrong_clock(world, region)
    time.sleep(rng.uniform(2, 5))  # the others keep writing keys that have already expired in north
    await_shop_writes(world, north)

    world.kill(north.router, node)
    north.wipe(node)
    node.env = {}
    start_empty_north(world)
    north.link_with_all("replace", "--prefix", SHOP)
    world.await_shop_links()
    north.open_to_clients()
    resume(world)


@step
def twin(world, _region, _rng):
    """A restored copy of a home runs beside the original, with its name, links and logins. North is told to pull from it."""
    region = world.home_of(WALLET)
    region.write(("INCRBY", f"{LINKED}stock:twin", 100))
    mark, node, key = region.mark(), region.twin, f"{SHOP}from-twin"
    region.await_archived(mark.lsn)
    region.insist("restore", region.archive, node.dir, "--go-on", *restore_options(region, mark))
    region.start_on_new_data(node, None)
    world.until("the twin to take a write", lambda: node.call("SET", key, 1))
    has_no_rights(region, node)
    world.north.pull(region, "twin", SHOP, node.address)
    link_is_refused(world, world.north, "twin")
    await_shop_writes(world, world.north, [node])
    time.sleep(2)  # in which it could conclude that it has caught up
    has_no_rights(region, node)
    verify(DATA, not world.north.write(("EXISTS", key))[0], "north has merged a write of the twin")
    world.north.remove_link("twin")
    world.stop(node)
    region.wipe(node)


@step
def migrate(world, region, rng):
    """from-redis.md. A Redis server under load moves to an encrypted node, while the loader and the node crash. Then it follows that node."""
    def caught_up():
        need(state(node).get("phase") == "stream", loader.output())

    node, redis = region.twin, start_redis(world.processes)
    access = {"DABBAWAL_TLS_DIR": f"{region.certs}/client-admin"}
    region.start_on_new_data(node, None)
    region.insist("keys", "enable", node.address)
    loader = Command(world.processes, "loader", "load", node.address, redis.url, "--follow", env=access)
    with Load(redis, rng.getrandbits(32)) as load:
        world.start(loader)
        for victim in rng.sample([loader, loader, node], 3):
            world.until("the loader to begin", lambda: need(state(node), loader.output()))
            load.await_rounds(rng.randrange(100))
            world.kill(victim)
            world.start(victim)
            world.until(f"{node.name} to run", node.status)
        world.until("the snapshot", caught_up)
    world.up.discard(loader)
    region.insist("cutover", node.address, redis.url)
    verify(DATA, not region.cli("diff", node.address, redis.url, codes=(0, 1)), "the migration has changed the data")
    redis.call("CLIENT", "UNPAUSE")
    with Load(node, rng.getrandbits(32), short_ttls=False) as load:
        load.await_rounds(50)
    region.insist("feed", node.address, "--to", redis.url, "--no-follow")
    verify(DATA, not region.cli("diff", node.address, redis.url, codes=(0, 1)), "Redis differs after the feed")
    world.kill(loader, redis)
    world.stop(node)
    region.wipe(node)


@step
def shards(world, _region, rng):
    """sharding.md. Slots move and are rebalanced while nodes crash and freeze. Shards cannot have links, so this is another deployment."""
    with Processes("soak-shards") as processes:
        try:
            run_trial(processes, rng.getrandbits(32), rng.sample(FAULTS, len(FAULTS)), world.note)
        except (AssertionError, SystemExit) as error:  # await_ exits if it has waited in vain
            for process in processes.running:
                process.kill()
            execute("cp", "-a", "--sparse=always", processes.dir, f"{world.dir}/shards")
            raise Violation(WRITES if isinstance(error, AssertionError) else RECOVERY, f"in shards/: {error}") from error


@step
def change_policy(world, region, rng):
    prefix = rng.choice(("journal:", "bank:", LINKED))
    region.insist("policy", "set", PRIMARY, prefix, "mode=sync", *rng.sample(("acks=2", "read=strong", "priority=critical"), 2))
    maybe_crash(world, region, rng)
    time.sleep(1)
    region.insist("policy", "remove", PRIMARY, prefix, done=lambda: prefix not in region.cli("policy", "list", PRIMARY))


@step
def deny_command(world, region, rng):
    """users.md, "Denying commands". No transfer may run in part, also on the connections that the router opens meanwhile."""
    region.insist("user", "deny", PRIMARY, "teller", "multi")
    switchover(world, region, rng)
    time.sleep(1.5)
    region.insist("user", "allow", PRIMARY, "teller", "multi")


@step
def renew_certificates(world, region, rng):
    for node in region.members:
        region.certify("node", node.name, "127.0.0.1", "--renew")
    maybe_crash(world, region, rng)


@step
def rotate_keys(world, region, rng):
    """encryption.md: the master key, and then the data key."""
    new_file = region.dir / "new.key"
    region.cli("keys", "init", new_file)
    new_key, both = new_file.read_text(), region.dir / "both.key"
    both.write_text(new_key + region.key_file.read_text())
    both.chmod(0o600)
    both.replace(region.key_file)

    def master_key(node):
        return json.loads(region.cli("keys", "list", node.address, "--json"))["master_key"]

    def all_have_it():
        region.cli("keys", "rotate", PRIMARY, "--master")
        new_id = master_key(region.primary())
        for node in region.members:
            if master_key(node) != new_id:
                region.cli("keys", "rotate", node.address, "--master")
                need(master_key(node) == new_id, f"{node.name} has the old master key")

    world.until("the new master key", all_have_it)
    region.insist("keys", "rotate", region.archive, "--master")
    new_file.replace(region.key_file)
    region.insist("keys", "rotate", PRIMARY, "--data")
    maybe_crash(world, region, rng)
    for cluster in (region.status()["cluster_id"], *region.earlier_clusters[-2:]):
        restored_data(region, "--cluster", cluster)


@step
def back_up(world, region, rng):
    """backup.md: the jobs for cron."""
    node, cluster = region.roles()[rng.choice((1, 2))], region.status()["cluster_id"]
    region.insist("backup", region.archive, "--from", node.address, "--max-replay", 0, "--keep", f"{BACKUPS_KEPT_HOURS}h")
    region.insist("archive", "verify", region.archive, "--cluster", cluster)
    region.insist("archive", "drill", region.archive, "--data", node.dir, "--temp", f"{world.dir}/disks")


@step
def restore_keys(world, region, rng):
    """backup.md, "Restore selected keys", after a wrong delete."""
    mark = region.mark()
    region.write(("DEL", *rng.sample(sorted(Catalogue.ITEMS), 20)))
    region.await_archived(mark.lsn)
    region.insist("restore", region.archive, *restore_options(region, mark), "--keys", Catalogue.PREFIX, "--only-missing", "--into", PRIMARY,
                  "--temp", f"{world.dir}/disks")


@step
def erase(world, region, rng):
    """erasure.md. The purge takes over a minute, so it runs beside the next steps, and a later check searches the files."""
    await_erasures(world)
    people = world.workloads["people"]
    name, before = people.names[region], region.mark()
    cluster = region.status()["cluster_id"]
    region.await_archived(before.lsn)
    for prefix in (name, LINKED + name):
        report = json.loads(region.insist("erase", PRIMARY, "--prefix", prefix, "--json"))
        region.unpurged[report["id"]] = {node for node, of in region.removed.items() if of == cluster}
        other_clusters_are_named(region, report)
    world.erased.append(name)
    world.purging = name
    maybe_crash(world, region, rng)

    options = restore_options(region, before)
    world.until("a restore without the erased keys", lambda: need(name not in restored_data(region, *options), f"it has {name}"), DATA)
    for earlier in region.earlier_clusters[-1:]:
        restored = restored_data(region, "--cluster", earlier)
        verify(DATA, name not in restored or f"of cluster {cluster}, such as" in restored,
               f"a restore of the cluster {earlier} has the erased {name}, and does not warn of it")
    people.begin(region)
