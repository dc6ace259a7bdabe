/* Tests multi-primary merging with three engines in one process. `pull` plays a link: it merges a whole snapshot. */
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "dabbawal_admin.h"
#include "engine/collections/map.h"
#include "engine/collections/records.h"
#include "engine/commit/batch_v2.h"
#include "engine/core/internal.h"
#include "engine/erasure/internal.h"
#include "engine/expiry/sweep.h"
#include "engine/expiry/ttl.h"
#include "engine/merge/recovery/recovery.h"
#include "engine/merge/stability.h"
#include "engine/residency/linked_copies.h"
#include "engine/txn/counter.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "wal/base/service/clock.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_last_error())
#define FAILS(call, code, words)                                                                                       \
  do {                                                                                                                 \
    ck_assert_int_eq(call, code);                                                                                      \
    ck_assert_msg(strstr(dw_last_error(), words), "%s", dw_last_error());                                              \
  } while (0)
#define TEXT(s) (s), strlen(s)
#define IS(cluster, key, text) ck_assert_str_eq(value(cluster, key), text)
#define LARGE 300u
#define HOUR_MS 3600000ull

enum { A, B, C, CLUSTERS };
static dw_engine *engines[CLUSTERS];
static bool streams; /* as with commits from a log, `pull` does not show what the source has dropped */
static const char *const names[] = {"a", "b", "c"};
static const dw_bytes linked = {"x", 1};
static const struct merge_prefixes prefixes = {&linked, 1};

static void open_cluster(int i) {
  char path[300];
  snprintf(path, sizeof path, "%s/%s", root, names[i]);
  OK(engine_open(path, &options, &config, &engines[i]));
}

static void restart(int i) {
  OK(engine_close(engines[i]));
  open_cluster(i);
}

static void copy_files(int i, const char *from, const char *to) {
  char command[1000];
  OK(engine_close(engines[i]));
  snprintf(command, sizeof command, "cd '%s' && rm -rf %s && cp -a %s %s", root, to, from, to);
  ck_assert_int_eq(system(command), 0); /* NOLINT(cert-env33-c) */
  open_cluster(i);
}

static void back_up(int i) {
  copy_files(i, names[i], "backup");
}

/* The cluster loses its commits since back_up, as in a failover or a restore. */
static void lose_commits(int i) {
  copy_files(i, "backup", names[i]);
}

static atomic_uint_fast64_t clock_ahead_ms;

static atomic_uint_fast64_t stall_ms, stalled_ms; /* each reading of the wall clock takes stall_ms */

static uint64_t wall_ns(struct env *env) {
  stalled_ms += stall_ms;
  return env_posix()->ops->wall_ns(env) + clock_ahead_ms * 1000000u;
}

static _Thread_local uint64_t passed_ms; /* other threads would sleep for that long */

static uint64_t mono_ns(struct env *env) {
  return env_posix()->ops->mono_ns(env) + (passed_ms + stalled_ms) * 1000000u;
}

static void write_with(int i, write_decide_fn decide, void *arg) {
  OK(conditional_write(engines[i], NULL, NULL, &(struct conditional_write){decide, arg}, NULL));
}

static dw_merge_status status(int i) {
  dw_merge_status s;
  OK(dw_merge_get_status(engines[i], &s));
  return s;
}

static int decide_link(void *arg, struct write_view *v, dw_batch *out) {
  (void)arg;
  return merge_link_prefixes(v, out, prefixes, 0);
}

static void link_all(void) {
  for (int i = 0; i < CLUSTERS; i++) write_with(i, decide_link, NULL);
  for (int i = 0; i < CLUSTERS; i++) AWAIT("the records of existing keys", !status(i).pending_prefixes);
}

static void start(void) {
  static const char *const rules[][2] = {{"xc", "counter"},  {"xh", "hash"},   {"xs", "set"},
                                         {"xp", "prefer:a"}, {"xo", "home:a"}, {"xb", "bounded"}};
  static struct env_ops ops;
  static struct env env = {&ops};
  engine_fixture_start();
  options.durability = DW_DURABILITY_OS;
  ops = *env_posix()->ops;
  ops.wall_ns = wall_ns;
  ops.mono_ns = mono_ns;
  config.env = &env;
  clock_ahead_ms = stalled_ms = 0;
  streams = false;
  for (int i = 0; i < CLUSTERS; i++) {
    open_cluster(i);
    OK(dw_merge_set_name(engines[i], names[i]));
    for (size_t k = 0; k < sizeof rules / sizeof *rules; k++)
      OK(dw_merge_set_rule(engines[i], TEXT(rules[k][0]), rules[k][1], 0));
  }
}

static void setup(void) {
  start();
  link_all();
}

static void teardown(void) {
  for (int i = 0; i < CLUSTERS; i++) OK(engine_close(engines[i]));
  engine_fixture_end();
}

/* ---- a link ---------------------------------------------------------------------------------------- */

struct transfer {
  dw_snapshot *source, *target;
  struct merge_summary summary;
  struct merge_filter *filter;
  struct merge_filter *puller; /* if set, the records that it does not need are left out */
};

static int ignore(void *arg, const char *val, size_t n) {
  (void)arg, (void)val, (void)n;
  return DW_OK;
}

static int merge_side(const struct transfer *t, bool absent, struct write_view *v, dw_batch *out) {
  struct value_head head;
  dw_iter *it;
  int rc = engine_snapshot_iter(absent ? t->target : t->source, NS_MERGE_STATE, NULL, true, &it);
  if (rc) return rc;
  for (dw_iter_seek_first(it); rc == DW_OK && dw_iter_valid(it); dw_iter_next(it)) {
    dw_bytes key, record;
    key.data = dw_iter_key(it, &key.size);
    record.data = dw_iter_value(it, &record.size);
    if (t->puller && !merge_filter_needs(t->puller, slice_of_bytes(linked), record)) continue;
    if (!absent)
      rc = merge_incoming(v, out, key, record, streams ? NULL : t->filter, NULL, NULL);
    else if (engine_snapshot_look(t->source, NS_MERGE_STATE, key.data, key.size, &head, ignore, NULL))
      rc = merge_incoming(v, out, key, (dw_bytes){0}, t->filter, NULL, NULL);
  }
  dw_iter_destroy(it);
  return rc;
}

static dw_bytes bytes_of_buf(const struct buf *b) {
  return (dw_bytes){b->data, b->len};
}

static int decide_pull(void *arg, struct write_view *v, dw_batch *out) {
  const struct transfer *t = arg;
  int rc = merge_side(t, false, v, out);
  if (rc == DW_OK && !streams) rc = merge_side(t, true, v, out);
  if (rc == DW_OK) rc = merge_incoming_end(v, out);
  return rc ? rc : merge_incoming_progress(v, out, prefixes, bytes_of_buf(&t->summary.progress));
}

static struct transfer read_from(int from) {
  struct transfer t = {0};
  OK(dw_snapshot_create(engines[from], NULL, &t.source));
  OK(merge_summary_read(engines[from], t.source, prefixes, &t.summary));
  return t;
}

static void deliver(int to, struct transfer *t) {
  dw_snapshot_destroy(t->target);
  OK(dw_snapshot_create(engines[to], NULL, &t->target));
  OK(merge_filter_create((dw_bytes){0}, bytes_of_buf(&t->summary.progress), &t->filter));
  write_with(to, decide_pull, t);
  merge_filter_destroy(t->filter);
  merge_summary_free(&t->summary);
  dw_snapshot_destroy(t->source);
  dw_snapshot_destroy(t->target);
}

static void pull(int to, int from) {
  struct transfer t = read_from(from);
  deliver(to, &t);
}

/* Goes around a ring until every cluster has everything, and knows that the others have. */
static void exchange(void) {
  for (int i = 0; i < 3 * CLUSTERS; i++) pull((i + 1) % CLUSTERS, i % CLUSTERS);
}

/* ---- reading and writing --------------------------------------------------------------------------- */

static const char *text_of(int rc, dw_value *v) {
  static char text[64];
  if (rc == DW_NOT_FOUND) return "-";
  OK(rc);
  snprintf(text, sizeof text, "%.*s", (int)v->size, v->data);
  dw_value_release(v);
  return text;
}

static const char *value(int i, const char *key) {
  dw_value v;
  return text_of(dw_get(engines[i], NULL, TEXT(key), &v), &v);
}

static const char *field(int i, const char *key, const char *name) {
  dw_value v;
  return text_of(dw_hash_get(engines[i], NULL, TEXT(key), TEXT(name), &v), &v);
}

static void everywhere(const char *key, const char *text) {
  for (int i = 0; i < CLUSTERS; i++) IS(i, key, text);
}

static int set(int i, const char *key, const char *val) {
  return dw_put(engines[i], NULL, TEXT(key), TEXT(val), NULL);
}

static int del(int i, const char *key) {
  return dw_delete(engines[i], NULL, TEXT(key), NULL);
}

static int add(int i, const char *key, int64_t delta) {
  return dw_add(engines[i], NULL, TEXT(key), delta, NULL, NULL, NULL);
}

static int hset(int i, const char *key, const char *name, const char *val) {
  return dw_hash_put(engines[i], NULL, NULL, TEXT(key), &(dw_field){{TEXT(name)}, {TEXT(val)}}, 1, NULL, NULL);
}

