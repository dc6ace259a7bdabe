/* Tests the findings derived from a node's status, and that a status cannot inject control codes or commands. */
#include <stdio.h>
#include <string.h>

#include "replication/stream/follower_reasons.h"
#include "replication/health/health.h"
#include "replication/server/status/status_fields.h"
#include "replication/server/status/findings/findings.h"
#include "replication/util/text.h"
#include "tests/support/check_main.h"

/* Statuses are written with ' for ". Of two fields with one name the first counts. */
#define PRIMARY(more) "{" more "'role':'primary','node_id':'1','problems':[],'followers':[" FOLLOWS("") "]}"
#define FOLLOWER(more) "{" more "'role':'follower','node_id':'2','problems':[],'primary_state':'streaming'}"
#define FOLLOWS(more) "{" more "'node_id':'2','state':'streaming','lag_ms':0,'counts':true}"
#define WITH(follower) PRIMARY("'followers':[" FOLLOWS(follower) "],")
#define RECORD(pending, age_ms, quorum)                                                                                \
  "'membership':{'version':4,'pending':" #pending "},'quorum':{'version_age_ms':" #age_ms "," quorum "},"
#define VOTER(more) "'peers':[{" more "'node_id':'2','address':'db2:7400'}]"
#define LEARNER(id) "'learners':[{'node_id':" id ",'address':'db2:7400'}]"
/* Node 1 is in region a, and node 2 in region b. */
#define SITES(settings, member)                                                                                        \
  "'mode':'sync','region':'a','members':[{'node_id':'2','client_address':'db2:6400'}],'membership':{" settings         \
  "'version':4,'ack_regions':1,'members':[{'node_id':'1','state':'voter','region':'a'},{" member                       \
  "'node_id':'2','state':'voter','region':'b','priority':100}]},"
#define REGIONS(more, b)                                                                                               \
  "'regions':{" more "'protection':'full','list':[{'name':'a','voters':1,'connected':1,'in_sync':true},{" b            \
  "'name':'b','voters':1,'connected':1,'in_sync':true}]},"
#define FEW "'problems':[{'problem':'few-followers'}],"
#define LIMIT(ms) SITES("", "'max_lag_ms':" #ms ",")
#define LAGS(follower) "'followers':[" FOLLOWS(follower) "],"

static struct findings *all;
static struct verdict verdict;

static void judge(const char *text, const struct findings_hints *hints) {
  char *json = strdup(text);
  for (char *p = json; (p = strchr(p, '\''));) *p = '"';
  cJSON *status = cJSON_Parse(json);
  ck_assert_msg(status, "%s", json);
  free(all);
  all = findings_new("");
  findings_of_node(all, status, hints);
  findings_node_verdict(all, status, &verdict);
  cJSON_Delete(status);
  free(json);
}

