"""Runs every example in the guides for Redis clients. Usage: redis_guides_test.py SOURCE_DIR BUILD_DIR [SCENE...]

Each scene is named after its page. A page fails if it has a code block, in any language, that its scene does not run.
"""

import os
import pathlib
import re
import signal
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
sys.path.insert(0, f"{sys.argv[1]}/tests/operations")
from beside_redis import Redis
from hosts import Page, Site
from nodes import Etcd, Node, tls_context
from processes import HOST, PATIENCE_S, await_, free_ports, http_ok
from scenes import PASSWORD, SOURCE, add_user, chosen, has_lua, says

WITHOUT_EXAMPLES = "data-types", "job-queues", "long-commands"
# Commands that keep running, and what they print once they are ready.
READY = {"dabbawal-primary ": " ready role=", "subscribe ": "subscribe\n", " --follow": "caught up", " --to ": ""}


class Desk(Site):
    """A site with a second terminal, for a command that keeps running."""

    def __init__(self):
        super().__init__("guides")
        self.home, self.terminal = pathlib.Path(self.path("here", "/root")), None
        self.names["6379"] = str(*free_ports(1))
        self.paths["/dabbawal/"] = "/dabbawal/"  # a prefix in etcd, not a path
        self.do('redis-cli() { command redis-cli -e "$@"; }')  # an error reply fails the command

    def obey(self, command, where):
        if (ready := next((text for part, text in READY.items() if part in command.text), None)) is not None:
            assert not command.prints, f"{where}: nothing checks the output of {command.text}"
            self.terminal = self.run("terminal", "bash", "-c", f"cd {self.home}; exec {self.as_run(command.text)}")
            return self.await_output(ready)
        return super().obey(command, where)

    def await_output(self, text):
        log = pathlib.Path(self.dir, "terminal.log")
        await_(f"'{text}' in the terminal", lambda: text in log.read_text() or self.terminal.poll() is not None)
        says(log.read_text(), text)
        return log.read_text()

    def node(self, number=0, **options):
        return Node(self, f"n{number}", ports=[int(self.names[str(port + number)]) for port in (7400, 6400, 8400)], **options)

    def start_host(self, host, *flags):
        """The examples run on db1, so they see its data directory."""
        node = Node(self, host)
        node.dir = self.path("here" if host == "db1" else host, "/var/lib/dabbawal")
        return node.start(*self.as_run(f"--resp {host}:6400 --http {host}:8400").split(), *flags)

    def start_redis(self):
        redis, directory = Redis(self), self.path("here", "/var/lib/redis")
        os.mkdir(directory)
        self.names["6379"] = str(redis.resp)
        return redis.start("--dir", directory, "--repl-diskless-sync-delay", 0)


def other_blocks(path):
    """Returns the language and text of each block that a Page does not see."""
    fenced = re.compile(r"^```(\w*)\n(.*?)^```$", re.M | re.S)
    text = pathlib.Path(SOURCE, "docs", path).read_text()
    assert not re.search(r"```|~~~|<pre|\n\n(    |\t)", fenced.sub("", text)), f"{path}: nothing runs an indented or unusual block"
    return [block for block in fenced.findall(text) if block[0] != "sh"]


def connecting(desk, page):
    desk.do("dabbawal certs init --dir . && dabbawal certs node one db1 --dir .")
    node = desk.start_host("db1", "--tls-dir", desk.home / "node-one")
    for user, *rules in ("admin",), ("app",), ("watch", "+@monitor"):
        add_user(node, user, *rules)
        desk.do(f"dabbawal certs client {user} --dir .")
    (desk.home / "typed").write_text(f"{PASSWORD}\n")
    assert page.run("Redis clients", {"--askpass": "--askpass <typed"}).count("PONG") == 2
    says(page.run("HTTP"), "dabbawal_expired_keys_total")
    says(page.run("The dabbawal command"), "primary")
    desk.do("unset DABBAWAL_TLS_DIR")
    says(page.run("The local socket"), "primary", "PONG")
    node.stop()

    etcd, node = start_secured_etcd(desk), desk.node()
    options = {**node.options(), "--mode": "sync", "--node-id": 1, "--peers": desk.node(1).peer, "--cluster-name": "shop"}
    (desk.home / "node.conf").write_text("".join(f"{name[2:]} = {value}\n" for name, value in options.items()))
    page.run("etcd", {"e1:2379,e2:2379,e3:2379": f"{HOST}:{etcd.http}"})
    await_("the node to get the lease", lambda: http_ok(node.http, "/primary"))


def start_secured_etcd(desk):
    """It requires a login, and the role dabbawal has no permissions yet."""
    desk.do(f"dabbawal certs node etcd {HOST} --dir . && cp ca.crt etcd-ca.crt && echo secret >etcd-password")
    desk.do("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /O=dabbawal -CA ca.crt -CAkey ca.key"
            " -addext basicConstraints=CA:FALSE -keyout to-etcd.key -out to-etcd.crt")
    etcd, own = Etcd(desk), desk.home / "node-etcd"
    etcd.tls, url = tls_context(desk.home, certificate=False), f"https://{HOST}:{etcd.http}"
    etcd.tls.load_cert_chain(desk.home / "to-etcd.crt", desk.home / "to-etcd.key")
    etcd.start(f"--listen-client-urls={url}", f"--advertise-client-urls={url}", f"--cert-file={own}/tls.crt",
               f"--key-file={own}/tls.key", f"--trusted-ca-file={own}/ca.crt", "--client-cert-auth")
    for name in "root", "dabbawal":
        etcd.call("auth/user/add", name=name, password="secret")
        etcd.call("auth/role/add", name=name)
        etcd.call("auth/user/grant", user=name, role=name)
    etcd.call("auth/enable")
    desk.env.update(ETCDCTL_ENDPOINTS=url, ETCDCTL_USER="root:secret", ETCDCTL_CACERT="ca.crt", ETCDCTL_CERT="to-etcd.crt",
                    ETCDCTL_KEY="to-etcd.key", ETCDCTL_DIAL_TIMEOUT=f"{PATIENCE_S}s", ETCDCTL_COMMAND_TIMEOUT=f"{PATIENCE_S}s")
    return etcd


