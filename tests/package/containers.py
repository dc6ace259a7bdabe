"""A small substitute for a container engine, built on namespaces. It reads the Containerfile, the Compose file and the StatefulSet.

The caller must be root, in mount, network and PID namespaces of its own. Names come only from a hosts file, so no DNS query is made.
"""

import dataclasses
import glob
import http.client
import itertools
import json
import os
import pathlib
import re
import shlex
import shutil
import signal
import ssl
import subprocess

import yaml
from processes import PATIENCE_S, await_

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
PROGRAMS = "dabbawal", "dabbawal-primary", "dabbawal-router"
NUMBERS = itertools.count(2)  # of network namespaces and IP addresses


def sh(script):
    subprocess.run(["sh", "-ec", script], check=True, timeout=PATIENCE_S)


def size(text):
    number, unit = re.fullmatch(r"(\d+)(m|g|Mi|Gi)", text).groups()
    return int(number) << (20 if unit in ("m", "Mi") else 30)


# ---- images ------------------------------------------------------------------------------------------------------------


@dataclasses.dataclass
class Image:
    steps: list = dataclasses.field(default_factory=list)
    env: dict = dataclasses.field(default_factory=lambda: {"PATH": PATH})
    command: tuple = ()
    user: str = "0:0"


def read_images(containerfile):
    """Returns the stages by their names. An instruction that this cannot imitate is an error."""
    images = {}
    for line in re.sub(r"(?m)^#.*\n", "", pathlib.Path(containerfile).read_text()).replace("\\\n", "").splitlines():
        instruction, _, rest = line.partition(" ")
        if instruction == "FROM":
            image = images[re.fullmatch(r"debian:12-slim AS (\w+)", rest)[1]] = Image()
        elif instruction in ("RUN", "COPY"):
            assert image.user == "0:0", line
            image.steps.append((instruction, rest))
        elif instruction == "ENV":
            image.env.update(word.split("=", 1) for word in shlex.split(rest))
        elif instruction == "USER":
            image.user = rest
        elif instruction == "CMD":
            image.command = json.loads(rest)
        else:
            assert instruction in ("VOLUME", "EXPOSE", ""), line
    return images


def build_image(image, root, context):
    """Runs the steps in an empty Debian system. apt needs this machine's network."""
    proxies = {name: os.environ[name] for name in ("http_proxy", "https_proxy") if name in os.environ}
    for instruction, rest in image.steps:
        if instruction == "COPY":
            pattern, target = rest.split()
            [source] = glob.glob(f"{context}/{pattern}")
            shutil.copy(source, root + target)
        else:
            done = subprocess.run(["chroot", root, "sh", "-c", rest], env={"PATH": PATH, **proxies}, capture_output=True, text=True, check=False)
            assert done.returncode == 0, f"{rest}: {done.stdout[-2000:]}{done.stderr}"


def borrow_root(root, build):
    """Makes a root from this machine's /usr and a build's programs."""
    sh(f"""mkdir -p {root}/usr {root}/etc; cd {root}; mount --bind -o ro /usr usr; mount -t tmpfs tmpfs usr/local/bin
        for name in bin sbin lib lib64; do ln -s usr/$name $name; done
        for name in {" ".join(PROGRAMS)}; do touch usr/local/bin/$name; mount --bind -o ro {build}/$name usr/local/bin/$name; done""")


# ---- containers --------------------------------------------------------------------------------------------------------


class Engine:
    """Runs containers from one read-only root, on a network that has no route to anywhere else."""

    def __init__(self, processes, root, images):
        self.processes, self.root, self.images, self.hosts = processes, root, images, {"localhost": "127.0.0.1"}
        self.hosts_fd = os.open(f"{root}/etc/hosts", os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o644)  # stays writable
        self.publish_hosts()
        sh(f"""cd {root}; mkdir -p proc dev sys/fs/cgroup data var/lib/dabbawal etc/dabbawal/tls
            echo 'hosts: files' >etc/nsswitch.conf; mount --rbind . .; cd {root}
            mount --bind /dev dev; mount -o remount,bind,ro {root}
            ip link set lo up; ip link add hub type bridge; ip address add 10.62.0.1/24 dev hub; ip link set hub up""")

    def publish_hosts(self):
        os.pwrite(self.hosts_fd, "".join(f"{ip} {name}\n" for name, ip in self.hosts.items()).ljust(1000, "\n").encode(), 0)

    def close(self):
        os.close(self.hosts_fd)
        sh(f"ip link delete hub; umount --recursive --lazy {self.root}")


