"""Calls each part of the Python package, and compares its declarations with the C headers."""

import asyncio
import contextlib
import copy
import ctypes
import dataclasses
import os
import pickle
import queue
import re
import shutil
import subprocess
import sys
import threading
from collections.abc import MutableMapping

from support import HOST, SOURCE, WAIT_MS, Case, address, main
from support import dabbawal as d

from dabbawal import _c, _marshal  # isort: skip
from nodes import Client, Etcd  # isort: skip
from processes import PATIENCE_S, Processes, await_, http_ok  # isort: skip


class SplitStrings(Case):
    def test_all_reads_show_the_whole_value_of_their_time(self):
        db, value = self.server(), os.urandom(100000)
        db.update({b"a": b"1", b"long": value[:-5000], b"z": b"2"})
        with Client(db.ports()[0]) as client:
            client.pipeline("DW.UPGRADE FINISH", ("APPEND", "long", value[-5000:]))
            expected = [(b"a", b"1"), (b"long", value), (b"z", b"2")]
            with db.snapshot() as snapshot, db.transaction() as transaction:
                assert transaction[b"long"] == db[b"long"] == db.get_many([b"a", b"long"])[1] == value
                assert db.describe(b"long").bytes == len(value)
                cursor = db.cursor()
                with db.batch() as batch:
                    batch.if_value(b"long", value)
                    del batch[b"long"]
                await_("the cleanup", lambda: "dw_cleanup_collections:1" in client.call("INFO", "stats"))
                assert cursor.seek(b"long") == expected[1] and snapshot[b"long"] == value
                assert list(transaction.range()) == expected and list(snapshot.range(reverse=True)) == expected[::-1]


class Declarations(Case):
    def test_the_generated_files_are_up_to_date(self):
        subprocess.run([sys.executable, f"{SOURCE}/replication/python/generate.py", "--check"], check=True)

    def test_compilers_agree_with_the_structs_and_constants(self):
        include = f"{SOURCE}/engine/include"
        lines = [f"#include <{name}>" for name in os.listdir(include) if name.endswith(".h")]
        facts = [f"DW_{name} == {value}u" for name, value in vars(d.constants).items() if name.isupper()]
        for name, kind in vars(_c).items():
            if name.startswith("dw_") and isinstance(kind, _marshal.Kind) and name != "dw_link_prefixes":
                facts.append(f"sizeof({name}) == {ctypes.sizeof(kind.ctype)}")
                for field, _ in kind.ctype._fields_:
                    place, field = getattr(kind.ctype, field), field.rstrip("_")
                    facts.append(f"offsetof({name}, {field}) == {place.offset} && sizeof((({name} *)0)->{field}) == {place.size}")
        lines += [f'_Static_assert({fact}, "{fact}");' for fact in facts]
        compilers = [["cc"]] + [["clang-22", "-ffreestanding", "--target=aarch64-linux-gnu"]] * bool(shutil.which("clang-22"))
        for compiler in compilers:
            subprocess.run([*compiler, "-std=c11", "-fsyntax-only", f"-I{include}", "-xc", "-"], input="\n".join(lines), text=True, check=True)

    def test_each_code_has_its_class(self):
        names = {code: name for code in range(1, 256) if (name := ctypes.string_at(_c.dw_rc_name(code)).decode()) != "DW_UNKNOWN"}
        classes = {kind.code: "DW_" + re.sub(r"(?<!^)([A-Z])", r"_\1", kind.__name__).upper() for kind in d.Error.__subclasses__()}
        self.assertEqual(names, classes)
        self.assertNotIn(18, names, "released programs expect the consecutive codes to end at 17")
        self.assertEqual(d.library_version(), d.__version__)


