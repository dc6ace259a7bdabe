/* `dabbawal erase` and `dabbawal erasure`, through DW.ERASE. */
#include <string.h>

#include "replication/archive/backup/retention_policy.h"
#include "replication/cli/cli.h"
#include "replication/cli/erasure_request.h"
#include "replication/cli/feed/feed_nodes.h"
#include "replication/cli/shards/erasure_rounds.h"
#include "replication/cli/shards/shard_command.h"
#include "replication/server/config/config.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/json.h"
#include "replication/util/text.h"
#include "wal/base/rfc3339.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define POLL_MS 250u

static void print_field(const cJSON *o, const char *field, const char *before, const char *after) {
  char text[600];
  text_clean(text, sizeof text, field_text(o, field));
  if (text[0]) printf("%s%s%s", before, text, after);
}

static void print_time(const cJSON *o, const char *field, const char *before) {
  const double ms = field_number(o, field);
  if (ms > 0 && ms < 1e13) printf("%s%s", before, rfc3339_format((uint64_t)ms * 1000000u).text);
}

static void print_erasure(const cJSON *r) {
  print_field(r, "id", "", "");
  print_field(r, "state", "  ", "");
  print_field(r, "shard", " on shard ", "");
  if (field_true(r, "remote")) printf("  from a linked cluster");
  if (!field_true(r, "remote") || field_number(r, "keys") > 0)
    printf("  %.0f key%s", field_number(r, "keys"),
           field_number(r, "keys") > 1 || field_number(r, "keys") < 1 ? "s" : "");
  print_time(r, "requested_ms", "  requested ");
  print_time(r, "purged_ms", "  purged ");
  print_field(r, "waiting_for", "\n  waiting for ", "");
  const double kept = field_number(r, "kept_keys");
  if (kept > 0)
    printf("\n  not erased: at least %.0f key%s that may still hold erased data, because a cluster changed them "
           "before it had the erasure, or could not tell their age. Erase again, which also removes newer values",
           kept, kept > 1 ? "s" : "");
  const cJSON *node;
  cJSON_ArrayForEach(node, field_list(r, "unpurged_nodes")) {
    print_field(node, "node_id", "\n  not purged: node ", "");
    print_field(node, "address", " (", ")");
    printf(" was removed or forgotten. Its disk, and those of its own followers, may still hold the keys");
  }
  const cJSON *cluster;
  cJSON_ArrayForEach(cluster, field_list(r, "unpurged_clusters")) {
    print_field(cluster, "name", "\n  not purged: cluster ",
                field_true(cluster, "forgotten")
                    ? " was forgotten, and may still hold the keys"
                    : " has not confirmed, and may still hold the keys. Run 'dabbawal erasure list' there");
  }
  putchar('\n');
}

static void print_unchecked(const cJSON *r) {
  const cJSON *one;
  puts("Not checked: the archives of other nodes. If one has another --archive, run 'dabbawal erasure status' on it.");
  cJSON_ArrayForEach(one, field_list(r, "unchecked_nodes")) {
    print_field(one, "node_id", "  node ", "");
    print_field(one, "name", " (", ")");
    putchar('\n');
  }
  cJSON_ArrayForEach(one, field_list(r, "unchecked_archives")) {
    print_field(one, "name", "Not checked: the declared archive ", "\n");
  }
}

static void print_other_clusters(const cJSON *r) {
  const cJSON *cluster, *all = field_list(r, "other_clusters");
  if (!all && !*field_text(r, "archive_error"))
    puts("The archive's other clusters were not checked, because this node runs an older release.");
  if (cJSON_GetArraySize(all))
    print_field(r, "archive", "The backups of these other clusters in ",
                " may hold the keys too, until 'dabbawal archive retire' deletes them.\n");
  cJSON_ArrayForEach(cluster, all) {
    print_field(cluster, "cluster_id", "  cluster ",
                field_true(cluster, "record_archived") ? ": a restore erases them again\n"
                                                       : ": a restore does NOT erase them\n");
  }
}

