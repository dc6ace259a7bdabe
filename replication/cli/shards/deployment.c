/* See deployment.h. */
#include "replication/cli/shards/deployment.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/cli/cluster/member.h"
#include "replication/cli/feed/feed_nodes.h"
#include "replication/cli/request.h"
#include "replication/client/node_info.h"
#include "replication/client/primary_search.h"
#include "replication/server/resp/client/call.h"

#define ASK_MS 5000u

/* ---- one cluster ------------------------------------------------------------------------------------- */

struct search {
  struct feed_nodes seeds;
  char cluster[DW_CLUSTER_ID_BYTES]; /* "" accepts any */
  uint64_t min_epoch;
  char *primary;
};

static int judge_node(struct search *s, const char *address, dw_bytes info, char hint[ADDRESS_BYTES]) {
  char reported[ADDRESS_BYTES], reachable[MSG_ADDRESS_BYTES];
  switch (node_info_standing(info, s->cluster, s->min_epoch)) {
  case NODE_IS_PRIMARY: snprintf(s->primary, ADDRESS_BYTES, "%s", address); return DW_OK;
  case NODE_IN_OTHER_CLUSTER:
    if (!node_info_value(info, "dw_shard_changes").data)
      return dw_fail(DW_INVALID, "%s belongs to another cluster, which is not a shard", address);
    return dw_fail(
        DW_INVALID,
        "%s belongs to another cluster; if it was restored, run dabbawal shard confirm %s, followed by a node "
        "of each other restored shard",
        address, address);
  case NODE_IS_REPLACED: return dw_fail(DW_READ_ONLY, "%s is a primary that has been replaced", address);
  case NODE_IS_FOLLOWER: break;
  }
  if (node_info_text(info, "dw_primary", reported, sizeof reported) &&
      member_reachable_address(reported, address, reachable))
    snprintf(hint, ADDRESS_BYTES, "%s", reachable);
  return dw_fail(DW_READ_ONLY, "%s does not know of a working primary", address);
}

static int ask_node(void *arg, struct primary_search *search) {
  struct search *s = arg;
  const char *address = search->hops ? search->address : s->seeds.at[search->seed];
  struct buf info = {0};
  int rc = cli_request(address, ASK_MS, "INFO replication", &info);
  if (rc == DW_OK) rc = judge_node(s, address, (dw_bytes){info.data, info.len}, search->hint);
  buf_free(&info);
  return rc;
}

int cluster_find_primary(const char *node, const struct shard_history *history, char primary[ADDRESS_BYTES]) {
  struct search s = {.primary = primary, .min_epoch = history ? history->gap_epoch : 0};
  primary[0] = 0;
  if (history) hash128_hex(&history->cluster_id, s.cluster);
  const int rc = feed_nodes_init(&s.seeds, node);
  return rc ? rc : primary_search_run(&(struct primary_search){.seeds = s.seeds.count, .max_hops = 1}, ask_node, &s);
}

/* A router passes on the map of a shard, but presents itself as a standalone server. */
static bool is_router(struct resp_client *client) {
  dw_bytes info;
  return resp_client_ask(client, WORDS("INFO", "cluster"), &info) == DW_OK &&
         !node_info_number(info, "cluster_enabled");
}

int server_read_map(const char *address, unsigned timeout_ms, struct shard_map **out, bool *from_router) {
  struct resp_client *client = NULL;
  dw_bytes bytes = {0};
  *out = NULL;
  int rc = resp_client_open_as(address, NULL, timeout_ms, &client);
  if (rc == DW_OK) rc = resp_client_ask(client, WORDS("DW.SHARD", "MAP"), &bytes);
  if (rc && dw_error_reason() == REASON_UNKNOWN_COMMAND) rc = DW_OK;
  if (bytes.size) {
    *out = shard_map_create();
    rc = *out ? shard_map_decode(bytes.data, bytes.size, *out) : DW_NO_MEMORY;
    if (rc) dw_fail_prefix(rc, "%s", address);
  }
  if (*out && (rc || !(*out)->count)) free(*out), *out = NULL;
  *from_router = *out && is_router(client);
  resp_client_close(client);
  return rc;
}

int cluster_read_map(const char *address, struct shard_map **out) {
  bool from_router;
  int rc = server_read_map(address, ASK_MS, out, &from_router);
  if (!from_router) return rc;
  rc = dw_fail(DW_INVALID, "%s is a router, but this command needs a node of a shard", address);
  free(*out);
  *out = NULL;
  return rc;
}

/* Reads the map of the first named node that answers, which may be a follower. */
static int read_any_map(const char *node, struct shard_map **out) {
  struct feed_nodes seeds;
  *out = NULL;
  int rc = feed_nodes_init(&seeds, node);
  if (rc) return rc;
  for (size_t i = 0; i < seeds.count; i++)
    if ((rc = cluster_read_map(seeds.at[i], out)) == DW_OK) break;
  return rc;
}

