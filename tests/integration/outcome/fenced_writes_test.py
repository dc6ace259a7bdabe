"""Fences the primary while each command that writes waits for its commit. The reply must say that the write is in doubt,
with an LSN that the new primary commits. The same command on the fenced node must say that it was not done.

usage: fenced_writes_test.py SOURCE_DIR BUILD_DIR
"""
# test: asan lua seconds=60

import re
import select
import sys

sys.path.insert(0, f"{sys.argv[1]}/tests/support")

import clock
from nodes import Client, Node, attempt, dabbawal, peers
from processes import HOST, await_, free_ports
from scenes import play

LATER_S, LATER_MS = 4000000000, 4000000000000
SCRIPT = "redis.call('SET',KEYS[1],'v')"
LIBRARY = "#!lua name=l\nredis.register_function('f', function(keys) redis.call('SET', keys[1], 'v') end)"

# Each command gets keys of its own: @ is followed by a letter that selects the value in FILL. Other letters are free keys.
FILL = {"@s": "SET @s 1 EX 9000", "@h": "HSET @h f 1", "@l": "RPUSH @l 1 2", "@S": "SADD @S a b", "@z": "ZADD @z 1 a 2 b",
        "@t": "HSETEX @t EX 9000 FIELDS 1 f 1",
        "@x": "XADD @x 1-1 f v; XADD @x 2-1 f v; XGROUP CREATE @x g 0; XREADGROUP GROUP g c COUNT 1 STREAMS @x >"}
