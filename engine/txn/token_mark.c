/* See token_mark.h. */
#include "engine/txn/token_mark.h"

#include <string.h>

#include "wal/base/bytes.h"
#include "wal/base/hash.h"

/* The hash leaves out the three bytes before the mark, because a transaction's id has a mark of its own there. */
#define EPOCH_MARK_AT 12u
#define EPOCH_MARK_BYTES 3u

void token_mark_epoch(dw_token *t, uint64_t epoch_hash) {
  uint8_t input[18], hash[8];
  memcpy(input, t->bytes, 9);
  input[9] = t->bytes[sizeof t->bytes - 1];
  put_u64(input + 10, epoch_hash);
  put_u64(hash, hash64(input, sizeof input));
  memcpy(t->bytes + EPOCH_MARK_AT, hash, EPOCH_MARK_BYTES);
}

bool token_is_of_epoch(const dw_token *t, uint64_t epoch_hash) {
  dw_token marked = *t;
  token_mark_epoch(&marked, epoch_hash);
  return memcmp(&marked, t, sizeof marked) == 0;
}
