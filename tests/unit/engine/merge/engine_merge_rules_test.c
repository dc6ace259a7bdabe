/* The merge rules: examples of each rule, seeded properties, and the stored form in tests/golden/merge-records.
 * DW_WRITE_GOLDEN=1 creates that file. If it no longer matches, the code disagrees with existing data directories. */
#include <stdio.h>

#include "engine/format/value_header.h"
#include "engine/merge/rules/hybrid_clock.h"
#include "engine/merge/rules/linked_clock.h"
#include "engine/merge/rules/stock.h"
#include "engine/merge/stability.h"
#include "tests/support/check_main.h"
#include "wal/base/env.h"

#define REQUIRE(x) ((x) ? (void)0 : ck_abort_msg("seed %u: %s", seed, #x)) /* ck_assert makes a system call */
#define OK(x) REQUIRE((x) == DW_OK)
#define SITES 3u
#define HOUR_MS 3600000u

/* One cluster's copy of one key. Every step goes through the encoding. */
struct site {
  struct merge_writer writer;
  struct hybrid_clock clock;
  struct buf bytes;
  struct merge_record record;
};

static struct site sites[SITES], *const A = sites, *const B = sites + 1, *const C = sites + 2;
static const uint64_t clusters[SITES] = {10, 11, 12};
static struct merge_rule rule;
static bool extended; /* all writes extend their records */
static unsigned seed, losers_n;
static uint64_t random_state;
static char last_loser[32];

static unsigned below(unsigned n) {
  random_state = random_state * 6364136223846793005ull + 1442695040888963407ull;
  return (unsigned)(random_state >> 33) % n;
}

static void free_site(struct site *s) {
  buf_free(&s->bytes);
  merge_record_free(&s->record);
}

static void free_sites(void) {
  for (unsigned i = 0; i < SITES; i++) free_site(&sites[i]);
}

static void use_first_format(void) {
  extended = false;
}

/* A's clock is two hours ahead of C's. */
static void begin(enum merge_rule_kind kind) {
  free_sites();
  rule = (struct merge_rule){kind, clusters[2]};
  losers_n = 0;
  for (unsigned i = 0; i < SITES; i++)
    sites[i] = (struct site){.writer = {.origin = {clusters[i], 1}, .now_ms = (9 - i) * HOUR_MS}};
}

static void store(struct site *s, const struct merge_record *r) {
  struct buf bytes = {0};
  OK(merge_record_encode(r, NULL, &bytes));
  buf_free(&s->bytes);
  s->bytes = bytes;
  OK(merge_record_decode(&s->record, bytes.data, bytes.len));
}

static const struct merge_writer *next_write(struct site *s) {
  s->writer.lsn++;
  s->writer.time = hybrid_clock_next(&s->clock, s->writer.now_ms);
  return &s->writer;
}

static int finish(struct site *s, int rc) {
  store(s, &s->record);
  return rc;
}

static int update(struct site *s, struct merge_update u) {
  s->record.extended |= extended;
  return finish(s, merge_update(&s->record, &rule, next_write(s), &u));
}

static int put(struct site *s, const char *value) {
  return update(s, (struct merge_update){.kind = MERGE_PUT, .value = value, .vlen = strlen(value)});
}

static int add(struct site *s, int64_t delta) {
  return update(s, (struct merge_update){.kind = MERGE_ADD, .delta = delta});
}

static int del(struct site *s) {
  return update(s, (struct merge_update){.kind = MERGE_DELETE});
}

static int rebalance(struct site *s) {
  return finish(s, stock_rebalance(&s->record, next_write(s), clusters, SITES, (struct stock_exclusions){0}));
}

static bool same(const struct site *a, const struct site *b) {
  return a->bytes.len == b->bytes.len && (!a->bytes.len || memcmp(a->bytes.data, b->bytes.data, a->bytes.len) == 0);
}

static bool pull(struct site *to, const struct site *from) {
  struct merge_record joined = {0};
  const struct merge_entry *loser;
  bool changed;
  OK(merge_join(&joined, &to->record, &from->record, &changed));
  hybrid_clock_observe(&to->clock, merge_record_time(&joined));
  for (uint32_t at = 0; (loser = merge_next_new_loser(&to->record, &joined, &rule, &at)); losers_n++)
    snprintf(last_loser, sizeof last_loser, "%.*s", (int)loser->vlen, (const char *)loser->value);
  store(to, &joined);
  merge_record_free(&joined);
  return changed;
}

