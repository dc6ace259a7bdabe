"""Tests a node against a real etcd with TLS, client certificates and users. The node must acquire its lease and keep it when its
token becomes invalid, and each configuration mistake must produce a clear error.

usage: etcd_secure.py SOURCE_DIR BUILD_DIR
"""
# test:

import base64
import json
import os
import ssl
import subprocess
import sys
import urllib.request

SOURCE, BUILD = sys.argv[1:3]
sys.path.insert(0, f"{SOURCE}/tests/support")
from processes import HOST, Processes, await_, free_ports, http_ok  # noqa: E402

PASSWORD = 'a "pass" word\\'


def call(*command, env=None):
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, env={**os.environ, **(env or {})}, check=False)
    return done.returncode, done.stdout + done.stderr


def must(*command):
    code, said = call(*command)
    assert code == 0, (command, said)


def write(path, text):
    with open(path, "w") as f:
        f.write(text)
    return path


def make_certificates(d):
    """Ours has no common name: etcd's gateway takes no other once there are users."""
    for name in "certs", "other":
        must(f"{BUILD}/dabbawal", "certs", "init", "--dir", f"{d}/{name}")
    must(f"{BUILD}/dabbawal", "certs", "node", "etcd", HOST, "--dir", f"{d}/certs")
    must("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-subj", "/O=nodes",
         "-CA", f"{d}/certs/ca.crt", "-CAkey", f"{d}/certs/ca.key", "-addext", "basicConstraints=CA:FALSE",
         "-keyout", f"{d}/our.key", "-out", f"{d}/our.crt")


class Etcd:
    def __init__(self, p):
        d, own = p.dir, f"{p.dir}/certs/node-etcd"
        self.port, self.plain_port, peer_port = free_ports(3)
        self.tls = ssl.create_default_context(cafile=f"{d}/certs/ca.crt")
        self.tls.load_cert_chain(f"{d}/our.crt", f"{d}/our.key")
        clients, peer = f"https://{HOST}:{self.port},http://{HOST}:{self.plain_port}", f"http://{HOST}:{peer_port}"
        p.run("etcd", "etcd", "--name=e", f"--data-dir={d}/etcd", f"--listen-client-urls={clients}",
              f"--advertise-client-urls={clients}", f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
              f"--initial-cluster=e={peer}", f"--cert-file={own}/tls.crt", f"--key-file={own}/tls.key",
              f"--trusted-ca-file={own}/ca.crt", "--client-cert-auth", "--bcrypt-cost=4")
        await_("etcd", lambda: http_ok(self.plain_port, "/health"))
        self.headers = {}

    def post(self, path, **body):
        request = urllib.request.Request(f"https://{HOST}:{self.port}/v3/{path}", json.dumps(body).encode(), self.headers)
        with urllib.request.urlopen(request, timeout=30, context=self.tls) as answer:
            return json.load(answer)

    def require_users(self):
        for name, password in ("root", "root"), ("dw", PASSWORD):
            self.post("auth/user/add", name=name, password=password)
            self.post("auth/role/add", name=name)
            self.post("auth/user/grant", user=name, role=name)
        key, end = (base64.b64encode(k).decode() for k in (b"/dabbawal/", b"/dabbawal0"))
        self.post("auth/role/grant", name="dw", perm={"permType": "READWRITE", "key": key, "range_end": end})
        self.post("auth/enable")
        self.headers = {"Authorization": self.post("auth/authenticate", name="root", password="root")["token"]}


def mistakes_are_sentences(d, etcd, good):
    def pause(expected, env=None, **changed):
        options = {**good, **{f"--coordinator{k[1:].replace('_', '-')}": v for k, v in changed.items()}}
        code, said = call(f"{BUILD}/dabbawal", "pause", *(w for k, v in options.items() if v for w in (k, v)), env=env)
        assert expected in said and (code == 0) == ("is paused" in expected) and "pass\" word" not in said, (changed, code, said)

    pause("etcd's certificate must be signed by --coordinator-ca", c_ca=f"{d}/other/ca.crt")
    pause("localhost", c=f"etcds://localhost:{etcd.port}")
    pause(f"etcd at {HOST}:{etcd.port}: ", c_cert=None, c_key=None)
    pause("common name", c_cert=f"{d}/certs/node-etcd/tls.crt", c_key=f"{d}/certs/node-etcd/tls.key")
    pause("if etcd does not use TLS, change etcds:// to etcd://", c=f"etcds://{HOST}:{etcd.plain_port}")
    pause("if etcd uses TLS, change etcd:// to etcds://", c=f"etcd://{HOST}:{etcd.port}", c_ca=None, c_cert=None, c_key=None)
    pause("--coordinator-ca requires TLS", c=f"etcd://{HOST}:{etcd.plain_port}")
    pause("requires a user and a password", c_user=None, c_password_file=None)
    pause("refused the login of user dw", c_password_file=write(f"{d}/wrong", "wrong\n"))
    pause("needs a password", c_password_file=None)
    assert "kvs" not in etcd.post("kv/range", key=base64.b64encode(b"/dabbawal/c/pause").decode())
    pause("is paused", c_password_file=None, env={"DABBAWAL_COORDINATOR_PASSWORD": PASSWORD})
    assert "kvs" in etcd.post("kv/range", key=base64.b64encode(b"/dabbawal/c/pause").decode())


def main():
    with Processes("etcd-secure") as p:
        d = p.dir
        make_certificates(d)
        etcd = Etcd(p)
        good = {"--coordinator": f"etcds://{HOST}:{etcd.port}", "--cluster-name": "c", "--coordinator-ca": f"{d}/certs/ca.crt",
                "--coordinator-cert": f"{d}/our.crt", "--coordinator-key": f"{d}/our.key", "--coordinator-user": "dw",
                "--coordinator-password-file": write(f"{d}/password", PASSWORD + "\n")}
        options = [w for pair in good.items() for w in pair]
        listen, http, absent = free_ports(3)
        p.run("node", f"{BUILD}/dabbawal-primary", "--data", f"{d}/n", "--listen", listen, "--http", http, "--mode", "sync",
              "--peers", absent, "--node-id", 1, *options)

        def sees(paused):
            with urllib.request.urlopen(f"http://{HOST}:{http}/status", timeout=30) as answer:
                seen = json.load(answer)["coordinator"]
            return seen["reachable"] and seen["paused"] == paused

        await_("a primary, by an etcd that asks for no log-in yet", lambda: http_ok(http, "/primary"))
        etcd.require_users()
        mistakes_are_sentences(d, etcd, good)
        await_("the node to log in by itself", lambda: sees(paused=True))
        etcd.post("auth/user/changepw", name="dw", password="new")  # its tokens are none any more
        write(f"{d}/password", "new")
        must(f"{BUILD}/dabbawal", "resume", *options)
        await_("the node to get a new token, with the new password", lambda: sees(paused=False))
        await_("a primary", lambda: http_ok(http, "/primary"))
    print("ok")


main()
