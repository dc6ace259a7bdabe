/* dabbawal restore, and the commands that follow a recovery: go-on and declare-copy. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "dabbawal_admin.h"
#include "replication/cli/backup/archive_common.h"
#include "replication/cli/backup/restore_keys.h"
#include "replication/cli/cli.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/interrupt.h"
#include "replication/server/config/config.h"
#include "replication/server/process/dir_owner.h"
#include "replication/server/resp/client/call.h"
#include "wal/base/rfc3339.h"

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
  return EXIT_OK;
}

int cli_restore(int argc, char **argv) {
  const char *to_time = NULL, *to_lsn = NULL, *epoch = NULL, *cluster = NULL, *node_id = NULL, *rest[2] = {0};
  struct archive_cli u;
  struct restore_keys keys = {0};
  struct restore_options opt = {.say = archive_cli_print, .progress = archive_cli_progress, .arg = &u};
  const struct cli_option options[] = {{"--to-time", &to_time, NULL},
                                       {"--to-lsn", &to_lsn, NULL},
                                       {"--epoch", &epoch, NULL},
                                       {"--cluster", &cluster, NULL},
                                       {"--node-id", &node_id, NULL},
                                       {"--rejoin", NULL, &opt.rejoin},
                                       {"--go-on", NULL, &opt.go_on},
                                       {"--dry-run", NULL, &opt.dry_run},
                                       {"--keys", &keys.prefix, NULL},
                                       {"--into", &keys.into, NULL},
                                       {"--db", &keys.database, NULL},
                                       {"--temp", &keys.temporary, NULL},
                                       {"--only-missing", NULL, &keys.only_missing},
                                       {"--delete-newer", NULL, &keys.delete_newer}};
  size_t n;
  if (!cli_arguments("restore", argc, argv, options, sizeof options / sizeof *options, rest, 1, 2, &n) ||
      take_target(to_time, to_lsn, epoch, &opt.target))
    return EXIT_CONFIG;
  opt.key = cli_key_source();
  if (node_id && !parse_number(node_id, 1, UINT64_MAX, &opt.node_id))
    return cli_fail("restore", EXIT_CONFIG, "--node-id '%.60s': expected a number, 1 or higher", node_id);
  if (restore_keys_asked(&keys))
    return n == 1 ? restore_keys_run(rest[0], &keys, cluster, &opt, &u)
                  : cli_fail("restore", EXIT_CONFIG,
                             "give either a directory to restore into, or --keys and --into to restore keys into a "
                             "running cluster, but not both");
  if (n < 2 && !opt.dry_run)
    return cli_fail("restore", EXIT_CONFIG, "give the directory to restore into after the archive URL");
  if (!opt.dry_run && owner_check_new(rest[1], "NODE")) return cli_fail("restore", EXIT_CONFIG, "%s", dw_last_error());
  (void)interrupt_install();
  int code = archive_cli_open(&u, "restore", rest[0]);
  if (code == EXIT_OK) archive_cli_wait_for_outages(&u);
  if (code == EXIT_OK) code = archive_cli_cluster(&u, cluster, &opt.cluster);
  if (code == EXIT_OK) code = restore(&u, rest[1], &opt);
  archive_cli_close(&u);
  return code;
}

static int send_command(const char *node, const char *command) {
  struct buf text = {0};
  char kind;
  char *address = cli_node(node);
  if (!address) return EXIT_CONFIG;
  const int rc = resp_call(address, COMMAND_MS, command, &kind, &text);
  free(address);
  buf_free(&text);
  return rc ? EXIT_RUNTIME : EXIT_OK;
}

int cli_go_on(int argc, char **argv) {
  const char *node;
  size_t n;
  if (!cli_arguments("go-on", argc, argv, NULL, 0, &node, 1, 1, &n)) return EXIT_CONFIG;
  const int code = send_command(node, "DW.GOON");
  if (code) return cli_fail("go-on", code, "%s", dw_last_error());
  printf("key expiry has resumed\n");
  return EXIT_OK;
}

static int declare_directory(const char *dir) {
  int rc = owner_check(dir, "NODE");
  if (rc == DW_OK) rc = dw_declare_copy_dir(dir);
  return rc == DW_OK ? EXIT_OK : rc == DW_LOCKED ? EXIT_LOCKED : EXIT_RUNTIME;
}

int cli_declare_copy(int argc, char **argv) {
  const char *where;
  size_t n;
  if (!cli_arguments("declare-copy", argc, argv, NULL, 0, &where, 1, 1, &n)) return EXIT_CONFIG;
  const bool is_path = strchr(where, '/') ? !strstr(where, "://") : access(where, F_OK) == 0;
  const int code = is_path ? declare_directory(where) : send_command(where, "DW.DECLARECOPY");
  if (code) return cli_fail("declare-copy", code, "%s", dw_last_error());
  printf("%s is now treated as a copy that may lack confirmed writes\n", where);
  return EXIT_OK;
}
