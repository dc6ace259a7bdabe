/* A public call does what its options ask or refuses, and each failure has its own message. */
#include <stdio.h>
#include <string.h>

#include "dabbawal_admin.h"
#include "dabbawal_collections.h"
#include "dabbawal_prepared.h"
#include "tests/preload/clock.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "wal/base/status.h"

/* An earlier, unrelated failure must not show through. */
#define FAILS_WITH(call, code, text)                                                                                   \
  do {                                                                                                                 \
    dw_fail(DW_IO, "an earlier failure");                                                                              \
    ck_assert_int_eq(call, code);                                                                                      \
    ck_assert_msg(strstr(dw_last_error(), text), "%s: %s", #call, dw_last_error());                                    \
  } while (0)

static int put_with(dw_write_options how) {
  return dw_put(e, &how, "k", 1, "v", 1, NULL);
}

static int read_with(dw_read_options how) {
  size_t n;
  return dw_get_into(e, &how, "k", 1, NULL, 0, &n);
}

START_TEST(a_write_that_asks_for_acknowledgements_waits_for_them) {
  open_engine();
  ck_assert_int_eq(put_with((dw_write_options){.acks = 2}), DW_NOT_ENOUGH_FOLLOWERS);
  ck_assert_int_eq(put_with((dw_write_options){.ack = DW_ACK_APPLIED}), DW_NOT_ENOUGH_FOLLOWERS);
  ck_assert_int_eq(read_with((dw_read_options){0}), DW_NOT_FOUND);
  ck_assert_int_eq(put_with((dw_write_options){.mode = DW_ASYNC, .acks = 2}), DW_OK);
  ck_assert_int_eq(dw_wait(e, 1, &(dw_write_options){.acks = 1, .timeout_ms = 1}), DW_TIMEOUT);
}
END_TEST

START_TEST(a_semi_sync_engine_keeps_its_mode_for_such_a_write) {
  options.mode = DW_SEMI_SYNC;
  open_engine();
  const int rc = put_with((dw_write_options){.acks = 2, .timeout_ms = 1});
  ck_assert(rc == DW_OK || rc == DW_TIMEOUT); /* sync mode would refuse it */
}
END_TEST

START_TEST(a_wait_for_the_disk_syncs_the_log) {
  options.durability = DW_DURABILITY_OS;
  options.sync_interval_ms = 3600000;
  open_engine();
  put("k", "v");
  ck_assert_int_eq(dw_wait(e, 1, &(dw_write_options){.durability = DW_DURABILITY_DISK}), DW_OK);
  ck_assert_uint_eq(at(e).durable_lsn, 1);
}
END_TEST

START_TEST(a_minimum_lsn_applies_at_every_level) {
  const dw_consistency level = (dw_consistency)_i;
  open_engine();
  put("k", "v");
  ck_assert_int_eq(read_with((dw_read_options){level, .min_lsn = 1}), DW_OK);
  FAILS_WITH(read_with((dw_read_options){level, .min_lsn = 2, .wait_ms = 1}), DW_STALE, "wanted_lsn=2");
  ck_assert_int_eq(read_with((dw_read_options){level, .min_lsn = UINT64_MAX, .wait_ms = 1}), DW_STALE);
}
END_TEST

START_TEST(a_staleness_bound_applies_at_the_weaker_levels) {
  options.role = DW_FOLLOWER;
  open_engine();
  for (dw_consistency level = DW_EVENTUAL; level <= DW_SESSION; level++)
    FAILS_WITH(read_with((dw_read_options){level, .max_staleness_ms = 100}), DW_STALE, "bound_ms=100");
  ck_assert_int_eq(read_with((dw_read_options){.consistency = DW_SESSION}), DW_NOT_FOUND);
}
END_TEST

/* dw_close passes the remaining lines to the logger, but waits only two seconds for it. */
static void close_after_logging(dw_engine *db) {
  test_clock_slow_down(30);
  const int rc = dw_close(db);
  test_clock_resume();
  ck_assert_int_eq(rc, DW_OK);
}

static char kept[600]; /* the names in each warning of dw_options_change; complete once the engine is closed */

static void keep_warning(void *arg, dw_log_level level, const char *line) {
  const size_t n = strlen(kept);
  (void)arg;
  if (level == DW_LOG_WARN && strstr(line, "dw_options_change"))
    snprintf(kept + n, sizeof kept - n, "%s", strrchr(line, ':'));
}

#define TRY_TO_CHANGE(field, value)                                                                                    \
  do {                                                                                                                 \
    dw_options changed = o;                                                                                            \
    changed.field = value;                                                                                             \
    ck_assert_int_eq(dw_options_change(db, &changed, sizeof changed), DW_OK);                                          \
  } while (0)

START_TEST(an_option_that_cannot_change_is_reported) {
  char region[100] = "east", name[] = "db1";
  dw_options o;
  dw_options_init(&o);
  o.acks = 2;
  o.memory_bytes = 256u << 20;
  o.region = region;
  o.name = "db1";
  o.log = keep_warning;
  dw_engine *db;
  ck_assert_int_eq(dw_open(dir, &o, &db), DW_OK);
  memset(region, 'x', sizeof region - 1); /* as if it had been freed and reused */
  o.name = name;                          /* the same text at another address */
  o.ack_timeout_ms = 5;
  ck_assert_int_eq(dw_options_change(db, &o, sizeof o), DW_OK);
  TRY_TO_CHANGE(acks, 3);
  TRY_TO_CHANGE(region, "west");
  TRY_TO_CHANGE(name, "db2");
  TRY_TO_CHANGE(archive, "file:///archive");
  TRY_TO_CHANGE(log_arg, name);
  dw_options_init(&o);
  o.primary = "127.0.0.1:7400";
  ck_assert_int_eq(dw_options_change(db, &o, sizeof o), DW_OK);
  close_after_logging(db);
  ck_assert_str_eq(kept, ": acks: region: name: archive: log_arg: acks, log, memory_bytes, region, primary, name");
}
END_TEST

static int nobody(void *arg, const char *user) {
  (void)arg, (void)user;
  return 0;
}

static void count_warning(void *count, dw_log_level level, const char *line) {
  *(int *)count += level == DW_LOG_WARN && strstr(line, "may_follow");
}

START_TEST(may_follow_without_tls_causes_a_warning) {
  static int warnings;
  dw_options o;
  dw_options_init(&o);
  o.listen = "127.0.0.1:0";
  o.may_follow = nobody;
  o.log = count_warning;
  o.log_arg = &warnings;
  dw_engine *db;
  ck_assert_int_eq(dw_open(dir, &o, &db), DW_OK);
  close_after_logging(db);
  ck_assert_int_eq(warnings, 1);
}
END_TEST

static void count_unused_option(void *count, dw_log_level level, const char *line) {
  *(int *)count += level == DW_LOG_WARN && strstr(line, "no effect");
}

START_TEST(an_option_without_effect_causes_one_warning) {
  static int warnings;
  dw_options o;
  dw_options_init(&o);
  o.log = count_unused_option;
  o.log_arg = &warnings;
  dw_engine *db;
  ck_assert_int_eq(dw_open(dir, &o, &db), DW_OK);
  for (int i = 0; i < 2; i++)
    ck_assert_int_eq(dw_put(db, &(dw_write_options){.mode = DW_ASYNC, .acks = 2}, "k", 1, "v", 1, NULL), DW_OK);
  close_after_logging(db);
  ck_assert_int_eq(warnings, 1);
  o.listen = "127.0.0.1:0";
  ck_assert_int_eq(dw_open_read_only(dir, &o, &db), DW_OK);
  close_after_logging(db);
  ck_assert_int_eq(warnings, 2);
}
END_TEST

START_TEST(a_reserved_field_of_a_prepare_is_refused) {
  dw_txn *t;
  dw_token id;
  open_engine();
  ck_assert(dw_token_make(&id) == DW_OK && dw_txn_begin(e, NULL, &t) == DW_OK);
  FAILS_WITH(dw_txn_prepare(t, NULL, &id, &(dw_prepare_options){.reserved[3] = 1}, NULL), DW_INVALID, "reserved");
  dw_txn_destroy(t);
}
END_TEST

static int give_up(void *arg, dw_txn *t) {
  (void)arg, (void)t;
  return DW_STALE;
}

START_TEST(whatever_is_missing_has_a_message) {
  dw_value v;
  dw_point point;
  dw_key_info info;
  dw_snapshot *s;
  dw_txn *t;
  dw_fields *fields;
  dw_field field = {{"f", 1}, {"v", 1}};
  dw_bytes bytes;
  uint64_t deadline;
  open_engine();
  ck_assert_int_eq(dw_hash_put(e, NULL, NULL, "h", 1, &field, 1, NULL, NULL), DW_OK);
  ck_assert(dw_snapshot_create(e, NULL, &s) == DW_OK && dw_txn_begin(e, NULL, &t) == DW_OK);
  ck_assert(dw_fields_create(s, "h", 1, DW_TYPE_HASH, &fields) == DW_OK && dw_txn_delete(t, "h", 1) == DW_OK);
  FAILS_WITH(dw_get(e, NULL, "k", 1, &v), DW_NOT_FOUND, "no such key");
  FAILS_WITH(read_with((dw_read_options){0}), DW_NOT_FOUND, "no such key");
  FAILS_WITH(dw_get_at(e, NULL, "k", 1, &v, &point), DW_NOT_FOUND, "no such key");
  FAILS_WITH(dw_get_deadline(e, NULL, "k", 1, NULL, &deadline), DW_NOT_FOUND, "no such key");
  FAILS_WITH(dw_key_describe(e, NULL, "k", 1, &info), DW_NOT_FOUND, "no such key");
  FAILS_WITH(dw_snapshot_get(s, "k", 1, &v), DW_NOT_FOUND, "no such key");
  FAILS_WITH(dw_txn_get(t, "k", 1, &v), DW_NOT_FOUND, "no such key");
  FAILS_WITH(dw_txn_get(t, "h", 1, &v), DW_NOT_FOUND, "no such key");
  FAILS_WITH(dw_set_find(e, NULL, "k", 1, "m", 1), DW_NOT_FOUND, "no such key");
  FAILS_WITH(dw_hash_get(e, NULL, "h", 1, "g", 1, &v), DW_NOT_FOUND, "no such field");
  FAILS_WITH(dw_fields_find(fields, "g", 1, &bytes), DW_NOT_FOUND, "no such field");
  FAILS_WITH(dw_fields_at(fields, 1, &field), DW_NOT_FOUND, "index");
  FAILS_WITH(dw_transact(e, NULL, give_up, NULL, NULL), DW_STALE, "callback");
  dw_fields_destroy(fields);
  dw_txn_destroy(t);
  dw_snapshot_destroy(s);
}
END_TEST

int main(void) {
  test_clock_start();
  Suite *s = suite_create("options_and_messages");
  TCase *t = tcase_create("calls");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, engine_fixture_start, engine_fixture_end);
  tcase_add_test(t, a_write_that_asks_for_acknowledgements_waits_for_them);
  tcase_add_test(t, a_semi_sync_engine_keeps_its_mode_for_such_a_write);
  tcase_add_test(t, a_wait_for_the_disk_syncs_the_log);
  tcase_add_loop_test(t, a_minimum_lsn_applies_at_every_level, DW_EVENTUAL, DW_SETTLED + 1);
  tcase_add_test(t, a_staleness_bound_applies_at_the_weaker_levels);
  tcase_add_test(t, an_option_that_cannot_change_is_reported);
  tcase_add_test(t, may_follow_without_tls_causes_a_warning);
  tcase_add_test(t, an_option_without_effect_causes_one_warning);
  tcase_add_test(t, a_reserved_field_of_a_prepare_is_refused);
  tcase_add_test(t, whatever_is_missing_has_a_message);
  suite_add_tcase(s, t);
  return check_main(s);
}
