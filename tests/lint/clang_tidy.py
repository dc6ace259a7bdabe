"""Runs clang-tidy on those of the files that the build compiles. A file that has passed is skipped until one of its inputs changes.

usage: clang_tidy.py BUILD_DIR FILE...      in the source directory
"""

import functools
import hashlib
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "support"))
from cache import cache_directory  # noqa: E402

BUILD = Path(sys.argv[1]).resolve()
CACHE = cache_directory("clang-tidy")
# The analyzer gives a function up after so many steps: a tenth of its default, in a quarter of the time.
COMMAND = ["clang-tidy-22", "-p", str(BUILD), "--quiet", *(f"--extra-arg={w}" for w in "-Wthread-safety -Xclang -analyzer-config -Xclang max-nodes=20000".split())]
# The analyzer spends much of its time in page faults. Huge pages, and a heap that is not trimmed, avoid most of them.
HEAP = "glibc.malloc.hugetlb=1:glibc.malloc.top_pad=67108864:glibc.malloc.trim_threshold=1073741824"
INCLUDE = re.compile(rb'^\s*#\s*include\s*["<]([^">]+)', re.M)


def portable(text):
    """The same for every checkout."""
    return text.replace(str(BUILD), "BUILD").replace(os.getcwd(), "SOURCE")


def common_inputs():
    """This script, the checks, and the size and time of clang-tidy and of each system header."""
    system = [shutil.which(COMMAND[0])]
    system += sorted(f"{folder}/{name}" for top in ("/usr/include", "/usr/local/include") for folder, _, names in os.walk(top) for name in names)
    stats = [(path, os.stat(path).st_size, os.stat(path).st_mtime_ns) for path in system if os.path.exists(path)]
    return hashlib.sha256(repr((Path(__file__).read_text(), Path(".clang-tidy").read_text(), stats)).encode()).hexdigest()


@functools.cache
def scan(path, folders):
    """Returns a file's hash, and each file that one of its #include lines can mean, whatever the conditions around them are."""
    text = Path(path).read_bytes()
    candidates = (os.path.normpath(f"{folder}/{name.decode()}") for name in INCLUDE.findall(text) for folder in (os.path.dirname(path), *folders))
    return hashlib.sha256(text).hexdigest(), [candidate for candidate in candidates if os.path.isfile(candidate)]


def key_of(path, commands, common):
    folders = tuple(dict.fromkeys(word[2:] for command in commands for word in shlex.split(command) if word.startswith("-I")))
    files, hashes = [path], []
    for file in files:
        digest, included = scan(file, folders)
        hashes.append((file, digest))
        files += [header for header in dict.fromkeys(included) if header not in files]
    # The object's name and -Werror do not change what the checks find.
    flags = sorted({re.sub(r" -Werror| -o \S+", "", command) for command in commands})
    return hashlib.sha256(portable(repr((common, flags, hashes))).encode()).hexdigest()


def check(path, key):
    done = subprocess.run([*COMMAND, path], env={**os.environ, "GLIBC_TUNABLES": HEAP}, capture_output=True, text=True)
    if done.returncode:
        print(done.stdout + done.stderr, end="", flush=True)
    elif CACHE:
        (CACHE / key).touch()
    return done.returncode == 0


def main():
    commands = {}
    for entry in json.loads((BUILD / "compile_commands.json").read_text()):
        commands.setdefault(os.path.realpath(entry["file"]), []).append(entry["command"])
    paths = [path for path in map(os.path.realpath, sys.argv[2:]) if path in commands]
    if not paths:
        sys.exit(f"lint: {BUILD}/compile_commands.json names none of the C files")
    common = common_inputs()
    keys = {path: key_of(path, commands[path], common) for path in paths}
    changed = {path: key for path, key in keys.items() if not (CACHE and (CACHE / key).exists())}
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        passed = list(pool.map(check, changed, changed.values()))
    print(f"lint: clang-tidy checked {len(changed)} C files; {len(paths) - len(changed)} others had passed with the same inputs")
    sys.exit(not all(passed))


main()
