/* Helpers for writing /metrics in the Prometheus text format. Pass metric names without the prefix "dabbawal_".
 *
 * Metrics use base units (seconds and bytes), and counter names end in _total. Every sample has the labels `node`
 * and `region`. Samples about a follower also have `follower` and `follower_region`. The output must pass `promtool
 * check metrics`, and docs/reference/metrics.md must have a row for each family. */
#ifndef DW_METRICS_EXPOSITION_H
#define DW_METRICS_EXPOSITION_H

#include "replication/server/metrics/metrics.h"

struct exposition {
  struct buf *out;
  const struct node_view *v;
  char base[256]; /* labels of every sample: node="..",region=".." */
  bool no_memory; /* set if some output could not be appended */
};

/* Appends formatted text, which must be shorter than 1 KiB. */
void expose_print(struct exposition *, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
void expose_label(char *dst, size_t cap, const char *src); /* cleans a label value and escapes \ and " */
void expose_ms(char *dst, size_t cap, uint64_t ms);        /* formats as seconds; UINT64_MAX becomes +Inf */

/* Writes the HELP and TYPE lines. Call it once, before the samples of that name. */
void expose_family(struct exposition *, const char *name, const char *type, const char *help);
/* Each of these writes a family that has one sample. */
void expose_gauge(struct exposition *, const char *name, uint64_t value, const char *help);
void expose_counter(struct exposition *, const char *name, uint64_t value, const char *help);
void expose_seconds(struct exposition *, const char *name, uint64_t ms, const char *help); /* a gauge; see expose_ms */

/* Parts of metrics_render. */
void latency_metrics(struct exposition *);       /* metrics_latency.c */
void forecast_metrics(struct exposition *);      /* metrics_forecast.c */
void last_failover_metrics(struct exposition *); /* metrics_last_failover.c */
void process_metrics(struct exposition *);       /* metrics_process.c */
void region_metrics(struct exposition *);        /* metrics_regions.c */
void consumer_metrics(struct exposition *);      /* metrics_consumers.c */
void policy_metrics(struct exposition *);        /* metrics_policies.c */
void link_metrics(struct exposition *);          /* metrics_links.c */
void max_lag_metrics(struct exposition *);       /* metrics_regions.c */

#endif
