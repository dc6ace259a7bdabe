/* `dabbawal merge` manages the cluster's name, merge rules and resolvers, and shows the shares of a stock. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "dabbawal_links.h"
#include "replication/cli/connect_options.h"
#include "replication/cli/feed/feed_nodes.h"
#include "replication/cli/links/records.h"
#include "replication/server/config/config.h"
#include "replication/server/status/status_fields.h"

#define SCRIPT_MAX_BYTES 65536u
#define REPLY_MS 5000u

typedef unsigned long long ull;

static struct {
  const char *db;
  const char *also[DW_MAX_LINKS];
  size_t also_count;
  bool force, dry_run;
} flag;

/* ---- changes --------------------------------------------------------------------------------------- */

static int forward_with_force(struct cli_call *c) {
  if (flag.force) c->word[c->count++] = "FORCE";
  return cli_forward(c);
}

/* Cluster 0 is NODE's, and the others are those of --also. */
static int send_rule(const struct cli_call *c, size_t cluster, bool dry_run) {
  const char *text = cluster ? flag.also[cluster - 1] : c->word[0], *login = cluster ? strchr(text, '=') : NULL;
  const char *words[7] = {"DW.MERGE", "SET", c->word[1], c->word[2], flag.force ? "FORCE" : NULL};
  struct feed_nodes nodes;
  char *node = strndup(text, login ? (size_t)(login - text) : strlen(text));
  if (!node) return dw_fail_nomem(strlen(text));
  words[flag.force ? 5 : 4] = dry_run ? "DRYRUN" : NULL;
  int rc = cli_access_use(login ? login + 1 : NULL);
  if (rc == DW_OK && (rc = feed_nodes_init(&nodes, node)) == DW_OK) {
    rc = feed_nodes_write(&nodes, 0, words);
    feed_nodes_free(&nodes);
  }
  if (rc == DW_OK && !dry_run) printf("%s: OK\n", node);
  free(node);
  return rc;
}

/* All clusters check the rule first, so that one refusal leaves them in agreement. */
static int set_rule(struct cli_call *c) {
  if (!flag.also_count && !flag.dry_run) return forward_with_force(c);
  if (flag.also_count > DW_MAX_LINKS)
    return cli_fail(c->name, EXIT_CONFIG, "--also can be given at most %u times", DW_MAX_LINKS);
  for (size_t i = 0; i <= flag.also_count; i++)
    if (send_rule(c, i, true))
      return cli_fail(c->name, EXIT_RUNTIME,
                      "no cluster was changed: %s. To move a home, or for a cluster with an older release, omit --also "
                      "and --dry-run.",
                      dw_last_error());
  for (size_t i = 0; i <= flag.also_count && !flag.dry_run; i++)
    if (send_rule(c, i, false))
      return cli_fail(c->name, EXIT_RUNTIME,
                      "%s. The clusters may now have different rules; fix this error and run the command again",
                      dw_last_error());
  if (flag.dry_run) puts("the rule can be set");
  return EXIT_OK;
}

static int set_resolver(struct cli_call *c) {
  static char script[SCRIPT_MAX_BYTES + 2];
  FILE *f = strcmp(c->word[2], "-") == 0 ? stdin : fopen(c->word[2], "re");
  const size_t n = f ? fread(script, 1, sizeof script - 1, f) : 0;
  const int error = !f || ferror(f) ? errno : 0;
  if (f && f != stdin) fclose(f);
  if (error) return cli_fail(c->name, EXIT_CONFIG, "cannot read %s: %s", c->word[2], strerror(error));
  if (!n || n > SCRIPT_MAX_BYTES || strlen(script) != n)
    return cli_fail(c->name, EXIT_CONFIG, "%s must hold a Lua script of 1 byte to 64 KiB", c->word[2]);
  return cli_change(c, WORDS("DW.RESOLVER", "SET", c->word[1], script));
}

/* ---- reports --------------------------------------------------------------------------------------- */

static void print_rule(const struct record *r) {
  record_print_quoted(r, "", "prefix");
  record_print_text(r, " ", "rule");
  printf(" (version %llu)\n", (ull)record_number(r, "version"));
}

