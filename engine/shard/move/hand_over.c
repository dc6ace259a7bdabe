/* The freeze and the release on the source. See export.h. */
#include "engine/commit/batch_v2.h"
#include "engine/commit/failover_safety.h"
#include "engine/conditional/key_locks.h"
#include "engine/core/access.h"
#include "engine/shard/move/export_state.h"
#include "engine/shard/move/move_terms.h"

#define FREEZE_KEY "shard-freeze" /* in NS_CLUSTER; its delete marks the place of a freeze in the log */
#define PREPARED_WAIT_MS 500u     /* new prepares wait for this long, while the earlier ones finish */

/* ---- the freeze -------------------------------------------------------------------------------------- */

static bool is_moving(const void *translator, const struct key_lock *l) {
  return l->ns == NS_USER && (l->flags & LOCK_RANGE || translator_has_key(translator, l->key));
}

int export_decide_freeze(void *export, struct write_view *v, dw_batch *out) {
  struct slot_export *x = export;
  struct shard *s = shard_of(x->e);
  const struct freeze *earlier = freeze_of(v);
  const int rc = export_check(x, write_view_epoch(v));
  if (rc) return rc;
  if (x->copy.snapshot) return dw_fail(DW_INVALID, "the snapshot has not been sent yet");
  if (earlier && earlier->export_id != x->id)
    return dw_fail(DW_CONFLICT, "it is handing over other slots, so this move waits for its turn");
  x->frozen_lsn = 0;
  x->sends_held = x->is_complete = false;
  s->freeze = (struct freeze){FREEZE_PREPARES, x->epoch, x->id, .slots = x->translator.slots};
  memcpy(s->freeze.target, x->target.name, sizeof s->freeze.target);
  s->thaw_due_ns = x->thaw_ns = engine_mono_ns(x->e) + FREEZE_MS * 1000000ull;
  engine_wake_maintenance(x->e);
  const dw_token *prepared = lock_table_search(&engine_key_locks(x->e)->table, is_moving, &x->translator);
  if (prepared) return write_view_await_holder(v, prepared);
  s->freeze.holds = FREEZE_WRITES;
  return batch_delete_in(out, NS_CLUSTER, FREEZE_KEY, strlen(FREEZE_KEY));
}

void export_frozen(struct slot_export *x, dw_lsn lsn) {
  x->frozen_lsn = lsn;
}

/* The time identifies the freeze, so that another export's is left alone. */
void export_thaw(struct slot_export *x) {
  x->frozen_lsn = 0;
  x->is_complete = false;
  if (x->thaw_ns && atomic_compare_exchange_strong(&shard_of(x->e)->thaw_due_ns, &x->thaw_ns, 1))
    engine_wake_maintenance(x->e);
  x->thaw_ns = 0;
}

/* Clients would have to wait for followers that are behind, so those catch up before the freeze. */
int export_freeze(struct slot_export *x) {
  const dw_write_options options = {.durability = DW_DURABILITY_OS, .timeout_ms = PREPARED_WAIT_MS};
  dw_lsn lsn = 0;
  int rc = shard_await_safety(x->e);
  if (rc == DW_OK)
    rc = conditional_write(x->e, &options, NULL, &(struct conditional_write){export_decide_freeze, x}, &lsn);
  if (rc == DW_OK) export_frozen(x, lsn);
  if (rc) export_thaw(x);
  return rc ? dw_fail_prefix(rc, "the source cannot begin the hand-over") : DW_OK;
}

/* ---- the release ------------------------------------------------------------------------------------- */

static int release(struct slot_export *x, struct write_view *v, struct shard_map *m) {
  const struct freeze *f = freeze_of(v);
  const struct shard_step step = {SHARD_RELEASE, x->target.name, .slots = &x->translator.slots};
  if (export_check(x, write_view_epoch(v))) return DW_CONFLICT;
  if (!f || f->export_id != x->id || f->holds != FREEZE_WRITES || !x->is_complete)
    return dw_fail(DW_CONFLICT, "the hand-over has taken more than %u ms, so the source takes writes again", FREEZE_MS);
  if (export_check_map(x, m)) return DW_CONFLICT;
  return shard_map_step(m, &step, shard_own_history(x->e), write_view_lsn(v)) ? DW_CONFLICT : DW_OK;
}

/* A release leaves the freeze in place, because the new map takes effect only when it is appended. */
int export_decide_hand_over(void *hand_over, struct write_view *v, dw_batch *out) {
  const struct hand_over *h = hand_over;
  const struct freeze *f = freeze_of(v);
  struct shard_map *m;
  int rc = shard_map_in_log(v, &m);
  if (rc == DW_OK && !m->count) rc = dw_fail(DW_INVALID, "this cluster is not a shard");
  if (rc == DW_OK && h->export) rc = release(h->export, v, m);
  if (rc == DW_OK && !h->export && f && strcmp(f->target, h->target) == 0) freeze_end(v);
  if (rc == DW_OK) rc = shard_map_put(v, m, out);
  if (rc == DW_OK) {
    m->is_confirmed = shard_is_confirmed(write_view_engine(v));
    h->map->len = 0;
    rc = shard_map_encode(m, h->map);
  }
  free(m);
  return rc;
}

int export_release(struct slot_export *x, struct slice terms, struct buf *map) {
  struct hand_over h = {x, x->target.name, map};
  int rc = move_terms_check(x->e, terms, x->snapshot_lsn);
  if (rc == DW_OK) rc = shard_commit_safely(x->e, &(struct conditional_write){export_decide_hand_over, &h}, NULL);
  export_thaw(x);
  return rc;
}

int export_settle(dw_engine *e, const char *target, struct buf *map) {
  struct hand_over h = {NULL, target, map};
  return shard_commit_safely(e, &(struct conditional_write){export_decide_hand_over, &h}, NULL);
}
