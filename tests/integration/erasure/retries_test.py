"""Tests that a retry neither repeats a write nor shows erased numbers.   usage: retries_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import pathlib
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from markers import (Markers, archive_flags, await_complete, await_reason, declare, deliver, erase, erasures, in_contact, pass_tolerance,
                     pull, start_named, token)
from nodes import dabbawal, faked_clock
from processes import await_, eventually
from replays import diverge, relay_to
from scenes import play, says

BALANCE = 0x1A2B3C4D5E6F71


def reserve(reservation, key="stock"):
    return "DW.RESERVE", reservation, key, 30, 3600000


def an_erased_reservation_is_not_made_again(node):
    confirmed, held = token(), token()
    node.start().pipeline("SET stock 100", reserve(confirmed), ("DW.CONFIRM", confirmed), reserve(held))
    erase(node, "stock")
    await_complete(node)
    node.set("stock", 500)
    for reservation in (confirmed, held):
        says(node.ask(*reserve(reservation)), "DONE")
        assert node.call("DW.OUTCOME", reservation)
    says(node.ask("DW.CONFIRM", held), "does not exist")
    assert node.pipeline(("DW.CONFIRM", confirmed), "GET stock") == ["OK", "500"]


def replayed_writes_are_not_repeated_whether_or_not_their_keys_are_erased(old, new):
    shared, lost, erased, once, txn = (token(age_s=120) for _ in range(5))
    writes = [("DW.CONFIRM", shared), reserve(lost), ("DW.CONFIRM", lost), reserve(erased, "gone"), ("DW.CONFIRM", erased),
              ("DW.ONCE", once, "INCR", "gone"), ("MULTI",), ("INCR", "paid"), ("DW.PREPARE", txn, "ACCEPTRISK"), ("DW.COMMIT", txn, "ACCEPTRISK")]
    old.start("--node-id", 1).pipeline("MSET stock 100 gone 100", reserve(shared))
    file = diverge(old.stop(), new, lambda node: node.pipeline(*writes))
    erase(new, "gone")
    await_complete(new)
    new.set("gone", 500)
    dabbawal("diverged", "replay", file, "--to", new.resp)
    with new.connect() as client:
        replies = [client.ask(*write) for write in writes]
    assert new.call("MGET", "stock", "gone", "paid") == ["40", "500", "1"] and replies[0] == replies[2] == "OK", replies


def a_replay_that_sets_a_counter_counts_each_reservation_once(old, new):
    shared, unconfirmed, txn = token(), token(), token()
    old.start("--node-id", 1).pipeline("SET stock 100", reserve(shared))
    file = diverge(old.stop(), new, lambda node: node.pipeline(
        ("DW.CONFIRM", shared), "EXPIRE stock 9999", "SET reset 100", reserve(unconfirmed, "reset"),
        "MULTI", "SET gone 1", ("DW.PREPARE", txn, "ACCEPTRISK"), ("DW.COMMIT", txn, "ACCEPTRISK")))
    erase(new, "gone")
    await_complete(new)
    dabbawal("diverged", "replay", file, "--to", new.resp)
    says(new.ask("DW.CANCEL", shared), "already confirmed")
    assert new.pipeline("MGET stock reset", ("DW.COMMIT", txn, "ACCEPTRISK")) == [["70", "100"], "OK"]


def a_replay_does_not_return_what_a_retry_has_reserved(old, new):
    retried = token()
    old.start("--node-id", 1).pipeline("SET upgrade 1 EX 9999", "SET stock 100")
    file = diverge(old.stop(), new, lambda node: node.pipeline("SET stock 100", reserve(retried)))
    new.pipeline(reserve(retried), ("DW.CONFIRM", retried))
    said = dabbawal("diverged", "replay", file, "--to", new.resp)
    assert new.call("GET", "stock") == "70", said
    says(said, "1 counters were skipped")


def a_clock_that_went_back_does_not_keep_a_reply(node):
    write = ("DW.ONCE", token(age_s=120), "INCR", "balance")
    node.start().call(*write)
    node.stop().env = faked_clock(FAKETIME="-1h")
    erase(node.start(), "balance")
    await_complete(node)
    says(node.ask(*write), "DONE")


def archive(node):
    lsn = node.set("other", "kept")
    node.await_archived(lsn)
    return lsn


def a_restore_to_the_middle_of_an_erasure_has_no_replies(node):
    flags = archive_flags(node)
    node.start(*flags).call("DW.ONCE", token(), "INCRBY", "balance", BALANCE)
    erase(node, "balance")
    archive(node)
    dabbawal("backup", flags[1], "--from", node.resp)
    dabbawal("restore", flags[1], "restored")
    assert not [path for path in pathlib.Path("restored").rglob("*.sst") if BALANCE.to_bytes(7, "little") in path.read_bytes()]


@clock.controlled()
def a_restore_to_the_middle_of_an_erasure_has_no_linked_data(here, there):
    """The requester has not seen the values, so only the erasure's record tells this cluster to delete them."""
    m, flags = Markers(), archive_flags(here)
    start_named(here.start(*flags), there)
    pull(here, there)
    pull(there, here)
    dabbawal("link", "pause", there.resp, here.name)
    here.pipeline(f"SET gone:{m['key']} {m['value']}", f"SET gone:both {m['loser']}")
    pass_tolerance()
    there.set("gone:both", m["winner"])
    deliver(there, here)
    assert here.call("DW.CONFLICTS", "LIST")
    archive(here)
    erase(there, "--prefix", "gone:")
    first = int(await_("the record", lambda: erasures(here))[0]["lsn"])
    await_("the deletes", lambda: not here.call("KEYS", "gone:*"))
    archive(here)
    here.stop()
    for lsn in (first, first + 1, first + 2):
        dabbawal("restore", flags[1], f"restored-{lsn}", "--to-lsn", lsn)
        assert not m.find(f"restored-{lsn}") and "kept" in dabbawal("export", f"restored-{lsn}"), m.find(f"restored-{lsn}")
        for records in list(pathlib.Path(flags[1][len("file://"):]).rglob("erasures")):  # as if only the log was archived
            shutil.rmtree(records)


