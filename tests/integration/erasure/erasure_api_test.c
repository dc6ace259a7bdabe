/* Tests the decisions of an erasure, and the C API on an embedded engine that is in use. */
#include <dlfcn.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "dabbawal_erasure.h"
#include "engine/collections/records.h"
#include "engine/core/engine.h"
#include "engine/erasure/internal.h"
#include "engine/txn/token_internal.h"
#include "replication/archive/backup/retention_policy.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_last_error())
#define DAY_NS 86400000000000ull

static void add(struct erasure_set *set, const char *name, bool prefix, uint8_t secret, uint64_t requested_ms) {
  struct erasure r = {.secret = {secret}, .requested_ms = requested_ms};
  OK(erasure_set_name(&r, name, strlen(name), prefix));
  OK(erasure_set_add(set, &r));
}

static uint64_t match(struct erasure_set *set, const char *key) {
  struct erasure *found;
  OK(erasure_set_match(set, key, strlen(key), &found));
  return found ? found->requested_ms : 0;
}

START_TEST(the_latest_erasure_that_covers_a_key_is_found) {
  struct erasure_set set = {0};
  char long_key[201] = "";
  memset(long_key, 'k', 200);
  add(&set, "user:1", false, 1, 10);
  add(&set, "user:1", false, 1, 30);
  add(&set, "user:", true, 2, 20);
  add(&set, "card", false, 1, 40);
  add(&set, long_key, false, 1, 50);
  ck_assert_uint_eq(match(&set, "user:1"), 30);
  ck_assert_uint_eq(match(&set, "user:12"), 20);
  ck_assert_uint_eq(match(&set, "user:"), 20);
  ck_assert_uint_eq(match(&set, "user"), 0);
  ck_assert_uint_eq(match(&set, "cards"), 0);
  ck_assert_uint_eq(match(&set, long_key), 50);
  long_key[100] = 'x';
  ck_assert_uint_eq(match(&set, long_key), 0);
  buf_free(&set.bytes);
}
END_TEST

static void expect(const struct erasure *r, const struct erasure_facts *f, enum erasure_action action,
                   const char *why) {
  struct erasure_reason reason;
  ck_assert_int_eq(erasure_next(r, f, &reason), action);
  ck_assert_msg(strstr(reason.text, why), "%s", reason.text);
}

START_TEST(each_stage_waits_for_those_who_still_have_the_keys) {
  const struct erasure_cluster west = {.id = 7, .name = "west"};
  struct erasure_node node = {.id = 2, .purged_lsn = 19};
  struct erasure r = {.linked = true, .recorded_lsn = 10, .cleaned_lsn = 20};
  struct erasure_facts f = {.clusters = &west, .cluster_count = 1, .nodes = &node, .node_count = 1};
  expect(&r, &f, ERASURE_DELETE, "");
  r.stage = ERASURE_DELETED;
  expect(&r, &f, ERASURE_WAIT, "west");
  f.now_ms = DW_MAX_ABSENCE_MS + 1;
  expect(&r, &f, ERASURE_CLEAN, "");
  r.stage = ERASURE_CLEANED;
  expect(&r, &f, ERASURE_WAIT, "the purge of its files");
  f.purged_lsn = 20;
  expect(&r, &f, ERASURE_WAIT, "node 2");
  node.purged_lsn = 20;
  expect(&r, &f, ERASURE_WAIT, "archive");
  f.archived_lsn = 10;
  expect(&r, &f, ERASURE_MARK_PURGED, "");
  r.stage = ERASURE_PURGED;
  expect(&r, &f, ERASURE_WAIT, "west");
  ck_assert(erasure_raise_peer(&r, 7, ERASURE_PURGED) && !erasure_raise_peer(&r, 7, ERASURE_DELETED));
  expect(&r, &f, ERASURE_CLOSE, "");
}
END_TEST

