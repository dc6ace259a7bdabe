/* What is wrong with a node, and what that means: the one place that decides it. Status, metrics, INFO, probes and the log ask
 * here, so that none of them calls a node well that another one does not. Pure.
 *
 *                   a restart helps   takes writes   may get reads   is the primary to go to
 *   log stopped          yes               no              no                no
 *   disk hangs           yes               no              no                no
 *   store, log damage    no                no              no                no
 *   disk full            no                no              yes               yes
 *   fenced, lease over   no                no              no                no
 *   few followers        no                no              yes               yes
 *   in doubt             no                no              yes               yes
 *   degraded             no                yes             yes               yes
 *   log is newer: it gets old, too, until this program is upgraded
 *   certificate          no                yes             yes               yes
 *   clock wrong          no                yes             yes               yes
 *   archive problems     no                yes             yes               yes
 *   follower gets nothing: its data gets old, and how old it may be decides about reads
 *
 * "The primary to go to" is what load balancers ask. They cut all connections to a node that fails their check, those of readers,
 * too: so it fails only where another node may serve its clients better. A full disk, or followers that are missing,
 * are no better anywhere else.
 */
#ifndef DW_REPLICATION_HEALTH_H
#define DW_REPLICATION_HEALTH_H

#include "engine/core/engine.h"

#define HEALTH_PROBLEMS 19u /* bits of dw_problems */
#define HEALTH_WHY_BYTES 320u
#define HEALTH_SERIOUS (~(uint32_t)(DW_PROBLEM_DEGRADED | DW_PROBLEM_CERTIFICATE)) /* warnings, which have their own fields */

/* What dw_status has no room for. All zero: nothing is known besides. */
struct health_facts {
  struct engine_condition engine;
  char link[256]; /* follower: why the last connection to its primary ended, "" while it gets what it needs */
};

struct health {
  uint32_t problems;                           /* DW_PROBLEM_* */
  char why[HEALTH_PROBLEMS][HEALTH_WHY_BYTES]; /* of bit i; "" where it is not set */
};

void health_facts_get(dw_engine *, struct health_facts *);
void health_judge(const dw_status *, const struct health_facts *, struct health *);

const char *health_name(unsigned bit);                         /* "disk-full". Static */
const char *health_first(const struct health *, uint32_t of); /* the most serious one's reason among these bits, or "" */

bool health_restart_helps(const struct health *);
/* A write by the node's own settings would be taken, and answered OK, as far as anybody knows. */
bool health_takes_writes(const dw_status *, const struct health *);
bool health_reads(const struct health *); /* but for the age of its data */
bool health_leads(const dw_status *, const struct health *); /* `writable`, and what /primary says */

#endif
