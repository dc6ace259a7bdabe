/* The module, and the map that is in effect. See shard.h. */
#include <stdlib.h>

#include "engine/conditional/write_trigger.h"
#include "engine/core/access.h"
#include "engine/expiry/sweep.h"
#include "engine/modules/system_records.h"
#include "engine/shard/state.h"
#include "wal/base/status.h"

bool shard_in_use(const dw_engine *e) {
  return atomic_load_explicit(&shard_of(e)->in_use, memory_order_acquire);
}

uint64_t shard_changes(const dw_engine *e) {
  return shard_of(e)->changes;
}

uint64_t shard_releases(const dw_engine *e) {
  return shard_of(e)->releases;
}

void shard_map_copy(dw_engine *e, struct shard_map *out) {
  struct shard *s = shard_of(e);
  pthread_mutex_lock(&s->mu);
  if (s->map)
    *out = *s->map;
  else
    memset(out, 0, sizeof *out);
  pthread_mutex_unlock(&s->mu);
  out->is_confirmed = out->count && shard_is_confirmed(e);
}

dw_lsn shard_last_gain(dw_engine *e) {
  struct shard *s = shard_of(e);
  pthread_mutex_lock(&s->mu);
  const dw_lsn lsn = s->map ? s->map->last_gain : 0;
  pthread_mutex_unlock(&s->mu);
  return lsn;
}

void shard_listen(dw_engine *e, struct shard_listener *l) {
  struct shard *s = shard_of(e);
  pthread_mutex_lock(&s->mu);
  l->next = s->listeners;
  s->listeners = l;
  if (s->map) l->changed(l->arg);
  pthread_mutex_unlock(&s->mu);
}

void shard_unlisten(dw_engine *e, struct shard_listener *l) {
  struct shard *s = shard_of(e);
  pthread_mutex_lock(&s->mu);
  struct shard_listener **at = &s->listeners;
  while (*at && *at != l) at = &(*at)->next;
  if (*at) *at = l->next;
  pthread_mutex_unlock(&s->mu);
}

/* ---- the system record ------------------------------------------------------------------------------- */

/* Readers take no lock, so the blocks stay until the engine closes. A returning range of slots usually takes one
 * period. */
#define BLOCK_PERIODS ((size_t)2 * SLOT_COUNT)
struct period_block {
  struct period_block *older;
  size_t used;
  struct slot_period periods[BLOCK_PERIODS];
};

/* Installing a map must not fail, and may end a period of every slot. */
static bool reserve_periods(struct shard *s) {
  pthread_mutex_lock(&s->mu);
  const bool has_room = s->periods && BLOCK_PERIODS - s->periods->used >= SLOT_COUNT;
  struct period_block *b = has_room ? NULL : malloc(sizeof *b);
  if (b) {
    b->older = s->periods;
    b->used = 0;
    s->periods = b;
  }
  pthread_mutex_unlock(&s->mu);
  return has_room || b;
}

/* `is_confirmed` says here only that the entry names this cluster id. The gap can change at any time. */
static int decode(const struct record_search *search, const char *value, size_t n, void **decoded) {
  struct shard *s = shard_of(search->engine);
  struct live_slot *slots = s->slots ? NULL : calloc(SLOT_COUNT, sizeof *slots), *none = NULL;
  if (slots && !atomic_compare_exchange_strong(&s->slots, &none, slots)) free(slots);
  struct shard_map *m = *decoded = shard_map_create();
  if (!m || !s->slots || !reserve_periods(s)) return dw_fail_nomem(sizeof *m);
  const int rc = shard_map_decode(value, n, m);
  m->is_confirmed =
      shard_map_names(m, (struct shard_history){search->cluster_id, m->shards[m->self].history.gap_epoch});
  return rc;
}

static enum slot_role role_of(const struct shard_map *m, const struct slot *s) {
  if (s->state == SLOT_OWNED) return s->owner == m->self ? ROLE_OWNER : ROLE_OUTDATED;
  if (s->state == SLOT_IMPORTING && m->import.phase == IMPORT_READY) return ROLE_READY;
  return s->owner == m->self ? ROLE_LOST : ROLE_ELSEWHERE;
}

