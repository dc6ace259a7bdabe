/* dabbawal archive drill: a restore test. It restores the newest state into a temporary directory and checks the
 * result. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/lifecycle/identity.h"
#include "replication/cli/backup/archive_common.h"
#include "replication/cli/cli.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/interrupt.h"
#include "replication/server/audit/audit_file.h"
#include "replication/server/config/config.h"
#include "replication/server/digest/data_checksum.h"
#include "wal/base/rfc3339.h"

#define COMMAND "archive drill"

typedef unsigned long long ull;

struct drill {
  struct restore_report report;
  uint64_t took_ms, records;
  struct hash128 checksum; /* of the restored data */
};

/* Reads the restored directory through an engine, as a user would. */
static int read_result(const char *dir, struct drill *d) {
  const struct restore_report *r = &d->report;
  dw_engine *e = NULL;
  dw_lsn lsn = 0;
  int rc = cli_open_read_only(dir, &e);
  if (rc == DW_OK) rc = records_hash(e, NULL, NULL, &d->records, &lsn, &d->checksum);
  const struct dw_message why = dw_error_keep();
  (void)dw_close(e);
  if (rc) return dw_fail_again(rc, &why);
  if (lsn != r->lsn || (r->base.name.text[0] && lsn == r->base.pos.lsn && !hash128_eq(&d->checksum, &r->checksum)))
    return dw_fail(DW_CORRUPT,
                   "the restored directory has LSN %llu and checksum %s when reopened, which does not match what the "
                   "restore reported",
                   (ull)lsn, archive_cli_hash(&d->checksum).text);
  return DW_OK;
}

static int run_restore_test(struct archive_cli *u, const struct restore_options *opt, const char *parent,
                            struct drill *d) {
  char *dir = archive_cli_temp_dir(parent);
  if (!dir) return DW_IO;
  int rc = restore_run(env_posix(), u->bucket, dir, opt, &d->report);
  d->took_ms = archive_cli_end_progress(u);
  if (rc == DW_OK) rc = read_result(dir, d);
  const struct dw_message why = dw_error_keep();
  if (env_remove_tree(env_posix(), dir)) archive_cli_print(u, dw_last_error());
  free(dir);
  return dw_fail_again(rc, &why);
}

static void say_passed(const struct drill *d) {
  const struct restore_report *r = &d->report;
  if (r->base.name.text[0])
    printf("base backup of LSN %llu: %llu records with checksum %s, which matches its manifest\n", (ull)r->base.pos.lsn,
           (ull)r->base.records, archive_cli_hash(&r->checksum).text);
  else
    printf("no base backup was used, so there is no checksum to compare: the log was replayed from the cluster's first "
           "commit\n");
  printf("drill passed: LSN %llu (%s), %llu records with checksum %s, restored in %s\n", (ull)r->lsn,
         rfc3339_format(r->time_ns).text, (ull)d->records, archive_cli_hash(&d->checksum).text,
         archive_cli_duration(d->took_ms).text);
}

/* Writes the audit record. `failure` is the error message, or NULL if the test passed. */
static int record(const char *data_dir, const char *url, const struct drill *d, const char *failure) {
  char what[BUCKET_URL_MAX + 200];
  if (failure)
    snprintf(what, sizeof what, "failed: %s", url);
  else
    snprintf(what, sizeof what, "passed in %llu ms: LSN %llu, %llu records, checksum %s: %s", (ull)d->took_ms,
             (ull)d->report.lsn, (ull)d->records, archive_cli_hash(&d->checksum).text, url);
  const struct audit_event event = {.kind = AUDIT_ACTION, .event = "drill", .via = "cli", .what = what, .why = failure};
  if (audit_append(data_dir, &event) == DW_OK) return EXIT_OK;
  return cli_fail(COMMAND, EXIT_RUNTIME, "cannot record the restore test in the audit log: %s", dw_last_error());
}

static struct { const char *cluster, *temp, *data; } flag;

static int run(struct cli_call *c) {
  struct archive_cli u;
  struct restore_options opt = {.prove = true, .say = archive_cli_print, .progress = archive_cli_progress, .arg = &u};
  struct drill d = {0};
  struct node_file node = {0};
  opt.key = cli_key_source();
  if (flag.data && node_file_load(env_posix(), flag.data, &node))
    return cli_fail(COMMAND, EXIT_CONFIG, "--data: %s", dw_last_error());
  (void)interrupt_install();
  int code = archive_cli_open_waiting(&u, COMMAND, c->word[0]);
  if (code) return code;
  const struct archive_cli_text own = archive_cli_hash(&node.cluster_id);
  struct dw_message why = {
      .text = "the cluster to restore could not be selected: the archive cannot be read, or does not hold "
              "exactly one matching cluster"};
  code =
      archive_cli_cluster(&u, flag.cluster || hash128_zero(&node.cluster_id) ? flag.cluster : own.text, &opt.cluster);
  if (code == EXIT_OK) {
    const int rc = run_restore_test(&u, &opt, flag.temp, &d);
    why = dw_error_keep();
    if (rc) code = archive_cli_fail(&u, rc);
  }
  if (code == EXIT_OK) say_passed(&d);
  if (code == EXIT_OK && !flag.data)
    printf("the restore test was not recorded in an audit log; add --data DIR to record it in that node's log\n");
  const int recorded = flag.data ? record(flag.data, u.bucket->url, &d, code ? why.text : NULL) : EXIT_OK;
  archive_cli_close(&u);
  return code ? code : recorded;
}

/* clang-format off */
cli_table cli_archive_drill = {
  {"archive", "drill", "URL", 1, 1, run, 0, "test a restore and measure how long it takes",
   "Tests a restore: restores the archive into a temporary directory, compares checksums, and reports how long it "
   "took.",
   FLAGS(OPTION("--data", "DIR", flag.data, "data directory of a node; the test restores that node's cluster and "
                "records the result in its audit log"),
         OPTION("--temp", "DIR", flag.temp, "where to create the temporary directory [/var/tmp]"),
         CLUSTER_FLAG(flag.cluster))},
  {0}};
