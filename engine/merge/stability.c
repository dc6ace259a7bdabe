/* See stability.h. */
#include "engine/merge/stability.h"

#include "engine/merge/rules/sums.h"

/* Such a row says that another cluster links the prefix. */
static bool is_member(const struct merge_state *s, const struct merge_row *r) {
  return !r->number && r->holder != s->cluster;
}

/* Returns the LSN up to which all clusters that link the key have the origin's writes to it. With `or_below`, the key
 * is a prefix, and clusters that link a part of it count for that part. Returns 0 while no other cluster is known,
 * because the first one may still be connecting. */
static dw_lsn seen_by_all(const struct merge_state *s, struct slice key, bool or_below, struct merge_origin origin) {
  dw_lsn lsn = merge_rows_seen(&s->progress, s->cluster, key, origin);
  bool others = false;
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    if (!is_member(s, r)) continue;
    const bool whole = slice_begins(key, row_prefix(r));
    if (!whole && !(or_below && slice_begins(row_prefix(r), key))) continue;
    lsn = least(lsn, merge_rows_seen(&s->progress, r->holder, whole ? key : row_prefix(r), origin));
    others = true;
  }
  return others ? lsn : 0;
}

static dw_lsn seen_by_any(const struct merge_state *s, struct slice key, struct merge_origin origin) {
  dw_lsn lsn = 0;
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    if (!merge_origin_compare(r->origin, origin) && slice_begins(key, row_prefix(r))) lsn = greatest(lsn, r->number);
  }
  return lsn;
}

static dw_lsn stable_lsn(void *arg, struct merge_origin origin) {
  const struct stability *at = arg;
  return greatest(seen_by_all(at->state, at->key, false, origin),
                  merge_rows_seen(at->absence, at->state->cluster, at->key, origin));
}

bool origin_is_retired(void *arg, struct merge_origin origin) {
  const struct stability *at = arg;
  const dw_lsn lsn = merge_rows_seen(&at->state->progress, EVERY_CLUSTER, at->key, origin);
  return lsn && lsn == seen_by_any(at->state, at->key, origin);
}

static bool is_earlier(const struct merge_row *r, struct merge_origin current) {
  return r->number && r->origin.cluster == current.cluster && r->origin.id != current.id;
}

bool stability_next_retired(const struct merge_state *s, struct merge_origin current, struct merge_row *row) {
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    if (!is_earlier(r, current) || r->holder == s->cluster || r->holder == EVERY_CLUSTER ||
        seen_by_all(s, row_prefix(r), true, r->origin) != seen_by_any(s, row_prefix(r), r->origin))
      continue;
    *row = *r;
    row->holder = EVERY_CLUSTER;
    return true;
  }
  return false;
}

static bool has_old_sums(struct stability *at, const struct merge_record *record, const struct merge_rule *rule) {
  struct merge_visible v;
  bool any = false;
  for (uint32_t i = 0; i < record->sums_n; i++) {
    const struct merge_sum *sum = &record->sums[i];
    const bool may_fold = rule->kind == MERGE_COUNTER || sum->origin.cluster == at->current.cluster;
    any |= may_fold && sum_counts(sum) && origin_is_retired(at, sum->origin);
  }
  if (any) merge_visible(record, rule, &v);
  return any && v.exists && !v.deadline_ms;
}

/* Two folds of the same sums must never be concurrent. So only the cluster with the lowest id folds a counter, and a
 * cluster folds only when no fold of its earlier origins can still come back. */
static bool should_fold(struct stability *at, const struct merge_record *record, const struct merge_rule *rule) {
  const struct merge_state *s = at->state;
  if ((rule->kind != MERGE_COUNTER && rule->kind != MERGE_BOUNDED) || !has_old_sums(at, record, rule)) return false;
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    if (rule->kind == MERGE_COUNTER && is_member(s, r) && r->holder < s->cluster &&
        slice_begins(at->key, row_prefix(r)))
      return false;
  }
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    if (is_earlier(r, at->current) && slice_begins(at->key, row_prefix(r)) && !origin_is_retired(at, r->origin))
      return false;
  }
  return true;
}

enum merge_garbage stability_judge(struct stability *at, struct merge_record *r) {
  const struct merge_rule rule = merge_rule_of(at->state, at->key);
  if (!merge_record_covered(r, stable_lsn, at)) return GARBAGE_NONE;
  if (merge_drop_obsolete(r, &rule) || merge_should_resend(r, &rule)) return GARBAGE_TOUCH;
  if (merge_can_drop(r, &rule)) return GARBAGE_ALL;
  if (merge_prune(r, &rule, origin_is_retired, at)) return GARBAGE_PRUNED;
  if (!should_fold(at, r, &rule)) return GARBAGE_NONE;
  /* This cluster may not know of an origin that it has lost. It does once all others have seen the current one. */
  if (seen_by_all(at->state, at->key, false, at->current)) return GARBAGE_FOLD;
  return merge_origin_compare(at->state->marked, at->current) ? GARBAGE_TOUCH : GARBAGE_NONE;
}

/* ---- clusters that are away ------------------------------------------------------------------------ */

int stability_age(const struct merge_state *s, struct merge_rows *absence, uint64_t now_ms, bool *changed) {
  const struct merge_row *taken = merge_rows_match(absence, ROW_TAKEN, (struct slice){0});
  const bool is_due = taken && now_ms >= taken->number + DW_MAX_ABSENCE_MS;
  const bool clock_was_wrong = taken && taken->number > now_ms + DW_MAX_ABSENCE_MS;
  size_t kept = 0;
  *changed = !taken || is_due || clock_was_wrong;
  if (!*changed) return DW_OK;
  EACH_ROW(r, absence, is_due ? ROW_EARLIER : ROW_SEEN) {
    r->kind = ROW_SEEN;
    memmove(&absence->at[kept++], r, sizeof *r);
  }
  absence->count = kept;
  int rc = merge_rows_add(absence, &(struct merge_row){.kind = ROW_TAKEN, .number = now_ms});
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    struct merge_row earlier = *r;
    earlier.kind = ROW_EARLIER;
    if (rc == DW_OK && (r->holder == s->cluster || r->holder == EVERY_CLUSTER)) rc = merge_rows_add(absence, &earlier);
  }
  return rc;
}

static bool was_retired(const struct merge_state *s, const struct merge_rows *absence, struct merge_origin origin) {
  EACH_ROW(r, &s->settings, ROW_LINKED) {
    if (!merge_rows_seen(absence, EVERY_CLUSTER, row_prefix(r), origin)) return false;
  }
  return true;
}

void stability_forget_dropped(struct merge_state *s, const struct merge_rows *absence) {
  struct merge_rows *rows = &s->progress;
  for (size_t i = rows->count; i-- > 0;)
    if ((rows->at[i].kind == ROW_DROPPED || rows->at[i].kind == ROW_SKIPPED) &&
        was_retired(s, absence, rows->at[i].origin))
      memmove(&rows->at[i], &rows->at[--rows->count], sizeof *rows->at);
}
