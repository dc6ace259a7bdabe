"""Tests FUNCTION and FCALL.   usage: functions_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: lua asan tsan coverage

import os
import pathlib
import random
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
sys.path.insert(0, f"{sys.argv[1]}/tests/integration/erasure")
from beside_redis import Redis, peer_path
from markers import deliver, pull, start_named, token
from nodes import Client, Refused, Router, dabbawal, kill_and_promote, read_reply, start_cluster, tool
from processes import await_
from scenes import FOREVER, PASSWORD, SPIN, add_user, play, says, skip

VALKEY = peer_path("valkey")
INCR = "return redis.call('INCR', keys[1])"


def library(name, **bodies):
    """A function whose name begins with "read" has the flag no-writes."""
    return f"#!lua name={name}\n" + "".join(
        f"redis.register_function{{function_name='{function}', callback=function(keys, args) {body} end, "
        f"flags={{{repr('no-writes') * function.startswith('read')}}}}}\n" for function, body in bodies.items())


def load(name, **bodies):
    return "FUNCTION", "LOAD", "REPLACE", library(name, **bodies)


def names(node):
    return [entry[1] for entry in node.call("FUNCTION", "LIST")]


def random_command(rng, payloads):
    name, functions = rng.choice(["a", "b", "A", "c_1"]), rng.sample(["f", "g", "h", "read1", "read2", "F2"], rng.randrange(3))
    bodies = [INCR, "return {keys, args}", "return server.call('GET', keys[1])", f"return {rng.randrange(9)}", "return {ok='fine'}"]
    code = library(name, **{function: rng.choice(bodies) for function in functions})
    bad = ["", "#!lua", "#!lua\n", "#!js name=x\n", "#!lua name=x y\n", "#!lua name=x name=y\n", "#!lua name=a-b\n", "#!lua name=x\nx y",
           "#!lua name=x\nlocal t = math", "#!lua name=x\nredis.call('PING')", "#!lua name=x\ny = 1", "#!lua name=x\nredis.register_function()",
           "#!LUA NAME='x'\nserver.register_function{function_name=7, callback=function() end, description='', flags={'ALLOW-OOM'}}",
           library("x", f="") + library("x", f="").partition("\n")[2], library("x", **{"no good": ""})]
    return rng.choice([
        ("FUNCTION", "LOAD", code), ("FUNCTION", "LOAD", "REPLACE", code), ("FUNCTION", "LOAD", "replace", code), ("FUNCTION", "LOAD", "x", code),
        ("FUNCTION", "LOAD", rng.choice(bad)), ("FUNCTION", "DELETE", name), ("FUNCTION", "STATS"), ("FUNCTION", "KILL"),
        ("FUNCTION", "FLUSH", *rng.choice([["sync"], ["x"], ["sync", "x"], ["x", "y"]])), ("FLUSHALL",),
        ("FUNCTION", "LIST", *rng.choices(["WITHCODE", "LIBRARYNAME", "a*"], k=rng.randrange(4))),
        ("FUNCTION", "RESTORE", rng.choice(payloads), *rng.choice([[], ["APPEND"], ["REPLACE"], ["FLUSH"], ["x"]])),
        *((rng.choice(["FCALL", "FCALL_RO"]), rng.choice(["f", "G", "read1", "READ2", "f2"]), rng.choice([1, 1, 1, 2, -1, 9, "x"]), "k", "v")
          for _ in range(6))])


def comparable(client, command):
    """Valkey's order of libraries and functions is arbitrary, and so is the one that it names among several that exist."""
    reply = read_reply(client.send(command).file)[1]
    if isinstance(reply, Refused):
        text = str(reply).replace("Error registering functions: ERR Function", "Function").partition(" script: ")[0]
        return "already exists" if text.endswith("already exists") else text
    if command[:2] == ("FUNCTION", "LIST"):
        return sorted([*entry[:5], sorted(entry[5]), *entry[6:]] for entry in reply)
    return reply


