/* `dabbawal load` from a running Redis server. */
#ifndef DW_CLI_MIGRATE_LIVE_LOAD_H
#define DW_CLI_MIGRATE_LIVE_LOAD_H

#include <stdbool.h>

/* `nodes` is as for feed_nodes_init. Prints its progress and errors, and returns an exit code. */
int live_load(const char *nodes, const char *url, bool follows, bool reloads);

#endif
