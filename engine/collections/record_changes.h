/* A hash table of changed records, so that a record that one command changes many times, such as a tree page, is logged
 * once. Only for this folder. */
#ifndef DW_ENGINE_COLLECTIONS_RECORD_CHANGES_H
#define DW_ENGINE_COLLECTIONS_RECORD_CHANGES_H

#include "engine/collections/records.h"

enum { CHANGE_PUT = 1, CHANGE_DELETE = 2 }; /* with both, the put is logged first */

struct record_change {
  struct hash_link link;
  size_t at; /* the offset of the key in `bytes`; the value follows it */
  uint32_t klen, vlen, room;
  uint8_t does;
};

static inline size_t total_size(const struct slice *parts, size_t count) {
  size_t n = 0;
  for (size_t i = 0; i < count; i++) n += parts[i].n;
  return n;
}

const struct record_change *record_changes_find(const struct record_changes *, struct slice key); /* or NULL */
/* The value is the concatenation of `count` parts. Errors: DW_NO_MEMORY, and DW_INVALID if no commit could hold them.
 */
int record_changes_add(struct record_changes *, uint8_t does, struct slice key, const struct slice *parts,
                       size_t count);
/* Visits the records that exist after the changes, and returns the first error of `visit`. */
int record_changes_each_put(const struct record_changes *, record_visit_fn visit, void *arg);
void record_changes_free(struct record_changes *);

/* records.c. Adds a change of a large collection, and stages or rebuilds it if that is due. */
int records_change(struct collection *, uint8_t does, struct slice key, const struct slice *parts, size_t count);

#endif
