"""Tests which keys an erasure removes in linked clusters.   usage: links_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import json
import sys
import time

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from markers import Markers, archive_a_write, await_complete, deliver, erase, erasures, pull, report, start_named
from nodes import dabbawal, tool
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


def link_with_counters(a, c):
    """`c` pulls from `a`."""
    for node, name in ((a, "a"), (c, "c")):
        dabbawal("merge", "name", node.start().resp, name)
        dabbawal("merge", "set", node.resp, "cust:count", "counter")
    dabbawal("link", "add", c.resp, "in", a.resp)


def kept_keys(node):
    return [r["kept_keys"] for r in erasures(node)]


def keys_that_changed_before_the_erasure_arrived_are_reported(a, c):
    m = Markers()
    link_with_counters(a, c)
    dabbawal("link", "add", a.resp, "in", c.resp)
    for name in ("expire", "append", "both", "set", "unchanged"):
        a.set(f"cust:{name}", m[name])
    c.set("tick", 1)
    await_("the links", lambda: len(keys(c)) == 5 and a.redis.exists("tick"))
    dabbawal("link", "pause", c.resp, "in")
    erasure = erase(a, "--prefix", "cust:")
    a.set("cust:set", "newer")
    c.redis.incrby("cust:count", 5)
    c.redis.expire("cust:expire", 9999)
    c.redis.append("cust:append", "c")
    c.redis.append("cust:both", "c")
    await_("the older value to return", lambda: a.redis.exists("cust:both"))
    a.redis.append("cust:both", "a")
    dabbawal("link", "resume", c.resp, "in")
    for node in (a, c):
        await_complete(node)
        assert kept_keys(node) == [3] and report(node, erasure)["kept_keys"] == 3, erasures(node)
        assert node.redis.get("cust:set") == b"newer" and len(keys(node)) == 4
    says(dabbawal("erasure", "list", a.resp), "not erased: at least 3 keys", "Erase again")
    says(tool("doctor", "--timeout", "20s", a.resp, "--compliance").stdout, "has kept at least 3 keys")
    erase(a, "--prefix", "cust:")
    for node in (a, c):
        await_complete(node, 2)
        assert kept_keys(node) == [0, 0] and not keys(node)
    assert json.loads(tool("doctor", "--timeout", "20s", a.resp, "--compliance", "--json").stdout)["erasures"]["kept_keys"] == []
    assert not (found := m.find(a.dir, c.dir)), found


def erased_data_that_stays_only_in_the_conflict_log_is_reported(a, c):
    m = Markers()
    link_with_counters(a, c)
    dabbawal("link", "add", a.resp, "in", c.resp)
    a.set("cust:1", m["value"])
    c.set("tick", 1)
    await_("the links", lambda: keys(c) and a.redis.exists("tick"))
    for node in (a, c):
        dabbawal("link", "pause", node.resp, "in")
    erase(a, "cust:1")
    c.redis.append("cust:1", "!")
    c.set("after the change", 1)
    changed_s = time.time()
    await_("a later time", lambda: time.time() > changed_s + 0.01)
    a.set("cust:1", "newer")
    dabbawal("link", "resume", a.resp, "in")
    await_("the conflict", lambda: a.redis.exists("after the change"))
    c.redis.delete("cust:1")
    dabbawal("link", "resume", c.resp, "in")
    await_complete(a)
    assert kept_keys(a) == [1] and m.find(a.dir), erasures(a)


def a_counter_that_returns_from_its_source_is_reported(a, c):
    link_with_counters(a, c)
    a.redis.incrby("cust:count", 1000)
    await_("the link", lambda: keys(c))
    erase(c, "cust:count")
    await_complete(c)
    a.redis.incrby("cust:count", 1)
    await_("the counter to return", lambda: keys(c))
    dabbawal("link", "add", a.resp, "in", c.resp)
    await_("the report", lambda: kept_keys(a) == kept_keys(c) == [1])
    erase(c, "cust:count")
    await_("the second erasure", lambda: kept_keys(a) == kept_keys(c) == [0, 0])
    assert not keys(a) and not keys(c)


def exported_position(node, holds_secret):
    lines = tool("export", node.resp).stdout
    assert ("secret" in lines) == holds_secret, lines
    return json.loads(lines.splitlines()[-1])["position"]


def no_feed_continues_from_an_export_that_omitted_a_linked_key(a, c, delayed):
    link_with_counters(a, c)
    delayed.start("--node-id", 2, "--primary", c.listen, "--apply-delay", "1ms")
    a.set("cust:1", "secret")
    await_("the link and the follower", lambda: keys(c) and keys(delayed))
    dabbawal("hold", delayed.resp)
    whole = exported_position(delayed, holds_secret=True)
    erase(a, "cust:1")
    await_("the erasure", lambda: erasures(c))
    delayed.await_lsn("commit_lsn", c.set("last", 1))
    position = exported_position(delayed, holds_secret=False)
    assert position.split("-")[0] == whole.split("-")[0]
    says(dabbawal("feed", c.resp, "--no-follow", "--from", position, code=1), "omitted linked keys")


def increments_from_a_source_that_never_gets_the_erasure_are_reported(source, puller):
    start_named(source, puller)
    for node in (source, puller):
        dabbawal("merge", "set", node.resp, "balance:", "counter")
    pull(puller, source)
    dabbawal("link", "pause", puller.resp, source.name)
    source.call("INCRBY", "balance:1", 42)
    erase(puller, "--prefix", "balance:")
    await_complete(puller)
    dabbawal("link", "resume", puller.resp, source.name)
    deliver(source, puller)
    assert puller.call("GET", "balance:1") == "42" and erasures(puller)[0]["kept_keys"] == 1, erasures(puller)
    erase(puller, "--prefix", "balance:")
    await_complete(puller, 2)
    assert not puller.call("EXISTS", "balance:1") and not any(one["kept_keys"] for one in erasures(puller)), erasures(puller)


play(increments_from_a_source_that_never_gets_the_erasure_are_reported,
     no_feed_continues_from_an_export_that_omitted_a_linked_key, an_erasure_covers_only_what_its_links_carry,
     a_new_link_removes_only_copies_of_what_was_erased_before,
     older_values_stay_out_after_an_erasure_is_complete, keys_that_changed_before_the_erasure_arrived_are_reported,
     erased_data_that_stays_only_in_the_conflict_log_is_reported, a_counter_that_returns_from_its_source_is_reported)
