"""Runs the commands of the pages in docs/operations/backup/ against real daemons.

copying_test.py and s3_archive_test.py run those of copying.md and s3.md. Commands of the AWS CLI are not run.
"""

import contextlib
import os
import pathlib
import re
import shlex
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node, dabbawal, faked_clock, run
from processes import await_
from scenes import SOURCE, play, says

TIME = "2026-12-19T14:05:00+05:30"


def url():
    return f"file://{os.getcwd()}/archive"


@contextlib.contextmanager
def page(name):
    """Yields a function that returns the next block, with real values in place of its examples. All blocks must be taken."""
    blocks = re.findall(r"```sh\n(?!aws )(.*?)```", pathlib.Path(f"{SOURCE}/docs/operations/backup/{name}").read_text(), re.S)

    def take(examples):
        assert all(example in blocks[0] for example in examples), blocks[0]
        examples = {"file:///mnt/archive": url(), **examples}
        return re.sub("|".join(map(re.escape, examples)), lambda found: str(examples[found[0]]), blocks.pop(0))

    yield take
    assert not blocks, f"{name}: nothing runs {blocks[0]}"


def paste(block, **env):
    return run("bash", "-e", "-o", "pipefail", "-c", f"less() {{ cat; }}\n{block}", env={"TMPDIR": os.getcwd(), **env})


def start(node, line, *flags):
    node.process = node.processes.run(node.name, *shlex.split(line), *flags)
    node.await_ready()


def await_restorable(lsn):
    """Returns the time of that commit, which must be the last one."""
    return await_(f"LSN {lsn} in the archive", lambda: re.search(rf"newest: LSN {lsn} \S+ (\S+)", dabbawal("backups", url(), code=None)))[1]


def archive_and_restore(n1, n2, processes):
    with page("archive.md") as take:
        for node, line in zip((n1, n2), take({"7400": n1.listen}).splitlines(), strict=True):
            start(node, line, "--resp", node.resp, "--archive-interval", "200ms")
    before = await_restorable(n1.set("account:1", "100", "EX", 10000))
    await_("the first base backup", lambda: "base of LSN" in dabbawal("backups", url()))
    mistake = n1.set("account:1", "wrong")
    await_restorable(mistake)
    n2.await_lsn("applied_lsn", mistake)

    with page("archive-verify.md") as take:
        says(paste(take({})), "\nsound")
    with page("restoring-keys.md") as take:
        says(paste(take({TIME: before, "6400": n1.resp})), "overwrite")
    assert n1.call("GET", "account:1") == "100"

    with page("backups.md") as take:
        await_restorable(n1.set("account:1", "wrong"))
        says(paste(take({TIME: before, "6401": n2.resp})), "key expiry is frozen", "drill passed")
        old = re.search(r"^cluster (\w{32})", dabbawal("backups", url()), re.M)[1]
        n2.stop()
        n1.stop()
        restored = Node(processes, "restored").start()
        assert restored.call("GET", "account:1") == "100"
        frozen = restored.call("PTTL", "account:1")
        paste(take({"6400": restored.resp}))
        await_("expiry to resume", lambda: restored.call("PTTL", "account:1") < frozen)

        restored.set("account:2", "5")
        lsn = re.search(r"base of LSN (\d+)", dabbawal("backup", url(), "--from", restored.resp))[1]
        paste(take({"ID": old}), **faked_clock(FAKETIME="+8d"))
        assert old not in dabbawal("backups", url())

        next(pathlib.Path("archive").glob("*/pieces/*/*")).unlink()
        dabbawal("archive", "verify", url(), code=4)
        restored.set("account:2", "6")
        paste(take({"6401": restored.resp, "5120": lsn}))
        dabbawal("archive", "verify", url())


def delayed_follower(n1, _, n3):
    n1.start()
    with page("delayed-follower.md") as take:
        start(n3, take({"7400": n1.listen, "6402": n3.resp}))
        n1.await_followers(1, counting=False)
        good, mistake = n1.set("account:1", "100"), n1.set("account:1", "wrong")
        n3.await_lsn("commit_lsn", mistake)
        paste(take({"64000": good, "64113": mistake, "6402": n3.resp, "6400": n1.resp}))
    assert n1.call("GET", "account:1") == "100"


play(archive_and_restore, delayed_follower)
