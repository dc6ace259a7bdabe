/* Records which user made a write. A commit stores the user id in the EXT_USER item of its extension
 * (wal/FORMAT.md).
 *
 * A front end sets the user of its thread. All writes that the thread then submits, through any function, are
 * recorded under that user. The engine's own writes have no user, and neither does any write in a log of format 1. */
#ifndef DW_ENGINE_COMMIT_SUBMIT_WRITE_USER_H
#define DW_ENGINE_COMMIT_SUBMIT_WRITE_USER_H

#include "wal/format.h"

#define WRITE_USER_ITEM_BYTES 7u /* maximum size of the EXT_USER item */

extern _Thread_local uint32_t write_user_of_thread;

/* Sets the calling thread's user id; 0 means no user. Returns the previous id. */
static inline uint32_t write_user_set(uint32_t user) {
  const uint32_t before = write_user_of_thread;
  write_user_of_thread = user;
  return before;
}

/* Encodes a commit's extension at `out`: its length, then the `n` bytes of `items` with the user's item inserted in
 * type order. Returns the end of the output. */
uint8_t *write_user_put_extension(uint8_t *out, const uint8_t *items, uint32_t n, uint32_t user);
/* Returns the commit's user id, or 0 if it has none or the item is malformed. */
uint32_t write_user_of_commit(const struct wal_commit *);

#endif
