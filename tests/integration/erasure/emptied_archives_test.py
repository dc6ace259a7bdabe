"""Tests that a copy does not trust an archive that has lost objects.   usage: emptied_archives_test.py SOURCE_DIR BUILD_DIR [SCENE...]"""
# test: asan

import contextlib
import pathlib
import shutil
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
import clock
from markers import archive_flags, await_record, erase
from nodes import dabbawal
from processes import await_
from rollbacks import SECRET, UNREAD, archive_away, await_erased, await_served, copy_all, erased_since_the_copy, hide_the_copy, promote, roll_back
from s3_mock import Bucket, start_bucket
from scenes import play, says

IN_S3 = "--archive", "s3://bucket/emptied", "--archive-interval", "50ms"


def empty_the_bucket(node):
    """Returns the objects. The node is stopped, and has a declared copy from before an erasure."""
    node.start(*IN_S3).await_archived(node.set("customer", SECRET))
    copy_all([node])
    erase(node.start(), "customer")
    roll_back([node])
    lost, Bucket.objects = Bucket.objects, {}
    return lost


def put_back(objects, node):
    def is_acknowledged():  # a node may still report the log that it had missed
        for name in [name for name in list(Bucket.objects) if name.endswith(".loss")]:
            del Bucket.objects[name]
        return node.ask("GET", "customer") is None
    Bucket.objects.update(objects)
    await_("the keys", is_acknowledged)


def start_another_cluster(node):
    node.start(*IN_S3).await_archived(node.set("other", "stays"))
    node.stop()


def an_emptied_bucket_does_not_count_as_read(primary, follower):
    start_bucket()
    lost = empty_the_bucket(primary)
    says(primary.start().ask("GET", "customer"), *UNREAD)
    follower.start("--primary", primary.listen, *IN_S3).await_finding("keys-suspended")
    primary.await_finding("archive-loss")
    await_("the new marker", lambda: "emptied/dabbawal-archive" in Bucket.objects)
    says(primary.restart().ask("GET", "customer"), *UNREAD)
    record = next(name for name in list(Bucket.objects) if name.endswith(".loss"))
    primary.await_log("the archive has lost objects", record.removeprefix("emptied/"))
    put_back(lost, primary)
    await_erased(follower)


def another_cluster_in_an_emptied_bucket_does_not_hide_the_loss(node, other):
    start_bucket()
    start_another_cluster(other)
    lost = empty_the_bucket(node)
    other.start()
    await_("the new marker", lambda: "emptied/dabbawal-archive" in Bucket.objects)
    says(node.start().ask("GET", "customer"), *UNREAD)
    put_back(lost, node)


def a_new_follower_does_not_replace_the_archive_that_its_primary_awaits(primary, follower):
    """The directory looks like a disk that is not mounted."""
    erased_since_the_copy(primary)
    with archive_away():
        follower.start("--primary", primary.start().listen, *archive_flags(primary)).await_lsn("applied_lsn", 2)
        primary.kill()
        promote(follower)
        says(follower.ask("GET", "customer"), *UNREAD)
        says(follower.restart().ask("GET", "customer"), *UNREAD)
        assert not any(pathlib.Path("archive").iterdir())
    await_erased(follower)


@contextlib.contextmanager
def late_record(node):
    """The node must apply the erasure when its record returns."""
    record = await_record(erased_since_the_copy(node))
    aside = record.rename("record")
    yield
    await_served(node)
    aside.rename(record)
    await_("the erasure", lambda: clock.skip(10) or node.ask("GET", "customer") is None)


@clock.controlled()
def a_copy_applies_a_record_that_returns_after_the_rest_of_its_archive(node):
    with late_record(node), archive_away():
        says(node.start().ask("GET", "customer"), *UNREAD)


@clock.controlled()
def a_copy_applies_a_late_record_after_an_ordinary_restart(node):
    with late_record(node):
        node.start().restart()


def a_new_cluster_in_an_emptied_bucket_does_not_hide_the_loss(node, other):
    start_bucket()
    lost = empty_the_bucket(node)
    start_another_cluster(other)
    says(node.start().ask("GET", "customer"), *UNREAD)
    node.await_archived()
    says(node.restart().ask("GET", "customer"), *UNREAD)
    put_back(lost, node)


def a_snapshot_that_has_refilled_the_archive_waits_once_it_is_declared(node, other):
    start_bucket()
    lost = empty_the_bucket(node)
    hide_the_copy(node)
    start_another_cluster(other)
    node.start().await_archived()
    node.await_finding("archive-loss")
    dabbawal("declare-copy", node.address)
    says(node.ask("GET", "customer"), *UNREAD)
    put_back(lost, node)


