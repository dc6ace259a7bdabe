/* The form of a change in a reply to DW.FEED READ: a map whose first entry is "kind". See docs/guides/change-feed.md.
 * These functions do no I/O. */
#ifndef DW_RESP_FEED_CHANGE_WIRE_H
#define DW_RESP_FEED_CHANGE_WIRE_H

#include "dabbawal_feed.h"
#include "replication/server/resp/protocol/codec.h"
#include "replication/server/resp/protocol/reply.h"

size_t change_wire_bound(const dw_change *); /* the most bytes that change_encode appends */
/* Returns DW_OK, or DW_NO_MEMORY if it has appended nothing. */
int change_encode(struct buf *out, enum resp_proto, const dw_change *);

/* A decoded change. It points into the reply and into this struct. Zero it first, and free `fields` at the end. */
struct decoded_change {
  dw_change change;
  dw_position position;
  char operation[32];
  struct buf fields;
};

/* Decodes the change that begins at element *at of a RESP2 reply, and advances *at. Skips unknown kinds and entries.
 * Returns DW_NOT_FOUND at the end of the reply, DW_CORRUPT or DW_NO_MEMORY. */
int change_decode(const struct resp_reader *, size_t *at, struct decoded_change *);

#endif
