/* The cluster that a migration fills, and a connection to its primary. Not thread-safe. */
#ifndef DW_CLI_MIGRATE_MIGRATION_TARGET_H
#define DW_CLI_MIGRATE_MIGRATION_TARGET_H

#include "replication/cli/feed/feed_nodes.h"
#include "replication/cli/migrate/migration_state.h"

/* Zero-initialize the struct, and call feed_nodes_init. */
struct migration_target {
  struct feed_nodes nodes;
  struct resp_client *primary; /* NULL: not connected */
};

/* Finds the primary unless it is connected, and reads its state. */
int target_read_state(struct migration_target *, struct migration_state *);
/* These need a connection, and have the errors of engine/migration/migration.h. */
int target_begin(struct migration_target *, const struct migration_state *last, struct migration_state *begun);
int target_end(struct migration_target *, const struct migration_state *, bool is_cutover);
/* Prints a warning, and adds 1 to *warnings, if the clock differs from that of Redis. */
int target_compare_clocks(struct migration_target *, const struct redis_info *, const char *program,
                          unsigned *warnings);
void target_disconnect(struct migration_target *); /* call it after any error */
/* Returns true if this error, which is the thread's last one, may end with time or on another primary. */
bool target_may_recover(int rc);

#endif
