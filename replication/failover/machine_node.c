#include "replication/failover/machine_node.h"

#include <stdio.h>
#include <string.h>

#include "engine/core/disk_watchdog.h"
#include "wal/base/status.h"

#define CAUGHT_UP_MS 1000u
#define ENOUGH_SPACE_BYTES (1ull << 30) /* or a tenth of a small disk */
#define OPENING_CPU_NS 100000000ull     /* reading a log from a slow disk uses more in DISK_HANG_NS */

void failover_see_closed(bool has_data, uint64_t epoch, struct failover_status *st) {
  *st = (struct failover_status){.healthy = true, .has_data = has_data, .epoch = epoch, .lag_ms = UINT64_MAX};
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
