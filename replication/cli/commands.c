/* See commands.h. */
#include "replication/cli/commands.h"

#include <stdio.h>
#include <string.h>

#include "replication/cli/cli.h"

#define FLAGS(...) ((const struct cli_flag[]){__VA_ARGS__, {0}})
#define NO_FLAGS ((const struct cli_flag[]){{0}})

/* clang-format off */
#define CLUSTER {"--cluster", "ID", "which one, if the archive has several clusters"}
#define KEEP {"--keep", "7d,4w,12m,7y", "remove all but what is needed for each moment of 7 days, and for the beginnings of 4 weeks, 12 months and 7 years"}

static const struct cli_command watching[] = {
  {"status", NULL, "HOST:PORT", cli_status, CLI_DIALS, "show a node and its followers",
   "Shows a node and its followers, from its --resp or --http port. The first line is the verdict: OK, WARNING or "
   "CRITICAL; what is wrong follows, with what to do. The exit code is 0 whenever the node answers.",
   FLAGS({"--watch", NULL, "anew each second"},
         {"--json", NULL, "as JSON, for programs"})},

  {"top", NULL, "HOST:PORT", cli_top, CLI_DIALS, "watch rates, latency and followers live",
   "Shows a node's verdict, rates and latency, and how far its followers are behind and why, anew each second, from its "
   "--resp or --http port. q or Ctrl-C ends it. A node that goes away is waited for.",
   FLAGS({"--interval", "TIME", "between two looks [1s]"})},

  {"doctor", NULL, "HOST:PORT...", cli_doctor, CLI_DIALS, "ask all nodes what is wrong, and what is safe",
   "Asks these nodes, and all that they know, and says whether each may be restarted or removed, which writes are in "
   "doubt, what fills up first, whether clocks, versions or settings differ, and what to do next. It changes nothing; "
   "the right monitor is enough. Without TLS a password goes only to the addresses that are named.\n"
   "The exit code is 0 if all is well, or safe; 5 with warnings; 6 if something is critical, or not safe; 7 if it is "
   "not known to be safe; 1 if no node answers.",
   FLAGS({"--restart", "NODE", "only say whether this node, by its name, id or address, may be restarted now"},
         {"--remove", "NODE", "likewise, whether it may be removed for good"},
         {"--timeout", "TIME", "for each node's answer [3s]"},
         {"--json", NULL, "as JSON, for programs"})},

  {"config", NULL, "HOST:PORT [NAME...]\nHOST:PORT NAME=VALUE...\nHOST:PORT --reset NAME...\nHOST:PORT --reload", cli_config,
   CLI_DIALS, "show a node's settings, or change them while it runs",
   "Shows each setting, where its value comes from, and what needs a restart. NAME=VALUE changes live ones, all of them "
   "or none, at this node alone and until it stops. See docs/reference/configuration.md.",
   FLAGS({"--reset", NULL, "take back what the NAMEs were set to: flags and file hold again"},
         {"--reload", NULL, "have the node read its file again, as SIGHUP does, and say what came of it"},
         {"--changed", NULL, "leave out what has its default"},
         {"--json", NULL, "for programs"})},

  {"checksum", NULL, "HOST:PORT|DIR", cli_checksum, CLI_DIALS, "count and hash all records, to compare nodes",
   "Prints the number of records, the applied LSN, and a hash over all records; equal data gives equal hashes. DIR is a "
   "data directory, in use or not, or a copy of one; nothing in it is changed.",
   NO_FLAGS},
  {0}};

#define COORDINATOR_USAGE "--coordinator etcd://HOST:PORT,... --cluster-name NAME"
static const struct cli_flag coordinator_flags[] = {
  {"--coordinator", "etcd://HOST:PORT,...", "as the nodes have it; etcds://: over TLS"},
  {"--cluster-name", "NAME", "as the nodes have it"},
  {"--cluster", "NAME", "the same as --cluster-name"},
  {"--coordinator-ca", "FILE", "the authority of etcd's certificates; the system's if not given"},
  {"--coordinator-cert", "FILE", "the certificate that is shown to etcd"},
  {"--coordinator-key", "FILE", "its key"},
  {"--coordinator-user", "NAME", "a user of etcd's"},
  {"--coordinator-password-file", "FILE", "has that user's password; DABBAWAL_COORDINATOR_PASSWORD if not given"},
  {0}};

