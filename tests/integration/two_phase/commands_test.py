"""Tests the commands of two-phase commit with real daemons: Redis clients, users, operators, the router and failovers."""
# test: asan tsan coverage lua

import io
import json
import os
import pathlib
import socket
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from clusters import address, await_nothing_listed, guide_blocks, listed, start_sync
from nodes import Client, Router, dabbawal, execute, kill_and_promote
from processes import HOST, await_, free_ports
from scenes import play, says

RISK = "ACCEPTRISK"
without_resolver = clock.slowed  # the resolver aborts an undecided transaction after 5 seconds


def shown(reply):
    """Returns a reply as one line of text: "+OK", "-ERR ...", ":1", "$-1", "value" or "[...]"."""
    line = reply.readline().decode().rstrip()
    if line[0] == "*" and line != "*-1":
        return f"[{' '.join(shown(reply) for _ in range(int(line[1:])))}]"
    return reply.read(int(line[1:]) + 2)[:-2].decode() if line[0] == "$" and line != "$-1" else line


class Session(Client):
    def __init__(self, port, *login):
        super().__init__(port, login=login)

    def last(self, *commands):
        self.send(*commands)
        return shown(io.BytesIO([self.raw() for _ in commands][-1]))

    def expect(self, command, start):
        reply = self.last(command)
        assert reply.startswith(start), (command, reply)

    def prepare(self, options, *commands, txn=None, start="["):
        txn = txn or self.last("DW.TOKEN")
        self.last("MULTI", *commands)
        self.expect(f"DW.PREPARE {txn} {options}", start)
        return txn

    def cluster(self):
        return self.last("INFO replication").split("master_replid:")[1][:32]


TRANSFER, ADD_CREDENTIALS, GIVE_ADDRESSES = guide_blocks("sh")  # a new block needs a scene that runs it


def run_guide(block, a, b, **variables):
    env, strict = {"A": a.address, "B": b.address, "DATA": b.dir, **variables}, []  # a pasted transfer must be safe without -e
    if "user add" in block:
        env, strict = {**env, "DABBAWAL_USER": "root", "DABBAWAL_PASSWORD_FILE": "b-password"}, ["-e"]
    done = execute("bash", "-u", *strict, "-c", block, env=env)
    assert done.returncode == 0, done
    return done.stdout