static void exchange(void) {
  pull(A, B), pull(A, C), pull(B, A), pull(C, A);
  REQUIRE(same(A, B) && same(A, C));
}

static const char *shown(const struct site *s) {
  static char text[64];
  struct merge_visible v;
  merge_visible(&s->record, &rule, &v);
  if (!v.exists || deadline_passed(v.deadline_ms, s->writer.now_ms)) return "(none)";
  snprintf(text, sizeof text, "%.*s", (int)v.vlen, (const char *)v.value);
  return text;
}

#define ALL_SHOW(text)                                                                                                 \
  do {                                                                                                                 \
    exchange();                                                                                                        \
    ck_assert_str_eq(shown(A), text);                                                                                  \
  } while (0)

static bool ended(void *arg, struct merge_origin o) {
  (void)arg;
  return o.id != sites[o.cluster - clusters[0]].writer.origin.id;
}

static dw_lsn everything(void *arg, struct merge_origin o) {
  (void)arg;
  return sites[o.cluster - clusters[0]].writer.lsn;
}

static int fold(struct site *s) {
  char text[MERGE_NUMBER_BYTES];
  return finish(s, merge_fold(&s->record, &rule, next_write(s), ended, NULL, text));
}

static void prune(struct site *s) {
  merge_prune(&s->record, &rule, ended, NULL);
  store(s, &s->record);
}

/* ---- examples -------------------------------------------------------------------------------------- */

START_TEST(causality_decides_before_time) {
  begin(MERGE_LWW);
  OK(put(A, "first"));
  pull(C, A);
  C->clock.last = 0;
  OK(put(C, "second"));
  ALL_SHOW("second");
  ck_assert_uint_eq(losers_n, 0);
}
END_TEST

START_TEST(each_cluster_reports_a_loser_once) {
  begin(_i ? MERGE_PREFER : MERGE_LWW);
  OK(put(A, "later"));
  OK(put(C, "preferred"));
  ALL_SHOW(_i ? "preferred" : "later");
  exchange();
  ck_assert_uint_eq(losers_n, SITES);
  ck_assert_str_eq(last_loser, _i ? "later" : "preferred");
  OK(put(A, "equal"));
  OK(put(B, "equal"));
  ALL_SHOW("equal");
  ck_assert_uint_eq(losers_n, SITES);
}
END_TEST

START_TEST(a_later_delete_wins_but_an_expiry_or_a_removed_member_does_not) {
  begin(_i == 2 ? MERGE_SET : MERGE_HASH);
  OK(put(C, "old"));
  pull(A, C);
  OK(update(A, (struct merge_update){.kind = _i == 1 ? MERGE_EXPIRE : MERGE_DELETE}));
  OK(put(C, "new"));
  ALL_SHOW(_i ? "new" : "(none)");
}
END_TEST

START_TEST(a_change_of_type_is_a_conflict) {
  struct merge_visible v;
  begin(MERGE_LWW);
  OK(update(A, (struct merge_update){.kind = MERGE_PUT, .type = VALUE_HASH}));
  OK(put(B, ""));
  exchange();
  merge_visible(&B->record, &rule, &v);
  ck_assert(v.type == VALUE_HASH && losers_n == SITES);
  begin(MERGE_COUNTER);
  ck_assert_int_eq(update(A, (struct merge_update){.kind = MERGE_PUT, .type = VALUE_SET}), DW_WRONG_TYPE);
  ck_assert_int_eq(put(A, "text"), DW_INVALID);
}
END_TEST

START_TEST(set_and_del_cancel_only_the_increments_that_they_saw) {
  begin(MERGE_COUNTER);
  OK(add(A, 5) | add(B, -2));
  ALL_SHOW("3");
  OK(put(A, "100") | add(B, 7));
  ALL_SHOW("107");
  OK(del(A) | del(C) | add(B, 1));
  ALL_SHOW("1");
  OK(del(B));
  ALL_SHOW("(none)");
  merge_record_clear(&A->record); /* only A has dropped the record */
  OK(add(A, 1));
  ALL_SHOW("1");
}
END_TEST

