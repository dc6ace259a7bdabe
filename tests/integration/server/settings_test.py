"""Changes the settings of running daemons with `dabbawal config`, CONFIG and SIGHUP, and checks that the changes take effect.

usage: settings_test.py SOURCE_DIR BIN_DIR
"""
# test: coverage

import base64
import fcntl
import json
import os
import signal
import socket
import subprocess
import sys
import urllib.request

SOURCE, BIN = sys.argv[1:3]
sys.path.insert(0, f"{SOURCE}/tests/support")

from beside_redis import Connection  # noqa: E402
from processes import HOST, PATIENCE_S, Processes, await_, free_ports, http_ok  # noqa: E402

OK = "+OK\r\n"


def has(text, *parts):
    for part in parts:
        assert part in text, f"no {part!r} in {text!r}"


def say(connection, *words):
    connection.send([[w.encode() for w in (words if len(words) > 1 else words[0].split())]])
    return connection.reply().decode()


class Node:
    def __init__(self, processes, name, program, ports=None):
        self.processes, self.name, self.program = processes, name, program
        self.listen, self.resp, self.http = ports or free_ports(3)
        self.file, self.data = f"{processes.dir}/{name}.conf", f"{processes.dir}/{name}"

    def write(self, lines):
        with open(self.file, "w") as f:
            f.write(f"data = {self.data}\nlisten = {self.listen}\nresp = {self.resp}\nhttp = {self.http}\n{lines}")

    def start(self, *flags, ready=True):
        self.process = self.processes.run(self.name, f"{BIN}/dabbawal-{self.program}", "--config", self.file, *flags)
        if ready:
            self.await_ready()

    def await_ready(self):
        await_(f"{self.name} is ready", lambda: f"pid={self.process.pid} " in self.log())

    def kill(self):
        self.process.kill()
        self.process.wait()

    def log(self):
        with open(f"{self.processes.dir}/{self.name}.log") as f:
            return f.read()

    def audit(self):
        await_("an audit log", lambda: os.path.exists(f"{self.data}/audit.log"))
        with open(f"{self.data}/audit.log") as f:
            return f.read()

    def hang_up(self, expected):
        before = self.log().count(expected)
        self.process.send_signal(signal.SIGHUP)
        await_(expected, lambda: self.log().count(expected) > before)

    def connect(self):
        return Connection(self.resp, 2)

    def ask(self, *words):
        connection = self.connect()
        reply = say(connection, *words)
        connection.close()
        return reply

    def status(self):
        return json.loads(self.ask("DW.STATUS").split("\r\n")[1])

    def tool(self, command, *words, code=0):
        done = subprocess.run([f"{BIN}/dabbawal", command, f"{HOST}:{self.resp}", *words], capture_output=True, text=True, check=False)
        assert done.returncode == code, done
        return done.stdout + done.stderr

    def config(self, *words, code=0):
        return self.tool("config", *words, code=code)

    def setting(self, name):
        (one,) = json.loads(self.config(name, "--json"))["settings"]
        return one["value"], one["source"]


def sources_and_reloads(node):
    node.write("retain = 2h\nack-timeout = 3s\n")
    node.start("--ack-timeout=4s")
    has(" ".join(node.config().split()), "retain 2h file, line 5 live", "ack-timeout 4s flag live", "acks 1 default on restart")
    has(node.config("retain=90m", "log-level=debug"), "after a restart: 2h", f"lost on restart. To keep them, add them to {node.file}")
    has(node.config("retain=1h", "acks=2", code=1), "nothing was changed: acks needs a restart")
    has(node.config("log-levl", code=1), "did you mean log-level?")
    has(node.config("retain=1h", "acks", code=2), "cannot mix NAME and NAME=VALUE")
    assert node.ask("CONFIG GET retain") == "*2\r\n$6\r\nretain\r\n$3\r\n90m\r\n"

    node.write("retain = 3h\nscript-timeout = 1s\nmemtable = 1MiB\n")
    node.hang_up("reloaded")
    has(node.log(), "setting script-timeout=1s: changed by a reload; it was 500ms",
        "memtable has changed in the configuration file, but needs a restart", "retain keeps the value that was set at run time")
    has(node.config("--changed"), "RESTART NEEDED to change to 1MiB")
    node.config("--reset", "retain")
    assert node.setting("retain") == ("3h", "file")

    node.write("retain = 4h\nscript-timeout = soon\nmasterauth hunter2\ncoordinator = etcd://root:hunter2@127.0.0.1:1\n")
    node.hang_up("cannot reload the configuration file; nothing was changed")
    has(node.config("--reload", code=1), f"{node.file}:6: script-timeout: 'soon' is not a time", "3 errors")
    has(node.config("retain"), "3h", "THE LAST RELOAD FAILED")
    os.remove(node.file)
    os.mkfifo(node.file)
    has(node.config("--reload", code=1), "not a regular file")
    os.remove(node.file)
    node.write("retain = 4h\n")
    assert "FAILED" not in node.config("--reload")
    await_("the record", lambda: "retain=4h" in node.audit())
    has(node.audit(), "retain=90m", '"via":"signal"', "the reload failed; nothing was changed")

    node.kill()
    node.start()
    assert node.setting("log-level") == ("info", "default")


