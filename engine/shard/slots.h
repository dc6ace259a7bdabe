/* The hash slots of Redis Cluster, and sets of them. Pure. */
#ifndef DW_ENGINE_SHARD_SLOTS_H
#define DW_ENGINE_SHARD_SLOTS_H

#include "wal/base/bytes.h"

#define SLOT_COUNT 16384u

/* Returns the CRC16 of the key, or of its hash tag if it has one, modulo SLOT_COUNT. */
uint16_t key_slot(const void *key, size_t n);

struct slot_set { /* all zero is the empty set */
  uint8_t bits[SLOT_COUNT / 8];
};
static inline bool slot_set_has(const struct slot_set *s, unsigned slot) {
  return s->bits[slot / 8] >> slot % 8 & 1;
}
static inline void slot_set_add(struct slot_set *s, unsigned slot) {
  s->bits[slot / 8] |= (uint8_t)(1u << slot % 8);
}
unsigned slot_set_count(const struct slot_set *);

/* The text form is a list of slots and ranges, such as "0-99,512". An empty text is the empty set. */
int slot_set_parse(const void *text, size_t n, struct slot_set *); /* DW_INVALID */
int slot_set_format(const struct slot_set *, struct buf *out);     /* appends no terminator; DW_NO_MEMORY */

#endif
