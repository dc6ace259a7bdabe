/* Keys that a command at hand has written, laid over what is stored: a transaction reads its own writes, and DEL a a
 * counts once. */
#ifndef DW_RESP_OVERLAY_H
#define DW_RESP_OVERLAY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "wal/format.h"

struct overlay_entry {
  const uint8_t *key, *val; /* borrowed; key NULL: an empty place; val NULL: deleted */
  size_t klen, vlen;
  uint64_t deadline_ms;
  uint64_t first_reserved;
  unsigned db;
  /* overlay.c's */
  uint32_t flushes; /* of its database, before it */
  uint64_t hash;
};

/* Zero-initialise. An open hash table, never more than half full. */
struct overlay {
  struct overlay_entry *entries;
  size_t count, cap;
  uint32_t flushes[DATABASES];
};

/* NULL: not written. Valid until the next overlay_set. */
const struct overlay_entry *overlay_find(const struct overlay *, unsigned db, const uint8_t *key, size_t klen);
/* DW_OK or DW_NO_MEMORY. Key and value are borrowed until overlay_free. */
int overlay_set(struct overlay *, const struct overlay_entry *);
void overlay_flush(struct overlay *, unsigned db); /* all of its keys are deleted */
void overlay_free(struct overlay *);

#endif
