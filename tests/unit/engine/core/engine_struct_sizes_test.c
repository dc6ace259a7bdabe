/* Tests programs that were compiled with a different version of dabbawal.h, whose structs are shorter or longer. */
#include <stdlib.h>
#include <string.h>

#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

#define GUARD 0xA5

struct newer_options {
  dw_options known;
  uint64_t added;
};

static void all_are(const void *bytes, size_t n, int what) {
  for (size_t i = 0; i < n; i++) ck_assert_int_eq(((const unsigned char *)bytes)[i], what);
}

START_TEST(nothing_is_written_behind_the_options_of_an_older_program) {
  union {
    dw_options o;
    unsigned char bytes[sizeof(dw_options) + 64];
  } older;
  size_t first = options_first_bytes();
  memset(&older, GUARD, sizeof older);
  (dw_options_init)(&older.o); /* as the linker has it */
  all_are(older.bytes + first, sizeof older - first, GUARD);
  ck_assert_uint_eq(older.o.segment_bytes, 64u << 20);
  ck_assert_int_eq(older.o.priority, 100);
}
END_TEST

START_TEST(what_an_older_program_does_not_know_keeps_its_default) {
  dw_options given, whole;
  memset(&given, GUARD, sizeof given);
  (dw_options_init)(&given);
  given.acks = 3;
  ck_assert_int_eq(options_whole(&whole, &given, options_first_bytes()), DW_OK);
  dw_options all;
  dw_options_init(&all);
  all.acks = 3;
  ck_assert_mem_eq(&whole, &all, sizeof all);
}
END_TEST

START_TEST(a_newer_program_hears_that_its_option_is_unknown_where_it_sets_it) {
  struct newer_options newer;
  dw_options whole;
  memset(&newer, GUARD, sizeof newer);
  dw_options_init_sized(&newer.known, sizeof newer);
  ck_assert_uint_eq(newer.added, 0);
  ck_assert_int_eq(options_whole(&whole, &newer.known, sizeof newer), DW_OK);
  newer.added = 1;
  ck_assert_int_eq(options_whole(&whole, &newer.known, sizeof newer), DW_UNSUPPORTED);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), dw_version()));
  ck_assert_int_eq(options_whole(&whole, &newer.known, 8), DW_INVALID);
}
END_TEST

START_TEST(a_status_is_filled_as_far_as_the_program_has_room) {
  size_t room = sizeof(dw_status) + 64;
  unsigned char *bytes = malloc(room);
  dw_status *s = (dw_status *)(void *)bytes;
  open_engine();
  ck_assert_int_eq(dw_put(e, NULL, "k", 1, "v", 1, NULL), DW_OK);
  memset(bytes, GUARD, room);
  ck_assert_int_eq((dw_status_get)(e, s), DW_OK);
  ck_assert_uint_eq(s->written_lsn, 1);
  all_are(bytes + sizeof(dw_status), 64, GUARD);
  ck_assert_int_eq(dw_status_get_sized(e, s, room), DW_OK);
  all_are(bytes + sizeof(dw_status), 64, 0);
  ck_assert_int_eq(dw_status_get_sized(e, s, 100), DW_INVALID);
  free(bytes);
}
END_TEST

int main(void) {
  Suite *s = suite_create("struct_sizes");
  TCase *t = tcase_create("struct_sizes");
  tcase_add_checked_fixture(t, engine_fixture_start, engine_fixture_end);
  tcase_add_test(t, nothing_is_written_behind_the_options_of_an_older_program);
  tcase_add_test(t, what_an_older_program_does_not_know_keeps_its_default);
  tcase_add_test(t, a_newer_program_hears_that_its_option_is_unknown_where_it_sets_it);
  tcase_add_test(t, a_status_is_filled_as_far_as_the_program_has_room);
  suite_add_tcase(s, t);
  return check_main(s);
}
