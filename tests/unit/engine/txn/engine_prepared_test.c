/* Tests prepared transactions in one cluster (engine/prepared/). All tests control the clock. The simulator covers
 * failovers and several clusters. */
#include <pthread.h>
#include <stdio.h>

#include "engine/collections/map.h"
#include "engine/commit/batch_v2.h"
#include "engine/admission/admission_run.h"
#include "engine/conditional/key_locks.h"
#include "engine/core/internal.h"
#include "engine/erasure/internal.h"
#include "engine/expiry/sweep.h"
#include "engine/format/features.h"
#include "engine/policy/policy_record.h"
#include "engine/prepared/prepared.h"
#include "engine/prepared/record.h"
#include "engine/prepared/summary.h"
#include "engine/restore/restore_dir.h"
#include "engine/maintenance/disk_reserve.h"
#include "engine/merge/exchange.h"
#include "engine/prepared/id_mark.h"
#include "tests/preload/clock.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/faults/own_time.h"
#include "tests/support/fixtures/engine_fixture.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_last_error())
#define FAILS(call, code, words)                                                                                       \
  do {                                                                                                                 \
    ck_assert_int_eq(call, code);                                                                                      \
    ck_assert_msg(strstr(dw_last_error(), words), "%s", dw_last_error());                                              \
  } while (0)
#define TEXT(s) (s), strlen(s)
#define HOUR 3600000ull
#define RISK DW_PREPARED_ACCEPT_RISK
#define WAITING (-1)

static const dw_prepare_options alone = {.flags = RISK};
static const char other_cluster[] = "000102030405060708090a0b0c0d0e0f";
static char own_cluster[DW_CLUSTER_ID_BYTES];
static dw_token a, b, c; /* in rising order */

static dw_token make_id(uint8_t n) {
  dw_token t = {.bytes = {[6] = 0x70, [8] = 0x80, [15] = n}};
  put_big_endian(t.bytes, BEGIN_MS + atomic_load(&passed_ms), 6);
  return t;
}

static void start(void) {
  options.mode = DW_ASYNC;
  options.durability = DW_DURABILITY_OS;
  open_engine();
  OK(engine_upgrade(e, true, NULL));
  const struct hash128 cluster = engine_cluster_id(e);
  hash128_hex(&cluster, own_cluster);
  a = make_id(1), b = make_id(2), c = make_id(3);
}

static dw_txn *begin(void) {
  dw_txn *t;
  OK(dw_txn_begin(e, NULL, &t));
  return t;
}

static int prepare(dw_txn *t, const dw_token *id, const dw_prepare_options *o) {
  const int rc = dw_txn_prepare(t, NULL, id, o, NULL);
  dw_txn_destroy(t);
  return rc;
}

static dw_txn *reading(dw_txn *t, const char *key) {
  dw_value v;
  if (dw_txn_get(t, TEXT(key), &v) == DW_OK) dw_value_release(&v);
  return t;
}

static dw_txn *writing(dw_txn *t, const char *key) {
  OK(dw_txn_put(t, TEXT(key), "new", 3));
  return t;
}

static int commit(const dw_token *id) {
  return dw_prepared_commit(e, NULL, id, 0, NULL);
}

static int abort_it(const dw_token *id) {
  return dw_prepared_abort(e, NULL, id, 0, NULL);
}

static dw_txn_state decision(const dw_token *id, const char *decider) {
  dw_txn_state state;
  OK(dw_prepared_decision(e, NULL, id, decider, 0, &state));
  return state;
}

static size_t listed(void) {
  size_t n;
  OK(dw_prepared_list(e, NULL, NULL, 0, &n));
  return n;
}

/* An asynchronous write on a connection of its own, unless the test gives it one. */
struct pending {
  dw_lsn lsn;
  struct write_stream stream;
  int rc;
  char error[300];
};

static void note(void *arg, int rc, dw_lsn lsn) {
  struct pending *p = arg;
  p->rc = rc, p->lsn = lsn;
  snprintf(p->error, sizeof p->error, "%s", rc ? dw_last_error() : "");
}

static int submit(struct pending *p, struct write_stream *stream, write_decide_fn decide, const void *arg) {
  *p = (struct pending){.rc = WAITING};
  write_source_of_thread.stream = stream ? stream : &p->stream;
  OK(conditional_write_async(e, NULL, NULL, &(struct conditional_write){decide, (void *)(uintptr_t)arg}, true, note,
                             p));
  write_source_of_thread.stream = NULL;
  step();
  return p->rc;
}

static int decide_put(void *key, struct write_view *v, dw_batch *out) {
  (void)v;
  return batch_put_in(out, NS_USER, TEXT(key), "later", 5);
}

static int decide_flush(void *arg, struct write_view *v, dw_batch *out) {
  (void)arg, (void)v;
  return batch_delete_range(out, NS_USER, NULL);
}

/* Returns true if the write waits for its whole timeout and is then not done. */
static bool is_held_up(write_decide_fn decide, const void *arg) {
  struct pending p;
  if (submit(&p, NULL, decide, arg) == DW_OK) return false;
  pass(options.ack_timeout_ms - 1);
  ck_assert_msg(p.rc == WAITING, "%s", p.error);
  pass(200);
  ck_assert_msg(p.rc == DW_TIMEOUT && !p.lsn && strstr(p.error, "locked by the prepared transaction"), "%s", p.error);
  return true;
}

static bool is_locked(const char *key) {
  return is_held_up(decide_put, key);
}

/* ---- the steps ------------------------------------------------------------------------------------- */

