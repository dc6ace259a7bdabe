"""Runs the Compose file and the StatefulSet in namespaces (containers.py). It needs root.

usage: container_test.py SOURCE_DIR BUILD_DIR [--root=DIR --context=DIR] [SCENE...]

With --root, it first runs the Containerfile's steps in that empty Debian system, with the packages in --context.
Otherwise the containers use this machine's /usr and the build's programs.
"""
# test: seconds=30

import contextlib
import json
import os
import pathlib
import re
import signal
import socket
import subprocess
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import containers
from nodes import Refused, attempt, encode, read_reply, tls_context
from processes import PATIENCE_S, await_
from scenes import BUILD, SOURCE, play, says, skip

FILES = f"{SOURCE}/replication/package/container"
IMAGES = containers.read_images(f"{FILES}/Containerfile")
OPTIONS = dict(word.partition("=")[::2] for word in sys.argv[3:] if word.startswith("--"))


def new_engine(processes):
    root = OPTIONS.get("--root", f"{processes.dir}/root")
    if "--root" not in OPTIONS:
        containers.borrow_root(root, BUILD)
    return contextlib.closing(containers.Engine(processes, root, IMAGES))


class Cluster:
    """Remembers its id and each acknowledged write."""

    def __init__(self, nodes, tls=None):
        self.nodes, self.tls, self.keys, self.id = nodes, tls, [], None

    def call(self, container, *words):
        with contextlib.ExitStack() as stack:
            connection = stack.enter_context(socket.create_connection((container.ip, 6400), PATIENCE_S))
            if self.tls:
                connection = stack.enter_context(self.tls.wrap_socket(connection, server_hostname=container.name))
            connection.sendall(encode(words))
            reply = read_reply(stack.enter_context(connection.makefile("rb")))[1]
        if isinstance(reply, Refused):
            raise reply
        return reply

    def status(self, node):
        return json.loads(self.call(node, "DW.STATUS"))

    def settled_primary(self):
        for node in self.nodes:
            status = self.status(node)
            if status["writable"] and sum(f["state"] == "streaming" and f["counts"] for f in status["followers"]) == 2:
                return node
        return None

    def write(self, *servers):
        key = f"key{len(self.keys)}"
        await_("a write", lambda: any(attempt(self.call, server, "SET", key, key) == b"OK" for server in servers))
        self.keys.append(key.encode())

    def check(self):
        """Waits until all nodes are ready and have all writes, and returns the primary."""
        await_("the readiness probes", lambda: all(node.is_ready() for node in self.nodes))
        self.write(*self.nodes)
        await_("all writes on all nodes", lambda: all(attempt(self.call, node, "MGET", *self.keys) == self.keys for node in self.nodes))
        self.id = self.id or self.status(self.nodes[0])["cluster_id"]
        assert {self.status(node)["cluster_id"] for node in self.nodes} == {self.id}
        return await_("a primary with two followers", lambda: attempt(self.settled_primary))


def etcd_keys(etcd):
    done = etcd.execute("curl", "--silent", "--data", '{"key": "AA==", "range_end": "AA==", "count_only": true}', "127.0.0.1:2379/v3/kv/range")
    return int(json.loads(done.stdout).get("count", 0)) if done.stdout.startswith("{") else 0


def compose(processes):
    with new_engine(processes) as engine:
        services = containers.read_services(engine, f"{FILES}/compose.yaml")
        etcd, router = services.pop("etcd"), services.pop("router")
        cluster = Cluster(list(services.values()))
        for container in router, *cluster.nodes, etcd:  # each needs names that do not resolve yet
            container.start()
        primary = cluster.check()
        await_("the router", router.is_ready)
        cluster.write(router)
        assert cluster.status(primary)["memory"]["limit_bytes"] == containers.size(primary.spec["mem_limit"]) // 2
        assert re.search(r"mode +sync +environment", primary.execute("dabbawal", "config", "6400", "mode").stdout)

        etcd.stop()  # only the router keeps its address
        etcd.start()
        for node in cluster.nodes:
            node.stop(signal.SIGKILL)
        for node in cluster.nodes:
            node.start()
        cluster.write(router)
        cluster.check()
        await_("Sentinel replies with the primary's name", lambda: (primary := cluster.settled_primary()) and all(
            cluster.call(node, "SENTINEL", "get-master-addr-by-name", "dabbawal") == [primary.name.encode(), b"6400"] for node in cluster.nodes))
        for container in router, *cluster.nodes:
            assert "is ignored" not in container.log()
            assert container.stop() == 0


