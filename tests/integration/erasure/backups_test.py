"""Tests that erasures and new master keys reach the backups in an archive.   usage: backups_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import contextlib
import itertools
import os
import pathlib
import re
import shutil
import subprocess
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from markers import Markers, archive_a_write, await_complete, erase, report, token
from nodes import dabbawal
from processes import HOST, await_, free_ports
from scenes import SOURCE, play, says

SECRET = "passport-Vj4Hn8Bd2Ys"
counter = itertools.count()


def back_up(node, url, *flags):
    """Returns the LSN."""
    return re.search(r"LSN (\d+)", dabbawal("backup", url, "--from", node.resp, *(flags or ("--max-replay", 0))))[1]


def restore(url, *flags, key=()):
    """Returns what the restore has printed, and the restored data."""
    directory = f"restored{next(counter)}"
    return dabbawal("restore", url, directory, *flags, *key), dabbawal("export", f"./{directory}", *key)


def archiving(url):
    return "--archive", url, "--archive-interval", "50ms"


def new_key(name):
    dabbawal("keys", "init", name)
    return pathlib.Path(name).read_text()


def a_backup_stores_the_erasures(node):
    url = f"file://{node.processes.dir}/archive"
    node.start().redis.mset({"customer:1": SECRET, "customer:2": SECRET, "customer:3": "stays"})
    lsn = back_up(node, url)
    says(dabbawal("erase", node.resp, "customer:1"), "This node has no archive", "dabbawal backup URL")
    erase(node, "customer:2")
    back_up(node, url)
    said, data = restore(url, "--to-lsn", lsn)
    assert "applied 2 later erasures again, which deleted 2 keys" in said and "warning" not in said and "stays" in data and SECRET not in data, (said, data)
    says(dabbawal("restore", url, "follower", "--to-lsn", lsn, "--rejoin"), "warning: 2 erasures", "when it catches up")
    assert "erasure" not in restore(url)[0]


def a_skipped_backup_stores_them_too(node):
    url = f"file://{node.processes.dir}/archive"
    node.start(*archiving(url)).set("customer", SECRET)
    lsn = back_up(node, url)
    erasure = erase(node, "customer")
    await_complete(node)
    archive_a_write(node)
    back_up(node, url)
    assert report(node, erasure)["record_archived"]
    record = next(pathlib.Path("archive").glob("*/erasures/*"))
    damaged = record.read_bytes()[:-1]
    record.unlink()
    record.write_bytes(damaged)
    says(dabbawal("erasure", "status", node.resp, erasure), "does NOT erase them until")
    says(restore(url, "--to-lsn", lsn)[0], "cannot apply the erasure")
    record.unlink()
    says(dabbawal("erasure", "status", node.resp, erasure), "does NOT erase them until")
    says(dabbawal("backup", url, "--from", node.resp), "no new base backup is needed")
    assert SECRET not in restore(url, "--to-lsn", lsn)[1]
    marker = pathlib.Path("archive", node.status()["cluster_id"], "unfinished", f"{1:016x}{2:016x}")
    marker.parent.mkdir(exist_ok=True)
    marker.touch()
    says(dabbawal("erasure", "status", node.resp, erasure), f"{marker.name}: an unfinished backup")


def split(old, new, url):
    """Promotes a follower that lacks the old primary's next commits. Both go on."""
    old.start("--node-id", 1, *archiving(url))
    new.start("--node-id", 2, "--primary", old.listen)
    new.await_lsn("applied_lsn", old.set("customer", SECRET))
    erase(old, "enables the feature")
    await_complete(old)
    new.await_lsn("applied_lsn", archive_a_write(old))
    new.stop()
    old.await_followers(0, counting=False)
    new.start("--node-id", 2, "--primary", *free_ports(1), *archiving(url))  # nothing listens there


def erase_on_the_other_timeline(old, new):
    old.freeze()
    dabbawal("promote", new.resp, "--force", "--timeout", "30s")
    dabbawal("forget", new.resp, 1, code=None)
    erasure = erase(new, "--prefix", "customer")
    await_complete(new, 2)
    archive_a_write(new)
    old.thaw()
    return erasure


