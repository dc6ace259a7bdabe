"""Tests the operations on collections and expiry times against what Redis clients see, and the calls for many keys."""

import os
import random

from support import HOST, WAIT_MS, Case, main
from support import dabbawal as d

from nodes import Client  # isort: skip
from processes import await_  # isort: skip

HOUR_MS = 3_600_000


def pairs(flat):
    return list(zip(flat[::2], flat[1::2], strict=True))


def parse_id(text):
    return d.StreamId(*map(int, text.split(b"-")))


class Served(Case):
    def setUp(self):
        super().setUp()
        self.db = self.server(notify_keyspace_events="KA", durability=d.OS)
        self.client = self.connect()

    def connect(self):
        return self.enterContext(Client(self.db.ports()[0]))

    def redis(self, *words):
        self.client.send(words)
        return self.client.reply(binary=True)


class SameAsRedisCommands(Served):
    """Each random operation on a key must have the result of the Redis command on the key's twin."""

    def cases(self, rng):
        redis, n = self.redis, rng.choice([1, 2, 3, 3, 90])
        some = [b"m%d" % rng.randrange(150) + b"\0" * rng.choice([0, 0, 0, 300]) for _ in range(n)]
        one, flag, limit = some[0], rng.random() < 0.5, rng.choice([1, 2, 50])
        start, stop = rng.randint(-9, 9), rng.choice([None, rng.randint(-9, 40)])
        fields, scores = {name: b"%d" % rng.randrange(9) for name in some}, {name: rng.randint(-5, 5) / 2 for name in some}
        low, high = rng.randint(-6, 2) / 2, rng.randint(-2, 6) / 2
        flat = [word for pair in fields.items() for word in pair]
        self.last_id += 1
        new_id, ids = d.StreamId(self.last_id, 0), [d.StreamId(self.last_id - rng.randrange(200) % self.last_id, 0) for _ in range(20)]
        id_texts = [id.ms for id in ids]

        def scored(reply):
            return [(member, float(score)) for member, score in pairs(reply)]

        def entries(reply):
            return [(parse_id(id), dict(pairs(fields))) for id, fields in reply]

        def plain(found):
            return [(entry.id, entry.fields) for entry in found]

        def trim():
            whole = redis("LRANGE", "l2", 0, -1)
            kept = range(len(whole))[start:stop]
            redis("LTRIM", "l2", *((kept[0], kept[-1]) if kept else (1, 0)))
            return len(whole) - len(kept)

        def by_score():
            return scored(redis("ZRANGEBYSCORE", "z2", low, high, "WITHSCORES"))[:: -1 if flag else 1][start:stop]

        def read_group():
            return entries((redis("XREADGROUP", "GROUP", "g", flag * "c" + "c", "COUNT", limit, "STREAMS", "x2", ">") or [[0, []]])[0][1])

        return [
            (lambda t: t.hash_put("h", fields), lambda: redis("HSET", "h2", *flat)),
            (lambda t: t.hash_delete("h", some), lambda: redis("HDEL", "h2", *some)),
            (lambda t: t.hash_get("h", one), lambda: redis("HGET", "h2", one)),
            (lambda t: t.hash_items("h"), lambda: dict(pairs(redis("HGETALL", "h2")))),
            (lambda t: t.set_add("s", some), lambda: redis("SADD", "s2", *some)),
            (lambda t: t.set_remove("s", some), lambda: redis("SREM", "s2", *some)),
            (lambda t: t.set_contains("s", one), lambda: redis("SISMEMBER", "s2", one)),
            (lambda t: t.set_members("s"), lambda: set(redis("SMEMBERS", "s2"))),
            (lambda t: t.list_push("l", some, head=flag), lambda: redis("LPUSH" if flag else "RPUSH", "l2", *some)),
            (lambda t: t.list_pop("l", limit, tail=flag), lambda: redis("RPOP" if flag else "LPOP", "l2", limit) or []),
            (lambda t: t.list_remove("l", some[:9]), lambda: sum(redis("LREM", "l2", 1, value) for value in some[:9])),
            (lambda t: t.list_trim("l", start, stop), trim),
            (lambda t: t.list_range("l", start, stop), lambda: redis("LRANGE", "l2", 0, -1)[start:stop]),
            (lambda t: t.length("l", d.TYPE_LIST), lambda: redis("LLEN", "l2")),
            (lambda t: t.zset_add("z", scores), lambda: redis("ZADD", "z2", *[word for m, s in scores.items() for word in (s, m)])),
            (lambda t: t.zset_remove("z", some), lambda: redis("ZREM", "z2", *some)),
            (lambda t: t.zset_pop("z", limit, reverse=flag), lambda: scored(redis("ZPOPMAX" if flag else "ZPOPMIN", "z2", limit))),
            (lambda t: t.zset_score("z", one), lambda: (score := redis("ZSCORE", "z2", one)) and float(score)),
            (lambda t: t.zset_range("z", start, stop, least=low, most=high, reverse=flag), by_score),
            *[(lambda t: t.stream_add("x", fields, id=new_id), lambda: parse_id(redis("XADD", "x2", new_id.ms, *flat)))] * 4,
            (lambda t: t.stream_delete("x", ids), lambda: redis("XDEL", "x2", *id_texts)),
            (lambda t: t.stream_trim("x", 5 * limit), lambda: redis("XTRIM", "x2", "MAXLEN", 5 * limit)),
            (lambda t: plain(t.stream_range("x", ids[0], limit)), lambda: entries(redis("XRANGE", "x2", ids[0].ms + 1, "+", "COUNT", limit))),
            (lambda t: plain(t.stream_range("x", None, limit, reverse=True)), lambda: entries(redis("XREVRANGE", "x2", "+", "-", "COUNT", limit))),
            (lambda t: plain(t.group_read("x", "g", flag * "c" + "c", limit)), read_group),
            (lambda t: plain(t.group_claim("x", "g", "c", 0, 999)), lambda: entries(redis("XAUTOCLAIM", "x2", "g", "c", 0, 0, "COUNT", 999)[1])),
            (lambda t: t.group_ack("x", "g", ids), lambda: redis("XACK", "x2", "g", *id_texts)),
            (lambda t: t.expire_after("l", HOUR_MS), lambda: redis("PEXPIRE", "l2", HOUR_MS)),
            (lambda t: t.expire_at("z", 1), lambda: redis("PEXPIREAT", "z2", 1)),
        ]

    def stored(self, twin):
        commands = ["HLEN h{}", "SCARD s{}", "LRANGE l{} 0 -1", "ZRANGE z{} 0 -1 WITHSCORES", "XRANGE x{} - +", "XINFO GROUPS x{}", "XPENDING x{} g"]
        return [self.redis(*command.format(twin).split()) for command in commands], self.redis("TTL", f"l{twin}") > 0

    def test_alone_and_in_transactions(self):
        rng, self.last_id = random.Random(62), 0
        assert self.db.group_create("x", "g") and not self.db.group_create("x", "g")
        self.redis("XGROUP", "CREATE", "x2", "g", 0, "MKSTREAM")
        for turn in range(40):
            with self.db.transaction() as transaction:
                for _ in range(40):
                    ours, theirs = rng.choice(self.cases(rng))
                    self.assertEqual(ours(transaction if turn % 2 else self.db), theirs(), f"line {ours.__code__.co_firstlineno}")
            self.assertEqual(self.stored(""), self.stored("2"))


