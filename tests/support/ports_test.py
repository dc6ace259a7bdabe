"""Tests that run side by side never get the same port."""

import os
import socket
import subprocess
import sys
import unittest

from processes import HOST, free_ports

COUNT = 500  # two such lots, drawn blindly, have a dozen ports in common


def ports_of_another_process():
    script = f"{os.path.dirname(os.path.abspath(__file__))}/hold_ports.py"
    return {int(port) for port in subprocess.check_output([sys.executable, "-B", script, str(COUNT)], input=b"").split()}


class Ports(unittest.TestCase):
    def test_nobody_gets_them_before_a_server_listens_or_after_it_has_ended(self):
        mine = set(free_ports(COUNT))
        self.assertEqual(len(mine), COUNT)
        self.assertEqual(mine & ports_of_another_process(), set())
        for port in mine:
            socket.create_server((HOST, port)).close()
        self.assertEqual(mine & ports_of_another_process(), set())

    def test_nothing_answers_there(self):
        with self.assertRaises(ConnectionRefusedError):
            socket.create_connection((HOST, free_ports(1)[0]))


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1])
