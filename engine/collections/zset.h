/* Sorted sets. A map (map.h) holds each member's score, and the tree (tree.h) orders the members by score and then
 * bytewise. Read members by name or at random with map_find and map_at, and pass the entry to zset_score_of. */
#ifndef DW_ENGINE_COLLECTIONS_ZSET_H
#define DW_ENGINE_COLLECTIONS_ZSET_H

#include "engine/collections/map.h"
#include "engine/collections/tree/tree.h"

#define ZSET_SCORE_BYTES 8u
void zset_score_put(double score, uint8_t out[ZSET_SCORE_BYTES]);
double zset_score_of(struct slice value); /* decodes the value of a map entry that was found */

/* These two use up the entry, which must be the result of the collection's latest lookup. A score must not be NaN, and
 * -0 is stored as 0. zset_erase needs a member that exists. */
int zset_store(struct collection *, struct map_entry *, double score);
int zset_erase(struct collection *, struct map_entry *);
int zset_put(struct collection *, struct slice member, double score); /* map_find and zset_store */

/* Like tree_seek, to a score and a member. An empty member comes before all others with that score. With `after`, the
 * position is just past the member or, if member.data is NULL, past all members with that score. */
int zset_seek(struct tree_cursor *, struct collection *, double score, struct slice member, bool after, bool reverse);
/* Counts the members before such a position. */
int zset_rank(struct collection *, double score, struct slice member, bool after, uint64_t *rank);
/* Like tree_next. */
int zset_next(struct tree_cursor *, struct slice *member, double *score);

/* Removes consecutive members as a cursor visits them. Their tree keys stay until zset_end_run, which must be called
 * in any case, and passes on an error in `rc`. Zero the struct, and set `reverse` if the cursor moves backwards. */
struct zset_run {
  bool reverse;
  bool scans; /* set it to the result of map_erases_by_scan; the members then stay until zset_end_run too */
  struct buf first, last;
  uint64_t count;
};
int zset_erase_in_run(struct collection *, struct zset_run *, struct slice member, double score);
int zset_end_run(struct collection *, struct zset_run *, int rc);

#endif