def link_with_rule(here, there, prefix, rule):
    """Returns the URL of the first one's archive."""
    flags = archive_flags(here)
    start_named(here.start(*flags), there)
    for node in (here, there):
        dabbawal("merge", "set", node.resp, prefix, rule)
    pull(here, there)
    pull(there, here)
    return flags[1]


@clock.controlled()
def a_restore_keeps_the_sums_that_another_cluster_still_has(here, there):
    url = link_with_rule(here, there, "stock", "bounded")
    there.call("INCRBY", "stock", 10)
    with in_contact(here, there):
        assert here.call("DECRBY", "stock", 10) == 0
    deliver(here, there)
    dabbawal("link", "pause", there.resp, here.name)
    erase(here, "stock")
    archive(here)
    here.stop().dir = "restored"
    says(dabbawal("restore", url, here.dir, "--go-on"), "warning: an erasure was still waiting")
    there.call("INCRBY", "stock", 5)
    deliver(there, here.start())
    assert here.call("GET", "stock") == "5"


@clock.controlled()
def a_restore_to_an_earlier_point_passes_the_erasure_on(here, there):
    m, url = Markers(), link_with_rule(here, there, "gone:stock", "bounded")
    for key, adder, seller in (("gone:stock 1", here, there), ("gone:stock 2", there, here)):
        adder.call("INCRBY", key, 10)
        with in_contact(seller, adder):
            assert seller.call("DECRBY", key, 10) == 0
    deliver(there, here)
    deliver(here, there)
    lsn = archive(here)
    there.set("gone:later", m["value"])
    dabbawal("link", "pause", there.resp, here.name)
    pass_tolerance()
    erase(here, "--prefix", "gone:")
    dabbawal("backup", url, "--from", here.resp)
    here.stop().dir = "restored"
    dabbawal("restore", url, here.dir, "--go-on", "--to-lsn", lsn)
    there.pipeline(("INCRBY", "gone:stock 1", 5), ("INCRBY", "gone:stock 2", 5))
    deliver(there, declare(here.start(), there))
    dabbawal("link", "resume", there.resp, here.name)
    deliver(here, there)
    stocks = [node.call("MGET", "gone:stock 1", "gone:stock 2") for node in (here, there)]
    assert stocks == [["5", "5"]] * 2, stocks
    await_complete(here)
    assert not m.find(here.dir, there.dir)


def restore_before_erasure(node, url, lsn):
    pass_tolerance()
    erase(node, "--prefix", "stock")
    dabbawal("backup", url, "--from", node.resp)
    node.stop().dir = "restored"
    dabbawal("restore", url, node.dir, "--go-on", "--to-lsn", lsn)


def await_stock(nodes, key, amount):
    for source in nodes * 2:
        deliver(source, *nodes)
    eventually(key, lambda: [node.call("GET", key) for node in nodes], lambda stocks: stocks == [amount] * len(nodes))


