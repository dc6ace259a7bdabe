/* Loads keys ahead of a read or a conditional write that must not wait for the disk (store/prefetch_set.h).
 *
 * Prefetching only saves time, so these functions report no errors: the lookup that follows reports them. Any thread
 * may call them. */
#ifndef DW_ENGINE_READ_PREFETCH_H
#define DW_ENGINE_READ_PREFETCH_H

#include "engine/core/engine.h"
#include "engine/store/prefetch_set.h"

#define PREFETCH_BYTES ((size_t)4 << 20) /* the usual size limit of a set */
#define PREFETCH_FEW_KEYS 32u

/* Returns true unless the key is in the write buffer, in the row cache or loaded in `have`, which may be NULL. Also
 * returns false for an invalid key. */
bool prefetch_needed(dw_engine *, const struct prefetch_set *have, uint8_t ns, const void *key, size_t klen);
/* Returns the hash under which the engine's tables in memory have the key, or 0 for an invalid key. */
uint64_t prefetch_hash(uint8_t ns, const void *key, size_t klen);
/* As prefetch_set_add, for a key of this namespace. */
struct prefetch_entry *prefetch_add(struct prefetch_set *, uint8_t ns, const void *key, size_t klen);
/* Reads the entry's key. Between memory_reads_begin and memory_reads_end, returns false if that needs the disk. */
bool prefetch_load(dw_engine *, struct prefetch_set *, struct prefetch_entry *);
/* All of the above in the calling thread, for a blocking write. Creates *set if it is NULL and is needed; the caller
 * frees it. That set is for PREFETCH_FEW_KEYS keys and gets slow with many more, so create a larger one in advance. */
void prefetch_now(dw_engine *, struct prefetch_set **set, uint8_t ns, const void *key, size_t klen);

#endif
