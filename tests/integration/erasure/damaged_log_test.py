"""Tests that damage in a log does not hide an erasure unnoticed.   usage: damaged_log_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: coverage

import contextlib
import os
import pathlib
import shutil
import sys
import threading

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from markers import await_complete, block_of, erase
from nodes import dabbawal, tool
from processes import await_
from replays import diverge
from scenes import play, says

SECRET = "passport-Vj4Hn8Bd2Ys"
UNCHECKED = "cannot check for erasures"


@contextlib.contextmanager
def flipped(path, offset):
    def flip():
        with path.open("r+b") as file:
            file.seek(offset)
            byte = file.read(1)[0]
            file.seek(offset)
            file.write(bytes([byte ^ 0xff]))
    flip()
    yield
    flip()


def position_in_lock(directory):
    return int.from_bytes(pathlib.Path(directory, "LOCK").read_bytes()[72:80], "little")


def assert_hidden(*words, unchecked):
    done = tool(*words)
    assert done.returncode and SECRET not in done.stdout and (UNCHECKED in done.stderr) == unchecked, done
    assert ("may hold erased data" in done.stderr) == unchecked, done
    return done.stdout


def a_delayed_follower_has_the_erasure_only_in_its_log(primary, delayed):
    primary.start("--node-id", 1)
    delayed.start("--node-id", 2, "--primary", primary.listen, "--apply-delay", "1ms")
    erase(primary, "enables the feature")
    primary.set("other", "stays")
    delayed.await_lsn("applied_lsn", primary.set("customer", SECRET))
    dabbawal("hold", delayed.resp)
    primary.set("before", "the damage")
    lsn = primary.set("damaged", 1)
    erase(primary, "customer")
    delayed.await_lsn("commit_lsn", primary.set("last", 1))
    with flipped(*(place := block_of(delayed.dir, lsn))):
        says(dabbawal("export", delayed.resp, code=1), UNCHECKED)
        says(dabbawal("feed", delayed.resp, "--no-follow", "--snapshot", code=1), UNCHECKED)
        delayed.stop()
        says(assert_hidden("export", delayed.dir, unchecked=True), "stays")
        says(assert_hidden("wal", "dump", delayed.dir, unchecked=True), "the damage")
        says(dabbawal("restore", delayed.dir, "--keys", "", "--into", primary.resp, code=1), UNCHECKED)
    assert SECRET not in dabbawal("export", delayed.dir)
    with flipped(place[0], 20):  # the segment's header
        assert SECRET not in dabbawal("wal", "dump", delayed.dir, code=None)


def the_store_has_the_erasure(old, new):
    old.start("--node-id", 1)
    new.start("--node-id", 2, "--primary", old.listen)
    new.await_lsn("applied_lsn", old.set("first", 1))
    new.stop()
    old.set("customer", SECRET)
    old.stop()
    new.start()
    dabbawal("promote", new.resp, "--force", "--timeout", "30s")
    old.start("--node-id", 1, "--primary", new.listen, "--auto-rejoin", "--apply-delay", "1ms")
    new.await_followers(1, counting=False)
    diverged = next(pathlib.Path(old.dir).glob("diverged/*.blocks"))
    shutil.copy(diverged, "copy.blocks")
    says(dabbawal("diverged", "show", "copy.blocks"), SECRET, UNCHECKED)
    old.await_lsn("applied_lsn", new.set("customer", SECRET))
    dabbawal("hold", old.resp)
    new.set("before", "the damage")
    lsn = new.set("damaged", 1)
    erase(new, "customer")
    old.await_lsn("commit_lsn", new.set("last", 1))
    old.stop()
    assert SECRET not in dabbawal("diverged", "show", diverged)
    with flipped(*block_of(old.dir, lsn)):
        assert_hidden("diverged", "show", diverged, unchecked=True)

    # With the store of a node that has applied the erasure, the same damage hides nothing.
    new.stop()
    store = next(pathlib.Path(old.dir).glob("store-*"))
    shutil.rmtree(store)
    shutil.copytree(next(pathlib.Path(new.dir).glob("store-*")), store)
    path, offset = block_of(old.dir, lsn)
    with flipped(path, offset):
        assert SECRET not in dabbawal("diverged", "show", diverged)
        says(assert_hidden("wal", "dump", old.dir, unchecked=False), "the damage")
    with path.open("r+b") as file:
        file.truncate(offset)
    for directory in (old.dir, path.parent):
        assert SECRET not in dabbawal("wal", "dump", directory, code=None)


def the_lock_file_shows_that_the_end_of_a_log_is_missing(primary, follower):
    """An older store and log with a newer LOCK are what is left if a log is cut before the store is flushed."""
    primary.start("--node-id", 1)
    follower.start("--node-id", 2, "--primary", primary.listen)
    follower.await_lsn("applied_lsn", primary.set("customer", SECRET))
    shutil.copytree(follower.stop().dir, "copy")
    says(dabbawal("export", "./copy"), SECRET)
    follower.start()
    erase(primary, "customer")
    last = primary.set("last", 1)
    await_("the follower's position", lambda: position_in_lock(follower.dir) >= last)
    shutil.copy(f"{follower.stop().dir}/LOCK", "copy")
    for words in (("export", "./copy"), ("wal", "dump", "copy")):
        done = tool(*words)
        assert done.returncode
        says(done.stderr, UNCHECKED, "it had reached LSN", "may hold erased data")


def a_follower_whose_log_was_cut_gets_the_erasure_again(primary, delayed):
    primary.start("--node-id", 1)
    delayed.start("--node-id", 2, "--primary", primary.listen, "--apply-delay", "1ms")
    erase(primary, "enables the feature")
    await_complete(primary)
    delayed.await_lsn("applied_lsn", primary.set("customer", SECRET))
    dabbawal("hold", delayed.resp)
    lsn = primary.set("cut", 1)
    erase(primary, "customer")
    delayed.await_lsn("commit_lsn", last := primary.set("last", 1))
    path, offset = block_of(delayed.dir, lsn)
    with path.open("r+b") as file:
        file.truncate(offset)
        says(dabbawal("export", delayed.resp, code=1), UNCHECKED)
        delayed.kill()
        file.truncate(offset)  # the node may have appended more
    says(dabbawal("export", delayed.dir), SECRET)  # like a copy from before the erasure
    delayed.start().await_lsn("commit_lsn", last)
    assert SECRET not in dabbawal("export", delayed.resp)


def name_missing_manifests(current):
    """The next readers of CURRENT get a MANIFEST that is gone, as if the node had just replaced its store."""
    def serve():
        for number in range(10, 30):  # RocksDB reads the file several times in one open
            with current.open("w") as reader:
                os.mkfifo("next") if number < 29 else shutil.copy("real", "next")
                os.rename("next", current)
                reader.write(f"MANIFEST-9000{number}\n")

    current.rename("real")
    os.mkfifo(current)
    threading.Thread(target=serve, daemon=True).start()


def a_store_that_is_being_replaced_is_no_damage(old, new):
    """After a rejoin, the log begins where the store ends."""
    file = diverge(old, new, lambda node: node.set("lost", "shown"))
    old.stop()
    name_missing_manifests(next(pathlib.Path(old.dir).glob("store-*/CURRENT")))
    says(dabbawal("diverged", "show", file), "shown")


play(a_store_that_is_being_replaced_is_no_damage, a_delayed_follower_has_the_erasure_only_in_its_log, the_store_has_the_erasure,
     the_lock_file_shows_that_the_end_of_a_log_is_missing, a_follower_whose_log_was_cut_gets_the_erasure_again)
