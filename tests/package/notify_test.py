"""Checks the notifications that real daemons send to systemd, and that a deadlock stops their watchdog messages.

usage: notify_test.py SOURCE_DIR BUILD_DIR
"""

import contextlib
import os
import queue
import re
import signal
import socket
import subprocess
import sys
import threading
import time

SOURCE, BUILD = sys.argv[1], os.path.abspath(sys.argv[2])
sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node  # noqa: E402
from processes import PATIENCE_S, await_  # noqa: E402
from scenes import play  # noqa: E402

FED = "WATCHDOG=1"


class Service(Node):
    """A daemon, and the service manager that it talks to."""

    def __init__(self, processes, name, *options, abstract=False):
        super().__init__(processes, name)
        self.flags = options
        self.stuck = f"{processes.dir}/{name}.stuck"
        os.mkdir(self.stuck)
        self.manager = f"{'@' if abstract else ''}/proc/{os.getpid()}/cwd/{name}.sock"  # processes.dir may be too long
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(re.sub("^@", "\0", self.manager))
        self.said = queue.Queue()
        threading.Thread(target=self.hear, daemon=True).start()

    def hear(self):
        while True:
            self.said.put(self.socket.recv(4096).decode())

    def run(self, *variables):
        self.env = {"NOTIFY_SOCKET": self.manager, "LD_PRELOAD": f"{BUILD}/tests/libdwstuck.so", "DW_STUCK": self.stuck,
                    **dict(variable.split("=", 1) for variable in variables)}
        return self.start(wait=False)

    def says(self, pattern, never=r"(?!)"):
        """The next datagram that has the pattern; neither it nor one before has `never`."""
        until = time.monotonic() + PATIENCE_S
        while time.monotonic() < until:
            text = self.said.get(timeout=PATIENCE_S)
            assert not re.search(never, text), f"{self.name} said {text!r} before {pattern!r}"
            if re.search(pattern, text):
                return text
        sys.exit(f"{self.name} never said {pattern!r}")

    def await_watchdog_timeout(self, seconds):
        """Waits as systemd does. A deadlocked node can still feed the watchdog while one of its threads waits for a CPU."""
        began = fed = time.monotonic()
        while (left := fed + seconds - time.monotonic()) > 0:
            assert fed < began + PATIENCE_S, f"{self.name} keeps feeding the watchdog"
            with contextlib.suppress(queue.Empty):
                if FED in self.said.get(timeout=left):
                    fed = time.monotonic()

    def forget(self):
        """Takes what has been said so far."""
        return [self.said.get() for _ in range(self.said.qsize())]

    def hold(self, what):
        os.mkfifo(f"{self.stuck}/{what}")

    def let_go(self, what):
        os.open(f"{self.stuck}/{what}", os.O_RDWR)  # for good: a thread may have found the name already
        os.unlink(f"{self.stuck}/{what}")

    def is_held(self):
        """Does a thread sit at a pipe of hold()? Then it is asleep in a call whose first argument is AT_FDCWD."""
        tasks = f"/proc/{self.process.pid}/task"
        return any(re.match(r"\d+ 0x(ffffffff)?ffffff9c ", read(f"{tasks}/{t}/syscall")) for t in os.listdir(tasks))


def read(path):
    try:
        with open(path) as f:
            return f.read()
    except OSError:
        return ""


def a_life_from_ready_to_stopping(processes):
    primary = Service(processes, "life", abstract=True).run("WATCHDOG_USEC=1000", "WATCHDOG_PID=1")
    primary.says("^READY=1", never=FED)
    assert primary.call("SET", "k", "v") == "OK"
    follower = Service(processes, "life-follower", "--primary", primary.listen).run()
    primary.says("^STATUS=Primary with 1 follower$", never=FED)
    follower.says(rf"^STATUS=Follower of 127.0.0.1:{primary.listen} \(streaming\)", never=FED)
    primary.process.send_signal(signal.SIGHUP)
    primary.says(r"^RELOADING=1\nMONOTONIC_USEC=\d+$", never="READY")
    primary.says("^READY=1", never="STOPPING")
    primary.process.terminate()
    primary.says("^STOPPING=1")
    assert primary.wait() == 0
    follower.kill()


