/* See topology.h. */
#include "replication/server/resp/shards/topology.h"

#include <stdio.h>

#include "engine/core/engine.h"
#include "engine/shard/shard.h"
#include "replication/membership/members.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/role.h"
#include "replication/server/resp/server_state.h"

#define HAND_OVER_WAIT_MS 250u

const struct shard_map *topology_map(struct resp_loop *l) {
  const uint64_t changes = shard_changes(l->s->e);
  if (l->shard_map && l->shard_map_changes == changes) return l->shard_map;
  if (!l->shard_map && !(l->shard_map = shard_map_create())) return NULL;
  shard_map_copy(l->s->e, l->shard_map);
  l->shard_map_changes = changes;
  return l->shard_map;
}

bool topology_awaits_hand_over(struct conn *c) {
  const struct shard_map *map = topology_map(c->l);
  return map && map->import.phase == IMPORT_READY && wait_more(c, HAND_OVER_WAIT_MS);
}

const char *topology_own_address(const dw_status *v) {
  for (uint32_t i = 0; i < v->member_count; i++)
    if (v->members[i].node_id == v->node_id) return v->members[i].client_address;
  return "";
}

/* A former primary may still name itself. */
static const char *primary_in(const dw_status *v) {
  if (view_is_master(v)) return topology_own_address(v);
  return v->primary_node != v->node_id ? v->primary_client : "";
}

const char *topology_own_primary(struct resp_loop *l) {
  const dw_status *v = loop_view(l, false);
  return primary_in(v->role == server_role(l->s) ? v : loop_view(l, true));
}

void topology_node_id(const struct shard_map *map, unsigned index, uint64_t node_id, char out[CLUSTER_ID_BYTES]) {
  const char *name = map->shards[index].name;
  const struct hash128 shard = hash128_pair(&map->deployment, sizeof map->deployment, name, strlen(name));
  char digits[33];
  hash128_hex(&shard, digits);
  snprintf(out, CLUSTER_ID_BYTES, "%.24s%016llx", digits, (unsigned long long)node_id);
}

void topology_shard_id(const struct shard_map *map, unsigned index, char out[CLUSTER_ID_BYTES]) {
  topology_node_id(map, index, UINT64_MAX, out);
}

bool topology_set_address(struct conn *c, const char *address, struct cluster_node *out) {
  char reachable[DW_ADDRESS_BYTES];
  conn_reach(c, address, reachable);
  return address_split(reachable, out->host, &out->port);
}

bool topology_primary(struct conn *c, const struct shard_map *map, unsigned index, struct cluster_node *out) {
  if (index == map->self) return topology_set_address(c, topology_own_primary(c->l), out);
  struct shard_view view;
  shard_peers_view(c->s->e, &map->shards[index], &view);
  if (!view.is_reachable) shard_peers_poll_now(c->s->e);
  /* A shard that has given its slots away knows their owners, for as long as it runs. */
  if (shard_entry_is_removed_by_force(&map->shards[index]) || (map->shards[index].is_removed && !view.is_reachable))
    return false;
  return address_split(view.primary.address, out->host, &out->port);
}

/* ---- all nodes of a shard -------------------------------------------------------------------------- */

static void add_node(struct conn *c, const struct shard_map *map, unsigned index, const struct shard_node *node,
                     bool is_online, struct cluster_shard *shard) {
  struct cluster_node *out = &shard->nodes[shard->count++];
  *out = (struct cluster_node){.applied_lsn = node->applied_lsn, .is_online = is_online};
  out->is_myself = index == map->self && node->id == loop_view(c->l, false)->node_id;
  topology_node_id(map, index, node->id, out->id);
  if (index == map->self)
    out->is_online &= topology_set_address(c, node->address, out);
  else
    out->is_online &= address_split(node->address, out->host, &out->port);
}

static struct shard_node node_at(uint64_t id, const char *address, dw_lsn applied_lsn) {
  struct shard_node node = {.id = id, .applied_lsn = applied_lsn};
  snprintf(node.address, sizeof node.address, "%s", address);
  return node;
}

/* A former primary names no successor between its demotion and its first contact with it. It has already redirected
 * clients to the node that it has voted for. */
static void name_successor(dw_engine *e, const dw_status *v, struct shard_view *view) {
  struct msg_members known;
  members_known_get(e, &known);
  const struct msg_member *successor = v->promised_node != v->node_id ? members_find(&known, v->promised_node) : NULL;
  if (successor && successor->client[0]) view->primary = node_at(successor->node_id, successor->client, 0);
}

/* The cached view may be older than a change of roles, but it must not contradict a MOVED reply. */
static void update_primary(dw_engine *e, const dw_status *v, struct shard_view *view) {
  const char *address = primary_in(v);
  if (view_is_master(v)) {
    view->primary = node_at(v->node_id, address, v->applied_lsn);
    view->epoch = v->epoch;
    view->is_reachable = true;
  } else if (*address && strcmp(address, view->primary.address) != 0) {
    view->primary = node_at(v->primary_node, address, 0);
  } else if (!*address && view->primary.id == v->node_id) {
    name_successor(e, v, view);
  }
}

/* A primary that only a follower has named has no id. */
static bool is_primary_of(const struct shard_view *view, const struct shard_node *node) {
  return view->primary.id ? node->id == view->primary.id : strcmp(node->address, view->primary.address) == 0;
}

void topology_shard(struct conn *c, const struct shard_map *map, unsigned index, struct cluster_shard *out) {
  struct shard_view view;
  shard_peers_view(c->s->e, &map->shards[index], &view);
  if (index == map->self) update_primary(c->s->e, loop_view(c->l, true), &view);
  if (!view.is_reachable) shard_peers_poll_now(c->s->e);
  out->count = 0;
  out->term = epoch_term(view.epoch);
  add_node(c, map, index, &view.primary, view.is_reachable, out);
  bool has_myself = out->nodes[0].is_myself;
  for (unsigned i = 0; i < view.node_count; i++) {
    if (is_primary_of(&view, &view.nodes[i])) continue;
    add_node(c, map, index, &view.nodes[i], true, out);
    has_myself |= out->nodes[out->count - 1].is_myself;
  }
  if (index != map->self || has_myself) return;
  const dw_status *v = loop_view(c->l, false);
  const struct shard_node myself = node_at(v->node_id, topology_own_address(v), v->applied_lsn);
  add_node(c, map, index, &myself, false, out);
}