START_TEST(writes_appear_at_the_commit_and_steps_can_be_repeated) {
  dw_prepared entry;
  int64_t sum;
  start();
  put("n", "5");
  dw_txn *t = writing(begin(), "k");
  OK(dw_batch_add(dw_txn_batch(t), TEXT("n"), 2, NULL));
  OK(prepare(t, &a, &alone));
  ck_assert(dw_added(&sum, 1) == 1 && sum == 7);
  OK(prepare(writing(begin(), "other"), &b, &alone));
  expect("k", NULL), expect("n", "5");
  OK(dw_prepared_get(e, NULL, &a, &entry));
  ck_assert(entry.state == DW_TXN_PREPARED && entry.locks == 2 && !entry.restored && listed() == 2);
  FAILS(prepare(begin(), &a, &alone), DW_INVALID, "already prepared");
  pass(100 * HOUR);
  for (int i = 0; i < 2; i++) {
    OK(commit(&a));
    OK(abort_it(&b));
    expect("n", i ? "0" : "7");
    put("n", "0");
  }
  expect("k", "new"), expect("other", NULL);
  FAILS(abort_it(&a), DW_CONFLICT, "already committed");
  FAILS(commit(&b), DW_CONFLICT, "already aborted");
  ck_assert(!listed() && !engine_key_locks(e)->in_use);
}
END_TEST

START_TEST(a_late_prepare_fails_before_and_after_its_abort_is_deleted) {
  dw_prepared entry;
  start();
  FAILS(commit(&a), DW_NOT_FOUND, "not prepared");
  OK(abort_it(&a));
  OK(prepare(begin(), &b, &alone));
  pass(HOUR);
  OK(commit(&b));
  FAILS(prepare(begin(), &a, &alone), DW_CONFLICT, "already aborted");
  for (int i = 0; i < 2; i++) {
    pass(i ? 2 * HOUR : HOUR / 2);
    c = make_id(3);
    OK(abort_it(&c)); /* any step deletes the expired outcomes */
    ck_assert_int_eq(dw_prepared_get(e, NULL, &a, &entry), DW_NOT_FOUND);
    ck_assert_int_eq(dw_prepared_get(e, NULL, &b, &entry), i ? DW_NOT_FOUND : DW_OK);
  }
  FAILS(prepare(begin(), &a, &alone), DW_STALE, "more than an hour");
  FAILS(abort_it(&b), DW_STALE, "too old");
  const dw_lsn before = at(e).commit_lsn;
  ck_assert_int_eq(decision(&b, own_cluster), DW_TXN_FORGOTTEN);
  ck_assert_uint_gt(at(e).commit_lsn, before); /* so a deposed primary cannot give this answer */
}
END_TEST

START_TEST(a_decision_stays_until_every_participant_has_confirmed) {
  dw_prepare_options o = {.decider = own_cluster, .participants = 3, .flags = RISK};
  dw_prepared entry;
  dw_txn_state state;
  start();
  OK(prepare(begin(), &a, &o));
  OK(prepare(writing(begin(), "k"), &b, &o));
  OK(dw_prepared_confirm(e, NULL, &a, own_cluster, 1, 0, &state));
  ck_assert_int_eq(state, DW_TXN_PREPARED);
  ck_assert_int_eq(decision(&b, other_cluster), DW_TXN_UNKNOWN);
  ck_assert_int_eq(decision(&b, own_cluster), DW_TXN_ABORTED);
  FAILS(commit(&b), DW_CONFLICT, "already aborted");
  ck_assert_int_eq(decision(&c, own_cluster), DW_TXN_ABORTED);
  FAILS(prepare(begin(), &c, &o), DW_CONFLICT, "already aborted");
  OK(commit(&a));
  FAILS(dw_prepared_forget(e, NULL, &a, 0), DW_CONFLICT, "not confirmed");
  for (uint32_t i = 0; i < 3; i++) { /* participant 1 confirms twice */
    pass(100 * HOUR);
    c = make_id(3);
    OK(abort_it(&c));
    ck_assert(listed() == 1 && decision(&a, own_cluster) == DW_TXN_COMMITTED);
    OK(dw_prepared_confirm(e, NULL, &a, own_cluster, i ? i : 1, 0, &state));
  }
  ck_assert_uint_eq(listed(), 0);

  o = (dw_prepare_options){other_cluster, 2, 3, "127.0.0.1:1", "bank", "secret", RISK, {0}};
  a = make_id(1);
  OK(prepare(begin(), &a, &o));
  FAILS(dw_prepared_decision(e, NULL, &a, own_cluster, 0, &state), DW_INVALID, "not the decider");
  OK(dw_prepared_commit(e, NULL, &a, DW_PREPARED_FORCE, NULL));
  FAILS(abort_it(&a), DW_CONFLICT, "by an operator");
  OK(dw_prepared_get(e, NULL, &a, &entry));
  ck_assert(entry.unconfirmed == 4 && !strcmp(entry.remotes, o.remotes) && !strcmp(entry.decider, other_cluster));
  OK(dw_prepared_forget(e, NULL, &a, 0));
  ck_assert_uint_eq(listed(), 0);
}
END_TEST

START_TEST(bad_prepares_store_and_lock_nothing) {
  static char large[DW_MAX_PREPARED_BYTES];
  const dw_prepare_options bad[] = {{.participants = 2},
                                    {.flags = DW_PREPARED_FORCE},
                                    {.decider = "abc", .participants = 2},
                                    {.decider = other_cluster, .participants = 2},
                                    {.decider = own_cluster, .participant = 1, .participants = 2},
                                    {.decider = own_cluster, .participants = 65},
                                    {.decider = own_cluster, .participants = 2, .remotes = "a\r\nb"},
                                    {.decider = own_cluster, .participants = 2, .credentials = "../x"}};
  start();
  for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) ck_assert_int_eq(prepare(begin(), &a, &bad[i]), DW_INVALID);
  FAILS(prepare(begin(), &(dw_token){{0}}, &alone), DW_INVALID, "UUID");
  FAILS(prepare(writing(begin(), "k"), &a, NULL), DW_NOT_ENOUGH_FOLLOWERS, "async mode");
  dw_txn *t = reading(begin(), "k");
  put("k", "changed");
  ck_assert_int_eq(prepare(t, &a, &alone), DW_CONFLICT);
  t = writing(begin(), "k");
  OK(dw_batch_token(dw_txn_batch(t), &b));
  FAILS(prepare(t, &a, &alone), DW_INVALID, "token");
  t = begin();
  OK(dw_txn_put(t, TEXT("k"), large, sizeof large));
  FAILS(prepare(t, &a, &alone), DW_INVALID, "limited");
  ck_assert(!listed() && !is_locked("k"));
}
END_TEST

