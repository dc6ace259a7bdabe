/* Tests log retention in a running engine, and its behaviour when the disk fills up. The disk is real, but the tests
 * set the amount of free space that it reports. */
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/internal.h"
#include "engine/maintenance/forecast.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "wal/base/status.h"

#define SEGMENT 65536u
#define PLENTY (1ull << 40)

static const struct hash128 somebody = {{1}};
static atomic_uint_fast64_t free_bytes;
static char said[600];

static bool copies;

static int disk_space(struct env *env, const char *path, struct env_space *out) {
  (void)env, (void)path;
  *out = (struct env_space){free_bytes, PLENTY, copies};
  return DW_OK;
}

static void note(void *arg, dw_log_level level, const char *line) {
  (void)arg;
  if (level == DW_LOG_ERROR) snprintf(said, sizeof said, "%s", line);
}

static struct env_ops ops;

static void setup(void) {
  static struct env env = {&ops};
  engine_fixture_start();
  ops = *env_posix()->ops;
  ops.disk_space = disk_space;
  copies = false;
  free_bytes = PLENTY;
  said[0] = '\0';
  config.env = &env;
  config.store = store_mem();
  options.segment_bytes = options.memtable_bytes = SEGMENT;
  options.listen = "127.0.0.1:0"; /* not bound by the engine alone */
  options.durability = DW_DURABILITY_OS;
  options.log = note;
  options.zstd_level = 0;
}

static int write_one(void) {
  static char val[SEGMENT / 2]; /* two do not fit a segment */
  return dw_put(e, NULL, "k", 1, val, sizeof val, NULL);
}

static void write_some(int n) {
  while (n-- > 0) ck_assert_msg(write_one() == DW_OK, "%s", dw_last_error());
}

static dw_status status(void) {
  dw_status s;
  dw_status_get(e, &s);
  return s;
}

START_TEST(no_log_is_kept_for_followers_that_nobody_has_met) {
  open_engine();
  write_some(30);
  AWAIT("the log to be trimmed", status().log_bytes <= 2 * SEGMENT);
}
END_TEST

START_TEST(a_follower_that_is_away_finds_its_log_also_after_a_restart) {
  open_engine();
  engine_known_follower(e, 7, &somebody, "somewhere");
  close_engine();
  open_engine();
  write_some(30);
  close_engine(); /* the store has persisted all */
  open_engine();
  write_some(2);
  AWAIT("a look at the log", status().persisted_lsn >= 30);
  ck_assert_uint_eq(status().oldest_lsn, 1);
}
END_TEST

START_TEST(a_directory_that_does_not_say_whom_it_has_met_may_have_followers_until_retain_has_passed) {
  char known[300];
  snprintf(known, sizeof known, "%s/KNOWN", dir);
  open_engine();
  write_some(1);
  close_engine();
  ck_assert_int_eq(env_posix()->ops->unlink(env_posix(), known), DW_OK); /* as an older program leaves it */
  open_engine();
  write_some(20);
  close_engine();
  bool noted;
  ck_assert_int_eq(env_posix()->ops->exists(env_posix(), known, &noted), DW_OK);
  ck_assert(!noted);
  open_engine();
  ck_assert_uint_eq(status().oldest_lsn, 1);
  close_engine();
  options.retain_ms = 1;
  open_engine();
  AWAIT("the log to be trimmed", status().oldest_lsn > 1);
  close_engine();
  ck_assert_int_eq(env_posix()->ops->exists(env_posix(), known, &noted), DW_OK);
  ck_assert(noted);
}
END_TEST

/* They come to it next, and it has never met them. */
START_TEST(who_followed_the_last_primary_finds_its_log_at_a_promoted_one) {
  struct hash128 cluster = {{9}};
  struct wal_pos pos;
  options.role = DW_FOLLOWER;
  options.node_id = 5;
  open_engine();
  adopt_and_append(&cluster, &pos, 3);
  ck_assert_int_eq(engine_promise(e, TERM1, 5, "self:1"), DW_OK);
  ck_assert_int_eq(engine_promote(e, TERM1), DW_OK);
  write_some(60);
  AWAIT("the store to have most of it", status().persisted_lsn >= 40);
  write_some(1);
  AWAIT("another look at the log", status().persisted_lsn >= 60);
  ck_assert_uint_eq(status().oldest_lsn, 1);
}
END_TEST

START_TEST(what_only_absent_followers_need_goes_before_a_write_is_refused) {
  open_engine();
  engine_known_follower(e, 7, &somebody, "somewhere");
  write_some(60);
  AWAIT("the store to have most of it", status().persisted_lsn >= 40);
  ck_assert_uint_eq(status().oldest_lsn, 1);
  free_bytes = 3 * SEGMENT; /* enough for the next one */
  AWAIT("room to be made", status().oldest_lsn > 1);
  ck_assert_int_eq(write_one(), DW_OK);
  engine_log_flush(e, 10000);
  ck_assert_str_eq(said, "");
}
END_TEST

