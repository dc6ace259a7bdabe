"""Tests archiving, catching up from the archive, backup, verify and restore against a real S3 server over TLS.

usage: s3_archive_test.py SOURCE_DIR BUILD_DIR
"""

import os
import pathlib
import re
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, dabbawal  # noqa: E402
from processes import HOST, await_  # noqa: E402
from scenes import SOURCE, play  # noqa: E402

URL = "s3://archive/pay"


def start_store(processes):
    """Leaves this process no AWS setting and no proxy; all that nodes need is in the files of its own HOME."""
    home = processes.dir
    for name in [n for n in os.environ if n.startswith("AWS_") or "_proxy" in n.lower()]:
        del os.environ[name]
    dabbawal("certs", "init", "--dir", f"{home}/certs")
    dabbawal("certs", "node", "store", HOST, "--dir", f"{home}/certs")
    os.makedirs(f"{home}/swift")
    command = ["/usr/bin/python3", "-I", f"{SOURCE}/tests/support/swift_s3.py", f"{home}/swift", f"{home}/certs/node-store"]
    with open(f"{home}/swift.log", "w") as log:
        swift = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
    processes.running.append(swift)
    endpoint = f"https://{HOST}:{int(swift.stdout.readline())}"
    os.makedirs(f"{home}/.aws")
    with open(f"{home}/.aws/credentials", "w") as f:
        f.write("[default]\naws_access_key_id = test:tester\naws_secret_access_key = testing\n")
    with open(f"{home}/.aws/config", "w") as f:
        f.write(f"[default]\nregion = ap-south-1\nca_bundle = {home}/certs/ca.crt\n")
    os.environ.update(HOME=home, AWS_ENDPOINT_URL=endpoint)


def write(node, keys):
    """Returns the last LSN."""
    node.pipeline(*(f"SET k{k} {os.urandom(300).hex()}" for k in keys))
    return node.status()["commit_lsn"]


def run_documented_commands(processes):
    """The page's example must archive with only the credentials that it exports."""
    (block,) = re.findall(r"```sh\n(.*?)```", pathlib.Path(f"{SOURCE}/docs/operations/backup/s3.md").read_text(), re.S)
    node = Node(processes, "documented")
    for example, real in {"KEY_ID=...": "KEY_ID=test:tester", "ACCESS_KEY=...": "ACCESS_KEY=testing", "7400": node.peer,
                          "https://s3.bank.example:9000": os.environ["AWS_ENDPOINT_URL"], "s3://pay/archive": "s3://archive/documented",
                          "dabbawal-primary --data n1": f"exec dabbawal-primary --data {node.dir} --resp {node.resp}"}.items():
        assert example in block, example
        block = block.replace(example, real)
    node.process = processes.run(node.name, "bash", "-ec", block, env={"AWS_SHARED_CREDENTIALS_FILE": "/dev/null"})
    node.await_ready().await_archived(node.set("k", "v"))


def main(processes):
    start_store(processes)
    archive = ("--archive", URL, "--archive-interval", "300ms", "--segment-bytes", "64KiB", "--memtable", "64KiB", "--retain", "1ms")
    primary = Node(processes, "n1").start(*archive)
    follower = Node(processes, "n2", primary).start(*archive)
    left_at = write(primary, range(100))
    await_("the follower", lambda: follower.status()["applied_lsn"] == left_at)
    follower.kill()

    def trimmed():
        lsn = write(primary, range(50, 450))
        primary.await_archived(lsn)
        return primary.status()["oldest_lsn"] > left_at + 1 and lsn

    then_lsn, then = await_("the log trimmed", trimmed), primary.checksum()
    follower.start()
    await_("the follower", lambda: follower.status()["applied_lsn"] == then_lsn)
    follower.await_log("from the archive")
    said = follower.log()
    assert "bootstrap finished" not in said and follower.checksum() == then, said

    dabbawal("backup", URL, "--from", follower.resp, "--max-replay", "0")
    last = write(primary, range(400, 500))
    now = primary.checksum()
    await_("the archive", lambda: max(n.status()["archive"]["archived_lsn"] for n in (primary, follower)) >= last)
    primary.kill()
    follower.kill()

    verified = dabbawal("archive", "verify", URL, "--all-bytes")
    assert f"to LSN {last} " in verified and "\nsound" in verified, verified
    for name, flags, checksum in ("newest", (), now), ("earlier", ("--to-lsn", then_lsn), then):
        dabbawal("restore", URL, f"{processes.dir}/{name}", *flags)
        assert Node(processes, name).start().checksum() == checksum, name

    dabbawal("certs", "init", "--dir", f"{processes.dir}/strange")
    refused = dabbawal("archive", "verify", URL, code=1, env={"AWS_CA_BUNDLE": f"{processes.dir}/strange/ca.crt"})
    assert "certificate" in refused and "tried" not in refused, refused
    run_documented_commands(processes)


play(main)