class Container:
    """`cgroup_file` gets the memory limit. It is a plain file, so nothing enforces the limit."""

    def __init__(self, engine, name, image, env, volumes=(), command=None, user=None, memory=None, cgroup_file="memory.max"):
        self.engine, self.name, self.dir = engine, name, f"{engine.processes.dir}/{name}"
        self.env, self.command = {**image.env, **env}, command or image.command
        self.uid, self.gid = map(int, (user or image.user).split(":"))
        assert self.uid != 0
        self.mounts = {path: f"{self.dir}/volume" for path in volumes} | {"/sys/fs/cgroup": f"{self.dir}/cgroup"}
        limit = pathlib.Path(self.dir, "cgroup", cgroup_file)
        limit.parent.mkdir(parents=True)
        limit.write_text(f"{memory or 'max'}\n")
        self.replace_volume()
        self.process = self.number = self.ip = None

    def replace_volume(self):
        shutil.rmtree(f"{self.dir}/volume", ignore_errors=True)
        os.makedirs(f"{self.dir}/volume/lost+found", 0o700)
        os.chown(f"{self.dir}/volume", self.uid, self.gid)

    def as_user(self, command):
        return ["setpriv", f"--reuid={self.uid}", f"--regid={self.gid}", "--clear-groups", "--no-new-privs", "--bounding-set=-all",
                "--pdeathsig=keep", "env", "-i", *(f"{name}={value}" for name, value in self.env.items()), *command]

    def start(self):
        """Each start has a new IP address."""
        engine, n = self.engine, next(NUMBERS)
        self.number, self.ip = n, f"10.62.0.{n}"
        sh(f"""ip netns add c{n}; ip link add v{n} master hub up type veth peer eth0 netns c{n}
            ip -n c{n} address add {self.ip}/24 dev eth0; ip -n c{n} link set eth0 up; ip -n c{n} link set lo up""")
        mounts = "".join(f"mount --bind {source} .{target}; " for target, source in self.mounts.items())
        self.process = engine.processes.run(
            self.name, "nsenter", f"--net=/run/netns/c{n}", "unshare", "--mount", "--pid", "--fork", "--kill-child", "sh", "-ec",
            f'cd {engine.root}; mount -t proc proc proc; {mounts} exec chroot . "$@"', "sh", *self.as_user(self.command))
        program = os.path.basename(self.command[0])[:15]
        await_(f"{self.name} to run as process 1", lambda: self.pid() and self.read_proc("comm").strip() == program)
        engine.hosts[self.name] = self.ip
        engine.publish_hosts()
        return self

    def pid(self):
        assert self.process.poll() is None, f"{self.name} has exited with code {self.process.returncode}"
        return pathlib.Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().strip()

    def read_proc(self, name):
        return pathlib.Path(f"/proc/{self.pid()}/{name}").read_text()

    def stop(self, number=signal.SIGTERM):
        """Returns the exit code. Its name then does not resolve, and its address does not respond."""
        os.kill(int(self.pid()), number)
        code = self.process.wait(PATIENCE_S)
        sh(f"ip link delete v{self.number}; ip netns delete c{self.number}")
        del self.engine.hosts[self.name]
        self.engine.publish_hosts()
        return code

    def execute(self, *command):
        return subprocess.run(["nsenter", f"--target={self.pid()}", "--mount", "--pid", "--net", "--root", "--wd", *self.as_user(command)],
                              capture_output=True, text=True, timeout=PATIENCE_S, check=False)

    def log(self):
        return pathlib.Path(f"{self.dir}.log").read_text()


