"""Tests redis-cli, curl, node-redis, ioredis with Sentinel (secure.js) and the dabbawal command against two nodes with TLS and
users. A rejected client must get an error and no data, and the node must log the reason.

usage: secure_test.py SOURCE_DIR BUILD_DIR
"""
# test: npm

import contextlib
import os
import pty
import select
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from nodes import Etcd, Node, attempt, execute, start_cluster, tls_context
from processes import HOST, PATIENCE_S, Processes, await_
from scenes import BUILD, SOURCE, has_npm_packages, says

TOOL = f"{BUILD}/dabbawal"
LONG = "a-directory-with-a-name-that-is-longer-than-the-address-of-a-socket-" * 2


def run(*command, env=None, stdin=""):
    """What it has printed. It has no terminal."""
    done = execute(*command, stdin=stdin, env=env, start_new_session=True)
    return f"{done.stdout}{done.stderr}exit {done.returncode}"


def read(path):
    with open(path, errors="replace") as f:
        return f.read()


def certs(*words, of="certs"):
    says(run(TOOL, "certs", *words, "--dir", of), "exit 0")


def make_certificates():
    certs("init", "--cluster-name", "c")
    for node in "n1", "n2":
        certs("node", node, HOST)
    for user in "admin", "app", "watch", "revoked", "later":
        certs("client", user)
    certs("client", "expired", "--days", "-1")
    certs("revoke", "client", "revoked")
    for other in "stranger", "neighbour":  # the nodes trust the second one's authority, but it is another cluster's
        certs("init", "--cluster-name", "c" if other == "stranger" else "d", of=other)
        certs("client", "admin", of=other)
    for node in "n1", "n2":
        with open(f"certs/node-{node}/ca.crt", "a") as f:
            f.write(read("neighbour/ca.crt"))


class Reached(Node):
    """Adds the ways in which other programs reach a node."""

    def cli(self, *words, holder=None, ca="certs/ca.crt"):
        own = ("--cert", f"{holder}/tls.crt", "--key", f"{holder}/tls.key") if holder else ()
        return run("redis-cli", "-h", HOST, "-p", self.resp, *(("--tls", "--cacert", ca) if ca else ()), *own, *words)

    def as_admin(self, *words):
        return self.cli(*words, holder="certs/client-admin")

    def curl(self, path, *words, holder=None, scheme="https"):
        own = ("--cert", f"{holder}/tls.crt", "--key", f"{holder}/tls.key") if holder else ()
        return run("curl", "-sS", "--noproxy", "*", "-w", " status %{http_code}\n", "--cacert", "certs/ca.crt", *own, *words,
                   f"{scheme}://{HOST}:{self.http}{path}")


def is_served(connection):
    return attempt(connection.call, "GET", "k") == "served"


def on_record(node, event, via):
    return [e for e in node.audit_entries() if e["event"] == event and e.get("via") == via]


def first_users_come_by_the_local_socket(primary, follower):
    os.symlink(primary.dir, "short")
    await_("format 2, which users need", lambda: "exit 0" in run(TOOL, "upgrade", "finish", primary.dir))
    for user, *rules in (("admin", "+@all", "~*", "&*"), ("app", ">app secret", "+@read", "+@write", "~*", "&*"),
                         ("watch", ">watch secret", "+@monitor"), ("later", "+@read", "~*"), ("revoked", "+@all", "~*"),
                         ("expired", "+@all", "~*")):
        says(run("redis-cli", "-s", "short/admin.sock", "ACL", "SETUSER", user, "on", *rules), "OK")
    await_("the users at the follower", lambda: "expired" in follower.admin("ACL", "USERS"))
    says(run(TOOL, "status", primary.dir), "primary", "exit 0")
    says(run(TOOL, "checksum", f"{primary.dir}/admin.sock"), "exit 0")
    says(run(TOOL, "status", "./certs"), "no node is listening at ./certs/admin.sock", "exit 1")


def redis_cli_logs_in(node):
    says(node.cli("SET", "k", "no"), "NOAUTH")
    says(node.cli("--user", "app", "--pass", "app secret", "SET", "k", "served"), "OK")
    says(node.cli("-3", "ACL", "WHOAMI", holder="certs/client-app"), "app\n")
    says(node.cli("GET", "k", holder="certs/node-n2"), "NO")  # a node is no user


