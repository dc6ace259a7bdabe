/* Tests the encoding of the membership record against the byte layout in engine/membership/README.md. */
#include <string.h>

#include "engine/membership/member_record.h"
#include "tests/support/check_main.h"

/* Data directories contain this layout, so these bytes must never change. */
static const char golden[] = "\x01\x00\x03\x02\x02\x01\x03\x00"     /* layout, forced, two quorums, entries */
                             "\x08\x07\x06\x05\x04\x03\x02\x01"     /* version */
                             "\xc1\0\0\0\0\0\0\0\0\0\0\0\0\0\0\xff" /* cluster id */
                             "\x02\x01\x01\x00\xb8\x0b\0\0"         /* ack-regions twice, continue, region-timeout */
                             "\x05\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0" /* since, twice */
                             "\x01\0\0\0\0\0\0\x80"                 /* a voter */
                             "\xa1\0\0\0\0\0\0\0\0\0\0\0\0\0\0\xff"
                             "\x40\x42\x0f\x00\x02\x07\x88\x13\0\0"
                             "\x03one\x06h:7400\x06h:6400\x02us\x02in"
                             "\0\0\0\0\0\0\0\0" /* a learner that has not answered */
                             "\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"
                             "\0\0\0\0\x01\x01\0\0\0\0"
                             "\x00\x03l:1\x00\x00\x00"
                             "\x03\0\0\0\0\0\0\0" /* a voter that this version removes */
                             "\xa3\0\0\0\0\0\0\0\0\0\0\0\0\0\0\xff"
                             "\x64\0\0\0\x03\x03\0\0\0\0"
                             "\x00\x03r:1\x00\x00\x00";

enum { GOLDEN_BYTES = sizeof golden - 1, VOTER = 56, LEARNER = VOTER + 58, REMOVED = LEARNER + 42 };

static const struct member_record example = {
    .cluster_id = {{0xc1, [15] = 0xff}},
    .version = 0x0102030405060708,
    .mode = DW_SYNC,
    .acks = 2,
    .old_mode = DW_SEMI_SYNC,
    .old_acks = 1,
    .regions = {.acks = 2, .since = 5},
    .old_regions = {.acks = 1, .since = 4},
    .continues = true,
    .region_timeout_ms = 3000,
    .count = 3,
    .entry = {{0x8000000000000001,
               {{0xa1, [15] = 0xff}},
               DW_MEMBER_VOTER,
               true,
               true,
               true,
               false,
               1000000,
               5000,
               "one",
               "h:7400",
               "h:6400",
               "us",
               "in"},
              {.state = DW_MEMBER_LEARNER, .was_member = true, .address = "l:1"},
              {3, {{0xa3, [15] = 0xff}}, DW_MEMBER_REMOVED, true, true, false, false, 100, 0, "", "r:1", "", "", ""}}};

static struct member_record r, decoded;

static int round_trip(void) {
  struct buf first = {0}, second = {0};
  ck_assert_int_eq(member_record_encode(&r, &first), DW_OK);
  const int rc = member_record_decode(first.data, first.len, &decoded);
  if (rc == DW_OK) {
    ck_assert_int_eq(member_record_encode(&decoded, &second), DW_OK);
    ck_assert_uint_eq(second.len, first.len);
    ck_assert_mem_eq(second.data, first.data, first.len);
  }
  buf_free(&first);
  buf_free(&second);
  return rc;
}

START_TEST(the_example_has_the_golden_encoding) {
  struct buf out = {0};
  ck_assert_int_eq(member_record_encode(&example, &out), DW_OK);
  ck_assert_uint_eq(out.len, GOLDEN_BYTES);
  ck_assert_mem_eq(out.data, golden, GOLDEN_BYTES);
  buf_free(&out);
  r = example;
  r.forced = true;
  ck_assert_int_eq(round_trip(), DW_OK);
  ck_assert(decoded.forced);
}
END_TEST

START_TEST(a_record_of_the_wrong_length_is_corrupt) {
  for (size_t n = 0; n <= GOLDEN_BYTES + 1; n++)
    ck_assert_int_eq(member_record_decode(golden, n, &decoded), n == GOLDEN_BYTES ? DW_OK : DW_CORRUPT);
}
END_TEST

