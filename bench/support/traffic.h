/* A load generator for Redis servers on loopback: one thread, many connections, pipelining. All functions exit on an
 * error, which includes an error reply from the server. */
#ifndef BENCH_SUPPORT_TRAFFIC_H
#define BENCH_SUPPORT_TRAFFIC_H

#include "bench/support/histogram.h"
#include "bench/support/server.h"
#include "replication/server/resp/protocol/reply.h"

/* A group of connections that send the same kind of operation. Each connection sends a batch, waits for the replies
 * and repeats. */
struct stream {
  /* Appends operation number `index` to `out`. Returns the number of commands that it consists of. */
  int (*next)(struct buf *out, uint64_t index);
  /* Optional. Sees the last reply of a batch, and may append one more command that belongs to the same operation. */
  bool (*follow_up)(struct buf *out, const struct resp_reader *);
  int clients;    /* 0 means 1 */
  int batch;      /* operations per batch; 0 means 1 */
  int overlap;    /* send the next batch when at most this many replies are missing; if not 0, no latency is recorded */
  double rate;    /* operations per second of all clients; 0: no limit. Latency counts from the scheduled time. */
  double pause_s; /* the time between the last reply and the next batch */
  uint64_t limit; /* the number of operations; 0: no limit */

  uint64_t sent, nils;      /* results: operations, and replies that were nil */
  struct histogram latency; /* result: the latency of whole batches */
  uint64_t due_ns;          /* internal: the earliest time for the next batch */
};

struct traffic {
  struct stream *load;  /* the run ends when this stream reaches its limit */
  struct stream *probe; /* optional: runs at the same time */
  double seconds;       /* the run also ends after this time; 0: no time limit */
  int intervals;        /* if not 0, on_interval is called after each of this many equal parts of `seconds` */
  void (*on_interval)(void *arg, int interval);
  void *arg;
};

/* Runs until every operation that was sent has its reply. Returns the elapsed seconds. */
double traffic_run(const struct server *, const struct traffic *);

#endif
