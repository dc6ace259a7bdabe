/* Which objects are to be merged, which can go, and which indexes are out of date? Pure, of a catalogue.
 *
 * An object every 5 s would be 44 million in seven years. So neighbours of one epoch and day are put together, up to the
 * size at which an object is closed: when they fill one, when the day is over, or when there are many. In the last case
 * an object that is larger than all behind it together is left out, so that a byte is written again a few times, not
 * every few minutes. The last object of an epoch and day stays as it is: archivers and listings find the end by it.
 *
 * An object can go only where a single other one has all its commits. That one can go only for a larger one again, so
 * however many nodes merge at once, and however late their deletes arrive, no commit is lost.
 */
#ifndef DW_ARCHIVE_MERGE_PLAN_H
#define DW_ARCHIVE_MERGE_PLAN_H

#include "replication/archive/log/catalog.h"

#define MERGE_MANY 60u
#define MERGE_MOST 1000u

struct merge_limits {
  size_t object_bytes;
  size_t many;
  uint32_t today;
};

struct merge_job {
  size_t objects[MERGE_MOST]; /* of the catalogue; each continues the one before, or overlaps it */
  size_t count;
};

/* Where the search stands. Zero-initialise. */
struct merge_search {
  size_t run;
  dw_lsn lsn;
};
/* False: there is no further one. */
bool merge_next(const struct catalogue *, const struct merge_limits *, struct merge_search *, struct merge_job *);

/* The usable object that makes object i needless; CATALOGUE_NONE: it is needed, or not there. */
size_t merge_holder(const struct catalogue *, size_t i);
/* Does object i belong into the index of its day? What is missing stays there, so that it can be named. */
bool merge_indexes(const struct catalogue *, size_t i);

#endif
