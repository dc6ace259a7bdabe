/* Tests the record of the residency rules, and the decisions that it gives. */
#include <stdio.h>

#include "engine/residency/residency_rules.h"
#include "tests/support/check_main.h"

static dw_bytes bytes_of(const struct buf *b) {
  return (dw_bytes){b->data, b->len};
}

/* NULL regions remove the entry. */
static int change(struct buf *record, dw_residency_kind kind, const char *name, const char *regions) {
  const struct residency_entry entry = {kind, residency_text(name), residency_text(regions ? regions : "")};
  struct buf next = {0};
  const int rc = residency_record_change(bytes_of(record), &entry, !regions, &next);
  buf_free(rc ? &next : record);
  if (rc == DW_OK) *record = next;
  ck_assert_int_eq(residency_record_check(bytes_of(record)), DW_OK);
  return rc;
}

static void set(struct buf *record, const char *prefix, const char *regions) {
  ck_assert_int_eq(change(record, DW_RESIDENCY_RULE, prefix, regions), DW_OK);
}

static bool permits(const struct buf *record, const char *regions, const char *keys, bool one_key) {
  const struct recipient to = {"it", residency_text(regions), residency_text(keys), one_key};
  return residency_decide(bytes_of(record), &to) == DW_OK;
}

static bool may_forward(const struct buf *ours, const struct buf *theirs, const char *prefix) {
  return residency_decide_forwarding(bytes_of(ours), bytes_of(theirs), "it", residency_text(prefix)) == DW_OK;
}

START_TEST(every_rule_that_overlaps_the_keys_must_permit_every_region) {
  static const struct {
    const char *regions, *keys;
    bool one_key, permitted;
  } cases[] = {{"de", "", false, true},         {"fr", "", false, false},       {"", "", false, false},
               {"", "us:", false, true},        {"fr", "eu:fr", false, true},   {"fr", "eu:", false, false},
               {"fr", "eu:", true, true},       {"fr", "eu:de:1", true, false}, {"us", "eu:de:1", true, false},
               {"us", "e", false, false},       {"us", "e", true, true},        {"de,fr", "eu:x", false, true},
               {"de,us", "eu:x", false, false}, {"d", "eu:x", false, false},    {"dee", "eu:x", false, false}};
  struct buf record = {0};
  ck_assert(permits(&record, "", "", false));
  set(&record, "eu:de:", "us,de"); /* it cannot widen the shorter rule */
  set(&record, "eu:", "fr,de");
  ck_assert_int_eq(change(&record, DW_RESIDENCY_ARCHIVE, "us:", "nowhere"), DW_OK);
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
    ck_assert_msg(permits(&record, cases[i].regions, cases[i].keys, cases[i].one_key) == cases[i].permitted, "case %zu",
                  i);
  ck_assert_uint_eq(residency_archive_regions(bytes_of(&record), residency_text("us://")).size, strlen("nowhere"));
  ck_assert_uint_eq(residency_archive_regions(bytes_of(&record), residency_text("eu:")).size, 0);
  buf_free(&record);
}
END_TEST

START_TEST(a_linked_cluster_needs_a_rule_that_is_as_strict) {
  struct buf ours = {0}, theirs = {0};
  set(&ours, "eu:", "de,fr");
  ck_assert(may_forward(&ours, &theirs, "us:") && !may_forward(&ours, &theirs, ""));
  set(&theirs, "eu:a", "de");
  ck_assert(may_forward(&ours, &theirs, "eu:ab") && !may_forward(&ours, &theirs, "eu:"));
  set(&theirs, "", "de,us");
  ck_assert(!may_forward(&ours, &theirs, "e"));
  set(&theirs, "", "fr");
  ck_assert(may_forward(&ours, &theirs, "e"));
  buf_free(&ours);
  buf_free(&theirs);
}
END_TEST

START_TEST(the_record_has_limits_and_refuses_damage) {
  static const char *const bad[] = {"", ",", "a,", ",a", "a,,b", "a b", "a\"", "0123456789012345678901234567890123"};
  struct buf record = {0};
  char name[16];
  for (size_t i = 0; i < sizeof bad / sizeof *bad; i++)
    ck_assert_int_eq(residency_regions_check(residency_text(bad[i])), DW_INVALID);
  ck_assert_int_eq(change(&record, DW_RESIDENCY_RULE, "7", NULL), DW_NOT_FOUND);
  for (int i = 0; i < DW_MAX_RESIDENCY_ENTRIES; i++) {
    snprintf(name, sizeof name, "%d", i);
    set(&record, name, "eu");
  }
  ck_assert_int_eq(change(&record, DW_RESIDENCY_RULE, "more", "eu"), DW_INVALID);
  set(&record, "7", "us");
  ck_assert(permits(&record, "us", "7", true));
  set(&record, "7", NULL);
  set(&record, "more", "eu");
  ck_assert_int_eq(residency_record_check((dw_bytes){record.data, record.len - 1}), DW_CORRUPT);
  record.data[4] = 'z'; /* out of order */
  ck_assert_int_eq(residency_record_check(bytes_of(&record)), DW_CORRUPT);
  buf_free(&record);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_residency_rules");
  TCase *c = tcase_create("core");
  tcase_set_timeout(c, 60);
  tcase_add_test(c, every_rule_that_overlaps_the_keys_must_permit_every_region);
  tcase_add_test(c, a_linked_cluster_needs_a_rule_that_is_as_strict);
  tcase_add_test(c, the_record_has_limits_and_refuses_damage);
  suite_add_tcase(s, c);
  return check_main(s);
}
