/* Table-driven tests of the diagnosis of `dabbawal doctor`. Each row is a healthy cluster with one change. */
#include <stdio.h>
#include <string.h>

#include "replication/cli/status/doctor_print.h"
#include "tests/support/check_main.h"

/* Node 1 is the primary of 2 and 3, in mode sync with one acknowledgement. What a row gives stands before the
 * usual fields, and of two with one name the first counts. JSON is written with ' for ". */
struct cluster {
  const char *status[4]; /* by id; SILENT: it does not answer */
  const char *entry[4];  /* in the primary's followers */
  const char *config[4]; /* a whole one */
};

static const char SILENT[] = "silent";
#define AWAY "'state':'disconnected',"
#define PROBLEM(name) "'problems':[{'problem':'" name "','why':'so'}],"
#define PEER(n) "{'node_id':'" #n "','address':'db" #n ":7400'}"
#define QUORUM(promises, lately, peers)                                                                                \
  "'quorum':{'promises_needed':" #promises ",'sync_acks_lately':" #lately ",'ack_timeout_ms':10000,'peers':[" peers    \
  "]},"
#define MEMBER(n, priority)                                                                                            \
  "{'node_id':'" #n "','client_address':'db" #n ":6400','address':'db" #n ":7400','priority':" #priority "}"
#define PRIORITY(n, priority) "'members':[" MEMBER(n, priority) "]," /* set since the primary has heard it */
#define ASYNC "'mode':'async'," QUORUM(1, 0, PEER(2) "," PEER(3))
#define ARCHIVE(more) "'archive':{" more "'state':'active','archived_lsn':50,'last_error':''},"
#define LEADING "'coordinator':{'state':'leading','reachable':true,'writable':true},"
#define CUT_OFF "'primary_state':'disconnected',"
#define NEW_EPOCH "'epoch':9,'epochs':[{'epoch':1,'start_lsn':0},{'epoch':9,'start_lsn':90}],"
#define FENCED "'role':'primary','fenced':true," PROBLEM("fenced")
#define DIVERGED "'primary_state':'refused','primary_reason':'diverged'," PROBLEM("refused")
#define GAINED(lsn) "'sharding':{'last_gain_lsn':" #lsn "},"
#define RECORD "'membership':{'version':4},"
#define NO_VOTE RECORD "'quorum':{'votes':false},"
#define SETTING(name, more) "{'settings':[{'name':'" name "'," more "}]}"
#define IN(n, region) "{'node_id':'" #n "','state':'voter','region':'" #region "'}"
#define SITES(one, two, three, more)                                                                                   \
  "'region':'" #one "','membership':{" more                                                                            \
  "'version':4,'acks':1,'ack_regions':1,'members':[" IN(1, one) "," IN(2, two) "," IN(3, three) "]},"
#define CONTINUES "'on_region_loss':'continue',"
#define REGIONS(protection, a_voters, b_voters, b_in_sync)                                                             \
  "'regions':{'protection':'" #protection "','list':[{'name':'a','in_sync':true,'voters':" #a_voters                   \
  "},{'name':'b','in_sync':" #b_in_sync ",'voters':" #b_voters "}]},"

static struct asked asked[4];
static size_t asked_count;
static struct diagnosis *d;

static cJSON *parse(const char *text) {
  char *json = strdup(text);
  for (char *p = json; (p = strchr(p, '\''));) *p = '"';
  cJSON *o = cJSON_Parse(json);
  ck_assert_msg(o, "%s", json);
  free(json);
  return o;
}

static const char *given(const char *text) {
  return text ? text : "";
}

