/* See format_upgrade_policy.h. */
#include "engine/format/format_upgrade_policy.h"

#include <stdio.h>
#include <string.h>

#define SEPARATORS ", \t\n"

static void ask(const struct upgrade_question *q, struct upgrade_verdict *v, const struct upgrade_node *who,
                uint8_t all_read, bool holders) {
  const bool holds = !q->finish && all_read < q->format;
  if (holds != holders) return;
  v->holders += holds;
  v->readers += who->reads >= q->format;
  if (v->count == UPGRADE_NODES_MAX) return;
  v->node[v->count] = *who;
  v->node[v->count].holds = holds;
  v->node[v->count++].behind = holds && who->reads >= q->format;
}

/* Returns true if the peer with this address in `peers` has ever answered. Known addresses may be truncated. */
static bool answered(const struct known_nodes *l, const char *name, size_t n) {
  if (n > KNOWN_ADDRESS_BYTES - 1) n = KNOWN_ADDRESS_BYTES - 1;
  for (uint32_t i = 0; i < l->count; i++)
    if (l->node[i].peer && strncmp(l->node[i].address, name, n) == 0 && !l->node[i].address[n]) return true;
  return false;
}

static bool is(const char *address, const char *name, size_t n) {
  return address && strncmp(address, name, n) == 0 && !address[n];
}

static void ask_strangers(const struct upgrade_question *q, struct upgrade_verdict *v, bool holders) {
  const char *at = q->peers ? q->peers : "";
  while (*(at += strspn(at, SEPARATORS))) {
    const size_t n = strcspn(at, SEPARATORS);
    struct upgrade_node who = {0};
    snprintf(who.address, sizeof who.address, "%.*s", (int)n, at);
    if (!is(q->listen, at, n) && !answered(q->known, at, n)) ask(q, v, &who, 0, holders);
    at += n;
  }
}

static void ask_known(const struct upgrade_question *q, struct upgrade_verdict *v, bool holders) {
  for (uint32_t i = 0; i < q->known->count; i++) {
    const struct known_node *k = &q->known->node[i];
    if (!known_node_expected(k, q->wall_ns, q->retain_ms, q->peers != NULL)) continue;
    struct upgrade_node who = {.node_id = k->node_id, .reads = k->reads};
    memcpy(who.address, k->address, sizeof who.address);
    ask(q, v, &who, k->all_read, holders);
  }
}

void upgrade_judge(const struct upgrade_question *q, struct upgrade_verdict *v) {
  *v = (struct upgrade_verdict){.unsure = q->unsure && !q->finish};
  for (int holders = 1; holders >= 0; holders--) {
    ask_known(q, v, holders);
    ask_strangers(q, v, holders);
  }
  v->may = !v->holders && !v->unsure;
}

const char *upgrade_holders(const struct upgrade_verdict *v, char out[UPGRADE_TEXT_BYTES]) {
  const struct upgrade_node *who = &v->node[0];
  const char *at = who->address[0] ? who->address : "address unknown";
  char more[40] = "";
  out[0] = '\0';
  if (v->holders > 1) snprintf(more, sizeof more, ", and %u more nodes", v->holders - 1);
  if (v->holders && !who->node_id)
    snprintf(out, UPGRADE_TEXT_BYTES, "the node at %s, which has never responded%s", at, more);
  else if (v->holders && !who->reads)
    snprintf(out, UPGRADE_TEXT_BYTES, "node %llu (%s), which has not reported support for format 2%s",
             (unsigned long long)who->node_id, at, more);
  else if (v->holders && who->behind)
    snprintf(out, UPGRADE_TEXT_BYTES, "a follower of node %llu (%s); see that node's status%s",
             (unsigned long long)who->node_id, at, more);
  else if (v->holders)
    snprintf(out, UPGRADE_TEXT_BYTES, "node %llu (%s), which supports only formats up to %u%s",
             (unsigned long long)who->node_id, at, who->reads, more);
  else if (v->unsure)
    snprintf(out, UPGRADE_TEXT_BYTES, "possible unknown followers from before this node kept a list of its followers");
  return out;
}
