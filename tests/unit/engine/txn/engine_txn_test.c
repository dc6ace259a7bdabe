/* Transactions: engine/txn/txn.c. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/txn/txn_read_set.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "wal/base/status.h"

static void setup(void) {
  engine_fixture_start();
  options.durability = DW_DURABILITY_OS;
}

static dw_txn *begin(void) {
  dw_txn *t;
  ck_assert_int_eq(dw_txn_begin(e, NULL, &t), DW_OK);
  return t;
}

/* Static; "-": there is none. */
static const char *read_in(dw_txn *t, const char *key) {
  static _Thread_local char text[8][64];
  static _Thread_local unsigned next;
  char *out = text[next++ % 8];
  dw_value v;
  int rc = dw_txn_get(t, key, strlen(key), &v);
  if (rc == DW_NOT_FOUND) return "-";
  ck_assert_int_eq(rc, DW_OK);
  snprintf(out, sizeof text[0], "%.*s", (int)v.size, v.data);
  dw_value_release(&v);
  return out;
}

static void write_in(dw_txn *t, const char *key, const char *val) {
  ck_assert_int_eq(val ? dw_txn_put(t, key, strlen(key), val, strlen(val)) : dw_txn_delete(t, key, strlen(key)), DW_OK);
}

static int end(dw_txn *t) {
  int rc = dw_txn_commit(t, NULL, NULL);
  dw_txn_destroy(t);
  return rc;
}

static dw_iter *iter_in(dw_txn *t, const char *from, const char *to) {
  dw_iter *it;
  const dw_range range = {from, from ? strlen(from) : 0, to, to ? strlen(to) : 0};
  ck_assert_int_eq(dw_txn_iter(t, &range, &it), DW_OK);
  return it;
}

/* "a=1 b=2 " of the range, forwards or backwards. */
static const char *list(dw_txn *t, const char *from, const char *to, bool back) {
  static char text[512];
  dw_iter *it = iter_in(t, from, to);
  size_t at = 0, klen, vlen;
  text[0] = '\0';
  for (back ? dw_iter_seek_last(it) : dw_iter_seek_first(it); dw_iter_valid(it);
       back ? dw_iter_prev(it) : dw_iter_next(it)) {
    const char *key = dw_iter_key(it, &klen), *val = dw_iter_value(it, &vlen);
    at += (size_t)snprintf(text + at, sizeof text - at, "%.*s=%.*s ", (int)klen, key, (int)vlen, val);
  }
  ck_assert_int_eq(dw_iter_status(it), DW_OK);
  dw_iter_destroy(it);
  return text;
}

/* ---- serializable ---------------------------------------------------------------------------------- */

START_TEST(no_update_is_lost) {
  open_engine();
  put("n", "1");
  dw_txn *a = begin(), *b = begin();
  ck_assert_str_eq(read_in(a, "n"), "1");
  ck_assert_str_eq(read_in(b, "n"), "1");
  write_in(a, "n", "2");
  write_in(b, "n", "2");
  ck_assert_int_eq(end(a), DW_OK);
  dw_lsn lsn = 9;
  ck_assert_int_eq(dw_txn_commit(b, NULL, &lsn), DW_CONFLICT);
  ck_assert_uint_eq(lsn, 0);
  ck_assert_uint_eq(dw_failed_condition(), UINT32_MAX);
  ck_assert_int_eq(dw_txn_commit(b, NULL, NULL), DW_INVALID); /* it has ended */
  ck_assert_int_eq(dw_txn_put(b, "n", 1, "3", 1), DW_INVALID);
  dw_txn_destroy(b);
  b = begin();
  ck_assert_str_eq(read_in(b, "n"), "2");
  write_in(b, "n", "3");
  ck_assert_int_eq(end(b), DW_OK);
  expect("n", "3");
}
END_TEST

