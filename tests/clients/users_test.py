"""Tests users with real daemons: ACL replies compared with those of Redis, the `dabbawal user` command, kill -9, a failover after
which many clients reconnect at once, and a follower that has a client certificate.

usage: users_test.py SOURCE_DIR BIN_DIR [--connections N] [--users N] [--older-bin DIR]
With --older-bin it runs only one case: a node of a release without command rules follows this release and is promoted.
The test prints how long the clients took to reconnect to a node that has not verified any password yet. To measure that under
load, use --connections 10000 --users 10.
"""

import argparse
import os
import resource
import selectors
import socket
import subprocess
import sys
import time

parser = argparse.ArgumentParser()
parser.add_argument("source")
parser.add_argument("bin")
parser.add_argument("--connections", type=int, default=300)
parser.add_argument("--users", type=int, default=3)
parser.add_argument("--older-bin")
args = parser.parse_args()
sys.path.insert(0, f"{args.source}/tests/support")

from beside_redis import start_both  # noqa: E402
from nodes import Client, Node, use_programs  # noqa: E402
from processes import HOST, PATIENCE_S, Processes, await_  # noqa: E402

OK = b"+OK\r\n"

# One command in each line, with _ for a blank within a word; the first word says on which connection.
SAME_AS_REDIS = """
root ACL LIST
root ACL GETUSER default
root AUTH x
root AUTH nobody x
root ACL DELUSER default
root ACL SETUSER default >pw
root AUTH pw
root ACL SETUSER b
root ACL GETUSER b
root ACL SETUSER b foo
root ACL SETUSER b +@nope
root ACL SETUSER b ~* ~x
root ACL SETUSER b &* &x
root ACL SETUSER b %X~a
root ACL SETUSER b ~a_b
root ACL SETUSER b_c
root ACL SETUSER b on nopass %R~x %W~x %rw~y %R~* &c &d +@read
root ACL GETUSER b
root ACL SETUSER b allkeys allchannels allcommands off
root ACL GETUSER b
root ACL SETUSER b resetkeys resetchannels nocommands resetpass +@admin
root ACL GETUSER b
root ACL USERS
root ACL GETUSER nobody
root ACL DELUSER b nobody
root ACL CAT nope
root ACL CAT a b
root ACL SETUSER a on >one ~a:* %R~r:* %W~w:* &c:* +@all
root ACL SETUSER reader on nopass ~* +@read
root MSET a:1 1 r:1 2 w:1 3
app PING
app GET
app nope
app HELLO 3
app EXEC
app AUTH a two
app AUTH wrong
app AUTH a one
app ACL WHOAMI
app GET b
app GET w:1
app SET r:1 x
app SET w:1 4 GET
app SETNX w:1 1
app APPEND w:1 1
app INCR w:1
app INCR a:1
app MGET a:1 r:1
app MSET a:2 1 r:2 1
app COPY r:1 w:2
app COPY w:1 a:3
app RENAME a:1 w:3
app RENAME r:1 a:3
app MOVE w:1 1
app TTL w:1
app PUBLISH x y
app PUBLISH c:1 y
app SUBSCRIBE x
app PSUBSCRIBE c:1*
app MULTI
app GET b
app EXEC
app AUTH reader x
app SET a 1
app CONFIG SET a b
app FLUSHALL
root ACL SETUSER limited on nopass ~* +@all -@dangerous -getdel -client|id +config|get
root ACL SETUSER limited -nope
root ACL SETUSER limited -config|nope
app AUTH limited x
app FLUSHALL
app FLUSHDB
app KEYS *
app GETDEL a
app CLIENT ID
app CLIENT GETNAME
app CLIENT LIST
app CONFIG GET databases
app CONFIG RESETSTAT
app ACL SETUSER limited +@all
app SET a 1
root ACL SETUSER limited +@write
app GETDEL a
root COMMAND GETKEYSANDFLAGS SET a 1
root COMMAND GETKEYSANDFLAGS SET a 1 GET
root COMMAND GETKEYSANDFLAGS MSET a 1 b 2
root COMMAND GETKEYSANDFLAGS DEL a b
root COMMAND GETKEYSANDFLAGS RENAME a b
root COMMAND GETKEYSANDFLAGS COPY a b
root COMMAND GETKEYSANDFLAGS INCR a
root COMMAND GETKEYSANDFLAGS EVAL x 1 a
app RESET
app GET a:1
"""


