/* Fuzzes the small files next to NODE (DELAY and PLACE), both unchanged and with corrected checksums. An accepted file
 * encodes back to the same bytes. */
#include "engine/apply/delay_file.h"
#include "engine/lifecycle/copy_detect.h"
#include "fuzz/support/fuzz.h"

static void look(const uint8_t *data, size_t size) {
  uint8_t again[PLACE_MAX_BYTES];
  struct delay_file delay;
  struct place_file place;
  if (delay_file_decode(data, size, &delay) == DW_OK) {
    delay_file_encode(&delay, again);
    CHECK(size == DELAY_FILE_BYTES && memcmp(again, data, size) == 0);
  }
  if (place_decode(data, size, &place)) CHECK(place_encode(&place, again) == size && memcmp(again, data, size) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  look(data, size);
  if (size < 8) return 0;
  uint8_t *repaired = exact_copy(data, size);
  put_u64(repaired + size - 8, hash64(repaired, size - 8));
  look(repaired, size);
  free(repaired);
  return 0;
}