def a_reload_fails_if_the_node_refuses_its_file(processes):
    runtime, conf = f"{processes.dir}/runtime", f"{processes.dir}/reload.conf"
    os.mkdir(runtime)

    def reload(text):
        with open(conf, "w") as f:
            f.write(text)
        return subprocess.run([f"{SOURCE}/replication/package/reload", str(node.process.pid)], capture_output=True, text=True,
                              env={**os.environ, "RUNTIME_DIRECTORY": runtime}, timeout=PATIENCE_S, check=False)

    with open(conf, "w"):
        node = Service(processes, "reload", "--config", conf).run(f"RUNTIME_DIRECTORY={runtime}")
    node.says("^READY=1")
    for minutes in 77, 78:
        refused = reload("retain = long\n")
        assert refused.returncode == 1 and "nothing was changed" in refused.stderr and "retain" in refused.stderr, refused
        assert reload(f"retain = {minutes} min\n").returncode == 0
        assert node.call("CONFIG", "GET", "retain") == ["retain", f"{minutes}m"]
    os.unlink(f"{runtime}/reload-result")  # as with a daemon of an older release
    assert reload("retain = 79m\n").returncode == 0
    await_("the reload", lambda: "79m" in node.call("CONFIG", "GET", "retain"))
    node.kill()


def a_long_recovery_tells_how_far_it_is_and_asks_for_time(processes):
    node = Service(processes, "recovery").run()
    node.says("^READY=1")
    for i in range(5):  # large enough to be packed
        assert node.call("SET", f"k{i}", "tiffin " * 15000) == "OK"
    node.kill()
    node.socket.sendto(b"killed", node.manager)
    node.says("killed")
    node.hold("replay")
    node.hold("listen")
    node.run("WATCHDOG_USEC=1000")
    node.says(r"^STATUS=Recovering: replayed the log up to LSN \d+ of [1-9]\d* .*\nEXTEND_TIMEOUT_USEC=60000000$", never=f"READY|{FED}")
    node.let_go("replay")
    node.says("^STATUS=Recovering: the log is replayed", never=f"READY|{FED}")
    node.let_go("listen")
    node.says("^READY=1", never=FED)
    assert node.call("STRLEN", "k4") == 105000
    node.kill()


def a_node_that_waits_for_its_coordinator_says_so_and_asks_for_no_time(processes):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"etcd://127.0.0.1:{silent.getsockname()[1]}"
        node = Service(processes, "waits", "--coordinator", url, "--cluster-name", "c", "--node-id", 1, "--peers", silent.getsockname()[1])
        node.run().says(f"^STATUS=Waiting for a role from the coordinator {url} [^\n]*$", never="READY")
        node.process.terminate()
        node.says("^STOPPING=1", never="READY")
    assert node.wait() == 0


def a_disk_that_hangs_is_no_deadlock(processes):
    """A follower's loop sits in the sync itself; a primary's waits for a mutex that the writer has."""
    primary = Service(processes, "slow", "--mode", "sync", "--ack-timeout", "1h", "--peer-timeout", "1h").run("WATCHDOG_USEC=200000")
    primary.says("^READY=1")
    follower = Service(processes, "slow-follower", "--primary", primary.listen, "--peer-timeout", "1h").run("WATCHDOG_USEC=200000")
    follower.says("^READY=1")  # it streams before it opens its client ports, and feeds the watchdog only afterwards
    primary.says("with 1 follower")
    for node in follower, primary:
        node.hold("disk")
        writer = processes.run("writer", "redis-cli", "-e", "-p", primary.resp, "SET", "k", "v")
        await_("a sync that hangs", node.is_held)
        node.forget()
        for _ in range(40):
            node.says(FED)
        assert writer.poll() is None
        node.let_go("disk")
        assert writer.wait(PATIENCE_S) == 0
    primary.kill()
    follower.kill()


def a_deadlock_starves_the_watchdog(processes):
    node = Service(processes, "deadlock").run("WATCHDOG_USEC=200000")
    node.says(FED)
    with open(f"{node.stuck}/deadlock", "w"):
        pass
    node.await_log("possible deadlock: thread")
    node.await_watchdog_timeout(0.4)
    node.kill()
    node.run("WATCHDOG_USEC=200000").says(r"^STATUS=Deadlocked while starting \(\d+ s\)$", never="^READY")  # it asks for no time
    node.kill()


def a_service_manager_that_is_not_there_costs_a_warning(processes):
    for name, address, warning in (("gone", f"/proc/{os.getpid()}/cwd/nobody", "cannot send the notification READY=1"),
                                   ("odd", "nonsense", "is not the address")):
        node = Service(processes, name).run(f"NOTIFY_SOCKET={address}")
        await_(warning, lambda node=node, warning=warning: warning in node.log() and "ready role=" in node.log())
        assert node.call("PING") == "PONG"
        node.kill()


play(a_life_from_ready_to_stopping, a_reload_fails_if_the_node_refuses_its_file, a_long_recovery_tells_how_far_it_is_and_asks_for_time,
     a_node_that_waits_for_its_coordinator_says_so_and_asks_for_no_time, a_disk_that_hangs_is_no_deadlock,
     a_deadlock_starves_the_watchdog, a_service_manager_that_is_not_there_costs_a_warning)
