"""Tests that a consumer of the change feed is not stalled by a hung node, and loses nothing without being told."""
# test: seconds=40

import json
import pathlib
import re
import shutil
import signal
import socket
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import HOST, await_failover_ready, dabbawal, read_reply, tool
from processes import PATIENCE_S, await_
from scenes import play, says

SMALL_LOG = ("--durability", "os", "--segment-bytes", "256KiB")  # cheap to copy


def await_followers(primary, count):
    """A notice depends on what the followers have reported to the primary, which lags behind what they have applied."""
    def caught_up(status):
        return [follower["applied_lsn"] for follower in status["followers"]] == [status["written_lsn"]] * count

    primary.await_status("the followers", caught_up)


def start_async_pair(n1, n2):
    common = ("--peers", f"{n1.listen},{n2.listen}", *SMALL_LOG)
    n1.start(*common, "--mode", "async")
    n2.start(*common, "--primary", n1.listen)
    await_failover_ready(n1, n2)
    await_followers(n1, 1)
    n1.call("DW.FEED", "CREATE", "copy")
    n1.set("first", 1)
    await_followers(n1, 1)


def acknowledged_lsn(node):
    return int(node.status()["consumers"][0]["position"].partition("-")[0])


def follow(*nodes):
    return nodes[0].processes.run("feed", "dabbawal", "feed", ",".join(node.address for node in nodes), "--consumer", "copy")


def await_output(pattern):
    return await_(pattern, lambda: re.search(pattern, pathlib.Path("feed.log").read_text()))


def run_once(node, consumer="copy"):
    """Returns the key or the action of each line, the lines, and the warnings."""
    done = tool("feed", node.resp, "--consumer", consumer, "--no-follow")
    assert done.returncode == 0, done
    lines = [line for line in map(json.loads, done.stdout.splitlines()) if line["action"] != "progress"]
    return [line.get("key", line["action"]) for line in lines], lines, done.stderr


def first_change(node, *start):
    with node.connect() as client:
        client.call("DW.FEED", "OPEN", *start)
        changes = client.call("DW.FEED", "READ", "COUNT", 1)
    return dict(zip(changes[0][::2], changes[0][1::2], strict=True)) if changes else {}


def notice_of_new_consumer(node, name):
    node.call("DW.FEED", "CREATE", name)
    change = first_change(node, "CONSUMER", name)
    return change if change.get("kind") in ("failover", "skipped") else {}


def a_hung_node_is_left_after_seconds(n1, n2):
    start_async_pair(n1, n2)
    follow(n2, n1)
    await_output('"first"')
    n2.freeze()
    n1.set("second", 1)
    await_output('"second"')
    await_output(r"(has not answered for \d s|cut off from the primary); reconnecting")
    n2.thaw()


def an_acknowledgement_to_a_hung_primary_is_given_up_after_seconds(n1, n2):
    start_async_pair(n1, n2)
    reader = follow(n2, n1)
    await_("the acknowledgement", lambda: n1.status()["consumers"][0]["lag_commits"] == 0)
    reader.send_signal(signal.SIGSTOP)
    n2.await_lsn("applied_lsn", n1.set("second", 1))
    n1.freeze()
    reader.send_signal(signal.SIGCONT)
    await_output("cannot acknowledge")
    assert not re.search(r"for \d\d s", pathlib.Path("feed.log").read_text())
    n1.kill()
    dabbawal("promote", n2.resp, "--force")
    lsn = n2.set("third", 1)
    await_("the acknowledgement to the new primary", lambda: acknowledged_lsn(n2) >= lsn)


def a_cut_line_is_removed_and_other_text_is_kept(node):
    node.start("--durability", "os")
    node.set("order", "x" * 40000)
    command, path = ("feed", node.resp, "--from", 0, "--no-follow"), pathlib.Path("changes.jsonl")
    whole = tool(*command, stdin=b"").stdout
    for before, kept in ((b"", b""), (whole, whole), (whole[:3], b""), (whole + whole[:39000], whole), (whole + bytes(99), whole),
                         (b"a note", b"a note\n"), (whole + b'{"other', whole + b'{"other\n')):
        path.write_bytes(before)
        with path.open("ab") as out:
            assert tool(*command, stdout=out).returncode == 0
        assert path.read_bytes() == kept + whole, before[-20:]


