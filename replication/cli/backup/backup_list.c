/* dabbawal backups: lists the base backups of an archive, and the times that can and cannot be restored. */
#include <stdio.h>
#include <stdlib.h>

#include "replication/archive/backup/restore_range.h"
#include "replication/archive/log/unreadable.h"
#include "replication/cli/backup/archive_common.h"
#include "replication/cli/cli.h"
#include "replication/server/config/config.h"
#include "wal/base/rfc3339.h"

typedef unsigned long long ull;

/* The range that can be restored from one base backup. */
struct window {
  dw_lsn from, to;
  uint64_t from_ns, to_ns;
};

struct shown {
  struct archive_cli *use;
  struct catalog catalog;
  struct bases bases;
  struct window *windows;
  size_t count;
};

static int add_window(struct shown *s, const struct wal_pos *pos, uint64_t from_ns) {
  struct restore_range restore_range;
  const int rc = restore_range_readable(&s->catalog, pos, UINT64_MAX, UNREADABLE_PROBE_ALL, &restore_range);
  if (rc || (!restore_range.lsn && !s->count && restore_range_has_genesis(&s->catalog)))
    return rc; /* its first object is unusable */
  s->windows[s->count++] =
      (struct window){pos->lsn, restore_range.lsn, from_ns, restore_range.ns > from_ns ? restore_range.ns : from_ns};
  if (restore_range.lsn == pos->lsn)
    printf("    restores only %s: no readable archived log follows this backup\n", rfc3339_format(from_ns).text);
  else
    printf("    restores %s to %s, up to LSN %llu: %s of log, about %s of replay\n", rfc3339_format(from_ns).text,
           rfc3339_format(s->windows[s->count - 1].to_ns).text, (ull)restore_range.lsn,
           archive_cli_size(restore_range.bytes).text,
           archive_cli_duration(restore_replay_ms(restore_range.lsn - pos->lsn, restore_range.bytes)).text);
  return DW_OK;
}

static int show_base(struct shown *s, const struct base_info *b) {
  const int rc = bases_check_usable(s->use->bucket, b, NULL);
  if (rc && rc != DW_CORRUPT) return rc == DW_NOT_FOUND ? DW_OK : rc;
  printf("  base of LSN %llu, epoch %llu: %s, %llu records, from node %llu\n", (ull)b->pos.lsn, (ull)b->pos.epoch,
         archive_cli_size(b->bytes).text, (ull)b->records, (ull)b->set.node_id);
  if (rc) printf("    cannot be restored: %s\n", dw_last_error());
  return rc ? DW_OK : add_window(s, &b->pos, b->time_ns);
}

static int by_time(const void *a, const void *b) {
  const uint64_t x = ((const struct window *)a)->from_ns, y = ((const struct window *)b)->from_ns;
  return (x > y) - (x < y);
}

static void show_holes(struct shown *s) {
  const struct catalog *c = &s->catalog;
  if (!s->count) {
    printf("  nothing can be restored: there is no usable base backup. Make one with `dabbawal backup`\n");
    return;
  }
  qsort(s->windows, s->count, sizeof *s->windows, by_time);
  struct window had = s->windows[0];
  printf("  not restorable: before %s\n", rfc3339_format(had.from_ns).text);
  for (const struct window *w = s->windows + 1; w < s->windows + s->count; w++) {
    if (w->from_ns > had.to_ns && w->from > had.to)
      printf("  not restorable: between %s and %s (LSN %llu and %llu)%s\n", rfc3339_format(had.to_ns).text,
             rfc3339_format(w->from_ns).text, (ull)had.to, (ull)w->from,
             catalog_removed(c, had.to + 1, had.to + 1) ? ", removed by --keep" : "");
    if (w->to_ns >= had.to_ns) had = *w;
  }
  const struct catalog_run *newest = c->run_count ? &c->runs[c->run_count - 1] : NULL;
  if (newest && newest->last_ns > had.to_ns && newest->to.lsn != had.to)
    printf("  not restorable: after %s (LSN %llu), although the log reaches LSN %llu. Make a new base backup\n",
           rfc3339_format(had.to_ns).text, (ull)had.to, (ull)newest->to.lsn);
  else
    printf("  newest: LSN %llu of %s\n", (ull)had.to, rfc3339_format(had.to_ns).text);
}

static int show_all(struct shown *s) {
  const struct catalog *c = &s->catalog;
  int rc = DW_OK;
  for (size_t i = 0; i < c->run_count && !s->count; i++) {
    if (c->runs[i].from.lsn) continue;
    printf("  the archived log starts with the cluster's first commit, so it needs no base backup\n");
    if ((rc = add_window(s, &c->runs[i].from, c->runs[i].first_ns))) return rc;
  }
  for (size_t i = 0; rc == DW_OK && i < s->bases.count; i++) rc = show_base(s, &s->bases.all[i]);
  for (size_t i = 0; i < c->fault_count; i++)
    printf("  unusable object: %s: %s\n", c->faults[i].name, c->faults[i].why);
  if (rc == DW_OK) show_holes(s);
  return rc;
}

static int show_cluster(struct archive_cli *u, const struct hash128 *cluster) {
  struct shown s = {.use = u};
  printf("cluster %s\n", archive_cli_hash(cluster).text);
  int rc = bases_list(u->bucket, cluster, archive_cli_print, u, &s.bases);
  if (rc == DW_OK) rc = catalog_load(&s.catalog, u->bucket, cluster, 0);
  if (rc == DW_OK) restore_tighten_base_times(&s.catalog, &s.bases);
  if (rc == DW_OK) rc = (s.windows = calloc(s.bases.count + 1, sizeof *s.windows)) ? show_all(&s) : dw_fail_nomem(0);
  free(s.windows);
  catalog_free(&s.catalog);
  bases_free(&s.bases);
  return rc ? archive_cli_fail(u, rc) : EXIT_OK;
}

static struct {
  const char *cluster, *keep;
  bool dry_run;
} flag;

static int run(struct cli_call *c) {
  struct hash128 clusters[ARCHIVE_CLI_MAX_CLUSTERS];
  struct archive_cli u;
  struct retention_policy rule;
  size_t n = 1;
  if (archive_cli_retention("backups", flag.keep, &rule)) return EXIT_CONFIG;
  int code = archive_cli_open(&u, "backups", c->word[0]);
  if (code == EXIT_OK && flag.keep && !flag.dry_run) code = archive_cli_check_writer(&u);
  if (code == EXIT_OK)
    code = flag.keep ? archive_cli_cluster(&u, flag.cluster, clusters)
                     : archive_cli_clusters(&u, flag.cluster, clusters, &n);
  if (code == EXIT_OK && flag.keep) code = archive_cli_prune(&u, clusters, &rule, flag.dry_run);
  for (size_t i = 0; code == EXIT_OK && i < n; i++) code = show_cluster(&u, &clusters[i]);
  archive_cli_close(&u);
  return code;
}

/* clang-format off */
cli_table cli_backups = {
  {"backups", NULL, "URL", 1, 1, run, 0, "list the backups in an archive, or delete old ones",
   "Lists the base backups in an archive, the time range that each can restore, and the ranges that cannot be "
   "restored.",
   FLAGS(CLUSTER_FLAG(flag.cluster),
         KEEP_FLAG(flag.keep),
         SWITCH("--dry-run", flag.dry_run, "report what --keep would delete, but delete nothing"))},
  {0}};
