/* See record.h. */
#include "engine/merge/rules/record.h"

#include <stdlib.h>

#include "engine/merge/rules/sums.h"
#include "wal/base/hash.h"
#include "wal/base/minmax.h"

uint64_t merge_cluster_id(const char *name, size_t n) {
  return greatest(hash64(name, n), MERGE_ACCOUNT_REQUESTS + 1);
}

void merge_record_clear(struct merge_record *r) {
  r->entries_n = r->sums_n = 0;
  r->deadline_time = r->deadline_ms = r->expired_time = r->set_after = 0;
  r->extended = false;
}

void merge_record_free(struct merge_record *r) {
  free(r->entries);
  free(r->sums);
  *r = (struct merge_record){0};
}

/* Returns the larger array, or NULL. */
static void *grow(void *items, size_t item_bytes, size_t needed, uint32_t *cap) {
  const size_t n = needed * 2 + 2;
  void *grown = n <= UINT32_MAX ? realloc(items, n * item_bytes) : NULL;
  if (grown) *cap = (uint32_t)n;
  return grown;
}

int merge_record_reserve(struct merge_record *r, size_t entries, size_t sums) {
  if (entries > r->entries_cap) {
    struct merge_entry *grown = grow(r->entries, sizeof *grown, entries, &r->entries_cap);
    if (!grown) return dw_fail_nomem(entries * sizeof *grown);
    r->entries = grown;
  }
  if (sums > r->sums_cap) {
    struct merge_sum *grown = grow(r->sums, sizeof *grown, sums, &r->sums_cap);
    if (!grown) return dw_fail_nomem(sums * sizeof *grown);
    r->sums = grown;
  }
  return DW_OK;
}

/* These two return the index of the first item that is not less than the given one. */
static uint32_t entry_index(const struct merge_record *r, struct merge_origin origin) {
  uint32_t low = 0, high = r->entries_n;
  while (low < high) {
    const uint32_t middle = low + (high - low) / 2;
    if (merge_origin_compare(r->entries[middle].origin, origin) < 0)
      low = middle + 1;
    else
      high = middle;
  }
  return low;
}

static uint32_t sum_index(const struct merge_record *r, const struct merge_sum *s) {
  uint32_t low = 0, high = r->sums_n;
  while (low < high) {
    const uint32_t middle = low + (high - low) / 2;
    if (merge_sum_compare(&r->sums[middle], s) < 0)
      low = middle + 1;
    else
      high = middle;
  }
  return low;
}

const struct merge_entry *merge_record_find(const struct merge_record *r, struct merge_origin origin) {
  const uint32_t i = entry_index(r, origin);
  return i < r->entries_n && merge_origin_compare(r->entries[i].origin, origin) == 0 ? &r->entries[i] : NULL;
}

struct merge_entry *merge_record_entry(struct merge_record *r, struct merge_origin origin) {
  const uint32_t i = entry_index(r, origin);
  if (i < r->entries_n && merge_origin_compare(r->entries[i].origin, origin) == 0) return &r->entries[i];
  if (merge_record_reserve(r, (size_t)r->entries_n + 1, 0)) return NULL;
  memmove(r->entries + i + 1, r->entries + i, (r->entries_n++ - i) * sizeof *r->entries);
  r->entries[i] = (struct merge_entry){.origin = origin};
  return &r->entries[i];
}

struct merge_sum *merge_record_sum(struct merge_record *r, struct merge_origin origin, uint64_t account) {
  const struct merge_sum empty = {.origin = origin, .account = account};
  const uint32_t i = sum_index(r, &empty);
  if (i < r->sums_n && merge_sum_compare(&r->sums[i], &empty) == 0) return &r->sums[i];
  if (merge_record_reserve(r, 0, (size_t)r->sums_n + 1)) return NULL;
  memmove(r->sums + i + 1, r->sums + i, (r->sums_n++ - i) * sizeof *r->sums);
  r->sums[i] = empty;
  return &r->sums[i];
}

uint64_t merge_record_time(const struct merge_record *r) {
  uint64_t time = r->deadline_time;
  for (uint32_t i = 0; i < r->entries_n; i++)
    time = greatest(time, greatest(r->entries[i].time, r->entries[i].ttl_time));
  return time;
}

