/* Records that were read from the store's files lately, in memory in front of them: RocksDB needs microseconds for what one look
 * at two cache lines tells.
 *
 * A cache must never give an old value. Whoever changes what the files hold says so, in one of two ways:
 *
 *   forget   after the files have the new values, and before anything else ceases to hide the old ones (a part of the front)
 *   close    before, where nothing hides them: from then on nothing is kept, until `open`
 *
 * A reader that misses asks the files and brings what they gave. It may have been overtaken meanwhile: so it takes a ticket
 * first, which is void once its key, or all, was forgotten. Finding takes no lock, and no reader waits for one: where another one is
 * bringing something just then, or there is no room, it keeps nothing, and the next one does.
 *
 * Room: records stand one behind the other in chunks, which are used in turn. Before a chunk is used again it is cleared, by a
 * thread that can wait until no reader is looking at it; records that were found since they came there move on. Once all
 * chunks have been in use only what is asked for a second time is kept: so what is read once, as by a walk over all keys, drives
 * out nothing.
 */
#ifndef DW_STORE_CACHE_H
#define DW_STORE_CACHE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "engine/store/readers.h"
#include "engine/store/store.h"

struct store_cache;

/* Takes at most so many bytes, its own needs included, as it fills. NULL: too few to be worth it, or no memory. */
struct store_cache *store_cache_new(uint64_t bytes);
void store_cache_free(struct store_cache *); /* NULL is fine */

/* By a reader that is counted in with `seat`: the value stays until it is counted out. *val NULL: the files do not have the key. */
bool store_cache_find(struct store_cache *, unsigned seat, uint64_t hash, const void *key, size_t klen, const char **val,
                      size_t *vlen);
/* Likewise: its steps of a store's `ahead`, the bucket and the record. */
void store_cache_ahead(struct store_cache *, unsigned step, const uint64_t *hashes, size_t n);
uint64_t store_cache_ask(struct store_cache *, uint64_t hash); /* the ticket */
/* val NULL: there is none. True: a chunk is full. It may take more memory now, and want room. */
bool store_cache_keep(struct store_cache *, uint64_t ticket, uint64_t hash, const void *key, size_t klen,
                      const char *val, size_t vlen);

/* By one writer at a time. */
void store_cache_forget(struct store_cache *, const struct store_body *, size_t n);
void store_cache_close(struct store_cache *, const struct store_body *, size_t n); /* forgets these; NULL: everything */
void store_cache_open(struct store_cache *);

/* Is it time to clear a chunk? The readers are those that find something here. */
bool store_cache_wants_room(struct store_cache *);
void store_cache_make_room(struct store_cache *, struct readers *);

void store_cache_look(struct store_cache *, struct store_cache_state *);

#endif
