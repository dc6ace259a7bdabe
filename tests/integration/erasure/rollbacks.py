"""Helpers that take nodes back to copies from before an erasure."""

import contextlib
import fcntl
import pathlib
import re
import shutil
import signal

from markers import Markers, archive_flags, await_record, erase, erasures, fill, token
from nodes import await_settled, dabbawal, patiently
from processes import await_, eventually
from scenes import says
from shard_cluster import Shards

MARKERS = Markers()
SECRET = MARKERS["customer"]
HELD = token()  # the id of a prepared transaction, if the scene has one
SUSPENDED = "STALE", "serves no keys for now"
DISPUTED = "An operator must decide"
UNREAD = *SUSPENDED, "has not read all erasures in its archive"


def start_all(nodes):
    for node in nodes:
        node.start(wait=False)
    return [node.await_ready() for node in nodes]


def copy_all(nodes):
    for node in [node.kill() for node in nodes]:
        shutil.copytree(node.dir, f"copy-{node.name}")


def roll_back(nodes):
    for node in [node.kill() for node in nodes]:
        shutil.rmtree(node.dir)
        dabbawal("declare-copy", shutil.copytree(f"copy-{node.name}", node.dir))


def await_erased(node, key="customer"):
    """The node must not serve the key on the way."""
    def is_gone():
        reply = node.ask("GET", key)
        assert reply != SECRET, f"{node.name} has served the erased key"
        return reply is None
    await_(f"{node.name} to serve its keys", is_gone)


def await_served(node):
    eventually("the key", lambda: node.ask("GET", "customer"), lambda reply: reply == SECRET)


def await_dispute(node, may_serve=False):
    """Unless it may serve the key on the way, that is a failure."""
    def is_final(reply):
        return DISPUTED in str(reply) or (reply == SECRET and not may_serve)
    says(eventually("the dispute", lambda: node.ask("GET", "customer"), is_final), DISPUTED)


def promote(node):
    dabbawal("promote", node.resp, "--force", *patiently(node))


@contextlib.contextmanager
def archive_away(name="archive"):
    pathlib.Path(name).rename("away")
    pathlib.Path(name).mkdir()
    yield

    def is_back():
        shutil.rmtree(name, ignore_errors=True)  # an upload that had already begun may add files
        with contextlib.suppress(OSError):
            return pathlib.Path("away").rename(name)
    await_("the archive to return", is_back)


@contextlib.contextmanager
def damaged_record(erasure):
    record = await_record(erasure)
    content = record.read_bytes()
    record.write_bytes(content[:10])
    yield
    record.write_bytes(content)


@contextlib.contextmanager
def slow_record(erasure):
    """Yields the open record. A file lease makes the nodes wait when they open it."""
    signal.signal(signal.SIGIO, signal.SIG_IGN)
    with await_record(erasure).open("r+b") as file:
        def has_lease():
            with contextlib.suppress(BlockingIOError):  # a node is reading it
                return fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK) == 0
        await_("the lease", has_lease)
        yield file


def is_waiting_for_a_lease(node):
    return re.search(rf"BREAKER +\w+ +{node.process.pid} ", pathlib.Path("/proc/locks").read_text())


def erased_since_the_copy(primary, *followers):
    """Returns the id. The nodes are stopped, and have declared copies from before that erasure."""
    primary.start(*archive_flags(primary)).set("customer", SECRET)
    for node in followers:
        node.start("--primary", primary.listen, *archive_flags(primary))
    lsn = primary.set("other", "stays")
    for node in (primary, *followers):
        node.await_lsn("applied_lsn", lsn)
        node.await_archived(lsn)
    copy_all([*followers, primary])
    fill(primary.start())
    start_all(followers)
    primary.await_followers(len(followers), counting=False)
    erasure = await_record(erase(primary, "--prefix", "customer")).name
    roll_back([*followers, primary])
    return erasure


