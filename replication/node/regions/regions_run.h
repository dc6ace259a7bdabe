/* Drives region_sync.h in a node, and passes requests for the coordinator's record of the regions to the thread that
 * talks to the coordinator. engine/membership/REGIONS.md explains the protocol. */
#ifndef DW_NODE_REGIONS_RUN_H
#define DW_NODE_REGIONS_RUN_H

#include <pthread.h>

#include "replication/stream/acks/region_sync.h"

struct audit;
struct node;
struct promotion;

struct node_regions {
  /* Loop thread. */
  struct region_sync sync;                                               /* on a primary */
  struct region_record seen;                                             /* from the last read */
  enum { ASKS_NOTHING, ASKS_ROUTINE, ASKS_TO_READ, ASKS_TO_CLAIM } asks; /* the last two are for a promotion */
  unsigned views;                                                        /* node_membership.views at the last step */
  struct region_names logged;

  pthread_mutex_t mu; /* guards the rest; a leaf, except that `wake` is called with it */
  struct region_request request;
  struct region_reply reply;
  uint64_t last_id;
  bool attached;
  void (*wake)(void *arg);
  void *wake_arg;
  dw_regions report;
  bool has_quorum;
};

/* ---- for the coordinator's thread; they do not block ------------------------------------------ */

/* Announces that this node has a coordinator. `wake` is called from the loop thread when a request must not wait; it
 * may be NULL, and must not call these functions. Call regions_attach again with NULL before `arg` is freed. */
void regions_attach(dw_engine *, void (*wake)(void *arg), void *arg);
void regions_request(dw_engine *, struct region_request *);
void regions_reply(dw_engine *, const struct region_reply *);
/* Returns true on a primary to which a write quorum is connected. Requires a membership record. */
bool regions_have_quorum(dw_engine *);

/* ---- loop thread ------------------------------------------------------------------------------ */

/* Call it once in each turn of the loop, before the marks go to the engine. `due`: there was a tick, or WAKE_ROLE. */
void regions_pump(struct node *, uint64_t now_ns, bool due);
/* Carries out the steps PROMOTION_READ_REGIONS and PROMOTION_CLAIM. */
void regions_serve_promotion(struct node *, struct promotion *);
void regions_end_promotion(struct node *);
/* The role has changed, and the quorum is new. `promotion` made this node the primary, or is NULL. */
void regions_role_changed(struct node *, const struct promotion *);
bool regions_have_coordinator(struct node *);
/* Returns the regions that this node takes to be in sync. */
region_mask regions_in_sync(const struct node *);

/* regions_report.c. Renews what dw_regions_get returns, and logs changes. */
void regions_report(struct node *);

#endif
