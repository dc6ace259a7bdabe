/* Decides from a catalog which objects to merge, which to delete, and which indexes are out of date. No I/O.
 *
 * One object every 5 s would be 44 million in seven years. So adjacent objects of the same epoch and day are merged,
 * up to the
 * maximum object size. That happens when they fill an object, when the day is over, or when there are many of them.
 * In the last
 * case, an object that is larger than all later ones together is left out, so that each byte is rewritten only a few
 * times.
 * The last object of an epoch and day is never merged, because archivers and listings use it to find the end of the
 * log.
 *
 * An object is deleted only if a single other object holds all its commits, and that one can only be replaced by a
 * larger one.
 * So no commit is lost, however many nodes merge at once and however late their deletes arrive. */
#ifndef DW_ARCHIVE_LOG_MERGE_PLAN_H
#define DW_ARCHIVE_LOG_MERGE_PLAN_H

#include "replication/archive/log/catalog.h"

#define MERGE_MANY 60u
#define MERGE_MOST 1000u

struct merge_limits {
  size_t object_bytes;
  size_t many;
  uint32_t today;
};

struct merge_job {
  size_t objects[MERGE_MOST]; /* indexes into the catalog; each object continues or overlaps the previous one */
  size_t count;
};

/* The position of the search. Zero-initialize. */
struct merge_search {
  size_t run;
  dw_lsn lsn;
};
/* Finds the next group to merge. Returns false if there is none. */
bool merge_next(const struct catalog *, const struct merge_limits *, struct merge_search *, struct merge_job *);

/* Returns the usable object that makes object i redundant, or CATALOG_NONE if object i is needed or already gone. */
size_t merge_holder(const struct catalog *, size_t i);
/* Whether object i belongs in the index of its day. A missing object stays in the index, so that it can be reported. */
bool merge_indexes(const struct catalog *, size_t i);

#endif