static cJSON *status_of(const struct cluster *c, int id) {
  static const char entry[] = "'state':'streaming','counts':true,'durable_lsn':100,'applied_lsn':100,'lag_ms':0";
  static const char *const quorum[] = {"", QUORUM(2, 1, PEER(2) "," PEER(3)), QUORUM(2, 1, PEER(1) "," PEER(3)),
                                       QUORUM(2, 1, PEER(1) "," PEER(2))};
  char role[1000] = "'role':'follower','primary_state':'streaming','primary':'db1:7400'", text[4000];
  if (id == 1)
    snprintf(role, sizeof role,
             "'role':'primary','writable':true,'followers':[{%s'node_id':'2',%s},{%s'node_id':'3',%s}]",
             given(c->entry[2]), entry, given(c->entry[3]), entry);
  snprintf(
      text, sizeof text,
      "{%s%s%s,'node_id':'%d','cluster_id':'c','version':'1','verdict':{},'primary_node':'1','epoch':1,'mode':'sync',"
      "'acks':1,'ack':'durable','problems':[],'written_lsn':100,'durable_lsn':100,'commit_lsn':100,'oldest_lsn':1,"
      "'listen_port':7400,'wall_ms':5000,'disk':{'left_bytes':1e11,'watched_ms':1},'epochs':[{'epoch':1,'start_lsn':0}]"
      ","
      "'members':[" MEMBER(1, 100) "," MEMBER(2, 100) "," MEMBER(3, 100) "]}",
      given(c->status[id]), quorum[id], role, id);
  return parse(text);
}

static void forget(void) {
  for (size_t i = 0; i < asked_count; i++) {
    cJSON_Delete((cJSON *)asked[i].status);
    cJSON_Delete((cJSON *)asked[i].config);
  }
  diagnosis_free(d);
  d = NULL;
  asked_count = 0;
}

static void ask(const struct cluster *c) {
  static const char *const addresses[] = {"", "db1:6400", "db2:6400", "db3:6400"};
  forget();
  for (int id = 1; id <= 3; id++)
    asked[asked_count++] = (struct asked){.address = addresses[id],
                                          .expected = "",
                                          .error = "no answer",
                                          .status = c->status[id] == SILENT ? NULL : status_of(c, id),
                                          .config = c->config[id] ? parse(c->config[id]) : NULL,
                                          .sent_ms = 4990,
                                          .came_ms = 5010};
}

static void judge(const struct cluster *c) {
  ask(c);
  d = doctor_diagnose(asked, asked_count, "");
}

static const struct doctor_node *node(const char *id) {
  const struct doctor_node *n = diagnosis_node(d, id, NULL);
  ck_assert_ptr_nonnull(n);
  return n;
}

/* ---- restart and remove: node 2 ------------------------------------------------------------------ */

#define YES SAFETY_YES
#define NO SAFETY_NO
#define MAYBE SAFETY_UNKNOWN

