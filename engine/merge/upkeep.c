/* Background work on the primary (merge.h): it gives records to the keys of a newly linked prefix, deletes
 * those of an unlinked one, and collects garbage. A step scans a part of the store, and one conditional write then
 * decides again about each key that the scan chose. */
#include <stdlib.h>

#include "engine/collections/records.h"
#include "engine/commit/batch_v2.h"
#include "engine/core/access.h"
#include "engine/expiry/sweep.h"
#include "engine/format/features.h"
#include "engine/feed/filter.h"
#include "engine/merge/recovery/recovery.h"
#include "engine/merge/stability.h"
#include "wal/base/hash.h"

#define SCANNED_PER_STEP 4096u
#define CHOSEN_PER_STEP 512u
#define CHOSEN_BYTES (4u << 20)
#define MS 1000000ull
#define COLLECT_EVERY_NS (10000 * MS)
#define COLLECT_IDLE_FACTOR 50u    /* the pause after a pass is also this many times its length */
#define LONGEST_STEP_NS (100 * MS) /* a longer step has waited, for followers or in a frozen process */
#define RETRY_NS (200 * MS)

/* If `writing` is set, the write in progress owns the other fields; otherwise the sweep's job does. */
struct merge_upkeep {
  atomic_bool writing, collect_soon;
  atomic_uint_fast64_t settings_lsn; /* of a change of the settings that `state` may lack, or 0 */
  uint64_t epoch, next_ns, pass_began_ns, pass_steps;
  uint64_t noted_epoch; /* of the last merge_note_primary */
  uint64_t collected;   /* the progress_hash when the last pass began, or 0 if another pass is needed */
  struct merge_state state;
  struct merge_origin origin;
  uint64_t now_ms; /* merge_expiry_ms when the step began */
  struct merge_record record;
  bool lacks_state; /* `state` is not from this epoch. Only the job uses this */

  bool adopting, at_end;
  struct merge_row linked; /* the ROW_LINKED whose keys are being adopted, or the ROW_UNLINKED whose records go */
  unsigned database;
  struct buf from, next;   /* where this step's scan began and ended; empty at the start of a range */
  struct buf chosen;       /* keys, each with a varint length */
  uint64_t from_slots;     /* if not 0, the fields of the collection at `from` that are left to adopt */
  uint64_t next_slots;     /* the same after this step's write, for `unfinished` */
  struct slice unfinished; /* in `chosen` */

  struct merge_rows absence;  /* stability.h */
  struct merge_rows pullers;  /* as for merge_announce_support */
  struct merge_rows unlisted; /* from list_lost_write. Each `holder` is the LSN to be confirmed */
  bool aged;                  /* the write must store `absence` */
  bool announces, stores_time, stores_lead;
  uint64_t lead_ms; /* from merge_lead_ms */
  uint64_t loss_ms; /* from recovery_corrected_loss_ms */
};

int merge_upkeep_create(struct merge *m) {
  m->upkeep = calloc(1, sizeof *m->upkeep);
  return m->upkeep ? DW_OK : dw_fail_nomem(sizeof *m->upkeep);
}

void merge_upkeep_destroy(struct merge *m) {
  struct merge_upkeep *u = m->upkeep;
  if (!u) return;
  merge_state_free(&u->state);
  merge_record_free(&u->record);
  buf_free(&u->from);
  buf_free(&u->next);
  buf_free(&u->chosen);
  merge_rows_free(&u->absence);
  merge_rows_free(&u->pullers);
  merge_rows_free(&u->unlisted);
  free(u);
}

void merge_upkeep_settings_changed(struct merge *m, dw_lsn lsn) {
  atomic_store(&m->upkeep->settings_lsn, lsn);
  sweep_wake(m->engine);
}

void merge_collect_soon(dw_engine *e) {
  atomic_store(&merge_of(e)->upkeep->collect_soon, true);
  sweep_wake(e);
}

bool merge_upkeep_is_linked(dw_engine *e, const void *key, size_t klen) {
  return merge_is_linked(&merge_of(e)->upkeep->state, (struct slice){key, klen});
}

