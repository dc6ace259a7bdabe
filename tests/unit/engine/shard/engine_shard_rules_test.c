/* Tests the steps of the shard map, and the move machine that chooses them, on the maps of three shards. */
#include "engine/shard/shard_rules.h"

#include "engine/shard/move/move_machine.h"
#include "tests/support/check_main.h"

#define SLOT 5u

struct test_shard {
  const char *name;
  struct shard_history history;
  struct shard_map map;
};
static struct test_shard a, b, c, copy;
static struct slot_set slots;
static dw_lsn lsn;

/* Like the log, it keeps the old map after an error. The step's `name` defaults to the shard's own. */
static int apply(struct test_shard *s, struct shard_step step) {
  static struct shard_map changed;
  changed = s->map;
  if (!step.name) step.name = s->name;
  if (!step.attempt) step.attempt = s->map.import.attempt;
  if (!step.slots) step.slots = &slots;
  step.addresses = "host:1";
  const int rc = shard_map_step(&changed, &step, s->history, ++lsn);
  if (rc == DW_OK) s->map = changed;
  s->map.is_confirmed = shard_map_names(&s->map, s->history);
  return rc;
}

#define WITH(...)                                                                                                      \
  .others = (const struct shard_map *const[]){__VA_ARGS__},                                                            \
  .others_n = sizeof((const void *[]){__VA_ARGS__}) / sizeof(void *)
#define STEP(rc, shard, ...) ck_assert_int_eq(apply(&(shard), (struct shard_step){.kind = __VA_ARGS__}), rc)
#define STATE(shard, expected) ck_assert_int_eq((shard).map.slots[SLOT].state, expected)

static void join(struct test_shard *s, const char *name, uint8_t id) {
  struct slot_set all;
  memset(&all, 0xff, sizeof all);
  *s = (struct test_shard){name, .history = {.cluster_id.b = {id}}};
  STEP(DW_OK, *s, SHARD_JOIN, WITH(&a.map));
  STEP(DW_OK, *s, SHARD_CLEANED, .slots = &all);
  STEP(DW_OK, a, SHARD_LEARN, WITH(&s->map));
}

static void setup(void) {
  slot_set_add(&slots, SLOT);
  a = (struct test_shard){"a", .history = {.cluster_id.b = {1}}};
  STEP(DW_OK, a, SHARD_INIT);
  join(&b, "b", 2);
  join(&c, "c", 3);
  STEP(DW_OK, b, SHARD_LEARN, WITH(&c.map));
}

static void get_ready(struct test_shard *target, const struct test_shard *source) {
  STEP(DW_OK, *target, SHARD_PLAN);
  STEP(DW_OK, *target, SHARD_BEGIN, source->name);
  STEP(DW_OK, *target, SHARD_READY);
}

static void move(struct test_shard *source, struct test_shard *target) {
  get_ready(target, source);
  STEP(DW_OK, *source, SHARD_RELEASE, target->name);
  STEP(DW_OK, *target, SHARD_RESOLVE, WITH(&source->map));
}

static void restore(struct test_shard *s, const struct test_shard *from, uint64_t gap_epoch) {
  *s = *from;
  s->history.gap_epoch = gap_epoch;
  s->map.is_confirmed = false;
}

static void confirm(struct test_shard *s, struct test_shard *x, struct test_shard *y) {
  STEP(DW_OK, *s, SHARD_REPLACE, WITH(&x->map, &y->map));
  STEP(DW_OK, *x, SHARD_LEARN, WITH(&s->map));
  STEP(DW_OK, *y, SHARD_LEARN, WITH(&s->map));
  STEP(DW_OK, *s, SHARD_CONFIRM, WITH(&x->map, &y->map));
}

/* ---- moves ------------------------------------------------------------------------------------------- */

