/* The formats in which Redis packs a sequence of short strings and integers into one RDB string. */
#ifndef DW_SERVER_RDB_PACKED_H
#define DW_SERVER_RDB_PACKED_H

#include "replication/server/rdb/encoding.h"

#define LISTPACK_HEADER_BYTES 6u
#define PACKED_END 0xffu

enum packed_format { PACKED_LISTPACK, PACKED_ZIPLIST, PACKED_ZIPMAP, PACKED_INTSET };

/* A position in a packed sequence. It may be copied. */
struct packed {
  enum packed_format format;
  struct slice rest; /* without the end marker; empty after the last item */
  uint64_t expected; /* the number of items according to the header, or UINT64_MAX */
  uint64_t taken;
  size_t width; /* of an intset's items */
};

/* An item. Do not copy it, because `text` may point to `digits`. */
struct packed_item {
  struct slice text;
  bool is_number;
  int64_t number;
  char digits[24];
};

/* These return DW_OK or DW_CORRUPT. The bytes are borrowed. Reading past the end counts as damage. */
int packed_open(struct packed *, enum packed_format, struct slice bytes);
int packed_next(struct packed *, struct packed_item *);
int packed_next_number(struct packed *, int64_t *);

/* These append an item to a listpack. They return DW_OK or DW_NO_MEMORY. */
int listpack_append_string(struct buf *, struct slice);
int listpack_append_number(struct buf *, int64_t);
/* Returns true if servers disagree about the size of this string's item. A server that expects the other size accepts
 * the listpack, and then crashes when it reads it. */
bool listpack_is_ambiguous(struct slice);

#endif
