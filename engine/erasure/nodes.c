/* See nodes.h. The logged roster's key is "n" and the cluster's id, so a restored cluster begins with an empty one. */
#include "engine/erasure/nodes.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/collections/records.h"
#include "engine/commit/batch_v2.h"
#include "engine/erasure/internal.h"
#include "engine/format/format_upgrade_policy.h"
#include "engine/role/known_nodes_run.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

/* ---- what other nodes have reported ---------------------------------------------------------------- */

/* Requires the module's mu. Returns report_count for an unknown node. */
static size_t find_report(const struct erasures *x, uint64_t node_id) {
  size_t i = 0;
  while (i < x->report_count && x->reports[i].node_id != node_id) i++;
  return i;
}

void erasures_note_node(dw_engine *e, uint64_t node_id, dw_lsn purged_lsn) {
  struct erasures *x = erasures_of(e);
  pthread_mutex_lock(&x->mu);
  size_t i = find_report(x, node_id);
  if (i == KNOWN_NODES_MAX) i = node_id % KNOWN_NODES_MAX; /* the other node reports again when it reconnects */
  if (i < x->report_count || purged_lsn) {
    x->reports[i].node_id = node_id;
    x->reports[i].purged_lsn = purged_lsn;
    x->report_count += i == x->report_count;
  }
  pthread_mutex_unlock(&x->mu);
}

static dw_lsn node_purged_lsn(dw_engine *e, uint64_t node_id) {
  struct erasures *x = erasures_of(e);
  pthread_mutex_lock(&x->mu);
  const size_t i = find_report(x, node_id);
  const dw_lsn lsn = i < x->report_count ? x->reports[i].purged_lsn : 0;
  pthread_mutex_unlock(&x->mu);
  return lsn;
}

/* ---- the logged roster ----------------------------------------------------------------------------- */

struct roster_key {
  uint8_t bytes[1 + sizeof(struct hash128)];
};

static struct roster_key roster_key(dw_engine *e) {
  struct roster_key key = {{'n'}};
  struct engine_identity id;
  engine_identity(e, &id);
  memcpy(key.bytes + 1, id.cluster_id.b, sizeof id.cluster_id.b);
  return key;
}

static int decode(void *roster, const char *value, size_t n) {
  return roster_decode(value, n, roster);
}

