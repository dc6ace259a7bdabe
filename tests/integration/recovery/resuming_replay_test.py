"""Tests `diverged replay --resume`.   usage: resuming_replay_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import pathlib
import re
import shutil
import sys
import types
import uuid

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Router, dabbawal, faked_clock, peers, tool
from processes import await_
from replays import diverge, relay_to
from scenes import PASSWORD, add_user, play, says

COUNTERS = [f"counter:{i}" for i in range(200)]  # more than one group of writes
JOBS = [f"job {i:04}" + "." * 1000 for i in range(1000)]
HALFWAY = b"job 0600"


def write(node):
    node.pipeline("SET string old", *(f"INCRBY {key} 2" for key in COUNTERS), "HINCRBY hash field 5", "XADD stream * f v")
    node.pipeline(("MULTI",), ("RPUSH", "jobs", "erased job"), ("SET", "customer", 1), ("INCRBY", "last", 3), ("EXEC",))
    node.pipeline(*(("RPUSH", "jobs", job) for job in JOBS), "INCRBY last 4")


def assert_written_once(node):
    assert set(node.call("MGET", *COUNTERS)) == {"2"} and node.call("GET", "last") == "7"
    assert (node.call("HGET", "hash", "field"), node.call("XLEN", "stream")) == ("5", 1)
    assert node.call("LRANGE", "jobs", 0, -1) == ["erased job", *JOBS]


def interrupt(node, file, *options, before=HALFWAY, env=None, through=None):
    """Kills the node in the middle of a replay, and starts it again. Returns the output."""
    with relay_to(types.SimpleNamespace(resp=int(through.split(":")[1])) if through else node, before, node.kill) as address:
        said = dabbawal("diverged", "replay", file, "--to", address, *options, code=1, env=env)
    node.start().await_followers(1, counting=False)  # a feature can be enabled only after the follower has reported it
    return said


def resume(target, file, said, *options, code=0):
    return dabbawal("diverged", "replay", file, "--to", target.resp, "--resume", re.search(r"--resume (\S+)", said)[1], *options, code=code)


def a_resumed_replay_writes_everything_once(old, new):
    file = diverge(old, new, write)
    said = interrupt(new, file)
    says(said, 'may be written partly or not at all: "jobs"', "To continue it")
    assert 0 < new.call("LLEN", "jobs") < len(JOBS)
    new.set("string", "newer")
    await_("the erasure", lambda: tool("erase", new.resp, "unrelated").returncode == 0)
    for target in (Router(new.processes, new).start(), new):
        last = resume(target, file, said)
        assert_written_once(new)
    says(last, "206 keys were finished", "0 keys written")
    assert new.call("GET", "string") == "newer" and "warning" not in last, last


def an_erasure_in_between_moves_no_element(old, new):
    """The erased key shares a transaction with a key that is written, and with one that is not yet."""
    file = shutil.copy(diverge(old, new, write), "copy.blocks")
    said = interrupt(new, file)
    await_("the erasure", lambda: tool("erase", new.resp, "customer").returncode == 0)
    says(resume(new, file, said), "1 commits name erased keys")
    assert_written_once(new)
    assert new.call("GET", "customer") is None


def a_purge_in_between_leaves_no_transaction_half_applied(old, new):
    """The purge also removes the stored replies of the interrupted replay, once they are a minute old."""
    file = diverge(old, new, write)
    said = interrupt(new, file)
    new.stop().env = faked_clock(FAKETIME="+1h")
    new.start()
    await_("the erasure", lambda: tool("erase", new.resp, "customer", "--wait").returncode == 0)
    resume(new, file, said)
    assert_written_once(new)


def a_token_recorded_by_hand_does_not_turn_a_written_value_into_an_addition(old, new):
    tokens = []

    def write_with_reset(node):
        tokens.append(node.call("DW.TOKEN"))
        node.pipeline("RPUSH q a", "HINCRBY h f 1", "MULTI", "SET n 10", "DEL q", "HSET h f 10", ("DW.ONCE", *tokens, "EXEC"))
        node.pipeline("INCRBY n 5", "RPUSH q b c", "HINCRBY h f 5", *(("RPUSH", "jobs", job) for job in JOBS))

    file = shutil.copy(diverge(old, new, write_with_reset), "copy.blocks")
    said = interrupt(new, file)
    assert new.call("DW.REPLAYED", *tokens) == 1
    for _ in range(2):
        says(resume(new, file, said, code=1), '"n": cannot replay', '"q": cannot replay', '"h": cannot replay', "3 keys or elements")
        assert new.pipeline("GET n", "LRANGE q 0 -1", "HGET h f", "LRANGE jobs 0 -1") == ["15", ["b", "c"], "15", JOBS]


def no_retry_repeats_a_write_during_a_replay(old, new):
    early, once, reservation, txn = old.start("--node-id", 1).pipeline(*["DW.TOKEN"] * 4)
    old.set("stock", 100)
    overtakes = "DW.ONCE", early, "INCR", "early"
    writes = [("DW.ONCE", once, "INCR", "once"), ("DW.RESERVE", reservation, "stock", 30, 3600000), ("DW.CONFIRM", reservation),
              ("MULTI",), ("INCR", "paid"), ("DW.PREPARE", txn, "ACCEPTRISK"), ("DW.COMMIT", txn, "ACCEPTRISK")]

    def retry():
        with new.connect() as client:
            return [str(client.ask(*words)) for words in (*writes, ("DW.OUTCOME", once), ("DW.OUTCOME", reservation))]

    file = diverge(old.stop(), new, lambda node: (node.pipeline(overtakes, *writes), write(node)))
    with relay_to(new, b"PENDING\r\n$16", lambda: new.call(*overtakes)) as address:
        said = interrupt(new, file, through=address)
    replies = retry()
    assert sum("TIMEOUT" in reply for reply in replies) == 7, replies
    resume(Router(new.processes, new).start(), file, said)
    says(retry()[0], "DONE")
    assert new.call("MGET", "early", "once", "stock", "paid") == ["1", "1", "70", "1"]


def lose_a_replay(old, new):
    """Returns the writes, their file, and the file with their replay. The old primary is then the primary again."""
    writes = [("DW.ONCE", token, "INCR", "paid") for token in old.start("--node-id", 1).pipeline(*["DW.TOKEN"] * 3)]
    old.call(*writes.pop())
    first = diverge(old.stop(), new, lambda node: node.pipeline(*writes))
    old.stop()
    dabbawal("diverged", "replay", first, "--to", new.resp)
    new.stop()
    dabbawal("promote", old.start().resp, "--force", "--timeout", "30s")
    new.start(*peers(old, new), "--primary", old.listen, "--auto-rejoin")
    old.set("rejoined", 2)
    await_("the rejoin", lambda: new.ask("GET", "rejoined") == "2")
    return writes, first, next(pathlib.Path(new.dir).glob("diverged/*.blocks"))


def the_replay_of_a_lost_replay_records_all_tokens(old, new):
    writes, _, second = lose_a_replay(old, new)
    dabbawal("diverged", "replay", second, "--to", old.resp)
    for retry in writes:
        says(str(old.ask(*retry)), "DONE")
    assert old.call("GET", "paid") == "3"


def a_lost_replay_is_not_added_to_a_retry(old, new):
    writes, first, second = lose_a_replay(old, new)
    old.call(*writes[1])
    says(dabbawal("diverged", "replay", second, "--to", old.resp, code=1), "Replay the earlier file")
    dabbawal("diverged", "replay", first, "--to", old.resp)
    assert old.call("GET", "paid") == "3"


def a_resume_does_not_bypass_the_refusal_of_a_lost_replay(old, new):
    writes, _, second = lose_a_replay(old, new)
    says(dabbawal("diverged", "replay", second, "--to", old.resp, "--only-missing", code=1), "without --only-missing")
    with relay_to(old, b"PENDING\r\n$16", lambda: old.call(*writes[1])) as address:
        said = dabbawal("diverged", "replay", second, "--to", address, code=1)
    says(resume(old, second, said, code=1), "Replay the earlier file")
    assert old.call("GET", "paid") == "2"


def a_feature_that_must_wait_for_a_node_loses_no_element(old, new, absent):
    file = diverge(old, new, lambda node: node.call("HINCRBY", "hash", "field", 5))
    new.call("DW.ONCE", new.call("DW.TOKEN"), "SET", "format 2", 1)
    flags = new.flags
    new.stop().start(*peers(old, new, absent))
    said = dabbawal("diverged", "replay", file, "--to", new.resp, code=2)
    says(said, "all nodes support it")
    new.stop().flags = flags
    new.start().await_followers(1, counting=False)
    resume(new, file, said)
    assert new.call("HGET", "hash", "field") == "5"


def a_rejected_write_fails_the_resumed_replay(old, new):
    file = diverge(old, new, write)
    said = interrupt(new, file)
    with relay_to(new, b"INCRBY", lambda: new.set("last", "no number")) as address:
        said = dabbawal("diverged", "replay", file, "--to", address, "--resume", re.search(r"--resume (\S+)", said)[1], code=1)
    says(said, '"last": cannot replay', "1 keys or elements")


def a_key_that_the_replay_has_created_still_counts_as_missing(old, new):
    """The file does not set the expiry time, so only a missing key gets it."""
    old.start("--node-id", 1).pipeline("RPUSH jobs shared", "EXPIRE jobs 100000")
    old.stop()
    file = diverge(old, new, write)
    new.call("DEL", "jobs")
    resume(new, file, interrupt(new, file, "--only-missing"), "--only-missing")
    assert_written_once(new)
    assert new.call("TTL", "jobs") > 0


def a_replay_works_after_the_clock_was_set_back(old, new):
    file = diverge(old, new, write)
    old.stop()
    new.stop().env = faked_clock(FAKETIME="+2d")
    new.start().call("DW.ONCE", new.call("DW.TOKEN"), "SET", "written ahead", 1)
    new.stop().env = {}
    dabbawal("diverged", "replay", file, "--to", new.start().resp)
    assert_written_once(new)


def a_wrong_id_or_option_writes_nothing(old, new):
    file = diverge(old, new, write)
    said = interrupt(new, file)
    length = new.call("LLEN", "jobs")
    says(resume(new, file, said, "--only-missing", code=None), "does not know the replay")
    says(resume(new, file, said, "--dry-run", code=None), "cannot be used")
    says(resume(new, file, f"--resume {str(uuid.uuid4())[:-1]}", code=None), "needs the id")
    says(resume(new, file, f"--resume {new.call('DW.TOKEN')}", code=None), "does not know the replay")
    assert new.call("LLEN", "jobs") == length


def a_user_without_tokens_is_told_whether_to_run_it_again(old, new):
    file = diverge(old, new, write)
    add_user(new, "root")
    add_user(new, "limited", "~*", "+@all", "-dw.once")
    options, env = ("--user", "limited"), {"DABBAWAL_PASSWORD": PASSWORD}
    says(interrupt(new, file, *options, before=b"PEXPIRETIME", env=env), "cannot be resumed", "run the same command again")
    says(interrupt(new, file, *options, env=env), "Do not run it again", 'not written: "last"')


def a_replay_without_an_id_leaves_no_token_unrecorded(old, new):
    token = old.start("--node-id", 1).call("DW.TOKEN")
    file = diverge(old.stop(), new, lambda node: node.call("DW.ONCE", token, "INCRBY", "balance", 5))
    add_user(new, "root")
    add_user(new, "denied", "~*", "+@all", "-dw.replayed")
    add_user(new, "limited", "~*", "+@all", "-dw.once")
    env = {"DABBAWAL_PASSWORD": PASSWORD}
    says(dabbawal("diverged", "replay", file, "--to", new.resp, "--user", "denied", env=env, code=2), "nothing was written")
    said = interrupt(new, file, "--user", "limited", before=b"DW.REPLAYED\r\n$16\r\n" + uuid.UUID(token).bytes, env=env)
    says(said, "do not run the replay again")
    with new.connect(login=("root", PASSWORD)) as client:
        assert client.pipeline(*re.findall(r"^DW.REPLAYED \S+$", said, re.M)) == [1]
        says(client.ask("DW.ONCE", token, "INCRBY", "balance", 5), "DONE")
        assert client.call("GET", "balance") == "5"


play(the_replay_of_a_lost_replay_records_all_tokens, a_lost_replay_is_not_added_to_a_retry,
     a_resume_does_not_bypass_the_refusal_of_a_lost_replay,
     no_retry_repeats_a_write_during_a_replay, a_feature_that_must_wait_for_a_node_loses_no_element,
     a_purge_in_between_leaves_no_transaction_half_applied, a_rejected_write_fails_the_resumed_replay,
     a_replay_without_an_id_leaves_no_token_unrecorded, a_token_recorded_by_hand_does_not_turn_a_written_value_into_an_addition,
     a_resumed_replay_writes_everything_once, an_erasure_in_between_moves_no_element, a_wrong_id_or_option_writes_nothing,
     a_key_that_the_replay_has_created_still_counts_as_missing, a_user_without_tokens_is_told_whether_to_run_it_again,
     a_replay_works_after_the_clock_was_set_back)