bool merge_upkeep_holds_expiry(dw_engine *e, const struct sweep_record *r, uint64_t now_ms) {
  const struct merge_upkeep *u = merge_of(e)->upkeep;
  if (u->lacks_state) return true;
  if (!merge_upkeep_is_linked(e, r->key, r->klen)) return false;
  const struct merge_key k = {.database = database_of_ns(r->ns), .key = {(const uint8_t *)r->key, r->klen}};
  return !deadline_passed(r->deadline_ms, merge_expiry_ms(e, &u->state, now_ms)) ||
         ttl_is_left_to_source(e, &u->state, &k);
}

static struct stability stability_of(dw_engine *e, const struct merge_state *s, struct merge_origin current,
                                     const struct merge_key *k) {
  const struct merge_upkeep *u = merge_of(e)->upkeep;
  return (struct stability){s, &u->absence, current, k->key, u->now_ms, k->has_field, recovery_follows_loss, e};
}

/* ---- the write ------------------------------------------------------------------------------------- */

static int drop_if_unused(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k,
                          bool *changed) {
  const struct keyspace space = merge_keyspace(v, NULL);
  const int rc = keyspace_get(&space, database_ns(k->database), k->key, &(struct value_head){0}, &m->fields);
  return rc == DW_NOT_FOUND ? merge_key_drop(m, out, changed) : rc;
}

/* A fold adds the steps of a score in another order, which can change its rounding. A counter is extended first, and
 * folded only when that is stable, so that each concurrent SET says whether it has seen the steps. */
static int fold(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k, struct stability *at) {
  const struct merge_rule rule = merge_rule_of(&m->state, k->key);
  const struct merge_writer writer = merge_writer_of(m, v);
  const bool extends = rule.kind == MERGE_COUNTER && !m->record.extended && merge_may_extend(m, k->key);
  char folded[MERGE_NUMBER_BYTES];
  struct merge_visible shown;
  m->record.extended |= extends;
  int rc =
      extends ? merge_touch(&m->record, &writer) : merge_fold(&m->record, &rule, &writer, origin_may_fold, at, folded);
  merge_visible(&m->record, &rule, &shown);
  if (rc == DW_OK && rule.kind == MERGE_ZSET) rc = merge_key_show(v, out, k, rule, &shown);
  return rc ? rc : merge_key_store(m, out, &m->record);
}

/* Returns the row that list_lost_write has kept for the same origin and prefix, or NULL. */
static struct merge_row *found_earlier(const struct merge_upkeep *u, const struct merge_row *row) {
  EACH_ROW(r, &u->unlisted, ROW_SEEN) {
    if (!merge_origin_compare(r->origin, row->origin) && slice_equal(row_prefix(r), row_prefix(row))) return r;
  }
  return NULL;
}

static bool awaits_confirmation(const struct merge_upkeep *u, const struct stability *at,
                                const struct merge_record *r) {
  struct merge_row row;
  const struct merge_row *earlier = stability_find_unlisted(at, r, &row) ? found_earlier(u, &row) : NULL;
  return earlier && earlier->number >= row.number && !stability_is_confirmed(at, row_prefix(&row), earlier->holder);
}

/* The row says that this cluster also has the origin's earlier writes, but a snapshot may still be bringing those of a
 * twin. So the row waits until all clusters have confirmed a write that was made after it was found. */
static int list_lost_write(struct merge *m, struct write_view *v, dw_batch *out, const struct stability *at,
                           bool *changed) {
  struct merge_rows *found = &m->upkeep->unlisted;
  struct merge_row row;
  if (awaits_confirmation(m->upkeep, at, &m->record) || !stability_find_unlisted(at, &m->record, &row)) return DW_OK;
  struct merge_row *earlier = found_earlier(m->upkeep, &row);
  if (earlier && earlier->number >= row.number) {
    m->trigger->loaded = false;
    return merge_rows_raise(&m->state.progress, &row, changed);
  }
  if (earlier) merge_rows_remove_one(found, earlier);
  row.holder = write_view_lsn(v);
  const int rc = merge_key_repeat(m, v, out);
  return rc ? rc : merge_rows_add(found, &row);
}