KEY_WRITES = f"""
    SET @n v|SETEX @n 9000 v|PSETEX @n 9000000 v|SETNX @n v|GETSET @s v|GETDEL @s|MSET @n v @m v|MSETNX @n v|APPEND @s v|SETRANGE @s 1 v
    INCR @s|DECR @s|INCRBY @s 2|DECRBY @s 2|INCRBYFLOAT @s 0.5|DEL @s|UNLINK @s|RENAME @s @n|RENAMENX @s @n|COPY @s @n|MOVE @s 1
    EXPIRE @s 8000|PEXPIRE @s 8000000|EXPIREAT @s {LATER_S}|PEXPIREAT @s {LATER_MS}|PERSIST @s|GETEX @s PERSIST|RESTORE @n 0 $dump
    EVAL {SCRIPT} 1 @n|EVALSHA $script 1 @n|MULTI; SET @n v; INCR @s; EXEC|DW.ONCE $token INCR @s|DW.REPLAYED $token|DW.OUTCOME $token
    FCALL $function 1 @n
    SETBIT @s 20 1|BITOP NOT @n @s|BITFIELD @s SET u8 8 5|DW.UNLESSERASED $mark INCR @s
    MSETEX 1 @n v EX 9000|DELIFEQ @s 1|PFADD @n a|PFMERGE @n|GEOADD @z 1 1 c|GEOSEARCHSTORE @n @z FROMMEMBER a BYRADIUS 9 km
    GEORADIUS @z -180 -85 99 km STORE @n|GEORADIUSBYMEMBER @z a 9 km STORE @n
    HSET @h g 1|HMSET @h g 1|HSETNX @h g 1|HINCRBY @h f 1|HINCRBYFLOAT @h f 0.5|HDEL @h f
    HEXPIRE @h 9000 FIELDS 1 f|HPEXPIRE @h 9000000 FIELDS 1 f|HEXPIREAT @h {LATER_S} FIELDS 1 f|HPEXPIREAT @h {LATER_MS} FIELDS 1 f
    HPERSIST @t FIELDS 1 f|HGETEX @t PERSIST FIELDS 1 f|HSETEX @h EX 9000 FIELDS 1 g 1|HGETDEL @h FIELDS 1 f
    SADD @S c|SMOVE @S @n a|SPOP @S|SINTERSTORE @n @S|SUNIONSTORE @n @S|SDIFFSTORE @n @S|SREM @S a
    LPUSH @l a|RPUSH @l a|LPUSHX @l a|RPUSHX @l a|LSET @l 0 a|LTRIM @l 0 0|LINSERT @l BEFORE 2 a|LREM @l 1 1|LPOP @l|RPOP @l|SORT @l STORE @n
    LMOVE @l @n LEFT LEFT|RPOPLPUSH @l @n|LMPOP 1 @l LEFT|BLPOP @l 0|BRPOP @l 0|BLMOVE @l @n LEFT LEFT 0|BRPOPLPUSH @l @n 0|BLMPOP 0 1 @l LEFT
    ZADD @z 3 c|ZINCRBY @z 1 a|ZREM @z a|ZPOPMIN @z|ZPOPMAX @z|ZMPOP 1 @z MIN|BZPOPMIN @z 0|BZPOPMAX @z 0|BZMPOP 0 1 @z MIN
    ZRANGESTORE @n @z 0 0|ZREMRANGEBYRANK @z 0 0|ZREMRANGEBYSCORE @z 1 1|ZREMRANGEBYLEX @z - +|ZUNIONSTORE @n 1 @z|ZINTERSTORE @n 1 @z
    ZDIFFSTORE @n 1 @z|XADD @x * f v|XTRIM @x MAXLEN 1|XDEL @x 2-1|XSETID @x 9-1|XREADGROUP GROUP g c STREAMS @x >|XACK @x g 1-1
    XCLAIM @x g d 0 1-1|XAUTOCLAIM @x g d 0 0|XGROUP CREATE @x h 0|XGROUP CREATECONSUMER @x g d|XGROUP DELCONSUMER @x g c|XGROUP DESTROY @x g
    XGROUP SETID @x g 2-1|DW.XRESTORE @x g d 1000|DW.RESERVE $token stock 1 900000|DW.CONFIRM $reservation|DW.CANCEL $reservation
    DW.REPEATING $token $used|MULTI; SET @n v; DW.PREPARE $token|DW.COMMIT $prepared|DW.ABORT $prepared
    DW.DECISION $unconfirmed $cluster CONFIRM 1
"""
# Each of these has a failover to itself, because it waits for earlier writes, or later writes wait for it.
ONE_AT_A_TIME = """
    DW.FORCE COMMIT $prepared|DW.FORCE ABORT $prepared|DW.FORCE FORGET $unconfirmed
    DW.CONFLICTS RESTORE $conflict|DW.LINK PAUSE far|DW.LINK RESUME far|DW.LINK REMOVE far|DW.LINK ADD other $unused PREFIX both:
    DW.MERGE STOPWAITING other
    DW.MERGE CONFIRMSTARTS ON
    DW.MERGE REPLACE far 0123456789abcdef|DW.RESIDENCY FORGET far|DW.MERGE FORGET far FORCE|DW.MERGE SET best: script:1|DW.RESOLVER SET best: return(1)|DW.RESOLVER REMOVE best:
    DW.MERGE REMOVE best:|DW.POLICY SET PREFIX pay: priority=normal|DW.POLICY REMOVE PREFIX pay:
    DW.RESIDENCY SET ARCHIVE file:///backups eu|DW.RESIDENCY REMOVE ARCHIVE file:///backups
    DW.FEED CREATE reader|DW.FEED ACK reader $position|DW.FEED REMOVE reader|DW.GOON|DW.KEYS ROTATE DATA
    DW.MEMBER SET 3 PRIORITY 77|DW.MEMBER ADD $unused|DW.MEMBER REMOVE $unused|DW.CLUSTER SET REGION-TIMEOUT 9s
    FUNCTION LOAD REPLACE $code|FUNCTION RESTORE $libraries REPLACE|FUNCTION DELETE $library|FUNCTION FLUSH
    DW.ERASE KEY @s|DW.ERASE PREFIX @s
"""
UNLINK, RELINK = "DW.MERGE UNLINK both:", "DW.MERGE RELINK both:"
MIGRATION = "DW.MIGRATION BEGIN $empty a|MULTI; DW.REPLAY a b; SET k v; EXEC|DW.MIGRATION END b c"
SHARDING = "DW.SHARD INIT a $unused|DW.SHARD LOGIN USER ann|DW.SLOTS SETTLE b|DW.SHARD REPLACE $unused|DW.SHARD LEAVE FORCE"
# These report their outcomes as those above do. They need a confirmed shard, and each forced promotion ends that.
LIKE_SHARDING = "DW.SHARD JOIN|DW.SHARD PLAN|DW.SHARD CANCEL|DW.SHARD REMOVE|DW.SHARD LEARN|DW.SHARD CONFIRM|DW.SHARD CLAIM"
LIKE_SHARDING += "|DW.SHARD INHERIT|DW.SLOTS FREEZE|DW.SLOTS RELEASE"
FLUSHES = "FLUSHDB|FLUSHALL"
USER_CHANGES, FIRST_USER = "ACL SETUSER ann on|ACL DELUSER ann", ["ACL", "SETUSER", "default", "on", ">secret", "+@all", "~*"]
UPGRADE, NAMING = "DW.UPGRADE FINISH", "DW.MERGE NAME near"  # a cluster does these only once

