"""Runs common Redis libraries for sessions, caches, locks and rate limits through one failover.

Three nodes with etcd run behind docs/examples/haproxy.cfg, so each library has a single address, as with Redis. Each job does half
of its work, the primary is killed, and the job does the other half. The jobs for npm packages are in everyday.js.

usage: everyday_test.py SOURCE_DIR BUILD_DIR
"""
# test: lua npm

import select
import subprocess
import sys

import redis
from django.conf import settings
from django.core.cache import cache

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from balanced import Balanced
from nodes import await_settled
from processes import HOST, PATIENCE_S, await_
from scenes import BUILD, SOURCE, has_npm_packages

HOUR_S = 3600


def redis_py_lock(port):
    client = redis.Redis(HOST, port)
    mine, theirs = (client.lock("gate", timeout=HOUR_S) for _ in range(2))
    assert mine.acquire() and not theirs.acquire(blocking=False)
    assert mine.extend(HOUR_S)
    yield
    assert mine.owned() and not theirs.acquire(blocking=False)
    assert mine.extend(HOUR_S) and client.ttl("gate") > 2 * HOUR_S
    mine.release()
    assert client.lock("gate", timeout=0.02).acquire(blocking=False)  # and is never released
    assert theirs.acquire(blocking_timeout=PATIENCE_S) and theirs.reacquire()


def django_cache(port):
    settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"redis://{HOST}:{port}/1"}})
    cache.set_many({"page": {"title": "Lunch"}, "hits": 1}, HOUR_S)
    assert cache.set("brief", 1, 0.02) and not cache.add("page", "another") and cache.incr("hits") == 2
    yield
    await_("the end of a value", lambda: cache.get("brief") is None)
    assert cache.get("page") == {"title": "Lunch"} and cache.incr("hits") == 3 and 0 < cache.ttl("hits") <= HOUR_S
    cache.clear()
    assert cache.get_many(["page", "hits"]) == {}
    assert redis.Redis(HOST, port).exists("gate"), "another database is not cleared"


def redis_benchmark(port):
    def its_list():
        ran = subprocess.run(["redis-benchmark", "-h", HOST, "-p", str(port), "-n", "200", "--csv"], capture_output=True, text=True, timeout=PATIENCE_S)
        done = [line.split('"')[1] for line in ran.stdout.splitlines()[1:]]
        assert ran.returncode == 0 and {"PING_INLINE", "SET", "LPOP", "SPOP", "HSET", "ZPOPMIN", "MSET (10 keys)"} <= set(done), ran
        return int(redis.Redis(HOST, port).get("counter:__rand_int__"))

    assert its_list() == 200
    yield
    assert its_list() == 400


def from_npm(port):
    if not has_npm_packages():
        return
    node = subprocess.Popen(["node", f"{BUILD}/clients/everyday.js", str(port)], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    cluster.running.append(node)
    assert select.select([node.stdout], [], [], 2 * PATIENCE_S)[0] and node.stdout.readline() == b"restart\n"
    yield
    node.communicate(b"\n", 2 * PATIENCE_S)
    assert node.returncode == 0


def writable(port):
    try:
        return redis.Redis(HOST, port).set("probe", 1)
    except redis.RedisError:
        return False


with Balanced("everyday", SOURCE, patient=True) as cluster:
    cluster.start()
    old = await_settled(cluster.nodes)
    cluster.start_haproxy()
    # HAProxy begins with all nodes in turn.
    await_("one way to the primary", lambda: all(writable(cluster.writes) for _ in cluster.nodes))
    jobs = [job(cluster.writes) for job in (from_npm, redis_py_lock, django_cache, redis_benchmark)]
    for job in jobs:
        next(job, None)
    assert await_settled(cluster.nodes) is old
    old.kill()
    await_("the next primary", lambda: all(writable(cluster.writes) for _ in cluster.nodes))
    for job in jobs:
        next(job, None)
    print("all tools did their jobs, before and after the failover")
