/* `dabbawal residency` shows and changes the residency rules, through DW.RESIDENCY. */
#include "replication/cli/compliance/compliance.h"
#include "replication/cli/feed/feed_nodes.h"
#include "replication/cli/request.h"
#include "replication/cli/shards/deployment.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/client/call.h"
#include "replication/util/error_reply.h"
#include "wal/base/status.h"

#define ANSWER_MS 10000u
#define CHANGE_MS 60000u /* a new rule waits for the followers */

static struct { bool json, cluster, archive; } flag;

static int print_list(const struct cli_call *c, const cJSON *all) {
  if (!field_list(all, "rules")) return cli_fail(c->name, EXIT_RUNTIME, "the reply is not a list of rules");
  if (flag.json) return cli_print_json(c, all);
  compliance_print_residency(stdout, all);
  puts("\nNot checked\n  The followers, certificates, archives and refusals that only other nodes know. 'dabbawal "
       "doctor "
       "--compliance' asks all nodes.");
  if (*field_text(all, "shard"))
    puts("  The other shards, which may hold copies of the keys. Run this command there too.");
  return EXIT_OK;
}

static int list(struct cli_call *c) {
  return cli_show(c, ANSWER_MS, "DW.RESIDENCY LIST", print_list);
}

/* The primary does not know the followers of its followers, or their archives, so each node is asked first. */
static int check_all_nodes(const char *command, const struct feed_nodes *nodes, const char *prefix,
                           const char *regions) {
  const char *const words[] = {"DW.RESIDENCY", "CHECK", "PREFIX", prefix, regions, NULL};
  int code = EXIT_OK;
  for (size_t i = 0; i < nodes->count; i++) {
    struct feed_client *node = NULL;
    int rc = feed_client_open(nodes->at[i], NULL, &node);
    if (rc == DW_OK) rc = feed_client_call(node, words, ANSWER_MS, NULL);
    if (rc == DW_RESIDENCY)
      code = cli_fail(command, EXIT_RUNTIME, "%s", dw_last_error());
    else if (rc && i != nodes->primary_index)
      cli_wrong(command, "warning: the followers and the archive of %s were not checked: %s", nodes->at[i],
                dw_last_error());
    feed_client_close(node);
  }
  return code;
}

/* Returns the prefix or URL, or NULL after an error. With --cluster, it is left out and is the empty prefix. */
static const char *subject_of(const struct cli_call *c) {
  if (c->count == c->command->most - flag.cluster && !(flag.cluster && flag.archive))
    return flag.cluster ? "" : c->word[1];
  cli_wrong(c->name, "give either a prefix or --cluster: see dabbawal residency --help");
  return NULL;
}

/* ---- changes, which apply to all shards -------------------------------------------------------------- */

struct change {
  const struct cli_call *call;
  const char *const *words;
  const char *prefix, *regions; /* of a new rule; otherwise NULL */
};

static int check_cluster(const struct change *change, const char *node) {
  struct feed_nodes nodes;
  if (!change->regions) return EXIT_OK;
  if (feed_nodes_init(&nodes, node)) return cli_fail(change->call->name, EXIT_CONFIG, "%s", dw_last_error());
  int code = cli_result(change->call, feed_nodes_discover(&nodes, 0));
  if (code == EXIT_OK) code = check_all_nodes(change->call->name, &nodes, change->prefix, change->regions);
  feed_nodes_free(&nodes);
  return code;
}

/* If `may_lack` is not 0, a removal may find nothing, which lowers it. */
static int change_shard(const struct change *change, const char *primary, size_t *may_lack) {
  size_t lengths[5], count = 0;
  struct buf reply = {0};
  char kind;
  for (; change->words[count]; count++) lengths[count] = strlen(change->words[count]);
  const int rc = resp_call_argv(primary, CHANGE_MS, count, (const void *const *)change->words, lengths, &kind, &reply);
  const bool lacks = rc && *may_lack && error_reply_parse(reply.data, reply.len).rc == DW_NOT_FOUND;
  *may_lack -= lacks;
  buf_free(&reply);
  return cli_result(change->call, lacks ? DW_OK : rc);
}

/* A shard that is added meanwhile may get keys from one that lacks the rule. */
static int check_same_shards(const struct cli_call *c, const struct deployment *before) {
  struct deployment *now;
  int rc = deployment_look(c->word[0], &now);
  if (rc == DW_OK && (!now || now->count + now->removed != before->count + before->removed))
    rc = dw_fail(DW_CONFLICT, "the shards have changed meanwhile; run the command again");
  deployment_free(now);
  return cli_result(c, rc);
}

