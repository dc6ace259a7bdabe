"""Tests `dabbawal member`, `dabbawal cluster` and their Redis commands.   usage: member_commands_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import concurrent.futures
import contextlib
import json
import pathlib
import sys
import tempfile

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Etcd, dabbawal, start_cluster, tool
from processes import HOST, PATIENCE_S, await_, free_ports
from scenes import leave_in_doubt, play, pretender, refusal, says, with_status


def refused_soon(*words):
    """Returns the refusal of a command with a short timeout. The tool gets a slow clock of its own, so that it outwaits the node."""
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder), clock.controlled(), clock.slowed():
        return dabbawal(*words, "--timeout", "5ms", code=1)


def time_out_change(primary, *words):
    """Returns the error of a change that times out after it is logged. The node gives up after three quarters of the tool's timeout."""
    with clock.slowed(), concurrent.futures.ThreadPoolExecutor() as pool:
        change = pool.submit(dabbawal, *words, "--timeout", "8s", code=1)
        primary.await_status("the change in the log", lambda status: status["membership"]["pending"])
        clock.skip(6.2)
        return change.result()


def states(node):
    return {m["name"] or m["address"]: m["state"] for m in node.status()["membership"]["members"]}


def start_sync(cluster, *flags):
    start_cluster(cluster, "--mode", "sync", *flags)
    cluster[0].await_followers(len(cluster) - 1)
    for node in cluster[1:]:
        await_("the primary to be known", lambda n=node: len(n.status()["members"]) == len(cluster))


def await_caught_up(primary):
    """A voter that lags by a second does not count for a change. The write follows the record that confirms the last change."""
    lsn = primary.set("a", 1)
    primary.await_status("all followers to have applied the log", lambda status: all(f["applied_lsn"] >= lsn for f in status["followers"]))


def audited(node, **fields):
    """Awaits a line of the audit log whose fields contain these texts. None stands for a field that is absent."""
    def matches(line):
        return all(name not in line if text is None else text in line.get(name, "") for name, text in fields.items())
    await_(f"{fields} in the audit log", lambda: any(map(matches, node.audit_entries())))


def bad_input_changes_nothing(n1, old):
    n1.start("--name", "n1")
    for words, text in ((("member",), "expected list, add, remove or set"),
                        (("cluster", "list", n1.resp), "expected set"),
                        (("member", "add", n1.resp), "too few arguments"),
                        (("member", "add", n1.resp, "*:7400"), "not a wildcard"),
                        (("member", "add", n1.resp, "0.0.0.0:7400"), "not a wildcard"),
                        (("member", "add", n1.resp, HOST), "expected host:port"),
                        (("member", "add", n1.resp, f"[{'0' * 60}::1]:7400"), "at most 63 bytes"),
                        (("member", "add", n1.resp, old.listen, "--timeout", "soon"), "is not a duration"),
                        (("member", "remove", n1.resp, "n1", "--no-wait"), "unknown option"),
                        (("member", "set", n1.resp, "n1", "colour=red"), "is not priority=N"),
                        (("member", "set", n1.resp, "n1", "priority=-1"), "is not a valid number"),
                        (("member", "set", n1.resp, "n1", "address=[::]:7400"), "not a wildcard"),
                        (("cluster", "set", n1.resp, "mode=sync"), "is not acks=N"),
                        (("member", "set", n1.resp, "n1", "max-lag=soon"), "is not a duration"),
                        (("cluster", "set", n1.resp, "acks=1", "acks=2"), "given twice"),
                        (("cluster", "set", n1.resp, "acks=1", "on-region-loss=stop"), "is not wait or continue"),
                        (("cluster", "set", n1.resp, "acks=1", "region-timeout=soon"), "is not a duration")):
        says(dabbawal(*words, code=2), text)
    for words, text in ((("member", "add", n1.resp, n1.resp), f"give its --listen address instead ({n1.peer})"),
                        (("member", "remove", n1.resp, "nobody"), "no member has the name"),
                        (("member", "remove", n1.resp, "n1"), "the last voter"),
                        (("member", "set", n1.resp, "n1", "region=two words"), "without spaces"),
                        (("cluster", "set", n1.resp, "acks=2"), "add members first"),
                        (("member", "remove", old.resp, "n1"), "nothing was changed")):
        says(dabbawal(*words, code=1), text)
    for words, text in ((("ADD",), "wrong number of arguments"),
                        (("ADD", "x" * 64), "at most 63 bytes"),
                        (("ADD", old.peer + "\0"), "must be text"),
                        (("ADD", f"me:secret@{old.peer}"), "must not contain '@'"),
                        (("ADD", old.peer, "TIMEOUT"), "the options are"),
                        (("ADD", old.peer, "TIMEOUT", 0), "the options are"),
                        (("SET", "n1", "colour", "red"), "is not a setting")):
        says(refusal(n1.redis, "DW.MEMBER", *words), text)
    with pretender(old.resp, with_status(b'{"role":"primary","node_id":"1"}')):
        says(dabbawal("member", "list", old.resp, code=1), "older release")
        says(dabbawal("member", "add", old.resp, n1.listen, code=1), "older release")
    status = n1.status()
    assert (status["membership"]["version"], status["format"]) == (0, 1), status
    audited(n1, event="membership", what="dw.member|set n1 colour red")
    assert "secret" not in n1.audit_log()


