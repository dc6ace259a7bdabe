/* How local writes change a merge record. See rules.h. */
#include <inttypes.h>
#include <math.h>

#include "engine/collections/zset.h"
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

static void cancel_sums(struct merge_record *r) {
  for (uint32_t i = 0; i < r->sums_n; i++) sum_cancel(&r->sums[i]);
}

void merge_cancel_all(struct merge_record *r) {
  drop_versions(r);
  cancel_sums(r);
}

struct merge_entry *merge_replace_versions(struct merge_record *r, const struct merge_writer *w) {
  struct merge_entry *e = merge_record_entry(r, w->origin);
  if (!e) return NULL;
  e->lsn = w->lsn;
  drop_versions(r);
  return e;
}

static bool keeps_lsn(const struct merge_entry *e) {
  return e && (e->kind != MERGE_NO_VERSION || e->expired);
}

/* For a write that keeps the versions. Another cluster may already have replaced the writer's own version, and that
 * fact is recorded only for the version's LSN. So a version that is kept must keep its LSN; the sum then carries the
 * LSN of this write. */
static int note_step(struct merge_record *r, const struct merge_writer *w) {
  struct merge_entry *e = merge_record_entry(r, w->origin);
  if (!e) return DW_NO_MEMORY;
  if (!keeps_lsn(e)) e->lsn = w->lsn;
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
  const bool needs_sum = keeps_lsn(own) || delete_is_in_conflict(r);
  return needs_sum ? merge_add_step(r, w, MERGE_ACCOUNT_REQUESTS, 0) : note_step(r, w);
}

/* The sum that merge_touch adds shows that this was done. */
bool merge_should_resend(const struct merge_record *r, const struct merge_rule *rule) {
  for (uint32_t i = 0; i < r->sums_n; i++)
    if (sum_counts(&r->sums[i])) return false;
  return rule->kind == MERGE_SCRIPT && delete_is_in_conflict(r);
}

/* ---- expiry times ---------------------------------------------------------------------------------- */

/* Records a write that changes no value, in a step that is cancelled at once. */
static int note_ttl_write(struct merge_record *r, const struct merge_writer *w) {
  const int rc = merge_add_step(r, w, MERGE_ACCOUNT_REQUESTS, 0);
  if (rc == DW_OK) sum_cancel(merge_record_sum(r, w->origin, MERGE_ACCOUNT_REQUESTS));
  return rc;
}

/* Another cluster may still have a setting that this one has dropped, with a time from a faster clock. */
static uint64_t after_dropped(const struct merge_record *r, const struct merge_writer *w, uint64_t time) {
  return least(r->extended ? greatest(time, w->dropped_time + 1) : time, HYBRID_TIME_MAX);
}

static void set_record_deadline(struct merge_record *r, uint64_t time, uint64_t deadline_ms) {
  r->deadline_time = time;
  r->deadline_ms = deadline_ms;
  r->set_after = r->expired_time;
}

/* For a key that is created again. The setting gets the earliest time that replaces what this cluster has seen, so it
 * does not remove a TTL that another cluster sets concurrently. */
static void clear_record_deadline(struct merge_record *r, const struct merge_writer *w) {
  set_record_deadline(r, after_dropped(r, w, merge_record_time(r) + 1), 0);
}

static void mark_expired(struct merge_record *r, uint64_t ttl_time) {
  for (uint32_t i = 0; i < r->entries_n; i++) {
    struct merge_entry *e = &r->entries[i];
    if (merge_entry_has_value(e))
      *e = (struct merge_entry){.origin = e->origin, .lsn = e->lsn, .ttl_time = e->ttl_time, .expired = true};
  }
  r->expired_time = r->deadline_time = greatest(r->deadline_time, ttl_time);
}

