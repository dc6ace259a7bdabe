/* Fuzzes what the two sides of a link read from each other: the messages, the prefixes and the history. An accepted
 * message encodes to the bytes that it was read from. */
#include "engine/erasure/links.h"
#include "fuzz/support/fuzz.h"
#include "replication/links/link_compression.h"
#include "replication/links/link_prefixes.h"

static void check_prefixes(dw_bytes encoded) {
  struct link_prefixes p;
  uint8_t again[LINK_PREFIXES_BYTES];
  size_t n;
  if (!link_prefixes_decode(encoded, &p)) return;
  CHECK(link_prefixes_encode(p.at, p.count, again, &n) == DW_OK);
  CHECK(link_bytes_equal(encoded, (dw_bytes){again, n}));
}

static void check_history(dw_bytes history) {
  struct erasure_link *l;
  const int rc = erasure_link_create(NULL, 1, history, &l);
  CHECK(rc == DW_OK || rc == DW_CORRUPT || rc == DW_INVALID);
  erasure_link_destroy(l);
}

/* The input is tried as a frame, and as the content of one. */
static void check_compression(dw_bytes bytes) {
  static struct link_compression compression;
  struct link_message m = {.frame = bytes};
  struct buf room = {0}, message = {0};
  const int rc = link_decompress(&compression, &m, &room);
  CHECK(rc == DW_OK || rc == DW_CORRUPT || rc == DW_UNSUPPORTED);
  CHECK(link_bytes_keep(&message, bytes) == DW_OK);
  link_compress(&compression, &message);
  if (message.len < bytes.size) {
    CHECK(link_message_decode(message.data, message.len, &m) == DW_OK && m.type == LINK_COMPRESSED);
    (void)link_decompress(&compression, &m, &room);
    CHECK(link_bytes_equal(bytes, (dw_bytes){room.data, bytes.size}));
  }
  buf_free(&room);
  buf_free(&message);
}

static void check_message(dw_bytes bytes) {
  struct link_message m;
  struct link_entry entry;
  struct buf again = {0}, entries = {0};
  const int rc = link_message_decode(bytes.data, bytes.size, &m);
  CHECK(rc == DW_OK || rc == DW_CORRUPT || rc == DW_UNSUPPORTED);
  if (rc) return;
  CHECK(link_message_encode(&m, &again) == DW_OK);
  CHECK(again.len <= bytes.size && memcmp(again.data, bytes.data, again.len) == 0);
  for (dw_bytes rest = m.entries; link_entry_next(&rest, &entry);) CHECK(link_entry_append(&entries, &entry) == DW_OK);
  CHECK(link_bytes_equal(m.entries, link_bytes_of(&entries)));
  check_prefixes(m.prefixes);
  check_history(m.history);
  buf_free(&again);
  buf_free(&entries);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  check_message((dw_bytes){data, size});
  check_prefixes((dw_bytes){data, size});
  check_compression((dw_bytes){data, size});
  return 0;
}