/* The store does not get at it either: what is logged waits to be applied for the moment. */
START_TEST(a_refused_write_says_what_is_needed_and_writes_come_back_by_themselves) {
  open_engine();
  write_some(3);
  struct disk_usage_report usage; /* until the first measurement is recorded, a refusal cannot state an amount */
  AWAIT("the first measurement of the disk", (engine_disk_usage(e, &usage), usage.total_bytes));
  free_bytes = SEGMENT / 2;
  int rc = DW_OK;
  AWAIT("a refusal", (rc = write_one()) != DW_OK);
  ck_assert_int_eq(rc, DW_NO_SPACE);
  const char *more = strstr(dw_last_error(), ": free 1 MB more; log ");
  ck_assert_msg(more, "%s", dw_last_error());
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "nothing was written"));
  engine_log_flush(e, 10000);
  ck_assert_ptr_nonnull(strstr(said, " MB more; log "));
  ck_assert_ptr_nonnull(strstr(status().error, " MB more; log "));
  ck_assert_msg(!strstr(status().error, "/proc/"), "%s", status().error); /* the directory as people know it */
  free_bytes = PLENTY;
  AWAIT("writes to be taken", write_one() == DW_OK);
  AWAIT("the status to forget it", status().error[0] == '\0');
}
END_TEST

START_TEST(a_connected_follower_is_let_go_only_when_nothing_else_makes_room) {
  open_engine();
  engine_known_follower(e, 7, &somebody, "somewhere");
  write_some(60);
  AWAIT("the store to have most of it", status().persisted_lsn >= 40);
  ck_assert_uint_eq(engine_pin_log(e, 30), 0);
  free_bytes = 0;
  AWAIT("the log of absent ones to go", status().oldest_lsn >= 29);
  ck_assert_uint_le(status().oldest_lsn, 31);
  while (write_one() == DW_OK) continue;
  AWAIT("it to be let go", engine_pin_log(e, 30) > 30);
  ck_assert_uint_le(status().oldest_lsn, 31); /* not before the caller has done so */
  engine_pin_log(e, UINT64_MAX);
  AWAIT("its log to go", status().oldest_lsn > 31);
}
END_TEST

/* There a little is left when the log may not grow any more: the rest is the store's. */
START_TEST(so_it_is_on_a_disk_that_copies_on_write) {
  copies = true;
  options.memtable_bytes = 16u << 20;
  open_engine();
  engine_known_follower(e, 7, &somebody, "somewhere");
  write_some(60);
  ck_assert_uint_eq(engine_pin_log(e, 30), 0);
  free_bytes = 8u << 20;
  AWAIT("the log of absent ones to go", status().oldest_lsn >= 29);
  AWAIT("a refusal", write_one() == DW_NO_SPACE);
  AWAIT("it to be let go", engine_pin_log(e, 30) > 30);
  engine_pin_log(e, UINT64_MAX);
  AWAIT("its log to go", status().oldest_lsn > 31);
  free_bytes = PLENTY;
  AWAIT("writes to be taken", write_one() == DW_OK);
  AWAIT("the status to forget it", status().error[0] == '\0');
}
END_TEST

static struct store_ops busy;
static atomic_bool held, waits, slow;
static atomic_uint looks;

static int open_busy(const char *at, const struct store_options *so, struct store **out) {
  int rc = store_mem()->open(at, so, out);
  if (rc == DW_OK) (*out)->ops = &busy;
  return rc;
}

/* As RocksDB does, until it can take a flush without holding writes back. */
static int flush_later(struct store *store, bool wait) {
  atomic_store(&waits, true);
  while (atomic_load(&held)) poll(NULL, 0, 1);
  atomic_store(&waits, false);
  return store_mem()->flush(store, wait);
}

static void health_of_busy(struct store *store, struct store_health *h) {
  store_mem()->health(store, h);
  h->delayed_write_rate = atomic_load(&slow);
  atomic_fetch_add(&looks, 1);
}

/* Who asks also syncs the log now and then, and must not wait for it as long as that can be told. */
START_TEST(a_store_that_is_behind_is_not_asked_for_a_flush) {
  busy = *store_mem();
  busy.open = open_busy;
  busy.flush = flush_later;
  busy.health = health_of_busy;
  config.store = &busy;
  options.memtable_bytes = 16u << 20;
  open_engine();
  atomic_store(&slow, true);
  atomic_store(&held, true);
  write_some(30);
  free_bytes = 0;
  const unsigned before = atomic_load(&looks);
  AWAIT("some looks", atomic_load(&looks) > before + 3);
  const bool asked = atomic_load(&waits);
  atomic_store(&slow, false);
  AWAIT("a flush", atomic_load(&waits));
  atomic_store(&held, false);
  ck_assert(!asked);
}
END_TEST

static atomic_bool failing, stalled;

/* While `failing`, the first attempt fails at once. Each later one fails only after the next retry has become due. */
static int write_slowly(struct store *store, const struct store_body *bodies, size_t n, const struct wal_op *system,
                        size_t n_system, const struct wal_pos *marker) {
  static unsigned failures;
  for (const unsigned before = looks; (failing && failures && looks < before + 2) || stalled;) poll(NULL, 0, 1);
  failures += failing;
  return failing ? dw_fail(DW_NO_SPACE, "no space") : store_mem()->write(store, bodies, n, system, n_system, marker);
}

