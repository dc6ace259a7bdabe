/* Decides which problems a node has and what they imply. Status, metrics, INFO, health probes and the log all use
 * this module, so they never disagree. No I/O, except in health_facts_get.
 *
 *   problem              restart helps   accepts writes   serves reads   passes the primary check
 *   log stopped          yes             no               no             no
 *   disk hangs           yes             no               no             no
 *   store or log failure no              no               no             no
 *   damaged store file   no              yes              as the primary yes
 *   stalled commits      no              no               yes            yes
 *   suspended keys       no              no               once it ends   yes
 *   disk full            no              no               yes            yes
 *   fenced, lease over   no              no               no             no
 *   too few followers    no              no               yes            yes
 *   writes in doubt      no              no               yes            yes
 *   degraded             no              yes              yes            yes
 *   certificate          no              yes              yes            yes
 *   wrong clock          no              yes              yes            yes
 *   archive problems     no              yes              yes            yes
 *
 * If a follower receives nothing, was removed from the cluster, or meets a log format that needs an upgrade, its data
 * becomes stale. The staleness limit then decides whether it serves reads.
 *
 * Load balancers use the primary check, and they close all connections to a node that fails it, including those of
 * readers. The check therefore fails only if another node could serve the clients better. That is not the case for a
 * full disk or for missing followers. */
#ifndef DW_HEALTH_HEALTH_H
#define DW_HEALTH_HEALTH_H

#include "dabbawal_members.h"
#include "engine/core/engine.h"
#include "replication/stream/follower_reasons.h"

#define HEALTH_PROBLEMS 23u /* The number of bits in dw_problems. */
#define HEALTH_WHY_BYTES 320u
/* All problems except the warnings that have their own status fields. */
#define HEALTH_SERIOUS (~(uint32_t)(DW_PROBLEM_DEGRADED | DW_PROBLEM_CERTIFICATE))

/* Inputs that are not part of dw_status. A zeroed struct adds no information. */
struct health_facts {
  struct engine_condition engine;
  dw_regions regions;
  bool removed; /* The node was removed from the cluster. */
  enum link_end link_end;
  char link[256]; /* On a follower: why the last connection to the primary ended, or "" while replication works. */
};

struct health {
  uint32_t problems;                           /* DW_PROBLEM_* */
  char why[HEALTH_PROBLEMS][HEALTH_WHY_BYTES]; /* The reason for bit i, or "" if the bit is not set. */
};

void health_facts_get(dw_engine *, struct health_facts *);
void health_evaluate(const dw_status *, const struct health_facts *, struct health *);

const char *health_name(unsigned bit); /* Returns a static name such as "disk-full". */
/* Returns the reason for the most serious problem among the bits in `of`, or "". */
const char *health_first(const struct health *, uint32_t of);

bool health_restart_helps(const struct health *);
/* Returns true if a write with the node's default settings is expected to succeed. */
bool health_takes_writes(const dw_status *, const struct health *);
bool health_reads(const struct health *); /* Returns true if the node can serve reads. Ignores staleness. */
/* The primary check: `writable` in the status, and the result of /primary. */
bool health_leads(const dw_status *, const struct health *);

#endif
