"""Simulates the runbooks' hosts on this machine and runs a page's commands on them. Tests that import it take SOURCE_DIR BUILD_DIR.

Each host is a loopback address and a directory. stand_in.sh provides ssh, systemctl and similar commands. Host names, ports and paths
are replaced before a command runs, and the replacements are reversed in its output.

In an `sh` block, the `#> ...` lines after a command are its expected output. Each must match a line of the output, in order. `...`
matches any text, and a space matches any run of whitespace. `#> (exit code N)` sets the expected exit code, which defaults to 0.
A read-only command is retried until its output matches.
"""

import concurrent.futures
import contextlib
import functools
import glob
import json
import os
import pathlib
import random
import re
import signal
import subprocess
import sys
import time
from dataclasses import dataclass, field

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Client, Etcd
from processes import HOST, PATIENCE_S, Processes, await_, free_ports
from scenes import SOURCE

HOSTS = "db1", "db2", "db3", "db4"
PORTS = "7400", "7401", "7402", "6400", "6401", "6402", "8400", "8401", "8402"
STAND_INS = "ssh", "scp", "systemctl", "journalctl", "apt", "chown", "runuser"
FOLDERS = "etc/dabbawal", "etc/prometheus", "var/lib/dabbawal", "var/log/dabbawal", "run", "root"
LOOKS = re.compile(r"\bdabbawal (status|doctor|backups|diverged list|member list|drill .* --dry-run|config \S+( [a-z-]+)*$)|\b(curl|journalctl|tail|ls) |cli .* GET ")
VERDICTS = 0, 5, 6  # of a doctor that is asked no question: they go by this machine's disk and load, too


@dataclass
class Command:
    text: str
    prints: list = field(default_factory=list)
    code: int = 0

    def is_whole(self):
        first, *rest = self.text.split("\n")
        if first.startswith("for ") and not first.endswith("done"):
            return rest[-1:] == ["done"]
        if "<<" in first:
            return rest[-1:] == ["EOF"]
        return not self.text.endswith("\\")

    def is_met_by(self, code, output):
        lines = iter(output.splitlines())
        codes = VERDICTS if not self.code and re.search(r"dabbawal doctor (?!.*--re)", self.text) else (self.code,)
        return code in codes and all(any(re.fullmatch(pattern(shown), line.strip()) for line in lines) for shown in self.prints)


def pattern(shown):
    return ".*".join(r"\s+".join(map(re.escape, re.split(r"\s+", part))) for part in shown.strip().split("..."))


def commands_of(block):
    commands = []
    for line in block.splitlines():
        if commands and not commands[-1].is_whole():
            commands[-1].text += "\n" + line
        elif code := re.fullmatch(r"#> \(exit code (\d+)\)", line):
            commands[-1].code = int(code[1])
        elif line.startswith("#> "):
            commands[-1].prints.append(line[3:])
        elif line and not line.startswith("#"):
            commands.append(Command(line))
    return commands


def with_patience(text):
    """Without --timeout, a change of roles waits only 2.5 seconds for the other nodes."""
    return re.sub(r"\bdabbawal (promote|switchover) (?!.*--timeout)", r"\g<0>--timeout 30s ", text)


@contextlib.contextmanager
def meanwhile(function, *arguments):
    """Runs the function in another thread, and waits for it at the end of the block."""
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        call = pool.submit(function, *arguments)
        try:
            yield
        finally:
            call.result()


def stands_still(pid):
    try:
        return all(pathlib.Path(stat).read_text().rsplit(")", 1)[1].split()[0] == "T" for stat in glob.glob(f"/proc/{pid}/task/*/stat"))
    except OSError:  # a thread has ended meanwhile
        return False


class Page:
    """Its blocks are run in their order, and each once."""

    def __init__(self, site, path):
        self.site, self.path, self.left, heading = site, path, [], ""
        with open(f"{SOURCE}/docs/{path}") as f:
            for found in re.finditer(r"^#+ ([^\n]*)|^```(\w*)\n(.*?)^```", f.read(), re.M | re.S):
                heading = found[1] or heading
                if found[2] == "sh":
                    self.left.append((heading, found[3]))

    def __enter__(self):
        return self

    def __exit__(self, failed, *_):
        assert failed or not self.left, f"{self.path}: nothing runs the commands under '{self.left[0][0]}'"

    def run(self, heading, examples=None):
        """The next block, which stands under that heading. Returns what it prints. examples: what replaces its LSNs, times and so on."""
        found, block = self.left.pop(0)
        assert found == heading, f"{self.path}: the next commands stand under '{found}', not '{heading}'"
        for example, real in (examples or {}).items():
            assert example in block, f"{self.path}, {heading}: '{example}' is not there"
            block = block.replace(example, str(real))
        return "".join(self.site.obey(command, f"{self.path}, {heading}") for command in commands_of(block))

    def run_rest(self):
        while self.left:
            self.run(self.left[0][0])


