"""Starts nodes, routers and etcd on loopback, and talks to them. Tests, demos and benchmarks share it.

    use_programs("build/release")
    with Processes("example") as processes:
        n1, n2 = Node(processes, "n1"), Node(processes, "n2")
        start_cluster((n1, n2), "--mode", "sync")
        n1.await_followers(1)
        n2.await_lsn("applied_lsn", n1.set("k", "v"))

It needs only the standard library, except for `client` and `redis`, which return redis-py clients.
"""

import base64
import contextlib
import functools
import glob
import io
import json
import os
import pathlib
import re
import signal
import socket
import ssl
import subprocess
import time

from processes import HOST, PATIENCE_S, PatientReader, await_, eventually, fetch, free_ports

# With the product's defaults, a busy machine could disconnect a follower or abort a script.
PATIENT = {"--peer-timeout": "60s", "--script-timeout": "30s"}


# ---- commands ----------------------------------------------------------------------------------------------------------


def use_programs(directory):
    """Puts a build's programs first on the PATH."""
    assert os.path.exists(f"{directory}/dabbawal-primary"), f"{directory} has no dabbawal-primary"
    os.environ["PATH"] = f"{os.path.abspath(directory)}:{os.environ['PATH']}"


def preloaded(library):
    """Returns the environment of a process that loads the library before those that this process passes on."""
    return {"LD_PRELOAD": f"{library} {os.environ.get('LD_PRELOAD', '')}".strip()}


def faked_clock(**settings):
    """Returns the environment of a process whose wall clock libfaketime changes. It does not work with a sanitizer."""
    libraries = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1") + glob.glob("/usr/lib*/faketime/libfaketimeMT.so.1")
    assert libraries, "libfaketime is not installed"
    return {**preloaded(libraries[0]), "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1", **settings}


def execute(*command, stdin="", env=None, **options):
    """Returns the CompletedProcess. `env` adds to the environment. The output is bytes if `stdin` is."""
    text = {"errors": "replace"} if isinstance(stdin, str) else {}
    options = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "timeout": 2 * PATIENCE_S, **text, **options}
    return subprocess.run([str(word) for word in command], input=stdin, env={**os.environ, **(env or {})}, check=False, **options)


def run(*command, code=0, **options):
    """Returns all that the command prints. It must exit with `code`, unless that is None."""
    done = execute(*command, stderr=subprocess.STDOUT, **options)
    assert code in (None, done.returncode), f"{command}: exit code {done.returncode}: {done.stdout}"
    return done.stdout


tool, dabbawal = functools.partial(execute, "dabbawal"), functools.partial(run, "dabbawal")


# ---- the Redis protocol ------------------------------------------------------------------------------------------------


class Refused(Exception):
    """An error reply."""


def attempt(function, *arguments):
    """Returns None if the server is unreachable or replies with an error."""
    with contextlib.suppress(OSError, Refused):
        return function(*arguments)
    return None


def tls_context(directory, certificate=True):
    """Trusts the directory's ca.crt, and presents its tls.crt."""
    context = ssl.create_default_context(cafile=f"{directory}/ca.crt")
    if certificate:
        context.load_cert_chain(f"{directory}/tls.crt", f"{directory}/tls.key")
    return context


def encode(command):
    """A string is sent as it is, as an inline command. Anything else is a sequence of words."""
    if isinstance(command, str):
        return f"{command}\r\n".encode()
    words = [word if isinstance(word, bytes) else str(word).encode(errors="surrogateescape") for word in command]
    return b"*%d\r\n%s" % (len(words), b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words))


def read_reply(stream):
    """Returns the bytes of one reply, and its value: bytes, an int, None, a Refused, or a list of these."""
    line = stream.readline()
    if not line.endswith(b"\r\n"):
        raise ConnectionError("the server closed the connection")
    kind, rest = line[:1], line[1:-2]
    if kind == b"_" or (kind in b"$*" and rest == b"-1"):
        return line, None
    if kind in b"$=":
        body = stream.read(int(rest) + 2)
        if len(body) < int(rest) + 2:
            raise ConnectionError("the server closed the connection within a reply")
        return line + body, body[:-2]
    if kind in b"*~>%":
        items = [read_reply(stream) for _ in range(int(rest) * (2 if kind == b"%" else 1))]
        return line + b"".join(raw for raw, _ in items), [value for _, value in items]
    return line, Refused(rest.decode(errors="replace")) if kind == b"-" else int(rest) if kind == b":" else rest


