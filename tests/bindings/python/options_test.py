"""Tests that mypy finds wrong options and values, and that Engine and Server accept each other's spellings."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from support import SOURCE, Case, main
from support import dabbawal as d

from dabbawal import _c, _options  # isort: skip

# mypy must report exactly the lines that end with "# wrong".
PROGRAM = """
import dabbawal as d

db = d.Engine("a", mode=d.SYNC, ack="applied", ack_timeout="5s", memory_bytes=1 << 30, listen=7400, log=lambda level, line: line.upper())
d.Server("b", mode="sync", durability=d.OS, ack_timeout_ms=5000, resp=6400, peers=[7401, "db2:7400"])
d.Engine("a", mode="snyc")  # wrong
d.Engine("a", mode=d.DISK)  # wrong
d.Engine("a", ack_timeout_sm=1)  # wrong
d.Engine("a", acks="two")  # wrong
d.Engine("a", on_role_change=lambda event: event.no_such_field)  # wrong
d.Server("b", mode=d.STRONG)  # wrong
d.Server(from_env=True, wait_for_peers=True)
d.Server("b", resp=1.5)  # wrong
db.options_change(mode=db.status().mode, retain="2d")
db.options_change(region="east")  # wrong
db.put("k", b"v", mode=d.SYNC, ack=d.APPLIED, acks=2, durability=d.DISK)
db.put("k", "v", mode=d.APPLIED)  # wrong
db.put("k", "v", mode=3)  # wrong
db.put("k", "v", consistency=d.STRONG)  # wrong
db.put("k", 1)  # wrong
db["k"] = 1  # wrong
db.update({"k": "v"})
db.update({"k": 1})  # wrong
db.get("k", b"", consistency=d.STRONG).decode()
db.get("k", consistency=d.SYNC)  # wrong
db.get("k").decode()  # wrong
text: str = db.pop("k")  # wrong
db.get_many(["k"])[0].decode()  # wrong
db.hash_get("h", "f").decode()  # wrong
db.hash_put("h", {"f": 1})  # wrong
db.zset_add("z", {"m": 1}, mode=d.SYNC)
db.zset_add("z", {"m": "1"})  # wrong
db.zset_pop("z")[0][1].decode()  # wrong
db.group_read("x", "g", "c")[0].fields[b"f"].decode()
db.length("l", d.SYNC)  # wrong
db.transact(lambda t: t.list_pop("l"))[0].decode()
db.transact(lambda t: t.get("k")).decode()  # wrong
db.snapshot().list_push("l", ["a"])  # wrong
db.transaction().commit(mode=d.OS)  # wrong
db.policy_set("p", mode=d.OS)  # wrong
db.feed(prefx="a")  # wrong
d.restore("url", "dir", to_lsn="1")  # wrong
with db.batch(mode=d.SYNC) as batch:
    batch["k"] = None  # wrong
with db.batch(mode=d.OS):  # wrong
    pass

async def write() -> int:
    await db.put_async("k", "v", durability=d.SYNC)  # wrong
    return await db.put_async("k", "v", durability=d.OS)
