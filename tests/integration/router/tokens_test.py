"""Tests that the router's tokens keep long replies, and that clients cannot see them. Usage: tokens_test.py SOURCE_DIR BUILD_DIR [TEST...]"""
# test: asan tsan coverage lua

import re
import shlex
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, Router
from routed import new_cluster, switch_over
from scenes import PASSWORD, add_user, has_tsan, play, says

LARGEST_VALUE = 64 << 20

# Each line runs after those before it. A semicolon separates the commands of a transaction.
WRITES = r"""
SET s 1|SET s 2 NX|SET s 2 XX GET|SET s 3 EX 9000|SET s 4 KEEPTTL|SET s 4 NOSUCH|SETNX t a|SETEX t 9000 b|PSETEX t 9000000 c|GETSET t d
MSET a 1 b 2|MSETNX a 1 c 3|APPEND t e|SETRANGE t 1 f|SETBIT t 1 0|BITFIELD t INCRBY u2 0 1 OVERFLOW FAIL INCRBY u2 0 9|BITOP AND c a b
INCR s|DECR s|INCRBY s 2|DECRBY s 2|INCRBYFLOAT s 1.5|INCR t|GETEX s PERSIST|GETEX s EX 9000|GETEX none|GETDEL c|GETDEL none
EXPIRE a 9000|PEXPIRE a 9000000|EXPIREAT a 9000000000|PEXPIREAT a 9000000000000|PERSIST a|EXPIRE b -1|EXPIRE none 1
RENAME a b|RENAMENX b a|RENAME none b|COPY a b|MOVE b 1|DEL a none|UNLINK s
MSETEX 2 a 1 b 2 EX 9000|MSETEX 1 a 2 NX|DELIFEQ b 2|DELIFEQ b 2|PFADD u a b|PFADD u a|PFMERGE v u|GEOADD p 1 1 a 2 2 b
GEOSEARCHSTORE q p FROMMEMBER a BYRADIUS 9 km|GEORADIUS p 1 1 900 km WITHCOORD WITHDIST|GEORADIUSBYMEMBER p a 9 km STORE q
HSET h f 1|HSETNX h g 2|HMSET h i 3|HINCRBY h f 1|HINCRBYFLOAT h f 0.5|HDEL h g|INCR h
RPUSH l 1 2 3 4 5 6 7 8 9 10 11 12|LPUSH l 0|LPUSHX l 0|RPUSHX l 13|LINSERT l BEFORE 3 2|LSET l 0 1|LREM l 1 2|LTRIM l 1 -1|SORT l STORE sorted
SORT l BY nosort GET none*|LPOP l|RPOP l 2|LPOP none|LPOP none 2|LMOVE l m LEFT RIGHT|RPOPLPUSH l m|LMPOP 1 l LEFT|LMPOP 1 none LEFT
BLPOP l 1|BRPOP l 1|BLMOVE l m LEFT LEFT 1|BRPOPLPUSH l m 1|BLMPOP 1 1 m LEFT COUNT 9|BLPOP none 0.001|BLMOVE none m LEFT LEFT 0.001
SADD e 1 2 3|SREM e 3|SMOVE e f 1|SUNIONSTORE g e f|SINTERSTORE g e g|SDIFFSTORE g e f|SPOP e|SPOP f 2|SPOP none
ZADD z 1 a 2 b 3 c 4 d 5 e 6 f 7 g 8 h 9 i 10 j 11 k 12 l|ZADD z INCR 0.5 a|ZINCRBY z 1 l|ZUNIONSTORE y 1 z|ZINTERSTORE y 1 z|ZDIFFSTORE y 1 z
ZRANGESTORE y z 0 3|ZREM y a|ZREMRANGEBYRANK y 0 0|ZREMRANGEBYSCORE y 3 3|ZREMRANGEBYLEX y - +|ZPOPMIN z|ZPOPMAX z 2|ZMPOP 1 z MIN
BZPOPMIN z 1|BZPOPMAX z 1|BZMPOP 1 1 z MAX|ZMPOP 1 none MIN
XADD x 1-1 f v|XADD x MAXLEN 5 2-1 f v|XGROUP CREATE x g 0|XGROUP CREATECONSUMER x g c|XREADGROUP GROUP g c STREAMS x >|XREADGROUP GROUP g c STREAMS x >
XCLAIM x g d 0 1-1|XAUTOCLAIM x g c 0 0|XACK x g 1-1|XDEL x 1-1|XTRIM x MAXLEN 0|XSETID x 9-9|XGROUP DESTROY x g
EVAL "return {1, false, true, 'x', {ok='A'}, {err='E'}, {double=1.5}, {map={a=1}}, {set={b=true}}}" 0
EVAL "redis.setresp(3) return {true, false, redis.call('HGETALL', 'h'), {big_number='12'}, {verbatim_string={format='txt', string='a'}}}" 0
EVAL "redis.call('APPEND', 't', 'g') redis.call('PUBLISH', 'news', 'script') return {redis.call('DBSIZE'), redis.call('KEYS', 't')}" 0
EVAL "redis.call('SET', 'a', 1) error('x')" 0|EVALSHA ffffffffffffffffffffffffffffffffffffffff 0
INCR a ; GET none ; PING ; CONFIG GET maxclients ; PUBSUB NUMSUB news ; CLIENT GETNAME ; PUBLISH news transaction
ZPOPMIN z 1 ; HGETALL h ; BLPOP none 1 ; CONFIG GET maxclients ; EVAL "return {false, {double=2}}" 0
FLUSHDB|FLUSHALL
"""


