/* See doctor_print.h. */
#include "replication/cli/status/doctor_print.h"

#include <string.h>

#include "replication/cli/status/doctor_internal.h"
#include "replication/cli/status/status_table.h"
#include "replication/util/json.h"
#include "replication/util/text.h"

#define JSON_VERSION 1
#define TOPIC_INDENT 12u

/* @doctor topics.in_doubt (string): The log sequence numbers (LSNs) of writes that the primary has logged and
 *   reported as in doubt. If there is no primary, the doctor reports the LSNs that a follower has but does not know
 *   to be committed.
 * @doctor topics.fills_up (string): What will fill up first: a disk according to its
 *   [forecast](docs/monitoring/forecasts.md#disk-space-forecast), or the `retain-bytes` limit on log that is waiting
 *   for an unreachable archive. If there is no forecast, the doctor reports the disk that has the least space.
 * @doctor topics.clocks (string): The difference between the nodes' system clocks, allowing for their response
 *   times.
 * @doctor topics.versions (string): The release that each node runs and the data format that it can read.
 * @doctor topics.settings (string): Every setting that differs between nodes, except for node-specific settings such
 *   as addresses and paths. */
static const struct {
  const char *title, *field;
} topics[TOPICS] = {[TOPIC_IN_DOUBT] = {"In doubt", "in_doubt"},
                    [TOPIC_FILLS_UP] = {"Disk", "fills_up"},
                    [TOPIC_CLOCKS] = {"Clocks", "clocks"},
                    [TOPIC_VERSIONS] = {"Versions", "versions"},
                    [TOPIC_SETTINGS] = {"Settings", "settings"}};

static const struct {
  const char *words, *loud, *field;
  enum finding_level colour;
} safeties[] = {[SAFETY_YES] = {"safe", "SAFE", "safe", FINDING_NOTE},
                [SAFETY_UNKNOWN] = {"not known to be safe", "NOT KNOWN TO BE SAFE", "unknown", FINDING_WARNING},
                [SAFETY_NO] = {"not safe", "NOT SAFE", "not-safe", FINDING_CRITICAL}};

void doctor_answer(const struct diagnosis *d, bool removing, const char *text, const char *address,
                   struct stop_question *q) {
  const struct doctor_node *n = diagnosis_node(d, text, address);
  *q = (struct stop_question){.removing = removing, .answer.safety = SAFETY_UNKNOWN};
  text_clean(q->node, sizeof q->node, n && *n->id ? n->id : text);
  text_clean(q->name, sizeof q->name, n && *n->id ? n->name : text);
  if (!d->answering)
    sentences_add(q->answer.why, "%s", d->findings->at[0].what);
  else if (n)
    q->answer = removing ? n->remove : n->restart;
  else
    sentences_add(q->answer.why,
                  "The cluster has no node with that name or address, or has more than one. Use the node id instead");
}

static const char *role_of(const struct doctor_node *n) {
  if (!n->status) return "unknown";
  if (!field_is(n->status, "role", "primary")) return "follower";
  return field_true(n->status, "fenced") ? "fenced" : "primary";
}

/* ---- text ---- */

static void print_title(FILE *f, const struct style *s, const char *title) {
  fprintf(f, "\n%s%s%s\n", s->colour ? COLOUR_BOLD : "", title, s->colour ? COLOUR_OFF : "");
}

static void print_stop_answer(FILE *f, const struct style *s, const char *action, const struct stop_answer *a) {
  const char *words = safeties[a->safety].words;
  fprintf(f, "  %-*s%s%s%s. ", (int)TOPIC_INDENT - 2, action, s->colour ? level_colour(safeties[a->safety].colour) : "",
          words, s->colour ? COLOUR_OFF : "");
  print_wrapped(f, s, TOPIC_INDENT + (unsigned)strlen(words) + 2, TOPIC_INDENT, a->why);
  print_commands(f, s, TOPIC_INDENT + 2, &a->commands);
}

static void print_node(FILE *f, const struct style *s, const struct doctor_node *n) {
  char title[2 * DOCTOR_ADDRESS_BYTES], state[80];
  if (n->status)
    snprintf(state, sizeof state, "%s, log up to LSN %.0f", role_of(n), field_number(n->status, "written_lsn"));
  else
    snprintf(state, sizeof state, "%s",
             n->asked ? "does not respond" : "not checked, because its client address is unknown");
  snprintf(title, sizeof title, "Node %s%s%s: %s", n->name,
           *n->id && *n->address ? " at "
           : *n->id              ? ""
                                 : "at ",
           n->address, state);
  print_title(f, s, title);
  if (!*n->id) return;
  print_stop_answer(f, s, "restart", &n->restart);
  print_stop_answer(f, s, "remove", &n->remove);
}