static int decide_prepare_put(void *id, struct write_view *v, dw_batch *out) {
  const int rc = write_view_prepare(v, id, NULL);
  return rc ? rc : batch_put_in(out, NS_USER, TEXT("k"), id, sizeof(dw_token));
}

static void start_semi_sync(void) {
  start();
  close_engine();
  options.mode = DW_SEMI_SYNC;
  open_engine();
}

static void connect_follower(void) {
  engine_known_follower(e, 7, &(struct hash128){{1}}, "follower");
  engine_known_reads(e, 7, ENGINE_READS, ENGINE_READS);
  engine_known_features(e, 7, engine_supported_features(e), engine_supported_features(e));
  acks(e, at(e).tail.lsn, 0);
}

START_TEST(in_semi_sync_mode_the_steps_wait_for_a_follower_and_never_degrade) {
  struct pending p, plain;
  start_semi_sync();
  ck_assert(submit(&p, NULL, decide_prepare_put, &a) == DW_NOT_ENOUGH_FOLLOWERS && strstr(p.error, "no connected"));
  ck_assert_int_eq(submit(&p, NULL, prepared_step_decide, &(struct prepared_step){.action = PREPARED_ABORT, .id = c}),
                   DW_NOT_ENOUGH_FOLLOWERS);
  connect_follower();
  const struct prepared_step committing = {.action = PREPARED_COMMIT, .id = a};
  for (int i = 0; i < 2; i++) {
    struct prepared_step s = committing;
    ck_assert_int_eq(i ? submit(&p, NULL, prepared_step_decide, &s) : submit(&p, NULL, decide_prepare_put, &a),
                     WAITING);
    pass(2 * options.ack_timeout_ms);
    ck_assert(p.rc == DW_TIMEOUT && p.lsn > at(e).commit_lsn);
    acks(e, p.lsn, 0);
    step();
    ck_assert_uint_eq(listed(), !i);
  }
  submit(&plain, NULL, decide_put, "other");
  pass(2 * options.ack_timeout_ms);
  ck_assert(submit(&p, NULL, decide_prepare_put, &b) == DW_NOT_ENOUGH_FOLLOWERS && strstr(p.error, "degraded"));
}
END_TEST

START_TEST(a_first_prepare_that_is_only_in_the_log_holds_its_locks) {
  struct pending p;
  start_semi_sync();
  connect_follower();
  ck_assert_int_eq(submit(&p, NULL, decide_prepare_put, &a), WAITING);
  close_engine();
  open_engine();
  ck_assert(!engine_features(e) && is_locked("k"));
}
END_TEST

START_TEST(a_policy_that_is_set_after_the_prepare_does_not_refuse_the_commit) {
  start_semi_sync();
  connect_follower();
  acks(e, UINT32_MAX, UINT32_MAX); /* it acknowledges everything at once */
  OK(prepare(writing(begin(), "k"), &a, NULL));
  OK(dw_policy_set(e, NULL,
                   &(dw_policy){.kind = DW_POLICY_PREFIX, .name = "k", .name_len = 1, .mode = DW_SYNC, .acks = 2}));
  ck_assert_int_eq(prepare(writing(begin(), "k2"), &b, NULL), DW_NOT_ENOUGH_FOLLOWERS);
  OK(commit(&a));
}
END_TEST

/* Reports that this many followers, in this many other regions, acknowledge everything at once. */
static void connect_regions(uint32_t followers, uint32_t regions) {
  struct ack_marks m = {.connected = followers, .known = 3, .regions = {.others = 2, .connected = regions}};
  for (uint32_t i = 0; i < followers; i++) m.mark[LEVEL_RECEIVED][i] = m.mark[LEVEL_DURABLE][i] = UINT32_MAX;
  for (uint32_t i = 0; i < regions; i++) m.regions.durable[i] = UINT32_MAX;
  engine_acks(e, &m);
}

START_TEST(the_later_steps_wait_for_the_followers_and_regions_that_the_prepare_asked_for) {
  const dw_write_options strict = {.mode = DW_SYNC, .acks = 3 + DW_ACK_REGIONS(2)};
  const dw_token *ids[] = {&a, &b, &c};
  start_semi_sync();
  connect_follower();
  connect_regions(3, 2);
  for (size_t i = 0; i < 3; i++) {
    dw_txn *t = begin();
    OK(dw_txn_prepare(t, &strict, ids[i], NULL, NULL));
    dw_txn_destroy(t);
  }
  connect_regions(3, 1);
  FAILS(commit(&a), DW_NOT_ENOUGH_FOLLOWERS, "2 other regions");
  FAILS(abort_it(&b), DW_NOT_ENOUGH_FOLLOWERS, "2 other regions");
  OK(dw_prepared_commit(e, NULL, &c, RISK, NULL));
  connect_regions(2, 2);
  FAILS(commit(&a), DW_NOT_ENOUGH_FOLLOWERS, "3 followers");
  connect_regions(3, 2);
  OK(commit(&a));
  OK(abort_it(&b));
}
END_TEST

/* Returns true if a primary that accepts only deletes would accept the last block of the log. */
static bool full_disk_accepts_last_write(void) {
  const struct hash128 cluster = engine_cluster_id(e);
  const struct wal_pos genesis = wal_genesis(&cluster);
  struct wal_cursor *cursor;
  int rc = DW_NOT_FOUND;
  OK(wal_cursor_open(engine_wal(e), &genesis, &cursor));
  for (struct wal_block *block; wal_cursor_next(cursor, UINT64_MAX, &block) == DW_OK; wal_block_unref(block))
    rc = reserve_admit(e, &block, 1);
  wal_cursor_close(cursor);
  return rc == DW_OK;
}

START_TEST(a_full_disk_refuses_a_prepare_but_not_its_commit_or_abort) {
  start();
  for (int i = 0; i < 2; i++) {
    OK(prepare(writing(begin(), "k"), i ? &a : &b, &alone));
    ck_assert(!full_disk_accepts_last_write());
    OK(i ? commit(&a) : abort_it(&b));
    ck_assert(full_disk_accepts_last_write());
  }
  put("k", "plain");
  ck_assert(!full_disk_accepts_last_write());
}
END_TEST