static const struct {
  const char *status, *level, *first, *words; /* first: the name of the worst finding; words: of the summary */
} cases[] = {
    {PRIMARY(""), "ok", NULL, "Node 1 is the primary and accepts writes, with 1 follower."},
    {FOLLOWER("'primary_node':'1',"), "ok", NULL, "Node 2 follows node 1."},
    {PRIMARY("'followers':[],"), "ok", "no-followers", "with 0 followers"},
    {WITH("'state':'disconnected',"), "warning", "follower-away", "Node 2 is disconnected."},
    {WITH("'state':'connecting',"), "warning", "follower-away", "Node 2 is disconnected."},
    {WITH("'state':'refused',"), "warning", "follower-refused", "Node 2 was rejected as a follower."},
    {WITH("'state':'bootstrapping',"), "warning", "bootstrapping", "Node 2 is receiving a full copy"},
    {WITH("'lag_ms':9000,"), "ok", NULL, ""},
    {WITH("'lag_ms':12000,"), "warning", "follower-behind", "Node 2 is 12.0 s behind."},
    {WITH("'lag_ms':4000,'catches_up':false,"), "warning", "follower-behind", ""},
    {WITH("'lag_ms':3600000,'delayed':true,"), "ok", NULL, ""},
    {WITH("'lag_ms':12000,'behind':'commit',"), "ok", NULL, ""},
    {WITH("'counts':false,"), "ok", "follower-not-counted", ""},
    {WITH("'clock_ahead_ms':-7000,"), "warning", "clock-differs", "7.0 s behind the clock of node 1"},
    {FOLLOWER("'primary_state':'connecting',"), "critical", "not-following", "is not receiving commits"},
    {FOLLOWER("'staleness_ms':30000,"), "warning", "follower-behind", ""},
    {FOLLOWER("'staleness_ms':30000,'delay':{'hold':''},"), "ok", NULL, ""},
    {FOLLOWER("'delay':{'hold':'LSN 7'},"), "warning", "held", "stop point at LSN 7"},
    {PRIMARY("'failover':'ready; and so on',"), "ok", NULL, ""},
    {PRIMARY("'failover':'node 3 is unavailable (db3:7400); one more loss',"), "warning", "no-failover",
     "No node could"},
    {PRIMARY("'failover':'no --peers are configured',"), "ok", "no-peers", ""},
    {PRIMARY("'coordinator':{'reachable':true,'writable':true},"), "ok", NULL, ""},
    {PRIMARY("'coordinator':{'reachable':false,'writable':false},"), "warning", "coordinator-away", ""},
    {PRIMARY("'coordinator':{'reachable':true,'writable':false},"), "warning", "coordinator-full", ""},
    {PRIMARY("'coordinator':{'stranger':true},"), "critical", "coordinator-stranger", ""},
    {PRIMARY("'coordinator':{'paused':true},"), "warning", "failover-paused", ""},
    {PRIMARY("'coordinator':{'failovers_left':0},"), "warning", "failover-limit", ""},
    {PRIMARY("'disk':{'full_in_ms':null,'left_bytes':6e9,'total_bytes':1e12},"), "ok", NULL, ""},
    {PRIMARY("'disk':{'full_in_ms':null,'left_bytes':1e9,'total_bytes':1e12},"), "warning", "disk-soon-full", "1.0 GB"},
    {PRIMARY("'disk':{'rewrite_lacks_bytes':2e9},"), "warning", "rewrite-needs-space", "2.0 GB more"},
    {PRIMARY("'disk':{'full_in_ms':9e7},"), "ok", NULL, ""},
    {PRIMARY("'disk':{'full_in_ms':18e6},"), "warning", "disk-soon-full", "in about 5.0 h."},
    {PRIMARY("'disk':{'full_in_ms':6e5},"), "critical", "disk-soon-full", "in about 10 min."},
    {PRIMARY("'files':{'open':1000,'limit':1024},"), "warning", "files-near-limit", "1000 of at most 1024"},
    {PRIMARY("'files':{'open':1000,'limit':null},"), "ok", NULL, ""},
    {PRIMARY("'resident_bytes':9e9,'memory':{'limit_bytes':null,'system_limit_bytes':1e10},"), "ok", NULL, ""},
    {PRIMARY("'resident_bytes':1e9,'memory':{'limit_bytes':1e9,'system_limit_bytes':1e9},"), "ok", NULL, ""},
    {PRIMARY("'resident_bytes':2e9,'memory':{'limit_bytes':1e9},"), "warning", "memory-above-limit", "uses 2.0 GB"},
    {PRIMARY("'memory':{'limit_bytes':2e9,'system_limit_bytes':1e9},"), "warning", "memory-limit-too-high",
     "allows only 1.0 GB"},
    {PRIMARY("'clients':{'connected':10,'limit':10},"), "warning", "clients-near-limit", ""},
    {PRIMARY("'diverged_files':1,'diverged_commits':3,"), "warning", "diverged",
     "did not have them (3 commits in total)."},
    {PRIMARY("'damage_now':1,"), "warning", "damage", ""},
    {PRIMARY("'write_saturation_percent':95,"), "warning", "overloaded", ""},
    {PRIMARY("'multi_primary':{'links':[{'name':'a','state':'streaming','lag_ms':9000},"
             "{'name':'b','state':'stopped','lag_ms':5}]},"),
     "warning", "link-stopped", "The link b has stopped"},
    {PRIMARY("'multi_primary':{'links':[{'name':'a','state':'connecting','lag_ms':10000}]},"), "warning", "link-down",
     ""},
    {PRIMARY("'multi_primary':{'links':[{'name':'a','state':'paused','lag_ms':0}]},"), "warning", "link-paused", ""},
    {PRIMARY("'multi_primary':{'links':[{'name':'a','state':'snapshot','lag_ms':10000}]},"), "warning", "link-behind",
     ""},
    {PRIMARY("'multi_primary':{'links':[{'name':'a','state':'streaming','lag_ms':0,'clock_offset_ms':6000}]},"),
     "warning", "link-clock", ""},
    {PRIMARY("'multi_primary':{'puller_clock_offset_ms':6000},"), "warning", "link-clock", ""},
    {PRIMARY("'multi_primary':{'links':[{'name':'a','state':'streaming','lag_ms':0,'diverged':1}]},"), "warning",
     "link-diverged", ""},
    {PRIMARY("'multi_primary':{'recovering':1},"), "warning", "link-recovery", ""},
    {PRIMARY("'sharding':{'name':'a','confirmed':false,'unserved_slots':9},"), "critical", "shard-unconfirmed", ""},
    {PRIMARY("'sharding':{'name':'a','confirmed':false,'replaced':true},"), "critical", "shard-replaced", ""},
    {PRIMARY("'sharding':{'unserved_slots':9,'shards':[{'name':'b','confirmed':false}]},"), "critical",
     "slots-unserved", "No shard serves 9"},
    {PRIMARY("'sharding':{'waiting':true,'unserved_slots':9},"), "critical", "shard-waiting", ""},
    {PRIMARY("'sharding':{'excess_slots':9},"), "critical", "slots-served-twice", "at least 9"},
    {PRIMARY("'sharding':{'shards':[{'name':'b','removed':true,'unreachable_ms':9000},"
             "{'name':'c','unreachable_ms':4999},{'name':'d','unreachable_ms':5000}]},"),
     "warning", "shard-unreachable", "the shard d for"},
    {PRIMARY("'sharding':{'planned_slots':3,'move':{'stalled_ms':30000,'error':'why'}},"), "warning", "move-stalled",
     "3 slots"},
    {PRIMARY("'sharding':{'shards':[{'name':'b','retained_slots':0,'unarchived_ms':600000},"
             "{'name':'c','retained_slots':2,'unarchived_ms':600000}]},"),
     "warning", "slots-retained", "the shard c has not"},
    {PRIMARY("'sharding':{'name':'a','shards':[{'name':'b','differences':['users','policies','functions']}]},"),
     "warning", "shards-differ", "users, policies and functions"},
    {PRIMARY("'prepared':{'count':1,'oldest_ms':30000},"), "warning", "prepared-old", "its keys stay locked"},
    {PRIMARY("'prepared':{'oldest_ms':30000,'oldest_id':'x'},"), "warning", "prepared-old", "The transaction x has"},
    {PRIMARY("'prepared':{'oldest_unconfirmed_ms':600000},"), "warning", "prepared-unconfirmed", ""},
    {PRIMARY("'write_stalled':true,"), "warning", "store-stalls", ""},
    {PRIMARY("'settings_differ':'x','security_warning':'y','audit_problem':'z',"), "warning", "settings-differ",
     "settings. 2 more issues need attention."},
    {PRIMARY("'write_stalled':true,'disk':{'full_in_ms':1},"), "critical", "disk-soon-full", "One more issue"},
    {PRIMARY("'problems':[{'problem':'certificate'}],'tls':{'days_left':3},"), "warning", "certificate", ""},
    {PRIMARY("'problems':[{'problem':'certificate'}],'tls':{'days_left':-1},"), "critical", "certificate", ""},
    {PRIMARY(RECORD(true, 100, VOTER(""))), "ok", NULL, ""},
    {PRIMARY(RECORD(true, 9000, VOTER(""))), "critical", "membership-pending", "has been pending for 9.0 s"},
    {FOLLOWER(RECORD(true, 9000, VOTER(""))), "ok", NULL, ""},
    {PRIMARY(RECORD(false, 100, LEARNER("null"))), "ok", "learner", ""},
    {PRIMARY(RECORD(false, 6e4, LEARNER("null"))), "warning", "learner-stalled", "no node has answered"},
    {PRIMARY(RECORD(false, 6e4, LEARNER("'3'"))), "warning", "learner-stalled", "does not follow the primary"},
    {PRIMARY(RECORD(false, 6e4, LEARNER("'2'") "," VOTER(""))), "warning", "learner-stalled", "id of another member"},
    {PRIMARY(RECORD(false, 6e4, LEARNER("'2'")) "'followers':[" FOLLOWS("'counts':false,") "],"), "ok", "learner", ""},
    {PRIMARY(RECORD(false, 4e6, LEARNER("'2'"))), "warning", "learner-stalled", "has not caught up"},
    {PRIMARY(RECORD(false, 100, VOTER("'replaced_by':'9',"))), "warning", "member-replaced", "Voter db2:7400 cannot"},
    {PRIMARY("'failover':'only one member has a vote',"), "ok", "no-peers", ""},
    {PRIMARY(SITES("", "") REGIONS("", "")), "ok", NULL, ""},
    {PRIMARY(FEW SITES("", "") REGIONS("", "")), "critical", "few-followers", ""},
    {PRIMARY(FEW SITES("", "") REGIONS("'blocked':true,", "'connected':0,")), "critical", "region-lost",
     "too few regions are connected to the primary."},
    {PRIMARY(SITES("", "") REGIONS("'protection':'reduced',", "'in_sync':false,")), "warning", "protection-reduced",
     ""},
    {PRIMARY(SITES("", "") REGIONS("", "'in_sync':false,")), "warning", "region-out-of-sync", ""},
    {PRIMARY(SITES("", "") REGIONS("'protection':'unknown',", "'in_sync':false,")), "warning", "protection-unknown",
     "Protection is unknown"},
    {PRIMARY(FEW SITES("", "") REGIONS("'protection':'unknown','blocked':true,", "")), "critical", "protection-unknown",
     "Sync writes fail"},
    {FOLLOWER(SITES("", "") REGIONS("'protection':'unknown',", "")), "ok", NULL, ""},
    {PRIMARY(SITES("'ack_regions':0,", "")), "ok", "regions-unused", ""},
    {PRIMARY(SITES("'ack_regions':0,", "'region':'a',")), "ok", NULL, ""},
    {PRIMARY(SITES("'ack_regions':0,", "'state':'learner',")), "ok", NULL, ""},
    {PRIMARY("'mode':'async'," SITES("'ack_regions':0,", "")), "ok", NULL, ""},
    {PRIMARY("'mode':'async'," SITES("", "")), "warning", "protection-reduced", "async mode"},
    {PRIMARY(SITES("", "") REGIONS("'protection':'reduced','reason':'no-failover',", "")), "warning",
     "protection-reduced", "no node could take over"},
    {PRIMARY("'failover_state':'ready','failover':'other words',"), "ok", NULL, ""},
    {PRIMARY("'failover_state':'not-ready','failover':'ready',"), "warning", "no-failover", ""},
    {PRIMARY("'failover_state':'one-voter','failover':'other words',"), "ok", "no-peers", ""},
    {PRIMARY(
         "'failover_state':'ready','coordinator':{},'members':[{'role':'primary'},{'role':'follower','priority':0}],"),
     "warning", "no-failover", "priority 0"},
    {FOLLOWER("'role_hook':{'last_error':'x'},"), "warning", "role-hook-failed", ""},
    {FOLLOWER(SITES("", "") REGIONS("'option':'a',", "")), "ok", NULL, ""},
    {FOLLOWER(SITES("", "") REGIONS("'option':'c',", "")), "warning", "region-differs", "--region c, but counts as"},
    {FOLLOWER(SITES("'ack_regions':0,", "") REGIONS("'option':'c',", "")), "ok", "region-differs", ""},
    {PRIMARY(SITES("", "'state':'learner','region':'',") "'quorum':{" LEARNER("'2'") "},"), "warning",
     "learner-no-region", ""},
    {PRIMARY(SITES("", "") REGIONS("'preferred':'a',", "")), "ok", NULL, ""},
    {PRIMARY(LIMIT(1000) LAGS("'lag_ms':1000,")), "ok", NULL, ""},
    {PRIMARY(LIMIT(1000) LAGS("'lag_ms':1500,")), "warning", "follower-behind", "Node 2 is 1.5 s behind."},
    {PRIMARY(LIMIT(1000) LAGS("'lag_ms':3600000,'delayed':true,")), "ok", NULL, ""},
    {PRIMARY(LIMIT(300000) LAGS("'lag_ms':200000,'catches_up':false,")), "ok", NULL, ""},
    {FOLLOWER(LIMIT(1000) "'staleness_ms':1500,"), "warning", "follower-behind", ""},
    {FOLLOWER(LIMIT(1000) "'staleness_ms':1500,'delay':{},"), "ok", NULL, ""},
    {FOLLOWER(LIMIT(300000) "'staleness_ms':200000,"), "ok", NULL, ""},
    /* Of a newer release. */
    {PRIMARY("'problems':[{'problem':'on-fire','why':'smoke'}],"), "warning", "on-fire", "has a problem"},
    {PRIMARY("'findings':[{'finding':'wet','level':'critical','what':'It rains.'}],"), "critical", "wet", "It rains."},
    /* Of the first one. */
    {"{'role':'primary','node_id':'1','failed':true,'error':'EIO'}", "critical", "log-stopped", ""},
    {"{'role':'primary','node_id':'1','fenced':true}", "critical", "fenced", ""},
    {"{'role':'primary','node_id':'1','mode':'sync','acks':1,'followers':[]}", "critical", "few-followers", ""},
    {"{'role':'primary','node_id':'1','degraded':true}", "warning", "degraded", ""},
    {"{'role':'follower','node_id':'2','primary_state':'refused'}", "critical", "refused", ""},
};

