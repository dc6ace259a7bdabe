/* `dabbawal member` and `dabbawal cluster`. */
#include "replication/cli/cluster/member.h"

#include <stdlib.h>
#include <string.h>

#include "dabbawal.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/request.h"
#include "replication/cli/status_query.h"
#include "replication/server/config/config.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define LIST_MS 5000u
#define DOUBTFUL_MS 600000u /* a duration without a unit draws a warning if it is at most this as seconds */

static struct {
  const char *timeout;
  bool json, force, no_wait;
} flag;

/* ---- member list --------------------------------------------------------------------------------- */

#define COLUMNS 8
#define MAX_LAG_COLUMN 6 /* shown only if a member has a limit */
#define CELL 72

void member_summary_print(FILE *f, const cJSON *membership) {
  const double version = field_number(membership, "version"), voters = field_number(membership, "voters"),
               learners = field_number(membership, "learners");
  const bool continues = field_is(membership, "on_region_loss", "continue");
  fprintf(f, "version %.0f%s: %.0f voter%s", version, version > 0 ? "" : " (from --peers)", voters,
          voters == 1 ? "" : "s");
  if (learners > 0) fprintf(f, ", %.0f learner%s", learners, learners == 1 ? "" : "s");
  fprintf(f, ", acks %.0f", field_number(membership, "acks"));
  if (field_number(membership, "ack_regions") > 0 || continues)
    fprintf(f, ", ack-regions %.0f, on-region-loss %s", field_number(membership, "ack_regions"),
            continues ? "continue" : "wait");
  if (continues) fprintf(f, ", region-timeout %s", words_time(field_number(membership, "region_timeout_ms")).text);
  fprintf(f, "%s%s\n", field_true(membership, "pending") ? "  CHANGE PENDING" : "",
          field_true(membership, "removed") ? "  THIS NODE WAS REMOVED" : "");
}

static void fill_row(char row[COLUMNS][CELL], const cJSON *member) {
  static const char *const fields[COLUMNS] = {"name",   "state",    "address",    "client_address",
                                              "region", "priority", "max_lag_ms", "node_id"};
  for (size_t c = 0; c < COLUMNS; c++) {
    const char *text = field_text(member, fields[c]);
    const double number = field_number(member, fields[c]);
    text_clean(row[c], CELL, *text ? text : "-");
    if (number >= 0 && *field_id(member, "node_id")) snprintf(row[c], CELL, "%.0f", number);
    if (c == MAX_LAG_COLUMN) snprintf(row[c], CELL, "%s", number > 0 ? words_time(number).text : "-");
  }
}

static void print_row(FILE *f, char row[COLUMNS][CELL], const int width[COLUMNS]) {
  for (size_t c = 0; c + 1 < COLUMNS; c++)
    if (width[c]) fprintf(f, "%-*s  ", width[c], row[c]);
  fprintf(f, "%s\n", row[COLUMNS - 1]);
}

static void print_table(FILE *f, const cJSON *membership) {
  char heads[COLUMNS][CELL] = {"NAME", "STATE", "ADDRESS", "CLIENTS", "REGION", "PRIORITY", "MAX LAG", "ID"},
       row[COLUMNS][CELL];
  const cJSON *members = field_list(membership, "members"), *one;
  int width[COLUMNS];
  bool has_limit = false;
  for (size_t c = 0; c < COLUMNS; c++) width[c] = (int)strlen(heads[c]);
  cJSON_ArrayForEach(one, members) {
    fill_row(row, one);
    for (size_t c = 0; c < COLUMNS; c++)
      if ((int)strlen(row[c]) > width[c]) width[c] = (int)strlen(row[c]);
    has_limit |= field_number(one, "max_lag_ms") > 0;
  }
  if (!has_limit) width[MAX_LAG_COLUMN] = 0;
  print_row(f, heads, width);
  cJSON_ArrayForEach(one, members) {
    fill_row(row, one);
    print_row(f, row, width);
  }
}

