"""Tests programs that embed a node, beside daemons and under the tools.   usage: embedded_cluster_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan

import base64
import contextlib
import json
import os
import re
import subprocess
import sys
import urllib.request
from pathlib import Path
from unittest import mock

import redis

sys.path.insert(0, f"{sys.argv[1]}/tests/integration/doctor")
from common import BUILD, HOST, PATIENCE_S, await_, doctor, eventually, freeze, play, tool  # noqa: E402
from nodes import dabbawal, says  # noqa: E402
from processes import free_ports  # noqa: E402
from redis_data import answers  # noqa: E402


def embed(node, program, *flags):
    """Starts host.c on the node's directory and ports, and waits until it is open. Without flags: as the last time."""
    node.flags = flags or node.flags
    opened = node.log().count("\nopen\n") if node.process else 0
    node.process = node.processes.run(node.name, f"{BUILD}/tests/{program}", "--data", node.dir, "--listen", f"{HOST}:{node.listen}",
                                      "--resp", node.resp, "--http", node.http, "--peer-timeout", "60s", *node.flags)

    def is_open():
        assert node.process.poll() is None, node.log()
        return node.log().count("\nopen\n") > opened
    await_(f"{node.name} is open", is_open)


def acknowledged(*nodes):
    return [key for node in nodes for key in re.findall(r"^acknowledged (\S+)\n", node.log(), re.M)]


def await_writes(node):
    before = len(acknowledged(node))
    await_(f"writes at {node.name}", lambda: len(acknowledged(node)) >= before + 2)


def await_primary(node, text):
    await_(f"{node.name} says: primary {text}", lambda: re.findall(r"^primary (.*)\n", node.log(), re.M)[-1:] == [text])


def await_followers(primary, count):
    await_(f"{count} followers at {primary.name}", lambda: sum(f["state"] == "streaming" and f["counts"] for f in primary.status()["followers"]) == count)


def etcd_key(etcd_port, name):
    request = json.dumps({"key": base64.b64encode(f"/dabbawal/shop/{name}".encode()).decode()}).encode()
    with urllib.request.urlopen(f"http://{HOST}:{etcd_port}/v3/kv/range", request, timeout=PATIENCE_S) as answer:
        found = json.load(answer).get("kvs")
    return json.loads(base64.b64decode(found[0]["value"])) if found else {}


