/* How local writes and garbage collection change a merge record. See rules.h. */
#include <inttypes.h>

#include "engine/merge/rules/hybrid_clock.h"
#include "engine/merge/rules/stock.h"
#include "engine/merge/rules/sums.h"
#include "engine/txn/counter.h"

static uint64_t write_time(const struct merge_record *r, const struct merge_writer *w) {
  return least(greatest(w->time, merge_record_time(r) + 1), HYBRID_TIME_MAX);
}

static void drop_versions(struct merge_record *r) {
  for (uint32_t i = 0; i < r->entries_n; i++) merge_entry_drop_version(&r->entries[i]);
}

void merge_cancel_all(struct merge_record *r) {
  drop_versions(r);
  for (uint32_t i = 0; i < r->sums_n; i++) sum_cancel(&r->sums[i]);
}

static struct merge_entry *note_write(struct merge_record *r, const struct merge_writer *w) {
  struct merge_entry *e = merge_record_entry(r, w->origin);
  if (e) e->lsn = w->lsn;
  return e;
}

/* For a write that keeps the versions. Another cluster may already have replaced the writer's own version, and that
 * fact is recorded only for the version's LSN. So a version that is kept must keep its LSN; the sum then carries the
 * LSN of this write. */
static int note_step(struct merge_record *r, const struct merge_writer *w) {
  struct merge_entry *e = merge_record_entry(r, w->origin);
  if (!e) return DW_NO_MEMORY;
  if (e->kind == MERGE_NO_VERSION) e->lsn = w->lsn;
  return DW_OK;
}

int merge_add_step(struct merge_record *r, const struct merge_writer *w, uint64_t account, uint64_t amount) {
  struct merge_sum *s = note_step(r, w) ? NULL : merge_record_sum(r, w->origin, account);
  if (!s) return DW_NO_MEMORY;
  if (!s->first_lsn) s->first_lsn = w->lsn;
  s->lsn = w->lsn;
  s->steps++;
  s->total += amount;
  return DW_OK;
}

static bool has_version(const struct merge_record *r, enum merge_version_kind kind) {
  for (uint32_t i = 0; i < r->entries_n; i++)
    if (r->entries[i].kind == kind) return true;
  return false;
}

static bool delete_is_in_conflict(const struct merge_record *r) {
  return has_version(r, MERGE_TOMBSTONE) && has_version(r, MERGE_VALUE);
}

int merge_touch(struct merge_record *r, const struct merge_writer *w) {
  const struct merge_entry *own = merge_record_find(r, w->origin);
  const bool needs_sum = (own && own->kind != MERGE_NO_VERSION) || delete_is_in_conflict(r);
  return needs_sum ? merge_add_step(r, w, MERGE_ACCOUNT_REQUESTS, 0) : note_step(r, w);
}

/* The sum that merge_touch adds shows that this was done. */
bool merge_should_resend(const struct merge_record *r, const struct merge_rule *rule) {
  for (uint32_t i = 0; i < r->sums_n; i++)
    if (sum_counts(&r->sums[i])) return false;
  return rule->kind == MERGE_SCRIPT && delete_is_in_conflict(r);
}

static int overwrite(struct merge_record *r, const struct merge_rule *rule, const struct merge_writer *w,
                     const struct merge_update *u) {
  const uint64_t time = write_time(r, w);
  struct merge_entry *e = note_write(r, w);
  if (!e) return DW_NO_MEMORY;
  merge_cancel_all(r);
  /* An expired counter keeps its expiry time, so that increments from before it expired do not revive it. */
  if (u->kind == MERGE_EXPIRE) return DW_OK;
  const bool put = u->kind == MERGE_PUT;
  if (rule->kind == MERGE_COUNTER || r->deadline_time)
    r->deadline_time = time, r->deadline_ms = put ? u->deadline_ms : 0;
  if (!put && rule->kind == MERGE_SET) return DW_OK; /* without a tombstone, a concurrent add wins */
  e->kind = put ? MERGE_VALUE : MERGE_TOMBSTONE;
  e->time = time;
  if (put) e->type = u->type, e->value = u->value, e->vlen = (uint32_t)u->vlen, e->deadline_ms = u->deadline_ms;
  return DW_OK;
}