def _as_text(value):
    if isinstance(value, list):
        return [_as_text(item) for item in value]
    return value.decode(errors="surrogateescape") if isinstance(value, bytes) else value


class Client(contextlib.AbstractContextManager):
    """One connection to a port or a Unix socket. It never reconnects. `login` has the arguments of AUTH."""

    def __init__(self, where, tls=None, login=(), timeout_s=PATIENCE_S):
        if isinstance(where, int):
            self.socket = socket.create_connection((HOST, where), timeout_s)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        else:
            self.socket, path = socket.socket(socket.AF_UNIX), os.open(where, os.O_PATH)
            self.socket.settimeout(timeout_s)
            try:
                self.socket.connect(f"/proc/self/fd/{path}")  # the real path may be too long for a socket address
            finally:
                os.close(path)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=HOST)
        self.file = io.BufferedReader(PatientReader(self.socket))
        if login:
            self.call("AUTH", *login)

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.file.close()
        self.socket.close()

    def send(self, *commands):
        self.socket.sendall(b"".join(map(encode, commands)))
        return self

    def raw(self):
        """Returns the next reply as it was sent."""
        return read_reply(self.file)[0]

    def reply(self, binary=False):
        """Returns the next reply, or raises Refused. As text, any bytes survive being sent back."""
        value = read_reply(self.file)[1]
        if isinstance(value, Refused):
            raise value
        return value if binary else _as_text(value)

    def call(self, *words):
        return self.send(words).reply()

    def pipeline(self, *commands):
        self.send(*commands)
        return [self.reply() for _ in commands]

    def ask(self, *words):
        """Like `call`, but returns the text of an error reply."""
        try:
            return self.call(*words)
        except Refused as error:
            return str(error)


# ---- servers -----------------------------------------------------------------------------------------------------------


