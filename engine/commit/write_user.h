/* Who writes: the id of a user, which a commit carries as item EXT_USER of its extension (docs/internals/wal-format.md).
 *
 * A front end says for whom its thread acts, and all writes that the thread asks for until it says so again are his, by
 * whichever call. What the engine writes by itself is nobody's, and so is all in a log of format 1.
 */
#ifndef DW_WRITER_H
#define DW_WRITER_H

#include "wal/format.h"

#define WRITER_ITEM_BYTES 7u /* at most */

extern _Thread_local uint32_t writer_of_thread;

/* 0: nobody. Returns who it was before. */
static inline uint32_t writer_act_for(uint32_t user) {
  const uint32_t before = writer_of_thread;
  writer_of_thread = user;
  return before;
}

/* Writes a commit's extension, its length first: these items, and the user's among them. Returns where it ends. */
uint8_t *writer_put_extension(uint8_t *out, const uint8_t *items, uint32_t n, uint32_t user);
/* 0: nobody, or the item can't be read. */
uint32_t writer_of_commit(const struct wal_commit *);

#endif
