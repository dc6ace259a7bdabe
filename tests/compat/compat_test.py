"""Checks compatibility with earlier releases: their data opens, their names still exist, their programs run, and their nodes work with ours.

usage: compat_test.py SOURCE_DIR BUILD_DIR names|data|program            runs one check against the programs in BUILD_DIR
       compat_test.py SOURCE_DIR BUILD_DIR nodes RELEASE [OLD_BIN_DIR]   without OLD_BIN_DIR, builds RELEASE from the project's history
       compat_test.py SOURCE_DIR BUILD_DIR make RELEASE                  regenerates the files of RELEASE, which BUILD_DIR must hold
"""
# test: lock=stored_ports -- names
# test: lock=stored_ports -- data
# test: -- program
# test: seconds=60 -- nodes 54d37e1
# test: seconds=60 -- nodes 9fddb84

import glob
import json
import os
import re
import sys
import tarfile

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import c_declarations
import features
from old_release import build_release, extract_release
from node import ReleaseNode
from nodes import Etcd, Router, dabbawal, peers, run
from processes import Processes, await_
from scenes import BUILD, SOURCE, says, skip

FIRST, *LATER = RELEASES = features.RELEASES
HERE = f"{SOURCE}/tests/compat"
THEN = f"{HERE}/{FIRST}"
KINDS = ("primary", "follower", "killed")


def output(*command):
    return run(*command, code=None)


def checksum(node):
    return dabbawal("checksum", node.address).strip()


def write(node, part):
    """Many small records, some of them deleted or changed, binary, empty and larger ones."""
    commands = [("SET", f"plain:{part}:{i}", f"{'value ' * (i % 5)}{i}") for i in range(800)]
    commands += [f"DEL plain:{part}:{i}" for i in range(0, 800, 7)]
    commands += [("SET", b"\0\xff%d" % i, "") for i in range(20)]
    node.pipeline(*commands, ("SET", f"large:{part}", "dabbawal" * 40000), "MULTI", f"SET multi:a {part}", f"SET multi:b {part}", "EXEC")


# ---- names -------------------------------------------------------------------------------------------------------------


def json_names(value, path=""):
    if isinstance(value, list):
        return set().union({path}, *(json_names(v, path) for v in value))
    if isinstance(value, dict):
        return {path}.union(*(json_names(v, f"{path}.{k}".lstrip(".")) for k, v in value.items()))
    return {path}


def start_named_nodes(processes, release):
    """Returns a pair with a coordinator, a node that has the release's stored features, and a router if the release has one."""
    primary, follower = ReleaseNode(processes, "p"), ReleaseNode(processes, "f")
    flags = *Etcd(processes).start().coordinator("c"), "--max-staleness=1h"
    primary.run(BUILD, None, "--node-id=1", *flags, *peers(follower))
    follower.run(BUILD, primary, "--node-id=2", *flags, *peers(primary))
    await_("a follower that streams", lambda: "slave0:" in primary.call("INFO"))
    await_("its metrics", lambda: primary.metric("follower_connected"))
    router = Router(processes, primary).start() if os.path.exists(f"{BUILD}/dabbawal-router") else None
    return [primary, follower, features.open_stored(processes, BUILD, release).primary], router


def flags_of(program):
    return set(re.findall(r"--[a-z][a-z-]*", output(f"{BUILD}/dabbawal-{program}", "--help")))


def names_now(nodes, router):
    """Returns everything that the programs answer to, as lines of names.txt."""
    metrics = "".join(server.get("/metrics") for server in [*nodes, router] if server)
    commands = nodes[0].call("COMMAND")
    info = "\n".join(node.call("INFO", "everything") for node in nodes)
    routes = ("/", "/metrics", "/healthz", "/readyz", "/status", "/events", "/primary", "/replica")
    now = {
        "flag": flags_of("primary") | flags_of("follower"),
        "info": set(re.findall(r"^([^#:\s]+):", info, re.M)),
        "metric": {" ".join(m) for m in re.findall(r"^# TYPE (\S+) (\S+)", metrics, re.M)},
        "command": {f"{c[0]} {c[1]}" for c in commands} | {c[0] for top in commands for c in [top, *(top[9] if top[9:] else [])]},
        "status": set().union(*(json_names(json.loads(node.get("/status"))) for node in nodes)) - {""},
        "route": {path for path in routes if any(node.ok(path) for node in nodes)},
        "tool": {"access"},  # the options that every command accepts
    }
    for kind, library in ("symbol", "libdabbawal.so"), ("server-symbol", "libdabbawal-server.so"):
        now[kind] = set(re.findall(r" T (\w+)", output("nm", "-D", "--defined-only", f"{BUILD}/{library}")))
    if router:
        now["router-flag"], now["router-status"] = flags_of("router"), json_names(router.status()) - {""}
    for text in output("dabbawal", "help", "all").split("usage: dabbawal ")[1:]:
        title = re.match(r"[a-z][a-z-]*( [a-z][a-z-]*(?=\s))?", text)[0]
        now["tool"] |= {title, *(f"{title} {flag}" for flag in re.findall(r"^  (--[a-z-]+)", text.split("\nEvery command")[0], re.M))}
    now["tool"] |= {f"access {flag}" for flag in re.findall(r"^  (--[a-z-]+)", output("dabbawal", "help", "access"), re.M)}
    return {f"{kind} {name}" for kind, of_kind in now.items() for name in of_kind}