/* ---- a look ------------------------------------------------------------------------------------------ */

/* While it runs, the deployment's `count` includes the removed shards. */
struct look {
  struct deployment *found, *before; /* the second may be NULL */
  struct hash128 id;
  bool must_ask[MAX_SHARDS];
};

struct deployed_shard *deployment_find(struct deployment *d, const char *name) {
  for (size_t i = 0; i < d->count + d->removed; i++)
    if (strcmp(d->shards[i].entry.name, name) == 0) return &d->shards[i];
  return NULL;
}

static void take_entries(struct look *l, const struct shard_map *map) {
  struct deployment *d = l->found;
  for (const struct shard_entry *entry = map->shards; entry < map->shards + map->count; entry++) {
    struct deployed_shard *s = deployment_find(d, entry->name);
    const bool is_new = !s, is_replaced = s && entry->incarnation > s->entry.incarnation;
    if (is_new && d->count == MAX_SHARDS) continue;
    if (is_new) s = &d->shards[d->count++];
    if (!is_new && !is_replaced && (entry->incarnation < s->entry.incarnation || entry->revision <= s->entry.revision))
      continue;
    s->entry = *entry;
    if (!s->is_named && (!s->map || (is_replaced && s->map != map))) l->must_ask[s - d->shards] = true;
  }
}

static void ask_shard(struct look *l, struct deployed_shard *s, const char *node, const struct shard_history *history) {
  struct shard_map *map = NULL;
  int rc = cluster_find_primary(node, history, s->primary);
  if (rc == DW_OK) rc = cluster_read_map(s->primary, &map);
  if (rc == DW_OK &&
      (!map || !hash128_eq(&map->deployment, &l->id) || strcmp(map->shards[map->self].name, s->entry.name) != 0))
    rc = dw_fail(DW_INVALID, "%s is no longer this shard", s->primary);
  free(s->map);
  s->map = rc ? NULL : map;
  if (s->map) {
    take_entries(l, map);
    return;
  }
  dw_fail_prefix(rc, "cannot reach shard %s", s->entry.name);
  s->error = dw_error_keep();
  s->error.rc = rc;
  s->primary[0] = 0;
  free(map);
}

static int add_named(struct look *l, const char *node, const struct shard_map *map) {
  if (!map) return dw_fail(DW_INVALID, "%s is not a shard", node);
  if (!l->found->count) l->id = map->deployment;
  if (!hash128_eq(&map->deployment, &l->id)) return dw_fail(DW_INVALID, "%s is a shard of another deployment", node);
  take_entries(l, map);
  struct deployed_shard *s = deployment_find(l->found, map->shards[map->self].name);
  if (!s) return dw_fail(DW_INVALID, "the maps name more than %u shards", MAX_SHARDS);
  if (s->is_named) return dw_fail(DW_INVALID, "two of the named clusters are shard %s; name only one", s->entry.name);
  s->is_named = true;
  ask_shard(l, s, node, NULL);
  l->must_ask[s - l->found->shards] = false;
  return DW_OK;
}

/* An answer may name more shards, or newer addresses. The limit ends a look at entries that change all the time. */
static void ask_others(struct look *l) {
  struct deployment *d = l->found;
  for (size_t i = 0, asked = 0; i < d->count && asked < (size_t)4 * MAX_SHARDS;) {
    struct deployed_shard *s = &d->shards[i];
    if (!l->must_ask[i] || s->entry.is_removed) {
      i++;
      continue;
    }
    l->must_ask[i] = false;
    const struct deployed_shard *old = l->before ? deployment_find(l->before, s->entry.name) : NULL;
    if (old && old->is_skipped)
      s->error = old->error;
    else
      ask_shard(l, s, s->entry.addresses, &s->entry.history);
    i = 0;
    asked++;
  }
}

static int compare_shards(const void *left, const void *right) {
  const struct shard_entry *a = &((const struct deployed_shard *)left)->entry;
  const struct shard_entry *b = &((const struct deployed_shard *)right)->entry;
  return a->is_removed != b->is_removed ? a->is_removed - b->is_removed : strcmp(a->name, b->name);
}

