"""The redis-py side of clients_test.py, which describes the work and the arguments."""

import os
import sys
import threading
import time

import redis

writer, reader = (redis.Redis("127.0.0.1", int(sys.argv[1])) for _ in range(2))
stop, rounds = threading.Event(), {}


def expect(what, got, wanted):
    assert int(got) == wanted, f"{what}: got {got}, wanted {wanted}"


def work(name):
    def transfer(pipe):
        balance = int(pipe.get("bank"))
        pipe.multi()
        pipe.set("bank", balance - 1).incr(f"{name}:account")

    n = 0
    while not stop.is_set():
        n += 1
        expect("INCR", writer.incr(name), n)
        expect("GET after INCR", reader.get(name), n)
        writer.pipeline().decr("bank").incr(f"{name}:account").execute()
        writer.transaction(transfer, "bank")
        expect("GET after transfers", reader.get(f"{name}:account"), 2 * n)
        time.sleep(0.02)
    rounds[name] = n


def fail(problem):
    threading.__excepthook__(problem)
    os._exit(1)


threading.excepthook = fail
workers = [threading.Thread(target=work, args=(name,)) for name in sys.argv[2:]]
for worker in workers:
    worker.start()
sys.stdin.read()
stop.set()
for worker in workers:
    worker.join()
for name, n in rounds.items():
    print(name, n)
