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
import signal
import subprocess
import sys
import tarfile
import urllib.request

SOURCE, BUILD, PART, *ARGUMENTS = sys.argv[1:]
sys.dont_write_bytecode = True
sys.path.insert(0, f"{SOURCE}/tests/support")
import c_declarations  # noqa: E402
import features  # noqa: E402
from old_release import build_release, extract_release  # noqa: E402
from processes import HOST, Processes, await_, free_ports, http_ok  # noqa: E402

FIRST, *LATER = RELEASES = features.RELEASES
HERE = f"{SOURCE}/tests/compat"
THEN = f"{HERE}/{FIRST}"
KINDS = ("primary", "follower", "killed")


def output(*command, stdin=None):
    p = subprocess.run([str(c) for c in command], capture_output=True, text=True, input=stdin, timeout=120)
    return p.stdout + p.stderr


def redis(port, *words, stdin=None):
    return output("redis-cli", "-h", HOST, "-p", port, *words, stdin=stdin).strip()


class Nodes(Processes):
    def __init__(self):
        super().__init__("compat")

    def start(self, name, *flags, programs=BUILD, follows=None, listen=None):
        """Returns its ports: for nodes, for clients, for HTTP."""
        listen, resp, http = listen or free_ports(1)[0], *free_ports(2)
        role = ["follower", f"--primary={HOST}:{follows}"] if follows else ["primary"]
        p = self.run(name, f"{programs}/dabbawal-{role[0]}", *role[1:], f"--data={self.dir}/{name}", f"--listen={HOST}:{listen}",
                     f"--resp={HOST}:{resp}", f"--http={HOST}:{http}", *flags)
        await_(f"{name} to be ready", lambda: p.poll() is not None or http_ok(http, "/healthz"))
        assert p.poll() is None, f"{name} has ended"
        return p, listen, resp, http

    def equal(self, primary, follower):
        """Once the follower has all that the primary has."""
        await_("both to hold the same", lambda: checksum(primary) == checksum(follower))


def checksum(resp):
    return output(f"{BUILD}/dabbawal", "checksum", f"{HOST}:{resp}").strip()


def write(resp, part):
    """Many small records, some of them deleted or changed, binary, empty and larger ones."""
    lines = [f'SET plain:{part}:{i} "{"value " * (i % 5)}{i}"' for i in range(800)]
    lines += [f"DEL plain:{part}:{i}" for i in range(0, 800, 7)]
    lines += [f'SET "\\x00\\xff{i}" ""' for i in range(20)]
    lines += [f"SET large:{part} {'dabbawal' * 40000}", "MULTI", f"SET multi:a {part}", f"SET multi:b {part}", "EXEC"]
    answers = redis(resp, stdin="\n".join(lines) + "\n")
    assert not re.search("(?i)error", answers), answers[-300:]


# ---- names -------------------------------------------------------------------------------------------------------------


def json_names(value, path=""):
    if isinstance(value, list):
        return set().union({path}, *(json_names(v, path) for v in value))
    if isinstance(value, dict):
        return {path}.union(*(json_names(v, f"{path}.{k}".lstrip(".")) for k, v in value.items()))
    return {path}


def fetch(port, path):
    with urllib.request.urlopen(f"http://{HOST}:{port}{path}", timeout=60) as answer:
        return answer.read().decode()


def start_named_nodes(nodes, release):
    """Returns the Redis and HTTP ports of a pair with a coordinator, and of the nodes that have the release's stored features."""
    etcd = nodes.start_etcd()
    flags = [f"--coordinator=etcd://{HOST}:{etcd}", "--cluster-name=c", "--max-staleness=1h"]
    ports = free_ports(2)
    _, listen, *primary = nodes.start("p", "--node-id=1", *flags, f"--peers={HOST}:{ports[1]}", listen=ports[0])
    _, _, *follower = nodes.start("f", "--node-id=2", *flags, f"--peers={HOST}:{ports[0]}", follows=listen, listen=ports[1])
    await_("a follower that streams", lambda: "slave0:" in redis(primary[0], "INFO"))
    await_("its metrics", lambda: "dabbawal_follower_connected{" in fetch(primary[1], "/metrics"))
    stored = features.open_stored(nodes, BUILD, release)
    return [primary, follower, (stored.primary.resp, stored.primary.http)]


def start_router(nodes, primary):
    """Returns its HTTP port, or None if the release has no router."""
    if not os.path.exists(f"{BUILD}/dabbawal-router"):
        return None
    resp, http = free_ports(2)
    nodes.run("router", f"{BUILD}/dabbawal-router", f"--nodes={HOST}:{primary}", f"--resp={HOST}:{resp}", f"--http={HOST}:{http}")
    await_("the router", lambda: http_ok(http, "/readyz"))
    return http


