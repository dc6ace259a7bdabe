/* The public functions of dabbawal_shards.h. */
#include <stdio.h>
#include <stdlib.h>

#include "dabbawal_shards.h"
#include "engine/core/access.h"
#include "engine/shard/shard.h"
#include "engine/shard/start.h"
#include "replication/shards/mover.h"
#include "replication/shards/peers_state.h"
#include "replication/util/text.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

_Static_assert(DW_SLOTS == SLOT_COUNT && DW_MAX_SHARDS == MAX_SHARDS && DW_SHARD_NAME_BYTES == SHARD_NAME_BYTES,
               "the public limits are the map's");

uint32_t dw_key_slot(const void *key, size_t key_len) {
  return key_slot(key ? key : "", key ? key_len : 0);
}

/* Runs `use` on a copy of the newest map, unless the cluster is not a shard. */
static int with_map(dw_engine *e, void (*use)(dw_engine *, const struct shard_map *, void *arg), void *arg) {
  CANCEL_GUARD;
  if (engine_ours(e)) return DW_INVALID;
  if (!shard_in_use(e)) return DW_OK;
  struct shard_map *map = shard_map_create();
  if (!map) return DW_NO_MEMORY;
  const unsigned call = engine_call_begin(e);
  shard_map_copy(e, map);
  if (map->count) use(e, map, arg);
  engine_call_end(e, call);
  free(map);
  return DW_OK;
}

static uint64_t age_ms(uint64_t since_ms) {
  return since_ms ? monotonic_ms() - since_ms : 0;
}

/* ---- a slot ---------------------------------------------------------------------------------------- */

struct slot_query {
  uint16_t slot;
  dw_slot *out;
};

static void describe_slot(dw_engine *e, const struct shard_map *map, void *query) {
  static const dw_slot_state states[] = {[SLOT_SERVED] = DW_SLOT_SERVED,
                                         [SLOT_ARRIVING] = DW_SLOT_ARRIVING,
                                         [SLOT_ELSEWHERE] = DW_SLOT_ELSEWHERE,
                                         [SLOT_UNSERVED] = DW_SLOT_UNSERVED};
  const struct slot_query *q = query;
  const struct shard_entry *owner = &map->shards[map->slots[q->slot].owner];
  struct shard_view view;
  shard_peers_view(e, owner, &view);
  q->out->state = states[shard_slot_service(e, q->slot)];
  memcpy(q->out->shard, owner->name, sizeof owner->name);
  memcpy(q->out->primary, view.primary.address, sizeof view.primary.address);
}

int dw_slot_get(dw_engine *e, uint32_t slot, dw_slot *out) {
  if (!e || !out) return dw_fail_null("dw_slot_get", e ? "the output pointer" : "the engine");
  if (slot >= SLOT_COUNT) return dw_fail(DW_INVALID, "dw_slot_get: a slot must be from 0 to %u", SLOT_COUNT - 1);
  *out = (dw_slot){.state = DW_SLOT_SERVED};
  return with_map(e, describe_slot, &(struct slot_query){(uint16_t)slot, out});
}

/* ---- all shards ------------------------------------------------------------------------------------ */

static void add_poll_results(struct shard_peers *p, dw_shard *out) {
  pthread_mutex_lock(&p->mu);
  const struct peer_state *s = shard_peers_find(p, out->name);
  if (s) {
    out->unreachable_ms = age_ms(s->unreachable_since);
    out->unarchived_ms = age_ms(s->unarchived_since);
  }
  if (s && s->report.node_id && s->view.is_reachable) {
    out->confirmed = s->report.is_confirmed;
    out->differences = out->removed ? 0 : poll_reply_differences(&p->stored, &s->report);
  }
  pthread_mutex_unlock(&p->mu);
}

static void describe_shard(dw_engine *e, const struct shard_map *map, size_t index, dw_shard *out) {
  const struct shard_entry *entry = &map->shards[index];
  struct shard_peers *peers = shard_peers_of(e);
  struct shard_view view;
  shard_peers_view(e, entry, &view);
  *out = (dw_shard){.own = index == map->self,
                    .removed = entry->is_removed,
                    .reachable = view.is_reachable,
                    .confirmed = index == map->self ? shard_is_confirmed(e) : !entry->is_pending,
                    .followers = view.follower_count,
                    .primary_node = view.primary.id,
                    .epoch = view.epoch,
                    .awaited = shard_is_waiting(e) && shard_map_is_other(map, (unsigned)index) &&
                               !shard_has_answered(e, (unsigned)index)};
  memcpy(out->name, entry->name, sizeof entry->name);
  text_clean(out->primary, sizeof out->primary, view.primary.address);
  text_clean(out->error, sizeof out->error, view.error);
  if (peers) add_poll_results(peers, out);
}

