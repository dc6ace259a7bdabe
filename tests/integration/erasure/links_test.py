"""Tests which keys an erasure removes in linked clusters.   usage: links_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from markers import Markers, archive_a_write, await_complete, erase, erasures
from nodes import dabbawal
from processes import await_
from scenes import play, says


def start(a, c, d):
    """`c` and `d` share all keys. Returns the URL of the archive of `c`."""
    url = f"file://{c.processes.dir}/archive"
    for node, name in ((a, "a"), (c, "c"), (d, "d")):
        node.start(*(("--archive", url, "--archive-interval", "100ms") if node is c else ()))
        dabbawal("merge", "name", node.resp, name)
    for node, other in ((c, d), (d, c)):
        dabbawal("link", "add", node.resp, "in", other.resp)
    c.set("cust:own", 1)
    await_("the link", lambda: d.redis.exists("cust:own"))
    return url


def keys(node):
    return sorted(node.redis.keys("cust:*"))


def back_up(node, url):
    dabbawal("backup", url, "--from", node.resp)
    return node.set("tick", 0)


def restore(node, url, lsn, restored):
    archive_a_write(node)
    dabbawal("restore", url, restored.dir, "--to-lsn", lsn)
    return restored.start("--mode", "async")


def an_erasure_covers_only_what_its_links_carry(a, c, d, restored):
    url = start(a, c, d)
    for name in ("x", "y"):
        c.set(f"cust:{name}:own", 1)
        a.set(f"cust:{name}:1", 1)
        dabbawal("link", "add", c.resp, name, a.resp, "--prefix", f"cust:{name}:")
    await_("the links", lambda: len(keys(d)) == 5)
    dabbawal("link", "pause", c.resp, "y")
    lsn = back_up(c, url)
    erase(a, "--prefix", "cust:")
    for node in (c, d):
        await_complete(node)
        assert keys(node) == [b"cust:own", b"cust:y:1", b"cust:y:own"], keys(node)
    # Either of the two can be the first to remove the key.
    says(dabbawal("erasure", "list", c.resp) + dabbawal("erasure", "list", d.resp), "from a linked cluster  1 key ")
    dabbawal("link", "resume", c.resp, "y")
    await_("the second link's keys to go", lambda: keys(c) == keys(d) == [b"cust:own"])
    for node in (a, c, d):
        await_complete(node)
    assert keys(restore(c, url, lsn, restored)) == [b"cust:own"]


def a_new_link_removes_only_copies_of_what_was_erased_before(a, c, d, restored):
    url = start(a, c, d)
    a.set("cust:copy", 1)
    dabbawal("link", "add", c.resp, "earlier", a.resp)
    await_("the link", lambda: d.redis.exists("cust:copy"))
    dabbawal("link", "remove", c.resp, "earlier")
    lsn = back_up(c, url)
    erase(a, "--prefix", "cust:")
    await_complete(a)
    purged_ms = erasures(a)[0]["purged_ms"]
    dabbawal("link", "add", c.resp, "new", a.resp)
    for node in (c, d):
        await_complete(node)
        assert keys(node) == [b"cust:own"], keys(node)
    dabbawal("link", "add", a.resp, "back", c.resp)
    await_("the link back", lambda: keys(a) == [b"cust:own"])
    await_("a second purge", lambda: erasures(a)[0]["purged_ms"] > purged_ms)
    assert keys(a) == [b"cust:own"]
    assert keys(restore(c, url, lsn, restored)) == [b"cust:own"]


def older_values_stay_out_after_an_erasure_is_complete(a, c):
    m = Markers()
    for node, name in ((a, "a"), (c, "c")):
        dabbawal("merge", "name", node.start().resp, name)
        dabbawal("merge", "set", node.resp, "cust:set", "set")
    dabbawal("link", "add", c.resp, "in", a.resp)
    c.set(f"cust:{m['key']}", m["value"])
    a.redis.sadd("cust:set", m["member"])
    await_("the link", lambda: c.redis.exists("cust:set"))
    dabbawal("link", "pause", c.resp, "in")
    erase(a, "--prefix", "cust:")
    await_complete(a)
    purged_ms = erasures(a)[0]["purged_ms"]
    c.set("cust:with a newer value", 1)
    dabbawal("link", "add", a.resp, "in", c.resp)
    await_("the link back", lambda: "streaming" in dabbawal("link", "list", a.resp))
    assert keys(a) == [b"cust:with a newer value"]
    assert not (found := m.find(a.dir)), found
    dabbawal("link", "resume", c.resp, "in")
    await_("a second purge", lambda: erasures(a)[0]["purged_ms"] > purged_ms)
    for node in (a, c):
        await_complete(node)
    assert keys(a) == keys(c)
    assert not (found := m.find(a.dir, c.dir)), found


play(an_erasure_covers_only_what_its_links_carry, a_new_link_removes_only_copies_of_what_was_erased_before,
     older_values_stay_out_after_an_erasure_is_complete)
