/* Decides which keys a shard serves. See "The guard" in README.md. */
#include "engine/commit/submit/probe_write.h"
#include "engine/conditional/key_locks.h"
#include "engine/conditional/write_trigger.h"
#include "engine/core/access.h"
#include "engine/role/history.h"
#include "engine/shard/state.h"
#include "wal/base/status.h"

static const struct live_slot *live_slot(const dw_engine *e, uint16_t slot) {
  return &shard_of(e)->slots[slot];
}

bool shard_is_confirmed(dw_engine *e) {
  return shard_of(e)->confirmed_gap == history_gap_epoch(e) && !history_unverified(e);
}

enum slot_service shard_slot_service(dw_engine *e, uint16_t slot) {
  if (!shard_in_use(e)) return SLOT_SERVED;
  const struct live_slot *s = live_slot(e, slot);
  const enum slot_role role = s->role;
  if (role == ROLE_ELSEWHERE || role == ROLE_OUTDATED) return SLOT_ELSEWHERE;
  if (role == ROLE_LOST || !shard_is_confirmed(e)) return SLOT_UNSERVED;
  const bool is_served = role == ROLE_OWNER && s->since <= engine_applied_lsn(e) && !shard_of(e)->is_waiting;
  return is_served ? SLOT_SERVED : SLOT_ARRIVING;
}

static const char *why_not_serving(dw_engine *e) {
  return shard_is_confirmed(e) ? "it has restarted, and is waiting for the other shards; see `dabbawal shard status`"
                               : "it was restored, copied, promoted by force or replaced; see `dabbawal shard confirm`";
}

static int refuse(dw_engine *e, uint16_t slot) {
  struct shard *s = shard_of(e);
  const enum slot_service service = shard_slot_service(e, slot);
  pthread_mutex_lock(&s->mu);
  if (service == SLOT_ELSEWHERE && s->map) {
    const struct shard_entry *owner = &s->map->shards[s->map->slots[slot].owner];
    (void)dw_fail(DW_WRONG_SHARD, "nothing was done: the key's slot %u belongs to the shard %s at %s", slot,
                  owner->name, owner->addresses);
  } else {
    (void)dw_fail(DW_WRONG_SHARD, "nothing was done: this shard does not serve the key's slot %u, because %s", slot,
                  !shard_serves(e)           ? why_not_serving(e)
                  : service == SLOT_UNSERVED ? "a restore has lost it; see `dabbawal shard claim`"
                                             : "the slot has only just arrived; try again");
  }
  pthread_mutex_unlock(&s->mu);
  return dw_fail_slot(DW_WRONG_SHARD, slot);
}

/* ---- reads ------------------------------------------------------------------------------------------- */

/* A directory that is opened read-only serves no clients, and operators must be able to read it after a restore. */
static bool may_serve(dw_engine *e) {
  return shard_serves(e) || engine_is_read_only(e);
}

static bool shows_slot(dw_engine *e, uint16_t slot, struct read_position at) {
  const struct live_slot *s = live_slot(e, slot);
  const enum slot_role role = s->role;
  if (s->since <= at.lsn) return role == ROLE_OWNER || role == ROLE_OUTDATED || (at.is_exact && at.lsn < s->until);
  for (const struct slot_period *p = at.is_exact ? s->earlier : NULL; p; p = p->earlier)
    if (p->since <= at.lsn && at.lsn < p->until) return true;
  return false;
}

static bool shows(dw_engine *e, struct slice key, struct read_position at) {
  return shows_slot(e, key_slot(key.data, key.n), at);
}

static int check_read(dw_engine *e, uint8_t ns, struct slice key, struct read_position at) {
  const uint16_t slot = key_slot(key.data, key.n);
  return ns != NS_USER || (shows_slot(e, slot, at) && may_serve(e)) ? DW_OK : refuse(e, slot);
}

static int check_scan(dw_engine *e) {
  return may_serve(e) ? DW_OK : dw_fail(DW_STALE, "this shard serves no keys, because %s", why_not_serving(e));
}

/* ---- writes ------------------------------------------------------------------------------------------ */

static bool is_frozen(struct write_view *v, uint16_t slot) {
  const struct freeze *f = freeze_of(v);
  return f && slot_set_has(&f->slots, slot) && (f->holds == FREEZE_WRITES || write_view_locking(v)->takes);
}

static bool may_change(struct write_view *v, struct slice key) {
  dw_engine *e = write_view_engine(v);
  const uint16_t slot = key_slot(key.data, key.n);
  return live_slot(e, slot)->role == ROLE_OWNER && shard_serves(e) && !is_frozen(v, slot);
}

static int check_change(struct write_view *v, struct slice key) {
  if (may_change(v, key)) return DW_OK;
  dw_engine *e = write_view_engine(v);
  const uint16_t slot = key_slot(key.data, key.n);
  const enum slot_role role = live_slot(e, slot)->role;
  return (role == ROLE_OWNER || role == ROLE_READY) && shard_serves(e) ? write_trigger_wait(v) : refuse(e, slot);
}

int shard_restart_moves(struct write_view *v) {
  struct shard *s = shard_of(write_view_engine(v));
  const struct freeze *f = freeze_of(v);
  if (s->import_phase == IMPORT_READY || (f && f->holds == FREEZE_WRITES)) return write_trigger_wait(v);
  s->spoiled_attempt = s->import_attempt;
  s->restarts++;
  return DW_OK;
}

/* A reservation belongs to its counter, even if the commit does not change that. */
static int check_operation(struct write_view *v, const struct wal_op *op) {
  struct slice key = {op->key + 1, op->klen - 1};
  if (op->key[0] == NS_RESERVATIONS) return shard_reservation_key(op, &key) ? check_change(v, key) : DW_OK;
  if (op->key[0] != NS_USER)
    return ns_is_database(op->key[0]) && op->type == OP_PUT
               ? dw_fail(DW_INVALID, "nothing was written: a shard has only the database 0")
               : DW_OK;
  if (op->type == OP_DELETE_RANGE) return check_scan(write_view_engine(v)) ? DW_STALE : shard_restart_moves(v);
  return op->type == OP_DELETE && probe_write_is_key(key.data, key.n) ? DW_OK : check_change(v, key);
}

static int check_write(struct write_view *v, struct slice operations) {
  struct wal_op op;
  int rc = DW_OK;
  for (size_t at = 0; rc == DW_OK && body_next_op(operations.data, operations.n, &at, &op) == DW_OK;)
    rc = check_operation(v, &op);
  return rc;
}

static int waited_in_vain(void) {
  return dw_fail(DW_TIMEOUT, "nothing was written: a slot that this or an earlier write of this client needs is being "
                             "handed over to another shard; try again");
}

const struct key_guard shard_guard = {shows, check_read, check_scan, may_change, check_write, waited_in_vain};