def listed(file, releases):
    """Each release's file has only the lines that no earlier release has."""
    lines = set()
    for path in (f"{HERE}/{release}/{file}" for release in releases):
        if os.path.exists(path):
            with open(path) as f:
                lines |= set(f.read().splitlines())
    return lines


def promised_names(releases):
    promised = set()
    for line in listed("names.txt", releases):
        name, *flags = re.split(r" (?=--)", line) if line.startswith("tool ") else [line]
        promised |= {name, *(f"{name} {flag}" for flag in flags)}
    return promised


def names():
    c_declarations.check(f"{SOURCE}/engine/include", listed("declarations.txt", RELEASES))
    gone = promised_names(RELEASES)
    assert gone, "the lists of names are missing"

    def all_seen():  # some metrics and fields appear only after a moment
        now = names_now(*servers)
        gone.difference_update(now, [name for name in gone if name.startswith("tool ") and f"tool access {name.split()[-1]}" in now])
        return not gone

    with Processes("compat") as processes:
        servers = start_named_nodes(processes, RELEASES[-1])
        try:
            await_("all names", all_seen)
        finally:
            print(*(f"gone: {name}\n" for name in sorted(gone)), sep="", end="")


def make_names(release):
    earlier = RELEASES[: RELEASES.index(release)]
    with Processes("compat") as processes:
        now = names_now(*start_named_nodes(processes, release))
    # The lines of INFO about single commands, errors and databases depend on the traffic, and a command may accept more arguments later.
    now = {name for name in now if not re.match(r"info (cmdstat_|errorstat_|latency_perc|db\d)|command \S+ ", name)}
    declared = c_declarations.describe(f"{BUILD}/include")
    for file, lines in ("names.txt", now - promised_names(earlier)), ("declarations.txt", declared - listed("declarations.txt", earlier)):
        with open(f"{HERE}/{release}/{file}", "w") as f:
            f.writelines(f"{line}\n" for line in sorted(lines))


# ---- data --------------------------------------------------------------------------------------------------------------


def data():
    with open(f"{THEN}/data.json") as f:
        was = json.load(f)
    with Processes("compat") as processes:
        with tarfile.open(f"{THEN}/data.tar.xz") as tar:
            tar.extractall(processes.dir)
        for kind in KINDS:
            verified = output("dabbawal", "wal", "verify", f"{processes.dir}/{kind}")
            assert "sound" in verified, verified
        primary, follower, killed = (ReleaseNode(processes, kind) for kind in KINDS)
        for node in primary.run(BUILD), follower.run(BUILD, primary), killed.run(BUILD):
            assert checksum(node) == was[node.name], f"{node.name}: is {checksum(node)}, was {was[node.name]}"
        write(primary, 3)
        follower.await_equal(primary)
    for release in LATER:
        with Processes("compat") as processes:
            features.check_stored(processes, BUILD, release)


def make(release):
    if release == FIRST:
        return make_first()
    with Processes("compat") as processes:
        features.make_stored(processes, BUILD, release)
    return make_names(release)


