/* Tests WATCH: what EXEC does after a refused WATCH, and which deletions count as a change. */
#include <stdlib.h>
#include <string.h>

#include "replication/server/resp/commands/watch.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/unit/replication/server/resp/resp_ask.h"

#define LONG_KEY 60000

START_TEST(exec_fails_after_a_refused_watch) {
  static const char *const endings[] = {"MULTI\nEXEC", "UNWATCH", "MULTI\nDISCARD", "RESET"};
  const int fit = WATCHED_MAX / (LONG_KEY + WATCH_HEAD_BYTES);
  for (int i = 0; i < 3 * fit; i++) EXPECT(OK, "WATCH %0*d", LONG_KEY, i % fit); /* a key counts once */
  EXPECT("-ERR too many watched keys", "WATCH %0*d", LONG_KEY, fit);
  if (_i == 0) EXPECT("-EXECABORT", "WATCH n\nMULTI\nINCR n\nEXEC");
  ask("%s", endings[_i]);
  EXPECT("*1\r\n:1\r\n", "MULTI\nINCR n\nEXEC");
}
END_TEST

START_TEST(exec_fails_after_a_watch_that_was_too_large_to_read) {
  static char chunk[1 << 20];
  talk_send(fd, "*2\r\n$5\r\nWATCH\r\n$68157440\r\n");
  for (int i = 0; i < 65; i++) talk_send_n(fd, chunk, sizeof chunk);
  talk_send(fd, "\r\n");
  ck_assert_ptr_nonnull(strstr(next_reply(), "-ERR argument too long"));
  EXPECT("-EXECABORT", "MULTI\nINCR n\nEXEC");
}
END_TEST

/* The C API can delete a key that is not there, as the primary does with one that has expired. */
START_TEST(deleting_a_key_that_was_missing_when_it_was_watched_is_not_a_change) {
  dw_engine *e = cluster.node[0].e;
  EXPECT(OK, "SET other 1 EX 1000\nINCR n\nWATCH k");
  ck_assert_int_eq(dw_delete(e, NULL, "k", 1, NULL), DW_OK);
  EXPECT("*1\r\n:2\r\n", "MULTI\nINCR n\nEXEC");
  EXPECT("*-1\r\n", "WATCH k\nSET k 1\nDEL k\nWATCH k\nMULTI\nINCR n\nEXEC");
  EXPECT("*-1\r\n", "SET k 1\nWATCH k\nDEL k\nMULTI\nINCR n\nEXEC");
}
END_TEST

static uint64_t expired_keys(void) {
  const char *field = strstr(ask("INFO stats"), "expired_keys:");
  ck_assert_ptr_nonnull(field);
  return strtoull(field + strlen("expired_keys:"), NULL, 10);
}

START_TEST(watching_an_expired_key_does_not_abort_the_transaction) {
  for (uint64_t round = 0; round < 5; round++) {
    EXPECT(OK, "INCR n\nSET k 1 PX 20");
    AWAIT("the key to expire", talk_int(fd, "EXISTS k\r\n") == 0);
    EXPECT(OK, "WATCH k");
    AWAIT("its delete", expired_keys() > round);
    EXPECT("*1\r\n" OK, "MULTI\nSET other 1\nEXEC");
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_watch");
  TCase *t = tcase_create("watch");
  tcase_add_checked_fixture(t, resp_fixture_start, resp_fixture_end);
  tcase_add_loop_test(t, exec_fails_after_a_refused_watch, 0, 4);
  tcase_add_test(t, exec_fails_after_a_watch_that_was_too_large_to_read);
  tcase_add_test(t, deleting_a_key_that_was_missing_when_it_was_watched_is_not_a_change);
  tcase_add_test(t, watching_an_expired_key_does_not_abort_the_transaction);
  suite_add_tcase(s, t);
  return check_main(s);
}