/* The record's own expiry time is for the steps, in case a concurrent DEL removes the version. */
static int change_ttl(struct merge_record *r, const struct merge_rule *rule, const struct merge_writer *w,
                      uint64_t deadline_ms) {
  const uint64_t time = write_time(r, w);
  const struct merge_entry *winner = merge_winner(r, rule);
  if (merge_entry_has_value(winner)) {
    r->entries[winner - r->entries].ttl_time = time;
    r->entries[winner - r->entries].deadline_ms = deadline_ms;
  }
  if (merge_rule_family(rule->kind) != MERGE_LWW) set_record_deadline(r, after_dropped(r, w, time), deadline_ms);
  return note_ttl_write(r, w);
}

bool merge_revive(struct merge_record *joined, const struct merge_record *local) {
  bool changed = merge_record_has_expired(joined) && merge_has_steps(joined);
  for (uint32_t i = 0; i < joined->entries_n; i++) {
    struct merge_entry *e = &joined->entries[i];
    const struct merge_entry *had = merge_record_find(local, e->origin);
    if (!e->expired || !merge_entry_has_value(had) || had->lsn != e->lsn) continue;
    const uint64_t time = least(e->ttl_time + 1, HYBRID_TIME_MAX);
    *e = *had;
    e->ttl_time = time;
    changed = true;
  }
  if (changed && merge_record_has_expired(joined))
    set_record_deadline(joined, least(joined->expired_time + 1, HYBRID_TIME_MAX), 0);
  return changed;
}

/* ---- values and steps ------------------------------------------------------------------------------ */

static bool has_steps_of_others(const struct merge_record *r, const struct merge_writer *w) {
  for (uint32_t i = 0; i < r->entries_n; i++)
    if (r->entries[i].kind == MERGE_FOLDED || r->entries[i].saw_steps) return true;
  for (uint32_t i = 0; i < r->sums_n; i++)
    if (r->sums[i].account == MERGE_ACCOUNT_COUNTER && merge_origin_compare(r->sums[i].origin, w->origin)) return true;
  return false;
}

/* A write that follows another one must not lose to what that one has beaten. */
static uint64_t most_moves(const struct merge_record *r, uint64_t moves) {
  for (uint32_t i = 0; i < r->entries_n; i++) moves = greatest(moves, r->entries[i].moves);
  return moves;
}