# These commands write nothing to the log for which they wait. Every other DW and ACL command needs a sample above.
NO_COMMIT = re.compile(r"""dw\.(lsn|routed|group|read|readpoint|mode|bulk|status|checksum|booked|wait|token|prepared|promote|follow|forget|rejoin|diverged
    |anchors|backup|declarecopy|hold|compliance|digest|erased|erasuremark|shares|relay|served|config\|.*|drill\|.*)|acl\|(whoami|users|getuser|dryrun|cat|log)
    |.*\|(list|show|state|status|reads|check|open|read|close|consumers|pull|map|poll|notice|serve|parts|archived|records|help)""", re.VERBOSE)


def samples(text):
    return [sample.strip() for sample in re.split(r"[|\n]", text) if sample.strip()]


def send(node, commands):
    """Returns a connection on which only the last command is unanswered."""
    connection = node.connect()
    connection.pipeline(*commands[:-1])
    return connection.send(commands[-1])


def raw_reply(connection):
    with connection:
        return connection.raw().decode(errors="replace").strip()


class Cluster:
    """Each write needs both followers, so it waits while the third node is frozen, and the second node has it."""

    def __init__(self, processes, *more):
        self.primary, self.next, self.third = nodes = [Node(processes, name) for name in ("n1", "n2", "n3")]
        self.keys, self.unused, self.far = 0, f"{HOST}:{free_ports(1)[0]}", Node(processes, "far")
        self.more, self.any_write = more, ("SET", "ready", "yes")
        for number, node in enumerate(nodes, 1):
            node.follows = None if node is self.primary else self.primary
            node.start(f"--node-id={number}", "--mode=sync", "--acks=2", "--ack-timeout=300s", "--peer-timeout=300s", *peers(*nodes), *more)
        self.await_writes()

    def await_writes(self):
        await_("a write", lambda: attempt(self.primary.call, *self.any_write))

    def call(self, *words):
        return self.primary.call(*words)

    def prepare(self, *options):
        token = self.call("DW.TOKEN")
        assert not raw_reply(send(self.primary, [["MULTI"], ["SET", token, "v"], ["DW.PREPARE", token, *options]])).startswith("-")
        return token

    def value_of(self, word):
        """Makes what a word such as $token stands for."""
        token = self.call("DW.TOKEN") if word in ("$token", "$used", "$reservation") else None
        if word == "$used":
            self.call("DW.ONCE", token, "SET", "used", "v")
        if word == "$reservation":
            self.call("DW.RESERVE", token, "stock", 1, 900000)
        if word == "$unconfirmed":
            token = self.prepare("DECIDER", self.value_of("$cluster"), 0, 2)
            self.call("DW.COMMIT", token)
        makers = {"$prepared": self.prepare, "$dump": lambda: self.call("DUMP", "ready"), "$unused": lambda: self.unused,
                  "$script": lambda: self.call("SCRIPT", "LOAD", SCRIPT), "$cluster": lambda: self.primary.status()["cluster_id"],
                  "$code": lambda: LIBRARY, "$library": lambda: self.call("FUNCTION", "LOAD", "REPLACE", LIBRARY),
                  "$function": lambda: self.value_of("$library") and "f", "$libraries": lambda: self.call("FUNCTION", "DUMP"),
                  "$empty": lambda: self.call("FLUSHALL") and "", "$conflict": self.conflict, "$position": self.position, "$mark": lambda: self.call("DW.ERASUREMARK")}
        return token or makers[word]()

    def conflict(self):
        first = self.call("DW.CONFLICTS", "LIST")[0]
        return first[first.index("id") + 1]

    def position(self):
        self.call("DW.FEED", "CREATE", "later")
        entry = next(entry for entry in self.call("DW.FEED", "CONSUMERS") if "later" in entry)
        return entry[entry.index("position") + 1]

    def commands_of(self, sample):
        """Fills the sample's keys, and returns its commands as lists of words."""
        self.keys += 1

        def expand(text):
            return [[self.value_of(word) if word[0] == "$" else word.replace("@", f"{self.keys}:") for word in command.split()]
                    for command in text.split(";")]

        for key, fill in FILL.items():
            for words in expand(fill) if key in sample else ():
                self.call(*words)
        return expand(sample)

    def fence(self, prepared):
        """Fences the primary while the commands wait. Returns each one's reply, and the last LSN before it."""
        old, waiting = self.primary, []
        self.third.freeze()
        for commands in prepared:
            # An erasure logs nothing while an earlier commit waits, such as a background step of the previous erasure.
            before = old.status()["commit_lsn" if commands[0][0] == "DW.ERASE" else "written_lsn"]
            connection = send(old, commands)
            await_(f"{commands} to be logged", lambda c=connection, lsn=before: has_reply(c) or old.status()["written_lsn"] > lsn)
            assert not has_reply(connection), f"{commands} did not wait: {raw_reply(connection)}"
            waiting.append((connection, before))
        end = old.status()["written_lsn"]
        await_("the next primary to have the writes", lambda: self.next.status()["written_lsn"] >= end)
        self.third.kill()  # the promotion would wait for a frozen node
        promotions = self.next.log().count("starting promotion")
        with clock.slowed(10), self.next.connect() as operator:
            operator.send(["DW.PROMOTE", "FORCE", "TIMEOUT", 4000])
            await_("the promotion to start", lambda: self.next.log().count("starting promotion") > promotions)
            clock.skip(3)  # a promotion waits up to three quarters of its time for the old primary
            operator.reply()
            return [(raw_reply(connection), before) for connection, before in waiting]

    def recover(self):
        self.primary, self.next = self.next, self.primary
        self.next.call("DW.REJOIN", self.primary.peer)
        self.third.follows = self.primary
        self.third.start()
        self.primary.await_status("the probe write", lambda s: s["last_failover"]["probe_lsn"])  # it could pass for the next command
        self.await_merge_recovery()
        self.await_writes()

    def await_merge_recovery(self):
        """A cluster with a name logs one record in the background after a forced promotion, and only the log shows that.

        The record could pass for the next command, or hold it up. An erasure may have purged it."""
        status = self.primary.status()
        first_lsn = status["last_failover"]["start_lsn"] + 1
        if status["multi_primary"]:
            await_("the record of the recovery", lambda: self.primary.status()["oldest_lsn"] > first_lsn or "shares-gap" in dabbawal(
                "wal", "dump", self.primary.dir, "--from", first_lsn, *self.more, code=None))

    def check_outcomes(self, *texts):
        prepared, logged, kept = [self.commands_of(text) for text in texts], [], []
        for text, commands, (reply, before) in zip(texts, prepared, self.fence(prepared), strict=True):
            in_doubt = re.match(r"-(FENCED \S+ \S+ )?INDOUBT( lsn=(\d+))?", reply)
            if text.startswith("DW.OUTCOME"):  # an LSN would say that the token's write is in the log, and not its revocation
                assert reply.startswith("-") and "lsn=" not in reply, reply
                continue
            if text.startswith("DW.ERASE") and reply.startswith("-FENCED") and not in_doubt:  # it waited for a background commit
                kept.append(commands[0][2])
                continue
            assert in_doubt, f"{text} was logged, but the reply is {reply}"
            if not text.startswith("DW.ERASE"):  # it waits for its first deletes, before the erasure has an LSN
                assert int(in_doubt[3] or 0) > before, f"{text} was logged after LSN {before}, but the reply is {reply}"
                logged.append(in_doubt[3])
            if len(commands) == 1:
                reply = raw_reply(send(self.primary, commands))
                assert reply.startswith("-") and "INDOUBT" not in reply, f"a fenced node answers {text} with {reply}"
        self.recover()
        for lsn in logged:
            assert self.call("DW.WAIT", lsn) == "OK"
        for key in kept:
            assert self.call("EXISTS", key), f"the erasure of {key} was reported as not done"

    def make_a_conflict(self):
        far = self.far
        far.start()
        far.call("DW.MERGE", "NAME", "far")
        for node in (self.primary, far):
            node.call("DW.MERGE", "SET", "both:", "prefer:far")
        far.call("DW.LINK", "ADD", "near", self.primary.address, "PREFIX", "both:")
        self.call("DW.LINK", "ADD", "far", far.address, "PREFIX", "both:")
        far.call("SET", "both:ready", "yes")
        self.call("SET", "both:back", "yes")
        await_("both links", lambda: self.call("GET", "both:ready") and far.call("GET", "both:back"))
        self.call("DW.LINK", "PAUSE", "far")
        far.call("DW.LINK", "PAUSE", "near")
        self.call("SET", "both:key", "loses")
        far.call("SET", "both:key", "wins")
        self.call("DW.LINK", "RESUME", "far")
        await_("the conflict", lambda: self.call("DW.CONFLICTS", "LIST"))
        far.kill()


