"""Runs the commands in docs/operations/security/. tests/integration/security/closed_test.py runs those of its README.

usage: security_pages_test.py SOURCE_DIR BUILD_DIR [--show] [SCENE...]
"""
# test: seconds=30

import json
import pathlib
import re
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
sys.path.insert(0, f"{sys.argv[1]}/tests/operations")
from hosts import Site
from processes import await_
from scenes import SOURCE, chosen, says

CONF = "/etc/dabbawal/shop.conf"
DATA = "/var/lib/dabbawal/shop"
KEY = "/etc/dabbawal/master.key"
ARCHIVE = "file:///var/backups/dabbawal/shop"
ALONE = f"data = {DATA}", "listen = db1:7400", "resp = db1:6400"


def restart_with(site, *settings):
    for setting in settings:
        site.do(f"ssh db1 'echo {setting} >> {CONF}'")
    site.do("ssh db1 systemctl restart dabbawal@shop")


def tls(site, page):
    page.run("TLS")
    restart_with(site, *ALONE, "tls-dir = /etc/dabbawal/tls")
    page.run("TLS")


def users(site, page):
    restart_with(site, *ALONE)
    site.do("redis-cli -h db1 -p 6400 SET price:tea cheap; export DABBAWAL_NEW_PASSWORD=sesame")
    says(page.run("Users and permissions", {"=...": "=sesame", "redis-cli": "echo sesame | redis-cli"}), "cheap")
    page.run("Denying commands")
    shop = "REDISCLI_AUTH=sesame redis-cli -h db1 -p 6400 --user shop"
    says(site.do(f"{shop} SORT shop:list"), "NOPERM")
    says(site.do(f"{shop} KEYS '*'"), "price:tea")
    says(page.run("Allowing single commands", {"redis-cli": "REDISCLI_AUTH=sesame redis-cli --user root"}), "no permissions")


def encryption(site, page):
    restart_with(site, *ALONE)
    site.do("redis-cli -h db1 -p 6400 SET shop:tea 3")
    page.run("Enable encryption")
    site.do(f"scp {KEY} db1:{KEY}")
    restart_with(site, f"key-file = {KEY}")
    page.run("Enable encryption")
    assert json.loads(site.do("dabbawal status db1:6400 --json"))["encryption_state"] in ("converting", "complete")
    site.do(f"dabbawal backup {ARCHIVE} --from db1:6400")
    page.run("Restores and offline commands")
    says(site.do(f"dabbawal export restored --key-file {KEY}"), "shop:tea")


def erasure(site, page):
    restart_with(site, *ALONE, f"archive = {ARCHIVE}")
    site.do("redis-cli -h db1 -p 6400 MSET customer:42 a customer:42:mail b customer:43 c")
    printed = page.run("Erasure")
    assert site.do("redis-cli -h db1 -p 6400 KEYS '*'") == "customer:43\n"
    page.run("Backups", {"ID": re.search(r"\b[0-9a-f]{32}\b", printed)[0]})


def audit(site, page):
    site.set_up_cluster()
    page.run("Finding out who wrote a key")
    pathlib.Path(site.path("here", "/root/d2")).symlink_to(site.path("db2", DATA))
    await_("an anchor of db2", lambda: "NOT ANCHORED" not in site.do("dabbawal audit verify ./d2"))
    page.run("Verifying the audit log")


def residency(site, page):
    site.set_up_cluster()
    says(page.run("Data residency"), "eu:", "eu-north")


def compliance(site, page):
    site.set_up_cluster()
    page.run("The compliance report", {"12m\n": "12m\n#> (exit code 5)\n"})  # the cluster is not encrypted


SCENES = tls, users, encryption, erasure, audit, residency, compliance
assert {p.stem for p in pathlib.Path(SOURCE, "docs/operations/security").glob("*.md")} == {"README", *(s.__name__ for s in SCENES)}
for scene in chosen(*SCENES):
    with Site("sec") as hosts, hosts.page(f"operations/security/{scene.__name__}.md") as blocks:
        scene(hosts, blocks)
    print("ok:", scene.__name__, flush=True)
