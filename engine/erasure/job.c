/* The background job. Every node purges its own files; the primary also advances the erasures' records. */
#include <stdlib.h>

#include "engine/collections/records.h"
#include "engine/core/access.h"
#include "engine/erasure/internal.h"
#include "engine/format/features.h"
#include "engine/maintenance/archive_hooks.h"
#include "engine/maintenance/retention.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define MS 1000000ull
#define PAUSE_MIN_NS (100 * MS)
#define PAUSE_MAX_NS (10000 * MS)
#define CLEAN_IDLE_FACTOR 10u /* the pause after a pass that has left something is this many times its length */

/* ---- facts ----------------------------------------------------------------------------------------- */

dw_lsn erasures_purged_lsn(dw_engine *e) {
  const uint32_t generation = atomic_load(&erasures_of(e)->purged_generation);
  const dw_lsn lsn = atomic_load(&erasures_of(e)->purged_lsn);
  return lsn && generation == engine_generation(e) ? lsn : 0; /* the job may not have noticed a bootstrap yet */
}

bool erasures_in_progress(dw_engine *e) {
  return atomic_load(&erasures_of(e)->oldest_open_ms) != 0;
}

int erasure_gather_facts(dw_engine *e, dw_snapshot *snapshot, struct gathered_facts **out) {
  struct erasures *x = erasures_of(e);
  struct gathered_facts *g = *out = malloc(sizeof *g);
  if (!g) return dw_fail_nomem(sizeof *g);
  g->facts =
      (struct erasure_facts){.now_ms = engine_env(e)->ops->wall_ns(engine_env(e)) / MS,
                             .clusters = g->clusters,
                             .nodes = g->nodes,
                             .purged_lsn = erasures_purged_lsn(e),
                             .archived_lsn = engine_options(e)->archive ? engine_archived_records(e) : UINT64_MAX};
  pthread_mutex_lock(&x->mu);
  g->facts.cleaning = x->cleaning;
  g->facts.purging = x->purging;
  const uint64_t slowest_follower = x->slowest_follower;
  pthread_mutex_unlock(&x->mu);
  const int rc = erasure_gather_nodes(e, slowest_follower, g);
  if (rc || !snapshot) return rc;
  return linked_clusters(e, snapshot, g->clusters, &g->facts.cluster_count);
}

static void publish(struct erasures *x, struct erasure_reason *field, const struct erasure_reason *reason) {
  pthread_mutex_lock(&x->mu);
  *field = *reason;
  pthread_mutex_unlock(&x->mu);
}

/* ---- the primary's part ---------------------------------------------------------------------------- */

struct advance {
  const struct erasure_set *set;
  enum erasure_action action;
  dw_lsn waiting_lsn; /* erasures that were recorded from here on stay as they are */
  uint64_t epoch;     /* in which the action was carried out; in another one, its commits may be lost */
  dw_lsn seen_lsn;    /* the action has seen at least the commits up to here */
};

static int decide_advance(void *arg, struct write_view *v, dw_batch *out) {
  const struct advance *a = arg;
  struct erasures *x = erasures_of(write_view_engine(v));
  const dw_lsn checked_lsn =
      a->action == ERASURE_CLEAN ? unchecked_writes_end_pass(&x->unchecked, a->epoch, a->seen_lsn) : UINT64_MAX;
  int rc = write_view_epoch(v) == a->epoch ? DW_OK : dw_fail(DW_STALE, "this node's role has changed");
  for (size_t i = 0; rc == DW_OK && i < erasure_set_count(a->set); i++) {
    const struct erasure *done = erasure_set_at(a->set, i);
    struct erasure r;
    bool closed;
    if ((rc = erasure_get(&(struct keyspace){.log = v}, &done->id, &r, &closed))) break;
    if (closed || r.stage != done->stage || r.recorded_lsn >= a->waiting_lsn) continue;
    /* A link has widened the scope since the pass began. */
    if (r.scoped != done->scoped || r.earlier_peers != done->earlier_peers ||
        !slice_equal((struct slice){r.scope.bytes, r.scope.n}, (struct slice){done->scope.bytes, done->scope.n}))
      continue;
    /* A link may have stored a record that the pass has not seen. */
    const bool missed_write = r.recorded_lsn > checked_lsn;
    if (a->action == ERASURE_CLEAN && r.linked && (missed_write || r.changed_lsn != done->changed_lsn)) {
      if (missed_write) rc = erasure_put(v, out, &r, false); /* uses up that LSN if the link's write was empty */
      continue;
    }
    if (a->action != ERASURE_CLOSE) r.stage = (enum erasure_stage)(r.stage + 1);
    if (a->action == ERASURE_CLEAN) r.cleaned_lsn = write_view_lsn(v);
    if (a->action == ERASURE_MARK_PURGED) r.purged_lsn = write_view_lsn(v), r.purged_ms = write_view_now_ms(v);
    r.keys = done->keys;
    r.kept_keys = greatest(r.kept_keys, done->kept_keys);
    rc = erasure_put(v, out, &r, a->action == ERASURE_CLOSE);
  }
  return rc;
}

