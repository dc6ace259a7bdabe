/* Finds the merge records (engine/merge/exchange.h) that are within a link's prefixes, in commits and in snapshots. */
#ifndef DW_LINKS_LINK_RECORDS_H
#define DW_LINKS_LINK_RECORDS_H

#include "engine/erasure/interface/filter.h"
#include "engine/merge/exchange.h"
#include "replication/links/link_message.h"
#include "replication/links/link_prefixes.h"

static inline struct merge_prefixes link_merge_prefixes(const struct link_prefixes *p) {
  return (struct merge_prefixes){p->at, p->count};
}

/* Returns true if the key of a merge record is within the prefixes, and then sets *user_key. */
bool link_record_matches(const struct link_prefixes *, dw_bytes record_key, struct slice *user_key);

/* What a puller is known to have. */
struct link_known {
  dw_bytes origin;                         /* its current origin. It has all records that it has sent under this one */
  struct merge_filter *at_start;           /* its origin and its progress in LINK_HELLO */
  struct merge_filter *sent;               /* its origin and the last progress that it was sent; may be NULL */
  struct merge_disagreement *disagreement; /* the keys for which it has other rules, or NULL */
};

/* Appends the last record of each key of a commit that is within the prefixes and that the puller lacks, unless it
 * is erased. `tag` is the cluster's value tag. Sets *rules_changed if the commit may have changed a rule. */
int link_records_of_commit(const struct wal_commit *, dw_lsn, uint64_t tag, const struct link_prefixes *,
                           const struct link_known *, struct erasure_filter *, struct buf *entries,
                           bool *rules_changed);

/* Returns true if the puller gets all of these entries of the commit on its direct links (link_mesh.h). Adds to `needs`
 * in either case. `origin` is this cluster's. */
bool link_records_come_directly(const struct wal_commit *, dw_bytes entries, const struct link_known *, dw_bytes origin,
                                dw_bytes direct, struct buf *needs);

/* Lists the records of a snapshot, in the order of their keys. Zero-initialize it. */
struct link_walk {
  const struct link_prefixes *prefixes;
  dw_iter *it;
};
/* Begins, or begins again in the same snapshot, at the key `from`. The snapshot and the prefixes are borrowed. */
int link_walk_seek(struct link_walk *, dw_snapshot *, const struct link_prefixes *, dw_bytes from);
/* Gets the current entry, which is valid until the walk moves. Returns DW_NOT_FOUND at the end, or if its key is not
 * before `to`. An empty `to` is no bound. */
int link_walk_peek(struct link_walk *, dw_bytes to, struct link_entry *);
void link_walk_next(struct link_walk *);
void link_walk_end(struct link_walk *); /* leaves it zeroed */

#endif