/* Day 4 is the first Monday of 1970, and day 31 is the first of February. */
START_TEST(a_links_write_delays_only_the_erasures_that_it_was_not_checked_against) {
  struct unchecked_writes u = {0};
  unchecked_writes_add(&u, 1, 20, 5);
  unchecked_writes_add(&u, 1, 30, 25);
  ck_assert_uint_eq(unchecked_writes_end_pass(&u, 1, 10), 5);
  ck_assert_uint_eq(unchecked_writes_end_pass(&u, 1, 15), 5); /* the writes are still not applied */
  unchecked_writes_add(&u, 1, 50, 35);
  ck_assert_uint_eq(unchecked_writes_end_pass(&u, 1, 40), 35);
  ck_assert_uint_eq(unchecked_writes_end_pass(&u, 2, 40), UINT64_MAX);
  ck_assert_uint_eq(unchecked_writes_end_pass(&u, 1, 50), UINT64_MAX);
}
END_TEST

START_TEST(a_backup_is_kept_as_long_as_any_point_in_time_that_needs_it) {
  const struct retention_policy policy = {.hours = 24, .weeks = 2, .months = 1};
  ck_assert_uint_eq(retention_keeps_until(&policy, 5 * DAY_NS, 6 * DAY_NS), 7 * DAY_NS);
  ck_assert_uint_eq(retention_keeps_until(&policy, 10 * DAY_NS, 12 * DAY_NS), 32 * DAY_NS);
  ck_assert_uint_eq(retention_keeps_until(&policy, 30 * DAY_NS, 33 * DAY_NS), 90 * DAY_NS);
}
END_TEST

static dw_engine *e;
static atomic_bool stop;
static atomic_uint written;

static void *write_until_stopped(void *arg) {
  for (unsigned i = 0; !stop; written = ++i) {
    if (dw_put(e, NULL, &i, sizeof i, "kept", 4, NULL)) abort();
    poll(NULL, 0, 1);
  }
  return arg;
}

static bool says(const char *id, dw_erasure_state state, const char *reason) {
  dw_erasure now;
  OK(dw_erasure_get(e, id, &now));
  return now.state == state && strstr(now.waiting_for, reason);
}

START_TEST(a_snapshot_keeps_its_data_and_the_erasure_open_while_writes_continue) {
  char dir[] = "/tmp/dw-erasure-XXXXXX";
  dw_options options;
  dw_snapshot *snapshot;
  dw_erasure started, listed;
  dw_value value;
  pthread_t writer;
  size_t count;
  ck_assert(mkdtemp(dir));
  dw_options_init(&options);
  OK(dw_open(dir, &options, &e));
  OK(dw_put(e, NULL, "card:1", 6, "secret", 6, NULL));
  OK(dw_snapshot_create(e, NULL, &snapshot));
  ck_assert_int_eq(dw_erase(e, NULL, "", 0, DW_ERASE_PREFIX, NULL), DW_INVALID);
  ck_assert_int_eq(dw_erase(e, NULL, "card:", 5, DW_ERASE_SHARD << 1, NULL), DW_INVALID);
  ck_assert_int_eq(pthread_create(&writer, NULL, write_until_stopped, NULL), 0);
  OK(dw_erase(e, NULL, "card:", 5, DW_ERASE_PREFIX, &started));
  ck_assert_uint_eq(started.keys, 1);
  ck_assert_int_eq(dw_get(e, NULL, "card:1", 6, &value), DW_NOT_FOUND);
  AWAIT("a wait for the snapshot", says(started.id, DW_ERASURE_PURGING, "a snapshot"));
  OK(dw_snapshot_get(snapshot, "card:1", 6, &value));
  dw_value_release(&value);
  dw_snapshot_destroy(snapshot);
  AWAIT("the end of the erasure", says(started.id, DW_ERASURE_COMPLETE, ""));
  OK(dw_erase(e, NULL, "card:2", 6, 0, &started));
  stop = true;
  pthread_join(writer, NULL);
  OK(dw_close(e));

  OK(dw_open_read_only(dir, &options, &e));
  OK(dw_erasure_list(e, &listed, 1, &count));
  ck_assert(count == 2 && strcmp(listed.id, started.id) == 0);
  for (unsigned i = 0; i < written; i++) {
    OK(dw_get(e, NULL, &i, sizeof i, &value));
    dw_value_release(&value);
  }
  OK(dw_close(e));
  OK(env_remove_tree(env_posix(), dir));
}
END_TEST