def kubernetes(processes):
    page = pathlib.Path(SOURCE, "docs/operations/deploy/containers.md").read_text()
    subprocess.run(["bash", "-ec", "\n".join(re.findall(r"(?m)^dabbawal certs .*", page))], check=True, stdout=subprocess.DEVNULL)
    secrets = dict(re.findall(r"create secret generic (\S+) --from-file=(\S+)", page))
    with new_engine(processes) as engine:
        etcd = containers.read_services(engine, f"{FILES}/compose.yaml")["etcd"].start()
        pods = containers.read_pods(engine, f"{FILES}/kubernetes.yaml", secrets)
        cluster = Cluster([pod.start() for pod in pods], tls_context("certs/client-admin"))
        primary = cluster.check()
        assert cluster.status(primary)["memory"]["limit_bytes"] == containers.size(primary.spec["resources"]["limits"]["memory"]) // 2
        says(primary.execute("dabbawal", "status", primary.env["DABBAWAL_DATA"]).stdout, "primary")

        for pod in reversed(pods):  # a rolling update
            assert pod.stop() == 0
            cluster.write(*(other for other in pods if other is not pod))
            await_("the updated pod", pod.start().is_ready)
        primary = cluster.check()

        primary.stop(signal.SIGKILL)  # the primary loses its volume
        primary.replace_volume()
        primary.start()
        primary = cluster.check()

        # Everything stops, etcd and a follower lose their volumes, and that follower starts first.
        emptied, other = (pod for pod in pods if pod is not primary)
        for container in etcd, *pods:
            container.stop(signal.SIGKILL)
        for container in etcd, emptied:
            container.replace_volume()
            container.start()
        await_("the empty pod to register", lambda: etcd_keys(etcd))
        other.start()
        await_("the pod that has data to open", lambda: other.passes("startupProbe"))
        assert not emptied.passes("startupProbe") and not other.is_ready()
        primary.start()
        cluster.check()
        assert not any("is ignored" in pod.log() for pod in pods)


def lone_node(engine, **env):
    return containers.Container(engine, "node", IMAGES["dabbawal"], {"DABBAWAL_INSECURE": "yes", **env}, ["/var/lib/dabbawal"], memory=1 << 29)


def process_1_reaps_orphans_and_keeps_secrets(processes):
    with new_engine(processes) as engine:
        node = lone_node(engine, DABBAWAL_COORDINATOR_PASSWORD="hush", DABBAWAL_MISSPELLED="hush", DABBAWAL_ON_ROLE_CHANGE=(
            "cd /var/lib/dabbawal; env >hook.env; mkfifo gate; cat gate >/dev/null 2>&1 & exit 3")).start()
        await_("the hook's exit code", lambda: re.search("(code|status) 3", node.log()))
        orphans = f"task/{node.pid()}/children"
        assert node.read_proc(orphans)
        pathlib.Path(node.dir, "volume/gate").write_text("")
        await_("the orphan to be reaped", lambda: not node.read_proc(orphans))
        shown = [node.log(), pathlib.Path(node.dir, "volume/hook.env").read_text(),
                 *(node.execute("dabbawal", command, "6400", "--json").stdout for command in ("status", "config"))]
        assert all(text and "hush" not in text for text in shown), shown
        says(node.log(), "DABBAWAL_MISSPELLED: this variable is ignored")
        assert node.stop(signal.SIGINT) == 0


def process_1_stops_while_it_reads_its_settings(processes):
    with new_engine(processes) as engine:
        node = lone_node(engine, DABBAWAL_CONFIG="/var/lib/dabbawal/pipe")
        os.mkfifo(f"{node.dir}/volume/pipe")
        for program in "dabbawal-primary", "dabbawal-router":
            node.command = program, "--from-env"
            node.start()
            with open(f"{node.dir}/volume/pipe", "w"):  # returns when the daemon has opened it
                assert node.stop() == 0


def the_router_logs_in_with_a_password_from_the_environment(processes):
    with new_engine(processes) as engine:
        node = lone_node(engine).start()
        await_("the user", lambda: attempt(Cluster([]).call, node, "ACL", "SETUSER", "probe", "on", ">open sesame, please", "+@all", "~*"))
        router = containers.read_services(engine, f"{FILES}/compose.yaml")["router"]
        router.env.update(DABBAWAL_NODES="node:6400", DABBAWAL_USER="probe", DABBAWAL_PASSWORD="open sesame, please")
        await_("the router", router.start().is_ready)
        assert "sesame" not in router.log()


def main():
    isolate = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    if "--isolated" in OPTIONS:
        containers.sh("mount -t tmpfs tmpfs /run")
        os.umask(0o022)
        play(compose, kubernetes, process_1_reaps_orphans_and_keeps_secrets, process_1_stops_while_it_reads_its_settings,
             the_router_logs_in_with_a_password_from_the_environment)
    elif subprocess.run([*isolate, "ip", "link", "add", "hub", "type", "bridge"], capture_output=True, check=False).returncode:
        skip("this machine or user cannot create namespaces and a bridge")
    else:
        for name in ("dabbawal", "etcd") if "--root" in OPTIONS else ():
            containers.build_image(IMAGES[name], OPTIONS["--root"], OPTIONS["--context"])
            print(f"ok: the Containerfile's steps for {name}", flush=True)
        os.execvp(isolate[0], [*isolate, sys.executable, "-B", *sys.argv, "--isolated"])


main()
