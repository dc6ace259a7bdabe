#!/usr/bin/env python3
"""Encrypted stores, archives and restores, with real daemons: encrypted_files_test.py SOURCE BUILD."""
# test: asan coverage
import contextlib
import json
import os
import pathlib
import re
import shutil
import sys
import unittest

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import PATIENT, Node, execute, tool
from processes import HOST, Processes, await_, free_ports
from scenes import BUILD

MARKER = "Zq7marker"


def contents(root):
    """Files and directories may disappear while a node runs."""
    found = {}
    for path in (pathlib.Path(folder, name) for folder, _, names in os.walk(root) for name in names):
        with contextlib.suppress(FileNotFoundError):
            if path.is_file():
                found[path] = path.read_bytes()
    return found


def files_with_marker(root):
    return [str(path) for path, text in contents(root).items() if MARKER.encode() in text]


class Marked(Node):
    """A node with small files, whose keys and values contain the marker."""

    def __init__(self, test, name, *flags):
        super().__init__(test.processes, name, defaults={**PATIENT, "--segment-bytes": 65536, "--memtable": 65536},
                         ports=test.ports.setdefault(name, free_ports(3)))
        self.follow = f"--primary={self.peer}"
        self.start(*flags)

    def write(self, name, count=100):
        with self.connect() as client:
            for i in range(count):
                client.call("SET", f"{MARKER}:{name}:{i}", MARKER + os.urandom(500).hex())

    def store_keys(self):
        """Returns the current data key, and the keys that the store's files need."""
        text = self.call("DW.KEYS")
        current = re.search(r"data key (\w+) .* current", text)
        return current and current[1], set(re.findall(r"^file store-.* (\w+)$", text, re.M))

    def await_rewrite(self):
        def done():
            current, needed = self.store_keys()
            status = self.status()
            return needed == {current} and status["store_plain_bytes"] == status["store_old_key_bytes"] == 0
        await_("the store to be rewritten", done)

    def await_state(self, state):
        await_(f"the state {state}", lambda: self.status()["encryption_state"] == state)

    def await_follower_states(self, *states):
        await_(f"the followers {states}", lambda: tuple(f["state"] for f in self.status()["followers"]) == states)

    def catch_up(self, primary):
        await_("the follower", lambda: self.status()["applied_lsn"] == primary.status()["written_lsn"])

    def trim(self, lsn):
        """Writes values without the marker until the log up to `lsn` is gone."""
        await_("the log to be trimmed",
               lambda: self.call("SET", "filler", os.urandom(20000).hex()) and self.status()["oldest_lsn"] > lsn)


