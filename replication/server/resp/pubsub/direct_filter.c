/* See direct_filter.h. */
#include "replication/server/resp/pubsub/direct_filter.h"

#include <stdlib.h>

#include "wal/base/hash.h"

#define HASH_BITS (1u << 20)
#define PUBLISHERS 1024u

struct last_repeat {
  struct message_id id;
  uint64_t until_ms;
};

struct direct_tables {
  uint64_t period_end_ms;
  unsigned current;
  uint8_t delivered[2][HASH_BITS / 8]; /* in this period and in the one before */
  struct last_repeat repeats[PUBLISHERS];
};

bool direct_filter_admit(struct direct_filter *f, const struct pubsub_item *m, const struct message_id *id,
                         uint64_t now_ms) {
  if (!f->tables && !f->incomplete) f->tables = calloc(1, sizeof *f->tables);
  struct direct_tables *t = f->tables;
  f->incomplete = !t;
  if (!t) return !message_is_repeat(id);
  if (now_ms >= t->period_end_ms) {
    t->current ^= 1;
    memset(t->delivered[t->current], 0, sizeof t->delivered[0]);
    t->period_end_ms = now_ms + SEEN_MESSAGES_MS;
  }
  const uint64_t hash = (3 * hash64(m->channel, m->channel_n) + hash64(m->text, m->text_n)) % HASH_BITS;
  const uint8_t bit = (uint8_t)(1u << hash % 8);
  struct last_repeat *last = &t->repeats[id->publisher / 2 % PUBLISHERS];
  const bool same_publisher = id->publisher && last->id.publisher == id->publisher && last->id.user == id->user;
  /* A first attempt can still be waiting on the broken connection when its repeat arrives. */
  if (same_publisher && id->sequence <= last->id.sequence) return false;
  if (message_is_repeat(id)) {
    if ((t->delivered[0][hash / 8] | t->delivered[1][hash / 8]) & bit) return false;
    if (!same_publisher && now_ms < last->until_ms) return false;
    *last = (struct last_repeat){*id, now_ms + SEEN_MESSAGES_MS};
  } else {
    t->delivered[t->current][hash / 8] |= bit;
  }
  return true;
}

void direct_filter_free(struct direct_filter *f) {
  free(f->tables);
}
