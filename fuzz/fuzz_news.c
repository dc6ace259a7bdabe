/* Fuzzes the Pub/Sub stream that a follower receives. The input is a piece size, the applied LSN, then the stream. Only
 * valid items that are due are delivered, and encoding them again gives the start of the stream. */
#include "fuzz/support/fuzz.h"
#include "replication/protocol/pubsub_item.h"

static void write_again(const struct buf *items, dw_lsn applied, struct buf *again) {
  struct pubsub_item m;
  for (size_t at = 0; at < items->len;) {
    CHECK(pubsub_item_next(items, &at, &m) == DW_OK && pubsub_item_check(&m) == DW_OK && m.lsn <= applied);
    CHECK(pubsub_item_put(again, &m) == DW_OK);
  }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  struct feed f = {data, size};
  struct pubsub_in in = {0};
  struct buf again = {0}, items;
  const size_t most = 1u + feed_u8(&f);
  dw_lsn applied = feed_u8(&f);
  const uint8_t *stream = f.p;
  for (int rc = DW_OK; rc == DW_OK && feed_left(&f); applied++) {
    size_t n;
    const uint8_t *piece = feed_bytes(&f, most, &n);
    rc = pubsub_in_piece(&in, piece, n);
    CHECK(rc == DW_OK || rc == DW_CORRUPT);
    if (pubsub_in_confirm(&in)) CHECK(in.taken == (size_t)(f.p - stream));
    if (pubsub_in_due(&in, applied, &items)) write_again(&items, applied, &again);
  }
  CHECK(!again.len || memcmp(again.data, stream, again.len) == 0);
  buf_free(&again);
  pubsub_in_free(&in);
  return 0;
}