/* ---- locks ----------------------------------------------------------------------------------------- */

START_TEST(what_was_read_or_written_stays_locked_after_a_restart) {
  dw_iter *it;
  start();
  dw_txn *t = writing(reading(begin(), "read"), "written");
  OK(dw_batch_if_absent(dw_txn_batch(t), TEXT("checked")));
  OK(dw_txn_iter(t, &(dw_range){TEXT("m"), TEXT("p")}, &it));
  dw_iter_seek_first(it);
  dw_iter_destroy(it);
  OK(prepare(t, &a, &alone));
  for (int i = 0; i < 3; i++) {
    ck_assert(is_locked("read") && is_locked("written") && is_locked("checked") && is_locked("m") && is_locked("ozz"));
    ck_assert(!is_locked("p") && !is_locked("l") && !is_locked("reader") && is_held_up(decide_flush, NULL));
    if (i) {
      pass(HOUR); /* an idle engine frees its memory */
      continue;
    }
    close_engine();
    open_engine();
  }
  OK(commit(&a));
  ck_assert(!is_locked("read") && !is_locked("m") && !is_held_up(decide_flush, NULL));
}
END_TEST

START_TEST(waiting_writes_keep_their_order_and_hold_up_no_other_client) {
  struct pending first, second, other, ending;
  struct write_stream connection = {0};
  start();
  OK(prepare(writing(begin(), "k"), &a, &alone));
  ck_assert_int_eq(submit(&first, &connection, decide_put, "k"), WAITING);
  pass(options.ack_timeout_ms / 2);
  ck_assert_int_eq(submit(&second, &connection, decide_put, "free"), WAITING);
  ck_assert_int_eq(submit(&other, NULL, decide_put, "free"), DW_OK);
  pass(options.ack_timeout_ms / 2 + 200);
  ck_assert(first.rc == DW_TIMEOUT && strstr(first.error, prepared_id_text(&a).text) && second.rc == DW_OK);

  submit(&first, &connection, decide_put, "k");
  submit(&second, &connection, decide_put, "free");
  OK(submit(&ending, &connection, prepared_step_decide, &(struct prepared_step){.action = PREPARED_COMMIT, .id = a}));
  ck_assert(first.rc == DW_OK && second.rc == DW_OK && ending.lsn < first.lsn && first.lsn < second.lsn);
  expect("k", "later");

  OK(prepare(writing(begin(), "k"), &b, &alone));
  submit(&first, NULL, decide_put, "k");
  close_engine();
  ck_assert(first.rc == DW_CLOSED && !first.lsn);
}
END_TEST

static int decide_prepare_later(void *id, struct write_view *v, dw_batch *out) {
  const int rc = write_view_prepare(v, id, &alone);
  return rc ? rc : decide_put("k", v, out);
}

START_TEST(prepares_share_reads_and_wait_only_for_earlier_ids) {
  struct pending p;
  start();
  OK(prepare(writing(reading(begin(), "rate"), "k"), &b, &alone));
  FAILS(prepare(reading(begin(), "k"), &a, &alone), DW_CONFLICT, prepared_id_text(&b).text);
  OK(prepare(reading(begin(), "rate"), &a, &alone));
  ck_assert_int_eq(submit(&p, NULL, decide_prepare_later, &c), WAITING);
  OK(commit(&b));
  step();
  ck_assert(p.rc == DW_OK && is_locked("rate"));
  OK(commit(&c));
  expect("k", "later");
}
END_TEST

START_TEST(a_failed_append_neither_takes_nor_releases_locks) {
  fault_env_destroy(faults);
  faults = fault_env_create(config.env);
  config.env = fault_env_env(faults);
  start();
  OK(prepare(writing(begin(), "k"), &a, &alone));
  fault_env_fail(faults, FAULT_PWRITEV, 1, DW_NO_SPACE, true);
  ck_assert_int_eq(prepare(writing(begin(), "other"), &b, &alone), DW_NO_SPACE);
  ck_assert_int_eq(commit(&a), DW_NO_SPACE);
  fault_env_fail(faults, FAULT_PWRITEV, 0, DW_OK, false);
  pass(HOUR);
  ck_assert(is_locked("k") && !is_locked("other"));
}
END_TEST

START_TEST(a_write_does_not_wait_for_a_prepare_whose_append_has_failed) {
  struct pending preparing = {.rc = WAITING}, waiting;
  fault_env_destroy(faults);
  faults = fault_env_create(config.env);
  config.env = fault_env_env(faults);
  start();
  OK(abort_it(&c)); /* enables the feature */
  fault_env_fail(faults, FAULT_PWRITEV, 1, DW_NO_SPACE, true);
  OK(conditional_write_async(e, NULL, NULL, &(struct conditional_write){decide_prepare_later, &a}, true, note,
                             &preparing));
  submit(&waiting, NULL, decide_put, "k"); /* in the same group */
  ck_assert(preparing.rc == DW_NO_SPACE && waiting.rc == DW_NO_SPACE);
  fault_env_fail(faults, FAULT_PWRITEV, 0, DW_OK, false);
}
END_TEST

/* The second round has commands whose arguments are large, although their requests have no operations yet. */
START_TEST(waiting_writes_leave_room_for_other_writes) {
  static struct pending waiting[16];
  struct pending p;
  start();
  e->memory.queue_count = 256;
  OK(prepare(writing(begin(), "k"), &a, &alone));
  const size_t room = _i ? 3 : 16;
  write_source_of_thread.expected_bytes = _i ? (uint32_t)(e->memory.queue / 16) : 0;
  for (size_t i = 0; i < room; i++) ck_assert_int_eq(submit(&waiting[i], NULL, decide_put, "k"), WAITING);
  ck_assert(submit(&p, NULL, decide_put, "k") == DW_TIMEOUT && !p.lsn && strstr(p.error, prepared_id_text(&a).text));
  OK(submit(&p, NULL, decide_put, "free"));
  write_source_of_thread.expected_bytes = 0;
  OK(commit(&a));
  step();
  for (size_t i = 0; i < room; i++) ck_assert_int_eq(waiting[i].rc, DW_OK);
}
END_TEST

