/* dabbawal: the operator's tool. Each command has its own file: status.c, wal.c, role.c, load_run.c. */
#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#include "replication/cli/access.h"
#include "replication/cli/cli.h"
#include "replication/server/config.h"
#include "wal/base/standard_fds.h"

static const char help[] =
    "usage: dabbawal COMMAND ...\n"
    "\n"
    "  status HOST:PORT [--watch] [--json]\n"
    "      A node and its followers, from its --resp or --http port; --watch: anew each second.\n"
    "\n"
    "  load HOST:PORT FILE|DIR|- [--format deb822|tsv|resp] [--pipeline N] [--mode 'MODE'] [--timeout TIME] "
    "[--follow]\n"
    "      Writes records through the --resp port of a primary.\n"
    "        deb822  paragraphs of a Debian index: key Package/Version/Architecture, value the paragraph\n"
    "        tsv     key TAB value in each line; \\t, \\n, \\r and \\\\ stand for tab, line feed, carriage return, "
    "backslash\n"
    "        resp    Redis commands as redis-cli --pipe takes them, or what Redis has stored: dump.rdb, an\n"
    "                append-only file, or DIR, its appendonlydir. --follow: DIR as it grows, until Ctrl-C.\n"
    "      Without --format: tsv for *.tsv, resp for *.resp, else as the first line shows. What was packed with gzip, "
    "xz or\n"
    "      zstd, or saved as UTF-16, with a byte-order mark or CR LF, is taken as it was before. -: standard input; "
    "what\n"
    "      comes slowly is written at once. Ctrl-C ends it and says how far it came.\n"
    "      --pipeline: records in flight [1024], and no more than 8 MiB of them.\n"
    "      --mode: as DW.MODE, e.g. 'async', 'semisync 1', 'sync 2 applied'. --timeout: without any answer [60s].\n"
    "      Malformed and refused records are reported, counted and skipped; the exit code is 1 if there were any.\n"
    "\n"
    "  checksum HOST:PORT|DIR\n"
    "      Number of records, applied LSN, and a hash over all records; equal data gives equal hashes. DIR: a data "
    "directory,\n"
    "      in use or not, or a copy of one; nothing in it is changed.\n"
    "\n"
    "  wal verify DIR [--repair-from HOST:PORT,...]\n"
    "  wal dump DIR [--from LSN] [--values] [--who]\n"
    "      Checks, or shows, the log of a data directory, in use or not. dump cuts keys and values at 64 bytes\n"
    "      unless --values is given; --who: with the user who wrote. --repair-from names nodes (their --listen\n"
    "      ports) that are asked whether damage could be repaired from there; nothing is changed.\n"
    "\n"
    "  wal repair DIR --from HOST:PORT,...\n"
    "      Puts damaged blocks of a data directory that is not in use back from nodes with the same history.\n"
    "      Nodes do this by themselves: a follower from its primary, any node from --repair-from.\n"
    "      With TLS: --tls-dir of a node, or of a user who may replicate; --tls-nodes as the nodes have it.\n"
    "\n"
    "  promote HOST:PORT [--force] [--max-lag MS] [--timeout MS]\n"
    "      Makes a follower (its --resp port) the primary, once enough nodes have promised to follow no older one, "
    "and\n"
    "      none of them has more. --force: without either; acknowledged writes may be lost.\n"
    "\n"
    "  switchover FROM TO [--timeout MS]\n"
    "      FROM, the primary, pauses its writes, TO takes over when it has everything, the others follow it.\n"
    "      --timeout, here and with promote: for all of it [30000]; then it says who is primary.\n"
    "\n"
    "  follow HOST:PORT PRIMARY|nobody\n"
    "      Lets a node (its --resp port) follow another one (PRIMARY: that one's --listen port). A primary becomes a\n"
    "      follower.\n"
    "\n"
    "  rejoin HOST:PORT [--primary HOST:PORT] [--timeout TIME]\n"
    "      Likewise for a node that has applied what the primary lacks: its data gives way to the primary's, once what "
    "only\n"
    "      it has is in DIR/diverged. Waits until it follows [10m]. Without --primary: whom it follows already.\n"
    "\n"
    "  hold HOST:PORT|DIR [--at LSN|TIME | --before LSN|TIME] [--now]\n"
    "  hold HOST:PORT|DIR --release\n"
    "      Stops a follower that has --apply-delay, also over restarts: behind that commit or time (--at), just "
    "before\n"
    "      it, or where it stands. --now: it goes there at once. TIME has a zone: 2026-12-19T14:05:00+05:30.\n"
    "\n"
    "  restore URL|DIR --keys PREFIX --into HOST:PORT [--db N] [--only-missing] [--delete-newer] [--dry-run]\n"
    "      Puts those keys back into a running primary: as of --to-time or --to-lsn in an archive, which is restored\n"
    "      below --temp [/var/tmp] for that, or as a data directory has them, such as a held follower's.\n"
    "\n"
    "  forget HOST:PORT NODE\n"
    "      Takes a follower that is gone for good (its node id) out of status and metrics, at that node and all that "
    "it\n"
    "      knows. Who stands in --peers stays until he is taken out there.\n"
    "\n"
    "  upgrade HOST:PORT\n"
    "  upgrade finish HOST:PORT\n"
    "      Which format log and store have, what each node reads, and who holds the next one up. finish: lets the "
    "primary "
    "go\n"
    "      over to it now, without asking; nodes that do not read it stop until they are upgraded. There is no way "
    "back.\n"
    "\n"
    "  backup URL [--from HOST:PORT] [--rate SIZE] [--max-replay TIME] [--keep 7d,4w,12m,7y]\n"
    "      Puts a checkpoint of a running node (its --resp port [6400]) into file:///DIR or s3://BUCKET/PREFIX,\n"
    "      unless the archive restores that node with less replay than --max-replay [10m; 0: in any case].\n"
    "      --rate: bytes a second. Run again, it goes on where it was ended. docs/backups.md.\n"
    "  backups URL [--cluster ID] [--keep 7d,4w,12m,7y [--dry-run]]\n"
    "      The bases, the times that each allows, and those that can't be had. --keep removes all but what is\n"
    "      needed for each moment of 7 days, and for the beginnings of 4 weeks, 12 months and 7 years.\n"
    "  restore URL DIR [--to-time 2026-12-19T14:05:00+05:30 | --to-lsn N] [--dry-run] [--rejoin] [--go-on]\n"
    "                  [--epoch N] [--cluster ID]\n"
    "      Makes DIR the primary of a new cluster with the data of that moment [the newest]; --rejoin: a follower\n"
    "      of the old one. --epoch: the history to take where it asks. Its keys do not expire before --go-on, or\n"
    "  go-on HOST:PORT\n"
    "      Lets the time of a restored cluster go on from now.\n"
    "  archive verify URL [--all-bytes] [--from-lsn N] [--cluster ID]\n"
    "      Proves by the chain that the log has no hole; names what is damaged, missing or foreign. --all-bytes:\n"
    "      reads every object, too. docs/archive-verify.md.\n"
    "  archive drill URL [--data DIR] [--temp DIR] [--cluster ID]\n"
    "      Restores into a temporary directory, compares checksums, and says how long it took.\n"
    "\n"
    "  new-identity DIR\n"
    "      Makes a copied data directory that is not in use a node of its own: another node id, the same data.\n"
    "\n"
    "  diverged list DIR|HOST:PORT\n"
    "  diverged show FILE [--values]\n"
    "      What nodes kept when histories parted: the files, and what is in one.\n"
    "  diverged replay FILE --to HOST:PORT [--dry-run] [--only-missing]\n"
    "      Writes what is in such a file through the --resp port of a primary, the last operation of each key, and "
    "says what each\n"
    "      meets there. --dry-run: writes nothing. --only-missing: only keys that are not there.\n"
    "\n"
    "  pause|resume --coordinator etcd://HOST:PORT,... --cluster-name NAME\n"
    "      While paused no node takes over from another by itself. All nodes obey; docs/failover.md.\n"
    "\n"
    "  release --coordinator etcd://HOST:PORT,... --cluster-name NAME\n"
    "      Lets another cluster have the name, once the nodes that had it are stopped or have another one.\n"
    "\n"
    "  user add NODE NAME [RIGHTS] [--keys PATTERN] [--channels PATTERN] [--new-password-file FILE | --no-password]\n"
    "  user grant|revoke NODE NAME RIGHTS [--keys PATTERN] [--channels PATTERN]\n"
    "  user password NODE NAME [--keep] [--new-password-file FILE]\n"
    "  user delete NODE NAME\n"
    "  user list NODE\n"
    "      From the first user on, an administrator, everybody has to log in. NODE: the primary's --resp port or data\n"
    "      directory. RIGHTS: read,write,admin,monitor,replicate or all. A new password comes from the file,\n"
    "      DABBAWAL_NEW_PASSWORD or the terminal; --keep: the old ones stay good. docs/users.md.\n"
    "\n"
    "  certs init [--cluster-name NAME]\n"
    "  certs node NAME HOST...\n"
    "  certs client USER\n"
    "      An authority of the cluster's own in ./certs, or --dir DIR, and what it signs: certs/node-NAME and\n"
    "      certs/client-USER, each a --tls-dir. HOST: the names and addresses by which others reach the node.\n"
    "      --days N: how long it holds [730; the authority 3650]. --renew: in place of the one that is there.\n"
    "  certs revoke node NAME|client USER|SERIAL\n"
    "  certs list\n"
    "  certs show FILE|DIR\n"
    "      Adds to certs/ca.crl, which the nodes need then; shows all that was signed; or one. docs/security.md.\n"
    "\n"
    "  audit verify DIR [--with HOST:PORT,...] [--from N]\n"
    "  audit verify FILE\n"
    "      Checks the audit log of a data directory, from file N on, against the hashes that other nodes have of it:\n"
    "      those that its daemon knows, or those named (their --resp ports). FILE: the chain of one file alone.\n"
    "\n"
    "To get into a node, for all commands; each also as a variable: DABBAWAL_TLS_DIR, DABBAWAL_USER...\n"
    "  --tls-dir DIR         speak TLS, with ca.crt, and with tls.crt, tls.key and ca.crl if they are there\n"
    "  --tls-ca FILE, --tls-cert FILE, --tls-key FILE, --tls-crl FILE    the same, one by one\n"
    "  --user NAME           log in; the password is asked for, unless it is in DABBAWAL_PASSWORD or in\n"
    "  --password-file FILE  that file. --ask-password: in any case\n"
    "  A data directory in place of HOST:PORT is its node's local socket: its owner needs none of these.\n"
    "  pause, resume and release take --coordinator-ca, -cert, -key, -user and -password-file as the daemons do.\n"
    "\n"
    "Exit codes\n"
    "  0  done (wal verify: the log is sound)\n"
    "  1  something failed, or some records were not loaded\n"
    "  2  wrong usage\n"
    "  3  another process has the data directory open (wal repair)\n"
    "  4  the log (or audit log, or archive) is corrupt, or of a newer format\n"
    "  130  load was ended by Ctrl-C\n";

