"""Runs the shell blocks of the guides to the feed, policies, the router, sharding and Python, and checks the embedding guide's excerpts.

usage: application_guides_test.py SOURCE_DIR BUILD_DIR [SCENE...]
"""

import contextlib
import os
import pathlib
import re
import signal
import subprocess
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Etcd, Node, Router, await_failover_ready, dabbawal, start_cluster
from processes import HOST, PATIENCE_S, await_, fetch, free_ports, http_ok
from scenes import BUILD, PASSWORD, SOURCE, play, says
from shard_cluster import Shards


def blocks(page):
    """Returns the language and the text of each block."""
    return re.findall(r"^```([^\n]*)\n(.*?)^```", pathlib.Path(f"{SOURCE}/docs/guides/{page}.md").read_text(), re.M | re.S)


def example(name):
    return pathlib.Path(f"{SOURCE}/docs/examples/{name}").read_text()


class Guide(contextlib.AbstractContextManager):
    """Runs a page's shell blocks in order, and fails if one is left. Unlike a runbook's, they start programs in the background.

    `names` has the replacement for each address and port of the page.
    """

    def __init__(self, page, names, env=None):
        self.page, self.names, self.env, self.shells = page, names, {**os.environ, **(env or {})}, []
        self.left = [text for language, text in blocks(page) if language == "sh"]

    def __exit__(self, failed, *_):
        for shell in self.shells:
            os.killpg(shell.pid, signal.SIGKILL)
            shell.wait()
        assert failed or not self.left, f"{self.page}.md: nothing runs {self.left}"

    def localize(self, text):
        known = "|".join(map(re.escape, sorted(self.names, key=len, reverse=True)))
        assert not re.search(r"\b\d{4}\b|\b[a-z]+\d:", re.sub(known, "", text)), f"an address has no replacement in: {text}"
        return re.sub(known, lambda found: str(self.names[found[0]]), text)

    def run(self, setup=""):
        """Runs the next block after the shell code `setup`, and returns its output."""
        script, log = f"{setup}\n{self.localize(self.left.pop(0))}", pathlib.Path(f"block{len(self.shells)}.log")
        with log.open("w") as output:
            shell = subprocess.Popen(["bash", "-eu", "-o", "pipefail", "-c", script], env=self.env, process_group=0,
                                     stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        self.shells.append(shell)
        # The shell is reaped only at the end, so that the id of its process group cannot be reused.
        ended = await_(script, lambda: os.waitid(os.P_PID, shell.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT))
        assert ended.si_status == 0, f"{self.page}.md: exit code {ended.si_status} from {script}"
        return log.read_text()


def all_commands_are_in_shell_blocks():
    """The tests of these pages would not see commands in a block with another label."""
    for page in ("embedding", "python", "change-feed", "router", "sharding", "shard-recovery", "policies", "multi-primary",
                 "stock-and-resolvers", "two-phase-commit"):
        for language, text in blocks(page):
            assert language in ("sh", "c", "cmake", "python", "rust", "go"), f"{page}.md: nothing runs {text}"


def excerpts_are_from_the_compiled_examples():
    """tests/bindings/ compiles and runs the examples, and the page's first program."""
    files = {"c": "wallet.c", "rust": "open_sized.rs", "go": "open_sized.go"}
    excerpts = [(language, text) for language, text in blocks("embedding")[1:] if language in files]
    assert {language for language, _ in excerpts} == set(files)
    for language, text in excerpts:
        says(" ".join(example(files[language]).split()), *(" ".join(part.split()) for part in text.split("// ...")))


def change_feed(node):
    node.start().set("orders:1", "tea")
    with Guide("change-feed", {"db1:6400": node.address}) as guide:
        says(guide.run(), "orders:1", "snapshot-end")
        node.set("orders:2", "rice")
        changes = pathlib.Path("changes.jsonl")
        await_("both orders", lambda: changes.exists() and all(key in changes.read_text() for key in ("orders:1", "orders:2")))


def policies_and_router(n1, n2, n3):
    start_cluster((n1, n2, n3), "--mode", "sync", "--ack-timeout", f"{PATIENCE_S}s")
    await_failover_ready(n1, n2, n3)
    for number, region in enumerate(("paris", "paris", "lyon"), 1):
        dabbawal("member", "set", n1.resp, number, f"region={region}")
    names = {"db1:6400": n1.address, "db2:6400": n2.address, "db3:6400": n3.address}
    with Guide("policies", names) as guide:
        says(guide.run(), "pay:", "profile:", "analytics:")
        assert "profile:" not in dabbawal("policy", "list", n1.resp)

    router = Router(n1.processes)
    with Guide("router", {**names, "6400": router.resp, "8400": router.http}) as guide:
        guide.run("trap 'echo $! >router.pid' EXIT")
        await_("the router", router.is_ready)
        assert router.pipeline("SET city Paris", "GET city") == ["OK", "Paris"]
        guide.run('systemctl() { [ "$1 $3" = "kill dabbawal-router@NAME" ] && kill -s "${2#--signal=}" "$(<router.pid)"; }')
        await_("the signal", lambda: "SIGUSR2" in pathlib.Path("block0.log").read_text())


def sharding(a, b):
    a.start().set("{a}city", "Paris")  # in the upper half of the slots
    with Guide("sharding", {"a1:6400": a.address, "b1:6400": b.start().address}) as guide:
        says(guide.run(), "dry run")
        says(guide.run(), "b: serving, 8192 slots")
        assert b.call("GET", "{a}city") == "Paris"
        says(guide.run(), "Moved 101 slots")
        guide.run()
        assert a.call("GET", "{a}city") == "Paris" and a.call("DW.SHARD", "MAP") is None

        for words in ("leave", b.address), ("init", a.address, "a"), ("add", a.address, "b", b.address):
            dabbawal("shard", *words)
        guide.env |= {"DABBAWAL_NEW_PASSWORD": PASSWORD, "DATA": a.dir}
        dabbawal("user", "add", a.address, "root", "all", "--all-shards", env=guide.env)
        guide.env |= {"DABBAWAL_USER": "root", "DABBAWAL_PASSWORD": PASSWORD}
        guide.run(f"umask 077; echo secret >shard-password; install -D -m 600 shard-password {b.dir}/link-credentials/shards/password")
        says(dabbawal("shard", "rebalance", a.address, env=guide.env), "Moved 8192 slots")


def shard_recovery(processes):
    shards = Shards(processes, archive=True)
    a, b = shards.start("a", "b")
    before_the_move = b.primary.await_archived()
    shards.move("0-99", b)
    a.primary.await_archived()
    new, new_a, new_b = (Node(processes, name) for name in ("new", "new-a", "new-b"))
    names = {"new1:6400": new.address, "new-a1:6400": new_a.address, "new-b1:6400": new_b.address, "a1:6400": a.addresses}
    with Guide("shard-recovery", names) as guide:
        dabbawal("restore", shards.archive_url("b"), new.dir)
        b.primary.kill()
        a.primary.kill().start()
        says(guide.run(), "stops waiting")
        names["a1:6400"] = new_a.address
        new.start()
        says(guide.run(), "Shard b is confirmed")
        for node in new, a.primary:
            node.kill()
        dabbawal("restore", shards.archive_url("a"), new_a.dir)
        dabbawal("restore", shards.archive_url("b"), new_b.dir, "--to-lsn", before_the_move)
        new_a.start()
        new_b.start()
        says(guide.run(), "No shard serves 100 slots")
        await_("the cleanup", lambda: not new_a.status()["sharding"]["garbage_slots"])
        says(guide.run(), "Give 100 slots")
        dabbawal("shard", "move", new_a.address, "b", "200")
        new_b.kill()
        await_("the cleanup", lambda: not new_a.status()["sharding"]["garbage_slots"])
        says(guide.run(), "Give 1 slot")


def python_wallet(processes):
    etcd, nodes, apps = Etcd(processes), [Node(processes, f"wallet{n}") for n in (1, 2, 3)], free_ports(3)
    env = {"DABBAWAL_LIBRARY": f"{BUILD}/libdabbawal-server.so", "PYTHONPATH": f"{SOURCE}/replication/python", "no_proxy": HOST}
    env |= {f"ETCD_{flag[2:].upper().replace('-', '_')}": str(value) for flag, value in etcd.options().items() if flag != "--data-dir"}
    names = {"2379": etcd.http, "python docs/": f"{sys.executable} -B {SOURCE}/docs/",
             # A busy machine must cause neither a failover nor a failed request.
             "--cluster-name": "--lease-ttl 60s --peer-timeout 60s --cluster-name", "curl ": "curl --fail --retry 30 --retry-delay 1 "}
    for n, (node, app) in enumerate(zip(nodes, apps, strict=True), 1):
        for stem, port in ("900", app), ("740", node.listen), ("640", node.resp), ("840", node.http):
            names |= {f"{stem}{n}": port, f"{stem}$n": f"$((port{stem}$n))"}
            env[f"port{stem}{n}"] = str(port)
    with Guide("python", names, env) as guide:
        says(guide.left.pop(0), "pip install")  # tests/bindings/python/wheel_test.sh runs it
        guide.run()
        await_("the wallets", lambda: all(http_ok(app, "/balances/anna") for app in apps))
        says(guide.run(), '"lsn"', '"balance"')
        await_("the balance", lambda: '"balance": 100' in fetch(apps[2], "/balances/anna")[2])


play(all_commands_are_in_shell_blocks, excerpts_are_from_the_compiled_examples, change_feed, policies_and_router, sharding, shard_recovery,
     python_wallet)
