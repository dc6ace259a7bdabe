/* Finds the members of the cluster, and talks to them. See drill.h. */
#include <stdarg.h>
#include <string.h>

#include "replication/cli/status_query.h"
#include "replication/cli/cluster/member.h"
#include "replication/cli/drill/drill.h"
#include "replication/cli/request.h"
#include "replication/server/resp/client/dial.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

static int call(const struct drill_node *n, const char *words, struct buf *reply) {
  if (!n->address[0])
    return dw_fail(DW_NOT_FOUND, "its client address is unknown, so it is down or has no --resp port");
  return cli_request(n->address, DRILL_CALL_MS, words, reply);
}

int drill_node_send(const struct drill_node *n, const char *fmt, ...) {
  char words[200];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(words, sizeof words, fmt, ap);
  va_end(ap);
  return call(n, words, NULL);
}

/* The caller deletes *status, which is NULL after an error. */
static int fetch_status(const struct drill_node *n, cJSON **status) {
  struct buf json = {0};
  const int rc = call(n, "DW.STATUS", &json);
  *status = rc ? NULL : status_query_parse(n->address, (const char *)json.data);
  buf_free(&json);
  return rc || *status ? rc : DW_CORRUPT;
}

void drill_node_refresh(struct drill_node *n) {
  cJSON_Delete(n->status);
  if (fetch_status(n, &n->status) == DW_OK && !field_is(n->status, "node_id", n->id)) {
    cJSON_Delete(n->status);
    n->status = NULL;
    dw_fail(DW_INVALID, "another node answers at %s", n->address);
  }
  if (!n->status) dw_error_copy(n->error, sizeof n->error);
}

void drill_cluster_refresh(struct drill_cluster *c) {
  for (size_t i = 0; i < c->count; i++) drill_node_refresh(&c->node[i]);
}

void drill_cluster_free(struct drill_cluster *c) {
  for (size_t i = 0; i < c->count; i++) cJSON_Delete(c->node[i].status);
}

/* `from` is the address of the node that reported the member. */
static void add_member(struct drill_cluster *c, const cJSON *member, const char *from) {
  struct drill_node *n = &c->node[c->count++];
  snprintf(n->id, sizeof n->id, "%s", field_id(member, "node_id"));
  text_clean(n->name, sizeof n->name, field_text(member, *field_text(member, "name") ? "name" : "address"));
  text_clean(n->region, sizeof n->region, field_text(member, "region"));
  if (!member_reachable_address(field_text(member, "client_address"), from, n->address)) n->address[0] = '\0';
}

/* Lists the members as the node at `from` knows them, with that node first. */
static int add_members(struct drill_cluster *c, const cJSON *status, const char *from) {
  const cJSON *self = field_membership_entry(status, field_id(status, "node_id")), *member;
  const cJSON *members = field_list(field_object(status, "membership"), "members");
  if (!self) return dw_fail(DW_UNSUPPORTED, "%s runs an older release that does not support drills", from);
  add_member(c, self, from);
  if (!dial_is_local(from) || !c->node[0].address[0]) snprintf(c->node[0].address, ADDRESS_BYTES, "%s", from);
  cJSON_ArrayForEach(member, members) {
    if (member != self && c->count < DRILL_NODES) add_member(c, member, from);
  }
  return DW_OK;
}

int drill_cluster_find(struct drill_cluster *c, const char *node, const struct drill_node **successor) {
  struct member_session s = {.node = node, .began_ms = monotonic_ms()};
  char address[ADDRESS_BYTES];
  int rc = member_find_primary(&s);
  if (rc == DW_OK) rc = add_members(c, s.status, s.primary);
  const cJSON *chosen = rc == DW_OK ? member_choose_successor(&s, address) : NULL;
  for (size_t i = 1; i < c->count; i++)
    if (chosen && field_is(chosen, "node_id", c->node[i].id)) *successor = &c->node[i];
  cJSON_Delete(s.status);
  drill_cluster_refresh(c);
  return rc;
}

int drill_cluster_list(struct drill_cluster *c, const char *node) {
  struct drill_node named = {0};
  cJSON *status;
  snprintf(named.address, sizeof named.address, "%s", node);
  int rc = fetch_status(&named, &status);
  if (rc == DW_OK) rc = add_members(c, status, node);
  if (rc == DW_OK) memcpy(c->node[0].address, named.address, sizeof named.address);
  cJSON_Delete(status);
  return rc;
}