START_TEST(an_increment_does_not_revive_a_replaced_set) {
  begin(MERGE_COUNTER);
  OK(put(A, "100"));
  pull(B, A);
  OK(add(A, 1) | put(B, "5"));
  ALL_SHOW("6");
  ck_assert_uint_eq(losers_n, 0);
  ck_assert(merge_record_covered(&A->record, everything, NULL));
  A->writer.lsn--;
  ck_assert(!merge_record_covered(&A->record, everything, NULL));
}
END_TEST

START_TEST(a_counter_expires_with_its_concurrent_increments) {
  const uint64_t deadline = 10 * HOUR_MS;
  begin(MERGE_COUNTER);
  OK(add(A, 1));
  exchange();
  OK(update(A, (struct merge_update){.kind = MERGE_SET_DEADLINE, .deadline_ms = deadline}) | add(B, 1));
  ALL_SHOW("2");
  A->writer.now_ms = deadline + 1;
  OK(update(A, (struct merge_update){.kind = MERGE_EXPIRE}));
  OK(update(B, (struct merge_update){.kind = MERGE_ADD, .delta = 1, .deadline_ms = deadline}));
  ALL_SHOW("(none)");
  OK(add(A, 9));
  ALL_SHOW("9");
}
END_TEST

START_TEST(concurrent_increments_cannot_overflow) {
  begin(MERGE_COUNTER);
  for (unsigned i = 0; i < SITES; i++) OK(add(&sites[i], MERGE_COUNTER_MAX));
  ck_assert_int_eq(add(A, 1), DW_INVALID);
  ALL_SHOW("864691128455135232");
  ck_assert_int_eq(add(A, INT64_MAX), DW_INVALID);
  OK(add(A, -1));
}
END_TEST

START_TEST(a_dropped_record_stays_deleted_and_does_not_beat_new_writes) {
  begin(MERGE_PREFER);
  OK(put(B, "old"));
  pull(C, B);
  OK(del(C));
  ck_assert(merge_can_drop(&C->record, &rule));
  merge_record_remove_dropped(&B->record, &A->record, everything, NULL);
  ck_assert(!pull(A, B));
  OK(merge_record_cover(&A->record, C->writer.origin, C->writer.lsn));
  OK(put(A, "new"));
  ALL_SHOW("new");
}
END_TEST

/* C has the slowest clock. It never gets the earlier setting again, so that must not win elsewhere. */
START_TEST(a_ttl_replaces_a_dropped_setting_with_a_later_time) {
  extended = true;
  begin(_i ? MERGE_COUNTER : MERGE_SET);
  OK(update(A, (struct merge_update){.kind = MERGE_SET_DEADLINE}));
  C->writer.dropped_time = A->record.deadline_time;
  const uint64_t deadline_ms = 20 * (uint64_t)HOUR_MS;
  OK(update(C, (struct merge_update){
                   .kind = _i ? MERGE_PUT : MERGE_SET_DEADLINE, .value = "1", .vlen = 1, .deadline_ms = deadline_ms}));
  pull(A, C);
  ck_assert_uint_eq(A->record.deadline_ms, deadline_ms);
}
END_TEST

static dw_lsn writes_of_a(void *arg, struct merge_origin o) {
  return o.cluster == clusters[0] ? everything(arg, o) : 0;
}

START_TEST(a_dropped_tombstone_that_returns_with_a_new_write_is_reported) {
  begin(MERGE_SCRIPT);
  OK(del(A));
  OK(put(B, "concurrent"));
  pull(B, A);
  ck_assert(merge_record_remove_dropped(&B->record, &C->record, writes_of_a, NULL));
  ck_assert(!merge_record_remove_dropped(&A->record, &C->record, writes_of_a, NULL));
}
END_TEST