class Server:
    """A program with reserved ports and a log. A subclass gives its `program`, its `options` and `is_ready`.

    `tls` (an SSLContext) and `login` (user, password) apply to the connections that this object makes.
    """

    def __init__(self, processes, name, env=None):
        self.processes, self.name, self.dir, self.env = processes, name, f"{processes.dir}/{name}", env or {}
        self.process, self.flags, self.tls, self.login = None, (), None, ()
        self.log_path, self.log_start = pathlib.Path(f"{self.dir}.log"), 0

    def command(self, *flags):
        """A flag replaces the option of the same name."""
        given = {str(flag).partition("=")[0] for flag in flags}
        return [self.program(given), *(word for option in self.options().items() if option[0] not in given for word in option), *flags]

    def start(self, *flags, wait=True):
        """Without flags, it uses those of the last start."""
        self.flags, self.log_start = flags or self.flags, len(self.log())
        self.process = self.processes.run(self.name, *self.command(*self.flags), env=self.env)
        return self.await_ready() if wait else self

    def await_ready(self):
        await_(f"{self.name} to start", lambda: not self.is_running() or self.is_ready())
        assert self.is_running(), f"{self.name} has exited with code {self.process.returncode}: {self.log()[self.log_start:]}"
        return self

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def wait(self):
        """Returns the exit code."""
        code = self.process.wait(PATIENCE_S)
        if "redis" in vars(self):
            self.redis.connection_pool.disconnect()
        return code

    def stop(self):
        self.thaw()
        self.process.terminate()
        assert self.wait() == 0, f"{self.name} has exited with code {self.process.returncode}"
        return self

    def kill(self):
        self.process.kill()
        self.wait()
        return self

    def restart(self, *flags):
        return self.stop().start(*flags)

    def freeze(self):
        """Returns once all its threads have stopped."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def is_frozen(self):
        return pathlib.Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(") ")[2].startswith("T")

    def thaw(self):
        self.process.send_signal(signal.SIGCONT)

    def log(self):
        """Returns the output of all its runs."""
        return self.log_path.read_text(errors="replace") if self.log_path.exists() else ""

    def await_log(self, *parts):
        eventually(f"{parts} in the log of {self.name}", self.log, lambda log: all(part in log for part in parts))

    def request(self, path, body=None, headers=None):
        """Returns the status code, the headers and the text."""
        login = {"Authorization": f"Basic {base64.b64encode(':'.join(self.login).encode()).decode()}"} if self.login else {}
        return fetch(self.http, path, body, {**login, **(headers or {})}, tls=self.tls)

    def page(self, path):
        """Returns the status code, a space and the text."""
        code, _, text = self.request(path)
        return f"{code} {text}"

    def get(self, path):
        code, _, text = self.request(path)
        assert code == 200, f"{self.name}: {path}: {code} {text}"
        return text

    def ok(self, path):
        return (attempt(self.request, path) or [None])[0] == 200


class RespServer(Server):
    """A server for Redis clients, at the port `resp`. `call`, `ask` and `pipeline` use a new connection each time."""

    @property
    def address(self):
        return f"{HOST}:{self.resp}"

    def connect(self, **options):
        return Client(self.resp, **{"tls": self.tls, "login": self.login, **options})

    def call(self, *words):
        with self.connect() as client:
            return client.call(*words)

    def ask(self, *words):
        with self.connect() as client:
            return client.ask(*words)

    def pipeline(self, *commands):
        with self.connect() as client:
            return client.pipeline(*commands)

    def client(self, db=0, **options):
        import redis
        return redis.Redis(HOST, self.resp, db, socket_timeout=PATIENCE_S, **options)

    @functools.cached_property
    def redis(self):
        return self.client()


class Node(RespServer):
    """A daemon. It is a follower if it has `follows` (a Node), the flag --primary or the role "follower".

    `programs` is the directory of another build or release. `defaults` are options for every start.
    """

    def __init__(self, processes, name, follows=None, role=None, programs=None, defaults=PATIENT, env=None, ports=None):
        super().__init__(processes, name, env)
        self.follows, self.role, self.programs, self.defaults = follows, role, programs, defaults
        self.listen, self.resp, self.http = ports or free_ports(3)
        processes.nodes.append(self)

    @property
    def peer(self):
        """The address for other nodes."""
        return f"{HOST}:{self.listen}"

    def program(self, given):
        role = self.role or ("follower" if self.follows or "--primary" in given else "primary")
        return os.path.join(self.programs or "", f"dabbawal-{role}")

    def options(self):
        return {"--data": self.dir, "--listen": self.peer, "--resp": self.address, "--http": f"{HOST}:{self.http}",
                **({"--primary": self.follows.peer} if self.follows else {}), **self.defaults}

    def is_ready(self):
        """A node with --log-file, or a --log-level above info, needs start(wait=False)."""
        return " ready role=" in self.log()[self.log_start:]

    def audit_log(self):
        """Returns the complete lines as one text. A background thread creates the file and writes it."""
        path = pathlib.Path(self.dir, "audit.log")
        text = path.read_text(errors="replace") if path.exists() else ""
        return text[:text.rfind("\n") + 1]

    def audit_entries(self):
        return [json.loads(line) for line in self.audit_log().split("\n")[:-1]]

    def admin(self, *words):
        """Like `call`, but through the local socket, which a node has if it has TLS or users."""
        local = f"{self.dir}/admin.sock"
        if not os.path.exists(local):
            try:
                return self.call(*words)
            except Refused as error:
                if not str(error).startswith("NOAUTH"):
                    raise
            await_(f"the local socket of {self.name}", lambda: os.path.exists(local))
        with self.connect_when_listening(local) as client:
            return client.call(*words)

    def connect_when_listening(self, path):
        """The file of a Unix socket appears at bind(), and connections are refused until listen()."""
        deadline = time.monotonic() + PATIENCE_S
        while True:
            try:
                return Client(path)
            except ConnectionRefusedError:
                if not self.is_running() or time.monotonic() > deadline:
                    raise
                time.sleep(0.01)

    def status(self):
        return json.loads(self.admin("DW.STATUS"))

    def problems(self):
        return {problem["problem"] for problem in self.status()["problems"]}

    def metric(self, name, labels=""):
        """Returns the values of the series whose labels contain the regular expression."""
        return [float(value) for value in re.findall(rf"^dabbawal_{name}\{{.*{labels}.*\}} (\S+)$", self.get("/metrics"), re.M)]

    def checksum(self):
        """Returns the hash of its data."""
        return self.admin("DW.CHECKSUM")[2]

    def set(self, key, value, *options):
        """Returns the LSN."""
        return int(self.pipeline(("SET", key, value, *options), ["DW.LSN"])[1])

    def await_status(self, what, good):
        """Returns the first status that is good."""
        return eventually(f"{what} at {self.name}", self.status, good)

    def await_lsn(self, which, lsn):
        self.await_status(f"{which} {lsn}", lambda status: status[which] >= lsn)

    def await_followers(self, count, counting=True):
        """Waits until exactly that many followers stream and, with `counting`, count for its writes.

        A follower hears of its primary a moment later, and a command that is sent to it needs that."""
        status = self.await_status(f"{count} followers", lambda status: count == sum(
            f["state"] == "streaming" and (not counting or f["counts"]) for f in status["followers"]))
        if status["role"] != "primary" or self.programs:
            return
        streaming = {f["listen_address"] for f in status["followers"] if f["state"] == "streaming"}
        for node in self.processes.nodes:
            if node.peer in streaming and node.is_running() and not node.is_frozen() and not node.programs:
                await_(f"{node.name} to know its primary", functools.partial(node.knows_primary, status["node_id"]))

    def knows_primary(self, node_id):
        """Also true if the node cannot be asked, for example because it has no port for clients."""
        status = attempt(self.status)
        return not status or (status["primary_node"] == node_id and status["primary_client"])

    def await_probe(self):
        """A new primary logs a probe write once its followers have caught up. Returns its LSN, or None without a failover."""
        status = self.await_status("the probe write", lambda status: not status["last_failover"] or status["last_failover"]["verified"])
        return (status["last_failover"] or {}).get("probe_lsn")

    def await_archived(self, lsn=None):
        """The default is its last commit. Returns the LSN."""
        lsn = lsn or self.status()["commit_lsn"]
        self.await_status(f"LSN {lsn} in the archive", lambda status: status["archive"]["archived_lsn"] >= lsn)
        return lsn

    def await_finding(self, name):
        return await_(f"{name} at {self.name}", lambda: next((f for f in self.status()["findings"] if f["finding"] == name), None))


class Router(RespServer):
    """It is ready when it has found the primary."""

    def __init__(self, processes, *seeds, name="router", env=None):
        super().__init__(processes, name, env)
        self.seeds, (self.resp, self.http) = seeds, free_ports(2)

    def program(self, _given):
        return "dabbawal-router"

    def options(self):
        return {"--nodes": ",".join(seed.address for seed in self.seeds), "--resp": self.resp, "--http": self.http}

    def is_ready(self):
        return self.ok("/readyz")

    def status(self):
        return json.loads(self.get("/status"))

    def followers(self):
        status = self.status()
        return [n for n in status["nodes"] if n["role"] == "follower" and n["epoch"] == status["epoch"]]

    def node(self, node):
        """Returns what it knows about that node."""
        return next(n for n in self.status()["nodes"] if n["address"] == node.address)

    def await_followers(self, count):
        await_("the router to find the followers", lambda: len(self.followers()) >= count)
        return self

    def await_primary(self, node):
        await_("the router to find the new primary", lambda: self.status()["primary"] == node.address)


class Etcd(Server):
    """One member, by default the only one. Its clients use the port `http`. `token` is that of a user who has logged in."""

    def __init__(self, processes, name="etcd"):
        super().__init__(processes, name)
        self.token, (self.http, self.listen) = None, free_ports(2)

    @property
    def url(self):
        return f"etcd{'s' if self.tls else ''}://{HOST}:{self.http}"

    def program(self, _given):
        return "etcd"

    def options(self):
        client, peer = f"http://{HOST}:{self.http}", f"http://{HOST}:{self.listen}"
        return {"--name": self.name, "--data-dir": self.dir, "--listen-client-urls": client, "--advertise-client-urls": client,
                "--listen-peer-urls": peer, "--initial-advertise-peer-urls": peer, "--initial-cluster": f"{self.name}={peer}", "--bcrypt-cost": 4}

    def is_ready(self):
        return self.ok("/health")

    def coordinator(self, cluster="shop"):
        """Returns the flags that name the cluster in this etcd, for the CLI."""
        return "--coordinator", self.url, "--cluster-name", cluster

    def node_flags(self, cluster="shop"):
        """A busy machine does not end such a long lease. A killed primary refuses connections, so it is replaced early."""
        return *self.coordinator(cluster), "--lease-ttl", "60s"

    def call(self, path, **body):
        """Calls the JSON API. Keys are given as text."""
        code, _, text = self.request(f"/v3/{path}", json.dumps(_with_base64_keys(body)), {"Authorization": self.token} if self.token else {})
        if code != 200:
            raise Refused(text)
        return json.loads(text)

    def value(self, key):
        """Returns None if the key does not exist."""
        found = self.call("kv/range", key=key).get("kvs")
        return base64.b64decode(found[0].get("value", "")).decode() if found else None

    def revoke_lease(self, node_id, cluster="shop"):
        """Ends the lease of a member that has its key. etcd keeps the real time, so a skip of the clock does not do that."""
        self.call("lease/revoke", ID=self.call("kv/range", key=f"/dabbawal/{cluster}/members/{node_id}")["kvs"][0]["lease"])

    def add_users(self, password):
        """Adds root, and dw with that password and access to the keys of all clusters."""
        for name, secret in ("root", "root"), ("dw", password):
            self.call("auth/user/add", name=name, password=secret)
            self.call("auth/role/add", name=name)
            self.call("auth/user/grant", user=name, role=name)
        self.call("auth/role/grant", name="dw", perm=_with_base64_keys({"permType": "READWRITE", "key": "/dabbawal/", "range_end": "/dabbawal0"}))

    def log_in(self):
        self.token = None
        self.token = self.call("auth/authenticate", name="root", password="root")["token"]


def _with_base64_keys(fields):
    return {name: base64.b64encode(value.encode()).decode() if name in ("key", "range_end") else value for name, value in fields.items()}


# ---- clusters ----------------------------------------------------------------------------------------------------------


def peers(*nodes):
    return "--peers", ",".join(node.peer for node in nodes)


def start_cluster(nodes, *flags, own=lambda node: ()):
    """The first node is the primary. The ids are 1, 2 and so on. `own` returns further flags of one node."""
    for number, node in enumerate(nodes, 1):
        primary = ("--primary", nodes[0].peer) if number > 1 else ()
        node.start("--node-id", number, "--name", node.name, *peers(*nodes), *flags, *own(node), *primary)


def await_failover_ready(*nodes):
    for node in nodes:
        node.await_status("a failover to be possible", lambda status: status["failover"].startswith("ready"))


def await_primary(nodes):
    """Returns the only one of the running nodes that takes writes."""
    def only():
        leading = [node for node in nodes if node.is_running() and node.ok("/primary")]
        return len(leading) == 1 and leading[0]
    return await_("a primary", only)


def await_settled(nodes):
    """Returns the primary, once all other nodes follow it and count for its writes."""
    def settled():
        assert all(node.is_running() for node in nodes), "a node has exited"
        primary = await_primary(nodes)
        counting = sum(f["state"] == "streaming" and f["counts"] for f in primary.status()["followers"])
        return counting == len(nodes) - 1 and all(node is primary or node.ok("/replica") for node in nodes) and primary
    return await_("the cluster to settle", settled)


def patiently(node):
    """Returns the flags that let a switchover or a promotion in the node's scene wait for slow peers.

    There are none while a node is frozen, because the wait for a frozen peer uses up half of the timeout."""
    frozen = any(other.is_running() and other.is_frozen() for other in node.processes.nodes)
    return () if frozen else ("--timeout", str(PATIENCE_S * 1000))


def kill_and_promote(old, *followers, force=False):
    """Returns the new primary. It must have the longest log, and the logs can still grow just after the kill."""
    def promote():
        new = max(followers, key=lambda node: node.status()["written_lsn"])
        done = tool("promote", new.resp, *["--force"] * force, *patiently(new))
        assert done.returncode == 0 or ("STALE" in done.stderr and "than this node" in done.stderr), done
        return done.returncode == 0 and new

    old.kill()
    return await_("the promotion", promote)
