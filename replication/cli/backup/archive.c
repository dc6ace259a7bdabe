/* dabbawal archive verify. The other subcommands are in drill.c and archive_remove.c. */
#include <inttypes.h>
#include <stdio.h>

#include "replication/archive/backup/loss_detect.h"
#include "replication/archive/backup/verify.h"
#include "replication/cli/backup/archive_common.h"
#include "replication/cli/cli.h"
#include "replication/server/config/config.h"
#include "replication/util/text.h"
#include "replication/util/values.h"
#include "wal/base/rfc3339.h"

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

static struct {
  const char *cluster, *from_lsn;
  bool all_bytes;
} flag;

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
  {0}};
