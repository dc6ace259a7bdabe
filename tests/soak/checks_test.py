"""Breaks the soak's clusters behind the clients' backs, to show that each of its checks can fail. Takes SOURCE_DIR BUILD_DIR."""
# test: lua seconds=40

import contextlib
import math
import random
import sys
import time
from unittest import mock

import soak
import checks
from clients import DONE, NOT_DONE, Connection, Operation, pause
from copies import Value, export
from nodes import Refused
from shop import Session
from subscriber import Subscriber
from violations import DATA, RECOVERY, ROUTER, STATUS, WRITES, Violation, need
from workloads import PADDING
from world import LINKED, PRIMARY, QUEUE, SHOP


@contextlib.contextmanager
def fails(check, evidence):
    try:
        yield
    except Violation as violation:
        assert violation.check == check and evidence in violation.evidence, violation
        print("ok", violation)
    else:
        raise AssertionError(f"no check has found: {evidence}")


@contextlib.contextmanager
def impatient(world):
    """For conditions that never hold."""
    patience_s, world.patience_s = world.patience_s, 0
    yield
    world.patience_s = patience_s


def wrong_data_is_found(world, east):
    journal = world.workloads["direct"]
    op = next(op for op in journal.ops if op.region is east and op.outcome == DONE)
    op.detail, journal.ops = ["hash"], [op]  # a journal of one operation
    key, field = journal.key("hash", op), op.id + PADDING
    east.write(("DEL", key), ("HSET", key, field, 1))
    person = f"{world.workloads['people'].names[east]}:string"
    for change, undo, check, evidence in (
        (("HSET", key, field, 0), ("HSET", key, field, 1), WRITES, "is lost"),
        (("HSET", key, field, 2), ("HSET", key, field, 1), WRITES, "took effect 2 times"),
        (("SET", "bank:account:forged", 5), ("DEL", "bank:account:forged"), DATA, "the receipts add up to"),
    ):
        east.write(change)
        with fails(check, evidence):
            checks.check_data(world)
        east.write(undo)

    data = checks.converged(world)
    op.outcome = NOT_DONE
    with fails(WRITES, "not done"):
        journal.check(data)
    world.workloads["stock"].retired += 1
    with fails(DATA, "its receipts add up to"):
        world.workloads["stock"].check(data)
    with fails(DATA, "oversold"):
        world.workloads["stock"].compare(-1, -1)
    world.erased.append(person)
    with fails(DATA, "erased keys are back"):
        world.workloads["people"].check(data)


@contextlib.contextmanager
def changed(data, key, value):
    before, data[key] = data.get(key), value
    yield
    data[key] = before
    if not before:
        del data[key]


def wrong_totals_are_found(world, _east):
    data = checks.converged(world)
    for name in ("limit", "cart", "board"):
        tally, key = world.workloads[name], f"{SHOP}{name}:#0"
        value = data[world.north][key]
        with changed(data[world.north], key, Value(value.type, value.expires_ms, dict.fromkeys(value.elements, 0.5))):
            with fails(DATA, "its receipts add up to"):
                tally.check(data)
        with changed(data[world.north], f"{SHOP}receipts:{name}#0", Value("hash")), fails(WRITES, "is lost"):
            tally.check(data)
        if tally.has_ttl:
            with changed(data[world.north], key, Value(value.type, None, value.elements)), fails(DATA, "has lost its TTL"):
                tally.check(data)

    limiter, key = world.workloads["limit"], f"{SHOP}limit:brief"
    world.north.write(("SET", key, 1))
    with impatient(world), fails(DATA, "do not expire"):
        checks.converged(world)
    worker, op = next(w for w in world.shop_clients if w.region is world.north), Operation("limit", world.north, world.round, 0)
    op.told = limiter.operate(worker, op, random.Random(1))[1]
    limiter.ops = [op]
    with fails(DATA, "without a TTL"):
        limiter.check(data)
    world.north.write(("DEL", key))
    limiter.ops = []


