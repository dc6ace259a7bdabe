"""Tests erasures over links that are new, late, one-way or run by an older release.   usage: new_links_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import contextlib
import re
import socket
import sys
import threading
import time

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from markers import Markers, archive_a_write, await_complete, await_reason, deliver, erase, erasures, report
from nodes import dabbawal, encode, read_reply, tool
from processes import HOST, PATIENCE_S, await_, free_ports
from scenes import play, says

HELLO, STREAM, CHANGES = 1, 3, 7


class Tap(contextlib.AbstractContextManager):
    """Carries a link's messages. `request` and `answer` may change one; a request of None is dropped."""

    def __init__(self, source, request=lambda m: m, answer=lambda m: m):
        self.source, self.request, self.answer, self.heard = source, request, answer, []
        [self.resp] = free_ports(1)
        self.listener = socket.create_server((HOST, self.resp))
        threading.Thread(target=self.serve, daemon=True).start()

    def __exit__(self, *_):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def serve(self):
        with contextlib.suppress(OSError):
            while True:
                puller, _ = self.listener.accept()
                source = socket.create_connection((HOST, self.source.resp))
                for ends in ((puller, source, self.on_request), (source, puller, self.on_answer)):
                    threading.Thread(target=self.carry, args=ends, daemon=True).start()

    def on_request(self, words):
        message = self.request(words[-1])
        return encode((*words[:-1], message)) if message else b""

    def on_answer(self, message):
        self.heard.append(message)
        return b"$%d\r\n%s\r\n" % (len(message), self.answer(message))

    @staticmethod
    def carry(inbound, outbound, change):
        with inbound, inbound.makefile("rb") as stream:
            with contextlib.suppress(OSError):
                while stream.peek(1):
                    outbound.sendall(change(read_reply(stream)[1]))
            with contextlib.suppress(OSError):
                outbound.shutdown(socket.SHUT_RDWR)


def as_older_puller(message):
    """Clears the flag LINK_CHECKS_ERASURES."""
    return message[:9] + bytes([message[9] & ~32]) + message[10:] if message[0] == HELLO else message


def as_older_source(message):
    """Keeps only the flags that an older release knows in the records of erasures."""
    if message[0] != CHANGES:
        return message
    return re.sub(rb"(?s)(\x01\xff[\x80-\xff][\x01-\x07]\x01)(.)", lambda m: m[1] + bytes([m[2][0] & 3]), message)


def start(**nodes):
    for name, node in nodes.items():
        dabbawal("merge", "name", node.start().resp, name)


def link(puller, source, *words, name="in"):
    dabbawal("link", "add", puller.resp, name, source.resp, *words)


def write_earlier(node, key, value=1):
    """Returns once the clock has passed the time of the write."""
    node.set(key, value)
    written_s = time.time()
    await_("a later time", lambda: time.time() > written_s + 0.01)


def erase_before_linking(a, c, d, d_pulls_from):
    """`a` erases cust:, and has never been linked with `c` and `d`, which share such keys."""
    start(a=a, c=c, d=d)
    dabbawal("link", "add", a.resp, "unused", free_ports(1)[0])  # it only makes the keys linked ones
    link(c, d)
    link(d, d_pulls_from)
    deliver(c, d)
    write_earlier(d, "cust:own")
    deliver(d, c)
    a.set("cust:1", 1)
    erase(a, "--prefix", "cust:")
    await_complete(a)


def a_first_connection_that_breaks_deletes_nothing(a, c, d):
    erase_before_linking(a, c, d, c)
    with Tap(a, request=lambda m: None if m[0] == STREAM else m) as tap:
        a.set("in the snapshot", 1)
        link(c, tap, name="new")
        await_("the snapshot", lambda: c.redis.exists("in the snapshot"))
        tap.request = lambda m: m
        c.restart()
        for node in (c, d):
            await_complete(node)
            assert node.redis.exists("cust:own")


def an_older_relay_deletes_nothing_behind_it(a, c, d):
    with Tap(c, answer=as_older_source) as tap:
        erase_before_linking(a, c, d, tap)
        link(c, a, name="new")
        await_complete(d)
        assert d.redis.exists("cust:own")


def an_older_puller_gets_only_the_erasures_after_its_link(a, c, d):
    erase_before_linking(a, c, d, c)
    with Tap(a, request=as_older_puller) as tap:
        link(c, tap, name="new")
        deliver(a, c)
        later = erase(a, "other")
        await_("the later erasure", lambda: later in [r["id"] for r in erasures(c)])
        assert len(erasures(c)) == 1


def long_prefixes_cover_no_other_keys(a, c, d):
    start(a=a, c=c, d=d)
    prefixes = [f"cust:{'x' * 150}:{i}:" for i in range(3)]
    own = f"cust:{'x' * 150}:own"
    link(c, d)
    link(d, c)
    link(c, a, *(word for prefix in prefixes for word in ("--prefix", prefix)), name="long")
    deliver(a, c, d, prefix=prefixes[0])
    for key in (own, *prefixes):
        write_earlier(d, key)
    deliver(d, c)
    erase(a, "--prefix", "cust:")
    for node in (c, d):
        await_("the erasure", lambda node=node: erasures(node) and all(r["state"] == "complete" for r in erasures(node)))
        assert node.redis.keys("cust:*") == [own.encode()], node.redis.keys("cust:*")
        assert len(erasures(node)) == len(prefixes)


