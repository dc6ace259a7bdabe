/* See status_fields.h. */
#include "replication/server/status/status_fields.h"

#include <stdio.h>
#include <string.h>

#include "replication/protocol/node_name.h"
#include "replication/util/address.h"
#include "replication/util/text.h"

#define NUMBER_MAX 18446744073709551616.0
#define DIGITS "0123456789"

static const cJSON *field(const cJSON *o, const char *name) {
  return cJSON_IsObject(o) ? cJSON_GetObjectItemCaseSensitive(o, name) : NULL;
}

const cJSON *field_object(const cJSON *o, const char *name) {
  const cJSON *v = field(o, name);
  return cJSON_IsObject(v) ? v : NULL;
}

const cJSON *field_list(const cJSON *o, const char *name) {
  const cJSON *v = field(o, name);
  return cJSON_IsArray(v) ? v : NULL;
}

const char *field_text(const cJSON *o, const char *name) {
  const char *text = cJSON_GetStringValue(field(o, name));
  return text ? text : "";
}

const char *field_id(const cJSON *o, const char *name) {
  const char *text = field_text(o, name);
  const size_t digits = strspn(text, DIGITS);
  return digits <= 20 && !text[digits] && text[0] != '0' ? text : "";
}

bool field_signed(const cJSON *o, const char *name, double *out) {
  const cJSON *v = field(o, name);
  if (!cJSON_IsNumber(v) || !(v->valuedouble >= -NUMBER_MAX && v->valuedouble <= NUMBER_MAX)) return false;
  *out = v->valuedouble;
  return true;
}

double field_number(const cJSON *o, const char *name) {
  double v;
  return field_signed(o, name, &v) && v >= 0 ? v : FIELD_UNKNOWN;
}

bool field_true(const cJSON *o, const char *name) {
  return cJSON_IsTrue(field(o, name));
}

bool field_false(const cJSON *o, const char *name) {
  return cJSON_IsFalse(field(o, name));
}

bool field_is(const cJSON *o, const char *name, const char *text) {
  return strcmp(field_text(o, name), text) == 0;
}

const cJSON *field_find(const cJSON *o, const char *list, const char *key, const char *text) {
  const cJSON *all = field_list(o, list);
  for (const cJSON *one = all && *text ? all->child : NULL; one; one = one->next)
    if (field_is(one, key, text)) return one;
  return NULL;
}

bool field_has_record(const cJSON *status) {
  return field_number(field_object(status, "membership"), "version") > 0;
}

const cJSON *field_member(const cJSON *status, const char *id) {
  const cJSON *quorum = field_object(status, "quorum"), *voter = field_find(quorum, "peers", "node_id", id);
  return voter ? voter : field_find(quorum, "learners", "node_id", id);
}

const cJSON *field_membership_entry(const cJSON *status, const char *id) {
  return field_find(field_object(status, "membership"), "members", "node_id", id);
}

static bool has(const cJSON *o, const char *field) {
  return cJSON_GetObjectItemCaseSensitive(o, field) != NULL;
}

static bool text_begins(const cJSON *o, const char *field, const char *start) {
  return strncmp(field_text(o, field), start, strlen(start)) == 0;
}

enum link_end field_link_end(const cJSON *o, const char *field, const char *text) {
  const bool older = !has(o, field);
  if (older ? strstr(text, FOLLOWER_GAVE_UP) != NULL : field_is(o, field, link_end_name(LINK_END_GAVE_UP)))
    return LINK_END_GAVE_UP;
  if (older ? strstr(text, "DW_DIVERGED") != NULL : field_is(o, field, link_end_name(LINK_END_DIVERGED)))
    return LINK_END_DIVERGED;
  return LINK_END_OTHER;
}

static const char *older_failover_state(const cJSON *status) {
  if (!*field_text(status, "failover") || text_begins(status, "failover", "unknown")) return "unknown";
  if (text_begins(status, "failover", "ready")) return "ready";
  if (text_begins(status, "failover", "only one member")) return "one-voter";
  return text_begins(status, "failover", "no --peers") ? "no-peers" : "not-ready";
}

bool field_failover_is(const cJSON *status, const char *state) {
  if (has(status, "failover_state")) return field_is(status, "failover_state", state);
  return strcmp(older_failover_state(status), state) == 0;
}

