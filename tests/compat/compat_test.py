"""Checks compatibility with the first release: its data opens, its names still exist, its programs run, and its nodes work with ours.

usage: compat_test.py SOURCE_DIR BUILD_DIR names|data|program|nodes        runs one check against the programs in BUILD_DIR
       compat_test.py SOURCE_DIR BUILD_DIR make                            regenerates the data; BUILD_DIR must hold that release
"""

import json
import os
import re
import signal
import subprocess
import sys
import tarfile
import urllib.request

SOURCE, BUILD, PART = sys.argv[1:4]
sys.path.insert(0, f"{SOURCE}/tests/support")
from old_release import build_release  # noqa: E402
from processes import HOST, Processes, await_, free_ports, http_ok  # noqa: E402

FIRST = "54d37e1"
THEN = f"{SOURCE}/tests/compat/{FIRST}"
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


def names_now(nodes):
    """Everything that a primary and its follower, with a coordinator, answer to; by kind."""
    etcd = nodes.start_etcd()
    flags = [f"--coordinator=etcd://{HOST}:{etcd}", "--cluster-name=c", "--max-staleness=1h"]
    ports = free_ports(2)
    _, listen, *primary = nodes.start("p", "--node-id=1", *flags, f"--peers={HOST}:{ports[1]}", listen=ports[0])
    _, _, *follower = nodes.start("f", "--node-id=2", *flags, f"--peers={HOST}:{ports[0]}", follows=listen, listen=ports[1])
    await_("a follower that streams", lambda: "slave0:" in redis(primary[0], "INFO"))
    await_("its metrics", lambda: "dabbawal_follower_connected{" in fetch(primary[1], "/metrics"))
    both = (primary, follower)
    metrics = "".join(fetch(http, "/metrics") for _, http in both)
    commands = redis(primary[0], "--json", "COMMAND")
    now = {
        "flag": set(re.findall(r"--[a-z-]+", output(f"{BUILD}/dabbawal-follower", "--help"))),
        "info": {line.split(":")[0] for resp, _ in both for line in redis(resp, "INFO", "everything").splitlines()},
        "metric": {" ".join(m) for m in re.findall(r"^# TYPE (\S+) (\S+)", metrics, re.M)},
        "command": {f"{c[0]} {c[1]}" for c in json.loads(commands)},
        "status": set().union(*(json_names(json.loads(fetch(http, "/status"))) for _, http in both)),
        "symbol": set(re.findall(r" T (\w+)", output("nm", "-D", "--defined-only", f"{BUILD}/libdabbawal.so"))),
        "route": set(),
    }
    for path in ("/", "/metrics", "/healthz", "/readyz", "/status", "/primary", "/replica"):
        if any(http_ok(http, path) for _, http in both):
            now["route"].add(path)
    return now


def names():
    with Nodes() as nodes:
        now = names_now(nodes)
        gone = []
        with open(f"{THEN}/names.txt") as f:
            for line in f.read().splitlines():
                kind, name = line.split(" ", 1)
                if kind == "tool":
                    words = re.split(r" (?=--)", name)
                    tool = output(f"{BUILD}/dabbawal", *words[0].split(), "--help")
                    missing = [w for w in words if w not in tool]
                    gone += [f"tool {name}: {m}" for m in missing]
                elif name not in now[kind]:
                    gone.append(line)
        assert not gone, "gone since the first release: " + "; ".join(gone)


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


def make():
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
    """Compiled with that day's header, linked with today's library."""
    with Processes("compat") as p:
        built = f"{p.dir}/program"
        said = output("cc", "-std=gnu11", "-O1", f"-I{THEN}", "-o", built, f"{THEN}/program.c", f"-L{BUILD}", "-ldabbawal", "-lpthread",
                      f"-Wl,-rpath,{BUILD}")
        assert os.path.exists(built), said
        said = output(built, f"{p.dir}/data")
        assert said.endswith("\nok\n"), said[-1000:]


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


def nodes():
    with Nodes() as run:
        old = build_release(SOURCE, FIRST, run.dir)
        if not old:
            print("NO HISTORY in this copy: nodes of the first release were not tried")
            return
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


{"names": names, "data": data, "make": make, "program": program, "nodes": nodes}[PART]()