static int overwrite(struct merge_record *r, const struct merge_rule *rule, const struct merge_writer *w,
                     const struct merge_update *u) {
  const uint64_t time = write_time(r, w);
  const bool saw_steps = r->extended && has_steps_of_others(r, w);
  const uint64_t moves = r->extended ? most_moves(r, u->moves) : 0;
  struct merge_entry *e = merge_replace_versions(r, w);
  if (!e) return DW_NO_MEMORY;
  cancel_sums(r);
  /* An expired counter keeps its expiry time, so that increments from before it expired do not revive it. */
  if (u->kind == MERGE_EXPIRE) return DW_OK;
  const bool put = u->kind == MERGE_PUT;
  /* In an extended record, steps that are concurrent with a DEL keep their expiry time. */
  const bool is_counter = rule->kind == MERGE_COUNTER;
  if (r->extended ? put && is_counter : is_counter || r->deadline_time)
    set_record_deadline(r, after_dropped(r, w, time), put ? u->deadline_ms : 0);
  /* Without a tombstone, a concurrent add wins. One with the time 0 beats only a fold. */
  const bool add_wins = !put && (rule->kind == MERGE_SET || rule->kind == MERGE_ZSET);
  if (add_wins && !saw_steps) return DW_OK;
  e->kind = put ? MERGE_VALUE : MERGE_TOMBSTONE;
  e->time = add_wins ? 0 : time;
  e->saw_steps = saw_steps;
  e->moves = moves;
  if (put && is_counter && r->extended) e->ttl_time = time;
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

/* A double that has once been large would swallow small steps, so a sum that is cancelled starts again. */
static int add_to_score(struct merge_record *r, const struct merge_writer *w, uint64_t account, double amount) {
  struct merge_sum *s = merge_record_sum(r, w->origin, account);
  if (!s) return DW_NO_MEMORY;
  if (!sum_counts(s)) *s = (struct merge_sum){.origin = s->origin, .account = s->account};
  s->total = bits_of_score(score_of_bits(s->total) + amount);
  return merge_add_step(r, w, account, 0);
}

/* The record must show exactly the score that the client got, so a second sum makes up for the rounding of the first.
 * A score that no sum can reach, such as infinity, replaces the others. */
static int reach_score(struct merge_record *r, const struct merge_rule *rule, const struct merge_writer *w,
                       const struct merge_update *u) {
  const double score = zset_score_of((struct slice){u->value, u->vlen});
  for (unsigned i = 0; i < 4; i++) {
    const double missing = score - score_of_bits((uint64_t)merge_number(r, rule));
    if (i && missing == 0) return DW_OK;
    if (!isfinite(missing)) break;
    const int rc = add_to_score(r, w, i ? MERGE_ACCOUNT_REQUESTS : MERGE_ACCOUNT_COUNTER, missing);
    if (rc) return rc;
  }
  return overwrite(r, rule, w, &(struct merge_update){.kind = MERGE_PUT, .value = u->value, .vlen = u->vlen});
}

/* These steps are in the conflict log, and the client has added to a value without them. */
static void cancel_ignored_steps(struct merge_record *r) {
  const struct merge_entry *fold = merge_kept_fold(r);
  if (fold) merge_entry_drop_version(&r->entries[fold - r->entries]);
  cancel_sums(r);
}

static int add_extended(struct merge_record *r, const struct merge_rule *rule, const struct merge_writer *w,
                        const struct merge_update *u) {
  struct merge_visible v;
  merge_visible(r, rule, &v);
  const bool is_new = !v.exists || deadline_passed(v.deadline_ms, w->now_ms);
  if (merge_field_ignores_steps(r, rule)) cancel_ignored_steps(r);
  int rc = rule->kind == MERGE_ZSET ? DW_OK : check_range(is_new ? 0 : merge_number(r, rule), u->delta);
  if (rc) return rc;
  if (is_new && v.exists) mark_expired(r, 1);
  if (is_new) {
    for (uint32_t i = 0; i < r->entries_n; i++) /* a fold that an expiry hides, or a version that a DEL has beaten */
      if (merge_entry_has_value(&r->entries[i])) merge_entry_drop_version(&r->entries[i]);
    cancel_sums(r);
  }
  if (is_new || (rule->kind != MERGE_COUNTER && merge_record_has_expired(r))) clear_record_deadline(r, w);
  if (u->deadline_ms != (is_new ? 0 : v.deadline_ms) && (rc = change_ttl(r, rule, w, u->deadline_ms))) return rc;
  if (rule->kind == MERGE_ZSET) return reach_score(r, rule, w, u);
  return merge_add_step(r, w, MERGE_ACCOUNT_COUNTER, (uint64_t)u->delta);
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
  struct merge_entry *e = merge_replace_versions(r, w);
  if (!e) return DW_NO_MEMORY;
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
  if (r->extended && u->kind == MERGE_ADD) return add_extended(r, rule, w, u);
  if (r->extended && u->kind == MERGE_SET_DEADLINE) return change_ttl(r, rule, w, u->deadline_ms);
  if (u->kind == MERGE_MARK_EXPIRED)
    mark_expired(r, greatest(u->ttl_time, (uint64_t)(merge_rule_family(rule->kind) != MERGE_LWW)));
  if (u->kind == MERGE_CREATE) clear_record_deadline(r, w);
  if (u->kind == MERGE_MARK_EXPIRED || u->kind == MERGE_CREATE) return note_ttl_write(r, w);
  if (u->kind == MERGE_ADD || u->kind == MERGE_SET_DEADLINE) {
    if (!counter) return dw_fail(DW_UNSUPPORTED, "nothing was done: the key's merge rule cannot merge increments");
    return u->kind == MERGE_ADD ? add_to_counter(r, rule, w, u) : set_deadline(r, w, u->deadline_ms);
  }
  return counter && u->kind == MERGE_PUT ? set_counter(r, rule, w, u) : overwrite(r, rule, w, u);
}
