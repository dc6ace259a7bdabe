/* See commands.h. */
#include "replication/cli/commands.h"

#include <stdio.h>
#include <string.h>

#include "replication/cli/cli.h"

#define FLAGS(...) ((const struct cli_flag[]){__VA_ARGS__, {0}})
#define NO_FLAGS ((const struct cli_flag[]){{0}})

/* clang-format off */
#define CLUSTER {"--cluster", "ID", "the cluster to use, if the archive holds several"}
#define KEEP {"--keep", "7d,4w,12m,7y", "retention policy; 7d,4w,12m,7y keeps every point in time of the last 7 " \
                                        "days and the start of each of the last 4 weeks, 12 months and 7 years, and " \
                                        "deletes the rest"}

static const struct cli_command watching[] = {
  {"status", NULL, "HOST:PORT", cli_status, CLI_DIALS, "show the health of a node and its followers",
   "Shows the state of a node and its followers. HOST:PORT is the node's --resp or --http port. The first line gives "
   "the overall health: OK, WARNING or CRITICAL. Any problems follow, each with advice. The exit code is 0 whenever "
   "the node answers.",
   FLAGS({"--watch", NULL, "refresh the status every second"},
         {"--json", NULL, "print the status as JSON"})},

  {"top", NULL, "HOST:PORT", cli_top, CLI_DIALS, "watch rates, latency and followers live",
   "Shows a node's health, request rates and latency, and each follower's lag with its cause. The display refreshes "
   "every second. HOST:PORT is the node's --resp or --http port. Press q or Ctrl-C to quit. If the node becomes "
   "unreachable, top keeps retrying.",
   FLAGS({"--interval", "TIME", "time between refreshes [1s]"})},

  {"doctor", NULL, "HOST:PORT...", cli_doctor, CLI_DIALS, "check the whole cluster and suggest what to do",
   "Queries the given nodes and all nodes that they know. Reports whether each node can safely be restarted or "
   "removed, which writes are in doubt, which resource will run out first, whether clocks, versions or settings "
   "differ, and what to do next. It changes nothing and needs only the monitor permission. Without TLS, the password "
   "is sent only to the addresses on the command line.\n"
   "The exit code is 0 if the cluster is healthy or the action is safe, 5 if there are warnings, 6 if a problem is "
   "critical or the action is unsafe, 7 if safety cannot be determined, and 1 if no node answers.",
   FLAGS({"--restart", "NODE", "only report whether this node (id or address) can safely be restarted now"},
         {"--remove", "NODE", "only report whether this node (id or address) can safely be removed permanently"},
         {"--compliance", NULL, "report on copies and their regions, encryption, TLS, users, the audit log, backups, "
                                "drills and erasures instead; needs the admin permission, and exits with 7 if a node "
                                "could not be checked"},
         {"--max-key-age", "TIME", "with --compliance: report a data or master key that is older than this [365d]"},
         {"--keep", "7d,4w,12m,7y", "with --compliance: report backups that this retention policy does not keep"},
         {"--timeout", "TIME", "how long to wait for each node to answer [3s]"},
         {"--json", NULL, "print the report as JSON"})},

  {"config", NULL, "HOST:PORT [NAME...]\nHOST:PORT NAME=VALUE...\nHOST:PORT --reset NAME...\nHOST:PORT --reload", cli_config,
   CLI_DIALS, "show or change the settings of a running node",
   "Shows each setting, the source of its value, and whether changing it requires a restart. NAME=VALUE changes "
   "settings that can be changed at run time. Either all of the given changes are applied or none is. They affect "
   "only this node and last until it stops. See docs/reference/configuration.md.",
   FLAGS({"--reset", NULL, "undo run-time changes to the named settings, restoring the values from the flags and the "
                           "configuration file"},
         {"--reload", NULL, "make the node reload its configuration file, as SIGHUP does, and report the result"},
         {"--changed", NULL, "omit settings that are left at their default"},
         {"--json", NULL, "print the settings as JSON"})},

  {"checksum", NULL, "HOST:PORT|DIR", cli_checksum, CLI_DIALS, "count and hash all records, to compare nodes",
   "Prints the number of records, the applied LSN, and a hash of all records. Nodes with the same data have the same "
   "hash. DIR is a data directory or a copy of one. It may be in use and is not modified.",
   NO_FLAGS},
  {0}};

#define COORDINATOR_USAGE "--coordinator etcd://HOST:PORT,... --cluster-name NAME"
static const struct cli_flag coordinator_flags[] = {
  {"--coordinator", "etcd://HOST:PORT,...", "the etcd endpoints that the nodes use; write etcds:// for TLS"},
  {"--cluster-name", "NAME", "the cluster name that the nodes use"},
  {"--cluster", "NAME", "alias for --cluster-name"},
  {"--coordinator-ca", "FILE", "CA certificates for verifying etcd; the system's CAs by default"},
  {"--coordinator-cert", "FILE", "client certificate to present to etcd"},
  {"--coordinator-key", "FILE", "private key for --coordinator-cert"},
  {"--coordinator-user", "NAME", "user name for logging in to etcd"},
  {"--coordinator-password-file", "FILE", "file with the etcd user's password; DABBAWAL_COORDINATOR_PASSWORD is used "
                                          "by default"},
  {0}};

#define MEMBER_NODE " NODE is the --resp port or data directory of any node; the command finds the primary."
#define MEMBER_NAME " MEMBER is a name, an address or a node id."
#define MEMBER_GUIDE " See docs/operations/members.md."
#define MEMBER_FORCE {"--force", NULL, "commit the change even if too few voters can store it, or another change is " \
                                       "pending; nodes that miss it can elect a second primary"}
#define MEMBER_FLAGS FLAGS(MEMBER_FORCE, {"--timeout", "TIME", "time limit for the whole command [30s]"})

#define DRILL_TEXT " The command first checks that the drill is safe. It measures the recovery time (RTO) and any lost " \
                   "writes (RPO) with probe writes, restores the original state, and prints a report." MEMBER_NODE "\n" \
                   "The exit code is 0 if the drill passed, 1 if it failed, 6 if it was refused as unsafe, and 130 " \
                   "after Ctrl-C. See docs/operations/drills.md."
#define DRILL_FLAGS \
  {"--dry-run", NULL, "check the cluster and show the steps, but change nothing"}, \
  {"--max-rto", "TIME", "the drill fails if writes stop for longer than this [30s]"}, \
  {"--max-rpo", "TIME", "the drill fails if it loses the acknowledged writes of a longer period [0]"}, \
  {"--hold", "TIME", "how long to keep the fault after writes have resumed [5s]"}, \
  {"--deadline", "TIME", "the nodes undo the drill by themselves after this time, at most 1h [1m]"}, \
  {"--timeout", "TIME", "how long to wait for the original state after the fault has ended [2m]"}, \
  {"--json", NULL, "print the report as JSON"}, \
  {"--report", "FILE", "also write the report to this file, as JSON"}