def ask(connection, *words):
    return connection.send(words).raw()


def expect(what, got, wanted):
    if got != wanted:
        sys.exit(f"{what}: {got!r}, not {wanted!r}")


def beside_redis(processes):
    sides = [{"port": port} for port in start_both(processes)]
    for line in SAME_AS_REDIS.strip().splitlines():
        who, *words = line.split()
        for side in sides:
            side[who] = side.get(who) or Client(side["port"])
        theirs, ours = (ask(side[who], *(word.replace("_", " ") for word in words)) for side in sides)
        expect(line, ours, theirs)


def start_node(processes, name, follows=None, programs=None):
    return Node(processes, name, follows, programs=programs).start(f"--max-clients={args.connections + 100}", "--login-timeout=60s")


def ask_as(node, user, password, *words):
    with node.connect() as client:
        reply = ask(client, "AUTH", user, password) if user else OK
        return ask(client, *words) if reply == OK else reply


def tool(*words, code=0, says="", **variables):
    env = {name: value for name, value in os.environ.items() if not name.startswith("DABBAWAL_")}
    env |= {"DABBAWAL_USER": "root", "DABBAWAL_PASSWORD": "root's password"} | {f"DABBAWAL_{k}": v for k, v in variables.items()}
    done = subprocess.run(["dabbawal", *words], env=env, capture_output=True, text=True, check=False,
                          stdin=subprocess.DEVNULL, start_new_session=True)
    expect(f"{words}: {done.stderr}", (done.returncode, says in done.stdout + done.stderr), (code, True))
    return done.stdout


def by_the_command_line(processes, node):
    at = node.address
    tool("user", "add", at, "shop", "read", code=1, says="must be an enabled administrator", USER="", PASSWORD="", NEW_PASSWORD="x")
    tool("user", "add", at, "root", "all", USER="", PASSWORD="", NEW_PASSWORD="root's password")
    tool("user", "list", at, code=1, says="NOAUTH", USER="", PASSWORD="")
    with open(f"{processes.dir}/password", "w") as f:
        f.write("first\n")
    tool("user", "add", at, "shop", "read,write", "--keys", "shop:*", "--new-password-file", f.name)
    tool("user", "add", at, "shop", "--no-password", code=1, says="already")
    tool("user", "add", at, "other", code=2, says="cannot read the new password")
    tool("user", "grant", at, "shpo", "read", code=1, says="there is no user shpo")
    tool("user", "grant", at, "shop", "reed", code=2, says="is not a permission")
    tool("user", "grant", at, "shop", "monitor", "--keys", "a", code=2, says="require the read or write permission")
    tool("user", "grant", at, "shop", "read,monitor", "--keys", "secret:*", "--keys", "price:*", "--channels", "news",
         says="warning: --keys was given more than once, and only its last value is used")
    tool("user", "revoke", at, "shop", "read", "--keys", "shop:1", code=1, says="no such pattern")
    tool("user", "revoke", at, "shop", "write", "--keys", "shop:*")
    tool("user", "list", at, says=" %R~shop:* %R~price:* resetchannels &news -@all +@read +@write +@monitor\n")
    tool("user", "revoke", at, "shop", "all")
    tool("user", "grant", at, "shop", "read")
    tool("user", "list", at, says=" %R~* &* -@all +@read\n")
    tool("user", "deny", at, "shop", "flushall,@dangerous,getdel,del")
    tool("user", "allow", at, "shop", "keys,del")
    tool("user", "allow", at, "shop", "@admin", code=2, says="use grant")
    tool("user", "deny", at, "shop", "flushal", code=1, says="Unknown command")
    tool("user", "grant", at, "shop", "write")
    expect("FLUSHALL after a grant", ask_as(node, "shop", "first", "FLUSHALL")[:7], b"-NOPERM")
    tool("user", "list", at, says=" -@all +@read +@write -@dangerous -getdel +keys\n")
    local = subprocess.run(["redis-cli", "-s", "admin.sock", "CLIENT", "INFO"], cwd=node.dir, capture_output=True, text=True, check=True)
    expect("CLIENT INFO on the local socket", dict(field.split("=") for field in local.stdout.split())["user"], "(local-socket)")
    tool("user", "password", at, "shop", "--keep", NEW_PASSWORD="second")
    expect("the password that is kept", ask_as(node, "shop", "first", "GET", "early"), b"$1\r\n1\r\n")
    tool("user", "password", at, "shop", NEW_PASSWORD="third")
    expect("the old password", ask_as(node, "shop", "first", "PING")[:10], b"-WRONGPASS")
    tool("user", "add", at, "gone", "--no-password")
    tool("user", "delete", at, "gone")
    tool("user", "delete", at, "root", code=1, says="no enabled administrator")


