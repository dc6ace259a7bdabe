/* Metrics for the forecasts and lag diagnostics of replication/health/forecast.h. An unknown value has no sample.
 * The time until an event that is not expected to happen is +Inf. */
#include <stdio.h>

#include "replication/server/metrics/exposition.h"

static void disk_metrics(struct exposition *x, const struct disk_usage_report *d) {
  if (!d->total_bytes) return;
  expose_gauge(x, "disk_size_bytes", d->total_bytes, "Size of the file system that contains the data directory.");
  expose_gauge(x, "disk_free_bytes", d->free_bytes, "Free space on the file system that contains the data directory.");
  expose_gauge(x, "disk_left_bytes", d->left_bytes,
               "Disk space left until writes are refused: free space, plus write-ahead log files that can be deleted, "
               "minus the space reserved for the store.");
  const uint64_t ms = d->full ? 0 : d->forecast.grows ? d->forecast.full_in_ms : UINT64_MAX;
  if (d->full || d->forecast.watched_ms >= DISK_TREND_BLIND_NS / 1000000)
    expose_seconds(x, "disk_full_in_seconds", ms,
                   "Estimated time until writes are refused because the disk is full. +Inf if disk usage is not "
                   "growing steadily.");
  expose_family(
      x, "log_held_bytes", "gauge",
      "Size of the write-ahead log files, by the main reason for keeping them: crash recovery (replay), connected "
      "followers or absent followers.");
  const char *const names[] = {"replay", "connected", "absent"};
  const uint64_t bytes[] = {d->replay_bytes, d->connected_bytes, d->absent_bytes};
  for (size_t i = 0; i < sizeof names / sizeof *names; i++)
    expose_print(x, "dabbawal_log_held_bytes{%s,for=\"%s\"} %llu\n", x->base, names[i], (unsigned long long)bytes[i]);
}

enum figure { BEHIND, APPLIES, CATCH_UP, CLOCK, FIGURES };
static const struct {
  const char *name, *help;
} figures[FIGURES] = {
    [BEHIND] =
        {"follower_behind",
         "1 for the cause label that explains why the follower is lagging. All causes are 0 if it is not lagging."},
    [APPLIES] = {"follower_apply_lsns_per_second",
                 "Recent number of commits (LSNs) that the follower applies per second."},
    [CATCH_UP] = {"follower_catch_up_seconds",
                  "Estimated time until the follower catches up. +Inf if it will not catch up at the current rate."},
    [CLOCK] = {"follower_clock_ahead_seconds",
               "How far the follower's wall clock is ahead of this node's. Negative if it is behind."}};

static void follower_sample(struct exposition *x, enum figure which, const dw_follower_status *f) {
  const struct follower_forecast o = forecast_for_follower(&x->v->epochs.node_forecast, f);
  char region[2 * DW_REGION_BYTES + 4], begin[512], seconds[32];
  expose_label(region, sizeof region, f->region);
  snprintf(begin, sizeof begin, "dabbawal_%s{%s,follower=\"%llu\",follower_region=\"%s\"", figures[which].name, x->base,
           (unsigned long long)f->node_id, region);
  if (which == BEHIND) {
    for (enum lag_cause c = LAG_NONE + 1; c < LAG_CAUSES; c++)
      expose_print(x, "%s,cause=\"%s\"} %d\n", begin, lag_cause_name(c), o.lag.cause == c);
  } else if (which == APPLIES && o.lag.has_rates) {
    expose_print(x, "%s} %llu\n", begin, (unsigned long long)o.lag.applies_per_s);
  } else if (which == CATCH_UP && o.lag.trend != LAG_TREND_UNKNOWN) {
    expose_ms(seconds, sizeof seconds, o.lag.trend == LAG_CATCHES_UP ? o.lag.caught_up_in_ms : UINT64_MAX);
    expose_print(x, "%s} %s\n", begin, seconds);
  } else if (which == CLOCK && o.clock_heard) {
    expose_ms(seconds, sizeof seconds, (uint64_t)(o.clock_ahead_ms < 0 ? -o.clock_ahead_ms : o.clock_ahead_ms));
    expose_print(x, "%s} %s%s\n", begin, o.clock_ahead_ms < 0 ? "-" : "", seconds);
  }
}

void forecast_metrics(struct exposition *x) {
  const dw_status *s = &x->v->status;
  const struct node_forecast *o = &x->v->epochs.node_forecast;
  disk_metrics(x, &o->disk);
  expose_gauge(x, "writes_in_doubt", doubt_writes(&o->doubt),
               "Number of logged but uncommitted writes, up to and including the last one whose client was told that "
               "the outcome is unknown.");
  expose_seconds(x, "writes_in_doubt_age_seconds", o->doubt.for_ms,
                 "Lower bound on how long the oldest write with an unknown outcome has been waiting to be committed. 0 "
                 "if there is none.");
  for (enum figure which = BEHIND; s->follower_count && which < FIGURES; which++) {
    expose_family(x, figures[which].name, "gauge", figures[which].help);
    for (uint32_t i = 0; i < s->follower_count && i < DW_STATUS_MAX_FOLLOWERS; i++)
      follower_sample(x, which, &s->followers[i]);
  }
}
