/* Keeps the erased values and names that a link brings out of this cluster (links.h). They come from clusters that do
 * not have the erasure yet, and possibly after it is complete. */
#include <stdlib.h>

#include "engine/erasure/internal.h"
#include "engine/erasure/links.h"
#include "engine/format/features.h"
#include "engine/merge/rules/sums.h"
#include "engine/merge/state.h"
#include "wal/base/minmax.h"

struct erasure_link {
  dw_engine *e;
  uint64_t source;
  /* The source's progress, for merge_knew, and a ROW_LINKED for each prefix that it pulls from this cluster. The
   * `number` of such a row is the time of its link's first commit. */
  struct merge_rows history;

  /* Only the puller's thread uses the rest. */
  struct erasure_set set;
  struct buf effect_of; /* a size_t for each of them: the index of its effect, if the current suspects have one */
  dw_lsn changed_lsn;
  uint64_t requested_ms; /* the latest in the set */
  struct merge_record record;
};

struct suspect {
  const void *record_key;
  size_t effect; /* its index */
};

struct effect {
  struct hash128 id;
  bool keeps_key, needs_cleaning;
};

int erasure_history_add(struct buf *history, dw_bytes progress, struct merge_prefixes p, uint64_t since_ms) {
  int rc = history->len ? DW_OK : buf_append(history, progress.data, progress.size);
  for (size_t i = 0; rc == DW_OK && i < p.count; i++) {
    struct merge_row row = merge_row_of(ROW_LINKED, slice_of_bytes(p.at[i]));
    row.number = since_ms;
    rc = merge_row_encode(&row, history);
  }
  return rc;
}

int erasure_link_create(dw_engine *e, uint64_t source, dw_bytes history, struct erasure_link **out) {
  struct erasure_link *l = *out = calloc(1, sizeof *l);
  if (!l) return dw_fail_nomem(sizeof *l);
  l->e = e;
  l->source = source;
  return merge_rows_decode(&l->history, slice_of_bytes(history));
}

void erasure_link_destroy(struct erasure_link *l) {
  if (!l) return;
  merge_rows_free(&l->history);
  merge_record_free(&l->record);
  buf_free(&l->set.bytes);
  buf_free(&l->effect_of);
  free(l);
}

/* ---- on the puller's thread ------------------------------------------------------------------------ */

static int load_linked(struct erasure_link *l) {
  struct erasure_set all = {0};
  int rc = erasures_changed(l->e, NULL, &(dw_lsn){0}, &all);
  buf_free(&l->set.bytes);
  l->effect_of.len = 0;
  for (size_t i = 0; rc == DW_OK && i < erasure_set_count(&all); i++) {
    const struct erasure *r = erasure_set_at(&all, i);
    if (!r->linked) continue;
    l->requested_ms = greatest(l->requested_ms, r->requested_ms);
    rc = buf_append(&l->effect_of, &(size_t){0}, sizeof(size_t));
    if (rc == DW_OK) rc = erasure_set_add(&l->set, r);
  }
  buf_free(&all.bytes);
  return rc;
}

void erasure_suspects_free(struct erasure_suspects *s) {
  buf_free(&s->list);
  buf_free(&s->effects);
}

static struct effect *effect_at(const struct erasure_suspects *s, size_t i) {
  return i < s->effects.len / sizeof(struct effect) ? (struct effect *)(void *)s->effects.data + i : NULL;
}

int erasure_suspects_begin(struct erasure_link *l, struct erasure_suspects *out) {
  struct erasure_summary s;
  int rc = erasure_summary_applied(l->e, &s);
  if (rc == DW_OK && s.changed_lsn != l->changed_lsn) rc = load_linked(l);
  l->changed_lsn = rc ? 0 : s.changed_lsn;
  *out = (struct erasure_suspects){.total = s.total, .changed_lsn = s.changed_lsn};
  return rc;
}

/* A record without versions has no time, so it may be old. */
static uint64_t oldest_ms(const struct merge_record *r) {
  uint64_t oldest = UINT64_MAX;
  for (uint32_t i = 0; i < r->entries_n; i++)
    if (r->entries[i].kind != MERGE_NO_VERSION) oldest = least(oldest, hybrid_time_ms(r->entries[i].time));
  return oldest == UINT64_MAX ? 0 : oldest;
}

