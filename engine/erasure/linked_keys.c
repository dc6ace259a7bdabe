/* The part of an erasure that concerns linked keys: their merge records and the conflict log. */
#include "engine/collections/records.h"
#include "engine/erasure/internal.h"
#include "engine/format/features.h"
#include "engine/merge/recovery/recovery.h"
#include "engine/merge/rules/sums.h"
#include "engine/merge/state.h"
#include "engine/residency/linked_copies.h"

int linked_describe(struct write_view *v, dw_batch *out, struct slice name, struct erasure *r) {
  struct merge *m;
  const int rc = merge_begin(v, &m);
  if (rc) return rc;
  m->trigger->internal = false; /* deletes in the record's commit need merge records like any others */
  r->linked = false;
  EACH_ROW(row, &m->state.settings, ROW_LINKED) {
    r->linked |= slice_begins(name, row_prefix(row)) || (r->prefix_len && slice_begins(row_prefix(row), name));
  }
  r->requested_ms = write_view_now_ms(v);
  r->links_checked = r->linked;
  if (!r->linked) return DW_OK;
  r->requested_ms = hybrid_time_ms(hybrid_clock_next(&m->clock, merge_write_ms(v)));
  return merge_advance_clock(m, v, out, r->requested_ms);
}

int linked_decide_clock(void *erasures, struct write_view *v, dw_batch *out) {
  struct merge *m;
  uint64_t requested_ms = 0;
  for (size_t i = 0; i < erasure_set_count(erasures); i++)
    requested_ms = greatest(requested_ms, erasure_set_at(erasures, i)->requested_ms);
  const int rc = merge_begin(v, &m);
  return rc ? rc : merge_advance_clock(m, v, out, requested_ms + 1);
}

struct cluster_list {
  struct erasure_cluster *at;
  size_t count;
};

static int note_puller(void *arg, dw_copy *copy) {
  const struct cluster_list *l = arg;
  for (size_t i = 0; i < l->count; i++) l->at[i].unreachable &= strcmp(l->at[i].name, copy->name) != 0;
  return DW_OK;
}

static bool has_own_writes(const struct merge_state *s, uint64_t cluster) {
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    if (r->holder == cluster && r->origin.cluster == s->cluster && r->number) return true;
  }
  return false;
}

int linked_clusters(dw_engine *e, dw_snapshot *snapshot, struct erasure_cluster others[ERASURE_MAX_CLUSTERS],
                    size_t *count) {
  const struct keyspace k = {.snapshot = snapshot};
  struct merge_state s = {0};
  const int rc = merge_state_read(e, &k, &s);
  EACH_ROW(r, &s.progress, ROW_NAME) {
    if (!s.pulls || *count == ERASURE_MAX_CLUSTERS || r->holder == s.cluster || merge_is_forgotten(&s, r->holder))
      continue;
    others[*count] = (struct erasure_cluster){.id = r->holder, .unreachable = !has_own_writes(&s, r->holder)};
    memcpy(others[(*count)++].name, r->name, sizeof r->name);
  }
  merge_state_free(&s);
  return rc || !*count ? rc : linked_copies_visit(e, note_puller, &(struct cluster_list){others, *count});
}

struct unpurged_clusters {
  struct merge_state state;
  char last[DW_RESIDENCY_NAME_BYTES];
  uint64_t linked; /* the number of such erasures */
  unpurged_cluster_fn visit;
  void *arg;
};

/* A cluster that only pulls is not in the merge state. Its copies, one for each prefix, are adjacent. */
static int visit_puller(void *arg, dw_copy *copy) {
  struct unpurged_clusters *u = arg;
  if (strcmp(copy->name, u->last) == 0) return DW_OK;
  memcpy(u->last, copy->name, sizeof u->last);
  EACH_ROW(row, &u->state.progress, ROW_NAME) {
    if (strcmp(row->name, copy->name) == 0) return DW_OK;
  }
  return u->visit(u->arg, copy->name, false, u->linked);
}

static uint64_t count_unpurged(const struct erasure_set *set, uint64_t cluster) {
  uint64_t count = 0;
  for (size_t i = 0; i < erasure_set_count(set); i++)
    count += erasure_set_at(set, i)->linked && erasure_peer_stage(erasure_set_at(set, i), cluster) < ERASURE_PURGED;
  return count;
}