def a_consumer_that_is_created_again_is_told_what_it_skips(node):
    def create_again(*start):
        node.call("DW.FEED", "REMOVE", "copy")
        node.call("DW.FEED", "CREATE", "copy", *start)

    node.start("--durability", "os")
    says(dabbawal("consumer", "create", node.resp, "copy"), "OK", "starts at the present")
    seen = node.set("seen", 1)
    assert run_once(node)[0] == ["seen", "commit"]
    create_again()
    assert run_once(node)[0] == [], "nothing was written in between"

    node.set("missed", 1)
    create_again()
    create_again()
    node.restart()
    notice = first_change(node, "CONSUMER", "copy")
    assert notice["kind"] == "skipped" and seen <= notice["lsn"] < acknowledged_lsn(node), notice
    node.set("new", 1)
    names, lines, warnings = run_once(node)
    assert names == ["skipped", "failover", "new", "commit"] and lines[0]["lsn"] == notice["lsn"], lines
    says(warnings, "created again", "--snapshot")
    assert run_once(node)[0] == []

    node.set("missed", 2)
    create_again("SNAPSHOT")
    assert "skipped" not in run_once(node)[0]
    node.set("missed", 3)
    node.call("DW.FEED", "REMOVE", "copy")
    node.pipeline(*(("DW.FEED", verb, f"other{i}") for i in range(255) for verb in ("CREATE", "REMOVE")))
    node.call("DW.FEED", "CREATE", "copy")
    notice = first_change(node, "CONSUMER", "copy")
    assert notice["kind"] == "skipped" and notice["lsn"] > 0, "the last 256 removed consumers are remembered"
    node.pipeline(("DW.FEED", "REMOVE", "copy"), ("DW.FEED", "CREATE", "last"), ("DW.FEED", "REMOVE", "last"), ("DW.FEED", "CREATE", "other0"))
    assert first_change(node, "CONSUMER", "other0") == {"kind": "skipped", "lsn": 0}, "it is forgotten"
    node.call("DW.FEED", "CREATE", "copy")
    create_again("FROM", 0)
    assert "skipped" not in run_once(node)[0]


def a_restart_by_name_is_told_of_a_failover(n1, n2):
    start_async_pair(n1, n2)
    n2.stop()
    lost = n1.set("lost", 1)
    names, lines, _ = run_once(n1)
    assert names == ["first", "commit", "lost", "commit"], names
    n1.kill()
    n2.start()
    with n2.connect() as early:
        early.call("DW.FEED", "OPEN", "CONSUMER", "copy")
        while early.call("DW.FEED", "READ"):
            pass
        dabbawal("promote", n2.resp, "--force")
        assert early.call("DW.FEED", "READ")[0][:2] == ["kind", "failover"]

    position = lines[1]["position"]
    notice = first_change(n2, "CONSUMER", "copy")
    assert notice["kind"] == "failover" and lines[1]["lsn"] <= notice["lsn"] < lost, notice
    assert first_change(n2, "FROM", position, "FAILOVERS") == notice
    assert first_change(n2, "FROM", position).get("kind") != "failover"
    n2.set("new", 1)
    names, _, warnings = run_once(n2)
    assert names == ["failover", "first", "commit", "new", "commit"], names
    says(warnings, f"up to LSN {notice['lsn']}")
    assert run_once(n2)[0] == []


def a_consumer_needs_a_snapshot_after_a_forced_promotion_is_undone(n1, n2):
    start_async_pair(n1, n2)
    n2.stop()
    n1.set("undone by the reader", 1)
    run_once(n1)
    n1.stop()
    dabbawal("promote", n2.start().resp, "--force")
    assert first_change(n2, "CONSUMER", "copy")["lsn"] > 0
    n2.stop()
    dabbawal("follow", n1.start().resp, "nobody")
    dabbawal("promote", n1.resp, "--force")
    _, lines, warnings = run_once(n1)
    assert lines[0] == {"action": "failover", "lsn": 0}, lines
    says(warnings, "--snapshot")


def a_return_to_a_primary_that_never_heard_of_its_successor_is_reported(n1, n2):
    start_async_pair(n1, n2)
    n1.call("DW.FEED", "CREATE", "idle")
    await_followers(n1, 1)
    fork = n1.status()["written_lsn"]
    n2.stop()
    n1.set("only on n1", 1)
    run_once(n1)
    n1.stop()
    dabbawal("promote", n2.start().resp, "--force")
    dabbawal("config", n2.resp, "mode=async")
    n2.set("only on n2", 1)
    assert "only on n2" in run_once(n2)[0] and "only on n2" in run_once(n2, "idle")[0]
    n2.stop()
    n1.start()
    assert first_change(n1, "CONSUMER", "copy") == {"kind": "failover", "lsn": 0}, "it has acknowledged a commit after the fork"
    assert first_change(n1, "CONSUMER", "idle") == {"kind": "failover", "lsn": fork}

    shutil.rmtree(n2.dir)
    n2.start().await_lsn("applied_lsn", n1.set("new", 1))
    names, lines, _ = run_once(n1.restart(), "idle")
    assert names == ["failover", "only on n1", "commit", "new", "commit"] and lines[0]["lsn"] <= fork, "an emptied node proves nothing"