def closes_on_exec(pid, port):
    """Says whether the process has a connection to that port which has the flag O_CLOEXEC."""
    rows = [line.split() for line in Path(f"/proc/{pid}/net/tcp").read_text().splitlines()]
    sockets = {f"socket:[{row[9]}]" for row in rows if row[2].endswith(f":{port:04X}")}
    for fd in os.listdir(f"/proc/{pid}/fd"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if os.readlink(f"/proc/{pid}/fd/{fd}") in sockets:
                return int(re.findall(r"flags:\s*(\d+)", Path(f"/proc/{pid}/fdinfo/{fd}").read_text())[0], 8) & os.O_CLOEXEC
    return False


def ends_with_handover(server):
    """A stopping primary skips a follower that does not respond within half a second. The server then starts again."""
    def leads():
        if server.status()["role"] != "primary":
            tool("promote", server.resp)
        status = server.status()
        return status["role"] == "primary" and sum(f["state"] == "streaming" and f["counts"] for f in status["followers"]) == 2

    await_("the server to lead two followers", leads)
    server.end()
    assert server.process.returncode == 0
    if "has taken over as primary" in server.log():
        return True
    embed(server, "embedding_server_host")
    return False


def both_libraries_and_a_daemon_share_a_cluster(library, server, daemon):
    nodes = (library, server, daemon)
    etcd_port = library.processes.start_etcd()
    etcd = f"etcd://{HOST}:{etcd_port}"

    def flags(number, priority):
        peers = ",".join(f"{HOST}:{n.listen}" for n in nodes if n is not nodes[number - 1])
        # With such a long lease, a takeover within the test's patience shows that the lease was taken early or given back.
        return ("--node-id", number, "--peers", peers, "--priority", priority, "--coordinator", etcd, "--cluster-name", "shop", "--mode", "sync",
                "--auto-rejoin", "--lease-ttl", "60s", "--renew-interval", "200", "--failover-cooldown", "0",
                *(("--primary", library.listen) if number > 1 else ()))

    def end_primary(node, kill):
        """The daemon falls behind first. With priority 0 it cannot take over, but a longer log would block the failover."""
        daemon.end()
        await_writes(node)
        node.end(kill=kill)
        daemon.start()

    embed(library, "embedding_host", *flags(1, 50))
    embed(server, "embedding_server_host", *flags(2, 100))
    daemon.start(*flags(3, 0))
    await_primary(library, "1 self=1 app=app-1")
    await_primary(server, "1 self=0 app=app-1")
    await_writes(library)
    await_("the daemon has data", daemon.redis.dbsize)
    await_("a connection to etcd that child processes do not inherit", lambda: closes_on_exec(library.process.pid, etcd_port))

    end_primary(library, kill=True)
    await_primary(server, "2 self=1 app=app-2")
    await_writes(server)

    embed(library, "embedding_host")
    await_primary(library, "2 self=0 app=app-2")
    await_followers(server, 2)
    dabbawal("switchover", server.resp, daemon.resp)
    for node in library, server:
        await_primary(node, "3 self=0 app=")
    await_followers(daemon, 2)
    dabbawal("promote", server.resp)
    await_primary(library, "2 self=0 app=app-2")
    await_followers(server, 2)

    end_primary(server, kill=True)
    await_primary(library, "1 self=1 app=app-1")
    await_writes(library)
    embed(server, "embedding_server_host")
    await_primary(server, "1 self=0 app=app-1")
    await_("the server has rejoined", lambda: server.page("/replica").startswith("200"))

    end_primary(library, kill=False)
    assert library.process.returncode == 0
    assert re.findall(r"^primary .* self=(\d)", library.log(), re.M)[-1] == "0"
    assert "cannot record on disk" not in library.log()
    await_primary(server, "2 self=1 app=app-2")
    await_writes(server)

    daemon.redis.config_set("priority", 100)
    await_("the new priority in etcd", lambda: etcd_key(etcd_port, "members/3").get("priority") == "100")
    await_followers(server, 1)
    embed(library, "embedding_host")
    await_("a handover", lambda: ends_with_handover(server))
    keys = acknowledged(library, server)
    assert daemon.status()["role"] == "primary"
    await_("every acknowledged key", lambda: daemon.redis.exists(*keys) == len(keys))


def the_tools_work_against_a_program(node):
    embed(node, "embedding_server_host", "--name", "wallet")
    await_writes(node)
    assert node.redis.get(acknowledged(node)[0]) == b"1"
    says(dabbawal("status", node.resp), "wallet", "primary")
    assert doctor(node.resp)["code"] != 1
    archive = f"file://{node.processes.dir}/archive"
    dabbawal("backup", archive, "--from", node.resp)
    says(dabbawal("restore", archive, "--dry-run"), "would read the base backup")
    assert node.metric("applied_lsn")[0] > 0
    with urllib.request.urlopen(urllib.request.Request(f"http://{HOST}:{node.http}/", headers={"Accept": "text/html,application/xhtml+xml"}), timeout=PATIENCE_S) as page:
        says(page.read().decode(), "<script>")
    if os.environ.get("DW_LUA") != "OFF":
        assert node.redis.eval("return cjson.encode({1})", 0) == b"[1]"

    router = free_ports(1)[0]
    node.processes.run("router", f"{BUILD}/dabbawal-router", "--resp", router, "--nodes", node.resp)
    await_("the router", lambda: answers(router))
    assert redis.Redis(HOST, router, socket_timeout=PATIENCE_S).set("routed", 1) and node.redis.get("routed") == b"1"
    node.end()
    assert node.process.returncode == 0


def closing_hands_over_between_programs_without_ports(first, second):
    etcd_port = first.processes.start_etcd()
    flags = ("--coordinator", f"etcd://{HOST}:{etcd_port}", "--cluster-name", "shop", "--priority", 100)
    embed(first, "embedding_host", *flags, "--node-id", 1, "--peers", f"{HOST}:{second.listen}")
    embed(second, "embedding_host", *flags, "--node-id", 2, "--peers", f"{HOST}:{first.listen}", "--primary", first.listen)
    turns = [first, second]

    def record_of(node):
        await_writes(node)
        return eventually("the record", lambda: etcd_key(etcd_port, "epoch"), lambda record: record["node"] == node.name[1:])

    # On a busy machine, the follower may respond too late to be asked.
    for _ in range(4):
        old, new = turns
        failovers = record_of(old)["failovers_ms"]
        old.end()
        assert old.process.returncode == 0
        await_primary(new, f"{new.name[1:]} self=1 app=app-{new.name[1:]}")
        embed(old, "embedding_host")
        if record_of(new)["failovers_ms"] == failovers:
            return
        turns.reverse()
    raise AssertionError("every dw_close has counted as a failover")


def closing_waits_for_a_follower_that_cannot_be_asked_to_take_over(server, library):
    etcd = f"etcd://{HOST}:{server.processes.start_etcd()}"
    flags = ("--coordinator", etcd, "--cluster-name", "shop", "--mode", "async", "--lease-ttl", "60s", "--priority", 100)
    embed(server, "embedding_server_host", *flags, "--node-id", 1, "--peers", f"{HOST}:{library.listen}")
    embed(library, "embedding_host", *flags, "--node-id", 2, "--peers", f"{HOST}:{server.listen}", "--primary", server.listen)
    await_followers(server, 1)
    freeze(library)
    await_writes(server)
    server.end()
    says(server.log(), "no follower has confirmed the last writes")


def the_locale_of_the_program_does_not_change_numbers(node):
    folder = Path(node.processes.dir)
    (folder / "charmap").write_text("<escape_char> /\nCHARMAP\n<U002C> /x2c\nEND CHARMAP\n")
    (folder / "source").write_text('LC_NUMERIC\ndecimal_point "<U002C>"\nthousands_sep ""\ngrouping -1\nEND LC_NUMERIC\n')
    # Its exit code is 1, because the other categories are missing.
    subprocess.run(["localedef", "-c", "--quiet", "-f", folder / "charmap", "-i", folder / "source", folder / "comma"], timeout=PATIENCE_S, check=False)
    with mock.patch.dict(os.environ, LOCPATH=str(folder), NUMBERS_LOCALE="comma"):
        embed(node, "embedding_server_host", "--name", "wallet")
    assert node.redis.incrbyfloat("price", 1.5) == 1.5 and node.redis.get("price") == b"1.5"
    assert node.redis.zadd("ranks", {"anna": 2.5}) and node.redis.zscore("ranks", "anna") == 2.5
    assert node.metric("process_start_time_seconds")[0] > 0
    assert isinstance(node.redis.info("cpu")["used_cpu_sys"], float)
    if os.environ.get("DW_LUA") != "OFF":
        assert node.redis.eval("return tostring(1 / 2)", 0) == b"0.5"


def a_node_that_protected_mode_refuses_serves_nobody(node, primary):
    embed(node, "embedding_server_host", "--primary", primary.listen, "--resp", f"0.0.0.0:{node.resp}")
    assert node.redis.ping()  # this connection is older than the refusal
    primary.start("--mode", "async")
    await_("the refusal", lambda: "protected mode" in node.page("/readyz"))
    for client in node.redis, node.client():
        with contextlib.suppress(redis.AuthenticationError):
            client.config_set("ack-timeout", "7s")
            raise AssertionError("a client has changed a setting")
    assert [node.page(path)[:3] for path in ("/readyz", "/status", "/events", "/metrics")] == ["503", "401", "401", "401"]


def a_program_without_a_coordinator_loads_no_extra_library(node):
    embed(node, "embedding_host", "--name", "alone")
    says(node.log(), "libdabbawal.so")
    assert not re.search(r"^loaded .*lib(curl|cjson|microhttpd|ssl)", node.log(), re.M), node.log()


def a_program_that_links_both_libraries_is_refused(node):
    done = subprocess.run([f"{BUILD}/tests/embedding_both_host", "--data", node.dir], capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    says(done.stdout + done.stderr, "DW_UNSUPPORTED", "link only libdabbawal-server")
    assert not os.path.exists(node.dir)


def a_program_may_exit_while_its_server_is_open(node):
    done = subprocess.run([f"{BUILD}/tests/embedding_server_host", "--data", node.dir, "--listen", str(node.listen)], capture_output=True, text=True,
                          env={**os.environ, "EXIT_WHILE_OPEN": "1"}, timeout=PATIENCE_S, check=False)
    assert done.returncode == 0 and "audited" in done.stdout, done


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
     a_node_that_protected_mode_refuses_serves_nobody, the_libraries_export_only_the_api_and_leave_the_process_alone)
