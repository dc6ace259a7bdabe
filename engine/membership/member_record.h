/* The membership record: the members of a cluster and its quorum settings. No I/O.
 *
 * A record also describes the version before it (`was_voter`, `old_acks`, `old_mode`), because both versions count
 * while it is pending. A node therefore needs only the newest record in its log. engine/membership/README.md has the
 * byte layout and the safety argument. */
#ifndef DW_ENGINE_MEMBERSHIP_MEMBER_RECORD_H
#define DW_ENGINE_MEMBERSHIP_MEMBER_RECORD_H

#include <stdbool.h>

#include "dabbawal_members.h"
#include "wal/base/bytes.h"
#include "wal/base/hash.h"

/* Removed nodes stay in the record so that they can be refused. A full record drops the oldest of them. */
#define MEMBER_ENTRIES_MAX 128u

struct member_entry {
  uint64_t node_id; /* 0 for a learner whose address has not answered yet */
  struct hash128 incarnation;
  uint8_t state;              /* a dw_member_state */
  bool was_member, was_voter; /* in the previous version */
  bool priority_set;          /* an operator set `priority`, so it overrides the node's own option */
  bool region_confirmed;      /* an operator has confirmed `region`, so it counts for residency rules */
  uint32_t priority;
  uint32_t max_lag_ms; /* 0: it has no limit of its own */
  char name[DW_NAME_BYTES], address[DW_ADDRESS_BYTES], client[DW_ADDRESS_BYTES], region[DW_REGION_BYTES];
  char old_region[DW_REGION_BYTES]; /* in the previous version */
};

#define REGION_TIMEOUT_MS 2000u /* the default */

struct region_rule {
  uint8_t acks; /* the setting "ack-regions" */
  /* The version since which only the regions in the coordinator's record count. It is 0 unless `acks` is set and
   * "on-region-loss" is "continue". */
  uint64_t since;
};

/* About 36 KiB, so keep it off the stack. */
struct member_record {
  struct hash128 cluster_id; /* a restored cluster has a new id, and ignores the record of its source */
  uint64_t version;          /* starts at 1 */
  uint8_t mode, old_mode;    /* the dw_mode that promotions assume */
  uint8_t acks, old_acks;
  struct region_rule regions, old_regions;
  bool continues;             /* "on-region-loss" is "continue" */
  uint32_t region_timeout_ms; /* 0 selects REGION_TIMEOUT_MS */
  bool forced;                /* the previous version does not count, and the record commits without acknowledgements */
  uint32_t count;
  struct member_entry entry[MEMBER_ENTRIES_MAX];
};

/* Appends the encoded record to `out`. Returns DW_NO_MEMORY on failure. */
int member_record_encode(const struct member_record *, struct buf *out);
/* Returns DW_CORRUPT, or DW_UNSUPPORTED for the layout of a newer release. */
int member_record_decode(const void *bytes, size_t n, struct member_record *);

static inline bool member_is(const struct member_entry *m, uint64_t node_id, const struct hash128 *incarnation) {
  return m->node_id == node_id && hash128_eq(&m->incarnation, incarnation);
}
/* Returns the entry of this node id and data directory, which may be a removed one, or NULL. */
const struct member_entry *member_record_find(const struct member_record *, uint64_t node_id,
                                              const struct hash128 *incarnation);
/* Returns the current member with this node id, or NULL. The record may be NULL. */
const struct member_entry *member_record_by_id(const struct member_record *, uint64_t node_id);
uint32_t member_record_count(const struct member_record *, dw_member_state);
uint32_t member_record_voter_regions(const struct member_record *); /* the named regions that have a voter */
/* What promotions assume. */
struct member_summary {
  dw_mode mode;
  uint32_t acks;
  uint32_t voters;  /* including the primary */
  uint32_t regions; /* that have voters */
};
struct member_summary member_record_summary(const struct member_record *);
/* Returns the BLOCK_FEATURE_* flags that a node must support to read the record. */
uint32_t member_record_features(const struct member_record *);
static inline uint32_t member_record_region_timeout_ms(const struct member_record *r) {
  return r->region_timeout_ms ? r->region_timeout_ms : REGION_TIMEOUT_MS;
}

#endif
