/* What blocks of version 2 bring that a store does not know, for the apply leader (apply_batch.c).
 *
 * A range that is deleted stands in the log as its two ends. Stores, their caches and table files know keys only, so whoever
 * applies it makes deletes of it: of all keys that are there at that point, in the store at its boundary or put by what comes
 * before in the same batch. So a batch with a range can be made ready only when everything before it is in the store.
 *
 * But a range that is all of a database, and of one that holds much, stays as it is for a store that has `write_emptying`. */
#ifndef DW_APPLY_NEWER_H
#define DW_APPLY_NEWER_H

#include "engine/store/store.h"
#include "wal/base/bytes.h"

struct treap_node;
struct wal_op;

bool newer_is_flush(const struct wal_op *); /* a range that is all of a database */

struct newer {
  size_t ranged; /* bodies of the batch, up to the last one that deletes a range; 0: none does */
  bool flushes;  /* one of these is all of a database */
  bool users;    /* a key of NS_USERS changes */
  uint64_t tag;  /* the cluster goes over to format 2 with this value tag; 0: not in this batch */
};
/* Looks at the bodies of one block, those from `first` on of the batch's n. DW_UNSUPPORTED. */
int newer_look(struct newer *, const struct store_body *bodies, size_t first, size_t n);

/* What has become of the keys since `store` stood still; to be set first, NULL: nothing was there. */
struct newer_keys {
  struct store *store;
  struct treap_node *put, *gone;
};
void newer_keys_free(struct newer_keys *);

struct newer_bodies {
  struct store_body *bodies;
  size_t n, cap;
  struct buf deletes;
  bool empties; /* they are for `write_emptying` */
};
/* The next bodies, the first `ranged` of them without ranges but those: they point into those given. Free `out` in any case. */
int newer_resolve(struct newer_keys *, const struct store_body *bodies, size_t n, size_t ranged,
                  struct newer_bodies *out);
void newer_bodies_free(struct newer_bodies *);

#endif