static int decide_hash(void *id, struct write_view *v, dw_batch *out) {
  struct collection h = {0};
  uint64_t added = 0;
  int rc = write_view_prepare(v, id, &alone);
  if (rc == DW_OK)
    rc = collection_open(&h, &(struct keyspace){.log = v, .out = out}, NS_USER, (struct slice){(const uint8_t *)"h", 1},
                         VALUE_HASH);
  for (uint8_t i = 0; rc == DW_OK && i < 200; i++)
    rc = map_put(&h, (struct slice){&i, 1}, (struct slice){&i, 1}, &added);
  if (rc == DW_OK) rc = collection_save(&h, DID_HSET);
  collection_close(&h);
  return rc;
}

START_TEST(a_large_hash_can_be_prepared) {
  struct pending p;
  dw_value v;
  start();
  OK(submit(&p, NULL, decide_hash, &a));
  ck_assert(engine_features(e) & BLOCK_FEATURE_COLLECTIONS && is_locked("h"));
  ck_assert_int_eq(dw_hash_get(e, NULL, TEXT("h"), "\x64", 1, &v), DW_NOT_FOUND);
  OK(commit(&a));
  pass(HOUR); /* the cleanup of unused elements runs */
  close_engine();
  open_engine();
  OK(dw_hash_get(e, NULL, TEXT("h"), "\x64", 1, &v));
  dw_value_release(&v);
}
END_TEST

static uint64_t swept(void) {
  static dw_status status;
  for (int i = 0; i < 20; i++) pass(500);
  sweep_status(e, &status);
  return status.expired_keys + status.evicted_keys;
}

START_TEST(expiry_and_refunds_skip_locked_keys) {
  start();
  put("stock", "10"), put("free", "10");
  OK(dw_put_for(e, NULL, TEXT("locked"), "v", 1, 1000, NULL));
  OK(dw_put_for(e, NULL, TEXT("unlocked"), "v", 1, 1000, NULL));
  OK(dw_reserve(e, NULL, &b, TEXT("stock"), 4, 1000, NULL));
  OK(dw_reserve(e, NULL, &c, TEXT("free"), 4, 1000, NULL));
  dw_txn *t = reading(begin(), "locked");
  OK(dw_batch_add(dw_txn_batch(t), TEXT("stock"), -1, NULL));
  OK(prepare(t, &a, &alone));
  ck_assert_uint_eq(swept(), 1);
  expect("stock", "6"), expect("free", "10");
  OK(commit(&a));
  ck_assert_uint_eq(swept(), 2);
  expect("stock", "9");
}
END_TEST

START_TEST(many_refunds_for_a_locked_counter_hold_up_no_other_refund) {
  start();
  put("stock", "500"), put("free", "10");
  for (unsigned i = 0; i < 450; i++) {
    dw_token id = make_id(0);
    put_big_endian(id.bytes + 10, i, 4);
    OK(dw_reserve(e, NULL, &id, TEXT("stock"), 1, 1000, NULL));
  }
  OK(dw_reserve(e, NULL, &b, TEXT("free"), 4, 2000, NULL));
  OK(prepare(reading(begin(), "stock"), &a, &alone));
  (void)swept();
  expect("stock", "50"), expect("free", "10");
  OK(commit(&a));
  (void)swept();
  expect("stock", "500");
}
END_TEST

/* With an id, it prepares to remove the hash's expiry time. Otherwise it sets one. */
static int decide_hash_expiry(void *id, struct write_view *v, dw_batch *out) {
  struct collection h = {0};
  int rc = id ? write_view_prepare(v, id, &alone) : DW_OK;
  if (rc == DW_OK)
    rc = collection_open(&h, &(struct keyspace){.log = v, .out = out}, NS_USER, (struct slice){(const uint8_t *)"h", 1},
                         VALUE_HASH);
  h.deadline_ms = id ? 0 : write_view_now_ms(v) + 1000;
  if (rc == DW_OK) rc = collection_save(&h, DID_HSET);
  collection_close(&h);
  return rc;
}

/* The hash was made after the erasure. The counter is not linked, so another cluster's erasure has left it. */
START_TEST(the_cleanup_of_an_erasure_spares_locked_keys_that_have_expired) {
  struct erasure hash = {0}, counter = {.remote = true, .recorded_lsn = UINT64_MAX};
  struct erasure_set set = {0};
  struct pending p;
  dw_value v;
  start();
  OK(submit(&p, NULL, decide_hash, &a));
  OK(commit(&a));
  OK(submit(&p, NULL, decide_hash_expiry, NULL));
  OK(submit(&p, NULL, decide_hash_expiry, &b));
  put("stock", "10");
  OK(dw_reserve(e, NULL, &a, TEXT("stock"), 4, HOUR, NULL));
  OK(dw_put_for(e, NULL, TEXT("stock"), "6", 1, 1000, NULL));
  OK(prepare(writing(begin(), "stock"), &c, &alone));
  pass(2000);
  OK(erasure_set_name(&hash, TEXT("h"), false));
  OK(erasure_set_name(&counter, TEXT("stock"), false));
  OK(erasure_set_add(&set, _i ? &counter : &hash));
  OK(cleanup_other_records(&(struct cleanup){.e = e, .set = &set}));
  buf_free(&set.bytes);
  OK(commit(&b));
  OK(commit(&c));
  OK(dw_hash_get(e, NULL, TEXT("h"), "\x64", 1, &v));
  dw_value_release(&v);
  OK(dw_confirm(e, NULL, &a, NULL));
}
END_TEST

START_TEST(eviction_skips_locked_keys) {
  static char value[1000];
  options.max_bytes = 1u << 20;
  start();
  put("oldest", "v");
  OK(prepare(reading(begin(), "oldest"), &a, &alone));
  for (unsigned i = 0; i < 4000; i++) {
    OK(dw_put(e, NULL, &i, sizeof i, value, sizeof value, NULL));
    if (i % 100 == 0) pass(200);
  }
  ck_assert_uint_gt(swept(), 2000);
  expect("oldest", "v");
}
END_TEST

