/* What a merge record shows. See rules.h. */
#include <math.h>

#include "engine/collections/zset.h"
#include "engine/merge/rules/sums.h"
#include "engine/txn/counter.h"

static bool beats(const struct merge_entry *a, const struct merge_entry *b, const struct merge_rule *rule) {
  /* A fold only restates the base value that a concurrent SET or DEL replaces. */
  if ((a->kind == MERGE_FOLDED) != (b->kind == MERGE_FOLDED)) return b->kind == MERGE_FOLDED;
  const bool preferred = a->origin.cluster == rule->cluster;
  if (rule->kind == MERGE_PREFER && preferred != (b->origin.cluster == rule->cluster)) return preferred;
  if (a->moves != b->moves) return a->moves > b->moves;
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
  const bool text = merge_entry_has_value(e) && e->type == VALUE_BYTES && e->vlen;
  return text && counter_parse((const char *)e->value, e->vlen, &base) ? base : 0;
}

uint64_t amount_of_version(const struct merge_rule *rule, const struct merge_entry *e) {
  if (rule->kind != MERGE_ZSET) return (uint64_t)merge_base(e);
  return merge_entry_has_value(e) ? bits_of_score(zset_score_of((struct slice){e->value, e->vlen})) : 0;
}

size_t amount_format(const struct merge_rule *rule, uint64_t amount, char text[MERGE_NUMBER_BYTES]) {
  if (rule->kind != MERGE_ZSET) return counter_format((int64_t)amount, text);
  zset_score_put(isnan(score_of_bits(amount)) ? 0 : score_of_bits(amount), (uint8_t *)text);
  return ZSET_SCORE_BYTES;
}

const struct merge_entry *merge_kept_fold(const struct merge_record *r) {
  const struct merge_entry *fold = NULL;
  bool has_lost = false;
  for (uint32_t i = 0; r->extended && i < r->entries_n; i++) {
    const struct merge_entry *e = &r->entries[i];
    if (e->saw_steps) return NULL;
    if (e->folded) fold = e;
    has_lost |= e->kind == MERGE_VALUE || e->kind == MERGE_TOMBSTONE;
  }
  return has_lost ? fold : NULL;
}

/* All clusters add in the same order, so they round a score in the same way. */
int64_t merge_number(const struct merge_record *r, const struct merge_rule *rule) {
  const struct merge_entry *fold = merge_kept_fold(r);
  uint64_t number = amount_add(rule, amount_of_version(rule, merge_winner(r, rule)), fold ? fold->folded : 0);
  uint64_t rounding = 0;
  for (uint32_t i = 0; i < r->sums_n; i++) {
    uint64_t *part = r->sums[i].account == MERGE_ACCOUNT_REQUESTS ? &rounding : &number;
    *part = amount_add(rule, *part, amount_of_sum(rule, &r->sums[i]));
  }
  return (int64_t)(rule->kind == MERGE_ZSET ? amount_add(rule, number, rounding) : number);
}

bool merge_has_steps(const struct merge_record *r) {
  for (uint32_t i = 0; i < r->sums_n; i++)
    if (sum_counts(&r->sums[i]) && r->sums[i].account != MERGE_ACCOUNT_REQUESTS) return true;
  return merge_kept_fold(r) != NULL;
}

/* The total of the steps can wrap too, if they lead from a large base to a number near 0. That is no overflow. */
static bool has_wrapped(int64_t base, int64_t number) {
  const int64_t steps = (int64_t)((uint64_t)number - (uint64_t)base);
  return (number > INT64_MAX / 2 || number < INT64_MIN / 2) && __builtin_add_overflow(base, steps, &number);
}

bool merge_field_ignores_steps(const struct merge_record *r, const struct merge_rule *rule) {
  const struct merge_entry *winner = rule->kind == MERGE_HASH ? merge_winner(r, rule) : NULL;
  int64_t base;
  if (!merge_entry_has_value(winner)) return false;
  return !winner->vlen || !counter_parse((const char *)winner->value, winner->vlen, &base) ||
         has_wrapped(base, merge_number(r, rule));
}

static uint64_t visible_deadline(const struct merge_record *r, const struct merge_rule *rule,
                                 const struct merge_entry *winner, bool is_computed) {
  if (rule->kind == MERGE_BOUNDED || merge_rule_has_elements(rule->kind)) return 0;
  if (merge_entry_has_value(winner) && winner->ttl_time) return winner->deadline_ms;
  /* A value can be newer only if it was written under another rule. */
  const bool is_outdated = winner && winner->time > r->deadline_time && (!r->extended || merge_entry_has_value(winner));
  if (r->deadline_time && !is_outdated && (rule->kind == MERGE_COUNTER || is_computed)) return r->deadline_ms;
  return winner ? winner->deadline_ms : 0;
}

void merge_visible(const struct merge_record *r, const struct merge_rule *rule, struct merge_visible *v) {
  const struct merge_entry *winner = merge_winner(r, rule);
  *v = (struct merge_visible){0};
  if (merge_record_has_expired(r) && !(winner && (winner->kind == MERGE_VALUE || winner->ttl_time))) return;
  if (merge_has_steps(r) && !merge_field_ignores_steps(r, rule)) {
    const int64_t number = merge_number(r, rule);
    /* DEL cannot cancel the sums of a stock, because they also say who may sell. It hides the key while it is 0. */
    if (rule->kind == MERGE_BOUNDED && number == 0 && winner && winner->kind == MERGE_TOMBSTONE) return;
    v->value = (const uint8_t *)v->text;
    v->vlen = amount_format(rule, (uint64_t)number, v->text);
  } else if (merge_entry_has_value(winner)) {
    v->type = winner->type;
    v->value = winner->vlen ? winner->value : (const uint8_t *)v->text;
    v->vlen = winner->vlen;
    v->source = winner;
  } else {
    return;
  }
  v->exists = true;
  v->deadline_ms = visible_deadline(r, rule, winner, !v->source);
}