START_TEST(each_state_has_its_finding_and_advice) {
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
    judge(cases[i].status, NULL);
    const char *first = all->count ? all->at[0].name : "nothing";
    ck_assert_msg(strcmp(first, cases[i].first ? cases[i].first : "nothing") == 0 &&
                      strcmp(verdict_level_name(verdict.level), cases[i].level) == 0 &&
                      strstr(verdict.summary, cases[i].words),
                  "%s: %s, %s: %s", cases[i].status, first, verdict_level_name(verdict.level), verdict.summary);
    if (all->count && strcmp(first, "wet") != 0) ck_assert_str_ne(all->at[0].advice, "");
  }
}
END_TEST

START_TEST(the_advice_names_the_limit_on_catch_up) {
  judge(WITH("'lag_ms':4000,'behind':'rate-limit','catches_up':false,"), NULL);
  ck_assert_ptr_nonnull(strstr(all->at[0].advice, "Raise catch-up-rate"));
  judge(PRIMARY("'catch_up_limited':1,'followers':[" FOLLOWS("'state':'bootstrapping',") "],"), NULL);
  ck_assert_ptr_nonnull(strstr(all->at[0].advice, "raise its catch-up-rate"));
}
END_TEST

START_TEST(the_advice_tells_a_slow_region_from_an_absent_one) {
  judge(PRIMARY(SITES("'region_timeout_ms':8000,", "") REGIONS("", "'in_sync':false,")), NULL);
  ck_assert_ptr_nonnull(strstr(all->at[0].advice, "less than 4.0 s behind"));
  judge(PRIMARY(SITES("", "") REGIONS("", "'in_sync':false,'connected':0,")), NULL);
  ck_assert_ptr_nonnull(strstr(all->at[0].advice, "Bring the region's voters back"));
}
END_TEST

