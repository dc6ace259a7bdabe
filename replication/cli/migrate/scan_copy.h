/* Copies a Redis server that forbids PSYNC. */
#ifndef DW_CLI_MIGRATE_SCAN_COPY_H
#define DW_CLI_MIGRATE_SCAN_COPY_H

#include "replication/cli/migrate/batcher.h"

/* Feeds the functions and the keys of these databases to a batcher that has begun a snapshot. Keys that change
 * meanwhile may be old or missing. Has the errors of redis_keys.h and of the batcher, and DW_CLOSED once *stop is set.
 */
int scan_copy(struct resp_client *redis, uint32_t databases, struct batcher *, const atomic_bool *stop);

#endif