class OtherClients(Served):
    def test_writes_serve_blocked_clients(self):
        commands = ["BLPOP l 0", "BZPOPMIN z 0", "XREAD BLOCK 0 STREAMS x 0"]
        waiting = [self.connect() for _ in commands]
        for client, command in zip(waiting, commands, strict=True):
            client.send(command.split())
        await_("blocked clients", lambda: "blocked_clients:3" in self.client.call("INFO", "clients"))
        self.db.list_push("l", ["job"])
        self.db.transact(lambda t: (t.zset_add("z", {"m": 2}), t.stream_add("x", {"f": "v"}, id=d.StreamId(5, 0))))
        self.assertEqual([client.reply() for client in waiting], [["l", "job"], ["z", "m", "2"], [["x", [["5-0", ["f", "v"]]]]]])

    def test_writes_have_keyspace_events_and_changes(self):
        self.client.call("SUBSCRIBE", "__keyspace@0__:l")
        expected = ["rpush", "lpush", "expire", "persist", "rpop"]
        with self.db.feed() as feed:
            self.db.list_push("l", ["a"])
            self.db.transact(lambda t: (t.list_push("l", ["b"], head=True), t.expire_after("l", HOUR_MS)))
            self.db.persist("l")
            self.db.list_pop("l", tail=True)
            self.assertEqual([self.client.reply()[2] for _ in expected], expected)
            changes = (change.operation for change in iter(lambda: feed.next(WAIT_MS), None) if change.kind == d.CHANGE_COLLECTION)
            self.assertEqual([next(changes) for _ in expected], expected)

    def test_a_stream_entry_keeps_repeated_fields(self):
        self.redis("XADD", "x", "*", "a", "1", "a", "2")
        (entry,) = self.db.stream_range("x")
        self.assertEqual((entry.pairs, entry.fields), ([(b"a", b"1"), (b"a", b"2")], {b"a": b"2"}))

    def test_strings_keep_their_value_when_their_ttl_changes(self):
        db, long = self.db, os.urandom(100000)
        self.assertFalse(db.expire_after("missing", 1) or db.persist("missing"))
        db.update({"short": "1", "split": long[:-1]})
        self.redis("APPEND", "split", long[-1:])
        for key, value in ("short", b"1"), ("split", long):
            deadline = db.now_ms() + HOUR_MS
            self.assertTrue(db.expire_at(key, deadline))
            self.assertEqual((db[key], self.redis("PEXPIRETIME", key)), (value, deadline))
            self.assertTrue(db.transact(lambda t, key=key: t.persist(key)))
            self.assertEqual((db[key], db.deadline(key)), (value, None))
            self.assertTrue(db.expire_at(key, 1) and key not in db)

    def test_a_ttl_change_keeps_the_reservations_of_a_counter(self):
        db, reservation = self.db, d.make_token()
        db["stock"] = "5"
        db.reserve(reservation, "stock", 2, HOUR_MS)
        assert db.expire_after("stock", HOUR_MS) and db.persist("stock")
        db.cancel(reservation)
        self.assertEqual(db["stock"], b"5")


