/* Multi-primary replication, for the rest of the engine. docs/internals/multi-primary.md has the design. */
#ifndef DW_ENGINE_MERGE_MERGE_H
#define DW_ENGINE_MERGE_MERGE_H

#include "engine/txn/conditional_write.h"
#include "wal/format.h"

struct merge;

int merge_create(dw_engine *); /* returns DW_NO_MEMORY on failure; merge_destroy is safe after that */
void merge_destroy(dw_engine *);

/* ---- for the log leader (conditional_write.c) ------------------------------------------------------ */

struct merge_log_flags {
  bool loaded;   /* the leader's copy of the settings and the progress matches the log */
  bool in_use;   /* the log has settings, or may have */
  bool internal; /* the current write is the merge layer's own */
};
static inline struct merge_log_flags *merge_flags(struct merge *m) {
  return (struct merge_log_flags *)(void *)m;
}

/* Call it before each write is decided, while `in_use` is set. Returns the errors of write_view_get. */
int merge_prepare(struct merge *, struct write_view *);
/* Returns true if the operations may change a linked key. */
bool merge_touches(const struct merge *, const uint8_t *body, size_t n);

/* Returns true if the `ops` operations change only single keys of databases, and none that is linked. */
bool merge_ignores(const struct merge *, const uint8_t *body, size_t n, uint32_t ops);
/* Returns true if the key is linked. */
bool merge_has_key(const struct merge *, const uint8_t *key, size_t klen);

/* Returns DW_NOT_HOME or DW_UNSUPPORTED if the key is linked and this cluster cannot increment it. For decide functions
 * that must know this in advance, or whose increment is a fraction. */
int merge_check_increment(struct write_view *, const void *key, size_t klen, bool is_fraction);
/* Returns true if the key is linked. For decide functions. */
bool merge_links_key(struct write_view *, const void *key, size_t klen);

struct key_lock;
/* Sets *linked, and returns DW_NOT_HOME unless a prepared transaction may take this lock. For decide functions. */
int merge_check_lock(struct write_view *, const struct key_lock *, bool *linked);

/* A write after its decide function. */
struct merge_local_write {
  struct wal_commit own, decided;     /* the request's own operations, and those that follow them */
  const struct wal_added *increments; /* in rising order; they refer to `decided` */
  size_t increments_n;
};
/* Refuses the write, or adds the merge records to `out`, which the view reads and which starts empty. `out` also gets
 * copies of some of the write's operations. Only those for which merge_owns_op is true must be logged. */
int merge_local_write(struct merge *, struct write_view *, const struct merge_local_write *, dw_batch *out);
static inline bool merge_owns_op(const struct wal_op *op) {
  return op->key[0] >= NS_MERGE_RULES && op->key[0] <= NS_CONFLICTS;
}

/* ---- for the sweep's job (expiry/sweep.h) ---------------------------------------------------------- */

/* Gives records to existing keys, and collects garbage. Runs one step if it is due, and returns the monotonic time of
 * the next one, or UINT64_MAX. It calls sweep_wake when it has new work. */
uint64_t merge_upkeep_step(dw_engine *, uint64_t epoch);
/* Returns true if the key was linked at the last step. */
bool merge_upkeep_is_linked(dw_engine *, const void *key, size_t klen);
/* Makes the next step begin a pass of garbage collection. Any thread may call it. */
void merge_collect_soon(dw_engine *);

/* Moves shares of `bounded` stock and runs the resolver (tasks.h). It works like merge_upkeep_step. */
uint64_t merge_tasks_step(dw_engine *);
/* Makes that job look at all `bounded` and `script` keys again. Any thread may call it, without the engine's mutex. */
void merge_tasks_rescan(dw_engine *);

#endif
