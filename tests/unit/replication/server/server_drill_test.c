/* Tests the state machine for one node's part in a drill. */
#include <stdio.h>

#include "replication/server/drill/drill_machine.h"
#include "tests/support/check_main.h"

static const struct drill_facts behind = {0}, ready = {.can_take_over = true}, leading = {.leads = true};
static struct drill_machine m;
static uint64_t now;

static const char *request(enum drill_state state, const char *id, bool was_primary) {
  struct drill_request r = {.state = state, .deadline_ms = 1000, .was_primary = was_primary};
  snprintf(r.id, sizeof r.id, "%s", id);
  return drill_machine_request(&m, &r, now);
}

static void isolate_the_primary(void) {
  m = (struct drill_machine){0};
  now = 5000;
  ck_assert_ptr_null(request(DRILL_RUNNING, "a", true));
  ck_assert_ptr_null(request(DRILL_ISOLATED, "a", false));
}

/* Lets each action fail for two minutes, and returns how often the machine asked for this one. */
static unsigned count_failing(enum drill_action counted, const struct drill_facts *facts) {
  unsigned count = 0;
  for (const uint64_t until = now + 120000; now < until; now += 50) {
    const enum drill_action action = drill_machine_next(&m, facts, now);
    if (action == DRILL_TAKE_OVER || action == DRILL_DELETE_PROBES) drill_machine_result(&m, action, false, now);
    count += action == counted;
  }
  return count;
}

START_TEST(the_deadline_undoes_the_drill) {
  now += 999;
  ck_assert_ptr_null(request(DRILL_ISOLATED, "a", false)); /* does not move the deadline */
  ck_assert(!drill_machine_expire(&m, now));
  ck_assert_int_eq(drill_machine_next(&m, &ready, now), DRILL_WAIT);
  ck_assert(drill_machine_expire(&m, ++now));
  ck_assert_int_eq(m.state, DRILL_ENDING);
  ck_assert_int_eq(drill_machine_next(&m, &behind, now), DRILL_WAIT);
  ck_assert_int_eq(drill_machine_next(&m, &ready, now), DRILL_TAKE_OVER);
  drill_machine_result(&m, DRILL_TAKE_OVER, true, now);
  ck_assert_int_eq(drill_machine_next(&m, &leading, now), DRILL_DELETE_PROBES);
  drill_machine_result(&m, DRILL_DELETE_PROBES, true, now);
  ck_assert_int_eq(drill_machine_next(&m, &leading, now), DRILL_FINISHED);
  ck_assert_int_eq(m.state, DRILL_IDLE);
}
END_TEST

START_TEST(another_drill_or_a_late_request_changes_nothing) {
  for (enum drill_state s = DRILL_RUNNING; s <= DRILL_ENDING; s++) ck_assert_ptr_nonnull(request(s, "b", false));
  ck_assert_int_eq(m.state, DRILL_ISOLATED);
  ck_assert_ptr_null(request(DRILL_RESTORING, "a", true));
  ck_assert_ptr_nonnull(request(DRILL_ISOLATED, "a", false));
  ck_assert_ptr_null(request(DRILL_ENDING, "", false));
  ck_assert_int_eq(count_failing(DRILL_FINISHED, &leading), 1);
  ck_assert_ptr_nonnull(request(DRILL_ISOLATED, "a", false));
  ck_assert_int_eq(m.state, DRILL_IDLE);
}
END_TEST

START_TEST(attempts_and_waiting_are_bounded) {
  const bool is_ready = _i == 0, leads = _i == 1;
  ck_assert_ptr_null(request(DRILL_ENDING, "a", false));
  if (is_ready) ck_assert_int_eq(count_failing(DRILL_TAKE_OVER, &ready), DRILL_TRIES);
  if (leads) ck_assert_int_eq(count_failing(DRILL_DELETE_PROBES, &leading), DRILL_TRIES);
  if (!is_ready && !leads) {
    ck_assert_int_eq(count_failing(DRILL_GIVE_UP, &behind), 0);
    now += DRILL_RETURN_MS;
    ck_assert_int_eq(count_failing(DRILL_TAKE_OVER, &ready), 0);
  }
  ck_assert_int_eq(m.state, DRILL_IDLE);
}
END_TEST

START_TEST(only_the_original_primary_takes_over_and_probes_stay_until_the_end) {
  m = (struct drill_machine){0};
  ck_assert_ptr_nonnull(request(DRILL_RESTORING, "a", false)); /* so the CLI notices that the node has left the drill */
  ck_assert_ptr_null(request(DRILL_RUNNING, "a", _i));
  ck_assert_ptr_null(request(DRILL_RESTORING, "a", false));
  ck_assert_int_eq(count_failing(DRILL_DELETE_PROBES, &leading), 0);
  ck_assert_int_eq(count_failing(DRILL_TAKE_OVER, &ready), _i ? DRILL_TRIES : 0);
  ck_assert_int_eq(m.state, DRILL_RESTORING);
}
END_TEST

int main(void) {
  Suite *s = suite_create("drill");
  TCase *t = tcase_create("machine");
  tcase_add_checked_fixture(t, isolate_the_primary, NULL);
  tcase_add_test(t, the_deadline_undoes_the_drill);
  tcase_add_test(t, another_drill_or_a_late_request_changes_nothing);
  tcase_add_loop_test(t, attempts_and_waiting_are_bounded, 0, 3);
  tcase_add_loop_test(t, only_the_original_primary_takes_over_and_probes_stay_until_the_end, 0, 2);
  suite_add_tcase(s, t);
  return check_main(s);
}