class Transactions(Case):
    def test_a_change_of_any_element_is_a_conflict(self):
        db = self.open()
        db.hash_put("h", {str(n): "v" for n in range(200)})
        for use in lambda t: t.hash_get("h", "1"), lambda t: t.hash_put("h", {"1": "w"}):
            transaction = db.transaction()
            use(transaction)
            transaction["plain"] = "1"
            transaction.list_push("l", ["a"])
            db.hash_put("h", {"2": "other"})
            with self.assertRaises(d.Conflict) as caught:
                transaction.commit()
            self.assertTrue(caught.exception.reads_changed)
        self.assertEqual((db.hash_get("h", "1"), "plain" in db, "l" in db), (b"v", False, False))

    def test_a_key_that_expires_before_the_commit_is_a_conflict(self):
        db = self.open()
        for life_ms in 50, 500, 5000:  # a busy machine may need longer to reach persist
            transaction, expiring, deadline = db.transaction(), d.Batch(), db.now_ms() + life_ms
            expiring.put_until("k", "v", deadline)
            transaction.include(expiring)
            if transaction.persist("k"):
                break
        await_("the expiry time", lambda: db.now_ms() > deadline)
        self.assertRaises(d.Conflict, transaction.commit)
        self.assertNotIn("k", db)

    def test_operations_see_increments_and_expired_puts_as_separate_commits_do(self):
        db, rng = self.open(durability=d.OS), random.Random(3)
        writes = [("add",), ("put_until", "7", 5), ("put_until", "8", db.now_ms() + HOUR_MS), ("put_for", "9", HOUR_MS), ("__delitem__",)]
        operations = [("expire_after", HOUR_MS), ("persist",), ("expire_at", 1)]

        def run(key, steps, target, write):
            results = []
            for name, *arguments in steps:
                batch = d.Batch()
                if (name, *arguments) in operations:
                    results.append(getattr(target, name)(key, *arguments))
                else:
                    getattr(batch, name)(key, *arguments)
                    write(batch)
            return results

        for n in range(200):
            steps = rng.choices(writes + operations, k=rng.randint(2, 6))
            with db.transaction() as transaction:
                results = run(f"a{n}", steps, transaction, transaction.include)
            self.assertEqual(results, run(f"b{n}", steps, db, db.write), steps)
            ours, theirs = (key in db and (db[key], bool(db.deadline(key))) for key in (f"a{n}", f"b{n}"))
            self.assertEqual(ours, theirs, steps)

    def test_a_transaction_that_takes_elements_cannot_have_a_token(self):
        db = self.open()
        db.transact(lambda t: (t.list_push("l", ["a"]), t.zset_add("z", {"m": 1}), t.group_create("x", "g"), t.stream_add("x", {"a": "1"})))
        before = db.status().written_lsn
        for name, *arguments in ("list_pop", "l"), ("zset_pop", "z"), ("group_read", "x", "g", "c"), ("group_claim", "x", "g", "c", 0):
            transaction = db.transaction()
            transaction.set_add("s", ["a"])
            getattr(transaction, name)(*arguments)
            transaction.include(d.Batch(d.make_token()))
            self.assertRaisesRegex(d.Invalid, "token", transaction.commit)
        self.assertEqual(db.status().written_lsn, before)
        token = d.make_token()
        for _ in range(2):
            db.transact(lambda t: (t.include(d.Batch(token)), t.list_push("l", ["b"])))
        self.assertEqual(db.list_range("l"), [b"a", b"b"])

    def test_puts_deletes_counters_and_operations_keep_their_order(self):
        db, counter = self.open(), d.Batch()
        db.update({"was string": "1", "n": "1"})
        db.set_add("emptied", ["a"])
        counter.add("n")
        with db.transaction() as t:
            self.assertRaises(d.WrongType, t.list_push, "was string", ["a"])
            del t["was string"]
            t.list_push("was string", ["a"])
            self.assertRaises(d.WrongType, t.get, "was string")
            self.assertRaises(d.WrongType, t.set_add, "was string", ["a"])
            t.hash_put("replaced", {"a": "1"})
            t["replaced"] = "text"
            self.assertRaises(d.WrongType, t.hash_items, "replaced")
            t.expire_after("replaced", HOUR_MS)
            t.set_add("deleted", ["a"])
            del t["deleted"]
            t.zset_add("deleted", {"b": 1})
            t.set_remove("emptied", ["a"])
            self.assertEqual((t.get("emptied"), t["replaced"]), (None, b"text"))
            t.include(counter)
            t.expire_after("n", HOUR_MS)
            self.assertRaises(d.NotFound, t.group_read, "x", "g", "c")
            ids = [t.stream_add("x", {"n": str(n)}) for n in range(3)]
            self.assertRaises(d.Invalid, t.stream_add, "x", {"a": "1"}, id=d.StreamId(1, 1))
        self.assertEqual((dict(db), db.list_range("was string"), db.zset_range("deleted")), ({b"n": b"2", b"replaced": b"text"}, [b"a"], [(b"b", 1)]))
        self.assertEqual([entry.id for entry in db.stream_range("x")], ids)
        self.assertTrue(db.deadline("replaced") and db.deadline("n") and "emptied" not in db)

    def test_large_changes_run_on_a_worker(self):
        db, values = self.open(), [b"%d" % n for n in range(20000)]
        db.transact(lambda t: (t.list_push("l", values), t.__setitem__("plain", "1")))
        self.assertTrue(db.list_range("l") == values)
        self.assertTrue(db.transact(lambda t: t.list_pop("l", 19999)) == values[:-1])
        self.assertEqual((db.list_range("l"), db["plain"]), (values[-1:], b"1"))

    def test_a_transaction_can_move_more_than_a_commit_holds(self):
        db = self.open(durability=d.OS)
        db.list_push("l", [bytes(1 << 20)] * 66 + [b"middle"])
        db.list_push("l", [bytes(1 << 20)] * 66)
        with db.transaction() as transaction:
            self.assertEqual(transaction.list_remove("l", [b"middle"]), 1)
        self.assertEqual(db.length("l", d.TYPE_LIST), 132)

    def test_two_phase_commit(self):
        one, two = self.open("one"), self.open("two")
        one.list_push("l", ["job"])
        source, target = one.transaction(), two.transaction()
        target.stream_add("x", {"job": source.list_pop("l")[0]})
        target.set_add("s", map(str, range(100)))
        d.commit_across([source, target], accept_risk=True)
        self.assertEqual(("l" in one, two.stream_range("x")[0].fields, two.length("s", d.TYPE_SET)), (False, {b"job": b"job"}, 100))

    def test_linked_prefixes_merge_or_refuse(self):
        db, west = self.server("east"), self.server("west")
        for node, name in (db, "east"), (west, "west"):
            node.merge_set_name(name)
            node.merge_set_rule("h", "hash")
            node.merge_set_rule("z", "zset")
        west.link_add("east", f"{HOST}:{db.ports()[0]}", prefixes=["h", "z", "k"])
        db["k"] = "v"
        await_("the link", lambda: "k" in west)
        db.transact(lambda t: (t.hash_put("h", {"a": "1"}), t.hash_put("h", {"b": "2"}), t.zset_add("z", {"m": 1}), t.expire_after("k", HOUR_MS)))
        await_("the transaction", lambda: west.deadline("k"))
        await_("its elements", lambda: (west.hash_items("h"), west.zset_score("z", "m")) == ({b"a": b"1", b"b": b"2"}, 1))
        before = db.status().written_lsn
        db.transact(lambda t: t.zset_add("z", {"m": 1}))
        self.assertGreater(db.status().written_lsn, before, "an unchanged score must still win over a concurrent change")
        for write in lambda t: t.list_push("kl", ["a"]), lambda t: t.stream_add("hx", {"a": "1"}):
            self.assertRaisesRegex(d.Error, "linked", write, db)
            self.assertRaisesRegex(d.Error, "linked", db.transact, write)
        self.assertFalse("kl" in db or "hx" in db)


