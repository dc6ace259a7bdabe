"""Tests the Redis Cluster protocol on the nodes of shards.   usage: resp_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage lua seconds=15

import concurrent.futures
import re
import struct
import sys
import threading
import time

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Refused, dabbawal, kill_and_promote, patiently, read_reply, run
from processes import HOST, await_, eventually
from scenes import play, says
from shard_cluster import PASSWORD, Shards, key_in, key_slot

CROSSSLOT = "CROSSSLOT Keys in request don't hash to the same slot"
LOW, OTHER_LOW, HIGH = key_in(5), key_in(6), key_in(9000)  # after `split`, the shard `b` has the high slots


def split(shards, nodes=1):
    (a,), (b,) = shards.start("a", nodes=nodes), shards.start("b")
    shards.move("8192-16383", b)
    return a, b


def moved(key, node):
    return f"MOVED {key_slot(key)} {node.address}"


def replies(client, *commands):
    """Returns the replies to a pipeline, with errors as text."""
    def one():
        try:
            return client.reply()
        except Refused as error:
            return str(error)
    client.send(*commands)
    return [one() for _ in commands]


def blocked(node):
    return int(re.search(r"blocked_clients:(\d+)", node.call("INFO", "clients"))[1])


def redirects(processes):
    a, b = split(Shards(processes), nodes=2)
    primary, follower, there = a.primary, a.followers[0], moved(HIGH, b.primary)
    with primary.connect() as c:
        assert replies(c, f"SET {LOW} 1", f"SET {HIGH} 1", f"INCR {LOW}", f"GET {HIGH}", f"GET {LOW}") == ["OK", there, 2, there, "2"]
        for command in f"MSET {LOW} 1 {OTHER_LOW} 2", f"EVAL return 2 {LOW} {OTHER_LOW}", f"SORT {LOW} BY w*", f"SSUBSCRIBE {LOW} {OTHER_LOW}":
            assert replies(c, command) == [CROSSSLOT], command
        assert replies(c, f"SPUBLISH {HIGH} m", f"SSUBSCRIBE {HIGH}", f"BLPOP {HIGH} 0") == [there] * 3
        assert replies(c, "SELECT 0", "SELECT 1", f"MOVE {LOW} 1", f"COPY {LOW} {LOW} DB 1") == [
            "OK", *(f"ERR {what} is not allowed in cluster mode" for what in ("SELECT", "MOVE", "Copying to another database"))]

        assert replies(c, "MULTI", f"INCR {HIGH}", "EXEC") == ["OK", "QUEUED", there]
        assert replies(c, "MULTI", f"INCR {LOW}", f"INCR {OTHER_LOW}", "EXEC")[-1] == CROSSSLOT
        assert replies(c, f"WATCH {OTHER_LOW}", "MULTI", f"INCR {LOW}", "EXEC")[-1] == CROSSSLOT
        assert replies(c, f"WATCH {HIGH}", "MULTI", f"INCR {LOW}", "EXEC") == [there, "OK", "QUEUED", [3]]

        script = "redis.call('INCR', KEYS[1]) redis.pcall('INCR', ARGV[1]) return 1"
        assert c.ask("EVAL", script, 1, LOW, OTHER_LOW) == CROSSSLOT and c.ask("EVAL", script, 1, LOW, HIGH) == CROSSSLOT
        assert c.ask("EVAL", "redis.pcall('GET', ARGV[1]) return 1", 0, HIGH) == there
        assert c.ask("EVAL", "return redis.pcall('SPUBLISH', ARGV[1], 'm')", 0, HIGH) == there
        assert c.call("GET", LOW) == "3" and c.call("EVAL", script, 1, LOW, f"{{{LOW}}}undeclared") == 1

        assert replies(c, "DW.ROUTED 0", "DW.GROUP", f"SET {LOW} 5", f"SET {HIGH} 5", "EXEC")[-1] == there
        assert replies(c, "DW.GROUP", f"GET {LOW}", f"GET {OTHER_LOW}", "EXEC")[-1] == ["4", None]
        says(c.call("INFO"), "cluster_enabled:0", "redis_mode:standalone")

    follower.await_lsn("applied_lsn", primary.status()["commit_lsn"])
    here, token = moved(LOW, primary), primary.call("DW.TOKEN")
    with follower.connect() as c:
        assert replies(c, f"GET {LOW}", f"SET {LOW} 1", f"GET {HIGH}") == [here, here, there]
        assert replies(c, "READONLY", f"GET {LOW}", f"SET {LOW} 1", f"GET {HIGH}", "READWRITE", f"GET {LOW}") == ["OK", "4", here, there, "OK", here]
        assert replies(c, "DW.READ EVENTUAL", f"GET {LOW}", f"DW.ONCE {token} INCR {HIGH}") == ["OK", "4", moved(HIGH, primary)]
        says(c.ask("FLUSHALL"), "READONLY")
    for greeting in "ROLE", "DW.BULK":
        with follower.connect() as c:
            _, value, refusal = replies(c, greeting, f"GET {LOW}", f"SET {LOW} 1")
            assert value == "4" and refusal.startswith("READONLY "), (greeting, value, refusal)

    with primary.connect() as waiting, primary.connect() as staying:
        staying.call("READONLY")
        waiting.send(f"BLPOP {OTHER_LOW} 0")
        await_("the blocked client", lambda: blocked(primary))
        dabbawal("switchover", primary.address, follower.address, *patiently(follower))
        assert waiting.raw().startswith(b"-MOVED 6 ")
        assert staying.ask("SET", LOW, 1) == moved(LOW, follower) and staying.call("PING") == "PONG"
    assert primary.ask("SET", LOW, 1) == moved(LOW, follower)
    for node in primary, follower:
        assert node.call("CLUSTER", "SLOTS")[0][2] == [HOST, follower.resp, follower.call("CLUSTER", "MYID"), []]


def former_primary_never_names_itself_again(processes):
    (a,) = Shards(processes).start("a", nodes=2)
    old, new = a.primary, a.followers[0]
    for _ in range(4):
        with old.connect() as c, concurrent.futures.ThreadPoolExecutor() as pool:
            c.call("READONLY")
            switchover, named = pool.submit(dabbawal, "switchover", old.address, new.address, *patiently(new)), []
            while not switchover.done():
                named.append(c.call("CLUSTER", "SLOTS")[0][2][1])
            switchover.result()
            eventually("the new role", lambda c=c, named=named: named.append(c.call("CLUSTER", "SLOTS")[0][2][1]) or c.call("ROLE"),
                       lambda role: role[0] == "slave" and role[3] == "connected")
        assert old.resp not in named[named.index(new.resp):]
        old, new = new, old


def fenced_primary(processes):
    (a,) = Shards(processes).start("a", nodes=3)
    old, followers = a.primary, a.followers
    old.call("SET", LOW, 1)
    new = kill_and_promote(old, *followers)
    old.start()
    old.await_status("the fence", lambda status: status["fenced"])
    assert old.ask("SET", LOW, 2) == old.ask("GET", LOW) == moved(LOW, new)
    assert old.call("CLUSTER", "SLOTS")[0][2] == [HOST, new.resp, new.call("CLUSTER", "MYID"), []]
    with old.connect() as sentinel_client:
        says(replies(sentinel_client, "ROLE", f"SET {LOW} 2")[1], "FENCED")


def candidate_waits(processes):
    """In a switchover, the former primary redirects to the candidate, which must not send the client back at once."""
    (a,) = Shards(processes).start("a", nodes=3)
    primary, (candidate, other) = a.primary, a.followers
    primary.freeze()
    other.freeze()
    with candidate.connect() as promoting:
        promoting.send("DW.PROMOTE TIMEOUT 600000")
        candidate.await_log("starting promotion")
        start = time.monotonic()
        assert candidate.ask("GET", LOW) == moved(LOW, primary) and time.monotonic() - start > 2.9


def topology(processes):
    import redis
    shards = Shards(processes)
    plain = shards.cluster("plain")
    assert {plain.ask(*words) for words in (["CLUSTER", "SLOTS"], ["CLUSTER", "x"], ["READONLY"])} == {"ERR This instance has cluster support disabled"}
    says(plain.call("INFO"), "cluster_enabled:0", "redis_mode:standalone")
    a, b = split(shards, nodes=2)
    nodes = a.primary, a.followers[0], b.primary
    ids = [node.call("CLUSTER", "MYID") for node in nodes]
    assert len(set(ids)) == 3 and all(re.fullmatch("[0-9a-f]{40}", one) for one in ids)
    assert len({node.call("CLUSTER", "MYSHARDID") for node in nodes}) == 2
    entries = [[HOST, node.resp, one, []] for node, one in zip(nodes, ids, strict=True)]
    for node, own in zip(nodes, ids, strict=True):
        assert node.call("CLUSTER", "SLOTS") == [[0, 8191, *entries[:2]], [8192, 16383, entries[2]]]
        assert [(shard[1], [n[1] for n in shard[3]]) for shard in node.call("CLUSTER", "SHARDS")] == [([0, 8191], ids[:2]), ([8192, 16383], ids[2:])]
        lines = [line.split() for line in node.call("CLUSTER", "NODES").splitlines()]
        assert [line[0] for line in lines if "myself" in line[2]] == [own]
        assert [(line[2].removeprefix("myself,"), line[3], line[8:]) for line in lines] == [
            ("master", "-", ["0-8191"]), ("slave", ids[0], []), ("master", "-", ["8192-16383"])]
        says(node.call("CLUSTER", "INFO"), "cluster_state:ok", "cluster_slots_ok:16384", "cluster_known_nodes:3", "cluster_size:2")
    with b.primary.connect() as c:
        assert "cluster" in c.call("HELLO", 3) and c.call("CLUSTER", "KEYSLOT", "{foo}x") == 12182
        assert c.send("CLUSTER SHARDS").raw().startswith(b"*2\r\n%2\r\n") and c.send("CLUSTER SLOTS").raw().endswith(b"%0\r\n")
        says(c.ask("CLUSTER", "COUNTKEYSINSLOT", 1), "not supported")

    client = redis.RedisCluster(HOST, b.primary.resp)
    assert client.set(LOW, 1) and client.set(HIGH, 2) and client.mget_nonatomic(LOW, HIGH) == [b"1", b"2"]
    assert client.publish("news", "m") == 0 and client.execute_command("DW.ONCE", b.call("DW.TOKEN"), "INCR", LOW) == 2
    assert run("redis-cli", "-c", "-p", b.primary.resp, "GET", LOW).strip() == "2"
    says(run("redis-benchmark", "--cluster", "-p", a.primary.resp, "-n", 100, "-c", 2, "-t", "set", "-q"), "requests per second")


@clock.controlled()
def nodes_stay_listed(processes):
    """Clients close their connections to a node that is not listed. The slow clock lets a loaded machine keep to the grace period."""
    def listed(node):
        return sorted(port for _, port, *_ in node.call("CLUSTER", "SLOTS")[0][2:])

    (a,) = Shards(processes).start("a", nodes=3)
    old, (new, other), ports = a.primary, a.followers, sorted(node.resp for node in a.nodes)
    with clock.slowed(5):
        other.kill()  # for the others, this looks like a slow reconnection
        dabbawal("switchover", old.address, new.address, *patiently(new))
        for node in old, new:
            assert listed(node) == ports, node.name
            a.await_view("the switchover", a, lambda view: (view["primary"], view["followers"]) == (new.address, 1), node)
            assert listed(node) == ports, node.name
    clock.skip(3)
    for node in old, new:
        eventually(f"{node.name} to drop the dead follower", lambda node=node: listed(node), lambda seen: seen == sorted([old.resp, new.resp]))


def slot_leaves(processes):
    shards = Shards(processes)
    a = shards.add("a", nodes=2)
    b = shards.add("b", "--archive", shards.archive_url("b"), "--archive-interval", "1m")  # so `a` keeps the reservation
    shards.await_agreement()
    primary, follower, there = a.primary, a.followers[0], moved(HIGH, b.primary)
    stock, queue, stream = (f"{{{HIGH}}}{name}" for name in ("stock", "queue", "stream"))
    once, in_multi, held, revoked, unused = (a.call("DW.TOKEN") for _ in range(5))
    transaction = "MULTI", f"INCR {HIGH}", f"DW.ONCE {in_multi} EXEC"
    primary.pipeline(f"SET {stock} 10", f"SET {LOW} 1", f"DW.ONCE {once} INCR {HIGH}", *transaction, f"DW.RESERVE {held} {stock} 3 600000")
    assert a.call("DW.OUTCOME", revoked, HIGH) is None
    with primary.connect() as popper, primary.connect() as stays, follower.connect() as reader, primary.connect() as cache, follower.connect() as listener:
        popper.send(f"BLPOP {queue} 0")
        stays.send(f"BLPOP {OTHER_LOW} 0")
        reader.send("READONLY", f"XREAD BLOCK 0 STREAMS {stream} $").reply()
        cache.pipeline("HELLO 3", "CLIENT TRACKING ON", f"GET {HIGH}")
        listener.pipeline(f"SSUBSCRIBE {HIGH}", f"SSUBSCRIBE {LOW}")
        await_("the blocked clients", lambda: (blocked(primary), blocked(follower)) == (2, 1))
        shards.move("8192-16383", b)
        assert popper.raw() == reader.raw() == f"-{there}\r\n".encode()
        assert cache.reply() == ["invalidate", None] and listener.reply() == ["sunsubscribe", HIGH, 1]
        primary.pipeline(f"SPUBLISH {LOW} m", f"LPUSH {OTHER_LOW} x")
        assert listener.reply() == ["smessage", LOW, "m"] and stays.reply() == [OTHER_LOW, "x"]
    assert (a.call("DBSIZE"), a.call("RANDOMKEY"), b.call("DBSIZE")) == (1, LOW, 2)

    for shard in a, b:
        assert shard.primary.pipeline(f"DW.ONCE {once} INCR {HIGH}", *transaction, f"DW.RESERVE {held} {stock} 3 600000") == [1, "OK", "QUEUED", [2], 7]
        assert shard.primary.pipeline(f"DW.TOKEN {once}", f"INCR {HIGH}") == ["OK", 1] and shard.call("DW.OUTCOME", once, HIGH) > 0
        for command in "DW.OUTCOME", "DW.CONFIRM", "DW.CANCEL":
            says(shard.ask(command, held), "with several shards")
    assert a.ask("DW.ONCE", unused, "INCR", HIGH) == a.ask("DW.OUTCOME", unused, HIGH) == a.ask("DW.CONFIRM", held, stock) == there
    assert b.call("DW.ONCE", unused, "INCR", HIGH) == 3 and a.ask("DW.OUTCOME", unused, HIGH) == there
    says(b.ask("DW.ONCE", revoked, "INCR", HIGH), "CONFLICT")
    assert b.call("DW.CANCEL", held, stock) == "OK" and b.call("GET", stock) == "10"


def hand_over(processes):
    """A client that follows each redirect at once sees no error and no loop, and no increment is lost or doubled."""
    shards = Shards(processes)
    a, b = shards.start("a", "b")
    stop = threading.Event()

    def increment():
        with a.primary.connect() as at_a, b.primary.connect() as at_b:
            clients, client, count, redirected = {moved(HIGH, a.primary): at_a, moved(HIGH, b.primary): at_b}, at_a, 0, 0
            while not stop.is_set():
                answers = replies(client, *[f"INCR {HIGH}"] * 5, f"GET {HIGH}")
                done = [answer for answer in answers[:5] if isinstance(answer, int)]
                assert answers[:len(done)] == list(range(count + 1, count + 1 + len(done))), (count, answers)
                count += len(done)
                assert all(answer in clients for answer in answers[len(done):5]), answers
                if answers[5] != str(count):
                    client, redirected = clients[answers[5]], redirected + 1
            return count, redirected

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        result = pool.submit(increment)
        try:
            for target in b, a, b:
                shards.move(9000, target)
                shards.await_cleanup()
        finally:
            stop.set()
        count, redirected = result.result()
    assert b.call("GET", HIGH) == str(count) and redirected <= 3, (count, redirected)


def stalled_hand_over(processes):
    """The source refuses to answer the target, which is ready and so cannot know who has the slot."""
    shards = Shards(processes, users=True)
    a, b = shards.start("a", "b")
    shards.move(5, b)
    a.call("SET", HIGH, 0)
    a.call("ACL", "SETUSER", "root", "-dw.slots|release", "-dw.slots|settle")
    shards.plan(9000, b)
    with b.primary.connect() as client:
        def waits():
            began = time.monotonic()
            answer = client.ask("INCR", HIGH)
            assert answer == moved(HIGH, a.primary) or (answer.startswith("TRYAGAIN ") and time.monotonic() - began > 2.9), answer
            return answer.startswith("TRYAGAIN ")
        await_("the target to be ready", waits)
        assert [answer.split()[0] for answer in replies(client, *[f"INCR {HIGH}"] * 100, "PING")] == ["TRYAGAIN"] * 100 + ["PONG"]
    b.call("MSET", LOW, 1, f"{{{LOW}}}second", 1)
    counted = await_("a new count", lambda: re.search("db0:keys=([2-9])", b.call("INFO", "keyspace")))
    assert counted[1] == "2" and b.call("DBSIZE") == 2 and a.call("INCR", HIGH) == 1
    a.call("ACL", "SETUSER", "root", "+@all")
    shards.await_moves(b)
    assert b.call("INCR", HIGH) == 2


def publish(processes):
    shards = Shards(processes, "--notify-keyspace-events", "KA", users=True)
    (a, b), (c,) = shards.start("a", "b", nodes=2), shards.start("c")
    nodes = [*a.nodes, *b.nodes, c.primary]
    listeners = [node.connect() for node in nodes]

    def all_hear(texts, listeners=listeners):
        for listener in listeners:
            assert [listener.reply()[3] for _ in texts] == texts

    for listener in listeners:
        listener.call("PSUBSCRIBE", "*")
    with a.primary.connect() as publisher:
        publisher.pipeline(*(f"PUBLISH news {n}" for n in range(500)), "MULTI", "PUBLISH news multi", "EXEC",
                           ("EVAL", "redis.call('PUBLISH', 'news', 'script')", 0))
        all_hear([*map(str, range(500)), "multi", "script"])
        publisher.call("SET", LOW, 1)
        all_hear(["set"], listeners[:2])
        b.followers[0].call("PUBLISH", "news", "follower")
        all_hear(["follower"])

        c.primary.freeze()
        for _ in range(48):
            publisher.call("PUBLISH", "news", "x" * 2**20)
            for listener in listeners[:4]:
                assert len(read_reply(listener.file)[1][3]) == 2**20
        c.primary.thaw()
        publisher.call("PUBLISH", "news", "last")
        all_hear(["last"], listeners[:4])
        late = sum(1 for _ in iter(lambda: listeners[4].reply()[3], "last"))
        assert late < 48 <= late + a.primary.metric("resp_messages_dropped_total")[0], late

    for items in b"x", struct.pack("<QIHBB", 0, 0, 14, 0, 0) + b"+switch-master":
        says(c.ask("DW.RELAY", items), "invalid")
    c.call("ACL", "SETUSER", "narrow", "on", f">{PASSWORD}", "+@write", "+@link", "~*", "&news")
    with c.primary.connect(login=("narrow", PASSWORD)) as narrow:
        says(narrow.ask("DW.RELAY", ""), "NOPERM", "all channels")


play(redirects, former_primary_never_names_itself_again, fenced_primary, candidate_waits, topology, nodes_stay_listed, slot_leaves, hand_over, stalled_hand_over, publish)