/* Sets *changed if it has changed the progress. */
static int collect(struct merge *m, struct write_view *v, dw_batch *out, struct slice record_key, bool *changed) {
  struct merge_key k;
  if (!merge_key_parse(record_key, &k) || !merge_is_linked(&m->state, k.key)) return DW_OK;
  struct stability at = stability_of(m->engine, &m->state, m->origin, &k);
  at.now_ms = least(at.now_ms, write_view_now_ms(v));
  const struct merge_rule rule = merge_rule_of(&m->state, k.key);
  int rc = merge_key_load(m, v, &k);
  if (rc == DW_OK) rc = merge_key_apply_rule(m, v, out, &k);
  const enum merge_garbage garbage = rc || !m->stored.len ? GARBAGE_NONE : stability_judge(&at, &m->record);
  if (garbage == GARBAGE_NONE) return rc;
  if (garbage == GARBAGE_ALL) return merge_key_drop(m, out, changed);
  if (garbage == GARBAGE_UNUSED) return drop_if_unused(m, v, out, &k, changed);
  if (garbage == GARBAGE_EXPIRED) {
    rc = merge_key_update(m, v, out, &k, &(struct merge_update){.kind = MERGE_MARK_EXPIRED});
    return rc ? rc : merge_key_show(v, out, &k, rule, &(struct merge_visible){0});
  }
  if (garbage == GARBAGE_UNLISTED) return list_lost_write(m, v, out, &at, changed);
  /* A cluster that begins to pull now would keep a fold that a failover has lost, and add the next one to it. */
  if (garbage == GARBAGE_FOLD && (rc = write_view_require_failover_safety(v)))
    return rc == DW_NOT_ENOUGH_FOLLOWERS ? DW_OK : rc;
  if (garbage == GARBAGE_FOLD) return fold(m, v, out, &k, &at);
  return garbage == GARBAGE_TOUCH ? merge_key_repeat(m, v, out) : merge_key_store(m, out, &m->record);
}

static bool changes_progress(const struct merge_upkeep *u) {
  return u->aged || u->announces || u->stores_time || u->stores_lead || u->loss_ms;
}

static bool is_unlinking(const struct merge_upkeep *u) {
  return u->adopting && u->linked.kind == ROW_UNLINKED;
}

/* The delete names the key, so it is not logged if an erasure has removed the record since the scan. */
static int delete_unlinked(struct merge *m, struct write_view *v, dw_batch *out, struct slice key) {
  const int rc = keyspace_get(&(struct keyspace){.log = v}, NS_MERGE_STATE, key, &(struct value_head){0}, &m->stored);
  if (rc) return rc == DW_NOT_FOUND ? DW_OK : rc;
  return batch_delete_in(out, NS_MERGE_STATE, key.data, key.n);
}

static int adopt(struct merge *m, struct write_view *v, dw_batch *out, struct slice key) {
  struct merge_upkeep *u = m->upkeep;
  struct merge_key k = {.key = key};
  if (is_unlinking(u) && !merge_key_parse(key, &k)) return DW_OK;
  if (!merge_is_linked(&m->state, k.key)) return is_unlinking(u) ? delete_unlinked(m, v, out, key) : DW_OK;
  if (is_unlinking(u)) return DW_OK;
  u->unfinished = key;
  u->next_slots = u->from_slots && slice_equal(key, buf_slice(&u->from)) ? u->from_slots : UINT64_MAX;
  return merge_key_adopt_part(m, v, out, &(struct merge_key){.database = u->database, .key = key}, &u->next_slots);
}

