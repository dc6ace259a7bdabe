/* Runs a benchmark case on dabbawal and its peers in turn. In each round, the case runs once on a new instance of each
 * server and records several results. After the last round, each result is printed once for each peer. */
#ifndef BENCH_SUPPORT_TRIALS_H
#define BENCH_SUPPORT_TRIALS_H

#include "bench/support/traffic.h"

#define MAX_RESULTS 20

extern struct trial_options {
  const char *peers; /* the names of the servers to compare with */
  bool peers_first;  /* otherwise the order is reversed in each round */
} trial_options;

/* One run of a case on one server. The case starts the server. */
struct trial {
  struct server server;
  char conditions[160];
  int count;
  struct result {
    const char *name, *unit;
    struct measured measured;
  } results[MAX_RESULTS];
};

/* Records a result. The name and the unit are borrowed until the case has been printed. */
struct measured *trial_record(struct trial *, const char *name, const char *unit, double value);
/* Runs the traffic. Records the rate of its load, and the CPU time that shows which side limited the rate. */
struct measured *trial_measure(struct trial *, const char *name, struct traffic);

bool trials_use_peer(enum server_kind); /* true if the peer is wanted and installed */
void trials_run(const char *name, void (*run)(struct trial *), bool kvrocks, bool valkey);

void put_command(struct buf *out, const char *name, size_t args); /* starts a command with `args` more arguments */

#endif
