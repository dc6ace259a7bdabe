"""Runs the commands in each runbook in docs/operations/, after setting up the situation that the runbook describes.

usage: pages_test.py SOURCE_DIR BUILD_DIR [--show] [PAGE...]      --show: print each command and its output

Each scenario function is named after its page. It starts with the cluster from three-nodes.md, with db1 as the primary.
Every scenario except the last must leave the cluster in that state.
"""
# test: seconds=60

import contextlib
import ctypes
import glob
import os
import re
import signal
import subprocess
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from hosts import Site, meanwhile
from processes import await_
from scenes import BUILD, SOURCE, skip

DATA = "/var/lib/dabbawal/shop"
CONF = "/etc/dabbawal/shop.conf"
TESTED_ELSEWHERE = {"regions", "role-change-hook", "troubleshooting", "two-sites"}
IN_DEPLOY = {"memory", "upgrading"}  # pages in docs/operations/deploy/


def back_to_db1(site):
    primary = await_("a primary", lambda: next((host for host in ("db1", "db2", "db3") if site.status(host)["writable"]), None))
    site.await_followers(primary, 2)
    if primary != "db1":
        site.do(f"dabbawal switchover {primary}:6400 db1:6400")
        site.await_followers("db1", 2)


def promote_db2(site):
    """Nodes write by themselves now and then, so db3 may have more."""
    site.do("dabbawal promote db2:6400 || dabbawal promote db3:6400")
    if site.status("db2")["role"] != "primary":
        site.await_followers("db3", 1)
        site.do("dabbawal switchover db3:6400 db2:6400")


def one_machine(site, page):
    site.do("unset DABBAWAL_TLS_DIR")
    page.run("Run a test cluster on one machine")
    for port in 6401, 6402:  # a follower is shown as streaming before it has any data, and it cannot vote without data
        site.do(f"redis-cli -p {port} GET paid\n#> 100")
    page.run_rest()
    site.do(". ./shop.env")


def bulk_input(site, page):
    page.run_rest()
    site.do("cli db1 GET item:1000\n#> 1000")


def planning(site, page):
    page.run_rest()


def logs(site, page):
    page.run_rest()
    site.do(f"ssh db3 'sed -i /^log-file/d {CONF} && systemctl restart dabbawal@shop'")


def settings(site, page):
    page.run_rest()


def switch_over(site, page):
    # db2 shows db1 as streaming before db1 has read the address that its error reply names.
    has_heard = "dabbawal status db1:6400 --json | jq -r .primary_client\n#> db2:6400\n"
    page.run("Switch over to another primary", {"cli db1 SET": f"{has_heard}cli db1 SET"})
    site.do("ssh db3 systemctl restart dabbawal@shop")  # its file names db1
    site.await_followers("db2", 2)
    site.do("ssh db3 systemctl stop dabbawal@shop")  # it remembers db2, which by its next start only passes the log on
    page.run("After the switchover")
    site.do("ssh db3 systemctl start dabbawal@shop")
    site.await_followers("db1", 2)
    site.do("ssh db3 systemctl stop dabbawal@shop")  # back at the primary of its file, it still means whoever leads
    site.do("dabbawal switchover db1:6400 db2:6400")
    site.do("ssh db3 systemctl start dabbawal@shop")
    site.await_followers("db2", 2)
    back_to_db1(site)


def restart(site, page):
    page.run("Restart a node")
    site.signal("db3", signal.SIGKILL)
    page.run("A node is down")


def memory(site, page):
    page.run_rest()
    site.do(f"ssh db3 'sed -i /^memory/d {CONF} && systemctl restart dabbawal@shop'")


def overload(site, page):
    page.run_rest()
    site.do("dabbawal config db3:6400 overload-target\n#> overload-target 100ms ...")
    site.do("dabbawal policy list db1:6400\n#> ...app...200...")
    site.do("dabbawal policy remove db1:6400 --for-user app")
    site.do("for host in db1 db2 db3; do dabbawal config $host:6400 --reset overload-target; done")


def upgrading(site, page):
    site.do("touch dabbawal_2.0_amd64.deb")
    page.run_rest()
    back_to_db1(site)