def wrong_jobs_are_found(world, _east):
    queue, data, key = world.workloads["queue"], checks.converged(world), f"{QUEUE}jobs#0"
    jobs = list(data[world.north][key].elements.values())
    for wrong, evidence in ((jobs[1:], "lost or doubled"), (jobs + jobs[:1], "lost or doubled"), ([*jobs, "forged"], "no client added")):
        with changed(data[world.north], key, Value("list", None, dict(enumerate(wrong)))), fails(WRITES, evidence):
            queue.check(data)
    op = next(op for op in queue.ops if op.outcome == DONE)
    with changed(data[world.north], f"{QUEUE}{op.id}#0", Value("list", None, {0: jobs[0]})), fails(WRITES, "has taken another job"):
        queue.check(data)


def wrong_sessions_are_found(world, east):
    if not (web := world.workloads.get("web")):
        return
    last, old = Operation("last", east, 0, 0, outcome=DONE), {None: '{"content": "login"}'}
    for session, value, evidence in (
        (Session("id", last), Value("string", 1, old), "the logout last"),
        (Session("id", last, "last"), Value("string", 1, old), "the change last"),
        (Session("id"), Value("string", None, old), "has no TTL"),
        (Session("id"), Value("string", 1, {None: '{"content": "forged"}'}), "has forged"),
        (Session("id"), None, "is lost"),
    ):
        web.ops = [Operation("login", east, 0, 0, outcome=DONE, detail=session)]
        with fails(WRITES, evidence):
            web.check({east: {f"{web.PREFIX}id": value}})
    web.ops = []


def wrong_links_are_found(world, east):
    """The original stands in for a twin, and linked keys for unlinked ones."""
    east.write(("INCRBY", f"{LINKED}stock:twin", 100))
    with fails(DATA, "a twin of east has answered"):
        checks.has_no_rights(east, world.until("a primary", east.primary))
    with impatient(world), fails(DATA, "to refuse a twin"):
        checks.link_is_refused(world, world.north, world.north.shop_link(east))
    with impatient(world), fails(RECOVERY, "merge rule"):
        checks.keys_are_plain(east)
    with fails(STATUS, "has lost no history"):
        checks.reports_no_new_gap(east, -1)

    for source in world.regions:
        world.north.remove_link(world.north.shop_link(source))
    with impatient(world), fails(DATA, "to arrive"):
        checks.await_shop_writes(world, east)
    data = {region: export(region) for region in world.mesh}
    with impatient(world), fails(DATA, "east and north differ"):
        world.until("the same data", lambda: checks.need_same(data, [east, world.north], SHOP), DATA)
    world.link_shop([world.north])


def wrong_reports_are_found(world, east):
    with fails(STATUS, "names the other clusters"):
        checks.other_clusters_are_named(east, {"other_clusters": [{"cluster_id": "0" * 32}], "archive_error": ""})
    for named, removed_before in (([{"node_id": "1"}], set()), ([], {1})):
        with fails(STATUS, "as not purged"):
            checks.removed_nodes_are_named(east, {"unpurged_nodes": named}, removed_before)
    with fails(STATUS, "has lost history, but says"):
        checks.accept_reported_loss(east, east.mark(), time.monotonic())
    with fails(STATUS, "the verdict is OK"):
        checks.alarms_of(east.members[0], {"verdict": {"level": "ok"}, "findings": [{"finding": "link-down", "level": "warning", "what": ""}]})
    consumer = world.consumers[east]
    consumer.take({"action": "skipped", "lsn": 1})
    with fails(WRITES, "has got the notices"):
        checks.check_data(world)
    consumer.notices.clear()


def data_that_was_not_erased_is_found(world, east):
    name = world.purging = "never-erased"
    east.write(("SET", name, 1))
    with fails(DATA, f"has the erased {name}"):
        checks.search_for_erased(world)
    assert name in checks.feed_from_start(east, name)
    with impatient(world), fails(DATA, "the whole feed"), mock.patch.object(checks, "PRIMARY", east.machines[-1].address):  # it is not running
        checks.feed_from_start(east, name)


