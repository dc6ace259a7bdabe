"""A node recovers by itself from what happens to a real etcd with users: a restore from a snapshot, authentication that is
switched off and on, the loss of all data, and a status that only root may read.

usage: etcd_recovers.py SOURCE_DIR BUILD_DIR
"""
# test:

import base64
import http.client
import http.server
import json
import shutil
import sys
import threading
import urllib.request

SOURCE, BUILD = sys.argv[1:3]
sys.path.insert(0, f"{SOURCE}/tests/support")
from processes import HOST, Processes, await_, free_ports, http_ok  # noqa: E402


def b64(text):
    return base64.b64encode(text.encode()).decode()


class Etcd:
    def __init__(self, p):
        self.p, self.data, self.headers, self.process = p, f"{p.dir}/etcd", {}, None
        self.port, peer_port = free_ports(2)
        self.peer = f"http://{HOST}:{peer_port}"
        self.member = ["--name=e", f"--data-dir={self.data}", f"--initial-advertise-peer-urls={self.peer}",
                       f"--initial-cluster=e={self.peer}"]

    def start(self):
        url = f"http://{HOST}:{self.port}"
        self.headers = {}
        self.process = self.p.run("etcd", "etcd", *self.member, f"--listen-client-urls={url}", f"--advertise-client-urls={url}",
                                  f"--listen-peer-urls={self.peer}", "--bcrypt-cost=4", "--heartbeat-interval=20",
                                  "--election-timeout=200")
        await_("etcd", lambda: http_ok(self.port, "/health"))

    def lose(self):
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.data)

    def post(self, path, **body):
        request = urllib.request.Request(f"http://{HOST}:{self.port}/v3/{path}", json.dumps(body).encode(), self.headers)
        with urllib.request.urlopen(request, timeout=30) as answer:
            return json.load(answer)

    def add_users(self):
        for name in "root", "dw":
            self.post("auth/user/add", name=name, password=name)
            self.post("auth/role/add", name=name)
            self.post("auth/user/grant", user=name, role=name)
        self.post("auth/role/grant", name="dw", perm={"permType": "READWRITE", "key": b64("/dabbawal/"), "range_end": b64("/dabbawal0")})

    def log_in(self):
        self.headers = {"Authorization": self.post("auth/authenticate", name="root", password="root")["token"]}

    def ctl(self, program, *words):
        assert self.p.run("etcdctl", "env", "ETCDCTL_API=3", program, *words).wait() == 0, words


def hide_status(etcd, port):
    """Serves etcd at `port` as the releases do that show their status only to root."""

    class Proxy(http.server.BaseHTTPRequestHandler):
        def log_message(self, *_):
            pass

        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            code, answer = 403, b'{"code":7,"message":"etcdserver: permission denied"}'
            if self.path != "/v3/maintenance/status":
                upstream = http.client.HTTPConnection(HOST, etcd.port, timeout=5)
                upstream.request("POST", self.path, body, {k: v for k, v in self.headers.items() if k == "Authorization"})
                with upstream.getresponse() as response:
                    code, answer = response.status, response.read()
            self.send_response(code)
            self.send_header("Content-Length", str(len(answer)))
            self.end_headers()
            self.wfile.write(answer)

    proxy = http.server.ThreadingHTTPServer((HOST, port), Proxy)
    proxy.handle_error = lambda *_: None  # etcd is down at times
    threading.Thread(target=proxy.serve_forever, daemon=True).start()


def main():
    with Processes("etcd-recovers") as p:
        etcd = Etcd(p)
        etcd.start()
        etcd.add_users()
        etcd.post("auth/enable")
        etcd.log_in()
        for _ in range(500):  # the node's token then names a Raft index that a restored etcd takes long to reach
            etcd.post("kv/deleterange", key=b64("x"))
        listen, status, absent, proxy = free_ports(4)
        hide_status(etcd, proxy)
        p.run("node", "env", "DABBAWAL_COORDINATOR_PASSWORD=dw", f"{BUILD}/dabbawal-primary", "--data", f"{p.dir}/n", "--listen", listen,
              "--http", status, "--peers", absent, "--node-id", 1, "--coordinator", f"etcd://{HOST}:{proxy}", "--cluster-name", "c",
              "--coordinator-user", "dw")

        def coordinator():
            with urllib.request.urlopen(f"http://{HOST}:{status}/status", timeout=30) as answer:
                return json.load(answer)["coordinator"]

        def log():
            with open(f"{p.dir}/node.log") as f:
                return f.read()

        def recovers(what):
            """The pause key shows that the node reads what etcd holds now."""
            for paused in True, False:
                etcd.post("kv/put" if paused else "kv/deleterange", key=b64("/dabbawal/c/pause"))
                await_(f"the node to read etcd {what}", lambda: coordinator()["paused"] == paused)  # noqa: B023
            await_(f"a primary {what}", lambda: http_ok(status, "/primary") and coordinator()["writable"])

        await_("a primary", lambda: http_ok(status, "/primary"))
        await_("the notice about the status", lambda: "only to the role root" in log())
        assert "permission denied" not in log()

        snapshot = f"{p.dir}/snapshot.db"
        etcd.ctl("etcdctl", f"--endpoints={HOST}:{etcd.port}", "--user=root:root", "snapshot", "save", snapshot)
        etcd.lose()
        etcd.ctl(shutil.which("etcdutl") or "etcdctl", "snapshot", "restore", snapshot, *etcd.member)
        etcd.start()
        etcd.log_in()
        recovers("after a restore")

        etcd.post("auth/disable")
        etcd.headers = {}
        recovers("without authentication")
        etcd.post("auth/enable")
        etcd.log_in()
        recovers("with authentication")

        etcd.lose()
        etcd.start()
        await_("the node to write its keys again", lambda: "kvs" in etcd.post("kv/range", key=b64("/dabbawal/c/leader")))
        recovers("after it lost its data")

        member = etcd.post("maintenance/status")["header"]["member_id"]
        etcd.post("maintenance/alarm", action="ACTIVATE", alarm="NOSPACE", memberID=member)
        await_("the node to see a full etcd without its status", lambda: not coordinator()["writable"])
        etcd.post("maintenance/alarm", action="DEACTIVATE", alarm="NOSPACE", memberID=member)
        recovers("after it was full")
        assert log().count("only to the role root") == 1
    print("ok")


main()