static int run_list(struct member_session *s, const struct cli_call *c) {
  struct buf json = {0};
  const int rc = cli_request(s->node, LIST_MS, "DW.MEMBER LIST", &json);
  cJSON *membership = rc ? NULL : status_query_parse_json((const char *)json.data);
  int code = EXIT_OK;
  if (rc && dw_error_reason() == REASON_UNKNOWN_COMMAND) {
    code = cli_fail(c->name, EXIT_RUNTIME, "%s runs an older release that does not have this command", s->node);
  } else if (rc) {
    code = cli_fail(c->name, EXIT_RUNTIME, "%s", dw_last_error());
  } else if (!field_list(membership, "members")) {
    code = cli_fail(c->name, EXIT_RUNTIME, "%s: the reply is not a list of members; check the address", s->node);
  } else if (flag.json) {
    text_printable((char *)json.data);
    puts((const char *)json.data);
  } else {
    member_summary_print(stdout, membership);
    print_table(stdout, membership);
  }
  if (code == EXIT_OK && (fflush(stdout) != 0 || ferror(stdout)))
    code = cli_fail(c->name, EXIT_RUNTIME, "cannot write the list to standard output");
  cJSON_Delete(membership);
  buf_free(&json);
  return code;
}

/* ---- member add, remove and set ------------------------------------------------------------------ */

/* Normalizes the address of a member. Prints an error and returns false if other nodes could not connect to it. */
static bool take_address(const char *command, const char *text, char out[DW_ADDRESS_BYTES]) {
  char *address = parse_address(text);
  if (!address) return cli_wrong(command, "%s", dw_last_error());
  const bool usable = field_is_address(address), fits = strlen(address) < DW_ADDRESS_BYTES;
  snprintf(out, DW_ADDRESS_BYTES, "%s", address);
  free(address);
  if (!usable)
    return cli_wrong(command,
                     "other nodes cannot connect to '%.100s'; give the node's --listen port with a host name or IP "
                     "address, not a wildcard",
                     text);
  return fits || cli_wrong(command, "a member's address can have at most %d bytes", DW_ADDRESS_BYTES - 1);
}

/* Returns the value if `word` is NAME=VALUE, and otherwise NULL. */
static const char *value_of(const char *word, const char *name) {
  const size_t n = strlen(name);
  return strncmp(word, name, n) == 0 && word[n] == '=' ? word + n + 1 : NULL;
}

static bool check_number(const char *command, const char *name, const char *value) {
  uint64_t number;
  return parse_number(value, 0, UINT32_MAX, &number) ||
         cli_wrong(command, "%s: '%.50s' is not a valid number", name, value);
}

static bool check_duration(const char *command, const char *name, const char *value) {
  uint64_t ms;
  if (!parse_duration_ms(value, &ms))
    return cli_wrong(command, "%s: '%.50s' is not a duration such as 2s", name, value);
  cli_doubt(command, name, value, DOUBTFUL_MS);
  return true;
}

static int begin_and_send(struct member_session *s, const char *const *words) {
  const int code = member_begin(s);
  return code ? code : member_send(s, words);
}

static int run_add(struct member_session *s, const struct cli_call *c) {
  char address[DW_ADDRESS_BYTES];
  if (!take_address(s->command, c->word[1], address)) return EXIT_CONFIG;
  const int code = member_begin(s);
  return code ? code : member_add(s, address, !flag.no_wait);
}

static int run_remove(struct member_session *s, const struct cli_call *c) {
  return begin_and_send(s, (const char *[]){"DW.MEMBER", "REMOVE", c->word[1], NULL});
}

static int move_member(struct member_session *s, const char *member, const char *text) {
  char address[DW_ADDRESS_BYTES];
  if (!take_address(s->command, text, address)) return EXIT_CONFIG;
  int code = member_begin(s);
  if (code == EXIT_OK) code = member_check_address(s, address);
  return code ? code : member_send(s, (const char *[]){"DW.MEMBER", "SET", member, "address", address, NULL});
}

static int run_set(struct member_session *s, const struct cli_call *c) {
  const char *priority = value_of(c->word[2], "priority"), *region = value_of(c->word[2], "region"),
             *address = value_of(c->word[2], "address"), *max_lag = value_of(c->word[2], "max-lag");
  const char *confirmed = value_of(c->word[2], "confirmed-region");
  if (confirmed)
    return begin_and_send(s, (const char *[]){"DW.MEMBER", "SET", c->word[1], "confirmed-region", confirmed, NULL});
  if (address) return move_member(s, c->word[1], address);
  if (!priority && !region && !max_lag)
    return cli_fail(s->command, EXIT_CONFIG,
                    "'%.50s' is not priority=N, region=NAME, confirmed-region=NAME, address=HOST:PORT or max-lag=TIME",
                    c->word[2]);
  if (priority && !check_number(s->command, "priority", priority)) return EXIT_CONFIG;
  if (max_lag && !check_duration(s->command, "max-lag", max_lag)) return EXIT_CONFIG;
  const char *name = priority ? "priority" : region ? "region" : "max-lag";
  return begin_and_send(s, (const char *[]){"DW.MEMBER", "SET", c->word[1], name, value_of(c->word[2], name), NULL});
}