/* clang-format off */
static const struct {
  const char *title;
  enum safety restart, remove;
  const char *words; /* of one of the two reasons */
  struct cluster cluster;
} stops[] = {
  {"all is well", YES, YES, "While this node is down, no failover is possible", {.status[1] = ""}},
  {"the other one is away", NO, NO, "so writes would fail", {.entry[3] = AWAY, .status[3] = SILENT}},
  {"the other one catches up", NO, NO, "would leave 0 that can keep up", {.entry[3] = "'state':'catching-up',"}},
  {"the other one bootstraps", NO, NO, "", {.entry[3] = "'state':'bootstrapping',"}},
  {"the other one lags", NO, NO, "", {.entry[3] = "'durable_lsn':10,'lag_ms':1000,"}},
  {"the other one is a moment behind", YES, YES, "", {.entry[3] = "'durable_lsn':99,'lag_ms':200,"}},
  {"... which is long for the time-out", NO, NO, "", {.entry[3] = "'durable_lsn':99,'lag_ms':200,", .status[1] = "'quorum':{'ack_timeout_ms':300},"}},
  {"the other one does not count", NO, NO, "", {.entry[3] = "'counts':false,"}},
  {"the other one has a full disk", NO, NO, "", {.status[3] = PROBLEM("disk-full")}},
  {"the other one has lost the primary just now", NO, NO, "", {.status[3] = CUT_OFF}},
  {"the other one may hang", MAYBE, MAYBE, "depend on node db3:7400", {.status[3] = SILENT}},
  {"the other one is delayed", YES, YES, "level 'applied' would time out", {.entry[3] = "'delayed':true,'applied_lsn':1,'lag_ms':3600000,"}},
  {"... and has not everything", MAYBE, MAYBE, "", {.entry[3] = "'delayed':true,'durable_lsn':99,'lag_ms':3600000,"}},
  {"... and writes wait for applying", NO, NO, "", {.entry[3] = "'delayed':true,", .status[1] = "'ack':'applied',"}},
  {"the other one applies late, and writes wait for that", NO, NO, "", {.entry[3] = "'applied_lsn':1,'lag_ms':5000,", .status[1] = "'ack':'applied',"}},
  {"writes wait for both", NO, NO, "wait for 2 followers", {.status[1] = "'acks':2,"}},
  {"single writes wait for both", NO, NO, "wait for 2", {.status[1] = QUORUM(2, 2, PEER(2) "," PEER(3))}},
  {"semi-sync would degrade", NO, NO, "without enough acknowledgements", {.status[1] = "'mode':'semi-sync'," QUORUM(2, 0, ""), .entry[3] = AWAY}},
  {"semi-sync is degraded", NO, NO, "already missing acknowledgements", {.status[1] = "'mode':'semi-sync','degraded':true,"}},
  {"writes are in doubt", NO, NO, "already missing acknowledgements", {.status[1] = PROBLEM("writes-in-doubt")}},
  {"async", YES, YES, "No write waits", {.status[1] = ASYNC}},
  {"async, and the last follower", YES, NO, "only copy of the newest", {.status[1] = ASYNC, .entry[3] = AWAY, .status[3] = SILENT}},
  {"async until the primary's restart", YES, NO, "only until it restarts", {.status[1] = ASYNC "'acks':2,", .config[1] = SETTING("mode", "'after_restart':'sync'")}},
  {"async, but single writes wait", NO, NO, "", {.status[1] = "'mode':'async',", .entry[3] = AWAY}},
  {"the primary's release does not tell", MAYBE, MAYBE, "its release", {.status[1] = "'quorum':null,"}},
  {"... nor who stands in its --peers", MAYBE, MAYBE, "delete its address from --peers", {.status[1] = "'quorum':null,"}},
  {"it is down", YES, MAYBE, "Keep its data directory if you can", {.entry[2] = AWAY, .status[2] = SILENT}},
  {"both are down", YES, NO, "bring the node back soon", {.entry = {[2] = AWAY, AWAY}, .status = {[2] = SILENT, SILENT}}},
  {"it has come after the primary answered", NO, NO, "", {.entry = {[2] = AWAY, AWAY}, .status[3] = SILENT}},
  {"it streams, and does not answer", MAYBE, MAYBE, "what else depends", {.status[2] = SILENT}},
  {"the primary does not answer", MAYBE, MAYBE, "No primary responds", {.status[1] = SILENT}},
  {"the primary is lost", NO, NO, "this node's vote", {.status = {[1] = SILENT, CUT_OFF, CUT_OFF}}},
  {"two primaries", MAYBE, MAYBE, "More than one node acts as the primary", {.status[3] = "'role':'primary','writable':true,"}},
  {"a promotion is under way", MAYBE, MAYBE, "about to change", {.status[3] = "'promised_epoch':9,"}},
  {"the primary has lost etcd", MAYBE, MAYBE, "etcd", {.status[1] = "'coordinator':{'state':'leading','reachable':false},"}},
  {"the primary has its lease", YES, YES, "", {.status[1] = LEADING}},
  {"nobody else may be chosen", YES, NO, "priority 0", {.status = {[1] = LEADING, [3] = PRIORITY(3, 0)}}},
  {"a fourth node is missed", YES, NO, "need votes from 2 nodes, and only 1", {.status[1] = QUORUM(3, 1, PEER(2) "," PEER(3) "," PEER(4))}},
  {"it is a relay", YES, NO, "relays the log to node 7", {.status[2] = "'followers':[{'node_id':'7','state':'streaming'}],"}},
  {"it alone archives", YES, NO, "Nothing is archived until", {.status[2] = ARCHIVE("")}},
  {"another one archives, too", YES, YES, "will take over that work", {.status = {[2] = ARCHIVE(""), ARCHIVE("")}}},
  {"... but can't reach the archive", YES, NO, "", {.status = {[2] = ARCHIVE(""), ARCHIVE("'last_error':'EIO',")}}},
  {"... but lacks the log that waits", YES, NO, "", {.status = {[2] = ARCHIVE(""), ARCHIVE("") "'oldest_lsn':60,"}}},
  {"... but elsewhere", YES, NO, "", {.status = {[2] = ARCHIVE(""), ARCHIVE("")}, .config = {[2] = SETTING("archive", "'value':'a'"), SETTING("archive", "'value':'b'")}}},
  {"it keeps diverged commits", YES, NO, "diverged/", {.status[2] = "'diverged_files':1,"}},
  {"it is held", YES, NO, "stop point at LSN 7", {.status[2] = "'delay':{'hold':'LSN 7'},"}},
  {"it has more than the new history", YES, NO, "LSNs 91 to 100", {.status = {[1] = NEW_EPOCH, CUT_OFF}, .entry[2] = AWAY}},
  {"it has less than that", YES, YES, "", {.status = {[1] = NEW_EPOCH, CUT_OFF "'written_lsn':90,"}, .entry[2] = AWAY}},
  {"it has begun an epoch of its own", YES, NO, "LSNs 81 to 85", {.status = {[1] = NEW_EPOCH, CUT_OFF "'epoch':2,'written_lsn':85,'epochs':[{'epoch':1,'start_lsn':0},{'epoch':2,'start_lsn':80}],"}, .entry[2] = AWAY}},
  {"its history is out of sight", YES, MAYBE, "may have commits", {.status = {[1] = "'epoch':9,'epochs':[{'epoch':9}],", CUT_OFF}, .entry[2] = AWAY}},
  {"another log is damaged", YES, MAYBE, "only intact copy", {.status[1] = "'damage_now':1,"}},
  {"its log is damaged", MAYBE, YES, "start again only if", {.status[2] = "'damage_now':1,"}},
  {"its certificate has expired", NO, YES, "its certificate", {.status[2] = "'tls':{'days_left':-1},"}},
  {"the primary's has", NO, YES, "the primary's certificate", {.status[1] = "'tls':{'days_left':-1},"}},
  {"there is a membership record", YES, YES, "run 'dabbawal member remove' and then stop it", {.status[1] = RECORD}},
  {"a membership change is pending", MAYBE, MAYBE, "change is pending", {.status[1] = "'membership':{'version':4,'pending':true},"}},
  {"it is the only voter of the other region", NO, NO, "only 0 would have a voter that keeps up, so writes would fail", {.status[1] = SITES(a, b, a, "")}},
  {"... and the cluster would continue", NO, NO, "continue with reduced protection", {.status[1] = SITES(a, b, a, CONTINUES)}},
  {"... and it is down", YES, NO, "Too few regions are left", {.status = {[1] = SITES(a, b, a, ""), SILENT}, .entry[2] = AWAY}},
  {"... and no write waits", YES, NO, "last voter of region b", {.status[1] = ASYNC SITES(a, b, a, "") REGIONS(full, 2, 1, true)}},
  {"... and that is out of sync", YES, NO, "may delay its return", {.status[1] = SITES(a, b, a, CONTINUES) REGIONS(reduced, 2, 1, false)}},
  {"the other region has a second voter", YES, YES, "no failover is possible", {.status[1] = SITES(a, b, b, "") REGIONS(full, 1, 2, true)}},
  {"... which may hang", MAYBE, MAYBE, "depend on node db3", {.status = {[1] = SITES(a, b, b, ""), [3] = SILENT}}},
  {"... and the primary goes on alone", YES, NO, "No write waits", {.status[1] = SITES(a, b, b, CONTINUES) REGIONS(reduced, 1, 2, false)}},
  {"there is a third region", YES, YES, "", {.status[1] = SITES(a, b, c, "")}},
  {"it is beside the primary", YES, YES, "because node db3:7400 keeps up", {.status[1] = SITES(a, a, b, "")}},
  {"... and the other region is out of sync", NO, NO, "would leave 0 that can keep up", {.status[1] = SITES(a, a, b, CONTINUES) REGIONS(reduced, 2, 1, false)}},
  {"... and it is unknown what is in sync", NO, NO, "need every voter", {.status[1] = SITES(a, a, b, CONTINUES) REGIONS(unknown, 2, 1, false)}},
  {"its file is wrong", MAYBE, YES, "line 3", {.config[2] = "{'reload_error':'line 3'}"}},
  {"its file has changed", YES, YES, "change these settings: acks", {.config[2] = SETTING("acks", "'after_restart':null")}},
};
/* clang-format on */

