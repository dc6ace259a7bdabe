/* For how many followers writes wait, of late. Writes may ask for other acks than the node's settings, and each block says what its
 * own did: so whoever applies it knows, at the primary and at every follower. Pure. */
#ifndef DW_ACKS_ASKED_H
#define DW_ACKS_ASKED_H

#include <stdbool.h>
#include <stdint.h>

#include "wal/format.h"

#define ACKS_ASKED_NS 60000000000ull /* what was asked for this long ago is remembered, and up to as long again */

struct acks_asked {
  bool any;            /* else there was no write, and the rest says nothing */
  uint16_t least;      /* followers that every write has waited for; 0: some waited for none */
  uint16_t most_synced; /* in mode sync, where writes are refused without them; 0: none was */
};

void acks_asked_join(struct acks_asked *, const struct acks_asked *other);
void acks_asked_add(struct acks_asked *, const struct block_need *);

/* Zero-initialise. */
struct acks_lately {
  struct acks_asked now, before;
  uint64_t since_ns; /* `now` began */
};
void acks_lately_note(struct acks_lately *, const struct acks_asked *, uint64_t now_ns);
struct acks_asked acks_lately_asked(const struct acks_lately *, uint64_t now_ns);

#endif