/* Returns the number of merge records. Sets *bytes to their size. */
static size_t count_records(int i, size_t *bytes) {
  dw_iter *it;
  size_t count = 0, n, total = 0;
  OK(engine_iter(engines[i], NULL, NS_MERGE_STATE, NULL, true, &it));
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it), count++, total += n) dw_iter_value(it, &n);
  dw_iter_destroy(it);
  if (bytes) *bytes = total;
  return count;
}

static size_t records(int i, size_t *bytes) {
  merge_collect_soon(engines[i]);
  return count_records(i, bytes);
}

static int describe(void *text, const dw_conflict *c) {
  snprintf(text, 100, "%.*s=%.*s of %s lost to %s", (int)c->key.size, (const char *)c->key.data, (int)c->value.size,
           (const char *)c->value.data, c->cluster, c->winner);
  return DW_OK;
}

/* ---- the tests ------------------------------------------------------------------------------------- */

START_TEST(an_overwrite_is_no_conflict_and_idle_clusters_stop_writing) {
  OK(set(A, "x1", "one"));
  OK(set(A, "other", "local"));
  pull(B, A);
  OK(set(B, "x1", "two"));
  exchange();
  everywhere("x1", "two");
  IS(B, "other", "-");
  const dw_lsn before = engine_read_point(engines[B]).lsn;
  exchange();
  ck_assert_uint_eq(engine_read_point(engines[B]).lsn, before);
  for (int i = 0; i < CLUSTERS; i++) ck_assert_uint_eq(status(i).conflicts, 0);
  ck_assert_uint_eq(status(A).clusters, 2);
}
END_TEST

START_TEST(a_losing_value_is_logged_and_can_be_restored) {
  char text[100];
  OK(set(A, "xp", "first"));
  OK(set(B, "xp", "second"));
  exchange();
  everywhere("xp", "first");
  ck_assert_uint_eq(status(B).conflicts, 1);
  OK(dw_conflict_get(engines[B], 1, describe, text));
  ck_assert_str_eq(text, "xp=second of b lost to a");
  FAILS(dw_conflict_restore(engines[B], NULL, 2, NULL), DW_NOT_FOUND, "no conflict 2");
  OK(dw_conflict_restore(engines[B], NULL, 1, NULL));
  exchange();
  everywhere("xp", "second");
}
END_TEST

static atomic_bool holds_log;

static bool has_queued_write(dw_engine *engine) {
  engine_lock(engine);
  const bool queued = engine->writers.queue.head;
  engine_unlock(engine);
  return queued;
}

static int decide_erasure_before_next_write(void *arg, struct write_view *v, dw_batch *out) {
  struct erasure r = {.id = {{1}}, .stage = ERASURE_DELETED, .requested_ms = write_view_now_ms(v)};
  (void)arg;
  if (!atomic_exchange(&holds_log, true)) AWAIT("the next write", has_queued_write(engines[B]));
  OK(erasure_set_name(&r, TEXT("xp"), false));
  return erasure_put(v, out, &r, false);
}

static void *record_erasure(void *arg) {
  write_with(B, decide_erasure_before_next_write, arg);
  return NULL;
}

/* If a background write ends the wait early, the restore already finds the conflict erased. */
START_TEST(a_conflict_is_not_restored_if_an_erasure_overtakes_the_call) {
  pthread_t eraser;
  OK(set(A, "xp", "first"));
  OK(set(B, "xp", "second"));
  exchange();
  OK(dw_erase(engines[B], NULL, TEXT("other"), 0, NULL));
  ck_assert_int_eq(pthread_create(&eraser, NULL, record_erasure, NULL), 0);
  AWAIT("the log to be held", holds_log);
  const int rc = dw_conflict_restore(engines[B], NULL, 1, NULL);
  pthread_join(eraser, NULL);
  ck_assert_int_eq(rc, DW_NOT_FOUND);
  ck_assert_str_ne(value(B, "xp"), "second");
}
END_TEST

START_TEST(the_conflict_log_is_bounded) {
  for (int i = A; i <= B; i++) {
    dw_batch *b = dw_batch_create();
    char key[16];
    for (unsigned k = 0; k < DW_MAX_CONFLICTS + 5; k++)
      OK(dw_batch_put(b, key, (size_t)snprintf(key, sizeof key, "x%u", k), TEXT(names[i])));
    OK(dw_write(engines[i], NULL, b, NULL));
    dw_batch_destroy(b);
  }
  pull(A, B);
  ck_assert_uint_eq(status(A).conflicts, DW_MAX_CONFLICTS);
  ck_assert_uint_eq(status(A).conflicts_total, DW_MAX_CONFLICTS + 5);
  char text[100];
  ck_assert_int_eq(dw_conflict_get(engines[A], 5, describe, text), DW_NOT_FOUND);
  OK(dw_conflicts_list(engines[A], 0, 3, describe, text));
}
END_TEST

START_TEST(counters_add_up_across_restarts_and_a_reset_keeps_unseen_steps) {
  for (int i = 0; i < CLUSTERS; i++) OK(add(i, "xc", 10 * (i + 1)));
  restart(A);
  OK(add(A, "xc", -1));
  exchange();
  everywhere("xc", "59");
  OK(set(A, "xc", "100"));
  OK(add(B, "xc", 5));
  exchange();
  everywhere("xc", "105");
  OK(del(A, "xc"));
  OK(add(C, "xc", 2));
  exchange();
  everywhere("xc", "2");
  ck_assert_int_eq(set(A, "xc", "text"), DW_INVALID);
  ck_assert_int_eq(add(A, "xc", MERGE_COUNTER_MAX), DW_INVALID);
  IS(A, "xc", "2");
}
END_TEST

static int decide_many_increments(void *arg, struct write_view *v, dw_batch *out) {
  char key[16];
  (void)arg;
  for (unsigned k = 0; k < LARGE; k++) {
    OK(batch_put_in(out, NS_USER, key, (size_t)snprintf(key, sizeof key, "xc%u", k), "1", 1));
    OK(write_view_note_increment(v, k, 1));
  }
  return DW_OK;
}

START_TEST(a_commit_may_have_any_number_of_increments) {
  write_with(A, decide_many_increments, NULL);
  write_with(B, decide_many_increments, NULL);
  exchange();
  everywhere("xc299", "2");
}
END_TEST

START_TEST(hashes_merge_by_field) {
  char name[16];
  for (unsigned k = 0; k < (_i ? LARGE : 3); k++) {
    snprintf(name, sizeof name, "f%u", k);
    OK(hset(A, "xh", name, "old"));
  }
  exchange();
  OK(hset(A, "xh", "f0", "a"));
  OK(hset(B, "xh", "f1", "b"));
  OK(dw_hash_delete(engines[C], NULL, NULL, TEXT("xh"), &(dw_bytes){TEXT("f2")}, 1, NULL, NULL));
  exchange();
  for (int i = 0; i < CLUSTERS; i++) {
    ck_assert_str_eq(field(i, "xh", "f0"), "a");
    ck_assert_str_eq(field(i, "xh", "f1"), "b");
    ck_assert_str_eq(field(i, "xh", "f2"), "-");
    ck_assert_uint_eq(status(i).conflicts, 0);
  }
  OK(del(A, "xh"));
  OK(hset(B, "xh", "new", "b"));
  exchange();
  for (int i = 0; i < CLUSTERS; i++) {
    ck_assert_str_eq(field(i, "xh", "f0"), "-");
    ck_assert_str_eq(field(i, "xh", "new"), "b");
  }
}
END_TEST

START_TEST(fields_that_only_move_are_not_written_again) {
  char name[16];
  OK(hset(A, "xh", "first", "old"));
  OK(hset(A, "xh", "other", "old"));
  exchange();
  OK(hset(B, "xh", "first", "b"));
  for (unsigned k = 0; k < LARGE; k++) { /* the hash becomes large */
    snprintf(name, sizeof name, "f%u", k);
    OK(hset(A, "xh", name, "old"));
  }
  pull(B, A);
  OK(hset(B, "xh", name, "b"));
  OK(dw_hash_delete(engines[A], NULL, NULL, TEXT("xh"), &(dw_bytes){TEXT("other")}, 1, NULL, NULL));
  exchange();
  ck_assert_str_eq(field(C, "xh", "first"), "b");
  ck_assert_str_eq(field(C, "xh", name), "b");
  ck_assert_uint_eq(status(B).conflicts, 0);
}
END_TEST

START_TEST(an_add_wins_over_a_concurrent_remove) {
  const dw_bytes both[] = {{TEXT("m")}, {TEXT("n")}};
  OK(dw_set_add(engines[A], NULL, NULL, TEXT("xs"), both, 2, NULL, NULL));
  pull(B, A);
  if (_i) pull(C, A); /* C then adds a member that it has */
  OK(dw_set_add(engines[C], NULL, NULL, TEXT("xs"), both, 1, NULL, NULL));
  OK(dw_set_remove(engines[B], NULL, NULL, TEXT("xs"), both, 2, NULL, NULL));
  exchange();
  for (int i = 0; i < CLUSTERS; i++) {
    OK(dw_set_find(engines[i], NULL, TEXT("xs"), TEXT("m")));
    ck_assert_int_eq(dw_set_find(engines[i], NULL, TEXT("xs"), TEXT("n")), DW_NOT_FOUND);
  }
}
END_TEST