static int decide_link(void *prefix, struct write_view *v, dw_batch *out) {
  return merge_link_prefixes(v, out, (struct merge_prefixes){&(dw_bytes){TEXT(prefix)}, 1}, 0);
}

START_TEST(linked_keys_are_prepared_only_at_home_and_no_new_link_breaks_a_commit) {
  start();
  OK(dw_merge_set_name(e, "here"));
  OK(dw_merge_set_rule(e, TEXT("xh"), "home:here", 0));
  ck_assert(!is_held_up(decide_link, "x"));
  (void)swept();
  FAILS(prepare(writing(begin(), "x1"), &a, &alone), DW_NOT_HOME, "home:CLUSTER");
  FAILS(prepare(reading(begin(), "x1"), &a, &alone), DW_NOT_HOME, "home:CLUSTER");
  OK(prepare(writing(writing(begin(), "xh1"), "y1"), &a, &alone));
  ck_assert(is_locked("y1") && is_held_up(decide_link, "y") && !is_held_up(decide_link, "z"));
  OK(commit(&a));
  expect("xh1", "new");
  ck_assert(!is_held_up(decide_link, "y"));
}
END_TEST

/* ---- restores -------------------------------------------------------------------------------------- */

static void restore_with(struct erasure_set *erasures) {
  struct restore_dir *r;
  struct wal_cursor *cursor;
  const struct hash128 cluster = engine_cluster_id(e);
  const struct wal_pos genesis = wal_genesis(&cluster);
  snprintf(dir, sizeof dir, "%s/restored", root);
  OK(restore_dir_begin(config.env, dir, RESTORE_DIR_ROUND_BYTES, &r));
  OK(restore_dir_start(r, &cluster, 0, &genesis));
  OK(wal_cursor_open(engine_wal(e), &genesis, &cursor));
  for (struct wal_block *block; wal_cursor_next(cursor, UINT64_MAX, &block) == DW_OK; wal_block_unref(block))
    OK(restore_dir_append(r, block));
  wal_cursor_close(cursor);
  struct restore_dir_end end = {.time_ns = BEGIN_MS * 1000000, .erasures = erasures};
  OK(restore_dir_finish(r, &end));
  buf_free(&end.prepared);
  restore_dir_close(r, false);
  close_engine();
  config.store = NULL;
  open_engine();
}

START_TEST(a_restored_decider_answers_unknown_and_keeps_no_erased_key) {
  const dw_prepare_options o = {.decider = own_cluster, .participants = 2, .flags = RISK};
  struct erasure erased = {.requested_ms = BEGIN_MS + 1, .recorded_ms = BEGIN_MS + 1};
  struct erasure_set set = {0};
  dw_prepared entry;
  start();
  put("erased", "old");
  OK(prepare(writing(begin(), "k"), &a, &o));
  OK(prepare(writing(begin(), "erased"), &b, &o));
  OK(erasure_set_name(&erased, TEXT("erased"), false));
  OK(erasure_set_add(&set, &erased));
  restore_with(&set);
  buf_free(&set.bytes);
  OK(dw_prepared_get(e, NULL, &a, &entry));
  ck_assert(entry.restored && listed() == 1 && is_locked("k"));
  expect("erased", NULL);
  ck_assert(decision(&a, own_cluster) == DW_TXN_UNKNOWN && decision(&c, own_cluster) == DW_TXN_UNKNOWN);
  FAILS(commit(&a), DW_DIVERGED, "restored");
  FAILS(dw_prepared_abort(e, NULL, &a, 0, NULL), DW_DIVERGED, "restored");
  OK(dw_prepared_commit(e, NULL, &a, DW_PREPARED_FORCE, NULL));
  expect("k", "new");
}
END_TEST

static int commit_by_force(const dw_token *id) {
  return dw_prepared_commit(e, NULL, id, DW_PREPARED_FORCE, NULL);
}

START_TEST(after_a_gap_the_decider_decides_only_later_transactions) {
  const dw_prepare_options o = {.decider = own_cluster, .participants = 2, .flags = RISK};
  dw_history history;
  dw_prepared entry;
  start();
  OK(prepare(writing(begin(), "k"), &a, &o));
  OK(abort_it(&c));
  pass(60000);
  dw_token ahead = make_id(4); /* by a client whose clock is fast */
  put_big_endian(ahead.bytes, BEGIN_MS + atomic_load(&passed_ms) + HOUR / 2, 6);
  if (_i) OK(dw_declare_copy(e));
  close_engine();
  config.gap = _i ? DW_GAP_NONE : DW_GAP_FORCED;
  open_engine();
  config.gap = DW_GAP_NONE;
  OK(dw_history_get(e, &history));
  ck_assert(history.gap == (_i ? DW_GAP_COPY : DW_GAP_FORCED) && !history.unverified);
  for (int round = 0; round < 2; round++) { /* the second time, all ids are old */
    ck_assert(decision(&a, own_cluster) == DW_TXN_UNKNOWN && is_locked("k"));
    ck_assert_int_eq(abort_it(&a), DW_DIVERGED);
    ck_assert_int_eq(abort_it(&b), round ? DW_STALE : DW_DIVERGED);
    ck_assert(decision(&b, own_cluster) == DW_TXN_UNKNOWN);
    ck_assert(round || decision(&c, own_cluster) == DW_TXN_ABORTED);
    ck_assert_int_eq(commit(&a), DW_DIVERGED);
    ck_assert_int_eq(prepare(writing(begin(), "k2"), &b, &o), DW_STALE);
    pass(HOUR / 2 + 1000);
    ck_assert(decision(&ahead, own_cluster) == DW_TXN_UNKNOWN); /* its time has passed before the first question */
    const dw_token fresh = make_id(5), unheard = make_id(6), orphan = make_id(8);
    OK(prepare(writing(begin(), "k2"), &orphan, &o));
    ck_assert(decision(&orphan, own_cluster) == DW_TXN_ABORTED);
    OK(prepare(writing(begin(), "k2"), &fresh, &o));
    OK(commit(&fresh));
    ck_assert(decision(&unheard, own_cluster) == DW_TXN_UNKNOWN);
    OK(abort_it(&unheard));
    ck_assert(decision(&unheard, own_cluster) == DW_TXN_UNKNOWN);
    ck_assert_int_eq(prepare(writing(begin(), "k2"), &unheard, &o), DW_CONFLICT);
    pass(3 * HOUR);
    const dw_token cleanup = make_id(7);
    OK(abort_it(&cleanup)); /* a step deletes the expired outcomes */
  }
  OK(dw_prepared_get(e, NULL, &a, &entry));
  ck_assert(entry.restored && entry.predates_gap);
  OK(commit_by_force(&a));
  pass(3 * HOUR);
  const dw_token cleanup = make_id(7);
  OK(abort_it(&cleanup));
  ck_assert(listed() == 3 && decision(&a, own_cluster) == DW_TXN_COMMITTED); /* all three commits are unconfirmed */
  expect("k", "new");
}
END_TEST