def curl_logs_in(node):
    for free in "/healthz", "/readyz", "/primary":
        says(node.curl(free), "status 200")
    for page in "/status", "/metrics", "/":
        says(node.curl(page, "-i"), "status 401", "WWW-Authenticate: Basic")
        says(node.curl(page, "-u", "watch:watch secret"), "status 200")
    says(node.curl("/status", holder="certs/client-watch"), '"role"', "status 200")
    says(node.curl("/status", "-u", "watch:wrong", holder="certs/client-watch"), "wrong user or password", "status 401")
    says(node.curl("/status", "-u", "app:app secret"), "does not have the monitor permission", "status 403")
    says(node.curl("/status", holder="certs/node-n2"), "status 401")
    says(node.curl("/status", "-u", "watch secret:watch"), "status 401")  # the wrong way round
    await_("both refusals on record", lambda: len(on_record(node, "log-in-refused", "http")) == 2)
    assert [e["user"] for e in on_record(node, "log-in-refused", "http")] == ["watch", "(unknown)"], node.audit_log()


def bad_certificates_are_sentences(node):
    for holder, logged, told in (("stranger/client-admin", "CA that is not trusted", "does not trust the CA"),
                                 ("neighbour/client-admin", "is for cluster d", "is for cluster c"),
                                 ("certs/client-expired", "expired", "it has expired"),
                                 ("certs/client-revoked", "revoked", "it is revoked")):
        assert "served" not in node.cli("GET", "k", holder=holder), holder
        says(node.curl("/healthz", holder=holder), "status 000")
        for port in "RESP", "HTTP":
            await_(f"{port} to say why: {holder}", lambda: any(f" {port}: " in line and logged in line  # noqa: B023
                                                               for line in node.log().splitlines()))
        says(run(TOOL, "status", node.resp, "--tls-ca", "certs/ca.crt", "--tls-cert", f"{holder}/tls.crt", "--tls-key",
                 f"{holder}/tls.key"), told, "exit 1")
    await_("refusals on record", lambda: on_record(node, "tls-refused", "resp"))
    for e in on_record(node, "tls-refused", "resp"):  # else no two are alike, and one client that tries on leaves room for no other
        assert HOST in e["why"] and f"{HOST}:" not in e["why"], e
    says(run(TOOL, "status", node.resp, "--tls-ca", "stranger/ca.crt"), "CA that is not trusted", "exit 1")
    says(run(TOOL, "status", f"localhost:{node.resp}", "--tls-dir", "certs/client-admin"), "certificate", "localhost", "exit 1")


def plain_and_tls_do_not_mix(p, node):
    says(node.cli("GET", "k", ca=None), "ERR this port wants TLS")
    says(node.curl("/healthz", scheme="http"), "this port wants TLS", "status 400")
    plain = Reached(p, "plain").start()
    says(plain.cli("PING"), "handshake failure")
    says(plain.curl("/healthz"), "handshake failure")
    assert not os.path.exists("plain/admin.sock")
    for name, port in ("RESP", "resp"), ("HTTP", "http"):
        says(run(TOOL, "status", getattr(node, port)), "this port wants TLS", "--tls-ca", "exit 1")
        says(run(TOOL, "status", getattr(plain, port), "--tls-ca", "certs/ca.crt"), "does not use TLS", "exit 1")
        await_(f"{name} to say why", lambda: any(f" {name}: " in line and "TLS is not enabled on this port" in line  # noqa: B023
                                                 for line in plain.log().splitlines()))
    node.await_log("sent unencrypted data to a port that requires TLS")


def typed(password, *command):
    """What a terminal shows."""
    pid, terminal = pty.fork()
    if not pid:
        os.execv(command[0], command)
    shown = b""
    try:
        while select.select([terminal], [], [], PATIENCE_S)[0] and (more := os.read(terminal, 4096)):
            shown += more
            if shown.endswith(b"Password for watch: "):
                os.write(terminal, password + b"\n")
    except OSError:
        pass  # it has ended
    os.waitpid(pid, 0)
    os.close(terminal)
    return shown.decode()