def replies_and_payloads_match_valkey(processes, node):
    if not os.path.exists(VALKEY):
        return skip("Valkey is not installed")
    servers = Redis(processes, VALKEY).start(), node.start("--durability=os")
    for protocol in (2, 3):
        rng, payloads = random.Random(protocol), ["not a payload"]
        theirs, ours = clients = [server.connect() for server in servers]
        for client in clients:
            client.call("HELLO", protocol)
        for step in range(1000):
            command = random_command(rng, payloads)
            assert (expected := comparable(theirs, command)) == (got := comparable(ours, command)), (step, command, expected, got)
            if step % 40 == 0:
                payloads += [client.call("FUNCTION", "DUMP") for client in clients]


def a_change_is_atomic_and_visible_at_once(node):
    node.start()
    with node.connect() as client:
        commands = [command for i in range(20) for command in (load("l", f=f"return {i}", read=f"return {-i}"), "FCALL f 0", "FCALL_RO read 0")]
        assert client.pipeline(*commands) == [reply for i in range(20) for reply in ("l", i, -i)]
        before = client.call("DW.LSN")
        replies = client.pipeline("MULTI", "SET k 1", load("m", g=INCR), "FCALL g 1 k", "FUNCTION DELETE l", "FCALL f 0", "FUNCTION LIST", "EXEC")[-1]
        assert replies[:4] == ["OK", "m", 2, "OK"] and "not found" in str(replies[4]) and len(replies[5]) == 1, replies
        assert client.call("DW.LSN") == before + 1
        client.pipeline("MULTI", "FUNCTION FLUSH", "SET k 5", ("SET", "", "an empty key fails the transaction"))
        says(client.ask("EXEC"), "ERR")
        assert client.pipeline("MULTI", "FUNCTION STATS", "GET k", "EXEC")[-1] == [
            ["running_script", None, "engines", ["LUA", ["libraries_count", 1, "functions_count", 1]]], "2"]
        client.pipeline("MULTI", "FUNCTION FLUSH")
        says(client.ask("DW.PREPARE", token(), "ACCEPTRISK"), "can only change keys")
    once, call = ("DW.ONCE", token(), "FUNCTION", "LOAD", library("n", h=INCR)), ("DW.ONCE", token(), "FCALL", "h", 1, "k")
    says(node.ask(*call), "Function not found")
    assert node.pipeline(once, once, call, call) == ["n", "n", 3, 3]
    says(node.ask("EVAL", "return redis.call('FUNCTION', 'FLUSH')", 0), "not allowed from script")
    assert names(node) == ["m", "n"]


def a_library_is_loaded_once_and_sees_no_other_script(node):
    counter = library("l", read="calls = calls + 1 return calls", peek="return ARGV").replace("\n", "\nlocal calls = 0 ", 1)
    node.start().call("FUNCTION", "LOAD", counter)
    assert [node.call("FCALL_RO", "read", 0) for _ in range(3)] == [1, 2, 3]
    node.call("EVAL_RO", "return server.SERVER_NAME", 0, "secret")
    says(node.ask("FCALL", "peek", 0), "nonexistent global variable 'ARGV'", "script: peek, on @user_function:3")


def scripts_have_what_valkey_has(node):
    node.start()
    assert node.call("EVAL", "local t = {} for i = 1, 7999 do t[i] = i end return server.call('LPUSH', 'l', unpack(t))", 0) == 7999
    assert node.call("EVAL_RO", "local start = os.clock() repeat until os.clock() > start return os.execute", 0) is None
    says(node.ask("EVAL_RO", "return redis.acl_check_cmd('no such command')", 0), "Invalid command")


def a_long_call_starts_again_if_the_libraries_change(primary, follower):
    """The worker waits for the write of `gate`, which the frozen follower holds up."""
    start_cluster((primary, follower), "--mode=sync", "--ack-timeout=60s")
    primary.await_followers(1)
    slow = SPIN + "redis.call('GET', 'gate') return "
    primary.call(*load("l", f=slow + "1"))
    follower.freeze()
    written = primary.status()["written_lsn"]
    with primary.connect() as gate, primary.connect() as caller, primary.connect() as loader:
        gate.send("SET gate 1")
        primary.await_lsn("written_lsn", written + 1)
        caller.pipeline("MULTI", load("m", g=""), "FCALL f 0")
        caller.send("EXEC")
        await_("the worker", lambda: "dw_long_writes_running:1" in primary.call("INFO", "stats"))
        loader.send(load("l", f=slow + "2"))
        primary.await_lsn("written_lsn", written + 2)
        follower.thaw()
        assert (gate.reply(), loader.reply(), caller.reply()) == ("OK", "l", ["m", 2])
    assert names(primary) == ["l", "m"] and primary.call("FCALL", "f", 0) == 2