static dw_token id_in(uint64_t ms, uint8_t n) {
  dw_token id = make_id(n);
  put_big_endian(id.bytes, BEGIN_MS + atomic_load(&passed_ms) + ms, 6);
  return id;
}

/* The clock is five hours behind at the gap, so the lost transaction seems to be from the future. */
START_TEST(a_slow_clock_at_a_gap_invents_no_decision) {
  const dw_prepare_options two = {.decider = own_cluster, .participants = 2, .flags = RISK};
  start();
  OK(prepare(writing(begin(), "earlier"), &a, &two));
  const dw_token lost = id_in(5 * HOUR, 4);
  if (_i)
    restore_with(NULL);
  else
    OK(dw_declare_copy(e));
  const struct hash128 cluster = engine_cluster_id(e);
  hash128_hex(&cluster, own_cluster);
  ck_assert(decision(&lost, own_cluster) == DW_TXN_UNKNOWN);
  OK(dw_prepared_abort(e, NULL, &lost, RISK, NULL));
  ck_assert(decision(&lost, own_cluster) == DW_TXN_UNKNOWN);
  ck_assert_int_eq(commit(&lost), DW_NOT_FOUND);
  pass(60000);
  b = make_id(5); /* the other participant of this commit has a slow clock too */
  OK(prepare(writing(begin(), "k"), &b, &two));
  OK(commit(&b));
  ck_assert(decision(&lost, own_cluster) == DW_TXN_UNKNOWN);
  pass(7 * HOUR);
  ck_assert(decision(&lost, own_cluster) == DW_TXN_UNKNOWN);
}
END_TEST

static dw_token marked(dw_token id) {
  dw_history history;
  OK(dw_history_get(e, &history));
  id_mark(&id, history.gap_epoch);
  return id;
}

START_TEST(after_a_gap_only_an_id_with_its_mark_is_aborted_unheard) {
  start();
  pass(1000);
  OK(dw_declare_copy(e));
  pass(1000);
  a = marked(a), b = marked(make_id(4)), c = marked(id_in(HOUR / 2, 5));
  ck_assert_msg(decision(&a, own_cluster) == DW_TXN_UNKNOWN, "the time in the id is before the gap");
  const dw_prepare_options o = {.decider = own_cluster, .participants = 2, .flags = RISK};
  OK(prepare(writing(begin(), "k"), &a, &o)); /* its caller's clock is slow */
  ck_assert(decision(&a, own_cluster) == DW_TXN_ABORTED);
  ck_assert(decision(&b, own_cluster) == DW_TXN_ABORTED);
  OK(dw_declare_copy(e));
  ck_assert_msg(decision(&c, own_cluster) == DW_TXN_UNKNOWN, "the mark of an earlier gap was accepted");
  pass(1000);
  c = marked(make_id(6));
  pass(2 * HOUR);
  ck_assert(decision(&c, own_cluster) == DW_TXN_FORGOTTEN);
}
END_TEST

static bool predates_gap(const dw_token *id) {
  dw_prepared entry;
  OK(dw_prepared_get(e, NULL, id, &entry));
  return entry.restored;
}

static uint64_t a_year_later(struct env *env) {
  (void)env;
  return (BEGIN_MS + HOUR * 24 * 365) * 1000000;
}

/* The clock is a year ahead only while the gap is recorded. It then stands still until a second gap. */
START_TEST(a_fast_clock_at_a_gap_stops_no_later_transaction) {
  const dw_prepare_options o = {.decider = own_cluster, .participants = 2, .flags = RISK};
  dw_history history;
  start();
  OK(prepare(writing(begin(), "earlier"), &a, &o));
  struct env_ops ops = *config.env->ops;
  const struct env_ops *right = config.env->ops;
  ops.wall_ns = a_year_later;
  config.env->ops = &ops;
  OK(dw_declare_copy(e));
  config.env->ops = right;
  OK(dw_history_get(e, &history));
  ck_assert_uint_gt(history.gap_ms, dw_now_ms(e) + HOUR);
  OK(prepare(writing(begin(), "k"), &b, &o));
  ck_assert(predates_gap(&a) && !predates_gap(&b));
  OK(dw_declare_copy(e));
  ck_assert(predates_gap(&a) && predates_gap(&b));
  pass(1000);
  c = make_id(4);
  OK(prepare(writing(begin(), "k2"), &c, &o));
  OK(commit(&c));
  ck_assert(decision(&a, own_cluster) == DW_TXN_UNKNOWN && decision(&b, own_cluster) == DW_TXN_UNKNOWN);
}
END_TEST

/* ---- the status ------------------------------------------------------------------------------------ */

static uint64_t counted(void) {
  struct prepared_summary s;
  OK(prepared_summary_get(e, &s));
  return s.count;
}

