/* See garbage.h. */
#include "engine/shard/move/garbage.h"

#include "engine/collections/encoding.h"
#include "engine/collections/split_string.h"
#include "engine/commit/batch_v2.h"
#include "engine/core/access.h"
#include "engine/shard/state.h"
#include "engine/txn/token_internal.h"

#define SCAN_RECORDS 50000u
#define COMMIT_BYTES (64u << 10)

/* A removal record would bring its token back, so NS_CLUSTER comes before NS_TOKENS. */
static const uint8_t parts[] = {NS_USER, NS_RESERVATIONS, NS_CLUSTER, NS_TOKENS};

void garbage_free(struct garbage *g) {
  buf_free(&g->deletes.body);
  buf_free(&g->from);
  *g = (struct garbage){0};
}

int garbage_begin(struct garbage *g, dw_engine *e, const struct shard_map *m, uint64_t epoch) {
  garbage_free(g);
  (void)shard_map_slots(m, SLOT_GARBAGE, &g->slots);
  g->failed_attempt = m->failed_attempt;
  g->epoch = epoch;
  if (engine_applied_lsn(e) >= engine_inherited_lsn(e)) return DW_OK;
  return dw_fail(DW_CONFLICT, "the new primary has not committed the earlier writes yet");
}

static bool has_key(const struct garbage *g, const void *key, size_t n) {
  return slot_set_has(&g->slots, key_slot(key, n));
}

static int visit_reservation(struct garbage *g, struct slice key, struct slice value) {
  struct reservation r = {.state = 0};
  int rc = DW_OK;
  if (reservation_id_of_key(key.data, key.n, r.id) &&
      reservation_read((const char *)value.data, value.n, &r) == DW_OK && r.amount && has_key(g, r.key.data, r.key.len))
    rc = reservation_forget(&g->deletes, &r);
  buf_free(&r.key);
  return rc;
}

static int visit(struct garbage *g, uint8_t ns, struct slice key, struct slice value) {
  struct token_record token;
  if (ns == NS_RESERVATIONS) return visit_reservation(g, key, value);
  const bool is_garbage = ns == NS_USER ? has_key(g, key.data, key.n)
                                        : (ns == NS_TOKENS || token_of_removal_key(key.data, key.n)) &&
                                              token_record_see(&token, (const char *)value.data, value.n) == DW_OK &&
                                              token.lsn == g->failed_attempt;
  g->keys += is_garbage && ns == NS_USER;
  return is_garbage ? batch_delete_in(&g->deletes, ns, key.data, key.n) : DW_OK;
}

static int scan_part(struct garbage *g, dw_iter *it) {
  struct slice key, value;
  int rc = DW_OK;
  dw_iter_seek_first(it);
  for (unsigned scanned = 0; rc == DW_OK && dw_iter_valid(it); dw_iter_next(it), scanned++) {
    key.data = (const uint8_t *)dw_iter_key(it, &key.n);
    value.data = (const uint8_t *)dw_iter_value(it, &value.n);
    if (scanned == SCAN_RECORDS || g->deletes.body.len >= COMMIT_BYTES)
      return buf_splice(&g->from, 0, g->from.len, &key, 1);
    rc = visit(g, parts[g->part], key, value);
  }
  if (rc || (rc = dw_iter_status(it))) return rc;
  g->from.len = 0;
  g->part++;
  g->is_done = g->part == sizeof parts || (parts[g->part] == NS_CLUSTER && !g->failed_attempt);
  return DW_OK;
}

int garbage_scan(struct garbage *g, dw_engine *e) {
  const dw_range range = {.from = g->from.len ? g->from.data : NULL, .from_len = g->from.len};
  const enum split_need need = split_reads.need;
  dw_iter *it = NULL;
  dw_batch_clear(&g->deletes);
  g->keys = 0;
  split_reads.need = SPLIT_METADATA;
  int rc = engine_iter(e, NULL, parts[g->part], &range, true, &it);
  split_reads.need = need;
  if (rc == DW_OK) rc = scan_part(g, it);
  dw_iter_destroy(it);
  return rc;
}

int garbage_decide(void *garbage, struct write_view *v, dw_batch *out) {
  const struct garbage *g = garbage;
  struct shard_map *m;
  int rc = shard_map_in_log(v, &m);
  bool is_current = rc == DW_OK && m->count && write_view_epoch(v) == g->epoch;
  for (unsigned slot = 0; is_current && slot < SLOT_COUNT; slot++)
    is_current = !slot_set_has(&g->slots, slot) || m->slots[slot].state == SLOT_GARBAGE;
  free(m);
  if (rc == DW_OK && !is_current) rc = dw_fail(DW_CONFLICT, "the shard map has changed since the cleanup began");
  write_view_skip_guard(v);
  return rc ? rc : batch_extend(out, EXT_MOVED_OUT, NULL, 0);
}