START_TEST(of_two_doctors_on_call_one_stays) {
  open_engine();
  put("anna", "on call");
  put("ravi", "on call");
  dw_txn *a = begin(), *r = begin();
  ck_assert_str_eq(read_in(a, "ravi"), "on call");
  ck_assert_str_eq(read_in(r, "anna"), "on call");
  write_in(a, "anna", "home");
  write_in(r, "ravi", "home");
  ck_assert_int_eq(end(a), DW_OK);
  ck_assert_int_eq(end(r), DW_CONFLICT);
  expect("ravi", "on call");
}
END_TEST

START_TEST(a_key_that_comes_to_be_in_a_range_that_was_read_is_a_conflict) {
  open_engine();
  put("a", "1"), put("b1", "1"), put("b5", "1"), put("c", "1");
  dw_txn *all = begin(), *none = begin(), *beside = begin();
  ck_assert_str_eq(list(all, "b", "c", false), "b1=1 b5=1 ");
  ck_assert_str_eq(list(none, "b7", "b9", true), "");
  ck_assert_str_eq(list(beside, "b", "b8", true), "b5=1 b1=1 ");
  put("b8", "1");
  write_in(all, "sum", "2"), write_in(none, "sum", "0"), write_in(beside, "sum", "2");
  ck_assert_int_eq(end(all), DW_CONFLICT);
  ck_assert_int_eq(end(none), DW_CONFLICT);
  ck_assert_int_eq(end(beside), DW_OK);
}
END_TEST

START_TEST(only_what_an_iterator_has_passed_was_read) {
  open_engine();
  put("a", "1"), put("c", "1"), put("e", "1"), put("g", "1"), put("i", "1");
  static const struct {
    const char *written;
    int rc;
  } cases[] = {{"a", DW_OK},        {"b", DW_OK},       {"b5", DW_CONFLICT}, {"c", DW_CONFLICT},
               {"d", DW_CONFLICT},  {"e", DW_CONFLICT}, {"e5", DW_OK},       {"g", DW_OK},
               {"g5", DW_CONFLICT}, {"i", DW_CONFLICT}, {"z", DW_CONFLICT}};
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
    dw_txn *t = begin();
    dw_iter *it = iter_in(t, NULL, NULL);
    dw_iter_seek(it, "b5", 2);
    dw_iter_next(it); /* at e */
    dw_iter_prev(it);
    dw_iter_seek_last(it); /* at i */
    dw_iter_destroy(it);
    it = iter_in(t, "g1", "h");
    dw_iter_seek(it, "a", 1); /* nothing there */
    ck_assert(!dw_iter_valid(it));
    write_in(t, "0", "1");
    put(cases[i].written, "2");
    int rc = end(t); /* with an iterator that is still there */
    ck_assert_msg(rc == cases[i].rc, "%s: %s", cases[i].written, dw_rc_name(rc));
    dw_iter_destroy(it);
    if (!strchr("acegi", cases[i].written[0]) || cases[i].written[1])
      dw_delete(e, NULL, cases[i].written, strlen(cases[i].written), NULL);
  }
}
END_TEST

START_TEST(who_only_reads_sees_one_point_and_commits_whatever_others_write) {
  open_engine();
  put("a", "1"), put("b", "1");
  dw_txn *t = begin();
  ck_assert_str_eq(read_in(t, "a"), "1");
  put("a", "2"), put("b", "2");
  const dw_lsn end_of_log = put("c", "2");
  ck_assert_str_eq(read_in(t, "b"), "1");
  ck_assert_str_eq(read_in(t, "c"), "-");
  ck_assert_str_eq(list(t, NULL, NULL, false), "a=1 b=1 ");
  dw_lsn lsn = 9;
  ck_assert_int_eq(dw_txn_commit(t, NULL, &lsn), DW_OK);
  ck_assert_uint_eq(lsn, 0);
  dw_txn_destroy(t);
  ck_assert_uint_eq(at(e).tail.lsn, end_of_log);
}
END_TEST

