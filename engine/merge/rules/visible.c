/* What a merge record shows. See rules.h. */
#include "engine/merge/rules/sums.h"
#include "engine/txn/counter.h"

static bool holds_value(const struct merge_entry *e) {
  return e && (e->kind == MERGE_VALUE || e->kind == MERGE_FOLDED);
}

static bool beats(const struct merge_entry *a, const struct merge_entry *b, const struct merge_rule *rule) {
  /* A fold only restates the base value that a concurrent SET or DEL replaces. */
  if ((a->kind == MERGE_FOLDED) != (b->kind == MERGE_FOLDED)) return b->kind == MERGE_FOLDED;
  const bool preferred = a->origin.cluster == rule->cluster;
  if (rule->kind == MERGE_PREFER && preferred != (b->origin.cluster == rule->cluster)) return preferred;
  if (a->time != b->time) return a->time > b->time;
  return merge_origin_compare(a->origin, b->origin) > 0;
}

const struct merge_entry *merge_winner(const struct merge_record *r, const struct merge_rule *rule) {
  const struct merge_entry *best = NULL;
  for (uint32_t i = 0; i < r->entries_n; i++) {
    const struct merge_entry *e = &r->entries[i];
    if (e->kind != MERGE_NO_VERSION && (!best || beats(e, best, rule))) best = e;
  }
  return best;
}

int64_t merge_base(const struct merge_entry *e) {
  int64_t base;
  const bool text = holds_value(e) && e->type == VALUE_BYTES && e->vlen;
  return text && counter_parse((const char *)e->value, e->vlen, &base) ? base : 0;
}

int64_t merge_number(const struct merge_record *r, const struct merge_rule *rule) {
  uint64_t number = (uint64_t)merge_base(merge_winner(r, rule));
  for (uint32_t i = 0; i < r->sums_n; i++)
    if (r->sums[i].account != MERGE_ACCOUNT_REQUESTS) number += sum_amount(&r->sums[i]);
  return (int64_t)number;
}

static bool has_increments(const struct merge_record *r) {
  for (uint32_t i = 0; i < r->sums_n; i++)
    if (sum_counts(&r->sums[i]) && r->sums[i].account != MERGE_ACCOUNT_REQUESTS) return true;
  return false;
}

void merge_visible(const struct merge_record *r, const struct merge_rule *rule, struct merge_visible *v) {
  const struct merge_entry *winner = merge_winner(r, rule);
  *v = (struct merge_visible){0};
  if (has_increments(r)) {
    const int64_t number = merge_number(r, rule);
    /* DEL cannot cancel the sums of a stock, because they also say who may sell. It hides the key while it is 0. */
    if (rule->kind == MERGE_BOUNDED && number == 0 && winner && winner->kind == MERGE_TOMBSTONE) return;
    v->value = (const uint8_t *)v->text;
    v->vlen = counter_format(number, v->text);
  } else if (holds_value(winner)) {
    v->type = winner->type;
    v->value = winner->vlen ? winner->value : (const uint8_t *)v->text;
    v->vlen = winner->vlen;
    v->source = winner;
  } else {
    return;
  }
  v->exists = true;
  if (rule->kind == MERGE_BOUNDED) return;
  /* A version can be newer only if it was written under another rule. */
  const bool has_own_deadline = r->deadline_time && !(winner && winner->time > r->deadline_time);
  v->deadline_ms = has_own_deadline && (rule->kind == MERGE_COUNTER || !v->source) ? r->deadline_ms
                   : winner                                                        ? winner->deadline_ms
                                                                                   : 0;
}

static bool same_value(const struct merge_entry *a, const struct merge_entry *b) {
  return a->type == b->type && a->vlen == b->vlen && (!a->vlen || memcmp(a->value, b->value, a->vlen) == 0);
}

bool merge_is_loser(const struct merge_entry *e, const struct merge_entry *winner) {
  return e != winner && e->kind == MERGE_VALUE && !(holds_value(winner) && same_value(e, winner));
}

const struct merge_entry *merge_next_new_loser(const struct merge_record *before, const struct merge_record *after,
                                               const struct merge_rule *rule, uint32_t *at) {
  if (after->entries_n < 2) return NULL;
  const struct merge_entry *winner = merge_winner(after, rule);
  while (*at < after->entries_n) {
    const struct merge_entry *e = &after->entries[(*at)++];
    if (!merge_is_loser(e, winner)) continue;
    const struct merge_entry *old = merge_record_find(before, e->origin);
    if (!old || old->lsn != e->lsn || !merge_is_loser(old, merge_winner(before, rule))) return e;
  }
  return NULL;
}

bool merge_has_conflict(const struct merge_record *r, const struct merge_rule *rule) {
  const struct merge_entry *winner = merge_winner(r, rule);
  for (uint32_t i = 0; i < r->entries_n; i++) {
    const struct merge_entry *e = &r->entries[i];
    if (merge_is_loser(e, winner) || (e->kind == MERGE_TOMBSTONE && holds_value(winner))) return true;
  }
  return false;
}

static bool takes_any_integer(const struct merge_rule *rule) {
  return rule->kind == MERGE_COUNTER || merge_rule_family(rule->kind) == MERGE_LWW;
}

bool merge_survives_change(const struct merge_record *r, const struct merge_rule *from, const struct merge_rule *to) {
  struct merge_visible before, after;
  int64_t number;
  merge_visible(r, from, &before);
  merge_visible(r, to, &after);
  if (!before.exists && !after.exists) return true;
  if (!takes_any_integer(from) || !takes_any_integer(to) || !before.source || merge_has_conflict(r, from)) return false;
  return before.deadline_ms == after.deadline_ms && counter_parse((const char *)before.value, before.vlen, &number) &&
         number >= -MERGE_COUNTER_MAX && number <= MERGE_COUNTER_MAX;
}

/* A record keeps the folded sums, cancelled, until all clusters have the fold. A write that arrives after that comes
 * from a cluster that has lost the steps or never had them. */
static bool saw_folded_steps(const struct merge_record *writer, const struct merge_record *folded,
                             merge_retired_fn retired, void *arg) {
  bool any = false;
  for (uint32_t i = 0; i < folded->sums_n; i++) {
    const struct merge_sum *s = &folded->sums[i];
    if (s->account != MERGE_ACCOUNT_COUNTER || sum_counts(s) || !retired(arg, s->origin)) continue;
    if (merge_record_sum_lsn(writer, s) < s->lsn) return false;
    any = true;
  }
  return any;
}

const struct merge_entry *merge_new_lost_fold(const struct merge_record *local, const struct merge_record *incoming,
                                              const struct merge_record *joined, merge_retired_fn retired, void *arg) {
  const struct merge_rule rule = {MERGE_COUNTER, 0};
  for (uint32_t i = 0; i < joined->entries_n; i++) {
    const struct merge_entry *e = &joined->entries[i];
    if (e->kind != MERGE_FOLDED || merge_winner(joined, &rule)->kind == MERGE_FOLDED) continue;
    const struct merge_entry *old = merge_record_find(local, e->origin);
    const bool was_here = old && old->lsn == e->lsn;
    if (was_here && old != merge_winner(local, &rule)) continue;
    if (!saw_folded_steps(was_here ? incoming : local, was_here ? local : incoming, retired, arg)) return e;
  }
  return NULL;
}