static int decide_rename(void *arg, struct write_view *v, dw_batch *out) {
  const char *const *keys = arg;
  struct collection c;
  int rc = collection_open(&c, &(struct keyspace){.log = v, .out = out}, NS_USER,
                           (struct slice){(const uint8_t *)TEXT(keys[0])}, VALUE_HASH);
  if (rc == DW_OK) rc = collection_rename(&c, NS_USER, (struct slice){(const uint8_t *)TEXT(keys[1])}, DID_RENAME);
  collection_close(&c);
  return rc;
}

START_TEST(a_rename_moves_all_fields_into_and_out_of_a_linked_prefix) {
  char name[16];
  for (unsigned k = 0; k < (_i ? LARGE : 3); k++) {
    snprintf(name, sizeof name, "f%u", k);
    OK(hset(A, "local", name, "v"));
  }
  OK(hset(A, "xh", "replaced", "v"));
  write_with(A, decide_rename, (const char *[]){"local", "xh"});
  exchange();
  ck_assert_str_eq(field(C, "xh", "f2"), "v");
  ck_assert_str_eq(field(C, "xh", "replaced"), "-");
  write_with(B, decide_rename, (const char *[]){"xh", "local"});
  exchange();
  everywhere("xh", "-");
}
END_TEST

START_TEST(what_a_rule_cannot_merge_is_refused) {
  FAILS(hset(A, "x1", "f", "v"), DW_UNSUPPORTED, "lww");
  FAILS(set(A, "xh", "v"), DW_UNSUPPORTED, "hash");
  FAILS(set(B, "xo", "v"), DW_NOT_HOME, "cluster a");
  FAILS(add(A, "x1", 1), DW_UNSUPPORTED, "would lose such increments");
  OK(add(A, "xo", 1));
  FAILS(dw_merge_set_name(engines[A], "z"), DW_INVALID, "linked");
  FAILS(dw_merge_set_rule(engines[A], TEXT("y"), "home:", 0), DW_INVALID, "unknown merge rule");
  OK(set(A, "x1", "v"));
  FAILS(dw_merge_set_rule(engines[A], TEXT("x1"), "counter", 0), DW_INVALID, "x1");
  OK(dw_merge_set_rule(engines[A], TEXT("x1"), "prefer:b", 0));
  struct transfer t[] = {read_from(A), read_from(B)};
  FAILS(merge_rules_compare("b", bytes_of_buf(&t[B].summary.rules), "a", bytes_of_buf(&t[A].summary.rules), NULL),
        DW_CONFLICT, "a has prefer:b (version 1), but b has lww");
  deliver(C, &t[A]);
  deliver(C, &t[B]);
  OK(dw_merge_set_rule(engines[B], TEXT("xo"), "prefer:b", 0));
  OK(dw_merge_set_rule(engines[B], TEXT("xo"), "home:b", 0)); /* a later version, but no move */
  pull(A, B);
  OK(set(A, "xo", "still the home"));
}
END_TEST

START_TEST(a_home_moves_with_its_last_writes_or_by_force) {
  OK(set(A, "xo", "a"));
  FAILS(dw_merge_set_rule(engines[B], TEXT("xo"), "home:b", 0), DW_NOT_HOME, "current home");
  OK(dw_merge_set_rule(engines[A], TEXT("xo"), "home:b", 0));
  ck_assert_int_eq(set(A, "xo", "late"), DW_NOT_HOME);
  ck_assert_int_eq(set(B, "xo", "early"), DW_NOT_HOME);
  pull(B, A);
  IS(B, "xo", "a");
  OK(set(B, "xo", "b"));
  exchange();
  OK(dw_merge_set_rule(engines[C], TEXT("xo"), "home:c", DW_MERGE_FORCE));
  OK(set(C, "xo", "c"));
  exchange();
  everywhere("xo", "c");
  FAILS(del(B, "xo"), DW_NOT_HOME, "cluster c");
}
END_TEST

START_TEST(a_ttl_travels_and_its_expiry_leaves_no_record) {
  dw_key_info sent, merged;
  OK(dw_put_for(engines[A], NULL, TEXT("x1"), TEXT("long"), 3600000, NULL));
  OK(dw_put_for(engines[A], NULL, TEXT("x2"), TEXT("short"), 20, NULL));
  exchange();
  everywhere("x1", "long");
  OK(dw_key_describe(engines[A], NULL, TEXT("x1"), &sent));
  OK(dw_key_describe(engines[C], NULL, TEXT("x1"), &merged));
  ck_assert_uint_eq(merged.deadline_ms, sent.deadline_ms);
  AWAIT("the expired key's record to go", (exchange(), records(B, NULL) == 1));
  everywhere("x2", "-");
}
END_TEST

static int decide_flush(void *arg, struct write_view *v, dw_batch *out) {
  (void)arg, (void)v;
  return batch_delete_range(out, NS_USER, NULL);
}

START_TEST(a_flush_deletes_what_the_cluster_has_seen) {
  OK(set(A, "x1", "v"));
  OK(hset(A, "xh", "f", "v"));
  OK(set(B, "other", "v"));
  exchange();
  OK(set(B, "x2", "v"));
  write_with(C, decide_flush, NULL);
  exchange();
  everywhere("x1", "-");
  everywhere("xh", "-");
  everywhere("x2", "v");
  IS(B, "other", "v");
}
END_TEST

START_TEST(a_tombstone_waits_for_all_and_a_late_copy_does_not_revive_the_key) {
  OK(set(A, "x1", "v"));
  OK(set(A, "x2", "v"));
  exchange();
  struct transfer late = read_from(C);
  OK(del(A, "x2"));
  exchange();
  OK(del(A, "x1"));
  pull(B, A);
  pull(A, B);
  AWAIT("the tombstone that all have seen to go", records(A, NULL) == 1);
  exchange();
  AWAIT("the other tombstone to go", records(A, NULL) == 0);
  deliver(A, &late);
  IS(A, "x1", "-");
  OK(set(A, "x1", "again"));
  exchange();
  everywhere("x1", "again");
  everywhere("x2", "-");
  ck_assert_uint_eq(status(B).conflicts, 0);
}
END_TEST

static size_t progress_rows(int i, size_t *record_bytes) {
  struct merge_state s = {0};
  size_t rows = 0;
  records(i, record_bytes);
  OK(merge_state_read_applied(engines[i], &s));
  EACH_ROW(r, &s.progress, ROW_SEEN) rows += r->number && r->holder != EVERY_CLUSTER && r->prefix_n;
  merge_state_free(&s);
  return rows;
}

static bool has_shrunk(size_t limit) {
  size_t bytes, rows = 0, largest = 0;
  exchange();
  for (int i = 0; i < CLUSTERS; i++) rows += progress_rows(i, &bytes), largest = greatest(largest, bytes);
  return largest < limit && rows <= CLUSTERS * CLUSTERS * CLUSTERS;
}

static uint64_t now_ms(void) {
  return wall_ns(env_posix()) / 1000000u;
}

static uint64_t absence_taken_ms(int i) {
  struct keyspace k = {0};
  struct merge_rows rows = {0};
  uint64_t taken = 0;
  OK(dw_snapshot_create(engines[i], NULL, &k.snapshot));
  OK(merge_absence_read(&k, &rows));
  EACH_ROW(r, &rows, ROW_TAKEN) taken = r->number;
  merge_rows_free(&rows);
  dw_snapshot_destroy(k.snapshot);
  return taken;
}

/* Lets DW_MAX_ABSENCE_MS pass, and waits until all clusters have noticed. */
static void pass_week(void) {
  for (int round = 0; round < 2; round++) {
    if (round) clock_ahead_ms += DW_MAX_ABSENCE_MS + 1000;
    for (int i = 0; i < CLUSTERS; i++)
      AWAIT("the copy of the progress", (records(i, NULL), absence_taken_ms(i) + DW_MAX_ABSENCE_MS > now_ms()));
  }
}

START_TEST(old_origins_are_retired) {
  size_t bytes;
  for (int k = 0; k < 8; k++) {
    OK(add(B, "xc", 1));
    OK(set(B, "x1", "v"));
    restart(B);
  }
  records(B, &bytes);
  AWAIT("the progress to shrink", has_shrunk(SIZE_MAX));
  AWAIT("the records to shrink", (pass_week(), has_shrunk(bytes / 2)));
  OK(add(C, "xc", 1));
  exchange();
  everywhere("xc", "9");
  everywhere("x1", "v");
}
END_TEST

/* Returns true if cluster i has a record with sums, or if its record of xp has an entry of the other cluster. */
static bool names_origins_of(int i, int other) {
  const uint64_t cluster = merge_cluster_id(TEXT(names[other]));
  struct merge_record r = {0};
  bool found = false;
  size_t n;
  dw_iter *it;
  OK(engine_iter(engines[i], NULL, NS_MERGE_STATE, NULL, true, &it));
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it)) {
    const char *bytes = dw_iter_value(it, &n);
    OK(merge_record_decode(&r, bytes, n));
    found |= r.sums_n > 0;
    for (uint32_t k = 0; dw_iter_key(it, &n)[2] == 'p' && k < r.entries_n; k++)
      found |= r.entries[k].origin.cluster == cluster;
  }
  dw_iter_destroy(it);
  merge_record_free(&r);
  return found;
}

static int decide_plain_put(void *text, struct write_view *v, dw_batch *out) {
  (void)v;
  return dw_batch_put(out, TEXT("other"), text, strlen(text));
}