START_TEST(a_stable_conflict_with_a_delete_is_sent_again_once) {
  struct merge_row setting = {.kind = ROW_RULE}, seen[2];
  begin(MERGE_SCRIPT);
  OK(del(A));
  OK(put(B, "concurrent"));
  pull(B, A);
  setting.rule = rule;
  for (unsigned i = 0; i < 2; i++)
    seen[i] =
        (struct merge_row){.kind = ROW_SEEN, .holder = clusters[1], .origin = sites[i].writer.origin, .number = 9};
  const struct merge_state state = {.settings = {&setting, 1, 1}, .cluster = clusters[1]};
  struct stability at = {&state, &(struct merge_rows){seen, 2, 2}, B->writer.origin, .key = {(const uint8_t *)"k", 1}};
  ck_assert_int_eq(stability_judge(&at, &B->record), GARBAGE_TOUCH);
  OK(finish(B, merge_touch(&B->record, next_write(B))));
  ck_assert_int_ne(stability_judge(&at, &B->record), GARBAGE_TOUCH);
}
END_TEST

START_TEST(a_lost_write_is_not_listed_while_a_puller_may_have_earlier_ones) {
  const uint64_t own = 10, other = 20, puller = 30, incarnation = 7;
  const struct merge_origin current = {own, 1};
  struct merge_row rows[] = {{.kind = ROW_SEEN, .holder = other},
                             {.kind = ROW_SEEN, .holder = other, .origin = current, .number = 9},
                             {.kind = ROW_SEEN, .holder = own, .origin = current, .number = 9},
                             {.kind = ROW_PULLED, .holder = puller, .origin = {own, 0}}};
  const struct merge_state state = {.progress = {rows, 4, 4}, .cluster = own, .recovery.incarnation = incarnation};
  const struct stability at = {.state = &state, .current = current, .key = {(const uint8_t *)"k", 1}};
  ck_assert(!stability_is_confirmed(&at, at.key, 9));
  rows[3].origin.id = incarnation; /* the puller has shown that it has no lost writes */
  ck_assert(stability_is_confirmed(&at, at.key, 9));
}
END_TEST

START_TEST(a_deleted_counter_stays_while_a_puller_may_have_later_steps) {
  const uint64_t puller = 99, incarnation = 7;
  begin(MERGE_COUNTER);
  OK(add(A, 5));
  OK(del(A));
  const struct merge_origin current = A->writer.origin;
  struct merge_row rows[] = {{.kind = ROW_SEEN, .holder = clusters[1]},
                             {.kind = ROW_SEEN, .holder = clusters[1], .origin = current, .number = A->writer.lsn},
                             {.kind = ROW_SEEN, .holder = current.cluster, .origin = current, .number = A->writer.lsn},
                             {.kind = ROW_PULLED, .holder = puller, .origin = {current.cluster, 0}}};
  struct merge_row counter = {.kind = ROW_RULE, .rule = rule};
  const struct merge_state state = {.settings = {&counter, 1, 1},
                                    .progress = {rows, 4, 4},
                                    .cluster = current.cluster,
                                    .recovery.incarnation = incarnation};
  struct stability at = {
      .state = &state, .absence = &(struct merge_rows){0}, .current = current, .key = {(const uint8_t *)"k", 1}};
  ck_assert_int_eq(stability_judge(&at, &A->record), GARBAGE_NONE);
  rows[3].origin.id = incarnation; /* the puller has shown that it has no lost writes */
  ck_assert_int_eq(stability_judge(&at, &A->record), GARBAGE_ALL);
}
END_TEST

START_TEST(folding_keeps_records_small_and_yields_to_a_concurrent_delete) {
  begin(_i ? MERGE_BOUNDED : MERGE_COUNTER);
  for (unsigned round = 0; round < 20; round++) {
    for (unsigned i = 0; i < SITES; i++) OK(add(&sites[i], i + 1));
    for (unsigned i = 0; i < SITES; i++) sites[i].writer.origin.id++;
    exchange();
    for (unsigned i = 0; i < (_i ? SITES : 1); i++) OK(fold(&sites[i]));
    exchange();
    for (unsigned i = 0; i < SITES; i++) prune(&sites[i]);
    ck_assert(A->record.entries_n <= SITES && A->record.sums_n <= SITES);
  }
  ALL_SHOW("120");
  if (_i) {
    ck_assert_int_eq(stock_share(&A->record, clusters[1]), 40);
    return;
  }
  OK(add(B, 1));
  B->writer.origin.id++;
  exchange();
  OK(del(C) | fold(A));
  ALL_SHOW("(none)");
}
END_TEST

