"""Walks the command table as an administrator who is limited to the keys a:*.   usage: key_patterns_test.py SOURCE_DIR BUILD_DIR [SCENE...]

The table's key positions are checked for all commands in one place. Every other command must be in one of the lists here."""
# test: coverage

import pathlib
import re
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")
from markers import token
from scenes import PASSWORD, add_user, play, says

SECRET = "b:hidden"

# These are refused with "b:" as the prefix. With "a:", those that name it are allowed.
REFUSED = [
    "dw.erase key {}1", "dw.erase prefix {}", "dw.policy set prefix {} mode=async", "dw.policy remove prefix {}",
    "dw.residency set prefix {} de", "dw.residency remove prefix {}", "dw.merge set {} lww", "dw.merge remove {}",
    "dw.resolver set {} return", "dw.resolver remove {}", "dw.merge forget other", "dw.link add in :", "dw.link pause in",
    "dw.link resume in", "dw.link remove in", "dw.link pull x", "dw.backup begin", "dw.force commit 1", "dw.force abort 1",
    "dw.force forget 1", "dw.merge stopwaiting other", "dw.merge unlink {}", "dw.merge relink {}", "dw.merge replace other 0000000000000001",
    "dw.merge confirmstarts off",
    "function load x", "function delete x", "function flush", "function restore x",
    "dw.migration begin a b", "dw.migration end a b", "dw.replay a b",
    "dw.shard init a :", "dw.shard join a : x", "dw.shard login", "dw.shard plan 1", "dw.shard cancel 1", "dw.shard remove", "dw.shard leave",
    "dw.shard replace :", "dw.shard learn x", "dw.shard confirm", "dw.shard claim 1", "dw.shard notice x", "dw.shard serve",
    "dw.shard records", "dw.shard inherit x",
    "dw.slots open 1 x x x", "dw.slots read 1 1", "dw.slots freeze", "dw.slots release x", "dw.slots settle a",
    "flushall", "flushdb", "dbsize", "dw.checksum", "monitor",
]

# These succeed, and show no key outside the patterns.
FILTERED = [
    "keys *", "scan 0", "randomkey", "dw.digest 0 - - 100 list", "dw.feed open snapshot", "dw.feed read", "dw.prepared", "slowlog get",
    "dw.conflicts list", "dw.status", "info everything", "client list", "dw.diverged", "dw.compliance", "dw.erase list",
    "dw.feed consumers", "dw.link list", "dw.merge list", "dw.merge status", "dw.resolver list", "dw.policy list", "dw.policy reads",
    "dw.residency list", "memory doctor", "function stats",
]

# These find their keys while they run, and check them then. Their features' tests cover that.
CHECK_LATER = """
    exec dw.once dw.prepare dw.commit dw.abort dw.decision dw.conflicts|show dw.conflicts|restore client|tracking
    subscribe psubscribe
"""

# These neither read nor change a user's keys, and show no key names.
NO_KEYS = """
    acl|cat acl|deluser acl|getuser acl|list acl|log acl|setuser acl|users acl|whoami auth client|caching client|getname client|getredir
    client|id client|info client|kill client|no-evict client|no-touch client|reply client|setinfo client|setname client|trackinginfo
    client|unblock command|count command|docs command|getkeys command|getkeysandflags command|info command|list config|get
    config|resetstat config|rewrite config|set discard dw.anchors dw.booked dw.bulk dw.cluster|set dw.config|reload dw.config|reset
    dw.config|set dw.config|show dw.declarecopy dw.drill|end dw.drill|isolate dw.drill|restore dw.drill|start dw.drill|verdict
    dw.erase|status dw.erasuremark dw.feed|ack dw.feed|close dw.feed|create dw.feed|remove
    dw.follow dw.forget dw.goon dw.group dw.hold dw.keys dw.lsn function|dump function|kill function|list
    dw.member|add dw.member|list dw.member|remove dw.member|set dw.merge|name dw.migration|state dw.mode dw.promote dw.read dw.readpoint
    dw.rejoin dw.repeating dw.replayed dw.residency|check dw.residency|forget dw.routed dw.served dw.token dw.upgrade dw.wait echo hello
    latency|doctor latency|graph latency|histogram latency|history latency|latest latency|reset memory|malloc-stats memory|purge
    memory|stats module|list multi ping publish pubsub|channels pubsub|numpat pubsub|numsub pubsub|shardchannels pubsub|shardnumsub
    punsubscribe quit readonly readwrite reset role script|exists script|flush script|kill script|load script|show select
    sentinel|ckquorum sentinel|get-master-addr-by-name sentinel|master sentinel|masters sentinel|myid sentinel|replicas
    sentinel|sentinels sentinel|slaves slowlog|len slowlog|reset spublish ssubscribe sunsubscribe time unsubscribe unwatch wait
    acl|dryrun client|capa failover sentinel|failover sentinel|get-primary-addr-by-name sentinel|primaries sentinel|primary waitaof
    asking cluster|countkeysinslot cluster|getkeysinslot cluster|info cluster|keyslot cluster|myid cluster|myshardid cluster|nodes
    cluster|shards cluster|slots dw.relay dw.shard|map dw.shard|poll dw.shard|status dw.shard|parts dw.shard|archived
"""


