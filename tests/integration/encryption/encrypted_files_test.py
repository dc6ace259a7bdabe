#!/usr/bin/env python3
"""Encrypted stores, archives and restores, with real daemons: encrypted_files_test.py SOURCE BUILD."""
import json
import os
import pathlib
import re
import subprocess
import sys
import unittest

SOURCE, BUILD = sys.argv[1:3]
sys.path.insert(0, f"{SOURCE}/tests/support")
from processes import HOST, Processes, await_, free_ports  # noqa: E402
from sites import Client  # noqa: E402

MARKER = "Zq7marker"


def files_with_marker(*roots):
    def has_marker(path):
        try:
            return path.is_file() and MARKER.encode() in path.read_bytes()
        except FileNotFoundError:
            return False
    return [str(p) for root in roots for p in pathlib.Path(root).rglob("*") if has_marker(p)]


class Node:
    def __init__(self, test, name, *options, role="primary"):
        self.port, self.listen = free_ports(2)
        self.address, self.dir = f"{HOST}:{self.port}", f"{test.dir}/{name}"
        self.process = test.processes.run(name, f"{BUILD}/dabbawal-{role}", "--data", self.dir, "--resp", self.address,
                                          "--listen", f"{HOST}:{self.listen}", "--segment-bytes=65536",
                                          "--memtable=65536", *options)
        await_(f"{name} to start", self.answers)

    def answers(self):
        assert self.process.poll() is None, "the node has exited"
        try:
            return self.status()
        except OSError:
            return False

    def call(self, *words):
        with Client(self.port) as client:
            return client.call(*words)

    def status(self):
        return json.loads(self.call("DW.STATUS"))

    def write(self, name, count=100):
        with Client(self.port) as client:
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

    def stop(self):
        self.process.terminate()
        assert self.process.wait() == 0


class EncryptedFiles(unittest.TestCase):
    def setUp(self):
        self.processes = self.enterContext(Processes("encrypted-files"))
        self.dir = self.processes.dir
        self.url = f"file://{self.dir}/archive"
        self.archive = (f"--archive={self.url}", "--archive-interval=100ms")
        self.key, self.other_key = f"{self.dir}/key", f"{self.dir}/other-key"
        self.with_key = f"--key-file={self.key}"
        self.cli("keys", "init", self.key)
        self.cli("keys", "init", self.other_key)

    def cli(self, *words, fails=False):
        r = subprocess.run([f"{BUILD}/dabbawal", *words], capture_output=True, text=True, check=False)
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
        plain = Node(self, "plain")
        plain.write("cold")
        plain.stop()
        self.assertTrue(files_with_marker(f"{plain.dir}/store-000001"))
        node = Node(self, "plain", self.with_key)
        expected = self.checksum(node.address)
        self.cli("keys", "enable", node.address)
        node.await_rewrite()
        self.assertEqual(files_with_marker(f"{node.dir}/store-000001"), [])
        self.assertRegex(self.cli("keys", "list", node.address), r"file wal-.* is not encrypted")
        first = node.store_keys()
        self.cli("keys", "rotate", node.address, "--data")
        node.await_rewrite()
        self.assertNotEqual(node.store_keys(), first)
        self.assertEqual(self.checksum(node.dir, self.with_key), expected)

    def test_a_follower_bootstraps_after_a_rotation_and_one_without_the_key_does_not(self):
        primary = Node(self, "primary", self.with_key, "--retain-bytes=0")
        self.cli("keys", "rotate", primary.address, "--data")
        await_("the log to be trimmed", lambda: primary.write("a") or primary.status()["oldest_lsn"] > 10)
        follow = f"--primary={HOST}:{primary.listen}"
        keyless = Node(self, "keyless", follow, role="follower")
        follower = Node(self, "follower", follow, self.with_key, role="follower")
        await_("the follower", lambda: follower.status()["applied_lsn"] == primary.status()["written_lsn"])
        self.assertEqual(follower.status()["bootstraps"], 1)
        self.assertEqual(self.checksum(follower.address), self.checksum(primary.address))
        await_("the error", lambda: "master key" in pathlib.Path(f"{self.dir}/keyless.log").read_text())
        self.assertEqual(keyless.status()["applied_lsn"], 0)
        self.assertEqual(files_with_marker(self.dir), [])

    def test_a_restore_needs_only_the_archive_and_the_newest_master_key(self):
        node = Node(self, "primary", self.with_key, *self.archive)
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
        await_("the archive", lambda: (s := node.status())["archived_lsn"] == s["written_lsn"])
        expected, key = self.checksum(node.address), f"--key-file={new_key}"

        self.cli("archive", "verify", self.url)
        self.cli("wal", "verify", node.dir)
        listed = self.cli("keys", "list", self.url)
        self.assertRegex(listed, r"backup .* needs")
        self.assertIn(node.store_keys()[0], listed)
        self.assertNotIn("not encrypted", listed)
        restored = f"{self.dir}/restored"
        self.refused("restore", self.url, restored)
        self.assertFalse(os.path.exists(restored))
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
        again = Node(self, "restored", key)
        again.write("third", 1)
        self.assertEqual(files_with_marker(self.dir), [])

    def test_a_plain_backup_that_is_restored_with_a_key_is_encrypted(self):
        node = Node(self, "primary", *self.archive)
        node.write("first")
        self.cli("backup", self.url, "--from", node.address)
        node.write("second")
        await_("the archive", lambda: (s := node.status())["archived_lsn"] == s["written_lsn"])
        self.assertTrue(files_with_marker(f"{self.dir}/archive"))
        self.assertRegex(self.cli("keys", "list", self.url), r"backup .* is not encrypted")
        self.cli("archive", "drill", self.url, "--temp", self.dir, self.with_key)
        self.cli("restore", self.url, f"{self.dir}/restored", self.with_key)
        self.assertEqual(files_with_marker(f"{self.dir}/restored"), [])
        restored = Node(self, "restored", self.with_key)
        self.assertEqual(self.checksum(restored.address), self.checksum(node.address))
        restored.write("third", 1)
        self.assertEqual(files_with_marker(restored.dir), [])


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1] + sys.argv[3:])