def a_second_forced_promotion_is_reported_and_an_ordinary_restart_needs_no_snapshot(n1, n2, n3):
    n1.start(*SMALL_LOG, "--mode", "async")
    for follower in (n2, n3):
        follower.start(*SMALL_LOG, "--primary", n1.listen)
    n1.set("first", 1)
    await_followers(n1, 2)
    n1.call("DW.FEED", "CREATE", "copy")
    last = n1.set("second", 1)
    await_followers(n1, 2)
    n1.kill()
    await_followers(n1.start(), 2)
    assert first_change(n1, "CONSUMER", "copy") == {"kind": "failover", "lsn": last}

    last = n1.set("third", 1)
    await_followers(n1, 2)
    run_once(n1)
    await_followers(n1, 2)
    fork = n1.status()["written_lsn"]
    n2.stop()
    n1.set("not on n2", 1)
    n1.kill()
    new = n1.start().set("new", 1)
    n1.await_status("n3", lambda status: any(follower["applied_lsn"] >= new for follower in status["followers"]))
    for node in (n1, n3):
        assert last <= first_change(node, "CONSUMER", "copy")["lsn"] <= fork

    n1.kill()
    dabbawal("promote", n3.resp, "--force")
    assert last <= first_change(n3, "CONSUMER", "copy")["lsn"] <= fork, "n2 may have been promoted before"


def append_from_two_primaries(n1, n2, *flags):
    """Returns the LSN of the fork, and the notices of n1, which has neither restarted nor heard of n2."""
    def append(node):
        path = pathlib.Path("changes.jsonl")
        with path.open("ab") as out:
            start = out.tell()
            assert tool("feed", node.resp, "--consumer", "copy", "--no-follow", stdout=out).returncode == 0
        return [line["lsn"] for line in map(json.loads, path.read_bytes()[start:].splitlines()) if line["action"] == "failover"]

    dabbawal("upgrade", "finish", n1.start(*SMALL_LOG, "--mode", "async", *flags).resp)
    n1.call("DW.FEED", "CREATE", "copy")
    n2.start(*SMALL_LOG, "--primary", n1.listen)
    n1.set("first", 1)
    await_followers(n1, 1)
    assert append(n1) == append(n1) == []
    await_followers(n1, 1)
    fork = n1.status()["written_lsn"]
    dabbawal("follow", n2.resp, "nobody")
    dabbawal("promote", n2.resp, "--force")
    dabbawal("config", n2.resp, "mode=async")
    n2.set("only on n2", 1)
    n1.set("only on n1", 1)
    assert append(n2) == [fork]
    notices = append(n1)
    assert append(n2) == [0], "its consumer is past the fork"
    return fork, notices


def the_output_file_shows_where_the_histories_diverge(n1, n2):
    fork, notices = append_from_two_primaries(n1, n2)
    assert notices == [fork], notices


def the_output_file_shows_an_epoch_that_a_primary_with_peers_would_wait_for(n1, n2, absent):
    assert append_from_two_primaries(n1, n2, "--peers", f"{n1.listen},{absent.listen}")[1] == [0]


def lose_the_log_tail(node, position, *readers):
    """Imitates a power failure after the readers have got a commit that is not on the disk. Returns their positions."""
    node.freeze()
    shutil.copytree(node.dir, "on disk", ignore=shutil.ignore_patterns("*.sock"))
    node.thaw()
    lost = node.set("lost", 1)
    positions = []
    for reader in readers:
        reader.await_lsn("applied_lsn", lost)
        positions.append(json.loads(dabbawal("feed", reader.resp, "--from", position, "--no-follow").splitlines()[-1])["position"])
        assert "lost" in run_once(reader)[0] or len(positions) > 1
    node.kill()
    for store in pathlib.Path(node.dir).glob("store-*"):  # it may have been flushed since
        shutil.rmtree(store)
    shutil.copytree("on disk", node.dir, dirs_exist_ok=True)  # in place, so that the node does not see a copy
    return lost, positions


