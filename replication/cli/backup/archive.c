/* dabbawal archive: verify, and dispatch to the other subcommands. */
#include <inttypes.h>
#include <stdio.h>

#include "replication/archive/backup/loss_detect.h"
#include "replication/archive/backup/verify.h"
#include "replication/cli/backup/archive_common.h"
#include "replication/cli/backup/archive_remove.h"
#include "replication/cli/cli.h"
#include "replication/server/config/config.h"
#include "replication/util/text.h"
#include "replication/util/values.h"
#include "wal/base/rfc3339.h"

#define COMMAND "archive verify"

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

static int verify(int argc, char **argv) {
  const char *only = NULL, *from = NULL, *url;
  struct archive_cli u;
  struct verify_options o = {.progress = archive_cli_progress, .arg = &u};
  const struct cli_option options[] = {
      {"--cluster", &only, NULL}, {"--from-lsn", &from, NULL}, {"--all-bytes", NULL, &o.all_bytes}};
  struct hash128 clusters[ARCHIVE_CLI_MAX_CLUSTERS];
  size_t n;
  if (!cli_arguments(COMMAND, argc, argv, options, sizeof options / sizeof *options, &url, 1, 1, &n))
    return EXIT_CONFIG;
  if (from && !parse_number(from, 0, UINT64_MAX, &o.from_lsn))
    return cli_fail(COMMAND, EXIT_CONFIG, "--from-lsn must be a number");
  int code = archive_cli_open(&u, COMMAND, url), rc = DW_OK;
  if (code == EXIT_OK && !only && (rc = bucket_list_folders(u.bucket, "", note_foreign_entry, u.bucket->url)))
    code = archive_cli_fail(&u, rc);
  if (code == EXIT_OK) code = archive_cli_clusters(&u, only, clusters, &n);
  if (code == EXIT_OK && from && n > 1)
    code = cli_fail(COMMAND, EXIT_CONFIG,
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

int cli_archive(int argc, char **argv) {
  if (argc > 1 && strcmp(argv[1], "verify") == 0) return verify(argc - 1, argv + 1);
  if (argc > 1 && strcmp(argv[1], "drill") == 0) return cli_archive_drill(argc - 1, argv + 1);
  if (argc > 1 && strcmp(argv[1], "remove-backup") == 0) return cli_archive_remove_backup(argc - 1, argv + 1);
  if (argc > 1 && strcmp(argv[1], "retire") == 0) return cli_archive_retire(argc - 1, argv + 1);
  return cli_fail("archive", EXIT_CONFIG, "give a subcommand: verify, drill, remove-backup or retire");
}
