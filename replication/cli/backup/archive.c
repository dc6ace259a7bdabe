/* `dabbawal archive`: verifies an archive, tests a restore from it, and deletes backups and clusters. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/lifecycle/identity.h"
#include "replication/archive/backup/remove.h"
#include "replication/archive/backup/verify.h"
#include "replication/archive/log/loss_record.h"
#include "replication/cli/backup/archive_common.h"
#include "replication/cli/cli.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/interrupt.h"
#include "replication/server/audit/audit_file.h"
#include "replication/server/config/config.h"
#include "replication/server/digest/data_checksum.h"
#include "replication/util/text.h"
#include "replication/util/values.h"
#include "wal/base/rfc3339.h"

typedef unsigned long long ull;

static struct {
  const char *cluster, *from_lsn, *temp, *data;
  bool all_bytes;
  struct archive_remove_options how;
} flag;

/* ---- verify -------------------------------------------------------------------------------------- */

/* Other programs may store objects next to the clusters' directories. These get a note, but are not a problem. */
static int note_foreign_entry(void *arg, const struct bucket_entry *entry) {
  struct hash128 cluster;
  char name[200];
  const char *at = entry->name;
  if (archive_name_hash(&at, '/', &cluster)) return DW_OK;
  at = entry->name;
  if (archive_name_hash(&at, '.', &cluster) && strcmp(entry->name, loss_record_name(&cluster).text) == 0) return DW_OK;
  text_clean(name, sizeof name, entry->name);
  printf("note: %s/%s is foreign: it belongs to no cluster and is ignored\n", (const char *)arg, name);
  return DW_OK;
}

static void show(const struct hash128 *cluster, const struct verify_options *o, const struct verify_report *r) {
  printf("cluster %s\n", archive_cli_hash(cluster).text);
  if (r->last_lsn)
    printf("log: LSN %" PRIu64 " (%s) to LSN %" PRIu64 " (%s), %" PRIu64 " objects, %s%s\n", r->first_lsn,
           rfc3339_format(r->first_ns).text, r->last_lsn, rfc3339_format(r->last_ns).text, r->objects,
           archive_cli_size(r->bytes).text, r->removed_ranges ? "; parts were removed by --keep" : "");
  else
    puts("log: none");
  printf("bases: %" PRIu64 ", %s\n", r->bases, archive_cli_size(r->base_bytes).text);
  if (r->lines.len) fwrite(r->lines.data, 1, r->lines.len, stdout);
  if (r->problems) {
    printf("NOT SOUND: %" PRIu64 " problem%s%s\n", r->problems, r->problems == 1 ? "" : "s",
           r->problems > VERIFY_PROBLEMS_NAMED ? ", not all of them listed" : "");
    return;
  }
  printf("sound");
  if (o->from_lsn) printf(" from LSN %" PRIu64 " on", o->from_lsn);
  printf(": the archived log has no hole; %s\n",
         o->all_bytes ? "every byte was read" : "add --all-bytes to check the contents of the objects too");
}

static int verify(struct cli_call *c) {
  struct archive_cli u;
  struct verify_options o = {.all_bytes = flag.all_bytes, .progress = archive_cli_progress, .arg = &u};
  struct hash128 clusters[ARCHIVE_CLI_MAX_CLUSTERS];
  size_t n = 0;
  if (flag.from_lsn && !parse_number(flag.from_lsn, 0, UINT64_MAX, &o.from_lsn))
    return cli_fail(c->name, EXIT_CONFIG, "--from-lsn must be a number");
  int code = archive_cli_open(&u, c->name, c->word[0]), rc = DW_OK;
  if (code == EXIT_OK && !flag.cluster && (rc = bucket_list_folders(u.bucket, "", note_foreign_entry, u.bucket->url)))
    code = archive_cli_fail(&u, rc);
  if (code == EXIT_OK) code = archive_cli_clusters(&u, flag.cluster, clusters, &n);
  if (code == EXIT_OK && flag.from_lsn && n > 1)
    code = cli_fail(c->name, EXIT_CONFIG,
                    "--from-lsn applies to one cluster, but the archive has several: choose one with --cluster");
  bool sound = true;
  for (size_t i = 0; code == EXIT_OK && i < n; i++) {
    struct verify_report report;
    rc = verify_cluster(u.bucket, &clusters[i], &o, &report);
    archive_cli_end_progress(&u);
    if (rc)
      code = archive_cli_fail(&u, rc);
    else
      show(&clusters[i], &o, &report);
    sound &= report.problems == 0;
    buf_free(&report.lines);
  }
  archive_cli_close(&u);
  return code || sound ? code : EXIT_BAD_DATA;
}

/* ---- drill --------------------------------------------------------------------------------------- */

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
  return cli_fail("archive drill", EXIT_RUNTIME, "cannot record the restore test in the audit log: %s",
                  dw_last_error());
}