def flags_of(program):
    return set(re.findall(r"--[a-z][a-z-]*", output(f"{BUILD}/dabbawal-{program}", "--help")))


def names_now(ports, router):
    """Returns everything that the programs answer to, as lines of names.txt."""
    metrics = "".join(fetch(http, "/metrics") for http in [*(http for _, http in ports), router] if http)
    commands = json.loads(redis(ports[0][0], "--json", "COMMAND"))
    info = "\n".join(redis(resp, "INFO", "everything") for resp, _ in ports)
    routes = ("/", "/metrics", "/healthz", "/readyz", "/status", "/events", "/primary", "/replica")
    now = {
        "flag": flags_of("primary") | flags_of("follower"),
        "info": set(re.findall(r"^([^#:\s]+):", info, re.M)),
        "metric": {" ".join(m) for m in re.findall(r"^# TYPE (\S+) (\S+)", metrics, re.M)},
        "command": {f"{c[0]} {c[1]}" for c in commands} | {c[0] for top in commands for c in [top, *(top[9] if top[9:] else [])]},
        "status": set().union(*(json_names(json.loads(fetch(http, "/status"))) for _, http in ports)) - {""},
        "route": {path for path in routes if any(http_ok(http, path) for _, http in ports)},
        "tool": {"access"},  # the options that every command accepts
    }
    for kind, library in ("symbol", "libdabbawal.so"), ("server-symbol", "libdabbawal-server.so"):
        now[kind] = set(re.findall(r" T (\w+)", output("nm", "-D", "--defined-only", f"{BUILD}/{library}")))
    if router:
        now["router-flag"], now["router-status"] = flags_of("router"), json_names(json.loads(fetch(router, "/status"))) - {""}
    for text in output(f"{BUILD}/dabbawal", "help", "all").split("usage: dabbawal ")[1:]:
        title = re.match(r"[a-z][a-z-]*( [a-z][a-z-]*(?=\s))?", text)[0]
        now["tool"] |= {title, *(f"{title} {flag}" for flag in re.findall(r"^  (--[a-z-]+)", text.split("\nEvery command")[0], re.M))}
    now["tool"] |= {f"access {flag}" for flag in re.findall(r"^  (--[a-z-]+)", output(f"{BUILD}/dabbawal", "help", "access"), re.M)}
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

    def all_seen():  # some metrics and fields appear only after a moment
        now = names_now(ports, router)
        gone.difference_update(now, [name for name in gone if name.startswith("tool ") and f"tool access {name.split()[-1]}" in now])
        return not gone

    with Nodes() as nodes:
        ports = start_named_nodes(nodes, RELEASES[-1])
        router = start_router(nodes, ports[0][0])
        try:
            await_("all names", all_seen)
        finally:
            print(*(f"gone: {name}\n" for name in sorted(gone)), sep="", end="")


def make_names(release):
    earlier = RELEASES[: RELEASES.index(release)]
    with Nodes() as nodes:
        ports = start_named_nodes(nodes, release)
        now = names_now(ports, start_router(nodes, ports[0][0]))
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
    with Nodes() as nodes:
        with tarfile.open(f"{THEN}/data.tar.xz") as tar:
            tar.extractall(nodes.dir)
        for kind in KINDS:
            verified = output(f"{BUILD}/dabbawal", "wal", "verify", f"{nodes.dir}/{kind}")
            assert "sound" in verified, verified
        _, listen, primary, _ = nodes.start("primary")
        _, _, follower, _ = nodes.start("follower", follows=listen)
        _, _, killed, _ = nodes.start("killed")
        for kind, resp in zip(KINDS, (primary, follower, killed), strict=True):
            assert checksum(resp) == was[kind], f"{kind}: is {checksum(resp)}, was {was[kind]}"
        write(primary, 3)
        nodes.equal(primary, follower)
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
    with Nodes() as nodes:
        for part in (1, 2):  # stopped and started again in between
            p, listen, primary, _ = nodes.start("primary", *small, "--node-id=101")
            f, _, follower, _ = nodes.start("follower", *small, "--node-id=102", follows=listen)
            write(primary, part)
            nodes.equal(primary, follower)
            was["primary"], was["follower"] = checksum(primary), checksum(follower)
            for node in (f, p):
                node.terminate()
                node.wait()
        k, _, killed, _ = nodes.start("killed", *small, "--node-id=103", "--durability=os")
        write(killed, 1)
        was["killed"] = checksum(killed)
        k.send_signal(signal.SIGKILL)
        k.wait()
        with tarfile.open(f"{THEN}/data.tar.xz", "w:xz") as tar:
            for kind in KINDS:
                tar.add(f"{nodes.dir}/{kind}", kind)
    with open(f"{THEN}/data.json", "w") as f:
        json.dump(was, f, indent=2)
        f.write("\n")