static int load_one(const struct keyspace *k, const struct hash128 *id, struct erasure_set *set) {
  struct erasure r;
  bool closed;
  const int rc = erasure_get(k, id, &r, &closed);
  return rc ? rc : erasure_set_add(set, &r);
}

/* A cluster that goes back to data from before a link no longer knows that the link's keys are linked, although the
 * puller still has them. */
static bool may_cover_lost_link(const struct erasure *r, const struct merge_state *s) {
  EACH_ROW(row, &s->settings, ROW_LINKED) {
    const struct slice prefix = row_prefix(row);
    if (r->recorded_lsn >= row->origin.id && r->recorded_lsn < row->holder &&
        erasure_may_match(r, (dw_bytes){prefix.data, prefix.n}))
      return true;
  }
  return false;
}

int erasure_each_unpurged_cluster(dw_engine *e, const struct hash128 *id, unpurged_cluster_fn visit, void *arg) {
  struct unpurged_clusters u = {.visit = visit, .arg = arg};
  struct keyspace k = {0};
  struct erasure_set set = {0};
  int rc = dw_snapshot_create(e, NULL, &k.snapshot);
  if (rc == DW_OK) rc = id ? load_one(&k, id, &set) : erasures_changed(e, k.snapshot, &(dw_lsn){0}, &set);
  if (rc == DW_OK && erasure_set_count(&set)) rc = merge_state_read(e, &k, &u.state);
  for (size_t i = 0; i < erasure_set_count(&set); i++) {
    struct erasure *r = erasure_set_at(&set, i);
    r->linked = r->linked || may_cover_lost_link(r, &u.state);
    u.linked += r->linked;
  }
  dw_snapshot_destroy(k.snapshot);
  EACH_ROW(row, &u.state.progress, ROW_NAME) {
    const uint64_t count = row->holder == u.state.cluster ? 0 : count_unpurged(&set, row->holder);
    if (rc == DW_OK && count) rc = visit(arg, row->name, merge_is_forgotten(&u.state, row->holder), count);
  }
  if (rc == DW_OK && u.linked) rc = linked_copies_visit(e, visit_puller, &u);
  merge_state_free(&u.state);
  buf_free(&set.bytes);
  return rc;
}

/* ---- merge records --------------------------------------------------------------------------------- */

static int match_record(struct cleanup *c, struct slice record_key, struct merge_key *k, struct erasure **r) {
  *r = NULL;
  return merge_key_parse(record_key, k) ? erasure_set_match(c->set, k->key.data, k->key.n, r) : DW_OK;
}

static void mark_linked(void *arg, struct erasure *r) {
  (void)arg;
  r->links_checked |= !r->linked;
  r->linked = true;
}

/* A start that has lost an erasure may have linked its keys since. The links must then carry the erasure. */
static int visit_record(void *arg, struct slice record_key, struct slice value) {
  struct cleanup *c = arg;
  struct merge_key k;
  struct erasure *r;
  (void)value;
  int rc = match_record(c, record_key, &k, &r);
  if (rc || !r) return rc;
  if (c->restoring && c->later->start) rc = erasure_set_each_match(c->set, k.key.data, k.key.n, mark_linked, NULL);
  return rc ? rc : cleanup_queue(c, record_key);
}

struct loaded {
  struct merge *m;
  struct merge_key key;
  struct merge_rule rule;
  struct merge_visible shown;
  struct erasure *erasure;
};

static int load(struct cleanup *c, struct write_view *v, struct slice record_key, struct loaded *l) {
  int rc = match_record(c, record_key, &l->key, &l->erasure);
  if (rc == DW_OK) rc = merge_begin(v, &l->m);
  if (rc == DW_OK) rc = merge_key_load(l->m, v, &l->key);
  if (rc) return rc;
  l->rule = merge_rule_of(&l->m->state, l->key.key);
  merge_visible(&l->m->record, &l->rule, &l->shown);
  return DW_OK;
}

static int drop_record(const struct loaded *l, dw_batch *out) {
  bool changed = false;
  const bool has_stock = l->rule.kind == MERGE_BOUNDED && l->shown.exists; /* only in a restore */
  int rc = has_stock ? recovery_note_erased_stock(l->m, l->key.key, &changed) : DW_OK;
  if (rc == DW_OK) rc = merge_key_drop(l->m, out, &changed);
  return rc || !changed ? rc : merge_save_progress(l->m, out);
}