START_TEST(the_source_keeps_the_keys_until_the_owner_has_archived_them) {
  move(&a, &b);
  STATE(b, SLOT_OWNED);
  ck_assert(b.map.slots[SLOT].generation == 2 && b.map.slots[SLOT].since == lsn && !b.map.slots[SLOT].is_wanted);
  ck_assert_uint_eq(shard_map_slots(&a.map, SLOT_OWNED, NULL), SLOT_COUNT - 1);
  STEP(DW_OK, a, SHARD_LEARN, WITH(&b.map));
  STATE(a, SLOT_RETAINED);
  b.map.is_archived = true;
  STEP(DW_OK, a, SHARD_LEARN, WITH(&b.map));
  STATE(a, SLOT_GARBAGE);
  STEP(DW_OK, a, SHARD_PLAN);
  STEP(DW_CONFLICT, a, SHARD_BEGIN, "b");
  STEP(DW_OK, a, SHARD_CLEANED);
  STEP(DW_OK, a, SHARD_BEGIN, "b");
}
END_TEST

START_TEST(of_two_ready_targets_only_one_gets_the_slot) {
  get_ready(&b, &a);
  move(&a, &c);
  STEP(DW_CONFLICT, a, SHARD_RELEASE, "b");
  STEP(DW_CONFLICT, b, SHARD_RESOLVE, WITH(&c.map));
  STEP(DW_OK, b, SHARD_RESOLVE, WITH(&a.map));
  STATE(b, SLOT_GARBAGE);
  ck_assert_uint_eq(b.map.failed_attempt, b.map.import.attempt);
}
END_TEST

START_TEST(only_the_source_can_end_an_attempt_that_is_ready) {
  get_ready(&b, &a);
  STEP(DW_CONFLICT, b, SHARD_ABANDON);
  STEP(DW_OK, b, SHARD_CANCEL);
  STEP(DW_CONFLICT, b, SHARD_REMOVE);
  STEP(DW_OK, a, SHARD_RELEASE, "b");
  STEP(DW_CONFLICT, b, SHARD_RESOLVE, .attempt = 1, WITH(&a.map));
  STEP(DW_OK, b, SHARD_RESOLVE, WITH(&a.map));
  STATE(b, SLOT_OWNED);
}
END_TEST

START_TEST(a_cancelled_copy_never_becomes_ready) {
  STEP(DW_CONFLICT, b, SHARD_BEGIN, "a");
  STEP(DW_OK, b, SHARD_PLAN);
  STEP(DW_OK, b, SHARD_BEGIN, "a");
  STEP(DW_OK, b, SHARD_CANCEL);
  STATE(b, SLOT_GARBAGE);
  STEP(DW_CONFLICT, b, SHARD_READY);
}
END_TEST

START_TEST(a_shard_learns_only_newer_slots_and_only_from_their_owner) {
  copy = a;
  move(&a, &b);
  STEP(DW_OK, c, SHARD_LEARN, WITH(&a.map));
  ck_assert_uint_eq(c.map.slots[SLOT].generation, 1);
  STEP(DW_OK, c, SHARD_LEARN, WITH(&b.map, &copy.map));
  ck_assert_str_eq(c.map.shards[c.map.slots[SLOT].owner].name, "b");
  copy.map.deployment.b[0]++;
  STEP(DW_INVALID, c, SHARD_LEARN, WITH(&copy.map));
}
END_TEST

/* ---- joining and leaving ----------------------------------------------------------------------------- */

START_TEST(a_name_is_free_again_once_its_shard_is_removed) {
  copy = (struct test_shard){"b", .history = {.cluster_id.b = {4}}};
  STEP(DW_INVALID, copy, SHARD_JOIN, WITH(&a.map));
  STEP(DW_CONFLICT, a, SHARD_REMOVE);
  STEP(DW_INVALID, b, SHARD_LEAVE);
  STEP(DW_OK, b, SHARD_REMOVE);
  STEP(DW_INVALID, b, SHARD_PLAN);
  STEP(DW_OK, a, SHARD_LEARN, WITH(&b.map));
  STEP(DW_CONFLICT, a, SHARD_RELEASE, "b");
  STEP(DW_OK, copy, SHARD_JOIN, WITH(&a.map));
  ck_assert_uint_eq(copy.map.shards[copy.map.self].incarnation, 2);
  STEP(DW_OK, b, SHARD_LEAVE);
  ck_assert_uint_eq(b.map.count, 0);
}
END_TEST

