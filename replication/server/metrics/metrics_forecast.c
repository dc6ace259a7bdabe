/* Metrics for the forecasts and lag diagnostics of replication/health/forecast.h. An unknown value has no sample.
 * The time until an event that is not expected to happen is +Inf. */
#include "replication/server/metrics/exposition.h"
#include "replication/server/status/node_fields.h"
#include "wal/base/minmax.h"

static void disk_metrics(struct exposition *x, const struct disk_usage_report *d) {
  if (!d->total_bytes) return;
  expose_fields(x, disk_fields, d);
  const uint64_t ms = d->full ? 0 : d->forecast.grows ? d->forecast.full_in_ms : UINT64_MAX;
  if (d->full || d->forecast.watched_ms >= DISK_TREND_BLIND_NS / 1000000)
    expose_seconds(x, "disk_full_in_seconds", ms,
                   "Estimated time until writes are refused because the disk is full. +Inf if disk usage is not "
                   "growing steadily.");
  expose_family(
      x, "log_held_bytes", METRIC_GAUGE,
      "Size of the write-ahead log files, by the main reason for keeping them: crash recovery (replay), connected "
      "followers or absent followers.");
  expose_sample(x, d->replay_bytes, ",for=\"replay\"");
  expose_sample(x, d->connected_bytes, ",for=\"connected\"");
  expose_sample(x, d->absent_bytes, ",for=\"absent\"");
}

static void lag_metrics(struct exposition *x, const dw_status *s) {
  struct follower_forecast of[DW_STATUS_MAX_FOLLOWERS];
  const dw_follower_status *f = s->followers;
  const uint32_t count = (uint32_t)least(s->follower_count, DW_STATUS_MAX_FOLLOWERS);
  if (!count) return;
  for (uint32_t i = 0; i < count; i++) of[i] = forecast_for_follower(&x->v->epochs.node_forecast, &f[i]);
  expose_family(
      x, "follower_behind", METRIC_GAUGE,
      "1 for the cause label that explains why the follower is lagging. All causes are 0 if it is not lagging.");
  for (uint32_t i = 0; i < count; i++)
    for (enum lag_cause c = LAG_NONE + 1; c < LAG_CAUSES; c++)
      expose_sample(x, of[i].lag.cause == c, FOLLOWER_LABELS ",cause=\"%s\"", (unsigned long long)f[i].node_id,
                    expose_label(f[i].region).text, lag_cause_name(c));
  expose_family(x, "follower_apply_lsns_per_second", METRIC_GAUGE,
                "Recent number of commits (LSNs) that the follower applies per second.");
  for (uint32_t i = 0; i < count; i++)
    if (of[i].lag.has_rates) follower_sample(x, &f[i], of[i].lag.applies_per_s);
  expose_family(x, "follower_catch_up_seconds", METRIC_SECONDS,
                "Estimated time until the follower catches up. +Inf if it will not catch up at the current rate.");
  for (uint32_t i = 0; i < count; i++)
    if (of[i].lag.trend != LAG_TREND_UNKNOWN)
      follower_sample(x, &f[i], of[i].lag.trend == LAG_CATCHES_UP ? of[i].lag.caught_up_in_ms : UINT64_MAX);
  expose_family(x, "follower_clock_ahead_seconds", METRIC_GAUGE,
                "How far the follower's wall clock is ahead of this node's. Negative if it is behind.");
  for (uint32_t i = 0; i < count; i++)
    if (of[i].clock_heard)
      expose_print(x, "dabbawal_%s{%s" FOLLOWER_LABELS "} %.3f\n", x->family, x->base, (unsigned long long)f[i].node_id,
                   expose_label(f[i].region).text, (double)of[i].clock_ahead_ms / 1000);
}

void forecast_metrics(struct exposition *x) {
  const struct node_forecast *o = &x->v->epochs.node_forecast;
  disk_metrics(x, &o->disk);
  expose_gauge(x, "writes_in_doubt", doubt_writes(&o->doubt),
               "Number of logged but uncommitted writes, up to and including the last one whose client was told that "
               "the outcome is unknown.");
  expose_seconds(x, "writes_in_doubt_age_seconds", o->doubt.for_ms,
                 "Lower bound on how long the oldest write with an unknown outcome has been waiting to be committed. 0 "
                 "if there is none.");
  lag_metrics(x, &x->v->status);
}
