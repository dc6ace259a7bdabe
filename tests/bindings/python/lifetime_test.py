"""Nothing crashes or hangs after close, a close from another thread, a signal, a fork or the interpreter's exit."""

import asyncio
import gc
import os
import queue
import subprocess
import sys
import textwrap
import threading
import weakref

from support import HOST, INSTALLED, WAIT_MS, Case, address, main
from support import dabbawal as d

from processes import PATIENCE_S, await_  # isort: skip


class Lifetimes(Case):
    def program(self, code, first=""):
        """Runs a program that has `db` open, and returns what it prints. It must end by itself, without a complaint."""
        head = f"{first}\nimport os, signal, sys, threading, time, dabbawal as d\nos.chdir({self.root!r})\ndb = d.Engine('db')\ndb['a'] = '1'\n"
        done = subprocess.run([sys.executable, "-c", head + textwrap.dedent(code)], capture_output=True, text=True, timeout=PATIENCE_S)
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        return done.stdout.split()

    def test_only_a_wheel_has_the_compiled_get(self):
        self.assertEqual(self.open()._reader is not None, bool(INSTALLED))

    def test_everything_raises_after_close(self):
        db = self.open()
        db["a"] = "1"

        def uses():
            snapshot, cursor, transaction, feed = db.snapshot(), db.cursor(), db.transaction(), db.feed()
            return (snapshot, cursor, transaction, feed), (snapshot.lsn, cursor.first, transaction.commit, feed.next)

        children, calls = uses()
        for child in children * 2:
            child.close()
        for call in calls:
            self.assertRaises(d.Invalid, call)
        children, calls = uses()
        get = db.get
        db.close()
        db.close()
        for call in (*calls, lambda: get("a"), lambda: db["a"], db.status, db.snapshot, db.merge_rules, lambda: db.put("a", "2")):
            self.assertRaises(d.Closed, call)
        self.assertEqual(self.open()["a"], b"1")

    def test_another_thread_closes_the_engine(self):
        db = self.open(durability=d.OS)
        db["a"] = "1"
        started, ends = queue.Queue(), queue.Queue()

        def repeat(call):
            started.put(None)
            try:
                while True:
                    call()
            except BaseException as e:
                ends.put(type(e))

        calls = [lambda: db["a"], lambda: db.get(b"a"), lambda: db.put("b", "2"), lambda: list(db.range()), lambda: db.pop("b", None)]
        calls += [lambda: db.snapshot().get("a"), db.feed(prefix="nothing").next, lambda: db.get("a", min_lsn=2**60, wait_ms=10 * WAIT_MS)]
        for call in calls:
            threading.Thread(target=repeat, args=(call,), daemon=True).start()
            started.get()
        closers = [threading.Thread(target=db.close, daemon=True) for _ in range(2)]
        for step in threading.Thread.start, lambda closer: closer.join(PATIENCE_S):
            for closer in closers:
                step(closer)
        self.assertLessEqual({ends.get(timeout=PATIENCE_S) for _ in calls}, {d.Closed, d.Stale})
        self.assertEqual(self.open()["a"], b"1")

    def test_close_waits_for_a_call_that_has_not_reached_c_yet(self):
        db = self.open()
        closer, waited = threading.Thread(target=db.close), []

        class SlowNumber:
            def __index__(self):
                closer.start()
                closer.join(0.2)
                waited.append(closer.is_alive())
                return 0

        db.drain(SlowNumber())
        closer.join()
        self.assertEqual(waited, [True])

    def test_close_within_a_call_and_from_a_callback(self):
        opened, refusals = queue.Queue(), queue.Queue()

        def on_role_change(event):
            if event.kind == d.ROLE_STARTUP:
                db = opened.get()
                for call in db.status, db.close:
                    try:
                        call()
                    except d.Invalid as e:
                        refusals.put(str(e))

        db = self.open(listen=address(), on_role_change=on_role_change)
        opened.put(db)
        for _ in range(2):
            self.assertIn("callback must not", refusals.get(timeout=PATIENCE_S))
        self.assertRaises(d.Closed, db.transact, lambda _: db.close())
        db = self.open()
        db["a"] = "1"
        try:
            db.backup(f"file://{self.root}/archive", lambda *_: db.close())
        except d.Closed:
            pass
        db.close()
        self.open()

    def test_a_signal_handler_closes_the_engine(self):
        self.assertEqual(["closed"], self.program("""
            signal.signal(signal.SIGALRM, lambda *_: db.close())
            signal.setitimer(signal.ITIMER_REAL, 0.05)
            try:
                while True:
                    list(db.range())
            except d.Closed:
                print("closed")
        """))

    def test_ctrl_c_ends_the_wait_for_a_coordinator(self):
        self.assertEqual(["interrupted"], self.program(f"""
            def interrupt(sent=[]):
                if not sent:  # the kernel may give the signal to any thread
                    sent.append(signal.pthread_kill(threading.get_ident(), signal.SIGINT))
            signal.signal(signal.SIGINT, signal.default_int_handler)
            try:
                d.Engine("other", node_id=1, listen="{address()}", peers="{address()}", log=lambda *_: None,
                         coordinator=dict(url="etcd://{address()}", cluster_name="shop", cancel=interrupt))
            except KeyboardInterrupt:
                print("interrupted")
        """))

    def test_ctrl_c_during_a_c_call_leaves_nothing_open(self):
        self.assertEqual(["interrupted"] * 3 + ["released", "1"], self.program(f"""
            from dabbawal import _c
            signal.signal(signal.SIGINT, signal.default_int_handler)
            def interrupt(function, call):
                real = function.raw
                def signalled(*arguments):
                    rc = real(*arguments)
                    signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
                    return rc
                function.raw = signalled
                try:
                    call()
                except KeyboardInterrupt:
                    print("interrupted")
                function.raw = real
            interrupt(_c.dw_open_sized, lambda: d.Engine("other"))
            interrupt(_c.dw_server_open, lambda: d.Server("other", listen="{address()}", resp="{HOST}:0", http="{HOST}:0", log=lambda *_: None))
            _c.dw_snapshot_destroy.raw = lambda _: released.append("released")
            released = []
            interrupt(_c.dw_snapshot_create, db.snapshot)
            print(*released, d.Engine("other").add("n"))
        """))

    def test_a_forked_child_can_await_its_own_engine_on_the_inherited_loop(self):
        self.assertEqual(["0"], self.program("""
            import asyncio, warnings
            warnings.simplefilter("ignore", DeprecationWarning)
            loop = asyncio.new_event_loop()
            loop.run_until_complete(db.put_async("a", "2"))
            db.close()
            if not os.fork():
                signal.alarm(50)
                with d.Engine("child") as own:
                    loop.run_until_complete(own.put_async("a", "3"))
                os._exit(0)
            print(os.wait()[1])
            loop.close()
        """))

    def test_a_forked_child_cannot_use_or_harm_the_engine(self):
        self.assertEqual(["refused"] * 4 + ["0", "2"], self.program("""
            import warnings
            warnings.simplefilter("ignore", DeprecationWarning)
            cursor, feed = db.cursor(), db.feed(prefix="nothing")
            def wait():
                try:
                    feed.next()
                except d.Closed:
                    pass
            threading.Thread(target=wait, daemon=True).start()
            if not os.fork():
                for call in lambda: db["a"], lambda: db.put("a", "child"), cursor.first, feed.next:
                    try:
                        call()
                    except d.Invalid:
                        print("refused")
                feed.close()
                db.close()
                sys.exit()
            print(os.wait()[1], db.add("a"))
        """))

    def test_the_interpreter_exits_during_calls_and_callbacks(self):
        printed = self.program(f"""
            import asyncio
            noisy = d.Server("noisy", role=d.FOLLOWER, primary="{address()}", resp="{HOST}:0", http="{HOST}:0", listen="{address()}",
                             log=lambda *_: None, log_level="debug")
            cursor, started = db.cursor(), threading.Semaphore(0)
            async def write():
                await asyncio.gather(*(db.put_async("b", "2") for _ in range(20)), return_exceptions=True)
            def repeat(call):
                started.release()
                while True:
                    try:
                        call()
                    except d.Error:
                        time.sleep(0.01)
            for call in (lambda: db["a"], lambda: db.put("b", "2"), lambda: asyncio.run(write()), db.feed().next,
                         lambda: db.transact(lambda _: time.sleep(1000))):
                threading.Thread(target=repeat, args=(call,), daemon=True).start()
                started.acquire()
        """)
        self.assertEqual((printed, self.open()["a"]), ([], b"1"))

    def test_engines_close_after_all_exit_handlers(self):
        printed = self.program("""
            from dabbawal import _c
            close = _c.dw_close.raw
            _c.dw_close.raw = lambda engine: print("closing") or close(engine)
        """, first="import atexit; atexit.register(lambda: print(db.add('a')))")
        self.assertEqual(printed, ["2", "closing"])

    def test_a_dropped_engine_closes_with_a_warning(self):
        def ignore(*_):
            pass

        def open_engine(kind=d.Engine, **options):
            db = kind(f"{self.root}/db", listen=address(), log=ignore, **options)
            db.merge_set_resolver(ignore)
            asyncio.run(db.put_async("a", "1"))
            return db

        class Owner:
            def __init__(self):
                self.db = open_engine(on_role_change=self.changed)

            def changed(self, _):
                pass

        threads = set(threading.enumerate())
        for make in open_engine, lambda: open_engine(d.Server, resp=f"{HOST}:0", http=f"{HOST}:0"):
            snapshot = make().snapshot()
            self.assertEqual(snapshot["a"], b"1")
            gc.collect()  # asyncio leaves cycles
            with self.assertWarns(ResourceWarning):
                del snapshot
        with self.assertWarns(ResourceWarning):
            owner = weakref.ref(Owner())
            await_("the collection", lambda: gc.collect() is not None and not owner())
        await_("the end of the callback threads", lambda: set(threading.enumerate()) <= threads)
        self.assertEqual(self.open()["a"], b"1")

    def test_an_engine_can_be_dropped_by_its_own_callback(self):
        opened, threads = queue.Queue(), set(threading.enumerate())

        def on_role_change(event):
            if event.kind == d.ROLE_STARTUP:
                opened.get().clear()

        holder = [d.Engine(f"{self.root}/db", listen=address(), on_role_change=on_role_change)]
        with self.assertWarns(ResourceWarning):
            opened.put(holder)
            await_("the end of its threads", lambda: set(threading.enumerate()) <= threads)
        self.open()

    def test_no_thread_of_the_engine_runs_python_code(self):
        """threading makes a dummy object for a thread that Python did not start."""
        ran = {}

        def note(name, result=None):
            return lambda *_: ran.setdefault(name, set()).add(type(threading.current_thread()).__name__) or result

        db = self.open(listen=address(), log=note("log"), on_role_change=note("role"), master_key=note("key", os.urandom(32).hex()))
        await_("the callbacks", lambda: len(ran) == 3)
        self.assertNotIn("_DummyThread", set().union(*ran.values()))

        async def write():
            loop, wakers = asyncio.get_running_loop(), []
            wake = loop.call_soon_threadsafe
            loop.call_soon_threadsafe = lambda *arguments: wakers.append(threading.get_ident()) or wake(*arguments)
            self.assertEqual(len(set(await asyncio.gather(*(db.put_async("a", "1") for _ in range(20))))), 20)
            self.assertEqual(wakers, [])

        asyncio.run(write())

    def test_a_slow_callback_delays_no_other(self):
        logged, changed = threading.Event(), threading.Event()
        self.open(listen=address(), log=lambda *_: changed.wait(PATIENCE_S) and logged.set(), on_role_change=lambda _: changed.set())
        self.assertTrue(logged.wait(PATIENCE_S))


main()
