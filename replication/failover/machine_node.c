#include "replication/failover/machine_node.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/diagnostics/disk_watchdog.h"
#include "engine/core/engine.h"
#include "engine/membership/membership.h"
#include "replication/node/regions/regions_run.h"
#include "wal/base/status.h"

#define CAUGHT_UP_MS 1000u
#define ENOUGH_SPACE_BYTES (1ull << 30) /* or a tenth of a small disk */
#define OPENING_CPU_NS 100000000ull     /* reading a log from a slow disk uses more in DISK_HANG_NS */

void failover_see_closed(bool has_data, uint64_t epoch, struct failover_status *st) {
  *st = (struct failover_status){.healthy = true, .has_data = has_data, .epoch = epoch, .lag_ms = UINT64_MAX};
}

uint64_t failover_stored_vote(const struct node_file *node) {
  return node->promised_node != node->node_id && node->promised_epoch > node->own_epoch ? node->promised_epoch : 0;
}

void failover_see(const dw_status *s, const struct uncounted *u, struct failover_status *st) {
  *st = (struct failover_status){.open = true,
                                 .primary = s->role == DW_PRIMARY && !s->fenced,
                                 .fenced = s->role == DW_PRIMARY && s->fenced,
                                 .healthy = !s->failed,
                                 .has_data = s->epoch != 0,
                                 /* What was only received is in no promise. */
                                 .all_sync = s->mode == DW_SYNC && s->ack != DW_ACK_RECEIVED,
                                 .epoch = s->epoch,
                                 .durable_lsn = s->durable_lsn,
                                 .lag_ms = s->apply_delay_ms ? s->primary_heard_ms : s->staleness_ms};
  memcpy(st->cluster.b, s->cluster_id, sizeof st->cluster.b);
  st->link_up =
      s->role == DW_FOLLOWER && s->primary_state >= DW_PEER_BOOTSTRAPPING && s->primary_state <= DW_PEER_STREAMING;
  st->at_tail = st->link_up && s->primary_state == DW_PEER_STREAMING;
  for (uint32_t i = 0; i < s->follower_count && i < DW_STATUS_MAX_FOLLOWERS; i++)
    st->sync_followers += s->followers[i].state == DW_PEER_STREAMING && !uncounted_has(u, s->followers[i].node_id);
  for (uint32_t i = 0; i < s->follower_count && i < DW_STATUS_MAX_FOLLOWERS && i < FAILOVER_MEMBERS; i++)
    if (s->followers[i].state == DW_PEER_STREAMING && s->followers[i].lag_ms < CAUGHT_UP_MS &&
        !uncounted_has(u, s->followers[i].node_id))
      st->caught_up[st->caught_up_count++] = s->followers[i].node_id;
  snprintf(st->following, sizeof st->following, "%s", s->role == DW_FOLLOWER ? s->primary : "");
}

static bool is_streaming(const dw_status *s, uint64_t node_id) {
  for (uint32_t i = 0; i < s->follower_count && i < DW_STATUS_MAX_FOLLOWERS; i++)
    if (s->followers[i].node_id == node_id) return s->followers[i].state == DW_PEER_STREAMING;
  return false;
}

void failover_see_record(const struct member_record *r, bool pending, const struct hash128 *incarnation,
                         const dw_status *s, struct failover_status *st) {
  struct failover_membership *out = &st->membership;
  const struct member_entry *self = member_record_find(r, s->node_id, incarnation);
  uint32_t old_others = 0, old_streaming = 0;
  out->version = r->version;
  out->pending = pending;
  out->acks = r->acks;
  out->by_region = r->regions.acks || (pending && r->old_regions.acks);
  out->regions_since = r->regions.since;
  out->no_vote = !self || self->state != DW_MEMBER_VOTER;
  if (self && self->was_voter) snprintf(out->old_region, sizeof out->old_region, "%s", self->old_region);
  for (const struct member_entry *m = r->entry; m < r->entry + r->count; m++) {
    if (m->state == DW_MEMBER_VOTER && out->voter_count < FAILOVER_MEMBERS)
      out->voters[out->voter_count++] = m->node_id;
    if (!pending || r->forced || !m->was_voter || m == self) continue;
    old_others++;
    if (!is_streaming(s, m->node_id)) continue;
    old_streaming++;
    /* The acknowledgements of a voter that is being removed count only for the previous version. */
    if (!member_record_by_id(r, m->node_id) && st->sync_followers) st->sync_followers--;
  }
  out->old_acks_short = old_streaming < r->old_acks && old_streaming < old_others;
}

void failover_see_membership(dw_engine *e, const dw_status *s, struct failover_status *st) {
  struct failover_membership *out = &st->membership;
  struct engine_identity id;
  dw_lsn lsn;
  out->no_vote = !engine_clustered(e);
  if (!engine_voters(e)) return;
  struct member_record *record = malloc(sizeof *record);
  engine_identity(e, &id);
  if (record && engine_membership_get(e, record, &lsn))
    failover_see_record(record, !engine_membership_committed(e, lsn), &id.incarnation, s, st);
  else /* until the next call, the node neither becomes a candidate nor serves without a lease */
    out->no_vote = out->old_acks_short = true;
  out->has_quorum = regions_have_quorum(e);
  regions_request(e, &st->regions);
  out->priority = engine_priority(e);
  snprintf(out->region, sizeof out->region, "%s", s->region);
  free(record);
}

void failover_see_disk(const struct disk_usage_report *d, struct failover_status *st) {
  if (!d->total_bytes) return;
  const bool enough = d->left_bytes >= ENOUGH_SPACE_BYTES || d->left_bytes >= d->total_bytes / 10;
  st->space = enough ? FO_SPACE_OK : FO_SPACE_LOW;
  st->disk_full = d->full;
  st->store_full = d->only_store_full;
  /* If every primary stepped down for this, a cluster of full disks would have none that can accept deletes. */
  if (st->primary && d->only_store_full) st->healthy = true;
}

void failover_see_removed(struct failover_status *st) {
  st->removed = true;
  st->healthy = false; /* so the other nodes, of any release, neither wait for it nor hand over to it */
}

bool failover_opening_hangs(struct failover_opening *o, uint64_t now_ns, uint64_t cpu_ns) {
  if (!o->moved_ns || cpu_ns >= o->cpu_ns + OPENING_CPU_NS) *o = (struct failover_opening){now_ns, cpu_ns};
  return now_ns >= o->moved_ns + DISK_HANG_NS;
}

int failover_still_last(uint64_t epoch, uint64_t own_epoch) {
  if (epoch <= own_epoch) return DW_OK;
  return dw_fail(
      DW_STALE,
      "this node is not the last primary: its WAL is at epoch %llu, but this node was last primary in epoch %llu",
      (unsigned long long)epoch, (unsigned long long)own_epoch);
}