def follower_behind(site, page):
    site.signal("db3", signal.SIGSTOP)
    site.do("cli db1 -r 20 INCR visits")
    page.run("Find the cause of the lag")
    site.signal("db3", signal.SIGCONT)
    page.run("Limit the bandwidth of catch-up")
    site.do("dabbawal config db1:6400 --reset catch-up-rate")
    page.run("Limit stale reads")
    site.do("dabbawal config db3:6400 --reset max-staleness")
    site.do("dabbawal follow db3:6400 nobody")
    page.run("A follower is not replicating")


@clock.controlled()
def writes_in_doubt(site, page):
    def hang(number):
        for host in "db2", "db3":
            site.signal(host, number)

    def time_out_once_logged(write, *arguments):
        site.await_followers("db1", 2)
        hang(signal.SIGSTOP)
        with contextlib.ExitStack() as running, clock.stopped():
            before = site.status("db1")["written_lsn"]
            running.enter_context(meanwhile(write, *arguments))
            await_("the write to be logged", lambda: site.status("db1")["written_lsn"] > before)
            clock.skip(1)

    def write_in_doubt(key):
        time_out_once_logged(site.do, f"cli db1 SET {key} paid\n#> INDOUBT ...")

    # Only db1 gets the controlled clock and the short timeout, until it is killed.
    site.env.update(DW_CLOCK=os.environ["DW_CLOCK"], CLOCK_LIBRARY=f"{BUILD}/tests/libdwclock.so")
    site.do("LD_PRELOAD=$CLOCK_LIBRARY ssh db1 systemctl restart dabbawal@shop")
    site.do("dabbawal config db1:6400 ack-timeout=1s")
    time_out_once_logged(page.run, "Resolve writes in doubt")
    lsn = site.status("db1")["written_lsn"]
    hang(signal.SIGCONT)
    page.run("Restore replication", {"4711": lsn})
    write_in_doubt("shop:order:18")
    page.run("Continue without followers")
    hang(signal.SIGCONT)
    page.run("Continue without followers")
    write_in_doubt("shop:order:19")
    for host in "db1", "db2", "db3":  # the followers die with it unread
        site.signal(host, signal.SIGKILL)
    site.do("for host in db2 db3; do ssh $host systemctl start dabbawal@shop; done")
    promote_db2(site)
    site.do("ssh db1 systemctl start dabbawal@shop")
    site.await_followers("db2", 2)
    site.do("cli db2 EXISTS shop:order:19\n#> 0")
    page.run_rest()
    back_to_db1(site)


def primary_is_dead(site, page):
    site.do("ssh db3 systemctl stop dabbawal@shop")  # so that db2 has the longest log, as the page assumes
    site.do("cli db1 SET shop:last 1\n#> OK")
    site.signal("db1", signal.SIGKILL)
    site.do("ssh db3 systemctl start dabbawal@shop")
    page.run("Promote a follower")
    page.run("Bring back the old primary")
    back_to_db1(site)
    site.do(f"ssh db1 'systemctl stop dabbawal@shop && sed -i /^auto-rejoin/d {CONF}'")
    promote_db2(site)
    site.do("ssh db1 systemctl start dabbawal@shop")
    site.do("dabbawal status db1:6400\n#> primary db1 ... FENCED")
    page.run("Two primaries")
    site.do(f"ssh db1 'echo auto-rejoin = yes >> {CONF} && systemctl restart dabbawal@shop'")
    back_to_db1(site)


