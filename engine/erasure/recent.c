/* See recent.h. */
#include "engine/erasure/recent.h"

#include "engine/erasure/internal.h"
#include "wal/base/minmax.h"

static struct recent_erasures *recent_of(const struct write_view *v) {
  return &erasures_of(write_view_engine(v))->recent;
}

void recent_erasures_note(struct write_view *v, dw_lsn changed_lsn, const struct hash128 *id) {
  struct recent_erasures *recent = recent_of(v);
  if (recent->epoch != write_view_epoch(v)) {
    recent->epoch = write_view_epoch(v);
    recent->since_lsn = changed_lsn;
    recent->added = 0;
  }
  if (!id) return;
  struct recent_erasure *slot = &recent->at[recent->added % RECENT_ERASURES_MAX];
  if (recent->added++ >= RECENT_ERASURES_MAX) recent->since_lsn = greatest(recent->since_lsn, slot->lsn);
  *slot = (struct recent_erasure){write_view_lsn(v), *id};
}

static int load_since(struct write_view *v, dw_lsn mark, struct erasure_set *set) {
  const struct recent_erasures *recent = recent_of(v);
  struct erasure r;
  bool closed;
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < least(recent->added, (size_t)RECENT_ERASURES_MAX); i++) {
    if (recent->at[i].lsn <= mark) continue;
    rc = erasure_get(&(struct keyspace){.log = v}, &recent->at[i].id, &r, &closed);
    rc = rc == DW_OK ? erasure_set_add(set, &r) : rc == DW_NOT_FOUND ? DW_OK : rc;
  }
  return rc;
}

int recent_erasures_check(struct write_view *v, dw_point mark, struct slice key, enum recent_verdict *verdict) {
  const struct recent_erasures *recent = recent_of(v);
  struct erasure_summary s;
  struct erasure_set set = {0};
  struct erasure *found = NULL;
  *verdict = NOT_ERASED_SINCE;
  int rc = erasure_summary_get(&(struct keyspace){.log = v}, &s);
  const bool same_epoch = mark.epoch == write_view_epoch(v); /* another one may have used the mark's LSN again */
  if (rc || (s.changed_lsn == mark.lsn && (same_epoch || !s.total))) return rc;
  if (!same_epoch || mark.epoch != recent->epoch || mark.lsn < recent->since_lsn || mark.lsn > s.changed_lsn) {
    *verdict = MARK_TOO_OLD;
    return DW_OK;
  }
  rc = load_since(v, mark.lsn, &set);
  if (rc == DW_OK) rc = erasure_set_match(&set, key.data, key.n, &found);
  buf_free(&set.bytes);
  if (found) *verdict = ERASED_SINCE;
  return rc;
}