/* Increments have no time, so a counter that survives the requester's own delete is left alone. */
bool linked_drop_older(const struct merge_state *s, const struct merge_rows *names, const struct erasure *r,
                       struct slice key, struct merge_record *record) {
  const enum merge_rule_kind kind = merge_rule_of(s, key).kind;
  bool dropped = false;
  if (r->earlier_peers || (record->sums_n && (kind == MERGE_COUNTER || kind == MERGE_BOUNDED))) return false;
  for (uint32_t i = 0; i < record->entries_n; i++) {
    struct merge_entry *e = &record->entries[i];
    if (e->kind != MERGE_VALUE || hybrid_time_ms(e->time) >= r->requested_ms ||
        (e->origin.cluster != s->cluster && !merge_knew(names, e->origin.cluster, r->requested_ms)))
      continue;
    merge_entry_drop_version(e);
    dropped = true;
  }
  return dropped;
}

struct removal {
  struct loaded loaded;
  bool also_own_erasures, counts, changed;
  bool overwritten; /* another cluster has replaced a write of this one, possibly with a value that is made from it */
};

static bool has_overwritten_write(const struct merge *m) {
  for (const struct merge_entry *e = m->record.entries; e && e < m->record.entries + m->record.entries_n; e++)
    if (e->origin.cluster == m->state.cluster && e->kind == MERGE_NO_VERSION) return true;
  return false;
}

/* For the pass in which this cluster applies the erasure. A record does not tell SET from APPEND, so any
 * string that the cluster has written until now may hold erased data. A value that has lost a conflict counts too,
 * because the conflict log has it. So does a field or a member, which may only seem newer because of a wrong clock.
 * Another cluster's older value counts as well, because that cluster may have lost it and cannot count it then. If the
 * sender is known to have lost commits, every value and increment counts, because its clock may have gone back too. */
static bool may_hold_erased_data(const struct removal *x, const struct erasure *r) {
  const struct loaded *l = &x->loaded;
  const struct merge_record *record = &l->m->record;
  const uint64_t own = l->m->state.cluster;
  bool has_value = false;
  if (r->cleaned_lsn) return false;
  for (const struct merge_entry *e = record->entries; e && e < record->entries + record->entries_n; e++) {
    const bool is_later_delete = e->kind == MERGE_TOMBSTONE && hybrid_time_ms(e->time) > r->requested_ms;
    if (is_later_delete && e->origin.cluster == own && !l->shown.exists) return true; /* its record keeps the name */
    if (e->kind != MERGE_VALUE && e->kind != MERGE_FOLDED) continue;
    if (e->origin.cluster == own || r->source_lost_commits || hybrid_time_ms(e->time) < r->requested_ms) return true;
    has_value = true;
  }
  const bool has_later_ttl =
      record->extended && !l->shown.exists && hybrid_time_ms(record->deadline_time) > r->requested_ms;
  for (const struct merge_sum *s = record->sums; s && s < record->sums + record->sums_n; s++) {
    if (has_later_ttl && s->origin.cluster == own) return true; /* this record keeps the name too */
    if ((s->origin.cluster == own || r->source_lost_commits) && s->account != MERGE_ACCOUNT_REQUESTS && sum_counts(s) &&
        l->shown.exists)
      return true;
  }
  return has_value && x->overwritten && !l->key.has_field && l->rule.kind != MERGE_COUNTER;
}

/* A link can bring back what this cluster had written and lost. Its own deletes have missed that. */
static bool holds_lost_write(const struct removal *x, const struct erasure *r) {
  const struct loaded *l = &x->loaded;
  (void)r;
  const struct merge_record *record = &l->m->record;
  for (const struct merge_entry *e = record->entries; e && e < record->entries + record->entries_n; e++)
    if (e->kind == MERGE_VALUE && merge_is_lost_write(l->m->engine, &l->m->state, e->origin, e->lsn)) return true;
  for (const struct merge_sum *s = record->sums; s && s < record->sums + record->sums_n; s++)
    if (s->account != MERGE_ACCOUNT_REQUESTS && sum_counts(s) &&
        merge_is_lost_write(l->m->engine, &l->m->state, s->origin, s->lsn))
      return l->shown.exists;
  return false;
}

