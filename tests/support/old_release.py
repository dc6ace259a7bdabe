"""Builds the daemons of an earlier release from the project's history."""

import os
import shutil
import subprocess


def extract_release(source, commit, folder, *paths):
    """Returns the directory of the release's files, or None if this copy of the source does not have the commit."""
    old = f"{folder}/source-{commit}"
    if subprocess.run(["git", "-C", source, "cat-file", "-e", f"{commit}^{{commit}}"], capture_output=True).returncode:
        return None
    os.mkdir(old)
    archive = subprocess.run(["git", "-C", source, "archive", commit, *paths], capture_output=True, check=True).stdout
    subprocess.run(["tar", "-x", "-C", old], input=archive, check=True)
    return old


def build_release(source, commit, folder):
    """Returns the directory of the programs, or None as extract_release does."""
    old = extract_release(source, commit, folder)
    if not old:
        return None
    compiler = ["-DCMAKE_C_COMPILER_LAUNCHER=ccache"] if shutil.which("ccache") else []
    env = {**os.environ, "CCACHE_BASEDIR": old, "CCACHE_NOHASHDIR": "1"}
    for command in (["cmake", "-S", old, "-B", f"{old}/b", "-G", "Ninja", "-DDW_TESTS=OFF", "-DCMAKE_BUILD_TYPE=Debug",
                     "-DCMAKE_C_FLAGS_DEBUG=-O0", *compiler],
                    ["ninja", "-C", f"{old}/b", "dabbawal-primary", "dabbawal-follower"]):
        done = subprocess.run(command, capture_output=True, text=True, env=env)
        assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-2000:]
    return f"{old}/b"