def sell_and_restock_around_a_restore(here, there, first):
    """The other cluster has one sum for its sale and its new stock. `first` takes the first snapshot."""
    url = link_with_rule(here, there, "stock", "bounded")
    here.pipeline("INCRBY stock 2", "INCRBY stock:both 2", "INCR stock:unshared")
    await_("the shares", lambda: all([there.name, 1, 0] in there.call("DW.SHARES", key) for key in ("stock", "stock:both")))
    here.pipeline("DECR stock", "DECR stock:both")
    await_stock([here, there], "stock", "1")
    dabbawal("link", "pause", here.resp, there.name)
    lsn = archive(here)
    dabbawal("link", "resume", here.resp, there.name)
    there.pipeline("DECR stock", "DECR stock:both")
    deliver(there, here)
    dabbawal("link", "remove", there.resp, here.name)
    here.call("DECR", "stock:unshared")
    restore_before_erasure(here, url, lsn)
    there.pipeline("INCRBY stock 5", "INCRBY stock:both 5")
    here.start().call("INCRBY", "stock:both", 2)
    dabbawal("link", "remove", here.resp, there.name)
    second = there if first is here else here
    pull(first, second)
    pull(second, first)
    await_complete(here)
    for key, amount in (("stock", "5"), ("stock:both", "7"), ("stock:unshared", None)):
        await_stock([here, there], key, amount)


@clock.controlled()
def the_snapshot_of_a_restored_cluster_loses_no_new_stock(here, there):
    sell_and_restock_around_a_restore(here, there, here)


@clock.controlled()
def a_snapshot_from_a_restored_cluster_loses_no_new_stock(here, there):
    sell_and_restock_around_a_restore(here, there, there)


@clock.controlled()
def a_restore_keeps_the_stock_whose_sale_only_a_third_cluster_has(here, there, third):
    url = link_with_rule(here, there, "stock", "bounded")
    start_named(third)
    dabbawal("merge", "set", third.resp, "stock", "bounded")
    pull(third, here)
    pull(here, third)
    m = Markers()
    unsent = f"stock:{m['name']}"
    here.pipeline("INCR stock", ("INCR", unsent))
    await_stock([here, there, third], "stock", "1")
    lsn = archive(here)
    dabbawal("link", "pause", there.resp, here.name)
    here.call("DECR", "stock")
    deliver(here, third)
    third.stop()
    here.call("DECR", unsent)
    restore_before_erasure(here, url, lsn)
    declare(here.start(), there)
    dabbawal("link", "resume", there.resp, here.name)
    deliver(here, there)
    third.start().call("INCRBY", "stock", 5)
    declare(here, third)
    for node in (here, there, third):
        await_complete(node)
    await_stock([here, there, third], "stock", "5")
    assert not m.find(here.dir, there.dir, third.dir)


@clock.controlled()
def a_source_that_never_pulls_does_not_keep_erased_stock(here, there, source):
    url = link_with_rule(here, there, "stock", "bounded")
    start_named(source)
    dabbawal("merge", "set", source.resp, "stock", "bounded")
    pull(here, source)
    here.call("INCR", "stock")
    await_stock([here, there], "stock", "1")
    lsn = archive(here)
    dabbawal("link", "pause", there.resp, here.name)
    here.call("DECR", "stock")
    restore_before_erasure(here, url, lsn)
    declare(here.start(), there)
    dabbawal("link", "resume", there.resp, here.name)
    await_complete(here)
    await_stock([here, there], "stock", None)


@clock.controlled()
def a_restored_cluster_confirms_the_erasure_of_another_one(here, there):
    m, url = Markers(), link_with_rule(here, there, "stock", "bounded")
    there.set("gone", m["value"])
    deliver(there, here)
    lsn = archive(here)
    deliver(here, there)
    dabbawal("link", "pause", there.resp, here.name)
    pass_tolerance()
    erase(there, "gone")
    await_("the erasure", lambda: erasures(here))
    dabbawal("backup", url, "--from", here.resp)
    here.stop().dir = "restored"
    dabbawal("restore", url, here.dir, "--go-on", "--to-lsn", lsn)
    declare(here.start(), there)
    dabbawal("link", "resume", there.resp, here.name)
    await_complete(there)
    await_complete(here)
    assert not m.find(here.dir, there.dir)


