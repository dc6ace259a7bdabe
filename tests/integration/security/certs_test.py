"""Tests `dabbawal certs` by checking its output with the openssl command. usage: certs_test.py SOURCE_DIR BUILD_DIR"""

import os
import pathlib
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import dabbawal, run
from scenes import play


def certs(*args, code=0):
    return dabbawal("certs", *args, code=code)


def verify(holder, *more, code=0, cert=None):
    return run("openssl", "verify", "-x509_strict", "-crl_check", "-CAfile", f"{holder}/ca.crt", "-CRLfile",
               f"{holder}/ca.crl", *more, cert or f"{holder}/tls.crt", code=code)


def files():
    return {p: p.read_bytes() for p in pathlib.Path().rglob("*") if p.is_file()}


def what_is_signed_is_good_for_its_names_and_its_purpose_alone():
    certs("init", "--cluster-name", "pay ments")
    certs("node", "a", "db1.example.test", "10.0.0.1", "[fd00::1]")
    certs("client", "x,DNS:bank.test")
    for name in ("-verify_hostname", "db1.example.test"), ("-verify_ip", "10.0.0.1"), ("-verify_ip", "fd00::1"):
        verify("certs/node-a", "-purpose", "sslserver", *name)
    verify("certs/node-a", "-purpose", "sslclient")
    verify("certs/node-a", "-verify_ip", "10.0.0.2", code=2)
    client = "certs/client-x,DNS:bank.test"
    verify(client, "-purpose", "sslclient")
    verify(client, "-purpose", "sslserver", code=2)
    verify(client, "-verify_hostname", "bank.test", code=2)
    shown = certs("show", "certs/node-a")
    assert shown.startswith("node a of cluster pay ments: 7") and "for db1.example.test 10.0.0.1 fd00::1" in shown, shown
    keys = list(pathlib.Path().rglob("*.key"))
    assert len(keys) == 3 and all(k.stat().st_mode & 0o777 == 0o600 for k in keys)


def what_is_refused_changes_nothing():
    assert "certs init" in certs("node", "a", "h", code=2)
    certs("init")
    certs("node", "a", "h")
    before = files()
    for args, says in [("init", "already"), ("node a h", "--renew"), ("node b", "usage"), ("node b h:7400", "without a port"),
                       ("node b 0.0.0.0", "wildcard address"), ("node b 10.0.1", "not a host name or IP address"), ("client ../x", "'/'"),
                       ("client " + "x" * 65, "1 to 64"), ("client x --days 1y", "--days"), ("list --renew", "option"),
                       ("revoke client a", "nothing was revoked"), ("show certs/ca.key", "no certificate")]:
        assert says in certs(*args.split(), code=2), args
    assert files() == before


def revoking_a_name_takes_in_the_certificates_that_it_had_before():
    certs("init")
    certs("node", "a", "h")
    certs("client", "bob")
    certs("client", "eve")
    os.rename("certs/client-bob/tls.crt", "old.crt")
    certs("client", "bob", "--renew")
    verify("certs/node-a", cert="old.crt")
    assert certs("revoke", "client", "bob").startswith("2 revoked")
    certs("revoke", certs("show", "certs/client-eve/tls.crt").split()[-1].lower())
    for cert in "old.crt", "certs/client-bob/tls.crt", "certs/client-eve/tls.crt":
        assert "revoked" in verify("certs/node-a", cert=cert, code=2)
    verify("certs/node-a")
    assert certs("list").count("REVOKED") == 3
    certs("client", "bob", "--renew")
    verify("certs/client-bob")
    pathlib.Path("certs/ca.crl").write_text("garbage")
    assert "damaged" in certs("revoke", "node", "a", code=2)


def days_are_as_asked_for_but_end_with_the_authority():
    certs("init", "--days", "10")
    assert "EXPIRED" in certs("client", "late", "--days", "-1")
    assert "expired" in verify("certs/client-late", code=2)
    assert int(certs("client", "long").split(": ")[2].split()[0]) in (9, 10)
    certs("init", "--days", "-1", "--dir", "expired")
    assert "the CA has expired" in certs("client", "x", "--dir", "expired", code=2)


def an_authority_that_exists_signs_too():
    os.mkdir("certs")
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=Company", "-keyout", "certs/ca.key",
        "-out", "certs/ca.crt")
    assert "--cluster-name" in certs("node", "a", "h", code=2)
    certs("node", "a", "h", "--cluster-name", "c")
    run("openssl", "verify", "-CAfile", "certs/ca.crt", "certs/node-a/tls.crt")
    certs("revoke", "node", "a")
    assert "revoked" in verify("certs/node-a", code=2)


os.umask(0)
play(what_is_signed_is_good_for_its_names_and_its_purpose_alone, what_is_refused_changes_nothing,
     revoking_a_name_takes_in_the_certificates_that_it_had_before, days_are_as_asked_for_but_end_with_the_authority,
     an_authority_that_exists_signs_too)