def has_reply(connection):
    return bool(select.select([connection.socket], [], [], 0)[0])


def every_command_has_a_sample(cluster):
    covered = set()
    for sample in samples(f"{UPGRADE}|{FLUSHES}|{USER_CHANGES}|{NAMING}|{UNLINK}|{RELINK}|{KEY_WRITES}|{ONE_AT_A_TIME}|{MIGRATION}|{SHARDING}|{LIKE_SHARDING}"):
        for words in map(str.split, sample.lower().split(";")):
            covered |= {words[0], "|".join(words[:2])}
    for command in cluster.call("COMMAND"):
        for name, _, flags, *_ in command[9] or [command]:
            may_write = "write" in flags or (name.startswith(("dw.", "acl|")) and not NO_COMMIT.fullmatch(name))
            assert name in covered or not may_write, f"{name} needs a sample, or an entry in NO_COMMIT"


@clock.controlled()
def every_command_reports_its_outcome(processes):
    key_file = f"{processes.dir}/master.key"
    dabbawal("keys", "init", key_file)
    cluster = Cluster(processes, f"--key-file={key_file}")
    every_command_has_a_sample(cluster)
    cluster.check_outcomes(NAMING)
    for sample in samples(FLUSHES):
        cluster.check_outcomes(sample)
    cluster.call("SET", "stock", 1000)
    cluster.check_outcomes(*samples(KEY_WRITES))
    cluster.make_a_conflict()
    for sample in samples(ONE_AT_A_TIME):
        cluster.check_outcomes(sample)
    unlinking_reports_its_outcome(cluster)
    only_a_partly_done_change_is_in_doubt_without_followers(cluster)


