"""Tests replies that arrive after the primary has changed. Usage: late_replies_test.py SOURCE_DIR BUILD_DIR [TEST...]"""
# test: asan tsan coverage

import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, Router, peers
from relays import DelayingRelay
from routed import Raw, switch_over
from scenes import play


def a_message_behind_a_group_of_writes_arrives_once(processes):
    old = Node(processes, "n0")
    new, relay = Node(processes, "n1", old), DelayingRelay(old)
    old.start(*peers(old, new), f"--client-address={relay.address}")
    new.start(*peers(old, new))
    old.await_followers(1, counting=False)
    router = Router(processes, relay).start("--timeout=50s", "--read-timeout=30s").await_followers(1)
    subscriber, publisher = Raw(router), Raw(router)
    subscriber.call("SUBSCRIBE", "news")
    publisher.call("SET", "first", 1)
    relay.mute_from(b"DW.GROUP")
    publisher.send(*(f"SET k{i} 1" for i in range(4)), "PUBLISH news once", *["MSET a 1"] * 3)
    assert subscriber.reply()[-1] == "once"
    switch_over(old, new)
    router.await_primary(new)
    relay.resume()
    publisher.expect(*["+OK"] * 4, ":1", *["+OK"] * 3)
    publisher.call("PUBLISH", "news", "end")
    assert subscriber.reply()[-1] == "end"


play(a_message_behind_a_group_of_writes_arrives_once)
