/* Tests the errors that write, role change and status calls return when a required argument is NULL. */
#include <string.h>

#include "dabbawal.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

static void told(int rc, const char *why) {
  ck_assert_int_eq(rc, DW_INVALID);
  ck_assert_msg(strstr(dw_last_error(), why) != NULL, "it says: %s", dw_last_error());
}

static void nobody(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)rc, (void)lsn;
  ck_abort_msg("called back");
}

START_TEST(calls_without_an_engine_say_so) {
  dw_batch *b = dw_batch_create();
  dw_lsn lsn = 7;
  dw_status s;
  char text[80] = "";
  told(dw_put(NULL, NULL, "k", 1, "v", 1, &lsn), "dw_put: the engine is NULL");
  ck_assert_uint_eq(lsn, 0);
  told(dw_delete(NULL, NULL, "k", 1, NULL), "the engine is NULL");
  told(dw_write(NULL, NULL, b, NULL), "the engine is NULL");
  told(dw_write_async(NULL, NULL, b, nobody, NULL), "the engine is NULL");
  told(dw_write_try(NULL, NULL, b, nobody, NULL), "the engine is NULL");
  told(dw_wait(NULL, 1, NULL), "the engine is NULL");
  told(dw_drain(NULL, 0), "the engine is NULL");
  told(dw_sync(NULL, NULL), "the engine is NULL");
  told(dw_promote(NULL, NULL), "the engine is NULL");
  told(dw_follow(NULL, NULL), "the engine is NULL");
  told(dw_rejoin(NULL, NULL), "the engine is NULL");
  told(dw_forget(NULL, 1), "the engine is NULL");
  told(dw_upgrade_finish(NULL, &lsn), "the engine is NULL");
  told(dw_status_get(NULL, &s), "the engine is NULL");
  ck_assert_uint_eq(dw_uncounted_followers(NULL, NULL, 0), 0);
  ck_assert_uint_eq(dw_settings_differ(NULL, NULL, 9), 0);
  ck_assert_uint_ne(dw_problems(NULL, text, sizeof text), 0); /* who watches it must not take it for well */
  ck_assert_str_eq(text, "the engine pointer is NULL");
  ck_assert_int_eq(dw_failover_ready(NULL, NULL, 0), 0);
  dw_stop(NULL);
  dw_options_init(NULL);
  dw_batch_destroy(b);
}
END_TEST

START_TEST(a_write_without_a_batch_a_key_a_value_or_a_callback_says_what_is_missing) {
  dw_batch *b = dw_batch_create();
  open_engine();
  told(dw_write(e, NULL, NULL, NULL), "the batch is NULL");
  told(dw_write_async(e, NULL, NULL, nobody, NULL), "the batch is NULL");
  told(dw_write_try(e, NULL, NULL, nobody, NULL), "the batch is NULL");
  told(dw_write_try(e, NULL, b, NULL, NULL), "the callback is NULL");
  told(dw_put(e, NULL, NULL, 3, "v", 1, NULL), "the key has a length of 3 bytes, but is NULL");
  told(dw_put(e, NULL, "k", 1, NULL, 2, NULL), "the value has a length of 2 bytes, but is NULL");
  told(dw_delete(e, NULL, NULL, 3, NULL), "the key has a length");
  told(dw_status_get(e, NULL), "the status is NULL");
  told(dw_batch_put(NULL, "k", 1, "v", 1), "the batch is NULL");
  told(dw_batch_delete(NULL, "k", 1), "the batch is NULL");
  told(dw_batch_put(b, NULL, 3, "v", 1), "the key has a length");
  dw_batch_clear(NULL);
  ck_assert_uint_eq(dw_batch_count(NULL), 0);
  ck_assert_uint_eq(dw_batch_count(b), 0);
  ck_assert_int_eq(dw_put(e, NULL, "k", 1, NULL, 0, NULL), DW_OK);
  expect("k", "");
  dw_batch_destroy(b);
}
END_TEST

int main(void) {
  Suite *s = suite_create("arguments");
  TCase *t = tcase_create("arguments");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, engine_fixture_start, engine_fixture_end);
  tcase_add_test(t, calls_without_an_engine_say_so);
  tcase_add_test(t, a_write_without_a_batch_a_key_a_value_or_a_callback_says_what_is_missing);
  suite_add_tcase(s, t);
  return check_main(s);
}