/* A follower may skip the map of the release. It has then applied no commit after that release. */
static void keep_period(dw_engine *e, struct live_slot *live) {
  struct period_block *b = shard_of(e)->periods;
  const bool is_served = live->role == ROLE_OWNER || live->role == ROLE_OUTDATED;
  const struct slot_period ended = {live->since, is_served ? engine_applied_lsn(e) + 1 : live->until, live->earlier};
  const struct slot_period *last = b->used ? &b->periods[b->used - 1] : NULL;
  if (ended.until <= ended.since || b->used == BLOCK_PERIODS) return;
  if (!last || last->since != ended.since || last->until != ended.until || last->earlier != ended.earlier)
    b->periods[b->used++] = ended;
  live->earlier = &b->periods[b->used - 1];
}

struct slot_changes {
  bool has_lost, has_gained;
};

static struct slot_changes install_slots(dw_engine *e, const struct shard_map *m) {
  struct live_slot *live = shard_of(e)->slots;
  struct slot_changes changes = {0};
  for (const struct slot *s = m->slots; s < m->slots + SLOT_COUNT; s++, live++) {
    const enum slot_role role = role_of(m, s);
    changes.has_lost |= live->role == ROLE_OWNER && role != ROLE_OWNER;
    changes.has_gained |= live->role != ROLE_OWNER && role == ROLE_OWNER;
    if (live->since < s->since) keep_period(e, live);
    if (live->since != s->since) live->since = s->since;
    if (s->until && live->until != s->until) live->until = s->until;
    if (live->role != role) live->role = (uint8_t)role;
    if (live->until != s->until) live->until = s->until;
  }
  return changes;
}

/* Requires `mu`. */
static void take_effect(dw_engine *e, const struct shard_map *m) {
  struct shard *s = shard_of(e);
  s->map = m;
  if (!m || strcmp(s->heard.name, m->shards[m->self].name) != 0) s->heard = (struct shard_entry){0};
  s->is_replaced = m && shard_entry_replaces(&s->heard, &m->shards[m->self]);
  const bool waits = m && !s->is_cleared && !m->shards[m->self].is_removed && shard_map_has_others(m);
  if (atomic_exchange(&s->is_waiting, waits) != waits) s->has_other_slots = true;
  if (m) {
    const uint64_t gap = m->is_confirmed && !s->is_replaced ? m->shards[m->self].history.gap_epoch : UINT64_MAX;
    const bool has_other_gap = s->confirmed_gap != gap;
    const bool loses_all = !s->in_use || (gap == UINT64_MAX && has_other_gap);
    if (gap == UINT64_MAX) s->confirmed_gap = gap;
    const struct slot_changes changes = install_slots(e, m);
    s->confirmed_gap = gap;
    s->in_use = true;
    s->releases += changes.has_lost || loses_all;
    if (changes.has_lost || changes.has_gained || has_other_gap) s->has_other_slots = true;
  }
  s->in_use = m != NULL;
  if (!m) s->has_other_slots = true;
  s->import_phase = m ? m->import.phase : IMPORT_NONE;
  s->import_attempt = m && m->import.phase ? m->import.attempt : 0;
  key_guard_set(e, m ? &shard_guard : NULL);
  s->changes++;
  for (const struct shard_listener *l = s->listeners; l; l = l->next) l->changed(l->arg);
}

static void install(dw_engine *e, const void *decoded) {
  struct shard *s = shard_of(e);
  const struct shard_map *m = decoded;
  if (m && !m->count) m = NULL;
  if (!m && !s->in_use) return;
  pthread_mutex_lock(&s->mu);
  take_effect(e, m);
  pthread_mutex_unlock(&s->mu);
}

void shard_notice_map(dw_engine *e, const struct shard_map *other) {
  struct shard *s = shard_of(e);
  pthread_mutex_lock(&s->mu);
  const struct shard_map *m = s->map;
  const bool is_ours = m && hash128_eq(&m->deployment, &other->deployment);
  const int i = is_ours ? shard_map_find(other, m->shards[m->self].name) : -1;
  if (i >= 0 && !s->is_replaced && shard_entry_replaces(&other->shards[i], &m->shards[m->self])) {
    s->heard = other->shards[i];
    take_effect(e, m);
  }
  pthread_mutex_unlock(&s->mu);
}

