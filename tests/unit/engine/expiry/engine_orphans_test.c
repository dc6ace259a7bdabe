/* Tests the cleanup of orphaned collections, and the eviction of collections. All but the last test control the clock.
 */
#include <stdio.h>

#include "dabbawal_collections.h"
#include "engine/collections/map.h"
#include "engine/commit/batch_v2.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/expiry/orphan_stats.h"
#include "engine/expiry/sweep.h"
#include "engine/conditional/conditional_write.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/faults/own_time.h"
#include "tests/support/fixtures/engine_fixture.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_last_error())
#define FIELDS 100u
#define RECORDS (2 * FIELDS) /* a field and its slot */
#define SECOND 1000000000ull

/* Adds fields of 100 bytes. */
static void fill(const char *key, uint32_t from, uint32_t count) {
  static const char value[96];
  uint32_t names[FIELDS];
  dw_field fields[FIELDS];
  for (uint32_t i = 0; i < count; i++) {
    names[i] = from + i;
    fields[i] = (dw_field){{&names[i], sizeof *names}, {value, sizeof value}};
  }
  OK(dw_hash_put(e, NULL, NULL, key, strlen(key), fields, count, NULL, NULL));
}

static unsigned stored(uint8_t ns) {
  dw_iter *it;
  unsigned n = 0;
  OK(engine_iter(e, NULL, ns, NULL, true, &it));
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it)) n++;
  dw_iter_destroy(it);
  return n;
}

static bool exists(const char *key) {
  return dw_key_describe(e, NULL, key, strlen(key), &(dw_key_info){0}) == DW_OK;
}

static void sweep_a_while(void) {
  for (int i = 0; i < 10; i++) pass(500);
}

enum way { DELETE, OVERWRITE, RECREATE, FLUSH, EXPIRE, CLEAR, WAYS, RENAME };

static int decide(void *way, struct write_view *v, dw_batch *out) {
  const struct slice from = {(const uint8_t *)"h", 1}, to = {(const uint8_t *)"r", 1};
  struct collection c;
  OK(collection_open(&c, &(struct keyspace){.log = v, .out = out}, NS_USER, from, VALUE_HASH));
  if (*(enum way *)way == CLEAR) collection_clear(&c);
  if (*(enum way *)way == EXPIRE) c.deadline_ms = write_view_now_ms(v) + 100;
  OK(*(enum way *)way == RENAME ? collection_rename(&c, NS_USER, to, DID_RENAME) : collection_save(&c, DID_EXPIRE));
  collection_close(&c);
  return DW_OK;
}

static void change_h(enum way way) {
  dw_batch *b = dw_batch_create();
  if (way == DELETE || way == RECREATE) OK(dw_batch_delete(b, "h", 1));
  if (way == OVERWRITE) OK(dw_batch_put(b, "h", 1, "text", 4));
  if (way == FLUSH) OK(batch_delete_range(b, NS_USER, &(dw_range){"a", 1, "i", 1}));
  OK(b->ops ? dw_write(e, NULL, b, NULL)
            : conditional_write(e, NULL, NULL, &(struct conditional_write){decide, &way}, NULL));
  dw_batch_destroy(b);
  if (way == RECREATE) fill("h", 0, FIELDS);
}

START_TEST(records_are_deleted_however_their_key_was_removed) {
  const unsigned live = _i == RECREATE ? 2 : 1;
  open_engine();
  fill("h", 0, FIELDS);
  fill("live", 0, FIELDS);
  sweep_a_while();
  ck_assert_uint_eq(stored(NS_ELEMENTS), 2ull * RECORDS);
  change_h((enum way)_i);
  sweep_a_while();
  ck_assert(stored(NS_ELEMENTS) == live * RECORDS && stored(NS_OWNERS) == live);
  const struct orphan_stats stats = orphan_stats_get(e);
  ck_assert(stats.collections == 1 && stats.records == RECORDS && !stats.active);
  ck_assert_uint_eq(sweep_orphans_next(e), UINT64_MAX); /* an idle node does not scan */
}
END_TEST