static void print_backups(const cJSON *r) {
  const cJSON *copy, *backups = field_list(r, "backups");
  if (!*field_text(r, "archive") && !*field_text(r, "archive_error")) {
    puts("This node has no archive.");
    return;
  }
  print_field(r, "archive_error", "The list of backups is incomplete: ", "\n");
  if (cJSON_GetArraySize(backups))
    print_field(
        r, "archive", "These copies in ",
        field_false(r, "record_archived")
            ? " may still hold the keys. A restore does NOT erase them until the archive has an intact record.\n"
            : " may still hold the keys. A restore erases them again, except with --rejoin.\n");
  else if (!*field_text(r, "archive_error"))
    print_field(r, "archive", "No backup of this cluster in ", " holds the keys.\n");
  cJSON_ArrayForEach(copy, backups) {
    print_field(copy, "name", "  ", ": ");
    if (field_true(copy, "unfinished"))
      printf("an unfinished backup, until the first pruning after it is 14 days old");
    else if (field_true(copy, "needs_new_backup"))
      printf("until a backup is made after the purge, and the older ones are pruned");
    else if (field_number(copy, "until_ms") > 0)
      print_time(copy, "until_ms", "until the first pruning after ");
    else
      printf("until it is pruned; give --keep to see the date");
    if (field_true(copy, "other_timeline"))
      printf(". It has commits of another timeline, whose restore may NOT erase all of the keys");
    putchar('\n');
  }
  print_other_clusters(r);
}

static struct {
  const char *prefix, *keep, *part, *from;
  bool json, wait;
} flag;

static bool check_policy(const char *command) {
  struct retention_policy policy;
  return !flag.keep || retention_parse(flag.keep, &policy) == DW_OK ||
         cli_wrong(command, "--keep: %s", dw_last_error());
}

static int ask_status(const char *node, const char *id, cJSON **r) {
  return erasure_ask(node, WORDS("DW.ERASE", "STATUS", id, flag.keep ? "KEEP" : NULL, flag.keep), r);
}

static void print_status(const cJSON *r) {
  print_erasure(r);
  print_backups(r);
  print_unchecked(r);
}

static void print_caveat(void) {
  puts("Backups and exports that were made elsewhere may still hold the keys. 'dabbawal backup URL' stores the "
       "erasure in another archive, so that its restores apply it.");
}

static int report(const struct cli_call *c, const char *node, const char *id) {
  cJSON *r;
  const int rc = ask_status(node, id, &r);
  if (rc) return cli_result(c, rc);
  const int code = flag.json ? cli_print_json(c, r) : EXIT_OK;
  if (!flag.json) {
    print_status(r);
    if (*field_text(r, "shard"))
      puts("Not checked: the other shards, which may still hold the keys. The id that 'dabbawal erase' prints covers "
           "all of them.");
    print_caveat();
  }
  cJSON_Delete(r);
  return code;
}

/* Polls the list, because the status would read the archive each time. */
static int await_completion(const char *node, const char *id) {
  char shown[600] = "", reason[600];
  for (bool open = true; open;) {
    const cJSON *r;
    cJSON *all;
    const int rc = erasure_ask(node, WORDS("DW.ERASE", "LIST"), &all);
    if (rc) return rc;
    open = false;
    cJSON_ArrayForEach(r, all) {
      if (!field_is(r, "id", id) || field_is(r, "state", "complete")) continue;
      open = true;
      text_clean(reason, sizeof reason, field_text(r, "waiting_for"));
      if (strcmp(reason, shown) != 0) fprintf(stderr, "waiting for %s\n", reason);
      memcpy(shown, reason, sizeof shown);
    }
    cJSON_Delete(all);
    if (open) sleep_ms(POLL_MS);
  }
  return DW_OK;
}

static int fail_to_watch(const char *id) {
  return cli_fail("erase", EXIT_RUNTIME, "the erasure %s continues, but cannot be watched: %s", id, dw_last_error());
}

static void warn_if_unexpected(const char *name, bool prefix, bool found_none) {
  if (strpbrk(name, "*?["))
    fprintf(stderr, "warning: the %s is not a pattern, so *, ? and [ match only themselves\n",
            prefix ? "prefix" : "key");
  if (found_none) fputs("warning: no existing key matched; only keys that were deleted earlier are purged\n", stderr);
}

/* An erasure that is in doubt becomes certain when it completes, so --wait goes on with a warning. */
static bool accept_doubt(const char *why, const char *id) {
  if (!flag.wait)
    return cli_wrong("erase", "%s. Check with 'dabbawal erasure status' that %s completes, or run it again", why, id);
  fprintf(stderr, "warning: %s\n", why);
  return true;
}

/* Reports the erasure of one cluster, with --wait once it is complete. */
static int finish(const struct cli_call *c, const char *primary, const char *id) {
  if (flag.wait && await_completion(primary, id)) return fail_to_watch(id);
  return report(c, primary, id);
}

/* ---- several shards ---------------------------------------------------------------------------------- */

/* Sets *d to NULL if there has never been a second shard. If the node does not answer, the command for one cluster says
 * so. That is safe, because one of several shards refuses its erasure. */