"""


class Types(Case):
    def test_mypy_finds_exactly_the_mistakes(self):
        if not shutil.which("mypy"):
            self.skipTest("mypy is not installed")
        installed = f"{self.root}/installed"
        subprocess.run([sys.executable, f"{SOURCE}/replication/python/stubs.py", installed], check=True)
        Path(self.root, "program.py").write_text(PROGRAM)
        command, env = ["mypy", "--strict", "program.py"], {**os.environ, "PYTHONPATH": installed}
        output = subprocess.run(command, cwd=self.root, env=env, text=True, stdout=subprocess.PIPE).stdout
        expected = {f"program.py:{n}" for n, line in enumerate(PROGRAM.split("\n"), 1) if line.endswith("# wrong")}
        self.assertEqual(set(re.findall(r"^(\S+): error", output, re.M)), expected, output)


class Spellings(Case):
    FIELDS = {"mode": d.SEMI_SYNC, "ack": d.APPLIED, "durability": d.OS, "ack_timeout_ms": 1500, "block_cache_bytes": 3 << 20, "auto_rejoin": False}
    FLAGS = {"mode": "semi-sync", "ack": "applied", "durability": "os", "ack_timeout": "1.5s", "block_cache": "3MiB", "role": "primary"}

    def test_both_accept_both(self):
        for n, options in enumerate((self.FIELDS, self.FLAGS)):
            engine, server = self.open(f"engine{n}", **options), self.server(f"server{n}", **options)
            for db in engine, server:
                status = db.status()
                self.assertEqual((status.mode, status.ack, db._ack_timeout_ms()), (d.SEMI_SYNC, d.APPLIED, 1500))
            self.assertEqual((engine._options.block_cache_bytes, engine._options.durability), (3 << 20, d.OS))
            self.assertEqual((server.setting("block-cache"), server.setting("durability")), ("3MiB", "os"))
        engine.options_change(mode="async", ack_timeout="2min")
        self.assertEqual((engine.status().mode, engine._ack_timeout_ms()), (d.ASYNC, 120000))

    def test_addresses_and_master_keys(self):
        key = Path(self.root, "key")
        subprocess.run([f"{sys.argv[2]}/dabbawal", "keys", "init", key], check=True, stdout=subprocess.DEVNULL)
        engine = self.open(listen=0, key_file=key)
        self.assertTrue(engine.status().listen_port)
        self.assertEqual(engine.keys_list()[0], self.server(master_key={"file": key}).keys_list()[0])
        self.assertEqual(_options.as_fields({"peers": [7401, "db2:7400"]}), {"peers": "127.0.0.1:7401,db2:7400"})

    def test_coordinators(self):
        struct = {"url": "etcd://a:1", "cluster_name": "c", "lease_ttl_ms": 3000, "early": 0, "keep": 1}
        flags = {"coordinator": "etcd://a:1", "cluster_name": "c", "lease_ttl": 3000, "early_takeover": "no", "on_coordinator_loss": "keep"}
        self.assertEqual(_options.as_flags({"coordinator": struct}), flags)
        self.assertEqual(_options.take_struct(flags, "coordinator", _options.COORDINATOR_FLAGS), struct)

    def test_each_field_has_its_flag(self):
        manual = Path(SOURCE, "docs/reference/configuration.md").read_text()
        keywords = {flag.replace("-", "_") for flag in re.findall(r"^\| `--([a-z-]+)", manual, re.M)} | set(_c.dw_server_options.settable)
        fields = [_options.ENGINE_FLAGS.get(field, field) for field in _c.dw_options.settable]
        fields += [_options.COORDINATOR_FLAGS.get(field, field) for field in _c.dw_coordinator.settable]
        self.assertEqual(set(fields) - keywords, {"stay_follower", "may_follow", "may_follow_arg", "log_arg", "on_role_change_arg", "master_key"})
        for flag, field in re.findall(r'^  (?:LIVE|FIXED)\((?=.*?(?:true|false), "([a-z-]+)")(\w+)', Path(SOURCE, "engine/settings/option_table.h").read_text(), re.M):
            self.assertEqual(_options.ENGINE_FLAGS.get(field, field), flag.replace("-", "_"))

    def test_none_hides_no_mistake(self):
        for options in {"bogus": None}, {"mode": None}, {"coordinator": {"bogus": None}}:
            self.assertRaises(TypeError, self.open, **options)
        self.assertRaises(TypeError, self.open(listen=None, coordinator=None, master_key=None).options_change, mode=None)

    def test_mistakes_are_refused(self):
        for open_node in self.open, self.server:
            for options in {"mode": "snyc"}, {"ack_timeout": "5 parsecs"}, {"memory": "-1"}, {"mode": 9}:
                self.assertRaises(d.Invalid, open_node, **options)
            for options in {"ack_timeout": "5s", "ack_timeout_ms": 5000}, {"mode": True}:
                self.assertRaises(TypeError, open_node, **options)


main()