def one_node_grows_to_three(n1, n2, n3):
    n1.start("--name", "n1", "--region", "pune")
    says(dabbawal("member", "list", n1.resp), "version 0 (from --peers): 1 voter")
    n2.start("--name", "n2", "--primary", n1.listen, "--priority", 7)
    says(dabbawal("member", "add", n1.resp, n2.listen), "OK version=", "n2 is a voter")
    audited(n1, event="membership", what=f"dw.member|add {n2.peer}", via="resp", why=None)
    audited(n1, event="membership", what="gets its vote", via="node")
    says(dabbawal("member", "add", n2.resp, n2.listen), "is already a voter")

    await_caught_up(n1)
    dabbawal("member", "add", n2.resp, n3.listen, "--no-wait")
    says(refused_soon("member", "add", n2.resp, n3.listen),
         "has answered the primary", "Check that the node runs", f"dabbawal member remove {n2.address} {n3.peer}")
    says(dabbawal("status", n1.resp), "2 voters, 1 learner", f"at {n3.peer} is a learner")
    assert [n1.metric(f"membership_{name}") for name in ("voters", "learners", "pending")] == [[2], [1], [0]]
    n3.start("--name", "n3", "--primary", n1.listen)
    says(dabbawal("member", "add", n1.resp, n3.listen), "n3 is a voter")

    await_caught_up(n1)
    dabbawal("member", "set", n3.resp, n3.status()["node_id"], "priority=0")
    await_caught_up(n1)
    dabbawal("member", "set", n3.resp, n3.peer, "region=delhi")
    await_caught_up(n1)
    n1.redis.execute_command("DW.CLUSTER", "set", "ACKS", 2)
    version = n1.metric("membership_version")[0]
    await_("n2 to have it", lambda: (m := n2.status()["membership"])["version"] == version and not m["pending"])
    listed = json.loads(dabbawal("member", "list", n2.resp, "--json"))
    assert listed == n2.status()["membership"] and (listed["acks"], listed["voters"], listed["learners"]) == (2, 3, 0), listed
    rows = [line.split() for line in dabbawal("member", "list", n2.resp).splitlines()[2:]]
    assert rows == [[n.name, "voter", n.peer, n.address, region, priority, n.status()["node_id"]]
                    for n, region, priority in ((n1, "pune", "100"), (n2, "-", "7"), (n3, "delhi", "0"))], rows
    assert len({m["incarnation"] for m in listed["members"]} - {None}) == 3, listed
    says(refusal(n2.redis, "DW.MEMBER", "REMOVE", "n1"), f"primary={n1.address}")