class Service(Container):
    """A service of a Compose file."""

    def __init__(self, engine, name, spec):
        assert spec["read_only"]
        super().__init__(engine, name, engine.images[spec["build"]["target"]], spec["environment"],
                         [volume.split(":")[1] for volume in spec.get("volumes", ())], spec.get("command"),
                         memory=size(spec["mem_limit"]) if "mem_limit" in spec else None)
        self.spec = spec

    def is_ready(self):
        kind, *command = self.spec["healthcheck"]["test"]
        assert kind == "CMD"
        return self.execute(*command).returncode == 0


class Pod(Container):
    """A pod of a StatefulSet. `secrets` maps each secret's name to a directory."""

    def __init__(self, engine, stateful_set, index, secrets):
        name, pod = f"{stateful_set['metadata']['name']}-{index}", stateful_set["spec"]["template"]["spec"]
        [self.spec], security = pod["containers"], pod["securityContext"]
        assert self.spec["securityContext"]["readOnlyRootFilesystem"]
        fields = {"metadata.name": name, "metadata.labels['apps.kubernetes.io/pod-index']": str(index)}
        env = {"DABBAWAL_PORT": "tcp://10.62.0.1:6400", "DABBAWAL_SERVICE_HOST": "10.62.0.1"}  # as for a service with a cluster IP
        for entry in self.spec["env"]:
            value = entry["value"] if "value" in entry else fields[entry["valueFrom"]["fieldRef"]["fieldPath"]]
            env[entry["name"]] = re.sub(r"\$\((\w+)\)", lambda match: env[match[1]], value)
        paths = {mount["name"]: mount["mountPath"] for mount in self.spec["volumeMounts"]}
        has_v1 = ":memory:" in pathlib.Path("/proc/self/cgroup").read_text()
        super().__init__(engine, f"{name}.{stateful_set['spec']['serviceName']}", engine.images[self.spec["image"]], env,
                         [paths[claim["metadata"]["name"]] for claim in stateful_set["spec"]["volumeClaimTemplates"]],
                         user=f"{security['runAsUser']}:{security['runAsGroup']}", memory=size(self.spec["resources"]["limits"]["memory"]),
                         cgroup_file="memory/memory.limit_in_bytes" if has_v1 else "memory.max")
        for volume in pod["volumes"]:
            copy = self.mounts[paths[volume["name"]]] = shutil.copytree(secrets[volume["secret"]["secretName"]], f"{self.dir}/{volume['name']}")
            sh(f"chown -R 0:{security['fsGroup']} {copy}; chmod 755 {copy}; chmod {volume['secret']['defaultMode']:o} {copy}/*")

    def passes(self, probe):
        """Like the kubelet, it neither checks the node's certificate nor shows one."""
        get = self.spec[probe]["httpGet"]
        [port] = [port["containerPort"] for port in self.spec["ports"] if port["name"] == get["port"]]
        assert get["scheme"] == "HTTPS" and self.pid()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        connection = http.client.HTTPSConnection(self.ip, port, timeout=self.spec[probe]["timeoutSeconds"], context=context)
        try:
            connection.request("GET", get["path"])
            return connection.getresponse().status == 200
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()

    def is_ready(self):
        return all(map(self.passes, ("startupProbe", "livenessProbe", "readinessProbe")))


def read_services(engine, path):
    return {name: Service(engine, name, spec) for name, spec in yaml.safe_load(pathlib.Path(path).read_text())["services"].items()}


def read_pods(engine, path, secrets):
    objects = {one["kind"]: one for one in yaml.safe_load_all(pathlib.Path(path).read_text())}
    service, stateful_set = objects["Service"], objects["StatefulSet"]
    # The engine starts pods without waiting for others, and publishes their names at once.
    assert stateful_set["spec"]["podManagementPolicy"] == "Parallel" and service["spec"]["publishNotReadyAddresses"]
    assert service["metadata"]["name"] == stateful_set["spec"]["serviceName"]
    return [Pod(engine, stateful_set, index, secrets) for index in range(stateful_set["spec"]["replicas"])]