START_TEST(every_problem_of_health_has_words_of_its_own) {
  for (unsigned bit = 0; bit < HEALTH_PROBLEMS; bit++) {
    char status[300];
    snprintf(status, sizeof status, PRIMARY("'problems':[{'problem':'%s','why':'because'}],"), health_name(bit));
    judge(status, NULL);
    ck_assert_str_eq(all->at[0].name, health_name(bit));
    ck_assert_msg(!strstr(all->at[0].what, "has a problem"), "%s", health_name(bit));
    ck_assert_ptr_nonnull(strstr(all->at[0].what, "because."));
    ck_assert_int_ne(verdict.level, FINDING_NOTE);
  }
}
END_TEST

START_TEST(a_removed_node_gets_no_advice_about_replication_or_failover) {
  judge(FOLLOWER("'problems':[{'problem':'removed'}],'primary_state':'disconnected','failover':'not ready',"), NULL);
  ck_assert_uint_eq(all->count, 1);
  ck_assert_str_eq(all->at[0].name, "removed");
}
END_TEST

#define FENCED(self, other)                                                                                            \
  PRIMARY("'fenced':true,'promised_node':'2','problems':[{'problem':'fenced'}],'members':[{'node_id':'1',"             \
          "'client_address':'" self "'}],'quorum':{'peers':[{'node_id':'2','address':'" other "'}]},")