/* ---- cluster set --------------------------------------------------------------------------------- */

#define CLUSTER_SETTINGS 4u

enum setting { ACK_REGIONS, ACKS, REGION_TIMEOUT, ON_REGION_LOSS };

static const char *const names[CLUSTER_SETTINGS] = {"ack-regions", "acks", "region-timeout", "on-region-loss"};

static bool check_value(const char *command, enum setting which, const char *value) {
  if (which == REGION_TIMEOUT) return check_duration(command, names[which], value);
  if (which != ON_REGION_LOSS) return check_number(command, names[which], value);
  return strcmp(value, "wait") == 0 || strcmp(value, "continue") == 0 ||
         cli_wrong(command, "on-region-loss: '%.50s' is not wait or continue", value);
}

/* Stores `word` at the index of its setting. */
static bool take_setting(const char *command, const char *word, const char *given[CLUSTER_SETTINGS]) {
  for (enum setting which = 0; which < CLUSTER_SETTINGS; which++) {
    const char *value = value_of(word, names[which]);
    if (!value) continue;
    if (given[which]) return cli_wrong(command, "%s is given twice", names[which]);
    given[which] = word;
    return check_value(command, which, value);
  }
  return cli_wrong(command,
                   "'%.50s' is not acks=N, ack-regions=N, on-region-loss=wait|continue or region-timeout=TIME; for "
                   "other settings, see dabbawal config --help",
                   word);
}

static bool lowers(const cJSON *membership, enum setting which, const char *word) {
  uint64_t value;
  return which <= ACKS && parse_number(value_of(word, names[which]), 0, UINT32_MAX, &value) &&
         (double)value < field_number(membership, which == ACKS ? "acks" : "ack_regions");
}

/* Requirements are lowered first and raised last. No intermediate state then asks for more than the first or the last
 * one, and ack-regions starts with the right on-region-loss. Returns the number of settings. */
static size_t apply_order(const cJSON *membership, const char *const given[CLUSTER_SETTINGS],
                          enum setting order[CLUSTER_SETTINGS]) {
  static const enum setting rest[CLUSTER_SETTINGS] = {REGION_TIMEOUT, ON_REGION_LOSS, ACKS, ACK_REGIONS};
  size_t count = 0;
  for (enum setting which = ACK_REGIONS; which <= ACKS; which++)
    if (given[which] && lowers(membership, which, given[which])) order[count++] = which;
  for (size_t i = 0; i < CLUSTER_SETTINGS; i++)
    if (given[rest[i]] && !lowers(membership, rest[i], given[rest[i]])) order[count++] = rest[i];
  return count;
}

/* Each setting is a membership change of its own, so the order matters. */
static int run_cluster_set(struct member_session *s, const struct cli_call *c) {
  const char *given[CLUSTER_SETTINGS] = {0};
  enum setting order[CLUSTER_SETTINGS];
  for (size_t i = 1; i < c->count; i++)
    if (!take_setting(s->command, c->word[i], given)) return EXIT_CONFIG;
  int code = member_begin(s);
  if (code) return code;
  const size_t count = apply_order(field_object(s->status, "membership"), given, order);
  for (size_t i = 0; i < count; i++) {
    const char *name = names[order[i]], *word = given[order[i]];
    if (code) {
      cli_wrong(s->command, "%.80s was not tried", word);
      continue;
    }
    s->label = count > 1 ? word : NULL;
    code = member_send(s, (const char *[]){"DW.CLUSTER", "SET", name, value_of(word, name), NULL});
    fflush(stdout);
    if (code && count > 1)
      cli_wrong(s->command, "that error concerns %.80s%s", word, i ? "; the settings shown as OK stay in effect" : "");
  }
  return code;
}

/* ---- arguments ----------------------------------------------------------------------------------- */

struct verb {
  int (*run)(struct member_session *, const struct cli_call *);
};

