/* How garbage collection changes a merge record. See rules.h. */
#include "engine/merge/rules/sums.h"

bool merge_prune(struct merge_record *r, const struct merge_rule *rule, merge_retired_fn retired, void *arg) {
  const struct merge_entry *winner = merge_winner(r, rule), *fold = merge_kept_fold(r);
  const bool unresolved = rule->kind == MERGE_SCRIPT && merge_has_conflict(r, rule);
  bool changed = false;
  uint32_t entries = 0, sums = 0;
  for (uint32_t i = 0; i < r->entries_n; i++) {
    struct merge_entry e = r->entries[i];
    if (e.kind != MERGE_NO_VERSION && &r->entries[i] != winner && &r->entries[i] != fold && !unresolved) {
      merge_entry_drop_version(&e);
      changed = true;
    }
    if (e.kind != MERGE_NO_VERSION || !retired(arg, e.origin)) r->entries[entries++] = e;
  }
  for (uint32_t i = 0; i < r->sums_n; i++)
    if (sum_counts(&r->sums[i]) || !retired(arg, r->sums[i].origin)) r->sums[sums++] = r->sums[i];
  changed |= entries != r->entries_n || sums != r->sums_n;
  r->entries_n = entries;
  r->sums_n = sums;
  return changed;
}

/* An expiry keeps the steps for a concurrent longer TTL. They must be cancelled everywhere before one cluster drops the
 * record, or its next increment would show them again in the others. */
static bool hides_steps(const struct merge_record *r, const struct merge_rule *rule) {
  struct merge_visible v;
  if (!merge_record_has_expired(r) || !merge_has_steps(r)) return false;
  merge_visible(r, rule, &v);
  return !v.exists;
}

/* DEL itself cannot cancel the sums of a stock, because another cluster may be folding them. A stable record has no
 * concurrent fold, and all shares of a deleted stock are 0. */
bool merge_drop_obsolete(struct merge_record *r, const struct merge_rule *rule) {
  const struct merge_entry *winner = merge_winner(r, rule), *fold = merge_kept_fold(r);
  bool changed = hides_steps(r, rule);
  if (changed) {
    merge_cancel_all(r);
    return true;
  }
  if (!winner || (rule->kind == MERGE_SCRIPT && merge_has_conflict(r, rule))) return false;
  for (uint32_t i = 0; i < r->entries_n; i++) {
    if (r->entries[i].kind == MERGE_NO_VERSION || &r->entries[i] == winner || &r->entries[i] == fold) continue;
    merge_entry_drop_version(&r->entries[i]);
    changed = true;
  }
  if (rule->kind != MERGE_BOUNDED || winner->kind != MERGE_TOMBSTONE || merge_number(r, rule)) return changed;
  for (uint32_t i = 0; i < r->sums_n; i++) changed |= sum_counts(&r->sums[i]);
  if (changed) merge_cancel_all(r);
  return changed;
}

bool merge_can_drop(const struct merge_record *r, const struct merge_rule *rule) {
  struct merge_visible v;
  merge_visible(r, rule, &v);
  for (uint32_t i = 0; rule->kind == MERGE_BOUNDED && i < r->sums_n; i++)
    if (sum_counts(&r->sums[i]) && r->sums[i].account != MERGE_ACCOUNT_REQUESTS) return false;
  return !v.exists && !hides_steps(r, rule) && !(rule->kind == MERGE_SCRIPT && merge_has_conflict(r, rule));
}

/* Nothing cancels the sums of a stock concurrently, so its cluster can move them to the current origin. */
static int fold_stock(struct merge_record *r, const struct merge_writer *w, merge_retired_fn retired, void *arg) {
  int rc = DW_NOT_FOUND;
  for (uint32_t i = 0; i < r->sums_n; i++) {
    struct merge_sum *s = &r->sums[i];
    if (s->origin.cluster != w->origin.cluster || !sum_counts(s) || !retired(arg, s->origin)) continue;
    const uint64_t amount = sum_amount(s);
    sum_cancel(s);
    rc = merge_add_step(r, w, s->account, amount); /* if this inserts a sum before i, the loop sees s again */
    if (rc) return rc;
  }
  return rc;
}

/* The sums go into the base value, so that a concurrent SET or DEL, which has cancelled them too, also replaces them.
 * An extended record remembers their part, for a SET or DEL that has not seen them. */
static int fold_counter(struct merge_record *r, const struct merge_rule *rule, const struct merge_writer *w,
                        merge_retired_fn retired, void *arg, char text[MERGE_NUMBER_BYTES]) {
  const struct merge_entry *winner = merge_winner(r, rule), *kept = merge_kept_fold(r);
  uint64_t base = amount_add(rule, amount_of_version(rule, winner), kept ? kept->folded : 0);
  uint64_t folded = kept ? kept->folded : winner ? winner->folded : 0;
  const uint64_t time = winner ? winner->time : 0, deadline_ms = winner ? winner->deadline_ms : 0;
  bool any = false;
  for (uint32_t i = 0; i < r->sums_n; i++) {
    struct merge_sum *s = &r->sums[i];
    if (!sum_counts(s) || !retired(arg, s->origin)) continue;
    base = amount_add(rule, base, amount_of_sum(rule, s));
    folded = amount_add(rule, folded, amount_of_sum(rule, s));
    sum_cancel(s);
    any = true;
  }
  if (!any) return DW_NOT_FOUND;
  struct merge_entry *e = merge_replace_versions(r, w);
  if (!e) return DW_NO_MEMORY;
  r->deadline_time += merge_record_has_expired(r); /* the value has outlived that expiry */
  e->folded = r->extended ? folded : 0;
  e->kind = MERGE_FOLDED;
  e->time = time;
  e->deadline_ms = deadline_ms;
  e->value = (const uint8_t *)text;
  e->vlen = (uint32_t)amount_format(rule, base, text);
  return DW_OK;
}

/* An expiry leaves no version that could win over a concurrent fold. It cancels the sums anyway. */
bool merge_may_fold(const struct merge_record *r, const struct merge_rule *rule) {
  struct merge_visible v;
  merge_visible(r, rule, &v);
  const int64_t base = rule->kind == MERGE_HASH ? merge_base(merge_winner(r, rule)) : 0;
  if (base > INT64_MAX / 2 || base < INT64_MIN / 2) return false; /* a part of the sums could overflow */
  if (rule->kind == MERGE_HASH || rule->kind == MERGE_ZSET) return v.exists && !v.source;
  return (rule->kind == MERGE_COUNTER || rule->kind == MERGE_BOUNDED) && v.exists && !v.deadline_ms &&
         !(r->extended && r->deadline_ms);
}

int merge_fold(struct merge_record *r, const struct merge_rule *rule, const struct merge_writer *w,
               merge_retired_fn retired, void *arg, char text[MERGE_NUMBER_BYTES]) {
  if (rule->kind == MERGE_BOUNDED) return fold_stock(r, w, retired, arg);
  return merge_may_fold(r, rule) ? fold_counter(r, rule, w, retired, arg, text) : DW_NOT_FOUND;
}