static void look_for_shards(const char *node, struct deployment **d) {
  if (deployment_look(node, d) || !*d || (*d)->count + (*d)->removed > 1) return;
  deployment_free(*d);
  *d = NULL;
}

/* Returns the state of the part that is furthest behind. */
static const char *state_of_all(const cJSON *r) {
  static const char *const open[] = {"deleting", "purging", "purged"};
  if (cJSON_GetArraySize(field_list(r, "uncovered_shards"))) return "partial";
  for (size_t i = 0; i < sizeof open / sizeof *open; i++)
    if (field_find(r, "shards", "state", open[i])) return open[i];
  return "complete";
}

/* Returns the erasure with this id, or else one with its tag. */
static const cJSON *find_part(const cJSON *list, const char *id) {
  const struct part_record wanted = part_with_id(id);
  const cJSON *one, *found = NULL;
  cJSON_ArrayForEach(one, list) {
    if (field_is(one, "id", id)) return one;
    const struct part_record other = part_with_id(field_text(one, "id"));
    if (parts_share_tag(&wanted, &other)) found = one;
  }
  return found;
}

/* A shard that has made up for a missed erasure has a part with the same tag, but another id. */
static int ask_status_of_part(const char *node, const char *id, cJSON **status) {
  cJSON *all;
  if (ask_status(node, id, status) == DW_OK) return DW_OK;
  int rc = erasure_ask(node, WORDS("DW.ERASE", "LIST"), &all);
  if (rc) return rc;
  const cJSON *part = find_part(all, id);
  rc = part ? ask_status(node, field_text(part, "id"), status)
            : dw_fail(DW_NOT_FOUND,
                      "it has no record of this erasure, so it may hold the keys. Check the id, or erase again");
  cJSON_Delete(all);
  return rc;
}

static int add_shard(cJSON *r, const struct deployed_shard *s, const struct erasure_part *part) {
  cJSON *one = NULL;
  const char *list = s->entry.is_removed ? "removed_shards" : part ? "shards" : "uncovered_shards";
  if (s->entry.is_removed || !part) {
    one = json_append_object(cJSON_GetObjectItem(r, list));
    return json_text(one, "shard", s->entry.name) ? DW_OK : dw_fail_nomem(sizeof *one);
  }
  const int rc = ask_status_of_part(s->primary, part->id, &one);
  if (rc) return dw_fail_prefix(rc, "shard %s", s->entry.name);
  (void)cJSON_AddItemToArray(cJSON_GetObjectItem(r, list), one);
  return DW_OK;
}

static int describe_parts(struct deployment *d, const struct erasure_parts *parts, cJSON *r) {
  char id[ERASURE_PARTS_TEXT_BYTES];
  erasure_parts_format(parts, id);
  for (size_t i = 0; i < parts->count; i++)
    if (!deployment_find(d, parts->at[i].shard))
      return dw_fail(DW_INVALID, "the deployment has no shard %s", parts->at[i].shard);
  const bool added = json_text(r, "id", id) && cJSON_AddArrayToObject(r, "shards") &&
                     cJSON_AddArrayToObject(r, "uncovered_shards") && cJSON_AddArrayToObject(r, "removed_shards");
  int rc = added ? deployment_check_confirmed(d) : dw_fail_nomem(sizeof *r);
  for (const struct deployed_shard *s = d->shards; rc == DW_OK && s < d->shards + d->count + d->removed; s++)
    rc = add_shard(r, s, erasure_parts_find(parts, s->entry.name));
  return rc || json_text(r, "state", state_of_all(r)) ? rc : dw_fail_nomem(sizeof *r);
}

static void print_parts(const cJSON *r) {
  const cJSON *one;
  printf("%s  %s\n", field_text(r, "id"), field_text(r, "state"));
  cJSON_ArrayForEach(one, field_list(r, "uncovered_shards")) {
    print_field(one, "shard", "  not covered: shard ",
                " may hold the keys, unless it was added after the erasure. If in doubt, erase again\n");
  }
  cJSON_ArrayForEach(one, field_list(r, "removed_shards")) {
    print_field(
        one, "shard", "  not checked: shard ",
        " was removed. Its backups may still hold the keys, and so may its disks unless 'dabbawal shard remove' "
        "has reported their purge. If it had an archive of its own, run 'dabbawal backup URL --from NODE' for that "
        "archive now, so that its restores apply this erasure\n");
  }
  cJSON_ArrayForEach(one, field_list(r, "shards")) {
    putchar('\n');
    print_status(one);
  }
  putchar('\n');
  print_caveat();
}