START_TEST(who_reads_nothing_conflicts_with_nobody) {
  open_engine();
  dw_txn *t = begin();
  write_in(t, "a", "mine");
  ck_assert_str_eq(read_in(t, "a"), "mine"); /* own writes are nobody else's */
  put("a", "yours");
  ck_assert_int_eq(end(t), DW_OK);
  expect("a", "mine");
}
END_TEST

START_TEST(conditions_hold_in_a_transaction_too) {
  open_engine();
  put("seat", "anna");
  dw_txn *t = begin();
  write_in(t, "seat", "ravi");
  ck_assert_int_eq(dw_batch_if_absent(dw_txn_batch(t), "seat", 4), DW_OK);
  ck_assert_int_eq(end(t), DW_CONFLICT);
  ck_assert_uint_eq(dw_failed_condition(), 0);
  expect("seat", "anna");
}
END_TEST

START_TEST(a_transaction_that_is_sent_again_happens_once) {
  open_engine();
  put("n", "1");
  dw_token token;
  dw_lsn first = 0, again = 0;
  ck_assert_int_eq(dw_token_make(&token), DW_OK);
  for (int i = 0; i < 2; i++) {
    dw_txn *t = begin();
    ck_assert_str_eq(read_in(t, "n"), i ? "2" : "1");
    if (i) put("n", "7"); /* would be a conflict */
    write_in(t, "n", "2");
    ck_assert_int_eq(dw_batch_token(dw_txn_batch(t), &token), DW_OK);
    ck_assert_int_eq(dw_batch_add(dw_txn_batch(t), "counted", 7, 1, NULL), DW_OK);
    ck_assert_int_eq(dw_txn_commit(t, NULL, i ? &again : &first), DW_OK);
    dw_txn_destroy(t);
  }
  ck_assert_uint_eq(first, again);
  expect("n", "7"), expect("counted", "1");
}
END_TEST

/* ---- own writes ------------------------------------------------------------------------------------ */

START_TEST(own_writes_lie_over_the_point) {
  open_engine();
  put("a", "1"), put("c", "1"), put("e", "1");
  dw_txn *t = begin();
  write_in(t, "b", "2"), write_in(t, "c", NULL), write_in(t, "e", "2"), write_in(t, "f", "2"), write_in(t, "f", NULL);
  ck_assert_str_eq(read_in(t, "b"), "2");
  ck_assert_str_eq(read_in(t, "c"), "-");
  ck_assert_str_eq(read_in(t, "f"), "-");
  ck_assert_str_eq(list(t, NULL, NULL, false), "a=1 b=2 e=2 ");
  ck_assert_str_eq(list(t, NULL, NULL, true), "e=2 b=2 a=1 ");
  write_in(t, "c", "3"), write_in(t, "a", NULL);
  ck_assert_str_eq(list(t, NULL, NULL, false), "b=2 c=3 e=2 ");
  ck_assert_str_eq(list(t, "c", "e", true), "c=3 ");
  ck_assert_str_eq(read_in(t, "c"), "3");
  dw_batch_clear(dw_txn_batch(t)); /* forgets them */
  write_in(t, "z", "4"), write_in(t, "y", "4");
  ck_assert_str_eq(list(t, "b", NULL, false), "c=1 e=1 y=4 z=4 ");
  ck_assert_str_eq(read_in(t, "a"), "1");
  dw_batch_clear(dw_txn_batch(t));
  for (char key[] = "p"; *key < 's'; ++*key) write_in(t, key, "5"); /* more than before */
  ck_assert_str_eq(list(t, "b", NULL, false), "c=1 e=1 p=5 q=5 r=5 ");
  ck_assert_int_eq(end(t), DW_OK);
  expect("a", "1"), expect("b", NULL), expect("z", NULL), expect("p", "5");
}
END_TEST

