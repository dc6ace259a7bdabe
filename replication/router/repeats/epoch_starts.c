/* See epoch_starts.h. */
#include "replication/router/repeats/epoch_starts.h"

#include <stdlib.h>

#include "replication/client/node_info.h"

void epoch_starts_load(struct epoch_starts *s, dw_bytes info) {
  char text[EPOCH_STARTS_MAX * 42], *next = text; /* epoch=lsn,epoch=lsn, oldest first */
  s->count = 0;
  if (!node_info_text(info, "dw_epoch_starts", text, sizeof text)) return;
  do {
    s->at[s->count].epoch = strtoull(next, &next, 10);
    if (*next++ != '=') return;
    s->at[s->count++].lsn = strtoull(next, &next, 10);
  } while (*next++ == ',' && s->count < EPOCH_STARTS_MAX);
}

bool epoch_starts_include(const struct epoch_starts *s, uint64_t epoch, uint64_t lsn) {
  for (size_t i = 1; i < s->count; i++)
    if (s->at[i - 1].epoch == epoch) return lsn <= s->at[i].lsn;
  return false;
}

bool epoch_starts_between(const struct epoch_starts *s, uint64_t after, uint64_t before) {
  for (size_t i = 0; i < s->count; i++)
    if (s->at[i].epoch > after && s->at[i].epoch < before) return true;
  return false;
}

bool epoch_starts_after(const struct epoch_starts *s, uint64_t epoch, uint64_t *lsn) {
  for (size_t i = 0; i < s->count; i++) {
    if (s->at[i].epoch <= epoch) continue;
    *lsn = s->at[i].lsn;
    return true;
  }
  return false;
}

uint64_t epoch_starts_find(const struct epoch_starts *s, uint64_t lsn) {
  for (size_t i = s->count; i--;)
    if (s->at[i].lsn < lsn) return s->at[i].epoch;
  return 0;
}

uint64_t epoch_starts_renew(const struct epoch_starts *s, uint64_t epoch) {
  const uint64_t middle = s->count == EPOCH_STARTS_MAX ? s->at[EPOCH_STARTS_MAX / 2].epoch : 0;
  return middle > epoch ? middle : epoch;
}