static int report_parts(const struct cli_call *c, struct deployment *d, const struct erasure_parts *parts) {
  cJSON *r = cJSON_CreateObject();
  int code = cli_result(c, describe_parts(d, parts, r));
  if (code == EXIT_OK && flag.json) code = cli_print_json(c, r);
  if (code == EXIT_OK && !flag.json) print_parts(r);
  cJSON_Delete(r);
  return code;
}

static int erase_deployment(const struct cli_call *c, struct deployment **d, const char *name) {
  struct erasure_rounds r = {.name = name, .is_prefix = flag.prefix != NULL};
  char id[ERASURE_PARTS_TEXT_BYTES];
  int rc = deployment_check_confirmed(*d);
  if (rc) return cli_fail("erase", EXIT_RUNTIME, "nothing was erased: %s", dw_last_error());
  if (erasure_rounds_run(&r, c->word[0], d))
    return cli_fail("erase", EXIT_RUNTIME, "%s. The erasure may not cover all shards, so run it again",
                    dw_last_error());
  erasure_parts_format(&r.parts, id);
  if (r.doubt.text[0] && !accept_doubt(r.doubt.text, id)) return EXIT_RUNTIME;
  warn_if_unexpected(name, r.is_prefix, !r.may_have_found_keys);
  for (const struct deployed_shard *s = (*d)->shards; flag.wait && rc == DW_OK && s < (*d)->shards + (*d)->count; s++)
    rc = await_completion(s->primary, erasure_parts_find(&r.parts, s->entry.name)->id);
  return rc ? fail_to_watch(id) : report_parts(c, *d, &r.parts);
}

/* ---- the commands ------------------------------------------------------------------------------------ */

static int erase_cluster(const struct cli_call *c, const char *name) {
  struct feed_nodes nodes;
  struct begun_erasure begun = {};
  if (feed_nodes_init(&nodes, c->word[0])) return cli_fail("erase", EXIT_CONFIG, "%s", dw_last_error());
  int rc = feed_nodes_discover(&nodes, 0);
  feed_nodes_free(&nodes);
  /* During a switchover a router reports no primary, but holds a write until there is one. A node refuses it. */
  const bool no_primary = rc == DW_READ_ONLY && nodes.named == 1;
  const struct dw_message search = dw_error_keep();
  const char *primary = nodes.at[rc ? 0 : nodes.primary_index];
  if (rc == DW_OK || no_primary)
    rc = erasure_begin(primary, WORDS("DW.ERASE", flag.prefix ? "PREFIX" : "KEY", name), &begun);
  if (rc && no_primary && !dw_error()->in_doubt) dw_fail_prefix(rc, "%s", search.text);
  if (rc && !begun.id[0]) return cli_fail("erase", EXIT_RUNTIME, "%s", dw_last_error());
  if (rc && !accept_doubt(dw_error_keep().text, begun.id)) return EXIT_RUNTIME;
  warn_if_unexpected(name, flag.prefix != NULL, begun.has_no_keys);
  return finish(c, primary, begun.id);
}

static int erase_missed_part(struct cli_call *c, struct deployment *d, const char *name) {
  const struct deployed_shard *s = &d->shards[d->named];
  const struct part_record missed = part_with_id(flag.part);
  struct erasure_rounds r = {.name = name, .is_prefix = flag.prefix != NULL};
  if (!part_is_tagged(&missed))
    return cli_fail("erase", EXIT_CONFIG,
                    "--part: expected an id of 32 hex digits, from a command that dabbawal shard confirm has printed");
  if (!s->map) return cli_fail("erase", EXIT_RUNTIME, "%s", s->error.text);
  if (s->is_confirmed && !deployment_rival(d, s))
    return cli_fail("erase", EXIT_RUNTIME, "nothing was erased: --part is only for a shard that is not confirmed yet");
  if (!cli_address(c, flag.from)) return EXIT_CONFIG;
  if (shard_check_erased_name(c->address, &missed.id, name, r.is_prefix))
    return cli_fail("erase", EXIT_RUNTIME, "nothing was erased: %s", dw_last_error());
  const int rc = erasure_rounds_make_up(&r, s, flag.part);
  if (rc) return cli_result(c, rc);
  if (r.doubt.text[0] && !accept_doubt(r.doubt.text, r.parts.at[0].id)) return EXIT_RUNTIME;
  fputs("The erased keys are not counted, because an unconfirmed shard serves none.\n", stderr);
  return finish(c, s->primary, r.parts.at[0].id);
}

static int erase_part(struct cli_call *c, const char *name) {
  struct deployment *d;
  const int rc = deployment_look(c->word[0], &d);
  const int code = rc  ? cli_result(c, rc)
                   : d ? erase_missed_part(c, d, name)
                       : cli_fail("erase", EXIT_RUNTIME, "nothing was erased: %s is not a shard", c->word[0]);
  deployment_free(d);
  return code;
}