/* A reopened erasure must not remove what another cluster has spared and sent since then. */
static void drop_for(void *arg, struct erasure *r) {
  struct removal *x = arg;
  struct merge *m = x->loaded.m;
  const struct merge_entry *shown = x->loaded.shown.source;
  const bool was_shown = shown && shown->kind != MERGE_NO_VERSION;
  if (!r->remote && !x->also_own_erasures) return;
  if (!r->cleaned_lsn) x->changed |= linked_drop_older(&m->state, &m->state.progress, r, x->loaded.key.key, &m->record);
  r->kept_keys += x->also_own_erasures ? holds_lost_write(x, r) : may_hold_erased_data(x, r);
  r->keys += x->counts && was_shown && shown->kind == MERGE_NO_VERSION;
}

/* Removes the values that the requesting cluster had not seen yet. Like an expiry, this leaves no tombstone that could
 * beat a newer write. */
static int remove_older(struct cleanup *c, struct write_view *v, dw_batch *out, struct slice record_key,
                        bool also_own_erasures) {
  struct removal x = {.also_own_erasures = also_own_erasures};
  struct loaded *l = &x.loaded;
  int rc = load(c, v, record_key, l);
  /* After a change of the rule, the key may still show a value that loses now. */
  const bool may_show_loser =
      rc == DW_OK && !l->key.has_field && !l->shown.type && merge_has_conflict(&l->m->record, &l->rule);
  x.overwritten = rc == DW_OK && has_overwritten_write(l->m);
  x.counts = !c->restoring || !l->key.has_field; /* a restore counts whole keys */
  if (rc == DW_OK) rc = erasure_set_each_match(c->set, l->key.key.data, l->key.key.n, drop_for, &x);
  if (rc || !x.changed) return rc;
  const struct merge_writer writer = merge_writer_of(l->m, v);
  const struct merge_entry *before = l->shown.source;
  merge_visible(&l->m->record, &l->rule, &l->shown);
  if (c->kept && x.counts && before && !l->shown.exists) c->kept--;
  if (l->shown.source != before || may_show_loser) rc = merge_key_show(v, out, &l->key, l->rule, &l->shown);
  if (rc == DW_OK) rc = merge_touch(&l->m->record, &writer);
  return rc ? rc : merge_key_store(l->m, out, &l->m->record);
}

/* An erasure that is older than a link is not about this cluster's data. The link's snapshot has removed the copies of
 * what it erased, but a restore brings those back. Nor is it about a cluster that this one heard of later. */
static bool took_part(const struct merge_state *s, const struct erasure *r, uint64_t cluster) {
  for (uint32_t i = 0; i < r->peer_count; i++)
    if (r->earlier_peers >> i & 1 && r->peers[i].cluster == cluster) return true;
  return !r->earlier_peers &&
         (merge_knew(&s->progress, cluster, r->requested_ms) || !merge_knew(&s->progress, cluster, UINT64_MAX));
}

/* A later commit of an abandoned timeline may be a link's, and hold a value that is older than the erasure. */
static bool may_keep_older(struct cleanup *c, const struct merge_key *k) {
  const uint8_t ns = database_ns(k->database);
  return later_writes_find(c->later, ns, k->key) != LATER_NOTHING && !later_writes_is_locked(c->later, ns, k->key);
}

/* Like an expiry, this leaves no tombstone that could beat a newer write. A stock was sold out before its erasure, so
 * cancelling its earlier steps would make it negative in a cluster that has the later ones. */
static int remove_all_versions(struct write_view *v, dw_batch *out, struct loaded *l) {
  const int rc = l->rule.kind == MERGE_BOUNDED
                     ? drop_record(l, out)
                     : merge_key_update(l->m, v, out, &l->key, &(struct merge_update){.kind = MERGE_EXPIRE});
  return rc ? rc : merge_key_show(v, out, &l->key, l->rule, &(struct merge_visible){0});
}

/* A start that has lost an erasure may have linked a key, so that its record is newer than its value. The pullers must
 * lose that value too. */
static bool is_unchanged_since_start(struct cleanup *c, const struct merge_key *k) {
  if (!c->later->start) return false;
  const uint8_t ns = database_ns(k->database);
  const enum later_part part = later_writes_find(c->later, ns, k->key);
  return part == LATER_NOTHING ||
         (part == LATER_ELEMENTS && k->has_field && !later_writes_has_element(c->later, ns, k->key, k->field));
}

static void precede_write(void *write_ms, struct erasure *r) {
  r->requested_ms = least(r->requested_ms, *(const uint64_t *)write_ms);
}

