/* An erasure of a sharded deployment has one part on each shard. These functions find the parts that a shard lacks.
 * "Matching the parts" in engine/shard/POLICY.md has the rules. They are pure. ../shards/parts.c has the code. */
#ifndef DW_ENGINE_ERASURE_INTERFACE_PARTS_H
#define DW_ENGINE_ERASURE_INTERFACE_PARTS_H

#include "engine/erasure/record.h"

/* Two shards record one event within this time, including the difference of their clocks. */
#define SAME_EVENT_MS 60000u
#define PART_TAG_BYTES ((size_t)6)

/* Makes the id end with the tag that all parts of an erasure share. An erasure that has only one part passes NULL, and
 * the end of its random id becomes the tag. */
void part_set_tag(struct hash128 *id, const uint8_t tag[PART_TAG_BYTES]);

struct part_record {
  struct hash128 id;
  dw_lsn lsn; /* 0 for a copy that a move has brought */
  uint64_t requested_ms;
  uint64_t name;               /* equal for the erasures of one name by one maker, and 0 if it is not known */
  uint32_t maker;              /* equal for all parts that one cluster has made */
  uint32_t prefix_len;         /* or any other number that is the same for all parts of an erasure */
  bool is_own;                 /* the cluster has made it, and has got it neither from a move nor from a restore */
  bool is_covered;             /* the shard that is being checked has its own part, or needs none */
  bool is_repeated, is_shared; /* for parts_match only */
};

bool part_is_tagged(const struct part_record *);
bool erasure_is_part(const struct erasure *); /* true for an erasure that names keys, and for a copy of one */
/* The result reveals neither the erased name nor enough of the secret to test a guess. */
struct part_record part_of(const struct erasure *);

/* A list is a struct buf that holds such records. */
static inline struct part_record *parts_at(const struct buf *list, size_t i) {
  return (struct part_record *)(void *)list->data + i;
}
static inline size_t parts_count(const struct buf *list) {
  return list->len / sizeof(struct part_record);
}

/* Of several parts with one tag, keeps only the one with the highest LSN. */
void parts_drop_duplicates(struct buf *list);
/* Sets is_covered in `theirs`, whose records come from one other shard. It drops the duplicates there, and reorders
 * both lists. */
void parts_match(struct buf *theirs, struct buf *own);

#endif
