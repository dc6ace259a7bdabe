"""Tests protected mode with real daemons, and runs the commands in docs/operations/security/README.md."""

import os
import pathlib
import re
import shlex
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Etcd, Node, dabbawal, peers, run, tls_context
from processes import HOST, await_, free_ports
from scenes import SOURCE, add_user, play

ALL = ("listen", "resp", "http")


def exposed(node, options=ALL):
    """Returns the flags that open these ports to other machines."""
    return [f"--{option}=0.0.0.0:{getattr(node, option)}" for option in options]


def refused(node, *flags, beyond=ALL):
    said = run(*node.command(*flags, *exposed(node, beyond)), code=2)
    assert "is reachable from other machines" in said and "--insecure" in said, said
    return said


def a_new_directory_is_refused_with_lines_that_mend_it_and_stays_new(processes):
    node = Node(processes, "n")
    for option in ALL:
        assert f"--{option} 0.0.0.0:" in (said := refused(node, beyond=[option]))
    for address in f"*:{node.listen}", f"[::]:{node.listen}":
        run("dabbawal-primary", "--data=n", f"--listen={address}", code=2)
    assert not os.path.exists("n")
    refused(node, "--log-file=n/log")
    refused(node, "--log-file=n/log")
    os.remove("n/log")
    run("sh", "-ec", re.search("dabbawal certs init.*", said)[0])
    node.start(*shlex.split(re.search("--tls-dir .*", said)[0]), *exposed(node))
    assert node.status()["security_warning"] == ""


def certificates_without_users_serve_the_administrator_alone_at_followers_too(processes):
    for words in "init", f"node p {HOST}", f"node f {HOST}", "client admin", "client bob":
        dabbawal("certs", *words.split())
    primary = Node(processes, "p")
    primary.start("--tls-dir=certs/node-p", *exposed(primary))
    follower = Node(processes, "f", primary)
    follower.start("--tls-dir=certs/node-f", *exposed(follower))
    await_("the follower", lambda: follower.status()["primary_state"] == "streaming")
    for node in primary, follower:
        for who, served in (None, False), ("bob", False), ("admin", True):
            node.tls = tls_context(f"certs/client-{who}" if who else "certs", certificate=bool(who))
            reply, page = node.ask("GET", "k"), node.page("/status")
            assert reply is None if served else "NOAUTH" in reply, reply
            assert ("node_id" in page) == served, page


def one_that_began_on_loopback_stays_closed_and_so_does_who_joins_it(processes):
    primary = Node(processes, "p").start()
    assert primary.ask("SET", "k", "v") == "OK" and primary.status()["security_warning"] == ""
    follower = Node(processes, "f", primary)
    for _ in range(2):
        assert "the cluster that this node is joining" in refused(follower, beyond=["resp"])
    assert not list(pathlib.Path("f").glob("wal-*/*"))
    follower.start()
    await_("the key", lambda: follower.ask("GET", "k") == "v")
    for node in follower, primary:
        node.stop()
        for option in ALL:
            refused(node, beyond=[option])
    primary.start("--insecure", *exposed(primary))
    assert primary.ask("GET", "k") == "v" and "anyone who can reach" in primary.status()["security_warning"]
    primary.stop()
    refused(primary)


def users_open_the_ports_of_clients_but_not_that_of_nodes(processes):
    node = Node(processes, "n").start()
    add_user(node, "root")
    node.stop()
    refused(node, beyond=["listen"])
    node.start(*exposed(node, ["resp"]))
    assert "NOAUTH" in node.ask("GET", "k") and "cross the network unencrypted" in node.status()["security_warning"]


def starts_with_a_warning(node):
    node.start(*exposed(node))
    assert "WARN  anyone who can reach" in node.log()
    assert "INSECURE anyone who can reach" in dabbawal("status", node.resp)
    assert re.search("(?m)^dabbawal_security_warning.* 1$", node.get("/metrics"))
    return node


def a_directory_of_an_older_release_and_who_joins_it_start_with_a_warning(processes):
    primary = Node(processes, "p")
    run("tar", "xf", f"{SOURCE}/tests/compat/54d37e1/data.tar.xz")
    os.rename("primary", "p")
    follower = starts_with_a_warning(Node(processes, "f", primary))  # before there is anybody to ask
    starts_with_a_warning(primary)
    assert primary.ask("SET", "k", "v") == "OK"
    await_("the key", lambda: follower.ask("GET", "k") == "v")
    follower.stop()
    dabbawal("certs", "init")
    dabbawal("certs", "node", "f", HOST)
    follower.start("--tls-dir=certs/node-f", *exposed(follower))  # certificates lock none of its clients out
    follower.tls = tls_context("certs", certificate=False)
    assert follower.ask("GET", "k") == "v"
    assert "no login is required" in follower.status()["security_warning"]


def the_coordinator_says_whether_an_empty_primary_begins_or_joins(processes):
    etcd = Etcd(processes).start()
    a, b = Node(processes, "a"), Node(processes, "b")
    flags = [*etcd.node_flags(), *peers(a, b)]
    refused(a, "--node-id=1", *flags, beyond=["resp"])
    assert not os.path.exists("a")
    a.start("--node-id=1", "--insecure", *flags, *exposed(a, ["resp"]))
    await_("a write", lambda: a.ask("SET", "k", "v") == "OK")
    b.start("--node-id=2", *flags, *exposed(b, ["resp"]))
    await_("the key", lambda: b.ask("GET", "k") == "v")


def the_commands_of_the_manual_let_in_who_may_and_nobody_else(processes):
    text = pathlib.Path(f"{SOURCE}/docs/operations/security/README.md").read_text()
    listen, resp = free_ports(2)
    ours = {"db1.example.com": HOST, "7400": str(listen), "6400": str(resp)}
    text = re.sub("|".join(ours), lambda theirs: ours[theirs[0]], text)
    start, use = (block.splitlines() for block in re.findall("```sh\n(.*?)```", text, re.S)[:2])
    assert len(start) == 3
    run("sh", "-ec", "\n".join(start[:2]))
    daemon = processes.run("n", "sh", "-c", f"exec {start[2]}")
    await_("the node", lambda: f" pid={daemon.pid} " in pathlib.Path("n.log").read_text())
    client = ["redis-cli", "-h", HOST, "-p", resp]
    assert "NOAUTH" in run(*client, "--tls", "--cacert", "certs/ca.crt", "SET", "k", "v", code=None)
    assert "OK" not in run(*client, "SET", "k", "v", code=None)
    assert run("sh", "-ec", "\n".join(use)).endswith("OK\n")


play(a_new_directory_is_refused_with_lines_that_mend_it_and_stays_new,
          certificates_without_users_serve_the_administrator_alone_at_followers_too,
          one_that_began_on_loopback_stays_closed_and_so_does_who_joins_it,
          users_open_the_ports_of_clients_but_not_that_of_nodes,
          a_directory_of_an_older_release_and_who_joins_it_start_with_a_warning,
          the_coordinator_says_whether_an_empty_primary_begins_or_joins,
          the_commands_of_the_manual_let_in_who_may_and_nobody_else)
