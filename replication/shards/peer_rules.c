/* See peer_rules.h. */
#include "replication/shards/peer_rules.h"

#include <stdio.h>

#include "engine/core/engine.h"
#include "replication/health/delay_status.h"
#include "replication/membership/members.h"
#include "replication/two_phase/remote_list.h"

#define REMOVED_MS 600000u /* for which a removed shard that is unreachable is polled as usual */
#define GRACE_MS 3000u     /* for which a node stays listed after it was last seen connected */

/* ---- views ----------------------------------------------------------------------------------------- */

/* `reached` supplies the host of a wildcard address, and stands in for a missing one. It may be empty. */
static struct shard_node node_at(uint64_t id, const char *address, const char *reached, dw_lsn applied_lsn) {
  struct shard_node node = {.id = id, .applied_lsn = applied_lsn};
  snprintf(node.address, sizeof node.address, "%.63s", address[0] ? address : reached);
  if (reached[0]) members_fill_host(node.address, reached);
  return node;
}

static struct shard_node node_of(const struct poll_result *r) {
  return node_at(r->report.node_id, r->report.address, r->address, r->report.applied_lsn);
}

/* Returns false if the node is listed already, or if there is no room. */
static bool add_node(struct shard_view *v, struct shard_node node, uint64_t seen_ms) {
  for (unsigned i = 0; i < v->node_count; i++)
    if (v->nodes[i].id == node.id) return false;
  if (v->node_count == SHARD_VIEW_NODES) return false;
  node.seen_ms = seen_ms;
  v->nodes[v->node_count++] = node;
  return true;
}

static void add_follower(struct shard_view *v, struct shard_node node, uint64_t now_ms) {
  if (v->follower_count < SHARD_VIEW_FOLLOWERS && node.id != v->primary.id && add_node(v, node, now_ms))
    v->follower_count++;
}

/* Keeps a node of the previous view during its grace period, unless another node has taken its address. */
static void keep_node(struct shard_view *v, const struct shard_node *node, uint64_t now_ms) {
  for (unsigned i = 0; i < v->node_count; i++)
    if (strcmp(v->nodes[i].address, node->address) == 0) return;
  if (now_ms - node->seen_ms < GRACE_MS) (void)add_node(v, *node, node->seen_ms);
}

void peer_view_init(const struct shard_entry *entry, struct shard_view *v) {
  char first[ADDRESS_BYTES] = "";
  const char *list = entry->addresses;
  (void)address_next(&list, first);
  *v = (struct shard_view){.primary = node_at(0, first, "", 0), .is_reachable = true};
}

static bool is_in_cluster(const struct shard_entry *entry, const struct poll_result *r) {
  return r->report.node_id && hash128_eq(&r->report.cluster_id, &entry->history.cluster_id);
}

static bool answers(const struct shard_entry *entry, const struct poll_result *r) {
  return r->state == POLL_ANSWERED && is_in_cluster(entry, r);
}

/* Prefers what has happened at the last primary's address. */
static void explain(struct shard_view *v, const struct shard_entry *entry, const struct poll_result *all,
                    size_t count) {
  const struct poll_result *r = NULL;
  for (const struct poll_result *one = all; one < all + count; one++)
    if (!answers(entry, one) && (!r || (v->primary.id && one->report.node_id == v->primary.id))) r = one;
  if (!r)
    snprintf(v->error, sizeof v->error, "none of its known nodes is its current primary");
  else
    snprintf(v->error, sizeof v->error, "%.80s: %.300s", r->address,
             r->state == POLL_FAILED ? r->error : "the node belongs to an unconfirmed or replaced copy of the shard");
}

/* An ordinary cluster would accept the keys of any slot, so clients must not be sent there. */
static void forget_stranger(struct shard_view *v, const struct poll_result *all, size_t count) {
  for (const struct poll_result *r = all; r < all + count; r++)
    if (r->is_stranger &&
        ((v->primary.id && r->report.node_id == v->primary.id) || strcmp(r->address, v->primary.address) == 0))
      v->primary = (struct shard_node){0};
}

