/* What may be cut off a follower's log, and is it kept in DIR/diverged? The files there: engine_diverged_test. */
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/background.h"
#include "engine/core/internal.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

/* It uses no LSN: the boundary before it has the LSN of the one behind it, which the store's marker names. */
START_TEST(a_follower_does_not_cut_an_epoch_record_that_is_applied) {
  struct hash128 cluster = {{7}};
  struct wal_pos pos = wal_genesis(&cluster), before;
  struct engine_positions p;
  options.role = DW_FOLLOWER;
  config = (struct engine_config){.store = store_mem()};
  open_engine();
  adopt_and_append(&cluster, &pos, 1);
  before = pos;
  replica_append(&pos, 2, NULL, 0);
  const struct wal_pos behind = pos;
  replica_append(&pos, 2, "\0\1\5\1\2\1k\0", 8);
  engine_replica_commit(e, 1);
  while (engine_step(e)) {
  }
  engine_positions(e, &p);
  ck_assert_uint_eq(p.applied.lsn, 1);
  ck_assert_uint_eq(p.applied.epoch, 1); /* the record waits for a commit behind it */
  e->applied = behind;                   /* it did not always: a store may stand there */
  engine_positions(e, &p);
  ck_assert_int_eq(engine_replica_truncate(e, &(struct engine_parting){.at = before}), DW_DIVERGED);
  ck_assert_int_eq(engine_replica_truncate(e, &(struct engine_parting){.at = p.applied}), DW_OK);
}
END_TEST

START_TEST(a_truncation_below_an_applied_epoch_record_is_divergence) {
  options.role = DW_FOLLOWER;
  config.store = store_mem();
  open_engine();
  struct hash128 cluster = {{1}};
  ck_assert_int_eq(engine_adopt_cluster(e, &cluster), DW_OK);
  struct wal_pos pos = wal_genesis(&cluster), after_1, after_epoch_2;
  struct wal_block *b[4];
  b[0] = shipped_block(&pos, 1, NULL, 0);
  b[1] = shipped_block(&pos, 1, "\0\1\5\1\2\1k\0", 8);
  after_1 = pos;
  b[2] = shipped_block(&pos, 2, NULL, 0);
  after_epoch_2 = pos;
  b[3] = shipped_block(&pos, 3, NULL, 0);
  ck_assert_int_eq(engine_replica_append(e, b, 3), DW_OK);
  engine_replica_commit(e, 1);
  struct engine_positions at;
  do engine_positions(e, &at);
  while (at.applied.lsn < 1);
  ck_assert_uint_eq(at.applied.epoch, 1); /* the record behind LSN 1 waits for the commit behind itself */
  pthread_mutex_lock(&e->mu);
  e->applied = after_epoch_2; /* it did not always: a store may stand there */
  pthread_mutex_unlock(&e->mu);
  ck_assert_int_eq(engine_replica_append(e, b + 3, 1), DW_OK);
  ck_assert_int_eq(engine_replica_truncate(e, &(struct engine_parting){.at = after_1}), DW_DIVERGED);
  ck_assert_int_eq(engine_replica_truncate(e, &(struct engine_parting){.at = after_epoch_2}),
                   DW_OK); /* the same LSN, but nothing applied goes */
  engine_positions(e, &at);
  ck_assert_uint_eq(at.tail.epoch, 2);
  for (int i = 0; i < 4; i++) wal_block_unref(b[i]);
}
END_TEST

static void *maintain(void *arg) {
  background_maintain(arg, true);
  return NULL;
}