static void print_other_shard(FILE *f, const struct style *s, const struct diagnosis *d) {
  char title[80];
  snprintf(title, sizeof title, "Shard %s", d->shard);
  text_printable(title);
  print_title(f, s, title);
  if (d->answering) {
    print_verdict(f, s, &d->verdict);
    print_findings(f, s, d->findings);
  } else {
    fputs("  Not checked. Run the doctor on its nodes. ", f);
    print_wrapped(f, s, 44, 2, d->findings->at[0].what);
  }
}

/* The advice comes last, so that it is still on the screen when the output ends. */
void doctor_print(FILE *f, const struct style *s, const struct diagnosis *d) {
  print_verdict(f, s, &d->verdict);
  if (d->answering) {
    EACH_NODE(n, d) print_node(f, s, n);
    print_title(f, s, "Cluster-wide checks");
    for (size_t i = 0; i < TOPICS; i++) {
      fprintf(f, "  %-*s", (int)TOPIC_INDENT - 2, topics[i].title);
      print_wrapped(f, s, TOPIC_INDENT, TOPIC_INDENT, d->topic[i]);
    }
    const cJSON *status = (d->leader ? d->leader : d->node)->status;
    if (field_object(status, "sharding")) print_title(f, s, "Shards");
    status_shard_lines(f, status);
  }
  for (const struct diagnosis *other = d->next; other; other = other->next) print_other_shard(f, s, other);
  print_title(f, s, d->next ? "What to do next in this shard" : "What to do next");
  if (!d->findings->count) fputs("  Nothing.\n", f);
  print_findings(f, s, d->findings);
}

void doctor_print_answer(FILE *f, const struct style *s, const struct stop_question *q) {
  const enum safety safety = q->answer.safety;
  fprintf(f, "%s%s%s to %s node %s.\n  ", s->colour ? level_colour(safeties[safety].colour) : "", safeties[safety].loud,
          s->colour ? COLOUR_OFF : "", q->removing ? "remove" : "restart", q->name);
  print_wrapped(f, s, 2, 2, q->answer.why);
  print_commands(f, s, 4, &q->answer.commands);
}

/* ---- JSON: the add_ functions return false if out of memory ---- */

static bool add_whole(cJSON *o, const char *name, double number) {
  char text[32];
  snprintf(text, sizeof text, "%.0f", number);
  return cJSON_AddRawToObject(o, name, text) != NULL;
}

/* @doctor nodes[].ACTION.answer (string): `safe`, `not-safe` or `unknown`.
 * @doctor nodes[].ACTION.why (string): The explanation of the result.
 * @doctor nodes[].ACTION.commands (array): The suggested next steps.
 * @doctor nodes[].ACTION.commands[] (string): One shell command.
 * @doctor question.answer (string): `safe`, `not-safe` or `unknown`.
 * @doctor question.why (string): The explanation of the result.
 * @doctor question.commands (array): The suggested next steps.
 * @doctor question.commands[] (string): One shell command. */
static bool add_stop(cJSON *o, const struct stop_answer *a) {
  return json_text(o, "answer", safeties[a->safety].field) && json_text(o, "why", a->why) &&
         commands_json(o, &a->commands);
}

/* @doctor nodes (array): All known nodes. Nodes that responded come first.
 * @doctor nodes[].node_id (string): The node id. It is `""` if the address did not respond and no other node knows
 *   the address.
 * @doctor nodes[].name (string): The name of the node, or `""` if `node_id` is `""`.
 * @doctor nodes[].address (string): The address at which the doctor queried the node.
 * @doctor nodes[].answers (boolean): True if the node responded.
 * @doctor nodes[].error (string): The reason why the query failed.
 * @doctor nodes[].role (string): `primary`, `follower`, `fenced` or `unknown`.
 * @doctor nodes[].version (string): The release that the node runs.
 * @doctor nodes[].ACTION (object): The result of a safety check. `ACTION` stands for the two fields `restart` and
 *   `remove`. */
