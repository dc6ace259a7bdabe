"""Programs that import docs/examples/dabbawal.py keep working. The newer parts of the package are tested in python/.

usage: python_test.py SOURCE_DIR BUILD_DIR
"""

import os
import shutil
import sys
import tempfile
import threading
import unittest

SOURCE, BUILD = sys.argv[1:3]
os.environ["DABBAWAL_LIBRARY"] = f"{BUILD}/libdabbawal.so"
sys.dont_write_bytecode = True
sys.path[:0] = [f"{SOURCE}/docs/examples", f"{SOURCE}/tests/support"]

import dabbawal  # noqa: E402
from processes import free_ports  # noqa: E402


class Bindings(unittest.TestCase):
    def setUp(self):
        self.root = tempfile.mkdtemp(prefix="dw-python.")
        self.addCleanup(shutil.rmtree, self.root)

    def open(self, name="db", **options):
        db = dabbawal.Engine(f"{self.root}/{name}", **options)
        self.addCleanup(db.close)
        return db

    def test_an_engine_is_used_like_a_dictionary(self):
        with self.open() as db:
            db["city"] = "Mumbai"
            db[b"\0\xff"] = b"\0"
            self.assertEqual((db["city"], db[b"\0\xff"]), (b"Mumbai", b"\0"))
            self.assertIn("city", db)
            del db["city"]
            self.assertNotIn("city", db)
            self.assertEqual(db.get("city", b"none"), b"none")
            with self.assertRaises(KeyError):
                db["city"]
            with self.assertRaises(TypeError):
                db["number"] = 3
        with self.open() as db:
            self.assertEqual(db[b"\0\xff"], b"\0")

    def test_a_batch_is_written_whole_or_not_at_all(self):
        db = self.open()
        with db.batch() as both:
            both["a"] = "1"
            both["b"] = "2"
            del both["a"]
        self.assertEqual((db.get("a"), db["b"], both.lsn), (None, b"2", 1))
        with self.assertRaises(ZeroDivisionError), db.batch() as neither:
            neither["c"] = "3"
            raise ZeroDivisionError
        with self.assertRaises(dabbawal.Invalid), db.batch() as neither:
            neither["c"] = "3"
            neither[""] = "no key"
        self.assertNotIn("c", db)

    def test_a_value_may_have_a_deadline(self):
        db = self.open()
        db.put_for("hour", "1", 3600000)
        db.put_for("day", "2", 86400000)
        db["lasting"] = "3"
        self.assertEqual((db["hour"], db.deadline("lasting")), (b"1", None))
        self.assertEqual((db.deadline("day") - db.deadline("hour")) // 3600000, 23)

    def test_a_collection_exists_but_has_no_value(self):
        db = self.open()
        db.set_add("s", [""])
        self.assertIn("s", db)
        with self.assertRaises(dabbawal.WrongType):
            db.get("s")

    def test_counters_are_added_to_and_reserved(self):
        db = self.open()
        self.assertEqual((db.add("stock", 5), db.add("stock", -2, least=0)), (5, 3))
        with self.assertRaises(dabbawal.Conflict):
            db.add("stock", -4, least=0)
        with db.batch() as order:
            order["note"] = "more"
            order.add("stock", 4)
            order.add("orders")
        self.assertEqual((order.added, db["stock"]), ((7, 1), b"7"))
        reservation = dabbawal.make_token()
        lsn = db.reserve(reservation, "stock", 6, 60000)
        self.assertEqual((db.reserve(reservation, "stock", 6, 60000), db["stock"]), (lsn, b"1"))
        db.confirm(reservation)
        with self.assertRaises(dabbawal.Conflict):
            db.cancel(reservation)
        self.assertEqual(db["stock"], b"1")

    def test_a_batch_with_a_token_is_written_once(self):
        db, paid, never = self.open(), dabbawal.make_token(), dabbawal.make_token()
        for balance in "100", "200":
            with db.batch(token=paid) as payment:
                payment["balance"] = balance
        self.assertEqual((db["balance"], db.outcome(paid), db.outcome(never)), (b"100", payment.lsn, None))
        with self.assertRaises(dabbawal.Conflict), db.batch(token=never) as late:
            late["balance"] = "300"

    def test_a_transaction_begins_again_if_others_write_what_it_read(self):
        with self.open() as db:
            db["user:1"] = "Anna"
            calls = []

            def add(transaction):
                count = len(list(transaction.range("user:", "user;")))
                if not calls:
                    db["user:2"] = "Ravi"
                calls.append(count)
                transaction["count"] = str(count)
                self.assertEqual((transaction["count"], "nobody" in transaction), (str(count).encode(), False))
                return count

            self.assertEqual((db.transact(add), calls, db["count"]), (2, [1, 2], b"2"))

            def fail(transaction):
                del transaction["count"]
                raise KeyError("mine")

            with self.assertRaisesRegex(KeyError, "mine"):
                db.transact(fail)
            self.assertIn("count", db)

    def test_ranges_come_in_order_and_see_one_point_in_time(self):
        db = self.open()
        for key in "b", "user:2", "user:1", "c", "a":
            db[key] = key.upper()
        seen = []
        for key, value in db.prefix("user:"):
            db["user:3"] = "too late"
            seen.append((key, value))
        self.assertEqual(seen, [(b"user:1", b"USER:1"), (b"user:2", b"USER:2")])
        self.assertEqual([key for key, _ in db.range("b", "user:1")], [b"b", b"c"])
        self.assertEqual([key for key, _ in db.range(end="b")], [b"a"])
        self.assertEqual(len(list(db.range())), 6)

    def test_an_iteration_does_not_outlive_its_engine(self):
        db = self.open()
        db["a"], db["b"] = "1", "2"
        for call in db.close, lambda: None:
            with self.assertRaises(dabbawal.Closed):
                for _ in db.range():
                    call()
        with self.assertRaises(dabbawal.Closed):
            db["a"]

    def test_followers_are_read_with_a_session_or_a_bound(self):
        address = f"127.0.0.1:{free_ports(1)[0]}"
        primary = self.open("primary", listen=address)
        follower = self.open("follower", role=dabbawal.FOLLOWER, primary=address)
        lsn = primary.put("paid", "100", mode=dabbawal.ASYNC)
        self.assertEqual(follower.get("paid", consistency=dabbawal.SESSION, min_lsn=lsn, wait_ms=60000), b"100")
        self.assertEqual(follower.get("paid", consistency=dabbawal.BOUNDED, max_staleness_ms=60000, wait_ms=60000), b"100")
        with self.assertRaises(dabbawal.Stale) as raised:
            follower.get("paid", consistency=dabbawal.SESSION, min_lsn=lsn + 1)
        self.assertIn("applied_lsn", str(raised.exception))
        with self.assertRaises(dabbawal.ReadOnly):
            follower["paid"] = "200"

    def test_errors_say_whether_a_write_is_in_doubt(self):
        db = self.open()
        with self.assertRaises(dabbawal.NotEnoughFollowers) as raised:
            db.put("paid", "100", mode=dabbawal.SYNC, acks=1)
        self.assertEqual((raised.exception.lsn, raised.exception.code), (0, 10))
        with self.assertRaises(dabbawal.Locked):
            self.open()
        with self.assertRaisesRegex(TypeError, "port is none of role, "):
            self.open("other", port=1)

    def test_threads_share_an_engine(self):
        db = self.open(durability=dabbawal.OS)

        def write(thread):
            for i in range(100):
                db[f"{thread}-{i}"] = str(i)

        threads = [threading.Thread(target=write, args=(n,)) for n in range(4)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        self.assertEqual(len(list(db.range())), 400)

    def test_a_library_without_the_server_says_so(self):
        with self.assertRaisesRegex(dabbawal.Unsupported, "use libdabbawal-server"):
            dabbawal.Server(f"{self.root}/db")


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1])