/* All clusters remove the linked values that are older than the request. A start with a slow clock has given its later
 * writes such times, so the request moves before them. */
static int spare_writes_since_start(struct cleanup *c, const struct loaded *l) {
  const struct merge_record *record = &l->m->record;
  uint64_t first_ms = UINT64_MAX;
  for (const struct merge_entry *e = record->entries; e && e < record->entries + record->entries_n; e++)
    if (e->kind == MERGE_VALUE && e->origin.cluster == l->m->state.cluster && e->lsn > c->later->start->start.lsn &&
        !merge_is_lost_write(l->m->engine, &l->m->state, e->origin, e->lsn))
      first_ms = least(first_ms, hybrid_time_ms(e->time));
  return erasure_set_each_match(c->set, l->key.key.data, l->key.key.n, precede_write, &first_ms);
}

/* A restored key has not had the requester's own delete, so a counter goes too. */
static int remove_restored(struct cleanup *c, struct write_view *v, dw_batch *out, struct slice record_key) {
  struct loaded l;
  bool covered = false;
  int rc = load(c, v, record_key, &l);
  if (rc == DW_OK && !l.erasure->remote && l.shown.exists && is_unchanged_since_start(c, &l.key))
    return remove_all_versions(v, out, &l);
  if (rc == DW_OK && c->later->start) rc = spare_writes_since_start(c, &l);
  if (rc == DW_OK && !l.erasure->remote && may_keep_older(c, &l.key)) return remove_older(c, v, out, record_key, true);
  if (rc || !l.erasure->remote || !l.shown.exists) return rc;
  const struct merge_record *record = &l.m->record;
  for (uint32_t i = 0; i < record->entries_n; i++)
    covered |= record->entries[i].kind != MERGE_NO_VERSION &&
               took_part(&l.m->state, l.erasure, record->entries[i].origin.cluster);
  for (uint32_t i = 0; i < record->sums_n; i++)
    covered |= took_part(&l.m->state, l.erasure, record->sums[i].origin.cluster);
  if (!covered || hybrid_time_ms(merge_record_time(record)) >= l.erasure->requested_ms) return DW_OK;
  l.erasure->keys++;
  return remove_all_versions(v, out, &l);
}

static int decide_older(struct cleanup *c, struct write_view *v, dw_batch *out, struct slice record_key) {
  return c->restoring ? remove_restored(c, v, out, record_key) : remove_older(c, v, out, record_key, false);
}

static int decide_any_older(struct cleanup *c, struct write_view *v, dw_batch *out, struct slice record_key) {
  return remove_older(c, v, out, record_key, true);
}

static int save_mark(struct write_view *v, dw_batch *out) {
  struct merge *m;
  const int rc = merge_begin(v, &m);
  return rc ? rc : merge_save_mark(m, v, out);
}

int linked_delete_older(struct cleanup *c) {
  c->ns = NS_MERGE_STATE;
  c->decide = decide_older;
  c->finish = save_mark;
  return cleanup_scan(c, (struct slice){0}, visit_record);
}

int linked_delete_older_of_others(struct cleanup *c) {
  if (c->restoring || !(engine_features(c->e) & BLOCK_FEATURE_MULTI_PRIMARY)) return DW_OK;
  c->ns = NS_MERGE_STATE;
  c->decide = decide_any_older;
  c->finish = save_mark;
  return cleanup_scan(c, (struct slice){0}, visit_record);
}

static struct merge_entry *find_older_loser(const struct loaded *l) {
  const struct merge_record *record = &l->m->record;
  for (struct merge_entry *e = record->entries; e && e < record->entries + record->entries_n; e++)
    if (e->kind == MERGE_VALUE && e != merge_winner(record, &l->rule) &&
        hybrid_time_ms(e->time) < l->erasure->requested_ms && took_part(&l->m->state, l->erasure, e->origin.cluster))
      return e;
  return NULL;
}

static int drop_older_losers(struct write_view *v, dw_batch *out, const struct loaded *l) {
  const struct merge_writer writer = merge_writer_of(l->m, v);
  for (struct merge_entry *e; (e = find_older_loser(l));) merge_entry_drop_version(e);
  int rc = merge_touch(&l->m->record, &writer);
  if (rc == DW_OK) rc = merge_key_store(l->m, out, &l->m->record);
  return rc ? rc : merge_save_mark(l->m, v, out);
}