/* A counter that concurrent increments have taken past the limit may still move towards 0. */
static int check_range(int64_t value, int64_t delta) {
  int64_t sum;
  if (!__builtin_add_overflow(value, delta, &sum) && sum <= (value > MERGE_COUNTER_MAX ? value : MERGE_COUNTER_MAX) &&
      sum >= (value < -MERGE_COUNTER_MAX ? value : -MERGE_COUNTER_MAX))
    return DW_OK;
  return dw_fail(DW_INVALID,
                 "nothing was done: the counter would overflow. A linked counter must stay between -%" PRId64
                 " and %" PRId64,
                 MERGE_COUNTER_MAX, MERGE_COUNTER_MAX);
}

static int not_an_integer(void) {
  return dw_fail(DW_INVALID, "nothing was done: the key's merge rule is `counter`, so its value must be an integer");
}

static int set_counter(struct merge_record *r, const struct merge_rule *rule, const struct merge_writer *w,
                       const struct merge_update *u) {
  int64_t value;
  if (u->type != VALUE_BYTES)
    return dw_fail(DW_WRONG_TYPE, "nothing was done: the key's merge rule is `counter`, so it cannot hold a %s",
                   value_type_name(u->type));
  if (!u->vlen || !counter_parse(u->value, u->vlen, &value)) return not_an_integer();
  const int rc = check_range(0, value);
  return rc ? rc : overwrite(r, rule, w, u);
}

static int add_to_counter(struct merge_record *r, const struct merge_rule *rule, const struct merge_writer *w,
                          const struct merge_update *u) {
  struct merge_visible v;
  merge_visible(r, rule, &v);
  const bool expired = deadline_passed(v.deadline_ms, w->now_ms);
  const int rc = check_range(expired ? 0 : merge_number(r, rule), u->delta);
  if (rc) return rc;
  if (!v.exists || expired || v.deadline_ms != u->deadline_ms) {
    r->deadline_time = write_time(r, w);
    r->deadline_ms = u->deadline_ms;
  }
  if (expired) merge_cancel_all(r);
  return merge_add_step(r, w, MERGE_ACCOUNT_COUNTER, (uint64_t)u->delta);
}

static int set_deadline(struct merge_record *r, const struct merge_writer *w, uint64_t deadline_ms) {
  r->deadline_time = write_time(r, w);
  r->deadline_ms = deadline_ms;
  return merge_add_step(r, w, MERGE_ACCOUNT_REQUESTS, 0); /* it records the write's LSN, and never counts */
}

static int delete_stock(struct merge_record *r, const struct merge_rule *rule, const struct merge_writer *w) {
  const int64_t base = merge_base(merge_winner(r, rule));
  if (base)
    return dw_fail(DW_UNSUPPORTED, "nothing was done: the key had a value before its merge rule became `bounded`, so "
                                   "it cannot be deleted under this rule");
  if (merge_number(r, rule))
    return dw_fail(DW_UNSUPPORTED, "nothing was done: a `bounded` key can only be deleted when its stock is 0, because "
                                   "other clusters may be selling it. Take the stock out with DECRBY first");
  const uint64_t time = write_time(r, w);
  struct merge_entry *e = note_write(r, w);
  if (!e) return DW_NO_MEMORY;
  drop_versions(r);
  e->kind = MERGE_TOMBSTONE;
  e->time = time;
  return DW_OK;
}

static int update_stock(struct merge_record *r, const struct merge_rule *rule, const struct merge_writer *w,
                        const struct merge_update *u) {
  if (u->kind == MERGE_DELETE) return delete_stock(r, rule, w);
  if (u->kind != MERGE_ADD || u->deadline_ms)
    return dw_fail(DW_UNSUPPORTED, "nothing was done: a `bounded` key cannot be set or given a TTL, because other "
                                   "clusters may be selling its stock. Use INCRBY and DECRBY");
  const int64_t stock = merge_number(r, rule), share = stock_share(r, w->origin.cluster);
  const int rc = check_range(stock, u->delta);
  if (rc) return rc;
  if (u->delta < 0 && (share < 0 || share + u->delta < 0))
    return dw_fail(DW_CONFLICT,
                   "nothing was done: this cluster's share of the stock is %" PRId64 " of %" PRId64
                   ", which is too small to add %" PRId64 "%s",
                   share, stock, u->delta, stock + u->delta < 0 ? "" : ". Try again when more has moved here");
  for (uint32_t i = 0; i < r->entries_n; i++)
    if (r->entries[i].kind == MERGE_TOMBSTONE) merge_entry_drop_version(&r->entries[i]);
  return merge_add_step(r, w, w->origin.cluster, (uint64_t)u->delta);
}