static uint64_t current_epoch(dw_engine *e) {
  struct engine_positions now;
  engine_positions(e, &now);
  return now.epoch;
}

/* Sets c->waiting if the action has to be repeated later for some erasures. */
static int carry_out(struct cleanup *c, enum erasure_action action) {
  struct advance a = {c->set, action, UINT64_MAX, current_epoch(c->e), engine_applied_point(c->e).lsn};
  if (!erasure_set_count(c->set)) return DW_OK;
  for (size_t i = 0; i < erasure_set_count(c->set); i++) {
    struct erasure *r = erasure_set_at(c->set, i);
    if (r->linked || r->remote) r->kept_keys = 0; /* this pass counts the linked keys again */
  }
  const int rc = action == ERASURE_DELETE  ? cleanup_delete_older(c)
                 : action == ERASURE_CLEAN ? cleanup_other_records(c)
                                           : DW_OK;
  if (rc) return rc;
  if (c->waiting.text[0]) a.waiting_lsn = c->waiting_lsn;
  const dw_write_options options = {.durability = DW_DURABILITY_DISK};
  return conditional_write(c->e, &options, NULL, &(struct conditional_write){decide_advance, &a}, NULL);
}

static int clean_if_due(struct cleanup *c) {
  struct erasures *x = erasures_of(c->e);
  const uint64_t began_ns = engine_mono_ns(c->e);
  if (began_ns < x->clean_ns) return DW_OK;
  const int rc = carry_out(c, ERASURE_CLEAN);
  const uint64_t now_ns = engine_mono_ns(c->e);
  const uint64_t work_ns = least(now_ns - began_ns, x->pass_ns); /* a single long pass may only have stalled */
  if (erasure_set_count(c->set)) x->pass_ns = now_ns - began_ns;
  if (rc || c->waiting.text[0]) x->clean_ns = now_ns + greatest(1000 * MS, work_ns * CLEAN_IDLE_FACTOR);
  publish(x, &x->cleaning, &c->waiting);
  return rc;
}

static dw_lsn finished_lsn(const struct erasure_set *open, dw_lsn cleaned_lsn) {
  for (size_t i = 0; i < erasure_set_count(open); i++)
    if (erasure_set_at(open, i)->stage == ERASURE_CLEANED)
      cleaned_lsn = least(cleaned_lsn, erasure_set_at(open, i)->cleaned_lsn - 1);
  return cleaned_lsn;
}

/* The roster is logged first, so that no erasure ends without naming a node that was forgotten. */
static int advance_erasures(dw_engine *e, dw_lsn cleaned_lsn, bool *any_purging) {
  struct erasure_set open = {0}, due[ERASURE_CLOSE + 1] = {0};
  struct erasure_reason unused;
  struct gathered_facts *g = NULL;
  dw_snapshot *snapshot = NULL;
  int rc = dw_snapshot_create(e, NULL, &snapshot);
  if (rc == DW_OK) rc = erasure_load(snapshot, false, &open);
  if (rc == DW_OK) rc = erasure_gather_facts(e, snapshot, &g);
  dw_snapshot_destroy(snapshot);
  if (rc == DW_OK && g->roster_changed) rc = erasure_roster_log(e, g, finished_lsn(&open, cleaned_lsn));
  uint64_t oldest_ms = 0;
  for (size_t i = 0; rc == DW_OK && i < erasure_set_count(&open); i++) {
    const struct erasure *r = erasure_set_at(&open, i);
    oldest_ms = i ? least(oldest_ms, r->recorded_ms) : r->recorded_ms;
    const enum erasure_action action = erasure_next(r, &g->facts, &unused);
    *any_purging |= r->stage == ERASURE_CLEANED;
    if (action != ERASURE_WAIT && !g->roster_changed) rc = erasure_set_add(&due[action], r);
  }
  if (rc == DW_OK) atomic_store(&erasures_of(e)->oldest_open_ms, oldest_ms);
  for (int action = ERASURE_CLOSE; action > ERASURE_WAIT; action--) {
    struct cleanup c = {.e = e, .set = &due[action], .now_ms = rc ? 0 : greatest(g->facts.now_ms, dw_now_ms(e))};
    if (rc == DW_OK) rc = action == ERASURE_CLEAN ? clean_if_due(&c) : carry_out(&c, (enum erasure_action)action);
    buf_free(&due[action].bytes);
  }
  free(g);
  buf_free(&open.bytes);
  return rc;
}