struct list_query {
  dw_shard *out;
  size_t cap, *count;
};

static void list_shards(dw_engine *e, const struct shard_map *map, void *query) {
  const struct list_query *q = query;
  *q->count = map->count;
  for (size_t i = 0; i < map->count && i < q->cap; i++) describe_shard(e, map, i, &q->out[i]);
  for (const struct slot *s = map->slots; s < map->slots + SLOT_COUNT; s++) {
    if (s->owner >= q->cap) continue;
    q->out[s->owner].slots++;
    q->out[s->owner].retained_slots += s->state == SLOT_RETAINED;
  }
}

int dw_shard_list(dw_engine *e, dw_shard *out, size_t cap, size_t *count) {
  if (!e || !count || (cap && !out)) return dw_fail_null("dw_shard_list", e ? "an output pointer" : "the engine");
  *count = 0;
  return with_map(e, list_shards, &(struct list_query){out, cap, count});
}

/* ---- this shard ------------------------------------------------------------------------------------ */

static void describe_moves(dw_engine *e, const struct shard_map *map, dw_shard_status *out) {
  struct move_progress m;
  shard_mover_progress(e, &m);
  snprintf(out->move_stage, sizeof out->move_stage, "%s", m.stage);
  if (map->import.phase != IMPORT_NONE)
    memcpy(out->move_source, map->shards[map->import.source].name, SHARD_NAME_BYTES);
  text_clean(out->move_error, sizeof out->move_error, m.error);
  out->move_keys = m.keys;
  out->move_bytes = m.bytes;
  out->move_source_keys = m.source_keys;
  out->move_source_keys_total = m.source_keys_total;
  out->move_lag_commits = m.lag;
  out->move_bytes_per_s = map->rate;
  out->moves = m.moves;
  out->failed_attempts = m.failed_attempts;
  out->copied_keys = m.total_keys;
  out->copied_bytes = m.total_bytes;
  out->deleted_keys = m.deleted_keys;
  out->last_hold_us = m.last_hold_us;
}

static void describe_own_shard(dw_engine *e, const struct shard_map *map, void *status) {
  dw_shard_status *out = status;
  struct shard_peers *p = shard_peers_of(e);
  struct shard_view view;
  memcpy(out->name, map->shards[map->self].name, sizeof out->name);
  hash128_hex(&map->deployment, out->deployment);
  out->confirmed = shard_is_confirmed(e);
  out->waiting = shard_is_waiting(e);
  out->removed = map->shards[map->self].is_removed;
  for (const struct shard_entry *entry = map->shards; entry < map->shards + map->count; entry++) {
    if (entry->is_removed) continue;
    shard_peers_view(e, entry, &view);
    out->shards++;
    out->reachable_shards += view.is_reachable;
  }
  for (const struct slot *s = map->slots; s < map->slots + SLOT_COUNT; s++) {
    out->served_slots += s->state == SLOT_OWNED && out->confirmed && !out->waiting;
    out->importing_slots += s->state == SLOT_IMPORTING;
    out->retained_slots += s->state == SLOT_RETAINED;
    out->garbage_slots += s->state == SLOT_GARBAGE;
    out->planned_slots += s->is_wanted;
  }
  describe_moves(e, map, out);
  if (!p) return;
  pthread_mutex_lock(&p->mu);
  out->replaced = p->is_replaced && !out->confirmed;
  out->unserved_slots = p->unserved_slots;
  out->move_stalled_ms = out->planned_slots ? age_ms(p->stalled_since) : 0;
  pthread_mutex_unlock(&p->mu);
}

int dw_shard_status_get(dw_engine *e, dw_shard_status *out) {
  if (!e || !out) return dw_fail_null("dw_shard_status_get", e ? "the output pointer" : "the engine");
  memset(out, 0, sizeof *out);
  const int rc = with_map(e, describe_own_shard, out);
  return rc || out->name[0] ? rc : dw_fail(DW_NOT_FOUND, "the cluster is not a shard");
}