static const struct cli_command roles[] = {
  {"switchover", NULL, "FROM TO", cli_switchover, CLI_ACTS | CLI_DIALS, "move the primary role to a follower without "
          "data loss",
   "Moves the primary role from FROM to the follower TO. FROM pauses writes, TO becomes the primary once it has "
   "caught up, and the other nodes then follow TO. Give both nodes as the HOST:PORT of their --resp ports.",
   FLAGS({"--timeout", "MS", "time limit for the whole switchover; on timeout, the command reports which node is the "
                             "primary [30000]"})},

  {"promote", NULL, "HOST:PORT", cli_promote, CLI_ACTS | CLI_DIALS, "make a follower the primary after the primary is "
          "lost",
   "Makes a follower the primary. HOST:PORT is the follower's --resp port. Promotion succeeds only if enough nodes "
   "promise to reject the old primary and none of them has a more recent log than this follower. The follower "
   "first fetches the commits that it lacks from a node that cannot be promoted itself.",
   FLAGS({"--force", NULL, "promote even if too few nodes agree or another node has a more recent log; acknowledged "
                           "writes may be lost"},
         {"--max-lag", "MS", "refuse to promote unless the follower is known to have been caught up with the primary "
                             "within the last MS milliseconds"},
         {"--timeout", "MS", "time limit for the whole promotion; on timeout, the command reports which node is the "
                             "primary [30000]"})},

  {"follow", NULL, "HOST:PORT PRIMARY|nobody", cli_follow, CLI_ACTS | CLI_DIALS, "change which node a node replicates "
          "from",
   "Makes the node at HOST:PORT (its --resp port) replicate from PRIMARY (that node's --listen port). With `nobody`, "
   "the node stops replicating. If the node is a primary, it becomes a follower.",
   NO_FLAGS},

  {"rejoin", NULL, "HOST:PORT", cli_rejoin, CLI_ACTS | CLI_DIALS, "make a diverged node a follower again",
   "Makes a node follow the primary again after it has applied writes that the primary does not have. The node saves "
   "those writes in DIR/diverged and then replaces its data with the primary's. The command waits until the node is "
   "replicating.",
   FLAGS({"--primary", "HOST:PORT", "the primary's --listen port; by default, the node's current upstream"},
         {"--timeout", "TIME", "how long to wait for the node to start replicating [10m]"})},

  {"drill", "failover", "NODE", cli_drill, CLI_DIALS, "rehearse the loss of the primary",
   "Cuts the primary off from the other nodes and from etcd, so that automatic failover replaces it. Writes fail until "
   "then. In a cluster without etcd, the drill uses a switchover instead." DRILL_TEXT,
   FLAGS({"--switchover", NULL, "rehearse a planned switchover instead, which only pauses writes briefly"},
         DRILL_FLAGS)},
  {"drill", "region", "NODE REGION", cli_drill, CLI_DIALS, "rehearse the loss of a region",
   "Cuts all members in REGION off from the other nodes and from etcd, as if the region were gone." DRILL_TEXT,
   FLAGS(DRILL_FLAGS)},
  {"drill", "stop", "NODE", cli_drill, CLI_DIALS, "end a drill without waiting for its deadline",
   "Tells NODE and all members that it knows to undo any drill now. Use it if the drill's own command was killed.",
   NO_FLAGS},

  {"member", "list", "NODE", cli_member, CLI_ACTS | CLI_DIALS, "list the members of the cluster",
   "Lists the members as NODE knows them, and shows whether a change is pending. NODE is a node's --resp port or data "
   "directory.",
   FLAGS({"--json", NULL, "print the membership as JSON"})},
  {"member", "add", "NODE ADDRESS", cli_member, CLI_ACTS | CLI_DIALS, "add a node to the running cluster",
   "Adds the node whose --listen address is ADDRESS. Start that node as a follower of the primary. It joins as a "
   "learner, which has no vote, and the primary gives it a vote once it has caught up. The command waits for that, "
   "but interrupting it does not stop the node from joining." MEMBER_NODE MEMBER_GUIDE,
   FLAGS({"--no-wait", NULL, "return as soon as the node is a learner"},
         MEMBER_FORCE,
         {"--timeout", "TIME", "time limit for the whole command; by default 10m, or 30s if the new node is not "
                               "replicating"})},
  {"member", "remove", "NODE MEMBER", cli_member, CLI_ACTS | CLI_DIALS, "remove a node from the running cluster",
   "Removes a member, which may be running or down. The other nodes refuse it from then on. If the member is the "
   "primary, the command first switches over to another voter." MEMBER_NAME MEMBER_NODE MEMBER_GUIDE,
   MEMBER_FLAGS},
  {"member", "set", "NODE MEMBER priority=N\nNODE MEMBER region=NAME\nNODE MEMBER confirmed-region=NAME\nNODE MEMBER address=HOST:PORT\n"
   "NODE MEMBER max-lag=TIME", cli_member,
   CLI_ACTS | CLI_DIALS, "change a member's priority, region, address or lag limit",
   "Changes a member's failover priority, its region, or the address at which other nodes connect to it. The value is "
   "replicated, and overrides the node's own option. max-lag is the lag at which health checks and alerts report the "
   "member as behind; 0 removes the limit. confirmed-region also makes the region count for residency rules." MEMBER_NAME MEMBER_NODE MEMBER_GUIDE,
   MEMBER_FLAGS},
  {"cluster", "set", "NODE NAME=VALUE...", cli_cluster, CLI_ACTS | CLI_DIALS, "change which followers a write waits for",
   "Changes replicated settings of the cluster. acks=N is the number of followers that must acknowledge a write, and "
   "overrides --acks on all nodes. ack-regions=N makes a sync write wait for voters in N other regions. If a region is "
   "lost, sync writes fail with on-region-loss=wait (the default), and resume without it with on-region-loss=continue, "
   "which needs --coordinator. A region is lost after region-timeout=TIME (2s by default). Several settings are applied "
   "one by one: lower numbers first, and higher numbers last." MEMBER_NODE " See docs/operations/members.md and "
   "docs/operations/two-sites.md.",
   MEMBER_FLAGS},

  {"plan", NULL, "FILE|-\n--from NODE", cli_plan, CLI_DIALS, "rank placements of nodes and etcd votes across sites",
   "Ranks placements of nodes and etcd votes, each with its commit latency, what it survives, and the commands that "
   "create it. FILE is CSV with the columns from, to and rtt_ms, and optionally risk and permitted. A missing round "
   "trip is reported, not estimated. The command changes nothing. See docs/operations/planning.md.",
   FLAGS({"--from", "NODE", "measure a running cluster instead; NODE is the --resp port or data directory of any node"},
         {"--primary", "SITE", "only list placements with the primary in this site"},
         {"--max-latency", "TIME", "only list placements that commit within this time"},
         {"--sync-time", "TIME", "duration of one disk sync, such as 0.4ms; --from measures it by default [1ms]"},
         {"--top", "N", "number of placements to list, up to 100 [3]"},
         {"--json", NULL, "print the plan as JSON"})},

  {"forget", NULL, "HOST:PORT NODE", cli_forget, CLI_ACTS | CLI_DIALS, "drop a follower that is gone from status and "
          "metrics",
   "Drops a follower that is permanently gone from the status and metrics of the node at HOST:PORT and of all nodes "
   "that it knows. NODE is the follower's name or node id. For a member of the cluster, use `dabbawal member remove` "
   "instead.",
   NO_FLAGS},

  {"new-identity", NULL, "DIR", cli_new_identity, CLI_ACTS, "give a copied data directory a new node id",
   "Gives a copied data directory a new node id, so that it can run as a separate node. It also lets a node that "
   "was removed from its cluster be added again. The data is kept. The directory must not be in use.",
   NO_FLAGS},

  {"declare-copy", NULL, "DIR|HOST:PORT", cli_declare_copy, CLI_ACTS | CLI_DIALS, "declare that a node was rolled back to a snapshot",
   "Declares that a data directory is an older copy of itself, which the node cannot detect after a disk or virtual "
   "machine snapshot was rolled back. The node then does not guess decisions about earlier prepared transactions. Run "
   "it on the directory before you start the node, if you can. See docs/operations/backup/copying.md.",
   NO_FLAGS},

  {"pause", NULL, COORDINATOR_USAGE, cli_pause, CLI_ACTS, "turn automatic failover off",
   "Turns automatic failover off for the whole cluster until you run `dabbawal resume`. See docs/concepts/failover.md.",
   coordinator_flags},
  {"resume", NULL, COORDINATOR_USAGE, cli_resume, CLI_ACTS, "turn automatic failover back on",
   "Turns automatic failover back on after `dabbawal pause`. See docs/concepts/failover.md.",
   coordinator_flags},
  {"release", NULL, COORDINATOR_USAGE, cli_release, CLI_ACTS, "release a cluster name in etcd for reuse",
   "Releases a cluster name in etcd so that another cluster can use it. First stop the nodes that used the name, or "
   "give them a different one.",
   coordinator_flags},

  {"upgrade", NULL, "HOST:PORT", cli_upgrade, CLI_DIALS, "show the data format and what blocks an upgrade",
   "Shows the format version of the log and the store, the enabled features, what each node supports, and which "
   "nodes block the format upgrade. See docs/operations/deploy/upgrading.md.",
   NO_FLAGS},
  {"upgrade", "finish", "HOST:PORT", cli_upgrade, CLI_DIALS, "force the upgrade to data format 2",
   "Makes the primary upgrade to data format 2 now, without waiting for all nodes to support it. Nodes that "
   "cannot read the new format stop replicating until their software is upgraded. This cannot be undone.",
   NO_FLAGS},
  {0}};

