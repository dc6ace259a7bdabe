/* The calls for role changes that only the failover driver and the server use. The others are in dabbawal.h. */
#ifndef DW_REPLICATION_NODE_CHANGE_ROLE_H
#define DW_REPLICATION_NODE_CHANGE_ROLE_H

#include <stdbool.h>

#include "dabbawal.h"

/* Makes a follower fetch the log of `source` even if it has promised a higher epoch, and then return to its primary. A
 * fetch acknowledges nothing, so the promise is kept. Returns once the fetch is running. On a primary this is
 * dw_follow, and it has the same errors. For any thread but the loop thread.
 * If `source` is NULL, look_longest_log chooses it; without one, the call does nothing and must be repeated. */
int change_role_fetch(dw_engine *, const char *source);

/* dw_promote for failover. If this node was the last primary, voters that have no data need not promise. */
int change_role_promote(dw_engine *, const dw_promote_options *, bool was_last_primary);

/* Reports the newest epoch that the coordinator records, so that no promotion begins an older one. Any thread. */
void change_role_note_coordinator_epoch(dw_engine *, uint64_t epoch);

/* Returns true while this node works on its own promotion, which may still fail. Any thread; takes short locks. */
bool change_role_is_promoting(dw_engine *);

/* look.c, in the loop thread. Makes a follower ask its peers for their log positions. Returns true if an earlier answer
 * shows a longer log than its own, and sets `address` to the peer with the longest. Running primaries do not count. */
struct node;
bool look_longest_log(struct node *, char address[DW_ADDRESS_BYTES]);

#endif