static bool add_nodes(cJSON *all, const struct diagnosis *d) {
  cJSON *list = cJSON_AddArrayToObject(all, "nodes");
  if (!list) return false;
  EACH_NODE(n, d) {
    cJSON *o = json_append_object(list);
    if (!json_text(o, "node_id", n->id) || !json_text(o, "name", n->name) || !json_text(o, "address", n->address) ||
        !json_bool(o, "answers", n->status != NULL) ||
        !json_text(o, "error", !n->status && n->asked ? n->asked->error : "") || !json_text(o, "role", role_of(n)) ||
        !json_text(o, "version", field_text(n->status, "version")) ||
        !add_stop(cJSON_AddObjectToObject(o, "restart"), &n->restart) ||
        !add_stop(cJSON_AddObjectToObject(o, "remove"), &n->remove))
      return false;
  }
  return true;
}

/* @doctor in_doubt (array): The writes that are in doubt.
 * @doctor in_doubt[].node_id (string): The node whose log contains the writes.
 * @doctor in_doubt[].first_lsn (number): The first LSN of the range.
 * @doctor in_doubt[].last_lsn (number): The last LSN of the range. */
static bool add_doubts(cJSON *all, const struct diagnosis *d) {
  cJSON *list = cJSON_AddArrayToObject(all, "in_doubt");
  for (size_t i = 0; list && i < d->doubts; i++) {
    cJSON *o = json_append_object(list);
    if (!json_text(o, "node_id", d->doubt[i].node->id) || !add_whole(o, "first_lsn", d->doubt[i].first_lsn) ||
        !add_whole(o, "last_lsn", d->doubt[i].last_lsn))
      return false;
  }
  return list != NULL;
}

/* @doctor fills_first (object or null): The resource that is forecast to fill up first. It is null if there is no
 *   forecast.
 * @doctor fills_first.node_id (string): The affected node.
 * @doctor fills_first.what (string): `disk` or `archive-backlog`.
 * @doctor fills_first.in_ms (number): The estimated time until the resource is full. */
static bool add_filling(cJSON *all, const struct diagnosis *d) {
  if (!d->fills_first.node) return json_null(all, "fills_first");
  cJSON *o = cJSON_AddObjectToObject(all, "fills_first");
  return json_text(o, "node_id", d->fills_first.node->id) && json_text(o, "what", d->fills_first.what) &&
         add_whole(o, "in_ms", d->fills_first.in_ms);
}

/* @doctor topics (object): The results of the [cluster-wide checks](docs/reference/findings.md#cluster-wide-checks)
 *   as human-readable text. */
static bool add_topics(cJSON *all, const struct diagnosis *d) {
  cJSON *o = cJSON_AddObjectToObject(all, "topics");
  for (size_t i = 0; o && i < TOPICS; i++)
    if (!json_text(o, topics[i].field, d->topic[i])) return false;
  return o != NULL;
}

/* @doctor question (object or null): The check that `--restart` or `--remove` requested. It is null if neither
 *   option was given.
 * @doctor question.action (string): `restart` or `remove`.
 * @doctor question.node (string): The id of the checked node. If the node is unknown, this is the text from the
 *   command line. */
static bool add_question(cJSON *all, const struct stop_question *q) {
  if (!q) return json_null(all, "question");
  cJSON *o = cJSON_AddObjectToObject(all, "question");
  return json_text(o, "action", q->removing ? "remove" : "restart") && json_text(o, "node", q->node) &&
         add_stop(o, &q->answer);
}

/* @doctor version (number): The version of the JSON format, currently 1. */
static bool add_report(cJSON *o, const struct diagnosis *d, const struct stop_question *q) {
  return o && add_whole(o, "version", JSON_VERSION) && findings_json(o, d->findings, &d->verdict) && add_nodes(o, d) &&
         add_doubts(o, d) && add_filling(o, d) && add_topics(o, d) && add_question(o, q);
}

/* @doctor other_shards (array): The other [shards](docs/guides/sharding.md). The top-level `verdict` covers them, and
 *   the remaining fields do not. It is empty if there is a `question`.
 * @doctor other_shards[].name (string): The shard's name.
 * @doctor other_shards[].report (object): The report on its nodes, with the fields above. */
static bool add_other_shards(cJSON *all, const struct diagnosis *d) {
  cJSON *list = cJSON_AddArrayToObject(all, "other_shards");
  while (list && (d = d->next)) {
    cJSON *o = json_append_object(list);
    if (!json_text(o, "name", d->shard) || !add_report(cJSON_AddObjectToObject(o, "report"), d, NULL)) return false;
  }
  return list != NULL;
}

char *doctor_json(const struct diagnosis *d, const struct stop_question *q) {
  cJSON *o = cJSON_CreateObject();
  return json_finish(o, add_report(o, d, q) && add_other_shards(o, d));
}
