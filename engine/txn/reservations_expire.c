/* Refunds reservations that were not confirmed in time, and deletes records one day after they ended. The current
 * primary does this.
 *
 *   maintenance job --> read the earliest due records from the store --> one conditional write --> repeat
 *
 * The store only supplies candidates. The write checks each record and the time again in log order, so a confirmation
 * that was logged just before still wins. One write is in progress at a time, and the job does not wait for it. A node
 * checks at once after an open or a promotion.
 *
 * Deleted records leave tombstones, which are slow to scan. So the scan starts at an earlier block's timestamp, once
 * everything that was logged up to that block is applied and handled. Anything that is logged later is due later. */
#include <stdlib.h>
#include <string.h>

#include "engine/clock/cluster_time.h"
#include "engine/commit/batch_v2.h"
#include "engine/conditional/key_locks.h"
#include "engine/conditional/write_trigger.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/txn/reservations.h"
#include "wal/base/status.h"

struct due {
  uint64_t ms;
  uint8_t id[RESERVATION_ID_BYTES];
};

/* Times in ms are cluster time. */
struct reservations {
  atomic_uint_fast64_t lsn;      /* of the last reservation that was about to be logged */
  atomic_uint_fast64_t next_ms;  /* nothing is known to be due before this time; UINT64_MAX if nothing is due at all */
  atomic_uint_fast64_t again_ns; /* the earliest retry after a failure, in monotonic time */
  atomic_bool busy;              /* a write that expires reservations is in progress */
  struct due resume; /* unless its time is 0, the next scan starts here; the write owns it while `busy` is set */
  /* Only the maintenance job uses the rest. Nothing that is due is older than from_ms, or older than mark_ms once
   * mark_lsn is applied. */
  uint64_t epoch, from_ms, mark_ms;
  dw_lsn mark_lsn;
};

#define GROUP 200u
#define AGAIN_NS 1000000000ull /* after a write that failed, changed nothing, or left locked records behind */

_Static_assert(GROUP <= DW_MAX_ADDS, "each reservation in a group may be refunded to a different counter");

struct due_group {
  dw_engine *e;
  uint32_t n;
  bool skips; /* the scan has left records behind, because their counter cannot change yet */
  struct due due[GROUP];
};

static void sooner(atomic_uint_fast64_t *at, uint64_t ms) {
  uint64_t now = atomic_load(at);
  while (ms < now && !atomic_compare_exchange_weak(at, &now, ms)) {
  }
}

void reservations_schedule(dw_engine *e, dw_lsn lsn, uint64_t due_ms) {
  atomic_store(&MODULE_STATE(e, reservations)->lsn, lsn);
  sooner(&MODULE_STATE(e, reservations)->next_ms, due_ms);
}

/* ---- refunding --------------------------------------------------------------------------------------- */

static int refund(struct due_group *g, struct write_view *v, dw_batch *out, const struct due *d,
                  struct counter_deltas *notes) {
  struct reservation r = {.state = 0};
  int rc = reservation_get(v, d->id, &r);
  if (rc == DW_OK && r.due_ms == d->ms && r.due_ms <= write_view_now_ms(v)) {
    if (r.state != RESERVATION_HELD)
      rc = reservation_forget(out, &r);
    else if (write_view_is_locked(v, NS_USER, r.key.data, r.key.len) ||
             write_view_check_increment(v, r.key.data, r.key.len, false) == DW_CONFLICT)
      g->skips = true; /* a later pass refunds it */
    else if ((rc = write_view_check_reservation(v, r.key.data, r.key.len, r.reserved, true)) == DW_OK)
      rc = reservation_end(g->e, v, out, &r, RESERVATION_EXPIRED, notes);
    else if (rc != DW_WOULD_BLOCK)
      g->skips = true, rc = DW_OK;
  }
  buf_free(&r.key);
  return rc == DW_NOT_FOUND || rc == DW_UNSUPPORTED ? DW_OK : rc; /* skip records of a newer release */
}

static int decide(void *arg, struct write_view *v, dw_batch *out) {
  struct due_group *g = arg;
  struct counter_deltas notes = {.n = 0};
  int rc = DW_OK;
  for (uint32_t i = 0; rc == DW_OK && i < g->n; i++) rc = refund(g, v, out, &g->due[i], &notes);
  return rc ? rc : counter_write_deltas(v, out, &notes);
}

static void answered(void *arg, int rc, dw_lsn lsn) {
  struct due_group *g = arg;
  dw_engine *e = g->e;
  const bool goes_on = rc == DW_OK && (g->skips ? g->n == GROUP : lsn != 0);
  if (goes_on && g->skips)
    MODULE_STATE(e, reservations)->resume = g->due[GROUP - 1]; /* or locked records could fill every group */
  atomic_store(&MODULE_STATE(e, reservations)->again_ns, goes_on ? 0 : engine_now_ns(e) + AGAIN_NS);
  atomic_store(&MODULE_STATE(e, reservations)->busy, false);
  free(g);
  stir(e);
}

/* ---- finding due records ----------------------------------------------------------------------------- */

static uint64_t due_of(const char *key, size_t n) {
  uint64_t ms = 0;
  for (size_t i = 1; i < 9 && i < n; i++) ms = ms << 8 | (uint8_t)key[i];
  return ms;
}

/* Collects up to GROUP due records. Sets *next to the due time of the next record, or to UINT64_MAX if there is
 * none. */
