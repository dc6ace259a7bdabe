"""One running test: its process group, temporary directory and log, and the reading of its result."""

import contextlib
import ctypes
import functools
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from passes import kept_output
from watchdog import Watchdog, print_stacks, process_tree

SHOWN_LINES = 300
SUMMARY_LINES = 10  # of a failed test, repeated at the end of the run, because a CI service may keep only that
MEMORY_DIRECTORY_BYTES = 6 << 30
PR_SET_PTRACER, PR_SET_PTRACER_ANY = 0x59616D61, ctypes.c_ulong(-1)
CHECK_SUMMARY = re.compile(r"^\d+%: Checks: (\d+), Failures: (\d+), Errors: (\d+)", re.M)
# A test announces a case that it cannot run with a line that starts with "skipped: ", or with "NO " and capitals.
SKIP = re.compile(r"^(?:skipped: (.*)|((?:lint: )?skipped[:,] .*|(?:failover: )?NO [A-Z][A-Z].*))", re.M)


@functools.cache
def fixed_addresses():
    """The sanitizers can crash at random where the kernel randomizes addresses with more than 28 bits."""
    with contextlib.suppress(OSError):
        if Path("/proc/sys/vm/mmap_rnd_bits").read_text().strip() == "28":
            return []
    prefix = ["setarch", "-R"]
    return prefix if shutil.which(prefix[0]) and subprocess.run([*prefix, "true"], stderr=subprocess.DEVNULL).returncode == 0 else []


@functools.cache
def memory_directory():
    """The sanitizers look for faults in memory and threads, and their tests need a fifth less CPU time without a disk."""
    with contextlib.suppress(OSError):
        shm = os.statvfs("/dev/shm")
        if "TMPDIR" not in os.environ and shm.f_bavail * shm.f_frsize > MEMORY_DIRECTORY_BYTES and not shm.f_flag & os.ST_NOEXEC:
            return "/dev/shm"
    return None


