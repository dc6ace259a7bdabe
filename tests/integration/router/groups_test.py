"""Tests that a client cannot tell when the router commits its writes together. Usage: groups_test.py SOURCE_DIR BUILD_DIR [TEST...]"""
# test: asan tsan coverage

import pathlib
import select
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Client, Router
from processes import await_
from routed import Raw, new_cluster, relayed
from scenes import PASSWORD, add_user, play

COUNT = 20


def increments(prefix):
    return [f"INCR {prefix}{i}" for i in range(COUNT)]


def send_and_count_commits(client, commands):
    """Returns the replies and the number of commits. The first write waits for the link, so the router has the rest by then."""
    client.send("SET first 1", "DW.LSN", *commands, "DW.LSN")
    _, before, *replies, after = [client.raw().decode().strip() for _ in range(len(commands) + 3)]
    return replies, int(after[1:]) - int(before[1:])


def expect_separate_commits(client, prefix):
    """The node may add commits of its own."""
    replies, commits = send_and_count_commits(client, increments(prefix))
    assert replies == [":1"] * COUNT and commits >= COUNT, (replies, commits)


def writes_share_a_commit_and_keep_their_replies(processes):
    node, = new_cluster(processes, 1)
    c = Raw(Router(processes, node).start("--timeout=50s"))
    c.call("RPUSH", "n3", "not a number")
    replies, commits = send_and_count_commits(c, increments("n") * 2)
    assert [reply[:10] for reply in replies] == ["-WRONGTYPE" if i == 3 else f":{n}" for n in (1, 2) for i in range(COUNT)], replies
    assert commits < COUNT, commits
    # An empty key fails a commit, and a transaction would end the watch.
    replies, _ = send_and_count_commits(c, [*increments("a"), ["INCR", ""], *increments("b")])
    assert [reply[:2] for reply in replies] == [":1"] * COUNT + ["-E"] + [":1"] * COUNT, replies
    c.send("WATCH w0", *increments("w"), "MULTI", "SET w 1", "EXEC").expect("+OK", *[":1"] * COUNT, "+OK", "+QUEUED", "*-1")


def a_repeated_group_runs_once(processes):
    node, relay, router = relayed(processes)
    c = Raw(router)
    c.call("SET", "first", 1)
    relay.mute_from(b"DW.GROUP")
    c.send(*increments("n"), "INCR n0", *increments("n"))
    await_("the writes to run", lambda: relay.muted and node.ask("GET", f"n{COUNT - 1}") == "2")
    relay.cut()
    c.expect(*[":1"] * COUNT, ":2", ":3", *[":2"] * (COUNT - 1))
    assert node.call("MGET", "n0", "n1") == ["3", "2"]


def a_group_is_answered_in_one_piece(processes):
    """That saves system calls, but must not delay the reply to an earlier command."""
    primary, follower = new_cluster(processes, 2, "--mode=sync", "--acks=1", "--ack-timeout=50s")
    primary.await_followers(1)
    quiet, earlier, lsn = Raw(primary), Raw(primary), primary.set("first", 1)
    follower.freeze()
    quiet.send("DW.GROUP", "SET a 1", "SET b 1", "EXEC")
    primary.await_lsn("written_lsn", lsn + 1)
    earlier.send("SELECT 0", "DW.GROUP", "SET c 1", "EXEC").expect("+OK")
    assert not select.select([quiet.socket], [], [], 0)[0]
    follower.thaw()
    quiet.expect("+OK", "+QUEUED", "+QUEUED", "*2", "+OK", "+OK")


def a_refusal_affects_only_its_write(processes):
    node, = new_cluster(processes, 1)
    add_user(node, "root")
    add_user(node, "limited", "+@read", "+@write", "~*")
    add_user(node, "app", "+@all", "~app:*", "~first")
    add_user(node, "simple", "+@all", "-multi", "~*")
    pathlib.Path("password").write_text(PASSWORD)
    router = Router(processes, node).start("--timeout=50s", "--user=root", "--password-file=password")
    app, simple, limited, root = (Client(router.resp, login=(name, PASSWORD)) for name in ("app", "simple", "limited", "root"))

    replies, _ = send_and_count_commits(app, [*increments("app:"), "INCR other", "INCR app:last", *increments("app:")])
    assert [reply[:7] for reply in replies] == [":1"] * COUNT + ["-NOPERM", ":1"] + [":2"] * COUNT, replies
    expect_separate_commits(simple, "simple:")

    # A rate limit counts each write, and a policy applies only to the writes of its keys.
    node.admin("CONFIG", "SET", "user-write-rate", 1000)
    expect_separate_commits(limited, "limited:")
    root.call("DW.POLICY", "SET", "PREFIX", "root:1", "priority=critical")
    expect_separate_commits(root, "root:")


play(writes_share_a_commit_and_keep_their_replies, a_repeated_group_runs_once, a_group_is_answered_in_one_piece,
     a_refusal_affects_only_its_write)