START_TEST(a_follower_is_called_safe_only_where_that_is_known) {
  for (size_t i = 0; i < sizeof stops / sizeof *stops; i++) {
    judge(&stops[i].cluster);
    const struct doctor_node *n = node("2");
    ck_assert_msg(n->restart.safety == stops[i].restart && n->remove.safety == stops[i].remove &&
                      (strstr(n->restart.why, stops[i].words) || strstr(n->remove.why, stops[i].words)),
                  "%s: restart %d: %s remove %d: %s", stops[i].title, n->restart.safety, n->restart.why,
                  n->remove.safety, n->remove.why);
    ck_assert_msg(node("1")->restart.safety != YES && node("1")->remove.safety != YES, "%s", stops[i].title);
  }
}
END_TEST

START_TEST(the_voters_of_one_region_are_enough_for_a_failover) {
  judge(&(struct cluster){.status[1] = SITES(a, a, b, "")});
  ck_assert_msg(!strstr(node("2")->restart.why, "no failover"), "%s", node("2")->restart.why);
}
END_TEST

START_TEST(a_primary_hands_over_first_to_one_that_can_take_over) {
  static const struct {
    const char *heir;
    struct cluster cluster;
  } heirs[] = {{"db2:6400", {.status[1] = ""}},
               {"db3:6400", {.status[3] = PRIORITY(3, 200)}},
               {"db3:6400", {.status[2] = PRIORITY(2, 0)}},
               {"db3:6400", {.status[2] = "'mode':'async',"}},
               {"db3:6400", {.status[2] = "'mode':'semi-sync',"}},
               {"db3:6400", {.entry[2] = "'delayed':true,"}},
               {"db3:6400", {.status[2] = "'listen_port':0,"}},
               {"db3:6400", {.status[2] = QUORUM(1, 0, "")}},
               {"db3:6400", {.status = {[1] = ASYNC, [3] = ASYNC}, .entry[2] = AWAY}},
               {NULL, {.status[1] = ASYNC, .entry[2] = AWAY}},
               {NULL, {.entry[2] = AWAY}},
               {NULL, {.status[1] = "'acks':2,"}},
               {"db3:6400", {.status[1] = SITES(a, b, a, "")}},
               {NULL, {.status[1] = SITES(a, b, b, "")}},
               {NULL, {.status[1] = SITES(a, b, a, CONTINUES) REGIONS(reduced, 2, 1, false)}},
               {NULL, {.status = {[2] = SILENT, SILENT}}}};
  for (size_t i = 0; i < sizeof heirs / sizeof *heirs; i++) {
    char command[80] = "";
    judge(&heirs[i].cluster);
    const struct stop_answer *a = &node("1")->restart;
    if (heirs[i].heir) snprintf(command, sizeof command, "dabbawal switchover db1:6400 %s", heirs[i].heir);
    ck_assert_msg(strcmp(a->commands.count ? a->commands.line[0] : "", command) == 0, "row %zu: %s", i, a->why);
  }
}
END_TEST

