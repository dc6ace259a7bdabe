"""The redis-py side of cluster_test.py, which describes the arguments and the output."""

import contextlib
import itertools
import os
import sys
import threading
import time

import redis
from redis.cluster import ClusterNode, RedisCluster

PORTS, NAME, *ACCESS = sys.argv[1:]
# Version 4.3 has neither transactions nor sharded channels in a cluster. After a MOVED, its choice of a replica can raise IndexError,
# and its scans can skip a primary.
IS_RECENT = redis.VERSION >= (7,)
FIXED_KEYS, PAUSE_S = 40, 0.1


def connect(**options):
    if ACCESS:
        options |= {"ssl": True, "ssl_ca_certs": ACCESS[0], "username": "root", "password": ACCESS[1]}
    return RedisCluster(startup_nodes=[ClusterNode("127.0.0.1", int(port)) for port in PORTS.split(",")], decode_responses=True, **options)


def expect(got, wanted):
    assert got == wanted, f"got {got}, wanted {wanted}"
    return True


def commands(client, key):
    expect(client.incr(key), 1)
    expect(client.mget_nonatomic("fixed:1", "fixed:2", key), ["1", "2", "1"])
    return expect(client.delete(key), 1)


def pipeline(client, key):
    batch = client.pipeline()
    for n in range(4):
        batch.incr(f"{key}:{n}").incr(f"{key}:{n}").delete(f"{key}:{n}")
    return expect(batch.execute(), [1, 2, 1] * 4)


def transaction(client, key):
    def transfer(batch):
        balance = int(batch.get(f"{{{key}}}:from"))
        batch.multi()
        batch.set(f"{{{key}}}:from", balance - 1)
        batch.incr(f"{{{key}}}:to")

    client.set(f"{{{key}}}:from", 10)
    expect(client.transaction(transfer, f"{{{key}}}:from")[1], 1)
    return expect([client.getdel(f"{{{key}}}:{part}") for part in ("from", "to")], ["9", "1"])


def script(client, key):
    sha = client.script_load("redis.call('INCR', KEYS[1]) return redis.call('GETDEL', KEYS[1])")
    expect(client.eval("return redis.call('INCR', KEYS[1])", 1, key), 1)
    try:
        return expect(client.evalsha(sha, 1, key), "2")
    except redis.exceptions.NoScriptError:  # as in Redis, a shard that the client did not know lacks the script
        return False


def pop(client, _key):
    return expect(client.blpop(f"{NAME}:queue")[1], "work")


def scan(client, _key):
    """As in Redis, a scan can miss or repeat keys that move."""
    return sorted(client.scan_iter("fixed:*", 1000)) == sorted(f"fixed:{n}" for n in range(FIXED_KEYS))


def replica(client, key):
    n = hash(key) % FIXED_KEYS
    return expect(client.get(f"fixed:{n}"), str(n))


def publish(client, _key):
    return client.publish(f"{NAME}:news", "hello") >= 0


def spublish(client, _key):
    return client.spublish(f"{NAME}:local", "hello") >= 0


def subscribe(client, _key):
    with client.pubsub() as subscriber:
        subscriber.subscribe(f"{NAME}:news")
        for message in subscriber.listen():
            if message["type"] == "message" and expect(message["data"], "hello"):
                report("subscribe ok")


def ssubscribe(client, _key):
    """A move ends the subscription, and the next round subscribes again."""
    client.exists(f"{NAME}:local")  # the library does not follow a MOVED in reply to SSUBSCRIBE
    with contextlib.suppress(redis.exceptions.MovedError), client.pubsub() as subscriber:
        subscriber.ssubscribe(f"{NAME}:local")
        while (message := subscriber.get_sharded_message() or {"type": None})["type"] != "sunsubscribe":
            if not message["type"]:
                time.sleep(PAUSE_S)  # the library ignores a timeout here
            elif message["type"] == "smessage" and expect(message["data"], "hello"):
                report("ssubscribe ok")


def report(line):
    os.write(1, f"{' '.join(line.split())[:400]}\n".encode())


def repeat(job, client):
    for n in itertools.count():
        try:
            if job(client, f"{NAME}:{job.__name__}:{n}"):
                report(f"{job.__name__} ok")
        except Exception as error:
            report(f"{job.__name__} error {type(error).__name__}: {error}")
        time.sleep(PAUSE_S)


clients = dict.fromkeys((commands, script, pop, publish, subscribe), connect())
clients[pipeline] = connect()  # if another thread updates the map, the library can send one key's commands to two nodes, out of order
if IS_RECENT:
    clients |= dict.fromkeys((transaction, scan, spublish, ssubscribe), clients[commands])
    clients[replica] = connect(load_balancing_strategy=redis.cluster.LoadBalancingStrategy.ROUND_ROBIN)
for arguments in clients.items():
    threading.Thread(target=repeat, args=arguments, daemon=True).start()
threading.Event().wait()