START_TEST(a_shard_deletes_foreign_keys_before_it_leaves) {
  move(&a, &b);
  STEP(DW_OK, a, SHARD_LEAVE, .force = true);
  STATE(a, SLOT_GARBAGE);
  STEP(DW_OK, a, SHARD_CLEANED);
  ck_assert_uint_eq(a.map.count, 0);
}
END_TEST

/* ---- restores ---------------------------------------------------------------------------------------- */

START_TEST(a_restored_source_gives_up_what_has_moved_since) {
  copy = a;
  move(&a, &b);
  restore(&a, &copy, 7);
  STEP(DW_INVALID, a, SHARD_RELEASE, "c");
  STEP(DW_OK, a, SHARD_REPLACE, WITH(&b.map, &c.map));
  STEP(DW_OK, c, SHARD_LEARN, WITH(&a.map));
  STEP(DW_CONFLICT, a, SHARD_CONFIRM, WITH(&c.map));
  STEP(DW_CONFLICT, a, SHARD_CONFIRM, WITH(&b.map, &c.map));
  confirm(&a, &b, &c);
  STATE(a, SLOT_RETAINED);
  ck_assert(a.map.is_confirmed && shard_map_slots(&a.map, SLOT_OWNED, NULL) == SLOT_COUNT - 1);
  STEP(DW_OK, copy, SHARD_LEARN, WITH(&b.map));
  ck_assert(!copy.map.is_confirmed);
}
END_TEST

START_TEST(a_target_takes_no_slot_from_a_replaced_source) {
  get_ready(&b, &a);
  restore(&copy, &a, 7);
  STEP(DW_OK, a, SHARD_RELEASE, "b");
  confirm(&copy, &b, &c);
  STEP(DW_CONFLICT, b, SHARD_RESOLVE, WITH(&a.map));
  STEP(DW_OK, b, SHARD_RESOLVE, WITH(&copy.map));
  STATE(b, SLOT_GARBAGE);
  STATE(copy, SLOT_OWNED);
}
END_TEST

START_TEST(only_a_slot_without_an_owner_can_be_claimed) {
  copy = b;
  get_ready(&b, &a);
  STEP(DW_OK, a, SHARD_RELEASE, "b");
  STEP(DW_CONFLICT, a, SHARD_CLAIM, WITH(&b.map, &c.map));
  STEP(DW_OK, b, SHARD_RESOLVE, WITH(&a.map));
  STEP(DW_INVALID, a, SHARD_CLAIM, WITH(&b.map, &c.map));
  restore(&b, &copy, 7);
  confirm(&b, &a, &c);
  STATE(b, SLOT_FOREIGN);
  STEP(DW_CONFLICT, a, SHARD_CLAIM, WITH(&c.map));
  STEP(DW_CONFLICT, a, SHARD_CLAIM, WITH(&b.map, &c.map), .is_planned = true);
  STEP(DW_OK, a, SHARD_PLAN);
  STEP(DW_CONFLICT, c, SHARD_CLAIM, WITH(&a.map, &b.map));
  STEP(DW_OK, a, SHARD_CLAIM, WITH(&b.map, &c.map), .is_planned = true);
  STATE(a, SLOT_OWNED);
  ck_assert_uint_eq(a.map.slots[SLOT].generation, 3);
}
END_TEST

/* The restore of b and a forgets generation 2, so a move may use it again. Then another backup of b is restored. */
START_TEST(a_restored_shard_gives_up_a_generation_that_another_shard_serves) {
  static struct test_shard early_a, early_b;
  early_a = a, early_b = b;
  move(&a, &b);
  copy = b;
  restore(&a, &early_a, 7);
  restore(&b, &early_b, 7);
  confirm(&a, &b, &c);
  confirm(&b, &a, &c);
  STEP(DW_OK, c, SHARD_LEARN, WITH(&a.map));
  if (_i) move(&a, &c);
  restore(&b, &copy, 8);
  confirm(&b, &a, &c);
  STEP(DW_OK, a, SHARD_LEARN, WITH(&b.map));
  STATE(*(_i ? &c : &a), SLOT_OWNED);
  STATE(b, SLOT_RETAINED);
}
END_TEST

