/* See policy_status.h. */
#include "replication/server/status/policy_status.h"

#include <stdlib.h>
#include <string.h>

#include "engine/admission/admission_run.h"
#include "engine/policy/policies.h"
#include "replication/util/values.h"
#include "wal/base/status.h"

/* By the values of the enums. Position 0 means unset. */
static const char *const modes[] = {NULL, "async", "semi-sync", "sync", NULL};
static const char *const reads[] = {NULL, "eventual", "bounded", "session", "strong", NULL};
static const char *const priorities[] = {NULL, "bulk", "normal", "critical", NULL};

const char *policy_read_name(dw_policy_read level) {
  return reads[level];
}

/* ---- parsing ----------------------------------------------------------------------------------------- */

static const char *after(const char *word, const char *start) {
  return strncmp(word, start, strlen(start)) == 0 ? word + strlen(start) : NULL;
}

/* These three return 0 if the text is not valid. */
static unsigned position_in(const char *const *names, const char *text) {
  for (unsigned i = 1; names[i]; i++)
    if (strcmp(names[i], text) == 0) return i;
  return 0;
}

static uint32_t count_in(const char *text) {
  uint64_t n = 0;
  return parse_number(text, 1, UINT32_MAX, &n) ? (uint32_t)n : 0;
}

static uint32_t duration_in(const char *text) {
  uint64_t ms = 0;
  return parse_duration_ms(text, &ms) && ms <= UINT32_MAX ? (uint32_t)ms : 0;
}

int policy_parse_setting(dw_policy *p, const char *word) {
  const char *value;
  unsigned before = 0, now = 0;
  if ((value = after(word, "mode="))) {
    before = p->mode;
    now = p->mode = (dw_mode)position_in(modes, value);
  } else if ((value = after(word, "acks="))) {
    before = p->acks;
    now = p->acks = count_in(value);
  } else if ((value = after(word, "ack-regions="))) {
    before = p->ack_regions;
    now = p->ack_regions = count_in(value);
  } else if ((value = after(word, "read=bounded:"))) {
    before = p->read;
    p->read = DW_POLICY_READ_BOUNDED;
    now = p->max_staleness_ms = duration_in(value);
  } else if ((value = after(word, "read=")) && strcmp(value, "bounded") != 0) {
    before = p->read;
    now = p->read = (dw_policy_read)position_in(reads, value);
  } else if ((value = after(word, "overload-staleness="))) {
    before = p->overload_staleness_ms;
    now = p->overload_staleness_ms = duration_in(value);
  } else if ((value = after(word, "priority="))) {
    before = p->priority;
    now = p->priority = (dw_policy_priority)position_in(priorities, value);
  } else if ((value = after(word, "write-rate="))) {
    before = p->write_rate;
    now = p->write_rate = count_in(value);
  }
  if (before) return dw_fail(DW_INVALID, "'%.50s' repeats a setting; give each one once", word);
  if (now) return DW_OK;
  return dw_fail(DW_INVALID,
                 "'%.50s' is not mode=async|semi-sync|sync, acks=N, ack-regions=N, "
                 "read=eventual|bounded:TIME|session|strong, overload-staleness=TIME, priority=critical|normal|bulk "
                 "or write-rate=N; N and TIME must be above 0",
                 word);
}

/* ---- JSON -------------------------------------------------------------------------------------------- */

static bool add_policy(cJSON *list, const dw_policy *p) {
  cJSON *o = json_append_object(list);
  return json_text(o, "kind", p->kind == DW_POLICY_USER ? "user" : "prefix") &&
         json_text(o, "name", policy_title(p).name) && json_text(o, "mode", modes[p->mode]) &&
         json_u64(o, "acks", p->acks) && json_u64(o, "ack_regions", p->ack_regions) &&
         json_text(o, "read", reads[p->read]) && json_u64(o, "max_staleness_ms", p->max_staleness_ms) &&
         json_u64(o, "overload_staleness_ms", p->overload_staleness_ms) &&
         json_text(o, "priority", priorities[p->priority]) && json_u64(o, "write_rate", p->write_rate) &&
         json_bool(o, "unprotected", p->unprotected);
}

/* The caller frees *all, also after an error. */
static int list_all(dw_engine *e, dw_policy **all, size_t *count) {
  *count = 0;
  *all = malloc(DW_MAX_POLICIES * sizeof **all);
  return *all ? dw_policy_list(e, *all, DW_MAX_POLICIES, count) : dw_fail_nomem(DW_MAX_POLICIES * sizeof **all);
}

char *policy_list_json(dw_engine *e) {
  dw_policy *all;
  size_t count, added = 0;
  const int rc = list_all(e, &all, &count);
  cJSON *list = rc ? NULL : cJSON_CreateArray();
  while (list && added < count && add_policy(list, &all[added])) added++;
  char *json = json_finish(list, list && added == count);
  if (!json && !rc) (void)dw_fail_nomem(sizeof *all);
  free(all);
  return json;
}

/* @rows policies */
const struct field_spec policy_fields[] = {
    {FIELD(struct policy_status, count), METRIC_GAUGE, "policies",
     "Policies for prefixes and users that this node has."},
    {FIELD(struct policy_status, unprotected), METRIC_GAUGE, "policies_unprotected",
     "Write policies that the cluster's mode, acks or members no longer support."},
    {FIELD(struct policy_status, weakened), METRIC_GAUGE, "policies_weakened",
     "Policies that allow weaker reads now, because this node is overloaded."},
    {FIELD(struct policy_status, weakened_reads), METRIC_COUNTER, "policy_weakened_reads_total",
     "Reads that this node has run at a policy's weaker level, because it was overloaded."},
    {0}};

void policy_status_get(dw_engine *e, struct policy_status *out) {
  dw_policy *all;
  size_t count;
  *out = (struct policy_status){.weakened_reads = engine_policies(e)->weakened_reads};
  if (!policies_in_use(e)) return;
  const bool overloaded = engine_overloaded(e);
  out->rc = list_all(e, &all, &count);
  out->count = count;
  for (size_t i = 0; i < count; i++) {
    out->unprotected += all[i].unprotected != 0;
    out->weakened += overloaded && all[i].overload_staleness_ms;
  }
  free(all);
}

/* @status policies (object or null): A summary of the [policies](docs/guides/policies.md), or null if the node
 *   cannot read them. */
bool policy_status_json(cJSON *status, const struct policy_status *s) {
  if (s->rc) return json_null(status, "policies");
  return json_fields(cJSON_AddObjectToObject(status, "policies"), policy_fields, s);
}
