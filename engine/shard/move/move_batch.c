/* See move_batch.h. */
#include "engine/shard/move/move_batch.h"

#include "wal/base/status.h"

#define NUMBERS 5u

int move_batch_damaged(void) {
  return dw_fail(DW_CORRUPT, "the source has sent records that are damaged, or that are from a newer release");
}

int move_batch_encode(const struct move_batch *b, struct buf *out) {
  const uint64_t numbers[NUMBERS] = {b->stage, b->features, b->scanned_keys, b->total_keys, b->lag};
  uint8_t head[NUMBERS * VARINT64_BYTES];
  size_t n = 0;
  for (size_t i = 0; i < NUMBERS; i++) n += varint64_put(head + n, numbers[i]);
  return buf_splice(out, out->len, 0, (const struct slice[]){{head, n}, b->operations}, 2);
}

int move_batch_decode(struct slice in, struct move_batch *b) {
  uint64_t numbers[NUMBERS];
  for (size_t i = 0; i < NUMBERS; i++)
    if (!take_varint(&in, &numbers[i])) return move_batch_damaged();
  if (numbers[0] > MOVE_COMPLETE || numbers[1] & ~(uint64_t)MOVE_FEATURES) return move_batch_damaged();
  *b = (struct move_batch){(enum move_stage)numbers[0], (uint32_t)numbers[1], numbers[2], numbers[3], numbers[4], in};
  return DW_OK;
}