def a_new_link_does_not_extend_what_an_old_one_deletes(a, c, d):
    start(a=a, c=c, d=d)
    link(c, d)
    link(c, a, "--prefix", "cust:old:", name="old")
    deliver(d, c)
    deliver(a, c, prefix="cust:old:")
    dabbawal("link", "pause", c.resp, "old")
    for key in ("cust:old:own", "cust:new:own"):
        write_earlier(c, key)
    erase(a, "--prefix", "cust:")
    await_complete(a)
    link(c, a, "--prefix", "cust:new:", name="new")
    await_complete(c)
    dabbawal("link", "resume", c.resp, "old")
    await_("the old link's keys to go", lambda: not c.redis.keys("cust:old:*"))
    assert c.redis.exists("cust:new:own")


def no_name_is_sent_from_the_archive(source, puller):
    m = Markers()
    source.start("--archive", f"file://{source.processes.dir}/archive", "--archive-interval", "50ms")
    start(puller=puller)
    for node in (source, puller):
        dabbawal("merge", "set", node.resp, "cust:hash", "hash")
    with Tap(source) as tap:
        link(puller, tap)
        deliver(source, puller)
        source.set(f"cust:{m['delivered key']}", 1)
        source.redis.hset("cust:hash", m["delivered field"], 1)
        deliver(source, puller)
        dabbawal("link", "pause", puller.resp, "in")
        source.set(f"cust:{m['key']}", 1)
        source.redis.hset("cust:hash", m["field"], 1)
        erase(source, "--prefix", "cust:")
        await_complete(source)
        archive_a_write(source)
        with_names = len(tap.heard)
        dabbawal("link", "resume", puller.resp, "in")
        await_complete(puller)
        sent = b"".join(tap.heard[with_names:])
    assert not (names := [name for name, marker in m.items() if marker.encode() in sent]), names
    assert not puller.redis.keys("cust:*")
    assert not (found := m.find(source.dir, puller.dir)), found


def a_cluster_that_only_pulls_completes_and_keeps_older_values_out(source, puller):
    m = Markers()
    start(source=source, puller=puller)
    link(puller, source)
    source.set(f"cust:{m['delivered key']}", m["delivered value"])
    deliver(source, puller)
    dabbawal("link", "pause", puller.resp, "in")
    write_earlier(source, f"cust:{m['key']}", m["value"])
    erasure = erase(puller, "--prefix", "cust:")
    await_complete(puller)
    assert [cluster["name"] for cluster in report(puller, erasure)["unpurged_clusters"]] == ["source"]
    says(tool("doctor", "--timeout", "20s", puller.resp, "--compliance").stdout, "The linked cluster source has not confirmed 1 erasure")
    source.set("cust:newer", 1)
    dabbawal("link", "resume", puller.resp, "in")
    deliver(source, puller)
    assert puller.redis.keys("cust:*") == [b"cust:newer"]
    assert not (found := m.find(puller.dir)), found
    link(source, puller)
    await_complete(source)
    assert source.redis.keys("cust:*") == [b"cust:newer"]
    assert not (found := m.find(source.dir)), found
    await_("the confirmation", lambda: not report(puller, erasure)["unpurged_clusters"])


def an_erasure_during_the_first_snapshot_covers_the_rest_of_it(source, puller):
    start(source=source, puller=puller)
    dabbawal("link", "add", source.resp, "unused", free_ports(1)[0])
    source.set("a whole message", "x" * 200_000)
    write_earlier(source, "cust:1", "held back")
    erased = threading.Event()

    def hold_back(message):
        assert b"held back" not in message or erased.wait(PATIENCE_S)
        return message

    with Tap(source, answer=hold_back) as tap:
        link(puller, tap)
        await_("the first message", lambda: puller.redis.exists("a whole message"))
        erase(puller, "cust:1")
        erased.set()
        deliver(source, puller)
        await_complete(puller)
        assert not puller.redis.exists("cust:1")


def removing_the_last_link_ends_the_wait(a, c):
    start(a=a, c=c)
    link(a, c)
    link(c, a)
    deliver(a, c)
    deliver(c, a)
    dabbawal("link", "remove", c.resp, "in")
    erasure = erase(a, "cust:1")
    await_reason(a, "the cluster c")
    dabbawal("link", "remove", a.resp, "in")
    await_complete(a)
    assert [cluster["name"] for cluster in report(a, erasure)["unpurged_clusters"]] == ["c"]


play(a_first_connection_that_breaks_deletes_nothing, an_older_relay_deletes_nothing_behind_it,
     an_older_puller_gets_only_the_erasures_after_its_link, long_prefixes_cover_no_other_keys,
     a_new_link_does_not_extend_what_an_old_one_deletes, no_name_is_sent_from_the_archive,
     a_cluster_that_only_pulls_completes_and_keeps_older_values_out,
     an_erasure_during_the_first_snapshot_covers_the_rest_of_it, removing_the_last_link_ends_the_wait)
