/* Fuzzes what the two sides of a link read from each other: the RESP framing, the messages and the prefixes. An
 * accepted message encodes to the bytes that it was read from. The replies of a two-phase commit use the same
 * connection code, so their parser is fuzzed here too. */
#include "fuzz/support/fuzz.h"
#include "replication/links/link_message.h"
#include "replication/links/link_prefixes.h"
#include "replication/links/link_resp.h"
#include "replication/two_phase/remote_reply.h"
#include "replication/util/address.h"

static void check_prefixes(dw_bytes encoded) {
  struct link_prefixes p;
  uint8_t again[LINK_PREFIXES_BYTES];
  size_t n;
  if (!link_prefixes_decode(encoded, &p)) return;
  CHECK(link_prefixes_encode(p.at, p.count, again, &n) == DW_OK);
  CHECK(link_bytes_equal(encoded, (dw_bytes){again, n}));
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
  buf_free(&again);
  buf_free(&entries);
}

/* Parsing in two pieces gives the same result as parsing at once. */
static void check_remote_reply(const uint8_t *data, size_t size) {
  struct remote_reply whole = {0}, pieces = {0};
  const int rc = remote_reply_parse(&whole, data, size), first = remote_reply_parse(&pieces, data, size / 2);
  CHECK(rc == (first == DW_WOULD_BLOCK ? remote_reply_parse(&pieces, data, size) : first));
  if (rc) return;
  CHECK(whole.size == pieces.size && whole.size <= size && whole.text + whole.bytes <= whole.size);
  if (whole.kind == '-') CHECK(remote_reply_error((dw_bytes){data + whole.text, whole.bytes}) != DW_OK);
}

static void check_remote_nodes(dw_bytes info) {
  char list[DW_LINK_REMOTES_BYTES];
  remote_reply_nodes(info, list);
  CHECK(address_check_peers(list) == DW_OK);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  struct link_reply reply;
  check_message((dw_bytes){data, size});
  check_prefixes((dw_bytes){data, size});
  check_remote_reply(data, size);
  check_remote_nodes((dw_bytes){data, size});
  const int rc = link_resp_parse(data, size, &reply);
  CHECK(rc == DW_OK || rc == DW_WOULD_BLOCK || rc == DW_CORRUPT);
  if (rc) return 0;
  CHECK(reply.size <= size && reply.text.size < reply.size);
  check_message(reply.text);
  CHECK(link_resp_parse(data, reply.size - 1, &reply) == DW_WOULD_BLOCK);
  return 0;
}
