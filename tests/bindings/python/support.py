"""Imports the package for the tests in this folder. Each takes SOURCE_DIR BUILD_DIR [TEST...].

They use the source tree, unless DW_INSTALLED_PACKAGE names the folder into which a wheel was installed.
"""

import os
import shutil
import sys
import tempfile
import unittest

SOURCE, BUILD = map(os.path.abspath, sys.argv[1:3])
INSTALLED = os.environ.get("DW_INSTALLED_PACKAGE")
if not INSTALLED:
    os.environ["DABBAWAL_LIBRARY"] = f"{BUILD}/libdabbawal-server.so"
os.environ.update(PYTHONPATH=INSTALLED or f"{SOURCE}/replication/python", PYTHONDONTWRITEBYTECODE="1")
sys.path[:0] = [os.environ["PYTHONPATH"], f"{SOURCE}/tests/support"]

import dabbawal  # noqa: E402
from processes import HOST, free_ports  # noqa: E402

WAIT_MS = 60000


def address():
    return f"{HOST}:{free_ports(1)[0]}"


class Case(unittest.TestCase):
    def setUp(self):
        self.root = tempfile.mkdtemp(prefix="dw-python.")
        self.addCleanup(shutil.rmtree, self.root)

    def open(self, name="db", kind=dabbawal.Engine, **options):
        db = kind(f"{self.root}/{name}", **options)
        self.addCleanup(db.close)
        return db

    def server(self, name="server", **options):
        return self.open(name, dabbawal.Server, resp=f"{HOST}:0", http=f"{HOST}:0", listen=address(), log=lambda *_: None, **options)


def main():
    unittest.main(argv=sys.argv[:1] + sys.argv[3:])
