"""Tests docs/guides/sharding.md: twemproxy, two routers and two clusters. Usage: sharding_test.py SOURCE_DIR BUILD_DIR"""
# test: lua

import os
import shutil
import sys
import types

import redis

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Client, Router, attempt, kill_and_promote
from processes import HOST, PATIENCE_S, await_, free_ports
from routed import Raw, new_cluster, switch_over
from scenes import SOURCE, play


def start_twemproxy(processes, routers):
    port, stats = free_ports(2)
    with open(f"{SOURCE}/docs/examples/nutcracker.yml") as example, open("nutcracker.yml", "w") as config:
        text = example.read()
        for old, new in zip((6400, 6381, 6382), (port, *(r.resp for r in routers)), strict=True):
            assert text.count(f"{HOST}:{old}") == 1
            text = text.replace(f"{HOST}:{old}", f"{HOST}:{new}")
        config.write(text)
    program = shutil.which("nutcracker", path=os.environ["PATH"] + ":/usr/sbin") or sys.exit("no nutcracker: ./dw setup full")
    processes.run("twemproxy", program, "--conf-file=nutcracker.yml", f"--stats-addr={HOST}", f"--stats-port={stats}")
    await_("twemproxy", lambda: attempt(Client, port))
    return types.SimpleNamespace(resp=port)


def two_shards(processes):
    first, second = (new_cluster(processes, 3, "--mode=sync", "--acks=1", name=name) for name in "ab")
    routers = [Router(processes, nodes[0]).start("--timeout=50s").await_followers(2) for nodes in (first, second)]
    proxy = start_twemproxy(processes, routers)
    client, shards = redis.Redis(HOST, proxy.resp, socket_timeout=PATIENCE_S), [r.client() for r in routers]

    keys = [f"{i}:key" for i in range(200)]
    assert client.mset(dict.fromkeys(keys, 0)) and client.mget(keys) == [b"0"] * 200
    in_first, in_second = ([key for key in keys if shard.exists(key)] for shard in shards)
    assert len(in_first) > 40 and len(in_second) > 40 and sorted(in_first + in_second) == sorted(keys)
    a, b = in_first[0], in_second[0]

    # A script is atomic for keys with the same hash tag. With other keys, it silently uses the first key's shard.
    transfer = "redis.call('decr', KEYS[1]); return redis.call('incr', KEYS[2])"
    assert client.eval(transfer, 2, f"{{{a}}}:from", f"{{{a}}}:to") == 1 and client.get(f"{{{a}}}:to") == b"1"
    client.eval(transfer, 2, f"{{{a}}}:from", b)
    assert client.get(b) == b"0" and shards[0].get(b) == b"1"
    for words in ("MULTI", f"WATCH {a}", "SCAN 0", "KEYS *", f"BLPOP {a} 1", "SUBSCRIBE news", "SELECT 1", "HELLO 3", "DW.READ STRONG"):
        assert Raw(proxy).send(words.split()).file.readline()[:1] in (b"", b"-"), words

    def incr(connection, key):
        return connection.send(*[("INCR", key)] * 100)

    # While one shard has no primary, its writes wait and the other shard goes on.
    waiting = incr(Raw(proxy), a)
    first[0].kill()
    incr(waiting, a)
    incr(Raw(proxy), b).expect(*(f":{i}\r" for i in range(1, 101)))
    kill_and_promote(*first)
    waiting.expect(*(f":{i}\r" for i in range(1, 201)))
    incr(waiting, b)
    switch_over(second[0], second[1])
    incr(waiting, b).expect(*(f":{i}\r" for i in range(101, 301)))
    assert client.mget(a, b) == [b"200", b"300"]


play(two_shards)