static size_t all_records(void) {
  exchange();
  return records(A, NULL) + records(B, NULL) + records(C, NULL);
}

START_TEST(a_restored_cluster_does_not_count_folded_steps_twice) {
  OK(add(B, "xc", 5));
  OK(set(B, "xp", "old"));
  exchange();
  back_up(C);
  OK(set(C, "xp", "new"));
  restart(B);
  AWAIT("b's old origin to leave the records",
        (pass_week(), all_records(), !names_origins_of(A, B) && !names_origins_of(B, B)));
  lose_commits(C);
  pull(C, A);
  IS(C, "xc", "5");
  exchange();
  everywhere("xc", "5");
  everywhere("xp", "new");
  ck_assert_uint_eq(status(C).conflicts, 0);
}
END_TEST

static int first_by_id(void) {
  int first = A;
  for (int i = B; i < CLUSTERS; i++)
    if (merge_cluster_id(TEXT(names[i])) < merge_cluster_id(TEXT(names[first]))) first = i;
  return first;
}

/* The SET cannot cancel only the steps that it has seen, because the fold has made one number of them. */
START_TEST(folded_steps_that_a_set_has_not_seen_are_logged) {
  char text[100];
  const int restored = first_by_id() == C ? B : C;
  OK(add(A, "xc", 2));
  exchange();
  back_up(restored);
  OK(add(A, "xc", 5));
  restart(A);
  OK(set(A, "x1", "v"));
  AWAIT("the fold", (pass_week(), all_records(), !names_origins_of(first_by_id(), A)));
  lose_commits(restored);
  OK(set(restored, "xc", "100"));
  pull(first_by_id(), restored);
  exchange();
  everywhere("xc", "100");
  ck_assert_uint_eq(status(first_by_id()).conflicts, 1);
  OK(dw_conflict_get(engines[first_by_id()], 1, describe, text));
  ck_assert_ptr_eq(strstr(text, "xc=7 of "), text);
}
END_TEST

static bool has_fold(int i) {
  struct merge_record r = {0};
  bool found = false;
  size_t n;
  dw_iter *it;
  OK(engine_iter(engines[i], NULL, NS_MERGE_STATE, NULL, true, &it));
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it)) {
    const char *bytes = dw_iter_value(it, &n);
    OK(merge_record_decode(&r, bytes, n));
    for (uint32_t k = 0; k < r.entries_n; k++) found |= r.entries[k].kind == MERGE_FOLDED;
  }
  dw_iter_destroy(it);
  merge_record_free(&r);
  return found;
}

/* The cluster that deletes the counter hears only from the snapshot that the origin of its steps is retired. */
START_TEST(folded_steps_that_a_delete_has_seen_are_not_logged) {
  const int folder = first_by_id(), other = (folder + 1) % CLUSTERS, third = (folder + 2) % CLUSTERS;
  AWAIT("the support for extended records", (exchange(), !status(folder).older_clusters));
  OK(add(folder, "xc", 5));
  restart(folder);
  OK(set(folder, "x1", "v"));
  pull(other, folder), pull(third, folder);
  pull(folder, other), pull(folder, third);
  OK(del(other, "xc"));
  AWAIT("the fold", (pass_week(), has_fold(folder)));
  pull(other, folder);
  ck_assert(has_fold(other));
  ck_assert_uint_eq(status(other).conflicts, 0);
}
END_TEST

/* B drops the tombstone because A had it. A then loses it, and writes a value that the tombstone beats. */
START_TEST(a_write_after_a_lost_delete_ends_the_same_everywhere) {
  streams = true;
  OK(set(B, "xp", "old"));
  exchange();
  back_up(C);
  atomic_bool *stops_sweep = &engines[A]->sweep->writing; /* A must keep the tombstone until it has the new value */
  AWAIT("the sweep to stop", !atomic_exchange(stops_sweep, true));
  OK(del(A, "xp"));
  exchange();
  struct transfer tombstone = read_from(A);
  AWAIT("the tombstone to go", records(B, NULL) == 0);
  lose_commits(C);
  OK(set(C, "xp", "new"));
  pull(B, C);
  deliver(C, &tombstone);
  IS(B, "xp", "new");
  IS(C, "xp", "-");
  ck_assert_uint_eq(status(C).conflicts, 1);
  exchange();
  atomic_store(stops_sweep, false);
  AWAIT("all records to go", all_records() == 0);
  everywhere("xp", "-");
}
END_TEST

static void pull_new_writes(int to, int from) {
  struct transfer own = read_from(to), t = read_from(from);
  OK(merge_filter_create(bytes_of_buf(&own.summary.origin), bytes_of_buf(&own.summary.progress), &t.puller));
  deliver(to, &t);
  merge_filter_destroy(t.puller);
  merge_summary_free(&own.summary);
  dw_snapshot_destroy(own.source);
}

/* Only A has removed the losing value. C loses it, and overwrites the winner with a value that the loser beats. */
START_TEST(a_write_after_a_lost_loser_ends_the_same_everywhere) {
  size_t before, bytes;
  streams = true;
  exchange();
  OK(set(A, "xp", "a"));
  pull(C, A);
  back_up(C);
  clock_ahead_ms = 3600000;
  OK(set(B, "xp", "b"));
  clock_ahead_ms = 0;
  pull(A, B);
  records(A, &before);
  pull(B, A);
  pull(C, A);
  pull(A, B);
  pull(A, C);
  AWAIT("the loser to go", (records(A, &bytes), bytes != before));
  lose_commits(C);
  OK(set(C, "xp", "c"));
  pull_new_writes(B, C);
  pull_new_writes(A, C);
  IS(B, "xp", "b");
  pull_new_writes(B, A);
  everywhere("xp", "c");
}
END_TEST

static size_t records_a_second_later(int i) {
  stalled_ms += 1000;
  sweep_wake(engines[i]);
  return count_records(i, NULL);
}

START_TEST(a_stall_during_a_collection_does_not_put_off_the_next_one) {
  for (int round = 0; round < 2; round++) {
    OK(set(A, "x1", "v"));
    OK(del(A, "x1"));
    exchange();
    stall_ms = round ? 0 : HOUR_MS;
    AWAIT("the tombstone to go", records_a_second_later(A) == 0);
    stall_ms = 0;
  }
}
END_TEST

START_TEST(a_tombstone_waits_a_limited_time_for_a_cluster_that_is_away) {
  OK(set(A, "x1", "v"));
  exchange();
  OK(del(A, "x1"));
  for (uint64_t week = 1; week <= 2; week++) {
    ck_assert_uint_eq(records(A, NULL), 1);
    AWAIT("the copy of the progress", (records(A, NULL), absence_taken_ms(A) + DW_MAX_ABSENCE_MS > now_ms()));
    restart(A);
    clock_ahead_ms = week * (DW_MAX_ABSENCE_MS + 1000);
  }
  AWAIT("the tombstone to go", records(A, NULL) == 0);
  pull(A, B);
  pull(B, A);
  IS(A, "x1", "-");
  IS(B, "x1", "-");
  ck_assert_uint_eq(records(B, NULL), 1); /* it passes the delete on to clusters that pull from it */
}
END_TEST

/* Sets the same TTL in ms, or 0 for none, on a string, a counter and a hash. */
static int decide_ttls(void *ttl_ms, struct write_view *v, dw_batch *out) {
  const uint64_t deadline_ms = *(uint64_t *)ttl_ms ? write_view_now_ms(v) + *(uint64_t *)ttl_ms : 0;
  struct collection c;
  for (const char *const *key = (const char *const[]){"x1", "xc", NULL}; *key; key++) {
    OK(ttl_put(v, out, NS_USER, TEXT(*key), TEXT("7"), deadline_ms));
    OK(write_view_note_ttl_change(v, dw_batch_count(out) - 1));
  }
  OK(collection_open(&c, &(struct keyspace){.log = v, .out = out}, NS_USER, (struct slice){(const uint8_t *)"xh", 2},
                     VALUE_HASH));
  c.deadline_ms = deadline_ms;
  OK(collection_save(&c, deadline_ms ? DID_EXPIRE : DID_PERSIST));
  collection_close(&c);
  return DW_OK;
}

static int note_loser(void *keys, const dw_conflict *c) {
  ck_assert_msg(c->value.size == 1 && *(const char *)c->value.data == '7', "a deleted value is logged");
  ((char *)keys)[strlen(keys)] = ((const char *)c->key.data)[1];
  return DW_OK;
}

/* B logs the string and the counter if it pulls first. The elements of the hash have not changed, so A logs those. */
START_TEST(a_persist_that_arrives_after_the_records_are_dropped_is_logged) {
  char losers[16] = "";
  for (int i = 0; i < CLUSTERS; i++) AWAIT("the support", (exchange(), !status(i).older_clusters));
  OK(set(A, "x1", "7"));
  OK(add(A, "xc", 7));
  OK(hset(A, "xh", "f", "7"));
  OK(set(B, "x2", "deleted")); /* A must have a write of B, or B leaves the expiry of the hash to it */
  OK(hset(A, "xh2", "f", "deleted"));
  write_with(A, decide_ttls, &(uint64_t){1000000});
  exchange();
  write_with(A, decide_ttls, &(uint64_t){0});
  OK(del(B, "x2"));
  OK(del(B, "xh2"));
  for (unsigned week = 0; week < 4; week++) pass_week(), restart(B);
  AWAIT("the records to go", (pass_week(), records(B, NULL) == 0));
  if (_i) pull(B, A);
  pull(A, B);
  IS(A, "x1", "-");
  for (int i = A; i <= B; i++) OK(dw_conflicts_list(engines[i], 0, sizeof losers - 1, note_loser, losers));
  for (const char *key = "1ch"; *key; key++) ck_assert_msg(strchr(losers, *key), "x%c is not logged", *key);
}
END_TEST