static int decide(void *arg, struct write_view *v, dw_batch *out) {
  struct merge_upkeep *u = arg;
  struct merge *m;
  struct slice key;
  bool dropped = false;
  int rc = merge_begin(v, &m);
  if (rc == DW_OK && write_view_epoch(v) != u->epoch) rc = dw_fail(DW_STALE, "this node's role has changed");
  if (rc == DW_OK && u->announces) rc = merge_announce_support(m, &u->pullers);
  if (rc == DW_OK && u->stores_time) rc = merge_store_number(m, ROW_CONFIRMED_TIME, u->now_ms);
  if (rc == DW_OK && u->stores_lead) rc = merge_store_number(m, ROW_CLOCK_LEAD, u->lead_ms);
  if (rc == DW_OK && u->loss_ms) rc = merge_store_number(m, ROW_LOSS_TIME, u->loss_ms);
  u->next_slots = 0;
  for (struct slice rest = buf_slice(&u->chosen); rc == DW_OK && !u->next_slots && take_bytes(&rest, &key);)
    rc = u->adopting ? adopt(m, v, out, key) : collect(m, v, out, key, &dropped);
  for (struct merge_row row; rc == DW_OK && !u->adopting && stability_next_retired(&m->state, m->origin, &row);) {
    /* The row replaces those that show which clusters pull from this one, so they need a newer write to confirm. */
    if (merge_origin_compare(m->state.marked, m->origin)) merge_mark(m);
    m->trigger->loaded = false;
    rc = merge_rows_raise(&m->state.progress, &row, &dropped);
  }
  if (rc == DW_OK && u->aged) {
    stability_forget_dropped(&m->state, &u->absence);
    rc = merge_save_absence(m, out, &u->absence);
  }
  if (rc == DW_OK && (dropped || changes_progress(u))) rc = merge_save_progress(m, out);
  if (rc == DW_OK) rc = merge_save_mark(m, v, out);
  if (rc || !u->adopting || !u->at_end || u->next_slots) return rc;
  EACH_ROW(r, &m->state.settings, u->linked.kind)
  if (slice_equal(row_prefix(r), row_prefix(&u->linked))) r->number = 1;
  return merge_save_settings(m, v, out);
}

static void finish_step(dw_engine *e, int rc) {
  struct merge *m = merge_of(e);
  struct merge_upkeep *u = m->upkeep;
  const uint64_t now = engine_mono_ns(e);
  if (rc == DW_OK && u->next_slots) {
    u->at_end = false;
    u->next.len = 0;
    rc = buf_append(&u->next, u->unfinished.data, u->unfinished.n);
  }
  if (u->adopting) {
    char why[sizeof m->blocked] = "";
    if (rc) dw_error_copy(why, sizeof why);
    pthread_mutex_lock(&m->blocked_mu);
    memcpy(m->blocked, why, sizeof why);
    pthread_mutex_unlock(&m->blocked_mu);
  }
  u->next_ns = rc ? now + RETRY_NS : 0;
  if (rc || u->chosen.len) u->collected = 0; /* a pruned record may be ready to fold */
  if (rc) u->unlisted.count = 0;             /* the writes to be confirmed may not exist */
  if (rc) return;
  const struct buf from = u->from;
  u->from = u->next;
  u->next = from;
  u->from_slots = u->next_slots;
  u->pass_steps++;
  if (u->adopting && !u->from.len) u->database++;
  if (!u->at_end) return;
  const uint64_t worked_ns = least(now - u->pass_began_ns, u->pass_steps * LONGEST_STEP_NS);
  if (!u->adopting) u->next_ns = now + greatest(COLLECT_EVERY_NS, worked_ns * COLLECT_IDLE_FACTOR);
  u->adopting = false;
}

static void answered(void *arg, int rc, dw_lsn lsn) {
  dw_engine *e = arg;
  (void)lsn;
  finish_step(e, rc);
  atomic_store(&merge_of(e)->upkeep->writing, false);
  sweep_wake(e);
}

/* ---- the scan -------------------------------------------------------------------------------------- */

static int ignore_value(void *arg, const char *value, size_t n) {
  (void)arg, (void)value, (void)n;
  return DW_OK;
}

static bool is_chosen(dw_engine *e, dw_snapshot *snapshot, struct slice key, struct slice value) {
  struct merge_upkeep *u = merge_of(e)->upkeep;
  struct merge_key k;
  if (u->adopting) return true;
  if (!merge_key_parse(key, &k) || merge_record_decode(&u->record, value.data, value.n)) return false;
  struct stability at = stability_of(e, &u->state, u->origin, &k);
  const enum merge_garbage garbage = stability_judge(&at, &u->record);
  if (garbage == GARBAGE_UNLISTED) return !awaits_confirmation(u, &at, &u->record);
  if (garbage != GARBAGE_UNUSED) return garbage != GARBAGE_NONE;
  return engine_snapshot_look(snapshot, database_ns(k.database), k.key.data, k.key.n, &(struct value_head){0},
                              ignore_value, NULL) == DW_NOT_FOUND;
}