bool field_failover_may_lose(const cJSON *status) {
  if (has(status, "failover_may_lose_writes")) return field_true(status, "failover_may_lose_writes");
  return strstr(field_text(status, "failover"), "may lose writes") != NULL;
}

bool field_held_back(const cJSON *coordinator) {
  if (has(coordinator, "held_back")) return field_true(coordinator, "held_back");
  return text_begins(coordinator, "decision", "held-back");
}

double field_end_of_epoch(const cJSON *status, double epoch) {
  const cJSON *one, *list = field_list(status, "epochs");
  cJSON_ArrayForEach(one, list) {
    if (field_number(one, "epoch") == epoch)
      return one->next ? field_number(one->next, "start_lsn") : field_number(status, "written_lsn");
  }
  return FIELD_UNKNOWN;
}

bool field_uses_regions(const cJSON *status) {
  return field_number(field_object(status, "membership"), "ack_regions") > 0;
}

bool field_region_out_of_sync(const cJSON *status, const char *region) {
  const cJSON *regions = field_object(status, "regions");
  return !field_is(regions, "protection", "unknown") &&
         field_false(field_find(regions, "list", "name", region), "in_sync");
}

bool field_lacks_region(const cJSON *status, const cJSON *member) {
  /* A follower's own region is known as soon as it connects, and reaches `membership` a moment later. */
  const cJSON *follower = field_find(status, "followers", "node_id", field_id(member, "node_id"));
  return member && field_uses_regions(status) && !*field_text(member, "region") && !*field_text(follower, "region");
}

static bool is_label(const char *text) {
  return node_name_valid(text) || (strlen(text) < NODE_LABEL_BYTES && field_is_address(text));
}

const char *field_node_label(const cJSON *status, const char *id) {
  const cJSON *member = field_find(status, "members", "node_id", id);
  const cJSON *peer = field_member(status, id);
  const char *const labels[] = {field_is(status, "node_id", id) ? field_text(status, "name") : "",
                                field_is(status, "primary_node", id) ? field_text(status, "primary_name") : "",
                                field_text(field_find(status, "followers", "node_id", id), "name"),
                                field_text(member, "name"),
                                field_text(peer, "name"),
                                field_text(member, "address"),
                                field_text(peer, "address")};
  for (size_t i = 0; *id && i < sizeof labels / sizeof *labels; i++)
    if (is_label(labels[i])) return labels[i];
  return id;
}

bool field_gets_log(const cJSON *o, const char *name) {
  return field_is(o, name, "streaming") || field_is(o, name, "catching-up");
}

bool field_connected(const cJSON *follower) {
  return field_gets_log(follower, "state") || field_is(follower, "state", "bootstrapping");
}

bool field_is_status(const cJSON *o) {
  return cJSON_IsString(field(o, "role"));
}

bool field_is_address(const char *text) {
  static const char allowed[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ" DIGITS ".:-_[]%";
  struct address a;
  const size_t n = strspn(text, allowed);
  if (!n || text[n] || n >= ADDRESS_BYTES || text[0] == '-' || address_parse(text, &a)) return false;
  return a.host[0] && strcmp(a.host, "0.0.0.0") != 0 && strcmp(a.host, "::") != 0 && strcmp(a.port, "0") != 0;
}

struct words words_time(double ms) {
  struct words w = {"unknown"};
  if (ms < 0) return w;
  if (ms < 999.5)
    snprintf(w.text, sizeof w.text, "%.0f ms", ms);
  else if (ms < 120e3)
    snprintf(w.text, sizeof w.text, "%.1f s", ms / 1e3);
  else if (ms < 7200e3)
    snprintf(w.text, sizeof w.text, "%.0f min", ms / 60e3);
  else if (ms < 172800e3)
    snprintf(w.text, sizeof w.text, "%.1f h", ms / 3600e3);
  else
    snprintf(w.text, sizeof w.text, "%.0f days", ms / 86400e3);
  return w;
}

struct words words_bytes(double bytes) {
  struct words w = {"unknown"};
  if (bytes >= 0) text_bytes(w.text, sizeof w.text, bytes);
  return w;
}
