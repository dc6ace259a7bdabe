/* Runs one link on a thread of its own: it tries the remotes in turn, and drives a puller on each connection. */
#ifndef DW_LINKS_LINK_RUNNER_H
#define DW_LINKS_LINK_RUNNER_H

#include <stdatomic.h>

#include "replication/links/link_mesh.h"
#include "replication/links/link_settings.h"

/* What the runners of one engine share. */
struct link_backlog {
  atomic_uint behind[DW_LINK_LOW + 1]; /* the number of links of each priority that are behind */
  struct link_mesh mesh;
  /* The highest of the runners that have stopped, whose writes may still be logged (link_writer.h). Only
   * link_runner_start and link_runner_stop use it, on one thread. */
  uint64_t last_sequence;
};

struct link_runner;

int link_runner_start(dw_engine *, const char *name, struct link_backlog *, struct link_runner **);
/* These three are thread-safe. After link_runner_wake, the runner reads the link's settings again without delay. */
void link_runner_wake(struct link_runner *);
void link_runner_describe(struct link_runner *, dw_link *); /* fills in the state and the counters */
const char *link_runner_name(const struct link_runner *);
void link_runner_stop(struct link_runner *); /* waits for the thread, and frees the runner */

#endif
