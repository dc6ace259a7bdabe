#!/usr/bin/env python3
"""Checks that the simulator or a unit test detects each deliberate bug: tests/sim/README.md#mutation-tests.

A mutant is caught only if its pinned seed or test passes without the patch, and fails with the patch in the expected way.
"""
import argparse
import functools
import hashlib
import itertools
import os
import re
import resource
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "support"))
from cache import cache_directory, program_fingerprint  # noqa: E402

SEEDS_PER_WORLD = 1_000_000  # each range of this size selects one kind of simulated world
SEARCH_PER_MUTANT = 200  # attempts to replace a stale pin; counts rather than seconds, so that load changes no result
SEARCH_PER_RUN = 2000
SEARCH_TO_REPIN = 5000
RUN_SECONDS = 300
TIMED_OUT = 124  # the exit status of timeout(1)


class Failure(Exception):
    """The reason why a mutant does not count as caught."""


def tool(what, *command, **options):
    """Returns the output of a command that must succeed."""
    done = subprocess.run(command, capture_output=True, check=False, **options)
    if done.returncode:
        raise Failure(f"{what}: {(done.stdout + done.stderr).decode(errors='replace').strip()}")
    return done.stdout


class Simulator:
    """A pin is a seed, and a violation is the name of an invariant."""

    pins_file = "seeds.txt"

    def link_arguments(self, build):
        return []

    def command(self, program, pin):
        return [program, "--seed", pin]

    def passed(self, output):
        return re.search(r"^seed \d+: hash ", output, re.MULTILINE)

    def violation(self, output):
        found = re.search(r"^VIOLATION seed [^:]*: ([^:]+):", output, re.MULTILINE)
        return found and found[1]

    def candidates(self, build, pin):
        if not pin.isdigit():
            raise Failure(f"add the line 'NAME SEED' to {self.pins_file}, with any seed of the world that can catch it")
        first = int(pin) // SEEDS_PER_WORLD * SEEDS_PER_WORLD
        return map(str, range(first + 1, first + SEEDS_PER_WORLD))


class UnitTests:
    """A pin is the name of a test, and the only violation is a failed check."""

    pins_file = "cases.txt"
    # Check can select only whole groups of tests. This wrapper registers one test, or lists all if none is named.
    SELECTOR = b"""
        #include <check.h>
        #include <stdio.h>
        #include <stdlib.h>
        #include <string.h>
        void __real__tcase_add_test(TCase *, const TTest *, int, int, int, int);
        void __wrap__tcase_add_test(TCase *group, const TTest *test, int signal, int status, int from, int to) {
          const char *only = getenv("DW_ONLY_TEST");
          if (!*only) printf("test %s\\n", test->name);
          if (!strcmp(only, test->name)) __real__tcase_add_test(group, test, signal, status, from, to);
        }"""

    def link_arguments(self, build):
        return [build.compile("selector.c", self.SELECTOR), "-Wl,--wrap=_tcase_add_test"]

    def command(self, program, pin):
        return ["env", "CK_FORK=yes", "CK_DEFAULT_TIMEOUT=60", f"DW_ONLY_TEST={pin}", program]

    def passed(self, output):
        return re.search(r"^100%: Checks: [1-9]", output, re.MULTILINE)

    def violation(self, output):
        return "failed check" if re.search(r"^\S+:\d+:F:", output, re.MULTILINE) else None

    def candidates(self, build, pin):
        return re.findall(r"^test (\w+)$", build.run(build.original, "")[1], re.MULTILINE)