def a_wrong_address_is_explained_and_taken_back(n1, n2, other):
    start_sync((n1, n2))
    other.start()
    says(dabbawal("member", "add", n1.resp, other.resp, code=1), "is a client port", "dabbawal member remove")
    dabbawal("member", "remove", n1.resp, other.address)
    alias = f"localhost:{n2.listen}"
    says(dabbawal("member", "add", n1.resp, alias, code=1), f"like the member at {n2.peer}")
    n1.set("a", 1)
    dabbawal("member", "remove", n1.resp, alias)
    assert states(n1) == {"n1": "voter", "n2": "voter"}
    n1.set("b", 1)


def changes_need_the_admin_permission(n1):
    n1.start("--name", "n1")
    logins = {}
    for user, rights in ("root", "all"), ("watch", "monitor"):
        password = pathlib.Path(n1.processes.dir, user)
        password.write_text(f"the-password-of-{user}")
        password.chmod(0o600)
        dabbawal("user", "add", n1.resp, user, rights, "--new-password-file", password, *logins.get("root", ()))
        logins[user] = ("--user", user, "--password-file", password)
    (unused,) = free_ports(1)
    for words in (("member", "list", n1.resp), ("member", "add", n1.resp, unused), ("member", "remove", n1.resp, "n1"),
                  ("member", "set", n1.resp, "n1", "priority=1"), ("cluster", "set", n1.resp, "acks=1")):
        says(dabbawal(*words, code=1), "NOAUTH")
        says(dabbawal(*words, *logins["watch"], code=1), "NOPERM")
        audited(n1, event="refused", user="watch", what=f"dw.{words[0]}|{words[1]}")
    assert json.loads(dabbawal("status", n1.resp, "--json", *logins["watch"]))["membership"]["version"] == 0
    says(dabbawal("member", "set", n1.resp, "n1", "priority=5", *logins["root"]), "OK version=1")
    audited(n1, event="membership", user="root", what="dw.member|set n1 priority 5", why=None)
    await_("the local socket", pathlib.Path(n1.dir, "admin.sock").exists)
    says(dabbawal("member", "set", n1.dir, "n1", "priority=6"), "OK version=2")


@clock.controlled()
def a_pending_change_blocks_others_until_it_is_forced(n1, n2, n3):
    start_sync((n1, n2, n3))
    says(dabbawal("member", "set", n1.resp, "n3", f"address={n2.listen}", code=1), "swapped addresses")
    dabbawal("cluster", "set", n1.resp, "acks=2")
    await_("an idle log", lambda: (s := n1.status())["written_lsn"] == s["commit_lsn"])
    n3.freeze()
    says(time_out_change(n1, "member", "set", n1.resp, "n2", "priority=1"), "still pending", "The outcome is unknown")
    audited(n1, event="membership", what="priority 1", why="in doubt")
    says(dabbawal("member", "list", n1.resp), "CHANGE PENDING")
    assert n1.metric("membership_pending") == [1]
    says(refused_soon("member", "set", n1.resp, "n2", "priority=2"), "LOCKED", "--force")
    audited(n1, event="membership", what="priority 2", why="refused")
    n3.thaw()
    await_("the commit", lambda: n1.metric("membership_pending") == [0])

    n3.kill()
    n1.await_followers(1)
    says(dabbawal("cluster", "set", n2.resp, "acks=1", code=1), "NOREPLICAS", "second primary")
    dabbawal("cluster", "set", n2.resp, "acks=1", "--force")
    audited(n1, event="membership", what="dw.cluster|set acks 1 FORCE", why=None)
    n1.set("a", 1)


@clock.controlled()
def a_forced_change_says_what_it_still_waits_for(n1, n2, n3):
    start_sync((n1, n2, n3))
    dabbawal("cluster", "set", n1.resp, "acks=1")
    n1.set("a", 1)  # it commits after the record that confirms the change, which leave_in_doubt would take for its write
    n2.freeze()
    n3.freeze()
    leave_in_doubt(n1)
    says(time_out_change(n1, "member", "remove", n1.resp, "n2", "--force"), "remove them with --force too")
    dabbawal("member", "remove", n1.resp, "n3", "--force")
    assert states(n1) == {"n1": "voter"}