START_TEST(a_renamed_collection_keeps_its_records) {
  open_engine();
  fill("h", 0, FIELDS);
  change_h(RENAME);
  sweep_a_while();
  ck_assert(exists("r") && stored(NS_ELEMENTS) == RECORDS && stored(NS_OWNERS) == 1);
}
END_TEST

START_TEST(commits_are_bounded_and_a_restart_continues_the_cleanup) {
  const unsigned fields = 100 * FIELDS;
  open_engine();
  for (uint32_t i = 0; i < fields; i += FIELDS) fill("h", i, FIELDS);
  change_h(DELETE);
  while (!orphan_stats_get(e).records) engine_step(e), passed_ms++;
  ck_assert(orphan_stats_get(e).active && orphan_stats_get(e).records <= SWEEP_STEP_WORK);
  close_engine();
  open_engine();
  ck_assert(stored(NS_ELEMENTS) > 0 && stored(NS_OWNERS) == 1);
  sweep_a_while();
  ck_assert(stored(NS_ELEMENTS) == 0 && stored(NS_OWNERS) == 0);
}
END_TEST

START_TEST(a_step_whose_write_fails_is_repeated) {
  open_engine();
  fill("h", 0, FIELDS);
  sweep_a_while();
  change_h(DELETE);
  e->sweep->orphans.plan.min_work = RECORDS / 2;
  OK(sweep_orphans_step(e, e->store->store));
  ck_assert_uint_gt(e->sweep->orphans.deletes.ops, 0);
  sweep_orphans_finish(e, DW_NO_SPACE);
  sweep_a_while();
  ck_assert(stored(NS_ELEMENTS) == 0 && orphan_stats_get(e).records == RECORDS);
}
END_TEST

static int expect_no_tracked_write(void *since, struct write_view *v, dw_batch *out) {
  size_t writes;
  (void)out;
  OK(write_view_count_since(v, since, &writes));
  ck_assert_uint_eq(writes, 0);
  return DW_OK;
}

START_TEST(the_cleanup_does_not_push_other_writes_out_of_conflict_tracking) {
  open_engine();
  fill("h", 0, FIELDS);
  change_h(DELETE);
  dw_point since = engine_read_point(e);
  sweep_a_while();
  ck_assert_uint_eq(orphan_stats_get(e).records, RECORDS);
  OK(conditional_write(e, NULL, NULL, &(struct conditional_write){expect_no_tracked_write, &since}, NULL));
}
END_TEST

START_TEST(a_value_that_cannot_be_parsed_keeps_its_records) {
  const struct slice id = {(uint8_t[]){1, 2}, 2};
  uint8_t value[VALUE_HEAD_BYTES];
  ck_assert(orphan_value_owns(7, value, value_head_put(7, &(struct value_head){.type = VALUE_HASH}, value), id));
  ck_assert(orphan_value_owns(7, value, value_head_put(7, &(struct value_head){.type = 99}, value), id));
  ck_assert(!orphan_value_owns(7, value, value_head_put(7, &(struct value_head){.deadline_ms = 1}, value), id));
}
END_TEST

START_TEST(steps_that_delete_keep_up_with_writes_and_others_are_paced) {
  struct orphan_plan p = {.min_work = 1000};
  ck_assert_uint_eq(orphan_begin_step(&p, 5, 70000), 1000);
  orphan_end_step(&p, &(struct orphan_step){.checked = 8, .deleted = 992, .took_ns = 1000000}, SECOND);
  ck_assert_uint_eq(orphan_next(&p, 5), SECOND);
  ck_assert_uint_eq(orphan_begin_step(&p, 6, 73000), 6000);
  ck_assert_uint_eq(orphan_begin_step(&p, 6, 900000), 16000);
  orphan_end_step(&p, &(struct orphan_step){.checked = 1000, .took_ns = 1000000, .disk_full = true}, SECOND);
  ck_assert_uint_eq(orphan_next(&p, 6), SECOND);
  orphan_end_step(&p, &(struct orphan_step){.checked = 1000, .took_ns = 1000000}, SECOND);
  ck_assert_uint_eq(orphan_next(&p, 6), SECOND + 50000000);
  ck_assert_uint_eq(orphan_begin_step(&p, 7, 990000), 1000);
  orphan_end_step(&p, &(struct orphan_step){.took_ns = 1000000, .ends_pass = true}, SECOND);
  ck_assert_uint_eq(orphan_next(&p, 5), UINT64_MAX);
  ck_assert_uint_eq(orphan_next(&p, 7), 2 * SECOND + 50000000); /* the pass may have missed these writes */
}
END_TEST