struct search {
  struct erasure_link *link;
  struct erasure_suspects *suspects;
  const void *record_key;
  uint64_t oldest_ms;
  int rc;
};

static void add_suspect(void *arg, struct erasure *r) {
  struct search *s = arg;
  if (s->rc || s->oldest_ms > r->requested_ms) return;
  size_t *index = (size_t *)(void *)s->link->effect_of.data + (r - erasure_set_at(&s->link->set, 0));
  const struct effect *known = effect_at(s->suspects, *index);
  if (!known || !hash128_eq(&known->id, &r->id)) {
    *index = s->suspects->effects.len / sizeof *known;
    s->rc = buf_append(&s->suspects->effects, &(struct effect){.id = r->id}, sizeof *known);
  }
  if (s->rc == DW_OK)
    s->rc = buf_append(&s->suspects->list, &(struct suspect){s->record_key, *index}, sizeof(struct suspect));
}

int erasure_suspects_add(struct erasure_link *l, struct erasure_suspects *out, dw_bytes record_key, dw_bytes record) {
  struct merge_key k;
  if (!l->set.bytes.len || !record.size || !merge_key_parse(slice_of_bytes(record_key), &k)) return DW_OK;
  int rc = merge_record_decode(&l->record, record.data, record.size);
  if (rc) return rc;
  struct search s = {l, out, record_key.data, oldest_ms(&l->record), DW_OK};
  if (s.oldest_ms <= l->requested_ms) rc = erasure_set_each_match(&l->set, k.key.data, k.key.n, add_suspect, &s);
  return rc ? rc : s.rc;
}

/* ---- in the link's write --------------------------------------------------------------------------- */

/* An erasure that the suspects lack finds the write's records when it cleans, unless it has done so already. */
int erasure_arrival_begin(const struct erasure_arrival *a) {
  struct erasure_summary s;
  if (!(engine_features(a->link->e) & BLOCK_FEATURE_ERASURE)) return DW_OK;
  const int rc = erasure_summary_get(&(struct keyspace){.log = a->view}, &s);
  if (rc || s.total == a->suspects->total) return rc;
  if (s.cleaned_lsn > a->suspects->changed_lsn)
    return dw_fail(DW_STALE, "an erasure has overtaken the link's changes, so the link fetches them again");
  unchecked_writes_add(&erasures_of(a->link->e)->unchecked, write_view_epoch(a->view), write_view_lsn(a->view),
                       a->suspects->changed_lsn);
  return DW_OK;
}

static const struct suspect *suspect_at(const struct erasure_arrival *a, size_t i) {
  const struct buf *list = &a->suspects->list;
  return i < list->len / sizeof(struct suspect) ? (const struct suspect *)(const void *)list->data + i : NULL;
}

static bool source_pulled(const struct erasure_link *l, struct slice key, uint64_t time_ms) {
  EACH_ROW(row, &l->history, ROW_LINKED) {
    if (row->number <= time_ms && slice_begins(key, row_prefix(row))) return true;
  }
  return false;
}

/* A link in either direction must be older than the erasure. Once the source has confirmed the erasure, the older
 * values that it still sends are those of a newly linked cluster. */
static bool drop_older(const struct erasure_arrival *a, struct merge *m, const struct erasure *r, struct slice key) {
  bool dropped = false;
  if (erasure_peer_stage(r, a->link->source) >= ERASURE_DELETED) return false;
  if (a->age.since_ms <= r->requested_ms)
    dropped = linked_drop_older(&m->state, &m->state.progress, r, key, &m->joined);
  if (source_pulled(a->link, key, r->requested_ms))
    dropped |= linked_drop_older(&m->state, &a->link->history, r, key, &m->joined);
  return dropped;
}

/* Increments have no time, so they stay. A source that never gets the erasure cannot count them, so this cluster does.
 */
