/* Fuzzes the record of an erasure, which comes from links and archives. An accepted record round-trips, and a set finds
 * the erasure that covers a key. */
#include "engine/erasure/progress.h"
#include "fuzz/support/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  struct erasure r, again, *found;
  struct erasure_set set = {0};
  struct erasure_reason reason;
  uint8_t first[ERASURE_RECORD_MAX_BYTES], second[ERASURE_RECORD_MAX_BYTES];
  if (erasure_decode(data, size, &r) != DW_OK) return 0;
  const size_t n = erasure_encode(&r, first);
  CHECK(n <= size && erasure_decode(first, n, &again) == DW_OK);
  CHECK(erasure_encode(&again, second) == n && memcmp(first, second, n) == 0);
  (void)erasure_next(&r, &(struct erasure_facts){0}, &reason);
  if (erasure_set_name(&again, data, size / 2, true) != DW_OK) return 0; /* OpenSSL is missing */
  CHECK(erasure_set_add(&set, &r) == DW_OK && erasure_set_add(&set, &again) == DW_OK);
  CHECK(erasure_set_match(&set, data, size, &found) == DW_OK && found);
  buf_free(&set.bytes);
  return 0;
}