static const struct cli_command data[] = {
  {"load", NULL, "HOST:PORT FILE|DIR|-", cli_load, CLI_ACTS | CLI_DIALS, "import records from a file or from Redis "
          "data",
   "Imports records through the --resp port of a primary. Malformed and rejected records are reported, counted and "
   "skipped; if there were any, the exit code is 1. Ctrl-C stops the import and reports its progress.\n"
   "The csv format is a table, and the jsonl format has one JSON object on each line. Each row becomes one key: choose "
   "the columns with --key and --value, or store the whole row with --hash. The delimiter and the header are "
   "detected; an ambiguous file causes an error that names the option to use.\n"
   "Files written by dabbawal export need no options. Their types, TTLs and databases are restored, and a truncated "
   "export is an error.\n"
   "The deb822 format is a Debian package index. Each paragraph becomes a value, with Package/Version/Architecture as "
   "its key.\n"
   "The tsv format has a key, a tab and a value on each line. The escapes \\t, \\n"
   ", \\r and \\\\ stand for tab, line feed, carriage return and backslash.\n"
   "The resp format is either Redis commands, as for redis-cli --pipe, or data saved by Redis: dump.rdb, an "
   "append-only file, or an appendonlydir given as DIR.\n"
   "Compression (gzip, xz or zstd), UTF-16, byte-order marks and CR LF line endings are detected and converted "
   "automatically. Use - to read standard input; records are sent as they arrive.",
   FLAGS({"--format", "csv|jsonl|tsv|resp|deb822", "input format; by default detected from the file name and the "
                                                   "first lines"},
         {"--key", "COLUMN,...", "CSV column (name or number) or JSON member that holds the key; several are joined "
                                 "with colons [the one named key, or else the first CSV column]"},
         {"--value", "COLUMN", "CSV column or JSON member that holds the value; '.' stores the whole line of JSON"},
         {"--hash", NULL, "store each row as a hash, with one field for each column or member"},
         {"--key-prefix", "TEXT", "put this text in front of each key"},
         {"--ttl", "TIME", "expire each key this long after it is written; needs a unit, as in 90s or 12h"},
         {"--header", NULL, "the first row of the CSV or TSV table has column names and is not stored"},
         {"--no-header", NULL, "the first row of the CSV or TSV table is data"},
         {"--delimiter", "CHAR", "character between CSV cells, or 'tab'; by default a comma, semicolon, tab or vertical bar "
                                     "is detected"},
         {"--skip-lines", "N", "ignore the first N lines, such as a title"},
         {"--encoding", "NAME", "convert the input from this encoding, such as windows-1251, or store its bytes "
                                "unchanged with 'binary'"},
         {"--allow-duplicates", NULL, "if CSV or JSON rows have the same key, keep the last one instead of reporting "
                                      "an error"},
         {"--allow-empty", NULL, "accept an empty dump, or empty input from a pipe; otherwise these are errors, unless "
                                 "--format names a format other than resp"},
         {"--pipeline", "N", "maximum number of records awaiting a reply; they are also limited to 8 MiB in total "
                             "[1024]"},
         {"--mode", "MODE", "acknowledgement mode for the writes, as for DW.MODE: for example 'async', 'semisync 1' "
                            "or 'sync 2 applied'"},
         {"--timeout", "TIME", "give up if the node sends no reply for this long [60s]"},
         {"--follow", NULL, "keep importing new writes from the Redis appendonlydir DIR until Ctrl-C"})},

  {"export", NULL, "NODE|DIR", cli_export, CLI_DIALS, "write all keys as JSON Lines, CSV or Redis commands",
   "Writes one snapshot of all databases, with types and expiry times, to standard output. NODE is the --resp port of "
   "any node. DIR is a data directory, which may be in use and is not modified. `dabbawal load` reads all three "
   "formats, and `redis-cli --pipe` reads resp. If the export is cut short, the exit code is 1 and the output lacks "
   "its end marker. See docs/guides/export-import.md.",
   FLAGS({"--format", "jsonl|csv|resp", "output format; by default the extension of --output, or else jsonl"},
         {"--prefix", "PREFIX", "only export the keys that begin with this"},
         {"--output", "FILE", "write to this file, which is created or replaced only if the export succeeds"},
         {"--strong", NULL, "make a follower catch up with its primary first"},
         {"--escape-formulas", NULL, "with csv, keep spreadsheets from running cells as formulas"})},

  {"diff", NULL, "A B", cli_diff, CLI_DIALS, "list the keys that differ between two nodes",
   "Compares the keys of A and B by hashes of key ranges, and lists those that differ in type, value or expiry time. "
   "No values are transferred. A and B are --resp ports of nodes, in one cluster or in two, or data directories. A key "
   "that changes during the comparison may be listed.\n"
   "The exit code is 0 if the data is equal, 1 if it differs, and 2 after an error. See docs/guides/export-import.md.",
   FLAGS({"--prefix", "PREFIX", "only compare the keys that begin with this"},
         {"--strong", NULL, "make a follower catch up with its primary before it answers"},
         {"--timeout", "TIME", "give up if a node sends no reply for this long [10m]"})},

  {"feed", NULL, "NODE[,NODE...]", cli_feed, CLI_DIALS, "print committed changes as JSON Lines",
   "Prints the change feed, by default from now on, until it is interrupted. NODE is the --resp port or data directory "
   "of any node. If the node fails, the command continues on another one, which it may have learned from NODE; the "
   "changes after the last printed position are then printed again. If a failover has dropped commits that were "
   "printed, it prints which, and exits with 1. See docs/guides/change-feed.md.",
   FLAGS({"--from", "POSITION", "start after this position from an earlier line; 0 is the beginning of the log"},
         {"--snapshot", NULL, "start with all current data"},
         {"--consumer", "NAME", "acknowledge what was written to this named consumer, and start at its position "
                                "unless --from or --snapshot is given"},
         {"--prefix", "PREFIX", "only print the keys that begin with this"},
         {"--db", "N", "only print this database"},
         {"--no-follow", NULL, "exit after the snapshot, or when there are no more changes"})},
  {"policy", "list", "NODE", cli_policy, CLI_ACTS | CLI_DIALS, "list the policies for prefixes and users",
   "Lists the policies that NODE has, and marks those that the cluster no longer supports.",
   FLAGS({"--json", NULL, "print the policies as JSON"})},
  {"policy", "set", "NODE PREFIX SETTING=VALUE...", cli_policy, CLI_ACTS | CLI_DIALS,
   "set the mode, read level and priority of a prefix or user",
   "Creates or replaces the policy for the keys that begin with PREFIX. NODE is any node; the command finds the "
   "primary. The first policy upgrades the cluster to data format 3.\n"
   "mode=async|semi-sync|sync, acks=N and ack-regions=N are the minimum for writes. "
   "read=eventual|bounded:TIME|session|strong is the default for reads, and overload-staleness=TIME allows reads that "
   "stale under overload. priority=critical|normal|bulk decides which writes are refused first under overload. "
   "write-rate=N limits a user to N writes per second.",
   FLAGS({"--for-user", NULL, "PREFIX is the name of a user, and the policy is for that user's commands"})},
  {"policy", "remove", "NODE PREFIX", cli_policy, CLI_ACTS | CLI_DIALS, "remove a policy",
   "Removes the policy for exactly this prefix.",
   FLAGS({"--for-user", NULL, "PREFIX is the name of a user"})},
  {"consumer", "list", "NODE", cli_consumer, CLI_ACTS | CLI_DIALS, "list the feed's named consumers and their lag",
   "Lists the named consumers of the change feed, and how far each is behind NODE.",
   FLAGS({"--json", NULL, "print the consumers as JSON, with their positions"})},
  {"consumer", "create", "NODE NAME", cli_consumer, CLI_ACTS | CLI_DIALS, "create a named consumer of the feed",
   "Creates a named consumer, by default at the present. The cluster stores its position, and each node keeps the log "
   "after that position up to a limit. NODE is any node; the command finds the primary. The first consumer upgrades "
   "the cluster to data format 2.",
   FLAGS({"--from", "POSITION", "start after this position"},
         {"--snapshot", NULL, "start with all current data"},
         {"--retain", "SIZE", "the most log that a node keeps for the consumer [1GiB]"})},
  {"consumer", "ack", "NODE NAME POSITION", cli_consumer, CLI_ACTS | CLI_DIALS, "store a named consumer's position",
   "Records that the consumer has processed everything up to POSITION. A position never moves back.",
   NO_FLAGS},
  {"consumer", "remove", "NODE NAME", cli_consumer, CLI_ACTS | CLI_DIALS, "remove a named consumer",
   "Removes a named consumer, so that the nodes no longer keep log for it.",
   NO_FLAGS},

  {"wal", "verify", "DIR", cli_wal, CLI_DIALS, "check a data directory's log for damage",
   "Checks the write-ahead log of a data directory for damage. The directory may be in use and is not modified. The "
   "exit code is 0 if the log is intact.",
   FLAGS({"--repair-from", "HOST:PORT,...", "also check whether these nodes (their --listen ports) have the blocks "
                                            "needed to repair any damage"})},
  {"wal", "dump", "DIR", cli_wal, 0, "print the commits in a data directory's log",
   "Prints the write-ahead log of a data directory. The directory may be in use.",
   FLAGS({"--from", "LSN", "start printing at this LSN"},
         {"--values", NULL, "print keys and values in full, not just their first 64 bytes"},
         {"--who", NULL, "show which user made each write"})},
  {"wal", "repair", "DIR --from HOST:PORT,...", cli_wal, CLI_DIALS, "repair a damaged log with blocks from other nodes",
   "Replaces damaged blocks in the write-ahead log with copies from nodes that have the same log. The data directory "
   "must not be in use. Running nodes repair their logs automatically: a follower uses its primary, and any node uses "
   "the nodes in --repair-from.\n"
   "With TLS, give the --tls-dir of a node or of a user with the replicate permission, and the same --tls-nodes as "
   "the nodes use.",
   FLAGS({"--from", "HOST:PORT,...", "the nodes to fetch blocks from (their --listen ports)"})},

  {"diverged", "list", "DIR|HOST:PORT", cli_diverged, CLI_DIALS, "list the files of writes saved when logs diverged",
   "Lists the files in DIR/diverged. When a node's log diverges from the primary's, the node saves the writes that "
   "the primary does not have in such a file.",
   NO_FLAGS},
  {"diverged", "show", "FILE", cli_diverged, 0, "print the writes in a DIR/diverged file",
   "Prints the writes that are saved in a file in DIR/diverged.",
   FLAGS({"--values", NULL, "print keys and values in full, not just their first 64 bytes"})},
  {"diverged", "replay", "FILE --to HOST:PORT", cli_diverged, CLI_DIALS, "apply a DIR/diverged file to the primary",
   "Applies the writes that are saved in a file in DIR/diverged to a primary. Only the last operation on each key is "
   "applied. For each key, the command reports whether the primary lacked it, had the same value or had another.",
   FLAGS({"--to", "HOST:PORT", "the primary's --resp port"},
         {"--dry-run", NULL, "report what would be written, but write nothing"},
         {"--only-missing", NULL, "write only keys that do not exist on the primary"})},
  {0}};

