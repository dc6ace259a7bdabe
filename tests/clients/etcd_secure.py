"""Tests a node against a real etcd with TLS, client certificates and users. The node must acquire its lease and keep it when its
token becomes invalid, and each configuration mistake must produce a clear error.

usage: etcd_secure.py SOURCE_DIR BUILD_DIR
"""
# test:

import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Etcd, dabbawal, run, tls_context, tool
from processes import HOST, await_, free_ports
from scenes import play

PASSWORD = 'a "pass" word\\'


def write(path, text):
    with open(path, "w") as f:
        f.write(text)
    return path


def make_certificates(d):
    """Ours has no common name: etcd's gateway takes no other once there are users."""
    for name in "certs", "other":
        dabbawal("certs", "init", "--dir", f"{d}/{name}")
    dabbawal("certs", "node", "etcd", HOST, "--dir", f"{d}/certs")
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-subj", "/O=nodes",
        "-CA", f"{d}/certs/ca.crt", "-CAkey", f"{d}/certs/ca.key", "-addext", "basicConstraints=CA:FALSE",
        "-keyout", f"{d}/our.key", "-out", f"{d}/our.crt")


def start_etcd(processes, plain_port):
    etcd, d, own = Etcd(processes), processes.dir, f"{processes.dir}/certs/node-etcd"
    etcd.tls = tls_context(f"{d}/certs", certificate=False)
    etcd.tls.load_cert_chain(f"{d}/our.crt", f"{d}/our.key")
    clients = f"https://{HOST}:{etcd.http},http://{HOST}:{plain_port}"
    return etcd.start(f"--listen-client-urls={clients}", f"--advertise-client-urls={clients}", f"--cert-file={own}/tls.crt",
                      f"--key-file={own}/tls.key", f"--trusted-ca-file={own}/ca.crt", "--client-cert-auth")


def mistakes_are_sentences(d, etcd, plain_port, good):
    def pause(expected, env=None, **changed):
        options = {**good, **{f"--coordinator{k[1:].replace('_', '-')}": v for k, v in changed.items()}}
        done = tool("pause", *(w for k, v in options.items() if v for w in (k, v)), env=env)
        code, said = done.returncode, done.stdout + done.stderr
        assert expected in said and (code == 0) == ("is paused" in expected) and "pass\" word" not in said, (changed, code, said)

    pause("etcd's certificate must be signed by --coordinator-ca", c_ca=f"{d}/other/ca.crt")
    pause("localhost", c=f"etcds://localhost:{etcd.http}")
    pause(f"etcd at {HOST}:{etcd.http}: ", c_cert=None, c_key=None)
    pause("common name", c_cert=f"{d}/certs/node-etcd/tls.crt", c_key=f"{d}/certs/node-etcd/tls.key")
    pause("if etcd does not use TLS, change etcds:// to etcd://", c=f"etcds://{HOST}:{plain_port}")
    pause("if etcd uses TLS, change etcd:// to etcds://", c=f"etcd://{HOST}:{etcd.http}", c_ca=None, c_cert=None, c_key=None)
    pause("--coordinator-ca requires TLS", c=f"etcd://{HOST}:{plain_port}")
    pause("requires a user and a password", c_user=None, c_password_file=None)
    pause("refused the login of user dw", c_password_file=write(f"{d}/wrong", "wrong\n"))
    pause("needs a password", c_password_file=None)
    assert etcd.value("/dabbawal/c/pause") is None
    pause("is paused", c_password_file=None, env={"DABBAWAL_COORDINATOR_PASSWORD": PASSWORD})
    assert etcd.value("/dabbawal/c/pause") is not None


def a_node_logs_in(node, processes):
    d, (plain_port, absent) = processes.dir, free_ports(2)
    make_certificates(d)
    etcd = start_etcd(processes, plain_port)
    good = {"--coordinator": etcd.url, "--cluster-name": "c", "--coordinator-ca": f"{d}/certs/ca.crt",
            "--coordinator-cert": f"{d}/our.crt", "--coordinator-key": f"{d}/our.key", "--coordinator-user": "dw",
            "--coordinator-password-file": write(f"{d}/password", PASSWORD + "\n")}
    options = [w for pair in good.items() for w in pair]
    node.start("--mode", "sync", "--peers", absent, "--node-id", 1, *options)

    def sees(paused):
        seen = node.status()["coordinator"]
        return seen["reachable"] and seen["paused"] == paused

    await_("a primary, by an etcd that asks for no log-in yet", lambda: node.ok("/primary"))
    etcd.add_users(PASSWORD)
    etcd.call("auth/enable")
    etcd.log_in()
    mistakes_are_sentences(d, etcd, plain_port, good)
    await_("the node to log in by itself", lambda: sees(paused=True))
    etcd.call("auth/user/changepw", name="dw", password="new")  # this invalidates its tokens
    write(f"{d}/password", "new")
    dabbawal("resume", *options)
    await_("the node to get a new token, with the new password", lambda: sees(paused=False))
    await_("a primary", lambda: node.ok("/primary"))


play(a_node_logs_in)
