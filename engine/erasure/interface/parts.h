/* An erasure of a sharded deployment has one part on each shard. These functions find the parts that a shard lacks.
 * "Matching the parts" in engine/shard/POLICY.md has the rules. They are pure. ../shards/parts.c has the code. */
#ifndef DW_ENGINE_ERASURE_INTERFACE_PARTS_H
#define DW_ENGINE_ERASURE_INTERFACE_PARTS_H

#include "dabbawal.h"
#include "wal/base/bytes.h"
#include "wal/base/hash.h"

/* Two shards record one event within this time, including the difference of their clocks. */
#define SAME_EVENT_MS 60000u
#define PART_TAG_BYTES ((size_t)6)

/* Makes the id end with the tag that all parts of an erasure share. */
void part_set_tag(struct hash128 *id, const uint8_t tag[PART_TAG_BYTES]);

struct part_record {
  struct hash128 id;
  dw_lsn lsn;
  uint64_t requested_ms;
  uint32_t prefix_len; /* or any other number that is the same for all parts of an erasure */
  bool is_covered;     /* the shard that is being checked has its own part, or needs none */
};

/* A list is a struct buf that holds such records. */
static inline struct part_record *parts_at(const struct buf *list, size_t i) {
  return (struct part_record *)(void *)list->data + i;
}
static inline size_t parts_count(const struct buf *list) {
  return list->len / sizeof(struct part_record);
}

/* Sets is_covered in `theirs`, whose records come from the log of one other shard. It reorders both lists. */
void parts_match(struct buf *theirs, struct buf *own);

#endif
