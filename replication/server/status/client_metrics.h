/* Statistics about Redis clients. The RESP server collects them, and the status and the metrics report them. */
#ifndef DW_STATUS_CLIENT_METRICS_H
#define DW_STATUS_CLIENT_METRICS_H

#include "dabbawal.h"
#include "wal/base/histogram.h"

#define RESP_METRICS_COMMANDS 192
#define RESP_MAX_THREADS 64
#define RESP_CONSISTENCIES (DW_SETTLED + 1u)
struct resp_metrics {
  uint32_t threads;
  uint32_t thread_connections[RESP_MAX_THREADS]; /* open now, and those on their way there */
  uint64_t connections;       /* open now */
  uint64_t max_clients;
  uint64_t connections_total; /* accepted since start */
  uint64_t rejected_total;    /* over max_clients */
  uint64_t memory, memory_limit; /* bytes: memory_budget.h */
  uint64_t commands_total, errors_total;
  uint64_t reads_total, hits_total, writes_total, stale_total, indoubt_total;
  uint64_t channels, patterns;     /* that have subscribers */
  uint64_t slow_subscribers_total; /* disconnected */
  uint64_t messages_dropped_total; /* between nodes */
  struct {
    const char *name; /* static, lower case */
    uint64_t calls, ns, rejected, failed; /* ns: until the answer was ready, a write's commit included */
  } by_command[RESP_METRICS_COMMANDS]; /* those that were called */
  unsigned command_count;
  struct latency_counts read_times[RESP_CONSISTENCIES]; /* by dw_consistency; stats.c says of which commands */
};

#endif
