/* See audit_anchor.h. */
#include "replication/protocol/audit_anchor.h"

#include <string.h>

#include "wal/base/bytes.h"

void anchor_encode(const struct anchor *a, uint8_t out[ANCHOR_BYTES]) {
  put_u64(out, a->node_id);
  put_u64(out + 8, a->directory);
  put_u64(out + 16, a->run);
  put_u32(out + 24, a->file);
  put_u32(out + 28, a->line);
  memcpy(out + 32, a->sha, sizeof a->sha);
}

bool anchor_decode(const uint8_t in[ANCHOR_BYTES], struct anchor *a) {
  *a = (struct anchor){get_u64(in), get_u64(in + 8), get_u64(in + 16), get_u32(in + 24), get_u32(in + 28), {0}};
  memcpy(a->sha, in + 32, sizeof a->sha);
  return a->node_id && a->file && a->line;
}

void anchors_add(struct anchors *all, const struct anchor *a) {
  uint32_t i = 0;
  while (i < all->count && (all->at[i].node_id != a->node_id || all->at[i].run != a->run)) i++;
  if (i == ANCHORS_MAX || (i < all->count && anchor_position(&all->at[i]) >= anchor_position(a))) return;
  all->at[i] = *a;
  if (i == all->count) all->count++;
}