static bool loses_fold(const struct site *to, const struct site *from) {
  struct merge_record joined = {0};
  OK(merge_join(&joined, &to->record, &from->record, NULL));
  const bool lost = merge_new_lost_fold(&to->record, &from->record, &joined, &rule, ended, NULL) != NULL;
  merge_record_free(&joined);
  return lost;
}

START_TEST(a_fold_is_a_conflict_only_for_a_write_that_lacks_its_steps) {
  begin(MERGE_COUNTER);
  OK(add(A, 2));
  exchange();
  OK(add(A, 5));
  pull(B, A);
  A->writer.origin.id++;
  OK(fold(A) | put(B, "100") | put(C, "100"));
  ck_assert(!loses_fold(A, B) && !loses_fold(B, A));
  ck_assert(loses_fold(A, C) && loses_fold(C, A));
  pull(C, A);
  ck_assert(!loses_fold(C, B)); /* it is logged once */
}
END_TEST

START_TEST(of_two_concurrent_folds_that_differ_the_loser_is_a_conflict) {
  begin(MERGE_COUNTER);
  OK(add(A, 2));
  exchange();
  OK(add(A, 5));
  pull(B, A);
  A->writer.origin.id++;
  OK(fold(A) | fold(B) | fold(C));
  ck_assert(!loses_fold(A, B) && !loses_fold(B, A));
  ck_assert(loses_fold(A, C) && loses_fold(C, A));
  pull(C, A);
  ck_assert(!loses_fold(C, A)); /* it is logged once */
}
END_TEST

START_TEST(an_extended_fold_keeps_its_steps_unless_a_write_has_seen_them) {
  extended = true;
  begin(_i ? MERGE_HASH : MERGE_COUNTER);
  OK(add(A, 1000));
  pull(B, A);
  A->writer.origin.id++;
  OK(fold(A) | put(C, "5"));
  ck_assert(!loses_fold(A, C));
  pull(A, C);
  prune(A);
  ck_assert(!merge_drop_obsolete(&A->record, &rule));
  ck_assert_str_eq(shown(A), "1005");
  OK(put(B, "5"));
  ALL_SHOW("5");
}
END_TEST

START_TEST(a_field_does_not_wrap_around) {
  const int64_t sign = _i ? -1 : 1;
  const char *limit = _i ? "-9223372036854775807" : "9223372036854775807";
  extended = true;
  begin(MERGE_HASH);
  OK(put(A, limit) | add(B, 5 * sign));
  pull(C, A), pull(C, B);
  ck_assert_int_eq(merge_new_lost_steps(&A->record, &B->record, &C->record, &rule), 5 * sign);
  ALL_SHOW(limit);
  OK(add(A, -sign) | add(C, -2 * sign));
  ALL_SHOW(_i ? "-9223372036854775804" : "9223372036854775804");

  begin(MERGE_HASH); /* the steps are large, and the base is small */
  OK(put(A, limit));
  exchange();
  OK(add(B, -INT64_MAX * sign) | put(A, _i ? "100" : "-100"));
  ALL_SHOW(_i ? "100" : "-100");

  begin(MERGE_HASH); /* only the total of the steps wraps */
  OK(put(A, limit));
  OK(add(A, -INT64_MAX * sign));
  OK(add(A, -5 * sign));
  ALL_SHOW(_i ? "5" : "-5");

  begin(MERGE_HASH); /* only a part of the steps would overflow */
  OK(put(C, limit) | add(A, 5 * sign) | add(B, -8 * sign));
  exchange();
  A->writer.origin.id++;
  ck_assert_int_eq(fold(A), DW_NOT_FOUND);
  ALL_SHOW(_i ? "-9223372036854775804" : "9223372036854775804");
}
END_TEST

START_TEST(an_expired_counter_is_dropped_only_after_its_steps_are_cancelled) {
  extended = true;
  begin(MERGE_COUNTER);
  OK(add(A, 100) | update(A, (struct merge_update){.kind = MERGE_SET_DEADLINE, .deadline_ms = 1}));
  OK(update(A, (struct merge_update){.kind = MERGE_MARK_EXPIRED}));
  ck_assert(!merge_can_drop(&A->record, &rule) && merge_drop_obsolete(&A->record, &rule));
  OK(finish(A, merge_touch(&A->record, next_write(A))));
  exchange();
  ck_assert(merge_can_drop(&B->record, &rule));
  B->writer.dropped_time = B->record.deadline_time;
  merge_record_clear(&B->record);
  OK(add(B, 1));
  ALL_SHOW("1");
}
END_TEST

