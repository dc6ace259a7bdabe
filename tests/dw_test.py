"""./dw installs only what a command needs, and counts tests correctly. apt and the build are stand-ins; ctest is real.

usage: dw_test.py SOURCE_DIR
"""

import os
import resource
import select
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

SOURCE = Path(sys.argv[1])
SHELL_TOOLS = "bash sh dirname readlink awk find grep sed paste mkdir tee chmod rm touch env cat sort ctest sleep ldd".split()
SERVERS = {"etcd-server", "haproxy", "prometheus", "prometheus-alertmanager", "chromium"}
BUILD_TOOLS = {"gcc": "echo /", "g++": "", "cmake": "", "ninja": "", "pkg-config": ""}
APT = {"dpkg-query": "exit 1", "id": "echo 0", "apt-get": 'case $* in install*) echo "$@" >asked ;; esac'}


def machine(programs):
    """A copy of dw, on a machine that has the shell's tools and these stand-ins."""
    root = Path(tempfile.mkdtemp(dir=WORK))
    for name in ("bin", "tests/unit", "tests/support"):
        (root / name).mkdir(parents=True)
    for name in ("dw", "tests/run.sh", "tests/support/activity.py", "tests/support/cache.py", "tests/support/tsan.supp"):
        shutil.copy(SOURCE / name, root / name)
    shutil.copytree(SOURCE / "tests/runner", root / "tests/runner")
    for name in SHELL_TOOLS:
        (root / "bin" / name).symlink_to(shutil.which(name))
    for name, body in programs.items():
        (root / "bin" / name).write_text(f"#!/bin/sh\n{body}\n")
        (root / "bin" / name).chmod(0o755)
    return root


def dw(root, *words, **env):
    return subprocess.run([root / "dw", *words], env={"PATH": f"{root}/bin", "TMPDIR": WORK, **env}, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, timeout=300)


def asked_by(*words):
    root = machine(APT)
    said = dw(root, *words).stdout
    asked = {word for word in (root / "asked").read_text().split() if word[0].islower() and word != "install"}
    assert all(package in said for package in asked), said
    return asked


def each_command_has_its_own_list():
    build = asked_by("setup")
    assert "librocksdb-dev" in build and not build & SERVERS, build
    assert asked_by("setup", "demo") - build == {"redis-tools"}
    assert asked_by("setup", "disaster") - build == {"etcd-server", "python3"}
    assert asked_by("setup", "test") - build == {"python3", "check", "libasan8", "libubsan1"}
    assert asked_by("setup", "full") >= build | SERVERS | {"mypy"}


def services_are_neither_started_nor_enabled():
    # Plays a package's postinst, with the PATH that apt is told to use.
    postinst = """for word; do case $word in DPkg::Path=*) dir=${word#*=}; dir=${dir%%:*}
      for helper in invoke-rc.d deb-systemd-invoke; do cat $dir/$helper >>starters; done
      for helper in 'deb-systemd-helper enable x.service' 'update-rc.d x defaults'; do
        set -- $helper; sed 's/ exec / echo /' $dir/$1 >$1; sh ./$helper >>called
      done ;; esac; done"""
    root = machine({**APT, "apt-get": postinst})
    assert dw(root, "setup", "full").returncode == 0
    assert (root / "starters").read_text() == "#!/bin/sh\n" * 2
    assert (root / "called").read_text() == "deb-systemd-helper update-state x.service\nupdate-rc.d x defaults-disabled\n"


def other_distributions_need_no_dpkg():
    done = dw(machine(BUILD_TOOLS), "build")
    assert done.returncode == 0, done.stdout
    done = dw(machine({**BUILD_TOOLS, "pkg-config": '[ "$2" != libuv ]'}), "build")
    assert done.returncode == 1 and "dnf install libuv-devel\n" in done.stdout and "conda-forge libuv\n" in done.stdout, done.stdout


def warnings_are_errors_only_on_request():
    root = machine({**BUILD_TOOLS, "cmake": 'echo "$@" >asked'})
    for env, value in (({}, "OFF"), ({"DW_WERROR": "ON"}, "ON")):
        dw(root, "build", **env)
        assert f"-DDW_WERROR:BOOL={value}" in (root / "asked").read_text()


def with_tests(variants, properties="", **programs):
    root = machine({**BUILD_TOOLS, **dict.fromkeys("redis-cli etcd ip dh rsync node npm".split(), ""), **programs})
    (root / "bin/python3").symlink_to(sys.executable)
    for variant, tests in {"asan": {}, "release": {}, "tsan": {}, **variants}.items():
        (root / "build" / variant / "tests").mkdir(parents=True)
        lines = [f'add_test({name} sh -c "echo {variant}/{name} >>{root}/ran; {script}")\n' for name, script in tests.items()]
        (root / "build" / variant / "CTestTestfile.cmake").write_text("subdirs(tests)")
        (root / "build" / variant / "tests/CTestTestfile.cmake").write_text("".join(lines) + (properties if tests else ""))
    for name in ("a_test", "resp_script_test"):
        (root / f"tests/unit/{name}.c").touch()
    return root