static const struct cli_command roles[] = {
  {"switchover", NULL, "FROM TO", cli_switchover, CLI_ACTS | CLI_DIALS, "hand over from the primary to a follower",
   "FROM, the primary, pauses its writes, TO takes over when it has everything, and the others follow it. Both are "
   "named by their --resp ports.",
   FLAGS({"--timeout", "MS", "for all of it; then it says who is primary [30000]"})},

  {"promote", NULL, "HOST:PORT", cli_promote, CLI_ACTS | CLI_DIALS, "make a follower the primary, when that is lost",
   "Makes a follower (its --resp port) the primary, once enough nodes have promised to follow no older one, and none of "
   "them has more.",
   FLAGS({"--force", NULL, "without either; acknowledged writes may be lost"},
         {"--max-lag", "MS", "refuse if its data is older than that"},
         {"--timeout", "MS", "for all of it; then it says who is primary [30000]"})},

  {"follow", NULL, "HOST:PORT PRIMARY|nobody", cli_follow, CLI_ACTS | CLI_DIALS, "let a node follow another one",
   "Lets a node (its --resp port) follow another one (PRIMARY: that one's --listen port). A primary becomes a follower.",
   NO_FLAGS},

  {"rejoin", NULL, "HOST:PORT", cli_rejoin, CLI_ACTS | CLI_DIALS, "bring back a node that has what the primary lacks",
   "Lets a node follow that has applied what the primary lacks: its data gives way to the primary's, once what only it "
   "has is in DIR/diverged. Waits until it follows.",
   FLAGS({"--primary", "HOST:PORT", "that one's --listen port; if not given, whom it follows already"},
         {"--timeout", "TIME", "how long to wait [10m]"})},

  {"forget", NULL, "HOST:PORT NODE", cli_forget, CLI_ACTS | CLI_DIALS, "take a follower that is gone out of status and metrics",
   "Takes a follower that is gone for good (NODE: its name or id) out of status and metrics, at that node and all that it "
   "knows. Who stands in --peers stays until he is taken out there.",
   NO_FLAGS},

  {"new-identity", NULL, "DIR", cli_new_identity, CLI_ACTS, "make a copied data directory a node of its own",
   "Makes a copied data directory that is not in use a node of its own: another node id, the same data.",
   NO_FLAGS},

  {"pause", NULL, COORDINATOR_USAGE, cli_pause, CLI_ACTS, "turn automatic failover off",
   "While paused no node takes over from another by itself. All nodes obey. See docs/concepts/failover.md.",
   coordinator_flags},
  {"resume", NULL, COORDINATOR_USAGE, cli_resume, CLI_ACTS, "turn it on again",
   "Ends a pause: nodes take over from a lost primary by themselves again. See docs/concepts/failover.md.",
   coordinator_flags},
  {"release", NULL, COORDINATOR_USAGE, cli_release, CLI_ACTS, "free a cluster's name at the coordinator",
   "Lets another cluster have the name, once the nodes that had it are stopped or have another one.",
   coordinator_flags},

  {"upgrade", NULL, "HOST:PORT", cli_upgrade, CLI_DIALS, "show formats, and who holds the next one up",
   "Says which format log and store have, what each node reads, and who holds the next one up. See docs/operations/deploy/upgrading.md.",
   NO_FLAGS},
  {"upgrade", "finish", "HOST:PORT", cli_upgrade, CLI_DIALS, "go over to the next format now",
   "Lets the primary go over to the next format now, without asking; nodes that do not read it stop until they are "
   "upgraded. There is no way back.",
   NO_FLAGS},
  {0}};