/* ---- the move machine -------------------------------------------------------------------------------- */

static struct move_machine machine;

static void expect(enum move_action action, int rc, bool in_doubt) {
  ck_assert_int_eq(move_next(&machine, &b.map, 1), action);
  move_done(&machine, action, rc, in_doubt);
}

static void expect_step(enum shard_step_kind kind) {
  ck_assert_int_eq(move_next(&machine, &b.map, 1), MOVE_STEP);
  ck_assert_int_eq(machine.step.kind, kind);
  STEP(DW_OK, b, kind, machine.step.name, .slots = machine.step.slots, .attempt = machine.step.attempt,
       .others = (const struct shard_map *const[]){&a.map}, .others_n = machine.has_answer);
  if (kind == SHARD_BEGIN) machine.attempt = lsn;
  move_done(&machine, MOVE_STEP, DW_OK, false);
}

static void expect_batch(enum move_stage stage) {
  machine.stage = stage;
  expect(MOVE_FETCH, DW_OK, false);
  expect(MOVE_STORE, DW_OK, false);
}

static void begin_copy(void) {
  machine = (struct move_machine){0};
  expect(MOVE_WAIT, DW_OK, false);
  STEP(DW_OK, b, SHARD_PLAN);
  expect(MOVE_OPEN, DW_OK, false);
  expect_step(SHARD_BEGIN);
  expect_batch(MOVE_IN_SNAPSHOT);
}

static void complete_copy(void) {
  expect_batch(MOVE_CAUGHT_UP);
  expect(MOVE_SECURE, DW_OK, false);
  expect_batch(MOVE_CAUGHT_UP);
  expect(MOVE_FREEZE, DW_OK, false);
  expect_batch(MOVE_BEHIND);
  expect_batch(MOVE_COMPLETE);
  expect_step(SHARD_READY);
}

START_TEST(a_refused_release_resumes_the_copy) {
  begin_copy();
  complete_copy();
  expect(MOVE_RELEASE, DW_CONFLICT, false);
  ck_assert(machine.has_export && !machine.pause_ms);
  expect_step(SHARD_RESUME);
  complete_copy();
  STEP(DW_OK, a, SHARD_RELEASE, "b");
  expect(MOVE_RELEASE, DW_OK, false);
  expect_step(SHARD_RESOLVE);
  STATE(b, SLOT_OWNED);
  expect(MOVE_WAIT, DW_OK, false);
  ck_assert(!machine.has_export);
}
END_TEST

START_TEST(a_release_in_doubt_makes_the_target_ask_until_it_has_an_answer) {
  begin_copy();
  complete_copy();
  expect(MOVE_RELEASE, _i ? DW_CONFLICT : DW_IO, _i);
  for (int i = 0; i < 12; i++) {
    expect(MOVE_ASK, DW_IO, false);
    ck_assert(!machine.has_export && machine.pause_ms && machine.pause_ms <= 200);
  }
  expect(MOVE_ASK, DW_OK, false);
  expect_step(SHARD_RESOLVE);
  expect(MOVE_CLEAN, DW_OK, false);
}
END_TEST

START_TEST(a_copy_survives_a_timeout_of_its_commit_but_not_the_loss_of_its_export) {
  begin_copy();
  expect(MOVE_FETCH, DW_OK, false);
  expect(MOVE_STORE, DW_TIMEOUT, true);
  expect(MOVE_STORE, DW_OK, false);
  if (_i) machine = (struct move_machine){0}; /* a failover */
  if (!_i) expect(MOVE_FETCH, DW_IO, false);
  expect_step(SHARD_ABANDON);
  expect(MOVE_CLEAN, DW_OK, false);
  STEP(DW_OK, b, SHARD_CLEANED);
  expect(MOVE_OPEN, DW_OK, false);
}
END_TEST

