/* Tests how the RTO and the lost LSNs of a failover are worked out. */
#include <string.h>

#include "replication/election/failover_outcome.h"
#include "tests/support/check_main.h"

#define MS 1000000ull
enum { OLD_PRIMARY = 1, SELF = 2, OTHER = 3 };
enum { EARLIER_EPOCH = 5, OLD_EPOCH = 10, REOPENED_EPOCH = 11, NEW_EPOCH = 20, START_LSN = 100 };

static struct failover_outcome o;
static const dw_failover *const r = &o.report;

static void setup(void) {
  o = (struct failover_outcome){0};
}

/* The promotion runs from 5000 ms to 5020 ms. */
static void promote(dw_promote_options opt, bool sync) {
  outcome_start(&o, &opt, OLD_PRIMARY, 1, 5000 * MS);
  outcome_elected(&o, opt.handover, opt.force, sync);
  outcome_complete(&o, &(struct epoch_record){.epoch = NEW_EPOCH, .node_id = SELF, .start.lsn = START_LSN},
                   &(struct epoch_record){.epoch = OLD_EPOCH, .node_id = OLD_PRIMARY}, 5020 * MS);
}

static bool log_end(uint64_t node_id, uint64_t epoch, dw_lsn lsn, bool stopped) {
  return outcome_log_end(&o, node_id, (dw_point){epoch, lsn}, stopped ? LOG_END_FINAL : LOG_END_MAY_GROW);
}

START_TEST(the_rto_starts_at_the_last_sign_of_life) {
  static const struct {
    dw_promote_options opt;
    uint64_t heard_epoch, heard_ms, rto_ms;
    const char *cause;
  } cases[] = {{{.min_term = 2}, OLD_EPOCH, 1000, 4031, "automatic"},
               {{0}, OLD_EPOCH, 5010, 31, "manual"},                 /* it was still sending during the promotion */
               {{.handover = 1}, OLD_EPOCH, 4600, 31, "switchover"}, /* it was alive between its heartbeats */
               {{0}, EARLIER_EPOCH, 1000, 0, "manual"},
               {{0}, 0, 0, 0, "manual"}};
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
    setup();
    outcome_primary_alive(&o, cases[i].heard_epoch, cases[i].heard_ms * MS);
    outcome_primary_alive(&o, cases[i].heard_epoch, cases[i].heard_ms * MS / 2); /* older news, through a relay */
    promote(cases[i].opt, true);
    ck_assert_uint_eq(r->promotion_ms, 20);
    ck_assert_uint_eq(r->rto_ms, 0);
    outcome_verify(&o, START_LSN + 1, 5030 * MS + 1);
    ck_assert_uint_eq(r->rto_ms, cases[i].rto_ms);
    ck_assert_str_eq(failover_cause_name(r->cause), cases[i].cause);
  }
}
END_TEST

START_TEST(only_a_handover_or_an_unforced_sync_promotion_is_safe) {
  promote((dw_promote_options){0}, true);
  ck_assert(r->sync_writes_safe && !r->loss_final);
  ck_assert_str_eq(failover_loss_text(r).text, "no acknowledged sync write was lost");
  promote((dw_promote_options){.handover = 1}, false);
  ck_assert(r->sync_writes_safe && r->loss_final);
  ck_assert_str_eq(failover_loss_text(r).text, "no writes were lost");
  promote((dw_promote_options){.handover = 1, .force = 1}, true);
  ck_assert(!r->sync_writes_safe && !r->loss_final);
  promote((dw_promote_options){0}, false);
  ck_assert(!r->sync_writes_safe && !r->loss_final);
  ck_assert_ptr_nonnull(strstr(failover_loss_text(r).text, "writes after LSN 100 may be lost"));
}
END_TEST

START_TEST(the_loss_grows_with_what_other_nodes_report) {
  ck_assert(!log_end(OLD_PRIMARY, OLD_EPOCH, 103, false)); /* a heartbeat */
  ck_assert(!log_end(OTHER, OLD_EPOCH, 90, true));
  promote((dw_promote_options){0}, true);
  ck_assert_str_eq(failover_loss_text(r).text,
                   "at least LSNs 101 to 103 were lost, but no acknowledged sync write was among them");
  ck_assert(log_end(OTHER, OLD_EPOCH, 105, true));
  ck_assert(log_end(OLD_PRIMARY, OLD_EPOCH, 106, false));
  ck_assert(!r->loss_final);
  ck_assert(log_end(OLD_PRIMARY, REOPENED_EPOCH, 109, true));
  ck_assert(!log_end(OLD_PRIMARY, OLD_EPOCH, START_LSN, true)); /* it has truncated its log */
  ck_assert(r->loss_final && r->lost_first_lsn == 101 && r->lost_last_lsn == 109);
}
END_TEST

START_TEST(logs_of_other_epochs_say_nothing_about_the_loss) {
  ck_assert(!log_end(OTHER, EARLIER_EPOCH, 500, true));
  promote((dw_promote_options){0}, false);
  ck_assert(!log_end(OTHER, EARLIER_EPOCH, 500, true));
  ck_assert(!log_end(OLD_PRIMARY, NEW_EPOCH, 500, true));
  ck_assert(!r->loss_final && !r->lost_last_lsn);
  ck_assert(log_end(OLD_PRIMARY, OLD_EPOCH, START_LSN, true));
  ck_assert_str_eq(failover_loss_text(r).text, "no writes were lost");
}
END_TEST

START_TEST(another_directory_cannot_speak_for_the_old_primary) {
  promote((dw_promote_options){0}, true);
  if (_i == 0) ck_assert(!log_end(OLD_PRIMARY, 0, 0, true)); /* its directory was emptied */
  if (_i == 1) ck_assert(!log_end(OLD_PRIMARY, EARLIER_EPOCH, 500, true));
  if (_i == 2) ck_assert(!outcome_log_end(&o, OLD_PRIMARY, (dw_point){OLD_EPOCH, 90}, LOG_END_OF_A_COPY));
  ck_assert(!log_end(OLD_PRIMARY, OLD_EPOCH, START_LSN, true) && !r->loss_final && !r->lost_last_lsn);
}
END_TEST

int main(void) {
  Suite *s = suite_create("failover_outcome");
  TCase *t = tcase_create("failover_outcome");
  tcase_add_checked_fixture(t, setup, NULL);
  tcase_add_test(t, the_rto_starts_at_the_last_sign_of_life);
  tcase_add_test(t, only_a_handover_or_an_unforced_sync_promotion_is_safe);
  tcase_add_test(t, the_loss_grows_with_what_other_nodes_report);
  tcase_add_test(t, logs_of_other_epochs_say_nothing_about_the_loss);
  tcase_add_loop_test(t, another_directory_cannot_speak_for_the_old_primary, 0, 3);
  suite_add_tcase(s, t);
  return check_main(s);
}