static void health_of_stalled(struct store *store, struct store_health *h) {
  health_of_busy(store, h);
  h->write_stopped = stalled;
}

static void open_slow_store(void) {
  busy = *store_mem();
  busy.open = open_busy;
  busy.write = write_slowly;
  busy.health = health_of_stalled;
  config.store = &busy;
  options.ack_timeout_ms = 500;
  open_engine();
}

static void expect_in_doubt_until_cleared(atomic_bool *trouble) {
  dw_lsn lsn;
  ck_assert_int_eq(dw_put(e, NULL, "k", 1, "v", 1, &lsn), DW_TIMEOUT);
  ck_assert_uint_ne(lsn, 0);
  *trouble = false;
  AWAIT("the write to be applied", dw_wait(e, lsn, NULL) == DW_OK);
}

static bool apply_job_is_idle(void) {
  pthread_mutex_lock(&e->mu);
  const bool idle = !e->background.apply.there;
  pthread_mutex_unlock(&e->mu);
  return idle;
}

START_TEST(a_write_times_out_when_the_store_fails_more_slowly_than_it_is_retried) {
  open_slow_store();
  AWAIT("the apply job to leave the retry to the writer", apply_job_is_idle());
  failing = true;
  expect_in_doubt_until_cleared(&failing);
}
END_TEST

START_TEST(a_write_times_out_while_the_store_has_stopped_writes) {
  open_slow_store();
  stalled = true;
  AWAIT("the engine to see the stall", status().write_stalled);
  expect_in_doubt_until_cleared(&stalled);
}
END_TEST

static void wait_in_callback(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)rc, (void)lsn;
  while (held) poll(NULL, 0, 1);
}

START_TEST(an_asynchronous_write_times_out_while_it_waits_for_space_in_the_queue) {
  static char value[8u << 20];
  options.zstd_level = 1;
  open_engine();
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(dw_batch_put(b, "k", 1, value, sizeof value), DW_OK);
  held = true;
  int rc = DW_OK;
  while (rc == DW_OK) rc = dw_write_async(e, &(dw_write_options){.timeout_ms = 100}, b, wait_in_callback, NULL);
  held = false;
  ck_assert_int_eq(rc, DW_TIMEOUT);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "nothing was queued"));
  dw_batch_destroy(b);
}
END_TEST

/* Who would see that it holds writes back waits for it. */
START_TEST(a_store_that_lets_a_flush_wait_is_behind_and_no_sign_of_a_disk_that_hangs) {
  busy = *store_mem();
  busy.open = open_busy;
  busy.flush = flush_later;
  config.store = &busy;
  options.memtable_bytes = 16u << 20;
  open_engine();
  atomic_store(&held, true);
  write_some(30);
  free_bytes = 0;
  AWAIT("a flush", atomic_load(&waits));
  disk_call_begin(&e->disk, DISK_APPLY, engine_now_ns(e) - DISK_HANG_NS);
  struct engine_condition now;
  engine_condition(e, &now);
  const bool behind = engine_disk_hangs(e) || status().failed || now.hangs;
  atomic_store(&held, false);
  AWAIT("the flush to end", engine_disk_hangs(e)); /* and such a write does mean something again */
  disk_call_end(&e->disk, DISK_APPLY);
  ck_assert(!behind);
}
END_TEST

int main(void) {
  Suite *s = suite_create("room");
  TCase *t = tcase_create("room");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, engine_fixture_end);
  tcase_add_test(t, a_store_that_is_behind_is_not_asked_for_a_flush);
  tcase_add_test(t, a_write_times_out_when_the_store_fails_more_slowly_than_it_is_retried);
  tcase_add_test(t, a_write_times_out_while_the_store_has_stopped_writes);
  tcase_add_test(t, an_asynchronous_write_times_out_while_it_waits_for_space_in_the_queue);
  tcase_add_test(t, a_store_that_lets_a_flush_wait_is_behind_and_no_sign_of_a_disk_that_hangs);
  tcase_add_test(t, no_log_is_kept_for_followers_that_nobody_has_met);
  tcase_add_test(t, a_follower_that_is_away_finds_its_log_also_after_a_restart);
  tcase_add_test(t, a_directory_that_does_not_say_whom_it_has_met_may_have_followers_until_retain_has_passed);
  tcase_add_test(t, who_followed_the_last_primary_finds_its_log_at_a_promoted_one);
  tcase_add_test(t, what_only_absent_followers_need_goes_before_a_write_is_refused);
  tcase_add_test(t, a_refused_write_says_what_is_needed_and_writes_come_back_by_themselves);
  tcase_add_test(t, a_connected_follower_is_let_go_only_when_nothing_else_makes_room);
  tcase_add_test(t, so_it_is_on_a_disk_that_copies_on_write);
  suite_add_tcase(s, t);
  return check_main(s);
}