static int find_due(struct store *store, struct due start, uint64_t now_ms, struct due_group *g, uint64_t *next) {
  struct reservation first = {.due_ms = start.ms};
  memcpy(first.id, start.id, sizeof start.id);
  uint8_t from[RESERVATION_DUE_BYTES];
  struct store_iter *it;
  *next = UINT64_MAX;
  const dw_range range = {from, reservation_due_key(&first, from), NULL, 0};
  int rc = store->ops->iter_range(store, NS_RESERVATIONS, &range, &it);
  if (rc) return rc;
  for (it->ops->iter_first(it); it->ops->iter_valid(it); it->ops->iter_next(it)) {
    size_t n;
    const char *key = it->ops->iter_key(it, &n);
    const uint64_t ms = due_of(key, n);
    if (n != RESERVATION_DUE_BYTES) continue; /* written by a newer release */
    if (ms > now_ms || g->n == GROUP) {
      *next = ms;
      break;
    }
    g->due[g->n].ms = ms;
    memcpy(g->due[g->n++].id, key + 9, RESERVATION_ID_BYTES);
  }
  rc = it->ops->iter_status(it);
  it->ops->iter_destroy(it);
  return rc;
}

/* Advances the start of the scan once everything that was logged at the mark is applied and scanned. Every record
 * that was due by then is either in the group or gone. */
static void move_on(struct reservations *r, const struct due_group *g, uint64_t block_ms, dw_lsn logged,
                    dw_lsn applied) {
  if (g->n == GROUP || applied < r->mark_lsn) return;
  r->from_ms = g->n && g->due[0].ms < r->mark_ms ? g->due[0].ms : r->mark_ms;
  r->mark_ms = block_ms;
  r->mark_lsn = logged;
}

static int look(dw_engine *e, uint64_t now_ms, struct due_group *g) {
  struct reservations *r = MODULE_STATE(e, reservations);
  uint64_t next;
  const uint64_t block_ms = cluster_time_last(e) / 1000000u; /* must be read before r->lsn */
  atomic_store(&r->next_ms, UINT64_MAX);                     /* reservations_schedule may lower it from here on */
  const dw_lsn logged = atomic_load(&r->lsn), applied = atomic_load(&e->applied_lsn);
  struct store_ref *ref = store_ref_get(e);
  g->skips = r->resume.ms != 0;
  int rc = find_due(ref->store, g->skips ? r->resume : (struct due){.ms = r->from_ms}, now_ms, g, &next);
  r->resume.ms = 0;
  store_ref_put(ref);
  if (rc == DW_OK && !g->skips) move_on(r, g, block_ms, logged, applied);
  if (rc || g->skips || applied < logged) sooner(&r->next_ms, now_ms + AGAIN_NS / 1000000u);
  sooner(&r->next_ms, next);
  return rc;
}

/* mu held. */
REQUIRES_MU static bool writes_here(const dw_engine *e) {
  return is_primary(e) && !e->tenure.fenced && engine_format(e) >= BATCH_NEWER_BLOCK;
}

/* Returns true if this node is the active primary. Restarts the scan in a new epoch, because earlier writes were not
 * tracked. */
static bool is_active_primary(dw_engine *e) {
  struct reservations *r = MODULE_STATE(e, reservations);
  engine_lock(e);
  const bool primary = writes_here(e);
  if (primary && r->epoch != e->tenure.epoch) {
    r->epoch = e->tenure.epoch;
    r->from_ms = r->mark_ms = r->mark_lsn = 0;
    sooner(&r->next_ms, 0);
    if (atomic_load(&r->lsn) < e->gate.written) atomic_store(&r->lsn, e->gate.written);
  }
  engine_unlock(e);
  return primary;
}

static void reservations_step(dw_engine *e, bool has_log) {
  (void)has_log;
  struct reservations *r = MODULE_STATE(e, reservations);
  if (!is_active_primary(e) || atomic_load(&r->busy) || engine_now_ns(e) < atomic_load(&r->again_ns)) return;
  const uint64_t now_ms = cluster_time_estimate(e) / 1000000u;
  if (atomic_load(&r->next_ms) > now_ms) return;
  struct due_group *g = malloc(sizeof *g);
  if (g) g->e = e, g->n = 0;
  int rc = g ? look(e, now_ms, g) : DW_NO_MEMORY;
  if (rc == DW_OK && g->n) {
    sooner(&r->next_ms, now_ms); /* keep checking until they are gone */
    atomic_store(&r->busy, true);
    rc = conditional_write_async(e, NULL, NULL, &(struct conditional_write){decide, g}, true, answered, g);
    if (rc == DW_OK) return;
    atomic_store(&r->busy, false);
  }
  if (rc) atomic_store(&r->again_ns, engine_now_ns(e) + AGAIN_NS);
  free(g);
}

REQUIRES_MU static uint64_t reservations_next(dw_engine *e) {
  struct reservations *r = MODULE_STATE(e, reservations);
  const uint64_t next_ms = atomic_load(&r->next_ms), again_ns = atomic_load(&r->again_ns);
  if (!writes_here(e) || atomic_load(&r->busy) || next_ms == UINT64_MAX) return UINT64_MAX;
  const uint64_t now_ms = cluster_time_estimate(e) / 1000000u, now_ns = engine_now_ns(e),
                 left_ms = next_ms > now_ms ? next_ms - now_ms : 0;
  const uint64_t due_ns = left_ms < DW_MAX_HOLD_MS ? now_ns + left_ms * 1000000u : UINT64_MAX;
  return due_ns > again_ns ? due_ns : again_ns;
}

const struct engine_module reservations_module = {
    .state_bytes = sizeof(struct reservations), .maintain = reservations_step, .maintain_due_ns = reservations_next};
