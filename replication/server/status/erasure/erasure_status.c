/* See erasure_status.h. Also has the finding for an erasure that stays open. */
#include "replication/server/status/erasure/erasure_status.h"

#include "engine/erasure/erasure.h"
#include "replication/server/status/findings.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"

#define OVERDUE_MS 3600000.0

void erasure_status_get(dw_engine *e, struct erasure_status *s) {
  struct env *env = engine_env(e);
  uint64_t oldest_ms;
  if (erasures_list_open(e, s->newest, STATUS_ERASURES, &s->open, &s->total, &oldest_ms)) s->total = s->open = 0;
  const uint64_t now_ms = env->ops->wall_ns(env) / 1000000u;
  s->oldest_open_ms = s->open && now_ms > oldest_ms ? now_ms - oldest_ms : 0;
}

cJSON *erasure_json(const dw_erasure *r) {
  char reason[sizeof r->waiting_for];
  cJSON *o = cJSON_CreateObject();
  text_clean(reason, sizeof reason, r->waiting_for);
  if (cJSON_AddStringToObject(o, "id", r->id) && cJSON_AddStringToObject(o, "state", erasure_state_name(r->state)) &&
      cJSON_AddBoolToObject(o, "prefix", r->prefix != 0) && cJSON_AddBoolToObject(o, "remote", r->remote != 0) &&
      cJSON_AddNumberToObject(o, "keys", (double)r->keys) &&
      cJSON_AddNumberToObject(o, "requested_ms", (double)r->requested_ms) &&
      cJSON_AddNumberToObject(o, "purged_ms", (double)r->purged_ms) &&
      cJSON_AddStringToObject(o, "waiting_for", reason))
    return o;
  cJSON_Delete(o);
  return NULL;
}

bool erasure_status_json(cJSON *status, const struct erasure_status *s) {
  if (!s->total) return cJSON_AddNullToObject(status, "erasures") != NULL;
  cJSON *o = cJSON_AddObjectToObject(status, "erasures");
  cJSON *list = cJSON_AddNumberToObject(o, "total", (double)s->total) &&
                        cJSON_AddNumberToObject(o, "open", (double)s->open) &&
                        cJSON_AddNumberToObject(o, "oldest_open_ms", (double)s->oldest_open_ms)
                    ? cJSON_AddArrayToObject(o, "list")
                    : NULL;
  for (size_t i = 0; list && i < s->open && i < STATUS_ERASURES; i++)
    if (!cJSON_AddItemToArray(list, erasure_json(&s->newest[i]))) return false;
  return list != NULL;
}

void findings_of_erasures(struct findings *all, const cJSON *status, const char *self) {
  const cJSON *erasures = field_object(status, "erasures"), *list = field_list(erasures, "list");
  const double age_ms = field_number(erasures, "oldest_open_ms");
  if (!field_is(status, "role", "primary") || !(age_ms >= OVERDUE_MS)) return;
  struct finding *f =
      findings_add(all, "erasure-open", FINDING_WARNING, field_id(status, "node_id"),
                   "An erasure has been open for %s, so some files may still hold its keys", words_time(age_ms).text);
  sentences_add(f->advice, "It is waiting for %s",
                field_text(cJSON_GetArrayItem(list, cJSON_GetArraySize(list) - 1), "waiting_for"));
  COMMANDS_ADD(&f->commands, all->options, "erasure", "list", self);
}