/* Restores the newest state into a temporary directory and checks the result. */
static int run_drill(struct cli_call *c) {
  struct archive_cli u;
  struct restore_options opt = {.prove = true, .say = archive_cli_print, .progress = archive_cli_progress, .arg = &u};
  struct drill d = {0};
  struct node_file node = {0};
  opt.key = cli_key_source();
  if (flag.data && node_file_load(env_posix(), flag.data, &node))
    return cli_fail(c->name, EXIT_CONFIG, "--data: %s", dw_last_error());
  (void)interrupt_install();
  int code = archive_cli_open_waiting(&u, c->name, c->word[0]);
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

/* ---- remove-backup and retire -------------------------------------------------------------------- */

/* Deletes one base backup for remove-backup, and the whole cluster for retire, which has no second argument. */
static int remove_objects(struct cli_call *c) {
  struct archive_cli u;
  struct archive_remove_options o = flag.how;
  struct hash128 cluster;
  struct prune_report report;
  const uint64_t now_ns = env_posix()->ops->wall_ns(env_posix());
  o.say = archive_cli_print;
  o.arg = &u;
  int code = archive_cli_open(&u, c->name, c->word[0]);
  if (code == EXIT_OK && !o.dry_run) code = archive_cli_check_writer(&u);
  if (code == EXIT_OK) code = archive_cli_cluster(&u, flag.cluster, &cluster);
  if (code == EXIT_OK) {
    const int rc = c->word[1] ? archive_remove_backup(u.bucket, &cluster, c->word[1], &o, &report)
                              : archive_remove_cluster(u.bucket, &cluster, now_ns, &o, &report);
    if (rc == DW_OK) archive_cli_print_removed(u.bucket, &report, o.dry_run);
    code = rc ? archive_cli_fail(&u, rc) : report.locked ? EXIT_LOCKED : EXIT_OK;
  }
  archive_cli_close(&u);
  return code;
}

static int retire(struct cli_call *c) {
  if (!flag.cluster || strlen(flag.cluster) != 2 * sizeof(struct hash128))
    return cli_fail(c->name, EXIT_CONFIG, "--cluster needs all 32 digits of the id; `dabbawal backups URL` shows them");
  return remove_objects(c);
}

/* clang-format off */
static const struct cli_family family = {
  .summary = "check and maintain an archive",
  .expected = "give a subcommand: verify, drill, remove-backup or retire"};
cli_table cli_archive = {
  {"archive", "verify", "URL", 1, 1, verify, 0, "check that the archived log has no gaps",
   "Follows the hash chain of the archived log to check that it has no gaps. Reports objects that are damaged, missing "
   "or do not belong to the log. See docs/operations/backup/archive-verify.md.",
   FLAGS(SWITCH("--all-bytes", flag.all_bytes, "also download and verify the contents of every object"),
         OPTION("--from-lsn", "N", flag.from_lsn, "start the check at this LSN"),
         CLUSTER_FLAG(flag.cluster)), .family = &family},
  {"archive", "drill", "URL", 1, 1, run_drill, 0, "test a restore and measure how long it takes",
   "Tests a restore: restores the archive into a temporary directory, compares checksums, and reports how long it "
   "took.",
   FLAGS(OPTION("--data", "DIR", flag.data, "data directory of a node; the test restores that node's cluster and "
                "records the result in its audit log"),
         OPTION("--temp", "DIR", flag.temp, "where to create the temporary directory [/var/tmp]"),
         CLUSTER_FLAG(flag.cluster))},
  {"archive", "remove-backup", "URL LSN", 2, 2, remove_objects, 0, "delete one broken base backup",
   "Deletes the base backup with that LSN, after checking that it is broken and that another one is intact. If several "
   "have that LSN, give the name LSN-ID instead. See docs/operations/backup/backups.md.",
   FLAGS(SWITCH("--dry-run", flag.how.dry_run, "check and report, but delete nothing"),
         SWITCH("--allow-intact", flag.how.allow_intact, "delete the backup even if it is not broken"),
         SWITCH("--allow-last", flag.how.allow_last,
                "delete the backup even if no other intact backup can restore to an equally recent point"),
         CLUSTER_FLAG(flag.cluster))},
  {"archive", "retire", "URL --cluster ID", 1, 1, retire, 0, "delete all backups and log of an old cluster",
   "Deletes all objects of a cluster that no longer runs, such as the one that a restore has replaced. See "
   "docs/operations/backup/backups.md.",
   FLAGS(OPTION("--cluster", "ID", flag.cluster,
                "the id of the cluster to delete, with all 32 digits, as `dabbawal backups` shows it"),
         SWITCH("--dry-run", flag.how.dry_run, "check and report, but delete nothing"),
         SWITCH("--allow-live", flag.how.allow_live, "delete the cluster even if it was active in the last 7 days"),
         SWITCH("--allow-last", flag.how.allow_last,
                "delete the cluster even if no more recently active cluster has an intact backup in the archive"))},
  {0}};
