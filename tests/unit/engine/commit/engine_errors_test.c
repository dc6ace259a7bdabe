/* When the disk fails or is full, or memory is short: what is a writer told, what goes on, and what does the status
 * say? */
#include <stdlib.h>
#include <string.h>

#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "tests/support/faults/held_writes.h"

static void setup(void) {
  engine_fixture_start();
  config.env = fault_env_env(faults);
  config.store = store_mem();
  fault_env_only(faults, "/wal-"); /* if a test says nothing else */
}

START_TEST(a_write_that_may_have_reached_the_log_is_answered_with_its_lsn) {
  open_engine();
  dw_lsn lsn = 77;
  ck_assert_int_eq(dw_put(e, NULL, "a", 1, "1", 1, &lsn), DW_OK);
  fault_env_fail(faults, FAULT_PWRITEV, 1, DW_IO, false);
  ck_assert_int_eq(dw_put(e, NULL, "b", 1, "2", 1, &lsn), DW_IO);
  ck_assert_uint_eq(lsn, 2); /* half of it is in the file: the next open decides */
  ck_assert_int_eq(dw_put(e, NULL, "c", 1, "3", 1, &lsn), DW_CLOSED);
  ck_assert_uint_eq(lsn, 0); /* certainly not done */
  dw_value v;
  ck_assert_int_eq(dw_get(e, NULL, "a", 1, &v), DW_OK); /* readable all the same */
  dw_value_release(&v);
}
END_TEST

/* Half of it is in the file all the same. */
START_TEST(a_write_that_memory_ran_out_for_is_not_done_and_the_next_one_is) {
  open_engine();
  dw_lsn lsn = 77;
  ck_assert_int_eq(dw_put(e, NULL, "a", 1, "1", 1, NULL), DW_OK);
  fault_env_fail(faults, FAULT_PWRITEV, 1, DW_NO_MEMORY, false);
  ck_assert_int_eq(dw_put(e, NULL, "b", 1, "2", 1, &lsn), DW_NO_MEMORY);
  ck_assert_uint_eq(lsn, 0);
  ck_assert_int_eq(dw_put(e, NULL, "c", 1, "3", 1, &lsn), DW_OK);
  ck_assert_uint_eq(lsn, 2);
}
END_TEST

START_TEST(a_sync_that_fails_for_space_never_says_not_done_of_what_was_logged) {
  options.sync_interval_ms = 3600000; /* the write must meet the failing sync, not the background job */
  open_engine();
  dw_lsn lsn = 77;
  fault_env_fail(faults, FAULT_FDATASYNC, 1, DW_NO_SPACE, false);
  ck_assert_int_eq(dw_put(e, NULL, "a", 1, "1", 1, &lsn), DW_IO);
  ck_assert_uint_eq(lsn, 1);
  dw_status s;
  dw_status_get(e, &s);
  ck_assert_int_eq(s.failed, 1);
  ck_assert_ptr_nonnull(strstr(s.error, "fdatasync"));
}
END_TEST

START_TEST(memory_that_is_short_while_applying_is_tried_again) {
  options.mode = DW_SYNC;
  options.ack_timeout_ms = 50;
  open_engine();
  acks(e, 0, 0);
  static char val[600000]; /* more than is read ahead */
  for (size_t i = 0; i < sizeof val; i++) val[i] = (char)rand();
  for (int i = 0; i < 2; i++) ck_assert_int_eq(dw_put(e, NULL, "k", 1, val, sizeof val, NULL), DW_TIMEOUT);
  ck_assert_int_eq(engine_close(e), DW_OK);
  open_engine(); /* the pending blocks are read from their file now */
  fault_env_fail(faults, FAULT_PREAD, 1, DW_NO_MEMORY, false);
  acks(e, 2, 2);
  dw_write_options wo = {.timeout_ms = 60000};
  int rc = dw_wait(e, 2, &wo);
  ck_assert_msg(rc == DW_OK, "%s: %s", dw_rc_name(rc), dw_last_error());
}
END_TEST

START_TEST(adopting_a_cluster_is_tried_again_when_its_log_could_not_be_made) {
  options.role = DW_FOLLOWER;
  open_engine();
  struct hash128 cluster = {{1}};
  fault_env_fail(faults, FAULT_ALLOCATE, 1, DW_NO_SPACE, false);
  ck_assert_int_eq(engine_adopt_cluster(e, &cluster), DW_NO_SPACE);
  ck_assert_int_eq(engine_adopt_cluster(e, &cluster), DW_OK);
  ck_assert_ptr_nonnull(engine_wal(e));
}
END_TEST