def a_consumer_is_told_of_commits_that_a_power_failure_dropped(n1, n2):
    start_async_pair(n1, n2)
    n1.restart()
    n1.set("second", 1)
    await_followers(n1, 1)
    names, lines, _ = run_once(n1)
    assert names == ["failover", "first", "commit", "second", "commit"] and lines[0]["lsn"] >= lines[2]["lsn"], lines
    lost, positions = lose_the_log_tail(n1, lines[-1]["position"], n2, n1)
    n2.stop()
    n1.start().restart()
    assert not n1.call("EXISTS", "lost")
    n1.pipeline(*[("SET", "new", 1)] * 5)
    notice = first_change(n1, "CONSUMER", "copy")
    assert notice["kind"] == "failover" and lines[-1]["lsn"] <= notice["lsn"] < lost, notice
    assert {epoch["reason"] for epoch in n1.status()["epochs"]} == {"created", "opened"}
    n2.start(*n2.flags, "--auto-rejoin")
    await_("the rejoin", lambda: n2.ask("GET", "new") == "1")
    for node, position in zip((n1, n2), positions, strict=True):
        says(tool("feed", node.resp, "--from", position, "--no-follow").stdout, f'"dropped","first":{lost},')
    with n2.connect() as reader:
        reader.call("DW.FEED", "OPEN", "CONSUMER", "copy")
        says(reader.ask("DW.FEED", "READ"), "BEHIND")  # the rejoin has replaced its log
    await_followers(n1, 1)
    says(run_once(n1)[2], "a restart", f"up to LSN {lost - 1}")
    assert run_once(n1)[0] == []


def a_consumer_that_is_created_again_after_a_power_failure_is_told(node):
    node.start(*SMALL_LOG)
    node.call("DW.FEED", "CREATE", "copy")
    node.set("first", 1)
    lose_the_log_tail(node, run_once(node)[1][-1]["position"], node)
    node.start().pipeline(("DW.FEED", "REMOVE", "copy"), ("DW.FEED", "CREATE", "copy"))
    assert run_once(node)[0] == ["skipped"]


def a_consumer_is_told_of_a_copy_and_of_a_restore(node, copy, restored):
    url = f"file://{node.processes.dir}/archive"
    node.start(*SMALL_LOG)
    node.set("earlier", 1)
    node.call("DW.FEED", "CREATE", "copy")
    kept = node.set("first", 1)
    dabbawal("backup", url, "--from", node.resp)
    node.stop()
    shutil.copytree(node.dir, "old")
    lost = node.start().set("lost", 1)
    node.call("DW.FEED", "CREATE", "later")
    position = run_once(node)[1][-1]["position"]
    node.stop()

    for undetected in (False, True):
        shutil.copytree("old", copy.dir)
        if undetected:  # imitates a snapshot that has replaced the original
            pathlib.Path(copy.dir, "PLACE").unlink()
        copy.start().pipeline(*[("SET", "new", 1)] * 5)
        notice = first_change(copy, "CONSUMER", "copy")
        assert notice["kind"] == "failover" and kept <= notice["lsn"] < lost, notice
        says(tool("feed", copy.resp, "--from", position, "--no-follow").stdout, f'"dropped","first":{notice["lsn"] + 1},')
        assert notice_of_new_consumer(copy, "later") == {"kind": "failover", "lsn": 0}
        if undetected:
            assert run_once(copy)[1][0] == {"action": "failover", "lsn": notice["lsn"]}
            newest = copy.set("new", 2)
            dabbawal("declare-copy", copy.address)
            assert first_change(copy, "CONSUMER", "copy")["lsn"] >= newest, "the declaration drops nothing more"
        shutil.rmtree(copy.stop().dir)

    dabbawal("restore", url, restored.dir)
    restored.start()
    for start in (("--from", position), ("--consumer", "copy")):
        says(dabbawal("feed", restored.resp, *start, "--no-follow", code=1), "another cluster")
    restored.set("new", 1)
    assert (notice := notice_of_new_consumer(restored, "later")) == {"kind": "failover", "lsn": 0}, notice