#define TO_PRIMARY " NODE is any node; the command finds its primary."
#define AS_JSON {"--json", NULL, "print JSON; bytes that are not text appear as an object with the field base64"}

static const struct cli_command links[] = {
  {"link", "add", "NODE NAME REMOTE[,REMOTE...]", cli_link, CLI_ACTS | CLI_DIALS, "pull changes from another cluster",
   "Makes NODE's cluster pull and merge the changes of the cluster that has the --resp ports REMOTE. List every node "
   "that may become its primary. A link has one direction, so add one in each cluster. The command does not contact "
   "the remote; check the result with link list. See docs/guides/multi-primary.md." TO_PRIMARY,
   FLAGS({"--prefix", "PREFIX", "only pull the keys that begin with this; may be repeated [all keys]"},
         {"--remote-user", "NAME", "the user as which the link logs in to the remote"},
         {"--credentials", "NAME", "the directory in link-credentials/ of each node's data directory that has the "
                                   "link's password or TLS files"},
         {"--rate", "SIZE", "the most bytes per second that the remote sends [no limit]"},
         {"--priority", "high|normal|low", "while a link is behind, those of a lower priority slow down [normal]"})},
  {"link", "list", "NODE", cli_link, CLI_ACTS | CLI_DIALS, "list the links, with their state and lag",
   "Lists the links of NODE's cluster. Only the primary knows their state and lag.", FLAGS(AS_JSON)},
  {"link", "pause", "NODE NAME", cli_link, CLI_ACTS | CLI_DIALS, "stop merging a link's changes for a while",
   "Pauses a link and keeps its position." TO_PRIMARY, NO_FLAGS},
  {"link", "resume", "NODE NAME", cli_link, CLI_ACTS | CLI_DIALS, "continue a paused link",
   "Continues a paused link at its position." TO_PRIMARY, NO_FLAGS},
  {"link", "remove", "NODE NAME", cli_link, CLI_ACTS | CLI_DIALS, "remove a link",
   "Removes a link, and keeps the keys that it has merged." TO_PRIMARY, NO_FLAGS},

  {"merge", "name", "NODE NAME", cli_merge, CLI_ACTS | CLI_DIALS, "name the cluster, before it is linked",
   "Sets the name by which rules and other clusters refer to NODE's cluster." TO_PRIMARY, NO_FLAGS},
  {"merge", "set", "NODE PREFIX RULE", cli_merge, CLI_ACTS | CLI_DIALS, "set how concurrent writes are merged",
   "Sets the rule for the linked keys that begin with PREFIX. RULE is lww, prefer:CLUSTER, home:CLUSTER, counter, "
   "set, hash, bounded or script:CLUSTER. Set the same rules in all clusters. To move a home, set the new rule only in "
   "the current home." TO_PRIMARY,
   FLAGS({"--force", NULL, "move a home whose cluster is lost; writes that only it has may then conflict"})},
  {"merge", "remove", "NODE PREFIX", cli_merge, CLI_ACTS | CLI_DIALS, "remove a merge rule",
   "Removes the rule for exactly this prefix. The rule of a shorter prefix, or lww, then applies." TO_PRIMARY, NO_FLAGS},
  {"merge", "forget", "NODE CLUSTER", cli_merge, CLI_ACTS | CLI_DIALS, "take another cluster out for good",
   "Makes all linked clusters refuse CLUSTER and stop waiting for it. NODE's cluster inherits its shares of bounded "
   "stock. Stop CLUSTER first, and run this command in only one cluster. It cannot be undone." TO_PRIMARY,
   FLAGS({"--force", NULL, "accept that stock is sold again if only CLUSTER knew of its sale"})},
  {"merge", "list", "NODE", cli_merge, CLI_ACTS | CLI_DIALS, "list the merge rules",
   "Lists each rule with its prefix and version.", FLAGS(AS_JSON)},
  {"merge", "status", "NODE", cli_merge, CLI_ACTS | CLI_DIALS, "show the cluster's name and its conflict totals",
   "Shows the cluster's name, the numbers of rules, linked prefixes and other clusters, and the size of the conflict "
   "log.", FLAGS(AS_JSON)},
  {"merge", "shares", "NODE KEY", cli_merge, CLI_ACTS | CLI_DIALS, "show each cluster's share of a stock",
   "Shows how much of a key with the rule bounded each cluster may sell. NODE's cluster comes first.",
   FLAGS({"--db", "N", "the key's database [0]"}, AS_JSON)},
  {"merge", "resolvers", "NODE", cli_merge, CLI_ACTS | CLI_DIALS, "list the Lua resolvers",
   "Lists the scripts that NODE's cluster has for the rule script:CLUSTER.", FLAGS(AS_JSON)},
  {"merge", "set-resolver", "NODE PREFIX FILE|-", cli_merge, CLI_ACTS | CLI_DIALS, "store a Lua resolver",
   "Stores the script that resolves conflicts within PREFIX. Use the cluster that the rule script:CLUSTER names. See "
   "docs/guides/stock-and-resolvers.md." TO_PRIMARY, NO_FLAGS},
  {"merge", "remove-resolver", "NODE PREFIX", cli_merge, CLI_ACTS | CLI_DIALS, "remove a Lua resolver",
   "Removes the script for exactly this prefix." TO_PRIMARY, NO_FLAGS},

  {"conflicts", "list", "NODE", cli_conflicts, CLI_ACTS | CLI_DIALS, "list the values that lost to concurrent writes",
   "Lists the conflict log of NODE's cluster, oldest first, with the first 256 bytes of each value. It leaves out "
   "keys that the user may not read.",
   FLAGS({"--from", "ID", "begin at this conflict"}, {"--limit", "N", "list at most this many conflicts"}, AS_JSON)},
  {"conflicts", "show", "NODE ID", cli_conflicts, CLI_ACTS | CLI_DIALS, "show one conflict with its whole value",
   "Shows a losing value, and where and when it and the winner were written.", FLAGS(AS_JSON)},
  {"conflicts", "restore", "NODE ID", cli_conflicts, CLI_ACTS | CLI_DIALS, "write a losing value again",
   "Replaces the key's current value with the losing value. This is an ordinary write, which reaches the other "
   "clusters. The conflict stays in the log." TO_PRIMARY, NO_FLAGS},

  {"prepared", "list", "NODE [ID]", cli_prepared, CLI_ACTS | CLI_DIALS, "list the transactions of two-phase commits",
   "Lists the transactions of NODE's cluster that are prepared or wait for a confirmation, with their age and first "
   "locked keys. With an ID, lists all locks of that transaction. It leaves out keys that the user may not read. See "
   "docs/guides/two-phase-commit.md.", FLAGS(AS_JSON)},
  {"prepared", "resolve", "NODE ID commit|abort|forget", cli_prepared, CLI_ACTS | CLI_DIALS,
   "force the outcome of a prepared transaction",
   "Commits or aborts a prepared transaction in NODE's cluster only, whatever its decider says. The outcome forget "
   "stops waiting for the confirmations of a committed one. The audit log records the command." TO_PRIMARY,
   FLAGS({"--force", NULL, "accept that other participants may have the opposite outcome"},
         {"--json", NULL, "print JSON"})},
  {0}};