def refusals_and_operators(node, restored):
    archive = f"file://{node.processes.dir}/archive"
    os.mkdir(archive[7:])
    c = Session(node.start("--mode", "async").resp)
    c.expect(f"DW.PREPARE {c.last('DW.TOKEN')}", "-ERR DW.PREPARE without MULTI")
    c.prepare("", "SET k 1", start="-NOREPLICAS")
    c.last("SET text x", "WATCH text", "SET text y")
    c.prepare(RISK, "SET k 1", start="-CONFLICT")
    c.prepare(RISK, "SET k 1", "INCR text", start="-ERR nothing was prepared: command 2")
    c.prepare(RISK, "SET k 1", "PUBLISH news x", start="-ERR nothing was prepared")
    c.prepare(RISK, "SET k 1", "NOSUCH", start="-EXECABORT")
    for options in ("DECIDER", f"DECIDER {c.cluster()} 0", f"DECIDER {c.cluster()} 2 2", "DECIDER x 0 2", "USER a", "SOON"):
        c.prepare(f"{RISK} {options}", "SET k 1", start="-ERR")
    c.prepare("", "SET k 1", txn="not-an-id", start="-ERR")
    assert c.last("MULTI", "DW.PREPARE", "EXEC") == "-ERR EXEC without MULTI"
    late = c.last("DW.TOKEN")
    assert c.last(f"DW.TOKEN {late}", f"DW.ABORT {late}").startswith("-ERR")
    c.expect(f"DW.COMMIT {late} {RISK}", "-ERR DW_NOT_FOUND")
    c.expect(f"DW.ABORT {late} {RISK}", "+OK")
    c.prepare(RISK, "SET k 1", txn=late, start="-CONFLICT")
    assert listed(node) == [] and c.last("GET k") == "$-1"

    txn = c.prepare(RISK, "SET k 1", "GET text", "RPUSH list a", start="[+OK y :1]")
    assert c.last("GET k") == "$-1"
    assert c.last("INCR k", f"DW.COMMIT {txn}", f"DW.COMMIT {txn}", "GET k") == "2", "a commit must overtake a waiting write"
    c.expect(f"DW.ABORT {txn}", "-CONFLICT")

    txn = c.prepare(RISK, "SET k 3", "GET text")
    entry, = listed(node)
    assert (entry["id"], entry["state"], entry["keys"], entry["restored"]) == (txn, "prepared", ["k", "text"], False), entry
    assert [(lock["key"], lock["access"]) for lock in listed(node, txn)] == [("k", "write"), ("text", "read")]
    says(dabbawal("prepared", "list", node.resp), txn, '"k" "text"', " ago")
    says(dabbawal("status", node.resp), "prepared transactions: 1")
    assert node.status()["prepared"]["count"] == 1 and node.metric("prepared_transactions") == [1]

    dabbawal("backup", archive, "--from", node.resp)
    after_backup = c.last("DW.TOKEN")
    says(dabbawal("restore", archive, restored.dir), "contains 1 prepared transaction", txn)
    assert "prepared-old" in [f["finding"] for f in restored.start("--mode", "async").status()["findings"]]
    assert listed(restored)[0]["restored"]
    Session(restored.resp).expect(f"DW.DECISION {txn} {c.cluster()} {RISK}", "+unknown")
    later = Session(restored.resp)
    later.expect(f"DW.DECISION {after_backup} {later.cluster()} {RISK}", "+unknown")

    says(dabbawal("prepared", "resolve", restored.resp, txn, "commit", code=2), "warning", "--force")
    says(dabbawal("prepared", "resolve", restored.resp, c.last("DW.TOKEN"), "abort", "--force", code=1), "no record")
    says(dabbawal("prepared", "resolve", restored.resp, txn, "commit", "--force"), "warning", "OK")
    forced = dabbawal("prepared", "resolve", node.resp, txn, "abort", "--force", "--json")
    assert json.loads(forced.splitlines()[-1]) == {"id": txn, "forced": "abort"}
    assert (restored.redis.get("k"), node.redis.get("k")) == (b"3", b"2")
    await_("the audit entry", lambda: f"dw.force|abort {txn}" in node.audit_log())