static int decide_empty_commit(void *arg, struct write_view *v, dw_batch *out) {
  struct erasure_summary s;
  (void)arg;
  const int rc = erasure_summary_get(&(struct keyspace){.log = v}, &s);
  return rc ? rc : erasure_summary_put(out, &s);
}

/* A node begins a new log segment, and readers leave the old one, only when a commit arrives. So an idle primary logs
 * commits that change nothing. */
static int keep_log_moving(dw_engine *e, uint64_t pause_ns) {
  struct erasures *x = erasures_of(e);
  if (engine_mono_ns(e) < x->commit_ns + pause_ns) return DW_OK;
  x->commit_ns = engine_mono_ns(e);
  return conditional_write(e, NULL, NULL, &(struct conditional_write){decide_empty_commit, NULL}, NULL);
}

static int decide_reopen(void *id, struct write_view *v, dw_batch *out) {
  struct erasure r;
  bool closed;
  const int rc = erasure_get(&(struct keyspace){.log = v}, id, &r, &closed);
  if (rc || r.stage < ERASURE_CLEANED) return rc;
  r.stage = ERASURE_DELETED;
  return erasure_put(v, out, &r, false);
}

/* The files can still hold a token that has expired. */
static int may_have_expired_reply(dw_snapshot *snapshot, bool *may) {
  const struct keyspace k = {.snapshot = snapshot};
  const struct slice key = {(const uint8_t *)CLUSTER_TOKENS_KEY, strlen(CLUSTER_TOKENS_KEY)};
  struct erasure_summary s;
  struct buf floor = {0};
  int rc = erasure_summary_get(&k, &s);
  if (rc == DW_OK && !s.without_integers) rc = keyspace_get(&k, NS_CLUSTER, key, &(struct value_head){0}, &floor);
  *may = floor.len != 0;
  buf_free(&floor);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* A primary of an earlier release has left integer replies. Repeating the last erasure removes those of all. */
static int reopen_if_replies_remain(dw_engine *e) {
  struct erasure_set all = {0};
  struct erasure *last = NULL;
  dw_snapshot *snapshot = NULL;
  bool found = false;
  const uint64_t epoch = current_epoch(e);
  if (erasures_of(e)->checked_epoch == epoch) return DW_OK;
  int rc = dw_snapshot_create(e, &(dw_read_options){.consistency = DW_STRONG}, &snapshot);
  if (rc == DW_OK) rc = erasures_changed(e, snapshot, &(dw_lsn){0}, &all);
  for (size_t i = 0; rc == DW_OK && i < erasure_set_count(&all); i++) {
    struct erasure *r = erasure_set_at(&all, i);
    if (r->stage >= ERASURE_CLEANED && (!last || r->recorded_lsn > last->recorded_lsn)) last = r;
  }
  if (last) rc = cleanup_find_missed_reply(snapshot, last, &found);
  if (rc == DW_OK && last && !found) rc = may_have_expired_reply(snapshot, &found);
  dw_snapshot_destroy(snapshot);
  if (found) rc = conditional_write(e, NULL, NULL, &(struct conditional_write){decide_reopen, &last->id}, NULL);
  if (rc == DW_OK) erasures_of(e)->checked_epoch = epoch;
  buf_free(&all.bytes);
  return rc;
}

static void run_primary(dw_engine *e, const struct erasure_summary *s, uint64_t pause_ns) {
  struct erasure_reason failure;
  bool purging = erasures_purged_lsn(e) < s->cleaned_lsn;
  int rc = s->total ? reopen_if_replies_remain(e) : DW_OK;
  if (rc == DW_OK && s->total) rc = advance_erasures(e, s->cleaned_lsn, &purging);
  if (rc == DW_OK && purging) rc = keep_log_moving(e, pause_ns);
  if (rc == DW_OK) return;
  erasure_set_reason(&failure, "a retry after this error: %s", dw_error_keep().text);
  publish(erasures_of(e), &erasures_of(e)->cleaning, &failure);
}

/* ---- the job --------------------------------------------------------------------------------------- */

/* The pauses grow while nothing changes, because a node or a cluster may be away for days. */
static void run(void *arg) {
  dw_engine *e = arg;
  struct erasures *x = erasures_of(e);
  struct erasure_summary s;
  struct erasure_reason reason = {""};
  const uint64_t now_ns = engine_mono_ns(e);
  if (engine_goes_on(e) || erasure_summary_applied(e, &s) || (s.changed_lsn == x->seen_lsn && now_ns < x->due_ns))
    return;
  const unsigned step = x->purge.step;
  if (erasure_roster_cache(e))
    erasure_set_reason(&reason, "a retry after this error: %s", dw_error_keep().text);
  else
    purge_run(e, s.cleaned_lsn, &reason);
  publish(x, &x->purging, &reason);
  if (s.changed_lsn != x->seen_lsn || step != x->purge.step) x->changed_ns = engine_mono_ns(e);
  x->seen_lsn = s.changed_lsn;
  const uint64_t pause_ns = least(PAUSE_MIN_NS + (engine_mono_ns(e) - x->changed_ns) / 16, PAUSE_MAX_NS);
  if (engine_is_primary(e))
    run_primary(e, &s, pause_ns);
  else
    atomic_store(&x->oldest_open_ms, 0);
  x->due_ns = engine_mono_ns(e) + pause_ns;
  if (s.open || reason.text[0]) thread_pool_schedule_at(&x->job, engine_env(e), x->due_ns + MS);
}

static int init(dw_engine *e) {
  erasures_of(e)->job = (struct thread_pool_job){.run = run, .arg = e};
  pthread_mutex_init(&erasures_of(e)->mu, NULL);
  return DW_OK;
}

static int start(dw_engine *e) {
  erasures_of(e)->opened_epoch = current_epoch(e);
  erasures_of(e)->opened_ms = engine_mono_ns(e) / MS;
  return DW_OK;
}

static void destroy(dw_engine *e) {
  pthread_mutex_destroy(&erasures_of(e)->mu);
  free(erasures_of(e)->roster);
  buf_free(&erasures_of(e)->kept.list);
}

static void wake(dw_engine *e, bool has_log) {
  (void)has_log;
  if (engine_has_threads(e) && engine_features(e) & BLOCK_FEATURE_ERASURE) thread_pool_schedule(&erasures_of(e)->job);
}

static void stop(dw_engine *e) {
  thread_pool_cancel(&erasures_of(e)->job);
}

static void release_log(dw_engine *e, struct retention_in *log) {
  log->erased = atomic_load(&erasures_of(e)->trim_lsn);
}

/* The delete of a field or member contains its name. An erasure removes the log only up to its own last delete, so an
 * erased name that is logged after that point would stay in the log. */
static int check_scan(struct write_view *v, dw_lsn scanned_lsn) {
  struct erasure_summary s;
  const int rc = erasure_summary_get(&(struct keyspace){.log = v}, &s);
  return rc || s.cleaned_lsn <= scanned_lsn ? rc : dw_fail(DW_CONFLICT, "an erasure has deleted data since the scan");
}

const struct engine_module erasures_module = {.state_bytes = sizeof(struct erasures),
                                              .init = init,
                                              .start = start,
                                              .stop = stop,
                                              .destroy = destroy,
                                              .maintain = wake,
                                              .retain_log = release_log,
                                              .check_scan = check_scan};

/* ---- after a restore ------------------------------------------------------------------------------- */

static int decide_insert(void *arg, struct write_view *v, dw_batch *out) {
  const struct erasure_set *set = arg;
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < erasure_set_count(set); i++)
    rc = erasure_put(v, out, erasure_set_at(set, i), false);
  return rc;
}