static int scan(dw_engine *e, dw_snapshot *snapshot) {
  struct merge_upkeep *u = merge_of(e)->upkeep;
  uint8_t start[1 + DW_MAX_PREFIX_BYTES] = {(uint8_t)u->database};
  memcpy(start + 1, u->linked.prefix, u->linked.prefix_n);
  const struct slice prefix = is_unlinking(u) ? (struct slice){start, 1u + u->linked.prefix_n}
                              : u->adopting   ? row_prefix(&u->linked)
                                              : (struct slice){0};
  const struct slice from = u->from.len ? buf_slice(&u->from) : prefix;
  const uint8_t ns = u->adopting && !is_unlinking(u) ? database_ns(u->database) : NS_MERGE_STATE;
  uint8_t length[VARINT64_BYTES];
  size_t scanned = 0, chosen = 0, bytes = 0;
  struct slice key, value;
  dw_iter *it;
  u->chosen.len = u->next.len = u->next_slots = 0;
  int rc = engine_snapshot_iter(snapshot, ns, &(dw_range){from.data, from.n, NULL, 0}, true, &it);
  if (rc) return rc;
  for (dw_iter_seek_first(it); rc == DW_OK && dw_iter_valid(it); dw_iter_next(it)) {
    key.data = (const uint8_t *)dw_iter_key(it, &key.n);
    value.data = (const uint8_t *)dw_iter_value(it, &value.n);
    if (!slice_begins(key, prefix)) break;
    if (scanned++ == SCANNED_PER_STEP || chosen == CHOSEN_PER_STEP || bytes > CHOSEN_BYTES) {
      rc = buf_append(&u->next, key.data, key.n);
      break;
    }
    if (!is_chosen(e, snapshot, key, value)) continue;
    chosen++;
    bytes += engine_iter_type(it) ? CHOSEN_BYTES / 16 : key.n + value.n; /* a collection's elements are elsewhere */
    rc = buf_append(&u->chosen, length, varint64_put(length, key.n));
    if (rc == DW_OK) rc = buf_append(&u->chosen, key.data, key.n);
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  u->at_end = !u->next.len && (!u->adopting || u->database == DATABASES - 1);
  return rc;
}

/* Only a change of the progress makes records stable. This cluster's own writes do not. */
static uint64_t progress_hash(const struct merge_upkeep *u) {
  uint64_t hash = 1;
  EACH_ROW(r, &u->state.progress, ROW_SEEN) {
    const uint64_t row[] = {r->holder, r->origin.id, r->number, r->prefix_n};
    if (r->holder != u->state.cluster || merge_origin_compare(r->origin, u->origin)) hash += hash64(row, sizeof row);
  }
  return hash;
}

/* The prefix that is being adopted may have been unlinked since. */
static void choose_prefix(struct merge_upkeep *u) {
  const struct merge_row *next = NULL;
  for (size_t i = 0; i < u->state.settings.count; i++) {
    const struct merge_row *r = &u->state.settings.at[i];
    if ((r->kind != ROW_LINKED && r->kind != ROW_UNLINKED) || r->number) continue;
    if (u->adopting && r->kind == u->linked.kind && slice_equal(row_prefix(r), row_prefix(&u->linked))) return;
    if (!next) next = r;
  }
  if (!next && !u->adopting) return;
  u->adopting = next != NULL;
  if (next) u->linked = *next;
  u->database = 0;
  u->from.len = u->from_slots = 0;
}

/* Chooses the work. Returns false if there is none. */
static bool begin_step(struct merge_upkeep *u, uint64_t now) {
  choose_prefix(u);
  if (u->adopting || u->from.len) return true;
  const uint64_t progress = progress_hash(u);
  if (!u->state.any_linked || (progress == u->collected && !changes_progress(u))) return false;
  u->collected = progress;
  u->pass_began_ns = now;
  u->pass_steps = 0;
  return true;
}

/* Returns true if it has started a write, which then owns the state. */
static bool step(dw_engine *e, uint64_t now) {
  struct merge_upkeep *u = merge_of(e)->upkeep;
  dw_snapshot *snapshot = NULL;
  int rc = merge_state_and_absence_read(e, &u->state, &u->absence);
  u->aged = false;
  if (rc == DW_OK && u->noted_epoch != u->epoch) merge_note_primary(e, &u->state), u->noted_epoch = u->epoch;
  if (rc == DW_OK) merge_note_earlier_pullers(e, &u->state);
  u->lacks_state = rc != DW_OK;
  const uint64_t wall_ms = engine_env(e)->ops->wall_ns(engine_env(e)) / MS;
  u->now_ms = merge_expiry_ms(e, &u->state, wall_ms);
  if (rc == DW_OK && u->state.any_linked) rc = stability_age(&u->state, &u->absence, wall_ms, &u->aged);
  u->announces = rc == DW_OK && merge_find_support(e, &u->state, &u->pullers);
  u->stores_time = rc == DW_OK && merge_should_store_time(&u->state, u->now_ms);
  u->lead_ms = merge_lead_ms(e, &u->state, merge_own_ms(e));
  u->stores_lead = rc == DW_OK && merge_should_store_lead(&u->state, u->lead_ms);
  u->loss_ms = rc == DW_OK ? recovery_corrected_loss_ms(e, &u->state) : 0;
  u->origin = merge_origin_of(e, u->state.cluster, u->epoch);
  const bool idle = rc == DW_OK && !begin_step(u, now);
  if (rc == DW_OK && !idle) rc = dw_snapshot_create(e, NULL, &snapshot);
  if (rc == DW_OK && !idle) rc = scan(e, snapshot);
  while (rc == DW_OK && u->adopting && !u->chosen.len && !u->at_end) { /* skip the empty databases */
    finish_step(e, rc);
    rc = scan(e, snapshot);
  }
  dw_snapshot_destroy(snapshot);
  if (idle) {
    u->next_ns = u->state.any_linked ? now + COLLECT_EVERY_NS : UINT64_MAX;
    return false;
  }
  struct merge_row row;
  if (rc == DW_OK &&
      (u->chosen.len || u->adopting || changes_progress(u) || stability_next_retired(&u->state, u->origin, &row))) {
    atomic_store(&u->writing, true);
    rc = conditional_write_first(e, &(struct conditional_write){decide, u}, answered, e);
    if (rc == DW_OK) return true;
    atomic_store(&u->writing, false);
  }
  finish_step(e, rc);
  return false;
}

uint64_t merge_upkeep_step(dw_engine *e, uint64_t epoch) {
  struct merge_upkeep *u = merge_of(e)->upkeep;
  uint_fast64_t changed_at = atomic_load(&u->settings_lsn);
  if (atomic_load(&u->writing)) return UINT64_MAX;
  const dw_lsn applied = engine_applied_point(e).lsn;
  const bool inherits = applied < engine_inherited_lsn(e);
  if (!changed_at && !inherits && !(engine_features(e) & BLOCK_FEATURE_MULTI_PRIMARY)) return UINT64_MAX;
  const uint64_t now = engine_mono_ns(e);
  u->lacks_state |= u->epoch != epoch && engine_features(e) & BLOCK_FEATURE_MULTI_PRIMARY;
  if (inherits) return engine_format(e) > 1 ? now + RETRY_NS : UINT64_MAX;
  if (u->epoch != epoch) {
    u->epoch = epoch;
    u->adopting = false;
    atomic_store(&merge_of(e)->knows_pullers, 0);
    u->from.len = u->unlisted.count = u->next_ns = u->collected = 0;
  }
  const bool applies_soon = changed_at > applied;
  if (changed_at && !applies_soon && atomic_compare_exchange_strong(&u->settings_lsn, &changed_at, 0)) u->next_ns = 0;
  if (atomic_exchange(&u->collect_soon, false)) u->next_ns = u->collected = 0;
  if (u->next_ns <= now && step(e, now)) return UINT64_MAX;
  return applies_soon ? least(u->next_ns, now + 10 * MS) : u->next_ns;
}
