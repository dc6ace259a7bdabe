/* See id_mark.h. */
#include "engine/prepared/id_mark.h"

#include <string.h>

#include "wal/base/bytes.h"
#include "wal/base/hash.h"

#define MARK_AT 9u /* the first random bytes after the UUID's variant */
#define MARK_BYTES 3u

void id_mark(dw_token *id, uint64_t gap_epoch) {
  uint8_t input[sizeof id->bytes + 8], hash[8];
  if (!gap_epoch) return;
  memcpy(input, id->bytes, sizeof id->bytes);
  memset(input + MARK_AT, 0, MARK_BYTES);
  put_u64(input + sizeof id->bytes, gap_epoch);
  put_u64(hash, hash64(input, sizeof input));
  memcpy(id->bytes + MARK_AT, hash, MARK_BYTES);
}

bool id_is_marked(const dw_token *id, uint64_t gap_epoch) {
  dw_token marked = *id;
  id_mark(&marked, gap_epoch);
  return memcmp(&marked, id, sizeof marked) == 0;
}
