/* The histograms of /metrics. */
#include <stdio.h>

#include "replication/server/metrics/exposition.h"

/* `more` holds additional labels, each preceded by a comma. */
static void histogram(struct exposition *x, const char *name, const char *more, const struct latency_counts *c) {
  for (unsigned i = 0; i < LATENCY_BOUNDS; i++)
    expose_print(x, "dabbawal_%s_bucket{%s%s,le=\"%g\"} %llu\n", name, x->base, more,
                 (double)latency_bounds_ns[i] / 1e9, (unsigned long long)c->upto[i]);
  const unsigned long long count = c->upto[LATENCY_BOUNDS];
  expose_print(x, "dabbawal_%s_bucket{%s%s,le=\"+Inf\"} %llu\n", name, x->base, more, count);
  expose_print(x, "dabbawal_%s_sum{%s%s} %.9f\n", name, x->base, more, c->sum_ns / 1e9);
  expose_print(x, "dabbawal_%s_count{%s%s} %llu\n", name, x->base, more, count);
}

static void lone_histogram(struct exposition *x, const char *name, const struct latency_counts *c, const char *help) {
  expose_family(x, name, "histogram", help);
  histogram(x, name, "", c);
}

static void commits(struct exposition *x) {
  static const char name[] = "commit_duration_seconds";
  expose_family(x, name, "histogram",
                "Time from queuing a write until its reply is ready, including writes that time out.");
  for (unsigned i = 0; i < LATENCY_MODES; i++) {
    char more[32];
    snprintf(more, sizeof more, ",mode=\"%s\"", status_mode((dw_mode)(DW_ASYNC + i)));
    histogram(x, name, more, &x->v->meters.commits[i]);
  }
}

static void reads(struct exposition *x) {
  static const char name[] = "read_duration_seconds";
  static const char *const more[RESP_CONSISTENCIES] = {[DW_EVENTUAL] = ",consistency=\"eventual\"",
                                                       [DW_BOUNDED] = ",consistency=\"bounded\"",
                                                       [DW_SESSION] = ",consistency=\"session\"",
                                                       [DW_STRONG] = ",consistency=\"strong\"",
                                                       [DW_SETTLED] = ",consistency=\"settled\""};
  if (!x->v->has_resp) return;
  expose_family(x, name, "histogram",
                "Duration of Redis commands that read keys by name, including any wait for sufficiently fresh data.");
  for (unsigned i = 0; i < RESP_CONSISTENCIES; i++) histogram(x, name, more[i], &x->v->resp.read_times[i]);
}

static const struct ack_reading *acks_of(const struct ack_readings *all, uint64_t node_id) {
  for (uint32_t i = 0; i < all->count; i++)
    if (all->of[i].node_id == node_id) return &all->of[i];
  return NULL;
}

static void acks(struct exposition *x) {
  static const char name[] = "follower_ack_duration_seconds";
  const dw_status *s = &x->v->status;
  if (!s->follower_count) return;
  expose_family(
      x, name, "histogram",
      "Time from sending log blocks to the follower until it acknowledges them. Resets when the follower reconnects.");
  for (uint32_t k = 0; k < s->follower_count && k < DW_STATUS_MAX_FOLLOWERS; k++) {
    const struct ack_reading *r = acks_of(&x->v->acks, s->followers[k].node_id);
    char region[2 * DW_REGION_BYTES + 4], more[sizeof region + 80];
    expose_label(region, sizeof region, s->followers[k].region);
    for (unsigned i = 0; r && i < ACK_LEVELS; i++) {
      snprintf(more, sizeof more, ",follower=\"%llu\",follower_region=\"%s\",ack=\"%s\"",
               (unsigned long long)r->node_id, region, status_ack((dw_ack)(DW_ACK_RECEIVED + i)));
      histogram(x, name, more, &r->levels[i]);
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
