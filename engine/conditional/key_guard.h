/* A module can limit which keys of the databases this cluster serves. Gets fail for the other keys, iterators skip
 * them, and the log leader refuses writes to them. Reads that show expired keys are not limited, because they serve
 * background jobs that need all stored data. */
#ifndef DW_ENGINE_CONDITIONAL_KEY_GUARD_H
#define DW_ENGINE_CONDITIONAL_KEY_GUARD_H

#include "engine/collections/collection.h"
#include "engine/conditional/conditional_write.h"

/* The data that a read sees. */
struct read_position {
  dw_lsn lsn;
  bool is_exact; /* the read sees exactly this LSN, however old it is. Otherwise it sees a recent one, at least this */
};

/* Any thread may call the first three. They take no lock, and only those that return a code set a message. */
struct key_guard {
  bool (*shows)(dw_engine *, struct slice key, struct read_position);
  int (*check_read)(dw_engine *, uint8_t ns, struct slice key, struct read_position);
  int (*check_scan)(dw_engine *); /* before an iterator over a database is created */
  /* These two require the log role. The second may make the write wait, with write_trigger_wait. */
  bool (*may_change)(struct write_view *, struct slice key);
  int (*check_write)(struct write_view *, struct slice operations);
  int (*waited_in_vain)(void); /* as in trigger_ops */
};

/* The guard must be static. NULL removes it. Call it from the `install` function of a system record. */
void key_guard_set(dw_engine *, const struct key_guard *);
const struct key_guard *key_guard_of(const dw_engine *); /* any thread; may return NULL */
/* Returns DW_OK without a guard, and for a namespace that is not a database. Any thread. */
int key_guard_check_read(dw_engine *, uint8_t ns, struct slice key, struct read_position);

/* ---- for decide functions -------------------------------------------------------------------------- */

void write_view_skip_guard(struct write_view *); /* lets the write read and change all stored keys */
int write_view_check_guard(struct write_view *, uint8_t ns, struct slice key); /* as for a read of the key */

/* For the log leader, after a write's decide function. */
int key_guard_check_write(struct write_view *);

#endif