#define WRITERS 4u
#define WRITES_MAX 100000u

static dw_lsn card_lsns[WRITES_MAX];

static void *write_cards(void *arg) {
  char key[24];
  for (unsigned i; !stop && (i = written++) < WRITES_MAX;) {
    snprintf(key, sizeof key, "card:%u", i);
    if (dw_put(e, NULL, key, strlen(key), "1234", 4, &card_lsns[i])) abort();
  }
  return arg;
}

START_TEST(the_record_separates_the_erased_writes_from_the_kept_ones) {
  char dir[] = "/tmp/dw-erasure-XXXXXX", key[24];
  pthread_t writers[WRITERS];
  dw_options options;
  dw_erasure erasure;
  dw_value value;
  ck_assert(mkdtemp(dir));
  dw_options_init(&options);
  OK(dw_open(dir, &options, &e));
  for (int round = 0; round < 5; round++) {
    stop = false;
    written = 0;
    for (unsigned i = 0; i < WRITERS; i++) ck_assert_int_eq(pthread_create(&writers[i], NULL, write_cards, NULL), 0);
    AWAIT("some writes", written > 20);
    OK(dw_erase(e, NULL, "card:", 5, DW_ERASE_PREFIX, &erasure));
    stop = true;
    for (unsigned i = 0; i < WRITERS; i++) pthread_join(writers[i], NULL);
    for (unsigned i = 0; i < written && i < WRITES_MAX; i++) {
      snprintf(key, sizeof key, "card:%u", i);
      const int rc = dw_get(e, NULL, key, strlen(key), &value);
      ck_assert_int_eq(rc, card_lsns[i] > erasure.lsn ? DW_OK : DW_NOT_FOUND);
      if (rc == DW_OK) dw_value_release(&value);
    }
  }
  OK(dw_close(e));
  OK(env_remove_tree(env_posix(), dir));
  stop = false;
  written = 0;
}
END_TEST

static atomic_bool disk_is_full;

/* Only the store sees the full disk. Otherwise the log could refuse the erasure's own writes. */
static int report_space(struct env *env, const char *path, struct env_space *out) {
  const int rc = env_posix()->ops->disk_space(env, path, out);
  if (disk_is_full && strstr(path, "/store-")) out->free_bytes = 1 << 20;
  return rc;
}

START_TEST(a_purge_does_not_fill_the_disk) {
  char dir[] = "/tmp/dw-erasure-XXXXXX";
  static char value[1 << 20];
  struct env_ops ops = *env_posix()->ops;
  struct env env = {&ops};
  dw_options options;
  dw_erasure started;
  ops.disk_space = report_space;
  ck_assert(mkdtemp(dir));
  dw_options_init(&options);
  options.segment_bytes = 65536;
  OK(engine_open(dir, &options, &(struct engine_config){.env = &env, .threads = true}, &e));
  OK(ops.random(&env, value, sizeof value));
  OK(dw_put(e, NULL, "kept", 4, value, sizeof value, NULL));
  disk_is_full = true;
  OK(dw_erase(e, NULL, "card", 4, 0, &started));
  AWAIT("a wait for space", says(started.id, DW_ERASURE_PURGING, "free disk space"));
  disk_is_full = false;
  AWAIT("the end of the erasure", says(started.id, DW_ERASURE_COMPLETE, ""));
  OK(engine_close(e));
  OK(env_remove_tree(env_posix(), dir));
}
END_TEST

static atomic_bool flushes_fail;

/* Replaces RocksDB's. */
void rocksdb_flush(void *db, const void *options, char **err);
void rocksdb_flush(void *db, const void *options, char **err) {
  void (*real)(void *, const void *, char **);
  *(void **)&real = dlsym(RTLD_NEXT, "rocksdb_flush");
  if (flushes_fail)
    *err = strdup("IO error: No space left on device: While appending to file");
  else
    real(db, options, err);
}

