/* Tests which parts of another shard's erasures count as missed. */
#include "engine/erasure/interface/parts.h"
#include "tests/support/check_main.h"

#define HOUR_MS 3600000u

static struct buf theirs, own;

/* The tag 0 makes an untagged part. */
static struct part_record *add(struct buf *list, uint8_t tag, dw_lsn lsn, uint64_t ms) {
  struct part_record p = {.lsn = lsn, .requested_ms = ms};
  if (tag) part_set_tag(&p.id, (const uint8_t[PART_TAG_BYTES]){tag});
  ck_assert_int_eq(buf_append(list, &p, sizeof p), DW_OK);
  return parts_at(list, parts_count(list) - 1);
}

/* Returns a bit for the LSN of each missed part, and empties the lists. */
static unsigned missed(void) {
  unsigned bits = 0;
  parts_match(&theirs, &own);
  for (size_t i = 0; i < parts_count(&theirs); i++)
    if (!parts_at(&theirs, i)->is_covered) bits |= 1u << parts_at(&theirs, i)->lsn;
  buf_free(&theirs);
  buf_free(&own);
  return bits;
}

START_TEST(tags_match_whatever_the_clocks_say) {
  add(&theirs, 1, 1, HOUR_MS);
  add(&theirs, 1, 2, HOUR_MS);
  add(&theirs, 2, 3, HOUR_MS);
  add(&own, 1, 1, 5);
  add(&own, 3, 2, HOUR_MS);
  add(&own, 0, 3, HOUR_MS);
  ck_assert_uint_eq(missed(), 1u << 3);
}
END_TEST

START_TEST(an_untagged_part_matches_one_other_within_a_minute) {
  add(&theirs, 0, 1, HOUR_MS);
  add(&theirs, 0, 2, HOUR_MS + 1);
  add(&theirs, 0, 3, HOUR_MS + 3 * SAME_EVENT_MS);
  add(&own, 0, 1, HOUR_MS + SAME_EVENT_MS);
  add(&own, 0, 2, HOUR_MS + 4 * SAME_EVENT_MS + 1);
  ck_assert_uint_eq(missed(), 1u << 2 | 1u << 3);
}
END_TEST

START_TEST(a_match_covers_no_earlier_part) {
  add(&theirs, 1, 1, 5);
  add(&theirs, 2, 2, HOUR_MS);
  add(&own, 2, 1, HOUR_MS);
  ck_assert_uint_eq(missed(), 1u << 1);
}
END_TEST

START_TEST(only_the_last_erasure_of_a_name_counts) {
  add(&theirs, 1, 1, 9)->name = 7; /* a restore has then set the time back */
  add(&theirs, 2, 2, 5)->name = 7;
  add(&theirs, 3, 3, 9)->name = 8;
  add(&theirs, 4, 4, 5)->name = 8;
  add(&theirs, 4, 5, 5)->name = 8; /* a second round */
  add(&own, 2, 1, 5);
  add(&own, 3, 2, 5);
  ck_assert_uint_eq(missed(), 1u << 5);
}
END_TEST

START_TEST(a_copy_or_a_second_round_does_not_stand_for_another_erasure) {
  add(&theirs, 0, 1, 10);
  add(&theirs, 0, 2, 20);
  add(&own, 0, 1, 11)->name = 7;
  add(&own, 0, 2, 12)->name = 7;
  add(&own, 0, 0, 10)->maker = 1;
  add(&own, 0, 0, 13)->maker = 2;
  ck_assert_uint_eq(missed(), 1u << 2);
}
END_TEST

int main(void) {
  Suite *s = suite_create("erasure_parts");
  TCase *t = tcase_create("all");
  tcase_add_test(t, tags_match_whatever_the_clocks_say);
  tcase_add_test(t, an_untagged_part_matches_one_other_within_a_minute);
  tcase_add_test(t, a_match_covers_no_earlier_part);
  tcase_add_test(t, only_the_last_erasure_of_a_name_counts);
  tcase_add_test(t, a_copy_or_a_second_round_does_not_stand_for_another_erasure);
  suite_add_tcase(s, t);
  return check_main(s);
}
