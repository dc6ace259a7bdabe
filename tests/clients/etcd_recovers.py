"""A node recovers by itself from what happens to a real etcd with users: a restore from a snapshot, authentication that is
switched off and on, the loss of all data, and a status that only root may read.

usage: etcd_recovers.py SOURCE_DIR BUILD_DIR
"""
# test:

import http.server
import shutil
import sys
import threading

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Etcd, run
from processes import HOST, await_, fetch, free_ports
from scenes import play


def hide_status(etcd, port):
    """Serves etcd at `port` as the releases do that show their status only to root."""

    class Proxy(http.server.BaseHTTPRequestHandler):
        def log_message(self, *_):
            pass

        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            code, answer = 403, b'{"code":7,"message":"etcdserver: permission denied"}'
            if self.path != "/v3/maintenance/status":
                code, _, text = fetch(etcd.http, self.path, body, {k: v for k, v in self.headers.items() if k == "Authorization"})
                answer = text.encode()
            self.send_response(code)
            self.send_header("Content-Length", str(len(answer)))
            self.end_headers()
            self.wfile.write(answer)

    proxy = http.server.ThreadingHTTPServer((HOST, port), Proxy)
    proxy.handle_error = lambda *_: None  # etcd is down at times
    threading.Thread(target=proxy.serve_forever, daemon=True).start()


def a_node_recovers(node, processes):
    etcd = Etcd(processes).start("--heartbeat-interval=20", "--election-timeout=200")
    etcd.add_users("dw")
    etcd.call("auth/enable")
    etcd.log_in()
    for _ in range(500):  # the node's token then names a Raft index that a restored etcd takes long to reach
        etcd.call("kv/deleterange", key="x")
    absent, proxy = free_ports(2)
    hide_status(etcd, proxy)
    node.env = {"DABBAWAL_COORDINATOR_PASSWORD": "dw"}
    node.start("--peers", absent, "--node-id", 1, "--coordinator", f"etcd://{HOST}:{proxy}", "--cluster-name", "c", "--coordinator-user", "dw")

    def coordinator():
        return node.status()["coordinator"]

    def lose_etcd():
        shutil.rmtree(etcd.kill().dir)
        etcd.token = None

    def recovers(what):
        """The pause key shows that the node reads what etcd holds now."""
        for paused in True, False:
            etcd.call("kv/put" if paused else "kv/deleterange", key="/dabbawal/c/pause")
            await_(f"the node to read etcd {what}", lambda: coordinator()["paused"] == paused)  # noqa: B023
        await_(f"a primary {what}", lambda: node.ok("/primary") and coordinator()["writable"])

    await_("a primary", lambda: node.ok("/primary"))
    node.await_log("only to the role root")
    assert "permission denied" not in node.log()

    run("etcdctl", f"--endpoints={HOST}:{etcd.http}", "--user=root:root", "snapshot", "save", "snapshot.db", env={"ETCDCTL_API": "3"})
    lose_etcd()
    member = [f"{name}={etcd.options()[name]}" for name in ("--name", "--data-dir", "--initial-advertise-peer-urls", "--initial-cluster")]
    run(shutil.which("etcdutl") or "etcdctl", "snapshot", "restore", "snapshot.db", *member, env={"ETCDCTL_API": "3"})
    etcd.start()
    etcd.log_in()
    recovers("after a restore")

    etcd.call("auth/disable")
    etcd.token = None
    recovers("without authentication")
    etcd.call("auth/enable")
    etcd.log_in()
    recovers("with authentication")

    lose_etcd()
    etcd.start()
    await_("the node to write its keys again", lambda: etcd.value("/dabbawal/c/leader") is not None)
    recovers("after it lost its data")

    member = etcd.call("maintenance/status")["header"]["member_id"]
    etcd.call("maintenance/alarm", action="ACTIVATE", alarm="NOSPACE", memberID=member)
    await_("the node to see a full etcd without its status", lambda: not coordinator()["writable"])
    etcd.call("maintenance/alarm", action="DEACTIVATE", alarm="NOSPACE", memberID=member)
    recovers("after it was full")
    assert node.log().count("only to the role root") == 1


play(a_node_recovers)
