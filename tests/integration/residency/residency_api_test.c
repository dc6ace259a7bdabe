/* Tests the C API of residency in one embedded node. */
#include <stdio.h>

#include "dabbawal_members.h"
#include "dabbawal_residency.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "tests/support/ports.h"

static void must(int rc) {
  ck_assert_msg(rc == DW_OK, "%s", dw_last_error());
}

static void teardown(void) {
  (void)dw_close(e);
  e = NULL;
  engine_fixture_end();
}

static int count_permitted(void *count, const dw_copy *copy) {
  const unsigned source = copy->kind == DW_COPY_NODE ? DW_REGION_FROM_MEMBERSHIP : DW_REGION_FROM_DECLARATION;
  *(int *)count += copy->permitted && copy->sources == source;
  return DW_OK;
}

static void expect_entries(const char *url) {
  dw_residency entries[2];
  size_t count = 0;
  must(dw_residency_list(e, NULL, 0, &count));
  ck_assert_uint_eq(count, 2);
  must(dw_residency_list(e, entries, 2, &count));
  ck_assert(entries[0].kind == DW_RESIDENCY_RULE && entries[0].name_len == 0);
  ck_assert_str_eq(entries[0].regions, "eu,ch");
  ck_assert_str_eq(entries[1].name, url);
}

START_TEST(a_backup_needs_a_declared_archive_and_the_rules_stay_in_the_store) {
  char address[32], url[400];
  int permitted = 0;
  snprintf(address, sizeof address, "127.0.0.1:%d", test_pick_port());
  snprintf(url, sizeof url, "file://%s/archive", root);
  options.listen = address;
  options.region = "eu";
  must(dw_open(dir, &options, &e));
  ck_assert_int_eq(dw_residency_set(e, NULL, DW_RESIDENCY_RULE, NULL, 0, "eu,ch"), DW_RESIDENCY);
  ck_assert_int_eq(dw_residency_set(e, NULL, DW_RESIDENCY_RULE, NULL, 1, "eu"), DW_INVALID);
  ck_assert_int_eq(dw_residency_set(e, NULL, (dw_residency_kind)7, "a", 1, "eu"), DW_INVALID);
  must(dw_member_set(e, address, "confirmed-region", "eu", &(dw_member_options){.timeout_ms = 60000}));
  must(dw_residency_set(e, NULL, DW_RESIDENCY_RULE, NULL, 0, "eu,ch"));
  ck_assert_int_eq(dw_backup(e, url, NULL, NULL), DW_RESIDENCY);
  must(dw_residency_set(e, NULL, DW_RESIDENCY_ARCHIVE, url, strlen(url), "ch"));
  must(dw_backup(e, url, NULL, NULL));
  must(dw_residency_copies(e, count_permitted, &permitted));
  ck_assert_int_eq(permitted, 2);
  expect_entries(url);
  must(dw_close(e));
  must(dw_open_read_only(dir, NULL, &e));
  expect_entries(url);
  must(dw_residency_copies(e, count_permitted, &permitted));
  ck_assert_int_eq(dw_residency_remove(e, NULL, DW_RESIDENCY_RULE, "", 0), DW_READ_ONLY);
}
END_TEST

int main(void) {
  Suite *s = suite_create("residency_api");
  TCase *c = tcase_create("core");
  tcase_add_checked_fixture(c, engine_fixture_start, teardown);
  tcase_set_timeout(c, 120);
  tcase_add_test(c, a_backup_needs_a_declared_archive_and_the_rules_stay_in_the_store);
  suite_add_tcase(s, c);
  return check_main(s);
}