static const struct cli_command data[] = {
  {"load", NULL, "HOST:PORT FILE|DIR|-", cli_load, CLI_ACTS | CLI_DIALS, "write records from a file, or what Redis has stored",
   "Writes records through the --resp port of a primary. Malformed and refused records are reported, counted and "
   "skipped; the exit code is 1 if there were any. Ctrl-C ends it and says how far it came.\n"
   "Format deb822 is paragraphs of a Debian index: the key is Package/Version/Architecture, the value the paragraph.\n"
   "Format tsv has key TAB value in each line; \\t, \\n, \\r and \\\\ stand for tab, line feed, carriage return and "
   "backslash.\n"
   "Format resp is Redis commands as redis-cli --pipe takes them, or what Redis has stored: dump.rdb, an append-only "
   "file, or DIR, its appendonlydir.\n"
   "What was packed with gzip, xz or zstd, or saved as UTF-16, with a byte-order mark or CR LF, is taken as it was "
   "before. - is standard input; what comes slowly is written at once.",
   FLAGS({"--format", "deb822|tsv|resp", "if not given, tsv for *.tsv, resp for *.resp, else as the first line shows"},
         {"--pipeline", "N", "records in flight, and no more than 8 MiB of them [1024]"},
         {"--mode", "MODE", "as DW.MODE, such as 'async', 'semisync 1' or 'sync 2 applied'"},
         {"--timeout", "TIME", "give up after so long without any answer [60s]"},
         {"--follow", NULL, "read DIR as it grows, until Ctrl-C"})},

  {"wal", "verify", "DIR", cli_wal, CLI_DIALS, "check the log of a data directory",
   "Checks the log of a data directory, in use or not. Nothing is changed. The exit code is 0 if it is sound.",
   FLAGS({"--repair-from", "HOST:PORT,...", "ask these nodes (their --listen ports) whether damage could be repaired from there"})},
  {"wal", "dump", "DIR", cli_wal, 0, "show its commits",
   "Shows the log of a data directory, in use or not.",
   FLAGS({"--from", "LSN", "begin there"},
         {"--values", NULL, "do not cut keys and values at 64 bytes"},
         {"--who", NULL, "with the user who wrote"})},
  {"wal", "repair", "DIR --from HOST:PORT,...", cli_wal, CLI_DIALS, "put damaged blocks back from other nodes",
   "Puts damaged blocks of a data directory that is not in use back from nodes with the same history. Nodes do this by "
   "themselves: a follower from its primary, any node from --repair-from.\n"
   "With TLS give the --tls-dir of a node, or of a user who may replicate, and --tls-nodes as the nodes have it.",
   FLAGS({"--from", "HOST:PORT,...", "the nodes to ask, by their --listen ports"})},

  {"diverged", "list", "DIR|HOST:PORT", cli_diverged, CLI_DIALS, "list what a node kept when histories parted",
   "Lists the files in which a node kept what only it had when histories parted.",
   NO_FLAGS},
  {"diverged", "show", "FILE", cli_diverged, 0, "show what is in such a file",
   "Shows what is in a file of DIR/diverged.",
   FLAGS({"--values", NULL, "do not cut keys and values short"})},
  {"diverged", "replay", "FILE --to HOST:PORT", cli_diverged, CLI_DIALS, "write it to the primary",
   "Writes what is in a file of DIR/diverged to a primary, the last operation of each key, and says what each meets there.",
   FLAGS({"--to", "HOST:PORT", "the primary's --resp port"},
         {"--dry-run", NULL, "write nothing"},
         {"--only-missing", NULL, "only keys that are not there"})},
  {0}};