static int find_missing(dw_engine *e, const struct erasure_set *archived, struct erasure_set *out) {
  struct keyspace k = {0};
  int rc = dw_snapshot_create(e, NULL, &k.snapshot);
  for (size_t i = 0; rc == DW_OK && i < erasure_set_count(archived); i++) {
    struct erasure r = *erasure_set_at(archived, i), stored;
    bool closed;
    if ((rc = erasure_get(&k, &r.id, &stored, &closed)) != DW_NOT_FOUND) continue;
    r.stage = ERASURE_RECEIVED;
    r.keys = r.purged_ms = r.cleaned_lsn = r.purged_lsn = 0;
    r.linked &= !r.remote; /* the other clusters may lack this cluster's own erasure */
    rc = erasure_set_add(out, &r);
  }
  dw_snapshot_destroy(k.snapshot);
  return rc;
}

/* Adds the missing ones to w->erasures, and finds the writes that came after them. */
static int add_concurrent(dw_engine *e, struct concurrent_erasures *concurrent, struct later_writes *w) {
  uint64_t first_ms = UINT64_MAX;
  const size_t before = erasure_set_count(w->erasures);
  const int rc = find_missing(e, &concurrent->set, w->erasures);
  for (size_t i = 0; i < erasure_set_count(w->erasures); i++) {
    const struct erasure *r = erasure_set_at(w->erasures, i);
    concurrent->by_clocks |= i >= before || r->recorded_lsn <= concurrent->last_lsn;
    if (i >= before) first_ms = least(first_ms, r->requested_ms);
  }
  return rc || first_ms == UINT64_MAX ? rc : concurrent->read_log(concurrent->arg, first_ms, w);
}

