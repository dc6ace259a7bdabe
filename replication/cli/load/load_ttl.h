/* Handles expiry times while a Redis append-only file is replayed.
 *
 * The file is a history of commands. A key that was set yesterday with a TTL of one hour, and renewed ever since,
 * would expire at its first command, and the renewals would find no key. So each expiry time is written POSTPONED_MS
 * later. Keys that really expired are still removed, because Redis logs their deletion. At the end, one scan over
 * all keys restores the real times. This way the server carries expiry times through RENAME, COPY and KEEPTTL, and
 * the loader need not remember any key. The same goes for the fields of hashes, which a second scan restores. */
#ifndef DW_CLI_LOAD_LOAD_TTL_H
#define DW_CLI_LOAD_LOAD_TTL_H

#include <stdbool.h>
#include <stdint.h>

#define POSTPONED_MS (3ull << 46)       /* about 6,700 years */
#define POSTPONED_BELOW_MS (1ull << 43) /* expiry times from the year 2248 on are not postponed */

/* Restores the real expiry times, using a new connection, and sets *count to the number of keys changed. With
 * `fields`, it also reads all fields of all hashes. If `address` is a shard, it changes all shards. Returns DW_INVALID
 * if the server rejects a command, or an error of replication/server/resp/client/call.h. */
int load_restore_deadlines(const char *address, unsigned timeout_ms, bool fields, uint64_t *count);

#endif