static const struct system_record record = {BLOCK_FEATURE_SHARDING, NS_CLUSTER, SHARD_MAP_KEY, NULL, decode, install};

/* ---- the end of a freeze ----------------------------------------------------------------------------- */

void freeze_end(struct write_view *v) {
  struct shard *s = shard_of(write_view_engine(v));
  s->freeze.holds = FREEZE_NONE;
  s->thaw_due_ns = 0;
  write_trigger_wake(v);
}

static int decide_thaw(void *arg, struct write_view *v, dw_batch *out) {
  dw_engine *e = arg;
  (void)out;
  if (shard_of(e)->thaw_due_ns <= engine_mono_ns(e)) freeze_end(v);
  return DW_OK;
}

static void thawed(void *arg, int rc, dw_lsn lsn) {
  (void)rc, (void)lsn;
  shard_of(arg)->is_thawing = false;
}

#define THAW_RETRY_NS 20000000u

/* The thaw logs nothing, but it is admitted like any write. Missing followers rule out the sync mode, and a missing
 * lease rules out the async mode, so it tries both in turn. */
static void thaw_if_due(dw_engine *e, bool has_log) {
  struct shard *s = shard_of(e);
  uint64_t due_ns = s->thaw_due_ns;
  if (!has_log || !due_ns || due_ns > engine_mono_ns(e)) return;
  if (!engine_is_primary(e)) {
    (void)atomic_compare_exchange_strong(&s->thaw_due_ns, &due_ns, 0);
  } else if (!atomic_exchange(&s->is_thawing, true)) {
    const struct conditional_write write = {decide_thaw, e};
    const dw_write_options options = {.mode = s->thaw_attempts++ % 2 ? DW_MODE_DEFAULT : DW_ASYNC};
    if (conditional_write_async(e, &options, NULL, &write, true, thawed, e)) s->is_thawing = false;
  }
}

static uint64_t thaw_due_ns(dw_engine *e) {
  const uint64_t due_ns = shard_of(e)->thaw_due_ns, now_ns = due_ns ? engine_mono_ns(e) : 0;
  return !due_ns ? UINT64_MAX : due_ns > now_ns ? due_ns : now_ns + THAW_RETRY_NS;
}

/* ---- the other hooks --------------------------------------------------------------------------------- */

static bool is_foreign(dw_engine *e, const void *key, size_t klen) {
  return shard_in_use(e) && (shard_of(e)->slots[key_slot(key, klen)].role != ROLE_OWNER || !shard_serves(e));
}

/* Foreign keys do not count towards the size limit, so the size changes with the slots, although nothing is put. */
static uint64_t follow_slots(dw_engine *e, uint64_t epoch) {
  (void)epoch;
  if (atomic_exchange(&shard_of(e)->has_other_slots, false)) sweep_forget_size(e);
  return UINT64_MAX;
}

static bool holds_expiry(dw_engine *e, const struct sweep_record *r, uint64_t now_ms) {
  (void)now_ms;
  return r->ns == NS_USER && is_foreign(e, r->key, r->klen);
}

static dw_lsn unfinished_from(dw_engine *e) {
  const dw_lsn attempt = shard_of(e)->import_attempt;
  return attempt ? attempt : UINT64_MAX;
}

static int init(dw_engine *e) {
  pthread_mutex_init(&shard_of(e)->mu, NULL);
  return DW_OK;
}

static void destroy(dw_engine *e) {
  pthread_mutex_destroy(&shard_of(e)->mu);
  free(shard_of(e)->slots);
  for (struct period_block *b = shard_of(e)->periods, *older; b; b = older) {
    older = b->older;
    free(b);
  }
}

const struct engine_module shard_module = {.state_bytes = sizeof(struct shard),
                                           .record = &record,
                                           .init = init,
                                           .destroy = destroy,
                                           .maintain = thaw_if_due,
                                           .maintain_due_ns = thaw_due_ns,
                                           .sweep = follow_slots,
                                           .pins_key = is_foreign,
                                           .holds_expiry = holds_expiry,
                                           .unfinished_from = unfinished_from};