class Job:
    def __init__(self, test, full_stacks):
        self.test, self.failure, self.cpu_s, self.wall_s = test, None, 0.0, 0.0
        self.log = Path("build/runs", test.variant, f"{test.name}.log")
        self.log.parent.mkdir(parents=True, exist_ok=True)
        sanitized = test.variant.endswith("san")
        self.scratch = Path(tempfile.mkdtemp(prefix="dw-", dir=memory_directory() if sanitized else None))
        self.scratch.chmod(0o1777)  # some tests run daemons as another user
        command = [*(fixed_addresses() if sanitized else []), *(test.command or ["false"])]
        self.kept = kept_output(test)
        self.is_cached = bool(self.kept and self.kept.exists())
        if self.is_cached:
            command = ["cat", self.kept]
        self.log.unlink(missing_ok=True)
        with self.log.open("a") as log:
            self.process = subprocess.Popen(command, cwd=test.directory, env=self.environment(full_stacks), stdin=subprocess.DEVNULL,
                                            stdout=log, stderr=log, preexec_fn=self.enter_own_group)
        self.began = time.monotonic()
        self.watchdog = Watchdog(self.process.pid, test)

    def enter_own_group(self):
        # Not a new session: Linux shares the CPU equally between sessions, whatever their priorities are.
        os.setpgid(0, 0)
        for number in (signal.SIGINT, signal.SIGQUIT, signal.SIGHUP):  # a run in the background or under nohup ignores them
            signal.signal(number, signal.SIG_DFL)
        ctypes.CDLL(None).prctl(PR_SET_PTRACER, PR_SET_PTRACER_ANY, 0, 0, 0)  # so that gdb needs no root to print the stacks
        if self.test.is_background:
            os.nice(19)

    def environment(self, full_stacks):
        # A report goes to a file, so that it also fails the test when it comes from a daemon that the test kills.
        reports = f"log_path={self.scratch}/sanitizer"
        # The full stack of each allocation takes an eighth of the CPU time. LeakSanitizer ignores a block with fewer than 2 frames.
        options = {"ASAN_OPTIONS": f"detect_leaks=1:abort_on_error=0:verify_asan_link_order=0:malloc_context_size={30 if full_stacks else 2}:{reports}",
                   "UBSAN_OPTIONS": f"print_stacktrace=1:{reports}",
                   "TSAN_OPTIONS": f"suppressions={Path('tests/support/tsan.supp').resolve()}:{reports}"}
        if "DW_STALL_MS" in os.environ and not self.test.computes:
            options["LD_PRELOAD"] = str(Path("build", self.test.variant, "tests/libdwstalls.so").resolve())
        if any(name.lower().endswith("_proxy") for name in os.environ):  # npm may need it, but the tests' own servers are local
            exempt = os.environ.get("no_proxy") or os.environ.get("NO_PROXY")
            options["no_proxy"] = options["NO_PROXY"] = ",".join(filter(None, (exempt, "127.0.0.1,localhost")))
        return {**os.environ, **self.test.environment, **options, "TMPDIR": str(self.scratch),
                "DW_PRINT_STACKS": f"{sys.executable} -B {Path(__file__).resolve().with_name('watchdog.py')}"}

    def kill(self):
        for pid in [-self.process.pid, *(process_tree(self.process.pid) if self.process.returncode is None else ())]:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.kill(pid, signal.SIGKILL)

    def poll(self):
        """Returns True once the test has ended."""
        pid, status, usage = os.wait4(self.process.pid, os.WNOHANG)
        if not pid:
            if not self.failure and (reason := self.watchdog.check()):
                self.failure = reason
                with self.log.open("a") as log:
                    print_stacks(self.process.pid, log)
                self.kill()
            return False
        code = self.process.returncode = os.waitstatus_to_exitcode(status)
        self.cpu_s, self.wall_s = usage.ru_utime + usage.ru_stime, time.monotonic() - self.began
        self.kill()  # what the test has left running
        reports = "".join(path.read_text(errors="replace") for path in sorted(self.scratch.glob("sanitizer.*")))
        with self.log.open("a") as log:
            log.write(reports)
        if not self.test.command:
            self.failure = "it is not built"
        elif code and not self.failure:
            self.failure = f"exit code {code}" if code > 0 else signal.strsignal(-code)
        elif "SUMMARY: " in reports or "runtime error: " in reports:
            self.failure = self.failure or "a sanitizer has reported an error"
        if not self.failure:
            shutil.rmtree(self.scratch, ignore_errors=True)
        if not self.failure and self.kept and not self.is_cached and self.kept == kept_output(self.test):  # unless it was rebuilt
            os.rename(shutil.copy(self.log, f"{self.kept}.{os.getpid()}.new"), self.kept)
        return True

    def output_tail(self):
        lines = self.log.read_text(errors="replace").splitlines()
        return "\n".join([*lines[-SHOWN_LINES:], f"The whole output is in {self.log}, and the test's files are in {self.scratch}."])

    def counts(self):
        """Yields the lines for the summary. A Check program counts once for each of its cases; any other test counts once."""
        output = self.log.read_text(errors="replace")
        summaries = [[int(n) for n in summary] for summary in CHECK_SUMMARY.findall(output)]
        cases = sum(checks for checks, _, _ in summaries)
        reasons = [plain or other for plain, other in SKIP.findall(output)]
        if summaries and not cases and not reasons:
            reasons = ["it has no case for this build"]
        failed = sum(failures + errors for _, failures, errors in summaries) or int(bool(self.failure))
        skipped = min(len(reasons), max(cases, 1) - failed)
        if failed:
            yield f"failed {failed} {self.test.title}"
            yield from (f"output {line[:400]}" for line in output.splitlines()[-SUMMARY_LINES:])
        if skipped:
            yield f"skipped {skipped} {self.test.title}: {'; '.join(dict.fromkeys(reasons))}"
        yield f"passed {max(cases, 1) - failed - skipped}"