START_TEST(a_target_that_waits_for_its_turn_tries_again_soon) {
  begin_copy();
  for (int i = 0; i < 12; i++) {
    expect_batch(MOVE_CAUGHT_UP);
    expect(MOVE_SECURE, DW_OK, false);
    expect_batch(MOVE_CAUGHT_UP);
    expect(MOVE_FREEZE, DW_CONFLICT, false);
    ck_assert(machine.has_export && machine.pause_ms && machine.pause_ms <= 200);
  }
}
END_TEST

START_TEST(a_source_that_is_down_delays_no_other) {
  move(&a, &c);
  STEP(DW_OK, b, SHARD_LEARN, WITH(&c.map));
  struct slot_set both = slots;
  slot_set_add(&both, SLOT + 1);
  STEP(DW_OK, b, SHARD_PLAN, .slots = &both);
  machine = (struct move_machine){0};
  for (unsigned i = 0; i < 4; i++) {
    expect(MOVE_OPEN, DW_IO, false);
    ck_assert_str_eq(machine.step.name, i % 2 ? "a" : "c");
    ck_assert(slot_set_count(&machine.slots) == 1 && slot_set_has(&machine.slots, SLOT + i % 2));
  }
}
END_TEST

START_TEST(a_map_agrees_only_if_it_has_nothing_to_tell_about_replacements) {
  ck_assert(shard_map_agrees(&a.map, &a.map) && shard_map_agrees(&a.map, &b.map));
  restore(&copy, &a, 7);
  ck_assert(!shard_map_agrees(&b.map, &copy.map)); /* it is unconfirmed */
  static struct shard_map earlier_c;
  earlier_c = c.map;
  confirm(&copy, &b, &c);
  ck_assert(shard_map_agrees(&copy.map, &b.map));
  ck_assert(!shard_map_agrees(&a.map, &b.map) && !shard_map_agrees(&a.map, &copy.map));
  ck_assert(!shard_map_agrees(&b.map, &a.map));     /* the sender has been replaced */
  ck_assert(!shard_map_agrees(&earlier_c, &b.map)); /* it would pass on the old entry of `a` */
}
END_TEST

int main(void) {
  Suite *s = suite_create("shard_rules");
  TCase *t = tcase_create("all");
  tcase_add_checked_fixture(t, setup, NULL);
  tcase_add_test(t, the_source_keeps_the_keys_until_the_owner_has_archived_them);
  tcase_add_test(t, of_two_ready_targets_only_one_gets_the_slot);
  tcase_add_test(t, only_the_source_can_end_an_attempt_that_is_ready);
  tcase_add_test(t, a_cancelled_copy_never_becomes_ready);
  tcase_add_test(t, a_shard_learns_only_newer_slots_and_only_from_their_owner);
  tcase_add_test(t, a_name_is_free_again_once_its_shard_is_removed);
  tcase_add_test(t, a_shard_deletes_foreign_keys_before_it_leaves);
  tcase_add_test(t, a_restored_source_gives_up_what_has_moved_since);
  tcase_add_test(t, a_target_takes_no_slot_from_a_replaced_source);
  tcase_add_test(t, a_map_agrees_only_if_it_has_nothing_to_tell_about_replacements);
  tcase_add_test(t, only_a_slot_without_an_owner_can_be_claimed);
  tcase_add_loop_test(t, a_restored_shard_gives_up_a_generation_that_another_shard_serves, 0, 2);
  tcase_add_test(t, a_refused_release_resumes_the_copy);
  tcase_add_loop_test(t, a_release_in_doubt_makes_the_target_ask_until_it_has_an_answer, 0, 2);
  tcase_add_loop_test(t, a_copy_survives_a_timeout_of_its_commit_but_not_the_loss_of_its_export, 0, 2);
  tcase_add_test(t, a_target_that_waits_for_its_turn_tries_again_soon);
  tcase_add_test(t, a_source_that_is_down_delays_no_other);
  suite_add_tcase(s, t);
  return check_main(s);
}