START_TEST(commands_are_made_of_addresses_and_nothing_else) {
  static const char *const no_addresses[] = {"a;reboot:1", "$(x):1", "/tmp/x", "--force:1", "*:6400", "0.0.0.0:1", ""};
  judge(FENCED("[::1]:6400", "db2:7400"), NULL);
  ck_assert_str_eq(all->at[0].commands.line[0], "dabbawal rejoin '[::1]:6400' --primary db2:7400");
  judge(FENCED("db1:6400", "db2:7400"), &(struct findings_hints){.self = "./it's \\ mine", .others_write = true});
  ck_assert_str_eq(all->at[0].commands.line[0], "dabbawal rejoin './it'\\''s '\\\\' mine' --primary db2:7400");
  ck_assert_int_eq(verdict.level, FINDING_WARNING);
  for (size_t i = 0; i < sizeof no_addresses / sizeof *no_addresses; i++) {
    char status[600];
    snprintf(status, sizeof status, FENCED("%s", "db2:7400"), no_addresses[i]);
    judge(status, NULL);
    ck_assert_msg(all->at[0].commands.count == 0, "%s", all->at[0].commands.line[0]);
  }
  judge(PRIMARY("'findings':[{'finding':'new','what':'a\\u001b[2J\\u009bb\\n','commands':['reboot']}],"), NULL);
  ck_assert_str_eq(all->at[0].what, "a?[2J??b?.");
  ck_assert_uint_eq(all->at[0].commands.count, 0);
}
END_TEST