START_TEST(thousands_of_own_writes_are_found_and_listed_between_others) {
  open_engine();
  dw_txn *t = begin();
  char key[16], val[16];
  for (int i = 0; i < 5000; i++) {
    snprintf(key, sizeof key, "%04d", i * 7919 % 5000);
    snprintf(val, sizeof val, "%d", i);
    write_in(t, key, val);
    snprintf(key, sizeof key, "%04d", i / 2 * 7919 % 5000);
    snprintf(val, sizeof val, "%d", i / 2);
    ck_assert_str_eq(read_in(t, key), val);
    if (i % 1000 == 10) ck_assert_str_ne(list(t, "0", "0005", false), "x");
  }
  dw_iter *it = iter_in(t, NULL, NULL);
  int n = 0;
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it), n++) {
    size_t klen;
    snprintf(key, sizeof key, "%04d", n);
    ck_assert_mem_eq(dw_iter_key(it, &klen), key, 4);
  }
  ck_assert_int_eq(n, 5000);
  dw_iter_destroy(it);
  ck_assert_int_eq(end(t), DW_OK);
  ck_assert_uint_eq(at(e).tail.lsn, 1);
}
END_TEST

/* ---- its life -------------------------------------------------------------------------------------- */

START_TEST(a_transaction_ends_with_its_engine_and_its_memory_with_its_owner) {
  open_engine();
  put("a", "1");
  dw_txn *t = begin(), *silent = begin();
  ck_assert_str_eq(read_in(t, "a"), "1");
  dw_iter *it = iter_in(t, NULL, NULL);
  dw_iter_seek_first(it);
  write_in(t, "a", "2"), write_in(silent, "a", "3");
  close_engine();
  dw_value v;
  ck_assert_int_eq(dw_txn_get(t, "b", 1, &v), DW_CLOSED);
  ck_assert_int_eq(dw_txn_commit(t, NULL, NULL), DW_CLOSED);
  ck_assert_int_eq(end(silent), DW_CLOSED);
  open_engine();
  dw_txn_destroy(t);
  ck_assert(!dw_iter_valid(it));
  dw_iter_destroy(it);
  expect("a", "1");
}
END_TEST

START_TEST(reads_of_a_time_before_the_opening_still_count) {
  open_engine();
  put("a", "1");
  close_engine();
  open_engine();
  dw_txn *t = begin(), *late = begin();
  ck_assert_str_eq(read_in(t, "a"), "1"); /* at a point of the epoch before */
  ck_assert_str_eq(read_in(late, "a"), "1");
  write_in(t, "b", "1"), write_in(late, "b", "2");
  ck_assert_int_eq(end(t), DW_OK);
  put("a", "2");
  ck_assert_int_eq(end(late), DW_CONFLICT);
  expect("b", "1");
}
END_TEST

START_TEST(nobody_waits_for_a_transaction_that_is_never_ended) {
  open_engine();
  put("a", "1");
  dw_txn *lost = begin();
  ck_assert_str_eq(read_in(lost, "a"), "1");
  write_in(lost, "a", "lost");
  for (int i = 0; i < 100; i++) {
    dw_txn *t = begin();
    ck_assert_str_ne(read_in(t, "a"), "lost");
    write_in(t, "a", "2");
    ck_assert_int_eq(end(t), DW_OK);
  }
  close_engine();
  open_engine();
  expect("a", "2");
  dw_txn_destroy(lost);
}
END_TEST

START_TEST(after_a_refusal_that_did_nothing_it_can_be_committed_again) {
  open_engine();
  put("a", "1");
  dw_txn *t = begin();
  ck_assert_str_eq(read_in(t, "a"), "1");
  write_in(t, "b", "1");
  const dw_write_options sync = {.mode = DW_SYNC};
  ck_assert_int_eq(dw_txn_commit(t, &sync, NULL), DW_NOT_ENOUGH_FOLLOWERS);
  ck_assert_str_eq(read_in(t, "c"), "-");
  put("c", "1");
  ck_assert_int_eq(end(t), DW_CONFLICT);
  expect("b", NULL);
}
END_TEST

struct answer {
  int rc;
  dw_lsn lsn;
  atomic_bool there;
};
static void on_answer(void *arg, int rc, dw_lsn lsn) {
  struct answer *a = arg;
  a->rc = rc;
  a->lsn = lsn;
  atomic_store(&a->there, true);
}