def members(site, page):
    def add_emptied(host):
        site.do(f"ssh {host} 'rm -r {DATA} && systemctl start dabbawal@shop'")
        site.do(f"dabbawal member add db1:6400 {host}:7400")

    def incarnation_of_db3():
        membership = site.status("db1")["membership"]
        return not membership["pending"] and next(m["incarnation"] for m in membership["members"] if m["node_id"] == "3")

    def lose_followers_with_no_write_in_doubt():
        """db1 confirms each membership change and stores audit checkpoints. Such a write would hold up the first forced removal."""
        def is_alone_and_idle():
            status = site.status("db1")
            return status["commit_lsn"] == status["written_lsn"] and all(f["state"] == "disconnected" for f in status["followers"])

        for host in "db2", "db3":
            site.signal(host, signal.SIGKILL)
        site.do("dabbawal config db1:6400 mode=async")
        await_("db1 to be alone, with all writes committed", is_alone_and_idle)
        site.do("dabbawal config db1:6400 --reset mode")

    page.run("List the members")
    page.run("Add a node")
    page.run("Add a node")
    site.await_followers("db1", 3)
    page.run("Remove a node")
    site.do(f"ssh db4 rm -r {DATA}")
    site.signal("db3", signal.SIGKILL)
    page.run("Replace a dead node")
    add_emptied("db3")
    site.do("dabbawal member remove db1:6400 db4 && ssh db4 systemctl stop dabbawal@shop")
    old = await_("the data directory of db3 is known", incarnation_of_db3)
    page.run("Replace an emptied node")
    await_("db3 has taken its old place", lambda: incarnation_of_db3() not in (False, old))
    page.run("Move a node")
    page.run("Change a member's priority or region")
    site.await_followers("db1", 2)
    page.run("Change acks")
    site.do("dabbawal cluster set db1:6400 acks=1")
    lose_followers_with_no_write_in_doubt()
    page.run("Force a change")
    site.do(f"ssh db3 sed -i s/7401/7400/ {CONF}")
    for host in "db2", "db3":
        site.do(f"ssh {host} \"sed -i '/^primary/d' {CONF} && echo 'primary = db1:7400' >> {CONF}\"")
        add_emptied(host)
    await_("only the members are expected", lambda: sorted(f["node_id"] for f in site.status("db1")["followers"]) == ["2", "3"])


def certificates(site, page):
    site.do("dabbawal certs node db3 db3 --renew --days 10")
    site.do("scp certs/node-db3/tls.crt certs/node-db3/tls.key db3:/etc/dabbawal/tls/")
    site.do("dabbawal status db3:6400\n#> PROBLEM certificate: ...")
    site.do("[ -d certs/node-db4 ] || dabbawal certs node db4 db4")
    page.run_rest()
    site.do("curl -sS --cacert certs/ca.crt --cert certs/node-db4/tls.crt --key certs/node-db4/tls.key https://db1:8400/healthz 2>&1 || true\n"
            "#> ...revoked...")


def damage(site, page):
    value = os.urandom(4000)  # stands in the log as it is
    with open(site.path("here", "/root/value"), "wb") as f:
        f.write(value)
    site.do("cli db1 -x SET shop:mark < value\n#> OK")
    site.await_followers("db1", 2)
    site.do("cli db1 -r 5 INCR visits")  # what is synced behind it tells damage from a torn end
    site.await_followers("db1", 2)
    site.do("ssh db3 systemctl stop dabbawal@shop")
    for path in glob.glob(site.path("db3", f"{DATA}/wal-*/*.wal")):
        with open(path, "r+b") as segment:
            if (at := segment.read().find(value[2000:2016])) >= 0:
                segment.seek(at)
                segment.write(b"damage")
    page.run("Verify the log")
    page.run("Repair the log")
    site.await_followers("db1", 2)
    assert len({line.split()[-1] for line in page.run("Compare the data on all nodes").splitlines()}) == 1


def full_disk(site, page):
    disk = site.path("db1", "/var/lib/dabbawal")
    if not os.path.ismount(disk):
        skip("mounting is not permitted, so the commands for a full disk were not run")
        page.left.clear()
        return
    os.mkdir(f"{disk}/shop.old")

    def fill():
        with contextlib.suppress(OSError), open(f"{disk}/shop.old/ballast", "ab", buffering=0) as ballast:
            while True:
                ballast.write(bytes(1 << 20))

    def refuses():
        fill()
        return "OK" not in site.do("openssl rand -base64 1000000 | cli db1 -x SET shop:large")

    site.do("cli db1 SET shop:old 1\n#> OK")
    await_("a write is refused", refuses)
    # If only large writes are refused, the node reports a full disk for just a second after each, so a client keeps trying.
    client = site.run("client", "bash", "-c", f"cd {disk}/shop; exec redis-cli -s admin.sock -r -1 -i 0.2 -x SET shop:large < <(openssl rand 1000000)")
    page.run("Recover from a full disk")
    client.kill()
    for heading in "Delete keys", "Switch over", "Restart":
        fill()
        page.run(heading)
    page.run_rest()
    back_to_db1(site)