static const struct cli_command backups[] = {
  {"backup", NULL, "URL", cli_backup, CLI_ACTS | CLI_DIALS, "put a checkpoint of a running node into an archive",
   "Puts a checkpoint of a running node into file:///DIR or s3://BUCKET/PREFIX, unless the archive restores that node "
   "with less replay than --max-replay. Run again, it goes on where it was ended. See docs/operations/backup/backups.md.",
   FLAGS({"--from", "HOST:PORT", "the node's --resp port [6400]"},
         {"--rate", "SIZE", "bytes a second, at most"},
         {"--max-replay", "TIME", "make none if a restore replays for less; 0: make one in any case [10m]"},
         KEEP)},

  {"backups", NULL, "URL", cli_backups, 0, "list the backups, and remove old ones",
   "Lists the bases in an archive, the times that each allows, and those that can't be had.",
   FLAGS(CLUSTER, KEEP,
         {"--dry-run", NULL, "only say what --keep would remove"})},

  {"restore", NULL, "URL DIR\nURL|DIR --keys PREFIX --into HOST:PORT", cli_restore, CLI_ACTS | CLI_DIALS,
   "bring back a node or some keys, as of a moment",
   "The first form makes DIR the primary of a new cluster with the data of a moment, the newest if none is given. Its "
   "keys do not expire before --go-on or `dabbawal go-on`. See docs/operations/backup/backups.md.\n"
   "The second puts keys back into a running primary: as of a moment in an archive, or as a data directory has them, "
   "such as a held follower's. See docs/operations/backup/restoring-keys.md.",
   FLAGS({"--to-time", "TIME", "the moment, with a zone: 2026-12-19T14:05:00+05:30"},
         {"--to-lsn", "N", "the moment, as the last commit"},
         {"--epoch", "N", "the history to take, where it asks"},
         CLUSTER,
         {"--dry-run", NULL, "only say what it would do"},
         {"--node-id", "N", "the id of the node in DIR; drawn at random if not given"},
         {"--rejoin", NULL, "make DIR a follower of the old cluster"},
         {"--go-on", NULL, "let keys expire from the start"},
         {"--keys", "PREFIX", "put back the keys that begin so"},
         {"--into", "HOST:PORT", "with --keys: the primary's --resp port"},
         {"--db", "N", "with --keys: only in that database"},
         {"--only-missing", NULL, "with --keys: only those that are not there"},
         {"--delete-newer", NULL, "with --keys: delete those that were not there then"},
         {"--temp", "DIR", "with --keys: an archive is restored below it first [/var/tmp]"})},

  {"go-on", NULL, "HOST:PORT", cli_go_on, CLI_ACTS | CLI_DIALS, "let the time of a restored cluster go on",
   "Lets the time of a restored cluster go on from now, so that its keys expire again.",
   NO_FLAGS},

  {"hold", NULL, "HOST:PORT|DIR", cli_hold, CLI_ACTS | CLI_DIALS, "stop a delayed follower before a mistake reaches it",
   "Stops a follower that has --apply-delay, also over restarts: where it stands, or at a commit or time. TIME has a "
   "zone: 2026-12-19T14:05:00+05:30. See docs/operations/backup/delayed-follower.md.",
   FLAGS({"--at", "LSN|TIME", "behind that commit or time"},
         {"--before", "LSN|TIME", "just before it"},
         {"--now", NULL, "go there at once"},
         {"--release", NULL, "let it go on"})},

  {"archive", "verify", "URL", cli_archive, 0, "prove that the archived log has no hole",
   "Proves by the chain that the log has no hole; names what is damaged, missing or foreign. See docs/operations/backup/archive-verify.md.",
   FLAGS({"--all-bytes", NULL, "read every object, too"},
         {"--from-lsn", "N", "begin there"},
         CLUSTER)},
  {"archive", "drill", "URL", cli_archive, 0, "try a restore, and time it",
   "Restores into a temporary directory, compares checksums, and says how long it took.",
   FLAGS({"--data", "DIR", "of the node whose cluster is tried, and whose audit log gets the result"},
         {"--temp", "DIR", "restore below it [/var/tmp]"},
         CLUSTER)},
  {"archive", "remove-backup", "URL LSN", cli_archive, 0, "delete one broken base backup",
   "Deletes the base backup with that LSN, after checking that it is broken and that another one is intact. If several "
   "have that LSN, give the name LSN-ID instead. See docs/operations/backup/backups.md.",
   FLAGS({"--dry-run", NULL, "check and report, but delete nothing"},
         {"--allow-intact", NULL, "delete it even if it is not broken"},
         {"--allow-last", NULL, "delete it even if no other intact backup restores as far"},
         CLUSTER)},
  {"archive", "retire", "URL --cluster ID", cli_archive, 0, "delete all backups and log of an old cluster",
   "Deletes all objects of a cluster that no longer runs, such as the one that a restore has replaced. See "
   "docs/operations/backup/backups.md.",
   FLAGS({"--cluster", "ID", "the cluster to delete; all 32 digits"},
         {"--dry-run", NULL, "check and report, but delete nothing"},
         {"--allow-live", NULL, "delete it even if it was active in the last 7 days"},
         {"--allow-last", NULL, "delete it even if no more recently active cluster has an intact backup there"})},
  {0}};