static int run(struct cli_call *c) {
  const struct verb *verb = c->command->data;
  struct dial_access access;
  uint64_t ms = 0;
  if (flag.timeout && (!parse_duration_ms(flag.timeout, &ms) || ms == 0 || ms > 86400000))
    return cli_fail(c->name, EXIT_CONFIG, "--timeout: '%.50s' is not a duration from 1 ms to 24 h", flag.timeout);
  cli_doubt(c->name, "--timeout", flag.timeout, MEMBER_TIMEOUT_MS);
  struct member_session s = {
      .command = c->name, .node = cli_address(c, c->word[0]), .force = flag.force, .timeout_ms = (unsigned)ms};
  if (!s.node) return EXIT_CONFIG;
  if (!dial_is_local(s.node)) (void)cli_access_get(&access); /* a password prompt does not count towards --timeout */
  s.began_ms = monotonic_ms();
  const int code = verb->run(&s, c);
  cJSON_Delete(s.status);
  return code;
}

/* clang-format off */
#define VERB(function) .data = &(const struct verb){function}
#define MEMBER_NAME " MEMBER is a name, an address or a node id."
#define MEMBER_GUIDE " See docs/operations/members.md."
#define MEMBER_FORCE \
  SWITCH("--force", flag.force, "commit the change even if too few voters can store it, or another change is pending; " \
         "nodes that miss it can elect a second primary")
#define MEMBER_FLAGS \
  FLAGS(MEMBER_FORCE, OPTION("--timeout", "TIME", flag.timeout, "time limit for the whole command [30s]"))

static const struct cli_family family = {.summary = "manage the nodes of a running cluster"};
cli_table cli_member = {
  {"member", "list", "NODE", 1, 1, run, CLI_ACTS | CLI_DIALS, "list the members of the cluster",
   "Lists the members as NODE knows them, and shows whether a change is pending. NODE is a node's --resp port or data "
   "directory.",
   FLAGS(SWITCH("--json", flag.json, "print the membership as JSON")), VERB(run_list), .family = &family},
  {"member", "add", "NODE ADDRESS", 2, 2, run, CLI_ACTS | CLI_DIALS, "add a node to the running cluster",
   "Adds the node whose --listen address is ADDRESS. Start that node as a follower of the primary. It joins as a "
   "learner, which has no vote, and the primary gives it a vote once it has caught up. The command waits for that, but "
   "interrupting it does not stop the node from joining." MEMBER_NODE MEMBER_GUIDE,
   FLAGS(SWITCH("--no-wait", flag.no_wait, "return as soon as the node is a learner"),
         MEMBER_FORCE,
         OPTION("--timeout", "TIME", flag.timeout,
                "time limit for the whole command; by default 10m, or 30s if the new node is not replicating")),
   VERB(run_add)},
  {"member", "remove", "NODE MEMBER", 2, 2, run, CLI_ACTS | CLI_DIALS, "remove a node from the running cluster",
   "Removes a member, which may be running or down. The other nodes refuse it from then on. If the member is the "
   "primary, the command first switches over to another voter." MEMBER_NAME MEMBER_NODE MEMBER_GUIDE, MEMBER_FLAGS,
   VERB(run_remove)},
  {"member", "set", "NODE MEMBER priority=N\nNODE MEMBER region=NAME\nNODE MEMBER confirmed-region=NAME\nNODE MEMBER "
   "address=HOST:PORT\nNODE MEMBER max-lag=TIME", 3, 3, run, CLI_ACTS | CLI_DIALS,
   "change a member's priority, region, address or lag limit",
   "Changes a member's failover priority, its region, or the address at which other nodes connect to it. The value is "
   "replicated, and overrides the node's own option. max-lag is the lag at which health checks and alerts report the "
   "member as behind; 0 removes the limit. confirmed-region also makes the region count for residency rules."
   MEMBER_NAME MEMBER_NODE MEMBER_GUIDE, MEMBER_FLAGS, VERB(run_set)},
  {0}};

cli_table cli_cluster = {
  {"cluster", "set", "NODE NAME=VALUE...", 2, 1 + CLUSTER_SETTINGS, run, CLI_ACTS | CLI_DIALS,
   "change which followers a write waits for",
   "Changes replicated settings of the cluster. acks=N is the number of followers that must acknowledge a write, and "
   "overrides --acks on all nodes. ack-regions=N makes a sync write wait for voters in N other regions. If a region is "
   "lost, sync writes fail with on-region-loss=wait (the default), and resume without it with on-region-loss=continue, "
   "which needs --coordinator. A region is lost after region-timeout=TIME (2s by default). Several settings are "
   "applied one by one: lower numbers first, and higher numbers last." MEMBER_NODE
   " See docs/operations/members.md and docs/operations/two-sites.md.", MEMBER_FLAGS, VERB(run_cluster_set)},
  {0}};
