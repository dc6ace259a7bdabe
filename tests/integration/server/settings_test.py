"""Changes the settings of running daemons with `dabbawal config`, CONFIG and SIGHUP, and checks that the changes take effect.

usage: settings_test.py SOURCE_DIR BUILD_DIR
"""
# test: coverage lua

import fcntl
import json
import os
import signal
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")

import clock
from nodes import Etcd, Node, dabbawal
from processes import await_
from scenes import play, says, skip

OK = "+OK\r\n"


def say(connection, *words):
    return connection.send(words if len(words) > 1 else words[0].split()).raw().decode()


class Configured(Node):
    """All its options come from a file."""

    def __init__(self, processes, name, role=None):
        super().__init__(processes, name, role=role)
        self.file = f"{self.dir}.conf"

    def options(self):
        return {"--config": self.file}

    def write(self, lines):
        with open(self.file, "w") as f:
            f.write(f"data = {self.dir}\nlisten = {self.listen}\nresp = {self.resp}\nhttp = {self.http}\n{lines}")

    def audit(self):
        return await_("an audit log", self.audit_log)

    def hang_up(self, expected):
        before = self.log().count(expected)
        self.process.send_signal(signal.SIGHUP)
        await_(expected, lambda: self.log().count(expected) > before)

    def say(self, *words):
        with self.connect() as connection:
            return say(connection, *words)

    def config(self, *words, code=0):
        return dabbawal("config", self.address, *words, code=code)

    def setting(self, name):
        (one,) = json.loads(self.config(name, "--json"))["settings"]
        return one["value"], one["source"]


def sources_and_reloads(node):
    node.write("retain = 2h\nack-timeout = 30s\n")
    node.start("--ack-timeout=40s")
    says(" ".join(node.config().split()), "retain 2h file, line 5 live", "ack-timeout 40s flag live", "acks 1 default on restart")
    says(node.config("retain=90m", "log-level=debug"), "after a restart: 2h", f"lost on restart. To keep them, add them to {node.file}")
    says(node.config("retain=1h", "acks=2", code=1), "nothing was changed: acks needs a restart")
    says(node.config("log-levl", code=1), "did you mean log-level?")
    says(node.config("retain=1h", "acks", code=2), "cannot mix NAME and NAME=VALUE")
    assert node.say("CONFIG GET retain") == "*2\r\n$6\r\nretain\r\n$3\r\n90m\r\n"

    node.write("retain = 3h\nscript-timeout = 1s\nmemtable = 1MiB\n")
    node.hang_up("reloaded")
    says(node.log(), "setting script-timeout=1s: changed by a reload; it was 20s",
        "memtable has changed in the configuration file, but needs a restart", "retain keeps the value that was set at run time")
    says(node.config("--changed"), "RESTART NEEDED to change to 1MiB")
    node.config("--reset", "retain")
    assert node.setting("retain") == ("3h", "file")

    node.write("retain = 4h\nscript-timeout = soon\nmasterauth hunter2\ncoordinator = etcd://root:hunter2@127.0.0.1:1\n")
    node.hang_up("cannot reload the configuration file; nothing was changed")
    says(node.config("--reload", code=1), f"{node.file}:6: script-timeout: 'soon' is not a time", "3 errors")
    says(node.config("retain"), "3h", "THE LAST RELOAD FAILED")
    os.remove(node.file)
    os.mkfifo(node.file)
    says(node.config("--reload", code=1), "not a regular file")
    os.remove(node.file)
    node.write("retain = 4h\n")
    assert "FAILED" not in node.config("--reload")
    await_("the record", lambda: "retain=4h" in node.audit())
    says(node.audit(), "retain=90m", '"via":"signal"', "the reload failed; nothing was changed")

    node.kill().start()
    assert node.setting("log-level") == ("info", "default")