class Build:
    """Builds and runs the program, with and without a patch, in the directory `work`."""

    def __init__(self, settings, kind, work):
        self.kind, self.work = kind, work
        self.cc = [settings["CC"], *settings["FLAGS"].split()]
        self.objects, self.libs = settings["OBJECTS"].split(), settings["LIBS"].split()
        self.source = Path(settings["SOURCE"])
        (work / ".source").symlink_to(self.source)  # relative paths keep the checkout's path out of both caches
        self.launcher = ["ccache"] if shutil.which("ccache") else []
        self.link_arguments = ["-Wl,--strip-debug", *kind.link_arguments(self)]
        if shutil.which("ld.lld"):
            self.link_arguments += ["-fuse-ld=lld", "-Wl,--threads=1"]
        self.original = self.link("original", self.objects)
        self.baseline = functools.cache(lambda pin: self.run(self.original, pin))

    def fingerprint(self):
        """Returns the inputs that all mutants share. The program without debug information stands for its objects."""
        compiler = tool("cannot run the compiler", *self.cc, "--version")
        return digest(Path(__file__).read_bytes(), program_fingerprint(self.original), self.cc, compiler)

    def preprocess(self, patch):
        """Returns the path of the patched file, and its text with all headers included."""
        files = re.findall(r"^\+\+\+ b/(\S+)", patch.read_text(), re.MULTILINE)
        if len(files) != 1:
            raise Failure(f"the patch must change exactly one file, but it changes {files}")
        file = files[0]
        (self.work / file).parent.mkdir(parents=True, exist_ok=True)
        tool(f"the patch no longer applies to {file}", "patch", "-s", "-f", "-F1", "-r-", "-i", patch,
             "-o", self.work / file, self.source / file)
        return file, tool("does not compile", *self.cc, "-std=c23", "-I.source", "-I.source/engine/include",
                          "-E", "-P", file, cwd=self.work)

    def compile(self, name, text):
        (self.work / name).write_bytes(text)
        tool("does not compile", *self.launcher, *self.cc, "-w", "-std=c23", "-c", name, "-o", f"{name}.o",
             cwd=self.work)
        return self.work / f"{name}.o"

    def link(self, name, objects):
        tool("does not link", *self.cc, *objects, *self.link_arguments, *self.libs, "-o", self.work / name)
        return self.work / name

    def mutate(self, file, text):
        others = [path for path in self.objects if not path.endswith(f"/{file}.o")]
        if others == self.objects:
            raise Failure(f"{file} is not part of the program")
        return self.link("mutant", [*others, self.compile("mutant.i", text)])

    def run(self, program, pin):
        """Returns the exit status and the output."""
        with tempfile.TemporaryDirectory(dir=self.work) as scratch:
            done = subprocess.run(["timeout", str(RUN_SECONDS), *self.kind.command(program, pin)], check=False,
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace",
                                  env={**os.environ, "TMPDIR": scratch, "LC_ALL": "C"})
        if done.returncode == TIMED_OUT:
            raise Failure(f"{pin} did not end within {RUN_SECONDS} seconds")
        return done.returncode, done.stdout

    def require_baseline(self, pin):
        status, output = self.baseline(pin)
        if status or not self.kind.passed(output):
            raise Failure(f"{pin} does not pass without the mutant: {describe(status, output)}")

    def violation(self, status, output):
        """Returns the name of the violation in a run's result. Any other failure has none."""
        if not status:
            return None
        assertion = re.search(r"Assertion `(.*)' failed", output)
        return f"assert({assertion[1]})" if assertion else self.kind.violation(output)


def describe(status, output):
    return f"exit status {status}: {' | '.join(output.splitlines()[:4])[:400]}"


def digest(*inputs):
    parts = (part if isinstance(part, bytes) else repr(part).encode() for part in inputs)
    return hashlib.sha256(b"".join(hashlib.sha256(part).digest() for part in parts)).hexdigest()


class Pins:
    """A file with the lines 'NAME PIN VIOLATION'."""

    def __init__(self, path):
        self.path = path
        self.lines = path.read_text().splitlines() if path.exists() else []

    def names(self):
        return [line.split()[0] for line in self.lines if line.strip() and not line.startswith("#")]

    def get(self, name):
        """Returns the pin and the expected violation. What is missing is empty."""
        fields = next((line.split(None, 2) for line in self.lines if line.split()[:1] == [name]), [name])
        return (*fields, "", "")[1:3]

    def save(self, name, new):
        self.lines = [new if line.split()[:1] == [name] else line for line in self.lines]
        if new not in self.lines:
            self.lines.append(new)
        self.path.write_text("".join(f"{line}\n" for line in self.lines))


