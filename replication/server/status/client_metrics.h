/* Statistics about Redis clients. The RESP server collects them, and the status and the metrics report them. */
#ifndef DW_STATUS_CLIENT_METRICS_H
#define DW_STATUS_CLIENT_METRICS_H

#include "dabbawal.h"
#include "wal/base/histogram.h"

#define RESP_METRICS_COMMANDS 384
#define RESP_MAX_THREADS 64
#define RESP_CONSISTENCIES (DW_SETTLED + 1u)
struct resp_metrics {
  uint32_t threads;
  uint32_t thread_connections[RESP_MAX_THREADS]; /* includes connections being handed to the thread */
  uint64_t connections;                          /* open now */
  uint64_t busy_ms;                              /* the mean CPU time of the threads */
  uint64_t max_clients;
  uint64_t blocked_clients;      /* that wait for keys, followers or fresher data */
  uint64_t connections_total;    /* accepted since start */
  uint64_t rejected_total;       /* rejected because of max_clients */
  uint64_t memory, memory_limit; /* in bytes; see memory_budget.h */
  uint64_t commands_total, errors_total;
  uint64_t reads_total, hits_total, writes_total, stale_total, indoubt_total;
  uint64_t io_reads_total;         /* keys handed to the I/O threads */
  uint64_t channels, patterns;     /* only those with subscribers */
  uint64_t slow_subscribers_total; /* subscribers disconnected for being slow */
  uint64_t messages_dropped_total; /* Pub/Sub messages dropped between nodes */
  struct {
    const char *name;                     /* static, lower case */
    uint64_t calls, ns, rejected, failed; /* ns: time until the reply was ready, including the commit */
  } by_command[RESP_METRICS_COMMANDS];    /* only commands that have been called */
  unsigned command_count;
  struct latency_counts read_times[RESP_CONSISTENCIES]; /* indexed by dw_consistency; stats.c selects the commands */
};

#endif
