/* Replies, as the command line, the router, links and two-phase commit read them from any server. Whole or in pieces:
 * the same replies and the same end; never more text is kept than was asked for.
 * Input: 1 byte: size of pieces; what the server sends. */
#include "fuzz/support/fuzz.h"
#include "replication/cli/shards/differences.h"
#include "replication/client/node_info.h"
#include "replication/client/reply_scan.h"
#include "replication/router/pubsub/pubsub_frame.h"
#include "replication/router/read_policy.h"
#include "replication/router/repeats/epoch_starts.h"
#include "replication/router/scan_positions.h"
#include "replication/server/resp/feed/change_wire.h"
#include "replication/server/resp/protocol/codec.h"
#include "replication/shards/poll_reply.h"
#include "replication/two_phase/remote_list.h"
#include "replication/util/error_reply.h"
#include "replication/server/resp/protocol/reply.h"

#define TEXT_MAX 64u

static int read_all(const uint8_t *p, size_t n, size_t piece, struct buf *heard) {
  struct resp_reader r = {.text_max = TEXT_MAX};
  int rc = DW_OK;
  for (size_t at = 0; rc == DW_OK && at < n;) {
    size_t end = at + piece < n ? at + piece : n;
    while (rc == DW_OK && at < end) {
      size_t used = 0;
      bool complete = false;
      rc = resp_reader_feed(&r, p + at, end - at, &used, &complete);
      if (rc) break;
      CHECK(used > 0 && used <= end - at);
      at += used;
      CHECK(r.text.len <= TEXT_MAX && r.text.cap <= 4096);
      if (!complete) continue;
      CHECK(buf_append(heard, &r.kind, 1) == DW_OK);
      if (r.text.len) CHECK(buf_append(heard, r.text.data, r.text.len) == DW_OK);
      CHECK(buf_append(heard, "\n", 1) == DW_OK);
    }
  }
  resp_reader_free(&r);
  return rc;
}

/* A reply that was stored under a token: converting it twice changes nothing more, and a failure changes nothing. */
static void convert(const uint8_t *p, size_t n, enum resp_proto to) {
  struct buf once = {0}, twice = {0};
  CHECK(buf_append(&once, p, n) == DW_OK);
  const int rc = resp_convert(&once, to);
  CHECK(rc == DW_OK || (rc == DW_CORRUPT && once.len == n && memcmp(once.data, p, n) == 0));
  CHECK(buf_append(&twice, once.data, once.len) == DW_OK);
  const int again = resp_convert(&twice, to);
  CHECK(again || (twice.len == once.len && memcmp(twice.data, once.data, once.len) == 0));
  buf_free(&once);
  buf_free(&twice);
}

/* A reply to DW.FEED READ: each change that can be decoded can be encoded again, within its bound. */
static void decode_changes(const uint8_t *p, size_t n) {
  struct resp_reader r = {.text_max = n};
  struct decoded_change d = {0};
  struct buf again = {0};
  size_t used, at = 0;
  bool complete = false;
  if (resp_reader_feed(&r, p, n, &used, &complete) != DW_OK) complete = false;
  while (complete && change_decode(&r, &at, &d) == DW_OK) {
    again.len = 0;
    CHECK(at <= resp_reader_elements(&r) && change_encode(&again, RESP2, &d.change) == DW_OK);
    CHECK(again.len <= change_wire_bound(&d.change));
  }
  buf_free(&again);
  buf_free(&d.fields);
  resp_reader_free(&r);
}

/* A shard's users, policies, libraries or status: each setting has a hash, and a name that is safe to print. */
static void read_settings(const uint8_t *p, size_t n) {
  struct resp_reader r = {.text_max = n};
  cJSON *settings = cJSON_CreateObject();
  const cJSON *one;
  size_t used;
  bool complete = false;
  if (resp_reader_feed(&r, p, n, &used, &complete) == DW_OK && complete)
    CHECK(differences_parse_as_each_kind(&r, settings));
  cJSON_ArrayForEach(one, settings) CHECK(strlen(one->valuestring) == 32 && !strpbrk(one->string, "\033\r\n"));
  cJSON_Delete(settings);
  resp_reader_free(&r);
}