/* The thread that syncs in the background gets its word in late: what it has synced was cut meanwhile. */
START_TEST(what_was_synced_before_a_cut_is_not_durable_after_it) {
  options.role = DW_FOLLOWER;
  config = (struct engine_config){.store = store_mem()};
  open_engine();
  struct hash128 cluster = {{1}};
  ck_assert_int_eq(engine_adopt_cluster(e, &cluster), DW_OK);
  struct wal_pos pos = wal_genesis(&cluster), cut;
  struct wal_block *b[3] = {shipped_block(&pos, 1, NULL, 0), shipped_block(&pos, 1, "\0\1\5\1\2\1k\0", 8), NULL};
  cut = pos;
  b[2] = shipped_block(&pos, 1, "\0\1\5\1\2\1k\0", 8);
  ck_assert_int_eq(engine_replica_append(e, b, 3), DW_OK);
  for (int i = 0; i < 3; i++) wal_block_unref(b[i]);
  e->background.last_sync_ns = 0; /* it is due */
  struct wal_stat st;
  pthread_t t;
  pthread_mutex_lock(&e->mu);
  pthread_create(&t, NULL, maintain, e);
  AWAIT("it has synced, and waits for the mutex", (wal_stat(e->wal, &st), st.durable_lsn == 2));
  ck_assert_int_eq(wal_truncate(e->wal, &cut), DW_OK); /* as engine_replica_truncate does */
  e->gate.written = e->gate.durable = cut.lsn;
  pthread_mutex_unlock(&e->mu);
  pthread_join(t, NULL);
  ck_assert_uint_eq(e->gate.durable, 1);
}
END_TEST

/* What is there is counted, also if the attempt that wrote it came to nothing. */
START_TEST(a_file_whose_sidecar_could_not_be_written_is_counted) {
  struct hash128 cluster = {{7}};
  struct wal_pos pos;
  dw_status s;
  options.role = DW_FOLLOWER;
  config = (struct engine_config){.store = store_mem(), .env = fault_env_env(faults)};
  open_engine();
  adopt_and_append(&cluster, &pos, 1);
  struct engine_parting parting = {.at = pos, .peer_id = 9};
  replica_append(&pos, 1, "\0\1\5\1\2\1k\0", 8);
  fault_env_only(faults, ".json");
  fault_env_fail(faults, FAULT_OPEN, 1, DW_IO, false);
  ck_assert_int_eq(engine_part(e, &parting, NULL), DW_IO);
  dw_status_get(e, &s);
  ck_assert_uint_eq(s.diverged_files, 1);
  ck_assert_int_eq(engine_part(e, &parting, NULL), DW_OK);
  dw_status_get(e, &s);
  ck_assert_uint_eq(s.diverged_files, 1);
  ck_assert_uint_eq(s.diverged_commits, 1);
}
END_TEST

START_TEST(what_can_not_be_kept_completely_is_parted_with_only_by_leave) {
  (void)write_until_trimmed(100);
  dw_status s;
  dw_status_get(e, &s);
  struct hash128 cluster;
  memcpy(cluster.b, s.cluster_id, 16);
  struct engine_parting at_its_beginning = {.at = wal_genesis(&cluster), .peer_id = 9, .rejoin = true};
  struct engine_parted kept = {0};
  ck_assert_int_eq(engine_part(e, &at_its_beginning, &kept), DW_INVALID); /* a primary parts with nothing */
  close_engine();
  options.role = DW_FOLLOWER;
  open_engine();
  ck_assert_int_eq(engine_part(e, &at_its_beginning, &kept), DW_DIVERGED);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "cannot save all commits that only this node has"));
  ck_assert_int_eq(engine_install(e, &cluster, &at_its_beginning.at), DW_DIVERGED); /* so nothing may replace it */
  dw_status_get(e, &s);
  ck_assert_uint_eq(s.diverged_files, 1); /* what is left of it */
  ck_assert(s.diverged_commits > 0 && s.diverged_commits < s.written_lsn);
  at_its_beginning.incomplete_will_do = true;
  ck_assert_int_eq(engine_part(e, &at_its_beginning, &kept), DW_OK);
  ck_assert(!kept.complete);
  ck_assert(kept.commits > 0 && kept.commits <= s.diverged_commits); /* less if it was trimmed on meanwhile */
}
END_TEST

int main(void) {
  Suite *s = suite_create("follower cut");
  TCase *t = tcase_create("cut");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, engine_fixture_start, engine_fixture_end);
  tcase_add_test(t, a_follower_does_not_cut_an_epoch_record_that_is_applied);
  tcase_add_test(t, a_truncation_below_an_applied_epoch_record_is_divergence);
  tcase_add_test(t, what_was_synced_before_a_cut_is_not_durable_after_it);
  tcase_add_test(t, a_file_whose_sidecar_could_not_be_written_is_counted);
  tcase_add_test(t, what_can_not_be_kept_completely_is_parted_with_only_by_leave);
  suite_add_tcase(s, t);
  return check_main(s);
}
