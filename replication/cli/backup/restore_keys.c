/* See restore_keys.h. This file prepares the source of the old keys, and restore_keys_copy.c writes them. The target
 * node is checked first, because a restore may take hours. */
#include "replication/cli/backup/restore_keys.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "replication/cli/connect_options.h"
#include "replication/cli/interrupt.h"
#include "replication/cli/status_query.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/status/status_fields.h"
#include "wal/base/rfc3339.h"
#include "wal/base/status.h"

bool restore_keys_asked(const struct restore_keys *k) {
  return k->prefix || k->into || k->database || k->temporary || k->only_missing || k->delete_newer;
}

static int check(const struct restore_keys *k, bool archive, const char *cluster, const struct restore_options *opt,
                 struct keys_copy *back) {
  uint64_t db = 0;
  if (!k->prefix || !k->into)
    return cli_fail("restore", EXIT_CONFIG, "restoring keys needs both --keys PREFIX and --into HOST:PORT");
  if (opt->rejoin || opt->go_on)
    return cli_fail("restore", EXIT_CONFIG,
                    "--rejoin and --go-on apply only to restoring a directory, and cannot be used with --keys");
  if (!archive && (opt->target.kind != TIMELINE_TO_END || opt->target.epoch || cluster))
    return cli_fail(
        "restore", EXIT_CONFIG,
        "--to-time, --to-lsn, --epoch and --cluster need an archive URL, because a data directory holds only one point "
        "in time. Give an archive, or pause a delayed follower at that point with `dabbawal hold`");
  if (strlen(k->prefix) > DW_MAX_KEY_BYTES)
    return cli_fail("restore", EXIT_CONFIG, "the --keys prefix is longer than the maximum key length");
  if (k->database && !parse_number(k->database, 0, DATABASES - 1, &db))
    return cli_fail("restore", EXIT_CONFIG, "--db '%.60s': expected a database number from 0 to %u", k->database,
                    DATABASES - 1);
  *back = (struct keys_copy){.prefix = k->prefix,
                             .first_db = (unsigned)db,
                             .last_db = k->database ? (unsigned)db : DATABASES - 1,
                             .dry_run = opt->dry_run,
                             .only_missing = k->only_missing,
                             .delete_newer = k->delete_newer};
  return EXIT_OK;
}

#define STATUS_MS 5000u
#define LOOKS 30u /* a second apart */

/* Sets *last to the node's last commit, or to 0 if the node is in another cluster or does not show its status to
 * this user. */
static int last_commit(const char *address, const struct hash128 *cluster, dw_lsn *last) {
  struct buf json = {0};
  bool by_http;
  int rc = status_query_fetch(address, NULL, STATUS_MS, &json, &by_http);
  cJSON *status = rc ? NULL : status_query_parse(address, (const char *)json.data);
  if (rc == DW_OK && !status) rc = DW_CORRUPT;
  if (rc == DW_INVALID &&
      (dw_error_reason() == REASON_PERMISSION_DENIED || dw_error_reason() == REASON_UNKNOWN_COMMAND))
    rc = DW_OK; /* these errors are permanent; after others, a retry may work */
  const double lsn =
      field_is(status, "cluster_id", archive_cli_hash(cluster).text) ? field_number(status, "commit_lsn") : 0;
  cJSON_Delete(status);
  buf_free(&json);
  *last = lsn > 0 && lsn < 0x1p63 ? (dw_lsn)lsn : 0;
  return rc;
}

/* Repeats the dry run with `say` set, so that the archive's faults are printed once and not at every poll. */
static int fail_with_reasons(struct archive_cli *u, const struct restore_options *opt, int rc) {
  const struct dw_message why = dw_error_keep();
  const struct restore_options look = {
      .cluster = opt->cluster, .target = opt->target, .dry_run = true, .say = opt->say, .arg = opt->arg};
  struct restore_report r;
  (void)restore_run(env_posix(), u->bucket, NULL, &look, &r);
  return archive_cli_fail(u, dw_fail_again(rc, &why));
}