static uint64_t deadline_of(int i, const char *key) {
  struct value_head head;
  dw_snapshot *snapshot;
  OK(dw_snapshot_create(engines[i], NULL, &snapshot));
  OK(engine_snapshot_look(snapshot, NS_USER, TEXT(key), &head, ignore, NULL));
  dw_snapshot_destroy(snapshot);
  return head.deadline_ms;
}

START_TEST(a_collection_keeps_its_ttl_everywhere_if_a_shorter_one_was_dropped_unseen) {
  for (int i = 0; i < CLUSTERS; i++) AWAIT("the support", (exchange(), !status(i).older_clusters));
  OK(hset(A, "xh", "f", "7"));
  write_with(A, decide_ttls, &(uint64_t){100 * DW_MAX_ABSENCE_MS});
  exchange();
  write_with(B, decide_ttls, &(uint64_t){1000000});
  OK(hset(A, "xh", "added", "7"));
  for (unsigned week = 0; week < 4; week++) pass_week(), restart(B);
  AWAIT("the records to go", (pass_week(), records(B, NULL) == 0));
  pull(A, B);
  exchange();
  ck_assert_uint_ne(deadline_of(A, "xh"), 0);
  for (int i = B; i < CLUSTERS; i++) ck_assert_uint_eq(deadline_of(i, "xh"), deadline_of(A, "xh"));
}
END_TEST

static bool has_pruned(size_t records_n, size_t before) {
  size_t bytes;
  exchange();
  return records(A, &bytes) < records_n || bytes < before;
}

/* One write collects all of these records, so the string's smaller record shows that the hash's was judged too. */
START_TEST(a_collection_keeps_its_ttl_record_when_the_origin_of_the_ttl_retires) {
  size_t before;
  for (int i = 0; i < CLUSTERS; i++) AWAIT("the support", (exchange(), !status(i).older_clusters));
  OK(set(A, "x1", "7"));
  OK(add(A, "xc", 7));
  OK(hset(A, "xh", "f", "7"));
  exchange();
  write_with(B, decide_ttls, &(uint64_t){1000000});
  exchange();
  const size_t records_n = records(A, &before);
  restart(B);
  AWAIT("the origin to retire", (records(B, NULL), has_pruned(records_n, before)));
  ck_assert_uint_eq(records(A, NULL), records_n);
}
END_TEST

static bool swept_everywhere(const char *key) {
  bool found = false;
  dw_iter *it;
  for (int i = 0; i < CLUSTERS; i++) {
    OK(engine_iter(engines[i], NULL, NS_USER, &(dw_range){TEXT(key), NULL, 0}, true, &it));
    dw_iter_seek_first(it);
    found |= dw_iter_valid(it);
    dw_iter_destroy(it);
  }
  return !found;
}

/* The running total of B includes a step that A has cancelled. */
START_TEST(a_deleted_counter_waits_for_a_cluster_that_is_away) {
  OK(add(B, "xc", 100));
  OK(set(B, "x1", "v"));
  exchange();
  OK(del(A, "xc"));
  OK(del(A, "x1"));
  OK(add(B, "xc", 1));
  AWAIT("the tombstone of the string to go", (pass_week(), records(A, NULL) <= 1));
  exchange();
  everywhere("xc", "1");
}
END_TEST

/* C loses a step that all clusters had, and then sets the counter. */
START_TEST(steps_are_not_folded_while_a_failover_can_lose_them) {
  for (int lost = 0; lost < CLUSTERS; lost++) {
    const int writer = (lost + 1) % CLUSTERS;
    const char key[] = {'x', 'c', (char)('0' + lost), '\0'};
    back_up(lost);
    OK(add(writer, key, 5));
    restart(writer);
    OK(set(writer, "x1", "v"));
    OK(del(writer, "x1"));
    AWAIT("the origin to retire", all_records() == (size_t)(CLUSTERS * (lost + 1)) && has_shrunk(SIZE_MAX));
    for (int round = 0; round < 3; round++) {
      OK(set(writer, "x1", "v"));
      OK(del(writer, "x1"));
      AWAIT("a pass of the garbage collection", all_records() == (size_t)(CLUSTERS * (lost + 1)));
    }
    lose_commits(lost);
    OK(set(lost, key, "100"));
    exchange();
    everywhere(key, "105");
  }
}
END_TEST

static int decide_pull_records(void *transfer, struct write_view *v, dw_batch *out) {
  const int rc = merge_side(transfer, false, v, out);
  return rc ? rc : merge_incoming_end(v, out);
}

START_TEST(a_write_whose_progress_was_lost_is_collected) {
  streams = true;
  exchange();
  back_up(A);
  OK(set(A, "x1", "v"));
  struct transfer t = read_from(A);
  write_with(B, decide_pull_records, &t);
  merge_summary_free(&t.summary);
  dw_snapshot_destroy(t.source);
  lose_commits(A);
  OK(del(B, "x1"));
  AWAIT("all records to go", all_records() == 0);
}
END_TEST

static int decide_pull_last_record(void *transfer, struct write_view *v, dw_batch *out) {
  dw_bytes key, record;
  dw_iter *it;
  OK(engine_snapshot_iter(((struct transfer *)transfer)->source, NS_MERGE_STATE, NULL, true, &it));
  dw_iter_seek_last(it);
  key.data = dw_iter_key(it, &key.size);
  record.data = dw_iter_value(it, &record.size);
  const int rc = merge_incoming(v, out, key, record, NULL, NULL, NULL);
  dw_iter_destroy(it);
  return rc ? rc : merge_incoming_end(v, out);
}

/* A would take the twin's origin for one that it has lost, and the earlier write for one that it has dropped. */
START_TEST(a_part_of_a_snapshot_does_not_hide_the_earlier_writes_of_a_twin) {
  char path[300];
  back_up(A);
  OK(set(A, "x0", "v"));
  exchange();
  dw_engine *original = engines[A];
  snprintf(path, sizeof path, "%s/backup", root);
  OK(engine_open(path, &options, &config, &engines[A]));
  OK(set(A, "x1", "earlier"));
  OK(set(A, "x2", "later"));
  pull(B, A);
  OK(engine_close(engines[A]));
  engines[A] = original;
  struct transfer t = read_from(B);
  write_with(A, decide_pull_last_record, &t);
  IS(A, "x2", "later");
  const dw_lsn lsn = engine_applied_point(engines[A]).lsn;
  AWAIT("the upkeep", (merge_collect_soon(engines[A]), engine_applied_point(engines[A]).lsn > lsn));
  deliver(A, &t);
  IS(A, "x1", "earlier");
}
END_TEST

START_TEST(a_new_rule_chooses_the_same_winner_everywhere) {
  OK(set(A, "x1", "a"));
  pass_week();
  OK(set(B, "x1", "b"));
  pull(A, B);
  IS(A, "x1", "b");
  for (int i = 0; i < CLUSTERS; i++) OK(dw_merge_set_rule(engines[i], TEXT("x1"), "prefer:a", 0));
  AWAIT("the new winner", (all_records(), strcmp(value(A, "x1"), "a") == 0));
  everywhere("x1", "a");
  ck_assert_uint_eq(status(A).conflicts, 2);
}
END_TEST

START_TEST(an_erasure_just_after_a_new_rule_removes_the_value_that_is_still_shown) {
  struct erasure r = {.remote = true, .linked = true};
  struct erasure_set erasures = {0};
  OK(dw_merge_set_rule(engines[A], TEXT("x1"), "prefer:b", 0));
  exchange();
  OK(set(B, "x1", "erased"));
  r.requested_ms = wall_ns(NULL) / 1000000u + 60000;
  clock_ahead_ms += 120000;
  OK(set(A, "x1", "newer"));
  pull(A, B);
  IS(A, "x1", "erased");
  OK(erasure_set_name(&r, TEXT("x1"), false));
  OK(erasure_set_add(&erasures, &r));
  OK(dw_merge_set_rule(engines[A], TEXT("x1"), "lww", 0));
  OK(cleanup_delete_older(&(struct cleanup){.e = engines[A], .set = &erasures}));
  IS(A, "x1", "newer");
  buf_free(&erasures.bytes);
}
END_TEST

START_TEST(a_new_home_removes_the_record_of_a_key_that_expired_during_the_move) {
  OK(dw_put_for(engines[A], NULL, TEXT("xo"), TEXT("v"), 60000, NULL));
  exchange();
  OK(dw_merge_set_rule(engines[A], TEXT("xo"), "home:b", 0));
  pass_week();
  for (int i = 0; i < CLUSTERS; i++) restart(i); /* the sweep does not notice that the clock has jumped */
  AWAIT("the sweep", swept_everywhere("xo"));
  AWAIT("all records to go", all_records() == 0);
}
END_TEST

static int64_t share(int i) {
  dw_share shares[DW_MAX_SHARES];
  size_t n;
  return dw_merge_shares(engines[i], 0, TEXT("xb"), shares, &n) == DW_OK ? shares[0].amount : 0;
}