START_TEST(stock_moves_in_the_background_and_on_request) {
  begin(MERGE_BOUNDED);
  OK(add(A, 90));
  exchange();
  ck_assert_int_eq(add(B, -1), DW_CONFLICT);
  OK(rebalance(A));
  exchange();
  OK(add(C, -30));
  exchange();
  ck_assert_int_eq(stock_request(&B->record, next_write(B), 61), DW_NOT_FOUND);
  OK(finish(B, stock_request(&B->record, next_write(B), 60)));
  exchange();
  OK(rebalance(A));
  exchange();
  ck_assert_int_eq(rebalance(B), DW_NOT_FOUND);
  ck_assert(put(B, "5") == DW_UNSUPPORTED && del(B) == DW_UNSUPPORTED);
  OK(add(B, -60));
  ALL_SHOW("0");
  OK(del(A));
  ALL_SHOW("(none)");
  OK(add(C, 2));
  ALL_SHOW("2");
}
END_TEST

/* ---- properties ------------------------------------------------------------------------------------ */

static void random_write(struct site *s) {
  char text[8] = {0};
  const size_t n = (size_t)snprintf(text, sizeof text, "%u", below(50));
  const uint64_t deadline = below(4) ? 0 : (7 + below(3)) * HOUR_MS + 1;
  if (rule.kind == MERGE_BOUNDED && below(2))
    finish(s, below(2) ? rebalance(s) : stock_request(&s->record, next_write(s), below(20)));
  else
    update(s, (struct merge_update){
                  .kind = (enum merge_update_kind)below(extended ? MERGE_CREATE + 1 : MERGE_SET_DEADLINE + 1),
                  .value = text,
                  .vlen = rule.kind == MERGE_ZSET ? sizeof text : n,
                  .deadline_ms = deadline,
                  .delta = (int64_t)below(21) - 8});
}

static void check_laws(const struct site *a, const struct site *b, const struct site *c) {
  struct site ab = {0}, ba = {0}, bc = {0};
  pull(&ab, a);
  REQUIRE(!pull(&ab, a) && same(&ab, a) == (a->bytes.len > 0));
  pull(&bc, b);
  store(&ba, &a->record);
  const bool changed = pull(&ab, b);
  REQUIRE(changed == !same(&ab, &ba));
  store(&ba, &b->record);
  pull(&ba, a);
  REQUIRE(same(&ab, &ba));
  pull(&ab, c), pull(&bc, c);
  store(&ba, &a->record);
  pull(&ba, &bc);
  REQUIRE(same(&ab, &ba));
  free_site(&ab), free_site(&ba), free_site(&bc);
}

START_TEST(the_join_is_commutative_associative_and_idempotent) {
  for (seed = 1; seed <= 60; seed++) {
    struct site past[8] = {0};
    random_state = seed;
    extended = _i == MERGE_ZSET || (seed % 2 && _i != MERGE_BOUNDED);
    begin((enum merge_rule_kind)_i);
    for (unsigned step = 0; step < 60; step++) {
      struct site *s = &sites[below(SITES)];
      const unsigned what = below(12);
      if (what == 0) s->writer.origin.id++;
      if (what < 7)
        random_write(s);
      else
        pull(s, what < 10 ? &sites[below(SITES)] : &past[below(8)]);
      store(&past[below(8)], &s->record);
      check_laws(&past[step % 8], &past[below(8)], s);
    }
    exchange();
    for (unsigned i = 0; i < 8; i++) free_site(&past[i]);
  }
}
END_TEST