@clock.controlled()
def a_voter_with_a_wrong_address_cannot_vote(n1, n2, n3):
    def failover():
        return n1.status()["failover"]
    start_sync((n1, n2, n3), "--peer-timeout", "60s")
    for _ in range(4):  # The warning needs a follower that has stayed connected for two peer timeouts.
        clock.skip(31)
        n1.pipeline("DW.MODE SYNC 2", "SET heard 1")
    (unused,) = free_ports(1)
    dabbawal("member", "set", n1.resp, "n3", f"address={unused}")
    await_("the warning", lambda: f"n3 is unavailable ({HOST}:{unused})" in failover() and all(f["state"] == "streaming" for f in n1.status()["followers"]))
    dabbawal("member", "set", n1.resp, "n3", f"address={n3.listen}")
    await_("a failover to be possible", lambda: failover().startswith("ready"))


def only_a_brief_refusal_is_retried(node):
    replies = [b"-LOCKED busy", b"-READONLY moved", b"+OK version=9", b"-NOREPLICAS too few", b"-INDOUBT pending"]
    status = with_status(b'{"role":"primary","node_id":"1","membership":{}}')

    def answer(connection, request):
        return status(connection, request) if b"DW.STATUS" in request else connection.sendall(replies.pop(0) + b"\r\n")
    with pretender(node.resp, answer):
        says(dabbawal("cluster", "set", node.resp, "acks=1"), "OK version=9")
        says(dabbawal("cluster", "set", node.resp, "acks=1", code=1), "too few")
        says(dabbawal("cluster", "set", node.resp, "acks=1", code=1), "The outcome is unknown")


def remove_the_primary(n1, n2, n3):
    """The voter with the highest priority takes over, and the old primary learns that it was removed."""
    dabbawal("member", "set", n2.resp, "n3", "priority=200")
    await_caught_up(n1)  # a promotion also fails if a membership record arrives during it
    says(dabbawal("member", "remove", n2.resp, "n1"), "switching over to n3", "OK version=")
    assert states(n3) == {"n2": "voter", "n3": "voter"} and n3.redis.get("a") == b"1"
    n3.set("b", 1)
    await_("n1 to know", lambda: n1.status()["membership"]["removed"])
    says(dabbawal("member", "list", n1.resp), "THIS NODE WAS REMOVED")
    await_("n1 to follow nobody", lambda: "  REMOVED  staleness" in dabbawal("status", n1.resp))
    for path in "/readyz", "/replica":
        await_(f"{path} to fail", lambda p=path: n1.page(p).startswith("503"))
    name = n3.redis.sentinel_masters().popitem()[0]
    assert n1.redis.execute_command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", name) is None
    assert n1.redis.sentinel_slaves(name) == n1.redis.sentinel_sentinels(name) == []

    says(dabbawal("member", "remove", n2.resp, "n3", code=1), "Add another member")
    assert n3.status()["writable"]


def the_primary_is_removed_after_a_switchover(n1, n2, n3):
    start_sync((n1, n2, n3))
    n3.stop()
    n1.await_followers(1)
    says(dabbawal("member", "remove", n1.resp, "n1", code=1), "NOREPLICAS")
    n3.start()
    n1.await_followers(2)
    dabbawal("member", "set", n1.resp, "n2", "priority=0")
    dabbawal("config", n3.resp, "priority=0")
    await_("n3 to list both", lambda: [m["priority"] for m in n3.status()["membership"]["members"]].count(0) == 2)
    await_caught_up(n1)
    says(dabbawal("member", "remove", n1.resp, "n1", code=1), "no voter can replace the primary")
    assert n1.status()["term"] == 0
    dabbawal("member", "set", n1.resp, "n2", "priority=100")
    remove_the_primary(n1, n2, n3)