class Alone(Case):
    def test_a_retry_with_a_token_returns_the_first_result(self):
        db, push, add = self.open(), d.make_token(), d.make_token()
        results = [(db.list_push("l", ["a", "b"], push), db.stream_add("x", {"a": "1"}, add)) for _ in range(2)]
        self.assertEqual((results[0], db.length("l", d.TYPE_LIST), db.length("x", d.TYPE_STREAM)), (results[1], 2, 1))

    def test_snapshots_take_any_slice_and_any_name(self):
        db, fields = self.open(), {b"a": b"1", b"b": b"2"}
        db.hash_put("h", fields)
        db.set_add("s", fields)
        with db.snapshot() as snapshot:
            for start, stop in (None, 1), (None, None), (0, 2**70), (-(2**70), -1), (2**70, None), (0, 0):
                self.assertEqual(list(snapshot.hash_items("h", start, stop)), list(snapshot.hash_items("h"))[start:stop])
                self.assertEqual(len(snapshot.set_members("s", start, stop)), len("ab"[start:stop]))
            self.assertIsNone(snapshot.hash_get("h", bytes(2 << 20)))

    def test_an_explicit_trim_can_remove_everything(self):
        db = self.open()
        db.list_push("l", ["a"])
        db.stream_add("x", {"a": "1"})
        self.assertEqual((db.list_trim("l", 0, 0), db.stream_trim("x", 0)), (1, 1))

    def test_only_idle_entries_are_claimed(self):
        db = self.open()
        db.group_create("x", "g")
        job = db.stream_add("x", {"a": "1"})
        self.assertEqual(db.group_read("x", "g", "one"), [d.StreamEntry(job, [(b"a", b"1")], 1)])
        self.assertEqual(db.group_claim("x", "g", "two", HOUR_MS), [])
        self.assertEqual(db.group_claim("x", "g", "two", 0), [d.StreamEntry(job, [(b"a", b"1")], 2)])

    def test_invalid_operations_write_nothing(self):
        db = self.open()
        for call in (
            lambda: db.zset_add("z", {"m": float("nan")}),
            lambda: db.zset_range("z", least=float("nan")),
            lambda: db.stream_add("x", {}),
            lambda: db.stream_add("x", {"a": "1"}, id=d.StreamId(2**64, 0)),
            lambda: db.group_create("x", "g" * 501),
            lambda: db.expire_after("k", 0),
            lambda: db.list_pop("l", -1),
            lambda: db.list_push("", ["a"]),
            lambda: db.length("k", d.TYPE_STRING),
        ):
            self.assertRaises(d.Invalid, call)
        self.assertRaises(TypeError, db.transact, lambda t: t.list_push("l", ["a"], mode=d.SYNC))
        self.assertEqual(db.status().written_lsn, 0)