START_TEST(each_invalid_field_is_refused) {
  static const struct {
    size_t offset;
    uint8_t value;
  } changes[] = {{0, 0},
                 {1, 2},
                 {2, DW_MODE_DEFAULT},
                 {2, DW_SYNC + 1},
                 {3, 0},
                 {3, DW_MAX_ACKS + 1},
                 {4, DW_MODE_DEFAULT},
                 {5, 0},
                 {6, MEMBER_ENTRIES_MAX + 1},
                 {7, 1},
                 {32, DW_MAX_REGIONS},
                 {33, 0}, /* `since` without ack-regions */
                 {34, 0}, /* `since` without continue */
                 {35, 1},
                 {47, 2}, /* `since` is after the version */
                 {VOTER + 28, 0},
                 {VOTER + 28, DW_MEMBER_REMOVED + 1},
                 {VOTER + 28, DW_MEMBER_LEARNER}, /* no voter is left */
                 {VOTER + 29, 16},
                 {VOTER + 29, 2}, /* it was a voter, but not a member */
                 {VOTER + 34, DW_NAME_BYTES},
                 {VOTER + 35, '\n'},
                 {VOTER + 35, 0},
                 {LEARNER + 28, DW_MEMBER_VOTER}, /* without a node id */
                 {REMOVED, 0}};
  char bytes[GOLDEN_BYTES];
  for (size_t i = 0; i < sizeof changes / sizeof *changes; i++) {
    memcpy(bytes, golden, sizeof bytes);
    bytes[changes[i].offset] = (char)changes[i].value;
    ck_assert_msg(member_record_decode(bytes, sizeof bytes, &decoded) == DW_CORRUPT, "change %zu is accepted", i);
  }
  ck_assert_int_eq(member_record_decode("\x02", 1, &decoded), DW_UNSUPPORTED);
  r = example;
  r.version = 0;
  ck_assert_int_eq(round_trip(), DW_CORRUPT);
  r = example;
  r.entry[r.count++] = r.entry[2]; /* two removals in one version */
  ck_assert_int_eq(round_trip(), DW_CORRUPT);
}
END_TEST

START_TEST(the_largest_record_has_64_members) {
  r = example;
  for (r.count = 0; r.count < MEMBER_ENTRIES_MAX; r.count++) {
    struct member_entry *m = &r.entry[r.count];
    *m = (struct member_entry){.node_id = r.count + 1, .state = r.count % 2 ? DW_MEMBER_REMOVED : DW_MEMBER_VOTER};
    memset(m->name, 'n', sizeof m->name - 1);
    memset(m->address, 'a', sizeof m->address - 1);
    memset(m->client, 'c', sizeof m->client - 1);
    memset(m->region, 'r', sizeof m->region - 1);
    memset(m->old_region, 'o', sizeof m->old_region - 1);
  }
  ck_assert_int_eq(round_trip(), DW_OK);
  ck_assert_uint_eq(member_record_count(&decoded, DW_MEMBER_VOTER), DW_MAX_MEMBERS);
  r.entry[1].state = DW_MEMBER_LEARNER;
  ck_assert_int_eq(round_trip(), DW_CORRUPT);
}
END_TEST

START_TEST(a_member_is_found_by_its_id_together_with_its_incarnation) {
  const struct member_entry *voter = &example.entry[0], *learner = &example.entry[1], *removed = &example.entry[2];
  ck_assert_ptr_eq(member_record_find(&example, voter->node_id, &voter->incarnation), voter);
  ck_assert_ptr_eq(member_record_find(&example, 3, &removed->incarnation), removed);
  ck_assert_ptr_null(member_record_find(&example, 3, &voter->incarnation));
  ck_assert_ptr_null(member_record_find(&example, 0, &learner->incarnation));
  ck_assert_ptr_eq(member_record_by_id(&example, voter->node_id), voter);
  ck_assert_ptr_null(member_record_by_id(&example, 3));
}
END_TEST

int main(void) {
  Suite *s = suite_create("member_record");
  TCase *t = tcase_create("record");
  tcase_add_test(t, the_example_has_the_golden_encoding);
  tcase_add_test(t, a_record_of_the_wrong_length_is_corrupt);
  tcase_add_test(t, each_invalid_field_is_refused);
  tcase_add_test(t, the_largest_record_has_64_members);
  tcase_add_test(t, a_member_is_found_by_its_id_together_with_its_incarnation);
  suite_add_tcase(s, t);
  return check_main(s);
}