def both_tiers_run_each_test_once_and_add_up():
    cases = "echo '100%: Checks: 5, Failures: 0, Errors: 0'"
    variants = {
        "asan": {"unit.a_test": f"{cases}; echo 'skipped: no mounts'", "unit.resp_script_test": cases, "sim.seeds": "", "crash.few": ""},
        "tsan": {"unit.a_test": cases, "sim.seeds": ""},
        "release": {"lint": "", "integration.clients": "echo 'NO NPM REGISTRY: not tried'", "integration.new": ""},
    }
    everything = sorted(f"{variant}/{name}" for variant, tests in variants.items() for name in tests)
    for calls in ([["test"], ["test", "--rest"]], [["test", "--full"]]):
        root = with_tests(variants)
        for words in calls:
            done = dw(root, *words, DW_RESULTS=f"{root}/results")
            assert done.returncode == 0, done.stdout
            if words == ["test"]:
                assert done.stdout.endswith("\n9 passed, 0 failed, 1 skipped\n"), done.stdout
        assert sorted((root / "ran").read_text().split()) == everything
        assert sorted(line.split()[2] for line in (root / "build/runs/times.txt").read_text().splitlines()[1:]) == everything
        assert done.stdout.endswith("\n19 passed, 0 failed, 2 skipped\n"), done.stdout
        assert "skipped: asan/unit.a_test: no mounts\n" in done.stdout and "skipped: release/integration.clients: NO NPM" in done.stdout


def every_kind_of_failure_is_counted():
    leak = "echo '100%: Checks: 2, Failures: 0, Errors: 0'; exit 1"
    variants = {"asan": {"crash.few": "echo '50%: Checks: 4, Failures: 1, Errors: 1'; exit 1", "crash.leak": leak},
                "release": {"lint": "exit 1", "integration.killed": "kill -9 $$"}}
    root = with_tests(variants, ninja="case $* in *tsan*) exit 1 ;; esac")
    done = dw(root, "test", "--rest")
    assert done.returncode == 1 and done.stdout.endswith("\n3 passed, 6 failed\n"), done.stdout
    for name in ("asan/crash.few", "asan/crash.leak", "release/lint", "release/integration.killed", "build of tsan"):
        assert f"failed: {name}\n" in done.stdout, done.stdout
    assert "failed: asan/crash.few\n    50%: Checks: 4" in done.stdout, "the summary repeats the end of the output"
    assert dw(with_tests(variants), "test", "--release", "no_such_test").returncode == 1


def a_sanitizer_report_of_a_daemon_fails_its_test():
    report = "echo 'SUMMARY: ThreadSanitizer: data race' >$(printenv TSAN_OPTIONS | sed s/.*log_path=//).123"
    root = with_tests({"release": {"racing": report}}, printenv=f'exec {shutil.which("printenv")} "$@"')
    done = dw(root, "test", "--release", "racing")
    assert done.stdout.endswith("\n0 passed, 1 failed\n") and "SUMMARY: ThreadSanitizer" in done.stdout, done.stdout


def a_deadlock_ends_with_the_stacks_of_all_processes(label="program"):
    root = with_tests({"release": {"stuck": "sleep 1001 & sleep 1002 & : >$FORKED; wait"}},
                      f"set_tests_properties(stuck PROPERTIES LABELS {label})", gdb="echo stack of $8")
    # The runner's clock nearly stands still until the shell has started its children.
    (root / "sitecustomize.py").write_text("import os, time\nreal, start = time.monotonic, time.monotonic()\n"
                                           "time.monotonic = lambda: real() if os.path.exists(os.environ['FORKED']) else start + (real() - start) / 100\n")
    done = dw(root, "test", "--release", "stuck", DW_DEADLOCK_SECONDS="1", PYTHONPATH=str(root), FORKED=f"{root}/forked")
    assert done.stdout.endswith("\n0 passed, 1 failed\n") and "FAILED (deadlock" in done.stdout, done.stdout
    assert "sleep 1001" in done.stdout and "sleep 1002" in done.stdout and done.stdout.count("stack of ") >= 2, done.stdout


def a_deadlock_in_a_script_ends_too():
    a_deadlock_ends_with_the_stacks_of_all_processes("script")


def a_test_gets_enough_descriptors_and_no_proxy_for_loopback():
    root = with_tests({"release": {"limits": "test $(ulimit -n) -gt 256 && test $(printenv no_proxy) = 10.0.0.1,127.0.0.1,localhost"}},
                      printenv=f'exec {shutil.which("printenv")} "$@"')
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (256, limits[1]))
    done = dw(root, "test", "--release", "limits", no_proxy="10.0.0.1")
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    assert done.stdout.endswith("\n1 passed, 0 failed\n"), done.stdout