def a_copy_that_has_never_archived_reports_no_loss(node):
    node.start(*archive_flags(node))
    await_("the first contact", pathlib.Path(node.dir, "ARCHIVE").exists)
    node.restart("--name", "without-archive").set("customer", SECRET)
    dabbawal("declare-copy", node.stop().dir)
    node.start(*archive_flags(node)).await_archived()
    await_("the key", lambda: node.ask("GET", "customer") == SECRET)
    assert not list(pathlib.Path("archive").glob("*.loss"))


def a_base_backup_does_not_hide_that_the_log_is_gone(node):
    """An archive that is being copied back can look like this when the node starts."""
    erased_since_the_copy(node)
    cluster = next(pathlib.Path("archive").glob("*/log")).parent
    for name in ("log", "index", "erasures"):
        shutil.rmtree(cluster / name, ignore_errors=True)
    (cluster / "pieces").mkdir(exist_ok=True)
    (cluster / "pieces" / "chunk").write_text("part of a base backup")
    says(node.start().ask("GET", "customer"), *UNREAD)


def copy_back(node, has_directory, restarts=False):
    """The records of erasures arrive last, and all else at once."""
    erased_since_the_copy(node)
    archive, backup = pathlib.Path("archive"), pathlib.Path("archive").rename("backup")
    if has_directory:
        archive.mkdir()
    says(node.start().ask("GET", "customer"), *UNREAD)
    pause, resume = (node.kill, node.start) if restarts else (node.freeze, node.thaw)
    pause()
    shutil.copytree(backup, archive, dirs_exist_ok=True, ignore=shutil.ignore_patterns("erasures"))
    resume()
    await_("the search", lambda: "the archive has lost objects" in node.log() or node.ask("GET", "customer") == SECRET)
    says(node.ask("GET", "customer"), *UNREAD)
    says(node.restart().ask("GET", "customer"), *UNREAD)
    records = next(backup.glob("*/erasures"))
    shutil.copytree(records, archive / records.relative_to(backup), dirs_exist_ok=True)
    next(archive.glob("*.loss")).unlink()
    await_erased(node)


def a_copy_waits_while_its_archive_is_copied_back(node):
    copy_back(node, has_directory=True)


def a_copy_waits_while_its_archive_is_copied_to_a_new_directory(node):
    copy_back(node, has_directory=False)


def a_copy_that_restarts_while_its_archive_is_copied_back_waits(node):
    copy_back(node, has_directory=True, restarts=True)


def a_copy_that_restarts_while_its_archive_is_mounted_serves(node):
    erased_since_the_copy(node)
    with archive_away():
        says(node.start().ask("GET", "customer"), *UNREAD)
        assert pathlib.Path(node.kill().dir, "NOMARKER").exists()
    await_erased(node.start())
    assert not pathlib.Path(node.stop().dir, "NOMARKER").exists()


@clock.controlled()
def an_archive_that_is_copied_back_after_the_recovery_causes_no_loss(node):
    erased_since_the_copy(node)
    await_erased(node.start())
    node.await_archived()
    backup = pathlib.Path("archive").rename("backup")
    pathlib.Path("archive").mkdir()
    await_("the outage", lambda: clock.skip(10) or "archive-maintenance" in node.problems())
    node.freeze()
    shutil.copytree(backup, "archive", dirs_exist_ok=True)
    node.thaw()
    await_("its end", lambda: clock.skip(10) or "archive-maintenance" not in node.problems())
    dabbawal("declare-copy", node.address)
    await_("the search", lambda: node.ask("GET", "other") == "stays" or "the archive has lost objects" in node.log())
    assert not list(pathlib.Path("archive").glob("*.loss"))


play(a_copy_that_restarts_while_its_archive_is_copied_back_waits, a_copy_that_restarts_while_its_archive_is_mounted_serves,
     a_copy_applies_a_late_record_after_an_ordinary_restart, an_archive_that_is_copied_back_after_the_recovery_causes_no_loss,
     an_emptied_bucket_does_not_count_as_read, another_cluster_in_an_emptied_bucket_does_not_hide_the_loss,
     a_new_follower_does_not_replace_the_archive_that_its_primary_awaits, a_copy_applies_a_record_that_returns_after_the_rest_of_its_archive,
     a_new_cluster_in_an_emptied_bucket_does_not_hide_the_loss, a_snapshot_that_has_refilled_the_archive_waits_once_it_is_declared,
     a_copy_that_has_never_archived_reports_no_loss, a_copy_waits_while_its_archive_is_copied_back,
     a_copy_waits_while_its_archive_is_copied_to_a_new_directory, a_base_backup_does_not_hide_that_the_log_is_gone)