static void print_status(const struct record *r) {
  record_print_text(r, "cluster: ", "name");
  if (record_bytes(r, "incarnation").size) record_print_text(r, "\nincarnation: ", "incarnation");
  if (record_number(r, "replaced"))
    fputs(" (the other clusters have not accepted it yet, or have replaced it)", stdout);
  printf("\nother clusters: %llu\nrules: %llu\nlinked prefixes: %llu", (ull)record_number(r, "clusters"),
         (ull)record_number(r, "rules"), (ull)record_number(r, "linked_prefixes"));
  if (record_number(r, "pending_prefixes"))
    printf(" (%llu are still being prepared)", (ull)record_number(r, "pending_prefixes"));
  if (record_number(r, "unlinked_prefixes"))
    printf("\nunlinked prefixes: %llu", (ull)record_number(r, "unlinked_prefixes"));
  if (record_bytes(r, "sharing_clusters").size) record_print_text(r, "\nshares keys with: ", "sharing_clusters");
  if (record_bytes(r, "pulling_clusters").size) record_print_text(r, "\nis only pulled by: ", "pulling_clusters");
  if (record_number(r, "confirms_starts")) fputs("\nconfirm-starts: on", stdout);
  if (record_bytes(r, "awaited").size) record_print_text(r, "\nwaits for: ", "awaited");
  if (record_number(r, "older_clusters"))
    printf("\nclusters without the feature extended-merge: %llu", (ull)record_number(r, "older_clusters"));
  printf("\nconflicts: %llu in the log (%s), %llu in total\n", (ull)record_number(r, "conflicts"),
         words_bytes((double)record_number(r, "conflict_bytes")).text, (ull)record_number(r, "conflicts_total"));
}

static void print_resolver(const struct record *r) {
  record_print_quoted(r, "", "prefix");
  record_print_quoted(r, " ", "script");
  putchar('\n');
}

static void print_share(const struct record *r) {
  record_print_text(r, "", "cluster");
  record_print_text(r, ": ", "share");
  if (record_number(r, "requested")) record_print_text(r, ", has asked for another ", "requested");
  putchar('\n');
}

static int shares(struct cli_call *c) {
  const struct record_layout layout = {print_share, "no shares", .columns = WORDS("cluster", "share", "requested")};
  struct record_output out;
  int code = records_open(&out, c, &layout);
  if (code == EXIT_OK && feed_client_call(out.client, WORDS("SELECT", flag.db), REPLY_MS, NULL))
    code = cli_fail(c->name, EXIT_RUNTIME, "%s", dw_last_error());
  if (code == EXIT_OK) code = records_print(&out, WORDS("DW.SHARES", c->word[1]));
  return records_close(&out, code);
}

/* clang-format off */
static const struct cli_family family = {
  .summary = "choose how linked clusters merge concurrent writes",
  .feature = MULTI_PRIMARY};