START_TEST(no_step_is_lost_or_doubled_and_no_stock_is_oversold) {
  for (seed = 1; seed <= 100; seed++) {
    int64_t total = 0;
    unsigned rounds = 0;
    random_state = seed;
    begin(_i ? MERGE_BOUNDED : MERGE_COUNTER);
    for (unsigned step = 0; step < 200; step++) {
      struct site *s = &sites[below(SITES)];
      const int64_t delta = (int64_t)below(25) - 15;
      const unsigned what = below(10);
      if (what == 0) s->writer.origin.id++;
      if (what < 5 && add(s, delta) == DW_OK) total += delta;
      if (what == 5 && _i) finish(s, stock_request(&s->record, next_write(s), -delta));
      if (what == 6 && _i) rebalance(s);
      if (what > 6) pull(s, &sites[below(SITES)]);
      REQUIRE(!_i || (total >= 0 && stock_total(&s->record) >= 0));
    }
    exchange();
    for (; _i && (rebalance(A) == DW_OK) + (rebalance(B) == DW_OK) + (rebalance(C) == DW_OK); exchange())
      REQUIRE(++rounds < 20);
    REQUIRE(strtoll(shown(C), NULL, 10) == total);
  }
}
END_TEST

/* ---- the stored form ------------------------------------------------------------------------------- */

static void append_line(struct buf *text, const struct merge_entry *omit) {
  struct buf bytes = {0};
  struct merge_record r = {0};
  char hex[3];
  OK(merge_record_encode(&A->record, omit, &bytes));
  for (size_t i = 0; i < bytes.len; i++) OK(buf_append(text, hex, (size_t)snprintf(hex, 3, "%02x", bytes.data[i])));
  OK(buf_append(text, "\n", 1));
  for (size_t n = 1; n < bytes.len; n++) REQUIRE(merge_record_decode(&r, bytes.data, n) == DW_CORRUPT);
  OK(merge_record_decode(&r, bytes.data, bytes.len));
  REQUIRE(merge_record_omits_value(&r) == (omit != NULL));
  if (omit) merge_record_attach(&r, omit->value, omit->vlen);
  struct site copy = {0};
  store(&copy, &r);
  REQUIRE(same(&copy, A));
  free_site(&copy), merge_record_free(&r), buf_free(&bytes);
}

START_TEST(records_are_stored_as_in_the_golden_file) {
  struct buf text = {0}, file = {0};
  begin(MERGE_LWW);
  OK(update(A, (struct merge_update){.type = VALUE_HASH, .value = "value", .vlen = 5, .deadline_ms = 1800000000000}) |
     put(B, "lost") | del(C));
  exchange();
  append_line(&text, NULL);
  append_line(&text, merge_winner(&A->record, &rule));
  begin(MERGE_COUNTER);
  OK(add(A, 300) | put(A, "7") | add(B, -5) | add(C, 1));
  B->writer.origin.id++;
  exchange();
  OK(fold(A));
  append_line(&text, NULL);
  begin(MERGE_BOUNDED);
  OK(add(A, 90) | rebalance(A) | finish(A, stock_request(&A->record, next_write(A), 50)));
  append_line(&text, NULL);
  extended = true;
  begin(MERGE_COUNTER);
  OK(add(A, 300) | update(B, (struct merge_update){.value = "7", .vlen = 1, .moves = 2}) | put(C, "8"));
  OK(update(C, (struct merge_update){.kind = MERGE_MARK_EXPIRED}));
  pull(B, A);
  A->writer.origin.id++;
  OK(fold(A) | put(B, "9"));
  exchange();
  append_line(&text, NULL);
  if (getenv("DW_WRITE_GOLDEN"))
    OK(env_write_file_atomic(env_posix(), DW_GOLDEN_DIR, "merge-records", text.data, text.len));
  OK(env_read_file(env_posix(), DW_GOLDEN_DIR "/merge-records", 1u << 20, &file.data, &file.len));
  ck_assert_uint_eq(file.len, text.len);
  ck_assert_mem_eq(file.data, text.data, text.len);
  ck_assert_int_eq(merge_record_decode(&A->record, "\3", 1), DW_UNSUPPORTED);
  buf_free(&text), free(file.data);
}
END_TEST