def fill(r, name, value, filler):
    """Adds the value to a collection of each type."""
    r.hset(f"customer:{name} hash", mapping={value: value, **dict.fromkeys(filler, SECRET)})
    r.sadd(f"customer:{name} set", value, *filler)
    r.zadd(f"customer:{name} zset", {value: 1, **dict.fromkeys(filler, 2)})
    r.rpush(f"customer:{name} list", value, *filler)
    r.lpush(f"customer:{name} list", value)
    r.xadd(f"customer:{name} stream", {"field": value + " " * 20 * len(filler)})
    r.xgroup_create(f"customer:{name} stream", value)


def an_abandoned_timeline_keeps_only_what_it_wrote_after_an_erasure(old, new, restored):
    url = f"file://{old.processes.dir}/archive"
    split(old, new, url)
    epoch, r, filler = old.status()["epoch"], old.redis, [f"{SECRET}{i}" for i in range(80)]
    for name, more in (("small", []), ("large", filler), ("grown", []), ("untouched", [])):
        fill(r, name, SECRET, more)
    r.mset({"customer:overwritten": SECRET, "customer:old": SECRET})
    old.client(db=1).set("customer:new", SECRET)
    erasure = erase_on_the_other_timeline(old, new)
    early = old.set("written", "after the erasure")
    r.mset({"customer:overwritten": "later", "customer:new": "later"})
    for name in ("small", "large", "fresh"):
        fill(r, name, "later", [])
    many = {f"later{i}" for i in range(80)}
    r.sadd("customer:grown set", *many)
    r.rpush("customer:grown list", *sorted(many))
    r.expire("customer:untouched hash", 3600)
    prepared = token()
    old.pipeline(("MULTI",), ("SET", "customer:prepared", "later"), ("DW.PREPARE", prepared, "ACCEPTRISK"))
    archive_a_write(old)
    lsn = back_up(old, url)  # the restore does not replay the later writes, but must find them
    old.stop()

    said, data = restore(url, "--epoch", epoch, "--to-lsn", early)
    assert "applied 1 later erasure" in said and "kept" not in said and "after the erasure" in data and "customer" not in data, (said, data)
    said = dabbawal("restore", url, restored.dir, "--epoch", epoch, "--to-lsn", lsn)
    says(said, "warning: kept 19 erased keys", "clocks of two primaries", "1 prepared transaction")
    assert not Markers(secret=SECRET).find(restored.dir)
    c = restored.start().client(decode_responses=True)
    assert c.mget("customer:overwritten", "customer:new", "customer:old") == ["later", "later", None]
    for name in ("customer:small", "customer:large", "customer:fresh"):
        assert (c.hgetall(f"{name} hash"), c.smembers(f"{name} set")) == ({"later": "later"}, {"later"})
        assert (c.zrange(f"{name} zset", 0, -1), c.lrange(f"{name} list", 0, -1)) == (["later"], ["later"] * 2)
        assert [e[1] for e in c.xrange(f"{name} stream")] == [{"field": "later"}] and len(c.xinfo_groups(f"{name} stream")) == 1
    assert c.smembers("customer:grown set") == many and c.lrange("customer:grown list", 0, -1) == sorted(many)

    copies = report(new, erasure)["backups"]
    says(" ".join(copy["name"] for copy in copies if copy["other_timeline"]), f"{lsn}-", "the archived log")
    says(dabbawal("erasure", "status", new.resp, erasure), "may NOT erase all")
    new.stop()
    shutil.rmtree(next(pathlib.Path("archive").glob("*/log")))
    said, data = restore(url, "--epoch", epoch, "--to-lsn", lsn)
    assert f"such as {erasure}, was not applied" in said and "customer:new" in data, (said, data)


