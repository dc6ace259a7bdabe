/* See archive_remove.h. */
#include "replication/cli/backup/archive_remove.h"

#include <stdio.h>

#include "replication/archive/backup/remove.h"
#include "replication/cli/backup/archive_common.h"
#include "replication/cli/cli.h"
#include "replication/server/config/config.h"

typedef unsigned long long ull;

void print_removed(const struct bucket *bucket, const struct prune_report *r, bool dry_run) {
  if (bucket->keeps_versions && r->base_bytes + r->log_bytes)
    printf("removed: %llu base backups, %llu log objects; no space was freed: the bucket keeps their %s as old "
           "versions until a lifecycle rule expires them (docs/operations/backup/s3-buckets.md)\n",
           (ull)r->bases, (ull)r->log_objects, archive_cli_size(r->base_bytes + r->log_bytes).text);
  else
    printf("%s: %llu base backups (%s), %llu log objects (%s)\n", dry_run ? "would be removed" : "removed",
           (ull)r->bases, archive_cli_size(r->base_bytes).text, (ull)r->log_objects,
           archive_cli_size(r->log_bytes).text);
  if (r->locked)
    printf("still locked: the bucket refused to delete %llu objects. They and the data that goes with them stay until "
           "a run after their locks expire\n",
           (ull)r->locked);
}

static int open_cluster(struct archive_cli *u, const char *command, const char *url, const char *id, bool dry_run,
                        struct hash128 *cluster) {
  int code = archive_cli_open(u, command, url);
  if (code == EXIT_OK && !dry_run) code = archive_cli_check_writer(u);
  return code ? code : archive_cli_cluster(u, id, cluster);
}

static int finish(struct archive_cli *u, int rc, const struct prune_report *report, bool dry_run) {
  if (rc) return archive_cli_fail(u, rc);
  print_removed(u->bucket, report, dry_run);
  return report->locked ? EXIT_LOCKED : EXIT_OK;
}

int cli_archive_remove_backup(int argc, char **argv) {
  static const char command[] = "archive remove-backup";
  const char *id = NULL, *words[2];
  struct archive_cli u;
  struct archive_remove_options o = {.say = archive_cli_print, .arg = &u};
  const struct cli_option options[] = {{"--cluster", &id, NULL},
                                       {"--dry-run", NULL, &o.dry_run},
                                       {"--allow-intact", NULL, &o.allow_intact},
                                       {"--allow-last", NULL, &o.allow_last}};
  struct hash128 cluster;
  struct prune_report report;
  size_t n;
  if (!cli_arguments(command, argc, argv, options, sizeof options / sizeof *options, words, 2, 2, &n))
    return EXIT_CONFIG;
  int code = open_cluster(&u, command, words[0], id, o.dry_run, &cluster);
  if (code == EXIT_OK)
    code = finish(&u, archive_remove_backup(u.bucket, &cluster, words[1], &o, &report), &report, o.dry_run);
  archive_cli_close(&u);
  return code;
}

int cli_archive_retire(int argc, char **argv) {
  static const char command[] = "archive retire";
  const char *id = NULL, *url;
  struct archive_cli u;
  struct archive_remove_options o = {.say = archive_cli_print, .arg = &u};
  const struct cli_option options[] = {{"--cluster", &id, NULL},
                                       {"--dry-run", NULL, &o.dry_run},
                                       {"--allow-live", NULL, &o.allow_live},
                                       {"--allow-last", NULL, &o.allow_last}};
  struct hash128 cluster;
  struct prune_report report;
  size_t n;
  if (!cli_arguments(command, argc, argv, options, sizeof options / sizeof *options, &url, 1, 1, &n))
    return EXIT_CONFIG;
  if (!id || strlen(id) != 2 * sizeof cluster.b)
    return cli_fail(command, EXIT_CONFIG, "--cluster needs all 32 digits of the id; `dabbawal backups URL` shows them");
  const uint64_t now_ns = env_posix()->ops->wall_ns(env_posix());
  int code = open_cluster(&u, command, url, id, o.dry_run, &cluster);
  if (code == EXIT_OK)
    code = finish(&u, archive_remove_cluster(u.bucket, &cluster, now_ns, &o, &report), &report, o.dry_run);
  archive_cli_close(&u);
  return code;
}
