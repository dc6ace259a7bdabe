/* Tests that no other write of the engine keeps or logs erased data. The engine has no threads, so each test decides
 * the order of the writes. */
#include "dabbawal_collections.h"
#include "dabbawal_erasure.h"
#include "dabbawal_merge.h"
#include "engine/apply/apply_listeners.h"
#include "engine/commit/batch_v2.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/erasure/internal.h"
#include "engine/expiry/sweep.h"
#include "engine/expiry/ttl.h"
#include "engine/merge/state.h"
#include "tests/support/check_main.h"
#include "tests/support/faults/own_time.h"
#include "tests/support/fixtures/engine_fixture.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_last_error())
#define FIELDS 100u

/* Also counts expired keys. */
static unsigned stored(uint8_t ns) {
  struct store_iter *it;
  unsigned n = 0;
  OK(e->store->store->ops->iter_create(e->store->store, ns, &it));
  for (it->ops->iter_first(it); it->ops->iter_valid(it); it->ops->iter_next(it)) n++;
  it->ops->iter_destroy(it);
  return n;
}

static int write_with(write_decide_fn decide, void *arg) {
  return conditional_write(e, NULL, NULL, &(struct conditional_write){decide, arg}, NULL);
}

static int decide_cleaned(void *set, struct write_view *v, dw_batch *out) {
  struct erasure *r = erasure_set_at(set, 0);
  r->stage = ERASURE_CLEANED;
  r->cleaned_lsn = write_view_lsn(v);
  return erasure_put(v, out, r, false);
}

/* Does what the erasure's job does before it purges the files. */
static void erase_and_clean(const char *key) {
  struct erasure_set set = {0};
  struct cleanup cleanup = {.e = e, .set = &set};
  dw_snapshot *snapshot;
  OK(dw_erase(e, NULL, key, strlen(key), 0, NULL));
  OK(dw_snapshot_create(e, NULL, &snapshot));
  OK(erasure_load(snapshot, false, &set));
  dw_snapshot_destroy(snapshot);
  OK(cleanup_other_records(&cleanup));
  OK(write_with(decide_cleaned, &set));
  buf_free(&set.bytes);
}

static void make_orphan(void) {
  static const char value[96];
  uint32_t names[FIELDS];
  dw_field fields[FIELDS];
  for (uint32_t i = 0; i < FIELDS; i++) {
    names[i] = i;
    fields[i] = (dw_field){{&names[i], sizeof *names}, {value, sizeof value}};
  }
  OK(dw_hash_put(e, NULL, NULL, "h", 1, fields, FIELDS, NULL, NULL));
  for (int i = 0; i < 10; i++) pass(500);
  OK(dw_delete(e, NULL, "h", 1, NULL));
}

/* The sweep's deletes name the fields, and the erasure keeps the log that follows its cleaning. */
START_TEST(the_sweep_logs_no_fields_that_it_has_scanned_before_an_erasure) {
  open_engine();
  make_orphan();
  e->sweep->point = applied_point(e);
  OK(sweep_orphans_step(e, e->store->store));
  ck_assert_uint_gt(e->sweep->orphans.deletes.ops, 0);
  erase_and_clean("h");
  ck_assert_uint_eq(stored(NS_ELEMENTS), 0);
  const int rc = write_with(sweep_orphans_decide, e->sweep);
  ck_assert_int_eq(rc, DW_CONFLICT);
  sweep_orphans_finish(e, rc);
  make_orphan();
  for (int i = 0; i < 10; i++) pass(500);
  ck_assert_uint_eq(stored(NS_ELEMENTS), 0);
}
END_TEST

static int decide_expired_put(void *arg, struct write_view *v, dw_batch *out) {
  (void)arg;
  return ttl_put(v, out, NS_USER, "card", 4, "1234", 4, write_view_now_ms(v) - 1);
}

static void keep_result(void *result, int rc, dw_lsn lsn) {
  (void)lsn;
  *(int *)result = rc;
}

START_TEST(a_key_that_is_written_and_expires_during_the_first_pass_is_deleted) {
  const struct conditional_write put = {decide_expired_put, NULL};
  int result = DW_TIMEOUT;
  open_engine();
  OK(dw_erase(e, NULL, "other", 5, 0, NULL)); /* the next erasure then logs nothing before its pass */
  OK(conditional_write_async(e, NULL, NULL, &put, false, keep_result, &result));
  ck_assert_uint_eq(stored(NS_USER), 0);
  OK(dw_erase(e, NULL, "card", 4, 0, NULL));
  ck_assert_uint_eq(stored(NS_USER), 0);
  step();
  ck_assert_int_eq(result, DW_OK);
}
END_TEST

