"""Certificates from a CA hierarchy. The node port, the Redis port, the HTTP port and the health report must all agree with
`openssl verify -crl_check_all`. usage: chains_test.py SOURCE_DIR BUILD_DIR [TEST...]"""

import os
import pathlib
import re
import socket
import ssl
import sys
import time

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, run
from processes import HOST, PATIENCE_S, await_
from scenes import play

DAY = 86400
CA = "basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign,cRLSign\n"
BOTH = "serverAuth,clientAuth"
CONFIG = """[ca]
default_ca=main
[main]
database=index
new_certs_dir=issued
rand_serial=yes
default_md=sha256
default_crl_days=30
policy=names
[names]
commonName=supplied
[key_id]
authorityKeyIdentifier=keyid
[serial]
authorityKeyIdentifier=keyid,issuer:always
[some_reasons]
issuingDistributionPoint=critical,onlysomereasons:keyCompromise
"""


def read(*names):
    return "".join(pathlib.Path(n).read_text() for n in names)


def date(seconds_from_now):
    return time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + seconds_from_now))


def openssl_ca(*arguments):
    pathlib.Path("ca.cnf").write_text(CONFIG)
    os.makedirs("issued", exist_ok=True)
    run("openssl", "ca", "-batch", "-config", "ca.cnf", *arguments)


def issue(name, by, extensions, cn=None, key_of=None, valid=(-DAY, 365 * DAY)):
    """Writes NAME.crt and NAME.key. `by` None: a root."""
    if key_of:
        pathlib.Path(f"{name}.key").write_text(read(f"{key_of}.key"))
    key = ["-key"] if key_of else ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout"]
    run("openssl", "req", "-new", *key, f"{name}.key", "-subj", f"/CN={cn or name}", "-out", "request")
    pathlib.Path("extensions").write_text(extensions)
    pathlib.Path("index").write_text("")
    signer = ["-cert", f"{by}.crt"] if by else ["-selfsign"]
    openssl_ca(*signer, "-keyfile", f"{by or name}.key", "-in", "request", "-extfile", "extensions", "-notext",
               "-startdate", date(valid[0]), "-enddate", date(valid[1]), "-out", f"{name}.crt")


def issue_node(name, by, usage=BOTH, names=f"IP:{HOST}", **more):
    issue(name, by, f"subjectAltName={names}\nextendedKeyUsage={usage}\n", **more)


def crl(word):
    """Makes the CRL that `word` describes, and returns its file. "ca": empty; "ca-x": revokes x; "~ca": no key identifier;
    "ca@section": the extensions in that section of CONFIG."""
    path = f"{word}.crl"
    if not os.path.exists(path):
        names, _, section = word.partition("@")
        by, *revoked = names.lstrip("~").split("-")
        signer = ["-cert", f"{by}.crt", "-keyfile", f"{by}.key"]
        pathlib.Path("index").write_text("")
        for name in revoked:
            openssl_ca(*signer, "-revoke", f"{name}.crt")
        openssl_ca(*signer, "-gencrl", *([] if word[0] == "~" else ["-crlexts", section or "key_id"]), "-out", f"./{path}")
    return f"./{path}"


def certificates(words):
    return read(*(crl(w[4:]) if w.startswith("crl:") else f"{w}.crt" for w in words.split()))


def install(directory, trusted, chain, crls=""):
    """Replaces the whole directory at once, as Kubernetes does."""
    files = {"ca.crt": certificates(trusted), "tls.crt": certificates(chain), "tls.key": read(f"{chain.split()[0]}.key"),
             "ca.crl": read(*map(crl, crls.split()))}
    version = pathlib.Path(f"{directory}.{time.monotonic_ns()}")
    version.mkdir()
    for name, text in files.items():
        if text:
            (version / name).write_text(text)
    os.symlink(version, "link")
    os.rename("link", directory)


def make_hierarchy():
    """db2 is under root > policy > issuing. db1, which checks it, is under a root of its own."""
    issue("home", None, CA)
    issue_node("db1", "home")
    issue("root", None, CA)
    issue("policy", "root", CA)
    issue("issuing", "policy", CA)
    issue_node("db2", "issuing")


def start(node):
    return node.start(f"--tls-dir={node.name}-tls", "--tls-nodes=db1,db2")


def problem(node):
    return next((p["why"] for p in node.status()["problems"] if p["problem"] == "certificate"), "")


def links(follower):
    """Whether the follower, which has just been started, is accepted."""
    def outcome():
        if follower.status()["primary_state"] == "streaming":
            return "accepted"
        return re.search(r"replication connection to \S+ failed", follower.log()[follower.log_start:]) and "refused"
    return await_("the follower to be accepted or refused", outcome) == "accepted"