@clock.controlled()
def a_migration_reports_its_outcomes(processes):
    cluster = Cluster(processes)
    cluster.any_write = "DW.GOON",
    for sample in samples(MIGRATION):
        cluster.check_outcomes(sample)
    assert cluster.call("GET", "k") == "v"


@clock.controlled()
def a_shard_reports_its_outcomes(processes):
    cluster = Cluster(processes)
    cluster.any_write = "DW.GOON",
    cluster.call(*UPGRADE.split())  # the first sample would otherwise begin with that
    for sample in samples(SHARDING):
        cluster.check_outcomes(sample)


def unlinking_reports_its_outcome(cluster):
    cluster.call("DW.LINK", "REMOVE", "other")
    cluster.check_outcomes(UNLINK)
    # Prefixes lose their merge records in order, so the first one is ready once a later one is.
    cluster.call("DW.LINK", "ADD", "other", cluster.unused, "PREFIX", "later:")
    cluster.call("DW.LINK", "REMOVE", "other")
    cluster.call("DW.MERGE", "UNLINK", "later:")
    await_("the deletion of the records", lambda: attempt(cluster.call, "DW.MERGE", "RELINK", "later:"))
    cluster.await_writes()
    cluster.check_outcomes(RELINK)


def only_a_partly_done_change_is_in_doubt_without_followers(cluster):
    cluster.call("SET", "personal", "data")
    cluster.third.kill()
    await_("the loss of the follower", lambda: "connected_slaves:1" in cluster.call("INFO", "replication"))
    assert raw_reply(send(cluster.primary, [["DW.ERASE", "KEY", "personal"]])).startswith("-NOREPLICAS")
    assert cluster.call("GET", "personal") == "data"
    reply = raw_reply(send(cluster.primary, [["DW.KEYS", "ROTATE", "MASTER"]]))
    assert reply.startswith("-INDOUBT this node already needs the new master key"), reply


@clock.controlled()
def the_upgrade_and_user_changes_report_their_outcome(processes):
    cluster = Cluster(processes)
    cluster.check_outcomes(UPGRADE)
    cluster.call(*FIRST_USER)
    for node in (cluster.primary, cluster.next, cluster.third):
        node.login = ("default", "secret")
        await_("the user", lambda node=node: "NOAUTH" in Client(node.resp).ask("PING"))
    for sample in samples(USER_CHANGES):
        cluster.check_outcomes(sample)


@clock.controlled()
def a_change_is_not_done_if_only_the_upgrade_before_it_was_logged(processes):
    cluster = Cluster(processes)
    [(reply, _)] = cluster.fence([[FIRST_USER]])
    assert reply.startswith(("-FENCED", "-READONLY")) and "INDOUBT" not in reply, reply
    cluster.recover()
    assert cluster.primary.ask("GET", "ready") == "yes", "the cluster asks for a password"


play(every_command_reports_its_outcome, a_shard_reports_its_outcomes, a_migration_reports_its_outcomes, the_upgrade_and_user_changes_report_their_outcome,
     a_change_is_not_done_if_only_the_upgrade_before_it_was_logged)