/* If a slot moves during the look, both shards may show it as their own. The newer generation is then the later one. */
static void find_servers(struct deployment *d) {
  memset(d->server, DEPLOYMENT_NOBODY, sizeof d->server);
  for (size_t i = 0; i < d->count; i++) {
    struct deployed_shard *s = &d->shards[i];
    s->is_confirmed =
        s->map && s->map->is_confirmed && s->map->shards[s->map->self].incarnation == s->entry.incarnation;
    for (unsigned slot = 0; s->is_confirmed && slot < SLOT_COUNT; slot++) {
      const struct slot *own = &s->map->slots[slot];
      const uint8_t other = d->server[slot];
      if (own->state == SLOT_OWNED &&
          (other == DEPLOYMENT_NOBODY || own->generation > d->shards[other].map->slots[slot].generation))
        d->server[slot] = (uint8_t)i;
    }
  }
}

static int look(const char *const *nodes, size_t count, struct deployment *before, struct deployment **out) {
  struct look l = {.found = calloc(1, sizeof *l.found), .before = before};
  struct deployment *d = l.found;
  char first_name[SHARD_NAME_BYTES] = "";
  int rc = DW_OK;
  *out = NULL;
  if (!d) return dw_fail_nomem(sizeof *d);
  for (size_t i = 0; rc == DW_OK && i < count; i++) {
    struct shard_map *map;
    rc = read_any_map(nodes[i], &map);
    if (rc == DW_OK && (map || count > 1)) rc = add_named(&l, nodes[i], map);
    if (map && i == 0) memcpy(first_name, map->shards[map->self].name, sizeof first_name);
    free(map);
  }
  if (rc || !d->count) {
    deployment_free(d);
    return rc;
  }
  ask_others(&l);
  qsort(d->shards, d->count, sizeof *d->shards, compare_shards);
  while (d->count && d->shards[d->count - 1].entry.is_removed) d->count--, d->removed++;
  d->named = (size_t)(deployment_find(d, first_name) - d->shards);
  find_servers(d);
  *out = d;
  return DW_OK;
}

int deployment_look_from(const char *const *nodes, size_t count, struct deployment **out) {
  return look(nodes, count, NULL, out);
}

int deployment_look(const char *node, struct deployment **out) {
  return look(&node, 1, NULL, out);
}

int deployment_look_again(const char *node, struct deployment *before, struct deployment **out) {
  return look(&node, 1, before, out);
}

void deployment_free(struct deployment *d) {
  for (size_t i = 0; d && i < d->count + d->removed; i++) free(d->shards[i].map);
  free(d);
}

/* ---- questions --------------------------------------------------------------------------------------- */

unsigned deployment_slots(const struct deployment *d, size_t shard, struct slot_set *out) {
  struct slot_set slots = {0};
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
    if (d->server[slot] == shard) slot_set_add(&slots, slot);
  if (out) *out = slots;
  return slot_set_count(&slots);
}

const struct shard_entry *deployment_rival(const struct deployment *d, const struct deployed_shard *s) {
  const struct shard_entry *own = &s->map->shards[s->map->self];
  for (const struct deployed_shard *other = d->shards; other < d->shards + d->count; other++) {
    const struct shard_entry *rival = other->is_confirmed ? shard_map_rival(other->map, own) : NULL;
    if (rival) return rival;
  }
  return NULL;
}

int deployment_check_reachable(const struct deployment *d) {
  for (const struct deployed_shard *s = d->shards; s < d->shards + d->count; s++)
    if (!s->map) return dw_fail_again(s->error.rc ? s->error.rc : DW_IO, &s->error);
  return DW_OK;
}

int shard_fail_unconfirmed(const char *name, const char *address) {
  return dw_fail(DW_INVALID, "shard %s at %s is not confirmed; see dabbawal shard confirm --help", name, address);
}

int deployment_check_named(const struct deployment *d) {
  const struct deployed_shard *s = &d->shards[d->named];
  if (!s->map || s->entry.is_removed) return DW_OK;
  if (!s->is_confirmed) return shard_fail_unconfirmed(s->entry.name, s->primary);
  const struct shard_entry *rival = deployment_rival(d, s);
  return rival ? dw_fail(DW_INVALID, "the other shards know the cluster at %s as shard %s, and not the one at %s",
                         rival->addresses, rival->name, s->primary)
               : DW_OK;
}

int deployment_check_confirmed(const struct deployment *d) {
  const int rc = deployment_check_reachable(d);
  if (rc) return rc;
  for (const struct deployed_shard *s = d->shards; s < d->shards + d->count; s++)
    if (!s->is_confirmed) return shard_fail_unconfirmed(s->entry.name, s->primary);
  return DW_OK;
}

int deployment_check_complete(const struct deployment *d) {
  const int rc = deployment_check_confirmed(d);
  if (rc) return rc;
  const unsigned unserved = deployment_slots(d, DEPLOYMENT_NOBODY, NULL);
  return unserved ? dw_fail(DW_CONFLICT, "no shard serves %u of the slots now; see dabbawal shard status", unserved)
                  : DW_OK;
}
