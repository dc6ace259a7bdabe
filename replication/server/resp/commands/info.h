/* Values that INFO shares with other commands. */
#ifndef DW_RESP_COMMANDS_INFO_H
#define DW_RESP_COMMANDS_INFO_H

#include <stdbool.h>

struct conn;

/* True if the node is a shard, unless the client is behind a router, which hides the shards. */
bool conn_sees_cluster(const struct conn *);
/* Returns the server mode to report: "sentinel" if the connection has used SENTINEL and only commands that a
 * Sentinel supports, otherwise "standalone" or "cluster". Sentinel clients require the first. The same libraries also
 * send SENTINEL to ordinary servers, and then require the second. */
const char *conn_mode(const struct conn *);
/* Resident memory of the process, in bytes; 0 if unknown. */
long long memory_resident(void);
/* Peak resident memory of the process, in bytes; 0 if unknown. */
long long memory_peak(void);

#endif
