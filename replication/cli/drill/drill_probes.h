/* Writes probe keys from a thread, as a client would that knows all nodes: one write at a time, moving on to the next
 * node after an error. Each probe has a key of its own, and is written only if that key does not exist. */
#ifndef DW_CLI_DRILL_PROBES_H
#define DW_CLI_DRILL_PROBES_H

#include <pthread.h>
#include <stdatomic.h>

#include "replication/cli/drill/drill.h"
#include "wal/base/bytes.h"

#define DRILL_PROBE_MS 20u /* the pause between two probes */

struct drill_probes {
  const struct drill_run *run;    /* the thread reads only its id, its key tag and the nodes' addresses */
  atomic_bool avoid[DRILL_NODES]; /* the node is isolated, so a client would not reach it */
  atomic_bool stop;
  pthread_t thread;
  pthread_mutex_t mu; /* guards the rest while the thread runs */
  struct buf acked;   /* of struct drill_probe */
  char error[300];    /* the latest error from the original primary */
};

int drill_probes_start(struct drill_probes *, const struct drill_run *); /* on failure, there is nothing to free */
/* Returns the latest acknowledged probe, which is all zero if there is none. */
struct drill_probe drill_probes_latest(struct drill_probes *);
void drill_probes_stop(struct drill_probes *); /* waits for the probe in progress */

/* After drill_probes_stop: */
struct drill_probe *drill_probes_all(const struct drill_probes *, size_t *count);
int drill_probes_read_back(struct drill_probes *, const struct drill_node *); /* sets `found` in each probe */
void drill_probes_free(struct drill_probes *);

#endif