class EncryptedFiles(unittest.TestCase):
    def run(self, result):
        before = len(result.failures) + len(result.errors)
        self.processes = Processes("encrypted-files")
        try:
            super().run(result)
        finally:  # unittest catches the failure, so a `with` block would not print the logs
            self.processes.__exit__(len(result.failures) + len(result.errors) > before)

    def setUp(self):
        self.dir, self.ports = self.processes.dir, {}
        self.url = f"file://{self.dir}/archive"
        self.archive = (f"--archive={self.url}", "--archive-interval=100ms")
        self.key, self.other_key = f"{self.dir}/key", f"{self.dir}/other-key"
        self.with_key = f"--key-file={self.key}"
        self.cli("keys", "init", self.key)
        self.cli("keys", "init", self.other_key)

    def cli(self, *words, fails=False):
        r = tool(*words)
        self.assertEqual(r.returncode != 0, fails, f"{words}: {r.stdout}{r.stderr}")
        return r.stdout + r.stderr

    def checksum(self, *words):
        return re.search(r"\b[0-9a-f]{32}\b", self.cli("checksum", *words))[0]

    def refused(self, *words):
        for option in ((), (f"--key-file={self.other_key}",)):
            said = self.cli(*words, *option, fails=True)
            self.assertIn("master key", said)
            self.assertNotRegex(said.lower(), "corrupt|damaged")

    def test_a_running_cluster_rewrites_cold_files_when_it_is_encrypted_and_after_a_rotation(self):
        plain = Marked(self, "plain")
        plain.write("cold")
        plain.call("DW.FEED", "CREATE", "reader")  # it keeps the plain log
        plain.write("unread", 1)
        plain.stop()
        self.assertTrue(files_with_marker(f"{plain.dir}/store-000001"))
        node = Marked(self, "plain", self.with_key)
        self.assertIn("NOT ENABLED", self.cli("status", node.address))
        expected = self.checksum(node.address)
        self.cli("keys", "enable", node.address)
        node.await_rewrite()
        self.assertEqual(files_with_marker(f"{node.dir}/store-000001"), [])
        self.assertRegex(self.cli("keys", "list", node.address), r"file wal-.* is not encrypted")
        self.assertIn("the oldest log is not encrypted", self.cli("status", node.address))
        listed = json.loads(self.cli("keys", "list", node.address, "--json"))
        self.assertEqual([key["id"] for key in listed["data_keys"]], [node.status()["encryption_key"]])
        self.assertEqual({f["name"].split("-")[0] for f in listed["files"] if f["key"] is None}, {"wal"})
        first = node.store_keys()
        self.cli("keys", "rotate", node.address, "--data")
        node.await_rewrite()
        self.assertNotEqual(node.store_keys(), first)
        self.assertEqual(self.checksum(node.dir, self.with_key), expected)

    def test_no_plain_text_stays_in_spare_or_recycled_segments(self):
        plain = Marked(self, "node", "--retain-bytes=0")
        await_("a recycled segment", lambda: plain.write("old") or plain.status()["oldest_lsn"] > 200)
        plain.stop()
        node = Marked(self, "node", "--retain-bytes=0", self.with_key)
        self.cli("keys", "enable", node.address)
        node.trim(node.status()["written_lsn"])
        node.await_state("complete")
        self.assertEqual(files_with_marker(node.dir), [])

    def test_a_cluster_is_not_encrypted_while_a_follower_lacks_the_key(self):
        primary = Marked(self, "primary")
        follower = Marked(self, "follower", primary.follow)
        primary.write("old", 5)
        follower.catch_up(primary)
        primary.stop()
        primary = Marked(self, "primary", self.with_key)
        self.assertIn("has no master key", self.cli("keys", "enable", primary.address, fails=True))
        self.assertFalse(os.path.exists(f"{primary.dir}/KEYS"))
        follower.stop()
        follower = Marked(self, "follower", primary.follow, f"--key-file={self.other_key}")
        primary.write("new", 1)
        follower.catch_up(primary)
        follower.stop()
        primary.await_follower_states("disconnected")
        self.assertIn("is not following", self.cli("keys", "enable", primary.address, fails=True))
        self.assertFalse(os.path.exists(f"{primary.dir}/KEYS"))
        shutil.copytree(follower.dir, f"{self.dir}/copy")
        follower = Marked(self, "follower", primary.follow, f"--key-file={self.other_key}")
        primary.await_follower_states("streaming")
        self.assertIn("lacks its master key", self.cli("keys", "enable", primary.address, fails=True))
        follower.await_state("no_key")
        self.assertIn("master key", self.cli("promote", follower.address, "--force", fails=True))
        shutil.copy(self.key, self.other_key)
        follower.catch_up(primary)
        follower.await_rewrite()
        self.assertEqual(files_with_marker(f"{follower.dir}/store-000001"), [])
        await_("the follower's report", lambda: tool("keys", "enable", primary.address).returncode == 0)

        follower.stop()
        copy = Marked(self, "copy", f"--primary={HOST}:{free_ports(1)[0]}", f"--peers={primary.peer}")
        self.assertIn("before encryption began", self.cli("promote", copy.address, "--force", fails=True))

    def test_key_problems_change_nothing_and_the_archive_has_a_copy_of_the_ring(self):
        node = Marked(self, "node", f"--key-command=cat {self.key}", *self.archive)
        node.write("a", 5)
        node.await_archived(node.status()["written_lsn"])
        process = pathlib.Path(f"/proc/{node.process.pid}")
        self.assertRegex((process / "limits").read_text(), r"core file size +0 +0")
        seen = [(process / name).read_bytes() for name in ("cmdline", "environ")]
        node.stop()
        key = pathlib.Path(self.key).read_text().strip()
        seen += [text for path, text in contents(self.dir).items() if str(path) != self.key]
        self.assertFalse(any(key.encode() in text or bytes.fromhex(key) in text for text in seen))

        def refusal(*options):
            before = contents(node.dir)
            r = execute(*node.command(*options))
            self.assertNotEqual(r.returncode, 0)
            self.assertNotIn("corrupt", r.stderr.lower())
            after = contents(node.dir)
            self.assertEqual({p.name for p in before.keys() | after.keys() if before.get(p) != after.get(p)}, set())
            return r.stderr
        self.assertIn("no master key was given", refusal())
        self.assertIn("wrong master key", refusal(f"--key-file={self.other_key}"))
        self.assertIn("it failed", refusal("--key-command=false"))
        ring = pathlib.Path(f"{node.dir}/KEYS")
        ring.write_bytes(ring.read_bytes()[:-1])
        self.assertIn("keys/", refusal(self.with_key))
        ring.unlink()
        self.assertIn("keys/", refusal(self.with_key))
        self.assertIn("keys/", refusal())
        shutil.copy(next(pathlib.Path(f"{self.dir}/archive").glob("*/keys/*")), ring)
        self.assertTrue(Marked(self, "node", self.with_key).call("GET", f"{MARKER}:a:0"))

    def test_diverged_writes_stay_encrypted_and_the_log_is_repaired_without_a_key(self):
        old = Marked(self, "old", self.with_key)
        new = Marked(self, "new", old.follow, self.with_key)
        old.write("shared", 5)
        new.catch_up(old)
        new.stop()
        self.cli("keys", "rotate", old.address, "--data")
        old.write("lost", 2)
        old.stop()
        new = Marked(self, "new", old.follow, self.with_key)
        self.cli("promote", new.address, "--force")
        new.write("after", 5)
        old = Marked(self, "old", new.follow, self.with_key)
        self.cli("rejoin", old.address)
        old.catch_up(new)
        diverged = str(next(pathlib.Path(old.dir).glob("diverged/*.blocks")))
        self.assertEqual(files_with_marker(self.dir), [])
        self.assertRegex(self.cli("keys", "list", old.address), r"file diverged/.* needs")
        self.cli("diverged", "list", old.dir)
        self.refused("diverged", "show", diverged)
        self.assertIn(f"{MARKER}:lost:1", self.cli("diverged", "show", diverged, self.with_key))
        self.cli("diverged", "replay", diverged, "--to", new.address, self.with_key)
        self.assertTrue(new.call("GET", f"{MARKER}:lost:1"))

        new.write("last", 20)
        old.catch_up(new)
        old.stop()
        segment = max(pathlib.Path(old.dir).glob("wal-*/*.wal"))
        damaged = bytearray(segment.read_bytes())
        damaged[8000] ^= 1
        segment.write_bytes(damaged)
        self.cli("wal", "verify", old.dir, fails=True)
        self.cli("wal", "repair", old.dir, "--from", new.peer)
        self.cli("wal", "verify", old.dir)
        self.refused("diff", old.dir, new.address)
        self.cli("diff", old.dir, new.address, self.with_key)

    def test_a_feed_and_a_follower_read_the_encrypted_archive(self):
        options = (self.with_key, *self.archive)
        primary = Marked(self, "primary", "--retain=1ms", *options)
        follower = Marked(self, "follower", primary.follow, "--apply-delay=1ms", *options)
        primary.write("first", 2)
        follower.catch_up(primary)
        follower.stop()
        self.refused("hold", follower.dir, "--release")
        self.cli("hold", follower.dir, "--release", self.with_key)
        self.cli("keys", "rotate", primary.address, "--data")
        primary.write("second", 2)
        primary.trim(primary.status()["written_lsn"])
        primary.await_archived(primary.status()["written_lsn"])
        fed = self.cli("feed", primary.address, "--from", "0", "--prefix", MARKER, "--no-follow")
        self.assertEqual(re.findall(f"{MARKER}:(\\w+):1", fed), ["first", "second"])
        follower = Marked(self, "follower", primary.follow, *options)
        follower.catch_up(primary)
        follower.await_log("from the archive")

        checksum = self.checksum(primary.address)
        for node in (follower, primary):  # a running node could write to the archive's key directory again
            node.stop()
        shutil.rmtree(next(pathlib.Path(f"{self.dir}/archive").glob("*/keys")))
        self.refused("restore", self.url, f"{self.dir}/restored")
        self.cli("restore", self.url, f"{self.dir}/restored", self.with_key)
        self.assertEqual(self.checksum(f"{self.dir}/restored", self.with_key), checksum)
        self.assertEqual(files_with_marker(self.dir), [])

    def test_a_follower_joins_with_only_the_new_master_key(self):
        primary = Marked(self, "primary", self.with_key)
        primary.write("a", 2)
        shutil.copy(self.other_key, self.key)
        first_master = self.cli("keys", "list", primary.address).splitlines()[1]
        self.assertIn(first_master, self.cli("keys", "rotate", primary.address, "--data"))
        self.assertNotIn(first_master, self.cli("keys", "rotate", primary.address, "--master"))
        Marked(self, "follower", primary.follow, self.with_key).catch_up(primary)

    def test_a_follower_bootstraps_after_a_rotation_and_one_without_the_key_does_not(self):
        primary = Marked(self, "primary", self.with_key, "--retain-bytes=0")
        self.cli("keys", "rotate", primary.address, "--data")
        primary.write("a")
        primary.trim(10)
        keyless = Marked(self, "keyless", primary.follow)
        follower = Marked(self, "follower", primary.follow, f"--key-file={self.other_key}")
        for name in ("keyless", "follower"):
            log = pathlib.Path(f"{self.dir}/{name}.log")
            await_("the next attempt", lambda log=log: re.search("cannot connect: .*master key", log.read_text()))
            self.assertEqual(log.read_text().count("receiving a checkpoint"), 1)
        self.assertEqual(keyless.status()["applied_lsn"], 0)
        shutil.copy(self.key, self.other_key)
        follower.catch_up(primary)
        await_("the bootstrap to be counted", lambda: follower.status()["bootstraps"])
        self.assertEqual(self.checksum(follower.dir, self.with_key), self.checksum(primary.address))
        self.assertEqual(files_with_marker(self.dir), [])

    def test_a_restore_needs_only_the_archive_and_the_newest_master_key(self):
        node = Marked(self, "primary", self.with_key, *self.archive)
        node.write("first")
        backup = self.processes.run("backup", f"{BUILD}/dabbawal", "backup", self.url, "--from", node.address)
        self.cli("keys", "rotate", node.address, "--data")
        self.assertEqual(backup.wait(), 0)
        new_key = pathlib.Path(f"{self.dir}/new-key")
        self.cli("keys", "init", str(new_key))
        pathlib.Path(self.key).write_text(new_key.read_text() + pathlib.Path(self.key).read_text())
        self.cli("keys", "rotate", node.address, "--master")
        self.cli("keys", "rotate", node.address, "--data")
        node.write("second")
        node.await_archived(node.status()["written_lsn"])
        expected, key = self.checksum(node.address), f"--key-file={new_key}"

        self.cli("archive", "verify", self.url)
        self.cli("wal", "verify", node.dir)
        listed = self.cli("keys", "list", self.url)
        self.assertRegex(listed, r"backup .* needs")
        self.assertIn(node.store_keys()[0], listed)
        self.assertNotIn("not encrypted", listed)
        master_key = json.loads(self.cli("keys", "list", node.address, "--json"))["master_key"]
        self.assertRegex(listed, f"ring .* needs {master_key}")
        restored = f"{self.dir}/restored"
        self.refused("restore", self.url, restored)
        self.assertFalse(os.path.exists(restored))
        self.cli("restore", self.url, restored, "--dry-run", f"--key-file={self.other_key}", fails=True)
        self.cli("restore", self.url, restored, f"--key-command=cat {new_key}")
        self.assertEqual(self.checksum(restored, key), expected)
        self.cli("archive", "drill", self.url, "--temp", self.dir, key)
        node.call("DEL", f"{MARKER}:first:0")
        self.cli("restore", self.url, "--keys", MARKER, "--into", node.address, "--temp", self.dir, "--only-missing",
                 "--to-lsn", str(node.status()["written_lsn"] - 1), key)
        self.assertEqual(self.checksum(node.address), expected)
        for command in (("wal", "dump", node.dir), ("export", node.dir)):
            self.refused(*command)
            self.assertIn(MARKER, self.cli(*command, key))
        again = Marked(self, "restored", key)
        again.write("third", 1)
        self.assertEqual(files_with_marker(self.dir), [])

    def test_a_restore_stops_inside_an_encrypted_block(self):
        node = Marked(self, "primary", self.with_key, *self.archive)

        def shared_block():
            """Returns the first LSN of a block that has several commits."""
            node.pipeline(*[f"INCR {MARKER}"] * 50)
            blocks = re.findall(r"lsn (\d+)\.\.(\d+)", self.cli("wal", "dump", node.dir, self.with_key), re.I)
            return next((int(first) for first, last in blocks if first != last), None)
        lsn = await_("a block with several commits", shared_block)
        count, written = int(node.call("GET", MARKER)), node.status()["written_lsn"]
        node.await_archived(node.status()["written_lsn"])
        self.cli("restore", self.url, f"{self.dir}/restored", f"--to-lsn={lsn}", self.with_key)
        self.assertEqual(int(Marked(self, "restored", self.with_key).call("GET", MARKER)), count - (written - lsn))
        self.assertEqual(files_with_marker(self.dir), [])

    def test_a_plain_backup_that_is_restored_with_a_key_is_encrypted(self):
        node = Marked(self, "primary", *self.archive)
        node.write("first")
        self.cli("backup", self.url, "--from", node.address)
        node.write("second")
        node.await_archived(node.status()["written_lsn"])
        self.assertTrue(files_with_marker(f"{self.dir}/archive"))
        self.assertRegex(self.cli("keys", "list", self.url), r"backup .* is not encrypted")
        self.cli("archive", "drill", self.url, "--temp", self.dir, self.with_key)
        self.cli("restore", self.url, f"{self.dir}/restored", self.with_key)
        self.assertEqual(files_with_marker(f"{self.dir}/restored"), [])
        restored = Marked(self, "restored", self.with_key)
        self.assertEqual(self.checksum(restored.address), self.checksum(node.address))
        restored.write("third", 1)
        self.assertEqual(files_with_marker(restored.dir), [])


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1] + sys.argv[3:])
