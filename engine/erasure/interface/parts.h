/* An erasure of a sharded deployment has one part on each shard. These functions find the parts that a shard lacks.
 * "Matching the parts" in engine/shard/POLICY.md has the rules. They are pure. ../shards/parts.c has the code. */
#ifndef DW_ENGINE_ERASURE_INTERFACE_PARTS_H
#define DW_ENGINE_ERASURE_INTERFACE_PARTS_H

#include "dabbawal.h"
#include "wal/base/bytes.h"
#include "wal/base/hash.h"

struct erasure;

/* Two shards record one event within this time, including the difference of their clocks. */
#define SAME_EVENT_MS 60000u
#define PART_TAG_BYTES ((size_t)6)

/* Makes the id end with the tag that all parts of an erasure share. An erasure that has only one part passes NULL, and
 * the end of its random id becomes the tag. */
void part_set_tag(struct hash128 *id, const uint8_t tag[PART_TAG_BYTES]);

/* Marks the id of an erasure in a cluster that has never been a shard. It concerns no other cluster. */
void part_set_unsharded(struct hash128 *id);

struct part_record {
  struct hash128 id;
  dw_lsn lsn; /* 0 for a copy that a move has brought */
  uint64_t requested_ms;
  uint64_t name;       /* equal for the erasures of one name by one maker, and 0 if it is not known */
  uint32_t maker;      /* stands for the secret, which a cluster keeps until a restore applies other parts */
  uint32_t prefix_len; /* or any other number that is the same for all parts of an erasure */
  bool is_covered;     /* the shard that is being checked has its own part, or needs none */
  /* parts_match sets these. */
  bool is_repeated; /* the list has a later erasure of the same name */
  bool is_settled;  /* the shard has this part or a later one of the same name, so no list counts it as missed */
};

bool part_is_tagged(const struct part_record *);
bool parts_share_tag(const struct part_record *, const struct part_record *); /* false if either has none */
bool part_id_concerns_shards(const struct hash128 *);
bool erasure_is_part(const struct erasure *); /* true for a shard's erasure that names keys, and for a copy of one */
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
/* Returns the part with the same tag, or NULL. The list must be unchanged since parts_drop_duplicates. */
const struct part_record *parts_find_tag(const struct buf *list, const struct part_record *);
/* Sets is_covered in `theirs`, whose records come from one other shard. It drops the duplicates there, and reorders
 * both lists. */
void parts_match(struct buf *theirs, struct buf *own);
/* After parts_match, appends the tagged parts that are settled. Errors: DW_NO_MEMORY. */
int parts_add_settled(const struct buf *theirs, struct buf *out);

#endif