static const struct cli_command backups[] = {
  {"backup", NULL, "URL", cli_backup, CLI_ACTS | CLI_DIALS, "store a base backup of a running node in an archive",
   "Stores a base backup of a running node in the archive at URL, which is file:///DIR or s3://BUCKET/PREFIX. The "
   "backup is skipped if the archive can already restore the node with less log replay than --max-replay. If the "
   "command is interrupted, run it again to resume. See docs/operations/backup/backups.md.",
   FLAGS({"--from", "HOST:PORT", "the --resp port of the node to back up [6400]"},
         {"--rate", "SIZE", "limit the backup to SIZE bytes per second"},
         {"--max-replay", "TIME", "skip the backup if a restore would replay the log for less than TIME; 0 always "
                                  "makes a backup [10m]"},
         KEEP)},

  {"backups", NULL, "URL", cli_backups, 0, "list the backups in an archive, or delete old ones",
   "Lists the base backups in an archive, the time range that each can restore, and the ranges that cannot be "
   "restored.",
   FLAGS(CLUSTER, KEEP,
         {"--dry-run", NULL, "report what --keep would delete, but delete nothing"})},

  {"restore", NULL, "URL DIR\nURL|DIR --keys PREFIX --into HOST:PORT", cli_restore, CLI_ACTS | CLI_DIALS,
   "restore a node or some keys to a point in time",
   "The first form restores the data as of a point in time, by default the latest, into DIR. DIR becomes the primary "
   "of a new cluster. Key expiry stays frozen until you run `dabbawal go-on`, unless you pass --go-on. See "
   "docs/operations/backup/backups.md.\n"
   "The second form restores keys into a running primary. The keys come from an archive, as of a point in time, or "
   "from a data directory, such as that of a paused delayed follower. See docs/operations/backup/restoring-keys.md.",
   FLAGS({"--to-time", "TIME", "restore to this time, which must include a time zone: 2026-12-19T14:05:00+05:30"},
         {"--to-lsn", "N", "restore up to and including the commit with this LSN"},
         {"--epoch", "N", "the epoch of the timeline to restore, if a failover left several timelines (branches of "
                          "the log) that match the requested time or LSN"},
         CLUSTER,
         {"--dry-run", NULL, "report what would be restored, but change nothing"},
         {"--node-id", "N", "node id for the restored directory; random by default"},
         {"--rejoin", NULL, "make DIR a follower of the original cluster instead of a new primary"},
         {"--go-on", NULL, "resume key expiry as soon as the restored node starts"},
         {"--keys", "PREFIX", "restore only the keys that start with PREFIX, into a running primary"},
         {"--into", "HOST:PORT", "with --keys: the --resp port of the primary to write to"},
         {"--db", "N", "with --keys: restore only keys of database N"},
         {"--only-missing", NULL, "with --keys: restore only keys that do not exist on the primary"},
         {"--delete-newer", NULL, "with --keys: also delete matching keys that did not exist at the restore point"},
         {"--temp", "DIR", "with --keys: where to put the temporary copy restored from the archive [/var/tmp]"})},

  {"go-on", NULL, "HOST:PORT", cli_go_on, CLI_ACTS | CLI_DIALS, "resume key expiry after a restore",
   "Resumes key expiry in a restored cluster. Expiry is frozen after a restore so that keys do not disappear before "
   "you can inspect them.",
   NO_FLAGS},

  {"hold", NULL, "HOST:PORT|DIR", cli_hold, CLI_ACTS | CLI_DIALS, "pause a delayed follower before it applies a "
          "mistake",
   "Stops a follower that has --apply-delay from applying commits, either at its current position or at a given LSN "
   "or time. The stop point survives restarts. TIME must include a time zone: 2026-12-19T14:05:00+05:30. See "
   "docs/operations/backup/delayed-follower.md.",
   FLAGS({"--at", "LSN|TIME", "stop applying just after this commit or time"},
         {"--before", "LSN|TIME", "stop applying just before this commit or time"},
         {"--now", NULL, "apply up to the stop point immediately, ignoring --apply-delay"},
         {"--release", NULL, "remove the stop point and resume applying"})},

  {"archive", "verify", "URL", cli_archive, 0, "check that the archived log has no gaps",
   "Follows the hash chain of the archived log to check that it has no gaps. Reports objects that are damaged, "
   "missing or do not belong to the log. See docs/operations/backup/archive-verify.md.",
   FLAGS({"--all-bytes", NULL, "also download and verify the contents of every object"},
         {"--from-lsn", "N", "start the check at this LSN"},
         CLUSTER)},
  {"archive", "drill", "URL", cli_archive, 0, "test a restore and measure how long it takes",
   "Tests a restore: restores the archive into a temporary directory, compares checksums, and reports how long it "
   "took.",
   FLAGS({"--data", "DIR", "data directory of a node; the test restores that node's cluster and records the result in "
                           "its audit log"},
         {"--temp", "DIR", "where to create the temporary directory [/var/tmp]"},
         CLUSTER)},
  {"archive", "remove-backup", "URL LSN", cli_archive, 0, "delete one broken base backup",
   "Deletes the base backup with that LSN, after checking that it is broken and that another one is intact. If several "
   "have that LSN, give the name LSN-ID instead. See docs/operations/backup/backups.md.",
   FLAGS({"--dry-run", NULL, "check and report, but delete nothing"},
         {"--allow-intact", NULL, "delete the backup even if it is not broken"},
         {"--allow-last", NULL, "delete the backup even if no other intact backup can restore to an equally recent "
                                "point"},
         CLUSTER)},
  {"archive", "retire", "URL --cluster ID", cli_archive, 0, "delete all backups and log of an old cluster",
   "Deletes all objects of a cluster that no longer runs, such as the one that a restore has replaced. See "
   "docs/operations/backup/backups.md.",
   FLAGS({"--cluster", "ID", "the id of the cluster to delete, with all 32 digits, as `dabbawal backups` shows it"},
         {"--dry-run", NULL, "check and report, but delete nothing"},
         {"--allow-live", NULL, "delete the cluster even if it was active in the last 7 days"},
         {"--allow-last", NULL, "delete the cluster even if no more recently active cluster has an intact backup in "
                                "the archive"})},
  {0}};

