/* See format_upgrade_policy.h. */
#include "engine/format/format_upgrade_policy.h"

#include <stdio.h>
#include <string.h>

#include "wal/format.h"

#define SEPARATORS ", \t\n"

static bool supports(const struct upgrade_input *q, uint8_t reads, uint32_t features) {
  return reads >= q->format && !(q->feature & ~features);
}

/* `all_support` is true if the node and all of its followers support the upgrade. */
static void check_node(const struct upgrade_input *q, struct upgrade_decision *v, const struct upgrade_node *who,
                       bool all_support, bool blockers) {
  const bool holds = !q->finish && !all_support;
  if (holds != blockers) return;
  v->blockers += holds;
  v->readers += supports(q, who->reads, who->features);
  if (v->count == UPGRADE_NODES_MAX) return;
  v->node[v->count] = *who;
  v->node[v->count].holds = holds;
  v->node[v->count++].behind = holds && supports(q, who->reads, who->features);
}

static bool is(const char *address, const char *name, size_t n) {
  return address && strncmp(address, name, n) == 0 && !address[n];
}

/* Returns true if the peer with this address in `peers` has ever answered or has connected as a follower. A peer that
 * starts after this node connects before this node can ask it. Known addresses may be truncated. */
static bool answered(const struct upgrade_input *q, const char *name, size_t n) {
  if (n > KNOWN_ADDRESS_BYTES - 1) n = KNOWN_ADDRESS_BYTES - 1;
  for (uint32_t i = 0; i < q->known->count; i++) {
    const struct known_node *k = &q->known->node[i];
    if (k->peer && is(k->address, name, n)) return true;
    if (is(k->listen, name, n) && known_node_expected(k, q->wall_ns, q->retain_ms, true)) return true;
  }
  return false;
}

static void check_unanswered_peers(const struct upgrade_input *q, struct upgrade_decision *v, bool blockers) {
  const char *at = q->peers ? q->peers : "";
  while (*(at += strspn(at, SEPARATORS))) {
    const size_t n = strcspn(at, SEPARATORS);
    struct upgrade_node who = {0};
    snprintf(who.address, sizeof who.address, "%.*s", (int)n, at);
    if (!is(q->listen, at, n) && !answered(q, at, n)) check_node(q, v, &who, false, blockers);
    at += n;
  }
}

static void check_known_nodes(const struct upgrade_input *q, struct upgrade_decision *v, bool blockers) {
  for (uint32_t i = 0; i < q->known->count; i++) {
    const struct known_node *k = &q->known->node[i];
    if (!known_node_expected(k, q->wall_ns, q->retain_ms, q->peers != NULL)) continue;
    struct upgrade_node who = {.node_id = k->node_id, .reads = k->reads, .features = k->features};
    memcpy(who.address, k->address, sizeof who.address);
    check_node(q, v, &who, supports(q, k->all_read, k->shared_features), blockers);
  }
}

void upgrade_evaluate(const struct upgrade_input *q, struct upgrade_decision *v) {
  *v = (struct upgrade_decision){.feature = q->feature, .unsure = q->unsure && !q->finish};
  for (int blockers = 1; blockers >= 0; blockers--) {
    check_known_nodes(q, v, blockers);
    check_unanswered_peers(q, v, blockers);
  }
  v->may = !v->blockers && !v->unsure;
}

const char *upgrade_describe_blockers(const struct upgrade_decision *v, char out[UPGRADE_TEXT_BYTES]) {
  const struct upgrade_node *who = &v->node[0];
  const char *at = who->address[0] ? who->address : "address unknown";
  char more[40] = "";
  out[0] = '\0';
  if (v->blockers > 1) snprintf(more, sizeof more, ", and %u more node%s", v->blockers - 1, v->blockers > 2 ? "s" : "");
  if (v->blockers && !who->node_id)
    snprintf(out, UPGRADE_TEXT_BYTES, "the node at %s, which has never responded%s", at, more);
  else if (v->blockers && v->feature && !who->behind)
    snprintf(out, UPGRADE_TEXT_BYTES, "node %llu (%s), which has not reported support for '%.40s'%s",
             (unsigned long long)who->node_id, at, block_feature_names(v->feature).text, more);
  else if (v->blockers && !who->reads)
    snprintf(out, UPGRADE_TEXT_BYTES, "node %llu (%s), which has not reported support for format 2%s",
             (unsigned long long)who->node_id, at, more);
  else if (v->blockers && who->behind)
    snprintf(out, UPGRADE_TEXT_BYTES, "a follower of node %llu (%s); see that node's status%s",
             (unsigned long long)who->node_id, at, more);
  else if (v->blockers)
    snprintf(out, UPGRADE_TEXT_BYTES, "node %llu (%s), which supports only formats up to %u%s",
             (unsigned long long)who->node_id, at, who->reads, more);
  else if (v->unsure)
    snprintf(out, UPGRADE_TEXT_BYTES,
             "possible unknown followers: an offline follower may have last connected "
             "before this node kept a list of its followers (the list is new or was lost)");
  return out;
}
