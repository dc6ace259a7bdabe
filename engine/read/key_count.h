/* Counts or estimates the keys in a store without scanning all of them. */
#ifndef DW_ENGINE_READ_KEY_COUNT_H
#define DW_ENGINE_READ_KEY_COUNT_H

#include <stdatomic.h>

#include "engine/core/commit_mutex.h"
#include "engine/store/store.h"

/* Up to this many keys are counted exactly. Larger counts are estimated from samples and from the space used. */
#define KEY_COUNT_EXACT 20000u

/* Counts the keys of one namespace as of the start of the call. Takes a few tens of milliseconds at most, unless the
 * disk is slow or there are long runs of deleted keys. Returns DW_OK, the store's error, or DW_CLOSED if *stop
 * became true. Any thread may call it. */
int key_count(struct store *, uint8_t ns, const atomic_bool *stop, uint64_t *keys);
/* The same for a database in an engine's store. Like the cached counts, it leaves out the keys of other shards. */
int key_count_now(dw_engine *, uint8_t ns, const atomic_bool *stop, uint64_t *keys);

struct database_count {
  uint64_t keys;             /* includes expired keys that are not deleted yet */
  uint64_t ending;           /* the keys that have a TTL; estimated from a sample if there are many */
  uint64_t mean_deadline_ms; /* their mean expiry time */
};
/* Returns the cached counts, which may be some seconds old. Returns false before the first count. */
bool key_count_databases(dw_engine *, struct database_count out[DATABASES]);

/* ---- The engine's cached count. `mu` is the engine's mutex (core/internal.h). ---- */

/* Allocates the cache, which the engine releases with free. Returns DW_NO_MEMORY on failure. */
int key_count_create(dw_engine *);
/* Counts the keys if a count is due. Call it without mu. */
WITHOUT_MU void key_count_step(dw_engine *);
/* Returns when the next count is due, or UINT64_MAX if nothing was written since the last one. Requires mu. */
REQUIRES_MU uint64_t key_count_next(const dw_engine *);
/* Makes the next count due at once. Requires mu. */
REQUIRES_MU void key_count_expire(dw_engine *);
/* Returns the number of keys in all databases. Before the first count, returns `estimate`, or 0 if there may be
 * collections. Requires mu. */
REQUIRES_MU uint64_t key_count_total(const dw_engine *, uint64_t estimate);
/* At open, before the background jobs start: counts at once if the store is small. */
void key_count_if_small(dw_engine *);
/* At open, after the background jobs have started: waits briefly for the first count. */
void key_count_await(dw_engine *);

#endif
