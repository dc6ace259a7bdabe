/* See membership_json.h. */
#include "replication/server/status/membership_json.h"

#include <string.h>

#include "replication/server/status/status_json.h"
#include "replication/util/json.h"
#include "wal/base/hash.h"

uint32_t membership_count(const dw_membership *all, dw_member_state state) {
  uint32_t count = 0;
  for (uint32_t i = 0; i < all->count; i++) count += all->member[i].state == state;
  return count;
}

uint32_t membership_max_lag_ms(const dw_membership *all, uint64_t node_id) {
  for (uint32_t i = 0; i < all->count; i++)
    if (all->member[i].node_id == node_id && all->member[i].state != DW_MEMBER_REMOVED)
      return all->member[i].max_lag_ms;
  return 0;
}

/* @status membership.members[].node_id (string or null): The member's id, or null if no node has responded at its
 *   address.
 * @status membership.members[].incarnation (string or null): The random id of the member's data directory, as 32
 *   hexadecimal digits.
 * @status membership.members[].name (string): The member's name, or `""` if it is unknown.
 * @status membership.members[].state (string): `voter`, `learner`, or `removed` while the member's removal is
 *   pending.
 * @status membership.members[].address (string): The address at which other nodes reach the member.
 * @status membership.members[].client_address (string): The address at which clients reach the member, or `""` if it
 *   is unknown.
 * @status membership.members[].region (string): The member's region.
 * @status membership.members[].priority (number): The member's failover priority, or 0 if it is unknown.
 * @status membership.members[].max_lag_ms (number): The member's own lag limit, or 0 if it has none. */
static bool add_member(cJSON *list, const dw_member_info *m) {
  const char *state = m->state == DW_MEMBER_VOTER ? "voter" : m->state == DW_MEMBER_LEARNER ? "learner" : "removed";
  struct hash128 incarnation;
  char hex[33];
  memcpy(incarnation.b, m->incarnation, sizeof incarnation.b);
  hash128_hex(&incarnation, hex);
  cJSON *o = json_append_object(list);
  return json_id_or_null(o, "node_id", m->node_id) &&
         json_text(o, "incarnation", hash128_zero(&incarnation) ? NULL : hex) && json_text(o, "name", m->name) &&
         json_text(o, "state", state) && json_text(o, "address", m->address) &&
         json_text(o, "client_address", m->client_address) && json_text(o, "region", m->region) &&
         json_u64(o, "priority", m->priority) && json_u64(o, "max_lag_ms", m->max_lag_ms);
}

/* @status membership.version (number): The version of the newest membership record in this node's log, or 0 if the
 *   members come from `--peers`.
 * @status membership.pending (boolean): True if this node does not know that this version is committed.
 * @status membership.removed (boolean): True if this node has been removed from the cluster.
 * @status membership.mode (string): The replication mode that promotions assume: `async`, `semi-sync` or `sync`.
 * @status membership.acks (number): The number of followers that must acknowledge a write.
 * @status membership.ack_regions (number): The number of other regions that a `sync` write must reach.
 * @status membership.on_region_loss (string): `wait` or `continue`.
 * @status membership.region_timeout_ms (number): The time after which a region whose voters do not keep up counts as
 *   lost.
 * @status membership.voters (number): The number of voters.
 * @status membership.learners (number): The number of members that have no vote yet.
 * @status membership.members (array): The members, including this node if it is one. */
bool membership_json_fill(cJSON *o, const dw_membership *all) {
  if (!json_u64(o, "version", all->version) || !json_bool(o, "pending", all->pending) ||
      !json_bool(o, "removed", all->removed) || !json_text(o, "mode", status_mode(all->mode)) ||
      !json_u64(o, "acks", all->acks) || !json_u64(o, "ack_regions", all->ack_regions) ||
      !json_text(o, "on_region_loss", all->on_region_loss == DW_REGION_LOSS_CONTINUE ? "continue" : "wait") ||
      !json_u64(o, "region_timeout_ms", all->region_timeout_ms) ||
      !json_u64(o, "voters", membership_count(all, DW_MEMBER_VOTER)) ||
      !json_u64(o, "learners", membership_count(all, DW_MEMBER_LEARNER)))
    return false;
  cJSON *list = cJSON_AddArrayToObject(o, "members");
  for (uint32_t i = 0; list && i < all->count; i++)
    if (!add_member(list, &all->member[i])) return false;
  return list != NULL;
}

/* @status quorum.peers[].address (string): The address of the peer.
 * @status quorum.peers[].name (string): The name of the peer, or its address if the name is unknown.
 * @status quorum.peers[].node_id (string or null): The id of the voter. Without a record, the node that last
 *   responded at this address, or null if no node has ever responded.
 * @status quorum.peers[].replaced_by (string): The id of a node with another data directory that responds at the
 *   voter's address. The field is absent otherwise.
 * @status quorum.learners[].address (string): The address of the learner.
 * @status quorum.learners[].name (string): The name of the learner, or its address if the name is unknown.
 * @status quorum.learners[].node_id (string or null): The node that last responded at this address, or null if no
 *   node has responded. */