START_TEST(of_too_many_findings_the_least_serious_give_way) {
  char about[8], long_text[3 * SENTENCES_BYTES] = "";
  for (size_t i = 0; i + 3 < sizeof long_text; i += 3) memcpy(long_text + i, "\xe0\xa4\xae", 4);
  judge(PRIMARY(""), NULL);
  for (unsigned i = 0; i < FINDINGS_MAX + 5; i++) {
    snprintf(about, sizeof about, "%u", i);
    findings_add(all, "small", FINDING_WARNING, about, "Small");
  }
  findings_add(all, "large", FINDING_CRITICAL, "", "%s", long_text);
  ck_assert_str_eq(all->at[0].name, "large");
  ck_assert(text_is_utf8(all->at[0].what, strlen(all->at[0].what)));
  ck_assert_uint_eq(all->count, FINDINGS_MAX);
  ck_assert_uint_eq(all->left_out, 6);
}
END_TEST

START_TEST(the_status_keeps_its_text_and_gains_both_fields) {
  static const char was[] = "{\"role\":\"primary\",\"node_id\":\"1\",\"written_lsn\":9007199254740993}";
  size_t n = 0;
  char *json = findings_json_join(strdup(was), &n);
  ck_assert_uint_eq(n, strlen(json));
  ck_assert_mem_eq(json, was, sizeof was - 2);
  cJSON *o = cJSON_Parse(json);
  ck_assert_str_eq(field_text(field_object(o, "verdict"), "level"), "ok");
  ck_assert_str_eq(field_text(field_find(o, "findings", "finding", "no-followers"), "about"), "1");
  cJSON_Delete(o);
  free(json);
}
END_TEST

