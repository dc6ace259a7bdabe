/* See archive_common.h. */
#include "replication/cli/backup/archive_common.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "replication/cli/cli.h"
#include "replication/cli/interrupt.h"
#include "replication/server/config/config.h"
#include "replication/server/process/dir_owner.h"
#include "replication/util/text.h"
#include "wal/base/service/clock.h"

#define PLAIN_NS 5000000000ull /* interval between progress lines if stderr is not a terminal */

typedef unsigned long long ull;

struct archive_cli_text archive_cli_size(uint64_t bytes) {
  struct archive_cli_text w;
  text_bytes(w.text, sizeof w.text, (double)bytes);
  return w;
}

struct archive_cli_text archive_cli_duration(uint64_t ms) {
  struct archive_cli_text w;
  if (ms < 120000)
    snprintf(w.text, sizeof w.text, "%.1f s", (double)ms / 1000);
  else if (ms < 7200000)
    snprintf(w.text, sizeof w.text, "%.0f min", (double)ms / 60000);
  else
    snprintf(w.text, sizeof w.text, "%.1f h", (double)ms / 3600000);
  return w;
}

struct archive_cli_text archive_cli_hash(const struct hash128 *h) {
  struct archive_cli_text w;
  hash128_hex(h, w.text);
  return w;
}

int archive_cli_open(struct archive_cli *u, const char *command, const char *url) {
  *u = (struct archive_cli){.command = command};
  load_progress_init(&u->progress);
  const int rc = bucket_open(env_posix(), url, &u->bucket);
  return rc ? archive_cli_fail(u, rc) : EXIT_OK;
}

int archive_cli_check_writer(struct archive_cli *u) {
  static const char scheme[] = "file://";
  const char *url = u->bucket->url;
  const int rc = strncmp(url, scheme, strlen(scheme)) == 0 ? owner_check_new(url + strlen(scheme), BUCKET_MARK) : DW_OK;
  return rc ? archive_cli_fail(u, rc) : EXIT_OK;
}

static int waiting(void *arg, const char *notice) {
  if (notice) archive_cli_print(arg, notice);
  return interrupt_signal() ? dw_fail(DW_CLOSED, "interrupted while waiting for the S3 store") : DW_OK;
}

int archive_cli_open_waiting(struct archive_cli *u, const char *command, const char *url) {
  const int code = archive_cli_open(u, command, url);
  if (code == EXIT_OK) u->bucket->outage = (struct bucket_outage){waiting, u};
  return code;
}

void archive_cli_close(struct archive_cli *u) {
  bucket_close(u->bucket);
  u->bucket = NULL;
}

uint64_t archive_cli_end_progress(struct archive_cli *u) {
  load_progress_clear(&u->progress);
  return (monotonic_ns() - u->progress.started_ns) / 1000000;
}

int archive_cli_fail(struct archive_cli *u, int rc) {
  const int code = interrupt_signal()                                              ? 128 + interrupt_signal()
                   : rc == DW_INVALID || rc == DW_CONFLICT                         ? EXIT_CONFIG
                   : rc == DW_LOCKED                                               ? EXIT_LOCKED
                   : rc == DW_CORRUPT || rc == DW_DIVERGED || rc == DW_UNSUPPORTED ? EXIT_BAD_DATA
                                                                                   : EXIT_RUNTIME;
  archive_cli_end_progress(u);
  return cli_fail(u->command, code, "%s%s", dw_last_error(), rc == DW_CONFLICT ? ". Choose one with --epoch" : "");
}

void archive_cli_print(void *arg, const char *sentence) {
  struct archive_cli *u = arg;
  char line[1200];
  text_clean(line, sizeof line, sentence);
  archive_cli_end_progress(u);
  fprintf(stderr, "dabbawal %s: %s\n", u->command, line);
}