/* Returns the number of sums in A's only record once nothing is left to collect in it, and otherwise 0. */
static uint32_t settled_sums(void) {
  struct merge_state s = {0};
  struct merge_rows absence = {0};
  struct merge_record r = {0};
  size_t n;
  dw_iter *it;
  all_records();
  OK(merge_state_and_absence_read(engines[A], &s, &absence));
  OK(engine_iter(engines[A], NULL, NS_MERGE_STATE, NULL, true, &it));
  dw_iter_seek_first(it);
  const char *bytes = dw_iter_value(it, &n);
  OK(merge_record_decode(&r, bytes, n));
  struct stability at = {&s,
                         &absence,
                         merge_origin_of(engines[A], s.cluster, 0),
                         .key = {(const uint8_t *)"xb", 2},
                         .follows_loss = recovery_follows_loss,
                         .engine = engines[A]};
  const bool is_settled = r.entries_n <= CLUSTERS && stability_judge(&at, &r) == GARBAGE_NONE;
  const uint32_t sums = is_settled ? r.sums_n : 0;
  dw_iter_destroy(it);
  merge_record_free(&r);
  merge_rows_free(&absence);
  merge_state_free(&s);
  return sums;
}

static void note_puller_d(bool has_lost_writes) {
  struct merge_filter hello = {0};
  OK(merge_rows_add(&hello.rows, &(struct merge_row){.kind = ROW_NAME, .name = "d", .number = 1}));
  (void)merge_note_puller(engines[A], &hello, prefixes, has_lost_writes);
  merge_rows_free(&hello.rows);
}

/* Returns by how many hours the deletion of expired keys is behind the true time, after a number of days. */
static double expiry_delay_hours(unsigned days) {
  struct merge_state s = {0};
  OK(merge_state_read_applied(engines[A], &s));
  const bool has_stored_time = merge_rows_match(&s.progress, ROW_CONFIRMED_TIME, (struct slice){0});
  passed_ms = days * 24 * HOUR_MS;
  const uint64_t true_ms = env_wall_ms(env_posix()) + passed_ms;
  const uint64_t expiry_ms = merge_expiry_ms(engines[A], &s, true_ms + clock_ahead_ms);
  passed_ms = 0;
  merge_state_free(&s);
  return has_stored_time ? ((double)true_ms - (double)expiry_ms) / (double)HOUR_MS : 1e9;
}

START_TEST(a_fast_clock_deletes_nothing_early_however_long_the_puller_is_away) {
  merge_note_puller_time(engines[A], merge_cluster_id(TEXT("d")), env_wall_ms(env_posix()));
  note_puller_d(false);
  AWAIT("the stored time", expiry_delay_hours(0) < 1);
  clock_ahead_ms = 100 * HOUR_MS;
  ck_assert_double_eq_tol(expiry_delay_hours(30), 0, 0.1);
  restart(A);
  AWAIT("the deletion to go on without the puller", expiry_delay_hours(0) < 1);
  ck_assert_double_eq_tol(expiry_delay_hours(30), 0, 0.1);
  ck_assert_uint_gt(status(A).puller_clock_offset_ms, 99 * HOUR_MS);
  OK(dw_merge_forget(engines[A], "d", DW_MERGE_FORCE));
  ck_assert_double_eq_tol(expiry_delay_hours(0), -100, 0.1);
}
END_TEST

START_TEST(a_puller_with_the_same_fast_clock_does_not_outvote_one_that_is_away) {
  merge_note_puller_time(engines[A], merge_cluster_id(TEXT("d")), env_wall_ms(env_posix()));
  note_puller_d(false);
  AWAIT("the stored time", expiry_delay_hours(0) < 1);
  clock_ahead_ms = 100 * HOUR_MS;
  restart(A);
  AWAIT("the deletion to go on without the puller", expiry_delay_hours(0) < 1);
  merge_note_puller_time(engines[A], merge_cluster_id(TEXT("e")), env_wall_ms(env_posix()) + clock_ahead_ms);
  ck_assert_double_eq_tol(expiry_delay_hours(0), 0, 0.1);
  merge_note_puller_time(engines[A], merge_cluster_id(TEXT("d")), env_wall_ms(env_posix()) + clock_ahead_ms);
  ck_assert_double_eq_tol(expiry_delay_hours(0), -100, 0.1);
}
END_TEST

static int count_copy(void *count, dw_copy *copy) {
  (void)copy;
  ++*(int *)count;
  return DW_OK;
}

static bool has_copy(void) {
  int count = 0;
  OK(linked_copies_visit(engines[A], count_copy, &count));
  return count != 0;
}

/* An earlier release records a puller only as a copy. */
START_TEST(a_copy_uses_no_right_before_it_has_listed_the_pullers_of_an_earlier_release) {
  atomic_bool *stops_sweep = &engines[A]->sweep->writing;
  OK(add(A, "xb", 10));
  AWAIT("the first listing", atomic_load(&merge_of(engines[A])->knows_pullers));
  AWAIT("the sweep to stop", !atomic_exchange(stops_sweep, true));
  AWAIT("the record of the puller", (linked_copy_note(engines[A], "d", linked, ""), has_copy()));
  OK(dw_declare_copy(engines[A]));
  FAILS(set(A, "xo", "1"), DW_CONFLICT, "nothing was done");
  FAILS(add(A, "xb", -1), DW_CONFLICT, "nothing was done");
  atomic_store(stops_sweep, false);
  sweep_wake(engines[A]);
  AWAIT("the wait for the puller", set(A, "xo", "1") != DW_CONFLICT || strstr(dw_last_error(), "only pulls"));
  FAILS(set(A, "xo", "1"), DW_CONFLICT, "d, which only pulls");
  OK(dw_merge_stop_waiting(engines[A], "d"));
  AWAIT("the rights", set(A, "xo", "1") == DW_OK && add(A, "xb", -1) == DW_OK);
}
END_TEST

/* Such a cluster would count the sums twice if a restore lost the fold. */
START_TEST(nothing_is_folded_until_a_cluster_that_only_pulls_is_forgotten) {
  enum { ORIGINS = 20 };
  uint32_t sums;
  note_puller_d(false);
  for (int k = 0; k < ORIGINS; k++) {
    OK(add(A, "xb", 10));
    restart(A);
  }
  OK(add(A, "xb", 10));
  AWAIT("the origins to retire", (sums = settled_sums()) != 0);
  ck_assert_uint_gt(sums, ORIGINS);
  OK(dw_merge_forget(engines[A], "d", DW_MERGE_FORCE));
  AWAIT("the fold", (sums = settled_sums()) != 0 && sums < ORIGINS);
  everywhere("xb", "210");
}
END_TEST

struct skipping {
  dw_bytes progress;
  bool any;
};

static int decide_skipped(void *arg, struct write_view *v, dw_batch *out) {
  struct skipping *x = arg;
  return merge_note_skipped(v, out, x->progress, &x->any);
}

/* Returns true if a snapshot from A would need a second pass in this cluster, and a snapshot in its pullers. */
static bool snapshot_skips_something(int to) {
  struct merge_summary summary = {0};
  OK(merge_summary_read(engines[A], NULL, prefixes, &summary));
  struct skipping x = {.progress = bytes_of_buf(&summary.progress)};
  write_with(to, decide_skipped, &x);
  merge_summary_free(&summary);
  return x.any;
}

START_TEST(a_snapshot_skips_the_folded_sums_of_retired_origins) {
  uint32_t sums;
  back_up(C);
  for (int k = 0; k < 8; k++) {
    OK(add(A, "xb", 10));
    restart(A);
  }
  AWAIT("the fold", (sums = settled_sums()) != 0 && sums < 8);
  lose_commits(C);
  ck_assert(!snapshot_skips_something(B));
  ck_assert(snapshot_skips_something(C));
}
END_TEST

static bool is_retired_in_a(uint64_t origin_id) {
  struct merge_state s = {0};
  bool is_retired = false;
  OK(merge_state_read_applied(engines[A], &s));
  EACH_ROW(r, &s.progress, ROW_SEEN) is_retired |= r->holder == EVERY_CLUSTER && r->origin.id == origin_id;
  merge_state_free(&s);
  return is_retired;
}

static bool a_knows_that_b_pulls(void) {
  struct merge_state s = {0};
  OK(merge_state_read_applied(engines[A], &s));
  const bool knows = merge_has_pulled(&s, merge_cluster_id(TEXT(names[B])), (struct slice){(const uint8_t *)"x1", 2});
  merge_state_free(&s);
  return knows;
}

/* Otherwise two clusters would each take the other for a one-way source, and leave an expiry to it. */
START_TEST(a_cluster_knows_its_pullers_after_its_last_origin_has_retired) {
  OK(set(A, "x1", "v"));
  const uint64_t origin_id = merge_origin_of(engines[A], 0, 0).id;
  restart(A);
  AWAIT("the origin to retire", (exchange(), records(A, NULL), is_retired_in_a(origin_id)));
  exchange();
  ck_assert(a_knows_that_b_pulls());
}
END_TEST