def make_first():
    small = ["--segment-bytes=64KiB", "--memtable=64KiB"]
    was = {}
    with Processes("compat") as processes:
        primary, follower, killed = (ReleaseNode(processes, kind) for kind in KINDS)
        for part in (1, 2):  # stopped and started again in between
            primary.run(BUILD, None, *small, "--node-id=101")
            follower.run(BUILD, primary, *small, "--node-id=102")
            write(primary, part)
            follower.await_equal(primary)
            was["primary"], was["follower"] = checksum(primary), checksum(follower)
            follower.stop()
            primary.stop()
        write(killed.run(BUILD, None, *small, "--node-id=103", "--durability=os"), 1)
        was["killed"] = checksum(killed)
        killed.kill()
        with tarfile.open(f"{THEN}/data.tar.xz", "w:xz") as tar:
            for kind in KINDS:
                tar.add(f"{processes.dir}/{kind}", kind)
    with open(f"{THEN}/data.json", "w") as f:
        json.dump(was, f, indent=2)
        f.write("\n")


# ---- programs and nodes of that day --------------------------------------------------------------------------------------


def program():
    """Compiles the programs with the headers of each release that can build them, and links them with today's library."""
    with Processes("compat") as p:
        headers = {FIRST: THEN}
        assert os.path.exists(f"{THEN}/program.c")
        for release in LATER:
            if old := extract_release(SOURCE, release, p.dir, "engine/include"):
                headers[release] = f"{old}/engine/include"
            else:
                skip(f"this copy has no history, so the headers of release {release} were not tried")
        for release, include in headers.items():
            for written in RELEASES[: RELEASES.index(release) + 1]:
                for source in glob.glob(f"{HERE}/{written}/program.c"):
                    built = f"{p.dir}/{written}-with-{release}"
                    said = output("cc", "-std=gnu11", f"-I{include}", "-o", built, source, f"-L{BUILD}", "-ldabbawal", "-lpthread", f"-Wl,-rpath,{BUILD}")
                    assert os.path.exists(built), said
                    said = output(built, f"{built}-data")
                    assert said.splitlines()[-1:] == ["ok"], (built, said[-1000:])


def step(processes, old):
    """A follower of the first release holds the step to format 2 up; past it, it keeps what it has until it is upgraded."""
    primary = ReleaseNode(processes, "step-p").run(BUILD)
    follower = ReleaseNode(processes, "step-f").run(old, primary, "--node-id=77")
    write(primary, 1)
    follower.await_equal(primary)
    follower.stop()  # a node that is down is asked, too
    says(primary.ask("DW.UPGRADE", "STEP"), "waiting for node 77 ", "nothing was written")
    follower.run(old, primary).await_equal(primary)
    was = checksum(follower)
    says(primary.ask("DW.UPGRADE", "STEP"), "waiting for node 77 ")
    says(output("dabbawal", "upgrade", primary.address), "BLOCKS THE UPGRADE", "the log and the store use format 1")
    says(dabbawal("upgrade", "finish", primary.address), "OK format=2", "This cannot be undone")
    write(primary, 2)
    await_("the older one to stop", lambda: "master_link_status:down" in follower.call("INFO", "replication"))
    await_("its reason", lambda: "node 77 reads only up to format 1; upgrade that node" in follower.call("DW.STATUS"))
    assert checksum(follower) == was, "it has changed"
    assert follower.call("GET", "multi:a") == "1"
    follower.stop().run(BUILD, primary).await_equal(primary)
    says(dabbawal("status", follower.address), "format   2")


def nodes_of_first_release(old):
    with Processes("compat") as processes:
        for name, ours, theirs in (("old-follower", BUILD, old), ("old-primary", old, BUILD)):
            primary = ReleaseNode(processes, f"{name}-p").run(ours, None, "--mode=semi-sync")
            write(primary, 1)
            follower = ReleaseNode(processes, f"{name}-f").run(theirs, primary)
            write(primary, 2)
            follower.await_equal(primary)
            follower.kill()  # and comes back
            write(primary, 3)
            follower.start().await_equal(primary)
            # The directory goes to the other release's program, as in an upgrade node by node, and the other way round.
            follower.stop().run(ours, primary)
            write(primary, 4)
            follower.await_equal(primary)
        step(processes, old)


def nodes(release, old=None):
    with Processes("compat") as building:
        old = old or build_release(SOURCE, release, building.dir)
        if not old:
            skip(f"this copy has no history, so nodes of release {release} were not tried")
        elif release == FIRST:
            nodes_of_first_release(old)
        else:
            for first, second in (old, BUILD), (BUILD, old):
                with Processes("compat") as processes:
                    features.check_mixed(processes, BUILD, release, first, second)


{"names": names, "data": data, "make": make, "program": program, "nodes": nodes}[sys.argv[3]](*sys.argv[4:])