int merge_update(struct merge_record *r, const struct merge_rule *rule, const struct merge_writer *w,
                 const struct merge_update *u) {
  if (rule->kind == MERGE_BOUNDED) return update_stock(r, rule, w, u);
  const bool counter = rule->kind == MERGE_COUNTER;
  if (u->kind == MERGE_ADD || u->kind == MERGE_SET_DEADLINE) {
    if (!counter) return dw_fail(DW_UNSUPPORTED, "nothing was done: the key's merge rule cannot merge increments");
    return u->kind == MERGE_ADD ? add_to_counter(r, rule, w, u) : set_deadline(r, w, u->deadline_ms);
  }
  return counter && u->kind == MERGE_PUT ? set_counter(r, rule, w, u) : overwrite(r, rule, w, u);
}

/* ---- garbage collection ---------------------------------------------------------------------------- */

bool merge_prune(struct merge_record *r, const struct merge_rule *rule, merge_retired_fn retired, void *arg) {
  const struct merge_entry *winner = merge_winner(r, rule);
  const bool unresolved = rule->kind == MERGE_SCRIPT && merge_has_conflict(r, rule);
  bool changed = false;
  uint32_t entries = 0, sums = 0;
  for (uint32_t i = 0; i < r->entries_n; i++) {
    struct merge_entry e = r->entries[i];
    if (e.kind != MERGE_NO_VERSION && &r->entries[i] != winner && !unresolved) {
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

/* DEL itself cannot cancel the sums of a stock, because another cluster may be folding them. A stable record has no
 * concurrent fold, and all shares of a deleted stock are 0. */
bool merge_drop_obsolete(struct merge_record *r, const struct merge_rule *rule) {
  const struct merge_entry *winner = merge_winner(r, rule);
  bool changed = false;
  if (!winner || (rule->kind == MERGE_SCRIPT && merge_has_conflict(r, rule))) return false;
  for (uint32_t i = 0; i < r->entries_n; i++) {
    if (r->entries[i].kind == MERGE_NO_VERSION || &r->entries[i] == winner) continue;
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
  return !v.exists && !(rule->kind == MERGE_SCRIPT && merge_has_conflict(r, rule));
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
 */
static int fold_counter(struct merge_record *r, const struct merge_rule *rule, const struct merge_writer *w,
                        merge_retired_fn retired, void *arg, char text[MERGE_NUMBER_BYTES]) {
  const struct merge_entry *winner = merge_winner(r, rule);
  uint64_t base = (uint64_t)merge_base(winner);
  const uint64_t time = winner ? winner->time : 0, deadline_ms = winner ? winner->deadline_ms : 0;
  bool any = false;
  for (uint32_t i = 0; i < r->sums_n; i++) {
    struct merge_sum *s = &r->sums[i];
    if (!sum_counts(s) || !retired(arg, s->origin)) continue;
    base += sum_amount(s);
    sum_cancel(s);
    any = true;
  }
  if (!any) return DW_NOT_FOUND;
  struct merge_entry *e = note_write(r, w);
  if (!e) return DW_NO_MEMORY;
  drop_versions(r);
  e->kind = MERGE_FOLDED;
  e->time = time;
  e->deadline_ms = deadline_ms;
  e->value = (const uint8_t *)text;
  e->vlen = (uint32_t)counter_format((int64_t)base, text);
  return DW_OK;
}

int merge_fold(struct merge_record *r, const struct merge_rule *rule, const struct merge_writer *w,
               merge_retired_fn retired, void *arg, char text[MERGE_NUMBER_BYTES]) {
  if (rule->kind == MERGE_BOUNDED) return fold_stock(r, w, retired, arg);
  struct merge_visible v;
  merge_visible(r, rule, &v);
  /* An expiry leaves no version that could win over a concurrent fold. It cancels the sums anyway. */
  if (rule->kind != MERGE_COUNTER || !v.exists || v.deadline_ms) return DW_NOT_FOUND;
  return fold_counter(r, rule, w, retired, arg, text);
}