int archive_cli_progress(void *arg, uint64_t done, uint64_t total, uint64_t left_ms) {
  struct archive_cli *u = arg;
  const bool terminal = u->progress.terminal;
  if (!terminal && monotonic_ns() - u->progress.shown_ns < PLAIN_NS) return interrupt_signal();
  u->progress.shown_ns = monotonic_ns();
  archive_cli_end_progress(u);
  if (total)
    fprintf(stderr, "%3.0f%%  %s of %s", 100.0 * (double)done / (double)total, archive_cli_size(done).text,
            archive_cli_size(total).text);
  else
    fputs("preparing", stderr);
  if (left_ms != UINT64_MAX) fprintf(stderr, ", %s left", archive_cli_duration(left_ms).text);
  if (!terminal) fputc('\n', stderr);
  u->progress.drawn = terminal;
  return interrupt_signal();
}

int archive_cli_clusters(struct archive_cli *u, const char *prefix, struct hash128 out[ARCHIVE_CLI_MAX_CLUSTERS],
                         size_t *count) {
  size_t all = 0;
  const int rc = catalog_clusters(u->bucket, out, ARCHIVE_CLI_MAX_CLUSTERS, &all);
  if (rc) return archive_cli_fail(u, rc);
  if (all > ARCHIVE_CLI_MAX_CLUSTERS)
    return cli_fail(u->command, EXIT_RUNTIME, "%s holds more than %u clusters", u->bucket->url,
                    ARCHIVE_CLI_MAX_CLUSTERS);
  *count = 0;
  for (size_t i = 0; i < all; i++)
    if (!prefix || strncmp(archive_cli_hash(&out[i]).text, prefix, strlen(prefix)) == 0) out[(*count)++] = out[i];
  if (*count) return EXIT_OK;
  return cli_fail(u->command, EXIT_RUNTIME, "%s holds no data of %s%.40s", u->bucket->url,
                  prefix ? "cluster " : "any cluster", prefix ? prefix : "");
}

int archive_cli_cluster(struct archive_cli *u, const char *prefix, struct hash128 *out) {
  struct hash128 all[ARCHIVE_CLI_MAX_CLUSTERS];
  size_t count = 0;
  const int code = archive_cli_clusters(u, prefix, all, &count);
  if (code) return code;
  *out = all[0];
  if (count == 1) return EXIT_OK;
  for (size_t i = 0; i < count; i++) fprintf(stderr, "  --cluster %s\n", archive_cli_hash(&all[i]).text);
  return cli_fail(u->command, EXIT_CONFIG,
                  "%s holds %zu clusters: choose one with --cluster. `dabbawal backups` shows the backups of each",
                  u->bucket->url, count);
}

int archive_cli_retention(const char *command, const char *text, struct retention_policy *rule) {
  if (!text || retention_parse(text, rule) == DW_OK) return EXIT_OK;
  return cli_fail(command, EXIT_CONFIG, "--keep '%.60s': %s", text, dw_last_error());
}

void archive_cli_print_removed(const struct bucket *bucket, const struct prune_report *r, bool dry_run) {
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

int archive_cli_prune(struct archive_cli *u, const struct hash128 *cluster, const struct retention_policy *rule,
                      bool dry_run) {
  struct prune_report r;
  const int rc =
      prune_run(u->bucket, cluster, rule, env_posix()->ops->wall_ns(env_posix()), dry_run, archive_cli_print, u, &r);
  if (rc) return archive_cli_fail(u, rc);
  archive_cli_print_removed(u->bucket, &r, dry_run);
  return EXIT_OK;
}

char *archive_cli_temp_dir(const char *parent) {
  char *path = NULL;
  if (!parent) parent = getenv("TMPDIR");
  if (!parent || !*parent) parent = "/var/tmp"; /* /tmp may be in memory */
  if (asprintf(&path, "%s/dabbawal-restore-XXXXXX", parent) < 0) {
    dw_fail_nomem(strlen(parent));
    return NULL;
  }
  if (mkdtemp(path)) return path;
  dw_fail_errno(errno, "cannot create a temporary directory in %s", parent);
  free(path);
  return NULL;
}
