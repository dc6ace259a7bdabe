/* The histograms of /metrics. */
#include <stdio.h>

#include "replication/server/metrics/exposition.h"

/* Writes samples of the current family. `more` holds additional labels, each preceded by a comma. */
static void histogram(struct exposition *x, const char *more, const struct latency_counts *c) {
  for (unsigned i = 0; i < LATENCY_BOUNDS; i++)
    expose_print(x, "dabbawal_%s_bucket{%s%s,le=\"%g\"} %llu\n", x->family, x->base, more,
                 (double)latency_bounds_ns[i] / 1e9, (unsigned long long)c->upto[i]);
  const unsigned long long count = c->upto[LATENCY_BOUNDS];
  expose_print(x, "dabbawal_%s_bucket{%s%s,le=\"+Inf\"} %llu\n", x->family, x->base, more, count);
  expose_print(x, "dabbawal_%s_sum{%s%s} %.9f\n", x->family, x->base, more, c->sum_ns / 1e9);
  expose_print(x, "dabbawal_%s_count{%s%s} %llu\n", x->family, x->base, more, count);
}

static void lone_histogram(struct exposition *x, const char *name, const struct latency_counts *c, const char *help) {
  expose_family(x, name, METRIC_HISTOGRAM, help);
  histogram(x, "", c);
}

static void commits(struct exposition *x) {
  expose_family(x, "commit_duration_seconds", METRIC_HISTOGRAM,
                "Time from queuing a write until its reply is ready, including writes that time out.");
  for (unsigned i = 0; i < LATENCY_MODES; i++) {
    char more[32];
    snprintf(more, sizeof more, ",mode=\"%s\"", status_mode((dw_mode)(DW_ASYNC + i)));
    histogram(x, more, &x->v->meters.commits[i]);
  }
}

static void reads(struct exposition *x) {
  static const char *const more[RESP_CONSISTENCIES] = {[DW_EVENTUAL] = ",consistency=\"eventual\"",
                                                       [DW_BOUNDED] = ",consistency=\"bounded\"",
                                                       [DW_SESSION] = ",consistency=\"session\"",
                                                       [DW_STRONG] = ",consistency=\"strong\"",
                                                       [DW_SETTLED] = ",consistency=\"settled\""};
  if (!x->v->has_resp) return;
  expose_family(x, "read_duration_seconds", METRIC_HISTOGRAM,
                "Duration of Redis commands that read keys by name, including any wait for sufficiently fresh data.");
  for (unsigned i = 0; i < RESP_CONSISTENCIES; i++) histogram(x, more[i], &x->v->resp.read_times[i]);
}

static const struct ack_reading *acks_of(const struct ack_readings *all, uint64_t node_id) {
  for (uint32_t i = 0; i < all->count; i++)
    if (all->of[i].node_id == node_id) return &all->of[i];
  return NULL;
}

static void acks(struct exposition *x) {
  const dw_status *s = &x->v->status;
  if (!s->follower_count) return;
  expose_family(
      x, "follower_ack_duration_seconds", METRIC_HISTOGRAM,
      "Time from sending log blocks to the follower until it acknowledges them. Resets when the follower reconnects.");
  for (uint32_t k = 0; k < s->follower_count && k < DW_STATUS_MAX_FOLLOWERS; k++) {
    const struct ack_reading *r = acks_of(&x->v->acks, s->followers[k].node_id);
    char more[sizeof(struct label) + 80];
    for (unsigned i = 0; r && i < ACK_LEVELS; i++) {
      snprintf(more, sizeof more, FOLLOWER_LABELS ",ack=\"%s\"", (unsigned long long)r->node_id,
               expose_label(s->followers[k].region).text, status_ack((dw_ack)(DW_ACK_RECEIVED + i)));
      histogram(x, more, &r->levels[i]);
    }
  }
}

void latency_metrics(struct exposition *x) {
  commits(x);
  lone_histogram(x, "log_sync_duration_seconds", &x->v->meters.syncs,
                 "Duration of each sync of the write-ahead log to disk.");
  lone_histogram(x, "apply_duration_seconds", &x->v->meters.applies,
                 "Time to apply one batch of commits from the write-ahead log to the store.");
  reads(x);
  acks(x);
}