/* Waits until the archive reaches --to-time. The archive lags the cluster by some seconds, so right after a mistake
 * its newest values may be older than those at the target time. Fails if the archive or the cluster does not
 * respond, because that cannot be ruled out then. */
static int await_the_time(struct archive_cli *u, const struct restore_options *opt, const char *address) {
  const struct restore_options look = {.cluster = opt->cluster, .target = opt->target, .dry_run = true};
  dw_lsn last = 0;
  for (unsigned looks = 0; opt->target.kind == TIMELINE_TO_TIME; looks++) {
    struct restore_report r;
    const int rc = restore_run(env_posix(), u->bucket, NULL, &look, &r);
    if (rc) return fail_with_reasons(u, opt, rc);
    if (!r.open_end || r.time_ns >= opt->target.value) break;
    if (!looks && last_commit(address, &opt->cluster, &last))
      return cli_fail("restore", EXIT_RUNTIME,
                      "the archive ends before --to-time, and the cluster could not be asked whether it has later "
                      "commits: %s; nothing was changed",
                      dw_last_error());
    if (r.lsn >= last) break;
    if (looks == LOOKS || interrupt_signal())
      return cli_fail("restore", interrupt_signal() ? 128 + interrupt_signal() : EXIT_RUNTIME,
                      "the archive ends before --to-time, at LSN %llu (%s), but the cluster has commits up to LSN "
                      "%llu; nothing was changed. `dabbawal status` shows the progress of archiving. To restore the "
                      "newest archived values, use --to-lsn %llu",
                      (unsigned long long)r.lsn, rfc3339_format(r.time_ns).text, (unsigned long long)last,
                      (unsigned long long)r.lsn);
    if (!looks) {
      printf("waiting up to %u s for the archive to reach --to-time\n", LOOKS);
      fflush(stdout);
    }
    (void)sleep(1);
  }
  return EXIT_OK;
}

static int from_archive(struct archive_cli *u, const char *parent, struct restore_options opt, struct keys_copy *back) {
  struct restore_report report;
  char *dir = archive_cli_temp_dir(parent);
  if (!dir) return archive_cli_fail(u, DW_IO);
  printf("restoring all keys into the temporary directory %s, which is removed afterwards\n", dir);
  fflush(stdout);
  opt.dry_run = false; /* a dry run skips only the writes to the cluster */
  const int rc = restore_run(env_posix(), u->bucket, dir, &opt, &report);
  int code = rc ? archive_cli_fail(u, rc) : EXIT_OK;
  if (code == EXIT_OK) {
    (void)archive_cli_end_progress(u);
    if (report.open_end)
      printf("the archive ends at LSN %llu: any later commits are missing from it\n", (unsigned long long)report.lsn);
    back->source_ms = report.time_ns / 1000000;
    code = keys_copy_run(dir, back);
  }
  if (env_remove_tree(env_posix(), dir) != DW_OK) code = cli_fail("restore", EXIT_RUNTIME, "%s", dw_last_error());
  free(dir);
  return code;
}

int restore_keys_run(const char *source, const struct restore_keys *k, const char *cluster,
                     const struct restore_options *given, struct archive_cli *u) {
  const bool archive = strstr(source, "://") != NULL;
  struct restore_options opt = *given;
  struct keys_copy back;
  int code = check(k, archive, cluster, &opt, &back);
  if (code) return code;
  char *address = cli_node(k->into);
  if (!address) return cli_fail("restore", EXIT_CONFIG, "--into: %s", dw_last_error());
  back.address = address;
  (void)interrupt_install();
  code = keys_copy_check_primary(&back);
  if (code == EXIT_OK && archive) {
    code = archive_cli_open_waiting(u, "restore", source);
    if (code == EXIT_OK) code = archive_cli_cluster(u, cluster, &opt.cluster);
    if (code == EXIT_OK) code = await_the_time(u, &opt, address);
    if (code == EXIT_OK) code = from_archive(u, k->temporary, opt, &back);
    archive_cli_close(u);
  } else if (code == EXIT_OK) {
    code = keys_copy_run(source, &back);
  }
  free(address);
  return code;
}
