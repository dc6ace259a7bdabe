/* See stability.h. */
#include "engine/merge/stability.h"

/* Returns true if the cluster links the key, or with `or_below`, any key that begins with it. */
static bool shares(const struct merge_rows *rows, uint64_t cluster, struct slice key, bool or_below) {
  EACH_ROW(r, rows, ROW_SEEN) {
    if (r->holder != cluster) continue;
    if (slice_begins(key, row_prefix(r)) || (or_below && slice_begins(row_prefix(r), key))) return true;
  }
  return false;
}

/* Returns 0 while no other cluster is known, because the first one may still be connecting. */
static dw_lsn seen_by_all(const struct merge_state *s, struct slice key, bool or_below, struct merge_origin origin) {
  dw_lsn lsn = merge_rows_seen(&s->progress, s->cluster, key, origin);
  bool others = false;
  EACH_ROW(r, &s->progress, ROW_NAME) {
    if (!shares(&s->progress, r->holder, key, or_below)) continue;
    lsn = least(lsn, merge_rows_seen(&s->progress, r->holder, key, origin));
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
                  merge_rows_seen(at->overdue, at->state->cluster, at->key, origin));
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

/* Two folds must never be concurrent. So only the cluster with the lowest id folds, and only when no fold of its
 * earlier origins can still come back. */
static bool should_fold(struct stability *at, const struct merge_record *record) {
  const struct merge_state *s = at->state;
  bool any = false;
  for (uint32_t i = 0; i < record->sums_n; i++) {
    const struct merge_sum *sum = &record->sums[i];
    any |= sum->steps != sum->reset_steps && origin_is_retired(at, sum->origin);
  }
  if (!any) return false;
  EACH_ROW(r, &s->progress, ROW_NAME) {
    if (r->holder < s->cluster && shares(&s->progress, r->holder, at->key, false)) return false;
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
  if (merge_can_drop(r, &rule)) return GARBAGE_ALL;
  if (merge_prune(r, &rule, origin_is_retired, at)) return GARBAGE_PRUNED;
  return rule.kind == MERGE_COUNTER && should_fold(at, r) ? GARBAGE_FOLD : GARBAGE_NONE;
}