@clock.controlled()
def users_and_credentials(a, b):
    password = "a-long-enough-password"
    pathlib.Path(f"{a.processes.dir}/b-password").write_text(password)
    os.chmod(f"{a.processes.dir}/b-password", 0o600)
    for node in (a, b):
        node.start("--mode", "async")
        for user in ("root +@all ~*", "app +@read +@write ~*", "other +@read +@write ~*", "watcher +@monitor"):
            name, rules = user.split(" ", 1)
            login = () if name == "root" else ("root", password)
            Session(node.resp, *login).expect(f"ACL SETUSER {name} on >{password} {rules}", "+OK")
    run_guide(ADD_CREDENTIALS, a, b)
    allowed = pathlib.Path(f"{b.dir}/link-credentials/bank-a/remotes")
    guide_list = allowed.read_text()
    at_a, at_b, other = Session(a.resp, "app", password), Session(b.resp, "app", password), Session(a.resp, "other", password)
    watcher, decider = Session(a.resp, "watcher", password), at_a.cluster()
    route = f"{RISK} DECIDER {decider} 1 2 REMOTES {address(a)}"
    at_b.prepare(route, "SET k 1", start="-NOPERM")
    at_b.prepare(f"{route} CREDENTIALS bank-c", "SET k 1", start="-ERR nothing was prepared: this node's data directory has neither")
    at_b.prepare(f"{route},{address(b)} CREDENTIALS bank-a", "SET k 1", start="-ERR nothing was prepared: the file link-credentials")
    with without_resolver():
        txn = at_b.prepare(f"{route} USER bank-b CREDENTIALS bank-a", "SET k 1")
        allowed.write_text(address(b))
        at_a.prepare(f"{RISK} DECIDER {decider} 0 2", "SET secret 1", txn=txn)
        for command in (f"DW.COMMIT {txn}", f"DW.ABORT {txn}", f"DW.DECISION {txn} {decider}", f"DW.FORCE ABORT {txn}"):
            other.expect(command, "-NOPERM")
        watched = watcher.last("DW.PREPARED")
        assert other.last("DW.PREPARED") == other.last(f"DW.PREPARED {txn}") == "[]" and txn in watched and "secret" not in watched
        says(at_a.last("DW.PREPARED"), txn, "secret")
        at_a.expect(f"DW.COMMIT {txn}", "+OK")
        at_b.expect(f"DW.COMMIT {txn}", "+OK")
    other.expect(f"DW.DECISION {txn} {decider} CONFIRM 1", "-NOPERM")
    await_("the refusal to send the password", lambda: f"does not list {address(a)}" in b.log())
    says(at_a.last("DW.PREPARED"), "unconfirmed 1 ")
    allowed.write_text(guide_list)
    await_("the confirmation", lambda: at_a.last("DW.PREPARED") == at_b.last("DW.PREPARED") == "[]")

    # The operator lists the decider's new address, and that finishes a transaction which names only the old one.
    gone = f"{HOST}:{free_ports(1)[0]}"
    allowed.write_text(gone)
    Session(a.resp, "root", password).expect(f"ACL SETUSER bank-c on >{password} +@link", "+OK")
    with without_resolver():
        txn = at_b.prepare(f"{RISK} DECIDER {decider} 1 2 REMOTES {gone} USER bank-c CREDENTIALS bank-a", "SET k 2")
        at_a.prepare(f"{RISK} DECIDER {decider} 0 2", txn=txn)
        at_a.expect(f"DW.COMMIT {txn}", "+OK")
        at_b.expect(f"DW.COMMIT {txn}", "+OK")
    allowed.write_text(guide_list)
    await_("the confirmation", lambda: at_a.last("DW.PREPARED") == at_b.last("DW.PREPARED") == "[]")


def start_router(node):
    return Router(node.processes, node).start().resp


def a_refused_multi_runs_nothing(a1, a2):
    start_sync(a1, a2)
    admin = Session(a1.resp)
    admin.expect("ACL SETUSER default", "+OK")
    admin.expect("ACL SETUSER app on >secret ~* +@all", "+OK")
    router = start_router(a1)
    half_sent, known = Session(router, "app", "secret"), Session(router, "app", "secret")
    assert known.last("MULTI", "EXEC") == "[]" and half_sent.last("MULTI", "INCR alone") == "+QUEUED"
    admin.expect("ACL SETUSER app -multi", "+OK")
    for port in (a1.resp, router):
        c = Session(port, "app", "secret")
        for end, reply in (("EXEC", "-EXECABORT"), (f"DW.PREPARE {c.last('DW.TOKEN')}", "-EXECABORT"), ("DISCARD", "+OK")):
            c.expect("MULTI", "-NOPERM")
            c.expect("INCR alone", "-ERR nothing was done")
            c.expect(end, reply)
            c.expect("GET alone", "$-1")
        c.expect("MULTI", "-NOPERM")
        assert c.last("RESET", "GET alone") == "$-1"
    assert Session(a1.resp, "app", "secret").last("MULTI", "INCR alone", "EXEC", "GET alone") == "$-1"

    waiting = Session(router, "app", "secret")
    waiting.expect("MULTI", "-NOPERM")
    dabbawal("switchover", a1.resp, a2.resp, "--timeout", "30s")
    await_("the router to follow", lambda: Session(router).last("SET moved 1") == "+OK")
    waiting.expect("INCR alone", "-ERR nothing was done")
    half_sent.expect("INCR alone", "-NOPERM")
    half_sent.expect("EXEC", "-NOPERM")
    known.send("MULTI", "INCR alone")
    for error in ("-NOPERM", "-ERR nothing was done"):
        says(known.raw().decode(), error)
    known.expect("INCR alone", "-ERR nothing was done")
    known.expect("EXEC", "-EXECABORT")

    Session(a2.resp).expect("ACL SETUSER app +multi", "+OK")
    assert waiting.last("MULTI", "INCR together", "EXEC") == "[:1]"
    waiting.expect("ACL SETUSER default off", "+OK")
    assert Session(a2.resp).last("MULTI", "AUTH app secret", "INCR alone", "EXEC", "GET alone") == "$-1"