static int change_shards(const struct change *change, const struct deployment *d) {
  const char *command = change->call->name;
  if (deployment_check_confirmed(d)) return cli_fail(command, EXIT_RUNTIME, "nothing was changed: %s", dw_last_error());
  for (const struct deployed_shard *s = d->shards; s < d->shards + d->count; s++)
    if (check_cluster(change, s->primary))
      return cli_fail(command, EXIT_RUNTIME, "nothing was changed, because of shard %s", s->entry.name);
  size_t may_lack = d->count - 1;
  for (const struct deployed_shard *s = d->shards; s < d->shards + d->count; s++)
    if (change_shard(change, s->primary, &may_lack))
      return cli_fail(command, EXIT_RUNTIME, "the change has stopped at shard %s, so the shards may differ",
                      s->entry.name);
  for (size_t i = d->count; change->regions && i < d->count + d->removed; i++)
    cli_wrong(command, "warning: the removed shard %s was not checked. Its disks and archives may still hold keys",
              d->shards[i].entry.name);
  return check_same_shards(change->call, d);
}

static int change_all(const struct change *change) {
  const struct cli_call *c = change->call;
  struct feed_nodes nodes;
  struct deployment *d;
  if (feed_nodes_init(&nodes, c->word[0])) return cli_fail(c->name, EXIT_CONFIG, "%s", dw_last_error());
  int code = cli_result(c, deployment_look(c->word[0], &d));
  if (code == EXIT_OK && !d) code = check_cluster(change, c->word[0]);
  if (code == EXIT_OK) code = d ? change_shards(change, d) : cli_send(c, change->words);
  deployment_free(d);
  if (code == EXIT_OK) puts("OK");
  return code;
}

static int set_rule(struct cli_call *c) {
  const char *prefix = subject_of(c), *regions = c->word[c->count - 1];
  if (!prefix) return EXIT_CONFIG;
  return change_all(&(struct change){c, WORDS("DW.RESIDENCY", "SET", "PREFIX", prefix, regions), prefix, regions});
}

static int remove_rule(struct cli_call *c) {
  const char *name = subject_of(c);
  if (!name) return EXIT_CONFIG;
  return change_all(
      &(struct change){.call = c, .words = WORDS("DW.RESIDENCY", "REMOVE", flag.archive ? "ARCHIVE" : "PREFIX", name)});
}

static int declare_archive(struct cli_call *c) {
  return change_all(
      &(struct change){.call = c, .words = WORDS("DW.RESIDENCY", "SET", "ARCHIVE", c->word[1], c->word[2])});
}

/* clang-format off */
static const struct cli_family family = {
  .summary = "keep data in permitted regions",
  .expected = "expected list, set, remove, archive or forget: see dabbawal residency --help"};
cli_table cli_residency = {
  {"residency", "set", "NODE PREFIX REGION[,REGION...]\nNODE --cluster REGION[,REGION...]",
   2, 3, set_rule, CLI_ACTS | CLI_DIALS, "keep keys in permitted regions",
   "Creates or replaces the rule for the keys that begin with PREFIX. Nodes then send those keys only to followers, "
   "links, feeds and archives in these regions. The rule is refused if an existing copy violates it. "
   "On a shard, `set`, `remove` and `archive` change all shards.\n"
   "A node's own --region option does not count. Confirm a member's region with `dabbawal member set NODE MEMBER "
   "confirmed-region=NAME`, put it in a certificate with `dabbawal certs node|client --region NAME`, and declare an "
   "archive's region with `dabbawal residency archive`. See docs/operations/security/residency.md.",
   FLAGS(SWITCH("--cluster", flag.cluster, "the rule covers all keys")), .family = &family},
  {"residency", "list", "NODE", 1, 1, list, CLI_ACTS | CLI_DIALS, "list the residency rules and the copies of the data",
   "Lists the rules, and the copies that NODE knows, with their regions. Ask the primary to see all members. "
   "On a shard, it lists only that shard.",
   FLAGS(SWITCH("--json", flag.json, "print the rules and copies as JSON"))},
  {"residency", "remove", "NODE PREFIX\nNODE --cluster\nNODE --archive URL", 1, 2, remove_rule, CLI_ACTS | CLI_DIALS,
   "remove a residency rule or an archive's declaration",
   "Removes the rule for exactly this prefix.",
   FLAGS(SWITCH("--cluster", flag.cluster, "remove the rule that covers all keys"),
         SWITCH("--archive", flag.archive, "remove the declaration of the archive at URL"))},
  {"residency", "archive", "NODE URL REGION[,REGION...]", 3, 3, declare_archive, CLI_ACTS | CLI_DIALS,
   "declare the region of an archive",
   "Declares where the archive at URL stores its data. Under residency rules, the log and backups go only to declared "
   "archives. The cluster cannot verify the declaration. List all regions to which the storage replicates.", NO_FLAGS},
  {"residency", "forget", "NODE CLUSTER", 2, 2, cli_forward, CLI_ACTS | CLI_DIALS,
   "stop counting a linked cluster as a copy",
   "A cluster that has pulled keys counts as a copy even after its link is gone. Run this once it has deleted them.",
   NO_FLAGS, .data = WORDS("DW.RESIDENCY", "FORGET")},
  {0}};