def connect(port):
    context = ssl.create_default_context(cafile="home.crt")
    context.load_cert_chain("f-tls/tls.crt", "f-tls/tls.key")
    return context.wrap_socket(socket.create_connection((HOST, port), PATIENCE_S), server_hostname=HOST)


def answers(connection, request):
    try:
        connection.sendall(request)
        return bool(connection.recv(100))
    except (ssl.SSLError, ConnectionError):
        return False


def accepts(port, request):
    with connect(port) as connection:
        return answers(connection, request)


def openssl_accepts(trusted, chain, crls):
    """Completes the set-up where a node is more lenient by design: it adds the CAs above the trusted ones if ca.crt has no
    root, and an empty CRL for each CA that has none."""
    names = trusted.split()
    if not any("root" in name for name in names):
        names += ["issuing", "policy", "root"]
    signers = [w.removeprefix("crl:").lstrip("~") for w in crls.split() + [n for n in names if n.startswith("crl:")]]
    empty = [ca for ca in ("root", "policy", "issuing") if not any(ca in s.split("-")[0] for s in signers)]
    pathlib.Path("trusted").write_text(certificates(" ".join(names)))
    pathlib.Path("shown").write_text(certificates(chain))
    pathlib.Path("crls").write_text(read(*map(crl, crls.split() + empty)))
    return run("openssl", "verify", "-crl_check_all", "-CAfile", "trusted", "-CRLfile", "crls", "-untrusted", "shown",
               "db2.crt", code=None) == "db2.crt: OK\n"


FULL, BUNDLE = "db2 issuing policy", "issuing policy root"
# ca.crt, tls.crt of db2, ca.crl, whether db2 is accepted
SET_UPS = [
    ("root", FULL, "root policy issuing", True),
    ("root", FULL, "~root-policy", False),
    ("root", "db2 issuing", "", False),
    (BUNDLE, "db2", "", True),
    (BUNDLE, FULL, "~root ~policy ~issuing", True),
    (BUNDLE, FULL, "root policy issuing-db2", False),
    (BUNDLE, FULL, "root policy-issuing issuing", False),
    (BUNDLE, "db2", "~policy-issuing", False),
    ("root policy issuing", "db2", "root-policy", False),
    (BUNDLE, FULL, "root-root", False),
    (f"{BUNDLE} crl:policy-issuing", FULL, "", False),
    # No root in ca.crt.
    ("issuing", FULL, "~root ~policy ~issuing", True),
    ("issuing", "db2", "~policy ~issuing-db2", False),
    ("issuing", FULL, "policy-issuing", False),
    ("issuing policy", "db2", "~root ~policy", True),
    ("issuing policy", "db2", "policy-issuing", False),
    ("db2", "db2", "~issuing", True),
    ("db2", "db2", "issuing-db2", False),
    # oldroot has expired and has the key of root. lostroot has expired and has another key. endingroot expires in two days.
    ("oldroot root", FULL, "root policy issuing", True),
    ("root oldroot", FULL, "~root", True),
    ("lostroot oldroot policy root", FULL, "lostroot root", True),
    ("endingroot root", FULL, "", True),
    ("oldroot root", FULL, "root-policy", False),
    ("issuing policy oldroot", FULL, "", False),
    ("lostroot root", FULL, "~lostroot", False),
    ("oldpolicy policy root", "db2 issuing", "~root", True),
    ("oldpolicy root", FULL, "", False),
]


def every_port_and_the_health_report_agree_with_openssl(processes):
    make_hierarchy()
    expired = (-9 * DAY, -2 * DAY)
    issue("oldroot", None, CA, cn="root", key_of="root", valid=expired)
    issue("lostroot", None, CA, cn="root", valid=expired)
    issue("endingroot", None, CA, cn="root", key_of="root", valid=(-DAY, 2 * DAY))
    issue("oldpolicy", "root", CA, cn="policy", key_of="policy", valid=expired)
    primary = Node(processes, "p")
    follower = Node(processes, "f", follows=primary)
    wrong = []
    for trusted, chain, crls, expected in SET_UPS:
        install("p-tls", f"{trusted} home", "db1", crls)
        install("f-tls", f"{trusted} home", chain, crls)
        start(primary), start(follower)
        seen = {"openssl": openssl_accepts(trusted, chain, crls), "link": links(follower), "health": not problem(follower),
                "redis": accepts(primary.resp, b"PING\r\n"), "http": accepts(primary.http, b"GET /healthz HTTP/1.0\r\n\r\n")}
        if set(seen.values()) != {expected}:
            wrong.append(f"{trusted} | {chain} | {crls}: expected {expected}, but {seen}")
        follower.stop(), primary.stop()
    assert not wrong, "\n".join(wrong)