START_TEST(an_erasure_succeeds_although_the_store_has_no_room_for_a_flush) {
  char dir[] = "/tmp/dw-erasure-XXXXXX";
  dw_options options;
  dw_erasure started;
  ck_assert(mkdtemp(dir));
  dw_options_init(&options);
  options.segment_bytes = 65536;
  OK(engine_open(dir, &options, &(struct engine_config){.env = env_posix(), .threads = true}, &e));
  OK(dw_put(e, NULL, "card", 4, "1234", 4, NULL));
  flushes_fail = true;
  OK(dw_erase(e, NULL, "card", 4, 0, &started));
  flushes_fail = false;
  AWAIT("the end of the erasure", says(started.id, DW_ERASURE_COMPLETE, ""));
  OK(engine_close(e));
  OK(env_remove_tree(env_posix(), dir));
}
END_TEST

/* Neither engine has an erasure, so no job runs that could notice the bootstrap. */
START_TEST(a_node_does_not_report_the_purge_of_files_that_a_bootstrap_has_replaced) {
  char root[] = "/tmp/dw-erasure-XXXXXX", path[4096], store[4200];
  struct engine_checkpoint copy;
  struct engine_identity id;
  dw_options options;
  dw_engine *nodes[2];
  ck_assert(mkdtemp(root));
  dw_options_init(&options);
  for (unsigned i = 0; i < 2; i++) {
    snprintf(path, sizeof path, "%s/%u", root, i);
    options.role = i ? DW_FOLLOWER : DW_PRIMARY;
    options.node_id = i + 1;
    OK(engine_open(path, &options, &(struct engine_config){.threads = true}, &nodes[i]));
  }
  dw_engine *primary = nodes[0], *follower = nodes[1];
  OK(dw_put(primary, NULL, "card", 4, "1", 1, NULL));
  OK(engine_checkpoint_create(primary, "copy", &copy));
  engine_identity(primary, &id);
  atomic_store(&erasures_of(follower)->purged_lsn, 7);
  atomic_store(&erasures_of(follower)->purged_generation, engine_generation(follower));
  ck_assert_uint_eq(erasures_purged_lsn(follower), 7);
  OK(engine_incoming(follower, path, sizeof path));
  snprintf(store, sizeof store, "%s/store", path);
  ck_assert_int_eq(rename(copy.path, store), 0);
  OK(engine_install(follower, &id.cluster_id, &copy.pos));
  ck_assert_uint_eq(erasures_purged_lsn(follower), 0);
  for (unsigned i = 0; i < 2; i++) OK(engine_close(nodes[i]));
  OK(env_remove_tree(env_posix(), root));
}
END_TEST

static bool has_hint(uint8_t first) {
  struct keyspace k = {0};
  struct value_head head;
  struct buf value = {0};
  OK(dw_snapshot_create(e, NULL, &k.snapshot));
  const int rc = keyspace_get(&k, NS_DEADLINES, (struct slice){(const uint8_t[]){NS_USER, first}, 2}, &head, &value);
  dw_snapshot_destroy(k.snapshot);
  buf_free(&value);
  return rc == DW_OK;
}

START_TEST(the_hints_for_expiry_do_not_show_an_erased_key) {
  char dir[] = "/tmp/dw-erasure-XXXXXX";
  dw_options options;
  dw_erasure started;
  ck_assert(mkdtemp(dir));
  dw_options_init(&options);
  OK(engine_open(dir, &options, &(struct engine_config){.threads = true}, &e));
  OK(dw_put_for(e, NULL, "x", 1, "1", 1, 86400000, NULL));
  OK(dw_put(e, NULL, "kept", 4, "1", 1, NULL));
  ck_assert(has_hint('x') && !has_hint('y'));
  OK(dw_erase(e, NULL, "x", 1, 0, &started));
  AWAIT("the end of the erasure", says(started.id, DW_ERASURE_COMPLETE, ""));
  for (unsigned first = 0; first <= UINT8_MAX; first++) ck_assert(has_hint((uint8_t)first) == (first != 'k'));
  OK(engine_close(e));
  OK(env_remove_tree(env_posix(), dir));
}
END_TEST