#define USER_NODE " NODE is the primary's --resp port or data directory."
#define USER_RIGHTS " RIGHTS is a comma-separated list of the permissions read, write, admin, monitor, " \
                    "replicate and link, or the word all."
#define USER_PASSWORD " The password is read from --new-password-file, DABBAWAL_NEW_PASSWORD or the terminal."
#define USER_PATTERNS {"--keys", "PATTERN", "the keys that the read and write permissions apply to"}, \
                      {"--channels", "PATTERN", "the Pub/Sub channels that the read and write permissions apply to"}
#define NEW_PASSWORD {"--new-password-file", "FILE", "read the new password from this file"}
#define CERTS_DIR {"--dir", "DIR", "directory of the certificate authority (CA) [./certs]"}
#define CERTS_SIGNS CERTS_DIR, {"--days", "N", "number of days for which the certificate is valid [730]"}, \
                    {"--renew", NULL, "replace the existing key and certificate"}, \
                    {"--region", "NAME", "certify that the holder is in this region, for residency rules"}, \
                    {"--cluster-name", "NAME", "cluster name to put in the certificate; by default, the CA's " \
                                               "cluster name"}

static const struct cli_command security[] = {
  {"user", "add", "NODE NAME [RIGHTS]", cli_user, CLI_ACTS | CLI_DIALS, "create a user",
   "Creates a user. The first user must be an administrator; creating it turns on authentication for all clients."
   USER_NODE USER_RIGHTS USER_PASSWORD " See docs/operations/security/users.md.",
   FLAGS(USER_PATTERNS, NEW_PASSWORD,
         {"--no-password", NULL, "set no password; the user logs in with a client certificate only"})},
  {"user", "grant", "NODE NAME RIGHTS", cli_user, CLI_ACTS | CLI_DIALS, "grant permissions to a user",
   "Grants permissions to a user." USER_NODE USER_RIGHTS, FLAGS(USER_PATTERNS)},
  {"user", "revoke", "NODE NAME RIGHTS", cli_user, CLI_ACTS | CLI_DIALS, "revoke permissions from a user",
   "Revokes permissions from a user." USER_NODE USER_RIGHTS, FLAGS(USER_PATTERNS)},
  {"user", "deny", "NODE NAME COMMANDS", cli_user, CLI_ACTS | CLI_DIALS, "deny individual commands to a user",
   "Denies Redis commands to a user. COMMANDS is a list such as flushall,config|set,@dangerous." USER_NODE, NO_FLAGS},
  {"user", "allow", "NODE NAME COMMANDS", cli_user, CLI_ACTS | CLI_DIALS, "allow denied commands again",
   "Undoes `user deny` for these commands. The user must still have the permissions that the commands require." USER_NODE, NO_FLAGS},
  {"user", "password", "NODE NAME", cli_user, CLI_ACTS | CLI_DIALS, "set a user's password",
   "Gives a user a new password." USER_NODE USER_PASSWORD,
   FLAGS(NEW_PASSWORD,
         {"--keep", NULL, "keep the user's existing passwords valid as well"})},
  {"user", "delete", "NODE NAME", cli_user, CLI_ACTS | CLI_DIALS, "delete a user", "Deletes a user." USER_NODE, NO_FLAGS},
  {"user", "list", "NODE", cli_user, CLI_ACTS | CLI_DIALS, "list users and their permissions",
   "Lists the users and their permissions. NODE is a node's --resp port or data directory.", NO_FLAGS},

  {"erase", NULL, "NODE KEY\nNODE --prefix PREFIX", cli_erase, CLI_ACTS | CLI_DIALS, "delete keys, and remove them from all nodes' files",
   "Deletes the key, or all keys with the prefix, in all databases, and prints how many there were. The nodes of this "
   "cluster and of linked clusters then remove them from their stores and logs. This cannot be undone, not even by a "
   "restore. NODE is any node; the command finds the primary. See docs/operations/security/erasure.md.",
   FLAGS({"--prefix", "PREFIX", "erase all keys that begin with this; it is not a pattern"},
         {"--wait", NULL, "wait until the erasure is complete"},
         {"--keep", "POLICY", "your retention policy, to show until when backups hold the keys"},
         {"--json", NULL, "print the erasure as JSON"})},
  {"erasure", "list", "NODE", cli_erasure, CLI_DIALS, "list the erasures, and what the open ones wait for",
   "Lists the erasures, the open ones first. The primary knows which nodes have not finished; a follower knows only its "
   "own part.",
   FLAGS({"--json", NULL, "print the erasures as JSON"})},
  {"erasure", "status", "NODE ID", cli_erasure, CLI_DIALS, "show an erasure, and the backups that hold its keys",
   "Shows one erasure, and the copies in the archive of NODE that may still hold its keys.",
   FLAGS({"--keep", "POLICY", "your retention policy, to show until when backups hold the keys"},
         {"--json", NULL, "print the erasure as JSON"})},
  {"keys", "init", "FILE", cli_keys, CLI_ACTS, "create a master key for encryption at rest",
   "Writes a new master key to FILE, which must not exist. See docs/operations/security/encryption.md.", NO_FLAGS},
  {"keys", "enable", "HOST:PORT", cli_keys, CLI_ACTS | CLI_DIALS, "start encrypting a running cluster",
   "Makes the cluster encrypt new data and rewrite its stores. Every node must have the master key. This cannot be undone.", NO_FLAGS},
  {"keys", "rotate", "HOST:PORT", cli_keys, CLI_ACTS | CLI_DIALS, "change the master key or the data key",
   "Changes a key of the cluster whose primary is at HOST:PORT. It is safe to repeat after an error.",
   FLAGS({"--data", NULL, "encrypt new data with a new data key"},
         {"--master", NULL, "read the master key again, and wrap the data keys with it"})},
  {"keys", "list", "HOST:PORT|URL", cli_keys, CLI_ACTS | CLI_DIALS, "list the keys, and the files and backups that need them",
   "Shows whether a node encrypts its data, the ids of its keys, and which of its files need which key or are not "
   "encrypted. With the URL of an archive, shows the same for its backups and log objects, and which master key each copy of the key ring needs. It reads the whole log.",
   FLAGS({"--json", NULL, "print the keys and files as JSON"})},

  {"residency", "set", "NODE PREFIX REGION[,REGION...]\nNODE --cluster REGION[,REGION...]", cli_residency,
   CLI_ACTS | CLI_DIALS, "keep keys in permitted regions",
   "Creates or replaces the rule for the keys that begin with PREFIX. Nodes then send those keys only to followers, "
   "links, feeds and archives in these regions. The rule is refused if an existing copy violates it.\n"
   "A node's own --region option does not count. Confirm a member's region with `dabbawal member set NODE MEMBER "
   "confirmed-region=NAME`, put it in a certificate with `dabbawal certs node|client --region NAME`, and declare an "
   "archive's region with `dabbawal residency archive`. See docs/operations/security/residency.md.",
   FLAGS({"--cluster", NULL, "the rule covers all keys"})},
  {"residency", "list", "NODE", cli_residency, CLI_ACTS | CLI_DIALS, "list the residency rules and the copies of the data",
   "Lists the rules, and the copies that NODE knows, with their regions. Ask the primary to see all members.",
   FLAGS({"--json", NULL, "print the rules and copies as JSON"})},
  {"residency", "remove", "NODE PREFIX\nNODE --cluster\nNODE --archive URL", cli_residency, CLI_ACTS | CLI_DIALS,
   "remove a residency rule or an archive's declaration", "Removes the rule for exactly this prefix.",
   FLAGS({"--cluster", NULL, "remove the rule that covers all keys"},
         {"--archive", NULL, "remove the declaration of the archive at URL"})},
  {"residency", "archive", "NODE URL REGION[,REGION...]", cli_residency, CLI_ACTS | CLI_DIALS,
   "declare the region of an archive",
   "Declares where the archive at URL stores its data. Under residency rules, the log and backups go only to declared "
   "archives. The cluster cannot verify the declaration. List all regions to which the storage replicates.", NO_FLAGS},
  {"residency", "forget", "NODE CLUSTER", cli_residency, CLI_ACTS | CLI_DIALS, "stop counting a linked cluster as a copy",
   "A cluster that has pulled keys counts as a copy even after its link is gone. Run this once it has deleted them.",
   NO_FLAGS},

  {"certs", "init", "", cli_certs, 0, "create a certificate authority (CA) for a cluster",
   "Creates a private certificate authority (CA) that signs certificates for a cluster's nodes and clients. See "
   "docs/operations/security/README.md.",
   FLAGS(CERTS_DIR,
         {"--cluster-name", "NAME", "name of the cluster that the CA is for"},
         {"--days", "N", "number of days for which the CA is valid [3650]"})},
  {"certs", "node", "NAME HOST...", cli_certs, 0, "issue a certificate for a node",
   "Issues a key and certificate for a node in certs/node-NAME, for use as --tls-dir. Each HOST is a host name or IP "
   "address by which clients and other nodes reach the node.",
   FLAGS(CERTS_SIGNS)},
  {"certs", "client", "USER", cli_certs, 0, "issue a client certificate for a user", "Issues a key and client "
          "certificate for a user in certs/client-USER, for use as --tls-dir.",
   FLAGS(CERTS_SIGNS)},
  {"certs", "revoke", "node NAME\nclient USER\nSERIAL", cli_certs, 0, "revoke a certificate",
   "Adds a certificate to the revocation list certs/ca.crl. Copy that file to each node's --tls-dir for the "
   "revocation to take effect.", FLAGS(CERTS_DIR)},
  {"certs", "list", "", cli_certs, 0, "list all issued certificates", "Lists all certificates that the CA has "
          "issued.", FLAGS(CERTS_DIR)},
  {"certs", "show", "FILE|DIR", cli_certs, 0, "show a certificate", "Shows the certificate in FILE, or the "
          "certificate in the --tls-dir directory DIR.", NO_FLAGS},

  {"audit", "verify", "DIR\nFILE", cli_audit, CLI_DIALS, "check the audit log for tampering",
   "With DIR, checks the audit log of a data directory against its checkpoints, which are hashes of the log that other nodes store. With FILE, checks only the hash chain of that one file. See docs/operations/security/audit.md.",
   FLAGS({"--with", "HOST:PORT,...", "the --resp ports of the other nodes that store hashes of this audit log; by "
                                     "default, all nodes known to the daemon running in DIR"},
         {"--from", "N", "start the check at the audit file with this number"})},
  {0}};