@clock.controlled()
def the_erasure_of_another_cluster_finds_prepared_writes_and_late_deletes(here, there):
    m, txn = Markers(), token()
    url = link_with_rule(here, there, "gone:home", f"home:{here.name}")
    here.pipeline(f"SET gone:{m['name']} 1", "MULTI", f"SET gone:home {m['prepared']}", ("DW.PREPARE", txn, "ACCEPTRISK"))
    deliver(here, there)
    dabbawal("link", "pause", here.resp, there.name)
    pass_tolerance()
    erase(there, "--prefix", "gone:")
    pass_tolerance()
    here.call("DEL", f"gone:{m['name']}")
    dabbawal("link", "resume", here.resp, there.name)
    await_("the record", lambda: erasures(here))
    await_reason(here, "a prepared transaction")
    archive(here)
    dabbawal("restore", url, "restored")
    assert not Markers(prepared=m["prepared"]).find("restored") and erasures(here)[0]["kept_keys"] == 2
    here.call("DW.ABORT", txn, "ACCEPTRISK")
    erase(there, "--prefix", "gone:")
    await_complete(there, 2)
    assert not m.find(here.dir, there.dir)


def a_replay_neither_returns_a_reservation_twice_nor_keeps_it_for_ever(old, new):
    cancelled, replaced = token(), token()
    old.start("--node-id", 1).pipeline("MSET cancelled 100 replaced 100 held 100", reserve(cancelled, "cancelled"), reserve(replaced, "replaced"))
    file = diverge(old.stop(), new, lambda node: node.pipeline(
        ("DW.CANCEL", cancelled), "EXPIRE cancelled 9999", "INCR replaced", "SET replaced 500", reserve(token(), "held"), "EXPIRE held 9999", "PERSIST held"))
    said = dabbawal("diverged", "replay", file, "--to", new.resp)
    assert new.pipeline(("DW.CANCEL", cancelled), ("DW.CANCEL", replaced), "MGET cancelled replaced held")[-1] == ["100", "500", "100"]
    says(said, "2 counters were skipped")


def a_primary_that_cannot_record_reservations_gets_no_write(old, new):
    shared, lost = token(), token()
    old.start("--node-id", 1).pipeline("SET stock 100", reserve(shared))
    file = diverge(old.stop(), new, lambda node: node.pipeline(("DW.CONFIRM", shared), reserve(lost), ("DW.CONFIRM", lost)))
    for unknown in (b"DW.REPLAYED", b"DW.REPLAYED\r\n$7\r\nPENDING"):
        with relay_to(new, b"never sent", None, unknown=unknown) as address:
            says(dabbawal("diverged", "replay", file, "--to", address, code=None), "nothing was written", "upgrade it first")
    new.call("DW.CANCEL", shared)
    assert new.call("GET", "stock") == "100"


def erased_stock_stops_neither_a_restore_nor_a_copy(here, there):
    url = link_with_rule(here, there, "stock", "bounded")
    here.call("INCR", "stock")
    lsn = archive(here)
    shutil.copytree(here.stop().dir, "copy")
    here.start()
    await_("its share after the restart", lambda: here.ask("DECR", "stock") == 0)
    deliver(here, there)
    erase(there, "stock")
    await_complete(there)
    dabbawal("restore", url, "restored", "--to-lsn", lsn)
    assert "stock" not in dabbawal("export", "restored")
    here.stop().dir = "copy"
    assert here.start().call("MGET", "stock", "other") == [None, "kept"]


play(a_restored_cluster_confirms_the_erasure_of_another_one, a_source_that_never_pulls_does_not_keep_erased_stock,
     the_snapshot_of_a_restored_cluster_loses_no_new_stock, a_snapshot_from_a_restored_cluster_loses_no_new_stock,
     a_restore_keeps_the_stock_whose_sale_only_a_third_cluster_has, a_restore_to_an_earlier_point_passes_the_erasure_on,
     a_restore_keeps_the_sums_that_another_cluster_still_has, the_erasure_of_another_cluster_finds_prepared_writes_and_late_deletes,
     a_replay_neither_returns_a_reservation_twice_nor_keeps_it_for_ever,
     a_restore_to_the_middle_of_an_erasure_has_no_linked_data, a_primary_that_cannot_record_reservations_gets_no_write,
     an_erased_reservation_is_not_made_again, replayed_writes_are_not_repeated_whether_or_not_their_keys_are_erased,
     a_clock_that_went_back_does_not_keep_a_reply, a_restore_to_the_middle_of_an_erasure_has_no_replies,
     erased_stock_stops_neither_a_restore_nor_a_copy, a_replay_that_sets_a_counter_counts_each_reservation_once,
     a_replay_does_not_return_what_a_retry_has_reserved)
