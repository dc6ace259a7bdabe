/* Collects the facts for the compliance report, and prints it. See compliance.h. */
#include "replication/cli/compliance/compliance.h"

#include <stdlib.h>

#include "replication/cli/status_query.h"
#include "replication/server/resp/client/call.h"
#include "replication/util/text.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define FACTS_MS 60000u /* a node reads its whole audit log before it answers */

/* Returns NULL and sets this thread's error message if the node does not answer with an object. */
static cJSON *ask(const struct doctor_node *n, const struct compliance_request *r, const char *words) {
  struct buf reply = {0};
  char kind;
  if (!n->status || !*n->resp) {
    dw_fail(DW_IO, "%s", n->asked && *n->asked->error ? n->asked->error : "its --resp address is not known");
    return NULL;
  }
  const struct dial_access *access = *n->asked->expected || n->asked->by_http ? r->told : r->named;
  int rc = resp_call_as(n->resp, access, (unsigned)greatest(r->timeout_ms, FACTS_MS), words, &kind, &reply);
  cJSON *facts = rc ? NULL : status_query_parse_json((const char *)reply.data);
  buf_free(&reply);
  if (cJSON_IsObject(facts)) return facts;
  if (rc == DW_OK) dw_fail(DW_CORRUPT, "its reply to %s is malformed", words);
  cJSON_Delete(facts);
  return NULL;
}

/* Nodes usually share an archive, so only the first node with each URL lists it. */
static bool add_backups(cJSON *holder, const struct doctor_node *n, const char *url,
                        const struct compliance_request *r) {
  char error[300], words[100];
  if (!*url || field_find(holder, "backups", "url", url)) return true;
  snprintf(words, sizeof words, "DW.COMPLIANCE BACKUPS%s%s", r->keep ? " " : "", r->keep ? r->keep : "");
  cJSON *one = ask(n, r, words);
  if (!one) {
    text_clean(error, sizeof error, dw_last_error());
    one = cJSON_CreateObject();
    (void)cJSON_AddStringToObject(one, "error", error);
  }
  return cJSON_AddItemToArray(cJSON_GetObjectItem(holder, "backups"), one) &&
         cJSON_AddStringToObject(one, "url", url) && cJSON_AddStringToObject(one, "node_id", n->id);
}

static cJSON *gather_report(const struct diagnosis *d, const struct compliance_request *r) {
  struct compliance_facts *facts = calloc(1, sizeof *facts);
  cJSON *holder = cJSON_CreateObject();
  bool fine = facts && (facts->backups = cJSON_AddArrayToObject(holder, "backups"));
  if (fine) facts->keep = r->keep;
  for (size_t i = 0; fine && i < d->count; i++) {
    cJSON *reply = facts->node[i].reply = ask(&d->node[i], r, "DW.COMPLIANCE");
    if (!reply) text_clean(facts->node[i].error, sizeof facts->node[i].error, dw_last_error());
    fine = add_backups(holder, &d->node[i], field_text(reply, "archive"), r);
  }
  cJSON *report = fine ? compliance_report(d, facts) : NULL;
  for (size_t i = 0; facts && i < d->count; i++) cJSON_Delete(facts->node[i].reply);
  cJSON_Delete(holder);
  free(facts);
  return report;
}

static bool print_json(cJSON *report, const struct findings *all, const struct verdict *v) {
  char *json = findings_json(report, all, v) ? cJSON_PrintUnformatted(report) : NULL;
  if (!json) return false;
  text_printable(json);
  puts(json);
  cJSON_free(json);
  return true;
}

bool compliance_run(const struct diagnosis *d, const struct compliance_request *r, enum finding_level *level,
                    bool *complete) {
  struct verdict v;
  cJSON *report = gather_report(d, r);
  struct findings *all = findings_new(r->options);
  bool fine = report && all;
  if (fine) {
    *complete = field_true(report, "complete");
    compliance_find_violations(d, report, r->max_key_age_ms, all);
    findings_verdict(all,
                     *field_text(report, "shard") ? "The checks found no violation on this shard"
                                                  : "The checks found no violation",
                     &v);
    *level = v.level;
    if (r->json) fine = print_json(report, all, &v);
    if (!r->json) compliance_print(stdout, report, all, &v);
  }
  free(all);
  cJSON_Delete(report);
  return fine;
}
