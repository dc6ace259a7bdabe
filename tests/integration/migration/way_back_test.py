"""Tests `dabbawal feed --to`, which keeps a Redis server up to date.   usage: way_back_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: lua asan tsan coverage seconds=10

import concurrent.futures
import os
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from migration import Command, Load, assert_equal, is_installed, start_loader, start_redis
from nodes import Node, attempt, dabbawal, kill_and_promote, start_cluster
from processes import await_
from scenes import play, says, skip

SEED = int(os.environ.get("DW_SEED", "1"))
FAST = "--durability=os"


def await_fed(node, redis, feed):
    mark = str(node.call("INCR", "mark"))
    await_("Redis to catch up", lambda: attempt(redis.call, "GET", "mark") == mark or not feed.is_running())
    assert feed.is_running(), feed.output()


def catch_up(node, redis, *flags, code=0):
    return dabbawal("feed", node.address, "--to", redis.url, "--no-follow", *flags, code=code)


def there_and_back(processes, peer):
    if not is_installed(peer):
        return skip(f"{peer} is not installed")
    redis, field_ttls = start_redis(processes, peer=peer), peer != "redis7"
    nodes = [Node(processes, f"n{number}") for number in (1, 2, 3)]
    start_cluster(nodes, FAST, "--mode", "sync")
    nodes[0].await_followers(2)
    with Load(redis, SEED, field_ttls, short_ttls=False) as load:
        start_loader(processes, nodes[0], redis).await_output("caught up")
        load.await_rounds(100)
    with concurrent.futures.ThreadPoolExecutor() as threads, nodes[0].connect() as eager:
        cutover = threads.submit(dabbawal, "cutover", nodes[0].address, redis.url)
        while eager.ask("SET", "first", 1) != "OK" and not cutover.done():
            pass
        cutover.result()
    redis.call("CLIENT", "UNPAUSE")
    feed = Command(processes, "feed", "feed", ",".join(node.address for node in nodes), "--to", redis.url).start()
    with Load(nodes[0], SEED + 1, field_ttls, short_ttls=False) as load:
        load.await_rounds(30)
        feed.kill()
        load.await_rounds(30)
        feed.start()
        load.await_rounds(20)
        redis.call("CLIENT", "KILL", "TYPE", "normal")
        load.await_rounds(20)
    primary = kill_and_promote(*nodes)
    primary.await_followers(1)
    with Load(primary, SEED + 2, field_ttls, short_ttls=False) as load:
        load.await_rounds(30)
    await_fed(primary, redis, feed)
    assert_equal(redis, primary)
    return None


def back_to_redis_7(processes):
    there_and_back(processes, "redis7")


def back_to_redis_8(processes):
    there_and_back(processes, "redis8")


def back_to_valkey_9(processes):
    there_and_back(processes, "valkey9")


def a_snapshot_fills_an_empty_redis(processes, node):
    redis = start_redis(processes)
    with Load(node.start(FAST), SEED, short_ttls=False) as load:
        load.await_rounds(100)
    node.pipeline(*[("RPUSH", "long", *range(50000))] * 2)
    redis.call("SET", "precious", 1)
    says(catch_up(node, redis, code=1), "no position")
    says(catch_up(node, redis, "--snapshot", code=1), "needs an empty Redis")
    assert redis.call("DEL", "precious") == 1
    catch_up(node, redis, "--snapshot")
    assert_equal(redis, node)
    node.pipeline("FLUSHDB", "SET after 1")
    catch_up(node, redis, "--snapshot")
    assert_equal(redis, node)


def an_older_dump_is_not_taken_for_the_cutover(processes, node):
    redis = start_redis(processes)
    redis.pipeline("SET k old", "SAVE", "SET k new")
    start_loader(processes, node.start(FAST), redis).await_output("caught up")
    dabbawal("cutover", node.address, redis.url)
    says(catch_up(node, redis.kill().start(), code=1), "not as a cutover has left it")


def renamed_collections_are_ahead(processes, node):
    """The feed reads them from the store, where they already have the later changes."""
    redis = start_redis(processes)
    catch_up(node.start(FAST), redis, "--snapshot")
    node.pipeline(("RPUSH", "a", *range(200)), *[f"XADD x {number}-1 f v" for number in range(1, 200)], "XGROUP CREATE x g 0")
    catch_up(node, redis)
    node.pipeline("RENAME a b", "RENAME x y", "LPUSH b new", "RPOP b 3", "XREADGROUP GROUP g c COUNT 9 STREAMS y >", "XADD y MAXLEN 195 300-1 f v",
                  "XDEL y 8-1", "EXPIRE b 999", "RENAME b c", "LPOP c 2")
    catch_up(node, redis)
    assert_equal(redis, node)


def an_early_expiry_is_reported(processes, node):
    redis = start_redis(processes)
    node.start(FAST).pipeline(("SADD", "set", *range(200)), "EXPIRE set 999")
    catch_up(node, redis, "--snapshot")
    redis.call("PEXPIREAT", "set", 1)
    node.pipeline("SADD set more", "EXPIRE set 9999")
    says(catch_up(node, redis, code=1), "expired before its renewal", "--snapshot")
    says(catch_up(node, redis, code=1), "could not apply an earlier change")
    assert not redis.call("EXISTS", "set")


def a_prefix_limits_a_flush(processes, node):
    redis = start_redis(processes)
    node.start(FAST).pipeline("SET a:1 1", "SET b:1 1")
    catch_up(node, redis, "--snapshot", "--prefix", "a:")
    redis.pipeline("SET a 1", "SET a; 1")
    node.pipeline("FLUSHALL", "SET a:2 1")
    catch_up(node, redis, "--prefix", "a:")
    assert sorted(redis.call("KEYS", "[ab]*")) == ["a", "a:2", "a;"]


def two_feeds_apply_each_commit_once(processes, node):
    redis = start_redis(processes)
    catch_up(node.start(FAST), redis, "--snapshot")
    feeds = [Command(processes, name, "feed", node.address, "--to", redis.url).start() for name in ("one", "two")]
    with Load(node, SEED, short_ttls=False) as load:
        load.await_rounds(100)
    await_fed(node, redis, feeds[0])
    assert_equal(redis, node)


play(back_to_redis_7, back_to_redis_8, back_to_valkey_9, a_snapshot_fills_an_empty_redis, an_older_dump_is_not_taken_for_the_cutover,
     renamed_collections_are_ahead, an_early_expiry_is_reported, a_prefix_limits_a_flush, two_feeds_apply_each_commit_once)
