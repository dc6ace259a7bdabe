/* The puller's side of a snapshot. It cuts its own records into ranges and sends their digests. The source answers with
 * its records of each range that differs. The ranges cover all keys, so an empty cluster asks for a single one. */
#ifndef DW_LINKS_LINK_SNAPSHOT_H
#define DW_LINKS_LINK_SNAPSHOT_H

#include "replication/links/link_records.h"

/* Zero-initialize the struct, and set the first fields, which are borrowed. */
struct link_snapshot {
  dw_snapshot *local;
  const struct link_prefixes *prefixes;
  bool is_partial; /* the source leaves out some keys, so a missing record does not mean that it was dropped */
  /* The rest is private. */
  struct link_walk asking, comparing;
  struct buf asked_to, next_to, answered_to;
  bool asked_all;
  bool has_pieces; /* the last entries were pieces, so the next record is kept even if it is equal */
  unsigned unanswered;
};

/* Makes the next LINK_COMPARE, which is valid until the next call. Returns DW_NOT_FOUND if none is due. */
int link_snapshot_ask(struct link_snapshot *, struct link_message *);
/* Takes a LINK_RECORDS, and appends the entries that differ from the local ones (see struct link_batch). */
int link_snapshot_take(struct link_snapshot *, const struct link_message *, struct buf *entries, uint64_t *count);
bool link_snapshot_is_complete(const struct link_snapshot *);
void link_snapshot_free(struct link_snapshot *); /* leaves it zeroed */

#endif