def an_abandoned_timeline_loses_the_older_values_that_its_link_brought_later(old, new, other, restored):
    url = f"file://{old.processes.dir}/archive"
    split(old, new, url)
    epoch, r = old.status()["epoch"], old.redis
    for node, name in ((old, "here"), (other.start(), "other")):
        dabbawal("merge", "name", node.resp, name)
        dabbawal("merge", "set", node.resp, "customer:linked:hash", "hash")
        dabbawal("merge", "set", node.resp, "customer:linked:locked", "home:here")
    other.set("customer:linked:early", SECRET)
    dabbawal("link", "add", old.resp, "in", other.resp, "--prefix", "customer:linked:")
    await_("the link", lambda: r.exists("customer:linked:early"))
    dabbawal("link", "pause", old.resp, "in")
    other.redis.mset({"customer:linked:late": SECRET, "customer:linked:conflict": SECRET})
    other.redis.hset("customer:linked:hash", "late", SECRET)
    r.hset("customer:linked:hash", mapping={"old": SECRET, SECRET: "deleted later"})
    r.mset({"customer:old stock": 100, "customer:stock": 100, "customer:linked:locked": "older"})
    old.call("DW.RESERVE", older := token(), "customer:old stock", 3, 3600000)
    erase_on_the_other_timeline(old, new)
    old.call("DW.RESERVE", later := token(), "customer:stock", 3, 3600000)
    r.set("customer:linked:conflict", "later")
    r.hset("customer:linked:hash", "new", "later")
    r.hdel("customer:linked:hash", SECRET)
    other.set("customer:linked:newer", "later")
    dabbawal("link", "resume", old.resp, "in")
    await_("the link", lambda: r.exists("customer:linked:newer"))
    dabbawal("link", "pause", old.resp, "in")
    old.pipeline(("MULTI",), ("SET", "customer:linked:locked", "later"), ("DW.PREPARE", token(), "ACCEPTRISK"))
    lsn = archive_a_write(old)
    back_up(old, url)
    old.stop()

    said = dabbawal("restore", url, restored.dir, "--epoch", epoch, "--to-lsn", lsn)
    assert not Markers(secret=SECRET).find(restored.dir)
    says(said, "which deleted 4 keys", "kept 5 erased keys", "1 prepared transaction")
    c = restored.start().client(decode_responses=True)
    assert c.mget(f"customer:linked:{k}" for k in ("early", "late", "conflict", "newer")) == [None, None, "later", "later"]
    assert c.hgetall("customer:linked:hash") == {"new": "later"}
    says(restored.ask("DW.CANCEL", older), "does not exist")
    restored.call("DW.CANCEL", later)
    assert c.mget("customer:old stock", "customer:stock") == [None, "100"]


def an_erasure_that_a_failover_has_lost_is_named(old, new):
    url = f"file://{old.processes.dir}/archive"
    split(old, new, url)
    says(dabbawal("erase", old.resp, "customer", code=1), "INDOUBT")
    await_("both records", lambda: len(list(pathlib.Path("archive").glob("*/erasures/*"))) == 2)
    old.stop()
    dabbawal("promote", new.resp, "--force", "--timeout", "30s")
    new.set("customer", "newer")
    archive_a_write(new)
    said, data = restore(url)
    assert "warning: 1 erasure of cluster" in said and "A failover may have lost" in said and "newer" in data, (said, data)


