"""Tests erasure, residency, encryption, policies, feeds and two-phase commit on shards.   usage: policy_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import contextlib
import copy
import json
import os
import shutil
import signal
import subprocess
import sys
import types

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
sys.path.insert(0, f"{sys.argv[1]}/tests/integration/erasure")
sys.path.insert(0, f"{sys.argv[1]}/tests/integration/residency")
import clock
from markers import Markers, erasures, token
from nodes import dabbawal, patiently, tool
from processes import PATIENCE_S, await_, eventually
from regions import certificate, succeeds
from scenes import BUILD, SOURCE, play, says
from shard_cluster import Shards, add_large_keys, key_in

os.environ["DABBAWAL_LIBRARY"] = f"{BUILD}/libdabbawal.so"
sys.path.insert(0, f"{SOURCE}/replication/python")
import dabbawal as library  # noqa: E402

MOVING, STAYING = "{%s}" % key_in(5), "{%s}" % key_in(9000)  # hash tags
SLOTS = "0-99"
SLOW = 20000  # bytes per second; add_ballast() then takes 50 seconds


def await_refusal(target, *parts):
    eventually(f"the refusal {parts}", lambda: clock.skip(0.2) or json.dumps(target.status()), lambda text: all(part in text for part in parts))
    assert not target.status()["served_slots"]


def finish(shards, target):
    """Lifts the rate limit, and skips the pauses between attempts."""
    def is_done():
        clock.skip(0.2)
        status = target.status()
        return not status["planned_slots"] and not status["importing_slots"]

    shards.plan(SLOTS, target)
    await_("the end of the move", is_done)
    shards.spread_maps()


def add_ballast(shard):
    """These keys are copied last."""
    shard.primary.pipeline(*(("SET", f"~{MOVING}{i}", "x" * 10000) for i in range(100)))


# ---- the terms of a move -------------------------------------------------------------------------------------------------


@clock.controlled()
def a_move_waits_for_encryption_and_policies(processes):
    shards, secret = Shards(processes), Markers()
    for name in "ab":
        dabbawal("keys", "init", f"{name}.key")
    a, b = shards.add("a", "--key-file", "a.key", nodes=2), shards.add("b", nodes=2)
    succeeds("policy", "set", a.primary.resp, "pay:", "mode=sync", "priority=critical")
    a.call("SET", f"pay:{MOVING}", secret["string"])
    add_large_keys(a, f"pay:{MOVING}", secret["large"])
    shards.plan(SLOTS, b)
    await_refusal(b, "the target is not", "dabbawal keys enable")
    for node in reversed(b.nodes):
        node.restart(*node.flags, "--key-file", "b.key")
    succeeds("keys", "enable", b.primary.resp)
    await_refusal(b, "the prefix 'pay:'", "dabbawal policy set")
    succeeds("policy", "set", b.primary.resp, "", "mode=async")
    succeeds("policy", "set", b.primary.resp, "pay:", "mode=sync", "priority=bulk")
    finish(shards, b)
    for node in b.nodes:
        assert node.pipeline("READONLY", ("GET", f"pay:{MOVING}"), ("LLEN", f"pay:{MOVING}list"))[1:] == [secret["string"], 300]
    assert not (found := secret.find(*(node.dir for shard in shards for node in shard.nodes))), found


@clock.controlled()
def residency_holds_for_all_shards(processes):
    def start_in(name, region):
        shard = shards.cluster(name, "--tls-dir", certificate(place, "node", name, region), "--tls", "optional")
        log_in_from(shard, region)
        return shards.enroll(shard)

    def log_in_from(shard, region):
        shutil.copytree(certificate(place, "client", shard.name, region), f"{shard.primary.dir}/link-credentials/own", dirs_exist_ok=True)

    def rules(shard):
        return [rule["prefix"] for rule in json.loads(shard.call("DW.RESIDENCY", "LIST"))["rules"]]

    shards, place = Shards(processes), types.SimpleNamespace(processes=processes)
    shards.login = "CREDENTIALS", "own"
    a = start_in("a", "eu")
    dabbawal("residency", "set", a.primary.resp, "eu:", "eu")
    a.call("SET", f"eu:{MOVING}", "Anna")
    b = start_in("b", "eu")
    shards.plan(SLOTS, b)
    await_refusal(b, "the target has no rule that is as strict")
    b.call("DW.SHARD", "CANCEL", SLOTS)
    log_in_from(b, "us")
    b.primary.restart()
    dabbawal("residency", "set", a.primary.resp, "eu:", "eu")
    assert rules(a) == rules(b) == ["eu:"]
    shards.plan(SLOTS, b)
    await_refusal(b, "the client is in us")
    log_in_from(b, "eu")
    b.primary.restart()
    finish(shards, b)
    assert b.call("GET", f"eu:{MOVING}") == "Anna"

    c = start_in("c", "us")
    says(dabbawal("residency", "set", b.primary.resp, "de:", "eu", code=1), "nothing was changed, because of shard c")
    assert rules(a) == rules(b) == ["eu:"]
    says(dabbawal("residency", "list", b.primary.resp), "true only for this one", "The other shards")
    report = json.loads(tool("doctor", "--compliance", "--timeout", "20s", "--json", b.primary.resp).stdout)
    assert report["shard"] == "b", report
    says(str(report["not_checked"]), "The shard a, which may hold", f"Run this report on {c.addresses}")
    dabbawal("residency", "remove", c.primary.resp, "eu:")
    assert rules(a) == rules(b) == []
    says(dabbawal("residency", "remove", c.primary.resp, "eu:", code=1), "no residency entry")


# ---- erasure -------------------------------------------------------------------------------------------------------------


def erase(shard, *words):
    return json.loads(tool("erase", shard.primary.resp, *words, "--json").stdout)


def await_erased(shard, erasure):
    def status():
        clock.skip(0.3)
        return json.loads(dabbawal("erasure", "status", shard.primary.resp, erasure, "--json"))
    return eventually("the erasure to complete", status, lambda report: report["state"] == "complete")


def check_restore(shards, shard, lsn, secret):
    assert secret.find(shards.archive_url(shard.name).removeprefix("file://"))
    dabbawal("restore", shards.archive_url(shard.name), f"restored-{lsn}", "--to-lsn", lsn, "--cluster", shard.primary.status()["cluster_id"])
    assert not (found := secret.find(f"restored-{lsn}")), found


@clock.controlled()
def an_erasure_reaches_former_owners_and_their_archives(processes):
    shards, secret, prefix = Shards(processes, archive=True), Markers(), f"customer:{MOVING}"
    a, b, gone = shards.start("a", "b", "gone")
    dabbawal("backup", shards.archive_url("a"), "--from", a.primary.resp)
    a.primary.pipeline(("SET", prefix + secret["name"], secret["string"]), ("SET", f"other{MOVING}", "stays"))
    add_large_keys(a, prefix, secret["large"])
    assert a.call("DW.ONCE", token(), "GETSET", prefix + secret["name"], "x") == secret["string"]
    before_move = a.primary.await_archived()
    finish(shards, b)
    gone.call("DW.SHARD", "REMOVE")
    shards.spread_maps()
    assert all(secret.find(shard.primary.dir) for shard in (a, b))

    for shard in a, b:
        says(shard.ask("DW.ERASE", "PREFIX", prefix), "one shard cannot erase them")
    for words in ["ALL"], ["SHARD", "abc"], ["SHARD", "x" * 12], ["SHARD", "0" * 12, "more"]:
        says(b.ask("DW.ERASE", "PREFIX", prefix, *words), "usage")
    assert b.call("EXISTS", f"{prefix}hash") and not erasures(b.primary)
    report = erase(a, "--prefix", prefix)
    assert [(part["shard"], part["keys"]) for part in report["shards"]] == [("a", 0), ("b", 7)], report
    assert report["state"] == "deleting" and report["removed_shards"] == [{"shard": "gone"}], report

    shards.plan(SLOTS, a)  # the reply of the token would come back
    a.await_status("the move to wait", lambda status: "is still deleting" in json.dumps(status))
    a.call("DW.SHARD", "CANCEL", SLOTS)
    clock.skip(61)
    await_erased(b, report["id"])
    assert not (found := secret.find(a.primary.dir, b.primary.dir)), found
    assert b.call("GET", f"other{MOVING}") == "stays"

    own = report["id"].split(",")[0]
    says(dabbawal("erasure", "status", b.primary.resp, own), "partial", "not covered: shard b", "shard gone was removed")
    says(dabbawal("erasure", "status", a.primary.resp, own[2:]), "complete on shard a", "Not checked: the other shards")
    says(dabbawal("erasure", "status", a.primary.resp, "a=1", code=2), "SHARD=ID")
    check_restore(shards, a, before_move, secret)
    b.primary.kill()
    says(dabbawal("erase", a.primary.resp, "other", code=1), "nothing was erased", "shard b")


@clock.controlled()
def an_erasure_restarts_a_move(processes):
    shards, secret = Shards(processes, archive=True), Markers()
    a, b = shards.start("a", "b")
    dabbawal("backup", shards.archive_url("b"), "--from", b.primary.resp)
    a.primary.pipeline(("SET", f"erased{MOVING}", secret["string"]), ("SET", f"kept{MOVING}", "stays"))
    add_large_keys(a, f"erased{MOVING}", secret["large"])
    add_ballast(a)
    feed = Mirror(b)
    shards.plan(SLOTS, b, SLOW)
    feed.await_key(f"kept{MOVING}")
    assert json.loads(b.call("DW.ERASE", "KEY", f"kept{MOVING}", "SHARD"))["keys"] == 0
    feed.await_key(f"kept{MOVING}")  # the next attempt copies it again
    assert feed.operations == {"slot_in", "slot_out"}
    feed.client.close()
    report = erase(b, "--prefix", "erased")
    finish(shards, b)
    assert b.call("GET", f"kept{MOVING}") == "stays" and b.call("DBSIZE") == 101
    await_erased(a, report["id"])
    assert not (found := secret.find(a.primary.dir, b.primary.dir)), found
    for lsn in feed.first_lsn[f"erased{MOVING}hash"] - 1, feed.first_lsn[f"kept{MOVING}"]:  # the first has elements without a key
        check_restore(shards, b, lsn, secret)
    assert not any(key.startswith("erased") for key in Mirror(b, "FROM", 0).first_lsn if key)


def prepare(shard, *commands):
    """Returns the id, and the replies."""
    with shard.primary.connect() as client:
        txn = client.call("DW.TOKEN")
        return txn, [client.ask(*words) for words in (["MULTI"], *commands, ("DW.PREPARE", txn, "ACCEPTRISK"))]


@clock.controlled()
def a_key_cannot_move_away_from_an_erasure(processes):
    """The command erases on a, b and c in turn, and the key moves from c to a while the command is at b."""
    shards = Shards(processes)
    c, b, a = shards.start("c", "b", "a")
    shards.move(9000, b)
    c.call("SET", f"customer{MOVING}", "Anna")
    txn, _ = prepare(b, ("SET", f"customer{STAYING}", "Ben"))
    with subprocess.Popen(["dabbawal", "erase", str(c.primary.resp), "--prefix", "customer", "--json"], stdout=subprocess.PIPE) as command:
        try:
            await_("the first part", lambda: erasures(a.primary))
            command.send_signal(signal.SIGSTOP)
            b.call("DW.ABORT", txn, "ACCEPTRISK")
            finish(shards, a)
            assert a.call("GET", f"customer{MOVING}") == "Anna"
        finally:
            command.send_signal(signal.SIGCONT)
        report = json.loads(command.communicate(timeout=PATIENCE_S)[0])
    assert a.call("GET", f"customer{MOVING}") is None
    tags = [[erasure["id"][-12:] for erasure in sorted(erasures(shard.primary), key=lambda erasure: int(erasure["lsn"]))] for shard in (a, b, c)]
    first, last = tags[1]
    assert first != last and tags == [[first, first, last], [first, last], [first, last]], tags
    assert report["shards"][0]["keys"] == 1, report


# ---- the change feed -----------------------------------------------------------------------------------------------------


class Mirror:
    """Applies all changes of one shard's feed. A key's parts are kept as the feed describes them."""

    NAMES = "field", "list_position", "group", "consumer"
    NOT_STATE = {"op", "lsn", "time_ms", "node", "user", "count", "reset", "unchanged", "ahead", "exact_at", "snapshot"}

    def __init__(self, shard, *start, keys=None):
        self.client, self.keys, self.position = shard.primary.connect(), copy.deepcopy(keys or {}), None
        self.first_lsn, self.ahead, self.operations = {}, {}, set()
        self.client.call("DW.FEED", "OPEN", *start or ["SNAPSHOT"])
        self.catch_up()

    def apply(self, change):
        kind, key = change["kind"], change.get("key")
        self.position = change.get("position", self.position)
        self.first_lsn.setdefault(key, change.get("lsn"))
        self.ahead |= {key: change["op"]} if change.get("ahead") else {}
        self.operations |= {change["op"]} if "op" in change else set()
        state = {name: value for name, value in change.items() if name not in self.NOT_STATE}
        if kind == "delete":
            self.keys.pop(key, None)
        elif kind == "string" or change.get("reset"):
            self.keys[key] = {"key": state}
        elif kind == "collection":
            self.keys[key]["key"] = state
        elif key is not None:
            state.pop("expires_ms", None)
            names = ("group", "id") if kind == "stream-pending" else ("id",) if "id" in change and kind == "element" else self.NAMES
            part = (kind, *map(change.get, names))
            if change.get("removed"):
                self.keys[key].pop(part, None)
            else:
                self.keys[key][part] = state

    def catch_up(self):
        while isinstance(changes := self.client.ask("DW.FEED", "READ", "COUNT", 10000), list):
            for change in changes:
                self.apply(dict(zip(change[::2], change[1::2], strict=True)))
        assert changes is None or "SNAPSHOT-ONLY" in changes, changes
        return self

    def await_key(self, key):
        await_(f"{key} in the feed", lambda: clock.skip(1) or key in self.catch_up().keys)

    def await_keys(self, keys):
        def wrong_keys():
            own = self.catch_up().keys
            return [key for key in own.keys() | keys.keys() if own.get(key) != keys.get(key)]
        eventually("an exact mirror", wrong_keys, lambda wrong: not wrong)


def change_all_types(shard, prefix):
    shard.primary.pipeline(("HSET", f"{prefix}hash", "new", 1), ("HDEL", f"{prefix}hash", "v0"), ("HPEXPIRE", f"{prefix}hash", 10**9, "FIELDS", 1, "v2"),
                           ("LPOP", f"{prefix}list"), ("LINSERT", f"{prefix}list", "BEFORE", "v100", "new"), ("SREM", f"{prefix}set", "v1"),
                           ("ZINCRBY", f"{prefix}zset", 1000, "v3"), ("XADD", f"{prefix}stream", "*", "f", "new"),
                           ("XREADGROUP", "GROUP", "g", "d", "COUNT", 1, "STREAMS", f"{prefix}stream", ">"), ("APPEND", f"{prefix}long", "more"),
                           ("EXPIRE", f"{prefix}zset", 10**6), ("COPY", f"{prefix}set", f"{prefix}copy"), ("RENAME", f"{prefix}list", f"{prefix}renamed"),
                           ("HSET", f"{prefix}small", "f", 1), ("DEL", f"{prefix}string"), ("SUNIONSTORE", f"{prefix}union", f"{prefix}set"))


@clock.controlled()
def a_mirror_stays_exact_and_no_event_fires(processes):
    shards = Shards(processes, "--notify-keyspace-events", "AE")
    a, b = shards.start("a", "b")
    add_large_keys(a, MOVING, "v")
    a.primary.pipeline(("SET", f"{MOVING}string", 1, "EX", 10**6), ("SET", STAYING, 1))
    add_ballast(a)
    source, target, events = Mirror(a), Mirror(b), {shard: shard.primary.connect() for shard in shards}
    events[b].call("PSUBSCRIBE", "__keyevent@0__:*")
    shards.plan(SLOTS, b, SLOW)
    target.await_key(f"{MOVING}zset")
    during_failed_attempt = Mirror(b)
    assert during_failed_attempt.operations == {"slot_in"}
    export = Mirror(b, "SNAPSHOT-ONLY")
    assert not export.keys
    with b.primary.connect() as client:
        says(str(client.ask("DW.FEED", "OPEN", "FROM", export.position)) + str(client.ask("DW.FEED", "READ")), "moving between shards")
    b.call("DW.SHARD", "CANCEL", SLOTS)
    for mirror in target, during_failed_attempt:
        mirror.await_keys({})

    shards.plan(SLOTS, b, SLOW)
    target.await_key(f"{MOVING}zset")
    during_move, stopped = Mirror(b), Mirror(a)
    change_all_types(a, MOVING)
    events[a].call("PSUBSCRIBE", "__keyevent@0__:*")
    moved = dict(Mirror(a).keys)
    staying = {STAYING: moved.pop(STAYING)}
    source.catch_up().operations.clear()
    finish(shards, b)
    shards.await_cleanup()
    for mirror in target, during_failed_attempt, during_move, Mirror(b, "FROM", 0), Mirror(b):
        mirror.await_keys(moved)
    late = eventually("the store to drop the long string", lambda: clock.skip(1) or Mirror(a, "FROM", stopped.position, keys=stopped.keys),
                      lambda mirror: mirror.ahead.get(f"{MOVING}long") == "slot_out")
    for mirror in source, late, Mirror(a, "FROM", 0):
        mirror.await_keys(staying)
    assert (source.operations, target.operations) == ({"slot_out"}, {"slot_in", "slot_out"})
    for shard, key in (a, STAYING), (b, MOVING):
        shard.call("SET", key, 2)
        assert events[shard].reply()[2:] == ["__keyevent@0__:set", key]


# ---- other features ------------------------------------------------------------------------------------------------------


def links_and_migrations_exclude_sharding(processes):
    shards = Shards(processes)
    a, linked, migrating = shards.add("a"), shards.cluster("linked"), shards.cluster("migrating")
    for words in ("link", "add", a.primary.resp, "other", linked.addresses), ("merge", "set", a.primary.resp, "n:", "counter"), ("merge", "name", a.primary.resp, "x"):
        says(dabbawal(*words, code=1), "a shard cannot have links")
    says(a.ask("DW.MIGRATION", "BEGIN", "", "state"), "a cluster that is not a shard")
    dabbawal("link", "add", linked.primary.resp, "other", a.addresses)
    eventually("the link to stop", lambda: dabbawal("link", "list", linked.primary.resp, code=None), lambda text: "a shard cannot have links" in text)
    says(linked.ask("DW.SHARD", "INIT", "linked", linked.addresses), "links cannot be a shard")
    migrating.call("DW.MIGRATION", "BEGIN", "", "state")
    says(migrating.ask("DW.SHARD", "JOIN", "migrating", migrating.addresses, a.map()), "dabbawal cutover")
    a.call("DW.SHARD", "LEAVE")
    dabbawal("merge", "set", a.primary.resp, "n:", "counter")


def transfer(payer, payee):
    with library.Remote(payer.addresses) as source, library.Remote(payee.addresses) as target:
        source.queue("DECRBY", STAYING, 10)
        target.queue("INCRBY", MOVING, 10)
        library.commit_across([source, target], accept_risk=True, timeout_ms=PATIENCE_S * 1000)


@clock.controlled()
def two_phase_commit_works_across_moves(processes):
    shards = Shards(processes)
    a, b, c = shards.start("a", "b", "c")
    for command in ("SET", MOVING, 1), ("GET", MOVING):
        says(str(prepare(b, command)[1]), "MOVED 5")
    assert not b.call("DW.PREPARED")
    writer, _ = prepare(a, ("SET", MOVING, 100))
    reader, _ = prepare(a, ("GET", f"{MOVING}read"))
    a.call("SET", STAYING, 100)
    shards.plan(SLOTS, b)
    for txn in reader, writer:
        await_refusal(b, f"locked by the prepared transaction {txn}")
        assert a.call("DW.COMMIT", txn, "ACCEPTRISK") == "OK"
    finish(shards, b)
    transfer(a, b)
    assert (a.call("GET", STAYING), b.call("GET", MOVING)) == ("90", "110")

    finish(shards, c)
    for payer, payee in (a, b), (b, c):  # a participant and then the decider gets MOVED
        try:
            transfer(payer, payee)
            raise AssertionError("a transaction with a key of another shard has committed")
        except library.Error as error:
            assert error.code == library.constants.WRONG_SHARD and "MOVED" in str(error), error
    await_("the aborts", lambda: not any(shard.call("DW.PREPARED") for shard in shards))
    transfer(a, c)
    assert (a.call("GET", STAYING), c.call("GET", MOVING)) == ("80", "120")


def a_coordinator_follows_a_switchover(processes):
    """The former primary answers MOVED instead of READONLY."""
    a = Shards(processes).add("a", nodes=2)
    old, new = a.nodes
    with library.Remote(a.addresses) as remote:
        remote.call("SET", MOVING, 1)
        dabbawal("switchover", old.resp, new.resp, *patiently(old))
        with contextlib.suppress(library.Error):
            remote.call("SET", MOVING, 2)
        assert remote.call("SET", MOVING, 3) == b"OK"


play(a_move_waits_for_encryption_and_policies, residency_holds_for_all_shards, an_erasure_reaches_former_owners_and_their_archives,
     an_erasure_restarts_a_move, a_key_cannot_move_away_from_an_erasure, a_mirror_stays_exact_and_no_event_fires,
     links_and_migrations_exclude_sharding, two_phase_commit_works_across_moves, a_coordinator_follows_a_switchover)
