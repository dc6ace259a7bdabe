/* Tests when `dabbawal drill` refuses to run, and how it computes its figures. */
#include <stdlib.h>
#include <string.h>

#include "replication/cli/drill/drill.h"
#include "tests/support/check_main.h"

/* Serves as the status of all three nodes. Node 1 is the primary and alone in its region. */
static const char healthy[] =
    "{'writable':true,'takes_writes':true,'degraded':false,'mode':'sync','failover':'ready','drill':null,"
    "'primary_state':'streaming','regions':{'protection':'full'},"
    "'coordinator':{'state':'leading','reachable':true,'writable':true,'cooldown_left_ms':0,'failovers_left':2},"
    "'followers':[{'node_id':'2','state':'streaming','counts':true,'lag_ms':1000},"
    "{'node_id':'3','state':'streaming','counts':true,'lag_ms':4000}],"
    "'membership':{'pending':false,'acks':1,'ack_regions':1,'on_region_loss':'continue','members':["
    "{'node_id':'1','state':'voter','priority':9,'region':'a'},{'node_id':'2','state':'voter','priority':5,'region':'b'"
    "},"
    "{'node_id':'3','state':'voter','priority':0,'max_lag_ms':5000,'region':'b'}]}}";

static const struct {
  const char *targets, *from, *to, *reason; /* a NULL reason: the drill is safe */
} cases[] = {
    {"1", "", "", NULL},
    {"23", "", "", NULL},
    {"123", "", "", "every member"},
    {"1", "'drill':null", "'drill':{}", "another drill"},
    {"1", "'drill':null,", "", "older release"},
    {"1", "'lag_ms':1000", "'lag_ms':1001", "n2 lags"},
    {"1", "'lag_ms':4000", "'lag_ms':5001", "n3 lags"},
    {"1", "'lag_ms':4000", "'lag_ms':9000,'delayed':true", NULL},
    {"1", "'3','state':'streaming'", "'3','state':'disconnected'", "n3 is not streaming"},
    {"1", "'3','state':'voter'", "'3','state':'learner'", "n3 has no vote"},
    {"1", "'primary_state':'streaming'", "'primary_state':'refused'", "dabbawal doctor"},
    {"1", "'pending':false", "'pending':true", "pending"},
    {"1", "'full'", "'reduced'", "is reduced"},
    {"1", "'full'", "'reduced','reason':'no-failover'", NULL},
    {"1", "'ready'", "'ready; a failover may lose writes'", "fewer followers"},
    {"1", "'ready'", "'may lose writes','failover_may_lose_writes':false", NULL},
    {"1", "'ready'", "'ready','failover_may_lose_writes':true", "fewer followers"},
    {"1", "'leading'", "'kept'", "not working as the primary"},
    {"1", "'reachable':true", "'reachable':false", "cannot reach etcd"},
    {"1", "'sync'", "'semi-sync'", "semi-sync mode"},
    {"23", "'sync'", "'async'", NULL},
    {"1", "'continue'", "'wait'", "on-region-loss is wait"},
    {"23", "'ack_regions':1", "'ack_regions':0", "only 1 would remain"},
    {"1", "'ack_regions':1", "'ack_regions':0", NULL},
    {"1", "'priority':5", "'priority':0", "priority above 0"},
    {"1", "'coordinator'", "'other'", "no --coordinator"},
    {"1", "'cooldown_left_ms':0", "'cooldown_left_ms':1", "--failover-cooldown"},
    {"23", "'cooldown_left_ms':0", "'cooldown_left_ms':1", NULL},
    {"1", "'failovers_left':2", "'failovers_left':0", "no failover for the drill"},
    {"1", "'failovers_left':2", "'failovers_left':null", NULL},
};

START_TEST(unsafe_drills_are_refused) {
  static struct drill_cluster c;
  struct drill_lines reasons = {0};
  char json[2 * sizeof healthy];
  const char *at = strstr(healthy, cases[_i].from);
  ck_assert_ptr_nonnull(at);
  snprintf(json, sizeof json, "%.*s%s%s", (int)(at - healthy), healthy, cases[_i].to, at + strlen(cases[_i].from));
  for (char *p = json; (p = strchr(p, '\''));) *p = '"';
  for (c.count = 0; c.count < 3; c.count++) {
    const char id = (char)('1' + c.count);
    c.node[c.count] = (struct drill_node){
        .id = {id}, .name = {'n', id}, .target = strchr(cases[_i].targets, id) != NULL, .status = cJSON_Parse(json)};
  }
  drill_check_idle(&c, &reasons);
  drill_check_health(&c, &reasons);
  drill_check_isolation(&c, &reasons);
  drill_cluster_free(&c);
  ck_assert_msg(cases[_i].reason ? strstr(reasons.line[0], cases[_i].reason) != NULL : !reasons.count, "got '%s'",
                reasons.line[0]);
}
END_TEST

START_TEST(figures_come_from_gaps_and_missing_probes) {
  static const uint64_t acked_ms[] = {100, 9000, 9020, 9040, 9060, 14060, 14080, 14400, 14420};
  struct drill_probe probe[9];
  for (size_t i = 0; i < 9; i++)
    probe[i] = (struct drill_probe){.sent_ms = acked_ms[i] - 1, .acked_ms = acked_ms[i], .found = i != 3 && i != 4};
  const struct drill_figures f = drill_measure(probe, 9, 9050, 14100);
  ck_assert_uint_eq(f.rto_ms, 5000);
  ck_assert_uint_eq(f.restore_pause_ms, 300);
  ck_assert_uint_eq(f.rpo_ms, 40);
  ck_assert_uint_eq(f.lost, 2);
  ck_assert_uint_eq(f.acknowledged, 9);
}
END_TEST

START_TEST(a_drill_passes_only_if_all_is_measured_restored_and_within_limits) {
  struct drill_run *run = calloc(1, sizeof *run);
  run->max_rto_ms = 30;
  run->figures = (struct drill_figures){.rto_ms = _i == 1 ? 31 : 30, .rpo_ms = _i == 2};
  run->rto_known = _i != 3;
  run->rpo_known = _i != 4;
  run->restored = _i != 5;
  drill_judge(run);
  ck_assert_int_eq(run->result, _i ? DRILL_FAILED : DRILL_PASSED);
  free(run);
}
END_TEST

int main(void) {
  Suite *s = suite_create("drill");
  TCase *t = tcase_create("decisions");
  tcase_add_loop_test(t, unsafe_drills_are_refused, 0, sizeof cases / sizeof *cases);
  tcase_add_test(t, figures_come_from_gaps_and_missing_probes);
  tcase_add_loop_test(t, a_drill_passes_only_if_all_is_measured_restored_and_within_limits, 0, 6);
  suite_add_tcase(s, t);
  return check_main(s);
}