static bool could_serve_reads(const struct shard_entry *entry, const struct poll_result *all, size_t count,
                              uint64_t node_id) {
  for (const struct poll_result *r = all; r < all + count; r++)
    if (answers(entry, r) && r->report.node_id == node_id) return !r->report.is_delayed;
  return false;
}

const struct poll_reply *peer_view_update(struct shard_view *v, const struct shard_entry *entry,
                                          const struct poll_result *all, size_t count, uint64_t now_ms) {
  const struct shard_view old = *v;
  const struct poll_result *primary = NULL, *witness = NULL;
  uint64_t term = 0;
  bool is_pending = false;
  for (const struct poll_result *r = all; r < all + count; r++) {
    is_pending |= r->state == POLL_PENDING;
    if (is_in_cluster(entry, r) && epoch_term(r->report.epoch) > term) term = epoch_term(r->report.epoch);
  }
  for (const struct poll_result *r = all; r < all + count; r++) {
    if (!answers(entry, r) || epoch_term(r->report.epoch) < term) continue;
    if (r->report.is_primary && (!primary || r->report.epoch > primary->report.epoch)) primary = r;
    if (!r->report.is_primary && r->report.is_connected && r->report.primary[0]) witness = r;
  }
  if (primary) {
    v->primary = node_of(primary);
    v->epoch = primary->report.epoch;
  } else if (witness && term > epoch_term(v->epoch)) { /* clients may reach a primary that this node cannot */
    v->primary = node_at(0, witness->report.primary, witness->address, 0);
    v->epoch = witness->report.epoch;
  }
  if (!primary) forget_stranger(v, all, count);
  v->follower_count = v->node_count = 0;
  if (primary) (void)add_node(v, v->primary, now_ms);
  for (const struct poll_result *r = all; r < all + count; r++)
    if (answers(entry, r) && !r->report.is_primary && r->report.is_connected && !r->report.is_delayed &&
        epoch_term(r->report.epoch) == term)
      add_follower(v, node_of(r), now_ms);
  for (const struct shard_node *node = old.nodes; node < old.nodes + old.node_count; node++)
    if (could_serve_reads(entry, all, count, node->id)) keep_node(v, node, now_ms);
  if (primary) v->error[0] = 0;
  if (primary || !is_pending) v->is_reachable = primary != NULL;
  if (!primary && !is_pending) explain(v, entry, all, count);
  return primary ? &primary->report : NULL;
}

static dw_lsn applied_of(const dw_status *s, uint64_t node_id) {
  for (uint32_t i = 0; i < s->follower_count; i++)
    if (s->followers[i].node_id == node_id) return s->followers[i].applied_lsn;
  return node_id == s->node_id ? s->applied_lsn : 0;
}

void peer_view_update_own(struct shard_view *v, const dw_status *s, uint64_t now_ms) {
  const struct shard_view old = *v;
  v->is_reachable = s->role == DW_PRIMARY
                        ? !s->fenced
                        : s->primary_state == DW_PEER_STREAMING || s->primary_state == DW_PEER_CATCHING_UP;
  snprintf(v->error, sizeof v->error, "%s", v->is_reachable ? "" : "this node is not connected to its primary");
  if (s->primary_client[0])
    v->primary = node_at(s->primary_node, s->primary_client, "", applied_of(s, s->primary_node));
  v->epoch = s->epoch;
  v->follower_count = v->node_count = 0;
  if (v->is_reachable && v->primary.id) (void)add_node(v, v->primary, now_ms);
  for (const dw_member *m = s->members; m < s->members + s->member_count; m++)
    if (m->role != DW_PRIMARY && m->client_address[0] && !delay_status_has(s, m->node_id))
      add_follower(v, node_at(m->node_id, m->client_address, "", applied_of(s, m->node_id)), now_ms);
  for (const struct shard_node *node = old.nodes; node < old.nodes + old.node_count; node++)
    if (!delay_status_has(s, node->id)) keep_node(v, node, now_ms);
}

static bool same_node(const struct shard_node *a, const struct shard_node *b) {
  return a->id == b->id && strcmp(a->address, b->address) == 0;
}