def functions_can_be_stopped_and_have_limits(node):
    node.start("--script-memory=16MiB").call(*load("l", f="redis.call('SET', keys[1], 1)" + FOREVER, big="return ('x'):rep(2^25)"))
    with node.connect() as caller:
        caller.send("FCALL f 1 k")
        await_("the call", lambda: "dw_long_writes_running:1" in node.call("INFO", "stats"))
        assert await_("the call", lambda: node.call("FUNCTION", "STATS")[1])[:4] == ["name", "f", "command", ["FCALL", "f", "1", "k"]]
        assert node.call("INCR", "other") == 1
        says(node.ask("SCRIPT", "KILL"), "NOTBUSY")
        assert node.call("FUNCTION", "KILL") == "OK"
        says(caller.raw().decode(), "killed by user with FUNCTION KILL")
    assert not node.call("EXISTS", "k")
    says(node.ask("FCALL", "big", 0), "--script-memory")
    says(node.ask("FUNCTION", "LOAD", library("long", g="") + " " * 2**20), "too long")
    many = "#!lua name=many\nlocal function f() end for i = 1, {} do redis.register_function('f' .. i, f) end"
    says(node.ask("FUNCTION", "LOAD", many.format(9999)), "at most 1000 libraries, with 10000 functions")
    assert node.call("FUNCTION", "LOAD", many.format(9998)) == "many"
    node.restart("--script-timeout=10ms")
    says(node.ask("FUNCTION", "LOAD", "#!lua name=endless\n" + FOREVER), "FUNCTION LOAD timeout")
    assert names(node) == ["l", "many"]


def only_full_administrators_supply_code(node):
    add_user(node.start(), "root")
    users = {"writer": ("+@read", "+@write", "~*"), "tenant": ("+@all", "~a:*"), "operator": ("+@admin",), "reader": ("+@read", "~a:*")}
    for name, rules in users.items():
        add_user(node, name, *rules)
    root, *others = (node.connect(login=(name, PASSWORD)) for name in ("root", *users))
    _, tenant, _, reader = others
    root.call(*load("l", f="return redis.call('INCR', args[1]) -- hunter2\n", read="return 1"))
    payload = root.call("FUNCTION", "DUMP")
    for user in others:
        for words in (load("l", f=""), ("FUNCTION", "DELETE", "l"), ("FUNCTION", "FLUSH"), ("FUNCTION", "RESTORE", payload, "FLUSH")):
            says(user.ask(*words), "NOPERM")
    assert tenant.call("FCALL", "f", 0, "a:1") == reader.call("FCALL_RO", "read", 0) == 1
    says(tenant.ask("FCALL", "f", 0, "b:1"), "can't access")
    says(reader.ask("FCALL", "read", 0), "NOPERM")
    root.pipeline("MULTI", "FUNCTION DELETE none", "FUNCTION DELETE l", ("FUNCTION", "RESTORE", payload), "EXEC")
    await_("the audit log", lambda: "function|restore l " in node.audit_log())
    events = [(entry["what"].split()[:2], entry.get("why")) for entry in node.audit_entries()
              if entry["event"] == "command" and entry["user"] == "root"]
    assert events == [(["function|load", "l"], None), (["function|delete"], "the command failed"), (["function|delete", "l"], None),
                      (["function|restore"], None), (["function|restore", "l"], None)], events
    assert "hunter2" not in node.audit_log()