START_TEST(a_copy_refunds_nothing_if_a_snapshot_may_hide_a_confirmation) {
  dw_token id;
  size_t marked;
  OK(dw_token_make(&id));
  OK(add(B, "xc", 10));
  OK(dw_reserve(engines[B], NULL, &id, TEXT("xc"), 4, HOUR_MS, NULL));
  back_up(B);
  OK(dw_confirm(engines[B], NULL, &id, NULL));
  exchange();
  (void)records(A, &marked);
  const uint64_t confirmer = merge_origin_of(engines[B], 0, 0).id;
  restart(B);
  /* The record also shrinks when the origin from before the backup retires. */
  AWAIT("the mark to go", has_pruned(1, marked) && is_retired_in_a(confirmer));
  lose_commits(B);
  OK(dw_declare_copy(engines[B]));
  ck_assert(snapshot_skips_something(B));
  AWAIT("the recovery", (exchange(), !status(B).recovering));
  AWAIT("the others to confirm the new epoch", (exchange(), dw_cancel(engines[B], NULL, &id, NULL) == DW_OK));
  everywhere("xc", "6");
}
END_TEST

/* Only the home writes the expiry. It leaves the record's entry at the LSN of the put, which C has. */
START_TEST(a_snapshot_skips_an_expiry_whose_record_was_dropped) {
  for (int i = 0; i < CLUSTERS; i++) AWAIT("the support", (exchange(), !status(i).older_clusters));
  OK(dw_put_for(engines[A], NULL, TEXT("xo"), TEXT("session"), 3600000, NULL));
  exchange();
  back_up(C);
  clock_ahead_ms = 7200000;
  AWAIT("the expiry", (sweep_wake(engines[A]), all_records() == 0));
  clock_ahead_ms = 0;
  lose_commits(C);
  ck_assert(snapshot_skips_something(C));
}
END_TEST

/* A cluster that the copy does not know may have a fold of those sums. */
START_TEST(a_copy_does_not_fold_the_stock_from_before_its_start) {
  enum { ORIGINS = 20 };
  uint32_t sums;
  for (int k = 0; k < ORIGINS; k++) {
    OK(add(A, "xb", 10));
    restart(A);
  }
  OK(dw_declare_copy(engines[A]));
  for (int k = 0; k < ORIGINS; k++) {
    restart(A);
    OK(add(A, "xb", 10));
  }
  AWAIT("the fold of the later sums", (sums = settled_sums()) != 0 && sums < 2 * ORIGINS);
  ck_assert_uint_gt(sums, ORIGINS);
  everywhere("xb", "400");
}
END_TEST

START_TEST(a_stock_forgets_old_origins_and_its_record_goes_with_it) {
  size_t before, bytes;
  for (int k = 0; k < 8; k++) {
    OK(add(A, "xb", 10));
    restart(A);
  }
  records(A, &before);
  AWAIT("shares", (exchange(), share(B) && share(C)));
  AWAIT("the record to shrink", (all_records(), records(A, &bytes), bytes < before));
  everywhere("xb", "80");
  FAILS(del(A, "xb"), DW_UNSUPPORTED, "stock is 0");
  FAILS(dw_put_for(engines[A], NULL, TEXT("xb"), TEXT("80"), 1000, NULL), DW_UNSUPPORTED, "expiry time");
  AWAIT("the sale", (exchange(), add(B, "xb", -80) == DW_OK));
  OK(del(B, "xb"));
  AWAIT("all records to go", all_records() == 0);
  OK(add(C, "xb", 1));
  exchange();
  everywhere("xb", "1");
}
END_TEST

START_TEST(a_cluster_that_starts_from_a_copy_does_not_sell_its_share_twice) {
  OK(add(A, "xb", 90));
  AWAIT("shares", (exchange(), share(B) && share(C)));
  back_up(B);
  AWAIT("the sale", (exchange(), add(B, "xb", -90) == DW_OK));
  exchange();
  lose_commits(B);
  OK(dw_declare_copy(engines[B])); /* the copy may have got the same inode numbers */
  FAILS(add(B, "xb", -1), DW_CONFLICT, "caught up");
  exchange();
  everywhere("xb", "0");
  OK(add(B, "xb", 5));
  AWAIT("a sale after catching up", (exchange(), add(B, "xb", -1) == DW_OK));
}
END_TEST

START_TEST(a_semi_sync_primary_that_knows_no_follower_does_not_sell) {
  OK(add(A, "xb", 10));
  options.mode = DW_SEMI_SYNC;
  restart(A);
  FAILS(add(A, "xb", -1), DW_NOT_ENOUGH_FOLLOWERS, "must survive a failover");
}
END_TEST

static void exchange_without_c(void) {
  for (int i = 0; i < 4; i++) pull(i % 2, !(i % 2));
}

#define SPARE_STOCKS 8
static int used_stocks;

static void add_spare_stocks(void) {
  used_stocks = 0;
  for (int k = 0; k < SPARE_STOCKS; k++)
    for (int i = A; i <= B; i++) OK(add(i, (char[]){'x', 'b', (char)('0' + k), 0}, 1));
}

/* Returns once the cluster has looked at the stock after all earlier writes. */
static void await_stock_work(int i) {
  dw_share shares[DW_MAX_SHARES];
  size_t n;
  for (int k = 0; k < 2; k++) {
    const char key[] = {'x', 'b', (char)('0' + used_stocks++), 0};
    ck_assert_int_eq(add(i, key, -2), DW_CONFLICT);
    AWAIT("a request", dw_merge_shares(engines[i], 0, TEXT(key), shares, &n) == DW_OK && shares[0].requested);
  }
}

/* In round 1, the operator gives the command in both clusters. */
START_TEST(one_cluster_inherits_the_shares_of_a_forgotten_one) {
  add_spare_stocks();
  OK(add(A, "xb", 90));
  OK(set(A, "x1", "v"));
  exchange();
  merge_tasks_rescan(engines[A]);
  AWAIT("even shares", (exchange(), share(A) == 30 && share(B) == 30 && share(C) == 30));
  OK(add(C, "xb", -10));
  pull(B, C);
  FAILS(dw_merge_forget(engines[A], "a", DW_MERGE_FORCE), DW_INVALID, "itself");
  FAILS(dw_merge_forget(engines[A], "d", DW_MERGE_FORCE), DW_NOT_FOUND, "never heard");
  FAILS(dw_merge_forget(engines[A], "c", 0), DW_INVALID, "use force");
  for (int i = A; i <= _i; i++) {
    OK(dw_merge_forget(engines[i], "c", DW_MERGE_FORCE));
    await_stock_work(i);
    ck_assert_int_eq(share(i), 30); /* the other cluster may know of more sales */
  }
  pull(B, A);
  await_stock_work(B);
  pull(A, B);
  await_stock_work(A);
  AWAIT("the inheritance", (exchange_without_c(), share(A) + share(B) == 80));
  ck_assert(_i || share(A) == 50);
  for (int i = A; i <= B; i++) OK(add(i, "xb", -share(i)));
  exchange_without_c();
  IS(A, "xb", "0");
  ck_assert_uint_eq(status(B).clusters, 1);
}
END_TEST

START_TEST(a_write_after_the_scan_must_fit_the_new_rule_too) {
  struct merge_rule_change change = {.prefix = {TEXT("xnew")}, .rule = "counter"};
  const struct conditional_write write = {merge_decide_rule, &change};
  FAILS(conditional_write(engines[A], NULL, NULL, &write, NULL), DW_CONFLICT, "were checked");
  OK(merge_scan_for_rule(engines[A], &change));
  OK(dw_put(engines[A], NULL, TEXT("xnew1"), TEXT("text"), NULL));
  FAILS(conditional_write(engines[A], NULL, NULL, &write, NULL), DW_INVALID, "xnew1");
  OK(dw_put(engines[A], NULL, TEXT("xnew1"), TEXT("1"), NULL));
  OK(conditional_write(engines[A], NULL, NULL, &write, NULL));
}
END_TEST

static int decide_check_c(void *arg, struct write_view *v, dw_batch *out) {
  struct merge_origin_bytes origin = {0};
  (void)arg, (void)out;
  put_u64(origin.cluster, merge_cluster_id(TEXT("c")));
  return merge_check_source(v, NULL, &(struct merge_source){.origin = origin});
}

START_TEST(nothing_waits_for_a_forgotten_cluster_and_it_is_refused) {
  OK(add(B, "xc", 1));
  OK(set(A, "x1", "v"));
  exchange();
  OK(add(B, "xc", 1));
  OK(del(A, "x1"));
  restart(B);
  OK(dw_merge_forget(engines[A], "c", DW_MERGE_FORCE));
  AWAIT("the tombstone to go", (exchange_without_c(), records(A, NULL) + records(B, NULL) == 2));
  AWAIT("b's old origin to go", (pass_week(), exchange_without_c(), !names_origins_of(A, B)));
  FAILS(conditional_write(engines[B], NULL, NULL, &(struct conditional_write){decide_check_c, NULL}, NULL), DW_CONFLICT,
        "b has forgotten the cluster c");
}
END_TEST

static int decide_expire(void *deadline_ms, struct write_view *v, dw_batch *out) {
  struct value_head head;
  struct buf number = {0};
  int rc =
      keyspace_get(&(struct keyspace){.log = v}, NS_USER, (struct slice){(const uint8_t *)TEXT("xc")}, &head, &number);
  head.deadline_ms = *(uint64_t *)deadline_ms;
  if (rc == DW_OK) rc = batch_put_head(out, write_view_tag(v), NS_USER, TEXT("xc"), &head, number.data, number.len);
  buf_free(&number);
  return rc;
}

