/* Runs the scans of eviction_policy.h over all databases, and tracks when keys were last used.
 *
 * Last use is stored in a table that is indexed by key hash and holds no keys. Keys that share a slot all get the
 * latest time. Time is measured in bytes put, so a read needs no clock, and writes to the table only if the tick has
 * advanced. */
#include <stdlib.h>
#include <string.h>

#include "engine/core/internal.h"
#include "engine/expiry/sweep.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

#define BYTES_PER_SLOT 32u
#define MIN_SLOTS 4096u
#define MAX_SLOTS (1u << 22)
#define TICKS 256u /* ticks for each max_bytes of puts */

int sweep_evict_open(dw_engine *e) {
  struct sweep *s = e->sweep;
  size_t slots = MIN_SLOTS;
  while (slots < MAX_SLOTS && slots < e->opt.max_bytes / BYTES_PER_SLOT) slots *= 2;
  s->used = calloc(slots, sizeof *s->used);
  s->eviction = calloc(1, sizeof *s->eviction);
  if (!s->used || !s->eviction) return dw_fail_nomem(slots * sizeof *s->used);
  s->used_mask = slots - 1;
  s->prefix_n = e->opt.max_bytes_prefix ? strlen(e->opt.max_bytes_prefix) : 0;
  s->eviction->max_bytes = e->opt.max_bytes;
  atomic_init(&s->tick, 1);
  return DW_OK;
}

void sweep_forget_size(dw_engine *e) {
  struct eviction *l = e->sweep->eviction;
  if (l) l->known = false, l->phase = EVICTION_IDLE;
}

static uint64_t hash_of(const struct sweep_record *r) {
  return hash64(r->key, r->klen) + r->ns;
}

/* Marks the key as recently used. Returns false if the size limit does not apply to it. */
static bool use(dw_engine *e, const struct sweep_record *r) {
  struct sweep *s = e->sweep;
  if (s->prefix_n && (r->klen < s->prefix_n || memcmp(r->key, e->opt.max_bytes_prefix, s->prefix_n) != 0)) return false;
  atomic_uint *slot = &s->used[hash_of(r) & s->used_mask];
  const unsigned tick = atomic_load_explicit(&s->tick, memory_order_relaxed);
  if (atomic_load_explicit(slot, memory_order_relaxed) != tick) atomic_store_explicit(slot, tick, memory_order_relaxed);
  return true;
}

void sweep_read(dw_engine *e, const uint8_t *key, size_t klen) {
  if (!e->opt.max_bytes) return;
  if (ns_is_database(*key)) use(e, &(struct sweep_record){.ns = *key, .key = (const char *)key + 1, .klen = klen - 1});
}

/* A rename writes no elements, but may move all of them under the prefix. */
void sweep_evict_put(dw_engine *e, const struct sweep_record *r, uint64_t written) {
  struct sweep *s = e->sweep;
  if (!use(e, r)) return;
  if (r->staged || (r->renamed && s->prefix_n)) written = r->bytes;
  const uint64_t put = atomic_fetch_add(&s->put_bytes, written) + written;
  atomic_store_explicit(&s->tick, (unsigned)(1 + put / (1 + e->opt.max_bytes / TICKS)), memory_order_relaxed);
}

static bool should_evict(void *arg, const struct sweep_record *r) {
  dw_engine *e = arg;
  struct sweep *s = e->sweep;
  /* A pinned key does not count towards the limit either. */
  EACH_MODULE(m) if (m->pins_key && m->pins_key(e, r->key, r->klen)) return false;
  const uint64_t hash = hash_of(r);
  const unsigned used = atomic_load_explicit(&s->used[hash & s->used_mask], memory_order_relaxed);
  return eviction_visit(s->eviction, eviction_rank(e->opt.evict, r->expiry_ms, s->now_ms, used, hash), r->bytes);
}

int sweep_evict_step(dw_engine *e, struct store *store) {
  struct sweep *s = e->sweep;
  struct sweep_walk *w = &s->eviction_walk;
  uint8_t end[DW_MAX_PREFIX_BYTES];
  if (s->prefix_n) memcpy(end, e->opt.max_bytes_prefix, s->prefix_n);
  const size_t end_n = prefix_end(end, s->prefix_n);
  const dw_range range = {e->opt.max_bytes_prefix, s->prefix_n, end_n ? end : NULL, end_n};
  if (s->eviction->phase == EVICTION_IDLE) {
    eviction_begin(s->eviction, atomic_load(&s->put_bytes), engine_now_ns(e));
    w->ns = NS_USER;
    w->from.len = 0;
  }
  for (; ns_is_database(w->ns); w->ns = w->ns == NS_USER ? NS_DATABASE_1 : (uint8_t)(w->ns + 1)) {
    const int rc = sweep_walk(s, store, w, range, should_evict, e);
    if (rc) sweep_forget_size(e); /* start over, so that nothing counts twice */
    if (rc || w->from.len) return rc;
  }
  w->ns = NS_USER;
  eviction_scan_done(s->eviction, engine_now_ns(e));
  return DW_OK;
}
