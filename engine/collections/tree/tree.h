/* A collection's ordered index: a B+tree of keys whose pages are records of the collection.
 *
 * The store's own order cannot serve as the index. Its iterators do not see writes that are logged but not applied, and
 * they slow down on the deletion markers that a queue leaves behind. Finding a key here takes one lookup per level. */
#ifndef DW_ENGINE_COLLECTIONS_TREE_H
#define DW_ENGINE_COLLECTIONS_TREE_H

#include "engine/collections/collection.h"

/* Keys are compared bytewise, must not be empty, and must not be the result of records_get. These two do nothing if the
 * key is already present or absent. Neither makes a small collection large; the caller makes room for the key. */
int tree_insert(struct collection *, struct slice key);
int tree_remove(struct collection *, struct slice key);
/* Removes `count` consecutive keys, which must exist and begin with `first`. It changes each leaf only once. */
int tree_remove_run(struct collection *, struct slice first, uint64_t count);

/* A position in the tree. The tree may change while the cursor is in use, but the cursor may then miss a new key
 * or return a removed one that is still ahead of it. Zero-initialize the struct; its fields are private. */
struct tree_cursor {
  struct collection *c;
  bool reverse, more;
  struct buf leaf, bound;
  size_t at;
};

/* Positions the cursor before the first key that is at least `from`. In reverse, positions it after the last key that
 * is less than `from`, or after the last key of all if from.data is NULL. `from` must not be from this cursor. */
int tree_seek(struct tree_cursor *, struct collection *, struct slice from, bool reverse);
/* Not for a stream's tree. The first is like tree_seek, to the key that has `rank` others before it in that
 * direction. It returns DW_NOT_FOUND if there is none. The second counts the keys that are less than `key`. */
int tree_seek_rank(struct tree_cursor *, struct collection *, uint64_t rank, bool reverse);
int tree_rank(struct collection *, struct slice key, uint64_t *rank);
/* Returns the next key, which is valid until the cursor moves again, or DW_NOT_FOUND at the end. */
int tree_next(struct tree_cursor *, struct slice *key);
void tree_cursor_free(struct tree_cursor *);

#endif