def hide_the_copy(node):
    """A snapshot that has replaced its original looks like this."""
    for name in ("PLACE", "UNVERIFIED"):
        pathlib.Path(node.dir, name).unlink()


def older_follower(primary, follower, *commands):
    """Leaves both stopped, and the follower with a declared copy from before the erasure of the prefix `customer`."""
    flags = archive_flags(primary)
    primary.start("--node-id", 1, *flags).pipeline(("MSET", "customer", SECRET, "other", "stays"), *commands)
    follower.start("--primary", primary.listen, *flags)
    primary.await_followers(1, counting=False)
    follower.await_lsn("applied_lsn", primary.set("other", "stays"))  # its log must show the age of its data
    follower.await_archived(primary.status()["commit_lsn"])
    shutil.copytree(follower.stop().dir, f"copy-{follower.name}")
    follower.start()
    primary.await_followers(1, counting=False)
    primary.ask("DW.ABORT", HELD)
    await_record(erase(primary, "--prefix", "customer"))
    primary.kill()
    roll_back([follower])
    return follower


def cluster_with_an_erasure(processes):
    """Its nodes are stopped, and have declared copies from before the erasure."""
    cluster = Shards(processes, "--auto-rejoin", "--failover-cooldown", 0, archive=True, etcd=True, lease="10s").cluster("a", nodes=3)
    cluster.call("MSET", "customer", SECRET, "other", "stays")
    for node in cluster.nodes:
        node.await_archived(cluster.primary.status()["commit_lsn"])
    copy_all(cluster.nodes)
    fill(await_settled(start_all(cluster.nodes)))
    await_record(erase(cluster.primary, "--prefix", "customer"), "archive-a")
    roll_back(cluster.nodes)
    return cluster


def delete_disputed(erasure, primary, *followers):
    """The nodes must wait for that, and then still have the key."""
    primary.await_log(f"delete the object erasures/{erasure}")
    for node in (primary, *followers):
        node.await_finding("keys-suspended")
        await_dispute(node, may_serve=True)
    await_record(erasure).unlink()
    for node in (primary, *followers):
        await_served(node)
    assert erasure not in str(erasures(primary))


def confirm_the_dispute(primary, *followers):
    for node in (primary, *followers):
        await_dispute(node, may_serve=True)
    dabbawal("declare-copy", primary.address)
    for node in (primary, *followers):
        await_erased(node)
        assert node.call("MGET", "customer:new", "other") == ["stays", "stays"]


def clone_of(node, clone, is_detected=False):
    """The node must be stopped or frozen."""
    shutil.copytree(node.dir, clone.dir, ignore=shutil.ignore_patterns("*.sock", *([] if is_detected else ["PLACE"])))


def erase_in(clone):
    """Returns the id. The clone shares the archive of its original."""
    fill(clone.start(*archive_flags(clone)))
    erasure = await_record(erase(clone, "customer")).name
    clone.kill()
    return erasure


def erase_in_clone(primary, clone, is_detected=False):
    """Returns the id. The primary is left running."""
    primary.start(*archive_flags(primary)).set("customer", SECRET)
    primary.freeze()
    clone_of(primary, clone, is_detected)
    primary.thaw()
    return erase_in(clone)


def recover_twice(node):
    """Returns the id of the first recovery's erasure, which the running node disputes."""
    node.start(*archive_flags(node)).await_archived(node.set("customer", SECRET))
    node.set("live", "stays")
    copy_all([node])
    roll_back([node])
    fill(node.start())
    erasure = erase(node, "customer")
    roll_back([node])
    node.start().await_log(f"erasures/{erasure}")
    return erasure


def overrule(primary):
    """Makes a copy serve its keys although it cannot read its archive."""
    says(primary.ask("GET", "customer"), *UNREAD)
    says(dabbawal("declare-copy", primary.address), "may include erased ones")
    primary.await_log("may serve erased keys until it has read its archive")
    return primary