def request(words, token=None):
    """Returns the commands to send. Only the reply to the last one matters."""
    commands = [part.split("\0") for part in "\0".join(words).split("\0;\0")]
    if len(commands) > 1:
        commands = [["MULTI"], *commands, ["EXEC"]]
    return [*commands[:-1], ["DW.ONCE", token, *commands[-1]] if token else commands[-1]]


def last_reply(client, commands):
    """Leaves out the LSNs that a node sends to a router."""
    client.send(*commands)
    replies = []
    while len(replies) < len(commands):
        if not (reply := client.raw()).startswith(b"@"):
            replies.append(reply)
    return replies[-1]


def messages_until_now(node, listener):
    node.call("PUBLISH", "end", "")
    return list(iter(lambda: tuple(listener.reply()[2:]), ("end", "")))


def calls(node):
    found = re.findall(r"cmdstat_(\S+):calls=(\d+),.*,(rejected_calls=.*)", node.call("INFO", "commandstats"))
    return {name: rest for name, *rest in found if name not in ("dw.token", "ping")}


def writes_look_the_same_with_a_token(processes):
    nodes = [Node(processes, name).start("--notify-keyspace-events", "KEA") for name in ("plain", "once")]
    listeners = [node.connect() for node in nodes]
    for node, listener in zip(nodes, listeners, strict=True):
        node.call("SET", "upgrade", 1, "EX", 9000)
        listener.call("PSUBSCRIBE", "*")
    for protocol in 2, 3:
        clients = [node.connect() for node in nodes]
        for client in clients:
            client.call("HELLO", protocol)
        for line in re.split(r"[|\n]", WRITES.strip()):
            words, token = shlex.split(line), clients[1].call("DW.TOKEN")
            plain, once = (
                (last_reply(client, request(words, own)), messages_until_now(node, listener))
                for node, client, listener, own in zip(nodes, clients, listeners, (None, token), strict=True))
            assert plain == once, (protocol, line, plain, once)
            if protocol == 3:  # a repeat; with RESP2 there is none, so that the statistics can be compared
                assert (last_reply(clients[1], request(words, token)), messages_until_now(nodes[1], listeners[1])) == (plain[0], []), line
        if protocol == 2:
            assert calls(nodes[0]) == calls(nodes[1]), (calls(nodes[0]), calls(nodes[1]))


def a_client_is_shown_with_its_own_command(processes):
    node = Node(processes, "n").start()
    client = Router(processes, node).start().connect()
    client.call("CLIENT", "SETNAME", "routed")
    node.call("CONFIG", "SET", "slowlog-log-slower-than", 0)
    client.call("INCR", "n")
    assert re.search(r"name=routed .*cmd=incr\b", node.call("CLIENT", "LIST"))
    says(client.ask("SET", "k", "v", "NOSUCH"), "ERR syntax error")
    logged = [entry[3] for entry in node.call("SLOWLOG", "GET", -1)]
    assert ["incr", "n"] in logged and ["SET"] in logged and "dw.once" not in str(logged).lower(), logged