/* Loads the open erasures that have not passed the stage. */
static int load_up_to(dw_engine *e, enum erasure_stage stage, struct erasure_set *out) {
  struct erasure_set open = {0};
  dw_snapshot *snapshot = NULL;
  int rc = dw_snapshot_create(e, &(dw_read_options){.consistency = DW_STRONG}, &snapshot);
  if (rc == DW_OK) rc = erasure_load(snapshot, false, &open);
  dw_snapshot_destroy(snapshot);
  out->bytes.len = 0;
  for (size_t i = 0; rc == DW_OK && i < erasure_set_count(&open); i++)
    if (erasure_set_at(&open, i)->stage <= stage) rc = erasure_set_add(out, erasure_set_at(&open, i));
  buf_free(&open.bytes);
  return rc;
}

/* The restored data may be from the middle of an erasure, and the node may never be started. The erasure stays open, so
 * a node that is started cleans again once the linked clusters have deleted the keys. */
static int clean_unfinished(dw_engine *e, bool *keeps_records) {
  struct erasure_set set = {0};
  struct cleanup c = {.e = e, .set = &set, .offline = true, .now_ms = UINT64_MAX};
  int rc = reopen_if_replies_remain(e);
  if (rc == DW_OK) rc = load_up_to(e, ERASURE_RECEIVED, &set);
  if (rc == DW_OK) rc = carry_out(&c, ERASURE_DELETE);
  if (rc == DW_OK) rc = load_up_to(e, ERASURE_DELETED, &set);
  if (rc == DW_OK && erasure_set_count(&set)) rc = cleanup_other_records(&c);
  *keeps_records = c.waiting.text[0] != 0;
  buf_free(&set.bytes);
  return rc;
}

int erasures_reapply(dw_engine *e, const struct erasure_set *later, struct concurrent_erasures *concurrent,
                     struct reapplied_erasures *out) {
  struct erasure_set set = {0};
  struct later_writes writes = {.erasures = &set, .tag = engine_value_tag(e)};
  struct cleanup c = {.e = e, .set = &set, .restoring = true, .offline = true, .later = &writes};
  int rc = clean_unfinished(e, &out->keeps_records);
  if (rc == DW_OK) rc = find_missing(e, later, &set);
  if (rc == DW_OK && concurrent) rc = add_concurrent(e, concurrent, &writes);
  if (rc == DW_NOT_FOUND) { /* applying the concurrent ones could now delete later writes */
    set.bytes.len = writes.notes.len = 0;
    rc = find_missing(e, later, &set);
  }
  out->count = erasure_set_count(&set);
  if (rc == DW_OK && out->count) rc = engine_upgrade(e, true, NULL);
  if (rc == DW_OK && out->count)
    rc = conditional_write(e, NULL, NULL, &(struct conditional_write){decide_insert, &set}, NULL);
  if (rc == DW_OK) rc = carry_out(&c, ERASURE_DELETE);
  for (size_t i = 0; i < out->count; i++) erasure_set_at(&set, i)->stage = ERASURE_DELETED;
  if (rc == DW_OK) rc = carry_out(&c, ERASURE_CLEAN);
  out->keys = 0;
  for (size_t i = 0; i < out->count && out->keys != UINT64_MAX; i++)
    out->keys = erasure_set_at(&set, i)->remote ? UINT64_MAX : out->keys + erasure_set_at(&set, i)->keys;
  if (concurrent) concurrent->keys_kept = c.kept;
  later_writes_free(&writes);
  buf_free(&set.bytes);
  return rc ? dw_fail_prefix(rc, "cannot apply the archived erasures") : DW_OK;
}