static int erase(struct cli_call *c) {
  struct deployment *d;
  if (!check_policy("erase")) return EXIT_CONFIG;
  if ((c->count == 2) == (flag.prefix != NULL)) return cli_fail("erase", EXIT_CONFIG, "give either a key or --prefix");
  const char *name = flag.prefix ? flag.prefix : c->word[1];
  if (!*name) return cli_fail("erase", EXIT_CONFIG, "nothing was erased: the key or prefix must not be empty");
  if (!flag.part != !flag.from) return cli_fail("erase", EXIT_CONFIG, "--part and --from go together");
  if (flag.part) return erase_part(c, name);
  look_for_shards(c->word[0], &d);
  const int code = d ? erase_deployment(c, &d, name) : erase_cluster(c, name);
  deployment_free(d);
  return code;
}

static int list(struct cli_call *c) {
  const cJSON *r;
  cJSON *all;
  if (!cli_address(c, c->word[0])) return EXIT_CONFIG;
  const int rc = erasure_ask(c->address, WORDS("DW.ERASE", "LIST"), &all);
  if (rc) return cli_result(c, rc);
  const int code = flag.json ? cli_print_json(c, all) : EXIT_OK;
  if (!flag.json && !all->child) puts("no erasures");
  cJSON_ArrayForEach(r, all) {
    if (!flag.json) print_erasure(r);
  }
  cJSON_Delete(all);
  return code;
}

static int status(struct cli_call *c) {
  struct erasure_parts parts;
  struct deployment *d;
  if (!check_policy(c->name)) return EXIT_CONFIG;
  if (!strchr(c->word[1], '=')) return cli_address(c, c->word[0]) ? report(c, c->address, c->word[1]) : EXIT_CONFIG;
  if (erasure_parts_parse(c->word[1], &parts)) return cli_fail(c->name, EXIT_CONFIG, "%s", dw_last_error());
  int rc = deployment_look(c->word[0], &d);
  if (rc == DW_OK && !d) rc = dw_fail(DW_INVALID, "%s is not a shard; give only the ID of its own part", c->word[0]);
  const int code = d ? report_parts(c, d, &parts) : cli_result(c, rc);
  deployment_free(d);
  return code;
}

/* clang-format off */
cli_table cli_erase = {
  {"erase", NULL, "NODE KEY\nNODE --prefix PREFIX", 1, 2, erase, CLI_ACTS | CLI_DIALS,
   "delete keys, and remove them from all nodes' files",
   "Deletes the key, or all keys with the prefix, in all databases, and prints how many there were. The nodes of this "
   "cluster and of linked clusters then remove them from their stores and logs. This cannot be undone, not even by a "
   "restore. NODE is any node; the command finds the primary. On a shard, it erases on all shards, and prints an id that lists their parts. See docs/operations/security/erasure.md.",
   FLAGS(OPTION("--prefix", "PREFIX", flag.prefix, "erase all keys that begin with this; it is not a pattern"),
         OPTION("--part", "ID", flag.part, "erase only on this unconfirmed shard, which has missed the erasure ID"),
         OPTION("--from", "NODE", flag.from, "with --part: a shard that has that erasure, to check the name"),
         SWITCH("--wait", flag.wait, "wait until the erasure is complete"),
         OPTION("--keep", "POLICY", flag.keep, "your retention policy, to show until when backups hold the keys"),
         SWITCH("--json", flag.json, "print the erasure as JSON"))},
  {0}};

static const struct cli_family family = {.summary = "show the progress of erasures"};
cli_table cli_erasure = {
  {"erasure", "list", "NODE", 1, 1, list, CLI_DIALS, "list the erasures, and what the open ones wait for",
   "Lists the erasures, the open ones first. The primary knows which nodes have not finished; a follower knows only "
   "its own part. On a shard, it lists only that shard's parts.",
   FLAGS(SWITCH("--json", flag.json, "print the erasures as JSON")), .family = &family},
  {"erasure", "status", "NODE ID", 2, 2, status, CLI_DIALS, "show an erasure, and the backups that hold its keys",
   "Shows one erasure, and the copies in the archive of NODE that may still hold its keys. With the id of an erasure of several shards, it shows each shard's part.",
   FLAGS(OPTION("--keep", "POLICY", flag.keep, "your retention policy, to show until when backups hold the keys"),
         SWITCH("--json", flag.json, "print the erasure as JSON"))},
  {0}};
