/* Helpers for writing /metrics in the Prometheus text format. Pass metric names without the prefix "dabbawal_".
 *
 * Metrics use base units (seconds and bytes), and counter names end in _total. Every sample has the labels `node`
 * and `region`. Samples about a follower also have `follower` and `follower_region`. The output must pass `promtool
 * check metrics`, and docs/reference/metrics.md must have a row for each family. */
#ifndef DW_METRICS_EXPOSITION_H
#define DW_METRICS_EXPOSITION_H

#include "replication/server/metrics/metrics.h"
#include "replication/server/status/field_table.h"

struct exposition {
  struct buf *out;
  const struct node_view *v;
  char base[320];     /* labels of every sample: node="..",region=".." */
  const char *family; /* the name and kind in the last call of expose_family */
  enum metric_kind kind;
  bool no_memory; /* set if some output could not be appended */
};

/* Appends formatted text, which must be shorter than 1 KiB. */
void expose_print(struct exposition *, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
struct label {
  char text[256];
};
struct label expose_label(const char *value); /* cleans a label value and escapes \ and " */

/* Writes the HELP and TYPE lines. The name must stay valid while the family's samples are written. */
void expose_family(struct exposition *, const char *name, enum metric_kind, const char *help);
/* Writes a sample of that family. `labels` formats its additional labels, each preceded by a comma. */
void expose_sample(struct exposition *, uint64_t value, const char *labels, ...) __attribute__((format(printf, 3, 4)));
#define FOLLOWER_LABEL ",follower=\"%llu\""
#define FOLLOWER_LABELS FOLLOWER_LABEL ",follower_region=\"%s\""
void follower_sample(struct exposition *, const void *follower, uint64_t value); /* of a dw_follower_status */

/* Each of these writes a family that has one sample. */
void expose_gauge(struct exposition *, const char *name, uint64_t value, const char *help);
void expose_counter(struct exposition *, const char *name, uint64_t value, const char *help);
void expose_seconds(struct exposition *, const char *name, uint64_t ms, const char *help); /* METRIC_SECONDS */
/* Writes the metrics of a field table for one struct. */
void expose_fields(struct exposition *, const struct field_spec *table, const void *owner);
/* Writes them for an array of structs, unless it is empty. `sample` passes the item's labels to expose_sample. */
void expose_each(struct exposition *, const struct field_spec *table, const void *items, size_t count, size_t size,
                 void (*sample)(struct exposition *, const void *item, uint64_t value));

/* Parts of metrics_render. */
void latency_metrics(struct exposition *);  /* metrics_latency.c */
void forecast_metrics(struct exposition *); /* metrics_forecast.c */
void process_metrics(struct exposition *);  /* metrics_process.c */
void region_metrics(struct exposition *);   /* metrics_features.c */
void feature_metrics(struct exposition *);  /* metrics_features.c */
void max_lag_metrics(struct exposition *);  /* metrics_features.c */

#endif