def a_crl_that_openssl_cannot_use_still_revokes(processes):
    make_hierarchy()
    issue("reissued", "policy", CA, cn="issuing", key_of="issuing")
    issue("rekeyed", "policy", CA, cn="issuing")
    issue("repolicy", "root", CA, cn="policy", key_of="policy")
    primary = Node(processes, "p")
    for crls, expected in [("reissued-db2@serial", False), ("repolicy-issuing@serial", False),
                           ("issuing-db2@some_reasons", False), ("reissued-db1@serial", True), ("rekeyed-db2", True)]:
        install("p-tls", "root home", "db1", crls)
        install("f-tls", "root home", FULL)
        assert accepts(start(primary).resp, b"PING\r\n") == expected, crls
        primary.stop()


def start_pair(processes):
    make_hierarchy()
    install("p-tls", f"{BUNDLE} home", "db1")
    install("f-tls", f"{BUNDLE} home", FULL)
    primary = start(Node(processes, "p"))
    follower = start(Node(processes, "f", follows=primary))
    assert links(follower)
    return primary, follower


def a_revoked_intermediate_ends_connections_even_while_a_renewal_is_rejected(processes):
    primary, follower = start_pair(processes)
    issue_node("renewed", "home", "serverAuth", cn="db1")
    with connect(primary.resp) as client:
        assert answers(client, b"PING\r\n")
        install("p-tls", f"{BUNDLE} home", "renewed", "~policy-issuing")
        primary.await_log("disconnected: a CA in the certificate chain")
        await_("the client's connection to end", lambda: not answers(client, b"PING\r\n"))
    follower.await_log("refuses our certificate: it is revoked")
    assert "the new certificate is rejected" in problem(primary)


def serial_at(port):
    with connect(port) as connection:
        return connection.getpeercert()["serialNumber"]


def a_renewal_that_peers_would_refuse_is_rejected(processes):
    primary, follower = start_pair(processes)
    trusted, before = f"{BUNDLE} home", serial_at(primary.resp)
    issue("stranger", None, CA)
    issue("webca", "home", CA + "extendedKeyUsage=serverAuth\n")
    for by, options, reason in [("home", {"usage": "serverAuth"}, "does not allow clientAuth"),
                                ("home", {"usage": "clientAuth"}, "does not allow serverAuth"),
                                ("webca", {}, "does not allow clientAuth"),
                                ("stranger", {}, "not trusted"),
                                ("home", {"cn": "db3"}, "not listed in --tls-nodes"),
                                ("home", {"cn": "db2"}, 'peers know this node as the node "db1"'),
                                ("home", {"names": "IP:127.0.0.2"}, f"does not name the host {HOST}"),
                                ("home", {"valid": (-9 * DAY, -DAY)}, "expired on"),
                                ("home", {"valid": (DAY, 99 * DAY)}, "not valid before")]:
        issue_node("renewed", by, **{"cn": "db1", **options})
        install("p-tls", trusted, "renewed webca" if by == "webca" else "renewed")
        said = await_(reason, lambda reason=reason: reason in (why := problem(primary)) and why)
        assert said.startswith("the new certificate is rejected, and the previous one stays in use"), said
        await_("the reason in the log", lambda said=said: said in primary.log())
        assert serial_at(primary.resp) == serial_at(primary.http) == before
    follower.stop()
    assert links(start(follower))

    # The CA's clock is ahead: the node switches by itself when the certificate becomes valid.
    issue_node("renewed", "home", cn="db1", valid=(2, 99 * DAY))
    install("p-tls", trusted, "renewed")
    await_("the renewal", lambda: not problem(primary) and serial_at(primary.resp) != before)

    # After a restart there is no previous certificate, and the health report says what is wrong.
    issue_node("renewed", "home", "serverAuth", cn="db1")
    install("p-tls", trusted, "renewed")
    primary.stop()
    assert "does not allow clientAuth" in problem(start(primary))


def a_node_without_peers_may_renew_for_servers_only(processes):
    make_hierarchy()
    install("p-tls", f"{BUNDLE} home", "db1")
    install("f-tls", "home", FULL)
    node = Node(processes, "p").start("--tls-dir=p-tls")
    before = serial_at(node.resp)
    issue_node("renewed", "home", "serverAuth")
    install("p-tls", f"{BUNDLE} home", "renewed")
    await_("the renewal", lambda: serial_at(node.resp) != before)
    assert not problem(node)


play(every_port_and_the_health_report_agree_with_openssl, a_crl_that_openssl_cannot_use_still_revokes,
          a_revoked_intermediate_ends_connections_even_while_a_renewal_is_rejected,
          a_renewal_that_peers_would_refuse_is_rejected, a_node_without_peers_may_renew_for_servers_only)