#define USER_NODE " NODE is the primary's --resp port or data directory."
#define USER_RIGHTS " RIGHTS are some of read,write,admin,monitor,replicate, or all."
#define USER_PASSWORD " The password comes from a file, DABBAWAL_NEW_PASSWORD or the terminal."
#define USER_PATTERNS {"--keys", "PATTERN", "the keys that read and write are about"}, \
                      {"--channels", "PATTERN", "the channels that they are about"}
#define NEW_PASSWORD {"--new-password-file", "FILE", "has the new password"}
#define CERTS_DIR {"--dir", "DIR", "of the authority [./certs]"}
#define CERTS_SIGNS CERTS_DIR, {"--days", "N", "how long it holds [730]"}, \
                    {"--renew", NULL, "in place of the one that is there"}, \
                    {"--cluster-name", "NAME", "the cluster that it is for; the authority's if not given"}

static const struct cli_command security[] = {
  {"user", "add", "NODE NAME [RIGHTS]", cli_user, CLI_ACTS | CLI_DIALS, "make a user",
   "Makes a user. From the first one on, an administrator, everybody has to log in." USER_NODE USER_RIGHTS USER_PASSWORD
   " See docs/operations/security/users.md.",
   FLAGS(USER_PATTERNS, NEW_PASSWORD,
         {"--no-password", NULL, "the user logs in by certificate alone"})},
  {"user", "grant", "NODE NAME RIGHTS", cli_user, CLI_ACTS | CLI_DIALS, "give rights",
   "Gives a user rights." USER_NODE USER_RIGHTS, FLAGS(USER_PATTERNS)},
  {"user", "revoke", "NODE NAME RIGHTS", cli_user, CLI_ACTS | CLI_DIALS, "take rights away",
   "Takes rights away from a user." USER_NODE USER_RIGHTS, FLAGS(USER_PATTERNS)},
  {"user", "deny", "NODE NAME COMMANDS", cli_user, CLI_ACTS | CLI_DIALS, "deny single commands",
   "Denies Redis commands to a user. COMMANDS is a list such as flushall,config|set,@dangerous." USER_NODE, NO_FLAGS},
  {"user", "allow", "NODE NAME COMMANDS", cli_user, CLI_ACTS | CLI_DIALS, "allow denied commands again",
   "Undoes `user deny` for these commands. The user still needs their permissions." USER_NODE, NO_FLAGS},
  {"user", "password", "NODE NAME", cli_user, CLI_ACTS | CLI_DIALS, "set a password",
   "Gives a user a new password." USER_NODE USER_PASSWORD,
   FLAGS(NEW_PASSWORD,
         {"--keep", NULL, "the old ones stay good"})},
  {"user", "delete", "NODE NAME", cli_user, CLI_ACTS | CLI_DIALS, "remove a user", "Removes a user." USER_NODE, NO_FLAGS},
  {"user", "list", "NODE", cli_user, CLI_ACTS | CLI_DIALS, "list users and their rights",
   "Lists the users and their rights. NODE is a node's --resp port or data directory.", NO_FLAGS},

  {"certs", "init", "", cli_certs, 0, "make an authority of the cluster's own",
   "Makes an authority of the cluster's own, which signs for its nodes and clients. See docs/operations/security/README.md.",
   FLAGS(CERTS_DIR,
         {"--cluster-name", "NAME", "the cluster that it is for"},
         {"--days", "N", "how long it holds [3650]"})},
  {"certs", "node", "NAME HOST...", cli_certs, 0, "sign a certificate for a node",
   "Makes certs/node-NAME, a --tls-dir. HOST: the names and addresses by which others reach the node.",
   FLAGS(CERTS_SIGNS)},
  {"certs", "client", "USER", cli_certs, 0, "sign one for a user", "Makes certs/client-USER, a --tls-dir.",
   FLAGS(CERTS_SIGNS)},
  {"certs", "revoke", "node NAME\nclient USER\nSERIAL", cli_certs, 0, "revoke one",
   "Adds a certificate to certs/ca.crl, which the nodes need then.", FLAGS(CERTS_DIR)},
  {"certs", "list", "", cli_certs, 0, "list all that was signed", "Lists all that the authority has signed.", FLAGS(CERTS_DIR)},
  {"certs", "show", "FILE|DIR", cli_certs, 0, "show a certificate", "Shows one certificate, or that of a --tls-dir.", NO_FLAGS},

  {"audit", "verify", "DIR\nFILE", cli_audit, CLI_DIALS, "check that the audit log was not changed",
   "Checks the audit log of a data directory against the hashes that other nodes have of it, or the chain of one FILE "
   "alone. See docs/operations/security/audit.md.",
   FLAGS({"--with", "HOST:PORT,...", "the nodes to ask, by their --resp ports; if not given, those that its daemon knows"},
         {"--from", "N", "begin with the file of that number"})},
  {0}};