START_TEST(both_nodes_advise_comparing_builds_when_a_checkpoint_cannot_be_opened) {
#define GAVE_UP "stopped retrying: cannot open the primary\\u0027s checkpoint"
  const char *const statuses[] = {
      WITH("'state':'disconnected','error':'" GAVE_UP "',"),
      FOLLOWER("'problems':[{'problem':'not-following','why':'" GAVE_UP "'}],"),
      WITH("'state':'disconnected','reason':'gave-up','error':'other words',"),
      FOLLOWER("'primary_reason':'gave-up','problems':[{'problem':'not-following','why':'other words'}],")};
  judge(statuses[_i], &(struct findings_hints){.self = "", .primary = ""});
  ck_assert_msg(strstr(all->at[0].advice, FOLLOWER_GAVE_UP_ADVICE), "%s", all->at[0].advice);
  ck_assert_ptr_null(strstr(all->at[0].advice, "network"));
}
END_TEST

START_TEST(with_a_record_the_advice_names_member_commands_instead_of_options) {
  static const char *const advice[][2] = {
      {PRIMARY(RECORD(false, 1, VOTER("")) "'followers':[" FOLLOWS("'state':'disconnected',") "],"),
       "'dabbawal member remove db1:6400 db2:7400'"},
      {PRIMARY(
           RECORD(false, 1, "'peers':[]") "'followers':[" FOLLOWS("'counts':false,'listen_address':'db2:7400',") "],"),
       "'dabbawal member add db1:6400 db2:7400'"},
      {PRIMARY(RECORD(false, 1, VOTER("")) "'failover':'node 3 is unavailable',"), "'dabbawal member remove'"},
      {PRIMARY(RECORD(false, 1, VOTER("")) "'settings_differ':'x',"), "the same --mode"},
      {PRIMARY(RECORD(true, 9000, VOTER(""))), "--force' for each of them. Nodes that miss a forced change can elect"}};
  for (size_t i = 0; i < sizeof advice / sizeof *advice; i++) {
    judge(advice[i][0], &(struct findings_hints){.self = "db1:6400"});
    const char *text = all->at[0].advice;
    ck_assert_msg(all->count == 1 && strstr(text, advice[i][1]) && !strstr(text, "--peers") && !strstr(text, "--acks"),
                  "row %zu: %s", i, text);
  }
}
END_TEST