def databases(desk, page):
    node = desk.node().start()
    page.run("Databases, flushing and key scans")
    assert node.pipeline("SELECT 1", "GET greeting") == ["OK", "hello"]


def expiry(desk, page):
    node = desk.node().start()
    assert page.run("Key expiry (TTL) and eviction").split() == ["OK", "OK"]
    assert 0 < node.call("TTL", "session:42") <= 1800
    assert page.run("Hash fields").split()[:2] == ["1", "1"] and 0 < node.call("HTTL", "cart:7", "FIELDS", 1, "tea")[0] <= 60
    node.stop()
    page.run("Size limit and eviction")
    assert node.call("CONFIG", "GET", "maxmemory") == ["maxmemory", str(2 << 30)]


def export_import(desk, page):
    redis = desk.start_redis()
    for host in "db1", "db4":
        desk.start_host(host)
    desk.do("redis-cli -h db1 -p 6400 MSET user:1 =Anna city Pune")
    says(page.run("Export, import and compare"), "2 equal")
    page.run("Export")
    table = (desk.home / "users.csv").read_text()
    assert "'=Anna" in table and "Pune" not in table, table
    assert redis.call("GET", "city") == "Pune"
    desk.do("redis-cli -h db4 -p 6400 FLUSHALL")
    page.run("Import")
    desk.do("redis-cli -h db1 -p 6400 MSET user:1 Ravi order:17 new")
    page.run("Compare")


def from_redis(desk, page):
    def check_and_empty(visits):
        assert node.call("GET", "visits") == visits and 0 < node.call("TTL", "visits") <= 86400
        node.call("FLUSHALL")

    redis, node = desk.start_redis(), desk.node().start()
    redis.pipeline("SET visits 1 EX 86400", "SAVE", "CONFIG SET repl-diskless-sync-delay 0")
    page.run("Migrating from Redis")
    redis.call("INCR", "visits")
    page.run("Cut over")
    assert desk.terminal.wait(PATIENCE_S) == 0 and node.call("INCR", "visits") == 3
    page.run("Keep a way back")
    await_("the write in Redis", lambda: redis.call("GET", "visits") == "3")
    desk.terminal.send_signal(signal.SIGTERM)
    assert desk.terminal.wait(PATIENCE_S) == 0
    check_and_empty("3")
    page.run("Migrating with downtime")
    check_and_empty("1")

    redis.pipeline("DEL dabbawal:feed-position", "CONFIG SET appendonly yes appendfsync always")
    await_("the AOF", lambda: not re.search(r"aof_rewrite_(in_progress|scheduled):1", redis.call("INFO", "persistence")))
    page.run("Loading an append-only file")
    check_and_empty("3")


def notifications(desk, page):
    node = desk.node().start()
    page.run("Keyspace notifications")
    node.set("city", "Pune")
    desk.await_output("__keyevent@0__:set\ncity\n")


def pipelines(desk, page):
    node = desk.node().start()
    blocks = other_blocks(page.path)
    assert [language for language, _ in blocks] == ["python"], f"{page.path}: only one Python block is run"
    exec(blocks[0][1], {"client": node.redis})
    assert node.call("DBSIZE") == 1000


def pubsub(desk, page):
    primary = desk.node().start()
    desk.node(1, follows=primary).start()
    primary.await_followers(1, counting=False)
    page.run("Publish and subscribe (Pub/Sub)")
    desk.await_output("message\njobs\ndone\n")


def scripts(desk, page):
    desk.node().start()
    if has_lua():
        page.run("Lua scripts")
        page.run("Functions")
    else:
        page.left.clear()


def tokens(desk, page):
    node = desk.node().start()
    page.run("Idempotency tokens for Redis clients")
    assert node.call("GET", "balance") == "30"


def main():
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's background job ignores it, and so would the loader
    assert not other_blocks("operations/bulk-input.md"), "operations/pages_test.py runs only the sh blocks of bulk-input.md"
    for name in WITHOUT_EXAMPLES:
        with Page(None, f"guides/{name}.md") as page:
            assert not other_blocks(page.path), f"{page.path}: nothing runs its blocks"
    for scene in chosen(connecting, databases, expiry, export_import, from_redis, notifications, pipelines, pubsub, scripts, tokens):
        with Desk() as desk, desk.page(f"guides/{scene.__name__.replace('_', '-')}.md") as page:
            assert scene is pipelines or not other_blocks(page.path), f"{page.path}: nothing runs a block that is not labelled sh"
            scene(desk, page)
        print("ok:", scene.__name__, flush=True)


main()
