/* Translates the operations of version 2 blocks that a store does not support. Used by the apply leader
 * (apply_batch.c).
 *
 * The log stores a range delete as its two ends. Stores, their caches and table files handle only single keys, so
 * the applier expands the range into point deletes. These cover the keys in the store and the keys that earlier
 * operations of the same batch have put. A batch with a range delete can therefore be prepared only once all earlier
 * batches are in the store.
 *
 * The exception is a range that covers a whole large database. It is passed unchanged to a store that has
 * `write_emptying`. */
#ifndef DW_ENGINE_APPLY_APPLY_V2_H
#define DW_ENGINE_APPLY_APPLY_V2_H

#include "engine/store/store.h"
#include "wal/base/bytes.h"

struct treap_node;
struct wal_op;

bool v2_is_flush(const struct wal_op *); /* true if the operation deletes a whole database */

struct v2_summary {
  size_t ranged;     /* number of bodies up to and including the last with a range delete; 0 if none */
  bool flushes;      /* one of the ranges covers a whole database */
  bool users;        /* a key of NS_USERS changes */
  bool rules;        /* the write rules change */
  uint64_t tag;      /* the value tag of an upgrade to format 2 in this batch; 0 if there is none */
  uint32_t features; /* the features that this batch enables */
};
/* Adds bodies[first] to bodies[n - 1], which are those of one block, to the summary. Returns DW_UNSUPPORTED if they
 * need a newer release. */
int v2_summarize(struct v2_summary *, const struct store_body *bodies, size_t first, size_t n);

/* Tracks the puts and range deletes that are not in `store` yet. Set `store` before the first use; NULL means an
 * empty store. */
struct v2_keys {
  struct store *store;
  struct treap_node *put, *gone;
};
void v2_keys_free(struct v2_keys *);

struct v2_bodies {
  struct store_body *bodies;
  size_t n, cap;
  struct buf deletes;
  bool empties; /* the bodies must be written with `write_emptying` */
};
/* Copies the n bodies to `out`, and expands the range deletes in the first `ranged` of them. The results point into
 * the given bodies. Free `out` even on failure. */
int v2_resolve(struct v2_keys *, const struct store_body *bodies, size_t n, size_t ranged, struct v2_bodies *out);
void v2_bodies_free(struct v2_bodies *);

#endif
