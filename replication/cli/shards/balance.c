/* See balance.h. */
#include "replication/cli/shards/balance.h"

#include <string.h>

struct shares {
  unsigned has[MAX_SHARDS], gets[MAX_SHARDS]; /* slots now, and after the moves */
};

static void count_slots(const uint8_t owner[SLOT_COUNT], struct shares *s) {
  memset(s, 0, sizeof *s);
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++) s->has[owner[slot]]++;
}

static void move_surplus(uint8_t owner[SLOT_COUNT], size_t shards, struct shares *s) {
  size_t receiver = shards - 1;
  for (unsigned slot = SLOT_COUNT; slot--;) {
    if (s->has[owner[slot]] <= s->gets[owner[slot]]) continue;
    while (s->has[receiver] >= s->gets[receiver]) receiver--; /* a surplus implies a shortage */
    s->has[owner[slot]]--;
    s->has[receiver]++;
    owner[slot] = (uint8_t)receiver;
  }
}

/* The remainder of the division goes to the largest shards, where it saves a move. */
void balance_even(uint8_t owner[SLOT_COUNT], size_t shards) {
  struct shares s;
  count_slots(owner, &s);
  for (size_t i = 0; i < shards; i++) {
    size_t larger = 0;
    for (size_t k = 0; k < shards; k++) larger += s.has[k] > s.has[i] || (s.has[k] == s.has[i] && k < i);
    s.gets[i] = (unsigned)(SLOT_COUNT / shards) + (larger < SLOT_COUNT % shards);
  }
  move_surplus(owner, shards, &s);
}

void balance_drain(uint8_t owner[SLOT_COUNT], size_t shards, size_t leaving) {
  struct shares s;
  count_slots(owner, &s);
  memcpy(s.gets, s.has, sizeof s.gets);
  for (; s.gets[leaving]; s.gets[leaving]--) {
    size_t smallest = leaving == 0 ? 1 : 0;
    for (size_t i = 0; i < shards; i++)
      if (i != leaving && s.gets[i] < s.gets[smallest]) smallest = i;
    s.gets[smallest]++;
  }
  move_surplus(owner, shards, &s);
}
