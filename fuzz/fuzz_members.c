/* Fuzzes the membership record and the changes to it. The input is the record's length in two bytes, the record, and
 * then changes. An accepted record encodes back to the same bytes, and every change leads to a valid record. */
#include "fuzz/support/fuzz.h"
#include "replication/membership/member_change.h"
#include "replication/membership/voters.h"

#define MAX_CHANGES 16

enum { GIVE_VOTE = CLUSTER_SET + 1, IDENTIFY, DESCRIBE, STEP_KINDS };

static struct member_record record, other;

/* The input has the text and a zero byte. */
static void feed_text(struct feed *f, char *out, size_t cap) {
  size_t n = 0;
  for (char c; (c = (char)feed_u8(f));)
    if (n + 1 < cap) out[n++] = c;
  out[n] = 0;
}

UNCOUNTED static bool encodes_to(const struct member_record *r, const uint8_t *bytes, size_t n) {
  struct buf encoded = {0};
  CHECK(member_record_encode(r, &encoded) == DW_OK);
  const bool same = encoded.len == n && memcmp(encoded.data, bytes, n) == 0;
  buf_free(&encoded);
  return same;
}

static void operator_change(struct feed *f, enum member_change_kind kind) {
  struct member_change c = {.kind = kind, .force = record.forced};
  struct buf before = {0};
  bool changed = false;
  feed_text(f, c.member, sizeof c.member);
  feed_text(f, c.name, sizeof c.name);
  feed_text(f, c.value, sizeof c.value);
  CHECK(member_record_encode(&record, &before) == DW_OK);
  other = record;
  const int rc = member_change_apply(&record, &c, &changed);
  CHECK(rc == DW_OK || rc == DW_INVALID || rc == DW_NOT_FOUND);
  if (rc) record = other;
  CHECK(!changed || rc || !encodes_to(&record, before.data, before.len));
  CHECK(changed || encodes_to(&record, before.data, before.len));
  buf_free(&before);
}

static void automatic_change(struct feed *f, unsigned kind) {
  static struct msg_members known = {.count = 1};
  struct msg_member *reported = known.member;
  char address[DW_ADDRESS_BYTES];
  memcpy(address, record.entry[feed_u8(f) % record.count].address, sizeof address);
  reported->node_id = feed_u8(f);
  const struct hash128 incarnation = {{feed_u8(f)}};
  if (kind == GIVE_VOTE) (void)member_change_give_vote(&record, address, reported->node_id, &incarnation);
  if (kind == IDENTIFY) member_change_identify(&record, address, reported->node_id, &incarnation);
  if (kind != DESCRIBE) return;
  feed_text(f, reported->name, sizeof reported->name);
  feed_text(f, reported->client, sizeof reported->client);
  feed_text(f, reported->region, sizeof reported->region);
  member_change_describe(&record, &known);
}

static void check_record(void) {
  static struct voters voters;
  struct buf encoded = {0};
  CHECK(member_record_encode(&record, &encoded) == DW_OK);
  CHECK(member_record_decode(encoded.data, encoded.len, &other) == DW_OK);
  buf_free(&encoded);
  voters_of(&other, 1, other.entry[0].node_id, &other.entry[0].incarnation, &voters);
  for (unsigned s = 0; s < voters.sets; s++)
    CHECK(voters_promises(&voters.set[s]) + voters_blocking(&voters.set[s]) > voters.set[s].voters);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  struct feed f = {data, size};
  size_t n = 0;
  const size_t length = feed_u16(&f);
  const uint8_t *bytes = feed_bytes(&f, length, &n);
  uint8_t *copy = exact_copy(bytes, n);
  const int rc = member_record_decode(copy, n, &record);
  free(copy);
  if (rc) return 0;
  CHECK(encodes_to(&record, bytes, n));
  for (int i = 0; i < MAX_CHANGES && feed_left(&f) && record.version < UINT64_MAX; i++) {
    const unsigned step = feed_u8(&f), kind = (step & 0x7f) % STEP_KINDS;
    member_change_begin(&record, (dw_mode)record.mode, step & 0x80);
    if (kind <= CLUSTER_SET)
      operator_change(&f, (enum member_change_kind)kind);
    else
      automatic_change(&f, kind);
    check_record();
  }
  return 0;
}