bool peer_views_equal(const struct shard_view *a, const struct shard_view *b) {
  if (a->epoch != b->epoch || a->is_reachable != b->is_reachable || a->follower_count != b->follower_count ||
      a->node_count != b->node_count)
    return false;
  for (unsigned i = 0; i < a->node_count; i++)
    if (!same_node(&a->nodes[i], &b->nodes[i])) return false;
  return same_node(&a->primary, &b->primary);
}

/* After a removal by force, any node that has not left can still return with its slots. */
enum removed_polls peer_removed_polls(const struct shard_entry *entry, const struct poll_result *all, size_t count,
                                      uint64_t unreachable_ms) {
  const bool by_force = shard_entry_is_removed_by_force(entry);
  size_t strangers = 0;
  for (size_t i = 0; i < count; i++) strangers += all[i].is_stranger;
  if (by_force ? strangers == count : strangers || unreachable_ms >= REMOVED_MS) return POLL_NO_MORE;
  return unreachable_ms >= REMOVED_MS ? POLL_SLOWLY : POLL_USUALLY;
}

/* ---- the addresses of this shard ------------------------------------------------------------------- */

bool peer_has_old_entry(const struct shard_map *m, const struct shard_map *other) {
  const struct shard_entry *own = &m->shards[m->self];
  const int i = shard_map_find(other, own->name);
  return other->is_confirmed && shard_map_knows(other, own) && other->shards[i].revision < own->revision;
}

static bool is_member_address(const dw_status *s, const char *address) {
  for (const dw_member *m = s->members; m < s->members + s->member_count; m++)
    if (strcmp(m->client_address, address) == 0) return true;
  return false;
}

bool peer_entry_matches(const struct shard_entry *entry, const dw_status *s) {
  char address[ADDRESS_BYTES];
  for (const dw_member *m = s->members; m < s->members + s->member_count; m++)
    if (m->client_address[0] && !remote_list_has(entry->addresses, m->client_address)) return false;
  for (const char *list = entry->addresses; address_next(&list, address);)
    if (!is_member_address(s, address)) return false;
  return true;
}

static bool reaches_member(const struct shard_entry *entry, const struct poll_result *r, const dw_status *s) {
  for (const dw_member *m = s->members; m < s->members + s->member_count; m++)
    if (answers(entry, r) && r->report.node_id == m->node_id) return true;
  return false;
}

/* Unless `now` is set, an earlier answer counts too. */
static bool is_reached(const struct shard_entry *entry, const struct poll_result *all, size_t count, uint64_t node_id,
                       bool now) {
  for (const struct poll_result *r = all; r < all + count; r++)
    if ((now ? answers(entry, r) : is_in_cluster(entry, r)) && r->report.node_id == node_id) return true;
  return false;
}

void peer_entry_addresses(const struct shard_entry *entry, const struct poll_result *all, size_t count,
                          const dw_status *s, bool is_complete, char out[DW_LINK_REMOTES_BYTES]) {
  struct address a;
  snprintf(out, DW_LINK_REMOTES_BYTES, "%s", entry->addresses);
  for (const struct poll_result *r = all; r < all + count; r++)
    if (r->state == POLL_PENDING) return;
  bool may_drop = is_complete, keeps_one = false, drops_one = false;
  for (const dw_member *m = s->members; m < s->members + s->member_count; m++)
    may_drop &= !m->client_address[0] || is_reached(entry, all, count, m->node_id, true);
  for (const struct poll_result *r = all; r < all + count; r++)
    *(reaches_member(entry, r, s) ? &keeps_one : &drops_one) = true;
  if (may_drop && keeps_one && drops_one) {
    out[0] = 0;
    for (const struct poll_result *r = all; r < all + count; r++)
      if (reaches_member(entry, r, s)) remote_list_add(out, r->address);
    return;
  }
  for (const dw_member *m = s->members; m < s->members + s->member_count; m++)
    if (m->client_address[0] && !is_reached(entry, all, count, m->node_id, false) &&
        address_parse(m->client_address, &a) == DW_OK && !address_is_wildcard(&a))
      remote_list_add(out, m->client_address);
}
