/* Samples each follower's lag (lag_diagnosis.h) whenever the status report is refreshed, which is at least once per
 * tick. Implements replication/health/forecast.h. */
#include "replication/node/node.h"

static bool gets_log(dw_peer_state state) {
  return state == DW_PEER_STREAMING || state == DW_PEER_CATCHING_UP;
}

void forecast_sample_follower(struct peer *p, const dw_follower_status *f, const struct engine_positions *pos,
                              bool delayed, struct follower_forecasts *to) {
  if (!p) return;
  if (gets_log(f->state)) {
    const struct lag_watch_sample look = {.at_ns = p->n->reported_ns,
                                          .tail = pos->tail.lsn,
                                          .commit = pos->commit_lsn,
                                          .durable = f->durable_lsn,
                                          .applied = f->applied_lsn,
                                          .limited = shipper_is_limited(p->ship),
                                          .heard = p->heard};
    lag_watch_record(&p->lag, &look, f->lag_ms * 1000000);
  } else if (p->lag.count) {
    p->lag = (struct lag_watch){0}; /* Installing a checkpoint makes the LSNs jump, which would distort the rates. */
  }
  to->at[to->count++] =
      (struct follower_forecast){.node_id = f->node_id, .lag = lag_watch_diagnose(&p->lag, f->state, delayed)};
}

void forecast_get(dw_engine *e, struct node_forecast *out) {
  struct node *n = engine_replication(e);
  engine_disk_usage(e, &out->disk);
  engine_in_doubt_report(e, &out->doubt);
  out->followers.count = 0;
  if (!n) return;
  pthread_mutex_lock(&n->report_mu);
  out->followers = n->report.outlooks;
  pthread_mutex_unlock(&n->report_mu);
  for (uint32_t i = 0; i < out->followers.count; i++) {
    struct follower_forecast *f = &out->followers.at[i];
    f->clock_heard = engine_clock_ahead(e, f->node_id, &f->clock_ahead_ms);
  }
}

struct follower_forecast forecast_for_follower(const struct node_forecast *o, const dw_follower_status *f) {
  if (!gets_log(f->state))
    return (struct follower_forecast){.node_id = f->node_id, .lag = lag_watch_diagnose(NULL, f->state, false)};
  for (uint32_t i = 0; i < o->followers.count && i < DW_STATUS_MAX_FOLLOWERS; i++) {
    const struct follower_forecast *one = &o->followers.at[i];
    if (one->node_id == f->node_id && one->lag.cause != LAG_AWAY && one->lag.cause != LAG_BOOTSTRAP) return *one;
  }
  return (struct follower_forecast){.node_id = f->node_id, .lag = {.cause = LAG_UNKNOWN}};
}
