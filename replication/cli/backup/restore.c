/* dabbawal restore, and the commands that follow a recovery: go-on and declare-copy. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "dabbawal_admin.h"
#include "replication/archive/backup/restore_others.h"
#include "replication/cli/backup/archive_common.h"
#include "replication/cli/backup/restore_keys.h"
#include "replication/cli/cli.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/interrupt.h"
#include "replication/cli/request.h"
#include "replication/cli/shards/owners.h"
#include "replication/server/config/config.h"
#include "replication/server/process/dir_owner.h"
#include "replication/server/status/status_fields.h"
#include "wal/base/rfc3339.h"
#include "wal/format.h"

#define COMMAND_MS 30000u

typedef unsigned long long ull;

static int take_target(const char *to_time, const char *to_lsn, const char *epoch, struct timeline_target *t) {
  t->kind = to_time ? TIMELINE_TO_TIME : to_lsn ? TIMELINE_TO_LSN : TIMELINE_TO_END;
  if (to_time && to_lsn) return cli_fail("restore", EXIT_CONFIG, "give --to-time or --to-lsn, not both");
  if (to_time && rfc3339_parse(to_time, &t->value))
    return cli_fail("restore", EXIT_CONFIG, "--to-time: %s", dw_last_error());
  if (to_lsn && !parse_number(to_lsn, 1, INT64_MAX, &t->value))
    return cli_fail("restore", EXIT_CONFIG, "--to-lsn '%.60s': expected the LSN of a commit, 1 or higher", to_lsn);
  if (epoch && !parse_number(epoch, 1, UINT64_MAX, &t->epoch))
    return cli_fail("restore", EXIT_CONFIG, "--epoch '%.60s': expected an epoch number, 1 or higher", epoch);
  return EXIT_OK;
}

static void say_read(const struct restore_options *opt, const struct restore_report *r) {
  const char *verb = opt->dry_run ? "would read" : "read";
  if (r->base.name.text[0])
    printf("%s the base backup of LSN %llu, %s\n", verb, (ull)r->base.pos.lsn, archive_cli_size(r->base.bytes).text);
  if (r->log_objects)
    printf("%s the log from LSN %llu on, %s in %llu objects\n", verb, (ull)r->base.pos.lsn + 1,
           archive_cli_size(r->log_bytes).text, (ull)r->log_objects);
  printf("%s at LSN %llu of epoch %llu, %s\n", opt->dry_run ? "would stop" : "stopped", (ull)r->lsn, (ull)r->epoch,
         rfc3339_format(r->time_ns).text);
  if (r->open_end && opt->target.kind == TIMELINE_TO_TIME && r->time_ns < opt->target.value)
    printf("the archive ends at that commit: any commits between that commit and %s are missing\n",
           rfc3339_format(opt->target.value).text);
  else if (r->open_end)
    printf("the archive ends at that commit: any later commits are missing\n");
}

static void say_result(const char *dir, const struct restore_options *opt, const struct restore_report *r,
                       uint64_t ms) {
  printf("%s was restored in %s: node %llu, ", dir, archive_cli_duration(ms).text, (ull)r->node_id);
  if (opt->rejoin)
    printf("a follower of cluster %s. Start dabbawal-follower on this directory\n", archive_cli_hash(&r->cluster).text);
  else
    printf("the primary of a new cluster, %s. Start dabbawal-primary on this directory, and followers with empty "
           "directories\n",
           archive_cli_hash(&r->cluster).text);
  if (r->frozen_ns)
    printf("key expiry is frozen at %s: no key expires until you run `dabbawal go-on HOST:PORT`\n",
           rfc3339_format(r->frozen_ns).text);
  if (!opt->rejoin && r->features & BLOCK_FEATURE_SHARDING)
    puts("a restored shard serves no key at first. To replace the original shard, start it and run `dabbawal shard "
         "confirm HOST:PORT`. To read it as a separate copy, run `dabbawal shard leave HOST:PORT --force` instead");
}

static void say_shard(const char *dir) {
  struct shard_part part;
  dw_engine *e = NULL;
  if (cli_open_read_only(dir, &e) == DW_OK && shard_part_of_engine(e, &part) == DW_OK && part.name[0])
    printf("this is only shard %s, with %u of the %u slots\n", part.name, part.slot_count, SLOT_COUNT);
  (void)dw_close(e);
}

static int restore(struct archive_cli *u, const char *dir, const struct restore_options *opt) {
  struct restore_report report;
  const int rc = restore_run(env_posix(), u->bucket, dir, opt, &report);
  if (rc) return archive_cli_fail(u, rc);
  const uint64_t took_ms = archive_cli_end_progress(u);
  say_read(opt, &report);
  if (opt->dry_run)
    printf("the restore would take about %s; nothing was written\n",
           archive_cli_duration(report.expected_ms + 100).text);
  else
    say_result(dir, opt, &report, took_ms);
  if (!opt->dry_run && !opt->rejoin) say_shard(dir);
  return EXIT_OK;
}

static struct {
  const char *to_time, *to_lsn, *epoch, *cluster, *node_id, *successors;
  bool rejoin, go_on, dry_run;
  struct restore_keys keys;
} flag;

static int run(struct cli_call *c) {
  struct archive_cli u;
  struct restore_options opt = {.say = archive_cli_print, .progress = archive_cli_progress, .arg = &u};
  if (take_target(flag.to_time, flag.to_lsn, flag.epoch, &opt.target)) return EXIT_CONFIG;
  opt.rejoin = flag.rejoin;
  opt.go_on = flag.go_on;
  opt.dry_run = flag.dry_run;
  opt.key = cli_key_source();
  opt.successors = flag.successors;
  if (restore_check_successors(opt.successors)) return cli_fail("restore", EXIT_CONFIG, "%s", dw_last_error());
  if (flag.node_id && !parse_number(flag.node_id, 1, UINT64_MAX, &opt.node_id))
    return cli_fail("restore", EXIT_CONFIG, "--node-id '%.60s': expected a number, 1 or higher", flag.node_id);
  if (restore_keys_asked(&flag.keys))
    return c->count == 1
               ? restore_keys_run(c->word[0], &flag.keys, flag.cluster, &opt, &u)
               : cli_fail("restore", EXIT_CONFIG,
                          "give either a directory to restore into, or --keys and --into to restore keys into a "
                          "running cluster, but not both");
  if (c->count < 2 && !opt.dry_run)
    return cli_fail("restore", EXIT_CONFIG, "give the directory to restore into after the archive URL");
  if (!opt.dry_run && owner_check_new(c->word[1], "NODE"))
    return cli_fail("restore", EXIT_CONFIG, "%s", dw_last_error());
  (void)interrupt_install();
  int code = archive_cli_open_waiting(&u, "restore", c->word[0]);
  if (code == EXIT_OK) code = archive_cli_cluster(&u, flag.cluster, &opt.cluster);
  if (code == EXIT_OK) code = restore(&u, c->word[1], &opt);
  archive_cli_close(&u);
  return code;
}

static int go_on(struct cli_call *c) {
  const int code = cli_ask(c, c->word[0], COMMAND_MS, "DW.GOON", NULL);
  if (code == EXIT_OK) printf("key expiry has resumed\n");
  return code;
}

static int declare_directory(const char *dir) {
  int rc = owner_check(dir, "NODE");
  if (rc == DW_OK) rc = dw_declare_copy_dir(dir);
  return rc ? cli_fail("declare-copy", rc == DW_LOCKED ? EXIT_LOCKED : EXIT_RUNTIME, "%s", dw_last_error()) : EXIT_OK;
}

static int declare_node(struct cli_call *c) {
  if (!cli_address(c, c->word[0])) return EXIT_CONFIG;
  const bool was_suspended = cli_is_suspended(c->address);
  const int code = cli_result(c, cli_request(c->address, COMMAND_MS, "DW.DECLARECOPY", NULL));
  if (code) return code;
  if (cli_is_suspended(c->address))
    fprintf(stderr, "%s serves no keys for now; its log says why\n", c->word[0]);
  else if (was_suspended)
    fprintf(stderr,
            "%s serves its keys again. Unless it has applied all erasures, they may include erased ones; see its log\n",
            c->word[0]);
  return code;
}

static int declare_copy(struct cli_call *c) {
  const char *where = c->word[0];
  const bool is_path = strchr(where, '/') ? !strstr(where, "://") : access(where, F_OK) == 0;
  const int code = is_path ? declare_directory(where) : declare_node(c);
  if (code == EXIT_OK) printf("%s is now treated as a copy that may lack confirmed writes\n", where);
  return code;
}

/* clang-format off */
cli_table cli_restore = {
  {"restore", NULL, "URL DIR\nURL|DIR --keys PREFIX --into HOST:PORT", 1, 2, run, CLI_ACTS | CLI_DIALS,
   "restore a node or some keys to a point in time",
   "The first form restores the data as of a point in time, by default the latest, into DIR. DIR becomes the primary "
   "of a new cluster. Key expiry stays frozen until you run `dabbawal go-on`, unless you pass --go-on. See "
   "docs/operations/backup/backups.md.\n"
   "The second form restores keys into a running primary. The keys come from an archive, as of a point in time, or "
   "from a data directory, such as that of a paused delayed follower. See docs/operations/backup/restoring-keys.md.\n"
   "Each run restores one shard of a deployment; choose it with --cluster. Keys go to the shards that own them now.",
   FLAGS(OPTION("--to-time", "TIME", flag.to_time,
                "restore to this time, which must include a time zone: 2026-12-19T14:05:00+05:30"),
         OPTION("--to-lsn", "N", flag.to_lsn, "restore up to and including the commit with this LSN"),
         OPTION("--epoch", "N", flag.epoch, "the epoch of the timeline to restore, if a failover left several "
                "timelines (branches of the log) that match the requested time or LSN"),
         CLUSTER_FLAG(flag.cluster),
         OPTION("--successors", "IDS", flag.successors, "the clusters that have replaced this shard, separated by "
                "commas, or none. Their erasures are applied. The restore asks for this option if it cannot tell them "
                "from copies for tests"),
         SWITCH("--dry-run", flag.dry_run, "report what would be restored, but change nothing"),
         OPTION("--node-id", "N", flag.node_id, "node id for the restored directory; random by default"),
         SWITCH("--rejoin", flag.rejoin, "make DIR a follower of the original cluster instead of a new primary"),
         SWITCH("--go-on", flag.go_on, "resume key expiry as soon as the restored node starts"),
         OPTION("--keys", "PREFIX", flag.keys.prefix,
                "restore only the keys that start with PREFIX, into a running primary"),
         OPTION("--into", "HOST:PORT", flag.keys.into, "with --keys: the --resp port of the primary to write to"),
         OPTION("--db", "N", flag.keys.database, "with --keys: restore only keys of database N"),
         SWITCH("--only-missing", flag.keys.only_missing,
                "with --keys: restore only keys that do not exist on the primary"),
         SWITCH("--delete-newer", flag.keys.delete_newer,
                "with --keys: also delete matching keys that did not exist at the restore point"),
         OPTION("--temp", "DIR", flag.keys.temporary,
                "with --keys: where to put the temporary copy restored from the archive [/var/tmp]"))},
  {"go-on", NULL, "HOST:PORT", 1, 1, go_on, CLI_ACTS | CLI_DIALS, "resume key expiry after a restore",
   "Resumes key expiry in a restored cluster. Expiry is frozen after a restore so that keys do not disappear before "
   "you can inspect them.", NO_FLAGS},
  {0}};

cli_table cli_declare_copy = {
  {"declare-copy", NULL, "DIR|HOST:PORT", 1, 1, declare_copy, CLI_ACTS | CLI_DIALS,
   "declare that a node was rolled back to a snapshot",
   "Declares that a data directory is an older copy of itself, which the node cannot detect after a disk or virtual "
   "machine snapshot was rolled back. The node then does not guess decisions about earlier prepared transactions. Run "
   "it on the directory before you start the node, if you can. On a suspended primary, it applies disputed erasures, or "
   "serves possibly erased keys without the archive. See docs/operations/backup/copying.md.", NO_FLAGS},
  {0}};