/* ---- join ------------------------------------------------------------------------------------------ */

static bool is_overwritten(const struct merge_entry *e) {
  return e->kind == MERGE_NO_VERSION && !e->expired;
}

/* At the same LSN, an overwritten entry is newest: its cluster has seen the write that replaced the version. An expiry
 * ends only the expiry time that it saw. */
static bool entry_newer(const struct merge_entry *a, const struct merge_entry *b) {
  if (a->lsn != b->lsn) return a->lsn > b->lsn;
  if (is_overwritten(a) || is_overwritten(b)) return !is_overwritten(b);
  if (a->ttl_time != b->ttl_time) return a->ttl_time > b->ttl_time;
  return a->expired != b->expired ? a->expired : a->deadline_ms - 1 > b->deadline_ms - 1;
}

static bool join_entries(struct merge_record *out, const struct merge_record *a, const struct merge_record *b) {
  bool changed = false;
  for (uint32_t i = 0, j = 0; i < a->entries_n || j < b->entries_n;) {
    const int order = i == a->entries_n   ? 1
                      : j == b->entries_n ? -1
                                          : merge_origin_compare(a->entries[i].origin, b->entries[j].origin);
    const bool take_b = order > 0 || (order == 0 && entry_newer(&b->entries[j], &a->entries[i]));
    out->entries[out->entries_n++] = take_b ? b->entries[j] : a->entries[i];
    changed |= take_b;
    i += order <= 0;
    j += order >= 0;
  }
  return changed;
}

/* An origin starts a new sum only after the old one was cancelled and dropped, so the later start replaces it. */
static bool join_sum(struct merge_sum *s, const struct merge_sum *other) {
  if (s->first_lsn > other->first_lsn) return false;
  if (s->first_lsn < other->first_lsn) {
    *s = *other;
    return true;
  }
  const bool more_steps = other->steps > s->steps, more_reset = other->reset_steps > s->reset_steps;
  if (more_steps) s->lsn = other->lsn, s->steps = other->steps, s->total = other->total;
  if (more_reset) s->reset_steps = other->reset_steps, s->reset_total = other->reset_total;
  return more_steps || more_reset;
}

static bool join_sums(struct merge_record *out, const struct merge_record *a, const struct merge_record *b) {
  bool changed = false;
  for (uint32_t i = 0, j = 0; i < a->sums_n || j < b->sums_n;) {
    const int order = i == a->sums_n ? 1 : j == b->sums_n ? -1 : merge_sum_compare(&a->sums[i], &b->sums[j]);
    struct merge_sum *s = &out->sums[out->sums_n++];
    *s = order > 0 ? b->sums[j] : a->sums[i];
    changed |= order > 0 || (order == 0 && join_sum(s, &b->sums[j]));
    i += order <= 0;
    j += order >= 0;
  }
  return changed;
}

/* The later setting wins. At the same time the longer life wins; subtracting 1 makes "no expiry" the longest. */
static bool deadline_newer(const struct merge_record *a, const struct merge_record *b) {
  if (a->deadline_time != b->deadline_time) return a->deadline_time > b->deadline_time;
  return a->deadline_ms != b->deadline_ms ? a->deadline_ms - 1 > b->deadline_ms - 1 : a->set_after > b->set_after;
}

int merge_join(struct merge_record *out, const struct merge_record *a, const struct merge_record *b, bool *changed) {
  const int rc = merge_record_reserve(out, (size_t)a->entries_n + b->entries_n, (size_t)a->sums_n + b->sums_n);
  if (rc) return rc;
  merge_record_clear(out);
  const bool entries = join_entries(out, a, b), sums = join_sums(out, a, b), deadline = deadline_newer(b, a);
  out->deadline_time = (deadline ? b : a)->deadline_time;
  out->deadline_ms = (deadline ? b : a)->deadline_ms;
  out->set_after = (deadline ? b : a)->set_after;
  out->expired_time = greatest(a->expired_time, b->expired_time);
  out->extended = a->extended || b->extended;
  if (changed)
    *changed = entries || sums || deadline || out->expired_time != a->expired_time || out->extended != a->extended;
  return DW_OK;
}