def changes_take_effect(node):
    first = node.connect()
    assert say(first, "CONFIG SET maxclients 1 slowlog-log-slower-than 0") == OK
    says(node.connect().raw().decode(), "max number of clients")
    says(say(first, "CONFIG SET slowlog-max-len 5 max-clients 0"), "nothing was changed")
    says(say(first, "CONFIG GET slowlog-max-len maxclients"), "128", "maxclients\r\n$1\r\n1\r\n")
    says(say(first, "CONFIG SET save x"), "-ERR CONFIG SET is not supported")
    for command in ("CONFIG SET requirepass hunter2", "DW.CONFIG SET masterauth hunter2", "CONFIG SET archive s3://a:hunter2@b"):
        assert "hunter2" not in say(first, command)
    slow = say(first, "SLOWLOG GET 100")
    assert "slowlog-log-slower-than" in slow and "hunter2" not in slow, slow

    assert say(first, "DW.CONFIG RESET max-clients") == OK
    subscriber = node.connect()
    say(subscriber, "SUBSCRIBE __keyevent@0__:set")
    says(say(first, "CONFIG SET notify-keyspace-events EQ"), "-ERR", "invalid event class")
    for letters, shown in (("", ""), ("E$g", "g$E")):
        assert say(first, "CONFIG", "SET", "notify-keyspace-events", letters) == OK
        assert say(first, "CONFIG GET notify-keyspace-events").endswith(f"\r\n{shown}\r\n")
        assert say(first, f"SET events:{shown} 1") == OK
    assert subscriber.raw().endswith(b"\r\nevents:g$E\r\n")
    subscriber.close()

    node.config("client-memory=200MiB", "script-timeout=20ms", "priority=7", "token-retain=2m", "log-level=error")
    says(say(first, "INFO"), f"maxmemory_clients:{200 << 20}")
    reply = say(first, "EVAL", "while true do end", "0")
    says(reply, "20 ms")
    await_("the priority", lambda: node.status()["members"][0]["priority"] == 7)
    node.config("sync-interval=2s")
    node.config("log-level=info")
    node.await_log("setting log-level=info")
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
    says(say(eye, "DW.CONFIG SHOW"), '"settings"')
    for command in ("DW.CONFIG SET retain 1h", "DW.CONFIG RESET retain", "DW.CONFIG RELOAD", "CONFIG SET retain 1h"):
        says(say(eye, command), "-NOPERM")
    assert not node.ok("/metrics")
    assert say(first, "CONFIG SET open-metrics yes login-timeout 100ms") == OK
    await_("open metrics", lambda: node.ok("/metrics"))
    with node.connect() as stranger:
        says(stranger.file.read().decode(), "did not log in within 100 ms")
    await_("the record", lambda: any('"open-metrics=yes"' in line and '"root"' in line for line in node.audit().splitlines()))
    assert "hunter2" not in node.log() + node.audit()


def the_log_goes_by_what_is_set(node):
    def stored_for(value):
        before = node.status()["stored_bytes"]
        assert node.say("SET", "k", value) == OK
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
    assert node.say(*greedy) == ":10000000\r\n"
    node.config("script-memory=1MiB")
    says(node.say(*greedy), "memory")

    node.config("token-retain=2m")
    assert node.status()["token_reach_ms"] == 120000
    node.kill()


def the_log_is_kept_for_a_follower_as_long_as_is_set(processes, setting):
    name = setting.split("=")[0]
    a, b = Configured(processes, f"{name}-a"), Configured(processes, f"{name}-b", "follower")
    a.write("segment-bytes = 256KiB\nmemtable = 1MiB\nzstd-level = 0\ndurability = os\n")
    b.write(f"primary = {a.listen}\n")
    a.start()
    b.start()
    assert a.say("SET first 1") == OK
    await_("the follower to have it", lambda: b.say("GET first") == "$1\r\n1\r\n")
    needed = int(b.status()["written_lsn"]) + 1
    b.kill()
    for i in range(60):
        assert a.say("SET", f"k{i}", "v" * 100000) == OK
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
            skip(f"a hanging read needs file leases, which are unavailable here: {refused}")
            return
        node.process.send_signal(signal.SIGHUP)
        await_("the reload to hang", lambda: fcntl.fcntl(f, fcntl.F_GETLEASE) != fcntl.F_WRLCK)
        node.stop()
    says(node.log(), "stopped", "a reload is still blocked")


@clock.controlled()
def sync_is_given_up_and_had_back(processes):
    a, b = Configured(processes, "a"), Configured(processes, "b", "follower")
    both = f"mode = sync\npeer-timeout = 5m\npeers = {a.listen},{b.listen}\n"
    a.write(both)
    b.write(f"{both}primary = {a.listen}\n")
    a.start()
    b.start()
    await_("a write in mode sync", lambda: a.say("SET safe 1") == OK)

    b.freeze()
    a.config("ack-timeout=200ms")
    await_("the status to have it", lambda: a.status()["quorum"]["ack_timeout_ms"] == 200)
    with a.connect() as hasty:
        clock.time_out_once_logged(a, hasty, "SET doubt 1", timeout_s=0.2)
        says(hasty.raw().decode(), "INDOUBT")
    assert a.say("GET doubt") == "$-1\r\n"
    a.config("mode=async", "ack-timeout=1m")
    assert a.say("SET alone 1") == OK and a.say("GET doubt") == "$1\r\n1\r\n"
    a.await_log("without the follower acknowledgements")
    a.hang_up("reloaded")  # as logrotate does
    assert a.status()["mode"] == "async"

    # Who waits in mode sync is told OK by a follower's word alone, whatever the mode becomes.
    a.config("mode=sync", "ack-timeout=30s")
    waiting, logged = a.connect(), a.status()["durable_lsn"]
    waiting.send("SET waits 1")
    await_("it is logged", lambda: a.status()["durable_lsn"] != logged)
    a.config("mode=async", "ack-timeout=1m")
    clock.skip(30)
    says(waiting.raw().decode(), "INDOUBT")

    b.thaw()
    a.config("--reset", "mode")
    await_("a write in mode sync", lambda: a.say("SET safe 2") == OK)
    a.kill()
    assert b.say("GET safe").startswith("$")
    b.config("max-staleness=1ms")
    await_("reads are stale", lambda: "STALE" in b.say("GET safe") and not b.ok("/readyz"))
    b.config("mode=async", "max-staleness=0")
    dabbawal("promote", b.address, "--timeout", "30s")
    assert b.say("SET after 1") == OK and b.say("GET safe") == "$1\r\n2\r\n"
    b.kill()