/* What was asked for and could not be printed was not done: somebody may delete what he thinks he has a copy of. */
static int said(int code) {
  if (!ferror(stdout) && fflush(stdout) == 0) return code;
  fprintf(stderr, "dabbawal: what it prints could not be written: %s\n", strerror(errno));
  return code ? code : EXIT_RUNTIME;
}

int main(int argc, char **argv) {
  static const struct {
    const char *name;
    int (*run)(int, char **);
    bool acts; /* what it prints only says so */
  } commands[] = {{"status", cli_status, false},     {"load", cli_load, true},
                  {"checksum", cli_checksum, false}, {"wal", cli_wal, false},
                  {"promote", cli_promote, true},    {"switchover", cli_switchover, true},
                  {"follow", cli_follow, true},      {"rejoin", cli_rejoin, true},
                  {"forget", cli_forget, true},      {"new-identity", cli_new_identity, true},
                  {"diverged", cli_diverged, false}, {"pause", cli_pause, true},
                  {"resume", cli_resume, true},      {"audit", cli_audit, false},
                  {"certs", cli_certs, false},       {"user", cli_user, true},
                  {"release", cli_release, true},    {"upgrade", cli_upgrade, false},
                  {"backup", cli_backup, true},      {"backups", cli_backups, false},
                  {"restore", cli_restore, true},    {"go-on", cli_go_on, true},
                  {"archive", cli_archive, false},   {"hold", cli_hold, true}};
  standard_fds_take(); /* for good */
  cli_access_install();
  if (argc < 2) {
    fputs(help, stderr);
    return EXIT_CONFIG;
  }
  for (int i = 1; i < argc; i++)
    if (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0 || strcmp(argv[1], "help") == 0) {
      fputs(help, stdout);
      return EXIT_OK;
    }
  if (strcmp(argv[1], "--version") == 0) {
    printf("dabbawal %s\n", dw_version());
    return EXIT_OK;
  }
  for (size_t i = 0; i < sizeof commands / sizeof *commands; i++)
    if (strcmp(argv[1], commands[i].name) == 0) {
      int code = commands[i].run(argc - 1, argv + 1);
      return commands[i].acts ? code : said(code);
    }
  fprintf(stderr, "dabbawal: unknown command '%.100s': see dabbawal --help\n", argv[1]);
  return EXIT_CONFIG;
}