def a_consumer_whose_creation_a_failover_dropped_is_told(n1, n2):
    start_async_pair(n1, n2)
    assert notice_of_new_consumer(n1, "quiet") == {}, "the first primary has dropped nothing"
    n2.await_lsn("applied_lsn", n1.set("kept", 1))
    n1.call("DW.FEED", "REMOVE", "quiet")
    n2.await_status("the removal", lambda status: len(status["consumers"]) == 1)
    n2.stop()
    n1.pipeline(("DW.FEED", "CREATE", "dropped"), ("DW.FEED", "CREATE", "twice"))
    n1.kill()
    n2.start()
    dabbawal("promote", n2.resp, "--force")
    n2.set("missed", 1)
    assert notice_of_new_consumer(n2, "dropped") == {"kind": "failover", "lsn": 0}
    n2.pipeline(("DW.FEED", "CREATE", "twice"), ("DW.FEED", "REMOVE", "twice"))
    assert notice_of_new_consumer(n2, "twice") == {"kind": "skipped", "lsn": 0}
    n2.set("new", 1)
    names, _, warnings = run_once(n2, "dropped")
    assert names == ["failover", "new", "commit"], names
    says(warnings, "if this consumer is new")
    assert run_once(n2, "dropped")[0] == []


def a_consumer_keeps_its_notice_if_the_first_read_fails(node):
    node.start(*SMALL_LOG).pipeline(("DW.FEED", "CREATE", "copy"), ("SET", "missed", 1), ("DW.FEED", "REMOVE", "copy"), ("DW.FEED", "CREATE", "copy"))
    with socket.create_server((HOST, 0)) as failing:
        failing.settimeout(PATIENCE_S)
        reader = node.processes.run("feed", "dabbawal", "feed", f"{HOST}:{failing.getsockname()[1]},{node.address}", "--consumer", "copy", "--no-follow")
        connection = failing.accept()[0]
    with connection, connection.makefile("rb") as commands, node.connect() as client:
        while b"READ" not in (command := read_reply(commands)[1]):
            connection.sendall(client.send(command).raw())
    assert reader.wait(PATIENCE_S) == 0
    says(pathlib.Path("feed.log").read_text(), "reconnecting", '"skipped"')


def a_change_of_key_patterns_is_reported(node):
    def kinds(*start):
        with node.connect(login=("anna", "secret")) as anna:
            anna.call("DW.FEED", "OPEN", *start)
            return [change[1] for reply in iter(lambda: anna.call("DW.FEED", "READ"), None) for change in reply if change[1] != "progress"]

    def after(*commands):
        with node.connect() as admin:
            position = admin.call("DW.FEED", "OPEN")
            admin.pipeline(*(("ACL", *command.split()) for command in commands))
        return kinds("FROM", position)

    node.start(*SMALL_LOG)
    assert after("SETUSER default on nopass", "SETUSER anna on >secret ~a:* +@read") == []
    assert after("SETUSER anna %W~b:* &news +@write", "SETUSER annabel ~a:*", "SETUSER annabel ~b:*") == []
    for commands in (["SETUSER anna ~b:*"], ["SETUSER anna resetkeys ~a:*"], ["DELUSER anna", "SETUSER anna on >secret ~* +@read"]):
        assert after(*commands) == ["skipped", "commit"], commands
    assert kinds("FROM", 0) == []


def a_csv_export_warns_of_formulas(node):
    def export(*options):
        done = tool("export", node.resp, "--format", "csv", *options)
        assert done.returncode == 0, done
        return done

    node.start("--durability", "os")
    node.set("balance", "-5.00")
    assert "warning" not in export().stderr
    node.set("first", "=1+1")
    node.set("inside", "a;@b")
    done = export()
    says(done.stderr, "2 of the cells", "--escape-formulas")
    says(done.stdout, ",=1+1,", ",a;@b,")
    assert "warning" not in export("--escape-formulas").stderr


play(a_hung_node_is_left_after_seconds, an_acknowledgement_to_a_hung_primary_is_given_up_after_seconds,
     a_cut_line_is_removed_and_other_text_is_kept, a_consumer_that_is_created_again_is_told_what_it_skips,
     a_restart_by_name_is_told_of_a_failover, a_consumer_is_told_of_commits_that_a_power_failure_dropped,
     a_consumer_that_is_created_again_after_a_power_failure_is_told, a_consumer_is_told_of_a_copy_and_of_a_restore,
     a_consumer_whose_creation_a_failover_dropped_is_told, a_consumer_keeps_its_notice_if_the_first_read_fails,
     a_change_of_key_patterns_is_reported, a_consumer_needs_a_snapshot_after_a_forced_promotion_is_undone,
     a_return_to_a_primary_that_never_heard_of_its_successor_is_reported, the_output_file_shows_where_the_histories_diverge,
     the_output_file_shows_an_epoch_that_a_primary_with_peers_would_wait_for,
     a_second_forced_promotion_is_reported_and_an_ordinary_restart_needs_no_snapshot, a_csv_export_warns_of_formulas)
