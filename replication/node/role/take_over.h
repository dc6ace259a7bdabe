/* Lets a primary ask a follower to take over. The request is a FENCE on the replication port
 * (replication/protocol/README.md), so it needs no client port. The follower then performs an ordinary switchover. */
#ifndef DW_REPLICATION_NODE_TAKE_OVER_H
#define DW_REPLICATION_NODE_TAKE_OVER_H

#include <stdbool.h>

#include "dabbawal.h"

struct msg_fence;
struct msg_fenced;
struct node;
struct peer;

/* A follower that is silent for this long is not asked: when it resumes, it must not find an old request. */
#define TAKE_OVER_PING_MS 500u

/* Asks the follower, and blocks until it is the primary, or for at most timeout_ms. Returns DW_UNSUPPORTED if its
 * release does not know the request. Any thread but the loop thread; DW_LOCKED if another one is asking. */
int take_over_ask(dw_engine *, uint64_t node_id, uint32_t timeout_ms);

/* The rest is for the loop thread. */
int take_over_create(struct node *);
void take_over_destroy(struct node *);
/* Starts the switchover that a primary asks for. Returns false until it has ended, and then fills in the verdict. */
bool take_over_answer(struct peer *, const struct msg_fence *, struct msg_fenced *);
uint64_t take_over_pump(struct node *, uint64_t now_ns); /* returns when the next call is due */

#endif