/* ---- records and progress -------------------------------------------------------------------------- */

bool merge_record_covered(const struct merge_record *r, merge_progress_fn progress, void *arg) {
  for (uint32_t i = 0; i < r->entries_n; i++)
    if (r->entries[i].lsn > progress(arg, r->entries[i].origin)) return false;
  for (uint32_t i = 0; i < r->sums_n; i++)
    if (r->sums[i].lsn > progress(arg, r->sums[i].origin)) return false;
  return true;
}

dw_lsn merge_record_sum_lsn(const struct merge_record *r, const struct merge_sum *s) {
  const uint32_t at = sum_index(r, s);
  return at < r->sums_n && merge_sum_compare(&r->sums[at], s) == 0 ? r->sums[at].lsn : 0;
}

bool merge_record_remove_dropped(struct merge_record *incoming, const struct merge_record *local,
                                 merge_progress_fn merged, void *arg) {
  const bool has_new_write = !merge_record_covered(incoming, merged, arg);
  bool cancelled = false;
  uint32_t kept = 0;
  for (uint32_t i = 0; i < incoming->entries_n; i++) {
    struct merge_entry e = incoming->entries[i];
    const struct merge_entry *here = merge_record_find(local, e.origin);
    if ((!here || here->lsn < e.lsn) && e.lsn <= merged(arg, e.origin)) {
      if (!here && !has_new_write) continue;
      cancelled |= e.kind != MERGE_NO_VERSION;
      merge_entry_drop_version(&e); /* it still overwrites older versions, here and where the record goes next */
    }
    incoming->entries[kept++] = e;
  }
  incoming->entries_n = kept;
  kept = 0;
  for (uint32_t i = 0; i < incoming->sums_n; i++) {
    struct merge_sum s = incoming->sums[i];
    const dw_lsn here = merge_record_sum_lsn(local, &s);
    if (here < s.lsn && s.lsn <= merged(arg, s.origin)) {
      if (!here) continue;
      sum_cancel(&s); /* the later steps were dropped before this cluster got them, so they are cancelled or folded */
    }
    incoming->sums[kept++] = s;
  }
  incoming->sums_n = kept;
  if (!incoming->entries_n && !incoming->sums_n) merge_record_clear(incoming);
  return cancelled;
}

bool merge_record_cancel_dropped(struct merge_record *r, const struct merge_record *theirs, merge_progress_fn merged,
                                 void *arg) {
  bool changed = false;
  for (uint32_t i = 0; i < r->entries_n; i++) {
    struct merge_entry *e = &r->entries[i];
    const struct merge_entry *there = merge_record_find(theirs, e->origin);
    if (e->kind == MERGE_NO_VERSION || (there && there->lsn >= e->lsn) || e->lsn > merged(arg, e->origin)) continue;
    merge_entry_drop_version(e);
    changed = true;
  }
  for (uint32_t i = 0; i < r->sums_n; i++) {
    struct merge_sum *s = &r->sums[i];
    if (!sum_counts(s) || merge_record_sum_lsn(theirs, s) >= s->lsn || s->lsn > merged(arg, s->origin)) continue;
    sum_cancel(s);
    changed = true;
  }
  return changed;
}

int merge_record_cover(struct merge_record *r, struct merge_origin origin, dw_lsn lsn) {
  if (!lsn) return DW_OK;
  struct merge_entry *e = merge_record_entry(r, origin);
  if (!e) return DW_NO_MEMORY;
  if (e->lsn <= lsn) *e = (struct merge_entry){.origin = origin, .lsn = lsn};
  return DW_OK;
}

void merge_record_replace_lsn(struct merge_record *r, struct merge_origin origin, dw_lsn from, dw_lsn to) {
  for (uint32_t i = 0; i < r->entries_n; i++)
    if (r->entries[i].lsn == from && !merge_origin_compare(r->entries[i].origin, origin)) r->entries[i].lsn = to;
  for (uint32_t i = 0; i < r->sums_n; i++) {
    struct merge_sum *s = &r->sums[i];
    if (merge_origin_compare(s->origin, origin)) continue;
    if (s->first_lsn == from) s->first_lsn = to;
    if (s->lsn == from) s->lsn = to;
  }
}
