/* `dabbawal policy` shows and changes the policies, through DW.POLICY. */
#include "replication/cli/request.h"
#include "replication/cli/shards/all_shards.h"
#include "replication/server/config/config.h"
#include "replication/server/status/policy_status.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/json.h"
#include "wal/base/status.h"

#define LIST_MS 5000u

static void print_text(const cJSON *policy, const char *field, const char *before, const char *after) {
  const char *text = json_get_text(policy, field, NULL);
  if (text) printf("%s%s%s", before, text, after);
}

static void print_number(const cJSON *policy, const char *field, const char *before, const char *after) {
  if (field_number(policy, field) > 0) printf("%s%.0f%s", before, field_number(policy, field), after);
}

static void print_policy(const cJSON *p) {
  print_text(p, "kind", "", " ");
  print_text(p, "name", "'", "':");
  print_text(p, "mode", " mode=", "");
  print_number(p, "acks", " acks=", "");
  print_number(p, "ack_regions", " ack-regions=", "");
  print_text(p, "read", " read=", "");
  print_number(p, "max_staleness_ms", ":", "ms");
  print_number(p, "overload_staleness_ms", " overload-staleness=", "ms");
  print_text(p, "priority", " priority=", "");
  print_number(p, "write_rate", " write-rate=", "");
  puts(field_true(p, "unprotected") ? "; UNPROTECTED: the cluster's mode, acks or members no longer support it" : "");
}

static struct { bool json, for_user; } flag;

static int print_list(const struct cli_call *c, const cJSON *all) {
  const cJSON *one;
  if (!all || !cJSON_IsArray(all)) return cli_fail(c->name, EXIT_RUNTIME, "the reply is not a list of policies");
  if (flag.json) return cli_print_json(c, all);
  if (!all->child) puts("no policies");
  cJSON_ArrayForEach(one, all) print_policy(one);
  return EXIT_OK;
}

static int list(struct cli_call *c) {
  return cli_show(c, LIST_MS, "DW.POLICY LIST", print_list);
}

/* The row's data is the subcommand of DW.POLICY. */
static int change_cluster(struct cli_call *c) {
  const char *words[4 + POLICY_SETTINGS + 1] = {"DW.POLICY", c->command->data, flag.for_user ? "USER" : "PREFIX"};
  dw_policy policy = {0};
  for (size_t i = 1; i < c->count; i++) {
    if (i > 1 && policy_parse_setting(&policy, c->word[i]))
      return cli_fail(c->name, EXIT_CONFIG, "%s", dw_last_error());
    words[2 + i] = c->word[i];
  }
  return cli_change(c, words);
}

static int change(struct cli_call *c) {
  return all_shards_if_asked(c, change_cluster);
}

/* clang-format off */
static const struct cli_family family = {.summary = "set durability and priority by key prefix or user"};
cli_table cli_policy = {
  {"policy", "list", "NODE", 1, 1, list, CLI_ACTS | CLI_DIALS, "list the policies for prefixes and users",
   "Lists the policies that NODE has, and marks those that the cluster no longer supports.",
   FLAGS(SWITCH("--json", flag.json, "print the policies as JSON")), .family = &family},
  {"policy", "set", "NODE PREFIX SETTING=VALUE...", 3, 2 + POLICY_SETTINGS, change, CLI_ACTS | CLI_DIALS,
   "set the mode, read level and priority of a prefix or user",
   "Creates or replaces the policy for the keys that begin with PREFIX. NODE is any node; the command finds the "
   "primary. The first policy upgrades the cluster to data format 3.\nmode=async|semi-sync|sync, acks=N and "
   "ack-regions=N are the minimum for writes. read=eventual|bounded:TIME|session|strong is the default for reads, and "
   "overload-staleness=TIME allows reads that stale under overload. priority=critical|normal|bulk decides which writes "
   "are delayed first under overload. write-rate=N limits a user to N writes per second.",
   FLAGS(SWITCH("--for-user", flag.for_user,
                "PREFIX is the name of a user, and the policy is for that user's commands"),
         ALL_SHARDS), .data = "SET"},
  {"policy", "remove", "NODE PREFIX", 2, 2, change, CLI_ACTS | CLI_DIALS, "remove a policy",
   "Removes the policy for exactly this prefix.",
   FLAGS(SWITCH("--for-user", flag.for_user, "PREFIX is the name of a user"), ALL_SHARDS), .data = "REMOVE"},
  {0}};