/* A listener runs after the store's write, and before the engine publishes the commit's LSN and features. */
static void load_erasures(void *set, const struct applied_commit *commit) {
  dw_snapshot *snapshot;
  OK(dw_snapshot_create(e, NULL, &snapshot));
  ck_assert_uint_ge(dw_snapshot_lsn(snapshot), commit->lsn);
  OK(erasures_changed(e, snapshot, &(dw_lsn){0}, set));
  dw_snapshot_destroy(snapshot);
}

/* A link reads the erasures once for each snapshot, so it would never send one that it has missed there. */
START_TEST(a_snapshot_shows_the_first_erasure_as_soon_as_it_has_its_commit) {
  struct erasure_set set = {0};
  struct apply_listener listener = {.applied = load_erasures, .arg = &set};
  open_engine();
  apply_listener_add(e, &listener);
  apply_listeners_demand(e, 1);
  OK(dw_erase(e, NULL, "card", 4, 0, NULL));
  apply_listener_remove(e, &listener);
  ck_assert_uint_eq(erasure_set_count(&set), 1);
  buf_free(&set.bytes);
}
END_TEST

static int decide_link(void *arg, struct write_view *v, dw_batch *out) {
  static const dw_bytes prefix = {"c", 1};
  (void)arg;
  return merge_link_prefixes(v, out, (struct merge_prefixes){&prefix, 1}, 0);
}

static void link_a_counter(void) {
  open_engine();
  OK(dw_merge_set_name(e, "east"));
  OK(dw_merge_set_rule(e, "c", 1, "counter", 0));
  OK(write_with(decide_link, NULL));
  for (int i = 0; i < 10; i++) pass(500);
  OK(dw_add(e, NULL, "card", 4, 5, NULL, NULL, NULL));
}

START_TEST(the_record_of_an_unlinked_counter_does_not_wait_for_the_upkeep) {
  link_a_counter();
  OK(write_with(merge_decide_unlink, &(struct merge_unlinking){.prefix = {"c", 1}}));
  ck_assert_uint_eq(stored(NS_MERGE_STATE), 1);
  erase_and_clean("card");
  ck_assert_uint_eq(stored(NS_MERGE_STATE), 0);
}
END_TEST

static int decide_damage(void *arg, struct write_view *v, dw_batch *out) {
  struct buf key = {0};
  (void)arg, (void)v;
  OK(merge_record_key(&(struct merge_key){.key = {(const uint8_t *)"card", 4}}, &key));
  OK(batch_put_in(out, NS_MERGE_STATE, key.data, key.len, "\xff", 1));
  buf_free(&key);
  return DW_OK;
}

/* The upkeep looks for the record again before it logs the delete. That must not depend on the record's content. */
START_TEST(the_upkeep_deletes_an_unlinked_record_that_it_cannot_decode) {
  link_a_counter();
  OK(write_with(merge_decide_unlink, &(struct merge_unlinking){.prefix = {"c", 1}}));
  OK(write_with(decide_damage, NULL));
  ck_assert_uint_eq(stored(NS_MERGE_STATE), 1);
  for (int i = 0; i < 10; i++) pass(500);
  ck_assert_uint_eq(stored(NS_MERGE_STATE), 0);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_erasure_races");
  TCase *t = tcase_create("step by step");
  tcase_add_checked_fixture(t, own_time_start, engine_fixture_end);
  tcase_add_test(t, the_sweep_logs_no_fields_that_it_has_scanned_before_an_erasure);
  tcase_add_test(t, a_key_that_is_written_and_expires_during_the_first_pass_is_deleted);
  tcase_add_test(t, a_snapshot_shows_the_first_erasure_as_soon_as_it_has_its_commit);
  tcase_add_test(t, the_record_of_an_unlinked_counter_does_not_wait_for_the_upkeep);
  tcase_add_test(t, the_upkeep_deletes_an_unlinked_record_that_it_cannot_decode);
  suite_add_tcase(s, t);
  return check_main(s);
}