static struct store_ops held_store;
static int (*store_write)(struct store *, const struct store_body *, size_t, const struct wal_op *, size_t,
                          const struct wal_pos *);
static int held_store_write(struct store *s, const struct store_body *b, size_t n, const struct wal_op *sys, size_t m,
                            const struct wal_pos *pos) {
  pass_when_free();
  return store_write(s, b, n, sys, m, pos);
}
static int held_open(const char *path, const struct store_options *o, struct store **out) {
  int rc = store_mem()->open(path, o, out);
  if (rc == DW_OK) (*out)->ops = &held_store;
  return rc;
}

static void on_commit(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)rc, (void)lsn;
}

START_TEST(a_store_write_that_ends_well_does_not_hide_why_the_log_stopped) {
  held_store = *store_mem();
  store_write = held_store.write;
  held_store.write = held_store_write;
  held_store.open = held_open;
  config.store = &held_store;
  options.sync_interval_ms = 3600000; /* the write must meet the failing sync, not the background job */
  open_engine();
  hold_writes(true);
  ck_assert_int_eq(put_async(&(dw_write_options){.durability = DW_DURABILITY_OS}, "a", on_commit, NULL), DW_OK);
  await_held();
  fault_env_fail(faults, FAULT_FDATASYNC, 1, DW_IO, true);
  ck_assert_int_eq(dw_put(e, NULL, "b", 1, "2", 1, NULL), DW_IO);
  hold_writes(false);
  dw_status s;
  do dw_status_get(e, &s);
  while (s.applied_lsn < 1);
  ck_assert_int_eq(s.failed, 1);
  ck_assert_ptr_nonnull(strstr(s.error, "fdatasync"));
}
END_TEST

/* The disk is well again, and nobody writes; still the store takes nothing until it is reopened. */
START_TEST(a_store_whose_flush_failed_shows_as_failed_although_nobody_writes) {
  struct engine_checkpoint copy;
  dw_status st = {0};
  open_engine();
  ck_assert_int_eq(dw_put(e, NULL, "a", 1, "1", 1, NULL), DW_OK);
  fault_env_only(faults, "store");
  fault_env_fail(faults, FAULT_PWRITEV, 1, DW_NO_SPACE, true);
  ck_assert_int_eq(engine_checkpoint_create(e, "for-a-follower", &copy), DW_NO_SPACE);
  fault_env_fail(faults, FAULT_PWRITEV, 0, DW_OK, false);
  AWAIT("the status says that the store failed", dw_status_get(e, &st) == DW_OK && st.failed);
  ck_assert_ptr_nonnull(strstr(st.error, "reopen"));
  ck_assert_int_eq(dw_put(e, NULL, "b", 1, "2", 1, NULL), DW_NO_SPACE);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "nothing was written"));
  ck_assert_int_eq(engine_close(e), DW_OK);
  open_engine();
  ck_assert_int_eq(dw_put(e, NULL, "b", 1, "2", 1, NULL), DW_OK);
  ck_assert_int_eq(engine_checkpoint_create(e, "for-a-follower", &copy), DW_OK);
  ck_assert_int_eq(dw_status_get(e, &st), DW_OK);
  ck_assert(!st.failed);
}
END_TEST

int main(void) {
  Suite *s = suite_create("errors");
  TCase *t = tcase_create("errors");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, engine_fixture_end);
  tcase_add_test(t, a_write_that_may_have_reached_the_log_is_answered_with_its_lsn);
  tcase_add_test(t, a_write_that_memory_ran_out_for_is_not_done_and_the_next_one_is);
  tcase_add_test(t, a_sync_that_fails_for_space_never_says_not_done_of_what_was_logged);
  tcase_add_test(t, memory_that_is_short_while_applying_is_tried_again);
  tcase_add_test(t, adopting_a_cluster_is_tried_again_when_its_log_could_not_be_made);
  tcase_add_test(t, a_store_write_that_ends_well_does_not_hide_why_the_log_stopped);
  tcase_add_test(t, a_store_whose_flush_failed_shows_as_failed_although_nobody_writes);
  suite_add_tcase(s, t);
  return check_main(s);
}