def libraries_survive_and_are_encrypted(processes, primary, follower, restored):
    key, archive = f"--key-file={processes.dir}/key", f"file://{processes.dir}/archive"
    dabbawal("keys", "init", f"{processes.dir}/key")
    secret = random.Random(1).randbytes(16).hex()
    start_cluster((primary, follower), "--mode=sync", key)
    primary.await_followers(1)
    router = Router(processes, primary, follower).start()
    router.await_followers(1)
    with router.connect() as client:
        assert client.pipeline(load("l", f=INCR, read=f"return '{secret}'"), "FCALL_RO read 0", "FLUSHALL", "FCALL f 1 k") == ["l", secret, "OK", 1]
        assert names(client) == ["l"]
    follower.await_lsn("applied_lsn", primary.status()["commit_lsn"])
    assert follower.call("FCALL_RO", "read", 0) == secret and follower.call("FUNCTION", "DUMP") == primary.call("FUNCTION", "DUMP")
    for words in (("FUNCTION", "FLUSH"), ("FCALL", "f", 1, "k")):
        says(follower.ask(*words), "READONLY")
    dabbawal("backup", archive, "--from", primary.resp, key)
    dabbawal("restore", archive, restored.dir, key)
    assert restored.start(key).call("FCALL_RO", "read", 0) == secret
    restored.kill()
    assert restored.start(key).call("FCALL", "f", 1, "k") == 2
    kill_and_promote(primary, follower, force=True)
    router.await_primary(follower)
    assert router.call("FCALL_RO", "read", 0) == secret
    assert not [path for path in pathlib.Path(processes.dir).rglob("*") if path.is_file() and secret.encode() in path.read_bytes()]


def a_bootstrap_brings_the_libraries(primary, follower):
    primary.start("--retain-bytes=0", "--segment-bytes=65536", "--memtable=65536").call(*load("l", read="return 1"))
    lsn = primary.status()["commit_lsn"]
    await_("the log to be trimmed", lambda: primary.set("filler", os.urandom(20000).hex()) and primary.status()["oldest_lsn"] > lsn)
    follower.follows = primary
    follower.start().await_status("the bootstrap", lambda status: status["bootstraps"])
    assert follower.call("FCALL_RO", "read", 0) == 1


def a_link_carries_the_writes_but_not_the_libraries(here, there):
    start_named(here, there)
    for node in (here, there):
        dabbawal("merge", "set", node.resp, "count:", "counter")
    pull(here, there)
    pull(there, here)
    with here.connect() as client:
        assert client.pipeline("MULTI", load("l", f=INCR), "FCALL f 1 count:a", "EXEC")[-1] == ["l", 1]
    deliver(here, there)
    assert there.call("GET", "count:a") == "1" and names(there) == []


def an_export_carries_the_libraries(processes, source, target):
    source.start().pipeline(load("l", f=INCR), "SET k 1")
    target.start()
    for origin in (source.address, source.dir):
        target.pipeline("FUNCTION FLUSH", "FLUSHALL")
        dabbawal("export", origin, "--output", "all.resp")
        dabbawal("load", target.address, "all.resp")
        assert target.call("FCALL", "f", 1, "k") == 2
    says(tool("export", source.address).stderr, "the export has no libraries")
    assert "FUNCTION" not in dabbawal("export", source.address, "--format=resp", "--prefix=k")
    add_user(source, "default", "+@all", "~*", "nopass", "-function|dump")
    says(dabbawal("export", source.address, "--format=resp"), "the export has no libraries", "NOPERM", "exported 1 keys")
    with Client(Redis(processes).start().resp) as redis:
        redis.socket.sendall(pathlib.Path("all.resp").read_bytes())
        while redis.reply() != "dabbawal-export-end":
            pass
        assert redis.call("FCALL", "f", 1, "k") == 2


play(replies_and_payloads_match_valkey, a_change_is_atomic_and_visible_at_once, a_library_is_loaded_once_and_sees_no_other_script,
     a_long_call_starts_again_if_the_libraries_change, functions_can_be_stopped_and_have_limits, only_full_administrators_supply_code,
     libraries_survive_and_are_encrypted, a_bootstrap_brings_the_libraries, a_link_carries_the_writes_but_not_the_libraries,
     an_export_carries_the_libraries, scripts_have_what_valkey_has)
