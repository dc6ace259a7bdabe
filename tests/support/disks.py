"""Small disks that a test can fill."""

import contextlib
import os
import pathlib
import shutil
import sys

from nodes import run
from scenes import skip

OWN_MOUNTS = "DW_TEST_OWN_MOUNTS"


def use_own_mounts():
    """Runs the script again in a mount namespace of its own, if this user may create one."""
    if OWN_MOUNTS not in os.environ and os.system("unshare --mount true") == 0:
        os.environ[OWN_MOUNTS] = "1"
        os.execvp("unshare", ["unshare", "--mount", sys.executable, "-B", *sys.argv])


def can_mount():
    if OWN_MOUNTS not in os.environ:
        skip("this user cannot mount a small disk")
    return OWN_MOUNTS in os.environ


@contextlib.contextmanager
def small_disk(path):
    os.makedirs(path, exist_ok=True)
    run("mount", "-t", "tmpfs", "-o", "size=128m,mode=700", "tmpfs", path)
    try:
        yield
    finally:
        run("umount", "--lazy", path)


def fill(path, leave=0):
    """Returns the file that takes the space."""
    filler = pathlib.Path(path, "filler")
    with contextlib.suppress(OSError), filler.open("ab") as file:  # a running node may take some of the space first
        file.write(bytes(shutil.disk_usage(path).free - leave))
    return filler
