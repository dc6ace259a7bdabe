"""Tests commands that change much of a large collection.   usage: large_removals_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan coverage lua seconds=120

import contextlib
import functools
import itertools
import json
import random
import shutil
import sys
import types

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
sys.path.insert(0, f"{sys.argv[1]}/tests/integration/erasure")
from markers import Markers, await_complete, erase
from nodes import PATIENT, Node, dabbawal
from processes import await_
from replays import diverge, fail_over, relay_to, replay_without_tokens
from scenes import play, says

FEATURE = "rebuilt-collections"
# With a sanitizer on an overloaded machine, one of these commands can take over a minute.
VERY_PATIENT = {**PATIENT, "--ack-timeout": "5m", "--script-timeout": "60s"}


def heavy(count):
    """Removing 300 such members, or moving as many list elements, is too much for one commit."""
    return [f"{i:04}".ljust(100_000, ".") for i in range(count)]


def add(node, command, key, elements):
    for first in range(0, len(elements), 50):
        node.call(command, key, *(word for i in range(first, first + 50) for word in [i] * (command == "ZADD") + [elements[i]]))


def feed_of(node, *options):
    return [json.loads(line) for line in dabbawal("feed", node.resp, "--no-follow", *options).splitlines() if line.startswith("{")]


def removals_by_scan_match_a_model(node):
    rng = random.Random(58)
    names = [f"{rng.getrandbits(40):x}" * (1 if i % 50 else 40) for i in range(12000)]  # some are stored under their hash
    scores = {name: rng.randrange(-20, 20) for name in names}
    node.start().pipeline(("SADD", "s", *names), ("ZADD", "z", *(word for name in names for word in (scores[name], name))))
    cursor, seen = node.restart().call("ZSCAN", "z", 0, "COUNT", 3000)
    node.pipeline("MULTI", ("ZREM", "z", *names[:50]), ("ZADD", "z", 0, names[50], 0, "removed", -30, "kept"),
                  "ZREMRANGEBYSCORE z (-5 5", "ZREMRANGEBYRANK z 10 2009", "ZPOPMAX z 2000", "EXEC")
    members = ["kept", *sorted((name for name in names[51:] if not -5 < scores[name] <= 5), key=lambda name: (scores[name], name))]
    members = members[:10] + members[2010:-2000]
    assert node.call("ZRANGE", "z", 0, -1) == members and sorted(node.call("ZRANDMEMBER", "z", 99999)) == sorted(members)
    assert {name for name, score in zip(names, node.call("ZMSCORE", "z", *names), strict=True) if score} == set(members[1:])
    while cursor != "0":
        cursor, more = node.call("ZSCAN", "z", cursor, "COUNT", 3000)
        seen += more
    assert set(members[1:]) <= set(seen)
    popped = node.call("SPOP", "s", 6000)
    assert sorted(popped + node.call("SMEMBERS", "s")) == sorted(names)
    assert 2000 < len(set(popped) & set(sorted(names)[:6000])) < 4000
    assert 2000 < sum(a < b for a, b in itertools.pairwise(popped)) < 4000


def ordered_reads_see_the_changes_of_their_transaction(node):
    elements = [str(i) for i in range(40000)]
    node.start().call("RPUSH", "l", *elements)
    assert node.pipeline("RPOP l 10000", "LPOP l 10000") == [elements[:29999:-1], elements[:10000]]
    elements[15000] = "changed"
    assert node.pipeline("MULTI", "LSET l 5000 changed", "LPOP l 19000", "EXEC")[-1][1] == elements[10000:29000]


def a_rebuilt_set_is_whole_on_followers_and_in_the_feed(primary, follower):
    members = heavy(350)
    primary.start()
    follower.start("--primary", primary.listen)
    primary.await_followers(1, counting=False)
    add(primary, "ZADD", "z", members)
    primary.call("EXPIRE", "z", 9999)
    dabbawal("consumer", "create", primary.resp, "reader")
    assert primary.pipeline("MULTI", "ZADD z 999 new", "ZREMRANGEBYRANK z 1 347", "EXEC")[-1] == [1, 347]
    kept = [members[0], *members[348:350], "new"]
    reset, *listed = [change for change in feed_of(primary, "--consumer", "reader") if change.get("op") == "zremrangebyrank"]
    assert reset["reset"] and sorted(change["member"] for change in listed if change["unchanged"]) == kept
    follower.await_lsn("applied_lsn", primary.set("end", 1))
    assert follower.pipeline("ZRANGE z 0 -1", "ZRANK z new") == [kept, 3] and follower.call("TTL", "z") > 0


def a_removal_may_exceed_the_size_of_a_commit(node):
    members = heavy(1400)
    add(node.start(), "ZADD", "z", members)
    assert node.call("ZREMRANGEBYRANK", "z", 1, -2) == 1398
    assert node.call("ZRANGE", "z", 0, -1) == sorted(node.call("ZRANDMEMBER", "z", 9)) == [members[0], members[-1]]


def a_crash_leaves_the_old_list(node):
    elements = heavy(600)
    add(node.start(), "RPUSH", "l", elements)
    script = "redis.call('LINSERT', 'l', 'BEFORE', ARGV[1], 'new') redis.log(redis.LOG_WARNING, 'inserted') while true do end"
    with node.connect() as client:
        client.send(("EVAL", script, 0, elements[300]))
        node.await_log("inserted")
        node.kill()
    assert node.start().pipeline("LLEN l", "LINDEX l 300") == [600, elements[300]]
    await_("the cleanup", lambda: node.set("written", 1) and node.redis.info("stats")["dw_cleanup_collections"] == 1)
    node.call("LTRIM", "l", 200, 399)
    says(node.status()["features"], FEATURE)
    assert node.call("LRANGE", "l", 0, -1) == elements[200:400]


def a_replay_repeats_a_rebuild_and_an_erasure_finds_both_copies(old, new):
    markers, members = Markers(), heavy(300)
    add(old.start("--node-id", 1), "SADD", "s", members)
    old.call("SADD", "s", markers["kept"], "other")
    elements = heavy(600)
    add(old, "RPUSH", "l", elements)
    file = diverge(old.stop(), new, lambda node: node.pipeline(
        "SADD s added", ("SREM", "s", "added", *members), "RPUSH l first", ("LREM", "l", 1, elements[310]), "RPUSH l second"))
    new.call("SREM", "s", "other")
    replay_without_tokens(file, new)
    assert new.pipeline("SMEMBERS s", "LRANGE l 600 -1") == [[markers["kept"]], ["first", "second"]]
    erase(new, "s")
    await_complete(new)
    assert not markers.find(old.dir) and not markers.find(new.dir)


def a_replay_repeats_long_commands_whose_parts_were_replicated(old, new):
    markers, members = Markers(), heavy(330)
    kept = sorted([*members[300:], markers["kept"]])
    add(old.start("--node-id", 1, "--zstd-level", 0), "SADD", "s", members[:300])
    old.call("SADD", "s", *kept)
    with relay_to(types.SimpleNamespace(resp=old.listen), b"the last commit", new.kill) as address, old.connect() as client:
        new.start("--node-id", 2, "--primary", address)
        old.await_followers(1)
        client.send("DW.MODE SYNC 1", "MULTI", ("SREM", "s", *members[:300]), "COPY s copy", ("SET", "end", "the last commit" * 2), "EXEC")
        await_("the last commit", lambda: old.connect().send("INCR busy").close() or not new.is_running())
    file = fail_over(old.kill(), new)
    copy = shutil.copy(file, "copy.blocks")
    assert new.pipeline("SCARD s", "EXISTS copy") == [331, 0] and "SADD" not in dabbawal("diverged", "show", file)
    erase(new, "other")
    await_complete(new)
    dry_runs = [dabbawal("diverged", "replay", path, "--to", new.resp, "--dry-run") for path in (file, copy)]
    assert dry_runs[0] == dry_runs[1]  # the erasure has emptied the shared increments in only one of them
    replay_without_tokens(file, new)
    assert sorted(new.call("SMEMBERS", "s")) == sorted(new.call("SMEMBERS", "copy")) == kept
    erase(new, "s")
    erase(new, "copy")
    await_complete(new, 3)
    assert not markers.find(old.dir)


def a_change_that_cannot_fit_is_refused_before_the_work(node):
    """Only the check in advance knows the number of elements."""
    node.start().pipeline(*(("RPUSH", "l", *[1] * 50000) for _ in range(7)))
    for command in ("LPOP l 350000", "COPY l copy"):
        with node.connect() as client:
            client.call("MULTI")
            client.call(*command.split())
            says(client.ask("DW.PREPARE", node.call("DW.TOKEN"), "ACCEPTRISK"), "350000 elements", "a prepared transaction")
    assert node.call("LLEN", "l") == 350000


def an_erasure_finds_the_earlier_copy_of_a_renamed_list(node):
    """The other sets keep the background cleanup from getting there first."""
    markers = Markers()
    node.start().pipeline(*(("SADD", i, "." * 1100) for i in range(20000)))
    node.pipeline(("RPUSH", "draft", markers["kept"], *range(100)), "LTRIM draft 0 0", "RENAME draft customer")
    erase(node, "customer")
    await_complete(node)
    assert not markers.find(node.dir)


def waiters_with_tokens_keep_their_order(node):
    elements, counts = heavy(700), (340, 1, 340, 1)
    add(node.start(), "RPUSH", "source", elements)
    with contextlib.ExitStack() as stack:
        clients = []
        for count in counts:
            clients.append(stack.enter_context(node.connect()))
            clients[-1].send(f"DW.ONCE {node.call('DW.TOKEN')} BLMPOP 0 1 queue LEFT COUNT {count}")
            await_("the client to wait", lambda: node.redis.info("clients")["blocked_clients"] == len(clients))
        node.call("COPY", "source", "queue")
        assert [int(client.reply()[1][0][:4]) for client in clients] == [0, 340, 341, 681]


play(a_replay_repeats_long_commands_whose_parts_were_replicated, a_change_that_cannot_fit_is_refused_before_the_work,
     waiters_with_tokens_keep_their_order, an_erasure_finds_the_earlier_copy_of_a_renamed_list,
     removals_by_scan_match_a_model, ordered_reads_see_the_changes_of_their_transaction, a_crash_leaves_the_old_list,
     a_rebuilt_set_is_whole_on_followers_and_in_the_feed, a_removal_may_exceed_the_size_of_a_commit,
     a_replay_repeats_a_rebuild_and_an_erasure_finds_both_copies, kind=functools.partial(Node, defaults=VERY_PATIENT))
