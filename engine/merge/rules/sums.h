/* Arithmetic on the sums of a merge record, for the files of this folder. */
#ifndef DW_ENGINE_MERGE_RULES_SUMS_H
#define DW_ENGINE_MERGE_RULES_SUMS_H

#include "engine/merge/rules/rules.h"

static inline bool sum_counts(const struct merge_sum *s) {
  return s->steps > s->reset_steps;
}

static inline uint64_t sum_amount(const struct merge_sum *s) {
  return s->total - s->reset_total;
}

static inline double score_of_bits(uint64_t bits) {
  double score;
  memcpy(&score, &bits, sizeof score);
  return score;
}

static inline uint64_t bits_of_score(double score) {
  uint64_t bits;
  memcpy(&bits, &score, sizeof bits);
  return bits;
}

/* An amount is an integer, or the bits of a score for the rule `zset`. */
static inline uint64_t amount_add(const struct merge_rule *rule, uint64_t a, uint64_t b) {
  return rule->kind == MERGE_ZSET ? bits_of_score(score_of_bits(a) + score_of_bits(b)) : a + b;
}

static inline uint64_t amount_of_sum(const struct merge_rule *rule, const struct merge_sum *s) {
  if (rule->kind != MERGE_ZSET) return sum_amount(s);
  return sum_counts(s) ? bits_of_score(score_of_bits(s->total) - score_of_bits(s->reset_total)) : 0;
}

static inline void sum_cancel(struct merge_sum *s) {
  s->reset_steps = s->steps;
  s->reset_total = s->total;
}

/* Drops all versions, and returns the writer's entry for the new one. NULL means DW_NO_MEMORY. */
struct merge_entry *merge_replace_versions(struct merge_record *, const struct merge_writer *);
/* Adds one step to the writer's sum for an account, and notes the write in the version vector. */
int merge_add_step(struct merge_record *, const struct merge_writer *, uint64_t account, uint64_t amount);
/* Returns the number that a version holds. A missing version, or one that is not an integer, counts as 0. */
int64_t merge_base(const struct merge_entry *);
/* The same as an amount, and the reverse. The latter returns the length. */
uint64_t amount_of_version(const struct merge_rule *, const struct merge_entry *);
size_t amount_format(const struct merge_rule *, uint64_t amount, char text[MERGE_NUMBER_BYTES]);
/* Returns a fold that has lost to versions which had seen none of its steps, or NULL. Those steps still count. */
const struct merge_entry *merge_kept_fold(const struct merge_record *);
bool merge_has_steps(const struct merge_record *); /* that are not cancelled */
/* Returns true if a hash field shows its HSET without the concurrent steps: it is text, or the sum would overflow. */
bool merge_field_ignores_steps(const struct merge_record *, const struct merge_rule *);
/* Returns the counter's value or the whole stock, whether or not it has expired. */
int64_t merge_number(const struct merge_record *, const struct merge_rule *);

#endif
