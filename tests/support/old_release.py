"""Builds the daemons of an earlier release from the project's history."""

import os
import shutil
import subprocess

from cache import cache_directory

DAEMONS = ("dabbawal-primary", "dabbawal-follower")


def extract_release(source, commit, folder, *paths):
    """Returns the directory of the release's files, or None if this copy of the source does not have the commit."""
    old = f"{folder}/source-{commit}"
    if subprocess.run(["git", "-C", source, "cat-file", "-e", f"{commit}^{{commit}}"], capture_output=True).returncode:
        return None
    os.mkdir(old)
    archive = subprocess.run(["git", "-C", source, "archive", commit, *paths], capture_output=True, check=True).stdout
    subprocess.run(["tar", "-x", "-C", old], input=archive, check=True)
    return old


def compile_release(source, commit, folder):
    old = extract_release(source, commit, folder)
    if not old:
        return None
    compiler = ["-DCMAKE_C_COMPILER_LAUNCHER=ccache"] if shutil.which("ccache") else []
    env = {**os.environ, "CCACHE_BASEDIR": old, "CCACHE_NOHASHDIR": "1"}
    for command in (["cmake", "-S", old, "-B", f"{old}/b", "-G", "Ninja", "-DDW_TESTS=OFF", "-DCMAKE_BUILD_TYPE=Debug",
                     "-DCMAKE_C_FLAGS_DEBUG=-O0", *compiler],
                    ["ninja", "-C", f"{old}/b", *DAEMONS]):
        done = subprocess.run(command, capture_output=True, text=True, env=env)
        assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-2000:]
    return f"{old}/b"


def starts(program):
    """A kept program stops working when one of its libraries is replaced by an incompatible version."""
    return program.exists() and subprocess.run([program, "--help"], capture_output=True).returncode == 0


def build_release(source, commit, folder):
    """Returns a directory in `folder` with the daemons, or None as extract_release does. A release never changes, so they are kept."""
    cache = cache_directory(f"releases/{commit}")
    if cache and all(starts(cache / name) for name in DAEMONS):
        return shutil.copytree(cache, f"{folder}/programs-{commit}", ignore=shutil.ignore_patterns("*.new"))
    built = compile_release(source, commit, folder)
    for name in DAEMONS if cache and built else ():
        os.rename(shutil.copy(f"{built}/{name}", cache / f"{name}.{os.getpid()}.new"), cache / name)
    return built