START_TEST(a_long_list_is_counted_only_in_the_background) {
  struct prepared_summary s;
  start();
  for (unsigned i = 0; i < 600; i++) {
    dw_token id = make_id((uint8_t)i);
    id.bytes[14] = (uint8_t)(1 + i / 256);
    OK(prepare(begin(), &id, &alone));
  }
  ck_assert_uint_eq(counted(), 600);
  prepared_summary_refresh(e);
  OK(prepare(begin(), &a, &alone));
  pass(HOUR / 2);
  OK(prepared_summary_get(e, &s));
  ck_assert(s.count == 600 && s.oldest_ms >= HOUR / 2);
  prepared_summary_refresh(e);
  ck_assert_uint_eq(counted(), 601);
}
END_TEST

/* ---- threads --------------------------------------------------------------------------------------- */

#define ROUNDS 100

static void *add_many(void *prepares) {
  for (int i = 0; i < ROUNDS;) {
    dw_token id;
    dw_txn *t = begin();
    OK(dw_token_make(&id));
    OK(dw_batch_add(dw_txn_batch(t), TEXT("n"), 1, NULL));
    const int rc = prepares ? dw_txn_prepare(t, NULL, &id, &alone, NULL) : dw_txn_commit(t, NULL, NULL);
    dw_txn_destroy(t);
    if (rc == DW_CONFLICT) continue;
    OK(rc);
    if (prepares) OK(commit(&id));
    i++;
  }
  return NULL;
}

static bool a_write_waits_for_a_lock(void) {
  engine_lock(e);
  const bool waits = e->writers.lock_waits.list.head != NULL;
  engine_unlock(e);
  return waits;
}

static void *time_out_at_lock(void *arg) {
  AWAIT("a write to wait for the lock", a_write_waits_for_a_lock());
  test_clock_skip_ms(options.ack_timeout_ms);
  return arg;
}

#define WAITS_FOR_LOCK_OF(id, call)                                                                                    \
  do {                                                                                                                 \
    pthread_t skipper;                                                                                                 \
    ck_assert_int_eq(pthread_create(&skipper, NULL, time_out_at_lock, NULL), 0);                                       \
    FAILS(call, DW_TIMEOUT, prepared_id_text(id).text);                                                                \
    pthread_join(skipper, NULL);                                                                                       \
  } while (0)

START_TEST(blocking_calls_wait_for_locks_and_lose_no_update) {
  pthread_t threads[4];
  dw_lsn lsn;
  test_clock_start();
  config = (struct engine_config){.threads = true};
  start();
  OK(dw_token_make(&a));
  OK(prepare(writing(begin(), "user:1"), &a, &alone));
  WAITS_FOR_LOCK_OF(&a, dw_put(e, NULL, TEXT("user:1"), "v", 1, &lsn));
  ck_assert_uint_eq(lsn, 0);
  WAITS_FOR_LOCK_OF(&a, dw_erase(e, NULL, TEXT("user:"), DW_ERASE_PREFIX, NULL));
  WAITS_FOR_LOCK_OF(&a, dw_erase(e, NULL, TEXT("user:1"), 0, NULL));
  for (int i = 0; i < 4; i++) pthread_create(&threads[i], NULL, add_many, i % 2 ? e : NULL);
  for (int i = 0; i < 4; i++) pthread_join(threads[i], NULL);
  expect("n", "400");
}
END_TEST

static void teardown(void) {
  engine_fixture_end();
  test_clock_end();
}

int main(void) {
  Suite *s = suite_create("engine_prepared");
  TCase *t = tcase_create("prepared");
  tcase_add_checked_fixture(t, own_time_start, teardown);
  tcase_add_test(t, writes_appear_at_the_commit_and_steps_can_be_repeated);
  tcase_add_test(t, a_late_prepare_fails_before_and_after_its_abort_is_deleted);
  tcase_add_test(t, a_decision_stays_until_every_participant_has_confirmed);
  tcase_add_test(t, bad_prepares_store_and_lock_nothing);
  tcase_add_test(t, in_semi_sync_mode_the_steps_wait_for_a_follower_and_never_degrade);
  tcase_add_test(t, a_first_prepare_that_is_only_in_the_log_holds_its_locks);
  tcase_add_test(t, a_policy_that_is_set_after_the_prepare_does_not_refuse_the_commit);
  tcase_add_test(t, the_later_steps_wait_for_the_followers_and_regions_that_the_prepare_asked_for);
  tcase_add_test(t, a_full_disk_refuses_a_prepare_but_not_its_commit_or_abort);
  tcase_add_test(t, what_was_read_or_written_stays_locked_after_a_restart);
  tcase_add_test(t, waiting_writes_keep_their_order_and_hold_up_no_other_client);
  tcase_add_test(t, prepares_share_reads_and_wait_only_for_earlier_ids);
  tcase_add_test(t, a_failed_append_neither_takes_nor_releases_locks);
  tcase_add_test(t, a_write_does_not_wait_for_a_prepare_whose_append_has_failed);
  tcase_add_loop_test(t, waiting_writes_leave_room_for_other_writes, 0, 2);
  tcase_add_test(t, a_large_hash_can_be_prepared);
  tcase_add_test(t, expiry_and_refunds_skip_locked_keys);
  tcase_add_test(t, many_refunds_for_a_locked_counter_hold_up_no_other_refund);
  tcase_add_loop_test(t, the_cleanup_of_an_erasure_spares_locked_keys_that_have_expired, 0, 2);
  tcase_add_test(t, eviction_skips_locked_keys);
  tcase_add_test(t, linked_keys_are_prepared_only_at_home_and_no_new_link_breaks_a_commit);
  tcase_add_test(t, a_restored_decider_answers_unknown_and_keeps_no_erased_key);
  tcase_add_loop_test(t, after_a_gap_the_decider_decides_only_later_transactions, 0, 2);
  tcase_add_loop_test(t, a_slow_clock_at_a_gap_invents_no_decision, 0, 2);
  tcase_add_test(t, after_a_gap_only_an_id_with_its_mark_is_aborted_unheard);
  tcase_add_test(t, a_fast_clock_at_a_gap_stops_no_later_transaction);
  tcase_add_test(t, a_long_list_is_counted_only_in_the_background);
  tcase_add_test(t, blocking_calls_wait_for_locks_and_lose_no_update);
  suite_add_tcase(s, t);
  return check_main(s);
}
