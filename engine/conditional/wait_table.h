/* The queues of those that wait for keys (key_waits.h), found by key. A queue is ready if its key has changed since its
 * first entry last ran. Each function takes the table's lock. */
#ifndef DW_ENGINE_CONDITIONAL_WAIT_TABLE_H
#define DW_ENGINE_CONDITIONAL_WAIT_TABLE_H

#include <pthread.h>
#include <stdatomic.h>

#include "engine/conditional/key_waits.h"
#include "wal/base/index/hash_index.h"

struct store_body;

struct wait_table {
  atomic_size_t queues; /* their number; may be read without the lock */
  pthread_mutex_t mu;
  struct hash_index by_key;
  TAILQ_HEAD(, wait_queue) all, ready; /* oldest first */
  uint32_t queues_in[256];             /* by namespace */
};

void wait_table_init(struct wait_table *);
void wait_table_free(struct wait_table *); /* it must be empty */
static inline bool wait_table_in_use(const struct wait_table *t) {
  return atomic_load_explicit(&t->queues, memory_order_relaxed) != 0;
}

/* Appends to the queues of all keys. Returns DW_OK, DW_NO_MEMORY, or DW_CLOSED if the wait has been cancelled. */
int wait_table_add(struct wait_table *, struct key_wait *);
/* Removes it and returns true, unless it is running or not in the table. */
bool wait_table_cancel(struct wait_table *, struct key_wait *);

/* ---- for writes ------------------------------------------------------------------------------------ */

void wait_table_note(struct wait_table *, const uint8_t *operations, size_t n); /* makes their keys' queues ready */
void wait_table_note_all(struct wait_table *);
/* The same without the queues of tokens, in which every write is first and would overtake others. */
void wait_table_note_databases(struct wait_table *);
bool wait_table_any_ready(struct wait_table *);
/* Returns the first write of the first ready queue, or NULL. It is running until one of the next two is called, and
 * only one may be running at a time. */
struct key_wait *wait_table_next(struct wait_table *);
void wait_table_remove(struct wait_table *, struct key_wait *);
/* Leaves it in its place. With `again`, its queue stays ready. If it has been cancelled, removes it and returns false.
 */
bool wait_table_keep(struct wait_table *, struct key_wait *, bool again);

/* ---- for readers ----------------------------------------------------------------------------------- */

/* Tells those that wait for a key of these commits. Call it after the store has them. */
void wait_table_tell(struct wait_table *, const struct store_body *, size_t n);

/* The engine's tables (write_tracking.c). */
struct wait_table *waiting_writes(dw_engine *);
struct wait_table *waiting_readers(dw_engine *);

#endif
