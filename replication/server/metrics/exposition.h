/* Prometheus' text format, for the files that write /metrics. Base units (seconds, bytes), counters end in _total, every sample
 * carries node and region; samples about a follower carry `follower` and `follower_region` besides. `promtool check metrics` must
 * stay silent, and docs/reference/metrics.md has a row for each family. Names are given without "dabbawal_".
 */
#ifndef DW_CMD_EXPOSITION_H
#define DW_CMD_EXPOSITION_H

#include "replication/server/metrics/metrics.h"

struct exposition {
  struct buf *out;
  const struct node_view *v;
  char base[256]; /* labels of every sample: node="..",region=".." */
  bool no_memory; /* something is missing from `out` */
};

void expose_print(struct exposition *, const char *fmt, ...) __attribute__((format(printf, 2, 3))); /* below 1 KiB */
void expose_label(char *dst, size_t cap, const char *src); /* a label's value: text, with \ and " escaped */
void expose_ms(char *dst, size_t cap, uint64_t ms);        /* as seconds; UINT64_MAX: +Inf */

/* Once, before all samples of a name. */
void expose_family(struct exposition *, const char *name, const char *type, const char *help);
/* A family with its one sample. */
void expose_gauge(struct exposition *, const char *name, uint64_t value, const char *help);
void expose_counter(struct exposition *, const char *name, uint64_t value, const char *help);
void expose_seconds(struct exposition *, const char *name, uint64_t ms, const char *help); /* a gauge, as expose_ms */

/* Parts of metrics_render. */
void latency_metrics(struct exposition *); /* metrics_latency.c */
void outlook_metrics(struct exposition *); /* metrics_forecast.c */
void process_metrics(struct exposition *); /* metrics_process.c */

#endif
