/* The voters of a membership record, as one node counts them. No I/O.
 *
 * A committed or forced record has one set of voters. A pending record has two, its own and that of the previous
 * version. Writes then need the acknowledgements of both sets, and a promotion needs the promises of both. */
#ifndef DW_MEMBERSHIP_VOTERS_H
#define DW_MEMBERSHIP_VOTERS_H

#include "engine/membership/member_record.h"
#include "replication/membership/region_record.h"

enum { VOTERS_NEW, VOTERS_OLD, VOTER_SETS };

/* Regions are numbered from 1 within one struct voters. Id 0 means no region, and never counts as one. */
#define REGION_IDS 16u
/* The regions that are in sync, with one bit for each id. */
typedef uint32_t region_mask;
#define REGIONS_ALL ((1u << REGION_IDS) - 1)
#define REGIONS_UNKNOWN UINT32_MAX /* all voters must then acknowledge, and all must promise */

struct voter_set {
  uint32_t voters; /* including this node, if it is one */
  uint32_t acks;
  dw_mode mode;
  bool self; /* this node is a voter */
  bool all;  /* from voters_within: it is unknown which regions are in sync */
  struct region_rule regions;
  uint8_t self_region;           /* if this node is a voter */
  uint8_t in_region[REGION_IDS]; /* the number of voters in each region */
};

/* Another member. */
struct voter {
  uint64_t node_id;
  struct hash128 incarnation;
  uint8_t sets; /* bit s: it votes in set s. 0 for a learner */
  uint8_t region[VOTER_SETS];
  char address[DW_ADDRESS_BYTES];
};

struct voters {
  unsigned sets; /* 0 if there is no record */
  struct voter_set set[VOTER_SETS];
  dw_lsn pending_lsn; /* the LSN of the record while it is pending, else 0 */
  uint64_t self_id;
  size_t count;
  struct voter other[DW_MAX_MEMBERS];
  char region[REGION_IDS][DW_REGION_BYTES]; /* the names by id; "" from the first unused id on */
};

/* Fills `out` for the node with the given identity. `pending_lsn` is 0 if the record is committed. */
void voters_of(const struct member_record *, dw_lsn pending_lsn, uint64_t node_id, const struct hash128 *incarnation,
               struct voters *out);

/* Returns the promises that a promotion needs from a set, including that of the candidate. */
uint32_t voters_promises(const struct voter_set *);
/* Returns the size of the smallest group of voters that intersects every such group of promises. */
uint32_t voters_blocking(const struct voter_set *);

/* Returns the number of regions that have a nonzero count. */
uint32_t regions_spanned(const uint8_t in_region[REGION_IDS]);
/* Returns region_rule.since if some set counts only the regions that are in sync, and otherwise 0. */
uint64_t voters_since(const struct voters *);
region_mask voters_mask(const struct voters *, const struct region_names *in_sync);
static inline bool region_counts(const struct voter_set *s, region_mask in_sync, unsigned id) {
  return !s->regions.since || in_sync >> id & 1;
}
/* Returns the part of a set that counts, with `acks` and `regions.acks` lowered as far as that part requires. */
struct voter_set voters_within(const struct voter_set *, region_mask in_sync);
/* Returns true if the voters that did not promise are in too few regions to acknowledge a write. Fewer promises than
 * voters_promises are then enough. `promised` counts the promises from each region. */
bool voters_outnumber_by_region(const struct voter_set *, const uint8_t promised[REGION_IDS]);

#endif