const struct cli_group cli_groups[] = {
  {"Watching and setting", watching}, {"Roles and nodes", roles}, {"Data and log", data}, {"Backups", backups},
  {"Users and certificates", security}, {0}};

const char cli_access_text[] =
  "Every command takes these options to get into a node. Those with a value may be variables instead: DABBAWAL_TLS_DIR, "
  "DABBAWAL_USER and so on. A data directory in place of HOST:PORT is its node's local socket: its owner needs none of them.";

const struct cli_flag cli_access_flags[] = {
  {"--tls-dir", "DIR", "speak TLS, with ca.crt, and with tls.crt, tls.key and ca.crl if they are there"},
  {"--tls-ca", "FILE", "the authorities that are trusted, in place of ca.crt"},
  {"--tls-cert", "FILE", "the certificate to show, in place of tls.crt"},
  {"--tls-key", "FILE", "its key, in place of tls.key"},
  {"--tls-crl", "FILE", "revocation lists, in place of ca.crl"},
  {"--tls-nodes", "NAME,...", "as the nodes have it, for commands that ask a --listen port"},
  {"--user", "NAME", "log in; the password is asked for, unless it is in DABBAWAL_PASSWORD or a file"},
  {"--password-file", "FILE", "has the password"},
  {"--ask-password", NULL, "ask for it in any case"},
  {0}};

const struct cli_flag cli_exit_codes[] = {
  {"0", NULL, "done"},
  {"1", NULL, "something failed, or some records were not loaded"},
  {"2", NULL, "wrong usage"},
  {"3", NULL, "another process has the data directory open (wal repair), or the bucket has locked an object (archive)"},
  {"4", NULL, "the log (or audit log, or archive) is corrupt, or of a newer format"},
  {"5", NULL, "doctor has warnings"},
  {"6", NULL, "doctor finds something critical, or not safe"},
  {"7", NULL, "doctor does not know whether it is safe"},
  {"130", NULL, "load was ended by Ctrl-C"},
  {0}};
/* clang-format on */

struct cli_title cli_command_title(const struct cli_command *c) {
  struct cli_title t;
  snprintf(t.text, sizeof t.text, "%s%s%s", c->name, c->sub ? " " : "", c->sub ? c->sub : "");
  return t;
}

struct cli_title cli_command_subs(const struct cli_command *first) {
  struct cli_title t = {""};
  for (const struct cli_command *c = first; c->name && strcmp(c->name, first->name) == 0; c++) {
    const size_t n = strlen(t.text);
    if (c->sub) snprintf(t.text + n, sizeof t.text - n, "%s%s", n ? "|" : "", c->sub);
  }
  return t;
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