START_TEST(a_retry_after_an_erasure_gets_no_counter_values_and_writes_nothing) {
  char dir[] = "/tmp/dw-erasure-XXXXXX";
  dw_options options;
  dw_erasure started;
  dw_token token;
  dw_batch *payment = dw_batch_create();
  dw_lsn first, again;
  ck_assert(mkdtemp(dir));
  dw_options_init(&options);
  OK(dw_open(dir, &options, &e));
  OK(dw_token_make(&token));
  token_set_ms(&token, token_ms(token.bytes) - 2ull * TOKEN_MIN_KEEP_MS);
  OK(dw_batch_add(payment, "balance", 7, 987654321, NULL));
  OK(dw_batch_token(payment, &token));
  OK(dw_write(e, NULL, payment, &first));
  ck_assert_uint_eq(dw_added(NULL, 0), 1);
  OK(dw_erase(e, NULL, "balance", 7, 0, &started));
  AWAIT("the end of the erasure", says(started.id, DW_ERASURE_COMPLETE, ""));
  OK(dw_write(e, NULL, payment, &again));
  ck_assert_uint_eq(again, first);
  ck_assert_uint_eq(dw_added(NULL, 0), 0);
  OK(dw_outcome(e, NULL, &token, NULL));
  ck_assert_uint_eq(dw_added(NULL, 0), 0);
  dw_batch_destroy(payment);
  OK(dw_close(e));
  OK(env_remove_tree(env_posix(), dir));
}
END_TEST

static void *stop_after_the_record(void *arg) {
  size_t count = 0;
  AWAIT("the record", dw_erasure_list(e, NULL, 0, &count) == DW_OK && count);
  dw_stop(e);
  return arg;
}

START_TEST(a_stop_ends_the_wait_for_the_archive) {
  char dir[] = "/tmp/dw-erasure-XXXXXX";
  dw_options options;
  dw_erasure started;
  pthread_t stopper;
  ck_assert(mkdtemp(dir));
  dw_options_init(&options);
  options.archive = "file:///dev/null/archive";
  OK(dw_open(dir, &options, &e));
  ck_assert_int_eq(pthread_create(&stopper, NULL, stop_after_the_record, NULL), 0);
  ck_assert_int_eq(dw_erase(e, &(dw_write_options){.timeout_ms = 3600000}, "k", 1, 0, &started), DW_CLOSED);
  ck_assert_uint_ne(started.lsn, 0);
  ck_assert_int_eq(pthread_join(stopper, NULL), 0);
  OK(dw_close(e));
  OK(env_remove_tree(env_posix(), dir));
}
END_TEST

int main(void) {
  Suite *s = suite_create("erasure_api");
  TCase *t = tcase_create("core");
  tcase_set_timeout(t, 180);
  tcase_add_test(t, the_latest_erasure_that_covers_a_key_is_found);
  tcase_add_test(t, each_stage_waits_for_those_who_still_have_the_keys);
  tcase_add_test(t, a_links_write_delays_only_the_erasures_that_it_was_not_checked_against);
  tcase_add_test(t, a_backup_is_kept_as_long_as_any_point_in_time_that_needs_it);
  tcase_add_test(t, a_snapshot_keeps_its_data_and_the_erasure_open_while_writes_continue);
  tcase_add_test(t, the_record_separates_the_erased_writes_from_the_kept_ones);
  tcase_add_test(t, a_purge_does_not_fill_the_disk);
  tcase_add_test(t, an_erasure_succeeds_although_the_store_has_no_room_for_a_flush);
  tcase_add_test(t, a_node_does_not_report_the_purge_of_files_that_a_bootstrap_has_replaced);
  tcase_add_test(t, the_hints_for_expiry_do_not_show_an_erased_key);
  tcase_add_test(t, a_retry_after_an_erasure_gets_no_counter_values_and_writes_nothing);
  tcase_add_test(t, a_stop_ends_the_wait_for_the_archive);
  suite_add_tcase(s, t);
  return check_main(s);
}
