/* What Redis sends to `dabbawal load --follow`, and the state that the loader reads from a node.
 * Input: 1 byte: the lowest bit chooses a snapshot or the stream, and the rest is the size of pieces; the bytes. */
#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "fuzz/support/fuzz.h"
#include "replication/cli/migrate/batcher.h"

struct heard {
  struct buf all;
  struct migration_state last;
};

static int on_transaction(void *arg, const struct spool_entry *entry, uint8_t *commands) {
  struct heard *h = arg;
  const struct state_text expected = migration_state_format(&h->last);
  CHECK(buf_append(&h->all, commands, entry->bytes) == DW_OK);
  CHECK(memmem(commands, entry->bytes, expected.text, strlen(expected.text)));
  CHECK(entry->state.step == h->last.step + 1 && entry->state.offset >= h->last.offset);
  h->last = entry->state;
  return DW_OK;
}

static int replicate(bool snapshot, const uint8_t *data, size_t n, size_t piece, struct heard *h) {
  h->last = (struct migration_state){.phase = PHASE_STREAM, .loader = 1, .run_id = "a", .replication_id = "b"};
  const struct migration_state from = h->last;
  struct batcher b = {.emit = on_transaction, .arg = h, .last = from, .loader = 1, .single_until = n / 2};
  int rc = snapshot ? batcher_begin_snapshot(&b, &from) : batcher_begin_stream(&b, &from);
  for (size_t at = 0; rc == DW_OK && at < n; at += piece)
    rc = batcher_feed(&b, data + at, n - at < piece ? n - at : piece);
  if (rc == DW_OK) rc = snapshot ? batcher_end_snapshot(&b) : batcher_flush(&b);
  CHECK(h->last.offset <= n);
  CHECK(rc == DW_OK || !snapshot || !h->last.step || h->last.phase == PHASE_SNAPSHOT);
  batcher_free(&b);
  return rc;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  if (size < 2) return 0;
  uint8_t *bytes = exact_copy(data + 1, --size);
  struct heard whole = {0}, pieces = {0};
  struct migration_state state;
  const int rc = replicate(data[0] & 1, bytes, size, size, &whole);
  CHECK(rc == DW_OK || rc == DW_CORRUPT || rc == DW_UNSUPPORTED);
  CHECK(replicate(data[0] & 1, bytes, size, 1 + data[0] / 2 + size / 64, &pieces) == rc);
  CHECK(slice_equal(buf_slice(&whole.all), buf_slice(&pieces.all)));
  if (migration_state_parse((dw_bytes){bytes, size}, &state) == DW_OK)
    CHECK(memcmp(migration_state_format(&state).text, bytes, size) == 0);
  buf_free(&whole.all);
  buf_free(&pieces.all);
  free(bytes);
  return 0;
}