# ---- programs and nodes of that day --------------------------------------------------------------------------------------


def program():
    """Compiles the programs with the headers of each release that can build them, and links them with today's library."""
    with Processes("compat") as p:
        headers = {FIRST: THEN}
        for release in LATER:
            if old := extract_release(SOURCE, release, p.dir, "engine/include"):
                headers[release] = f"{old}/engine/include"
            else:
                print(f"NO HISTORY in this copy: the headers of release {release} were not tried")
        for release, include in headers.items():
            for written in RELEASES[: RELEASES.index(release) + 1]:
                for source in glob.glob(f"{HERE}/{written}/program.c"):
                    built = f"{p.dir}/{written}-with-{release}"
                    said = output("cc", "-std=gnu11", f"-I{include}", "-o", built, source, f"-L{BUILD}", "-ldabbawal", "-lpthread", f"-Wl,-rpath,{BUILD}")
                    assert os.path.exists(built), said
                    said = output(built, f"{built}-data")
                    assert said.splitlines()[-1:] == ["ok"], (built, said[-1000:])


def step(run, old):
    """A follower of the first release holds the step to format 2 up; past it, it keeps what it has until it is upgraded."""
    _, listen, primary, _ = run.start("step-p")
    f, _, follower, _ = run.start("step-f", "--node-id=77", programs=old, follows=listen)
    write(primary, 1)
    run.equal(primary, follower)
    f.terminate()
    f.wait()  # who is away is asked, too
    said = redis(primary, "DW.UPGRADE", "STEP")
    assert "waiting for node 77 " in said and "nothing was written" in said, said
    f, _, follower, _ = run.start("step-f", programs=old, follows=listen)
    run.equal(primary, follower)
    was = checksum(follower)
    said = redis(primary, "DW.UPGRADE", "STEP")
    assert "waiting for node 77 " in said, said
    shown = output(f"{BUILD}/dabbawal", "upgrade", f"{HOST}:{primary}")
    assert "BLOCKS THE UPGRADE" in shown and "the log and the store use format 1" in shown, shown
    said = output(f"{BUILD}/dabbawal", "upgrade", "finish", f"{HOST}:{primary}")
    assert "OK format=2" in said and "This cannot be undone" in said, said
    write(primary, 2)
    await_("the older one to stop", lambda: "master_link_status:down" in redis(follower, "INFO", "replication"))
    await_("its reason", lambda: "node 77 reads only up to format 1; upgrade that node" in redis(follower, "DW.STATUS"))
    assert checksum(follower) == was, "it has changed"
    assert redis(follower, "GET", "multi:a") == "1"
    f.terminate()
    f.wait()
    _, _, follower, _ = run.start("step-f", follows=listen)
    run.equal(primary, follower)
    shown = output(f"{BUILD}/dabbawal", "status", f"{HOST}:{follower}")
    assert "format   2" in shown, shown


def nodes_of_first_release(old):
    with Nodes() as run:
        for name, ours, theirs in (("old-follower", BUILD, old), ("old-primary", old, BUILD)):
            p, listen, primary, _ = run.start(f"{name}-p", "--mode=semi-sync", programs=ours)
            write(primary, 1)
            f, port, follower, http = run.start(f"{name}-f", programs=theirs, follows=listen)
            write(primary, 2)
            run.equal(primary, follower)
            f.kill()  # and comes back
            f.wait()
            write(primary, 3)
            f, port, follower, http = run.start(f"{name}-f", programs=theirs, follows=listen)
            run.equal(primary, follower)
            # The directory goes to the other release's program, as in an upgrade node by node, and the other way round.
            f.terminate()
            f.wait()
            _, _, follower, _ = run.start(f"{name}-f", programs=ours, follows=listen)
            write(primary, 4)
            run.equal(primary, follower)
        step(run, old)


def nodes(release, old=None):
    with Processes("compat") as building:
        old = old or build_release(SOURCE, release, building.dir)
        if not old:
            print(f"NO HISTORY in this copy: nodes of release {release} were not tried")
        elif release == FIRST:
            nodes_of_first_release(old)
        else:
            for first, second in (old, BUILD), (BUILD, old):
                with Processes("compat") as processes:
                    features.check_mixed(processes, BUILD, release, first, second)


{"names": names, "data": data, "make": make, "program": program, "nodes": nodes}[PART](*ARGUMENTS)
