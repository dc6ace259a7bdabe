/* Turns the changes of a feed into commands for a Redis server that has the data from before them. The commands must
 * run exactly once. It does no I/O, and needs memory for the largest list or stream. */
#ifndef DW_CLI_REDIS_REDIS_CHANGES_H
#define DW_CLI_REDIS_REDIS_CHANGES_H

#include "dabbawal_feed.h"
#include "replication/cli/load/load_command.h"

/* A hash in database 0 of Redis. The field "position" says which changes Redis has. The field "damaged" exists if it
 * could not apply one. */
#define REDIS_FEED_KEY "dabbawal:feed-position"

/* Call redis_changes_reset first, on a zeroed struct, and do not move it. */
struct redis_changes {
  struct buf out;    /* the caller removes the commands that it has sent */
  size_t commands;   /* in `out` */
  unsigned database; /* that they leave selected; at first 0 */

  /* The rest is private. */
  struct load_command command;
  struct redis_collection {
    dw_change change; /* its key points into `key` */
    struct buf key;
  } current;
  enum { NO_COLLECTION, SKIPS_ELEMENTS, SENDS_ELEMENTS, GUARDS_ELEMENTS } mode;
  struct buf guarded; /* the arguments for the guard script */
  size_t guarded_count;
  struct buf parts, part_bytes; /* of a list or stream, which are sorted before they are sent */
  int64_t removed[2];           /* elements of a list, at its left and its right end */
  struct buf ahead;             /* a struct redis_collection for each key that is newer than the feed */
  int rc;
};

void redis_changes_reset(struct redis_changes *); /* discards everything, and frees all memory */
/* Sets *may_end if a transaction may end after the commands so far. Errors: DW_NO_MEMORY. */
int redis_changes_add(struct redis_changes *, const dw_change *, bool *may_end);

#endif