int erasure_roster_applied(dw_engine *e, struct roster *out) {
  const struct roster_key key = roster_key(e);
  out->count = 0;
  const int rc = engine_look(e, NULL, NS_ERASURES, key.bytes, sizeof key.bytes, decode, out);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

int erasure_roster_cache(dw_engine *e) {
  struct erasures *x = erasures_of(e);
  struct roster *next = malloc(sizeof *next), *unused = next;
  const int rc = next ? erasure_roster_applied(e, next) : dw_fail_nomem(sizeof *next);
  if (rc == DW_OK) {
    pthread_mutex_lock(&x->mu);
    unused = x->roster;
    x->roster = next;
    pthread_mutex_unlock(&x->mu);
  }
  free(unused);
  return rc;
}

struct update {
  struct roster_key key;
  const struct roster *additions;
  struct roster logged;
};

static int decide_update(void *arg, struct write_view *v, dw_batch *out) {
  const struct keyspace k = {.log = v};
  struct update *u = arg;
  struct erasure_summary s;
  struct value_head head;
  struct buf value = {0};
  u->logged.count = 0;
  int rc = keyspace_get(&k, NS_ERASURES, (struct slice){u->key.bytes, sizeof u->key.bytes}, &head, &value);
  if (rc == DW_OK) rc = roster_decode(value.data, value.len, &u->logged);
  if (rc == DW_NOT_FOUND) rc = DW_OK;
  (void)roster_merge(&u->logged, u->additions);
  value.len = 0;
  if (rc == DW_OK) rc = roster_encode(&u->logged, &value);
  if (rc == DW_OK) rc = batch_put_in(out, NS_ERASURES, u->key.bytes, sizeof u->key.bytes, value.data, value.len);
  buf_free(&value);
  if (rc || (rc = erasure_summary_get(&k, &s))) return rc;
  s.changed_lsn = write_view_lsn(v);
  return erasure_summary_put(out, &s);
}

int erasure_roster_log(dw_engine *e, struct gathered_facts *g, dw_lsn finished_lsn) {
  struct update *u = malloc(sizeof *u);
  if (!u) return dw_fail_nomem(sizeof *u);
  u->key = roster_key(e);
  u->additions = &g->roster;
  for (struct roster_node *n = g->roster.node; n < g->roster.node + g->roster.count; n++)
    n->purged_lsn = n->returned_lsn = greatest(finished_lsn, n->forgotten ? node_purged_lsn(e, n->id) : 0);
  const dw_write_options options = {.durability = DW_DURABILITY_DISK};
  const int rc = conditional_write(e, &options, NULL, &(struct conditional_write){decide_update, u}, NULL);
  free(u);
  return rc;
}

int erasures_each_unpurged_node(dw_engine *e, unpurged_node_fn visit, void *arg) {
  struct erasure_set all = {0};
  struct roster *roster = malloc(sizeof *roster);
  if (!roster) return dw_fail_nomem(sizeof *roster);
  int rc = erasures_changed(e, NULL, &(dw_lsn){0}, &all);
  if (rc == DW_OK) rc = erasure_roster_applied(e, roster);
  for (uint32_t i = 0; rc == DW_OK && i < roster->count; i++) {
    const struct roster_node *n = &roster->node[i];
    uint64_t count = 0;
    for (size_t k = 0; k < erasure_set_count(&all); k++) count += erasure_lacks_node(erasure_set_at(&all, k), n);
    if (count) rc = visit(arg, n, count);
  }
  buf_free(&all.bytes);
  free(roster);
  return rc;
}

/* ---- whom to wait for ------------------------------------------------------------------------------ */

struct own_nodes {
  struct known_nodes known;
  struct roster roster;
};

static struct own_nodes *own_nodes(dw_engine *e) {
  struct own_nodes *own = malloc(sizeof *own);
  if (!own) return NULL;
  engine_known_nodes(e, &own->known);
  known_roster(e, &own->roster);
  return own;
}

dw_lsn erasures_report(dw_engine *e, enum node_contact (*contact)(void *arg, uint64_t node_id), void *arg) {
  struct erasures *x = erasures_of(e);
  dw_lsn lowest = erasures_purged_lsn(e);
  struct own_nodes *own = lowest ? own_nodes(e) : NULL;
  if (!own) return 0;
  const uint64_t wall_ns = engine_env(e)->ops->wall_ns(engine_env(e));
  uint64_t slowest = 0;
  for (const struct roster_node *n = own->roster.node; n < own->roster.node + own->roster.count; n++) {
    const struct known_node *k = known_nodes_find(&own->known, n->id);
    const enum node_contact how = contact(arg, n->id);
    const dw_lsn lsn = node_purged_lsn(e, n->id);
    /* Of two equal nodes, the absent one is the cause: the other may only be waiting for it. */
    const bool slower = lsn < lowest || (lsn == lowest && slowest && how == CONTACT_NONE);
    pthread_mutex_lock(&x->mu);
    if (slower && erasure_answers_for(n, how, k && k->follower && !k->peer, x->roster, wall_ns))
      lowest = lsn, slowest = n->id;
    pthread_mutex_unlock(&x->mu);
  }
  pthread_mutex_lock(&x->mu);
  x->slowest_follower = slowest;
  pthread_mutex_unlock(&x->mu);
  free(own);
  return lowest;
}

bool erasure_find_unknown_peer(dw_engine *e, char address[KNOWN_ADDRESS_BYTES]) {
  struct upgrade_decision nodes;
  if (engine_voters(e) || !engine_options(e)->peers) return false; /* a membership record has the voters' ids */
  known_check_feature(e, BLOCK_FEATURE_ERASURE, &nodes);
  for (const struct upgrade_node *n = nodes.node; n < nodes.node + nodes.count; n++) {
    if (n->node_id) continue;
    snprintf(address, KNOWN_ADDRESS_BYTES, "%s", n->address);
    return true;
  }
  return false;
}

/* A node counts until it is removed or forgotten, however long it has been away: its disk still holds the keys. A
 * follower lists only the node that delays its report, and keeps no log for it. */
int erasure_gather_nodes(dw_engine *e, uint64_t slowest_follower, struct gathered_facts *g) {
  const bool primary = engine_is_primary(e);
  const uint64_t wall_ns = engine_env(e)->ops->wall_ns(engine_env(e));
  struct engine_identity self;
  engine_identity(e, &self);
  g->roster.count = 0;
  const int rc = primary ? erasure_roster_applied(e, &g->roster) : DW_OK;
  if (rc) return rc;
  if (primary) known_roster_import(e, &g->roster); /* so that an operator can forget its nodes here */
  struct own_nodes *own = own_nodes(e);
  if (!own) return dw_fail_nomem(sizeof *own);
  g->roster_changed = roster_merge(&g->roster, &own->roster);
  if (g->roster.count)
    g->roster_changed |= roster_set(&g->roster, self.node_id, engine_options(e)->listen, false, wall_ns);
  for (const struct roster_node *n = g->roster.node; n < g->roster.node + g->roster.count; n++) {
    if (n->id == self.node_id || (primary ? n->forgotten : n->id != slowest_follower)) continue;
    const struct known_node *k = known_nodes_find(&own->known, n->id);
    struct erasure_node *node = &g->nodes[g->facts.node_count++];
    *node = (struct erasure_node){
        .id = n->id,
        .purged_lsn = node_purged_lsn(e, n->id),
        .applied_lsn = k ? k->applied_lsn : 0,
        .expected = primary && k && known_node_expected(k, wall_ns, engine_live_options(e)->retain_ms, false)};
    memcpy(node->address, n->address, sizeof node->address);
  }
  free(own);
  if (primary) (void)erasure_find_unknown_peer(e, g->facts.unknown_peer);
  return DW_OK;
}
