/* Tells a shard's own keys from its copies of keys that another shard serves. Any thread. */
#ifndef DW_ENGINE_FEED_MOVED_H
#define DW_ENGINE_FEED_MOVED_H

#include "engine/conditional/key_guard.h"
#include "wal/format.h"

#define OPERATION_SLOT_IN "slot_in"
#define OPERATION_SLOT_OUT "slot_out"

/* Returns the operation of all of the commit's changes, or NULL if it is an ordinary commit. */
static inline const char *move_operation_of(const struct wal_commit *c) {
  struct wal_ext ext;
  for (size_t at = 0; c->ext_bytes && commit_next_ext(c, &at, &ext) == DW_OK;) {
    if (ext.type == EXT_MOVED_IN) return OPERATION_SLOT_IN;
    if (ext.type == EXT_MOVED_OUT) return OPERATION_SLOT_OUT;
  }
  return NULL;
}

/* Returns true if this shard did not serve the key at that LSN. */
static inline bool is_foreign_key(dw_engine *e, struct slice key, dw_lsn lsn) {
  const struct key_guard *guard = key_guard_of(e);
  return guard && !guard->shows(e, key, (struct read_position){lsn, true});
}

#endif