static bool add_peer(cJSON *list, const struct quorum_peer *p, const struct msg_members *known) {
  const struct msg_member *m = members_find(known, p->node_id);
  cJSON *o = json_append_object(list);
  return json_text(o, "address", p->address) && json_text(o, "name", m && m->name[0] ? m->name : p->address) &&
         json_id_or_null(o, "node_id", p->node_id) && (!p->replaced_by || json_id(o, "replaced_by", p->replaced_by));
}

/* @status quorum.peers (array): The other voters of the membership record, or else the entries of `--peers`,
 *   excluding this node.
 * @status quorum.learners (array): The other members that have no vote yet. This field, `quorum.votes` and
 *   `quorum.version_age_ms` are absent without a membership record. */
static bool add_peers(cJSON *o, bool learners, const struct quorum_report *q, const struct msg_members *known) {
  cJSON *list = cJSON_AddArrayToObject(o, learners ? "learners" : "peers");
  for (uint32_t i = 0; list && i < q->count; i++)
    if (q->peer[i].learner == learners && !add_peer(list, &q->peer[i], known)) return false;
  return list != NULL;
}

/* @status quorum (object or null): The numbers of nodes that promotions and writes need. The value is null
 *   immediately after startup.
 * @status quorum.promises_needed (number): The number of promises that this node needs to be promoted, including its
 *   own.
 * @status quorum.sync_acks_lately (number): The highest number of followers that a `sync` write has waited for in
 *   the last one to two minutes.
 * @status quorum.ack_timeout_ms (number): The value of `--ack-timeout`, the time for which a write waits for its
 *   commit.
 * @status quorum.votes (boolean): True if this node is a voter.
 * @status quorum.version_age_ms (number): The time since this node received the current version of the record, or
 *   since it started. */
bool quorum_json_add(cJSON *status, const struct quorum_report *q, const struct msg_members *known) {
  if (!q->promises) return json_null(status, "quorum");
  cJSON *o = cJSON_AddObjectToObject(status, "quorum");
  if (!json_u64(o, "promises_needed", q->promises) || !json_u64(o, "sync_acks_lately", q->sync_acks) ||
      !json_u64(o, "ack_timeout_ms", q->ack_timeout_ms) || !add_peers(o, false, q, known))
    return false;
  return !q->version || (add_peers(o, true, q, known) && json_bool(o, "votes", q->votes) &&
                         json_u64(o, "version_age_ms", q->version_age_ms));
}

/* @status regions.list[].name (string): The name of the region.
 * @status regions.list[].voters (number): The number of voters in the region.
 * @status regions.list[].connected (number or null): The number of the region's voters that are connected, including
 *   the primary. Only the primary knows it.
 * @status regions.list[].in_sync (boolean): True if the region's voters count for writes and can be promoted. It has
 *   no meaning while the protection is `unknown`. */
static bool add_region(cJSON *list, const dw_region_info *r, bool primary) {
  cJSON *o = json_append_object(list);
  return json_text(o, "name", r->name) && json_u64(o, "voters", r->voters) &&
         json_u64_if(o, "connected", primary, r->connected) && json_bool(o, "in_sync", r->in_sync);
}

static const char *const reasons[] = {[DW_REDUCED_NONE] = "",
                                      [DW_REDUCED_OUT_OF_SYNC] = "out-of-sync",
                                      [DW_REDUCED_NOT_SYNC] = "not-sync",
                                      [DW_REDUCED_NO_FAILOVER] = "no-failover"};

/* @status regions (object): The state of the [regions](docs/monitoring/health.md#regions), as this node knows it.
 * @status regions.protection (string): `off`, `full`, `reduced` or `unknown`.
 * @status regions.reason (string): Why the protection is reduced, or `""`. `out-of-sync`: the cluster has continued
 *   without a region, so new writes are stored in fewer regions. `not-sync`: the primary, or a follower that may be
 *   promoted, is not in `sync` mode, or the policy for the empty prefix sets a weaker mode. `no-failover`: too few
 *   voters, or only voters with priority 0, would survive the primary's region; or automatic failover is paused, has
 *   reached this node's `--max-failovers-per-hour`, or cannot write to etcd.
 * @status regions.blocked (boolean): True on a primary whose `sync` writes fail because too few regions are
 *   connected.
 * @status regions.option (string): The value of `--region`.
 * @status regions.preferred (string): The value of `--prefer-region`.
 * @status regions.list (array): The regions of the voters. It is empty without a membership record. */
bool regions_json_add(cJSON *status, const dw_status *s, const struct status_epochs *e) {
  const dw_regions *all = &e->facts.regions;
  cJSON *o = cJSON_AddObjectToObject(status, "regions");
  if (!json_text(o, "protection", status_protection(all->protection)) ||
      !json_text(o, "reason", reasons[all->reason]) || !json_bool(o, "blocked", all->blocked) ||
      !json_text(o, "option", e->region_option) || !json_text(o, "preferred", e->preferred_region))
    return false;
  cJSON *list = cJSON_AddArrayToObject(o, "list");
  for (uint32_t i = 0; list && i < all->count; i++)
    if (!add_region(list, &all->region[i], s->role == DW_PRIMARY && !s->fenced)) return false;
  return list != NULL;
}
