/* Metrics for dw_status.last_failover. A node that has not replaced another primary has none of them. */
#include "replication/server/metrics/exposition.h"

void last_failover_metrics(struct exposition *x) {
  const dw_failover *f = &x->v->status.last_failover;
  if (!f->epoch) return;
  expose_seconds(x, "last_failover_timestamp_seconds", f->wall_ms,
                 "Unix time of the last failover or switchover that made this node the primary.");
  expose_gauge(x, "last_failover_verified", f->probe_lsn != 0,
               "1 once the probe write after that failover has committed.");
  if (f->rto_ms)
    expose_seconds(x, "last_failover_rto_seconds", f->rto_ms,
                   "Time from the old primary's last message to the commit of the probe write. Absent if it is "
                   "unknown.");
  expose_gauge(x, "last_failover_lost_lsns", f->lost_last_lsn ? f->lost_last_lsn - f->start_lsn : 0,
               "Number of commits (LSNs) that are known to have been logged before that failover and that this node "
               "lacks.");
  expose_gauge(x, "last_failover_sync_writes_safe", f->sync_writes_safe != 0,
               "1 if that failover cannot have lost an acknowledged sync write.");
}