class Runner:
    def __init__(self, build, pins, repin, search):
        self.build, self.pins, self.repin = build, pins, repin
        self.per_mutant = search if search is not None else SEARCH_TO_REPIN if repin else SEARCH_PER_MUTANT
        self.attempts_left = float("inf") if repin else SEARCH_PER_RUN
        self.cache = cache_directory("mutants")
        self.fingerprint = self.cache and build.fingerprint()

    def check(self, patch):
        """Returns how the mutant was caught, or raises Failure."""
        name = patch.stem
        pin, expected = self.pins.get(name)
        file, text = self.build.preprocess(patch)
        inputs = (self.fingerprint, patch.read_bytes(), text)
        if self.cache and (self.cache / digest(*inputs, pin, expected)).exists():
            return f"caught (cached): {pin} {expected}"
        found = self.find(self.build.mutate(file, text), pin, expected)
        line = " ".join((name, *found))
        if found != (pin, expected):
            if self.repin:
                self.pins.save(name, line)
            elif expected:  # not cached, so that each run repeats the request
                return f"caught, but {pin} is stale. Put this line into {self.pins.path}:\n{line}"
            else:
                raise Failure(f"it has no expected violation. Put this line into {self.pins.path}:\n{line}")
        if self.cache:
            (self.cache / digest(*inputs, *found)).touch()
        return f"caught{'' if found == (pin, expected) else ' and pinned'}: {' '.join(found)}"

    def attempts(self, pin):
        if pin:
            yield pin
        for other in itertools.islice(self.build.kind.candidates(self.build, pin), self.per_mutant):
            if not self.attempts_left:
                return
            self.attempts_left -= 1
            if other != pin:
                yield other

    def find(self, mutant, pin, expected):
        """Returns the first pin that shows the expected violation, or any violation if none is expected, and its name."""
        if pin:
            self.build.require_baseline(pin)
        results = []
        for attempt in self.attempts(pin):
            result = self.build.run(mutant, attempt)
            violation = self.build.violation(*result)
            if violation and expected in ("", violation):
                self.build.require_baseline(attempt)
                return attempt, violation
            results.append(f"{attempt} gave {describe(*result)}")
        raise Failure(f"{len(results)} attempts did not show {expected or 'a violation'}; --repin searches further. "
                      + "".join(results[:1]))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("settings", type=Path, help="a file from CMake, such as build/release/tests/sim/mutants.env")
    parser.add_argument("names", nargs="*", metavar="name", help="the mutants to run (default: all)")
    parser.add_argument("--repin", action="store_true", help="replace stale pins and fill in missing violations")
    parser.add_argument("--search", type=int, metavar="N", help="try at most N other pins for each mutant "
                        f"(default: {SEARCH_PER_MUTANT}, or {SEARCH_TO_REPIN} with --repin)")
    args = parser.parse_intermixed_args()
    settings = dict(word.split("=", 1) for word in shlex.split(args.settings.read_text()))
    patches = Path(settings["PATCHES"])
    kind = Simulator() if patches.name == "sim" else UnitTests()
    pins = Pins(patches / kind.pins_file)
    names = args.names or sorted({patch.stem for patch in patches.glob("*.patch")} | set(pins.names()))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    missed = 0
    with tempfile.TemporaryDirectory(prefix="dw-mutants.") as work:
        runner = Runner(Build(settings, kind, Path(work)), pins, args.repin, args.search)
        for name in names:
            try:
                print(f"mutant {name}: {runner.check(patches / f'{name}.patch')}", flush=True)
            except (Failure, OSError) as error:
                print(f"mutant {name}: NOT CAUGHT: {error}", flush=True)
                missed += 1
    print(f"{len(names) - missed} mutants caught, {missed} not")
    return 1 if missed or not names else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (Failure, OSError) as error:
        sys.exit(f"cannot run the mutants: {error}")
