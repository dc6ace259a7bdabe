/* The role changes that only the failover driver asks for. The others are in dabbawal.h. */
#ifndef DW_REPLICATION_NODE_CHANGE_ROLE_H
#define DW_REPLICATION_NODE_CHANGE_ROLE_H

#include "dabbawal.h"

/* Makes a follower fetch the log of `source` even if it has promised a higher epoch, and then return to its primary. A
 * fetch acknowledges nothing, so the promise is kept. Returns once the fetch is running. On a primary this is
 * dw_follow, and it has the same errors. For any thread but the loop thread. */
int change_role_fetch(dw_engine *, const char *source);

#endif
