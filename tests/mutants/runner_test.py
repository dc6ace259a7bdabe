"""Checks that run.py counts only the expected violation as caught, and that its cache misses when an input changes.

The simulator and the unit test here are programs of a few lines.
usage: runner_test.py SOURCE_DIR BUILD_DIR
"""
# test: computes
import difflib
import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

RUNNER = Path(sys.argv[1]).resolve() / "tests/mutants/run.py"

PRODUCT = """#include "product.h"
int total(int seed) {
  return 0;
}
"""
# Seed 9 fails without a mutant.
SIMULATOR = """#include "product.h"
int main(int argc, char **argv) {
  const int seed = atoi(argv[2]), wrong = total(seed) || seed == 9;
  printf(wrong ? "VIOLATION seed %d node 0: money adds up: it does not\\n" : "seed %d: hash 0\\n", seed);
  return wrong;
}
"""
UNIT_TESTS = """#include <check.h>
#include "product.h"
START_TEST(one) { ck_assert(!total(1)); } END_TEST
START_TEST(two) { ck_assert(!total(2)); } END_TEST
int main(void) {
  Suite *s = suite_create("s");
  TCase *t = tcase_create("t");
  tcase_add_test(t, one);
  tcase_add_test(t, two);
  suite_add_tcase(s, t);
  SRunner *r = srunner_create(s);
  srunner_run_all(r, CK_NORMAL);
  return srunner_ntests_failed(r);
}
"""
HEADER = "#include <assert.h>\n#include <stdio.h>\n#include <stdlib.h>\nint total(int);\n#define BAD_SEED 2\n"
BUG = "return seed == BAD_SEED;"


class Runner(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.checkout("first")

    def checkout(self, name, main=SIMULATOR):
        self.source = self.root / name
        self.patches = self.source / ("sim" if "VIOLATION" in main else "unit")
        self.pins = self.patches / ("seeds.txt" if "VIOLATION" in main else "cases.txt")
        self.patches.mkdir(parents=True)
        (self.source / "product.h").write_text(HEADER)
        for file, text in ("product.c", PRODUCT), ("main.c", main):
            (self.source / file).write_text(text)
            subprocess.run(["cc", "-g", "-c", file, "-o", f"{file}.o"], cwd=self.source, check=True)
        libs = subprocess.check_output(["pkg-config", "--libs", "check"], text=True)
        (self.source / "mutants.env").write_text(
            f"CC=cc FLAGS= LIBS='{libs}' SOURCE={self.source} PATCHES={self.patches} "
            f"OBJECTS='{self.source}/product.c.o {self.source}/main.c.o'")

    def expect(self, status, words, bug, pin, *options, cache=None):
        mutated = PRODUCT.replace("return 0;", bug)
        patch = difflib.unified_diff(PRODUCT.splitlines(True), mutated.splitlines(True), "a/product.c", "b/product.c")
        (self.patches / "bug.patch").write_text("".join(patch))
        self.pins.write_text(f"bug {pin}\n")
        done = subprocess.run([sys.executable, RUNNER, self.source / "mutants.env", "--search", "3", *options],
                              env={**os.environ, "DW_CACHE": cache or str(self.root / "cache"), "CCACHE_DISABLE": "1"},
                              capture_output=True, text=True, check=False)
        self.assertIn(words, done.stdout, done.stderr)
        self.assertEqual(done.returncode, status, done.stdout)

    def test_other_failures_catch_nothing(self):
        self.expect(1, "exit status 2: usage", 'puts("usage"); exit(2);', "2 money adds up")
        self.expect(1, "9 does not pass without the mutant", "return 1;", "9 money adds up")
        self.expect(1, "did not show liveness", BUG, "2 liveness")
        self.expect(1, "did not show money adds up", "assert(seed < 0);", "2 money adds up")
        self.expect(1, "did not show a violation", "abort();", "2")
        self.assertFalse(list(self.root.glob("cache/mutants/*")))
        self.expect(0, "caught: 2 assert(seed < 0)", "assert(seed < 0);", "2 assert(seed < 0)")

    def test_a_stale_seed_is_replaced_on_request(self):
        self.expect(0, "seeds.txt:\nbug 2 money adds up\n", BUG, "5 money adds up")
        self.expect(1, "4 attempts did not show", "return seed == 4;", "5 money adds up")
        self.expect(1, "seeds.txt:\nbug 2 money adds up\n", BUG, "2")
        self.expect(0, "caught and pinned", BUG, "5", "--repin")
        self.assertEqual(self.pins.read_text(), "bug 2 money adds up\n")

    def test_only_the_pinned_unit_test_counts(self):
        self.checkout("units", UNIT_TESTS)
        self.expect(0, "caught: two failed check", BUG, "two failed check")
        self.expect(1, "NOT CAUGHT", BUG, "one failed check", "--search", "0")
        self.expect(1, "three does not pass without the mutant", BUG, "three failed check")
        self.expect(1, "NOT CAUGHT", "abort();", "two failed check")
        self.expect(0, "caught and pinned: two failed check", BUG, "", "--repin")

    def test_the_cache_depends_on_the_inputs_but_not_on_their_path(self):
        pin = "2 money adds up"
        self.expect(0, "caught: ", BUG, pin)
        self.checkout("elsewhere")
        self.expect(0, "caught (cached)", BUG, pin)
        self.expect(0, "caught: ", BUG, pin, cache="off")
        self.expect(1, "NOT CAUGHT", BUG, "2 liveness")
        self.expect(1, "NOT CAUGHT", "return 0 * seed;", pin)
        (self.source / "product.h").write_text(HEADER.replace("BAD_SEED 2", "BAD_SEED 7"))
        self.expect(1, "NOT CAUGHT", BUG, pin)
        self.checkout("blind", SIMULATOR.replace("total(seed) || ", ""))
        self.expect(1, "NOT CAUGHT", BUG, pin)


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1])