def a_reader_is_denied_its_own_command(processes):
    node = Node(processes, "n").start()
    add_user(node, "root")
    add_user(node, "reader", "+@read", "~*")
    with open("password", "w") as file:
        file.write(PASSWORD)
    router = Router(processes, node).start("--user", "reader", "--password-file", "password")
    for line in "SET k v", "EVAL return 0", "GET k ; SET k v":
        direct, routed = (last_reply(server.connect(login=("reader", PASSWORD)), request(line.split())) for server in (node, router))
        assert direct == routed and direct.startswith(b"-"), (direct, routed)


def noloop_hides_a_write_with_a_token(n1):
    client = n1.start().connect()
    client.pipeline(("HELLO", 3), ("CLIENT", "TRACKING", "ON", "BCAST", "NOLOOP"))
    assert client.call("DW.ONCE", client.call("DW.TOKEN"), "INCR", "own") == 1
    n1.call("SET", "other", 1)
    assert client.reply() == ["invalidate", ["other"]]


def as_router(node):
    client = node.connect()
    client.call("DW.ROUTED", 0)
    return client


def the_next_primary_repeats_a_long_reply(processes):
    """TSan is slow with large values, so only the other builds test the limit. Its value still exceeds STORE_BULK_BYTES."""
    largest = 9 << 20 if has_tsan() else LARGEST_VALUE
    old, new = new_cluster(processes, 2, "--ack-timeout=60s")
    job = "j" * 100000
    old.pipeline(("RPUSH", "jobs", *[job] * 3), ("SET", "value", job), ("SETRANGE", "largest", largest - 1, "x"))
    lines = "BRPOP jobs 0", "GETSET value new", "LPOP jobs ; DEL none", "EVAL return(redis.call('LPOP','jobs')) 0", "GETDEL largest"
    requests = [request(line.split(), old.call("DW.TOKEN")) for line in lines]
    first = [last_reply(as_router(old), commands) for commands in requests]
    assert all(len(reply) > len(job) for reply in first) and len(first[-1]) > largest
    new.await_lsn("applied_lsn", old.status()["written_lsn"])  # catching up could outlast the switchover's timeout
    switch_over(old, new)
    for commands, reply in zip(requests, first, strict=True):
        again = last_reply(as_router(new), commands)
        assert again == reply, (commands, again[:100])
    assert new.call("KEYS", "*") == ["value"]


def a_reply_that_cannot_be_stored_changes_nothing(processes):
    node = Node(processes, "n").start()
    router = Router(processes, node).start()
    node.call("SETRANGE", "k", LARGEST_VALUE // 64, "x")
    words = f"MGET {'k ' * 64}; DEL k".split()
    says(last_reply(router.connect(), request(words))[:200].decode(), "-ERR nothing was done: the reply of")
    assert node.call("EXISTS", "k") == 1
    assert last_reply(node.connect(), request(words, node.call("DW.TOKEN"))).endswith(b":1\r\n")  # only a router needs the reply


def a_long_reply_is_not_stored_if_nothing_changed(processes):
    node = Node(processes, "n").start()
    value = "v" * 100000
    node.call("SET", "k", value)
    for line in "EVAL return(redis.call('GET','k')) 0", "SET k new NX GET", "GET k ; PING ; DEL none":
        commands = request(line.split(), node.call("DW.TOKEN"))
        assert value.encode() in last_reply(as_router(node), commands)
        says(last_reply(as_router(node), commands)[:200].decode(), "-TRYAGAIN nothing was changed")
    once = "DW.ONCE", node.call("DW.TOKEN"), "SET", "k", "new", "NX", "GET"
    client = Router(processes, node).start().connect()
    assert client.call(*once) == value
    node.call("DEL", "k")
    says(client.ask(*once), "TRYAGAIN nothing was changed")
    assert node.call("EXISTS", "k") == 0  # a delayed attempt must not write after the client has seen no change


play(writes_look_the_same_with_a_token, a_client_is_shown_with_its_own_command, a_reader_is_denied_its_own_command,
     noloop_hides_a_write_with_a_token, the_next_primary_repeats_a_long_reply, a_reply_that_cannot_be_stored_changes_nothing,
     a_long_reply_is_not_stored_if_nothing_changed)
