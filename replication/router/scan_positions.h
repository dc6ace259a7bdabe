/* Lets a SCAN go on after a change of primary. Does no I/O.
 *
 * A cursor is valid only on the node that issued it. Keys come in sorted order, though, so the router notes for each
 * cursor the last key that the scan has returned, and asks a later primary for the keys after it. Clients keep the
 * node's own cursors, which therefore also work in scripts, in transactions and through other routers. A position that
 * is missing or shortened only makes a scan repeat keys (see scan_locate on the node). */
#ifndef DW_ROUTER_SCAN_POSITIONS_H
#define DW_ROUTER_SCAN_POSITIONS_H

#include "engine/collections/collection.h"
#include "wal/base/bytes.h"

#define SCAN_POSITIONS 8192u
#define SCAN_POSITION_BYTES 486u /* of a key; with this size, all positions take 4 MiB */

struct scan_position {
  uint64_t cursor;
  uint64_t term; /* the router's primary_term when the cursor was issued */
  uint64_t rank; /* the lowest is replaced first; 0: the scan has moved on */
  uint16_t n;
  uint8_t key[SCAN_POSITION_BYTES];
};

struct scan_positions {      /* starts zeroed */
  struct scan_position *all; /* allocated at the first scan */
  uint64_t pages;
};

/* Notes the reply to a SCAN with the cursor `from`. Ignores errors. */
void scan_positions_note(struct scan_positions *, uint64_t from, uint64_t term, const uint8_t *reply, size_t n);
/* Appends the SCAN `request`, an array with this cursor, in the form that continues it on the primary of `term`.
 * Errors: DW_NOT_FOUND (send it unchanged), DW_NO_MEMORY. */
int scan_positions_resume(const struct scan_positions *, uint64_t cursor, uint64_t term, struct slice request,
                          struct buf *out);
bool scan_positions_has(const struct scan_positions *, uint64_t cursor);
void scan_positions_free(struct scan_positions *);

#endif
