"""Two builds, with different RocksDB versions, follow, restore and open each other's data.

usage: exchange_test.py SOURCE_DIR BUILD_DIR OTHER_BUILD_DIR
"""
# test: off

import glob
import sys

SOURCE, ONE, OTHER = sys.argv[1:4]
sys.path.insert(0, f"{SOURCE}/tests/support")
from nodes import Node, attempt, run  # noqa: E402
from processes import Processes, await_  # noqa: E402


def cli(build, *words, stdin=""):
    return run(f"{build}/dabbawal", *words, stdin=stdin, timeout=300)


def exchange(writer, reader):
    with Processes("exchange") as processes:
        primary = Node(processes, "primary", programs=writer).start("--memtable=256K", "--segment-bytes=64K", "--retain-bytes=64K")
        for part in range(8):  # enough flushes for compactions, which compress
            cli(writer, "load", primary.resp, "-", "--format=tsv", stdin="".join(f"key{i}:{part}\t{i * 7919:0200}\n" for i in range(5000)))
        await_("the start of the log to be deleted", lambda: primary.status()["oldest_lsn"] > 1)
        expected = primary.checksum()  # it covers all records, so every table file is read

        follower = Node(processes, "follower", programs=reader).start(f"--primary={primary.listen}")
        await_("a checkpoint to be installed", lambda: glob.glob(f"{processes.dir}/follower/store-000002/*.sst"))
        await_("the follower to have the same data", lambda: attempt(follower.checksum) == expected)

        archive = f"file://{processes.dir}/archive"
        cli(writer, "backup", archive, "--from", primary.resp)
        cli(reader, "restore", archive, f"{processes.dir}/restored")
        assert Node(processes, "restored", programs=reader).start().checksum() == expected

        follower.stop()
        primary.stop()
        for build in (reader, writer):  # there and back
            reopened = Node(processes, "primary", programs=build).start()
            assert reopened.checksum() == expected
            reopened.stop()
    print(f"ok: followed, restored and opened\n  written by {cli(writer, '--version')}  read by    {cli(reader, '--version')}", end="")


exchange(ONE, OTHER)
exchange(OTHER, ONE)