@clock.controlled()
def users_are_kept_apart(node):
    admin = Session(node.start("--mode", "async").resp)
    for user in ("default", "anna on >secret ~a:* +@all", "ben on >secret ~* +@all", "olga on >secret +@admin"):
        admin.expect(f"ACL SETUSER {user}", "+OK")
    anna, ben = Session(node.resp, "anna", "secret"), Session(node.resp, "ben", "secret")
    for scan in ("KEYS a:*", "SCAN 0 MATCH a:*", "RANDOMKEY", "EVAL \"return redis.call('KEYS', 'a:*')\" 0"):
        anna.prepare(RISK, "SET a:1 1", scan, start="-ERR nothing was prepared: the transaction would lock keys outside")
    admin.expect("HSET b:private field 1", ":1")
    txn = ben.prepare(RISK, "SET a:1 1", "HSET b:private field 2")
    admin.expect("DW.MERGE NAME here", "+OK")
    visible = anna.last("DW.PREPARED") + anna.last(f"DW.PREPARED {txn}")
    with clock.slowed():  # the check of existing keys gives up after 2 seconds
        visible += Session(node.resp, "olga", "secret").last(f"DW.LINK ADD other {address(node)} PREFIX b:")
    says(visible, txn, "a:1", "nothing was linked")
    assert "private" not in visible + anna.last("DW.STATUS") + node.page("/events")
    ben.expect(f"DW.ABORT {txn}", "+OK")

    def fill(client, count, *commands):
        stem = client.last("DW.TOKEN")[:-4]
        for start in range(0, count, 256):
            client.last(*(c for i in range(start, min(start + 256, count)) for c in ("MULTI", *commands, f"DW.PREPARE {stem}{i:04x} {RISK}")))
        client.prepare(RISK, *commands, start="-OVERLOADED")

    fill(anna, 5000)
    fill(ben, 512, "KEYS nothing")
    admin.prepare(RISK, "KEYS nothing")
    assert len(node.redis.execute_command("DW.PREPARED")) == 5000 + 512 + 1


def the_guide_aborts_after_a_refused_prepare(a1, a2, b):
    start_sync(a1, a2)
    b.start("--mode", "async")
    for first, second in ((a1, b), (b, a1)):
        assert run_guide(TRANSFER, first, second).startswith("aborted")
        assert a1.redis.keys() == b.redis.keys() == [] and listed(a1) == listed(b) == []


@clock.controlled()
def an_operator_gives_the_addresses_of_a_replaced_decider(moved, b):
    c, at_decider = Session(b.start("--mode", "async").resp), Session(moved.start("--mode", "async").resp)
    decider = at_decider.cluster()
    dabbawal("declare-copy", moved.resp)  # it then finishes an empty transaction only if it has made the id
    with socket.socket() as refusing:
        refusing.bind((HOST, 0))
        with without_resolver():
            txn = at_decider.prepare(f"{RISK} DECIDER {decider} 0 2")
            c.prepare(f"{RISK} DECIDER {decider} 1 2 REMOTES {HOST}:{refusing.getsockname()[1]}", "SET k 1", txn=txn)
            at_decider.expect(f"DW.COMMIT {txn}", "+OK")
        await_("the status to name the transaction", lambda: b.status()["prepared"]["oldest_id"] == txn)
        run_guide(GIVE_ADDRESSES, moved, b, decider=decider, options=RISK)
        await_nothing_listed(moved, b)
    assert c.last("GET k") == "1"
    c.expect(f"DW.DECISION {txn} {c.cluster()} {RISK}", "+committed")
    await_("the status to name no transaction", lambda: b.status()["prepared"]["oldest_id"] == "")