class Site(Processes):
    def __init__(self, name):
        super().__init__(name)
        net = f"127.{random.randrange(100, 250)}.{random.randrange(100, 250)}"
        self.names = {host: f"{net}.{101 + i}" for i, host in enumerate(HOSTS)}
        self.names.update(zip(PORTS, map(str, free_ports(len(PORTS))), strict=True))
        self.paths = {"/var/backups/": f"{self.dir}/shared/", "/usr/share/doc/dabbawal/": f"{SOURCE}/docs/",
                      "/etc/": f"{self.dir}/here/etc/", "/var/": f"{self.dir}/here/var/"}
        for host in "here", *HOSTS:
            for folder in FOLDERS:
                os.makedirs(self.path(host, f"/{folder}"))
        os.makedirs(f"{self.dir}/shared/dabbawal")
        os.mkdir(f"{self.dir}/bin")
        for program in STAND_INS:
            os.symlink(f"{SOURCE}/tests/operations/stand_in.sh", f"{self.dir}/bin/{program}")
        self.env = {"PATH": f"{self.dir}/bin:{os.environ['PATH']}", "SITE": self.dir, "HOST": "here", "TMPDIR": self.dir,
                    "LC_ALL": "C.UTF-8"}
        with open(f"{self.dir}/shell", "w") as f:
            f.write(f"cd {self.dir}/here/root\n")

    def __exit__(self, failed, *rest):
        for pid_file in glob.glob(f"{self.dir}/*/run/*.pid"):
            with contextlib.suppress(OSError, ValueError), open(pid_file) as f:
                os.kill(int(f.read()), signal.SIGKILL)
        await_("the nodes have ended", lambda: not glob.glob(f"{self.dir}/*/run/*.pid"))
        for log in sorted(glob.glob(f"{self.dir}/*/run/*.log")) if failed else ():
            with open(log, errors="replace") as f:
                print(self.as_shown(f"== {os.path.relpath(log, self.dir)}\n" + "".join(f.readlines()[-12:])))
        super().__exit__(failed, *rest)

    @functools.cached_property
    def etcd(self):
        """Starts it. Is the pages' example of its members, and what replaces that."""
        return {"e1:2379,e2:2379,e3:2379": f"{HOST}:{Etcd(self).start().http}"}

    def path(self, host, path):
        return f"{self.dir}/{self.names.get(host, host)}{path}"

    def page(self, path):
        return Page(self, path)

    def as_run(self, text):
        def place(found):
            prefix = next((p for p in self.paths if found[0].startswith(p)), None)
            assert prefix or found[0] == "/dev/null", f"{found[0]} would be this machine's own, in: {text}"
            return self.paths[prefix] + found[0][len(prefix):] if prefix else found[0]

        text = re.sub(r"\b(db\d|\d{4})\b", lambda found: self.names.get(found[0], found[0]), text)
        return re.sub(r"(?:(?<=[\s='\":>])|(?<=file://))/(?!/)[a-z]+/[\w/.-]*", place, text)

    def as_shown(self, text):
        text = re.sub(re.escape(self.dir) + r"/(here|[\d.]+)/", "/", text).replace(f"{self.dir}/shared/", "/var/backups/")
        for name, real in self.names.items():
            text = text.replace(real, name) if name in HOSTS else re.sub(f"(?<=:){real}\\b", name, text)
        return text

    def shell(self, text):
        """The exit code and all that is printed. Variables that are exported, functions and the directory stay for the next one."""
        state = f"{self.dir}/shell"
        script = f". {state}; set -e -o pipefail\n{self.as_run(with_patience(text))}\n{{ declare -px; declare -f; echo \"cd '$PWD'\"; }} >{state}"
        done = subprocess.run(["bash", "-c", script], env=self.env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, errors="replace", timeout=2 * PATIENCE_S, check=False)
        return done.returncode, self.as_shown(done.stdout)

    def obey(self, command, where):
        until, pause = time.monotonic() + PATIENCE_S, 0.05
        while not command.is_met_by(*(seen := self.shell(command.text))):
            if not LOOKS.search(command.text) or time.monotonic() > until:
                sys.exit("\n".join([f"{where}: {command.text}", f"-- the page shows, with exit code {command.code}:", *command.prints,
                                    f"-- it printed, with exit code {seen[0]}:", seen[1]]))
            time.sleep(pause := min(2 * pause, 1))
        if "--show" in sys.argv:
            print(f"$ {command.text}\n{seen[1]}", end="", flush=True)
        return seen[1]

    def do(self, text):
        """What brings a page's situation about, or checks what has come of it."""
        return self.obey(commands_of(text)[0], "the test")

    def status(self, host):
        with Client(self.path(host, "/var/lib/dabbawal/shop/admin.sock")) as client:
            return json.loads(client.call("DW.STATUS"))

    def await_followers(self, primary, count):
        """Until so many count, and have applied all or lag on purpose."""
        def there():
            followers = self.status(primary)["followers"]
            return sum(f["state"] == "streaming" and (f["lag_lsns"] == 0 or f["delayed"]) and f["counts"] for f in followers) == count

        await_(f"{count} followers of {primary}", there)

    def signal(self, host, number):
        pid_file = self.path(host, "/run/shop.pid")
        with open(pid_file) as f:
            pid = int(f.read())
        os.kill(pid, number)
        if number == signal.SIGSTOP:
            await_(f"{host} stands still", lambda: stands_still(pid))
        if number == signal.SIGKILL:
            await_(f"{host} has ended", lambda: not os.path.exists(pid_file))

    def set_up_cluster(self):
        with self.page("operations/three-nodes.md") as page:
            page.run_rest()
        self.await_followers("db1", 2)
