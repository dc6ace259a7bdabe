"""Tests erasures of linked keys with TTLs, increments and homes.   usage: linked_types_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
sys.path.insert(0, f"{sys.argv[1]}/tests/integration/links")
import clock
from linked import apart, exchange, link, set_up
from markers import Markers, await_complete, deliver, erase, erasures, pass_tolerance, pull
from nodes import dabbawal
from processes import await_
from scenes import play, says


def every_type_is_erased_in_both_clusters(a, b):
    m = Markers()
    link(a, b)
    a.pipeline(("RPUSH", "own:list", *[m["list"]] * 3000), ("XADD", "own:stream", "*", "f", m["stream"]), ("ZINCRBY", "board", 1, m["score"]),
               ("ZADD", "board", *[word for n in range(3000) for word in (n, f"{m['member']}{n}")]), "EXPIRE board 9999")
    exchange(a, b)
    erase(a, "--prefix", "own")
    erase(a, "board")
    for node in (a, b):
        await_complete(node, 2)
    assert not (found := m.find(a.dir, b.dir)), found


def a_link_does_not_send_an_erased_value_whose_ttl_has_changed(a, b):
    m = Markers()
    link(a, b)
    b.call("DW.LINK", "PAUSE", a.name)
    a.call("DW.LINK", "PAUSE", b.name)
    a.pipeline(("SET", "session", m["value"]), "EXPIRE session 9999")
    erase(a, "session")
    b.call("DW.LINK", "RESUME", a.name)
    deliver(a, b)
    assert not (found := m.find(b.dir)), found


@clock.controlled()
def a_concurrent_ttl_change_that_keeps_the_name_is_reported(a, b):
    link(a, b)
    a.call("HSET", "cart", "tea", 1)
    with apart(a, b):
        erase(a, "cart")
        pass_tolerance()
        b.call("EXPIRE", "cart", 9999)
    await_complete(a)
    assert not a.call("EXISTS", "cart") and erasures(a)[0]["kept_keys"], erasures(a)


def increments_from_a_source_that_never_pulls_are_reported(source, puller):
    set_up(source, puller)
    pull(puller, source)
    puller.call("DW.LINK", "PAUSE", source.name)
    source.pipeline("ZINCRBY board 1 ravi", "HINCRBY cart tea 1")
    for key in ("board", "cart"):
        erase(puller, key)
    puller.call("DW.LINK", "RESUME", source.name)
    deliver(source, puller)
    assert [erasure["kept_keys"] for erasure in erasures(puller)] == [1, 1], erasures(puller)


def the_feed_has_what_is_written_during_an_erasure(a, b):
    link(a, b)
    commands = ["ZADD board 1 {}1", "HSET cart {}2 1", "RPUSH own:list {}3", "XADD own:stream * f {}4"]
    a.pipeline(*[command.format("erased") for command in commands])
    exchange(a, b)
    dabbawal("consumer", "create", a.resp, "reader")  # it holds the log
    with apart(a, b):
        for command in commands:
            erase(a, command.split()[1])
        a.pipeline(*[command.format("kept") for command in commands])
    await_("the cleaning", lambda: all(erasure["state"] in ("purging", "complete") for erasure in erasures(a)))
    says(dabbawal("feed", a.resp, "--no-follow", "--consumer", "reader"), "kept1", "kept2", "kept3", "kept4")


play(the_feed_has_what_is_written_during_an_erasure, every_type_is_erased_in_both_clusters, a_link_does_not_send_an_erased_value_whose_ttl_has_changed,
     a_concurrent_ttl_change_that_keeps_the_name_is_reported, increments_from_a_source_that_never_pulls_are_reported)