/* A reply has the same end whether it arrives whole or in pieces. */
static void scan(enum reply_dialect dialect, const uint8_t *p, size_t n, size_t piece) {
  const struct reply_limits limits = {.dialect = dialect, .line_bytes = 256, .length = 1u << 20, .reply_bytes = 4096};
  uint8_t *copy = exact_copy(p, n);
  struct reply_scan pieces = {0};
  struct scanned_reply whole = {0}, last = {0};
  int rc = DW_WOULD_BLOCK;
  for (size_t end = 0; rc == DW_WOULD_BLOCK && end < n;) {
    end = end + piece < n ? end + piece : n;
    rc = reply_scan(&pieces, &limits, copy, end, &last);
  }
  CHECK(reply_scan(&(struct reply_scan){0}, &limits, copy, n, &whole) == rc);
  CHECK(whole.kind == last.kind && whole.size == last.size && whole.text.size == last.text.size && whole.size <= n);
  if (rc == DW_OK) {
    const struct topic_name name = pubsub_frame_parse(copy, whole.size).name;
    CHECK(!name.bytes || name.bytes + name.n <= copy + whole.size);
    CHECK((const uint8_t *)whole.text.data + whole.text.size <= copy + whole.size);
    CHECK(reply_scan(&(struct reply_scan){0}, &limits, copy, whole.size - 1, &last) == DW_WOULD_BLOCK);
  }
  free(copy);
}

static void read_contents(const uint8_t *p, size_t n) {
  char list[DW_LINK_REMOTES_BYTES], cluster[DW_CLUSTER_ID_BYTES] = "";
  remote_list_from_info((dw_bytes){p, n}, list);
  CHECK(address_check_peers(list) == DW_OK);
  CHECK(node_info_standing((dw_bytes){p, n}, cluster, 1) == NODE_IS_PRIMARY || !cluster[0]);
  struct poll_reply poll, again;
  struct buf text = {0};
  if (poll_reply_parse((dw_bytes){p, n}, &poll) && poll_reply_format(&poll, &text) == DW_OK)
    CHECK(poll_reply_parse((dw_bytes){text.data, text.len}, &again) && again.epoch == poll.epoch &&
          strcmp(again.address, poll.address) == 0 && !strchr(poll.primary, ' '));
  buf_free(&text);
  struct read_policies policies = {0};
  read_policies_load(&policies, p, n);
  read_policies_free(&policies);
  struct epoch_starts starts;
  epoch_starts_load(&starts, (dw_bytes){p, n});
  CHECK(starts.count <= EPOCH_STARTS_MAX);
}

/* A reply to SCAN: the position that is noted is part of the reply. */
static void read_scan_page(const uint8_t *p, size_t n) {
  struct scan_positions s = {0};
  scan_positions_note(&s, 0, 1, p, n);
  for (size_t i = 0; s.all && i < SCAN_POSITIONS; i++)
    CHECK(!s.all[i].n || (s.all[i].n <= SCAN_POSITION_BYTES && memmem(p, n, s.all[i].key, s.all[i].n)));
  scan_positions_free(&s);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  if (size < 1) return 0;
  size_t piece = 1 + data[0] % 16;
  uint8_t *p = exact_copy(data + 1, --size);
  struct buf whole = {0}, pieces = {0};
  if (size) convert(p, size, piece % 2 ? RESP2 : RESP3);
  decode_changes(p, size);
  read_settings(p, size);
  const struct error_reply error = error_reply_parse(p, size);
  CHECK(error.in_doubt ? memmem(p, size, "INDOUBT", 7) != NULL : error.lsn == 0);
  CHECK(error.rc != DW_OK);
  for (enum reply_dialect d = REPLY_STRINGS; size && d <= REPLY_ROUTED; d++) scan(d, p, size, piece);
  if (size) read_contents(p, size);
  read_scan_page(p, size);
  int rc = read_all(p, size, size ? size : 1, &whole);
  CHECK(rc == DW_OK || rc == DW_CORRUPT);
  CHECK(read_all(p, size, piece, &pieces) == rc);
  CHECK(whole.len == pieces.len && (whole.len == 0 || memcmp(whole.data, pieces.data, whole.len) == 0));
  buf_free(&whole);
  buf_free(&pieces);
  free(p);
  return 0;
}