def the_primary_is_removed_under_etcd(n1, n2, n3):
    etcd = Etcd(n1.processes).start().node_flags()
    start_sync((n1, n2, n3), *etcd)
    with n1.connect() as subscriber:
        subscriber.send("SUBSCRIBE news")
        remove_the_primary(n1, n2, n3)
        says(subscriber.file.read().decode(), "news")  # returns when the removed node disconnects its subscribers
    await_("n3 to hold the lease", lambda: n3.status()["coordinator"]["leader"] == "3")


def a_voter_without_etcd_does_not_succeed_the_primary(n1, n2, n3):
    etcd = Etcd(n1.processes).start().node_flags()
    start_sync((n1, n2), *etcd)
    n3.start("--name", "n3", "--mode", "sync", "--primary", n1.listen, "--priority", 200)
    dabbawal("member", "add", n1.resp, n3.listen)
    await_caught_up(n1)
    says(dabbawal("member", "remove", n1.resp, "n1"), "switching over to n2", "OK version=")


def a_removed_node_stops_being_the_archiver(n1, n2):
    archive = pathlib.Path(n1.processes.dir, "archive")
    archive.mkdir()
    n1.start()
    n2.start("--name", "n2", "--primary", n1.listen, "--archive", f"file://{archive}", "--archive-interval", "100ms")
    dabbawal("member", "add", n1.resp, n2.listen)
    await_("n2 to archive", lambda: n2.status()["archive"]["state"] == "active")
    dabbawal("member", "remove", n1.resp, "n2")
    await_("n2 to stand by", lambda: n2.status()["archive"]["state"] == "standby")


def settings_are_lowered_first_and_raised_last(node):
    status = with_status(b'{"role":"primary","node_id":"1","membership":{"acks":2,"ack_regions":1}}')

    def answer(connection, request):
        if b"DW.STATUS" in request:
            return status(connection, request)
        return connection.sendall(b"-ERR no coordinator\r\n" if b"continue" in request else b"+OK\r\n")

    def applied(*settings):
        return [line.removesuffix(": OK") for line in dabbawal("cluster", "set", node.resp, *settings).splitlines()]
    with pretender(node.resp, answer) as heard:
        for order in (["ack-regions=0", "acks=1", "on-region-loss=wait"], ["region-timeout=1s", "on-region-loss=wait", "acks=3", "ack-regions=2"]):
            assert applied(*reversed(order)) == order
        says(dabbawal("cluster", "set", node.resp, "ack-regions=2", "on-region-loss=continue", "acks=1", code=1),
             "acks=1: OK", "no coordinator", "concerns on-region-loss=continue", "stay in effect", "ack-regions=2 was not tried")
        assert b"continue" in heard[-1]


def start_regions(cluster, regions, *flags):
    start_cluster(cluster, "--mode", "sync", *flags, own=lambda node: ("--region", regions[cluster.index(node)]))
    cluster[0].await_followers(len(cluster) - 1)


def the_primary_is_recorded_under_its_advertised_address(n1):
    advertised = f"localhost:{n1.listen}"
    n1.start("--name", "n1", "--advertise", advertised)
    dabbawal("member", "set", n1.resp, "n1", "priority=5")
    assert [m["address"] for m in n1.status()["membership"]["members"]] == [advertised]