START_TEST(it_may_be_destroyed_before_its_commit_is_answered) {
  open_engine();
  put("a", "1");
  struct answer answers[3] = {0};
  for (int i = 0; i < 3; i++) {
    dw_txn *t = begin();
    if (i == 2) put("a", "2");
    ck_assert_str_eq(read_in(t, "a"), i == 2 ? "2" : "1");
    if (i == 1) put("a", "1");
    write_in(t, "b", "1");
    dw_iter *it = iter_in(t, NULL, "c");
    dw_iter_seek_first(it);
    ck_assert_int_eq(i ? dw_txn_commit_async(t, NULL, on_answer, &answers[i])
                       : dw_txn_commit_try(t, NULL, on_answer, &answers[i]),
                     DW_OK);
    dw_iter_next(it); /* counts no more */
    dw_txn_destroy(t);
    dw_iter_destroy(it);
    ck_assert_int_eq(dw_drain(e, 60000), DW_OK);
  }
  for (int i = 0; i < 3; i++) ck_assert(atomic_load(&answers[i].there));
  ck_assert_int_eq(answers[0].rc, DW_OK);
  ck_assert_int_eq(answers[1].rc, DW_CONFLICT);
  ck_assert_uint_eq(answers[1].lsn, 0);
  ck_assert_int_eq(answers[2].rc, DW_OK);
  ck_assert_uint_eq(answers[2].lsn, at(e).tail.lsn);
}
END_TEST

/* ---- what was read --------------------------------------------------------------------------------- */

START_TEST(what_was_read_takes_memory_once) {
  struct txn_reads *r = read_set_create(&(dw_point){0});
  uint8_t key[5] = {NS_USER}, next[5] = {NS_USER};
  for (uint32_t round = 0; round < 3; round++)
    for (uint32_t i = 0; i < 100000; i++) {
      put_u32(key + 1, i);
      read_set_add_key(r, key, sizeof key);
    }
  ck_assert_uint_lt(read_set_bytes(r), 100000 * 50);
  read_set_unref(r);

  r = read_set_create(&(dw_point){0});
  for (uint32_t i = 0; i < 100000; i++) { /* one behind the other: each meets the last, and they are one */
    const uint32_t n = i * 7919u % 100000;
    next[1] = key[1] = (uint8_t)(n >> 16), next[2] = key[2] = (uint8_t)(n >> 8), next[3] = key[3] = (uint8_t)n;
    key[4] = 0, next[4] = UINT8_MAX;
    read_set_add_range(r, key + 1, 3, next + 1, 4);
    if (!next[3]) continue;
    next[3]--;
    read_set_add_range(r, next + 1, 4, key + 1, 4);
  }
  read_set_close(r, true);
  ck_assert_uint_lt(read_set_bytes(r), 100000 * 50);
  read_set_unref(r);
}
END_TEST

START_TEST(whoever_has_read_much_hears_of_each_change_in_it) {
  open_engine();
  char key[16];
  for (int i = 0; i < 2000; i++) {
    snprintf(key, sizeof key, "%04d", i);
    put(key, "1");
  }
  for (int round = 0; round < 40; round++) {
    dw_txn *t = begin();
    for (int i = 0; i < 500; i++) { /* keys, and ranges of two */
      snprintf(key, sizeof key, "%04d", i * 4 * 7 % 2000);
      if (round % 2) {
        dw_iter *it = iter_in(t, NULL, NULL);
        dw_iter_seek(it, key, 4);
        dw_iter_next(it);
        dw_iter_destroy(it);
      } else {
        ck_assert_str_eq(read_in(t, key), "1");
      }
    }
    const int other = 3 + 4 * round, read = round / 2 * 4 + round % 2; /* of four keys the first, or the first two */
    for (int i = 0; i < round; i++) {
      snprintf(key, sizeof key, "%04d", other);
      put(key, "1");
    }
    write_in(t, "sum", "1");
    const bool conflicts = round % 4 < 2;
    snprintf(key, sizeof key, "%04d", read);
    if (conflicts) put(key, "1");
    ck_assert_int_eq(end(t), conflicts ? DW_CONFLICT : DW_OK);
  }
}
END_TEST