START_TEST(a_cluster_follows_the_fastest_clock_until_it_is_corrected) {
  struct linked_clock a = {0}, b = {0};
  uint64_t now = HOUR_MS; /* the right time, and also the monotonic one */
  linked_clock_note(&b, 'a', (struct linked_time){now + LINKED_CLOCK_TOLERANCE_MS, 0, 0}, now);
  ck_assert_uint_eq(linked_clock_read(&b, now, now).ms, now);
  ck_assert_uint_gt(linked_clock_read(&b, 0, now).ms, now); /* the own clock has jumped back */
  linked_clock_note(&b, 'a', (struct linked_time){UINT64_MAX, 0, 0}, now);
  ck_assert_uint_eq(linked_clock_read(&b, now, now).ms, now);

  linked_clock_note(&b, 'a', linked_clock_read(&a, now + HOUR_MS, now), now);
  ck_assert_uint_eq(linked_clock_read(&b, now + DW_MAX_ABSENCE_MS, now + DW_MAX_ABSENCE_MS).hops, 0);
  now += 500;
  ck_assert_uint_eq(linked_clock_read(&b, now, now).ms, now + HOUR_MS);
  ck_assert_uint_eq(linked_clock_read(&b, now + HOUR_MS, now).ms, now + HOUR_MS); /* the leads do not add up */
  for (unsigned i = 0; i < LINKED_CLOCK_MAX_HOPS; i++, now += 500) {
    linked_clock_note(&a, 'b', linked_clock_read(&b, now, now), now);
    linked_clock_note(&b, 'a', linked_clock_read(&a, now, now), now);
  }
  ck_assert_uint_eq(linked_clock_read(&a, now, now).ms, now);
  ck_assert_uint_eq(linked_clock_read(&b, now, now).ms, now);

  for (uint64_t i = 0; i <= DW_MAX_LINKS; i++)
    linked_clock_note(&a, i, (struct linked_time){now + HOUR_MS - 100 * i, 0, 0}, now + i);
  ck_assert_uint_eq(linked_clock_read(&a, now, now + 1).ms, now + HOUR_MS - 100); /* the first has made room */
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_merge_rules");
  TCase *t = tcase_create("rules");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, use_first_format, free_sites);
  tcase_add_test(t, causality_decides_before_time);
  tcase_add_test(t, a_cluster_follows_the_fastest_clock_until_it_is_corrected);
  tcase_add_loop_test(t, each_cluster_reports_a_loser_once, 0, 2);
  tcase_add_loop_test(t, a_later_delete_wins_but_an_expiry_or_a_removed_member_does_not, 0, 3);
  tcase_add_test(t, a_change_of_type_is_a_conflict);
  tcase_add_test(t, set_and_del_cancel_only_the_increments_that_they_saw);
  tcase_add_test(t, an_increment_does_not_revive_a_replaced_set);
  tcase_add_test(t, a_counter_expires_with_its_concurrent_increments);
  tcase_add_test(t, concurrent_increments_cannot_overflow);
  tcase_add_test(t, a_dropped_record_stays_deleted_and_does_not_beat_new_writes);
  tcase_add_loop_test(t, a_ttl_replaces_a_dropped_setting_with_a_later_time, 0, 2);
  tcase_add_test(t, a_dropped_tombstone_that_returns_with_a_new_write_is_reported);
  tcase_add_test(t, a_stable_conflict_with_a_delete_is_sent_again_once);
  tcase_add_test(t, a_lost_write_is_not_listed_while_a_puller_may_have_earlier_ones);
  tcase_add_test(t, a_deleted_counter_stays_while_a_puller_may_have_later_steps);
  tcase_add_loop_test(t, folding_keeps_records_small_and_yields_to_a_concurrent_delete, 0, 2);
  tcase_add_test(t, of_two_concurrent_folds_that_differ_the_loser_is_a_conflict);
  tcase_add_test(t, a_fold_is_a_conflict_only_for_a_write_that_lacks_its_steps);
  tcase_add_loop_test(t, a_field_does_not_wrap_around, 0, 2);
  tcase_add_loop_test(t, an_extended_fold_keeps_its_steps_unless_a_write_has_seen_them, 0, 2);
  tcase_add_test(t, an_expired_counter_is_dropped_only_after_its_steps_are_cancelled);
  tcase_add_test(t, stock_moves_in_the_background_and_on_request);
  tcase_add_loop_test(t, the_join_is_commutative_associative_and_idempotent, MERGE_LWW, MERGE_ZSET + 1);
  tcase_add_loop_test(t, no_step_is_lost_or_doubled_and_no_stock_is_oversold, 0, 2);
  tcase_add_test(t, records_are_stored_as_in_the_golden_file);
  suite_add_tcase(s, t);
  return check_main(s);
}