def a_lost_region_blocks_writes_and_is_named(n1, n2, n3, n4):
    start_regions((n1, n2, n3), ("pune", "pune", "delhi"), "--prefer-region", "delhi")
    says(n1.await_finding("regions-unused")["advice"], "ack-regions=1")
    switchover = f"dabbawal switchover {n1.address} {n3.address}"
    await_("the way back to delhi", lambda: n1.await_finding("outside-preferred-region")["commands"] == [switchover])
    dabbawal("member", "set", n2.resp, "n3", "max-lag=1 min")
    says(dabbawal("member", "list", n1.resp), "MAX LAG", "60.0 s")
    assert sorted(n1.metric("follower_max_lag_seconds")) == [0, 60]
    await_("n3 to use its limit", lambda: "bound_ms=60000" in n3.page("/readyz") and n3.page("/replica").startswith("200"))

    remote = n1.client().client()
    remote.execute_command("DW.MODE", "REGIONS", 1)
    remote.set("far", 1)
    assert n3.status()["durable_lsn"] >= remote.execute_command("DW.LSN")
    says(dabbawal("wal", "dump", n1.dir), " regions 1")

    says(dabbawal("cluster", "set", n2.resp, "ack-regions=1", "region-timeout=3s"), "ack-regions=1: OK version=")
    await_("full protection", lambda: n1.status()["regions"]["protection"] == "full")
    says(dabbawal("status", n1.resp), "ack-regions 1, on-region-loss wait", "protection full", "delhi: voters 1, connected 1, in sync")
    n4.start("--name", "n4", "--mode", "sync", "--primary", n1.listen)
    says(dabbawal("member", "add", n1.resp, n4.listen, code=1), "has no region")
    n1.await_finding("learner-no-region")
    dabbawal("member", "remove", n1.resp, n4.peer)
    await_("the doctor", lambda: "other region" in tool("doctor", n1.resp, "--restart", "n3", "--timeout", "20s").stdout)

    n3.kill()
    says(n1.await_finding("region-lost")["what"], "region delhi")
    await_("the problem", lambda: "no voter is connected in delhi" in n1.page("/primary"))
    says(refusal(n1.redis, "SET", "a", 1), "region")
    assert (n1.metric("region_blocked"), n1.metric("takes_writes"), n1.redis.info()["dw_region_blocked"]) == ([1], [0], 1)


def reduced_protection_is_shown_and_wait_counts_no_absent_follower(n1, n2):
    etcd = Etcd(n1.processes).start().node_flags()
    start_regions((n1, n2), ("pune", "delhi"), *etcd)
    dabbawal("cluster", "set", n1.resp, "ack-regions=1", "on-region-loss=continue", "region-timeout=500ms")
    await_("full protection", lambda: n1.redis.info()["dw_region_protection"] == "full")
    n2.freeze()
    client = n1.client().client()
    client.execute_command("DW.MODE", "DEFAULT", "TIMEOUT", 1000 * PATIENCE_S)
    client.set("alone", 1)
    assert client.execute_command("WAIT", 1, 1) == 0
    says(n1.await_finding("protection-reduced")["what"], "Region delhi is out of sync")
    says(dabbawal("status", n1.resp), "protection reduced", "OUT OF SYNC")
    says(n1.page("/metrics"), 'state="reduced"} 1', 'voter_region="delhi"} 0')
    await_("the reason why no node could take over", lambda: "in sync" in n1.status()["failover"])
    says(dabbawal("member", "set", n1.resp, "n1", "region=poona", code=1), "no voter would be in a region that is in sync")
    for mode in ("REGIONS", 1), ("SYNC", 1):
        client.execute_command("DW.MODE", *mode, "TIMEOUT", 100)
        for write in ("SET", "far", 1), ("EVAL", "return redis.call('INCR', KEYS[1])", 1, "count"):
            assert refusal(client, *write).startswith(("NOREPLICAS", "TIMEOUT", "INDOUBT")), write
        merged = client.pipeline(transaction=False).execute_command("DW.MODE", *mode, "TIMEOUT", 100).incr("count").incr("count")
        assert all(isinstance(reply, Exception) for reply in merged.execute(raise_on_error=False)[1:])


play(bad_input_changes_nothing, one_node_grows_to_three, a_wrong_address_is_explained_and_taken_back, changes_need_the_admin_permission,
     a_pending_change_blocks_others_until_it_is_forced, only_a_brief_refusal_is_retried, the_primary_is_removed_after_a_switchover,
     the_primary_is_removed_under_etcd, a_voter_without_etcd_does_not_succeed_the_primary, a_forced_change_says_what_it_still_waits_for,
     a_voter_with_a_wrong_address_cannot_vote, a_removed_node_stops_being_the_archiver, settings_are_lowered_first_and_raised_last,
     the_primary_is_recorded_under_its_advertised_address,
     a_lost_region_blocks_writes_and_is_named, reduced_protection_is_shown_and_wait_counts_no_absent_follower)