/* ---- many at once ---------------------------------------------------------------------------------- */

#define THREADS 8
#define ACCOUNTS 20
#define TRANSFERS 400
static atomic_uint busy;

struct transfer {
  char from[16], to[16];
  unsigned calls;
};

static int move(void *arg, dw_txn *t) {
  struct transfer *m = arg;
  char val[16];
  const int from = atoi(read_in(t, m->from)), to = atoi(read_in(t, m->to));
  m->calls++;
  if (from == 0) return DW_NOT_FOUND; /* the caller's own answer */
  snprintf(val, sizeof val, "%d", from - 1);
  write_in(t, m->from, val);
  snprintf(val, sizeof val, "%d", to + 1);
  write_in(t, m->to, val);
  return DW_OK;
}

static void *move_money(void *arg) {
  unsigned seed = *(unsigned *)arg;
  for (int i = 0; i < TRANSFERS; i++) {
    struct transfer m = {0};
    const int from = rand_r(&seed) % ACCOUNTS, to = (from + 1 + rand_r(&seed) % (ACCOUNTS - 1)) % ACCOUNTS;
    snprintf(m.from, sizeof m.from, "account%02d", from);
    snprintf(m.to, sizeof m.to, "account%02d", to);
    int rc = dw_transact(e, NULL, move, &m, NULL);
    ck_assert_msg(rc == DW_OK || rc == DW_NOT_FOUND, "%s: %s", dw_rc_name(rc), dw_last_error());
  }
  atomic_fetch_sub(&busy, 1);
  return NULL;
}

static int sum(dw_txn *t) {
  int all = 0;
  dw_iter *it = iter_in(t, "account", "accounu");
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it)) {
    size_t n;
    char val[16];
    const char *at = dw_iter_value(it, &n);
    snprintf(val, sizeof val, "%.*s", (int)n, at);
    all += atoi(val);
  }
  dw_iter_destroy(it);
  return all;
}

START_TEST(money_that_eight_threads_move_stays_the_same_sum_at_each_point) {
  options.ack_timeout_ms = 60000;
  open_engine();
  pthread_t threads[THREADS];
  unsigned seeds[THREADS], looks = 0;
  char key[16];
  for (int i = 0; i < ACCOUNTS; i++) {
    snprintf(key, sizeof key, "account%02d", i);
    put(key, "10");
  }
  atomic_store(&busy, THREADS);
  for (unsigned i = 0; i < THREADS; i++) seeds[i] = i + 1, pthread_create(&threads[i], NULL, move_money, &seeds[i]);
  while (atomic_load(&busy) || !looks) {
    dw_txn *t = begin();
    ck_assert_int_eq(sum(t), 10 * ACCOUNTS);
    ck_assert_int_eq(end(t), DW_OK);
    looks++;
  }
  for (int i = 0; i < THREADS; i++) pthread_join(threads[i], NULL);
  dw_txn *t = begin();
  ck_assert_int_eq(sum(t), 10 * ACCOUNTS);
  ck_assert_int_eq(end(t), DW_OK);
}
END_TEST

#define RETRY_MS 30000u

/* The third attempt uses up the time. */
static int always_in_the_way(void *arg, dw_txn *t) {
  read_in(t, "a");
  put("a", "1");
  write_in(t, "a", "2");
  if (++*(int *)arg == 3) fault_env_advance(faults, RETRY_MS * 1000000ull);
  return DW_OK;
}

START_TEST(who_conflicts_again_and_again_hears_it_when_his_time_is_up) {
  config.env = fault_env_env(faults);
  open_engine();
  int calls = 0;
  const dw_write_options wo = {.timeout_ms = RETRY_MS};
  ck_assert_int_eq(dw_transact(e, &wo, always_in_the_way, &calls, NULL), DW_CONFLICT);
  ck_assert_int_eq(calls, 3);
  expect("a", "1");
}
END_TEST

