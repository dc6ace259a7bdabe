"""Two builds, with different RocksDB versions, follow, restore and open each other's data.

usage: exchange_test.py SOURCE_DIR BUILD_DIR OTHER_BUILD_DIR
"""
# test: off

import glob
import subprocess
import sys

SOURCE, ONE, OTHER = sys.argv[1:4]
sys.path.insert(0, f"{SOURCE}/tests/support")
from processes import Processes, await_, free_ports, http_ok  # noqa: E402


def cli(build, *words, stdin=None):
    done = subprocess.run([f"{build}/dabbawal", *map(str, words)], input=stdin, capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


class Node:
    def __init__(self, run, build, name, role, *flags):
        self.build = build
        self.listen, self.resp, http = free_ports(3)
        self.process = run.run(name, f"{build}/dabbawal-{role}", f"--data={run.dir}/{name}", f"--listen={self.listen}",
                               f"--resp={self.resp}", f"--http={http}", *flags)
        await_(f"{name} to start", lambda: self.process.poll() is not None or http_ok(http, "/healthz"))
        assert self.process.poll() is None, f"{build} cannot open {name}"

    def checksum(self):
        """Over all records, so every table file is read."""
        return cli(self.build, "checksum", self.resp).split()[-1]

    def stop(self):
        self.process.terminate()
        assert self.process.wait() == 0


def exchange(writer, reader):
    with Processes("exchange") as run:
        primary = Node(run, writer, "primary", "primary", "--memtable=256K", "--segment-bytes=64K", "--retain-bytes=64K")
        for part in range(8):  # enough flushes for compactions, which compress
            cli(writer, "load", primary.resp, "-", "--format=tsv", stdin="".join(f"key{i}:{part}\t{i * 7919:0200}\n" for i in range(5000)))
        await_("the start of the log to be deleted", lambda: '"oldest_lsn":1,' not in "".join(cli(writer, "status", primary.resp, "--json").split()))
        expected = primary.checksum()

        follower = Node(run, reader, "follower", "follower", f"--primary={primary.listen}")
        await_("a checkpoint to be installed", lambda: glob.glob(f"{run.dir}/follower/store-000002/*.sst"))
        await_("the follower to have the same data", lambda: follower.checksum() == expected)

        archive = f"file://{run.dir}/archive"
        cli(writer, "backup", archive, "--from", primary.resp)
        cli(reader, "restore", archive, f"{run.dir}/restored")
        assert Node(run, reader, "restored", "primary").checksum() == expected

        follower.stop()
        primary.stop()
        for build in (reader, writer):  # there and back
            reopened = Node(run, build, "primary", "primary")
            assert reopened.checksum() == expected
            reopened.stop()
    print(f"ok: followed, restored and opened\n  written by {cli(writer, '--version')}  read by    {cli(reader, '--version')}", end="")


exchange(ONE, OTHER)
exchange(OTHER, ONE)