class ManyKeys(Case):
    """wheel_test.sh runs these with the compiled module."""

    def test_batches_scans_and_get_many_agree(self):
        db, rng = self.open(), random.Random(1)
        data = {b"\0%05d" % n: rng.randbytes(rng.choice([0, 9, 9, 9, 900] * 40 + [200000])) for n in range(3000)}
        with db.batch() as batch:
            for n, (key, value) in enumerate(data.items()):
                batch[key] = batch[bytearray(key + b"gone")] = value
                del batch[key + b"gone"]
                if n % 500 == 0:
                    batch.if_absent("missing")
        self.assertTrue(list(db.range()) == list(data.items()) == list(db.range(reverse=True))[::-1])
        self.assertTrue(db.get_many([*data, "missing"]) == [*data.values(), None] == db.get_many([*map(memoryview, data), "missing"]))
        self.assertEqual(db.get_many([]), [])
        db.set_add("set", ["a"])
        self.assertRaisesRegex(d.WrongType, "b'set'", db.get_many, [*data, "set", "missing"])
        self.assertRaises(d.Invalid, db.get_many, ["a", ""])
        self.assertRaises(d.Invalid, db.update, {"a": "1", "": "2", "b": "3"})
        self.assertNotIn("a", db)

    def test_a_transaction_reads_no_further_than_its_loop(self):
        db = self.open()
        db.update({b"%02d" % n: "v" for n in range(50)})
        with db.transaction() as transaction:
            transaction["last"] = next(key for key, _ in transaction.range() if key == b"20")
            db["22"] = "changed"


main()