def changes_take_effect(node):
    first = node.connect()
    assert say(first, "CONFIG SET maxclients 1 slowlog-log-slower-than 0") == OK
    has(node.connect().reply().decode(), "max number of clients")
    has(say(first, "CONFIG SET slowlog-max-len 5 max-clients 0"), "nothing was changed")
    has(say(first, "CONFIG GET slowlog-max-len maxclients"), "128", "maxclients\r\n$1\r\n1\r\n")
    has(say(first, "CONFIG SET save x"), "-ERR CONFIG SET is not supported")
    for command in ("CONFIG SET requirepass hunter2", "DW.CONFIG SET masterauth hunter2", "CONFIG SET archive s3://a:hunter2@b"):
        assert "hunter2" not in say(first, command)
    slow = say(first, "SLOWLOG GET 100")
    assert "slowlog-log-slower-than" in slow and "hunter2" not in slow, slow

    assert say(first, "DW.CONFIG RESET max-clients") == OK
    subscriber = Connection(node.resp, 2)
    say(subscriber, "SUBSCRIBE __keyevent@0__:set")
    has(say(first, "CONFIG SET notify-keyspace-events EQ"), "-ERR", "invalid event class")
    for letters, shown in (("", ""), ("E$g", "g$E")):
        assert say(first, "CONFIG", "SET", "notify-keyspace-events", letters) == OK
        assert say(first, "CONFIG GET notify-keyspace-events").endswith(f"\r\n{shown}\r\n")
        assert say(first, f"SET events:{shown} 1") == OK
    assert subscriber.reply().endswith(b"\r\nevents:g$E\r\n")
    subscriber.close()

    node.config("client-memory=200MiB", "script-timeout=20ms", "priority=7", "token-retain=2m", "log-level=error")
    has(say(first, "INFO"), f"maxmemory_clients:{200 << 20}")
    reply = say(first, "EVAL", "while true do end", "0")
    assert "20 ms" in reply or "Lua" in reply, reply
    await_("the priority", lambda: node.status()["members"][0]["priority"] == 7)
    node.config("sync-interval=2s")
    node.config("log-level=info")
    await_("the log", lambda: "setting log-level=info" in node.log())
    assert "setting log-level=error" in node.log() and "sync-interval" not in node.log()

    passes = node.status()["scrub_passes"]
    node.config("scrub-interval=10ms")
    await_("more passes", lambda: node.status()["scrub_passes"] > passes + 2)
    node.config("scrub-rate=0")

    for user in ("root on >root ~* &* +@all", "eye on >eye +@monitor", "default off"):
        assert say(first, f"ACL SETUSER {user}") == OK
        say(first, "AUTH root root")
    eye = node.connect()
    assert say(eye, "AUTH eye eye") == OK
    has(say(eye, "DW.CONFIG SHOW"), '"settings"')
    for command in ("DW.CONFIG SET retain 1h", "DW.CONFIG RESET retain", "DW.CONFIG RELOAD", "CONFIG SET retain 1h"):
        has(say(eye, command), "-NOPERM")
    assert not http_ok(node.http, "/metrics")
    assert say(first, "CONFIG SET open-metrics yes login-timeout 100ms") == OK
    await_("open metrics", lambda: http_ok(node.http, "/metrics"))
    with socket.create_connection((HOST, node.resp), PATIENCE_S) as stranger:
        has(stranger.makefile().read(), "did not log in within 100 ms")
    await_("the record", lambda: any('"open-metrics=yes"' in line and '"root"' in line for line in node.audit().splitlines()))
    assert "hunter2" not in node.log() + node.audit()


def the_log_goes_by_what_is_set(node):
    def stored_for(value):
        before = node.status()["stored_bytes"]
        assert node.ask("SET", "k", value) == OK
        return node.status()["stored_bytes"] - before

    def all_is_synced():
        status = node.status()
        return status["durable_lsn"] == status["written_lsn"]

    node.write("sync-interval = 1h\n")
    node.start()
    assert stored_for("a" * 50000) < 1000 and all_is_synced()
    node.config("zstd-level=0", "durability=os")
    assert stored_for("a" * 50000) > 50000 and not all_is_synced()
    node.config("sync-interval=10ms")
    await_("the background sync", all_is_synced)

    greedy = ("EVAL", "return #string.rep(string.rep('x', 1000), 10000)", "0")
    node.config("script-timeout=1m")
    assert node.ask(*greedy) == ":10000000\r\n"
    node.config("script-memory=1MiB")
    has(node.ask(*greedy), "memory")

    node.config("token-retain=2m")
    assert node.status()["token_reach_ms"] == 120000
    node.kill()