const struct cli_group cli_groups[] = {
  {"Monitoring and settings", watching}, {"Roles and nodes", roles}, {"Data and log", data}, {"Several clusters", links},
  {"Backups", backups},
  {"Users and certificates", security}, {0}};

/* What the subcommands of a command have in common. */
static const struct {
  const char *name, *text;
} summaries[] = {
  {"drill", "rehearse the loss of the primary or of a region"},
  {"member", "manage the nodes of a running cluster"},
  {"policy", "set durability and priority by key prefix or user"},
  {"consumer", "manage the named consumers of the change feed"},
  {"wal", "inspect or repair a data directory's log"},
  {"diverged", "recover the writes that a failover left behind"},
  {"link", "replicate changes from other clusters"},
  {"merge", "choose how linked clusters merge concurrent writes"},
  {"conflicts", "review the values that lost to concurrent writes"},
  {"prepared", "list or resolve two-phase commits"},
  {"archive", "check and maintain an archive"},
  {"user", "manage users and their permissions"},
  {"erasure", "show the progress of erasures"},
  {"keys", "manage the keys for encryption at rest"},
  {"residency", "keep data in permitted regions"},
  {"certs", "issue and revoke TLS certificates"}};

const char cli_access_text[] =
  "Every command accepts these options for connecting to a node and for reading encrypted data. An option that takes a value can also be set with an "
  "environment variable: DABBAWAL_TLS_DIR, DABBAWAL_USER and so on. If you give a data directory instead of "
  "HOST:PORT, the command connects through that node's local socket, and the directory's owner needs no TLS or login "
  "options.";