/* ---- findings and topics ------------------------------------------------------------------------- */

#define ETCD(more) CUT_OFF "'coordinator':{" more "'reachable':true,'writable':true},"

/* clang-format off */
static const struct {
  const char *level, *finding, *command; /* the verdict; a finding, and its command or "" */
  const char *words;                     /* anywhere in what is printed */
  struct cluster cluster;
} reports[] = {
  {"ok", NULL, "", "No write is in doubt.", {.status[1] = ""}},
  {"ok", NULL, "", "no more than 21 ms apart", {.status[1] = ""}},
  {"critical", "nobody-answers", "", "no answer", {.status = {[1] = SILENT, SILENT, SILENT}}},
  {"critical", "node-silent", "", "Node db1:7400, the primary, does not respond", {.status[1] = SILENT}},
  {"warning", "node-silent", "", "Node db3:7400 does not respond", {.status[3] = SILENT}},
  {"critical", "two-primaries", "", "acts as the primary: db1:7400, db3:7400", {.status[3] = "'role':'primary','writable':true,"}},
  {"critical", "no-primary", "dabbawal promote db3:6400", "switched to async mode", {.status = {[1] = SILENT, CUT_OFF, CUT_OFF "'durable_lsn':101,"}}},
  {"critical", "no-primary", "dabbawal promote db2:6400", "", {.status = {[1] = SILENT, CUT_OFF "'epoch':2,", CUT_OFF "'durable_lsn':101,"}}},
  {"critical", "no-primary", "dabbawal promote db2:6400", "", {.status = {[1] = SILENT, CUT_OFF, CUT_OFF "'delay':{},"}}},
  {"critical", "no-primary", "", "is a delayed follower", {.status = {[1] = SILENT, CUT_OFF, CUT_OFF "'delay':{},'durable_lsn':101,"}}},
  {"critical", "no-primary", "", "votes from 2 nodes, and only 1", {.status = {[1] = SILENT, CUT_OFF, SILENT}}},
  {"critical", "no-primary", "", "Automatic failover will promote", {.status = {[1] = SILENT, ETCD(""), ETCD("")}}},
  {"critical", "no-primary", "dabbawal promote db3:6400", "", {.status = {[1] = SILENT, ETCD("'paused':true,"), ETCD("'paused':true,")}}},
  {"critical", "no-primary", "dabbawal promote db3:6400", "LSNs 101 to 104", {.status = {[1] = SILENT, CUT_OFF "'written_lsn':104,", CUT_OFF}}},
  {"warning", "fenced", "dabbawal rejoin db3:6400 --primary db1:7400", "", {.status[3] = FENCED, .entry[3] = AWAY}},
  {"warning", "fenced", "", "would lose LSNs 91 to 94", {.status = {[1] = NEW_EPOCH, [3] = FENCED "'oldest_lsn':95,"}, .entry[3] = AWAY}},
  {"warning", "refused", "dabbawal rejoin db3:6400", "", {.status = {[1] = NEW_EPOCH, [3] = DIVERGED "'oldest_lsn':91,"}, .entry[3] = AWAY}},
  {"warning", "refused", "", "would lose LSNs 91 to 91", {.status = {[1] = NEW_EPOCH, [3] = DIVERGED "'oldest_lsn':92,"}, .entry[3] = AWAY}},
  {"warning", "refused", "", "would lose LSNs 91 to 100", {.status = {[1] = NEW_EPOCH, [3] = DIVERGED "'oldest_lsn':0,"}, .entry[3] = AWAY}},
  {"warning", "refused", "dabbawal rejoin db3:6400", "could not check whether", {.status[3] = DIVERGED "'epochs':[],", .entry[3] = AWAY}},
  {"warning", "refused", "dabbawal rejoin db3:6400", "lacks committed writes", {.status = {[1] = NEW_EPOCH, [3] = DIVERGED}, .entry[3] = AWAY}},
  {"warning", "refused", "dabbawal rejoin db3:6400", "checks.\n", {.status = {[1] = NEW_EPOCH "'history':{'gap':'forced','gap_lsn':90},", [3] = DIVERGED}, .entry[3] = AWAY}},
  {"warning", "refused", "", "has received slots", {.status = {[1] = NEW_EPOCH GAINED(92), [3] = DIVERGED GAINED(95)}, .entry[3] = AWAY}},
  {"warning", "refused", "dabbawal rejoin db3:6400", "", {.status = {[1] = NEW_EPOCH GAINED(90), [3] = DIVERGED GAINED(90)}, .entry[3] = AWAY}},
  {"warning", "refused", "dabbawal rejoin db3:6400", "WARNING: Node", {.status = {[1] = NEW_EPOCH, [3] = DIVERGED "'sharding':{'confirmed':false,'replaced':true},"}, .entry[3] = AWAY}},
  {"critical", "not-following", "", "Do not rejoin", {.status = {[1] = NEW_EPOCH PROBLEM("keys-suspended"), [3] = CUT_OFF PROBLEM("not-following")}, .entry[3] = AWAY}},
  {"critical", "no-primary", "", "Node db2:7400 may have been rolled back", {.status = {[1] = SILENT, CUT_OFF NEW_EPOCH, CUT_OFF}}},
  {"critical", "no-primary", "dabbawal promote db2:6400", "", {.status = {[1] = SILENT, CUT_OFF "'written_lsn':95,'durable_lsn':95,'commit_lsn':95,", CUT_OFF PRIORITY(3, 0)}}},
  {"critical", "refused", "", "it may have been rolled back", {.status = {[1] = NEW_EPOCH PROBLEM("keys-suspended"), [3] = DIVERGED}, .entry[3] = AWAY}},
  {"warning", "not-following", "dabbawal follow db3:6400 db1:7400", "The node is running but", {.status[3] = CUT_OFF "'primary':'',", .entry[3] = AWAY}},
  {"warning", "follower-relayed", "dabbawal follow db3:6400 db1:7400", "", {.status[2] = "'followers':[{'node_id':'3','state':'streaming'}],", .entry[3] = AWAY}},
  {"warning", "failover-paused", "dabbawal resume --coordinator etcd://e:1 --cluster-name dabbawal", "", {.status[1] = "'coordinator':{'paused':true},", .config[1] = SETTING("coordinator", "'value':'etcd://e:1'")}},
  {"warning", "other-cluster", "", "db3:6400 belongs to a different cluster", {.status[3] = "'cluster_id':'other',"}},
  {"critical", "same-id", "", "", {.status[3] = "'node_id':'2','pid':5,"}},
  {"ok", NULL, "", "No write is in doubt.", {.status[2] = "'written_lsn':104,"}},
  {"critical", "writes-in-doubt", "", "LSNs 101 to 103", {.status[1] = PROBLEM("writes-in-doubt") "'in_doubt':{'first_lsn':101,'last_lsn':103,'for_ms':9000},"}},
  {"ok", NULL, "", "node db3:7400 will be full first, in about 3 days", {.status = {[2] = "'disk':{'full_in_ms':9e8},", "'disk':{'full_in_ms':2.6e8},"}}},
  {"warning", "archive-behind", "", "In about 10 min, node db2:7400 will have to delete log", {.status = {[2] = PROBLEM("archive-behind") ARCHIVE("'headroom_ms':6e5,"), "'disk':{'full_in_ms':2.6e8},"}}},
  {"ok", NULL, "", "Node db2:7400 has the least space left: 9.0 GB", {.status[2] = "'disk':{'left_bytes':9e9},"}},
  {"warning", "clock-differs", "", "node db3:7400 is at least 3.0 s ahead of the clock of node db2:7400", {.status = {[2] = "'wall_ms':4000,", "'wall_ms':7021,"}}},
  {"ok", "versions-differ", "", "Nodes db1:7400, db3:7400 run 1 (reads data format 1). Node db2:7400 runs 1 (an older", {.status[2] = "'verdict':null,"}},
  {"warning", "settings-differ", "", "--acks is 1 on node db1:7400, 2 on node db2:7400, 1 on node db3:7400", {.status[2] = "'acks':2,"}},
  {"warning", "settings-differ", "", "not set on node db2:7400", {.config = {[1] = SETTING("archive", "'value':'a'"), SETTING("archive", "'value':null")}}},
  {"ok", NULL, "", "--retain is 1h on node db1:7400, 2h on node db2:7400", {.config = {[1] = SETTING("retain", "'value':'1h'"), SETTING("retain", "'value':'2h'")}}},
  {"ok", NULL, "", "All settings match", {.config = {[1] = SETTING("data", "'value':'a'"), SETTING("data", "'value':'b'")}}},
  {"ok", NULL, "", "All settings match", {.status[2] = RECORD "'acks':2,"}},
  {"critical", "no-primary", "", "voters that respond, node db2:7400 has the longest", {.status = {[1] = SILENT, RECORD CUT_OFF, NO_VOTE CUT_OFF "'durable_lsn':101,"}}},
  {"critical", "no-primary", "", "votes from 2 nodes, and only 1", {.status = {[1] = SILENT, RECORD CUT_OFF, NO_VOTE CUT_OFF}}},
  {"critical", "no-primary", "dabbawal promote db3:6400", "", {.status = {[1] = SILENT, SILENT, CUT_OFF SITES(a, a, b, "")}}},
  {"critical", "no-primary", "", "span enough regions", {.status = {[1] = SILENT, SILENT, CUT_OFF SITES(a, b, b, "")}}},
  {"critical", "no-primary", "", "a region that is in sync", {.status = {[1] = SILENT, SILENT, CUT_OFF SITES(a, a, b, CONTINUES) REGIONS(reduced, 2, 1, false)}}},
  {"warning", "reload-failed", "dabbawal config db2:6400 --reload", "", {.config[2] = "{'reload_error':'line 3'}"}},
  {"ok", "restart-pending", "dabbawal doctor db2:6400 --restart 2", "", {.config[2] = SETTING("peers", "'waits_for_restart':true")}},
};
/* clang-format on */