def an_unsuitable_temporary_directory_is_refused():
    root = with_tests({"release": {"fine": "true"}})
    for directory, reason in ("/" + "x" * 100, "at most 100 bytes"), ("/a b", "no space"), ("/proc", "256 MiB of free space"):
        done = dw(root, "test", "--release", "fine", TMPDIR=directory)
        assert done.returncode == 1 and reason in done.stdout, done.stdout


def a_killed_runner_leaves_no_daemon():
    """The daemon keeps a pipe open. The third test kills the runner after the daemon has started."""
    tests = {"first": "exec 3>$PIPE; sleep 1000 & echo $! >&3; : >started; wait", "second": "until test -e started; do sleep 0.01; done",
             "third": "kill -9 $PPID"}
    root = with_tests({"release": tests}, """set_tests_properties(first PROPERTIES COST 9)
                                             set_tests_properties(second PROPERTIES FIXTURES_SETUP f)
                                             set_tests_properties(third PROPERTIES FIXTURES_REQUIRED f)""")
    os.mkfifo(root / "pipe")
    with open(os.open(root / "pipe", os.O_RDONLY | os.O_NONBLOCK)) as pipe:
        assert dw(root, "test", "--release", "first|third", PIPE=f"{root}/pipe").returncode == 1
        daemon = int(pipe.readline())
        if not select.select([pipe], [], [], 60)[0]:
            os.kill(daemon, signal.SIGKILL)
            sys.exit("the daemon is still running")


def locks_and_fixtures_order_the_tests():
    alone = "mkdir ../held && sleep 0.2 && rm -r ../held"
    tests = {"needs": "test -e installed", "installs": "sleep 0.2; touch installed", "first": alone, "second": alone}
    properties = """set_tests_properties(needs PROPERTIES FIXTURES_REQUIRED f COST 9)
                    set_tests_properties(installs PROPERTIES FIXTURES_SETUP f LABELS computes)
                    set_tests_properties(first second PROPERTIES RESOURCE_LOCK l COST 5)"""
    done = dw(with_tests({"release": tests}, properties), "test", "--release", "needs|first|second")
    assert done.stdout.endswith("\n4 passed, 0 failed\n"), done.stdout


def tests_that_compute_are_not_starved_by_other_programs():
    root = with_tests({"release": {"compiles": f"{shutil.which('nice')} >../../../priority"}}, "set_tests_properties(compiles PROPERTIES LABELS computes)")
    cpus = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(cpus)})
    with subprocess.Popen(["sh", "-c", "while :; do :; done"]) as busy:
        try:
            assert dw(root, "test", "--release", "compiles").returncode == 0
        finally:
            busy.kill()
            os.sched_setaffinity(0, cpus)
    assert int((root / "priority").read_text()) == os.nice(0)


def a_deterministic_test_runs_again_only_if_it_has_failed_or_changed():
    root = with_tests({"release": {}})
    program = Path(shutil.copy(shutil.which("sh"), root / "program"))

    def runs(script, label="deterministic", cache=f"{root}/cache"):
        """Returns whether the test has run, and the counts."""
        (root / "ran").unlink(missing_ok=True)
        (root / "build/release/tests/CTestTestfile.cmake").write_text(
            f'add_test(seeds {program} -c "touch {root}/ran; {script}")\nset_tests_properties(seeds PROPERTIES LABELS {label})')
        counts = dw(root, "test", "--release", "seeds", DW_CACHE=cache).stdout.splitlines()[-1]
        return (root / "ran").exists(), counts

    cases, passed = "echo '100%: Checks: 5, Failures: 0, Errors: 0'", "5 passed, 0 failed"
    assert [runs(cases), runs(cases)] == [(True, passed), (False, passed)]
    assert runs(cases, label="computes") == runs(cases, cache="off") == runs(f"{cases}; true") == (True, passed)
    assert runs("exit 1") == runs("exit 1") == (True, "0 passed, 1 failed")
    program.write_bytes(program.read_bytes() + b"changed")
    assert runs(cases) == (True, passed)


with tempfile.TemporaryDirectory(prefix="dw-dw-") as WORK:
    os.chdir(WORK)
    for test in (each_command_has_its_own_list, services_are_neither_started_nor_enabled, other_distributions_need_no_dpkg,
                 warnings_are_errors_only_on_request, both_tiers_run_each_test_once_and_add_up, every_kind_of_failure_is_counted,
                 a_sanitizer_report_of_a_daemon_fails_its_test, a_deadlock_ends_with_the_stacks_of_all_processes,
                 a_deadlock_in_a_script_ends_too,
                 a_test_gets_enough_descriptors_and_no_proxy_for_loopback, an_unsuitable_temporary_directory_is_refused,
                 a_killed_runner_leaves_no_daemon, locks_and_fixtures_order_the_tests,
                 tests_that_compute_are_not_starved_by_other_programs,
                 a_deterministic_test_runs_again_only_if_it_has_failed_or_changed):
        test()
        print("ok:", test.__name__)