const struct cli_flag cli_access_flags[] = {
  {"--tls-dir", "DIR", "connect with TLS, using ca.crt from DIR, and also tls.crt, tls.key and ca.crl if they exist"},
  {"--tls-ca", "FILE", "trusted CA certificates; overrides ca.crt in --tls-dir"},
  {"--tls-cert", "FILE", "client certificate to present; overrides tls.crt in --tls-dir"},
  {"--tls-key", "FILE", "private key of the client certificate; overrides tls.key in --tls-dir"},
  {"--tls-crl", "FILE", "certificate revocation lists; overrides ca.crl in --tls-dir"},
  {"--tls-nodes", "NAME,...", "the nodes' --tls-nodes setting; needed by commands that connect to a --listen port"},
  {"--user", "NAME", "log in as this user; prompts for the password unless DABBAWAL_PASSWORD or --password-file "
                     "supplies it"},
  {"--password-file", "FILE", "read the password from this file"},
  {"--ask-password", NULL, "always prompt for the password"},
  {"--key-file", "FILE", "read the master key from this file; needed to read an encrypted data directory or to restore "
                         "an encrypted archive"},
  {"--key-command", "COMMAND", "run this shell command to get the master key, instead of --key-file"},
  {0}};

const struct cli_flag cli_exit_codes[] = {
  {"0", NULL, "success"},
  {"1", NULL, "the command failed, load skipped some records, or diff found differences"},
  {"2", NULL, "invalid arguments, or diff failed"},
  {"3", NULL, "another process has the data directory open, or an `archive` command could not delete an object "
              "because the bucket has locked it"},
  {"4", NULL, "the log, audit log or archive is corrupt, or has a newer format than this release can read"},
  {"5", NULL, "doctor found warnings"},
  {"6", NULL, "doctor found a critical problem, or the restart, removal or drill is unsafe"},
  {"7", NULL, "doctor cannot determine whether the restart or removal is safe"},
  {"130", NULL, "load, export or drill was interrupted by Ctrl-C"},
  {0}};
/* clang-format on */

struct cli_title cli_command_title(const struct cli_command *c) {
  struct cli_title t;
  snprintf(t.text, sizeof t.text, "%s%s%s", c->name, c->sub ? " " : "", c->sub ? c->sub : "");
  return t;
}

const char *cli_command_summary(const struct cli_command *first) {
  for (size_t i = 0; i < sizeof summaries / sizeof *summaries; i++)
    if (strcmp(summaries[i].name, first->name) == 0) return summaries[i].text;
  return first->summary;
}

const struct cli_command *cli_command_at(size_t i) {
  for (const struct cli_group *g = cli_groups; g->title; g++)
    for (const struct cli_command *c = g->commands; c->name; c++)
      if (i-- == 0) return c;
  return NULL;
}

const struct cli_command *cli_command_find(const char *name, const char *sub) {
  const struct cli_command *c;
  for (size_t i = 0; (c = cli_command_at(i)); i++)
    if (strcmp(c->name, name) == 0 && (!sub || (c->sub && strcmp(c->sub, sub) == 0))) break;
  return c;
}