/* ---- eviction ----------------------------------------------------------------------------------------- */

START_TEST(the_size_limit_counts_the_elements) {
  static dw_status s;
  options.max_bytes = 55000;
  options.max_bytes_prefix = "c";
  open_engine();
  for (uint32_t i = 0; i < 10; i++) fill("other", i * FIELDS, FIELDS);
  for (char key[] = "c0"; key[1] <= '9'; key[1]++) {
    fill(key, 0, FIELDS);
    sweep_a_while();
    ck_assert_uint_le(stored(NS_USER), 1 + 5);
  }
  OK(dw_status_get(e, &s));
  const unsigned kept = stored(NS_USER) - 1;
  ck_assert(exists("other") && exists("c9") && !exists("c0") && kept >= 4 && s.evicted_keys == 10 - kept);
  ck_assert_uint_eq(stored(NS_ELEMENTS), (10ull + kept) * RECORDS);
  const uint64_t put = e->sweep->put_bytes;
  fill("c9", 0, 1);
  ck_assert(e->sweep->put_bytes > put + 100 && e->sweep->put_bytes < put + 200);
}
END_TEST

START_TEST(a_collection_that_is_renamed_under_the_prefix_counts) {
  options.max_bytes = 5000;
  options.max_bytes_prefix = "r";
  open_engine();
  fill("h", 0, FIELDS);
  sweep_a_while();
  change_h(RENAME);
  sweep_a_while();
  ck_assert(!exists("r") && stored(NS_ELEMENTS) == 0);
}
END_TEST

/* ---- with threads ------------------------------------------------------------------------------------- */

START_TEST(an_engine_that_is_not_called_cleans_up_by_itself) {
  options.durability = DW_DURABILITY_OS;
  open_engine();
  for (int i = 0; i < 60; i++) {
    fill("h", 0, FIELDS);
    change_h(DELETE);
  }
  AWAIT("the cleanup", orphan_stats_get(e).collections == 60);
  ck_assert(stored(NS_ELEMENTS) == 0 && stored(NS_OWNERS) == 0);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_orphans");
  TCase *t = tcase_create("step by step"), *real = tcase_create("threads");
  tcase_add_checked_fixture(t, own_time_start, engine_fixture_end);
  tcase_add_loop_test(t, records_are_deleted_however_their_key_was_removed, 0, WAYS);
  tcase_add_test(t, a_renamed_collection_keeps_its_records);
  tcase_add_test(t, commits_are_bounded_and_a_restart_continues_the_cleanup);
  tcase_add_test(t, a_step_whose_write_fails_is_repeated);
  tcase_add_test(t, the_cleanup_does_not_push_other_writes_out_of_conflict_tracking);
  tcase_add_test(t, a_value_that_cannot_be_parsed_keeps_its_records);
  tcase_add_test(t, steps_that_delete_keep_up_with_writes_and_others_are_paced);
  tcase_add_test(t, the_size_limit_counts_the_elements);
  tcase_add_test(t, a_collection_that_is_renamed_under_the_prefix_counts);
  tcase_add_checked_fixture(real, engine_fixture_start, engine_fixture_end);
  tcase_add_test(real, an_engine_that_is_not_called_cleans_up_by_itself);
  suite_add_tcase(s, t);
  suite_add_tcase(s, real);
  return check_main(s);
}
