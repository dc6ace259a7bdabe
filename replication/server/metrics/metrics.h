/* Prometheus text of one node, and what probes ask of it. Pure but for metrics_process. */
#ifndef DW_CMD_METRICS_H
#define DW_CMD_METRICS_H

#include <stdbool.h>

#include "dabbawal.h"
#include "engine/conditional/long_write.h"
#include "engine/core/diagnostics/latency_stats.h"
#include "engine/expiry/orphan_stats.h"
#include "replication/node/status/ack_latency_stats.h"
#include "replication/server/drill/drill.h"
#include "replication/server/resp/server.h"
#include "replication/server/status/status_json.h"
#include "wal/base/bytes.h"

struct node_view {
  bool for_health_check; /* set before collecting: only `status` and status_essentials_get's parts are needed */
  dw_status status;
  struct uncounted uncounted; /* of its followers */
  bool has_failover; /* there is a coordinator */
  struct failover_report failover;
  struct drill_report drill;
  struct status_epochs epochs;
  struct latency_snapshot meters;
  struct ack_readings acks;
  struct long_write_stats long_writes;
  struct orphan_stats orphans;
  bool has_resp;
  struct resp_metrics resp;
  uint64_t http_requests;
  double start_time_s; /* Unix time of the process */
  uint64_t resident_bytes, virtual_bytes, open_fds, max_fds, threads; /* by metrics_process, as the next */
  double cpu_s;
};

/* Fills the process' own figures from /proc; 0 where that fails. */
void metrics_process(struct node_view *);
/* Appends the exposition text. DW_OK or DW_NO_MEMORY. */
int metrics_render(const struct node_view *, struct buf *out);

/* What probes say; `why` gets a line in any case, with whatever is wrong. */
/* False: it does not work, and a restart may help: orchestrators restart on that. */
bool node_healthy(const struct health *, char *why, size_t cap);
/* Returns the bound for node_ready: the member's own lag limit, unless it is a delayed follower. A lower
 * --max-staleness still applies, because the node refuses reads beyond it. */
uint64_t node_staleness_bound(const struct node_view *, uint64_t max_staleness_ms);
/* May it get reads? A follower within its bound (0: none given; then as soon as it is known how old its data is). */
bool node_ready(const dw_status *, const struct health *, uint64_t max_staleness_ms, char *why, size_t cap);

#endif
