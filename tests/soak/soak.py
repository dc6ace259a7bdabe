"""Runs real daemons with every feature on, under faults and an operator's actions. See tests/soak/README.md."""

import argparse
import atexit
import contextlib
import itertools
import json
import os
import pathlib
import random
import shlex
import shutil
import signal
import sys
import tempfile
import time
import traceback

SOURCE = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, f"{SOURCE}/tests/support")
import actions  # noqa: E402, F401
import disasters  # noqa: E402, F401
import faults  # noqa: E402, F401
import workloads  # noqa: E402
from bank import Bank  # noqa: E402
from checks import await_erasures, check_all  # noqa: E402
from clients import Worker, resume  # noqa: E402
from copies import Consumer  # noqa: E402
from known_faults import KNOWN_FAULTS  # noqa: E402
from nodes import execute, use_programs  # noqa: E402
from old_release import build_release  # noqa: E402
from processes import Processes  # noqa: E402
from resources import Sampler  # noqa: E402
from schedule import STEPS, schedule  # noqa: E402
from shop import shop_workloads  # noqa: E402
from subscriber import Subscriber  # noqa: E402
from violations import Violation  # noqa: E402
from world import World  # noqa: E402

LAST_RELEASE = "9fddb84"
# The shop does not open on an earlier release.
SHOP_STEPS = {"crash-north", "cut-off-shop", "fast-region", "fill-north", "freeze-north", "join", "replace-region", "restore-with-puller",
              "twin", "unlink"}


def all_workloads(world):
    return [
        workloads.Journal(world, "direct"), workloads.Journal(world, "routed", through_router=True),
        workloads.Journal(world, "tokens", tokens=True), workloads.Balance(world, "count"), workloads.Stock(world, "stock"),
        workloads.Wallet(world, "wallet"), workloads.Sessions(world, "sessions"), workloads.Conflicts(world, "conflicts"),
        workloads.Jobs(world, "jobs"), workloads.Catalogue(world, "catalogue"), workloads.People(world, "people"), Bank(world, "bank"),
        workloads.LongJournal(world, "long", through_router=True), workloads.LargeCopies(world, "large"),
    ]


def parse(arguments):
    def names_of(known):
        def convert(text):
            if unknown := set(text.split(",")) - set(known):
                raise argparse.ArgumentTypeError(f"unknown name {', '.join(sorted(unknown))}; use {', '.join(sorted(known))}")
            return text.split(",")
        return {"type": convert, "default": [], "metavar": "NAME,..."}

    def positive(text):
        if not 0 < float(text) < float("inf"):
            raise argparse.ArgumentTypeError("it must be above 0")
        return float(text)

    parser = argparse.ArgumentParser(prog="./dw soak", description=__doc__, epilog=f"The steps are: {', '.join(sorted(STEPS))}.")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="fixes the steps and the clients' operations (random)")
    length = parser.add_mutually_exclusive_group()
    length.add_argument("--steps", type=lambda text: int(positive(text)), help="the number of steps (by default, each step once)")
    length.add_argument("--minutes", type=positive, help="begin steps for this long")
    parser.add_argument("--only", **names_of(STEPS), help="run only these steps")
    parser.add_argument("--skip", **names_of(STEPS), help="leave these steps out")
    parser.add_argument("--with-fault", **names_of(KNOWN_FAULTS), help="do not avoid or tolerate these known faults")
    parser.add_argument("--bin", default=f"{SOURCE}/build/release", metavar="DIR", help="the programs to test (build/release)")
    parser.add_argument("--old-bin", metavar="DIR", help=f"the daemons to upgrade from (built from commit {LAST_RELEASE})")
    parser.add_argument("--rate", type=positive, default=1, help="operations per second for each client (1)")
    parser.add_argument("--patience", type=positive, default=180, metavar="SECONDS", help="the longest wait for any condition (180)")
    parser.add_argument("--samples", default=f"{SOURCE}/build/soak/samples.jsonl", metavar="FILE", help="(build/soak/samples.jsonl)")
    options = parser.parse_args(arguments)
    options.tolerated = sorted(set(KNOWN_FAULTS) - set(options.with_fault))
    options.names = set(options.only or STEPS) - set(options.skip) - set(options.tolerated)
    if options.old_bin and "upgrade" not in options.names:
        options.names -= SHOP_STEPS
    if not options.names:
        parser.error("no step is left")
    for directory in filter(None, (options.bin, options.old_bin)):
        if not os.path.exists(f"{directory}/dabbawal-primary"):
            parser.error(f"{directory} has no dabbawal-primary")
    return options


def enter_own_mounts():
    """Runs this program again in a mount namespace of its own. Returns False if that is not permitted."""
    if os.environ.get("SOAK_HAS_OWN_MOUNTS"):
        return True
    unshare = ["unshare", "--mount", *(["--map-root-user"] if os.getuid() else [])]
    if execute(*unshare, "true").returncode:
        return False
    return os.execvpe("unshare", [*unshare, sys.executable, "-B", *sys.argv], {**os.environ, "SOAK_HAS_OWN_MOUNTS": "1"})