def healthy_deciders_are_found(a1, a2, a3, b):
    start_sync(a1, a2, a3)
    c = Session(b.start("--mode", "async").resp)
    decider = Session(a1.resp).cluster()

    def prepare(key, cluster, remotes):
        return c.prepare(f"{RISK} DECIDER {cluster} 1 2 REMOTES {remotes}", f"SET {key} 1")

    def prepared():
        return {entry["keys"][0] for entry in listed(b) if entry["keys"]}

    with socket.create_server((HOST, 0), backlog=1000) as frozen, socket.socket() as refusing:
        refusing.bind((HOST, 0))
        silent, gone = (f"{HOST}:{s.getsockname()[1]}" for s in (frozen, refusing))
        for i in range(70):
            prepare("dead" + str(i), f"{i + 1:032x}", silent if i % 2 else gone)
        prepare("through-a-follower", decider, f"{silent},{address(a2)}")
        await_("the resolver to find the primary", lambda: "through-a-follower" not in prepared())
        kill_and_promote(a1, a2, a3)
        prepare("through-the-old-primary", decider, address(a1))
        await_("only the dead deciders to be left", lambda: prepared() == {f"dead{i}" for i in range(70)})
        b.stop()


@clock.controlled()
def a_dead_caller_and_failovers_behind_the_router(a1, a2, a3, b1, b2, b3):
    start_sync(a1, a2, a3)
    start_sync(b1, b2, b3)
    with without_resolver():
        assert run_guide(TRANSFER, a1, b1) == "committed\nOK\n"
    assert (a1.redis.get("alice"), b1.redis.get("bob")) == (b"-10", b"10")
    await_nothing_listed(a1, b1)

    port = start_router(a1)
    a, b, watcher = Session(port), Session(b1.resp), Session(port)
    decider = a.cluster()
    second = f"DECIDER {decider} 1 2 REMOTES {address(a1, b2, a2, a3)}"  # b2 is a mistake, which the resolver must pass over
    with without_resolver():
        undecided, decided = (b.prepare(second, f"SET {key} 1") for key in ("undecided", "decided"))
        b.prepare(second, "SET unknown-to-a 1")
        a.prepare(f"DECIDER {decider} 0 2", "SET decided 1", txn=decided)
        a.expect(f"DW.COMMIT {decided}", "+OK")
        a.prepare(f"DECIDER {decider} 0 2", "SET undecided 1", txn=undecided)
    own = a.prepare("", "SET own 1")
    watcher.expect("WATCH own", "+OK")
    new_a, new_b = kill_and_promote(a1, a2, a3), kill_and_promote(b1, b2, b3)
    a.expect(f"DW.COMMIT {own}", "+OK")
    watcher.prepare("", "SET lost 1", start="-CONFLICT")
    await_nothing_listed(new_a, new_b)
    assert sorted(new_a.redis.keys()) == [b"alice", b"decided", b"own"] and sorted(new_b.redis.keys()) == [b"bob", b"decided"]
    a.expect(f"DW.COMMIT {undecided}", "-CONFLICT")


play(refusals_and_operators, users_and_credentials, a_refused_multi_runs_nothing, users_are_kept_apart,
     the_guide_aborts_after_a_refused_prepare, an_operator_gives_the_addresses_of_a_replaced_decider,
     healthy_deciders_are_found, a_dead_caller_and_failovers_behind_the_router)
