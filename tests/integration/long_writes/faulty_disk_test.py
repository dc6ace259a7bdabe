"""Tests long writes while the disk is slow or hangs.   usage: faulty_disk_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""

import pathlib
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from processes import await_
from scenes import BUILD, play


def with_faulty_disk(node):
    """Returns the files that switch on hanging syncs, slow reads and hanging reads."""
    switches = {name: pathlib.Path(name).absolute() for name in ("DW_HANG", "DW_SLOW_READS", "DW_HANG_READS")}
    node.env = {"LD_PRELOAD": f"{BUILD}/tests/libdwhang.so", **{name: str(path) for name, path in switches.items()}}
    return switches.values()


def a_write_after_a_large_commit_sees_its_elements(node):
    """The log leader tracks only the key of the large commit, which the frozen disk keeps from being applied."""
    hang, _, _ = with_faulty_disk(node)
    node.start("--ack-timeout", "60s").pipeline(("SADD", "s", *range(4, 20000)), "SADD s 0 1 2 3")  # the leader tracks these four
    with node.connect() as client:
        hang.touch()
        client.send(("SREM", "s", *range(10000)), "SADD s 1", "SISMEMBER s 2", "SREM s 3")
        await_("the sync", hang.read_text)
        hang.unlink()
        assert [client.reply() for _ in range(4)] == [10000, 1, 0, 0]


def a_slow_disk_is_read_by_workers(node):
    _, slow, hang = with_faulty_disk(node)
    node.start("--ack-timeout", "60s").redis.hset("large", mapping={f"field {i}": f"{i:04}" * 2500 for i in range(500)})
    node.restart()
    slow.touch()
    node.pipeline("INCR other", *(("HGET", "large", f"field {i}") for i in range(100, 500, 10)))
    with node.connect() as client:
        hang.touch()
        client.send(("HDEL", "large", "field 55"))
        await_("the read", hang.read_text)
        assert node.call("INCR", "other") == 2 and node.redis.info("stats")["dw_long_writes_running"] == 1
        hang.unlink()
        assert client.reply() == 1


play(a_write_after_a_large_commit_sees_its_elements, a_slow_disk_is_read_by_workers)