def crowd(port):
    """All connect at once, and each logs in and reads a key."""
    waiting, began = selectors.DefaultSelector(), time.monotonic()
    sockets = []
    for i in range(args.connections):
        sockets.append(s := socket.create_connection((HOST, port), PATIENCE_S))
        s.sendall(b"AUTH app%d password%d\r\nGET early\r\n" % (i % args.users, i % args.users))
        waiting.register(s, selectors.EVENT_READ, bytearray())
    wanted = OK + b"$1\r\n1\r\n"
    while waiting.get_map():
        for key, _ in waiting.select(PATIENCE_S) or sys.exit("the crowd waits in vain"):
            more = key.fileobj.recv(200)
            key.data.extend(more or b"(closed)")
            expect("one of the crowd", bytes(key.data), wanted[:len(key.data)])
            if key.data == wanted:
                waiting.unregister(key.fileobj)
    print(f"{args.connections} connections of {args.users} users were back after {time.monotonic() - began:.2f} s")
    for s in sockets:
        s.close()


def over_a_failover(processes):
    first = start_node(processes, "first")
    expect("before there are users", ask_as(first, "default", "any", "SET", "early", 1), OK)
    second = start_node(processes, "second", first)
    await_("the follower", lambda: ask_as(second, None, None, "GET", "early") == b"$1\r\n1\r\n")
    by_the_command_line(processes, first)
    for i in range(args.users):
        tool("user", "add", first.address, f"app{i}", "read", NEW_PASSWORD=f"password{i}")
    users = tool("user", "list", first.address)

    first.kill()
    first.start()
    expect("after kill -9", tool("user", "list", first.address), users)
    await_("users at the follower", lambda: b"app%d" % (args.users - 1) in ask_as(second, "root", "root's password", "ACL", "USERS"))
    first.kill()
    expect("a stranger at the follower", ask_as(second, None, None, "DW.PROMOTE", "FORCE")[:7], b"-NOAUTH")
    tool("promote", second.address, "--force", "--timeout", "60000")
    crowd(second.resp)
    expect("after the failover", tool("user", "list", second.address), users)

    third = start_node(processes, "third", second)
    await_("users at the new follower", lambda: ask_as(third, "root", "root's password", "PING") == b"+PONG\r\n")
    expect("a stranger there", ask_as(third, None, None, "GET", "early")[:7], b"-NOAUTH")
    expect("after a bootstrap", tool("user", "list", third.address), users)
    expect("a user there", ask_as(third, "shop", "third", "GET", "early"), b"$1\r\n1\r\n")
    for name in ("first", "second"):
        for file in (f"{name}/audit.log", f"{name}.log"):
            with open(f"{processes.dir}/{file}") as f:
                expect(f"passwords in {file}", "password0" in (text := f.read()) or "root's" in text, False)


