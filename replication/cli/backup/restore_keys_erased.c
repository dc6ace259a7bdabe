/* Keeps restore --keys from writing keys that have been erased. See restore_keys_state.h. */
#include "engine/erasure/record.h"
#include "replication/cli/backup/restore_keys_state.h"
#include "replication/cli/shards/erasure_parts.h"

/* A removed shard has no part of the later erasures, so a wrong clock would bring their keys back. */
static bool is_source_removed(const struct run *r) {
  bool is_live = false;
  for (size_t i = 0; r->shards && i < r->shards->count; i++)
    is_live |= strcmp(r->shards->shards[i].entry.name, r->source.name) == 0;
  return r->source.name[0] && !is_live;
}

/* Once the source has deleted the keys of an erasure, its values under them are newer than the erasure. */
static bool source_lacks(struct run *r, const char *shard, const struct last_erasure *last) {
  dw_erasure known;
  /* A restored shard can make its part long after the others, so the source's record has precedence. */
  const struct part_record erasure = part_with_id(last->id), *part = parts_find_tag(&r->source_parts, &erasure);
  if (part && part->lsn) return false;
  const uint64_t erased_ms = part ? part->requested_ms : last->recorded_ms;
  /* Without a part of its own, only the time tells whether the source has had the erasure of another shard. */
  const bool is_foreign = erasure_id_text_ends(last->id, INHERITED_ID_SUFFIX) ||
                          (shard && r->source.name[0] && strcmp(shard, r->source.name) != 0);
  if (is_foreign && !is_source_removed(r) && erased_ms < r->opt->source_ms) return false;
  return last->id[0] &&
         (dw_erasure_get(r->then, last->id, &known) || (known.remote && known.state == DW_ERASURE_DELETING));
}

/* A shard learns of the erasures from before it was added only from its moves, so all shards are asked. */
int copy_find_erased(struct run *r, const struct slice *keys, size_t n, bool *erased) {
  struct last_erasure last[GROUP_KEYS];
  int rc = erased_keys_ask(&r->primary, keys, n, last);
  for (size_t k = 0; k < n; k++) erased[k] = source_lacks(r, r->shard, &last[k]);
  for (size_t i = 0; rc == DW_OK && r->shard && r->shards && i < r->shards->count; i++) {
    const struct deployed_shard *s = &r->shards->shards[i];
    if (strcmp(s->entry.name, r->shard) == 0) continue;
    if (!r->others[i].address) r->others[i] = (struct erased_keys){.address = s->primary, .command = "restore"};
    rc = erased_keys_ask(&r->others[i], keys, n, last);
    for (size_t k = 0; k < n; k++) erased[k] |= source_lacks(r, s->entry.name, &last[k]);
  }
  return rc;
}

int copy_drop_erased(struct run *r) {
  struct slice keys[GROUP_KEYS] = {0};
  bool erased[GROUP_KEYS];
  const size_t n = r->n;
  for (size_t k = 0; k < n; k++) keys[k] = (struct slice){r->bytes.data + r->items[k].at, r->items[k].klen};
  int rc = copy_find_erased(r, keys, n, erased);
  r->n = 0;
  for (size_t k = 0; rc == DW_OK && k < n; k++) {
    enum erasure_verdict verdict;
    rc = erasure_filter_snapshot_key(r->erasures, database_ns(r->db), keys[k], dw_snapshot_lsn(r->snapshot), false,
                                     &verdict);
    if (verdict != DATA_KEPT || erased[k])
      r->count[FATE_ERASED]++;
    else
      r->items[r->n++] = r->items[k];
  }
  return rc;
}