static char *printed(void) {
  char *text = NULL;
  size_t n = 0;
  FILE *f = open_memstream(&text, &n);
  doctor_print(f, &(struct style){0}, d);
  fclose(f);
  return text;
}

static const struct finding *finding_called(const char *name) {
  for (size_t i = 0; i < d->findings->count; i++)
    if (strcmp(d->findings->at[i].name, name) == 0) return &d->findings->at[i];
  return NULL;
}

START_TEST(what_only_all_answers_together_show_is_found) {
  for (size_t i = 0; i < sizeof reports / sizeof *reports; i++) {
    judge(&reports[i].cluster);
    char *text = printed();
    const struct finding *f = reports[i].finding ? finding_called(reports[i].finding) : NULL;
    const bool found = reports[i].finding
                           ? f && strcmp(f->commands.count ? f->commands.line[0] : "", reports[i].command) == 0
                           : d->findings->count == 0;
    ck_assert_msg(found && strcmp(verdict_level_name(d->verdict.level), reports[i].level) == 0 &&
                      strstr(text, reports[i].words) && !strstr(text, "--force\n"),
                  "row %zu: %.3500s", i, text);
    free(text);
  }
}
END_TEST

START_TEST(another_node_at_an_address_is_not_taken_for_the_one_that_is_expected) {
  ask(&(struct cluster){.status[3] = "'node_id':'8',"});
  asked[2].expected = "3";
  d = doctor_diagnose(asked, asked_count, "");
  ck_assert_uint_eq(d->answering, 2);
  ck_assert_ptr_nonnull(strstr(d->findings->at[0].what, "A different node responds at db3:6400"));
  ck_assert_int_eq(node("2")->restart.safety, MAYBE);
}
END_TEST