START_TEST(setting_the_same_expiry_time_again_loses_no_step) {
  uint64_t deadline_ms = now_ms() + 3600000;
  for (int i = 0; i < 2 * CLUSTERS; i++) {
    OK(add(i % CLUSTERS, "xc", 1));
    write_with(i % CLUSTERS, decide_expire, &deadline_ms);
  }
  exchange();
  everywhere("xc", "6");
}
END_TEST

START_TEST(a_rule_can_be_removed) {
  FAILS(dw_merge_set_rule(engines[A], TEXT("xcc"), "none", 0), DW_NOT_FOUND, "of its own");
  OK(add(A, "xc", 1));
  FAILS(dw_merge_set_rule(engines[A], TEXT("xc"), "none", 0), DW_INVALID, "written under counter");
  OK(dw_merge_set_rule(engines[B], TEXT("xc"), "none", 0));
  OK(set(B, "xc", "text"));
  ck_assert_uint_eq(status(B).rules, status(A).rules - 1);
}
END_TEST

START_TEST(linked_values_and_commits_are_limited) {
  char *large = calloc(1, DW_MAX_LINKED_VALUE_BYTES + 1);
  dw_batch *b = dw_batch_create();
  FAILS(dw_put(engines[A], NULL, TEXT("x1"), large, DW_MAX_LINKED_VALUE_BYTES + 1, NULL), DW_INVALID, "limited");
  for (char k = 0; k < 4; k++) OK(dw_batch_put(b, (char[]){'x', k}, 2, large, DW_MAX_LINKED_VALUE_BYTES));
  FAILS(dw_write(engines[A], NULL, b, NULL), DW_INVALID, "fewer keys");
  dw_batch_destroy(b);
  free(large);
}
END_TEST

/* Plain writes to such keys are not tracked until something reads one. */
START_TEST(a_condition_sees_the_latest_write_to_a_key_that_is_not_linked) {
  OK(set(A, "x1", "v"));
  write_with(A, decide_plain_put, "1");
  OK(set(A, "other", "5"));
  OK(add(A, "other", 1));
  IS(A, "other", "6");
}
END_TEST

START_TEST(keys_that_are_older_than_the_link_are_merged) {
  OK(set(A, "x1", "v"));
  OK(set(A, "xc", "7"));
  OK(hset(A, "xh", "f", "v"));
  OK(hset(A, "xz", "f", "v"));
  write_with(A, decide_link, NULL);
  OK(add(A, "xc", 1));
  struct merge_summary summary = {0};
  dw_snapshot *snapshot;
  OK(dw_snapshot_create(engines[A], NULL, &snapshot));
  AWAIT("the key that lww cannot merge to be named",
        merge_summary_read(engines[A], snapshot, prefixes, &summary) == DW_NOT_FOUND &&
            strstr(dw_last_error(), "\"xz\""));
  dw_snapshot_destroy(snapshot);
  merge_summary_free(&summary);
  OK(del(A, "xz"));
  link_all();
  OK(add(B, "xc", 2));
  exchange();
  everywhere("x1", "v");
  everywhere("xc", "10");
  ck_assert_str_eq(field(C, "xh", "f"), "v");
}
END_TEST

static uint64_t evicted_keys(void) {
  dw_status s;
  OK(dw_status_get(engines[A], &s));
  return s.evicted_keys;
}

START_TEST(eviction_skips_linked_keys) {
  char key[16], val[4000] = "v";
  dw_value v;
  link_all();
  options.max_bytes = 1u << 20;
  restart(A);
  for (unsigned k = 0; k < 1200; k++)
    OK(dw_put(engines[A], NULL, key, (size_t)snprintf(key, sizeof key, "%c%u", k < 400 ? 'x' : 'y', k), val, sizeof val,
              NULL));
  AWAIT("evictions", evicted_keys() > 400);
  for (unsigned k = 0; k < 400; k++) {
    OK(dw_get(engines[A], NULL, key, (size_t)snprintf(key, sizeof key, "x%u", k), &v));
    dw_value_release(&v);
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_merge");
  TCase *t = tcase_create("linked");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, an_overwrite_is_no_conflict_and_idle_clusters_stop_writing);
  tcase_add_test(t, a_losing_value_is_logged_and_can_be_restored);
  tcase_add_test(t, a_conflict_is_not_restored_if_an_erasure_overtakes_the_call);
  tcase_add_test(t, the_conflict_log_is_bounded);
  tcase_add_test(t, counters_add_up_across_restarts_and_a_reset_keeps_unseen_steps);
  tcase_add_test(t, a_commit_may_have_any_number_of_increments);
  tcase_add_loop_test(t, hashes_merge_by_field, 0, 2);
  tcase_add_loop_test(t, an_add_wins_over_a_concurrent_remove, 0, 2);
  tcase_add_test(t, fields_that_only_move_are_not_written_again);
  tcase_add_loop_test(t, a_rename_moves_all_fields_into_and_out_of_a_linked_prefix, 0, 2);
  tcase_add_test(t, what_a_rule_cannot_merge_is_refused);
  tcase_add_test(t, a_home_moves_with_its_last_writes_or_by_force);
  tcase_add_test(t, a_ttl_travels_and_its_expiry_leaves_no_record);
  tcase_add_test(t, a_flush_deletes_what_the_cluster_has_seen);
  tcase_add_test(t, a_tombstone_waits_for_all_and_a_late_copy_does_not_revive_the_key);
  tcase_add_test(t, a_write_after_the_scan_must_fit_the_new_rule_too);
  tcase_add_test(t, old_origins_are_retired);
  tcase_add_test(t, a_restored_cluster_does_not_count_folded_steps_twice);
  tcase_add_test(t, folded_steps_that_a_set_has_not_seen_are_logged);
  tcase_add_test(t, folded_steps_that_a_delete_has_seen_are_not_logged);
  tcase_add_test(t, a_write_after_a_lost_loser_ends_the_same_everywhere);
  tcase_add_test(t, a_deleted_counter_waits_for_a_cluster_that_is_away);
  tcase_add_test(t, steps_are_not_folded_while_a_failover_can_lose_them);
  tcase_add_test(t, a_write_whose_progress_was_lost_is_collected);
  tcase_add_test(t, a_part_of_a_snapshot_does_not_hide_the_earlier_writes_of_a_twin);
  tcase_add_test(t, a_new_rule_chooses_the_same_winner_everywhere);
  tcase_add_test(t, an_erasure_just_after_a_new_rule_removes_the_value_that_is_still_shown);
  tcase_add_test(t, a_new_home_removes_the_record_of_a_key_that_expired_during_the_move);
  tcase_add_test(t, a_write_after_a_lost_delete_ends_the_same_everywhere);
  tcase_add_test(t, a_stall_during_a_collection_does_not_put_off_the_next_one);
  tcase_add_test(t, a_tombstone_waits_a_limited_time_for_a_cluster_that_is_away);
  tcase_add_loop_test(t, a_persist_that_arrives_after_the_records_are_dropped_is_logged, 0, 2);
  tcase_add_test(t, a_snapshot_skips_the_folded_sums_of_retired_origins);
  tcase_add_test(t, a_cluster_knows_its_pullers_after_its_last_origin_has_retired);
  tcase_add_test(t, a_copy_refunds_nothing_if_a_snapshot_may_hide_a_confirmation);
  tcase_add_test(t, a_snapshot_skips_an_expiry_whose_record_was_dropped);
  tcase_add_test(t, a_collection_keeps_its_ttl_everywhere_if_a_shorter_one_was_dropped_unseen);
  tcase_add_test(t, a_copy_does_not_fold_the_stock_from_before_its_start);
  tcase_add_test(t, nothing_is_folded_until_a_cluster_that_only_pulls_is_forgotten);
  tcase_add_test(t, a_fast_clock_deletes_nothing_early_however_long_the_puller_is_away);
  tcase_add_test(t, a_puller_with_the_same_fast_clock_does_not_outvote_one_that_is_away);
  tcase_add_test(t, a_copy_uses_no_right_before_it_has_listed_the_pullers_of_an_earlier_release);
  tcase_add_test(t, a_collection_keeps_its_ttl_record_when_the_origin_of_the_ttl_retires);
  tcase_add_test(t, a_stock_forgets_old_origins_and_its_record_goes_with_it);
  tcase_add_loop_test(t, one_cluster_inherits_the_shares_of_a_forgotten_one, 0, 2);
  tcase_add_test(t, nothing_waits_for_a_forgotten_cluster_and_it_is_refused);
  tcase_add_test(t, setting_the_same_expiry_time_again_loses_no_step);
  tcase_add_test(t, a_cluster_that_starts_from_a_copy_does_not_sell_its_share_twice);
  tcase_add_test(t, a_semi_sync_primary_that_knows_no_follower_does_not_sell);
  tcase_add_test(t, a_rule_can_be_removed);
  tcase_add_test(t, linked_values_and_commits_are_limited);
  tcase_add_test(t, a_condition_sees_the_latest_write_to_a_key_that_is_not_linked);
  suite_add_tcase(s, t);
  t = tcase_create("not yet linked");
  tcase_add_checked_fixture(t, start, teardown);
  tcase_add_test(t, keys_that_are_older_than_the_link_are_merged);
  tcase_add_test(t, eviction_skips_linked_keys);
  suite_add_tcase(s, t);
  return check_main(s);
}
