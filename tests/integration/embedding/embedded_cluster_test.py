"""Tests programs that embed a node, beside daemons and under the tools.   usage: embedded_cluster_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan

import contextlib
import json
import os
import re
import subprocess
import sys
from pathlib import Path

import redis

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Etcd, Node, Router, dabbawal, run
from processes import PATIENCE_S, await_, eventually
from scenes import BUILD, doctor, has_lua, play, says


class Embedded(Node):
    """A daemon, until `embed` gives it a build of host.c."""

    host = None

    def embed(self, host, *flags):
        self.host = host
        self.start(*flags)

    def program(self, given):
        return f"{BUILD}/tests/{self.host}" if self.host else super().program(given)

    def is_ready(self):
        return "\nopen\n" in self.log()[self.log_start:] if self.host else super().is_ready()


def acknowledged(*nodes):
    return [key for node in nodes for key in re.findall(r"^acknowledged (\S+)\n", node.log(), re.M)]


def await_writes(node):
    before = len(acknowledged(node))
    await_(f"writes at {node.name}", lambda: len(acknowledged(node)) >= before + 2)


def await_primary(node, text):
    await_(f"{node.name} says: primary {text}", lambda: re.findall(r"^primary (.*)\n", node.log(), re.M)[-1:] == [text])


def etcd_key(etcd, name):
    return json.loads(etcd.value(f"/dabbawal/shop/{name}") or "{}")


def closes_on_exec(pid, port):
    """Says whether the process has a connection to that port which has the flag O_CLOEXEC."""
    rows = [line.split() for line in Path(f"/proc/{pid}/net/tcp").read_text().splitlines()]
    sockets = {f"socket:[{row[9]}]" for row in rows if row[2].endswith(f":{port:04X}")}
    for fd in os.listdir(f"/proc/{pid}/fd"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if os.readlink(f"/proc/{pid}/fd/{fd}") in sockets:
                return int(re.findall(r"flags:\s*(\d+)", Path(f"/proc/{pid}/fdinfo/{fd}").read_text())[0], 8) & os.O_CLOEXEC
    return False


def stop_with_handover(primary, heir, etcd):
    """A stopping primary asks only a follower that etcd lists with data, and gives it half a second to respond."""
    await_("the heir in etcd", lambda: etcd_key(etcd, f"members/{heir.name[1:]}").get("has_data"))
    with clock.slowed():
        primary.stop()


@clock.controlled()
def both_libraries_and_a_daemon_share_a_cluster(library, server, daemon):
    nodes = (library, server, daemon)
    etcd = Etcd(library.processes).start()

    def flags(number, priority):
        peers = ",".join(n.peer for n in nodes if n is not nodes[number - 1])
        # With such a long lease, a takeover within the test's patience shows that the lease was taken early or given back.
        return ("--node-id", number, "--peers", peers, "--priority", priority, *etcd.node_flags(), "--mode", "sync",
                "--auto-rejoin", "--renew-interval", "200", "--failover-cooldown", "0",
                *(("--primary", library.listen) if number > 1 else ()))

    def end_primary(node, kill):
        """The daemon falls behind first. With priority 0 it cannot take over, but a longer log would block the failover."""
        daemon.stop()
        await_writes(node)
        (node.kill if kill else node.stop)()
        daemon.start()

    library.embed("embedding_host", *flags(1, 50))
    server.embed("embedding_server_host", *flags(2, 100))
    daemon.start(*flags(3, 0))
    await_primary(library, "1 self=1 app=app-1")
    await_primary(server, "1 self=0 app=app-1")
    await_writes(library)
    await_("the daemon has data", daemon.redis.dbsize)
    await_("a connection to etcd that child processes do not inherit", lambda: closes_on_exec(library.process.pid, etcd.http))

    end_primary(library, kill=True)
    await_primary(server, "2 self=1 app=app-2")
    await_writes(server)

    library.embed("embedding_host")
    await_primary(library, "2 self=0 app=app-2")
    server.await_followers(2)
    dabbawal("switchover", server.resp, daemon.resp, "--timeout", "30s")
    for node in library, server:
        await_primary(node, "3 self=0 app=")
    daemon.await_followers(2)
    daemon.await_log("failover verified")  # its probe write must not overtake the promotion
    server.await_lsn("durable_lsn", daemon.status()["commit_lsn"])
    dabbawal("promote", server.resp, "--timeout", "30s")
    await_primary(library, "2 self=0 app=app-2")
    server.await_followers(2)

    end_primary(server, kill=True)
    await_primary(library, "1 self=1 app=app-1")
    await_writes(library)
    server.embed("embedding_server_host")
    await_primary(server, "1 self=0 app=app-1")
    await_("the server has rejoined", lambda: server.page("/replica").startswith("200"))

    end_primary(library, kill=False)
    assert re.findall(r"^primary .* self=(\d)", library.log(), re.M)[-1] == "0"
    assert "cannot record on disk" not in library.log()
    await_primary(server, "2 self=1 app=app-2")
    await_writes(server)

    daemon.redis.config_set("priority", 100)
    await_("the new priority in etcd", lambda: etcd_key(etcd, "members/3").get("priority") == "100")
    server.await_followers(1)
    library.embed("embedding_host")
    server.await_followers(2)
    stop_with_handover(server, daemon, etcd)
    says(server.log()[server.log_start:], "has taken over as primary")
    keys = acknowledged(library, server)
    assert daemon.status()["role"] == "primary"
    await_("every acknowledged key", lambda: daemon.redis.exists(*keys) == len(keys))


def the_tools_work_against_a_program(node):
    node.embed("embedding_server_host", "--name", "wallet")
    await_writes(node)
    assert node.redis.get(acknowledged(node)[0]) == b"1"
    says(dabbawal("status", node.resp), "wallet", "primary")
    assert doctor(node.resp)["code"] != 1
    archive = f"file://{node.processes.dir}/archive"
    dabbawal("backup", archive, "--from", node.resp)
    says(dabbawal("restore", archive, "--dry-run"), "would read the base backup")
    assert node.metric("applied_lsn")[0] > 0
    says(node.request("/", headers={"Accept": "text/html,application/xhtml+xml"})[2], "<script>")
    if has_lua():
        assert node.redis.eval("return cjson.encode({1})", 0) == b"[1]"

    assert Router(node.processes, node).start().redis.set("routed", 1) and node.redis.get("routed") == b"1"
    node.stop()


@clock.controlled()
def closing_hands_over_between_programs_without_ports(first, second):
    etcd = Etcd(first.processes).start()
    flags = (*etcd.coordinator(), "--priority", 100)
    first.embed("embedding_host", *flags, "--node-id", 1, "--peers", second.peer)
    second.embed("embedding_host", *flags, "--node-id", 2, "--peers", first.peer, "--primary", first.listen)

    def record_of(node):
        await_writes(node)
        return eventually("the record", lambda: etcd_key(etcd, "epoch"), lambda record: record["node"] == node.name[1:])

    failovers = record_of(first)["failovers_ms"]
    stop_with_handover(first, second, etcd)
    await_primary(second, "2 self=1 app=app-2")
    first.embed("embedding_host")
    assert record_of(second)["failovers_ms"] == failovers, "dw_close has counted as a failover"


def closing_waits_for_a_follower_that_cannot_be_asked_to_take_over(server, library):
    flags = (*Etcd(server.processes).start().node_flags(), "--mode", "async", "--priority", 100)
    server.embed("embedding_server_host", *flags, "--node-id", 1, "--peers", library.peer)
    library.embed("embedding_host", *flags, "--node-id", 2, "--peers", server.peer, "--primary", server.listen)
    server.await_followers(1)
    library.freeze()
    await_writes(server)
    server.stop()
    says(server.log(), "no follower has confirmed the last writes")


def the_locale_of_the_program_does_not_change_numbers(node):
    folder = Path(node.processes.dir)
    (folder / "charmap").write_text("<escape_char> /\nCHARMAP\n<U002C> /x2c\nEND CHARMAP\n")
    (folder / "source").write_text('LC_NUMERIC\ndecimal_point "<U002C>"\nthousands_sep ""\ngrouping -1\nEND LC_NUMERIC\n')
    # Its exit code is 1, because the other categories are missing.
    run("localedef", "-c", "--quiet", "-f", folder / "charmap", "-i", folder / "source", folder / "comma", code=None)
    node.env = {"LOCPATH": str(folder), "NUMBERS_LOCALE": "comma"}
    node.embed("embedding_server_host", "--name", "wallet")
    assert node.redis.incrbyfloat("price", 1.5) == 1.5 and node.redis.get("price") == b"1.5"
    assert node.redis.zadd("ranks", {"anna": 2.5}) and node.redis.zscore("ranks", "anna") == 2.5
    assert node.metric("process_start_time_seconds")[0] > 0
    assert isinstance(node.redis.info("cpu")["used_cpu_sys"], float)
    if has_lua():
        assert node.redis.eval("return tostring(1 / 2)", 0) == b"0.5"


def a_node_that_protected_mode_refuses_serves_nobody(node, primary):
    node.embed("embedding_server_host", "--primary", primary.listen, "--resp", f"0.0.0.0:{node.resp}")
    assert node.redis.ping()  # this connection is older than the refusal
    primary.start("--mode", "async")
    await_("the refusal", lambda: "protected mode" in node.page("/readyz"))
    for client in node.redis, node.client():
        with contextlib.suppress(redis.AuthenticationError):
            client.config_set("ack-timeout", "7s")
            raise AssertionError("a client has changed a setting")
    assert [node.page(path)[:3] for path in ("/readyz", "/status", "/events", "/metrics")] == ["503", "401", "401", "401"]


def a_program_without_a_coordinator_loads_no_extra_library(node):
    node.embed("embedding_host", "--name", "alone")
    says(node.log(), "libdabbawal.so")
    assert not re.search(r"^loaded .*lib(curl|cjson|microhttpd|ssl)", node.log(), re.M), node.log()


def a_program_that_links_both_libraries_is_refused(node):
    says(run(f"{BUILD}/tests/embedding_both_host", "--data", node.dir, code=1), "DW_UNSUPPORTED", "link only libdabbawal-server")
    assert not os.path.exists(node.dir)


def a_program_may_exit_while_its_server_is_open(node):
    says(run(f"{BUILD}/tests/embedding_server_host", "--data", node.dir, "--listen", node.listen, env={"EXIT_WHILE_OPEN": "1"}), "audited")


def the_libraries_export_only_the_api_and_leave_the_process_alone():
    def symbols(library, which):
        listed = subprocess.check_output(["nm", "-D", which, f"{BUILD}/{library}"], text=True, timeout=PATIENCE_S)
        return {line.split()[-1].split("@")[0] for line in listed.splitlines()}
    core, server = (symbols(library, "--defined-only") for library in ("libdabbawal.so", "libdabbawal-server.so"))
    assert core < server and all(name.startswith("dw_") for name in server), server - core
    takers = {"signal", "sysv_signal", "__sysv_signal", "sigaction", "sigwait", "mallopt"}
    assert not symbols("libdabbawal.so", "--undefined-only") & {*takers, "exit"}
    assert not symbols("libdabbawal-server.so", "--undefined-only") & takers  # Lua names exit, in code that scripts cannot reach


play(both_libraries_and_a_daemon_share_a_cluster, the_tools_work_against_a_program, a_program_without_a_coordinator_loads_no_extra_library,
     closing_hands_over_between_programs_without_ports, closing_waits_for_a_follower_that_cannot_be_asked_to_take_over,
     the_locale_of_the_program_does_not_change_numbers,
     a_program_that_links_both_libraries_is_refused, a_program_may_exit_while_its_server_is_open,
     a_node_that_protected_mode_refuses_serves_nobody, the_libraries_export_only_the_api_and_leave_the_process_alone, kind=Embedded)
