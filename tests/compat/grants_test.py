"""Release 9fddb84 has command rules but no grants of single commands. Rules that it accepts must mean the same here, and it must
not give a user with grants more than this release does.

usage: grants_test.py SOURCE_DIR BUILD_DIR
"""

import random
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from nodes import Node
from old_release import build_release
from processes import Processes, await_
from scenes import PASSWORD, SOURCE, add_user, says, skip

NAMES = "@all @read @write @monitor @admin @dangerous get set incr keys flushall ping subscribe client client|kill config config|get acl".split()


def accepted_rules_mean_the_same(processes, old_programs):
    nodes = Node(processes, "old", programs=old_programs).start(), Node(processes, "new").start()
    old, new = (add_user(node, "root") and node.connect(login=("root", PASSWORD)) for node in nodes)
    rng, accepted = random.Random(62), 0
    while accepted < 150:
        rules = ["reset", *(rng.choice("+-") + rng.choice(NAMES) for _ in range(rng.randint(1, 6)))]
        if old.ask("ACL", "SETUSER", "app", *rules) == "OK":
            accepted += 1
            new.call("ACL", "SETUSER", "app", *rules)
            assert new.call("ACL", "GETUSER", "app") == old.call("ACL", "GETUSER", "app"), rules


def an_older_node_ignores_grants(processes, old_programs):
    primary = Node(processes, "primary").start()
    older = Node(processes, "older", follows=primary, programs=old_programs).start()
    add_user(primary, "root")
    add_user(primary, "app", "~*", "+get", "+set")
    app = older.connect()
    await_("the user at the older node", lambda: app.ask("AUTH", "app", PASSWORD) == "OK")
    says(app.ask("GET", "a"), "NOPERM")
    primary.kill()
    older.login = ("root", PASSWORD)
    older.call("DW.PROMOTE", "FORCE")
    older.call("ACL", "SETUSER", "app", "-@read")
    older.kill()
    older.programs = older.follows = None
    says(older.start().connect(login=("app", PASSWORD)).ask("GET", "a"), "NOPERM")


with Processes("grants") as running:
    if programs := build_release(SOURCE, "9fddb84", running.dir):
        accepted_rules_mean_the_same(running, programs)
        an_older_node_ignores_grants(running, programs)
    else:
        skip("this copy has no history, so release 9fddb84 was not tried")