def the_command_line_logs_in(node):
    ca = ("--tls-ca", "certs/ca.crt")
    with open("password", "w") as f:
        f.write("watch secret\n")
    for port in node.resp, node.http:
        says(run(TOOL, "status", port, *ca), "log in: --user", "exit 1")
        says(run(TOOL, "status", port, *ca, "--user", "watch", "--password-file", "password"), "primary", "exit 0")
        says(run(TOOL, "status", port, env={"DABBAWAL_TLS_DIR": "certs/client-watch"}), "primary", "exit 0")
    says(run(TOOL, "status", node.resp, *ca, "--user", "app", "--password-file", "password"), "WRONGPASS", "exit 1")
    says(run(TOOL, "status", node.resp, *ca, "--user", "watch"), "no terminal", "exit 1")
    says(run(TOOL, "status", node.resp, *ca, "--password=x"), "a password cannot be given as an argument", "exit 2")
    shown = typed(b"watch secret", TOOL, "status", str(node.resp), *ca, "--user", "watch")
    assert "primary" in shown and "secret" not in shown, shown
    records = "".join(f"load:{i}\t{i:0500}\n" for i in range(5000))
    says(run(TOOL, "load", node.resp, "-", "--format", "tsv", *ca, stdin=records,
             env={"DABBAWAL_USER": "app", "DABBAWAL_PASSWORD": "app secret"}), "exit 0")
    says(node.as_admin("GET", "load:4999"), "004999\n")


def node_clients(primary, follower):
    if not has_npm_packages():
        return
    shutil.copy(f"{SOURCE}/tests/clients/secure.js", f"{BUILD}/clients")
    says(run("node", f"{BUILD}/clients/secure.js", primary.resp, follower.resp, "certs"), "exit 0")


def certificates_change_under_open_connections(node):
    def serial():
        with node.connect(tls=tls_context("certs/client-app")) as c:
            return c.socket.getpeercert()["serialNumber"]

    with node.connect(tls=tls_context("certs/client-app")) as stays, node.connect(tls=tls_context("certs/client-later")) as goes:
        before = serial()
        assert is_served(stays) and is_served(goes)
        certs("node", node.name, HOST, "--renew")
        await_("the new certificate", lambda: serial() != before)
        certs("revoke", "client", "later")
        shutil.copy("certs/ca.crl", f"certs/node-{node.name}/ca.crl")
        await_("the end of a revoked connection", lambda: attempt(goes.ask, "GET", "k") is None)
        assert is_served(stays)


def a_stopping_primary_hands_over(primary, follower):
    primary.await_followers(1)
    says(follower.cli("PING", holder="certs/node-n1"), "PONG")
    says(follower.cli("DW.PROMOTE", "FORCE", holder="certs/node-n1"), "NOPERM")
    said = primary.cli("DW.PROMOTE", "HANDOVER", "TIMEOUT", 1000, holder="certs/node-n2")  # it is primary already
    assert "NOAUTH" not in said and "NOPERM" not in said, said
    with clock.slowed(10):  # the primary has three seconds for the handover
        primary.process.terminate()
        primary.await_log("taken over as primary")
    assert primary.wait() == 0 and not os.path.exists(f"{primary.dir}/admin.sock")
    says(primary.log(), "has taken over as primary")
    await_("the next primary", lambda: "status 200" in follower.curl("/primary"))


def main():
    with Processes("secure") as p, contextlib.chdir(p.dir), clock.controlled():
        make_certificates()
        primary, follower = Reached(p, "n1"), Reached(p, "n2")
        for node in primary, follower:
            node.dir = f"{p.dir}/{LONG}{node.name}"
        start_cluster((primary, follower), "--mode", "sync", "--ack-timeout", "60s", *Etcd(p).start().node_flags("c"),
                      own=lambda node: ("--tls-dir", f"certs/node-{node.name}", *(["--open-metrics"] if node is follower else [])))
        primary.await_followers(1)
        first_users_come_by_the_local_socket(primary, follower)
        redis_cli_logs_in(primary)
        curl_logs_in(primary)
        says(follower.curl("/metrics"), "dabbawal_", "status 200")
        says(follower.curl("/status"), "status 401")
        bad_certificates_are_sentences(primary)
        plain_and_tls_do_not_mix(p, primary)
        the_command_line_logs_in(primary)
        node_clients(primary, follower)
        certificates_change_under_open_connections(primary)
        a_stopping_primary_hands_over(primary, follower)
    print("ok")


main()