START_TEST(a_lost_region_is_named_and_is_not_reported_as_a_lack_of_followers) {
  judge(PRIMARY(FEW SITES("", "") REGIONS("'blocked':true,", "'connected':0,")), NULL);
  ck_assert_uint_eq(all->count, 1);
  ck_assert_ptr_nonnull(strstr(all->at[0].what, "No voter in region b is connected."));

  struct health h;
  const struct health_facts facts = {
      .engine.lacking = 1,
      .regions = {
          .protection = DW_PROTECTION_FULL, .blocked = 1, .count = 2, .region = {{"a", 2, 2, 1}, {"b", 2, 0, 1}}}};
  static const dw_status s = {.role = DW_PRIMARY, .acks = 1};
  health_evaluate(&s, &facts, &h);
  ck_assert_str_eq(
      health_first(&h, DW_PROBLEM_FEW_FOLLOWERS),
      "writes are refused: sync writes must reach other regions (ack-regions); no voter is connected in b");
}
END_TEST

#define PREFERS_B "'preferred':'b',"

START_TEST(a_primary_outside_the_preferred_region_gets_a_switchover_or_the_reason_to_wait) {
  static const char *const rows[][3] = {
      {PRIMARY(SITES("", "") REGIONS(PREFERS_B, "")), "switch over to node 2", "dabbawal switchover db1:6400 db2:6400"},
      {PRIMARY("'members':[]," SITES("", "") REGIONS(PREFERS_B, "")), "with the --resp addresses of both", ""},
      {PRIMARY(SITES("", "") REGIONS(PREFERS_B, "'in_sync':false,")), "until region b is in sync", ""},
      {PRIMARY(SITES("", "") REGIONS(PREFERS_B "'protection':'unknown',", "")), "until region b is in sync", ""},
      {PRIMARY(SITES("", "'state':'learner',") REGIONS(PREFERS_B, "")), "No voter is known to be in region b", ""},
      {PRIMARY(SITES("", "'priority':0,") REGIONS(PREFERS_B, "")), "must wait until a voter", ""},
      {PRIMARY(SITES("", "") REGIONS(PREFERS_B, "") LAGS("'lag_ms':2000,")), "must wait until a voter", ""},
      {PRIMARY(SITES("", "") REGIONS(PREFERS_B, "") LAGS("'delayed':true,")), "must wait until a voter", ""},
      {PRIMARY(SITES("", "") REGIONS(PREFERS_B, "") LAGS("'state':'disconnected',")), "must wait until a voter", ""}};
  for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
    judge(rows[i][0], &(struct findings_hints){.self = "db1:6400"});
    ck_assert_uint_gt(all->count, 0);
    const struct finding *f = &all->at[all->count - 1];
    ck_assert_str_eq(f->name, "outside-preferred-region");
    ck_assert_msg(strstr(f->advice, rows[i][1]), "row %zu: %s", i, f->advice);
    ck_assert_str_eq(f->commands.count ? f->commands.line[0] : "", rows[i][2]);
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("findings");
  TCase *t = tcase_create("findings");
  tcase_add_test(t, each_state_has_its_finding_and_advice);
  tcase_add_test(t, the_advice_names_the_limit_on_catch_up);
  tcase_add_test(t, the_advice_tells_a_slow_region_from_an_absent_one);
  tcase_add_test(t, every_problem_of_health_has_words_of_its_own);
  tcase_add_test(t, a_removed_node_gets_no_advice_about_replication_or_failover);
  tcase_add_test(t, commands_are_made_of_addresses_and_nothing_else);
  tcase_add_test(t, of_too_many_findings_the_least_serious_give_way);
  tcase_add_test(t, the_status_keeps_its_text_and_gains_both_fields);
  tcase_add_loop_test(t, both_nodes_advise_comparing_builds_when_a_checkpoint_cannot_be_opened, 0, 4);
  tcase_add_test(t, with_a_record_the_advice_names_member_commands_instead_of_options);
  tcase_add_test(t, a_lost_region_is_named_and_is_not_reported_as_a_lack_of_followers);
  tcase_add_test(t, a_primary_outside_the_preferred_region_gets_a_switchover_or_the_reason_to_wait);
  suite_add_tcase(s, t);
  return check_main(s);
}