def last_release():
    """Returns the directory of its daemons, or None if this copy of the source has no history."""
    folder = tempfile.mkdtemp(prefix="dw-release-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return build_release(str(SOURCE), LAST_RELEASE, folder)


def keep_evidence(world):
    """Copies the directory, because its small disks end with this process."""
    for region in world.mesh:
        for node, status in region.statuses().items():
            pathlib.Path(f"{world.dir}/{node.name}.status.json").write_text(json.dumps(status, indent=1))
            print(f"  {node.name}, {status['role']}: {status['verdict']['level']}: {status['verdict']['summary']}")
            if status.get("commit_stall"):
                stacks = execute(sys.executable, "-B", SOURCE / "tests/runner/watchdog.py", status["pid"]).stderr
                pathlib.Path(f"{world.dir}/{node.name}.stacks").write_text(stacks)
    for process in world.processes.running:
        process.kill()
    execute("cp", "-a", "--sparse=always", world.dir, f"{world.dir}-kept")
    print(f"  The logs, the operator's commands (steps.log) and the data are in {world.dir}-kept")


@contextlib.contextmanager
def new_world(options, programs=None):
    with Processes("soak") as processes, contextlib.ExitStack() as cleanup:
        cleanup.callback(execute, "umount", "--lazy", f"{processes.dir}/disks")
        world = World(processes, options.tolerated, options.patience, programs)
        cleanup.callback(lambda: [consumer.restart(ending=True) for consumer in world.consumers.values()])
        yield world


def open_shop(world, options):
    """Its rules and commands need this release in all regions."""
    if world.shop_clients or not world.is_upgraded:
        return
    world.open_shop()
    for workload in shop_workloads(world):
        world.workloads[workload.name] = workload
        world.shop_clients += [Worker(world, workload, region, options.seed, options.rate) for region in world.mesh]
    for worker in world.shop_clients:
        worker.start()
    world.clients += world.shop_clients
    world.threads += world.shop_clients
    resume(world)


def start_clients_on_new_clusters(world, options):
    world.set_up()
    for workload in all_workloads(world):
        world.workloads[workload.name] = workload
        for region in world.regions:
            workload.begin(region)
            if workload.has_clients:
                world.clients.append(Worker(world, workload, region, options.seed, options.rate))
    world.consumers = {region: Consumer(world, region) for region in world.regions}
    world.subscribers = {region: Subscriber(world, region) for region in world.regions}
    for thread in (*world.clients, *world.consumers.values(), *world.subscribers.values()):
        thread.start()
        world.threads.append(thread)
    resume(world)
    open_shop(world, options)
    check_all(world)


def replay_command(options, steps):
    words = ["./dw", "soak", "--seed", options.seed, "--steps", max(steps, 1), "--rate", options.rate, "--bin", options.bin]
    for name in ("only", "skip", "with_fault"):
        words += [f"--{name.replace('_', '-')}", ",".join(getattr(options, name))] if getattr(options, name) else []
    return shlex.join(map(str, words + (["--old-bin", options.old_bin] if options.old_bin else [])))


def main(arguments):
    options = parse(arguments)
    if not enter_own_mounts():
        sys.exit("the soak needs a mount namespace for its small disks, and `unshare --mount` is not permitted here")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.stdout.reconfigure(line_buffering=True)
    use_programs(options.bin)
    old_programs = os.path.abspath(options.old_bin) if options.old_bin else "upgrade" in options.names and last_release()
    if "upgrade" in options.names and not old_programs:
        print(f"skipped: the upgrade, because this copy of the source does not have the commit {LAST_RELEASE}")
        options.names.remove("upgrade")
    print(f"Seed {options.seed}.", *(f"Switched off: the known fault {name}: {KNOWN_FAULTS[name]}" for name in options.tolerated), sep="\n")

    with new_world(options, old_programs or None) as world:
        sampler, began, number, name, result = Sampler(world, options.samples), time.monotonic(), 0, "set-up", "FAILED"
        sampler.start()
        try:
            start_clients_on_new_clusters(world, options)
            steps = itertools.islice(schedule(options.seed, options.names), None if options.minutes else options.steps or len(options.names))
            for number, name in enumerate(steps, 1):
                rng = random.Random(f"{options.seed}/{number}")
                region = rng.choice(world.regions)
                print(f"{time.monotonic() - began:7.0f} s  step {number}: {name} in {region.name}")
                world.note(f"==== step {number}: {name} in {region.name}")
                STEPS[name](world, region, rng)
                open_shop(world, options)
                check_all(world)
                if options.minutes and time.monotonic() - began > 60 * options.minutes:
                    break
            await_erasures(world)
            result = "PASSED"
        except KeyboardInterrupt:
            result = "INTERRUPTED"
        except Exception as error:
            print(f"\nFAILED with seed {options.seed} at step {number} ({name})")
            print(f"  Check: {error.check}\n  Evidence: {error.evidence}" if isinstance(error, Violation) else traceback.format_exc())
            keep_evidence(world)
            print(f"  Replay: {replay_command(options, number)}")
        sampler.report()
    cpu = sum(os.times()[:4])
    print(f"{result}: seed {options.seed}, {number} steps, {time.monotonic() - began:.0f} s, {cpu:.0f} s of CPU time")
    return int(result != "PASSED")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