static bool brings_increments(const struct erasure_arrival *a, const struct merge *m, const struct erasure *r,
                              struct slice key) {
  const struct merge_record *joined = &m->joined;
  const enum merge_rule_kind kind = merge_rule_of(&m->state, key).kind;
  if (erasure_peer_stage(r, a->link->source) >= ERASURE_DELETED || a->age.since_ms > r->requested_ms ||
      (kind != MERGE_COUNTER && kind != MERGE_HASH && kind != MERGE_ZSET))
    return false;
  for (uint32_t i = 0; i < joined->sums_n; i++)
    if (joined->sums[i].origin.cluster == a->link->source && sum_counts(&joined->sums[i]) &&
        (kind == MERGE_COUNTER || joined->sums[i].account == MERGE_ACCOUNT_COUNTER))
      return true;
  return false;
}

/* Returns true if the write would store the name of an erased key again, and nothing newer. */
static bool brings_only_name(const struct merge *m, const struct erasure *r, struct slice key) {
  const struct merge_rule rule = merge_rule_of(&m->state, key);
  return !m->stored.len && merge_can_drop(&m->joined, &rule) &&
         hybrid_time_ms(merge_record_time(&m->joined)) <= r->requested_ms;
}

/* A stream brings each value before its delete, so the delete of a key without a record has nothing to do. A snapshot
 * does not: its deletes must stop the values that other links bring, and are cleaned up again. */
static int check(void *arg, struct merge *m, const struct merge_key *k, bool *cancelled) {
  const struct erasure_arrival *a = arg;
  const struct keyspace log = {.log = a->view};
  struct erasure r;
  bool closed, dropped = false;
  int rc = DW_OK;
  for (size_t i = a->first; rc == DW_OK && i < a->next; i++) {
    struct effect *effect = effect_at(a->suspects, suspect_at(a, i)->effect);
    if ((rc = erasure_get(&log, &effect->id, &r, &closed))) break;
    dropped |= drop_older(a, m, &r, k->key);
    effect->keeps_key |= !r.remote && brings_increments(a, m, &r, k->key);
  }
  *cancelled |= dropped;
  for (size_t i = a->first; rc == DW_OK && i < a->next; i++) {
    struct effect *effect = effect_at(a->suspects, suspect_at(a, i)->effect);
    rc = erasure_get(&log, &effect->id, &r, &closed);
    if (rc || r.stage == ERASURE_RECEIVED || !brings_only_name(m, &r, k->key)) continue;
    if (r.stage >= ERASURE_CLEANED && (dropped || !a->in_snapshot)) return DW_NOT_FOUND;
    effect->needs_cleaning = true;
    return DW_OK;
  }
  return rc == DW_NOT_FOUND ? dw_fail(DW_STALE, "this cluster has lost an erasure") : rc;
}

int erasure_arrival_merge(struct erasure_arrival *a, dw_bytes record_key, dw_bytes record,
                          const struct merge_filter *source) {
  a->first = a->next;
  while (suspect_at(a, a->next) && suspect_at(a, a->next)->record_key == record_key.data) a->next++;
  return merge_incoming(a->view, a->out, record_key, record, source, a->first < a->next ? check : NULL, a);
}

bool erasure_arrival_has_more_suspects(const struct erasure_arrival *a) {
  return suspect_at(a, a->next) != NULL;
}

static int apply_effect(const struct erasure_arrival *a, const struct effect *effect) {
  struct erasure r;
  bool closed;
  const int rc = erasure_get(&(struct keyspace){.log = a->view}, &effect->id, &r, &closed);
  if (rc || (r.kept_keys && !effect->needs_cleaning)) return rc;
  if (!r.kept_keys) r.kept_keys = effect->keeps_key;
  if (effect->needs_cleaning && r.stage > ERASURE_DELETED) r.stage = ERASURE_DELETED;
  return erasure_put(a->view, a->out, &r, closed && !effect->needs_cleaning);
}

int erasure_arrival_end(const struct erasure_arrival *a) {
  const struct effect *effect;
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && (effect = effect_at(a->suspects, i)); i++)
    if (effect->keeps_key || effect->needs_cleaning) rc = apply_effect(a, effect);
  return rc;
}
