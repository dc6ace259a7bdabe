"""No command that runs as root leaves files that the node's user cannot use. usage: root_test.py SOURCE_DIR BUILD_DIR [TEST...]"""

import os
import pathlib
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, dabbawal, run
from processes import HOST
from scenes import play, skip

USER = 4711


def give_away(*directories):
    run("chown", "-R", f"{USER}:{USER}", *directories)


def tree(directory):
    """Each path with its owner, group and inode."""
    paths = [pathlib.Path(directory), *pathlib.Path(directory).rglob("*")]
    return {p: (p.lstat().st_uid, p.lstat().st_gid, p.lstat().st_ino) for p in paths}


def root_is_refused_in_the_directories_of_another_user(processes):
    os.mkdir("home")
    archive = f"file://{os.getcwd()}/home/archive"
    stopped = Node(processes, "home/stopped").start()
    stopped.stop()
    node = Node(processes, "p").start()
    assert node.ask("SET", "k", "v") == "OK"
    backup = ["--from", node.resp, "--max-replay", 0]
    dabbawal("backup", archive, *backup)
    os.mkdir("home/empty")
    give_away("home")
    before = tree("home")
    for command in (["dabbawal", "backup", archive, *backup], ["dabbawal", "backup", f"{archive}2", *backup],
                    ["dabbawal", "backups", archive, "--keep", "1d"], ["dabbawal", "restore", archive, "home/new"],
                    ["dabbawal", "restore", archive, "home/empty"], stopped.command(),
                    ["dabbawal", "wal", "repair", stopped.name, "--from", node.listen]):
        assert f"sudo -u '#{USER}'" in run(*command, code=2), command
    assert f"sudo -u '#{USER}'" in dabbawal("new-identity", stopped.name, code=1)

    # These write elsewhere, or nothing.
    for command in (["backups", archive, "--keep", "1d", "--dry-run"], ["archive", "verify", archive],
                    ["restore", archive, "home/new", "--dry-run"], ["restore", archive, "restored"],
                    ["checksum", f"./{stopped.name}"], ["wal", "verify", stopped.name], ["wal", "dump", stopped.name, "--who"]):
        dabbawal(*command)
    assert tree("home") == before

    for audit_log in pathlib.Path(stopped.name).glob("audit*"):
        audit_log.unlink()
    dabbawal("archive", "drill", archive, "--temp", ".", "--data", stopped.name, code=None)
    assert list(pathlib.Path(stopped.name).glob("audit*"))
    assert {uid for uid, _, _ in tree("home").values()} == {USER}

    # A node that root has always run keeps working in a directory of another user, such as a container's volume.
    os.chown("restored", USER, USER)
    Node(processes, "restored").start().stop()
    os.chown("restored/NODE", USER, USER)  # another user created the node, and root has run it since
    Node(processes, "restored").start().stop()


def certificates_keep_their_owner():
    def owners(directory):
        return {(uid, gid) for uid, gid, _ in tree(directory).values()}

    dabbawal("certs", "init")
    for name in "a", "b":
        dabbawal("certs", "node", name, HOST)
    give_away("certs/node-a")
    os.chown("certs/node-b/tls.key", 0, USER)
    os.chmod("certs/node-b/tls.key", 0o640)
    for name in "a", "b":
        dabbawal("certs", "node", name, HOST, "--renew")
    dabbawal("certs", "revoke", "node", "b")
    assert owners("certs/node-a") == {(USER, USER)} and owners("certs/issued") == {(0, 0)}
    key = os.stat("certs/node-b/tls.key")
    assert (key.st_uid, key.st_gid, key.st_mode & 0o777) == (0, USER, 0o640)
    assert os.stat("certs/node-a/tls.key").st_mode & 0o777 == 0o600

    give_away("certs")
    dabbawal("certs", "client", "alice")
    assert owners("certs") == {(USER, USER)}


if os.geteuid() != 0:
    skip("only root can write as another user")
else:
    play(root_is_refused_in_the_directories_of_another_user, certificates_keep_their_owner)