def names_without_keys(node):
    """Returns the commands and subcommands for which the table has no keys."""
    def walk(rows):
        for name, _, flags, first_key, *rest in rows:
            if rest[-1]:
                yield from walk(rest[-1])
            elif not first_key and "movablekeys" not in flags and not name.endswith("|help"):
                yield name
    return set(walk(node.call("COMMAND")))


def every_command_obeys_the_key_patterns(node):
    names = names_without_keys(node.start())
    tried = {name for line in REFUSED + FILTERED for name in (line.split()[0], "|".join(line.split()[:2]))}
    listed = set((CHECK_LATER + NO_KEYS).split())
    assert not (new := names - tried - listed), f"decide how key patterns apply (access/admin_keys.c), and list here: {sorted(new)}"
    assert not (gone := listed - names), gone

    add_user(node, "root")
    add_user(node, "tenant", "+@all", "~a:*")
    root, tenant = (node.connect(login=(name, PASSWORD)) for name in ("root", "tenant"))
    root.call("CONFIG", "SET", "slowlog-log-slower-than", 0)
    root.call("MSET", SECRET, 5, "b:1", 1, "a:2", 1)
    root.call("GET", SECRET)
    root.call("DW.ERASE", "KEY", SECRET + "-erased")
    root.call("DW.RESERVE", held := token(), SECRET, 1, 3600000)
    root.pipeline(["MULTI"], ["SET", SECRET + "-locked", 1], ["DW.PREPARE", token(), "ACCEPTRISK"])
    for line in REFUSED:
        says(tenant.ask(*line.format("b:").split()), "NOPERM")
    for command in ("DW.CONFIRM", "DW.CANCEL"):
        says(tenant.ask(command, held), "NOPERM")
    for line in FILTERED:
        assert SECRET not in str(tenant.call(*("" if word == "-" else word for word in line.split()))), line
    node.login = ("tenant", PASSWORD)
    paths = re.findall(r'\{"(/\w*)", page_', pathlib.Path(sys.argv[1], "replication/server/http/http.c").read_text())
    assert "/status" in paths and not [path for path in paths if SECRET in node.page(path)]
    for line in REFUSED:
        assert "{}" not in line or "NOPERM" not in str(tenant.ask(*line.format("a:").split())), line
    assert root.call("EXISTS", "b:1", "a:2") == 1


def an_erasure_needs_write_access_to_all_that_it_covers(node):
    add_user(node.start(), "root")
    for name, *rules in (("operator", "+@admin"), ("reader", "+@all", "%R~*"), ("some", "+@all", "~a:?", "~ab*", "~a*z")):
        add_user(node, name, *rules)
        with node.connect(login=(name, PASSWORD)) as user:
            for words in (("KEY", "a"), ("PREFIX", "a"), ("PREFIX", "a:1")):
                says(user.ask("DW.ERASE", *words), "NOPERM")
    assert node.connect(login=("operator", PASSWORD)).call("DW.BACKUP", "WHERE")


play(every_command_obeys_the_key_patterns, an_erasure_needs_write_access_to_all_that_it_covers)