def with_an_older_release(processes):
    primary = start_node(processes, "primary")
    older = start_node(processes, "older", primary, programs=args.older_bin)
    expect("the first user", ask_as(primary, None, None, *"ACL SETUSER root on nopass ~* +@all -flushall".split()), OK)
    for name, rule in (("mute", "-ping"), ("strict", "-@dangerous"), ("gone", "-get"), ("app", "-flushall")):
        expect(name, ask_as(primary, "root", "x", "ACL", "SETUSER", name, "on", ">pw", "~*", "+@read", "+@write", rule), OK)
    expect("a write", ask_as(primary, "app", "pw", "SET", "a", 1), OK)
    await_("the older follower", lambda: ask_as(older, "app", "pw", "GET", "a") == b"$1\r\n1\r\n")
    expect("KEYS at the follower", ask_as(older, "strict", "pw", "KEYS", "*")[:7], b"-NOPERM")
    primary.kill()
    tool("promote", older.address, "--force")
    for name, password in (("root", "x"), ("app", "pw"), ("strict", "pw")):
        expect(f"a write by {name}", ask_as(older, name, password, "SET", "b", 1), OK)
        expect(f"FLUSHALL by {name}", ask_as(older, name, password, "FLUSHALL")[:7], b"-NOPERM")
        expect(f"a script of {name}", b"can't run" in ask_as(older, name, password, "EVAL", "return redis.call('flushall')", 0), True)
    expect("a user who may not PING", ask_as(older, "mute", "pw", "PING")[:10], b"-WRONGPASS")
    for change in ("SETUSER app resetpass >new", "SETUSER strict -@write", "DELUSER gone", "SETUSER gone on nopass"):
        expect(change, ask_as(older, "root", "x", "ACL", *change.split())[:1] in b"+:", True)
    older.kill()
    older.programs = older.follows = None
    older.start()
    expect("the new password", ask_as(older, "app", "new", "FLUSHALL")[:7], b"-NOPERM")
    for line in (" ~* resetchannels -@all +@read +@write -flushall\n", "user gone on nopass resetchannels -@all\n"):
        tool("user", "list", older.address, says=line)
    expect("a permission that the older release removed", ask_as(older, "strict", "pw", "SET", "b", 2)[:7], b"-NOPERM")


def with_a_clients_certificate(processes):
    certs = f"{processes.dir}/certs"
    for words in (["init"], ["node", "one", HOST], ["client", "copy"]):
        tool("certs", *words, "--dir", certs)
    primary = start_node(processes, "primary")
    expect("the first user", ask_as(primary, None, None, "ACL", "SETUSER", "root", "on", "nopass", "~*", "+@all"), OK)
    tool("user", "add", primary.address, "copy", "all", "--no-password")
    primary.kill()
    primary.start(f"--tls-dir={certs}/node-one", "--tls=optional")
    copy = Node(processes, "copy", primary).start(f"--tls-dir={certs}/client-copy")
    primary.await_log("does not have the replicate permission")
    tool("user", "grant", primary.address, "copy", "replicate")
    await_("the follower", lambda: b"connected_slaves:1" in ask_as(primary, "root", "any", "INFO"))
    tool("user", "revoke", primary.address, "copy", "replicate")
    await_("the end of its link", lambda: b"connected_slaves:0" in ask_as(primary, "root", "any", "INFO"))
    expect("the follower's exit code", copy.process.poll(), None)


use_programs(args.bin)
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
for part in [with_an_older_release] if args.older_bin else [beside_redis, over_a_failover, with_a_clients_certificate]:
    with Processes("users") as running:
        part(running)
