"""Scans and scripts go on through dabbawal-router after a change of primary. Usage: scans_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan tsan coverage lua

import pathlib
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Router, kill_and_promote
from processes import eventually
from routed import Raw, new_cluster, switch_over
from scenes import PASSWORD, add_user, play

KEYS = [f"key:{i:03}" for i in range(200)]
SCAN_SCRIPT = "return redis.call('scan', ARGV[1], 'match', 'key:*', 'count', 20)"


class Scan:
    """`page` takes a cursor and returns the reply."""

    def __init__(self, page):
        self.page, self.cursor, self.found = page, "0", []

    def step(self):
        self.cursor, found = self.page(self.cursor)
        self.found += found
        return self.cursor != "0"

    def finish(self):
        assert any(not self.step() for _ in range(500)), "the scan does not end"
        return self.found


def start(processes):
    nodes = new_cluster(processes, 3, "--mode=sync", "--acks=1")
    return nodes, [Router(processes, nodes[0], name=name).start("--timeout=50s").await_followers(2) for name in ("near", "far")]


def scans_go_on(processes):
    nodes, (router, other) = start(processes)
    pairs = [word for key in KEYS for word in (key, 1)]
    long_keys = ["long:" + "x" * 600 + key for key in KEYS[:40]]
    router.pipeline(("MSET", *pairs), ("HSET", "hash", *pairs), ("SADD", "set", *KEYS), ("ZADD", "zset", *pairs[::-1]),
                    *(("SET", key, 1) for key in long_keys))
    options = ("MATCH", "key:*", "COUNT", 20)
    # Each call has a connection of its own.
    plain = Scan(lambda cursor: router.call("SCAN", cursor, *options))
    sparse = Scan(lambda cursor: router.call("SCAN", cursor, "MATCH", "key:?00", "COUNT", 20))
    pipelined = Scan(lambda cursor: router.pipeline(("INCR", "n"), ("SCAN", cursor, *options))[1])
    long = Scan(lambda cursor: router.call("SCAN", cursor, "MATCH", "long:*", "COUNT", 5))
    routers = [router, other]
    repeating = [
        Scan(lambda cursor: router.pipeline("MULTI", ("SCAN", cursor, *options), "EXEC")[2][0]),
        Scan(lambda cursor: router.call("EVAL", SCAN_SCRIPT, 0, cursor)),
        Scan(lambda cursor: router.call("EVAL_RO", SCAN_SCRIPT, 0, cursor)),
        Scan(lambda cursor: routers.reverse() or routers[0].call("SCAN", cursor, *options)),
        *(Scan(lambda cursor, words=words: router.call(*words, cursor, "COUNT", 20))
          for words in (("HSCAN", "hash"), ("SSCAN", "set"), ("ZSCAN", "zset")))]

    def step_all():
        for scan in (plain, sparse, pipelined, long, *repeating) * 2:
            assert scan.step()

    step_all()
    switch_over(nodes[0], nodes[1])
    router.await_primary(nodes[1])
    router.await_ready().await_followers(2)
    step_all()
    kill_and_promote(nodes[1], nodes[0], nodes[2])
    assert plain.finish() == pipelined.finish() == KEYS and sparse.finish() == ["key:000", "key:100"]
    assert set(long.finish()) == set(long_keys)
    for scan in repeating:
        assert set(scan.finish()) - {"1"} == set(KEYS)
    for cursor in 7, 123456789, 2**32 - 1, 2**53, -1:  # no node issues these
        assert "invalid cursor" in router.ask("SCAN", cursor) and "invalid cursor" in nodes[0].ask("SCAN", cursor), cursor
    assert router.call("SCAN", 0, "MATCH", "key:*", "AFTER", KEYS[-2]) == ["0", KEYS[-1:]]
    router.stop()


def scripts_are_loaded_again(processes):
    nodes, (router, other) = start(processes)
    large = router.call("SCRIPT", "LOAD", "return -1 --" + "x" * 400000)
    digests = router.pipeline(*(("SCRIPT", "LOAD", f"return {i}") for i in range(400)))
    foreign = other.call("SCRIPT", "LOAD", "return -2")
    assert router.call("EVALSHA", foreign, 0) == -2
    other.stop()
    assert router.call("EVAL_RO", "return 1000", 0) == 1000
    assert router.call("EVALSHA_RO", router.call("EVAL", "return redis.sha1hex('return 1000')", 0), 0) == 1000
    with router.connect() as queued:
        queued.pipeline("MULTI", ("EVALSHA", digests[0], 0))
        kill_and_promote(*nodes)
        assert queued.call("EXEC") == [0]
    assert router.call("SCRIPT", "EXISTS", digests[1], "0" * 40, digests[2].upper()) == [1, 0, 1]
    with router.connect() as late:
        late.pipeline("MULTI", "INCR n")
        assert late.pipeline(("EVALSHA", digests[3], 0), "EXEC") == ["QUEUED", [1, 3]]
    assert router.pipeline(*(("EVALSHA", digest, 0) for digest in (large, foreign, *digests))) == [-1, -2, *range(400)]
    assert router.call("SCRIPT", "SHOW", foreign) == "return -2"
    router.call("SCRIPT", "FLUSH")
    assert router.ask("EVALSHA", foreign, 0).startswith("NOSCRIPT")
    router.stop()


def a_user_without_script_does_not_fill_the_audit_log(processes):
    node, = new_cluster(processes, 1)
    add_user(node, "root")
    add_user(node, "app", "+@read", "+@write", "~*", "-script", "-keys")
    pathlib.Path("password").write_text(PASSWORD)
    router = Router(processes, node).start("--user=root", "--password-file=password")
    router.login = "app", PASSWORD
    digest = node.admin("SCRIPT", "LOAD", "return 1")
    assert [router.call("EVALSHA", digest, 0) for _ in range(5)] == [1] * 5
    router.ask("KEYS", "*")
    log = eventually("the last denial", node.audit_log, lambda text: '"what":"keys"' in text)
    assert log.count('"what":"script|show"') <= 1 + router.log().count("cannot use the node"), log


def a_missing_login_is_reported_at_once(processes):
    node, = new_cluster(processes, 1)
    add_user(node, "root")
    pathlib.Path("password").write_text(PASSWORD)
    router = Router(processes, node).start("--user=root", "--password-file=password")
    client, revoked = Raw(router), Raw(router)
    add_user(node, "app")
    revoked.call("AUTH", "app", PASSWORD)
    digest = revoked.call("SCRIPT", "LOAD", "return 1 --" + "x" * 5000)  # too long for a connection without a login
    node.stop()
    node.start()
    client.send(f"EVALSHA {digest} 0", "WATCH k").expect("-NOAUTH", "-NOAUTH")
    revoked.call("PING")
    node.admin("ACL", "DELUSER", "app")
    revoked.send(f"EVALSHA {digest} 0").expect(("-NOAUTH", "-WRONGPASS"))
    assert client.pipeline(("AUTH", "root", PASSWORD), ("EVALSHA", digest, 0)) == ["OK", 1]


play(scans_go_on, scripts_are_loaded_again, a_user_without_script_does_not_fill_the_audit_log, a_missing_login_is_reported_at_once)