def failover_goes_by_what_is_set(processes):
    etcd = Etcd(processes).start()
    c, d = Configured(processes, "c"), Configured(processes, "d", "follower")
    both = f"coordinator = {etcd.url}\nlease-ttl = 60s\ncluster-name = x\npeers = {c.listen},{d.listen}\n"
    c.write(f"{both}node-id = 1\n")
    d.write(f"{both}node-id = 2\npriority = 5\n")

    # A follower waits for its role until there is a primary: a SIGHUP meanwhile is not lost.
    d.start(wait=False)
    d.await_log("waiting for a role")
    d.write(f"{both}node-id = 2\npriority = 6\n")
    d.process.send_signal(signal.SIGHUP)
    c.start()

    def published():
        return json.loads(etcd.value("/dabbawal/x/members/2") or "{}").get("priority")

    d.await_ready()
    await_("priority 6 in etcd", lambda: published() == "6")
    d.config("priority=0")
    await_("priority 0 in etcd", lambda: published() == "0")

    await_("a write", lambda: c.say("SET before 1") == OK)
    await_("the follower to have it", lambda: d.say("GET before") == "$1\r\n1\r\n")
    c.kill()
    d.config("failover-max-lag=1ms")
    d.config("priority=6")
    d.await_log("the limit for a promotion is 1 ms")
    assert d.status()["role"] == "follower"
    d.config("failover-max-lag=0")
    await_("the failover", lambda: d.say("SET taken over") == OK)


def memory_is_divided_and_reported(node):
    mib = 1 << 20
    node.write("memory = 256MiB\nmemtable = 8MiB\n")
    node.start()
    says(node.log(), "memory limit 256MiB: block-cache 94MiB, memtable 8MiB, client-memory 32MiB")
    says(node.say("CONFIG GET memory"), "256MiB")
    assert node.setting("block-cache") == ("94MiB", "default")
    assert node.setting("client-memory") == ("32MiB", "default")
    status = node.status()
    assert status["clients"]["memory_limit_bytes"] == 32 * mib
    limits = {name: size // mib for name, size in status["memory"].items() if name.endswith("limit_bytes") and name != "system_limit_bytes"}
    assert limits == {"limit_bytes": 256, "cache_limit_bytes": 94, "write_buffer_limit_bytes": 16, "log_cache_limit_bytes": 8,
                      "write_queue_limit_bytes": 24}, limits
    says(node.say("INFO memory"), f"dw_memory_limit:{256 * mib}\r", f"dw_mem_cache_limit:{94 * mib}\r", "dw_mem_write_queue:")
    says(dabbawal("status", node.address), "resident, limit 268 MB", "of 98.6 MB, write buffers", "clients 0 B of 33.6 MB, other")
    says(node.get("/metrics"), f'part="log_cache"}} {8 * mib}\n', "dabbawal_memory_limit_bytes{")

    says(node.config("client-memory=33MiB", code=1), "cannot be raised above 32MiB")
    says(node.config("script-memory=9MiB", code=1), "cannot be raised above 8MiB")
    node.config("client-memory=16MiB")
    assert node.status()["clients"]["memory_limit_bytes"] == 16 * mib
    node.write("memory = 1GiB\nmemtable = 8MiB\n")
    node.hang_up("reloaded")
    says(node.config("--changed"), "RESTART NEEDED to change to 1GiB")
    assert node.setting("script-memory") == ("8MiB", "default")
    node.kill()


def settings_are_shown_and_changed(node):
    sources_and_reloads(node)
    changes_take_effect(node)


def the_log_is_kept_for_a_follower(processes):
    for setting in "retain=1ms", "retain-bytes=1MiB":
        the_log_is_kept_for_a_follower_as_long_as_is_set(processes, setting)


play(settings_are_shown_and_changed, memory_is_divided_and_reported, the_log_goes_by_what_is_set, the_log_is_kept_for_a_follower,
     a_file_that_hangs_does_not_hold_up_the_end, sync_is_given_up_and_had_back, failover_goes_by_what_is_set, kind=Configured)
