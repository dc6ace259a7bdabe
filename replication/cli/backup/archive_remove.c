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

static struct {
  const char *cluster;
  struct archive_remove_options how;
} flag;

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
    if (rc == DW_OK) print_removed(u.bucket, &report, o.dry_run);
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
cli_table cli_archive_remove = {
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