@contextlib.contextmanager
def surprises(world, evidence):
    """For the checks in the clients' threads."""
    with fails(ROUTER, evidence):
        yield
        world.until("nothing", lambda: None)
    world.surprises.clear()


def wrong_messages_are_found(world, east):
    connection = Connection(east, True)
    world.until("a connection", connection.open)
    connection.client.send(["NO-SUCH-COMMAND"]).file.peek(1)
    with surprises(world, "without an open request"):
        connection.send(["PING"])

    subscriber = Subscriber(world, east)  # its thread does not run
    subscriber.unheard, subscriber.router = {0.5: DONE, 2: DONE}, east.router.process
    subscriber.counted_closes = subscriber.closes()
    with surprises(world, "missed 1 messages and was not disconnected"):
        subscriber.hear(2)
    with surprises(world, "heard before"):
        subscriber.hear(2)
    subscriber.unheard[1] = DONE
    with surprises(world, "1 after 2"):
        subscriber.hear(1)
    with impatient(world), fails(ROUTER, "to get a message"):
        subscriber.await_message(2)
    subscriber.latest = math.inf
    with surprises(world, "was disconnected"):
        subscriber.judge_close()
    with fails(ROUTER, "disconnected in a switchover"), subscriber.missing_nothing():
        subscriber.subscribed_at = time.monotonic()


def wrong_replies_are_found(world, east):
    jobs, catalogue, data = world.workloads["jobs"], world.workloads["catalogue"], checks.converged(world)
    for popped, batch in ((Refused("DONE"), ["second"]), ("first", [])):
        jobs.ops = [Operation("jobs", east, world.round, 0, detail=jobs.mistake(["first", "second"], 2, popped, batch))]
        with fails(ROUTER, "has lost a job"):
            jobs.check(data)
    jobs.ops, sessions = [], world.workloads["sessions"]
    sessions.ops = [Operation("sessions", east, world.round, 0, detail={"stale": True})]
    with fails(WRITES, "did not see"):
        sessions.check(data)
    sessions.ops = []
    with impatient(world), fails(ROUTER, "before a close"):
        jobs.await_receipt(east, "never sent", east.router_counters(*jobs.FAILURES))
    catalogue.scans[east][1].pop()
    with fails(ROUTER, "has missed 1 keys"):
        catalogue.check(data)


def a_stopped_link_is_found(world, east):
    def pause_link(region, name):
        region.insist("link", "pause", PRIMARY, name)
        world.until("the link to pause", lambda: need(region.links()[name]["state"] == "paused", "it runs"))

    for source in world.regions:
        pause_link(world.north, world.north.shop_link(source))
    pause_link(east, "west")
    east.other.write(("SET", f"{LINKED}offer:late", 1))
    for region in (east, world.north):
        checks.status_tells_the_truth(world, region)
        with impatient(world), fails(STATUS, "its status is OK"), mock.patch.object(checks, "alarms", return_value=[]):  # as if it said OK
            checks.status_tells_the_truth(world, region)
    with impatient(world), fails(DATA, "to converge"):
        checks.converged(world)
    with impatient(world), fails(RECOVERY, "the status of east to be OK"):
        checks.status_is_ok_again(world, east)


def a_dead_end_is_found(world, east):
    world.kill(*east.members[:2])
    with impatient(world), fails(RECOVERY, "waited"):
        checks.clients_write_again(world)


if not soak.enter_own_mounts():
    print("skipped: no mount namespace")
    sys.exit()
soak.use_programs(sys.argv[2])
options = soak.parse(["--bin", sys.argv[2], "--seed", "1"])
with soak.new_world(options) as the_world:
    soak.start_clients_on_new_clusters(the_world, options)
    pause(the_world)
    for test in (wrong_totals_are_found, wrong_jobs_are_found, wrong_sessions_are_found, wrong_links_are_found, wrong_messages_are_found,
                 wrong_reports_are_found, data_that_was_not_erased_is_found, wrong_replies_are_found, wrong_data_is_found,
                 a_stopped_link_is_found, a_dead_end_is_found):
        test(the_world, the_world.regions[0])