class Mistakes(Case):
    def test_values_that_c_cannot_represent_are_refused(self):
        db, batch = self.open(), d.Batch()
        batch.add("n", 2**63)
        for call in (
            lambda: db.add("n", 2**63),
            lambda: db.add("n", 1, most=2**64),
            lambda: db.write(batch),
            lambda: db.put_for("n", "1", -1),
            lambda: db.put("n", "1", timeout_ms=2**32),
            lambda: db.get("n", min_lsn=2**64),
            lambda: db.wait(-1),
            lambda: db.outcome(b"short"),
            lambda: db.feed("not a position"),
            lambda: db.policy_set("p" * 256),
            lambda: db.options_change(region="east"),
            lambda: db.options_change(retain_ms=-1),
            lambda: d.ack_regions(8),
            lambda: self.open("other", d.Server, listen=address(), early_takeover=False),
            lambda: self.open("cut\0off"),
            lambda: self.open("other", region="cut\0off"),
            lambda: self.open("other", priority=2**32),
        ):
            self.assertRaises(d.Invalid, call)
        for call in (
            lambda: db.add("n", 1.5),
            lambda: db.put("n", "1", timeout=1),
            lambda: db.put("n", None),
            lambda: db.get(1),
            lambda: db.put("n", "1", durability=True),
            lambda: self.open("other", tls=True),
            lambda: self.open("other", log=20),
            lambda: self.open("other", may_follow=asyncio.sleep),
            lambda: copy.copy(db.snapshot()),
            lambda: db.set_add("n", "abc"),
            lambda: db.get_many("abc"),
            lambda: db.link_add("l", address(), prefixes="abc"),
            lambda: db.link_add("l", address(), prefix_count=3),
        ):
            self.assertRaises(TypeError, call)
        self.assertEqual((db.status().written_lsn, os.listdir(self.root)), (0, ["db"]))
        self.assertEqual(db.add("n", -(2**63)), -(2**63))

    def test_a_bound_selects_its_consistency_level(self):
        alone = self.open(role=d.FOLLOWER, primary=address(), log=lambda *_: None)
        self.assertIsNone(alone.get("a"))
        for read in (
            lambda **how: alone.get("a", **how),
            lambda **how: alone.get_many(["a"], **how),
            lambda **how: list(alone.prefix("", **how)),
            lambda **how: alone.transaction(**how).get("a"),
            lambda **how: alone.feed(read=how),
            alone.snapshot,
        ):
            self.assertRaises(d.Stale, read, max_staleness_ms=100)
            self.assertRaises(d.Stale, read, max_staleness_ms=0)
            self.assertRaises(d.Stale, read, min_lsn=1)
            self.assertRaises(d.Invalid, read, min_lsn=1, max_staleness_ms=100)
            self.assertRaises(d.Invalid, read, min_lsn=1, consistency=d.EVENTUAL)

    def test_writes_that_would_go_nowhere_are_refused(self):
        db, bad = self.open(), d.Batch()
        with db.batch() as batch, db.transaction() as transaction:
            pass
        self.assertRaises(d.Invalid, batch.__setitem__, "late", "1")
        self.assertRaises(d.Invalid, transaction.__setitem__, "late", "1")
        bad["half"] = bad[""] = "1"
        with self.assertRaisesRegex(d.Invalid, "part of a batch"), db.transaction() as transaction:
            self.assertRaises(d.Invalid, transaction.include, bad)
        self.assertNotIn("half", db)

    def test_transact_knows_whether_the_function_has_written(self):
        db = self.open()

        def generator(transaction):
            transaction["a"] = "1"
            yield

        coroutine = asyncio.sleep(0)
        self.addCleanup(coroutine.close)
        for function in generator, lambda _: coroutine:
            self.assertRaisesRegex(TypeError, "async def", db.transact, function)
        self.assertEqual(db.transact(lambda transaction: transaction.__setitem__("b", "2") or transaction.commit()), 1)

    def test_transact_repeats_only_what_a_retry_can_cure(self):
        db, calls, payment = self.open(), [], d.Batch()
        payment.add("balance", -10, least=0)

        def pay(transaction):
            calls.append(transaction.get("price"))
            if len(calls) == 1:
                db.write(payment)  # its Conflict comes from the function, as that of a prepare would
            if len(calls) == 2:
                db["price"] = "10"
            transaction.include(payment)

        with self.assertRaises(d.Conflict) as raised:
            db.transact(pay, timeout_ms=WAIT_MS // 4)
        self.assertEqual((calls, raised.exception.reads_changed), ([None, None, b"10"], False))

    def test_acknowledgements_select_sync_mode(self):
        def commit(db, **how):
            db.transact(lambda transaction: transaction.__setitem__("a", "1"), **how)

        for db in self.open(), self.server():
            for write in (
                lambda db, **how: db.put("a", "1", **how),
                lambda db, **how: db.consumer_create("copy", **how),
                lambda db, **how: asyncio.run(db.put_async("a", "1", **how)),
                commit,
            ):
                self.assertRaises(d.NotEnoughFollowers, write, db, acks=1)
                self.assertRaises(d.NotEnoughFollowers, write, db, ack=d.DURABLE)
            self.assertEqual(dict(db), {})
            db.put("a", "1", acks=1, mode=d.ASYNC)

    def test_copies_are_independent(self):
        db, batch, start = self.open(), d.Batch(d.make_token()), bytearray(b"a")
        batch.add("a", 2)
        copies = [copy.copy(batch), copy.deepcopy(batch), pickle.loads(pickle.dumps(batch))]
        batch["b"] = "later"
        for other in copies:
            self.assertEqual((db.write(other), other.added, other.count()), (copies[0].lsn, (2,), 1))
        ranges = db.range(start), db.snapshot().range(start)
        start[:] = b"z"
        self.assertEqual([list(records) for records in ranges], [[(b"a", b"2")]] * 2)

    def test_a_missing_key_is_named(self):
        db = self.open()
        for read in db.deadline, db.describe, lambda key: db.get_into(key, bytearray(1)):
            self.assertRaisesRegex(d.NotFound, "missing", read, "missing")


class Keys(Case):
    def test_an_engine_is_a_mapping(self):
        db = self.open()
        self.assertTrue(isinstance(db, MutableMapping) and db and db != {} and db in {db})
        db.update({"b": "2", b"a": b""}, c=memoryview(b"3"))
        self.assertEqual((len(db), dict(db), db.status().written_lsn), (3, {b"a": b"", b"b": b"2", b"c": b"3"}, 1))
        self.assertEqual((list(db.values()), (b"b", b"2") in db.items(), db[bytearray(b"b")]), ([b"", b"2", b"3"], True, b"2"))
        self.assertEqual((db.setdefault("b", "9"), db.setdefault("d", "4"), db.pop("b"), db.pop("b", None)), (b"2", b"4", b"2", None))
        self.assertEqual(db.popitem(), (b"a", b""))
        db.clear()
        self.assertEqual(list(db.items()), [])
        self.assertRaises(KeyError, db.pop, "b")
        self.assertRaises(KeyError, db.popitem)
        self.assertRaises(d.Invalid, db.get, "")

    def test_reads_and_conditions(self):
        db, buffer = self.open(), bytearray(2)
        db["a"] = "one"
        self.assertEqual((db.get_many(["a", "x"]), db.get_many([]), db.get_into("a", buffer), buffer), ([b"one", None], [], 3, b"on"))
        value, point = db.get_at("a")
        batch = d.Batch()
        batch.if_present("a")
        batch.if_value("a", value)
        batch.if_unchanged("a", point)
        batch.if_absent("b")
        batch.put_until("b", "two", deadline := db.now_ms() + 3600000)
        batch.put_for("c", "three", 3600000)
        self.assertEqual((db.write(batch), db.deadline("b"), db.get_at("x")[0]), (batch.lsn, deadline, None))
        with self.assertRaises(d.Conflict) as raised:
            db.write(batch)
        self.assertEqual((raised.exception.failed_condition, raised.exception.in_doubt), (3, False))
        self.assertEqual(db.sync(), batch.lsn)
        self.assertEqual(self.open(read_only=True)["b"], b"two")

    def test_snapshots_cursors_and_transactions(self):
        db = self.open()
        db.update(a="1", b="2", c="3")
        with db.snapshot() as snapshot, db.cursor("b") as cursor:
            db["b"] = "changed"
            self.assertEqual((snapshot["b"], snapshot.lsn(), snapshot.point(), list(snapshot)), (b"2", 1, cursor.point(), [b"a", b"b", b"c"]))
            self.assertEqual([cursor.seek("a"), cursor.next(), cursor.prev(), cursor.prev()], [(b"b", b"2"), (b"c", b"3"), (b"b", b"2"), None])
            self.assertIsNone(cursor.deadline())
        self.assertEqual([key for key, _ in db.prefix("", reverse=True)], [b"c", b"b", b"a"])
        with self.assertRaises(d.Conflict), db.transaction() as transaction:
            transaction["d"] = transaction["a"]
            db["a"] = "changed"
        counter = d.Batch()
        counter.add("c", 2)
        with db.transaction() as transaction:
            transaction.include(counter)
        self.assertEqual((db.get("d"), db["c"], transaction.lsn), (None, b"5", 4))

    def test_hashes_and_sets(self):
        db, token = self.open(), d.make_token()
        self.assertEqual([db.hash_put("h", {"a": "1", b"\0": "", "c": "3"}, token) for _ in range(2)], [3, 3])
        self.assertEqual((db.hash_delete("h", ["c", "x"]), db.hash_get("h", "a"), db.hash_get("h", "c")), (1, b"1", None))
        self.assertEqual((db.set_add("s", {"x", "y"}), db.set_remove("s", ["y"]), db.set_members("s")), (2, 1, {b"x"}))
        self.assertEqual((db.set_contains("s", "x"), db.set_contains("s", "y"), db.describe("h").count), (True, False, 2))
        self.assertEqual(db.hash_items("h"), {b"a": b"1", b"\0": b""})
        self.assertRaises(d.WrongType, db.hash_items, "s")
        self.assertRaises(d.WrongType, db.get_many, ["s"])
        with db.snapshot() as snapshot, db.cursor() as cursor:
            self.assertEqual((snapshot.hash_get("h", "a"), snapshot.hash_get("h", "x"), len(snapshot.hash_items("h", 1))), (b"1", None, 1))
            cursor.show_collections()
            self.assertEqual((cursor.last(), cursor.type()), ((b"s", b""), d.TYPE_SET))

    def test_the_change_feed(self):
        db = self.open()
        db.consumer_create("copy")
        db["user:1"] = db["other"] = "Anna"
        with db.feed(consumer="copy", prefix="user:") as feed:
            change, commit = feed.next(), feed.next()
            self.assertEqual((change.kind, change.key, change.value, change.operation), (d.CHANGE_STRING, b"user:1", b"Anna", "set"))
            self.assertEqual((commit.kind, commit.position), (d.CHANGE_COMMIT, feed.position()))
            self.assertRaises(d.NotFound, feed.dropped)
        db.consumer_ack("copy", commit.position)
        self.assertEqual([(c.name, c.position) for c in db.consumer_list()], [("copy", commit.position)])
        db.consumer_remove("copy")
        self.assertEqual(db.feed(commit.position).next().key, b"other")
        self.assertIsNone(db.feed().next(wait_ms=0))
        self.assertEqual([c.key for c in db.feed(flags=d.FEED_SNAPSHOT_ONLY) if c.kind == d.CHANGE_STRING], [b"other", b"user:1"])
        db.consumer_create("copy")
        self.assertEqual(db.feed(consumer="copy").next(wait_ms=0).kind, d.CHANGE_SKIPPED)

    def test_asyncio_writes(self):
        db = self.open()

        async def count(most):
            batch = d.Batch()
            batch.add("n", most=most)
            await db.write_async(batch)
            return batch.added[0]

        async def run():
            self.assertEqual(sorted(await asyncio.gather(*(count(50) for _ in range(50)))), list(range(1, 51)))
            with self.assertRaises(d.Conflict) as raised:
                await count(50)
            self.assertEqual(raised.exception.added, (50,))
            with self.assertRaises(d.NotEnoughFollowers):
                await db.put_async("a", "1", mode=d.SYNC)
            cancelled = asyncio.ensure_future(db.put_async("a", "1"))
            await asyncio.sleep(0)
            cancelled.cancel()
            await db.delete_async("n")
            with db.transaction() as transaction:
                transaction["b"] = transaction["a"]
                await transaction.commit_async()
            await db.write_async(d.Batch())
            asyncio.ensure_future(db.put_async("after the loop", "1"))
            await asyncio.sleep(0)

        asyncio.run(run())
        db.drain(WAIT_MS)
        self.assertEqual(dict(db), {b"a": b"1", b"b": b"1", b"after the loop": b"1"})

    def test_asyncio_writes_stay_in_order_while_the_queue_is_full(self):
        db, accepted = self.open(ack_timeout_ms=WAIT_MS), []
        real = _c.dw_write_try
        self.addCleanup(setattr, _c, "dw_write_try", real)
        room = 0  # how full the real queue is depends on timing

        def write_try(*arguments):
            if len(accepted) >= room:
                return d.WOULD_BLOCK
            accepted.append(None)
            return real(*arguments)

        async def start(value, **how):
            task = asyncio.ensure_future(db.put_async("a", value, **how))
            await asyncio.sleep(0)
            return task

        async def run():
            nonlocal room
            first, cancelled = await start("first"), await start("cancelled")
            cancelled.cancel()
            with self.assertRaises(d.Timeout) as raised:
                await db.put_async("a", "timed out", timeout_ms=1)
            room = 2
            await db.put_async("a", "last")
            self.assertEqual((await first, db["a"], raised.exception.in_doubt), (1, b"last", False))
            closed = await start("closed")
            db.close()
            with self.assertRaises(d.Closed):
                await closed

        _c.dw_write_try = write_try
        asyncio.run(run())


class Clusters(Case):
    def pair(self, **options):
        one, two = address(), address()
        options = {"mode": d.SYNC, "auto_rejoin": True, "peer_timeout_ms": WAIT_MS, "ack_timeout_ms": WAIT_MS, "log": lambda *_: None, **options}
        first = self.open("first", node_id=1, listen=one, peers=two, **options)
        second = self.open("second", node_id=2, listen=two, peers=one, role=d.FOLLOWER, primary=one, **options)
        await_("a follower", lambda: [f.state for f in first.status().followers] == [d.PEER_STREAMING] and not first.uncounted_followers())
        return first, second

    def test_roles_status_and_members(self):
        events = queue.Queue()
        first, second = self.pair(on_role_change=events.put)
        lsn = first.put("a", "1")
        second.wait(lsn)
        self.assertEqual((first.problems(), first.settings_differ(), first.primary().is_self), ((0, ""), "", 1))
        await_("readiness", lambda: first.failover_ready()[0])
        first.member_set("2", "priority", "7", timeout_ms=WAIT_MS)
        first.cluster_set("acks", "1", timeout_ms=WAIT_MS)
        self.assertEqual({m.node_id: m.priority for m in first.member_list().member}, {1: 100, 2: 7})
        self.assertEqual(first.regions().protection, d.PROTECTION_OFF)
        self.assertRaises(d.NotFound, first.member_remove, "9")
        self.assertRaises(d.Invalid, first.member_add, "no port")
        self.assertRaises(d.NotFound, first.forget, 9)
        self.assertRaises(d.Invalid, second.hold_at, d.HOLD_HERE)
        first.upgrade_finish()
        second.promote(handover=True, timeout_ms=WAIT_MS)
        await_("the event", lambda: (event := events.get(timeout=PATIENCE_S)).kind == d.ROLE_COMPLETED and event.node_id == 2)
        self.assertEqual(dataclasses.asdict(second.status())["last_failover"]["cause"], d.FAILOVER_SWITCHOVER)
        self.assertRaises(d.Invalid, second.follow, "no port")
        self.assertRaises(d.Invalid, second.rejoin, "no port")
        second.options_change(priority=3, ack_timeout_ms=30000)
        second.stop()
        self.assertRaises(d.Closed, second.put, "a", "2")

    def test_a_follower_joins_is_held_and_leaves(self):
        one, two, quiet = address(), address(), {"log": lambda *_: None, "peer_timeout_ms": WAIT_MS}
        primary = self.open("primary", node_id=1, listen=one, **quiet)
        follower = self.open("follower", node_id=2, listen=two, role=d.FOLLOWER, apply_delay_ms=3600000, **quiet)
        lsn, _ = primary.put("a", "1"), primary.put("a", "2")
        follower.follow(one)
        follower.hold_at(d.HOLD_LSN, lsn, at_once=True)
        await_("the hold", lambda: follower.status().hold_reached)
        self.assertEqual(follower["a"], b"1")
        follower.follow(None)
        await_("the disconnection", lambda: [f.state for f in primary.status().followers] == [d.PEER_DISCONNECTED])
        primary.forget(2)
        await_("an empty list", lambda: not primary.status().followers)

    def test_a_coordinator_tells_the_program_who_is_primary(self):
        with Processes("python") as processes:
            seen = queue.Queue()
            coordinator = {"url": Etcd(processes).start().url, "cluster_name": "shop", "app_address": "app", "on_primary": seen.put}
            with self.open(node_id=1, listen=address(), peers=address(), coordinator=coordinator, log=lambda *_: None) as db:
                await_("the callback", lambda: seen.get(timeout=PATIENCE_S).is_self)
                self.assertEqual(db.primary().app_address, "app")

    def test_a_server_has_ports_settings_and_metrics(self):
        db = self.open(kind=d.Server, resp=f"{HOST}:0", http=f"{HOST}:0", listen=address(), flags=["--name", "n1"], log=lambda *_: None)
        await_("the HTTP server", lambda: http_ok(db.ports()[1], "/healthz"))
        db.setting_change("ack-timeout", "20s")
        db.reload()
        self.assertEqual((db.setting("ack-timeout"), db.setting("name"), db.setting("archive")), ("20s", "n1", None))
        self.assertEqual(db._ack_timeout_ms(), 20000)
        self.assertIn("dabbawal_applied_lsn", db.metrics())
        with d.Remote(f"{HOST}:{db.ports()[0]}", timeout_ms=WAIT_MS) as remote:
            self.assertEqual((remote.call("INCRBY", "n", 5), remote.call("GET", "x"), db["n"]), (b"5", None, b"5"))
        self.assertRaisesRegex(d.Invalid, "no-such", self.open, "other", d.Server, no_such=1)

    def time_out_blocked_call(self, port):
        """Returns the exception. The call runs in a new process, because only that can get a controlled clock."""
        import clock  # it needs the daemons, which the test of the wheel does without
        program = f"""if True:
            import dabbawal, pickle, sys
            with dabbawal.Remote("{HOST}:{port}", timeout_ms={WAIT_MS}) as remote:
                try:
                    remote.call("BLPOP", "empty", 0)
                except dabbawal.Timeout as error:
                    pickle.dump(error, sys.stdout.buffer)"""
        with contextlib.chdir(self.root), clock.controlled(), Client(port) as client, \
                subprocess.Popen([sys.executable, "-c", program], stdout=subprocess.PIPE) as caller:
            await_("the call to block", lambda: "blocked_clients:1" in client.call("INFO", "clients"))
            clock.skip(WAIT_MS / 1000)
            return pickle.load(caller.stdout)

    def test_changes_without_an_lsn_say_whether_they_are_in_doubt(self):
        db = self.server()
        unanswered = self.time_out_blocked_call(db.ports()[0])
        self.assertIsInstance(unanswered, d.Timeout)
        with d.Remote(f"{HOST}:{db.ports()[0]}", timeout_ms=WAIT_MS) as remote:
            db.stop()
            with self.assertRaises(d.Closed) as stopped:
                db.policy_set("a", priority=d.POLICY_CRITICAL)
            with self.assertRaises(d.Invalid) as refused:
                remote.call("MULTI")
        errors = [unanswered, *(pickle.loads(pickle.dumps(raised.exception)) for raised in (stopped, refused))]
        self.assertEqual([error.in_doubt for error in errors], [True, True, False])

    def test_backup_restore_and_encryption(self):
        key, url = os.urandom(32).hex(), f"file://{self.root}/archive"
        db = self.open(master_key=lambda: key)
        db["a"] = "1"
        db.keys_change(d.KEYS_ROTATE_DATA)
        self.assertEqual(sorted(k.current for k in db.keys_list()[1])[-2:], [0, 1])
        self.assertRaises(ZeroDivisionError, db.backup, url, lambda *_: 1 / 0)
        backup = db.backup(url)
        self.assertRaises(d.BadKey, d.restore, url, f"{self.root}/without")
        with open(os.open(f"{self.root}/key", os.O_CREAT | os.O_WRONLY, 0o600), "w") as file:
            file.write(key)
        master_key = {"file": f"{self.root}/key"}
        self.assertEqual(d.restore(url, f"{self.root}/copy", master_key=master_key, log=lambda *_: None).lsn, backup.lsn)
        copy = self.open("copy", master_key=master_key)
        copy.go_on()
        self.assertEqual(copy.history_get().gap, d.GAP_RESTORE)
        self.assertRaises(d.Locked, d.declare_copy_dir, f"{self.root}/copy")
        copy.declare_copy()
        self.assertEqual(copy.history_get().gap, d.GAP_COPY)
        self.assertEqual(self.open("copy", master_key=master_key, read_only=True)["a"], b"1")

    def test_a_shard_says_where_a_key_belongs(self):
        first, second = address(), address()
        with (d.Server(f"{self.root}/a", listen=address(), resp=first) as a,
              d.Server(f"{self.root}/b", listen=address(), resp=second) as b,
              Client(int(first.rpartition(":")[2])) as to_a, Client(int(second.rpartition(":")[2])) as to_b):
            self.assertEqual((d.key_slot("{foo}bar"), d.key_slot(b""), b.shard_list()), (12182, 0, []))
            self.assertRaises(d.NotFound, b.shard_status_get)
            to_a.call("DW.SHARD", "INIT", "a", first)
            to_b.call("DW.SHARD", "JOIN", "b", second, to_a.send(("DW.SHARD", "MAP")).reply(binary=True))
            self.assertRaises(d.WrongShard, b.put, "foo", "v")
            self.assertEqual(b.slot_get(12182), d.records.Slot(d.SLOT_ELSEWHERE, "a", first))
            self.assertEqual((a.slot_get(12182).state, a.shard_status_get().served_slots), (d.SLOT_SERVED, d.SLOTS))
            self.assertEqual([(s.name, s.own, s.slots) for s in b.shard_list()], [("a", 0, d.SLOTS), ("b", 1, 0)])
        self.assertEqual(self.open("a", read_only=True).shard_status_get().name, "a")

    def test_policies_residency_and_erasure(self):
        db = self.open(region="in", listen=address())
        names = [b"p\0%02d" % i for i in range(10)]
        for name in names:
            db.policy_set(name, priority=d.POLICY_CRITICAL)
        db.policy_remove(names.pop())
        db.overload_target_set(1000)
        self.assertEqual([(p.name, p.priority) for p in db.policy_list()], [(name, d.POLICY_CRITICAL) for name in names])
        db.residency_set("file:///archive", "in", d.RESIDENCY_ARCHIVE)
        self.assertEqual([(r.name, r.regions) for r in db.residency_list()], [(b"file:///archive", "in")])
        self.assertIn(d.COPY_NODE, [place.kind for place in db.residency_copies()])
        db.residency_remove("file:///archive", d.RESIDENCY_ARCHIVE)
        self.assertRaises(d.NotFound, db.residency_forget, "nobody")
        db.update({"user:1": "Anna", "user:2": "Ravi"})
        erasure = db.erase("user:", prefix=True)
        self.assertEqual((erasure.keys, len(db), db.erasure_get(erasure.id).id, db.erasure_list()[0].id), (2, 0, erasure.id, erasure.id))
        self.assertEqual(db.erasure_unpurged_nodes(erasure.id), [])
        self.assertEqual(db.erasure_kept_keys(erasure.id), 0)

    def test_links_conflicts_and_resolvers(self):
        east, west = (self.server(n) for n in "ew")
        east.merge_set_resolver(lambda conflict: b"+".join(sorted(version.value for version in conflict.versions)))
        for db, name in (east, "east"), (west, "west"):
            db.merge_set_name(name)
            db.merge_set_rule("k:script", "script:east")
            db.merge_set_rule("k:stock", "bounded")
            db.update({"k:script": name, "k:plain": name})
        for db, other in (east, west), (west, east):
            db.link_add("other", f"{HOST}:{other.ports()[0]}", prefixes=["k:"], priority=d.LINK_HIGH)
        await_("the resolver", lambda: west["k:script"] == b"east+west")
        conflict = await_("the conflict", lambda: [c for c in east.conflicts_list() if c.key == b"k:plain"])[0]
        self.assertEqual(east.conflict_get(conflict.id), conflict)
        east.conflict_restore(conflict.id)
        self.assertEqual((east["k:plain"], east.merge_status().name), (conflict.value, "east"))
        self.assertEqual([(r.prefix, r.rule) for r in east.merge_rules()], [(b"k:script", "script:east"), (b"k:stock", "bounded")])
        east.add("k:stock", 5)
        self.assertEqual(east.merge_shares("k:stock")[0].cluster, "east")
        east.link_pause("other")
        await_("the pause", lambda: d.link_state_name(east.link_list()[0].state) == "paused")
        self.assertEqual([(link.prefixes, d.link_priority_name(link.priority)) for link in east.link_list()], [([b"k:"], "high")])
        east.link_resume("other")
        east.link_remove("other")
        east.merge_set_resolver(None)
        self.assertRaises(d.NotFound, east.merge_forget, "north", force=True)
        self.assertRaises(d.NotFound, east.merge_replace, "north", east.merge_status().incarnation)
        self.assertRaises(d.NotFound, east.merge_stop_waiting, "north")
        east.merge_confirm_starts(True)
        self.assertEqual(east.merge_status().confirms_starts, 1)
        self.assertRaises(d.NotFound, east.merge_relink, "")
        east.merge_unlink("", force=True)
        self.assertEqual(east.merge_status().unlinked_prefixes, 1)

    def test_a_prepared_transaction(self):
        db = self.open()
        first, second = db.prepared_make_id(), d.make_token()
        decider = db.status().cluster_id.hex()
        for txn_id in first, second:
            with db.transaction() as transaction:
                transaction[txn_id] = "1"
                transaction.prepare(txn_id, accept_risk=True, decider=decider, participant=0, participants=2)
        self.assertEqual(({p.id for p in db.prepared_list()}, [lock.key for lock in db.prepared_locks(first)]), ({first, second}, [first]))
        db.prepared_commit(first, accept_risk=True)
        db.prepared_abort(second, accept_risk=True)
        self.assertEqual((list(db), d.txn_state_name(db.prepared_get(first).state)), ([first], "committed"))
        self.assertEqual(db.prepared_decision(second, decider, accept_risk=True), d.TXN_ABORTED)
        self.assertEqual(db.prepared_confirm(first, decider, 1, accept_risk=True), d.TXN_COMMITTED)
        db.prepared_forget(first, force=True)

    def test_a_commit_across_clusters(self):
        here, there = self.open(), self.server()
        with d.Remote(f"{HOST}:{there.ports()[0]}", timeout_ms=WAIT_MS) as remote:
            remote.queue("SET", "discarded", 1)
            remote.discard()
            with here.transaction() as transaction:
                transaction["n"] = "-5"
                remote.queue("INCRBY", "n", 5)
                self.assertEqual(len(d.commit_across([remote, transaction], accept_risk=True, timeout_ms=WAIT_MS)), 16)
            with self.assertRaises(d.Conflict) as raised, here.transaction() as transaction:
                transaction["m"] = transaction["n"]
                here["n"] = "-5"
                remote.queue("INCRBY", "n", 5)
                d.commit_across([remote, transaction], accept_risk=True, timeout_ms=WAIT_MS)
        self.assertEqual((raised.exception.state, raised.exception.in_doubt, len(raised.exception.id)), (d.TXN_ABORTED, False, 16))
        d.recover_across([here, there])
        self.assertEqual((dict(here), dict(there)), ({b"n": b"-5"}, {b"n": b"5"}))

    def test_a_call_that_waits_lets_other_threads_run(self):
        first, second = self.pair()
        lsn, seen = first.put("a", "old"), []
        reader = threading.Thread(target=lambda: seen.append(second.get("a", min_lsn=lsn + 20, wait_ms=WAIT_MS)))
        reader.start()
        for _ in range(20):
            first["a"] = "new"
        reader.join()
        self.assertEqual(seen, [b"new"])


main()