def automatic_failover(site, page):
    page.run("Enable automatic failover", site.etcd)
    site.signal("db1", signal.SIGKILL)
    await_("another primary", lambda: site.status("db2")["primary_node"] in ("2", "3"))
    said = site.do("dabbawal doctor db1:6400 db2:6400 db3:6400\n#> Node db1 at db1:6400: does not respond")
    assert "Node at" not in said, said
    page.run("After a failover")
    page.run("Pause failover for maintenance", site.etcd)
    back_to_db1(site)


def drills(site, page):
    page.run_rest()


def backup(site, page):
    def archive_all():
        """Returns the time of the last commit."""
        lsn = site.status("db1")["commit_lsn"]
        said = site.do(f"dabbawal backups file:///var/backups/dabbawal/shop | awk '/newest: LSN/ && $3 >= {lsn} {{print \"at\", $5}}'\n#> at ...")
        return said.split()[-1]

    site.do(f"for host in db1 db2 db3; do ssh $host 'echo archive-interval = 200ms >> {CONF}'; done")
    page.run("Enable archiving")
    back_to_db1(site)
    site.do("cli db1 SET shop:tea 3\n#> OK")
    before = {"2026-12-19T14:05:00+05:30": archive_all()}
    page.run("Schedule backups and restore tests")
    site.do("cli db1 DEL shop:tea\n#> 1")
    archive_all()
    page.run("Restore selected keys", before)
    site.do("cli db1 SET shop:tea wrong\n#> OK")
    page.run("Restore the whole cluster", before)
    page.run("Restore the whole cluster", site.etcd)
    page.run("Restore the whole cluster")


SCENES = (one_machine, planning, bulk_input, logs, memory, settings, switch_over, drills, restart, upgrading, follower_behind,
          writes_in_doubt, primary_is_dead, members, overload, certificates, damage, full_disk, automatic_failover, backup)


@contextlib.contextmanager
def small_disk(path):
    """A file system that can be filled, and that only this process and its children see. Where that is not permitted, the folder."""
    libc, new_mounts, new_user, uid, gid = ctypes.CDLL(None), 0x20000, 0x10000000, os.getuid(), os.getgid()
    own = libc.unshare(new_mounts) == 0
    if not own and libc.unshare(new_mounts | new_user) == 0:
        with contextlib.suppress(OSError):
            for name, text in ("setgroups", "deny"), ("uid_map", f"0 {uid} 1"), ("gid_map", f"0 {gid} 1"):
                with open(f"/proc/self/{name}", "w") as f:
                    f.write(text)
            own = True
    mount = f"mount --make-rprivate / && mount -t tmpfs -o size=128m tmpfs {path}"
    mounted = own and subprocess.run(mount, shell=True, check=False).returncode == 0
    try:
        yield
    finally:
        if mounted:
            subprocess.run(["umount", "--lazy", path], check=True)


def main():
    scenes = {scene.__name__.replace("_", "-"): scene for scene in SCENES}
    pages = {name.removesuffix(".md") for name in os.listdir(f"{SOURCE}/docs/operations") if name.endswith(".md")} - {"README"}
    covered = {"three-nodes", *scenes, *TESTED_ELSEWHERE} - IN_DEPLOY
    assert pages == covered, f"a page without a scene, or the other way round: {pages ^ covered}"
    with open(f"{SOURCE}/docs/operations/README.md") as index:
        missing = pages - set(re.findall(r"\(([a-z-]+)\.md", index.read()))
    assert not missing, f"docs/operations/README.md does not lead to {missing}"

    with Site("ops") as site, contextlib.chdir(site.dir), small_disk(site.path("db1", "/var/lib/dabbawal")):
        site.set_up_cluster()
        with site.page("operations/README.md") as page:
            page.run_rest()
        for name in [word for word in sys.argv[3:] if word != "--show"] or scenes:
            site.await_followers("db1", 2)
            folder = "operations/deploy" if name in IN_DEPLOY else "operations"
            with site.page(f"{folder}/{name}.md") as page:
                scenes[name](site, page)
            print(f"{name}.md: as it says", flush=True)


main()