START_TEST(a_node_is_named_by_its_id_or_by_one_of_its_addresses) {
  struct stop_question q;
  judge(&(struct cluster){.entry[3] = AWAY, .status[3] = SILENT});
  ck_assert_ptr_eq(diagnosis_node(d, "db2:6400", "db2:6400"), node("2"));
  ck_assert_ptr_eq(diagnosis_node(d, "db3:7400", "db3:7400"), node("3"));
  ck_assert_ptr_null(diagnosis_node(d, "3", "db2:6400")); /* a number that is an id and a port */
  doctor_answer(d, false, "99", "127.0.0.1:99", &q);
  ck_assert_int_eq(q.answer.safety, MAYBE);
}
END_TEST

int main(void) {
  Suite *s = suite_create("doctor");
  TCase *t = tcase_create("judgement");
  tcase_add_checked_fixture(t, NULL, forget);
  tcase_add_test(t, a_follower_is_called_safe_only_where_that_is_known);
  tcase_add_test(t, the_voters_of_one_region_are_enough_for_a_failover);
  tcase_add_test(t, a_primary_hands_over_first_to_one_that_can_take_over);
  tcase_add_test(t, what_only_all_answers_together_show_is_found);
  tcase_add_test(t, another_node_at_an_address_is_not_taken_for_the_one_that_is_expected);
  tcase_add_test(t, a_node_is_named_by_its_id_or_by_one_of_its_addresses);
  suite_add_tcase(s, t);
  return check_main(s);
}
