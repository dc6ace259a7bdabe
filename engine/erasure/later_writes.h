/* What a restored timeline wrote to erased keys after they were erased on another timeline. Those writes must stay.
 * Only the times of the commits can order them, because the LSNs of two timelines cannot be compared. */
#ifndef DW_ENGINE_ERASURE_LATER_WRITES_H
#define DW_ENGINE_ERASURE_LATER_WRITES_H

#include "engine/collections/collection.h"
#include "engine/erasure/record.h"

struct epoch_record;
struct wal_block;

/* Set the first three members, and zero the rest. */
struct later_writes {
  struct erasure_set *erasures;
  uint64_t tag; /* the cluster's value tag */
  /* NULL in a restore. Otherwise the start that has lost the erasures: all commits after it stay, whatever their time.
   */
  const struct epoch_record *start;
  struct buf notes, scratch;
  bool sorted;
  bool are_unknown; /* every key counts as written later */
};
void later_writes_free(struct later_writes *);

/* Notes the commits of a block up to the LSN `last`. Returns the errors of decoding it, or DW_UNSUPPORTED if there are
 * more than 2 million such keys and elements. */
int later_writes_add_block(struct later_writes *, const struct wal_block *, dw_lsn last);
void later_writes_set_unknown(struct later_writes *); /* also forgets the notes */
/* Notes that a prepared transaction holds the key, so that it must stay as it is. Has the same limit. */
int later_writes_add_key(struct later_writes *, uint8_t ns, struct slice key);
bool later_writes_is_locked(struct later_writes *, uint8_t ns, struct slice key);

enum later_part { LATER_NOTHING, LATER_ELEMENTS, LATER_WHOLE_KEY };
enum later_part later_writes_find(struct later_writes *, uint8_t ns, struct slice key);
/* For LATER_ELEMENTS: returns true if the field or member is one of them. */
bool later_writes_has_element(struct later_writes *, uint8_t ns, struct slice key, struct slice name);
/* For LATER_ELEMENTS: removes the collection's older elements, or the key if it has no others. Sets *kept if the key
 * stays. */
int later_writes_remove_older(struct later_writes *, const struct keyspace *, uint8_t ns, struct slice key, bool *kept);

#endif