enum obstacle { BOUND, CONDITION, REVOKED_TOKEN, OBSTACLES };
struct payment {
  enum obstacle obstacle;
  dw_token token;
  int calls;
};

/* The first attempt also meets a conflicting write, which a retry cures. */
static int pay(void *arg, dw_txn *t) {
  struct payment *p = arg;
  read_in(t, "price");
  if (++p->calls == 1) put("price", "10");
  write_in(t, "order", "tea");
  if (p->obstacle == BOUND) return dw_batch_add(dw_txn_batch(t), "anna", 4, -10, &(dw_bounds){0, INT64_MAX});
  if (p->obstacle == CONDITION) return dw_batch_if_absent(dw_txn_batch(t), "anna", 4);
  return p->calls == 1 ? DW_OK : dw_batch_token(dw_txn_batch(t), &p->token);
}

START_TEST(a_conflict_that_no_retry_can_cure_is_returned_at_once) {
  struct payment p = {.obstacle = (enum obstacle)_i};
  open_engine();
  put("anna", "5");
  ck_assert(dw_token_make(&p.token) == DW_OK && dw_outcome(e, NULL, &p.token, NULL) == DW_NOT_FOUND);
  ck_assert_int_eq(dw_transact(e, NULL, pay, &p, NULL), DW_CONFLICT);
  ck_assert_int_eq(p.calls, 2);
  ck_assert(!dw_reads_changed());
  expect("anna", "5");
}
END_TEST

static int ask_for_one_retry(void *calls, dw_txn *t) {
  (void)t;
  return ++*(int *)calls == 1 ? DW_CONFLICT : DW_OK;
}

START_TEST(the_function_can_ask_for_a_retry) {
  int calls = 0;
  open_engine();
  ck_assert_int_eq(dw_transact(e, NULL, ask_for_one_retry, &calls, NULL), DW_OK);
  ck_assert_int_eq(calls, 2);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_txn");
  TCase *t = tcase_create("txn");
  tcase_add_checked_fixture(t, setup, engine_fixture_end);
  tcase_add_test(t, no_update_is_lost);
  tcase_add_test(t, of_two_doctors_on_call_one_stays);
  tcase_add_test(t, a_key_that_comes_to_be_in_a_range_that_was_read_is_a_conflict);
  tcase_add_test(t, only_what_an_iterator_has_passed_was_read);
  tcase_add_test(t, who_only_reads_sees_one_point_and_commits_whatever_others_write);
  tcase_add_test(t, who_reads_nothing_conflicts_with_nobody);
  tcase_add_test(t, conditions_hold_in_a_transaction_too);
  tcase_add_test(t, a_transaction_that_is_sent_again_happens_once);
  tcase_add_test(t, own_writes_lie_over_the_point);
  tcase_add_test(t, thousands_of_own_writes_are_found_and_listed_between_others);
  tcase_add_test(t, a_transaction_ends_with_its_engine_and_its_memory_with_its_owner);
  tcase_add_test(t, reads_of_a_time_before_the_opening_still_count);
  tcase_add_test(t, nobody_waits_for_a_transaction_that_is_never_ended);
  tcase_add_test(t, after_a_refusal_that_did_nothing_it_can_be_committed_again);
  tcase_add_test(t, it_may_be_destroyed_before_its_commit_is_answered);
  tcase_add_test(t, what_was_read_takes_memory_once);
  tcase_add_test(t, whoever_has_read_much_hears_of_each_change_in_it);
  tcase_add_test(t, money_that_eight_threads_move_stays_the_same_sum_at_each_point);
  tcase_add_test(t, who_conflicts_again_and_again_hears_it_when_his_time_is_up);
  tcase_add_loop_test(t, a_conflict_that_no_retry_can_cure_is_returned_at_once, 0, OBSTACLES);
  tcase_add_test(t, the_function_can_ask_for_a_retry);
  suite_add_tcase(s, t);
  return check_main(s);
}