cli_table cli_merge = {
  {"merge", "name", "NODE NAME", 2, 2, cli_forward, CLI_ACTS | CLI_DIALS, "name the cluster, before it is linked",
   "Sets the name by which rules and other clusters refer to NODE's cluster." TO_PRIMARY, NO_FLAGS,
   .data = WORDS("DW.MERGE", "NAME"), .family = &family},
  {"merge", "set", "NODE PREFIX RULE", 3, 3, set_rule, CLI_ACTS | CLI_DIALS,
   "set how concurrent writes are merged",
   "Sets the rule for the linked keys that begin with PREFIX. RULE is lww, prefer:CLUSTER, home:CLUSTER, counter, set, "
   "hash, zset, bounded or script:CLUSTER. Set the same rules in all clusters. To move a home, set the new rule only in the "
   "current home." TO_PRIMARY,
   FLAGS(SWITCH("--force", flag.force, "move a home whose cluster is lost, start a new home without waiting for the others, or name a home that is not linked yet. "
                "Writes that only the old home has may then conflict"),
         REPEATED("--also", "NODE[=DIR]", flag.also, flag.also_count, "set the rule in this cluster too, if all accept "
                  "it. DIR has its login: the files user and password, and those of --tls-dir. Can be repeated"),
         SWITCH("--dry-run", flag.dry_run, "only check whether the rule can be set")),
   .data = WORDS("DW.MERGE", "SET")},
  {"merge", "remove", "NODE PREFIX", 2, 2, cli_forward, CLI_ACTS | CLI_DIALS, "remove a merge rule",
   "Removes the rule for exactly this prefix. The rule of a shorter prefix, or lww, then applies." TO_PRIMARY, NO_FLAGS,
   .data = WORDS("DW.MERGE", "REMOVE")},
  {"merge", "forget", "NODE CLUSTER", 2, 2, forward_with_force, CLI_ACTS | CLI_DIALS,
   "take another cluster out for good",
   "Makes all linked clusters refuse CLUSTER and stop waiting for it. NODE's cluster inherits its shares of bounded "
   "stock. Stop CLUSTER first, and run this command in only one cluster. It cannot be undone." TO_PRIMARY,
   FLAGS(SWITCH("--force", flag.force, "accept that stock is sold again if only CLUSTER knew of its sale")),
   .data = WORDS("DW.MERGE", "FORGET")},
  {"merge", "stop-waiting", "NODE NAME", 2, 2, cli_forward, CLI_ACTS | CLI_DIALS,
   "recover without the writes of a one-way link",
   "Ends a recovery's wait for a cluster that is linked in only one direction, or for a link that has not caught up. merge status lists what "
   "the cluster waits for. Payments and sales that only they know of can then be made again. This cluster's own name declares that no link is missing "
   "from restored data, or else, with confirm-starts, that this cluster was not replaced." TO_PRIMARY, NO_FLAGS,
   .data = WORDS("DW.MERGE", "STOPWAITING")},
  {"merge", "confirm-starts", "NODE on|off", 2, 2, cli_forward, CLI_ACTS | CLI_DIALS,
   "keep a replaced cluster from spending again",
   "With on, home writes and sales wait after each start or failover of NODE's cluster, until the clusters that pull from it have "
   "connected. Until the next start, merge stop-waiting ends the wait for one of them, or with the cluster's own name for all. Upgrade all nodes first." TO_PRIMARY, NO_FLAGS,
   .data = WORDS("DW.MERGE", "CONFIRMSTARTS")},
  {"merge", "replace", "NODE CLUSTER INCARNATION", 3, 3, cli_forward, CLI_ACTS | CLI_DIALS,
   "declare which cluster has a name",
   "Makes all linked clusters accept this incarnation of CLUSTER, and refuse every other one, which must never run again. Run it "
   "in each cluster whose link has stopped. merge status shows a cluster's incarnation, and link replace does this for you." TO_PRIMARY, NO_FLAGS,
   .data = WORDS("DW.MERGE", "REPLACE")},
  {"merge", "unlink", "NODE PREFIX", 2, 2, forward_with_force, CLI_ACTS | CLI_DIALS, "stop sharing a prefix",
   "Makes the keys that begin with PREFIX plain keys again, which accept every command. Remove this cluster's links for "
   "them first. The cluster then refuses such links until merge relink. Use '' for all keys." TO_PRIMARY,
   FLAGS(SWITCH("--force", flag.force, "accept that this cluster and the others can each sell all bounded stock")),
   .data = WORDS("DW.MERGE", "UNLINK")},
  {"merge", "relink", "NODE PREFIX", 2, 2, forward_with_force, CLI_ACTS | CLI_DIALS,
   "allow links for an unlinked prefix again",
   "Undoes merge unlink. Once a link includes the keys again, they count as new writes." TO_PRIMARY,
   FLAGS(SWITCH("--force", flag.force, "accept that increments count twice if another cluster still has them")),
   .data = WORDS("DW.MERGE", "RELINK")},
  {"merge", "list", "NODE", 1, 1, records_report, CLI_ACTS | CLI_DIALS, "list the merge rules",
   "Lists each rule with its prefix and version.", FLAGS(AS_JSON),
   REPORT(print_rule, "no rules; all linked keys use lww", .request = WORDS("DW.MERGE", "LIST"))},
  {"merge", "status", "NODE", 1, 1, records_report, CLI_ACTS | CLI_DIALS,
   "show the cluster's name and its conflict totals",
   "Shows the cluster's name and incarnation, the numbers of rules, linked prefixes and other clusters, and the size of the conflict "
   "log.", FLAGS(AS_JSON), REPORT(print_status, .request = WORDS("DW.MERGE", "STATUS"))},
  {"merge", "shares", "NODE KEY", 2, 2, shares, CLI_ACTS | CLI_DIALS, "show each cluster's share of a stock",
   "Shows how much of a key with the rule bounded each cluster may sell. NODE's cluster comes first.",
   FLAGS(OPTION_OR("--db", "N", flag.db, "0", "the key's database [0]"),
         AS_JSON)},
  {"merge", "resolvers", "NODE", 1, 1, records_report, CLI_ACTS | CLI_DIALS, "list the Lua resolvers",
   "Lists the scripts that NODE's cluster has for the rule script:CLUSTER.", FLAGS(AS_JSON),
   REPORT(print_resolver, "no resolvers", WORDS("prefix", "script"), WORDS("DW.RESOLVER", "LIST"))},
  {"merge", "set-resolver", "NODE PREFIX FILE|-", 3, 3, set_resolver, CLI_ACTS | CLI_DIALS, "store a Lua resolver",
   "Stores the script that resolves conflicts within PREFIX. Use the cluster that the rule script:CLUSTER names. See "
   "docs/guides/stock-and-resolvers.md." TO_PRIMARY, NO_FLAGS},
  {"merge", "remove-resolver", "NODE PREFIX", 2, 2, cli_forward, CLI_ACTS | CLI_DIALS, "remove a Lua resolver",
   "Removes the script for exactly this prefix." TO_PRIMARY, NO_FLAGS, .data = WORDS("DW.RESOLVER", "REMOVE")},
  {0}};