def older_clusters_in_a_directory(old, new):
    url = f"file://{old.processes.dir}/archive"
    first, second, third = map(new_key, ("first", "second", "third"))
    key = ("--key-file", "key")
    pathlib.Path("key").touch(0o600)
    pathlib.Path("key").write_text(first)
    old.start(*archiving(url), *key).set("customer", SECRET)
    early, cluster = back_up(old, url), old.status()["cluster_id"]
    dabbawal("restore", url, new.dir, "--go-on", *key)
    dabbawal("keys", "rotate", old.resp, "--data")  # the restored cluster lacks this key
    archive_a_write(old)
    old.stop()
    new.start(*archiving(url), *key).set("customer:2", "stays")
    lsn = back_up(new, url)

    erasure = erase(new, "customer")
    says(dabbawal("erasure", "status", new.resp, erasure), f"cluster {cluster}: a restore does NOT erase them")
    pathlib.Path("key").write_text(second + first)
    says(dabbawal("keys", "rotate", new.resp, "--master"), "for each archive")
    back_up(new, url)
    only_new = ("--key-file", "second")
    said, data = restore(url, "--cluster", new.status()["cluster_id"], "--to-lsn", lsn, key=only_new)
    assert SECRET not in data and "stays" in data and "not applied" not in said, (said, data)
    says(restore(url, "--cluster", cluster, "--to-lsn", early, key=only_new)[0], f"such as {erasure}, was not applied")

    says(dabbawal("keys", "rotate", url, "--master", *only_new, code=1), f"cluster {cluster} still needs its old master key")
    pathlib.Path("both").touch(0o600)
    pathlib.Path("both").write_text(third + second + first)
    says(dabbawal("keys", "rotate", url, "--master", "--key-file", "both"), f"cluster {cluster}: master key")
    assert "tick" in restore(url, "--cluster", cluster, key=("--key-file", "third"))[1]
    new.stop()
    rings = set(pathlib.Path("archive").glob("*/keys/*"))
    dabbawal("keys", "rotate", url, "--master", "--key-file", "both")
    assert rings == set(pathlib.Path("archive").glob("*/keys/*"))
    says(dabbawal("keys", "rotate", url, "--master", code=2), "--key-file")
    says(dabbawal("keys", "rotate", url, "--data", "--key-file", "both", code=2), "needs --master")


@contextlib.contextmanager
def s3_server(directory):
    """Drops all inherited AWS and proxy settings, so that every request goes to this server."""
    os.mkdir(directory)
    with subprocess.Popen(["/usr/bin/python3", "-I", f"{SOURCE}/tests/support/swift_s3.py", directory], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as server:
        for name in [n for n in os.environ if n.startswith(("AWS_", "DABBAWAL_S3_")) or "_proxy" in n.lower()]:
            del os.environ[name]
        os.environ.update(HOME=directory, AWS_ENDPOINT_URL=f"http://{HOST}:{int(server.stdout.readline())}", AWS_REGION="ap-south-1",
                          AWS_ACCESS_KEY_ID="test:tester", AWS_SECRET_ACCESS_KEY="testing")
        yield


def older_clusters_in_s3(old, new):
    """The nodes do not archive their log, because each request is expensive for this server."""
    url, key = "s3://archive/pay", ("--key-file", "key")
    first, second = map(new_key, ("key", "second"))
    with s3_server(f"{old.processes.dir}/swift"):
        old.start(*key).redis.mset({"customer:1": SECRET, "customer:2": "stays"})
        lsn, cluster = back_up(old, url), old.status()["cluster_id"]
        dabbawal("restore", url, new.dir, *key)
        erase(old, "customer:1")
        back_up(old, url)
        erasure = erase(new.start(*key), "customer:2")
        pathlib.Path("key").write_text(second + first)
        dabbawal("keys", "rotate", new.resp, "--master")
        back_up(new, url)
        said, data = restore(url, "--cluster", cluster, "--to-lsn", lsn, key=("--key-file", "second"))
        assert f"such as {erasure}, was not applied" in said and "stays" in data and SECRET not in data, (said, data)


def a_rebuild_that_moves_nothing_does_not_keep_an_erased_list(old, new, restored):
    split(old, new, url := f"file://{old.processes.dir}/archive")
    epoch = old.status()["epoch"]
    old.pipeline("RPUSH customer:list secret", *[("RPUSH", "customer:list", *"x" * 50000)] * 13)
    erase_on_the_other_timeline(old, new)
    old.call("LREM", "customer:list", 0, "x")
    says(old.status()["features"], "rebuilt-collections")
    archive_a_write(old)
    dabbawal("restore", url, restored.dir, "--epoch", epoch, "--to-lsn", back_up(old, url))
    assert restored.start().call("EXISTS", "customer:list") == 0


play(a_rebuild_that_moves_nothing_does_not_keep_an_erased_list,
     a_backup_stores_the_erasures, a_skipped_backup_stores_them_too, an_abandoned_timeline_keeps_only_what_it_wrote_after_an_erasure,
     an_abandoned_timeline_loses_the_older_values_that_its_link_brought_later, an_erasure_that_a_failover_has_lost_is_named,
     older_clusters_in_a_directory, older_clusters_in_s3)