bool merge_visible_equal(const struct merge_visible *a, const struct merge_visible *b) {
  if (!a->exists || !b->exists) return a->exists == b->exists;
  return a->deadline_ms == b->deadline_ms &&
         slice_equal((struct slice){a->value, a->vlen}, (struct slice){b->value, b->vlen});
}

static bool same_value(const struct merge_entry *a, const struct merge_entry *b) {
  return a->type == b->type && a->vlen == b->vlen && (!a->vlen || memcmp(a->value, b->value, a->vlen) == 0);
}

bool merge_is_loser(const struct merge_entry *e, const struct merge_entry *winner) {
  return e != winner && e->kind == MERGE_VALUE && !(merge_entry_has_value(winner) && same_value(e, winner));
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
    if (merge_is_loser(e, winner) || (e->kind == MERGE_TOMBSTONE && merge_entry_has_value(winner))) return true;
  }
  return false;
}

static int64_t hidden_steps(const struct merge_record *r, const struct merge_rule *rule) {
  if (!merge_field_ignores_steps(r, rule)) return 0;
  return (int64_t)((uint64_t)merge_number(r, rule) - (uint64_t)merge_base(merge_winner(r, rule)));
}

static bool has_new_version(const struct merge_record *r, const struct merge_record *known) {
  for (uint32_t i = 0; i < r->entries_n; i++) {
    const struct merge_entry *e = &r->entries[i], *had = merge_record_find(known, e->origin);
    if (e->kind != MERGE_NO_VERSION && (!had || had->lsn < e->lsn)) return true;
  }
  return false;
}

int64_t merge_new_lost_steps(const struct merge_record *local, const struct merge_record *incoming,
                             const struct merge_record *joined, const struct merge_rule *rule) {
  uint64_t amount = 0;
  if (!joined->extended || !joined->sums_n) return 0;
  if (hidden_steps(joined, rule))
    return (int64_t)((uint64_t)hidden_steps(joined, rule) - (uint64_t)hidden_steps(local, rule));
  if (rule->kind != MERGE_COUNTER || !merge_record_outlasts(local, incoming->expired_time) ||
      has_new_version(incoming, local))
    return 0;
  for (uint32_t i = 0, j = 0; i < local->sums_n; i++) {
    const struct merge_sum *before = &local->sums[i];
    while (merge_sum_compare(&joined->sums[j], before) < 0) j++;
    if (before->account == MERGE_ACCOUNT_COUNTER && before->first_lsn == joined->sums[j].first_lsn)
      amount += joined->sums[j].reset_total - before->reset_total;
  }
  return (int64_t)amount;
}

struct merge_loss merge_lost_to_new_start(const struct merge_record *local, const struct merge_record *incoming,
                                          const struct merge_record *joined, const struct merge_rule *rule) {
  const struct merge_entry *base = merge_winner(local, rule);
  struct merge_loss loss = {0};
  if (merge_record_has_expired(joined) || !merge_has_steps(incoming) || has_new_version(incoming, local)) return loss;
  loss.any = merge_entry_has_value(base) && !merge_entry_has_value(merge_record_find(joined, base->origin));
  if (loss.any) loss.amount = amount_of_version(rule, base);
  for (uint32_t i = 0, j = 0; i < local->sums_n; i++) {
    const struct merge_sum *before = &local->sums[i];
    while (merge_sum_compare(&joined->sums[j], before) < 0) j++;
    if (before->account != MERGE_ACCOUNT_COUNTER || !sum_counts(before)) continue;
    struct merge_sum lost = *before;
    if (joined->sums[j].first_lsn == before->first_lsn && joined->sums[j].reset_steps < before->steps) {
      loss.is_partial = true;
      lost.steps = joined->sums[j].reset_steps, lost.total = joined->sums[j].reset_total;
    }
    loss.any |= sum_counts(&lost);
    loss.amount = amount_add(rule, loss.amount, amount_of_sum(rule, &lost));
  }
  return loss;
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
  if (merge_rule_family(from->kind) == merge_rule_family(to->kind) || before.type) return !before.type;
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
                                              const struct merge_record *joined, const struct merge_rule *rule,
                                              merge_retired_fn retired, void *arg) {
  for (uint32_t i = 0; i < joined->entries_n; i++) {
    const struct merge_entry *e = &joined->entries[i];
    if (e->kind != MERGE_FOLDED) continue;
    const struct merge_entry *winner = merge_winner(joined, rule);
    const bool has_rival_fold = winner->kind == MERGE_FOLDED;
    if (has_rival_fold ? same_value(e, winner)
                       : e == merge_kept_fold(joined) && e->folded == amount_of_version(rule, e))
      continue;
    const struct merge_entry *old = merge_record_find(local, e->origin);
    const bool was_here = old && old->lsn == e->lsn;
    if (was_here && old != merge_winner(local, rule)) continue;
    if (has_rival_fold || !saw_folded_steps(was_here ? incoming : local, was_here ? local : incoming, retired, arg))
      return e;
  }
  return NULL;
}
