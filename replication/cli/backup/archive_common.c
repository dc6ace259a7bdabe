/* See archive_common.h. */
#include "replication/cli/backup/archive_common.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "replication/cli/backup/archive_remove.h"
#include "replication/cli/cli.h"
#include "replication/cli/interrupt.h"
#include "replication/server/config/config.h"
#include "replication/server/process/dir_owner.h"
#include "replication/util/text.h"

#define PLAIN_NS 5000000000ull /* interval between progress lines if stderr is not a terminal */

static uint64_t mono_ns(void) {
  return env_posix()->ops->mono_ns(env_posix());
}

struct use_words use_size(uint64_t bytes) {
  struct use_words w;
  text_bytes(w.text, sizeof w.text, (double)bytes);
  return w;
}

struct use_words use_duration(uint64_t ms) {
  struct use_words w;
  if (ms < 120000)
    snprintf(w.text, sizeof w.text, "%.1f s", (double)ms / 1000);
  else if (ms < 7200000)
    snprintf(w.text, sizeof w.text, "%.0f min", (double)ms / 60000);
  else
    snprintf(w.text, sizeof w.text, "%.1f h", (double)ms / 3600000);
  return w;
}

struct use_words use_hash(const struct hash128 *h) {
  struct use_words w;
  hash128_hex(h, w.text);
  return w;
}

int use_open(struct archive_use *u, const char *command, const char *url) {
  *u = (struct archive_use){.command = command, .began_ns = mono_ns()};
  u->shown_ns = u->began_ns;
  const int rc = bucket_open(env_posix(), url, &u->bucket);
  return rc ? use_fail(u, rc) : EXIT_OK;
}

int use_for_writing(struct archive_use *u) {
  static const char scheme[] = "file://";
  const char *url = u->bucket->url;
  const int rc = strncmp(url, scheme, strlen(scheme)) == 0 ? owner_check_new(url + strlen(scheme), BUCKET_MARK) : DW_OK;
  return rc ? use_fail(u, rc) : EXIT_OK;
}

static int waiting(void *arg, const char *notice) {
  if (notice) use_say(arg, notice);
  return interrupt_signal() ? dw_fail(DW_CLOSED, "interrupted while waiting for the S3 store") : DW_OK;
}

void use_wait_for_outages(struct archive_use *u) {
  u->bucket->outage = (struct bucket_outage){waiting, u};
}

void use_close(struct archive_use *u) {
  bucket_close(u->bucket);
  u->bucket = NULL;
}

uint64_t use_end_progress(struct archive_use *u) {
  if (u->drawn) fputs("\r\033[K", stderr);
  u->drawn = false;
  return (mono_ns() - u->began_ns) / 1000000;
}

int use_fail(struct archive_use *u, int rc) {
  const int code = interrupt_signal()                                              ? 128 + interrupt_signal()
                   : rc == DW_INVALID || rc == DW_CONFLICT                         ? EXIT_CONFIG
                   : rc == DW_LOCKED                                               ? EXIT_LOCKED
                   : rc == DW_CORRUPT || rc == DW_DIVERGED || rc == DW_UNSUPPORTED ? EXIT_BAD_DATA
                                                                                   : EXIT_RUNTIME;
  use_end_progress(u);
  return cli_fail(u->command, code, "%s%s", dw_last_error(), rc == DW_CONFLICT ? ". Choose one with --epoch" : "");
}

void use_say(void *arg, const char *sentence) {
  struct archive_use *u = arg;
  char line[1200];
  text_clean(line, sizeof line, sentence);
  use_end_progress(u);
  fprintf(stderr, "dabbawal %s: %s\n", u->command, line);
}

int use_progress(void *arg, uint64_t done, uint64_t total, uint64_t left_ms) {
  struct archive_use *u = arg;
  const bool terminal = isatty(STDERR_FILENO) == 1;
  if (!terminal && mono_ns() - u->shown_ns < PLAIN_NS) return interrupt_signal();
  u->shown_ns = mono_ns();
  use_end_progress(u);
  if (total)
    fprintf(stderr, "%3.0f%%  %s of %s", 100.0 * (double)done / (double)total, use_size(done).text,
            use_size(total).text);
  else
    fputs("preparing", stderr);
  if (left_ms != UINT64_MAX) fprintf(stderr, ", %s left", use_duration(left_ms).text);
  if (!terminal) fputc('\n', stderr);
  u->drawn = terminal;
  return interrupt_signal();
}

int use_clusters(struct archive_use *u, const char *prefix, struct hash128 out[USE_MAX_CLUSTERS], size_t *count) {
  size_t all = 0;
  const int rc = catalogue_clusters(u->bucket, out, USE_MAX_CLUSTERS, &all);
  if (rc) return use_fail(u, rc);
  if (all > USE_MAX_CLUSTERS)
    return cli_fail(u->command, EXIT_RUNTIME, "%s holds more than %u clusters", u->bucket->url, USE_MAX_CLUSTERS);
  *count = 0;
  for (size_t i = 0; i < all; i++)
    if (!prefix || strncmp(use_hash(&out[i]).text, prefix, strlen(prefix)) == 0) out[(*count)++] = out[i];
  if (*count) return EXIT_OK;
  return cli_fail(u->command, EXIT_RUNTIME, "%s holds no data of %s%.40s", u->bucket->url,
                  prefix ? "cluster " : "any cluster", prefix ? prefix : "");
}

int use_cluster(struct archive_use *u, const char *prefix, struct hash128 *out) {
  struct hash128 all[USE_MAX_CLUSTERS];
  size_t count = 0;
  const int code = use_clusters(u, prefix, all, &count);
  if (code) return code;
  *out = all[0];
  if (count == 1) return EXIT_OK;
  for (size_t i = 0; i < count; i++) fprintf(stderr, "  --cluster %s\n", use_hash(&all[i]).text);
  return cli_fail(u->command, EXIT_CONFIG,
                  "%s holds %zu clusters: choose one with --cluster. `dabbawal backups` shows the backups of each",
                  u->bucket->url, count);
}

int use_keep_rule(const char *command, const char *text, struct keep_rule *rule) {
  if (!text || keep_parse(text, rule) == DW_OK) return EXIT_OK;
  return cli_fail(command, EXIT_CONFIG, "--keep '%.60s': %s", text, dw_last_error());
}

int use_keep(struct archive_use *u, const struct hash128 *cluster, const struct keep_rule *rule, bool dry_run) {
  struct keep_report r;
  const int rc = keep_run(u->bucket, cluster, rule, env_posix()->ops->wall_ns(env_posix()), dry_run, use_say, u, &r);
  if (rc) return use_fail(u, rc);
  print_removed(u->bucket, &r, dry_run);
  return EXIT_OK;
}

char *use_temporary(const char *parent) {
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