/* Only the record says which part of another cluster's sums is used up. Without it, that cluster's next step would
 * bring some of them back. A live erasure accepts that for a counter after a long wait, and reports the key. */
static bool needs_sums(const struct cleanup *c, const struct loaded *l) {
  const struct merge_state *s = &l->m->state;
  const bool has_stopped_waiting = !c->restoring && c->now_ms > l->erasure->recorded_ms + DW_MAX_ABSENCE_MS;
  const bool matters = l->rule.kind == MERGE_BOUNDED || (l->rule.kind == MERGE_COUNTER && c->offline);
  if (!has_stopped_waiting || !matters || !l->m->record.sums_n) return false;
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    if (r->holder != EVERY_CLUSTER && r->holder != s->cluster && slice_begins(l->key.key, row_prefix(r)) &&
        !merge_is_forgotten(s, r->holder) && erasure_peer_stage(l->erasure, r->holder) < ERASURE_DELETED)
      return true;
  }
  return false;
}

/* Every cluster has deleted the keys by now, so their tombstones need not wait for the garbage collection. */
static int decide_drop(struct cleanup *c, struct write_view *v, dw_batch *out, struct slice record_key) {
  struct loaded l;
  const int rc = load(c, v, record_key, &l);
  if (rc || !l.m->stored.len) return rc;
  if (!merge_is_linked(&l.m->state, l.key.key) && merge_rows_match(&l.m->state.settings, ROW_UNLINKED, l.key.key))
    return cleanup_decide_delete(c, v, out, record_key); /* the upkeep may get to it only after the purge */
  if (c->restoring && !l.erasure->remote) {
    const enum later_part part = later_writes_find(c->later, database_ns(l.key.database), l.key.key);
    return part != LATER_NOTHING && !merge_can_drop(&l.m->record, &l.rule) ? DW_OK : drop_record(&l, out);
  }
  const bool older = hybrid_time_ms(merge_record_time(&l.m->record)) <= l.erasure->requested_ms;
  if (!l.shown.exists && older) {
    if (!needs_sums(c, &l)) return drop_record(&l, out);
    cleanup_postpone(c, l.erasure->recorded_lsn,
                     "a linked cluster that shares erased stock to return, or to be forgotten");
    return DW_OK;
  }
  if (!find_older_loser(&l)) return DW_OK;
  if (c->offline) return drop_older_losers(v, out, &l);
  cleanup_postpone(c, l.erasure->recorded_lsn, "all linked clusters to see a newer value of an erased key");
  return DW_OK;
}

/* ---- the conflict log ------------------------------------------------------------------------------ */

/* Only a reopened erasure meets such a value. */
static bool follows_all_purges(const struct erasure *r, uint64_t written_ms) {
  for (uint32_t i = 0; i < r->peer_count; i++)
    if (r->peers[i].stage < ERASURE_PURGED) return false;
  return r->peer_count && r->purged_ms && written_ms > r->purged_ms;
}

static int visit_conflict(void *arg, const dw_conflict *conflict) {
  struct cleanup *c = arg;
  struct erasure *r;
  uint8_t id[8];
  put_u64(id, conflict->id);
  const int rc = erasure_set_match(c->set, conflict->key.data, conflict->key.size, &r);
  if (rc || !r) return rc;
  if (conflict->written_ms <= r->requested_ms || conflict->time_ms <= r->recorded_ms)
    return cleanup_queue(c, (struct slice){id, sizeof id});
  if (follows_all_purges(r, conflict->written_ms)) return DW_OK;
  r->kept_keys = !c->restoring; /* the value may be made from an erased one, and its key may no longer show that */
  return DW_OK;
}

static int decide_conflict(struct cleanup *c, struct write_view *v, dw_batch *out, struct slice id) {
  (void)c;
  return merge_delete_conflict(v, out, get_u64(id.data));
}

int linked_clean(struct cleanup *c) {
  if (!(engine_features(c->e) & BLOCK_FEATURE_MULTI_PRIMARY)) return DW_OK;
  c->ns = NS_MERGE_STATE;
  c->decide = decide_drop;
  c->finish = NULL;
  int rc = cleanup_scan(c, (struct slice){0}, visit_record);
  c->decide = decide_conflict;
  if (rc == DW_OK) rc = merge_each_stored_conflict(c->e, visit_conflict, c);
  if (c->waiting.text[0]) merge_collect_soon(c->e);
  return rc ? rc : cleanup_flush(c);
}