def the_log_is_kept_for_a_follower_as_long_as_is_set(processes, setting):
    ports = free_ports(6)
    name = setting.split("=")[0]
    a, b = Node(processes, f"{name}-a", "primary", ports[:3]), Node(processes, f"{name}-b", "follower", ports[3:])
    a.write("segment-bytes = 256KiB\nmemtable = 1MiB\nzstd-level = 0\ndurability = os\n")
    b.write(f"primary = {a.listen}\n")
    a.start()
    b.start()
    assert a.ask("SET first 1") == OK
    await_("the follower to have it", lambda: b.ask("GET first") == "$1\r\n1\r\n")
    needed = int(b.status()["written_lsn"]) + 1
    b.kill()
    for i in range(60):
        assert a.ask("SET", f"k{i}", "v" * 100000) == OK
    await_("the store's files to have most of it", lambda: int(a.status()["persisted_lsn"]) > needed + 30)
    assert int(a.status()["oldest_lsn"]) <= needed
    a.config(setting)
    await_(f"the log to be trimmed for {setting}", lambda: int(a.status()["oldest_lsn"]) > needed)
    a.kill()


def a_file_that_hangs_does_not_hold_up_the_end(node):
    """Who opens a file that is leased waits, and makes the lease read as the one that it is to become."""
    node.write("")
    node.start()
    signal.signal(signal.SIGIO, signal.SIG_IGN)
    with open(node.file) as f:
        try:
            fcntl.fcntl(f, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        except OSError as refused:
            print(f"skipped: a hanging read needs file leases, which are unavailable here: {refused}")
            return
        node.process.send_signal(signal.SIGHUP)
        await_("the reload to hang", lambda: fcntl.fcntl(f, fcntl.F_GETLEASE) != fcntl.F_WRLCK)
        node.process.terminate()
        assert node.process.wait(PATIENCE_S) == 0
    has(node.log(), "stopped", "a reload is still blocked")


def sync_is_given_up_and_had_back(processes):
    ports = free_ports(6)
    a, b = Node(processes, "a", "primary", ports[:3]), Node(processes, "b", "follower", ports[3:])
    both = f"mode = sync\npeer-timeout = 5m\npeers = {a.listen},{b.listen}\n"
    a.write(both)
    b.write(f"{both}primary = {a.listen}\n")
    a.start()
    b.start()
    await_("a write in mode sync", lambda: a.ask("SET safe 1") == OK)

    b.process.send_signal(signal.SIGSTOP)
    os.waitpid(b.process.pid, os.WUNTRACED)
    a.config("ack-timeout=200ms")
    await_("the status to have it", lambda: a.status()["quorum"]["ack_timeout_ms"] == 200)
    await_("a write in doubt", lambda: "INDOUBT" in a.ask("SET doubt 1"))
    assert a.ask("GET doubt") == "$-1\r\n"
    a.config("mode=async", "ack-timeout=1m")
    assert a.ask("SET alone 1") == OK and a.ask("GET doubt") == "$1\r\n1\r\n"
    await_("the warning", lambda: "without the follower acknowledgements" in a.log())
    a.hang_up("reloaded")  # as logrotate does
    assert a.status()["mode"] == "async"

    # Who waits in mode sync is told OK by a follower's word alone, whatever the mode becomes.
    a.config("mode=sync", "ack-timeout=6s")
    waiting, logged = a.connect(), a.status()["durable_lsn"]
    waiting.send([[b"SET", b"waits", b"1"]])
    await_("it is logged", lambda: a.status()["durable_lsn"] != logged)
    a.config("mode=async", "ack-timeout=1m")
    has(waiting.reply().decode(), "INDOUBT")

    b.process.send_signal(signal.SIGCONT)
    a.config("--reset", "mode")
    await_("a write in mode sync", lambda: a.ask("SET safe 2") == OK)
    a.kill()
    assert b.ask("GET safe").startswith("$")
    b.config("max-staleness=1ms")
    await_("reads are stale", lambda: "STALE" in b.ask("GET safe") and not http_ok(b.http, "/readyz"))
    b.config("mode=async", "max-staleness=0")
    b.tool("promote")
    assert b.ask("SET after 1") == OK and b.ask("GET safe") == "$1\r\n2\r\n"
    b.kill()


def failover_goes_by_what_is_set(processes):
    etcd = processes.start_etcd()
    ports = free_ports(6)
    c, d = Node(processes, "c", "primary", ports[:3]), Node(processes, "d", "follower", ports[3:])
    both = f"coordinator = etcd://{HOST}:{etcd}\ncluster-name = x\npeers = {c.listen},{d.listen}\n"
    c.write(f"{both}node-id = 1\n")
    d.write(f"{both}node-id = 2\npriority = 5\n")

    # A follower waits for its role until there is a primary: a SIGHUP meanwhile is not lost.
    d.start(ready=False)
    await_("it waits", lambda: "waiting for a role" in d.log())
    d.write(f"{both}node-id = 2\npriority = 6\n")
    d.process.send_signal(signal.SIGHUP)
    c.start()

    def published():
        key = json.dumps({"key": base64.b64encode(b"/dabbawal/x/members/2").decode()}).encode()
        with urllib.request.urlopen(f"http://{HOST}:{etcd}/v3/kv/range", key, PATIENCE_S) as answer:
            return [int(json.loads(base64.b64decode(kv["value"]))["priority"]) for kv in json.load(answer).get("kvs", [])]

    d.await_ready()
    await_("priority 6 in etcd", lambda: published() == [6])
    d.config("priority=0")
    await_("priority 0 in etcd", lambda: published() == [0])

    await_("a write", lambda: c.ask("SET before 1") == OK)
    await_("the follower to have it", lambda: d.ask("GET before") == "$1\r\n1\r\n")
    c.kill()
    d.config("failover-max-lag=1ms")
    d.config("priority=6")
    await_("data that is too old for a failover", lambda: "the limit for a promotion is 1 ms" in d.log())
    assert d.status()["role"] == "follower"
    d.config("failover-max-lag=0")
    await_("the failover", lambda: d.ask("SET taken over") == OK)


def memory_is_divided_and_reported(node):
    mib = 1 << 20
    node.write("memory = 256MiB\nmemtable = 8MiB\n")
    node.start()
    has(node.log(), "memory limit 256MiB: block-cache 94MiB, memtable 8MiB, client-memory 32MiB")
    has(node.ask("CONFIG GET memory"), "256MiB")
    assert node.setting("block-cache") == ("94MiB", "default")
    assert node.setting("client-memory") == ("32MiB", "default")
    status = node.status()
    assert status["clients"]["memory_limit_bytes"] == 32 * mib
    limits = {name: size // mib for name, size in status["memory"].items() if name.endswith("limit_bytes") and name != "system_limit_bytes"}
    assert limits == {"limit_bytes": 256, "cache_limit_bytes": 94, "write_buffer_limit_bytes": 16, "log_cache_limit_bytes": 8,
                      "write_queue_limit_bytes": 24}, limits
    has(node.ask("INFO memory"), f"dw_memory_limit:{256 * mib}\r", f"dw_mem_cache_limit:{94 * mib}\r", "dw_mem_write_queue:")
    has(node.tool("status"), "resident, limit 268 MB", "of 98.6 MB, write buffers", "clients 0 B of 33.6 MB, other")
    with urllib.request.urlopen(f"http://{HOST}:{node.http}/metrics", timeout=PATIENCE_S) as reply:
        has(reply.read().decode(), f'part="log_cache"}} {8 * mib}\n', "dabbawal_memory_limit_bytes{")

    has(node.config("client-memory=33MiB", code=1), "cannot be raised above 32MiB")
    has(node.config("script-memory=9MiB", code=1), "cannot be raised above 8MiB")
    node.config("client-memory=16MiB")
    assert node.status()["clients"]["memory_limit_bytes"] == 16 * mib
    node.write("memory = 1GiB\nmemtable = 8MiB\n")
    node.hang_up("reloaded")
    has(node.config("--changed"), "RESTART NEEDED to change to 1GiB")
    assert node.setting("script-memory") == ("8MiB", "default")
    node.kill()


with Processes("settings") as all_of_them:
    alone = Node(all_of_them, "alone", "primary")
    sources_and_reloads(alone)
    changes_take_effect(alone)
    alone.kill()
    memory_is_divided_and_reported(Node(all_of_them, "memory", "primary"))
    the_log_goes_by_what_is_set(Node(all_of_them, "log", "primary"))
    the_log_is_kept_for_a_follower_as_long_as_is_set(all_of_them, "retain=1ms")
    the_log_is_kept_for_a_follower_as_long_as_is_set(all_of_them, "retain-bytes=1MiB")
    a_file_that_hangs_does_not_hold_up_the_end(Node(all_of_them, "hangs", "primary"))
    sync_is_given_up_and_had_back(all_of_them)
    failover_goes_by_what_is_set(all_of_them)
