/* See latency_json.h. */
#include "replication/server/status/latency_json.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* @status latency.KIND.count (number): The number of measured operations.
 * @status latency.KIND.sum_us (number): The total duration of the measured operations, in microseconds.
 * @status latency.KIND.buckets (array): The cumulative counts, in the order of `latency.bounds_us`.
 * @status latency.KIND.buckets[] (number): The number of operations that took no longer than the corresponding
 *   bound. */
static void put_counts(FILE *f, const char *name, const struct latency_counts *each, unsigned n) {
  struct latency_counts all = {0};
  for (unsigned i = 0; i < n; i++) latency_join(&each[i], &all);
  fprintf(f, ",\"%s\":{\"count\":%llu,\"sum_us\":%.0f,\"buckets\":", name, (unsigned long long)all.upto[LATENCY_BOUNDS],
          all.sum_ns / 1000);
  for (unsigned i = 0; i < LATENCY_BOUNDS; i++) fprintf(f, "%c%llu", i ? ',' : '[', (unsigned long long)all.upto[i]);
  fputs("]}", f);
}

/* @status write_saturation_percent (number): Recent write latency as a percentage of the [overload
 *   target](docs/operations/overload.md), or 0 without one.
 * @status overload_refusals (number): Writes that admission control or a rate limit has refused since the node
 *   started.
 * @status latency (object): The [latency histograms](docs/reference/metrics.md).
 * @status latency.bounds_us (array): The bucket bounds, which all histograms share.
 * @status latency.bounds_us[] (number): The upper bound of one bucket, in microseconds.
 * @status latency.KIND (object): One histogram. `KIND` stands for the four fields `commit` (writes), `sync` (syncs
 *   of the log to disk), `apply` (applying commits to the store) and `read` (key reads). */
char *latency_json_join(char *status, const struct latency_snapshot *m, const struct resp_metrics *clients, size_t *n) {
  char *all = NULL;
  size_t len = 0;
  FILE *f = open_memstream(&all, &len);
  if (f) fwrite(status, 1, strlen(status) - 1, f); /* without the closing brace */
  free(status);
  if (!f) return NULL;
  fprintf(f, ",\"write_saturation_percent\":%.0f,\"overload_refusals\":%llu", 100 * m->saturation,
          (unsigned long long)m->overload_refusals);
  fputs(",\"latency\":{\"bounds_us\":", f);
  for (unsigned i = 0; i < LATENCY_BOUNDS; i++)
    fprintf(f, "%c%llu", i ? ',' : '[', (unsigned long long)(latency_bounds_ns[i] / 1000));
  fputc(']', f);
  put_counts(f, "commit", m->commits, LATENCY_MODES);
  put_counts(f, "sync", &m->syncs, 1);
  put_counts(f, "apply", &m->applies, 1);
  put_counts(f, "read", clients ? clients->read_times : NULL, clients ? RESP_CONSISTENCIES : 0);
  fputs("}}", f);
  const bool failed = ferror(f);
  if (fclose(f) != 0 || failed) {
    free(all);
    return NULL;
  }
  if (n) *n = len;
  return all;
}
